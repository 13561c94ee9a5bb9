//! Tests TLS with pinned identities between a real server and real clients on loopback: which connections are accepted,
//! and as whom a caller is authenticated.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a test stops at the first surprise"
)]

mod proxies;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ed25519_dalek::SigningKey;
use fairpost_api::tls::{
    self, ChannelOptions, ConnectError, ConnectInfo, Credentials, ExpectedPeer, Incoming, IncomingOptions,
    IsKnownPeer, PeerCertificate, Target, client_config, connect_error, server_config,
};
use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_api::v1::cluster_server::{Cluster, ClusterServer};
use fairpost_api::v1::{GetNodeRequest, GetNodeResponse, GetTrustRequest, GetTrustResponse};
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, KeyId, Timestamp};
use fairpost_proto::tls_key_binding::{self, TlsKeyBinding};
use rcgen::{CertificateParams, CustomExtension, KeyPair, PublicKeyData as _};
use rustls::server::ResolvesServerCert;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, HandshakeKind, NamedGroup, ServerConfig};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tonic::{Code, Request, Response, Status};
use x509_cert::der::Encode as _;
use x509_cert::der::asn1::OctetStringRef;

const MEMBER: u8 = 1;
const OTHER: u8 = 2;
const HANG_TIMEOUT: Duration = Duration::from_secs(180);

fn identity(seed: u8) -> SigningKey {
    SigningKey::from_bytes(&[seed; 32])
}

fn id(seed: u8) -> KeyId {
    key_id(&identity(seed).verifying_key())
}

fn pin(seed: u8) -> ExpectedPeer {
    ExpectedPeer::Identity(identity(seed).verifying_key())
}

fn credentials(seed: u8) -> Credentials {
    Credentials::generate(&identity(seed), &["127.0.0.1".to_owned()], Timestamp::EPOCH).unwrap()
}

/// A Cluster service that passes each caller's [`ConnectInfo`] to the test.
struct CallerRecorder(mpsc::UnboundedSender<ConnectInfo>);

#[tonic::async_trait]
impl Cluster for CallerRecorder {
    async fn get_trust(&self, _: Request<GetTrustRequest>) -> Result<Response<GetTrustResponse>, Status> {
        Err(Status::unimplemented("not needed here"))
    }

    async fn get_node(&self, request: Request<GetNodeRequest>) -> Result<Response<GetNodeResponse>, Status> {
        self.0.send(request.extensions().get::<ConnectInfo>().unwrap().clone()).unwrap();
        Ok(Response::new(GetNodeResponse { name: "node-1".to_owned(), ..Default::default() }))
    }
}

/// Serves [`CallerRecorder`] in the background, and returns the callers that it sees.
fn serve(incoming: Incoming) -> mpsc::UnboundedReceiver<ConnectInfo> {
    let (sender, callers) = mpsc::unbounded_channel();
    let service = ClusterServer::new(CallerRecorder(sender));
    tokio::spawn(tonic::transport::Server::builder().add_service(service).serve_with_incoming(incoming));
    callers
}

struct Server {
    target: Target,
    config: Arc<ArcSwap<ServerConfig>>,
    callers: mpsc::UnboundedReceiver<ConnectInfo>,
}

impl Server {
    async fn start(config: Arc<ServerConfig>, options: IncomingOptions) -> Self {
        Self::with_known_peers(config, options, Arc::new(|_| false)).await
    }

    async fn with_known_peers(
        config: Arc<ServerConfig>,
        options: IncomingOptions,
        known: IsKnownPeer,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = listener.local_addr().unwrap().to_string().parse().unwrap();
        let config = Arc::new(ArcSwap::new(config));
        let callers = serve(Incoming::knowing(listener, Arc::clone(&config), options, known));
        Self { target, config, callers }
    }

    async fn with_identity(seed: u8) -> Self {
        Self::start(server_config(&credentials(seed)).unwrap(), IncomingOptions::default()).await
    }

