//! Composes a MIME message from the fields of a JSON request.
//!
//! # Guarantees
//!
//! - Users' text stays text: a line break in a subject, a name or a media type is refused, so that it adds no line to
//!   the header (`line_breaks_add_no_header_lines`).
//! - The same fields and the same [`StoredRandomSeedAndTime`] make the same bytes
//!   (`the_same_request_makes_the_same_mail`).

use std::collections::BTreeMap;
use std::io::{Seek as _, Write as _};

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use base64::prelude::BASE64_STANDARD;
use fairpost::Address;
use fairpost::spool::Spool;
use mail_builder::MessageBuilder;
use mail_builder::headers::address;
use mail_builder::headers::content_type::ContentType;
use mail_builder::headers::message_id::MessageId;
use mail_builder::mime::MimePart;
use serde::Deserialize;
use utoipa::ToSchema;

use super::error_response::Problem;
use super::idempotency::StoredRandomSeedAndTime;
use super::mail_options::SecondFactorRequest;
use crate::certify_mail::{RequestedOptions, WaivedAuthFactor};
use crate::model::{DelayAfterSubmission, domain};

/// The longest subject, name or file name in bytes: mail programs show no more, and some refuse longer lines.
const LONGEST_TEXT: usize = 900;
const MOST_ATTACHMENTS: usize = 100;

/// The input bytes for 76 characters of base64, the longest line (RFC 2045 §6.8).
const LINE: usize = 57;

/// Programs write base64 with and without `=` at its end.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// A mail to be sent. It needs `text`, `html` or an attachment.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewMail {
    /// The sender: an address that the API key is for, with an optional display name.
    #[schema(example = "Anna Muster <anna@example.org>")]
    from: String,
    /// The recipient: one address, with an optional display name. `POST /v1/batches` accepts several.
    #[schema(example = "ben@example.net")]
    to: String,
    /// The subject. The recipient sees it only after accepting.
    #[schema(example = "Notice of termination")]
    subject: String,
    /// The content as plain text.
    #[schema(example = "Dear Ben,\nour contract ends in June.")]
    text: Option<String>,
    /// The content as HTML. Give `text` too, for mail programs that don't show HTML.
    #[schema(example = "<p>Dear Ben,<br>our contract ends in June.</p>")]
    html: Option<String>,
    /// The attachments.
    #[serde(default)]
    #[schema(example = json!([{"name": "contract.pdf", "type": "application/pdf", "content": "JVBERi0xLjcK"}]))]
    attachments: Vec<Attachment>,
    /// How many days the recipient has to accept. The default is your provider's, or else three.
    #[schema(example = 7)]
    pub(super) days: Option<u32>,
    /// The language of the invitation: `en`, `de`, `es`, `fr`, `it`, or one that your provider has added.
    #[schema(example = "de")]
    pub(super) language: Option<String>,
    /// Where replies to the invitation and to the mail go.
    #[schema(example = "claims@example.org")]
    reply_to: Option<String>,
    /// When the recipient is reminded, counted from now: up to five times such as `3d`, `12h` or `30m`.
    #[schema(value_type = Option<Vec<String>>, example = json!(["2d", "5d"]))]
    reminders: Option<Vec<DelayAfterSubmission>>,
    /// A second factor.
    #[schema(value_type = SecondFactorRequest, required = false)]
    factor: Option<SecondFactorRequest>,
    /// The name of a second provider that has to confirm the recipient's answer, or `none`. For `waive`, it counts as
    /// a second factor.
    #[schema(example = "none")]
    confirmer: Option<String>,
    /// What to give up if the mail has a second factor and the recipient has a card (a public key): `card` or `factor`.
    /// Without this, such a mail is refused.
    #[schema(value_type = Option<String>, example = "card")]
    waive: Option<WaivedAuthFactor>,
    /// Whether the sender gets notifications by mail. Without them the sender gets no opening (the plaintext with its
    /// salt), unless the provider retains openings for the domain.
    #[schema(example = false)]
    notify: Option<bool>,
    /// Up to ten addresses that get the outcome by mail, and need not accept. They see the content only if the
    /// recipient has accepted. `cc` is another name for this field.
    #[serde(default, alias = "cc", deserialize_with = "super::mail_options::one_or_many")]
    #[schema(example = json!(["counsel@example.com"]))]
    copy_to: Vec<String>,
    /// Your own reference, by which mails can be listed. The recipient does not see it.
    #[schema(example = "claim-1027")]
    reference: Option<String>,
    /// Up to 50 keys and values of your own, which are returned with the mail and its events.
    #[serde(default)]
    #[schema(example = json!({"customer": "4711"}))]
    metadata: BTreeMap<String, String>,
}

