//! Repeats a scenario whose attack could not be carried out, because a slow machine cost the rogue its leadership.
//!
//! Timers run in real time, so an honest member can be elected before the rogue, or while the machine stalls.
//!
//! - Until the attack begins, either of these restarts the scenario.
//! - After that, only a further step of the attack does, if it comes too late. So the effects of a complete attack are
//!   always checked.
//! - A panic or an error is never retried, and a scenario whose attack never takes place fails.

use std::future::{pending, poll_fn};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::{Duration, Instant};

/// The leader lease: how long after hearing from their leader the honest members of a test cluster elect nobody.
pub const LEADER_LEASE: Duration = Duration::from_secs(2);
const MAX_ATTEMPTS: usize = 6;
const STALLED: &str = "the machine stood still while the rogue led";

tokio::task_local! {
    static MONITOR: LeadershipMonitor;
}

/// Runs a scenario, and restarts it if its attack does not take place.
///
/// # Panics
///
/// If that happens every time.
#[allow(clippy::panic, reason = "a test fails by panicking")]
pub async fn run_attack_scenario<T>(mut scenario: impl AsyncFnMut() -> T) -> T {
    for _ in 0..MAX_ATTEMPTS {
        let monitor = LeadershipMonitor::default();
        // This is polled before each step of the scenario, which is often enough, so it needs no waker.
        let restart_requested = poll_fn(|_| monitor.restart_reason().map_or(Poll::Pending, Poll::Ready));
        tokio::select! {
            biased;
            reason = restart_requested => println!("the attack did not take place: {reason}"),
            result = MONITOR.scope(monitor.clone(), Box::pin(scenario())) => return result,
        }
    }
    panic!("the attack did not take place in {MAX_ATTEMPTS} attempts")
}

/// Ends this attempt of a [`run_attack_scenario`] scenario, which has found that its attack did not take place.
pub async fn restart_scenario(reason: &'static str) {
    MONITOR.get().restart(reason).await
}

/// Records that the scenario begins to check the effects of its attack.
pub(crate) fn record_checks_started() {
    LeadershipMonitor::current().iter().for_each(|monitor| monitor.state().has_attacked = true);
}

/// Tracks whether the rogue is leader as the scenario assumes. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct LeadershipMonitor(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    restart_reason: Option<&'static str>,
    has_attacked: bool,
    /// Whether the rogue's lease has run out, so that the others were free to elect another leader.
    has_lease_expired: bool,
    /// While the rogue leads: when it sent the newest message whose call has ended.
    lease_renewed_at: Option<Instant>,
}

impl LeadershipMonitor {
    /// Returns the running scenario's monitor, if the scenario can be restarted.
    pub(super) fn current() -> Option<Self> {
        MONITOR.try_with(Self::clone).ok()
    }

    /// Records that an honest member was elected instead of the rogue. Never returns, so the scenario goes no further.
    pub(super) async fn restart_as_overtaken<T>(&self) -> T {
        self.restart("an honest member was elected before the rogue").await
    }

    /// Records a step of the attack. Never returns if the rogue's lease has run out.
    pub(super) async fn record_attack_step(&self) {
        let has_lease_expired = self.state().has_lease_expired;
        if has_lease_expired {
            return self.restart(STALLED).await;
        }
        self.state().has_attacked = true;
    }

    async fn restart<T>(&self, reason: &'static str) -> T {
        self.state().restart_reason = Some(reason);
        tokio::task::yield_now().await;
        pending().await
    }

    /// Records that the rogue has been leader since `elected_at`.
    pub(super) fn record_election(&self, elected_at: Instant) {
        self.state().lease_renewed_at = Some(elected_at);
    }

    /// Records that a follower has answered the message sent at `sent_at`, or is down and cannot vote.
    pub(super) fn record_response(&self, sent_at: Instant) {
        if let Some(lease_renewed_at) = &mut self.state().lease_renewed_at {
            *lease_renewed_at = sent_at.max(*lease_renewed_at);
        }
    }

    /// Records that the rogue deliberately falls silent.
    pub(super) fn record_resignation(&self) {
        self.state().lease_renewed_at = None;
    }

    fn restart_reason(&self) -> Option<&'static str> {
        let state = self.state();
        state.restart_reason.or((state.has_lease_expired && !state.has_attacked).then_some(STALLED))
    }

    /// Locks the state, and records whether the lease has run out. An election needs all honest members, so none can
    /// succeed while one of them has heard from the rogue within the lease.
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.has_lease_expired |=
            state.lease_renewed_at.is_some_and(|lease_renewed_at| lease_renewed_at.elapsed() >= LEADER_LEASE);
        state
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many attempts a scenario takes if this happens in the first.
    async fn attempts(first_attempt: impl AsyncFn(&LeadershipMonitor)) -> usize {
        let mut attempt_count = 0;
        run_attack_scenario(async || {
            attempt_count += 1;
            if attempt_count == 1 {
                first_attempt(&MONITOR.get()).await;
            }
            tokio::task::yield_now().await;
        })
        .await;
        attempt_count
    }

    fn stall(monitor: &LeadershipMonitor) {
        monitor.record_election(Instant::now().checked_sub(LEADER_LEASE).unwrap());
        // Neither a late response nor a resignation undoes the lease's expiry.
        monitor.record_response(Instant::now());
        monitor.record_resignation();
    }

    #[tokio::test]
    async fn only_an_incomplete_attack_is_repeated() {
        assert_eq!(attempts(async |_| {}).await, 1);
        assert_eq!(attempts(async |monitor| monitor.restart_as_overtaken().await).await, 2);
        assert_eq!(attempts(async |monitor| stall(monitor)).await, 2);
        for (is_complete, expected) in [(true, 1), (false, 2)] {
            let attack = async |monitor: &LeadershipMonitor| {
                monitor.record_attack_step().await;
                stall(monitor);
                if !is_complete {
                    monitor.record_attack_step().await;
                }
            };
            assert_eq!(attempts(attack).await, expected);
        }
    }

    #[tokio::test]
    #[should_panic(expected = "violated")]
    async fn a_violation_after_a_stall_is_reported() {
        attempts(async |monitor| {
            record_checks_started();
            stall(monitor);
            tokio::task::yield_now().await;
            panic!("violated");
        })
        .await;
    }

    #[tokio::test]
    #[should_panic(expected = "did not take place in 6 attempts")]
    async fn a_scenario_without_its_attack_fails() {
        run_attack_scenario(async || restart_scenario("never").await).await;
    }
}
