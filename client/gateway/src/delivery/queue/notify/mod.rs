//! Notifications to a mail's sender.
//!
//! # Guarantees
//!
//! - A notification is retried until Postfix accepts it, whatever Postfix answers.
//! - An outcome is not held back by a seal that fails or hangs: the certificate then follows.
//! - It is marked as automatic, so that no machine answers it. A retry has the same Message-ID.
//! - One with evidence has a return path of its own. Its bounce is reported by one without, so there is no loop.
//! - The opening goes with the first one if it fits, and otherwise the last one asks for its download.
//! - An outsider's mail is forwarded only as an attachment, and through Postfix's non-signing port if there is one.

mod notification;
mod reports;

use fairpost::{Span, content_proof};

use crate::config::{MAX_ATTACHED_BYTES, MAX_BYTES};
use crate::delivery::gateway::Gateway;
use crate::delivery::{evidence, mailing};
use crate::model::{Mail, Stage, Task, TaskOutcome, TimelineEventKind};
use crate::services::smtp;
use crate::storage::files::SpooledBuffer;
use notification::Notification;
pub(super) use reports::{reissue, report};

/// What a notification has besides its certificate, at most: text, HTML and logo.
const ROOM_FOR_TEXT: u64 = 160_000;
/// How often a delayed certificate of posting looks for its proof. The proof's arrival starts it at once.
const POSTING_POLL: Span = Span::from_seconds(600);

/// Tells the sender that the mail has reached this stage.
pub(super) async fn stage(gateway: &Gateway, mail: Mail, stage: Stage) -> anyhow::Result<TaskOutcome> {
    if !stage.is_end() {
        return send(gateway, &mail, |is_small| sent(gateway, &mail, is_small)).await;
    }
    let steps = gateway.store.steps(&mail.exchange).await?;
    // A mail that could never be sent has its end as its first notification.
    let is_first = steps.iter().all(|entry| entry.step != TimelineEventKind::Invited);
    if reports::is_withdrawn_by_provider(&mail, &steps) {
        mailing::defer_obstacle(gateway, &mail).await?;
    }
    // Also for a sender who wants no mail, whose certificate is then only stored.
    let is_sealed = sealed_or_later(gateway, &mail, update_certificates(gateway, &mail)).await?;
    reports::report_outages(gateway, &mail, true).await?;
    send(gateway, &mail, |is_small| end(gateway, &mail, stage, is_sealed, is_first, is_small)).await
}

/// Sends the delivery certificate that missed the final notification.
pub(super) async fn certificate(gateway: &Gateway, mail: Mail) -> anyhow::Result<TaskOutcome> {
    let mail = &mail;
    update_certificates(gateway, mail).await?;
    let write = |is_small| async move {
        let mut notification = Notification::new(gateway, mail, "certificate", "outcome-certificate");
        notification.state_outcome(end_texts(mail.stage).1).await?;
        attach_certificate(gateway, mail, &mut notification, false, is_small).await?;
        Ok(notification)
    };
    send(gateway, mail, write).await
}

#[derive(Debug, thiserror::Error)]
#[error("the mail's proof is lost, and the cluster does not supply it now")]
struct ProofUnavailable;

async fn expect_proof(gateway: &Gateway, mail: &Mail) -> anyhow::Result<()> {
    Ok(evidence::proof(gateway, mail).await?.map(drop).ok_or(ProofUnavailable)?)
}

/// An outage may have been recorded between the first certificate and the mail's final stage.
async fn update_certificates(gateway: &Gateway, mail: &Mail) -> anyhow::Result<()> {
    expect_proof(gateway, mail).await?;
    let store = &gateway.store;
    if store.has_outage_since(&mail.exchange, mail.decided.unwrap_or(mail.created)).await? {
        if store.expect_own_files().await.is_ok() {
            return evidence::reissue(gateway, mail).await;
        }
        // The outcome does not wait for the share.
        store.hurry(&Task::Reissue { mail: mail.id.clone(), occasion: 0 }).await?;
    }
    evidence::store_certificates(gateway, mail).await
}

