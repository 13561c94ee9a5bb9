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
//! - a delivered snapshot, until its receiver has caught up or stalls (`STILL`); otherwise it would need another
//!   (`what_comes_while_a_snapshot_is_sent_stays_until_its_receiver_has_it`).
//!
//! A receiver that is slower than the log grows, or pretends to be, cannot fill the disk: beyond a multiple of the
//! limit (`HELD`), only as much extra log is kept as it has received.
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
const EVERY: Duration = Duration::from_secs(1);
/// How large the log may grow for the sake of snapshot receivers: a multiple of the retention limit, and a minimum in
/// bytes (the default limit).
const HELD: (u64, u64) = (4, 64 << 20);
/// How long a snapshot's receiver may make no progress before the log is no longer retained for it.
const STILL: Duration = Duration::from_secs(120);
/// How long Raft may take for one step.
const RAFT_STEP_TIME: Duration = Duration::from_secs(60);

/// Lets another reader of this node's log prevent entries from being purged.
pub trait PurgeLimit: Send + Sync + 'static {
    /// The index of the first entry that is still needed.
    ///
    /// # Errors
    ///
    /// If that cannot be determined now. Nothing is purged then.
    fn needed(&self) -> Result<u64, String>;
}

pub struct Options {
    pub consensus: RaftHandle,
    pub needed: Arc<dyn PurgeLimit>,
}

pub struct LogCompactionTask {
    options: Options,
    /// The members that have received a snapshot and are catching up.
    behind: BTreeMap<u64, Behind>,
}

/// A member that has received a snapshot, and gets the rest from the log.
struct Behind {
    /// How many bytes the snapshot had.
    taken: u64,
    /// The last index replicated to it.
    at: Option<u64>,
    since: Instant,
}

impl Behind {
    const fn new(taken: u64, since: Instant) -> Self {
        Self { taken, at: None, since }
    }

    /// Records that the member has the log up to `at`. Returns whether it is still making progress.
    fn comes(&mut self, at: Option<u64>, now: Instant) -> bool {
        if at > self.at {
            (self.at, self.since) = (at, now);
        }
        now.duration_since(self.since) < STILL
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Look {
    Enough,
    /// The log exceeds its limit, but the entries are still needed.
    Needed,
    /// The log was purged up to this index, inclusive.
    Purged(u64),
}

impl LogCompactionTask {
    pub const fn new(options: Options) -> Self {
        Self { options, behind: BTreeMap::new() }
    }

    pub async fn run(mut self, mut stop: watch::Receiver<bool>) {
        // A crash may have come between the last purge and the removal of its files.
        let log = self.options.consensus.inner().log.clone();
        if let Some(last) = log.first_kept().ok().and_then(|first| first.checked_sub(1)) {
            tokio::task::spawn_blocking(move || log.reclaim_space(last));
        }
        loop {
            match self.look().await {
                Ok(look) => debug!(?look, "checked the size of the Raft log"),
                Err(error) => warn!(error, "failed to purge the Raft log"),
            }
            let consensus = &self.options.consensus;
            metrics::log(consensus.inner().log.bytes(), consensus.status().purged_index);
            tokio::select! {
                // A sender that is gone is a node that stops.
                _ = stop.wait_for(|stop| *stop) => return,
                () = sleep_until(ticker::next(EVERY)) => {}
            }
        }
    }

    async fn look(&mut self) -> Result<Look, String> {
        let inner = self.options.consensus.inner();
        // In this order: one that arrives in between is among either.
        let (under_way, arrived, now) = (inner.sending.taken(), inner.sending.arrived(), Instant::now());
        self.behind.extend(arrived.into_iter().map(|(member, taken)| (member, Behind::new(taken, now))));
        // Only a leader knows.
        let have = inner.raft.metrics().borrow().replication.clone().unwrap_or_default();
        self.behind.retain(|member, behind| {
            have.get(member).is_some_and(|last| behind.comes(last.map(|last| last.index), now))
        });
        let Some(surplus) = inner.log.surplus() else { return Ok(Look::Enough) };
        self.behind.retain(|_, behind| behind.at < Some(surplus));
        let held = inner.log.keep().bytes.saturating_mul(HELD.0).max(HELD.1);
        let taken = self.behind.values().map(|behind| behind.taken).chain(under_way);
        let most = taken.reduce(u64::saturating_add).map(|taken| held.saturating_add(taken));
        if most.is_some_and(|most| inner.log.bytes() <= most) {
            return Ok(Look::Needed);
        }
        let Some(applied) = inner.raft.metrics().borrow().last_applied else { return Ok(Look::Needed) };
        let Some(last) = self.options.needed.needed()?.checked_sub(1) else { return Ok(Look::Needed) };
        let to = surplus.min(last).min(applied.index);
        let first = inner.log.first_kept().map_err(|error| error.to_string())?;
        if to < first {
            return Ok(Look::Needed);
        }
        let fail = |error: &dyn std::fmt::Display| error.to_string();
        // Building it syncs the machine, which is why it is built though there may be one that would do.
        let trigger = inner.raft.trigger();
        trigger.snapshot().await.map_err(|error| fail(&error))?;
        let wait = || inner.raft.wait(Some(RAFT_STEP_TIME));
        let far = |index: Option<u64>| index.is_some_and(|index| index >= to);
        let made = wait().metrics(|now| far(now.snapshot.map(|id| id.index)), "a snapshot to be built").await;
        made.map_err(|error| fail(&error))?;
        trigger.purge_log(to).await.map_err(|error| fail(&error))?;
        let purged = wait().metrics(|now| far(now.purged.map(|id| id.index)), "a purged log").await;
        purged.map_err(|error| fail(&error))?;
        Ok(Look::Purged(to))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_held_for_those_who_come_further() {
        let start = Instant::now();
        let mut behind = Behind::new(0, start);
        assert!(behind.comes(Some(7), start + STILL * 2 / 3));
        assert!(behind.comes(Some(7), start + STILL * 4 / 3));
        assert!(behind.comes(Some(8), start + STILL * 5 / 3));
        assert!(!behind.comes(Some(8), start + STILL * 8 / 3));
    }
}
