//! Fetches what a validator needs after the certificates have expired: OCSP responses (RFC 6960) and CRLs.

use std::collections::BTreeSet;

use asn1_rs::{FromDer as _, Tag};
use fairpost_proto::ids::Timestamp;
use reqwest::Url;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use x509_parser::extensions::{DistributionPointName, GeneralName, ParsedExtension};
use x509_parser::oid_registry::OID_PKIX_ACCESS_DESCRIPTOR_OCSP;
use x509_parser::prelude::{CertificateRevocationList, X509Certificate};

use super::der::{self, Element, NULL, elements, oid, sequence};
use super::http::{self, HttpClient};
use super::{Error, cms, x509};

/// The content of a document security store, each entry in DER.
#[derive(Default)]
pub(super) struct ValidationData {
    pub(super) certificates: BTreeSet<Vec<u8>>,
    pub(super) ocsp_responses: BTreeSet<Vec<u8>>,
    pub(super) crls: BTreeSet<Vec<u8>>,
    /// The earliest `nextUpdate` among them.
    pub(super) next_update: Option<Timestamp>,
}

/// Where a CA publishes a certificate's status.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Ocsp,
    Crl,
}

/// What a source says.
pub(super) struct Answer {
    is_revoked: bool,
    next_update: Option<Timestamp>,
}

/// Gets the status of each certificate that names a source; OCSP first, since CRLs can be large.
pub(super) async fn fetch(
    http: &HttpClient,
    certificates: impl Iterator<Item = Vec<u8>>,
) -> Result<ValidationData, Error> {
    let all: BTreeSet<_> = certificates.collect();
    let parsed: Vec<_> = all.iter().filter_map(|der| x509::parse(der)).collect();
    let mut data = ValidationData { certificates: all.clone(), ..ValidationData::default() };
    for certificate in parsed.iter().filter(|certificate| !x509::is_issued_by(certificate, certificate)) {
        let issuer = parsed.iter().find(|issuer| x509::is_issued_by(certificate, issuer));
        let mut failure = None;
        // An OCSP request needs the issuer's key.
        for (source, url) in
            sources(certificate).into_iter().filter(|(source, _)| *source == Source::Crl || issuer.is_some())
        {
            match ask(http, source, &url, certificate, issuer).await {
                Ok((Answer { is_revoked: true, .. }, _)) => {
                    return Err(Error::Configuration(format!(
                        "the certificate of {} is revoked",
                        x509::name(certificate.subject())
                    )));
                }
                Ok((answer, bytes)) => {
                    data.next_update = data.next_update.into_iter().chain(answer.next_update).min();
                    if source == Source::Ocsp { &mut data.ocsp_responses } else { &mut data.crls }
                        .insert(bytes);
                    failure = None;
                    break;
                }
                Err(error) => drop(failure.get_or_insert(error)),
            }
        }
        failure.map_or(Ok(()), Err)?;
    }
    Ok(data)
}

fn sources(certificate: &X509Certificate<'_>) -> Vec<(Source, Url)> {
    let mut names = Vec::new();
    for extension in certificate.extensions() {
        match extension.parsed_extension() {
            ParsedExtension::AuthorityInfoAccess(access) => {
                let responders =
                    access.iter().filter(|entry| entry.access_method == OID_PKIX_ACCESS_DESCRIPTOR_OCSP);
                names.extend(responders.map(|entry| (Source::Ocsp, &entry.access_location)));
            }
            ParsedExtension::CRLDistributionPoints(points) => {
                for point in points.iter() {
                    if let Some(DistributionPointName::FullName(full)) = &point.distribution_point {
                        names.extend(full.iter().map(|name| (Source::Crl, name)));
                    }
                }
            }
            _ => {}
        }
    }
    names.sort_by_key(|(source, _)| *source);
    let url =
        |name: &GeneralName<'_>| if let GeneralName::URI(url) = name { http::parse_url(url) } else { None };
    names.into_iter().filter_map(|(source, name)| Some((source, url(name)?))).collect()
}

