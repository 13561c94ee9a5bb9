//! Stories in which the rogue leads, on a machine that may be slow.
//!
//! Such a story has a premise: the rogue is elected, and is heard until it falls silent on purpose. Timers run in real
//! time, so an honest member can be elected first, or while the machine stalls. Then the story is broken off
//! before it has seen anything of that, and told again. What fails while the premise holds is never tried again.

use std::future::{pending, poll_fn};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::{Duration, Instant};

/// For so long the honest members of a stage elect nobody after they have heard their leader.
pub const LEASE: Duration = Duration::from_secs(2);
/// How often a story is told at most. The last time it is told to its end, whatever happens.
const TELLINGS: usize = 6;

tokio::task_local! {
    static PREMISE: Premise;
}

/// Tells a story, and again from its beginning where its premise is broken.
pub async fn scripted<T>(mut story: impl AsyncFnMut() -> T) -> T {
    for _ in 1..TELLINGS {
        let premise = Premise::default();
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

/// Whether the rogue leads as its story has it. Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Premise(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    broken: Option<&'static str>,
    /// While the rogue leads: when it sent the newest message whose call has ended.
    heard: Option<Instant>,
}

impl Premise {
    /// That of the story which is being told, if that can be told again.
    pub(super) fn current() -> Option<Self> {
        PREMISE.try_with(Self::clone).ok()
    }

    /// An honest member was elected in the rogue's place: the story goes no further.
    pub(super) async fn overtaken<T>(&self) -> T {
        self.state().broken = Some("an honest member was elected before the rogue");
        tokio::task::yield_now().await;
        pending().await
    }

    /// The rogue has led since then.
    pub(super) fn leads(&self, since: Instant) {
        self.state().heard = Some(since);
    }

    /// A follower has answered what the rogue sent then, or is not there to elect anybody.
    pub(super) fn heard(&self, sent: Instant) {
        if let Some(heard) = &mut self.state().heard {
            *heard = sent.max(*heard);
        }
    }

    /// The rogue falls silent on purpose.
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
    async fn tellings(happens: impl AsyncFn(&Premise)) -> (usize, usize) {
        let (mut begun, mut ended) = (0, 0);
        scripted(async || {
            begun += 1;
            if let Some(premise) = Premise::current() {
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
        let stood_still = async |premise: &Premise| {
            premise.leads(Instant::now().checked_sub(LEASE).unwrap());
            // Neither a late answer nor the reign's end makes up for it.
            premise.heard(Instant::now());
            premise.resigns();
        };
        assert_eq!(tellings(stood_still).await, (TELLINGS, 1));
    }
}
