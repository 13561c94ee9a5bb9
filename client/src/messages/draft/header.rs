//! Parses one header: its private lines, its addresses, and the kind of body that follows.

use std::ops::Range;

use mail_parser::MessageParser;

use super::line_reader::Lines;
use super::private_headers;

/// The maximum number of bytes kept of the address fields, and of the MIME fields.
const MAX_BUFFERED_BYTES: usize = 1 << 20;

/// Fields that name people, in lower case.
const ADDRESS_FIELDS: &[&str] = &["from", "to", "cc", "bcc", "resent-to", "resent-cc", "resent-bcc"];

/// Fields that say what a part is, in lower case.
const MIME_FIELDS: &[&str] = &["content-type", "content-transfer-encoding"];

/// Further fields of which a mail has at least one, in lower case.
const OTHER_MAIL_FIELDS: &[&str] = &[
    "subject",
    "date",
    "message-id",
    "mime-version",
    "sender",
    "reply-to",
    "received",
    "return-path",
    "fcc",
];

/// The kind of body that follows a header.
pub(super) enum BodyKind {
    Multipart(Multipart),
    Mail,
    Other,
}

/// A multipart, as its header describes it.
pub(super) struct Multipart {
    pub(super) boundary: Vec<u8>,
    pub(super) is_signed: bool,
    /// Whether its parts default to `message/rfc822`.
    pub(super) is_digest: bool,
}

/// The addresses in a header.
#[derive(Debug, Default)]
pub(super) struct Addressees {
    pub(super) from: Vec<String>,
    /// All recipients; none if there are too many to be kept.
    pub(super) to: Option<Vec<String>>,
}

/// The state of a header while it is parsed.
#[derive(Default)]
pub(super) struct Header {
    /// Whether any field has been read.
    pub(super) has_fields: bool,
    /// Whether a field that is typical of mails has been read.
    pub(super) is_mail: bool,
    /// The byte ranges of its private lines.
    pub(super) private_ranges: Vec<Range<u64>>,
    /// The names of the private fields.
    pub(super) private_names: Vec<String>,
    /// Where it begins.
    start_offset: u64,
    address_fields: FieldBuffer,
    mime_fields: FieldBuffer,
    in_private_field: bool,
    field_kind: FieldKind,
}

/// Selected fields, buffered so that they can be parsed as a header of their own.
#[derive(Default)]
struct FieldBuffer {
    text: Vec<u8>,
    is_truncated: bool,
}

#[derive(Clone, Copy, Default)]
enum FieldKind {
    Address,
    Mime,
    #[default]
    Other,
}

impl Header {
    /// Consumes the current line. Returns false if the line shows that this is not a header.
    pub(super) fn consume_line(&mut self, lines: &Lines<'_>) -> bool {
        let (text, line_range) = (lines.text(), lines.byte_range());
        let is_continuation = self.has_fields && (text.starts_with(b" ") || text.starts_with(b"\t"));
        if !is_continuation {
            let Some(name) = field_name(text) else {
                // Like mail clients, skip a malformed line within a header.
                (self.in_private_field, self.field_kind) = (false, FieldKind::Other);
                return self.has_fields;
            };
            if !self.has_fields {
                (self.has_fields, self.start_offset) = (true, line_range.start);
            }
            self.begin_field(name, &line_range);
        }
        match self.field_kind {
            FieldKind::Address => self.address_fields.add(lines),
            FieldKind::Mime => self.mime_fields.add(lines),
            FieldKind::Other => {}
        }
        if self.in_private_field {
            match self.private_ranges.last_mut().filter(|last_range| last_range.end == line_range.start) {
                Some(last_range) => last_range.end = line_range.end,
                None => self.private_ranges.push(line_range),
            }
        }
        true
    }

