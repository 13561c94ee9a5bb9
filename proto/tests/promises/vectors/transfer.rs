//! Test vectors for leadership transfer, in which a leader names its successor.

use fairpost_fixtures::vectors::vector_cluster;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::election_vote::VoteGrant;
use fairpost_proto::ids::KeyId;
use fairpost_proto::leader_transfer::{self, Transfer};
use serde_json::json;

use super::envelope::Envelope;
use super::{VectorFile, error_text, hex_field, signed_by};
use crate::item::{Item, bytes};

#[test]
fn transfers_verify_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let (leader, successor) = (&world.members[0], key_id(&world.members[1].verifying_key()));
    let transfer = Transfer { cluster: world.cluster(), epoch: 0, term: 7, successor };
    let identity = hex::encode(leader.verifying_key().as_bytes());
    let fields = |bytes: &[u8]| json!({ "leader": identity, "term": 7, "successor": successor.to_string(), "transfer": hex::encode(bytes) });
    let signed = signed_by(transfer, leader);
    vectors.valid("transfer", "A leader names its successor.", fields(signed.bytes()));
    let envelope = Envelope::decode(signed.bytes(), leader);
    let values = vec![
        ("cluster-other", "Another cluster.", 1, bytes([9; 32]), "found Transfer { cluster: ClusterId(0909"),
        ("epoch-other", "Another view.", 2, Item::Uint(1), "epoch: 1, term: 7"),
        ("epoch-large", "More than 32 bits.", 2, Item::Uint(1 << 32), "the epoch is 4294967296"),
        ("term-other", "Another term.", 3, Item::Uint(8), "term: 8"),
        ("successor-other", "Another successor.", 4, bytes([9; 32]), "successor: KeyId(0909"),
        ("successor-short", "31 bytes.", 4, bytes([9; 31]), "the successor's key id has length 31"),
    ];
    vectors.envelope_faults("", &envelope, values, fields);
    let grant = VoteGrant { cluster: world.cluster(), epoch: 0, term: 7, candidate: successor };
    let grant = signed_by(grant, leader);
    let error = "the signed object is of type \"application/vnd.fairpost.grant+cose\"";
    vectors.invalid("grant-as-transfer", "A grant names no successor.", error, fields(grant.bytes()));
    let forged = Signed::sign(transfer, key_id(&leader.verifying_key()), &world.members[1]);
    let error = "the signature on this application/vnd.fairpost.transfer+cose is not by key";
    vectors.invalid("forged", "The successor signed for the leader.", error, fields(forged.bytes()));
    vectors.check("transfer.json", |vector| {
        let signed = Signed::<Transfer>::parse(&hex_field(vector, "transfer")).map_err(error_text)?;
        let identity = hex_field(vector, "leader").try_into().unwrap();
        let identity = ed25519_dalek::VerifyingKey::from_bytes(&identity).unwrap();
        let successor = KeyId::from_slice(&hex_field(vector, "successor")).unwrap();
        let term = vector["term"].as_u64().unwrap();
        let expected = Transfer { cluster: world.cluster(), epoch: 0, term, successor };
        leader_transfer::check(&signed, expected, &identity).map_err(error_text)
    });
}
