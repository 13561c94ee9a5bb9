//! CMS SignedData (RFC 5652) with one signer, as used in seals and time stamps.

use asn1_rs::{BitString, FromDer as _, Tag};
use ring::digest::{self, SHA256};
use x509_parser::error::X509Error;
use x509_parser::prelude::AlgorithmIdentifier;

use super::der::{self, Element, NULL, elements, oid, sequence};
use super::signing_key::Algorithm;
use super::x509;

/// The most certificates that are read from a signature.
const MAX_CERTIFICATES: usize = 16;

/// What is signed.
#[derive(Clone, Copy)]
pub(super) enum SignedContent<'c> {
    /// A document with this SHA-256.
    Detached(&'c [u8]),
    /// This TSTInfo.
    Timestamp(&'c [u8]),
}

/// A SignedData that still lacks its signature.
pub(super) struct SignedDataBuilder<'u> {
    /// The signer's certificate first.
    chain: &'u [Vec<u8>],
    algorithm: Vec<u8>,
    content: SignedContent<'u>,
    attributes: Vec<u8>,
}

impl<'u> SignedDataBuilder<'u> {
    pub(super) fn new(chain: &'u [Vec<u8>], algorithm: Algorithm, content: SignedContent<'u>) -> Self {
        let sha256 = |bytes| der::octets(digest::digest(&SHA256, bytes).as_ref());
        let (kind, digest) = match content {
            SignedContent::Detached(digest) => (oid::DATA, der::octets(digest)),
            SignedContent::Timestamp(info) => (oid::TST_INFO, sha256(info)),
        };
        let own = sha256(chain.first().map_or(&[], Vec::as_slice));
        // PAdES has the time in the PDF, not in a signing-time attribute.
        let attributes = der::set_of(
            0x31,
            &[
                &attribute(oid::CONTENT_TYPE, kind),
                &attribute(oid::MESSAGE_DIGEST, &digest),
                &attribute(oid::SIGNING_CERTIFICATE_V2, &sequence(&[&sequence(&[&sequence(&[&own])])])),
            ],
        );
        let algorithm = match algorithm {
            Algorithm::Rsa => sequence(&[oid::RSA_SHA256, NULL]),
            Algorithm::P256 => sequence(&[oid::ECDSA_SHA256]),
        };
        Self { chain, algorithm, content, attributes }
    }

    /// The bytes to sign.
    pub(super) fn attributes(&self) -> Vec<u8> {
        self.attributes.clone()
    }

    pub(super) fn is_signed_by_own_key(&self, signature: &[u8]) -> bool {
        self.chain
            .first()
            .is_some_and(|own| check_signature(own, &self.algorithm, &self.attributes, signature).is_ok())
    }

    /// The ContentInfo, with a time-stamp token of the signature if there is one.
    pub(super) fn finish(&self, signature: &[u8], token: Option<&[u8]>) -> Vec<u8> {
        let own = self.chain.first().and_then(|der| x509::parse(der));
        let signer =
            own.map(|own| sequence(&[own.issuer().as_raw(), &der::value(0x02, &[own.raw_serial()])]));
        let sha256 = sequence(&[oid::SHA256]);
        let info = sequence(&[
            &der::integer(&[1]),
            &signer.unwrap_or_default(),
            &sha256,
            &retagged(0xA0, &self.attributes),
            &self.algorithm,
            &der::octets(signature),
            &token
                .map(|token| der::value(0xA1, &[&attribute(oid::TIMESTAMP_TOKEN, token)]))
                .unwrap_or_default(),
        ]);
        let (version, content) = match self.content {
            SignedContent::Detached(_) => (1, sequence(&[oid::DATA])),
            SignedContent::Timestamp(info) => {
                (3, sequence(&[oid::TST_INFO, &der::value(0xA0, &[&der::octets(info)])]))
            }
        };
        let signed = sequence(&[
            &der::integer(&[version]),
            &der::set_of(0x31, &[&sha256]),
            &content,
            &der::set_of(0xA0, &self.chain.iter().map(Vec::as_slice).collect::<Vec<_>>()),
            &der::set_of(0x31, &[&info]),
        ]);
        sequence(&[oid::SIGNED_DATA, &der::value(0xA0, &[&signed])])
    }
}

fn attribute(kind: &[u8], value: &[u8]) -> Vec<u8> {
    sequence(&[kind, &der::set_of(0x31, &[value])])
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
    #[error("the PDF's content does not match the digest in its signature")]
    Digest,
    #[error("the CMS signature does not verify")]
    Signature,
}

/// A SignedData whose signature verifies under the signer's certificate. That certificate is not validated yet.
pub(super) struct VerifiedSignature<'v> {
    pub(super) signer: &'v [u8],
    pub(super) certificates: Vec<&'v [u8]>,
    /// The TSTInfo of a time stamp.
    pub(super) content: &'v [u8],
    pub(super) signature: &'v [u8],
    pub(super) token: Option<&'v [u8]>,
}

