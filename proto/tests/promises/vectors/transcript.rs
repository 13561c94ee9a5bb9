//! Test vectors for the transcripts of completed key ceremonies.

use ed25519_dalek::SigningKey;
use fairpost_fixtures::vectors::{signing_key, vector_cluster};
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::key_ceremony::{Action, Ceremony, Kind, MemberSecrets, Message, Transcript};
use fairpost_proto::proposal_approval::ApprovedProposal;
use rand::SeedableRng as _;
use rand_chacha::ChaCha20Rng;
use serde_json::json;

use super::ceremony::sign;
use super::faults::{self, fault};
use super::{VectorFile, approved, ceremony, check_field, error_text, hex_field, proposal};
use crate::item::{Item, bytes};

const OPERATORS: [u8; 2] = [0x41, 0x42];

/// The proposal of a one-server cluster, whose transcripts are short.
fn single_server() -> Proposal {
    let mut draft = vector_cluster().constitution().draft();
    draft.members.truncate(1);
    draft.faults = 0;
    Proposal::new("alone", draft).unwrap()
}

/// The one member of [`single_server`].
fn member() -> SigningKey {
    vector_cluster().members[0].clone()
}

/// The ceremony's log for [`single_server`]. The first attempt is abandoned after the join.
fn log() -> Vec<Vec<u8>> {
    let mut state = Ceremony::new(single_server());
    let mut log = Vec::new();
    let mut append = |state: &mut Ceremony, message: Vec<u8>| {
        state.apply(&Message::parse(&message).unwrap()).unwrap();
        log.push(message);
    };
    for (attempt, until) in [(1, Kind::Join), (2, Kind::Proof)] {
        let begin = sign(state.begin(vec![0]), &signing_key(OPERATORS[0]));
        append(&mut state, begin);
        let (mut secrets, mut rng) = (None::<MemberSecrets>, ChaCha20Rng::seed_from_u64(attempt));
        let mut last = Kind::Begin;
        while last != until {
            for action in state.next(&member(), secrets.as_ref(), &mut rng).unwrap() {
                match action {
                    Action::Keep(new) => secrets = Some(new),
                    Action::Erase => panic!("an attempt begins without secrets to erase"),
                    Action::Send(message) => {
                        last = Message::parse(&message).unwrap().kind();
                        append(&mut state, message);
                    }
                }
            }
        }
    }
    assert!(state.outcome().unwrap().token.is_some(), "{:?}", state.progress());
    log
}

fn transcript(approved: ApprovedProposal, log: &[Vec<u8>]) -> Transcript {
    let mut transcript = Transcript::new(approved);
    log.iter().for_each(|message| transcript.push(Message::parse(message).unwrap()));
    transcript
}

/// Returns a minimal transcript: one member, one abandoned attempt and one completed attempt.
pub(crate) fn sample_transcript() -> Transcript {
    transcript(approved(single_server(), &OPERATORS), &log())
}

/// The transcript of the ceremony in `ceremony.json`.
fn transcript_of_four() -> Transcript {
    transcript(approved(proposal(), &OPERATORS), &ceremony())
}

