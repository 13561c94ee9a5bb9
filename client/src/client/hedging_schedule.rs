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

use super::retrying_call::{INITIAL_BACKOFF, MAX_BACKOFF};

/// One call's schedule of requests to the servers.
pub(super) struct HedgingSchedule {
    servers: Vec<ServerState>,
    max_in_flight: usize,
    hedge_delay: Duration,
    /// Until then no further server is asked, unless one fails.
    next_request_at: Instant,
}

#[derive(Clone, Copy)]
struct ServerState {
    /// When the request in flight was sent, if there is one.
    in_flight_since: Option<Instant>,
    request_count: u32,
    retry_at: Instant,
    backoff: Duration,
}

impl HedgingSchedule {
    /// Creates a schedule for `server_count` servers, with at most `max_in_flight` requests in flight, started
    /// `hedge_delay` apart.
    pub(super) fn new(
        server_count: usize,
        max_in_flight: usize,
        hedge_delay: Duration,
        now: Instant,
    ) -> Self {
        let server =
            ServerState { in_flight_since: None, request_count: 0, retry_at: now, backoff: INITIAL_BACKOFF };
        Self {
            servers: vec![server; server_count],
            max_in_flight: max_in_flight.max(1),
            hedge_delay,
            next_request_at: now,
        }
    }

    /// Returns the index of the server to ask now, if any, and marks it as in flight. `order` lists the indexes in
    /// order of preference.
    pub(super) fn pick_server(&mut self, order: &[usize], now: Instant) -> Option<usize> {
        if now < self.next_request_at || self.in_flight().count() >= self.max_in_flight {
            return None;
        }
        let candidates = order.iter().filter_map(|index| Some((*index, self.servers.get(*index)?)));
        let ready =
            candidates.filter(|(_, server)| server.in_flight_since.is_none() && server.retry_at <= now);
        let (index, _) = ready.min_by_key(|(_, server)| server.request_count)?;
        let server = self.servers.get_mut(index)?;
        (server.in_flight_since, server.request_count) = (Some(now), server.request_count + 1);
        self.next_request_at = now + self.hedge_delay;
        Some(index)
    }

    /// No server is asked before `until`.
    pub(super) fn pause_until(&mut self, until: Instant) {
        self.next_request_at = self.next_request_at.max(until);
    }

    /// Removes the concurrency limit and the hedge delay, so that all servers are asked at once.
    pub(super) fn start_broadcast(&mut self, now: Instant) {
        (self.max_in_flight, self.hedge_delay, self.next_request_at) =
            (self.servers.len().max(1), Duration::ZERO, now);
    }

    /// Records that a server gave no final answer. It is retried after its backoff or `requested_delay`, whichever is
    /// longer. The backoff is scaled by `jitter`, so that clients do not all retry at once.
    pub(super) fn record_failure(
        &mut self,
        index: usize,
        now: Instant,
        requested_delay: Duration,
        jitter: f64,
    ) {
        if let Some(server) = self.servers.get_mut(index) {
            server.in_flight_since = None;
            server.retry_at = now + server.backoff.mul_f64(jitter).max(requested_delay);
            server.backoff = (server.backoff * 2).min(MAX_BACKOFF);
        }
        self.next_request_at = now;
    }

    /// Lets the server at `index` be asked again at once, as if its current request had not been sent.
    pub(super) fn forget_request(&mut self, index: usize) {
        if let Some(server) = self.servers.get_mut(index) {
            server.in_flight_since = None;
            server.request_count = server.request_count.saturating_sub(1);
        }
    }

    /// Whether the request from `sent_at` is the one that the server at `index` has in flight.
    pub(super) fn is_current_request(&self, index: usize, sent_at: Instant) -> bool {
        self.servers.get(index).is_some_and(|server| server.in_flight_since == Some(sent_at))
    }

    /// When [`HedgingSchedule::pick_server`] can next return a server; `None` if a request must finish first.
    pub(super) fn next_wake_at(&self) -> Option<Instant> {
        if self.in_flight().count() >= self.max_in_flight {
            return None;
        }
        let idle_servers = self.servers.iter().filter(|server| server.in_flight_since.is_none());
        idle_servers.map(|server| server.retry_at.max(self.next_request_at)).min()
    }

