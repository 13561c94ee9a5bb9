//! Copies local data into the history store: the ledgers of this member's ended epochs, and archives of version
//! 0.1.0-2.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use fairpost_proto::cluster_view::View;
use fairpost_proto::evidence_log::{Ballot, Entry, VerdictRecord};
use fairpost_proto::ids::Timestamp;
use tracing::{error, info};

use super::{Error, Handle, fetch_plan};
use crate::host::background_work;
use crate::ledger::AppliedEntryRecord;
use crate::reconfiguration::epoch_files::EpochFilePaths;
use crate::reconfiguration::handover::EpochHandover;
use crate::signing::vote_tally::Tally;
use crate::signing::{self, verdict_signature_replication};
use crate::store::{
    self, ArchivedLogEntry, EpochImportStatus, Ledger, LegacyArchive, LogExtensionPolicy, StoredVerdictRecord,
};

/// How many entries, leaves or records are written at once, about.
const BATCH: usize = 1024;

/// An epoch whose engine runs here.
pub struct RunningEpochStores {
    pub name: String,
    pub view: Arc<View>,
    pub ledger: Ledger,
    pub witness: signing::Handle,
    pub copies: verdict_signature_replication::Handle,
    pub hand_over: EpochHandover,
    pub files: EpochFilePaths,
}

/// The entry as an evidence log has it.
pub(crate) fn entry_of(tally: &Tally) -> Entry {
    let AppliedEntryRecord { sequence, time, log_size, log_root, leaves, .. } = tally.block().clone();
    let votes = tally
        .votes()
        .map(|counted| Ballot { vote: counted.vote.clone(), leaves: counted.leaves.as_bytes().to_vec() });
    let mut votes: Vec<Ballot> = votes.collect();
    votes.sort_by_key(|ballot| *ballot.vote.signer());
    Entry { sequence, time, log_size, log_root, leaves, votes }
}

/// What the ledger keeps of the leaf at `place`; none if another ledger has taken its place.
pub(crate) fn kept_of(
    ledger: &Ledger,
    tally: &Tally,
    place: usize,
) -> Result<Option<StoredVerdictRecord>, store::Error> {
    let Some(leaf) = tally.block().leaves.get(place) else { return Ok(None) };
    let Some(exchange) = ledger.exchange_in(&leaf.exchange, leaf.round)? else { return Ok(None) };
    Ok(Some(StoredVerdictRecord {
        nro: exchange.dropped.is_none().then_some(exchange.nro),
        evidence: exchange.evidence,
        dropped: exchange.dropped,
        token: ledger.token(&leaf.exchange, leaf.verdict)?.map(|token| token.to_bytes()),
        acknowledgements: tally.acknowledgements(place).cloned().collect(),
    }))
}

impl RunningEpochStores {
    /// Whether the epoch decides nothing any more.
    pub(super) fn is_over(&self) -> bool {
        self.files.is_settled() || self.files.is_retired()
    }

