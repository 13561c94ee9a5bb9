//! Backoff for clients that ignore the retry delay. Pure: the time is passed in.
//!
//! # Specification
//!
//! A rejection is immediate and names a retry delay. A client that retries earlier and is rejected again is *hasty*:
//!
//! - Its rejection is held back until the delay has passed, and the rejections of one source are sent `STEP` apart. So
//!   rejecting can't become the server's main work.
//! - The source's penalty (*haste*) grows by `STEP`, and decays by a second each second. It is added to the retry
//!   delays for that source.
//!
//! Admitted requests are never slowed. Many clients behind one connection look hasty although each of them waits, and
//! serving them more slowly would cause more rejections.
//!
//! # Guarantees
//!
//! - A client that honours the delay is never held back
//!   (test `who_waits_as_it_is_told_is_never_slowed`).
//! - Nobody pays for another source (test `who_does_not_wait_is_slowed_and_nobody_else`).
//! - However many refusals a source gets, it has no haste left after `MOST` without another
//!   (test `haste_is_bounded_and_wears_off`).
//! - Memory is bounded (test `memory_is_bounded`).

use std::collections::HashMap;
use std::hash::Hash;
use std::time::{Duration, Instant};

/// The retry delay for a rejected client that is not hasty.
pub(super) const RETRY: Duration = Duration::from_millis(200);
/// How much a hasty request adds to its source's haste.
const STEP: Duration = Duration::from_millis(5);
/// The most haste that a source has.
const MOST: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RejectionDelays {
    pub(crate) hold: Duration,
    /// The retry delay that the rejection announces.
    pub(crate) retry: Duration,
}

/// Tracks rejections of clients `W` from sources `S`.
#[derive(Debug)]
pub(crate) struct RejectedClients<S, W> {
    most: usize,
    /// Until when a client was told to wait.
    told: HashMap<(S, W), Instant>,
    /// When a source's haste has worn off. The next of its refusals that are held back goes out then, or later.
    haste: HashMap<S, Instant>,
}

impl<S: Copy + Eq + Hash, W: Eq + Hash> RejectedClients<S, W> {
    /// Tracks at most `most` clients and `most` sources.
    pub(crate) fn new(most: usize) -> Self {
        Self { most, told: HashMap::new(), haste: HashMap::new() }
    }

    pub(crate) fn refuse(&mut self, source: S, who: W, now: Instant) -> RejectionDelays {
        let client = (source, who);
        let hasty = self.told.get(&client).is_some_and(|until| *until > now);
        let hold = if hasty { self.hurry(source, now).max(RETRY) } else { Duration::ZERO };
        let retry = RETRY + self.haste(&source, now);
        let until = now + hold + retry;
        remember(&mut self.told, self.most, client, until, now);
        RejectionDelays { hold, retry }
    }

    fn haste(&self, source: &S, now: Instant) -> Duration {
        self.haste.get(source).map_or(Duration::ZERO, |over| over.saturating_duration_since(now))
    }

    fn hurry(&mut self, source: S, now: Instant) -> Duration {
        let haste = (self.haste(&source, now) + STEP).min(MOST);
        remember(&mut self.haste, self.most, source, now + haste, now);
        haste
    }
}

/// Sets the time of a key, if there is room for it when those are forgotten whose time is over.
fn remember<K: Eq + Hash>(
    times: &mut HashMap<K, Instant>,
    most: usize,
    key: K,
    until: Instant,
    now: Instant,
) {
    if times.len() >= most && !times.contains_key(&key) {
        times.retain(|_, until| *until > now);
    }
    if times.len() < most || times.contains_key(&key) {
        times.insert(key, until);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn who_waits_as_it_is_told_is_never_slowed() {
        let mut refusals = RejectedClients::new(10);
        let mut now = Instant::now();
        for _ in 0..1000 {
            let refusal = refusals.refuse(1, 1, now);
            assert_eq!(refusal, RejectionDelays { hold: Duration::ZERO, retry: RETRY });
            now += refusal.retry;
        }
    }

    #[test]
    fn who_does_not_wait_is_slowed_and_nobody_else() {
        let mut refusals = RejectedClients::new(10);
        let now = Instant::now();
        assert_eq!(refusals.refuse(1, 1, now).hold, Duration::ZERO, "the first is an answer at once");
        let next = refusals.refuse(1, 1, now + millis(50));
        assert_eq!(next.hold, RETRY, "who does not wait is made to wait");
        let now = now + millis(50);
        let holds: Vec<_> = (2..=100).map(|_| refusals.refuse(1, 1, now).hold).collect();
        assert_eq!(holds[0], RETRY);
        assert_eq!(holds[97..], [millis(495), millis(500)], "one after the other, so long apart");

        for _ in 0..350 {
            refusals.refuse(1, 1, now);
        }
        assert_eq!(refusals.refuse(1, 1, now).retry, RETRY + millis(450 * 5 + 5), "it names a longer time");
        // Another client of the same source has its first refusal at once, and is told of the wait that there is.
        let other = refusals.refuse(1, 2, now);
        assert!(other.hold.is_zero() && other.retry > millis(2000), "{other:?}");
        assert_eq!(refusals.refuse(2, 1, now), RejectionDelays { hold: Duration::ZERO, retry: RETRY });
    }

    #[test]
    fn haste_is_bounded_and_wears_off() {
        let mut refusals = RejectedClients::new(10);
        let now = Instant::now();
        let holds: Vec<_> = (0..10_000).map(|_| refusals.refuse(1, 1, now).hold).collect();
        assert_eq!(holds.iter().max(), Some(&MOST));
        // The last one was told to wait until all of it is over.
        let after = refusals.refuse(1, 1, now + MOST + RETRY + MOST);
        assert_eq!(after, RejectionDelays { hold: Duration::ZERO, retry: RETRY });
    }

    #[test]
    fn memory_is_bounded() {
        let mut refusals = RejectedClients::new(2);
        let now = Instant::now();
        for source in 0..100 {
            for _ in 0..3 {
                refusals.refuse(source, 1, now);
            }
        }
        assert_eq!((refusals.told.len(), refusals.haste.len()), (2, 2));
        let later = now + millis(10_000);
        refusals.refuse(100, 1, later);
        refusals.refuse(100, 1, later);
        assert_eq!((refusals.told.len(), refusals.haste.len()), (1, 1), "what is over is forgotten");
    }
}
