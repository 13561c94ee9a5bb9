//! The service for other members: forwarded commands, votes, shares.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use fairpost_api::tls::{ConcurrencyLimit, ConcurrencyPermit};
use fairpost_api::v1::peer_server::Peer;
use fairpost_api::v1::{
    CastVotesRequest, CastVotesResponse, CompareEntriesRequest, CompareEntriesResponse, ForwardRequest,
    ForwardResponse, GetNewestRequest, GetNewestResponse, GetSharesRequest, GetSharesResponse,
    GetStatementRequest, GetStatementResponse, GetVotesRequest, GetVotesResponse, HandOverRequest,
    HandOverResponse, HealRequest, HealResponse, ShareResult, SuspectRequest, SuspectResponse,
};
use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Digest, ExchangeId, Verdict};
use fairpost_proto::log_entry::{self, Command, EntryHeader, NewRoundJustification};
use fairpost_proto::threshold_signing::SignatureShare;
use fairpost_proto::voting_round::QuorumCertificateAck;
use futures::stream::{BoxStream, FuturesUnordered, StreamExt as _};
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};
use tracing::{Instrument as _, Span, debug_span};

use super::admission::Admission;
use super::auth::Authenticator;
use super::coordinator::RequestCoordinator;
use super::error::{self, GrpcResult};
use super::mail_requests::limit;
use crate::consensus::{MAX_SUSPICIONS, PeerLogComparison, PeerLogPosition, sequencer};
use crate::host::shutdown::halted;
use crate::host::trace_spans::{self, TARGET, step};
use crate::ledger::{EpochResponsibleForMail, RecordedMailOutcome, voting_round};
use crate::members::wire_format::{
    self, HEADS, OLD, acknowledgement, ballot_vote, bounded, received, received_bundle,
};
use crate::members::{LogResetStatus, VoteReceiver};
use crate::messages::ReceivedVote;
use crate::messages::quorum_certificate::OWN;
use crate::recovery::log_fork::equivocation::LogHeaderLookup;
use crate::recovery::raft_log_reset;
use crate::signing::{self, SigningHandle};
use crate::store::{self, VerifiedThresholdSignature};

/// The most items in one request.
const MOST: usize = 1024;
/// The most shares that are signed one after the other, and sent in one message.
const SIGNED_TOGETHER: usize = 32;
/// How many calls of one member may be under way.
const CALLS: usize = 256;
/// The retry delay for a member with too many concurrent calls.
const RETRY: Duration = Duration::from_millis(50);
/// How long a share may be waited for.
const LONGEST_WAIT: Duration = Duration::from_secs(5);

pub struct PeerService {
    pub gate: Authenticator,
    /// Queues members fairly for signing shares and other slow work.
    pub admission: Arc<Admission>,
    pub contact: RequestCoordinator,
    pub heads: LogHeaderLookup,
    pub healing: raft_log_reset::LogResetHandle,
    pub calls: Arc<ConcurrencyLimit<u16>>,
    /// Open streams end when this becomes true.
    pub halted: watch::Receiver<bool>,
}

impl PeerService {
    /// Creates the per-member concurrency limit for calls.
    pub fn places() -> Arc<ConcurrencyLimit<u16>> {
        ConcurrencyLimit::new(CALLS, usize::MAX)
    }

    /// Rejects invalid justifications for new rounds, because whoever orders one is blamed for it. Parties' commands
    /// carry the parties' signatures, and are decided at their position in the log.
    async fn check(&self, member: u16, commands: &[Command]) -> Result<(), Status> {
        let openings = commands.iter().filter_map(|command| match command {
            Command::Round(opening) => Some(opening.clone()),
            _ => None,
        });
        let openings: Vec<NewRoundJustification> = openings.collect();
        if openings.is_empty() {
            return Ok(());
        }
        let view = Arc::clone(&self.contact.view);
        let checked = self.admission.share(member, move || {
            openings.iter().try_for_each(|opening| voting_round::check(&view, opening))
        });
        checked.await?.map_err(|fault| error::bad_field("commands", "invalid", fault.to_string()))
    }

