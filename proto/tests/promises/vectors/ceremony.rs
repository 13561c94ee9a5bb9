//! Test vectors for the key ceremony (DKG) that generates a proposed cluster's key.

use ed25519_dalek::SigningKey;
use fairpost_fixtures::vectors::{signing_key, vector_cluster};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::{Payload, Signed};
use fairpost_proto::ids::KeyId;
use fairpost_proto::key_ceremony::{
    Action, Ceremony, DisputedShareReveal, KeyShareDealing, KeyShareProof, Kind, MemberSecrets, Message,
    ShareCheckReport,
};
use fairpost_proto::threshold_signing::KeyShare;
use rand::SeedableRng as _;
use rand_chacha::ChaCha20Rng;
use serde_json::json;

use super::envelope::Envelope;
use super::faults::{Fault, fault};
use super::{VectorFile, check_field, error_text, hex_field, proposal, signed_by};
use crate::item::{Item, bytes};

pub(super) fn sign<P: Payload<Signer = KeyId>>(payload: P, key: &SigningKey) -> Vec<u8> {
    signed_by(payload, key).bytes().to_vec()
}

/// Returns the log of a complete ceremony, in which one dealer sends one member garbage and reveals the correct row
/// when that member complains.
pub(crate) fn ceremony() -> Vec<Vec<u8>> {
    let members = &vector_cluster().members;
    let mut state = Ceremony::new(proposal());
    let mut log = vec![sign(state.begin(vec![0, 1, 2, 3]), &signing_key(0x41))];
    state.apply(&Message::parse(&log[0]).unwrap()).unwrap();
    let mut secrets: Vec<Option<MemberSecrets>> = vec![None, None, None, None];
    for _ in 0..8 {
        // Member 1 goes first, so that its row is revealed before the last report closes the set.
        for index in [1, 0, 2, 3] {
            let key = &members[index];
            let mut rng = ChaCha20Rng::seed_from_u64(index as u64);
            for action in state.next(key, secrets[index].as_ref(), &mut rng).unwrap() {
                match action {
                    Action::Keep(new) => secrets[index] = Some(new),
                    Action::Erase => panic!("no secrets are erased in the only attempt"),
                    Action::Send(message) => {
                        let message = if index == 0 { corrupt_dealing(message, key) } else { message };
                        state.apply(&Message::parse(&message).unwrap()).unwrap();
                        log.push(message);
                    }
                }
            }
        }
    }
    assert!(state.outcome().unwrap().token.is_some(), "{:?}", state.progress());
    log
}

/// Makes member 1's row undecryptable, if `message` is a dealing.
fn corrupt_dealing(message: Vec<u8>, key: &SigningKey) -> Vec<u8> {
    let Message::Dealing(signed) = Message::parse(&message).unwrap() else { return message };
    let mut dealing = signed.payload().clone();
    dealing.rows[1][50] ^= 1;
    sign(dealing, key)
}

fn replay(log: &[Vec<u8>]) -> Ceremony {
    let mut state = Ceremony::new(proposal());
    for message in log {
        state.apply(&Message::parse(message).unwrap()).unwrap();
    }
    state
}

fn first_of_kind(log: &[Vec<u8>], kind: Kind) -> (usize, &[u8]) {
    let index = log.iter().position(|message| Message::parse(message).unwrap().kind() == kind).unwrap();
    (index, &log[index])
}

