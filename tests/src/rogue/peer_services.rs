//! The rogue's `Peer` and `Consensus` gRPC services, which replace those of the real node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use fairpost_api::v1::command_result::Kind;
use fairpost_api::v1::consensus_server::Consensus;
use fairpost_api::v1::peer_server::Peer;
use fairpost_api::v1::{
    AdvanceRequest, AdvanceResponse, CastVotesRequest, CastVotesResponse, CommandResult,
    CompareEntriesRequest, CompareEntriesResponse, ForwardRequest, ForwardResponse, GetNewestRequest,
    GetNewestResponse, GetSharesRequest, GetSharesResponse, GetStatementRequest, GetStatementResponse,
    GetVotesRequest, GetVotesResponse, HandOverRequest, HandOverResponse, HealRequest, HealResponse,
    ListUnloggedProofsRequest, ListUnloggedProofsResponse, RaftMessage, ShareResult, SuspectRequest,
    SuspectResponse,
};
use fairpost_node::consensus::CodecError;
use fairpost_node::consensus::message::{
    self, AppendResponse, ElectionRequest, ElectionResponse, MessageHeader, Vote,
};
use fairpost_node::members::auth::Authenticator;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::Command;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tonic::{Request, Response, Status, Streaming};

use super::exchange_service::ClientHandler;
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
    pub responder: oneshot::Sender<Vec<CommandResult>>,
}

/// How long the rogue leaves a forwarded batch unanswered: longer than any member waits.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(60);

/// The state of the rogue's services. Clones share it.
#[derive(Clone)]
pub(super) struct RogueServices {
    pub(super) authenticator: Authenticator,
    pub(super) share_request_count: Arc<AtomicUsize>,
    pub(super) share_handler: watch::Receiver<ShareHandler>,
    /// The vote with which the rogue answers vote and append requests; with `None` it does not answer.
    pub(super) higher_vote: watch::Receiver<Option<Vote>>,
    /// Whether the rogue acts as a Raft follower that accepts everything and stores nothing.
    pub(super) grant_signer: watch::Receiver<GrantSigner>,
    /// How often the rogue has answered with `higher_vote`.
    pub(super) higher_vote_count: Arc<AtomicUsize>,
    /// The channel for forwarded commands, if the test accepts them.
    pub(super) forwarded_batches: Arc<Mutex<Option<mpsc::Sender<ForwardedBatch>>>>,
    /// Whether the rogue answers the probes of members whose log has stalled.
    pub(super) answers_probes: watch::Receiver<bool>,
    pub(super) party_handler: watch::Receiver<ClientHandler>,
    pub(super) party_request_count: Arc<watch::Sender<usize>>,
    pub(super) traffic_log: TrafficLog,
}

#[tonic::async_trait]
impl Peer for RogueServices {
    async fn forward(&self, request: Request<ForwardRequest>) -> Result<Response<ForwardResponse>, Status> {
        let from = self.authenticator.member(&request)?;
        let has_deadline = request.metadata().contains_key("grpc-timeout");
        let not_leader = || Status::unavailable("the rogue is not the leader");
        let Some(forwarded_batches) = self.forwarded_batches.lock().await.clone() else {
            return Err(not_leader());
        };
        let commands = self.traffic_log.scan_message(request.into_inner()).commands;
        let commands = commands.iter().map(|bytes| Command::parse(bytes)).collect::<Result<_, _>>();
        let commands = commands.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let (responder, results) = oneshot::channel();
        forwarded_batches
            .send(ForwardedBatch { from, commands, has_deadline, responder })
            .await
            .map_err(|_| not_leader())?;
        match tokio::time::timeout(FORWARD_TIMEOUT, results).await {
            Ok(Ok(results)) => Ok(Response::new(ForwardResponse { results })),
            _ => Err(not_leader()),
        }
    }

    async fn suspect(&self, request: Request<SuspectRequest>) -> Result<Response<SuspectResponse>, Status> {
        self.traffic_log.scan_message(request.into_inner());
        Ok(Response::new(SuspectResponse {}))
    }

