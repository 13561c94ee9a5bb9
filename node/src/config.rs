//! A server's local configuration: file paths, listen addresses, Raft timeouts and limits.
//!
//! Nothing that the cluster must agree on is configured here: members, quorum, skew, grace period and lifetimes are in
//! the view. Relative paths are resolved against the file's directory. Unknown keys are errors, so that a typo does not
//! silently select a default. Environment variables (`FAIRPOSTD_…`, with a double underscore between table and key)
//! override the file.

pub mod credential;
mod epoch;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fairpost_api::tls::TrustedProxies;
use fairpost_common::container_environment;
use fairpost_proto::armor;
use fairpost_proto::ids::KeyId;
use figment::Figment;
use figment::providers::{Env, Format, Toml};
use serde::de::{self, DeserializeOwned};
use serde::{Deserialize, Serialize};

use crate::consensus::LogRetention;

/// The prefix of the environment variables that configure a node. The command-line tools have their own prefixes, so
/// that a variable for one program is never mistaken for another's.
pub const ENVIRONMENT: &str = "FAIRPOSTD_";
/// Variables with that prefix that stand for flags of `fairpostd`, not for configuration.
const FLAG_VARIABLES: &[&str] = &["config", "log", "log_format"];
const MAX_FILE_BYTES: u64 = 64 * 1024;
/// The minimum of `requests_per_connection`. A member's votes use a long-lived stream, and under load many of its calls
/// for shares and with commands run concurrently with it. If they queued behind each other, nothing would be decided in
/// time.
const MIN_REQUESTS_PER_CONNECTION: u32 = 32;
/// The minimum of `cache_bytes`. With less, a database would be flushed after a few writes.
const MIN_CACHE_BYTES: usize = 32 << 20;
const MAX_ERROR_CHARS: usize = 600;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("there is no configuration at {0}; `fairpostctl init` creates one")]
    Missing(PathBuf),
    /// The path is inaccessible, so it is unknown whether the file exists.
    #[error("the configuration {path} can't be read: {source}")]
    Unreached { path: PathBuf, source: io::Error },
    #[error("cannot load the configuration file {path}: {}", sanitize_error(.source))]
    Invalid { path: PathBuf, source: Box<figment::Error> },
    /// The file, or a value in it, fails validation.
    #[error("the configuration {path}: {problem}")]
    Conflict { path: PathBuf, problem: String },
}

/// Formats figment's error, which quotes the offending line: truncated, and without terminal control characters.
fn sanitize_error(error: &figment::Error) -> String {
    let replace_control = |char: char| if char.is_control() && char != '\n' { '\u{FFFD}' } else { char };
    let text = error.to_string();
    let mut excerpt: String = text.chars().take(MAX_ERROR_CHARS).map(replace_control).collect();
    if text.chars().count() > MAX_ERROR_CHARS {
        excerpt.push('…');
    }
    excerpt
}

/// TOML that may be saved in another encoding than plain UTF-8, as editors on Windows do.
struct AnyEncodingToml;

impl Format for AnyEncodingToml {
    type Error = <Toml as Format>::Error;

    const NAME: &'static str = Toml::NAME;

    fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, Self::Error> {
        Toml::from_str(text)
    }

    fn from_path<T: DeserializeOwned>(path: &Path) -> Result<T, Self::Error> {
        let bytes = std::fs::read(path).map_err(<Self::Error as de::Error>::custom)?;
        Self::from_str(&armor::checked_text(&bytes).map_err(<Self::Error as de::Error>::custom)?)
    }
}

