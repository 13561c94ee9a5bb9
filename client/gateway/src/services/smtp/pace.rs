//! The rate of mails that nobody waits for: the configured one, or less while the relay throttles.
//!
//! A deferral that may be about one customer slows only that customer. Every mail counts, but only the queue asks
//! before it sends. So a one-time code never waits here.
//!
//! A customer is slowed once its mails to different recipients are deferred. Deferrals of several customers also slow
//! all mails briefly.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::refusal::Throttling;

/// The interval after the first sign of throttling. Each further one doubles it, and each accepted mail shortens it.
const SHORTEST: Duration = Duration::from_millis(50);
const LONGEST: Duration = Duration::from_secs(8);
/// Throttling is forgotten after this long without a deferral.
const MEMORY: Duration = Duration::from_secs(60);
/// How much unused time can be made up for.
const BURST: Duration = Duration::from_secs(1);

pub(crate) struct Pace {
    configured: Duration,
    gateway: Limit,
    /// By their domains, those with a recent deferral, and its recipient.
    customers: BTreeMap<String, (Limit, String)>,
    has_advised: bool,
}

/// What has been learned of one limit.
struct Limit {
    interval: Duration,
    /// When `interval` last grew.
    slowed: Instant,
    deferred: Instant,
    /// When the next mail may go.
    next: Instant,
}

impl Limit {
    const fn none(now: Instant) -> Self {
        Self { interval: Duration::ZERO, slowed: now, deferred: now, next: now }
    }

    /// Mails that were on their way together count once.
    fn tighten(&mut self, began: Instant, now: Instant) {
        self.deferred = now;
        if began >= self.slowed {
            (self.interval, self.slowed) = ((self.interval * 2).clamp(SHORTEST, LONGEST), now);
        }
    }

    fn relax(&mut self) {
        self.interval = Some(self.interval * 4 / 5).filter(|rest| *rest > SHORTEST / 2).unwrap_or_default();
    }
}

impl Pace {
    pub(super) fn new(per_minute: Option<std::num::NonZeroU32>, now: Instant) -> Self {
        let configured = per_minute.map_or(Duration::ZERO, |rate| Duration::from_secs(60) / rate.get());
        Self { configured, gateway: Limit::none(now), customers: BTreeMap::new(), has_advised: false }
    }

    /// The time between any two mails; zero without a limit.
    pub(crate) fn interval(&mut self, now: Instant) -> Duration {
        self.customers.retain(|_, (limit, _)| now <= limit.deferred + MEMORY);
        if self.gateway.deferred + MEMORY < now {
            self.gateway.interval = Duration::ZERO;
        }
        self.configured.max(self.gateway.interval)
    }

    /// How many mails may go now.
    pub(crate) fn allowance(&mut self, now: Instant) -> u32 {
        match (self.interval(now), now.checked_duration_since(self.gateway.next)) {
            (Duration::ZERO, _) => u32::MAX,
            (interval, Some(unused)) => 1 + unused.min(BURST).div_duration_f64(interval) as u32,
            (_, None) => 0,
        }
    }

    /// The customers whose mails go only [in their turns](Self::take_turn).
    pub(crate) fn slowed_customers(&self) -> Vec<String> {
        let slowed = self.customers.iter().filter(|(_, (limit, _))| !limit.interval.is_zero());
        slowed.map(|(customer, _)| customer.clone()).collect()
    }

    /// Whether one mail of this customer may go now.
    pub(crate) fn take_turn(&mut self, customer: &str, now: Instant) -> bool {
        let due = self.customers.get_mut(customer).filter(|(limit, _)| limit.next <= now);
        due.map(|(limit, _)| limit.next = now + limit.interval).is_some()
    }

    pub(super) fn record_taken(&mut self, customer: Option<&str>, now: Instant) {
        self.gateway.relax();
        if let Some((limit, _)) = customer.and_then(|customer| self.customers.get_mut(customer)) {
            limit.relax();
        }
        self.count(now);
    }

