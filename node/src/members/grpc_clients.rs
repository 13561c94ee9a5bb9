//! gRPC clients for the other members: one connection each, pinned to its identity. Every call has a deadline
//! ([`within`]; test `endless_answers_of_a_member_delay_nobody`).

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
    CommandResult, CompareEntriesRequest, ForwardRequest, GetNewestRequest, GetStatementRequest,
    GetTokensRequest, GetVotesRequest, GetVotesResponse, HandInTokensRequest, HealRequest, HealResponse,
    SuspectRequest,
};
use fairpost_api::{FOR_EPOCH, limits};
use fairpost_proto::cluster_config::{self, View};
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::ExchangeId;
use fairpost_proto::log_entry::{Command, EntryHeader};
use fairpost_proto::voting_round::QuorumCertificateAck;
use futures::future::{BoxFuture, join_all};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tracing::debug;

use super::send_queues::{self, ForwardedCommand, OutgoingVote, SignatureShareRequest};
use super::{CallFuture, LogResetStatus, PeerRpcClient, VoteReceiver, links, wire_format};
use crate::host::trace_spans::RemoteSpanContext;
use crate::ledger::UnverifiedSnapshotMetadata;
use crate::messages::{
    EVIDENCE, NewVotingRoundReply, QuorumCertificateBundle, ReceivedVote, ReplicatedThresholdSignature,
    SignatureShareReply, SignatureShareRequestError, TOKENS,
};

/// How long a call to a member may take.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for a statement request. It is longer because the member may first try to assemble the token.
const STATEMENT: Duration = Duration::from_secs(6);
/// How many messages may wait for one member.
const QUEUE: usize = 256;

/// Why the clients for the other members cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the address of member {name} is invalid: {source}")]
    Address { name: String, source: TargetError },
    #[error("TLS: {0}")]
    Tls(String),
}

struct Member {
    peer: PeerClient<EpochChannel>,
    tokens: TokensClient<EpochChannel>,
    channel: EpochChannel,
    is_unreachable: Arc<AtomicBool>,
    consensus: ConsensusClient<Channel>,
    commands: mpsc::Sender<ForwardedCommand>,
    votes: mpsc::Sender<OutgoingVote>,
    sequences: mpsc::Sender<u64>,
    shares: mpsc::Sender<SignatureShareRequest>,
}

pub struct MemberClients {
    index: u16,
    members: Vec<Member>,
    hears: Arc<ArcSwapOption<Box<dyn VoteReceiver>>>,
}

impl MemberClients {
    /// Prepares a connection to each member (the one to this server is never used), and starts the sender tasks.
    pub fn start(view: &View, index: u16, credentials: &Credentials) -> Result<Arc<Self>, Error> {
        let hears = Arc::new(ArcSwapOption::empty());
        let (own, mut members) = (index, Vec::new());
        for (member, index) in view.members().iter().zip(0_u16..) {
            // Raft has a connection of its own, so that a flood of votes can't delay a heartbeat.
            let consensus = consensus_client(connect(member, credentials)?);
            let channel = for_epoch(connect(member, credentials)?, view.epoch());
            let is_unreachable = Arc::<AtomicBool>::default();
            if index != own {
                let client = ConditionsClient::new(channel.clone()).max_decoding_message_size(limits::STATUS);
                tokio::spawn(links::probe(client, Arc::downgrade(&is_unreachable)));
            }
            let tokens = TokensClient::new(channel.clone());
            let peer = PeerClient::new(channel.clone())
                .max_decoding_message_size(limits::PEER)
                .max_encoding_message_size(limits::PEER);
            let (votes, queued_votes) = mpsc::channel(QUEUE);
            let (sequences, queued_sequences) = mpsc::channel(QUEUE);
            let (shares, queued_shares) = mpsc::channel(QUEUE * 16);
            let (commands, queued_commands) = mpsc::channel(QUEUE * 16);
            tokio::spawn(send_queues::cast(peer.clone(), queued_votes));
            tokio::spawn(send_queues::ask(peer.clone(), index, queued_sequences, Arc::clone(&hears)));
            tokio::spawn(send_queues::collect(peer.clone(), queued_shares));
            tokio::spawn(send_queues::forward(peer.clone(), queued_commands));
            members.push(Member {
                peer,
                tokens,
                channel,
                is_unreachable,
                consensus,
                commands,
                votes,
                sequences,
                shares,
            });
        }
        Ok(Arc::new(Self { index, members, hears }))
    }

