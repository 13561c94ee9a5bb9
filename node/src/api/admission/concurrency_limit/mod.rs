//! The admission window: how many requests may work on a verdict at once.
//!
//! # Specification
//!
//! The window's [`adaptive_limit`] follows the latency. Requests beyond it wait in a short [`queue`]. When that is
//! full, the one that would be served last is shed with `OVERLOADED` and a retry delay, which grows with the number of
//! clients that were shed. Sources take turns. Within a source, receipts near their deadline go first, and then the
//! request that has tried longest: a retry that has waited as told keeps the age of its first attempt.
//!
//! # Guarantees
//!
//! - The latency of what is admitted does not grow with the load (`goodput_and_latency_are_flat_under_overload`).
//! - While an overload lasts, clients that wait as told cost about two rejections for each verdict, as far as the
//!   longest retry delay allows (same test).
//! - A client that waits as told is served in its turn (`a_client_that_waits_is_not_starved`).

mod adaptive_limit;
mod queue;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_api::tls::ClientIpPrefix;
use metrics::{Counter, Unit, counter, describe_counter, describe_gauge, gauge};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::Status;

use self::queue::{AdmissionQueue, AdmissionRequest};
use crate::members::error;

/// How long a request waits in the queue at most: longer than an election takes.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(2);

/// The ID of the granted slot, or the retry delay of a shed request.
type AdmissionDecision = Result<u64, Duration>;

struct State {
    queue: AdmissionQueue<ClientIpPrefix>,
    decision_senders: HashMap<u64, oneshot::Sender<AdmissionDecision>>,
}

struct Inner {
    state: Mutex<State>,
    /// Keyed, so that nobody can craft a request that inherits another's seniority.
    request_hasher: RandomState,
    admitted_counter: Counter,
    shed_counter: Counter,
    rejection_counter: Counter,
}

/// Clones share the same state.
#[derive(Clone)]
pub(crate) struct ConcurrencyWindow(Arc<Inner>);

/// A slot in the window, released on drop.
pub(crate) struct AdmissionPermit {
    window: ConcurrencyWindow,
    slot_id: u64,
    has_verdict: bool,
}

/// A queued request, removed from the queue on drop.
struct QueuedRequest<'a> {
    window: &'a ConcurrencyWindow,
    ticket: u64,
    decision: oneshot::Receiver<AdmissionDecision>,
}

impl State {
    fn admit_waiting(&mut self, now: Instant) {
        while let Some((ticket, slot_id)) = self.queue.pop(now) {
            self.send_decision(ticket, Ok(slot_id));
        }
    }

    fn shed(&mut self, ticket: u64, now: Instant) {
        if let Some(retry_delay) = self.queue.shed(ticket, jitter(), now) {
            self.send_decision(ticket, Err(retry_delay));
        }
    }

    fn send_decision(&mut self, ticket: u64, decision: AdmissionDecision) {
        // The send cannot fail: `QueuedRequest` keeps the receiver until it has left the queue.
        let _ = self.decision_senders.remove(&ticket).map(|sender| sender.send(decision));
    }
}

impl ConcurrencyWindow {
    /// A window that never grows beyond `max_size`.
    pub(crate) fn new(max_size: usize) -> Self {
        let state = Mutex::new(State {
            queue: AdmissionQueue::new(max_size, Instant::now()),
            decision_senders: HashMap::new(),
        });
        let [admitted_counter, shed_counter] = OUTCOMES.map(outcome_counter);
        let rejection_counter = error::rejection_counter("overloaded");
        Self(Arc::new(Inner {
            state,
            request_hasher: RandomState::new(),
            admitted_counter,
            shed_counter,
            rejection_counter,
        }))
    }

    /// Returns a permit if a slot is free and no request is queued.
    pub(crate) fn try_acquire(&self, source: ClientIpPrefix) -> Option<AdmissionPermit> {
        let slot_id = self.0.state.lock().queue.try_admit(source, Instant::now())?;
        Some(self.new_permit(slot_id))
    }

    /// Waits for a slot. `request_key` must be the same for a request and its retries.
    pub(crate) async fn acquire(
        &self,
        source: ClientIpPrefix,
        request_key: impl Hash,
        is_urgent: bool,
    ) -> Result<AdmissionPermit, Status> {
        let mut queued_request = {
            let now = Instant::now();
            let mut state = self.0.state.lock();
            if let Some(slot_id) = state.queue.try_admit(source, now) {
                return Ok(self.new_permit(slot_id));
            }
            let request =
                AdmissionRequest { source, key: self.0.request_hasher.hash_one(request_key), is_urgent };
            let (ticket, ticket_to_shed) = state.queue.push(request, now);
            let (sender, decision) = oneshot::channel();
            state.decision_senders.insert(ticket, sender);
            state.admit_waiting(now);
            ticket_to_shed.into_iter().for_each(|ticket_to_shed| state.shed(ticket_to_shed, now));
            QueuedRequest { window: self, ticket, decision }
        };
        let decision = match timeout(QUEUE_TIMEOUT, &mut queued_request.decision).await {
            Ok(decision) => decision.ok(),
            Err(_) => {
                self.0.state.lock().shed(queued_request.ticket, Instant::now());
                queued_request.decision.try_recv().ok()
            }
        };
        decision
            .unwrap_or(Err(QUEUE_TIMEOUT))
            .map(|slot_id| self.new_permit(slot_id))
            .map_err(|retry_delay| self.reject(retry_delay))
    }

