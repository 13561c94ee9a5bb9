//! The server side: accepts connections on a listening socket, and yields TLS streams for tonic.

use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use arc_swap::ArcSwap;
use fairpost_proto::ids::KeyId;
use futures::Stream;
use futures::stream::{self, BoxStream, StreamExt as _};
use rustls::ServerConfig;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, Sleep, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tonic::transport::server::Connected;

use super::concurrency::{ClientIpPrefix, ConcurrencyLimit, ConnectionCounts, ConnectionSlot};
use super::connection::Connection;
use super::log_throttle::LogThrottle;
use super::peer::{Error, PeerCertificate};
use super::proxy_protocol::{self, TrustedProxies};
use super::task_yielding_reader::TaskYieldingReader;

/// The delay after `accept` has run out of file descriptors or memory. No event signals that they are available again.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// How many bytes of an unknown client's connection are read before its task yields.
const READ_BUDGET_BYTES: usize = 8 * 1024;
/// How long, in milliseconds, a peer may accept none of the data sent to it. The kernel enforces this, because a ping
/// can't detect it when nothing can be sent.
#[cfg(target_os = "linux")]
const TCP_USER_TIMEOUT_MILLIS: u32 = 30_000;

/// Limits on the resources that unknown clients can occupy on a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IncomingOptions {
    /// How long a handshake may take. Default: 5 s.
    pub handshake_timeout: Duration,
    /// How many handshakes may be in progress; at least 1. Beyond that, the oldest one of the busiest source is
    /// aborted, so a flood of silent connections hurts its sender more than an honest client, which finishes in a round
    /// trip or two. Default: 512.
    pub max_handshakes: usize,
    /// How many of them may come from one [`ClientIpPrefix`]. Beyond that, the oldest one of that source is aborted.
    /// Default: 64.
    pub max_handshakes_per_source: usize,
    /// How many connections of unknown clients may be open. Any more are closed right after their handshake. Default:
    /// 4,096.
    pub max_connections: usize,
    /// How many of them may come from one [`ClientIpPrefix`]. Default: 128.
    pub max_connections_per_source: usize,
    /// How many connections each peer that [`IsKnownPeer`] accepts may have open. They do not count against the other
    /// connection limits. Default: 64.
    pub max_connections_per_known: usize,
    /// How long an unknown client may take from the handshake to its first request. Default: 10 s.
    pub first_request: Duration,
    /// How long an unknown client's connection may stay idle after its last request. Default: 5 min.
    pub idle: Duration,
}

impl Default for IncomingOptions {
    fn default() -> Self {
        Self {
            handshake_timeout: Duration::from_secs(5),
            max_handshakes: 512,
            max_handshakes_per_source: 64,
            max_connections: 4096,
            max_connections_per_source: 128,
            max_connections_per_known: 64,
            first_request: Duration::from_secs(10),
            idle: Duration::from_secs(300),
        }
    }
}

/// Decides whether a certificate belongs to a member or an operator, whom unknown clients must not be able to crowd
/// out.
pub type IsKnownPeer = Arc<dyn Fn(&PeerCertificate) -> bool + Send + Sync>;

/// Information about the client. A service gets it with `request.extensions().get::<ConnectInfo>()`.
#[derive(Clone, Debug)]
pub struct ConnectInfo {
    /// The address that the connection comes from, or that a trusted proxy reports.
    pub remote_addr: SocketAddr,
    /// The client's certificate, if it presented one. The client holds its TLS key, but the caller must still check
    /// that the identity in the binding is known and has signed it: [`PeerCertificate::speaks_for`].
    pub peer: Option<Arc<PeerCertificate>>,
    /// The server's state for the connection.
    pub connection: Arc<Connection>,
}

/// Connections with a finished handshake, for tonic's `serve_with_incoming_shutdown`.
///
/// The configuration is read again for each connection, so that storing another one in the `ArcSwap` changes the
/// certificate without a restart. An error on one connection closes that connection, and is logged at debug level; this
/// stream never ends and yields no error. Dropping it closes the listener and all unfinished handshakes.
pub struct Incoming {
    streams: Pin<Box<dyn Stream<Item = TlsStream> + Send>>,
    connections: ConnectionCounts,
}

impl Incoming {
    /// Accepts connections from `listener`, and reserves no connection slots for known peers, unlike [`Self::knowing`].
    pub fn new(listener: TcpListener, config: Arc<ArcSwap<ServerConfig>>, options: IncomingOptions) -> Self {
        Self::knowing(listener, config, options, Arc::new(|_| false))
    }

