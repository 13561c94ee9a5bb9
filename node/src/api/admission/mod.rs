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
pub mod layer;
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
use self::retry_backoff::{RETRY, RejectedClients};
use super::error;
use crate::config::Limits;
pub use crate::coordinator::ClientQuotaKey;
use crate::host::fair_queue::{QueueFull, QueueLimits, RequestLimits};
use crate::host::fair_semaphore::{FairPermit, FairSemaphore, off_thread};

/// How many refusals are remembered, and how many are held back at once.
const REFUSALS: usize = 4096;
/// How many of those that are held back may be of one source.
const REFUSALS_PER_SOURCE: usize = 1024;
/// How long a request may wait until it begins.
const BEGIN: Duration = Duration::from_secs(1);
/// How many requests of one source begin at a time. One at a time, each would wait for the scheduler of a busy host.
const BEGINNING: usize = 32;
/// How often a node that stops looks whether it has finished.
const LOOK: Duration = Duration::from_millis(20);
/// Members sign shares for each other: how many chunks of them may wait.
const SHARES: RequestLimits = RequestLimits { working: usize::MAX, held: 4096 };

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
    arrival: Option<InFlightRequestPermit>,
}

impl Client {
    pub(crate) fn of<T>(request: &Request<T>) -> Self {
        let arrival = request.extensions().get().cloned();
        let Some(info) = request.extensions().get::<ConnectInfo>() else {
            return Self { source: IpAddr::V4(Ipv4Addr::UNSPECIFIED).into(), connection: None, arrival };
        };
        Self::from(info, arrival)
    }

    fn from(info: &ConnectInfo, arrival: Option<InFlightRequestPermit>) -> Self {
        let connection = Some(Arc::clone(&info.connection));
        Self { source: info.remote_addr.ip().into(), connection, arrival }
    }

    /// Who it is as far as is proven, going by what the request claims.
    fn claims(&self, signed: &[u8]) -> ClientId {
        let Some(connection) = &self.connection else { return ClientId::Connection(u64::MAX) };
        // Parsing has a price as well: who has proven nothing is not even asked for a name.
        let claimed = connection.has_proven_any().then(|| signer(signed)).flatten();
        let proven = claimed.filter(|key| connection.has_proven(key));
        proven.map_or(ClientId::Connection(connection.number()), |key| {
            ClientId::Party(ClientQuotaKey::Certified(key))
        })
    }
}

/// The key that a request claims to be signed by.
fn signer(signed: &[u8]) -> Option<KeyId> {
    Signed::<request::Request>::parse(signed).ok().map(|request| request.signer().leaf_key().key_id())
}

/// A permit for the start stage. Dropping it lets the source's next request start.
pub(crate) type ParsePermit = FairPermit<ClientIpPrefix, u64>;

/// A permit for the work stage, released on drop.
pub(crate) type WorkPermit = FairPermit<ClientIpPrefix, ClientId>;

pub struct Admission {
    pub(crate) window: ConcurrencyWindow,
    /// Among a source's connections.
    begins: FairSemaphore<ClientIpPrefix, u64>,
    checks: FairSemaphore<ClientIpPrefix, ClientId>,
    work: FairSemaphore<ClientIpPrefix, ClientId>,
    shares: FairSemaphore<u16, ()>,
    refusals: Mutex<RejectedClients<ClientIpPrefix, Option<ClientId>>>,
    held_back: Arc<ConcurrencyLimit<ClientIpPrefix>>,
    clock: fn() -> Instant,
}

impl Admission {
    pub fn new(limits: &Limits) -> Arc<Self> {
        Self::by_clock(limits, Instant::now)
    }

    /// The same, where this clock says who was told to come later, and does not.
    fn by_clock(limits: &Limits, clock: fn() -> Instant) -> Arc<Self> {
        let cores = crate::host::cores::count();
        let (all, source, party) =
            (limits.concurrent_requests, limits.requests_per_source, limits.requests_per_party);
        let bound = |working: usize, held| RequestLimits { working: working.max(1), held };
        // As many as can have arrived.
        let begins = QueueLimits {
            lane: bound(BEGINNING, limits.requests_per_connection as usize),
            group: bound(BEGINNING, source.saturating_mul(2)),
            all: bound(usize::MAX, all.saturating_mul(2)),
        };
        let checks = QueueLimits {
            lane: bound(cores / 2, party),
            group: bound(cores, source),
            all: bound(cores, all),
        };
        let work = QueueLimits {
            lane: bound(limits.working_per_party, party),
            group: bound(source, source),
            all: bound(all, all),
        };
        let shares = QueueLimits {
            lane: RequestLimits { working: cores, ..SHARES },
            group: SHARES,
            all: bound(cores, SHARES.held),
        };
        Arc::new(Self {
            window: ConcurrencyWindow::new(all),
            begins: FairSemaphore::new(begins),
            checks: FairSemaphore::new(checks),
            work: FairSemaphore::new(work),
            shares: FairSemaphore::new(shares),
            refusals: Mutex::new(RejectedClients::new(REFUSALS)),
            held_back: ConcurrencyLimit::new(REFUSALS_PER_SOURCE, REFUSALS),
            clock,
        })
    }

