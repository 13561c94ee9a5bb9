//! Archives the ledgers of this member's ended epochs in the history store.
//!
//! A ledger is linked, and only its irregular and later entries are copied. So neither time nor disk space depends on
//! its size (e2e test `a_reconfiguration_copies_no_stored_mail`).

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{io, iter};

use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::{Entry, VerdictRecord, VoteRecord};
use fairpost_proto::ids::Timestamp;
use fairpost_witness::ledger::AppliedEntryRecord;
use fairpost_witness::signing::vote_tally::Tally;
use tracing::info;

use super::{Error, HistoryReplicator};
use crate::consensus::RaftHandle;
use crate::host::background_work;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::reconfiguration::handover::EpochHandover;
use crate::signing::unlogged_proofs::UnloggedProofs;
use crate::signing::{self, signature_replication};
use crate::store::{
    self, AppendPolicy, ArchivedLogEntry, Database, EpochImportStatus, Ledger, StoredVerdictRecord,
};

/// Roughly how many entries, leaves or records are written at once.
const BATCH_SIZE: usize = 1024;

/// An epoch whose engine runs here.
pub(crate) struct OpenDatabases {
    pub name: String,
    pub view: Arc<View>,
    pub ledger: Ledger,
    pub log: Database,
    pub raft: RaftHandle,
    /// The last entry on which this member had voted when the engine started.
    pub voted_at_start: u64,
    pub witness: signing::SigningHandle,
    /// The task that fetches missing tokens and votes from the other members.
    pub copies: signature_replication::ReplicationHandle,
    pub hand_over: EpochHandover,
    pub files: EpochFilePaths,
}

/// Converts a tally to an entry of the evidence log.
pub(crate) fn entry_of(tally: &Tally) -> Entry {
    let AppliedEntryRecord { sequence, time, log_size, log_root, leaves, .. } = tally.block().clone();
    let votes = tally
        .votes()
        .map(|ballot| VoteRecord { vote: ballot.vote.clone(), leaves: ballot.leaves.as_bytes().to_vec() });
    let mut votes: Vec<VoteRecord> = votes.collect();
    votes.sort_by_key(|ballot| *ballot.vote.signer());
    Entry { sequence, time, log_size, log_root, leaves, votes }
}

/// The ledger's record of the leaf at `index`, or `None` if the ledger has been replaced.
pub(crate) fn record_of_leaf(
    ledger: &Ledger,
    tally: &Tally,
    index: usize,
) -> Result<Option<StoredVerdictRecord>, store::Error> {
    let Some(leaf) = tally.block().leaves.get(index) else { return Ok(None) };
    StoredVerdictRecord::from_ledger(ledger, leaf, tally.acknowledgements(index).cloned().collect())
}

impl OpenDatabases {
    /// The epoch's data directory.
    pub(crate) fn directory(&self) -> &Path {
        self.log.path().parent().unwrap_or(Path::new("."))
    }

    /// The Raft log, the ledger and the witness database, or their stand-ins.
    pub(crate) fn databases(&self) -> [Database; 3] {
        [self.log.clone(), self.ledger.database(), self.witness.stored_votes().0]
    }

    pub(crate) fn database_paths(&self) -> [PathBuf; 3] {
        self.databases().map(|database| database.original_path())
    }

    /// Whether the ledger or the witness database is damaged.
    pub(super) fn is_damaged(&self) -> bool {
        self.database_paths().iter().skip(1).any(|path| store::damage::reason(path).is_some())
    }

    /// Whether the epoch decides nothing any more.
    pub(super) fn has_ended(&self) -> bool {
        self.files.is_settled() || self.files.is_retired()
    }

    /// Whether the ledger is complete. One that lacks entries on which this member has voted was lost and is not
    /// restored yet.
    pub(crate) fn has_complete_ledger(&self) -> bool {
        self.is_intact_with_votes_until(self.ledger.last())
    }

    /// Whether each entry on which this member has voted is in its ledger, or was saved by a truncation. A log that an
    /// attacker has stopped never grows back.
    pub(super) fn has_all_voted_entries(&self) -> bool {
        self.is_intact_with_votes_until(self.ledger.last().max(self.witness.truncated_until()))
    }

    fn is_intact_with_votes_until(&self, sequence: u64) -> bool {
        !self.is_damaged()
            && !self.witness.has_lost_store()
            && self.witness.voted().is_ok_and(|last_voted| last_voted <= sequence)
    }

    /// Ends the epoch for a member that has missed the hand-over, or whose epoch had no quorum for it.
    pub(super) fn end_if_overdue(&self, erased_shares: usize, now: Timestamp) -> Result<(), Error> {
        // An honest member erases its share only after a quorum has settled.
        let is_overdue = erased_shares > self.view.quorum().f()
            || self.hand_over.last_deadline().is_some_and(|deadline| deadline < now);
        if is_overdue && !self.has_ended() {
            self.files.put_settled()?;
        }
        if self.files.is_settled() && !self.files.is_retired() && !self.witness.is_share_erased() {
            self.witness.erase_share().map_err(|error| Error::Invalid(error.to_string()))?;
        }
        Ok(())
    }

