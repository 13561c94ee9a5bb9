//! Keeps this member's own ledger of a past epoch in the history store without copying it.
//!
//! # Specification
//!
//! A **linked ledger** is a RocksDB checkpoint (hard links) of an ended epoch's ledger and votes, in the directory
//! `epoch-N` of the store. It supplies the log up to [`ArchivedEpochMetadata::linked_until`]. The store's own columns
//! take precedence, and have whatever is merged or appended later.
//!
//! The ledger is its own index for regular entries, which its [summary](crate::store::proved_mail_count) has counted.
//! The caller merges the few irregular ones like those of any other copy.
//!
//! Every lookup searches each linked ledger, and each has threads and files open. So a ledger is copied into the
//! store's columns and deleted if it is small and a later one is linked, or if it is the smallest of more than
//! [`MAX_LINKED_LEDGERS`].
//!
//! # Guarantees
//!
//! - A linked log reads like a copied one (`a_linked_log_equals_a_copied_one`), also while it is being copied
//!   (`surplus_ledgers_are_copied_and_deleted`).
//! - Linking takes no disk space for the verdicts (`linking_shares_the_ledger_files`).
//! - A crash leaves either the link or a directory that [`PastEpochStore::unused_ledgers`] reports.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fairpost_common::directories::sync_directory;
use fairpost_proto::evidence_log::Entry;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{ClusterId, ExchangeId};
use fairpost_proto::merkle::MerkleFrontier;
use fairpost_witness::ledger::{AppliedEntryRecord, MailOutcomeLookup as _, RecordedMailOutcome};

use super::{
    ArchivedEpochMetadata, ArchivedLogEntry, ENTRIES, FRONTIER_INTERVAL, FRONTIERS, INDEX, LEAF_RECORDS,
    Location, PastEpochStore, RECORDS, StoredVerdictRecord, frontier_bytes, key,
};
use crate::store::ledger::records::state_at;
use crate::store::proved_mail_count::{ProofSummary, next_irregular};
use crate::store::{
    DataDir, DatabaseKind, Error, Ledger, LedgerOpenOptions, MemberAndClusterId, MemoryBudget, ScanOrder,
    StoredVotes, WriteOps, damage,
};

pub const MAX_LINKED_LEDGERS: usize = 16;
/// A ledger with fewer leaves is copied in about a second.
const SMALL_LEDGER_LEAVES: u64 = 4096;
/// Linking reconciles the epoch's single records in one write, so with more of them the ledger is copied instead.
const MAX_RECORDS: u64 = 100_000;
/// How many entries and leaves are copied in one write, about.
const COPY_BATCH_SIZE: usize = 1024;
const DIRECTORY_PREFIX: &str = "epoch-";

/// The ledger and the votes of a past epoch. Only retention writes to it.
pub(crate) struct LinkedLedger {
    pub ledger: Ledger,
    pub(super) votes: StoredVotes,
    /// Set if it was opened on a full disk, or a write has failed since.
    is_read_only: Arc<AtomicBool>,
}

impl LinkedLedger {
    fn create(
        path: &Path,
        ledger: &Ledger,
        votes: &StoredVotes,
        memory: &MemoryBudget,
    ) -> Result<Self, Error> {
        let io_error = |error| Error::io(path, &error);
        if path.exists() {
            fs::remove_dir_all(path).map_err(io_error)?;
        }
        drop(data_dir(path)?);
        // Copy the ledger before the votes, so that the copy has all votes that its summary has counted.
        ledger.generation().database.copy_to(&path.join(DatabaseKind::Ledger.name()))?;
        votes.link_to(&path.join(DatabaseKind::Witness.name()), memory)?;
        for directory in path.ancestors().take(2) {
            sync_directory(directory).map_err(io_error)?;
        }
        Self::open(path, memory)
    }

    /// Every lookup needs every linked ledger, so a full disk must not keep one from opening.
    pub(super) fn open(path: &Path, memory: &MemoryBudget) -> Result<Self, Error> {
        match Self::open_as(path, memory, false) {
            Err(Error::DiskFull { .. } | Error::ReadOnly { .. }) => Self::open_as(path, memory, true),
            opened => opened,
        }
    }

