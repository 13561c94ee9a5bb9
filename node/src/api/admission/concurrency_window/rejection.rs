//! The response to a request that the admission window sheds.
//!
//! Retry delays are rounded up to a few fixed values. Each response is therefore encoded only once, and HTTP/2 sends it
//! as references into the connection's header table.

use std::sync::LazyLock;
use std::time::Duration;

use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http;

use crate::api::error;

/// The shortest and the longest retry delay in milliseconds, with jitter.
const DELAYS: (u64, u64) = (150, 60_000);

/// Ascending, each about an eighth longer than the one before: the range of the jitter fits into a header table.
static RESPONSES: LazyLock<Vec<(Duration, http::HeaderMap)>> = LazyLock::new(|| {
    std::iter::successors(Some(DELAYS.0), |&millis| (millis < DELAYS.1).then_some(millis + millis / 8))
        .map(Duration::from_millis)
        .map(|delay| (delay, status(delay).into_http::<Body>().into_parts().0.headers))
        .collect()
});

fn status(delay: Duration) -> Status {
    error::overloaded_status("this server is overloaded", delay)
}

#[derive(Clone, Copy)]
pub(crate) struct Rejection {
    delay: Duration,
    /// None if the delay is longer than all in [`RESPONSES`].
    headers: Option<&'static http::HeaderMap>,
}

impl Rejection {
    /// Rounds up, because a retry that comes early loses its place in the queue.
    pub(super) fn new(delay: Duration) -> Self {
        match RESPONSES.get(RESPONSES.partition_point(|(step, _)| *step < delay)) {
            Some((delay, headers)) => Self { delay: *delay, headers: Some(headers) },
            None => Self { delay, headers: None },
        }
    }

    pub(crate) fn into_http(self) -> http::Response<Body> {
        let Some(headers) = self.headers else { return status(self.delay).into_http() };
        let mut response = http::Response::default();
        response.headers_mut().clone_from(headers);
        response
    }
}

impl From<Rejection> for Status {
    fn from(rejection: Rejection) -> Self {
        status(rejection.delay)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use tonic_types::StatusExt as _;

    use super::*;

    fn sent_delay(delay: Duration) -> Duration {
        let status = Status::from_header_map(Rejection::new(delay).into_http().headers()).unwrap();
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
        let rejection = Rejection::new(Duration::from_secs(3));
        let (cached, encoded) = (rejection.into_http(), Status::from(rejection).into_http::<Body>());
        assert_eq!((cached.status(), cached.headers()), (encoded.status(), encoded.headers()));
    }

    #[test]
    fn all_jittered_responses_fit_a_header_table() {
        let responses =
            (11_250..18_750).map(|millis| Rejection::new(Duration::from_millis(millis)).into_http());
        let fields: HashSet<_> = responses
            .flat_map(|response| {
                response.headers().iter().map(|(k, v)| (k.clone(), v.clone())).collect::<Vec<_>>()
            })
            .collect();
        // The size of an entry and the default size of the table, from RFC 7541 and RFC 9113.
        let size: usize = fields.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
        assert!(size <= 4096, "{size} bytes");
    }
}
