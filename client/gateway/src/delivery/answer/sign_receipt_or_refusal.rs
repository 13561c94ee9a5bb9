//! Signs the recipient's receipt or refusal, submits it to the cluster, and proves its verdict.
//!
//! # Specification
//!
//! Under CMP1 the recipient gets an identity for this one mail, which the pickup CA certifies for the address. Under
//! CMP2 the recipient is a customer, who already had an identity or got one when the mail was sealed. After the
//! deadline no receipt or refusal is signed, and the cluster is only queried. A mail with a second factor has had its
//! key since it was sealed, and gets the certificate for it once the factor has passed.
//!
//! # Guarantees
//!
//! - The identity is stored before it signs anything, and all gateways use the one that was stored first. So accepting
//!   twice, or again after a crash, signs the same receipt.
//! - Nothing is signed before the cluster has answered a withdrawal that the sender or the support desk has asked for.
//! - The verdict is stored as soon as it is known, even if the caller has disconnected.

use std::sync::Arc;

use anyhow::Context as _;
use fairpost::client::{self, Reason};
use fairpost::internal::authentication::Authentication;
use fairpost::internal::confirmation;
use fairpost::{Identity, Proof, Protocol, SealedMail, Span, Verdict, ca};
use tokio::task::spawn_blocking;

use super::RecipientAgent;
use super::cluster_and_smtp_calls::{ClusterRequestError, RecipientRequest};
use crate::common::metrics::{self, RecipientPageEvent};
use crate::delivery::accepted_letter::{DecryptMailError, parse_sealed_mail, sealed_file};
use crate::delivery::queue::withdraw::{self, Withdrawal};
use crate::model::custody::{MailFile, Reader};
use crate::model::{DeliveryReport, MailForPickup, domain};
use crate::services::user_certificate_ca;

/// How long a recipient's certificate outlasts the deadline: time to ask the cluster again after a failure, and more
/// than any grace period.
const CERTIFICATE_MARGIN: Span = Span::from_seconds(30 * DAY_SECONDS);
const DAY_SECONDS: u64 = 86_400;
/// All of a mail is checked before its receipt is signed, which can take longer than a page may.
const VERDICT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(40);

/// What the recipient's certificate records.
#[derive(Clone)]
pub(crate) struct Credentials {
    pub(crate) authentication: Authentication,
    /// A second provider's verified confirmation of the same answer.
    pub(crate) confirmation: Option<Vec<u8>>,
    pub(crate) needs_confirmation: bool,
}

/// The result of accepting or declining.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AcceptOrDeclineResult {
    /// The mail's verdict, which may differ from the request. It has been stored.
    Verdict(Verdict),
    /// No verdict yet: the mail is large, or the cluster has still to decide whether a late request counts.
    Undecided,
    /// The cluster can't be reached. The request can be retried.
    Unreachable,
    /// The sealed mail is missing or damaged.
    FileLost,
    /// The cluster does not accept the sender's certificate, or the recipient's.
    CertificateRejected,
    /// The mail is sealed for a key of the recipient that the gateway does not have.
    RecipientKeyNotHeld,
    /// The cluster can no longer decide the mail.
    Undecidable,
}

/// Accepts or declines on behalf of the recipient, who has been authenticated.
pub(crate) async fn submit_answer(
    agent: RecipientAgent,
    delivery: MailForPickup,
    request: RecipientRequest,
    credentials: Credentials,
) -> anyhow::Result<AcceptOrDeclineResult> {
    // A task of its own: it goes on if the caller does not wait.
    let task =
        tokio::spawn(async move { Box::pin(sign_and_submit(&agent, &delivery, request, credentials)).await });
    tokio::time::timeout(VERDICT_TIMEOUT, task).await.unwrap_or(Ok(Ok(AcceptOrDeclineResult::Undecided)))?
}

