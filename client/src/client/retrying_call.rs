//! Sends one call to servers, following the schedule, until a response verifies or their signature shares combine into
//! one ([`SignatureShareCollector`]).

use std::error::Error as _;
use std::mem;
use std::time::Duration;

use fairpost_api::tls::connect_error;
use fairpost_api::v1::cluster_client::ClusterClient;
use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_api::v1::{GetNodeRequest, PartyRequest};
use fairpost_common::text::excerpt;
use fairpost_proto::os_rng;
use fairpost_proto::request::{self, Method};
use fairpost_proto::trust::Trust;
use futures::future::{BoxFuture, FutureExt as _, join_all};
use futures::stream::{FuturesUnordered, StreamExt as _};
use rand::Rng as _;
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
use super::{Client, MAX_VIEW_AGE, collect_signature_shares};
use crate::messages::sealed_mail::SealedMail;
use crate::pki::identity::Identity;

/// The initial backoff after a server fails. It doubles with each failure.
pub(super) const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
pub(super) const MAX_BACKOFF: Duration = Duration::from_secs(2);
const MIN_HEDGE_DELAY: Duration = Duration::from_millis(50);
/// The maximum retry delay that a server can request.
const MAX_REQUESTED_DELAY: Duration = Duration::from_secs(60);
/// How long a throttled call waits before it checks the throttle again.
const THROTTLE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of characters shown from a server's error message.
const MAX_MESSAGE_CHARS: usize = 200;
/// The timeout of the liveness probe that is sent to an unresponsive server.
const LIVENESS_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// One method of the service.
pub(super) type Call<R> =
    fn(ExchangeClient<Connection>, Request<PartyRequest>) -> BoxFuture<'static, Result<Response<R>, Status>>;

/// One call, whichever members it goes to.
struct CallArgs<'q, R> {
    method: Method,
    identity: &'q Identity,
    mail: &'q SealedMail,
    evidence: Option<&'q [u8]>,
    call: Call<R>,
    deadline: Instant,
}

/// The event that wakes a call's loop.
enum CallEvent<R> {
    /// A server's index, when the request was sent, and the response or the timeout that elapsed.
    Response(usize, Instant, Result<Result<Response<R>, Status>, Duration>),
    /// A server's index, and its response to a request for its signature share.
    Share(usize, collect_signature_shares::SignatureShareResponse),
    /// The connection to the server at this index, which was asked at that time, has been replaced.
    ConnectionReplaced(usize, Instant),
    Timer,
}

impl Client {
    /// Queries the newest view's members until `verify` accepts a response, their signature shares combine into one, or
    /// enough of them report "undecided" (`None`). Dropping the future cancels all pending work.
    pub(super) async fn call_cluster<R: FromCombinedSignature, T>(
        &self,
        method: Method,
        identity: &Identity,
        mail: &SealedMail,
        evidence: Option<&[u8]>,
        call: Call<R>,
        verify: impl Fn(&Trust, R) -> Result<CheckedResponse<T>, String> + Send + Sync,
    ) -> Result<Option<T>, Error> {
        let deadline = Instant::now() + self.options.deadline;
        let args = &CallArgs { method, identity, mail, evidence, call, deadline };
        let verify = &verify;
        let mut is_restart = false;
        let call_view = |client: Self| {
            let mut tally = client.new_response_tally();
            if mem::replace(&mut is_restart, true) && evidence.is_some() {
                // The evidence may already have reached the members of an earlier view.
                (0..client.node_list.nodes.len()).for_each(|server_index| tally.record_sent(server_index));
            }
            async move { client.call_members(args, tally, |response| verify(&client.trust, response)).await }
        };
        self.run_on_latest_view(MAX_VIEW_AGE, deadline, call_view, |result| matches!(result, Ok(Some(_))))
            .await
            .map_err(|error| self.with_view_conflict(error))
    }

