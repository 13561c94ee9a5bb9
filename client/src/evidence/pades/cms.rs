//! CMS SignedData (RFC 5652) with one signer, as used in seals and time stamps.
//!
//! The CMS functions of the `openssl` crate can't sign with an HSM, add attributes, or return signer and time stamp.

use asn1_rs::Tag;
use openssl::hash::MessageDigest;

use super::algorithm::{self, Algorithm};
use super::der::{self, Element, elements, oid, sequence};
use super::x509;
use crate::pki::signature_scheme::Hash;

/// The most certificates that are read from a signature.
pub(super) const MAX_CERTIFICATES: usize = 16;

/// What is signed.
#[derive(Clone, Copy)]
pub(super) enum SignedContent<'c> {
    /// A document with this digest.
    Detached(&'c [u8]),
    /// This TSTInfo.
    Timestamp(&'c [u8]),
}

/// A SignedData that still lacks its signature.
pub(super) struct SignedDataBuilder<'u> {
    /// The signer's certificate first.
    chain: &'u [Vec<u8>],
    algorithm: Algorithm,
    content: SignedContent<'u>,
    signed_attributes: Vec<u8>,
}

impl<'u> SignedDataBuilder<'u> {
    pub(super) fn new(chain: &'u [Vec<u8>], algorithm: Algorithm, content: SignedContent<'u>) -> Self {
        let hashed = |hash: Hash, bytes| der::octets(hash.of(&[bytes]).as_ref());
        let (content_type, digest) = match content {
            SignedContent::Detached(digest) => (oid::DATA, der::octets(digest)),
            SignedContent::Timestamp(info) => (oid::TST_INFO, hashed(algorithm.hash, info)),
        };
        let certificate_hash = hashed(Hash::Sha256, chain.first().map_or(&[], Vec::as_slice));
        // PAdES has the time in the PDF, not in a signing-time attribute.
        let attributes = der::set_of(
            0x31,
            &[
                &attribute(oid::CONTENT_TYPE, content_type),
                &attribute(oid::MESSAGE_DIGEST, &digest),
                &attribute(
                    oid::SIGNING_CERTIFICATE_V2,
                    &sequence(&[&sequence(&[&sequence(&[&certificate_hash])])]),
                ),
            ],
        );
        Self { chain, algorithm, content, signed_attributes: attributes }
    }

    /// The bytes to sign.
    pub(super) fn signed_attributes(&self) -> Vec<u8> {
        self.signed_attributes.clone()
    }

    /// The ContentInfo, with a time-stamp token of the signature if there is one.
    pub(super) fn finish(&self, signature: &[u8], timestamp_token: Option<&[u8]>) -> Vec<u8> {
        let certificate = self.chain.first().and_then(|der| x509::parse(der));
        let signer = certificate.map(|certificate| {
            sequence(&[certificate.issuer().as_raw(), &der::value(0x02, &[certificate.raw_serial()])])
        });
        let hash = sequence(&[self.algorithm.hash.oid()]);
        let signer_info = sequence(&[
            &der::integer(&[1]),
            &signer.unwrap_or_default(),
            &hash,
            &retagged(0xA0, &self.signed_attributes),
            &self.algorithm.identifier(),
            &der::octets(signature),
            &timestamp_token
                .map(|token| der::value(0xA1, &[&attribute(oid::TIMESTAMP_TOKEN, token)]))
                .unwrap_or_default(),
        ]);
        let (version, content) = match self.content {
            SignedContent::Detached(_) => (1, sequence(&[oid::DATA])),
            SignedContent::Timestamp(info) => {
                (3, sequence(&[oid::TST_INFO, &der::value(0xA0, &[&der::octets(info)])]))
            }
        };
        let signed_data = sequence(&[
            &der::integer(&[version]),
            &der::set_of(0x31, &[&hash]),
            &content,
            &der::set_of(0xA0, &self.chain.iter().map(Vec::as_slice).collect::<Vec<_>>()),
            &der::set_of(0x31, &[&signer_info]),
        ]);
        sequence(&[oid::SIGNED_DATA, &der::value(0xA0, &[&signed_data])])
    }
}

fn attribute(attribute_type: &[u8], value: &[u8]) -> Vec<u8> {
    sequence(&[attribute_type, &der::set_of(0x31, &[value])])
}

fn retagged(tag: u8, value: &[u8]) -> Vec<u8> {
    [&[tag], value.get(1..).unwrap_or_default()].concat()
}

/// Why a signature is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum VerifyError {
    #[error("the signature is malformed")]
    Malformed,
    #[error("the signature uses an algorithm or format that is not supported")]
    Unsupported,
    #[error("the signed content does not match the digest in its signature")]
    Digest,
    #[error("the CMS signature does not verify")]
    Signature,
}

/// A SignedData whose signature verifies under the signer's certificate. That certificate is not validated yet.
pub(super) struct VerifiedSignature<'v> {
    pub(super) signer: &'v [u8],
    pub(super) certificates: Vec<&'v [u8]>,
    /// The TSTInfo of a time stamp.
    pub(super) content: Vec<u8>,
    pub(super) signature: Vec<u8>,
    pub(super) timestamp_token: Option<&'v [u8]>,
}

