//! Creates a new server's keys, its configuration, and the public card with which it applies for membership.
//!
//! No private key leaves the directory: others need only the card.
//!
//! # Specification
//!
//! | file | content |
//! |---|---|
//! | `fairpostd.toml` | the configuration |
//! | `identity.key` | the Ed25519 identity key, mode 0600 |
//! | `tls.pem` | the TLS key with its binding to the identity, mode 0600 |
//! | `node.card` | the public card |
//!
//! The operator adds the approved proposal as `cluster.proposal`. The key ceremony adds `share.toml` and
//! `cluster.trust`, there or in the state directory. A server that joins an existing cluster gets the approved change
//! as `cluster.change` instead, and `before.trust` identifies the cluster. For a member restored from a share backup,
//! `before.share.toml` contains the share that it contributes to the resharing. It is in the state directory, where the
//! server can erase it.
//!
//! # Guarantees
//!
//! Existing files are never touched, and a failure leaves nothing behind (as in [`crate::init`]).

use std::fs::{DirBuilder, File};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use ed25519_dalek::SigningKey;
use fairpost::internal::file_import;
use fairpost_api::tls::{Credentials, Target};
use fairpost_node::config::{self, Config};
use fairpost_node::keys::key_share_backup::RESTORED_SHARE;
use fairpost_node::keys::{BackupKey, KeyShareFile, read_passphrase, write_private};
use fairpost_proto::armor;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::Timestamp;
use fairpost_proto::os_rng;
use fairpost_proto::server_identity_file::{self, NodeCard};
use fairpost_proto::threshold_signing::KeyShare;
use fairpost_proto::trust::Trust;
use serde::Serialize;

use crate::init::{CreatedFiles, Error, METRICS_OFFSET};
use crate::{key_share, operator};

/// The name of a node's configuration.
pub const CONFIG: &str = "fairpostd.toml";
/// The name of a node's card.
pub const CARD: &str = "node.card";
/// The name of the approved change by which a node joins.
pub(crate) const CHANGE: &str = "cluster.change";
/// The name of the trust file from before that change.
const PREVIOUS_TRUST_FILE: &str = "before.trust";

/// The settings of a new server.
#[derive(Clone, Debug)]
pub struct InitOptions {
    /// The output directory; it must be empty or not exist.
    pub folder: PathBuf,
    /// Its name in the cluster.
    pub name: String,
    /// Where members and clients reach it: host and port.
    pub address: String,
    /// The listen address; `None` for all IPv4 and IPv6 addresses of the machine, at the port of `address`.
    pub listen: Option<SocketAddr>,
    /// The directory for the files that the server writes itself, if different from `folder`; it need not exist.
    pub state: Option<PathBuf>,
    /// The key IDs of the auditors that may read personal data on this server.
    pub evidence_readers: Vec<String>,
}

/// How a new server joins an existing cluster.
#[derive(Clone, Debug)]
pub enum JoinMode {
    /// As a new member of the cluster with this trust file.
    New(PathBuf),
    /// As the same member as the server with this configuration.
    Stays(PathBuf),
    /// As a lost member, restored from its share backup.
    Restored {
        /// The trust file.
        trust: PathBuf,
        /// The encrypted backup of its identity key and share.
        copy: PathBuf,
        /// The file with the backup's passphrase; `None` if it is encrypted to the operators' keys.
        passphrase: Option<PathBuf>,
        /// The files with the operators' parts of the decryption key.
        key_parts: Vec<PathBuf>,
    },
}

/// Creates the keys and files. Returns the member that the card describes.
///
/// # Errors
///
/// If the address is invalid, the directory is not empty, or a file cannot be written.
pub fn init(options: &InitOptions, now: Timestamp) -> Result<Member, Error> {
    create_server(options, None, now)
}

/// Like `init`, but for a server that joins a cluster which already has a key.
///
/// # Errors
///
/// As [`init`]; and if the cluster's files can't be read.
pub fn init_joining(options: &InitOptions, join_mode: &JoinMode, now: Timestamp) -> Result<Member, Error> {
    create_server(options, Some(join_mode), now)
}

fn create_server(
    options: &InitOptions,
    join_mode: Option<&JoinMode>,
    now: Timestamp,
) -> Result<Member, Error> {
    let InitOptions { folder, name, address, listen, state, evidence_readers } = options;
    // Validate the address with the parser that members and clients use.
    let _reachable: Target =
        address.parse().map_err(|source| Error::Address { address: address.clone(), source })?;
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    let port = port.parse().unwrap_or_default();
    let listen = listen.unwrap_or(SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), port));
    let metrics = listen
        .port()
        .checked_add(METRICS_OFFSET)
        .map(|port| SocketAddr::new(Ipv4Addr::LOCALHOST.into(), port));
    let paths = match state {
        None => ServerPaths {
            data: None,
            share: None,
            trust: "cluster.trust".into(),
            proposal: "cluster.proposal",
        },
        Some(state) => {
            // The configuration's paths are relative to its folder, and the argument is not.
            let state =
                std::path::absolute(state).map_err(|source| Error::Io { path: state.to_owned(), source })?;
            ServerPaths {
                data: Some(state.join("data")),
                share: Some(state.join("share.toml")),
                trust: state.join("cluster.trust"),
                proposal: "cluster.proposal",
            }
        }
    };
    let join_files = join_mode.map(FilesForJoiningCluster::read).transpose()?;
    let mut files = CreatedFiles::in_empty_directory(folder)?;
    let settings = NewServerSettings {
        name,
        address,
        listen,
        metrics,
        tls_names: &[host],
        paths: Some(paths),
        join_files,
        evidence_readers,
    };
    let member = write(&mut files, folder, &settings, now)?;
    files.persist();
    Ok(member)
}

