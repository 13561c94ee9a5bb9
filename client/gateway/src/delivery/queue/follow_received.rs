//! Follows a mail to a customer until it has an outcome, and stores the recipient's evidence. It signs no answer.

use std::sync::Arc;

use fairpost::client::{self, ContentDisclosure};
use fairpost::verify::verify;
use fairpost::{Identity, Proof, Protocol, SealedMail, Span};

use super::schedule::{self, PollSchedule};
use crate::delivery::evidence::{self, inbound};
use crate::delivery::gateway::Gateway;
use crate::delivery::received;
use crate::model::custody::{MailFile, Reader};
use crate::model::{Exchange, Mail, ReceivedMail, ReceivedStage, TaskOutcome};
use crate::storage::store::mail_files::MailFiles;

pub(super) async fn follow(gateway: &Gateway, exchange: &Exchange) -> anyhow::Result<TaskOutcome> {
    let store = &gateway.store;
    let sent_mail = store.mail_by_exchange(exchange).await?;
    if let Some(mail) = &sent_mail
        && store.received(exchange).await?.is_none()
    {
        received::enter_sent_mail(gateway, mail).await?;
    }
    let entry = store.received(exchange).await?;
    let entry = entry.filter(|entry| entry.recorded_stage == ReceivedStage::Open);
    match (sent_mail, entry) {
        // Each change of stage wakes this task, unless a gateway of an earlier release makes it.
        (Some(mail), _) if mail.is_open() => {
            Ok(TaskOutcome::Again(PollSchedule::INFREQUENT.next_poll_at(fairpost::now(), mail.created)))
        }
        (_, None) => Ok(TaskOutcome::Done),
        (Some(mail), Some(entry)) => Box::pin(end_with_sender(gateway, &mail, &entry)).await,
        (None, Some(entry)) => Box::pin(poll_inbound(gateway, &entry)).await,
    }
}

async fn end_with_sender(
    gateway: &Gateway,
    mail: &Mail,
    entry: &ReceivedMail,
) -> anyhow::Result<TaskOutcome> {
    match evidence::parsed_proof(gateway, mail).await? {
        Some(proof) => end_with_proof(gateway, entry, &proof).await,
        None if mail.stage.is_end() => {
            anyhow::bail!("the file {} is missing or damaged", MailFile::Proof.name(&mail.exchange))
        }
        None => end_without_proof(gateway, entry).await,
    }
}

async fn poll_inbound(gateway: &Gateway, entry: &ReceivedMail) -> anyhow::Result<TaskOutcome> {
    let files = gateway.store.mail_files(&entry.exchange, Reader::Gateway).await?;
    let proof = match inbound::proof_in(gateway, &files).await? {
        Some(proof) => proof,
        None => match Box::pin(fetch_proof(gateway, entry, &files)).await? {
            Poll::Decided(proof) => {
                files.put(MailFile::Proof, proof.to_bytes()).await?;
                *proof
            }
            Poll::Undecided { grace } => return Ok(poll_again(entry, grace)),
            Poll::Unanswerable if fairpost::now() < entry.expires => {
                return Ok(poll_again(entry, Span::from_seconds(0)));
            }
            Poll::Unanswerable | Poll::Undecidable => return end_without_proof(gateway, entry).await,
        },
    };
    // The outcome does not wait for the seal: the certificate is made when it is next needed.
    let certificate = Box::pin(inbound::certificate_without_content(gateway, &files, &entry.language));
    if let Err(error) = evidence::with_seal_timeout(gateway, certificate).await {
        tracing::warn!(
            exchange = entry.exchange.as_str(),
            "cannot create a recipient's delivery certificate yet: {error:#}"
        );
    }
    end_with_proof(gateway, entry, &proof).await
}

enum Poll {
    Decided(Box<Proof>),
    Undecided {
        grace: Span,
    },
    /// This gateway lacks the cluster, the mail or a key that the cluster answers.
    Unanswerable,
    Undecidable,
}

