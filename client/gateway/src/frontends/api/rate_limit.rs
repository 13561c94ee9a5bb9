//! The rate limit of each API key: a burst, then a steady number of requests a minute.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::error_response::{Code, Problem};

const MINUTE: Duration = Duration::from_secs(60);

/// Counts the requests of each key on this gateway.
pub(super) struct RateLimiter {
    interval: Duration,
    /// For each key the time at which all that it has asked for would be paid off, at one request an interval.
    paid: Mutex<HashMap<String, Instant>>,
}

impl RateLimiter {
    /// Allows each key this many requests a minute, which may come in one burst.
    pub(super) fn new(requests_per_minute: u32) -> Self {
        Self { interval: MINUTE / requests_per_minute.max(1), paid: Mutex::default() }
    }

    /// Counts a request, and fails if it exceeds the key's limit.
    pub(super) fn count(&self, key: &str, now: Instant) -> Result<(), Problem> {
        let mut paid = self.paid.lock().unwrap_or_else(PoisonError::into_inner);
        let next = paid.get(key).map_or(now, |paid| now.max(*paid)) + self.interval;
        let excess = next.duration_since(now).saturating_sub(MINUTE);
        if excess.is_zero() {
            paid.insert(key.to_owned(), next);
            return Ok(());
        }
        let number = MINUTE.as_millis() / self.interval.as_millis().max(1);
        let wait = excess.as_secs() + u64::from(excess.subsec_nanos() > 0);
        let detail = format!(
            "This API key is limited to {number} requests a minute. Wait {wait} s, as Retry-After says. To follow your \
             mails, use a webhook instead of polling."
        );
        Err(Problem::new(Code::TooManyRequests, detail).retry_after(wait))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_has_its_own_minute() {
        let (limits, start) = (RateLimiter::new(60), Instant::now());
        for _ in 0..60 {
            limits.count("a", start).unwrap();
        }
        let refused = limits.count("a", start).unwrap_err();
        assert_eq!((refused.code, refused.retry_after), (Code::TooManyRequests, Some(1)));
        limits.count("b", start).unwrap();
        limits.count("a", start + Duration::from_secs(1)).unwrap();
        limits.count("a", start + Duration::from_secs(1)).unwrap_err();
    }
}
