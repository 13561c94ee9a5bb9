//! The key ceremony's gRPC service, for the members and operators of the proposal.

use std::path::PathBuf;
use std::sync::Arc;

use fairpost_api::v1::ceremony_server::Ceremony as Service;
use fairpost_api::v1::{
    CeremonyAwaited, CeremonyComplaint, CeremonyMisdeed, CeremonyProgress, CeremonyStep,
    CeremonySuspectRequest, CeremonySuspectResponse, GetProgressRequest, GetTranscriptRequest, SubmitRequest,
    SubmitResponse, TranscriptPart,
};
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::key_ceremony::{Message, MessageRejection, Misbehavior, Step};
use fairpost_proto::leader_suspicion;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

use super::leader_liveness_probe::{LeaderProbes, ProbeRequester};
use super::leader_timeout;
use super::state_machine::KeyCeremonyStateMachine;
use super::transcript::{TranscriptDownloadService, TranscriptSource};
use crate::consensus::{self, MAX_SUSPICIONS};
use crate::host::fair_queue::{QueueLimits, RequestLimits};
use crate::host::fair_semaphore::{FairSemaphore, spawn_blocking_with};
use crate::members::auth::Authenticator;
use crate::members::error::GrpcResult;

/// How many messages of one requester may be queued for parsing.
const MAX_QUEUED_PER_REQUESTER: usize = 64;

/// Proposes messages to Raft: directly if this node leads, otherwise through the leader. Clones share the same state.
#[derive(Clone)]
pub(crate) struct RaftProposer {
    pub consensus: consensus::RaftHandle,
    pub log: KeyCeremonyStateMachine,
    pub peers: Arc<dyn PeerTransport>,
    pub(crate) leader_probes: LeaderProbes,
    /// Parses one message per requester at a time, because parsing is slow and a requester may send any number.
    parse_queue: FairSemaphore<ProbeRequester, ()>,
    max_message_bytes: usize,
}

pub(crate) trait PeerTransport: Send + Sync + 'static {
    /// Asks a member to order a message, which it does only if it leads. Returns why the message was rejected, or an
    /// empty string. The error says why it was not ordered.
    fn submit(&self, member: u16, message: Vec<u8>) -> BoxFuture<'static, Result<String, String>>;

    /// Sends suspicions to all other members, with a message to probe unless that is empty. Unresponsive members are
    /// skipped.
    fn suspect(&self, suspicions: Vec<Vec<u8>>, message: Vec<u8>) -> BoxFuture<'static, ()>;
}

impl RaftProposer {
    pub(crate) fn new(
        consensus: consensus::RaftHandle,
        log: KeyCeremonyStateMachine,
        peers: Arc<dyn PeerTransport>,
    ) -> Self {
        let quorum = log.ceremony().proposal().quorum();
        let per_requester = RequestLimits { max_active: 1, capacity: MAX_QUEUED_PER_REQUESTER };
        let cores = crate::host::cores::count();
        let total = RequestLimits { max_active: cores, capacity: usize::MAX };
        Self {
            consensus,
            log,
            peers,
            leader_probes: LeaderProbes::default(),
            parse_queue: FairSemaphore::new(QueueLimits { lane: per_requester, group: per_requester, total }),
            max_message_bytes: Message::most_bytes(quorum.n(), quorum.q()),
        }
    }

    /// Runs slow work on a message once the fair queue admits `requester`. Fails if that has too many messages queued.
    pub(crate) async fn run_queued<T: Send + 'static>(
        &self,
        requester: ProbeRequester,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, String> {
        let permit = self
            .parse_queue
            .acquire(requester, ())
            .await
            .map_err(|_| "too many key ceremony messages are queued")?;
        spawn_blocking_with(permit, work).await.map_err(|error| error.to_string())
    }

    /// Starts a leader probe, which resubmits a valid message until it is ordered, even across leader changes.
    pub(crate) fn order_with_retry(&self, requester: ProbeRequester, message: Vec<u8>) {
        self.leader_probes.begin(self, requester, message);
    }

    /// Receives a member's suspicions, and starts a probe with `message` unless that is empty.
    pub(crate) fn hear(
        &self,
        member: u16,
        suspicions: &[Vec<u8>],
        message: Vec<u8>,
    ) -> Result<(), leader_suspicion::Error> {
        self.consensus.hear_suspicions(suspicions)?;
        if !message.is_empty() {
            self.order_with_retry(ProbeRequester::Member(member), message);
        }
        Ok(())
    }

    /// Forwards this server's suspicions to the other members, until Raft stops.
    pub(crate) async fn pass_on(self) {
        leader_timeout::forward_suspicions(self.consensus.clone(), |suspicions| {
            self.peers.suspect(suspicions, Vec::new())
        })
        .await;
    }

