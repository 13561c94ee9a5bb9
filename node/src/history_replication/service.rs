//! The background tasks that keep the history complete.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use fairpost_api::v1::{Holding, HoldingState};
use fairpost_proto::cluster_config::View;
use fairpost_proto::ids::KeyId;
use metrics::counter;
use parking_lot::Mutex;
use tokio::time::sleep;
use tracing::{info, warn};

use super::fetch::PastEpochDownload;
use super::fetch_plan::{self, DownloadSource};
use super::fetch_turns::{FetchTurns, INITIAL_TURN_LENGTH};
use super::repair::SalvagedExtents;
use super::{Error, HistoryReplicator, Peer, Progress};
use crate::host::{background_work, staggered_start};
use crate::store::{DiskSpace, EpochImportStatus, SalvageExtent};

/// The poll interval is a fiftieth of the time since the last change, within these bounds.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(200);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The first and the longest pause before a copy or a fetch is repeated.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(600);
/// Imports leave this much free disk space for the current epoch, or a quarter of a small disk.
const MIN_FREE_DISK_BYTES: u64 = 512 << 20;
const RETENTION_INTERVAL: Duration = Duration::from_secs(1);
/// Dropped evidence is erased from the files within this fraction of the retention period.
const ERASURES_PER_RETENTION_PERIOD: u64 = 30;

/// Exponential backoff, by key.
struct Backoff<K>(BTreeMap<K, (Instant, Duration)>);

impl<K: Ord> Backoff<K> {
    fn has_elapsed(&self, key: &K) -> bool {
        self.0.get(key).is_none_or(|(since, delay)| since.elapsed() >= *delay)
    }

    fn start(&mut self, key: K) {
        let delay = self.0.get(&key).map_or(MIN_BACKOFF, |(_, delay)| (*delay * 2).min(MAX_BACKOFF));
        self.0.insert(key, (Instant::now(), delay));
    }
}

/// The ended epochs whose ledgers this member has tried to archive.
type ArchiveAttempts = Mutex<BTreeSet<u32>>;

/// A member that offers more of an epoch than this one has.
struct Candidate {
    peer: Peer,
    offer: Holding,
    source: DownloadSource,
    /// Whether it counts no more, but may have other verdicts.
    is_fork: bool,
    turn_length: Duration,
}

struct FetchSchedule<'a> {
    archive_attempts: &'a ArchiveAttempts,
    backoff: Backoff<(u32, KeyId)>,
    turns: FetchTurns,
    /// The forked copies that have been fetched since this server's start, by epoch and member.
    merged_forks: BTreeSet<(u32, KeyId)>,
}

impl HistoryReplicator {
    /// Runs all background tasks of the history. Never returns.
    pub(crate) async fn run(self) {
        self.update_peer_list();
        // A member of the first epoch has no history.
        let (mut trust_updates, mut engine_updates) =
            (self.0.options.newest.subscribe(), self.0.engines.subscribe());
        let is_in_first_epoch = self.trust().view().epoch() == 0;
        while trust_updates.borrow_and_update().view().epoch() == 0
            && engine_updates.borrow_and_update().contains_key(&0)
        {
            tokio::select! {
                _ = trust_updates.changed() => {}
                _ = engine_updates.changed() => {}
            }
        }
        if is_in_first_epoch && let Some(first_engine) = self.engine(0) {
            // Spread the load: all members are about to create their stores and connect to each other.
            self.stagger_start(&first_engine.view).await;
        }
        let archive_attempts = ArchiveAttempts::default();
        tokio::select! {
            () = Box::pin(self.poll_continuously()) => {}
            () = Box::pin(self.archive(&archive_attempts)) => {}
            () = Box::pin(self.fetch_and_repair(&archive_attempts)) => {}
            () = Box::pin(self.enforce_retention()) => {}
            () = Box::pin(self.scan_for_lost_proofs()) => {}
            () = Box::pin(self.enforce_linked_retention()) => {}
        }
    }

    async fn stagger_start(&self, view: &View) {
        if let Some((index, _)) = view.member_by_key(self.0.options.key) {
            sleep(staggered_start::delay(index)).await;
        }
    }

