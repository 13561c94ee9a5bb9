//! The rate of mails that nobody waits for: the configured one, or less while the relay throttles.
//!
//! A deferral that may be about one customer slows only that customer. Every mail counts, but only the queue asks
//! before it sends. So a one-time code never waits here.
//!
//! A customer is slowed once its mails to different recipients are deferred. Deferrals of several customers also slow
//! all mails briefly.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::refusal::ThrottlingScope;

/// The interval after the first sign of throttling. Each further one doubles it, and each accepted mail shortens it.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
const MAX_INTERVAL: Duration = Duration::from_secs(8);
/// Throttling is forgotten after this long without a deferral.
const THROTTLING_TTL: Duration = Duration::from_secs(60);
/// How much unused time can be made up for.
const MAX_BURST: Duration = Duration::from_secs(1);

pub(crate) struct RelayRateLimiter {
    configured_interval: Duration,
    gateway_limit: AdaptiveLimit,
    /// The limits of the customer domains with a recent deferral, each with the last deferred recipient.
    customer_limits: BTreeMap<String, (AdaptiveLimit, String)>,
    has_warned: bool,
}

/// A rate limit that was learned from the relay's deferrals.
struct AdaptiveLimit {
    interval: Duration,
    /// When `interval` last grew.
    tightened_at: Instant,
    deferred_at: Instant,
    /// When the next mail may go.
    next_send_at: Instant,
}

impl AdaptiveLimit {
    const fn unlimited(now: Instant) -> Self {
        Self { interval: Duration::ZERO, tightened_at: now, deferred_at: now, next_send_at: now }
    }

    /// Doubles the interval after a deferral, but only once for mails that were in flight together.
    fn tighten(&mut self, submitted_at: Instant, now: Instant) {
        self.deferred_at = now;
        if submitted_at >= self.tightened_at {
            (self.interval, self.tightened_at) = ((self.interval * 2).clamp(MIN_INTERVAL, MAX_INTERVAL), now);
        }
    }

    fn relax(&mut self) {
        self.interval =
            Some(self.interval * 4 / 5).filter(|interval| *interval > MIN_INTERVAL / 2).unwrap_or_default();
    }
}

impl RelayRateLimiter {
    pub(super) fn new(per_minute: Option<std::num::NonZeroU32>, now: Instant) -> Self {
        let configured_interval =
            per_minute.map_or(Duration::ZERO, |rate| Duration::from_secs(60) / rate.get());
        Self {
            configured_interval,
            gateway_limit: AdaptiveLimit::unlimited(now),
            customer_limits: BTreeMap::new(),
            has_warned: false,
        }
    }

    /// The time between any two mails; zero without a limit.
    pub(crate) fn interval(&mut self, now: Instant) -> Duration {
        self.customer_limits.retain(|_, (limit, _)| now <= limit.deferred_at + THROTTLING_TTL);
        if self.gateway_limit.deferred_at + THROTTLING_TTL < now {
            self.gateway_limit.interval = Duration::ZERO;
        }
        self.configured_interval.max(self.gateway_limit.interval)
    }

    /// How many mails may go now.
    pub(crate) fn sendable_count(&mut self, now: Instant) -> u32 {
        match (self.interval(now), now.checked_duration_since(self.gateway_limit.next_send_at)) {
            (Duration::ZERO, _) => u32::MAX,
            (interval, Some(unused_time)) => 1 + unused_time.min(MAX_BURST).div_duration_f64(interval) as u32,
            (_, None) => 0,
        }
    }

    /// The throttled customers, whose mails each need [`Self::try_acquire_send_slot`].
    pub(crate) fn throttled_customers(&self) -> Vec<String> {
        let throttled_limits =
            self.customer_limits.iter().filter(|(_, (limit, _))| !limit.interval.is_zero());
        throttled_limits.map(|(customer, _)| customer.clone()).collect()
    }

    /// Whether one mail of this throttled customer may be sent now. If so, its next interval starts.
    pub(crate) fn try_acquire_send_slot(&mut self, customer: &str, now: Instant) -> bool {
        let ready_entry =
            self.customer_limits.get_mut(customer).filter(|(limit, _)| limit.next_send_at <= now);
        ready_entry.map(|(limit, _)| limit.next_send_at = now + limit.interval).is_some()
    }

    pub(super) fn record_accepted(&mut self, customer: Option<&str>, now: Instant) {
        self.gateway_limit.relax();
        if let Some((limit, _)) = customer.and_then(|customer| self.customer_limits.get_mut(customer)) {
            limit.relax();
        }
        self.consume_slot(now);
    }

