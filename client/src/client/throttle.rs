//! Keeps a client from making an overload worse, with a retry budget and a record of which servers have shed a request.
//! No I/O: the caller supplies the time.
//!
//! # Specification
//!
//! Each `OVERLOADED` takes a token from the budget, and answers and time put tokens back, as in gRPC's retry
//! throttling. While half of the budget is spent, a call waits for the requested retry delay before it asks any server
//! again. Then, and while more servers shed than may be Byzantine, the client is *throttled*: a call has one request in
//! progress, and asks for no shares. A server that sheds gets no hedged request either way. Servers that are down cost
//! no tokens: failing over from them adds no load.

use std::time::Duration;

use tokio::time::Instant;

const BUDGET: f64 = 20.0;
/// The tokens that each response, and each second, return to the budget.
const PER_ANSWER: f64 = 0.1;
const PER_SECOND: f64 = 1.0;
/// For how long a server counts as overloaded after a refusal, at least and at most.
const SHEDDING: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

#[derive(Clone, Debug)]
pub(super) struct Throttle {
    /// How many servers may be Byzantine.
    faults: usize,
    /// Until when each server counts as overloaded.
    shedding: Vec<Option<Instant>>,
    /// How many tokens were spent at that time.
    spent: Option<(f64, Instant)>,
}

impl Throttle {
    pub(super) fn new(nodes: usize, faults: usize) -> Self {
        Self { faults, shedding: vec![None; nodes], spent: None }
    }

    /// Records that the server at `place` has shed a request, and requested the retry delay `told`.
    pub(super) fn shed(&mut self, place: usize, told: Duration, now: Instant) {
        if let Some(until) = self.shedding.get_mut(place) {
            *until = Some(now + told.clamp(SHEDDING.0, SHEDDING.1));
        }
        self.spent = Some(((self.spent(now) + 1.0).min(BUDGET), now));
    }

    pub(super) fn answered(&mut self, now: Instant) {
        self.spent = Some((self.spent(now) - PER_ANSWER, now));
    }

    pub(super) fn is_shedding(&self, place: usize, now: Instant) -> bool {
        self.shedding.get(place).copied().flatten().is_some_and(|until| now < until)
    }

    pub(super) fn is_throttled(&self, now: Instant) -> bool {
        let shedding = (0..self.shedding.len()).filter(|place| self.is_shedding(*place, now));
        self.is_spent(now) || shedding.count() > self.faults
    }

    /// How long a call waits before it asks any server, after one has shed its request with the retry delay `told`.
    pub(super) fn pause(&self, told: Duration, now: Instant) -> Duration {
        if self.is_spent(now) { told.min(SHEDDING.1) } else { Duration::ZERO }
    }

    fn is_spent(&self, now: Instant) -> bool {
        self.spent(now) > BUDGET / 2.0
    }

    fn spent(&self, now: Instant) -> f64 {
        self.spent
            .map_or(0.0, |(spent, at)| (spent - now.duration_since(at).as_secs_f64() * PER_SECOND).max(0.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn one_node_alone_does_not_throttle() {
        let (mut throttle, now) = (Throttle::new(4, 1), Instant::now());
        throttle.shed(0, SECOND * 60, now);
        assert!(throttle.is_shedding(0, now) && !throttle.is_throttled(now));
        throttle.shed(1, SECOND * 2, now);
        assert!(
            throttle.is_throttled(now) && throttle.pause(SECOND, now).is_zero(),
            "others are still tried"
        );
        assert!(!throttle.is_throttled(now + SECOND * 2));
    }

    #[test]
    fn refusals_spend_the_budget_and_answers_refill_it() {
        let (mut throttle, now) = (Throttle::new(4, 1), Instant::now());
        (0..1000).for_each(|_| throttle.shed(0, SECOND, now));
        assert!(throttle.is_throttled(now + SECOND * 9) && !throttle.is_throttled(now + SECOND * 10));
        assert_eq!(throttle.pause(SECOND * 2, now), SECOND * 2);
        (0..101).for_each(|_| throttle.answered(now));
        assert!(!throttle.is_throttled(now));
    }
}
