//! The rustls configuration and certificate verifiers.

use std::sync::{Arc, OnceLock};

use ed25519_dalek::VerifyingKey;
use fairpost_proto::cert_chain;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::ring::kx_group;
use rustls::crypto::{
    CryptoProvider, SupportedKxGroup, ring, verify_tls12_signature, verify_tls13_signature,
};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::version::{TLS12, TLS13};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, OtherError, RootCertStore,
    ServerConfig, SignatureScheme, SupportedProtocolVersion,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use super::credentials::Credentials;
use super::peer::{Error, PeerCertificate};

/// HTTP/2 (RFC 9113 §3.1); gRPC speaks nothing else.
const ALPN: &[u8] = b"h2";

type Versions = &'static [&'static SupportedProtocolVersion];

/// TLS 1.2 is for third-party clients. Fairpost's own negotiate 1.3.
const VERSIONS: Versions = &[&TLS13, &TLS12];

/// The server identity that a client accepts.
#[derive(Clone, Debug)]
pub enum ExpectedPeer {
    /// The holder of this identity key.
    Identity(VerifyingKey),
    /// The holder of one of these: for an address behind which any member may answer.
    AnyOf(Vec<VerifyingKey>),
    /// Any server. Only for fetching the trust file of a cluster whose id is already known: that id authenticates the
    /// file, so its source does not matter. Nothing else may go over such a connection.
    FirstContact,
}

impl ExpectedPeer {
    /// Checks that an expected identity key has signed the peer's TLS key. `FirstContact` accepts any peer.
    fn check(&self, peer: &PeerCertificate) -> Result<(), Error> {
        let identities = match self {
            Self::Identity(identity) => std::slice::from_ref(identity),
            Self::AnyOf(identities) => identities,
            Self::FirstContact => return Ok(()),
        };
        let found = peer.identity_key_id();
        match identities.iter().find(|identity| cert_chain::key_id(identity) == found) {
            Some(identity) => Ok(peer.speaks_for(identity)?),
            None => Err(Error::OtherIdentity {
                expected: identities.iter().map(cert_chain::key_id).collect(),
                found,
            }),
        }
    }
}

/// The server's TLS configuration: presents `credentials`, and accepts clients without a certificate, or with one that
/// binds its TLS key to an identity key.
pub fn server_config(credentials: &Credentials) -> Result<Arc<ServerConfig>, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(VERSIONS)?
        .with_client_cert_verifier(Arc::new(KeyPossessionVerifier))
        .with_cert_resolver(credentials.certificate_resolver());
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// The client's TLS configuration: accepts only the server that `pin` names, and presents `credentials`, if any, when
/// the server asks.
pub fn client_config(
    pin: ExpectedPeer,
    credentials: Option<&Credentials>,
) -> Result<Arc<ClientConfig>, rustls::Error> {
    client_config_with_versions(pin, credentials, VERSIONS)
}

fn client_config_with_versions(
    pin: ExpectedPeer,
    credentials: Option<&Credentials>,
    versions: Versions,
) -> Result<Arc<ClientConfig>, rustls::Error> {
    // `FirstContact` accepts any server, so it must not get the shared provider, by which `is_pinned` recognizes a
    // configuration.
    let provider =
        if matches!(pin, ExpectedPeer::FirstContact) { Arc::new(cluster_provider()) } else { provider() };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(PinnedServerVerifier(pin)));
    let mut config = match credentials {
        Some(credentials) => builder.with_client_cert_resolver(credentials.certificate_resolver()),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// Whether a handshake with `config` proves the server's identity. A configuration does not reveal its verifier, so the
/// pinned ones are marked by sharing one instance of the provider.
pub(super) fn is_pinned(config: &ClientConfig) -> bool {
    Arc::ptr_eq(config.crypto_provider(), &provider())
}

/// The crypto provider for pinned connections. It is explicit, because other code may set the process-wide default.
pub(super) fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: OnceLock<Arc<CryptoProvider>> = OnceLock::new();
    Arc::clone(PROVIDER.get_or_init(|| Arc::new(cluster_provider())))
}

/// Without P-384: a rustls server chooses it in any order, although it is slower, and costs a client that has sent an
/// X25519 share a round trip.
fn cluster_provider() -> CryptoProvider {
    ring_provider(vec![kx_group::X25519, kx_group::SECP256R1])
}

#[expect(
    deprecated,
    reason = "the provider with post-quantum key exchange, aws-lc, is another large C build"
)]
fn ring_provider(kx_groups: Vec<&'static dyn SupportedKxGroup>) -> CryptoProvider {
    CryptoProvider { kx_groups, ..ring::default_provider() }
}

/// The configuration for servers outside a cluster, whose certificates lead to one of `roots`.
#[expect(clippy::expect_used, reason = "ring has cipher suites for the default versions")]
pub fn web_pki_client_config(roots: impl Into<Arc<RootCertStore>>) -> ClientConfig {
    let provider = ring_provider(vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1]);
    ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .expect("a usable provider")
        .with_root_certificates(roots)
        .with_no_client_auth()
}

