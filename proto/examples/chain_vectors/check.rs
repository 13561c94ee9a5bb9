//! Checks that the verifier accepts or rejects a generated vector as the vector specifies.

use fairpost_proto::cert_chain::{Anchor, Chain};
use fairpost_proto::ids::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use crate::make::Outcome;

/// Either a trust anchor's `certificate`, or a `chain` with the `anchors`, `address` and time to verify it for.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Vector {
    name: String,
    error: Option<String>,
    certificate: Option<String>,
    chain: Vec<String>,
    anchors: Vec<String>,
    address: String,
    at: u64,
}

pub(crate) fn check(vector: &Value) -> Outcome<()> {
    let vector = Vector::deserialize(vector)?;
    match (&vector.error, verify(&vector).err().map(|error| error.to_string())) {
        (None, None) => Ok(()),
        (Some(expected), Some(found)) if found.contains(expected.as_str()) => Ok(()),
        (expected, found) => {
            Err(format!("{}: expected the error {expected:?}, found {found:?}", vector.name).into())
        }
    }
}

fn verify(vector: &Vector) -> Outcome<()> {
    let anchor = |text: &String| -> Outcome<Anchor> { Ok(Anchor::parse(hex::decode(text)?)?) };
    if let Some(certificate) = &vector.certificate {
        return anchor(certificate).map(drop);
    }
    let chain = Chain::parse(vector.chain.iter().map(hex::decode).collect::<Result<Vec<_>, _>>()?)?;
    let anchors = vector.anchors.iter().map(anchor).collect::<Outcome<Vec<_>>>()?;
    let at = Timestamp::from_millis(vector.at).ok_or("the time is out of range")?;
    Ok(chain.verify(&anchors, &vector.address, at)?)
}