#[derive(Clone, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// This node's name in the view.
    pub name: String,
    /// Where it serves gRPC: address and port.
    pub listen: SocketAddr,
    /// The addresses of the member's retired servers. Clients with old trust files are served there as well.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former_listen: Vec<SocketAddr>,
    /// The load balancers, as IP addresses or networks, that may report a client's address with the PROXY protocol.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proxy_protocol_from: Vec<String>,
    /// The key IDs of the auditors that may read personal data here, as backups and audits do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub evidence_readers: Vec<String>,
    /// Where it serves metrics, probes and the status page over plain HTTP. `None` disables this listener.
    #[serde(default)]
    pub metrics_listen: Option<SocketAddr>,
    /// Allows a `metrics_listen` other than loopback. Written only if set, because older versions refuse the key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub metrics_remote: bool,
    /// The directory for its databases.
    #[serde(default = "default_data")]
    pub data: PathBuf,
    /// The cluster's genesis and views.
    #[serde(default = "default_trust")]
    pub trust: PathBuf,
    /// The approved proposal from which the cluster is created, if it does not exist yet.
    #[serde(default = "default_proposal")]
    pub proposal: PathBuf,
    /// This node's identity key: Ed25519, PKCS#8, PEM, mode 0600. Like `tls` and `share`, it may be a [`credential`].
    #[serde(default = "default_identity")]
    pub identity: PathBuf,
    /// This node's TLS key and certificate, PEM, mode 0600.
    #[serde(default = "default_tls")]
    pub tls: PathBuf,
    /// This node's share of the cluster's key, mode 0600.
    #[serde(default = "default_share")]
    pub share: PathBuf,
    /// A file with the key share's passphrase, mode 0600, which unlocks the share at start-up. Without it, an encrypted
    /// share stays locked until an operator unlocks it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub passphrase: Option<PathBuf>,
    /// A backup from `share copy --for-operators`, which the server replaces after each reconfiguration that leaves the
    /// operators and their threshold unchanged.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub share_escrow: Option<PathBuf>,
    #[serde(default)]
    pub raft: Raft,
    #[serde(default)]
    pub log: RaftLogConfig,
    #[serde(default)]
    pub disk: DiskConfig,
    #[serde(default)]
    pub limits: Limits,
    #[serde(default)]
    pub telemetry: Telemetry,
    /// The files for joining an existing cluster. `None` for a member of the first epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub joins: Option<ClusterJoinFiles>,
}

/// The files with which a server joins the cluster in a reconfiguration ([`crate::reconfiguration`]).
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterJoinFiles {
    /// The approved reconfiguration.
    pub change: PathBuf,
    /// The cluster's trust file from before the reconfiguration.
    pub trust: PathBuf,
    /// This server's previous key share, if it was already a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub share: Option<PathBuf>,
}

/// The export of request traces: see [`crate::host::trace_spans`].
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(deny_unknown_fields, default)]
pub struct Telemetry {
    /// The address of an OTLP/gRPC collector, which must be a loopback address. `None` disables tracing.
    pub otlp: Option<SocketAddr>,
    /// The sampling rate: one in this many requests is traced.
    pub trace_one_in: u32,
}

impl Default for Telemetry {
    fn default() -> Self {
        Self { otlp: None, trace_one_in: 1 }
    }
}

/// How much of Raft's log is kept for nodes that are behind; one that is further behind gets a snapshot.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(deny_unknown_fields, default)]
pub struct RaftLogConfig {
    /// The log is purged when it has more bytes than this.
    pub keep_bytes: u64,
    /// Entries are purged when they are older than this many minutes.
    pub keep_minutes: u64,
}

impl Default for RaftLogConfig {
    fn default() -> Self {
        let retention = LogRetention::default();
        Self { keep_bytes: retention.bytes, keep_minutes: retention.time.as_secs() / 60 }
    }
}

impl RaftLogConfig {
    /// Converts these settings to the consensus layer's type.
    pub fn retention(&self) -> LogRetention {
        let time = Duration::from_secs(self.keep_minutes.saturating_mul(60));
        LogRetention { bytes: self.keep_bytes, time }
    }
}

/// The data disk's cache, and the [reserve](crate::disk_space) with which a node keeps serving proofs when it is full.
#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize, PartialEq, Eq)]
#[serde(deny_unknown_fields, default)]
pub struct DiskConfig {
    /// The size of the reserve, or 0 for none. New exchanges are rejected while the free space outside the reserve is
    /// less than half of this. The default is a sixteenth of the disk, between 48 and 256 MiB, but at most a quarter of
    /// a small disk.
    pub reserve_bytes: Option<u64>,
    /// The memory for the databases' cache and write buffers. The default is 64 MiB for each
    /// [core](crate::host::cores::with_memory).
    pub cache_bytes: Option<usize>,
}

/// Raft's timeouts. All nodes of a cluster should have the same values.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(deny_unknown_fields, default)]
pub struct Raft {
    /// Milliseconds between a leader's heartbeats.
    pub heartbeat_millis: u64,
    /// The minimum election timeout, in milliseconds.
    pub election_min_millis: u64,
    /// The maximum election timeout, in milliseconds.
    pub election_max_millis: u64,
}

