//! Notifications to a mail's sender.
//!
//! # Guarantees
//!
//! - A notification is retried until Postfix accepts it, whatever Postfix answers.
//! - An outcome is not held back by a seal that fails or hangs: the certificate then follows.
//! - It is marked as automatic, so that no machine answers it. A retry has the same Message-ID.
//! - One with evidence has a return path of its own. Its bounce is reported by one without, so there is no loop.
//! - The first and the last one each prove the letter if it fits. Otherwise the last one names the file to download.
//! - An outsider's mail is forwarded only as an attachment, and through Postfix's non-signing port if there is one.

mod attachments;
mod notification;
mod reports;

use fairpost::Span;

use crate::delivery::gateway::Gateway;
use crate::delivery::{evidence, mailing};
use crate::model::custody::Reader;
use crate::model::mail_status::{Cause, MailStatus, State};
use crate::model::{Mail, MailAction, Stage, TaskOutcome};
use crate::services::smtp;
use attachments::{attach_certificate, attach_opening};
use notification::Notification;
pub(super) use reports::{reissue, send_report};

/// How often a delayed certificate of posting looks for its proof. The proof's arrival starts it at once.
const POSTING_POLL_INTERVAL: Span = Span::from_seconds(600);

/// Tells the sender that the mail has reached this stage.
pub(super) async fn send_stage(gateway: &Gateway, mail: Mail, stage: Stage) -> anyhow::Result<TaskOutcome> {
    if !stage.is_end() {
        return send(gateway, &mail, |omit_content| first_notification(gateway, &mail, omit_content)).await;
    }
    let status = gateway.store.mail_status(&mail).await?;
    if status.cause == Some(Cause::ProviderWithdrew) {
        mailing::defer_obstacle(gateway, &mail).await?;
    }
    // The certificates are stored even if the sender wants no notifications.
    let is_certificate_ready =
        try_or_defer_certificate(gateway, &mail, update_certificates(gateway, &mail)).await?;
    reports::report_outages(gateway, &mail, true).await?;
    send(gateway, &mail, |omit_content| {
        final_notification(gateway, &mail, stage, status, is_certificate_ready, omit_content)
    })
    .await
}

/// Sends the delivery certificate that missed the final notification.
pub(super) async fn send_late_certificate(gateway: &Gateway, mail: Mail) -> anyhow::Result<TaskOutcome> {
    let mail = &mail;
    update_certificates(gateway, mail).await?;
    let compose = |omit_content| async move {
        let mut notification = Notification::new(gateway, mail, "certificate", "outcome-certificate");
        notification.add_outcome(final_text_ids(mail.stage).0).await?;
        attach_certificate(gateway, mail, &mut notification, None, omit_content).await?;
        Ok(notification)
    };
    send(gateway, mail, compose).await
}

#[derive(Debug, thiserror::Error)]
#[error("the mail's proof is lost, and the cluster does not supply it now")]
struct ProofUnavailable;

async fn require_proof(gateway: &Gateway, mail: &Mail) -> anyhow::Result<()> {
    Ok(evidence::proof(gateway, mail, Reader::Gateway).await?.map(drop).ok_or(ProofUnavailable)?)
}

/// Stores a mail's certificates, or reissues them if its outages may have changed since the verdict.
async fn update_certificates(gateway: &Gateway, mail: &Mail) -> anyhow::Result<()> {
    require_proof(gateway, mail).await?;
    let store = &gateway.store;
    if store.has_outage_since(&mail.exchange, mail.decided.unwrap_or(mail.created)).await? {
        if store.check_files_match_database().await.is_ok() {
            return evidence::reissue(gateway, mail).await;
        }
        // The file store may be unmounted. Queue the reissue as a task, so that the notification does not wait for it.
        // `occasion` only distinguishes the names of such tasks.
        store.make_due_now(&MailAction::Reissue { occasion: 0 }.on(&mail.id)).await?;
    }
    evidence::store_certificates(gateway, mail).await
}

