//! Chooses the evidence that fits into a notification, and says what else the sender needs.

use fairpost::content_proof;

use super::notification::Notification;
use crate::config::{MAX_ATTACHED_BYTES, MAX_BYTES};
use crate::delivery::evidence;
use crate::delivery::gateway::Gateway;
use crate::model::custody::{MailFile, Reader};
use crate::model::{Mail, Stage};

/// The bytes reserved for a notification's text, HTML and logo.
const TEXT_RESERVE_BYTES: u64 = 160_000;
const CERTIFICATE_FILE: &str = "certificate.pdf";

/// Attaches the full certificate if it fits, and otherwise one without the letter. `explanation_id` replaces the usual
/// text about it.
pub(super) async fn attach_certificate(
    gateway: &Gateway,
    mail: &Mail,
    notification: &mut Notification<'_>,
    explanation_id: Option<&str>,
    omit_content: bool,
) -> anyhow::Result<()> {
    let is_accepted = mail.stage == Stage::Accepted;
    let files = gateway.store.mail_files(&mail.exchange, Reader::Sender).await?;
    let sealed = if is_accepted { files.read_usable(MailFile::Sealed).await? } else { None };
    let is_too_large_to_embed = sealed.as_ref().is_some_and(|sealed| !evidence::can_embed(sealed));
    let usual_text_id = super::final_text_ids(mail.stage).1;
    let (full_text_id, reduced_text_id) = match (is_accepted, &sealed) {
        (false, _) => (usual_text_id, usual_text_id),
        (true, None) => ("notify-certificate", "notify-certificate"),
        (true, Some(_)) if is_too_large_to_embed => ("notify-certificate-large", "notify-certificate-large"),
        (true, Some(_)) => (usual_text_id, "notify-certificate-without-mail"),
    };
    // Base64 turns 57 bytes into a line of 78.
    let fits = |size: u64| size / 57 * 78 + TEXT_RESERVE_BYTES <= gateway.config.receipts.max_bytes as u64;
    let full = if omit_content { None } else { evidence::certificate(gateway, mail, Reader::Sender).await? };
    let full = full.filter(|certificate| certificate.pdf.size().is_ok_and(fits));
    let discloses_letter = full.as_ref().is_some_and(|certificate| certificate.discloses_letter);
    if let Some(certificate) = full {
        let name = certificate.file_name(CERTIFICATE_FILE);
        notification.attach_certificate(explanation_id.unwrap_or(full_text_id), &name, certificate.pdf);
        notification.has_content = true;
    } else if let Some(pdf) = evidence::certificate_without_mail(gateway, mail).await? {
        notification.attach_certificate(explanation_id.unwrap_or(reduced_text_id), CERTIFICATE_FILE, pdf);
    }
    if is_too_large_to_embed {
        let days = gateway.config.content_days(mail).to_string();
        notification.add_paragraph_with("notify-sealed-kept", "days", &days);
    }
    if is_accepted || mail.is_archived {
        return Ok(());
    }
    let is_kept = fairpost::now() < gateway.config.opening_kept_until(mail);
    if discloses_letter {
        notification.add_paragraph("notify-certificate-discloses");
    } else if !attach_opening(gateway, mail, notification, omit_content).await? {
        notification.add_paragraph(if is_kept {
            "notify-opening-fetch"
        } else {
            "notify-content-in-posting"
        });
    }
    if is_kept {
        notification.add_retention_notice();
    }
    Ok(())
}

/// Attaches the mail's opening, unless it is missing or larger than any mail that comes by SMTP, whose sender may have
/// no other access. `receipts.max_bytes` does not apply: the opening is no larger than the invitation was.
pub(super) async fn attach_opening(
    gateway: &Gateway,
    mail: &Mail,
    notification: &mut Notification<'_>,
    omit_content: bool,
) -> anyhow::Result<bool> {
    let max_bytes = gateway.config.max_smtp_bytes().saturating_add(MAX_ATTACHED_BYTES - MAX_BYTES);
    let files = gateway.store.mail_files(&mail.exchange, Reader::Sender).await?;
    let opening = if omit_content { None } else { files.read_intact(MailFile::Opening).await? };
    let Some(opening) = opening.filter(|file| file.size().is_ok_and(|size| size <= max_bytes)) else {
        return Ok(false);
    };
    notification.add_paragraph("notify-opening-file");
    let name = evidence::letter_file_name(mail, content_proof::FILE_NAME);
    notification.attach(&name, content_proof::MEDIA_TYPE, opening);
    notification.has_content = true;
    Ok(true)
}