async fn sign_and_submit(
    agent: &RecipientAgent,
    delivery: &MailForPickup,
    request: RecipientRequest,
    credentials: Credentials,
) -> anyhow::Result<AcceptOrDeclineResult> {
    let now = fairpost::now();
    let files = agent.gateway.store.mail_files(&delivery.exchange, Reader::Gateway).await?;
    let Some(sealed_file) = files.read_usable(MailFile::Sealed).await? else {
        return Ok(AcceptOrDeclineResult::FileLost);
    };
    let mail = parse_sealed_mail(sealed_file).await?;
    // Store the header, so that the notice of acceptance can be sent even if the file is lost.
    let store = &agent.gateway.store;
    if store.sealed_header(&delivery.exchange).await?.is_none() {
        store.store_sealed_header(&delivery.exchange, &mail.header()).await?;
    }
    let request = if now >= delivery.expires { RecipientRequest::QueryVerdict } else { request };
    let Some(identity) = recipient_identity(agent, delivery, &mail, Some(credentials.clone())).await? else {
        return Ok(AcceptOrDeclineResult::RecipientKeyNotHeld);
    };
    // Another request may have had the key certified first, with another confirmation or none.
    let embedded_confirmation = confirmation::embedded_in(identity.chain()?);
    let is_confirmed = embedded_confirmation.is_some()
        && credentials.confirmation.as_deref().is_none_or(|expected| Some(expected) == embedded_confirmation);
    if credentials.needs_confirmation && request != RecipientRequest::QueryVerdict && !is_confirmed {
        return Ok(AcceptOrDeclineResult::Undecided);
    }
    let withdrawal = match store.decided_or_withdrawing_mail(&delivery.exchange).await? {
        Some(sent_mail) if request != RecipientRequest::QueryVerdict && !sent_mail.stage.is_end() => {
            Some(Box::pin(withdraw::submit_now(&agent.gateway, &sent_mail)).await?)
        }
        _ => None,
    };
    let result = match withdrawal {
        Some(Withdrawal::Decided(outcome)) => Ok(Some(*outcome)),
        Some(Withdrawal::Failed(error)) => Err((*error).into()),
        Some(Withdrawal::Rejected(_)) | None => {
            agent.backend.request_verdict(&delivery.cluster, request, &identity, &mail).await
        }
    };
    if let Err(ClusterRequestError::Client(error)) = &result
        && agent.gateway.clusters.get(&delivery.cluster)?.is_undecidable(error, &mail).await
    {
        store.mark_undecidable(&delivery.exchange).await?;
        return Ok(AcceptOrDeclineResult::Undecidable);
    }
    let outcome = match result {
        Ok(Some(outcome)) => outcome,
        Ok(None) => return schedule_verdict_check(agent, delivery, AcceptOrDeclineResult::Undecided).await,
        Err(ClusterRequestError::Client(client::Error::Rejected(rejection)))
            if matches!(rejection.reason, Reason::TooLate | Reason::Undecided) =>
        {
            return schedule_verdict_check(agent, delivery, AcceptOrDeclineResult::Undecided).await;
        }
        Err(ClusterRequestError::Client(client::Error::Rejected(rejection)))
            if matches!(rejection.reason, Reason::Certificate | Reason::Invalid) =>
        {
            tracing::warn!(
                exchange = delivery.exchange.as_str(),
                "the cluster rejected a recipient's acceptance or refusal: {}",
                rejection.message
            );
            if let Some(sent_mail) = store.mail_by_exchange(&delivery.exchange).await? {
                store.add_report(&sent_mail.id, &DeliveryReport::CertificateRejected, None).await?;
            }
            return Ok(AcceptOrDeclineResult::CertificateRejected);
        }
        Err(ClusterRequestError::Client(error)) if error.is_retryable() => {
            tracing::warn!(exchange = delivery.exchange.as_str(), %error, "a recipient's acceptance or refusal did not reach the cluster");
            return schedule_verdict_check(agent, delivery, AcceptOrDeclineResult::Unreachable).await;
        }
        Err(error) => {
            return Err(error).context("cannot submit a recipient's acceptance or refusal");
        }
    };
    store.keep_verdict(&delivery.link, outcome.verdict.code(), &outcome.token.to_bytes()).await?;
    // The answer has proved control of the address, so this identity can become the customer's permanent one. An
    // address with capitals is excepted, because the sender chose that spelling.
    let is_lower_case = !delivery.recipient.as_str().bytes().any(|byte| byte.is_ascii_uppercase());
    if delivery.protocol == Protocol::Cmp2
        && delivery.identity.is_some()
        && is_lower_case
        && delivery.created >= store.ownership_period(domain(&delivery.recipient), 0).await?.from
    {
        agent.gateway.customers.store_if_absent(&identity).await?;
    }
    match outcome.verdict {
        Verdict::Released => metrics::picked_up(RecipientPageEvent::Accepted),
        Verdict::Refused => metrics::picked_up(RecipientPageEvent::Refused),
        Verdict::Withdrawn | Verdict::Expired => {}
    }
    Ok(AcceptOrDeclineResult::Verdict(outcome.verdict))
}

