//! Incoming messages: one queue per member, served round-robin.
//!
//! # Guarantees
//!
//! - A member that floods fills only its own queue, and delays the others by at most [`TURN`] messages at a time
//!   (`whoever_fills_its_queue_takes_no_place_and_no_turn_of_others`). Senders that can wait get backpressure
//!   ([`VoteInboxSender::send`]).
//! - A member that sends invalid messages gets one turn per [`HOLD`]
//!   (`whoever_sends_what_does_not_hold_is_looked_at_seldom`).

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// Maximum number of messages taken from one member per turn.
const TURN: usize = 64;
/// How long a member's queue is paused after it has sent an invalid message.
const HOLD: Duration = Duration::from_millis(100);

/// The sending side: one queue per member, by index.
pub(super) struct VoteInboxSender<T>(Vec<mpsc::Sender<T>>);

/// The receiving side.
pub(super) struct VoteInbox<T> {
    queues: Vec<mpsc::Receiver<T>>,
    /// Until when each member's queue is paused.
    held: Vec<Option<Instant>>,
}

/// Creates an inbox with `members` queues, each with a capacity of `most`.
pub(super) fn inbox<T>(members: usize, most: usize) -> (VoteInboxSender<T>, VoteInbox<T>) {
    let (senders, queues) = (0..members).map(|_| mpsc::channel(most)).unzip();
    (VoteInboxSender(senders), VoteInbox { queues, held: vec![None; members] })
}

impl<T> VoteInboxSender<T> {
    /// Queues an item. Drops it and returns `false` if the member's queue is full, or there is no such member.
    pub(super) fn push(&self, member: u16, item: T) -> bool {
        self.0.get(usize::from(member)).is_some_and(|queue| queue.try_send(item).is_ok())
    }

    /// Queues an item, waiting for capacity. Drops it if the receiver is gone.
    pub(super) async fn send(&self, member: u16, item: T) {
        if let Some(queue) = self.0.get(usize::from(member)) {
            let _ = queue.send(item).await;
        }
    }
}

impl<T> VoteInbox<T> {
    /// Waits for messages, and takes one turn's worth from each member. Cancel-safe.
    pub(super) async fn turn(&mut self) -> Vec<(u16, T)> {
        loop {
            let now = Instant::now();
            let next = self.held.iter().flatten().filter(|until| **until > now).min().copied();
            let turn = self.turn_at(now);
            match next {
                None => return turn.await,
                Some(next) => {
                    if let Ok(taken) = timeout_at(next, turn).await {
                        return taken;
                    }
                }
            }
        }
    }

    async fn turn_at(&mut self, now: Instant) -> Vec<(u16, T)> {
        let turn = poll_fn(|context| {
            let mut taken = Vec::new();
            for ((member, queue), held) in (0..).zip(&mut self.queues).zip(&mut self.held) {
                if held.is_some_and(|until| now < until) {
                    continue;
                }
                *held = None;
                for _ in 0..TURN {
                    match queue.poll_recv(context) {
                        Poll::Ready(Some(item)) => taken.push((member, item)),
                        _ => break,
                    }
                }
            }
            if taken.is_empty() { Poll::Pending } else { Poll::Ready(taken) }
        });
        // Else the runtime would end a turn early, always with the same members left out. It is bounded anyway.
        tokio::task::unconstrained(turn).await
    }

    /// Pauses the queue of a member that has sent an invalid message.
    pub(super) fn hold(&mut self, member: u16) {
        if let Some(held) = self.held.get_mut(usize::from(member)) {
            *held = Some(Instant::now() + HOLD);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn whoever_fills_its_queue_takes_no_place_and_no_turn_of_others() {
        let (senders, mut inbox) = inbox(5, 200);
        for flooder in [0, 1, 2] {
            let taken = (0..1000).filter(|number| senders.push(flooder, *number)).count();
            assert_eq!(taken, 200, "what does not fit is dropped");
        }
        assert!(senders.send(0, 0).now_or_never().is_none(), "or waits for room");
        assert!(senders.push(3, 7) && senders.push(4, 8), "others have their places");
        assert!(!senders.push(5, 9), "there is no such member");

        let turn = inbox.turn().await;
        assert_eq!(turn.len(), 3 * TURN + 2);
        assert!(turn.contains(&(3, 7)) && turn.contains(&(4, 8)));
        let of = |turn: &[(u16, i32)], wanted| {
            turn.iter().filter(|(member, _)| *member == wanted).map(|(_, number)| *number).collect::<Vec<_>>()
        };
        assert_eq!(of(&inbox.turn().await, 1), (64..128).collect::<Vec<_>>(), "in their order");
        assert_eq!(inbox.turn().await.len() + inbox.turn().await.len(), 3 * (200 - 2 * TURN));

        assert!(inbox.turn().now_or_never().is_none(), "nothing waits");
        assert!(senders.push(2, 10));
        assert_eq!(inbox.turn().await, [(2, 10)]);
    }

    #[tokio::test]
    async fn whoever_sends_what_does_not_hold_is_looked_at_seldom() {
        let (senders, mut inbox) = inbox(2, 4 * TURN);
        (0..4 * TURN).for_each(|number| assert!(senders.push(0, number)));
        assert_eq!(inbox.turn().await.len(), TURN);
        let held = Instant::now();
        inbox.hold(0);
        // On a slow machine the time may be over before it is looked.
        let nothing = inbox.turn().now_or_never().is_none();
        assert!(nothing || held.elapsed() >= HOLD);
        assert!(senders.push(1, 7));
        let turn = inbox.turn().await;
        assert!(turn == [(1, 7)] || held.elapsed() >= HOLD, "others go on: {turn:?}");
        assert_eq!(inbox.turn().await.len(), TURN, "what holds is counted in the end");
        assert!(held.elapsed() >= HOLD);
    }
}