    /// Reads the entries with these sequences, until they fill a batch.
    fn read_batch(
        &self,
        sequences: impl Iterator<Item = Result<u64, store::Error>>,
    ) -> Result<Vec<ArchivedLogEntry>, Error> {
        let replaced_error = || {
            Error::Invalid(
                "a snapshot replaced the ledger (state machine) while it was being archived".into(),
            )
        };
        let (mut entries, mut size) = (Vec::new(), 0);
        for sequence in sequences {
            let tally = self.witness.tally(&self.ledger.block(sequence?)?.ok_or_else(replaced_error)?)?;
            let entry = entry_of(&tally);
            let records = (0..entry.leaves.len())
                .map(|index| record_of_leaf(&self.ledger, &tally, index)?.ok_or_else(replaced_error));
            size += entry.leaves.len().max(1);
            entries.push(ArchivedLogEntry { kept: records.collect::<Result<_, Error>>()?, entry });
            if size >= BATCH_SIZE {
                break;
            }
        }
        Ok(entries)
    }

    /// Archives the proofs that this member's log lacks.
    fn archive_unlogged_proofs(&self, store: &store::PastEpochStore) -> Result<(), Error> {
        let proofs = UnloggedProofs::find(&self.witness, &self.ledger, Timestamp::EPOCH)?;
        let mut records = proofs.exchanges().filter_map(|id| self.witness.verdict_record(id).transpose());
        loop {
            let batch: Vec<VerdictRecord> = records.by_ref().take(BATCH_SIZE).collect::<Result<_, _>>()?;
            if batch.is_empty() {
                return Ok(());
            }
            store.put_records(&self.view, batch)?;
        }
    }
}

async fn link_ledger(store: &store::PastEpochStore, engine: &Arc<OpenDatabases>) -> Result<(), Error> {
    let (store, engine, votes) = (store.clone(), Arc::clone(engine), engine.witness.stored_votes());
    engine.ledger.summarize_proofs(&votes, engine.view.quorum().q(), engine.ledger.last()).await?;
    let link = move || store.link_ledger(engine.view.epoch(), &engine.name, &engine.ledger, &votes);
    Ok(background_work::spawn_for(0, link).await??)
}

impl HistoryReplicator {
    /// Archives what the store lacks of this ledger. Tokens and votes may still arrive, so it can be repeated.
    pub(super) async fn copy_ledger(&self, engine: &Arc<OpenDatabases>) -> Result<(), Error> {
        let history = self.clone();
        let store = tokio::task::spawn_blocking(move || history.store_or_create())
            .await
            .map_err(io::Error::from)??;
        let epoch = engine.view.epoch();
        let is_complete = engine.has_all_voted_entries();
        engine.copies.check_all().await?;
        self.check_disk_space()?;
        // Do not link again after damage: the damaged link shared its files with this ledger.
        let was_damaged = self.0.damaged_copies.lock().iter().any(|copy| copy.epoch == Some(epoch));
        if is_complete
            && !was_damaged
            && !engine.witness.is_rolled_back()
            && store.state(epoch).origin.is_none()
        {
            link_ledger(&store, engine).await?;
        }
        let (last_sequence, stored_state) = (engine.ledger.last(), store.state(epoch));
        // If the archived log is another member's, the local one may differ anywhere, so all of it is read.
        let is_own_log = stored_state.origin.as_ref() == Some(&engine.name);
        let work_size =
            engine.ledger.state().log.size().saturating_sub(if is_own_log { stored_state.proofs } else { 0 });
        let mut next_sequence = Some(if is_own_log { stored_state.proved_until + 1 } else { 1 });
        while let Some(from) = next_sequence {
            self.check_disk_space()?;
            let (store, engine) = (store.clone(), Arc::clone(engine));
            let copy_task = background_work::spawn_for(work_size, move || {
                let skip_proved_entries = |sequence| {
                    if is_own_log { store.skip_regular_entries(epoch, sequence) } else { Ok(sequence) }
                };
                let sequences = iter::successors(Some(skip_proved_entries(from)), |previous| {
                    Some(skip_proved_entries(previous.as_ref().ok()? + 1))
                });
                let entries =
                    engine.read_batch(sequences.take_while(
                        |sequence| !matches!(sequence, Ok(sequence) if *sequence > last_sequence),
                    ))?;
                let next =
                    entries.last().map(|last| last.entry.sequence + 1).filter(|next| *next <= last_sequence);
                store.put_entries(&engine.view, AppendPolicy::ExtendFrom(&engine.name), entries)?;
                if next.is_none() {
                    engine.archive_unlogged_proofs(&store)?;
                    // Flush now, because the ledger may be deleted next.
                    store.database().flush_logs()?;
                }
                Ok::<_, Error>(next)
            });
            next_sequence = copy_task.await??;
        }
        if is_complete
            && (stored_state.completeness != EpochImportStatus::Complete || !engine.files.is_copied())
        {
            store.finish(epoch, EpochImportStatus::Complete)?;
            engine.files.put_copied()?;
            info!(
                epoch,
                verdicts = store.state(epoch).verdicts,
                "archived the records of the previous cluster configuration (epoch) in the history store"
            );
        }
        Ok(())
    }
}