#[test]
fn ceremonies_go_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let log = ceremony();
    let end = replay(&log);
    let outcome = end.outcome().unwrap();
    vectors.valid(
        "whole",
        "A ceremony of four to its end; one dealer's row was spoiled, complained of and opened.",
        json!({
            "log": log.iter().map(hex::encode).collect::<Vec<_>>(),
            "genesis": hex::encode(outcome.genesis.bytes()),
            "token": outcome.token.unwrap().to_string(),
        }),
    );
    let at = |after: usize| move |bytes: &[u8]| json!({ "after": after, "message": hex::encode(bytes) });
    let key_of = |message: &[u8]| {
        let author = Message::parse(message).unwrap().author();
        let mut keys = world.members.iter().cloned().chain([signing_key(0x41)]);
        keys.find(|key| key_id(&key.verifying_key()) == author).unwrap()
    };
    let name_of = |message: &[u8]| {
        let author = Message::parse(message).unwrap().author();
        let is_author = |member: &ed25519_dalek::SigningKey| key_id(&member.verifying_key()) == author;
        format!("server-{}", world.members.iter().position(is_author).unwrap() + 1)
    };
    let short = |key: u64, what: &str| {
        (format!("{what}-short"), key, bytes([1; 31]), format!("{what} has length 31"))
    };
    for (kind, prefix, values) in [
        (
            Kind::Begin,
            "begin-",
            vec![
                (
                    "participants-unsorted".into(),
                    3,
                    list(&[1, 0, 2, 3]),
                    "the participants is 0 after [1]".into(),
                ),
                (
                    "participants-twice".into(),
                    3,
                    list(&[0, 1, 1, 2]),
                    "the participants is 1 after [0, 1]".into(),
                ),
                ("participants-none".into(), 3, list(&[]), "the participants has length 0".into()),
                (
                    "participants-few".into(),
                    3,
                    list(&[0, 1, 2]),
                    "3 members take part in the key generation, but 4".into(),
                ),
                (
                    "participants-64".into(),
                    3,
                    list(&[0, 1, 2, 64]),
                    "a participant is 64, expected 0 to 63".into(),
                ),
                (
                    "participants-4".into(),
                    3,
                    list(&[0, 1, 2, 4]),
                    "participant 4 is not one of the 4 members".into(),
                ),
                ("attempt-0".into(), 2, Item::Uint(0), "the attempt is 0, expected 1 to 4294967295".into()),
                (
                    "attempt-101".into(),
                    2,
                    Item::Uint(101),
                    "key generation attempt 101 can't begin: the next attempt is number 1".into(),
                ),
            ],
        ),
        (
            Kind::Join,
            "join-",
            vec![
                short(3, "the digest of the begin"),
                (
                    "proposal-other".into(),
                    1,
                    bytes([9; 32]),
                    "the key generation message is for another cluster proposal: 0909".into(),
                ),
                (
                    "attempt-other".into(),
                    2,
                    Item::Uint(2),
                    "the key generation message is for attempt 2".into(),
                ),
                ("begin-other".into(), 3, bytes([9; 32]), "it refers to start message 0909".into()),
                ("key-zero".into(), 4, bytes([0; 32]), "X25519 key".into()),
                ("key-large".into(), 4, bytes([0xff; 32]), "X25519 key".into()),
                short(4, "the one-time key"),
            ],
        ),
        (
            Kind::Dealing,
            "dealing-",
            vec![
                (
                    "commitment-short".into(),
                    4,
                    bytes([0xc0; 47]),
                    "a dealing's commitment has 48 bytes, not 47".into(),
                ),
                (
                    "commitment-identity".into(),
                    4,
                    identity_points(6),
                    "the identity point of the curve (infinity) is not a valid dealing's commitment".into(),
                ),
                ("rows-none".into(), 5, Item::Array(vec![]), "the rows has length 0".into()),
                (
                    "rows-three".into(),
                    5,
                    Item::Array(vec![bytes([0; 144]); 3]),
                    "for each of the 4 participants, but has 3".into(),
                ),
                (
                    "rows-65".into(),
                    5,
                    Item::Array(vec![bytes([0; 144]); 65]),
                    "the rows has length 65".into(),
                ),
                (
                    "row-short".into(),
                    5,
                    Item::Array(vec![bytes([0; 143]); 4]),
                    "a sealed row has 144 bytes, not 143".into(),
                ),
            ],
        ),
        (
            Kind::Report,
            "report-",
            vec![
                short(4, "the digest of the dealings"),
                ("complaints-unsorted".into(), 5, list(&[1, 0]), "the complaints is 0 after [1]".into()),
                (
                    "complaint-3".into(),
                    5,
                    list(&[3]),
                    "reports key generation contribution (dealing) number 3 as invalid, but there are only 3"
                        .into(),
                ),
            ],
        ),
        (
            Kind::Opening,
            "opening-",
            vec![
                ("dealing-other".into(), 4, bytes([9; 32]), "but revealed one from contribution 0909".into()),
                (
                    "reader-2".into(),
                    5,
                    Item::Uint(2),
                    "may not reveal the key generation share of member 2".into(),
                ),
                ("reader-64".into(), 5, Item::Uint(64), "the row's reader is 64, expected 0 to 63".into()),
                ("row-empty".into(), 6, bytes([]), "a row has 32 bytes, not 0".into()),
                ("row-large".into(), 6, bytes([0xff; 96]), "is not a canonical encoding of a row".into()),
            ],
        ),
        (Kind::Qualified, "set-", vec![short(4, "the digest of the qualified set")]),
        (
            Kind::Proof,
            "proof-",
            vec![
                short(4, "the digest of the genesis"),
                ("share-short".into(), 5, bytes([0; 95]), "a share has".into()),
            ],
        ),
    ] {
        let (index, message) = first_of_kind(&log, kind);
        let fields = at(index);
        vectors.valid(prefix.trim_end_matches('-'), &format!("The first {kind}."), fields(message));
        let envelope = Envelope::decode(message, &key_of(message));
        if kind == Kind::Join {
            let mut faults = envelope.faults();
            // A message without a known type is rejected before its envelope is checked.
            faults.retain(|fault| !fault.name.starts_with("protected-") && !fault.name.starts_with("typ-"));
            vectors.faults(prefix, faults, fields);
        }
        vectors.faults(&format!("{prefix}payload-"), envelope.payload_faults(), fields);
        let mut value_faults: Vec<Fault> = values
            .into_iter()
            .map(|(name, key, value, error): (String, u64, Item, String)| {
                let name = name.replace(' ', "-");
                fault(
                    &name,
                    "A value that does not belong there.",
                    &error,
                    envelope.payload.with(key, value).encode(),
                )
            })
            .collect();
        envelope.resign(&mut value_faults);
        vectors.faults(prefix, value_faults, fields);
    }

    let (index, message) = first_of_kind(&log, Kind::Join);
    vectors.invalid(
        "join-twice",
        "The same again.",
        "the key generation message (join) of server-2 is a duplicate",
        at(index + 1)(message),
    );
    vectors.invalid("join-before-begin", "No attempt has begun.", "the running attempt is 0", at(0)(message));
    let (dealing, message) = first_of_kind(&log, Kind::Dealing);
    vectors.invalid(
        "dealing-early",
        "Not all have joined.",
        "the attempt is still joining",
        at(dealing - 1)(message),
    );
    let (index, message) = first_of_kind(&log, Kind::Report);
    vectors.invalid(
        "report-early",
        "Not all have dealt.",
        "the attempt is still dealing",
        at(index - 1)(message),
    );
    let (fixed, message) = first_of_kind(&log, Kind::Proof);
    vectors.invalid("proof-early", "There is no key.", "the attempt is still reporting", at(index)(message));
    let begin = sign(replay(&log[..1]).begin(vec![0, 1, 2, 3]), &signing_key(0x42));
    vectors.valid("begin-again", "Another operator lets another attempt begin.", at(index)(&begin));
    vectors.invalid(
        "begin-once-the-key-is-fixed",
        "The set is signed.",
        "attempt 1 has already determined the cluster's key",
        at(fixed)(&begin),
    );
    vectors.invalid(
        "begin-after-the-end",
        "The key is made.",
        "the cluster's key is already generated",
        at(log.len())(&begin),
    );
    let stranger = sign(replay(&log[..1]).begin(vec![0, 1, 2, 3]), &world.members[0]);
    vectors.invalid(
        "begin-by-member",
        "A member is no operator.",
        "not one of the proposal's 2 operators",
        at(1)(&stranger),
    );

    // A message that proves its author's misbehaviour is accepted.
    let parse = |message: &[u8]| Message::parse(message).unwrap();
    let (index, message) = first_of_kind(&log, Kind::Opening);
    let Message::Opening(opening) = parse(message) else { panic!("no opening") };
    let (_, other) = first_of_kind(&log, Kind::Dealing);
    let Message::Dealing(dealt) = parse(other) else { panic!("no dealing") };
    let wrong = DisputedShareReveal { row: wrong_row(&dealt), ..opening.payload().clone() };
    let (name, meaning) =
        ("opening-wrong", "The row does not fit: its dealer is named, and its dealing is out.");
    let fields = |message: Vec<u8>, index: usize, member: &str, misdeed: &str| json!({ "after": index, "message": hex::encode(message), "names": member, "misdeed": misdeed });
    vectors.valid(
        name,
        meaning,
        fields(sign(wrong, &key_of(message)), index, &name_of(message), "opened a row that does not fit"),
    );
    let (index, message) = first_of_kind(&log, Kind::Report);
    let Message::Report(report) = parse(message) else { panic!("no report") };
    let other = ShareCheckReport { complaints: vec![2], ..report.payload().clone() };
    vectors.valid(
        "report-contradicted",
        "Another report by the same member: both together convict it.",
        fields(
            sign(other, &key_of(message)),
            index + 1,
            &name_of(message),
            "signed two contradicting messages",
        ),
    );
    let (index, message) = first_of_kind(&log, Kind::Proof);
    let Message::Proof(proof) = parse(message) else { panic!("no proof") };
    let share = KeyShare::from_bytes(&[7; 32]).unwrap().sign(&outcome.genesis.message());
    vectors.valid(
        "proof-wrong",
        "A share under another key: its author is named, and it does not count.",
        fields(
            sign(KeyShareProof { share, ..proof.payload().clone() }, &key_of(message)),
            index,
            &name_of(message),
            "gave a share of the genesis token that is none",
        ),
    );
    let vote = world.vote(0, &world.leaf(fairpost_proto::ids::Verdict::Released), |_| {}).0;
    vectors.invalid("vote", "A vote has no place here.", "vnd.fairpost.vote+cose", at(1)(vote.bytes()));

    vectors.check("ceremony.json", |vector| {
        let (count, last) = match vector["after"].as_u64() {
            Some(after) => (after as usize, Some(hex_field(vector, "message"))),
            None => (log.len(), None),
        };
        let mut state = replay(&log[..count]);
        let Some(last) = last else {
            let outcome = state.outcome().ok_or("no key")?;
            check_field(vector, "genesis", hex::encode(outcome.genesis.bytes()))?;
            return check_field(vector, "token", outcome.token.ok_or("no token")?);
        };
        let message = Message::parse(&last).map_err(error_text)?;
        assert_eq!(message.bytes(), last);
        state.apply(&message).map_err(error_text)?;
        let misdeeds = state.progress().misdeeds;
        let Some(misdeed) = misdeeds.first() else {
            return vector.get("misdeed").map_or(Ok(()), |_| Err("no misdeed is recorded".to_owned()));
        };
        let name = &state.proposal().members()[usize::from(misdeed.member)].name;
        assert!(misdeed.offence.to_string().contains(vector["misdeed"].as_str().unwrap()));
        check_field(vector, "names", name)
    });
}

fn list(indices: &[u64]) -> Item {
    Item::Array(indices.iter().copied().map(Item::Uint).collect())
}

fn identity_points(count: usize) -> Item {
    let mut point = [0; 48];
    point[0] = 0xc0;
    bytes(point.repeat(count))
}

fn wrong_row(dealt: &Signed<KeyShareDealing>) -> fairpost_proto::threshold_signing::PolynomialRow {
    let row = fairpost_proto::threshold_signing::PolynomialRow::parse(&[1; 96]).unwrap();
    assert!(!dealt.payload().commitment.holds(1, &row));
    row
}
