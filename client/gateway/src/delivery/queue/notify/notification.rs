//! Builds one notification to a sender, in the thread of the original mail.

use std::sync::Arc;

use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;

use crate::common::i18n::LocalizedTexts;
use crate::delivery::brand::Brand;
use crate::delivery::evidence;
use crate::delivery::gateway::Gateway;
use crate::delivery::message::{Attachment, Message, TextBlock};
use crate::model::{Mail, Purpose, SecondFactor, Stage, display_line, random_id, reference};
use crate::services::smtp::{self, Relay, ReturnPath};
use crate::storage::files::SpooledBuffer;

/// The most characters that are quoted of a mail server's words.
const MAX_QUOTE_CHARS: usize = 400;

pub(super) struct Notification<'n> {
    gateway: &'n Gateway,
    mail: &'n Mail,
    brand: Arc<Brand>,
    texts: LocalizedTexts,
    message: Message,
    has_certificate: bool,
    /// Whether the opening is attached, alone or in a certificate.
    pub(super) has_opening: bool,
    /// Whether its bounce is reported. That of a report is not, so that there is no loop.
    pub(super) is_tracked: bool,
    /// Whether the mail's content is attached, so that there is a smaller form to fall back on.
    pub(super) has_content: bool,
}

impl<'n> Notification<'n> {
    /// `topic` distinguishes it from the mail's other notifications. `outcome` is the id of the text that begins its
    /// subject.
    pub(super) fn new(gateway: &'n Gateway, mail: &'n Mail, topic: &str, outcome: &str) -> Self {
        let ((brand, texts), domain) =
            (gateway.presentation(mail.customer(), mail.sender_language()), &gateway.config.domain);
        let subject =
            if mail.subject.is_empty() { texts.get("read-no-subject") } else { mail.subject.clone() };
        let subject =
            texts.format("notify-subject", &[("outcome", &texts.get(outcome)), ("subject", &subject)]);
        // Not the mail's id, which is in the address for bounces: replies quote a Message-ID.
        let digest = hex::encode(Sha256::digest(format!("Notice of {topic} for {}", mail.id)));
        let mut message = Message {
            trace: Vec::new(),
            from: (texts.get("service-name"), format!("receipts@{domain}")),
            to: mail.sender.clone(),
            title: display_line(&subject, MAX_QUOTE_CHARS),
            subject,
            date: fairpost::now(),
            id: format!("{}@{domain}", digest.get(..32).unwrap_or_default()),
            fields: vec![("Auto-Submitted", "auto-replied".to_owned())],
            blocks: Vec::new(),
            attachments: Vec::new(),
        };
        message.in_reply_to(&mail.message_id);
        Self {
            gateway,
            mail,
            brand,
            texts,
            message,
            has_certificate: false,
            has_opening: false,
            has_content: false,
            is_tracked: true,
        }
    }

    pub(super) fn say(&mut self, id: &str) {
        self.message.blocks.push(TextBlock::Paragraph(self.text(id, None)));
    }

    /// Adds a paragraph with one extra variable, whose value is untrusted.
    pub(super) fn say_with(&mut self, id: &str, variable: &str, value: &str) {
        let value = display_line(value, MAX_QUOTE_CHARS);
        self.message.blocks.push(TextBlock::Paragraph(self.text(id, Some((variable, &value)))));
    }

    /// Says the text with this id, and whether the recipient's answer is missing from the provider's records.
    pub(super) async fn state_outcome(&mut self, id: &str) -> anyhow::Result<()> {
        self.say(id);
        if Box::pin(evidence::is_answer_unrecorded(self.gateway, self.mail)).await? {
            self.say("notify-unrecorded");
        }
        Ok(())
    }

    /// Quotes a mail server.
    pub(super) fn quote(&mut self, reason: &str) {
        self.say_with("notify-reason", "reason", reason);
    }

    pub(super) fn show_passphrase_and_warnings(&mut self) {
        let options = &self.mail.options;
        if let Some(SecondFactor::Passphrase { passphrase, is_generated: true }) = &options.factor {
            let label = self.text("notify-passphrase", None);
            self.message.blocks.push(TextBlock::Code { label, code: passphrase.clone() });
        }
        if options.is_name_dropped {
            self.say("notify-name-dropped");
        }
        options.warnings.iter().for_each(|warning| self.say(warning.text_id()));
        let empty = options.empty_attachments();
        if !empty.is_empty() {
            self.say_with("notify-empty-attachment", "files", &empty.join(", "));
        }
        if !options.invalid_pdfs.is_empty() {
            self.say_with("notify-invalid-pdf", "files", &options.invalid_pdfs.join(", "));
        }
    }

