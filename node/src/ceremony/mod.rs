//! The key ceremony of this node: from an approved proposal to a share, before there is a cluster.
//!
//! Members that missed the end get the transcript and not the log: with the leader gone there may be no majority left that could
//! send them the log.
//!
//! # Specification
//!
//! The members of the proposal keep a log of their own by Raft ([`state_machine`] applies it), in which the messages of
//! [`fairpost_proto::ceremony`] are ordered. Whoever has one for it gives it to the node that leads ([`service`]), which
//! orders it if it counts. Each node does what it has to do as often as the log changes ([`participant`]), and keeps what it
//! must not forget in a file ([`state_file`]). Whoever leads and does not order what counts is replaced ([`leader_probe`]). With the token over the genesis there, it writes its share, the transcript and
//! the trust file, in this order, and destroys what it kept ([`finish`]). From then on it is a node of the cluster, and gives
//! the transcript to members that missed the end. A node that is given another proposal before there is a transcript begins anew:
//! it destroys what it has of the ceremony for the old one.
//!
//! # Relies on
//!
//! - Raft for one order, and for nothing else: what a false leader can do is in [`fairpost_proto::ceremony`].
//! - The folder keeps what was synced.
//!
//! # Guarantees
//!
//! - A node that was killed at any step goes on from there with the same messages (end-to-end test
//!   `every_node_is_killed_at_every_step_of_the_ceremony`).
//! - A share is used only after it matched the commitment of a genesis that bears its token (`finish`).
//! - What a member keeps during the ceremony is gone before it serves as a node of the cluster (`finish`).

pub mod finish;
pub mod state_file;
pub(crate) mod leader_timeout;
pub mod state_machine;
pub mod participant;
pub mod peers;
pub mod service;
#[cfg(test)]
pub(crate) mod testing;
mod transcript;
pub mod leader_probe;

use std::path::PathBuf;

use fairpost_proto::armor;
use fairpost_proto::ceremony::{self, Kind, Transcript, TranscriptError};
use fairpost_proto::ids::KeyId;

use crate::config::{Config, credential};
use crate::keys;

/// Why this node's ceremony can't go on. What hinders only an attempt is in its progress.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    #[error(transparent)]
    Secret(#[from] keys::Error),
    #[error("{path}: {source}")]
    Kept { path: PathBuf, source: ceremony::Error },
    #[error("the result of the key ceremony is invalid: {0}")]
    Transcript(#[from] TranscriptError),
    #[error("{path} belongs to a different cluster than the one just created: move it away and restart")]
    OtherTrust { path: PathBuf },
    #[error("a key ceremony task failed: {0}")]
    Broken(String),
}

/// Where a node's ceremony lies in its data folder.
#[derive(Clone, Debug)]
pub struct Paths {
    pub log: PathBuf,
    /// What the member must not forget during an attempt.
    pub kept: PathBuf,
    /// What is left at the end; as soon as it is there, the ceremony is over.
    pub transcript: PathBuf,
    folder: PathBuf,
}

impl Paths {
    /// In the data folder of this configuration.
    pub fn new(config: &Config) -> Self {
        let folder = config.data.join("ceremony");
        let file = |name| folder.join(name);
        Self { log: file("log"), kept: file("kept"), transcript: file("transcript"), folder }
    }

    /// Whether the node with this configuration has a ceremony before it: it has begun one and not finished it, or has no
    /// trust or share and a proposal to make them from.
    pub fn is_due(&self, config: &Config) -> bool {
        if config.joins.is_some() {
            return false;
        }
        let made = config.trust.exists() && config.share.exists();
        !self.transcript.exists() && (self.folder.exists() || (!made && config.proposal.exists()))
    }

    /// Whether this member has shown in the ceremony that its share works, as the transcript says: then it had one.
    pub fn had_share(&self, member: KeyId) -> bool {
        let transcript = std::fs::read(&self.transcript).ok();
        let transcript = transcript.and_then(|bytes| Transcript::parse(&bytes).ok());
        transcript.is_some_and(|transcript| {
            let mut messages = transcript.messages().iter();
            messages.any(|message| message.kind() == Kind::Proof && message.author() == member)
        })
    }

    /// Whether the node with this configuration serves without a share: the key was made without it, or the file is lost.
    pub fn is_without_share(&self, config: &Config) -> bool {
        // A credential is there for the node alone, and only while it runs.
        (self.transcript.exists() || config.joins.is_some())
            && !config.share.exists()
            && !credential::is(&config.share)
    }
}

/// Reads an approved proposal, as operators pass it around: armored.
pub fn read_proposal(path: &std::path::Path) -> Result<fairpost_proto::approval::ApprovedProposal, String> {
    let text = armor::text(&std::fs::read(path).map_err(|error| error.to_string())?);
    let bytes = armor::decode(armor::PROPOSAL, &text).map_err(|error| error.to_string())?;
    fairpost_proto::approval::ApprovedProposal::parse(&bytes).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_that_is_a_credential_is_one_also_while_the_node_is_stopped() {
        let folder = tempfile::tempdir().unwrap();
        let config: Config = toml::from_str("name = 'n1'\nlisten = '127.0.0.1:1'").unwrap();
        let file = |name| folder.path().join(name);
        let config = Config { data: file("data"), share: file("share"), ..config };
        let paths = Paths::new(&config);
        std::fs::create_dir_all(&paths.folder).unwrap();
        std::fs::write(&paths.transcript, "").unwrap();
        assert!(paths.is_without_share(&config));
        let credential = "/run/credentials/fairpostd@stopped.service/share";
        assert!(!paths.is_without_share(&Config { share: credential.into(), ..config }));
    }
}
