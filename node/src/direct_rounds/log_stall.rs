//! Notices that a request has waited long, and that the log has given this server's clients no token since it arrived.
//!
//! A single token ends that state. If it lasted while mails go direct, an overload would sustain itself.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::DirectRounds;

const STALL_THRESHOLD: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(super) struct LogStall {
    token_count: AtomicU64,
    /// The log is stalled until it has given this many tokens.
    stalled_until_count: AtomicU64,
}

/// When a request was admitted, and how far the log had come by then.
#[derive(Clone, Copy)]
pub(crate) struct Arrival {
    pub(super) time: Instant,
    token_count: u64,
    /// The last entry that a quorum had signed.
    pub(super) checkpoint: u64,
}

impl LogStall {
    fn arrival(&self, time: Instant, checkpoint: u64) -> Arrival {
        Arrival { time, token_count: self.token_count.load(Ordering::Relaxed), checkpoint }
    }

    pub(super) fn record_token(&self) {
        self.token_count.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that the log has not answered this request by `now`.
    pub(super) fn record_wait(&self, arrival: Arrival, now: Instant) {
        if now >= arrival.time + STALL_THRESHOLD {
            self.stalled_until_count.fetch_max(arrival.token_count + 1, Ordering::Relaxed);
        }
    }

    fn is_stalled(&self) -> bool {
        self.token_count.load(Ordering::Relaxed) < self.stalled_until_count.load(Ordering::Relaxed)
    }
}

impl DirectRounds {
    pub(crate) fn arrival(&self) -> Arrival {
        self.0.log_stall.arrival(Instant::now(), self.witness().checkpoint())
    }

    /// Records that the log has brought a new request to its token.
    pub(crate) fn record_log_token(&self) {
        self.0.log_stall.record_token();
    }

    pub(crate) fn is_log_stalled(&self) -> bool {
        self.0.log_stall.is_stalled()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_log_without_any_token_is_stalled() {
        let (stall, start) = (LogStall::default(), Instant::now());
        let (censored, end) = (stall.arrival(start, 0), start + STALL_THRESHOLD);
        stall.record_token();
        stall.record_wait(censored, end);
        assert!(!stall.is_stalled(), "the log has decided another mail");
        let waiting = stall.arrival(start, 0);
        stall.record_wait(waiting, end - Duration::from_millis(1));
        assert!(!stall.is_stalled());
        stall.record_wait(waiting, end);
        assert!(stall.is_stalled());
        stall.record_token();
        stall.record_wait(waiting, end);
        assert!(!stall.is_stalled(), "one token ends the stall, although an older request still waits");
    }
}
