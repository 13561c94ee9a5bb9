//! Replicates the verdicts of all past epochs to every member's [history store](store::PastEpochStore).
//!
//! # Specification
//!
//! | task | file |
//! |---|---|
//! | ask the other members which epochs they have, and learn the newest view | `peers` |
//! | archive this member's ledger after the handover | `archive_own_databases` |
//! | choose a member with a more complete copy of an epoch | `fetch_plan` |
//! | limit the time that each of them gets | `fetch_turns` |
//! | fetch from it, and verify the data | `fetch` |
//! | find the best record of an exchange | `lookup` |
//! | count the verdicts that have no proof | `lost_proofs` |
//! | replace damaged parts | `repair` |
//! | find the time by which evidence is erased | `retention_time` |
//! | enforce retention in the archived ledgers, and bound their number | `archive_cleanup` |
//! | run these tasks, and delete signed statements after the retention period | `service` |
//!
//! # Guarantees
//!
//! - Data from another member is verified before it is stored (e2e test `a_byzantine_source_cannot_spoil_history`).
//! - A member eventually has as many verdicts and proofs as any honest member that it can reach.
//! - An epoch may retire only when a quorum of the current members has a copy, and this member has archived its own
//!   ledger ([`HistoryReplicator::may_retire`]; e2e test `a_lazy_operator_loses_no_mail`).
//!
//! # Details
//!
//! - A member that has fewer verdicts fetches the log that more than `f` members have, and then individual verdicts
//!   from other branches. It switches to another source if one sends invalid or incomplete data, or is slow.
//! - After a fork, equal counts need not mean equal verdicts, so each differing copy is fetched once after a start.
//! - A member answers requests about past epochs from its history, and forwards those that it cannot answer.

