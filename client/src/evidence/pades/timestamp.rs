//! Time stamps (RFC 3161).

use asn1_rs::Tag;
use fairpost_common::text::printable;
use fairpost_proto::ids::Timestamp;
use openssl::cms::CmsContentInfo;
use reqwest::Url;

use super::cms::{self, VerifiedSignature, VerifyError};
use fairpost_proto::os_rng;
use rand::RngExt as _;

use super::der::{self, Element, NULL, elements, sequence};
use super::http::{self, HttpClient};
use super::{Error, algorithm, x509};
use crate::pki::signature_scheme::Hash;

const SERVICE_NAME: &str = "the time-stamp service";
/// How far the service's clock may be from this machine's, in seconds.
pub(super) const MAX_SKEW_SECONDS: u64 = 300;
/// The bits of PKIFailureInfo, their meanings, and whether they are temporary.
const FAILURE_BITS: [(usize, &str, bool); 8] = [
    (0, "unsupported digest algorithm", false),
    (2, "request not permitted", false),
    (5, "wrong data format", false),
    (14, "time source not available", true),
    (15, "policy not accepted: set the time-stamp policy that the service requires", false),
    (16, "extension not accepted", false),
    (17, "additional information not available", false),
    (25, "system failure", true),
];

/// A newly issued time stamp.
pub(super) struct TimestampToken {
    pub(super) token: Vec<u8>,
    pub(super) time: Timestamp,
    pub(super) signer: Vec<u8>,
    pub(super) certificates: Vec<Vec<u8>>,
}

/// Requests a time stamp for `message`, and verifies the response. `policy` is an encoded object identifier.
pub(super) async fn fetch(
    http: &HttpClient,
    url: &Url,
    policy: Option<&[u8]>,
    message: &[u8],
) -> Result<TimestampToken, Error> {
    let nonce = der::integer(&os_rng().random::<[u8; 8]>());
    let requested_at = crate::now();
    let mut response = Vec::new();
    for hash in [Hash::Sha256, Hash::Sha512, Hash::Sha384] {
        let imprint = sequence(&[&sequence(&[hash.oid(), NULL]), &der::octets(hash.of(&[message]).as_ref())]);
        // The last field asks for the service's certificate.
        let request =
            sequence(&[&der::integer(&[1]), &imprint, policy.unwrap_or_default(), &nonce, b"\x01\x01\xFF"]);
        response = http.fetch(SERVICE_NAME, url, Some(("application/timestamp-query", request))).await?;
        let is_hash_unsupported = status_in(&response).is_some_and(|status| has_failure(status, 0));
        if !is_hash_unsupported {
            break;
        }
    }
    let read = || {
        let token = token_in(&response)?;
        let (verified, now) = (check(token, &[message])?, crate::now());
        let time = verified.time;
        if verified.nonce != Some(nonce) {
            return Err(Error::Unavailable("the time-stamp response is for another request".to_owned()));
        }
        if policy.is_some_and(|policy| policy != verified.policy) {
            return Err(Error::Configuration(
                "the time stamp has another policy than the requested one".to_owned(),
            ));
        }
        if !(requested_at.seconds().saturating_sub(MAX_SKEW_SECONDS)..=now.seconds() + MAX_SKEW_SECONDS)
            .contains(&time.seconds())
        {
            return Err(Error::Unavailable(format!(
                "the time stamp says {time}, but this machine's clock says {now}"
            )));
        }
        // PAdES requires DER. Converting to it breaks a token whose signed attributes are not sorted.
        let converted = CmsContentInfo::from_der(token).and_then(|token| token.to_der()).ok();
        let converted = converted.filter(|der| der == token || check(der, &[message]).is_ok());
        Ok(TimestampToken {
            token: converted.unwrap_or_else(|| token.to_vec()),
            time,
            signer: verified.signed_data.signer.to_vec(),
            certificates: verified.signed_data.certificates.iter().map(|der| der.to_vec()).collect(),
        })
    };
    let service = http::describe(SERVICE_NAME, url);
    read().map_err(|error| error.map_message(|cause| format!("{service} gave no valid time stamp: {cause}")))
}

/// The PKIStatusInfo of a response.
fn status_in(response: &[u8]) -> Option<Element<'_>> {
    elements(response).next()?.elements().next()
}

