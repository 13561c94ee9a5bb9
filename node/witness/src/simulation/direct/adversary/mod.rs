//! The Byzantine members in direct rounds: as drivers and proposers here, and in their [`replies`]. They share their
//! keys, and all that they have seen.

mod replies;

use std::collections::BTreeMap;

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::{Leaf, VotingRound};
use fairpost_proto::ids::{Digest, ExchangeId, KeyId, Timestamp, Verdict};
use fairpost_proto::log_entry::{ClientCommand, NewRoundJustification};
use fairpost_proto::merkle;
use fairpost_proto::threshold_signing::{Message, combine};
use fairpost_proto::vote::{QuorumCertificate, Vote};
use fairpost_proto::voting_round::{QuorumCertificateAck, RoundChangeStatement};
use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};

use super::drivers::Event;
use super::request;
use crate::direct::rules::{self, first_round};
use crate::messages::advance::{AdvanceReply, AdvanceRequest, MailProgress};
use crate::records::find_leaf_evidence;
use crate::signing::engine::Storage as _;
use crate::signing::round_opening::{CollectedPaxosPromises, assemble};
use crate::simulation::{BYZANTINE, Run};

/// An effect of the adversary's actions, which the report counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::simulation) enum Effect {
    /// An honest member has promised a round on a Byzantine call.
    RoundInflated,
    /// That promise has put the member ahead of all other honest ones.
    MemberStaggered,
    /// An honest proposer has picked a Byzantine opening.
    ProposerPreempted,
    /// Honest members have voted for two leaves of one round.
    VotesSplit,
    PostdatedLeafRefused,
    CertificateHidden,
    /// A Byzantine statement has reported a hidden certificate to an honest driver.
    HiddenCertificateStated,
    TokenHidden,
    TokenShownAlone,
    /// A revocation that one member had has reached another through a driver.
    RevocationSpread,
    ReplyRejected,
    InvalidShareSent,
    LogVote,
    LogPromise,
    LogCertificate,
    LogTruncated,
}

/// How far the adversary takes a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::simulation) enum Milestone {
    Statements,
    Certificate,
    Token,
}

#[derive(Clone, Default)]
struct Tactics {
    /// The members that the adversary calls, each from this time on.
    victims: Vec<(usize, u64)>,
    /// The probabilities of opening a round, showing a certificate, showing a token, and replying at all.
    probabilities: [f64; 4],
    inflates_rounds: bool,
    /// Whether it shows each member another opening.
    equivocates: bool,
    /// Whether it shows each member all its evidence, and not just one item.
    shares_evidence: bool,
}

#[derive(Default)]
pub(super) struct MailKnowledge {
    tactics: Tactics,
    evidence: Vec<ClientCommand>,
    /// The honest members' statements, by round and member.
    statements: BTreeMap<VotingRound, BTreeMap<u16, Signed<RoundChangeStatement>>>,
    /// The leaves of the adversary's openings.
    leaves: Vec<Leaf>,
    /// By ballot.
    votes: BTreeMap<Digest, BTreeMap<KeyId, Signed<Vote>>>,
    /// The certificates that the adversary has assembled.
    certificates: Vec<QuorumCertificate>,
    /// By the leaf's hash.
    acknowledgements: BTreeMap<Digest, BTreeMap<KeyId, Signed<QuorumCertificateAck>>>,
}