    /// Submits a message for ordering. Returns why it was rejected, or an empty string if it was accepted or is already
    /// in the log. A message that `is_forwarded` is not forwarded again. The error says why it has not been ordered
    /// yet: there is no leader, or the leader did not answer.
    pub(crate) async fn submit(
        &self,
        requester: ProbeRequester,
        message: Vec<u8>,
        is_forwarded: bool,
    ) -> Result<String, String> {
        if self.consensus.is_leader() {
            return self.validate_and_propose(requester, message).await;
        }
        let leader = self.consensus.leader().and_then(|leader| u16::try_from(leader.id).ok());
        let leader = leader.ok_or("no leader has been elected yet")?;
        if is_forwarded {
            return Err("this server is no longer the leader".into());
        }
        self.peers.submit(leader, message).await
    }

    async fn validate_and_propose(
        &self,
        requester: ProbeRequester,
        bytes: Vec<u8>,
    ) -> Result<String, String> {
        let log = self.log.clone();
        // Validate first, so that invalid messages take no space in the log.
        let validation = self.run_queued(requester, move || match Message::parse(&bytes) {
            Ok(message) => (log.check_message(&message).map_err(Some), bytes),
            Err(error) => (Err(None), error.to_string().into_bytes()),
        });
        match validation.await? {
            (Ok(()), bytes) => {
                let outcome = Box::pin(self.consensus.propose(bytes.into())).await;
                let outcome = outcome.map_err(|error| error.to_string())?;
                Ok(String::from_utf8_lossy(&outcome).into_owned())
            }
            (Err(Some(MessageRejection::Repeated { .. })), _) => Ok(String::new()),
            (Err(Some(refusal)), _) => Ok(refusal.to_string()),
            (Err(None), problem) => Ok(String::from_utf8_lossy(&problem).into_owned()),
        }
    }
}

pub(crate) enum CeremonyStage {
    Running {
        orderer: RaftProposer,
        /// Why this node can't go on, if it can't.
        lost: watch::Receiver<Option<String>>,
    },
    Finished {
        trust: Vec<u8>,
        transcript: PathBuf,
        has_share: bool,
    },
}

pub(crate) struct CeremonyService {
    authenticator: Authenticator,
    name: String,
    stage: CeremonyStage,
    transcripts: TranscriptDownloadService,
}

impl CeremonyService {
    /// Creates the service of the node `name`, for the callers that `authenticator` accepts.
    pub(crate) fn new(authenticator: Authenticator, name: String, stage: CeremonyStage) -> Self {
        let transcripts = TranscriptDownloadService::new(match &stage {
            CeremonyStage::Running { orderer: proposer, .. } => TranscriptSource::Log(proposer.log.clone()),
            CeremonyStage::Finished { transcript, .. } => TranscriptSource::File(transcript.clone()),
        });
        Self { authenticator, name, stage, transcripts }
    }
}

#[fairpost_macros::grpc_service]
impl Service for CeremonyService {
    type GetTranscriptStream = BoxStream<'static, Result<TranscriptPart, Status>>;

    async fn submit(&self, request: Request<SubmitRequest>) -> GrpcResult<SubmitResponse> {
        let requester = self
            .authenticator
            .operator_or_member(&request)?
            .map_or(ProbeRequester::Operators, ProbeRequester::Member);
        let SubmitRequest { message, passed_on: is_forwarded } = request.into_inner();
        let CeremonyStage::Running { orderer: proposer, .. } = &self.stage else {
            return Err(ceremony_over_error());
        };
        let (found, max_bytes) = (message.len(), proposer.max_message_bytes);
        if found > max_bytes {
            return Err(Status::invalid_argument(format!(
                "the key ceremony message has {found} bytes; the limit is {max_bytes}"
            )));
        }
        if !is_forwarded {
            proposer.order_with_retry(requester, message.clone());
        }
        // Never forward a member's unparsed message: the leader would charge its parsing to this server's queue.
        let must_not_forward = is_forwarded || requester != ProbeRequester::Operators;
        let refusal =
            proposer.submit(requester, message, must_not_forward).await.map_err(Status::unavailable)?;
        Ok(Response::new(SubmitResponse { refusal }))
    }

    async fn suspect(&self, request: Request<CeremonySuspectRequest>) -> GrpcResult<CeremonySuspectResponse> {
        let member = self.authenticator.member(&request)?;
        let CeremonySuspectRequest { suspicions, message } = request.into_inner();
        let CeremonyStage::Running { orderer: proposer, .. } = &self.stage else {
            return Err(ceremony_over_error());
        };
        if message.len() > proposer.max_message_bytes || suspicions.len() > MAX_SUSPICIONS {
            return Err(Status::invalid_argument(format!(
                "the key ceremony message has {} bytes and {} reports of a faulty leader; the limits are {} and \
                 {MAX_SUSPICIONS}",
                message.len(),
                suspicions.len(),
                proposer.max_message_bytes
            )));
        }
        let result = proposer.hear(member, &suspicions, message);
        result.map_err(|error| Status::invalid_argument(error.to_string()))?;
        Ok(Response::new(CeremonySuspectResponse {}))
    }