    async fn with_options(options: IncomingOptions) -> Self {
        Self::start(server_config(&credentials(MEMBER)).unwrap(), options).await
    }

    async fn call(&self, config: Arc<ClientConfig>) -> Result<String, Status> {
        let channel = tls::channel(&self.target, config, ChannelOptions::default());
        Ok(ClusterClient::new(channel).get_node(GetNodeRequest {}).await?.into_inner().name)
    }

    async fn caller(&mut self) -> ConnectInfo {
        self.callers.recv().await.unwrap()
    }

    async fn silent_connection(&self) -> TcpStream {
        TcpStream::connect((self.target.host(), self.target.port())).await.unwrap()
    }
}

/// A new key and its certificate, with the binding that `bind` returns, if any.
fn certified_key(bind: impl FnOnce(KeyId) -> Option<Signed<TlsKeyBinding>>) -> CertifiedKey {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut parameters = CertificateParams::default();
    if let Some(binding) = bind(KeyId::new(*Digest::of(&key.subject_public_key_info()).as_bytes())) {
        let content = OctetStringRef::new(binding.bytes()).unwrap().to_der().unwrap();
        parameters.custom_extensions = vec![CustomExtension::from_oid_content(tls_key_binding::OID, content)];
    }
    let certificate = parameters.self_signed(&key).unwrap().der().clone();
    let key = PrivateKeyDer::from(PrivatePkcs8KeyDer::from(key.serialize_der()));
    let config = fairpost_api::tls::web_pki_client_config(rustls::RootCertStore::empty());
    CertifiedKey::from_der(vec![certificate], key, config.crypto_provider()).unwrap()
}

/// A binding in `MEMBER`'s name, signed by `OTHER`.
fn forged_binding(tls_key: KeyId) -> Option<Signed<TlsKeyBinding>> {
    Some(Signed::sign(TlsKeyBinding { tls_key, created: Timestamp::EPOCH }, id(MEMBER), &identity(OTHER)))
}

/// `MEMBER`'s certificate, paired with a wrong private key.
fn stolen_certificate() -> CertifiedKey {
    let certificate = CertificateDer::from(credentials(MEMBER).certificate_der().to_vec());
    CertifiedKey::new(vec![certificate], Arc::clone(&certified_key(|_| None).key))
}

fn server_with(certified_key: CertifiedKey) -> Arc<ServerConfig> {
    let mut config = (*server_config(&credentials(OTHER)).unwrap()).clone();
    let resolver: Arc<dyn ResolvesServerCert> = Arc::new(SingleCertAndKey::from(certified_key));
    config.cert_resolver = resolver;
    Arc::new(config)
}

fn client_with(certified_key: CertifiedKey) -> Arc<ClientConfig> {
    let mut config = (*client_config(pin(MEMBER), None).unwrap()).clone();
    config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certified_key));
    Arc::new(config)
}

/// Why the client rejected the server's certificate.
fn refusal(status: &Status) -> &tls::Error {
    match connect_error(status) {
        Some(ConnectError::Refused { source, .. }) => source.downcast_ref().unwrap(),
        other => panic!("{other:?} in {status:?}"),
    }
}

#[tokio::test]
async fn a_client_reaches_the_identity_that_it_pinned() {
    let server = Server::with_identity(MEMBER).await;
    let any = ExpectedPeer::AnyOf([OTHER, MEMBER].map(|seed| identity(seed).verifying_key()).to_vec());
    for pin in [pin(MEMBER), any, ExpectedPeer::FirstContact] {
        assert_eq!(server.call(client_config(pin, None).unwrap()).await.unwrap(), "node-1");
    }
}

