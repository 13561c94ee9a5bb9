//! The service for other members: forwarded commands, votes, shares, direct rounds.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::{ConcurrencyLimit, ConcurrencyPermit};
use fairpost_api::v1::peer_server::Peer;
use fairpost_api::v1::{
    AdvanceRequest, AdvanceResponse, CastVotesRequest, CastVotesResponse, CompareEntriesRequest,
    CompareEntriesResponse, ForwardRequest, ForwardResponse, GetNewestRequest, GetNewestResponse,
    GetSharesRequest, GetSharesResponse, GetStatementRequest, GetStatementResponse, GetVotesRequest,
    GetVotesResponse, HandOverRequest, HandOverResponse, HealRequest, HealResponse,
    ListUnloggedProofsRequest, ListUnloggedProofsResponse, ShareResult, SuspectRequest, SuspectResponse,
};
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Digest, ExchangeId, Verdict};
use fairpost_proto::log_entry::{self, Command, EntryHeader, NewRoundJustification};
use fairpost_proto::threshold_signing::SignatureShare;
use fairpost_proto::voting_round::QuorumCertificateAck;
use fairpost_witness::epoch::tenure::EpochResponsibleForMail;
use fairpost_witness::ledger::{RecordedMailOutcome, voting_round};
use fairpost_witness::messages::ReceivedVote;
use fairpost_witness::messages::quorum_certificate::OWN_CERTIFICATE_TIMEOUT;
use futures::stream::{BoxStream, FuturesUnordered, StreamExt as _};
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};
use tracing::{Instrument as _, Span, debug_span};

use super::admission::Admission;
use super::coordinator::RequestCoordinator;
use super::mail_requests::caller_timeout;
use crate::consensus::{MAX_SUSPICIONS, PeerLogComparison, PeerLogPosition, sequencer};
use crate::direct_rounds::CallError;
use crate::host::shutdown::wait_for_shutdown;
use crate::host::trace_spans::{self, TARGET, step};
use crate::members::VoteReceiver;
use crate::members::auth::Authenticator;
use crate::members::error::{self, GrpcResult};
use crate::members::wire_format::{
    self, MAX_ENTRIES_FROM_DISK, MAX_HEADERS_PER_CALL, check_count, encode_vote, parse_acknowledgement,
    parse_bundle, parse_vote,
};
use crate::recovery::log_fork::equivocation::LogHeaderLookup;
use crate::recovery::log_stall::StallMonitor;
use crate::signing::{self, SigningHandle};
use crate::store::{self, VerifiedThresholdSignature};

const MAX_ITEMS_PER_MESSAGE: usize = 1024;
/// The most shares that are signed one after the other, and sent in one message.
const MAX_SHARES_PER_CHUNK: usize = 32;
const MAX_CALLS_PER_MEMBER: usize = 256;
/// The retry delay for a member with too many concurrent calls.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long a share may be waited for.
const MAX_SHARE_WAIT: Duration = Duration::from_secs(5);

pub(crate) struct PeerService {
    /// Authenticates and authorizes callers.
    pub gate: Authenticator,
    /// Queues members fairly for signing shares and other slow work.
    pub admission: Arc<Admission>,
    pub contact: RequestCoordinator,
    /// Compares signed entry headers with the local log.
    pub heads: LogHeaderLookup,
    pub stall_monitor: StallMonitor,
    pub calls: Arc<ConcurrencyLimit<u16>>,
    /// Open streams end when this becomes true.
    pub halted: watch::Receiver<bool>,
}

impl PeerService {
    /// Creates the per-member concurrency limit for calls.
    pub(crate) fn new_call_limit() -> Arc<ConcurrencyLimit<u16>> {
        ConcurrencyLimit::new(MAX_CALLS_PER_MEMBER, usize::MAX)
    }

    /// Rejects invalid justifications for new rounds, because whoever orders one is blamed for it. Parties' commands
    /// carry the parties' signatures, and are decided at their position in the log.
    async fn check_round_openings(&self, member: u16, commands: &[Command]) -> Result<(), Status> {
        let openings = commands.iter().filter_map(|command| match command {
            Command::Round(opening) => Some(opening.clone()),
            _ => None,
        });
        let openings: Vec<NewRoundJustification> = openings.collect();
        if openings.is_empty() {
            return Ok(());
        }
        let view = Arc::clone(&self.contact.view);
        let verification = self.admission.run_for_member(member, move || {
            openings.iter().try_for_each(|opening| voting_round::check(&view, opening))
        });
        verification.await?.map_err(|fault| error::bad_field("commands", "invalid", fault.to_string()))
    }

