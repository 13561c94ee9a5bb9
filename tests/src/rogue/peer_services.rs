//! The rogue's `Peer` and `Consensus` gRPC services, which replace those of the real node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fairpost_api::v1::command_result::Kind;
use fairpost_api::v1::consensus_server::Consensus;
use fairpost_api::v1::peer_server::Peer;
use fairpost_api::v1::{
    CastVotesRequest, CastVotesResponse, CommandResult, CompareEntriesRequest, CompareEntriesResponse,
    ForwardRequest, ForwardResponse, GetNewestRequest, GetNewestResponse, GetSharesRequest,
    GetSharesResponse, GetStatementRequest, GetStatementResponse, GetVotesRequest, GetVotesResponse,
    HandOverRequest, HandOverResponse, HealRequest, HealResponse, RaftMessage, ShareResult, SuspectRequest,
    SuspectResponse,
};
use fairpost_node::api::auth::Authenticator;
use fairpost_node::consensus::CodecError;
use fairpost_node::consensus::message::{
    self, AppendResponse, ElectionRequest, ElectionResponse, MessageHeader, Vote,
};
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::Command;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tonic::{Request, Response, Status, Streaming};

use super::exchange_service::ClientHandler;
use super::log_reset::HealCall;
use super::traffic_log::TrafficLog;

/// Maps a member's index and an exchange to the verdict and signature share to return; `None` withholds the share.
pub(super) type ShareHandler = Arc<dyn Fn(u16, ExchangeId) -> Option<(Verdict, Vec<u8>)> + Send + Sync>;

/// Signs the vote grant for a candidate. It is set while the rogue votes for everybody and acknowledges every append.
pub(super) type GrantSigner = Option<Arc<dyn Fn(Vote) -> Bytes + Send + Sync>>;

/// A batch of commands that a member has forwarded to the rogue as leader.
pub struct ForwardedBatch {
    /// The index of the forwarding member.
    pub from: u16,
    pub commands: Vec<Command>,
    /// Whether the call has a deadline, at which an honest leader drops the commands from its queue.
    pub has_deadline: bool,
    /// The channel for the commands' results.
    pub answer: oneshot::Sender<Vec<CommandResult>>,
}

/// How long commands that nobody answers are kept: longer than any member waits.
const IGNORED: Duration = Duration::from_secs(60);

/// The state of the rogue's services. Clones share it.
#[derive(Clone)]
pub(super) struct RogueServices {
    pub(super) gate: Authenticator,
    /// The number of signature shares requested.
    pub(super) asked: Arc<AtomicUsize>,
    pub(super) giving: watch::Receiver<ShareHandler>,
    /// The vote with which the rogue answers vote and append requests; with `None` it does not answer.
    pub(super) boast: watch::Receiver<Option<Vote>>,
    /// Whether the rogue acts as a Raft follower that accepts everything and stores nothing.
    pub(super) following: watch::Receiver<GrantSigner>,
    /// How often the rogue has answered with `boast`.
    pub(super) boasted: Arc<AtomicUsize>,
    /// The channel for forwarded commands, if the test accepts them.
    pub(super) orders: Arc<Mutex<Option<mpsc::Sender<ForwardedBatch>>>>,
    /// The channel for calls about a log reset, while the rogue takes part in resets.
    pub(super) heal_calls: watch::Receiver<Option<mpsc::Sender<HealCall>>>,
    /// The handler for parties' requests.
    pub(super) facing: watch::Receiver<ClientHandler>,
    /// The number of requests from parties.
    pub(super) parties: Arc<watch::Sender<usize>>,
    /// The record of received traffic.
    pub(super) heard: TrafficLog,
}

#[tonic::async_trait]
impl Peer for RogueServices {
    async fn forward(&self, request: Request<ForwardRequest>) -> Result<Response<ForwardResponse>, Status> {
        let from = self.gate.member(&request)?;
        let has_deadline = request.metadata().contains_key("grpc-timeout");
        let nobody = || Status::unavailable("it leads nobody");
        let Some(orders) = self.orders.lock().await.clone() else { return Err(nobody()) };
        let commands = self.heard.scan_message(request.into_inner()).commands;
        let commands = commands.iter().map(|bytes| Command::parse(bytes)).collect::<Result<_, _>>();
        let commands = commands.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let (answer, results) = oneshot::channel();
        orders.send(ForwardedBatch { from, commands, has_deadline, answer }).await.map_err(|_| nobody())?;
        match tokio::time::timeout(IGNORED, results).await {
            Ok(Ok(results)) => Ok(Response::new(ForwardResponse { results })),
            _ => Err(nobody()),
        }
    }

    async fn suspect(&self, request: Request<SuspectRequest>) -> Result<Response<SuspectResponse>, Status> {
        self.heard.scan_message(request.into_inner());
        Ok(Response::new(SuspectResponse {}))
    }

    async fn cast_votes(
        &self,
        request: Request<Streaming<CastVotesRequest>>,
    ) -> Result<Response<CastVotesResponse>, Status> {
        let mut votes = request.into_inner();
        while let Some(cast) = votes.next().await.transpose()? {
            self.heard.scan_message(cast);
        }
        Ok(Response::new(CastVotesResponse {}))
    }

    async fn get_votes(&self, _: Request<GetVotesRequest>) -> Result<Response<GetVotesResponse>, Status> {
        Ok(Response::new(GetVotesResponse::default()))
    }

    async fn get_statement(
        &self,
        _: Request<GetStatementRequest>,
    ) -> Result<Response<GetStatementResponse>, Status> {
        Err(Status::unavailable("it states nothing"))
    }

