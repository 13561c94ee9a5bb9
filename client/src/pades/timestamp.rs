//! Time stamps (RFC 3161).

use asn1_rs::Tag;
use fairpost_proto::ids::Timestamp;
use reqwest::Url;
use ring::digest::{SHA256, digest};

use super::cms::{self, VerifiedSignature, VerifyError};
use super::der::{self, NULL, elements, oid, sequence};
use super::http::{self, HttpClient};
use super::{Error, x509};

const SERVICE: &str = "the time-stamp service";
/// How far the service's clock may be from this machine's, in seconds.
const MAX_SKEW: u64 = 300;

/// A newly issued time stamp.
pub(super) struct TimestampToken {
    pub(super) token: Vec<u8>,
    pub(super) time: Timestamp,
    pub(super) certificates: Vec<Vec<u8>>,
}

/// Requests a time stamp for `message`, and verifies the response.
pub(super) async fn fetch(http: &HttpClient, url: &Url, message: &[u8]) -> Result<TimestampToken, Error> {
    let nonce = der::integer(&rand::random::<[u8; 8]>());
    let imprint =
        sequence(&[&sequence(&[oid::SHA256, NULL]), &der::octets(digest(&SHA256, message).as_ref())]);
    // The last field asks for the service's certificate.
    let request = sequence(&[&der::integer(&[1]), &imprint, &nonce, b"\x01\x01\xFF"]);
    let asked = crate::now();
    let answer = http.fetch(SERVICE, url, Some(("application/timestamp-query", request))).await?;
    let service = http::describe(SERVICE, url);
    let wrong = |cause: &str| Error::Unavailable(format!("{service} gave no valid time stamp: {cause}"));
    let token = token_in(&answer).map_err(wrong)?;
    let checked = check(token, message).map_err(|cause| wrong(&cause))?;
    if checked.nonce != Some(nonce.as_slice()) {
        return Err(wrong("the time-stamp response is for another request"));
    }
    let now = crate::now();
    if !(asked.seconds().saturating_sub(MAX_SKEW)..=now.seconds() + MAX_SKEW)
        .contains(&checked.time.seconds())
    {
        return Err(wrong(&format!(
            "the time stamp says {}, but this machine's clock says {now}",
            checked.time
        )));
    }
    let certificates = checked.signed.certificates.iter().map(|der| der.to_vec()).collect();
    Ok(TimestampToken { token: token.to_vec(), time: checked.time, certificates })
}

/// The unverified token in a service's response; the error is the cause.
pub(super) fn token_in(answer: &[u8]) -> Result<&[u8], &'static str> {
    let mut fields = elements(answer).next().into_iter().flat_map(|response| response.elements());
    let status =
        fields.next().and_then(|info| info.elements().next()).filter(|status| status.is(Tag::Integer));
    match (status.map(|status| status.content), fields.next()) {
        (Some([0 | 1]), Some(token)) => Ok(token.whole),
        (Some(_), _) => Err("the service rejected the time-stamp request"),
        (None, _) => Err("the answer is not an RFC 3161 response"),
    }
}

/// A token that is valid under the certificate inside it.
pub(super) struct VerifiedTimestamp<'c> {
    pub(super) time: Timestamp,
    pub(super) signed: VerifiedSignature<'c>,
    nonce: Option<&'c [u8]>,
}

/// Verifies that `token` is a time stamp of `message`; the error is the cause.
pub(super) fn check<'c>(token: &'c [u8], message: &[u8]) -> Result<VerifiedTimestamp<'c>, String> {
    let signed = cms::verify(token, None).map_err(|invalid| invalid.to_string())?;
    let malformed = || VerifyError::Malformed.to_string();
    let mut fields = elements(signed.content).next().ok_or_else(malformed)?.elements().skip(2);
    let mut imprint = fields.next().ok_or_else(malformed)?.elements();
    let hash =
        imprint.next().and_then(cms::digest_algorithm).ok_or_else(|| VerifyError::Unsupported.to_string())?;
    if imprint.next().is_none_or(|found| found.content != digest(hash, message).as_ref()) {
        return Err("the time stamp is for other data: its digest does not match".to_owned());
    }
    let time = fields.nth(1).and_then(der::time).ok_or_else(malformed)?;
    let authority = x509::parse(signed.signer).ok_or_else(malformed)?;
    if !authority.extended_key_usage().is_ok_and(|usage| usage.is_some_and(|usage| usage.value.time_stamping))
    {
        return Err("the time-stamp service's certificate is not for time stamping".to_owned());
    }
    if !x509::is_valid_at(&authority, time) {
        return Err(format!("the time-stamp service's certificate is not valid at {time}"));
    }
    let nonce = fields.find(|field| field.is(Tag::Integer)).map(|nonce| nonce.whole);
    Ok(VerifiedTimestamp { time, signed, nonce })
}