    async fn cast_votes(
        &self,
        request: Request<Streaming<CastVotesRequest>>,
    ) -> Result<Response<CastVotesResponse>, Status> {
        let mut votes = request.into_inner();
        while let Some(cast) = votes.next().await.transpose()? {
            self.traffic_log.scan_message(cast);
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
        Err(Status::unavailable("the rogue issues no statement"))
    }

    async fn hand_over(
        &self,
        request: Request<HandOverRequest>,
    ) -> Result<Response<HandOverResponse>, Status> {
        self.traffic_log.scan_message(request.into_inner());
        Err(Status::unavailable("the rogue accepts no hand-over"))
    }

    async fn get_newest(&self, _: Request<GetNewestRequest>) -> Result<Response<GetNewestResponse>, Status> {
        if self.grant_signer.borrow().is_some() {
            return Ok(Response::new(GetNewestResponse::default()));
        }
        Err(Status::unavailable("the rogue reports no signature"))
    }

    async fn compare_entries(
        &self,
        _: Request<CompareEntriesRequest>,
    ) -> Result<Response<CompareEntriesResponse>, Status> {
        Err(Status::unavailable("the rogue compares no entries"))
    }

    async fn heal(&self, _: Request<HealRequest>) -> Result<Response<HealResponse>, Status> {
        let response = self.answers_probes.borrow().then(|| Response::new(HealResponse::default()));
        response.ok_or_else(|| Status::unavailable("the rogue answers no probe"))
    }

    async fn advance(&self, _: Request<AdvanceRequest>) -> Result<Response<AdvanceResponse>, Status> {
        Err(Status::unimplemented("advance"))
    }

    async fn list_unlogged_proofs(
        &self,
        _: Request<ListUnloggedProofsRequest>,
    ) -> Result<Response<ListUnloggedProofsResponse>, Status> {
        Err(Status::unimplemented("list_unlogged_proofs"))
    }

    type GetSharesStream = BoxStream<'static, Result<GetSharesResponse, Status>>;

    /// Responds at once with the share handler's result for each requested exchange.
    async fn get_shares(
        &self,
        request: Request<GetSharesRequest>,
    ) -> Result<Response<Self::GetSharesStream>, Status> {
        let from = self.authenticator.member(&request)?;
        let share_handler = Arc::clone(&self.share_handler.borrow());
        let ids = request.into_inner().exchanges;
        let ids = ids.iter().filter_map(|id| ExchangeId::from_slice(id));
        let shares = ids.map(|id| {
            self.share_request_count.fetch_add(1, Ordering::Relaxed);
            let exchange = id.as_bytes().to_vec();
            match share_handler(from, id) {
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
        let vote = *self.higher_vote.borrow();
        let vote = vote.ok_or_else(|| Status::unavailable("the rogue does not answer"))?;
        self.higher_vote_count.fetch_add(1, Ordering::Relaxed);
        Ok(vote)
    }
}

/// Prefixes an encoded Raft response with the current time and these vote grants.
fn raft_response(message: Result<Bytes, CodecError>, grants: Bytes) -> Result<RaftMessage, Status> {
    let header = MessageHeader { time: fairpost::now(), shown: grants };
    let body = message.and_then(|message| header.before(&message));
    let body = body.map_err(|error| Status::internal(error.to_string()))?;
    Ok(RaftMessage { body: body.to_vec() })
}

#[tonic::async_trait]
impl Consensus for RogueServices {
    type AppendStream = BoxStream<'static, Result<RaftMessage, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<RaftMessage>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let services = self.clone();
        let responses = request.into_inner().map(move |message| {
            services.traffic_log.scan_message(message?);
            let follows = services.grant_signer.borrow().is_some();
            let response = if follows {
                AppendResponse::Success
            } else {
                AppendResponse::HigherVote(services.next_higher_vote()?)
            };
            raft_response(message::encode(&response), Bytes::new())
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn vote(&self, request: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        let body = self.traffic_log.scan_message(request.into_inner()).body;
        let grant_signer = self.grant_signer.borrow().clone();
        if let Some(grant) = grant_signer {
            let body = MessageHeader::split(body.into())
                .and_then(|(_, body)| message::decode::<ElectionRequest>(body));
            let vote = body.map_err(|error| Status::invalid_argument(error.to_string()))?.vote;
            let response = ElectionResponse { vote, vote_granted: true, last_log_id: None };
            return raft_response(message::encode(&response), grant(vote)).map(Response::new);
        }
        let response =
            ElectionResponse { vote: self.next_higher_vote()?, vote_granted: false, last_log_id: None };
        raft_response(message::encode(&response), Bytes::new()).map(Response::new)
    }

    async fn pre_vote(&self, _: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        // Agreeing lets each candidate go on to the real vote, where the rogue's attacks are.
        let response = ElectionResponse { vote: Default::default(), vote_granted: true, last_log_id: None };
        raft_response(message::encode(&response), Bytes::new()).map(Response::new)
    }

    async fn take_lead(&self, _: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        Err(Status::unimplemented("the rogue accepts no leadership transfer"))
    }

    async fn held_snapshot(&self, _: Request<RaftMessage>) -> Result<Response<RaftMessage>, Status> {
        Err(Status::unimplemented("the rogue accepts no snapshot"))
    }

    async fn install_snapshot(
        &self,
        _: Request<Streaming<RaftMessage>>,
    ) -> Result<Response<RaftMessage>, Status> {
        Err(Status::unavailable("the rogue accepts no snapshot"))
    }
}

/// Builds the results that report all these commands as decided by the entry at `sequence`.
pub fn decided_results(commands: &[Command], sequence: u64) -> Vec<CommandResult> {
    let verdict = |command: &Command| match command {
        Command::Party(party_command) => u32::from(party_command.verdict.code()),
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
