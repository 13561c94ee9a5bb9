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
use super::fetch_turns::{FIRST_TURN, FetchTurns};
use super::repair::Salvaged;
use super::{Error, HistoryReplicator, Peer, Progress};
use crate::host::{background_work, staggered_start};
use crate::store::{DiskSpace, EpochImportStatus, SalvageExtent};

/// Members are asked after a fiftieth of the time since the last news, within these bounds.
const POLL_SOONEST: Duration = Duration::from_millis(200);
const POLL_LATEST: Duration = Duration::from_secs(5);
/// The first and the longest pause before a copy or a fetch is repeated.
const BACKOFF_FIRST: Duration = Duration::from_secs(1);
const BACKOFF_LONGEST: Duration = Duration::from_secs(600);
/// Imports leave this much free disk space for the current epoch, or a quarter of a small disk.
const SPARE_BYTES: u64 = 512 << 20;
const RETENTION_EVERY: Duration = Duration::from_secs(1);
/// Dropped statements leave the files within this fraction of the retention period.
const ERASURE_FRACTION: u64 = 30;

/// Exponential backoff, by key.
struct Backoff<K>(BTreeMap<K, (Instant, Duration)>);

impl<K: Ord> Backoff<K> {
    fn is_due(&self, key: &K) -> bool {
        self.0.get(key).is_none_or(|(since, pause)| since.elapsed() >= *pause)
    }

    fn start(&mut self, key: K) {
        let pause = self.0.get(&key).map_or(BACKOFF_FIRST, |(_, pause)| (*pause * 2).min(BACKOFF_LONGEST));
        self.0.insert(key, (Instant::now(), pause));
    }
}

/// The ended epochs whose ledgers this member has tried to archive.
type Attempted = Mutex<BTreeSet<u32>>;

/// A member that offers more of an epoch than this one has.
struct Candidate {
    peer: Peer,
    offer: Holding,
    source: DownloadSource,
    turn: Duration,
}

struct Fetches<'a> {
    attempted: &'a Attempted,
    backoff: Backoff<(u32, KeyId)>,
    turns: FetchTurns,
}

impl HistoryReplicator {
    /// It never returns.
    pub async fn run(self) {
        self.list_peers();
        // A member of the first epoch has no history.
        let (mut newest, mut local) = (self.0.options.newest.subscribe(), self.0.local.subscribe());
        let is_in_first_epoch = self.trust().view().epoch() == 0;
        while newest.borrow_and_update().view().epoch() == 0 && local.borrow_and_update().contains_key(&0) {
            tokio::select! {
                _ = newest.changed() => {}
                _ = local.changed() => {}
            }
        }
        if is_in_first_epoch && let Some(first) = self.engine(0) {
            // All members are about to create their stores and connect to each other.
            self.await_turn(&first.view).await;
        }
        let attempted = Attempted::default();
        tokio::select! {
            () = Box::pin(self.poll()) => {}
            () = Box::pin(self.archive(&attempted)) => {}
            () = Box::pin(self.fetch_and_repair(&attempted)) => {}
            () = Box::pin(self.retain()) => {}
            () = Box::pin(self.scan_for_lost_proofs()) => {}
            () = Box::pin(self.retain_in_linked_ledgers()) => {}
        }
    }

    async fn await_turn(&self, view: &View) {
        if let Some((index, _)) = view.member_by_key(self.0.options.key) {
            sleep(staggered_start::delay(index)).await;
        }
    }

    async fn poll(&self) {
        let (mut local, mut own, mut news) = (self.0.local.subscribe(), self.holdings(), Instant::now());
        loop {
            let has_news = self.poll_peers().await;
            let history = self.clone();
            if let Ok(Err(error)) = tokio::task::spawn_blocking(move || history.follow_hand_overs()).await {
                self.warn_of(&error, "failed to record that a cluster configuration (epoch) has ended");
            }
            if has_news | (std::mem::replace(&mut own, self.holdings()) != own) {
                news = Instant::now();
            }
            tokio::select! {
                () = sleep((news.elapsed() / 50).clamp(POLL_SOONEST, POLL_LATEST)) => {}
                _ = local.changed() => news = Instant::now(),
            }
        }
    }

    fn follow_hand_overs(&self) -> Result<(), Error> {
        let (trust, now) = (self.trust(), self.retention_time());
        for view in (0..trust.view().epoch()).filter_map(|epoch| trust.view_of(epoch)) {
            // The next epoch is known before it begins. Pending mails would otherwise wait for the store's creation.
            self.store_or_create()?;
            self.record_erasures(view)?;
            if let Some(local) = self.engine(view.epoch()) {
                local.end_if_overdue(self.state(view.epoch()).erased.len(), now)?;
                if local.witness.is_share_erased() {
                    self.note_erased(view.epoch())?;
                }
            }
        }
        Ok(())
    }

