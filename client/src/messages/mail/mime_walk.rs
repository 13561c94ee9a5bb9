//! Traverses a saved mail: its MIME parts, forwarded mails, and content embedded in text.
//!
//! All searches share this traversal, each with its own [`Visitor`]. Memory does not grow with the mail.

use std::io::{self, BufReader, Cursor, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;
use fairpost_mime::mime::{CmsType, SignedContentReader};

use super::body::{Body, Encoding, begins_inline_base64};
use super::line_reader::{Lines, MimePartTerminator};
use super::mime_headers::{self, MimePartKind, Part};
use super::{Error, MAX_FORWARDED, MAX_NESTED, tnef};

/// The maximum nesting depth of content that is embedded in a leaf, such as a pasted mail or inline base64.
const MAX_EMBEDDED_DEPTH: usize = 4;

/// How many different media types are remembered.
const MAX_SEEN_TYPES: usize = 16;

const BUFFER_BYTES: usize = 8192;

/// A leaf of the MIME tree: a part that is neither a multipart nor a mail.
#[derive(Debug, Default)]
pub(crate) struct MimeLeafPart {
    /// The declared media type, in lower case; `None` if it has no header.
    pub(crate) media_type: Option<String>,
    /// Its file name, without control characters.
    pub(crate) name: Option<String>,
    /// Its file name ends in [`EXTENSION`](super::EXTENSION).
    pub(crate) has_sealed_extension: bool,
    /// How deeply it is nested in forwarded mails.
    pub(crate) forwarding_depth: usize,
    /// Its first bytes, up to 8 KiB.
    pub(crate) head: Vec<u8>,
}

/// How much of a leaf a visitor has consumed.
pub(crate) enum PartVisitResult {
    /// The visitor is done with the leaf, which is not searched further.
    Consumed,
    /// The visitor has read nothing of it.
    Unread,
    /// The visitor has read all of it, and returns a copy to be searched for nested content.
    Copied(Vec<u8>),
}

/// A search over the leaves of a mail.
pub(crate) trait Visitor {
    /// Inspects a leaf, and may read `content`, which starts with `leaf.head`.
    fn visit(&mut self, leaf: &MimeLeafPart, content: &mut dyn Read) -> Result<PartVisitResult, Error>;
}

/// Calls `visitor` for each leaf of `input`: a mail, an mbox file, or any text. Returns the media types seen.
pub(crate) fn walk(input: impl Read, visitor: &mut dyn Visitor) -> Result<SeenMediaTypes, Error> {
    let mut input = BufReader::with_capacity(64 << 10, decode_by_bom(input)?);
    let is_mbox = io::BufRead::fill_buf(&mut input)?.starts_with(b"From ");
    let mut walk = Walk { visitor, seen_types: SeenMediaTypes::default() };
    let mut lines = Lines::new(&mut input, is_mbox);
    while walk.walk_message(&mut lines, Depth::default())? == MimePartTerminator::Mail {}
    Ok(walk.seen_types)
}

/// Whether a text begins like a MIME mail or an mbox file.
pub(crate) fn is_mail(text: &[u8]) -> io::Result<bool> {
    let head = read_chunk(&mut decode_by_bom(text)?)?;
    Ok(head.starts_with(b"From ") || mime_headers::begins_mail(&head))
}

/// Consumes and returns the first bytes of `input`.
pub(super) fn read_chunk(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    input.take(BUFFER_BYTES as u64).read_to_end(&mut head)?;
    Ok(head)
}

/// Strips a byte order mark, and converts to UTF-8 if it is that of UTF-16. Other input stays as it is.
fn decode_by_bom(input: impl Read) -> io::Result<impl Read> {
    let mut text = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input);
    // Callers detect the format in the first read, which would otherwise have only three bytes.
    Ok(Cursor::new(read_chunk(&mut text)?).chain(text))
}

struct Walk<'v> {
    visitor: &'v mut dyn Visitor,
    seen_types: SeenMediaTypes,
}

