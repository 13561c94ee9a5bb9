//! Sealing a mail.

use std::cell::RefCell;
use std::collections::HashSet;
use std::io::{self, Read, Write};
use std::iter;

use crate::crypto::os_rng;
use age::{EncryptError, Encryptor, Recipient};
use age_core::format::{FileKey, Stanza};
use age_core::secrecy::ExposeSecret as _;
use rand::CryptoRng;
use zeroize::Zeroizing;

use super::{Error, SealingPublicKey, age_stanza, for_each_chunk};
use crate::crypto::key_encryption;
use crate::crypto::threshold_signing::{Message, PublicKey};
use crate::encoding::ids::{ClusterId, Digest, ExchangeId, Hasher};

/// 32 random bytes that are sealed together with the mail, so that the commitment does not reveal a guessable mail.
/// Wiped from memory when dropped.
pub struct Salt(Zeroizing<[u8; Self::SIZE]>);

impl Salt {
    /// Its length in bytes.
    pub const SIZE: usize = 32;

    /// A fresh salt.
    pub fn generate<R: CryptoRng>(rng: &mut R) -> Self {
        let mut bytes = Zeroizing::new([0; Self::SIZE]);
        rng.fill_bytes(&mut *bytes);
        Self(bytes)
    }

    /// The salt with these bytes.
    pub fn from_bytes(bytes: [u8; Self::SIZE]) -> Self {
        Self(Zeroizing::new(bytes))
    }
}

/// Who can decrypt a mail, and which release unlocks it.
#[derive(Clone, Debug)]
pub struct SealParameters {
    /// The cluster that is to release it.
    pub cluster: ClusterId,
    /// That cluster's key.
    pub key: PublicKey,
    /// The exchange that it is to be released in.
    pub exchange: ExchangeId,
    /// Who can open it then.
    pub access: DecryptionPolicy,
}

/// Who can open a mail once it is released.
#[derive(Clone, Debug)]
pub enum DecryptionPolicy {
    /// CMP1: anybody with the mail and the token.
    Cmp1,
    /// CMP2: only the recipient and the sender, with the token.
    Cmp2 {
        /// The recipient's key, from its card.
        recipient: SealingPublicKey,
        /// The sender's own key.
        sender: SealingPublicKey,
    },
}

/// The result of sealing a mail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sealed {
    /// SHA-256 of the body, which the NRO signs.
    pub digest: Digest,
    /// The body's length in bytes.
    pub length: u64,
    /// The content's digest as it was sealed. It differs from the terms' if the mail changed since they were drawn up.
    pub content: Digest,
}

/// The commitment to a mail, which goes into the terms: SHA-256(salt || mail).
///
/// # Errors
///
/// [`Error::Read`].
pub fn content_commitment<R: Read>(salt: &Salt, mail: R) -> Result<Digest, Error> {
    let mut hasher = Hasher::new();
    hasher.update(salt.0.as_slice());
    let hash_chunk = |chunk: &[u8]| {
        hasher.update(chunk);
        Ok(())
    };
    for_each_chunk(mail, hash_chunk, |_, error| Error::Read(error))?;
    Ok(hasher.finish())
}

/// Seals a mail of any size: writes the body, and returns its digest. All randomness comes from the operating system.
///
/// # Errors
///
/// [`Error::Read`], [`Error::Write`] or [`Error::Encrypt`].
pub fn seal<R: Read, W: Write>(
    parameters: &SealParameters,
    salt: &Salt,
    mail: R,
    out: W,
) -> Result<Sealed, Error> {
    seal_plaintext(parameters, salt.0.as_slice().chain(mail), out)
}

/// Seals `plaintext`, which is the salt followed by the mail. Tests call it directly to seal less than a salt.
pub(super) fn seal_plaintext<R: Read, W: Write>(
    parameters: &SealParameters,
    plaintext: R,
    out: W,
) -> Result<Sealed, Error> {
    let header_maker = HeaderMaker { parameters, header: RefCell::default() };
    let encryptor = Encryptor::with_recipients(iter::once(&header_maker as &dyn Recipient))
        .map_err(|error| Error::Encrypt(error.to_string()))?;

    let mut out = HashingWriter { out, hasher: Hasher::new(), length: 0 };
    out.write_all(&header_maker.header.into_inner()).map_err(Error::Write)?;
    let mut payload = encryptor.wrap_output(HeaderSkipper::new(&mut out)).map_err(Error::Write)?;
    let mut content_hasher = Hasher::new();
    let write = |chunk: &[u8]| {
        content_hasher.update(chunk);
        payload.write_all(chunk).map_err(Error::Write)
    };
    for_each_chunk(plaintext, write, |_, error| Error::Read(error))?;
    payload.finish().and_then(|mut writer| writer.flush()).map_err(Error::Write)?;

    Ok(Sealed { digest: out.hasher.finish(), length: out.length, content: content_hasher.finish() })
}

/// Makes our header from the file key that the age crate has drawn.
///
/// That crate adds a second stanza of random "grease" to every header. So it gets no stanza from here, what it
/// writes as a header is dropped ([`HeaderSkipper`]), and this one goes in its place: the payload depends on nothing
/// in the header but the file key.
struct HeaderMaker<'s> {
    parameters: &'s SealParameters,
    header: RefCell<Vec<u8>>,
}

impl Recipient for HeaderMaker<'_> {
    fn wrap_file_key(&self, file_key: &FileKey) -> Result<(Vec<Stanza>, HashSet<String>), EncryptError> {
        let SealParameters { cluster, key, exchange, access } = self.parameters;
        let message = Message::released(*cluster, *exchange);
        let lock = key_encryption::lock(key, &message, file_key.expose_secret(), &mut os_rng());
        let header = match access {
            DecryptionPolicy::Cmp1 => age_stanza::cmp1_header(*exchange, &lock),
            DecryptionPolicy::Cmp2 { recipient, sender } => {
                let copies: Result<Vec<_>, _> =
                    [recipient, sender].iter().map(|key| key.seal(*exchange, &lock, &mut os_rng())).collect();
                age_stanza::cmp2_header(*exchange, lock.digest(), copies.map_err(io::Error::other)?.concat())
            }
        };
        self.header.replace(header.to_bytes(file_key));
        Ok((Vec::new(), HashSet::new()))
    }
}

/// Drops an age header, and passes on what follows it.
struct HeaderSkipper<W> {
    out: W,
    /// The header's current line; none after its end.
    line: Option<Vec<u8>>,
}

impl<W> HeaderSkipper<W> {
    const fn new(out: W) -> Self {
        Self { out, line: Some(Vec::new()) }
    }
}

impl<W: Write> Write for HeaderSkipper<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(line) = &mut self.line else { return self.out.write(bytes) };
        let chunk = bytes.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default();
        line.extend_from_slice(chunk);
        if line.ends_with(b"\n") {
            // Only the MAC line, the header's last, begins with three dashes.
            let is_last_line = line.starts_with(b"---");
            self.line = (!is_last_line).then(Vec::new);
        }
        Ok(chunk.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Hashes and counts the bytes that are written.
struct HashingWriter<W> {
    out: W,
    hasher: Hasher,
    length: u64,
}

impl<W: Write> Write for HashingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.hasher.update(bytes.get(..written).unwrap_or(bytes));
        self.length += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
