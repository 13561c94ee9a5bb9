//! Watching an exchange: a stream that reports its state and ends with the verdict.
//!
//! # Specification
//!
//! The first message is sent immediately: the verdict if there is one, otherwise undecided. Undecided is repeated as a
//! keepalive every `KEEPALIVE_INTERVAL`, so that the client can detect a hung server. A server that may be missing a
//! verdict temporarily reports that instead and ends the stream, so that the client tries another. A verdict is the
//! last message. Once the deadline and grace period have passed by this server's clock, it requests the verdict
//! Expired, and retries at every keepalive while the leader's clock says that it is too early.
//!
//! # Relies on
//!
//! [`SigningHandle::certified`](crate::signing::SigningHandle::certified) wakes only the waiters of that exchange, and
//! so does a proof from a direct round; nothing is polled.
//!
//! # Guarantees
//!
//! - Each watch takes a permit from [`WatchStreamLimiter`], which has a limit per party and a total limit; beyond them
//!   the call is rejected. More connections, addresses or invented recipients do not give a party more permits
//!   ([`ClientQuotaKey`]).
//! - A sender's recipients without a certificate count as one party, and each gets only a small part of its permits
//!   (test `one_uncertified_recipient_cannot_take_all_watch_slots`).
//! - The permit is released when the whole response has been sent, not when the verdict is known (test
//!   `a_watcher_holds_its_slot_until_its_response_is_sent_or_times_out`).
//! - A stream ends after `MAX_STREAM_DURATION`, or on shutdown. The client then signs a new request.
//! - A stream whose client stops reading is not polled, so it cannot end that way. Its permit is still released soon
//!   afterwards, and its connection is closed (test
//!   `an_unread_watch_loses_its_slot_after_the_maximum_duration`).
//! - When a client disconnects, its permit, waiter and timers are dropped with the response that owns them; no task
//!   remains.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::{ClientIpPrefix, ConcurrencyLimit, ConcurrencyPermit, Connection};
use fairpost_api::v1::Outcome;
use fairpost_proto::ids::{ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_witness::epoch::tenure::EpochResponsibleForMail;
use fairpost_witness::ledger::DecidedMailRecord;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, sleep, sleep_until, timeout};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::admission::concurrency_limit::ConcurrencyWindow;
use super::admission::layer::InFlightRequestPermit;
use super::admission::{Admission, ClientQuotaKey};
use super::coordinator::{RequestCoordinator, VerifiedRequest, WaitingRequest};
use super::mail_requests::outcome;
use crate::config::Limits;
use crate::host::clock;
use crate::host::shutdown::wait_for_shutdown;
use crate::members::error;
use crate::store::VerifiedThresholdSignature;

/// The keepalive interval, at which "undecided" is repeated.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// How long to wait for the token of an already recorded verdict before "undecided" is sent as the first message.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(1);
/// The retry delay when no permit is available. A watcher may hold its permit for minutes.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// How long a stream lasts at most: less than the window within which its request was signed.
const MAX_STREAM_DURATION: Duration = Duration::from_secs(240);
/// How long after `MAX_STREAM_DURATION` the connection of a client that has stopped reading is closed.
const DISCONNECT_DELAY: Duration = Duration::from_secs(10);
/// A recipient without a certificate gets at most its party's limit, divided by this.
const RECIPIENT_QUOTA_DIVISOR: usize = 32;

pub(crate) struct WatchStreamLimiter {
    contact: RequestCoordinator,
    window: ConcurrencyWindow,
    slots: WatchSlots,
    shutdown: watch::Receiver<bool>,
}

impl WatchStreamLimiter {
    pub(crate) fn new(
        contact: RequestCoordinator,
        admission: &Admission,
        limits: &Limits,
        shutdown: watch::Receiver<bool>,
    ) -> Self {
        let slots = WatchSlots::new(limits.watchers_per_party, limits.watchers);
        Self { contact, window: admission.window.clone(), slots, shutdown }
    }

