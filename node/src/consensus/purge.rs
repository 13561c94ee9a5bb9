//! Log compaction: purges entries that are no longer needed.
//!
//! openraft would immediately purge everything that a snapshot covers, so a member that is only slightly behind would
//! need the whole ledger.
//!
//! # Specification
//!
//! The log is purged when it exceeds its size or age limit ([`LogRetention`](super::LogRetention)), but never beyond
//!
//! - what the state machine has applied and synced;
//! - what another component of this server still needs ([`PurgeLimit`]);
//! - a snapshot that is being sent, because its receiver continues from the next entry;
//! - a delivered snapshot, until its receiver has caught up or stalls (`STALL_TIMEOUT`); otherwise it would need
//!   another (`entries_after_a_snapshot_are_retained_for_its_receiver`).
//!
//! A receiver that is slower than the log grows, or pretends to be, cannot fill the disk: beyond a multiple of the
//! limit (`CATCH_UP_RETENTION_FACTOR`), only as much extra log is kept as it has received.
//!
//! A follower that is further behind gets a snapshot.
//!
//! # Guarantees
//!
//! The disk space of purged entries is reclaimed ([`LogStore`](super::LogStore)'s `purge`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::sleep_until;
use tracing::{debug, warn};

use super::{RaftHandle, metrics};
use crate::host::ticker;

/// The interval between checks of the log's size.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How large the log may grow for the sake of snapshot receivers, as a multiple of the retention limit.
const CATCH_UP_RETENTION_FACTOR: u64 = 4;
/// The minimum of that size: the default retention limit.
const MIN_CATCH_UP_BYTES: u64 = 64 << 20;
/// How long a snapshot's receiver may make no progress before the log is no longer retained for it.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// How long Raft may take for one step.
const RAFT_STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// Lets another reader of this node's log prevent entries from being purged.
pub(crate) trait PurgeLimit: Send + Sync + 'static {
    /// The index of the first entry that is still needed.
    ///
    /// # Errors
    ///
    /// If that cannot be determined now. Nothing is purged then.
    fn needed(&self) -> Result<u64, String>;
}

pub(crate) struct Options {
    pub consensus: RaftHandle,
    /// Reports the first entry that other components still need.
    pub needed: Arc<dyn PurgeLimit>,
}

pub(crate) struct LogCompactionTask {
    options: Options,
    /// The members that have received a snapshot and are catching up.
    catching_up: BTreeMap<u64, CatchUpProgress>,
}

/// A member that has received a snapshot, and gets the rest from the log.
struct CatchUpProgress {
    snapshot_bytes: u64,
    /// The last index replicated to it.
    matched_index: Option<u64>,
    last_progress_at: Instant,
}

impl CatchUpProgress {
    const fn new(snapshot_bytes: u64, last_progress_at: Instant) -> Self {
        Self { snapshot_bytes, matched_index: None, last_progress_at }
    }

