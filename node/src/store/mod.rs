//! What a node keeps on disk: one data folder with three RocksDB databases, each written by one thread.
//!
//! # Specification
//!
//! - [`DataDir`] is the data folder. It belongs to one node of one cluster, and to one process at a time.
//! - [`Database`] is one RocksDB with named columns. `log` holds Raft's entries and vote, `ledger` all that is
//!   replicated, `witness` all that this node has signed or promised. They are separate so that each is synced
//!   for its own reasons only, and so that Raft can never rewrite what this node has signed.
//! - [`Writer`] is the only one who writes to a database: it drains its queue into one batch, syncs once if
//!   anything in it asked for that, and only then answers, in order.
//!
//! Nothing outside this module names RocksDB.
//!
//! # Relies on
//!
//! - Whoever writes to `log` or `witness` asks for [`Durability::Synced`]: of two records that are not on disk yet, the second could be there
//!   after a power cut without the first, which looks like damage.
//! - A file system that keeps what `fsync` has confirmed, and a lock (`flock`) that ends with the process.
//!
//! # Guarantees
//!
//! - What was answered as [`Durability::Synced`] survives a crash of process or machine ([`Writer::start`];
//!   `consensus::log_store` is killed over and over for it).
//! - The operations of one [`WriteOps`] are on disk together or not at all ([`Database`]).
//! - A database opens without what a power cut kept from being written to its end, which was never answered as synced
//!   ([`Database::open`], test `a_last_record_of_which_pages_were_never_written_is_dropped`). Records that are missing before
//!   others of the same file are not passed over (test `records_that_are_missing_before_others_are_told_and_not_skipped`), and nothing that
//!   others sent is taken for a record (test `what_looks_like_a_record_in_what_others_sent_is_none`).
//! - After one failed write nothing more is written ([`Writer::start`], test
//!   `after_a_failed_write_nothing_more_is_written`).
//! - A folder that belongs to another node, cluster or process is left as it was ([`DataDir::open`]).
//! - On a disk that is full the databases open in the room that was kept for that ([`DiskReserve`]), and what can be done without is not written
//!   ([`Ledger::has_room`]).
//! - Memory for blocks and write buffers is bounded, whatever lies on disk ([`MemoryBudget`]).

mod archive;
#[cfg(test)]
mod compatibility;
mod database;
mod erasure;
mod error;
mod search;
mod data_dir;
mod generation;
mod history;
mod id_pages;
mod ledger;
pub mod metrics;
mod write_batch;
mod packed_exchange;
mod proof_watermark;
mod disk_reserve;
mod revocations;
mod torn_writes;
mod undo;
mod writer;

pub use archive::Archive;
pub use database::{Column, Database, Entries, KeyValue, MemoryBudget, Order, View};
pub use erasure::Erasure;
pub use error::Error;
pub use data_dir::{DataDir, DataDirOwner};
pub use generation::{LedgerLocation, ReadyGeneration, StagingGeneration};
pub use history::{AppendMode, Completeness, EpochState, History, StoredLeaf, LoggedEntry};
pub use id_pages::IdPage;
pub use ledger::{Ledger, Record, Records, RetentionProgress, VerifiedToken};
pub use write_batch::WriteOps;
#[cfg(test)]
pub(crate) use packed_exchange::pack;
pub use disk_reserve::{DiskReserve, DiskSpace, WriteMode};
pub(crate) use writer::Sink;
pub use writer::{Durability, Handle, Writer};

/// Which of a node's three databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Store {
    /// Raft's entries, vote, and what is committed and purged.
    Log,
    /// All replicated state: exchanges, evidence, the evidence log, views.
    Ledger,
    /// All that this node has signed or promised, and the certificates it holds. It lives and dies with the
    /// node's share.
    Witness,
}

impl Store {
    pub const ALL: [Self; 3] = [Self::Log, Self::Ledger, Self::Witness];

    /// Its name, which is also that of its directory in the data folder.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Ledger => "ledger",
            Self::Witness => "witness",
        }
    }
}
