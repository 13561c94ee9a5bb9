//! Reads the test vectors under `proto/vectors`.
//!
//! A file is a JSON array of objects. Each has a `name`, a `meaning` for other implementers of the format, and `valid`.
//! If that is false, `error` is a substring of the expected error message. The other fields are specific to the vector.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

use serde_json::Value;

#[derive(serde::Deserialize)]
pub(crate) struct Vector {
    /// A short name, unique in its file.
    pub(crate) name: String,
    meaning: String,
    valid: bool,
    error: Option<String>,
    #[serde(flatten)]
    fields: BTreeMap<String, Value>,
}

/// Loads all vectors of `file`, a path relative to `proto/vectors`.
pub(crate) fn load(file: &str) -> Vec<Vector> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("vectors").join(file);
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let vectors: Vec<Vector> = serde_json::from_str(&text).unwrap();
    assert!(!vectors.is_empty(), "{file} is empty");
    for (number, vector) in vectors.iter().enumerate() {
        let Vector { name, meaning, valid, error, .. } = vector;
        assert!(!meaning.is_empty() && *valid == error.is_none(), "{file}: {name} is malformed");
        assert!(vectors.iter().skip(number + 1).all(|other| other.name != *name), "{file}: {name} twice");
    }
    vectors
}

/// Returns the items of an array of hexadecimal strings.
pub(crate) fn byte_strings(vector: &Vector, field: &str) -> Vec<Vec<u8>> {
    let list = vector.value(field).as_array().unwrap();
    list.iter().map(|item| hex::decode(item.as_str().unwrap()).unwrap()).collect()
}

impl Vector {
    /// Returns whether an implementation must accept this vector.
    pub(crate) const fn valid(&self) -> bool {
        self.valid
    }

    /// Returns the bytes of a hexadecimal field.
    pub(crate) fn bytes(&self, field: &str) -> Vec<u8> {
        hex::decode(self.text(field)).unwrap_or_else(|error| panic!("{}: {field}: {error}", self.name))
    }

    /// Returns the bytes of a hexadecimal field, which must be exactly `N`.
    pub(crate) fn array<const N: usize>(&self, field: &str) -> [u8; N] {
        self.bytes(field).try_into().unwrap_or_else(|_| panic!("{}: {field} is not {N} bytes", self.name))
    }

    /// Returns a string field.
    pub(crate) fn text(&self, field: &str) -> &str {
        self.value(field).as_str().unwrap_or_else(|| panic!("{}: {field} is no string", self.name))
    }

    /// Returns a field of any JSON type.
    pub(crate) fn value(&self, field: &str) -> &Value {
        self.fields.get(field).unwrap_or_else(|| panic!("{} has no {field}", self.name))
    }

    /// Returns the value if the vector is valid, or `None` if it is invalid and failed with the expected error. Panics
    /// on any other outcome.
    pub(crate) fn check<T, E: Display>(&self, outcome: Result<T, E>) -> Option<T> {
        match (outcome, &self.error) {
            (Ok(value), None) => Some(value),
            (Err(error), Some(part)) => {
                let error = error.to_string();
                assert!(error.contains(part), "{}: {error:?} does not contain {part:?}", self.name);
                None
            }
            (Ok(_), Some(part)) => panic!("{} passed, but should fail with {part:?}", self.name),
            (Err(error), None) => panic!("{}: {error}", self.name),
        }
    }
}
