//! Notifications to a mail's sender.
//!
//! # Guarantees
//!
//! - A notification is retried until Postfix accepts it, whatever Postfix answers.
//! - It has the null sender and is marked as automatic, so that no machine answers it. A repeat has the same
//!   Message-ID (test `a_repeated_notice_is_recognised`).
//! - Subjects, addresses and mail servers' words stay text (test `hostile_words_stay_text`).
//! - An outsider's mail is passed on only as an attachment, and through the port that signs nothing if there is one.

mod message;
mod report_texts;
mod texts;

use super::certificate::{self, Attached};
use crate::model::{Mail, Progress, Report, Stage};
use crate::{Gateway, smtp};
use message::{Attachment, Notification};
use texts::{Certificate, Facts};

/// Tells the sender that the mail has reached this stage, with the certificate if it is an end.
pub(super) async fn stage(gateway: &Gateway, mail: Mail, stage: Stage) -> anyhow::Result<Progress> {
    let (domain, language) = (&gateway.config.domain, gateway.config.language_or_default(&mail.language));
    // An expired mail is not the recipient's choice if he may never have seen it.
    let mut causes =
        if stage == Stage::Expired { gateway.store.reports(&mail.id).await? } else { Vec::new() };
    if stage == Stage::Expired && !mail.detail.is_empty() {
        causes.push(Report::FailedLate(mail.detail.clone()));
    }
    let mut max_bytes = gateway.config.receipts.max_bytes;
    loop {
        let attached = if stage.is_end() {
            certificate::for_notification(gateway, &mail, max_bytes).await?
        } else {
            None
        };
        let (certificate, attachment, _room) = match attached {
            Some(Attached { pdf, is_whole, room }) => {
                let certificate = if is_whole { Certificate::Whole } else { Certificate::WithoutMail };
                (certificate, Some(Attachment::Certificate(pdf)), Some(room))
            }
            None => (Certificate::None, None, None),
        };
        let now = fairpost::now();
        let mut paragraphs = texts::paragraphs(&Facts::new(&mail, stage, language, domain, certificate, now));
        let causes = causes.iter().filter_map(|cause| report_texts::cause_of_expiry(cause, language));
        paragraphs.splice(1..1, causes);
        let notification =
            Notification { mail: &mail, topic: stage.name(), domain, language, paragraphs, attachment, now };
        match gateway.relay.send(None, &mail.sender, notification.write()?).await {
            // Postfix may accept less than the configuration says.
            Err(smtp::Error::Permanent(_)) if certificate == Certificate::Whole => max_bytes = 0,
            sent => return Ok(sent.map(|()| Progress::Done)?),
        }
    }
}

/// Passes the report with this id on to the sender.
pub(super) async fn report(gateway: &Gateway, mail: Mail, id: &str) -> anyhow::Result<Progress> {
    let Some((report, original)) = gateway.store.report(&mail.id, id).await? else {
        return Ok(Progress::Done);
    };
    let (domain, language) = (&gateway.config.domain, gateway.config.language_or_default(&mail.language));
    let is_unsigned = original.is_some() && gateway.config.has_unsigned_relay();
    let relay = if is_unsigned { &gateway.inbound_relay } else { &gateway.relay };
    let (paragraphs, attachment) =
        (report_texts::paragraphs(&report, &mail, language), original.map(Attachment::Mail));
    let notification = Notification {
        mail: &mail,
        topic: id,
        domain,
        language,
        paragraphs,
        attachment,
        now: fairpost::now(),
    };
    relay.send(None, &mail.sender, notification.write()?).await?;
    Ok(Progress::Done)
}
