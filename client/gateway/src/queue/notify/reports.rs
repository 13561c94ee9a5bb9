//! Words delivery reports and obstacles for the sender.

use fairpost::Span;

use super::notification::Notification;
use crate::dsn::Cause;
use crate::model::{DeliveryReport, Mail, Obstacle, Stage, Task, TaskOutcome};
use crate::queue::deliver::NEVER_SENT;
use crate::{Gateway, evidence};

/// In place of a report's id: the task only reissues the certificate, whose seal was unavailable.
const REISSUE: &str = "reissue";
/// How long a report waits for a mail whose certificate is being written, and may lack it.
const SETTLING: Span = Span::from_seconds(5);

/// Forwards the report with this id to the sender. If the mail has ended unanswered, its certificate is reissued.
pub(in crate::queue) async fn report(gateway: &Gateway, mail: Mail, id: &str) -> anyhow::Result<TaskOutcome> {
    if id == REISSUE {
        return evidence::reissue(gateway, &mail).await.map(|()| TaskOutcome::Done);
    }
    if !mail.stage.is_end() && gateway.store.files().read(&mail.proof_file()).await?.is_some() {
        return Ok(TaskOutcome::Again(fairpost::now().plus(SETTLING)));
    }
    let Some((report, original)) = gateway.store.report(&mail.id, id).await? else {
        return Ok(TaskOutcome::Done);
    };
    let is_lost_notification = matches!(report, DeliveryReport::NotificationFailed(_));
    let mut is_reissued = matches!(mail.stage, Stage::Expired | Stage::Withdrawn) && !is_lost_notification;
    if is_reissued && let Err(error) = evidence::reissue(gateway, &mail).await {
        tracing::warn!(mail = mail.id, "cannot reissue the delivery certificate yet: {error:#}");
        gateway.store.hurry(&Task::Report { mail: mail.id.clone(), report: REISSUE.to_owned() }).await?;
        is_reissued = false;
    }
    if mail.options.is_silent {
        return Ok(TaskOutcome::Done);
    }
    let outcome = match report {
        DeliveryReport::Accepted { .. } => return Ok(TaskOutcome::Done),
        DeliveryReport::Delayed(_) | DeliveryReport::Filtered(_) | DeliveryReport::ProviderRefused(_) => {
            "outcome-delayed"
        }
        DeliveryReport::AutoReply => "outcome-reply",
        _ => "outcome-problem",
    };
    let mut notification = Notification::new(gateway, &mail, id, outcome);
    notification.is_tracked = is_reissued;
    describe(&mut notification, &report);
    if is_lost_notification {
        notification.say(if mail.stage.is_end() { super::end_texts(mail.stage).1 } else { "notify-sent" });
        notification.show_passphrase_and_warnings();
    }
    if !mail.stage.is_end() && report != DeliveryReport::CertificateRejected {
        notification.say("report-still-open");
    }
    if is_reissued && let Some(pdf) = evidence::certificate_without_mail(gateway, &mail).await? {
        notification.attach_certificate("report-new-certificate", "certificate.pdf", pdf);
    }
    let is_unsigned = original.is_some() && gateway.config.has_unsigned_relay();
    original.into_iter().for_each(|original| notification.attach_mail(original));
    notification.send(if is_unsigned { &gateway.inbound_relay } else { &gateway.relay }).await??;
    Ok(TaskOutcome::Done)
}

fn describe(notification: &mut Notification<'_>, report: &DeliveryReport) {
    let (text, reason) = match report {
        DeliveryReport::Accepted { .. } => return,
        DeliveryReport::Delayed(reason) => ("report-delayed", reason),
        DeliveryReport::FailedLate(reason) => ("report-failed-late", reason),
        DeliveryReport::Held(reason) => ("report-held", reason),
        DeliveryReport::Filtered(reason) => ("report-filtered", reason),
        DeliveryReport::ProviderRefused(reason) => ("report-provider-refused", reason),
        DeliveryReport::ReminderFailed(reason) => ("report-reminder-failed", reason),
        DeliveryReport::NotificationFailed(reason) => ("report-notification-failed", reason),
        DeliveryReport::AutoReply => return notification.say("report-auto-reply"),
        DeliveryReport::ConfirmerFailed => return notification.say("report-confirmer-failed"),
        DeliveryReport::Unknown => return notification.say("report-unknown"),
        DeliveryReport::CertificateRejected => return notification.say("report-certificate-rejected"),
        DeliveryReport::BranchFailed { address, reason } => {
            notification.say_with("report-branch-failed", "address", address);
            return notification.quote(reason);
        }
        DeliveryReport::Blocked(obstacle, reason) => {
            notification.say(match obstacle {
                Obstacle::Code => "report-code-failed",
                Obstacle::Sms => "report-sms-failed",
                Obstacle::Login => "report-login-failed",
                Obstacle::Confirmer => "report-confirmer-failed",
                Obstacle::Service => "report-answer-failed",
            });
            return notification.say_with("notify-details", "reason", reason);
        }
    };
    notification.say(text);
    notification.quote(reason);
}

/// Says why a missing answer may not have been the recipient's choice.
pub(super) async fn explain_silence(
    gateway: &Gateway,
    mail: &Mail,
    notification: &mut Notification<'_>,
) -> anyhow::Result<()> {
    let mut reports = gateway.store.reports(&mail.id).await?;
    reports.dedup_by(|one, other| one.recurs() && one.kind() == other.kind());
    reports.extend((!mail.detail.is_empty()).then(|| DeliveryReport::FailedLate(mail.detail.clone())));
    let has_arrived =
        reports.iter().any(|report| matches!(report, DeliveryReport::Accepted { is_recipients: true, .. }));
    for report in &reports {
        match report {
            DeliveryReport::FailedLate(reason) => {
                notification.say("report-never-arrived");
                notification.quote(reason);
            }
            DeliveryReport::Delayed(_) | DeliveryReport::ProviderRefused(_) if has_arrived => {}
            DeliveryReport::Delayed(reason)
            | DeliveryReport::ProviderRefused(reason)
            | DeliveryReport::Held(reason)
            | DeliveryReport::BranchFailed { reason, .. } => {
                notification.say("report-may-not-have-arrived");
                notification.quote(reason);
            }
            DeliveryReport::CertificateRejected => notification.say("report-could-not-answer"),
            DeliveryReport::ConfirmerFailed
            | DeliveryReport::Blocked(..)
            | DeliveryReport::ReminderFailed(_) => describe(notification, report),
            _ => {}
        }
    }
    Ok(())
}

/// The id of the advice for a mail that is undeliverable for this reason.
pub(super) fn advice(reason: &str) -> &'static str {
    match if reason.starts_with(NEVER_SENT) { Cause::Provider } else { Cause::of(reason) } {
        Cause::Provider => "notify-advice-provider",
        Cause::Size => "notify-advice-size",
        Cause::Filter => "notify-advice-filter",
        Cause::MailboxFull => "notify-advice-full",
        Cause::Address => "notify-check-address",
    }
}
