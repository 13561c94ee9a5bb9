//! What a certificate says of a mail: its subject, Message-ID and attachments, found in constant memory.

use std::io::{self, BufReader, Read, Seek, SeekFrom};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{Encoding, Entity, TransferDecoder};

/// As many as a certificate lists.
const MAX_FILES: usize = 100;
const MAX_NAME_CHARS: usize = 255;

/// All texts are the sender's, and may contain control characters.
#[derive(Debug)]
pub struct Summary {
    /// `None` unless the mail has exactly one: mail programs differ in which of several they show.
    pub subject: Option<String>,
    /// With angle brackets.
    pub message_id: Option<String>,
    /// In the mail's order.
    pub attachments: Vec<ListedFile>,
}

/// An attachment, as a mail program saves it. The gateway stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedFile {
    pub name: Option<String>,
    pub bytes: u64,
    pub sha256: [u8; 32],
}

/// The attachments of a [`Summary`], shortened for the gateway to store them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileList {
    pub files: Vec<ListedFile>,
    /// How many more the mail has.
    pub omitted: usize,
}

impl Summary {
    /// `None` if `mail` has too many parts, or no header: arbitrary bytes can be sealed.
    pub fn read(mail: &mut (impl Read + Seek)) -> io::Result<Option<Self>> {
        mail.rewind()?;
        let root = Entity::read(BufReader::with_capacity(64 << 10, &mut *mail))?;
        let Some(root) = root.filter(|root| root.header.is_of_mail()) else { return Ok(None) };
        let charset = root.charset();
        let (mut pending, mut attachments) = (vec![&root], Vec::new());
        while let Some(entity @ Entity { header, body, parts, .. }) = pending.pop() {
            pending.extend(parts.iter().rev());
            if entity.is_attachment() {
                mail.seek(SeekFrom::Start(body.start))?;
                let (encoded, mut hash) = (mail.by_ref().take(body.end - body.start), Sha256::new());
                let mut content = TransferDecoder::new(encoded, header.encoding().unwrap_or(Encoding::Plain));
                let bytes = io::copy(&mut content, &mut hash)?;
                let name = header.file_name(charset.as_deref());
                attachments.push(ListedFile { name, bytes, sha256: hash.finalize().into() });
            }
        }
        let subject = root.header.text("subject", charset.as_deref());
        let subject = (!subject.is_empty() && !root.header.has_second_subject).then_some(subject);
        Ok(Some(Self { subject, message_id: root.header.message_id(), attachments }))
    }
}

impl FileList {
    /// Leaves the mail at its start. The list is empty if the mail has no [`Summary`].
    pub fn read(mail: &mut (impl Read + Seek)) -> io::Result<Self> {
        let mut files = Summary::read(mail)?.map(|summary| summary.attachments).unwrap_or_default();
        mail.rewind()?;
        let omitted = files.len().saturating_sub(MAX_FILES);
        files.truncate(MAX_FILES);
        for name in files.iter_mut().filter_map(|file| file.name.as_mut()) {
            *name = name.chars().take(MAX_NAME_CHARS).collect();
        }
        Ok(Self { files, omitted })
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    fn summary(mail: &str) -> Option<Summary> {
        Summary::read(&mut Cursor::new(mail)).unwrap()
    }

    fn mail_with_files(count: usize) -> String {
        let file = format!("--b\nContent-Type: a/b; name={}\n\nx\n", "x".repeat(300));
        format!("Content-Type: multipart/mixed; boundary=b\n\n{}--b--", file.repeat(count))
    }

    #[test]
    fn only_a_single_subject_is_reported() {
        let found =
            summary("Subject: =?utf-8?q?Gr=C3=BC=C3=9Fe?=\nMessage-ID: (c)\n <a@b>\n\nSubject: x").unwrap();
        assert_eq!((found.subject.as_deref(), found.message_id.as_deref()), (Some("Grüße"), Some("<a@b>")));
        for mail in ["To: a@b\n\n", "Subject: a\nSUBJECT: a\n\n"] {
            let found = summary(mail).unwrap();
            assert_eq!((found.subject, found.message_id), (None, None), "{mail}");
        }
    }

    #[test]
    fn a_subject_is_found_after_junk() {
        for mail in ["To: a@b\njunk\nSubject: a\n\n", "123   \nSubject: a\n\n", "Subject: a\njunk\n b\n\n"] {
            assert_eq!(summary(mail).unwrap().subject.as_deref(), Some("a"), "{mail}");
        }
    }

    #[test]
    fn unparsed_content_has_no_summary() {
        for content in [
            "",
            "%PDF-1.7\n",
            "%PDF-1.7\n1 0 obj\nstream\nSubject: a\nContent-Type: a/b\n\n",
            "%!PS-Adobe-3.0\n%%Title: a\n",
            "a.eml\0\0To: a@b\nSubject: a\n\n",
            mail_with_files(1000).as_str(),
        ] {
            assert!(summary(content).is_none(), "{content:.50}");
        }
        assert_eq!(summary(&mail_with_files(999)).unwrap().attachments.len(), 999);
    }

    #[test]
    fn a_stored_list_is_shortened() {
        let FileList { files, omitted } =
            FileList::read(&mut Cursor::new(mail_with_files(MAX_FILES + 2))).unwrap();
        assert_eq!((files.len(), omitted), (MAX_FILES, 2));
        assert_eq!(files[0].name, Some("x".repeat(MAX_NAME_CHARS)));
    }
}
