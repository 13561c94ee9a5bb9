//! Forwards a party's request to members that may have the exchange.
//!
//! A forwarded request is not forwarded again. Version 0.1.0-2 instead passes requests from one epoch to the next;
//! those continue in the same direction, which prevents loops.
//!
//! A verdict or a proof is [verified](super::verify_peer_responses) before it is passed on.
//!
//! An answer that the client cannot verify is passed on only if [enough members](super::compare_peer_responses) give
//! it. Version 0.1.0-2 passes on the first answer, so the member that it asks collects the denials instead
//! ([`RequestForwarder::confirming`]).

#[path = "../../compat/api/confirm_denials.rs"]
mod compat;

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
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};
use tonic_types::StatusExt as _;
use tracing::debug;

use super::claimed_terms;
use super::compare_peer_responses::{ForwardedResponse, ResponseComparisonKey, ResponseTally};
use crate::api::epoch_routing::GrpcServicesOfEpoch;
use crate::api::error;
use crate::history_replication::{self, Peer};
pub(super) use compat::is_from_legacy_server;

const FORWARDED: &str = "fairpost-forwarded";
/// The sender's epoch, by which version 0.1.0-2 tells the direction.
const FROM_EPOCH: &str = "fairpost-from-epoch";

pub(super) type Client = ExchangeClient<Channel>;

/// Whether the exchange belongs to an earlier or a later epoch than an engine's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TargetEpoch {
    Earlier,
    Later,
}

pub(super) struct RequestForwarder {
    /// In the order in which they are asked.
    peers: Vec<Peer>,
    from: u32,
    tally: ResponseTally,
    /// The answer if none of them has one.
    otherwise: Status,
}

impl RequestForwarder {
    pub(super) fn new(
        history: &history_replication::HistoryReplicator,
        request: &Request<PartyRequest>,
        engine: &GrpcServicesOfEpoch,
        direction: TargetEpoch,
    ) -> Result<Self, Status> {
        let (from, metadata) = (engine.epoch(), request.metadata());
        if metadata.contains_key(FORWARDED) {
            return Err(error::unavailable("this server has no record of the requested mail"));
        }
        let sender = metadata.get(FROM_EPOCH).and_then(|epoch| epoch.to_str().ok()?.parse::<u32>().ok());
        let mut peers = history.peers();
        peers.retain(|peer| match (direction, sender) {
            (TargetEpoch::Later, _) => peer.is_current && peer.epoch > from.max(sender.unwrap_or_default()),
            (TargetEpoch::Earlier, Some(sender)) => peer.epoch < from.min(sender),
            // Former members that don't answer are most likely switched off.
            (TargetEpoch::Earlier, None) => {
                peer.is_current || peer.holdings.is_some() || peer.epoch + 1 == from
            }
        });
        let trust = history.trust();
        order_by_history(&mut peers, trust.view().epoch());
        let otherwise = error::unavailable(
            "this server has not yet switched to the cluster configuration (epoch) that is responsible for this mail",
        );
        let epochs = match direction {
            TargetEpoch::Earlier => 0..from,
            TargetEpoch::Later => from + 1..trust.view().epoch() + 1,
        };
        Ok(Self { peers, from, tally: ResponseTally::new(trust, epochs), otherwise })
    }

    pub(super) fn or_else(self, otherwise: Status) -> Self {
        Self { otherwise, ..self }
    }

    /// Asks one member after another until one has an answer, for at most `limit`. After an unverifiable answer it asks
    /// all the others concurrently, so that a hung member causes no delay.
    pub(super) async fn ask<T, F>(
        self,
        request: PartyRequest,
        limit: Duration,
        is_stream: bool,
        call: impl Fn(Client, Request<PartyRequest>) -> F,
    ) -> Result<Response<T>, Status>
    where
        T: ForwardedResponse,
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let Self { peers, from, mut tally, otherwise } = self;
        let deadline = Instant::now() + limit;
        let (mut peers, mut pending, mut overloaded) = (peers.into_iter(), FuturesUnordered::new(), None);
        loop {
            for peer in peers.by_ref().take(if tally.is_empty() { 1 } else { usize::MAX }) {
                let mut forwarded = Request::new(request.clone());
                for (name, value) in [(FORWARDED, 1), (FROM_EPOCH, from), (FOR_EPOCH, peer.epoch)] {
                    forwarded.metadata_mut().insert(name, value.into());
                }
                forwarded.set_timeout(deadline.saturating_duration_since(Instant::now()));
                let client = Client::new(if is_stream { peer.streams } else { peer.channel });
                let client = client.max_decoding_message_size(limits::PARTY_REQUEST);
                let (member, answer) = (peer.member.key_id(), call(client, forwarded));
                pending.push(async move { (member, answer.await) });
            }
            let Some((member, answer)) = pending.next().await else {
                return Err(overloaded.unwrap_or(otherwise));
            };
            match verified(answer, Arc::clone(&tally.trust), &request).await {
                Err(status) if status.code() == Code::ResourceExhausted => overloaded = Some(status),
                Err(status) if lacks_it(&status) => {
                    debug!(%status, "a member could not answer a forwarded request")
                }
                answer => {
                    if ResponseComparisonKey::of(&answer).is_none_or(|unproven| tally.add(member, &unproven))
                    {
                        return answer;
                    }
                }
            }
        }
    }
}