    /// Says how long the gateway keeps the opening.
    pub(super) fn state_retention(&mut self) {
        let mut mail = self.mail.clone();
        mail.options.opening.is_unmailed &= !self.has_opening;
        let config = &self.gateway.config;
        let has_failed = mail.stage.is_end() && mail.stage != Stage::Accepted;
        let has_portal = config.portal_url_for(&mail.sender).is_some();
        match config
            .opening_kept_until(&mail)
            .or_else(|| has_failed.then(|| config.content_kept_until(&mail)))
        {
            Some(until) if until <= self.message.date => self.say("notify-opening-only-copy"),
            Some(until) => {
                let id = if has_failed && has_portal { "notify-letter-kept" } else { "notify-opening-kept" };
                self.say_with(id, "date", &self.texts.last_whole_day(self.message.date, until));
            }
            None if !mail.stage.is_end() => self.say("notify-opening-kept-outcome"),
            None => {}
        }
    }

    /// Says when an undecidable mail loses its content.
    pub(super) fn ask_to_save(&mut self, has_opening: bool) {
        let config = &self.gateway.config;
        let end = config.content_kept_until(self.mail).max(self.message.date);
        self.say_with("report-undecidable-save", "date", &self.texts.date(end));
        if let Some(until) =
            config.opening_kept_until(self.mail).filter(|until| has_opening && self.message.date < *until)
        {
            self.say_with("report-undecidable-opening", "date", &self.texts.date(until));
        }
    }

    pub(super) fn state_outage(&mut self, id: &str, outage: &crate::model::Outage) {
        let period = format!("{} – {}", self.texts.date(outage.began), self.texts.date(outage.ended));
        self.say_with(id, "period", &period);
        self.give_details(&outage.reason);
    }

    pub(super) fn give_details(&mut self, reason: &str) {
        if !reason.is_empty() {
            self.say_with("notify-details", "reason", reason);
        }
    }

    pub(super) fn attach(&mut self, name: &'static str, media_type: &'static str, content: SpooledBuffer) {
        // In a set-up without that setting, programs may pick attachments by their fixed names.
        let name = match self.gateway.config.evidence.keep_references {
            true => reference::file_name(self.mail, name),
            false => name.to_owned(),
        };
        self.message.attachments.push(Attachment::File { name, media_type, content });
    }

    pub(super) fn attach_certificate(&mut self, explanation: &str, name: &'static str, pdf: SpooledBuffer) {
        self.say(explanation);
        self.attach(name, "application/pdf", pdf);
        self.has_certificate = true;
    }

    pub(super) fn attach_mail(&mut self, mail: Vec<u8>) {
        self.message.attachments.push(Attachment::Mail(mail));
    }

    /// The inner result is Postfix's answer.
    pub(super) async fn send(self, relay: &Relay) -> anyhow::Result<Result<(), smtp::Error>> {
        let Self {
            gateway, mail, brand, texts, mut message, has_certificate, has_opening, is_tracked, ..
        } = self;
        if let Some(reference) = &mail.options.reference {
            message.blocks.push(TextBlock::Facts(vec![(texts.get("portal-reference"), reference.clone())]));
        }
        if let Some(url) = gateway.config.verification_page().filter(|_| has_certificate) {
            let (label, introduction) = (texts.get("notify-verify-button"), texts.get("notify-verify"));
            message.blocks.push(TextBlock::Link { label, introduction, url });
        }
        if let Some(url) = gateway.config.portal_mail_url(mail) {
            let label = texts.get("notify-portal-button");
            let introduction =
                texts.get(if mail.awaits_recipient() { "notify-portal" } else { "notify-portal-ended" });
            message.blocks.push(TextBlock::Link { label, introduction, url });
        }
        let from = if is_tracked {
            let id = random_id();
            gateway.store.add_return_path(&id, &mail.exchange, Purpose::Notification).await?;
            Some(ReturnPath::Invitation(id).address(&gateway.config))
        } else {
            // Mail services refuse the null sender.
            gateway.config.relay.host.as_ref().map(|_| ReturnPath::Ignored.address(&gateway.config))
        };
        message.blocks.push(TextBlock::Note(texts.get("notify-footer")));
        let written = spawn_blocking(move || message.write(&brand, &texts)).await??;
        let sent = relay.send_for(&mail.sender, from.as_deref(), &mail.sender, written).await;
        if sent.is_ok() && has_opening {
            gateway.store.mark_opening_mailed(&mail.id).await?;
        }
        Ok(sent)
    }

    fn text(&self, id: &str, more: Option<(&str, &str)>) -> String {
        let (mail, texts) = (self.mail, &self.texts);
        let (until, decided) =
            (texts.date(mail.expires), texts.date(mail.decided.unwrap_or(self.message.date)));
        let mut variables = vec![
            ("recipient", mail.recipient.as_str()),
            ("until", &until),
            ("decided", &decided),
            ("domain", &self.gateway.config.domain),
            ("exchange", &mail.exchange),
        ];
        variables.extend(more);
        texts.format(id, &variables)
    }
}
