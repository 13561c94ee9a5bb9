//! Restricts writes as the disk fills up.
//!
//! # Specification
//!
//! A server keeps a [`DiskReserve`] that nothing else can fill. Its mode depends on the remaining free space, relative
//! to the reserve's size:
//!
//! | free space | accepted writes |
//! |---|---|
//! | at least half | [all](LowDiskWritePolicy::All) |
//! | less | [nothing new](LowDiskWritePolicy::NothingNew): no new exchanges; another server leads if one has space |
//! | less than a quarter | [nothing](LowDiskWritePolicy::Nothing): no replication, only essential writes |
//!
//! In every mode it serves verdicts, proofs, evidence, signature shares and metrics, and it resumes when space is
//! freed. Servers fill at the same rate, so all may reach this point together; then nothing new is decided, but no
//! party is harmed.
//!
//! If the disk fills before this is noticed, a write fails, and the server
//! [restarts](crate::server::StopReason::DiskWasFull) and opens its databases in the reserve. It also restarts when
//! space is freed after a database ran out of it, because RocksDB would not resume compaction.
//!
//! # Guarantees
//!
//! - Rejections use an error that released clients retry ([`crate::members::error::disk_full`]).
//! - The mode has hysteresis: it changes only after free space has moved by a quarter of the reserve
//!   (`the_write_policy_has_hysteresis`).

mod forecast;
pub(crate) mod metrics;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep_until;
use tonic::Status;
use tracing::{error, info, warn};

use crate::consensus;
use crate::host::drain::DrainState;
use crate::host::shutdown::wait_for_shutdown;
use crate::host::ticker;
use crate::members::error as refusal;
use crate::store::{self, Database, DiskReserve, DiskSpace, Ledger, LowDiskWritePolicy};
use forecast::DiskFullForecast;

const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The minimum reserve that a node needs to start on a full disk.
const MIN_RESERVE_BYTES: u64 = 8 << 20;

/// The minimum uptime before a restart because a database ran out of space, since it may run out again.
const MIN_UPTIME_FOR_RESTART: Duration = Duration::from_secs(60);

/// The next write policy, given the current one and the free space outside the reserve.
const fn next_policy(
    current_policy: LowDiskWritePolicy,
    free_bytes: u64,
    reserve: u64,
) -> LowDiskWritePolicy {
    let quarter = reserve / 4;
    let (min_for_all_writes, min_for_replication) = match current_policy {
        LowDiskWritePolicy::All => (2 * quarter, quarter),
        LowDiskWritePolicy::NothingNew => (3 * quarter, quarter),
        LowDiskWritePolicy::Nothing => (3 * quarter, 2 * quarter),
    };
    if free_bytes >= min_for_all_writes {
        LowDiskWritePolicy::All
    } else if free_bytes >= min_for_replication {
        LowDiskWritePolicy::NothingNew
    } else {
        LowDiskWritePolicy::Nothing
    }
}

/// Whether the server may lead again. Low space and a drain each decline leadership, so both must have ended.
pub(crate) fn may_lead(write_policy: LowDiskWritePolicy, drain: &DrainState) -> bool {
    write_policy == LowDiskWritePolicy::All && !drain.is_drained()
}

struct Inner {
    write_policy: watch::Sender<LowDiskWritePolicy>,
    reserve: DiskReserve,
    is_reserve_unsupported: AtomicBool,
    space: Mutex<DiskSpace>,
    forecast: Mutex<DiskFullForecast>,
}

/// The current disk space and write policy. Clones share state.
#[derive(Clone)]
pub(crate) struct DiskSpaceHandle(Arc<Inner>);

