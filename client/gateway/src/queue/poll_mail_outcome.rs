//! Polls a cluster for a mail's verdict, and stores its proof.

use std::io::BufReader;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use fairpost::client::ContentDisclosure;
use fairpost::{Identity, Protocol, SealedMail, Verdict};

use super::schedule::{self, PollSchedule};
use crate::clusters::Cluster;
use crate::model::{Mail, MailForPickup, Stage, Task, TaskOutcome};
use crate::{Gateway, evidence, metrics};

/// Polls the mail's cluster. If there is a verdict, returns the mail's final stage.
///
/// # Errors
///
/// When the cluster or the gateway's files can't be reached. The task is then retried.
pub(super) async fn poll(gateway: &Gateway, mail: Mail) -> anyhow::Result<TaskOutcome> {
    if mail.stage.is_end() {
        return Ok(TaskOutcome::Done);
    }
    let question = MailOutcomeQuery::open(gateway, &mail).await?;
    let delivery = gateway.store.delivery_by_exchange(&mail.exchange).await?;
    // The recipient has heard it on his page.
    if delivery.as_ref().is_some_and(|delivery| delivery.verdict.is_some()) {
        return question.settle(gateway, &mail).await;
    }
    let MailOutcomeQuery { cluster, identity, header } = &question;
    let began = Instant::now();
    let outcome = Box::pin(cluster.client.status(identity, header)).await?;
    metrics::cluster_answered(began.elapsed());
    match outcome {
        Some(_) => question.settle(gateway, &mail).await,
        None => {
            let grace = cluster.trust().view().parameters().grace;
            let is_untouched =
                |delivery: MailForPickup| delivery.protocol == Protocol::Cmp1 && delivery.identity.is_none();
            let pace =
                if delivery.is_some_and(is_untouched) { PollSchedule::HERE } else { PollSchedule::ELSEWHERE };
            Ok(TaskOutcome::Again(schedule::next(pace, fairpost::now(), mail.created, mail.expires, grace)))
        }
    }
}

/// What a request to the cluster about one mail needs: the cluster, the sender's identity and the mail's header.
pub(super) struct MailOutcomeQuery<'g> {
    pub(super) cluster: &'g Cluster,
    pub(super) identity: Arc<Identity>,
    /// The sealed mail, without its content.
    pub(super) header: SealedMail,
}

impl<'g> MailOutcomeQuery<'g> {
    pub(super) async fn open(gateway: &'g Gateway, mail: &Mail) -> anyhow::Result<Self> {
        let cluster = gateway.clusters.get(&mail.cluster)?;
        let header = header(gateway, mail).await?;
        let identity = gateway.customers.with_key(&mail.sender, header.terms().sender.key).await?;
        Ok(Self {
            cluster,
            identity: identity
                .context("the sender's key that signed the mail is missing from the database")?,
            header,
        })
    }

    /// Stores the proof and the delivery certificate, and returns the final stage that they prove.
    pub(super) async fn settle(&self, gateway: &Gateway, mail: &Mail) -> anyhow::Result<TaskOutcome> {
        let Self { cluster, identity, header } = self;
        let (proof, report) =
            Box::pin(cluster.client.proof(identity, header, ContentDisclosure::Content)).await?;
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
        let ended = Mail { stage: stage(report.verdict, &current.detail), ..current };
        // The verdict is not held back for a seal. The notification tries again.
        if let Err(error) =
            evidence::promptly(gateway, Box::pin(evidence::store_certificates(gateway, &ended))).await
        {
            tracing::warn!(
                mail = mail.id,
                "cannot create the delivery certificate (PDF) yet, will retry: {error:#}"
            );
        }
        if files.are_far() {
            files.remove(&mail.header_file()).await?;
        }
        Ok(TaskOutcome::Reached { stage: ended.stage, at: Some(report.time) })
    }
}

/// The final stage for a verdict. `detail` says why the mail could not be delivered, if it could not.
const fn stage(verdict: Verdict, detail: &str) -> Stage {
    match verdict {
        Verdict::Released => Stage::Accepted,
        Verdict::Refused => Stage::Refused,
        Verdict::Expired => Stage::Expired,
        Verdict::Withdrawn if detail.is_empty() => Stage::Withdrawn,
        Verdict::Withdrawn => Stage::Undeliverable,
    }
}

/// The sealed mail's header. With remote files it is cached in a file of its own while the mail is polled, since the
/// mail may be large.
async fn header(gateway: &Gateway, mail: &Mail) -> anyhow::Result<SealedMail> {
    let (files, name) = (gateway.store.files(), mail.header_file());
    if files.are_far()
        && let Some(header) = files.read(&name).await?
    {
        return SealedMail::read_header(header).context(name);
    }
    let sealed = files.read(&mail.sealed_file()).await?;
    let sealed = sealed.with_context(|| format!("the file {} is missing", mail.sealed_file()))?;
    let header = SealedMail::read_header(BufReader::new(sealed)).with_context(|| mail.sealed_file())?;
    if files.are_far() {
        files.put(&name, header.header()).await?;
    }
    Ok(header)
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn what_never_arrived_is_undeliverable() {
        assert_eq!(stage(Verdict::Withdrawn, ""), Stage::Withdrawn);
        assert_eq!(stage(Verdict::Withdrawn, "550 no such user"), Stage::Undeliverable);
        // Who has accepted has the mail, whatever a mail server says.
        assert_eq!(stage(Verdict::Released, "550 no such user"), Stage::Accepted);
    }
}
