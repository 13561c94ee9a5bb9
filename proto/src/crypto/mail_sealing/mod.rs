//! The sealed mail: what travels from sender to recipient, and what the release token opens.
//!
//! # Specification
//!
//! A **container** consists of the 8 bytes [`MAGIC`], the header's length as four big-endian bytes (at most
//! [`MAX_HEADER`]), the header (the NRO and its chain, opaque here), and the **body**, which extends to the end. The
//! NRO's digest of the sealed mail covers only the body.
//!
//! The body is an age v1 file (<https://age-encryption.org/v1>) whose header holds exactly one stanza:
//!
//! ```text
//! -> fairpost-cmp1 EXCHANGE             body: lock (80)
//! -> fairpost-cmp2 EXCHANGE LOCKDIGEST  body: recipient's copy (128) || sender's copy (128)
//! ```
//!
//! EXCHANGE is the exchange id and LOCKDIGEST the SHA-256 of the lock, both in unpadded base64url (RFC 4648 §5). The
//! lock is the [encrypted](crate::key_encryption::EncryptedFileKey) file key, for the message
//! [`Message::released`](crate::threshold_signing::Message::released) of this exchange. A copy is the same lock, sealed
//! by HPKE (RFC 9180, base mode, DHKEM(X25519, HKDF-SHA256), HKDF-SHA256, ChaCha20Poly1305) to a party's
//! [`SealingKey`]: the encapsulated key (32), then the ciphertext (96); `info` is "fairpost/cmp2/v1" || exchange id
//! (32 bytes), and the associated data is empty.
//!
//! The plaintext is a salt of 32 random bytes, then the mail, byte for byte. The terms commit to SHA-256 of both. A
//! final chunk of 64 KiB that also decrypts as a non-final chunk is invalid.
//!
//! Before anybody signs, [`inspect`] checks the stanza, and in CMP2 [`Stanza::lock_for`] the party's own copy. Once the
//! token exists, [`open`] writes the mail. A body that passed the inspection and then does not open to what the terms
//! commit to is [`MalformedContent`], which together with NRO, lock and token is a proof of fraud.
//!
//! # Relies on
//!
//! - The caller of [`open`] has verified the token for this exchange's release message, and the body's digest against
//!   the NRO: only then does [`MalformedContent`] accuse the sender.
//! - The caller passes nothing on that [`open`] wrote, until it has returned `Ok`.
//!
//! # Guarantees
//!
//! - Only a header with a single, canonically encoded Fairpost stanza is accepted ([`inspect`]; test
//!   `every_vector_is_accepted_or_fails_with_its_error`).
//! - A copy of a lock cannot be reused for another exchange ([`Stanza::lock_for`]; test
//!   `a_copy_spliced_from_another_exchange_is_refused`).
//! - A lock that differs from the stanza's is never blamed on the sender ([`open`]; test
//!   `another_lock_is_refused_and_accuses_nobody`).
//! - An I/O error is never mistaken for malformed content (test `a_failing_stream_accuses_nobody`).
//! - Memory does not grow with the mail (test `any_size_goes_through_in_constant_memory`).

mod age_stanza;
mod container;
mod header;
mod key;
mod open;
mod seal;
#[cfg(test)]
mod tests;

use std::io::{self, Read};

use zeroize::Zeroizing;

pub use age_stanza::{Stanza, inspect};
pub use container::{MAGIC, MAX_HEADER, body_digest, read_header, write_header};
pub use header::MAX_AGE_HEADER;
pub use key::{SealingKey, SealingPublicKey};
pub use open::{DecryptedMail, open};
pub use seal::{DecryptionPolicy, Salt, SealParameters, Sealed, content_commitment, seal};

use crate::crypto::key_encryption;
use crate::encoding::ids::{Digest, ExchangeId};