    async fn call_members<R: FromCombinedSignature, T>(
        &self,
        args: &CallArgs<'_, R>,
        mut tally: ResponseTally,
        verify: impl Fn(R) -> Result<CheckedResponse<T>, String> + Send,
    ) -> Result<Option<T>, Error> {
        let CallArgs { method, identity, mail, evidence, call, deadline } = *args;
        let started_at = Instant::now();
        let hedge_delay = self.hedge_delay(method);
        let mut schedule =
            HedgingSchedule::new(self.node_list.nodes.len(), self.max_faulty() + 1, hedge_delay, started_at);
        let mut broadcast_at = match method {
            Method::Redeem => Some(started_at + self.time_until_broadcast(mail)),
            // A single surviving server may have the verdict, and it may be the last in the order.
            Method::Status | Method::Proof => Some(started_at + 2 * hedge_delay),
            Method::Withdraw | Method::Refuse => None,
        };
        let mut share_collector =
            SignatureShareCollector::new(self, identity, mail, started_at + 2 * hedge_delay);
        let mut in_flight = FuturesUnordered::new();
        let mut connection_replacements = FuturesUnordered::new();
        let mut is_broadcasting = false;
        // Whether a server has timed out or sent an invalid response, which overload does not explain.
        let mut has_faulty_server = false;
        loop {
            let now = Instant::now();
            let time_left = deadline.saturating_duration_since(now);
            if time_left.is_zero() {
                for server_index in schedule.in_flight() {
                    tally.record_call_timeout(
                        server_index,
                        timeout_failure(self.options.attempt.min(self.options.deadline)),
                    );
                }
                return Err(match share_collector.into_timeout_error() {
                    Some(error) => error,
                    None => self.timeout_error(tally).await,
                });
            }
            let is_throttled = !is_broadcasting && self.node_list.throttle().is_throttled(now);
            if is_throttled && method != Method::Redeem {
                broadcast_at =
                    broadcast_at.map(|broadcast_at| broadcast_at.max(now + THROTTLE_CHECK_INTERVAL));
            }
            if broadcast_at.is_some_and(|broadcast_at| broadcast_at <= now) {
                schedule.start_broadcast(now);
                (broadcast_at, is_broadcasting) = (None, true);
            }
            if is_throttled && !has_faulty_server {
                share_collector.defer_start(now + THROTTLE_CHECK_INTERVAL);
            }
            while let Some(server_index) = self.pick_server(&mut schedule, is_broadcasting, now) {
                let Some(node) = self.node_list.nodes.get(server_index) else { continue };
                let attempt_timeout = time_left.min(self.options.attempt);
                let request = self.signed_request(method, identity, mail, evidence, Some(attempt_timeout))?;
                let attempt =
                    timeout(attempt_timeout, call(ExchangeClient::new(node.channel.clone()), request));
                in_flight.push(async move {
                    (server_index, now, attempt.await.map_err(|_elapsed| attempt_timeout))
                });
                connection_replacements.push(
                    node.channel
                        .wait_until_replaced()
                        .map(move |()| CallEvent::ConnectionReplaced(server_index, now)),
                );
            }
            share_collector.send_due_requests(now, time_left)?;
            let wake_times = [schedule.next_wake_at(), share_collector.next_wake_at(), broadcast_at];
            let wake_at = wake_times.into_iter().flatten().fold(deadline, Instant::min);
            let event = tokio::select! {
                Some((server_index, sent_at, response)) = in_flight.next() => {
                    CallEvent::Response(server_index, sent_at, response)
                }
                Some((server_index, response)) = share_collector.next_response() => {
                    CallEvent::Share(server_index, response)
                }
                Some(replaced) = connection_replacements.next() => replaced,
                () = sleep_until(wake_at) => CallEvent::Timer,
            };
            let (server_index, sent_at, response) = match event {
                // The failure of a replaced connection says nothing about the server.
                CallEvent::Response(server_index, sent_at, Err(_) | Ok(Err(_)))
                    if !schedule.is_current_request(server_index, sent_at) =>
                {
                    continue;
                }
                CallEvent::Response(server_index, sent_at, response) => (server_index, sent_at, response),
                CallEvent::ConnectionReplaced(server_index, sent_at) => {
                    if schedule.is_current_request(server_index, sent_at) {
                        tally.record_sent(server_index);
                        schedule.forget_request(server_index);
                    }
                    continue;
                }
                CallEvent::Share(server_index, response) => {
                    let Some((parts, token)) = share_collector.handle_response(server_index, response) else {
                        continue;
                    };
                    let token_submission = self.submit_token(mail.exchange(), parts.state, &token);
                    match verify(R::of(parts, &token)) {
                        Ok(CheckedResponse::Verified(verified)) => {
                            token_submission.await;
                            // Count a server as failed only if it has had the whole hedge delay to answer.
                            let slow_servers = schedule.in_flight_for(hedge_delay, Instant::now());
                            slow_servers.for_each(|server_index| self.node_list.record_failure(server_index));
                            return Ok(Some(verified));
                        }
                        Ok(CheckedResponse::Undecided) => {}
                        Err(reason) => {
                            tracing::warn!(
                                lie = reason,
                                "the threshold signature combined from the servers' signature shares does not verify"
                            )
                        }
                    }
                    continue;
                }
                CallEvent::Timer => continue,
            };
            let mut requested_delay = Duration::ZERO;
            // Unless connecting failed, the request may have reached the server.
            if !matches!(&response, Ok(Err(status)) if connect_error(status).is_some()) {
                tally.record_sent(server_index);
            }
            let unverifiable_response = match response {
                Ok(Ok(response)) => match verify(response.into_inner()) {
                    Ok(CheckedResponse::Verified(verified)) => {
                        self.node_list.record_success(server_index);
                        self.node_list.throttle().record_response(Instant::now());
                        self.node_list.record_latency(method, sent_at.elapsed());
                        return Ok(Some(verified));
                    }
                    Ok(CheckedResponse::Undecided) => {
                        self.node_list.record_latency(method, sent_at.elapsed());
                        UnverifiableResponse::Undecided
                    }
                    Err(reason) => self.reject_invalid_response(server_index, &reason),
                },
                Ok(Err(status)) => {
                    requested_delay = retry_delay(&status);
                    match classify_status(&status) {
                        unverifiable_response @ UnverifiableResponse::Rejected(Rejection {
                            reason: Reason::EvidenceDropped,
                            ..
                        }) => check_erasure(&self.trust, mail.terms().created, crate::now()).map_or_else(
                            |reason| self.reject_invalid_response(server_index, &reason),
                            |()| unverifiable_response,
                        ),
                        unverifiable_response => unverifiable_response,
                    }
                }
                Err(attempt_timeout) => timeout_failure(attempt_timeout),
            };
            // The call's deadline cut this attempt short, so it does not count as the server's failure.
            if matches!(unverifiable_response, UnverifiableResponse::Failed(FailureKind::Silent, _))
                && Instant::now() >= deadline
            {
                continue;
            }
            if let UnverifiableResponse::Failed(kind, message) = &unverifiable_response {
                if *kind != FailureKind::Lied {
                    tracing::debug!(place = server_index, message, "a server failed; trying the next");
                    self.node_list.record_failure(server_index);
                }
                if matches!(kind, FailureKind::Lied | FailureKind::Silent | FailureKind::Unavailable) {
                    has_faulty_server |= *kind != FailureKind::Unavailable;
                    share_collector.start_now(Instant::now());
                }
            }
            let now = Instant::now();
            if schedule.is_current_request(server_index, sent_at) {
                schedule.record_failure(server_index, now, requested_delay, jitter());
            }
            if matches!(unverifiable_response, UnverifiableResponse::Failed(FailureKind::Overloaded, _)) {
                let mut throttle = self.node_list.throttle();
                throttle.record_overload(server_index, requested_delay, now);
                if !is_broadcasting {
                    schedule.pause_until(now + throttle.call_delay(requested_delay, now));
                }
            }
            match tally.record_response(server_index, unverifiable_response) {
                Some(AgreedResponse::Undecided) => return Ok(None),
                Some(AgreedResponse::Rejected(code, reason)) => {
                    return Err(Error::rejected(code, reason, identity, mail.terms()));
                }
                None => {}
            }
        }
    }

