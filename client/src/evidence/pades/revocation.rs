//! Reads OCSP responses (RFC 6960) and CRLs, and decides whether they suffice for validation without a network.
//!
//! The `openssl` crate exposes neither a responder's certificate nor a response's times, which both matter here.

use std::collections::BTreeSet;

use asn1_rs::{FromDer as _, Tag};
use fairpost_proto::ids::{Span, Timestamp};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use x509_parser::extensions::{DistributionPointName, ParsedExtension};
use x509_parser::oid_registry::OID_X509_EXT_DELTA_CRL_INDICATOR;
use x509_parser::prelude::{CertificateRevocationList, X509Certificate};

use super::der::{self, Element, NULL, elements, oid, sequence};
use super::timestamp::MAX_SKEW;
use super::{Error, algorithm, cms, x509};

/// How long an answer without `nextUpdate` counts as current, as in pyHanko.
const DEFAULT_LIFETIME: Span = Span::from_seconds(1800);

/// The content of a document security store, each entry in DER.
#[derive(Clone, Default)]
pub(super) struct ValidationData {
    pub(super) certificates: BTreeSet<Vec<u8>>,
    pub(super) ocsp_responses: BTreeSet<Vec<u8>>,
    pub(super) crls: BTreeSet<Vec<u8>>,
}

impl ValidationData {
    pub(super) fn extend(&mut self, other: &Self) {
        self.certificates.extend(other.certificates.iter().cloned());
        self.ocsp_responses.extend(other.ocsp_responses.iter().cloned());
        self.crls.extend(other.crls.iter().cloned());
    }

    pub(super) fn has_revocation_data(&self) -> bool {
        !self.ocsp_responses.is_empty() || !self.crls.is_empty()
    }

    /// Whether it shows for each certificate of `path` but the anchor that it was not revoked at `time`.
    pub(super) fn covers(&self, path: &[Vec<u8>], time: Timestamp) -> bool {
        path.iter().zip(path.iter().skip(1)).all(|(certificate, issuer)| {
            let good = |certificate: &[u8]| {
                let responses =
                    self.ocsp_responses.iter().flat_map(|der| read_ocsp(der, certificate, issuer));
                let crls = self.crls.iter().flat_map(|der| read_crl(der, certificate, Some(issuer)));
                responses
                    .chain(crls)
                    .filter(|one| !one.is_revoked && one.flaw(time).is_none())
                    .collect::<Vec<_>>()
            };
            let is_checked =
                |responder| good(responder).iter().any(|one| one.unchecked_responder().is_none());
            let answers = good(certificate);
            x509::needs_no_status(certificate)
                || answers.iter().map(Answer::unchecked_responder).any(|one| one.is_none_or(is_checked))
        })
    }
}

/// What a CA says about a certificate.
pub(super) struct Answer {
    pub(super) is_revoked: bool,
    this_update: Timestamp,
    pub(super) next_update: Option<Timestamp>,
    /// The certificate of the OCSP responder, unless the CA has signed itself.
    pub(super) responder: Option<Vec<u8>>,
    is_weak: bool,
    /// Whether it is a CRL for other certificates, or only for some reasons.
    is_out_of_scope: bool,
}

impl Answer {
    pub(super) fn expires(&self) -> Timestamp {
        self.next_update.unwrap_or_else(|| self.this_update.plus(DEFAULT_LIFETIME))
    }

    /// Why a validator would not accept it at `time`.
    pub(super) fn flaw(&self, time: Timestamp) -> Option<String> {
        if self.is_out_of_scope {
            return Some("its CRL does not cover this certificate".to_owned());
        }
        if time > self.expires() || self.this_update.seconds() > time.seconds() + MAX_SKEW {
            return Some(format!("its answer is not current: it is dated {}", self.this_update));
        }
        if self.responder.as_deref().and_then(x509::parse).is_some_and(|one| !x509::is_valid_at(&one, time)) {
            return Some("its own certificate has expired or is not yet valid".to_owned());
        }
        self.is_weak.then(|| "it signs with SHA-1".to_owned())
    }

    /// The responder's certificate, if that needs revocation data in turn (RFC 6960 §4.2.2.2.1).
    pub(super) fn unchecked_responder(&self) -> Option<&[u8]> {
        self.responder.as_deref().filter(|responder| !x509::needs_no_status(responder))
    }
}

/// A CertID without its algorithm, which responders encode in more than one way.
fn certificate_id(certificate: &[u8], issuer: &[u8]) -> Option<Vec<u8>> {
    let (certificate, issuer) = (x509::parse(certificate)?, x509::parse(issuer)?);
    let sha1 = |bytes: &[u8]| der::octets(digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes).as_ref());
    let serial = der::value(0x02, &[certificate.raw_serial()]);
    Some(
        [sha1(certificate.issuer().as_raw()), sha1(&issuer.public_key().subject_public_key.data), serial]
            .concat(),
    )
}

pub(super) fn ocsp_request(certificate: &[u8], issuer: &[u8]) -> Vec<u8> {
    let id =
        sequence(&[&sequence(&[oid::SHA1, NULL]), &certificate_id(certificate, issuer).unwrap_or_default()]);
    // OCSPRequest, TBSRequest, requestList, Request.
    (0..4).fold(id, |inner, _| sequence(&[&inner]))
}

