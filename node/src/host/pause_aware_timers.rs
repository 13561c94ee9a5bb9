//! Timers that count only the time in which this process runs.
//!
//! A server that was paused, or got no CPU, has not seen what the others did meanwhile, so that time must not count
//! against them.

use std::time::Duration;

/// A pause of any length counts as one tick.
const TICK: Duration = Duration::from_millis(50);

/// Sleeps until this process has run for `duration`.
pub(crate) async fn sleep(duration: Duration) {
    let mut remaining = duration;
    while !remaining.is_zero() {
        let tick = remaining.min(TICK);
        tokio::time::sleep(tick).await;
        remaining -= tick;
    }
}

#[cfg(test)]
mod tests {
    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn a_process_pause_counts_as_one_tick() {
        let mut timer = std::pin::pin!(sleep(TICK * 2));
        assert!(poll!(&mut timer).is_pending());
        tokio::time::sleep(TICK * 4).await;
        let resumed_at = std::time::Instant::now();
        timer.await;
        assert!(resumed_at.elapsed() >= TICK, "the pause must count as only one tick");
    }
}
