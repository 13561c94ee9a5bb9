//! Polls a cluster for a mail's verdict, and stores its proof.

use std::time::Instant;

use fairpost::verify::{Report, verify};
use fairpost::{Proof, Timestamp, Verdict};

use super::schedule::{self, PollSchedule};
use crate::common::metrics;
use crate::delivery::evidence;
pub(super) use crate::delivery::evidence::MailOutcomeQuery;
use crate::delivery::gateway::Gateway;
use crate::model::{DeliveryReport, Mail, Obstacle, Stage, Task, TaskOutcome, TimelineEventKind};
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
    let question = match MailOutcomeQuery::from_state(gateway, &mail, &state) {
        Some(question) => question,
        None => MailOutcomeQuery::open(gateway, &mail).await?,
    };
    let polled = Box::pin(ask(gateway, &mail, &state, &question)).await;
    // After a crash or a restore, the files may have a proof that the cluster no longer supplies.
    if polled.is_err()
        && let Ok(Some(proof)) = evidence::parsed_proof(gateway, &mail).await
        && let Ok(report) = verify(&proof, &question.cluster.trust())
    {
        return Box::pin(question.settle_with(gateway, &mail, proof, report)).await;
    }
    if let Some(error) = polled.as_ref().err().and_then(|error| error.downcast_ref())
        && question.cluster.has_given_up(error, &question.header).await
    {
        gateway.store.mark_undecidable(&mail.exchange).await?;
        let now = fairpost::now();
        return Ok(TaskOutcome::Again(PollSchedule::UNDECIDABLE.after(now, mail.undecidable.unwrap_or(now))));
    }
    polled
}

async fn ask(
    gateway: &Gateway,
    mail: &Mail,
    state: &PollState,
    question: &MailOutcomeQuery<'_>,
) -> anyhow::Result<TaskOutcome> {
    if state.has_verdict {
        return question.settle(gateway, mail).await;
    }
    let MailOutcomeQuery { cluster, identity, header } = question;
    let began = Instant::now();
    let outcome = Box::pin(cluster.client.status(identity, header)).await?;
    metrics::cluster_answered(began.elapsed());
    match outcome {
        Some(_) => question.settle(gateway, mail).await,
        None => {
            // In a bucket, each look would download the mail.
            let files = gateway.store.files();
            if state.has_page && !files.are_far() && files.read_usable(&mail.sealed_file()).await?.is_none() {
                let report = DeliveryReport::Blocked(Obstacle::File, String::new());
                gateway.store.add_report(&mail.id, &report, None).await?;
            }
            let since = state.last_answer.unwrap_or(mail.created);
            let grace = cluster.trust().view().parameters().grace;
            let pace = if state.is_untouched { PollSchedule::HERE } else { PollSchedule::ELSEWHERE };
            Ok(TaskOutcome::Again(schedule::next(pace, fairpost::now(), since, mail.expires, grace)))
        }
    }
}

/// Asks the cluster whether the mail has a verdict or will never get one. If so, a poll follows at once.
pub(super) async fn is_settled(gateway: &Gateway, mail: &Mail) -> anyhow::Result<bool> {
    let MailOutcomeQuery { cluster, identity, header } = MailOutcomeQuery::open(gateway, mail).await?;
    let is_settled = match cluster.ask_guarded(Box::pin(cluster.client.status(&identity, &header))).await? {
        Err(error) if cluster.has_given_up(&error, &header).await => true,
        verdict => verdict?.is_some(),
    };
    if is_settled {
        gateway.store.hurry_exchange(&mail.exchange).await?;
    }
    Ok(is_settled)
}

/// When the recipient last answered on his page. A verdict is most likely soon afterwards.
pub(super) async fn last_answer(gateway: &Gateway, exchange: &str) -> anyhow::Result<Option<Timestamp>> {
    let timeline = gateway.store.steps(exchange).await?;
    Ok(timeline.iter().rfind(|entry| entry.step == TimelineEventKind::Authenticated).map(|entry| entry.at))
}

impl MailOutcomeQuery<'_> {
    /// Stores the proof and the delivery certificate, and returns the final stage that they prove.
    pub(super) async fn settle(&self, gateway: &Gateway, mail: &Mail) -> anyhow::Result<TaskOutcome> {
        let (proof, report) = self.prove().await?;
        Box::pin(self.settle_with(gateway, mail, proof, report)).await
    }

    async fn settle_with(
        &self,
        gateway: &Gateway,
        mail: &Mail,
        proof: Proof,
        report: Report,
    ) -> anyhow::Result<TaskOutcome> {
        let Self { cluster, identity, header } = self;
        gateway.store.void_acts_after(mail, report.time).await?;
        let files = gateway.store.files();
        files.put(&mail.proof_file(), proof.to_bytes()).await?;
        // It may have bounced, or got its proof of posting, since this began.
        let current = gateway.store.mail(&mail.id).await?.unwrap_or_else(|| mail.clone());
        if current.posted.is_none()
            && gateway.store.has_task(&Task::Post { mail: mail.id.clone() }).await?
            && let Err(error) = evidence::take_posting(gateway, mail, cluster, identity, header).await
        {
            tracing::warn!(
                mail = mail.id,
                "cannot get the proof of posting, so the delivery certificate (PDF) will lack \
                 it: {error:#}"
            );
        }
        let ended = Mail {
            stage: stage(report.verdict, current.has_bounced()),
            decided: Some(report.time),
            ..current
        };
        if matches!(ended.stage, Stage::Accepted | Stage::Expired)
            && gateway.store.delivery_by_exchange(&mail.exchange).await?.is_some()
            && files.read_usable(&mail.sealed_file()).await?.is_none()
        {
            let report = NewReport::new(DeliveryReport::Blocked(Obstacle::File, String::new()), &[]);
            gateway.store.file_report(&mail.id, NewReport { is_quiet: true, ..report }).await?;
        }
        // The verdict is not held back for a seal. The notification tries again.
        if let Err(error) =
            evidence::promptly(gateway, Box::pin(evidence::store_certificates(gateway, &ended))).await
        {
            tracing::warn!(
                mail = mail.id,
                "cannot create the delivery certificate (PDF) yet, will retry: {error:#}"
            );
        }
        Ok(TaskOutcome::Reached { stage: ended.stage, at: Some(report.time) })
    }
}

/// The final stage for a verdict.
const fn stage(verdict: Verdict, has_bounced: bool) -> Stage {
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
    fn what_never_arrived_is_undeliverable() {
        assert_eq!(stage(Verdict::Withdrawn, false), Stage::Withdrawn);
        assert_eq!(stage(Verdict::Withdrawn, true), Stage::Undeliverable);
        // Who has accepted has the mail, whatever a mail server says.
        assert_eq!(stage(Verdict::Released, true), Stage::Accepted);
    }
}
