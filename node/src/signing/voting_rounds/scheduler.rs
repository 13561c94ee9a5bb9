//! Schedules which contested exchanges are handled next.
//!
//! # Specification
//!
//! A Byzantine leader can commit any number of exchanges that cannot be decided for months, and prolong each attempt by
//! not answering. So there are [`SLOT_COUNT`] slots, and an attempt keeps its slot for at most [`SLOT_TIMEOUT`]; after
//! that it continues without one. Free slots go in turn to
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
//!   (`older_exchanges_do_not_delay_a_new_one`).
//! - Newer exchanges never starve an older one (`newer_exchanges_do_not_starve_older_ones`).
//! - Only about the last minute's attempts are remembered, and at most [`SLOT_COUNT`] start at a time, so neither
//!   memory nor work grows with the number of contested exchanges (both tests).

use std::collections::HashMap;
use std::time::{Duration, Instant};

use fairpost_proto::ids::ExchangeId;
use fairpost_witness::signing::engine::ContestedSortKey;

const SLOT_COUNT: usize = 16;
/// How long an attempt keeps its slot: longer than responsive members need.
const SLOT_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay before the first retry. It doubles with each retry.
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// The retry state of each exchange, and the round-robin position.
#[derive(Default)]
pub(super) struct RoundScheduler {
    retries: HashMap<ExchangeId, RetryState>,
    /// The last exchange that had its round-robin turn; `None` to start again from the newest.
    round_robin_cursor: Option<ContestedSortKey>,
}

struct RetryState {
    retry_at: Instant,
    backoff: Duration,
    /// `None` unless an attempt is in progress.
    running_since: Option<Instant>,
}

impl RoundScheduler {
    /// Selects the exchanges to handle now.
    ///
    /// `contested` returns the newest contested exchanges whose last round has timed out. Its arguments are an optional
    /// exclusive upper bound, a maximum count, and a filter. `stuck` lists the exchanges whose shares are refused, and
    /// `has_timed_out` tells whether the last round of one of those has timed out.
    pub(super) fn select(
        &mut self,
        now: Instant,
        has_timed_out: impl Fn(&ExchangeId) -> bool,
        contested: impl Fn(Option<ContestedSortKey>, usize, &dyn Fn(&ExchangeId) -> bool) -> Vec<ContestedSortKey>,
        stuck: Vec<ExchangeId>,
    ) -> Vec<ExchangeId> {
        // Forget the backoff of an exchange whose retry is long overdue, which bounds the memory.
        self.retries.retain(|_, retry| retry.running_since.is_some() || now < retry.retry_at + MAX_BACKOFF);
        let start_times = self.retries.values().filter_map(|retry| retry.running_since);
        let used_slots =
            start_times.filter(|started_at| now.duration_since(*started_at) < SLOT_TIMEOUT).count();
        let free_slots = SLOT_COUNT.saturating_sub(used_slots);
        if free_slots == 0 {
            return Vec::new();
        }
        let may_start = |exchange: &ExchangeId| {
            let retry = self.retries.get(exchange);
            retry.is_none_or(|retry| retry.running_since.is_none() && retry.retry_at <= now)
        };
        let (round_robin, newest) = (
            contested(self.round_robin_cursor, free_slots, &may_start),
            contested(None, free_slots, &may_start),
        );
        let stuck: Vec<ExchangeId> =
            stuck.into_iter().filter(|exchange| may_start(exchange) && has_timed_out(exchange)).collect();
        let mut selected = Vec::new();
        for turn in 0..free_slots {
            let (round_robin, newest) = (round_robin.get(turn), newest.get(turn));
            let contested = round_robin.into_iter().chain(newest).map(|(_, _, exchange)| exchange);
            for exchange in contested.chain(stuck.get(turn)) {
                if selected.len() < free_slots && !selected.contains(exchange) {
                    selected.push(*exchange);
                }
            }
        }
        self.round_robin_cursor =
            round_robin.into_iter().take_while(|(_, _, exchange)| selected.contains(exchange)).last();
        for exchange in &selected {
            let initial_state = RetryState { retry_at: now, backoff: INITIAL_BACKOFF, running_since: None };
            self.retries.entry(*exchange).or_insert(initial_state).running_since = Some(now);
        }
        selected
    }

