//! The mails that the gateway writes itself: one layout, as text and as HTML, with attachments that are streamed.
//!
//! No text can inject a header field or an HTML element (test `hostile_text_adds_no_header_or_element`).

mod layout;
mod recipient_invitation;
#[cfg(test)]
mod tests;

use std::io::{self, BufWriter, Read as _, Seek as _, Write};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fairpost::{Address, Timestamp};
use fairpost_common::text::sanitized_line;
use mail_builder::headers::Header;
use mail_builder::headers::address::Address as Mailbox;
use mail_builder::headers::content_type::ContentType;
use mail_builder::headers::date::Date;
use mail_builder::mime::MimePart;
use percent_encoding::{CONTROLS, utf8_percent_encode};
use sha2::{Digest as _, Sha256};

use crate::common::i18n::LocalizedTexts;
use crate::config::Config;
use crate::delivery::brand::Brand;
use crate::delivery::header_text;
use crate::model::{Exchange, reference};
use crate::storage::files::SpooledBuffer;
pub(crate) use layout::TextBlock;
pub(crate) use recipient_invitation::{PICKUP_AT_SENDER, RecipientInvitationMail, factor_notice};

const BOUNDARY_PREFIX: &str = "=_gateway_";
const MAX_SUBJECT_CHARS: usize = 400;
/// The input bytes per line of base64 (RFC 2045 §6.8).
const LINE_BYTES: usize = 57;
/// The longest line that a mail may have (RFC 5322 §2.1.1).
const MAX_LINE: usize = 998;

/// A mail to be written.
pub(crate) struct Message {
    /// Trace fields for the top of the header, with their line endings.
    pub(crate) trace_fields: Vec<u8>,
    /// Display name, which may be empty, and address.
    pub(crate) from: (String, String),
    pub(crate) to: Address,
    pub(crate) subject: String,
    pub(crate) date: Timestamp,
    /// The Message-ID, without angle brackets.
    pub(crate) id: String,
    /// Additional header fields. Their values are ASCII, and control characters are removed.
    pub(crate) extra_fields: Vec<(&'static str, String)>,
    pub(crate) title: String,
    pub(crate) blocks: Vec<TextBlock>,
    pub(crate) attachments: Vec<Attachment>,
}

pub(crate) enum Attachment {
    File {
        /// Of letters, digits, dots, hyphens and underscores.
        name: String,
        media_type: &'static str,
        content: SpooledBuffer,
    },
    /// A mail that was sent to a return path.
    Mail(Vec<u8>),
}

impl Message {
    /// A notification that is not about a single mail. `id` is the start of its Message-ID.
    pub(crate) fn to_customer(
        config: &Config,
        texts: &LocalizedTexts,
        to: &Address,
        subject: String,
        id: &str,
        mut blocks: Vec<TextBlock>,
    ) -> Self {
        blocks.push(TextBlock::Note(texts.get("notify-footer")));
        Self {
            trace_fields: Vec::new(),
            from: (texts.get("service-name"), format!("receipts@{}", config.domain)),
            to: to.clone(),
            title: subject.clone(),
            subject,
            date: fairpost::now(),
            id: format!("{id:.32}@{}", config.domain),
            extra_fields: vec![("Auto-Submitted", "auto-generated".to_owned())],
            blocks,
            attachments: Vec::new(),
        }
    }

    /// Adds the certified mail's reference number to this message's subject and to its table of facts.
    pub(crate) fn with_mail_number(mut self, texts: &LocalizedTexts, exchange: &Exchange) -> Self {
        self.subject = subject_with_number(texts, &self.subject, exchange);
        let fact = number_fact(texts, exchange);
        match self.blocks.iter_mut().find(|block| matches!(block, TextBlock::Facts(_))) {
            Some(TextBlock::Facts(facts)) if facts.contains(&fact) => {}
            Some(TextBlock::Facts(facts)) => facts.push(fact),
            _ => self.blocks.insert(self.blocks.len().min(1), TextBlock::Facts(vec![fact])),
        }
        self
    }

    /// Threads it as a reply to this Message-ID, if that is valid in a header field.
    pub(crate) fn in_reply_to(&mut self, message_id: &str) {
        let id = message_id.trim().strip_prefix('<').and_then(|id| id.strip_suffix('>')).unwrap_or_default();
        if id.len() < 900
            && id.contains('@')
            && id.bytes().all(|byte| byte.is_ascii_graphic() && !b"<>".contains(&byte))
        {
            self.extra_fields.extend(["In-Reply-To", "References"].map(|name| (name, format!("<{id}>"))));
        }
    }