impl DiskSpaceHandle {
    /// Measures the free space, and releases most of the reserve if the databases need it. Call this before opening
    /// them.
    pub(crate) fn begin(reserve: DiskReserve) -> Result<Self, store::Error> {
        let space = reserve.space()?;
        if space.free < reserve.bytes() / 2 && reserve.kept() > 0 {
            warn!(
                free_mib = space.free >> 20,
                "the disk is full: using the reserved space to open the databases"
            );
            reserve.release_most()?;
        }
        let write_policy = watch::Sender::default();
        let is_reserve_unsupported = AtomicBool::default();
        let forecast = Mutex::default();
        Ok(Self(Arc::new(Inner {
            write_policy,
            reserve,
            is_reserve_unsupported,
            space: Mutex::new(space),
            forecast,
        })))
    }

    /// Reclaims the reserve before anything else can use the space. Call this once the databases are open.
    pub(crate) fn reclaim_reserve(&self) -> Result<(), store::Error> {
        self.refresh().map(drop)
    }

    /// The writes that the node currently accepts.
    pub(crate) fn write_policy(&self) -> LowDiskWritePolicy {
        *self.0.write_policy.borrow()
    }

    /// Fails if there is too little space to accept new exchanges.
    pub(crate) fn check(&self) -> Result<(), Status> {
        match self.write_policy() {
            LowDiskWritePolicy::All => Ok(()),
            _ => Err(refusal::disk_full()),
        }
    }

    /// Fails if there is too little space even to replicate what others have decided.
    pub(crate) fn check_can_replicate(&self) -> Result<(), Status> {
        match self.write_policy() {
            LowDiskWritePolicy::Nothing => Err(refusal::disk_full()),
            _ => Ok(()),
        }
    }

    /// The time until new exchanges are rejected, at the recent rate of growth. Zero if they already are, and `None` if
    /// the disk is not expected to fill soon.
    pub(crate) fn full_in(&self) -> Option<Duration> {
        match self.write_policy() {
            LowDiskWritePolicy::All => self.0.forecast.lock().time_until(self.0.reserve.bytes() / 2),
            _ => Some(Duration::ZERO),
        }
    }

    /// Whether there is enough of the reserve for another start, after a write has failed.
    pub(crate) fn has_reserve(&self) -> bool {
        self.0.reserve.kept() >= MIN_RESERVE_BYTES
    }

    /// Measures the free space and refills the reserve. Returns the new write policy if it has changed.
    fn refresh(&self) -> Result<Option<LowDiskWritePolicy>, store::Error> {
        let inner = &self.0;
        let previous_policy = self.write_policy();
        if !inner.is_reserve_unsupported.load(Ordering::Relaxed)
            && let Err(error) = inner.reserve.keep()
            && !matches!(error, store::Error::DiskFull { .. })
        {
            warn!(%error, "failed to reserve disk space: this server may not start when the disk is full");
            inner.is_reserve_unsupported.store(true, Ordering::Relaxed);
        }
        let space = inner.reserve.space()?;
        *inner.space.lock() = space;
        inner.forecast.lock().add_sample(Instant::now(), space.free);
        let reserve_shortfall = inner.reserve.bytes().saturating_sub(inner.reserve.kept());
        let reserve_shortfall =
            if inner.is_reserve_unsupported.load(Ordering::Relaxed) { 0 } else { reserve_shortfall };
        let write_policy =
            next_policy(previous_policy, space.free.saturating_sub(reserve_shortfall), inner.reserve.bytes());
        if write_policy == previous_policy {
            return Ok(None);
        }
        inner.write_policy.send_replace(write_policy);
        Ok(Some(write_policy))
    }
}

pub(crate) struct DiskSpaceMonitor {
    pub space: DiskSpaceHandle,
    /// Used to give up leadership while space is low.
    pub consensus: consensus::RaftHandle,
    /// A drained node must keep declining leadership when space is freed.
    pub drain: DrainState,
    /// Receives the write policy, and reports whether the disk accepts writes.
    pub ledger: Ledger,
    pub databases: Vec<Database>,
    pub started: Instant,
    /// Set to request a restart.
    pub fails: watch::Sender<bool>,
}

