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
use rand::Rng as _;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::Status;

use self::queue::{AdmissionQueue, AdmissionRequest};
use crate::api::error;

/// How long a request waits in the queue at most: longer than an election takes.
const LONGEST_WAIT: Duration = Duration::from_secs(2);

/// An admission number, or the retry delay.
type Answer = Result<u64, Duration>;

struct State {
    queue: AdmissionQueue<ClientIpPrefix>,
    answers: HashMap<u64, oneshot::Sender<Answer>>,
}

struct Inner {
    state: Mutex<State>,
    /// Keyed, so that nobody can craft a request that inherits another's seniority.
    keys: RandomState,
    admitted: Counter,
    shed: Counter,
    rejected: Counter,
}

/// Clones share the same state.
#[derive(Clone)]
pub(crate) struct ConcurrencyWindow(Arc<Inner>);

/// A slot in the window, released on drop.
pub(crate) struct AdmissionPermit {
    window: ConcurrencyWindow,
    number: u64,
    has_verdict: bool,
}

/// A queued request, removed from the queue on drop.
struct Queued<'a> {
    window: &'a ConcurrencyWindow,
    ticket: u64,
    answer: oneshot::Receiver<Answer>,
}

impl State {
    fn admit_waiting(&mut self, now: Instant) {
        while let Some((ticket, number)) = self.queue.pop(now) {
            self.answer(ticket, Ok(number));
        }
    }

    fn shed(&mut self, ticket: u64, now: Instant) {
        if let Some(retry) = self.queue.shed(ticket, jitter(), now) {
            self.answer(ticket, Err(retry));
        }
    }

    fn answer(&mut self, ticket: u64, answer: Answer) {
        // `Queued` keeps the receiver until it has left the queue.
        let _ = self.answers.remove(&ticket).map(|sender| sender.send(answer));
    }
}

impl ConcurrencyWindow {
    /// A window that never grows beyond `most`.
    pub(crate) fn new(most: usize) -> Self {
        let state =
            Mutex::new(State { queue: AdmissionQueue::new(most, Instant::now()), answers: HashMap::new() });
        let [admitted, shed] = OUTCOMES.map(outcome);
        let rejected = error::rejections("overloaded");
        Self(Arc::new(Inner { state, keys: RandomState::new(), admitted, shed, rejected }))
    }

    /// Returns a permit if a slot is free and no request is queued.
    pub(crate) fn try_enter(&self, source: ClientIpPrefix) -> Option<AdmissionPermit> {
        let number = self.0.state.lock().queue.try_admit(source, Instant::now())?;
        Some(self.permit(number))
    }

    /// Waits for a slot. `what` must be the same for a request and its retries.
    pub(crate) async fn enter(
        &self,
        source: ClientIpPrefix,
        what: impl Hash,
        is_urgent: bool,
    ) -> Result<AdmissionPermit, Status> {
        let mut queued = {
            let (now, mut state) = (Instant::now(), self.0.state.lock());
            if let Some(number) = state.queue.try_admit(source, now) {
                return Ok(self.permit(number));
            }
            let request = AdmissionRequest { source, key: self.0.keys.hash_one(what), is_urgent };
            let ((ticket, excess), (sender, answer)) = (state.queue.push(request, now), oneshot::channel());
            state.answers.insert(ticket, sender);
            state.admit_waiting(now);
            excess.into_iter().for_each(|excess| state.shed(excess, now));
            Queued { window: self, ticket, answer }
        };
        let answer = match timeout(LONGEST_WAIT, &mut queued.answer).await {
            Ok(answer) => answer.ok(),
            Err(_) => {
                self.0.state.lock().shed(queued.ticket, Instant::now());
                queued.answer.try_recv().ok()
            }
        };
        answer
            .unwrap_or(Err(LONGEST_WAIT))
            .map(|number| self.permit(number))
            .map_err(|retry| self.reject(retry))
    }

    /// Whether the queue is full too.
    pub(crate) fn overflows(&self) -> bool {
        self.0.state.lock().queue.overflows()
    }

    /// The rejection that [`Self::enter`] would return at once for a request that is not urgent, if any.
    pub(crate) fn shed_if_last(&self, source: ClientIpPrefix, what: impl Hash) -> Option<Status> {
        let request = AdmissionRequest { source, key: self.0.keys.hash_one(what), is_urgent: false };
        let retry = self.0.state.lock().queue.shed_if_last(request, jitter(), Instant::now())?;
        counter!(EARLY).increment(1);
        Some(self.reject(retry))
    }

    pub(crate) fn is_full(&self) -> bool {
        self.0.state.lock().queue.is_full()
    }

    /// Rejects a non-essential request while the node is overloaded, with a longer retry delay than other requests get.
    pub(crate) fn shed(&self) -> Status {
        let retry = self.0.state.lock().queue.retry(Instant::now());
        self.reject(retry.mul_f64(3.0 * jitter()))
    }

    /// The numbers of queued requests and of requests in progress.
    pub(crate) fn depth(&self) -> (usize, usize) {
        self.0.state.lock().queue.depth()
    }

    /// Updates the gauges.
    pub(crate) fn sample(&self) {
        let state = self.0.state.lock();
        gauge!("fairpost_admission_window").set(state.queue.size.get() as f64);
        gauge!("fairpost_admission_target_seconds").set(state.queue.size.target());
    }

    fn permit(&self, number: u64) -> AdmissionPermit {
        self.0.admitted.increment(1);
        AdmissionPermit { window: self.clone(), number, has_verdict: false }
    }

    fn reject(&self, retry: Duration) -> Status {
        self.0.shed.increment(1);
        self.0.rejected.increment(1);
        // Rounded up for clients that count in milliseconds: a retry that comes early loses its place in the queue.
        error::overloaded_status(
            "this server is overloaded",
            Duration::from_millis(retry.as_millis() as u64 + 1),
        )
    }

    fn finish(&self, number: u64, has_verdict: bool) {
        let (now, mut state) = (Instant::now(), self.0.state.lock());
        state.queue.finish(number, has_verdict, now);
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
        self.window.finish(self.number, self.has_verdict);
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        // A client that gave up keeps its seniority too.
        self.window.0.state.lock().shed(self.ticket, Instant::now());
        if let Ok(Ok(unused)) = self.answer.try_recv() {
            self.window.finish(unused, false);
        }
    }
}

/// So that clients do not return all at once.
fn jitter() -> f64 {
    rand::thread_rng().gen_range(0.75..1.25)
}

const EARLY: &str = "fairpost_grpc_early_rejections_total";
const OUTCOMES: [&str; 2] = ["admitted", "shed"];

fn outcome(outcome: &'static str) -> Counter {
    counter!("fairpost_admission_requests_total", "outcome" => outcome)
}

pub(crate) fn describe() {
    describe_counter!(
        "fairpost_admission_requests_total",
        "Requests that reached admission control, by outcome: admitted or shed."
    );
    OUTCOMES.into_iter().for_each(|name| outcome(name).absolute(0));
    describe_counter!(EARLY, "Shed requests that were rejected on arrival, without being queued.");
    counter!(EARLY).absolute(0);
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
