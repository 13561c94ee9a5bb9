//! `tests/vectors/reliance.json` and `operators.json`, which the verification page shares.
//!
//! With `FAIRPOST_NEW_RELIANCE_VECTORS` set, the tests first replace these files.

use fairpost::Trust;
use serde_json::{Value, json};

use super::*;

type Cases = Vec<(&'static str, Proof, bool)>;

fn generate(cases: Cases) -> String {
    let all = cases.into_iter().map(|(name, proof, confirmed)| {
        let ca = Parties::of_proof(&proof).unwrap().recipient.unwrap().ca.name;
        let (trust, proof) = (hex::encode(proof.trust.to_bytes()), hex::encode(proof.to_bytes()));
        json!({"name": name, "confirmed": confirmed, "recipient_ca": ca, "trust": trust, "proof": proof})
    });
    format!("{:#}\n", all.collect::<Value>())
}

#[test]
fn vectors_keep_their_meaning() {
    check_vectors("reliance", || {
        let cluster = MultiCaCluster::new();
        let all = confirmation::cases(&cluster)
            .into_iter()
            .map(|(name, proof, error)| (name, proof, error.is_none()));
        all.chain([("intermediate-ca", cluster.unconfirmed_proof(ANNA, (BEN.0, IMPOSTOR)), false)]).collect()
    });
}

#[test]
fn operator_ids_decide_which_confirmations_count() {
    check_vectors("operators", operators::cases);
}

fn check_vectors(name: &str, cases: fn() -> Cases) {
    let path = format!("{}/tests/vectors/{name}.json", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("FAIRPOST_NEW_RELIANCE_VECTORS").is_some() {
        fs::write(&path, generate(cases())).unwrap();
    }
    for vector in serde_json::from_slice::<Vec<Value>>(&fs::read(path).unwrap()).unwrap() {
        let bytes = |key: &str| hex::decode(vector[key].as_str().unwrap()).unwrap();
        let proof = Proof::parse(&bytes("proof")).unwrap();
        verify::verify(&proof, &Trust::parse(&bytes("trust")).unwrap()).unwrap();
        let parties = Parties::of_proof(&proof).unwrap();
        assert_eq!(vector["confirmed"], parties.confirmed().is_some(), "{}", vector["name"]);
        assert_eq!(vector["recipient_ca"], parties.recipient.unwrap().ca.name, "{}", vector["name"]);
    }
}
