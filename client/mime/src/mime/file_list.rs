//! The names, sizes and hashes of a mail's attachments, found in constant memory.

use std::io::{self, BufReader, Read, Seek, SeekFrom};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::{Encoding, Entity, TransferDecoder};

/// As many as a certificate lists.
const MAX_FILES: usize = 100;
const MAX_NAME_CHARS: usize = 255;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileList {
    pub files: Vec<ListedFile>,
    /// How many more the mail has.
    pub omitted: usize,
}

/// An attachment, as a mail program saves it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedFile {
    pub name: Option<String>,
    pub bytes: u64,
    pub sha256: [u8; 32],
}

impl FileList {
    /// Leaves the mail at its start. The list is empty if the mail has too many parts to be parsed.
    pub fn read(mail: &mut (impl Read + Seek)) -> io::Result<Self> {
        mail.rewind()?;
        let root = Entity::read(BufReader::with_capacity(64 << 10, &mut *mail))?;
        let charset = root.as_ref().and_then(Entity::charset);
        let mut pending = Vec::from_iter(root);
        let mut list = Self::default();
        while let Some(Entity { header, body, parts, .. }) = pending.pop() {
            let name = header.file_name(charset.as_deref());
            let is_body_text = name.is_none()
                && header.disposition().value != "attachment"
                && matches!(header.content_type().value.as_str(), "" | "text/plain" | "text/html");
            if is_body_text || !parts.is_empty() {
                pending.extend(parts.into_iter().rev());
            } else if list.files.len() == MAX_FILES {
                list.omitted += 1;
            } else {
                mail.seek(SeekFrom::Start(body.start))?;
                let (encoded, mut hash) = (mail.take(body.end - body.start), Sha256::new());
                let mut content = TransferDecoder::new(encoded, header.encoding().unwrap_or(Encoding::Plain));
                let bytes = io::copy(&mut content, &mut hash)?;
                let name = name.map(|name| name.chars().take(MAX_NAME_CHARS).collect());
                list.files.push(ListedFile { name, bytes, sha256: hash.finalize().into() });
            }
        }
        mail.rewind()?;
        Ok(list)
    }
}
