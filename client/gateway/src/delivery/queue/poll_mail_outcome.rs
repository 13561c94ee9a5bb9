//! Polls a cluster for a mail's verdict, and stores its proof.

use std::time::Instant;

use fairpost::verify::{Report, verify};
use fairpost::{Proof, Timestamp, Verdict};

use super::schedule::{self, PollSchedule};
use crate::common::metrics;
use crate::delivery::evidence;
pub(super) use crate::delivery::evidence::MailOutcomeQuery;
use crate::delivery::gateway::Gateway;
use crate::model::custody::{MailFile, Reader};
use crate::model::{
    DeliveryReport, Exchange, Mail, MailAction, Obstacle, Stage, TaskOutcome, TimelineEventKind,
};
use crate::storage::store::delivery_reports::NewReport;
use crate::storage::store::polls::PollState;

/// Polls the mail's cluster. If there is a verdict, returns the mail's final stage.
///
/// # Errors
///
/// When the cluster or the gateway's files can't be reached. The task is then retried.
pub(super) async fn poll(gateway: &Gateway, mail: Mail) -> anyhow::Result<TaskOutcome> {
    if mail.stage.is_end() {
        return Ok(TaskOutcome::Done);
    }
    let state = Box::pin(gateway.store.poll_state(&mail)).await?;
    let query = match MailOutcomeQuery::from_state(gateway, &mail, &state) {
        Some(query) => query,
        None => MailOutcomeQuery::open(gateway, &mail).await?,
    };
    let result = Box::pin(poll_cluster(gateway, &mail, &state, &query)).await;
    // After a crash or a restore, the files may have a proof that the cluster no longer supplies.
    if result.is_err()
        && let Ok(Some(proof)) = evidence::parsed_proof(gateway, &mail).await
        && let Ok(report) = verify(&proof, &query.cluster.trust())
    {
        return Box::pin(query.finalize_with(gateway, &mail, proof, report)).await;
    }
    if let Some(error) = result.as_ref().err().and_then(|error| error.downcast_ref())
        && query.cluster.is_undecidable(error, &query.header).await
    {
        gateway.store.mark_undecidable(&mail.exchange).await?;
        let now = fairpost::now();
        return Ok(TaskOutcome::Again(
            PollSchedule::UNDECIDABLE.next_poll_at(now, mail.undecidable.unwrap_or(now)),
        ));
    }
    result
}

async fn poll_cluster(
    gateway: &Gateway,
    mail: &Mail,
    state: &PollState,
    query: &MailOutcomeQuery<'_>,
) -> anyhow::Result<TaskOutcome> {
    if state.has_verdict {
        return query.finalize(gateway, mail).await;
    }
    let MailOutcomeQuery { cluster, identity, header } = query;
    let started_at = Instant::now();
    let outcome = Box::pin(cluster.client.status(identity, header)).await?;
    metrics::cluster_answered(started_at.elapsed());
    match outcome {
        Some(_) => query.finalize(gateway, mail).await,
        None => {
            // Report a lost file. A bucket is not checked, since each poll would download the mail.
            if state.has_pickup_page
                && !gateway.store.has_bucket()
                && gateway.store.lacks_sealed_file(&mail.exchange).await?
            {
                let report = DeliveryReport::Blocked(Obstacle::File, String::new());
                gateway.store.add_report(&mail.id, &report, None).await?;
            }
            let last_activity_at = state.last_answer_at.unwrap_or(mail.created);
            let grace = cluster.trust().view().parameters().grace;
            let poll_schedule =
                if state.awaits_pickup_answer { PollSchedule::INFREQUENT } else { PollSchedule::FREQUENT };
            Ok(TaskOutcome::Again(schedule::next_poll_at(
                poll_schedule,
                fairpost::now(),
                last_activity_at,
                mail.expires,
                grace,
            )))
        }
    }
}

