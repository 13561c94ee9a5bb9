//! The rate of mails that nobody waits for: the configured one, or less while the relay throttles.
//!
//! Every mail counts, but only the queue asks before it sends. So a one-time code never waits here.

use std::time::{Duration, Instant};

/// The interval after the first sign of throttling. Each further one doubles it, and each accepted mail shortens it.
const SHORTEST: Duration = Duration::from_millis(50);
const LONGEST: Duration = Duration::from_secs(8);
/// Throttling is forgotten after this long without a deferral.
const MEMORY: Duration = Duration::from_secs(60);
/// How much unused time can be made up for.
const BURST: Duration = Duration::from_secs(1);

pub(crate) struct Pace {
    configured: Duration,
    learned: Duration,
    /// When `learned` last grew.
    slowed: Instant,
    /// The recipient and time of the last deferral.
    deferred: Option<(String, Instant)>,
    /// When the next mail may go.
    next: Instant,
}

impl Pace {
    pub(super) fn new(per_minute: Option<std::num::NonZeroU32>, now: Instant) -> Self {
        let configured = per_minute.map_or(Duration::ZERO, |rate| Duration::from_secs(60) / rate.get());
        Self { configured, learned: Duration::ZERO, slowed: now, deferred: None, next: now }
    }

    /// The time between two mails; zero without a limit.
    pub(crate) fn interval(&mut self, now: Instant) -> Duration {
        if self.deferred.take_if(|(_, at)| *at + MEMORY < now).is_some() {
            self.learned = Duration::ZERO;
        }
        self.configured.max(self.learned)
    }

    /// How many mails may go now.
    pub(crate) fn allowance(&mut self, now: Instant) -> u32 {
        match (self.interval(now), now.checked_duration_since(self.next)) {
            (Duration::ZERO, _) => u32::MAX,
            (interval, Some(unused)) => 1 + unused.min(BURST).div_duration_f64(interval) as u32,
            (_, None) => 0,
        }
    }

    /// Counts a mail that was offered at `began`, with the reason if it has to be tried again.
    pub(super) fn record(&mut self, to: &str, deferral: Option<&str>, began: Instant, now: Instant) {
        self.interval(now);
        match deferral {
            None => {
                self.learned =
                    Some(self.learned * 4 / 5).filter(|rest| *rest > SHORTEST / 2).unwrap_or_default()
            }
            Some(reply) if may_be_throttling(reply, to) => {
                let previous = self.deferred.replace((to.to_owned(), now));
                // Mails that were on their way together count once.
                if previous.is_some_and(|(other, _)| other != to) && began >= self.slowed {
                    (self.learned, self.slowed) = ((self.learned * 2).clamp(SHORTEST, LONGEST), now);
                }
            }
            Some(_) => return,
        }
        // Codes run up no debt, which could stop the queue forever.
        if let Some(unused) = now.checked_duration_since(self.next) {
            self.next = self.next + unused.saturating_sub(BURST) + self.interval(now);
        }
    }
}

/// Whether this is a 4xx reply that is not evidently about its recipient.
pub(super) fn may_be_throttling(reply: &str, to: &str) -> bool {
    let (reply, to) = (reply.to_ascii_lowercase(), to.to_ascii_lowercase());
    let has = |words: &[&str]| words.iter().any(|word| reply.replace(&to, "").contains(word));
    // RFC 3463 §3.2 and §3.3. Postfix names the recipient also when a policy server limits the sender.
    reply.starts_with('4')
        && !has(&[" 4.1.", " 4.2.", "greylist"])
        && (!reply.contains(&to) || has(&["rate ", "too m", "throttl", "limit"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    const THROTTLED: &str = "454 4.7.0 Throttling failure";

    /// Offers as many mails as the pace allows for five minutes. Returns how many were offered, and how many taken.
    fn simulate(rate: u32, mut relay: impl FnMut(Duration, &str) -> Option<String>) -> (u32, u32) {
        let start = Instant::now();
        let (mut pace, mut offered, mut taken) = (Pace::new(rate.try_into().ok(), start), 0, 0);
        for elapsed in (0..3000).map(|tick| Duration::from_millis(100 * tick)) {
            let now = start + elapsed;
            for _ in 0..pace.allowance(now).min(16) {
                let to = format!("{offered}@example.net");
                let reply = relay(elapsed, &to);
                pace.record(&to, reply.as_deref(), now, now + Duration::from_millis(5));
                (offered, taken) = (offered + 1, taken + u32::from(reply.is_none()));
            }
        }
        (offered, taken)
    }

    #[test]
    fn the_configured_rate_is_kept() {
        for rate in [1, 30, 3000] {
            let (offered, _) = simulate(rate, |_, _| None);
            assert!((rate * 5 - rate / 100..=rate * 5 + 1).contains(&offered), "{rate}: {offered}");
        }
    }

    #[test]
    fn a_throttling_relay_keeps_room_for_codes() {
        let mut free = Duration::ZERO;
        let (offered, taken) = simulate(0, |now, _| {
            if now < free {
                return Some(THROTTLED.to_owned());
            }
            free = now + Duration::from_secs(2);
            None
        });
        assert!((75..140).contains(&taken) && offered < 2 * taken, "{taken} of {offered}");
        let (offered, _) = simulate(0, |now, _| (now.as_secs() < 60).then(|| THROTTLED.to_owned()));
        assert!(offered > 16 * 1800, "it recovers within a minute: {offered}");
    }

    #[test]
    fn deferred_recipients_slow_nobody_else() {
        for reply in ["452 4.2.2 over the limit", "450 4.7.1 <TO>: rejected", "451 Greylisted", "timed out"] {
            assert_eq!(simulate(0, |_, to| Some(reply.replace("TO", to))).0, 16 * 3000, "{reply}");
        }
        let now = Instant::now();
        let mut pace = Pace::new(None, now);
        (0..9).for_each(|_| pace.record("ben@example.net", Some(THROTTLED), now, now));
        assert_eq!(pace.allowance(now), u32::MAX);
    }
}
