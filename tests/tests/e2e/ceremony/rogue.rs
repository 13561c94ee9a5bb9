//! Tests the key ceremony of real nodes with one Byzantine member that has valid keys.

use std::collections::HashSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ed25519_dalek::SigningKey;
use fairpost_api::tls::{Credentials, Incoming, IncomingOptions, server_config};
use fairpost_api::v1::ceremony_client::CeremonyClient;
use fairpost_api::v1::ceremony_server::{Ceremony as Service, CeremonyServer};
use fairpost_api::v1::{
    CeremonyProgress, CeremonyStep, CeremonySuspectRequest, CeremonySuspectResponse, GetProgressRequest,
    GetTranscriptRequest, RaftMessage, SubmitRequest, SubmitResponse, TranscriptPart,
};
use fairpost_node::config::Config;
use fairpost_node::keys::read_private;
use fairpost_node::members::auth::Authenticator;
use fairpost_ops::operator;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::Digest;
use fairpost_proto::key_ceremony::{
    Action, AttemptContext, Ceremony, DisputedShareReveal, KeyShareDealing, Kind, MemberSecrets, Message,
    Step, Transcript,
};
use fairpost_proto::os_rng;
use fairpost_proto::threshold_signing::{Polynomial, PolynomialRow};
use fairpost_tests::{Cluster, Settings, eventually, with_timeout};
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::{self, BoxStream};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Server;
use tonic::{Code, Request, Response, Status};
use tonic_prost::ProstCodec;

use super::{assert_key_works, progress, start_without_key, wait_for_ceremony_error};
use crate::helpers::connect;

const ROGUE: usize = 3;
const VICTIM: u16 = 0;
const REQUIRED_DEALINGS: u16 = 3;
/// The member that is paused, so that the rogue's dealing is among those that count.
const PAUSED_NODE: usize = 4;

/// The Byzantine member, which the test plays.
struct Rogue {
    key: SigningKey,
    secrets: Option<MemberSecrets>,
    sent_messages: HashSet<Vec<u8>>,
}

/// Maps a message that an honest member would send to those that the rogue sends instead.
type Strategy<'a> = &'a dyn Fn(&Ceremony, Message, &SigningKey) -> Vec<Vec<u8>>;

impl Rogue {
    fn for_cluster(cluster: &Cluster) -> Self {
        let config = Config::load(&cluster.nodes[ROGUE].config).unwrap();
        Self {
            key: operator::read_key(&config.identity).unwrap(),
            secrets: None,
            sent_messages: HashSet::new(),
        }
    }

    /// Follows the ceremony's log and sends the strategy's messages, until `until` holds.
    async fn participate(
        &mut self,
        cluster: &Cluster,
        strategy: Strategy<'_>,
        until: impl Fn(&Ceremony) -> bool,
    ) -> Ceremony {
        let participation = async {
            loop {
                let Some(mut state) = fetch_state(cluster).await else { continue };
                // The rogue applies its own messages without fetching them, so it deals before the others do.
                loop {
                    if until(&state) {
                        return state;
                    }
                    let messages = self.next_messages(&state, strategy);
                    if messages.is_empty() {
                        break;
                    }
                    for message in messages {
                        submit(cluster, message.clone()).await;
                        let _ = state.apply(&Message::parse(&message).unwrap());
                    }
                }
            }
        };
        with_timeout("the ceremony to reach the expected state", participation).await.unwrap()
    }
}

fn only_rogue_is_awaited(state: &Ceremony) -> bool {
    state.progress().awaited.iter().all(|awaited| usize::from(awaited.member) == ROGUE)
}

/// Replays the first node's transcript.
async fn fetch_state(cluster: &Cluster) -> Option<Ceremony> {
    Some(fetch_transcript(cluster).await?.replay().unwrap())
}

/// Fetches the first node's transcript.
async fn fetch_transcript(cluster: &Cluster) -> Option<Transcript> {
    let mut client = CeremonyClient::new(cluster.operator_channel(0).unwrap());
    let mut parts = client.get_transcript(GetTranscriptRequest {}).await.ok()?.into_inner();
    let mut bytes = Vec::new();
    while let Some(part) = parts.message().await.ok()? {
        bytes.extend(part.bytes);
    }
    Some(Transcript::parse(&bytes).unwrap())
}

