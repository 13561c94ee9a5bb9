//! What the claims of a login say about a person.

use fairpost_common::text::sanitized_line;
use serde_json::{Map, Value};

use crate::config::Oidc;
use crate::model::spelling;

/// X.520's limit for a common name, with room for an ellipsis.
const MAX_NAME_CHARS: usize = 63;
const EIDAS_LEVELS: [&str; 3] = ["low", "substantial", "high"];

pub(crate) type Claims = Map<String, Value>;

pub(super) fn text_claim<'c>(claims: &'c Claims, name: &str) -> Option<&'c str> {
    claims.get(name)?.as_str()
}

/// Sets `email_verified` to a Boolean, from that claim in any form, Entra ID's `xms_edov` or a trusted address claim.
pub(super) fn normalize_email(claims: &mut Claims, settings: &Oidc) {
    let trusted_email = settings.trusted_email_claim.as_ref().and_then(|name| claims.get(name)).cloned();
    let is_true = |value: &Value| {
        *value == true
            || *value == 1
            || *value == "1"
            || value.as_str().is_some_and(|text| text.eq_ignore_ascii_case("true"))
    };
    let verified_claim = claims.get("email_verified").or_else(|| claims.get("xms_edov")).map(is_true);
    let is_verified = verified_claim.or(trusted_email.as_ref().map(|_| true));
    claims.extend(trusted_email.map(|address| ("email".to_owned(), address)));
    claims.extend(is_verified.map(|is_verified| ("email_verified".to_owned(), is_verified.into())));
}

/// Adds the claims from the UserInfo endpoint that the ID token lacks.
pub(super) fn merge(claims: &mut Claims, mut user_info: Claims) {
    // That one address is verified says nothing about another.
    if text_claim(claims, "email")
        .zip(text_claim(&user_info, "email"))
        .is_some_and(|(one, other)| !one.eq_ignore_ascii_case(other))
    {
        user_info.remove("email_verified");
    }
    user_info.append(claims);
    *claims = user_info;
}

pub(super) fn matches(settings: &Oidc, name: &str, found: &Value, expected: &str) -> bool {
    match found {
        Value::String(found) => {
            spelling::is_same_claim(name, found, expected)
                || name == "acr" && is_higher_acr_level(&settings.acr_levels, found, expected)
        }
        Value::Array(values) => values.iter().any(|found| matches(settings, name, found, expected)),
        Value::Bool(found) => expected.to_ascii_lowercase().parse() == Ok(*found),
        Value::Number(found) => found.to_string() == expected,
        Value::Null | Value::Object(_) => false,
    }
}

/// Whether `found` is a higher assurance level than `expected`. Without configured `levels`, it compares the eIDAS
/// levels at the end of values with the same prefix.
fn is_higher_acr_level(levels: &[String], found: &str, expected: &str) -> bool {
    let rank = |value: &str| {
        let value = value.to_ascii_lowercase();
        if levels.is_empty() {
            EIDAS_LEVELS
                .iter()
                .zip(0..)
                .find_map(|(level, rank)| Some((value.strip_suffix(level)?.to_owned(), rank)))
        } else {
            levels
                .iter()
                .position(|level| level.eq_ignore_ascii_case(&value))
                .map(|rank| (String::new(), rank))
        }
    };
    rank(found)
        .zip(rank(expected))
        .is_some_and(|(found, expected)| found.0 == expected.0 && found.1 > expected.1)
}

pub(crate) fn person_name(claims: &Claims) -> Option<String> {
    let text = |name| text_claim(claims, name).unwrap_or_default();
    let names = [text("name").to_owned(), format!("{} {}", text("given_name"), text("family_name"))];
    names.iter().map(|name| sanitized_line(name, MAX_NAME_CHARS)).find(|name| !name.is_empty())
}
