//! The header fields that are needed to display an entity (RFC 5322 §2.2).

use mail_parser::MessageParser;

use super::encoded_words::{self, EncodedWord};
use super::{Encoding, Parameters, without_comments};

const STORED_FIELDS: [&str; 11] = [
    "cc",
    "content-disposition",
    "content-id",
    "content-location",
    "content-transfer-encoding",
    "content-type",
    "date",
    "from",
    "message-id",
    "subject",
    "to",
];
/// Longer field values are truncated.
const MAX_FIELD_BYTES: usize = 16 << 10;

/// The first occurrence of each of `STORED_FIELDS`, unfolded.
#[derive(Default)]
pub struct Header {
    fields: Vec<(&'static str, Vec<u8>)>,
    /// Whether a continuation line belongs to the last of `fields`. None before the first field.
    is_in_stored_field: Option<bool>,
    begins_with_junk: bool,
    pub(super) has_second_subject: bool,
}

impl Header {
    pub(super) fn parse(block: &[u8]) -> Self {
        let mut header = Self::default();
        let lines = block.split(|byte| *byte == b'\n');
        for line in lines.take_while(|line| !matches!(line, [] | [b'\r'])) {
            header.push_line(line);
        }
        header
    }

    /// Adds a line. Returns false if it is junk: neither a field nor a continuation.
    pub(super) fn push_line(&mut self, line: &[u8]) -> bool {
        if self.is_in_stored_field.is_some() && matches!(line, [b' ' | b'\t', ..]) {
            self.append_to_field(line);
            return true;
        }
        let mut halves = line.splitn(2, |byte| *byte == b':');
        let name = halves.next().map(<[u8]>::trim_ascii_end);
        let name = name.filter(|name| !name.is_empty() && name.iter().all(u8::is_ascii_graphic));
        let (Some(name), Some(value)) = (name, halves.next()) else {
            self.begins_with_junk |= !self.has_fields();
            self.is_in_stored_field = self.has_fields().then_some(false);
            return false;
        };
        let field_name =
            STORED_FIELDS.into_iter().find(|field_name| field_name.as_bytes().eq_ignore_ascii_case(name));
        let new_field =
            field_name.filter(|name| self.fields.iter().all(|(stored_name, _)| stored_name != name));
        self.has_second_subject |= field_name == Some("subject") && new_field.is_none();
        self.fields.extend(new_field.map(|name| (name, Vec::new())));
        self.is_in_stored_field = Some(new_field.is_some());
        self.append_to_field(value);
        true
    }

    /// Appends to the current field.
    pub(super) fn append_to_field(&mut self, bytes: &[u8]) {
        if let (Some(true), Some((_, value))) = (self.is_in_stored_field, self.fields.last_mut()) {
            let remaining_bytes = MAX_FIELD_BYTES.saturating_sub(value.len());
            value.extend(bytes.iter().filter(|byte| !b"\r\n".contains(byte)).take(remaining_bytes));
        }
    }

    pub(super) fn has_fields(&self) -> bool {
        self.is_in_stored_field.is_some()
    }

    /// Whether it can be a mail's. After junk, that takes a known field: many file formats have lines with a colon.
    pub(super) fn is_of_mail(&self) -> bool {
        if self.begins_with_junk { !self.fields.is_empty() } else { self.has_fields() }
    }

    pub(super) fn content_field_count(&self) -> usize {
        self.fields.iter().filter(|(name, _)| name.starts_with("content-")).count()
    }

    /// How many bytes are kept.
    pub(super) fn stored_bytes(&self) -> usize {
        self.fields.iter().map(|(_, value)| value.len()).sum()
    }

    fn raw_value(&self, name: &str) -> &[u8] {
        self.fields
            .iter()
            .find(|(field_name, _)| *field_name == name)
            .map_or(&[], |(_, value)| value.trim_ascii())
    }

    /// An unstructured field; empty if it is missing. `hint` is the likely charset of raw 8-bit text.
    pub fn text(&self, name: &str, hint: Option<&str>) -> String {
        encoded_words::decode(self.raw_value(name), hint)
    }