    async fn get_progress(&self, request: Request<GetProgressRequest>) -> GrpcResult<CeremonyProgress> {
        self.authenticator.operator_or_member(&request)?;
        let node = self.name.clone();
        Ok(Response::new(match &self.stage {
            CeremonyStage::Finished { trust, has_share, .. } => CeremonyProgress {
                node,
                step: CeremonyStep::Done.into(),
                trust: trust.clone(),
                has_share: *has_share,
                ..CeremonyProgress::default()
            },
            CeremonyStage::Running { orderer: proposer, lost: problem } => {
                let leader = proposer.consensus.leader().and_then(|leader| leader.member);
                CeremonyProgress {
                    node,
                    lost: problem.borrow().clone().unwrap_or_default(),
                    leader: leader.map(|leader| leader.name).unwrap_or_default(),
                    ..progress(&proposer.log)
                }
            }
        }))
    }

    async fn get_transcript(
        &self,
        request: Request<GetTranscriptRequest>,
    ) -> GrpcResult<Self::GetTranscriptStream> {
        let caller = self.authenticator.caller(&request)?;
        self.transcripts.stream_to(caller).await.map(Response::new)
    }
}

fn ceremony_over_error() -> Status {
    Status::failed_precondition("the key ceremony is over: this cluster has its key")
}

fn progress(log: &KeyCeremonyStateMachine) -> CeremonyProgress {
    let ceremony = log.ceremony();
    let (proposal, progress) = (ceremony.proposal(), ceremony.progress());
    let name = |index: &u16| member_name(proposal, *index);
    CeremonyProgress {
        proposal: proposal.digest().as_bytes().to_vec(),
        attempt: progress.attempt,
        step: step(progress.step).into(),
        missing: u32::try_from(progress.missing).unwrap_or(u32::MAX),
        awaited: progress
            .awaited
            .iter()
            .map(|awaited| CeremonyAwaited { member: name(&awaited.member), what: awaited.kind.to_string() })
            .collect(),
        dead: progress.dead.as_ref().map(ToString::to_string).unwrap_or_default(),
        misdeeds: progress
            .misdeeds
            .iter()
            .map(|misbehavior| misbehavior_report(proposal, misbehavior))
            .collect(),
        complaints: progress
            .complaints
            .iter()
            .map(|complaint| CeremonyComplaint {
                by: name(&complaint.by),
                dealer: name(&complaint.dealer),
                opened: complaint.opened,
            })
            .collect(),
        participants: ceremony.participants().iter().map(name).collect(),
        ..CeremonyProgress::default()
    }
}

fn misbehavior_report(proposal: &Proposal, misbehavior: &Misbehavior) -> CeremonyMisdeed {
    CeremonyMisdeed {
        attempt: misbehavior.attempt,
        member: member_name(proposal, misbehavior.member),
        what: misbehavior.offence.to_string(),
        convicts: misbehavior.offence.convicts(),
    }
}

fn member_name(proposal: &Proposal, index: u16) -> String {
    proposal.member(index).map_or_else(|| format!("member {index}"), |(member, _)| member.name.clone())
}

const fn step(step: Step) -> CeremonyStep {
    match step {
        Step::NotBegun => CeremonyStep::NotBegun,
        Step::Joining => CeremonyStep::Joining,
        Step::Dealing => CeremonyStep::Dealing,
        Step::Reporting => CeremonyStep::Reporting,
        Step::Signing => CeremonyStep::Signing,
        Step::Proving => CeremonyStep::Proving,
        Step::Done => CeremonyStep::Done,
    }
}

#[cfg(test)]
mod tests {
    use fairpost_proto::key_ceremony::{Kind, MisbehaviorKind};
    use prost::Message as _;

    use super::*;
    use crate::testing::TestSigners;

    /// tonic's default limit on the size of a received message.
    const MAX_GRPC_BYTES: usize = 4 * 1024 * 1024;

    #[test]
    fn the_progress_stays_readable_despite_many_equivocations() {
        let proposal = Proposal::new("ours", TestSigners::new().view.constitution().draft()).unwrap();
        let dealing = || vec![0; Message::MAX_BYTES];
        // 21 is `f` for 64 members.
        let equivocation = |_| {
            let offence =
                MisbehaviorKind::Equivocation { kind: Kind::Dealing, first: dealing(), second: dealing() };
            misbehavior_report(&proposal, &Misbehavior { attempt: 1, member: 3, offence })
        };
        let misdeeds = (0..21).map(equivocation).collect();
        let progress = CeremonyProgress { misdeeds, ..CeremonyProgress::default() };
        assert!(progress.encoded_len() < MAX_GRPC_BYTES, "{}", progress.encoded_len());
    }
}
