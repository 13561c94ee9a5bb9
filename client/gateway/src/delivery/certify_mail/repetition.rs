//! Compares a repeated mail's options with the first submission's.
//!
//! It compares what the sender asked for. Defaults, the time and generated passphrases play no part, so a retry by
//! Postfix is never refused here (`api::tests::repetition`).

use std::collections::BTreeSet;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::{RequestedOptions, SubmissionRejection};
use crate::model::{Mail, OptionDigests, Repetition, SecondFactor, spelling};

/// The digests are stored, so their input must stay the same in later versions.
pub(super) fn digests(requested: &RequestedOptions, language: Option<&str>) -> OptionDigests {
    let options = [
        ("factor", json!(requested.factor.as_ref().map(factor))),
        ("confirmer", json!(requested.confirmer.as_deref().map(str::to_ascii_lowercase))),
        ("days", json!(requested.days)),
        ("last_day", json!(requested.last_day)),
        ("language", json!(language)),
        ("reminders", json!(requested.reminders.as_ref().map(BTreeSet::from_iter))),
        ("waive", json!(requested.waive)),
        ("notify", json!(requested.notify)),
        ("copy_to", json!(Some(&requested.copy_to).filter(|list| !list.is_empty()))),
        ("reference", json!(requested.reference)),
        ("metadata", json!(Some(&requested.metadata).filter(|map| !map.is_empty()))),
    ];
    let given = options.into_iter().filter(|(_, value)| !value.is_null());
    OptionDigests(given.map(|(name, value)| (name.to_owned(), digest(&value))).collect())
}

/// Refuses a repetition that asks for a second factor or a confirmer which `first` neither asked for nor has.
pub(super) fn compare(
    first: &Mail,
    OptionDigests(again): &OptionDigests,
) -> Result<Repetition, SubmissionRejection> {
    let Some(OptionDigests(before)) = &first.options.requested else { return Ok(Repetition::NotCompared) };
    let differs = |name: &str| before.get(name) != again.get(name);
    let confirmer = first.options.confirmer.as_deref().unwrap_or("none").to_ascii_lowercase();
    for (field, in_force) in
        [("factor", json!(first.options.factor.as_ref().map(factor))), ("confirmer", json!(confirmer))]
    {
        if differs(field) && again.get(field).is_some_and(|asked| *asked != digest(&in_force)) {
            return Err(SubmissionRejection::Repeated { mail: first.id.clone(), field });
        }
    }
    let names: BTreeSet<_> =
        before.keys().chain(again.keys()).filter(|name| differs(name)).cloned().collect();
    Ok(if names.is_empty() { Repetition::Exact } else { Repetition::Differs(names.into_iter().collect()) })
}

/// The same for all spellings that a recipient passes in the same way.
fn factor(factor: &SecondFactor) -> Value {
    let value = match factor {
        SecondFactor::Passphrase { is_generated: true, .. } => json!(""),
        SecondFactor::Passphrase { passphrase, .. } => json!(spelling::fold(passphrase)),
        SecondFactor::Sms { number } => json!(spelling::phone_number(number)),
        SecondFactor::Oidc { provider, claims } => json!([provider.to_ascii_lowercase(), claims]),
    };
    json!([factor.name(), value])
}

fn digest(value: &Value) -> String {
    format!("{:.32}", hex::encode(Sha256::digest(value.to_string())))
}
