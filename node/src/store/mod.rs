//! Persistent storage: one data directory with three RocksDB databases, each written by one thread.
//!
//! # Specification
//!
//! - [`DataDir`] is the data directory. It belongs to one member of one cluster, and to one process at a time.
//! - [`Database`] is one RocksDB with named columns. `log` has Raft's entries and vote, `ledger` the replicated state,
//!   and `witness` everything that this server has signed or promised. They are separate so that each is synced
//!   independently, and so that Raft can never overwrite what this server has signed.
//! - [`Writer`] is a database's only writer, and does group commit: it drains its queue into one batch, syncs once if
//!   any write requires it, and then responds in order.
//!
//! No other module uses RocksDB directly.
//!
//! # Relies on
//!
//! - All writes to `log` and `witness` use [`Durability::Synced`]. Of two unsynced records, only the second might
//!   survive a power cut, which would look like corruption.
//! - A file system that honours `fsync`, and a lock (`flock`) that ends with the process.
//!
//! # Guarantees
//!
//! - A write acknowledged as [`Durability::Synced`] survives a crash of the process or machine ([`Writer::start`]; the
//!   tests of `consensus::log_store` kill it repeatedly).
//! - The operations of one [`WriteOps`] are atomic ([`Database`]).
//! - A database opens without a torn last record, which was never acknowledged ([`Database::open`], test
//!   `a_last_record_of_which_pages_were_never_written_is_dropped`). A gap before later records of the same file is an
//!   error (test `a_gap_before_later_records_is_reported`), and untrusted payload is never
//!   mistaken for a record (test `payload_is_never_mistaken_for_a_record`).
//! - After one failed write nothing more is written ([`Writer::start`], test
//!   `after_a_failed_write_nothing_more_is_written`).
//! - A directory that belongs to another member, cluster or process is not modified ([`DataDir::open`]).
//! - On a full disk the databases open in reserved space ([`DiskReserve`]), and inessential writes are skipped
//!   ([`Ledger::set_write_policy`]).
//! - Corruption that any read or write meets is remembered ([`damage`]).
//! - Block cache and write buffers are bounded, whatever the size of the data ([`MemoryBudget`]).

mod block_cache_bypass;
mod compact_mail_record;
#[cfg(test)]
mod compatibility;
pub mod damage;
mod data_dir;
mod database;
mod disk_reserve;
mod entry_search;
mod error;
mod history;
mod id_pagination;
mod ledger;
mod ledger_truncation;
mod legacy_archive;
pub(crate) mod metrics;
mod options;
mod proved_mail_count;
mod proved_up_to_index;
mod revocations;
mod secure_deletion;
mod snapshot_install;
mod stored_proofs;
pub(crate) mod stored_votes;
mod torn_writes;
mod write_batch;
mod writer;

pub(crate) use block_cache_bypass::without_caching;
pub use data_dir::{DataDir, MemberAndClusterId};
pub(crate) use data_dir::{FORMAT_LEVEL_5, FORMAT_MIGRATED};
pub use database::{ColumnFamilySpec, Database};
pub(crate) use database::{DatabaseScrub, KeyValue, ScanOrder};
pub(crate) use disk_reserve::{DiskReserve, DiskSpace, LowDiskWritePolicy};
pub use error::Error;
pub use history::{
    AppendPolicy, ArchivedEpochMetadata, ArchivedLogEntry, EpochImportStatus, MAX_LINKED_LEDGERS,
    PastEpochStore, StoredVerdictRecord,
};
pub(crate) use history::{DamagedHistory, Salvage, SalvageExtent};
pub(crate) use id_pagination::IdPage;
pub use ledger::{Ledger, LedgerReadView, SnapshotRecord, VerifiedThresholdSignature};
pub(crate) use legacy_archive::LegacyArchive;
pub use options::MemoryBudget;
pub(crate) use secure_deletion::LastSecureDeletion;
pub use snapshot_install::LedgerOpenOptions;
pub(crate) use snapshot_install::{RestoredLedger, StagedLedger};
pub use stored_proofs::{NO_TOKEN, read_stored_proofs};
pub use stored_votes::StoredVotes;
pub(crate) use write_batch::WriteOps;
pub(crate) use writer::Durability;
pub(crate) use writer::WriteBatchSink;
pub use writer::{Writer, WriterHandle};

#[cfg(test)]
pub(crate) use compact_mail_record::pack;

/// One of a node's three databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DatabaseKind {
    /// Raft's entries, vote, and what is committed and purged.
    Log,
    /// All replicated state: exchanges, evidence, and the evidence log.
    Ledger,
    /// Everything that this node has signed or promised, and its quorum certificates. The node's key share is
    /// permanently bound to it.
    Witness,
}

impl DatabaseKind {
    pub(crate) const ALL: [Self; 3] = [Self::Log, Self::Ledger, Self::Witness];

    /// Its name, which is also that of its subdirectory in the data directory.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::Ledger => "ledger",
            Self::Witness => "witness",
        }
    }
}