/// Released clients send a key share only for X25519, so a server that prefers another group costs them a round trip.
#[tokio::test]
async fn a_server_accepts_the_key_share_of_released_clients() {
    let config = client_config(pin(MEMBER), None).unwrap();
    assert_eq!(config.crypto_provider().kx_groups.first().unwrap().name(), NamedGroup::X25519);
    // Released clients also offer P-384.
    let server = server_config(&credentials(MEMBER)).unwrap();
    assert!(server.crypto_provider().kx_groups.iter().all(|group| group.name() != NamedGroup::secp384r1));

    let (client_stream, server_stream) = tokio::io::duplex(1 << 16);
    let (client, _server) = tokio::try_join!(
        TlsConnector::from(config).connect(ServerName::try_from("node-1").unwrap(), client_stream),
        TlsAcceptor::from(server).accept(server_stream),
    )
    .unwrap();
    assert_eq!(client.get_ref().1.handshake_kind(), Some(HandshakeKind::Full), "no HelloRetryRequest");
}

#[tokio::test]
async fn a_client_refuses_another_identity() {
    let mut server = Server::with_identity(OTHER).await;
    for pin in [pin(MEMBER), ExpectedPeer::AnyOf(vec![identity(MEMBER).verifying_key()])] {
        let status = server.call(client_config(pin, None).unwrap()).await.unwrap_err();
        assert_eq!(status.code(), Code::Unavailable);
        let tls::Error::OtherIdentity { expected, found } = refusal(&status) else { panic!("{status:?}") };
        assert_eq!((expected.as_slice(), *found), ([id(MEMBER)].as_slice(), id(OTHER)));
        let expected_text = format!("belongs to identity key {}, expected {}", id(OTHER), id(MEMBER));
        assert!(status.message().contains(&expected_text), "{}", status.message());
    }
    let status = server.call(client_config(ExpectedPeer::AnyOf(vec![]), None).unwrap()).await.unwrap_err();
    assert!(matches!(refusal(&status), tls::Error::OtherIdentity { .. }));
    assert!(server.callers.try_recv().is_err(), "no call reached the server");
}

#[tokio::test]
async fn a_client_refuses_a_forged_binding() {
    let server = Server::start(server_with(certified_key(forged_binding)), IncomingOptions::default()).await;
    let status = server.call(client_config(pin(MEMBER), None).unwrap()).await.unwrap_err();
    assert!(matches!(refusal(&status), tls::Error::Binding(tls_key_binding::Error::Cose(_))), "{status:?}");
}

#[tokio::test]
async fn a_client_refuses_a_server_without_a_binding() {
    let server = Server::start(server_with(certified_key(|_| None)), IncomingOptions::default()).await;
    for pin in [pin(MEMBER), ExpectedPeer::FirstContact] {
        let status = server.call(client_config(pin, None).unwrap()).await.unwrap_err();
        assert!(matches!(refusal(&status), tls::Error::Bindings { found: 0 }), "{status:?}");
    }
}

#[tokio::test]
async fn a_client_refuses_a_server_without_the_certificates_key() {
    let server = Server::start(server_with(stolen_certificate()), IncomingOptions::default()).await;
    let status = server.call(client_config(pin(MEMBER), None).unwrap()).await.unwrap_err();
    assert!(matches!(connect_error(&status), Some(ConnectError::Tls { .. })), "{status:?}");
}

#[tokio::test]
async fn a_caller_without_a_certificate_is_anonymous() {
    let mut server = Server::with_identity(MEMBER).await;
    server.call(client_config(pin(MEMBER), None).unwrap()).await.unwrap();
    let caller = server.caller().await;
    assert!(caller.peer.is_none());
    assert!(caller.remote_addr.ip().is_loopback());
}

#[tokio::test]
async fn a_caller_is_authenticated_by_its_identity_key() {
    let mut server = Server::with_identity(MEMBER).await;
    let own = credentials(OTHER);
    server.call(client_config(pin(MEMBER), Some(&own)).unwrap()).await.unwrap();
    let peer = server.caller().await.peer.unwrap();
    assert_eq!((peer.identity_key_id(), peer.tls_key_id()), (id(OTHER), own.certificate().tls_key_id()));
    assert!(peer.speaks_for(&identity(OTHER).verifying_key()).is_ok());
    assert!(peer.speaks_for(&identity(MEMBER).verifying_key()).is_err());
}

