//! Limits the probes for late tokens, which could otherwise depose honest leaders.
//!
//! Failed votes are repeated only a few at a time, so only a few tokens are timed at a time. And if more than `f`
//! leaders have failed at a mail, one of them was honest, so the fault is the mail's.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_api::tls::{ConcurrencyLimit, ConcurrencyPermit};
use fairpost_proto::ids::ExchangeId;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

/// How many tokens are timed for this member's clients, and for each other member.
const MAX_PROBES_PER_MEMBER: usize = 4;
/// How long leaders' failures at a mail count. Not for ever: the mail may become decidable, and then be censored.
const FAILURE_RETENTION: Duration = Duration::from_secs(900);

pub(super) struct TokenProbeLimits {
    own_probes: Semaphore,
    requested_probes: Arc<ConcurrencyLimit<u16>>,
    /// The leaders that were replaced while they owed a mail's token, and when that is forgotten.
    failed_leaders: Mutex<HashMap<ExchangeId, (BTreeSet<u64>, Instant)>>,
}

impl Default for TokenProbeLimits {
    fn default() -> Self {
        let requested_probes = ConcurrencyLimit::new(MAX_PROBES_PER_MEMBER, usize::MAX);
        Self {
            own_probes: Semaphore::new(MAX_PROBES_PER_MEMBER),
            requested_probes,
            failed_leaders: Mutex::default(),
        }
    }
}

impl TokenProbeLimits {
    /// First come, first served, so that a leader can't keep a token from its probe by delaying newer ones.
    pub(super) async fn acquire_own_permit(&self) -> Option<SemaphorePermit<'_>> {
        self.own_probes.acquire().await.ok()
    }

    pub(super) fn try_acquire_for(&self, member: u16) -> Option<ConcurrencyPermit<u16>> {
        self.requested_probes.take(member)
    }

    pub(super) fn record_failure(&self, exchange: ExchangeId, leader: u64, now: Instant) {
        let mut failed_leaders = self.failed_leaders.lock();
        failed_leaders.retain(|_, (_, expires_at)| now < *expires_at);
        let (leaders, expires_at) = failed_leaders.entry(exchange).or_insert_with(|| (BTreeSet::new(), now));
        leaders.insert(leader);
        *expires_at = now + FAILURE_RETENTION;
    }

    /// Whether a late token counts against the leader. If more than `max_faults` leaders have recently failed at this
    /// mail, one was honest, so it does not.
    pub(super) fn may_blame(&self, exchange: &ExchangeId, max_faults: usize, now: Instant) -> bool {
        self.failed_leaders
            .lock()
            .get(exchange)
            .is_none_or(|(leaders, expires_at)| leaders.len() <= max_faults || *expires_at <= now)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn only_the_oldest_tokens_are_timed() {
        let limits = TokenProbeLimits::default();
        let _flood = [(); MAX_PROBES_PER_MEMBER].map(|()| limits.try_acquire_for(3).unwrap());
        assert!(limits.try_acquire_for(3).is_none() && limits.try_acquire_for(2).is_some());
        let mut permits: Vec<_> =
            (0..MAX_PROBES_PER_MEMBER).map(|_| limits.acquire_own_permit().now_or_never().unwrap()).collect();
        let mut older = Box::pin(limits.acquire_own_permit());
        assert!(older.as_mut().now_or_never().is_none());
        permits.truncate(MAX_PROBES_PER_MEMBER - 1);
        assert!(limits.acquire_own_permit().now_or_never().is_none(), "a newer waiter must not overtake");
        assert!(older.now_or_never().is_some());
    }

    #[test]
    fn a_mail_deposes_few_leaders_in_succession() {
        let (limits, now) = (TokenProbeLimits::default(), Instant::now());
        let [stuck, other] = [1, 2].map(|byte| ExchangeId::new([byte; 32]));
        let blames = [3, 3, 0].map(|leader| {
            limits.record_failure(stuck, leader, now);
            limits.may_blame(&stuck, 1, now)
        });
        assert_eq!(blames, [true, true, false]);
        assert!(limits.may_blame(&other, 1, now) && limits.may_blame(&stuck, 1, now + FAILURE_RETENTION));
    }
}