fn has_failure(status: Element<'_>, bit: usize) -> bool {
    let bits = status.elements().find(|field| field.is(Tag::BitString));
    bits.and_then(|bits| bits.content.get(1 + bit / 8)).is_some_and(|byte| byte & (0x80 >> (bit % 8)) != 0)
}

/// The unverified token in a service's response.
pub(super) fn token_in(response: &[u8]) -> Result<&[u8], Error> {
    const STATUS_WAITING: &[u8] = &[3];
    let malformed = || Error::Unavailable("the answer is not an RFC 3161 response".to_owned());
    let status = status_in(response).ok_or_else(malformed)?;
    let code = status.elements().next().filter(|code| code.is(Tag::Integer)).ok_or_else(malformed)?.content;
    if matches!(code, [0 | 1]) {
        return Ok(elements(response)
            .next()
            .and_then(|sequence| sequence.elements().nth(1))
            .ok_or_else(malformed)?
            .encoded);
    }
    let (mut message, mut is_temporary) =
        ("the service rejected the time-stamp request".to_owned(), code == STATUS_WAITING);
    for text in
        status.elements().filter(|field| field.is(Tag::Sequence)).flat_map(|texts| texts.elements()).take(3)
    {
        let text: String = String::from_utf8_lossy(text.content).chars().take(300).collect();
        message += &format!(": \"{}\"", printable(&text));
    }
    for (_, meaning, is_temporary_failure) in
        FAILURE_BITS.into_iter().filter(|(bit, ..)| has_failure(status, *bit))
    {
        message += &format!(" ({meaning})");
        is_temporary |= is_temporary_failure;
    }
    Err(if is_temporary { Error::Unavailable(message) } else { Error::Configuration(message) })
}

/// A token that is valid under the certificate inside it.
pub(super) struct VerifiedTimestamp<'c> {
    pub(super) time: Timestamp,
    pub(super) signed_data: VerifiedSignature<'c>,
    policy: Vec<u8>,
    nonce: Option<Vec<u8>>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum TokenError {
    #[error(transparent)]
    Signature(#[from] VerifyError),
    #[error("the time stamp is for other data: its digest does not match")]
    ImprintMismatch,
    #[error("the time-stamp service's certificate is not for time stamping")]
    WrongKeyPurpose,
    #[error("the time-stamp service's certificate is not valid at {0}")]
    CertificateNotValidAt(Timestamp),
}

impl From<TokenError> for Error {
    fn from(error: TokenError) -> Self {
        match error {
            TokenError::Signature(VerifyError::Unsupported)
            | TokenError::WrongKeyPurpose
            | TokenError::CertificateNotValidAt(_) => Self::Configuration(error.to_string()),
            _ => Self::Unavailable(error.to_string()),
        }
    }
}

/// Verifies that `token` is a time stamp of the concatenation of `message`.
pub(super) fn check<'c>(token: &'c [u8], message: &[&[u8]]) -> Result<VerifiedTimestamp<'c>, TokenError> {
    use VerifyError::{Malformed, Unsupported};
    let mut signed_data = cms::verify(token, None)?;
    let info = std::mem::take(&mut signed_data.content);
    let mut fields = elements(&info).next().ok_or(Malformed)?.elements().skip(1);
    let policy = fields.next().ok_or(Malformed)?.encoded.to_vec();
    let mut imprint = fields.next().ok_or(Malformed)?.elements();
    let hash = imprint.next().and_then(algorithm::digest).ok_or(Unsupported)?;
    if imprint.next().is_none_or(|found| !algorithm::has_digest(hash, message, found.content)) {
        return Err(TokenError::ImprintMismatch);
    }
    let time = fields.nth(1).and_then(der::time).ok_or(Malformed)?;
    let authority = x509::parse(signed_data.signer).ok_or(Malformed)?;
    if !authority.extended_key_usage().is_ok_and(|usage| usage.is_some_and(|usage| usage.value.time_stamping))
    {
        return Err(TokenError::WrongKeyPurpose);
    }
    if !x509::is_valid_at(&authority, time) {
        return Err(TokenError::CertificateNotValidAt(time));
    }
    let nonce = fields.find(|field| field.is(Tag::Integer)).map(|nonce| nonce.encoded.to_vec());
    Ok(VerifiedTimestamp { time, signed_data, policy, nonce })
}
