//! Archives the ledgers of this member's ended epochs in the history store.
//!
//! A ledger is linked, and only its irregular and later entries are copied. So neither time nor disk space depends on
//! its size (e2e test `a_reconfiguration_copies_no_stored_mail`).

#[path = "../compat/history_replication/import_archives.rs"]
mod compat;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{io, iter};

use fairpost_proto::cluster_config::View;
use fairpost_proto::evidence_log::{Entry, VerdictRecord, VoteRecord};
use fairpost_proto::ids::Timestamp;
use tracing::info;

use super::{Error, HistoryReplicator};
use crate::consensus::RaftHandle;
use crate::host::background_work;
use crate::ledger::AppliedEntryRecord;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::reconfiguration::handover::EpochHandover;
use crate::signing::vote_tally::Tally;
use crate::signing::{self, signature_replication};
use crate::store::{
    self, AppendPolicy, ArchivedLogEntry, Database, EpochImportStatus, Ledger, StoredVerdictRecord,
};

/// How many entries, leaves or records are written at once, about.
const BATCH: usize = 1024;

/// An epoch whose engine runs here.
pub struct OpenDatabases {
    pub name: String,
    pub view: Arc<View>,
    pub ledger: Ledger,
    pub log: Database,
    pub raft: RaftHandle,
    /// The last entry on which this member had voted when the engine started.
    pub voted_at_start: u64,
    pub witness: signing::SigningHandle,
    pub copies: signature_replication::ReplicationHandle,
    pub hand_over: EpochHandover,
    pub files: EpochFilePaths,
}

/// Converts a tally to an entry of the evidence log.
pub(crate) fn entry_of(tally: &Tally) -> Entry {
    let AppliedEntryRecord { sequence, time, log_size, log_root, leaves, .. } = tally.block().clone();
    let votes = tally
        .votes()
        .map(|counted| VoteRecord { vote: counted.vote.clone(), leaves: counted.leaves.as_bytes().to_vec() });
    let mut votes: Vec<VoteRecord> = votes.collect();
    votes.sort_by_key(|ballot| *ballot.vote.signer());
    Entry { sequence, time, log_size, log_root, leaves, votes }
}

/// The ledger's record of the leaf at index `place`, or `None` if the ledger has been replaced.
pub(crate) fn kept_of(
    ledger: &Ledger,
    tally: &Tally,
    place: usize,
) -> Result<Option<StoredVerdictRecord>, store::Error> {
    let Some(leaf) = tally.block().leaves.get(place) else { return Ok(None) };
    StoredVerdictRecord::from_ledger(ledger, leaf, tally.acknowledgements(place).cloned().collect())
}

impl OpenDatabases {
    /// The epoch's data directory.
    pub fn directory(&self) -> &Path {
        self.log.path().parent().unwrap_or(Path::new("."))
    }

    /// The Raft log, the ledger and the witness database, or their stand-ins.
    pub(crate) fn databases(&self) -> [Database; 3] {
        [self.log.clone(), self.ledger.database(), self.witness.stored_votes().0]
    }

    pub fn database_paths(&self) -> [PathBuf; 3] {
        self.databases().map(|database| database.original_path())
    }

    /// Whether the ledger or the witness database is.
    pub(super) fn is_damaged(&self) -> bool {
        self.database_paths().iter().skip(1).any(|path| store::damage::reason(path).is_some())
    }

    /// Whether the epoch decides nothing any more.
    pub(super) fn is_over(&self) -> bool {
        self.files.is_settled() || self.files.is_retired()
    }

    /// Whether the ledger is complete. One that lacks entries on which this member has voted was lost and is not
    /// restored yet.
    pub(crate) fn has_whole_ledger(&self) -> bool {
        !self.is_damaged()
            && !self.witness.has_lost_store()
            && self.witness.voted().is_ok_and(|voted| voted <= self.ledger.last())
    }

    /// Ends the epoch for a member that has missed the hand-over, or whose epoch had no quorum for it.
    pub(super) fn end_if_overdue(&self, erased: usize, now: Timestamp) -> Result<(), Error> {
        // An honest member erases its share only after a quorum has settled.
        let is_overdue =
            erased > self.view.quorum().f() || self.hand_over.last_deadline().is_some_and(|it| it < now);
        if is_overdue && !self.is_over() {
            self.files.put_settled()?;
        }
        if self.files.is_settled() && !self.files.is_retired() && !self.witness.is_share_erased() {
            self.witness.erase_share().map_err(|error| Error::Invalid(error.to_string()))?;
        }
        Ok(())
    }

