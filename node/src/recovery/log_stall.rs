//! Raises an alarm if the log makes no progress although it could.
//!
//! # Specification
//!
//! A Byzantine leader can leave honest members with logs that no [truncation](super::log_fork) repairs. Direct rounds
//! then decide the mails, and only a reconfiguration starts a new log.
//!
//! A member **stalls** while a command is pending or the log has grown, and no quorum signs a longer log. That time
//! counts only while this member is healthy, and a quorum of healthy members answers promptly. The alarm comes after
//! seconds if there is a sign of a fork, and otherwise after minutes.
//!
//! # Guarantees
//!
//! Overload, pauses and outages raise no alarm (`slowness_and_outages_are_no_stall`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use fairpost_proto::cluster_config::View;
use futures::future::join_all;
use metrics::{Unit, describe_gauge, gauge};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep_until, timeout};
use tracing::warn;

use crate::host::conditions::{ConditionKind, Conditions};
use crate::host::shutdown::wait_for_shutdown;
use crate::host::ticker;
use crate::members::PeerRpcClient;
use crate::store::Ledger;
use crate::{consensus, signing};

const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a member is stalled before it probes the others.
const PROBE_AFTER: Duration = Duration::from_secs(2);
/// How long a healthy member takes at most for an answer or a synced write.
const MAX_HEALTHY_LATENCY: Duration = Duration::from_secs(1);
/// How long a member counts as healthy after its self-check. A check may meanwhile wait for a silent member.
const HEALTH_CHECK_VALIDITY: Duration = Duration::from_secs(4);
/// How long a stall with a sign of a fork may last. It is longer than a truncation and an election take.
const FORK_STALL_TIMEOUT: Duration = Duration::from_secs(8);
/// The same without any sign, since some forks leave none. It is longer than elections with backoff take.
const UNEXPLAINED_STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// The longest gap without pending work that still counts as the same stall: a client that gave up will retry.
const MAX_IDLE_GAP: Duration = Duration::from_secs(5);
const STALL_ALARM: &str = "its log makes no progress although a quorum is healthy, so mails are decided slowly. \
    `fairpostctl key refresh` starts a new log; if that one stalls too, a member may be compromised";

/// Counts the parties' commands that are waiting to be committed. Clones share the count.
#[derive(Clone, Debug, Default)]
pub(crate) struct UncommittedRequestCounter(Arc<AtomicUsize>);

/// Counts one pending command until it is dropped.
pub(crate) struct UncommittedRequestGuard(UncommittedRequestCounter);

impl Drop for UncommittedRequestGuard {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl UncommittedRequestCounter {
    pub(crate) fn enter(&self) -> UncommittedRequestGuard {
        self.0.fetch_add(1, Ordering::Relaxed);
        UncommittedRequestGuard(self.clone())
    }

    fn has_pending(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }
}

pub(crate) struct Options {
    pub view: Arc<View>,
    pub index: u16,
    pub ledger: Ledger,
    pub witness: signing::SigningHandle,
    pub consensus: consensus::RaftHandle,
    pub members: Arc<dyn PeerRpcClient>,
    pub uncommitted_requests: UncommittedRequestCounter,
    /// Whether the disk has room for new exchanges.
    pub has_disk_space: Box<dyn Fn() -> bool + Send + Sync>,
    pub conditions: Conditions,
}

struct Inner {
    options: Options,
    /// When this member last found itself healthy.
    healthy_at: Mutex<Option<Instant>>,
    /// Whether another member has probed this one since the last check.
    was_probed: AtomicBool,
}

/// Watches the log, and answers the other members' probes. Clones share their state.
#[derive(Clone)]
pub(crate) struct StallMonitor(Arc<Inner>);

impl StallMonitor {
    pub(crate) fn new(options: Options) -> Self {
        Self(Arc::new(Inner { options, healthy_at: Mutex::default(), was_probed: AtomicBool::default() }))
    }

