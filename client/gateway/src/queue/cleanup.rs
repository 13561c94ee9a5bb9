//! Hourly maintenance of the store: retention, and encryption of old data.

use std::convert::Infallible;
use std::time::Duration;

use fairpost::{Span, Timestamp};
use tokio::time::sleep;

use crate::{Gateway, evidence};

const PAUSE: Duration = Duration::from_secs(3600);

/// Removes what is past retention and encrypts what an earlier version stored in the clear: now, and then each hour.
pub async fn work(gateway: &Gateway) -> Infallible {
    loop {
        match remove_old(gateway, fairpost::now()).await {
            Ok(0) => {}
            Ok(number) => tracing::info!("archived or removed {number} mails that are past retention"),
            Err(error) => tracing::warn!("old mails can't be removed now: {error:#}"),
        }
        match gateway.store.encrypt_old().await {
            Ok(0) => {}
            Ok(_) => tracing::info!("finished encrypting the mails stored by an earlier gateway version"),
            Err(error) => {
                tracing::warn!(
                    "failed to encrypt mails that an earlier gateway version stored unencrypted; will retry: {error:#}"
                )
            }
        }
        sleep(PAUSE).await;
    }
}

pub(super) async fn remove_old(gateway: &Gateway, now: Timestamp) -> anyhow::Result<usize> {
    let (store, config) = (&gateway.store, &gateway.config);
    let days_ago = |days: u32| {
        let span = Span::from_seconds(u64::from(days) * 86_400);
        Timestamp::from_millis(now.millis().saturating_sub(span.millis())).unwrap_or(Timestamp::EPOCH)
    };
    store.remove_old_requests(now).await?;
    store.remove_old_logins(now).await?;
    let mut count = store.remove_old(days_ago(config.evidence.keep_days.unwrap_or(config.keep_days))).await?;
    count += store.remove_old_inbound(days_ago(config.keep_days)).await?;
    loop {
        let mails = store.mails_to_archive(days_ago(config.keep_days)).await?;
        if mails.is_empty() {
            return Ok(count);
        }
        for mail in &mails {
            // It needs no content, so a seal that is down keeps none beyond its time.
            if let Err(error) = evidence::certificate_without_content(gateway, mail).await {
                tracing::warn!(
                    mail = mail.id,
                    "cannot create the delivery certificate (PDF) before archiving the mail, so it will be created on \
                     demand: {error:#}"
                );
            }
            store.archive(mail).await?;
        }
        count += mails.len();
    }
}
