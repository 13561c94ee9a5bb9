//! Watching an exchange: a stream that reports its state and ends with the verdict.
//!
//! # Specification
//!
//! The first message is sent immediately: the verdict if there is one, otherwise undecided. Undecided is repeated as a
//! keepalive every `SIGN_OF_LIFE`, so that the client can detect a hung server. A server that may be missing a verdict
//! temporarily reports that instead and ends the stream, so that the client tries another. A verdict is the last
//! message. Once the deadline and grace period have passed by this server's clock, it requests the verdict Expired, and
//! retries at every keepalive while the leader's clock says that it is too early.
//!
//! # Relies on
//!
//! [`SigningHandle::certified`](crate::signing::SigningHandle::certified) wakes only the waiters of that exchange;
//! nothing is polled.
//!
//! # Guarantees
//!
//! - Each watch takes a permit from [`WatchStreamLimiter`], which has a limit per party and a total limit; beyond them
//!   the call is rejected. More connections, addresses or invented recipients do not give a party more permits
//!   ([`ClientQuotaKey`]).
//! - A sender's recipients without a certificate count as one party, and each gets only a small part of its permits
//!   (test `one_recipient_without_a_certificate_leaves_places_for_the_others`).
//! - The permit is released when the whole response has been sent, not when the verdict is known (test
//!   `a_watcher_has_its_place_until_its_answer_has_gone_out_or_its_time_is_over`).
//! - A stream ends after `LONGEST`, or on shutdown. The client then signs a new request.
//! - A stream whose client stops reading is not polled, so it cannot end that way. Its permit is still released soon
//!   afterwards, and its connection is closed (test
//!   `who_takes_nothing_has_a_place_for_no_longer_than_a_stream_may_last`).
//! - When a client disconnects, its permit, waiter and timers are dropped with the response that owns them; no task
//!   remains.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::{ClientIpPrefix, ConcurrencyLimit, ConcurrencyPermit, Connection};
use fairpost_api::v1::Outcome;
use fairpost_proto::ids::{ExchangeId, KeyId, Timestamp, Verdict};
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
use super::coordinator::{RequestCoordinator, VerifiedRequest};
use super::error;
use super::mail_requests::outcome;
use crate::config::Limits;
use crate::host::clock;
use crate::host::shutdown::halted;
use crate::ledger::{DecidedMailRecord, EpochHandoverStage, EpochResponsibleForMail};
use crate::store::VerifiedThresholdSignature;

/// The keepalive interval, at which "undecided" is repeated.
const SIGN_OF_LIFE: Duration = Duration::from_secs(10);
/// How long to wait for the token of an already recorded verdict before "undecided" is sent as the first message.
const FIRST: Duration = Duration::from_secs(1);
/// The retry delay when no permit is available. A watcher may hold its permit for minutes.
const RETRY: Duration = Duration::from_secs(10);
/// How long a stream lasts at most: less than the window within which its request was signed.
const LONGEST: Duration = Duration::from_secs(240);
/// How long after `LONGEST` the connection of a client that has stopped reading is closed.
const GRACE: Duration = Duration::from_secs(10);
/// A recipient without a certificate gets at most `1 / PART` of the permits that one sender's such recipients share.
const PART: usize = 32;

pub struct WatchStreamLimiter {
    contact: RequestCoordinator,
    window: ConcurrencyWindow,
    places: Seats,
    halted: watch::Receiver<bool>,
}

impl WatchStreamLimiter {
    pub fn new(
        contact: RequestCoordinator,
        admission: &Admission,
        limits: &Limits,
        halted: watch::Receiver<bool>,
    ) -> Self {
        let places = Seats::new(limits.watchers_per_party, limits.watchers);
        Self { contact, window: admission.window.clone(), places, halted }
    }

    /// Watches the exchange of an admitted request. A watcher's permit replaces the request's in-flight permit,
    /// `arrival`.
    pub(super) fn watch(
        &self,
        admitted: VerifiedRequest,
        source: ClientIpPrefix,
        arrival: Option<&InFlightRequestPermit>,
    ) -> Result<BoxStream<'static, Result<Outcome, Status>>, Status> {
        let place = self.places.take(admitted.party, admitted.signer);
        let place = place.map_err(|full| error::overloaded(&full, RETRY))?;
        let stands = self.contact.stands(&admitted.exchange)?;
        let now = Instant::now();
        let mut signs = interval_at(now, SIGN_OF_LIFE);
        signs.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let watching = Watching {
            exchange: admitted.exchange,
            verdict: Box::pin(verdict(self.contact.clone(), admitted, self.window.clone(), source)),
            stands,
            contact: self.contact.clone(),
            signs,
            end: now + LONGEST,
            halted: self.halted.clone(),
        };
        if let Some(arrival) = arrival {
            arrival.watch(place, LONGEST + GRACE);
        }
        Ok(Box::pin(stream::unfold(Some(watching), Watching::step)))
    }
}

