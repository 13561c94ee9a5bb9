//! A member's step: what it stores, and chooses to sign, for one call.

use std::collections::BTreeSet;
use std::time::Duration;

use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Timestamp, Verdict};
use fairpost_proto::log_entry::ClientCommand;

use super::call::{Proposal, VerifiedCall, check_evidence};
use super::rules::{self, is_direct};
use super::storage::{DirectStorage, DirectVote, DirectWrite};
use crate::messages::advance::MemberStatus;
use crate::signing::engine::{SigningEngine, write_in_progress};
use crate::signing::persistent_state::{ReceiptArrivalRecord, StoredPaxosPromise};
use crate::signing::safety_rules::{self, MailFirstSeenTimes, ReasonsToRetryVoting};

/// The steps for several calls. The server syncs their writes atomically, and then passes the batch to
/// [`SigningEngine::on_direct_batch_synced`]. Until then the engine hands out no other write, and does not vote or
/// freeze.
#[must_use]
pub struct DirectBatch<E> {
    pub(super) steps: Vec<Result<Step, E>>,
    signature_counter: u64,
}

impl<E> DirectBatch<E> {
    /// Often there are none, and then nothing needs a sync.
    pub fn writes(&self) -> impl Iterator<Item = &DirectWrite> {
        self.steps.iter().flatten().map(|step| &step.write).filter(|write| !write.is_empty())
    }

    /// The signature counter to store with the writes.
    pub const fn signature_counter(&self) -> u64 {
        self.signature_counter
    }
}

pub(super) struct Step {
    pub(super) call: VerifiedCall,
    pub(super) write: DirectWrite,
    pub(super) status: MemberStatus,
    pub(super) remaining_time: Option<Duration>,
}

impl<F: DirectStorage> SigningEngine<F> {
    /// Decides what this member signs next for each request. With `has_clock_alarm`, it signs no statement.
    ///
    /// # Errors
    ///
    /// If another write is outstanding, since a statement must report every certificate on which a share can be given.
    /// If two requests concern one mail, only the second fails, for the same reason.
    pub fn advance(
        &mut self,
        calls: Vec<VerifiedCall>,
        has_clock_alarm: bool,
    ) -> Result<DirectBatch<F::Error>, F::Error> {
        if self.is_writing || self.has_writes() {
            return Err(write_in_progress().into());
        }
        let (mut number, mut exchanges) = (self.stored_state.storage().signature_counter()?, BTreeSet::new());
        let mut steps = Vec::new();
        for call in calls {
            let mut step = if exchanges.insert(call.exchange) {
                self.step(call, has_clock_alarm)
            } else {
                Err(write_in_progress().into())
            };
            if let Ok(Step { write: DirectWrite { acknowledged, vote, statement, .. }, .. }) = &mut step {
                let numbers = [
                    acknowledged.as_mut().map(|(_, number)| number),
                    vote.as_mut().map(|vote| &mut vote.signature_number),
                    statement.as_mut().map(|(_, promise)| &mut promise.signature_number),
                ];
                for signature_number in numbers.into_iter().flatten() {
                    number += 1;
                    *signature_number = number;
                }
            }
            steps.push(step);
        }
        self.is_writing = true;
        self.has_unsynced_ballots = !is_rule_disabled_in_test!(self.stored_state.storage(), DirectFreeze);
        Ok(DirectBatch { steps, signature_counter: number })
    }