pub(super) fn read_ocsp(bytes: &[u8], certificate: &[u8], issuer: &[u8]) -> Result<Answer, Error> {
    read_ocsp_for(bytes, &certificate_id(certificate, issuer).ok_or_else(invalid)?, issuer)
}

/// `id` is how the CertID ends.
pub(super) fn read_ocsp_for(bytes: &[u8], id: &[u8], issuer: &[u8]) -> Result<Answer, Error> {
    let mut response = elements(bytes).next().ok_or_else(invalid)?.elements();
    let says = |status: &str| format!("it answered {status:?}");
    match response.next().ok_or_else(invalid)?.content {
        [0] => {}
        [1] => return Err(Error::Configuration(says("malformed request"))),
        [2] => return Err(Error::Unavailable(says("internal error"))),
        [3] => return Err(Error::Unavailable(says("try later"))),
        [5] => return Err(Error::Configuration(says("signature required"))),
        [6] => return Err(Error::Configuration(says("unauthorized"))),
        _ => return Err(invalid()),
    }
    let mut read = || {
        let basic = response.next()?.elements().next()?.elements().nth(1)?.elements().next()?;
        let is_ours =
            |single: &Element<'_>| single.elements().next().is_some_and(|one| one.content.ends_with(id));
        let singles = basic.elements().next()?.elements().find(|field| field.is(Tag::Sequence))?;
        let mut fields = singles.elements().find(is_ours)?.elements().skip(1);
        // [0] is good, [1] revoked, [2] unknown.
        let (status, this_update) = (fields.next()?, der::time(fields.next()?)?);
        let next_update =
            fields.find(|field| field.is_numbered(0)).and_then(|time| der::time(time.elements().next()?));
        let responder =
            if x509::is_signed_by(basic.whole, issuer) { None } else { Some(delegate(basic, issuer)?) };
        let (is_revoked, is_weak) = (!status.is_numbered(0), algorithm::is_weak(basic.elements().nth(1)?));
        Some((
            status.is_numbered(2),
            Answer { is_revoked, this_update, next_update, responder, is_weak, is_out_of_scope: false },
        ))
    };
    let (is_unknown, answer) = read().ok_or_else(invalid)?;
    if is_unknown { Err(Error::Configuration(says("unknown certificate"))) } else { Ok(answer) }
}

/// The attached certificate that has signed a BasicOCSPResponse, if `issuer` has authorized it to.
fn delegate(basic: Element<'_>, issuer: &[u8]) -> Option<Vec<u8>> {
    let may_respond = |one: X509Certificate<'_>| {
        one.extended_key_usage().is_ok_and(|usage| usage.is_some_and(|usage| usage.value.ocsp_signing))
    };
    let attached = basic.elements().nth(3)?.elements().next()?.elements().take(cms::MAX_CERTIFICATES);
    attached.map(|one| one.whole.to_vec()).find(|der| {
        x509::parse(der).is_some_and(may_respond)
            && x509::is_issued_by(der, issuer)
            && x509::is_signed_by(basic.whole, der)
    })
}

/// Without the issuer's certificate, the CRL's signature is left to the validator.
pub(super) fn read_crl(bytes: &[u8], certificate: &[u8], issuer: Option<&[u8]>) -> Result<Answer, Error> {
    if issuer.is_some_and(|issuer| !x509::is_signed_by(bytes, issuer)) {
        return Err(invalid());
    }
    let (_, crl) = CertificateRevocationList::from_der(bytes).map_err(|_| invalid())?;
    let certificate = x509::parse(certificate).filter(|one| x509::is_same_name(one.issuer(), crl.issuer()));
    let certificate = certificate.ok_or_else(invalid)?;
    let is_revoked =
        crl.iter_revoked_certificates().any(|entry| entry.raw_serial() == certificate.raw_serial());
    Ok(Answer {
        is_revoked,
        this_update: x509::timestamp(crl.last_update()),
        next_update: crl.next_update().map(x509::timestamp),
        responder: None,
        is_out_of_scope: !is_in_scope(&certificate, &crl),
        is_weak: elements(bytes).next().and_then(|crl| crl.elements().nth(1)).is_some_and(algorithm::is_weak),
    })
}

/// A CA may split its CRL (RFC 5280 §5.2.5).
fn is_in_scope(certificate: &X509Certificate<'_>, crl: &CertificateRevocationList<'_>) -> bool {
    crl.extensions().iter().all(|extension| match extension.parsed_extension() {
        ParsedExtension::IssuingDistributionPoint(scope) => {
            let is_other_kind =
                if certificate.is_ca() { scope.only_contains_user_certs } else { scope.only_contains_ca_certs };
            let is_other_part = matches!(&scope.distribution_point, Some(DistributionPointName::FullName(names))
                if !x509::crl_locations(certificate).iter().any(|name| names.contains(name)));
            !is_other_kind && !is_other_part && scope.only_some_reasons.is_none()
        }
        _ => extension.oid != OID_X509_EXT_DELTA_CRL_INDICATOR,
    })
}

fn invalid() -> Error {
    Error::Unavailable("its answer is malformed, not from the CA, or about another certificate".to_owned())
}