    fn reject_invalid_response(&self, server_index: usize, reason: &str) -> UnverifiableResponse {
        self.report_invalid_response(server_index, reason);
        UnverifiableResponse::Failed(
            FailureKind::Lied,
            format!("the server's answer does not verify: {reason}"),
        )
    }

    /// The server to ask now, if any. Unless the call `is_broadcasting`, no hedged request goes where it would add to
    /// an overload.
    fn pick_server(
        &self,
        schedule: &mut HedgingSchedule,
        is_broadcasting: bool,
        now: Instant,
    ) -> Option<usize> {
        let mut order = self.node_list.preference_order();
        if is_broadcasting || schedule.in_flight().next().is_none() {
            return schedule.pick_server(&order, now);
        }
        let throttle = self.node_list.throttle();
        order.retain(|server_index| {
            !throttle.is_throttled(now) && !throttle.is_overloaded(*server_index, now)
        });
        let picked = schedule.pick_server(&order, now);
        if picked.is_none() && schedule.next_wake_at().is_some_and(|wake_at| wake_at <= now) {
            schedule.pause_until(now + THROTTLE_CHECK_INTERVAL);
        }
        picked
    }

    /// The hedge delay: how long a server may take before the next one is asked as well. Requests start one at a time,
    /// with at most `f + 1` in flight.
    fn hedge_delay(&self, method: Method) -> Duration {
        let max_delay = self.options.attempt / 2;
        self.options.hedge.unwrap_or_else(|| {
            self.node_list.slow_threshold(method).clamp(MIN_HEDGE_DELAY.min(max_delay), max_delay)
        })
    }

