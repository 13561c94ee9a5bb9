//! Concurrency limits for in-flight requests, and the eviction of anonymous requests when those limits are reached.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::tls::{ClientIpPrefix, ConcurrencyLimit, ConcurrencyPermit, ConnectInfo, Connection};
use fairpost_proto::ids::KeyId;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SetOnce};
use tokio::time::Instant;

use crate::api::admission::Admission;
use crate::api::auth::Authenticator;
use crate::api::watch::WatchPermit;
use crate::config::Limits;

/// The maximum number of in-flight requests of one member or operator.
pub(super) const KNOWN: usize = 1024;
/// How many requests of one member or operator are read at a time, streams included: a message may have 16 MiB.
pub(super) const READ: usize = 16;
/// Public calls whose response streams never end. They have separate concurrency limits, per source and in total.
pub(super) const ENDLESS: [&str; 2] = ["/grpc.health.v1.Health/Watch", "/grpc.reflection."];
pub(super) const ENDLESS_PLACES: (usize, usize) = (16, 256);
/// How many response bytes one member or operator may leave unread: twice the size of the largest response.
pub(super) const UNTAKEN: usize = 2 * limits::CONSENSUS;
/// The list of tracked requests is pruned of finished ones only once it is at least this long.
pub(super) const NOTED: usize = 64;
/// Added to the request timeout, so that the service's own, more informative error is returned first.
pub(super) const GRACE: Duration = Duration::from_secs(1);

/// Limits in-flight requests per source and in total, with separate limits for members and operators.
#[derive(Clone)]
pub struct InFlightRequestLimiter(pub(super) Arc<LimiterState>);

pub(super) struct LimiterState {
    pub(super) admission: Arc<Admission>,
    pub(super) gate: Authenticator,
    strangers: Arc<ConcurrencyLimit<ClientIpPrefix>>,
    endless: Arc<ConcurrencyLimit<ClientIpPrefix>>,
    known: Arc<ConcurrencyLimit<KeyId>>,
    allowances: Mutex<HashMap<KeyId, PerPeerMemoryLimit>>,
    /// Anonymous requests in order of arrival, and the length at which finished ones are next pruned.
    pub(super) noted: Mutex<(VecDeque<Weak<InFlightRequest>>, usize)>,
    pub(super) limit: Duration,
}

/// The memory budget of one member or operator.
#[derive(Clone)]
pub(super) struct PerPeerMemoryLimit {
    pub(super) reading: Arc<Semaphore>,
    /// Permits for response bytes that have not been sent yet.
    pub(super) untaken: Arc<Semaphore>,
}

impl InFlightRequestLimiter {
    /// Admits twice as many requests as the later stages do, because those know better which client should be rejected.
    pub fn new(admission: Arc<Admission>, gate: Authenticator, limits: &Limits) -> Self {
        let (each, all) = (limits.requests_per_source, limits.concurrent_requests);
        Self(Arc::new(LimiterState {
            admission,
            gate,
            strangers: ConcurrencyLimit::new(each.saturating_mul(2), all.saturating_mul(2)),
            endless: ConcurrencyLimit::new(ENDLESS_PLACES.0, ENDLESS_PLACES.1),
            known: ConcurrencyLimit::new(KNOWN, usize::MAX),
            allowances: Mutex::default(),
            noted: Mutex::default(),
            limit: Duration::from_millis(limits.request_millis) + GRACE,
        }))
    }

    /// The numbers of in-flight requests from anonymous clients, and from members and operators.
    pub(crate) fn under_way(&self) -> (usize, usize) {
        (self.0.strangers.taken(), self.0.known.taken())
    }
}

impl LimiterState {
    /// Acquires a slot for a request, if one is available. Also returns the memory budget of a member or operator.
    pub(super) fn arrive(
        &self,
        info: &ConnectInfo,
        path: &str,
    ) -> (Option<InFlightRequestPermit>, Option<PerPeerMemoryLimit>) {
        let arrival = |taken| InFlightRequestPermit::new(&info.connection, taken);
        if let Some(peer) = info.peer.as_deref().filter(|peer| self.gate.knows(peer)) {
            let key = peer.identity_key_id();
            return (self.known.take(key).map(MemoryInUse::Known).map(arrival), Some(self.allowance(key)));
        }
        let source = info.remote_addr.ip().into();
        if is_endless(path) {
            return (self.endless.take(source).map(MemoryInUse::Stranger).map(arrival), None);
        }
        let taken = self.strangers.take(source).or_else(|| {
            self.make_room(source);
            self.strangers.take(source)
        });
        let arrival = taken.map(MemoryInUse::Stranger).map(arrival);
        if let Some(arrival) = &arrival {
            self.note(arrival);
        }
        (arrival, None)
    }