/// Asks the cluster whether the mail has a verdict or will never get one. If so, a poll follows at once.
pub(super) async fn is_decided_or_undecidable(gateway: &Gateway, mail: &Mail) -> anyhow::Result<bool> {
    let MailOutcomeQuery { cluster, identity, header } = MailOutcomeQuery::open(gateway, mail).await?;
    let is_final =
        match cluster.call_with_breaker(Box::pin(cluster.client.status(&identity, &header))).await? {
            Err(error) if cluster.is_undecidable(&error, &header).await => true,
            verdict => verdict?.is_some(),
        };
    if is_final {
        gateway.store.poll_exchange_now(&mail.exchange).await?;
    }
    Ok(is_final)
}

/// When the recipient last answered on his page. A verdict is most likely soon afterwards.
pub(super) async fn last_answer_at(
    gateway: &Gateway,
    exchange: &Exchange,
) -> anyhow::Result<Option<Timestamp>> {
    let timeline = gateway.store.timeline_without_outages(exchange).await?;
    Ok(timeline.iter().rfind(|entry| entry.step == TimelineEventKind::Authenticated).map(|entry| entry.at))
}

impl MailOutcomeQuery<'_> {
    /// Stores the proof and the delivery certificate, and returns the final stage that they prove.
    pub(super) async fn finalize(&self, gateway: &Gateway, mail: &Mail) -> anyhow::Result<TaskOutcome> {
        let (proof, report) = self.fetch_proof().await?;
        Box::pin(self.finalize_with(gateway, mail, proof, report)).await
    }

    async fn finalize_with(
        &self,
        gateway: &Gateway,
        mail: &Mail,
        proof: Proof,
        report: Report,
    ) -> anyhow::Result<TaskOutcome> {
        let Self { cluster, identity, header } = self;
        gateway.store.delete_provider_actions_after(mail, report.time).await?;
        let files = gateway.store.mail_files(&mail.exchange, Reader::Gateway).await?;
        files.put(MailFile::Proof, proof.to_bytes()).await?;
        // Reload the mail: it may have bounced, or got its proof of posting, since this task began.
        let current_mail = gateway.store.mail(&mail.id).await?.unwrap_or_else(|| mail.clone());
        if current_mail.posted.is_none()
            && gateway.store.has_task(&MailAction::Post.on(&mail.id)).await?
            && let Err(error) = evidence::fetch_posting_proof(gateway, mail, cluster, identity, header).await
        {
            tracing::warn!(
                mail = mail.id.as_str(),
                "cannot get the proof of posting, so the delivery certificate (PDF) will lack \
                 it: {error:#}"
            );
        }
        let decided_mail = Mail {
            stage: final_stage(report.verdict, current_mail.bounce.is_some()),
            decided: Some(report.time),
            ..current_mail
        };
        if matches!(decided_mail.stage, Stage::Accepted | Stage::Expired)
            && files.custody().page.is_some()
            && files.read_usable(MailFile::Sealed).await?.is_none()
        {
            let report = NewReport::new(DeliveryReport::Blocked(Obstacle::File, String::new()), &[]);
            gateway.store.store_report(&mail.id, NewReport { skips_notification: true, ..report }).await?;
        }
        // The verdict does not wait for the PDF's seal. The notification's task tries again.
        if let Err(error) = evidence::with_seal_timeout(
            gateway,
            Box::pin(evidence::store_certificates(gateway, &decided_mail)),
        )
        .await
        {
            tracing::warn!(
                mail = mail.id.as_str(),
                "cannot create the delivery certificate (PDF) yet, will retry: {error:#}"
            );
        }
        Ok(TaskOutcome::Reached { stage: decided_mail.stage, at: Some(report.time) })
    }
}

/// The final stage for a verdict.
const fn final_stage(verdict: Verdict, has_bounced: bool) -> Stage {
    match verdict {
        Verdict::Released => Stage::Accepted,
        Verdict::Refused => Stage::Refused,
        Verdict::Expired => Stage::Expired,
        Verdict::Withdrawn if !has_bounced => Stage::Withdrawn,
        Verdict::Withdrawn => Stage::Undeliverable,
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_withdrawal_after_a_bounce_is_undeliverable() {
        assert_eq!(final_stage(Verdict::Withdrawn, false), Stage::Withdrawn);
        assert_eq!(final_stage(Verdict::Withdrawn, true), Stage::Undeliverable);
        // An acceptance outweighs a bounce.
        assert_eq!(final_stage(Verdict::Released, true), Stage::Accepted);
    }
}
