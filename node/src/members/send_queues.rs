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
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tracing::debug;

use super::grpc_clients::EpochChannel;
use super::grpc_clients::{TIMEOUT, answered, describe, timed, within};
use super::{VoteReceiver, wire_format};
use crate::host::trace_spans::{self, RemoteSpanContext};
use crate::messages::{
    PartialOrFullSignature, ReceivedVote, SignatureShareReply, SignatureShareRequestError,
};

/// How many votes go in one message.
const VOTES: usize = 1024;
/// Maximum number of signature shares requested in one call.
const BATCH: usize = 256;
/// How long new commands are batched while an earlier forwarding call is in flight, unless they fill a call.
const HOLD: Duration = Duration::from_millis(20);
/// How many commands are forwarded with one call.
const COMMANDS: usize = 64;
/// Maximum size of a forwarded batch of more than one command: half the capacity of an entry.
const COMMAND_BYTES: usize = 2 << 20;
/// How long the leader may take to order commands. Those that are forwarded again go to the end of its queue.
const ORDERING: Duration = Duration::from_secs(4);
/// Deadline for all the shares requested in one call. A member that signs many has a backlog.
const ALL_SHARES: Duration = Duration::from_secs(6);

pub(super) struct SignatureShareRequest {
    pub(super) exchange: ExchangeId,
    pub(super) parent: Option<RemoteSpanContext>,
    pub(super) answer: oneshot::Sender<SignatureShareReply>,
}

pub(super) enum OutgoingVote {
    Votes(Vec<ReceivedVote>),
    Acknowledgements(Vec<Signed<QuorumCertificateAck>>),
}

/// A command that is queued for forwarding to the leader.
pub(super) struct ForwardedCommand {
    pub(super) command: Vec<u8>,
    pub(super) parent: Option<RemoteSpanContext>,
    pub(super) answer: oneshot::Sender<Result<CommandResult, String>>,
}

/// Sends queued votes over a long-lived stream, because a call per vote would cost more than the vote itself.
pub(super) async fn cast(mut client: PeerClient<EpochChannel>, mut queue: mpsc::Receiver<OutgoingVote>) {
    while let Some(first) = queue.recv().await {
        let (sender, receiver) = mpsc::channel(1);
        let open = client.cast_votes(ReceiverStream::new(receiver));
        let feed = async {
            let (mut votes, mut acknowledgements) = (Vec::new(), Vec::new());
            let mut next = Some(first);
            loop {
                while let Some(cast) = next.take() {
                    match cast {
                        OutgoingVote::Votes(more) => votes.extend(more),
                        OutgoingVote::Acknowledgements(more) => acknowledgements.extend(more),
                    }
                    if votes.len() < VOTES && acknowledgements.len() < VOTES {
                        next = queue.try_recv().ok();
                    }
                }
                let rest = votes.split_off(votes.len().min(VOTES));
                let later = acknowledgements.split_off(acknowledgements.len().min(VOTES));
                let request = CastVotesRequest {
                    votes: votes.into_iter().map(wire_format::ballot_vote).collect(),
                    acknowledgements: acknowledgements.iter().map(|signed| signed.bytes().to_vec()).collect(),
                };
                if sender.send(request).await.is_err() {
                    return;
                }
                (votes, acknowledgements) = (rest, later);
                if votes.is_empty() && acknowledgements.is_empty() {
                    let Some(more) = queue.recv().await else { return };
                    next = Some(more);
                }
            }
        };
        tokio::select! {
            ended = open => {
                let status = ended.err().as_ref().map(describe);
                debug!(status, "failed to send votes to a member; it will request them later");
            }
            () = feed => {}
        }
    }
}

