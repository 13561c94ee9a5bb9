//! Hourly maintenance of the store: retention, and encryption of old data.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use fairpost::{Span, Timestamp};
use futures::future::BoxFuture;
use tokio::time::sleep;

use super::{follow_received, lost_mails};
use crate::common::concurrently;
use crate::delivery::gateway::Gateway;
use crate::delivery::{clock, evidence, received, retention};
use crate::model::Mail;
use crate::model::retention::Setting;
use crate::storage::store::schema::NewerSchema;

const CLEANUP_INTERVAL: Duration = Duration::from_secs(3600);
/// The delay after an incomplete cleanup, which doubles up to the usual interval. At a start, a cluster may be late.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(5);

/// Removes what is past retention and encrypts what an earlier version stored in the clear: now, and then each hour.
pub(crate) async fn work(gateway: &Arc<Gateway>) -> Infallible {
    let mut retry_delay = MIN_RETRY_DELAY;
    loop {
        let result = Box::pin(run_cleanup(&gateway.current())).await;
        match &result {
            Ok(0) => {}
            Ok(number) => tracing::info!("archived or removed {number} mails that are past retention"),
            Err(error) if error.is::<NewerSchema>() => {
                tracing::info!("the cleanup is left to newer gateways")
            }
            Err(error) => tracing::warn!("the cleanup is incomplete: {error:#}"),
        }
        if result.is_err_and(|error| !error.is::<NewerSchema>()) {
            sleep(retry_delay).await;
            retry_delay = (retry_delay * 2).min(CLEANUP_INTERVAL);
        } else {
            sleep(CLEANUP_INTERVAL).await;
            retry_delay = MIN_RETRY_DELAY;
        }
    }
}

pub(crate) async fn run_cleanup(gateway: &Gateway) -> anyhow::Result<usize> {
    let (store, mut steps) = (&gateway.store, CleanupSteps::of(gateway));
    store.database().record_cleanup(false).await?;
    let now = steps.run("confirming the time", clock::erasure_time(gateway)).await;
    if let Some(now) = now {
        remove_rows(&mut steps, now).await;
    }
    // With another database's file store, rows would be deleted while their files remain.
    if steps.run("identifying the files", store.identify_file_store()).await.is_some() {
        if let Some(now) = now {
            remove_files(&mut steps, now).await;
        }
        steps.run("recovering received mails", received::recover_lost(gateway)).await;
        steps.run("telling senders of lost mails", lost_mails::notify_senders(gateway)).await;
        if steps.run("encrypting an earlier version's mails", store.encrypt_old()).await > Some(0) {
            tracing::info!("finished encrypting the mails stored by an earlier gateway version");
        }
    }
    steps.run("indexing references", store.index_references(None)).await;
    steps.first_error.map_or(Ok(()), Err)?;
    ensure!(steps.archive_failures == 0, "{} mails could not be archived", steps.archive_failures);
    store.database().record_cleanup(true).await?;
    Ok(steps.archived_or_removed)
}

/// The removals of a cleanup at this time.
#[cfg(test)]
pub(crate) async fn remove_old(gateway: &Gateway, now: Timestamp) -> anyhow::Result<usize> {
    let mut steps = CleanupSteps::of(gateway);
    remove_rows(&mut steps, now).await;
    remove_files(&mut steps, now).await;
    steps.first_error.map_or(Ok(steps.archived_or_removed), Err)
}

/// One cleanup. A step that fails skips only those that depend on it.
struct CleanupSteps<'g> {
    gateway: &'g Gateway,
    archived_or_removed: usize,
    archive_failures: i64,
    first_error: Option<anyhow::Error>,
}

impl<'g> CleanupSteps<'g> {
    const fn of(gateway: &'g Gateway) -> Self {
        Self { gateway, archived_or_removed: 0, archive_failures: 0, first_error: None }
    }

    fn run<'s, T: Send, E: Into<anyhow::Error>>(
        &'s mut self,
        name: &'static str,
        step: impl Future<Output = Result<T, E>> + Send + 's,
    ) -> BoxFuture<'s, Option<T>> {
        Box::pin(async move {
            let result = match self.gateway.store.database().expect_known_schema().await {
                Ok(()) => step.await.map_err(Into::into).inspect_err(|error| {
                    tracing::warn!("the cleanup failed at {name}: {error:#}");
                }),
                Err(error) => Err(error),
            };
            result.map_err(|error| self.first_error.get_or_insert(error)).ok()
        })
    }
}

