//! Mails that customers submit to be certified.

use fairpost::{Address, address};

use super::reply::Reply;
use crate::Gateway;
use crate::certify_mail::{SmtpStatus, SubmissionRejection, SubmittedMail, certify};
use crate::config::Config;
use crate::files::SpooledBuffer;

/// Certifies a mail for one recipient, and returns the reply to Postfix.
pub(super) async fn take(gateway: &Gateway, from: &str, to: &str, mail: SpooledBuffer) -> Reply {
    let (sender, recipient) = match people(&gateway.config, from, to) {
        Ok(people) => people,
        Err(refusal) => return refusal.into(),
    };
    let original = SubmittedMail::new(sender, recipient, mail);
    match certify(gateway, original).await {
        Ok(mail) => Reply::new(250, "2.0.0", format!("certified as {}", mail.id)),
        Err(refusal) => refusal.into(),
    }
}

/// Checks whether the envelope allows the mail to be certified, before its content is received.
pub(super) fn check_envelope(config: &Config, from: &str, to: &str) -> Result<(), Reply> {
    Ok(people(config, from, to).map(|_| ())?)
}

fn people(config: &Config, from: &str, to: &str) -> Result<(Address, Address), SubmissionRejection> {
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
    fn from(refusal: SubmissionRejection) -> Self {
        let SmtpStatus { code, enhanced } = refusal.status();
        if let SubmissionRejection::Later(error) = &refusal {
            tracing::error!("temporarily failed to process a submitted certified mail: {error:#}");
        }
        Self::new(code, enhanced, refusal.to_string())
    }
}
