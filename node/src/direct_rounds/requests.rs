//! Gives a client's request a driver, which outlives it: a client's attempt usually ends before its driver is due.
//!
//! While the log makes progress, a driver is due later. The request is then probably waiting for an overloaded cluster,
//! whose log the driver's calls would slow down further.
//!
//! Sources take turns, as do the parties of a source, and none gets all drivers. The rest is shed.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_api::tls::{ClientIpPrefix, ConcurrencyLimit};
use fairpost_proto::ids::{ExchangeId, KeyId};
use fairpost_witness::ledger::{DecidedMailRecord, MailOutcomeLookup as _};
use tokio::sync::oneshot;
use tokio::time::sleep_until;

use super::drivers::DriverHandle;
use super::{Arrival, DirectRounds, Submission};
use crate::host::fair_queue::{QueueLimits, RequestLimits};
use crate::host::fair_semaphore::FairSemaphore;
use crate::signing::Error;
use crate::store::VerifiedThresholdSignature;

/// The running drivers, and those with the requests that wait for one: for a party, for a source, and in total. A
/// gateway is one source, and its mailing one party, so both get most.
pub(crate) const DRIVER_LIMITS: QueueLimits = QueueLimits {
    lane: RequestLimits { max_active: 160, capacity: 224 },
    group: RequestLimits { max_active: 192, capacity: 288 },
    total: RequestLimits { max_active: 256, capacity: 512 },
};
/// The limits for requests that have ended before their driver is due.
const MAX_DELAYED_PER_SOURCE: usize = 1024;
const MAX_DELAYED: usize = 8192;
/// How often a driver's start delay is repeated while the log makes progress. A Byzantine leader can use them all.
const MAX_POSTPONEMENTS: usize = 2;

pub(super) struct RequestQueue {
    delayed_requests: Arc<ConcurrencyLimit<ClientIpPrefix>>,
    driver_slots: FairSemaphore<ClientIpPrefix, KeyId>,
}

impl Default for RequestQueue {
    fn default() -> Self {
        Self {
            delayed_requests: ConcurrencyLimit::new(MAX_DELAYED_PER_SOURCE, MAX_DELAYED),
            driver_slots: FairSemaphore::new(DRIVER_LIMITS),
        }
    }
}

pub(crate) struct DriverRequest {
    pub(crate) exchange: ExchangeId,
    pub(crate) source: ClientIpPrefix,
    pub(crate) party: KeyId,
    /// `None` if the client only waits for the proof of what the members have stored.
    pub(crate) submission: Option<Submission>,
}

/// How a request's wait for its driver has ended.
pub(crate) enum RequestEnd {
    Settled(Box<DecidedMailRecord>, VerifiedThresholdSignature),
    /// Too few members have recorded the receipt in time.
    TooLate,
    Shed,
    /// The driver has stopped without a proof: the log has answered, or the driver's time or epoch is over.
    Stopped,
}

impl DirectRounds {
    /// Waits until the driver of a request with this start delay is due.
    pub(crate) async fn wait_until_due(&self, arrival: Arrival, delay: Duration) {
        wait_while_log_progresses(arrival.time, arrival.checkpoint, delay, || self.witness().checkpoint())
            .await;
    }

    /// Gives an abandoned request its driver when that is due, unless the mail is settled by then.
    pub(crate) fn drive_later(&self, request: DriverRequest, arrival: Arrival, delay: Duration) {
        let Some(permit) = self.0.request_limits.delayed_requests.take(request.source) else { return };
        let direct_rounds = self.clone();
        self.spawn(async move {
            direct_rounds.wait_until_due(arrival, delay).await;
            let is_settled = direct_rounds.is_settled_by_now(&request.exchange).await;
            drop(permit);
            if matches!(is_settled, Ok(false)) {
                direct_rounds.join_or_run_driver(request, drop).await;
            }
        });
    }

    /// Gives a request its driver now, and waits for the result. [`RequestEnd::TooLate`] needs `accepts_too_late`.
    pub(crate) async fn drive(
        &self,
        request: DriverRequest,
        accepts_too_late: bool,
    ) -> Result<RequestEnd, Error> {
        let (exchange, direct_rounds, (sender, handle)) =
            (request.exchange, self.clone(), oneshot::channel());
        self.spawn(async move {
            direct_rounds.join_or_run_driver(request, |handle| drop(sender.send(handle))).await;
        });
        let driver_end = async {
            match handle.await {
                Ok(Some(DriverHandle { mut is_receipt_too_late, .. })) => {
                    let too_late =
                        is_receipt_too_late.wait_for(|is_too_late| *is_too_late && accepts_too_late);
                    too_late.await.map_or(RequestEnd::Stopped, |_| RequestEnd::TooLate)
                }
                Ok(None) => RequestEnd::Shed,
                Err(_) => RequestEnd::Stopped,
            }
        };
        tokio::select! {
            biased;
            proof = self.wait_for_proof(&exchange) => proof.map(|(record, token)| RequestEnd::Settled(record.into(), token)),
            end = driver_end => Ok(end),
        }
    }

    /// Passes the mail's driver to `on_driver`, or `None` if the request is shed.
    async fn join_or_run_driver(&self, request: DriverRequest, on_driver: impl FnOnce(Option<DriverHandle>)) {
        let DriverRequest { exchange, source, party, submission } = request;
        if let Some(handle) = self.find_driver(&exchange) {
            handle.add(submission);
            return on_driver(Some(handle));
        }
        // A queued request is not registered, or a flooding party could put another's mail at the end of its own queue.
        let Ok(_slot) = self.0.request_limits.driver_slots.acquire(source, party).await else {
            return on_driver(None);
        };
        let (handle, task) = self.register_driver(exchange);
        handle.add(submission);
        on_driver(Some(handle));
        if let Some(task) = task {
            task.run(None).await;
        }
    }

    /// Whether the mail is settled, once a token that another member has sent is verified.
    async fn is_settled_by_now(&self, exchange: &ExchangeId) -> Result<bool, Error> {
        if let Some(outcome) = self.witness().ledger().standing(exchange)? {
            self.0.options.token_replication.token(exchange, outcome.verdict).await?;
        }
        Ok(self.witness().stored_state().settled_record(exchange)?.is_some())
    }
}

/// Waits for `delay` after `start`, and again after each such period in which the checkpoint has advanced.
async fn wait_while_log_progresses(
    start: Instant,
    mut checkpoint: u64,
    delay: Duration,
    read_checkpoint: impl Fn() -> u64,
) {
    let mut due_at = start + delay;
    for _ in 0..MAX_POSTPONEMENTS {
        sleep_until(due_at.into()).await;
        let previous_checkpoint = std::mem::replace(&mut checkpoint, read_checkpoint());
        if checkpoint <= previous_checkpoint {
            return;
        }
        due_at += delay;
    }
    sleep_until(due_at.into()).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_driver_starts_later_only_while_the_log_makes_progress() {
        let delay = Duration::from_millis(20);
        // The checkpoint advances in so many periods. Each read is one chance to postpone the driver.
        for (advances, expected_reads, expected_periods) in [(0, 1, 1), (1, 2, 2), (2, 2, 3), (99, 2, 3)] {
            let (start, reads) = (Instant::now(), std::cell::Cell::new(0));
            let read_checkpoint = || 7 + (reads.replace(reads.get() + 1) + 1).min(advances);
            wait_while_log_progresses(start, 7, delay, read_checkpoint).await;
            assert_eq!(reads.get(), expected_reads, "with {advances} advances");
            assert!(start.elapsed() >= delay * expected_periods, "with {advances} advances");
        }
    }
}