    async fn hand_over(
        &self,
        request: Request<HandOverRequest>,
    ) -> Result<Response<HandOverResponse>, Status> {
        self.heard.scan_message(request.into_inner());
        Err(Status::unavailable("it takes nothing"))
    }

    async fn get_newest(&self, _: Request<GetNewestRequest>) -> Result<Response<GetNewestResponse>, Status> {
        if self.following.borrow().is_some() {
            return Ok(Response::new(GetNewestResponse::default()));
        }
        Err(Status::unavailable("it tells nothing"))
    }

    async fn compare_entries(
        &self,
        _: Request<CompareEntriesRequest>,
    ) -> Result<Response<CompareEntriesResponse>, Status> {
        Err(Status::unavailable("it compares nothing"))
    }

    async fn heal(&self, request: Request<HealRequest>) -> Result<Response<HealResponse>, Status> {
        let (from, calls) = (self.gate.member(&request)?, self.heal_calls.borrow().clone());
        let (response, receiver) = oneshot::channel();
        if let Some(calls) = calls {
            let _ = calls.send(HealCall { from, request: request.into_inner(), response }).await;
        } else {
            drop(response);
        }
        receiver
            .await
            .map(Response::new)
            .map_err(|_| Status::unavailable("the rogue does not vote on a reset"))
    }

    type GetSharesStream = BoxStream<'static, Result<GetSharesResponse, Status>>;

    /// Responds at once with the share handler's result for each requested exchange.
    async fn get_shares(
        &self,
        request: Request<GetSharesRequest>,
    ) -> Result<Response<Self::GetSharesStream>, Status> {
        let from = self.gate.member(&request)?;
        let giving = Arc::clone(&self.giving.borrow());
        let ids = request.into_inner().exchanges;
        let ids = ids.iter().filter_map(|id| ExchangeId::from_slice(id));
        let shares = ids.map(|id| {
            self.asked.fetch_add(1, Ordering::Relaxed);
            let exchange = id.as_bytes().to_vec();
            match giving(from, id) {
                Some((verdict, share)) => {
                    ShareResult { exchange, share, verdict: verdict.code().into(), ..ShareResult::default() }
                }
                None => ShareResult { exchange, ..ShareResult::default() },
            }
        });
        let answer = GetSharesResponse { shares: shares.collect() };
        Ok(Response::new(stream::iter([Ok(answer)]).boxed()))
    }
}

impl RogueServices {
    /// Returns the vote set by `Rogue::set_higher_vote`, and counts the response. Fails if none is set.
    fn next_higher_vote(&self) -> Result<Vote, Status> {
        let named = *self.boast.borrow();
        let named = named.ok_or_else(|| Status::unavailable("it does not answer"))?;
        self.boasted.fetch_add(1, Ordering::Relaxed);
        Ok(named)
    }
}

/// Prefixes an encoded Raft response with the current time and the vote grants in `shown`.
fn raft_response(message: Result<Bytes, CodecError>, shown: Bytes) -> Result<RaftMessage, Status> {
    let front = MessageHeader { time: fairpost::now(), shown };
    let whole = message.and_then(|message| front.before(&message));
    let whole = whole.map_err(|error| Status::internal(error.to_string()))?;
    Ok(RaftMessage { body: whole.to_vec() })
}

#[tonic::async_trait]
impl Consensus for RogueServices {
    type AppendStream = BoxStream<'static, Result<RaftMessage, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<RaftMessage>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let liar = self.clone();
        let answers = request.into_inner().map(move |message| {
            liar.heard.scan_message(message?);
            let follows = liar.following.borrow().is_some();
            let said = if follows {
                AppendResponse::Success
            } else {
                AppendResponse::HigherVote(liar.next_higher_vote()?)
            };
            raft_response(message::encode(&said), Bytes::new())
        });
        Ok(Response::new(answers.boxed()))
    }

    async fn vote(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let called = self.heard.scan_message(request.into_inner()).body;
        let following = self.following.borrow().clone();
        if let Some(grant) = following {
            let called = MessageHeader::split(called.into())
                .and_then(|(_, called)| message::decode::<ElectionRequest>(called));
            let vote = called.map_err(|error| Status::invalid_argument(error.to_string()))?.vote;
            let elected = ElectionResponse { vote, vote_granted: true, last_log_id: None };
            return raft_response(message::encode(&elected), grant(vote)).map(Response::new);
        }
        let elected =
            ElectionResponse { vote: self.next_higher_vote()?, vote_granted: false, last_log_id: None };
        raft_response(message::encode(&elected), Bytes::new()).map(Response::new)
    }

    async fn pre_vote(&self, _: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        Err(Status::unimplemented("whoever asks finds out by calling"))
    }

    async fn take_lead(&self, _: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        Err(Status::unimplemented("it takes the lead when it likes to"))
    }

    async fn held_snapshot(&self, _: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        Err(Status::unimplemented("it takes none"))
    }

    async fn install_snapshot(
        &self,
        _: Request<Streaming<RaftMessage>>,
    ) -> Result<Response<RaftMessage>, Status> {
        Err(Status::unavailable("it takes none"))
    }
}

/// Builds the results that report all these commands as decided by the entry at `sequence`.
pub fn decided_results(commands: &[Command], sequence: u64) -> Vec<CommandResult> {
    let verdict = |command: &Command| match command {
        Command::Party(demand) => u32::from(demand.verdict.code()),
        _ => 0,
    };
    let result = |command| CommandResult {
        kind: Kind::Decided.into(),
        verdict: verdict(command),
        sequence,
        ..CommandResult::default()
    };
    commands.iter().map(result).collect()
}