async fn ask(
    http: &HttpClient,
    source: Source,
    url: &Url,
    certificate: &X509Certificate<'_>,
    issuer: Option<&X509Certificate<'_>>,
) -> Result<(Answer, Vec<u8>), Error> {
    let (service, answer, bytes) = if let (Source::Ocsp, Some(issuer)) = (source, issuer) {
        let sha1 = |bytes: &[u8]| der::octets(digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes).as_ref());
        let serial = der::value(0x02, &[certificate.raw_serial()]);
        let subject =
            [sha1(issuer.subject().as_raw()), sha1(&issuer.public_key().subject_public_key.data), serial]
                .concat();
        let id = sequence(&[&sequence(&[oid::SHA1, NULL]), &subject]);
        // OCSPRequest, TBSRequest, requestList, Request.
        let request = (0..4).fold(id, |inner, _| sequence(&[&inner]));
        let service = "the OCSP responder";
        let bytes = http.fetch(service, url, Some(("application/ocsp-request", request))).await?;
        (service, read_ocsp(&bytes, &subject, issuer), bytes)
    } else {
        let service = "the CRL distribution point";
        let mut bytes = http.fetch(service, url, None).await?;
        if let Ok(decoded) = crate::armor::decode("X509 CRL", std::str::from_utf8(&bytes).unwrap_or_default())
        {
            bytes = decoded;
        }
        (service, read_crl(&bytes, certificate, issuer), bytes)
    };
    match answer {
        Some(answer) if answer.is_revoked || answer.next_update.is_none_or(|time| time > crate::now()) => {
            Ok((answer, bytes))
        }
        _ => Err(Error::Unavailable(format!(
            "{} gave no valid, current revocation status for the certificate of {}",
            http::describe(service, url),
            x509::name(certificate.subject())
        ))),
    }
}

/// `subject` is how the CertID of the request ends.
pub(super) fn read_ocsp(bytes: &[u8], subject: &[u8], issuer: &X509Certificate<'_>) -> Option<Answer> {
    let mut response = elements(bytes).next()?.elements();
    response.next().filter(|status| status.content == [0])?;
    let basic = response.next()?.elements().next()?.elements().nth(1)?;
    let mut basic = basic.elements().next()?.elements();
    let (signed, algorithm, signature) = (basic.next()?, basic.next()?, basic.next()?.content.get(1..)?);
    let is_delegate = |der: &&[u8]| {
        x509::parse(der).is_some_and(|responder| {
            x509::is_issued_by(&responder, issuer)
                && responder
                    .extended_key_usage()
                    .is_ok_and(|usage| usage.is_some_and(|usage| usage.value.ocsp_signing))
        })
    };
    let attached =
        basic.flat_map(|wrapper| wrapper.elements()).flat_map(|all| all.elements()).map(|der| der.whole);
    let mut signers = std::iter::once(issuer.as_raw()).chain(attached.filter(is_delegate));
    signers.find(|signer| cms::check_signature(signer, algorithm.whole, signed.whole, signature).is_ok())?;
    let is_ours =
        |single: &Element<'_>| single.elements().next().is_some_and(|id| id.content.ends_with(subject));
    let mut fields =
        signed.elements().find(|field| field.is(Tag::Sequence))?.elements().find(is_ours)?.elements().skip(1);
    // [0] is good, [1] revoked, [2] unknown.
    let status = fields.next().filter(|status| !status.is_numbered(2))?;
    let next_update =
        fields.find(|field| field.is_numbered(0)).and_then(|time| der::time(time.elements().next()?));
    Some(Answer { is_revoked: !status.is_numbered(0), next_update })
}

/// Without the issuer's certificate, the CRL's signature is left to the validator.
pub(super) fn read_crl(
    bytes: &[u8],
    certificate: &X509Certificate<'_>,
    issuer: Option<&X509Certificate<'_>>,
) -> Option<Answer> {
    let (_, crl) = CertificateRevocationList::from_der(bytes).ok()?;
    let is_authentic = crl.issuer().as_raw() == certificate.issuer().as_raw()
        && issuer.is_none_or(|issuer| crl.verify_signature(issuer.public_key()).is_ok());
    let is_revoked =
        crl.iter_revoked_certificates().any(|entry| entry.raw_serial() == certificate.raw_serial());
    is_authentic.then(|| Answer { is_revoked, next_update: crl.next_update().map(x509::timestamp) })
}
