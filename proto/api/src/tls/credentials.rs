//! The local TLS key, and the certificate that binds it to an identity.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use ed25519_dalek::SigningKey;
use fairpost_proto::cert_chain;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, KeyId, Span, Timestamp};
use fairpost_proto::tls_key_binding::{self, TlsKeyBinding};
use rcgen::{
    CertificateParams, CustomExtension, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData as _,
};
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::{self, PemObject as _};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use time::OffsetDateTime;
use x509_cert::der::pem::LineEnding;
use x509_cert::der::{self, Decode as _};
use zeroize::{Zeroize as _, Zeroizing};

use super::config::provider;
use super::peer::{self, PeerCertificate};

/// Ten years. Only third-party clients check a certificate's dates.
const CERTIFICATE_LIFETIME: Span = Span::from_seconds(3652 * 86_400);
/// A certificate is backdated, so that clients with slow clocks accept it.
const BACKDATING_SECONDS: u64 = 86_400;

/// Why credentials can't be made or read.
#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    /// A name that no certificate can carry.
    #[error("{name:?} is neither a DNS name nor an IP address")]
    Name {
        /// The name.
        name: String,
    },
    /// The key or the certificate could not be made.
    #[error("can't make a TLS certificate: {0}")]
    Generate(#[from] rcgen::Error),
    /// Encoding as DER or PEM failed.
    #[error("can't encode a TLS certificate: {0}")]
    Encode(#[from] der::Error),
    /// The PEM text holds no certificate, or no PKCS #8 key.
    #[error("expected a PEM certificate and a PEM PKCS #8 key: {}", truncated_message(.0))]
    Pem(#[from] pem::Error),
    /// The certificate carries no binding for its key.
    #[error(transparent)]
    Certificate(#[from] peer::Error),
    /// The key is unusable, or is not the certificate's.
    #[error("the TLS key does not match the certificate: {0}")]
    Key(#[from] rustls::Error),
}

/// Truncates the parser's message, which quotes whole lines of the file as lists of bytes.
fn truncated_message(error: &pem::Error) -> String {
    error.to_string().chars().take(200).collect()
}

/// A TLS key (P-256), and a self-signed certificate with the binding that an identity signed for it.
///
/// P-256 because common clients do not offer Ed25519 in TLS.
#[derive(Clone)]
pub struct Credentials {
    current_certificate: CurrentCertificate,
    certificate: CertificateDer<'static>,
    key: Zeroizing<Vec<u8>>,
    parsed_certificate: PeerCertificate,
}

impl Credentials {
    /// Generates a new TLS key bound to `identity`. `names` are the DNS names and IP addresses by which third-party
    /// clients know the server; an operator's credentials need none.
    pub fn generate(
        identity: &SigningKey,
        names: &[String],
        now: Timestamp,
    ) -> Result<Self, CredentialsError> {
        let mut key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let tls_key = KeyId::new(*Digest::of(&key.subject_public_key_info()).as_bytes());
        let signer = cert_chain::key_id(&identity.verifying_key());
        let binding = Signed::sign(TlsKeyBinding { tls_key, created: now }, signer, identity);
        let certificate =
            certificate_parameters(names, signer, &binding, now)?.self_signed(&key)?.der().clone();
        let secret = Zeroizing::new(key.serialize_der());
        key.zeroize();
        Self::new(certificate, secret)
    }

    fn new(certificate: CertificateDer<'static>, key: Zeroizing<Vec<u8>>) -> Result<Self, CredentialsError> {
        let parsed_certificate = PeerCertificate::from_der(&certificate)?;
        let mut private_key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.to_vec()));
        let certified_key =
            CertifiedKey::from_der(vec![certificate.clone()], private_key.clone_key(), &provider());
        private_key.zeroize();
        let certified_key = Arc::new(certified_key?);
        // `from_der` accepts a key that it can't compare with the certificate.
        certified_key.keys_match()?;
        Ok(Self {
            current_certificate: CurrentCertificate(Arc::new(ArcSwap::new(certified_key))),
            certificate,
            key,
            parsed_certificate,
        })
    }

    /// Certificate and key as PEM, in this order. The key is secret and not encrypted.
    pub fn to_pem(&self) -> Result<Zeroizing<String>, CredentialsError> {
        let key = Zeroizing::new(encode_pem("PRIVATE KEY", &self.key)?);
        Ok(Zeroizing::new([self.certificate_pem()?.as_str(), key.as_str()].concat()))
    }

    /// Reads what [`Credentials::to_pem`] wrote: the first certificate and the first PKCS #8 key in `text`.
    pub fn from_pem(text: &str) -> Result<Self, CredentialsError> {
        let certificate = CertificateDer::from_pem_slice(text.as_bytes())?;
        let mut key = PrivatePkcs8KeyDer::from_pem_slice(text.as_bytes())?;
        let secret = Zeroizing::new(key.secret_pkcs8_der().to_vec());
        key.zeroize();
        Self::new(certificate, secret)
    }

    /// The certificate alone, for third-party clients to trust.
    pub fn certificate_pem(&self) -> Result<String, CredentialsError> {
        encode_pem("CERTIFICATE", &self.certificate)
    }

    /// The certificate, DER.
    pub fn certificate_der(&self) -> &[u8] {
        &self.certificate
    }

    /// When the certificate expires; `None` if that cannot be parsed.
    pub fn not_after(&self) -> Option<Timestamp> {
        let certificate = x509_cert::Certificate::from_der(&self.certificate).ok()?;
        let expires = certificate.tbs_certificate().validity().not_after.to_unix_duration();
        Timestamp::from_seconds(expires.as_secs())
    }

    /// The parsed certificate: the TLS key's digest, and the identity key's signature on it.
    pub const fn certificate(&self) -> &PeerCertificate {
        &self.parsed_certificate
    }

    /// Replaces the certificate for new connections: servers and clients that were configured with these credentials,
    /// or a clone of them, present `new` from now on.
    pub fn replace(&self, new: &Self) {
        self.current_certificate.0.store(new.current_certificate.0.load_full());
    }

    pub(super) fn certificate_resolver(&self) -> Arc<CurrentCertificate> {
        Arc::new(self.current_certificate.clone())
    }
}

/// The certificate and key to use in the next handshake.
#[derive(Clone, Debug)]
pub(super) struct CurrentCertificate(Arc<ArcSwap<CertifiedKey>>);

impl ResolvesServerCert for CurrentCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.load_full())
    }
}

