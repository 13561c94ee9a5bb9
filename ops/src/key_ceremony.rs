//! Drives the key ceremony (distributed key generation): starts it, reports progress, and fetches the result.
//!
//! The servers generate the key among themselves; no secret passes through this program. A report about the ceremony is
//! trusted once `f + 1` servers agree on it, since one of them is honest. The trust file is taken only from a valid
//! transcript ([`Transcript::check`]) for the given proposal, and the ceremony is complete when `f + 1` servers have
//! the key.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ed25519_dalek::SigningKey;
use fairpost_api::tls::ChannelOptions;
use fairpost_api::v1::ceremony_client::CeremonyClient;
use fairpost_api::v1::{
    CeremonyProgress, CeremonyStep, GetProgressRequest, GetTranscriptRequest, SubmitRequest,
};
use fairpost_common::text::printable;
use fairpost_proto::bootstrap_proposal::Proposal;
use fairpost_proto::cert_chain::key_id;
use fairpost_proto::cluster_config::Member;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::Digest;
use fairpost_proto::key_ceremony::{
    BeginAttempt, Ceremony, Kind, Message, MessageRejection, Transcript, TranscriptError,
};
use fairpost_proto::trust::Trust;
use futures::future::join_all;
use serde::Serialize;
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use crate::member_timeout::member_timeout;
use crate::operator::{self, OperatorCredentials};
use crate::status::explain;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait for the last of the participants to have its share on disk, once the key is there.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of characters shown of a message that only one node reports.
const MAX_MESSAGE_CHARS: usize = 300;
/// Version of the JSON schema.
const VERSION: u32 = 1;

/// Why the ceremony failed, or has not completed yet.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A node can't be called.
    #[error(transparent)]
    Operator(#[from] operator::Error),
    /// A name to be excluded is not that of a member.
    #[error("the proposed cluster has no member {found:?}; its members are {}", members.join(", "))]
    NoMember {
        /// The name.
        found: String,
        /// The names in the proposal.
        members: Vec<String>,
    },
    /// The attempt is not allowed to begin.
    #[error("can't start a key generation attempt: {0}")]
    Refused(String),
    /// The attempt can't finish.
    #[error(
        "key generation attempt {attempt} can't finish: {why}{}; {}",
        if named.is_empty() { String::new() } else { format!(" (see {})", named.join(", ")) },
        match (fixed, named.is_empty()) {
            (true, _) => "this attempt has already determined the cluster's key, so start over with a new cluster \
                proposal",
            (false, true) => "rerun this command with --again",
            (false, false) => "rerun this command with --again, and exclude the failing member with --without if it \
                can be spared",
        }
    )]
    Dead {
        /// Which attempt.
        attempt: u32,
        why: String,
        /// The members that are reported for protocol violations.
        named: Vec<String>,
        /// Whether the attempt has already determined the key, in which case no other attempt can begin.
        fixed: bool,
    },
    /// The ceremony did not complete within the timeout.
    #[error(
        "the key ceremony is waiting: {waiting}; it resumes automatically when those members are back, and this \
         command can be rerun"
    )]
    Waiting {
        /// Which members and steps it is waiting for.
        waiting: String,
    },
    /// The cluster has been reconfigured since its ceremony.
    #[error(
        "the cluster has its key already, and is in epoch {epoch}. Get its trust file from an operator or a server. A \
         member that waits for a key ceremony has lost its data: see docs/operating/reconfiguration.md#replace-a-node"
    )]
    Over { epoch: u32 },
    /// A transcript is invalid.
    #[error("the key ceremony transcript from {node} is invalid: {source}")]
    Transcript {
        /// The source of the transcript.
        node: String,
        source: Box<TranscriptError>,
    },
    /// A transcript is for another proposal.
    #[error("the key ceremony transcript from {node} is for proposal {found}, not {expected}")]
    Other {
        /// The source of the transcript.
        node: String,
        /// The digest of this proposal.
        expected: Digest,
        /// The digest of the transcript's proposal.
        found: Digest,
    },
}

/// Settings for running a ceremony.
#[derive(Clone, Debug)]
pub struct Options {
    /// Names of members to be left out of the attempt.
    pub without: Vec<String>,
    /// Whether to start a new attempt even if one is running.
    pub again: bool,
    /// The timeout for a call to one node.
    pub request_timeout: Duration,
    /// How long to wait for the ceremony to complete.
    pub timeout: Duration,
}

