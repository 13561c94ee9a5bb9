//! Maps the algorithm identifiers of X.509 and CMS to OpenSSL's signatures.

use asn1_rs::FromDer as _;
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{HasPublic, Id, PKey, Private};
use openssl::rsa::Padding;
use openssl::sign::{RsaPssSaltlen, Signer, Verifier};

use super::cms::VerifyError;
use super::der::{self, Element, NULL, elements, oid, sequence};
use super::x509;
use crate::pki::signature_scheme::{Hash, Scheme};

pub(super) const UNSUPPORTED_KEY: &str =
    "neither RSA of 2048 to 8192 bits nor ECDSA on P-256, P-384, P-521 or brainpoolP256r1, P384r1 or P512r1";

/// How a seal is signed.
#[derive(Clone, Copy)]
pub(super) struct Algorithm {
    pub(super) scheme: Scheme,
    pub(super) hash: Hash,
}

impl Algorithm {
    pub(super) const P256: Self = Self { scheme: Scheme::Ecdsa, hash: Hash::Sha256 };

    /// The algorithm for a key, with a digest that is as strong as its curve.
    pub(super) fn of(key: &PKey<impl HasPublic>) -> Option<Self> {
        let (scheme, hash) = match key.id() {
            Id::EC => match key.ec_key().ok()?.group().curve_name()? {
                Nid::X9_62_PRIME256V1 | Nid::BRAINPOOL_P256R1 => (Scheme::Ecdsa, Hash::Sha256),
                Nid::SECP384R1 | Nid::BRAINPOOL_P384R1 => (Scheme::Ecdsa, Hash::Sha384),
                Nid::SECP521R1 | Nid::BRAINPOOL_P512R1 => (Scheme::Ecdsa, Hash::Sha512),
                _ => return None,
            },
            _ if !(2047..=8192).contains(&key.bits()) => return None,
            Id::RSA => (Scheme::Rsa, Hash::Sha256),
            // An RSA-PSS key may prescribe its hash and salt length (RFC 4055 §3.3).
            Id::RSA_PSS => {
                let info = key.public_key_to_der().ok()?;
                let parameters = elements(&info).next()?.elements().next()?.elements().nth(1);
                match parameters.map(Pss::parse) {
                    None => (Scheme::RsaPss { salt: 32 }, Hash::Sha256),
                    Some(pss) => {
                        let pss = pss.filter(|pss| pss.mgf1_digest == pss.digest)?;
                        let mut hashes = [Hash::Sha256, Hash::Sha384, Hash::Sha512].into_iter();
                        (
                            Scheme::RsaPss { salt: pss.salt_length },
                            hashes.find(|hash| message_digest(*hash) == pss.digest)?,
                        )
                    }
                }
            }
            _ => return None,
        };
        Some(Self { scheme, hash })
    }

    /// Its AlgorithmIdentifier.
    pub(super) fn identifier(self) -> Vec<u8> {
        match (self.scheme, self.hash) {
            (Scheme::RsaPss { salt }, hash) => {
                let hash = sequence(&[hash.oid(), NULL]);
                let mask_generation = der::value(0xA1, &[&sequence(&[oid::MGF1, &hash])]);
                // DER omits a default value.
                let salt = (salt != Pss::DEFAULT_SALT_LENGTH)
                    .then(|| der::value(0xA2, &[&der::integer(&salt.to_be_bytes())]));
                sequence(&[
                    oid::RSA_PSS,
                    &sequence(&[&der::value(0xA0, &[&hash]), &mask_generation, &salt.unwrap_or_default()]),
                ])
            }
            (Scheme::Rsa, _) => sequence(&[oid::RSA_SHA256, NULL]),
            (Scheme::Ed25519, _) => sequence(&[oid::ED25519]),
            (Scheme::Ecdsa, Hash::Sha256) => sequence(&[oid::ECDSA_SHA256]),
            (Scheme::Ecdsa, Hash::Sha384) => sequence(&[oid::ECDSA_SHA384]),
            (Scheme::Ecdsa, Hash::Sha512) => sequence(&[oid::ECDSA_SHA512]),
        }
    }

    pub(super) fn sign(self, key: &PKey<Private>, message: &[u8]) -> Result<Vec<u8>, ErrorStack> {
        let mut signer = Signer::new(message_digest(self.hash), key)?;
        if let Scheme::RsaPss { salt } = self.scheme {
            signer.set_rsa_padding(Padding::PKCS1_PSS)?;
            signer.set_rsa_pss_saltlen(RsaPssSaltlen::custom(salt.into()))?;
        }
        signer.sign_oneshot_to_vec(message)
    }
}

