//! Admission control: which requests are served, which wait, and which are rejected with a retry delay.
//!
//! It uses fair queues instead of rate limits. A rate has to be guessed for the slowest machine, and does not help a
//! client that shares its address with a flood.
//!
//! # Specification
//!
//! A request passes four stages, each with its own [`Limits`]:
//!
//! 1. **Arrival** ([`layer`]), before the body is read: a concurrency limit for each source (an IPv4 address or an IPv6
//!    /64), one for all anonymous clients together, and a separate one for each member and operator. When anonymous
//!    clients have used up theirs, the source with the most requests makes room for one with fewer.
//! 2. **Start**, for anonymous clients only: a few requests of each source at a time. The next one starts when one of
//!    them has been parsed and queued at a later stage, and every other source has had a turn.
//! 3. **Check**, before signatures are verified: one request per core, and one client on half of the cores at most.
//! 4. **Work** on the verdict: a concurrency limit for each party, for each source, and in total.
//!
//! Requests that need a verdict or a token also pass the `concurrency_limit`, which sheds load by latency. Under
//! overload they pass it before the check, so that a rejection costs no signature verification. Those that it would
//! shed at once skip all four stages ([`load_shedding`](super::mail_requests::load_shedding)).
//!
//! All stages but the first queue requests round-robin: among sources, then among the clients of a source. Limits apply
//! per connection until its first valid signature, because anybody can put another's name on a request, and then per
//! signing key. At the second stage they always apply per connection. All recipients without a certificate whom one
//! sender names count as one client ([`ClientQuotaKey`]), because the sender may have invented them.
//!
//! Excess requests get `RESOURCE_EXHAUSTED`, `RetryInfo` and the reason `OVERLOADED` (`retry_backoff`). If a client
//! ignores the retry delay until no more of its rejections can be held back, its connection is closed. A connection
//! with a valid signature stays open, because its other requests would be lost.
//!
//! # Relies on
//!
//! [`fairpost_api::tls::Incoming`] bounds connections, and HTTP/2 the requests on each.
//!
//! # Guarantees
//!
//! Memory is bounded. A flood from one client delays another by one turn at each stage (`tests/abuse`).

pub(crate) mod concurrency_limit;
pub(crate) mod layer;
mod retry_backoff;
#[cfg(test)]
mod tests;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_api::tls::{ClientIpPrefix, ConcurrencyLimit, ConnectInfo, Connection};
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::KeyId;
use fairpost_proto::request;
use parking_lot::Mutex;
use tokio::time::sleep;
use tonic::{Request, Status};

use self::concurrency_limit::ConcurrencyWindow;
use self::layer::InFlightRequestPermit;
use self::retry_backoff::{BASE_RETRY_DELAY, RejectedClients};
use crate::config::Limits;
pub(crate) use crate::coordinator::ClientQuotaKey;
use crate::host::fair_queue::{QueueFull, QueueLimits, RequestLimits};
use crate::host::fair_semaphore::{FairPermit, FairSemaphore, spawn_blocking_with};
use crate::members::error;

/// How many rejections are remembered, and how many are held back at once.
const MAX_TRACKED_REJECTIONS: usize = 4096;
const MAX_DELAYED_REJECTIONS_PER_SOURCE: usize = 1024;
/// How long a request may wait at the start stage.
const START_TIMEOUT: Duration = Duration::from_secs(1);
/// How many requests of one source are parsed at a time. With only one, each request of a source would wait for the
/// scheduler of a busy host.
const MAX_STARTING_PER_SOURCE: usize = 32;
/// How often a stopping node checks whether all requests have finished.
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Limits the queued work for other members, such as chunks of signature shares.
const MEMBER_WORK_LIMITS: RequestLimits = RequestLimits { max_active: usize::MAX, capacity: 4096 };

/// Identifies a client within one source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum ClientId {
    /// An unauthenticated client, identified by its connection's number.
    Connection(u64),
    /// A party whose request has been verified.
    Party(ClientQuotaKey),
}

#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) source: ClientIpPrefix,
    connection: Option<Arc<Connection>>,
    in_flight_permit: Option<InFlightRequestPermit>,
}

impl Client {
    pub(crate) fn from_request<T>(request: &Request<T>) -> Self {
        let in_flight_permit = request.extensions().get().cloned();
        let Some(info) = request.extensions().get::<ConnectInfo>() else {
            return Self {
                source: IpAddr::V4(Ipv4Addr::UNSPECIFIED).into(),
                connection: None,
                in_flight_permit,
            };
        };
        Self::from_connection(info, in_flight_permit)
    }

    fn from_connection(info: &ConnectInfo, in_flight_permit: Option<InFlightRequestPermit>) -> Self {
        let connection = Some(Arc::clone(&info.connection));
        Self { source: info.remote_addr.ip().into(), connection, in_flight_permit }
    }