/// Runs `work`, which needs the proof and the seal. If either is unavailable, it queues a task that sends the
/// certificate later, and returns `false`.
async fn try_or_defer_certificate(
    gateway: &Gateway,
    mail: &Mail,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<bool> {
    match evidence::with_seal_timeout(gateway, Box::pin(work)).await {
        Err(error) if error.is::<evidence::SealUnavailable>() || error.is::<ProofUnavailable>() => {
            tracing::warn!(
                mail = mail.id.as_str(),
                "the delivery certificate will follow the notification: {error:#}"
            );
            let task = MailAction::NotifyCertificate.on(&mail.id);
            gateway.store.add_task_at(task, fairpost::now().plus(Span::from_seconds(5))).await?;
            Ok(false)
        }
        result => result.map(|()| true),
    }
}

/// Like `send_via` with the usual relay, unless the sender wants no notifications.
async fn send<'n, F: Future<Output = anyhow::Result<Notification<'n>>>>(
    gateway: &Gateway,
    mail: &Mail,
    compose: impl Fn(bool) -> F,
) -> anyhow::Result<TaskOutcome> {
    if mail.is_silent() {
        return Ok(TaskOutcome::Done);
    }
    send_via(&gateway.relay, compose).await
}

/// Sends `compose(false)`. If Postfix rejects that permanently, and the mail's content may be the cause, sends
/// `compose(true)`, which omits it.
async fn send_via<'n, F: Future<Output = anyhow::Result<Notification<'n>>>>(
    relay: &smtp::Relay,
    compose: impl Fn(bool) -> F,
) -> anyhow::Result<TaskOutcome> {
    let notification = compose(false).await?;
    let has_content = notification.has_content;
    match notification.send(relay).await? {
        // Postfix's size limit may be lower than the configured one.
        Err(smtp::Error::Permanent(reason)) if has_content && is_about_content(&reason) => {
            compose(true).await?.send(relay).await??
        }
        result => result?,
    }
    Ok(TaskOutcome::Done)
}

/// False if the address was rejected (RFC 3463 §3.2), since a smaller mail would fail too.
fn is_about_content(reason: &str) -> bool {
    !reason.contains(" 5.1.")
}

/// The first notification. It does not wait for a cluster or a seal that is down: the certificate then follows.
async fn first_notification<'n>(
    gateway: &'n Gateway,
    mail: &'n Mail,
    omit_content: bool,
) -> anyhow::Result<Notification<'n>> {
    let mut notification = Notification::new(gateway, mail, Stage::Sent.name(), "outcome-sent");
    notification.add_paragraph("notify-sent");
    if mail.awaits_recipient() {
        notification.add_paragraph("notify-sent-until");
    }
    notification.show_passphrase_and_warnings();
    // Check the task before the proof: it is removed only after it has stored the proof.
    let store = &gateway.store;
    let is_posting_proof_expected = mail.posted.is_some()
        || store.has_task(&MailAction::Post.on(&mail.id)).await?
        || store.posting_proof(&mail.exchange).await?.is_some();
    let certificate = if omit_content {
        Ok(None)
    } else {
        evidence::with_seal_timeout(
            gateway,
            Box::pin(evidence::posting_certificate(gateway, mail, Reader::Sender, true)),
        )
        .await
    };
    let certificate = certificate.unwrap_or_else(|error| {
        tracing::warn!(
            mail = mail.id.as_str(),
            "cannot create the PDF certificate of posting yet: {error:#}"
        );
        None
    });
    let has_opening = certificate.as_ref().is_some_and(|certificate| certificate.has_opening);
    match certificate {
        Some(certificate) => {
            let name = certificate.file_name(mail, "posting.pdf");
            notification.attach_certificate("notify-posting", &name, certificate.pdf.into())
        }
        None if is_posting_proof_expected => {
            store
                .add_task_at(
                    MailAction::NotifyPosted.on(&mail.id),
                    fairpost::now().plus(Span::from_seconds(5)),
                )
                .await?;
            notification.add_paragraph("notify-posting-later");
        }
        None => {}
    }
    if has_opening {
        notification.add_paragraph("notify-opening-inside");
        notification.has_content = true;
    } else {
        attach_opening(gateway, mail, &mut notification, omit_content).await?;
    }
    if gateway.config.opening_days_of(mail) == Some(0) {
        // The opening is deleted after this notification, so that waits for an unmounted file store.
        store.check_files_match_database().await?;
        notification.add_paragraph(if notification.has_content {
            "notify-opening-only-copy"
        } else {
            "notify-opening-refused"
        });
    }
    Ok(notification)
}

/// Sends the certificate of posting that missed the first notification.
pub(super) async fn send_late_posting_certificate(
    gateway: &Gateway,
    mail: Mail,
) -> anyhow::Result<TaskOutcome> {
    if mail.is_silent() {
        return Ok(TaskOutcome::Done);
    }
    let is_proof_pending = gateway.store.has_task(&MailAction::Post.on(&mail.id)).await?;
    let Some(certificate) = evidence::posting_certificate(gateway, &mail, Reader::Sender, false).await?
    else {
        return Ok(if is_proof_pending {
            TaskOutcome::Again(fairpost::now().plus(POSTING_POLL_INTERVAL))
        } else {
            TaskOutcome::Done
        });
    };
    let mut notification = Notification::new(gateway, &mail, "posted", "outcome-posted");
    notification.attach_certificate("notify-posting", "posting.pdf", certificate.pdf.into());
    notification.send(&gateway.relay).await??;
    Ok(TaskOutcome::Done)
}

async fn final_notification<'n>(
    gateway: &'n Gateway,
    mail: &'n Mail,
    stage: Stage,
    status: MailStatus,
    is_certificate_ready: bool,
    omit_content: bool,
) -> anyhow::Result<Notification<'n>> {
    let mut notification = Notification::new(gateway, mail, stage.name(), State::of_stage(stage).text_id());
    notification.add_outcome(final_text_ids(stage).0).await?;
    if let Some(reason) = mail.bounce.as_deref().filter(|_| stage == Stage::Undeliverable) {
        notification.quote_server_reply(reason);
    }
    // `explain_missing_answer` tells of an unconfirmed invitation.
    if let Some(cause) = status.cause.filter(|cause| *cause != Cause::InvitationUnconfirmed) {
        notification.add_paragraph(cause.text_id());
    }
    if status.is_replaced && status.state == State::Accepted {
        notification.add_paragraph("portal-replaced-accepted");
    }
    if matches!(stage, Stage::Expired | Stage::Withdrawn) {
        reports::explain_missing_answer(gateway, mail, &mut notification).await?;
    }
    if !is_certificate_ready
        || !try_or_defer_certificate(
            gateway,
            mail,
            attach_certificate(gateway, mail, &mut notification, None, omit_content),
        )
        .await?
    {
        notification.add_paragraph("notify-certificate-later");
    }
    Ok(notification)
}

/// The ids of a final stage's texts: in the body, and about the certificate.
const fn final_text_ids(stage: Stage) -> (&'static str, &'static str) {
    match stage {
        Stage::Accepted => ("notify-accepted", "notify-certificate-accepted"),
        Stage::Refused => ("notify-refused", "notify-certificate"),
        Stage::Expired => ("notify-expired", "notify-certificate-expired"),
        Stage::Undeliverable => ("notify-undeliverable", "notify-certificate-expired"),
        Stage::Withdrawn | Stage::Sealed | Stage::Sent => ("notify-withdrawn", "notify-certificate"),
    }
}