    /// Shortens the exchange's backoff.
    pub(super) fn retry_by(&mut self, deadline: Instant, exchange: &ExchangeId) {
        if let Some(retry) = self.retries.get_mut(exchange) {
            retry.retry_at = retry.retry_at.min(deadline);
        }
    }

    /// Ends the attempt for this exchange. If it has opened a round, the backoff is reset, whatever that round's
    /// outcome.
    pub(super) fn finish_attempt(&mut self, now: Instant, exchange: &ExchangeId, has_opened_round: bool) {
        if let Some(retry) = self.retries.get_mut(exchange) {
            if has_opened_round {
                retry.backoff = INITIAL_BACKOFF;
            }
            retry.retry_at = now + retry.backoff;
            retry.backoff = (retry.backoff * 2).min(MAX_BACKOFF);
            retry.running_since = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::ops::Bound;

    use fairpost_proto::evidence_log_leaf::VotingRound;

    use super::*;
    use crate::signing::voting_rounds::{self, FOLLOWER_ROUND_TIMEOUT, LEADER_ROUND_TIMEOUT};

    /// The time until a slot is free and the scheduler has noticed.
    const MAX_SLOT_WAIT: Duration = Duration::from_millis(1500);

    /// A scheduler whose attempts all fail.
    struct Simulation {
        scheduler: RoundScheduler,
        contested: BTreeSet<ContestedSortKey>,
        attempt_time: Duration,
        /// The running attempts, with their end times.
        running: Vec<(Instant, ExchangeId)>,
        now: Instant,
    }

    fn sort_key(sequence: u64, number: usize) -> ContestedSortKey {
        let mut id = [0; 32];
        id[..8].copy_from_slice(&sequence.to_be_bytes());
        id[8..16].copy_from_slice(&number.to_be_bytes());
        (sequence, number, ExchangeId::new(id))
    }

    impl Simulation {
        /// Starts with `count` exchanges of one entry that have been contested for a minute.
        fn new(count: usize, attempt_time: Duration) -> Self {
            let contested = (0..count).map(|number| sort_key(2, number)).collect();
            let (scheduler, running, now) = (RoundScheduler::default(), Vec::new(), Instant::now());
            let mut simulation = Self { scheduler, contested, attempt_time, running, now };
            for _ in 0..240 {
                simulation.tick();
            }
            simulation
        }

        /// Advances the time by 250 ms, and returns the exchanges selected then.
        fn tick(&mut self) -> Vec<ExchangeId> {
            self.now += Duration::from_millis(250);
            let now = self.now;
            for (end, exchange) in self.running.extract_if(.., |(end, _)| *end <= now) {
                self.scheduler.finish_attempt(end, &exchange, false);
            }
            let due = self.scheduler.select(
                now,
                |_| true,
                |before, max, is_due| {
                    let before = before.map_or(Bound::Unbounded, Bound::Excluded);
                    let newest = self.contested.range((Bound::Unbounded, before)).rev();
                    newest.filter(|(_, _, exchange)| is_due(exchange)).take(max).copied().collect()
                },
                Vec::new(),
            );
            self.running.extend(due.iter().map(|exchange| (now + self.attempt_time, *exchange)));
            assert!(due.len() <= SLOT_COUNT && self.running.len() <= 8 * SLOT_COUNT);
            assert!(self.scheduler.retries.len() < 4096, "{} retry records", self.scheduler.retries.len());
            due
        }

        fn time_until_selected(&mut self, (_, _, exchange): ContestedSortKey) -> Duration {
            let start = self.now;
            while !self.tick().contains(&exchange) {
                assert!(self.now - start < Duration::from_secs(600), "the exchange is starved");
            }
            self.now - start
        }
    }

    /// An attempt fails at once, or after waiting for a silent member.
    const ATTEMPT_TIMES: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(6)];

    #[test]
    fn older_exchanges_do_not_delay_a_new_one() {
        for count in [100, 1024, 5000] {
            // In the same entry, and in a later one.
            for newest in [sort_key(2, count), sort_key(3, 0)] {
                for attempt_time in ATTEMPT_TIMES {
                    let mut simulation = Simulation::new(count, attempt_time);
                    simulation.contested.insert(newest);
                    let delay = simulation.time_until_selected(newest);
                    assert!(delay <= MAX_SLOT_WAIT, "{delay:?} behind {count}");
                    for backoff in [1, 2, 4].map(Duration::from_secs) {
                        let delay = simulation.time_until_selected(newest);
                        assert!(delay <= attempt_time + backoff + MAX_SLOT_WAIT, "{delay:?} behind {count}");
                    }
                }
            }
        }
    }

    #[test]
    fn newer_exchanges_do_not_starve_older_ones() {
        for attempt_time in ATTEMPT_TIMES {
            let (mut simulation, old) = (Simulation::new(1024, attempt_time), sort_key(1, 0));
            simulation.contested.insert(old);
            for sequence in 3..6 {
                // Another 1024 exchanges arrive meanwhile.
                simulation.contested.extend((0..1024).map(|number| sort_key(sequence, number)));
                simulation.time_until_selected(old);
            }
        }
    }

    /// The durations of ten undecided rounds of one exchange, among members with these base timeouts.
    fn round_durations(timeouts: &[Duration], is_refused: bool) -> Vec<Duration> {
        let (mut now, contested, mut durations) = (Instant::now(), sort_key(1, 0), Vec::new());
        let (mut opened_at, mut round) = (now, VotingRound::FIRST);
        let mut members: Vec<(Duration, RoundScheduler)> =
            timeouts.iter().map(|timeout| (*timeout, RoundScheduler::default())).collect();
        while durations.len() < 10 {
            now += Duration::from_millis(50);
            for (timeout, scheduler) in &mut members {
                let age = now - opened_at;
                let due = scheduler.select(
                    now,
                    |_| age >= voting_rounds::round_timeout(*timeout, round),
                    |_, _, is_due| {
                        let is_contested = !is_refused
                            && age >= voting_rounds::round_timeout(*timeout, round)
                            && is_due(&contested.2);
                        is_contested.then_some(contested).into_iter().collect()
                    },
                    is_refused.then_some(contested.2).into_iter().collect(),
                );
                if !due.is_empty() {
                    scheduler.finish_attempt(now, &contested.2, true);
                    durations.push(age);
                    (opened_at, round) = (now, round.next().unwrap());
                }
            }
        }
        durations
    }

    #[test]
    fn each_round_gets_more_time_than_the_one_before() {
        let with_leader = [
            LEADER_ROUND_TIMEOUT,
            FOLLOWER_ROUND_TIMEOUT,
            FOLLOWER_ROUND_TIMEOUT,
            FOLLOWER_ROUND_TIMEOUT,
            FOLLOWER_ROUND_TIMEOUT,
            FOLLOWER_ROUND_TIMEOUT,
            FOLLOWER_ROUND_TIMEOUT,
        ];
        // With and without an active leader.
        for timeouts in [&with_leader[..], &with_leader[1..]] {
            for is_refused in [false, true] {
                let durations = round_durations(timeouts, is_refused);
                assert_eq!(durations[..2], [timeouts[0]; 2], "no backoff at first");
                let grows =
                    |pair: &[Duration]| pair[0] < pair[1] || pair[0] >= voting_rounds::MAX_ROUND_TIMEOUT;
                assert!(
                    durations[1..].windows(2).all(grows) && durations[9] >= voting_rounds::MAX_ROUND_TIMEOUT,
                    "{durations:?}"
                );
            }
        }
    }
}
