//! Writes and seals one delivery certificate, within a memory budget.

use std::io::Read as _;
use std::num::NonZero;
use std::sync::LazyLock;
use std::thread::available_parallelism;
use std::time::Duration;

use anyhow::Context as _;
use fairpost::delivery_certificate::{self, Certificate, Event, EventKind, Statement};
use fairpost::internal::authentication::Method;
use fairpost::{Address, PostingProof, Proof, Timestamp};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::answer_record::AnswerRecord;
use super::{ProofOrigin, statements};
use crate::common::concurrently;
use crate::delivery::gateway::Gateway;
use crate::model::{Exchange, Mail, PROGRAM_LOGIN, Stage, TimelineEventKind};
use crate::storage::certificates::reserve_memory;
use crate::storage::files::SpooledBuffer;

/// One certificate is laid out on each core at most: more threads would only crowd out submissions and pages.
static CPU_PERMITS: LazyLock<Semaphore> =
    LazyLock::new(|| Semaphore::new(available_parallelism().map_or(1, NonZero::get)));

/// Marks the error for a certificate that lacks nothing but its seal.
#[derive(Debug, thiserror::Error)]
#[error("the certificate is waiting for its seal")]
pub(crate) struct SealUnavailable;

/// Runs `work`, which seals PDFs, with a timeout that opens the seal's circuit breaker, so that a slow seal does not
/// block a notification. The notification of an outcome can wait for this timeout twice.
pub(crate) async fn with_seal_timeout<T>(
    gateway: &Gateway,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    const SEAL_TIMEOUT: Duration = Duration::from_secs(20);
    let Some(seal) = &gateway.seal else { return work.await };
    tokio::time::timeout(SEAL_TIMEOUT, work)
        .await
        .inspect_err(|_| seal.breaker.open())
        .context(SealUnavailable)?
}

/// Like [`concurrently::map`], for jobs that seal PDFs.
pub(crate) async fn map_with_seal<'i, T, U, F: Future<Output = U>>(
    gateway: &Gateway,
    items: &'i [T],
    job: impl Fn(&'i T) -> F,
) -> Vec<U> {
    match &gateway.seal {
        Some(seal) => seal.breaker.map(items, job).await,
        None => concurrently::map(items, job).await,
    }
}

/// The exchange that a certificate is about.
pub(super) struct CertifiedMailDetails<'c> {
    pub(super) exchange: &'c Exchange,
    language: &'c str,
    /// The customer and the time of submission; `None` for a mail from another provider.
    submission: Option<(Option<&'c Address>, Timestamp)>,
    is_undeliverable: bool,
    is_withdrawn: bool,
    decided_at: Option<Timestamp>,
}

/// The contents of a delivery certificate. Without `proof` it is a certificate of posting.
#[derive(Default)]
pub(super) struct DeliveryCertificateInputs {
    pub(super) proof: Option<Proof>,
    pub(super) posting: Option<PostingProof>,
    pub(super) sealed_mail: Option<SpooledBuffer>,
    pub(super) opening: Option<SpooledBuffer>,
    pub(super) subject: Option<String>,
    pub(super) provider_statements: Vec<Statement>,
}

impl<'c> CertifiedMailDetails<'c> {
    pub(super) fn of_mail(mail: &'c Mail) -> Self {
        Self {
            exchange: &mail.exchange,
            language: &mail.language,
            submission: Some((mail.customer(), mail.created)),
            is_undeliverable: mail.stage == Stage::Undeliverable,
            is_withdrawn: mail.stage == Stage::Withdrawn,
            decided_at: mail.decided,
        }
    }

    pub(super) const fn of_inbound(exchange: &'c Exchange, language: &'c str) -> Self {
        Self {
            exchange,
            language,
            submission: None,
            is_undeliverable: false,
            is_withdrawn: false,
            decided_at: None,
        }
    }
}

