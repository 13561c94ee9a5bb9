//! Test vectors for the revocation of a person's certificate.

use ed25519_dalek::SigningKey;
use fairpost_fixtures::vectors::{VectorCluster, signing_key, vector_cluster};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{ClusterId, Digest};
use fairpost_proto::revocation::{ApprovedRevocation, Error, Revocation};
use serde_json::json;

use super::envelope::Envelope;
use super::faults::fault;
use super::{VectorFile, check_field, error_text, hex_field};
use crate::item::{Item, bytes};

/// The seeds of the operators' keys.
const OPERATORS: [u8; 2] = [0x41, 0x42];

/// Returns a revocation of the recipient's certificate, approved with `keys`.
pub(crate) fn revocation(world: &VectorCluster, keys: &[SigningKey]) -> ApprovedRevocation {
    let certificate = world.recipient.chain.certificates()[0].clone();
    let mut revocation = ApprovedRevocation::new(world.cluster(), certificate).unwrap();
    keys.iter().for_each(|key| revocation.approve(key));
    revocation
}

#[test]
fn revocations_verify_as_in_the_vectors() {
    let (world, mut vectors) = (vector_cluster(), VectorFile::default());
    let operators = OPERATORS.map(signing_key);
    let valid = revocation(world, &operators);
    let digest = valid.revocation().certificate;
    let fields =
        |bytes: &[u8]| json!({ "revocation": hex::encode(bytes), "certificate": digest.to_string() });
    vectors.valid("operators", "The operators revoke a certificate.", fields(&valid.to_bytes()));
    let one = revocation(world, &operators[..1]);
    vectors.invalid(
        "one-of-two",
        "Too few agree.",
        "the revocation has only 1 approvals",
        fields(&one.to_bytes()),
    );

    let item = Item::decode(&valid.to_bytes());
    let certificate = bytes(valid.certificate());
    let with_approvals = |approvals: &[Vec<u8>]| {
        let approvals = Item::Array(approvals.iter().map(bytes).collect());
        Item::Array(vec![certificate.clone(), approvals]).encode()
    };
    let encoded = item.encode();
    let lists = vec![
        fault("nobody", "Nobody approves it.", "the approvals has length 0", with_approvals(&[])),
        fault("trailing", "A byte after the end.", "1 trailing bytes follow", [&encoded[..], &[0]].concat()),
        fault("short", "The last byte is missing.", "the bytes end", encoded[..encoded.len() - 1].to_vec()),
    ];
    vectors.faults("", lists, fields);

    let (payload, operator) = (*valid.revocation(), &operators[0]);
    let signed = |payload: Revocation, signer: &SigningKey, key: &SigningKey| {
        Signed::sign(payload, key_id(&signer.verifying_key()), key).bytes().to_vec()
    };
    let envelope = Envelope::decode(&signed(payload, operator, operator), operator);
    let embedded = |approval: &[u8]| fields(&with_approvals(&[approval.to_vec()]));
    let values = vec![
        ("cluster-other", "Another cluster.", 1, bytes([9; 32]), "expected Revocation"),
        ("certificate-other", "Another certificate.", 2, bytes([9; 32]), "expected Revocation"),
    ];
    vectors.envelope_faults("approval-", &envelope, values, embedded);

    let member = &world.members[0];
    let cases = [
        (
            "member",
            "Where there are operators, members are not asked.",
            "belongs neither",
            signed(payload, member, member),
        ),
        ("forged", "Signed by somebody else.", "is not by key", signed(payload, operator, member)),
    ];
    for (name, meaning, error, approval) in cases {
        vectors.invalid(name, meaning, error, fields(&with_approvals(&[approval])));
    }
    let approval = signed(payload, operator, operator);
    vectors.invalid(
        "twice",
        "One operator twice.",
        "must be sorted by signing key",
        fields(&with_approvals(&[approval.clone(), approval])),
    );
    vectors.check("revocation.json", |vector| {
        let encoded = hex_field(vector, "revocation");
        let revocation = ApprovedRevocation::parse(&encoded).map_err(error_text)?;
        assert_eq!(revocation.to_bytes(), encoded);
        assert_eq!(revocation.revocation().certificate, Digest::of(revocation.certificate()));
        check_field(vector, "certificate", revocation.agreed(&world.genesis).map_err(error_text)?.certificate)
    });
}

#[test]
fn only_approvals_of_the_same_revocation_merge() {
    let (world, operators) = (vector_cluster(), OPERATORS.map(signing_key));
    let mut merged = revocation(world, &operators[..1]);
    merged.merge(revocation(world, &operators[1..])).unwrap();
    assert_eq!(merged.to_bytes(), revocation(world, &operators).to_bytes());
    let other = ApprovedRevocation::new(ClusterId::new([9; 32]), merged.certificate().to_vec()).unwrap();
    assert!(matches!(merged.merge(other), Err(Error::Other { .. })));
}

#[test]
fn a_revocation_has_a_crl_only_if_it_was_given_one() {
    let approved = revocation(vector_cluster(), &OPERATORS.map(signing_key));
    assert!(!approved.has_crl());
    assert!(approved.with_crl(b"a CRL".to_vec()).has_crl());
}