    /// Archives this member's own data. It never waits for a fetch.
    async fn archive(&self, attempted: &Attempted) {
        let mut polled = self.0.peers.subscribe();
        let (mut copies, mut shrinks) = (Backoff(BTreeMap::new()), Backoff(BTreeMap::new()));
        loop {
            if let Err(error) = self.import_archives().await {
                self.warn_of(&error, "failed to import an archive into the history database");
            }
            for epoch in (0..self.trust().view().epoch()).rev() {
                self.copy_if_due(epoch, &mut copies).await;
            }
            attempted.lock().extend(copies.0.keys());
            if shrinks.is_due(&()) {
                match self.shrink_linked_ledgers().await {
                    Ok(true) => continue,
                    Ok(false) => {}
                    Err(error) => {
                        shrinks.start(());
                        self.warn_of(&error, "failed to merge an archived ledger into the history database");
                    }
                }
            }
            let _ = polled.changed().await;
        }
    }

    async fn copy_if_due(&self, epoch: u32, backoff: &mut Backoff<u32>) {
        let Some(local) = self.engine(epoch).filter(|local| local.is_over()) else { return };
        let (stored, is_last) = (self.state(epoch), self.is_replicated(epoch));
        let may_lack =
            stored.completeness != EpochImportStatus::Complete || stored.proved_until < local.ledger.last();
        let is_owed = is_last && !self.0.copied_last.lock().contains(&epoch);
        if !is_owed && !(backoff.is_due(&epoch) && (may_lack || !local.files.is_copied())) {
            return;
        }
        if !backoff.0.contains_key(&epoch) {
            self.await_turn(&local.view).await;
        }
        backoff.start(epoch);
        match self.copy_ledger(&local).await {
            Ok(()) if is_last => drop(self.0.copied_last.lock().insert(epoch)),
            Ok(()) => {}
            // The epoch still retires only once a complete copy has been fetched.
            Err(_) if is_last && local.is_damaged() && self.check_room().is_ok() => {
                self.0.copied_last.lock().insert(epoch);
            }
            Err(error) => self
                .warn_of(&error, "failed to archive the records of a previous cluster configuration (epoch)"),
        }
    }

    async fn fetch_and_repair(&self, attempted: &Attempted) {
        let mut polled = self.0.peers.subscribe();
        let mut fetches =
            Fetches { attempted, backoff: Backoff(BTreeMap::new()), turns: FetchTurns::default() };
        let (mut salvaged, mut repairs) = (Salvaged::new(), Backoff(BTreeMap::new()));
        while polled.changed().await.is_ok() {
            loop {
                self.repair_if_due(SalvageExtent::UntilDamage, &mut salvaged, &mut repairs).await;
                let Some(next) = self.next_source(&fetches) else { break };
                Box::pin(self.fetch(next, &mut fetches)).await;
            }
            self.repair_if_due(SalvageExtent::Everything, &mut salvaged, &mut repairs).await;
        }
    }

    async fn repair_if_due(&self, extent: SalvageExtent, salvaged: &mut Salvaged, backoff: &mut Backoff<()>) {
        if backoff.is_due(&())
            && let Err(error) = Box::pin(self.repair(extent, salvaged)).await
        {
            backoff.start(());
            self.warn_of(&error, "failed to repair the history");
        }
    }

    /// Among sources with equal turns, the best offer of the newest epoch.
    fn next_source(&self, fetches: &Fetches<'_>) -> Option<Candidate> {
        self.current_engine()?;
        let (peers, trust, mut candidates) = (self.peers(), self.trust(), Vec::new());
        for epoch in (0..trust.view().epoch()).rev() {
            let (own, offers) = (self.state(epoch), offers(&peers, epoch));
            // Archiving what is here is far cheaper than fetching it.
            let awaits_copy =
                own.completeness != EpochImportStatus::Complete && !fetches.attempted.lock().contains(&epoch);
            if self.engine(epoch).is_some_and(|local| !local.is_over() || awaits_copy)
                || self.is_in_archive(epoch)
            {
                continue;
            }
            for source in
                fetch_plan::sources(&trust, &own, &Vec::from_iter(offers.iter().map(|(_, offer)| *offer)))
            {
                let &(peer, offer) = offers.get(source.place)?;
                if fetches.backoff.is_due(&(epoch, peer.member.key_id())) {
                    let turn = fetches.turns.length(peer.member.key_id());
                    candidates.push(Candidate { peer: peer.clone(), offer: offer.clone(), source, turn });
                }
            }
        }
        candidates.into_iter().min_by_key(|candidate| candidate.turn)
    }

