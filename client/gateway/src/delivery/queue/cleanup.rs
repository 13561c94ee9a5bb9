//! Hourly maintenance of the store: retention, and encryption of old data.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use fairpost::{Span, Timestamp};
use tokio::time::sleep;

use crate::delivery::gateway::Gateway;
use crate::delivery::{evidence, retention};
use crate::model::Mail;
use crate::model::retention::Setting;

const PAUSE: Duration = Duration::from_secs(3600);

/// Removes what is past retention and encrypts what an earlier version stored in the clear: now, and then each hour.
pub async fn work(gateway: &Arc<Gateway>) -> Infallible {
    loop {
        let gateway = &gateway.current();
        match Box::pin(remove_due(gateway)).await {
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

pub(super) async fn remove_due(gateway: &Gateway) -> anyhow::Result<usize> {
    // With the wrong files, rows would go and their files stay.
    gateway.store.identify_files().await?;
    remove_old(gateway, gateway.store.database().earliest_now().await?).await
}

pub(crate) async fn remove_old(gateway: &Gateway, now: Timestamp) -> anyhow::Result<usize> {
    let (store, config) = (&gateway.store, &gateway.config);
    let days_ago = |days: u32| {
        let span = Span::from_seconds(u64::from(days) * 86_400);
        Timestamp::from_millis(now.millis().saturating_sub(span.millis())).unwrap_or(Timestamp::EPOCH)
    };
    Box::pin(retention::reconcile(store.database(), config, now)).await?;
    let content_end = days_ago(config.in_force(Setting::ContentDays));
    store.remove_old_requests(now).await?;
    store.release_held_mails(now).await?;
    store.remove_old_logins(now).await?;
    store.remove_old_portal_data(now).await?;
    store.discard_abandoned_submissions(now).await?;
    store.remove_old_confirmations(now).await?;
    let keeping: Vec<&str> = config
        .domains
        .iter()
        .filter(|(_, profile)| profile.keep_content)
        .map(|(name, _)| name.as_str())
        .collect();
    store.prolong_openings(config.evidence.opening_days, &keeping).await?;
    store
        .remove_undecidable_openings(content_end, |mail| {
            config.opening_kept_until(mail).is_some_and(|until| until < now)
        })
        .await?;
    store.remove_old_openings(now, config.evidence.opening_days).await?;
    let mut count = store.remove_old(config.evidence_days().map_or(Timestamp::EPOCH, days_ago)).await?;
    count += store.remove_old_inbound(content_end).await?;
    let mut skipped = 0;
    loop {
        let mails = store.mails_to_archive(content_end, skipped).await?;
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
                store.archive(mail, config.in_force(Setting::References) > 0).await?;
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