    /// Whether this member is known to be healthy. The next check finds that out for the next probe.
    pub(crate) fn answer_probe(&self) -> bool {
        self.0.was_probed.store(true, Ordering::Relaxed);
        self.0.healthy_at.lock().is_some_and(|at| at.elapsed() < HEALTH_CHECK_VALIDITY)
    }

    /// Checks periodically whether the log is stalled, until `stop` is signalled.
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) {
        let Options { view, conditions, .. } = &self.0.options;
        if view.quorum().f() == 0 {
            // Only a Byzantine leader stalls a healthy quorum, and this cluster tolerates none.
            return;
        }
        let mut stall = Stall::default();
        let alarm = conditions.scoped(ConditionKind::Epoch, format!("stalled log {}", view.epoch()));
        loop {
            let check_at = ticker::next(STALL_CHECK_INTERVAL);
            let check = async {
                sleep_until(check_at).await;
                self.is_stalled(&mut stall, check_at.elapsed() > MAX_HEALTHY_LATENCY / 2).await
            };
            let result = tokio::select! {
                () = wait_for_shutdown(&mut stop) => return,
                result = check => result,
            };
            match result {
                Ok(is_stalled) => alarm.update(is_stalled.then(|| STALL_ALARM.to_owned())),
                Err(error) => warn!(%error, "failed to check whether the log is stalled"),
            }
        }
    }

    /// `was_paused` means that this check began late, as when the process was suspended.
    async fn is_stalled(&self, stall: &mut Stall, was_paused: bool) -> Result<bool, signing::Error> {
        let Options { witness, consensus, uncommitted_requests, .. } = &self.0.options;
        let now = Instant::now();
        let has_pending_work = uncommitted_requests.has_pending() || witness.lacks_votes()?;
        let stalled_for = stall.update(witness.checkpoint(), has_pending_work, now);
        gauge!("fairpost_standstill_seconds").set(stalled_for.as_secs_f64());
        gauge!("fairpost_era").set(f64::from(consensus.status().era));

        // The health check writes to the disk, so it runs only when its result is needed.
        let should_probe = stalled_for >= PROBE_AFTER;
        let needs_health_check = self.0.was_probed.swap(false, Ordering::Relaxed) || should_probe;
        let is_healthy = needs_health_check && !was_paused && self.is_healthy().await;
        *self.0.healthy_at.lock() = is_healthy.then(Instant::now);
        stall.record_health(should_probe && is_healthy && self.has_healthy_quorum().await, now);
        // An epoch that has ended signs nothing, and its log no longer matters.
        Ok(witness.may_sign() && stall.is_overdue(witness.has_sign_of_fork()?, consensus.progress_timeout()))
    }

    /// Whether nothing on this node keeps a quorum with it from making progress.
    async fn is_healthy(&self) -> bool {
        let Options { ledger, witness, consensus, has_disk_space, .. } = &self.0.options;
        let is_responsive = async { ledger.probe().await.is_ok() && consensus.is_healthy().await };
        witness.may_sign()
            && consensus.has_all()
            && !consensus.is_clock_wrong()
            && has_disk_space()
            && timeout(MAX_HEALTHY_LATENCY, is_responsive).await.unwrap_or(false)
    }

    /// Whether the members that promptly report being healthy are a quorum with this one.
    async fn has_healthy_quorum(&self) -> bool {
        let Options { view, index, members, .. } = &self.0.options;
        let others = (0_u16..).take(view.quorum().n()).filter(|member| member != index);
        let probes = others.map(|member| timeout(MAX_HEALTHY_LATENCY, members.probe_health(member)));
        let responses = join_all(probes).await;
        responses.iter().filter(|response| matches!(response, Ok(Ok(())))).count() + 1 >= view.quorum().q()
    }
}

/// How long work has been pending without a new checkpoint. Pure.
#[derive(Debug, Default)]
struct Stall {
    checkpoint: u64,
    since: Option<Instant>,
    last_pending_at: Option<Instant>,
    /// The part of the stall in which a quorum was healthy.
    healthy_for: Duration,
    /// The time of the previous check, if it has found a healthy quorum.
    healthy_quorum_at: Option<Instant>,
}

