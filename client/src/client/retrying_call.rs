//! Sends one call to servers, following the schedule, until a response verifies or their signature shares combine into
//! one ([`SignatureShareCollector`]).

use std::error::Error as _;
use std::mem;
use std::time::Duration;

use fairpost_api::tls::connect_error;
use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_api::v1::{GetNodeRequest, PartyRequest};
use fairpost_proto::request::{self, Method};
use fairpost_proto::trust::Trust;
use futures::future::{BoxFuture, FutureExt as _, join_all};
use futures::stream::{FuturesUnordered, StreamExt as _};
use rand::rngs::OsRng;
use rand::{Rng as _, RngCore as _};
use tokio::time::{Instant, sleep_until, timeout};
use tonic::{Code, Request, Response, Status};
use tonic_types::StatusExt as _;

use super::collect_signature_shares::SignatureShareCollector;
use super::connection::Connection;
use super::error::{Error, FailureKind, Rejection};
use super::hedging_schedule::HedgingSchedule;
use super::nodes::Node;
use super::rejection_reason::Reason;
use super::response::{CheckedResponse, check_erasure};
use super::response_quorum::{AgreedResponse, ResponseTally, UnverifiableResponse};
use super::signature_shares::FromCombinedSignature;
use super::{Client, FRESH, collect_signature_shares};
use crate::messages::sealed_mail::SealedMail;
use crate::pki::identity::Identity;

/// The initial backoff after a server fails. It doubles with each failure.
pub(super) const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// The maximum backoff.
pub(super) const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// The shortest hedge delay.
const FLOOR: Duration = Duration::from_millis(50);
/// The maximum retry delay that a server can request.
const LONGEST_TOLD: Duration = Duration::from_secs(60);
/// How long a throttled call waits before it checks the throttle again.
const THROTTLED: Duration = Duration::from_millis(500);
/// The maximum number of characters shown from a server's error message.
const WORDS: usize = 200;
/// The timeout of the liveness probe that is sent to an unresponsive server.
const SIGN_OF_LIFE: Duration = Duration::from_secs(1);

/// One method of the service.
pub(super) type Call<R> =
    fn(ExchangeClient<Connection>, Request<PartyRequest>) -> BoxFuture<'static, Result<Response<R>, Status>>;

/// One call, whichever members it goes to.
struct Question<'q, R> {
    method: Method,
    identity: &'q Identity,
    mail: &'q SealedMail,
    evidence: Option<&'q [u8]>,
    call: Call<R>,
    end: Instant,
}

/// What happened first.
enum Happened<R> {
    /// The server at this place, asked then, answered or was silent for so long.
    Answer(usize, Instant, Result<Result<Response<R>, Status>, Duration>),
    /// The server at this place, asked for its share, gave this.
    Share(usize, collect_signature_shares::SignatureShareResponse),
    /// The connection to the server at this index, which was asked at that time, has been replaced.
    Replaced(usize, Instant),
    /// It is time for something.
    Time,
}

impl Client {
    /// Queries the newest view's members until `judge` verifies a response, their signature shares combine into one, or
    /// enough of them report "undecided" (`None`). Dropping the future cancels all pending work.
    pub(super) async fn ask<R: FromCombinedSignature, T>(
        &self,
        method: Method,
        identity: &Identity,
        mail: &SealedMail,
        evidence: Option<&[u8]>,
        call: Call<R>,
        judge: impl Fn(&Trust, R) -> Result<CheckedResponse<T>, String> + Send + Sync,
    ) -> Result<Option<T>, Error> {
        let end = Instant::now() + self.options.deadline;
        let question = &Question { method, identity, mail, evidence, call, end };
        let (judge, mut is_repeated) = (&judge, false);
        let ask = |client: Self| {
            let mut tally = client.tally();
            if mem::replace(&mut is_repeated, true) && evidence.is_some() {
                // What was sent to the members of an earlier view may have arrived.
                (0..client.roster.nodes.len()).for_each(|place| tally.sent(place));
            }
            async move { client.ask_members(question, tally, |given| judge(&client.trust, given)).await }
        };
        self.following(FRESH, end, ask, |result| matches!(result, Ok(Some(_))))
            .await
            .map_err(|error| self.with_view_conflict(error))
    }

