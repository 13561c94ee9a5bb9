//! A shared ticker for periodic tasks. Aligning them wakes an idle server once per tick instead of many times a second.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::Instant;

/// The next tick of a periodic task: a multiple of `period` after the first call in this process. Missed ticks are
/// skipped.
pub(crate) fn next(period: Duration) -> Instant {
    static FIRST_CALL_AT: OnceLock<Instant> = OnceLock::new();
    next_tick(*FIRST_CALL_AT.get_or_init(Instant::now), period, Instant::now())
}

fn next_tick(origin: Instant, period: Duration, now: Instant) -> Instant {
    let period = period.max(Duration::from_millis(1));
    let nanos_since_tick = now.saturating_duration_since(origin).as_nanos() % period.as_nanos();
    now + period - Duration::from_nanos(u64::try_from(nanos_since_tick).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_aligned_to_a_common_origin() {
        let (first, millis) = (Instant::now(), Duration::from_millis);
        let next = |every, now| next_tick(first, millis(every), first + millis(now)).duration_since(first);
        assert_eq!(next(200, 0), millis(200));
        assert_eq!(next(200, 801), millis(1000));
        assert_eq!(next(1000, 999), millis(1000));
        assert_eq!(next(1000, 1000), millis(2000), "the tick at `now` is already over");
        assert_eq!(next(1000, 5300), millis(6000), "missed ticks are skipped");
    }
}
