//! Fuzz targets whose seeds are the valid test vectors.

use fairpost_fixtures::vectors::vector_cluster;
use fairpost_hostile::{Target, run};
use fairpost_proto::cert_chain::Anchor;
use fairpost_proto::epoch::read_starts;
use fairpost_proto::proof_of_posting::PostingProof;
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::upgrade::ApprovedUpgrade;
use serde_json::Value;

fn valid(file: &str, field: &str) -> Vec<Vec<u8>> {
    let path = format!("{}/vectors/{file}.json", env!("CARGO_MANIFEST_DIR"));
    let vectors: Vec<Value> = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    let valid = vectors.iter().filter(|vector| vector["valid"] == true);
    valid.map(|vector| hex::decode(vector[field].as_str().unwrap()).unwrap()).collect()
}

/// The invalid vectors check what the errors say, so these targets don't ask for a location.
fn seeded(target: Target, file: &str, field: &str) -> Target {
    target.seed(valid(file, field).remove(0)).places(&[""]).memory(24, 512 << 10)
}

#[test]
fn postings_revocations_and_upgrades_survive_fuzzing() {
    let anchor = Anchor::parse(valid("crl", "authority").remove(0)).unwrap();
    let (certificate, cluster) = (valid("crl", "certificate").remove(0), vector_cluster().cluster());
    let posting = move |bytes: &[u8]| PostingProof::parse_for(bytes, cluster);
    run(vec![
        seeded(Target::new("posting-proof", posting), "posting", "posting_proof"),
        seeded(Target::new("crl", move |crl| anchor.check_revoked(&certificate, crl)), "crl", "crl"),
        seeded(Target::new("approved-revocation", ApprovedRevocation::parse), "revocation", "revocation"),
        seeded(Target::new("approved-upgrade", ApprovedUpgrade::parse), "upgrade", "upgrade"),
        seeded(Target::new("epoch-starts", read_starts), "epoch", "starts"),
    ]);
}