    /// Tightens the limits after the relay has deferred a mail.
    pub(super) fn record_throttled(
        &mut self,
        throttling: ThrottlingScope,
        customer: Option<&str>,
        to: &str,
        submitted_at: Instant,
        now: Instant,
    ) {
        self.interval(now);
        match (throttling, customer) {
            (ThrottlingScope::Gateway, _) => self.gateway_limit.tighten(submitted_at, now),
            (ThrottlingScope::Customer, None) => {}
            (ThrottlingScope::Customer, Some(customer)) => match self.customer_limits.get_mut(customer) {
                // Repeated deferrals for one recipient may concern only that recipient.
                Some((limit, last_recipient)) if last_recipient == to => limit.deferred_at = now,
                Some((limit, last_recipient)) => {
                    limit.tighten(submitted_at, now);
                    to.clone_into(last_recipient);
                }
                // Only a newly deferred customer slows the gateway. Otherwise two that stay limited would slow it for
                // ever.
                None => {
                    if !self.customer_limits.is_empty() {
                        self.gateway_limit.tighten(submitted_at, now);
                    }
                    let limit = AdaptiveLimit { deferred_at: now, ..AdaptiveLimit::unlimited(submitted_at) };
                    self.customer_limits.insert(customer.to_owned(), (limit, to.to_owned()));
                }
            },
        }
        if !self.has_warned
            && (!self.gateway_limit.interval.is_zero() || !self.throttled_customers().is_empty())
        {
            self.has_warned = true;
            tracing::warn!(
                "the relay throttles, so queued mails slow down. If it has a limit per minute, hour or day, set \
                 relay.mails_per_minute well below that, for all gateways together: one-time codes need the rest"
            );
        }
        self.consume_slot(now);
    }

    /// Advances the time of the next mail. A mail sent early, such as a one-time code, does not: many of them could
    /// stall the queue for ever.
    fn consume_slot(&mut self, now: Instant) {
        if let Some(unused_time) = now.checked_duration_since(self.gateway_limit.next_send_at) {
            self.gateway_limit.next_send_at =
                self.gateway_limit.next_send_at + unused_time.saturating_sub(MAX_BURST) + self.interval(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offers as many mails as the pace allows for five minutes, of the customers that `busy` names at each time.
    /// Returns how many of each one's were offered, and how many accepted.
    fn simulate(
        rate: u32,
        busy: impl Fn(Duration) -> &'static [&'static str],
        mut relay: impl FnMut(Duration, &str) -> Option<ThrottlingScope>,
    ) -> BTreeMap<&'static str, (u32, u32)> {
        let start = Instant::now();
        let (mut pace, mut counts) =
            (RelayRateLimiter::new(rate.try_into().ok(), start), BTreeMap::<_, (u32, u32)>::new());
        for elapsed in (0..3000).map(|tick| Duration::from_millis(100 * tick)) {
            let (now, customers) = (start + elapsed, busy(elapsed).iter().copied());
            let (allowance, throttled) = (pace.sendable_count(now) as usize, pace.throttled_customers());
            let (slow, free): (Vec<_>, Vec<_>) =
                customers.partition(|one| throttled.contains(&(*one).to_owned()));
            let mut leased: Vec<_> = free.into_iter().cycle().take(allowance.min(16)).collect();
            let capacity = allowance - leased.len();
            leased.extend(slow.into_iter().filter(|one| pace.try_acquire_send_slot(one, now)).take(capacity));
            for customer in leased {
                let ((offered, accepted), end) =
                    (counts.entry(customer).or_default(), now + Duration::from_millis(5));
                *offered += 1;
                match relay(elapsed, customer) {
                    Some(kind) => pace.record_throttled(kind, Some(customer), &offered.to_string(), now, end),
                    None => {
                        pace.record_accepted(Some(customer), end);
                        *accepted += 1;
                    }
                }
            }
        }
        counts
    }

    #[test]
    fn the_configured_rate_is_kept() {
        for rate in [1, 30, 3000] {
            let (offered, _) = simulate(rate, |_| &["a"], |_, _| None)["a"];
            assert!((rate * 5 - rate / 100..=rate * 5 + 1).contains(&offered), "{rate}: {offered}");
        }
    }

    #[test]
    fn a_throttling_relay_is_offered_little_more() {
        for kind in [ThrottlingScope::Gateway, ThrottlingScope::Customer] {
            let mut free = Duration::ZERO;
            let relay = |now, _: &str| {
                let is_busy = now < free;
                free = if is_busy { free } else { now + Duration::from_secs(2) };
                is_busy.then_some(kind)
            };
            let (offered, accepted) = simulate(0, |_| &["a"], relay)["a"];
            assert!(
                (75..150).contains(&accepted) && offered < 2 * accepted,
                "{kind:?}: {accepted} of {offered}"
            );
            let (offered, _) = simulate(0, |_| &["a"], |now, _| (now.as_secs() < 60).then_some(kind))["a"];
            assert!(offered > 16 * 1700, "{kind:?} recovers in about a minute: {offered}");
        }
    }

    #[test]
    fn limited_customers_slow_no_later_one() {
        let relay = |_, customer: &str| (customer != "clinic").then_some(ThrottlingScope::Customer);
        let one = simulate(0, |now| if now.as_secs() < 200 { &["a"] } else { &["a", "clinic"] }, relay);
        let two =
            simulate(0, |now| if now.as_secs() < 200 { &["a", "b"] } else { &["a", "b", "clinic"] }, relay);
        for counts in [one, two] {
            assert!(counts["clinic"].1 == 16 * 1000 && counts["a"].0 < 100, "{counts:?}");
        }
    }

    #[test]
    fn only_several_customers_slow_the_gateway() {
        let now = Instant::now();
        let mut pace = RelayRateLimiter::new(None, now);
        (0..9).for_each(|_| pace.record_throttled(ThrottlingScope::Customer, Some("a"), "ben", now, now));
        assert!(pace.sendable_count(now) == u32::MAX && pace.throttled_customers().is_empty());
        pace.record_throttled(ThrottlingScope::Customer, Some("b"), "ida", now, now);
        assert_eq!(pace.interval(now), MIN_INTERVAL);
    }
}