/// An invalid response counts as none.
async fn verified<T: ForwardedResponse>(
    answer: Result<Response<T>, Status>,
    trust: Arc<Trust>,
    request: &PartyRequest,
) -> Result<Response<T>, Status> {
    let (response, terms) = (answer?, claimed_terms(request));
    let valid = spawn_blocking(move || response.get_ref().is_valid(&trust, &terms?).then_some(response));
    valid.await.ok().flatten().ok_or_else(invalid_answer)
}

fn invalid_answer() -> Status {
    Status::unavailable("the other member's answer does not verify")
}

/// Puts the members with the most past epochs first, in random order. A Byzantine member can claim no more than all of
/// them, so it cannot get ahead of an honest member with the whole history.
fn order_by_history(peers: &mut [Peer], current_epoch: u32) {
    peers.shuffle(&mut rand::thread_rng());
    peers.sort_by_key(|peer| {
        let held = (0..current_epoch).filter_map(|epoch| peer.holding(epoch));
        let held = held.filter(|it| !matches!(it.state(), HoldingState::Missing | HoldingState::Fetching));
        std::cmp::Reverse((peer.holdings.is_some(), held.count()))
    });
}

/// The messages of a forwarded watch. One member's error becomes "retry", because the client would count it as this
/// server's own rejection.
pub(super) fn watched(
    outcomes: impl Stream<Item = Result<Outcome, Status>>,
    is_valid: impl Fn(&Outcome) -> bool,
) -> impl Stream<Item = Result<Outcome, Status>> {
    let verified = outcomes.map(move |outcome| Some(outcome?).filter(&is_valid).ok_or_else(invalid_answer));
    verified.map_err(|status| {
        debug!(%status, "a forwarded watch failed");
        error::unavailable("the watch request was forwarded to another member, and that stream failed: retry")
    })
}

/// Version 0.1.0-2 says EPOCH_OVER of whatever it lacks, and a member that waits for its epoch knows no such call.
fn lacks_it(status: &Status) -> bool {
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
    use crate::testing::World;

    /// A member's answer; none if it hangs.
    type Script = Option<Result<State, Status>>;

    const UNDECIDED: Script = Some(Ok(State::Undecided));
    const RELEASED: Script = Some(Ok(State::Released));

    fn peer(world: &World, member: usize) -> Peer {
        // No call is made on it.
        let channel = Endpoint::from_static("http://member.invalid").connect_lazy();
        let member = world.view.members()[member].clone();
        Peer { member, epoch: 0, is_current: true, streams: channel.clone(), channel, holdings: None }
    }

    fn rejection(reason: &'static str) -> Script {
        Some(Err(error::precondition(reason, "rejected".into(), &[])))
    }

    /// Forwards to these members of a cluster of four, in this order. Returns the answer and how many were asked.
    async fn forward(members: &[(usize, Script)]) -> (Result<State, Code>, usize) {
        let world = World::new();
        let forwarder = RequestForwarder {
            peers: members.iter().map(|(member, _)| peer(&world, *member)).collect(),
            from: 1,
            tally: ResponseTally::new(Arc::new(world.trust()), 0..1),
            otherwise: error::unavailable("retry"),
        };
        let scripts = Mutex::new(members.iter());
        let released = Outcome {
            token: world.token(&world.exchange(1), Verdict::Released).to_bytes().to_vec(),
            evidence: world.command(1, Verdict::Released).evidence.unwrap(),
            ..Outcome::default()
        };
        let call = |_, _| {
            let released = released.clone();
            let script = scripts.lock().next().unwrap().1.clone();
            async move {
                let Some(state) = script else { return pending().await };
                Ok(Response::new(Outcome { state: state?.into(), ..released }))
            }
        };
        let request = PartyRequest { nro: world.nro(1).bytes().to_vec(), ..PartyRequest::default() };
        let answer = forwarder.ask(request, Duration::from_secs(60), false, call).await;
        let answer = answer.map(|response| response.get_ref().state()).map_err(|status| status.code());
        (answer, members.len() - scripts.lock().len())
    }

    #[tokio::test]
    async fn a_lagging_member_cannot_deny_a_verdict() {
        let too_late = Some(Err(error::too_late(Timestamp::EPOCH, Timestamp::EPOCH)));
        for denial in [UNDECIDED, Some(Err(super::super::undecided())), too_late] {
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
        let world = World::new();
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
        let passed: Vec<_> =
            watched(futures::stream::iter(sent), |_| true).map_err(|status| status.code()).collect().await;
        assert_eq!(passed, [Ok(Outcome::default()), Err(Code::Unavailable)]);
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
