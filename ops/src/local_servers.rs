//! Finds a member's servers of all epochs on this machine. The operator passes the one configuration file that the
//! systemd unit uses, and commands find the [directories](directory_layout) of later epochs from there.
//!
//! The configuration file in such a directory holds the settings of the last start. So its path only identifies the
//! epoch, and [`load`] derives the settings from the operator's file, as the next start would.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fairpost_node::config::Config;
use fairpost_node::reconfiguration::directory_layout;
use fairpost_node::reconfiguration::epoch_files::{EpochFilePaths, at_own_epoch};
use fairpost_node::reconfiguration::joining::{self, JoinStage};

use crate::cluster::Cluster;
use crate::node;
use crate::settings::{self, Error};

/// A server's stage in its lifecycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LifecycleStage {
    /// Waiting for its epoch to start.
    Joining,
    /// It has a share, or should have one.
    Serving,
    /// Its epoch has ended, and it no longer runs.
    Retired,
}

/// A member's server of one epoch on this machine.
#[derive(Clone, Debug)]
pub(crate) struct LocalServer {
    /// The path of its configuration file.
    pub path: PathBuf,
    pub stage: LifecycleStage,
}

/// The server with this configuration and those of later epochs, oldest first. An unreadable configuration is still
/// listed, so that the caller can report the error.
pub(crate) fn all(config: &Path) -> Vec<LocalServer> {
    let Ok(member) = Config::load_from_outside(config) else {
        return vec![LocalServer { path: config.to_owned(), stage: LifecycleStage::Serving }];
    };
    let stage = |config: &Config| {
        if EpochFilePaths::new(&config.data).is_retired() {
            LifecycleStage::Retired
        } else if joining::due(config).is_ok_and(|join_stage| !join_stage.is_nothing()) {
            // The server still waits for the change that admits it, or for its epoch to begin.
            LifecycleStage::Joining
        } else {
            LifecycleStage::Serving
        }
    };
    let first = LocalServer { path: config.to_owned(), stage: stage(&member) };
    let later =
        later_epochs(&member).into_iter().map(|(path, config)| LocalServer { path, stage: stage(&config) });
    std::iter::once(first).chain(later).collect()
}

/// The path and the settings of each later epoch, all with the member's own `listen`.
fn later_epochs(member: &Config) -> Vec<(PathBuf, Config)> {
    let mut old_share = member.share.clone();
    let derive = |(_, directory): (u32, PathBuf)| {
        let config = member.for_epoch(&directory, member.listen, &old_share);
        old_share.clone_from(&config.share);
        (directory.join(directory_layout::CONFIG), config)
    };
    directory_layout::later_epochs(&member.data).into_iter().map(derive).collect()
}

/// The settings with which the next start would run `server`, one of the paths that [`all`] lists for `config`.
///
/// # Errors
///
/// If a file can't be read from which the server derives them.
pub fn load(config: &Path, server: &Path) -> Result<Config, Error> {
    let member = Config::load_from_outside(config)?;
    if server == config {
        return Ok(member);
    }
    let derived = later_epochs(&member).into_iter().find(|(path, _)| path == server);
    let (_, derived) = derived.ok_or_else(|| fairpost_node::config::Error::Missing(server.to_owned()))?;
    Ok(Config { listen: listen_address(&member, &server.with_file_name(node::CARD))?, ..derived })
}

/// Where the epoch with this card listens. A start needs the first epoch's trust file even after that has retired.
fn listen_address(member: &Config, card: &Path) -> Result<SocketAddr, Error> {
    let trust = match joining::due(member)? {
        JoinStage::Nothing => settings::own_trust(member)?,
        JoinStage::Change(trust) | JoinStage::Epoch(trust, _) => {
            at_own_epoch(&member.data, trust).map_err(joining::Error::from)?
        }
    };
    let entry = node::read_card(card).map_err(|error| Error::Card(Box::new(error)))?;
    let original_entry = trust.view().member_by_key(entry.key_id());
    let address = original_entry.and_then(|(_, original)| member.listen_address_for(original, &entry));
    address.ok_or_else(|| Error::Stranger {
        name: entry.name,
        trust: member.trust.clone(),
        members: trust.view().members().iter().map(|member| member.name.clone()).collect(),
    })
}

