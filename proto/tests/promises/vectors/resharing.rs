//! Test vectors for resharing, which gives the members after a reconfiguration new shares of the existing key.

use std::sync::LazyLock;

use ed25519_dalek::SigningKey;
use fairpost_fixtures::vectors::{signing_key, vector_cluster};
use fairpost_proto::key_ceremony::{
    Action, KeyShareDealing, KeyShareProof, Kind, MemberSecrets, Message, NewShares, Resharing,
    ResharingTranscript,
};
use fairpost_proto::threshold_signing::{KeyShare, Polynomial};
use rand::SeedableRng as _;
use rand_chacha::ChaCha20Rng;
use serde_json::json;

use super::ceremony::sign;
use super::faults::{self, fault};
use super::{VectorFile, approved_change, ceremony, change, check_field, error_text, hex_field};
use crate::item::{Item, bytes};

/// The members after the change, by index: three old ones and a new one.
fn members() -> Vec<SigningKey> {
    vector_cluster().members[..3].iter().cloned().chain([signing_key(0x36)]).collect()
}

fn start() -> Resharing {
    Resharing::new(&change(), &vector_cluster().trust).unwrap()
}

fn parse(message: &[u8]) -> Message {
    Message::parse(message).unwrap()
}

/// The log of a complete resharing for [`change`], and the new member's final secrets.
static FINISHED_RESHARING: LazyLock<(Vec<Vec<u8>>, MemberSecrets)> = LazyLock::new(run);

fn resharing() -> Vec<Vec<u8>> {
    FINISHED_RESHARING.0.clone()
}

pub(crate) fn resharing_secrets() -> MemberSecrets {
    FINISHED_RESHARING.1.clone()
}

fn run() -> (Vec<Vec<u8>>, MemberSecrets) {
    let mut state = start();
    let mut log = vec![sign(state.begin(vec![0, 1, 2, 3]), &signing_key(0x41))];
    state.apply(&parse(&log[0])).unwrap();
    let mut secrets: Vec<Option<MemberSecrets>> = vec![None, None, None, None];
    for _ in 0..8 {
        for (index, key) in members().iter().enumerate() {
            let mut rng = ChaCha20Rng::seed_from_u64(index as u64);
            let share = vector_cluster().shares.get(index).filter(|_| index < 3);
            for action in state.next(key, share, secrets[index].as_ref(), &mut rng).unwrap() {
                match action {
                    Action::Keep(new) => secrets[index] = Some(new),
                    Action::Erase => panic!("no secrets are erased in the only attempt"),
                    Action::Send(message) => {
                        state.apply(&parse(&message)).unwrap();
                        log.push(message);
                    }
                }
            }
        }
    }
    assert!(state.outcome().is_some(), "{:?}", state.progress());
    (log, secrets.pop().flatten().unwrap())
}

fn replay(log: &[Vec<u8>]) -> Resharing {
    let mut state = start();
    log.iter().for_each(|message| state.apply(&parse(message)).unwrap());
    state
}

/// Returns the result of the resharing.
pub(crate) fn new_shares() -> NewShares {
    replay(&resharing()).outcome().unwrap()
}

/// Returns the transcript: the approved reconfiguration and the messages of its resharing.
pub(crate) fn resharing_transcript() -> ResharingTranscript {
    let mut transcript = ResharingTranscript::new(approved_change(change(), &[0x41, 0x42]));
    resharing().iter().for_each(|message| transcript.push(parse(message)));
    transcript
}