    /// Compares this node's log with a peer's, which ends at `position` and lacks the entry `missing_sequence`, if any.
    /// The peer's log counts as committed up to there only if the local ledger, at that point, had the last sequence
    /// and the history digest in `peer_ledger_state`.
    async fn compare_logs(
        &self,
        member: u16,
        position: PeerLogPosition,
        missing_sequence: Option<u64>,
        peer_ledger_state: Option<(u64, Digest)>,
    ) -> Result<PeerLogComparison, Status> {
        let ledger = self.contact.ledger.clone();
        // Use the fair queue: a request of a few bytes can make this node read an entry of megabytes.
        let comparison = self.admission.run_for_member(member, move || {
            let entry_record = missing_sequence.map(|sequence| ledger.block(sequence)).transpose()?.flatten();
            let comparison = position.compare(entry_record.map(|entry_record| entry_record.index));
            let committed = match (position.applied(), peer_ledger_state) {
                (Some(index), Some((last_sequence, history_digest))) if comparison.committed => {
                    ledger.had(index, last_sequence, &history_digest)?
                }
                _ => false,
            };
            Ok::<_, store::Error>(PeerLogComparison { committed, ..comparison })
        });
        comparison.await?.map_err(error::internal)
    }

    fn admit_member<T>(&self, request: &Request<T>) -> Result<(u16, ConcurrencyPermit<u16>), Status> {
        let member = self.gate.member(request)?;
        let permit = self.calls.take(member);
        let permit = permit
            .ok_or_else(|| error::overloaded("too many concurrent calls from this member", RETRY_DELAY))?;
        Ok((member, permit))
    }
}

#[fairpost_macros::grpc_service]
impl Peer for PeerService {
    async fn forward(&self, request: Request<ForwardRequest>) -> GrpcResult<ForwardResponse> {
        let (member, _permit) = self.admit_member(&request)?;
        self.contact.space.check()?;
        let parent_spans = trace_spans::attached(request.metadata());
        let commands = request.into_inner().commands;
        check_count("commands", commands.len(), log_entry::MAX_COMMANDS)?;
        // Each encoded command is freed once it is parsed, because the commands may be queued for a long time.
        let commands: Vec<Command> = commands
            .into_iter()
            .map(|command| Command::parse(&command))
            .collect::<Result<_, _>>()
            .map_err(|fault| error::bad_field("commands", "malformed", fault.to_string()))?;
        // A member that was offline when this epoch ended may not know of the end, and must not be led to vote on a
        // mail that the next epoch decides.
        let tenure = self.contact.ledger.tenure();
        let is_for_next_epoch = |command: &Command| {
            matches!(command, Command::Party(client_command)
                if tenure.owner_of(&client_command.nro) == EpochResponsibleForMail::Next)
        };
        if tenure.end_time().is_some() && commands.iter().any(is_for_next_epoch) {
            return Err(error::unavailable(
                "a reconfiguration has moved this mail to the cluster's new members, so the old ones cannot decide \
                 its outcome",
            ));
        }
        let to_status = |fault: sequencer::Error| error::unavailable(fault.to_string());
        let queue_permit = self.contact.sequencer.reserve_quota(member, &commands).map_err(to_status)?;
        self.check_round_openings(member, &commands).await?;
        let spans = trace_spans::under(
            &parent_spans,
            || debug_span!(target: TARGET, "forward", commands = commands.len()),
        );
        let first_span = spans.first().cloned().unwrap_or_else(Span::none);
        let results = self.contact.sequencer.order_in(queue_permit, commands).instrument(first_span).await;
        Ok(Response::new(ForwardResponse { results: results.map_err(to_status)? }))
    }

