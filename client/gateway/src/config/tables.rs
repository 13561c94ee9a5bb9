//! The tables of the configuration, one for each part of the gateway.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// A cluster in the configuration.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// Its name here. It stands in the database: it must stay.
    pub name: String,
    /// Its trust file.
    pub trust: PathBuf,
    /// Its part of the new mails. 0: it gets none, and those that it has reach their end.
    #[serde(default = "default_weight")]
    pub weight: u32,
}

const fn default_weight() -> u32 {
    1
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Submission {
    /// Where it takes customers' mails, and bounces, from Postfix. A port that nobody else reaches.
    pub listen: SocketAddr,
    /// Where it takes mails for customers from Postfix; none: it takes none.
    pub inbound_listen: Option<SocketAddr>,
    /// The longest mail that is certified, in bytes. Sealing adds 37 %: Postfix must take so much more on the way back.
    #[serde(default = "default_max_bytes")]
    pub max_bytes: u64,
    /// The longest mail for a customer that is taken, in bytes. No less than Postfix takes, or such mails come back.
    #[serde(default = "default_inbound_max_bytes")]
    pub inbound_max_bytes: u64,
    /// How many recipients one mail may have at a time; Postfix comes again for the others.
    #[serde(default = "default_recipients")]
    pub recipients: usize,
    /// How many connections there may be at a time.
    #[serde(default = "default_connections")]
    pub connections: usize,
    /// How long a connection may be silent.
    #[serde(default = "default_idle_seconds")]
    pub idle_seconds: u64,
}

/// The largest mail where nothing is configured.
pub const MAX_BYTES: u64 = 18_000_000;

const fn default_max_bytes() -> u64 {
    MAX_BYTES
}

const fn default_inbound_max_bytes() -> u64 {
    100_000_000
}

const fn default_recipients() -> usize {
    100
}

const fn default_connections() -> usize {
    100
}

const fn default_idle_seconds() -> u64 {
    300
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct Relay {
    /// Where Postfix takes what the gateway sends: a port of this machine, or one that only this machine reaches.
    pub address: SocketAddr,
    /// Where Postfix takes incoming mail back that the gateway has looked through. Nothing may be signed there:
    /// strangers wrote it.
    pub inbound_address: SocketAddr,
    /// How long Postfix may take for an answer.
    pub timeout_seconds: u64,
    /// How many connections there are at most. Fewer than the port in Postfix's `master.cf` takes.
    pub connections: usize,
    /// The address of the recipients' pages, where they run on another machine; none: that of `[pickup]`.
    pub pickup_url: Option<String>,
}

impl Default for Relay {
    fn default() -> Self {
        let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
        Self {
            address: at(10026),
            inbound_address: at(10028),
            timeout_seconds: 60,
            connections: 10,
            pickup_url: None,
        }
    }
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct NotificationMailLimits {
    /// The largest receipt that is mailed, in bytes. A certificate that would make it larger is sent without the mail
    /// inside.
    pub max_bytes: usize,
}

impl Default for NotificationMailLimits {
    fn default() -> Self {
        Self { max_bytes: 20_000_000 }
    }
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct PickupPagesConfig {
    /// Where it listens.
    pub listen: SocketAddr,
    /// The address under which recipients reach it, as it stands in mails: `https://pickup.example.org`.
    pub url: String,
    /// The directory with `ca.crt` and `ca.key` of the CA that certifies recipients.
    pub authority: PathBuf,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct KeyDirectoryConfig {
    /// Where it listens.
    pub listen: SocketAddr,
    /// A file with the customers' mailboxes, one a line: a list, Postfix's `virtual_mailbox_maps` or Dovecot's
    /// `passwd-file`. Who is in it has a card from the first question on; others have one once they have sent or
    /// accepted a mail. Strangers can't have others made.
    pub mailboxes: Option<PathBuf>,
}

/// The table `[cards]`: where recipients' cards are looked for, after those of this provider's own customers.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct RecipientKeySources {
    /// A directory with cards, in files of any names. It may be missing.
    pub folder: PathBuf,
    /// Whether other providers' directories are asked at `https://fairpost.DOMAIN`. If not, mails to people without a
    /// card in the directory are sealed to the address alone, unless `directories` names their provider.
    pub ask_providers: bool,
    /// Directories of other providers that are not at `https://fairpost.DOMAIN`, by domain:
    /// `"example.net" = "https://10.0.0.5:8443"`. Only what is named here may be in a private network.
    pub directories: BTreeMap<String, String>,
}

impl Default for RecipientKeySources {
    fn default() -> Self {
        Self { folder: "cards".into(), ask_providers: true, directories: BTreeMap::new() }
    }
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Api {
    /// Where it listens, for the provider's web server, which speaks TLS.
    pub listen: SocketAddr,
    /// The largest mail in bytes. Postfix must take 37 % more on the way out.
    #[serde(default = "default_max_bytes")]
    pub max_bytes: u64,
    /// How often one key may ask each minute, on each gateway.
    #[serde(default = "default_requests_per_minute")]
    pub requests_per_minute: u32,
    /// Places in the provider's own network that webhooks may call as well, each with scheme, host and port:
    /// `http://crm.internal:8080`. Any customer can have them called.
    #[serde(default)]
    pub internal_webhooks: Vec<String>,
}

const fn default_requests_per_minute() -> u32 {
    600
}