/// Why a sealed mail is refused, does not open, or could not be made.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The container does not begin with [`MAGIC`].
    #[error("a sealed mail begins with the magic bytes {}, not with {found}", hex::encode(MAGIC))]
    Magic {
        /// What it begins with, in hexadecimal.
        found: String,
    },
    /// The container's header is longer than allowed.
    #[error("the sealed mail's header has {found} bytes, but the limit is {limit}")]
    ContainerHeader {
        /// The limit: [`MAX_HEADER`].
        limit: u32,
        /// The length that it claims.
        found: u64,
    },
    /// The container ends within its header.
    #[error("the sealed mail is truncated within its header: {found} of {expected} bytes")]
    ContainerCut {
        /// The length that it claims, or that of the part before the header.
        expected: u64,
        /// The number of bytes present.
        found: u64,
    },
    /// The body is not an age v1 file.
    #[error(
        "the body of the sealed mail is not in the age encryption format: it begins with {found:?}, not with \
         {expected:?}"
    )]
    NotAge {
        /// How an age v1 file begins.
        expected: &'static str,
        /// How this begins.
        found: String,
    },
    /// The age header does not end within the limit.
    #[error("the age header of the encrypted mail is longer than {limit} bytes")]
    AgeHeaderTooLong {
        /// The limit: [`MAX_AGE_HEADER`].
        limit: u64,
    },
    /// The body ends within the age header.
    #[error("the encrypted mail ends within the age header, after {found} bytes")]
    AgeHeaderCut {
        /// The number of bytes present.
        found: usize,
    },
    /// A line of the age header is malformed, or not canonically encoded.
    #[error("line {line} of the age header of the encrypted mail is not a valid {expected}: {found:?}")]
    AgeHeaderLine {
        /// Which line, counted from 1.
        line: usize,
        /// The expected kind of line.
        expected: &'static str,
        /// The line found.
        found: String,
    },
    /// There is a second stanza.
    #[error(
        "the age header of the encrypted mail has a second stanza, {found:?}: only one recipient entry is allowed"
    )]
    SecondStanza {
        /// Its line.
        found: String,
    },
    /// The stanza is of another type: another protocol's, or not ours at all.
    #[error(
        "unexpected recipient entry in the encrypted mail's age header: the stanza is {found:?}, not {expected:?}"
    )]
    StanzaType {
        /// The protocol's stanza type.
        expected: &'static str,
        /// The type found.
        found: String,
    },
    /// The stanza has too many arguments, or too few.
    #[error(
        "the stanza (recipient entry) in the encrypted mail's age header has {found} arguments, not {expected}"
    )]
    Arguments {
        /// The number that its type requires.
        expected: usize,
        /// The number found.
        found: usize,
    },
    /// An argument is not the canonical base64url of 32 bytes.
    #[error("{found:?} is not {what} in unpadded base64url")]
    Argument {
        /// What the argument should encode.
        what: &'static str,
        /// The value found.
        found: String,
    },
    /// The stanza belongs to another exchange.
    #[error(
        "wrong exchange ID in the encryption header: the mail is sealed for exchange {found}, not {expected}"
    )]
    Exchange {
        /// The exchange id derived from the terms.
        expected: ExchangeId,
        /// The stanza's.
        found: ExchangeId,
    },
    /// The stanza's body has the wrong length for its type.
    #[error(
        "the stanza (recipient entry) in the encrypted mail's age header is malformed: its body has {found} bytes, not \
         {expected}"
    )]
    StanzaBody {
        /// The length that its type requires.
        expected: usize,
        /// The length found.
        found: usize,
    },
    /// The lock is malformed.
    #[error(transparent)]
    Lock(#[from] key_encryption::Error),
    /// In CMP2 the lock is available only from the parties' encrypted copies.
    #[error(
        "the mail is end-to-end encrypted (CMP2): reading its key requires the recipient's or the sender's private key"
    )]
    NotInTheOpen,
    /// Neither copy opens with this key for this exchange.
    #[error(
        "neither copy of the lock (encrypted mail key) of exchange {exchange} can be decrypted with the key {key}"
    )]
    NoCopy {
        /// The public part of the key that was tried.
        key: SealingPublicKey,
        /// The exchange.
        exchange: ExchangeId,
    },
    /// A lock is not the one that the stanza names.
    #[error(
        "the lock (encrypted mail key) has digest {found}, but the mail's encryption header names {expected}"
    )]
    OtherLock {
        /// The digest that the stanza names.
        expected: Digest,
        /// The lock's.
        found: Digest,
    },
    /// The bytes of an X25519 public key are not below 2²⁵⁵ - 19.
    #[error("{found} is not a canonical X25519 key")]
    KeyNotCanonical {
        /// The bytes, in hexadecimal.
        found: String,
    },
    /// An X25519 public key of low order: whatever is sealed to it, anybody can open.
    #[error("{found} is a weak X25519 key of low order")]
    KeyOfLowOrder {
        /// The bytes, in hexadecimal.
        found: String,
    },
    /// The sender sealed something that does not open to what the terms commit to.
    #[error("the sealed mail does not decrypt to what its sender signed: {0}")]
    Garbage(#[from] MalformedContent),
    /// A mail or a container could not be read.
    #[error("failed to read the mail: {0}")]
    Read(#[from] io::Error),
    /// The result could not be written.
    #[error("failed to write the mail: {0}")]
    Write(#[source] io::Error),
    /// Encryption itself failed, which the keys' types should rule out.
    #[error("sealing (encrypting) the mail failed: {0}")]
    Encrypt(String),
}

/// How a sealed mail fails to decrypt to the signed content, although its stanza and the token are valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MalformedContent {
    /// The token does not open the lock.
    #[error("{0}")]
    Lock(key_encryption::Error),
    /// The file key from the lock does not authenticate the age header.
    #[error("the age header's MAC does not verify under the decrypted mail key")]
    HeaderMac,
    /// The payload is modified or truncated.
    #[error("the mail's payload does not decrypt beyond its first {after} bytes")]
    Payload {
        /// How many bytes of plaintext came before.
        after: u64,
    },
    /// The plaintext is too short to hold the salt.
    #[error("the decrypted mail has {found} bytes, too few for its salt of {expected} bytes")]
    NoSalt {
        /// The length of a salt.
        expected: u64,
        /// The plaintext's length.
        found: u64,
    },
    /// The plaintext is not the one that the terms commit to.
    #[error("the mail's terms state the content hash {committed}, but the decrypted mail has {found}")]
    Content {
        /// The terms' commitment.
        committed: Digest,
        /// SHA-256 of the plaintext.
        found: Digest,
    },
}

/// Reads to the end in chunks, through a fixed buffer that is wiped afterwards. Returns the number of bytes.
fn for_each_chunk<R: Read>(
    mut reader: R,
    mut on_chunk: impl FnMut(&[u8]) -> Result<(), Error>,
    map_read_error: impl Fn(u64, io::Error) -> Error,
) -> Result<u64, Error> {
    let mut buffer = Zeroizing::new(vec![0; 64 * 1024]);
    let mut total = 0;
    loop {
        match reader.read(&mut buffer) {
            Ok(0) => return Ok(total),
            Ok(length) => {
                on_chunk(buffer.get(..length).unwrap_or_default())?;
                total += length as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(map_read_error(total, error)),
        }
    }
}