fn to_tls_error(error: Error) -> rustls::Error {
    CertificateError::Other(OtherError(Arc::new(error))).into()
}

/// A client's check of the server's certificate.
#[derive(Debug)]
struct PinnedServerVerifier(ExpectedPeer);

impl ServerCertVerifier for PinnedServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let peer = PeerCertificate::from_der(end_entity).map_err(to_tls_error)?;
        self.0.check(&peer).map_err(to_tls_error)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed, &provider().signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &provider().signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

/// A server's check of a client's certificate: that the client holds its key, and that it carries a binding. The
/// identity is checked for each call instead, because a connection can outlive the view that lists it.
#[derive(Debug)]
struct KeyPossessionVerifier;

impl ClientCertVerifier for KeyPossessionVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        PeerCertificate::from_der(end_entity).map_err(to_tls_error)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signed, &provider().signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signed, &provider().signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use ed25519_dalek::SigningKey;
    use fairpost_proto::ids::Timestamp;
    use rustls::{ClientConnection, HandshakeKind, ProtocolVersion, ServerConnection};

    use super::*;

    fn credentials(seed: u8) -> Credentials {
        Credentials::generate(&SigningKey::from_bytes(&[seed; 32]), &[], Timestamp::EPOCH).unwrap()
    }

    fn pin(seed: u8) -> ExpectedPeer {
        ExpectedPeer::Identity(SigningKey::from_bytes(&[seed; 32]).verifying_key())
    }

    /// Runs a TLS handshake in memory, until neither side has more to send.
    fn shake_hands(
        client: Arc<ClientConfig>,
        server: Arc<ServerConfig>,
    ) -> Result<(ClientConnection, ServerConnection), rustls::Error> {
        let name = ServerName::try_from("node-1.example").unwrap();
        let (mut client, mut server) = (ClientConnection::new(client, name)?, ServerConnection::new(server)?);
        loop {
            let mut bytes = Vec::new();
            while client.wants_write() {
                client.write_tls(&mut bytes).unwrap();
            }
            let client_wrote = !bytes.is_empty();
            let mut rest = bytes.as_slice();
            while !rest.is_empty() {
                server.read_tls(&mut rest).unwrap();
                server.process_new_packets()?;
            }
            let mut bytes = Vec::new();
            while server.wants_write() {
                server.write_tls(&mut bytes).unwrap();
            }
            if bytes.is_empty() && !client_wrote {
                return Ok((client, server));
            }
            let mut rest = bytes.as_slice();
            while !rest.is_empty() {
                client.read_tls(&mut rest).unwrap();
                client.process_new_packets()?;
            }
        }
    }

    #[test]
    fn a_first_contact_is_not_pinned() {
        let identity = ExpectedPeer::Identity(SigningKey::from_bytes(&[1; 32]).verifying_key());
        assert!(is_pinned(&client_config(identity, None).unwrap()));
        assert!(!is_pinned(&client_config(ExpectedPeer::FirstContact, None).unwrap()));
    }

    #[test]
    fn replaced_credentials_are_shown_from_the_next_connection_on() {
        let (one, two) = (credentials(1), credentials(1));
        let (server, client) =
            (server_config(&one).unwrap(), client_config(pin(1), Some(&one.clone())).unwrap());
        let peer_certificates = || {
            let (client, server) = shake_hands(Arc::clone(&client), Arc::clone(&server)).unwrap();
            [client.peer_certificates(), server.peer_certificates()]
                .map(|chain| chain.unwrap()[0].as_ref().to_vec())
        };
        assert_eq!(peer_certificates(), [one.certificate_der(), one.certificate_der()]);
        one.replace(&two);
        assert_eq!(peer_certificates(), [two.certificate_der(), two.certificate_der()]);
    }

    #[test]
    fn both_tls_versions_authenticate_both_ends_without_resumption() {
        const ONLY_12: Versions = &[&TLS12];
        let server = server_config(&credentials(1)).unwrap();
        for (version, versions) in [(ProtocolVersion::TLSv1_2, ONLY_12), (ProtocolVersion::TLSv1_3, VERSIONS)]
        {
            let config = client_config_with_versions(pin(1), Some(&credentials(2)), versions).unwrap();
            for _ in 0..2 {
                let (client, server) = shake_hands(Arc::clone(&config), Arc::clone(&server)).unwrap();
                assert_eq!(
                    (client.protocol_version(), client.handshake_kind()),
                    (Some(version), Some(HandshakeKind::Full))
                );
                assert_eq!(server.alpn_protocol(), Some(ALPN));
                assert_eq!(server.peer_certificates().map(<[_]>::len), Some(1));
            }
            let wrong_pin = client_config_with_versions(pin(2), None, versions).unwrap();
            assert!(shake_hands(wrong_pin, Arc::clone(&server)).is_err());
        }
    }
}