async fn remove_rows(steps: &mut CleanupSteps<'_>, now: Timestamp) {
    let store = &steps.gateway.store;
    steps.run("removing API requests", store.remove_old_requests(now)).await;
    steps.run("ending customers' retention periods", store.end_domain_retention(now)).await;
    steps.run("removing logins", store.remove_old_logins(now)).await;
    steps.run("removing sessions", store.remove_old_sessions(now)).await;
    steps.run("removing codes", store.remove_old_codes(now)).await;
    steps.run("removing daily counts", store.remove_old_daily_counts(now)).await;
    steps.run("freeing quota", store.discard_abandoned_submissions(now)).await;
    steps.run("removing confirmations", store.remove_old_confirmations(now)).await;
}

async fn remove_files(steps: &mut CleanupSteps<'_>, now: Timestamp) {
    let Gateway { store, config, .. } = steps.gateway;
    steps.run("removing drafts", store.remove_old_portal_data(now)).await;
    // A mail that is missing from its recipient's register would be deleted with the sender's side.
    if steps.run("registering received mails", received::enter_unchecked(steps.gateway)).await.is_none()
        || steps
            .run("reading the retention", retention::reconcile(store.database(), config, now))
            .await
            .is_none()
    {
        return;
    }
    let days_ago = |days: u32| {
        let span = Span::from_seconds(u64::from(days) * 86_400);
        Timestamp::from_millis(now.millis().saturating_sub(span.millis())).unwrap_or(Timestamp::EPOCH)
    };
    let content_cutoff = days_ago(config.retention_in_force(Setting::ContentDays));
    steps.run("removing openings", evidence::remove_old_openings(steps.gateway, now)).await;
    let evidence_cutoff = config.evidence_days().map_or(Timestamp::EPOCH, days_ago);
    let removed =
        steps.run("removing evidence", store.remove_old_at(evidence_cutoff, now)).await.unwrap_or(0);
    let (archived, skipped) =
        steps.run("archiving", archive(steps.gateway, content_cutoff, now)).await.unwrap_or_default();
    let archiving = archive_received(steps.gateway, content_cutoff, now);
    let archived_received = steps.run("archiving received mails", archiving).await.unwrap_or(0);
    (steps.archived_or_removed, steps.archive_failures) = (removed + archived + archived_received, skipped);
}

/// Returns how many mails were archived.
async fn archive_received(gateway: &Gateway, cutoff: Timestamp, now: Timestamp) -> anyhow::Result<usize> {
    let (store, mut archived) = (&gateway.store, 0);
    loop {
        let mails = store.received_to_archive(cutoff, now).await?;
        if mails.is_empty() {
            return Ok(archived);
        }
        store.database().expect_known_schema().await?;
        concurrently::try_map(&mails, |mail| async move {
            // Both copy what the evidence needs out of the files that are about to be deleted.
            if evidence::inbound::stored_proof(gateway, &mail.exchange).await?.is_none() {
                follow_received::load_header(gateway, mail).await?;
            }
            store.archive_received(&mail.exchange).await
        })
        .await?;
        archived += mails.len();
    }
}

/// Returns how many mails were archived, and how many could not be.
async fn archive(gateway: &Gateway, cutoff: Timestamp, now: Timestamp) -> anyhow::Result<(usize, i64)> {
    let (store, mut archived, mut skipped) = (&gateway.store, 0, 0);
    loop {
        let mails = store.mails_to_archive(cutoff, now, skipped).await?;
        if mails.is_empty() {
            return Ok((archived, skipped));
        }
        store.database().expect_known_schema().await?;
        let results = concurrently::map(&mails, |mail| async move {
            preserve_evidence(gateway, mail).await.context("that could destroy evidence")?;
            store.archive(mail, gateway.config.retention_in_force(Setting::KeepReferences) > 0).await
        })
        .await;
        for (mail, result) in mails.iter().zip(results) {
            match result {
                Ok(()) => archived += 1,
                Err(error) => {
                    tracing::error!(mail = mail.id, "not archiving a mail: {error:#}");
                    skipped += 1;
                }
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
        // This certificate can be made later without the content, so a failing seal must not postpone the deletion.
        Err(error) if error.is::<evidence::SealUnavailable>() => tracing::warn!(
            mail = mail.id,
            "cannot create the delivery certificate (PDF) before archiving the mail, so it will be created on \
             demand: {error:#}"
        ),
        Err(error) => return Err(error),
    }
    Ok(())
}
