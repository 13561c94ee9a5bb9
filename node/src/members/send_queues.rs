//! Outgoing queues: short, bounded, and with one task per member, so that a slow member delays no other. Overflow is
//! dropped, because a member that misses a vote requests it.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::v1::peer_client::PeerClient;
use fairpost_api::v1::{
    CastVotesRequest, CommandResult, ForwardRequest, GetSharesRequest, GetVotesRequest, GetVotesResponse,
    ShareResult,
};
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::threshold_signing::{self, SignatureShare, Token};
use fairpost_proto::voting_round::QuorumCertificateAck;
use fairpost_witness::messages::ReceivedVote;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::debug;

use super::grpc_clients::EpochChannel;
use super::grpc_clients::{
    CALL_TIMEOUT, describe_status, request_with_timeout, response_within, with_timeout,
};
use super::{VoteReceiver, wire_format};
use crate::host::trace_spans::{self, RemoteSpanContext};
use crate::messages::{PartialOrFullSignature, SignatureShareReply, SignatureShareRequestError};

const MAX_VOTES_PER_MESSAGE: usize = 1024;
const MAX_SHARES_PER_CALL: usize = 256;
/// How long new commands are batched while an earlier forwarding call is in flight, unless they fill a call.
const BATCH_TIMEOUT: Duration = Duration::from_millis(20);
const MAX_COMMANDS_PER_CALL: usize = 64;
/// Maximum size of a forwarded batch of more than one command: half the capacity of an entry.
const MAX_BATCH_BYTES: usize = 2 << 20;
/// How long the leader may take to order commands. Those that are forwarded again go to the end of its queue.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(4);
/// Deadline for all the shares requested in one call. A member that signs many has a backlog.
const SHARE_BATCH_TIMEOUT: Duration = Duration::from_secs(6);

pub(super) struct SignatureShareRequest {
    pub(super) exchange: ExchangeId,
    pub(super) parent_span: Option<RemoteSpanContext>,
    pub(super) reply_to: oneshot::Sender<SignatureShareReply>,
}

pub(super) enum OutgoingVote {
    Votes(Vec<ReceivedVote>),
    Acknowledgements(Vec<Signed<QuorumCertificateAck>>),
}

/// A command that is queued for forwarding to the leader.
pub(super) struct ForwardedCommand {
    pub(super) command: Vec<u8>,
    pub(super) parent_span: Option<RemoteSpanContext>,
    pub(super) reply_to: oneshot::Sender<Result<CommandResult, String>>,
}

/// Sends queued votes over a long-lived stream, because a call per vote would cost more than the vote itself.
pub(super) async fn send_votes(
    mut client: PeerClient<EpochChannel>,
    mut queue: mpsc::Receiver<OutgoingVote>,
) {
    while let Some(first) = queue.recv().await {
        let (sender, receiver) = mpsc::channel(1);
        let call = client.cast_votes(ReceiverStream::new(receiver));
        let feed_stream = async {
            let (mut votes, mut acknowledgements) = (Vec::new(), Vec::new());
            let mut next = Some(first);
            loop {
                while let Some(outgoing) = next.take() {
                    match outgoing {
                        OutgoingVote::Votes(more) => votes.extend(more),
                        OutgoingVote::Acknowledgements(more) => acknowledgements.extend(more),
                    }
                    if votes.len() < MAX_VOTES_PER_MESSAGE && acknowledgements.len() < MAX_VOTES_PER_MESSAGE {
                        next = queue.try_recv().ok();
                    }
                }
                let remaining_votes = votes.split_off(votes.len().min(MAX_VOTES_PER_MESSAGE));
                let remaining_acknowledgements =
                    acknowledgements.split_off(acknowledgements.len().min(MAX_VOTES_PER_MESSAGE));
                let request = CastVotesRequest {
                    votes: votes.into_iter().map(wire_format::encode_vote).collect(),
                    acknowledgements: acknowledgements.iter().map(|signed| signed.bytes().to_vec()).collect(),
                };
                if sender.send(request).await.is_err() {
                    return;
                }
                (votes, acknowledgements) = (remaining_votes, remaining_acknowledgements);
                if votes.is_empty() && acknowledgements.is_empty() {
                    let Some(more) = queue.recv().await else { return };
                    next = Some(more);
                }
            }
        };
        tokio::select! {
            result = call => {
                let status = result.err().as_ref().map(describe_status);
                debug!(status, "failed to send votes to a member; it will request them later");
            }
            () = feed_stream => {}
        }
    }
}