    /// Watches the exchange of an admitted request. A watcher's slot replaces the request's in-flight slot.
    pub(super) fn watch(
        &self,
        verified_request: VerifiedRequest,
        source: ClientIpPrefix,
        in_flight_permit: Option<&InFlightRequestPermit>,
    ) -> Result<BoxStream<'static, Result<Outcome, Status>>, Status> {
        let slot = self.slots.try_acquire(verified_request.party, verified_request.signer);
        let slot = slot.map_err(|reason| error::overloaded(&reason, RETRY_DELAY))?;
        let has_verdict = self.contact.has_verdict(&verified_request.exchange)?;
        let now = Instant::now();
        let mut keepalives = interval_at(now, KEEPALIVE_INTERVAL);
        keepalives.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let state = WatchState {
            exchange: verified_request.exchange,
            verdict_future: Box::pin(wait_for_verdict(
                self.contact.clone(),
                verified_request,
                self.window.clone(),
                source,
            )),
            had_verdict_at_start: has_verdict,
            contact: self.contact.clone(),
            keepalives,
            deadline: now + MAX_STREAM_DURATION,
            shutdown: self.shutdown.clone(),
        };
        if let Some(in_flight_permit) = in_flight_permit {
            in_flight_permit.convert_to_watcher(slot, MAX_STREAM_DURATION + DISCONNECT_DELAY);
        }
        Ok(Box::pin(stream::unfold(Some(state), WatchState::next_message)))
    }
}

/// The concurrency limits for watches: in total, per party, and per recipient without a certificate.
struct WatchSlots {
    max_per_party: usize,
    max_per_recipient: usize,
    max_total: usize,
    party_slots: Arc<ConcurrencyLimit<ClientQuotaKey>>,
    recipient_slots: Arc<ConcurrencyLimit<(ClientQuotaKey, KeyId)>>,
}

/// One of the [`WatchSlots`], free again when it is dropped.
#[derive(Debug)]
struct WatchSlot {
    _party_permit: ConcurrencyPermit<ClientQuotaKey>,
    _recipient_permit: Option<ConcurrencyPermit<(ClientQuotaKey, KeyId)>>,
}

impl WatchSlots {
    fn new(max_per_party: usize, max_total: usize) -> Self {
        let max_per_recipient = (max_per_party / RECIPIENT_QUOTA_DIVISOR).max(1);
        let (party_slots, recipient_slots) = (
            ConcurrencyLimit::new(max_per_party, max_total),
            ConcurrencyLimit::new(max_per_recipient, usize::MAX),
        );
        Self { max_per_party, max_per_recipient, max_total, party_slots, recipient_slots }
    }

    /// Acquires a permit for `party`, whose request `signer` has signed. The error says which limit was reached.
    fn try_acquire(&self, party: ClientQuotaKey, signer: KeyId) -> Result<WatchSlot, String> {
        let Self { max_per_party, max_per_recipient, max_total, party_slots, recipient_slots } = self;
        let recipient_permit = match party {
            ClientQuotaKey::Certified(_) => None,
            ClientQuotaKey::NamedBy(_) => Some(recipient_slots.take((party, signer)).ok_or_else(|| {
                format!(
                    "too many watches: a recipient without an X.509 certificate may have {max_per_recipient} open on \
                     each server for the mails of one sender"
                )
            })?),
        };
        let party_permit = party_slots.take(party).ok_or_else(|| {
            if party_slots.taken() >= *max_total {
                return format!("too many watches: this server has reached its limit of {max_total}");
            }
            match party {
                ClientQuotaKey::Certified(_) => {
                    format!(
                        "too many watches: this client key has {max_per_party} open on this server, the limit for one \
                         key"
                    )
                }
                ClientQuotaKey::NamedBy(_) => format!(
                    "too many watches: one sender's recipients who have no X.509 certificate have reached \
                     their limit of {max_per_party} on this server"
                ),
            }
        })?;
        Ok(WatchSlot { _party_permit: party_permit, _recipient_permit: recipient_permit })
    }
}

/// Holds a watcher's permit until it is dropped, but no longer than a stream may last.
pub(super) struct WatchPermit(AbortHandle);

impl WatchPermit {
    /// After `max_duration`, releases the permit and closes the connection, because the stream may never be polled
    /// again.
    pub(super) fn new(
        permit: impl Send + 'static,
        connection: Arc<Connection>,
        max_duration: Duration,
    ) -> Self {
        let expiry_task = tokio::spawn(async move {
            sleep(max_duration).await;
            drop(permit);
            connection.cut();
        });
        Self(expiry_task.abort_handle())
    }
}

