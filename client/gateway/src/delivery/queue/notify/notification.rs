//! Builds one notification to a sender, in the thread of the original mail.

use std::sync::Arc;

use fairpost_common::text::sanitized_line;
use sha2::{Digest as _, Sha256};
use tokio::task::spawn_blocking;

use crate::common::i18n::LocalizedTexts;
use crate::delivery::brand::Brand;
use crate::delivery::evidence;
use crate::delivery::gateway::Gateway;
use crate::delivery::message::{Attachment, Message, TextBlock};
use crate::model::{Mail, Purpose, SecondFactor, own_reasons, random_id, reference};
use crate::services::smtp::{self, Relay, ReturnPath};
use crate::storage::files::SpooledBuffer;

/// The length limit for a quoted reply of a mail server.
const MAX_QUOTE_CHARS: usize = 400;

pub(super) struct Notification<'n> {
    gateway: &'n Gateway,
    mail: &'n Mail,
    brand: Arc<Brand>,
    texts: LocalizedTexts,
    message: Message,
    has_certificate: bool,
    /// Whether its bounce is reported. That of a report is not, so that there is no loop.
    pub(super) reports_bounce: bool,
    /// Whether the mail's content is attached, so that there is a smaller form to fall back on.
    pub(super) has_content: bool,
}

impl<'n> Notification<'n> {
    /// `topic` distinguishes it from the mail's other notifications. `outcome` is the id of the text that begins its
    /// subject.
    pub(super) fn new(gateway: &'n Gateway, mail: &'n Mail, topic: &str, outcome: &str) -> Self {
        let ((brand, texts), domain) =
            (gateway.brand_and_texts(mail.customer(), mail.sender_language()), &gateway.config.domain);
        let subject =
            if mail.subject.is_empty() { texts.get("read-no-subject") } else { mail.subject.clone() };
        let subject =
            texts.format("notify-subject", &[("outcome", &texts.get(outcome)), ("subject", &subject)]);
        // The mail's id is hashed, since it is the secret in the bounce address and replies quote a Message-ID.
        let digest = hex::encode(Sha256::digest(format!("Notice of {topic} for {}", mail.id)));
        let mut message = Message {
            trace_fields: Vec::new(),
            from: (texts.get("service-name"), format!("receipts@{domain}")),
            to: mail.sender.clone(),
            title: sanitized_line(&subject, MAX_QUOTE_CHARS),
            subject,
            date: fairpost::now(),
            id: format!("{}@{domain}", digest.get(..32).unwrap_or_default()),
            extra_fields: vec![("Auto-Submitted", "auto-replied".to_owned())],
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
            has_content: false,
            reports_bounce: true,
        }
    }

    pub(super) fn add_paragraph(&mut self, text_id: &str) {
        self.message.blocks.push(TextBlock::Paragraph(self.format_text(text_id, None)));
    }

    /// Adds a paragraph with one extra variable, whose value is untrusted.
    pub(super) fn add_paragraph_with(&mut self, text_id: &str, variable: &str, value: &str) {
        let value = sanitized_line(value, MAX_QUOTE_CHARS);
        self.message.blocks.push(TextBlock::Paragraph(self.format_text(text_id, Some((variable, &value)))));
    }

    /// Adds the outcome's text, and a warning if the recipient's answer is missing from the provider's records.
    pub(super) async fn add_outcome(&mut self, text_id: &str) -> anyhow::Result<()> {
        self.add_paragraph(text_id);
        if Box::pin(evidence::is_answer_unrecorded(self.gateway, self.mail)).await? {
            self.add_paragraph("notify-unrecorded");
        }
        Ok(())
    }

    /// A reason of the gateway's own is not passed off as a server's reply.
    pub(super) fn quote_server_reply(&mut self, reason: &str) {
        match own_reasons::translate(&self.texts, reason) {
            Some(_) => self.add_details(reason),
            None => self.add_paragraph_with("notify-reason", "reason", reason),
        }
    }

