//! Explains a server's configuration: each value and its source, and whether the files it refers to are consistent.

use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use ed25519_dalek::SigningKey;
use fairpost::trust::{self, Trust};
use fairpost_api::tls::{Credentials, CredentialsError};
use fairpost_node::config::{self, Config};
use fairpost_node::key_ceremony::CeremonyFilePaths;
use fairpost_node::keys::{self, KeyShareFile, read_private_pem};
use fairpost_node::reconfiguration::epoch_files;
use fairpost_node::reconfiguration::joining::{self, JoinStage};
use fairpost_proto::cluster_config::Member;
use fairpost_proto::{armor, tls_key_binding};
use serde::Serialize;
use toml::{Table, Value};

use crate::init::PROPOSAL;
use crate::{bootstrap_proposal, operator};

/// The beginning of every variable that a node reads.
const ENV_PREFIX: &str = fairpost_node::config::ENVIRONMENT;
/// What stands between table and key in such a variable.
const ENV_SEPARATOR: &str = "__";
/// The text shown for a setting without a value.
const UNSET: &str = "none";
/// Version of the JSON schema.
const VERSION: u32 = 1;

/// What is wrong with a configuration, or with a file that it names.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The configuration itself is invalid.
    #[error(transparent)]
    Config(#[from] config::Error),
    /// A file can't be read.
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    /// The trust file does not exist yet, but the proposal for its key ceremony does.
    #[error(
        "{path}: {source}; the key ceremony creates this file: start the servers, and run `fairpostctl key ceremony \
         --dir {folder}`"
    )]
    NotMade {
        /// The trust file.
        path: PathBuf,
        source: std::io::Error,
        /// The directory with the proposal.
        folder: PathBuf,
    },
    /// The configuration cannot be converted for display.
    #[error("can't show the configuration {path}: {problem}")]
    Toml { path: PathBuf, problem: String },
    /// The member has left, and its last epoch is over.
    #[error(
        "the server configured in {path} has retired, and is not a member of any later cluster configuration: it no \
         longer needs to run"
    )]
    Retired {
        /// The configuration.
        path: PathBuf,
    },
    /// The server can't join a cluster.
    #[error(transparent)]
    Joining(#[from] joining::Error),
    /// A later epoch's card can't be read.
    #[error(transparent)]
    Card(Box<crate::init::Error>),
    /// The proposal is invalid or not approved.
    #[error(transparent)]
    Proposal(#[from] bootstrap_proposal::Error),
    /// The trust file is malformed, mixes several clusters, or fails verification.
    #[error("{path}: {source}")]
    Trust { path: PathBuf, source: trust::Error },
    /// The configured name is not that of a member.
    #[error("the configuration is for member {name:?}, but {trust} lists only {}", members.join(", "))]
    Stranger {
        /// The name in the configuration.
        name: String,
        /// The trust file.
        trust: PathBuf,
        /// The members' names.
        members: Vec<String>,
    },
    /// The identity key can't be read.
    #[error(transparent)]
    Key(#[from] operator::Error),
    /// The identity key is not this member's.
    #[error(
        "{path} is not the identity key of {name}: the trust file has {expected}, but this file has {found}"
    )]
    Identity {
        path: PathBuf,
        name: String,
        /// The id of the member's key.
        expected: String,
        /// The id of the key in the file.
        found: String,
    },
    /// The TLS credentials can't be read.
    #[error("{path}: {source}")]
    Credentials { path: PathBuf, source: CredentialsError },
    /// The TLS certificate is not bound to this member's identity key.
    #[error("{path} is not a valid TLS certificate for this server's identity key: {source}")]
    Binding { path: PathBuf, source: tls_key_binding::Error },
    /// A secret file can't be read, or the share can't be used.
    #[error(transparent)]
    File(#[from] keys::Error),
}

/// The names of the variables in this command's environment.
pub fn exported() -> Vec<String> {
    std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()).collect()
}

/// Where a value comes from, in order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ValueSource {
    /// An environment variable.
    Environment,
    /// The configuration file.
    File,
    /// The built-in default.
    Default,
}

impl fmt::Display for ValueSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Environment => "environment",
            Self::File => "file",
            Self::Default => "default",
        })
    }
}

/// One value of a configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Setting {
    /// Its key, with a dot between table and key.
    pub key: String,
    /// The value in force; paths are resolved.
    pub value: String,
    /// Where it comes from.
    pub source: ValueSource,
}

/// All values of a configuration. Serialised, this is the JSON form of `fairpostctl config show`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Settings {
    /// Version of the JSON schema: 1.
    pub version: u32,
    pub config: PathBuf,
    /// The values by key; those in tables follow the others.
    pub values: Vec<Setting>,
}

