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
use crate::host::fair_semaphore::{FairSemaphore, off_thread};
use crate::members::auth::Authenticator;
use crate::members::error::GrpcResult;

/// How many messages of one requester may be queued for parsing.
const WAITING: usize = 64;

/// Proposes messages to Raft: directly if this node leads, otherwise through the leader. Clones share the same state.
#[derive(Clone)]
pub struct RaftProposer {
    pub consensus: consensus::RaftHandle,
    pub log: KeyCeremonyStateMachine,
    pub peers: Arc<dyn PeerTransport>,
    pub(crate) trials: LeaderProbes,
    /// Parses one message per requester at a time, because parsing is slow and a requester may send any number.
    reading: FairSemaphore<ProbeRequester, ()>,
    /// The most bytes that a message has.
    most: usize,
}

pub trait PeerTransport: Send + Sync + 'static {
    /// Asks a member to order a message, which it does only if it leads. Returns why the message was rejected, or an
    /// empty string. The error says why it was not ordered.
    fn submit(&self, member: u16, message: Vec<u8>) -> BoxFuture<'static, Result<String, String>>;

    /// Sends suspicions to all other members, with a message to probe unless that is empty. Unresponsive members are
    /// skipped.
    fn suspect(&self, suspicions: Vec<Vec<u8>>, message: Vec<u8>) -> BoxFuture<'static, ()>;
}

impl RaftProposer {
    pub fn new(
        consensus: consensus::RaftHandle,
        log: KeyCeremonyStateMachine,
        peers: Arc<dyn PeerTransport>,
    ) -> Self {
        let quorum = log.ceremony().proposal().quorum();
        let one = RequestLimits { working: 1, held: WAITING };
        let cores = crate::host::cores::count();
        let all = RequestLimits { working: cores, held: usize::MAX };
        Self {
            consensus,
            log,
            peers,
            trials: LeaderProbes::default(),
            reading: FairSemaphore::new(QueueLimits { lane: one, group: one, all }),
            most: Message::most_bytes(quorum.n(), quorum.q()),
        }
    }