    async fn suspect(&self, request: Request<SuspectRequest>) -> GrpcResult<SuspectResponse> {
        let (member, _permit) = self.admit_member(&request)?;
        let SuspectRequest { suspicions, command } = request.into_inner();
        check_count("suspicions", suspicions.len(), MAX_SUSPICIONS)?;
        let malformed = |field, fault: String| error::bad_field(field, "malformed", fault);
        self.contact
            .consensus
            .hear_suspicions(&suspicions)
            .map_err(|fault| malformed("suspicions", fault.to_string()))?;
        if !command.is_empty() {
            let command =
                Command::parse(&command).map_err(|fault| malformed("command", fault.to_string()))?;
            let contact = self.contact.clone();
            let verify = move || contact.verify_command(&command).map(|effect| (command, effect));
            let (command, effect) = self.admission.run_for_member(member, verify).await??;
            // Probe the suspected leader with the member's command.
            self.contact.trials.start_requested_probe(&self.contact, member, command, effect);
        }
        Ok(Response::new(SuspectResponse {}))
    }

    async fn cast_votes(
        &self,
        request: Request<Streaming<CastVotesRequest>>,
    ) -> GrpcResult<CastVotesResponse> {
        let (member, _permit) = self.admit_member(&request)?;
        let mut stop = self.halted.clone();
        let mut messages = pin!(request.into_inner().take_until(wait_for_shutdown(&mut stop)));
        while let Some(message) = messages.next().await {
            let CastVotesRequest { votes, acknowledgements } = message?;
            check_count("votes", votes.len(), MAX_ITEMS_PER_MESSAGE)?;
            check_count("acknowledgements", acknowledgements.len(), MAX_ITEMS_PER_MESSAGE)?;
            let votes = votes.into_iter().map(parse_vote).collect::<Result<_, _>>()?;
            let acknowledgements = acknowledgements
                .iter()
                .map(|bytes| parse_acknowledgement(bytes))
                .collect::<Result<_, _>>()?;
            self.contact.witness.ingest(member, votes, acknowledgements).await;
        }
        Ok(Response::new(CastVotesResponse {}))
    }

    async fn get_votes(&self, request: Request<GetVotesRequest>) -> GrpcResult<GetVotesResponse> {
        let (member, _permit) = self.admit_member(&request)?;
        let GetVotesRequest { sequences, position, last, history } = request.into_inner();
        check_count("sequences", sequences.len(), MAX_ITEMS_PER_MESSAGE)?;
        let peer_ledger_state = match history.as_slice() {
            [] => None,
            history => Some((last, Digest::from_slice(history).ok_or_else(malformed_history_error)?)),
        };
        let first_sequence = sequences.first().copied();
        let (in_memory, on_disk) =
            split_by_location(sequences, |sequence| self.contact.witness.is_tally_loaded(*sequence));
        let votes_and_acks = collect_votes(&self.contact.witness, in_memory);
        let (mut votes, mut acknowledgements) = votes_and_acks.map_err(error::internal)?;
        if !on_disk.is_empty() {
            let witness = self.contact.witness.clone();
            let votes_and_acks =
                self.admission.run_for_member(member, move || collect_votes(&witness, on_disk)).await?;
            let (disk_votes, disk_acknowledgements) = votes_and_acks.map_err(error::internal)?;
            votes.extend(disk_votes);
            acknowledgements.extend(disk_acknowledgements);
        }
        votes.truncate(MAX_ITEMS_PER_MESSAGE);
        acknowledgements.truncate(MAX_ITEMS_PER_MESSAGE);
        let PeerLogComparison { committed, parted: has_diverged } =
            match self.contact.consensus.locate(position).await {
                Some(position) => {
                    self.compare_logs(member, position, first_sequence, peer_ledger_state).await?
                }
                None => PeerLogComparison::default(),
            };
        Ok(Response::new(GetVotesResponse {
            committed,
            parted: has_diverged,
            votes: votes.into_iter().map(encode_vote).collect(),
            acknowledgements: acknowledgements.iter().map(|signed| signed.bytes().to_vec()).collect(),
        }))
    }

    async fn get_statement(&self, request: Request<GetStatementRequest>) -> GrpcResult<GetStatementResponse> {
        let (_, _permit) = self.admit_member(&request)?;
        let GetStatementRequest { exchange, round } = request.into_inner();
        let exchange = wire_format::parse_exchange_id(&exchange)?;
        let malformed =
            || error::bad_field("round", "malformed", "the voting round number must be at least 1".into());
        let round = VotingRound::new(round).ok_or_else(malformed)?;
        let statement =
            self.contact.collector.statement(&exchange, round).await.map_err(|fault| match fault {
                signing::Error::Refused(refusal) => Status::failed_precondition(refusal.to_string()),
                signing::Error::Closed(reason) => error::unavailable(reason),
                other => error::internal(&other),
            })?;
        let evidence = self.contact.witness.evidence(&exchange).map_err(error::internal)?;
        Ok(Response::new(GetStatementResponse {
            statement: statement.bytes().to_vec(),
            evidence: evidence.into_iter().map(|command| Command::Party(command).to_bytes()).collect(),
        }))
    }