    /// Each mailbox of an address field, as `Name <address>` or a bare address.
    pub fn mailboxes(&self, name: &str, charset_hint: Option<&str>) -> Vec<String> {
        let (mut mailboxes, mut current, mut rest) = (Vec::new(), Vec::new(), self.raw_value(name));
        let (mut is_quoted, mut is_comment) = (false, false);
        while let Some((byte, mut tail)) = rest.split_first() {
            match (EncodedWord::parse(rest), byte, tail) {
                (Some(word), ..) => {
                    current.extend(rest.iter().take(rest.len() - word.rest.len()));
                    tail = word.rest;
                }
                (_, b'\\', [escaped @ (b'"' | b'\\' | b'(' | b')'), after @ ..]) => {
                    current.push(*escaped);
                    tail = after;
                }
                (_, b'"', _) => is_quoted = !is_quoted,
                (_, b',', _) if !is_quoted && !is_comment => mailboxes.push(std::mem::take(&mut current)),
                _ => {
                    is_comment = !is_quoted && (*byte == b'(' || is_comment && *byte != b')');
                    current.push(*byte);
                }
            }
            rest = tail;
        }
        mailboxes.push(current);
        let decoded = mailboxes.iter().map(|mailbox| encoded_words::decode(mailbox, charset_hint));
        decoded.filter(|mailbox| !mailbox.is_empty()).map(without_brackets).collect()
    }

    /// The Date, in seconds since the Unix epoch.
    pub(crate) fn date(&self) -> Option<u64> {
        let date = mail_parser::DateTime::parse_rfc822(&format!("{}\n", self.text("date", None)))?;
        u64::try_from(date.to_timestamp()).ok()
    }

    /// The Message-ID, with angle brackets.
    pub(super) fn message_id(&self) -> Option<String> {
        let field = [b"Message-ID: ".as_slice(), self.raw_value("message-id"), b"\n\n".as_slice()].concat();
        let parsed = MessageParser::new().parse_headers(&field)?;
        parsed.message_id().map(|id| format!("<{id}>"))
    }

    pub fn content_type(&self) -> Parameters {
        Parameters::parse(self.raw_value("content-type"))
    }

    /// The boundary without comments, and as it is written: some senders don't quote one that has parentheses.
    pub(super) fn boundary_spellings(&self) -> Vec<Vec<u8>> {
        let raw = self.raw_value("content-type");
        let stripped = Parameters::parse(without_comments(raw).trim_ascii());
        let boundary = stripped.boundary().filter(|boundary| !boundary.is_empty());
        let mut spellings: Vec<_> = boundary.into_iter().chain(Parameters::parse(raw).boundary()).collect();
        spellings.dedup();
        spellings
    }

    pub fn disposition(&self) -> Parameters {
        Parameters::parse(self.raw_value("content-disposition"))
    }

    /// The Content-ID without its angle brackets.
    pub fn content_id(&self) -> Option<String> {
        Some(without_brackets(self.text("content-id", None))).filter(|id| !id.is_empty())
    }

    /// None if the transfer encoding is unknown.
    pub fn encoding(&self) -> Option<Encoding> {
        Encoding::of(&Parameters::parse(self.raw_value("content-transfer-encoding")).value)
    }

    /// The file name as the sender wrote it, which is not safe to use as one.
    pub fn file_name(&self, charset_hint: Option<&str>) -> Option<String> {
        self.disposition()
            .text("filename", charset_hint)
            .or_else(|| self.content_type().text("name", charset_hint))
    }
}

fn without_brackets(text: String) -> String {
    let inner = text.strip_prefix('<').and_then(|text| text.strip_suffix('>'));
    inner.filter(|inner| !inner.contains('<')).map(|inner| inner.trim().to_owned()).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_in_names_separate_no_mailboxes() {
        let header = Header::parse(
            b"To: \"Berg, Sina\" <s@example.org>,\r\n <b@example.org>, =?utf-8?q?M=C3?=\r\n \
              =?utf-8?q?=BCller,_A?= <m@example.org>, c@example.org (C, D)\r\nTo: second@example.org\r\n",
        );
        assert_eq!(
            header.mailboxes("to", None),
            [
                "Berg, Sina <s@example.org>",
                "b@example.org",
                "Müller, A <m@example.org>",
                "c@example.org (C, D)"
            ]
        );
    }
}
