//! Parsing and verification of a peer's TLS certificate.

use std::sync::OnceLock;

use ed25519_dalek::VerifyingKey;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, KeyId};
use fairpost_proto::tls_key_binding::{self, TlsKeyBinding};
use rustls_pki_types::CertificateDer;
use webpki::EndEntityCert;
use x509_cert::der::{self, AnyRef, Decode, Reader as _, SliceReader, Tag, TagNumber, Tagged as _};

/// The size limit of a certificate, in bytes. Fairpost's own have about 700.
const MAX_BYTES: usize = 8 * 1024;

/// The certificate field that holds the extensions (RFC 5280 §4.1).
const EXTENSIONS_TAG: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(3) };

/// What is wrong with a certificate.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It exceeds the size limit.
    #[error("the certificate has {found} bytes, the limit is {MAX_BYTES}")]
    TooLarge {
        /// Its size.
        found: usize,
    },
    /// It is not an X.509 certificate.
    #[error("not a certificate: {0}")]
    Certificate(webpki::Error),
    /// Its extensions are not the DER that X.509 asks for.
    #[error("malformed certificate extensions: {0}")]
    Extensions(der::Error),
    /// It does not carry exactly one binding.
    #[error(
        "the peer's TLS certificate must contain exactly one signature by the peer's identity key, but contains {found}"
    )]
    Bindings {
        /// How many it carries.
        found: usize,
    },
    /// Its binding is malformed, for another TLS key, or not signed by the identity that it names.
    #[error("the signature that binds the TLS certificate to an identity key does not verify: {0}")]
    Binding(#[from] tls_key_binding::Error),
    /// It belongs to an unexpected identity.
    #[error("the peer's TLS certificate belongs to identity key {found}, expected {}", join_with_or(.expected))]
    OtherIdentity {
        /// The acceptable identities.
        expected: Vec<KeyId>,
        /// The identity that it claims.
        found: KeyId,
    },
}

fn join_with_or(keys: &[KeyId]) -> String {
    keys.iter().map(KeyId::to_string).collect::<Vec<_>>().join(" or ")
}

/// A certificate with a binding for its own key. [`PeerCertificate::speaks_for`] checks that the identity which the
/// binding names has signed it.
#[derive(Clone, Debug)]
pub struct PeerCertificate {
    tls_key: KeyId,
    binding: Signed<TlsKeyBinding>,
    /// The identity whose signature on the binding has been verified. Cached, because every call checks it.
    verified_identity: OnceLock<VerifyingKey>,
}

impl PeerCertificate {
    /// Parses the certificate that a peer presented. It must carry one binding: an identity's signature on its TLS key.
    pub fn from_der(der: &[u8]) -> Result<Self, Error> {
        if der.len() > MAX_BYTES {
            return Err(Error::TooLarge { found: der.len() });
        }
        // The handshake's signature is checked with the key that this parser finds, so the digest is of that one.
        let certificate = CertificateDer::from(der);
        let key =
            EndEntityCert::try_from(&certificate).map_err(Error::Certificate)?.subject_public_key_info();
        let tls_key = KeyId::new(*Digest::of(&key).as_bytes());

        let extensions = binding_extensions(der).map_err(Error::Extensions)?;
        let [content] = extensions.as_slice() else {
            return Err(Error::Bindings { found: extensions.len() });
        };
        let content = decode_octet_string(content).map_err(Error::Extensions)?;
        let binding = Signed::<TlsKeyBinding>::parse(content).map_err(tls_key_binding::Error::from)?;
        let bound_key = binding.payload().tls_key;
        if bound_key != tls_key {
            return Err(tls_key_binding::Error::Key { expected: tls_key, found: bound_key }.into());
        }
        Ok(Self { tls_key, binding, verified_identity: OnceLock::new() })
    }

    /// Digest of the TLS key.
    pub const fn tls_key_id(&self) -> KeyId {
        self.tls_key
    }

    /// The identity that the holder **claims**. Look up its key by this, then ask [`PeerCertificate::speaks_for`].
    pub const fn identity_key_id(&self) -> KeyId {
        *self.binding.signer()
    }

