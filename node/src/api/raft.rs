//! The gRPC transport for Raft messages: both the service and the client.
//!
//! A stream to a member is opened together with its first message. Opening it first would cost two round trips, which
//! on a slow network exceeds Raft's timeout.
//!
//! This module authenticates the sender. The consensus layer's guard validates the content.
//!
//! Entries travel over long-lived streams to each member (`PeerStream`), because a separate call would cost more than
//! the entry itself. A stream carries one request and then its response, so responses cannot be mixed up: if the caller
//! stops waiting, the stream is closed, and the next message opens a new one.
//!
//! A member belongs to several Raft groups over time: first the key ceremony's, then the cluster's. Every call names
//! its group ([`GROUP`]), and calls for another group are rejected.

use std::collections::HashMap;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;

use bytes::Bytes;
use fairpost_api::GROUP;
use fairpost_api::tls::Credentials;
use fairpost_api::v1::RaftMessage;
use fairpost_api::v1::consensus_client::ConsensusClient;
use fairpost_api::v1::consensus_server::Consensus;
use fairpost_proto::cluster_config;
use fairpost_proto::ids::ClusterId;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::consensus::message_filter::RaftProtocolViolation;
use crate::consensus::transport::{Error, Transport};
use crate::consensus::{self, Member};
use crate::host::log_throttle::{LogThrottle, throttled};
use crate::host::shutdown::wait_for_shutdown;
use crate::members::MemberChannel;
use crate::members::auth::Authenticator;
use crate::members::error::GrpcResult;
use crate::members::grpc_clients::{self, connect, consensus_client};
use crate::telemetry::cluster_health::explain;

/// One stream for an entry, and one for the heartbeat that it overtakes.
const MAX_IDLE_STREAMS: usize = 2;

/// Throttles the logging of rejected messages, by sender and by violated rule.
type RejectionLogThrottle = LogThrottle<(
    u64,
    Discriminant<consensus::PeerMessageError>,
    Option<Discriminant<RaftProtocolViolation>>,
)>;

pub(crate) struct RaftService {
    authenticator: Authenticator,
    group: ClusterId,
    consensus: consensus::RaftHandle,
    shutdown: watch::Receiver<bool>,
    log_throttle: Arc<RejectionLogThrottle>,
}

impl RaftService {
    /// Passes members' messages for `group` to `consensus`, until `shutdown` becomes true.
    pub(crate) fn new(
        authenticator: Authenticator,
        group: ClusterId,
        consensus: consensus::RaftHandle,
        shutdown: watch::Receiver<bool>,
    ) -> Self {
        Self { authenticator, group, consensus, shutdown, log_throttle: Arc::default() }
    }

    /// Authenticates the calling member, checks that it addresses this Raft group, and returns its node ID.
    fn authenticate<T>(&self, request: &Request<T>) -> Result<u64, Status> {
        let from = self.authenticator.member(request)?;
        let caller_group = request.metadata().get_bin(GROUP).and_then(|value| value.to_bytes().ok());
        if caller_group.as_deref() == Some(&self.group.as_bytes()[..]) {
            return Ok(from.into());
        }
        let caller_group = caller_group.map_or("no Raft group".into(), hex::encode);
        Err(Status::failed_precondition(format!(
            "the servers are in different Raft groups (this one in {}, the caller in {caller_group}): one of them has \
             not finished, or not started, its key ceremony (DKG)",
            self.group
        )))
    }
}

#[fairpost_macros::grpc_service]
impl Consensus for RaftService {
    type AppendStream = BoxStream<'static, Result<RaftMessage, Status>>;

