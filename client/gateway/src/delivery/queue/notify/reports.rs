//! Describes delivery reports and obstacles to the sender.

use fairpost::Span;

use super::notification::Notification;
use crate::delivery::gateway::Gateway;
use crate::delivery::queue::poll_mail_outcome::is_decided_or_undecidable;
use crate::delivery::{evidence, mailing};
use crate::model::custody::{MailFile, Reader};
use crate::model::{
    DeliveryReport, Mail, Obstacle, Outage, OutageKind, Stage, Task, TaskOutcome, TimelineEventKind,
};
use crate::storage::store::delivery_reports::NewReport;

/// In place of a report's id: earlier versions' name for `MailAction::Reissue`.
const LEGACY_REISSUE_ID: &str = "reissue";
/// How long a report waits for its mail's final stage, since a certificate that is being written may lack the report.
const FINAL_STAGE_WAIT: Span = Span::from_seconds(5);

/// Whether the mail's first certificate is being written.
async fn is_finalizing(gateway: &Gateway, mail: &Mail) -> anyhow::Result<bool> {
    Ok(!mail.stage.is_end()
        && gateway.store.mail_files(&mail.exchange, Reader::Gateway).await?.exists(MailFile::Proof).await?)
}

/// Brings the certificates of a mail that has ended up to date, and tells its sender of outages that are new to her.
pub(in crate::delivery::queue) async fn reissue(
    gateway: &Gateway,
    mail: Mail,
) -> anyhow::Result<TaskOutcome> {
    if is_finalizing(gateway, &mail).await? {
        return Ok(TaskOutcome::Again(fairpost::now().plus(FINAL_STAGE_WAIT)));
    }
    if mail.stage.is_end() {
        super::require_proof(gateway, &mail).await?;
        evidence::reissue(gateway, &mail).await?;
        report_outages(gateway, &mail, false).await?;
    }
    Ok(TaskOutcome::Done)
}

/// Makes a report of each outage, once, if the mail has ended unanswered.
pub(super) async fn report_outages(
    gateway: &Gateway,
    mail: &Mail,
    skips_notification: bool,
) -> anyhow::Result<()> {
    if matches!(mail.stage, Stage::Expired | Stage::Withdrawn) && !mail.is_archived {
        for (kind, outage) in gateway.store.outages_of(&mail.exchange).await? {
            // The key ignores the time after the mail's end, so that an outage which continues is reported only once.
            let mail_end = mail.decided.unwrap_or(mail.expires).min(mail.expires);
            let dedup_key = Outage { ended: outage.ended.min(mail_end), ..outage.clone() }.detail();
            let report = NewReport::new(
                DeliveryReport::Blocked(kind.obstacle(), outage.detail()),
                dedup_key.as_bytes(),
            );
            gateway.store.store_report(&mail.id, NewReport { skips_notification, ..report }).await?;
        }
    }
    Ok(())
}

