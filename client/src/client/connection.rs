//! A channel to one server that replaces its connection when that falls silent, as after a firewall has forgotten it.
//!
//! A slow call proves nothing, since the server may be waiting for a quorum. So when no response has come for a fifth
//! of an attempt, a waiting call sends a probe. If that is slow too, it sends another over a new connection, which
//! takes over only if it answers first. New connections are tried one at a time, with exponential backoff. Calls in
//! flight keep the old connection. Tested here, and by `forgotten_connections_cost_less_than_an_attempt`.

use std::convert::Infallible;
use std::error::Error as _;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use fairpost_api::v1::GetNodeRequest;
use fairpost_api::v1::cluster_client::ClusterClient;
use futures::future::{BoxFuture, poll_fn};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::{Channel, Error};

/// The backoff grows to 2⁴ probe delays, which by default is as long as the keepalive takes to end a connection.
const MAX_BACKOFF_EXPONENT: u32 = 4;

/// Clones share the connection.
#[derive(Clone)]
pub(super) struct Connection(Arc<Shared>);

struct Shared {
    new_channel: Box<dyn Fn() -> Channel + Send + Sync>,
    channel: watch::Sender<Channel>,
    /// How long the connection may be silent before it is probed.
    probe_delay: Duration,
    /// Lets one call at a time probe.
    probe_lock: tokio::sync::Mutex<()>,
    activity: Mutex<Activity>,
}

struct Activity {
    last_response_at: Instant,
    /// How many new connections were tried since a call last got a response.
    redial_count: u32,
    next_redial_at: Instant,
}

impl Activity {
    const fn after_response(now: Instant) -> Self {
        Self { last_response_at: now, redial_count: 0, next_redial_at: now }
    }

    fn record_redial(&mut self, now: Instant, probe_delay: Duration) {
        self.redial_count = MAX_BACKOFF_EXPONENT.min(self.redial_count + 1);
        self.next_redial_at = now + probe_delay * (1 << self.redial_count);
    }
}

impl Connection {
    pub(super) fn new(
        attempt_timeout: Duration,
        new_channel: impl Fn() -> Channel + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(Shared {
            channel: watch::Sender::new(new_channel()),
            new_channel: Box::new(new_channel),
            probe_delay: attempt_timeout / 5,
            probe_lock: tokio::sync::Mutex::default(),
            activity: Mutex::new(Activity::after_response(Instant::now())),
        }))
    }

    /// Completes when the connection that is current now has been replaced.
    pub(super) fn wait_until_replaced(&self) -> impl Future<Output = ()> + use<> {
        let mut channel = self.0.channel.subscribe();
        async move { _ = channel.changed().await }
    }
}

impl Shared {
    fn activity(&self) -> MutexGuard<'_, Activity> {
        self.activity.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs beside each call, so that a dropped call leaves no task.
    async fn replace_when_silent(&self) -> Infallible {
        loop {
            sleep(self.probe_delay).await;
            let _probing = self.probe_lock.lock().await;
            if self.activity().last_response_at.elapsed() < self.probe_delay {
                continue;
            }
            let current = self.channel.borrow().clone();
            tokio::select! {
                biased;
                // A channel whose probe has failed reconnects by itself.
                _ = answers_probe(current) => {}
                replacement = self.redial() => {
                    tracing::debug!("replacing a silent connection");
                    self.channel.send_replace(replacement);
                }
            }
            self.activity().last_response_at = Instant::now();
        }
    }

    /// Returns a new channel over which the server has answered.
    async fn redial(&self) -> Channel {
        sleep(self.probe_delay / 2).await;
        loop {
            let next_redial_at = self.activity().next_redial_at;
            sleep_until(next_redial_at).await;
            self.activity().record_redial(Instant::now(), self.probe_delay);
            let channel = (self.new_channel)();
            if answers_probe(channel.clone()).await {
                return channel;
            }
        }
    }
}

