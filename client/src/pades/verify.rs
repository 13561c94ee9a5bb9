//! Verifies the seal on a PDF, offline. Revocation is not checked.

use std::time::Duration;

use fairpost_proto::ids::Timestamp;
use lopdf::{Dictionary, Document, Object};
use rustls_pki_types::{CertificateDer, UnixTime};
use webpki::{ALL_VERIFICATION_ALGS, EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter};

use super::cms::{self, VerifiedSignature, VerifyError};
use super::{Error, der, timestamp, x509};
use crate::delivery_certificate::ReadError;
use crate::delivery_certificate::pdf_loader::CpuTimeBudget;

/// How far a time stamp may be from the signing time that the seal states, in seconds.
const MAX_DELAY: u64 = 3600;
/// The longest signature that is read, in hexadecimal digits.
const MAX_DIGITS: usize = 1 << 20;

/// The CAs that a verifier trusts for seals and time stamps. By default none: the signer is then not checked.
#[derive(Clone, Debug, Default)]
pub struct TrustedCas(Vec<Vec<u8>>);

impl TrustedCas {
    /// All certificates in a PEM text. One may also be the seal certificate itself.
    ///
    /// # Errors
    ///
    /// [`Error::Configuration`] if there is none, or one is malformed.
    pub fn from_pem(text: &str) -> Result<Self, Error> {
        x509::read_pem(text).map(Self).map_err(Error::Configuration)
    }

    fn check(&self, signed: &VerifiedSignature<'_>, time: Timestamp) -> Result<(), webpki::Error> {
        if self.0.iter().any(|der| der == signed.signer) {
            let is_valid = x509::parse(signed.signer).is_some_and(|own| x509::is_valid_at(&own, time));
            return if is_valid { Ok(()) } else { Err(webpki::Error::InvalidCertValidity) };
        }
        let roots: Vec<_> = self.0.iter().map(|der| CertificateDer::from(der.as_slice())).collect();
        let anchors: Vec<_> =
            roots.iter().filter_map(|root| webpki::anchor_from_trusted_cert(root).ok()).collect();
        let others: Vec<_> = signed.certificates.iter().copied().map(CertificateDer::from).collect();
        let (own, time) = (
            CertificateDer::from(signed.signer),
            UnixTime::since_unix_epoch(Duration::from_secs(time.seconds())),
        );
        EndEntityCert::try_from(&own)?
            .verify_for_usage(ALL_VERIFICATION_ALGS, &anchors, &others, time, AnyPurpose, None, None)
            .map(drop)
    }
}

/// Seal certificates have no common extended key usage, and that of a time-stamp service is checked with its token.
struct AnyPurpose;

impl ExtendedKeyUsageValidator for AnyPurpose {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

/// The state of a seal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Status {
    /// The PDF has no seal.
    Unsealed,
    /// It has a signature in a format that is not supported. Nothing was verified.
    Unsupported,
    /// The file is unchanged since it was sealed. No CA was given, so anybody may have sealed it.
    Intact,
    /// Intact, and a trusted CA certifies the signer.
    Trusted,
    /// Intact, and none of the given CAs certifies the signer.
    Untrusted,
    /// The file was changed after sealing, or signature, time stamp or certificate are not valid.
    Broken,
}

/// What [`verify`] found. The details are missing unless the signature verifies.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The result.
    pub status: Status,
    /// Why it is [`Status::Unsupported`], [`Status::Untrusted`] or [`Status::Broken`].
    pub problem: Option<String>,
    /// The subject of the seal certificate.
    pub signer: Option<String>,
    /// Its issuer.
    pub issuer: Option<String>,
    /// The time of the RFC 3161 time stamp, if there is one.
    pub timestamp: Option<Timestamp>,
    /// The subject of the time-stamp service's certificate.
    pub timestamp_authority: Option<String>,
    /// Whether a trusted CA certifies that service.
    pub is_timestamp_trusted: bool,
    /// Whether OCSP responses or CRLs are embedded.
    pub has_revocation_data: bool,
}

