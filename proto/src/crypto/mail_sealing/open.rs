//! Opening a sealed mail with the release token.

use std::io::{self, BufRead, BufReader, Cursor, Read, Write};
use std::iter;

use age::{DecryptError, Decryptor, Identity};
use age_core::format::{FileKey, Stanza as AgeStanza};
use zeroize::Zeroizing;

use super::header::{self, Header};
use super::{Error, MalformedContent, Salt, Stanza, for_each_chunk};
use crate::crypto::key_encryption::EncryptedFileKey;
use crate::crypto::threshold_signing::Token;
use crate::encoding::ids::{Digest, Hasher};

/// A decrypted mail that matches the terms' content commitment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecryptedMail {
    /// The mail's length in bytes.
    pub bytes: u64,
}

/// Opens a body: writes the mail, and compares it at its end with the `content` that the terms commit to.
///
/// `lock` is the stanza's (`Stanza::lock_in_the_open`, [`Stanza::lock_for`], or what a party disclosed of it), and
/// `token` is the cluster's for the release of this exchange, which the caller has verified. Until this returns `Ok`,
/// nothing that it wrote may be forwarded.
///
/// # Errors
///
/// [`Error::Garbage`] if the sender sealed something else than the terms say. [`Error::OtherLock`] if `lock` is not the
/// stanza's, and those of [`inspect`](super::inspect), [`Error::Read`] and [`Error::Write`], none of which say anything
/// about the sender.
pub fn open<R: Read, W: Write>(
    body: R,
    lock: &EncryptedFileKey,
    token: &Token,
    content: Digest,
    out: W,
) -> Result<DecryptedMail, Error> {
    let mut recorder = ErrorRecorder { reader: body, error: None };
    let outcome = decrypt_body(BufReader::new(&mut recorder), lock, token, content, out);
    match recorder.error {
        Some(error) => Err(Error::Read(error)),
        None => outcome,
    }
}

/// Decrypts a sealed mail's body into `out`. `Garbage` means that it does not decrypt to what its sender signed.
fn decrypt_body(
    mut body: impl BufRead,
    lock: &EncryptedFileKey,
    token: &Token,
    content_commitment: Digest,
    mut out: impl Write,
) -> Result<DecryptedMail, Error> {
    let header = header::read(&mut body)?;
    let stanza = Stanza::from_header(&Header::parse(&header)?)?;
    let (expected, found) = (stanza.lock_digest(), lock.digest());
    if expected != found {
        return Err(Error::OtherLock { expected, found });
    }

    let file_key = UnlockedFileKey(lock.unlock(token).map_err(MalformedContent::Lock)?);
    let payload = Decryptor::new_buffered(Cursor::new(header).chain(body))
        .and_then(|age| age.decrypt(iter::once(&file_key as &dyn Identity)))
        .map_err(|error| match error {
            DecryptError::InvalidMac => MalformedContent::HeaderMac,
            // The header has been validated, so the body must be truncated within the payload's nonce.
            _ => MalformedContent::Payload { after: 0 },
        })?;

    let mut salt_remaining = Salt::SIZE;
    let mut hasher = Hasher::new();
    let write = |chunk: &[u8]| {
        hasher.update(chunk);
        let mail = chunk.get(salt_remaining..).unwrap_or_default();
        salt_remaining = salt_remaining.saturating_sub(chunk.len());
        out.write_all(mail).map_err(Error::Write)
    };
    let total = for_each_chunk(payload, write, |decrypted_bytes, _| {
        Error::Garbage(MalformedContent::Payload { after: decrypted_bytes })
    })?;
    out.flush().map_err(Error::Write)?;

    let expected = Salt::SIZE as u64;
    let bytes = total.checked_sub(expected).ok_or(MalformedContent::NoSalt { expected, found: total })?;
    match hasher.finish() {
        found if found == content_commitment => Ok(DecryptedMail { bytes }),
        found => Err(MalformedContent::Content { committed: content_commitment, found }.into()),
    }
}

/// The file key that came out of the lock.
struct UnlockedFileKey(Zeroizing<[u8; 16]>);

impl Identity for UnlockedFileKey {
    fn unwrap_stanza(&self, _: &AgeStanza) -> Option<Result<FileKey, DecryptError>> {
        Some(Ok(FileKey::init_with_mut(|key| *key = *self.0)))
    }
}

/// Records a reader's I/O error, which age would not let the caller distinguish from malformed ciphertext.
struct ErrorRecorder<R> {
    reader: R,
    error: Option<io::Error>,
}

impl<R: Read> Read for ErrorRecorder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.reader.read(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::Interrupted => error,
            kind => {
                self.error = Some(error);
                kind.into()
            }
        })
    }
}