async fn answers_probe(channel: Channel) -> bool {
    let response = Box::pin(ClusterClient::new(channel).get_node(GetNodeRequest {})).await;
    // An error that the server has sent has no source.
    response.err().is_none_or(|status| status.source().is_none())
}

impl Service<http::Request<Body>> for Connection {
    type Response = http::Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Self::Response, Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let shared = Arc::clone(&self.0);
        let mut channel = shared.channel.borrow().clone();
        let call = async move {
            poll_fn(|context| channel.poll_ready(context)).await?;
            channel.call(request).await
        };
        Box::pin(async move {
            let response = tokio::select! {
                biased;
                response = call => response?,
                never = shared.replace_when_silent() => match never {},
            };
            *shared.activity() = Activity::after_response(Instant::now());
            Ok(response)
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use futures::future::join_all;
    use tokio::sync::mpsc;
    use tokio::time::timeout;
    use tonic::transport::server::TcpIncoming;
    use tonic::transport::{Endpoint, Server};
    use tonic_health::pb::HealthCheckRequest;
    use tonic_health::pb::health_client::HealthClient;

    use super::*;

    const PROBE_DELAY: Duration = Duration::from_millis(10);
    const HANG_TIMEOUT: Duration = Duration::from_secs(60);

    /// A port that accepts connections, and is silent until it is served.
    fn listen() -> (TcpIncoming, Endpoint) {
        let port = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let endpoint = Endpoint::from_shared(format!("http://{}", port.local_addr().unwrap())).unwrap();
        (port, endpoint)
    }

    fn serve(port: TcpIncoming) {
        let (_, health) = tonic_health::server::health_reporter();
        tokio::spawn(Server::builder().add_service(health).serve_with_incoming(port));
    }

    /// A connection to `first` whose replacements go to `later`, and the times at which those are dialled.
    fn connect(first: Endpoint, later: Endpoint) -> (Connection, mpsc::UnboundedReceiver<Instant>) {
        let (sender, redials) = mpsc::unbounded_channel();
        let first = Mutex::new(Some(first));
        let connection = Connection::new(5 * PROBE_DELAY, move || {
            let endpoint = first.lock().unwrap().take().unwrap_or_else(|| {
                sender.send(Instant::now()).unwrap();
                later.clone()
            });
            endpoint.connect_lazy()
        });
        (connection, redials)
    }

    async fn call(connection: Connection) {
        let mut client = HealthClient::new(connection);
        timeout(HANG_TIMEOUT, client.check(HealthCheckRequest::default()))
            .await
            .expect("the health check ends")
            .unwrap();
    }

    #[tokio::test]
    async fn a_replaced_connection_finishes_its_calls() {
        let [(silent_port, first), (working_port, later)] = [listen(), listen()];
        serve(working_port);
        let (connection, _redials) = connect(first, later);
        let replaced = connection.wait_until_replaced();
        let first_call = tokio::spawn(call(connection.clone()));
        timeout(HANG_TIMEOUT, replaced).await.expect("the connection is replaced");
        call(connection).await;
        assert!(!first_call.is_finished());
        serve(silent_port);
        first_call.await.unwrap();
    }

    #[tokio::test]
    async fn failed_redials_back_off_and_replace_nothing() {
        let (_silent_port, first) = listen();
        // Nothing can listen on port 0.
        let (connection, mut redials) = connect(first, Endpoint::from_static("http://127.0.0.1:0"));
        let replaced = connection.wait_until_replaced();
        let started_at = Instant::now();
        tokio::spawn(join_all((0..20).map(|_| call(connection.clone()))));
        for delays in [1, 3, 7, 15, 31] {
            let dialled_at = timeout(HANG_TIMEOUT, redials.recv()).await.expect("a redial").unwrap();
            assert!(dialled_at - started_at >= delays * PROBE_DELAY, "{delays}");
        }
        assert!(replaced.now_or_never().is_none());
    }
}