    /// Renders the whole mail into a buffer, positioned at its start. It blocks while attachments are copied.
    pub(crate) fn write(self, brand: &Brand, texts: &LocalizedTexts) -> io::Result<SpooledBuffer> {
        let mut head = self.trace_fields;
        let (name, address) = (sanitized_line(&self.from.0, MAX_SUBJECT_CHARS), self.from.1);
        write_field(
            &mut head,
            "From",
            &header_text::mailbox(Some(name).filter(|name| !name.is_empty()), address),
        );
        write_field(&mut head, "To", &Mailbox::new_address(None::<&str>, self.to.as_str()));
        write_field(
            &mut head,
            "Subject",
            &header_text::folded_subject(sanitized_line(&self.subject, MAX_SUBJECT_CHARS)),
        );
        write_field(&mut head, "Date", &Date::new(i64::try_from(self.date.seconds()).unwrap_or_default()));
        let standard_fields = [
            ("Message-ID", format!("<{}>", self.id)),
            ("Content-Language", texts.code().to_owned()),
            ("MIME-Version", "1.0".to_owned()),
        ];
        for (name, value) in self.extra_fields.into_iter().chain(standard_fields) {
            write!(head, "{name}: {}\r\n", value.replace(char::is_control, ""))?;
        }
        // Encoded text never contains `=_`. The suffix is derived from the Message-ID, so a retry has the same bytes.
        let digest = hex::encode(Sha256::digest(&self.id));
        let boundary = format!("{BOUNDARY_PREFIX}{}", digest.get(..24).unwrap_or_default());
        if !self.attachments.is_empty() {
            write!(
                head,
                "Content-Type: multipart/mixed;\r\n boundary=\"{boundary}\"\r\n\r\n--{boundary}\r\n"
            )?;
        }
        body(brand, texts, &self.title, &self.blocks, &boundary).write_part(&mut head);

        let mut mail = SpooledBuffer::new();
        let mut out = BufWriter::new(&mut mail);
        out.write_all(&head)?;
        let has_attachments = !self.attachments.is_empty();
        for attachment in self.attachments {
            write!(out, "\r\n--{boundary}\r\n")?;
            attachment.write(&mut out)?;
        }
        if has_attachments {
            write!(out, "\r\n--{boundary}--\r\n")?;
        }
        out.flush()?;
        drop(out);
        mail.rewind()?;
        Ok(mail)
    }
}

/// Appends the mail's reference number, so that mail clients don't thread different mails. The number is not shortened,
/// since it could then look like a one-time code, and not in the template, which a provider can replace.
fn subject_with_number(texts: &LocalizedTexts, subject: &str, exchange: &Exchange) -> String {
    let (label, number) = number_fact(texts, exchange);
    format!("{subject} - {label} {number}")
}

/// The label and value of a mail's reference number, for [`TextBlock::Facts`].
pub(crate) fn number_fact(texts: &LocalizedTexts, exchange: &Exchange) -> (String, String) {
    (texts.get("label-number"), reference::mail_number(exchange).to_owned())
}

fn write_field(head: &mut Vec<u8>, name: &str, value: &impl Header) {
    head.extend(format!("{name}: ").bytes());
    value.write_header(head, name.len() + 2);
}

/// Text and HTML. The logo is embedded, so that displaying it makes no remote request.
fn body<'b>(
    brand: &'b Brand,
    texts: &LocalizedTexts,
    title: &str,
    blocks: &[TextBlock],
    outer_boundary: &str,
) -> MimePart<'b> {
    // No boundary may begin with another one (RFC 2046 §5.1.1).
    let multipart = |kind: &'static str| {
        ContentType::new(format!("multipart/{kind}")).attribute("boundary", format!("{kind}{outer_boundary}"))
    };
    let mut html = MimePart::new("text/html", layout::html(brand, texts, title, blocks));
    if let Some(logo) = &brand.displayed_organization().logo {
        let logo = MimePart::new(logo.media_type(), logo.bytes()).inline().cid(layout::LOGO_ID);
        html = MimePart::new(multipart("related").attribute("type", "text/html"), vec![html, logo]);
    }
    MimePart::new(
        multipart("alternative"),
        vec![MimePart::new("text/plain", layout::text(brand, texts, blocks)), html],
    )
}

impl Attachment {
    fn write(self, out: &mut impl Write) -> io::Result<()> {
        let mut write_header = |name: &str, media_type: &str, encoding: &str| {
            // RFC 2231
            let value = match name.is_ascii() {
                true => format!("=\"{name}\""),
                false => format!("*=UTF-8''{}", utf8_percent_encode(name, CONTROLS)),
            };
            write!(
                out,
                "Content-Type: {media_type};\r\n name{value}\r\nContent-Transfer-Encoding: {encoding}\r\n\
                 Content-Disposition: attachment; filename{value}\r\n\r\n"
            )
        };
        let mut content = match self {
            Self::File { name, media_type, content } => {
                write_header(&name, media_type, "base64").map(|()| content)?
            }
            Self::Mail(mail)
                if is_7bit(&mail)
                    && fairpost_mime::mime::find(&mail, BOUNDARY_PREFIX.as_bytes()).is_none() =>
            {
                write_header("report.eml", "message/rfc822", "7bit")?;
                return out.write_all(&mail);
            }
            // message/rfc822 may not be in base64 (RFC 2046 §5.2.1). Mail programs know the file by its name.
            Self::Mail(mail) => {
                write_header("report.eml", "application/octet-stream", "base64").map(|()| mail.into())?
            }
        };
        let mut chunk = Vec::new();
        while (&mut content).take(512 * LINE_BYTES as u64).read_to_end(&mut chunk)? > 0 {
            for line in BASE64_STANDARD.encode(&chunk).as_bytes().chunks(LINE_BYTES / 3 * 4) {
                out.write_all(line)?;
                out.write_all(b"\r\n")?;
            }
            chunk.clear();
        }
        Ok(())
    }
}

fn is_7bit(mail: &[u8]) -> bool {
    let is_plain = |line: &[u8]| {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        line.len() <= MAX_LINE && line.iter().all(|byte| matches!(byte, b'\t' | b' '..=b'~'))
    };
    mail.split(|byte| *byte == b'\n').all(is_plain)
}