impl Drop for WatchPermit {
    fn drop(&mut self) {
        self.0.abort();
    }
}

type VerdictAndToken = (DecidedMailRecord, VerifiedThresholdSignature);

struct WatchState {
    exchange: ExchangeId,
    verdict_future: BoxFuture<'static, Result<VerdictAndToken, Status>>,
    had_verdict_at_start: bool,
    contact: RequestCoordinator,
    keepalives: Interval,
    deadline: Instant,
    shutdown: watch::Receiver<bool>,
}

impl WatchState {
    /// Returns the next message, with the state to continue from unless that message is the last. `None` ends the
    /// stream.
    async fn next_message(state: Option<Self>) -> Option<(Result<Outcome, Status>, Option<Self>)> {
        let mut state = state?;
        if std::mem::take(&mut state.had_verdict_at_start)
            && let Ok(verdict) = timeout(TOKEN_TIMEOUT, &mut state.verdict_future).await
        {
            return Some((verdict.map(|verdict| outcome(Some(verdict))), None));
        }
        tokio::select! {
            biased;
            verdict = &mut state.verdict_future => Some((verdict.map(|verdict| outcome(Some(verdict))), None)),
            () = wait_for_shutdown(&mut state.shutdown) => None,
            () = sleep_until(state.deadline) => None,
            _ = state.keepalives.tick() => Some(match state.contact.may_deny(&state.exchange) {
                Ok(()) => (Ok(outcome(None)), Some(state)),
                // This server may not answer "undecided". If the reason is a certified verdict, its token usually
                // follows in a moment.
                Err(status) => {
                    let verdict = timeout(TOKEN_TIMEOUT, &mut state.verdict_future).await.unwrap_or(Err(status));
                    (verdict.map(|verdict| outcome(Some(verdict))), None)
                }
            }),
        }
    }
}

async fn wait_for_verdict(
    contact: RequestCoordinator,
    verified_request: VerifiedRequest,
    window: ConcurrencyWindow,
    source: ClientIpPrefix,
) -> Result<VerdictAndToken, Status> {
    let outside_ledger = contact.collector.received_bundle(&verified_request.exchange).await;
    if let Some((record, _, token)) = outside_ledger.map_err(error::internal)? {
        return Ok((record, token));
    }
    let request = WaitingRequest { source, verified_request: &verified_request, command: None };
    let certified_verdict = async {
        // A token makes the verdict final, even if the ledger's leaf never gets a certificate.
        if contact.witness.token(&verified_request.exchange).map_err(error::internal)?.is_some() {
            return contact.decide_either_way(request).await;
        }
        let result = contact.witness.certified(&verified_request.exchange).await;
        result.map_err(error::internal)?;
        contact.decide_either_way(request).await
    };
    tokio::select! {
        biased;
        result = certified_verdict => result,
        result = contact.wait_for_direct_proof(&verified_request.exchange), if contact.direct_rounds.is_enabled() => result,
        result = expire_when_due(&contact, &verified_request, &window, source) => result,
        () = wait_for_handover(&contact, &verified_request) => {
            Err(error::unavailable("a reconfiguration has moved this mail to the cluster's new members: retry"))
        }
    }
}

/// Waits until the exchange has passed to the next epoch, whose verdict this engine would never learn.
async fn wait_for_handover(contact: &RequestCoordinator, verified_request: &VerifiedRequest) {
    let tenure = contact.ledger.tenure();
    tenure.frozen().await;
    if tenure.owner_of(verified_request.nro.bytes()) == EpochResponsibleForMail::This {
        pending().await
    }
}