    /// Accepts connections from `listener`. Peers that `is_known_peer` recognizes have reserved connection slots.
    pub fn knowing(
        listener: TcpListener,
        config: Arc<ArcSwap<ServerConfig>>,
        options: IncomingOptions,
        is_known_peer: IsKnownPeer,
    ) -> Self {
        Self::of_listeners(stream::iter([listener]), config, options, is_known_peer)
    }

    /// Accepts connections from several listeners, which may be added while it runs. Peers that `is_known_peer`
    /// recognizes have reserved connection slots.
    pub(crate) fn of_listeners(
        listeners: impl Stream<Item = TcpListener> + Send + 'static,
        config: Arc<ArcSwap<ServerConfig>>,
        options: IncomingOptions,
        is_known_peer: IsKnownPeer,
    ) -> Self {
        Self::behind_proxies(listeners, config, options, is_known_peer, TrustedProxies::default())
    }

    /// Like `of_listeners`, and accepts the PROXY protocol from `proxies`. All limits then apply to the
    /// clients' addresses.
    pub fn behind_proxies(
        listeners: impl Stream<Item = TcpListener> + Send + 'static,
        config: Arc<ArcSwap<ServerConfig>>,
        options: IncomingOptions,
        is_known_peer: IsKnownPeer,
        proxies: TrustedProxies,
    ) -> Self {
        let connections = ConnectionCounts {
            unknown_clients: ConcurrencyLimit::new(
                options.max_connections_per_source,
                options.max_connections,
            ),
            known_peers: ConcurrencyLimit::new(options.max_connections_per_known, usize::MAX),
            handshakes_in_progress: Arc::default(),
            refused_connections: Arc::default(),
        };
        let sockets = listeners.flat_map_unordered(None, |listener| {
            stream::poll_fn(move |context| listener.poll_accept(context).map(Some))
        });
        let acceptor = Acceptor {
            sockets: sockets.boxed(),
            config,
            admission: Admission {
                options,
                is_known_peer,
                connections: connections.clone(),
                warning_throttles: Arc::default(),
            },
            proxies,
            handshakes: JoinSet::new(),
            unfinished_handshakes: VecDeque::new(),
        };
        let streams = stream::unfold(acceptor, |mut acceptor| async move {
            let stream = acceptor.next().await;
            Some((stream, acceptor))
        });
        Self { streams: Box::pin(streams), connections }
    }

    /// A handle to the live connection counters.
    pub fn connections(&self) -> ConnectionCounts {
        self.connections.clone()
    }
}

impl Stream for Incoming {
    type Item = io::Result<TlsStream>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.streams.poll_next_unpin(context).map(|next| next.map(Ok))
    }
}

struct Acceptor {
    sockets: BoxStream<'static, io::Result<(TcpStream, SocketAddr)>>,
    config: Arc<ArcSwap<ServerConfig>>,
    admission: Admission,
    proxies: TrustedProxies,
    /// Each handshake has its own task, so that none waits for another.
    handshakes: JoinSet<Option<HandshakeProgress>>,
    /// The handshakes in progress, oldest first. Finished ones are removed lazily.
    unfinished_handshakes: VecDeque<(ClientIpPrefix, AbortHandle)>,
}

/// How far a new connection has come.
enum HandshakeProgress {
    /// A trusted proxy has named the client, and TLS is next.
    ProxyHeaderRead {
        socket: TcpStream,
        client: SocketAddr,
    },
    Ready(Box<TlsStream>),
}

#[derive(Default)]
struct Warnings {
    connection_limit: LogThrottle,
    proxy_header: LogThrottle,
}

/// Enforces the connection limits.
#[derive(Clone)]
struct Admission {
    options: IncomingOptions,
    is_known_peer: IsKnownPeer,
    connections: ConnectionCounts,
    warning_throttles: Arc<Warnings>,
}

impl Admission {
    fn acquire_slot(&self, source: ClientIpPrefix, peer: Option<&PeerCertificate>) -> Option<ConnectionSlot> {
        let known_key: Option<KeyId> =
            peer.filter(|peer| (self.is_known_peer)(peer)).map(PeerCertificate::identity_key_id);
        let slot = match known_key {
            Some(key) => self.connections.known_peers.take(key).map(ConnectionSlot::Known),
            None => self.connections.unknown_clients.take(source).map(ConnectionSlot::Unknown),
        };
        if slot.is_none() {
            self.connections.refused_connections.fetch_add(1, Ordering::Relaxed);
            if known_key.is_none() && self.warning_throttles.connection_limit.should_log() {
                tracing::warn!(
                    "refusing connections: limits.connections_per_source or limits.connections is reached. A load \
                     balancer counts as one source, unless it sends the PROXY protocol and is in proxy_protocol_from"
                );
            }
        }
        slot
    }
}