    /// The time until the mail's deadline is near. From then on the receipt goes to all servers at once, since each one
    /// that sees it in time can attest to that.
    fn time_until_broadcast(&self, mail: &SealedMail) -> Duration {
        let parameters = self.trust.view().parameters();
        let margin_ms = parameters.skew.millis() * 2 + parameters.grace.millis();
        let remaining_ms = mail.terms().expires.millis().saturating_sub(crate::now().millis());
        Duration::from_millis(remaining_ms.saturating_sub(margin_ms))
    }

    /// Builds a signed request. Each attempt needs a new one, since a request is valid for five minutes and one use.
    pub(super) fn signed_request(
        &self,
        method: Method,
        identity: &Identity,
        mail: &SealedMail,
        evidence: Option<&[u8]>,
        attempt_timeout: Option<Duration>,
    ) -> Result<Request<PartyRequest>, Error> {
        let nro = mail.nro().bytes();
        let mut nonce = [0; 16];
        os_rng().fill_bytes(&mut nonce);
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
        if let Some(attempt_timeout) = attempt_timeout {
            request.set_timeout(attempt_timeout);
        }
        Ok(request)
    }

    /// Builds the error for a call that timed out. A live server without a quorum is as silent as one that hangs, so
    /// the silent servers are probed for liveness.
    pub(super) async fn timeout_error(&self, mut tally: ResponseTally) -> Error {
        let timed_out = tally.timed_out_servers();
        let probes =
            timed_out.iter().filter_map(|server_index| self.node_list.nodes.get(*server_index)).map(is_alive);
        for (server_index, alive) in timed_out.iter().zip(join_all(probes).await) {
            if alive {
                let message = "is reachable, but did not answer in time".to_owned();
                tally.record_response(
                    *server_index,
                    UnverifiableResponse::Failed(FailureKind::Unavailable, message),
                );
            } else if let Some(node) =
                self.node_list.nodes.get(*server_index).filter(|node| node.target.is_awaiting_lookup())
            {
                let message = format!("can't connect to {}: the name lookup has not finished", node.target);
                tally.record_response(
                    *server_index,
                    UnverifiableResponse::Failed(FailureKind::Silent, message),
                );
            }
        }
        let names: Vec<&str> = self.node_list.nodes.iter().map(|node| node.name.as_str()).collect();
        tally.into_error(&names)
    }
}

async fn is_alive(node: &Node) -> bool {
    let mut cluster = ClusterClient::new(node.channel.clone());
    matches!(timeout(LIVENESS_PROBE_TIMEOUT, cluster.get_node(GetNodeRequest {})).await, Ok(Ok(_)))
}

pub(super) fn timeout_failure(attempt_timeout: Duration) -> UnverifiableResponse {
    UnverifiableResponse::Failed(
        FailureKind::Silent,
        format!("no answer within {} ms", attempt_timeout.as_millis()),
    )
}

