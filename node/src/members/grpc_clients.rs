//! gRPC clients for the other members: one connection each, pinned to its identity. Every call has a deadline
//! ([`with_timeout`]; test `endless_answers_of_a_member_delay_nobody`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use fairpost_api::tls::{
    ChannelOptions, Credentials, ExpectedPeer, Target, TargetError, channel_through, client_config,
};
use fairpost_api::v1::admin_client::AdminClient;
use fairpost_api::v1::conditions_client::ConditionsClient;
use fairpost_api::v1::consensus_client::ConsensusClient;
use fairpost_api::v1::peer_client::PeerClient;
use fairpost_api::v1::tokens_client::TokensClient;
use fairpost_api::v1::{
    AdvanceRequest, CommandResult, CompareEntriesRequest, ForwardRequest, GetNewestRequest,
    GetStatementRequest, GetTokensRequest, GetVotesRequest, GetVotesResponse, HandInTokensRequest,
    HealRequest, ListUnloggedProofsRequest, SuspectRequest,
};
use fairpost_api::{FOR_EPOCH, limits};
use fairpost_proto::cluster_config::{self, View};
use fairpost_proto::cose::{self, Signed};
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::log_entry::{ClientCommand, Command, EntryHeader};
use fairpost_proto::voting_round::QuorumCertificateAck;
use fairpost_witness::ledger::UnverifiedSnapshotMetadata;
use fairpost_witness::messages::advance::AdvanceReply;
use fairpost_witness::messages::quorum_certificate::QuorumCertificateBundle;
use fairpost_witness::messages::{MAX_EVIDENCE_ITEMS, NewVotingRoundReply, ReceivedVote};
use futures::future::{BoxFuture, join_all};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Response, Status};
use tracing::debug;

use super::MemberChannel;
use super::send_queues::{self, ForwardedCommand, OutgoingVote, SignatureShareRequest};
use super::{CallFuture, PeerRpcClient, VoteReceiver, links, wire_format};
use crate::host::trace_spans::RemoteSpanContext;
use crate::messages::{
    ReplicatedThresholdSignature, SignatureShareReply, SignatureShareRequestError, TOKENS,
};
use crate::store::IdPage;

/// How long a call to a member may take.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a statement request. It is longer because the member may first try to assemble the token.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(6);
/// Timeout for a call of a direct round, which waits for its turn and for a sync. A retry would queue behind it.
const DIRECT_CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How many messages may wait for one member.
const QUEUE_CAPACITY: usize = 256;

/// Why the clients for the other members cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the address of member {name} is invalid: {source}")]
    Address { name: String, source: TargetError },
    #[error("TLS: {0}")]
    Tls(String),
}

struct Member {
    peer_client: PeerClient<EpochChannel>,
    tokens_client: TokensClient<EpochChannel>,
    channel: EpochChannel,
    is_unreachable: Arc<AtomicBool>,
    consensus_client: ConsensusClient<MemberChannel>,
    command_queue: mpsc::Sender<ForwardedCommand>,
    vote_queue: mpsc::Sender<OutgoingVote>,
    vote_requests: mpsc::Sender<u64>,
    share_requests: mpsc::Sender<SignatureShareRequest>,
}

pub(crate) struct MemberClients {
    index: u16,
    members: Vec<Member>,
    vote_receiver: Arc<ArcSwapOption<Box<dyn VoteReceiver>>>,
}