impl Default for Raft {
    fn default() -> Self {
        Self { heartbeat_millis: 200, election_min_millis: 600, election_max_millis: 1000 }
    }
}

/// Resource limits for requests and connections.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq, Eq)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// The timeout, in milliseconds, of a request whose caller sets no deadline, or a later one.
    pub request_millis: u64,
    /// How many requests of parties are held at once, whether they wait or are served.
    pub concurrent_requests: usize,
    /// How many of them may come from one source: an IPv4 address, or an IPv6 network of 64 bits.
    pub requests_per_source: usize,
    /// How many of them may come from one party, or from one connection that has not sent a valid signature yet.
    pub requests_per_party: usize,
    /// How many of a party's requests are served at once; the others wait.
    pub working_per_party: usize,
    /// How many requests may be in flight on one connection, including a member's. At least 32.
    pub requests_per_connection: u32,
    /// How many connections there may be in all, members' and operators' not counted.
    pub connections: usize,
    /// How many of them may come from one source.
    pub connections_per_source: usize,
    /// How many TLS handshakes may be under way.
    pub handshakes: usize,
    /// How long, in milliseconds, a TLS handshake may take.
    pub handshake_millis: u64,
    /// How long, in milliseconds, a new connection may wait before its first request. Members and operators are exempt.
    pub first_request_millis: u64,
    /// How long, in milliseconds, a connection may be idle after a request. Members and operators are exempt.
    pub idle_millis: u64,
    /// How many streams may watch exchanges at once.
    pub watchers: usize,
    /// How many of them one party may have. A sender's recipients without a certificate count as one party, and each of
    /// them gets at most 1/32 of this limit.
    pub watchers_per_party: usize,
    /// The most commands in one entry. One entry is ordered per round trip, so this bounds the throughput.
    pub batch: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            request_millis: 10_000,
            concurrent_requests: 1024,
            requests_per_source: 512,
            requests_per_party: 64,
            working_per_party: 8,
            requests_per_connection: 256,
            connections: 4096,
            connections_per_source: 128,
            handshakes: 512,
            handshake_millis: 5000,
            first_request_millis: 10_000,
            idle_millis: 300_000,
            watchers: 4096,
            watchers_per_party: 256,
            batch: fairpost_proto::log_entry::MAX_COMMANDS,
        }
    }
}

impl Limits {
    fn validate(&self) -> Result<(), String> {
        let (batch, max_batch) = (self.batch, fairpost_proto::log_entry::MAX_COMMANDS);
        if batch == 0 || batch > max_batch {
            return Err(format!("limits.batch is {batch}; expected 1 to {max_batch}"));
        }
        let requests_per_connection = self.requests_per_connection;
        if requests_per_connection < MIN_REQUESTS_PER_CONNECTION {
            return Err(format!(
                "limits.requests_per_connection is {requests_per_connection}; expected {MIN_REQUESTS_PER_CONNECTION} \
                 or more, because connections between members need that many"
            ));
        }
        let limits_json = serde_json::to_value(self).map_err(|error| error.to_string())?;
        if let Some((key, _)) = limits_json.as_object().into_iter().flatten().find(|(_, limit)| **limit == 0)
        {
            return Err(format!("limits.{key} is 0; expected 1 or more"));
        }
        // Each of these limits applies to a subset of the previous one's requests, so it must not be higher.
        let nested_limits = [
            ("concurrent_requests", self.concurrent_requests),
            ("requests_per_source", self.requests_per_source),
            ("requests_per_party", self.requests_per_party),
            ("working_per_party", self.working_per_party),
        ];
        for ((outer_name, outer_limit), (inner_name, inner_limit)) in
            nested_limits.iter().zip(nested_limits.iter().skip(1))
        {
            if inner_limit > outer_limit {
                return Err(format!(
                    "limits.{inner_name} is {inner_limit}; expected at most limits.{outer_name} ({outer_limit}), \
                     which includes it"
                ));
            }
        }
        Ok(())
    }
}

/// Parses a key ID as the commands print it.
pub fn parse_key_id(text: &str) -> Option<KeyId> {
    KeyId::from_slice(&hex::decode(text).ok()?)
}