    pub(super) fn open_as(path: &Path, memory: &MemoryBudget, read_only: bool) -> Result<Self, Error> {
        let [ledger, votes] =
            [DatabaseKind::Ledger, DatabaseKind::Witness].map(|kind| path.join(kind.name()));
        // RocksDB would silently create an empty database in place of a missing one.
        for database in [&ledger, &votes] {
            if !damage::exists(&database.join("CURRENT"))? {
                return Err(Error::Corrupt {
                    path: path.to_owned(),
                    reason: format!("{} is missing", database.display()),
                });
            }
        }
        let (memory, is_read_only) = (memory.with_few_open_files(), Arc::new(AtomicBool::new(read_only)));
        let has_failed = Arc::clone(&is_read_only);
        let on_fatal = move |_: &Error| has_failed.store(true, Ordering::Relaxed);
        let mut options = LedgerOpenOptions::new(Arc::new(data_dir(path)?), memory.clone(), on_fatal);
        options.is_read_only = read_only;
        Ok(Self {
            ledger: Ledger::open(options)?,
            votes: StoredVotes::open_copy(&votes, &memory)?,
            is_read_only,
        })
    }

    pub(super) fn summary(&self) -> Result<ProofSummary, Error> {
        ProofSummary::read(&self.ledger.generation().database)
    }
}

/// The epoch whose linked ledger should be copied into the store's columns next, to bound the number of links.
fn next_epoch_to_unlink(epochs: &BTreeMap<u32, ArchivedEpochMetadata>) -> Option<u32> {
    let linked_epochs = || epochs.iter().filter(|(_, state)| state.linked_until > 0);
    let (latest, are_too_many) =
        (linked_epochs().next_back()?.0, linked_epochs().count() > MAX_LINKED_LEDGERS);
    let candidates = linked_epochs()
        .filter(|(epoch, state)| are_too_many || state.log_size < SMALL_LEDGER_LEAVES && *epoch < latest);
    // A copy that has begun comes first.
    candidates.min_by_key(|(_, state)| (state.copied_until == 0, state.log_size)).map(|(epoch, _)| *epoch)
}

/// Uses a placeholder owner: the enclosing data directory records the real one.
fn data_dir(path: &Path) -> Result<DataDir, Error> {
    let owner = MemberAndClusterId { node: "history".into(), cluster: ClusterId::new([0; 32]) };
    DataDir::open(path, &owner).map_err(|error| match error {
        Error::NoIdentity { .. } | Error::OtherNode { .. } | Error::OtherCluster { .. } => {
            Error::Corrupt { path: path.to_owned(), reason: error.to_string() }
        }
        other => other,
    })
}

pub(super) fn directory_name(epoch: u32) -> String {
    format!("{DIRECTORY_PREFIX}{epoch}")
}

pub(super) fn epoch_of(directory: &Path) -> Option<u32> {
    directory.file_name()?.to_str()?.strip_prefix(DIRECTORY_PREFIX)?.parse().ok()
}

/// The part of an epoch's log that a linked ledger supplies.
pub(super) struct LinkedLog {
    pub(super) epoch: u32,
    pub(super) last_sequence: u64,
    pub(super) source: Arc<LinkedLedger>,
}

impl LinkedLog {
    pub(super) fn entry(&self, sequence: u64) -> Result<Option<Entry>, Error> {
        let block = self.source.ledger.block(sequence)?.filter(|_| sequence <= self.last_sequence);
        let Some(block) = block else { return Ok(None) };
        let votes = self.source.votes.ballots(&block)?;
        let AppliedEntryRecord { sequence, time, log_size, log_root, leaves, .. } = block;
        Ok(Some(Entry { sequence, time, log_size, log_root, leaves, votes }))
    }

    pub(super) fn leaf_record(&self, leaf: &Leaf) -> Result<Option<StoredVerdictRecord>, Error> {
        StoredVerdictRecord::from_ledger(&self.source.ledger, leaf, self.source.votes.acknowledgements(leaf)?)
    }

    pub(super) fn frontier(&self, sequence: u64) -> Result<MerkleFrontier, Error> {
        Ok(state_at(&self.source.ledger.generation().database, sequence)?.log)
    }

    /// Where the exchange has a leaf in a regular entry: one whose leaves were all proved in the first round.
    pub(super) fn location(&self, exchange: &ExchangeId) -> Result<Option<Location>, Error> {
        let first_round = match self.source.ledger.standing(exchange)? {
            Some(latest) if latest.round > VotingRound::FIRST => self
                .source
                .ledger
                .exchange_in(exchange, VotingRound::FIRST)?
                .as_ref()
                .map(RecordedMailOutcome::from),
            latest => latest,
        };
        let Some(RecordedMailOutcome { sequence, leaf_index, .. }) = first_round else {
            return Ok(None);
        };
        let is_regular = self.skip_regular(sequence)? > sequence;
        let leaf_index = u16::try_from(leaf_index).ok();
        Ok(is_regular.then_some(Location {
            epoch: self.epoch,
            has_certificate: true,
            leaf_index,
            position: sequence,
        }))
    }

