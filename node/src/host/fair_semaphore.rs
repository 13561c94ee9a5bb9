//! An asynchronous semaphore that grants permits in the order of a [`FairQueue`].

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::{JoinError, spawn_blocking};

use super::fair_queue::{FairQueue, QueueFull, QueueLimits};

type GrantSender = oneshot::Sender<Result<(), QueueFull>>;

struct State<G, W> {
    queue: FairQueue<G, W>,
    next_ticket: u64,
    /// All tickets: waiting ones have a sender, active ones have none, and evicted ones are absent.
    tickets: HashMap<u64, Option<GrantSender>>,
}

impl<G: Copy + Eq + Hash, W: Copy + Eq + Hash> State<G, W> {
    fn grant_permits(&mut self) {
        while let Some(ticket) = self.queue.activate_next() {
            // The send fails only if the caller is being cancelled. Its permit's `Drop` then releases the ticket.
            if let Some(sender) = self.tickets.get_mut(&ticket).and_then(Option::take) {
                let _ = sender.send(Ok(()));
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
    pub(crate) fn new(limits: QueueLimits) -> Self {
        Self(Arc::new(Mutex::new(State {
            queue: FairQueue::new(limits),
            next_ticket: 0,
            tickets: HashMap::new(),
        })))
    }

    /// The numbers of waiting and of active callers.
    pub(crate) fn depth(&self) -> (usize, usize) {
        let state = self.0.lock();
        (state.queue.waiting(), state.queue.active())
    }

    /// Waits for a permit, which is held until it is dropped.
    pub(crate) async fn acquire(&self, group_id: G, lane_id: W) -> Result<FairPermit<G, W>, QueueFull> {
        let (sender, receiver) = oneshot::channel();
        let permit = {
            let mut state = self.0.lock();
            let ticket = state.next_ticket;
            let evicted = state.queue.enqueue(group_id, lane_id, ticket)?;
            state.next_ticket += 1;
            state.tickets.insert(ticket, Some(sender));
            if let Some((evicted_ticket, queue_full)) = evicted
                && let Some(Some(sender)) = state.tickets.remove(&evicted_ticket)
            {
                let _ = sender.send(Err(queue_full));
            }
            state.grant_permits();
            FairPermit { semaphore: self.clone(), group_id, lane_id, ticket }
        };
        match receiver.await {
            Ok(Ok(())) => Ok(permit),
            Ok(Err(queue_full)) => Err(queue_full),
            Err(_) => Err(QueueFull::All),
        }
    }
}

/// A permit, or a position in the queue for one.
pub(crate) struct FairPermit<G: Copy + Eq + Hash, W: Copy + Eq + Hash> {
    semaphore: FairSemaphore<G, W>,
    group_id: G,
    lane_id: W,
    ticket: u64,
}

impl<G: Copy + Eq + Hash, W: Copy + Eq + Hash> Drop for FairPermit<G, W> {
    fn drop(&mut self) {
        let mut state = self.semaphore.0.lock();
        match state.tickets.remove(&self.ticket) {
            Some(Some(_sender)) => state.queue.cancel(self.group_id, self.lane_id, self.ticket),
            Some(None) => state.queue.release(self.group_id, self.lane_id),
            None => return,
        }
        state.grant_permits();
    }
}

/// Runs `work` on a blocking thread. `guard`, such as a permit, is held until the work ends, even if the caller is
/// cancelled.
pub(crate) async fn spawn_blocking_with<T: Send + 'static>(
    guard: impl Send + 'static,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let task = spawn_blocking(move || {
        let result = work();
        drop(guard);
        result
    });
    task.await
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::host::fair_queue::RequestLimits;

    #[test]
    fn permits_pass_on_and_cancelled_waiters_are_removed() {
        let limits = |max_active, capacity| RequestLimits { max_active, capacity };
        let semaphore: FairSemaphore<u8, u8> =
            FairSemaphore::new(QueueLimits { lane: limits(1, 3), group: limits(1, 4), total: limits(1, 4) });
        let first = semaphore.acquire(1, 1).now_or_never().unwrap().unwrap();
        let mut second = Box::pin(semaphore.acquire(1, 1));
        let mut third = Box::pin(semaphore.acquire(1, 1));
        assert!(second.as_mut().now_or_never().is_none() && third.as_mut().now_or_never().is_none());
        assert!(matches!(semaphore.acquire(1, 1).now_or_never(), Some(Err(QueueFull::Lane))));
        let mut other = Box::pin(semaphore.acquire(1, 2));
        assert!(other.as_mut().now_or_never().is_none());
        // The group is full, and lane 1 has the most waiters.
        let mut newcomer = Box::pin(semaphore.acquire(1, 3));
        assert!(newcomer.as_mut().now_or_never().is_none());
        assert!(matches!(third.as_mut().now_or_never(), Some(Err(QueueFull::Group))));
        assert_eq!(semaphore.depth(), (3, 1));

        drop(first);
        drop(second); // It was granted the permit, but not polled since.
        drop(newcomer);
        drop(other.now_or_never().unwrap().unwrap());
        assert_eq!(semaphore.depth(), (0, 0));
        assert!(semaphore.0.lock().tickets.is_empty());
    }
}
