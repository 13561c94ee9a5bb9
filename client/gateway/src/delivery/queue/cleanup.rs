//! Hourly maintenance of the store: retention, and encryption of old data.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use fairpost::{Span, Timestamp};
use futures::future::BoxFuture;
use tokio::time::sleep;

use crate::delivery::gateway::Gateway;
use crate::delivery::{evidence, retention};
use crate::model::Mail;
use crate::model::retention::Setting;
use crate::storage::store::schema::NewerSchema;

const PAUSE: Duration = Duration::from_secs(3600);

/// Removes what is past retention and encrypts what an earlier version stored in the clear: now, and then each hour.
pub async fn work(gateway: &Arc<Gateway>) -> Infallible {
    loop {
        match Box::pin(remove_due(&gateway.current())).await {
            Ok(0) => {}
            Ok(number) => tracing::info!("archived or removed {number} mails that are past retention"),
            Err(error) if error.is::<NewerSchema>() => {
                tracing::info!("the cleanup is left to newer gateways")
            }
            Err(error) => tracing::warn!("the cleanup is incomplete: {error:#}"),
        }
        sleep(PAUSE).await;
    }
}

pub(crate) async fn remove_due(gateway: &Gateway) -> anyhow::Result<usize> {
    let (store, mut steps) = (&gateway.store, Steps::of(gateway));
    store.database().record_cleanup(false).await?;
    let now = store.database().earliest_now().await?;
    remove_rows(&mut steps, now).await;
    // With the wrong files, rows would go and their files stay.
    if steps.run("identifying the files", store.identify_files()).await.is_some() {
        remove_files(&mut steps, now).await;
        if steps.run("encrypting an earlier version's mails", store.encrypt_old()).await > Some(0) {
            tracing::info!("finished encrypting the mails stored by an earlier gateway version");
        }
    }
    steps.run("indexing references", store.index_references(None)).await;
    steps.first_error.map_or(Ok(()), Err)?;
    ensure!(steps.skipped == 0, "{} mails could not be archived", steps.skipped);
    store.database().record_cleanup(true).await?;
    Ok(steps.mails)
}

/// The removals of a cleanup at this time.
#[cfg(test)]
pub(crate) async fn remove_old(gateway: &Gateway, now: Timestamp) -> anyhow::Result<usize> {
    let mut steps = Steps::of(gateway);
    remove_rows(&mut steps, now).await;
    remove_files(&mut steps, now).await;
    steps.first_error.map_or(Ok(steps.mails), Err)
}

/// One cleanup. A step that fails skips only those that depend on it.
struct Steps<'g> {
    gateway: &'g Gateway,
    /// How many mails were archived or removed, and how many could not be archived.
    mails: usize,
    skipped: i64,
    first_error: Option<anyhow::Error>,
}

impl<'g> Steps<'g> {
    const fn of(gateway: &'g Gateway) -> Self {
        Self { gateway, mails: 0, skipped: 0, first_error: None }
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

async fn remove_rows(steps: &mut Steps<'_>, now: Timestamp) {
    let store = &steps.gateway.store;
    steps.run("removing API requests", store.remove_old_requests(now)).await;
    steps.run("ending customers' retention periods", store.release_held_mails(now)).await;
    steps.run("removing logins", store.remove_old_logins(now)).await;
    steps.run("removing sessions", store.remove_old_sessions(now)).await;
    steps.run("removing codes", store.remove_old_codes(now)).await;
    steps.run("removing daily counts", store.remove_old_daily_counts(now)).await;
    steps.run("freeing quota", store.discard_abandoned_submissions(now)).await;
    steps.run("removing confirmations", store.remove_old_confirmations(now)).await;
}

async fn remove_files(steps: &mut Steps<'_>, now: Timestamp) {
    let Gateway { store, config, .. } = steps.gateway;
    steps.run("removing drafts", store.remove_old_portal_data(now)).await;
    if steps.run("reading the retention", retention::reconcile(store.database(), config, now)).await.is_none()
    {
        return;
    }
    let days_ago = |days: u32| {
        let span = Span::from_seconds(u64::from(days) * 86_400);
        Timestamp::from_millis(now.millis().saturating_sub(span.millis())).unwrap_or(Timestamp::EPOCH)
    };
    let (content_end, days) = (days_ago(config.in_force(Setting::ContentDays)), config.evidence.opening_days);
    let keeping: Vec<&str> = config
        .domains
        .iter()
        .filter(|(_, profile)| profile.keep_content)
        .map(|(name, _)| name.as_str())
        .collect();
    if steps.run("prolonging openings", store.prolong_openings(days, &keeping)).await.is_some() {
        steps.run("removing openings", store.remove_old_openings(now, days)).await;
    }
    let evidence_end = config.evidence_days().map_or(Timestamp::EPOCH, days_ago);
    let removed = steps.run("removing evidence", store.remove_old_at(evidence_end, now)).await.unwrap_or(0);
    let inbound =
        steps.run("removing incoming mails", store.remove_old_inbound(content_end)).await.unwrap_or(0);
    let (archived, skipped) =
        steps.run("archiving", archive(steps.gateway, content_end, now)).await.unwrap_or_default();
    (steps.mails, steps.skipped) = (removed + inbound + archived, skipped);
}

/// Returns how many mails were archived, and how many could not be.
async fn archive(gateway: &Gateway, before: Timestamp, now: Timestamp) -> anyhow::Result<(usize, i64)> {
    let (store, mut count, mut skipped) = (&gateway.store, 0, 0);
    loop {
        let mails = store.mails_to_archive(before, now, skipped).await?;
        if mails.is_empty() {
            return Ok((count, skipped));
        }
        store.database().expect_known_schema().await?;
        for mail in &mails {
            let archiving = async {
                preserve_evidence(gateway, mail).await.context("that could destroy evidence")?;
                store.archive(mail, gateway.config.in_force(Setting::References) > 0).await
            };
            match archiving.await {
                Ok(()) => count += 1,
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