    /// The first sequence at or after `from` that is not a regular (fully proved) entry of this log.
    fn skip_regular(&self, from: u64) -> Result<u64, Error> {
        if from > self.last_sequence {
            return Ok(from);
        }
        let irregular = next_irregular(&self.source.ledger.generation().database, from)?;
        Ok(irregular.unwrap_or(u64::MAX).min(self.last_sequence + 1))
    }
}

impl PastEpochStore {
    /// Makes the summarized part of this ledger the epoch's log, unless the store has one. It blocks.
    pub(crate) fn link_ledger(
        &self,
        epoch: u32,
        origin: &str,
        ledger: &Ledger,
        votes: &StoredVotes,
    ) -> Result<(), Error> {
        if !self.may_link(epoch) || ledger.state().log.size() == 0 {
            return Ok(());
        }
        let source = LinkedLedger::create(&self.ledger_path(epoch), ledger, votes, &self.0.memory)?;
        self.attach(epoch, origin, Arc::new(source))
    }

    pub(super) fn may_link(&self, epoch: u32) -> bool {
        let state = self.state(epoch);
        state.origin.is_none()
            && state.records <= MAX_RECORDS
            && !self.0.open_ledgers.lock().contains_key(&epoch)
    }

    pub(super) fn attach(&self, epoch: u32, origin: &str, source: Arc<LinkedLedger>) -> Result<(), Error> {
        let summary = source.summary()?;
        let log = LinkedLog { epoch, last_sequence: summary.last_sequence, source };
        let Some(last) = log.entry(summary.last_sequence)? else { return Ok(()) };
        self.0.open_ledgers.lock().insert(epoch, Arc::clone(&log.source));
        self.update(epoch, |state, ops| {
            if state.origin.is_some() {
                return Ok(());
            }
            self.remove_duplicate_records(&log, state, ops)?;
            state.origin = Some(origin.to_owned());
            state.set_last_entry(&last);
            (state.linked_until, state.copied_until) = (last.sequence, 0);
            state.proved_until = log.skip_regular(1)? - 1;
            state.verdicts += summary.proof_count;
            state.proofs += summary.proof_count;
            Ok(())
        })
    }

    /// Verdicts that were stored singly during the handover must not count twice.
    fn remove_duplicate_records(
        &self,
        log: &LinkedLog,
        state: &mut ArchivedEpochMetadata,
        ops: &mut WriteOps,
    ) -> Result<(), Error> {
        let (from, to) = (key(log.epoch, 0), key(log.epoch, u64::MAX));
        for row in self.0.database.range(RECORDS, &from, Some(&to), ScanOrder::Ascending)? {
            let (key, bytes) = row?;
            let record = self.parse_record(&bytes)?;
            let exchange = record.leaf.exchange;
            if log.location(&exchange)?.is_some() {
                let mut locations = self.locations(&exchange, log.epoch)?;
                locations.retain(|location| location.epoch != log.epoch);
                ops.put(INDEX, exchange.as_bytes(), Location::encode_all(locations)).delete(RECORDS, key);
                state.verdicts -= 1;
                state.records -= 1;
                state.proofs -= u64::from(record.certificate.is_some());
            }
        }
        Ok(())
    }

    /// The first entry from this one on that may lack a token or votes, as far as a linked ledger tells.
    pub(crate) fn skip_regular_entries(&self, epoch: u32, from: u64) -> Result<u64, Error> {
        self.linked_log(epoch)?.map_or(Ok(from), |log| log.skip_regular(from))
    }

    /// The epoch's linked ledger, if it has one. The first call opens it, and blocks.
    pub(crate) fn linked_ledger(&self, epoch: u32) -> Result<Option<Arc<LinkedLedger>>, Error> {
        Ok(self.linked_log(epoch)?.map(|log| log.source))
    }

    /// Closes the linked ledgers that can't be written and are not in use, so that the next access opens them again.
    pub(crate) fn close_read_only_ledgers(&self) {
        let mut open_ledgers = self.0.open_ledgers.lock();
        open_ledgers.retain(|_, ledger| {
            !ledger.is_read_only.load(Ordering::Relaxed) || Arc::strong_count(ledger) > 1
        });
    }

