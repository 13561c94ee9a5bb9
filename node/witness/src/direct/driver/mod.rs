//! The driver: whom to call when, and with what. Only liveness depends on it.
//!
//! It keeps at most one call in flight to each member, its own included. It calls again as soon as the mail has reached
//! another [`Stage`], and otherwise every second, because a Byzantine driver can move the members on unseen.

mod replies;

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Span, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, NewRoundJustification};
use fairpost_proto::quorum::Quorum;
use fairpost_proto::threshold_signing::{SignatureShare, Token};
use fairpost_proto::vote::{QuorumCertificate, Vote};
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};

use super::call::Proposal;
use super::rules;
use super::storage::DirectStorage;
use crate::messages::advance::{AdvanceRequest, MailProgress, MemberStatus, ReceiptStatus};
use crate::signing::engine::{ClockReading, MemberIdentity, SignedMessageRebuilder};
use crate::signing::round_opening::CollectedPaxosPromises;

/// How long a request waits for the log before it gets a driver.
const START_DELAY: Duration = Duration::from_secs(5);
/// A receipt that is this close to its deadline gets a driver at once, so that all members record it in time.
const URGENT_RECEIPT_PERIOD: Span = Span::from_seconds(60);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const MAX_LIFETIME: Duration = Duration::from_secs(120);
/// How long the driver offers the proof to members that do not confirm it.
const DELIVERY_PERIOD: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DriverOutcome {
    /// A verified proof, of this epoch.
    Proof(Box<VerdictRecord>),
    /// The token is verified, and at least one honest member has erased the evidence.
    Erased(Verdict, Token),
}

/// One server's effort to get one mail's proof to all members.
pub struct Driver {
    exchange: ExchangeId,
    own_index: u16,
    epoch: u32,
    quorum: Quorum,
    ends_at: Instant,
    /// By index.
    members: Vec<MemberState>,
    /// One valid command for each verdict, which the calls carry.
    requests: BTreeMap<Verdict, ClientCommand>,
    /// Revocations for this server's own member to store: at most one from each member.
    new_revocations: VecDeque<(u16, Vec<u8>)>,
    is_quorum_ready: bool,
    /// The highest round's opening that its proposer has voted for.
    proposal: Option<Proposal>,
    certificate: Option<(QuorumCertificate, ClientCommand)>,
    /// Those of `certificate`, by member.
    acknowledgements: BTreeMap<u16, Signed<QuorumCertificateAck>>,
    token: Option<(Verdict, Token)>,
}

#[derive(Clone)]
struct MemberState {
    /// `None` while a call is in flight.
    next_call_at: Option<Instant>,
    /// The stage at the last call, unless that has failed.
    last_stage: Option<Stage>,
    status: MemberStatus,
    receipt: ReceiptStatus,
    /// From its last reply, and unverified.
    evidence: Vec<ClientCommand>,
    statement: Option<Signed<RoundChangeStatement>>,
    vote: Option<Signed<Vote>>,
    share: Option<(Verdict, SignatureShare)>,
    has_sent_invalid_share: bool,
}

impl MemberState {
    const fn is_settled(&self) -> bool {
        matches!(self.status, MemberStatus::Settled | MemberStatus::Erased)
    }
}

/// What is worth a call at once. No member can change it at will, and so make the driver flood the others.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Stage {
    request_count: usize,
    is_quorum_ready: bool,
    /// The rounds that `f + 1` members and a quorum have reached.
    reached_rounds: [Option<VotingRound>; 2],
    /// The round that can be opened, and its number of statements.
    complete_round: Option<(VotingRound, usize)>,
    proposed_round: Option<VotingRound>,
    certified_round: Option<VotingRound>,
    is_acknowledged: bool,
    has_token: bool,
}

impl Driver {
    /// How long after its admission, when the clock read `clock`, a request without a token gets a driver.
    pub fn start_delay(request: &ClientCommand, clock: Timestamp) -> Duration {
        let is_due = |nro: Signed<Nro>| clock.plus(URGENT_RECEIPT_PERIOD) >= nro.payload().terms.expires;
        let is_urgent = request.verdict == Verdict::Released && Signed::parse(&request.nro).is_ok_and(is_due);
        if is_urgent { Duration::ZERO } else { START_DELAY }
    }

    /// Without a [request](Self::add_request), the driver goes by what the members have stored.
    pub fn new(member: &MemberIdentity, exchange: ExchangeId, now: Instant) -> Self {
        let member_state = MemberState {
            next_call_at: Some(now),
            last_stage: None,
            status: MemberStatus::NotReady,
            receipt: ReceiptStatus::Absent,
            evidence: Vec::new(),
            statement: None,
            vote: None,
            share: None,
            has_sent_invalid_share: false,
        };
        let quorum = member.view.quorum();
        Self {
            exchange,
            own_index: member.index,
            epoch: member.view.epoch(),
            quorum,
            ends_at: now + MAX_LIFETIME,
            members: vec![member_state; quorum.n()],
            requests: BTreeMap::new(),
            new_revocations: VecDeque::new(),
            is_quorum_ready: false,
            proposal: None,
            certificate: None,
            acknowledgements: BTreeMap::new(),
            token: None,
        }
    }

