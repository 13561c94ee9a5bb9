//! Parses a mail's header, and strips the fields that mail servers have added.

use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};

use mail_parser::{Message, MessageParser};

use crate::storage::files::SpooledBuffer;

/// The size limit for a header, in bytes. Postfix accepts no line of more than 100 kB.
const MAX_HEADER_BYTES: u64 = 1 << 20;

/// The fields that servers put on a mail as it passes them (RFC 5321 §4.4, and what Postfix, Dovecot and filters add),
/// in lower case. They tell whom else a mail went to, and from where it was sent.
const TRACE_FIELDS: &[&str] = &[
    "received",
    "return-path",
    "delivered-to",
    "x-original-to",
    "x-envelope-to",
    "envelope-to",
    "delivery-date",
    "authentication-results",
    "received-spf",
    "x-originating-ip",
    "x-sasl-id",
];

/// The field in which a hosted mail service sends its customer's secret. Like an option, it is not sealed.
pub(crate) const CONNECTOR_SECRET: &str = "Fairpost-Connector";

pub(crate) struct MailHeader {
    /// Each field's lower-case name, and its raw bytes with their line endings.
    fields: Vec<(String, Vec<u8>)>,
    /// The offset of the header's end, before the empty line.
    body_offset: u64,
}

impl MailHeader {
    /// Reads the header from the start of the mail; `None` if it exceeds `MAX_HEADER_BYTES`.
    pub(crate) fn read(mail: &mut SpooledBuffer) -> io::Result<Option<Self>> {
        mail.rewind()?;
        let mut input = BufReader::new(mail.take(MAX_HEADER_BYTES + 1));
        let (mut fields, mut body_offset) = (Vec::<(String, Vec<u8>)>::new(), 0);
        loop {
            let mut line = Vec::new();
            let length = input.read_until(b'\n', &mut line)? as u64;
            if body_offset + length > MAX_HEADER_BYTES {
                return Ok(None);
            }
            if line.trim_ascii().is_empty() {
                return Ok(Some(Self { fields, body_offset }));
            }
            let is_continuation = line.starts_with(b" ") || line.starts_with(b"\t");
            match fields.last_mut().filter(|_| is_continuation) {
                Some((_, field)) => field.extend(line),
                None => match parse_field_name(&line) {
                    Some(name) => fields.push((name, line)),
                    // As in other mail parsers, the first line that is not a field begins the body.
                    None => return Ok(Some(Self { fields, body_offset })),
                },
            }
            body_offset += length;
        }
    }

    /// How many fields of this name there are.
    pub(crate) fn count(&self, name: &str) -> usize {
        self.fields.iter().filter(|(field_name, _)| field_name.eq_ignore_ascii_case(name)).count()
    }

    /// The values of all fields with this name, each unfolded to one line. Encodings and comments are not interpreted.
    pub(crate) fn values(&self, name: &str) -> impl Iterator<Item = String> {
        self.raw_values(name).map(|value| one_line(&value))
    }

    /// Like `values`, but neither unfolded nor shortened.
    pub(crate) fn raw_values(&self, name: &str) -> impl Iterator<Item = std::borrow::Cow<'_, str>> {
        let fields = self.fields.iter().filter(move |(field_name, _)| field_name.eq_ignore_ascii_case(name));
        let values = fields.filter_map(|(_, field)| field.splitn(2, |byte| *byte == b':').nth(1));
        values.map(String::from_utf8_lossy)
    }

    /// The value of the last field with this name; empty if there is none.
    pub(crate) fn last_value(&self, name: &str) -> String {
        self.values(name).last().unwrap_or_default()
    }

    /// The fields, to be parsed by [`parse`].
    pub(crate) fn bytes(&self) -> Vec<u8> {
        let mut bytes: Vec<u8> = self.fields.iter().flat_map(|(_, field)| field).copied().collect();
        bytes.extend(b"\r\n");
        bytes
    }

    /// Only the trace fields.
    pub(crate) fn trace(&self) -> impl Iterator<Item = &[u8]> {
        self.fields.iter().filter(|(name, _)| is_trace(name)).map(|(_, field)| field.as_slice())
    }

    /// The fields `Fairpost-…` and `X-Fairpost-…`, by their name without `X-`, with their decoded values.
    pub(crate) fn options(&self) -> impl Iterator<Item = (&str, String)> {
        self.fields.iter().filter_map(|(name, field)| {
            let option = option_name(name).filter(|_| {
                !name.eq_ignore_ascii_case(crate::services::smtp::SEALED_MARKER_FIELD)
                    && !is_connector_secret(name)
            })?;
            let value = field.splitn(2, |byte| *byte == b':').nth(1)?;
            Some((option, fairpost_mime::mime::subject(&[b"Subject:", value].concat())))
        })
    }

    /// The connector's secrets: one for each of the mail service's routing rules that matched the mail.
    pub(crate) fn connector_secrets(&self) -> impl Iterator<Item = &[u8]> {
        let fields = self.fields.iter().filter(|(name, _)| is_connector_secret(name));
        fields.filter_map(|(_, field)| Some(field.splitn(2, |byte| *byte == b':').nth(1)?.trim_ascii()))
    }

    /// A copy of the mail without its trace and option fields, positioned at its start.
    pub(crate) fn without_trace(&self, mail: &mut SpooledBuffer) -> io::Result<SpooledBuffer> {
        let mut copy = SpooledBuffer::new();
        for (_, field) in
            self.fields.iter().filter(|(name, _)| !is_trace(name) && option_name(name).is_none())
        {
            copy.write_all(field)?;
        }
        self.copy_body(mail, &mut copy)?;
        copy.rewind()?;
        Ok(copy)
    }

    fn copy_body(&self, mail: &mut SpooledBuffer, copy: &mut SpooledBuffer) -> io::Result<()> {
        mail.seek(SeekFrom::Start(self.body_offset))?;
        io::copy(mail, copy)?;
        Ok(())
    }

    /// Whether the body has no text, images or attachments. Used for mails without a subject.
    pub(crate) fn is_blank(&self, mail: &mut SpooledBuffer) -> io::Result<bool> {
        /// A larger body is assumed to have content.
        const MAX_BLANK_BODY_BYTES: u64 = 64 << 10;
        if mail.size()?.saturating_sub(self.body_offset) > MAX_BLANK_BODY_BYTES {
            return Ok(false);
        }
        let mut bytes = Vec::new();
        mail.rewind()?;
        mail.read_to_end(&mut bytes)?;
        let Some(parsed) = MessageParser::new().parse(&bytes) else { return Ok(true) };
        let has_words = parsed.text_bodies().any(|text| !is_empty(&text));
        let has_images = parsed.html_bodies().any(|html| html.contains("<img"))
            || parsed.text_body().any(|part| !part.is_text());
        Ok(!has_words && !has_images && parsed.attachments().len() == 0)
    }
}

