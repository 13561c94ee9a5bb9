//! Traverses a saved mail: its MIME parts, forwarded mails, and content embedded in text.
//!
//! All searches share this traversal, each with its own [`Visitor`]. Memory does not grow with the mail.

use std::io::{self, BufReader, Read};

use super::body::{Body, Encoding, begins_run};
use super::line_reader::{Lines, MimePartTerminator};
use super::mime_headers::{self, MimePartKind, Part};
use super::normalize::{peek, plain};
use super::{Error, MAX_FORWARDED, MAX_NESTED, smime_opaque_signed, tnef};

/// How many texts within each other are looked into for mails, and for what stands there in base64.
const MAX_WITHIN: usize = 4;

/// How many different media types are remembered.
const MAX_SEEN: usize = 16;

/// How much is read at a time.
const BUFFER: usize = 8192;

/// A leaf of the MIME tree: a part that is neither a multipart nor a mail.
#[derive(Debug, Default)]
pub(crate) struct MimeLeafPart {
    /// The declared media type, in lower case; `None` if it has no header.
    pub(crate) media_type: Option<String>,
    /// Its file name, without control characters.
    pub(crate) name: Option<String>,
    /// Its file name ends in [`EXTENSION`](super::EXTENSION).
    pub(crate) has_extension: bool,
    /// How deeply it is nested in forwarded mails.
    pub(crate) forwarded: usize,
    /// Its first bytes, up to 8 KiB.
    pub(crate) head: Vec<u8>,
}

/// How much of a leaf a visitor has consumed.
pub(crate) enum PartVisitResult {
    /// The visitor is done with the leaf, which is not searched further.
    All,
    /// The visitor has read nothing of it.
    Nothing,
    /// The visitor has read all of it, and returns a copy to be searched for nested content.
    Copy(Vec<u8>),
}

/// A search over the leaves of a mail.
pub(crate) trait Visitor {
    /// Inspects a leaf, and may read `content`, which starts with `leaf.head`.
    fn visit(&mut self, leaf: &MimeLeafPart, content: &mut dyn Read) -> Result<PartVisitResult, Error>;
}

/// Calls `visitor` for each leaf of `input`: a mail, an mbox file, or any text. Returns the media types seen.
pub(crate) fn walk(input: impl Read, visitor: &mut dyn Visitor) -> Result<SeenMediaTypes, Error> {
    let mut input = BufReader::with_capacity(64 << 10, plain(input)?);
    let is_mbox = io::BufRead::fill_buf(&mut input)?.starts_with(b"From ");
    let mut walk = Walk { visitor, seen: SeenMediaTypes::default() };
    let mut lines = Lines::new(&mut input, is_mbox);
    while walk.message(&mut lines, Depth::default())? == MimePartTerminator::Mail {}
    Ok(walk.seen)
}

/// Whether a long text is a mail, or an mbox file.
pub(crate) fn is_mail(text: &[u8]) -> io::Result<bool> {
    let head = peek(&mut plain(text)?)?;
    Ok(head.starts_with(b"From ") || mime_headers::begins_mail(&head))
}

struct Walk<'v> {
    visitor: &'v mut dyn Visitor,
    seen: SeenMediaTypes,
}