/// Generates and seals the PDF. Returns `None` if it fails permanently, which is only logged, since the proof is what
/// counts.
pub(super) async fn write(
    gateway: &Gateway,
    details: &CertifiedMailDetails<'_>,
    inputs: DeliveryCertificateInputs,
) -> anyhow::Result<Option<Vec<u8>>> {
    let give_up = |error: &dyn std::fmt::Display| {
        tracing::error!(exchange = details.exchange.as_str(), %error, "the delivery certificate (PDF) cannot be created");
        Ok(None)
    };
    let DeliveryCertificateInputs { proof, posting, sealed_mail, opening, subject, mut provider_statements } =
        inputs;
    let proof_bytes =
        proof.as_ref().map(Proof::to_bytes).or_else(|| posting.as_ref().map(PostingProof::to_bytes));
    let proof_bytes = proof_bytes.unwrap_or_default();
    let trust = match ProofOrigin::of(&proof_bytes, details.exchange)
        .and_then(|origin| origin.trust(&gateway.clusters))
    {
        Ok(trust) => trust,
        Err(error) => return give_up(&error),
    };
    provider_statements.extend(details.submission.map(|_| Statement::HeldSenderKey));
    let answer = match &proof {
        Some(proof) => Box::pin(AnswerRecord::of(gateway, proof, details.submission.is_none())).await?,
        None => AnswerRecord::default(),
    };
    provider_statements.extend(answer.is_provider_key.then_some(Statement::HeldRecipientKey));
    provider_statements.extend(answer.is_unrecorded.then_some(Statement::AnswerNotOnRecord));
    provider_statements.extend(statements::cluster(gateway, &trust));
    let size = |file: &Option<SpooledBuffer>| file.as_ref().map_or(Ok(0), SpooledBuffer::size);
    // Each file is in memory three times: raw, encoded, and in the PDF.
    let memory_permit = reserve_memory(3 * (size(&sealed_mail)? + size(&opening)?)).await?;
    let mut timeline = gateway.store.timeline(details.exchange).await?;
    // The first certificate is written before the database has the verdict's time.
    timeline.retain(|entry| match entry.step {
        TimelineEventKind::Outage => details.decided_at.is_none_or(|end| entry.at < end),
        TimelineEventKind::ProviderWithdrew => details.is_withdrawn || details.is_undeliverable,
        _ => true,
    });
    let submitted = details.submission.map(|(_, created)| Event::new(created, EventKind::Submitted));
    let events: Vec<Event> =
        submitted.into_iter().chain(timeline.iter().filter_map(super::timeline::event)).collect();
    if let Some(failure) = timeline.iter().find(|entry| entry.step == TimelineEventKind::DisplayFailed)
        && gateway.store.was_restored_between(details.decided_at, failure.at).await?
    {
        provider_statements.push(Statement::ReadingMayBeLost);
    }
    let (brand, texts) =
        gateway.brand_and_texts(details.submission.and_then(|(customer, _)| customer), details.language);
    let verification_page = gateway.config.verification_page();
    let will_be_sealed = gateway.seal.is_some();
    let is_undeliverable = details.is_undeliverable;
    let is_inbound = details.submission.is_none();
    let fonts = gateway.brands.fonts.clone();

    let render = move || {
        let (provider, customer) = brand.for_certificate(&texts);
        let mut opening_bytes = Vec::new();
        let mut certificate = match (&proof, &posting) {
            (Some(proof), Some(posting)) => Certificate::new(proof, &trust).posting(posting),
            (Some(proof), None) => Certificate::new(proof, &trust),
            (None, Some(posting)) => Certificate::of_posting(posting, &trust),
            (None, None) => anyhow::bail!(
                "cannot create a delivery certificate (PDF) without a proof of the mail's posting or outcome"
            ),
        };
        certificate = certificate.texts(texts.certificate_texts()).events(&events).provider(&provider);
        certificate =
            certificate.time_zone(&brand.certificate_zone).describe_mail().statements(&provider_statements);
        certificate = certificate.fallback_fonts(&fonts);
        certificate = subject.as_deref().into_iter().fold(certificate, Certificate::subject);
        if let Some(mut opening) = opening {
            opening.read_to_end(&mut opening_bytes)?;
            certificate = certificate.opening(&opening_bytes);
        }
        certificate = customer.iter().fold(certificate, Certificate::customer);
        certificate =
            verification_page.as_deref().into_iter().fold(certificate, Certificate::verification_page);
        certificate = answer.login.into_iter().fold(certificate, Certificate::authentication);
        if is_undeliverable && proof.is_some() {
            certificate = certificate.undeliverable();
        }
        if is_inbound {
            certificate = certificate.for_recipient();
        }
        if will_be_sealed {
            certificate = certificate.to_be_sealed();
        }
        Ok(match sealed_mail.map(|sealed| certificate.write_with_mail(sealed)) {
            None | Some(Err(delivery_certificate::Error::TooLong)) => certificate.write(),
            Some(pdf) => pdf,
        })
    };
    let cpu_permit = CPU_PERMITS.acquire().await?;
    // The thread holds the permits, since it goes on if this call is cancelled.
    let (pdf, cpu_permit, _memory_permit) =
        spawn_blocking(move || (render(), cpu_permit, memory_permit)).await?;
    drop(cpu_permit);
    match (pdf?, &gateway.seal) {
        (Ok(pdf), Some(seal)) => seal.seal_pdf(pdf).await.map(Some).context(SealUnavailable),
        (Ok(pdf), None) => Ok(Some(pdf)),
        (Err(error), _) => give_up(&error),
    }
}

/// The authentication method for a second factor's name or `PROGRAM_LOGIN`; an empty name stands for the code by mail
/// alone.
pub(crate) fn authentication_method(factor: &str) -> Method {
    match factor {
        "passphrase" => Method::Passphrase,
        "sms" => Method::SmsCode,
        "oidc" => Method::OpenIdConnect,
        PROGRAM_LOGIN => Method::Program,
        _ => Method::EmailCode,
    }
}