    /// Returns the caller's highest-numbered signed message that this server has seen.
    async fn get_newest(&self, request: Request<GetNewestRequest>) -> GrpcResult<GetNewestResponse> {
        let (member, _permit) = self.admit_member(&request)?;
        Ok(Response::new(GetNewestResponse {
            newest: self.contact.witness.newest(member).unwrap_or_default(),
        }))
    }

    async fn compare_entries(
        &self,
        request: Request<CompareEntriesRequest>,
    ) -> GrpcResult<CompareEntriesResponse> {
        let (member, _permit) = self.admit_member(&request)?;
        let peer_headers = request.into_inner().heads;
        check_count("heads", peer_headers.len(), MAX_HEADERS_PER_CALL)?;
        let peer_headers: Vec<Signed<EntryHeader>> = peer_headers
            .iter()
            .map(|bytes| Signed::parse(bytes))
            .collect::<Result<_, _>>()
            .map_err(|fault| error::bad_field("heads", "malformed", fault.to_string()))?;
        let header_lookup = self.heads.clone();
        let conflicting_headers =
            self.admission.run_for_member(member, move || header_lookup.compare(&peer_headers)).await?;
        let conflicting_headers = conflicting_headers.map_err(error::internal)?;
        let heads = conflicting_headers.iter().map(|header| header.bytes().to_vec()).collect();
        Ok(Response::new(CompareEntriesResponse { heads }))
    }

    /// Answers a stalled member's probe.
    async fn heal(&self, request: Request<HealRequest>) -> GrpcResult<HealResponse> {
        let _permit = self.admit_member(&request)?;
        let unhealthy = || Status::unavailable("this server has not passed a recent health check");
        self.stall_monitor.answer_probe().then(|| Response::new(HealResponse {})).ok_or_else(unhealthy)
    }

    /// Stores a member's bundle of quorum certificate and evidence, and returns this server's signature share for it.
    async fn hand_over(&self, request: Request<HandOverRequest>) -> GrpcResult<HandOverResponse> {
        let (member, _permit) = self.admit_member(&request)?;
        if let Some(reason) = self.contact.witness.cannot_sign_reason() {
            return Err(error::unavailable(reason));
        }
        let view = Arc::clone(&self.contact.view);
        let message = request.into_inner();
        let bundle = self.admission.run_for_member(member, move || parse_bundle(&view, message)).await??;
        let exchange = bundle.leaf().exchange;
        self.contact.witness.store_bundle(bundle).await.map_err(|fault| match fault {
            signing::Error::Closed(reason) => error::unavailable(reason),
            other => error::internal(&other),
        })?;
        let witness = self.contact.witness.clone();
        let share = self
            .admission
            .run_for_member(member, move || share_result(exchange, witness.share_for(&exchange)));
        Ok(Response::new(HandOverResponse { share: Some(share.await?) }))
    }

    async fn advance(&self, request: Request<AdvanceRequest>) -> GrpcResult<AdvanceResponse> {
        // Direct rounds have a limit of their own, so that they cannot crowd out this member's calls for the log.
        let member = self.gate.member(&request)?;
        let reply = Box::pin(self.contact.direct_rounds.answer(member, request.into_inner().request)).await;
        Ok(Response::new(AdvanceResponse { reply: reply.map_err(direct_call_error)?.to_bytes() }))
    }

    async fn list_unlogged_proofs(
        &self,
        request: Request<ListUnloggedProofsRequest>,
    ) -> GrpcResult<ListUnloggedProofsResponse> {
        let (member, _permit) = self.admit_member(&request)?;
        let from = wire_format::parse_exchange_id(&request.get_ref().from)?;
        let page = self.contact.direct_rounds.list_proofs(member, from).await.map_err(direct_call_error)?;
        Ok(Response::new(ListUnloggedProofsResponse {
            exchanges: page.ids.iter().flat_map(|id| *id.as_bytes()).collect(),
            next: page.next.map(|id| id.as_bytes().to_vec()).unwrap_or_default(),
        }))
    }

