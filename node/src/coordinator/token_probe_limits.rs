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
const EACH: usize = 4;
/// How long the failures at a mail count. Not for ever: its obstacle may go away, and a censor lead then.
const REMEMBERED: Duration = Duration::from_secs(900);

pub(super) struct TokenProbeLimits {
    own: Semaphore,
    requested: Arc<ConcurrencyLimit<u16>>,
    /// The leaders that were replaced while they owed a mail's token, and when that is forgotten.
    failed: Mutex<HashMap<ExchangeId, (BTreeSet<u64>, Instant)>>,
}

impl Default for TokenProbeLimits {
    fn default() -> Self {
        let requested = ConcurrencyLimit::new(EACH, usize::MAX);
        Self { own: Semaphore::new(EACH), requested, failed: Mutex::default() }
    }
}

impl TokenProbeLimits {
    /// First come, first served, so that a leader can't keep a token from its probe by delaying newer ones.
    pub(super) async fn own_turn(&self) -> Option<SemaphorePermit<'_>> {
        self.own.acquire().await.ok()
    }

    pub(super) fn place_for(&self, member: u16) -> Option<ConcurrencyPermit<u16>> {
        self.requested.take(member)
    }

    pub(super) fn record_failure(&self, exchange: ExchangeId, leader: u64, now: Instant) {
        let mut failed = self.failed.lock();
        failed.retain(|_, (_, until)| now < *until);
        let (leaders, until) = failed.entry(exchange).or_insert_with(|| (BTreeSet::new(), now));
        leaders.insert(leader);
        *until = now + REMEMBERED;
    }

    pub(super) fn may_blame(&self, exchange: &ExchangeId, faults: usize, now: Instant) -> bool {
        self.failed
            .lock()
            .get(exchange)
            .is_none_or(|(leaders, until)| leaders.len() <= faults || *until <= now)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn only_the_oldest_tokens_are_timed() {
        let limits = TokenProbeLimits::default();
        let _flood = [(); EACH].map(|()| limits.place_for(3).unwrap());
        assert!(limits.place_for(3).is_none() && limits.place_for(2).is_some());
        let mut timed: Vec<_> = (0..EACH).map(|_| limits.own_turn().now_or_never().unwrap()).collect();
        let mut older = Box::pin(limits.own_turn());
        assert!(older.as_mut().now_or_never().is_none());
        timed.truncate(EACH - 1);
        assert!(limits.own_turn().now_or_never().is_none(), "a newer one overtakes");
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
        assert!(limits.may_blame(&other, 1, now) && limits.may_blame(&stuck, 1, now + REMEMBERED));
    }
}