    /// Runs slow work on a message once the fair queue admits `account`. Fails if that has too many messages queued.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        account: ProbeRequester,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, String> {
        let turn =
            self.reading.take(account, ()).await.map_err(|_| "too many key ceremony messages are queued")?;
        off_thread(turn, read).await.map_err(|error| error.to_string())
    }

    /// Starts a leader probe, which resubmits a valid message until it is ordered, even across leader changes.
    pub fn order_with_retry(&self, account: ProbeRequester, message: Vec<u8>) {
        self.trials.begin(self, account, message);
    }

    /// Receives a member's suspicions, and starts a probe with `message` unless that is empty.
    pub fn hear(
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

    pub async fn pass_on(self) {
        leader_timeout::pass_on(self.consensus.clone(), |suspicions| {
            self.peers.suspect(suspicions, Vec::new())
        })
        .await;
    }

    /// Submits a message from the requester `account` for ordering. Returns why it was rejected, or an empty string if
    /// it was accepted or is already in the log. A message that was `passed_on` is not forwarded again. The error says
    /// why it has not been ordered yet: there is no leader, or the leader did not answer.
    pub async fn submit(
        &self,
        account: ProbeRequester,
        message: Vec<u8>,
        passed_on: bool,
    ) -> Result<String, String> {
        if self.consensus.is_leader() {
            return self.order(account, message).await;
        }
        let leader = self.consensus.leader().and_then(|leader| u16::try_from(leader.id).ok());
        let leader = leader.ok_or("no leader has been elected yet")?;
        if passed_on {
            return Err("this server is no longer the leader".into());
        }
        self.peers.submit(leader, message).await
    }

    async fn order(&self, account: ProbeRequester, bytes: Vec<u8>) -> Result<String, String> {
        let log = self.log.clone();
        // What does not count is not worth a place in the log.
        let judged = self.read(account, move || match Message::parse(&bytes) {
            Ok(message) => (log.judge(&message).map_err(Some), bytes),
            Err(error) => (Err(None), error.to_string().into_bytes()),
        });
        match judged.await? {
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

pub enum CeremonyStage {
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

pub struct CeremonyService {
    gate: Authenticator,
    name: String,
    stage: CeremonyStage,
    transcripts: TranscriptDownloadService,
}

impl CeremonyService {
    /// Creates the service of the node `name`, for the callers that `gate` accepts.
    pub fn new(gate: Authenticator, name: String, stage: CeremonyStage) -> Self {
        let transcripts = TranscriptDownloadService::new(match &stage {
            CeremonyStage::Running { orderer, .. } => TranscriptSource::Log(orderer.log.clone()),
            CeremonyStage::Finished { transcript, .. } => TranscriptSource::File(transcript.clone()),
        });
        Self { gate, name, stage, transcripts }
    }
}

#[fairpost_macros::grpc_service]
impl Service for CeremonyService {
    type GetTranscriptStream = BoxStream<'static, Result<TranscriptPart, Status>>;

    async fn submit(&self, request: Request<SubmitRequest>) -> GrpcResult<SubmitResponse> {
        let account =
            self.gate.operator_or_member(&request)?.map_or(ProbeRequester::Operators, ProbeRequester::Member);
        let SubmitRequest { message, passed_on } = request.into_inner();
        let CeremonyStage::Running { orderer, .. } = &self.stage else { return Err(is_over()) };
        let (found, most) = (message.len(), orderer.most);
        if found > most {
            return Err(Status::invalid_argument(format!(
                "the key ceremony message has {found} bytes; the limit is {most}"
            )));
        }
        if !passed_on {
            orderer.order_with_retry(account, message.clone());
        }
        // What a member sends is not passed on unread: it would be read on this node's account.
        let passed_on = passed_on || account != ProbeRequester::Operators;
        let refusal = orderer.submit(account, message, passed_on).await.map_err(Status::unavailable)?;
        Ok(Response::new(SubmitResponse { refusal }))
    }

    async fn suspect(&self, request: Request<CeremonySuspectRequest>) -> GrpcResult<CeremonySuspectResponse> {
        let member = self.gate.member(&request)?;
        let CeremonySuspectRequest { suspicions, message } = request.into_inner();
        let CeremonyStage::Running { orderer, .. } = &self.stage else { return Err(is_over()) };
        if message.len() > orderer.most || suspicions.len() > MAX_SUSPICIONS {
            return Err(Status::invalid_argument(format!(
                "the key ceremony message has {} bytes and {} reports of a faulty leader; the limits are {} and \
                 {MAX_SUSPICIONS}",
                message.len(),
                suspicions.len(),
                orderer.most
            )));
        }
        let heard = orderer.hear(member, &suspicions, message);
        heard.map_err(|fault| Status::invalid_argument(fault.to_string()))?;
        Ok(Response::new(CeremonySuspectResponse {}))
    }

    async fn get_progress(&self, request: Request<GetProgressRequest>) -> GrpcResult<CeremonyProgress> {
        self.gate.operator_or_member(&request)?;
        let node = self.name.clone();
        Ok(Response::new(match &self.stage {
            CeremonyStage::Finished { trust, has_share, .. } => CeremonyProgress {
                node,
                step: CeremonyStep::Done.into(),
                trust: trust.clone(),
                has_share: *has_share,
                ..CeremonyProgress::default()
            },
            CeremonyStage::Running { orderer, lost } => {
                let leader = orderer.consensus.leader().and_then(|leader| leader.member);
                CeremonyProgress {
                    node,
                    lost: lost.borrow().clone().unwrap_or_default(),
                    leader: leader.map(|leader| leader.name).unwrap_or_default(),
                    ..progress(&orderer.log)
                }
            }
        }))
    }

    async fn get_transcript(
        &self,
        request: Request<GetTranscriptRequest>,
    ) -> GrpcResult<Self::GetTranscriptStream> {
        let caller = self.gate.caller(&request)?;
        self.transcripts.give(caller).await.map(Response::new)
    }
}

fn is_over() -> Status {
    Status::failed_precondition("the key ceremony is over: this cluster has its key")
}

fn progress(log: &KeyCeremonyStateMachine) -> CeremonyProgress {
    let ceremony = log.ceremony();
    let (proposal, progress) = (ceremony.proposal(), ceremony.progress());
    let name = |index: &u16| name(proposal, *index);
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
        misdeeds: progress.misdeeds.iter().map(|misdeed| misdeed_of(proposal, misdeed)).collect(),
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

fn misdeed_of(proposal: &Proposal, misdeed: &Misbehavior) -> CeremonyMisdeed {
    CeremonyMisdeed {
        attempt: misdeed.attempt,
        member: name(proposal, misdeed.member),
        what: misdeed.offence.to_string(),
        convicts: misdeed.offence.convicts(),
    }
}

fn name(proposal: &Proposal, index: u16) -> String {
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
    use crate::testing::World;

    /// What a client takes that does not say how much (tonic).
    const TAKEN: usize = 4 * 1024 * 1024;

    #[test]
    fn the_progress_can_be_read_however_much_rogues_have_signed_twice() {
        let proposal = Proposal::new("ours", World::new().view.constitution().draft()).unwrap();
        let dealing = || vec![0; Message::MAX_BYTES];
        // As many as may be compromised among 64.
        let dealt_twice = |_| {
            let offence =
                MisbehaviorKind::Equivocation { kind: Kind::Dealing, first: dealing(), second: dealing() };
            misdeed_of(&proposal, &Misbehavior { attempt: 1, member: 3, offence })
        };
        let misdeeds = (0..21).map(dealt_twice).collect();
        let progress = CeremonyProgress { misdeeds, ..CeremonyProgress::default() };
        assert!(progress.encoded_len() < TAKEN, "{}", progress.encoded_len());
    }
}