    async fn ask_members<R: FromCombinedSignature, T>(
        &self,
        question: &Question<'_, R>,
        mut tally: ResponseTally,
        judge: impl Fn(R) -> Result<CheckedResponse<T>, String> + Send,
    ) -> Result<Option<T>, Error> {
        let Question { method, identity, mail, evidence, call, end } = *question;
        let started = Instant::now();
        let hedge = self.hedge(method);
        let mut schedule = HedgingSchedule::new(self.roster.nodes.len(), self.faults() + 1, hedge, started);
        let mut urgent = match method {
            Method::Redeem => Some(started + self.calm(mail)),
            // One node that is left has the answer, and it may be the last to be asked.
            Method::Status | Method::Proof => Some(started + 2 * hedge),
            Method::Withdraw | Method::Refuse => None,
        };
        let mut collecting = SignatureShareCollector::new(self, identity, mail, started + 2 * hedge);
        let mut under_way = FuturesUnordered::new();
        let mut replacements = FuturesUnordered::new();
        // Whether all nodes are asked at once; and whether one has lied or was silent, which overload does not explain.
        let (mut is_hasty, mut has_lost_node) = (false, false);
        loop {
            let now = Instant::now();
            let left = end.saturating_duration_since(now);
            if left.is_zero() {
                for place in schedule.under_way() {
                    tally.cut_off(place, silent(self.options.attempt.min(self.options.deadline)));
                }
                return Err(match collecting.too_few() {
                    Some(error) => error,
                    None => self.give_up(tally).await,
                });
            }
            let is_throttled = !is_hasty && self.roster.throttle().is_throttled(now);
            if is_throttled && method != Method::Redeem {
                urgent = urgent.map(|urgent| urgent.max(now + THROTTLED));
            }
            if urgent.is_some_and(|urgent| urgent <= now) {
                schedule.hasten(now);
                (urgent, is_hasty) = (None, true);
            }
            if is_throttled && !has_lost_node {
                collecting.defer(now + THROTTLED);
            }
            while let Some(place) = self.pick(&mut schedule, is_hasty, now) {
                let Some(node) = self.roster.nodes.get(place) else { continue };
                let limit = left.min(self.options.attempt);
                let request = self.request(method, identity, mail, evidence, Some(limit))?;
                let asking = timeout(limit, call(ExchangeClient::new(node.channel.clone()), request));
                under_way.push(async move { (place, now, asking.await.map_err(|_elapsed| limit)) });
                replacements.push(node.channel.replaced().map(move |()| Happened::Replaced(place, now)));
            }
            collecting.prepare(now, left)?;
            let wakes = [schedule.wake(), collecting.wake(), urgent];
            let wake = wakes.into_iter().flatten().fold(end, Instant::min);
            let happened = tokio::select! {
                Some((place, asked, given)) = under_way.next() => Happened::Answer(place, asked, given),
                Some((place, given)) = collecting.next() => Happened::Share(place, given),
                Some(replaced) = replacements.next() => replaced,
                () = sleep_until(wake) => Happened::Time,
            };
            let (place, asked, given) = match happened {
                // The failure of a replaced connection says nothing about the server.
                Happened::Answer(place, asked, Err(_) | Ok(Err(_))) if !schedule.is_current(place, asked) => {
                    continue;
                }
                Happened::Answer(place, asked, given) => (place, asked, given),
                Happened::Replaced(index, sent_at) => {
                    if schedule.is_current(index, sent_at) {
                        tally.sent(index);
                        schedule.release(index);
                    }
                    continue;
                }
                Happened::Share(place, given) => {
                    let Some((parts, token)) = collecting.take(place, given) else { continue };
                    let handing = self.hand_in(mail.exchange(), parts.state, &token);
                    match judge(R::of(parts, &token)) {
                        Ok(CheckedResponse::Proven(proven)) => {
                            handing.await;
                            // They had time enough, and gave nothing. Who was asked just now had not.
                            let slow = schedule.under_way_for(hedge, Instant::now());
                            slow.for_each(|place| self.roster.failed(place));
                            return Ok(Some(proven));
                        }
                        Ok(CheckedResponse::Undecided) => {}
                        Err(lie) => {
                            tracing::warn!(
                                lie,
                                "the threshold signature combined from the servers' signature shares does not verify"
                            )
                        }
                    }
                    continue;
                }
                Happened::Time => continue,
            };
            let mut told = Duration::ZERO;
            // All but a connection that never came about may have brought it there.
            if !matches!(&given, Ok(Err(status)) if connect_error(status).is_some()) {
                tally.sent(place);
            }
            let said = match given {
                Ok(Ok(response)) => match judge(response.into_inner()) {
                    Ok(CheckedResponse::Proven(proven)) => {
                        self.roster.answered(place);
                        self.roster.throttle().answered(Instant::now());
                        self.roster.took(method, asked.elapsed());
                        return Ok(Some(proven));
                    }
                    Ok(CheckedResponse::Undecided) => {
                        self.roster.took(method, asked.elapsed());
                        UnverifiableResponse::Undecided
                    }
                    Err(lie) => self.disbelieve(place, &lie),
                },
                Ok(Err(status)) => {
                    told = retry_delay(&status);
                    match interpret(&status) {
                        said @ UnverifiableResponse::Rejected(Rejection {
                            reason: Reason::EvidenceDropped,
                            ..
                        }) => check_erasure(&self.trust, mail.terms().created, crate::now())
                            .map_or_else(|lie| self.disbelieve(place, &lie), |()| said),
                        said => said,
                    }
                }
                Err(limit) => silent(limit),
            };
            // The call's time is over, and not the node's: it is still under way.
            if matches!(said, UnverifiableResponse::Failed(FailureKind::Silent, _)) && Instant::now() >= end {
                continue;
            }
            if let UnverifiableResponse::Failed(fault, message) = &said {
                if *fault != FailureKind::Lied {
                    tracing::debug!(place, message, "a server failed; trying the next");
                    self.roster.failed(place);
                }
                if matches!(fault, FailureKind::Lied | FailureKind::Silent | FailureKind::Unavailable) {
                    has_lost_node |= *fault != FailureKind::Unavailable;
                    collecting.hurry(Instant::now());
                }
            }
            let now = Instant::now();
            if schedule.is_current(place, asked) {
                schedule.failed(place, now, told, share());
            }
            if matches!(said, UnverifiableResponse::Failed(FailureKind::Overloaded, _)) {
                let mut throttle = self.roster.throttle();
                throttle.shed(place, told, now);
                if !is_hasty {
                    schedule.hold(now + throttle.pause(told, now));
                }
            }
            match tally.hear(place, said) {
                Some(AgreedResponse::Undecided) => return Ok(None),
                Some(AgreedResponse::Rejected(code, reason)) => {
                    return Err(Error::rejected(code, reason, identity, mail.terms()));
                }
                None => {}
            }
        }
    }