    fn step(&mut self, call: VerifiedCall, has_clock_alarm: bool) -> Result<Step, F::Error> {
        let write = DirectWrite::new(call.exchange);
        let mut step = Step { call, write, status: MemberStatus::NotReady, remaining_time: None };
        for (signer, number, bytes) in std::mem::take(&mut step.call.signatures) {
            if !is_rule_disabled_in_test!(self.stored_state.storage(), DirectSignatures) {
                self.record_signature(signer, number, &bytes)?;
            }
        }
        let (exchange, revocations) = (step.call.exchange, self.stored_state.storage().revocations());
        if let Some((certificate, revocation)) = step.call.revocation.take()
            && revocations.synced_revocation(&certificate).is_none()
        {
            revocations.record(certificate, &revocation, 0);
            step.write.revocation = Some((certificate, revocation));
        }
        if self.stored_state.settled_record(&exchange)?.is_some() {
            return Ok(step);
        }
        if self.stored_state.any_token(&exchange)?.is_none() {
            step.write.token = step.call.token;
        }
        self.take_certificate(&mut step)?;
        let (Some(nro), Some((created, expires))) = (step.call.nro(), step.call.dates) else {
            return Ok(step);
        };
        if !self.stored_state.decides_mail(nro)
            && !is_rule_disabled_in_test!(self.stored_state.storage(), DirectBounds)
        {
            return Ok(step);
        }
        let receipt = self.take_receipt(&mut step, expires)?;
        if !self.may_sign() {
            // The log gets its full time once this member can sign again.
            self.direct_timers.remove(&exchange);
            return Ok(step);
        }
        self.choose_vote(&mut step, created, expires)?;
        if !has_clock_alarm {
            self.choose_statement(&mut step, receipt, expires)?;
        }
        Ok(step)
    }

    /// Stores the call's certificate and its acknowledgements, and acknowledges it. Its honest voters have checked the
    /// mail, so neither this member's clock nor the epoch's bounds matter.
    fn take_certificate(&self, Step { call, write, .. }: &mut Step) -> Result<(), F::Error> {
        let Some((certificate, command)) = &call.certificate else { return Ok(()) };
        let (storage, leaf) = (self.stored_state.storage(), *certificate.leaf());
        let stored_round = storage.received_bundle(&leaf.exchange)?.map(|stored| stored.leaf().round);
        if stored_round > Some(leaf.round) {
            return Ok(());
        }
        if stored_round < Some(leaf.round) {
            write.certificate = Some(certificate.clone());
            self.keep_evidence(write, command)?;
        }
        let q = self.stored_state.member.view.quorum().q();
        if call.acknowledgements.len() >= q && storage.acknowledgements(&leaf.exchange, leaf.round)?.len() < q
        {
            write.acknowledgements = Some((leaf.round, call.acknowledgements.clone()));
        }
        let prior_signatures = storage.prior_signatures(&leaf.exchange, leaf.round)?;
        if self.may_sign()
            && call.token.is_none_or(|(verdict, _)| verdict != leaf.verdict)
            && prior_signatures.acknowledged.is_none()
            && safety_rules::may_acknowledge(&prior_signatures, &leaf).is_ok()
        {
            write.acknowledged = Some((leaf, 0));
        }
        Ok(())
    }

    /// Stores evidence outside the ledger, which may lose its own copy.
    fn keep_evidence(&self, write: &mut DirectWrite, command: &ClientCommand) -> Result<(), F::Error> {
        if !write.evidence.contains(command)
            && !self.stored_state.storage().bundle_evidence(&write.exchange)?.contains(command)
        {
            write.evidence.push(command.clone());
        }
        Ok(())
    }

    /// Stores the first timely receipt that no revocation forbids, from the stores or the call. Returns its time.
    fn take_receipt(
        &self,
        Step { call, write, .. }: &mut Step,
        expires: Timestamp,
    ) -> Result<Option<Timestamp>, F::Error> {
        let (storage, exchange) = (self.stored_state.storage(), &call.exchange);
        let stored_receipt = self.first_receipt(exchange, &storage.rounds(exchange)?)?;
        let shown_evidence = self.stored_state.without_revoked_evidence(call.evidence.clone())?;
        let shown_receipt = shown_evidence.into_iter().find(|command| command.verdict == Verdict::Released);
        let mut receipts =
            stored_receipt.into_iter().chain(shown_receipt.map(|command| (self.now.clock, command)));
        let Some((seen_at, command)) = receipts.find(|(seen_at, _)| *seen_at < expires) else {
            return Ok(None);
        };
        let record =
            ReceiptArrivalRecord { seen_at, nro_and_nrr: command.evidence.map(|nrr| (command.nro, nrr)) };
        if storage
            .receipt(exchange)?
            .is_none_or(|stored_record| stored_record.nro_and_nrr != record.nro_and_nrr)
        {
            write.receipt = Some(record);
        }
        Ok(Some(seen_at))
    }

