//! A member's reply. It is built from the stores alone, so it has only signatures whose choice is synced.

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::threshold_signing::{Message, Token};
use fairpost_proto::vote::{QuorumCertificate, Vote};

use super::call::{Proposal, acknowledges, check_evidence};
use super::rules::{self, is_direct};
use super::step::{DirectBatch, Step};
use super::storage::DirectStorage;
use crate::epoch::tenure::InheritedMailStatus;
use crate::keys::Permit;
use crate::messages::advance::{AdvanceReply, MailProgress, MemberStatus, ReceiptStatus};
use crate::records::find_leaf_evidence;
use crate::signing::engine::{SignedMessageRebuilder, SigningEngine};

/// A reply whose `share` the server has yet to sign, if there is a permit.
#[derive(Debug)]
pub struct PermittedReply {
    pub reply: AdvanceReply,
    pub share_permit: Option<(Verdict, Permit<Message>)>,
}

impl<F: DirectStorage> SigningEngine<F> {
    /// Reports that the batch is synced. Returns the replies, in the order of the calls.
    pub fn on_direct_batch_synced(
        &mut self,
        batch: DirectBatch<F::Error>,
    ) -> Vec<Result<PermittedReply, F::Error>> {
        (self.is_writing, self.has_unsynced_ballots) = (false, false);
        batch.steps.into_iter().map(|step| self.reply(step?)).collect()
    }

    fn reply(
        &mut self,
        Step { call, write, status, remaining_time }: Step,
    ) -> Result<PermittedReply, F::Error> {
        if let Some((certificate, revocation)) = write.revocation {
            self.stored_state.storage().revocations().mark_synced(certificate, revocation.into());
        }
        let exchange = &call.exchange;
        if let Some(reply) = self.stored_state.settled_reply(exchange)? {
            self.direct_timers.remove(exchange);
            return Ok(PermittedReply { reply, share_permit: None });
        }
        let mut reply = AdvanceReply { status, remaining_time, ..AdvanceReply::default() };
        let (stored_state, storage) = (&self.stored_state, self.stored_state.storage());
        let rounds = storage.rounds(exchange)?;
        let receipt = self.first_receipt(exchange, &rounds)?;
        if let (Some(nro), Some((_, expires))) = (call.nro(), call.dates) {
            if receipt.as_ref().is_some_and(|(seen_at, _)| *seen_at < expires) {
                reply.receipt = ReceiptStatus::Recorded;
            } else if self.now.clock >= expires {
                reply.receipt = ReceiptStatus::TooLate;
            }
            let older_mail = storage.tenure().awaiting_closings(nro);
            if older_mail.is_some_and(|(id, created)| {
                storage.inherited_status(&id, created) == InheritedMailStatus::Earlier
            }) {
                reply.status = MemberStatus::EarlierEpoch;
            }
            // The epoch may have got its end since the vote was chosen, from a start that has missed the unsynced vote.
            let is_in_bounds = stored_state.decides_mail(nro)
                || is_rule_disabled_in_test!(storage, BoundsAfterSync | DirectBounds | DirectFreeze);
            if self.may_sign()
                && is_in_bounds
                && let Some((round, vote)) = stored_state.own_direct_vote(exchange)?
            {
                reply.progress.votes.push(vote);
                reply.progress.opening = self.direct_timers.opening(exchange, round).cloned();
            }
        }
        let proposed_command = call.proposal.as_ref().map(Proposal::command);
        reply.progress.revocation =
            stored_state.revocation_against(proposed_command.iter().chain(&call.evidence))?;
        reply.progress.token = stored_state.any_token(exchange)?;
        reply.progress.evidence.extend(receipt.map(|(_, command)| command));
        let certificate = stored_state.find_highest_certificate(exchange, &rounds, self.may_sign())?;
        let is_shareable =
            self.add_stored_progress(exchange, certificate.ok().flatten(), &mut reply.progress)?;
        let share_permit = if is_shareable { self.release_share(exchange).ok() } else { None };
        Ok(PermittedReply { reply, share_permit })
    }

