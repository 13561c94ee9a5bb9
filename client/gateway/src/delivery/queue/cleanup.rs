//! Hourly maintenance of the store: retention, and encryption of old data.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use fairpost::Timestamp;
use futures::future::BoxFuture;
use tokio::time::sleep;

use super::lost_mails;
use crate::common::concurrently;
use crate::delivery::gateway::Gateway;
use crate::delivery::{clock, deletion, orphans, received, records, retention};
use crate::model::custody::Periods;
use crate::model::retention::Setting;
use crate::storage::store::custody::Candidates;
use crate::storage::store::purge::Occasion;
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
        steps.run("recording acts", store.save_pending_acts()).await;
        // A mail that is about to be rebuilt must not be reported as lost.
        if steps.run("rebuilding mails", records::rebuild_late(gateway)).await.is_some() {
            steps.run("recovering received mails", received::recover_lost(gateway)).await;
            steps.run("telling senders of lost mails", lost_mails::notify_senders(gateway)).await;
        }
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
    archive_failures: usize,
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
    steps.run("removing sign-in codes", store.remove_old_portal_codes(now)).await;
    steps.run("removing rate limits", store.remove_old_rate_limits(now)).await;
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
    let periods = config.periods_in_force();
    steps.run("prolonging openings", store.prolong_openings(periods.opening_days)).await;
    for candidates in Candidates::past_retention(periods, now) {
        let (purged, failures) = steps
            .run("applying the retention", purge_all(steps.gateway, candidates, periods, now))
            .await
            .unwrap_or_default();
        steps.archived_or_removed += purged;
        steps.archive_failures += failures;
    }
    if let Some(period) = periods.evidence {
        steps.run("removing journal entries", store.remove_old_journal_entries(period.days, now)).await;
    }
    steps.run("removing files without a row", orphans::remove_old(steps.gateway, periods, now)).await;
}

/// Returns how many mails were archived or removed, and how many could not be.
async fn purge_all(
    gateway: &Gateway,
    mut candidates: Candidates,
    periods: Periods,
    now: Timestamp,
) -> anyhow::Result<(usize, usize)> {
    let keeps_reference = gateway.config.retention_in_force(Setting::KeepReferences) > 0;
    let occasion = Occasion::Retention { periods, now, keeps_reference };
    let (database, mut purged, mut failures) = (gateway.store.database(), 0, 0);
    while let Some(exchanges) = database.next_batch(&mut candidates).await? {
        database.expect_known_schema().await?;
        let results =
            concurrently::map(&exchanges, |exchange| deletion::purge(gateway, exchange, occasion)).await;
        for (exchange, result) in exchanges.iter().zip(results) {
            match result {
                Ok(count) => purged += count,
                Err(error) => {
                    tracing::error!(exchange = exchange.as_str(), "not archiving a mail: {error:#}");
                    failures += 1;
                }
            }
        }
    }
    Ok((purged, failures))
}
