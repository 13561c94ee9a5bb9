//! Who has a place, and who gives it up for whom.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use fairpost_api::limits;
use fairpost_api::tls::{ClientNetwork, ConcurrencyLimit, ConcurrencyPermit, ConnectInfo, Connection};
use fairpost_proto::ids::KeyId;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SetOnce};
use tokio::time::Instant;

use crate::api::admission::Admission;
use crate::api::auth::Authenticator;
use crate::api::watch::WatchPermit;
use crate::config::Limits;

/// How many requests of one member or operator may be under way.
pub(super) const KNOWN: usize = 1024;
/// How many requests of one member or operator are read at a time, streams included: a message may have 16 MiB.
pub(super) const READ: usize = 16;
/// What anybody may call whose answer has no end: it has places of its own, so many for each source, and in all.
pub(super) const ENDLESS: [&str; 2] = ["/grpc.health.v1.Health/Watch", "/grpc.reflection."];
pub(super) const ENDLESS_PLACES: (usize, usize) = (16, 256);
/// How many bytes of answers one member or operator may leave untaken: twice what the largest has.
pub(super) const UNTAKEN: usize = 2 * limits::CONSENSUS;
/// How many requests are kept in mind before it is looked which are over.
pub(super) const NOTED: usize = 64;
/// How much longer a request may take than a service gives it: the service's own answer says more.
pub(super) const GRACE: Duration = Duration::from_secs(1);

/// Bounds what is under way, for each source and in all, apart for members and operators.
#[derive(Clone)]
pub struct InFlightRequestLimiter(pub(super) Arc<LimiterState>);

pub(super) struct LimiterState {
    pub(super) admission: Arc<Admission>,
    pub(super) gate: Authenticator,
    strangers: Arc<ConcurrencyLimit<ClientNetwork>>,
    endless: Arc<ConcurrencyLimit<ClientNetwork>>,
    known: Arc<ConcurrencyLimit<KeyId>>,
    allowances: Mutex<HashMap<KeyId, PerPeerMemoryLimit>>,
    /// Strangers' requests, in order; and at how many those that are over are forgotten.
    pub(super) noted: Mutex<(VecDeque<Weak<InFlightRequest>>, usize)>,
    pub(super) limit: Duration,
}

/// What one member or operator may have of the memory.
#[derive(Clone)]
pub(super) struct PerPeerMemoryLimit {
    pub(super) reading: Arc<Semaphore>,
    /// Bytes of answers that have not gone out yet.
    pub(super) untaken: Arc<Semaphore>,
}

impl InFlightRequestLimiter {
    /// The gate with these bounds. Twice what the gates behind it take: there it is known who should give way.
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

    /// How many requests are under way: of strangers, and of members and operators.
    pub(crate) fn under_way(&self) -> (usize, usize) {
        (self.0.strangers.taken(), self.0.known.taken())
    }
}

impl LimiterState {
    /// A place for a request, and what its sender may have, if it is no stranger.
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

    /// Has requests give way that have taken too long: only this source's, if others have room. And if all places are taken still, the oldest
    /// of whichever source has most, if that is more than this one has.
    fn make_room(&self, source: ClientNetwork) {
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

    /// Keeps a stranger's request in mind, in case that it must give way.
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
    Stranger(ConcurrencyPermit<ClientNetwork>),
    Watching(#[expect(dead_code, reason = "kept until the answer has gone out")] WatchPermit),
}

/// A request that has arrived, and its place: free when all of its answer has gone out, or the service gives it up.
#[derive(Clone)]
pub(crate) struct InFlightRequestPermit(pub(super) Arc<InFlightRequest>);

pub(super) struct InFlightRequest {
    since: Instant,
    pub(super) connection: Arc<Connection>,
    taken: Mutex<Option<MemoryInUse>>,
    /// Set when its answer begins, or when it must make room before that: whichever comes first.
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

    /// Takes a watcher's place instead. It is free after `longest` also if the answer has not gone out, and the connection cut.
    pub(crate) fn watch(&self, place: impl Send + 'static, longest: Duration) {
        let seat = WatchPermit::new(place, Arc::clone(&self.0.connection), longest);
        *self.0.taken.lock() = Some(MemoryInUse::Watching(seat));
    }
}

impl InFlightRequest {
    /// Whether it has a place, of this source's.
    fn is_of(&self, source: ClientNetwork) -> bool {
        matches!(&*self.taken.lock(), Some(MemoryInUse::Stranger(place)) if place.key() == source)
    }

    /// Gives a stranger's place up, if it still has one. Once its answer has begun, that ends the connection: nothing else takes an answer back.
    fn give_way(&self) {
        let place = self.taken.lock().take_if(|taken| matches!(taken, MemoryInUse::Stranger(_)));
        if place.is_some() && self.settled.set(()).is_err() {
            self.connection.cut();
        }
    }
}