fn default_data() -> PathBuf {
    "data".into()
}

fn default_trust() -> PathBuf {
    "../cluster.trust".into()
}

fn default_proposal() -> PathBuf {
    "../cluster.proposal".into()
}

fn default_identity() -> PathBuf {
    "identity.key".into()
}

fn default_tls() -> PathBuf {
    "tls.pem".into()
}

fn default_share() -> PathBuf {
    "share.toml".into()
}

/// Logs the variables that look like configuration and are ignored.
pub fn warn_of_ignored_variables() {
    let ignored = container_environment::service_links(ENVIRONMENT).join(", ");
    if !ignored.is_empty() {
        tracing::warn!(ignored, "ignoring environment variables that Kubernetes sets for a Service");
    }
}

impl Config {
    /// Reads the configuration at `path`, and resolves its relative paths and credentials.
    pub fn load(path: &Path) -> Result<Self, Error> {
        Self::read(path, credential::resolve)
    }

    /// Like `load`, for a command that runs outside the node's systemd unit. A [`credential`] resolves to the path at
    /// which root finds it while the node runs, and need not exist.
    pub fn load_from_outside(path: &Path) -> Result<Self, Error> {
        Self::read(path, credential::resolve_from_outside)
    }

    fn read(path: &Path, resolve: fn(&str, &Path, &Path) -> Result<PathBuf, String>) -> Result<Self, Error> {
        let metadata = std::fs::metadata(path).map_err(|source| match source.kind() {
            io::ErrorKind::NotFound => Error::Missing(path.to_owned()),
            _ => Error::Unreached { path: path.to_owned(), source },
        })?;
        let conflict = |problem| Error::Conflict { path: path.to_owned(), problem };
        if !metadata.is_file() {
            return Err(conflict("the path is not a regular file".into()));
        }
        let size = metadata.len();
        if size > MAX_FILE_BYTES {
            return Err(conflict(format!("the file has {size} bytes; the limit is {MAX_FILE_BYTES}")));
        }
        let environment = Env::prefixed(ENVIRONMENT)
            .ignore(FLAG_VARIABLES)
            .filter(|key| !container_environment::is_service_link(key.as_str()));
        let file = AnyEncodingToml::file(path).search(false).required(true);
        let figment = Figment::new().merge(file).merge(environment.split("__"));
        let mut config: Self = figment
            .extract()
            .map_err(|source| Error::Invalid { path: path.to_owned(), source: Box::new(source) })?;
        config.validate().map_err(conflict)?;
        let directory = path.parent().unwrap_or(Path::new("."));
        for file in [&mut config.data, &mut config.trust, &mut config.proposal]
            .into_iter()
            .chain(&mut config.share_escrow)
            .chain(
                config
                    .joins
                    .iter_mut()
                    .flat_map(|join_files| [&mut join_files.change, &mut join_files.trust]),
            )
        {
            *file = directory.join(&*file);
        }
        let mut secrets =
            vec![("identity", &mut config.identity), ("tls", &mut config.tls), ("share", &mut config.share)];
        secrets.extend(config.passphrase.as_mut().map(|file| ("passphrase", file)));
        let join_files = config.joins.as_mut();
        secrets.extend(
            join_files.and_then(|join_files| join_files.share.as_mut()).map(|file| ("joins.share", file)),
        );
        for (key, file) in secrets {
            *file = resolve(key, file, directory).map_err(conflict)?;
        }
        Ok(config)
    }

    pub fn to_toml(&self) -> Result<String, toml::ser::Error> {
        toml::to_string_pretty(self)
    }

    pub(crate) fn trusted_proxies(&self) -> Result<TrustedProxies, String> {
        TrustedProxies::parse(&self.proxy_protocol_from)
            .map_err(|problem| format!("proxy_protocol_from: {problem}"))
    }

