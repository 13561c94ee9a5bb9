//! The tables of the configuration, one for each part of the gateway.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// A cluster in the configuration.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// A local name for it. It is stored in the database, so it must not change.
    pub name: String,
    /// Its trust file.
    pub trust: PathBuf,
    /// Its share of new mails. At 0 it gets none, but its existing mails are still completed.
    #[serde(default = "default_weight")]
    pub weight: u32,
    /// Who runs its servers, for delivery certificates.
    pub operators: Option<String>,
    /// Where its operators publish its ID, for delivery certificates.
    pub published_at: Option<String>,
}

const fn default_weight() -> u32 {
    1
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Submission {
    /// The LMTP address for customers' mails and for bounces.
    pub listen: SocketAddr,
    /// The secret with which Postfix logs in, here and at the connector; by default `submission.secret` beside `keys`.
    pub secret_file: Option<PathBuf>,
    /// The LMTP address for incoming mail to customers. Without it, the gateway accepts none.
    pub inbound_listen: Option<SocketAddr>,
    /// The size limit for mails to be certified, in bytes. Sealing adds 37 %, which Postfix must allow on re-injection.
    #[serde(default = "default_max_bytes")]
    pub max_bytes: u64,
    /// The size limit for incoming mail, in bytes. It must not be below Postfix's limit, or larger mails bounce.
    #[serde(default = "default_inbound_max_bytes")]
    pub inbound_max_bytes: u64,
    /// Whether an envelope sender with a BATV tag or a subaddress stands for its mailbox. Postfix must then let only
    /// that mailbox's login use it.
    #[serde(default)]
    pub tagged_senders: bool,
    /// The maximum number of recipients per transaction; Postfix retries the others.
    #[serde(default = "default_recipients")]
    pub recipients: usize,
    /// The maximum number of concurrent connections.
    #[serde(default = "default_connections")]
    pub connections: usize,
    /// The idle timeout of a connection.
    #[serde(default = "default_idle_seconds")]
    pub idle_seconds: u64,
}

/// The default size limit for a mail.
pub(crate) const MAX_BYTES: u64 = 18_000_000;

/// The largest sealed mail or opening that is attached to a mail, if it can be downloaded instead.
pub(crate) const MAX_ATTACHED_BYTES: u64 = MAX_BYTES + 100_000;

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
    /// Postfix's SMTP address for the gateway's mails: a local port, or one that only this machine can reach.
    pub address: SocketAddr,
    /// Postfix's SMTP address for re-injecting incoming mail. It must not sign anything, since outsiders wrote that
    /// mail.
    pub inbound_address: SocketAddr,
    /// The timeout for a reply from Postfix.
    pub timeout_seconds: u64,
    /// The maximum number of connections. Keep it below the limit of that port in Postfix's `master.cf`.
    pub connections: usize,
    /// The rate at which this gateway sends invitations, reminders and notifications; by default unlimited.
    pub mails_per_minute: Option<std::num::NonZeroU32>,
    /// The URL of the pickup pages, if they run on another machine; by default that of `[pickup]`.
    pub pickup_url: Option<String>,
    /// `NAME:PORT` of a mail service that takes the gateway's mails in place of `address`.
    pub host: Option<String>,
    /// How the connection to `host` is encrypted; by default `implicit` on port 465, else `starttls`.
    pub tls: Option<RelayTls>,
    /// The CAs for the certificate of `host`, in PEM; by default the system's.
    pub ca_file: Option<PathBuf>,
    /// The login at `host`.
    pub username: Option<String>,
    /// A file with its password; mode 0600.
    pub password_file: Option<PathBuf>,
    /// States that a later server adds the DKIM signatures, which `check` can't see.
    pub signs_later: bool,
    /// The DNS resolver for MX and DKIM records; by default those in `/etc/resolv.conf`.
    pub resolver: Option<SocketAddr>,
    /// Set if `restrict-dkim.sh` has left Postfix's certificate with the keys, and there is no `host`.
    #[serde(skip)]
    pub(crate) postfix_login: Option<PostfixLogin>,
}

/// The files with which the gateway logs in at `relay.address`.
#[derive(Clone, Debug)]
pub(crate) struct PostfixLogin {
    pub(crate) certificate: PathBuf,
    pub(crate) secret_file: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RelayTls {
    Starttls,
    Implicit,
    None,
}

/// The table `[connector]`: mail that customers' hosted mail services route here.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Connector {
    /// The LMTP address behind Postfix's connector port.
    pub listen: SocketAddr,
    /// The public name of the connector port.
    pub host: String,
    /// For each customer domain that may use it, the SHA-256 of its secret; two while that is being replaced.
    #[serde(default)]
    pub secrets: BTreeMap<String, Vec<String>>,
}

impl Default for Relay {
    fn default() -> Self {
        let loopback = |port| SocketAddr::from(([127, 0, 0, 1], port));
        Self {
            address: loopback(10026),
            inbound_address: loopback(10028),
            timeout_seconds: 60,
            connections: 10,
            mails_per_minute: None,
            pickup_url: None,
            host: None,
            tls: None,
            ca_file: None,
            username: None,
            password_file: None,
            signs_later: false,
            resolver: None,
            postfix_login: None,
        }
    }
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct NotificationMailLimits {
    /// The size limit for a notification, in bytes. A delivery certificate that would exceed it is sent without the
    /// embedded mail.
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
    pub listen: SocketAddr,
    /// The public URL, as it appears in mails: `https://pickup.example.org`.
    pub url: String,
    /// The directory with `ca.crt` and `ca.key` of the CA that certifies recipients.
    pub authority: PathBuf,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct KeyDirectoryConfig {
    pub listen: SocketAddr,
    /// A file with the customers' mailboxes, one per line: a list, Postfix's `virtual_mailbox_maps` or Dovecot's
    /// `passwd-file`. Listed addresses get a card on the first lookup; others once they have sent or accepted a mail.
    /// Outsiders can't cause any other card to be created.
    pub mailboxes: Option<PathBuf>,
}

/// The table `[cards]`: where recipients' cards are looked up, after those of this provider's own customers.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct RecipientKeySources {
    /// A directory with cards, in files of any names. It may be missing.
    pub folder: PathBuf,
    /// Whether other providers' key directories are queried at `https://fairpost.DOMAIN`. If not, mails to people
    /// without a card in the local directory are sealed to the address alone, unless `directories` names their
    /// provider.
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
    /// The plain HTTP address behind the provider's reverse proxy, which terminates TLS.
    pub listen: SocketAddr,
    /// The size limit for a mail, in bytes. Base64 makes its files 37 % larger.
    #[serde(default = "default_max_bytes")]
    pub max_bytes: u64,
    /// The rate limit per API key and gateway.
    #[serde(default = "default_requests_per_minute")]
    pub requests_per_minute: u32,
    /// Origins (scheme, host and port) in the provider's own network that webhooks may also call:
    /// `http://crm.internal:8080`. Any customer can register them.
    #[serde(default)]
    pub internal_webhooks: Vec<String>,
    /// A file with the support desk's bearer token; mode 0600.
    pub support_token_file: Option<PathBuf>,
}

const fn default_requests_per_minute() -> u32 {
    600
}