    type GetSharesStream = BoxStream<'static, Result<GetSharesResponse, Status>>;

    async fn get_shares(&self, request: Request<GetSharesRequest>) -> GrpcResult<Self::GetSharesStream> {
        let (member, permit) = self.admit_member(&request)?;
        // Stop waiting early enough for the response to reach the caller before its timeout.
        let timeout = caller_timeout(&request, MAX_SHARE_WAIT) * 9 / 10;
        let parent_spans = trace_spans::attached(request.metadata());
        let exchanges = request.into_inner().exchanges;
        check_count("exchanges", exchanges.len(), MAX_ITEMS_PER_MESSAGE)?;
        let exchanges: Vec<ExchangeId> =
            exchanges.iter().map(|id| ExchangeId::from_slice(id)).collect::<Option<_>>().ok_or_else(
                || error::bad_field("exchanges", "malformed", "an exchange ID must be 32 bytes long".into()),
            )?;
        let exchange_count = exchanges.len();
        let spans = trace_spans::under(
            &parent_spans,
            || debug_span!(target: TARGET, "share", exchanges = exchange_count),
        );
        let first_span = spans.first().cloned().unwrap_or_else(Span::none);
        let share_sources: FuturesUnordered<_> = exchanges
            .into_iter()
            .map(|id| {
                wait_for_share_source(self.contact.witness.clone(), id, timeout)
                    .instrument(first_span.in_scope(|| step!("votes")))
            })
            .collect();
        let (witness, admission) = (self.contact.witness.clone(), Arc::clone(&self.admission));
        let permit = Arc::new((permit, spans));
        // Exchanges that become ready together are signed as one chunk, on a thread of its own.
        let shares = share_sources.ready_chunks(MAX_SHARES_PER_CHUNK).map(move |chunk| {
            let (witness, admission, permit) = (witness.clone(), Arc::clone(&admission), Arc::clone(&permit));
            // Sign in a task, or a member that does not read its stream would keep its permits of the fair queue.
            let signing_task = tokio::spawn(async move {
                let _permit = permit;
                let sign = move || {
                    chunk.into_iter().map(|(id, source)| share_or_token(&witness, id, source)).collect()
                };
                admission.run_for_member(member, sign).await
            });
            async move { Ok(GetSharesResponse { shares: signing_task.await.map_err(error::internal)?? }) }
        });
        Ok(Response::new(shares.buffer_unordered(crate::host::cores::count()).boxed()))
    }
}

/// Votes fetched from members are processed like those that members push.
impl VoteReceiver for SigningHandle {
    fn hear_votes(&self, member: u16, votes: Vec<ReceivedVote>) {
        self.receive(member, votes);
    }

    fn hear_acknowledgements(&self, member: u16, acknowledgements: Vec<Signed<QuorumCertificateAck>>) {
        self.receive_acknowledgements(member, acknowledgements);
    }
}

/// Splits `sequences` into the entries in memory and those on disk, of which one response reads only a few.
fn split_by_location(sequences: Vec<u64>, is_in_memory: impl Fn(&u64) -> bool) -> (Vec<u64>, Vec<u64>) {
    let (in_memory, mut on_disk): (Vec<u64>, Vec<u64>) = sequences.into_iter().partition(is_in_memory);
    on_disk.truncate(MAX_ENTRIES_FROM_DISK);
    (in_memory, on_disk)
}

type VotesAndAcks = (Vec<ReceivedVote>, Vec<Signed<QuorumCertificateAck>>);

/// Collects the votes on these entries, and the acknowledgements of their leaves, until one response is full.
fn collect_votes(witness: &SigningHandle, sequences: Vec<u64>) -> Result<VotesAndAcks, signing::Error> {
    let (mut votes, mut acknowledgements) = VotesAndAcks::default();
    for sequence in sequences {
        votes.extend(witness.votes(sequence)?);
        acknowledgements.extend(witness.acknowledgements(sequence)?);
        if votes.len() >= MAX_ITEMS_PER_MESSAGE || acknowledgements.len() >= MAX_ITEMS_PER_MESSAGE {
            break;
        }
    }
    Ok((votes, acknowledgements))
}