    /// Compares this node's log with a peer's, which ends at `position` and lacks the entry with the sequence
    /// `lacking`, if any. The peer's log counts as committed up to there only if the ledger, at that point, had the
    /// last entry and the history digest in `stood`.
    async fn compare(
        &self,
        member: u16,
        position: PeerLogPosition,
        lacking: Option<u64>,
        stood: Option<(u64, Digest)>,
    ) -> Result<PeerLogComparison, Status> {
        let ledger = self.contact.ledger.clone();
        // Whoever names an entry needs a few bytes, and that may have megabytes.
        let compared = self.admission.share(member, move || {
            let block = lacking.map(|sequence| ledger.block(sequence)).transpose()?.flatten();
            let compared = position.compare(block.map(|block| block.index));
            let committed = match (position.applied(), stood) {
                (Some(index), Some((last, history))) if compared.committed => {
                    ledger.had(index, last, &history)?
                }
                _ => false,
            };
            Ok::<_, store::Error>(PeerLogComparison { committed, ..compared })
        });
        compared.await?.map_err(error::internal)
    }

    fn caller<T>(&self, request: &Request<T>) -> Result<(u16, ConcurrencyPermit<u16>), Status> {
        let member = self.gate.member(request)?;
        let place = self.calls.take(member);
        let place =
            place.ok_or_else(|| error::overloaded("too many concurrent calls from this member", RETRY))?;
        Ok((member, place))
    }
}

#[fairpost_macros::grpc_service]
impl Peer for PeerService {
    async fn forward(&self, request: Request<ForwardRequest>) -> GrpcResult<ForwardResponse> {
        let (member, _place) = self.caller(&request)?;
        self.contact.space.check()?;
        let parents = trace_spans::attached(request.metadata());
        let commands = request.into_inner().commands;
        bounded("commands", commands.len(), log_entry::MAX_COMMANDS)?;
        // What came goes as it is read: commands may wait for long.
        let commands: Vec<Command> = commands
            .into_iter()
            .map(|command| Command::parse(&command))
            .collect::<Result<_, _>>()
            .map_err(|fault| error::bad_field("commands", "malformed", fault.to_string()))?;
        // Whoever was away while this epoch ended may not know that yet, and is not to vote for what the next one
        // decides.
        let tenure = self.contact.ledger.tenure();
        let of_next = |command: &Command| matches!(command, Command::Party(demand) if tenure.owner_of(&demand.nro) == EpochResponsibleForMail::Next);
        if tenure.ends().is_some() && commands.iter().any(of_next) {
            return Err(error::unavailable(
                "a reconfiguration has moved this mail to the cluster's new members, so the old ones cannot decide \
                 its outcome",
            ));
        }
        let unordered = |fault: sequencer::Error| error::unavailable(fault.to_string());
        let room = self.contact.sequencer.room(member, &commands).map_err(unordered)?;
        self.check(member, &commands).await?;
        let spans = trace_spans::under(
            &parents,
            || debug_span!(target: TARGET, "forward", commands = commands.len()),
        );
        let first = spans.first().cloned().unwrap_or_else(Span::none);
        let ordered = self.contact.sequencer.order_in(room, commands).instrument(first).await;
        Ok(Response::new(ForwardResponse { results: ordered.map_err(unordered)? }))
    }

