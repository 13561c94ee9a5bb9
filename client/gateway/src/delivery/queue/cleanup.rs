//! Hourly maintenance of the store: retention, and encryption of old data.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use fairpost::{Span, Timestamp};
use tokio::time::sleep;

use crate::delivery::evidence;
use crate::delivery::gateway::Gateway;
use crate::model::Mail;

const PAUSE: Duration = Duration::from_secs(3600);

/// Removes what is past retention and encrypts what an earlier version stored in the clear: now, and then each hour.
pub async fn work(gateway: &Arc<Gateway>) -> Infallible {
    loop {
        let gateway = &gateway.current();
        let removing = async {
            // With the wrong files, rows would go and their files stay.
            gateway.store.identify_files().await?;
            remove_old(gateway, fairpost::now()).await
        };
        match Box::pin(removing).await {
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
        if let Err(error) = gateway.store.index_references(None).await {
            tracing::warn!("references can't be indexed for the search now: {error:#}");
        }
        sleep(PAUSE).await;
    }
}

pub(crate) async fn remove_old(gateway: &Gateway, now: Timestamp) -> anyhow::Result<usize> {
    let (store, config) = (&gateway.store, &gateway.config);
    let days_ago = |days: u32| {
        let span = Span::from_seconds(u64::from(days) * 86_400);
        Timestamp::from_millis(now.millis().saturating_sub(span.millis())).unwrap_or(Timestamp::EPOCH)
    };
    store.remove_old_requests(now).await?;
    store.release_held_mails(now).await?;
    store.remove_old_logins(now).await?;
    store.remove_old_portal_data(now).await?;
    store.discard_abandoned_submissions(now).await?;
    store.remove_old_confirmations(now).await?;
    store
        .remove_old_openings(now, config.evidence.opening_days, |mail| config.keeps_content(&mail.sender))
        .await?;
    let mut count = store.remove_old(days_ago(config.evidence.keep_days.unwrap_or(config.keep_days))).await?;
    count += store.remove_old_inbound(days_ago(config.keep_days)).await?;
    let mut skipped = 0;
    loop {
        let mails = store.mails_to_archive(days_ago(config.keep_days), skipped).await?;
        if mails.is_empty() {
            return Ok(count);
        }
        for mail in &mails {
            if let Err(error) = preserve_evidence(gateway, mail).await {
                tracing::error!(
                    mail = mail.id,
                    "not archiving a mail, since that could destroy evidence: {error:#}"
                );
                skipped += 1;
            } else {
                store.archive(mail, config.evidence.keep_references).await?;
                count += 1;
            }
        }
    }
}

/// Creates the certificate without content. Fails if archiving would delete a certificate that nothing can replace.
async fn preserve_evidence(gateway: &Gateway, mail: &Mail) -> anyhow::Result<()> {
    match evidence::certificate_without_content(gateway, mail).await {
        Ok(Some(_)) => {}
        Ok(None) => ensure!(
            gateway.store.files().read(&mail.certificate_file()).await?.is_none(),
            "no certificate can be made from the file {}: restore it from a backup",
            mail.proof_file()
        ),
        // It needs no content, so a seal that is down keeps none beyond its time.
        Err(error) if error.is::<evidence::SealUnavailable>() => tracing::warn!(
            mail = mail.id,
            "cannot create the delivery certificate (PDF) before archiving the mail, so it will be created on \
             demand: {error:#}"
        ),
        Err(error) => return Err(error),
    }
    Ok(())
}
