//! Trust anchors as level 1 reads them.

use rustls_pki_types::{CertificateDer, TrustAnchor};
use webpki::EndEntityCert;
use x509_cert::der::asn1::BitStringRef;
use x509_cert::der::{Decode as _, Encode as _, Header, Reader as _, SliceReader};
use x509_cert::spki::ObjectIdentifier;

use super::{ALGORITHMS, Certificate, Error};

/// A trust anchor, parsed by the rules of level 1.
#[derive(Clone)]
pub(in crate::crypto::cert_chain) struct Anchor {
    certificate: Certificate,
    webpki_anchor: TrustAnchor<'static>,
}

impl Anchor {
    /// Parses an anchor's certificate. In errors, its index is 0.
    pub(in crate::crypto::cert_chain) fn parse(der: &[u8]) -> Result<Self, Error> {
        let certificate = Certificate::parse(der, 0)?;
        check_algorithm(&certificate)?;
        if certificate.subject == certificate.issuer {
            // The self-signature shows that the certificate is intact.
            check_signature(der, der)
                .map_err(|problem| Error::SelfSignature { anchor: certificate.subject_text(), problem })?;
        }
        let unsupported = |problem| Error::Unsupported { place: 0, problem };
        let webpki_anchor =
            webpki::anchor_from_trusted_cert(&CertificateDer::from(der)).map_err(unsupported)?.to_owned();
        Ok(Self { certificate, webpki_anchor })
    }

    pub(super) const fn as_webpki(&self) -> &TrustAnchor<'static> {
        &self.webpki_anchor
    }

    /// Checks that the certificates were signed in the given order, if repeated names would allow other orders.
    /// `intermediates` certificates lie between the signer's and this anchor, whose bytes are `der`.
    ///
    /// rustls-webpki would try every order, each with this CA's key, although only the given order is valid.
    pub(super) fn check_order(
        &self,
        der: &[u8],
        certificates: &[Vec<u8>],
        parsed: &[Certificate],
        intermediates: usize,
    ) -> Result<(), webpki::Error> {
        let subject = &self.certificate.subject;
        // Certificates after the last one that names this anchor as its issuer cannot be on a path to it.
        let mut candidates = parsed.iter().take(intermediates + 1);
        let Some(last) = candidates.rposition(|certificate| certificate.issuer == *subject) else {
            return Ok(());
        };
        let issuers = parsed.iter().skip(1).take(intermediates);
        let names: Vec<_> = issuers.map(|issuer| &issuer.subject).chain([subject]).collect();
        let mut indexed_names = names.iter().enumerate();
        if !indexed_names.any(|(index, name)| names.iter().skip(index + 1).any(|other| other == name)) {
            return Ok(());
        }
        let mut issuer = der;
        for der in certificates.iter().take(last + 1).rev() {
            check_signature(der, issuer)?;
            issuer = der;
        }
        Ok(())
    }
}

/// Checks that level 1 supports the algorithm of the certificate's key.
fn check_algorithm(certificate: &Certificate) -> Result<(), Error> {
    let algorithm = &certificate.spki.algorithm;
    let der = algorithm.to_der().map_err(malformed)?;
    // rustls-webpki compares algorithm identifiers without their DER header.
    let mut reader = SliceReader::new(&der).map_err(malformed)?;
    Header::decode(&mut reader).map_err(malformed)?;
    let content = reader.read_slice(reader.remaining_len()).map_err(malformed)?;
    if ALGORITHMS.iter().any(|candidate| candidate.public_key_alg_id().as_ref() == content) {
        return Ok(());
    }
    let curve = algorithm.parameters.as_ref().and_then(|any| any.decode_as::<ObjectIdentifier>().ok());
    let found = match curve {
        Some(curve) => format!("{} with {curve}", algorithm.oid),
        None => algorithm.oid.to_string(),
    };
    Err(Error::Algorithm { expected: "Ed25519 or ECDSA with P-256 or P-384", found })
}

/// Checks that the key of the certificate `issuer` has signed the certificate `der`.
fn check_signature(der: &[u8], issuer: &[u8]) -> Result<(), webpki::Error> {
    let issuer = CertificateDer::from(issuer);
    let issuer = EndEntityCert::try_from(&issuer)?;
    // The signature covers the original bytes, which a parsed certificate no longer has.
    let (to_be_signed, algorithm, signature) = split_certificate(der).map_err(|_| webpki::Error::BadDer)?;
    let mut problem = webpki::Error::InvalidSignatureForPublicKey;
    for candidate in ALGORITHMS.iter().filter(|candidate| candidate.signature_alg_id().as_ref() == algorithm)
    {
        match issuer.verify_signature(*candidate, to_be_signed, signature) {
            // The key may be on the other curve, so try the next algorithm.
            Err(found @ webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_)) => {
                problem = found;
            }
            outcome => return outcome,
        }
    }
    Err(problem)
}

/// Splits a certificate into its TBSCertificate, the algorithm without its header, and the signature.
fn split_certificate(der: &[u8]) -> x509_cert::der::Result<(&[u8], &[u8], &[u8])> {
    let mut reader = SliceReader::new(der)?;
    Header::decode(&mut reader)?;
    let to_be_signed = reader.tlv_bytes()?;
    let header = Header::decode(&mut reader)?;
    let algorithm = reader.read_slice(header.length)?;
    Ok((to_be_signed, algorithm, BitStringRef::decode(&mut reader)?.raw_bytes()))
}

fn malformed(problem: x509_cert::der::Error) -> Error {
    Error::Der { place: 0, problem: problem.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_anchors_der_error_has_index_0_and_the_cause() {
        let cause = Header::from_der(&[]).unwrap_err();
        let expected = cause.to_string();
        assert!(matches!(malformed(cause), Error::Der { place: 0, problem } if problem == expected));
    }
}