/// Requests the votes on the queued entries, and passes the responses to the vote receiver.
pub(super) async fn request_votes(
    mut client: PeerClient<EpochChannel>,
    member: u16,
    mut queue: mpsc::Receiver<u64>,
    vote_receiver: Arc<arc_swap::ArcSwapOption<Box<dyn VoteReceiver>>>,
) {
    while let Some(first) = queue.recv().await {
        let mut sequences = BTreeSet::from([first]);
        // A response covers only this many entries from disk, so the rest go with the next call.
        while sequences.len() < wire_format::MAX_ENTRIES_FROM_DISK
            && let Ok(more) = queue.try_recv()
        {
            sequences.insert(more);
        }
        let sequences = sequences.into_iter().collect();
        let request =
            request_with_timeout(CALL_TIMEOUT, GetVotesRequest { sequences, ..GetVotesRequest::default() });
        match response_within(CALL_TIMEOUT, client.get_votes(request)).await {
            Ok(GetVotesResponse { votes, acknowledgements, .. }) => {
                // Malformed votes and acknowledgements are treated as absent.
                let votes = votes.into_iter().filter_map(|vote| wire_format::parse_vote(vote).ok());
                let acknowledgements = acknowledgements
                    .iter()
                    .filter_map(|bytes| wire_format::parse_acknowledgement(bytes).ok());
                if let Some(vote_receiver) = vote_receiver.load_full() {
                    vote_receiver.hear_votes(member, votes.collect());
                    vote_receiver.hear_acknowledgements(member, acknowledgements.collect());
                }
            }
            Err(status) => debug!(status, "failed to fetch votes from a member"),
        }
    }
}

/// Receives up to `max_items` queued items, batching those queued at the same moment. Empty if the queue is closed.
async fn recv_batch<T>(queue: &mut mpsc::Receiver<T>, max_items: usize) -> Vec<T> {
    let mut batch = Vec::new();
    if queue.recv_many(&mut batch, max_items).await > 0 {
        // Let the other tasks that were woken at the same moment queue their items.
        tokio::task::yield_now().await;
        while batch.len() < max_items
            && let Ok(more) = queue.try_recv()
        {
            batch.push(more);
        }
    }
    batch
}

pub(super) async fn forward_commands(
    client: PeerClient<EpochChannel>,
    mut queue: mpsc::Receiver<ForwardedCommand>,
) {
    loop {
        let mut batch = recv_batch(&mut queue, MAX_COMMANDS_PER_CALL).await;
        if batch.is_empty() {
            return;
        }
        batch.retain(|queued| !queued.reply_to.is_closed());
        for chunk in split_by_size(batch) {
            let call = tokio::spawn(forward_batch(client.clone(), chunk));
            // The leader responds once the entry is applied, and batches the commands that arrive meanwhile, so they
            // may as well accumulate here. The timeout keeps a slow network from delaying the next batch; the spawned
            // call then continues, and delivers its own results.
            if queue.len() < MAX_COMMANDS_PER_CALL {
                let _ = timeout(BATCH_TIMEOUT, call).await;
            }
        }
    }
}

/// Splits commands, in order, into chunks that are small enough for one call.
fn split_by_size(batch: Vec<ForwardedCommand>) -> Vec<Vec<ForwardedCommand>> {
    let (mut chunks, mut bytes) = (vec![Vec::new()], 0);
    for queued in batch {
        bytes += queued.command.len();
        if bytes > MAX_BATCH_BYTES {
            bytes = queued.command.len();
            chunks.push(Vec::new());
        }
        if let Some(chunk) = chunks.last_mut() {
            chunk.push(queued);
        }
    }
    chunks.retain(|chunk| !chunk.is_empty());
    chunks
}

async fn forward_batch(mut client: PeerClient<EpochChannel>, batch: Vec<ForwardedCommand>) {
    let (mut commands, mut parent_spans, mut reply_senders) = (Vec::new(), Vec::new(), Vec::new());
    for queued in batch {
        commands.push(queued.command);
        parent_spans.extend(queued.parent_span);
        reply_senders.push(queued.reply_to);
    }
    let mut request = request_with_timeout(FORWARD_TIMEOUT, ForwardRequest { commands });
    trace_spans::attach(request.metadata_mut(), parent_spans);
    let response = response_within(FORWARD_TIMEOUT, client.forward(request)).await;
    let mut results = response.map(|response| response.results.into_iter());
    for reply_to in reply_senders {
        let result = match &mut results {
            Ok(results) => {
                results.next().ok_or_else(|| "the leader returned fewer results than commands".to_owned())
            }
            Err(problem) => Err(problem.clone()),
        };
        // The requester may have stopped waiting.
        let _ = reply_to.send(result);
    }
}

pub(super) async fn request_shares(
    client: PeerClient<EpochChannel>,
    mut queue: mpsc::Receiver<SignatureShareRequest>,
) {
    loop {
        let requests = recv_batch(&mut queue, MAX_SHARES_PER_CALL).await;
        if requests.is_empty() {
            return;
        }
        // A member may wait for a certificate before it answers: the next batch does not wait for that.
        tokio::spawn(request_share_batch(client.clone(), requests));
    }
}