impl DiskSpaceMonitor {
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) {
        if self.space.write_policy() != LowDiskWritePolicy::All {
            self.apply_policy(self.space.write_policy());
        }
        loop {
            metrics::sample(&self.space);
            tokio::select! {
                () = wait_for_shutdown(&mut stop) => return,
                () = sleep_until(ticker::next(SPACE_CHECK_INTERVAL)) => {}
            }
            let space = self.space.clone();
            // There is no timeout: if the disk hangs, no further check is started.
            match spawn_blocking(move || space.refresh()).await {
                Ok(Ok(Some(write_policy))) => self.apply_policy(write_policy),
                Ok(Ok(None)) => self.restart_if_compaction_failed(),
                Ok(Err(error)) => warn!(%error, "failed to determine the free disk space"),
                // The runtime is shutting down.
                Err(_) => return,
            }
        }
    }

    /// Requests a restart if a database ran out of space, and space is available again.
    fn restart_if_compaction_failed(&self) {
        if self.space.write_policy() != LowDiskWritePolicy::All
            || self.started.elapsed() < MIN_UPTIME_FOR_RESTART
            || *self.fails.borrow()
        {
            return;
        }
        let failures = self.databases.iter().map(Database::failures).fold(self.ledger.failures(), u64::max);
        if failures > 0 {
            warn!(failures, "a database compaction ran out of disk space: restarting");
            self.fails.send_replace(true);
        }
    }

    /// Passes the write policy to the ledger, and declines leadership while writes are restricted.
    fn apply_policy(&self, write_policy: LowDiskWritePolicy) {
        let free_mib = self.space.0.space.lock().free >> 20;
        self.ledger.set_write_policy(write_policy, free_mib);
        match write_policy {
            LowDiskWritePolicy::All => {
                if may_lead(write_policy, &self.drain) {
                    self.consensus.allow_leadership();
                }
                info!(free_mib, "there is enough disk space: accepting new mails");
            }
            LowDiskWritePolicy::NothingNew => {
                self.consensus.decline_leadership(None);
                error!(
                    free_mib,
                    "the disk is almost full: rejecting new mails; free some space, and the server resumes \
                     automatically"
                );
            }
            LowDiskWritePolicy::Nothing => {
                self.consensus.decline_leadership(None);
                error!(
                    free_mib,
                    "the disk is full: replication has stopped; free some space, and the server resumes automatically"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The write policy after each of these amounts of free space.
    fn policies(free: &[u64]) -> Vec<LowDiskWritePolicy> {
        let mut policy = LowDiskWritePolicy::All;
        let change = |free: &u64| {
            policy = next_policy(policy, *free, 100);
            policy
        };
        free.iter().map(change).collect()
    }

    #[test]
    fn the_write_policy_tightens_and_recovers_with_free_space() {
        use LowDiskWritePolicy::{All, Nothing, NothingNew};
        assert_eq!(policies(&[60, 50, 49, 25, 24, 0]), [All, All, NothingNew, NothingNew, Nothing, Nothing]);
        assert_eq!(policies(&[0, 49, 50, 74, 75]), [Nothing, Nothing, NothingNew, NothingNew, All]);
        assert_eq!(policies(&[0, 1000]), [Nothing, All]);
    }

    #[test]
    fn the_write_policy_has_hysteresis() {
        use LowDiskWritePolicy::{All, Nothing, NothingNew};
        assert_eq!(policies(&[49, 51, 49, 74]), [NothingNew; 4]);
        assert_eq!(policies(&[24, 26, 24, 49]), [Nothing; 4]);
        assert_eq!(policies(&[49, 75, 51, 74]), [NothingNew, All, All, All]);
    }

    #[test]
    fn only_an_undrained_server_with_enough_space_may_lead() {
        use LowDiskWritePolicy::{All, Nothing, NothingNew};
        let drain = DrainState::default();
        assert_eq!([All, NothingNew, Nothing].map(|policy| may_lead(policy, &drain)), [true, false, false]);
        drain.set(true);
        assert!(!may_lead(All, &drain));
    }
}
