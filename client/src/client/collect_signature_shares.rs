//! Collects signature shares from all servers, in parallel with a call that is not completing.
//!
//! # Specification
//!
//! A call that completes promptly requests no shares. When no server has given a verified answer within twice the hedge
//! delay, or one gave an invalid answer, timed out or made no progress, all servers are asked for their shares at once,
//! each for at most [`Options::attempt`](super::Options::attempt). A server that returns none, because it knows no
//! verdict yet or makes no progress, is retried with backoff as long as the call lasts. For a watch, which may last for
//! days, collection begins later and the backoff is long ([`PollingBackoff`]), until a share shows that `q`
//! members have a quorum certificate. `q` shares combine into the token ([`ReceivedSignatureShares`]). The call ends
//! with its own answer or with the token, whichever comes first.
//!
//! A server that sends something invalid is marked as Byzantine, and not asked again for this token. A server that was
//! marked before is asked later than the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::ShareParts;
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_proto::request::Method;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::Client;
use super::error::{Error, Failure, FailureKind};
use super::hedging_schedule::HedgingSchedule;
use super::response_quorum::UnverifiableResponse;
use super::retrying_call::{self, LONGEST_PAUSE};
use super::signature_shares::{CombinedSignature, ReceivedSignatureShares};
use crate::messages::sealed_mail::SealedMail;
use crate::pki::identity::Identity;

/// The result of a share request: the share, an error status, or the timeout that elapsed.
pub(super) type SignatureShareResponse = Result<Result<ShareParts, Status>, Duration>;

/// The initial backoff, during a watch, for a server that knows no verdict.
#[derive(Clone, Copy, Debug)]
pub(super) struct PollingBackoff(pub(super) Duration);

impl PollingBackoff {
    /// The maximum backoff, as a multiple of the initial one.
    pub(super) const MOST: u32 = 4;

    /// The backoff after `times` requests. It doubles each time.
    fn after(self, times: u32) -> Duration {
        self.0 * 1_u32.checked_shl(times.saturating_sub(1)).unwrap_or(Self::MOST).clamp(1, Self::MOST)
    }
}

/// Collects the signature shares for one call.
pub(super) struct SignatureShareCollector<'c> {
    client: Client,
    identity: &'c Identity,
    mail: &'c SealedMail,
    /// When collection starts.
    due: Instant,
    /// For a watch: the backoff that applies until the first share arrives.
    rest: Option<PollingBackoff>,
    /// Who is asked when, once it has begun.
    schedule: Option<HedgingSchedule>,
    under_way: FuturesUnordered<BoxFuture<'static, (usize, SignatureShareResponse)>>,
    shares: ReceivedSignatureShares,
    /// Why each of the other servers has returned no share.
    refusals: BTreeMap<usize, (FailureKind, String)>,
}

impl<'c> SignatureShareCollector<'c> {
    /// Creates a collector that starts at `due`, or earlier if a server fails.
    pub(super) fn new(client: &Client, identity: &'c Identity, mail: &'c SealedMail, due: Instant) -> Self {
        Self {
            client: client.clone(),
            identity,
            mail,
            due,
            rest: None,
            schedule: None,
            under_way: FuturesUnordered::new(),
            shares: ReceivedSignatureShares::new(Arc::clone(&client.trust), mail.exchange()),
            refusals: BTreeMap::new(),
        }
    }

    /// Sets the backoff that applies to each server until the first share arrives.
    pub(super) fn resting(self, rest: PollingBackoff) -> Self {
        Self { rest: Some(rest), ..self }
    }

    /// Starts collection now, unless it has already started. Called when a server fails.
    pub(super) fn hurry(&mut self, now: Instant) {
        self.due = self.due.min(now);
    }

    /// Begins no earlier than `until`, if it has not begun.
    pub(super) fn defer(&mut self, until: Instant) {
        if self.schedule.is_none() {
            self.due = self.due.max(until);
        }
    }