    pub(super) fn show_passphrase_and_warnings(&mut self) {
        let options = &self.mail.options;
        if let Some(SecondFactor::Passphrase { passphrase, is_generated: true }) = &options.factor {
            let label = self.format_text("notify-passphrase", None);
            self.message.blocks.push(TextBlock::Code { label, code: passphrase.clone() });
        }
        if options.is_name_dropped {
            self.add_paragraph("notify-name-dropped");
        }
        options.warnings.iter().for_each(|warning| self.add_paragraph(warning.text_id()));
        let empty_attachments = options.empty_attachments();
        if !empty_attachments.is_empty() {
            self.add_paragraph_with("notify-empty-attachment", "files", &empty_attachments.join(", "));
        }
        if !options.invalid_pdfs.is_empty() {
            self.add_paragraph_with("notify-invalid-pdf", "files", &options.invalid_pdfs.join(", "));
        }
    }

    /// Says how long the gateway keeps the letter of a mail that was not accepted.
    pub(super) fn add_retention_notice(&mut self) {
        let config = &self.gateway.config;
        let has_portal = config.portal_url_for(&self.mail.sender).is_some();
        let date = self.texts.last_whole_day(self.message.date, config.opening_kept_until(self.mail));
        self.add_paragraph_with(
            if has_portal { "notify-letter-kept" } else { "notify-opening-kept" },
            "date",
            &date,
        );
    }

    /// Says when an undecidable mail loses its content.
    pub(super) fn add_deletion_warning(&mut self) {
        let content_kept_until = self.gateway.config.content_kept_until(self.mail).max(self.message.date);
        self.add_paragraph_with("report-undecidable-save", "date", &self.texts.date(content_kept_until));
    }

    pub(super) fn add_outage(&mut self, text_id: &str, outage: &crate::model::Outage) {
        let period = format!("{} – {}", self.texts.date(outage.began), self.texts.date(outage.ended));
        self.add_paragraph_with(text_id, "period", &period);
        self.add_details(&outage.reason);
    }

    pub(super) fn add_details(&mut self, reason: &str) {
        if !reason.is_empty() {
            let translation = own_reasons::translate(&self.texts, reason);
            self.add_paragraph_with("notify-details", "reason", translation.as_deref().unwrap_or(reason));
        }
    }

    pub(super) fn attach(&mut self, name: &str, media_type: &'static str, content: SpooledBuffer) {
        // Without `keep_references` the names stay fixed, since programs may select attachments by them.
        let name = match self.gateway.config.evidence.keep_references {
            true => reference::file_name(self.mail, name),
            false => name.to_owned(),
        };
        self.message.attachments.push(Attachment::File { name, media_type, content });
    }

    pub(super) fn attach_certificate(&mut self, explanation_id: &str, name: &str, pdf: SpooledBuffer) {
        self.add_paragraph(explanation_id);
        self.attach(name, "application/pdf", pdf);
        self.has_certificate = true;
    }

    pub(super) fn attach_mail(&mut self, mail: Vec<u8>) {
        self.message.attachments.push(Attachment::Mail(mail));
    }

    /// Adds the links and the footer, and submits the notification. The inner result is Postfix's response.
    pub(super) async fn send(self, relay: &Relay) -> anyhow::Result<Result<(), smtp::Error>> {
        let Self { gateway, mail, brand, texts, mut message, has_certificate, reports_bounce, .. } = self;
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
        let from = if reports_bounce {
            let return_path_id = random_id();
            gateway
                .store
                .add_return_path(&return_path_id, &mail.exchange, Purpose::SenderNotification)
                .await?;
            Some(ReturnPath::Invitation(return_path_id).address(&gateway.config))
        } else {
            // Mail services refuse the null sender.
            gateway.config.relay.host.as_ref().map(|_| ReturnPath::Ignored.address(&gateway.config))
        };
        message.blocks.push(TextBlock::Note(texts.get("notify-footer")));
        let rendered = spawn_blocking(move || message.write(&brand, &texts)).await??;
        Ok(relay.send_for_customer(&mail.sender, from.as_deref(), &mail.sender, rendered).await)
    }

    fn format_text(&self, text_id: &str, extra_variable: Option<(&str, &str)>) -> String {
        let (mail, texts) = (self.mail, &self.texts);
        let (until, decided) =
            (texts.date(mail.expires), texts.date(mail.decided.unwrap_or(self.message.date)));
        let mut variables = vec![
            ("recipient", mail.recipient.as_str()),
            ("until", &until),
            ("decided", &decided),
            ("domain", &self.gateway.config.domain),
            ("exchange", mail.exchange.as_str()),
        ];
        variables.extend(extra_variable);
        texts.format(text_id, &variables)
    }
}
