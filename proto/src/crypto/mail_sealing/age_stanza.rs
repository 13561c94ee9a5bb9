//! The one stanza of a sealed mail: everything about it that can be checked before the token exists.

use std::io::{BufReader, Read};

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

use super::header::{self, Header};
use super::key::LOCK_COPY_BYTES;
use super::{Error, SealingKey};
use crate::crypto::key_encryption::EncryptedFileKey;
use crate::encoding::escaped_excerpt;
use crate::encoding::ids::{Digest, ExchangeId, Protocol};

/// A valid stanza: of a Fairpost type, canonical, with parts of the right length, and in CMP1 with a valid lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stanza {
    exchange: ExchangeId,
    body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Body {
    Cmp1 { lock: EncryptedFileKey },
    Cmp2 { lock_digest: Digest, encrypted_lock_copies: [[u8; LOCK_COPY_BYTES]; 2] },
}

/// Reads the age header of a sealed mail's body and checks its stanza (recipient entry): it must be the only one, have
/// the protocol's type, and name this exchange. Call this before anything is signed. More than the header may be read.
///
/// # Errors
///
/// All of [`Error`] that concern the age header and its stanza, and [`Error::Read`].
pub fn inspect<R: Read>(body: R, protocol: Protocol, exchange: ExchangeId) -> Result<Stanza, Error> {
    let header = Header::parse(&header::read(&mut BufReader::new(body))?)?;
    if header.tag != stanza_tag(protocol) {
        return Err(Error::StanzaType {
            expected: stanza_tag(protocol),
            found: escaped_excerpt::text(&header.tag),
        });
    }
    let stanza = Stanza::from_header(&header)?;
    if stanza.exchange != exchange {
        return Err(Error::Exchange { expected: exchange, found: stanza.exchange });
    }
    Ok(stanza)
}

impl Stanza {
    /// The protocol variant of the stanza.
    #[cfg(test)]
    pub(crate) const fn protocol(&self) -> Protocol {
        match self.body {
            Body::Cmp1 { .. } => Protocol::Cmp1,
            Body::Cmp2 { .. } => Protocol::Cmp2,
        }
    }

    /// The exchange that it is for.
    #[cfg(test)]
    pub(crate) const fn exchange(&self) -> ExchangeId {
        self.exchange
    }

    /// SHA-256 of the lock. In CMP2 the lock is encrypted, so this is the digest that the age header states.
    pub(crate) fn lock_digest(&self) -> Digest {
        match &self.body {
            Body::Cmp1 { lock } => lock.digest(),
            Body::Cmp2 { lock_digest: digest, .. } => *digest,
        }
    }

    /// The lock of a CMP1 stanza, which anybody can read.
    ///
    /// # Errors
    ///
    /// [`Error::NotInTheOpen`] in CMP2, where the lock is encrypted to the parties.
    pub(crate) fn lock_in_the_open(&self) -> Result<EncryptedFileKey, Error> {
        match &self.body {
            Body::Cmp1 { lock } => Ok(lock.clone()),
            Body::Cmp2 { .. } => Err(Error::NotInTheOpen),
        }
    }

    /// The lock, for the recipient or the sender. In CMP2 it is decrypted from the copy for `key`. Call this before
    /// anything is signed. In CMP1 the key is not needed.
    ///
    /// # Errors
    ///
    /// [`Error::NoCopy`], [`Error::OtherLock`] if the copy contains a different lock than the stanza names, or
    /// [`Error::Lock`] if the lock is malformed.
    pub fn lock_for(&self, key: &SealingKey) -> Result<EncryptedFileKey, Error> {
        let Body::Cmp2 { lock_digest: expected, encrypted_lock_copies: copies } = &self.body else {
            return self.lock_in_the_open();
        };
        let bytes = copies
            .iter()
            .find_map(|copy| key.open(self.exchange, copy))
            .ok_or_else(|| Error::NoCopy { key: key.public(), exchange: self.exchange })?;
        match Digest::of(&bytes) {
            found if found == *expected => Ok(EncryptedFileKey::parse(&bytes)?),
            found => Err(Error::OtherLock { expected: *expected, found }),
        }
    }

    pub(super) fn from_header(header: &Header) -> Result<Self, Error> {
        let Header { tag: found, args, body } = header;
        let protocols = [Protocol::Cmp1, Protocol::Cmp2];
        let protocol =
            protocols.into_iter().find(|protocol| stanza_tag(*protocol) == found).ok_or_else(|| {
                Error::StanzaType {
                    expected: "fairpost-cmp1 or fairpost-cmp2",
                    found: escaped_excerpt::text(found),
                }
            })?;
        let argument_count_error = |expected| Error::Arguments { expected, found: args.len() };
        match protocol {
            Protocol::Cmp1 => {
                let [exchange] = args.as_slice() else { return Err(argument_count_error(1)) };
                let exchange = ExchangeId::new(decode_argument("an exchange id", exchange)?);
                if body.len() != EncryptedFileKey::SIZE {
                    return Err(Error::StanzaBody { expected: EncryptedFileKey::SIZE, found: body.len() });
                }
                Ok(Self { exchange, body: Body::Cmp1 { lock: EncryptedFileKey::parse(body)? } })
            }
            Protocol::Cmp2 => {
                let [exchange, digest] = args.as_slice() else { return Err(argument_count_error(2)) };
                let exchange = ExchangeId::new(decode_argument("an exchange id", exchange)?);
                let lock_digest = Digest::new(decode_argument("the digest of a lock", digest)?);
                let ([recipient, sender], []) = body.as_chunks::<LOCK_COPY_BYTES>() else {
                    return Err(Error::StanzaBody { expected: 2 * LOCK_COPY_BYTES, found: body.len() });
                };
                let encrypted_lock_copies = [*recipient, *sender];
                Ok(Self { exchange, body: Body::Cmp2 { lock_digest, encrypted_lock_copies } })
            }
        }
    }
}

/// The header with a stanza of CMP1.
pub(super) fn cmp1_header(exchange: ExchangeId, lock: &EncryptedFileKey) -> Header {
    Header {
        tag: stanza_tag(Protocol::Cmp1).to_owned(),
        args: vec![BASE64_URL_SAFE_NO_PAD.encode(exchange.as_bytes())],
        body: lock.to_bytes().to_vec(),
    }
}

/// The age header for CMP2. `copies` is the lock encrypted to the recipient, followed by the lock encrypted to the
/// sender.
pub(super) fn cmp2_header(exchange: ExchangeId, lock_digest: Digest, copies: Vec<u8>) -> Header {
    let args = [exchange.as_bytes(), lock_digest.as_bytes()];
    Header {
        tag: stanza_tag(Protocol::Cmp2).to_owned(),
        args: args.map(|arg| BASE64_URL_SAFE_NO_PAD.encode(arg)).to_vec(),
        body: copies,
    }
}

const fn stanza_tag(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Cmp1 => "fairpost-cmp1",
        Protocol::Cmp2 => "fairpost-cmp2",
    }
}

fn decode_argument(label: &'static str, found: &str) -> Result<[u8; 32], Error> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(found).ok();
    bytes
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or_else(|| Error::Argument { what: label, found: escaped_excerpt::text(found) })
}
