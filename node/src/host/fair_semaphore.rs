//! An asynchronous semaphore that grants permits in the order of a [`FairQueue`].

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::{JoinError, spawn_blocking};

use super::fair_queue::{FairQueue, QueueFull, QueueLimits};

type Answer = oneshot::Sender<Result<(), QueueFull>>;

struct State<G, W> {
    fair: FairQueue<G, W>,
    next: u64,
    /// All tickets: waiting ones have a sender, active ones have none, and evicted ones are absent.
    tickets: HashMap<u64, Option<Answer>>,
}

impl<G: Copy + Eq + Hash, W: Copy + Eq + Hash> State<G, W> {
    fn begin(&mut self) {
        while let Some(ticket) = self.fair.next() {
            // If nobody waits any more, the turn is being dropped, and gives up what it never used.
            if let Some(answer) = self.tickets.get_mut(&ticket).and_then(Option::take) {
                let _ = answer.send(Ok(()));
            }
        }
    }
}

/// A concurrency limit with fair queuing.
pub(crate) struct FairSemaphore<G, W>(Arc<Mutex<State<G, W>>>);

impl<G, W> Clone for FairSemaphore<G, W> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<G: Copy + Eq + Hash, W: Copy + Eq + Hash> FairSemaphore<G, W> {
    pub(crate) fn new(bounds: QueueLimits) -> Self {
        Self(Arc::new(Mutex::new(State { fair: FairQueue::new(bounds), next: 0, tickets: HashMap::new() })))
    }

    /// The numbers of waiting and of active callers.
    pub(crate) fn depth(&self) -> (usize, usize) {
        let state = self.0.lock();
        (state.fair.waiting(), state.fair.working())
    }

    /// Waits for a permit, which is held until it is dropped.
    pub(crate) async fn take(&self, from: G, who: W) -> Result<FairPermit<G, W>, QueueFull> {
        let (answer, answered) = oneshot::channel();
        let turn = {
            let mut state = self.0.lock();
            let ticket = state.next;
            let pushed_out = state.fair.enter(from, who, ticket)?;
            state.next += 1;
            state.tickets.insert(ticket, Some(answer));
            if let Some((other, full)) = pushed_out
                && let Some(Some(answer)) = state.tickets.remove(&other)
            {
                let _ = answer.send(Err(full));
            }
            state.begin();
            FairPermit { turns: self.clone(), from, who, ticket }
        };
        match answered.await {
            Ok(Ok(())) => Ok(turn),
            Ok(Err(full)) => Err(full),
            Err(_) => Err(QueueFull::All),
        }
    }
}

/// A permit, or a position in the queue for one.
pub(crate) struct FairPermit<G: Copy + Eq + Hash, W: Copy + Eq + Hash> {
    turns: FairSemaphore<G, W>,
    from: G,
    who: W,
    ticket: u64,
}

impl<G: Copy + Eq + Hash, W: Copy + Eq + Hash> Drop for FairPermit<G, W> {
    fn drop(&mut self) {
        let mut state = self.turns.0.lock();
        match state.tickets.remove(&self.ticket) {
            Some(Some(_waits)) => state.fair.abandon(self.from, self.who, self.ticket),
            Some(None) => state.fair.leave(self.from, self.who),
            None => return,
        }
        state.begin();
    }
}

/// Runs `work` on a blocking thread. `turn` (a permit or any other guard) is held until the work ends, even if the
/// caller is cancelled.
pub(crate) async fn off_thread<T: Send + 'static>(
    turn: impl Send + 'static,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let working = spawn_blocking(move || {
        let done = work();
        drop(turn);
        done
    });
    working.await
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::host::fair_queue::RequestLimits;

    #[test]
    fn turns_pass_on_and_who_gives_up_leaves_no_trace() {
        let bound = |working, held| RequestLimits { working, held };
        let turns: FairSemaphore<u8, u8> =
            FairSemaphore::new(QueueLimits { lane: bound(1, 3), group: bound(1, 4), all: bound(1, 4) });
        let first = turns.take(1, 1).now_or_never().unwrap().unwrap();
        let mut second = Box::pin(turns.take(1, 1));
        let mut third = Box::pin(turns.take(1, 1));
        assert!(second.as_mut().now_or_never().is_none() && third.as_mut().now_or_never().is_none());
        assert!(matches!(turns.take(1, 1).now_or_never(), Some(Err(QueueFull::Lane))));
        let mut other = Box::pin(turns.take(1, 2));
        assert!(other.as_mut().now_or_never().is_none());
        // The group is full, and lane 1 waits with two.
        let mut newcomer = Box::pin(turns.take(1, 3));
        assert!(newcomer.as_mut().now_or_never().is_none());
        assert!(matches!(third.as_mut().now_or_never(), Some(Err(QueueFull::Group))));
        assert_eq!(turns.depth(), (3, 1));

        drop(first);
        drop(second); // It has its turn, and does not know yet.
        drop(newcomer);
        drop(other.now_or_never().unwrap().unwrap());
        assert_eq!(turns.depth(), (0, 0));
        assert!(turns.0.lock().tickets.is_empty());
    }
}
