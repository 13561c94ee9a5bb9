//! Mails that customers submit to be certified.

use fairpost::Address;
use fairpost::internal::address;

use super::bounce;
use super::reply::Reply;
use crate::config::Config;
use crate::delivery::certify_mail::mail_header::{self, MailHeader};
use crate::delivery::certify_mail::{
    MISSING_NUMBER_MESSAGE, SmtpStatus, SubmissionRejection, SubmittedMail, submit,
};
use crate::delivery::gateway::Gateway;
use crate::model::{Mail, Repetition, is_same};
use crate::storage::files::SpooledBuffer;

/// Certifies a mail for one recipient, and returns the reply to Postfix.
pub(super) async fn handle_mail(gateway: &Gateway, from: &str, to: &str, mut mail: SpooledBuffer) -> Reply {
    let config = &gateway.config;
    let (sender, recipient) = match parse_parties(config, from, to) {
        Ok(parties) => parties,
        Err(rejection) => return rejection.into(),
    };
    let untagged_sender = untagged_address(&sender).filter(|_| {
        let author = MailHeader::read(&mut mail).ok().flatten().and_then(|header| author(&header));
        author.is_some_and(|author| !is_same(&author, &sender))
    });
    if untagged_sender.is_some()
        && !config.submission.as_ref().is_some_and(|settings| settings.tagged_senders)
    {
        let text = format!(
            "a mail server rewrote the return path to {from}: ask your provider to set submission.tagged_senders"
        );
        return Reply::new(550, "5.7.1", text);
    }
    let (is_tagged, sender) = (untagged_sender.is_some(), untagged_sender.unwrap_or(sender));
    let rejection = match submit(gateway, SubmittedMail::new(sender.clone(), recipient, mail)).await {
        Ok((mail, repetition)) => return certified_reply(&mail, repetition),
        Err(rejection) => rejection,
    };
    let mut advice = String::new();
    if lacks_sms_number(&rejection) {
        advice +=
            ". Send the mail to this recipient alone, with the number in its subject: [SMS +44 7700 900123]";
    }
    match (&rejection, config.portal_url_for(&sender)) {
        (SubmissionRejection::Option { .. }, Some(url)) => {
            advice += &format!(". You can also send the mail at {url}/new")
        }
        (SubmissionRejection::From { .. }, _) if is_tagged => {
            advice += &format!(" (a mail server rewrote the return path to {from})")
        }
        _ => {}
    }
    let mut reply = Reply::from(rejection);
    reply.text += &advice;
    reply
}

/// The reply for a mail that is certified, now or earlier. Postfix logs it.
pub(super) fn certified_reply(mail: &Mail, repetition: Option<Repetition>) -> Reply {
    let suffix = match repetition {
        None => String::new(),
        Some(Repetition::Exact) => " earlier".to_owned(),
        Some(Repetition::Differs(options)) => format!(" earlier; ignored options: {}", options.join(", ")),
        Some(Repetition::NotCompared) => " earlier; its options were not compared".to_owned(),
    };
    Reply::new(250, "2.0.0", format!("certified as {}{suffix}", mail.id))
}

/// The address in From, which is not authenticated yet.
pub(super) fn author(header: &MailHeader) -> Option<Address> {
    address::read(mail_header::parse(&header.bytes())?.from()?.first()?.address()?).ok()
}

/// Whether the mail was refused for lack of a mobile number, which the sender can put in the subject.
pub(super) fn lacks_sms_number(rejection: &SubmissionRejection) -> bool {
    matches!(rejection, SubmissionRejection::Option { problem, .. } if problem.starts_with(MISSING_NUMBER_MESSAGE))
}

/// The mailbox behind a BATV tag or a subaddress. Postfix lets only that mailbox's login use one.
fn untagged_address(sender: &Address) -> Option<Address> {
    let (local, domain) = sender.as_str().rsplit_once('@')?;
    let batv = [("prvs=", "="), ("msprvs1=", "="), ("btv1==", "==")].into_iter().find_map(|(start, end)| {
        let (tag, mailbox) = local.strip_prefix(start)?.split_once(end)?;
        (!tag.is_empty() && !tag.contains('=')).then_some(mailbox)
    });
    let mailbox = batv.unwrap_or(local).split('+').next().filter(|mailbox| *mailbox != local)?;
    address::read(&format!("{mailbox}@{domain}")).ok()
}

/// Checks whether the envelope allows the mail to be certified, before its content is received.
pub(super) fn check_envelope(config: &Config, from: &str, to: &str) -> Result<(), Reply> {
    let lower = from.to_ascii_lowercase();
    if lower.starts_with("srs0=") || lower.starts_with("srs1=") || lower.contains("+srs=") {
        let text = "a forwarding server rewrote this mail's return path (SRS), so its sender is not authenticated: \
                    send it directly, or ask your administrator to exempt certified mail from the rewriting";
        return Err(Reply::new(550, "5.7.1", text));
    }
    let (_, recipient) = parse_parties(config, from, to)?;
    // Postfix routes anybody's mail for this domain here, with its login, also under a spelling that only folds to it.
    if bounce::is_for_gateway(config, recipient.as_str()) {
        return Err(Reply::new(550, "5.1.1", "no certified mail to the gateway itself"));
    }
    Ok(())
}

fn parse_parties(config: &Config, from: &str, to: &str) -> Result<(Address, Address), SubmissionRejection> {
    if from.is_empty() {
        return Err(SubmissionRejection::NoSender);
    }
    let sender = address::read(from).map_err(SubmissionRejection::Sender)?;
    if !config.is_customer(&sender) {
        return Err(SubmissionRejection::NoCustomer { sender });
    }
    Ok((sender, address::read(to).map_err(SubmissionRejection::Recipient)?))
}

impl From<SubmissionRejection> for Reply {
    /// Also logs the cause of `Later`, a temporary internal failure.
    fn from(rejection: SubmissionRejection) -> Self {
        let SmtpStatus { code, enhanced } = rejection.status();
        if let SubmissionRejection::Later(error) = &rejection {
            tracing::error!("temporarily failed to process a submitted certified mail: {error:#}");
        }
        Self::new(code, enhanced, rejection.to_string())
    }
}