impl Acceptor {
    async fn next(&mut self) -> TlsStream {
        loop {
            tokio::select! {
                Some(handshake) = self.handshakes.join_next() => match handshake {
                    Ok(Some(HandshakeProgress::Ready(stream))) => return *stream,
                    Ok(Some(HandshakeProgress::ProxyHeaderRead { socket, client })) => {
                        self.start_handshake(socket, client);
                    }
                    Ok(None) | Err(_) => {}
                },
                Some(accepted) = self.sockets.next() => match accepted {
                    Ok((socket, proxy)) if self.proxies.contains(proxy.ip()) => {
                        self.read_proxy_header(socket, proxy)
                    }
                    Ok((socket, remote_addr)) => self.start_handshake(socket, remote_addr),
                    Err(error) if is_connection_error(&error) => {}
                    Err(error) => {
                        tracing::warn!(%error, "can't accept connections");
                        sleep(ACCEPT_RETRY_DELAY).await;
                    }
                },
            }
        }
    }

    /// Reads the client's address from a trusted proxy. A proxy serves many clients, so no limit per source applies
    /// yet.
    fn read_proxy_header(&mut self, mut socket: TcpStream, proxy: SocketAddr) {
        let warnings = Arc::clone(&self.admission.warning_throttles);
        self.spawn(proxy, usize::MAX, async move {
            let client = proxy_protocol::read_client_address(&mut socket).await.inspect_err(|error| {
                if error.kind() == io::ErrorKind::InvalidData && warnings.proxy_header.should_log() {
                    tracing::warn!(%proxy, %error, "refusing a load balancer's connection");
                }
            })?;
            Ok(HandshakeProgress::ProxyHeaderRead { socket, client: client.unwrap_or(proxy) })
        });
    }

    fn start_handshake(&mut self, socket: TcpStream, remote_addr: SocketAddr) {
        let (config, admission) = (self.config.load_full(), self.admission.clone());
        self.spawn(remote_addr, admission.options.max_handshakes_per_source, async move {
            let stream = accept_tls(socket, remote_addr, config, admission).await?;
            Ok(HandshakeProgress::Ready(Box::new(stream)))
        });
    }

    /// Runs a step of a new connection within the limits for handshakes.
    fn spawn(
        &mut self,
        remote_addr: SocketAddr,
        max_per_source: usize,
        step: impl Future<Output = io::Result<HandshakeProgress>> + Send + 'static,
    ) {
        let source = ClientIpPrefix::from(remote_addr.ip());
        self.evict_handshake_if_full(source, max_per_source);
        let limit = self.admission.options.handshake_timeout;
        let guard = HandshakeGuard::new(&self.admission.connections);
        let handshake = self.handshakes.spawn(async move {
            let _guard = guard;
            match timeout(limit, step).await {
                Ok(Ok(progress)) => Some(progress),
                Ok(Err(error)) => {
                    tracing::debug!(%remote_addr, %error, "TLS handshake failed");
                    None
                }
                Err(_elapsed) => {
                    tracing::debug!(%remote_addr, ?limit, "TLS handshake timed out");
                    None
                }
            }
        });
        self.unfinished_handshakes.push_back((source, handshake));
    }

    /// Ends the oldest handshake of the source, or of the busiest source, if there are too many.
    ///
    /// A client's identity is known only after its handshake, so rejecting new connections would lock out members too.
    fn evict_handshake_if_full(&mut self, source: ClientIpPrefix, max_per_source: usize) {
        let (max_per_source, max_total) =
            (max_per_source.max(1), self.admission.options.max_handshakes.max(1));
        if self.unfinished_handshakes.len() < max_per_source.min(max_total) {
            return;
        }
        self.unfinished_handshakes.retain(|(_, handshake)| !handshake.is_finished());
        let mut counts: HashMap<ClientIpPrefix, usize> = HashMap::new();
        for (prefix, _) in &self.unfinished_handshakes {
            *counts.entry(*prefix).or_default() += 1;
        }
        let offender = if counts.get(&source).is_some_and(|count| *count >= max_per_source) {
            Some(source)
        } else if self.unfinished_handshakes.len() >= max_total {
            counts.into_iter().max_by_key(|(_, count)| *count).map(|(busiest, _)| busiest)
        } else {
            None
        };
        let oldest = offender.and_then(|offender| {
            self.unfinished_handshakes.iter().position(|(prefix, _)| *prefix == offender)
        });
        if let Some((source, oldest)) = oldest.and_then(|index| self.unfinished_handshakes.remove(index)) {
            tracing::debug!(%source, "too many TLS handshakes in progress, dropping the oldest");
            self.admission.connections.refused_connections.fetch_add(1, Ordering::Relaxed);
            oldest.abort();
        }
    }
}

