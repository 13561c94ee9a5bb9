//! Forwards a party's request to members that may have the exchange.
//!
//! A forwarded request is not forwarded again.
//!
//! A verdict or a proof is [verified](super::verify_peer_responses) before it is passed on.
//!
//! An answer that the client cannot verify is passed on only if [enough members](super::compare_peer_responses) give
//! it.

use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_api::v1::{HoldingState, Outcome, PartyRequest};
use fairpost_api::{FOR_EPOCH, limits};
use fairpost_proto::trust::Trust;
use futures::stream::{FuturesUnordered, Stream, StreamExt as _, TryStreamExt as _};
use rand::seq::SliceRandom as _;
use tokio::task::spawn_blocking;
use tokio::time::Instant;
use tonic::{Code, Request, Response, Status};
use tonic_types::StatusExt as _;
use tracing::debug;

use super::claimed_terms;
use super::compare_peer_responses::{ForwardedResponse, ResponseComparisonKey, ResponseTally};
use crate::api::epoch_routing::GrpcServicesOfEpoch;
use crate::history_replication::{self, Peer};
use crate::members::MemberChannel;
use crate::members::error;

const FORWARDED_HEADER: &str = "fairpost-forwarded";

pub(super) type Client = ExchangeClient<MemberChannel>;

/// Whether the exchange belongs to an earlier or a later epoch than an engine's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TargetEpoch {
    Earlier,
    Later,
}

pub(super) struct RequestForwarder {
    /// In the order in which they are asked.
    peers: Vec<Peer>,
    tally: ResponseTally,
    /// The error to return if no peer can answer.
    fallback_error: Status,
}

impl RequestForwarder {
    pub(super) fn new(
        history: &history_replication::HistoryReplicator,
        request: &Request<PartyRequest>,
        engine: &GrpcServicesOfEpoch,
        direction: TargetEpoch,
    ) -> Result<Self, Status> {
        let from_epoch = engine.epoch();
        let metadata = request.metadata();
        if metadata.contains_key(FORWARDED_HEADER) {
            return Err(error::unavailable("this server has no record of the requested mail"));
        }
        let mut peers = history.peers();
        peers.retain(|peer| match direction {
            TargetEpoch::Later => peer.is_current && peer.epoch > from_epoch,
            // A former member that has not reported which epochs it holds is most likely switched off.
            TargetEpoch::Earlier => {
                peer.is_current || peer.holdings.is_some() || peer.epoch + 1 == from_epoch
            }
        });
        let trust = history.trust();
        order_by_history(&mut peers, trust.view().epoch());
        let fallback_error = error::unavailable(
            "this server has not yet switched to the cluster configuration (epoch) that is responsible for this mail",
        );
        let epochs = match direction {
            TargetEpoch::Earlier => 0..from_epoch,
            TargetEpoch::Later => from_epoch + 1..trust.view().epoch() + 1,
        };
        Ok(Self { peers, tally: ResponseTally::new(trust, epochs), fallback_error })
    }

    pub(super) fn with_fallback_error(self, fallback_error: Status) -> Self {
        Self { fallback_error, ..self }
    }

    /// Forwards the request to one member after another until one can answer, within `timeout`. After an unverifiable
    /// response it calls all the others concurrently, so that a hung member causes no delay.
    pub(super) async fn forward<T, F>(
        self,
        request: PartyRequest,
        timeout: Duration,
        is_stream: bool,
        call: impl Fn(Client, Request<PartyRequest>) -> F,
    ) -> Result<Response<T>, Status>
    where
        T: ForwardedResponse,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let Self { peers, mut tally, fallback_error } = self;
        let deadline = Instant::now() + timeout;
        let mut peers = peers.into_iter();
        let mut pending_calls = FuturesUnordered::new();
        let mut overload_error = None;
        loop {
            for peer in peers.by_ref().take(if tally.is_empty() { 1 } else { usize::MAX }) {
                let forwarded_request = build_forwarded_request(&request, peer.epoch, deadline);
                let client = Client::new(if is_stream { peer.streams } else { peer.channel });
                let client = client.max_decoding_message_size(limits::PARTY_REQUEST);
                let (member, response) = (peer.member.key_id(), call(client, forwarded_request));
                pending_calls.push(async move { (member, response.await) });
            }
            let Some((member, response)) = pending_calls.next().await else {
                return Err(overload_error.unwrap_or(fallback_error));
            };
            match verify_response(response, Arc::clone(&tally.trust), &request).await {
                Err(status) if status.code() == Code::ResourceExhausted => overload_error = Some(status),
                Err(status) if is_unable_to_answer(&status) => {
                    debug!(%status, "a member could not answer a forwarded request")
                }
                response => {
                    // A verdict is returned at once, any other response only when enough members have given it.
                    if ResponseComparisonKey::of(&response)
                        .is_none_or(|comparison_key| tally.add(member, &comparison_key))
                    {
                        return response;
                    }
                }
            }
        }
    }
}