impl Walk<'_> {
    /// Walks a mail, skipping empty lines before its header. The header parser ignores an mbox "From " line.
    fn walk_message(&mut self, lines: &mut Lines<'_>, depth: Depth) -> Result<MimePartTerminator, Error> {
        loop {
            if let Some(terminator) = lines.next()? {
                return Ok(terminator);
            }
            if !lines.chunk().0.trim_ascii().is_empty() {
                break;
            }
        }
        lines.push_back();
        self.walk_entity(lines, depth, "text/plain")
    }

    /// Walks a MIME entity: a header and its body.
    fn walk_entity(
        &mut self,
        lines: &mut Lines<'_>,
        depth: Depth,
        default_type: &str,
    ) -> Result<MimePartTerminator, Error> {
        let (part, terminator) = mime_headers::read(lines, default_type)?;
        self.seen_types.add(if part.has_header || depth != Depth::default() {
            &part.media_type
        } else {
            "a text without a mail header"
        });
        if let Some(terminator) = terminator {
            return Ok(terminator);
        }
        match &part.kind {
            MimePartKind::Multipart { boundary } => {
                let default_type =
                    if part.media_type == "multipart/digest" { "message/rfc822" } else { "text/plain" };
                self.walk_multipart(lines, depth.enter_multipart()?, boundary.clone(), default_type)
            }
            MimePartKind::Message if part.encoding == Encoding::Identity => {
                self.walk_message(lines, depth.enter_forwarded()?)
            }
            MimePartKind::Message => {
                // RFC 2046 §5.2.1 forbids a transfer encoding for a nested mail, but some relays apply one.
                let mut body = Body::new(lines, part.encoding);
                self.walk_decoded_message(&mut body, depth.enter_forwarded()?)?;
                Ok(body.finish()?)
            }
            MimePartKind::Leaf => {
                let Part { encoding, media_type, name, has_sealed_extension, .. } = part;
                let mut body = Body::new(lines, encoding);
                let leaf = MimeLeafPart {
                    media_type: Some(media_type),
                    name,
                    has_sealed_extension,
                    ..MimeLeafPart::default()
                };
                self.visit_leaf(leaf, &mut body, depth)?;
                Ok(body.finish()?)
            }
        }
    }

    fn walk_multipart(
        &mut self,
        lines: &mut Lines<'_>,
        depth: Depth,
        boundary: Vec<u8>,
        default_type: &str,
    ) -> Result<MimePartTerminator, Error> {
        let level = lines.enter(boundary);
        // The preamble and the epilogue are searched too, since parts with damaged boundaries end up there.
        let mut terminator = self.scan_text(lines, depth)?;
        while terminator == (MimePartTerminator::Boundary { level, last: false }) {
            terminator = self.walk_entity(lines, depth, default_type)?;
        }
        lines.leave(level);
        if terminator == (MimePartTerminator::Boundary { level, last: true }) {
            terminator = self.scan_text(lines, depth)?;
        }
        Ok(terminator)
    }

    /// Walks a mail that was decoded from a part, in which the outer boundaries don't apply.
    fn walk_decoded_message(&mut self, mail: &mut dyn Read, depth: Depth) -> Result<(), Error> {
        let mut input = BufReader::with_capacity(BUFFER_BYTES, decode_by_bom(mail)?);
        self.walk_message(&mut Lines::new(&mut input, false), depth)?;
        Ok(())
    }

    /// Passes a leaf to the visitor, and then searches inside it unless the visitor has consumed it.
    fn visit_leaf(
        &mut self,
        mut leaf: MimeLeafPart,
        mut content: &mut dyn Read,
        depth: Depth,
    ) -> Result<(), Error> {
        leaf.forwarding_depth = depth.forwarded;
        leaf.head = read_chunk(&mut content)?;
        let head = leaf.head.clone();
        let result = self.visitor.visit(&leaf, &mut head.as_slice().chain(&mut content))?;
        match result {
            PartVisitResult::Consumed => Ok(()),
            PartVisitResult::Unread => self.search_inside(&leaf, &mut head.as_slice().chain(content), depth),
            PartVisitResult::Copied(bytes) => self.search_inside(&leaf, &mut bytes.as_slice(), depth),
        }
    }

    /// Searches inside a leaf: TNEF attachments, opaque-signed content, a mail that was pasted as text, and runs of
    /// base64 in any text.
    fn search_inside(
        &mut self,
        leaf: &MimeLeafPart,
        content: &mut dyn Read,
        depth: Depth,
    ) -> Result<(), Error> {
        let has_no_text = ["image/", "audio/", "video/", "font/"]
            .iter()
            .any(|kind| leaf.media_type.as_ref().is_some_and(|media_type| media_type.starts_with(kind)));
        if has_no_text || depth.embedded == MAX_EMBEDDED_DEPTH {
            return Ok(());
        }
        let inner_depth = Depth { embedded: depth.embedded + 1, ..depth };
        if tnef::has_signature(&leaf.head) {
            return tnef::unpack(content, |content| {
                self.visit_leaf(MimeLeafPart::default(), content, inner_depth)
            });
        }
        if CmsType::of(&leaf.head) == Some(CmsType::Signed) {
            return self.walk_decoded_message(&mut SignedContentReader::new(content), inner_depth);
        }
        let mut input = BufReader::with_capacity(BUFFER_BYTES, decode_by_bom(content)?);
        if mime_headers::begins_mail(io::BufRead::fill_buf(&mut input)?) && depth.forwarded < MAX_FORWARDED {
            let inner_depth = Depth { forwarded: depth.forwarded + 1, ..inner_depth };
            self.walk_message(&mut Lines::new(&mut input, false), inner_depth)?;
            return Ok(());
        }
        self.scan_text(&mut Lines::new(&mut input, false), depth)?;
        Ok(())
    }

    /// Scans a text up to the next terminator, and visits each recognized block of inline base64 as a leaf.
    fn scan_text(&mut self, lines: &mut Lines<'_>, depth: Depth) -> Result<MimePartTerminator, Error> {
        if depth.embedded == MAX_EMBEDDED_DEPTH {
            return Ok(lines.skip()?);
        }
        let inner_depth = Depth { embedded: depth.embedded + 1, ..depth };
        loop {
            if let Some(terminator) = lines.next()? {
                return Ok(terminator);
            }
            if lines.starts_line() && begins_inline_base64(lines.chunk().0) {
                lines.push_back();
                let mut block = Body::inline_base64(lines);
                self.visit_leaf(MimeLeafPart::default(), &mut block, inner_depth)?;
                io::copy(&mut block, &mut io::sink())?;
                // `End` may be just the end of the base64. If the input has ended, `lines.next()` reports that again.
                let terminator = block.finish()?;
                if terminator != MimePartTerminator::End {
                    return Ok(terminator);
                }
            }
        }
    }
}

