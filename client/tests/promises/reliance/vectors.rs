//! `tests/vectors/reliance.json`, `operators.json` and `attachments.json`, which the verification page shares.
//!
//! With `FAIRPOST_NEW_RELIANCE_VECTORS` set, the tests first replace these files.

use fairpost::Trust;
use fairpost::delivery_certificate::Summary;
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

/// The attachments of the gateway's sample mails, which are as mail programs write them.
#[test]
fn attachments_of_sample_mails_stay_the_same() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/vectors/attachments.json");
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("mime/samples");
    let vector = |name: &str| {
        let all = Summary::of(&fs::read(samples.join(name)).unwrap()).unwrap().attachments.into_iter();
        let all = all
            .map(|file| json!({"name": file.name, "bytes": file.bytes, "sha256": file.sha256.to_string()}));
        json!({"name": name, "attachments": all.collect::<Value>()})
    };
    if std::env::var_os("FAIRPOST_NEW_RELIANCE_VECTORS").is_some() {
        let mut names: Vec<_> =
            fs::read_dir(&samples).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        let all: Value = names.iter().map(|name| vector(name.to_str().unwrap())).collect();
        fs::write(path, format!("{all:#}\n")).unwrap();
    }
    for stored in serde_json::from_slice::<Vec<Value>>(&fs::read(path).unwrap()).unwrap() {
        assert_eq!(vector(stored["name"].as_str().unwrap()), stored);
    }
}