    /// Adds this member's statement, highest certificate, acknowledgements and evidence. Returns whether to ask for
    /// the share, which would otherwise count a refusal at every call.
    fn add_stored_progress(
        &self,
        exchange: &ExchangeId,
        certificate: Option<QuorumCertificate>,
        progress: &mut MailProgress,
    ) -> Result<bool, F::Error> {
        let (stored_state, storage) = (&self.stored_state, self.stored_state.storage());
        let (view, promised) =
            (&stored_state.member.view, storage.prior_signatures(exchange, VotingRound::FIRST)?.promised);
        if let Some(round) = promised.filter(|round| is_direct(*round) && self.may_sign()) {
            progress.statements.extend(stored_state.own_statement(exchange, round)?);
        }
        // A reply has room for a few items only, however many a party has signed.
        let all_evidence = stored_state.evidence(exchange)?;
        let permitted_evidence = stored_state.without_revoked_evidence(all_evidence.clone())?;
        let is_valid =
            |command: &ClientCommand| check_evidence(view, exchange, command, self.now.clock).is_some();
        for verdict in [Verdict::Withdrawn, Verdict::Refused] {
            let mut commands = permitted_evidence.iter().filter(|command| command.verdict == verdict);
            progress.evidence.extend(commands.find(|command| is_valid(command)).cloned());
        }
        let to_expiry = |command: &ClientCommand| ClientCommand {
            verdict: Verdict::Expired,
            nro: command.nro.clone(),
            evidence: None,
        };
        progress.evidence.extend(all_evidence.iter().map(to_expiry).find(is_valid));
        let stated_certificate =
            progress.statements.first().and_then(|own| own.payload().certificate.as_ref());
        for certificate in stated_certificate.into_iter().chain(&certificate) {
            let command = find_leaf_evidence(certificate.leaf(), &all_evidence);
            let command = command.filter(|command| !progress.evidence.contains(command));
            progress.evidence.extend(command);
        }
        let Some(certificate) = certificate.filter(|certificate| certificate.epoch() == Some(view.epoch()))
        else {
            return Ok(false);
        };
        let leaf = *certificate.leaf();
        progress.certificate = Some(certificate);
        if leaf.round == VotingRound::FIRST {
            return Ok(promised.is_none());
        }
        progress.acknowledgements = storage.acknowledgements(exchange, leaf.round)?;
        progress.acknowledgements.retain(|acknowledgement| acknowledges(acknowledgement.payload(), &leaf));
        if progress.acknowledgements.is_empty() && self.may_sign() {
            progress.acknowledgements.extend(stored_state.own_acknowledgement(&leaf)?);
        }
        Ok(progress.acknowledgements.len() >= view.quorum().q())
    }
}

impl<F: DirectStorage> SignedMessageRebuilder<F> {
    /// The reply to any call for a settled mail.
    fn settled_reply(&self, exchange: &ExchangeId) -> Result<Option<AdvanceReply>, F::Error> {
        let Some(record) = self.settled_record(exchange)? else { return Ok(None) };
        let (verdict, mut reply) = (record.leaf.verdict, AdvanceReply::default());
        reply.progress.token = Some((verdict, record.token));
        let Some(nro) = record.nro else {
            return Ok(Some(AdvanceReply { status: MemberStatus::Erased, ..reply }));
        };
        // Prefer the bundle: a member whose highest certificate has another verdict can store only a higher one.
        let ledger_certificate = record.certificate.and_then(|bytes| QuorumCertificate::parse(&bytes).ok());
        let (command, certificate) = match self.bundle_record(exchange)? {
            Some((bundle, certificate))
                if bundle.leaf.verdict == verdict && bundle.leaf.round > record.leaf.round =>
            {
                (bundle.command(), Some(certificate))
            }
            _ => (ClientCommand { verdict, nro, evidence: record.evidence }, ledger_certificate),
        };
        (reply.progress.evidence, reply.progress.certificate) = (vec![command], certificate);
        Ok(Some(AdvanceReply { status: MemberStatus::Settled, ..reply }))
    }

    /// The token that is stored for this mail, whatever its ledger and certificates say.
    pub(super) fn any_token(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<(Verdict, [u8; Token::SIZE])>, F::Error> {
        for verdict in Verdict::ALL {
            if let Some(token) = self.storage().token(exchange, verdict)? {
                return Ok(Some((verdict, token)));
            }
        }
        Ok(None)
    }

    /// This member's latest direct vote on the mail, signed again from what it has stored.
    fn own_direct_vote(
        &self,
        exchange: &ExchangeId,
    ) -> Result<Option<(VotingRound, Signed<Vote>)>, F::Error> {
        let storage = self.storage();
        let Some(round) = storage.voted_round(exchange)?.filter(|round| is_direct(*round)) else {
            return Ok(None);
        };
        let stored_vote = storage
            .prior_signatures(exchange, round)?
            .voted
            .zip(storage.direct_vote_number(exchange, round)?);
        Ok(stored_vote.map(|(leaf_hash, number)| {
            let mut vote = rules::vote(&self.member.view, leaf_hash, number);
            if is_rule_disabled_in_test!(storage, EmptyLog) {
                vote.log_root = leaf_hash;
            }
            (round, self.member.identity.sign_permitted(Permit::new(vote)))
        }))
    }
}
