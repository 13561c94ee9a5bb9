//! Which server to ask when, within one call. No I/O: the caller supplies the time.
//!
//! Initially at most `f + 1` servers are asked concurrently: at least one of them is honest, and more would only add
//! load when the cluster is slow for everybody.
//!
//! # Specification
//!
//! A call goes to one server first. When that has not answered within the hedge delay, the next is asked as well, and
//! so on, up to a concurrency limit. A server that fails is replaced by the next immediately, and is retried with
//! exponential backoff or after the delay that it asked for, whichever is longer. Others are asked meanwhile, starting
//! with those that have had the fewest requests.

use std::time::Duration;

use tokio::time::Instant;

use super::retrying_call::{FIRST_PAUSE, LONGEST_PAUSE};

/// One call's schedule of requests to the servers.
pub(super) struct HedgingSchedule {
    slots: Vec<Slot>,
    most: usize,
    hedge: Duration,
    /// Until then no further server is asked, unless one fails.
    next: Instant,
}

#[derive(Clone, Copy)]
struct Slot {
    /// Since when it is in progress.
    busy: Option<Instant>,
    asked: u32,
    ready: Instant,
    pause: Duration,
}

impl HedgingSchedule {
    /// Creates a schedule for `nodes` servers, with at most `most` requests in flight, started `hedge` apart.
    pub(super) fn new(nodes: usize, most: usize, hedge: Duration, now: Instant) -> Self {
        let slot = Slot { busy: None, asked: 0, ready: now, pause: FIRST_PAUSE };
        Self { slots: vec![slot; nodes], most: most.max(1), hedge, next: now }
    }

    /// Returns the index of the server to ask now, if any, and marks it as in flight. `order` lists the indexes in
    /// order of preference.
    pub(super) fn pick(&mut self, order: &[usize], now: Instant) -> Option<usize> {
        if now < self.next || self.under_way().count() >= self.most {
            return None;
        }
        let free = order.iter().filter_map(|place| Some((*place, self.slots.get(*place)?)));
        let ready = free.filter(|(_, slot)| slot.busy.is_none() && slot.ready <= now);
        let (place, _) = ready.min_by_key(|(_, slot)| slot.asked)?;
        let slot = self.slots.get_mut(place)?;
        (slot.busy, slot.asked) = (Some(now), slot.asked + 1);
        self.next = now + self.hedge;
        Some(place)
    }

    /// No server is asked before `until`.
    pub(super) fn hold(&mut self, until: Instant) {
        self.next = self.next.max(until);
    }

    /// Removes the concurrency limit and the hedge delay, so that all servers are asked at once.
    pub(super) fn hasten(&mut self, now: Instant) {
        (self.most, self.hedge, self.next) = (self.slots.len().max(1), Duration::ZERO, now);
    }

    /// Records that the server at `place` gave no final answer, and requested the retry delay `told`. The backoff is
    /// scaled by the jitter factor `share`, so that clients do not all retry at once.
    pub(super) fn failed(&mut self, place: usize, now: Instant, told: Duration, share: f64) {
        if let Some(slot) = self.slots.get_mut(place) {
            slot.busy = None;
            slot.ready = now + slot.pause.mul_f64(share).max(told);
            slot.pause = (slot.pause * 2).min(LONGEST_PAUSE);
        }
        self.next = now;
    }

    /// Lets the server at `index` be asked again at once, as if its current request had not been sent.
    pub(super) fn release(&mut self, index: usize) {
        if let Some(slot) = self.slots.get_mut(index) {
            slot.busy = None;
            slot.asked = slot.asked.saturating_sub(1);
        }
    }

    /// Whether the request from `sent_at` is the one that the server at `index` has in flight.
    pub(super) fn is_current(&self, index: usize, sent_at: Instant) -> bool {
        self.slots.get(index).is_some_and(|slot| slot.busy == Some(sent_at))
    }

    /// When [`HedgingSchedule::pick`] can next return a server; `None` if a request must finish first.
    pub(super) fn wake(&self) -> Option<Instant> {
        if self.under_way().count() >= self.most {
            return None;
        }
        let free = self.slots.iter().filter(|slot| slot.busy.is_none());
        free.map(|slot| slot.ready.max(self.next)).min()
    }