    fn disbelieve(&self, place: usize, lie: &str) -> UnverifiableResponse {
        self.lied(place, lie);
        UnverifiableResponse::Failed(FailureKind::Lied, format!("the server's answer does not verify: {lie}"))
    }

    /// The server to ask now, if any. Unless the call `is_hasty`, no hedged request goes where it would add to an
    /// overload.
    fn pick(&self, schedule: &mut HedgingSchedule, is_hasty: bool, now: Instant) -> Option<usize> {
        let mut order = self.roster.order();
        if is_hasty || schedule.under_way().next().is_none() {
            return schedule.pick(&order, now);
        }
        let throttle = self.roster.throttle();
        order.retain(|place| !throttle.is_throttled(now) && !throttle.is_shedding(*place, now));
        let picked = schedule.pick(&order, now);
        if picked.is_none() && schedule.wake().is_some_and(|wake| wake <= now) {
            schedule.hold(now + THROTTLED);
        }
        picked
    }

    /// The hedge delay: how long a server may take before the next one is asked as well. Requests start one at a time,
    /// with at most `f + 1` in flight.
    fn hedge(&self, method: Method) -> Duration {
        let most = self.options.attempt / 2;
        self.options.hedge.unwrap_or_else(|| self.roster.usual(method).clamp(FLOOR.min(most), most))
    }