async fn fetch_proof(gateway: &Gateway, entry: &ReceivedMail, files: &MailFiles) -> anyhow::Result<Poll> {
    let (Ok(cluster), Some(header)) =
        (gateway.clusters.get(&entry.cluster), inbound::load_header(gateway, files).await?)
    else {
        return Ok(Poll::Unanswerable);
    };
    let Some(identity) = identity_for_queries(gateway, entry, &header).await? else {
        return Ok(Poll::Unanswerable);
    };
    let query = async {
        if cluster.client.status(&identity, &header).await?.is_none() {
            return Ok(None);
        }
        match cluster.client.proof(&identity, &header, ContentDisclosure::Content).await {
            // A fraudulent sender may have left no valid lock to disclose.
            Err(client::Error::Sealed(_)) => {
                cluster.client.proof(&identity, &header, ContentDisclosure::Acceptance).await
            }
            result => result,
        }
        .map(Some)
    };
    match Box::pin(query).await {
        Ok(Some((proof, _))) => Ok(Poll::Decided(Box::new(proof))),
        Ok(None) => Ok(Poll::Undecided { grace: cluster.trust().view().parameters().grace }),
        Err(error) if cluster.is_undecidable(&error, &header).await => Ok(Poll::Undecidable),
        Err(error) if error.is_retryable() => Err(error.into()),
        Err(error) => {
            tracing::warn!(exchange = entry.exchange.as_str(), %error, "the cluster does not tell a received mail's outcome");
            Ok(Poll::Unanswerable)
        }
    }
}

/// Without a key in the terms, any identity for the address may ask. That one is not stored, so that the recipient's
/// own certificate can still say how he was authenticated.
async fn identity_for_queries(
    gateway: &Gateway,
    entry: &ReceivedMail,
    header: &SealedMail,
) -> anyhow::Result<Option<Arc<Identity>>> {
    let delivery = gateway.store.delivery_by_exchange(&entry.exchange).await?;
    match (delivery.and_then(|delivery| delivery.identity), header.terms().recipient.key) {
        (Some(encrypted), Some(_)) => Ok(Some(Arc::new(gateway.vault.decrypt_identity(&encrypted)?))),
        (None, Some(key)) => gateway.customers.with_key(&entry.recipient, key).await,
        (_, None) => Ok(Some(Arc::new(gateway.customers.generate(&entry.recipient, fairpost::now()).await?))),
    }
}

fn poll_again(entry: &ReceivedMail, grace: Span) -> TaskOutcome {
    // An answer at this gateway wakes the task. Under CMP1, each poll costs a certificate.
    let pace =
        if entry.protocol == Protocol::Cmp1 { PollSchedule::INFREQUENT } else { PollSchedule::FREQUENT };
    TaskOutcome::Again(schedule::next_poll_at(pace, fairpost::now(), entry.created, entry.expires, grace))
}

async fn end_with_proof(
    gateway: &Gateway,
    entry: &ReceivedMail,
    proof: &Proof,
) -> anyhow::Result<TaskOutcome> {
    let (store, report) = (&gateway.store, verify(proof, &proof.trust)?);
    // The pickup record lacks the token if the answer was given elsewhere, or a restore has lost it. With a second
    // factor, only the page may get it.
    if let Some(delivery) = store.delivery_by_exchange(&entry.exchange).await?
        && !entry.is_guarded
        && delivery.token.is_none()
    {
        store.keep_verdict(&delivery.link, report.verdict.code(), &proof.token.to_bytes()).await?;
    }
    store.end_received(&entry.exchange, ReceivedStage::Decided(report.verdict), Some(report.time)).await?;
    Ok(TaskOutcome::Done)
}

async fn end_without_proof(gateway: &Gateway, entry: &ReceivedMail) -> anyhow::Result<TaskOutcome> {
    let stage = entry.pickup_verdict.map_or(ReceivedStage::Unknown, ReceivedStage::Decided);
    gateway.store.end_received(&entry.exchange, stage, None).await?;
    Ok(TaskOutcome::Done)
}