/// Counts a handshake while it is in progress.
struct HandshakeGuard(Arc<AtomicU64>);

impl HandshakeGuard {
    fn new(connections: &ConnectionCounts) -> Self {
        connections.handshakes_in_progress.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(&connections.handshakes_in_progress))
    }
}

impl Drop for HandshakeGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

async fn accept_tls(
    socket: TcpStream,
    remote_addr: SocketAddr,
    config: Arc<ServerConfig>,
    admission: Admission,
) -> io::Result<TlsStream> {
    socket.set_nodelay(true)?;
    let port = socket.local_addr()?.port();
    #[cfg(target_os = "linux")]
    rustix::net::sockopt::set_tcp_user_timeout(&socket, TCP_USER_TIMEOUT_MILLIS)?;
    if proxy_protocol::has_header(&socket).await? && admission.warning_throttles.proxy_header.should_log() {
        tracing::warn!(%remote_addr, "refusing the PROXY protocol from an address that is not in proxy_protocol_from");
    }
    let stream = TlsAcceptor::from(config).accept(socket).await?;
    let client_certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let peer = client_certificate
        .map(|certificate| PeerCertificate::from_der(certificate).map(Arc::new))
        .transpose()
        .map_err(|error: Error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    let slot = admission.acquire_slot(remote_addr.ip().into(), peer.as_deref());
    let slot = slot.ok_or_else(|| io::Error::other("too many open connections, closing this one"))?;
    let options = admission.options;
    let idle_timer = matches!(slot, ConnectionSlot::Unknown(_)).then(|| IdleTimer {
        first_request_timeout: options.first_request,
        idle_timeout: options.idle,
        next_check: Box::pin(sleep(options.first_request)),
    });
    let info = ConnectInfo { remote_addr, peer, connection: Connection::accepted_at_port(port) };
    let stream =
        TaskYieldingReader::new(stream, if idle_timer.is_some() { READ_BUDGET_BYTES } else { usize::MAX });
    Ok(TlsStream { stream, info, idle_timer, _slot: slot })
}

/// Times out a connection that has no request in progress.
struct IdleTimer {
    first_request_timeout: Duration,
    idle_timeout: Duration,
    next_check: Pin<Box<Sleep>>,
}

impl IdleTimer {
    /// Ready once the connection has been idle for too long.
    fn poll(&mut self, connection: &Connection, context: &mut Context<'_>) -> Poll<()> {
        while self.next_check.as_mut().poll(context).is_ready() {
            match connection.remaining_idle_time(self.first_request_timeout, self.idle_timeout) {
                Some(remaining) => self.next_check.as_mut().reset(Instant::now() + remaining),
                None => return Poll::Ready(()),
            }
        }
        Poll::Pending
    }
}

/// Whether an `accept` error concerns one connection only, and not the listener.
fn is_connection_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted, TimedOut};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset | Interrupted | TimedOut)
}

/// A connection with a finished handshake.
pub struct TlsStream {
    stream: TaskYieldingReader<tokio_rustls::server::TlsStream<TcpStream>>,
    info: ConnectInfo,
    /// `None` for known peers, which may stay idle. Pings detect when they are gone.
    idle_timer: Option<IdleTimer>,
    /// Counts against the connection limits until it is dropped.
    _slot: ConnectionSlot,
}

impl TlsStream {
    /// Fails if the connection is marked to be closed, or has timed out. Writes check this too, because a task that is
    /// blocked on a write does not read.
    fn check_open(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let Self { idle_timer, info, .. } = self;
        if info.connection.poll_cut(context).is_ready() {
            tracing::debug!(remote_addr = %info.remote_addr, "closing a connection that exceeded a limit");
            return Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "the connection exceeded one of the server's limits",
            ));
        }
        if idle_timer.as_mut().is_some_and(|idle_timer| idle_timer.poll(&info.connection, context).is_ready())
        {
            tracing::debug!(remote_addr = %info.remote_addr, "closing a connection that sent no request");
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "no request arrived on the connection in time",
            ));
        }
        Ok(())
    }
}

impl Connected for TlsStream {
    type ConnectInfo = ConnectInfo;

    fn connect_info(&self) -> ConnectInfo {
        self.info.clone()
    }
}

impl AsyncRead for TlsStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for TlsStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::is_connection_error;

    #[test]
    fn exhausted_resources_are_no_connection_error() {
        for errno in [Errno::CONNABORTED, Errno::CONNRESET, Errno::INTR, Errno::TIMEDOUT] {
            assert!(is_connection_error(&errno.into()), "{errno}");
        }
        for errno in [Errno::MFILE, Errno::NOBUFS] {
            assert!(!is_connection_error(&errno.into()), "{errno}");
        }
    }
}
