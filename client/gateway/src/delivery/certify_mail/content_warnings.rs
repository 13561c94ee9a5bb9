//! Finds content that stays with another service, and files and pictures that the recipient can't open. These are
//! heuristics, which only ever add a warning.

use std::collections::BTreeSet;
use std::io::{self, BufReader, Read, Seek, SeekFrom};

use fairpost::seal::email::FileKind;
use fairpost_common::text::sanitized_line;
use fairpost_mime::mime::{Encoding, Entity, TransferDecoder};

use crate::model::ContentWarning;

/// How much of a mail's texts is searched.
const MAX_TEXT_BYTES: u64 = 2 << 20;
const MAX_INVALID_PDFS: usize = 100;
const MAX_NAME_CHARS: usize = 255;
/// The markup with which mail programs replace an attachment, and the links of file sharing services.
#[rustfmt::skip]
const LINKED_FILE_MARKERS: &[&str] = &[
    "gmail_drive_chip", "_etype_owalink", "owareferenceattachments", "cloudattachmentitem", "x-apple-maildrop",
    ".sharepoint.com/:", "-my.sharepoint.com/", "//1drv.ms/", "//onedrive.live.com/", "//drive.google.com/",
    "//docs.google.com/document/", "//docs.google.com/spreadsheets/", "//docs.google.com/presentation/",
    "icloud.com/attachment/", "dropbox.com/s/", "dropbox.com/scl/", "//we.tl/", "wetransfer.com/downloads/",
    ".box.com/s/",
];
const ENCRYPTION_MARKERS: &[&str] = &["-----begin pgp message-----", "//confidential-mail.google.com/"];

/// Each prefix that a `cid:` URL can have in HTML, with the characters that end such a URL.
const CID_DELIMITERS: [(&str, &str); 4] = [("\"", "\""), ("'", "'"), ("url(", ")"), ("src=", "> \t\r\n")];

pub(super) struct Findings {
    pub(super) warnings: Vec<ContentWarning>,
    pub(super) invalid_pdfs: Vec<String>,
    pub(super) has_missing_picture: bool,
}

/// Searches the mail's MIME parts for reasons to warn its sender, and rewinds the mail.
pub(super) fn find(mail: &mut (impl Read + Seek)) -> io::Result<Findings> {
    let mut pending_parts = Vec::from_iter(Entity::read(BufReader::with_capacity(64 << 10, &mut *mail))?);
    let mut warnings = BTreeSet::new();
    let mut remaining_text_bytes = MAX_TEXT_BYTES;
    let mut invalid_pdfs = Vec::new();
    let mut referenced_content_ids = BTreeSet::new();
    let mut content_ids = BTreeSet::new();
    while let Some(Entity { header, body, parts, .. }) = pending_parts.pop() {
        pending_parts.extend(parts.into_iter().rev());
        content_ids.extend(header.content_id().map(|id| normalized(id.as_bytes())));
        let content_type = header.content_type();
        let file_name = header.file_name(None).unwrap_or_default();
        let lowercase_file_name = file_name.to_lowercase();
        let mut text = Vec::new();
        if lowercase_file_name.is_empty()
            && matches!(content_type.value.as_str(), "" | "text/plain" | "text/html")
        {
            mail.seek(SeekFrom::Start(body.start))?;
            let length = remaining_text_bytes.min(body.end - body.start);
            remaining_text_bytes -= length;
            TransferDecoder::new(mail.by_ref().take(length), header.encoding().unwrap_or(Encoding::Plain))
                .read_to_end(&mut text)?;
        } else if !lowercase_file_name.is_empty()
            && invalid_pdfs.len() < MAX_INVALID_PDFS
            && let Some(encoding) = header.encoding()
        {
            mail.seek(SeekFrom::Start(body.start))?;
            let mut head = Vec::new();
            TransferDecoder::new(mail.by_ref().take(body.end - body.start), encoding)
                .take(FileKind::PDF_HEAD_BYTES as u64)
                .read_to_end(&mut head)?;
            if FileKind::lacks_pdf_header(&file_name, &content_type.value, &head) {
                invalid_pdfs.push(sanitized_line(&file_name, MAX_NAME_CHARS));
            }
        }
        let text = normalized(&text);
        if content_type.value == "text/html" {
            referenced_content_ids.extend(cid_urls(&text).map(str::to_owned));
        }
        let contains_any = |markers: &[&str]| markers.iter().any(|marker| text.contains(marker));
        if contains_any(LINKED_FILE_MARKERS) || content_type.value == "message/external-body" {
            warnings.insert(ContentWarning::LinkedFile);
        }
        if contains_any(ENCRYPTION_MARKERS)
            || content_type.value == "multipart/encrypted"
            || content_type.value.contains("rpmsg")
            || [".rpmsg", ".pfile"].iter().any(|extension| lowercase_file_name.ends_with(extension))
            || content_type.token("smime-type").is_some_and(|kind| kind.ends_with("enveloped-data"))
        {
            warnings.insert(ContentWarning::EncryptedContent);
        }
    }
    mail.rewind()?;
    let has_missing_picture = !referenced_content_ids.is_subset(&content_ids);
    Ok(Findings { warnings: warnings.into_iter().collect(), invalid_pdfs, has_missing_picture })
}

/// Percent-decodes and lower-cases text. Link scanners encode the URLs that they wrap, and `cid:` URLs are encoded too
/// (RFC 2392).
fn normalized(text: &[u8]) -> String {
    percent_encoding::percent_decode(text).decode_utf8_lossy().to_ascii_lowercase()
}

/// The Content-IDs that HTML refers to. It skips a URL that `MAX_TEXT_BYTES` has cut off.
fn cid_urls(html: &str) -> impl Iterator<Item = &str> {
    html.split("cid:").zip(html.split("cid:").skip(1)).filter_map(|(before, after)| {
        let (_, terminators) = CID_DELIMITERS.into_iter().find(|(start, _)| before.ends_with(*start))?;
        let (id, _) = after.split_once(|character: char| terminators.contains(character))?;
        Some(id.trim_matches(['<', '>']))
    })
}