fn build_forwarded_request(
    request: &PartyRequest,
    for_epoch: u32,
    deadline: Instant,
) -> Request<PartyRequest> {
    let mut forwarded_request = Request::new(request.clone());
    for (name, value) in [(FORWARDED_HEADER, 1), (FOR_EPOCH, for_epoch)] {
        forwarded_request.metadata_mut().insert(name, value.into());
    }
    forwarded_request.set_timeout(deadline.saturating_duration_since(Instant::now()));
    forwarded_request
}

/// Verifies a member's response. An invalid one becomes `UNAVAILABLE`, as if the member had not responded.
async fn verify_response<T: ForwardedResponse>(
    response: Result<Response<T>, Status>,
    trust: Arc<Trust>,
    request: &PartyRequest,
) -> Result<Response<T>, Status> {
    let response = response?;
    let terms = claimed_terms(request);
    let verification =
        spawn_blocking(move || response.get_ref().is_valid(&trust, &terms?).then_some(response));
    verification.await.ok().flatten().ok_or_else(invalid_response_error)
}

fn invalid_response_error() -> Status {
    Status::unavailable("the other member's answer does not verify")
}

/// Puts the members with the most past epochs first, in random order. A Byzantine member can claim no more than all of
/// them, so it cannot get ahead of an honest member with the whole history.
fn order_by_history(peers: &mut [Peer], current_epoch: u32) {
    peers.shuffle(&mut rand::rng());
    peers.sort_by_key(|peer| {
        let stored_epochs = (0..current_epoch).filter_map(|epoch| peer.holding(epoch));
        let stored_epochs = stored_epochs
            .filter(|holding| !matches!(holding.state(), HoldingState::Missing | HoldingState::Fetching));
        std::cmp::Reverse((peer.holdings.is_some(), stored_epochs.count()))
    });
}

/// The messages of a forwarded watch. One member's error becomes "retry", because the client would count it as this
/// server's own rejection.
pub(super) fn verify_watch_stream(
    outcomes: impl Stream<Item = Result<Outcome, Status>>,
    is_valid: impl Fn(&Outcome) -> bool,
) -> impl Stream<Item = Result<Outcome, Status>> {
    let verified_outcomes =
        outcomes.map(move |outcome| Some(outcome?).filter(&is_valid).ok_or_else(invalid_response_error));
    verified_outcomes.map_err(|status| {
        debug!(%status, "a forwarded watch failed");
        error::unavailable("the watch request was forwarded to another member, and that stream failed: retry")
    })
}