impl MemberClients {
    /// Prepares a connection to each member (the one to this server is never used), and starts the sender tasks.
    pub(crate) fn start(view: &View, index: u16, credentials: &Credentials) -> Result<Arc<Self>, Error> {
        let vote_receiver = Arc::new(ArcSwapOption::empty());
        let (own_index, mut members) = (index, Vec::new());
        for (member, index) in view.members().iter().zip(0_u16..) {
            // Raft has a connection of its own, so that a flood of votes can't delay a heartbeat.
            let consensus = consensus_client(connect(member, credentials)?);
            let channel = for_epoch(connect(member, credentials)?, view.epoch());
            let is_unreachable = Arc::<AtomicBool>::default();
            if index != own_index {
                let client = ConditionsClient::new(channel.clone()).max_decoding_message_size(limits::STATUS);
                tokio::spawn(links::probe(client, Arc::downgrade(&is_unreachable)));
            }
            let tokens = TokensClient::new(channel.clone());
            let peer = PeerClient::new(channel.clone())
                .max_decoding_message_size(limits::PEER)
                .max_encoding_message_size(limits::PEER);
            let (votes, queued_votes) = mpsc::channel(QUEUE_CAPACITY);
            let (vote_requests, queued_vote_requests) = mpsc::channel(QUEUE_CAPACITY);
            let (share_requests, queued_share_requests) = mpsc::channel(QUEUE_CAPACITY * 16);
            let (commands, queued_commands) = mpsc::channel(QUEUE_CAPACITY * 16);
            tokio::spawn(send_queues::send_votes(peer.clone(), queued_votes));
            tokio::spawn(send_queues::request_votes(
                peer.clone(),
                index,
                queued_vote_requests,
                Arc::clone(&vote_receiver),
            ));
            tokio::spawn(send_queues::request_shares(peer.clone(), queued_share_requests));
            tokio::spawn(send_queues::forward_commands(peer.clone(), queued_commands));
            members.push(Member {
                peer_client: peer,
                tokens_client: tokens,
                channel,
                is_unreachable,
                consensus_client: consensus,
                command_queue: commands,
                vote_queue: votes,
                vote_requests,
                share_requests,
            });
        }
        Ok(Arc::new(Self { index, members, vote_receiver }))
    }

    fn others(&self) -> impl Iterator<Item = (&Member, u16)> {
        self.members.iter().zip(0_u16..).filter(|(_, index)| *index != self.index)
    }

    /// Clones the client or queue that `select` picks from those for `member`.
    fn client_for<T: Clone>(&self, member: u16, select: impl Fn(&Member) -> &T) -> Result<T, String> {
        let member = self.members.get(usize::from(member)).ok_or("there is no such member")?;
        Ok(select(member).clone())
    }

    /// Sets the receiver of the votes and acknowledgements that members return when asked.
    pub(crate) fn answer_to(&self, vote_receiver: impl VoteReceiver) {
        self.vote_receiver.store(Some(Arc::new(Box::new(vote_receiver))));
    }

    /// Drops the vote receiver. It holds these clients too, and the reference cycle would leak both.
    pub(crate) fn close(&self) {
        self.vote_receiver.store(None);
    }

    pub(crate) fn consensus(&self) -> Vec<ConsensusClient<MemberChannel>> {
        self.members.iter().map(|member| member.consensus_client.clone()).collect()
    }

    /// The client for a member's admin service, which reports its status.
    pub(crate) fn admin(&self, member: u16) -> Option<AdminClient<EpochChannel>> {
        Some(AdminClient::new(self.channel(member)?).max_decoding_message_size(limits::STATUS))
    }

    pub(crate) fn channel(&self, member: u16) -> Option<EpochChannel> {
        self.members.get(usize::from(member)).map(|member| member.channel.clone())
    }

    /// Whether `member` has answered no probe for some seconds.
    pub(crate) fn is_unreachable(&self, member: u16) -> bool {
        self.members
            .get(usize::from(member))
            .is_some_and(|member| member.is_unreachable.load(Ordering::Relaxed))
    }

    /// Sends suspicions of the leader, or a pending command, to all other members. Failed calls are not retried.
    pub(crate) async fn suspect(&self, request: SuspectRequest) {
        let calls = self.others().map(|(member, index)| {
            let (mut client, request) =
                (member.peer_client.clone(), request_with_timeout(CALL_TIMEOUT, request.clone()));
            async move {
                if let Err(status) = with_timeout(CALL_TIMEOUT, client.suspect(request)).await {
                    debug!(
                        index,
                        status = describe_status(&status),
                        "failed to tell another member that the leader is suspected of being faulty"
                    );
                }
            }
        });
        join_all(calls).await;
    }

    /// Sends the same request to all other members, and returns the responses that arrive.
    fn get_votes_from_all(
        &self,
        request: &GetVotesRequest,
    ) -> impl Future<Output = Vec<GetVotesResponse>> + Send + use<> {
        let calls = self.others().map(|(member, _)| {
            let (mut client, request) =
                (member.peer_client.clone(), request_with_timeout(CALL_TIMEOUT, request.clone()));
            async move { response_within(CALL_TIMEOUT, client.get_votes(request)).await }
        });
        let calls = join_all(calls);
        async move { calls.await.into_iter().flatten().collect() }
    }

    pub(crate) async fn forward(&self, leader: u16, command: &Command) -> Result<CommandResult, String> {
        let member = self.members.get(usize::from(leader)).ok_or("the leader is not a member")?;
        let (reply_to, receiver) = oneshot::channel();
        let forward = ForwardedCommand {
            command: command.to_bytes(),
            parent_span: RemoteSpanContext::current(),
            reply_to,
        };
        member.command_queue.try_send(forward).map_err(|_| "too many commands are queued for the leader")?;
        receiver.await.map_err(|_| "the call to the leader ended without an answer")?
    }

