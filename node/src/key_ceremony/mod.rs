//! The key ceremony: distributed key generation (DKG), from an approved proposal to this server's key share. It runs
//! before the cluster exists.
//!
//! Members that missed the end fetch the transcript rather than the log: once the leader is gone, there may be no
//! majority left to replicate the log.
//!
//! # Specification
//!
//! The proposal's members run a separate Raft group that orders the messages of [`fairpost_proto::key_ceremony`];
//! [`state_machine`] applies them. Messages are submitted to the leader ([`service`]), which commits the valid ones.
//! Each server takes its next step whenever the log changes ([`participant`]), and persists its secrets in a file
//! ([`state_file`]). A leader that does not commit valid messages is replaced ([`leader_liveness_probe`]).
//!
//! Once the genesis has its threshold signature, the server writes its share, the transcript and the trust file, in
//! this order, and destroys its state file ([`install_key_files`]). It is then a cluster member, and serves the
//! transcript to members that missed the end. A server that is given a different proposal before it has a transcript
//! destroys the old ceremony's state and starts over.
//!
//! # Relies on
//!
//! - Raft for ordering only. [`fairpost_proto::key_ceremony`] describes what a Byzantine leader can do.
//! - Synced writes being durable.
//!
//! # Guarantees
//!
//! - A server that is killed at any step resumes with the same messages (end-to-end test
//!   `every_node_is_killed_at_every_step_and_the_ceremony_completes`).
//! - A share is used only after it has matched the commitment of a signed genesis (`install_key_files`).
//! - The ceremony's secret state is destroyed before the server joins the cluster (`install_key_files`).

pub(crate) mod install_key_files;
pub(crate) mod leader_liveness_probe;
pub(crate) mod leader_timeout;
pub(crate) mod participant;
pub(crate) mod peers;
pub(crate) mod service;
pub(crate) mod state_file;
pub mod state_machine;
#[cfg(test)]
pub(crate) mod testing;
mod transcript;

use std::path::PathBuf;

use fairpost_proto::armor;
use fairpost_proto::ids::KeyId;
use fairpost_proto::key_ceremony::{self, Kind, Transcript, TranscriptError};

use crate::config::{Config, credential};
use crate::keys;

/// Why this node's ceremony cannot continue. Problems that affect only one attempt are reported in its progress.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: std::io::Error },
    #[error(transparent)]
    Secret(#[from] keys::Error),
    /// The file with the member's secret state is malformed.
    #[error("{path}: {source}")]
    Kept { path: PathBuf, source: key_ceremony::Error },
    #[error("the result of the key ceremony is invalid: {0}")]
    Transcript(#[from] TranscriptError),
    #[error("{path} belongs to a different cluster than the one just created: move it away and restart")]
    OtherTrust { path: PathBuf },
    /// A task has panicked or was cancelled.
    #[error("a key ceremony task failed: {0}")]
    Broken(String),
}

/// The paths of the key ceremony's files in a node's data directory.
#[derive(Clone, Debug)]
pub struct CeremonyFilePaths {
    pub log: PathBuf,
    /// The member's secret state, which must survive restarts during an attempt.
    pub kept: PathBuf,
    /// The ceremony's final transcript. Once this file exists, the ceremony is over.
    pub transcript: PathBuf,
    directory: PathBuf,
}

impl CeremonyFilePaths {
    pub fn new(config: &Config) -> Self {
        let directory = config.data.join("ceremony");
        let file = |name| directory.join(name);
        Self { log: file("log"), kept: file("kept"), transcript: file("transcript"), directory }
    }

    /// Whether the node must run a key ceremony: it has an unfinished one, or it has a proposal but lacks its trust
    /// file or key share.
    pub fn is_due(&self, config: &Config) -> bool {
        if config.joins.is_some() {
            return false;
        }
        let has_key_files = config.trust.exists() && config.share.exists();
        !self.transcript.exists() && (self.directory.exists() || (!has_key_files && config.proposal.exists()))
    }

    /// Whether the transcript shows that this member proved that its key share works, which means that it had one.
    pub(crate) fn had_share(&self, member: KeyId) -> bool {
        let transcript = std::fs::read(&self.transcript).ok();
        let transcript = transcript.and_then(|bytes| Transcript::parse(&bytes).ok());
        transcript.is_some_and(|transcript| {
            let mut messages = transcript.messages().iter();
            messages.any(|message| message.kind() == Kind::Proof && message.author() == member)
        })
    }

    /// Whether the node serves without a key share: the key was generated without it, or the file is lost.
    pub fn is_without_share(&self, config: &Config) -> bool {
        // A systemd credential is visible only to the running server, so its absence proves nothing.
        (self.transcript.exists() || config.joins.is_some())
            && !config.share.exists()
            && !credential::is(&config.share)
    }
}

/// Reads an approved proposal in the armored form that operators exchange.
pub fn read_proposal(
    path: &std::path::Path,
) -> Result<fairpost_proto::proposal_approval::ApprovedProposal, String> {
    let text = armor::text(&std::fs::read(path).map_err(|error| error.to_string())?);
    let bytes = armor::decode(armor::PROPOSAL, &text).map_err(|error| error.to_string())?;
    fairpost_proto::proposal_approval::ApprovedProposal::parse(&bytes).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_share_counts_as_present_while_the_server_is_stopped() {
        let folder = tempfile::tempdir().unwrap();
        let config: Config = toml::from_str("name = 'n1'\nlisten = '127.0.0.1:1'").unwrap();
        let file = |name| folder.path().join(name);
        let config = Config { data: file("data"), share: file("share"), ..config };
        let paths = CeremonyFilePaths::new(&config);
        std::fs::create_dir_all(&paths.directory).unwrap();
        std::fs::write(&paths.transcript, "").unwrap();
        assert!(paths.is_without_share(&config));
        let credential = "/run/credentials/fairpostd@stopped.service/share";
        assert!(!paths.is_without_share(&Config { share: credential.into(), ..config }));
    }
}