    fn validate(&self) -> Result<(), String> {
        self.trusted_proxies()?;
        if let Some(reader) = self.evidence_readers.iter().find(|reader| parse_key_id(reader).is_none()) {
            return Err(format!("evidence_readers: {reader:?} is not a key ID of 64 hexadecimal digits"));
        }
        let is_remote = |address: &SocketAddr| !address.ip().is_loopback();
        if let Some(address) = self.metrics_listen.filter(is_remote).filter(|_| !self.metrics_remote) {
            return Err(format!(
                "metrics_listen is {address}, but metrics have no TLS and no authentication; use a loopback \
                 address such as 127.0.0.1:{}, or set metrics_remote = true on a trusted network",
                address.port()
            ));
        }
        if let Some(address) = self.telemetry.otlp.filter(is_remote) {
            return Err(format!(
                "telemetry.otlp is {address}, but trace spans are sent without TLS; use a loopback address such as \
                 127.0.0.1:{}",
                address.port()
            ));
        }
        if self.telemetry.trace_one_in == 0 {
            return Err("telemetry.trace_one_in is 0; expected 1 or more".into());
        }
        let raft = self.raft;
        if self.name.is_empty() {
            return Err("name is empty; expected this server's member name in the cluster".into());
        }
        if raft.heartbeat_millis == 0 || raft.heartbeat_millis > raft.election_min_millis / 2 {
            return Err(format!(
                "raft.heartbeat_millis is {}; expected 1 to half of raft.election_min_millis ({})",
                raft.heartbeat_millis, raft.election_min_millis
            ));
        }
        if raft.election_min_millis >= raft.election_max_millis {
            return Err(format!(
                "raft.election_min_millis is {}; expected less than raft.election_max_millis ({})",
                raft.election_min_millis, raft.election_max_millis
            ));
        }
        if let Some(bytes) = self.disk.cache_bytes.filter(|bytes| *bytes < MIN_CACHE_BYTES) {
            return Err(format!("disk.cache_bytes is {bytes}; expected {MIN_CACHE_BYTES} (32 MiB) or more"));
        }
        self.limits.validate()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(text: &str) -> Result<Config, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("fairpostd.toml");
        std::fs::write(&path, text).unwrap();
        Config::load(&path).map_err(|error| error.to_string())
    }

    #[test]
    fn a_cache_in_mebibytes_is_refused() {
        let load_with_cache =
            |size| load(&format!("name = 'n1'\nlisten = '127.0.0.1:7401'\n[disk]\ncache_bytes = {size}"));
        assert!(load_with_cache(512).unwrap_err().contains("disk.cache_bytes is 512; expected 33554432"));
        assert_eq!(load_with_cache(512 << 20).unwrap().disk.cache_bytes, Some(512 << 20));
    }

    #[test]
    fn name_and_listen_address_are_a_complete_configuration() {
        let config = load("name = 'n1'\nlisten = '127.0.0.1:7401'").unwrap();
        assert_eq!(config.raft, Raft::default());
        assert!(config.data.ends_with("data") && config.data.is_absolute());
    }

    #[test]
    fn a_configuration_is_read_however_it_was_saved() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("fairpostd.toml");
        let text = "# Für Athen\nname = 'n1'\n\nlisten = '127.0.0.1:7401'\n[raft]\nheartbeat_millis = 90\n";
        let utf16 =
            |unit: fn(u16) -> [u8; 2]| format!("\u{FEFF}{text}").encode_utf16().flat_map(unit).collect();
        for saved in [
            text.as_bytes().to_vec(),
            text.replace('\n', "\r\n").into_bytes(),
            format!("\u{FEFF}{text}").into_bytes(),
            text.chars().map(|char| char as u8).collect(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
        ] {
            std::fs::write(&path, &saved).unwrap();
            let config = Config::load(&path).unwrap();
            assert_eq!((config.name.as_str(), config.raft.heartbeat_millis), ("n1", 90), "{saved:?}");
        }
    }

    #[test]
    fn a_typo_names_the_key_and_the_file() {
        let error = load("name = 'n1'\nlisten = '127.0.0.1:7401'\nlisten_adress = 1").unwrap_err();
        assert!(error.contains("listen_adress") && error.contains("fairpostd.toml"), "{error}");
        let error = load("name = 'n1'\nlisten = '127.0.0.1:7401'\n[raft]\nheartbeat = 1").unwrap_err();
        assert!(error.contains("heartbeat"), "{error}");
    }