    async fn turn_over(&self, mut turn: Duration, fetches: &Fetches<'_>) {
        let started = Instant::now();
        while started.elapsed() < turn {
            sleep(BACKOFF_FIRST).await;
            turn = self.next_source(fetches).map_or(turn, |waiting| waiting.turn.min(turn));
            if self.has_ledger_to_set_aside() {
                turn = turn.min(FIRST_TURN);
            }
        }
    }

    async fn fetch(&self, candidate: Candidate, fetches: &mut Fetches<'_>) {
        let Candidate { ref peer, ref offer, source, turn } = candidate;
        let (epoch, key, trust) = (offer.epoch, peer.member.key_id(), self.trust());
        let (own, Some(view)) = (self.state(epoch), trust.view_of(epoch)) else { return };
        let (started, member) = (Instant::now(), &peer.member.name);
        info!(
            epoch,
            member,
            verdicts = offer.verdicts,
            "fetching the history of a past epoch (an earlier cluster configuration) from another member"
        );
        *self.0.fetching.lock() =
            Some(Progress { epoch, started, verdicts_before: own.verdicts, expected: offer.verdicts });
        let fetched = async {
            let store = self.store_or_create()?;
            PastEpochDownload { history: self, store, trust: self.trust(), view, peer, offer, source }
                .run()
                .await
        };
        let fetched = tokio::select! {
            fetched = fetched => Some(fetched),
            () = self.turn_over(turn, fetches) => None,
        };
        *self.0.fetching.lock() = None;
        let has_added = !own.covers(&self.state(epoch));
        match fetched {
            Some(Ok(())) => fetches.turns.finished(key),
            _ => fetches.turns.unfinished(key, started.elapsed(), has_added),
        }
        if fetched.is_none() && has_added {
            return;
        }
        fetches.backoff.start((epoch, key));
        match fetched.unwrap_or_else(|| Err(Error::Invalid("it sent no new delivery records in time".into())))
        {
            Ok(()) => info!(
                epoch,
                member,
                "fetched the history of a past epoch (an earlier cluster configuration) from another member"
            ),
            Err(error) => self.warn_of(
                &error,
                &format!(
                    "failed to fetch the history of epoch {epoch} (an earlier cluster configuration) from \
                     {member}"
                ),
            ),
        }
    }

    pub(crate) fn check_room(&self) -> Result<(), Error> {
        let DiskSpace { free, all } = DiskSpace::of(&self.0.options.data)?;
        if free < SPARE_BYTES.min(all / 4) { Err(Error::NoRoom { free_mib: free >> 20 }) } else { Ok(()) }
    }

    async fn retain(&self) {
        let mut erased = BTreeMap::<u32, Instant>::new();
        loop {
            sleep(RETENTION_EVERY).await;
            let (trust, mut work) = (self.trust(), Vec::new());
            let Some(store) = self.store() else { continue };
            for view in (0..trust.view().epoch()).filter_map(|epoch| trust.view_of(epoch)) {
                let (epoch, retention) = (view.epoch(), view.parameters().retention);
                let every = Duration::from_millis(retention.millis() / ERASURE_FRACTION);
                let erases = erased.get(&epoch).is_none_or(|last| last.elapsed() >= every);
                if erases {
                    erased.insert(epoch, Instant::now());
                }
                work.push((epoch, retention, erases));
            }
            let dropping = async {
                for (epoch, retention, erases) in work {
                    let step = || {
                        let store = store.clone();
                        let now = self.retention_time();
                        background_work::spawn(move || match store.drop_due(epoch, retention, now) {
                            Ok(None) if erases => store.erase_dropped(epoch).map(|()| None),
                            dropped => dropped,
                        })
                    };
                    while let Some(dropped) = step().await?? {
                        counter!("fairpost_evidence_dropped_total").increment(dropped);
                    }
                }
                Ok::<_, Error>(())
            };
            if let Err(error) = dropping.await {
                self.warn_of(
                    &error,
                    "failed to delete senders' and recipients' signed evidence whose retention period has ended",
                );
            }
        }
    }

    fn warn_of(&self, error: &Error, what: &str) {
        if let Error::Store(error) = error {
            self.note_failure(error);
        }
        warn!(%error, "{what}");
    }
}

/// What each member has of this epoch, at the address where it has most.
fn offers(peers: &[Peer], epoch: u32) -> Vec<(&Peer, &Holding)> {
    let mut offers: Vec<_> = peers.iter().filter_map(|peer| Some((peer, peer.holding(epoch)?))).collect();
    offers.sort_by_key(|(_, offer)| {
        std::cmp::Reverse((offer.state() == HoldingState::Archived, offer.verdicts))
    });
    let mut seen = BTreeSet::new();
    offers.retain(|(peer, _)| seen.insert(peer.member.key_id()));
    offers
}
