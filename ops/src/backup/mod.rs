//! Backups of a cluster's evidence: saved from the servers that run, verified anywhere, and given to servers of a later epoch.
//!
//! # Specification
//!
//! A backup is a directory with the cluster's trust file and, for every epoch:
//!
//! | file | content |
//! |---|---|
//! | `EPOCH-FROM.evidence` | a part of its evidence log as [`evidence`] exports it, from the leaf of this index on |
//! | `EPOCH.verdicts` | its verdicts that are not in the log, if there are any |
//! | `EPOCH.json` | once it has ended: how much is saved of it |
//!
//! A part begins at the first leaf that lacked its token or votes, so parts overlap, and the longest need not be the
//! last. A name that is taken gets a number.
//!
//! No secret is in it: neither keys nor shares, nor what a server has signed. So no server can be set back
//! by it. [`restore`](restore()) merges its past epochs into a member's history.
//!
//! # Guarantees
//!
//! - What a part does not have to its end, or is of another log, is no part of it ([`verify`](verify()); test `a_backup_grows_by_what_is_new`).
//! - A new directory has all epochs, or names those that it lacks (`a_new_backup_has_all_epochs`,
//!   `lost_epochs_are_named`).
//! - A save only adds files. One that is interrupted resumes next time ([`Saver`]).

mod coverage;
mod download;
mod parts;
pub(crate) mod records;
mod restore;
mod save;
mod show;
mod summary;
mod verify;

use std::io;
use std::path::PathBuf;

use fairpost_node::store;
use fairpost_proto::evidence_log;
use fairpost_proto::ids::ClusterId;

use crate::{evidence, settings};

pub use download::NewFile;
pub use parts::{Part, parts};
pub(crate) use restore::take_folder;
pub use restore::{Restored, restore};
pub use save::{Saved, Saver};
pub use show::{listed, saved_lines, table};
pub use verify::{Epoch, Report, Verified, verify};

/// Why a backup is not made or used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file can't be read or written.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// What the system says.
        source: io::Error,
    },
    /// A part does not begin as one.
    #[error("{path}: {source}")]
    Part {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: evidence_log::Error,
    },
    /// A file of verdict records is damaged.
    #[error("{path}: {problem}")]
    Records {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        problem: String,
    },
    /// The folder has no part.
    #[error("{path} has no backup in it: `fairpostctl backup save` makes one")]
    Empty {
        /// The folder.
        path: PathBuf,
    },
    /// The folder's trust file can't be read.
    #[error(transparent)]
    Trust(#[from] settings::Error),
    /// It is of another cluster.
    #[error("{path} is of cluster {found}, and this is {expected}: each cluster needs a folder of its own")]
    OtherCluster {
        /// The backup's trust file.
        path: PathBuf,
        /// This cluster.
        expected: ClusterId,
        /// The backup's.
        found: ClusterId,
    },
    /// The log can't be had.
    #[error(transparent)]
    Export(#[from] evidence::Error),
    /// The server's log does not go on where the backup ends.
    #[error(
        "the log of {node} does not go on where {path} ends: one of them is another one, or went back since. Save into a new folder, and run `fairpostctl audit`"
    )]
    OtherLog {
        /// The server.
        node: String,
        /// The last part.
        path: PathBuf,
    },
    /// Something in it does not hold.
    #[error("the backup does not hold, and nothing was restored: {0}")]
    Invalid(String),
    /// The server is of the epoch that the backup is of.
    #[error(
        "the backup has nothing from before epoch {epoch}, which this server is in. A member gets its own epoch from the others"
    )]
    Nothing {
        /// The server's epoch.
        epoch: u32,
    },
    /// The server's data can't be written.
    #[error("{0}; a server that runs has to be stopped first")]
    Store(#[from] store::Error),
    /// Root would write files that the server can't open.
    #[error("{path} is not root's: run this as the server's user, with `runuser -u fairpost --` in front")]
    OtherUser {
        /// The server's data folder.
        path: PathBuf,
    },
    /// The server's files do not say which epoch it is in.
    #[error("{0}")]
    Server(String),
}
