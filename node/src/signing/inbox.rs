//! Incoming messages: one queue per member, served round-robin.
//!
//! # Guarantees
//!
//! - A member that floods fills only its own queue, and delays the others by at most [`MAX_MESSAGES_PER_TURN`] messages
//!   at a time (`a_flooding_member_does_not_starve_the_others`). Senders that can wait get backpressure
//!   ([`VoteInboxSender::send`]).
//! - A member that sends invalid messages gets one turn per [`PAUSE_DURATION`]
//!   (`a_sender_of_invalid_messages_is_throttled`).

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// Maximum number of messages taken from one member per turn.
const MAX_MESSAGES_PER_TURN: usize = 64;
/// How long a member's queue is paused after it has sent an invalid message.
const PAUSE_DURATION: Duration = Duration::from_millis(100);

/// The sending side: one queue per member, by index.
pub(crate) struct VoteInboxSender<T>(Vec<mpsc::Sender<T>>);

/// The receiving side.
pub(super) struct VoteInbox<T> {
    queues: Vec<mpsc::Receiver<T>>,
    /// Until when each member's queue is paused.
    paused_until: Vec<Option<Instant>>,
}

/// Creates an inbox with one queue of this capacity per member.
pub(super) fn inbox<T>(members: usize, capacity: usize) -> (VoteInboxSender<T>, VoteInbox<T>) {
    let (senders, queues) = (0..members).map(|_| mpsc::channel(capacity)).unzip();
    (VoteInboxSender(senders), VoteInbox { queues, paused_until: vec![None; members] })
}

impl<T> VoteInboxSender<T> {
    /// Queues an item. Drops it and returns `false` if the member's queue is full, or there is no such member.
    pub(super) fn try_send(&self, member: u16, item: T) -> bool {
        self.0.get(usize::from(member)).is_some_and(|queue| queue.try_send(item).is_ok())
    }

    /// Queues an item, waiting for capacity. Drops it if the receiver is gone.
    pub(crate) async fn send(&self, member: u16, item: T) {
        if let Some(queue) = self.0.get(usize::from(member)) {
            let _ = queue.send(item).await;
        }
    }
}

impl<T> VoteInbox<T> {
    /// Waits for messages, and takes one turn's worth from each member. Cancel-safe.
    pub(super) async fn recv_batch(&mut self) -> Vec<(u16, T)> {
        loop {
            let now = Instant::now();
            let resume_at = self.paused_until.iter().flatten().filter(|until| **until > now).min().copied();
            let receive = self.recv_from_unpaused(now);
            match resume_at {
                None => return receive.await,
                Some(resume_at) => {
                    if let Ok(batch) = timeout_at(resume_at, receive).await {
                        return batch;
                    }
                }
            }
        }
    }

    async fn recv_from_unpaused(&mut self, now: Instant) -> Vec<(u16, T)> {
        let receive = poll_fn(|context| {
            let mut batch = Vec::new();
            for ((member, queue), paused_until) in (0..).zip(&mut self.queues).zip(&mut self.paused_until) {
                if paused_until.is_some_and(|until| now < until) {
                    continue;
                }
                *paused_until = None;
                for _ in 0..MAX_MESSAGES_PER_TURN {
                    match queue.poll_recv(context) {
                        Poll::Ready(Some(item)) => batch.push((member, item)),
                        _ => break,
                    }
                }
            }
            if batch.is_empty() { Poll::Pending } else { Poll::Ready(batch) }
        });
        // Tokio's cooperative budget would cut the batch short, always leaving out the same members. The work is
        // bounded anyway.
        tokio::task::unconstrained(receive).await
    }

    /// Pauses the queue of a member that has sent an invalid message.
    pub(super) fn pause(&mut self, member: u16) {
        if let Some(paused_until) = self.paused_until.get_mut(usize::from(member)) {
            *paused_until = Some(Instant::now() + PAUSE_DURATION);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_flooding_member_does_not_starve_the_others() {
        let (senders, mut inbox) = inbox(5, 200);
        for flooder in [0, 1, 2] {
            let accepted = (0..1000).filter(|number| senders.try_send(flooder, *number)).count();
            assert_eq!(accepted, 200, "excess messages are dropped");
        }
        assert!(senders.send(0, 0).now_or_never().is_none(), "`send` waits for capacity");
        assert!(senders.try_send(3, 7) && senders.try_send(4, 8), "other members have their own capacity");
        assert!(!senders.try_send(5, 9), "there is no such member");

        let turn = inbox.recv_batch().await;
        assert_eq!(turn.len(), 3 * MAX_MESSAGES_PER_TURN + 2);
        assert!(turn.contains(&(3, 7)) && turn.contains(&(4, 8)));
        let sent_by = |turn: &[(u16, i32)], wanted| {
            turn.iter().filter(|(member, _)| *member == wanted).map(|(_, number)| *number).collect::<Vec<_>>()
        };
        assert_eq!(sent_by(&inbox.recv_batch().await, 1), (64..128).collect::<Vec<_>>(), "in sending order");
        assert_eq!(
            inbox.recv_batch().await.len() + inbox.recv_batch().await.len(),
            3 * (200 - 2 * MAX_MESSAGES_PER_TURN)
        );

        assert!(inbox.recv_batch().now_or_never().is_none(), "the inbox is empty");
        assert!(senders.try_send(2, 10));
        assert_eq!(inbox.recv_batch().await, [(2, 10)]);
    }

    #[tokio::test]
    async fn a_sender_of_invalid_messages_is_throttled() {
        let (senders, mut inbox) = inbox(2, 4 * MAX_MESSAGES_PER_TURN);
        (0..4 * MAX_MESSAGES_PER_TURN).for_each(|number| assert!(senders.try_send(0, number)));
        assert_eq!(inbox.recv_batch().await.len(), MAX_MESSAGES_PER_TURN);
        let paused_at = Instant::now();
        inbox.pause(0);
        // On a slow machine the pause may already be over.
        let is_paused = inbox.recv_batch().now_or_never().is_none();
        assert!(is_paused || paused_at.elapsed() >= PAUSE_DURATION);
        assert!(senders.try_send(1, 7));
        let turn = inbox.recv_batch().await;
        assert!(turn == [(1, 7)] || paused_at.elapsed() >= PAUSE_DURATION, "only 0 is paused: {turn:?}");
        assert_eq!(inbox.recv_batch().await.len(), MAX_MESSAGES_PER_TURN, "the paused messages arrive later");
        assert!(paused_at.elapsed() >= PAUSE_DURATION);
    }
}
