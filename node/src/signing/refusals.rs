//! This server's most recent refusals to sign, with their reasons, for operators.
//!
//! # Guarantees
//!
//! At most [`KEPT`] refusals are kept, and a repetition only increments a count
//! (`repeated_refusals_share_a_record_and_the_oldest_is_evicted`). They are lost at a restart, but also appear in the
//! server's log.

use std::collections::VecDeque;

use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Timestamp};
use fairpost_witness::signing::engine::SigningRequestKind;
use fairpost_witness::signing::safety_rules::RefusalToSign;
use parking_lot::Mutex;

use super::metrics;

/// The maximum number of refusals that are retained.
pub(crate) const KEPT: usize = 256;

/// What was refused, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RefusalRecord {
    /// The kind of signature that was requested.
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
pub(crate) struct RecentRefusalsToSign(Mutex<VecDeque<RefusalRecord>>);

impl RecentRefusalsToSign {
    pub(super) fn add(
        &self,
        request_kind: SigningRequestKind,
        exchange: &ExchangeId,
        round: VotingRound,
        refusal: &RefusalToSign,
        now: Timestamp,
    ) {
        metrics::count_refusal(refusal);
        let mut records = self.0.lock();
        let duplicate_index = records.iter().position(|record| {
            (record.asked, record.exchange, record.round) == (request_kind, *exchange, round)
                && record.refusal.reason() == refusal.reason()
        });
        let previous_record = duplicate_index.and_then(|index| records.remove(index));
        let (first, count) = previous_record.map_or((now, 0), |record| (record.first, record.count));
        if records.len() >= KEPT {
            records.pop_front();
        }
        records.push_back(RefusalRecord {
            asked: request_kind,
            exchange: *exchange,
            round,
            refusal: refusal.clone(),
            first,
            last: now,
            count: count.saturating_add(1),
        });
    }

    /// All retained refusals, newest first.
    pub(crate) fn newest(&self) -> Vec<RefusalRecord> {
        self.0.lock().iter().rev().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::after;

    #[test]
    fn repeated_refusals_share_a_record_and_the_oldest_is_evicted() {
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
        let records = refusals.newest();
        assert_eq!(records.len(), KEPT);
        let newest = &records[0];
        assert_eq!(
            (newest.exchange, newest.first, newest.last, newest.count),
            (id(3), after(1), after(2), 2)
        );
        add(3, &RefusalToSign::Decided, 3);
        let records = refusals.newest();
        assert_eq!(records.len(), KEPT);
        assert_eq!(
            (&records[0].refusal, records[0].count),
            (&RefusalToSign::Decided, 1),
            "another reason gets its own record"
        );
        assert!(records.iter().all(|record| record.exchange != id(0)), "the oldest record is evicted");
    }
}