    /// Counts a mail that was offered at `began`.
    pub(super) fn record_throttled(
        &mut self,
        throttling: Throttling,
        customer: Option<&str>,
        to: &str,
        began: Instant,
        now: Instant,
    ) {
        self.interval(now);
        match (throttling, customer) {
            (Throttling::Gateway, _) => self.gateway.tighten(began, now),
            (Throttling::Customer, None) => {}
            (Throttling::Customer, Some(customer)) => match self.customers.get_mut(customer) {
                // It may be about that recipient after all.
                Some((limit, last)) if last == to => limit.deferred = now,
                Some((limit, last)) => {
                    limit.tighten(began, now);
                    to.clone_into(last);
                }
                // Only a further customer slows all, or two that stay limited would do so for ever.
                None => {
                    if !self.customers.is_empty() {
                        self.gateway.tighten(began, now);
                    }
                    let limit = Limit { deferred: now, ..Limit::none(began) };
                    self.customers.insert(customer.to_owned(), (limit, to.to_owned()));
                }
            },
        }
        if !self.has_advised && (!self.gateway.interval.is_zero() || !self.slowed_customers().is_empty()) {
            self.has_advised = true;
            tracing::warn!(
                "the relay throttles, so queued mails slow down. If it has a limit per minute, hour or day, set \
                 relay.mails_per_minute well below that, for all gateways together: one-time codes need the rest"
            );
        }
        self.count(now);
    }

    /// Codes run up no debt, which could stop the queue forever.
    fn count(&mut self, now: Instant) {
        if let Some(unused) = now.checked_duration_since(self.gateway.next) {
            self.gateway.next = self.gateway.next + unused.saturating_sub(BURST) + self.interval(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offers as many mails as the pace allows for five minutes, of the customers that `busy` names at each time.
    /// Returns how many of each one's were offered, and how many taken.
    fn simulate(
        rate: u32,
        busy: impl Fn(Duration) -> &'static [&'static str],
        mut relay: impl FnMut(Duration, &str) -> Option<Throttling>,
    ) -> BTreeMap<&'static str, (u32, u32)> {
        let start = Instant::now();
        let (mut pace, mut counts) =
            (Pace::new(rate.try_into().ok(), start), BTreeMap::<_, (u32, u32)>::new());
        for elapsed in (0..3000).map(|tick| Duration::from_millis(100 * tick)) {
            let (now, customers) = (start + elapsed, busy(elapsed).iter().copied());
            let (allowance, slowed) = (pace.allowance(now) as usize, pace.slowed_customers());
            let (slow, free): (Vec<_>, Vec<_>) =
                customers.partition(|one| slowed.contains(&(*one).to_owned()));
            let mut leased: Vec<_> = free.into_iter().cycle().take(allowance.min(16)).collect();
            let room = allowance - leased.len();
            leased.extend(slow.into_iter().filter(|one| pace.take_turn(one, now)).take(room));
            for customer in leased {
                let ((offered, taken), end) =
                    (counts.entry(customer).or_default(), now + Duration::from_millis(5));
                *offered += 1;
                match relay(elapsed, customer) {
                    Some(kind) => pace.record_throttled(kind, Some(customer), &offered.to_string(), now, end),
                    None => {
                        pace.record_taken(Some(customer), end);
                        *taken += 1;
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
        for kind in [Throttling::Gateway, Throttling::Customer] {
            let mut free = Duration::ZERO;
            let relay = |now, _: &str| {
                let is_busy = now < free;
                free = if is_busy { free } else { now + Duration::from_secs(2) };
                is_busy.then_some(kind)
            };
            let (offered, taken) = simulate(0, |_| &["a"], relay)["a"];
            assert!((75..150).contains(&taken) && offered < 2 * taken, "{kind:?}: {taken} of {offered}");
            let (offered, _) = simulate(0, |_| &["a"], |now, _| (now.as_secs() < 60).then_some(kind))["a"];
            assert!(offered > 16 * 1700, "{kind:?} recovers in about a minute: {offered}");
        }
    }

    #[test]
    fn limited_customers_slow_no_later_one() {
        let relay = |_, customer: &str| (customer != "clinic").then_some(Throttling::Customer);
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
        let mut pace = Pace::new(None, now);
        (0..9).for_each(|_| pace.record_throttled(Throttling::Customer, Some("a"), "ben", now, now));
        assert!(pace.allowance(now) == u32::MAX && pace.slowed_customers().is_empty());
        pace.record_throttled(Throttling::Customer, Some("b"), "ida", now, now);
        assert_eq!(pace.interval(now), SHORTEST);
    }
}
