//! Extracts the embedded evidence from a delivery certificate.
//!
//! The PDF is read by `lopdf`. What is embedded in it is recognized by its first bytes, since viewers rename, compress
//! and move files when they save.

use std::collections::BTreeSet;
use std::io::{self, Read};

use fairpost_mime::mime::{CmsType, SignedContentReader};
use fairpost_proto::proof;
use lopdf::{Dictionary, Document, Object, ObjectId, Stream};

use super::SELF_DESCRIBED;
use super::pdf_loader::{CpuTimeBudget, MAX_BYTES, MAX_OBJECTS, is_too_large};
use crate::evidence::{content_proof, pades};
use crate::messages::file_import::FileType;
use crate::messages::mail::mime_walk::{self, MimeLeafPart, PartVisitResult, Visitor};
use crate::messages::mail::{self, MAGIC};

/// Why a certificate can't be read from a PDF.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// Reading failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The enclosing mail exceeds a limit of the MIME reader.
    #[error(transparent)]
    Mail(mail::Error),
    /// The file exceeds the size limit.
    #[error(
        "the PDF is too large for a delivery certificate: it decompresses to more than {MAX_BYTES} bytes or \
         {MAX_OBJECTS} objects. If it embeds a proof, extract the attachments with `pdfdetach -saveall`, then pass the \
         proof file instead of the PDF, and the mail with --mail"
    )]
    TooLarge,
    /// Parsing it takes far longer than a real certificate would.
    #[error(
        "parsing the PDF timed out. If it embeds a proof, extract the attachments with `pdfdetach -saveall`, then pass \
         the proof file instead of the PDF, and the mail with --mail"
    )]
    TooSlow,
    /// The PDF is password-protected.
    #[error(
        "the PDF is protected with a password: open it in a PDF viewer, save it without one, and give that"
    )]
    Password,
    /// The PDF is damaged or truncated.
    #[error("the PDF is damaged, or its end is missing: get the PDF again, and give the file unmodified")]
    Damaged,
    /// The PDF contains no proof.
    #[error(
        "this PDF has no embedded proof. Printing, scanning or exporting a certificate to a new PDF loses the \
         proof, and the page alone proves nothing: give the file unmodified"
    )]
    NoCertificate,
    /// The PDF contains several proofs.
    #[error(
        "the file contains {found} delivery certificates or proofs that cannot be verified together: give only \
         those about one mail, and at most 16"
    )]
    Several {
        /// How many.
        found: usize,
    },
    /// The PDF contains no proof, but another PDF.
    #[error(
        "this PDF has no embedded proof, but another PDF is attached to it. Save the attachment in a PDF viewer or \
         with `pdfdetach -saveall`, and give that"
    )]
    Nested,
}

impl From<mail::Error> for ReadError {
    fn from(error: mail::Error) -> Self {
        match error {
            mail::Error::Io(error) => Self::Io(error),
            other => Self::Mail(other),
        }
    }
}

/// The files embedded in a certificate, not yet verified. Nothing else in the PDF is evidence.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Contents {
    /// The proof, for [`Proof::parse_for`](crate::Proof::parse_for).
    pub proof: Vec<u8>,
    /// The sealed part of the mail, if it is embedded.
    pub sealed: Option<Vec<u8>>,
    /// The proof of posting that accompanies the proof of a verdict. In a certificate of posting, it is
    /// [`Contents::proof`].
    pub posting: Option<Vec<u8>>,
    /// The [opening](content_proof) of the mail's commitment.
    pub opening: Option<Vec<u8>>,
}

/// Reads a certificate: the PDF itself, or a saved mail to which it is attached. Returns `None` if there is no PDF.
///
/// # Errors
///
/// Any [`ReadError`].
pub fn read(input: impl Read) -> Result<Option<Contents>, ReadError> {
    Ok(read_with_pdf(input)?.map(|(contents, _)| contents))
}