/// The concurrency limits for watches: in total, per party, and per recipient without a certificate.
struct Seats {
    each: usize,
    part: usize,
    all: usize,
    places: Arc<ConcurrencyLimit<ClientQuotaKey>>,
    recipients: Arc<ConcurrencyLimit<(ClientQuotaKey, KeyId)>>,
}

/// One of the [`Seats`], free again when it is dropped.
#[derive(Debug)]
struct Taken {
    _place: ConcurrencyPermit<ClientQuotaKey>,
    _recipient: Option<ConcurrencyPermit<(ClientQuotaKey, KeyId)>>,
}

impl Seats {
    fn new(each: usize, all: usize) -> Self {
        let part = (each / PART).max(1);
        let (places, recipients) =
            (ConcurrencyLimit::new(each, all), ConcurrencyLimit::new(part, usize::MAX));
        Self { each, part, all, places, recipients }
    }

    /// Acquires a permit for `party`, whose request `signer` has signed. The error says which limit was reached.
    fn take(&self, party: ClientQuotaKey, signer: KeyId) -> Result<Taken, String> {
        let Self { each, part, all, places, recipients } = self;
        let recipient = match party {
            ClientQuotaKey::Certified(_) => None,
            ClientQuotaKey::NamedBy(_) => Some(recipients.take((party, signer)).ok_or_else(|| {
                format!(
                    "too many watches: a recipient without an X.509 certificate may have {part} open on each server for \
                     the mails of one sender"
                )
            })?),
        };
        let place = places.take(party).ok_or_else(|| {
            if places.taken() >= *all {
                return format!("too many watches: this server has reached its limit of {all}");
            }
            match party {
                ClientQuotaKey::Certified(_) => {
                    format!("too many watches: this client key has {each} open on this server, the limit for one key")
                }
                ClientQuotaKey::NamedBy(_) => format!(
                    "too many watches: one sender's recipients who have no X.509 certificate have reached \
                     their limit of {each} on this server"
                ),
            }
        })?;
        Ok(Taken { _place: place, _recipient: recipient })
    }
}

/// Holds a watcher's permit until it is dropped, but no longer than a stream may last.
pub(super) struct WatchPermit(AbortHandle);

impl WatchPermit {
    /// After `longest`, releases the permit and closes the connection, because the stream may never be polled again.
    pub(super) fn new(place: impl Send + 'static, connection: Arc<Connection>, longest: Duration) -> Self {
        let ending = tokio::spawn(async move {
            sleep(longest).await;
            drop(place);
            connection.cut();
        });
        Self(ending.abort_handle())
    }
}

impl Drop for WatchPermit {
    fn drop(&mut self) {
        self.0.abort();
    }
}

type Decided = (DecidedMailRecord, VerifiedThresholdSignature);

struct Watching {
    exchange: ExchangeId,
    verdict: BoxFuture<'static, Result<Decided, Status>>,
    /// Whether there was a verdict when it began.
    stands: bool,
    contact: RequestCoordinator,
    signs: Interval,
    end: Instant,
    halted: watch::Receiver<bool>,
}

impl Watching {
    /// The next message, and who goes on after it; neither at the end.
    async fn step(watching: Option<Self>) -> Option<(Result<Outcome, Status>, Option<Self>)> {
        let mut watching = watching?;
        if std::mem::take(&mut watching.stands)
            && let Ok(decided) = timeout(FIRST, &mut watching.verdict).await
        {
            return Some((decided.map(|decided| outcome(Some(decided))), None));
        }
        tokio::select! {
            biased;
            decided = &mut watching.verdict => Some((decided.map(|decided| outcome(Some(decided))), None)),
            () = halted(&mut watching.halted) => None,
            () = sleep_until(watching.end) => None,
            _ = watching.signs.tick() => Some(match watching.contact.may_deny(&watching.exchange) {
                Ok(()) => (Ok(outcome(None)), Some(watching)),
                // A certified verdict is usually a moment away from its token.
                Err(unknown) => {
                    let decided = timeout(FIRST, &mut watching.verdict).await.unwrap_or(Err(unknown));
                    (decided.map(|decided| outcome(Some(decided))), None)
                }
            }),
        }
    }
}

