//! TLS bindings: signatures that tie a TLS key to an identity key.
//!
//! # Specification
//!
//! Identity keys are Ed25519 and sign COSE only. TLS uses a separate P-256 key in a self-signed certificate, which
//! carries, as a non-critical extension [`OID`], the **binding**: the identity key's signature over the TLS key's
//! digest. A completed handshake proves possession of the TLS key, and the binding links that key to an identity.

use ed25519_dalek::VerifyingKey;

use crate::crypto::cose::{self, Payload, Signed};
use crate::encoding::cbor::{Map, Reader, Writer};
use crate::encoding::cbor_fields;
use crate::encoding::ids::{KeyId, Timestamp};

/// The certificate extension that carries the binding: a random GUID under Microsoft's arc for GUID-based OIDs
/// (1.2.840.113556.1.8000.2554), in seven small parts, because common X.509 libraries reject arcs of 64 bits.
pub const OID: &[u64] =
    &[1, 2, 840, 113_556, 1, 8000, 2554, 20_676, 5703, 19_452, 33_135, 52_164, 5_941_775, 12_277_652];

/// Why a TLS key binding is rejected.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It is not a well-formed binding, or its signature does not verify.
    #[error("the peer's TLS certificate lacks a valid signature by the peer's identity key: {0}")]
    Cose(#[from] cose::Error),
    /// It binds another TLS key.
    #[error(
        "the peer's identity key has signed TLS key {found}, but the peer's certificate has TLS key {expected}"
    )]
    Key {
        /// The certificate's key.
        expected: KeyId,
        /// The key in the binding.
        found: KeyId,
    },
}

/// The binding of a TLS key, which the identity key signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TlsKeyBinding {
    /// SHA-256 of the TLS key's SubjectPublicKeyInfo.
    pub tls_key: KeyId,
    /// When it was made.
    pub created: Timestamp,
}

impl Payload for TlsKeyBinding {
    const TYP: &'static str = "application/vnd.fairpost.tls-binding+cose";
    const TAG: &'static str = "fairpost/tls-binding/v1";
    const KEYS: usize = 3;
    type Signer = KeyId;

    fn read(map: &mut Map, reader: &mut Reader<'_>) -> Result<Self, cose::Error> {
        map.key(reader, 1)?;
        let tls_key = KeyId::new(reader.bytes32("the TLS key's digest")?);
        map.key(reader, 2)?;
        Ok(Self { tls_key, created: cbor_fields::read_seconds(reader, "created")? })
    }

    fn write(&self, writer: &mut Writer) {
        writer.uint(1).bytes(self.tls_key.as_bytes()).uint(2).uint(self.created.seconds());
    }
}

/// Checks that `binding` is signed by `identity`, and is for the TLS key `tls_key`.
pub fn check(binding: &Signed<TlsKeyBinding>, identity: &VerifyingKey, tls_key: KeyId) -> Result<(), Error> {
    let found = binding.payload().tls_key;
    if found != tls_key {
        return Err(Error::Key { expected: tls_key, found });
    }
    Ok(binding.verify(identity)?)
}
