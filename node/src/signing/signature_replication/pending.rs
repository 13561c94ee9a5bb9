//! Replicated tokens that await verification, with a quota per member.
//!
//! Each member has its own slot for each verdict of each exchange, so none can displace another's token.

use std::collections::BTreeMap;

use fairpost_proto::ids::{ExchangeId, Verdict};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::ReplicatedThresholdSignature;

/// Maximum number of pending tokens per member, which amounts to a few megabytes.
const MAX_TOKENS_PER_MEMBER: usize = 32 * 1024;

type Key = (ExchangeId, Verdict, u16);
pub(super) type UnverifiedSignature = (u16, ReplicatedThresholdSignature);

/// The tokens, and their number.
#[derive(Default)]
pub(super) struct VerificationQueue(Mutex<PendingTokens>, watch::Sender<usize>);

#[derive(Default)]
struct PendingTokens {
    tokens: BTreeMap<Key, ReplicatedThresholdSignature>,
    count_by_member: BTreeMap<u16, usize>,
}

impl VerificationQueue {
    /// Queues a token. Returns `false` if the member's quota is used up.
    pub(super) fn insert(&self, from: u16, token: ReplicatedThresholdSignature) -> bool {
        let pending = &mut *self.0.lock();
        let count = pending.count_by_member.entry(from).or_default();
        let key = (token.exchange, token.verdict, from);
        if pending.tokens.contains_key(&key) {
            return true;
        }
        if *count >= MAX_TOKENS_PER_MEMBER {
            return false;
        }
        *count += 1;
        pending.tokens.insert(key, token);
        self.1.send_replace(pending.tokens.len());
        true
    }

    /// Waits until this many tokens are pending.
    pub(super) async fn wait_for_count(&self, min_count: usize) {
        let _ = self.1.subscribe().wait_for(|count| *count >= min_count).await;
    }

    /// Keeps the gauge up to date. It has to be set from the epoch's own task.
    pub(super) async fn update_gauge(&self) {
        let mut count = self.1.subscribe();
        count.mark_changed();
        while count.changed().await.is_ok() {
            super::metrics::set_tokens_waiting(*count.borrow_and_update());
        }
    }

    /// Whether a token for this verdict is pending.
    pub(super) fn has(&self, exchange: &ExchangeId, verdict: Verdict) -> bool {
        let pending = self.0.lock();
        pending.tokens.range((*exchange, verdict, 0)..=(*exchange, verdict, u16::MAX)).next().is_some()
    }

    /// All pending tokens for this exchange.
    pub(super) fn for_exchange(&self, exchange: &ExchangeId) -> Vec<UnverifiedSignature> {
        let pending = self.0.lock();
        let entries =
            pending.tokens.range((*exchange, Verdict::Released, 0)..=(*exchange, Verdict::Expired, u16::MAX));
        entries.map(|((_, _, from), token)| (*from, *token)).collect()
    }

    pub(super) fn all(&self) -> Vec<UnverifiedSignature> {
        self.0.lock().tokens.iter().map(|((_, _, from), token)| (*from, *token)).collect()
    }

    /// Removes tokens that have been checked.
    pub(super) fn remove(&self, tokens: &[UnverifiedSignature]) {
        let pending = &mut *self.0.lock();
        for (from, token) in tokens {
            if pending.tokens.remove(&(token.exchange, token.verdict, *from)).is_some()
                && let Some(count) = pending.count_by_member.get_mut(from)
            {
                *count = count.saturating_sub(1);
            }
        }
        self.1.send_replace(pending.tokens.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(number: u8, byte: u8) -> ReplicatedThresholdSignature {
        ReplicatedThresholdSignature {
            exchange: ExchangeId::new([number; 32]),
            verdict: Verdict::Released,
            token: [byte; 96],
        }
    }

    #[test]
    fn each_sender_has_its_own_slot() {
        let pending = VerificationQueue::default();
        for (number, from) in [(1, 0), (2, 0), (3, 0), (1, 2)] {
            assert!(pending.insert(from, copy(number, from as u8)));
        }
        assert_eq!(pending.for_exchange(&ExchangeId::new([1; 32])), [(0, copy(1, 0)), (2, copy(1, 2))]);
        assert_eq!(pending.all().len(), 4);
        pending.remove(&[(0, copy(1, 0)), (2, copy(1, 2))]);
        assert!(!pending.has(&ExchangeId::new([1; 32]), Verdict::Released));
        assert!(pending.has(&ExchangeId::new([2; 32]), Verdict::Released));
        assert!(!pending.has(&ExchangeId::new([2; 32]), Verdict::Refused));
    }

    #[test]
    fn the_gauge_follows_the_waiting_copies() {
        use futures::FutureExt as _;
        let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
        let pending = VerificationQueue::default();
        let mut report = Box::pin(pending.update_gauge());
        let mut gauge_is = |count: usize| {
            metrics::with_local_recorder(&recorder, || report.as_mut().now_or_never());
            recorder.handle().render().contains(&format!("fairpost_token_copies_waiting {count}\n"))
        };
        assert!(gauge_is(0));
        assert!(pending.insert(1, copy(1, 0)) && pending.insert(2, copy(1, 0)));
        assert!(gauge_is(2));
        pending.remove(&[(1, copy(1, 0))]);
        assert!(gauge_is(1));
    }

    #[test]
    fn a_member_cannot_use_up_anothers_quota() {
        let pending = VerificationQueue::default();
        let numbered = |number: usize| {
            let mut id = [0; 32];
            id[..8].copy_from_slice(&number.to_be_bytes());
            ReplicatedThresholdSignature { exchange: ExchangeId::new(id), ..copy(0, 0) }
        };
        assert!((0..MAX_TOKENS_PER_MEMBER).all(|number| pending.insert(1, numbered(number))));
        assert!(!pending.insert(1, numbered(MAX_TOKENS_PER_MEMBER)));
        assert!(pending.insert(1, numbered(0)), "a duplicate needs no quota");
        assert!(pending.insert(2, numbered(MAX_TOKENS_PER_MEMBER)));
        pending.remove(&[(1, numbered(0))]);
        assert!(pending.insert(1, numbered(MAX_TOKENS_PER_MEMBER)));
    }
}