    /// Waits until an anonymous request may start.
    pub(crate) async fn begin(&self, client: &Client) -> Result<ParsePermit, Status> {
        let connection = client.connection.as_ref().map_or(u64::MAX, |connection| connection.number());
        let turn = tokio::time::timeout(BEGIN, self.begins.take(client.source, connection));
        match turn.await.unwrap_or(Err(QueueFull::Group)) {
            Ok(turn) => Ok(turn),
            Err(full) => Err(self.refuse(client, Some(ClientId::Connection(connection)), full).await),
        }
    }

    /// Runs `check`, which verifies `signed` and the messages sent with it, once the fair queue admits the client.
    pub(crate) async fn check<T: Send + 'static>(
        &self,
        client: &Client,
        signed: &[u8],
        check: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let who = client.claims(signed);
        let turn = match self.checks.take(client.source, who).await {
            Ok(turn) => turn,
            Err(full) => return Err(self.refuse(client, Some(who), full).await),
        };
        off_thread(turn, check)
            .await
            .map_err(|_| error::unavailable("the server is shutting down; try another server"))?
    }

    /// Waits for a work permit for the party `who`, whose request `client` has sent. The request must already be
    /// verified.
    pub(crate) async fn work(&self, client: &Client, who: ClientId) -> Result<WorkPermit, Status> {
        if let (Some(connection), ClientId::Party(ClientQuotaKey::Certified(key))) = (&client.connection, who)
        {
            connection.prove(key);
        }
        match self.work.take(client.source, who).await {
            Ok(turn) => Ok(turn),
            Err(full) => Err(self.refuse(client, Some(who), full).await),
        }
    }

    /// Runs `sign`, or other slow work for a member, on a background thread once the fair queue admits the member.
    pub(crate) async fn share<T: Send + 'static>(
        &self,
        member: u16,
        sign: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let turn = self.shares.take(member, ()).await;
        let turn = turn.map_err(|_| {
            error::overloaded("too many concurrent requests for signature shares, votes and checks", RETRY)
        })?;
        off_thread(turn, sign)
            .await
            .map_err(|_| error::unavailable("the server is shutting down; try another server"))
    }

    /// Rejects a request whose queue is full: immediately, or, if the client ignored its retry delay, after that delay.
    async fn refuse(&self, client: &Client, who: Option<ClientId>, full: QueueFull) -> Status {
        // While it is held back it takes nobody's place.
        if let Some(arrival) = &client.arrival {
            arrival.leave();
        }
        let what = match (full, who) {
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
        self.overloaded(client, who, what).await
    }

    /// Returns the overload error, after holding it back if the client ignored its retry delay.
    pub(crate) async fn overloaded(&self, client: &Client, who: Option<ClientId>, what: &str) -> Status {
        let refusal = self.refusals.lock().refuse(client.source, who, (self.clock)());
        if !refusal.hold.is_zero() {
            match (self.held_back.take(client.source), &client.connection) {
                (Some(_held), _) => tokio::time::sleep(refusal.hold).await,
                (None, Some(connection)) if !connection.has_proven_any() => connection.cut(),
                (None, _) => {}
            }
        }
        error::overloaded(what, refusal.retry)
    }

    /// Waits until no party's request is queued or in progress.
    pub(crate) async fn finish(&self) {
        // On its way from one gate to the next a request is at neither: one look could miss it.
        let mut idle = 0;
        while idle < 2 {
            sleep(LOOK).await;
            idle = if self.under_way() == 0 { idle + 1 } else { 0 };
        }
    }

    /// The number of parties' requests that are queued or in progress.
    pub(crate) fn under_way(&self) -> usize {
        [self.begins.depth(), self.window.depth(), self.checks.depth(), self.work.depth()]
            .iter()
            .map(|(wait, work)| wait + work)
            .sum()
    }

    /// The numbers of queued and of admitted requests at each stage.
    pub(crate) fn depths(&self) -> [(&'static str, (usize, usize)); 6] {
        [
            ("begins", self.begins.depth()),
            ("window", self.window.depth()),
            ("checks", self.checks.depth()),
            ("work", self.work.depth()),
            ("shares", self.shares.depth()),
            ("refusals", (self.held_back.taken(), 0)),
        ]
    }
}