    /// Like `forward`, without a timeout, so that the command keeps its place in the leader's queue.
    pub(crate) async fn forward_patiently(
        &self,
        leader: u16,
        command: &Command,
    ) -> Result<CommandResult, String> {
        let mut client =
            self.members.get(usize::from(leader)).ok_or("the leader is not a member")?.peer_client.clone();
        let response = Box::pin(client.forward(ForwardRequest { commands: vec![command.to_bytes()] })).await;
        let result = response.map_err(|status| describe_status(&status))?.into_inner().results.pop();
        result.ok_or_else(|| "the leader gave no answer for the command".to_owned())
    }
}

/// A connection all of whose calls are for one epoch.
pub type EpochChannel = InterceptedService<MemberChannel, EpochHeaderInterceptor>;

/// Names the epoch in each call.
#[derive(Clone, Copy)]
pub struct EpochHeaderInterceptor(u32);

impl Interceptor for EpochHeaderInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert(FOR_EPOCH, self.0.into());
        Ok(request)
    }
}

pub fn for_epoch(channel: MemberChannel, epoch: u32) -> EpochChannel {
    InterceptedService::new(channel, EpochHeaderInterceptor(epoch))
}

/// A connection that is pinned to the member's identity key.
pub(crate) fn connect(
    member: &cluster_config::Member,
    credentials: &Credentials,
) -> Result<MemberChannel, Error> {
    let target: Target =
        member.address.parse().map_err(|source| Error::Address { name: member.name.clone(), source })?;
    let config = client_config(ExpectedPeer::Identity(member.identity), Some(credentials))
        .map_err(|error| Error::Tls(error.to_string()))?;
    // After an outage, TCP's retransmission backoff can last as long again. Keepalives replace a silent connection much
    // sooner.
    let options = ChannelOptions {
        connect_timeout: CALL_TIMEOUT,
        keepalive: Some(CALL_TIMEOUT),
        keepalive_timeout: CALL_TIMEOUT,
        // Keepalives on idle connections would be most of an idle server's work.
        keepalive_idle: false,
        // Calls have their own timeouts, except streams, which stay open. Only the keepalive bounds a Raft call that
        // carries entries, and Raft waits for a snapshot as long as that makes progress.
        request_timeout: None,
    };
    Ok(MemberChannel::new(channel_through(None, &target, config, options), member.key_id()))
}

pub(crate) fn consensus_client(channel: MemberChannel) -> ConsensusClient<MemberChannel> {
    ConsensusClient::new(channel)
        .max_decoding_message_size(limits::CONSENSUS)
        .max_encoding_message_size(limits::CONSENSUS)
}

/// Wraps `message` in a request with a gRPC timeout.
pub(crate) fn request_with_timeout<T>(limit: Duration, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(limit);
    request
}

/// Applies a deadline to the whole call. gRPC's own timeout covers only the time until the response starts.
pub(crate) async fn with_timeout<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let timeout_error =
        || Status::deadline_exceeded(format!("no complete answer within {} ms", limit.as_millis()));
    timeout(limit, call).await.unwrap_or_else(|_elapsed| Err(timeout_error()))
}

/// Like [`with_timeout`], but strips the response metadata, and formats an error for logging.
pub(crate) async fn response_within<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, String> {
    with_timeout(limit, call).await.map(Response::into_inner).map_err(|status| describe_status(&status))
}