    async fn suspect(&self, request: Request<SuspectRequest>) -> GrpcResult<SuspectResponse> {
        let (member, _place) = self.caller(&request)?;
        let SuspectRequest { suspicions, command } = request.into_inner();
        bounded("suspicions", suspicions.len(), MAX_SUSPICIONS)?;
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
            let (command, effect) = self.admission.share(member, verify).await??;
            self.contact.trials.asked(&self.contact, member, command, effect);
        }
        Ok(Response::new(SuspectResponse {}))
    }

    async fn cast_votes(
        &self,
        request: Request<Streaming<CastVotesRequest>>,
    ) -> GrpcResult<CastVotesResponse> {
        let (member, _place) = self.caller(&request)?;
        let mut stop = self.halted.clone();
        let mut messages = pin!(request.into_inner().take_until(halted(&mut stop)));
        while let Some(message) = messages.next().await {
            let CastVotesRequest { votes, acknowledgements } = message?;
            bounded("votes", votes.len(), MOST)?;
            bounded("acknowledgements", acknowledgements.len(), MOST)?;
            let votes = votes.into_iter().map(received).collect::<Result<_, _>>()?;
            let acknowledgements =
                acknowledgements.iter().map(|bytes| acknowledgement(bytes)).collect::<Result<_, _>>()?;
            self.contact.witness.ingest(member, votes, acknowledgements).await;
        }
        Ok(Response::new(CastVotesResponse {}))
    }

    async fn get_votes(&self, request: Request<GetVotesRequest>) -> GrpcResult<GetVotesResponse> {
        let (member, _place) = self.caller(&request)?;
        let GetVotesRequest { sequences, position, last, history } = request.into_inner();
        bounded("sequences", sequences.len(), MOST)?;
        let stood = match history.as_slice() {
            [] => None,
            history => Some((last, Digest::from_slice(history).ok_or_else(no_history)?)),
        };
        let first = sequences.first().copied();
        let (held, old) = apart(sequences, |sequence| self.contact.witness.is_held(*sequence));
        let told = tell(&self.contact.witness, held);
        let (mut votes, mut acknowledgements) = told.map_err(error::internal)?;
        if !old.is_empty() {
            let witness = self.contact.witness.clone();
            let told = self.admission.share(member, move || tell(&witness, old)).await?;
            let (more, acknowledged) = told.map_err(error::internal)?;
            votes.extend(more);
            acknowledgements.extend(acknowledged);
        }
        votes.truncate(MOST);
        acknowledgements.truncate(MOST);
        let PeerLogComparison { committed, parted } = match self.contact.consensus.locate(position).await {
            Some(position) => self.compare(member, position, first, stood).await?,
            None => PeerLogComparison::default(),
        };
        Ok(Response::new(GetVotesResponse {
            committed,
            parted,
            votes: votes.into_iter().map(ballot_vote).collect(),
            acknowledgements: acknowledgements.iter().map(|signed| signed.bytes().to_vec()).collect(),
        }))
    }

    async fn get_statement(&self, request: Request<GetStatementRequest>) -> GrpcResult<GetStatementResponse> {
        let (_, _place) = self.caller(&request)?;
        let GetStatementRequest { exchange, round } = request.into_inner();
        let exchange = wire_format::exchange(&exchange)?;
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
            evidence: evidence.into_iter().map(|demand| Command::Party(demand).to_bytes()).collect(),
        }))
    }

    async fn get_newest(&self, request: Request<GetNewestRequest>) -> GrpcResult<GetNewestResponse> {
        let (member, _place) = self.caller(&request)?;
        Ok(Response::new(GetNewestResponse {
            newest: self.contact.witness.newest(member).unwrap_or_default(),
        }))
    }

    async fn compare_entries(
        &self,
        request: Request<CompareEntriesRequest>,
    ) -> GrpcResult<CompareEntriesResponse> {
        let (member, _place) = self.caller(&request)?;
        let heads = request.into_inner().heads;
        bounded("heads", heads.len(), HEADS)?;
        let heads: Vec<Signed<EntryHeader>> = heads
            .iter()
            .map(|bytes| Signed::parse(bytes))
            .collect::<Result<_, _>>()
            .map_err(|fault| error::bad_field("heads", "malformed", fault.to_string()))?;
        let own = self.heads.clone();
        let others = self.admission.share(member, move || own.compare(&heads)).await?;
        let others = others.map_err(error::internal)?;
        let heads = others.iter().map(|head| head.bytes().to_vec()).collect();
        Ok(Response::new(CompareEntriesResponse { heads }))
    }

    async fn heal(&self, request: Request<HealRequest>) -> GrpcResult<HealResponse> {
        let (member, _place) = self.caller(&request)?;
        let HealRequest { era, call, start } = request.into_inner();
        let told = self.healing.answer(member, LogResetStatus { era, call, start }).await;
        let unhealthy = || {
            Status::unavailable(
                "this server has not passed a recent health check, so it does not take part in the vote on resetting \
                 the Raft log",
            )
        };
        let LogResetStatus { era, call, start } = told.map_err(error::internal)?.ok_or_else(unhealthy)?;
        Ok(Response::new(HealResponse { era, call, start }))
    }

    async fn hand_over(&self, request: Request<HandOverRequest>) -> GrpcResult<HandOverResponse> {
        let (member, _place) = self.caller(&request)?;
        if let Some(reason) = self.contact.witness.closed_because() {
            return Err(error::unavailable(reason));
        }
        let (view, message) = (Arc::clone(&self.contact.view), request.into_inner());
        let handed = self.admission.share(member, move || received_bundle(&view, message)).await??;
        let exchange = handed.leaf().exchange;
        self.contact.witness.take_over(handed).await.map_err(|fault| match fault {
            signing::Error::Closed(reason) => error::unavailable(reason),
            other => error::internal(&other),
        })?;
        let witness = self.contact.witness.clone();
        let given =
            self.admission.share(member, move || share_result(exchange, witness.share_for(&exchange)));
        Ok(Response::new(HandOverResponse { share: Some(given.await?) }))
    }

    type GetSharesStream = BoxStream<'static, Result<GetSharesResponse, Status>>;

    async fn get_shares(&self, request: Request<GetSharesRequest>) -> GrpcResult<Self::GetSharesStream> {
        let (member, place) = self.caller(&request)?;
        // An answer must be on its way before the caller gives up.
        let wait = limit(&request, LONGEST_WAIT) * 9 / 10;
        let parents = trace_spans::attached(request.metadata());
        let exchanges = request.into_inner().exchanges;
        bounded("exchanges", exchanges.len(), MOST)?;
        let exchanges: Vec<ExchangeId> =
            exchanges.iter().map(|id| ExchangeId::from_slice(id)).collect::<Option<_>>().ok_or_else(
                || error::bad_field("exchanges", "malformed", "an exchange ID must be 32 bytes long".into()),
            )?;
        let asked = exchanges.len();
        let spans = trace_spans::under(&parents, || debug_span!(target: TARGET, "share", exchanges = asked));
        let first = spans.first().cloned().unwrap_or_else(Span::none);
        let decided: FuturesUnordered<_> = exchanges
            .into_iter()
            .map(|id| {
                ready(self.contact.witness.clone(), id, wait).instrument(first.in_scope(|| step!("votes")))
            })
            .collect();
        let (witness, admission) = (self.contact.witness.clone(), Arc::clone(&self.admission));
        let place = Arc::new((place, spans));
        // Those that are ready together are signed together, each chunk on a thread of its own.
        let shares = decided.ready_chunks(SIGNED_TOGETHER).map(move |all| {
            let (witness, admission, place) = (witness.clone(), Arc::clone(&admission), Arc::clone(&place));
            // In a task, or a member that does not read its stream would keep the turns that it was granted.
            let signed = tokio::spawn(async move {
                let _place = place;
                let sign = move || all.into_iter().map(|(id, ready)| give(&witness, id, ready)).collect();
                admission.share(member, sign).await
            });
            async move { Ok(GetSharesResponse { shares: signed.await.map_err(error::internal)?? }) }
        });
        Ok(Response::new(shares.buffer_unordered(crate::host::cores::count()).boxed()))
    }
}