#[test]
fn resharings_go_as_in_the_vectors() {
    let (mut vectors, log, members) = (VectorFile::default(), resharing(), members());
    vectors.valid(
        "whole",
        "One of four servers is replaced, and the three others deal their shares on.",
        json!({
            "log": log.iter().map(hex::encode).collect::<Vec<_>>(),
            "new_shares": hex::encode(new_shares().to_bytes()),
        }),
    );
    let first = |kind: Kind| {
        let index = log.iter().position(|message| parse(message).kind() == kind).unwrap();
        (index, parse(&log[index]))
    };
    let fields_at = |after: usize, message: &[u8]| json!({ "after": after, "message": hex::encode(message) });
    let misdeed_fields = |after: usize, message: &[u8], member: &str, misdeed: &str| json!({ "after": after, "message": hex::encode(message), "names": member, "misdeed": misdeed });
    let (index, Message::Dealing(dealt)) = first(Kind::Dealing) else { panic!("no dealing") };
    let dealing_of = |polynomial: &Polynomial| {
        sign(
            KeyShareDealing { commitment: polynomial.commitment().unwrap(), ..dealt.payload().clone() },
            &members[0],
        )
    };
    let mut rng = ChaCha20Rng::seed_from_u64(1);
    let random_secret = dealing_of(&Polynomial::random(3, &mut rng).unwrap());
    vectors.valid(
        "dealing-another",
        "A member deals another secret than its share, and is convicted.",
        misdeed_fields(index, &random_secret, "server-1", "dealt something else than its share of the key"),
    );
    let other_share = dealing_of(&Polynomial::of_share(&vector_cluster().shares[1], 3, &mut rng).unwrap());
    vectors.valid(
        "dealing-anothers",
        "A member deals the share of another.",
        misdeed_fields(index, &other_share, "server-1", "dealt something else than its share of the key"),
    );
    let mut one = [0; 32];
    one[31] = 1;
    let one = KeyShare::from_bytes(&one).unwrap();
    let lost_share = dealing_of(&Polynomial::of_share(&one, 3, &mut rng).unwrap());
    vectors.valid(
        "dealing-one",
        "A member that has lost its share deals the number 1. Nobody is named.",
        fields_at(index, &lost_share),
    );
    let by_new = sign(dealt.payload().clone(), &members[3]);
    vectors.invalid(
        "dealing-new",
        "A new member has no share to deal.",
        "server-5 cannot contribute to the key resharing: it is a new member",
        fields_at(index, &by_new),
    );
    let old = &vector_cluster().members[3];
    let Message::Join(join) = first(Kind::Join).1 else { panic!("no join") };
    vectors.invalid(
        "join-replaced",
        "Who is replaced takes no part.",
        "does not take part in key generation attempt 1",
        fields_at(1, &sign(join.payload().clone(), old)),
    );
    vectors.invalid(
        "begin-by-member",
        "A member is no operator.",
        "may not start the resharing",
        fields_at(0, &sign(start().begin(vec![0, 1, 2, 3]), &members[0])),
    );
    vectors.invalid(
        "begin-of-key",
        "A message of a key ceremony.",
        "but this resharing is for",
        fields_at(0, &ceremony()[0]),
    );
    let (index, Message::Proof(proof)) = first(Kind::Proof) else { panic!("no proof") };
    let second_begin = sign(replay(&log[..1]).begin(vec![0, 1, 2, 3]), &signing_key(0x42));
    vectors.invalid(
        "begin-once-fixed",
        "The set is signed.",
        "attempt 1 has already determined the new shares",
        fields_at(index, &second_begin),
    );
    vectors.invalid(
        "begin-after-the-end",
        "All is done.",
        "the new shares of the key are already generated",
        fields_at(log.len(), &second_begin),
    );
    let by_old_share = {
        let share = vector_cluster().shares[0].sign(&ready_message());
        sign(KeyShareProof { share, ..proof.payload().clone() }, &members[0])
    };
    vectors.valid(
        "proof-by-old-share",
        "A member shows its old share for a new one, and is convicted.",
        misdeed_fields(index, &by_old_share, "server-1", "gave a proof of its new share that is none"),
    );

    vectors.check("resharing.json", |vector| {
        let count = vector["after"].as_u64().map_or(log.len(), |after| after as usize);
        let mut state = replay(&log[..count]);
        if vector.get("message").is_none() {
            return check_field(
                vector,
                "new_shares",
                hex::encode(state.outcome().ok_or("no shares")?.to_bytes()),
            );
        }
        let message = Message::parse(&hex_field(vector, "message")).map_err(error_text)?;
        state.apply(&message).map_err(error_text)?;
        let misdeeds = state.progress().misdeeds;
        let Some(misdeed) = misdeeds.first() else {
            return vector.get("misdeed").map_or(Ok(()), |_| Err("no misdeed is recorded".to_owned()));
        };
        let change = change();
        let name = &change.next().members()[usize::from(misdeed.member)].name;
        assert!(misdeed.offence.to_string().contains(vector["misdeed"].as_str().unwrap()));
        check_field(vector, "names", name)
    });
}

/// The message that the new shares sign as their proof.
fn ready_message() -> fairpost_proto::threshold_signing::Message {
    fairpost_proto::threshold_signing::Message::Ready {
        cluster: vector_cluster().cluster(),
        change: change().digest(),
        commitment: fairpost_proto::ids::Digest::of(&new_shares().commitment().to_bytes()),
    }
}

