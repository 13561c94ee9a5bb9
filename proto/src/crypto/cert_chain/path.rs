//! The path from a signer's certificate to an anchor, where each certificate is signed by the next one (RFC 5280 §6).

use super::certificate::Certificate;
use super::fields::CertificateFields;
use super::{Anchor, Error, constraints, signature};
use crate::crypto::verify_cache::VerifiedCertificatePath;
use crate::encoding::ids::Timestamp;

/// Finds the first anchor to which the whole chain leads, in order. `parsed` holds the parsed `certificates`.
pub(super) fn find(
    certificates: &[Vec<u8>],
    parsed: &[Certificate],
    anchors: &[Anchor],
    at: Timestamp,
) -> Result<VerifiedCertificatePath, Error> {
    let mut failure: Option<Error> = None;
    for (place, anchor) in anchors.iter().enumerate() {
        // The anchor may stand at the chain's end, too.
        let count = match certificates.split_last() {
            Some((last, below)) if last == anchor.der() => below.len(),
            _ => certificates.len(),
        };
        let Some(last) = count.checked_sub(1).and_then(|last| parsed.get(last)) else { continue };
        let (certificates, parsed) =
            (certificates.get(..count).unwrap_or_default(), parsed.get(..count).unwrap_or_default());
        let outcome = if last.issuer == anchor.certificate().subject {
            check(certificates, parsed, anchor, at)
        } else {
            match find_aside(certificates, parsed, anchor) {
                Some(place) => Err(Error::Aside { place, anchor: anchor.subject().to_owned() }),
                None => continue,
            }
        };
        match outcome {
            Ok(()) => return Ok(VerifiedCertificatePath { anchor: place, between: count - 1 }),
            // Of several failures, that of an anchor whose signature holds says most.
            Err(error @ Error::Path { problem: webpki::Error::InvalidSignatureForPublicKey, .. }) => {
                failure.get_or_insert(error);
            }
            Err(error) => failure = Some(error),
        }
    }
    Err(failure.unwrap_or_else(|| Error::NoAnchor {
        issuer: parsed.last().map(Certificate::issuer_text).unwrap_or_default(),
        anchors: anchors.iter().map(|anchor| anchor.subject().to_owned()).collect(),
    }))
}

/// That these certificates are an unbroken path to the anchor.
fn check(
    certificates: &[Vec<u8>],
    parsed: &[Certificate],
    anchor: &Anchor,
    at: Timestamp,
) -> Result<(), Error> {
    let name = || anchor.subject().to_owned();
    let broken = |problem| Error::Path { anchor: name(), problem };
    let path = certificates.iter().map(Vec::as_slice).chain([anchor.der()]).map(CertificateFields::read);
    let path: Vec<_> = path.collect::<Result<_, _>>().map_err(|_| broken(webpki::Error::BadDer))?;
    let links = || path.iter().zip(path.iter().skip(1));
    // The anchor's first: a forger's keys are not worth a computation.
    for (certificate, issuer) in links().rev() {
        signature::check(certificate, issuer).map_err(broken)?;
    }
    let owners: Vec<_> =
        path.iter().take(certificates.len()).map(|fields| (fields.subject, fields.spki)).collect();
    let twice = owners
        .iter()
        .enumerate()
        .find(|(place, owner)| owners.iter().take(*place).any(|other| other == *owner));
    if let Some((place, _)) = twice {
        return Err(Error::Aside { place, anchor: name() });
    }
    for (between, (_, issuer)) in links().enumerate() {
        let below = path.get(..=between).unwrap_or_default();
        constraints::check(issuer, below).map_err(broken)?;
        let limits = parsed.get(between + 1).and_then(|issuer| issuer.constraints.as_ref());
        if limits
            .and_then(|limits| limits.path_len_constraint)
            .is_some_and(|most| between > usize::from(most))
        {
            return Err(broken(webpki::Error::PathLenConstraintViolated));
        }
    }
    anchor.check(certificates.len() - 1, at)
}

/// The place of a certificate to leave out, where the anchor signed one of those before the last.
fn find_aside(certificates: &[Vec<u8>], parsed: &[Certificate], anchor: &Anchor) -> Option<usize> {
    let issuer = CertificateFields::read(anchor.der()).ok()?;
    let below = parsed.iter().zip(certificates).position(|(certificate, der)| {
        certificate.issuer == anchor.certificate().subject
            && CertificateFields::read(der).is_ok_and(|fields| signature::check(&fields, &issuer).is_ok())
    })?;
    // Above the anchor the last one goes first: what is left is a chain again.
    let is_above = certificates.iter().any(|der| der == anchor.der());
    Some(if is_above { certificates.len() - 1 } else { below + 1 })
}
