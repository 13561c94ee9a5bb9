//! This server's most recent refusals to sign, with their reasons, for operators.
//!
//! # Guarantees
//!
//! At most [`KEPT`] refusals are kept, and a repetition only increments a count
//! (`the_same_refusal_takes_one_place_and_the_oldest_goes`). They are lost at a restart, but also appear in the
//! server's log.

use std::collections::VecDeque;

use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use parking_lot::Mutex;

pub use super::engine::SigningRequestKind;
use super::metrics;
use super::safety_rules::RefusalToSign;

pub const KEPT: usize = 256;

/// What was refused, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusalRecord {
    pub asked: SigningRequestKind,
    pub exchange: ExchangeId,
    pub round: VotingRound,
    pub refusal: RefusalToSign,
    pub first: Timestamp,
    pub last: Timestamp,
    /// How often it was refused for the same reason.
    pub count: u64,
}

#[derive(Debug, Default)]
pub struct RecentRefusalsToSign(Mutex<VecDeque<RefusalRecord>>);

impl RecentRefusalsToSign {
    pub(super) fn add(
        &self,
        asked: SigningRequestKind,
        exchange: &ExchangeId,
        round: VotingRound,
        refusal: &RefusalToSign,
        now: Timestamp,
    ) {
        metrics::refused(refusal);
        let mut kept = self.0.lock();
        let same = kept.iter().position(|held| {
            (held.asked, held.exchange, held.round) == (asked, *exchange, round)
                && held.refusal.reason() == refusal.reason()
        });
        let before = same.and_then(|place| kept.remove(place));
        let (first, count) = before.map_or((now, 0), |held| (held.first, held.count));
        if kept.len() >= KEPT {
            kept.pop_front();
        }
        kept.push_back(RefusalRecord {
            asked,
            exchange: *exchange,
            round,
            refusal: refusal.clone(),
            first,
            last: now,
            count: count.saturating_add(1),
        });
    }

    /// All retained refusals, newest first.
    pub fn newest(&self) -> Vec<RefusalRecord> {
        self.0.lock().iter().rev().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::after;

    #[test]
    fn the_same_refusal_takes_one_place_and_the_oldest_goes() {
        let refusals = RecentRefusalsToSign::default();
        let id = |number: usize| {
            ExchangeId::new([number as u8, (number >> 8) as u8].repeat(16).try_into().unwrap())
        };
        let add = |number, refusal: &RefusalToSign, time| {
            refusals.add(SigningRequestKind::Share, &id(number), VotingRound::FIRST, refusal, after(time));
        };
        for number in 0..KEPT {
            add(number, &RefusalToSign::NotCertified, 1);
        }
        add(3, &RefusalToSign::NotCertified, 2);
        let kept = refusals.newest();
        assert_eq!(kept.len(), KEPT);
        let newest = &kept[0];
        assert_eq!(
            (newest.exchange, newest.first, newest.last, newest.count),
            (id(3), after(1), after(2), 2)
        );
        add(3, &RefusalToSign::Decided, 3);
        let kept = refusals.newest();
        assert_eq!(kept.len(), KEPT);
        assert_eq!(
            (&kept[0].refusal, kept[0].count),
            (&RefusalToSign::Decided, 1),
            "another reason is another refusal"
        );
        assert!(kept.iter().all(|refused| refused.exchange != id(0)), "the oldest has gone");
    }
}
