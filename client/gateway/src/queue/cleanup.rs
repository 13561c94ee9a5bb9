//! The hourly work on the store.

use std::convert::Infallible;
use std::time::Duration;

use fairpost::{Span, Timestamp};
use tokio::time::sleep;

use crate::Gateway;

const PAUSE: Duration = Duration::from_secs(3600);

/// Removes what is past retention and encrypts what an earlier version stored in the clear: now, and then each hour.
pub async fn work(gateway: &Gateway) -> Infallible {
    loop {
        match remove_old(gateway).await {
            Ok(0) => {}
            Ok(number) => tracing::info!("removed {number} mails that are past retention"),
            Err(error) => tracing::warn!("old mails can't be removed now: {error:#}"),
        }
        match gateway.store.encrypt_old().await {
            Ok(0) => {}
            Ok(_) => tracing::info!("all mails of the earlier version are encrypted"),
            Err(error) => {
                tracing::warn!("some mails of the earlier version can't be encrypted now: {error:#}")
            }
        }
        sleep(PAUSE).await;
    }
}

async fn remove_old(gateway: &Gateway) -> anyhow::Result<usize> {
    let (now, kept) = (fairpost::now(), Span::from_seconds(u64::from(gateway.config.keep_days) * 86_400));
    let before =
        Timestamp::from_millis(now.millis().saturating_sub(kept.millis())).unwrap_or(Timestamp::EPOCH);
    gateway.store.remove_old_requests(now).await?;
    gateway.store.remove_old(before).await
}
