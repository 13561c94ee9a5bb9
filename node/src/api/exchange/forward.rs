//! Forwards a party's request to members that may have the exchange.
//!
//! A forwarded request is not forwarded again. Version 0.1.0-2 instead passes requests from one epoch to the next;
//! those continue in the same direction, which prevents loops.

use std::time::Duration;

use fairpost_api::v1::exchange_client::ExchangeClient;
use fairpost_api::v1::{HoldingState, PartyRequest};
use fairpost_api::{FOR_EPOCH, limits};
use rand::seq::SliceRandom as _;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};
use tonic_types::StatusExt as _;
use tracing::debug;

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
        Ok(Self { peers, from, otherwise })
    }

    pub(super) fn or_else(self, otherwise: Status) -> Self {
        Self { otherwise, ..self }
    }

    /// Asks one after the other until one has an answer, for at most `limit`.
    pub(super) async fn ask<T, F>(
        self,
        request: PartyRequest,
        limit: Duration,
        is_stream: bool,
        call: impl Fn(Client, Request<PartyRequest>) -> F,
    ) -> Result<Response<T>, Status>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (deadline, mut overloaded) = (Instant::now() + limit, None);
        for peer in self.peers {
            let mut forwarded = Request::new(request.clone());
            for (name, value) in [(FORWARDED, 1), (FROM_EPOCH, self.from), (FOR_EPOCH, peer.epoch)] {
                forwarded.metadata_mut().insert(name, value.into());
            }
            forwarded.set_timeout(deadline.saturating_duration_since(Instant::now()));
            let client = Client::new(if is_stream { peer.streams } else { peer.channel });
            match call(client.max_decoding_message_size(limits::PARTY_REQUEST), forwarded).await {
                Err(status) if status.code() == Code::ResourceExhausted => overloaded = Some(status),
                Err(status) if lacks_it(&status) => {
                    debug!(%status, "a member could not answer a forwarded request")
                }
                answer => return answer,
            }
        }
        Err(overloaded.unwrap_or(self.otherwise))
    }
}

/// Version 0.1.0-2 says EPOCH_OVER of whatever it lacks, and a member that waits for its epoch knows no such call.
fn lacks_it(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Unimplemented)
        || status.get_details_error_info().is_some_and(|info| info.reason == "EPOCH_OVER")
}