    fn others(&self) -> impl Iterator<Item = (&Member, u16)> {
        self.members.iter().zip(0_u16..).filter(|(_, index)| *index != self.index)
    }

    /// The member's own copy of this.
    fn of<T: Clone>(&self, member: u16, part: impl Fn(&Member) -> &T) -> Result<T, String> {
        let member = self.members.get(usize::from(member)).ok_or("there is no such member")?;
        Ok(part(member).clone())
    }

    /// Sets the receiver of the votes and acknowledgements that members return when asked.
    pub fn answer_to(&self, hears: impl VoteReceiver) {
        self.hears.store(Some(Arc::new(Box::new(hears))));
    }

    /// Drops the vote receiver. It holds these clients too, and the reference cycle would leak both.
    pub fn close(&self) {
        self.hears.store(None);
    }

    pub fn consensus(&self) -> Vec<ConsensusClient<Channel>> {
        self.members.iter().map(|member| member.consensus.clone()).collect()
    }

    /// The client for a member's admin service, which reports its status.
    pub(crate) fn admin(&self, member: u16) -> Option<AdminClient<EpochChannel>> {
        Some(AdminClient::new(self.channel(member)?).max_decoding_message_size(limits::STATUS))
    }

    pub(crate) fn channel(&self, member: u16) -> Option<EpochChannel> {
        self.members.get(usize::from(member)).map(|member| member.channel.clone())
    }

    /// Whether this member has answered no probe for some seconds.
    pub(crate) fn is_unreachable(&self, member: u16) -> bool {
        self.members
            .get(usize::from(member))
            .is_some_and(|member| member.is_unreachable.load(Ordering::Relaxed))
    }

    /// Sends suspicions of the leader, or a pending command, to all other members. Failed calls are not retried.
    pub async fn suspect(&self, request: SuspectRequest) {
        let told = self.others().map(|(member, index)| {
            let (mut client, request) = (member.peer.clone(), timed(TIMEOUT, request.clone()));
            async move {
                if let Err(status) = within(TIMEOUT, client.suspect(request)).await {
                    debug!(
                        index,
                        status = describe(&status),
                        "failed to tell another member that the leader is suspected of being faulty"
                    );
                }
            }
        });
        join_all(told).await;
    }

    /// Sends the same request to all other members, and returns the responses that arrive.
    fn ask_all(
        &self,
        request: &GetVotesRequest,
    ) -> impl Future<Output = Vec<GetVotesResponse>> + Send + use<> {
        let asked = self.others().map(|(member, _)| {
            let (mut client, request) = (member.peer.clone(), timed(TIMEOUT, request.clone()));
            async move { answered(TIMEOUT, client.get_votes(request)).await }
        });
        let asked = join_all(asked);
        async move { asked.await.into_iter().flatten().collect() }
    }

    pub async fn forward(&self, leader: u16, command: &Command) -> Result<CommandResult, String> {
        let member = self.members.get(usize::from(leader)).ok_or("the leader is not a member")?;
        let (answer, receiver) = oneshot::channel();
        let forward =
            ForwardedCommand { command: command.to_bytes(), parent: RemoteSpanContext::current(), answer };
        member.commands.try_send(forward).map_err(|_| "too many commands are queued for the leader")?;
        receiver.await.map_err(|_| "the call to the leader ended without an answer")?
    }

    /// Like `forward`, without a timeout, so that the command keeps its place in the leader's queue.
    pub async fn forward_patiently(&self, leader: u16, command: &Command) -> Result<CommandResult, String> {
        let mut client =
            self.members.get(usize::from(leader)).ok_or("the leader is not a member")?.peer.clone();
        let answer = Box::pin(client.forward(ForwardRequest { commands: vec![command.to_bytes()] })).await;
        let result = answer.map_err(|status| describe(&status))?.into_inner().results.pop();
        result.ok_or_else(|| "the leader gave no answer for the command".to_owned())
    }
}

/// A connection all of whose calls are for one epoch.
pub type EpochChannel = InterceptedService<Channel, EpochHeaderInterceptor>;

/// Names the epoch in each call.
#[derive(Clone, Copy)]
pub struct EpochHeaderInterceptor(u32);

impl Interceptor for EpochHeaderInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert(FOR_EPOCH, self.0.into());
        Ok(request)
    }
}

pub fn for_epoch(channel: Channel, epoch: u32) -> EpochChannel {
    InterceptedService::new(channel, EpochHeaderInterceptor(epoch))
}

