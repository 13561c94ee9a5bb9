//! What a certificate says of a mail: its subject, Message-ID and attachments, found in constant memory.

use std::io::{self, BufReader, Read, Seek, SeekFrom};

use digest_io::IoWrapper;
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
    /// In the mail's order. `None` if the mail has too many parts, or nests them too deeply.
    pub attachments: Option<Vec<ListedFile>>,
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
    /// `None` if `mail` has no header: arbitrary bytes can be sealed.
    pub fn read(mail: &mut (impl Read + Seek)) -> io::Result<Option<Self>> {
        mail.rewind()?;
        let header = Entity::read_header(BufReader::new(&mut *mail))?;
        if !header.is_of_mail() {
            return Ok(None);
        }
        mail.rewind()?;
        let root = Entity::read(BufReader::with_capacity(64 << 10, &mut *mail))?;
        let charset = root.as_ref().map_or_else(|| header.content_type().charset(), Entity::charset);
        let attachments = match root {
            Some(root) if !root.is_too_deep(0) => Some(list_files(&root, mail, charset.as_deref())?),
            _ => None,
        };
        let subject = header.text("subject", charset.as_deref());
        let subject = (!subject.is_empty() && !header.has_second_subject).then_some(subject);
        Ok(Some(Self { subject, message_id: header.message_id(), attachments }))
    }
}

fn list_files(
    root: &Entity,
    mail: &mut (impl Read + Seek),
    charset_hint: Option<&str>,
) -> io::Result<Vec<ListedFile>> {
    let (mut pending, mut files) = (vec![root], Vec::new());
    while let Some(entity @ Entity { header, body, parts, .. }) = pending.pop() {
        pending.extend(parts.iter().rev());
        if entity.is_attachment() {
            mail.seek(SeekFrom::Start(body.start))?;
            let (encoded, mut hash) = (mail.by_ref().take(body.end - body.start), IoWrapper(Sha256::new()));
            let mut content = TransferDecoder::new(encoded, header.encoding().unwrap_or(Encoding::Plain));
            let bytes = io::copy(&mut content, &mut hash)?;
            let name = header.file_name(charset_hint);
            files.push(ListedFile { name, bytes, sha256: hash.0.finalize().into() });
        }
    }
    Ok(files)
}

impl FileList {
    /// Leaves the mail at its start. The list is empty if the attachments can't be listed.
    pub fn read(mail: &mut (impl Read + Seek)) -> io::Result<Self> {
        let mut files = Summary::read(mail)?.and_then(|summary| summary.attachments).unwrap_or_default();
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
        ] {
            assert!(summary(content).is_none(), "{content:.50}");
        }
    }

    #[test]
    fn a_mail_past_a_limit_keeps_its_subject_and_has_no_list() {
        let nested = |depth: usize| {
            let level =
                |index: usize| format!("Content-Type: multipart/mixed; boundary={index}\n\n--{index}\n");
            format!("{}Content-Type: a/b\n\nx", (0..depth).map(level).collect::<String>())
        };
        for (mail, expected_count) in [
            (mail_with_files(999), Some(999)),
            (mail_with_files(1000), None),
            (nested(40), Some(1)),
            (nested(41), None),
        ] {
            let found = summary(&format!("Subject: a\nMessage-ID: <a@b>\n{mail}")).unwrap();
            assert_eq!((found.subject.as_deref(), found.message_id.as_deref()), (Some("a"), Some("<a@b>")));
            assert_eq!(found.attachments.map(|files| files.len()), expected_count);
        }
    }

    #[test]
    fn a_stored_list_is_shortened() {
        let FileList { files, omitted } =
            FileList::read(&mut Cursor::new(mail_with_files(MAX_FILES + 2))).unwrap();
        assert_eq!((files.len(), omitted), (MAX_FILES, 2));
        assert_eq!(files[0].name, Some("x".repeat(MAX_NAME_CHARS)));
    }
}