    /// How often the server at `place` has been asked.
    pub(super) fn times(&self, place: usize) -> u32 {
        self.slots.get(place).map_or(0, |slot| slot.asked)
    }

    /// The indexes of the servers with a request in flight.
    pub(super) fn under_way(&self) -> impl Iterator<Item = usize> {
        self.slots.iter().enumerate().filter(|(_, slot)| slot.busy.is_some()).map(|(place, _)| place)
    }

    /// The indexes of the servers whose request has been in flight for at least `long`.
    pub(super) fn under_way_for(&self, long: Duration, now: Instant) -> impl Iterator<Item = usize> {
        let slow = move |slot: &Slot| slot.busy.is_some_and(|since| now.duration_since(since) >= long);
        self.slots.iter().enumerate().filter(move |(_, slot)| slow(slot)).map(|(place, _)| place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEDGE: Duration = Duration::from_millis(50);
    const MILLI: Duration = Duration::from_millis(1);
    const ORDER: [usize; 4] = [2, 3, 0, 1];

    #[test]
    fn the_next_is_asked_after_the_hedge_delay_and_only_so_many_at_once() {
        let now = Instant::now();
        let mut schedule = HedgingSchedule::new(4, 2, HEDGE, now);
        assert_eq!(schedule.pick(&ORDER, now), Some(2));
        assert_eq!(schedule.pick(&ORDER, now), None);
        assert_eq!(schedule.wake(), Some(now + HEDGE));
        assert_eq!(schedule.pick(&ORDER, now + HEDGE), Some(3));
        assert_eq!(schedule.wake(), None, "two are under way, and that is all");
        assert_eq!(schedule.pick(&ORDER, now + 9 * HEDGE), None);
        assert_eq!(schedule.under_way().collect::<Vec<_>>(), [2, 3]);
        let slow = |now| schedule.under_way_for(HEDGE, now).collect::<Vec<_>>();
        assert_eq!((slow(now + HEDGE), slow(now + 2 * HEDGE)), (vec![2], vec![2, 3]));
    }

    #[test]
    fn who_fails_makes_place_at_once_and_is_asked_again_after_its_pause_or_as_it_told() {
        let now = Instant::now();
        let mut schedule = HedgingSchedule::new(2, 1, HEDGE, now);
        assert_eq!(schedule.pick(&[0, 1], now), Some(0));
        schedule.failed(0, now + MILLI, Duration::from_secs(1), 1.0);
        assert_eq!(schedule.pick(&[0, 1], now + MILLI), Some(1));
        schedule.failed(1, now + MILLI, Duration::ZERO, 0.5);
        assert_eq!(schedule.wake(), Some(now + MILLI + FIRST_PAUSE / 2));
        assert_eq!(schedule.pick(&[0, 1], now + FIRST_PAUSE), Some(1), "0 has told to wait");
        schedule.failed(1, now + FIRST_PAUSE, Duration::ZERO, 1.0);
        assert_eq!(schedule.wake(), Some(now + 3 * FIRST_PAUSE), "its pause has doubled");
        assert_eq!(
            schedule.pick(&[0, 1], now + 2 * Duration::from_secs(1)),
            Some(0),
            "it was asked less often"
        );
    }

    #[test]
    fn a_call_in_haste_goes_to_all_that_were_not_asked_yet() {
        let now = Instant::now();
        let mut schedule = HedgingSchedule::new(4, 2, HEDGE, now);
        assert_eq!(schedule.pick(&ORDER, now), Some(2));
        schedule.hasten(now + MILLI);
        let picked: Vec<_> = std::iter::from_fn(|| schedule.pick(&ORDER, now + MILLI)).collect();
        assert_eq!(picked, [3, 0, 1]);
    }

    #[test]
    fn without_a_hedge_delay_all_are_asked_at_once() {
        let now = Instant::now();
        let mut schedule = HedgingSchedule::new(4, 4, Duration::ZERO, now);
        let picked: Vec<_> = std::iter::from_fn(|| schedule.pick(&ORDER, now)).collect();
        assert_eq!(picked, ORDER);
    }
}