/// Forwards the report with this id to the sender. If it bears on the outcome, the certificate is reissued.
pub(in crate::delivery::queue) async fn send_report(
    gateway: &Gateway,
    mail: Mail,
    id: &str,
) -> anyhow::Result<TaskOutcome> {
    if id == LEGACY_REISSUE_ID {
        return Box::pin(reissue(gateway, mail)).await;
    }
    if is_finalizing(gateway, &mail).await? {
        return Ok(TaskOutcome::Again(fairpost::now().plus(FINAL_STAGE_WAIT)));
    }
    let Some((report, original_message)) = gateway.store.report(&mail.id, id).await? else {
        return Ok(TaskOutcome::Done);
    };
    let is_undecidable = matches!(report, DeliveryReport::Blocked(Obstacle::Undecidable, _));
    if is_undecidable && mail.stage.is_end() {
        return Ok(TaskOutcome::Done);
    }
    let is_unconfirmed = matches!(report, DeliveryReport::Blocked(Obstacle::UnconfirmedInvitation, _));
    // An answer shows that the invitation has left, and the notification of any other outcome has this report.
    if is_unconfirmed && mail.stage.is_end() {
        return Ok(TaskOutcome::Done);
    }
    // Wait for the verdict: if it preceded the disabling of the link, this report is deleted.
    if (is_unconfirmed || matches!(report, DeliveryReport::Blocked(Obstacle::LinkDisabled, _)))
        && mail.is_open()
        && Box::pin(is_decided_or_undecidable(gateway, &mail)).await?
    {
        return Ok(TaskOutcome::Again(fairpost::now().plus(FINAL_STAGE_WAIT)));
    }
    let is_lost_notification = matches!(report, DeliveryReport::NotificationFailed(_));
    let is_after_acceptance =
        matches!(report, DeliveryReport::Blocked(Obstacle::Display | Obstacle::Notice, _));
    if is_after_acceptance && !mail.stage.is_end() {
        return Ok(TaskOutcome::Again(fairpost::now().plus(FINAL_STAGE_WAIT)));
    }
    let mut is_reissued = is_after_acceptance
        || matches!(mail.stage, Stage::Expired | Stage::Withdrawn) && !is_lost_notification;
    if is_reissued && let Err(error) = evidence::reissue(gateway, &mail).await {
        tracing::warn!(mail = mail.id.as_str(), "cannot reissue the delivery certificate yet: {error:#}");
        gateway.store.make_due_now(&Task::reissue(&mail.id)).await?;
        is_reissued = false;
    }
    if mail.is_silent() && !mailing::defer_report(gateway, &mail, &report).await? {
        return Ok(TaskOutcome::Done);
    }
    let subject_id = match report {
        DeliveryReport::Accepted { .. } => return Ok(TaskOutcome::Done),
        DeliveryReport::Delayed(_) | DeliveryReport::Filtered(_) | DeliveryReport::ProviderRefused(_) => {
            "outcome-delayed"
        }
        DeliveryReport::AutoReply => "outcome-reply",
        _ if is_undecidable => "outcome-undecidable",
        _ => "outcome-problem",
    };
    let (mail, report, original_message) = (&mail, &report, &original_message);
    let compose = |omit_content| async move {
        let mut notification = Notification::new(gateway, mail, id, subject_id);
        notification.reports_bounce = is_reissued;
        describe(&mut notification, report);
        if is_lost_notification {
            let text_id =
                if mail.stage.is_end() { super::final_text_ids(mail.stage).0 } else { "notify-sent" };
            notification.add_outcome(text_id).await?;
            notification.show_passphrase_and_warnings();
        }
        if is_unconfirmed {
            notification.add_paragraph("report-invitation-unconfirmed-advice");
            notification.show_passphrase_and_warnings();
        }
        if is_undecidable {
            notification.add_deletion_warning();
        }
        if mail.awaits_recipient() && *report != DeliveryReport::CertificateRejected {
            notification.add_paragraph("report-still-open");
        }
        if is_reissued {
            let explanation_id = Some("report-new-certificate");
            Box::pin(super::attach_certificate(
                gateway,
                mail,
                &mut notification,
                explanation_id,
                omit_content,
            ))
            .await?;
        }
        original_message.iter().for_each(|original| notification.attach_mail(original.clone()));
        Ok(notification)
    };
    let needs_non_signing_relay = original_message.is_some() && gateway.config.has_unsigned_relay();
    super::send_via(if needs_non_signing_relay { &gateway.inbound_relay } else { &gateway.relay }, compose)
        .await
}