#[tokio::test]
async fn a_caller_with_a_forged_binding_speaks_for_nobody() {
    let mut server = Server::with_identity(MEMBER).await;
    server.call(client_with(certified_key(forged_binding))).await.unwrap();
    let peer: Arc<PeerCertificate> = server.caller().await.peer.unwrap();
    assert_eq!(peer.identity_key_id(), id(MEMBER), "the binding names the member");
    assert!(peer.speaks_for(&identity(MEMBER).verifying_key()).is_err());
    assert!(peer.speaks_for(&identity(OTHER).verifying_key()).is_ok(), "the forger signed it");
}

#[tokio::test]
async fn a_caller_without_a_binding_or_without_its_key_is_turned_away() {
    let mut server = Server::with_identity(MEMBER).await;
    for certified_key in [certified_key(|_| None), stolen_certificate()] {
        let status = server.call(client_with(certified_key)).await.unwrap_err();
        assert!(
            connect_error(&status).is_none_or(|error| matches!(error, ConnectError::Tls { .. })),
            "{status:?}"
        );
    }
    assert!(server.callers.try_recv().is_err(), "no call arrived");
}

#[tokio::test]
async fn a_silent_connection_delays_nobody() {
    let options = IncomingOptions { handshake_timeout: Duration::from_secs(3600), ..Default::default() };
    let server = Server::with_options(options).await;
    let mut silent = Vec::new();
    for _ in 0..20 {
        silent.push(server.silent_connection().await);
    }
    server.call(client_config(pin(MEMBER), None).unwrap()).await.unwrap();
    for connection in &silent {
        let error = connection.try_read(&mut [0]).unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::WouldBlock, "still open");
    }
}

#[tokio::test]
async fn the_oldest_handshake_gives_way_when_there_are_too_many() {
    let options = IncomingOptions {
        handshake_timeout: Duration::from_secs(3600),
        max_handshakes: 2,
        ..Default::default()
    };
    let server = Server::with_options(options).await;
    let mut oldest = server.silent_connection().await;
    let newer = server.silent_connection().await;
    server.call(client_config(pin(MEMBER), None).unwrap()).await.unwrap();
    assert_eq!(oldest.read(&mut [0]).await.unwrap(), 0, "closed by the server");
    assert!(newer.try_read(&mut [0]).is_err(), "still open");
}