/// Like [`read()`], and also returns the PDF itself, whose seal can then be verified.
///
/// # Errors
///
/// Any [`ReadError`].
pub fn read_with_pdf(input: impl Read) -> Result<Option<(Contents, Vec<u8>)>, ReadError> {
    let mut certificates = read_all(input)?;
    certificates.dedup_by(|a, b| a.0 == b.0);
    if certificates.len() > 1 {
        Err(ReadError::Several { found: certificates.len() })
    } else {
        Ok(certificates.pop())
    }
}

/// All certificates in the input, sorted, each with its PDF.
pub(crate) fn read_all(mut input: impl Read) -> Result<Vec<(Contents, Vec<u8>)>, ReadError> {
    let mut head = Vec::new();
    input.by_ref().take(1024).read_to_end(&mut head)?;
    let mut input = head.as_slice().chain(input);
    let mut search =
        CertificateSearch { certificates: BTreeSet::new(), problem: None, cpu_budget: CpuTimeBudget::new() };
    if is_pdf(&head) {
        return Ok(vec![read_pdf(without_cms_envelope(&head, &mut input), &mut search.cpu_budget)?]);
    }
    mime_walk::walk(input, &mut search)?;
    match search.problem {
        // The PDFs that were not read may be certificates too.
        Some(ReadError::TooSlow) => Err(ReadError::TooSlow),
        Some(problem) if search.certificates.is_empty() => Err(problem),
        _ => Ok(search.certificates.into_iter().collect()),
    }
}

/// Removes the CMS envelope (`.p7m`), if any, that lawyers add when they sign a filing. Its signature is not checked.
fn without_cms_envelope<'r>(head: &[u8], input: &'r mut dyn Read) -> Box<dyn Read + 'r> {
    if CmsType::of(head) == Some(CmsType::Signed) {
        Box::new(SignedContentReader::new(input))
    } else {
        Box::new(input)
    }
}

fn is_pdf(head: &[u8]) -> bool {
    let (mut input, mut start) = (head, Vec::new());
    let is_read = without_cms_envelope(head, &mut input).take(8192).read_to_end(&mut start).is_ok();
    is_read && FileType::of(start.trim_ascii_start()) == Some(FileType::Pdf)
}

/// Looks for certificates among a mail's attachments.
struct CertificateSearch {
    /// Each with its PDF.
    certificates: BTreeSet<(Contents, Vec<u8>)>,
    /// Why an attached PDF could not be read as a certificate.
    problem: Option<ReadError>,
    cpu_budget: CpuTimeBudget,
}

impl Visitor for CertificateSearch {
    fn visit(&mut self, leaf: &MimeLeafPart, content: &mut dyn Read) -> Result<PartVisitResult, mail::Error> {
        if !is_pdf(&leaf.head) {
            return Ok(PartVisitResult::Unread);
        }
        if matches!(self.problem, Some(ReadError::TooSlow)) {
            return Ok(PartVisitResult::Consumed);
        }
        match read_pdf(without_cms_envelope(&leaf.head, content), &mut self.cpu_budget) {
            Ok(certificate) => {
                self.certificates.insert(certificate);
            }
            Err(ReadError::Io(error)) => return Err(error.into()),
            Err(ReadError::TooSlow) => self.problem = Some(ReadError::TooSlow),
            // A mail may have other documents beside the certificate.
            Err(problem) => drop(self.problem.get_or_insert(problem)),
        }
        Ok(PartVisitResult::Consumed)
    }
}

/// Returns the evidence that is embedded in a PDF, and the PDF itself.
fn read_pdf(input: impl Read, budget: &mut CpuTimeBudget) -> Result<(Contents, Vec<u8>), ReadError> {
    let mut bytes = Vec::new();
    input.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > MAX_BYTES {
        return Err(ReadError::TooLarge);
    }
    budget.run(bytes.len(), move |loader| {
        let mut document = loader.load(&bytes, false)?;
        // A later revision may have replaced or removed what was sealed.
        let sealed_revision = pades::earlier_sealed_revision(&document, &bytes);
        if let Some(revision) = sealed_revision {
            drop(document);
            document = loader.load(revision, false)?;
        }
        let contents = match extract_contents(&document) {
            // The cross-reference table may parse and still be wrong, so scan the file for its objects.
            Err(ReadError::NoCertificate | ReadError::Damaged) => {
                extract_contents(&loader.load(sealed_revision.unwrap_or(&bytes), true)?)
            }
            result => result,
        };
        Ok((contents?, bytes))
    })
}

