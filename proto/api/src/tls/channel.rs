//! The client side: a gRPC channel to one address, over pinned TLS.

use std::error::Error as StdError;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::FutureExt as _;
use futures::stream::{FuturesUnordered, StreamExt as _};
use hyper_util::rt::TokioIo;
use rustls::{CertificateError, ClientConfig};
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::Status;
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};
use tower::{BoxError, service_fn};

use super::config::is_pinned;
use super::http_proxy::HttpProxy;
use super::peer;
use super::resolver::SYSTEM_RESOLVER;

/// Why a server address cannot be parsed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TargetError {
    /// It has no port.
    #[error("{0:?} is not host:port")]
    Form(String),
    /// Its host is neither a DNS name nor an IP address.
    #[error("{0:?} is neither a DNS name nor an IP address")]
    Host(String),
    /// Its port is not a number from 1 to 65535.
    #[error("{0:?} is not a port, expected 1 to 65535")]
    Port(String),
}

/// Where a server listens: `node-1.example:7443`, `192.0.2.1:7443` or `[2001:db8::1]:7443`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Target {
    tls_server_name: ServerName<'static>,
    host: String,
    port: u16,
    pub(super) uri: Uri,
}

impl Target {
    /// The server at this DNS name or IP address, and port.
    pub fn new(host: &str, port: u16) -> Result<Self, TargetError> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| TargetError::Host(host.to_owned()))?;
        if port == 0 {
            return Err(TargetError::Port(port.to_string()));
        }
        let authority =
            if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        let uri = Uri::builder().scheme("https").authority(authority).path_and_query("/").build();
        Ok(Self {
            tls_server_name: name,
            host: host.to_owned(),
            port,
            uri: uri.map_err(|_| TargetError::Host(host.to_owned()))?,
        })
    }

    /// Its DNS name or IP address, an IPv6 address without brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Its port.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Whether this process is looking up the server's name, or its proxy's, and has no earlier address to dial
    /// meanwhile. A call that times out in this state says nothing about the server.
    pub fn is_awaiting_lookup(&self) -> bool {
        let proxy = HttpProxy::for_grpc(self).and_then(|proxy| proxy.address().ok());
        proxy.iter().chain([self]).any(|target| SYSTEM_RESOLVER.is_awaiting_lookup(target))
    }

    /// `None` if the host is a name.
    pub(super) fn socket_address(&self) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.host.parse().ok()?, self.port))
    }

    pub(super) fn tcp_error(&self, source: io::Error) -> ConnectError {
        ConnectError::Tcp { target: self.to_string(), source }
    }
}

impl FromStr for Target {
    type Err = TargetError;

    fn from_str(text: &str) -> Result<Self, TargetError> {
        let (host, port) = text.rsplit_once(':').ok_or_else(|| TargetError::Form(text.to_owned()))?;
        let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(host) if host.contains(':') => host,
            None if !host.contains(':') => host,
            _ => return Err(TargetError::Form(text.to_owned())),
        };
        let number = port.parse().map_err(|_| TargetError::Port(port.to_owned()))?;
        Self::new(host, number)
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// A channel's timeouts and keepalive settings.
///
/// Message size limits are set on each client instead, from [`crate::limits`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChannelOptions {
    /// The timeout for TCP connect and TLS handshake together. Only the system's resolver limits the name lookup before
    /// them. Default: 5 s.
    pub connect_timeout: Duration,
    /// The timeout for a call that has no earlier deadline of its own; `None` for no limit. Default: 30 s.
    pub request_timeout: Option<Duration>,
    /// The interval between HTTP/2 pings to a silent server; `None` disables them. Default: 10 s.
    pub keepalive: Option<Duration>,
    /// How long to wait for the reply to a ping before closing the connection. Default: 5 s.
    pub keepalive_timeout: Duration,
    /// Whether to send pings also while no call is in progress. Default: true. Without that, on systems with
    /// `TCP_USER_TIMEOUT` (RFC 5482), a connection is still closed if sent data stays unacknowledged for `keepalive`
    /// plus `keepalive_timeout`.
    pub keepalive_idle: bool,
}

/// The delay before the next address is tried in parallel (RFC 8305, section 5).
pub(super) const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Whether the kernel closes a connection whose sent data stays unacknowledged.
const HAS_TCP_USER_TIMEOUT: bool = cfg!(target_os = "linux");

