//! Backups of a cluster's evidence: saved from running servers, verified offline, and restored to servers of a later
//! epoch.
//!
//! # Specification
//!
//! A backup is a directory with the cluster's trust file, its certificate `revocations`, the list of its files in
//! `manifest.json` and, for every epoch:
//!
//! | file | content |
//! |---|---|
//! | `EPOCH-FROM.evidence` | a segment (*part*) of the evidence log as [`evidence`] exports it, from leaf `FROM` on |
//! | `EPOCH.verdicts` | the verdicts that are not in the log, if any |
//! | `EPOCH.json` | once the epoch has ended, or has such verdicts: how much of it is saved |
//!
//! A segment starts at the first leaf that lacked its token or votes, so segments overlap, and the longest need not be
//! the last. If a file name is in use, a number is appended.
//!
//! A backup contains no keys, no shares and no server's signing state, so restoring it can't roll a server back.
//! [`restore`](restore()) merges its past epochs into a member's history.
//!
//! # Guarantees
//!
//! - A truncated part, or one from a different log, does not count as part of the backup ([`verify`](verify()); test
//!   `a_repeated_backup_adds_only_new_records`).
//! - A new backup has all epochs, or reports the missing ones (`a_new_backup_has_all_epochs`, `lost_epochs_are_named`).
//! - No member decides what a backup has (`a_backup_asks_every_member`).
//! - Damage costs at most the proofs that it hits, and none that a server has (`a_damaged_file_costs_only_its_proofs`,
//!   `a_save_refills_any_lost_file`).
//! - A restore refuses a backup with an epoch that would not run again (`stale_share_copies_recover_nothing`).
//! - A save checks every digest, but verifies each file's signatures once (`only_a_save_trusts_an_earlier_check`).
//! - Saving deletes no file. An interrupted save resumes on the next run ([`BackupWriter`]).

mod checked_json;
mod contents;
mod download;
mod epoch_alignment;
pub(crate) mod false_erasures;
mod gaps;
mod import;
pub(crate) mod inventory;
mod lost_proofs;
pub(crate) mod mail_outcomes_file;
mod manifest;
mod old_data;
mod proof;
mod render;
mod repair;
mod restore;
mod revocations;
mod rollback;
mod salvage;
mod save;
mod segments;
mod spool;
mod subdirectories;
mod summary;
pub(crate) mod verdict_scan;
mod verify;

use std::io;
use std::path::PathBuf;

use fairpost_node::reconfiguration::joining::STALE_SHARES_ADVICE;
use fairpost_node::store;
use fairpost_proto::evidence_log;
use fairpost_proto::ids::{ClusterId, ExchangeId};

use crate::{evidence, settings};

pub use download::DownloadedFile;
pub use lost_proofs::LostProofs;
pub use mail_outcomes_file::count_unlogged_verdicts;
pub use old_data::OldData;
pub use proof::proof;
pub use render::{listed, saved_lines, table};
pub(crate) use restore::lock_data_directory;
pub use restore::{RestoreSummary, Restored, Tolerance, restore, restore_intact, restore_with};
pub use revocations::{VerifiedRevocations, save_revocations};
pub use save::{BackupWriter, SavedEpoch};
pub(crate) use subdirectories::unmerged;
pub use subdirectories::unmerged_lines;
pub use verify::{EpochBackupReport, Report, VerifiedFile, verify, verify_replacement, verify_with};

/// The directory in a backup for what a cluster has after a rollback. It is a backup of its own.
pub const APART: &str = "diverged";
/// The directory in which version 0.4.0 continued a damaged backup.
pub(crate) const CONTINUED: &str = "continued";
/// The directory in a backup for damaged files that were replaced, or whose loss is acknowledged.
pub(crate) const DAMAGED: &str = "damaged";
/// Ends a report of missing records.
pub const ADVICE: &str = "see docs/operating/runbooks-backup.md#the-job-fails";