    /// Identifies the client by the request's claimed signer, if that key has already made a valid signature on this
    /// connection, and otherwise by the connection.
    fn identify(&self, signed_request: &[u8]) -> ClientId {
        let Some(connection) = &self.connection else { return ClientId::Connection(u64::MAX) };
        // Parsing costs time too, so it is skipped on a connection that has never sent a valid signature.
        let claimed_key = connection.has_proven_any().then(|| claimed_signer(signed_request)).flatten();
        let proven_key = claimed_key.filter(|key| connection.has_proven(key));
        proven_key.map_or(ClientId::Connection(connection.number()), |key| {
            ClientId::Party(ClientQuotaKey::Certified(key))
        })
    }
}

/// The key that a request claims to be signed by.
fn claimed_signer(signed_request: &[u8]) -> Option<KeyId> {
    Signed::<request::Request>::parse(signed_request).ok().map(|request| request.signer().leaf_key().key_id())
}

/// A permit for the start stage. Dropping it lets the source's next request start.
pub(crate) type ParsePermit = FairPermit<ClientIpPrefix, u64>;

/// A permit for the work stage, released on drop.
pub(crate) type WorkPermit = FairPermit<ClientIpPrefix, ClientId>;

pub(crate) struct Admission {
    pub(crate) window: ConcurrencyWindow,
    /// The start stage, whose clients are connections.
    start_queue: FairSemaphore<ClientIpPrefix, u64>,
    check_queue: FairSemaphore<ClientIpPrefix, ClientId>,
    work_queue: FairSemaphore<ClientIpPrefix, ClientId>,
    member_queue: FairSemaphore<u16, ()>,
    rejected_clients: Mutex<RejectedClients<ClientIpPrefix, Option<ClientId>>>,
    delayed_rejections: Arc<ConcurrencyLimit<ClientIpPrefix>>,
    clock: fn() -> Instant,
}

impl Admission {
    pub(crate) fn new(limits: &Limits) -> Arc<Self> {
        Self::with_clock(limits, Instant::now)
    }

    /// Like [`Self::new`], with the clock that decides whether a client has ignored its retry delay.
    fn with_clock(limits: &Limits, clock: fn() -> Instant) -> Arc<Self> {
        let cores = crate::host::cores::count();
        let (max_total, max_per_source, max_per_party) =
            (limits.concurrent_requests, limits.requests_per_source, limits.requests_per_party);
        let request_limits =
            |max_active: usize, capacity| RequestLimits { max_active: max_active.max(1), capacity };
        // The start queue holds as many requests as the arrival stage lets through.
        let start_limits = QueueLimits {
            lane: request_limits(MAX_STARTING_PER_SOURCE, limits.requests_per_connection as usize),
            group: request_limits(MAX_STARTING_PER_SOURCE, max_per_source.saturating_mul(2)),
            total: request_limits(usize::MAX, max_total.saturating_mul(2)),
        };
        let check_limits = QueueLimits {
            lane: request_limits(cores / 2, max_per_party),
            group: request_limits(cores, max_per_source),
            total: request_limits(cores, max_total),
        };
        let work_limits = QueueLimits {
            lane: request_limits(limits.working_per_party, max_per_party),
            group: request_limits(max_per_source, max_per_source),
            total: request_limits(max_total, max_total),
        };
        let member_limits = QueueLimits {
            lane: RequestLimits { max_active: cores, ..MEMBER_WORK_LIMITS },
            group: MEMBER_WORK_LIMITS,
            total: request_limits(cores, MEMBER_WORK_LIMITS.capacity),
        };
        Arc::new(Self {
            window: ConcurrencyWindow::new(max_total),
            start_queue: FairSemaphore::new(start_limits),
            check_queue: FairSemaphore::new(check_limits),
            work_queue: FairSemaphore::new(work_limits),
            member_queue: FairSemaphore::new(member_limits),
            rejected_clients: Mutex::new(RejectedClients::new(MAX_TRACKED_REJECTIONS)),
            delayed_rejections: ConcurrencyLimit::new(
                MAX_DELAYED_REJECTIONS_PER_SOURCE,
                MAX_TRACKED_REJECTIONS,
            ),
            clock,
        })
    }

    /// Waits until an anonymous request may start.
    pub(crate) async fn acquire_parse_permit(&self, client: &Client) -> Result<ParsePermit, Status> {
        let connection = client.connection.as_ref().map_or(u64::MAX, |connection| connection.number());
        let permit = tokio::time::timeout(START_TIMEOUT, self.start_queue.acquire(client.source, connection));
        match permit.await.unwrap_or(Err(QueueFull::Group)) {
            Ok(permit) => Ok(permit),
            Err(queue_full) => {
                Err(self.reject(client, Some(ClientId::Connection(connection)), queue_full).await)
            }
        }
    }