/// A connection that is pinned to the member's identity key.
pub(crate) fn connect(member: &cluster_config::Member, credentials: &Credentials) -> Result<Channel, Error> {
    let target: Target =
        member.address.parse().map_err(|source| Error::Address { name: member.name.clone(), source })?;
    let config = client_config(ExpectedPeer::Identity(member.identity), Some(credentials))
        .map_err(|error| Error::Tls(error.to_string()))?;
    // When the network is back, TCP goes on sending only after a pause as long as the outage: a connection that
    // gave no sign of life is made anew long before.
    let options = ChannelOptions {
        connect_timeout: TIMEOUT,
        keepalive: Some(TIMEOUT),
        keepalive_timeout: TIMEOUT,
        // An idle node would do little else.
        keepalive_idle: false,
        // Calls have limits of their own, but for streams, which stay open. Raft waits for as long as it wants
        // to, and for a snapshot for as long as it goes on.
        request_timeout: None,
    };
    Ok(channel_through(None, &target, config, options))
}

pub(crate) fn consensus_client(channel: Channel) -> ConsensusClient<Channel> {
    ConsensusClient::new(channel)
        .max_decoding_message_size(limits::CONSENSUS)
        .max_encoding_message_size(limits::CONSENSUS)
}

/// Wraps `message` in a request with a gRPC timeout.
pub(crate) fn timed<T>(limit: Duration, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(limit);
    request
}

/// Applies a deadline to the whole call. gRPC's own timeout covers only the time until the response starts.
pub(crate) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let late = || Status::deadline_exceeded(format!("no complete answer within {} ms", limit.as_millis()));
    timeout(limit, call).await.unwrap_or_else(|_elapsed| Err(late()))
}

/// Like `within`, but strips the response metadata, and formats an error for logging.
pub(crate) async fn answered<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, String> {
    within(limit, call).await.map(Response::into_inner).map_err(|status| describe(&status))
}

/// Formats a status for logging.
pub(crate) fn describe(status: &Status) -> String {
    format!("{:?}: {}", status.code(), status.message())
}

impl PeerRpcClient for MemberClients {
    fn cast(&self, votes: Vec<ReceivedVote>) {
        for (member, index) in self.others() {
            if member.votes.try_send(OutgoingVote::Votes(votes.clone())).is_err() {
                debug!(
                    index,
                    "the queue of votes for a member is full: dropping some, which it will request later"
                );
            }
        }
    }

    fn acknowledge(&self, acknowledgements: Vec<Signed<QuorumCertificateAck>>) {
        for (member, _) in self.others() {
            // Whoever misses them asks.
            let _ = member.votes.try_send(OutgoingVote::Acknowledgements(acknowledgements.clone()));
        }
    }

    fn ask(&self, members: Vec<u16>, sequence: u64) {
        for member in members.into_iter().filter_map(|index| self.members.get(usize::from(index))) {
            // A full queue asks already.
            let _ = member.sequences.try_send(sequence);
        }
    }

    fn newest(&self, member: u16) -> CallFuture<Option<Vec<u8>>> {
        let client = self.of(member, |member| &member.peer);
        Box::pin(async move {
            let request = timed(TIMEOUT, GetNewestRequest {});
            let newest = answered(TIMEOUT, client?.get_newest(request)).await?.newest;
            Ok((!newest.is_empty()).then_some(newest))
        })
    }