/// Requests the votes on the queued entries, and passes the responses to the vote receiver.
pub(super) async fn ask(
    mut client: PeerClient<EpochChannel>,
    member: u16,
    mut queue: mpsc::Receiver<u64>,
    hears: Arc<arc_swap::ArcSwapOption<Box<dyn VoteReceiver>>>,
) {
    while let Some(first) = queue.recv().await {
        let mut sequences = BTreeSet::from([first]);
        // No more than is answered: the others go with the next call.
        while sequences.len() < wire_format::OLD
            && let Ok(more) = queue.try_recv()
        {
            sequences.insert(more);
        }
        let sequences = sequences.into_iter().collect();
        let request = timed(TIMEOUT, GetVotesRequest { sequences, ..GetVotesRequest::default() });
        match answered(TIMEOUT, client.get_votes(request)).await {
            Ok(GetVotesResponse { votes, acknowledgements, .. }) => {
                // What is malformed is not worth more than no answer.
                let votes = votes.into_iter().filter_map(|vote| wire_format::received(vote).ok());
                let acknowledgements =
                    acknowledgements.iter().filter_map(|bytes| wire_format::acknowledgement(bytes).ok());
                if let Some(hears) = hears.load_full() {
                    hears.hear_votes(member, votes.collect());
                    hears.hear_acknowledgements(member, acknowledgements.collect());
                }
            }
            Err(status) => debug!(status, "failed to fetch votes from a member"),
        }
    }
}

/// Receives up to `most` queued items, batching those queued at the same moment. Empty if the queue is closed.
async fn gather<T>(queue: &mut mpsc::Receiver<T>, most: usize) -> Vec<T> {
    let mut gathered = Vec::new();
    if queue.recv_many(&mut gathered, most).await > 0 {
        // Tasks that were woken together come one after the other.
        tokio::task::yield_now().await;
        while gathered.len() < most
            && let Ok(more) = queue.try_recv()
        {
            gathered.push(more);
        }
    }
    gathered
}

pub(super) async fn forward(client: PeerClient<EpochChannel>, mut queue: mpsc::Receiver<ForwardedCommand>) {
    loop {
        let mut batch = gather(&mut queue, COMMANDS).await;
        if batch.is_empty() {
            return;
        }
        batch.retain(|forward| !forward.answer.is_closed());
        for part in parts(batch) {
            let call = tokio::spawn(forward_batch(client.clone(), part));
            // The leader answers when an entry is applied, and orders the next ones together: they may as well come
            // together. On a slow network the next batch does not wait for the answer. The call goes on, and answers
            // for itself.
            if queue.len() < COMMANDS {
                let _ = timeout(HOLD, call).await;
            }
        }
    }
}

/// Commands in order, in parts that are not too large for one call.
fn parts(batch: Vec<ForwardedCommand>) -> Vec<Vec<ForwardedCommand>> {
    let (mut parts, mut bytes) = (vec![Vec::new()], 0);
    for forward in batch {
        bytes += forward.command.len();
        if bytes > COMMAND_BYTES {
            bytes = forward.command.len();
            parts.push(Vec::new());
        }
        if let Some(part) = parts.last_mut() {
            part.push(forward);
        }
    }
    parts.retain(|part| !part.is_empty());
    parts
}

async fn forward_batch(mut client: PeerClient<EpochChannel>, batch: Vec<ForwardedCommand>) {
    let (mut commands, mut parents, mut answers) = (Vec::new(), Vec::new(), Vec::new());
    for forward in batch {
        commands.push(forward.command);
        parents.extend(forward.parent);
        answers.push(forward.answer);
    }
    let mut request = timed(ORDERING, ForwardRequest { commands });
    trace_spans::attach(request.metadata_mut(), parents);
    let answer = answered(ORDERING, client.forward(request)).await;
    let mut results = answer.map(|answer| answer.results.into_iter());
    for answer in answers {
        let result = match &mut results {
            Ok(results) => {
                results.next().ok_or_else(|| "the leader returned fewer results than commands".to_owned())
            }
            Err(problem) => Err(problem.clone()),
        };
        // Whoever asked may have given up.
        let _ = answer.send(result);
    }
}

pub(super) async fn collect(
    client: PeerClient<EpochChannel>,
    mut queue: mpsc::Receiver<SignatureShareRequest>,
) {
    loop {
        let asks = gather(&mut queue, BATCH).await;
        if asks.is_empty() {
            return;
        }
        // A member may wait for a certificate before it answers: the next batch does not wait for that.
        tokio::spawn(collect_batch(client.clone(), asks));
    }
}