    /// Checks that `identity` has signed the certificate's TLS key, so that the holder of that key acts for it.
    pub fn speaks_for(&self, identity: &VerifyingKey) -> Result<(), tls_key_binding::Error> {
        if self.verified_identity.get() != Some(identity) {
            tls_key_binding::check(&self.binding, identity, self.tls_key)?;
            let _ = self.verified_identity.set(*identity);
        }
        Ok(())
    }

    /// The signed statement that binds the TLS key to an identity key.
    #[cfg(test)]
    pub(crate) const fn binding(&self) -> &Signed<TlsKeyBinding> {
        &self.binding
    }
}

/// The extension's value for a binding: a DER OCTET STRING, as X.509 wants DER in every extension.
pub(super) fn encode_binding_extension(binding: &Signed<TlsKeyBinding>) -> Result<Vec<u8>, der::Error> {
    use x509_cert::der::Encode as _;
    der::asn1::OctetStringRef::new(binding.bytes())?.to_der()
}

fn decode_octet_string(value: &[u8]) -> Result<&[u8], der::Error> {
    let string = AnyRef::from_der(value)?;
    string.tag().assert_eq(Tag::OctetString)?;
    Ok(string.value())
}

/// The values of all extensions that have the OID of the TLS key binding.
///
/// Walked by hand: x509-cert holds OIDs in integers of 32 bits, and fails on a certificate with any larger arc.
fn binding_extensions(der: &[u8]) -> Result<Vec<&[u8]>, der::Error> {
    let oid = encode_oid(tls_key_binding::OID);
    let mut values = Vec::new();
    let Some(to_be_signed) = elements(AnyRef::from_der(der)?)?.first().copied() else { return Ok(values) };
    for field in elements(to_be_signed)? {
        if field.tag() != EXTENSIONS_TAG {
            continue;
        }
        for extension in elements(AnyRef::from_der(field.value())?)? {
            let parts = elements(extension)?;
            let (Some(id), Some(value)) = (parts.first(), parts.last()) else { continue };
            if id.tag() == Tag::ObjectIdentifier && id.value() == oid {
                value.tag().assert_eq(Tag::OctetString)?;
                values.push(value.value());
            }
        }
    }
    Ok(values)
}

/// The elements of a SEQUENCE.
fn elements(sequence: AnyRef<'_>) -> Result<Vec<AnyRef<'_>>, der::Error> {
    sequence.tag().assert_eq(Tag::Sequence)?;
    let mut reader = SliceReader::new(sequence.value())?;
    let mut elements = Vec::new();
    while !reader.is_finished() {
        elements.push(AnyRef::decode(&mut reader)?);
    }
    Ok(elements)
}

/// The content octets of an object identifier (X.690 §8.19).
fn encode_oid(arcs: &[u64]) -> Vec<u8> {
    let mut octets = Vec::new();
    let (first, rest) = match arcs {
        [first, second, rest @ ..] => (first.saturating_mul(40).saturating_add(*second), rest),
        _ => return octets,
    };
    for arc in std::iter::once(first).chain(rest.iter().copied()) {
        let groups = (64 - arc.leading_zeros()).div_ceil(7).max(1);
        for group in (0..groups).rev() {
            // Seven bits: the mask makes the cast exact.
            let bits = (arc >> (7 * group) & 0x7f) as u8;
            octets.push(if group > 0 { bits | 0x80 } else { bits });
        }
    }
    octets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_identifiers_are_encoded_as_in_x_690() {
        // X.690 §8.19.5: {2 999 3}; RFC 5280's id-ce-subjectAltName; the largest arc that fits.
        assert_eq!(encode_oid(&[2, 999, 3]), [0x88, 0x37, 0x03]);
        assert_eq!(encode_oid(&[2, 5, 29, 17]), [0x55, 0x1d, 0x11]);
        assert_eq!(encode_oid(&[1, 2, 0]), [0x2a, 0x00]);
        let largest = [&[0x69, 0x81][..], &[0xff; 8], &[0x7f]].concat();
        assert_eq!(encode_oid(&[2, 25, u64::MAX]), largest);
    }
}
