//! What a recipient receives: the invitation with the sealed mail, and reminders.

use fairpost::{Address, Timestamp};

use super::{Attachment, Message, TextBlock, subject_with_number};
use crate::common::i18n::LocalizedTexts;
use crate::config::Config;
use crate::model::{Exchange, MailOptions, SecondFactor, sender_label};
use crate::services::smtp::SEALED_MARKER_FIELD;
use crate::storage::files::SpooledBuffer;

/// The header field that tells the recipient's own gateway not to replace the link, because only the sender's gateway
/// has the key.
pub(crate) const PICKUP_AT_SENDER: &str = "Fairpost-Pickup";

/// The content of the invitation and of the reminders.
pub(crate) struct RecipientInvitationMail<'i> {
    pub(crate) config: &'i Config,
    pub(crate) texts: &'i LocalizedTexts,
    pub(crate) sender: &'i Address,
    pub(crate) recipient: &'i Address,
    pub(crate) options: &'i MailOptions,
    pub(crate) exchange: &'i Exchange,
    pub(crate) created: Timestamp,
    pub(crate) expires: Timestamp,
    /// The URL of the pickup page; `None` if the recipient's own provider or software opens the mail.
    pub(crate) pickup_url: Option<String>,
    /// The invitation's Message-ID, without brackets.
    pub(crate) id: String,
}

impl RecipientInvitationMail<'_> {
    pub(crate) fn message(&self, sealed: SpooledBuffer) -> Message {
        let texts = self.texts;
        let mut blocks = self.blocks("invitation-what");
        if self.pickup_url.is_some() {
            blocks.push(TextBlock::Note(texts.get("invitation-attachment")));
        } else {
            let (label, code) =
                (texts.get("invitation-program"), "fairpost show message.fairpost".to_owned());
            blocks.extend([
                TextBlock::Code { label, code },
                TextBlock::Paragraph(texts.get("invitation-late")),
            ]);
        }
        let sealed = Attachment::File {
            name: "message.fairpost".to_owned(),
            media_type: fairpost::internal::mail::MEDIA_TYPE,
            content: sealed,
        };
        Message {
            attachments: vec![sealed],
            ..self.build_message("invitation-subject", "look-title", blocks)
        }
    }

    /// The invitation without the sealed mail. It needs a `pickup_url`.
    pub(crate) fn link_only(&self) -> Message {
        let mut blocks = self.blocks("invitation-what");
        blocks.push(TextBlock::Note(self.texts.get("invitation-link-only")));
        self.build_message("invitation-subject", "look-title", blocks)
    }

    /// The reminder with this number. A repeat has the same Message-ID.
    pub(crate) fn reminder(&self, number: usize, now: Timestamp) -> Message {
        let mut blocks = self.blocks("reminder-what");
        if self.pickup_url.is_none() {
            let subject = subject_with_number(
                self.texts,
                &self.format_with_sender("invitation-subject"),
                self.exchange,
            );
            blocks
                .push(TextBlock::Paragraph(self.texts.format("reminder-earlier", &[("subject", &subject)])));
        }
        let (id, date) = (format!("reminder{number}.{}", self.id), now);
        let mut reminder =
            Message { id, date, ..self.build_message("reminder-subject", "reminder-title", blocks) };
        reminder.in_reply_to(&format!("<{}>", self.id));
        reminder.extra_fields.push(("Auto-Submitted", "auto-generated".to_owned()));
        reminder
    }

    fn build_message(&self, subject_id: &str, title_id: &str, blocks: Vec<TextBlock>) -> Message {
        let mut fields = vec![(SEALED_MARKER_FIELD, self.config.domain.clone())];
        fields.extend(self.options.reply_to.iter().map(|address| ("Reply-To", format!("<{address}>"))));
        fields.extend(self.options.needs_one_time_key().then(|| (PICKUP_AT_SENDER, "sender".to_owned())));
        Message {
            trace_fields: Vec::new(),
            from: (self.options.sender_name.clone(), self.sender.to_string()),
            to: self.recipient.clone(),
            subject: self.format_with_sender(subject_id),
            date: self.created,
            id: self.id.clone(),
            extra_fields: fields,
            title: self.texts.get(title_id),
            blocks,
            attachments: Vec::new(),
        }
        .with_mail_number(self.texts, self.exchange)
    }

    fn blocks(&self, introduction_id: &str) -> Vec<TextBlock> {
        let texts = self.texts;
        let facts = vec![
            (texts.get("label-from"), sender_label(self.sender, self.options)),
            (texts.get("label-to"), crate::common::idn::display_address(self.recipient.as_str())),
            (texts.get("label-until"), texts.date(self.expires)),
        ];
        let mut blocks =
            vec![TextBlock::Paragraph(self.format_with_sender(introduction_id)), TextBlock::Facts(facts)];
        // A recipient of several mails of one mailing is told which of them this is.
        if let Some([position, total]) = self.options.mailing.as_ref().and_then(|row| row.among) {
            let variables = [("number", &*position.to_string()), ("total", &total.to_string())];
            blocks.push(TextBlock::Paragraph(texts.format("invitation-among", &variables)));
        }
        if let Some(url) = self.pickup_url.clone() {
            blocks.push(TextBlock::Link {
                label: texts.get("invitation-button"),
                introduction: texts.get("invitation-page"),
                url,
            });
            let factor = self.options.factor.as_ref();
            blocks.extend(
                factor.map(|factor| {
                    TextBlock::Paragraph(factor_notice(self.config, texts, self.sender, factor))
                }),
            );
            blocks.extend(self.options.confirmer.as_ref().map(|name| {
                TextBlock::Paragraph(
                    texts.format("confirm-notice", &[("provider", self.config.confirmer_label(name))]),
                )
            }));
            blocks.push(TextBlock::Paragraph(format!(
                "{} {}",
                texts.get("invitation-looking"),
                texts.get("invitation-decline")
            )));
            blocks.push(TextBlock::Note(texts.get("invitation-safety")));
        }
        blocks
    }

    fn format_with_sender(&self, text_id: &str) -> String {
        self.texts.format(text_id, &[("sender", &sender_label(self.sender, self.options))])
    }
}

/// Tells the recipient which second factor is required.
pub(crate) fn factor_notice(
    config: &Config,
    texts: &LocalizedTexts,
    sender: &Address,
    factor: &SecondFactor,
) -> String {
    match factor {
        SecondFactor::Passphrase { .. } => texts.format("factor-passphrase", &[("sender", sender.as_str())]),
        SecondFactor::Sms { number } => texts.format(
            "factor-sms",
            &[("digits", number.get(number.len().saturating_sub(2)..).unwrap_or_default())],
        ),
        SecondFactor::Oidc { provider, .. } => texts.format(
            "factor-login",
            &[("service", config.oidc.get(provider).map_or(provider, |oidc| &oidc.label))],
        ),
    }
}