fn message_digest(hash: Hash) -> MessageDigest {
    match hash {
        Hash::Sha256 => MessageDigest::sha256(),
        Hash::Sha384 => MessageDigest::sha384(),
        Hash::Sha512 => MessageDigest::sha512(),
    }
}

/// RSASSA-PSS-params (RFC 4055 §3.1).
struct Pss {
    digest: MessageDigest,
    mgf1_digest: MessageDigest,
    salt_length: u16,
}

impl Pss {
    const DEFAULT_SALT_LENGTH: u16 = 20;

    fn parse(parameters: Element<'_>) -> Option<Self> {
        let field =
            |number| parameters.elements().find(|field| field.has_context_tag(number))?.elements().next();
        Some(Self {
            digest: digest(field(0)?)?,
            mgf1_digest: field(1)
                .map_or(Some(MessageDigest::sha1()), |mask| digest(mask.elements().nth(1)?))?,
            salt_length: field(2)
                .map_or(Some(Self::DEFAULT_SALT_LENGTH), |salt| Some(u16::from_der(salt.encoded).ok()?.1))?,
        })
    }
}

/// OpenSSL's number for an AlgorithmIdentifier.
fn nid(identifier: Element<'_>) -> Option<Nid> {
    let id = identifier.elements().next().filter(|id| id.content.len() < 16)?;
    let (_, id) = asn1_rs::Oid::from_der(id.encoded).ok()?;
    Some(openssl::asn1::Asn1Object::from_str(&id.to_id_string()).ok()?.nid())
}

/// The digest that an AlgorithmIdentifier names, if it is still secure.
pub(super) fn digest(identifier: Element<'_>) -> Option<MessageDigest> {
    let digest = MessageDigest::from_nid(nid(identifier)?)?;
    let name = digest.type_().short_name().ok()?;
    (name.starts_with("SHA") && !name.starts_with("SHAKE") && digest.size() >= 28).then_some(digest)
}

/// Whether `expected` is the digest of the concatenation of `parts`.
pub(super) fn has_digest(digest: MessageDigest, parts: &[&[u8]], expected: &[u8]) -> bool {
    let found = openssl::hash::Hasher::new(digest).and_then(|mut hasher| {
        parts.iter().try_for_each(|part| hasher.update(part))?;
        hasher.finish()
    });
    found.is_ok_and(|found| *found == *expected)
}

/// Whether a signature algorithm uses SHA-1, which [`verify`] accepts and validators don't.
pub(super) fn is_weak(identifier: Element<'_>) -> bool {
    nid(identifier).and_then(|nid| nid.signature_algorithms()).is_some_and(|parts| parts.digest == Nid::SHA1)
}

/// Verifies a signature under the key of `certificate`. In CMS, `identifier` may name only the key's type, and leave
/// the rest to `default_digest` (RFC 3370 §3.2).
pub(super) fn verify(
    certificate: &[u8],
    identifier: &[u8],
    default_digest: Option<MessageDigest>,
    message: &[u8],
    signature: &[u8],
) -> Result<(), VerifyError> {
    use VerifyError::{Malformed, Signature, Unsupported};
    let key = x509::public_key(certificate).filter(|key| key.security_bits() >= 110).ok_or(Unsupported)?;
    let identifier = elements(identifier).next().ok_or(Malformed)?;
    let (digest, pss) = match nid(identifier).ok_or(Unsupported)? {
        Nid::RSAENCRYPTION | Nid::X9_62_ID_ECPUBLICKEY => (Some(default_digest.ok_or(Unsupported)?), None),
        Nid::RSASSAPSS => {
            let pss = identifier.elements().nth(1).and_then(Pss::parse).ok_or(Unsupported)?;
            (Some(pss.digest), Some(pss))
        }
        _ if matches!(key.id(), Id::ED25519 | Id::ED448) => (None, None),
        other => {
            let digest = other.signature_algorithms().and_then(|parts| MessageDigest::from_nid(parts.digest));
            (Some(digest.filter(|digest| digest.size() >= 20).ok_or(Unsupported)?), None)
        }
    };
    let check = || {
        let mut verifier = match digest {
            Some(digest) => Verifier::new(digest, &key)?,
            None => Verifier::new_without_digest(&key)?,
        };
        if let Some(pss) = pss {
            verifier.set_rsa_padding(Padding::PKCS1_PSS)?;
            verifier.set_rsa_mgf1_md(pss.mgf1_digest)?;
            verifier.set_rsa_pss_saltlen(RsaPssSaltlen::custom(pss.salt_length.into()))?;
        }
        verifier.verify_oneshot(signature, message)
    };
    if check().unwrap_or(false) { Ok(()) } else { Err(Signature) }
}