    /// A ledger that lacks entries on which this member has voted was lost, and has not come back.
    pub(super) fn has_whole_ledger(&self) -> bool {
        !self.witness.has_lost_store() && self.witness.voted().is_ok_and(|voted| voted <= self.ledger.last())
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

    /// Entries from this one on, as many as make a batch.
    fn read(&self, from: u64, until: u64) -> Result<Vec<ArchivedLogEntry>, Error> {
        let replaced = || {
            Error::Invalid(
                "a snapshot replaced the ledger (state machine) while it was being archived".into(),
            )
        };
        let (mut entries, mut size) = (Vec::new(), 0);
        for sequence in from..=until {
            let tally = self.witness.tally(&self.ledger.block(sequence)?.ok_or_else(replaced)?)?;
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

    /// Verdicts of branches that this member's log lacks, for which others have handed it the quorum certificate.
    fn handed_over(&self) -> Result<Vec<VerdictRecord>, Error> {
        let mut records = Vec::new();
        for id in self.witness.bundled_exchanges()? {
            records.extend(self.witness.verdict_record(&id)?);
        }
        Ok(records)
    }
}

impl Handle {
    /// Copies what the store lacks of this ledger. Tokens and votes may still arrive, so it can be repeated.
    pub(super) async fn copy_ledger(&self, local: &Arc<RunningEpochStores>) -> Result<(), Error> {
        let history = self.clone();
        let store = tokio::task::spawn_blocking(move || history.store_or_create())
            .await
            .map_err(io::Error::from)??;
        let (epoch, is_whole) = (local.view.epoch(), local.has_whole_ledger());
        local.copies.check_all().await?;
        let (last, before) = (local.ledger.last(), store.state(epoch));
        let size = local.ledger.state().log.size();
        // Behind another member's log the own one may have verdicts anywhere.
        let is_own = before.origin.as_ref() == Some(&local.name);
        let mut next = if is_own { before.proved_until + 1 } else { 1 };
        loop {
            self.check_room()?;
            let (store, local) = (store.clone(), Arc::clone(local));
            let copied = background_work::spawn_for(size, move || {
                let entries = local.read(next, last)?;
                let count = entries.len() as u64;
                store.put_entries(&local.view, LogExtensionPolicy::From(&local.name), entries)?;
                if next + count > last {
                    store.put_records(&local.view, local.handed_over()?)?;
                }
                Ok::<_, Error>(count)
            });
            next += copied.await??;
            if next > last {
                break;
            }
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

    /// Opens the archive of 0.1.0-2 in this data directory, of this epoch's engine, unless it is imported already.
    pub fn add_archive(&self, data: &Path, epoch: u32) {
        let add = || {
            let Some(archive) = LegacyArchive::open(data, &self.0.options.memory)? else { return Ok(()) };
            let (epochs, files) = (archive.epochs()?, EpochFilePaths::new(data));
            if epochs.iter().any(|(archived, _)| archived + 1 == epoch) {
                files.put_before_retired()?;
            }
            let is_stored =
                |(epoch, _): &(u32, u64)| self.state(*epoch).completeness != EpochImportStatus::Unfinished;
            if !files.has_imported(&epochs) || !epochs.iter().all(is_stored) {
                self.0.archives.lock().insert(data.to_owned(), archive);
            }
            Ok::<_, Error>(())
        };
        if let Err(problem) = add() {
            error!(%problem, "cannot read an archive of earlier cluster configurations (epochs); its records will be \
                fetched from the other members");
        }
    }

    /// Whether an archive in this data directory is still needed.
    pub fn needs_archive(&self, data: &Path) -> bool {
        self.0.archives.lock().contains_key(data)
    }

    pub(super) async fn import_archives(&self) -> Result<(), Error> {
        let archives = self.0.archives.lock().clone();
        for (data, archive) in archives {
            let (store, trust) = (self.store_or_create()?, self.trust());
            let mut next = Some(Vec::new());
            while let Some(cursor) = next {
                self.check_room()?;
                let (store, archive, trust) = (store.clone(), archive.clone(), Arc::clone(&trust));
                let imported = background_work::spawn(move || {
                    let (records, next) = archive.records(&cursor, BATCH)?;
                    let mut by_epoch = BTreeMap::<u32, Vec<_>>::new();
                    for record in records {
                        by_epoch.entry(record.epoch).or_default().push(record);
                    }
                    for (epoch, records) in by_epoch {
                        trust.view_of(epoch).map(|view| store.put_records(view, records)).transpose()?;
                    }
                    Ok::<_, store::Error>(next)
                });
                next = match imported.await? {
                    // It would keep its epochs from being fetched.
                    Err(error @ store::Error::Corrupt { .. }) => {
                        self.0.archives.lock().remove(&data);
                        return Err(error.into());
                    }
                    imported => imported?,
                };
            }
            let epochs = archive.epochs()?;
            for (epoch, size) in &epochs {
                store.finish(*epoch, fetch_plan::completeness(&trust, *epoch, *size))?;
            }
            EpochFilePaths::new(&data).put_imported(&epochs)?;
            self.0.archives.lock().remove(&data);
            info!(path = %LegacyArchive::path(&data).display(), "imported the archived records of earlier cluster \
                configurations (epochs) into the history store");
        }
        Ok(())
    }
}