    fn parted(&self, member: u16, sequence: u64, position: Vec<u8>) -> BoxFuture<'static, bool> {
        let client = self.of(member, |member| &member.peer);
        let request = GetVotesRequest { sequences: vec![sequence], position, ..GetVotesRequest::default() };
        Box::pin(async move {
            let Ok(mut client) = client else { return false };
            let answer = answered(TIMEOUT, client.get_votes(timed(TIMEOUT, request))).await;
            answer.is_ok_and(|answer| answer.parted)
        })
    }

    fn statement(
        &self,
        member: u16,
        exchange: ExchangeId,
        round: VotingRound,
    ) -> CallFuture<NewVotingRoundReply> {
        let client = self.of(member, |member| &member.peer);
        Box::pin(async move {
            let (exchange, round) = (exchange.as_bytes().to_vec(), round.get());
            let request = timed(STATEMENT, GetStatementRequest { exchange, round });
            let answer = answered(STATEMENT, client?.get_statement(request)).await?;
            let statement = Signed::parse(&answer.statement).map_err(|error| error.to_string())?;
            // What is malformed is not worth more than nothing.
            let evidence =
                answer.evidence.iter().take(EVIDENCE).filter_map(|bytes| match Command::parse(bytes) {
                    Ok(Command::Party(demand)) => Some(demand),
                    _ => None,
                });
            Ok(NewVotingRoundReply { statement, evidence: evidence.collect() })
        })
    }

    fn share(&self, member: u16, exchange: ExchangeId) -> BoxFuture<'static, SignatureShareReply> {
        let (answer, receiver) = oneshot::channel();
        let ask = SignatureShareRequest { exchange, parent: RemoteSpanContext::current(), answer };
        let queue = self.of(member, |member| &member.shares);
        Box::pin(async move {
            let none = |problem: &str| SignatureShareRequestError::None(problem.to_owned());
            queue
                .map_err(SignatureShareRequestError::None)?
                .try_send(ask)
                .map_err(|_| none("too many requests are queued for this member"))?;
            receiver.await.map_err(|_| none("the call to the member ended without an answer"))?
        })
    }

    fn hand_over(
        &self,
        member: u16,
        handed: QuorumCertificateBundle,
    ) -> BoxFuture<'static, SignatureShareReply> {
        let client = self.of(member, |member| &member.peer);
        let request = timed(TIMEOUT, wire_format::hand_over(&handed));
        Box::pin(async move {
            let answer =
                answered(TIMEOUT, client.map_err(SignatureShareRequestError::None)?.hand_over(request)).await;
            send_queues::read_share(
                &answer.map_err(SignatureShareRequestError::None)?.share.unwrap_or_default(),
            )
        })
    }

    fn send_tokens(&self, member: u16, copies: Vec<ReplicatedThresholdSignature>) -> CallFuture<()> {
        let client = self.of(member, |member| &member.tokens);
        Box::pin(async move {
            let tokens = copies.iter().map(wire_format::token).collect();
            let request = timed(TIMEOUT, HandInTokensRequest { tokens });
            answered(TIMEOUT, client?.hand_in(request)).await.map(drop)
        })
    }

    fn tokens(
        &self,
        member: u16,
        exchanges: Vec<ExchangeId>,
    ) -> CallFuture<Vec<ReplicatedThresholdSignature>> {
        let client = self.of(member, |member| &member.tokens);
        Box::pin(async move {
            let exchanges = exchanges.iter().map(|exchange| exchange.as_bytes().to_vec()).collect();
            let request = timed(TIMEOUT, GetTokensRequest { exchanges });
            let tokens = answered(TIMEOUT, client?.get_tokens(request)).await?.tokens;
            // What is malformed is not worth more than nothing.
            Ok(tokens.iter().take(TOKENS).filter_map(|token| wire_format::token_copy(token).ok()).collect())
        })
    }

    fn votes(&self, sequence: u64) -> BoxFuture<'static, Vec<ReceivedVote>> {
        let request = GetVotesRequest { sequences: vec![sequence], ..GetVotesRequest::default() };
        let answers = self.ask_all(&request);
        Box::pin(async move {
            let votes = answers.await.into_iter().flat_map(|answer| answer.votes);
            votes.filter_map(|vote| wire_format::received(vote).ok()).collect()
        })
    }

    fn committed(&self, claim: UnverifiedSnapshotMetadata) -> BoxFuture<'static, usize> {
        let (position, history) = (claim.position.to_vec(), claim.history.as_bytes().to_vec());
        let request = GetVotesRequest { sequences: vec![], position, last: claim.sequence, history };
        let answers = self.ask_all(&request);
        Box::pin(async move { answers.await.iter().filter(|answer| answer.committed).count() })
    }

    fn heal(&self, member: u16, news: LogResetStatus) -> CallFuture<LogResetStatus> {
        let client = self.of(member, |member| &member.peer);
        Box::pin(async move {
            let LogResetStatus { era, call, start } = news;
            let request = timed(TIMEOUT, HealRequest { era, call, start });
            let HealResponse { era, call, start } = answered(TIMEOUT, client?.heal(request)).await?;
            Ok(LogResetStatus { era, call, start })
        })
    }

    fn compare(&self, member: u16, heads: Vec<Signed<EntryHeader>>) -> CallFuture<Vec<Signed<EntryHeader>>> {
        let client = self.of(member, |member| &member.peer);
        Box::pin(async move {
            let heads = heads.iter().map(|head| head.bytes().to_vec()).collect();
            let request = timed(TIMEOUT, CompareEntriesRequest { heads });
            let heads = answered(TIMEOUT, client?.compare_entries(request)).await?.heads;
            let heads = heads.iter().take(wire_format::HEADS).map(|bytes| Signed::parse(bytes));
            heads.collect::<Result<_, _>>().map_err(|error| error.to_string())
        })
    }
}