mod archive_cleanup;
mod archive_own_databases;
mod fetch;
mod fetch_plan;
mod fetch_turns;
mod lookup;
mod lost_proofs;
pub(crate) mod metrics;
mod peers;
mod repair;
mod retention_time;
mod service;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use fairpost_api::tls::Credentials;
use fairpost_api::v1::{Holding, HoldingState, Holdings};
use fairpost_proto::cluster_config::View;
use fairpost_proto::config_change::Change;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::{KeyId, Timestamp};
use fairpost_proto::trust::Trust;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::host::proof_loss::ProofLoss;
use crate::signing::unlogged_proofs::UnloggedProofs;
use crate::store::{self, DamagedHistory, EpochImportStatus, MemoryBudget, damage};
pub(crate) use archive_own_databases::OpenDatabases;
pub(crate) use archive_own_databases::{entry_of, record_of_leaf};
pub use fetch_plan::completeness;
pub(crate) use fetch_plan::holders;
pub(crate) use peers::Peer;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error(transparent)]
    Witness(#[from] crate::signing::Error),
    #[error(transparent)]
    Files(#[from] crate::reconfiguration::epoch_files::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{}", .0.message())]
    Call(#[from] tonic::Status),
    #[error("{0}")]
    Invalid(String),
    #[error("only {free_mib} MiB of the disk are free")]
    NoRoom { free_mib: u64 },
}

pub(crate) struct Options {
    pub name: String,
    /// The member's first data directory.
    pub data: PathBuf,
    pub memory: MemoryBudget,
    pub key: KeyId,
    pub credentials: Credentials,
    /// The newest trust file that this member knows.
    pub newest: watch::Sender<Arc<Trust>>,
}

/// This member's history of past epochs. Clones share the same state.
#[derive(Clone)]
pub(crate) struct HistoryReplicator(Arc<Inner>);

struct Inner {
    options: Options,
    /// None until there is something to store.
    store: OnceLock<store::PastEpochStore>,
    /// Held while the store is created. Requests read the store meanwhile, and must not wait for the disk.
    creation_lock: Mutex<()>,
    damaged_copies: Mutex<Vec<DamagedHistory>>,
    /// The epochs whose engines run here.
    engines: watch::Sender<BTreeMap<u32, Arc<OpenDatabases>>>,
    peers: watch::Sender<Vec<Peer>>,
    fetch_progress: Mutex<Option<Progress>>,
    /// The epochs whose ledgers were copied after all conditions for retiring were met.
    final_copy_done: Mutex<BTreeSet<u32>>,
    /// The listings that have further pages, by epoch.
    open_listings: Mutex<BTreeMap<u32, UnloggedProofs>>,
    /// What the last scan of the store has found.
    lost_proofs: Mutex<ProofLoss>,
    /// What that scan has covered.
    scanned_counts: Mutex<lost_proofs::UncertifiedCounts>,
    retention_time: Mutex<Timestamp>,
    /// The disaster recovery that this server waits for.
    awaited_recovery: OnceLock<Change>,
}

/// A fetch that is under way.
#[derive(Clone, Copy)]
struct Progress {
    epoch: u32,
    started_at: Instant,
    verdicts_before: u64,
    expected_verdicts: u64,
}

impl HistoryReplicator {
    /// Opens the store if there is one. Corruption does not prevent the start, because the other members have the same
    /// data. Any other error does.
    pub(crate) fn open(options: Options) -> Result<Self, Error> {
        let (data, memory) = (&options.data, &options.memory);
        let exists = damage::exists(&store::PastEpochStore::path(data))?
            || !DamagedHistory::all(data, memory)?.is_empty();
        let store = exists
            .then(|| store::PastEpochStore::open_or_replace(data, memory, &options.name))
            .transpose()?;
        let damaged_copies = Mutex::new(DamagedHistory::all(data, memory)?);
        Ok(Self(Arc::new(Inner {
            options,
            store: store.map(OnceLock::from).unwrap_or_default(),
            creation_lock: Mutex::default(),
            damaged_copies,
            engines: watch::Sender::default(),
            peers: watch::Sender::default(),
            fetch_progress: Mutex::default(),
            final_copy_done: Mutex::default(),
            open_listings: Mutex::default(),
            lost_proofs: Mutex::default(),
            scanned_counts: Mutex::default(),
            retention_time: Mutex::new(Timestamp::EPOCH),
            awaited_recovery: OnceLock::new(),
        })))
    }

    /// The newest trust file that this member knows.
    pub(crate) fn trust(&self) -> Arc<Trust> {
        Arc::clone(&self.0.options.newest.borrow())
    }

    pub(crate) fn store(&self) -> Option<store::PastEpochStore> {
        self.0.store.get().cloned()
    }

    /// The member's first data directory.
    pub(crate) fn data_directory(&self) -> &std::path::Path {
        &self.0.options.data
    }

    fn store_path(&self) -> PathBuf {
        store::PastEpochStore::path(&self.0.options.data)
    }

    pub(crate) fn store_or_create(&self) -> Result<store::PastEpochStore, store::Error> {
        let _guard = self.0.creation_lock.lock();
        if let Some(store) = self.store() {
            return Ok(store);
        }
        let store = store::PastEpochStore::open(&self.0.options.data, &self.0.options.memory)?;
        Ok(self.0.store.get_or_init(|| store).clone())
    }

    pub(crate) fn state(&self, epoch: u32) -> store::ArchivedEpochMetadata {
        self.store().map(|store| store.state(epoch)).unwrap_or_default()
    }

    /// Registers an engine that has started.
    pub(crate) fn add_engine(&self, engine: OpenDatabases) {
        self.0.engines.send_modify(|engines| drop(engines.insert(engine.view.epoch(), Arc::new(engine))));
    }

    pub(crate) fn remove_engine(&self, epoch: u32) {
        self.0.engines.send_modify(|engines| drop(engines.remove(&epoch)));
    }

    /// The epochs that run here, the oldest first.
    pub(crate) fn engines(&self) -> Vec<Arc<OpenDatabases>> {
        self.0.engines.borrow().values().cloned().collect()
    }

    fn engine(&self, epoch: u32) -> Option<Arc<OpenDatabases>> {
        self.0.engines.borrow().get(&epoch).cloned()
    }

    /// The engine of the newest view; none if this member has left, or has not joined yet.
    fn current_engine(&self) -> Option<Arc<OpenDatabases>> {
        self.engine(self.trust().view().epoch())
    }

    /// Stores a verdict that was verified.
    pub(crate) fn put(&self, view: &View, record: VerdictRecord) -> Result<(), store::Error> {
        self.store_or_create()?.put_records(view, vec![record])
    }

    /// A page of the verdicts that an export of this epoch's log lacks, and the next cursor. An epoch that is
    /// `HandingOver` or `InLedger` is listed from its engine. Members never replicate from those states, so none
    /// mistakes that list for a history.
    pub(crate) fn records(
        &self,
        epoch: u32,
        cursor: &[u8],
        max_bytes: usize,
    ) -> Result<(Vec<Vec<u8>>, Vec<u8>), Error> {
        if let Some(engine) = self.engine(epoch)
            && matches!(self.holding(epoch).state(), HoldingState::HandingOver | HoldingState::InLedger)
        {
            let mut listings = self.0.open_listings.lock();
            let open_listing = listings.remove(&epoch).filter(|_| !cursor.is_empty());
            let listing = open_listing.map_or_else(
                || UnloggedProofs::find(&engine.witness, &engine.ledger, self.retention_time()),
                Ok,
            )?;
            let (records, next) = listing.page(&engine.witness, cursor, max_bytes)?;
            if !next.is_empty() {
                listings.insert(epoch, listing);
            }
            return Ok((records, next));
        }
        let page = self.store().map(|store| store.records(epoch, cursor, max_bytes)).transpose();
        Ok(page.inspect_err(|error| self.record_if_corrupt(error))?.unwrap_or_default())
    }

    /// How many verdicts of the epochs before this one are stored; none if the store is damaged.
    pub(crate) fn verdicts_before(&self, epoch: u32) -> Option<u64> {
        let verdicts = (0..epoch).map(|earlier| self.state(earlier).verdicts).sum();
        // If a damaged copy's metadata is unreadable, the number of lost verdicts is unknown.
        let is_unknown = self.0.damaged_copies.lock().iter().any(|copy| copy.contents.is_empty());
        (!is_unknown && !(0..epoch).any(|earlier| self.is_damaged(earlier))).then_some(verdicts)
    }

    /// Whether the epoch just before `epoch` is not archived here yet, or other members have more verdicts of any
    /// earlier one.
    pub(crate) fn is_catching_up(&self, epoch: u32) -> bool {
        (0..epoch).any(|earlier| {
            let own_holding = self.holding(earlier);
            self.lags_behind_peers(&own_holding)
                || earlier + 1 == epoch && own_holding.state() != HoldingState::Archived
        })
    }

    /// Whether at least one honest member has more verdicts of that epoch.
    fn lags_behind_peers(&self, own_holding: &Holding) -> bool {
        let others = self.current_holdings(own_holding.epoch);
        others.iter().filter(|other| other.verdicts > own_holding.verdicts).count()
            > self.trust().view().quorum().f()
    }

    /// Whether current or former members are yet to supply verdicts of this epoch.
    pub(crate) fn expects_more(&self, epoch: u32) -> bool {
        let (verdicts, faults, peers) =
            (self.state(epoch).verdicts, self.trust().view().quorum().f(), self.peers());
        let holdings = peers.iter().filter_map(|peer| Some((peer.member.key_id(), peer.holding(epoch)?)));
        fetch_plan::expects_more(verdicts, holdings, faults)
    }

    /// Whether this epoch runs here, and its state transfer from the previous epoch is complete.
    pub(crate) fn has_complete_closings(&self, epoch: u32) -> bool {
        self.engine(epoch).is_some_and(|engine| engine.hand_over.has_complete_closings())
    }

    /// The summary of its history that this member reports to others.
    pub(crate) fn holdings(&self) -> Holdings {
        let newest_epoch = self.trust().view().epoch();
        let has_taken_over = self.current_engine().is_some_and(|current| current.hand_over.has_taken_over());
        Holdings {
            epochs: (0..newest_epoch).map(|epoch| self.holding(epoch)).collect(),
            newest_epoch,
            has_taken_over,
        }
    }

    /// This member's report of how much it has of a past epoch.
    fn holding(&self, epoch: u32) -> Holding {
        let (stored_state, engine) = (self.state(epoch), self.engine(epoch));
        let fetch_progress = self.0.fetch_progress.lock().filter(|progress| progress.epoch == epoch);
        let state = match (stored_state.completeness, &engine) {
            (EpochImportStatus::Complete, _) if !self.is_damaged(epoch) => HoldingState::Archived,
            (_, Some(engine)) if !engine.has_ended() => HoldingState::HandingOver,
            (_, Some(engine)) if engine.has_all_voted_entries() => HoldingState::InLedger,
            _ if fetch_progress.is_some() => HoldingState::Fetching,
            (EpochImportStatus::Unfinished, _) => HoldingState::Missing,
            _ => HoldingState::Partial,
        };
        let seconds_left = fetch_progress.and_then(|progress| {
            let fetched_verdicts = stored_state
                .verdicts
                .checked_sub(progress.verdicts_before)
                .filter(|fetched_verdicts| *fetched_verdicts > 0)?;
            let remaining_verdicts = progress.expected_verdicts.saturating_sub(stored_state.verdicts);
            Some(
                (progress.started_at.elapsed().as_secs_f64() * remaining_verdicts as f64
                    / fetched_verdicts as f64)
                    .ceil() as u64,
            )
        });
        Holding {
            epoch,
            state: state.into(),
            sequence: stored_state.sequence,
            log_size: stored_state.log_size,
            log_root: stored_state.log_root().as_bytes().to_vec(),
            verdicts: stored_state.verdicts,
            proofs: stored_state.proofs,
            records: stored_state.records,
            expected_verdicts: fetch_progress.map_or(0, |progress| progress.expected_verdicts),
            seconds_left,
            erased: stored_state.erased.iter().copied().map(u32::from).collect(),
            has_log: stored_state.origin.is_some(),
        }
    }

    /// The epochs before this one of which a verdict may be missing here.
    pub(crate) fn missing_epochs(&self, before: u32) -> Vec<u32> {
        let is_missing = |epoch: &u32| {
            let own_holding = self.holding(*epoch);
            own_holding.state() != HoldingState::Archived || self.lags_behind_peers(&own_holding)
        };
        (0..before).filter(is_missing).collect()
    }

    /// Whether the epoch is lost, and this member and a quorum have the part of it that the operators have accepted.
    pub(crate) fn is_loss_accepted(&self, epoch: u32, is_accepted: &impl Fn(&Holding) -> bool) -> bool {
        is_accepted(&self.holding(epoch))
            && fetch_plan::count_remainder_holders(&self.current_holdings(epoch), is_accepted)
                >= self.trust().view().quorum().q()
    }

    /// The other members, and former ones that may still have data, with their latest answers.
    pub(crate) fn peers(&self) -> Vec<Peer> {
        self.0.peers.borrow().clone()
    }

    /// What the current members that answer hold of this epoch, this one included.
    fn current_holdings(&self, epoch: u32) -> Vec<Holding> {
        let own_holding = self.current_engine().map(|_| self.holding(epoch));
        let peers = self.0.peers.borrow();
        let others = peers.iter().filter(|peer| peer.is_current).filter_map(|peer| peer.holding(epoch));
        others.cloned().chain(own_holding).collect()
    }

    fn is_held_by_quorum(&self, epoch: u32) -> bool {
        let (quorum, holdings) = (self.trust().view().quorum(), self.current_holdings(epoch));
        holders(&holdings.iter().collect::<Vec<_>>(), quorum.f()).filter(|holds| *holds).count() >= quorum.q()
    }

    /// Whether no other member needs this epoch's engine any more: a quorum holds the epoch, and all current members
    /// have taken over its open exchanges.
    fn is_replicated(&self, epoch: u32) -> bool {
        let has_taken_over = |peer: &Peer| {
            let holdings = peer.holdings.as_ref();
            holdings.is_some_and(|holdings| holdings.has_taken_over && holdings.newest_epoch >= peer.epoch)
        };
        self.is_held_by_quorum(epoch)
            && self.holdings().has_taken_over
            && self.0.peers.borrow().iter().filter(|peer| peer.is_current).all(has_taken_over)
    }

    /// Whether the engine of this epoch may stop, and its databases be deleted.
    pub(crate) fn may_retire(&self, epoch: u32) -> bool {
        let needs_copy = self.engine(epoch).is_some() && !self.0.final_copy_done.lock().contains(&epoch);
        !needs_copy && self.holding(epoch).state() == HoldingState::Archived && self.is_replicated(epoch)
    }

    /// Whether an engine here still has its share although its epoch has a successor.
    pub(crate) fn has_share_to_erase(&self) -> bool {
        let engines = self.0.engines.borrow();
        engines
            .values()
            .filter_map(|engine| engine.hand_over.next_epoch())
            .any(|next| next.is_agreed && !next.is_share_erased)
    }

    /// Records that this member's key share of the epoch has been erased.
    pub(crate) fn note_erased(&self, epoch: u32) -> Result<(), store::Error> {
        let trust = self.trust();
        let own_member = trust.view_of(epoch).and_then(|view| view.member_by_key(self.0.options.key));
        self.store_or_create()?.note_erased(epoch, own_member.map(|(index, _)| index))
    }
}
