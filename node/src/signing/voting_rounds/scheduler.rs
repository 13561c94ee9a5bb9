//! Schedules which contested exchanges are handled next.
//!
//! # Specification
//!
//! A Byzantine leader can commit any number of exchanges that cannot be decided for months, and prolong each attempt by
//! not answering. So there are [`TOGETHER`] slots, and an attempt keeps its slot for at most [`HELD`]; after that it
//! continues without one. Free slots go in turn to
//!
//! - all contested exchanges, round-robin from newest to oldest;
//! - the newest;
//! - those whose shares were refused.
//!
//! Each exchange waits for its last round to time out, and backs off after every failed attempt.
//!
//! # Guarantees
//!
//! - Older exchanges delay neither the first attempt for a new one nor its later ones
//!   (`what_was_ordered_before_holds_nothing_up`).
//! - Newer exchanges never starve an older one (`whatever_comes_later_all_get_their_turns`).
//! - Only about the last minute's attempts are remembered, and at most [`TOGETHER`] start at a time, so neither memory
//!   nor work grows with the number of contested exchanges (both tests).

use std::collections::HashMap;
use std::time::{Duration, Instant};

use fairpost_proto::ids::ExchangeId;

use crate::signing::DisputedMailSortKey;

/// The number of slots.
const TOGETHER: usize = 16;
/// How long an attempt keeps its slot: longer than responsive members need.
const HELD: Duration = Duration::from_secs(1);
/// Delay before the first retry. It doubles with each retry.
const AGAIN: Duration = Duration::from_secs(1);
/// Upper limit of that delay.
const LONGEST: Duration = Duration::from_secs(30);

/// The retry state of each exchange, and the round-robin position.
#[derive(Default)]
pub(super) struct RoundScheduler {
    tries: HashMap<ExchangeId, Tries>,
    /// The last exchange that had its round-robin turn; `None` to start again from the newest.
    last: Option<DisputedMailSortKey>,
}

/// What was tried for an exchange.
struct Tries {
    next: Instant,
    pause: Duration,
    /// When the attempt began that is under way.
    began: Option<Instant>,
}

impl RoundScheduler {
    /// Selects the exchanges to handle now.
    ///
    /// `contested` returns the newest contested exchanges whose last round has timed out. Its arguments are an optional
    /// exclusive upper bound, a maximum count, and a filter. `refused` lists the exchanges whose shares are refused,
    /// and `is_over` tells whether the last round of one of those has timed out.
    pub(super) fn take(
        &mut self,
        now: Instant,
        is_over: impl Fn(&ExchangeId) -> bool,
        contested: impl Fn(
            Option<DisputedMailSortKey>,
            usize,
            &dyn Fn(&ExchangeId) -> bool,
        ) -> Vec<DisputedMailSortKey>,
        refused: Vec<ExchangeId>,
    ) -> Vec<ExchangeId> {
        // What has waited for its turn for so long may as well be new.
        self.tries.retain(|_, tries| tries.began.is_some() || now < tries.next + LONGEST);
        let began = self.tries.values().filter_map(|tries| tries.began);
        let held = began.filter(|began| now.duration_since(*began) < HELD).count();
        let free = TOGETHER.saturating_sub(held);
        if free == 0 {
            return Vec::new();
        }
        let is_due = |exchange: &ExchangeId| {
            let tries = self.tries.get(exchange);
            tries.is_none_or(|tries| tries.began.is_none() && tries.next <= now)
        };
        let (round, newest) = (contested(self.last, free, &is_due), contested(None, free, &is_due));
        let refused: Vec<ExchangeId> =
            refused.into_iter().filter(|exchange| is_due(exchange) && is_over(exchange)).collect();
        let mut due = Vec::new();
        for turn in 0..free {
            let (round, newest) = (round.get(turn), newest.get(turn));
            let contested = round.into_iter().chain(newest).map(|(_, _, exchange)| exchange);
            for exchange in contested.chain(refused.get(turn)) {
                if due.len() < free && !due.contains(exchange) {
                    due.push(*exchange);
                }
            }
        }
        self.last = round.into_iter().take_while(|(_, _, exchange)| due.contains(exchange)).last();
        for exchange in &due {
            let fresh = Tries { next: now, pause: AGAIN, began: None };
            self.tries.entry(*exchange).or_insert(fresh).began = Some(now);
        }
        due
    }

    /// Shortens the exchange's backoff.
    pub(super) fn retry_by(&mut self, latest: Instant, exchange: &ExchangeId) {
        if let Some(tries) = self.tries.get_mut(exchange) {
            tries.next = tries.next.min(latest);
        }
    }