/// Adds a report's text to the notification. `BranchFailed` is a bounce from one of the addresses behind an alias or a
/// list.
fn describe(notification: &mut Notification<'_>, report: &DeliveryReport) {
    let (text_id, reason) = match report {
        DeliveryReport::Accepted { .. } => return,
        DeliveryReport::Delayed(reason) => ("report-delayed", reason),
        DeliveryReport::FailedLate(reason) => ("report-failed-late", reason),
        DeliveryReport::Held(reason) => ("report-held", reason),
        DeliveryReport::Filtered(reason) => ("report-filtered", reason),
        DeliveryReport::ProviderRefused(reason) => ("report-provider-refused", reason),
        DeliveryReport::ReminderFailed(reason) => ("report-reminder-failed", reason),
        DeliveryReport::NotificationFailed(reason) => ("report-notification-failed", reason),
        DeliveryReport::AutoReply => return notification.add_paragraph("report-auto-reply"),
        DeliveryReport::ConfirmerFailed => return notification.add_paragraph("report-confirmer-failed"),
        DeliveryReport::Unknown => return notification.add_paragraph("report-unknown"),
        DeliveryReport::CertificateRejected => {
            return notification.add_paragraph("report-certificate-rejected");
        }
        DeliveryReport::BranchFailed { address, reason } => {
            notification.add_paragraph_with("report-branch-failed", "address", address);
            return notification.quote_server_reply(reason);
        }
        DeliveryReport::Blocked(obstacle, reason) => {
            let text_id = match obstacle {
                Obstacle::Code => "report-code-failed",
                Obstacle::Sms => "report-sms-failed",
                Obstacle::Login => "report-login-failed",
                Obstacle::Confirmer => "report-confirmer-failed",
                Obstacle::Service => "report-answer-failed",
                Obstacle::LateInvitation => "report-invitation-late",
                Obstacle::UnsentInvitation => "report-never-arrived",
                Obstacle::UnconfirmedInvitation => "report-invitation-unconfirmed",
                Obstacle::Page => "report-page-failed",
                Obstacle::File => "report-mail-unavailable",
                Obstacle::Display => "report-display-failed",
                Obstacle::Notice => "report-notice-failed",
                Obstacle::Outage => "report-outage",
                Obstacle::OutageCorrected => "report-outage-corrected",
                Obstacle::RecordsLost => "report-records-lost",
                Obstacle::Undecidable => "report-undecidable",
                Obstacle::LinkDisabled => "report-link-disabled",
            };
            if let Some(outage) = Outage::from_detail(reason).filter(|_| report.is_about_outage()) {
                return notification.add_outage(text_id, &outage);
            }
            notification.add_paragraph(text_id);
            return notification.add_details(reason);
        }
    };
    notification.add_paragraph(text_id);
    notification.quote_server_reply(reason);
}

/// Says why a missing answer may not have been the recipient's choice.
pub(super) async fn explain_missing_answer(
    gateway: &Gateway,
    mail: &Mail,
    notification: &mut Notification<'_>,
) -> anyhow::Result<()> {
    let timeline = gateway.store.timeline(&mail.exchange).await?;
    if let Some(choice) = timeline.iter().rfind(|entry| entry.step.is_choice()) {
        let accepts = choice.step == TimelineEventKind::ChoseToAccept;
        notification.add_paragraph(if accepts {
            "report-chose-to-accept"
        } else {
            "report-chose-to-decline"
        });
    }
    if let Some(entry) = timeline.iter().find(|entry| entry.step == TimelineEventKind::ConfirmationAwaited) {
        notification.add_paragraph_with("report-confirmation-awaited", "provider", &entry.detail);
    }
    for entry in &timeline {
        if let Some(kind) = OutageKind::of_event_kind(entry.step) {
            describe(notification, &DeliveryReport::Blocked(kind.obstacle(), entry.detail.clone()));
        }
    }
    let mut reports = gateway.store.reports(&mail.id).await?;
    reports.dedup_by(|one, other| one.recurs() && one.kind() == other.kind());
    reports.extend(mail.bounce.clone().map(DeliveryReport::FailedLate));
    let has_reached_recipient_server =
        reports.iter().any(|report| matches!(report, DeliveryReport::Accepted { is_recipients: true, .. }));
    for report in &reports {
        match report {
            DeliveryReport::FailedLate(reason) => {
                notification.add_paragraph("report-never-arrived");
                notification.quote_server_reply(reason);
            }
            DeliveryReport::Delayed(_) | DeliveryReport::ProviderRefused(_)
                if has_reached_recipient_server => {}
            DeliveryReport::Delayed(reason)
            | DeliveryReport::ProviderRefused(reason)
            | DeliveryReport::Held(reason)
            | DeliveryReport::BranchFailed { reason, .. } => {
                notification.add_paragraph("report-may-not-have-arrived");
                notification.quote_server_reply(reason);
            }
            _ if report.is_about_outage() => {}
            DeliveryReport::Blocked(Obstacle::Undecidable, _) => {
                notification.add_paragraph("report-was-undecidable")
            }
            DeliveryReport::CertificateRejected => notification.add_paragraph("report-could-not-answer"),
            DeliveryReport::ConfirmerFailed
            | DeliveryReport::Blocked(..)
            | DeliveryReport::ReminderFailed(_) => describe(notification, report),
            _ => {}
        }
    }
    Ok(())
}