    /// The kind of body that follows. `default_is_mail` applies to a part without a `Content-Type`, as in a digest.
    pub(super) fn body_kind(&self, default_is_mail: bool) -> BodyKind {
        let text = self.mime_fields.to_header();
        let parsed = MessageParser::new().parse_headers(&text);
        let Some((parsed, content_type)) =
            parsed.as_ref().and_then(|parsed| Some((parsed, parsed.content_type()?)))
        else {
            return if default_is_mail { BodyKind::Mail } else { BodyKind::Other };
        };
        let (kind, subtype) = (content_type.ctype(), content_type.subtype().unwrap_or_default());
        let has_subtype = |name: &str| subtype.eq_ignore_ascii_case(name);
        if kind.eq_ignore_ascii_case("multipart") {
            let boundary =
                content_type.attribute("boundary").map(str::trim_end).filter(|text| !text.is_empty());
            return boundary.map_or(BodyKind::Other, |boundary| {
                let boundary = boundary.as_bytes().to_vec();
                BodyKind::Multipart(Multipart {
                    boundary,
                    is_signed: has_subtype("signed"),
                    is_digest: has_subtype("digest"),
                })
            });
        }
        let encoding = parsed.root_part().content_transfer_encoding().unwrap_or_default().trim();
        let is_encoded =
            ["base64", "quoted-printable"].iter().any(|name| name.eq_ignore_ascii_case(encoding));
        let is_mail =
            kind.eq_ignore_ascii_case("message") && (has_subtype("rfc822") || has_subtype("global"));
        if is_mail && !is_encoded { BodyKind::Mail } else { BodyKind::Other }
    }

    /// The authors and recipients in this header.
    pub(super) fn addressees(&self) -> Addressees {
        let text = self.address_fields.to_header();
        let Some(parsed) = MessageParser::new().parse_headers(&text) else { return Addressees::default() };
        let resent = [parsed.resent_to(), parsed.resent_cc(), parsed.resent_bcc()].into_iter().flatten();
        let to = parsed.all_to().chain(parsed.all_cc()).chain(parsed.all_bcc()).chain(resent);
        Addressees {
            from: parsed.from().into_iter().flat_map(addresses).collect(),
            to: (!self.address_fields.is_truncated).then(|| to.flat_map(addresses).collect()),
        }
    }

    /// Classifies a new header field. A private one is for the sender alone, like Bcc, or the envelope lines that some
    /// mail clients put above a queued mail.
    fn begin_field(&mut self, name: &str, line_range: &Range<u64>) {
        let is_in = |names: &[&str]| names.iter().any(|other_name| other_name.eq_ignore_ascii_case(name));
        self.field_kind = match () {
            () if is_in(ADDRESS_FIELDS) => FieldKind::Address,
            () if is_in(MIME_FIELDS) => FieldKind::Mime,
            () => FieldKind::Other,
        };
        self.is_mail |= is_in(ADDRESS_FIELDS) || is_in(MIME_FIELDS) || is_in(OTHER_MAIL_FIELDS);
        self.in_private_field = private_headers::is_private(name);
        if self.in_private_field
            && !self.private_names.iter().any(|other_name| other_name.eq_ignore_ascii_case(name))
        {
            self.private_names.push(name.to_owned());
        }
        if private_headers::ends_queue_envelope(name) {
            self.private_ranges.clear();
            self.private_ranges.push(self.start_offset..line_range.start);
        }
    }
}

impl FieldBuffer {
    fn add(&mut self, lines: &Lines<'_>) {
        let text = lines.text();
        self.is_truncated |= lines.is_truncated() || self.text.len() + text.len() > MAX_BUFFERED_BYTES;
        if !self.is_truncated {
            self.text.extend_from_slice(text);
            self.text.extend_from_slice(b"\r\n");
        }
    }

    fn to_header(&self) -> Vec<u8> {
        [self.text.as_slice(), b"\r\n"].concat()
    }
}

fn addresses(field: mail_parser::AddressList<'_>) -> Vec<String> {
    field.mailboxes().filter_map(|mailbox| mailbox.address()).map(str::to_owned).collect()
}

/// The name of the field that a line begins (RFC 5322, sections 2.2 and 4.5).
fn field_name(line: &[u8]) -> Option<&str> {
    let colon = line.iter().position(|byte| *byte == b':')?;
    let name = line.get(..colon)?.trim_ascii_end();
    let is_name = !name.is_empty() && name.iter().all(u8::is_ascii_graphic);
    if is_name { str::from_utf8(name).ok() } else { None }
}
