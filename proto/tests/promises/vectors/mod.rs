//! Generates the test vectors of the formats, and checks that the committed files match them.
//!
//! `UPDATE_VECTORS=1 cargo test -p fairpost-proto --test promises` rewrites the files. Each vector's expected error is
//! written by hand. A vector is evaluated only from the file's contents and the genesis called "four".

mod cbor;
mod ceremony;
mod certificate;
mod change;
mod crl;
mod direct_round;
mod entry;
mod envelope;
mod epoch;
mod escrow;
mod evidence;
mod evidence_log;
mod faults;
mod genesis;
mod misconduct;
mod posting;
mod proof;
mod proposal;
mod request;
mod resharing;
mod revocation;
mod round;
mod terms;
mod transcript;
mod transfer;
mod trust;
mod upgrade;
mod verdict_record;

pub(crate) use ceremony::ceremony;
pub(crate) use change::{approved_change, change};
use ed25519_dalek::SigningKey;
pub(crate) use epoch::epoch_start;
pub(crate) use escrow::escrow;
use fairpost_fixtures::vectors::{updating, vector_cluster, vector_file};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::{Payload, Signed};
use fairpost_proto::ids::{KeyId, Timestamp, Verdict};
pub(crate) use misconduct::{two_tokens, two_votes};
pub(crate) use proof::foreign_trust;
pub(crate) use proposal::{approved, proposal, sample_node_card};
pub(crate) use request::request;
pub(crate) use resharing::{new_shares, resharing_secrets, resharing_transcript};
pub(crate) use round::{acknowledgement, round_justification, statement};
use serde_json::{Map, Value, json};
pub(crate) use transcript::sample_transcript;
pub(crate) use trust::{file as trust_file, second_view, successor, with_token};

/// Signs `payload` with `key`, in the name of that key's ID.
pub(crate) fn signed_by<P: Payload<Signer = KeyId>>(payload: P, key: &SigningKey) -> Signed<P> {
    Signed::sign(payload, key_id(&key.verifying_key()), key)
}

#[derive(Default)]
struct VectorFile(Vec<Value>);

impl VectorFile {
    /// Adds a vector that must be accepted.
    fn valid(&mut self, name: &str, meaning: &str, fields: Value) {
        self.push(name, meaning, None, fields);
    }

    /// Adds a vector that must be rejected with an error that contains `error`.
    fn invalid(&mut self, name: &str, meaning: &str, error: &str, fields: Value) {
        assert!(!error.is_empty(), "{name}: the expected error is empty");
        self.push(name, meaning, Some(error), fields);
    }

    /// Adds an invalid vector for each of `faults`, with `prefix` before its name.
    fn faults(&mut self, prefix: &str, faults: Vec<faults::Fault>, fields: impl Fn(&[u8]) -> Value) {
        for fault in faults {
            let name = format!("{prefix}{}", fault.name);
            self.invalid(&name, &fault.meaning, &fault.error, fields(&fault.bytes));
        }
    }

    /// Adds the defects of a signed object: those of its envelope, of its payload's encoding, and `values`.
    fn envelope_faults(
        &mut self,
        prefix: &str,
        envelope: &envelope::Envelope,
        values: Vec<faults::ValueFault<'_>>,
        fields: impl Fn(&[u8]) -> Value,
    ) {
        self.faults(prefix, envelope.faults(), &fields);
        self.faults(&format!("{prefix}payload-"), envelope.payload_faults(), &fields);
        let mut values = faults::values(&envelope.payload, values);
        envelope.resign(&mut values);
        self.faults(prefix, values, &fields);
    }

    /// Adds an invalid vector with a member's vote in place of another signed object.
    fn misplaced_vote(&mut self, name: &str, meaning: &str, fields: impl Fn(&[u8]) -> Value) {
        let vote = vector_cluster().vote(0, &vector_cluster().leaf(Verdict::Released), |_| {}).0;
        let error = "the signed object is of type \"application/vnd.fairpost.vote+cose\"";
        self.invalid(name, meaning, error, fields(vote.bytes()));
    }

    fn push(&mut self, name: &str, meaning: &str, error: Option<&str>, fields: Value) {
        let mut vector = Map::new();
        vector.insert("name".into(), name.into());
        vector.insert("meaning".into(), meaning.into());
        vector.insert("valid".into(), error.is_none().into());
        if let Some(error) = error {
            vector.insert("error".into(), error.into());
        }
        vector.extend(fields.as_object().unwrap().clone());
        self.0.push(vector.into());
    }

    /// Checks that `file` matches the generated vectors, and that `verify` accepts or rejects each as the vector
    /// specifies.
    fn check(self, file: &str, verify: impl Fn(&Value) -> Result<(), String>) {
        let generated = serde_json::to_string_pretty(&self.0).unwrap() + "\n";
        if updating() {
            std::fs::write(vector_file(file), &generated).unwrap();
        }
        let committed = std::fs::read_to_string(vector_file(file)).unwrap();
        let vectors: Vec<Value> = serde_json::from_str(&committed).unwrap();
        for (committed, generated) in vectors.iter().zip(&self.0) {
            assert!(committed == generated, "{file}: {} is out of date", generated["name"]);
        }
        assert!(committed == generated, "{file} is out of date");

        let mut failures = Vec::new();
        for (index, vector) in vectors.iter().enumerate() {
            let name = vector["name"].as_str().unwrap();
            assert!(vectors[..index].iter().all(|other| other["name"] != name), "{file}: {name} twice");
            match (verify(vector), vector.get("error").map(|error| error.as_str().unwrap())) {
                (Ok(()), None) => {}
                (Err(found), Some(part)) if found.contains(part) => {}
                (outcome, expected) => {
                    failures.push(format!("{name}: expected {expected:?}, found {outcome:?}"))
                }
            }
        }
        assert!(failures.is_empty(), "{file}:\n{}", failures.join("\n"));
    }
}

/// Returns the bytes of a hexadecimal field.
fn hex_field(vector: &Value, field: &str) -> Vec<u8> {
    hex::decode(vector[field].as_str().unwrap_or_else(|| panic!("{} has no {field}", vector["name"])))
        .unwrap()
}

/// Like [`hex_field`], but returns `None` for null.
fn bytes_or_null(vector: &Value, field: &str) -> Option<Vec<u8>> {
    (!vector[field].is_null()).then(|| hex_field(vector, field))
}

/// Returns the timestamp in a field of milliseconds.
fn time(vector: &Value, field: &str) -> Timestamp {
    Timestamp::from_millis(vector[field].as_u64().unwrap()).unwrap()
}

fn hex_or_null(bytes: Option<&[u8]>) -> Value {
    bytes.map_or(Value::Null, |bytes| hex::encode(bytes).into())
}

/// Checks that `found` equals the vector's `field`, which only an invalid vector may omit.
fn check_field(vector: &Value, field: &str, found: impl core::fmt::Display) -> Result<(), String> {
    match vector.get(field) {
        Some(expected) if *expected == json!(found.to_string()) => Ok(()),
        None if vector["valid"] == false => Ok(()),
        expected => Err(format!("{field} is {found}, and the vector says {expected:?}")),
    }
}

fn error_text(error: impl core::fmt::Display) -> String {
    error.to_string()
}
