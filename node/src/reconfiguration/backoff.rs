//! Polling with backoff, for events that normally happen at once but may take days.

use std::fmt::Display;
use std::time::Duration;

use fairpost_proto::ids::Timestamp;
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::host::clock;

const SOONEST: Duration = Duration::from_millis(50);
/// The same while clients are waiting.
const SOONEST_URGENT: Duration = Duration::from_millis(5);
const RAREST: Duration = Duration::from_secs(30);
/// How long to wait before a disk that has failed is tried again.
const AGAIN: Duration = Duration::from_secs(5);

/// Pauses between polls. Each pause is a tenth of the time elapsed so far.
pub(super) struct Backoff(Instant);

impl Backoff {
    pub(super) fn new() -> Self {
        Self(Instant::now())
    }

    pub(super) fn waited(&self) -> Duration {
        self.0.elapsed()
    }

    pub(super) async fn pause(&self) {
        sleep((self.waited() / 10).clamp(SOONEST, RAREST)).await;
    }

    pub(super) async fn pause_briefly(&self) {
        sleep((self.waited() / 10).clamp(SOONEST_URGENT, RAREST)).await;
    }
}

/// Waits until `time` has passed by the wall clock, which may be adjusted meanwhile.
pub(super) async fn until(time: Timestamp) {
    while let Some(left) = time.millis().checked_sub(clock::now().millis()) {
        sleep(Duration::from_millis(left + 1).min(AGAIN)).await;
    }
}

/// Runs `work` on a blocking thread, and retries until it succeeds.
pub(super) async fn persist<T: Send + 'static, E: Display + Send + 'static>(
    what: &str,
    work: impl FnOnce() -> Result<T, E> + Clone + Send + 'static,
) -> T {
    loop {
        match tokio::task::spawn_blocking(work.clone()).await {
            Ok(Ok(done)) => return done,
            Ok(Err(error)) => warn!(%error, what, "a reconfiguration step failed; retrying"),
            // The process ends.
            Err(_) => {}
        }
        sleep(AGAIN).await;
    }
}
