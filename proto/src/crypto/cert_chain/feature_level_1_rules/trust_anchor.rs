//! Trust anchors as level 1 reads them.

use rustls_pki_types::{CertificateDer, TrustAnchor};
use webpki::EndEntityCert;
use x509_cert::der::asn1::BitStringRef;
use x509_cert::der::{Decode as _, Encode as _, Header, Reader as _, SliceReader};
use x509_cert::spki::ObjectIdentifier;

use super::{ALGORITHMS, Certificate, Error};

/// What level 1 reads of an anchor.
#[derive(Clone)]
pub(in crate::crypto::cert_chain) struct Anchor {
    certificate: Certificate,
    trusted: TrustAnchor<'static>,
}

impl Anchor {
    /// Parses an anchor's certificate. In errors, its place is 0.
    pub(in crate::crypto::cert_chain) fn parse(der: &[u8]) -> Result<Self, Error> {
        let certificate = Certificate::parse(der, 0)?;
        check_algorithm(&certificate)?;
        if certificate.subject == certificate.issuer {
            // That shows that it came whole.
            check_signature(der, der)
                .map_err(|problem| Error::SelfSignature { anchor: certificate.subject_text(), problem })?;
        }
        let unsupported = |problem| Error::Unsupported { place: 0, problem };
        let trusted =
            webpki::anchor_from_trusted_cert(&CertificateDer::from(der)).map_err(unsupported)?.to_owned();
        Ok(Self { certificate, trusted })
    }

    pub(super) const fn as_webpki(&self) -> &TrustAnchor<'static> {
        &self.trusted
    }

    /// Checks that the certificates were signed in the given order, if repeated names would allow other orders.
    /// `between` certificates lie between the signer's and this anchor, whose bytes are `der`.
    ///
    /// rustls-webpki would try every order, each with this CA's key, although only the given order is valid.
    pub(super) fn check_order(
        &self,
        der: &[u8],
        certificates: &[Vec<u8>],
        parsed: &[Certificate],
        between: usize,
    ) -> Result<(), webpki::Error> {
        let subject = &self.certificate.subject;
        // What stands behind the last that it could have issued has no part in what leads here.
        let mut below = parsed.iter().take(between + 1);
        let Some(last) = below.rposition(|certificate| certificate.issuer == *subject) else {
            return Ok(());
        };
        let issuers = parsed.iter().skip(1).take(between);
        let names: Vec<_> = issuers.map(|issuer| &issuer.subject).chain([subject]).collect();
        let mut places = names.iter().enumerate();
        if !places.any(|(place, name)| names.iter().skip(place + 1).any(|other| other == name)) {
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

/// That certificates signed by its key could ever count.
fn check_algorithm(certificate: &Certificate) -> Result<(), Error> {
    let algorithm = &certificate.spki.algorithm;
    let der = algorithm.to_der().map_err(malformed)?;
    // Without its header, as rustls-webpki names algorithms.
    let mut reader = SliceReader::new(&der).map_err(malformed)?;
    Header::decode(&mut reader).map_err(malformed)?;
    let content = reader.read_slice(reader.remaining_len()).map_err(malformed)?;
    if ALGORITHMS.iter().any(|known| known.public_key_alg_id().as_ref() == content) {
        return Ok(());
    }
    let curve = algorithm.parameters.as_ref().and_then(|any| any.decode_as::<ObjectIdentifier>().ok());
    let found = match curve {
        Some(curve) => format!("{} with {curve}", algorithm.oid),
        None => algorithm.oid.to_string(),
    };
    Err(Error::Algorithm { expected: "Ed25519 or ECDSA with P-256 or P-384", found })
}

/// That a certificate was signed by the key of another, or by its own.
fn check_signature(der: &[u8], issuer: &[u8]) -> Result<(), webpki::Error> {
    let issuer = CertificateDer::from(issuer);
    let issuer = EndEntityCert::try_from(&issuer)?;
    // What is signed are the bytes as they came, which a parsed certificate no longer has.
    let (signed, algorithm, signature) = parts(der).map_err(|_| webpki::Error::BadDer)?;
    let mut problem = webpki::Error::InvalidSignatureForPublicKey;
    for known in ALGORITHMS.iter().filter(|known| known.signature_alg_id().as_ref() == algorithm) {
        match issuer.verify_signature(*known, signed, signature) {
            // It may be for a key on the other curve.
            Err(found @ webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_)) => {
                problem = found;
            }
            outcome => return outcome,
        }
    }
    Err(problem)
}

/// What is signed, the algorithm without its header, and the signature.
fn parts(der: &[u8]) -> x509_cert::der::Result<(&[u8], &[u8], &[u8])> {
    let mut reader = SliceReader::new(der)?;
    Header::decode(&mut reader)?;
    let signed = reader.tlv_bytes()?;
    let header = Header::decode(&mut reader)?;
    let algorithm = reader.read_slice(header.length)?;
    Ok((signed, algorithm, BitStringRef::decode(&mut reader)?.raw_bytes()))
}

fn malformed(problem: x509_cert::der::Error) -> Error {
    Error::Der { place: 0, problem: problem.to_string() }
}