/// The ceremony's progress, as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProgressLine {
    /// How many of the six steps are done.
    pub done: u8,
    /// The current step, and the members that it is waiting for.
    pub text: String,
}

/// The result of a completed ceremony.
#[derive(Clone, Debug, Serialize)]
pub struct GeneratedKey {
    /// Version of the JSON schema.
    pub version: u32,
    /// The cluster's id.
    pub cluster: String,
    /// The digest of the proposal.
    pub proposal: String,
    /// The attempt that produced the key.
    pub attempt: u32,
    /// The final state of each member.
    pub members: Vec<ParticipantResult>,
    /// Protocol violations by members.
    pub misdeeds: Vec<ProtocolViolation>,
    /// The trust file's content.
    #[serde(skip)]
    pub trust: Trust,
}

/// A member's state at the end of the ceremony.
#[derive(Clone, Debug, Serialize)]
pub struct ParticipantResult {
    pub name: String,
    /// Whether it took part.
    pub participated: bool,
    /// Whether it has finished.
    pub finished: bool,
    /// Whether it says that it has its share.
    pub share: bool,
}

/// A member's violation of the protocol.
#[derive(Clone, Debug, Serialize)]
pub struct ProtocolViolation {
    /// In which attempt.
    pub attempt: u32,
    pub member: String,
    /// What it did.
    pub what: String,
    /// Whether its own signatures prove it.
    pub proven: bool,
}

#[derive(Clone)]
struct Node {
    member: Member,
    client: CeremonyClient<Channel>,
}

type ProgressResponse = Result<CeremonyProgress, Status>;

/// A verified transcript, and its results.
struct VerifiedTranscript {
    transcript: Transcript,
    ceremony: Ceremony,
    trust: Trust,
}