/// Classifies a gRPC error status. `Silent` stands for a timeout, and `Broken` for a server's internal error.
pub(super) fn classify_status(status: &Status) -> UnverifiableResponse {
    if connect_error(status).is_some() {
        return UnverifiableResponse::Failed(FailureKind::Unreachable, status.message().to_owned());
    }
    let message = excerpt(status.message(), MAX_MESSAGE_CHARS);
    // A status with a source comes from the local transport, not from the server.
    if status.source().is_some() {
        let kind = match status.code() {
            Code::DeadlineExceeded | Code::Cancelled => FailureKind::Silent,
            _ => FailureKind::Unreachable,
        };
        return UnverifiableResponse::Failed(kind, message);
    }
    match status.code() {
        Code::InvalidArgument | Code::PermissionDenied | Code::FailedPrecondition => {
            let info = status.get_details_error_info();
            let reason =
                Reason::parse(info.map(|info| excerpt(&info.reason, MAX_MESSAGE_CHARS)).unwrap_or_default());
            // This rejection means the same as an "undecided" response, so it needs as many servers.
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

/// The delay that a server requests before a retry, or zero if it requests none. It is capped, so that adding it to a
/// time can't overflow.
pub fn retry_delay(status: &Status) -> Duration {
    // prost-types panics on the most negative duration. Only negative numbers are varints of ten bytes.
    let is_negative_varint =
        |bytes: &[u8]| matches!(bytes, [leading @ .., 1] if leading.iter().all(|byte| *byte >= 0x80));
    if status.details().windows(10).any(is_negative_varint) {
        return Duration::ZERO;
    }
    let requested_delay = status.get_details_retry_info().and_then(|info| info.retry_delay);
    requested_delay.unwrap_or_default().min(MAX_REQUESTED_DELAY)
}

/// A random jitter factor for a backoff, from 0.5 to 1, so that clients do not all retry at once.
pub(super) fn jitter() -> f64 {
    rand::random_range(0.5..=1.0)
}

#[cfg(test)]
mod tests {
    use tonic_types::RetryInfo;

    use super::*;

    fn retry_status(seconds: i64) -> Status {
        // google.rpc.Status, Any, RetryInfo and Duration are encoded by hand, because tonic-types sends no negative
        // delay.
        let field = |tag: u8, bytes: &[u8]| [&[tag, bytes.len() as u8][..], bytes].concat();
        let (mut varint, mut rest) = (vec![0x08], seconds as u64);
        while rest >= 0x80 {
            varint.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        varint.push(rest as u8);
        let any = [field(0x0a, RetryInfo::TYPE_URL.as_bytes()), field(0x12, &field(0x0a, &varint))].concat();
        Status::with_details(Code::Unavailable, "later", field(0x1a, &any).into())
    }

    #[test]
    fn a_requested_retry_delay_is_capped_at_a_minute() {
        for (seconds, expected) in
            [(0, 0), (7, 7), (60, 60), (61, 60), (i64::MAX, 60), (-1, 0), (i64::MIN, 0)]
        {
            assert_eq!(retry_delay(&retry_status(seconds)), Duration::from_secs(expected), "{seconds}");
        }
        assert_eq!(retry_delay(&Status::unavailable("no details")), Duration::ZERO);
    }

    #[test]
    fn a_servers_message_is_sanitized_and_truncated() {
        let text = format!("\x1b[2J\u{9b}no\r\n{}", "ä".repeat(1000));
        for status in [Status::internal(&text), Status::unavailable(&text), Status::invalid_argument(&text)] {
            let sanitized = match classify_status(&status) {
                UnverifiableResponse::Failed(_, message) => message,
                UnverifiableResponse::Rejected(rejection) => rejection.message,
                UnverifiableResponse::Undecided => panic!("{status:?}"),
            };
            assert!(sanitized.contains("no  ä") && !sanitized.contains(char::is_control), "{sanitized:?}");
            assert!(sanitized.chars().count() <= MAX_MESSAGE_CHARS + "Internal: ".len(), "{sanitized:?}");
        }
    }
}