    /// Adds a client's request for this mail, which the server has verified.
    pub fn add_request(&mut self, request: ClientCommand) {
        let expiry = ClientCommand { verdict: Verdict::Expired, nro: request.nro.clone(), evidence: None };
        self.requests.entry(Verdict::Expired).or_insert(expiry);
        self.requests.insert(request.verdict, request);
    }

    /// The calls to make now. Each must end in [`Self::on_reply`] or [`Self::on_failure`].
    pub fn calls<F: DirectStorage>(
        &mut self,
        stored_state: &SignedMessageRebuilder<F>,
        now: ClockReading,
    ) -> Result<Vec<(u16, AdvanceRequest)>, F::Error> {
        let (stage, mut calls) = (self.stage(), Vec::new());
        for (index, member) in (0..).zip(&self.members).filter(|_| !self.is_finished(now.instant)) {
            let has_news = member.last_stage.is_some_and(|last_stage| last_stage != stage);
            if !member.is_settled() && member.next_call_at.is_some_and(|time| has_news || time <= now.instant)
            {
                let mut progress = self.progress();
                if let Some(opening) = self.opening_for(index, stored_state, now.clock)? {
                    progress.opening = Some(opening);
                }
                let proposed_command = self.proposal.as_ref().map(Proposal::command);
                progress.revocation =
                    stored_state.revocation_against(proposed_command.iter().chain(&member.evidence))?;
                let (exchange, is_quorum_ready) = (self.exchange, self.is_quorum_ready);
                calls.push((index, AdvanceRequest { exchange, progress, is_quorum_ready }));
            }
        }
        for (index, request) in &mut calls {
            if *index == self.own_index
                && let Some((_, revocation)) = self.new_revocations.pop_front()
            {
                request.progress.revocation = Some(revocation);
            }
            if let Some(member) = self.members.get_mut(usize::from(*index)) {
                (member.next_call_at, member.last_stage) = (None, Some(stage));
            }
        }
        Ok(calls)
    }

    /// Reports that a call has failed or timed out.
    pub fn on_failure(&mut self, index: u16, now: Instant) {
        if let Some(member) = self.members.get_mut(usize::from(index)) {
            (member.next_call_at, member.last_stage) = (Some(now + POLL_INTERVAL), None);
            if member.status == MemberStatus::Ready {
                member.status = MemberStatus::NotReady;
            }
        }
    }

    /// When to ask for [calls](Self::calls) again, unless a call ends or a request is added before.
    pub fn next_wakeup(&self) -> Instant {
        let unsettled_members = self.members.iter().filter(|member| !member.is_settled());
        unsettled_members.filter_map(|member| member.next_call_at).fold(self.ends_at, Instant::min)
    }

    /// The verdict. The driver then goes on for a moment, to deliver it.
    pub fn outcome(&self) -> Option<DriverOutcome> {
        let (verdict, token) = self.token?;
        let Some((certificate, command)) = self.certificate.as_ref().filter(|_| self.has_proof()) else {
            let erasures = self.members.iter().filter(|member| member.status == MemberStatus::Erased);
            return (erasures.count() > self.quorum.f()).then_some(DriverOutcome::Erased(verdict, token));
        };
        Some(DriverOutcome::Proof(Box::new(VerdictRecord {
            epoch: self.epoch,
            leaf: *certificate.leaf(),
            nro: Some(command.nro.clone()),
            evidence: command.evidence.clone(),
            dropped: None,
            certificate: Some(certificate.to_bytes()),
            token: token.to_bytes(),
        })))
    }

    pub fn is_finished(&self, now: Instant) -> bool {
        now >= self.ends_at || self.members.iter().all(MemberState::is_settled)
    }

    /// Whether the driver asks for statements, or knows that an honest member has given one. From then on the server
    /// submits the request to the log no more.
    pub fn has_begun(&self) -> bool {
        self.is_quorum_ready || self.reached_by(self.quorum.f() + 1).is_some()
    }

    /// Whether the server may pass on that a receipt was too late: a quorum is past the deadline or has the receipt,
    /// and at most `f` members have it.
    pub fn is_receipt_too_late(&self) -> bool {
        let count = |status| self.members.iter().filter(|member| member.receipt == status).count();
        let recorded = count(ReceiptStatus::Recorded);
        recorded <= self.quorum.f() && recorded + count(ReceiptStatus::TooLate) >= self.quorum.q()
    }

