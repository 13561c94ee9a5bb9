//! The response to a request that the admission window sheds.
//!
//! Retry delays are rounded up to a few fixed values, so that each response is encoded only once.

use std::sync::LazyLock;
use std::time::Duration;

use fairpost_api::tls::EncodedGrpcError;
use tonic::Status;

use crate::api::error;

/// The shortest and the longest retry delay in milliseconds, with jitter.
const DELAYS: (u64, u64) = (150, 60_000);

/// Ascending, each about an eighth longer than the one before.
static RESPONSES: LazyLock<Vec<(Duration, EncodedGrpcError)>> = LazyLock::new(|| {
    std::iter::successors(Some(DELAYS.0), |&millis| (millis < DELAYS.1).then_some(millis + millis / 8))
        .map(Duration::from_millis)
        .map(|delay| (delay, EncodedGrpcError::new(status(delay))))
        .collect()
});

fn status(delay: Duration) -> Status {
    error::overloaded_status("this server is overloaded", delay)
}

#[derive(Clone, Copy)]
pub(crate) struct OverloadResponse {
    delay: Duration,
    /// None if the delay is longer than all in [`RESPONSES`].
    encoded: Option<&'static EncodedGrpcError>,
}

impl OverloadResponse {
    /// Rounds up, because a retry that comes early loses its place in the queue.
    pub(super) fn new(delay: Duration) -> Self {
        match RESPONSES.get(RESPONSES.partition_point(|(step, _)| *step < delay)) {
            Some((delay, encoded)) => Self { delay: *delay, encoded: Some(encoded) },
            None => Self { delay, encoded: None },
        }
    }

    pub(crate) fn encoded(self) -> EncodedGrpcError {
        self.encoded.cloned().unwrap_or_else(|| EncodedGrpcError::new(status(self.delay)))
    }
}

impl From<OverloadResponse> for Status {
    fn from(rejection: OverloadResponse) -> Self {
        status(rejection.delay)
    }
}

#[cfg(test)]
mod tests {
    use tonic_types::StatusExt as _;

    use super::*;

    fn sent_delay(delay: Duration) -> Duration {
        let status = Status::from(OverloadResponse::new(delay));
        status.get_details_retry_info().unwrap().retry_delay.unwrap()
    }

    #[test]
    fn delays_are_rounded_up_by_an_eighth() {
        for delay in (DELAYS.0 * 1000..=DELAYS.1 * 1000).step_by(7919).map(Duration::from_micros) {
            assert!((delay..=delay + delay / 8).contains(&sent_delay(delay)), "{delay:?}");
        }
        let long = Duration::from_millis(DELAYS.1 * 2);
        assert_eq!(sent_delay(long), long);
    }

    #[test]
    fn the_cached_response_equals_the_status() {
        for rejection in [3, 300].map(Duration::from_secs).map(OverloadResponse::new) {
            assert_eq!(rejection.encoded(), EncodedGrpcError::new(rejection.into()));
        }
    }
}