fn extract_contents(document: &Document) -> Result<Contents, ReadError> {
    let [mut proofs, mut postings, mut sealed_parts, mut openings] = [const { BTreeSet::new() }; 4];
    let mut remaining_bytes = MAX_BYTES;
    let mut has_pdf = false;
    let files = embedded_files(document);
    for file in files.iter().flatten() {
        let content = match file.get_plain_content_with_limit(remaining_bytes) {
            Ok(content) => content,
            Err(error) if is_too_large(&error) => return Err(ReadError::TooLarge),
            Err(_) => return Err(ReadError::Damaged),
        };
        remaining_bytes -= content.len();
        has_pdf |= is_pdf(&content);
        let is_proof =
            |bytes: &&[u8]| bytes.len() <= proof::MAX_BYTES && FileType::of(bytes) == Some(FileType::Proof);
        if is_proof(&content.as_slice()) {
            proofs.insert(content);
        } else if let Some(posting) = content.strip_prefix(SELF_DESCRIBED).filter(is_proof) {
            postings.insert(posting.to_vec());
        } else if content.starts_with(MAGIC) {
            sealed_parts.insert(content);
        } else if content.starts_with(content_proof::MAGIC) {
            openings.insert(content);
        }
    }
    let max_per_kind = proofs.len().max(postings.len()).max(sealed_parts.len()).max(openings.len());
    match (proofs.pop_first(), max_per_kind.saturating_sub(1)) {
        // The missing file may be the mail, and the proof would then be verified as if none had been embedded.
        _ if files.iter().any(Option::is_none) => Err(ReadError::Damaged),
        (Some(proof), 0) => Ok(Contents {
            proof,
            sealed: sealed_parts.pop_first(),
            posting: postings.pop_first(),
            opening: openings.pop_first(),
        }),
        (Some(_), surplus) => Err(ReadError::Several { found: surplus + 1 }),
        // A nested PDF is not unpacked, because its seal would seem to cover the outer document's pages.
        (None, _) if has_pdf => Err(ReadError::Nested),
        (None, _) => Err(ReadError::NoCertificate),
    }
}

/// All embedded files that any object refers to, with `None` for each that is missing.
fn embedded_files(document: &Document) -> Vec<Option<&Stream>> {
    let mut ids = BTreeSet::new();
    for object in document.objects.values() {
        find_files(document, object, &mut ids);
    }
    let stream = |id: ObjectId| document.get_object(id).and_then(Object::as_stream).ok();
    ids.into_iter().map(stream).collect()
}

/// Adds the files that are named in `object`: a file specification has them under `EF` (ISO 32000-1 §7.11.3).
/// References are not followed, since the caller visits every object.
fn find_files(document: &Document, object: &Object, ids: &mut BTreeSet<ObjectId>) {
    let search_dictionary = |dictionary: &Dictionary, ids: &mut BTreeSet<ObjectId>| {
        if let Ok(files) = dictionary.get_deref(b"EF", document).and_then(Object::as_dict) {
            ids.extend(files.iter().filter_map(|(_, file)| file.as_reference().ok()));
        }
        dictionary.iter().for_each(|(_, value)| find_files(document, value, ids));
    };
    match object {
        Object::Array(values) => values.iter().for_each(|value| find_files(document, value, ids)),
        Object::Dictionary(dictionary) => search_dictionary(dictionary, ids),
        Object::Stream(stream) => search_dictionary(&stream.dict, ids),
        _ => {}
    }
}
