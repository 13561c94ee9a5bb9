//! Whether a stored file can be read to its end.

use std::io::{self, BufReader, Read as _, Seek as _};

use fairpost::SealedMail;
use fairpost::internal::mail::MAGIC as SEALED_MAGIC;

use super::SpooledBuffer;
use super::encrypted::{has_known_magic, is_encrypted};
use crate::storage::encryption_at_rest::StorageCipher;

/// A better one compares as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Integrity {
    Damaged,
    /// None of the gateway's keys is the file's, so it may well be intact.
    Unknown,
    Intact,
}

impl Integrity {
    /// Reads all of a file as it is stored, and rewinds it. It blocks.
    pub(crate) fn of(file: &mut SpooledBuffer, cipher: Option<&StorageCipher>) -> io::Result<Self> {
        let integrity = match (has_known_magic(file) && !is_encrypted(file)?, cipher) {
            (true, _) => Self::of_plain_file(file)?,
            (false, _) if !is_encrypted_from_start(file)? => Self::Damaged,
            (false, None) => Self::Unknown,
            (false, Some(cipher)) => Self::of_encrypted_file(file, cipher)?,
        };
        file.rewind().map(|()| integrity)
    }

    fn of_encrypted_file(file: &mut SpooledBuffer, cipher: &StorageCipher) -> io::Result<Self> {
        let result = match cipher.decrypt_stream(BufReader::new(file)) {
            Ok(mut plaintext) => io::copy(&mut plaintext, &mut io::sink()),
            Err(error) => match error.downcast() {
                Ok(age::DecryptError::NoMatchingKeys) => return Ok(Self::Unknown),
                Ok(age::DecryptError::Io(error)) => Err(error),
                _ => return Ok(Self::Damaged),
            },
        };
        match result {
            Ok(_) => Ok(Self::Intact),
            Err(error)
                if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) =>
            {
                Ok(Self::Damaged)
            }
            Err(error) => Err(error),
        }
    }

    /// Of the files that 0.1.0-2 wrote in the clear, only a sealed mail has a checksum.
    fn of_plain_file(file: &mut SpooledBuffer) -> io::Result<Self> {
        let mut start = Vec::new();
        file.take(SEALED_MAGIC.len() as u64).read_to_end(&mut start)?;
        file.rewind()?;
        Ok(if start == SEALED_MAGIC && SealedMail::read(file).is_err() {
            Self::Damaged
        } else {
            Self::Intact
        })
    }
}

fn is_encrypted_from_start(file: &mut SpooledBuffer) -> io::Result<bool> {
    file.rewind()?;
    is_encrypted(file)
}