/// Requests the verdict Expired once the mail's deadline and grace period have passed.
async fn expire_when_due(
    contact: &RequestCoordinator,
    verified_request: &VerifiedRequest,
    window: &ConcurrencyWindow,
    source: ClientIpPrefix,
) -> Result<VerdictAndToken, Status> {
    let expires_at = verified_request.nro.payload().terms.expires.plus(contact.view.parameters().grace);
    loop {
        // Read the clock in each iteration, because it may have been adjusted during the sleep.
        let time_left = time_until(expires_at, clock::now());
        if time_left > MAX_STREAM_DURATION {
            return pending().await;
        }
        if time_left.is_zero() {
            match Box::pin(request_expiry(contact, verified_request, window, source)).await {
                Err(rejection) if rejection.code() == Code::ResourceExhausted => {
                    let retry_info = rejection.get_details_retry_info();
                    sleep(retry_info.and_then(|info| info.retry_delay).unwrap_or(RETRY_DELAY)).await;
                }
                // The leader's clock is behind this node's, so the mail has not expired there yet.
                Err(status) if status.code() == Code::FailedPrecondition => sleep(KEEPALIVE_INTERVAL).await,
                result => return result,
            }
        } else {
            sleep(time_left).await;
        }
    }
}

async fn request_expiry(
    contact: &RequestCoordinator,
    verified_request: &VerifiedRequest,
    window: &ConcurrencyWindow,
    source: ClientIpPrefix,
) -> Result<VerdictAndToken, Status> {
    // Use the admission window, because a mailing's exchanges all expire at once.
    let exchange = verified_request.exchange;
    let permit = if contact.skips_window(&exchange) {
        None
    } else {
        Some(window.acquire(source, exchange, false).await?)
    };
    let verified_request = VerifiedRequest { now: clock::now(), ..verified_request.clone() };
    let command = contact.build_command(&verified_request, Verdict::Expired, None)?;
    let request = WaitingRequest { source, verified_request: &verified_request, command: Some(&command) };
    match permit {
        Some(permit) => contact.decide_either_way(request).await.inspect(move |_| permit.complete()),
        None => contact.decide_by_driver(request).await,
    }
}

fn time_until(deadline: Timestamp, now: Timestamp) -> Duration {
    Duration::from_millis(deadline.millis().saturating_sub(now.millis()))
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    const KEYS: [KeyId; 3] = [KeyId::new([1; 32]), KeyId::new([2; 32]), KeyId::new([3; 32])];

    fn acquire(slots: &WatchSlots, key: KeyId) -> Result<WatchSlot, String> {
        slots.try_acquire(ClientQuotaKey::Certified(key), key)
    }

    #[test]
    fn the_time_until_a_past_deadline_is_zero() {
        let at = |millis| Timestamp::from_millis(millis).unwrap();
        assert_eq!(time_until(at(1500), at(1000)), Duration::from_millis(500));
        assert_eq!(time_until(at(1000), at(1000)), Duration::ZERO);
        assert_eq!(time_until(at(1000), at(1001)), Duration::ZERO);
    }

    #[tokio::test]
    async fn an_unread_watch_loses_its_slot_after_the_maximum_duration() {
        let (slots, connection) = (WatchSlots::new(1, 1), Connection::new());
        let long = Duration::from_secs(30);
        let watch =
            |limit| WatchPermit::new(acquire(&slots, KEYS[0]).unwrap(), Arc::clone(&connection), limit);
        // A watch that ends in time frees its slot and keeps its connection.
        drop(watch(long));
        crate::testing::until("the release of the watch slot", || acquire(&slots, KEYS[0]).is_ok()).await;
        assert!(!connection.is_cut());
        let _unread = watch(Duration::from_millis(1));
        let cut = poll_fn(|context| connection.poll_cut(context));
        timeout(long, cut).await.expect("the server closes the unread watch's connection");
        assert!(acquire(&slots, KEYS[0]).is_ok());
    }

    #[test]
    fn one_party_cannot_take_the_watch_slots_of_others() {
        let slots = WatchSlots::new(2, 3);
        let [one, other, third] = KEYS;
        let own_slots = [acquire(&slots, one).unwrap(), acquire(&slots, one).unwrap()];
        let error = acquire(&slots, one).unwrap_err();
        assert!(error.contains("has 2 open") && error.contains("one key"), "{error}");
        let other_slot = acquire(&slots, other).expect("another party still gets a slot");
        let error = acquire(&slots, third).unwrap_err();
        assert!(error.contains("this server has reached its limit of 3"), "{error}");
        drop((own_slots, other_slot));
        assert!(acquire(&slots, one).is_ok(), "a dropped watch frees its slot");
    }
}
