//! Restarts scenarios in which the rogue must be leader, when a slow machine costs it the leadership.
//!
//! Such a scenario has a premise: the rogue is elected, and its heartbeats arrive until it deliberately falls silent.
//! Timers run in real time, so an honest member can be elected first, or while the machine stalls. The scenario is then
//! aborted before it observes any effect of that, and restarted. A failure while the premise is intact is never
//! retried.

use std::future::{pending, poll_fn};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::{Duration, Instant};

/// The leader lease: how long after hearing from their leader the honest members of a test cluster elect nobody.
pub const LEASE: Duration = Duration::from_secs(2);
/// How often a story is told at most. The last time it is told to its end, whatever happens.
const TELLINGS: usize = 6;

tokio::task_local! {
    static PREMISE: LeadershipMonitor;
}

/// Runs a scenario, and restarts it from the beginning if its premise is broken.
pub async fn scripted<T>(mut story: impl AsyncFnMut() -> T) -> T {
    for _ in 1..TELLINGS {
        let premise = LeadershipMonitor::default();
        // Looked at before each step of the story, and only then: so it needs no waker.
        let broken = poll_fn(|_| premise.broken().map_or(Poll::Pending, Poll::Ready));
        tokio::select! {
            biased;
            why = broken => println!("the story is told again: {why}"),
            told = PREMISE.scope(premise.clone(), Box::pin(story())) => return told,
        }
    }
    Box::pin(story()).await
}

/// Tracks whether the rogue is leader as the scenario assumes. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct LeadershipMonitor(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    broken: Option<&'static str>,
    /// While the rogue leads: when it sent the newest message whose call has ended.
    heard: Option<Instant>,
}

impl LeadershipMonitor {
    /// Returns the running scenario's premise, if the scenario can be restarted.
    pub(super) fn current() -> Option<Self> {
        PREMISE.try_with(Self::clone).ok()
    }

    /// Records that an honest member was elected instead of the rogue. Never returns, so the scenario goes no further.
    pub(super) async fn overtaken<T>(&self) -> T {
        self.state().broken = Some("an honest member was elected before the rogue");
        tokio::task::yield_now().await;
        pending().await
    }

    /// Records that the rogue has been leader since `since`.
    pub(super) fn leads(&self, since: Instant) {
        self.state().heard = Some(since);
    }

    /// Records that a follower has answered the message sent at `sent`, or is down and cannot vote.
    pub(super) fn heard(&self, sent: Instant) {
        if let Some(heard) = &mut self.state().heard {
            *heard = sent.max(*heard);
        }
    }

    /// Records that the rogue deliberately falls silent.
    pub(super) fn resigns(&self) {
        self.state().heard = None;
    }

    fn broken(&self) -> Option<&'static str> {
        self.state().broken
    }

    /// An election takes all honest members of a stage, so none comes about while one of them has heard the rogue
    /// within the lease.
    fn state(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.heard.is_some_and(|heard| heard.elapsed() >= LEASE) {
            state.broken = Some("the machine stood still while the rogue led");
        }
        state
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How often a story is begun, and how often it gets past what happens in it.
    async fn tellings(happens: impl AsyncFn(&LeadershipMonitor)) -> (usize, usize) {
        let (mut begun, mut ended) = (0, 0);
        scripted(async || {
            begun += 1;
            if let Some(premise) = LeadershipMonitor::current() {
                happens(&premise).await;
            }
            tokio::task::yield_now().await;
            ended += 1;
        })
        .await;
        (begun, ended)
    }

    #[tokio::test]
    async fn only_a_broken_premise_has_stories_retold() {
        assert_eq!(tellings(async |_| {}).await, (1, 1));
        assert_eq!(tellings(async |premise| premise.overtaken().await).await, (TELLINGS, 1));
        let stood_still = async |premise: &LeadershipMonitor| {
            premise.leads(Instant::now().checked_sub(LEASE).unwrap());
            // Neither a late answer nor the reign's end makes up for it.
            premise.heard(Instant::now());
            premise.resigns();
        };
        assert_eq!(tellings(stood_still).await, (TELLINGS, 1));
    }
}