/// What members answer comes in like what they send by themselves.
impl VoteReceiver for SigningHandle {
    fn hear_votes(&self, member: u16, votes: Vec<ReceivedVote>) {
        self.receive(member, votes);
    }

    fn hear_acknowledgements(&self, member: u16, acknowledgements: Vec<Signed<QuorumCertificateAck>>) {
        self.receive_acknowledgements(member, acknowledgements);
    }
}

/// The entries that are in memory, and of the others as many as are read for one answer.
fn apart(sequences: Vec<u64>, held: impl Fn(&u64) -> bool) -> (Vec<u64>, Vec<u64>) {
    let (held, mut old): (Vec<u64>, Vec<u64>) = sequences.into_iter().partition(held);
    old.truncate(OLD);
    (held, old)
}

type VotesAndAcks = (Vec<ReceivedVote>, Vec<Signed<QuorumCertificateAck>>);

/// The votes on these entries, and the acknowledgements of their leaves, until it is enough for one answer.
fn tell(witness: &SigningHandle, sequences: Vec<u64>) -> Result<VotesAndAcks, signing::Error> {
    let (mut votes, mut acknowledgements) = VotesAndAcks::default();
    for sequence in sequences {
        votes.extend(witness.votes(sequence)?);
        acknowledgements.extend(witness.acknowledgements(sequence)?);
        if votes.len() >= MOST || acknowledgements.len() >= MOST {
            break;
        }
    }
    Ok((votes, acknowledgements))
}