    /// How long it is until a receipt's deadline is near: from then on it goes to all servers at once, since each that
    /// has seen it in time is a witness that it was.
    fn calm(&self, mail: &SealedMail) -> Duration {
        let parameters = self.trust.view().parameters();
        let near = parameters.skew.millis() * 2 + parameters.grace.millis();
        let left = mail.terms().expires.millis().saturating_sub(crate::now().millis());
        Duration::from_millis(left.saturating_sub(near))
    }

    /// Builds a signed request. Each attempt needs a new one, since a request is valid for five minutes and one use.
    pub(super) fn request(
        &self,
        method: Method,
        identity: &Identity,
        mail: &SealedMail,
        evidence: Option<&[u8]>,
        limit: Option<Duration>,
    ) -> Result<Request<PartyRequest>, Error> {
        let nro = mail.nro().bytes();
        let mut nonce = [0; 16];
        OsRng.fill_bytes(&mut nonce);
        let signed = identity.sign(request::Request {
            cluster: self.trust.cluster(),
            method,
            exchange: mail.exchange(),
            body: request::body_digest(nro, evidence),
            time: crate::now(),
            nonce,
        })?;
        let mut request = Request::new(PartyRequest {
            request: signed.bytes().to_vec(),
            nro: nro.to_vec(),
            evidence: evidence.unwrap_or_default().to_vec(),
        });
        if let Some(limit) = limit {
            request.set_timeout(limit);
        }
        Ok(request)
    }

    /// Builds the error for a call that timed out. A live server without a quorum is as silent as one that hangs, so
    /// the silent servers are probed for liveness.
    pub(super) async fn give_up(&self, mut tally: ResponseTally) -> Error {
        let silent = tally.silent();
        let alive = silent.iter().filter_map(|place| self.roster.nodes.get(*place)).map(is_alive);
        for (place, alive) in silent.iter().zip(join_all(alive).await) {
            if alive {
                let message = "is reachable, but did not answer in time".to_owned();
                tally.hear(*place, UnverifiableResponse::Failed(FailureKind::Unavailable, message));
            } else if let Some(node) =
                self.roster.nodes.get(*place).filter(|node| node.target.is_awaiting_lookup())
            {
                let message = format!("can't connect to {}: the name lookup has not finished", node.target);
                tally.hear(*place, UnverifiableResponse::Failed(FailureKind::Silent, message));
            }
        }
        let names: Vec<&str> = self.roster.nodes.iter().map(|node| node.name.as_str()).collect();
        tally.give_up(&names)
    }
}

async fn is_alive(node: &Node) -> bool {
    let mut cluster = ClusterClient::new(node.channel.clone());
    matches!(timeout(SIGN_OF_LIFE, cluster.get_node(GetNodeRequest {})).await, Ok(Ok(_)))
}

pub(super) fn silent(limit: Duration) -> UnverifiableResponse {
    UnverifiableResponse::Failed(FailureKind::Silent, format!("no answer within {} ms", limit.as_millis()))
}