async fn verdict(
    contact: RequestCoordinator,
    admitted: VerifiedRequest,
    window: ConcurrencyWindow,
    source: ClientIpPrefix,
) -> Result<Decided, Status> {
    let certified = async {
        let certified = contact.witness.certified(&admitted.exchange).await;
        certified.map_err(error::internal)?;
        contact.finish(&admitted.exchange).await
    };
    tokio::select! {
        decided = certified => decided,
        expired = expiry(&contact, &admitted, &window, source) => expired,
        () = handed_over(&contact, &admitted) => Err(error::unavailable("a reconfiguration has moved this mail to the \
            cluster's new members: retry")),
    }
}

/// Waits until the exchange is left to the next epoch, of whose verdict nothing would be heard here.
async fn handed_over(contact: &RequestCoordinator, admitted: &VerifiedRequest) {
    let tenure = contact.ledger.tenure();
    tenure.reached(EpochHandoverStage::is_final).await;
    if tenure.owner_of(admitted.nro.bytes()) == EpochResponsibleForMail::This {
        pending().await
    }
}

/// Asks for Expired when it is due.
async fn expiry(
    contact: &RequestCoordinator,
    admitted: &VerifiedRequest,
    window: &ConcurrencyWindow,
    source: ClientIpPrefix,
) -> Result<Decided, Status> {
    let due = admitted.nro.payload().terms.expires.plus(contact.view.parameters().grace);
    loop {
        // By the clock each time: it may have been set since.
        let left = until(due, clock::now());
        if left > LONGEST {
            return pending().await;
        }
        if left.is_zero() {
            // A mailing's exchanges all expire at once.
            let permit = match window.enter(source, admitted.exchange, false).await {
                Ok(permit) => permit,
                Err(shed) => {
                    sleep(shed.get_details_retry_info().and_then(|info| info.retry_delay).unwrap_or(RETRY))
                        .await;
                    continue;
                }
            };
            let admitted = VerifiedRequest { now: clock::now(), nro: admitted.nro.clone(), ..*admitted };
            let demand = contact.demand(&admitted, Verdict::Expired, None)?;
            let decided = contact.decide(&admitted, &demand).await.inspect(move |_| permit.complete());
            match decided {
                // The leader's clock is behind this one: not yet.
                Err(status) if status.code() == Code::FailedPrecondition => sleep(SIGN_OF_LIFE).await,
                decided => return decided,
            }
        } else {
            sleep(left).await;
        }
    }
}

fn until(due: Timestamp, now: Timestamp) -> Duration {
    Duration::from_millis(due.millis().saturating_sub(now.millis()))
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    const KEYS: [KeyId; 3] = [KeyId::new([1; 32]), KeyId::new([2; 32]), KeyId::new([3; 32])];

    /// A place for whoever has this key, which is certified.
    fn take(seats: &Seats, key: KeyId) -> Result<Taken, String> {
        seats.take(ClientQuotaKey::Certified(key), key)
    }

    #[test]
    fn what_is_due_is_not_waited_for() {
        let at = |millis| Timestamp::from_millis(millis).unwrap();
        assert_eq!(until(at(1500), at(1000)), Duration::from_millis(500));
        assert_eq!(until(at(1000), at(1000)), Duration::ZERO);
        assert_eq!(until(at(1000), at(1001)), Duration::ZERO);
    }

    #[tokio::test]
    async fn who_takes_nothing_has_a_place_for_no_longer_than_a_stream_may_last() {
        let (seats, connection) = (Seats::new(1, 1), Connection::new());
        let long = Duration::from_secs(30);
        let seat =
            |longest| WatchPermit::new(take(&seats, KEYS[0]).unwrap(), Arc::clone(&connection), longest);
        // One that ends in time leaves its place, and the connection as it is.
        drop(seat(long));
        crate::testing::until("a free place", || take(&seats, KEYS[0]).is_ok()).await;
        assert!(!connection.is_cut());
        // Of this one nobody hears any more.
        let _seat = seat(Duration::from_millis(1));
        let cut = poll_fn(|context| connection.poll_cut(context));
        timeout(long, cut).await.expect("the end of the connection");
        assert!(take(&seats, KEYS[0]).is_ok());
    }

    #[test]
    fn one_party_can_not_take_the_places_of_others() {
        let seats = Seats::new(2, 3);
        let [one, other, third] = KEYS;
        let mine = [take(&seats, one).unwrap(), take(&seats, one).unwrap()];
        let full = take(&seats, one).unwrap_err();
        assert!(full.contains("has 2 open") && full.contains("one key"), "{full}");
        let theirs = take(&seats, other).expect("a place that one party can't have");
        let full = take(&seats, third).unwrap_err();
        assert!(full.contains("this server has reached its limit of 3"), "{full}");
        drop((mine, theirs));
        assert!(take(&seats, one).is_ok(), "a place is free again when its watcher has gone");
    }
}