impl Stall {
    /// Returns the stall's duration.
    fn update(&mut self, checkpoint: u64, is_pending: bool, now: Instant) -> Duration {
        let is_idle = self.last_pending_at.is_none_or(|last| now.duration_since(last) > MAX_IDLE_GAP);
        if self.checkpoint != checkpoint || is_idle && !is_pending {
            *self = Self { checkpoint, ..Self::default() };
        }
        if is_pending {
            self.last_pending_at = Some(now);
            self.since.get_or_insert(now);
        }
        self.since.map_or(Duration::ZERO, |since| now.duration_since(since))
    }

    fn record_health(&mut self, has_healthy_quorum: bool, now: Instant) {
        let previous = std::mem::replace(&mut self.healthy_quorum_at, has_healthy_quorum.then_some(now));
        if let Some(previous) = previous.filter(|_| has_healthy_quorum) {
            self.healthy_for += now.duration_since(previous).min(HEALTH_CHECK_VALIDITY);
        }
    }

    /// Until `progress_timeout` is over, the cause may be a leader that is not replaced yet.
    fn is_overdue(&self, has_sign_of_fork: bool, progress_timeout: Duration) -> bool {
        let unexplained_timeout = UNEXPLAINED_STALL_TIMEOUT.max(progress_timeout * 3);
        self.healthy_for >= if has_sign_of_fork { FORK_STALL_TIMEOUT } else { unexplained_timeout }
    }
}

pub(crate) fn describe() {
    describe_gauge!("fairpost_era", "Times that earlier releases have reset this epoch's Raft log.");
    gauge!("fairpost_era").set(0.0);
    describe_gauge!(
        "fairpost_standstill_seconds",
        Unit::Seconds,
        "How long work has been pending on this server without a new checkpoint signed by a quorum."
    );
    gauge!("fairpost_standstill_seconds").set(0.0);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second of the first alarm within a day, given each second's checkpoint and whether a quorum is healthy.
    fn first_alarm(
        has_sign_of_fork: bool,
        timeout: u64,
        observe: impl Fn(u64) -> (u64, bool),
    ) -> Option<u64> {
        let (mut stall, start) = (Stall::default(), Instant::now());
        (0..86_400).find(|second| {
            let ((checkpoint, is_healthy), now) = (observe(*second), start + Duration::from_secs(*second));
            stall.update(checkpoint, true, now);
            stall.record_health(is_healthy, now);
            stall.is_overdue(has_sign_of_fork, Duration::from_secs(timeout))
        })
    }

    #[test]
    fn a_stalled_healthy_quorum_raises_the_alarm() {
        let alarms = [(false, 3), (false, 96), (true, 96)]
            .map(|(fork, timeout)| first_alarm(fork, timeout, |_| (0, true)));
        assert_eq!(alarms, [120, 288, 8].map(Some));
    }

    #[test]
    fn slowness_and_outages_are_no_stall() {
        assert_eq!(first_alarm(false, 3, |second| (second / 100, true)), None);
        assert_eq!(first_alarm(true, 3, |_| (0, false)), None);
        assert_eq!(first_alarm(false, 3, |second| (second / 3600, second % 3600 > 3500)), None);
    }

    #[test]
    fn only_a_checkpoint_or_a_long_gap_ends_a_stall() {
        let (mut stall, start) = (Stall::default(), Instant::now());
        let checks =
            [(7, false, 0), (7, true, 10), (7, true, 19), (7, false, 22), (8, true, 23), (8, false, 29)];
        let durations = checks.map(|(checkpoint, is_pending, second)| {
            stall.update(checkpoint, is_pending, start + Duration::from_secs(second)).as_secs()
        });
        assert_eq!(durations, [0, 0, 9, 12, 0, 0]);
    }
}