/// An attachment.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Attachment {
    /// Its name, as the recipient sees it.
    #[schema(example = "contract.pdf")]
    name: String,
    /// Its media type. The default is `application/octet-stream`.
    #[serde(rename = "type")]
    #[schema(example = "application/pdf")]
    media_type: Option<String>,
    /// Its bytes in base64.
    #[schema(format = Byte, example = "JVBERi0xLjcK")]
    content: String,
}

/// A mailbox as people write it: `Anna Muster <anna@example.org>`.
struct Mailbox {
    name: Option<String>,
    address: Address,
}

/// A mail that can be certified.
pub(super) struct ComposedMail {
    pub(super) sender: Address,
    pub(super) recipient: Address,
    pub(super) mail: Spool,
}

impl NewMail {
    /// Moves the options out of the request.
    pub(super) fn requested(&mut self) -> Result<RequestedOptions, Problem> {
        Ok(RequestedOptions {
            days: self.days,
            reminders: self.reminders.take(),
            factor: self.factor.take().map(SecondFactorRequest::into_factor).transpose()?,
            confirmer: self.confirmer.take(),
            waive: self.waive,
            notify: self.notify,
            copy_to: std::mem::take(&mut self.copy_to),
            reference: self.reference.take(),
            metadata: std::mem::take(&mut self.metadata),
        })
    }

    /// Composes the MIME message.
    pub(super) fn compose(self, attempt: &StoredRandomSeedAndTime) -> Result<ComposedMail, Problem> {
        let (from, to) = (Mailbox::read("from", &self.from)?, Mailbox::read("to", &self.to)?);
        expect_line("subject", &self.subject)?;
        let seed = hex::encode(attempt.seed);
        let message_id = format!("{seed}@{}", domain(&from.address));
        let (sender, recipient) = (from.address.clone(), to.address.clone());
        let body = body(self.text, self.html, self.attachments, &seed)?;
        let mut message = MessageBuilder::new()
            .date(attempt.time.seconds())
            .from(from.into_header())
            .to(to.into_header())
            .subject(self.subject)
            .message_id(MessageId::new(message_id))
            .body(body);
        if let Some(reply_to) = &self.reply_to {
            message = message.reply_to(Mailbox::read("reply_to", reply_to)?.into_header());
        }
        let mut mail = Spool::new().map_err(Problem::internal)?;
        message.write_to(&mut mail).and_then(|()| mail.flush()).map_err(Problem::internal)?;
        mail.rewind().map_err(Problem::internal)?;
        Ok(ComposedMail { sender, recipient, mail })
    }
}

impl Mailbox {
    fn read(field: &str, typed: &str) -> Result<Self, Problem> {
        expect_line(field, typed)?;
        let address =
            fairpost::address::read(typed).map_err(|error| Problem::field(field, format!("{error}.")))?;
        let name = typed.rsplit_once('<').map_or("", |(name, _)| name).trim();
        let name = name.strip_prefix('"').and_then(|name| name.strip_suffix('"')).unwrap_or(name);
        let name = name.replace("\\\"", "\"");
        Ok(Self { name: (!name.is_empty()).then_some(name), address })
    }

    fn into_header(self) -> address::Address<'static> {
        address::Address::new_address(self.name, self.address.to_string())
    }
}