impl Default for ChannelOptions {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(5),
            request_timeout: Some(Duration::from_secs(30)),
            keepalive: Some(Duration::from_secs(10)),
            keepalive_timeout: Duration::from_secs(5),
            keepalive_idle: true,
        }
    }
}

/// Why a connection attempt failed.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The name lookup or the TCP connection failed. The message says which.
    #[error("can't connect to {target}: {}{source}", tcp_label(.source))]
    Tcp {
        /// The server's address.
        target: String,
        /// The system's error.
        source: io::Error,
    },
    /// The server's certificate does not prove the expected identity.
    #[error("refused the connection to {target}: {source}")]
    Refused {
        /// The server's address.
        target: String,
        /// Why its certificate was rejected.
        source: Arc<dyn StdError + Send + Sync>,
    },
    /// The handshake failed for another reason.
    #[error("TLS handshake with {target}: {source}")]
    Tls {
        /// The server's address.
        target: String,
        /// The TLS error.
        source: io::Error,
    },
    /// The connection attempt timed out. The message of the call's status names the stage.
    #[error("no connection to {target} within {limit:?}")]
    Timeout {
        /// The server's address.
        target: String,
        /// The limit.
        limit: Duration,
    },
}

/// A [`ConnectError::Timeout`] with its stage, for which that released variant has no field. Within this crate it
/// travels as the source of a [`ConnectError::Tcp`].
#[derive(Debug, thiserror::Error)]
#[error("{source}: the {stage} timed out")]
struct StageTimeout {
    stage: &'static str,
    source: ConnectError,
}

impl ConnectError {
    fn into_stage_timeout(self) -> Result<StageTimeout, Self> {
        match self {
            Self::Tcp { target, source } => source.downcast().map_err(|source| Self::Tcp { target, source }),
            other => Err(other),
        }
    }
}

/// The prefix that names the failed connection stage in the message of an OS error. Such an error is not wrapped, so
/// that programs can read its code. The messages of other errors name their stage already.
fn tcp_label(error: &io::Error) -> &'static str {
    if error.raw_os_error().is_some() { "TCP: " } else { "" }
}

/// A channel to `target`. It connects when it is first used, and again after a connection was lost; meanwhile calls
/// fail with UNAVAILABLE, and [`connect_error`] finds out why. Must be called in a Tokio runtime.
///
/// If the name lookup is slow or fails, it dials the address of this process's last pinned handshake with `target`.
/// If the direct connection fails or is slow, it tries the [proxy](HttpProxy) that the environment names.
pub fn channel(target: &Target, config: Arc<ClientConfig>, options: ChannelOptions) -> Channel {
    channel_through(HttpProxy::for_grpc(target), target, config, options)
}

/// Like [`channel()`], with this proxy or none, whatever the environment says.
pub fn channel_through(
    proxy: Option<HttpProxy>,
    target: &Target,
    config: Arc<ClientConfig>,
    options: ChannelOptions,
) -> Channel {
    // To tonic this is plain HTTP/2, as it does not see our TLS; to the server it is https.
    let mut endpoint = Endpoint::from(Uri::from_static("http://fairpost.invalid"))
        .origin(target.uri.clone())
        .tcp_nodelay(true);
    if let Some(request_timeout) = options.request_timeout {
        endpoint = endpoint.timeout(request_timeout);
    }
    if let Some(interval) = options.keepalive {
        endpoint = endpoint
            .http2_keep_alive_interval(interval)
            .keep_alive_timeout(options.keepalive_timeout)
            .keep_alive_while_idle(options.keepalive_idle || !HAS_TCP_USER_TIMEOUT || proxy.is_some());
    }
    let tcp_user_timeout = options.keepalive.map(|interval| interval + options.keepalive_timeout);
    let target = target.clone();
    let connect_timeout = options.connect_timeout;
    endpoint.connect_with_connector_lazy(service_fn(move |_: Uri| {
        let (target, config, proxy) = (target.clone(), Arc::clone(&config), proxy.clone());
        async move {
            let stream = connect(&target, proxy, config, tcp_user_timeout, connect_timeout).await;
            stream
                .map(TokioIo::new)
                .map_err(|error| error.into_stage_timeout().map_or_else(BoxError::from, BoxError::from))
        }
    }))
}

