//! The timeout of a call to one member, which leaves out the name lookup (fault test `commands_outlast_a_slow_lookup`).

use std::time::Duration;

use fairpost_api::tls::Target;
use fairpost_proto::cluster_config::Member;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout};

const LOOKUP_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Lets a connect timeout of the same length expire first, because its error names the stage.
const CONNECT_ERROR_GRACE: Duration = Duration::from_millis(100);

/// Like [`timeout`], but `limit` counts from the moment at which the member's address is known.
pub(crate) async fn member_timeout<T>(
    member: &Member,
    limit: Duration,
    call: impl Future<Output = T>,
) -> Result<T, Elapsed> {
    let target = member.address.parse::<Target>().ok();
    let mut call = Box::pin(call);
    let mut started_at = Instant::now();
    loop {
        match timeout(LOOKUP_POLL_INTERVAL, &mut call).await {
            Err(_) if target.as_ref().is_some_and(Target::is_awaiting_lookup) => started_at = Instant::now(),
            Err(_) if started_at.elapsed() < limit.saturating_add(CONNECT_ERROR_GRACE) => {}
            result => return result,
        }
    }
}