async fn collect_batch(client: PeerClient<EpochChannel>, asks: Vec<SignatureShareRequest>) {
    // Several may ask for the same share.
    let mut waiting: HashMap<Vec<u8>, Vec<SignatureShareRequest>> = HashMap::new();
    for ask in asks {
        waiting.entry(ask.exchange.as_bytes().to_vec()).or_default().push(ask);
    }
    let problem = match within(ALL_SHARES, collect_shares(client, &mut waiting)).await {
        Ok(()) => "the member sent fewer responses than requests".to_owned(),
        Err(status) => describe(&status),
    };
    for ask in waiting.into_values().flatten() {
        let _ = ask.answer.send(Err(SignatureShareRequestError::None(problem.clone())));
    }
}

/// Completes requests as their shares arrive. Those left in `waiting` got no response.
async fn collect_shares(
    mut client: PeerClient<EpochChannel>,
    waiting: &mut HashMap<Vec<u8>, Vec<SignatureShareRequest>>,
) -> Result<(), Status> {
    let exchanges = waiting.keys().cloned().collect();
    let parents = waiting.values().flatten().filter_map(|ask| ask.parent.clone());
    let mut request = timed(TIMEOUT, GetSharesRequest { exchanges });
    trace_spans::attach(request.metadata_mut(), parents);
    let mut answers = client.get_shares(request).await?.into_inner();
    while let Some(answer) = answers.message().await? {
        for result in answer.shares {
            for ask in waiting.remove(&result.exchange).into_iter().flatten() {
                // Whoever asked may be satisfied by now.
                let _ = ask.answer.send(read_share(&result));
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
    let other = || {
        SignatureShareRequestError::None(format!(
            "the member sent the unknown verdict code {}, expected 1 to 4",
            result.verdict
        ))
    };
    let verdict = verdict.ok_or_else(other)?;
    let gift = if result.token.is_empty() {
        SignatureShare::parse(bytes).map(PartialOrFullSignature::Share)
    } else {
        Token::parse(bytes).map(PartialOrFullSignature::Token)
    };
    let malformed = |error: threshold_signing::Error| SignatureShareRequestError::Malformed {
        bytes: bytes.clone(),
        problem: error.to_string(),
    };
    Ok((verdict, gift.map_err(malformed)?))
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

    /// A member that begins every answer, and ends none.
    #[derive(Clone)]
    struct Liar;

    impl NamedService for Liar {
        const NAME: &'static str = SERVICE_NAME;
    }

    impl Service<http::Request<Body>> for Liar {
        type Response = http::Response<Body>;
        type Error = Infallible;
        type Future = Ready<Result<http::Response<Body>, Infallible>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, _: http::Request<Body>) -> Self::Future {
            let answer = http::Response::builder().header("content-type", "application/grpc");
            ready(Ok(answer.body(Body::new(Endless)).unwrap()))
        }
    }

    #[tokio::test]
    async fn endless_answers_of_a_member_delay_nobody() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let serving = Server::builder().add_service(Liar);
        let serving = tokio::spawn(serving.serve_with_incoming(TcpListenerStream::new(listener)));
        let client = tonic::transport::Channel::from_shared(address).unwrap().connect().await.unwrap();
        let client = PeerClient::new(crate::members::grpc_clients::for_epoch(client, 0));

        let (answer, forwarded) = oneshot::channel();
        let forward =
            forward_batch(client.clone(), vec![ForwardedCommand { command: vec![], parent: None, answer }]);
        let (answer, share) = oneshot::channel();
        let ask = SignatureShareRequest { exchange: ExchangeId::new([1; 32]), parent: None, answer };
        let both = async { tokio::join!(forward, collect_batch(client, vec![ask])) };
        timeout(3 * ALL_SHARES, both).await.expect("they end in time");
        // gRPC's own limit ends a call whose answer begins too late, as on a busy machine.
        let is_late = |problem: &str| {
            ["no complete answer", "Timeout expired"].iter().any(|late| problem.contains(late))
        };
        let problems = [forwarded.await.unwrap().unwrap_err(), share.await.unwrap().unwrap_err().to_string()];
        assert!(problems.iter().all(|problem| is_late(problem)), "{problems:?}");
        serving.abort();
    }
}
