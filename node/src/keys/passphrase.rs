//! Encrypts a secret with a passphrase: age, with scrypt (<https://age-encryption.org/v1>).
//!
//! # Guarantees
//!
//! Rejecting a forged file costs a bounded amount of memory and time ([`MAX_WORK_FACTOR`]).

use std::fmt;

use age::secrecy::SecretString;
use age::{DecryptError, scrypt};
use fairpost_proto::armor;
use zeroize::{Zeroize as _, Zeroizing};

/// scrypt's work factor, as a power of two: 128 MiB, and about half a second.
const WORK_FACTOR: u8 = 17;
const MAX_WORK_FACTOR: u8 = 18;
const BOM: &str = "\u{FEFF}";
const MAX_BYTES: usize = 1024;

/// Why a passphrase is invalid, or decryption failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("a passphrase must have 1 to {MAX_BYTES} bytes, but this one has {found}")]
    Length { found: usize },
    #[error("the passphrase is not valid UTF-8: save its file as UTF-8")]
    Text,
    #[error("wrong passphrase")]
    Wrong,
    #[error("the encrypted data is damaged: {0}")]
    Damaged(String),
}

/// A passphrase, which is zeroized on drop.
pub struct Passphrase(SecretString);

impl fmt::Debug for Passphrase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Passphrase(…)")
    }
}

impl Passphrase {
    /// Parses a passphrase from a file's content or from typed input. One trailing line ending is stripped.
    pub fn new(content: &[u8]) -> Result<Self, Error> {
        let decoded_utf16 =
            matches!(content, [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..]).then(|| armor::secret_text(content));
        let content = decoded_utf16.as_ref().map_or(content, |text| text.as_bytes());
        let content = content.strip_suffix(b"\n").unwrap_or(content);
        let content = content.strip_suffix(b"\r").unwrap_or(content);
        if content.is_empty() || content.len() > MAX_BYTES {
            return Err(Error::Length { found: content.len() });
        }
        let text = std::str::from_utf8(content).map_err(|_| Error::Text)?;
        Ok(Self(SecretString::from(text.to_owned())))
    }

    /// The passphrase, to be sent to the node that needs it.
    pub fn reveal(&self) -> &str {
        use age::secrecy::ExposeSecret as _;
        self.0.expose_secret()
    }

    /// Whether these bytes look like the output of [`Self::encrypt`].
    pub(crate) fn is_encrypted(bytes: &[u8]) -> bool {
        bytes.starts_with(b"age-encryption.org/")
    }

    pub(crate) fn encrypt(&self, secret: &[u8]) -> Result<Vec<u8>, Error> {
        let mut recipient = scrypt::Recipient::new(self.0.clone());
        recipient.set_work_factor(WORK_FACTOR);
        age::encrypt(&recipient, secret).map_err(|error| Error::Damaged(error.to_string()))
    }

    /// Tries the passphrase both with and without a UTF-8 byte order mark. The mark is not simply stripped, since
    /// released versions encrypted with it.
    pub(crate) fn decrypt(&self, encrypted: &[u8]) -> Result<Zeroizing<Vec<u8>>, Error> {
        match self.decrypt_exactly(encrypted) {
            Err(Error::Wrong) => {
                let text = self.reveal();
                let with_bom_toggled =
                    text.strip_prefix(BOM).map_or_else(|| [BOM, text].concat(), str::to_owned);
                Self(with_bom_toggled.into()).decrypt_exactly(encrypted)
            }
            decrypted => decrypted,
        }
    }

    fn decrypt_exactly(&self, encrypted: &[u8]) -> Result<Zeroizing<Vec<u8>>, Error> {
        let mut identity = scrypt::Identity::new(self.0.clone());
        identity.set_max_work_factor(MAX_WORK_FACTOR);
        match age::decrypt(&identity, encrypted) {
            Ok(mut secret) => {
                let copy = Zeroizing::new(secret.clone());
                secret.zeroize();
                Ok(copy)
            }
            Err(DecryptError::DecryptionFailed | DecryptError::NoMatchingKeys) => Err(Error::Wrong),
            Err(other) => Err(Error::Damaged(other.to_string())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_passphrase_opens_what_was_encrypted() {
        let (one, other) = (Passphrase::new(b"one\r\n").unwrap(), Passphrase::new(b"other").unwrap());
        let encrypted = one.encrypt(b"secret").unwrap();
        assert_eq!(Passphrase::new(b"one").unwrap().decrypt(&encrypted).unwrap().as_slice(), b"secret");
        assert_eq!(other.decrypt(&encrypted), Err(Error::Wrong));
        for end in [0, 10, encrypted.len() - 1] {
            assert!(one.decrypt(&encrypted[..end]).is_err());
        }
        assert_eq!(format!("{one:?}"), "Passphrase(…)");
    }

    #[test]
    fn a_byte_order_mark_makes_no_difference() {
        let (plain, marked) =
            (Passphrase::new(b"one").unwrap(), Passphrase::new("\u{FEFF}one\r\n".as_bytes()).unwrap());
        assert!(plain.decrypt(&marked.encrypt(b"secret").unwrap()).is_ok());
        assert!(marked.decrypt(&plain.encrypt(b"secret").unwrap()).is_ok());
        assert_eq!(Passphrase::new(b"\xFF\xFEo\0n\0e\0\r\0\n\0").unwrap().reveal(), "one");
    }

    #[test]
    fn an_excessive_work_factor_is_rejected() {
        let one = Passphrase::new(b"one").unwrap();
        let encrypted = one.encrypt(b"secret").unwrap();
        let text = String::from_utf8_lossy(&encrypted[..100]).into_owned();
        assert!(text.contains(" 17\n"), "{text}");
        let offset = text.find(" 17\n").unwrap();
        let mut costly = encrypted;
        costly[offset + 1..offset + 3].copy_from_slice(b"30");
        assert!(matches!(one.decrypt(&costly), Err(Error::Damaged(_))), "{:?}", one.decrypt(&costly));
    }

    #[test]
    fn an_invalid_passphrase_is_rejected() {
        assert_eq!(Passphrase::new(b"\n").unwrap_err(), Error::Length { found: 0 });
        assert_eq!(Passphrase::new(&[b'a'; 1025]).unwrap_err(), Error::Length { found: 1025 });
        assert_eq!(Passphrase::new(&[0xff]).unwrap_err(), Error::Text);
    }
}