/// Formats a status for logging.
pub(crate) fn describe_status(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

/// Whether a member's evidence is small enough to be valid. Callers keep it unverified.
fn has_valid_size(command: &ClientCommand) -> bool {
    command.evidence.iter().chain([&command.nro]).all(|signed| signed.len() <= cose::MAX_BYTES)
}

impl PeerRpcClient for MemberClients {
    fn cast(&self, votes: Vec<ReceivedVote>) {
        for (member, index) in self.others() {
            if member.vote_queue.try_send(OutgoingVote::Votes(votes.clone())).is_err() {
                debug!(
                    index,
                    "the queue of votes for a member is full: dropping some, which it will request later"
                );
            }
        }
    }

    fn acknowledge(&self, acknowledgements: Vec<Signed<QuorumCertificateAck>>) {
        for (member, _) in self.others() {
            // A full queue may drop acknowledgements, because a member that misses them requests them.
            let _ = member.vote_queue.try_send(OutgoingVote::Acknowledgements(acknowledgements.clone()));
        }
    }

    /// Queues a request for the votes on this entry.
    fn ask(&self, members: Vec<u16>, sequence: u64) {
        for member in members.into_iter().filter_map(|index| self.members.get(usize::from(index))) {
            // If the queue is full, the member has enough requests pending, and this one is repeated later.
            let _ = member.vote_requests.try_send(sequence);
        }
    }

    /// Fetches this server's latest signed message that `member` has, for the rollback check.
    fn newest(&self, member: u16) -> CallFuture<Option<Vec<u8>>> {
        let client = self.client_for(member, |member| &member.peer_client);
        Box::pin(async move {
            let request = request_with_timeout(CALL_TIMEOUT, GetNewestRequest {});
            let latest_signed = response_within(CALL_TIMEOUT, client?.get_newest(request)).await?.newest;
            Ok((!latest_signed.is_empty()).then_some(latest_signed))
        })
    }

    /// Whether `member`'s log has diverged from this server's at `sequence`.
    fn parted(&self, member: u16, sequence: u64, position: Vec<u8>) -> BoxFuture<'static, bool> {
        let client = self.client_for(member, |member| &member.peer_client);
        let request = GetVotesRequest { sequences: vec![sequence], position, ..GetVotesRequest::default() };
        Box::pin(async move {
            let Ok(mut client) = client else { return false };
            let response =
                response_within(CALL_TIMEOUT, client.get_votes(request_with_timeout(CALL_TIMEOUT, request)))
                    .await;
            response.is_ok_and(|response| response.parted)
        })
    }

    fn statement(
        &self,
        member: u16,
        exchange: ExchangeId,
        round: VotingRound,
    ) -> CallFuture<NewVotingRoundReply> {
        let client = self.client_for(member, |member| &member.peer_client);
        Box::pin(async move {
            let (exchange, round) = (exchange.as_bytes().to_vec(), round.get());
            let request = request_with_timeout(STATEMENT_TIMEOUT, GetStatementRequest { exchange, round });
            let response = response_within(STATEMENT_TIMEOUT, client?.get_statement(request)).await?;
            let statement = Signed::parse(&response.statement).map_err(|error| error.to_string())?;
            // Malformed evidence is treated as absent, and so is any beyond `MAX_EVIDENCE_ITEMS`, the limit per
            // statement.
            let evidence = response.evidence.iter().take(MAX_EVIDENCE_ITEMS).filter_map(|bytes| {
                match Command::parse(bytes) {
                    Ok(Command::Party(command)) => Some(command).filter(has_valid_size),
                    _ => None,
                }
            });
            Ok(NewVotingRoundReply { statement, evidence: evidence.collect() })
        })
    }

    fn share(&self, member: u16, exchange: ExchangeId) -> BoxFuture<'static, SignatureShareReply> {
        let (reply_to, receiver) = oneshot::channel();
        let request = SignatureShareRequest { exchange, parent_span: RemoteSpanContext::current(), reply_to };
        let queue = self.client_for(member, |member| &member.share_requests);
        Box::pin(async move {
            let request_error = |problem: &str| SignatureShareRequestError::None(problem.to_owned());
            queue
                .map_err(SignatureShareRequestError::None)?
                .try_send(request)
                .map_err(|_| request_error("too many requests are queued for this member"))?;
            receiver.await.map_err(|_| request_error("the call to the member ended without an answer"))?
        })
    }

    /// Sends `member` a quorum certificate bundle, and returns its signature share.
    fn hand_over(
        &self,
        member: u16,
        bundle: QuorumCertificateBundle,
    ) -> BoxFuture<'static, SignatureShareReply> {
        let client = self.client_for(member, |member| &member.peer_client);
        let request = request_with_timeout(CALL_TIMEOUT, wire_format::encode_bundle(&bundle));
        Box::pin(async move {
            let response = response_within(
                CALL_TIMEOUT,
                client.map_err(SignatureShareRequestError::None)?.hand_over(request),
            )
            .await;
            send_queues::read_share(
                &response.map_err(SignatureShareRequestError::None)?.share.unwrap_or_default(),
            )
        })
    }

    fn send_tokens(&self, member: u16, tokens: Vec<ReplicatedThresholdSignature>) -> CallFuture<()> {
        let client = self.client_for(member, |member| &member.tokens_client);
        Box::pin(async move {
            let tokens = tokens.iter().map(wire_format::encode_token).collect();
            let request = request_with_timeout(CALL_TIMEOUT, HandInTokensRequest { tokens });
            response_within(CALL_TIMEOUT, client?.hand_in(request)).await.map(drop)
        })
    }

    fn tokens(
        &self,
        member: u16,
        exchanges: Vec<ExchangeId>,
    ) -> CallFuture<Vec<ReplicatedThresholdSignature>> {
        let client = self.client_for(member, |member| &member.tokens_client);
        Box::pin(async move {
            let exchanges = exchanges.iter().map(|exchange| exchange.as_bytes().to_vec()).collect();
            let request = request_with_timeout(CALL_TIMEOUT, GetTokensRequest { exchanges });
            let tokens = response_within(CALL_TIMEOUT, client?.get_tokens(request)).await?.tokens;
            // Malformed tokens are treated as absent, and so are any beyond `TOKENS`, the limit per call.
            Ok(tokens.iter().take(TOKENS).filter_map(|token| wire_format::parse_token(token).ok()).collect())
        })
    }

    fn votes(&self, sequence: u64) -> BoxFuture<'static, Vec<ReceivedVote>> {
        let request = GetVotesRequest { sequences: vec![sequence], ..GetVotesRequest::default() };
        let responses = self.get_votes_from_all(&request);
        Box::pin(async move {
            let votes = responses.await.into_iter().flat_map(|response| response.votes);
            votes.filter_map(|vote| wire_format::parse_vote(vote).ok()).collect()
        })
    }

    /// How many other members confirm a snapshot's position and history.
    fn committed(&self, claim: UnverifiedSnapshotMetadata) -> BoxFuture<'static, usize> {
        let (position, history) = (claim.position.to_vec(), claim.history.as_bytes().to_vec());
        let request = GetVotesRequest { sequences: vec![], position, last: claim.sequence, history };
        let responses = self.get_votes_from_all(&request);
        Box::pin(async move { responses.await.iter().filter(|response| response.committed).count() })
    }

    fn probe_health(&self, member: u16) -> CallFuture<()> {
        let client = self.client_for(member, |member| &member.peer_client);
        Box::pin(async move {
            let request = request_with_timeout(CALL_TIMEOUT, HealRequest {});
            response_within(CALL_TIMEOUT, client?.heal(request)).await.map(drop)
        })
    }

    fn compare(
        &self,
        member: u16,
        headers: Vec<Signed<EntryHeader>>,
    ) -> CallFuture<Vec<Signed<EntryHeader>>> {
        let client = self.client_for(member, |member| &member.peer_client);
        Box::pin(async move {
            let headers = headers.iter().map(|head| head.bytes().to_vec()).collect();
            let request = request_with_timeout(CALL_TIMEOUT, CompareEntriesRequest { heads: headers });
            let headers = response_within(CALL_TIMEOUT, client?.compare_entries(request)).await?.heads;
            let headers =
                headers.iter().take(wire_format::MAX_HEADERS_PER_CALL).map(|bytes| Signed::parse(bytes));
            headers.collect::<Result<_, _>>().map_err(|error| error.to_string())
        })
    }

    fn advance(&self, member: u16, request: Vec<u8>) -> CallFuture<AdvanceReply> {
        let client = self.client_for(member, |member| &member.peer_client);
        Box::pin(async move {
            let request = request_with_timeout(DIRECT_CALL_TIMEOUT, AdvanceRequest { request });
            let reply = response_within(DIRECT_CALL_TIMEOUT, client?.advance(request)).await?.reply;
            let mut reply = AdvanceReply::parse(&reply).map_err(|error| error.to_string())?;
            reply.progress.evidence.retain(has_valid_size);
            Ok(reply)
        })
    }

    fn unlogged_proofs(&self, member: u16, from: ExchangeId) -> CallFuture<IdPage> {
        let client = self.client_for(member, |member| &member.peer_client);
        Box::pin(async move {
            let request = ListUnloggedProofsRequest { from: from.as_bytes().to_vec() };
            let request = request_with_timeout(DIRECT_CALL_TIMEOUT, request);
            let page = response_within(DIRECT_CALL_TIMEOUT, client?.list_unlogged_proofs(request)).await?;
            let ids = page.exchanges.chunks(32).take(IdPage::SIZE).filter_map(ExchangeId::from_slice);
            Ok(IdPage { ids: ids.collect(), next: ExchangeId::from_slice(&page.next) })
        })
    }
}