/// Connects as a [`channel()`] does, and returns the certificate (DER) that `config` has accepted.
pub async fn server_certificate(
    target: &Target,
    config: Arc<ClientConfig>,
    connect_timeout: Duration,
) -> Result<Vec<u8>, ConnectError> {
    let stream = Box::pin(connect(target, HttpProxy::for_grpc(target), config, None, connect_timeout)).await;
    let stream = stream
        .map_err(|error| error.into_stage_timeout().map_or_else(|other| other, |timeout| timeout.source))?;
    let leaf_certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let no_certificate =
        || ConnectError::Tls { target: target.to_string(), source: io::ErrorKind::InvalidData.into() };
    leaf_certificate.map(|certificate| certificate.to_vec()).ok_or_else(no_certificate)
}

/// Why the channel could not connect, if that is what `status` is about.
pub fn connect_error(status: &Status) -> Option<&ConnectError> {
    let mut error = status.source();
    while let Some(inner) = error {
        if let Some(found) = inner.downcast_ref() {
            return Some(found);
        }
        error = inner.source();
    }
    None
}

/// Connects directly or through `proxy`. If both fail, a certificate rejection (`Refused`) on the direct route is
/// reported alone.
async fn connect(
    target: &Target,
    proxy: Option<HttpProxy>,
    config: Arc<ClientConfig>,
    tcp_user_timeout: Option<Duration>,
    connect_timeout: Duration,
) -> Result<TlsStream<TcpStream>, ConnectError> {
    let route = Route { target: target.clone(), proxy: None, config, tcp_user_timeout, connect_timeout };
    let Some(proxy) = &proxy else { return route.connect().boxed().await };
    let tunnelled = Route { proxy: Some(proxy.clone()), tcp_user_timeout: None, ..route.clone() };
    let result = proxy.race(route.connect().boxed(), tunnelled.connect().boxed()).await;
    result.map_err(|errors| match errors {
        (Some(refused @ ConnectError::Refused { .. }), _) => refused,
        (direct, tunnelled) => {
            let cause = |error| match error {
                ConnectError::Tcp { source, .. } => source,
                other => io::Error::other(other),
            };
            let (direct, tunnelled) = (direct.map(cause), format!("through {proxy}: {}", cause(tunnelled)));
            let source = match direct {
                Some(direct) => io::Error::new(direct.kind(), format!("{direct}; {tunnelled}")),
                None => io::Error::other(tunnelled),
            };
            target.tcp_error(source)
        }
    })
}

/// One way to a server: directly, or through a proxy.
#[derive(Clone)]
struct Route {
    target: Target,
    proxy: Option<HttpProxy>,
    config: Arc<ClientConfig>,
    tcp_user_timeout: Option<Duration>,
    connect_timeout: Duration,
}

impl Route {
    async fn connect(self) -> Result<TlsStream<TcpStream>, ConnectError> {
        let first_hop = match &self.proxy {
            Some(proxy) => proxy.address().map_err(|error| self.target.tcp_error(error))?,
            None => self.target.clone(),
        };
        SYSTEM_RESOLVER.connect(&first_hop, move |addresses| self.clone().attempt(addresses).boxed()).await
    }

    /// Connects to one of `addresses`, which are the proxy's or else the server's. Also returns the connected address,
    /// if the handshake has verified the server's pinned identity key.
    async fn attempt(
        self,
        addresses: Vec<SocketAddr>,
    ) -> Result<(TlsStream<TcpStream>, Option<SocketAddr>), ConnectError> {
        let Self { target, proxy, config, tcp_user_timeout, connect_timeout } = self;
        let started_at = Instant::now();
        let socket = match &proxy {
            Some(proxy) => proxy.tunnel_at(addresses, &target).boxed(),
            None => dial(addresses, tcp_user_timeout).boxed(),
        };
        let timed_out = |stage| {
            let source = ConnectError::Timeout { target: target.to_string(), limit: connect_timeout };
            target.tcp_error(io::Error::new(io::ErrorKind::TimedOut, StageTimeout { stage, source }))
        };
        let socket = timeout(connect_timeout, socket).await.map_err(|_| timed_out("TCP connect"))?;
        let socket = socket.map_err(|error| target.tcp_error(error))?;
        let address = socket.peer_addr().ok().filter(|_| is_pinned(&config));
        let handshake = TlsConnector::from(config).connect(target.tls_server_name.clone(), socket);
        match timeout(connect_timeout.saturating_sub(started_at.elapsed()), handshake).await {
            Ok(Ok(stream)) => Ok((stream, address)),
            Ok(Err(source)) => Err(match certificate_rejection(&source) {
                Some(source) => ConnectError::Refused { target: target.to_string(), source },
                None => ConnectError::Tls { target: target.to_string(), source },
            }),
            Err(_elapsed) => Err(timed_out("TLS handshake")),
        }
    }
}