    /// Sends the requests that are due. `left` is the time that remains for the call.
    pub(super) fn prepare(&mut self, now: Instant, left: Duration) -> Result<(), Error> {
        if now < self.due {
            return Ok(());
        }
        let client = &self.client;
        let refusals = &mut self.refusals;
        let schedule = self.schedule.get_or_insert_with(|| all_but_liars(client, refusals, now));
        while let Some(place) = schedule.pick(&client.roster.order(), now) {
            let Some(node) = client.roster.nodes.get(place) else { continue };
            let limit = left.min(client.options.attempt);
            let request = client.request(Method::Proof, self.identity, self.mail, None, Some(limit))?;
            let mut exchange = ExchangeClient::new(node.channel.clone());
            self.under_way.push(Box::pin(async move {
                let given = timeout(limit, exchange.get_share(request)).await;
                (place, given.map(|given| given.map(tonic::Response::into_inner)).map_err(|_elapsed| limit))
            }));
        }
        Ok(())
    }

    /// When [`SignatureShareCollector::prepare`] next has work to do, unless a response arrives first.
    pub(super) fn wake(&self) -> Option<Instant> {
        self.schedule.as_ref().map_or(Some(self.due), HedgingSchedule::wake)
    }

    /// Waits for the next response; `None` if no request is in flight. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<(usize, SignatureShareResponse)> {
        self.under_way.next().await
    }

    /// Cancels all requests in flight.
    pub(super) fn clear(&mut self) {
        self.under_way.clear();
    }

    /// Processes a server's response. Returns the token and its supporting data if this share completes it.
    pub(super) fn take(&mut self, place: usize, given: SignatureShareResponse) -> Option<CombinedSignature> {
        let said = match given {
            Ok(Ok(parts)) => {
                self.refusals.remove(&place);
                match self.shares.take(place, parts) {
                    Ok(()) => {
                        let (made, liars) = self.shares.combine();
                        for (liar, lie) in liars {
                            self.lied(liar, &lie);
                        }
                        return made;
                    }
                    Err(lie) => {
                        self.lied(place, &lie);
                        return None;
                    }
                }
            }
            Ok(Err(status)) => {
                self.again(place, retrying_call::retry_delay(&status));
                retrying_call::interpret(&status)
            }
            Err(limit) => {
                self.again(place, Duration::ZERO);
                retrying_call::silent(limit)
            }
        };
        let refusal = match said {
            UnverifiableResponse::Undecided => {
                (FailureKind::Undecided, "knows no verdict for this mail".to_owned())
            }
            UnverifiableResponse::Rejected(rejection) => (FailureKind::Rejected, rejection.to_string()),
            UnverifiableResponse::Failed(fault, message) => (fault, message),
        };
        self.refusals.insert(place, refusal);
        None
    }

    /// Asks this server again, after a pause or when it told to.
    fn again(&mut self, place: usize, told: Duration) {
        let rest = self.rest.filter(|_| self.shares.found() == 0);
        if let Some(schedule) = &mut self.schedule {
            let rest = rest.map_or(Duration::ZERO, |rest| rest.after(schedule.times(place)));
            let share = retrying_call::share();
            schedule.failed(place, Instant::now(), told.max(rest.mul_f64(share)), share);
        }
    }

    fn lied(&mut self, place: usize, lie: &str) {
        self.client.lied(place, lie);
        self.refusals.insert(
            place,
            (FailureKind::Lied, format!("the server's signature share does not verify: {lie}")),
        );
    }

    /// The error for a call that timed out. `None` if no plausible share arrived, since the call's own error is then
    /// more informative.
    pub(super) fn too_few(self) -> Option<Error> {
        let (needed, found) = (self.shares.needed(), self.shares.found());
        let name = |place: usize| self.client.roster.nodes.get(place).map(|node| node.name.clone());
        let failures = self
            .refusals
            .into_iter()
            .filter_map(|(place, (fault, message))| Some(Failure { node: name(place)?, fault, message }));
        (found > 0).then(|| Error::TooFewShares { needed, found, failures: failures.collect() })
    }
}

/// A schedule that asks all servers at once, but delays those that are marked as Byzantine.
fn all_but_liars(
    client: &Client,
    refusals: &mut BTreeMap<usize, (FailureKind, String)>,
    now: Instant,
) -> HedgingSchedule {
    let nodes = client.roster.nodes.len();
    let mut schedule = HedgingSchedule::new(nodes, nodes, Duration::ZERO, now);
    for place in (0..nodes).filter(|place| client.roster.has_lied(*place)) {
        schedule.failed(place, now, LONGEST_PAUSE, retrying_call::share());
        refusals.insert(
            place,
            (
                FailureKind::Lied,
                "this server gave an invalid answer before, so the others are asked first".to_owned(),
            ),
        );
    }
    schedule
}