    /// How often the server at `index` has been asked.
    pub(super) fn request_count(&self, index: usize) -> u32 {
        self.servers.get(index).map_or(0, |server| server.request_count)
    }

    /// The indexes of the servers with a request in flight.
    pub(super) fn in_flight(&self) -> impl Iterator<Item = usize> {
        self.servers
            .iter()
            .enumerate()
            .filter(|(_, server)| server.in_flight_since.is_some())
            .map(|(index, _)| index)
    }

    /// The indexes of the servers whose request has been in flight for at least `min_duration`.
    pub(super) fn in_flight_for(&self, min_duration: Duration, now: Instant) -> impl Iterator<Item = usize> {
        let is_slow = move |server: &ServerState| {
            server.in_flight_since.is_some_and(|since| now.duration_since(since) >= min_duration)
        };
        self.servers.iter().enumerate().filter(move |(_, server)| is_slow(server)).map(|(index, _)| index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEDGE: Duration = Duration::from_millis(50);
    const MILLI: Duration = Duration::from_millis(1);
    const ORDER: [usize; 4] = [2, 3, 0, 1];

    #[test]
    fn hedged_requests_respect_the_delay_and_the_concurrency_limit() {
        let now = Instant::now();
        let mut schedule = HedgingSchedule::new(4, 2, HEDGE, now);
        assert_eq!(schedule.pick_server(&ORDER, now), Some(2));
        assert_eq!(schedule.pick_server(&ORDER, now), None);
        assert_eq!(schedule.next_wake_at(), Some(now + HEDGE));
        assert_eq!(schedule.pick_server(&ORDER, now + HEDGE), Some(3));
        assert_eq!(schedule.next_wake_at(), None, "the limit of two requests is reached");
        assert_eq!(schedule.pick_server(&ORDER, now + 9 * HEDGE), None);
        assert_eq!(schedule.in_flight().collect::<Vec<_>>(), [2, 3]);
        let slow = |now| schedule.in_flight_for(HEDGE, now).collect::<Vec<_>>();
        assert_eq!((slow(now + HEDGE), slow(now + 2 * HEDGE)), (vec![2], vec![2, 3]));
    }

    #[test]
    fn a_failed_server_is_replaced_at_once_and_retried_after_its_delay() {
        let now = Instant::now();
        let mut schedule = HedgingSchedule::new(2, 1, HEDGE, now);
        assert_eq!(schedule.pick_server(&[0, 1], now), Some(0));
        schedule.record_failure(0, now + MILLI, Duration::from_secs(1), 1.0);
        assert_eq!(schedule.pick_server(&[0, 1], now + MILLI), Some(1));
        schedule.record_failure(1, now + MILLI, Duration::ZERO, 0.5);
        assert_eq!(schedule.next_wake_at(), Some(now + MILLI + INITIAL_BACKOFF / 2));
        assert_eq!(schedule.pick_server(&[0, 1], now + INITIAL_BACKOFF), Some(1), "0 is in backoff");
        schedule.record_failure(1, now + INITIAL_BACKOFF, Duration::ZERO, 1.0);
        assert_eq!(schedule.next_wake_at(), Some(now + 3 * INITIAL_BACKOFF), "the backoff has doubled");
        assert_eq!(
            schedule.pick_server(&[0, 1], now + 2 * Duration::from_secs(1)),
            Some(0),
            "server 0 has had fewer requests"
        );
    }

    #[test]
    fn a_broadcast_goes_to_all_remaining_servers() {
        let now = Instant::now();
        let mut schedule = HedgingSchedule::new(4, 2, HEDGE, now);
        assert_eq!(schedule.pick_server(&ORDER, now), Some(2));
        schedule.start_broadcast(now + MILLI);
        let picked: Vec<_> = std::iter::from_fn(|| schedule.pick_server(&ORDER, now + MILLI)).collect();
        assert_eq!(picked, [3, 0, 1]);
    }

    #[test]
    fn without_a_hedge_delay_all_are_asked_at_once() {
        let now = Instant::now();
        let mut schedule = HedgingSchedule::new(4, 4, Duration::ZERO, now);
        let picked: Vec<_> = std::iter::from_fn(|| schedule.pick_server(&ORDER, now)).collect();
        assert_eq!(picked, ORDER);
    }
}