/// A node before its files are written.
pub(crate) struct NewServerSettings<'a> {
    pub(crate) name: &'a str,
    pub(crate) address: &'a str,
    pub(crate) listen: SocketAddr,
    pub(crate) metrics: Option<SocketAddr>,
    /// The host names and IP addresses for the TLS certificate.
    pub(crate) tls_names: &'a [String],
    /// Explicit file paths. With `None` the defaults apply, which put the proposal and the trust file next to the
    /// node's directory.
    pub(crate) paths: Option<ServerPaths>,
    /// The state of the cluster that it joins, if any.
    pub(crate) join_files: Option<FilesForJoiningCluster>,
    pub(crate) evidence_readers: &'a [String],
}

/// What a joining server has from the epoch before the change.
pub(crate) struct FilesForJoiningCluster {
    trust: Trust,
    /// The identity key and share of a member that stays.
    identity_and_old_share: Option<(SigningKey, OldShareSource)>,
}

/// The old key share of a member that stays.
enum OldShareSource {
    File(PathBuf),
    FromBackup(KeyShare),
}

impl FilesForJoiningCluster {
    fn read(join_mode: &JoinMode) -> Result<Self, Error> {
        match join_mode {
            JoinMode::New(trust) => {
                Ok(Self { trust: fairpost::trust::load(trust)?, identity_and_old_share: None })
            }
            JoinMode::Stays(config) => {
                let first_config = Config::load_from_outside(config)?;
                let config = crate::local_servers::newest_paths(config).unwrap_or(first_config);
                let identity = operator::read_key(&config.identity)?;
                let share = std::path::absolute(&config.share)
                    .map_err(|source| Error::Io { path: config.share.clone(), source })?;
                let member = Some((identity, OldShareSource::File(share)));
                Ok(Self { trust: fairpost::trust::load(&config.trust)?, identity_and_old_share: member })
            }
            JoinMode::Restored { trust, copy: backup, passphrase, key_parts } => {
                let trust = fairpost::trust::load(trust)?;
                let passphrase = passphrase.as_deref().map(read_passphrase).transpose()?;
                let parts: Result<Vec<_>, _> =
                    key_parts.iter().map(|path| key_share::read_key_part(path)).collect();
                let parts = parts.map_err(Box::new)?;
                let key = passphrase.as_ref().map_or(BackupKey::Parts(&parts), BackupKey::Passphrase);
                let (identity, share) = key_share::read_copy(backup, trust.view(), key).map_err(Box::new)?;
                Ok(Self {
                    trust,
                    identity_and_old_share: Some((identity, OldShareSource::FromBackup(share))),
                })
            }
        }
    }

    /// Writes the previous trust file into the joining server's directory, and any restored share into
    /// `state_directory`. Returns the paths for its configuration.
    fn write(
        &self,
        files: &mut CreatedFiles,
        folder: &Path,
        state_directory: Option<&Path>,
    ) -> Result<config::ClusterJoinFiles, Error> {
        let text = armor::encode(armor::TRUST, &self.trust.to_bytes());
        CreatedFiles::write_public(&files.register_file(folder, PREVIOUS_TRUST_FILE), &text)?;
        let share = match &self.identity_and_old_share {
            None => None,
            Some((_, OldShareSource::File(path))) => Some(path.clone()),
            Some((identity, OldShareSource::FromBackup(share))) => {
                let view = self.trust.view();
                let member = view.member_by_key(key_id(&identity.verifying_key()));
                let name = member.map_or("", |(_, member)| member.name.as_str());
                // The state directory may be one that only systemd can create. Then the server reports the share
                // if it can't erase it.
                let state_directory = state_directory
                    .filter(|state| DirBuilder::new().recursive(true).mode(0o700).create(state).is_ok());
                let directory = state_directory.unwrap_or(folder);
                let path = directory.join(RESTORED_SHARE);
                if !path.exists() {
                    KeyShareFile::create_to_deal(
                        &files.register_file(directory, RESTORED_SHARE),
                        view,
                        name,
                        share,
                    )?;
                }
                // An earlier attempt may have left the same share, but no other.
                KeyShareFile::open(&path, view, name)?;
                Some(if state_directory.is_some() { path } else { RESTORED_SHARE.into() })
            }
        };
        Ok(config::ClusterJoinFiles { change: CHANGE.into(), trust: PREVIOUS_TRUST_FILE.into(), share })
    }
}

