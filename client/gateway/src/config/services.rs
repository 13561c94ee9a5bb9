//! The tables for evidence, and for the services behind the seal and the second factors.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct DeliveryEvidenceConfig {
    /// Whether each mail gets a proof of posting.
    pub posting: bool,
    /// How many days after a mail's deadline its evidence is kept without the content; by default ten years.
    pub keep_days: Option<u32>,
    /// Whether a mail's reference is kept as long as its evidence, and names the files in its notifications.
    pub keep_references: bool,
    /// Fonts for the characters that the certificates' own font lacks.
    pub fonts: Vec<PathBuf>,
    /// How many days a mail's opening is kept after the outcome; by default as long as its other content.
    pub opening_days: Option<u32>,
}

impl Default for DeliveryEvidenceConfig {
    fn default() -> Self {
        Self { posting: true, keep_days: None, keep_references: false, fonts: Vec::new(), opening_days: None }
    }
}

/// The table `[seal]`: the provider's PAdES seal on delivery certificates.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PdfSigningConfig {
    /// The seal's X.509 certificate and those of its CAs, unless they are in the file `key`.
    pub certificate: Option<PathBuf>,
    /// Its key in PEM, DER or PKCS #12; mode 0600.
    pub key: Option<PathBuf>,
    /// A file with the password of `key`; mode 0600.
    pub password_file: Option<PathBuf>,
    /// Its key in an HSM.
    pub pkcs11: Option<Pkcs11>,
    /// An RFC 3161 time-stamp authority.
    pub timestamp_url: Option<String>,
    /// The OID of the policy to request from it.
    pub timestamp_policy: Option<String>,
    /// By default, the highest that the certificates allow.
    pub level: Option<SealLevel>,
    /// Bypasses any HTTP proxy. Set by the demo, whose own time-stamp authority no proxy could reach.
    #[serde(skip)]
    pub is_direct: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum SealLevel {
    /// Without revocation data.
    #[serde(rename = "B-T")]
    Timestamped,
    /// With complete revocation data, or no seal at all.
    #[serde(rename = "B-LT")]
    LongTerm,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Pkcs11 {
    /// The HSM's shared library.
    pub module: PathBuf,
    pub token: String,
    pub key: String,
    /// A file with the user's PIN; mode 0600.
    pub pin_file: PathBuf,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Sms {
    /// The provider's service, which gets `{"to": …, "text": …}` by POST.
    pub url: String,
    /// A file with its bearer token; mode 0600.
    pub token_file: Option<PathBuf>,
}

/// The table `[scanner]`: the ClamAV daemon that scans each mail before it is signed.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ScannerConfig {
    /// The absolute path of its socket, or `HOST:PORT`.
    pub address: String,
    /// What becomes of a mail that exceeds its limits.
    #[serde(default)]
    pub too_large: Unscanned,
    /// The longest time for one mail.
    #[serde(default = "default_scan_seconds")]
    pub timeout_seconds: u64,
}

/// The policy for a mail that is too large to be scanned completely.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Unscanned {
    #[default]
    Refuse,
    Send,
}

/// More than clamd's own `MaxScanTime`.
const fn default_scan_seconds() -> u64 {
    150
}

/// A table `[oidc.NAME]`.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Oidc {
    /// The OpenID provider's issuer URL.
    pub issuer: String,
    /// The provider's name as shown to recipients.
    pub label: String,
    /// The gateway's client id there.
    pub client_id: String,
    /// A file with the client secret; mode 0600.
    pub client_secret_file: PathBuf,
    /// The scopes to ask for, besides `openid`.
    #[serde(default = "default_scopes")]
    pub scopes: Vec<String>,
    /// Claims that every login must have, such as `acr`.
    #[serde(default)]
    pub claims: BTreeMap<String, String>,
    /// The provider's values of `acr`, the lowest first. A higher one satisfies a lower one.
    #[serde(default)]
    pub acr_levels: Vec<String>,
    /// A claim that counts as the verified address, for a provider that sends no `email_verified`.
    pub trusted_email_claim: Option<String>,
    /// Accepts ID tokens that do not show that the login was fresh.
    #[serde(default)]
    pub allow_missing_auth_time: bool,
}

fn default_scopes() -> Vec<String> {
    vec!["email".to_owned(), "profile".to_owned()]
}

/// A table `[confirmers.NAME]`: another provider that confirms recipients' answers.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ConfirmerConfig {
    /// Its `pickup.url`.
    pub url: String,
    /// Its name as shown to recipients.
    pub label: String,
    /// The SHA-256 fingerprints of its CA for customers; several while that is being replaced.
    pub fingerprints: Vec<String>,
    /// A file with the secret that both providers share; mode 0600.
    pub token_file: PathBuf,
}

/// A table `[confirm_for.NAME]`: another provider for which this one confirms.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ServedProvider {
    /// A file with the secret that both providers share; mode 0600.
    pub token_file: PathBuf,
}