/// What this node can return for an exchange.
enum Ready {
    /// Its token, whatever this node has promised.
    Decided(Verdict, VerifiedThresholdSignature),
    /// A share: it is certified.
    Certified(RecordedMailOutcome),
    /// Possibly a share, based on a quorum certificate that another member sent, or on this node's own.
    Handed,
    /// Nothing became available before the timeout.
    Nothing,
}

/// The exchange's token, or how it stands once it is certified, if that is in time.
async fn ready(witness: SigningHandle, id: ExchangeId, wait: Duration) -> (ExchangeId, Ready) {
    if let Ok(Some((verdict, token))) = witness.token(&id) {
        return (id, Ready::Decided(verdict, token));
    }
    // What was handed over need not wait for long: the own log may never have it. And it may be of a later round than
    // what stands there.
    let was_handed = matches!(witness.has_bundle(&id), Ok(true));
    let wait = if was_handed { wait.min(OWN) } else { wait };
    let certified = tokio::time::timeout(wait, witness.certified(&id)).await;
    let ready = match certified {
        _ if was_handed => Ready::Handed,
        Ok(Ok(certified)) => Ready::Certified(certified),
        _ => Ready::Nothing,
    };
    (id, ready)
}

/// What this node gives a member that asks for its share.
#[cfg(test)]
pub(crate) async fn given(witness: &SigningHandle, id: ExchangeId) -> ShareResult {
    let (id, ready) = ready(witness.clone(), id, LONGEST_WAIT).await;
    give(witness, id, ready)
}

fn give(witness: &SigningHandle, id: ExchangeId, ready: Ready) -> ShareResult {
    let none = ShareResult { exchange: id.as_bytes().to_vec(), ..ShareResult::default() };
    match ready {
        Ready::Decided(verdict, token) => {
            ShareResult { token: token.to_bytes().to_vec(), verdict: verdict.code().into(), ..none }
        }
        Ready::Certified(certified) => share_result(id, witness.share(&certified)),
        Ready::Handed => share_result(id, witness.share_for(&id)),
        Ready::Nothing => none,
    }
}

/// A share as it goes over the wire, or that there is none.
fn share_result(id: ExchangeId, given: Result<(Verdict, SignatureShare), signing::Error>) -> ShareResult {
    let none = ShareResult { exchange: id.as_bytes().to_vec(), ..ShareResult::default() };
    match given {
        Ok((verdict, share)) => {
            ShareResult { share: share.to_bytes().to_vec(), verdict: verdict.code().into(), ..none }
        }
        Err(problem) => {
            tracing::debug!(exchange = %id, %problem, "refusing to give another member this server's share of a \
                threshold signature");
            none
        }
    }
}

fn no_history() -> Status {
    error::bad_field("history", "malformed", "a history digest must be 32 bytes long".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_old_entries_are_read_for_one_answer_and_none_that_are_in_memory() {
        let (held, old) = apart((0..MOST as u64).collect(), |sequence| *sequence >= 900);
        assert_eq!(held, (900..MOST as u64).collect::<Vec<_>>());
        assert_eq!(old, (0..OLD as u64).collect::<Vec<_>>());
    }
}
