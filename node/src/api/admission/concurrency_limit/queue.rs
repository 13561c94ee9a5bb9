//! Decides which requests are admitted, queued or shed, and their retry delays. Pure: the time is passed in.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;
use std::time::{Duration, Instant};

use hashlink::LruCache;

use super::adaptive_limit::{AdaptiveLimit, FLOOR};

/// The queue holds as many requests as are served in this time.
const QUEUE_TIME: Duration = Duration::from_millis(500);
/// The shortest and the longest retry delay. The SDK gives a call 30 s.
pub(super) const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(15));
/// How many shed requests are scheduled to retry for each one that is served. A client tries all members, so after a
/// burst fewer would leave the cluster idle.
const RETURNS_IN_A_BURST: u32 = 4;
/// The same once the overload has lasted for [`BURST`]. New requests then keep the server busy, and every further retry
/// only costs a rejection.
const RETURNS: u32 = 2;
const BURST: Duration = Duration::from_secs(2);
/// How many shed requests are remembered, and for how long after they were due.
const REMEMBERED: (usize, Duration) = (1 << 15, Duration::from_secs(120));

/// A request that awaits admission.
#[derive(Clone, Copy, Debug)]
pub(super) struct AdmissionRequest<S> {
    pub(super) source: S,
    /// The same for a request and its retries.
    pub(super) key: u64,
    pub(super) is_urgent: bool,
}

struct Waiter<S> {
    ticket: u64,
    request: AdmissionRequest<S>,
    /// Since when it has tried, with its earlier attempts.
    since: Instant,
}

/// A request that was shed.
#[derive(Clone, Copy)]
struct Shed {
    since: Instant,
    /// When it may return.
    due: Instant,
}

/// The numbers of one source's requests that are in progress and queued.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Load {
    in_progress: usize,
    waiting: usize,
}

pub(super) struct AdmissionQueue<S> {
    pub(super) size: AdaptiveLimit,
    /// By a number that grows with each admission.
    in_progress: BTreeMap<u64, (S, Instant)>,
    waiting: Vec<Waiter<S>>,
    loads: HashMap<S, Load>,
    shed: LruCache<u64, Shed>,
    /// When the request that was shed last is to return.
    last_due: Instant,
    /// Since when some shed request has always been waiting to return.
    overloaded_since: Instant,
    next: u64,
}

impl<S: Copy + Eq + Hash> AdmissionQueue<S> {
    pub(super) fn new(most: usize, now: Instant) -> Self {
        Self {
            size: AdaptiveLimit::new(most, now),
            in_progress: BTreeMap::new(),
            waiting: Vec::new(),
            loads: HashMap::new(),
            shed: LruCache::new(REMEMBERED.0),
            last_due: now,
            overloaded_since: now,
            next: 0,
        }
    }

    /// The numbers of queued requests and of requests in progress.
    pub(super) fn depth(&self) -> (usize, usize) {
        (self.waiting.len(), self.in_progress.len())
    }

    pub(super) fn is_full(&self) -> bool {
        self.in_progress.len() >= self.size.get() || !self.waiting.is_empty()
    }

    /// Admits a request if a slot is free and none is queued. Returns the number for [`Self::finish`].
    pub(super) fn try_admit(&mut self, source: S, now: Instant) -> Option<u64> {
        self.observe(now);
        (!self.is_full()).then(|| self.admit(source, now))
    }

    /// Queues a request. Returns its ticket, and the ticket that has to be [shed](Self::shed) now, if any: that may be
    /// the same.
    pub(super) fn push(&mut self, request: AdmissionRequest<S>, now: Instant) -> (u64, Option<u64>) {
        let (since, ticket) = (self.since(&request, now), self.number());
        self.waiting.push(Waiter { ticket, request, since });
        self.change(request.source, |load| load.waiting += 1);
        if self.waiting.len() <= self.room() {
            return (ticket, None);
        }
        let last = self
            .waiting
            .iter()
            .max_by_key(|waiter| self.rank(waiter, |load| load.in_progress + load.waiting));
        (ticket, last.map(|waiter| waiter.ticket))
    }

    /// Whether the queue is full, so that the next push would shed a request.
    pub(super) fn overflows(&self) -> bool {
        self.waiting.len() >= self.room()
    }

    /// Sheds the request if [`Self::push`] would name it as the one to shed, and returns its retry delay. Otherwise it
    /// changes nothing.
    pub(super) fn shed_if_last(
        &mut self,
        request: AdmissionRequest<S>,
        jitter: f64,
        now: Instant,
    ) -> Option<Duration> {
        let (since, ticket) = (self.since(&request, now), u64::MAX);
        if !self.overflows() {
            return None;
        }
        self.change(request.source, |load| load.waiting += 1);
        let rank = |waiter| self.rank(waiter, |load| load.in_progress + load.waiting);
        let arriving = Waiter { ticket, request, since };
        let is_last = {
            let own = rank(&arriving);
            self.waiting.iter().all(|waiter| rank(waiter) < own)
        };
        self.change(request.source, |load| load.waiting -= 1);
        is_last.then(|| self.remember_shed(&arriving, jitter, now))
    }