impl ResolvesClientCert for CurrentCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.0.load_full())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("certificate", &self.parsed_certificate).finish_non_exhaustive()
    }
}

fn certificate_parameters(
    names: &[String],
    signer: KeyId,
    binding: &Signed<TlsKeyBinding>,
    now: Timestamp,
) -> Result<CertificateParams, CredentialsError> {
    let mut parameters = CertificateParams::default();
    for name in names {
        let with_name = CertificateParams::new(vec![name.clone()])
            .map_err(|_| CredentialsError::Name { name: name.clone() })?;
        parameters.subject_alt_names.extend(with_name.subject_alt_names);
    }
    parameters.not_before = to_date_time(
        Timestamp::from_seconds(now.seconds().saturating_sub(BACKDATING_SECONDS)).unwrap_or(now),
    );
    parameters.not_after = to_date_time(now.plus(CERTIFICATE_LIFETIME));
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, signer.to_string());
    parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    parameters.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    parameters.custom_extensions = vec![CustomExtension::from_oid_content(
        tls_key_binding::OID,
        peer::encode_binding_extension(binding)?,
    )];
    Ok(parameters)
}

/// Converts `time` for the certificate's encoder. Both types end with the year 9999.
fn to_date_time(time: Timestamp) -> OffsetDateTime {
    i64::try_from(time.seconds())
        .ok()
        .and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok())
        .unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