    /// Ends the attempt for this exchange. If it `opened` a round, the backoff is reset, whatever that round's outcome.
    pub(super) fn done(&mut self, now: Instant, exchange: &ExchangeId, opened: bool) {
        if let Some(tries) = self.tries.get_mut(exchange) {
            if opened {
                tries.pause = AGAIN;
            }
            tries.next = now + tries.pause;
            tries.pause = (tries.pause * 2).min(LONGEST);
            tries.began = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::ops::Bound;

    use fairpost_proto::evidence_log_leaf::VotingRound;

    use super::*;
    use crate::signing::voting_rounds::{self, LEADER, OTHERS};

    /// Until a place is free, and until that is seen.
    const SOON: Duration = Duration::from_millis(1500);

    /// Exchanges for which every attempt is in vain.
    struct Trial {
        turns: RoundScheduler,
        contested: BTreeSet<DisputedMailSortKey>,
        lasts: Duration,
        /// Until when attempts last.
        under_way: Vec<(Instant, ExchangeId)>,
        now: Instant,
    }

    /// An exchange of this entry.
    fn ordered(sequence: u64, number: usize) -> DisputedMailSortKey {
        let mut id = [0; 32];
        id[..8].copy_from_slice(&sequence.to_be_bytes());
        id[8..16].copy_from_slice(&number.to_be_bytes());
        (sequence, number, ExchangeId::new(id))
    }

    impl Trial {
        /// So many exchanges of one entry have been contested for a minute.
        fn of(count: usize, lasts: Duration) -> Self {
            let contested = (0..count).map(|number| ordered(2, number)).collect();
            let (turns, under_way, now) = (RoundScheduler::default(), Vec::new(), Instant::now());
            let mut trial = Self { turns, contested, lasts, under_way, now };
            for _ in 0..240 {
                trial.look();
            }
            trial
        }

        /// A quarter of a second passes. Gives whose turn it is then.
        fn look(&mut self) -> Vec<ExchangeId> {
            self.now += Duration::from_millis(250);
            let now = self.now;
            for (end, exchange) in self.under_way.extract_if(.., |(end, _)| *end <= now) {
                self.turns.done(end, &exchange, false);
            }
            let due = self.turns.take(
                now,
                |_| true,
                |before, most, is_due| {
                    let before = before.map_or(Bound::Unbounded, Bound::Excluded);
                    let newest = self.contested.range((Bound::Unbounded, before)).rev();
                    newest.filter(|(_, _, exchange)| is_due(exchange)).take(most).copied().collect()
                },
                Vec::new(),
            );
            self.under_way.extend(due.iter().map(|exchange| (now + self.lasts, *exchange)));
            assert!(due.len() <= TOGETHER && self.under_way.len() <= 8 * TOGETHER);
            assert!(self.turns.tries.len() < 4096, "{} are kept in mind", self.turns.tries.len());
            due
        }

        /// How long it takes until it is this exchange's turn.
        fn turn_of(&mut self, (_, _, exchange): DisputedMailSortKey) -> Duration {
            let since = self.now;
            while !self.look().contains(&exchange) {
                assert!(self.now - since < Duration::from_secs(600), "it never gets its turn");
            }
            self.now - since
        }
    }

    /// An attempt ends at once, or when a member has not answered for long.
    const LASTING: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(6)];

    #[test]
    fn what_was_ordered_before_holds_nothing_up() {
        for count in [100, 1024, 5000] {
            // In the same entry, and in a later one.
            for late in [ordered(2, count), ordered(3, 0)] {
                for lasts in LASTING {
                    let mut trial = Trial::of(count, lasts);
                    trial.contested.insert(late);
                    let took = trial.turn_of(late);
                    assert!(took <= SOON, "{took:?} behind {count}");
                    for pause in [1, 2, 4].map(Duration::from_secs) {
                        let took = trial.turn_of(late);
                        assert!(took <= lasts + pause + SOON, "{took:?} behind {count}");
                    }
                }
            }
        }
    }

    #[test]
    fn whatever_comes_later_all_get_their_turns() {
        for lasts in LASTING {
            let (mut trial, old) = (Trial::of(1024, lasts), ordered(1, 0));
            trial.contested.insert(old);
            for sequence in 3..6 {
                // As many again come meanwhile.
                trial.contested.extend((0..1024).map(|number| ordered(sequence, number)));
                trial.turn_of(old);
            }
        }
    }

    /// How long each round of one exchange lasts where none is finished, and these members see to it, each after so
    /// long in the first ones.
    fn lasted(waits: &[Duration], is_refused: bool) -> Vec<Duration> {
        let (mut now, contested, mut lasted) = (Instant::now(), ordered(1, 0), Vec::new());
        let (mut opened, mut round) = (now, VotingRound::FIRST);
        let mut members: Vec<(Duration, RoundScheduler)> =
            waits.iter().map(|wait| (*wait, RoundScheduler::default())).collect();
        while lasted.len() < 10 {
            now += Duration::from_millis(50);
            for (wait, turns) in &mut members {
                let age = now - opened;
                let due = turns.take(
                    now,
                    |_| age >= voting_rounds::time(*wait, round),
                    |_, _, is_due| {
                        let lacking =
                            !is_refused && age >= voting_rounds::time(*wait, round) && is_due(&contested.2);
                        lacking.then_some(contested).into_iter().collect()
                    },
                    is_refused.then_some(contested.2).into_iter().collect(),
                );
                if !due.is_empty() {
                    turns.done(now, &contested.2, true);
                    lasted.push(age);
                    (opened, round) = (now, round.next().unwrap());
                }
            }
        }
        lasted
    }

    #[test]
    fn each_round_gets_more_time_than_the_one_before() {
        let with_leader = [LEADER, OTHERS, OTHERS, OTHERS, OTHERS, OTHERS, OTHERS];
        // Also where the leader does nothing.
        for waits in [&with_leader[..], &with_leader[1..]] {
            for is_refused in [false, true] {
                let lasted = lasted(waits, is_refused);
                assert_eq!(lasted[..2], [waits[0]; 2], "the next ones come soon");
                let grows = |pair: &[Duration]| pair[0] < pair[1] || pair[0] >= voting_rounds::LONGEST;
                assert!(
                    lasted[1..].windows(2).all(grows) && lasted[9] >= voting_rounds::LONGEST,
                    "{lasted:?}"
                );
            }
        }
    }
}
