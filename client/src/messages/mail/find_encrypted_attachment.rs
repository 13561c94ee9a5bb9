//! Finding the sealed part in a mail.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Seek as _, SeekFrom, Write};

use fairpost_proto::ids::Digest;
use fairpost_proto::mail_sealing;

use super::mime_walk::{MimeLeafPart, PartVisitResult, Visitor, walk};
use super::normalize::peek;
use super::{Error, MAGIC, MEDIA_TYPE};
use crate::files::spool::Spool;
use crate::messages::file_import::FileType;

/// How a sealed part was recognized. The first variant is the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DetectionMethod {
    /// Its media type.
    MediaType,
    /// The extension of its file name.
    Extension,
    /// Its first bytes.
    FirstBytes,
}

/// A sealed part that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedPart {
    /// How it was recognized.
    pub mark: DetectionMethod,
    /// The media type in its header; `None` if the input was the bare attachment.
    pub media_type: Option<String>,
    /// Its file name, without control characters.
    pub name: Option<String>,
    /// How deeply it was nested in forwarded mails.
    pub forwarded: usize,
    /// Its size in bytes.
    pub size: u64,
}

/// Finds the sealed part in `input`, a mail, an mbox file or the bare attachment, and writes its bytes to `out`.
///
/// Reads `input` once, to its end. Exactly one part must have the strongest [`DetectionMethod`], or else exactly one of
/// those must also begin with [`MAGIC`]. Identical parts count as one. The caller must check that the bytes are a
/// complete sealed mail.
///
/// # Errors
///
/// [`Error::NoSealedPart`] and [`Error::MoreThanOne`]; an error of its own for each limit; [`Error::Io`]. Nothing has
/// been written then, except with [`Error::Io`].
pub fn find(mut input: impl Read, mut out: impl Write) -> Result<SealedPart, Error> {
    let head = peek(&mut input)?;
    if head.starts_with(MAGIC) {
        let size = io::copy(&mut head.as_slice().chain(input), &mut out)?;
        out.flush()?;
        return Ok(SealedPart {
            mark: DetectionMethod::FirstBytes,
            media_type: None,
            name: None,
            forwarded: 0,
            size,
        });
    }
    let kind = FileType::of(&head);
    if let Some(kind) = kind.filter(FileType::is_closed) {
        return Err(Error::NoSealedPart { seen: kind.to_string() });
    }
    let mut search = Search { spool: Spool::new()?, spooled: 0, claims: BTreeMap::new(), closed: None };
    let seen = walk(head.as_slice().chain(input), &mut search)?;
    let instead = search.closed.or(kind);
    search.choose(&mut out, || instead.map_or_else(|| seen.to_string(), |kind| kind.to_string()))
}

/// Parts with equal claims, and the last of them that was new.
struct Claim {
    start: u64,
    found: SealedPart,
    /// The digest of each that differs from the others; none as long as there is only one part.
    different: BTreeSet<Digest>,
}

struct Search {
    /// All candidates, one after the other.
    spool: Spool,
    spooled: u64,
    /// By mark, and whether it begins with the magic: at most six.
    claims: BTreeMap<(DetectionMethod, bool), Claim>,
    /// The first thing in which a sealed part may be, and that can't be looked into.
    closed: Option<FileType>,
}

impl Visitor for Search {
    /// Content is kept when it has a mark.
    fn visit(&mut self, leaf: &MimeLeafPart, content: &mut dyn Read) -> Result<PartVisitResult, Error> {
        let has_magic = leaf.head.starts_with(MAGIC);
        let mark = if leaf.media_type.as_deref() == Some(MEDIA_TYPE) {
            DetectionMethod::MediaType
        } else if leaf.has_extension {
            DetectionMethod::Extension
        } else if has_magic {
            DetectionMethod::FirstBytes
        } else {
            self.closed = self.closed.or_else(|| {
                FileType::closed_in(leaf.media_type.as_deref(), leaf.name.as_deref(), &leaf.head)
            });
            return Ok(PartVisitResult::Nothing);
        };
        self.spool.seek(SeekFrom::Start(self.spooled))?;
        let size = io::copy(content, &mut self.spool)?;
        let mut claim = Claim {
            start: self.spooled,
            found: SealedPart {
                mark,
                media_type: leaf.media_type.clone(),
                name: leaf.name.clone(),
                forwarded: leaf.forwarded,
                size,
            },
            different: BTreeSet::new(),
        };
        if let Some(mut last) = self.claims.remove(&(mark, has_magic)) {
            if last.different.is_empty() {
                last.different.insert(self.digest(&last)?);
            }
            if !last.different.insert(self.digest(&claim)?) {
                // It was there before: the next one takes its place in the spool.
                self.claims.insert((mark, has_magic), last);
                return Ok(PartVisitResult::All);
            }
            claim.different = last.different;
        }
        self.claims.insert((mark, has_magic), claim);
        self.spooled += size;
        Ok(PartVisitResult::All)
    }
}

impl Search {
    fn digest(&mut self, claim: &Claim) -> Result<Digest, Error> {
        self.spool.seek(SeekFrom::Start(claim.start))?;
        let part = (&mut self.spool).take(claim.found.size);
        Ok(mail_sealing::body_digest(part).map_err(io::Error::other)?)
    }

    fn choose(mut self, out: &mut impl Write, seen: impl FnOnce() -> String) -> Result<SealedPart, Error> {
        let strongest = self.claims.keys().next().map(|(mark, _)| *mark);
        let Some(mark) = strongest else {
            return Err(Error::NoSealedPart { seen: seen() });
        };
        let claim = self.claims.remove(&(mark, true)).or_else(|| self.claims.remove(&(mark, false)));
        match claim {
            Some(Claim { start, found, different }) if different.len() < 2 => {
                self.spool.seek(SeekFrom::Start(start))?;
                io::copy(&mut self.spool.take(found.size), out)?;
                out.flush()?;
                Ok(found)
            }
            other => Err(Error::MoreThanOne { count: other.map_or(0, |claim| claim.different.len() as u64) }),
        }
    }
}
