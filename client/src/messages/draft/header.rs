//! Parses one header: its private lines, its addresses, and the kind of body that follows.

use std::ops::Range;

use mail_parser::{MessageParser, MimeHeaders as _};

use super::line_reader::Lines;
use super::private_headers;

/// The maximum number of bytes kept of the address fields, and of the MIME fields.
const MAX_KEPT: usize = 1 << 20;

/// Fields that name people, in lower case.
const PEOPLE: &[&str] = &["from", "to", "cc", "bcc", "resent-to", "resent-cc", "resent-bcc"];

/// Fields that say what a part is, in lower case.
const MEDIA: &[&str] = &["content-type", "content-transfer-encoding"];

/// Further fields of which a mail has at least one, in lower case.
const USUAL: &[&str] = &[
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
    pub(super) is_begun: bool,
    /// Whether a field that is typical of mails has been read.
    pub(super) is_mail: bool,
    /// The byte ranges of its private lines.
    pub(super) cuts: Vec<Range<u64>>,
    /// The names of the private fields.
    pub(super) private: Vec<String>,
    /// Where it begins.
    start: u64,
    people: Kept,
    media: Kept,
    /// The present field is private.
    is_private: bool,
    /// What the present field is about.
    about: About,
}

/// Fields, as a header of their own.
#[derive(Default)]
struct Kept {
    text: Vec<u8>,
    /// There were more.
    is_short: bool,
}

#[derive(Clone, Copy, Default)]
enum About {
    People,
    Media,
    #[default]
    Other,
}

impl Header {
    /// Consumes the current line. Returns false if the line shows that this is not a header.
    pub(super) fn take(&mut self, lines: &Lines<'_>) -> bool {
        let (text, place) = (lines.text(), lines.place());
        let goes_on = self.is_begun && (text.starts_with(b" ") || text.starts_with(b"\t"));
        if !goes_on {
            let Some(name) = name(text) else {
                // Programs read on below a line that is no field.
                (self.is_private, self.about) = (false, About::Other);
                return self.is_begun;
            };
            if !self.is_begun {
                (self.is_begun, self.start) = (true, place.start);
            }
            self.begin(name, &place);
        }
        match self.about {
            About::People => self.people.add(lines),
            About::Media => self.media.add(lines),
            About::Other => {}
        }
        if self.is_private {
            match self.cuts.last_mut().filter(|cut| cut.end == place.start) {
                Some(cut) => cut.end = place.end,
                None => self.cuts.push(place),
            }
        }
        true
    }

    /// The kind of body that follows. `default_is_mail` applies to a part without a `Content-Type`, as in a digest.
    pub(super) fn content(&self, default_is_mail: bool) -> BodyKind {
        let text = self.media.whole();
        let parsed = MessageParser::new().parse_headers(&text);
        let Some((parsed, media)) = parsed.as_ref().and_then(|parsed| Some((parsed, parsed.content_type()?)))
        else {
            return if default_is_mail { BodyKind::Mail } else { BodyKind::Other };
        };
        let (kind, subtype) = (media.ctype(), media.subtype().unwrap_or_default());
        let is = |name: &str| subtype.eq_ignore_ascii_case(name);
        if kind.eq_ignore_ascii_case("multipart") {
            let boundary = media.attribute("boundary").map(str::trim_end).filter(|text| !text.is_empty());
            return boundary.map_or(BodyKind::Other, |boundary| {
                let boundary = boundary.as_bytes().to_vec();
                BodyKind::Multipart(Multipart { boundary, is_signed: is("signed"), is_digest: is("digest") })
            });
        }
        let encoding = parsed.content_transfer_encoding().unwrap_or_default().trim();
        let is_encoded = ["base64", "quoted-printable"].iter().any(|one| one.eq_ignore_ascii_case(encoding));
        let is_mail = kind.eq_ignore_ascii_case("message") && (is("rfc822") || is("global"));
        if is_mail && !is_encoded { BodyKind::Mail } else { BodyKind::Other }
    }

    /// The authors and recipients in this header.
    pub(super) fn people(&self) -> Addressees {
        let text = self.people.whole();
        let Some(parsed) = MessageParser::new().parse_headers(&text) else { return Addressees::default() };
        let resent = [parsed.resent_to(), parsed.resent_cc(), parsed.resent_bcc()].into_iter().flatten();
        let to = parsed.all_to().chain(parsed.all_cc()).chain(parsed.all_bcc()).chain(resent);
        Addressees {
            from: parsed.from().into_iter().flat_map(addresses).collect(),
            to: (!self.people.is_short).then(|| to.flat_map(addresses).collect()),
        }
    }

    /// Begins a field.
    fn begin(&mut self, name: &str, place: &Range<u64>) {
        let is_in = |names: &[&str]| names.iter().any(|known| known.eq_ignore_ascii_case(name));
        self.about = match () {
            () if is_in(PEOPLE) => About::People,
            () if is_in(MEDIA) => About::Media,
            () => About::Other,
        };
        self.is_mail |= is_in(PEOPLE) || is_in(MEDIA) || is_in(USUAL);
        self.is_private = private_headers::is_private(name);
        if self.is_private && !self.private.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            self.private.push(name.to_owned());
        }
        if private_headers::ends_envelope(name) {
            self.cuts.clear();
            self.cuts.push(self.start..place.start);
        }
    }
}

impl Kept {
    fn add(&mut self, lines: &Lines<'_>) {
        let text = lines.text();
        self.is_short |= lines.is_short() || self.text.len() + text.len() > MAX_KEPT;
        if !self.is_short {
            self.text.extend_from_slice(text);
            self.text.extend_from_slice(b"\r\n");
        }
    }

    fn whole(&self) -> Vec<u8> {
        [self.text.as_slice(), b"\r\n"].concat()
    }
}

fn addresses(field: &mail_parser::Address<'_>) -> Vec<String> {
    field.iter().filter_map(|one| one.address.as_deref()).map(str::to_owned).collect()
}

/// The name of the field that a line begins (RFC 5322, sections 2.2 and 4.5).
fn name(line: &[u8]) -> Option<&str> {
    let colon = line.iter().position(|byte| *byte == b':')?;
    let name = line.get(..colon)?.trim_ascii_end();
    let is_name = !name.is_empty() && name.iter().all(u8::is_ascii_graphic);
    if is_name { str::from_utf8(name).ok() } else { None }
}
