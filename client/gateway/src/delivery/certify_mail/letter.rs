//! Writes a MIME message from its parts. Files are streamed, and the same parts give the same bytes.

use std::io::{self, BufWriter, Read as _, Seek as _, Write};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use fairpost::{Address, Spool, Timestamp};
use mail_builder::MessageBuilder;
use mail_builder::headers::HeaderType;
use mail_builder::headers::content_type::ContentType;
use mail_builder::headers::message_id::MessageId;
use mail_builder::mime::MimePart;

use crate::delivery::header_text;
use crate::model::{domain, random_id};
use crate::storage::files::SpooledBuffer;

/// A line of base64 has at most 76 characters, for 57 bytes (RFC 2045 §6.8).
const LINE_CHARS: usize = 76;
const LINE_BYTES: u64 = 57;
/// The bytes reserved for a mail's header and a short text.
const TEXT_RESERVE_BYTES: u64 = 20_000;

/// A mail without its files.
pub(crate) struct Letter {
    pub(crate) from: Mailbox,
    pub(crate) to: Mailbox,
    pub(crate) reply_to: Option<Mailbox>,
    pub(crate) subject: String,
    pub(crate) text: Option<String>,
    pub(crate) html: Option<String>,
    /// Determines the Message-ID and the boundaries.
    pub(crate) seed: [u8; 16],
    pub(crate) time: Timestamp,
}

pub(crate) struct Mailbox {
    pub(crate) name: Option<String>,
    pub(crate) address: Address,
}

pub(crate) struct LetterFile {
    pub(crate) name: String,
    pub(crate) media_type: String,
    pub(crate) content: SpooledBuffer,
}

/// How many bytes of files fit into a mail of this size.
pub(crate) const fn max_attachment_bytes(max_bytes: u64) -> u64 {
    max_bytes.saturating_sub(TEXT_RESERVE_BYTES) / (LINE_CHARS as u64 + 2) * LINE_BYTES
}

impl Letter {
    /// Returns the message, positioned at its start.
    pub(crate) fn write(self, files: &mut [LetterFile]) -> io::Result<Spool> {
        // The builder holds all content in memory, so it gets a marker in place of each file.
        let marker = random_id();
        let mut message_with_markers = Vec::new();
        self.builder(files.iter().map(|file| file.placeholder_part(&marker)).collect())
            .write_to(&mut message_with_markers)?;
        let mut mail = BufWriter::with_capacity(64 << 10, Spool::new()?);
        let mut files = files.iter_mut();
        for text in str::from_utf8(&message_with_markers).map_err(io::Error::other)?.split(&marker) {
            mail.write_all(text.as_bytes())?;
            if let Some(file) = files.next() {
                file.write_base64(&mut mail)?;
            }
        }
        mail.rewind()?;
        Ok(mail.into_inner()?)
    }

    fn builder(self, files: Vec<MimePart<'static>>) -> MessageBuilder<'static> {
        let seed = hex::encode(self.seed);
        // Neither base64 nor quoted-printable can contain `=_`, so no content matches a boundary.
        let multipart = |kind: &'static str, boundary_tag: &str, parts: Vec<MimePart<'static>>| {
            MimePart::new(
                ContentType::new(kind).attribute("boundary", format!("=_{boundary_tag}_{seed}")),
                parts,
            )
        };
        let part = |kind: &'static str, text: Option<String>| {
            text.filter(|text| !text.trim().is_empty()).map(|text| MimePart::new(kind, text))
        };
        let content = match (part("text/plain", self.text), part("text/html", self.html)) {
            (Some(text), Some(html)) => Some(multipart("multipart/alternative", "a", vec![text, html])),
            (text, html) => text.or(html),
        };
        let body = match files.is_empty() {
            true => content.unwrap_or_else(|| MimePart::new("text/plain", "")),
            false => multipart("multipart/mixed", "m", content.into_iter().chain(files).collect()),
        };
        let id = MessageId::new(format!("{seed}@{}", domain(&self.from.address)));
        let message = MessageBuilder::new()
            .date(self.time.seconds())
            .header("From", self.from.header())
            .header("To", self.to.header())
            .header("Subject", header_text::subject(one_line(&self.subject)))
            .message_id(id)
            .body(body);
        self.reply_to.iter().fold(message, |message, mailbox| message.header("Reply-To", mailbox.header()))
    }
}

impl Mailbox {
    fn header(&self) -> HeaderType<'static> {
        header_text::mailbox(self.name.as_deref().map(one_line), self.address.to_string())
    }
}

impl LetterFile {
    /// Whether its type is that of a single part, with well-formed parameters if any (RFC 2045 §5.1).
    pub(crate) fn has_valid_type(&self) -> bool {
        self.content_type().is_some()
    }

    pub(crate) fn type_without_parameters(&self) -> &str {
        self.media_type.split(';').next().unwrap_or_default()
    }

    /// Adds the parameter `charset` to its type, unless that would invalidate the type.
    pub(crate) fn add_charset(&mut self, charset: &str) {
        if is_token(charset) {
            self.media_type.push_str(&format!("; charset={charset}"));
        }
    }

    fn content_type(&self) -> Option<ContentType<'static>> {
        let mut parts = self.media_type.split(';').map(str::trim);
        let media_type = parts.next()?;
        let (kind, subtype) = media_type.split_once('/')?;
        if !is_token(kind) || !is_token(subtype) || kind.eq_ignore_ascii_case("multipart") {
            return None;
        }
        let mut content_type = ContentType::new(media_type.to_owned());
        for parameter in parts.filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').filter(|(name, _)| is_token(name))?;
            let quoted_value = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
            let value = quoted_value
                .filter(|value| !value.contains(['"', '\\']))
                .or(is_token(value).then_some(value))?;
            // A second name would let mail clients show different ones.
            if !name.eq_ignore_ascii_case("name") {
                content_type = content_type.attribute(name.to_owned(), value.to_owned());
            }
        }
        Some(content_type)
    }

    fn placeholder_part(&self, marker: &str) -> MimePart<'static> {
        // A `message/*` part may not be in base64 (RFC 2046 §5.2.1). Mail clients also recognize it by its file name.
        let usable_type =
            self.content_type().filter(|usable| !usable.c_type.to_ascii_lowercase().starts_with("message/"));
        let content_type = usable_type.unwrap_or_else(|| ContentType::new("application/octet-stream"));
        // Text files get base64 too, since their line endings would otherwise be changed.
        MimePart::new(content_type, marker.as_bytes().to_vec())
            .header("Content-Disposition", header_text::attachment(one_line(&self.name)))
            .transfer_encoding("base64")
    }

    fn write_base64(&mut self, out: &mut impl Write) -> io::Result<()> {
        let mut chunk = Vec::new();
        let mut line_break = "";
        self.content.rewind()?;
        while (&mut self.content).take(1024 * LINE_BYTES).read_to_end(&mut chunk)? > 0 {
            for line in BASE64_STANDARD.encode(&chunk).as_bytes().chunks(LINE_CHARS) {
                out.write_all(std::mem::replace(&mut line_break, "\r\n").as_bytes())?;
                out.write_all(line)?;
            }
            chunk.clear();
        }
        Ok(())
    }
}

fn is_token(word: &str) -> bool {
    (1..=127).contains(&word.len())
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&byte))
}

fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}
