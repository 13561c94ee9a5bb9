//! A member's timers for direct rounds, and the openings that it has picked as proposer. All are in memory.
//!
//! Each caller has its own, so a Byzantine member can neither restart nor displace those of an honest driver.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::log_entry::NewRoundJustification;

use super::rules::{READY_DELAY, timeout};

const MAX_MAILS_PER_CALLER: usize = 512;
/// How long a caller's timers outlast its last call.
const RETENTION: Duration = Duration::from_secs(120);
/// A driver calls again within `READY_DELAY`, unless it waits for its turn while others call. So a longer gap between
/// any calls of one member is an outage, after which the log gets its time again.
const MAX_CALL_GAP: Duration = Duration::from_secs(15);

#[derive(Default)]
pub(crate) struct Timers(BTreeMap<u16, CallerTimers>);

#[derive(Default)]
struct CallerTimers {
    last_call_at: Option<Instant>,
    mails: BTreeMap<ExchangeId, MailTimers>,
}

pub(super) struct MailTimers {
    ready_at: Instant,
    last_call_at: Instant,
    /// The highest round that the caller has shown a quorum to have reached, and when that round times out.
    round: Option<(VotingRound, Instant)>,
    opening: Option<(VotingRound, NewRoundJustification)>,
}

impl Timers {
    /// Records a call, and returns the caller's timers for the mail. `None` if there is no room for them.
    pub(super) fn record_call(
        &mut self,
        caller: u16,
        exchange: ExchangeId,
        now: Instant,
    ) -> Option<&mut MailTimers> {
        let CallerTimers { last_call_at, mails } = self.0.entry(caller).or_default();
        let ready_at = now + READY_DELAY;
        if last_call_at.replace(now).is_some_and(|previous_call_at| now > previous_call_at + MAX_CALL_GAP) {
            mails.values_mut().for_each(|timers| timers.ready_at = ready_at);
        }
        mails.retain(|_, timers| now < timers.last_call_at + RETENTION);
        if mails.len() >= MAX_MAILS_PER_CALLER && !mails.contains_key(&exchange) {
            // Other drivers need an opening that this caller has brought, so it cannot evict that.
            let evictable = mails.iter().filter(|(_, timers)| timers.opening.is_none());
            let oldest = *evictable.min_by_key(|(_, timers)| timers.last_call_at)?.0;
            mails.remove(&oldest);
        }
        let timers = mails.entry(exchange).or_insert(MailTimers {
            ready_at,
            last_call_at: now,
            round: None,
            opening: None,
        });
        timers.last_call_at = now;
        Some(timers)
    }

    pub(super) fn remove(&mut self, exchange: &ExchangeId) {
        for caller in self.0.values_mut() {
            caller.mails.remove(exchange);
        }
    }

    /// The opening that this member has picked for this round, whoever has brought it.
    pub(super) fn opening(
        &self,
        exchange: &ExchangeId,
        round: VotingRound,
    ) -> Option<&NewRoundJustification> {
        let mut openings = self.0.values().filter_map(|caller| caller.mails.get(exchange)?.opening.as_ref());
        openings.find(|(opened_round, _)| *opened_round == round).map(|(_, opening)| opening)
    }
}

impl MailTimers {
    pub(super) fn time_until_ready(&self, now: Instant) -> Duration {
        self.ready_at.saturating_duration_since(now)
    }

    /// Starts the timer of `shown_round`, unless that of a round as high has been started. Returns the round whose
    /// timer was started last, and the time that it has left.
    pub(super) fn time_round(
        &mut self,
        shown_round: Option<VotingRound>,
        now: Instant,
    ) -> Option<(VotingRound, Duration)> {
        if shown_round > self.round.map(|(round, _)| round) {
            self.round = shown_round.map(|round| (round, now + timeout(round)));
        }
        self.round.map(|(round, ends_at)| (round, ends_at.saturating_duration_since(now)))
    }

    pub(super) fn keep_opening(&mut self, round: VotingRound, opening: &NewRoundJustification) {
        if self.opening.as_ref().is_none_or(|(stored_round, _)| *stored_round < round) {
            self.opening = Some((round, opening.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::direct::rules::first_round;
    use crate::testing::TestSigners;

    fn exchange(number: usize) -> ExchangeId {
        ExchangeId::new(*fairpost_proto::ids::Digest::of(&number.to_be_bytes()).as_bytes())
    }

    #[test]
    fn a_flood_displaces_no_opening_or_foreign_timer() {
        let (mut timers, start) = (Timers::default(), Instant::now());
        let (opening, later) = (TestSigners::new().opening(1, &[], &[]), start + READY_DELAY);
        timers.record_call(0, exchange(0), start).unwrap();
        timers.record_call(3, exchange(0), start).unwrap().keep_opening(first_round(), &opening);
        for number in 1..2 * MAX_MAILS_PER_CALLER {
            timers.record_call(3, exchange(number), later).unwrap();
        }
        assert_eq!(timers.0[&3].mails.len(), MAX_MAILS_PER_CALLER);
        assert_eq!(timers.opening(&exchange(0), first_round()), Some(&opening));
        assert!(timers.record_call(0, exchange(0), later).unwrap().time_until_ready(later).is_zero());
        timers.record_call(3, exchange(0), later + RETENTION).unwrap();
        assert_eq!((timers.0[&3].mails.len(), timers.opening(&exchange(0), first_round())), (1, None));
    }

    #[test]
    fn the_log_gets_its_time_again_after_an_outage() {
        let (mut timers, start) = (Timers::default(), Instant::now());
        let waits = [0, 10, 70, 80].map(|seconds| {
            let now = start + Duration::from_secs(seconds);
            timers.record_call(0, exchange(0), now).unwrap().time_until_ready(now).as_secs()
        });
        assert_eq!(waits, [10, 0, 10, 0]);
    }

    #[test]
    fn a_wait_for_a_turn_is_no_outage() {
        let (mut timers, start) = (Timers::default(), Instant::now());
        // Only caller 0 has other drivers, which call while the first mail waits.
        let calls = [(0, 0, 0), (1, 0, 0), (0, 1, 12), (0, 2, 24), (0, 0, 36), (1, 0, 36)];
        let waits = calls.map(|(caller, mail, seconds)| {
            let now = start + Duration::from_secs(seconds);
            timers.record_call(caller, exchange(mail), now).unwrap().time_until_ready(now).as_secs()
        });
        assert_eq!(waits[4..], [0, 10]);
    }
}