/// Returns whether `work` got its proof and seals promptly. If not, a task of its own sends the certificate.
async fn sealed_or_later(
    gateway: &Gateway,
    mail: &Mail,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<bool> {
    match evidence::promptly(gateway, Box::pin(work)).await {
        Err(error) if error.is::<evidence::SealUnavailable>() || error.is::<ProofUnavailable>() => {
            tracing::warn!(
                mail = mail.id,
                "the delivery certificate will follow the notification: {error:#}"
            );
            let task = Task::NotifyCertificate { mail: mail.id.clone() };
            gateway.store.add_task_at(task, fairpost::now().plus(Span::from_seconds(5))).await?;
            Ok(false)
        }
        done => done.map(|()| true),
    }
}

/// Sends what `write` returns, whose argument asks for the form without the mail's content.
async fn send<'n, F: Future<Output = anyhow::Result<Notification<'n>>>>(
    gateway: &Gateway,
    mail: &Mail,
    write: impl Fn(bool) -> F,
) -> anyhow::Result<TaskOutcome> {
    if mail.options.is_silent {
        return Ok(TaskOutcome::Done);
    }
    let notification = write(false).await?;
    let has_content = notification.has_content;
    match notification.send(&gateway.relay).await? {
        // Postfix may accept less than the configuration says.
        Err(smtp::Error::Permanent(reason)) if has_content && is_about_content(&reason) => {
            write(true).await?.send(&gateway.relay).await??
        }
        sent => sent?,
    }
    Ok(TaskOutcome::Done)
}

/// A refusal of the address (RFC 3463 §3.2) would meet a smaller mail too.
fn is_about_content(reason: &str) -> bool {
    !reason.contains(" 5.1.")
}

/// The first notification. It does not wait for a cluster or a seal that is down: the certificate then follows.
async fn sent<'n>(gateway: &'n Gateway, mail: &'n Mail, is_small: bool) -> anyhow::Result<Notification<'n>> {
    let mut notification = Notification::new(gateway, mail, Stage::Sent.name(), "outcome-sent");
    notification.say("notify-sent");
    if mail.awaits_recipient() {
        notification.say("notify-sent-until");
    }
    notification.show_passphrase_and_warnings();
    // In this order: the task ends after it has stored the proof.
    let store = &gateway.store;
    let is_expected = mail.posted.is_some()
        || store.has_task(&Task::Post { mail: mail.id.clone() }).await?
        || store.posting(&mail.exchange).await?.is_some();
    let certificate = if is_small {
        Ok(None)
    } else {
        evidence::promptly(gateway, Box::pin(evidence::posting_certificate(gateway, mail, true))).await
    };
    let certificate = certificate.unwrap_or_else(|error| {
        tracing::warn!(mail = mail.id, "cannot create the PDF certificate of posting yet: {error:#}");
        None
    });
    let has_opening = certificate.as_ref().is_some_and(|certificate| certificate.has_opening);
    match certificate {
        Some(certificate) => {
            notification.attach_certificate("notify-posting", "posting.pdf", certificate.pdf.into())
        }
        None if is_expected => {
            store
                .add_task_at(
                    Task::NotifyPosted { mail: mail.id.clone() },
                    fairpost::now().plus(Span::from_seconds(5)),
                )
                .await?;
            notification.say("notify-posting-later");
        }
        None => {}
    }
    if has_opening {
        notification.say("notify-opening-inside");
        (notification.has_content, notification.has_opening) = (true, true);
        notification.state_retention();
    } else {
        attach_opening(gateway, mail, &mut notification, is_small).await?;
    }
    Ok(notification)
}

/// Sends the certificate of posting that missed the first notification.
pub(super) async fn posted(gateway: &Gateway, mail: Mail) -> anyhow::Result<TaskOutcome> {
    if mail.options.is_silent {
        return Ok(TaskOutcome::Done);
    }
    let is_pending = gateway.store.has_task(&Task::Post { mail: mail.id.clone() }).await?;
    let Some(certificate) = evidence::posting_certificate(gateway, &mail, false).await? else {
        return Ok(if is_pending {
            TaskOutcome::Again(fairpost::now().plus(POSTING_POLL))
        } else {
            TaskOutcome::Done
        });
    };
    let mut notification = Notification::new(gateway, &mail, "posted", "outcome-posted");
    notification.attach_certificate("notify-posting", "posting.pdf", certificate.pdf.into());
    notification.send(&gateway.relay).await??;
    Ok(TaskOutcome::Done)
}

async fn end<'n>(
    gateway: &'n Gateway,
    mail: &'n Mail,
    stage: Stage,
    is_sealed: bool,
    is_first: bool,
    is_small: bool,
) -> anyhow::Result<Notification<'n>> {
    let (outcome, text, _) = end_texts(stage);
    let mut notification = Notification::new(gateway, mail, stage.name(), outcome);
    notification.state_outcome(text).await?;
    if stage == Stage::Undeliverable {
        notification.quote(&mail.detail);
        notification.say(reports::advice(&mail.detail));
    }
    if matches!(stage, Stage::Expired | Stage::Withdrawn) {
        reports::explain_silence(gateway, mail, &mut notification).await?;
    }
    if !is_sealed
        || !sealed_or_later(
            gateway,
            mail,
            attach_certificate(gateway, mail, &mut notification, is_first, is_small),
        )
        .await?
    {
        notification.say("notify-certificate-later");
    }
    if mail.is_archived {
        // The proof of an undecidable mail has come after its opening was deleted.
        return Ok(notification);
    }
    if is_first {
        attach_opening(gateway, mail, &mut notification, is_small).await?;
    } else if stage != Stage::Accepted {
        point_to_opening(gateway, mail, &mut notification).await?;
    }
    Ok(notification)
}