    /// Whether this server's own member says that an earlier epoch has decided the mail.
    pub fn is_in_own_history(&self) -> bool {
        let own_member = self.members.get(usize::from(self.own_index));
        own_member.is_some_and(|member| member.status == MemberStatus::EarlierEpoch)
    }

    fn has_proof(&self) -> bool {
        let certified_verdict = self.certificate.as_ref().map(|(certificate, _)| certificate.leaf().verdict);
        self.token.is_some_and(|(verdict, _)| certified_verdict == Some(verdict))
    }

    fn statements(&self) -> impl Iterator<Item = (u16, &Signed<RoundChangeStatement>)> {
        (0..).zip(&self.members).filter_map(|(index, member)| Some((index, member.statement.as_ref()?)))
    }

    fn reached_by(&self, count: usize) -> Option<VotingRound> {
        rules::reached_by(self.statements().map(|(_, statement)| statement.payload().round), count)
    }

    fn stage(&self) -> Stage {
        let quorum_round = self.reached_by(self.quorum.q());
        let statements =
            self.statements().filter(|(_, statement)| Some(statement.payload().round) == quorum_round);
        let statement_count = Some(statements.count()).filter(|count| *count >= self.quorum.q());
        Stage {
            request_count: self.requests.len(),
            is_quorum_ready: self.is_quorum_ready,
            reached_rounds: [self.reached_by(self.quorum.f() + 1), quorum_round],
            complete_round: quorum_round.zip(statement_count),
            proposed_round: self.proposal.as_ref().map(|proposal| proposal.leaf.round),
            certified_round: self.certificate.as_ref().map(|(certificate, _)| certificate.leaf().round),
            is_acknowledged: self.acknowledgements.len() >= self.quorum.q(),
            has_token: self.token.is_some(),
        }
    }

    fn progress(&self) -> MailProgress {
        let (certificate, certified_command) = self.certificate.clone().unzip();
        let token = self.token.map(|(verdict, token)| (verdict, token.to_bytes()));
        let mut progress = MailProgress { certificate, token, ..MailProgress::default() };
        if !self.has_proof() {
            let stage = self.stage();
            let proposal = self.proposal.as_ref().filter(|_| stage.proposed_round > stage.certified_round);
            progress.evidence = self.requests.values().cloned().collect();
            progress.statements = self.statements().map(|(_, statement)| statement.clone()).collect();
            progress.opening = proposal.map(|proposal| proposal.opening.clone());
            progress.votes = self.members.iter().filter_map(|member| member.vote.clone()).collect();
            progress.acknowledgements = self.acknowledgements.values().cloned().collect();
        }
        let certified_command = certified_command.filter(|command| !progress.evidence.contains(command));
        progress.evidence.extend(certified_command);
        progress
    }

    /// An opening for the member with this index, if it is the proposer of a round that has its statements but no leaf
    /// yet.
    fn opening_for<F: DirectStorage>(
        &self,
        index: u16,
        stored_state: &SignedMessageRebuilder<F>,
        clock: Timestamp,
    ) -> Result<Option<NewRoundJustification>, F::Error> {
        let Stage { complete_round: Some((round, _)), proposed_round, certified_round, .. } = self.stage()
        else {
            return Ok(None);
        };
        let is_needed = Some(round) > proposed_round.max(certified_round)
            && !self.has_proof()
            && rules::proposer(&self.exchange, round, self.quorum.n()) == index;
        let Some(last_round) = VotingRound::new(round.get() - 1).filter(|_| is_needed) else {
            return Ok(None);
        };
        let statements = self.statements().filter(|(_, statement)| statement.payload().round == round);
        let mut promises = CollectedPaxosPromises {
            statements: statements.map(|(index, statement)| (index, statement.clone())).collect(),
            evidence: Vec::new(),
        };
        for command in self.requests.values().chain(self.members.iter().flat_map(|member| &member.evidence)) {
            if !promises.evidence.contains(command) {
                promises.evidence.push(command.clone());
            }
        }
        let view = &stored_state.member.view;
        let propose = |promises: &CollectedPaxosPromises| -> Result<Option<Proposal>, F::Error> {
            let opening = stored_state.next_round_opening(self.exchange, last_round, promises, clock)?;
            // An opening that needs an entry's time is invalid here. The next round will have later clocks.
            Ok(opening.and_then(|(opening, _)| Proposal::derive(view, &self.exchange, &opening).ok()))
        };
        let mut proposal = propose(&promises)?;
        if let Some(hasty_expiry) = proposal.take_if(|proposal| proposal.is_hasty_expiry)
            && let Ok(nro) = Signed::<Nro>::parse(&hasty_expiry.opening.nro)
        {
            promises
                .statements
                .retain(|_, statement| statement.payload().clock >= nro.payload().terms.expires);
            proposal = propose(&promises)?;
        }
        Ok(proposal.map(|proposal| proposal.opening))
    }
}