#[test]
fn transcripts_verify_as_in_the_vectors() {
    let mut vectors = VectorFile::default();
    let fields = |bytes: &[u8]| json!({ "transcript": hex::encode(bytes) });
    let valid_fields = |transcript: &Transcript| {
        let (ceremony, trust) = transcript.check().unwrap_or_else(|error| panic!("{error}"));
        json!({
            "transcript": hex::encode(transcript.to_bytes()),
            "attempt": ceremony.progress().attempt.to_string(),
            "trust": hex::encode(trust.to_bytes()),
        })
    };
    let (valid, log) = (sample_transcript(), log());
    vectors.valid("four", "The ceremony in `ceremony.json`.", valid_fields(&transcript_of_four()));
    vectors.valid(
        "two-attempts",
        "A cluster of one, whose first attempt was given up.",
        valid_fields(&valid),
    );
    let (begin, second) = (&log[0], &log[2]);
    assert_eq!(Message::parse(second).unwrap().kind(), Kind::Begin);

    let item = Item::decode(&valid.to_bytes());
    vectors.faults("", faults::tagged(&item), fields);
    let good: Vec<Vec<u8>> = valid.messages().iter().map(|message| message.bytes().to_vec()).collect();
    let list = |messages: &[Vec<u8>]| Item::Array(messages.iter().map(bytes).collect());
    let with_messages = |messages: &[Vec<u8>]| item.with(2, list(messages)).encode();
    let changed = |change: &dyn Fn(&mut Vec<Vec<u8>>)| {
        let mut messages = good.clone();
        change(&mut messages);
        with_messages(&messages)
    };
    assert_eq!(with_messages(&good), valid.to_bytes());
    let missed = changed(&|messages| drop(messages.remove(0)));
    vectors.valid(
        "without-first-begin",
        "Of a member that never heard of the attempt that was given up.",
        valid_fields(&Transcript::parse(&missed).unwrap()),
    );
    let unapproved = |operators: &[u8]| transcript(approved(single_server(), operators), &log).to_bytes();
    let forged = {
        let Message::Join(join) = Message::parse(&good[2]).unwrap() else { panic!("no join") };
        fairpost_proto::cose::Signed::sign(
            join.payload().clone(),
            key_id(&member().verifying_key()),
            &signing_key(0x77),
        )
    };
    let by_member = {
        let Message::Begin(begin) = Message::parse(begin).unwrap() else { panic!("no begin") };
        sign(begin.payload().clone(), &member())
    };
    let vote =
        vector_cluster().vote(0, &vector_cluster().leaf(fairpost_proto::ids::Verdict::Released), |_| {}).0;
    let last = good.len() - 1;
    vectors.faults(
        "",
        vec![
            fault(
                "unapproved",
                "Nobody approved the proposal.",
                "0 of the proposal's operators approved it, but 2",
                unapproved(&[]),
            ),
            fault(
                "approved-by-one",
                "One of two operators approved the proposal.",
                "1 of the proposal's operators approved it, but 2",
                unapproved(&OPERATORS[..1]),
            ),
            fault(
                "other-proposal",
                "The messages are about another proposal.",
                "message 0 of the key generation transcript is invalid: the key generation message is for another \
                 cluster proposal",
                item.with(1, bytes(approved(proposal(), &OPERATORS).to_bytes())).encode(),
            ),
            fault(
                "proposal-bare",
                "A proposal without the approvals around it.",
                "this is \"fairpost/proposal/v1\", expected",
                item.with(1, bytes(single_server().bytes())).encode(),
            ),
            fault(
                "proposal-null",
                "Null for the proposal.",
                "a byte string expected",
                item.with(1, Item::Null).encode(),
            ),
            fault("no-messages", "Nothing was said.", "ends before the threshold signature", with_messages(&[])),
            fault(
                "without-end",
                "The share of the genesis token is missing.",
                "ends before the threshold signature",
                changed(&|messages| drop(messages.pop())),
            ),
            fault(
                "without-begin",
                "The attempt that made the key never began.",
                "message 1 of the key generation transcript is invalid: the key generation message is for attempt 2, \
                 but the running \
                 attempt is 1",
                changed(&|messages| drop(messages.remove(1))),
            ),
            fault(
                "void",
                "All of the log: with what was said in the attempt that was given up.",
                "only one attempt, but message 2 starts another",
                with_messages(&log),
            ),
            fault(
                "begins-swapped",
                "The second attempt first.",
                "message 1 of the key generation transcript is invalid: key generation attempt 1 can't begin: the \
                 next attempt is number 3",
                changed(&|messages| messages.swap(0, 1)),
            ),
            fault(
                "early",
                "A dealing in front of the join.",
                "message 2 of the key generation transcript is invalid: the key generation message (dealing) of \
                 server-1 comes too early",
                changed(&|messages| messages.swap(2, 3)),
            ),
            fault(
                "twice",
                "A message twice.",
                "message 3 of the key generation transcript is invalid: the key generation message (join) of \
                 server-1 is a duplicate",
                changed(&|messages| messages.insert(3, messages[2].clone())),
            ),
            fault(
                "begin-after-end",
                "Another attempt, after the key was made.",
                &format!("only one attempt, but message {} starts another", last + 1),
                changed(&|messages| messages.push(messages[1].clone())),
            ),
            fault(
                "begin-by-member",
                "The member lets an attempt begin, and there are operators.",
                "message 0 of the key generation transcript",
                changed(&|messages| messages[0].clone_from(&by_member)),
            ),
            fault(
                "forged",
                "Another key signed in the member's name.",
                "message 2 of the key generation transcript is invalid: the signature on this",
                changed(&|messages| messages[2] = forged.bytes().to_vec()),
            ),
            fault(
                "vote",
                "A vote has no place here.",
                "message 2 of the key generation transcript is invalid: the signed object is of type \
                 \"application/vnd.fairpost.vote+cose\"",
                changed(&|messages| messages[2] = vote.bytes().to_vec()),
            ),
            fault(
                "message-truncated",
                "A message without its last byte.",
                &format!("message {last} of the key generation transcript is invalid: malformed: the bytes end"),
                changed(&|messages| assert!(messages[last].pop().is_some())),
            ),
            fault(
                "message-null",
                "Null for a message.",
                "a byte string expected",
                item.with(2, Item::Array(vec![Item::Null])).encode(),
            ),
            fault(
                "messages-null",
                "Null for the messages.",
                "an array expected",
                item.with(2, Item::Null).encode(),
            ),
            fault(
                "65537",
                "More messages than are read.",
                "the messages has length 65537",
                item.with(2, crate::item::raw(&[0x9a, 0, 1, 0, 1])).encode(),
            ),
        ],
        fields,
    );

    vectors.check("transcript.json", |vector| {
        let bytes = hex_field(vector, "transcript");
        let transcript = Transcript::parse(&bytes).map_err(error_text)?;
        assert_eq!(transcript.to_bytes(), bytes);
        let (ceremony, trust) = transcript.check().map_err(error_text)?;
        check_field(vector, "attempt", ceremony.progress().attempt)?;
        check_field(vector, "trust", hex::encode(trust.to_bytes()))
    });
}