fn encode_pem(label: &'static str, der: &[u8]) -> Result<String, CredentialsError> {
    Ok(der::pem::encode_string(label, LineEnding::LF, der).map_err(der::Error::from)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(seed: u8) -> SigningKey {
        SigningKey::from_bytes(&[seed; 32])
    }

    fn now() -> Timestamp {
        Timestamp::from_seconds(1_795_478_399).unwrap()
    }

    fn generate(seed: u8) -> Credentials {
        let names = ["node-1.example".to_owned(), "192.0.2.1".to_owned(), "2001:db8::1".to_owned()];
        Credentials::generate(&identity(seed), &names, now()).unwrap()
    }

    /// A self-signed certificate for a new key, with arbitrary extensions.
    fn certificate(extensions: Vec<CustomExtension>) -> CertificateDer<'static> {
        let mut parameters = CertificateParams::default();
        parameters.custom_extensions = extensions;
        parameters
            .self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
            .unwrap()
            .der()
            .clone()
    }

    fn extension(content: Vec<u8>) -> CustomExtension {
        CustomExtension::from_oid_content(tls_key_binding::OID, content)
    }

    #[test]
    fn a_certificate_speaks_for_the_identity_that_signed_its_binding_and_for_no_other() {
        let parsed = PeerCertificate::from_der(generate(1).certificate_der()).unwrap();
        assert_eq!(parsed.identity_key_id(), cert_chain::key_id(&identity(1).verifying_key()));
        assert_eq!(parsed.binding().payload().created, now());
        assert!(parsed.speaks_for(&identity(1).verifying_key()).is_ok());
        assert!(matches!(
            parsed.speaks_for(&identity(2).verifying_key()),
            Err(tls_key_binding::Error::Cose(fairpost_proto::cose::Error::Signature { .. }))
        ));
    }

    #[test]
    fn credentials_survive_pem() {
        let original = generate(1);
        let parsed = Credentials::from_pem(&original.to_pem().unwrap()).unwrap();
        assert_eq!(parsed.certificate_der(), original.certificate_der());
        assert_eq!(parsed.key, original.key);
    }

    #[test]
    fn a_certificate_ends_ten_years_after_it_was_made() {
        assert_eq!(generate(1).not_after(), Some(now().plus(CERTIFICATE_LIFETIME)));
    }

    #[test]
    fn a_key_that_is_not_the_certificates_is_refused() {
        let (one, other) = (generate(1), generate(1));
        let mixed = [one.certificate_pem().unwrap(), encode_pem("PRIVATE KEY", &other.key).unwrap()].concat();
        assert!(matches!(Credentials::from_pem(&mixed), Err(CredentialsError::Key(_))));
        assert!(matches!(
            Credentials::from_pem(&one.certificate_pem().unwrap()),
            Err(CredentialsError::Pem(_))
        ));
    }

    #[test]
    fn an_invalid_server_name_is_refused() {
        let result = Credentials::generate(&identity(1), &["ein name™".to_owned()], now());
        assert!(matches!(result, Err(CredentialsError::Name { name }) if name == "ein name™"));
    }

    #[test]
    fn credentials_can_be_generated_at_the_largest_timestamp() {
        assert!(Credentials::generate(&identity(1), &[], Timestamp::MAX).is_ok());
        assert!(Credentials::generate(&identity(1), &[], Timestamp::EPOCH).is_ok());
    }

    #[test]
    fn a_certificate_needs_exactly_one_binding() {
        let binding_count = |extensions| match PeerCertificate::from_der(&certificate(extensions)) {
            Err(peer::Error::Bindings { found }) => Some(found),
            _ => None,
        };
        assert_eq!(binding_count(vec![]), Some(0));
        let other = CustomExtension::from_oid_content(
            &[2, 25, 5],
            peer::encode_binding_extension(generate(1).certificate().binding()).unwrap(),
        );
        assert_eq!(binding_count(vec![other]), Some(0));
        let binding =
            || extension(peer::encode_binding_extension(generate(1).certificate().binding()).unwrap());
        assert_eq!(binding_count(vec![binding(), binding()]), Some(2));
    }

    #[test]
    fn a_binding_for_another_key_is_refused() {
        let stolen = generate(1).certificate().binding().clone();
        let found = PeerCertificate::from_der(&certificate(vec![extension(
            peer::encode_binding_extension(&stolen).unwrap(),
        )]));
        let Err(peer::Error::Binding(tls_key_binding::Error::Key { found, expected })) = found else {
            panic!("{found:?}")
        };
        assert_eq!(found, stolen.payload().tls_key);
        assert_ne!(found, expected);
    }

    #[test]
    fn hostile_certificates_are_refused_without_a_panic() {
        let good = generate(1).certificate_der().to_vec();
        assert!(matches!(
            PeerCertificate::from_der(&[0x30; 8193]),
            Err(peer::Error::TooLarge { found: 8193 })
        ));
        for length in 0..good.len() {
            assert!(PeerCertificate::from_der(good.get(..length).unwrap()).is_err());
        }
        for offset in 0..good.len() {
            for flip in [0x01, 0x80, 0xff] {
                let mut bad = good.clone();
                *bad.get_mut(offset).unwrap() ^= flip;
                let _parsed = PeerCertificate::from_der(&bad);
            }
        }
        for content in [vec![], vec![0x04, 0x00], vec![0x04, 0x82], vec![0x30, 0x00], vec![0xd2; 300]] {
            assert!(PeerCertificate::from_der(&certificate(vec![extension(content)])).is_err());
        }
    }

    #[test]
    fn credentials_debug_without_their_private_key() {
        let credentials = generate(1);
        let text = format!("{credentials:?}");
        assert_eq!(text, format!("Credentials {{ certificate: {:?}, .. }}", credentials.certificate()));
        assert!(!text.contains(&format!("{:?}", credentials.key.as_slice())), "{text}");
    }
}