#[tokio::test]
async fn a_handshake_that_takes_too_long_is_ended() {
    let options = IncomingOptions { handshake_timeout: Duration::from_millis(50), ..Default::default() };
    let server = Server::with_options(options).await;
    let mut silent = server.silent_connection().await;
    assert_eq!(silent.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn excess_connections_are_closed_until_a_slot_is_free() {
    let options = IncomingOptions { max_connections: 1, ..Default::default() };
    let server = Server::with_options(options).await;
    let config = client_config(pin(MEMBER), None).unwrap();
    let first = tls::channel(&server.target, Arc::clone(&config), ChannelOptions::default());
    ClusterClient::new(first.clone()).get_node(GetNodeRequest {}).await.unwrap();

    server.call(Arc::clone(&config)).await.unwrap_err();
    ClusterClient::new(first.clone()).get_node(GetNodeRequest {}).await.unwrap();

    drop(first);
    let retrying = async { while server.call(Arc::clone(&config)).await.is_err() {} };
    tokio::time::timeout(HANG_TIMEOUT, retrying).await.expect("the connection slot is released");
}

#[tokio::test]
async fn unknown_clients_cannot_displace_known_peers() {
    let options = IncomingOptions {
        handshake_timeout: Duration::from_secs(3600),
        max_handshakes_per_source: 4,
        max_connections_per_source: 2,
        max_connections_per_known: 1,
        ..Default::default()
    };
    let known = Arc::new(|peer: &PeerCertificate| peer.speaks_for(&identity(OTHER).verifying_key()).is_ok());
    let config = server_config(&credentials(MEMBER)).unwrap();
    let server = Server::with_known_peers(config, options, known).await;
    let connect = |credentials: Option<&Credentials>| {
        let channel = tls::channel(
            &server.target,
            client_config(pin(MEMBER), credentials).unwrap(),
            ChannelOptions::default(),
        );
        async { ClusterClient::new(channel.clone()).get_node(GetNodeRequest {}).await.map(|_| channel) }
    };
    let (member, stranger) = (credentials(OTHER), credentials(7));
    // An anonymous client and one with an unknown certificate use up their source's two connections.
    let _strangers = (connect(None).await.unwrap(), connect(Some(&stranger)).await.unwrap());
    connect(None).await.unwrap_err();
    connect(Some(&stranger)).await.unwrap_err();
    let mut silent = Vec::new();
    for _ in 0..8 {
        silent.push(server.silent_connection().await);
    }
    let _known = connect(Some(&member)).await.unwrap();
    connect(Some(&member)).await.unwrap_err();
    for evicted in silent.iter_mut().take(4) {
        assert_eq!(evicted.read(&mut [0]).await.unwrap(), 0, "the source's oldest handshakes are closed");
    }
}

#[tokio::test]
async fn a_connection_without_a_request_is_cut() {
    let limit = Duration::from_millis(300);
    let options = IncomingOptions { first_request: limit, idle: limit, ..Default::default() };
    let server = Server::with_options(options).await;
    let config = client_config(pin(MEMBER), None).unwrap();
    let name = ServerName::try_from("node-1").unwrap();
    let stream = server.silent_connection().await;
    let mut silent = TlsConnector::from(config).connect(name, stream).await.unwrap();
    let connected = tokio::time::Instant::now();
    let mut answer = Vec::new();
    // The server may send its HTTP/2 settings before it closes or resets the connection.
    let _ = tokio::time::timeout(HANG_TIMEOUT, silent.read_to_end(&mut answer))
        .await
        .expect("the server closes it");
    assert!(connected.elapsed() >= limit / 2);
}

#[tokio::test]
async fn a_client_that_never_reads_is_disconnected() {
    let options = IncomingOptions { first_request: Duration::from_secs(2), ..Default::default() };
    let server = Server::with_options(options).await;
    let config = client_config(pin(MEMBER), None).unwrap();
    let name = ServerName::try_from("node-1").unwrap();
    let stream = server.silent_connection().await;
    let mut client = TlsConnector::from(config).connect(name, stream).await.unwrap();
    // Send the HTTP/2 preface and settings, then pings, and never read the answers.
    client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    let pings = b"\0\0\x08\x06\0\0\0\0\0fairpost".repeat(1000);
    let pinging = async { while client.write_all(&pings).await.is_ok() {} };
    // The kernel also closes it after 30 s, so only an earlier close is the server's.
    tokio::time::timeout(Duration::from_secs(29), pinging).await.expect("the server closes the connection");
}

#[tokio::test]
async fn new_credentials_need_no_restart() {
    let server = Server::with_identity(OTHER).await;
    let config = client_config(pin(MEMBER), None).unwrap();
    assert!(server.call(Arc::clone(&config)).await.is_err());
    server.config.store(server_config(&credentials(MEMBER)).unwrap());
    server.call(config).await.unwrap();
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_tcp_timeout_names_its_stage() {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let listener = socket.listen(0).unwrap();
    let target: Target = listener.local_addr().unwrap().to_string().parse().unwrap();
    let options = ChannelOptions { connect_timeout: Duration::from_millis(50), ..Default::default() };
    let mut client =
        ClusterClient::new(tls::channel(&target, client_config(pin(MEMBER), None).unwrap(), options));
    // The first attempts fill the listener's queue, and then the system drops connection requests.
    let mut message = String::new();
    for _ in 0..4 {
        let status = client.get_node(GetNodeRequest {}).await.unwrap_err();
        assert!(matches!(connect_error(&status), Some(ConnectError::Timeout { .. })), "{status:?}");
        message = status.message().to_owned();
    }
    assert_eq!(message, format!("no connection to {target} within 50ms: the TCP connect timed out"));
}

#[tokio::test]
async fn a_channel_says_why_it_cannot_connect_and_tries_again() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target: Target = listener.local_addr().unwrap().to_string().parse().unwrap();
    let options = ChannelOptions { connect_timeout: Duration::from_millis(50), ..Default::default() };
    let channel = tls::channel(&target, client_config(pin(MEMBER), None).unwrap(), options);
    let mut client = ClusterClient::new(channel);

    // The kernel accepts the connection, but no server answers the handshake.
    let status = client.get_node(GetNodeRequest {}).await.unwrap_err();
    assert!(matches!(connect_error(&status), Some(ConnectError::Timeout { .. })), "{status:?}");
    assert!(status.message().contains("TLS handshake"), "{status:?}");
    assert!(status.message().contains(&target.to_string()), "{}", status.message());

    let config = Arc::new(ArcSwap::new(server_config(&credentials(MEMBER)).unwrap()));
    let (sender, _callers) = mpsc::unbounded_channel();
    let incoming = Incoming::new(listener, config, IncomingOptions::default());
    let service = ClusterServer::new(CallerRecorder(sender));
    let server =
        tokio::spawn(tonic::transport::Server::builder().add_service(service).serve_with_incoming(incoming));
    let default_channel =
        tls::channel(&target, client_config(pin(MEMBER), None).unwrap(), ChannelOptions::default());
    ClusterClient::new(default_channel).get_node(GetNodeRequest {}).await.unwrap();
    server.abort();
    assert!(server.await.unwrap_err().is_cancelled());

    let status = client.get_node(GetNodeRequest {}).await.unwrap_err();
    assert!(matches!(connect_error(&status), Some(ConnectError::Tcp { .. })), "{status:?}");
    assert!(status.message().contains("TCP: "), "{status:?}");
}

#[tokio::test]
async fn only_the_pinned_servers_certificate_is_returned() {
    let own = credentials(MEMBER);
    let server = Server::start(server_config(&own).unwrap(), IncomingOptions::default()).await;
    let fetch =
        |seed| tls::server_certificate(&server.target, client_config(pin(seed), None).unwrap(), HANG_TIMEOUT);
    assert_eq!(fetch(MEMBER).await.unwrap(), own.certificate_der());
    let error = fetch(OTHER).await.unwrap_err();
    assert!(matches!(error, ConnectError::Refused { .. }), "{error}");
}

#[tokio::test]
async fn a_plain_write_to_an_accepted_stream_reaches_the_client() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let config = Arc::new(ArcSwap::new(server_config(&credentials(MEMBER)).unwrap()));
    let options = IncomingOptions {
        handshake_timeout: HANG_TIMEOUT,
        first_request: HANG_TIMEOUT,
        ..IncomingOptions::default()
    };
    let mut incoming = Box::pin(Incoming::new(listener, config, options));
    let connector = TlsConnector::from(client_config(pin(MEMBER), None).unwrap());
    let (client, server) = tokio::join!(
        connector.connect(ServerName::try_from("node-1").unwrap(), socket),
        futures::StreamExt::next(&mut incoming),
    );
    let (mut client, mut server) = (client.unwrap(), server.unwrap().unwrap());
    server.write_all(b"hello").await.unwrap();
    server.flush().await.unwrap();
    let mut greeting = [0; 5];
    client.read_exact(&mut greeting).await.unwrap();
    assert_eq!(&greeting, b"hello");
}