    /// Runs `check`, which verifies `signed_request` and the messages sent with it, once the fair queue admits the
    /// client.
    pub(crate) async fn run_check<T: Send + 'static>(
        &self,
        client: &Client,
        signed_request: &[u8],
        check: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let client_id = client.identify(signed_request);
        let permit = match self.check_queue.acquire(client.source, client_id).await {
            Ok(permit) => permit,
            Err(queue_full) => return Err(self.reject(client, Some(client_id), queue_full).await),
        };
        spawn_blocking_with(permit, check)
            .await
            .map_err(|_| error::unavailable("the server is shutting down; try another server"))?
    }

    /// Waits for a work permit for the party `client_id`, whose request `client` has sent. The request must already be
    /// verified.
    pub(crate) async fn acquire_work_permit(
        &self,
        client: &Client,
        client_id: ClientId,
    ) -> Result<WorkPermit, Status> {
        if let (Some(connection), ClientId::Party(ClientQuotaKey::Certified(key))) =
            (&client.connection, client_id)
        {
            connection.prove(key);
        }
        match self.work_queue.acquire(client.source, client_id).await {
            Ok(permit) => Ok(permit),
            Err(queue_full) => Err(self.reject(client, Some(client_id), queue_full).await),
        }
    }

    /// Runs slow `work` for a member, such as signing, on a background thread once the fair queue admits the member.
    pub(crate) async fn run_for_member<T: Send + 'static>(
        &self,
        member: u16,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let permit = self.member_queue.acquire(member, ()).await;
        let permit = permit.map_err(|_| {
            error::overloaded(
                "too many concurrent requests for signature shares, votes and checks",
                BASE_RETRY_DELAY,
            )
        })?;
        spawn_blocking_with(permit, work)
            .await
            .map_err(|_| error::unavailable("the server is shutting down; try another server"))
    }

    /// Rejects a request whose queue is full: immediately, or, if the client ignored its retry delay, after that delay.
    async fn reject(&self, client: &Client, client_id: Option<ClientId>, queue_full: QueueFull) -> Status {
        // A rejection that is held back must not occupy an in-flight slot.
        if let Some(in_flight_permit) = &client.in_flight_permit {
            in_flight_permit.release();
        }
        let reason = match (queue_full, client_id) {
            (QueueFull::Lane, Some(ClientId::Party(ClientQuotaKey::Certified(_)))) => {
                "too many concurrent requests for this signing key"
            }
            (QueueFull::Lane, Some(ClientId::Party(ClientQuotaKey::NamedBy(_)))) => {
                "too many concurrent requests from recipients of one sender who have no X.509 certificate"
            }
            (QueueFull::Lane, _) => "too many concurrent requests on this connection",
            (QueueFull::Group, _) => "too many concurrent requests from this address",
            (QueueFull::All, _) => "too many concurrent requests",
        };
        self.overload_error(client, client_id, reason).await
    }

    /// Returns the overload error, after holding it back if the client ignored its retry delay.
    pub(crate) async fn overload_error(
        &self,
        client: &Client,
        client_id: Option<ClientId>,
        reason: &str,
    ) -> Status {
        let delays = self.rejected_clients.lock().record_rejection(client.source, client_id, (self.clock)());
        if !delays.response_delay.is_zero() {
            match (self.delayed_rejections.take(client.source), &client.connection) {
                (Some(_permit), _) => tokio::time::sleep(delays.response_delay).await,
                (None, Some(connection)) if !connection.has_proven_any() => connection.cut(),
                (None, _) => {}
            }
        }
        error::overloaded(reason, delays.retry_delay)
    }

    /// Waits until no party's request is queued or in progress.
    pub(crate) async fn wait_until_idle(&self) {
        // A request between two stages is counted in neither, so a single poll could miss it.
        let mut idle_polls = 0;
        while idle_polls < 2 {
            sleep(IDLE_POLL_INTERVAL).await;
            idle_polls = if self.in_flight_count() == 0 { idle_polls + 1 } else { 0 };
        }
    }

    /// The number of parties' requests that are queued or in progress.
    pub(crate) fn in_flight_count(&self) -> usize {
        [self.start_queue.depth(), self.window.depth(), self.check_queue.depth(), self.work_queue.depth()]
            .iter()
            .map(|(queued, active)| queued + active)
            .sum()
    }

    /// The numbers of queued and of admitted requests at each stage.
    pub(crate) fn depths(&self) -> [(&'static str, (usize, usize)); 6] {
        [
            ("begins", self.start_queue.depth()),
            ("window", self.window.depth()),
            ("checks", self.check_queue.depth()),
            ("work", self.work_queue.depth()),
            ("shares", self.member_queue.depth()),
            ("refusals", (self.delayed_rejections.taken(), 0)),
        ]
    }
}