/// Runs the ceremony to completion. Calls `report_progress` whenever the progress changes.
///
/// # Errors
///
/// If the ceremony fails or times out. The servers continue it regardless, if they can.
pub async fn run(
    proposal: &Proposal,
    operator: &OperatorCredentials,
    key: &SigningKey,
    options: &Options,
    mut report_progress: impl FnMut(&ProgressLine),
) -> Result<GeneratedKey, Error> {
    let started_at = Instant::now();
    let participants = participants(proposal, &options.without)?;
    let begin_message = |attempt| {
        let begin = BeginAttempt { proposal: proposal.digest(), attempt, participants: participants.clone() };
        Message::Begin(Signed::sign(begin, key_id(&key.verifying_key()), key))
    };
    // Try the message locally first, so that one which every node would reject is not sent.
    let refused = |refusal: MessageRejection| Error::Refused(refusal.to_string());
    Ceremony::new(proposal.clone()).apply(&begin_message(1)).map_err(refused)?;
    let nodes = connect(proposal, operator, options.request_timeout)?;
    let min_confirmations = proposal.quorum().f() + 1;
    // The lowest attempt that this run accepts. With `--again`, it follows from the current one below.
    let mut target_attempt = (!options.again).then_some(1);
    let mut last_line = None::<ProgressLine>;
    let mut verified = None::<VerifiedTranscript>;
    // Each node that claims to have finished is asked for its transcript until one arrives, valid or not.
    let mut downloads = JoinSet::new();
    let mut transcript_requested_from = BTreeSet::new();
    let mut invalid_transcripts = Vec::new();
    let mut download_errors = BTreeMap::new();
    loop {
        let responses = query_progress(&nodes, options.request_timeout).await;
        for (index, (node, response)) in nodes.iter().zip(&responses).enumerate() {
            let finished = response.as_ref().is_ok_and(|progress| !progress.trust.is_empty());
            if finished && transcript_requested_from.insert(index) {
                let download = download_transcript(proposal.digest(), node.clone(), options.request_timeout);
                downloads.spawn(async move { (index, download.await) });
            }
        }
        while let Some(Ok((index, download))) = downloads.try_join_next() {
            download_errors.remove(&index);
            match download {
                Ok(download) => verified = Some(download),
                // A broken connection is no misbehaviour, so ask again.
                Err(Error::Waiting { waiting }) => {
                    transcript_requested_from.remove(&index);
                    download_errors.insert(index, waiting);
                }
                Err(error) => invalid_transcripts.push(error),
            }
        }
        if verified.is_none()
            && download_errors.len() >= min_confirmations
            && let Some(epoch) = later_epoch(proposal, &responses)
        {
            return Err(Error::Over { epoch });
        }
        let agreed_progress = agreed_progress(proposal, &responses);
        let problems = invalid_transcripts
            .iter()
            .map(Error::to_string)
            .chain(download_errors.values().cloned())
            .collect();
        let line = describe_progress(proposal, &nodes, &responses, agreed_progress.as_ref(), problems);
        // Don't report disagreement: the nodes differ briefly between steps, and restart once they have the key.
        if line != last_line && (agreed_progress.is_some() || last_line.is_none()) {
            line.iter().for_each(&mut report_progress);
            last_line.clone_from(&line);
        }
        if let Some(verified) = &verified {
            if responses.iter().filter(|response| has_finished(response, &verified.trust)).count()
                >= min_confirmations
            {
                return Ok(collect_result(proposal, &nodes, verified, options.request_timeout).await);
            }
            // The last member to sign may have sent its proof only to this command, so forward the proofs.
            let proofs =
                verified.transcript.messages().iter().filter(|message| message.kind() == Kind::Proof);
            submit(&nodes, &responses, &proofs.collect::<Vec<_>>(), options.request_timeout).await;
        } else if invalid_transcripts.len() >= min_confirmations {
            return Err(invalid_transcripts.remove(0));
        } else {
            let attempt = agreed_progress.as_ref().map_or(0, |progress| progress.attempt);
            let is_key_determined =
                agreed_progress.as_ref().is_some_and(|progress| progress.step() == CeremonyStep::Proving);
            target_attempt = target_attempt
                .or_else(|| agreed_progress.as_ref().map(|progress| progress.attempt.saturating_add(1)));
            if let Some(target_attempt) = target_attempt.filter(|target_attempt| attempt < *target_attempt) {
                if is_key_determined {
                    return Err(refused(MessageRejection::Fixed { attempt }));
                }
                submit(&nodes, &responses, &[&begin_message(target_attempt)], options.request_timeout).await;
            } else if let Some(progress) = agreed_progress.filter(|progress| !progress.dead.is_empty()) {
                // The attempt has failed, and `dead` has the reason.
                let culprits: BTreeSet<String> =
                    progress.misdeeds.iter().map(|violation| violation.member.clone()).collect();
                let (reason, culprits) = (progress.dead, culprits.into_iter().collect());
                return Err(Error::Dead { attempt, why: reason, named: culprits, fixed: is_key_determined });
            }
        }
        if started_at.elapsed() > options.timeout {
            let waiting = line
                .or(last_line)
                .map_or_else(|| "the servers do not report the same state yet".into(), |line| line.text);
            return Err(Error::Waiting { waiting });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn participants(proposal: &Proposal, excluded: &[String]) -> Result<Vec<u16>, Error> {
    let members = proposal.members();
    if let Some(unknown_name) =
        excluded.iter().find(|name| !members.iter().any(|member| member.name == **name))
    {
        let members = members.iter().map(|member| member.name.clone()).collect();
        return Err(Error::NoMember { found: unknown_name.clone(), members });
    }
    let taking_part = (0..).zip(members).filter(|(_, member)| !excluded.contains(&member.name));
    Ok(taking_part.map(|(index, _)| index).collect())
}

fn connect(
    proposal: &Proposal,
    operator: &OperatorCredentials,
    timeout: Duration,
) -> Result<Vec<Node>, Error> {
    let options = ChannelOptions {
        connect_timeout: timeout,
        request_timeout: Some(timeout),
        ..ChannelOptions::default()
    };
    let node = |member: &Member| {
        let client = CeremonyClient::new(operator.channel(member, options)?);
        Ok(Node { member: member.clone(), client })
    };
    proposal.members().iter().map(node).collect()
}

fn request_with_timeout<T>(message: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(timeout);
    request
}

async fn query_progress(nodes: &[Node], timeout: Duration) -> Vec<ProgressResponse> {
    let calls = nodes.iter().map(|node| {
        let mut client = node.client.clone();
        async move {
            let call = client.get_progress(request_with_timeout(GetProgressRequest {}, timeout));
            // The channel's request timeout only starts once it is connected.
            match member_timeout(&node.member, timeout, call).await {
                Ok(response) => response.map(tonic::Response::into_inner),
                Err(_) => Err(Status::deadline_exceeded("no answer")),
            }
        }
    });
    join_all(calls).await
}

/// Whether a node has finished with this key.
fn has_finished(response: &ProgressResponse, trust: &Trust) -> bool {
    let reported_trust =
        response.as_ref().ok().and_then(|progress| Trust::parse_for(&progress.trust, trust.cluster()).ok());
    reported_trust.is_some_and(|reported_trust| reported_trust.cluster() == trust.cluster())
}

/// An epoch after the first that more than `f` nodes have reached. They no longer serve the transcript.
fn later_epoch(proposal: &Proposal, responses: &[ProgressResponse]) -> Option<u32> {
    let trusts = responses.iter().flatten().filter_map(|progress| Trust::parse(&progress.trust).ok());
    let mut epochs = Vec::from_iter(trusts.map(|trust| trust.view().epoch()));
    epochs.sort_unstable();
    epochs.into_iter().nth_back(proposal.quorum().f()).filter(|epoch| *epoch > 0)
}

fn is_for_proposal(proposal: &Proposal, progress: &CeremonyProgress) -> bool {
    progress.proposal == proposal.digest().as_bytes()
}

/// The furthest state that `f + 1` nodes describe alike: one of them is honest.
fn agreed_progress(proposal: &Proposal, responses: &[ProgressResponse]) -> Option<CeremonyProgress> {
    // Leave out what differs between nodes: the name, the node's own obstacle (`lost`), and its leader.
    let comparable_state = |progress: &CeremonyProgress| CeremonyProgress {
        node: String::new(),
        lost: String::new(),
        leader: String::new(),
        ..progress.clone()
    };
    let is_for_this_proposal = |progress: &&CeremonyProgress| is_for_proposal(proposal, progress);
    let states: Vec<_> =
        responses.iter().flatten().filter(is_for_this_proposal).map(comparable_state).collect();
    let is_confirmed = |state: &&CeremonyProgress| {
        states.iter().filter(|other| other == state).count() > proposal.quorum().f()
    };
    states.iter().filter(is_confirmed).max_by_key(|state| (state.attempt, state.step)).cloned()
}

/// Submits messages to all nodes that have not finished, since any of them can get them ordered. The outcome shows in
/// the next progress query.
async fn submit(nodes: &[Node], responses: &[ProgressResponse], messages: &[&Message], timeout: Duration) {
    let is_unfinished =
        |response: &ProgressResponse| response.as_ref().is_ok_and(|progress| progress.trust.is_empty());
    let submissions =
        nodes.iter().zip(responses).filter(|(_, response)| is_unfinished(response)).map(|(node, _)| {
            let mut client = node.client.clone();
            tokio::time::timeout(timeout, async move {
                for message in messages {
                    let request = SubmitRequest { message: message.bytes().to_vec(), passed_on: false };
                    let _ = client.submit(request_with_timeout(request, timeout)).await;
                }
            })
        });
    join_all(submissions).await;
}

/// Describes the progress. `problems` starts with the problems concerning transcripts. Returns `None` if the nodes do
/// not agree on a state and no problem is known.
fn describe_progress(
    proposal: &Proposal,
    nodes: &[Node],
    responses: &[ProgressResponse],
    agreed_progress: Option<&CeremonyProgress>,
    mut problems: Vec<String>,
) -> Option<ProgressLine> {
    for (node, response) in nodes.iter().zip(responses) {
        let name = &node.member.name;
        match response {
            Err(status) if matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated) => {
                problems.push(format!("{name}: {}", explain(status)));
            }
            Err(status) => problems.push(format!("{name} does not answer: {}", explain(status))),
            Ok(progress) if progress.trust.is_empty() && !is_for_proposal(proposal, progress) => {
                problems
                    .push(format!("{name} has a different proposal for the cluster's initial configuration"));
            }
            Ok(progress) if !progress.lost.is_empty() => {
                let obstacle: String = progress.lost.chars().take(MAX_MESSAGE_CHARS).collect();
                problems.push(format!("{name}: {}", printable(&obstacle)));
            }
            Ok(_) => {}
        }
    }
    let Some(progress) = agreed_progress else {
        return (!problems.is_empty()).then(|| ProgressLine { done: 0, text: problems.join("; ") });
    };
    let (completed_steps, activity) = match progress.step() {
        CeremonyStep::Unspecified | CeremonyStep::NotBegun => (0, "not started"),
        CeremonyStep::Joining => (0, "publishing one-time keys"),
        CeremonyStep::Dealing => (1, "generating and distributing secret shares"),
        CeremonyStep::Reporting => (2, "verifying the received shares"),
        CeremonyStep::Signing => (3, "signing the list of members whose shares were valid"),
        CeremonyStep::Proving => (4, "testing the key shares"),
        CeremonyStep::Done => (5, "writing the key shares to disk"),
    };
    let mut text = match progress.attempt {
        0 => activity.to_owned(),
        attempt => format!("attempt {attempt}: {activity}"),
    };
    if progress.missing > 0 {
        let awaited: Vec<String> =
            progress.awaited.iter().map(|awaited| format!("{} ({})", awaited.member, awaited.what)).collect();
        text.push_str(&format!(", waiting for {} of {}", progress.missing, awaited.join(", ")));
    }
    for complaint in &progress.complaints {
        let state = if complaint.opened { "answered" } else { "open" };
        problems.push(format!(
            "{} has filed a complaint against {} about a key share ({state})",
            complaint.by, complaint.dealer
        ));
    }
    for violation in &progress.misdeeds {
        problems.push(format!("{} {}", violation.member, violation.what));
    }
    for problem in problems {
        text.push_str("; ");
        text.push_str(&problem);
    }
    Some(ProgressLine { done: completed_steps, text })
}

/// Builds the result, after waiting briefly for the remaining participants to finish.
async fn collect_result(
    proposal: &Proposal,
    nodes: &[Node],
    verified: &VerifiedTranscript,
    timeout: Duration,
) -> GeneratedKey {
    let VerifiedTranscript { ceremony, trust, .. } = verified;
    let started_at = Instant::now();
    let members = loop {
        let responses = query_progress(nodes, timeout).await;
        let member = |(index, (node, response)): (u16, (&Node, &ProgressResponse))| {
            let finished = has_finished(response, trust);
            ParticipantResult {
                name: node.member.name.clone(),
                participated: ceremony.participants().contains(&index),
                finished,
                share: finished && response.as_ref().is_ok_and(|progress| progress.has_share),
            }
        };
        let members: Vec<ParticipantResult> = (0..).zip(nodes.iter().zip(&responses)).map(member).collect();
        let all_finished = members.iter().all(|member| member.finished || !member.participated);
        if all_finished || started_at.elapsed() > STRAGGLER_TIMEOUT {
            break members;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    let progress = ceremony.progress();
    let name =
        |index: u16| proposal.member(index).map_or_else(String::new, |(member, _)| member.name.clone());
    let violations = progress.misdeeds.iter().map(|violation| ProtocolViolation {
        attempt: violation.attempt,
        member: name(violation.member),
        what: violation.offence.to_string(),
        proven: violation.offence.convicts(),
    });
    GeneratedKey {
        version: VERSION,
        cluster: trust.cluster().to_string(),
        proposal: proposal.digest().to_string(),
        attempt: progress.attempt,
        members,
        misdeeds: violations.collect(),
        trust: trust.clone(),
    }
}

async fn download_transcript(
    proposal: Digest,
    node: Node,
    timeout: Duration,
) -> Result<VerifiedTranscript, Error> {
    let unreachable =
        |problem: String| Error::Waiting { waiting: format!("{}: {problem}", node.member.name) };
    let read = async {
        let mut client = node.client.clone();
        let mut chunks = client.get_transcript(Request::new(GetTranscriptRequest {})).await?.into_inner();
        let mut bytes = Vec::new();
        while let Some(chunk) = chunks.message().await? {
            bytes.extend(chunk.bytes);
            if bytes.len() > Transcript::MAX_BYTES {
                // Stop downloading: the verification rejects an oversized transcript.
                break;
            }
        }
        Ok::<_, Status>(bytes)
    };
    let bytes = match tokio::time::timeout(timeout.saturating_mul(10), read).await {
        Ok(read) => read.map_err(|status| unreachable(explain(&status)))?,
        Err(_) => return Err(unreachable("timed out while downloading the key ceremony transcript".into())),
    };
    verify_transcript(&bytes, Some(proposal), &node.member.name)
}

/// Verifies a transcript, and that it is for `proposal` if one is given. Returns the ceremony and the resulting trust
/// file.
///
/// # Errors
///
/// [`Error::Transcript`] or [`Error::Other`], naming `origin` as the source.
pub fn verify(bytes: &[u8], proposal: Option<Digest>, origin: &str) -> Result<(Ceremony, Trust), Error> {
    verify_transcript(bytes, proposal, origin)
        .map(|VerifiedTranscript { ceremony, trust, .. }| (ceremony, trust))
}

fn verify_transcript(
    bytes: &[u8],
    proposal: Option<Digest>,
    origin: &str,
) -> Result<VerifiedTranscript, Error> {
    let invalid_transcript = |source| Error::Transcript { node: origin.to_owned(), source: Box::new(source) };
    let transcript = Transcript::parse(bytes).map_err(invalid_transcript)?;
    let found = transcript.proposal().proposal().digest();
    if let Some(expected) = proposal.filter(|expected| *expected != found) {
        return Err(Error::Other { node: origin.to_owned(), expected, found });
    }
    let (ceremony, trust) = transcript.check().map_err(invalid_transcript)?;
    Ok(VerifiedTranscript { transcript, ceremony, trust })
}

#[cfg(test)]
mod tests {
    use fairpost_proto::bootstrap_proposal::ProposedClusterConfig;
    use fairpost_proto::cluster_config::{self, Parameters};

    use super::*;

    fn proposal() -> Proposal {
        let key = |seed: u8| SigningKey::from_bytes(&[seed; 32]).verifying_key();
        let member = |index: u8| cluster_config::Member {
            name: format!("n{index}"),
            address: format!("n{index}.example.net:7443"),
            identity: key(index),
        };
        let draft = ProposedClusterConfig {
            members: (1..=4).map(member).collect(),
            faults: 1,
            operators: vec![key(9)],
            agreeing: 1,
            anchors: vec![],
            auditors: vec![],
            parameters: Parameters::default(),
        };
        Proposal::new("test", draft).unwrap()
    }

    #[tokio::test]
    async fn control_characters_from_a_node_are_replaced() {
        let proposal = proposal();
        // The channel is lazy and never used.
        let client = || CeremonyClient::new(Channel::from_static("http://127.0.0.1:1").connect_lazy());
        let nodes = ["n1", "n2"].map(|name| Node {
            member: Member { name: name.into(), ..proposal.members()[0].clone() },
            client: client(),
        });
        let text = "\x1b[2J\u{9b}2J".repeat(1000);
        let progress = CeremonyProgress {
            proposal: proposal.digest().as_bytes().to_vec(),
            lost: text.clone(),
            ..CeremonyProgress::default()
        };
        let answers = [Err(Status::permission_denied(text)), Ok(progress)];
        let line = describe_progress(&proposal, &nodes, &answers, None, vec![]).unwrap().text;
        assert!(line.contains("n1: ") && line.contains("n2: "), "{line:?}");
        assert!(!line.chars().any(char::is_control) && line.chars().count() < 2000, "{line:?}");
    }

    #[test]
    fn progress_that_only_one_node_reports_is_ignored() {
        let proposal = proposal();
        let honest = |node: &str| CeremonyProgress {
            node: node.into(),
            proposal: proposal.digest().as_bytes().to_vec(),
            attempt: 1,
            step: CeremonyStep::Joining.into(),
            missing: 1,
            lost: format!("what is the matter with {node} alone"),
            ..CeremonyProgress::default()
        };
        let forgeries = [
            CeremonyProgress { attempt: u32::MAX, ..honest("n4") },
            CeremonyProgress { step: CeremonyStep::Proving.into(), ..honest("n4") },
            CeremonyProgress { dead: "it is over".into(), ..honest("n4") },
            CeremonyProgress { attempt: 0, step: CeremonyStep::NotBegun.into(), ..honest("n4") },
        ];
        for forged in forgeries {
            let answers =
                [Ok(honest("n1")), Err(Status::unavailable("it is down")), Ok(honest("n3")), Ok(forged)];
            let agreed = agreed_progress(&proposal, &answers).unwrap();
            assert_eq!(
                (agreed.attempt, agreed.step(), agreed.dead),
                (1, CeremonyStep::Joining, String::new())
            );
            // One honest answer cannot be told from the Byzantine one.
            assert!(agreed_progress(&proposal, &answers[1..]).is_none());
        }
    }
}