    fn choose_vote(
        &mut self,
        Step { call, write, .. }: &mut Step,
        created: Timestamp,
        expires: Timestamp,
    ) -> Result<(), F::Error> {
        let Some(proposal @ Proposal { leaf, opening, .. }) = &call.proposal else { return Ok(()) };
        let (member, storage) = (&self.stored_state.member, self.stored_state.storage());
        let is_proposer =
            rules::proposer(&leaf.exchange, leaf.round, member.view.quorum().n()) == member.index;
        let prior_signatures = storage.prior_signatures(&leaf.exchange, leaf.round)?;
        let no_arrival_times = MailFirstSeenTimes { entry: None, receipt: None };
        let token_verdict = self.stored_state.any_token(&leaf.exchange)?.map(|(verdict, _)| verdict);
        let token_verdict = token_verdict.or(call.token.map(|(verdict, _)| verdict));
        if !(is_proposer || call.has_proposer_vote || is_rule_disabled_in_test!(storage, Proposer))
            || token_verdict.is_some_and(|verdict| verdict != leaf.verdict)
            || !self.accepts_leaf(proposal, expires)?
            || safety_rules::may_vote(
                &prior_signatures,
                &no_arrival_times,
                leaf,
                member.view.parameters().skew,
            )
            .is_err()
        {
            return Ok(());
        }
        if is_proposer {
            // A proposer's vote without its opening would waste the round.
            let timers = self.direct_timers.record_call(call.caller, leaf.exchange, self.now.instant);
            let Some(timers) = timers else { return Ok(()) };
            timers.keep_opening(leaf.round, opening);
        }
        if prior_signatures.voted.is_none() {
            write.vote = Some(DirectVote { leaf: *leaf, signature_number: 0, created });
            self.keep_evidence(write, &proposal.command())?;
        }
        Ok(())
    }

    /// Applies the rules for a leaf's time and evidence. A repeated certificate is exempt from those that its first
    /// voters have applied, because its token may exist.
    fn accepts_leaf(&self, proposal: &Proposal, expires: Timestamp) -> Result<bool, F::Error> {
        let (leaf, parameters) = (&proposal.leaf, self.stored_state.member.view.parameters());
        let is_postdated = safety_rules::check_not_postdated(leaf, self.now.clock, parameters.skew).is_err()
            && !is_rule_disabled_in_test!(self.stored_state.storage(), Postdating);
        let is_revoked = self.stored_state.relies_on_revoked(&proposal.command())?
            && !is_rule_disabled_in_test!(self.stored_state.storage(), DirectRevocations);
        let is_provable = safety_rules::check_provable(leaf, expires, parameters.grace).is_ok()
            || is_rule_disabled_in_test!(self.stored_state.storage(), LeafTime);
        let is_hasty_expiry =
            proposal.is_hasty_expiry && !is_rule_disabled_in_test!(self.stored_state.storage(), HastyExpiry);
        Ok(is_provable && !is_hasty_expiry && (proposal.repeats_certificate || !is_postdated && !is_revoked))
    }