/// The nesting depth of a part.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Depth {
    forwarded: usize,
    multipart: usize,
    embedded: usize,
}

impl Depth {
    fn enter_forwarded(self) -> Result<Self, Error> {
        let forwarded = self.forwarded + 1;
        if forwarded > MAX_FORWARDED {
            return Err(Error::ForwardedTooDeep { limit: MAX_FORWARDED });
        }
        Ok(Self { forwarded, ..self })
    }

    fn enter_multipart(self) -> Result<Self, Error> {
        let nested = self.multipart + 1;
        if nested > MAX_NESTED {
            return Err(Error::NestedTooDeep { limit: MAX_NESTED });
        }
        Ok(Self { multipart: nested, ..self })
    }
}

/// The first few distinct media types in a mail.
#[derive(Default)]
pub(crate) struct SeenMediaTypes {
    types: Vec<String>,
    has_more: bool,
}

impl SeenMediaTypes {
    fn add(&mut self, media_type: &str) {
        if self.types.iter().any(|seen| seen == media_type) {
            return;
        }
        if self.types.len() < MAX_SEEN_TYPES {
            self.types.push(media_type.to_owned());
        } else {
            self.has_more = true;
        }
    }
}

impl std::fmt::Display for SeenMediaTypes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&if self.types.is_empty() { "an empty file".to_owned() } else { self.types.join(", ") })?;
        f.write_str(if self.has_more { " and others" } else { "" })
    }
}