/// Text and HTML are two forms of one thing (`multipart/alternative`), and attachments follow it.
fn body(
    text: Option<String>,
    html: Option<String>,
    attachments: Vec<Attachment>,
    seed: &str,
) -> Result<MimePart<'static>, Problem> {
    if attachments.len() > MOST_ATTACHMENTS {
        let detail = format!(
            "{} attachments; the limit is {MOST_ATTACHMENTS}: pack them into one archive.",
            attachments.len()
        );
        return Err(Problem::field("attachments", detail));
    }
    let is_there = |text: &String| !text.trim().is_empty();
    let text = text.filter(is_there).map(|text| MimePart::new("text/plain", text));
    let html = html.filter(is_there).map(|html| MimePart::new("text/html", html));
    let content = match (text, html) {
        (Some(text), Some(html)) => Some(multipart("multipart/alternative", "a", seed, vec![text, html])),
        (text, html) => text.or(html),
    };
    let files = attachments.into_iter().enumerate().map(|(index, attachment)| attachment.into_part(index));
    let files = files.collect::<Result<Vec<_>, _>>()?;
    match content {
        Some(content) if files.is_empty() => Ok(content),
        None if files.is_empty() => {
            let detail = "The mail is empty, and its recipient would sign for nothing: give text, html or attachments.";
            Err(Problem::field("text", detail))
        }
        content => Ok(multipart("multipart/mixed", "m", seed, content.into_iter().chain(files).collect())),
    }
}

fn multipart(kind: &'static str, word: &str, seed: &str, parts: Vec<MimePart<'static>>) -> MimePart<'static> {
    // `=_` is in no encoded text.
    MimePart::new(ContentType::new(kind).attribute("boundary", format!("=_{word}_{seed}")), parts)
}

impl Attachment {
    fn into_part(self, index: usize) -> Result<MimePart<'static>, Problem> {
        let field = |name: &str| format!("attachments[{index}].{name}");
        expect_line(&field("name"), &self.name)?;
        if self.name.trim().is_empty() {
            return Err(Problem::field(field("name"), "The file needs a name, such as contract.pdf."));
        }
        let media_type = self.media_type.unwrap_or_else(|| "application/octet-stream".to_owned());
        if !is_media_type(&media_type) {
            let detail = format!("{media_type:?} is not a media type for a file, such as application/pdf.");
            return Err(Problem::field(field("type"), detail));
        }
        // A mail in a mail may not be in base64 (RFC 2046 §5.2.1): mail programs know it by its name as well.
        let is_mail = media_type.to_ascii_lowercase().starts_with("message/");
        let media_type = if is_mail { "application/octet-stream".to_owned() } else { media_type };
        let bytes = decode(&self.content).map_err(|found| {
            let detail = format!(
                "This is not valid base64: {}. Encode the file's bytes, as `base64 FILE` does.",
                found.trim_end_matches('.')
            );
            Problem::field(field("content"), detail)
        })?;
        // In base64 text arrives as it is, too: as text, its line ends would be changed.
        let lines: Vec<String> = bytes.chunks(LINE).map(|line| BASE64_STANDARD.encode(line)).collect();
        let part = MimePart::new(ContentType::new(media_type), lines.join("\r\n").into_bytes());
        Ok(part.attachment(self.name).transfer_encoding("base64"))
    }
}

/// `type/subtype` of a single part, without parameters (RFC 2045 §5.1).
fn is_media_type(text: &str) -> bool {
    let is_token = |word: &str| {
        (1..=127).contains(&word.len())
            && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&byte))
    };
    text.split_once('/').is_some_and(|(kind, subtype)| {
        is_token(kind) && is_token(subtype) && !kind.eq_ignore_ascii_case("multipart")
    })
}

/// Base64 as programs write it: broken into lines, in the alphabet for URLs, or behind `data:…;base64,`.
fn decode(text: &str) -> Result<Vec<u8>, String> {
    let text = match text.split_once(";base64,") {
        Some((start, content)) if start.starts_with("data:") => content,
        _ => text,
    };
    let plain = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).map(|byte| match byte {
        b'-' => b'+',
        b'_' => b'/',
        other => other,
    });
    BASE64.decode(plain.collect::<Vec<u8>>()).map_err(|error| error.to_string())
}

fn expect_line(field: &str, text: &str) -> Result<(), Problem> {
    if text.len() > LONGEST_TEXT {
        return Err(Problem::field(
            field,
            format!("The text has {} bytes; the limit is {LONGEST_TEXT}.", text.len()),
        ));
    }
    if text.chars().any(char::is_control) {
        let detail = "The value must be a single line: remove the line break or other control character.";
        return Err(Problem::field(field, detail));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