/// Has the mail's verdict checked soon, and returns `result`: the signed answer may have reached the cluster, and then
/// counts even if the recipient never returns.
async fn schedule_verdict_check(
    agent: &RecipientAgent,
    delivery: &MailForPickup,
    result: AcceptOrDeclineResult,
) -> anyhow::Result<AcceptOrDeclineResult> {
    agent.gateway.store.poll_exchange_now(&delivery.exchange).await?;
    Ok(result)
}

/// The identity with which this mail is answered and proved; none if it is sealed for a key that is not here. One that
/// has no certificate yet gets it only with `credentials`.
async fn recipient_identity(
    agent: &RecipientAgent,
    delivery: &MailForPickup,
    mail: &SealedMail,
    credentials: Option<Credentials>,
) -> anyhow::Result<Option<Arc<Identity>>> {
    let (gateway, now) = (&agent.gateway, fairpost::now());
    let decrypt = |encrypted: &[u8]| {
        gateway.vault.decrypt_identity(encrypted).context("cannot decrypt a recipient's stored keys")
    };
    let mut identity = match (&delivery.identity, mail.terms().recipient.key) {
        (Some(encrypted), _) => decrypt(encrypted)?,
        (None, Some(key)) => return gateway.customers.with_key(&delivery.recipient, key).await,
        (None, None) => Identity::generate(delivery.recipient.clone()),
    };
    if identity.chain().is_ok() {
        return Ok(Some(Arc::new(identity)));
    }
    let Some(credentials) = credentials else { return Ok(None) };
    let Some(settings) = &gateway.config.pickup else { return Ok(None) };
    let (ca_directory, valid_until) = (settings.authority.clone(), delivery.expires.plus(CERTIFICATE_MARGIN));
    let days = u32::try_from(valid_until.millis().saturating_sub(now.millis()).div_ceil(DAY_SECONDS * 1000))
        .unwrap_or(u32::MAX);
    let certification_task = spawn_blocking(move || {
        let role = ca::Role::Recipient(&credentials.authentication, credentials.confirmation.as_deref());
        let certificate = user_certificate_ca::issue(&ca_directory, &identity, role, days, now)
            .with_context(|| {
                format!(
                    "cannot issue the recipient's certificate with the pickup CA in {}",
                    ca_directory.display()
                )
            })?;
        identity.install(&certificate, now)?;
        anyhow::Ok(identity)
    });
    let encrypted = gateway.vault.encrypt(certification_task.await??.to_secret_text()?.as_bytes())?;
    let stored_identity =
        gateway.store.keep_identity(&delivery.link, delivery.identity.as_deref(), &encrypted).await?;
    Ok(Some(Arc::new(decrypt(
        &stored_identity
            .context("the mail was removed from the database while the request was being handled")?,
    )?)))
}

/// The proof of the verdict on a mail that was answered here.
pub(crate) async fn prove(agent: &RecipientAgent, delivery: &MailForPickup) -> anyhow::Result<Proof> {
    let (mail, identity) = load_mail_and_identity(agent, delivery).await?;
    Ok(agent.backend.prove(&delivery.cluster, &identity, &mail).await?)
}

/// The sealed mail, and the identity with which it was accepted.
async fn load_mail_and_identity(
    agent: &RecipientAgent,
    delivery: &MailForPickup,
) -> Result<(SealedMail, Arc<Identity>), DecryptMailError> {
    let files = agent.gateway.store.mail_files(&delivery.exchange, Reader::Gateway).await;
    let mail = parse_sealed_mail(sealed_file(&files.map_err(anyhow::Error::from)?).await?).await?;
    let identity = recipient_identity(agent, delivery, &mail, None).await?;
    Ok((mail, identity.ok_or(DecryptMailError::FileLost)?))
}

/// The proof that the sender of this mail locked something other than what it signed. Verifying it requires the sealed
/// mail.
pub(crate) async fn prove_fraud(
    agent: &RecipientAgent,
    delivery: &MailForPickup,
) -> Result<Proof, DecryptMailError> {
    let (mail, identity) = load_mail_and_identity(agent, delivery).await?;
    let proof = agent.backend.prove_fraud(&delivery.cluster, &identity, &mail).await;
    Ok(proof.context("cannot build the proof of sender fraud (content that differs from what was signed)")?)
}