    fn choose_statement(
        &mut self,
        step: &mut Step,
        receipt: Option<Timestamp>,
        expires: Timestamp,
    ) -> Result<(), F::Error> {
        let exchange = step.call.exchange;
        let prior_signatures = self.stored_state.storage().prior_signatures(&exchange, VotingRound::FIRST)?;
        let (is_ready, due_round) = self.run_timers(step, prior_signatures.promised);
        let (stored_state, clock) = (&self.stored_state, self.now.clock);
        let (view, rounds) = (&stored_state.member.view, stored_state.storage().rounds(&exchange)?);
        // A member that cannot rebuild its highest certificate gives no statement.
        let Ok(stored_certificate) = stored_state.find_highest_certificate(&exchange, &rounds, true)? else {
            return Ok(());
        };
        let certificates = stored_certificate.into_iter().chain(step.write.certificate.clone());
        let certificate =
            certificates.max_by_key(|certificate| (certificate.epoch(), certificate.leaf().round));
        let evidence = [stored_state.evidence(&exchange)?, step.call.evidence.clone()].concat();
        // In the log, a lapsed withdrawal or refusal cancels a receipt as a reason, to save a round. Here one that a
        // party has planted would hold the receipt back until the deadline.
        let mut answers = stored_state.without_revoked_evidence(evidence)?;
        answers.retain(|command| {
            [Verdict::Withdrawn, Verdict::Refused].contains(&command.verdict)
                && (check_evidence(view, &exchange, command, clock).is_some()
                    || is_rule_disabled_in_test!(stored_state.storage(), LapsedEvidence))
        });
        let findings = (certificate.is_some(), receipt);
        let reasons = ReasonsToRetryVoting::of(view, expires, &answers, findings, clock);
        if is_ready && !reasons.is_empty() {
            step.status = MemberStatus::Ready;
        }
        let certified_round = safety_rules::round_in_epoch(certificate.as_ref(), view);
        let may_state =
            |round: &_| rules::may_state(&prior_signatures, certified_round, reasons, *round).is_ok();
        let Some(round) = due_round.filter(may_state) else { return Ok(()) };
        // Other members need this member's reason, and it needs the NRO to drive the mail itself.
        let nro = step.call.nro().unwrap_or_default().to_vec();
        let expiry = ClientCommand { verdict: Verdict::Expired, nro, evidence: None };
        self.keep_evidence(&mut step.write, answers.first().unwrap_or(&expiry))?;
        step.write.statement =
            Some((round, StoredPaxosPromise { signature_number: 0, certificate, receipt, clock }));
        Ok(())
    }

    /// Returns whether the log has had its time, and the highest round that the call and its timers justify.
    fn run_timers(&mut self, step: &mut Step, promised: Option<VotingRound>) -> (bool, Option<VotingRound>) {
        let (call, now, quorum) = (&step.call, self.now.instant, self.stored_state.member.view.quorum());
        let promised = promised.filter(|round| is_direct(*round));
        let reached_by = |count| rules::reached_by(call.stated_rounds.iter().copied(), count);
        let needed = if is_rule_disabled_in_test!(self.stored_state.storage(), CatchingUp) {
            1
        } else {
            quorum.f() + 1
        };
        let honest_round = reached_by(needed);
        // The timer runs from a quorum's statements. If it ran from this member's own, one that was started early would
        // stay a round ahead for ever.
        let certified_round = call.certificate.as_ref().map(|(certificate, _)| certificate.leaf().round);
        let quorum_round = reached_by(quorum.q()).max(certified_round.filter(|round| is_direct(*round)));
        let timed_round = if is_rule_disabled_in_test!(self.stored_state.storage(), QuorumTimer) {
            promised
        } else {
            quorum_round
        };
        let Some(timers) = self.direct_timers.record_call(call.caller, call.exchange, now) else {
            return (promised.is_some(), honest_round);
        };
        let time_until_ready = if promised.is_some() { Duration::ZERO } else { timers.time_until_ready(now) };
        let round_timer = timers.time_round(timed_round, now);
        let remaining_time = round_timer.map_or(time_until_ready, |(_, remaining_time)| remaining_time);
        step.remaining_time = Some(remaining_time).filter(|time| !time.is_zero());
        let first_round =
            (time_until_ready.is_zero() && call.is_quorum_ready).then_some(rules::first_round());
        let next_round = round_timer.filter(|(_, time)| time.is_zero()).and_then(|(round, _)| round.next());
        (time_until_ready.is_zero(), first_round.max(honest_round).max(next_round))
    }
}