/// What this node can return for an exchange.
enum ShareSource {
    /// The exchange's token, which may be returned whatever this node has promised.
    Token(Verdict, VerifiedThresholdSignature),
    /// A share, because the outcome in the local log has a quorum certificate.
    Certified(RecordedMailOutcome),
    /// Possibly a share, based on a quorum certificate that another member sent, or on this node's own.
    Bundle,
    /// Nothing became available before the timeout.
    Nothing,
}

/// Waits up to `timeout` until this node can return the exchange's token or a signature share.
async fn wait_for_share_source(
    witness: SigningHandle,
    id: ExchangeId,
    timeout: Duration,
) -> (ExchangeId, ShareSource) {
    if let Ok(Some((verdict, token))) = witness.token(&id) {
        return (id, ShareSource::Token(verdict, token));
    }
    // With another member's quorum certificate (a bundle), wait only briefly (`OWN_CERTIFICATE_TIMEOUT`) for a local
    // one: the local log may never get it, or may have an earlier round.
    let has_bundle = matches!(witness.has_bundle(&id), Ok(true));
    let timeout = if has_bundle { timeout.min(OWN_CERTIFICATE_TIMEOUT) } else { timeout };
    let certified_outcome = tokio::time::timeout(timeout, witness.certified(&id)).await;
    let source = match certified_outcome {
        _ if has_bundle => ShareSource::Bundle,
        Ok(Ok(certified_outcome)) => ShareSource::Certified(certified_outcome),
        _ => ShareSource::Nothing,
    };
    (id, source)
}

/// What this node gives a member that asks for its share.
#[cfg(test)]
pub(crate) async fn wait_for_share_or_token(witness: &SigningHandle, id: ExchangeId) -> ShareResult {
    let (id, source) = wait_for_share_source(witness.clone(), id, MAX_SHARE_WAIT).await;
    share_or_token(witness, id, source)
}

fn share_or_token(witness: &SigningHandle, id: ExchangeId, source: ShareSource) -> ShareResult {
    let empty_result = ShareResult { exchange: id.as_bytes().to_vec(), ..ShareResult::default() };
    match source {
        ShareSource::Token(verdict, token) => {
            ShareResult { token: token.to_bytes().to_vec(), verdict: verdict.code().into(), ..empty_result }
        }
        ShareSource::Certified(certified_outcome) => share_result(id, witness.share(&certified_outcome)),
        ShareSource::Bundle => share_result(id, witness.share_for(&id)),
        ShareSource::Nothing => empty_result,
    }
}

/// Encodes a signature share, or an empty result if signing has failed.
fn share_result(
    id: ExchangeId,
    signing_result: Result<(Verdict, SignatureShare), signing::Error>,
) -> ShareResult {
    let empty_result = ShareResult { exchange: id.as_bytes().to_vec(), ..ShareResult::default() };
    match signing_result {
        Ok((verdict, share)) => {
            ShareResult { share: share.to_bytes().to_vec(), verdict: verdict.code().into(), ..empty_result }
        }
        Err(problem) => {
            tracing::debug!(exchange = %id, %problem, "refusing to give another member this server's share of a \
                threshold signature");
            empty_result
        }
    }
}

fn direct_call_error(fault: CallError) -> Status {
    match fault {
        CallError::Overloaded => error::overloaded(&fault.to_string(), RETRY_DELAY),
        CallError::Malformed(_) => error::bad_field("request", "malformed", fault.to_string()),
        CallError::Invalid(_) => error::bad_field("request", "invalid", fault.to_string()),
        CallError::Witness(signing::Error::Ledger(store::Error::NoRoom { .. })) => error::disk_full(),
        CallError::Disabled
        | CallError::Stopped
        | CallError::Witness(signing::Error::Closed(_) | signing::Error::Refused(_)) => {
            error::unavailable(fault.to_string())
        }
        CallError::Witness(other) => error::internal(&other),
    }
}

fn malformed_history_error() -> Status {
    error::bad_field("history", "malformed", "a history digest must be 32 bytes long".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_on_disk_are_limited_per_response() {
        let (in_memory, on_disk) =
            split_by_location((0..MAX_ITEMS_PER_MESSAGE as u64).collect(), |sequence| *sequence >= 900);
        assert_eq!(in_memory, (900..MAX_ITEMS_PER_MESSAGE as u64).collect::<Vec<_>>());
        assert_eq!(on_disk, (0..MAX_ENTRIES_FROM_DISK as u64).collect::<Vec<_>>());
    }
}