/// Parses the output of [`MailHeader::bytes`].
pub(crate) fn parse(bytes: &[u8]) -> Option<Message<'_>> {
    MessageParser::new().parse_headers(bytes)
}

/// The addresses in From. A mailbox that is too damaged to have an address or a name counts as an empty address,
/// because a mail program may still show it.
pub(crate) fn authors<'m>(parsed: &'m Message<'_>) -> Vec<&'m str> {
    let mailboxes = parsed.from().into_iter().flat_map(|from| from.mailboxes());
    mailboxes.filter_map(|mailbox| mailbox.address().or(mailbox.name().is_none().then_some(""))).collect()
}

/// Whether the text has only whitespace and byte order marks.
pub(crate) fn is_empty(text: &str) -> bool {
    text.chars().all(|char| char.is_whitespace() || char == '\u{feff}')
}

/// Reduces text from a mail to one line of limited length, without control characters.
pub(crate) fn one_line(text: &str) -> String {
    const MAX_CHARS: usize = 500;
    let words = text.split(|char: char| char.is_whitespace() || char.is_control());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.join(" ").chars().take(MAX_CHARS).collect()
}

fn is_connector_secret(name: &str) -> bool {
    option_name(name).is_some_and(|option| option.eq_ignore_ascii_case(CONNECTOR_SECRET))
}

/// An option field's name, without the `X-` that Google Workspace puts before each custom field.
fn option_name(name: &str) -> Option<&str> {
    Some(name.trim_start_matches("x-")).filter(|name| name.starts_with("fairpost-"))
}

fn is_trace(name: &str) -> bool {
    TRACE_FIELDS.contains(&name)
}

/// The name of the field that a line begins, in lower case (RFC 5322 §2.2 and §4.5).
fn parse_field_name(line: &[u8]) -> Option<String> {
    let colon = line.iter().position(|byte| *byte == b':')?;
    let name = line.get(..colon)?.trim_ascii_end();
    let is_name = !name.is_empty() && name.iter().all(u8::is_ascii_graphic);
    is_name.then(|| String::from_utf8_lossy(name).to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content(text: &str) -> SpooledBuffer {
        text.as_bytes().to_vec().into()
    }

    #[test]
    fn trace_lines_stay_out_of_the_copy() {
        let mut mail = content(
            "Return-Path: <anna@example.org>\r\nReceived: from laptop\r\n (192.0.2.7) by mx\r\nFrom: anna@example.org\r\n\
             X-Original-To: lawyer@example.com\r\nSubject: a\r\n  b\r\n\r\nReceived: in the text\r\n",
        );
        let header = MailHeader::read(&mut mail).unwrap().unwrap();
        let mut copy = String::new();
        header.without_trace(&mut mail).unwrap().read_to_string(&mut copy).unwrap();
        assert_eq!(copy, "From: anna@example.org\r\nSubject: a\r\n  b\r\n\r\nReceived: in the text\r\n");
        assert_eq!(header.last_value("received"), "from laptop (192.0.2.7) by mx");
        assert_eq!((header.count("subject"), header.last_value("subject").as_str()), (1, "a b"));
    }

    #[test]
    fn mails_without_anything_are_blank() {
        let is_blank = |text: &str| {
            let mut mail = content(text);
            MailHeader::read(&mut mail).unwrap().unwrap().is_blank(&mut mail).unwrap()
        };
        let html =
            "From: a@example.org\r\nContent-Type: text/html\r\n\r\n<html><body><br>&nbsp;</body></html>\r\n";
        assert!(is_blank("From: a@example.org\r\nSubject: \r\n\r\n \r\n\r\n"));
        assert!(is_blank(html));
        assert!(!is_blank(&html.replace("<br>", "<img src=cid:signature>")));
        assert!(!is_blank("Content-Type: image/png\r\nContent-Disposition: inline\r\n\r\nPNG"));
    }

    #[test]
    fn a_damaged_mailbox_counts_as_an_author() {
        for (from, expected) in [
            ("anna@example.org, Boss <boss@example.org\x7f>", &["anna@example.org", ""][..]),
            ("Müller, Anna <anna@example.org>", &["anna@example.org"]),
            ("anna@example.org,", &["anna@example.org"]),
        ] {
            assert_eq!(
                authors(&parse(format!("From: {from}\r\n\r\n").as_bytes()).unwrap()),
                expected,
                "{from}"
            );
        }
    }

    #[test]
    fn an_oversized_header_is_rejected() {
        let mail = format!("X-Long: {}\r\n\r\n", "a".repeat(2 << 20));
        assert!(MailHeader::read(&mut content(&mail)).unwrap().is_none());
    }
}