/// The file paths of a node that has a machine to itself.
pub(crate) struct ServerPaths {
    data: Option<PathBuf>,
    share: Option<PathBuf>,
    trust: PathBuf,
    proposal: &'static str,
}

/// Writes a node's files into this existing directory.
pub(crate) fn write(
    files: &mut CreatedFiles,
    folder: &Path,
    settings: &NewServerSettings<'_>,
    now: Timestamp,
) -> Result<Member, Error> {
    let existing_member =
        settings.join_files.as_ref().and_then(|join_files| join_files.identity_and_old_share.as_ref());
    let identity =
        existing_member.map_or_else(|| SigningKey::generate(&mut os_rng()), |(identity, _)| identity.clone());
    operator::write_key(&files.register_file(folder, "identity.key"), &identity)?;
    let credentials = Credentials::generate(&identity, settings.tls_names, now)?;
    write_private(&files.register_file(folder, "tls.pem"), &credentials.to_pem()?)?;
    let member = Member {
        name: settings.name.to_owned(),
        address: settings.address.to_owned(),
        identity: identity.verifying_key(),
    };
    let card = Signed::sign(NodeCard(member.clone()), key_id(&member.identity), &identity);
    // Validate the card as its readers will, so that an invalid name or address fails now.
    server_identity_file::check(card.bytes())?;
    CreatedFiles::write_public(
        &files.register_file(folder, CARD),
        &armor::encode(armor::NODE_CARD, card.bytes()),
    )?;
    let state_directory = settings.paths.as_ref().and_then(|paths| paths.share.as_deref()?.parent());
    let join_files = settings
        .join_files
        .as_ref()
        .map(|join_files| join_files.write(files, folder, state_directory))
        .transpose()?;
    CreatedFiles::write_public(&files.register_file(folder, CONFIG), &configuration(settings, join_files)?)?;
    Ok(member)
}

/// The settings in a generated configuration file. All others have defaults.
#[derive(Serialize)]
struct Configuration<'a> {
    name: &'a str,
    listen: SocketAddr,
    #[serde(skip_serializing_if = "Option::is_none")]
    metrics_listen: Option<SocketAddr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    proposal: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    trust: Option<&'a Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    share: Option<&'a Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<&'a Path>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    evidence_readers: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    joins: Option<config::ClusterJoinFiles>,
}

fn configuration(
    settings: &NewServerSettings<'_>,
    join_files: Option<config::ClusterJoinFiles>,
) -> Result<String, Error> {
    let paths = settings.paths.as_ref();
    let values = Configuration {
        name: settings.name,
        listen: settings.listen,
        metrics_listen: settings.metrics,
        proposal: paths.filter(|_| settings.join_files.is_none()).map(|paths| paths.proposal),
        trust: paths.map(|paths| paths.trust.as_path()),
        share: paths.and_then(|paths| paths.share.as_deref()),
        data: paths.and_then(|paths| paths.data.as_deref()),
        evidence_readers: settings.evidence_readers,
        joins: join_files,
    };
    let text = toml::to_string(&values)
        .map_err(|error| Error::Config { name: settings.name.to_owned(), problem: error.to_string() })?;
    Ok(format!(
        "# Node {}. What is not set here has its default: `fairpostctl config show --effective --config {CONFIG}`\n\
         # shows every value and where it comes from.\n\n{text}",
        settings.name
    ))
}

/// Reads a card from its file or from a saved mail, and verifies it.
pub fn read_card(path: &Path) -> Result<Member, Error> {
    let io_error = |source| Error::Io { path: path.to_owned(), source };
    let text = file_import::text(File::open(path).map_err(io_error)?).map_err(|error| match error {
        file_import::Error::Io(source) => io_error(source),
        other => io_error(io::Error::new(io::ErrorKind::InvalidData, other)),
    })?;
    let bytes = armor::decode(armor::NODE_CARD, &text)
        .map_err(|source| Error::Armor { path: path.to_owned(), source })?;
    server_identity_file::check(&bytes).map_err(|source| Error::CardFile { path: path.to_owned(), source })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_card_is_read_from_a_saved_mail() {
        let folder = tempfile::tempdir().unwrap();
        let (node, saved) = (folder.path().join("node"), folder.path().join("saved.eml"));
        let options = InitOptions {
            folder: node.clone(),
            name: "athens".into(),
            address: "athens.example.org:7401".into(),
            listen: None,
            state: None,
            evidence_readers: Vec::new(),
        };
        let member = init(&options, fairpost::now()).unwrap();
        let card = std::fs::read_to_string(node.join(CARD)).unwrap();
        let html =
            format!("Content-Type: text/html\r\n\r\n<p>Our card:</p>{}", card.replace('\n', "<br>\r\n"));
        let utf16: Vec<u8> = format!("\u{FEFF}{card}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for file in [html.into_bytes(), utf16] {
            std::fs::write(&saved, file).unwrap();
            assert_eq!(read_card(&saved).unwrap(), member);
        }
    }
}
