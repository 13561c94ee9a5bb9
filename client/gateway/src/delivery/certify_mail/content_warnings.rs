//! Finds content that stays with another service. It is a heuristic, which only ever adds a warning.

use std::collections::BTreeSet;
use std::io::{self, BufReader, Read, Seek, SeekFrom};

use fairpost_mime::mime::{Encoding, Entity, TransferDecoder};

use crate::model::ContentWarning;

/// How much of a mail's texts is searched.
const MAX_TEXT_BYTES: u64 = 2 << 20;
/// The markup with which mail programs replace an attachment, and the links of file sharing services.
#[rustfmt::skip]
const LINKS: &[&str] = &[
    "gmail_drive_chip", "_etype_owalink", "owareferenceattachments", "cloudattachmentitem", "x-apple-maildrop",
    ".sharepoint.com/:", "-my.sharepoint.com/", "//1drv.ms/", "//onedrive.live.com/", "//drive.google.com/",
    "//docs.google.com/document/", "//docs.google.com/spreadsheets/", "//docs.google.com/presentation/",
    "icloud.com/attachment/", "dropbox.com/s/", "dropbox.com/scl/", "//we.tl/", "wetransfer.com/downloads/",
    ".box.com/s/",
];
const PROTECTED: &[&str] = &["-----begin pgp message-----", "//confidential-mail.google.com/"];

/// Leaves the mail at its start.
pub(super) fn find(mail: &mut (impl Read + Seek)) -> io::Result<Vec<ContentWarning>> {
    let mut pending = Vec::from_iter(Entity::read(BufReader::with_capacity(64 << 10, &mut *mail))?);
    let (mut found, mut room) = (BTreeSet::new(), MAX_TEXT_BYTES);
    while let Some(Entity { header, body, parts }) = pending.pop() {
        pending.extend(parts.into_iter().rev());
        let (media, name) =
            (header.content_type(), header.file_name(None).unwrap_or_default().to_lowercase());
        let mut text = Vec::new();
        if name.is_empty() && matches!(media.value.as_str(), "" | "text/plain" | "text/html") {
            mail.seek(SeekFrom::Start(body.start))?;
            let length = room.min(body.end - body.start);
            room -= length;
            TransferDecoder::new(mail.by_ref().take(length), header.encoding().unwrap_or(Encoding::Plain))
                .read_to_end(&mut text)?;
        }
        // Link scanners wrap a URL into one of their own.
        let text = percent_encoding::percent_decode(&text).decode_utf8_lossy().to_ascii_lowercase();
        let has = |marks: &[&str]| marks.iter().any(|mark| text.contains(mark));
        if has(LINKS) || media.value == "message/external-body" {
            found.insert(ContentWarning::LinkedFile);
        }
        if has(PROTECTED)
            || media.value == "multipart/encrypted"
            || media.value.contains("rpmsg")
            || [".rpmsg", ".pfile"].iter().any(|extension| name.ends_with(extension))
            || media.token("smime-type").is_some_and(|kind| kind.ends_with("enveloped-data"))
        {
            found.insert(ContentWarning::EncryptedContent);
        }
    }
    mail.rewind()?;
    Ok(found.into_iter().collect())
}