    /// Evicts overdue requests: only those of `source`, unless the total limit is reached. If all slots are still in
    /// use, also evicts the oldest request of the busiest source, provided that it has more requests than `source`.
    fn make_room(&self, source: ClientIpPrefix) {
        let (noted, _) = &*self.noted.lock();
        let oldest_first = || noted.iter().filter_map(Weak::upgrade);
        let full = self.strangers.is_full();
        for late in oldest_first().take_while(|one| one.since.elapsed() > 2 * self.limit) {
            if full || late.is_of(source) {
                late.give_way();
            }
        }
        if let Some(busiest) = self.strangers.busiest(source)
            && let Some(oldest) = oldest_first().find(|one| one.is_of(busiest))
        {
            oldest.give_way();
        }
    }

    /// Tracks an anonymous request, so that it can be evicted.
    fn note(&self, arrival: &InFlightRequestPermit) {
        let (noted, most) = &mut *self.noted.lock();
        if noted.len() >= *most {
            let has_place =
                |one: &InFlightRequest| matches!(*one.taken.lock(), Some(MemoryInUse::Stranger(_)));
            noted.retain(|one| one.upgrade().is_some_and(|one| has_place(&one)));
            *most = 2 * noted.len().max(NOTED);
        }
        noted.push_back(Arc::downgrade(&arrival.0));
    }

    fn allowance(&self, key: KeyId) -> PerPeerMemoryLimit {
        let new = || PerPeerMemoryLimit {
            reading: Arc::new(Semaphore::new(READ)),
            untaken: Arc::new(Semaphore::new(UNTAKEN)),
        };
        self.allowances.lock().entry(key).or_insert_with(new).clone()
    }
}

fn is_endless(path: &str) -> bool {
    ENDLESS.iter().any(|endless| path.starts_with(endless))
}

pub(super) enum MemoryInUse {
    Known(#[expect(dead_code, reason = "kept until the answer has gone out")] ConcurrencyPermit<KeyId>),
    Stranger(ConcurrencyPermit<ClientIpPrefix>),
    Watching(#[expect(dead_code, reason = "kept until the answer has gone out")] WatchPermit),
}

/// An in-flight request's slot. It is released when the whole response has been sent, or earlier by the service.
#[derive(Clone)]
pub(crate) struct InFlightRequestPermit(pub(super) Arc<InFlightRequest>);

pub(super) struct InFlightRequest {
    since: Instant,
    pub(super) connection: Arc<Connection>,
    taken: Mutex<Option<MemoryInUse>>,
    /// Set when the response starts or the request is evicted, whichever comes first.
    pub(super) settled: SetOnce<()>,
}

impl InFlightRequestPermit {
    pub(super) fn new(connection: &Arc<Connection>, taken: MemoryInUse) -> Self {
        Self(Arc::new(InFlightRequest {
            since: Instant::now(),
            connection: Arc::clone(connection),
            taken: Mutex::new(Some(taken)),
            settled: SetOnce::new(),
        }))
    }

    pub(crate) fn leave(&self) {
        self.0.taken.lock().take();
    }

    /// Exchanges the slot for a watcher's. After `longest`, that slot is released even if the response has not been
    /// sent, and the connection is closed.
    pub(crate) fn watch(&self, place: impl Send + 'static, longest: Duration) {
        let seat = WatchPermit::new(place, Arc::clone(&self.0.connection), longest);
        *self.0.taken.lock() = Some(MemoryInUse::Watching(seat));
    }
}

impl InFlightRequest {
    /// Whether this request holds one of `source`'s slots.
    fn is_of(&self, source: ClientIpPrefix) -> bool {
        matches!(&*self.taken.lock(), Some(MemoryInUse::Stranger(place)) if place.key() == source)
    }

    /// Evicts an anonymous request, if it still holds a slot. If its response has started, this closes the connection,
    /// which is the only way to abort a response.
    fn give_way(&self) {
        let place = self.taken.lock().take_if(|taken| matches!(taken, MemoryInUse::Stranger(_)));
        if place.is_some() && self.settled.set(()).is_err() {
            self.connection.cut();
        }
    }
}