    /// Admits the next request that waits, if there is room. Returns its ticket, and the number for [`Self::finish`].
    pub(super) fn pop(&mut self, now: Instant) -> Option<(u64, u64)> {
        // Urgent requests have places beyond the window, or they would wait behind exchanges that are stuck.
        let has_room = |places: usize| self.in_progress.len() < places;
        let (for_all, for_urgent) = (has_room(self.size.get()), has_room(self.size.get() * 2));
        let fitting = self.waiting.iter().filter(|waiter| for_all || for_urgent && waiter.request.is_urgent);
        let ticket = fitting.min_by_key(|waiter| self.rank(waiter, |load| load.in_progress))?.ticket;
        let request = self.remove(ticket)?.request;
        self.shed.remove(&request.key);
        Some((ticket, self.admit(request.source, now)))
    }

    /// Removes a request from the queue, and remembers the time of its first attempt. Returns its retry delay: the time
    /// until its scheduled retry among the shed requests, multiplied by `jitter`.
    pub(super) fn shed(&mut self, ticket: u64, jitter: f64, now: Instant) -> Option<Duration> {
        let waiter = self.remove(ticket)?;
        Some(self.remember_shed(&waiter, jitter, now))
    }

    fn remember_shed(&mut self, waiter: &Waiter<S>, jitter: f64, now: Instant) -> Duration {
        let Waiter { request, since, .. } = *waiter;
        if self.last_due + RETRY.0 < now {
            self.overloaded_since = now;
        }
        let returns = if now < self.overloaded_since + BURST { RETURNS_IN_A_BURST } else { RETURNS };
        self.last_due = (self.last_due.max(now) + self.size.interval() / returns).min(now + RETRY.1);
        let retry = if request.is_urgent { RETRY.0 } else { self.retry(now) }.mul_f64(jitter);
        let known = self.shed.peek(&request.key).filter(|shed| now < shed.due + REMEMBERED.1);
        let since = known.map_or(since, |shed| shed.since);
        self.shed.insert(request.key, Shed { since, due: now + retry });
        retry
    }

    /// Since when the request has tried. A retry that comes too early has no seniority this time.
    fn since(&self, request: &AdmissionRequest<S>, now: Instant) -> Instant {
        let shed =
            self.shed.peek(&request.key).filter(|shed| (shed.due..shed.due + REMEMBERED.1).contains(&now));
        shed.map_or(now, |shed| shed.since)
    }

    /// How many requests may wait.
    fn room(&self) -> usize {
        (QUEUE_TIME.div_duration_f64(self.size.interval()) as usize).max(FLOOR)
    }

    /// The present retry delay, without jitter.
    pub(super) fn retry(&self, now: Instant) -> Duration {
        self.last_due.saturating_duration_since(now).max(RETRY.0)
    }

    /// Releases a request's slot. `has_verdict` says whether the request produced a new verdict.
    pub(super) fn finish(&mut self, number: u64, has_verdict: bool, now: Instant) {
        self.observe(now);
        let Some((source, began)) = self.in_progress.remove(&number) else { return };
        self.change(source, |load| load.in_progress -= 1);
        let latency = now.saturating_duration_since(began);
        // A quick failure says nothing of how long a verdict takes.
        if has_verdict || latency > self.size.target() {
            self.size.record(latency);
        }
    }

    /// The lowest goes first: sources by their load, then urgent requests, then those that have tried longest.
    fn rank(&self, waiter: &Waiter<S>, load: impl Fn(&Load) -> usize) -> impl Ord {
        let load = self.loads.get(&waiter.request.source).map_or(0, load);
        (load, Reverse(waiter.request.is_urgent), waiter.since, waiter.ticket)
    }

    fn admit(&mut self, source: S, now: Instant) -> u64 {
        let number = self.number();
        self.in_progress.insert(number, (source, now));
        self.change(source, |load| load.in_progress += 1);
        number
    }

    fn remove(&mut self, ticket: u64) -> Option<Waiter<S>> {
        let place = self.waiting.iter().rposition(|waiter| waiter.ticket == ticket)?;
        let waiter = self.waiting.swap_remove(place);
        self.change(waiter.request.source, |load| load.waiting -= 1);
        Some(waiter)
    }

    fn observe(&mut self, now: Instant) {
        let oldest =
            self.in_progress.first_key_value().map(|(_, (_, began))| now.saturating_duration_since(*began));
        self.size.observe(self.in_progress.len(), oldest.unwrap_or_default(), now);
    }

    fn change(&mut self, source: S, change: impl FnOnce(&mut Load)) {
        let load = self.loads.entry(source).or_default();
        change(load);
        if *load == Load::default() {
            self.loads.remove(&source);
        }
    }

    const fn number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }
}