/// Opens a TCP connection that is closed when sent data is not acknowledged within `tcp_user_timeout`.
pub(super) async fn dial(
    addresses: Vec<SocketAddr>,
    tcp_user_timeout: Option<Duration>,
) -> io::Result<TcpStream> {
    let socket = connect_to_any(addresses).await?;
    socket.set_nodelay(true)?;
    #[cfg(target_os = "linux")]
    if let Some(tcp_user_timeout) = tcp_user_timeout {
        let millis = u32::try_from(tcp_user_timeout.as_millis()).unwrap_or(u32::MAX);
        rustix::net::sockopt::set_tcp_user_timeout(&socket, millis)?;
    }
    #[cfg(not(target_os = "linux"))]
    let _ = tcp_user_timeout;
    Ok(socket)
}

/// Connects to whichever of these addresses accepts first. They are tried in order, each as soon as the previous one
/// has failed or a short delay has passed, so that one which drops packets (such as unrouted IPv6) does not delay
/// the others.
///
/// # Errors
///
/// The last address's error if none accepts. The caller has to limit the time.
pub async fn connect_to_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut last_error = io::Error::new(io::ErrorKind::NotFound, "the host name does not resolve");
    let mut attempts = FuturesUnordered::new();
    for address in addresses {
        attempts.push(TcpStream::connect(address));
        match timeout(CONNECTION_ATTEMPT_DELAY, attempts.next()).await {
            Ok(Some(Ok(socket))) => return Ok(socket),
            Ok(Some(Err(error))) => last_error = error,
            Ok(None) | Err(_) => {}
        }
    }
    while let Some(result) = attempts.next().await {
        match result {
            Ok(socket) => return Ok(socket),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// The reason why this crate's verifier rejected the server's certificate, if that caused `error`.
fn certificate_rejection(error: &io::Error) -> Option<Arc<dyn StdError + Send + Sync>> {
    match error.get_ref()?.downcast_ref()? {
        rustls::Error::InvalidCertificate(CertificateError::Other(other)) if other.0.is::<peer::Error>() => {
            Some(Arc::clone(&other.0))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_round_trip_through_text() {
        for text in ["node-1.example:7443", "192.0.2.1:1", "[2001:db8::1]:65535", "localhost:80"] {
            assert_eq!(text.parse::<Target>().map(|target| target.to_string()).as_deref(), Ok(text));
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn dial_sets_the_tcp_user_timeout() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("bound");
        let default_socket = dial(vec![address], None).await.expect("connects");
        let limited_socket = dial(vec![address], Some(Duration::from_secs(4))).await.expect("connects");
        let user_timeout =
            |socket: &TcpStream| rustix::net::sockopt::tcp_user_timeout(socket).expect("a TCP socket");
        assert_eq!((user_timeout(&default_socket), user_timeout(&limited_socket)), (0, 4000));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn an_address_that_drops_packets_holds_up_no_other() {
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("a free port");
        let full_listener = socket.listen(0).expect("bound");
        let dropping_address = full_listener.local_addr().expect("bound");
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let open_address = listener.local_addr().expect("bound");
        // Once the first listener's accept queue is full, the kernel drops further SYNs to it.
        let mut queued_sockets = Vec::new();
        let connecting = async {
            loop {
                let socket = connect_to_any(vec![dropping_address, open_address]).await.expect("connects");
                if socket.peer_addr().expect("connected") == open_address {
                    return;
                }
                queued_sockets.push(socket);
            }
        };
        // The kernel alone would retry the first address for more than a minute.
        timeout(Duration::from_secs(60), connecting).await.expect("the second address is tried");
    }

    #[test]
    fn malformed_targets_are_refused() {
        let refused = |text: &str| text.parse::<Target>().expect_err(text);
        assert_eq!(refused("node-1"), TargetError::Form("node-1".into()));
        assert_eq!(refused("2001:db8::1:80"), TargetError::Form("2001:db8::1:80".into()));
        assert_eq!(refused("[node-1]:80"), TargetError::Form("[node-1]:80".into()));
        assert_eq!(refused("a b:80"), TargetError::Host("a b".into()));
        assert_eq!(refused(":80"), TargetError::Host(String::new()));
        assert_eq!(refused("node:0"), TargetError::Port("0".into()));
        assert_eq!(refused("node:65536"), TargetError::Port("65536".into()));
        assert_eq!(refused("user@node:80"), TargetError::Host("user@node".into()));
    }
}