impl Walk<'_> {
    /// A mail. Empty lines before its header are passed over; so is, in the header, the "From " line of an mbox file.
    fn message(&mut self, lines: &mut Lines<'_>, depth: Depth) -> Result<MimePartTerminator, Error> {
        loop {
            if let Some(stop) = lines.next()? {
                return Ok(stop);
            }
            if !lines.piece().0.trim_ascii().is_empty() {
                break;
            }
        }
        lines.again();
        self.entity(lines, depth, "text/plain")
    }

    /// A header and what it describes.
    fn entity(
        &mut self,
        lines: &mut Lines<'_>,
        depth: Depth,
        default: &str,
    ) -> Result<MimePartTerminator, Error> {
        let (part, stop) = mime_headers::read(lines, default)?;
        self.seen.add(if part.has_header || depth != Depth::default() {
            &part.media_type
        } else {
            "a text without a mail header"
        });
        if let Some(stop) = stop {
            return Ok(stop);
        }
        match &part.kind {
            MimePartKind::Multipart { boundary } => {
                let default =
                    if part.media_type == "multipart/digest" { "message/rfc822" } else { "text/plain" };
                self.multipart(lines, depth.nested()?, boundary.clone(), default)
            }
            MimePartKind::Message if part.encoding == Encoding::Identity => {
                self.message(lines, depth.forwarded()?)
            }
            MimePartKind::Message => {
                // RFC 2046 §5.2.1 forbids it, and some relays do it all the same.
                let mut body = Body::new(lines, part.encoding);
                self.encoded_message(&mut body, depth.forwarded()?)?;
                Ok(body.finish()?)
            }
            MimePartKind::Leaf => {
                let Part { encoding, media_type, name, has_extension, .. } = part;
                let mut body = Body::new(lines, encoding);
                let leaf = MimeLeafPart {
                    media_type: Some(media_type),
                    name,
                    has_extension,
                    ..MimeLeafPart::default()
                };
                self.leaf(leaf, &mut body, depth)?;
                Ok(body.finish()?)
            }
        }
    }

    fn multipart(
        &mut self,
        lines: &mut Lines<'_>,
        depth: Depth,
        boundary: Vec<u8>,
        default: &str,
    ) -> Result<MimePartTerminator, Error> {
        let own = lines.enter(boundary);
        // Parts whose boundaries are damaged are part of the text above or below the others.
        let mut stop = self.text(lines, depth)?;
        while stop == (MimePartTerminator::Boundary { level: own, last: false }) {
            stop = self.entity(lines, depth, default)?;
        }
        lines.leave(own);
        if stop == (MimePartTerminator::Boundary { level: own, last: true }) {
            stop = self.text(lines, depth)?;
        }
        Ok(stop)
    }

    /// A mail whose boundaries are its own.
    fn encoded_message(&mut self, mail: &mut dyn Read, depth: Depth) -> Result<(), Error> {
        let mut input = BufReader::with_capacity(BUFFER, plain(mail)?);
        self.message(&mut Lines::new(&mut input, false), depth)?;
        Ok(())
    }

    /// Content: shown to the visitor, and looked into unless that is what it wanted.
    fn leaf(
        &mut self,
        mut leaf: MimeLeafPart,
        mut content: &mut dyn Read,
        depth: Depth,
    ) -> Result<(), Error> {
        leaf.forwarded = depth.forwarded;
        leaf.head = peek(&mut content)?;
        let head = leaf.head.clone();
        let taken = self.visitor.visit(&leaf, &mut head.as_slice().chain(&mut content))?;
        match taken {
            PartVisitResult::All => Ok(()),
            PartVisitResult::Nothing => self.within(&leaf, &mut head.as_slice().chain(content), depth),
            PartVisitResult::Copy(bytes) => self.within(&leaf, &mut bytes.as_slice(), depth),
        }
    }

    /// Searches inside a leaf: TNEF attachments, opaque-signed content, a mail that was pasted as text, and runs of
    /// base64 in any text.
    fn within(&mut self, leaf: &MimeLeafPart, content: &mut dyn Read, depth: Depth) -> Result<(), Error> {
        let has_no_text = ["image/", "audio/", "video/", "font/"]
            .iter()
            .any(|kind| leaf.media_type.as_ref().is_some_and(|found| found.starts_with(kind)));
        if has_no_text || depth.within == MAX_WITHIN {
            return Ok(());
        }
        let inner = Depth { within: depth.within + 1, ..depth };
        if tnef::is(&leaf.head) {
            return tnef::unpack(content, |content| self.leaf(MimeLeafPart::default(), content, inner));
        }
        if smime_opaque_signed::is(&leaf.head) {
            return self.encoded_message(&mut smime_opaque_signed::SignedContentReader::new(content), inner);
        }
        let mut input = BufReader::with_capacity(BUFFER, plain(content)?);
        if mime_headers::begins_mail(io::BufRead::fill_buf(&mut input)?) && depth.forwarded < MAX_FORWARDED {
            let inner = Depth { forwarded: depth.forwarded + 1, ..inner };
            self.message(&mut Lines::new(&mut input, false), inner)?;
            return Ok(());
        }
        self.text(&mut Lines::new(&mut input, false), depth)?;
        Ok(())
    }

    /// A text, up to the next stop: what begins there in base64 is a leaf.
    fn text(&mut self, lines: &mut Lines<'_>, depth: Depth) -> Result<MimePartTerminator, Error> {
        if depth.within == MAX_WITHIN {
            return Ok(lines.skip()?);
        }
        let inner = Depth { within: depth.within + 1, ..depth };
        loop {
            if let Some(stop) = lines.next()? {
                return Ok(stop);
            }
            if lines.starts() && begins_run(lines.piece().0) {
                lines.again();
                let mut run = Body::run(lines);
                self.leaf(MimeLeafPart::default(), &mut run, inner)?;
                io::copy(&mut run, &mut io::sink())?;
                // Where the base64 ends, the text goes on. At the end of the input, that comes again.
                let stop = run.finish()?;
                if stop != MimePartTerminator::End {
                    return Ok(stop);
                }
            }
        }
    }
}

/// The nesting depth of a part.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Depth {
    forwarded: usize,
    nested: usize,
    within: usize,
}

impl Depth {
    fn forwarded(self) -> Result<Self, Error> {
        let forwarded = self.forwarded + 1;
        if forwarded > MAX_FORWARDED {
            return Err(Error::ForwardedTooDeep { limit: MAX_FORWARDED });
        }
        Ok(Self { forwarded, ..self })
    }

    fn nested(self) -> Result<Self, Error> {
        let nested = self.nested + 1;
        if nested > MAX_NESTED {
            return Err(Error::NestedTooDeep { limit: MAX_NESTED });
        }
        Ok(Self { nested, ..self })
    }
}

/// The first few distinct media types in a mail.
#[derive(Default)]
pub(crate) struct SeenMediaTypes {
    types: Vec<String>,
    more: bool,
}

impl SeenMediaTypes {
    fn add(&mut self, media_type: &str) {
        if self.types.iter().any(|seen| seen == media_type) {
            return;
        }
        if self.types.len() < MAX_SEEN {
            self.types.push(media_type.to_owned());
        } else {
            self.more = true;
        }
    }
}

impl std::fmt::Display for SeenMediaTypes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&if self.types.is_empty() { "an empty file".to_owned() } else { self.types.join(", ") })?;
        f.write_str(if self.more { " and others" } else { "" })
    }
}
