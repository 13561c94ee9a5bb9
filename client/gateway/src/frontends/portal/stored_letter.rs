//! Reads the letter of a sent mail: from its opening, or else from the sealed mail if that was accepted.
//!
//! Only its text is held in memory.

use std::io::{self, BufReader, BufWriter, Read, Seek as _, SeekFrom, Write as _};
use std::ops::Range;

use anyhow::Context as _;
use fairpost::{Proof, SealedMail, content_proof};
use fairpost_mime::mime::{Encoding, Entity, Header, TransferDecoder, charset, flowed};
use mail_parser::decoders::html::html_to_text;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::upload::{MAX_TEXT_BYTES, file_name};
use super::visit::{Failure, User};
use crate::delivery::gateway::Gateway;
use crate::model::custody::{MailFile, Reader};
use crate::model::{Mail, Stage};
use crate::storage::files::SpooledBuffer;

/// Bounds the threads and temporary files of the mails that are being decrypted.
static DECRYPTION_PERMITS: Semaphore = Semaphore::const_new(2);

pub(super) struct StoredLetter {
    pub(super) content: SpooledBuffer,
    /// Where the message begins.
    pub(super) message_offset: u64,
}

#[derive(Default)]
pub(super) struct TextAndFiles {
    pub(super) text: String,
    pub(super) files: Vec<Part>,
    /// Whether the letter has more than this, such as formatting.
    pub(super) is_simplified: bool,
}

pub(super) struct Part {
    pub(super) name: String,
    body: Range<u64>,
    encoding: Encoding,
}

impl StoredLetter {
    /// `None` if the gateway can no longer read it.
    pub(super) async fn open(gateway: &Gateway, mail: &Mail) -> anyhow::Result<Option<Self>> {
        let files = gateway.store.mail_files(&mail.exchange, Reader::Sender).await?;
        if let Some(content) = files.read(MailFile::Opening).await? {
            return Ok(Some(Self { content, message_offset: content_proof::HEADER_BYTES as u64 }));
        }
        if mail.stage != Stage::Accepted {
            return Ok(None);
        }
        let sealed = files.read(MailFile::Sealed).await?;
        let Some((sealed, mut proof)) = sealed.zip(files.read(MailFile::Proof).await?) else {
            return Ok(None);
        };
        let _permit = DECRYPTION_PERMITS.acquire().await?;
        let mut sealed = spawn_blocking(move || SealedMail::read(sealed)).await??;
        let identity = gateway.customers.with_key(&mail.sender, sealed.terms().sender.key).await?;
        let lock = sealed.lock_for(identity.context("the sender's key is missing")?.sealing_key())?;
        let decrypt = move || {
            let (mut bytes, mut content) = (Vec::new(), SpooledBuffer::new());
            proof.read_to_end(&mut bytes)?;
            let mut out = BufWriter::new(&mut content);
            sealed.unlock(&lock, &Proof::parse(&bytes)?.token, &mut out)?;
            out.flush()?;
            drop(out);
            Ok(Some(Self { content, message_offset: 0 }))
        };
        spawn_blocking(decrypt).await?
    }

    /// Reads all of the letter, and blocks meanwhile.
    pub(super) fn read_text_and_files(&mut self) -> io::Result<TextAndFiles> {
        self.content.seek(SeekFrom::Start(self.message_offset))?;
        let root = Entity::read(BufReader::with_capacity(64 << 10, &mut self.content))?;
        let charset_hint = root.as_ref().and_then(Entity::charset);
        let mut text_and_files = TextAndFiles { is_simplified: root.is_none(), ..TextAndFiles::default() };
        // A part of a later `multipart/alternative` branch carries the text's length before the first branch, which
        // shows whether an earlier branch has supplied the text.
        let mut pending = Vec::from_iter(root.map(|root| (root, None)));
        while let Some((entity, length_before_alternatives)) = pending.pop() {
            let is_attachment = entity.is_attachment();
            let Entity { header, media_type, body, parts, .. } = entity;
            if !parts.is_empty() {
                let length = (media_type == "multipart/alternative").then_some(text_and_files.text.len());
                let parts = parts.into_iter().enumerate().rev();
                pending.extend(parts.map(|(index, part)| {
                    (part, length_before_alternatives.or(length.filter(|_| index > 0)))
                }));
                continue;
            }
            let name = header.file_name(charset_hint.as_deref()).map_or_else(
                || default_file_name(&media_type, text_and_files.files.len() + 1),
                |name| file_name(&name),
            );
            let part = Part { name, body, encoding: header.encoding().unwrap_or(Encoding::Plain) };
            if is_attachment {
                text_and_files.files.push(part);
            } else if length_before_alternatives.is_some_and(|length| length < text_and_files.text.len()) {
                text_and_files.is_simplified = true;
            } else {
                self.add_text(&header, &part, &mut text_and_files)?;
            }
        }
        Ok(text_and_files)
    }

    fn add_text(
        &mut self,
        header: &Header,
        part: &Part,
        text_and_files: &mut TextAndFiles,
    ) -> io::Result<()> {
        let (media, mut bytes) = (header.content_type(), Vec::new());
        let remaining_bytes = MAX_TEXT_BYTES.saturating_sub(text_and_files.text.len());
        self.decode(part)?.take(remaining_bytes as u64).read_to_end(&mut bytes)?;
        text_and_files.is_simplified |= bytes.len() == remaining_bytes || media.value == "text/html";
        let is_set =
            |name, value: &str| media.token(name).is_some_and(|token| token.eq_ignore_ascii_case(value));
        let text = if media.value == "text/html" {
            // Without the added spaces, the text of adjacent cells and blocks would run together.
            html_to_text(&charset::decode_html(&bytes, media.charset().as_deref()).replace("</", " </"))
        } else if is_set("format", "flowed") {
            flowed::unflow(&charset::decode(&bytes, media.charset().as_deref()), is_set("delsp", "yes"))
        } else {
            charset::decode(&bytes, media.charset().as_deref())
        };
        if !text.trim().is_empty() {
            text_and_files.text += if text_and_files.text.is_empty() { "" } else { "\r\n" };
            text_and_files.text += &text.replace('\0', "");
        }
        Ok(())
    }

    pub(super) fn decode(&mut self, part: &Part) -> io::Result<impl Read + use<'_>> {
        self.content.seek(SeekFrom::Start(self.message_offset + part.body.start))?;
        let length = part.body.end - part.body.start;
        // Lines of uuencode can claim any length.
        Ok(TransferDecoder::new((&mut self.content).take(length), part.encoding).take(2 * length + 1024))
    }
}

fn default_file_name(media_type: &str, number: usize) -> String {
    let extension = match media_type {
        "text/plain" => Some(&"txt"),
        "application/octet-stream" => None,
        other => mime_guess::get_mime_extensions_str(other).and_then(|extensions| extensions.first()),
    };
    format!("attachment-{number}.{}", extension.unwrap_or(&"bin"))
}

pub(super) async fn open(user: &User, mail: &Mail) -> Result<StoredLetter, Failure> {
    Box::pin(StoredLetter::open(user.gateway(), mail)).await?.ok_or(Failure::NotFound)
}

pub(super) async fn read(user: &User, mail: &Mail) -> Result<(StoredLetter, TextAndFiles), Failure> {
    let mut letter = open(user, mail).await?;
    Ok(spawn_blocking(move || letter.read_text_and_files().map(|text_and_files| (letter, text_and_files)))
        .await??)
}