/// Whether the error only means that the member cannot answer. One that waits for its epoch returns `UNIMPLEMENTED`,
/// and this server finds out by itself whether an epoch is over.
fn is_unable_to_answer(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Unimplemented)
        || status.get_details_error_info().is_some_and(|info| info.reason == "EPOCH_OVER")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::future::pending;

    use fairpost_api::v1::{Holding, Holdings, State};
    use fairpost_proto::ids::{Timestamp, Verdict};
    use parking_lot::Mutex;
    use tonic::transport::Endpoint;

    use super::*;
    use crate::testing::TestSigners;

    /// `None` if the member hangs.
    type MockResponse = Option<Result<State, Status>>;

    const UNDECIDED: MockResponse = Some(Ok(State::Undecided));
    const RELEASED: MockResponse = Some(Ok(State::Released));

    fn peer(world: &TestSigners, member: usize) -> Peer {
        // The channel is never used.
        let channel = Endpoint::from_static("http://member.invalid").connect_lazy();
        let member = world.view.members()[member].clone();
        let channel = MemberChannel::new(channel, member.key_id());
        Peer { member, epoch: 0, is_current: true, streams: channel.clone(), channel, holdings: None }
    }

    fn rejection(reason: &'static str) -> MockResponse {
        Some(Err(error::precondition(reason, "rejected".into(), &[])))
    }

    /// Forwards to these members of a cluster of four, in this order. Returns the answer and how many were asked.
    async fn forward(members: &[(usize, MockResponse)]) -> (Result<State, Code>, usize) {
        let world = TestSigners::new();
        let forwarder = RequestForwarder {
            peers: members.iter().map(|(member, _)| peer(&world, *member)).collect(),
            tally: ResponseTally::new(Arc::new(world.trust()), 0..1),
            fallback_error: error::unavailable("retry"),
        };
        let responses = Mutex::new(members.iter());
        let released = Outcome {
            token: world.token(&world.exchange(1), Verdict::Released).to_bytes().to_vec(),
            evidence: world.command(1, Verdict::Released).evidence.unwrap(),
            ..Outcome::default()
        };
        let call = |_, _| {
            let released = released.clone();
            let response = responses.lock().next().unwrap().1.clone();
            async move {
                let Some(state) = response else { return pending().await };
                Ok(Response::new(Outcome { state: state?.into(), ..released }))
            }
        };
        let request = PartyRequest { nro: world.nro(1).bytes().to_vec(), ..PartyRequest::default() };
        let result = forwarder.forward(request, Duration::from_secs(60), false, call).await;
        let result = result.map(|response| response.get_ref().state()).map_err(|status| status.code());
        (result, members.len() - responses.lock().len())
    }

    #[tokio::test]
    async fn a_lagging_member_cannot_deny_a_verdict() {
        let too_late = Some(Err(error::too_late(Timestamp::EPOCH, Timestamp::EPOCH)));
        for denial in [UNDECIDED, Some(Err(super::super::undecided_error())), too_late] {
            let members = [(0, denial.clone()), (1, denial), (2, None), (3, RELEASED)];
            assert_eq!(forward(&members).await.0, Ok(State::Released));
        }
    }

    #[tokio::test]
    async fn denials_count_once_for_each_member() {
        let down = Some(Err(error::unavailable("down")));
        let too_few = [(0, UNDECIDED), (0, UNDECIDED), (1, UNDECIDED), (2, down)];
        assert_eq!(forward(&too_few).await.0, Err(Code::Unavailable));
        let enough = [(0, UNDECIDED), (1, None), (2, UNDECIDED), (3, UNDECIDED)];
        assert_eq!(forward(&enough).await.0, Ok(State::Undecided));
    }

    #[tokio::test]
    async fn one_byzantine_member_cannot_reject_a_request() {
        for reason in ["clock", "evidence_dropped", "too_late\u{1}", "invented"] {
            let members = [(0, rejection(reason)), (0, rejection(reason)), (1, None), (2, RELEASED)];
            assert_eq!(forward(&members).await.0, Ok(State::Released), "{reason}");
        }
    }

    #[tokio::test]
    async fn a_rejection_needs_two_members_that_agree() {
        assert_eq!(
            forward(&[(0, rejection("clock")), (1, rejection("lifetime"))]).await.0,
            Err(Code::Unavailable)
        );
        let agreeing = [(0, rejection("clock")), (1, None), (2, rejection("clock"))];
        assert_eq!(forward(&agreeing).await.0, Err(Code::FailedPrecondition));
    }

    #[tokio::test]
    async fn the_last_denial_cannot_choose_the_answer() {
        let members = [(0, UNDECIDED), (1, UNDECIDED), (2, rejection("too_late")), (3, UNDECIDED)];
        assert_eq!(forward(&members).await.0, Ok(State::Undecided));
    }

    #[tokio::test]
    async fn invented_epochs_put_no_member_first() {
        let world = TestSigners::new();
        let with_epochs = |member: usize, epochs: u32| {
            let holding =
                |epoch| Holding { epoch, state: HoldingState::Archived.into(), ..Holding::default() };
            let holdings = Holdings { epochs: (0..epochs).map(holding).collect(), ..Holdings::default() };
            Peer { epoch: 2, holdings: Some(Arc::new(holdings)), ..peer(&world, member) }
        };
        let mut peers = [with_epochs(0, 1), with_epochs(1, 2), with_epochs(2, 50)];
        let first = (0..100).map(|_| {
            order_by_history(&mut peers, 2);
            peers[0].member.name.clone()
        });
        let expected = world.view.members()[1..3].iter().map(|member| member.name.clone());
        assert_eq!(first.collect::<BTreeSet<_>>(), expected.collect());
    }

    #[tokio::test]
    async fn a_forwarded_watch_passes_on_no_rejection() {
        let sent = [Ok(Outcome::default()), Err(error::too_late(Timestamp::EPOCH, Timestamp::EPOCH))];
        let forwarded: Vec<_> = verify_watch_stream(futures::stream::iter(sent), |_| true)
            .map_err(|status| status.code())
            .collect()
            .await;
        assert_eq!(forwarded, [Ok(Outcome::default()), Err(Code::Unavailable)]);
    }

    #[tokio::test]
    async fn an_invalid_verdict_is_not_passed_on() {
        assert_eq!(
            forward(&[(0, Some(Ok(State::Withdrawn))), (1, RELEASED)]).await,
            (Ok(State::Released), 2)
        );
    }

    #[tokio::test]
    async fn a_verdict_needs_one_member() {
        assert_eq!(forward(&[(0, RELEASED), (1, RELEASED)]).await, (Ok(State::Released), 1));
    }
}
