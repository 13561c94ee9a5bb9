//! A shared ticker for periodic tasks. Aligning them wakes an idle server once per tick instead of many times a second.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::Instant;

/// The next tick of a task with period `every`: a multiple of it after the first call in this process. Missed ticks are
/// skipped.
pub fn next(every: Duration) -> Instant {
    static FIRST: OnceLock<Instant> = OnceLock::new();
    after(*FIRST.get_or_init(Instant::now), every, Instant::now())
}

fn after(first: Instant, every: Duration, now: Instant) -> Instant {
    let every = every.max(Duration::from_millis(1));
    let over = now.saturating_duration_since(first).as_nanos() % every.as_nanos();
    now + every - Duration::from_nanos(u64::try_from(over).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_look_at_the_same_moments() {
        let (first, millis) = (Instant::now(), Duration::from_millis);
        let next = |every, now| after(first, millis(every), first + millis(now)).duration_since(first);
        assert_eq!(next(200, 0), millis(200));
        assert_eq!(next(200, 801), millis(1000));
        assert_eq!(next(1000, 999), millis(1000));
        assert_eq!(next(1000, 1000), millis(2000), "this one has just been");
        assert_eq!(next(1000, 5300), millis(6000), "those that were missed are not made up for");
    }
}