/// Says where the proof of an unaccepted mail's content is.
async fn point_to_opening(
    gateway: &Gateway,
    mail: &Mail,
    notification: &mut Notification<'_>,
) -> anyhow::Result<()> {
    let store = &gateway.store;
    // In this order: the first notification's task ends after it has marked the opening.
    let is_unmailed = !store.has_task(&Task::Notify { mail: mail.id.clone(), stage: Stage::Sent }).await?
        && store.mail(&mail.id).await?.is_some_and(|mail| mail.options.opening.is_unmailed);
    match store.files().read_usable(&mail.opening_file()).await? {
        Some(file) if is_unmailed || file.size()? > max_mailed_opening(gateway) => {
            notification.say("notify-opening-fetch");
            notification.state_retention();
        }
        // The share may only be unmounted.
        None if is_unmailed && is_opening_kept(gateway, mail) => {
            notification.say("notify-opening-fetch");
            notification.state_retention();
        }
        None if is_unmailed => {}
        file => {
            notification.say("notify-content-in-posting");
            if file.is_some() || !is_opening_kept(gateway, mail) {
                notification.state_retention();
            }
        }
    }
    Ok(())
}

fn is_opening_kept(gateway: &Gateway, mail: &Mail) -> bool {
    gateway.config.opening_kept_until(mail).is_none_or(|until| fairpost::now() < until)
}

/// A sender by SMTP may have no other way to get it.
fn max_mailed_opening(gateway: &Gateway) -> u64 {
    gateway.config.max_bytes_by_mail().saturating_add(MAX_ATTACHED_BYTES - MAX_BYTES)
}

async fn attach_certificate(
    gateway: &Gateway,
    mail: &Mail,
    notification: &mut Notification<'_>,
    is_first: bool,
    is_small: bool,
) -> anyhow::Result<()> {
    // Base64 makes four bytes of three, and its lines end with two more. Two copies of a mail are one too many.
    let max_bytes = gateway.config.receipts.max_bytes as u64;
    let opening_size = match gateway.store.files().read_usable(&mail.opening_file()).await? {
        Some(opening) if is_first => opening.size()?,
        _ => 0,
    };
    let fits = |pdf: &SpooledBuffer| {
        pdf.size().is_ok_and(|size| (size + opening_size) / 57 * 78 + ROOM_FOR_TEXT <= max_bytes)
    };
    let sealed = gateway.store.files().read_usable(&mail.sealed_file()).await?;
    let is_separate =
        mail.stage == Stage::Accepted && sealed.as_ref().is_some_and(|sealed| !evidence::can_embed(sealed));
    let (proves, without_mail) = match is_separate {
        true => ("notify-certificate-large", "notify-certificate-large"),
        false if mail.stage == Stage::Accepted && sealed.is_none() => {
            ("notify-certificate", "notify-certificate")
        }
        false => (end_texts(mail.stage).2, "notify-certificate-without-mail"),
    };
    if let Some(whole) = evidence::certificate(gateway, mail).await?.filter(|pdf| !is_small && fits(pdf)) {
        notification.attach_certificate(proves, "certificate.pdf", whole);
        notification.has_content = true;
    } else if let Some(small) = evidence::certificate_without_mail(gateway, mail).await? {
        notification.attach_certificate(without_mail, "certificate.pdf", small);
    }
    if is_separate {
        notification.say_with("notify-sealed-kept", "days", &gateway.config.content_days(mail).to_string());
    }
    Ok(())
}

/// `receipts.max_bytes` does not apply: the opening is no larger than the invitation was.
async fn attach_opening(
    gateway: &Gateway,
    mail: &Mail,
    notification: &mut Notification<'_>,
    is_small: bool,
) -> anyhow::Result<()> {
    match gateway.store.files().read_intact(&mail.opening_file()).await? {
        Some(file) if is_small || file.size()? > max_mailed_opening(gateway) => {
            let is_kept = is_opening_kept(gateway, mail);
            notification.say(if is_kept { "notify-opening-fetch" } else { "notify-opening-refused" });
            notification.state_retention();
        }
        Some(file) => {
            notification.say("notify-opening-file");
            notification.attach(content_proof::FILE_NAME, content_proof::MEDIA_TYPE, file);
            (notification.has_content, notification.has_opening) = (true, true);
            notification.state_retention();
        }
        // If it comes back, it is the only copy.
        None if mail.options.opening.is_unmailed => {
            gateway.store.keep_opening(&mail.id).await?;
            notification.say("notify-opening-fetch");
        }
        None => {}
    }
    Ok(())
}

/// The ids of a final stage's texts: in the subject, in the body, and about the certificate.
const fn end_texts(stage: Stage) -> (&'static str, &'static str, &'static str) {
    match stage {
        Stage::Accepted => ("outcome-accepted", "notify-accepted", "notify-certificate-accepted"),
        Stage::Refused => ("outcome-refused", "notify-refused", "notify-certificate"),
        Stage::Expired => ("outcome-expired", "notify-expired", "notify-certificate-expired"),
        Stage::Undeliverable => {
            ("outcome-undeliverable", "notify-undeliverable", "notify-certificate-expired")
        }
        Stage::Withdrawn | Stage::Sealed | Stage::Sent => {
            ("outcome-withdrawn", "notify-withdrawn", "notify-certificate")
        }
    }
}