    async fn append(&self, request: Request<Streaming<RaftMessage>>) -> GrpcResult<Self::AppendStream> {
        let from = self.authenticate(&request)?;
        let (consensus, log_throttle) = (self.consensus.clone(), Arc::clone(&self.log_throttle));
        let mut stop = self.shutdown.clone();
        let messages = request.into_inner().take_until(async move { wait_for_shutdown(&mut stop).await });
        let responses = messages.then(move |message| {
            let (consensus, log_throttle) = (consensus.clone(), Arc::clone(&log_throttle));
            async move {
                let result = Box::pin(consensus.append_entries(from, message?.body.into())).await;
                to_response(&log_throttle, from, result)
            }
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn vote(&self, request: Request<RaftMessage>) -> GrpcResult<RaftMessage> {
        let from = self.authenticate(&request)?;
        let body = request.into_inner().body.into();
        let result = Box::pin(self.consensus.vote(from, body)).await;
        to_response(&self.log_throttle, from, result).map(Response::new)
    }

    async fn pre_vote(&self, request: Request<RaftMessage>) -> GrpcResult<RaftMessage> {
        let from = self.authenticate(&request)?;
        let body = request.into_inner().body.into();
        let result = Box::pin(self.consensus.pre_vote(from, body)).await;
        to_response(&self.log_throttle, from, result).map(Response::new)
    }

    /// Handles a leadership transfer to this node, like Raft's `TimeoutNow`.
    async fn take_lead(&self, request: Request<RaftMessage>) -> GrpcResult<RaftMessage> {
        let from = self.authenticate(&request)?;
        let body = request.into_inner().body.into();
        let result = Box::pin(self.consensus.take_lead(from, body)).await;
        to_response(&self.log_throttle, from, result).map(Response::new)
    }

    /// Tells the leader how much of a snapshot this node already has.
    async fn held_snapshot(&self, request: Request<RaftMessage>) -> GrpcResult<RaftMessage> {
        self.authenticate(&request)?;
        let consensus = self.consensus.clone();
        let snapshot_progress = tokio::task::spawn_blocking(move || consensus.held()).await;
        Ok(Response::new(message(snapshot_progress.unwrap_or_default())))
    }

    async fn install_snapshot(&self, request: Request<Streaming<RaftMessage>>) -> GrpcResult<RaftMessage> {
        let from = self.authenticate(&request)?;
        let chunks = request.into_inner().map(|chunk| chunk.map(|message| Bytes::from(message.body)));
        let result = Box::pin(self.consensus.install_snapshot(from, chunks)).await;
        to_response(&self.log_throttle, from, result).map(Response::new)
    }
}

fn to_response(
    log_throttle: &RejectionLogThrottle,
    from: u64,
    result: Result<Bytes, consensus::PeerMessageError>,
) -> Result<RaftMessage, Status> {
    match result {
        Ok(body) => Ok(message(body)),
        Err(consensus::PeerMessageError::Fatal(problem)) => Err(Status::unavailable(problem)),
        Err(refusal) => {
            let rule = match &refusal {
                consensus::PeerMessageError::Guarded(violation) => Some(discriminant(violation)),
                _ => None,
            };
            let kind = (from, discriminant(&refusal), rule);
            throttled!(log_throttle, kind => warn, from, %refusal, "rejected a Raft message");
            crate::members::error::count_rejection("raft");
            Err(Status::invalid_argument(refusal.to_string()))
        }
    }
}

/// Carries Raft's messages to the other members.
#[derive(Clone)]
pub struct RaftTransport {
    group: Group,
    clients: Arc<[ConsensusClient<MemberChannel>]>,
    /// The connections for snapshots, if they have their own.
    snapshot_clients: Arc<[ConsensusClient<MemberChannel>]>,
    /// The idle streams to each member. A stream is removed from the map while it is in use.
    idle_streams: Arc<Mutex<HashMap<u64, Vec<PeerStream>>>>,
}

/// An open stream of entries to a member, and of its responses.
struct PeerStream {
    requests: mpsc::Sender<RaftMessage>,
    responses: Streaming<RaftMessage>,
}

impl PeerStream {
    /// Opens the stream together with its first message, so that Raft waits for one round trip instead of two.
    async fn open(
        mut client: ConsensusClient<MemberChannel>,
        group: Group,
        first_message: RaftMessage,
    ) -> Result<Self, Status> {
        let (requests, receiver) = mpsc::channel(1);
        // The send cannot fail, because the channel is empty.
        let _ = requests.try_send(first_message);
        let responses =
            client.append(request_for_group(group, ReceiverStream::new(receiver))).await?.into_inner();
        Ok(Self { requests, responses })
    }

    async fn next_response(&mut self) -> Result<Bytes, Status> {
        let response = self.responses.message().await?;
        response.map(|response| response.body.into()).ok_or_else(|| {
            Status::unavailable("the Raft stream to the other member ended before a response arrived")
        })
    }
}

impl RaftTransport {
    /// A transport for the Raft group `group`, over connections that are indexed by member.
    pub fn new(group: ClusterId, members: Vec<ConsensusClient<MemberChannel>>) -> Self {
        let members: Arc<[_]> = members.into();
        Self {
            group: Group { id: group, epoch: None },
            snapshot_clients: Arc::clone(&members),
            clients: members,
            idle_streams: Arc::default(),
        }
    }

    /// Addresses calls to `epoch`, since several epochs may run at a member's address.
    #[must_use]
    pub const fn for_epoch(mut self, epoch: u32) -> Self {
        self.group.epoch = Some(epoch);
        self
    }

    /// Sends snapshots over separate connections. Snapshot data that a member with a slow disk has not read yet uses up
    /// the HTTP/2 connection's flow-control window, which would block heartbeats.
    #[must_use]
    pub(crate) fn with_snapshots_over(self, members: Vec<ConsensusClient<MemberChannel>>) -> Self {
        Self { snapshot_clients: members.into(), ..self }
    }

    fn keep_idle_stream(&self, to: u64, stream: PeerStream) {
        let mut streams_by_member = self.idle_streams.lock();
        let streams = streams_by_member.entry(to).or_default();
        if streams.len() == MAX_IDLE_STREAMS {
            streams.remove(0);
        }
        streams.push(stream);
    }

    fn client(&self, to: u64) -> Result<ConsensusClient<MemberChannel>, Error> {
        client_for(&self.clients, to)
    }
}

impl Transport for RaftTransport {
    async fn append_entries(&self, to: u64, _: &Member, request: Bytes) -> Result<Bytes, Error> {
        // Take the stream out of the map, so that a cancelled call drops it together with its pending response.
        let idle_stream = self.idle_streams.lock().get_mut(&to).and_then(Vec::pop);
        if let Some(mut stream) = idle_stream
            && stream.requests.try_send(message(request.clone())).is_ok()
        {
            match to_transport_result(stream.next_response().await) {
                // The member has restarted, or the connection was lost, so retry on a new stream.
                Err(Error::Unreachable(_)) => {}
                response => {
                    self.keep_idle_stream(to, stream);
                    return response;
                }
            }
        }
        let mut stream =
            to_transport_result(PeerStream::open(self.client(to)?, self.group, message(request)).await)?;
        let response = to_transport_result(stream.next_response().await)?;
        self.keep_idle_stream(to, stream);
        Ok(response)
    }

    async fn vote(&self, to: u64, _: &Member, request: Bytes) -> Result<Bytes, Error> {
        response_body(self.client(to)?.vote(request_for_group(self.group, message(request))).await)
    }

    async fn pre_vote(&self, to: u64, _: &Member, request: Bytes) -> Result<Bytes, Error> {
        response_body(self.client(to)?.pre_vote(request_for_group(self.group, message(request))).await)
    }

    async fn take_lead(&self, to: u64, _: &Member, request: Bytes) -> Result<Bytes, Error> {
        response_body(self.client(to)?.take_lead(request_for_group(self.group, message(request))).await)
    }

    async fn held(&self, to: u64, _: &Member) -> Result<Bytes, Error> {
        response_body(
            client_for(&self.snapshot_clients, to)?
                .held_snapshot(request_for_group(self.group, message(Bytes::new())))
                .await,
        )
    }

    fn install_snapshot(
        &self,
        to: u64,
        _: &Member,
        chunks: BoxStream<'static, Bytes>,
    ) -> impl Future<Output = Result<Bytes, Error>> + Send {
        let (client, group) = (client_for(&self.snapshot_clients, to), self.group);
        // A channel in between: the compiler can't see that a mapped stream in a future is Send
        // (rust-lang/rust#102211).
        let (sender, receiver) = mpsc::channel(1);
        async move {
            let mut client = client?;
            let mut chunks = chunks;
            let feed = async move {
                while let Some(chunk) = chunks.next().await {
                    if sender.send(message(chunk)).await.is_err() {
                        break;
                    }
                }
            };
            let (response, ()) = tokio::join!(
                client.install_snapshot(request_for_group(group, ReceiverStream::new(receiver))),
                feed
            );
            response_body(response)
        }
    }
}

/// Lazily opened connections to these members, in the same order.
pub(crate) fn connections(
    members: &[cluster_config::Member],
    credentials: &Credentials,
) -> Result<Vec<ConsensusClient<MemberChannel>>, grpc_clients::Error> {
    members.iter().map(|member| Ok(consensus_client(connect(member, credentials)?))).collect()
}

fn client_for(
    clients: &[ConsensusClient<MemberChannel>],
    to: u64,
) -> Result<ConsensusClient<MemberChannel>, Error> {
    let client = usize::try_from(to).ok().and_then(|index| clients.get(index));
    client.cloned().ok_or_else(|| Error::Unreachable(format!("there is no member {to}")))
}

/// The Raft group that a call addresses. A key ceremony's group has no epoch.
#[derive(Clone, Copy)]
struct Group {
    id: ClusterId,
    epoch: Option<u32>,
}

fn request_for_group<T>(group: Group, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert_bin(GROUP, MetadataValue::from_bytes(group.id.as_bytes()));
    if let Some(epoch) = group.epoch {
        request.metadata_mut().insert(fairpost_api::FOR_EPOCH, epoch.into());
    }
    request
}

fn message(body: Bytes) -> RaftMessage {
    RaftMessage { body: body.into() }
}

fn response_body(response: Result<Response<RaftMessage>, Status>) -> Result<Bytes, Error> {
    to_transport_result(response.map(|response| response.into_inner().body.into()))
}

fn to_transport_result<T>(response: Result<T, Status>) -> Result<T, Error> {
    match response {
        Ok(response) => Ok(response),
        Err(status) if status.code() == Code::InvalidArgument => Err(Error::Refused(explain(&status))),
        Err(status) => Err(Error::Unreachable(explain(&status))),
    }
}