    /// As many of these entries as make a batch.
    fn read(
        &self,
        sequences: impl Iterator<Item = Result<u64, store::Error>>,
    ) -> Result<Vec<ArchivedLogEntry>, Error> {
        let replaced = || {
            Error::Invalid(
                "a snapshot replaced the ledger (state machine) while it was being archived".into(),
            )
        };
        let (mut entries, mut size) = (Vec::new(), 0);
        for sequence in sequences {
            let tally = self.witness.tally(&self.ledger.block(sequence?)?.ok_or_else(replaced)?)?;
            let entry = entry_of(&tally);
            let kept = (0..entry.leaves.len())
                .map(|place| kept_of(&self.ledger, &tally, place)?.ok_or_else(replaced));
            size += entry.leaves.len().max(1);
            entries.push(ArchivedLogEntry { kept: kept.collect::<Result<_, Error>>()?, entry });
            if size >= BATCH {
                break;
            }
        }
        Ok(entries)
    }

    /// Verdicts from forks that this member's log lacks, for which other members have sent it the quorum certificate.
    fn handed_over(&self) -> Result<Vec<VerdictRecord>, Error> {
        let mut records = Vec::new();
        for id in self.witness.bundled_exchanges()? {
            records.extend(self.witness.verdict_record(&id)?);
        }
        Ok(records)
    }
}

async fn link_ledger(store: &store::PastEpochStore, local: &Arc<OpenDatabases>) -> Result<(), Error> {
    let (store, local, votes) = (store.clone(), Arc::clone(local), local.witness.stored_votes());
    local.ledger.summarize_proofs(&votes, local.view.quorum().q(), local.ledger.last()).await?;
    let link = move || store.link_ledger(local.view.epoch(), &local.name, &local.ledger, &votes);
    Ok(background_work::spawn_for(0, link).await??)
}

impl HistoryReplicator {
    /// Archives what the store lacks of this ledger. Tokens and votes may still arrive, so it can be repeated.
    pub(super) async fn copy_ledger(&self, local: &Arc<OpenDatabases>) -> Result<(), Error> {
        let history = self.clone();
        let store = tokio::task::spawn_blocking(move || history.store_or_create())
            .await
            .map_err(io::Error::from)??;
        let (epoch, is_whole) = (local.view.epoch(), local.has_whole_ledger());
        local.copies.check_all().await?;
        self.check_room()?;
        // A link that was damaged has shared its files with this ledger.
        let was_damaged = self.0.set_aside.lock().iter().any(|copy| copy.epoch == Some(epoch));
        if is_whole && !was_damaged && !local.witness.is_rolled_back() && store.state(epoch).origin.is_none()
        {
            link_ledger(&store, local).await?;
        }
        let (last, before) = (local.ledger.last(), store.state(epoch));
        // Behind another member's log the own one may have verdicts anywhere.
        let is_own = before.origin.as_ref() == Some(&local.name);
        let size = local.ledger.state().log.size().saturating_sub(if is_own { before.proofs } else { 0 });
        let mut next = Some(if is_own { before.proved_until + 1 } else { 1 });
        while let Some(from) = next {
            self.check_room()?;
            let (store, local) = (store.clone(), Arc::clone(local));
            let copied = background_work::spawn_for(size, move || {
                let skip = |sequence| {
                    if is_own { store.skip_regular_entries(epoch, sequence) } else { Ok(sequence) }
                };
                let sequences =
                    iter::successors(Some(skip(from)), |before| Some(skip(before.as_ref().ok()? + 1)));
                let entries =
                    local.read(sequences.take_while(|sequence| !matches!(sequence, Ok(it) if *it > last)))?;
                let next = entries.last().map(|read| read.entry.sequence + 1).filter(|next| *next <= last);
                store.put_entries(&local.view, AppendPolicy::From(&local.name), entries)?;
                if next.is_none() {
                    store.put_records(&local.view, local.handed_over()?)?;
                    // The source may be deleted next.
                    store.database().flush_logs()?;
                }
                Ok::<_, Error>(next)
            });
            next = copied.await??;
        }
        if is_whole && (before.completeness != EpochImportStatus::Complete || !local.files.is_copied()) {
            store.finish(epoch, EpochImportStatus::Complete)?;
            local.files.put_copied()?;
            info!(
                epoch,
                verdicts = store.state(epoch).verdicts,
                "archived the records of the previous cluster configuration (epoch) in the history store"
            );
        }
        Ok(())
    }
}
