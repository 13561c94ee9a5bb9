//! Forwards a party's request to members that may have the exchange.
//!
//! A forwarded request is not forwarded again. Version 0.1.0-2 instead passes requests from one epoch to the next;
//! those continue in the same direction, which prevents loops.
//!
//! An answer that denies the verdict is passed on only if [enough members](super::denials) give it. Version 0.1.0-2
//! passes on the first answer, so the member that it asks collects the denials instead ([`Forwarder::confirming`]).

use std::time::Duration;

use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_api::v1::{HoldingState, PartyRequest};
use fairpost_api::{FOR_EPOCH, limits};
use fairpost_proto::cert_chain::key_id;
use futures::stream::{FuturesUnordered, StreamExt as _};
use rand::seq::SliceRandom as _;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};
use tonic_types::StatusExt as _;
use tracing::debug;

use super::denials::{Denials, ForwardedResponse, is_denial};
use crate::api::epoch_routing::ActiveEngine;
use crate::api::error;
use crate::history_replication::{self, Peer};

const FORWARDED: &str = "fairpost-forwarded";
/// The sender's epoch, by which version 0.1.0-2 tells the direction.
const FROM_EPOCH: &str = "fairpost-from-epoch";

pub(super) type Client = ExchangeClient<Channel>;

/// Whose the exchange is, seen from an engine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum EpochDirection {
    Earlier,
    Later,
}

pub(super) struct Forwarder {
    /// In the order in which they are asked.
    peers: Vec<Peer>,
    from: u32,
    denials: Denials,
    /// The answer if none of them has one.
    otherwise: Status,
}

impl Forwarder {
    pub(super) fn new(
        history: &history_replication::Handle,
        request: &Request<PartyRequest>,
        engine: &ActiveEngine,
        direction: EpochDirection,
    ) -> Result<Self, Status> {
        let (from, metadata) = (engine.epoch(), request.metadata());
        if metadata.contains_key(FORWARDED) {
            return Err(error::unavailable("this server has no record of the requested mail"));
        }
        let sender = metadata.get(FROM_EPOCH).and_then(|epoch| epoch.to_str().ok()?.parse::<u32>().ok());
        let mut peers = history.peers();
        peers.retain(|peer| match (direction, sender) {
            (EpochDirection::Later, _) => {
                peer.is_current && peer.epoch > from.max(sender.unwrap_or_default())
            }
            (EpochDirection::Earlier, Some(sender)) => peer.epoch < from.min(sender),
            // Former members that don't answer are most likely switched off.
            (EpochDirection::Earlier, None) => {
                peer.is_current || peer.holdings.is_some() || peer.epoch + 1 == from
            }
        });
        peers.shuffle(&mut rand::thread_rng());
        peers.sort_by_key(|peer| {
            let held = peer.holdings.iter().flat_map(|holdings| &holdings.epochs);
            let held =
                held.filter(|it| !matches!(it.state(), HoldingState::Missing | HoldingState::Fetching));
            std::cmp::Reverse((peer.holdings.is_some(), held.count()))
        });
        let otherwise =
            error::unavailable("the epoch that decides this exchange has not begun on this server yet");
        let trust = history.trust();
        let epochs = match direction {
            EpochDirection::Earlier => 0..from,
            EpochDirection::Later => from + 1..trust.view().epoch() + 1,
        };
        Ok(Self { peers, from, denials: Denials::new(trust, epochs), otherwise })
    }

    /// Asks the other members of an engine that has denied the verdict. None if its own denial is enough.
    pub(super) fn confirming(history: &history_replication::Handle, engine: &ActiveEngine) -> Option<Self> {
        let (from, own) = (engine.epoch(), key_id(&engine.exchange.identity.verifying_key()));
        let mut denials = Denials::new(history.trust(), from..from + 1);
        denials.add(own);
        let mut peers = history.peers();
        peers.retain(|peer| {
            let key = peer.member.key_id();
            key != own && engine.contact.view.member_by_key(key).is_some()
        });
        let otherwise =
            error::unavailable("too few members confirm that this mail has no outcome yet: retry");
        (!denials.are_enough()).then_some(Self { peers, from, denials, otherwise })
    }

    pub(super) fn or_else(self, otherwise: Status) -> Self {
        Self { otherwise, ..self }
    }

    /// Asks one member after the other until one has an answer, for at most `limit`. After a denial it asks all the
    /// others at once, so that a hung member delays nothing.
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
        let Self { peers, from, mut denials, otherwise } = self;
        let deadline = Instant::now() + limit;
        let (mut peers, mut pending, mut overloaded) = (peers.into_iter(), FuturesUnordered::new(), None);
        loop {
            for peer in peers.by_ref().take(if denials.is_empty() { 1 } else { usize::MAX }) {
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
            match answer {
                Err(status) if status.code() == Code::ResourceExhausted => overloaded = Some(status),
                Err(status) if lacks_it(&status) => {
                    debug!(%status, "a member could not answer a forwarded request")
                }
                answer if is_denial(&answer) => {
                    denials.add(member);
                    if denials.are_enough() {
                        return answer;
                    }
                }
                answer => return answer,
            }
        }
    }
}

/// Whether a server of version 0.1.0-2 has forwarded this request, and will pass on any answer.
pub(super) fn is_from_legacy_server(request: &Request<PartyRequest>) -> bool {
    request.metadata().contains_key(FROM_EPOCH) && !request.metadata().contains_key(FORWARDED)
}

/// Version 0.1.0-2 says EPOCH_OVER of whatever it lacks, and a member that waits for its epoch knows no such call.
fn lacks_it(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Unimplemented)
        || status.get_details_error_info().is_some_and(|info| info.reason == "EPOCH_OVER")
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::Arc;

    use fairpost_api::v1::{Outcome, State};
    use fairpost_proto::ids::Timestamp;
    use parking_lot::Mutex;
    use tonic::transport::Endpoint;

    use super::*;
    use crate::testing::World;

    /// A member's answer; none if it hangs.
    type Script = Option<Result<State, Status>>;

    const UNDECIDED: Script = Some(Ok(State::Undecided));
    const RELEASED: Script = Some(Ok(State::Released));

    /// Forwards to these members of a cluster of four, in this order. Returns the answer and how many were asked.
    async fn forward(members: &[(usize, Script)]) -> (Result<State, Code>, usize) {
        let world = World::new();
        // No call is made on it.
        let channel = Endpoint::from_static("http://member.invalid").connect_lazy();
        let peer = |(member, _): &(usize, Script)| Peer {
            member: world.view.members()[*member].clone(),
            epoch: 0,
            is_current: true,
            channel: channel.clone(),
            streams: channel.clone(),
            holdings: None,
        };
        let forwarder = Forwarder {
            peers: members.iter().map(peer).collect(),
            from: 1,
            denials: Denials::new(Arc::new(world.trust()), 0..1),
            otherwise: error::unavailable("retry"),
        };
        let scripts = Mutex::new(members.iter());
        let call = |_, _| {
            let script = scripts.lock().next().unwrap().1.clone();
            async move {
                let Some(state) = script else { return pending().await };
                Ok(Response::new(Outcome { state: state?.into(), ..Outcome::default() }))
            }
        };
        let answer = forwarder.ask(PartyRequest::default(), Duration::from_secs(60), false, call).await;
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
    async fn a_verdict_needs_one_member() {
        assert_eq!(forward(&[(0, RELEASED), (1, RELEASED)]).await, (Ok(State::Released), 1));
    }
}