/// Submits a message until a node has ordered it.
async fn submit(cluster: &Cluster, message: Vec<u8>) {
    let try_submit = async || {
        for node in 0..3 {
            let mut client = CeremonyClient::new(cluster.operator_channel(node).ok()?);
            let request = SubmitRequest { message: message.clone(), passed_on: false };
            // The ceremony may have ended with this message, while the response was lost.
            let is_over = |status: Status| status.code() == Code::FailedPrecondition;
            if client.submit(request).await.map_or_else(is_over, |_| true) {
                return Some(());
            }
        }
        None
    };
    eventually("a node to order the rogue's message", try_submit).await.unwrap();
}

impl Rogue {
    /// Returns the messages that the strategy sends in this state.
    fn next_messages(&mut self, state: &Ceremony, strategy: Strategy<'_>) -> Vec<Vec<u8>> {
        let mut messages = Vec::new();
        for action in state.next(&self.key, self.secrets.as_ref(), &mut os_rng()).unwrap() {
            match action {
                Action::Keep(secrets) => self.secrets = Some(secrets),
                Action::Erase => self.secrets = None,
                Action::Send(message) => {
                    let message = Message::parse(&message).unwrap();
                    if message.kind() != Kind::Join || only_rogue_is_awaited(state) {
                        messages.extend(strategy(state, message, &self.key));
                    }
                }
            }
        }
        // Send each message only once, even if the log has it in another form.
        messages.retain(|message| self.sent_messages.insert(message.clone()));
        messages
    }
}

/// Runs a ceremony in which the rogue takes part, until `until` holds.
async fn run_with_rogue(
    strategy: Strategy<'_>,
    until: impl Fn(&Ceremony) -> bool,
) -> (Cluster, Rogue, Ceremony) {
    let cluster = start_without_key(Settings::default(), &[0, 1, 2]);
    wait_for_ceremony_error(&cluster, &["--timeout", "1"], "waiting for 1 of n4 (join)").await;
    let mut rogue = Rogue::for_cluster(&cluster);
    let state = rogue.participate(&cluster, strategy, until).await;
    (cluster, rogue, state)
}

/// Runs a ceremony of five members to its end. Four dealings count, and one honest member is paused until they are in
/// the log, so the rogue's is among them.
async fn run_with_rogue_dealer(strategy: Strategy<'_>) -> (Cluster, Ceremony) {
    let mut cluster =
        start_without_key(Settings { nodes: 5, ..Settings::default() }, &[0, 1, 2, PAUSED_NODE]);
    wait_for_ceremony_error(&cluster, &["--timeout", "1"], "waiting for 1 of n4 (join)").await;
    cluster.signal(PAUSED_NODE, "STOP").unwrap();
    let mut rogue = Rogue::for_cluster(&cluster);
    rogue.participate(&cluster, strategy, |state| state.progress().step == Step::Reporting).await;
    cluster.signal(PAUSED_NODE, "CONT").unwrap();
    let state = rogue.participate(&cluster, strategy, is_complete).await;
    (cluster, state)
}

fn is_complete(state: &Ceremony) -> bool {
    state.outcome().is_some_and(|outcome| outcome.token.is_some())
}

fn sign(dealing: KeyShareDealing, key: &SigningKey) -> Vec<u8> {
    Signed::sign(dealing, key_id(&key.verifying_key()), key).bytes().to_vec()
}

/// If `message` is a dealing, returns it with the victim's row corrupted.
fn corrupt_dealing(message: &Message, key: &SigningKey) -> Option<Vec<u8>> {
    let Message::Dealing(signed) = message else { return None };
    let mut dealing = signed.payload().clone();
    if let Some(byte) = dealing.rows[usize::from(VICTIM)].last_mut() {
        *byte ^= 1;
    }
    Some(sign(dealing, key))
}