    /// Records that the member has the log up to `matched_index`. Returns whether it is still making progress.
    fn record_progress(&mut self, matched_index: Option<u64>, now: Instant) -> bool {
        if matched_index > self.matched_index {
            (self.matched_index, self.last_progress_at) = (matched_index, now);
        }
        now.duration_since(self.last_progress_at) < STALL_TIMEOUT
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PurgeOutcome {
    /// The log is within its retention limits.
    Enough,
    /// The log exceeds its limit, but the entries are still needed.
    Needed,
    /// The log was purged up to this index, inclusive.
    Purged(u64),
}

impl LogCompactionTask {
    pub(crate) const fn new(options: Options) -> Self {
        Self { options, catching_up: BTreeMap::new() }
    }

    pub(crate) async fn run(mut self, mut stop: watch::Receiver<bool>) {
        // A crash may have come between the last purge and the removal of its files.
        let log = self.options.consensus.inner().log.clone();
        if let Some(last_purged) = log.first_retained_index().ok().and_then(|first| first.checked_sub(1)) {
            tokio::task::spawn_blocking(move || log.reclaim_space(last_purged));
        }
        loop {
            match self.purge_if_needed().await {
                Ok(outcome) => debug!(look = ?outcome, "checked the size of the Raft log"),
                Err(error) => warn!(error, "failed to purge the Raft log"),
            }
            let consensus = &self.options.consensus;
            metrics::record_log_size(consensus.inner().log.bytes(), consensus.status().purged_index);
            tokio::select! {
                // A dropped sender also means that the node is stopping.
                _ = stop.wait_for(|stop| *stop) => return,
                () = sleep_until(ticker::next(CHECK_INTERVAL)) => {}
            }
        }
    }

    /// Purges the entries beyond the retention limit that nobody needs. The outcome is `Enough` if the log is within
    /// that limit, and `Needed` if the excess must stay.
    async fn purge_if_needed(&mut self) -> Result<PurgeOutcome, String> {
        let inner = self.options.consensus.inner();
        // Read in this order, so that a snapshot that is delivered in between is not missed by both reads.
        let bytes_in_flight = inner.outgoing_snapshots.bytes_in_flight();
        let delivered = inner.outgoing_snapshots.take_delivered();
        let now = Instant::now();
        self.catching_up.extend(
            delivered
                .into_iter()
                .map(|(member, snapshot_bytes)| (member, CatchUpProgress::new(snapshot_bytes, now))),
        );
        // Only a leader has replication progress, so any other node stops tracking the receivers.
        let replication = inner.raft.metrics().borrow().replication.clone().unwrap_or_default();
        self.catching_up.retain(|member, progress| {
            replication
                .get(member)
                .is_some_and(|matched| progress.record_progress(matched.map(|matched| matched.index), now))
        });
        let Some(last_purgeable) = inner.log.last_purgeable() else { return Ok(PurgeOutcome::Enough) };
        self.catching_up.retain(|_, progress| progress.matched_index < Some(last_purgeable));
        let base_bytes =
            inner.log.retention().bytes.saturating_mul(CATCH_UP_RETENTION_FACTOR).max(MIN_CATCH_UP_BYTES);
        let snapshot_bytes =
            self.catching_up.values().map(|progress| progress.snapshot_bytes).chain(bytes_in_flight);
        let max_bytes = snapshot_bytes
            .reduce(u64::saturating_add)
            .map(|snapshot_bytes| base_bytes.saturating_add(snapshot_bytes));
        if max_bytes.is_some_and(|max_bytes| inner.log.bytes() <= max_bytes) {
            return Ok(PurgeOutcome::Needed);
        }
        let Some(applied) = inner.raft.metrics().borrow().last_applied else {
            return Ok(PurgeOutcome::Needed);
        };
        let Some(last_unneeded) = self.options.needed.needed()?.checked_sub(1) else {
            return Ok(PurgeOutcome::Needed);
        };
        let purge_to = last_purgeable.min(last_unneeded).min(applied.index);
        let first_index = inner.log.first_retained_index().map_err(|error| error.to_string())?;
        if purge_to < first_index {
            return Ok(PurgeOutcome::Needed);
        }
        let to_message = |error: &dyn std::fmt::Display| error.to_string();
        // Always build a new snapshot, even if an older one would do, because that syncs the state machine.
        let trigger = inner.raft.trigger();
        trigger.snapshot().await.map_err(|error| to_message(&error))?;
        let wait = || inner.raft.wait(Some(RAFT_STEP_TIMEOUT));
        let reaches_target = |index: Option<u64>| index.is_some_and(|index| index >= purge_to);
        let snapshot_result = wait()
            .metrics(|metrics| reaches_target(metrics.snapshot.map(|id| id.index)), "a snapshot to be built")
            .await;
        snapshot_result.map_err(|error| to_message(&error))?;
        trigger.purge_log(purge_to).await.map_err(|error| to_message(&error))?;
        let purge_result =
            wait().metrics(|metrics| reaches_target(metrics.purged.map(|id| id.index)), "a purged log").await;
        purge_result.map_err(|error| to_message(&error))?;
        Ok(PurgeOutcome::Purged(purge_to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_retained_while_a_receiver_makes_progress() {
        let start = Instant::now();
        let mut progress = CatchUpProgress::new(0, start);
        assert!(progress.record_progress(Some(7), start + STALL_TIMEOUT * 2 / 3));
        assert!(progress.record_progress(Some(7), start + STALL_TIMEOUT * 4 / 3));
        assert!(progress.record_progress(Some(8), start + STALL_TIMEOUT * 5 / 3));
        assert!(!progress.record_progress(Some(8), start + STALL_TIMEOUT * 8 / 3));
    }
}