/// Classifies a gRPC error status.
pub(super) fn interpret(status: &Status) -> UnverifiableResponse {
    if connect_error(status).is_some() {
        return UnverifiableResponse::Failed(FailureKind::Unreachable, status.message().to_owned());
    }
    let message = plain(status.message());
    // What has a source was made on this side.
    if status.source().is_some() {
        let fault = match status.code() {
            Code::DeadlineExceeded | Code::Cancelled => FailureKind::Silent,
            _ => FailureKind::Unreachable,
        };
        return UnverifiableResponse::Failed(fault, message);
    }
    match status.code() {
        Code::InvalidArgument | Code::PermissionDenied | Code::FailedPrecondition => {
            let info = status.get_details_error_info();
            let reason = Reason::parse(info.map(|info| plain(&info.reason)).unwrap_or_default());
            // The same word as in an answer, and believed by the same number.
            if reason == Reason::Undecided {
                return UnverifiableResponse::Undecided;
            }
            tracing::debug!(%reason, said = message.as_str(), "a server rejected the request");
            UnverifiableResponse::Rejected(Rejection { code: status.code(), reason, message })
        }
        Code::Unavailable | Code::DeadlineExceeded => {
            UnverifiableResponse::Failed(FailureKind::Unavailable, message)
        }
        Code::ResourceExhausted => UnverifiableResponse::Failed(FailureKind::Overloaded, message),
        code => UnverifiableResponse::Failed(FailureKind::Broken, format!("{code:?}: {message}")),
    }
}

/// Sanitizes a server's message for display: removes control characters and truncates it.
fn plain(said: &str) -> String {
    said.chars().filter(|char| !char.is_control()).take(WORDS).collect()
}

/// The delay that a server requests before a retry, or zero if it requests none. It is capped, so that adding it to a
/// time can't overflow.
pub fn retry_delay(status: &Status) -> Duration {
    // Numbers below zero, and only they, take ten bytes on the wire. At the least of them prost-types panics.
    let below_zero = |bytes: &[u8]| matches!(bytes, [more @ .., 1] if more.iter().all(|byte| *byte >= 0x80));
    if status.details().windows(10).any(below_zero) {
        return Duration::ZERO;
    }
    let told = status.get_details_retry_info().and_then(|info| info.retry_delay);
    told.unwrap_or_default().min(LONGEST_TOLD)
}

/// A random jitter factor for a backoff, from 0.5 to 1, so that clients do not all retry at once.
pub(super) fn share() -> f64 {
    rand::thread_rng().gen_range(0.5..=1.0)
}

#[cfg(test)]
mod tests {
    use tonic_types::RetryInfo;

    use super::*;

    /// A status that tells to come back after so many seconds.
    fn later(seconds: i64) -> Status {
        // The fields of google.rpc.Status, Any, RetryInfo and Duration, written by hand: tonic-types sends none below
        // zero.
        let field = |tag: u8, bytes: &[u8]| [&[tag, bytes.len() as u8][..], bytes].concat();
        let (mut number, mut left) = (vec![0x08], seconds as u64);
        while left >= 0x80 {
            number.push(left as u8 | 0x80);
            left >>= 7;
        }
        number.push(left as u8);
        let any = [field(0x0a, RetryInfo::TYPE_URL.as_bytes()), field(0x12, &field(0x0a, &number))].concat();
        Status::with_details(Code::Unavailable, "later", field(0x1a, &any).into())
    }

    #[test]
    fn a_node_can_tell_to_wait_for_a_minute_at_most() {
        for (seconds, expected) in
            [(0, 0), (7, 7), (60, 60), (61, 60), (i64::MAX, 60), (-1, 0), (i64::MIN, 0)]
        {
            assert_eq!(retry_delay(&later(seconds)), Duration::from_secs(expected), "{seconds}");
        }
        assert_eq!(retry_delay(&Status::unavailable("no details")), Duration::ZERO);
    }

    #[test]
    fn what_a_node_says_steers_no_terminal_and_fills_none() {
        let said = format!("\x1b[2J\u{9b}no\r\n{}", "ä".repeat(1000));
        for status in [Status::internal(&said), Status::unavailable(&said), Status::invalid_argument(&said)] {
            let shown = match interpret(&status) {
                UnverifiableResponse::Failed(_, message) => message,
                UnverifiableResponse::Rejected(rejection) => rejection.message,
                UnverifiableResponse::Undecided => panic!("{status:?}"),
            };
            assert!(shown.contains("[2Jnoä") && !shown.contains(char::is_control), "{shown:?}");
            assert!(shown.chars().count() <= WORDS + "Internal: ".len(), "{shown:?}");
        }
    }
}