impl Settings {
    /// Collects every effective value of the configuration at `path`. `variables` are the names of the environment
    /// variables that are set.
    pub fn read(path: &Path, variables: &[String]) -> Result<Self, Error> {
        let toml_error = |problem: String| Error::Toml { path: path.to_owned(), problem };
        let config = Config::load_from_outside(path)?;
        let effective = Table::try_from(&config).map_err(|error| toml_error(error.to_string()))?;
        let bytes = std::fs::read(path).map_err(|source| Error::Io { path: path.to_owned(), source })?;
        let file: Table = armor::text(&bytes)
            .parse()
            .map_err(|error: toml::de::Error| toml_error(error.message().to_owned()))?;

        let mut flat_values = Vec::new();
        flatten(&effective, &mut Vec::new(), &mut flat_values);
        let mut values: Vec<Setting> = flat_values
            .into_iter()
            .map(|(key, value)| Setting {
                source: value_source(&key, &file, variables),
                key: key.join("."),
                value,
            })
            .collect();
        let unset = [
            ("metrics_listen", config.metrics_listen.is_none()),
            ("evidence_readers", config.evidence_readers.is_empty()),
            ("proxy_protocol_from", config.proxy_protocol_from.is_empty()),
            ("passphrase", config.passphrase.is_none()),
            ("share_escrow", config.share_escrow.is_none()),
            ("telemetry.otlp", config.telemetry.otlp.is_none()),
        ];
        for (key, _) in unset.into_iter().filter(|(_, unset)| *unset) {
            values.push(Setting {
                key: key.to_owned(),
                value: UNSET.to_owned(),
                source: ValueSource::Default,
            });
        }
        if !config.metrics_remote {
            let key = "metrics_remote".to_owned();
            let source = value_source(std::slice::from_ref(&key), &file, variables);
            values.push(Setting { key, value: false.to_string(), source });
        }
        values.sort_by(|a, b| (a.key.contains('.'), &a.key).cmp(&(b.key.contains('.'), &b.key)));
        Ok(Self { version: VERSION, config: path.to_owned(), values })
    }

    /// Formats the values as a table. Default values are included only with `defaults`.
    pub fn table(&self, defaults: bool) -> String {
        let visible_settings =
            || self.values.iter().filter(|value| defaults || value.source != ValueSource::Default);
        let width = |cell: fn(&Setting) -> &str| {
            visible_settings().map(|setting| cell(setting).chars().count()).max().unwrap_or(0)
        };
        let (key_width, value_width) = (width(|setting| &setting.key), width(|setting| &setting.value));
        visible_settings()
            .map(|setting| {
                format!("{:key_width$}  {:value_width$}  {}\n", setting.key, setting.value, setting.source)
            })
            .collect()
    }
}

fn flatten(table: &Table, path: &mut Vec<String>, flat_values: &mut Vec<(Vec<String>, String)>) {
    for (key, value) in table {
        path.push(key.clone());
        match value {
            Value::Table(inner) => flatten(inner, path, flat_values),
            Value::String(text) => flat_values.push((path.clone(), text.clone())),
            other => flat_values.push((path.clone(), other.to_string())),
        }
        path.pop();
    }
}

fn value_source(key: &[String], file: &Table, variables: &[String]) -> ValueSource {
    let variable = format!("{ENV_PREFIX}{}", key.join(ENV_SEPARATOR));
    if variables.iter().any(|name| name.eq_ignore_ascii_case(&variable)) {
        return ValueSource::Environment;
    }
    let mut table = Some(file);
    let Some((last, tables)) = key.split_last() else { return ValueSource::Default };
    for name in tables {
        table = table.and_then(|table| table.get(name)).and_then(Value::as_table);
    }
    if table.is_some_and(|table| table.contains_key(last)) { ValueSource::File } else { ValueSource::Default }
}

/// Reads the configuration at `path` and every file that it names, and checks that they all belong to the same node.
pub fn validate(path: &Path) -> Result<Config, Error> {
    check(Config::load_from_outside(path)?)
}

/// Like [`validate`], for settings that are already loaded.
pub(crate) fn check(config: Config) -> Result<Config, Error> {
    // Before the key ceremony, the proposal says who the members are.
    let ceremony = CeremonyFilePaths::new(&config);
    let join_stage = joining::due(&config)?;
    let awaits_key_share = !join_stage.is_nothing() || ceremony.is_due(&config);
    let identity = match (join_stage, &config.joins) {
        // The server has not received the change yet, so there is no list of members to check against.
        (JoinStage::Change(_), _) => operator::read_key(&config.identity)?.verifying_key(),
        (JoinStage::Epoch(_, change), Some(joins)) => {
            find_member_and_key(&config, change.change().next().members(), &joins.change)?.0.identity
        }
        _ if awaits_key_share => {
            let approved = bootstrap_proposal::read(&config.proposal)?;
            let members = approved.agreed().map_err(bootstrap_proposal::Error::from)?.members();
            find_member_and_key(&config, members, &config.proposal)?.0.identity
        }
        _ => find_member_and_key(&config, own_trust(&config)?.view().members(), &config.trust)?.0.identity,
    };
    read_credentials(&config.tls)?
        .certificate()
        .speaks_for(&identity)
        .map_err(|source| Error::Binding { path: config.tls.clone(), source })?;
    if !awaits_key_share && !ceremony.is_without_share(&config) {
        KeyShareFile::open(&config.share, own_trust(&config)?.view(), &config.name)?;
    }
    Ok(config)
}

