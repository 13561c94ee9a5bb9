//! Backoff for clients that ignore the retry delay. Pure: the time is passed in.
//!
//! # Specification
//!
//! A rejection is immediate and names a retry delay. If a client retries earlier and is rejected again:
//!
//! - Its rejection is held back until the delay has passed, and the rejections of one source are sent `PENALTY_STEP`
//!   apart. So rejecting can't become the server's main work.
//! - The source's penalty grows by `PENALTY_STEP`, and decays by a second each second. It is added to the retry delays
//!   for that source.
//!
//! Admitted requests are never slowed. Many clients behind one connection seem to retry early although each of them
//! waits, and serving them more slowly would cause more rejections.
//!
//! # Guarantees
//!
//! - A client that honours the delay is never held back
//!   (test `a_client_that_honours_the_retry_delay_is_never_slowed`).
//! - Nobody pays for another source (test `early_retries_slow_only_their_source`).
//! - However many rejections a source gets, it has no penalty left after `MAX_PENALTY` without another
//!   (test `the_penalty_is_bounded_and_decays`).
//! - Memory is bounded (test `memory_is_bounded`).

use std::collections::HashMap;
use std::hash::Hash;
use std::time::{Duration, Instant};

/// The retry delay for a source without a penalty.
pub(super) const BASE_RETRY_DELAY: Duration = Duration::from_millis(200);
/// How much an early retry adds to its source's penalty.
const PENALTY_STEP: Duration = Duration::from_millis(5);
const MAX_PENALTY: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RejectionDelays {
    pub(crate) response_delay: Duration,
    /// The retry delay that the rejection announces.
    pub(crate) retry_delay: Duration,
}

/// Tracks rejections of clients `W` from sources `S`.
#[derive(Debug)]
pub(crate) struct RejectedClients<S, W> {
    capacity: usize,
    /// Until when a client was told to wait.
    retry_at: HashMap<(S, W), Instant>,
    /// When each source's penalty has decayed. Its next delayed rejection is sent then, or later.
    penalty_ends_at: HashMap<S, Instant>,
}

impl<S: Copy + Eq + Hash, W: Eq + Hash> RejectedClients<S, W> {
    /// Tracks at most `capacity` clients and `capacity` sources.
    pub(crate) fn new(capacity: usize) -> Self {
        Self { capacity, retry_at: HashMap::new(), penalty_ends_at: HashMap::new() }
    }

    pub(crate) fn record_rejection(&mut self, source: S, client_id: W, now: Instant) -> RejectionDelays {
        let client = (source, client_id);
        let is_early_retry = self.retry_at.get(&client).is_some_and(|retry_at| *retry_at > now);
        let response_delay = if is_early_retry {
            self.increase_penalty(source, now).max(BASE_RETRY_DELAY)
        } else {
            Duration::ZERO
        };
        let retry_delay = BASE_RETRY_DELAY + self.penalty(&source, now);
        let retry_at = now + response_delay + retry_delay;
        insert_bounded(&mut self.retry_at, self.capacity, client, retry_at, now);
        RejectionDelays { response_delay, retry_delay }
    }

    fn penalty(&self, source: &S, now: Instant) -> Duration {
        self.penalty_ends_at
            .get(source)
            .map_or(Duration::ZERO, |ends_at| ends_at.saturating_duration_since(now))
    }

    fn increase_penalty(&mut self, source: S, now: Instant) -> Duration {
        let penalty = (self.penalty(&source, now) + PENALTY_STEP).min(MAX_PENALTY);
        insert_bounded(&mut self.penalty_ends_at, self.capacity, source, now + penalty, now);
        penalty
    }
}

/// Sets a key's expiry time. A full map first drops its expired keys, and ignores a new key if it is still full.
fn insert_bounded<K: Eq + Hash>(
    expiry_times: &mut HashMap<K, Instant>,
    capacity: usize,
    key: K,
    expires_at: Instant,
    now: Instant,
) {
    if expiry_times.len() >= capacity && !expiry_times.contains_key(&key) {
        expiry_times.retain(|_, expires_at| *expires_at > now);
    }
    if expiry_times.len() < capacity || expiry_times.contains_key(&key) {
        expiry_times.insert(key, expires_at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_PENALTY: RejectionDelays =
        RejectionDelays { response_delay: Duration::ZERO, retry_delay: BASE_RETRY_DELAY };

    fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn a_client_that_honours_the_retry_delay_is_never_slowed() {
        let mut clients = RejectedClients::new(10);
        let mut now = Instant::now();
        for _ in 0..1000 {
            let delays = clients.record_rejection(1, 1, now);
            assert_eq!(delays, NO_PENALTY);
            now += delays.retry_delay;
        }
    }

    #[test]
    fn early_retries_slow_only_their_source() {
        let mut clients = RejectedClients::new(10);
        let now = Instant::now();
        assert_eq!(
            clients.record_rejection(1, 1, now).response_delay,
            Duration::ZERO,
            "the first rejection is immediate"
        );
        let next = clients.record_rejection(1, 1, now + millis(50));
        assert_eq!(next.response_delay, BASE_RETRY_DELAY, "the rejection of an early retry is delayed");
        let now = now + millis(50);
        let delays: Vec<_> = (2..=100).map(|_| clients.record_rejection(1, 1, now).response_delay).collect();
        assert_eq!(delays[0], BASE_RETRY_DELAY);
        assert_eq!(delays[97..], [millis(495), millis(500)], "each early retry adds one penalty step");

        for _ in 0..350 {
            clients.record_rejection(1, 1, now);
        }
        assert_eq!(
            clients.record_rejection(1, 1, now).retry_delay,
            BASE_RETRY_DELAY + millis(450 * 5 + 5),
            "the retry delay includes the penalty"
        );
        // Another client's first rejection is immediate, but its retry delay includes the source's penalty.
        let other = clients.record_rejection(1, 2, now);
        assert!(other.response_delay.is_zero() && other.retry_delay > millis(2000), "{other:?}");
        assert_eq!(clients.record_rejection(2, 1, now), NO_PENALTY);
    }

    #[test]
    fn the_penalty_is_bounded_and_decays() {
        let mut clients = RejectedClients::new(10);
        let now = Instant::now();
        let delays: Vec<_> =
            (0..10_000).map(|_| clients.record_rejection(1, 1, now).response_delay).collect();
        assert_eq!(delays.iter().max(), Some(&MAX_PENALTY));
        // The last rejection was delayed by the penalty, and its retry delay included the penalty again.
        let after = clients.record_rejection(1, 1, now + MAX_PENALTY + BASE_RETRY_DELAY + MAX_PENALTY);
        assert_eq!(after, NO_PENALTY);
    }

    #[test]
    fn memory_is_bounded() {
        let mut clients = RejectedClients::new(2);
        let now = Instant::now();
        for source in 0..100 {
            for _ in 0..3 {
                clients.record_rejection(source, 1, now);
            }
        }
        assert_eq!((clients.retry_at.len(), clients.penalty_ends_at.len()), (2, 2));
        let later = now + millis(10_000);
        clients.record_rejection(100, 1, later);
        clients.record_rejection(100, 1, later);
        assert_eq!(
            (clients.retry_at.len(), clients.penalty_ends_at.len()),
            (1, 1),
            "expired entries are dropped"
        );
    }
}