    /// Opens the epoch's linked log. Call it before reading the store's columns: the link is removed as soon as they
    /// have everything.
    pub(super) fn linked_log(&self, epoch: u32) -> Result<Option<LinkedLog>, Error> {
        let mut open_ledgers = self.0.open_ledgers.lock();
        let last_sequence = self.0.epochs.read().get(&epoch).map_or(0, |state| state.linked_until);
        if last_sequence == 0 {
            return Ok(None);
        }
        if let Some(source) = open_ledgers.get(&epoch) {
            return Ok(Some(LinkedLog { epoch, last_sequence, source: Arc::clone(source) }));
        }
        let path = self.ledger_path(epoch);
        let open_result = LinkedLedger::open(&path, &self.0.memory).and_then(|source| {
            if source.summary()?.last_sequence < last_sequence {
                return Err(Error::Corrupt {
                    path,
                    reason: format!("the ledger ends before entry {last_sequence}"),
                });
            }
            Ok(Arc::new(source))
        });
        let source = open_result.inspect_err(damage::note)?;
        open_ledgers.insert(epoch, Arc::clone(&source));
        Ok(Some(LinkedLog { epoch, last_sequence, source }))
    }

    pub(super) fn linked_logs(&self) -> Result<Vec<LinkedLog>, Error> {
        self.linked_epochs().into_iter().filter_map(|epoch| self.linked_log(epoch).transpose()).collect()
    }

    /// The epochs that have a linked ledger.
    pub(crate) fn linked_epochs(&self) -> Vec<u32> {
        self.0
            .epochs
            .read()
            .iter()
            .filter(|(_, state)| state.linked_until > 0)
            .map(|(epoch, _)| *epoch)
            .collect()
    }

    /// The epoch whose ledger should be [copied](Self::copy_linked_entries) next, if any.
    pub(crate) fn surplus_linked_epoch(&self) -> Option<u32> {
        next_epoch_to_unlink(&self.0.epochs.read())
    }

    /// Copies the next entries of a linked ledger into the store's columns, and removes the link after the last one.
    pub(crate) fn copy_linked_entries(&self, epoch: u32) -> Result<(), Error> {
        self.update(epoch, |state, ops| {
            self.check_undamaged(epoch)?;
            let Some(log) = self.linked_log(epoch)? else { return Ok(()) };
            let mut size = 0;
            while state.copied_until < log.last_sequence && size < COPY_BATCH_SIZE {
                let sequence = state.copied_until + 1;
                let ArchivedLogEntry { entry, kept: leaf_records } =
                    self.entry_with_records(epoch, sequence)?;
                // Retention has skipped the entry while it was only in the ledger.
                state.retention.rewind_log(sequence - 1, entry.first());
                ops.put(ENTRIES, key(epoch, sequence), entry.to_bytes());
                if sequence.is_multiple_of(FRONTIER_INTERVAL) {
                    ops.put(FRONTIERS, key(epoch, sequence), frontier_bytes(&log.frontier(sequence)?));
                }
                for ((leaf, leaf_record), index) in entry.leaves.iter().zip(leaf_records).zip(entry.first()..)
                {
                    ops.put(LEAF_RECORDS, key(epoch, index), leaf_record.to_bytes(index));
                    let locations = self.locations(&leaf.exchange, epoch)?;
                    if !locations.is_empty() {
                        ops.put(INDEX, leaf.exchange.as_bytes(), Location::encode_all(locations));
                    }
                }
                (state.copied_until, size) = (sequence, size + 1 + entry.leaves.len());
            }
            if state.copied_until >= log.last_sequence {
                (state.linked_until, state.copied_until) = (0, 0);
            }
            Ok(())
        })
    }

    /// Closes the ledgers that are neither linked nor being read, and returns their directories for deletion. It must
    /// not run concurrently with [`Self::link_ledger`].
    pub(crate) fn unused_ledgers(&self) -> Vec<PathBuf> {
        let (mut open_ledgers, linked) = (self.0.open_ledgers.lock(), self.linked_epochs());
        open_ledgers.retain(|epoch, ledger| linked.contains(epoch) || Arc::strong_count(ledger) > 1);
        let directories = damage::children(self.0.database.path()).unwrap_or_default();
        let epochs = directories.iter().filter_map(|directory| epoch_of(directory));
        let unused = epochs.filter(|epoch| !linked.contains(epoch) && !open_ledgers.contains_key(epoch));
        unused.map(|epoch| self.ledger_path(epoch)).collect()
    }

    pub(crate) fn ledger_path(&self, epoch: u32) -> PathBuf {
        self.0.database.path().join(directory_name(epoch))
    }
}
