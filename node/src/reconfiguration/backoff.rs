//! Polling with backoff, for events that normally happen at once but may take days.

use std::fmt::Display;
use std::time::Duration;

use fairpost_proto::ids::Timestamp;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::host::clock;

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The minimum interval while clients are waiting.
const MIN_URGENT_POLL_INTERVAL: Duration = Duration::from_millis(5);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The delay before a failed step is retried, and the longest sleep between two readings of the wall clock.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Pauses between polls. Each pause is a tenth of the time elapsed so far.
pub(super) struct Backoff(Instant);

impl Backoff {
    pub(super) fn new() -> Self {
        Self(Instant::now())
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }

    pub(super) async fn pause(&self) {
        sleep((self.elapsed() / 10).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
    }

    pub(super) async fn pause_briefly(&self) {
        sleep((self.elapsed() / 10).clamp(MIN_URGENT_POLL_INTERVAL, MAX_POLL_INTERVAL)).await;
    }
}

/// Waits until `time` has passed by the wall clock, which may be adjusted meanwhile.
pub(super) async fn sleep_until_wall_time(time: Timestamp) {
    while let Some(remaining_millis) = time.millis().checked_sub(clock::now().millis()) {
        sleep(Duration::from_millis(remaining_millis + 1).min(RETRY_INTERVAL)).await;
    }
}

/// Runs `step` on a blocking thread, and retries until it succeeds.
pub(super) async fn retry_blocking<T: Send + 'static, E: Display + Send + 'static>(
    step_name: &str,
    step: impl FnOnce() -> Result<T, E> + Clone + Send + 'static,
) -> T {
    loop {
        match tokio::task::spawn_blocking(step.clone()).await {
            Ok(Ok(value)) => return value,
            Ok(Err(error)) => warn!(%error, what = step_name, "a reconfiguration step failed; retrying"),
            // The task was cancelled by a shutdown, or has panicked, which is reported already.
            Err(_) => {}
        }
        sleep(RETRY_INTERVAL).await;
    }
}