    #[test]
    fn an_inaccessible_file_is_not_reported_as_missing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("fairpostd.toml");
        assert!(matches!(Config::load(&path), Err(Error::Missing(_))));
        // Permissions do not stop root, so make the path lead through a regular file.
        std::fs::write(&path, "").unwrap();
        let error = Config::load(&path.join("fairpostd.toml")).unwrap_err();
        assert!(matches!(error, Error::Unreached { .. }), "{error}");
        assert!(error.to_string().contains("Not a directory"), "{error}");
        let error = Config::load(folder.path()).unwrap_err().to_string();
        assert!(error.contains("not a regular file"), "{error}");
    }

    #[test]
    fn an_oversized_file_is_not_read() {
        let error = load(&"# no configuration\n".repeat(10_000)).unwrap_err();
        assert!(error.contains("the limit is 65536"), "{error}");
    }

    #[test]
    fn a_huge_heartbeat_interval_is_rejected_without_overflow() {
        let text = "name = 'n1'\nlisten = '127.0.0.1:1'\n[raft]\nheartbeat_millis = 9223372036854775807";
        assert!(load(text).unwrap_err().contains("9223372036854775807"));
        let greatest = Raft { heartbeat_millis: u64::MAX, ..Raft::default() };
        let config = Config { raft: greatest, ..load("name = 'n1'\nlisten = '127.0.0.1:1'").unwrap() };
        assert!(config.validate().is_err());
    }

    #[test]
    fn outside_systemd_a_credential_resolves_to_its_units_directory() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n1/fairpostd.toml");
        std::fs::create_dir(folder.path().join("n1")).unwrap();
        let text = "name = 'athens'\nlisten = '127.0.0.1:1'\npassphrase = 'credential:passphrase'\n";
        std::fs::write(&path, text).unwrap();
        let config = Config::load_from_outside(&path).unwrap();
        let resolved = "/run/credentials/fairpostd@n1.service/passphrase";
        assert_eq!(config.passphrase, Some(resolved.into()));
        assert!(credential::is(Path::new(resolved)) && !credential::is(&config.share));
        std::fs::write(&path, text.replace(":passphrase", ":../key")).unwrap();
        let error = Config::load_from_outside(&path).unwrap_err().to_string();
        assert!(error.contains("expected the name of one credential"), "{error}");
    }

    #[test]
    fn metrics_remote_allows_any_address() {
        let base = "name = 'n1'\nlisten = '127.0.0.1:1'\n";
        let remote = load(&format!("{base}metrics_listen = '[::]:2'\nmetrics_remote = true")).unwrap();
        assert!(remote.to_toml().unwrap().contains("metrics_remote = true"));
        assert!(!load(base).unwrap().to_toml().unwrap().contains("metrics_remote"));
    }

    #[test]
    fn inconsistent_values_are_rejected() {
        let base = "name = 'n1'\nlisten = '127.0.0.1:1'\n";
        for (setting, words) in [
            ("[raft]\nheartbeat_millis = 400", ["400", "600"]),
            ("proxy_protocol_from = ['lb.example']", ["proxy_protocol_from", "lb.example"]),
            ("evidence_readers = ['backup.pub']", ["evidence_readers", "key ID"]),
            ("metrics_listen = '0.0.0.0:2'", ["metrics_listen", "loopback"]),
            ("[telemetry]\notlp = '192.0.2.1:4317'", ["telemetry.otlp is 192.0.2.1:4317", "loopback"]),
            ("[telemetry]\ntrace_one_in = 0", ["telemetry.trace_one_in is 0", "1 or more"]),
            ("[limits]\nrequests_per_party = 513", ["513", "requests_per_source (512)"]),
            ("[limits]\nhandshakes = 0", ["limits.handshakes is 0", "1 or more"]),
            ("[limits]\nrequests_per_connection = 0", ["requests_per_connection is 0", "expected 32"]),
            ("[limits]\nrequests_per_connection = 31", ["requests_per_connection is 31", "expected 32"]),
            ("tls = 'credential:tls.pem'", ["tls is credential:tls.pem", "CREDENTIALS_DIRECTORY is not set"]),
        ] {
            let error = load(&format!("{base}{setting}")).unwrap_err();
            assert!(words.iter().all(|word| error.contains(word)), "{setting}: {error}");
        }
        let minimal = load(&format!("{base}[limits]\nrequests_per_connection = 32")).unwrap();
        assert_eq!(minimal.limits.requests_per_connection, 32);
        assert!(load("name = ''\nlisten = '127.0.0.1:1'").is_err());
        assert!(load("listen = '127.0.0.1:1'").unwrap_err().contains("name"));
    }
}