    async fn poll_continuously(&self) {
        let mut engine_updates = self.0.engines.subscribe();
        let mut own_holdings = self.holdings();
        let mut last_change_at = Instant::now();
        loop {
            let peers_changed = self.poll_peers().await;
            let history = self.clone();
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || history.follow_hand_overs()).await {
                self.report_error(&error, "failed to record that a cluster configuration (epoch) has ended");
            }
            if peers_changed | (std::mem::replace(&mut own_holdings, self.holdings()) != own_holdings) {
                last_change_at = Instant::now();
            }
            tokio::select! {
                () = sleep((last_change_at.elapsed() / 50).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)) => {}
                _ = engine_updates.changed() => last_change_at = Instant::now(),
            }
        }
    }

    /// Records the erased key shares of past epochs, and ends the epochs whose hand-over is overdue.
    fn follow_hand_overs(&self) -> Result<(), Error> {
        let (trust, now) = (self.trust(), self.retention_time());
        for view in (0..trust.view().epoch()).filter_map(|epoch| trust.view_of(epoch)) {
            // Create the store before the next epoch begins, or pending mails would wait for its creation.
            self.store_or_create()?;
            self.record_erasures(view)?;
            if let Some(engine) = self.engine(view.epoch()) {
                engine.end_if_overdue(self.state(view.epoch()).erased.len(), now)?;
                if engine.witness.is_share_erased() {
                    self.note_erased(view.epoch())?;
                }
            }
        }
        Ok(())
    }

    /// Archives this member's own data. It never waits for a fetch.
    async fn archive(&self, archive_attempts: &ArchiveAttempts) {
        let mut peer_updates = self.0.peers.subscribe();
        let (mut copy_backoff, mut shrink_backoff) = (Backoff(BTreeMap::new()), Backoff(BTreeMap::new()));
        loop {
            for epoch in (0..self.trust().view().epoch()).rev() {
                self.copy_ledger_if_needed(epoch, &mut copy_backoff).await;
            }
            archive_attempts.lock().extend(copy_backoff.0.keys());
            if shrink_backoff.has_elapsed(&()) {
                match self.shrink_linked_ledgers().await {
                    Ok(true) => continue,
                    Ok(false) => {}
                    Err(error) => {
                        shrink_backoff.start(());
                        self.report_error(
                            &error,
                            "failed to merge an archived ledger into the history database",
                        );
                    }
                }
            }
            let _ = peer_updates.changed().await;
        }
    }

    async fn copy_ledger_if_needed(&self, epoch: u32, backoff: &mut Backoff<u32>) {
        let Some(engine) = self.engine(epoch).filter(|engine| engine.has_ended()) else { return };
        let stored_state = self.state(epoch);
        let is_final_copy = self.is_replicated(epoch);
        let may_be_incomplete = stored_state.completeness != EpochImportStatus::Complete
            || stored_state.proved_until < engine.ledger.last();
        let needs_final_copy = is_final_copy && !self.0.final_copy_done.lock().contains(&epoch);
        if !needs_final_copy
            && !(backoff.has_elapsed(&epoch) && (may_be_incomplete || !engine.files.is_copied()))
        {
            return;
        }
        if !backoff.0.contains_key(&epoch) {
            self.stagger_start(&engine.view).await;
        }
        backoff.start(epoch);
        match self.copy_ledger(&engine).await {
            Ok(()) if is_final_copy => drop(self.0.final_copy_done.lock().insert(epoch)),
            Ok(()) => {}
            // Give up on copying a damaged ledger. The epoch still retires only once a complete copy has been fetched.
            Err(_) if is_final_copy && engine.is_damaged() && self.check_disk_space().is_ok() => {
                self.0.final_copy_done.lock().insert(epoch);
            }
            Err(error) => self.report_error(
                &error,
                "failed to archive the records of a previous cluster configuration (epoch)",
            ),
        }
    }

    async fn fetch_and_repair(&self, archive_attempts: &ArchiveAttempts) {
        let mut peer_updates = self.0.peers.subscribe();
        let mut schedule = FetchSchedule {
            archive_attempts,
            backoff: Backoff(BTreeMap::new()),
            turns: FetchTurns::default(),
            merged_forks: BTreeSet::new(),
        };
        let (mut salvaged, mut repair_backoff) = (SalvagedExtents::new(), Backoff(BTreeMap::new()));
        while peer_updates.changed().await.is_ok() {
            loop {
                self.repair_with_backoff(SalvageExtent::UntilDamage, &mut salvaged, &mut repair_backoff)
                    .await;
                let Some(candidate) = self.next_source(&schedule) else { break };
                Box::pin(self.fetch(candidate, &mut schedule)).await;
            }
            self.repair_with_backoff(SalvageExtent::Everything, &mut salvaged, &mut repair_backoff).await;
        }
    }

    async fn repair_with_backoff(
        &self,
        extent: SalvageExtent,
        salvaged: &mut SalvagedExtents,
        backoff: &mut Backoff<()>,
    ) {
        if backoff.has_elapsed(&())
            && let Err(error) = Box::pin(self.repair(extent, salvaged)).await
        {
            backoff.start(());
            self.report_error(&error, "failed to repair the history");
        }
    }

    /// Picks the source with the shortest turn (time limit for its fetch), and among equals the best offer of the
    /// newest epoch.
    fn next_source(&self, schedule: &FetchSchedule<'_>) -> Option<Candidate> {
        self.current_engine()?;
        let (peers, trust, mut candidates) = (self.peers(), self.trust(), Vec::new());
        for epoch in (0..trust.view().epoch()).rev() {
            let (stored_state, offers) = (self.state(epoch), offers(&peers, epoch));
            // Archiving a local ledger is far cheaper than fetching the epoch.
            let awaits_copy = stored_state.completeness != EpochImportStatus::Complete
                && !schedule.archive_attempts.lock().contains(&epoch);
            if self.engine(epoch).is_some_and(|engine| !engine.has_ended() || awaits_copy) {
                continue;
            }
            let holdings = Vec::from_iter(offers.iter().map(|(_, offer)| *offer));
            let sources = fetch_plan::sources(&trust, &stored_state, &holdings);
            let forks = offers.iter().enumerate().filter(|(offer_index, (peer, offer))| {
                sources.iter().all(|source| source.offer_index != *offer_index)
                    && !schedule.merged_forks.contains(&(epoch, peer.member.key_id()))
                    && fetch_plan::may_have_other_verdicts(
                        &stored_state,
                        offer,
                        &holdings,
                        trust.view().quorum().f(),
                    )
            });
            let forks = forks.map(|(offer_index, _)| {
                let completeness = stored_state.completeness;
                (DownloadSource { offer_index, completeness, may_append: false, may_replace: false }, true)
            });
            for (source, is_fork) in sources.iter().map(|source| (*source, false)).chain(forks) {
                let &(peer, offer) = offers.get(source.offer_index)?;
                if schedule.backoff.has_elapsed(&(epoch, peer.member.key_id())) {
                    let turn_length = schedule.turns.length(peer.member.key_id());
                    candidates.push(Candidate {
                        peer: peer.clone(),
                        offer: offer.clone(),
                        source,
                        is_fork,
                        turn_length,
                    });
                }
            }
        }
        candidates.into_iter().min_by_key(|candidate| candidate.turn_length)
    }

    /// Returns when the running fetch has used up its time. A waiting source or a damaged ledger may shorten that time.
    async fn await_end_of_turn(&self, mut turn_length: Duration, schedule: &FetchSchedule<'_>) {
        let started_at = Instant::now();
        while started_at.elapsed() < turn_length {
            sleep(MIN_BACKOFF).await;
            turn_length = self
                .next_source(schedule)
                .map_or(turn_length, |waiting| waiting.turn_length.min(turn_length));
            if self.has_ledger_to_set_aside() {
                turn_length = turn_length.min(INITIAL_TURN_LENGTH);
            }
        }
    }

    async fn fetch(&self, candidate: Candidate, schedule: &mut FetchSchedule<'_>) {
        let Candidate { ref peer, ref offer, source, is_fork, turn_length } = candidate;
        let (epoch, key, trust) = (offer.epoch, peer.member.key_id(), self.trust());
        let (stored_state, Some(view)) = (self.state(epoch), trust.view_of(epoch)) else { return };
        let (started_at, member) = (Instant::now(), &peer.member.name);
        info!(
            epoch,
            member,
            verdicts = offer.verdicts,
            "fetching the history of a past epoch (an earlier cluster configuration) from another member"
        );
        *self.0.fetch_progress.lock() = Some(Progress {
            epoch,
            started_at,
            verdicts_before: stored_state.verdicts,
            expected_verdicts: offer.verdicts,
        });
        let download = async {
            let store = self.store_or_create()?;
            let download =
                PastEpochDownload { history: self, store, trust: self.trust(), view, peer, offer, source };
            if is_fork { download.merge_fork().await } else { download.run().await }
        };
        let result = tokio::select! {
            result = download => Some(result),
            () = self.await_end_of_turn(turn_length, schedule) => None,
        };
        *self.0.fetch_progress.lock() = None;
        if is_fork && matches!(result, Some(Ok(()))) {
            schedule.merged_forks.insert((epoch, key));
        }
        let made_progress = !stored_state.covers(&self.state(epoch));
        match result {
            Some(Ok(())) => schedule.turns.record_finished(key),
            _ => schedule.turns.record_unfinished(key, started_at.elapsed(), made_progress),
        }
        if result.is_none() && made_progress {
            return;
        }
        schedule.backoff.start((epoch, key));
        match result.unwrap_or_else(|| Err(Error::Invalid("it sent no new delivery records in time".into())))
        {
            Ok(()) => info!(
                epoch,
                member,
                "fetched the history of a past epoch (an earlier cluster configuration) from another member"
            ),
            Err(error) => self.report_error(
                &error,
                &format!(
                    "failed to fetch the history of epoch {epoch} (an earlier cluster configuration) from \
                     {member}"
                ),
            ),
        }
    }

    pub(crate) fn check_disk_space(&self) -> Result<(), Error> {
        let DiskSpace { free, all: total } = DiskSpace::of(&self.0.options.data)?;
        if free < MIN_FREE_DISK_BYTES.min(total / 4) {
            Err(Error::NoRoom { free_mib: free >> 20 })
        } else {
            Ok(())
        }
    }

    async fn enforce_retention(&self) {
        let mut last_erased_at = BTreeMap::<u32, Instant>::new();
        loop {
            sleep(RETENTION_INTERVAL).await;
            let (trust, mut work) = (self.trust(), Vec::new());
            let Some(store) = self.store() else { continue };
            for view in (0..trust.view().epoch()).filter_map(|epoch| trust.view_of(epoch)) {
                let (epoch, retention) = (view.epoch(), view.parameters().retention);
                let erase_interval =
                    Duration::from_millis(retention.millis() / ERASURES_PER_RETENTION_PERIOD);
                let is_erasure_due =
                    last_erased_at.get(&epoch).is_none_or(|last| last.elapsed() >= erase_interval);
                if is_erasure_due {
                    last_erased_at.insert(epoch, Instant::now());
                }
                work.push((epoch, retention, is_erasure_due));
            }
            let drop_evidence = async {
                for (epoch, retention, is_erasure_due) in work {
                    let drop_batch = || {
                        let store = store.clone();
                        let now = self.retention_time();
                        background_work::spawn(move || match store.drop_due(epoch, retention, now) {
                            Ok(None) if is_erasure_due => store.erase_dropped(epoch).map(|()| None),
                            dropped => dropped,
                        })
                    };
                    while let Some(dropped) = drop_batch().await?? {
                        counter!("fairpost_evidence_dropped_total").increment(dropped);
                    }
                }
                Ok::<_, Error>(())
            };
            if let Err(error) = drop_evidence.await {
                self.report_error(
                    &error,
                    "failed to delete senders' and recipients' signed evidence whose retention period has ended",
                );
            }
        }
    }

    fn report_error(&self, error: &Error, context: &str) {
        if let Error::Store(error) = error {
            self.record_if_corrupt(error);
        }
        warn!(%error, "{context}");
    }
}

/// What each member has of this epoch, at the address where it has most.
fn offers(peers: &[Peer], epoch: u32) -> Vec<(&Peer, &Holding)> {
    let mut offers: Vec<_> = peers.iter().filter_map(|peer| Some((peer, peer.holding(epoch)?))).collect();
    offers.sort_by_key(|(_, offer)| {
        std::cmp::Reverse((offer.state() == HoldingState::Archived, offer.verdicts))
    });
    let mut seen_members = BTreeSet::new();
    offers.retain(|(peer, _)| seen_members.insert(peer.member.key_id()));
    offers
}