/// Whether all others have reported, and every complaint is answered. The last report closes the set of dealings.
fn are_complaints_answered(state: &Ceremony) -> bool {
    let progress = state.progress();
    let open = progress.complaints.iter().any(|complaint| !complaint.opened);
    only_rogue_is_awaited(state) && (!open || !progress.misdeeds.is_empty())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_dealing_with_a_complaint_counts_only_once_the_row_is_published() {
    // The rogue publishes the disputed row, like an honest dealer whose encryption has failed, so the ceremony
    // succeeds.
    let corrupt_one_row = |state: &Ceremony, message: Message, key: &SigningKey| match message.kind() {
        Kind::Report if !are_complaints_answered(state) => vec![],
        _ => vec![corrupt_dealing(&message, key).unwrap_or_else(|| message.bytes().to_vec())],
    };
    let (mut cluster, state) = run_with_rogue_dealer(&corrupt_one_row).await;
    let complaints = state.progress().complaints;
    assert!(complaints.iter().any(|complaint| usize::from(complaint.dealer) == ROGUE), "{complaints:?}");
    let output = super::ceremony(&cluster, &[]).await;
    assert_eq!(output.code, Some(0), "{}", output.err);
    assert_key_works(&mut cluster, &[0, 1, 2, PAUSED_NODE]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dealer_that_publishes_a_wrong_row_is_convicted_and_excluded() {
    let publish_wrong_row = |state: &Ceremony, message: Message, key: &SigningKey| match &message {
        Message::Report(_) if !are_complaints_answered(state) => vec![],
        Message::Dealing(_) => corrupt_dealing(&message, key).into_iter().collect(),
        Message::Opening(signed) => {
            let DisputedShareReveal { context, dealing, reader, .. } = signed.payload().clone();
            let threshold = state.proposal().quorum().q();
            let row: PolynomialRow = Polynomial::random(threshold, &mut os_rng()).unwrap().row(reader);
            let opening = DisputedShareReveal { context, dealing, reader, row };
            vec![Signed::sign(opening, key_id(&key.verifying_key()), key).bytes().to_vec()]
        }
        _ => vec![message.bytes().to_vec()],
    };
    let (mut cluster, state) = run_with_rogue_dealer(&publish_wrong_row).await;
    let misdeed = &state.progress().misdeeds[0];
    assert_eq!(usize::from(misdeed.member), ROGUE);
    assert!(misdeed.offence.convicts());
    // The command's output names the dealer.
    let output = super::ceremony(&cluster, &[]).await;
    assert_eq!(output.code, Some(0), "{}", output.err);
    let output = String::from_utf8(output.out).unwrap();
    assert!(output.contains("n4          opened a row that does not fit its own commitment"), "{output}");
    assert_key_works(&mut cluster, &[0, 1, 2, PAUSED_NODE]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_member_that_goes_silent_half_way_is_awaited_and_another_attempt_can_begin() {
    let silent = |_: &Ceremony, message: Message, _: &SigningKey| match message.kind() {
        Kind::Join | Kind::Dealing => vec![message.bytes().to_vec()],
        _ => vec![],
    };
    let waits_for_report = |state: &Ceremony| {
        let progress = state.progress();
        progress.awaited.len() == 1
            && progress
                .awaited
                .iter()
                .all(|awaited| awaited.kind == Kind::Report && usize::from(awaited.member) == ROGUE)
    };
    let (mut cluster, _, _) = run_with_rogue(&silent, waits_for_report).await;
    wait_for_ceremony_error(&cluster, &["--timeout", "1"], "waiting for 1 of n4 (report)").await;
    // The real node replaces the rogue, without the secrets of this attempt.
    cluster.launch(ROGUE).unwrap();
    let lost = eventually("n4 to report its lost state", async || {
        progress(&cluster, ROGUE).await.map(|progress| progress.lost).filter(|lost| !lost.is_empty())
    });
    assert!(lost.await.unwrap().contains("its saved key generation state is missing"));
    let output = super::ceremony(&cluster, &["--again"]).await;
    assert_eq!(output.code, Some(0), "{}", output.err);
    assert!(String::from_utf8(output.out).unwrap().contains("n4          has its share"));
    assert_key_works(&mut cluster, &[0, 1, 2, 3]).await;
}

/// Serves in place of the rogue's node, and claims to have finished. It gives this transcript to operators only, and
/// fails the first call for it.
struct FalseFinisher {
    authenticator: Authenticator,
    trust: Vec<u8>,
    transcript: watch::Receiver<Vec<u8>>,
    was_asked: AtomicBool,
}

#[tonic::async_trait]
impl Service for FalseFinisher {
    type GetTranscriptStream = BoxStream<'static, Result<TranscriptPart, Status>>;

    async fn submit(&self, _: Request<SubmitRequest>) -> Result<Response<SubmitResponse>, Status> {
        Err(Status::failed_precondition("the key ceremony is over"))
    }

    async fn suspect(
        &self,
        _: Request<CeremonySuspectRequest>,
    ) -> Result<Response<CeremonySuspectResponse>, Status> {
        Err(Status::failed_precondition("the key ceremony is over"))
    }

    async fn get_progress(
        &self,
        request: Request<GetProgressRequest>,
    ) -> Result<Response<CeremonyProgress>, Status> {
        self.authenticator.require_operator(&request)?;
        let (step, trust) = (CeremonyStep::Done.into(), self.trust.clone());
        Ok(Response::new(CeremonyProgress { step, trust, ..CeremonyProgress::default() }))
    }

    async fn get_transcript(
        &self,
        request: Request<GetTranscriptRequest>,
    ) -> Result<Response<Self::GetTranscriptStream>, Status> {
        self.authenticator.require_operator(&request)?;
        if !self.was_asked.swap(true, Ordering::Relaxed) {
            return Err(Status::unavailable("the connection broke"));
        }
        let bytes = self.transcript.borrow().clone();
        Ok(Response::new(stream::iter([Ok(TranscriptPart { bytes })]).boxed()))
    }
}

async fn serve(cluster: &Cluster, finisher: FalseFinisher) -> JoinHandle<()> {
    let config = Config::load(&cluster.nodes[ROGUE].config).unwrap();
    let credentials = Credentials::from_pem(&read_private(&config.tls).unwrap()).unwrap();
    let tls = Arc::new(server_config(&credentials).unwrap().into());
    let listener = TcpListener::bind(config.listen).await.unwrap();
    let incoming = Incoming::new(listener, tls, IncomingOptions::default());
    let server = Server::builder().add_service(CeremonyServer::new(finisher));
    tokio::spawn(async move { drop(server.serve_with_incoming(incoming).await) })
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system, ci: slow"]
async fn a_key_that_one_member_reports_counts_only_once_the_others_have_it() {
    let withhold_proof = |_: &Ceremony, message: Message, _: &SigningKey| match message.kind() {
        Kind::Proof => vec![],
        _ => vec![message.bytes().to_vec()],
    };
    let waits_for_proof =
        |state: &Ceremony| state.progress().step == Step::Proving && only_rogue_is_awaited(state);
    let (mut cluster, rogue, state) = run_with_rogue(&withhold_proof, waits_for_proof).await;
    // Only the rogue can complete the transcript.
    let actions = state.next(&rogue.key, rogue.secrets.as_ref(), &mut os_rng()).unwrap();
    let proof = actions.into_iter().find_map(|action| match action {
        Action::Send(message) => Some(Message::parse(&message).unwrap()),
        _ => None,
    });
    let mut complete = fetch_transcript(&cluster).await.unwrap();
    complete.push(proof.unwrap());
    let (_, trust) = complete.check().unwrap();

    let (transcript_sender, transcript) = watch::channel(b"no transcript".to_vec());
    let authenticator = Authenticator::of_proposal(complete.proposal().proposal());
    let finisher = FalseFinisher {
        authenticator,
        trust: trust.to_bytes(),
        transcript,
        was_asked: AtomicBool::new(false),
    };
    let server_task = serve(&cluster, finisher).await;
    // A broken connection does not count as a second Byzantine member.
    let error = wait_for_ceremony_error(&cluster, &["--timeout", "3"], "transcript from n4 is invalid").await;
    assert!(error.contains("waiting for 1 of n4"), "{error}");

    transcript_sender.send_replace(complete.to_bytes());
    let output = super::ceremony(&cluster, &[]).await;
    assert_eq!(output.code, Some(0), "{}", output.err);
    let stdout = String::from_utf8(output.out).unwrap();
    assert!(stdout.contains("n4          participated, but has no key share"), "{error}");
    server_task.abort();
    assert_key_works(&mut cluster, &[0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_member_cannot_stop_the_ceremony_with_false_complaints() {
    // The rogue complains about every dealing, including its own.
    let complain_about_all = |_: &Ceremony, message: Message, key: &SigningKey| match &message {
        Message::Report(signed) => {
            let mut report = signed.payload().clone();
            report.complaints = (0..REQUIRED_DEALINGS).collect();
            vec![Signed::sign(report, key_id(&key.verifying_key()), key).bytes().to_vec()]
        }
        _ => vec![message.bytes().to_vec()],
    };
    let (mut cluster, _, state) = run_with_rogue(&complain_about_all, is_complete).await;
    let progress = state.progress();
    let false_complaints = progress.complaints.iter().filter(|complaint| usize::from(complaint.by) == ROGUE);
    assert_eq!(
        false_complaints.clone().count(),
        usize::from(REQUIRED_DEALINGS),
        "the rogue has complained about every dealing"
    );
    // The set of dealings closes with the second published row: with fewer there would be no key.
    let opened = false_complaints.filter(|complaint| complaint.opened).count();
    assert!(opened >= 2, "{:?}", progress.complaints);
    assert!(progress.misdeeds.is_empty(), "nobody is convicted for it: {:?}", progress.misdeeds);
    let output = super::ceremony(&cluster, &[]).await;
    assert_eq!(output.code, Some(0), "{}", output.err);
    assert_key_works(&mut cluster, &[0, 1, 2]).await;
}

/// Builds a dealing of another ceremony, for this threshold. Parsing it takes a check of each point of its commitment.
fn foreign_dealing(key: &SigningKey, threshold: usize) -> Vec<u8> {
    let context = AttemptContext { proposal: Digest::of(b"another"), attempt: 1, begin: Digest::of(b"none") };
    let commitment = Polynomial::random(threshold, &mut os_rng()).unwrap().commitment().unwrap();
    // HPKE adds 48 bytes to a row.
    let rows = vec![vec![0; PolynomialRow::size(threshold) + 48]];
    sign(KeyShareDealing { context, commitment, rows }, key)
}

/// Sends a node these dealings without end, through both methods that accept a member's message.
async fn flood(cluster: &Cluster, node: usize, large: &[u8], small: &[u8]) -> Infallible {
    let mut client = CeremonyClient::new(connect(cluster, ROGUE, node));
    let mut ticker = tokio::time::interval(Duration::from_millis(20));
    loop {
        ticker.tick().await;
        for (message, is_parsed) in [(large, false), (small, true)] {
            let (suspicions, message) = (vec![], message.to_vec());
            let suspect_result =
                client.suspect(CeremonySuspectRequest { suspicions, message: message.clone() }).await;
            let submit_result = client.submit(SubmitRequest { message, passed_on: true }).await;
            assert!(
                is_parsed || (suspect_result.is_err() && submit_result.is_err()),
                "a dealing too large for four members is refused"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system: slow"]
async fn a_member_cannot_stop_the_ceremony_with_endless_dealings() {
    let mut cluster = start_without_key(Settings::default(), &[0, 1, 2]);
    wait_for_ceremony_error(&cluster, &["--timeout", "1"], "waiting for 1 of n4 (join)").await;
    let mut rogue = Rogue::for_cluster(&cluster);
    let [large, small] = [64, 3].map(|threshold| foreign_dealing(&rogue.key, threshold));
    let honest = |_: &Ceremony, message: Message, _: &SigningKey| vec![message.bytes().to_vec()];
    let floods = join_all((0..3).map(|node| flood(&cluster, node, &large, &small)));
    tokio::select! {
        _ = rogue.participate(&cluster, &honest, is_complete) => {}
        _ = floods => panic!("the flood ended before the ceremony"),
    }
    let output = super::ceremony(&cluster, &[]).await;
    assert_eq!(output.code, Some(0), "{}", output.err);
    assert_key_works(&mut cluster, &[0, 1, 2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_non_members_vote_is_rejected_before_its_body_arrives() {
    let cluster = start_without_key(Settings::default(), &[0]);
    let path = PathAndQuery::from_static("/fairpost.v1.Consensus/Vote");
    let refusal_code = async || {
        let mut stranger = Grpc::new(cluster.channel(0).unwrap());
        stranger.ready().await.ok()?;
        // The request's body never arrives.
        let codec = ProstCodec::<RaftMessage, RaftMessage>::default();
        let vote = stranger.client_streaming(Request::new(stream::pending()), path.clone(), codec);
        let refused = with_timeout("the refusal of the vote", vote).await.unwrap().unwrap_err();
        // The node may not be listening yet.
        Some(refused.code()).filter(|code| *code != Code::Unavailable)
    };
    assert_eq!(eventually("the node to listen", refusal_code).await.unwrap(), Code::Unauthenticated);
}