    /// Records how long a request's verification has taken, which gives the window its floor.
    pub(crate) fn record_verification(&self, time: Duration) {
        self.0.state.lock().queue.window_size.record_verification(time);
    }

    pub(crate) fn is_queue_full(&self) -> bool {
        self.0.state.lock().queue.is_queue_full()
    }

    /// The rejection that [`Self::acquire`] would return at once for a request that is not urgent, if any.
    pub(crate) fn shed_if_last(&self, source: ClientIpPrefix, request_key: impl Hash) -> Option<Status> {
        let request =
            AdmissionRequest { source, key: self.0.request_hasher.hash_one(request_key), is_urgent: false };
        let retry_delay = self.0.state.lock().queue.shed_if_last(request, jitter(), Instant::now())?;
        counter!(EARLY_REJECTIONS_METRIC).increment(1);
        Some(self.reject(retry_delay))
    }

    pub(crate) fn is_full(&self) -> bool {
        self.0.state.lock().queue.is_full()
    }

    /// Rejects a non-essential request while the node is overloaded, with a longer retry delay than other requests get.
    pub(crate) fn shed_non_essential(&self) -> Status {
        let retry_delay = self.0.state.lock().queue.retry_delay(Instant::now());
        self.reject(retry_delay.mul_f64(3.0 * jitter()))
    }

    /// The numbers of queued requests and of requests in progress.
    pub(crate) fn depth(&self) -> (usize, usize) {
        self.0.state.lock().queue.depth()
    }

    pub(crate) fn update_gauges(&self) {
        let state = self.0.state.lock();
        gauge!("fairpost_admission_window").set(state.queue.window_size.get() as f64);
        gauge!("fairpost_admission_target_seconds").set(state.queue.window_size.target_latency());
    }

    fn new_permit(&self, slot_id: u64) -> AdmissionPermit {
        self.0.admitted_counter.increment(1);
        AdmissionPermit { window: self.clone(), slot_id, has_verdict: false }
    }

    fn reject(&self, retry_delay: Duration) -> Status {
        self.0.shed_counter.increment(1);
        self.0.rejection_counter.increment(1);
        // Rounded up for clients that count in milliseconds: a retry that comes early loses its place in the queue.
        error::overloaded_status(
            "this server is overloaded",
            Duration::from_millis(retry_delay.as_millis() as u64 + 1),
        )
    }

    fn release_slot(&self, slot_id: u64, has_verdict: bool) {
        let now = Instant::now();
        let mut state = self.0.state.lock();
        state.queue.release_slot(slot_id, has_verdict, now);
        state.admit_waiting(now);
    }
}

impl AdmissionPermit {
    /// Releases the slot of a request that produced a new verdict, so that its latency is recorded.
    pub(crate) fn complete(mut self) {
        self.has_verdict = true;
    }
}

impl Drop for AdmissionPermit {
    fn drop(&mut self) {
        self.window.release_slot(self.slot_id, self.has_verdict);
    }
}

impl Drop for QueuedRequest<'_> {
    fn drop(&mut self) {
        // Treat a cancelled request as shed, so that its retry keeps the age of the first attempt.
        self.window.0.state.lock().shed(self.ticket, Instant::now());
        if let Ok(Ok(unused_slot_id)) = self.decision.try_recv() {
            self.window.release_slot(unused_slot_id, false);
        }
    }
}

/// A random factor for retry delays, so that clients do not all retry at once.
fn jitter() -> f64 {
    rand::random_range(0.75..1.25)
}

const EARLY_REJECTIONS_METRIC: &str = "fairpost_grpc_early_rejections_total";
const OUTCOMES: [&str; 2] = ["admitted", "shed"];

fn outcome_counter(outcome: &'static str) -> Counter {
    counter!("fairpost_admission_requests_total", "outcome" => outcome)
}

pub(crate) fn describe() {
    describe_counter!(
        "fairpost_admission_requests_total",
        "Requests that reached admission control, by outcome: admitted or shed."
    );
    OUTCOMES.into_iter().for_each(|name| outcome_counter(name).absolute(0));
    describe_counter!(
        EARLY_REJECTIONS_METRIC,
        "Shed requests that were rejected on arrival, without being queued."
    );
    counter!(EARLY_REJECTIONS_METRIC).absolute(0);
    describe_gauge!(
        "fairpost_admission_window",
        "Current concurrency limit for requests that need a verdict."
    );
    describe_gauge!(
        "fairpost_admission_target_seconds",
        Unit::Seconds,
        "Target latency of a verdict: above it, admission control lowers the concurrency limit."
    );
}