async fn request_share_batch(client: PeerClient<EpochChannel>, requests: Vec<SignatureShareRequest>) {
    // Several requests may be for the same exchange.
    let mut pending_requests: HashMap<Vec<u8>, Vec<SignatureShareRequest>> = HashMap::new();
    for share_request in requests {
        pending_requests.entry(share_request.exchange.as_bytes().to_vec()).or_default().push(share_request);
    }
    let problem = match with_timeout(SHARE_BATCH_TIMEOUT, collect_shares(client, &mut pending_requests)).await
    {
        Ok(()) => "the member sent fewer responses than requests".to_owned(),
        Err(status) => describe_status(&status),
    };
    for share_request in pending_requests.into_values().flatten() {
        let _ = share_request.reply_to.send(Err(SignatureShareRequestError::None(problem.clone())));
    }
}

/// Completes requests as their shares arrive. Those left in `pending_requests` got no response.
async fn collect_shares(
    mut client: PeerClient<EpochChannel>,
    pending_requests: &mut HashMap<Vec<u8>, Vec<SignatureShareRequest>>,
) -> Result<(), Status> {
    let exchanges = pending_requests.keys().cloned().collect();
    let parent_spans =
        pending_requests.values().flatten().filter_map(|share_request| share_request.parent_span.clone());
    let mut request = request_with_timeout(CALL_TIMEOUT, GetSharesRequest { exchanges });
    trace_spans::attach(request.metadata_mut(), parent_spans);
    let mut responses = client.get_shares(request).await?.into_inner();
    while let Some(response) = responses.message().await? {
        for result in response.shares {
            for share_request in pending_requests.remove(&result.exchange).into_iter().flatten() {
                // The requester may already have enough shares.
                let _ = share_request.reply_to.send(read_share(&result));
            }
        }
    }
    Ok(())
}

/// Parses a member's signature share or token, without verifying it.
pub(super) fn read_share(result: &ShareResult) -> SignatureShareReply {
    let bytes = if result.token.is_empty() { &result.share } else { &result.token };
    if bytes.is_empty() {
        return Err(SignatureShareRequestError::Nothing);
    }
    let verdict = u8::try_from(result.verdict).ok().and_then(Verdict::from_code);
    let unknown_verdict = || {
        SignatureShareRequestError::None(format!(
            "the member sent the unknown verdict code {}, expected 1 to 4",
            result.verdict
        ))
    };
    let verdict = verdict.ok_or_else(unknown_verdict)?;
    let share_or_token = if result.token.is_empty() {
        SignatureShare::parse(bytes).map(PartialOrFullSignature::Share)
    } else {
        Token::parse(bytes).map(PartialOrFullSignature::Token)
    };
    let malformed = |error: threshold_signing::Error| SignatureShareRequestError::Malformed {
        bytes: bytes.clone(),
        problem: error.to_string(),
    };
    Ok((verdict, share_or_token.map_err(malformed)?))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::{Ready, ready};
    use std::task::{Context, Poll};

    use fairpost_api::v1::peer_server::SERVICE_NAME;
    use tokio::net::TcpListener;
    use tokio_stream::wrappers::TcpListenerStream;
    use tonic::body::Body;
    use tonic::codegen::{Service, http};
    use tonic::server::NamedService;
    use tonic::transport::Server;

    use super::*;
    use crate::testing::Endless;

    /// A member that starts every response, and finishes none.
    #[derive(Clone)]
    struct StallingPeer;

    impl NamedService for StallingPeer {
        const NAME: &'static str = SERVICE_NAME;
    }

    impl Service<http::Request<Body>> for StallingPeer {
        type Response = http::Response<Body>;
        type Error = Infallible;
        type Future = Ready<Result<http::Response<Body>, Infallible>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, _: http::Request<Body>) -> Self::Future {
            let response = http::Response::builder().header("content-type", "application/grpc");
            ready(Ok(response.body(Body::new(Endless)).unwrap()))
        }
    }

    #[tokio::test]
    async fn endless_answers_of_a_member_delay_nobody() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let server = Server::builder().add_service(StallingPeer);
        let server = tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        let client = tonic::transport::Channel::from_shared(address).unwrap().connect().await.unwrap();
        let client = crate::members::MemberChannel::new(client, fairpost_proto::ids::KeyId::new([2; 32]));
        let client = PeerClient::new(crate::members::grpc_clients::for_epoch(client, 0));

        let (reply_to, forwarded) = oneshot::channel();
        let forward = forward_batch(
            client.clone(),
            vec![ForwardedCommand { command: vec![], parent_span: None, reply_to }],
        );
        let (reply_to, share) = oneshot::channel();
        let request =
            SignatureShareRequest { exchange: ExchangeId::new([1; 32]), parent_span: None, reply_to };
        let both = async { tokio::join!(forward, request_share_batch(client, vec![request])) };
        timeout(3 * SHARE_BATCH_TIMEOUT, both).await.expect("both calls hit their own timeouts");
        // gRPC's own limit ends a call whose answer begins too late, as on a busy machine.
        let is_timeout = |problem: &str| {
            ["no complete answer", "Timeout expired"].iter().any(|late| problem.contains(late))
        };
        let problems = [forwarded.await.unwrap().unwrap_err(), share.await.unwrap().unwrap_err().to_string()];
        assert!(problems.iter().all(|problem| is_timeout(problem)), "{problems:?}");
        server.abort();
    }
}