/// The settings with which the next start would run the [`newest`] server.
///
/// # Errors
///
/// As [`newest`] and [`load`].
pub fn load_newest(config: &Path) -> Result<Config, Error> {
    load(config, &newest(config)?)
}

/// Like [`load_newest`], for a caller that needs only the paths, and must work while files are missing.
pub(crate) fn newest_paths(config: &Path) -> Result<Config, Error> {
    let (member, newest) = (Config::load_from_outside(config)?, newest(config)?);
    let derived = later_epochs(&member).into_iter().find(|(path, _)| *path == newest);
    Ok(derived.map_or(member, |(_, config)| config))
}

/// The configurations of the servers that have not retired, oldest first.
///
/// # Errors
///
/// [`Error::Retired`] if there is none.
pub fn running(config: &Path) -> Result<Vec<PathBuf>, Error> {
    let running = all(config).into_iter().filter(|server| server.stage != LifecycleStage::Retired);
    let running: Vec<_> = running.map(|server| server.path).collect();
    if running.is_empty() { Err(Error::Retired { path: config.to_owned() }) } else { Ok(running) }
}

/// Like `running`, but omits a joining server unless there is no other.
///
/// # Errors
///
/// As [`running`].
pub fn serving(config: &Path) -> Result<Vec<PathBuf>, Error> {
    let serving = all(config).into_iter().filter(|server| server.stage == LifecycleStage::Serving);
    let serving: Vec<_> = serving.map(|server| server.path).collect();
    if serving.is_empty() { running(config) } else { Ok(serving) }
}

/// The configuration of the newest server that `serving` returns.
///
/// # Errors
///
/// As [`running`].
pub fn newest(config: &Path) -> Result<PathBuf, Error> {
    Ok(serving(config)?.pop().unwrap_or_else(|| config.to_owned()))
}

/// The configuration of the server's newest epoch, and a client for that epoch's cluster that uses the server's
/// identity key.
///
/// # Errors
///
/// If the server's files can't be read.
pub fn as_member(config: &Path, timeout: Duration) -> Result<(Config, Cluster), Error> {
    let config = load_newest(config)?;
    let cluster = Cluster::open(&config.trust, &config.identity, timeout)?;
    let trust = settings::own_trust(&config)?;
    Ok((config, Cluster { trust, ..cluster }))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use fairpost_fixtures::cluster::trust;
    use fairpost_fixtures::people::signing_key;
    use fairpost_proto::armor;
    use fairpost_proto::cluster_config::Member;
    use fairpost_proto::cose::Signed;
    use fairpost_proto::server_identity_file::NodeCard;

    use super::*;

    #[test]
    fn a_later_epoch_follows_the_owners_file() {
        let root = tempfile::tempdir().unwrap();
        let (config, epoch) = (root.path().join("fairpostd.toml"), root.path().join("data/epochs/1"));
        let trust = trust("post");
        // Below level 3, each epoch has a port of its own.
        let member = Member { address: "127.0.0.1:7411".into(), ..trust.view().members()[0].clone() };
        let card = Signed::sign(NodeCard(member.clone()), member.key_id(), &signing_key(1));
        fs::create_dir_all(&epoch).unwrap();
        fs::write(epoch.join(node::CARD), armor::encode(armor::NODE_CARD, card.bytes())).unwrap();
        fs::write(epoch.join(directory_layout::CONFIG), "key_of_a_newer_version = 1").unwrap();
        fs::write(root.path().join("trust"), fairpost::trust::to_text(&trust)).unwrap();
        EpochFilePaths::new(&root.path().join("data")).put_archived().unwrap();

        let text = "name = 'n1'\nlisten = '127.0.0.2:8401'\ntrust = 'trust'\ntls = 'tls-2027.pem'";
        fs::write(&config, text).unwrap();
        let Config { listen, tls, share, .. } = load_newest(&config).unwrap();
        assert_eq!(listen.to_string(), "127.0.0.2:8411");
        assert_eq!((tls, &share), (root.path().join("tls-2027.pem"), &epoch.join("share.toml")));

        fs::write(&config, text.replace("'trust'", "'absent'")).unwrap();
        assert!(load_newest(&config).unwrap_err().to_string().contains("absent"));
        assert_eq!(newest_paths(&config).unwrap().share, share);
    }
}
