//! Finding the sealed part in a mail.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Seek as _, SeekFrom, Write};

use fairpost_proto::ids::Digest;
use fairpost_proto::mail_sealing;

use super::mime_walk::{MimeLeafPart, PartVisitResult, Visitor, read_chunk, walk};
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
    /// Its file name, without control characters. Raw bytes that are not UTF-8 are read as Windows-1252.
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
    let head = read_chunk(&mut input)?;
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
    if let Some(kind) = kind.filter(|kind| kind.is_opaque_container() || kind.is_unreadable_text()) {
        return Err(Error::NoSealedPart { seen: kind.to_string() });
    }
    let mut search = SealedPartSearch {
        spool: Spool::new()?,
        spooled_bytes: 0,
        candidates: BTreeMap::new(),
        opaque_container: None,
    };
    let media_types = walk(head.as_slice().chain(input), &mut search)?;
    let other_type = search.opaque_container.or(kind);
    search
        .write_best(&mut out, || other_type.map_or_else(|| media_types.to_string(), |kind| kind.to_string()))
}

/// The last distinct part among those that were detected in the same way.
struct Candidate {
    spool_offset: u64,
    part: SealedPart,
    /// The digests of all those parts; empty as long as there has been only one.
    distinct_digests: BTreeSet<Digest>,
}

struct SealedPartSearch {
    /// All candidates, one after the other.
    spool: Spool,
    spooled_bytes: u64,
    /// By detection method, and by whether the part begins with the magic: at most six.
    candidates: BTreeMap<(DetectionMethod, bool), Candidate>,
    /// The first attachment that may contain a sealed part, but can't be searched.
    opaque_container: Option<FileType>,
}

impl Visitor for SealedPartSearch {
    /// Spools a MIME leaf that looks like a sealed part, and records how it was detected (`mark`).
    fn visit(&mut self, leaf: &MimeLeafPart, content: &mut dyn Read) -> Result<PartVisitResult, Error> {
        let has_magic = leaf.head.starts_with(MAGIC);
        let method = if leaf.media_type.as_deref() == Some(MEDIA_TYPE) {
            DetectionMethod::MediaType
        } else if leaf.has_sealed_extension {
            DetectionMethod::Extension
        } else if has_magic {
            DetectionMethod::FirstBytes
        } else {
            self.opaque_container = self.opaque_container.or_else(|| {
                FileType::of_opaque_attachment(leaf.media_type.as_deref(), leaf.name.as_deref(), &leaf.head)
            });
            return Ok(PartVisitResult::Unread);
        };
        self.spool.seek(SeekFrom::Start(self.spooled_bytes))?;
        let size = io::copy(content, &mut self.spool)?;
        let mut candidate = Candidate {
            spool_offset: self.spooled_bytes,
            part: SealedPart {
                mark: method,
                media_type: leaf.media_type.clone(),
                name: leaf.name.clone(),
                forwarded: leaf.forwarding_depth,
                size,
            },
            distinct_digests: BTreeSet::new(),
        };
        if let Some(mut previous) = self.candidates.remove(&(method, has_magic)) {
            if previous.distinct_digests.is_empty() {
                previous.distinct_digests.insert(self.digest(&previous)?);
            }
            if !previous.distinct_digests.insert(self.digest(&candidate)?) {
                // A duplicate: the next candidate overwrites it in the spool.
                self.candidates.insert((method, has_magic), previous);
                return Ok(PartVisitResult::Consumed);
            }
            candidate.distinct_digests = previous.distinct_digests;
        }
        self.candidates.insert((method, has_magic), candidate);
        self.spooled_bytes += size;
        Ok(PartVisitResult::Consumed)
    }
}

impl SealedPartSearch {
    fn digest(&mut self, candidate: &Candidate) -> Result<Digest, Error> {
        self.spool.seek(SeekFrom::Start(candidate.spool_offset))?;
        let part = (&mut self.spool).take(candidate.part.size);
        Ok(mail_sealing::body_digest(part).map_err(io::Error::other)?)
    }

    /// Writes the best candidate to `out`. Fails if there is none, or several different ones.
    fn write_best(
        mut self,
        out: &mut impl Write,
        describe_input: impl FnOnce() -> String,
    ) -> Result<SealedPart, Error> {
        let strongest = self.candidates.keys().next().map(|(method, _)| *method);
        let Some(method) = strongest else {
            return Err(Error::NoSealedPart { seen: describe_input() });
        };
        let candidate =
            self.candidates.remove(&(method, true)).or_else(|| self.candidates.remove(&(method, false)));
        match candidate {
            Some(Candidate { spool_offset, part, distinct_digests }) if distinct_digests.len() < 2 => {
                self.spool.seek(SeekFrom::Start(spool_offset))?;
                io::copy(&mut self.spool.take(part.size), out)?;
                out.flush()?;
                Ok(part)
            }
            other => Err(Error::MoreThanOne {
                count: other.map_or(0, |candidate| candidate.distinct_digests.len() as u64),
            }),
        }
    }
}
