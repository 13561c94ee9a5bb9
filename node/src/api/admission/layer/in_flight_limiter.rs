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
use crate::api::watch::WatchPermit;
use crate::config::Limits;
use crate::members::auth::Authenticator;

/// The maximum number of in-flight requests of one member or operator.
pub(super) const MAX_REQUESTS_PER_PEER: usize = 1024;
/// How many requests of one member or operator are read at a time, streams included: a message may have 16 MiB.
pub(super) const MAX_BODY_READS_PER_PEER: usize = 16;
/// Public calls whose response streams never end. They have separate concurrency limits, per source and in total.
pub(super) const ENDLESS_STREAM_PATHS: [&str; 2] = ["/grpc.health.v1.Health/Watch", "/grpc.reflection."];
/// How many endless streams one source may have open.
pub(super) const MAX_ENDLESS_STREAMS_PER_SOURCE: usize = 16;
/// How many endless streams may be open in total.
const MAX_ENDLESS_STREAMS: usize = 256;
/// How many response bytes one member or operator may leave unread: twice the size of the largest response.
pub(super) const MAX_UNSENT_BYTES_PER_PEER: usize = 2 * limits::CONSENSUS;
/// The list of tracked requests is pruned of finished ones only once it is at least this long.
pub(super) const MIN_PRUNE_LENGTH: usize = 64;
/// Added to the request timeout, so that the service's own, more informative error is returned first.
pub(super) const TIMEOUT_MARGIN: Duration = Duration::from_secs(1);

/// Limits in-flight requests per source and in total, with separate limits for members and operators.
#[derive(Clone)]
pub(crate) struct InFlightRequestLimiter(pub(super) Arc<LimiterState>);

pub(super) struct LimiterState {
    pub(super) admission: Arc<Admission>,
    pub(super) authenticator: Authenticator,
    anonymous_slots: Arc<ConcurrencyLimit<ClientIpPrefix>>,
    endless_stream_slots: Arc<ConcurrencyLimit<ClientIpPrefix>>,
    peer_slots: Arc<ConcurrencyLimit<KeyId>>,
    memory_budgets: Mutex<HashMap<KeyId, PerPeerMemoryLimit>>,
    /// Anonymous requests in order of arrival, and the length at which finished ones are next pruned.
    pub(super) tracked_requests: Mutex<(VecDeque<Weak<InFlightRequest>>, usize)>,
    pub(super) request_timeout: Duration,
}

/// The memory budget of one member or operator.
#[derive(Clone)]
pub(super) struct PerPeerMemoryLimit {
    pub(super) body_reads: Arc<Semaphore>,
    /// Permits for response bytes that have not been sent yet.
    pub(super) unsent_bytes: Arc<Semaphore>,
}

impl InFlightRequestLimiter {
    /// Admits twice as many requests as the later stages do, because those know better which client should be rejected.
    pub(crate) fn new(admission: Arc<Admission>, authenticator: Authenticator, limits: &Limits) -> Self {
        let (max_per_source, max_total) = (limits.requests_per_source, limits.concurrent_requests);
        Self(Arc::new(LimiterState {
            admission,
            authenticator,
            anonymous_slots: ConcurrencyLimit::new(
                max_per_source.saturating_mul(2),
                max_total.saturating_mul(2),
            ),
            endless_stream_slots: ConcurrencyLimit::new(MAX_ENDLESS_STREAMS_PER_SOURCE, MAX_ENDLESS_STREAMS),
            peer_slots: ConcurrencyLimit::new(MAX_REQUESTS_PER_PEER, usize::MAX),
            memory_budgets: Mutex::default(),
            tracked_requests: Mutex::default(),
            request_timeout: Duration::from_millis(limits.request_millis) + TIMEOUT_MARGIN,
        }))
    }

    /// The numbers of in-flight requests from anonymous clients, and from members and operators.
    pub(crate) fn in_flight_counts(&self) -> (usize, usize) {
        (self.0.anonymous_slots.taken(), self.0.peer_slots.taken())
    }
}

impl LimiterState {
    /// Acquires a slot for a request, if one is available. Also returns the memory budget of a member or operator.
    pub(super) fn try_acquire(
        &self,
        info: &ConnectInfo,
        path: &str,
    ) -> (Option<InFlightRequestPermit>, Option<PerPeerMemoryLimit>) {
        let new_permit = |slot| InFlightRequestPermit::new(&info.connection, slot);
        if let Some(peer) = info.peer.as_deref().filter(|peer| self.authenticator.knows(peer)) {
            let key = peer.identity_key_id();
            return (
                self.peer_slots.take(key).map(RequestSlot::Peer).map(new_permit),
                Some(self.memory_budget(key)),
            );
        }
        let source = info.remote_addr.ip().into();
        if is_endless_stream(path) {
            return (
                self.endless_stream_slots.take(source).map(RequestSlot::Anonymous).map(new_permit),
                None,
            );
        }
        let slot = self.anonymous_slots.take(source).or_else(|| {
            self.evict_for(source);
            self.anonymous_slots.take(source)
        });
        let permit = slot.map(RequestSlot::Anonymous).map(new_permit);
        if let Some(permit) = &permit {
            self.track_request(permit);
        }
        (permit, None)
    }