/// Verifies the first signature of a PDF, which must cover the whole file.
///
/// The seal certificate must be valid at the time of the time stamp if that is trusted, and otherwise at the current
/// time.
pub fn verify(pdf: &[u8], trusted: &TrustedCas) -> Report {
    let mut report = Report {
        status: Status::Unsealed,
        problem: None,
        signer: None,
        issuer: None,
        timestamp: None,
        timestamp_authority: None,
        is_timestamp_trusted: false,
        has_revocation_data: false,
    };
    // Mail programs and editors add line ends around a file.
    let pdf = pdf.trim_ascii_start();
    let copy = pdf.to_vec();
    let found = CpuTimeBudget::new().run(pdf.len(), move |loader| {
        Ok(Field::find(&loader.load(&copy, false).or_else(|_| loader.load(&copy, true))?))
    });
    let result = match found {
        Ok(None) => return report,
        Ok(Some(field)) => field.verify(pdf, trusted, &mut report),
        Err(error @ ReadError::Io(_)) => Err((Status::Unsupported, error.to_string())),
        Err(error) => Err((Status::Broken, error.to_string())),
    };
    (report.status, report.problem) = match result {
        Ok(status) => (status, None),
        Err((status, problem)) => (status, Some(problem)),
    };
    report
}

/// What a signature dictionary states.
struct Field {
    /// The ByteRange, if it is well-formed.
    range: Option<[usize; 4]>,
    is_detached: bool,
    /// The signer's own clock.
    stated_time: Option<Timestamp>,
    has_revocation_data: bool,
}

/// The signed bytes, the signature between them, and what follows.
type Split<'p> = ([&'p [u8]; 2], Vec<u8>, &'p [u8]);

impl Field {
    /// The signature that covers the least of the file, and so was made first.
    fn find(document: &Document) -> Option<Self> {
        let store = document
            .catalog()
            .and_then(|catalog| catalog.get_deref(b"DSS", document))
            .and_then(Object::as_dict);
        let has_revocation_data = store.is_ok_and(|store| store.has(b"OCSPs") || store.has(b"CRLs"));
        let dictionaries = document.objects.values().filter_map(|object| object.as_dict().ok());
        let values = dictionaries.map(|field| field.get(b"V").and_then(Object::as_dict).unwrap_or(field));
        let signatures = values.filter(|value| value.has(b"ByteRange") && !value.has_type(b"DocTimeStamp"));
        let fields = signatures.map(|signature| Self::read(signature, has_revocation_data));
        fields.min_by_key(|field| field.range.map(|[_, _, start, length]| start.saturating_add(length)))
    }

    fn read(signature: &Dictionary, has_revocation_data: bool) -> Self {
        let offset = |number: &Object| usize::try_from(number.as_i64().ok()?).ok();
        let numbers = signature.get(b"ByteRange").and_then(Object::as_array).ok();
        let time = signature.get(b"M").and_then(Object::as_str).ok();
        Self {
            range: numbers
                .and_then(|numbers| numbers.iter().map(offset).collect::<Option<Vec<_>>>()?.try_into().ok()),
            is_detached: signature
                .get(b"SubFilter")
                .and_then(Object::as_name)
                .is_ok_and(|name| name.ends_with(b".detached")),
            stated_time: time.and_then(parse_date),
            has_revocation_data,
        }
    }

