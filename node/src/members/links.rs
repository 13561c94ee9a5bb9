//! Probes the link to another member. Only the leader talks to everybody, so an idle cluster would not notice a broken
//! link between two followers until it depends on it.

use std::error::Error as _;
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use fairpost_api::v1::GetConditionsRequest;
use fairpost_api::v1::conditions_client::ConditionsClient;
use tokio::time::{Instant, sleep_until, timeout};

use super::grpc_clients::{CALL_TIMEOUT, EpochChannel};
use crate::host::ticker;

const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The interval while the member does not answer, so that an alarm ends promptly.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long probes must fail, from the first failure on.
const BROKEN_LINK_THRESHOLD: Duration = Duration::from_secs(4);

/// Keeps `is_broken` up to date, until its owner is dropped.
pub(super) async fn probe(mut client: ConditionsClient<EpochChannel>, is_broken: Weak<AtomicBool>) {
    let mut failing_since: Option<Instant> = None;
    loop {
        sleep_until(ticker::next(if failing_since.is_some() { RETRY_INTERVAL } else { PROBE_INTERVAL }))
            .await;
        let Some(is_broken) = is_broken.upgrade() else { return };
        // An error that the member has sent has no source, and shows that the link works.
        let response = timeout(CALL_TIMEOUT, client.get_conditions(GetConditionsRequest {})).await;
        let link_works =
            response.is_ok_and(|response| response.err().is_none_or(|status| status.source().is_none()));
        failing_since = if link_works { None } else { failing_since.or_else(|| Some(Instant::now())) };
        is_broken.store(
            failing_since.is_some_and(|since| since.elapsed() >= BROKEN_LINK_THRESHOLD),
            Ordering::Relaxed,
        );
    }
}