impl Run<'_> {
    fn knowledge(&mut self, exchange: ExchangeId) -> &mut MailKnowledge {
        self.direct.knowledge.entry(exchange).or_default()
    }

    /// Gives the adversary the parties' evidence, and lets it draw how it attacks this mail.
    pub(in crate::simulation) fn choose_tactics(
        &mut self,
        exchange: ExchangeId,
        evidence: Vec<ClientCommand>,
    ) {
        let mut victims = self.honest();
        victims.shuffle(&mut self.random);
        victims.truncate(victims.len() - usize::from(self.random.random_bool(0.6)));
        let head_start = *[0, 0, 1_500, 40_000].choose(&mut self.random).unwrap();
        let start_times = std::iter::once(self.clock).chain(std::iter::repeat(self.clock + head_start));
        let tactics = Tactics {
            victims: victims.into_iter().zip(start_times).collect(),
            probabilities: [[0.0, 0.5, 1.0], [0.0, 0.0, 0.2], [0.0, 0.5, 1.0], [0.0, 0.5, 1.0]]
                .map(|choices| *choices.choose(&mut self.random).unwrap()),
            inflates_rounds: self.random.random(),
            equivocates: self.random.random_bool(0.7),
            shares_evidence: self.random.random(),
        };
        self.knowledge(exchange).tactics = tactics;
        self.record_progress(exchange, &MailProgress { evidence, ..MailProgress::default() });
    }

    /// From now on the adversary attacks the mail, until all honest members have its proof.
    pub(in crate::simulation) fn start_attack(&mut self, exchange: ExchangeId) {
        self.schedule(self.clock, Event::Attack(exchange));
    }

    pub(in crate::simulation) fn hidden_certificates(
        &mut self,
        exchange: ExchangeId,
    ) -> Vec<QuorumCertificate> {
        self.knowledge(exchange).certificates.clone()
    }

    /// Takes one turn as a driver. Returns the milliseconds until the next.
    pub(in crate::simulation) fn attack(&mut self, exchange: ExchangeId) -> u64 {
        let Tactics {
            mut victims, probabilities: [open, show_certificate, show_token, _], equivocates, ..
        } = self.knowledge(exchange).tactics.clone();
        victims.retain(|(_, start_time)| *start_time <= self.clock);
        let victims: Vec<usize> = victims.into_iter().map(|(member, _)| member).collect();
        let last_round = self.openable_round(exchange);
        let mut delay = self.advance_rounds(exchange, &victims);
        if self.openable_round(exchange) > last_round {
            // A new round's timers start only with the next call.
            delay = self.advance_rounds(exchange, &victims);
        }
        let round = self.openable_round(exchange);
        if let Some(round) =
            round.filter(|_| self.random.random_bool(if round > last_round { open } else { open / 8.0 }))
        {
            self.propose(exchange, round, &self.honest(), None, equivocates);
        }
        let certificates = self.hidden_certificates(exchange);
        if let Some(certificate) = certificates.choose(&mut self.random)
            && self.random.random_bool(show_certificate)
        {
            let count = self.random.random_range(0..=victims.len());
            self.show_certificate(certificate, &victims[..count]);
        }
        if let (Some(verdict), Some(victim)) = (self.token(&exchange), victims.first())
            && self.random.random_bool(show_token)
        {
            self.show_token(exchange, verdict, *victim);
        }
        delay.unwrap_or(u64::MAX).min(1_000)
    }

    /// Takes these members through a direct round on `command`, and tells nobody else. That takes 10 s or more.
    pub(in crate::simulation) fn force_direct_round(
        &mut self,
        victims: &[usize],
        exchange: ExchangeId,
        command: &ClientCommand,
        milestone: Milestone,
    ) {
        self.record_progress(exchange, &request(exchange, vec![command.clone()]).progress);
        let tactics = std::mem::take(&mut self.knowledge(exchange).tactics);
        let old_evidence = std::mem::replace(&mut self.knowledge(exchange).evidence, vec![command.clone()]);
        for _ in 0..4 {
            self.advance_rounds(exchange, victims);
            if let Some(round) = self.openable_round(exchange) {
                if milestone == Milestone::Statements {
                    break;
                }
                if let Some(certificate) =
                    self.propose(exchange, round, victims, Some(command.verdict), false)
                {
                    if milestone == Milestone::Token {
                        self.show_certificate(&certificate, victims);
                    }
                    break;
                }
            }
            let Some(delay) = self.advance_rounds(exchange, victims) else { break };
            self.clock += delay;
        }
        self.knowledge(exchange).tactics = tactics;
        self.record_progress(exchange, &request(exchange, old_evidence).progress);
    }

    fn record_progress(&mut self, exchange: ExchangeId, progress: &MailProgress) {
        let (view, byzantine_members) = (&self.inputs.world.view, self.byzantine_members());
        let knowledge = self.knowledge(exchange);
        for command in &progress.evidence {
            if !knowledge.evidence.contains(command) {
                knowledge.evidence.push(command.clone());
            }
        }
        for statement in &progress.statements {
            let (author, _) = view.member_by_key(*statement.signer()).unwrap();
            if !byzantine_members.contains(&author.into()) {
                knowledge
                    .statements
                    .entry(statement.payload().round)
                    .or_default()
                    .insert(author, statement.clone());
            }
        }
        for vote in &progress.votes {
            knowledge.votes.entry(vote.payload().ballot).or_default().insert(*vote.signer(), vote.clone());
        }
        for signed in &progress.acknowledgements {
            knowledge
                .acknowledgements
                .entry(signed.payload().leaf)
                .or_default()
                .insert(*signed.signer(), signed.clone());
        }
    }

    fn byzantine_call(&mut self, member: usize, request: &AdvanceRequest) -> Option<AdvanceReply> {
        let reply = self.call(BYZANTINE, member, request).ok().flatten()?;
        self.record_progress(request.exchange, &reply.progress);
        Some(reply)
    }

    /// The highest round for which the Byzantine members can complete a quorum of statements.
    fn openable_round(&mut self, exchange: ExchangeId) -> Option<VotingRound> {
        let needed = self.quorum() - self.byzantine_members().len();
        let mut rounds = self.knowledge(exchange).statements.iter();
        rounds.rfind(|(_, statements)| statements.len() >= needed).map(|(round, _)| *round)
    }

    fn promised_round(&self, member: usize, exchange: &ExchangeId) -> Option<VotingRound> {
        self.members[member].storage.prior_signatures(exchange, VotingRound::FIRST).unwrap().promised
    }

    /// Starts the victims' timers, and collects their statements. Returns the milliseconds until the last timer ends.
    fn advance_rounds(&mut self, exchange: ExchangeId, victims: &[usize]) -> Option<u64> {
        let (round, mut delay) = (self.openable_round(exchange), None);
        let MailKnowledge { tactics, evidence, statements, .. } = self.knowledge(exchange);
        let (tactics, mut evidence) = (tactics.clone(), evidence.clone());
        evidence.truncate(4);
        let mut shown_statements: Vec<_> =
            round.iter().flat_map(|round| statements[round].values().cloned()).collect();
        let top_round = statements.keys().last().copied().unwrap_or(first_round());
        let claimed_round =
            if tactics.inflates_rounds { VotingRound::new(top_round.get().saturating_add(3)) } else { round };
        if let Some(round) = claimed_round {
            shown_statements.extend(
                self.byzantine_members()
                    .map(|member| self.byzantine_statement(member, exchange, round, |_| {})),
            );
        }
        for (position, victim) in victims.iter().enumerate().filter(|_| !evidence.is_empty()) {
            let single_item = vec![evidence[position % evidence.len()].clone()];
            let mut request =
                request(exchange, if tactics.shares_evidence { evidence.clone() } else { single_item });
            request.progress.statements = shown_statements.clone();
            let old_promise = self.promised_round(*victim, &exchange);
            let reply = self.byzantine_call(*victim, &request);
            delay =
                delay.max(reply.and_then(|reply| reply.remaining_time).map(|time| time.as_millis() as u64));
            let promise = self.promised_round(*victim, &exchange);
            let members_ahead =
                self.honest().into_iter().filter(|other| self.promised_round(*other, &exchange) >= promise);
            let is_alone = members_ahead.count() == 1;
            self.direct.report.count(Effect::RoundInflated, promise > old_promise);
            self.direct.report.count(Effect::MemberStaggered, promise > old_promise && is_alone);
        }
        delay
    }

    fn byzantine_statement(
        &self,
        byzantine: usize,
        exchange: ExchangeId,
        round: VotingRound,
        change: impl FnOnce(&mut RoundChangeStatement),
    ) -> Signed<RoundChangeStatement> {
        let (view, clock) = (&self.inputs.world.view, self.time());
        let (cluster, epoch) = (view.cluster(), view.epoch());
        let mut statement = RoundChangeStatement {
            cluster,
            epoch,
            exchange,
            round,
            certificate: None,
            receipt: None,
            clock,
            number: 1,
        };
        change(&mut statement);
        self.inputs.world.sign(byzantine, statement)
    }

    /// A statement with any clock, a receipt of any time, and perhaps a hidden certificate.
    fn false_statement(
        &mut self,
        byzantine: usize,
        exchange: ExchangeId,
        round: VotingRound,
    ) -> Signed<RoundChangeStatement> {
        let nro = self
            .knowledge(exchange)
            .evidence
            .first()
            .map(|command| Signed::<Nro>::parse(&command.nro).unwrap());
        let last_moment =
            nro.and_then(|nro| Timestamp::from_millis(nro.payload().terms.expires.millis() - 1));
        let (clock, any_time) = (self.any_time(), self.any_time());
        let receipt = *[None, last_moment, last_moment, Some(any_time)].choose(&mut self.random).unwrap();
        let mut certificates = self.hidden_certificates(exchange);
        certificates.retain(|certificate| certificate.leaf().round < round && self.random.random());
        self.byzantine_statement(byzantine, exchange, round, |statement| {
            (statement.clock, statement.receipt, statement.certificate) =
                (clock, receipt, certificates.pop());
        })
    }

    /// Any opening of this round, with the Byzantine members' votes. It is for `verdict` if the statements allow that.
    fn false_opening(
        &mut self,
        exchange: ExchangeId,
        round: VotingRound,
        verdict: Option<Verdict>,
    ) -> Option<(NewRoundJustification, Leaf)> {
        let (world, needed) = (&self.inputs.world, self.quorum() - self.byzantine_members().len());
        let mut statements: Vec<_> =
            self.knowledge(exchange).statements.get(&round)?.clone().into_iter().collect();
        statements.shuffle(&mut self.random);
        statements.truncate(needed);
        for byzantine in self.byzantine_members() {
            let statement = match verdict {
                Some(_) => self.byzantine_statement(byzantine, exchange, round, |_| {}),
                None => self.false_statement(byzantine, exchange, round),
            };
            statements.push((byzantine as u16, statement));
        }
        let mut evidence = self.knowledge(exchange).evidence.clone();
        evidence.shuffle(&mut self.random);
        evidence.sort_by_key(|command| Some(command.verdict) != verdict);
        let promises = CollectedPaxosPromises { statements: statements.into_iter().collect(), evidence };
        // By this time, statements of any age would expire the mail.
        let (last_round, now) = (VotingRound::new(round.get() - 1)?, Timestamp::MAX);
        let (opening, leaf) = assemble(&world.view, exchange, last_round, &promises, now)?;
        for byzantine in self.byzantine_members() {
            let vote = world.sign(byzantine, rules::vote(&world.view, leaf.hash(), 1));
            self.network.record_direct_vote(byzantine, &vote, leaf);
            self.record_progress(exchange, &MailProgress { votes: vec![vote], ..MailProgress::default() });
        }
        self.knowledge(exchange).leaves.push(leaf);
        Some((opening, leaf))
    }

    fn votes_for(&mut self, leaf: &Leaf) -> Vec<Signed<Vote>> {
        let votes = self.knowledge(leaf.exchange).votes.get(&merkle::root(&[leaf.hash()]));
        votes.into_iter().flat_map(BTreeMap::values).cloned().collect()
    }

    /// Shows the victims an opening, the proposer first. Returns the certificate that results, which stays hidden.
    fn propose(
        &mut self,
        exchange: ExchangeId,
        round: VotingRound,
        victims: &[usize],
        verdict: Option<Verdict>,
        equivocates: bool,
    ) -> Option<QuorumCertificate> {
        let proposer = usize::from(rules::proposer(&exchange, round, self.members.len()));
        let (mut victims, mut proposal, mut voted_leaves) = (victims.to_vec(), None, Vec::<Leaf>::new());
        victims.sort_by_key(|victim| *victim != proposer);
        for victim in victims {
            if proposal.is_none() || equivocates {
                let mut openings = (0..8).filter_map(|_| self.false_opening(exchange, round, verdict));
                let new_opening = openings.find(|(_, leaf)| voted_leaves.last() != Some(leaf));
                proposal = new_opening.or(proposal);
            }
            let Some((opening, leaf)) = proposal.clone() else { continue };
            let expiry =
                ClientCommand { verdict: Verdict::Expired, nro: opening.nro.clone(), evidence: None };
            let mut request = request(exchange, vec![expiry]);
            (request.progress.opening, request.progress.votes) = (Some(opening), self.votes_for(&leaf));
            let vote_of =
                |run: &Self| run.members[victim].storage.prior_signatures(&exchange, round).unwrap().voted;
            let had_not_voted = vote_of(self).is_none();
            let is_answered = self.byzantine_call(victim, &request).is_some();
            let has_voted = had_not_voted && vote_of(self).is_some();
            let is_postdated = leaf.time > self.members[victim].now(self.clock).clock.plus(self.skew());
            let could_vote =
                is_answered && had_not_voted && (victim == proposer || self.is_byzantine(proposer));
            self.direct.report.count(Effect::ProposerPreempted, has_voted && victim == proposer);
            self.direct.report.count(Effect::PostdatedLeafRefused, could_vote && is_postdated && !has_voted);
            voted_leaves.extend(has_voted.then_some(leaf));
        }
        self.direct.report.count(Effect::VotesSplit, voted_leaves.windows(2).any(|pair| pair[0] != pair[1]));
        let mut leaves = self.knowledge(exchange).leaves.clone();
        leaves.retain(|leaf| leaf.round == round && self.votes_for(leaf).len() >= self.quorum());
        let leaf = leaves.pop()?;
        let with_proof = |vote| (vote, merkle::inclusion(&[leaf.hash()], 0).unwrap());
        let certificate =
            QuorumCertificate::new(leaf, self.votes_for(&leaf).into_iter().map(with_proof).collect());
        if self.knowledge(exchange).certificates.iter().all(|known| *known.leaf() != leaf) {
            self.knowledge(exchange).certificates.push(certificate.clone());
            self.direct.report.count(Effect::CertificateHidden, true);
        }
        Some(certificate)
    }

    /// Collects the victims' acknowledgements, and then their shares.
    pub(super) fn show_certificate(&mut self, certificate: &QuorumCertificate, victims: &[usize]) {
        let (leaf, exchange) = (*certificate.leaf(), certificate.leaf().exchange);
        let had_token = self.token(&exchange).is_some();
        let acknowledgements = self
            .byzantine_members()
            .map(|member| self.inputs.world.acknowledgement(member, &leaf, |_| {}))
            .collect();
        self.record_progress(exchange, &MailProgress { acknowledgements, ..MailProgress::default() });
        for victim in victims.repeat(2) {
            let knowledge = self.knowledge(exchange);
            let mut request =
                request(exchange, find_leaf_evidence(&leaf, &knowledge.evidence).into_iter().collect());
            request.progress.certificate = Some(certificate.clone());
            request.progress.acknowledgements =
                knowledge.acknowledgements[&leaf.hash()].values().cloned().collect();
            self.byzantine_call(victim, &request);
        }
        self.direct.report.count(Effect::TokenHidden, !had_token && self.token(&exchange).is_some());
    }

    /// Shows one member the token, without a certificate.
    pub(super) fn show_token(&mut self, exchange: ExchangeId, verdict: Verdict, victim: usize) {
        let world = &self.inputs.world;
        if self.members[victim].storage.token(&exchange, verdict).unwrap().is_some() {
            return;
        }
        let message = Message::Verdict { cluster: world.view.cluster(), verdict, exchange };
        let shares =
            (0..).zip(&world.shares).take(self.quorum()).map(|(index, share)| (index, share.sign(&message)));
        let token = combine(self.quorum(), &shares.collect::<Vec<_>>()).unwrap();
        let mut request = request(exchange, Vec::new());
        request.progress.token = Some((verdict, token.to_bytes()));
        let is_stored = self.byzantine_call(victim, &request).is_some();
        self.direct.report.count(Effect::TokenShownAlone, is_stored);
    }
}
