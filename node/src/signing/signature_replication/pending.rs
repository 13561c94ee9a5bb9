//! Replicated tokens that await verification, with a quota per member.
//!
//! Each member has its own slot for each verdict of each exchange, so none can displace another's token.

use std::collections::BTreeMap;
use std::ops::Bound;

use fairpost_proto::ids::{ExchangeId, Verdict};
use parking_lot::Mutex;

use super::ReplicatedThresholdSignature;

/// Maximum number of pending tokens per member, which amounts to a few megabytes.
const EACH: usize = 32 * 1024;

type Key = (ExchangeId, Verdict, u16);
pub(super) type UnverifiedSignature = (u16, ReplicatedThresholdSignature);

#[derive(Default)]
pub(super) struct VerificationQueue(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    copies: BTreeMap<Key, ReplicatedThresholdSignature>,
    counts: BTreeMap<u16, usize>,
    /// The last that was given out to be checked: the next ones come after it.
    last: Option<Key>,
}

impl VerificationQueue {
    /// Queues a token. Returns `false` if the member's quota is used up.
    pub(super) fn insert(&self, from: u16, copy: ReplicatedThresholdSignature) -> bool {
        let waiting = &mut *self.0.lock();
        let count = waiting.counts.entry(from).or_default();
        let key = (copy.exchange, copy.verdict, from);
        if waiting.copies.contains_key(&key) {
            return true;
        }
        if *count >= EACH {
            return false;
        }
        *count += 1;
        waiting.copies.insert(key, copy);
        true
    }

    pub(super) fn count(&self) -> usize {
        self.0.lock().copies.len()
    }

    /// Whether a token for this verdict is pending.
    pub(super) fn has(&self, exchange: &ExchangeId, verdict: Verdict) -> bool {
        let waiting = self.0.lock();
        waiting.copies.range((*exchange, verdict, 0)..=(*exchange, verdict, u16::MAX)).next().is_some()
    }

    /// All pending tokens for this exchange.
    pub(super) fn of(&self, exchange: &ExchangeId) -> Vec<UnverifiedSignature> {
        let waiting = self.0.lock();
        let all =
            waiting.copies.range((*exchange, Verdict::Released, 0)..=(*exchange, Verdict::Expired, u16::MAX));
        all.map(|((_, _, from), copy)| (*from, *copy)).collect()
    }

    pub(super) fn all(&self) -> Vec<UnverifiedSignature> {
        self.0.lock().copies.iter().map(|((_, _, from), copy)| (*from, *copy)).collect()
    }

    /// The next batch, round-robin. Tokens stay pending until they are removed.
    pub(super) fn next(&self, most: usize) -> Vec<UnverifiedSignature> {
        let waiting = &mut *self.0.lock();
        let start = waiting.last.map_or(Bound::Unbounded, Bound::Excluded);
        let mut next: Vec<(Key, ReplicatedThresholdSignature)> = waiting
            .copies
            .range((start, Bound::Unbounded))
            .take(most)
            .map(|(key, copy)| (*key, *copy))
            .collect();
        if next.is_empty() {
            next = waiting.copies.iter().take(most).map(|(key, copy)| (*key, *copy)).collect();
        }
        waiting.last = next.last().map(|(key, _)| *key);
        next.into_iter().map(|((_, _, from), copy)| (from, copy)).collect()
    }

    /// Removes tokens that have been checked.
    pub(super) fn remove(&self, checked: &[UnverifiedSignature]) {
        let waiting = &mut *self.0.lock();
        for (from, copy) in checked {
            if waiting.copies.remove(&(copy.exchange, copy.verdict, *from)).is_some()
                && let Some(count) = waiting.counts.get_mut(from)
            {
                *count = count.saturating_sub(1);
            }
        }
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
    fn all_copies_have_their_turn_and_their_places() {
        let pending = VerificationQueue::default();
        for (number, from) in [(1, 0), (2, 0), (3, 0), (1, 2)] {
            assert!(pending.insert(from, copy(number, from as u8)));
        }
        assert_eq!(pending.of(&ExchangeId::new([1; 32])), [(0, copy(1, 0)), (2, copy(1, 2))]);
        assert_eq!(pending.next(3), [(0, copy(1, 0)), (2, copy(1, 2)), (0, copy(2, 0))]);
        assert_eq!(pending.all().len(), 4, "wherever the turn is");
        assert_eq!(pending.next(3), [(0, copy(3, 0))]);
        assert_eq!(pending.next(1), [(0, copy(1, 0))], "they wait on");
        pending.remove(&[(0, copy(1, 0)), (2, copy(1, 2))]);
        assert!(!pending.has(&ExchangeId::new([1; 32]), Verdict::Released));
        assert!(pending.has(&ExchangeId::new([2; 32]), Verdict::Released));
        assert!(!pending.has(&ExchangeId::new([2; 32]), Verdict::Refused));
    }

    #[test]
    fn one_member_can_not_take_anothers_room() {
        let pending = VerificationQueue::default();
        let numbered = |number: usize| {
            let mut id = [0; 32];
            id[..8].copy_from_slice(&number.to_be_bytes());
            ReplicatedThresholdSignature { exchange: ExchangeId::new(id), ..copy(0, 0) }
        };
        assert!((0..EACH).all(|number| pending.insert(1, numbered(number))));
        assert!(!pending.insert(1, numbered(EACH)));
        assert!(pending.insert(1, numbered(0)), "it is there");
        assert!(pending.insert(2, numbered(EACH)));
        pending.remove(&[(1, numbered(0))]);
        assert!(pending.insert(1, numbered(EACH)));
    }
}