/// Verifies a signature of the concatenation of `detached`, or a time-stamp token if that is `None`.
pub(super) fn verify<'v>(
    cms: &'v [u8],
    detached: Option<&[&[u8]]>,
) -> Result<VerifiedSignature<'v>, VerifyError> {
    let parts = SignedDataFields::parse(cms).ok_or(VerifyError::Malformed)?;
    let signed_attributes = parts.signed_attributes.ok_or(VerifyError::Unsupported)?;
    let hash = algorithm::digest(parts.digest_algorithm).ok_or(VerifyError::Unsupported)?;
    let content_type = if detached.is_some() { oid::DATA } else { oid::TST_INFO };
    if find_attribute(signed_attributes, oid::CONTENT_TYPE).is_none_or(|found| found.encoded != content_type)
    {
        return Err(VerifyError::Malformed);
    }
    if find_attribute(signed_attributes, oid::MESSAGE_DIGEST).is_none_or(|found| {
        !algorithm::has_digest(hash, detached.unwrap_or(&[&parts.content]), found.content)
    }) {
        return Err(VerifyError::Digest);
    }
    let message = retagged(0x31, signed_attributes.encoded);
    let mut failure = VerifyError::Signature;
    for signer in
        parts.certificates.iter().copied().filter(|certificate| may_be_signer(signed_attributes, certificate))
    {
        match algorithm::verify(
            signer,
            parts.signature_algorithm.encoded,
            Some(hash),
            &message,
            &parts.signature,
        ) {
            Ok(()) => {
                let token = parts
                    .unsigned_attributes
                    .and_then(|unsigned| find_attribute(unsigned, oid::TIMESTAMP_TOKEN));
                let SignedDataFields { certificates, content, signature, .. } = parts;
                return Ok(VerifiedSignature {
                    signer,
                    certificates,
                    content,
                    signature,
                    timestamp_token: token.map(|token| token.encoded),
                });
            }
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

/// False if the signed attributes name another certificate (RFC 5035).
fn may_be_signer(signed_attributes: Element<'_>, certificate: &[u8]) -> bool {
    let Some(signing_certificate) = find_attribute(signed_attributes, oid::SIGNING_CERTIFICATE_V2)
        .or_else(|| find_attribute(signed_attributes, oid::SIGNING_CERTIFICATE))
    else {
        return true;
    };
    let certificate_id = signing_certificate.elements().next().and_then(|ids| ids.elements().next());
    let hash = certificate_id.and_then(|id| id.elements().find(|field| field.is(Tag::OctetString)));
    let stated_digest = certificate_id
        .and_then(|id| algorithm::digest(id.elements().next().filter(|field| field.is(Tag::Sequence))?));
    let mut digests = stated_digest.into_iter().chain([MessageDigest::sha256(), MessageDigest::sha1()]);
    hash.is_some_and(|hash| digests.any(|digest| algorithm::has_digest(digest, &[certificate], hash.content)))
}

/// The first value of an attribute.
fn find_attribute<'a>(attributes: Element<'a>, attribute_type: &[u8]) -> Option<Element<'a>> {
    attributes.elements().find_map(|attribute| {
        let mut fields = attribute.elements();
        (fields.next()?.encoded == attribute_type).then(|| fields.next()?.elements().next())?
    })
}

/// The fields of a SignedData and of its first SignerInfo.
struct SignedDataFields<'p> {
    content: Vec<u8>,
    certificates: Vec<&'p [u8]>,
    digest_algorithm: Element<'p>,
    signed_attributes: Option<Element<'p>>,
    signature_algorithm: Element<'p>,
    signature: Vec<u8>,
    unsigned_attributes: Option<Element<'p>>,
}

impl<'p> SignedDataFields<'p> {
    fn parse(cms: &'p [u8]) -> Option<Self> {
        let mut info = elements(cms).next()?.elements();
        info.next().filter(|kind| kind.encoded == oid::SIGNED_DATA)?;
        let mut fields = info.next()?.elements().next()?.elements().skip(2).peekable();
        let content = fields.next()?.elements().nth(1).and_then(|wrapper| wrapper.elements().next());
        let certificates =
            fields.next_if(|field| field.has_context_tag(0)).into_iter().flat_map(|set| set.elements());
        let certificates =
            certificates.take(MAX_CERTIFICATES).map(|certificate| certificate.encoded).collect();
        let mut signer =
            fields.find(|field| field.is(Tag::Set))?.elements().next()?.elements().skip(2).peekable();
        Some(Self {
            content: content.map_or(Some(Vec::new()), der::joined_octets)?,
            certificates,
            digest_algorithm: signer.next()?,
            signed_attributes: signer.next_if(|field| field.has_context_tag(0)),
            signature_algorithm: signer.next()?,
            signature: der::joined_octets(signer.next()?)?,
            unsigned_attributes: signer.next(),
        })
    }
}