/// Reads a node's TLS key and certificate.
pub(crate) fn read_credentials(tls: &Path) -> Result<Credentials, Error> {
    let pem = read_private_pem(tls)?;
    Credentials::from_pem(&pem).map_err(|source| Error::Credentials { path: tls.to_owned(), source })
}

/// Finds the member that this configuration is for, and loads and checks its identity key. `members_file` is the file
/// that lists `members`, for error messages.
pub(crate) fn find_member_and_key<'m>(
    config: &Config,
    members: &'m [Member],
    members_file: &Path,
) -> Result<(&'m Member, SigningKey), Error> {
    let member = members.iter().find(|member| member.name == config.name).ok_or_else(|| Error::Stranger {
        name: config.name.clone(),
        trust: members_file.to_owned(),
        members: members.iter().map(|member| member.name.clone()).collect(),
    })?;
    let key = operator::read_key(&config.identity)?;
    let identity = key.verifying_key();
    if identity != member.identity {
        let id = |key| fairpost_proto::cert_chain::key_id(key).to_string();
        let (expected, found) = (id(&member.identity), id(&identity));
        let (path, name) = (config.identity.clone(), config.name.clone());
        return Err(Error::Identity { path, name, expected, found });
    }
    Ok((member, key))
}

/// The trust file of the server with this configuration, as of that server's own epoch.
///
/// # Errors
///
/// If its files can't be read.
pub(crate) fn own_trust(config: &Config) -> Result<Trust, Error> {
    let trust = read_trust(&config.trust)?;
    Ok(epoch_files::at_own_epoch(&config.data, trust).map_err(joining::Error::from)?)
}

/// Reads a trust file.
pub fn read_trust(path: &Path) -> Result<Trust, Error> {
    trust::load(path).map_err(|problem| match problem {
        trust::Error::Io { path, source } => match ceremony_directory(&path) {
            Some(folder) if source.kind() == ErrorKind::NotFound => Error::NotMade { path, source, folder },
            _ => Error::Io { path, source },
        },
        source => Error::Trust { path: path.to_owned(), source },
    })
}

/// The directory in which a key ceremony would create this trust file, if it contains a proposal.
fn ceremony_directory(trust: &Path) -> Option<PathBuf> {
    let folder = trust.parent().filter(|_| trust.ends_with("cluster.trust"))?;
    let folder = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };
    folder.join(PROPOSAL).exists().then(|| folder.to_owned())
}

#[cfg(test)]
mod tests {
    use fairpost_fixtures::cluster::trust;

    use super::*;

    const FILE: &str = "name = 'n1'\nlisten = '127.0.0.1:7401'\n[raft]\nheartbeat_millis = 90\n";

    fn settings(variables: &[&str]) -> Settings {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("fairpostd.toml");
        std::fs::write(&path, FILE).unwrap();
        Settings::read(&path, &variables.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()).unwrap()
    }

    fn setting<'a>(settings: &'a Settings, key: &str) -> &'a Setting {
        settings.values.iter().find(|setting| setting.key == key).unwrap()
    }

    #[test]
    fn each_value_says_where_it_comes_from() {
        let settings = settings(&["FAIRPOSTD_LIMITS__BATCH", "PATH"]);
        assert_eq!(
            setting(&settings, "name"),
            &Setting { key: "name".into(), value: "n1".into(), source: ValueSource::File }
        );
        assert_eq!(setting(&settings, "raft.heartbeat_millis").source, ValueSource::File);
        assert_eq!(setting(&settings, "raft.election_min_millis").source, ValueSource::Default);
        assert_eq!(setting(&settings, "limits.batch").source, ValueSource::Environment);
        assert_eq!(setting(&settings, "metrics_listen").value, UNSET);
        assert_eq!(setting(&settings, "telemetry.otlp").value, UNSET);
    }

    #[test]
    fn a_trust_file_with_two_clusters_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster.trust");
        let [one, other] = ["one", "other"].map(|name| trust::to_text(&trust(name)));
        std::fs::write(&path, format!("{one}{other}")).unwrap();
        let error = read_trust(&path).unwrap_err().to_string();
        assert!(error.contains("cluster.trust") && error.contains("found 2"), "{error}");
        std::fs::write(&path, format!("{one}{one}")).unwrap();
        assert_eq!(trust::to_text(&read_trust(&path).unwrap()), one, "a saved mail may have it twice");
    }

    #[test]
    fn without_defaults_only_what_is_set_is_shown() {
        let settings = settings(&[]);
        let keys = |text: String| {
            text.lines().map(|line| line.split(' ').next().unwrap().to_owned()).collect::<Vec<_>>()
        };
        assert_eq!(keys(settings.table(false)), ["listen", "name", "raft.heartbeat_millis"]);
        assert_eq!(keys(settings.table(true)).len(), settings.values.len());
    }
}