/// Why a backup cannot be saved, verified or restored.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file can't be read or written.
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    /// A log segment cannot be parsed.
    #[error("{path}: {source}")]
    Part { path: PathBuf, source: evidence_log::Error },
    /// A file of verdict records is damaged.
    #[error("{path}: {problem}")]
    Records { path: PathBuf, problem: String },
    /// The directory contains no backup.
    #[error("{path} contains no backup: create one with `fairpostctl backup save`")]
    Empty { path: PathBuf },
    /// The backup's trust file cannot be read.
    #[error(transparent)]
    Trust(#[from] settings::Error),
    /// The backup belongs to another cluster.
    #[error(
        "{path} is a backup of cluster {found}, but this cluster is {expected}: use a separate directory for each \
        cluster"
    )]
    OtherCluster {
        /// The backup's trust file.
        path: PathBuf,
        /// This cluster.
        expected: ClusterId,
        /// The backup's cluster.
        found: ClusterId,
    },
    /// The log cannot be downloaded.
    #[error(transparent)]
    Export(#[from] evidence::Error),
    /// The server's log does not continue from the end of the backup.
    #[error("the log of {node} does not continue the one in {path}")]
    OtherLog {
        /// The server.
        node: String,
        /// The last log segment.
        path: PathBuf,
    },
    /// The cluster has less than it has signed before, or contradicts it.
    #[error(
        "the cluster may have been ROLLED BACK, since it does not match what it has signed in this backup: {finding}. \
         Keep {path}, stop all servers, and follow docs/operating/recovery.md#all-servers-were-rolled-back. What the \
         servers have now goes to {path}/{APART}"
    )]
    RolledBack { path: PathBuf, finding: String },
    /// The backup failed verification.
    #[error("the backup failed verification, and nothing was restored: {0}")]
    Invalid(String),
    /// The backup has no epoch earlier than the server's.
    #[error(
        "nothing to restore: the backup has no data from before the current cluster configuration (epoch {epoch}). \
         Only data from earlier configurations is restored; a server replicates current data from its peers"
    )]
    Nothing {
        /// The server's epoch.
        epoch: u32,
    },
    /// The server's data can't be written.
    #[error("{0}; if the server is running, stop it first")]
    Store(#[from] store::Error),
    /// Root would write files that the server can't open.
    #[error(
        "refusing to run as root, because {path} belongs to another user, who could not open files that root \
         creates: run this command as the server's user, with the prefix `runuser -u fairpost --`"
    )]
    OtherUser {
        /// The server's data directory.
        path: PathBuf,
    },
    /// A server's files or answers are of no use.
    #[error("{0}")]
    Server(String),
    /// No longer returned: a save replaces a damaged file.
    #[error("a file of the backup {path} is damaged or unreadable: {problem}")]
    Damaged { path: PathBuf, problem: String },
    /// The backup's trust file is lost, and no other is as new.
    #[error(
        "the backup reaches epoch {epoch}, but its trust file is lost or older, and yours is older too: copy the \
         newest cluster.trust of any operator, server or client to {path}"
    )]
    OldTrust { path: PathBuf, epoch: u32 },
    /// The backup's revocations are damaged or missing.
    #[error(
        "nothing was restored, because the revocations in {path} are lost ({problem}), and stolen keys would work \
         again. Put an intact copy of the file back, or add --accept-lost-revocations and revoke them again"
    )]
    Revocations { path: PathBuf, problem: String },
    /// The directory is a backup's [`APART`].
    #[error(
        "nothing was restored, because {path} has what the servers decided after a rollback. Restore the backup that \
         contains it, and add the later proofs from a server's old data directory with --data"
    )]
    Diverged { path: PathBuf },
    /// The server follows an earlier epoch than the backup's last.
    #[error(
        "nothing was restored: {} has epoch {epoch}, which this server's trust file lacks. Set the server up again \
         with the newest cluster.trust. {STALE_SHARES_ADVICE}",
        path.display()
    )]
    LaterEpoch { path: PathBuf, epoch: u32 },
    /// The backup does not prove a mail's verdict.
    #[error("the backup has no proof of mail {exchange}: {reason}")]
    NoProof { exchange: ExchangeId, reason: String },
}
