//! A mail's options as the API accepts them.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;
use utoipa::ToSchema;

use super::error_response::Problem;
use crate::delivery::certify_mail::WaivedAuthFactor;
use crate::model::SecondFactor;

/// The second factor that the recipient needs besides access to the mailbox: set one of these fields.
#[derive(Clone, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SecondFactorRequest {
    /// A passphrase of at least six characters, which you pass on yourself. Letter case, spaces and hyphens are
    /// ignored. The word `generate` asks for a random one, for each recipient, which is mailed to the sender, so
    /// `notify` must not be off. `GET /v1/mails/{id}` shows it too.
    #[schema(example = "blue harbour 1027")]
    passphrase: Option<String>,
    /// In place of a passphrase: the recipient's mobile number for a code by SMS, such as `+41 79 123 45 67`.
    sms: Option<String>,
    /// In place of a passphrase: the name of one of your provider's OpenID Connect logins, such as `eid`.
    oidc: Option<String>,
    /// With `oidc`: the claims that must match, such as `{"birthdate": "1980-04-01"}`, in place of the default that the
    /// verified `email` is the recipient's address.
    claims: Option<BTreeMap<String, String>>,
}

impl fmt::Debug for SecondFactorRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewFactor").finish_non_exhaustive()
    }
}

impl SecondFactorRequest {
    pub(super) fn into_factor(self) -> Result<SecondFactor, Problem> {
        match (self.passphrase, self.sms, self.oidc, self.claims) {
            (Some(passphrase), None, None, None) if !passphrase.is_empty() => {
                Ok(SecondFactor::requested_passphrase(&passphrase))
            }
            (None, Some(number), None, None) => Ok(SecondFactor::Sms { number }),
            (None, None, Some(provider), claims) => {
                Ok(SecondFactor::Oidc { provider, claims: claims.unwrap_or_default() })
            }
            _ => Err(Problem::invalid_field(
                "factor",
                "Give exactly one of passphrase, sms and oidc; claims require oidc.",
            )),
        }
    }
}

pub(super) fn one_or_many<'de, D: serde::Deserializer<'de>>(input: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected an address, or a list of addresses")]
    enum Addresses {
        One(Option<String>),
        Many(Vec<String>),
    }
    Ok(match Addresses::deserialize(input)? {
        Addresses::One(one) => one.into_iter().collect(),
        Addresses::Many(many) => many,
    })
}

/// Deserializes through a `Value`: read directly from JSON text, an enum of the wrong type is a syntax error, which
/// names no field.
pub(super) fn waived_factor<'de, D: serde::Deserializer<'de>>(
    input: D,
) -> Result<Option<WaivedAuthFactor>, D::Error> {
    serde_json::from_value(serde_json::Value::deserialize(input)?).map_err(serde::de::Error::custom)
}
