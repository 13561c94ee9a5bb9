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
mod era;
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
pub(crate) use epoch::epoch_start;
pub(crate) use era::{call, start};
pub(crate) use escrow::escrow;
use fairpost_fixtures::vectors::{updating, vector_file};
use fairpost_proto::ids::Timestamp;
pub(crate) use misconduct::{two_tokens, two_votes};
pub(crate) use proof::foreign_trust;
pub(crate) use proposal::{a_node_card, approved, proposal};
pub(crate) use request::request;
pub(crate) use resharing::{kept_in_resharing, new_shares, resharing_transcript};
pub(crate) use round::{acknowledgement, opening, statement};
use serde_json::{Map, Value, json};
pub(crate) use transcript::a_transcript;
pub(crate) use trust::{file as trust_file, sealed, second_view, successor};

/// The vectors of one file.
#[derive(Default)]
struct Made(Vec<Value>);

impl Made {
    /// Adds a vector that must be accepted.
    fn valid(&mut self, name: &str, meaning: &str, fields: Value) {
        self.push(name, meaning, None, fields);
    }

    /// Adds a vector that must be rejected with an error that contains `error`.
    fn invalid(&mut self, name: &str, meaning: &str, error: &str, fields: Value) {
        assert!(!error.is_empty(), "{name}: anything would do");
        self.push(name, meaning, Some(error), fields);
    }

    /// Adds an invalid vector for each of `faults`, with `prefix` before its name.
    fn faults(&mut self, prefix: &str, faults: Vec<faults::Fault>, fields: impl Fn(&[u8]) -> Value) {
        for fault in faults {
            let name = format!("{prefix}{}", fault.name);
            self.invalid(&name, &fault.meaning, &fault.error, fields(&fault.bytes));
        }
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

    /// Checks that `file` matches the generated vectors, and that `judge` accepts or rejects each as the vector
    /// specifies.
    fn keep(self, file: &str, judge: impl Fn(&Value) -> Result<(), String>) {
        let made = serde_json::to_string_pretty(&self.0).unwrap() + "\n";
        if updating() {
            std::fs::write(vector_file(file), &made).unwrap();
        }
        let kept = std::fs::read_to_string(vector_file(file)).unwrap();
        let vectors: Vec<Value> = serde_json::from_str(&kept).unwrap();
        for (kept, made) in vectors.iter().zip(&self.0) {
            assert!(kept == made, "{file}: {} differs from what is made today", made["name"]);
        }
        assert!(kept == made, "{file} is not what is made today");

        let mut wrong = Vec::new();
        for (place, vector) in vectors.iter().enumerate() {
            let name = vector["name"].as_str().unwrap();
            assert!(vectors[..place].iter().all(|other| other["name"] != name), "{file}: two {name}");
            match (judge(vector), vector.get("error").map(|error| error.as_str().unwrap())) {
                (Ok(()), None) => {}
                (Err(found), Some(part)) if found.contains(part) => {}
                (outcome, expected) => {
                    wrong.push(format!("{name}: expected {expected:?}, found {outcome:?}"))
                }
            }
        }
        assert!(wrong.is_empty(), "{file}:\n{}", wrong.join("\n"));
    }
}

/// Returns the bytes of a hexadecimal field.
fn bytes(vector: &Value, field: &str) -> Vec<u8> {
    hex::decode(vector[field].as_str().unwrap_or_else(|| panic!("{} has no {field}", vector["name"])))
        .unwrap()
}

/// Like [`bytes`], but returns `None` for null.
fn bytes_or_null(vector: &Value, field: &str) -> Option<Vec<u8>> {
    (!vector[field].is_null()).then(|| bytes(vector, field))
}

/// Returns the timestamp in a field of milliseconds.
fn time(vector: &Value, field: &str) -> Timestamp {
    Timestamp::from_millis(vector[field].as_u64().unwrap()).unwrap()
}

fn hex_or_null(bytes: Option<&[u8]>) -> Value {
    bytes.map_or(Value::Null, |bytes| hex::encode(bytes).into())
}

/// Checks that `found` equals the vector's `field`, which only an invalid vector may omit.
fn same(vector: &Value, field: &str, found: impl core::fmt::Display) -> Result<(), String> {
    match vector.get(field) {
        Some(expected) if *expected == json!(found.to_string()) => Ok(()),
        None if vector["valid"] == false => Ok(()),
        expected => Err(format!("{field} is {found}, and the vector says {expected:?}")),
    }
}

fn show(error: impl core::fmt::Display) -> String {
    error.to_string()
}