#[test]
fn new_shares_are_accepted_as_in_the_vectors() {
    let mut vectors = VectorFile::default();
    let fields = |bytes: &[u8]| json!({ "new_shares": hex::encode(bytes) });
    let valid = new_shares().to_bytes();
    vectors.valid("replaced", "Those of the change \"replaced\".", fields(&valid));
    let item = Item::decode(&valid);
    vectors.faults("", faults::tagged(&item), fields);
    let proofs = item.clone().at(2).items().clone();
    let with_proofs = |proofs: &[Item]| item.with(2, Item::Array(proofs.to_vec())).encode();
    let changed = |change: &dyn Fn(&mut Vec<Item>)| {
        let mut proofs = proofs.clone();
        change(&mut proofs);
        with_proofs(&proofs)
    };
    let pair = |member: u64, proof: &Item| {
        let share = proof.clone().items()[1].clone();
        Item::Array(vec![Item::Uint(member), share])
    };
    let by_old_share = bytes(vector_cluster().shares[0].sign(&ready_message()).to_bytes());
    let old = vector_cluster().commitment.to_bytes();
    let old = Item::Array(old.chunks(48).map(bytes).collect());
    let foreign = fairpost_fixtures::vectors::foreign_deal().0.to_bytes();
    let foreign = Item::Array(foreign.chunks(48).map(bytes).collect());
    let short = Item::Array(item.clone().at(1).items()[..2].to_vec());
    vectors.faults(
        "",
        vec![
            fault(
                "three",
                "One proof is missing.",
                "3 members have proved that their new shares can sign, but 4",
                changed(&|proofs| drop(proofs.pop())),
            ),
            fault("none", "No proofs.", "0 members have proved", with_proofs(&[])),
            fault(
                "twice",
                "One member twice.",
                "the proofs is 0 after 0, expected by ascending member",
                changed(&|proofs| proofs[1] = proofs[0].clone()),
            ),
            fault(
                "swapped",
                "Out of order.",
                "the proofs is 0 after 1, expected by ascending member",
                changed(&|proofs| proofs.swap(0, 1)),
            ),
            fault(
                "anothers",
                "A proof under another's index.",
                "does not verify under the member's share key",
                changed(&|proofs| proofs[0] = pair(0, &proofs[1])),
            ),
            fault("stranger", "Of a fifth of four.", "contains a proof from member number 4", {
                changed(&|proofs| proofs[3] = pair(4, &proofs[3]))
            }),
            fault("member-64", "An index that there is not.", "a proof's member is 64, expected 0 to 63", {
                changed(&|proofs| proofs[3] = pair(64, &proofs[3]))
            }),
            fault(
                "old-share",
                "An old share shows itself for a new one.",
                "does not verify under the member's share key",
                changed(&|proofs| proofs[0] = Item::Array(vec![Item::Uint(0), by_old_share.clone()])),
            ),
            fault(
                "proof-of-three",
                "A proof of three parts.",
                "a proof has length 3",
                changed(&|proofs| proofs[0].items().push(Item::Null)),
            ),
            fault(
                "old-commitment",
                "The commitment to the old shares.",
                "does not verify under the member's share key",
                item.with(1, old).encode(),
            ),
            fault(
                "other-key",
                "A commitment to another key.",
                "the new shares belong to the public key",
                item.with(1, foreign).encode(),
            ),
            fault(
                "two-points",
                "Two shares would make a token.",
                "have a signing threshold of 2, expected 3",
                item.with(1, short).encode(),
            ),
            fault(
                "no-points",
                "No commitment.",
                "the commitment has length 0",
                item.with(1, Item::Array(vec![])).encode(),
            ),
        ],
        fields,
    );
    vectors.check("new_shares.json", |vector| {
        let bytes = hex_field(vector, "new_shares");
        let shares = NewShares::parse(&bytes).map_err(error_text)?;
        assert_eq!(shares.to_bytes(), bytes);
        shares.check(&change(), &vector_cluster().trust).map_err(error_text)
    });
}

#[test]
fn resharing_transcripts_verify_as_in_the_vectors() {
    let mut vectors = VectorFile::default();
    let fields = |bytes: &[u8]| json!({ "transcript": hex::encode(bytes) });
    let valid = resharing_transcript().to_bytes();
    let (_, shares) = resharing_transcript().check(&vector_cluster().trust).unwrap();
    vectors.valid(
        "replaced",
        "The resharing in `resharing.json`.",
        json!({ "transcript": hex::encode(&valid), "new_shares": hex::encode(shares.to_bytes()) }),
    );
    let item = Item::decode(&valid);
    vectors.faults("", faults::tagged(&item), fields);
    let few = approved_change(change(), &[0x41]).to_bytes();
    let cut = item.changed(|item| drop(item.at(2).items().pop()));
    vectors.faults(
        "",
        vec![
            fault(
                "approved-by-one",
                "One of two operators approved the change.",
                "has only 1 approvals, but 2",
                item.with(1, bytes(few)).encode(),
            ),
            fault("without-end", "One proof is missing.", "ends before enough members", cut.encode()),
        ],
        fields,
    );
    vectors.check("resharing_transcript.json", |vector| {
        let bytes = hex_field(vector, "transcript");
        let transcript = ResharingTranscript::parse(&bytes).map_err(error_text)?;
        assert_eq!(transcript.to_bytes(), bytes);
        let (_, shares) = transcript.check(&vector_cluster().trust).map_err(error_text)?;
        check_field(vector, "new_shares", hex::encode(shares.to_bytes()))
    });
}