    /// Evicts overdue requests: only those of `source`, unless the total limit is reached. If all slots are still in
    /// use, also evicts the oldest request of the busiest source, provided that it has more requests than `source`.
    fn evict_for(&self, source: ClientIpPrefix) {
        let (tracked_requests, _) = &*self.tracked_requests.lock();
        let oldest_first = || tracked_requests.iter().filter_map(Weak::upgrade);
        let is_full = self.anonymous_slots.is_full();
        for overdue_request in
            oldest_first().take_while(|request| request.arrived_at.elapsed() > 2 * self.request_timeout)
        {
            if is_full || overdue_request.holds_slot_of(source) {
                overdue_request.evict();
            }
        }
        if let Some(busiest) = self.anonymous_slots.busiest(source)
            && let Some(oldest) = oldest_first().find(|request| request.holds_slot_of(busiest))
        {
            oldest.evict();
        }
    }

    /// Tracks an anonymous request, so that it can be evicted.
    fn track_request(&self, permit: &InFlightRequestPermit) {
        let (tracked_requests, prune_at_length) = &mut *self.tracked_requests.lock();
        if tracked_requests.len() >= *prune_at_length {
            let holds_slot =
                |request: &InFlightRequest| matches!(*request.slot.lock(), Some(RequestSlot::Anonymous(_)));
            tracked_requests.retain(|request| request.upgrade().is_some_and(|request| holds_slot(&request)));
            *prune_at_length = 2 * tracked_requests.len().max(MIN_PRUNE_LENGTH);
        }
        tracked_requests.push_back(Arc::downgrade(&permit.0));
    }

    fn memory_budget(&self, key: KeyId) -> PerPeerMemoryLimit {
        let new_budget = || PerPeerMemoryLimit {
            body_reads: Arc::new(Semaphore::new(MAX_BODY_READS_PER_PEER)),
            unsent_bytes: Arc::new(Semaphore::new(MAX_UNSENT_BYTES_PER_PEER)),
        };
        self.memory_budgets.lock().entry(key).or_insert_with(new_budget).clone()
    }
}

fn is_endless_stream(path: &str) -> bool {
    ENDLESS_STREAM_PATHS.iter().any(|prefix| path.starts_with(prefix))
}

pub(super) enum RequestSlot {
    Peer(#[expect(dead_code, reason = "kept until the answer has gone out")] ConcurrencyPermit<KeyId>),
    Anonymous(ConcurrencyPermit<ClientIpPrefix>),
    Watcher(#[expect(dead_code, reason = "kept until the answer has gone out")] WatchPermit),
}

/// An in-flight request's slot. It is released when the whole response has been sent, or earlier by the service.
#[derive(Clone)]
pub(crate) struct InFlightRequestPermit(pub(super) Arc<InFlightRequest>);

pub(super) struct InFlightRequest {
    arrived_at: Instant,
    pub(super) connection: Arc<Connection>,
    slot: Mutex<Option<RequestSlot>>,
    /// Set when the response starts or the request is evicted, whichever comes first.
    pub(super) responded_or_evicted: SetOnce<()>,
}

impl InFlightRequestPermit {
    pub(super) fn new(connection: &Arc<Connection>, slot: RequestSlot) -> Self {
        Self(Arc::new(InFlightRequest {
            arrived_at: Instant::now(),
            connection: Arc::clone(connection),
            slot: Mutex::new(Some(slot)),
            responded_or_evicted: SetOnce::new(),
        }))
    }

    pub(crate) fn release(&self) {
        self.0.slot.lock().take();
    }

    /// Exchanges the slot for a watcher's. After `max_duration`, that slot is released even if the response has not
    /// been sent, and the connection is closed.
    pub(crate) fn convert_to_watcher(&self, watcher_slot: impl Send + 'static, max_duration: Duration) {
        let watch_permit = WatchPermit::new(watcher_slot, Arc::clone(&self.0.connection), max_duration);
        *self.0.slot.lock() = Some(RequestSlot::Watcher(watch_permit));
    }
}

impl InFlightRequest {
    fn holds_slot_of(&self, source: ClientIpPrefix) -> bool {
        matches!(&*self.slot.lock(), Some(RequestSlot::Anonymous(permit)) if permit.key() == source)
    }

    /// Evicts an anonymous request, if it still holds a slot. If its response has started, this closes the connection,
    /// which is the only way to abort a response.
    fn evict(&self) {
        let released_slot = self.slot.lock().take_if(|slot| matches!(slot, RequestSlot::Anonymous(_)));
        if released_slot.is_some() && self.responded_or_evicted.set(()).is_err() {
            self.connection.cut();
        }
    }
}