/// Verifies a signature of the concatenation of `detached`, or a time-stamp token if that is `None`.
pub(super) fn verify<'v>(
    cms: &'v [u8],
    detached: Option<&[&[u8]]>,
) -> Result<VerifiedSignature<'v>, VerifyError> {
    let parts = Parts::parse(cms).ok_or(VerifyError::Malformed)?;
    let signed = parts.signed.ok_or(VerifyError::Unsupported)?;
    let hash = digest_algorithm(parts.digest).ok_or(VerifyError::Unsupported)?;
    let mut context = digest::Context::new(hash);
    detached.unwrap_or(&[parts.content]).iter().for_each(|bytes| context.update(bytes));
    let kind = if detached.is_some() { oid::DATA } else { oid::TST_INFO };
    if find(signed, oid::CONTENT_TYPE).is_none_or(|found| found.whole != kind) {
        return Err(VerifyError::Malformed);
    }
    if find(signed, oid::MESSAGE_DIGEST).is_none_or(|found| found.content != context.finish().as_ref()) {
        return Err(VerifyError::Digest);
    }
    // rsaEncryption leaves the hash to the digest algorithm (RFC 3370 §3.2).
    let algorithm = match (parts.algorithm.elements().next(), hash.output_len()) {
        (Some(id), 32) if id.whole == oid::RSA => sequence(&[oid::RSA_SHA256]),
        (Some(id), 48) if id.whole == oid::RSA => sequence(&[oid::RSA_SHA384]),
        (Some(id), _) if id.whole == oid::RSA => sequence(&[oid::RSA_SHA512]),
        _ => parts.algorithm.whole.to_vec(),
    };
    let (message, mut failure) = (retagged(0x31, signed.whole), VerifyError::Signature);
    for signer in parts.certificates.iter().copied().filter(|certificate| may_be_signer(signed, certificate))
    {
        match check_signature(signer, &algorithm, &message, parts.signature) {
            Ok(()) => {
                let token = parts.unsigned.and_then(|unsigned| find(unsigned, oid::TIMESTAMP_TOKEN));
                let Parts { certificates, content, signature, .. } = parts;
                return Ok(VerifiedSignature {
                    signer,
                    certificates,
                    content,
                    signature,
                    token: token.map(|token| token.whole),
                });
            }
            Err(invalid) => failure = invalid,
        }
    }
    Err(failure)
}

/// The hash that an AlgorithmIdentifier names, if it is still secure.
pub(super) fn digest_algorithm(identifier: Element<'_>) -> Option<&'static digest::Algorithm> {
    match identifier.elements().next()?.whole {
        oid::SHA256 => Some(&digest::SHA256),
        oid::SHA384 => Some(&digest::SHA384),
        oid::SHA512 => Some(&digest::SHA512),
        _ => None,
    }
}

/// Verifies a signature under the key of `certificate`. `algorithm` is an AlgorithmIdentifier.
pub(super) fn check_signature(
    certificate: &[u8],
    algorithm: &[u8],
    message: &[u8],
    signature: &[u8],
) -> Result<(), VerifyError> {
    let certificate = x509::parse(certificate).ok_or(VerifyError::Malformed)?;
    let (_, algorithm) = AlgorithmIdentifier::from_der(algorithm).map_err(|_| VerifyError::Malformed)?;
    let signature = BitString::new(0, signature);
    x509_parser::verify::verify_signature(certificate.public_key(), &algorithm, &signature, message).map_err(
        |error| match error {
            X509Error::SignatureUnsupportedAlgorithm => VerifyError::Unsupported,
            _ => VerifyError::Signature,
        },
    )
}

/// False if the signed attributes name another certificate (RFC 5035).
fn may_be_signer(signed: Element<'_>, certificate: &[u8]) -> bool {
    let Some(named) =
        find(signed, oid::SIGNING_CERTIFICATE_V2).or_else(|| find(signed, oid::SIGNING_CERTIFICATE))
    else {
        return true;
    };
    let first = named.elements().next().and_then(|ids| ids.elements().next());
    let hash = first.and_then(|id| id.elements().find(|field| field.is(Tag::OctetString)));
    [&digest::SHA256, &digest::SHA1_FOR_LEGACY_USE_ONLY, &digest::SHA384, &digest::SHA512].into_iter().any(
        |algorithm| hash.is_some_and(|hash| hash.content == digest::digest(algorithm, certificate).as_ref()),
    )
}

/// The first value of an attribute.
fn find<'a>(attributes: Element<'a>, kind: &[u8]) -> Option<Element<'a>> {
    attributes.elements().find_map(|attribute| {
        let mut fields = attribute.elements();
        (fields.next()?.whole == kind).then(|| fields.next()?.elements().next())?
    })
}

/// The fields of a SignedData and of its first SignerInfo.
struct Parts<'p> {
    content: &'p [u8],
    certificates: Vec<&'p [u8]>,
    digest: Element<'p>,
    signed: Option<Element<'p>>,
    algorithm: Element<'p>,
    signature: &'p [u8],
    unsigned: Option<Element<'p>>,
}

impl<'p> Parts<'p> {
    fn parse(cms: &'p [u8]) -> Option<Self> {
        let mut info = elements(cms).next()?.elements();
        info.next().filter(|kind| kind.whole == oid::SIGNED_DATA)?;
        let mut fields = info.next()?.elements().next()?.elements().skip(2).peekable();
        let content = fields.next()?.elements().nth(1).and_then(|wrapper| wrapper.elements().next());
        let certificates =
            fields.next_if(|field| field.is_numbered(0)).into_iter().flat_map(|all| all.elements());
        let certificates = certificates.take(MAX_CERTIFICATES).map(|certificate| certificate.whole).collect();
        let mut signer =
            fields.find(|field| field.is(Tag::Set))?.elements().next()?.elements().skip(2).peekable();
        Some(Self {
            content: content.map_or(&[], |content| content.content),
            certificates,
            digest: signer.next()?,
            signed: signer.next_if(|field| field.is_numbered(0)),
            algorithm: signer.next()?,
            signature: signer.next()?.content,
            unsigned: signer.next(),
        })
    }
}