    fn split<'p>(&self, pdf: &'p [u8]) -> Option<Split<'p>> {
        let [0, gap, start, length] = self.range? else { return None };
        let digits = pdf
            .get(gap..start)?
            .strip_prefix(b"<")?
            .strip_suffix(b">")
            .filter(|digits| digits.len() <= MAX_DIGITS)?;
        let (second, rest) = pdf.get(start..)?.split_at_checked(length)?;
        Some(([pdf.get(..gap)?, second], hex::decode(digits).ok()?, rest))
    }

    fn verify(
        &self,
        pdf: &[u8],
        trusted: &TrustedCas,
        report: &mut Report,
    ) -> Result<Status, (Status, String)> {
        let broken = |problem: &str| (Status::Broken, problem.to_owned());
        let (parts, signature, rest) = self
            .split(pdf)
            .ok_or_else(|| broken("the file was saved again or truncated after it was sealed"))?;
        let verified = if self.is_detached {
            cms::verify(&signature, Some(&parts))
        } else {
            Err(VerifyError::Unsupported)
        };
        let signed = verified.map_err(|invalid| match invalid {
            VerifyError::Unsupported => (Status::Unsupported, invalid.to_string()),
            VerifyError::Digest => broken("the file was changed after it was sealed"),
            _ => broken(&invalid.to_string()),
        })?;
        let own = x509::parse(signed.signer).ok_or_else(|| broken(&VerifyError::Malformed.to_string()))?;
        (report.signer, report.issuer) = (Some(x509::name(own.subject())), Some(x509::name(own.issuer())));
        if !rest.trim_ascii().is_empty() {
            return Err(broken(&format!(
                "the file was changed after it was sealed (signed): {} bytes were appended",
                rest.len()
            )));
        }
        report.has_revocation_data = self.has_revocation_data;
        if let Some(token) = signed.token {
            let stamp = timestamp::check(token, signed.signature)
                .map_err(|cause| broken(&format!("the PDF signature's time stamp is not valid: {cause}")))?;
            if let Some(stated) =
                self.stated_time.filter(|stated| stated.seconds().abs_diff(stamp.time.seconds()) > MAX_DELAY)
            {
                return Err(broken(&format!(
                    "the PDF signature's time stamp says {}, but its stated signing time is {stated}",
                    stamp.time
                )));
            }
            report.timestamp = Some(stamp.time);
            report.timestamp_authority =
                x509::parse(stamp.signed.signer).map(|service| x509::name(service.subject()));
            report.is_timestamp_trusted = trusted.check(&stamp.signed, stamp.time).is_ok();
        }
        if let Some(time) =
            report.timestamp.or(self.stated_time).filter(|time| !x509::is_valid_at(&own, *time))
        {
            return Err(broken(&format!(
                "the PDF signer's certificate was expired or not yet valid at {time}"
            )));
        }
        if trusted.0.is_empty() {
            return Ok(Status::Intact);
        }
        let time = report.timestamp.filter(|_| report.is_timestamp_trusted).unwrap_or_else(crate::now);
        let problem = match trusted.check(&signed, time) {
            Ok(()) if x509::may_sign(&own) => return Ok(Status::Trusted),
            Ok(()) => "the PDF signer's certificate is not for signing".to_owned(),
            Err(_) if time > x509::validity(&own).1 => {
                "the PDF signer's certificate has expired, and there is no trusted time stamp".to_owned()
            }
            Err(webpki::Error::UnknownIssuer) => {
                "none of the given CAs issued the PDF signer's certificate".to_owned()
            }
            Err(error) => format!("the PDF signer's certificate chain is not valid: {error}"),
        };
        Err((Status::Untrusted, problem))
    }
}

/// A PDF date with its offset from UTC, such as `D:20261224073304+01'00'`.
fn parse_date(text: &[u8]) -> Option<Timestamp> {
    let (local, zone) = std::str::from_utf8(text).ok()?.strip_prefix("D:")?.split_at_checked(14)?;
    let number =
        |place| zone.get(place..place + 2).and_then(|digits| digits.parse::<u8>().ok()).map_or(0, i64::from);
    let offset = number(1) * 3600 + number(4) * 60;
    let correction = match zone.chars().next()? {
        '+' => -offset,
        _ => offset,
    };
    Timestamp::from_seconds(der::parse_digits(local.as_bytes())?.seconds().checked_add_signed(correction)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_converted_to_utc() {
        for date in ["D:20261224063304Z", "D:20261224120304+05'30'", "D:20261223223304-08'00"] {
            assert_eq!(parse_date(date.as_bytes()), Timestamp::from_seconds(1_798_093_984), "{date}");
        }
        assert_eq!(parse_date(b"D:20261224063304"), None);
    }
}
