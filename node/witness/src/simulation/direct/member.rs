//! How a simulated member serves a call, in the server's place.

use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp};
use fairpost_proto::revocation::ApprovedRevocation;
use fairpost_proto::threshold_signing::KeyShare;
use rand::RngExt as _;

use crate::direct::{DirectBatch, DirectStorage, DirectWrite, InvalidMessage, PermittedReply, VerifiedCall};
use crate::epoch::revocations::DatedRevocation;
use crate::keys::GuardedShare;
use crate::messages::advance::{AdvanceReply, AdvanceRequest, MemberStatus};
use crate::records::is_erasable;
use crate::signing::engine::Storage as _;
use crate::simulation::Run;
use crate::simulation::disabled_rules::DisabledSafetyRule;
use crate::simulation::disk::Disk;
use crate::simulation::member_storage::{MemberStorage, ReadResult, SigningError};

impl DirectStorage for MemberStorage {
    fn direct_vote_number(&self, exchange: &ExchangeId, round: VotingRound) -> ReadResult<Option<u64>> {
        Ok(self.disk(|disk| disk.direct_votes.get(&(*exchange, round)).map(|vote| vote.signature_number)))
    }

    fn logged_revocation(&self, certificate: &Digest) -> ReadResult<Option<Vec<u8>>> {
        Ok(self.logged_revocations().get(certificate).map(|revocation| revocation.approved.to_vec()))
    }
}

impl Disk {
    fn write_direct(&mut self, write: &DirectWrite, disabled_rule: Option<DisabledSafetyRule>) {
        let (exchange, write) = (write.exchange, write.clone());
        if write.needs_driver() {
            self.mails_to_drive.insert(exchange);
        }
        if let Some((certificate, approved)) = write.revocation {
            let revocation = DatedRevocation { revoked_at: Timestamp::EPOCH, approved: approved.into() };
            self.epoch.synced_revocations.insert(certificate, revocation);
        }
        match write.receipt {
            Some(receipt) if disabled_rule == Some(DisabledSafetyRule::ReceiptReplacement) => {
                self.see_receipt(&exchange, receipt)
            }
            receipt => self.receipts.extend(receipt.map(|receipt| (exchange, receipt))),
        }
        if disabled_rule != Some(DisabledSafetyRule::DirectEvidence) || write.certificate.is_some() {
            self.direct_evidence.entry(exchange).or_default().extend(write.evidence);
        }
        self.direct_certificates.extend(write.certificate.map(|certificate| (exchange, certificate)));
        if let Some((round, acknowledgements)) = write.acknowledgements {
            self.acknowledgement_quorums.insert((exchange, round), acknowledgements);
        }
        if let Some((leaf, number)) = write.acknowledged {
            self.acknowledged.insert((exchange, leaf.round), (number, leaf.hash()));
        }
        if let Some(vote) = write.vote {
            self.voted.insert((exchange, vote.leaf.round), vote.leaf.hash());
            self.direct_votes.insert((exchange, vote.leaf.round), vote);
        }
        if let Some((round, promise)) = write.statement {
            self.promised.insert(exchange, round);
            self.statements.insert((exchange, round), promise);
        }
        if let Some((verdict, token)) = write.token {
            self.store_token(&exchange, verdict, token.to_bytes());
        }
    }
}

impl Run<'_> {
    /// Delivers a request to an honest member. `None` if it crashes before it replies.
    pub(super) fn call(
        &mut self,
        caller: usize,
        member: usize,
        request: &AdvanceRequest,
    ) -> Result<Option<AdvanceReply>, InvalidMessage> {
        let batch = self.begin_step(caller, member, request)?;
        if self.random.random_bool(self.direct.crash_probability) {
            if self.random.random() {
                self.write_step(member, &batch);
            }
            self.restart(member);
            return Ok(None);
        }
        Ok(Some(self.finish_step(member, request.exchange, batch)))
    }

    pub(super) fn begin_step(
        &mut self,
        caller: usize,
        member: usize,
        request: &AdvanceRequest,
    ) -> Result<DirectBatch<SigningError>, InvalidMessage> {
        self.answer_rollback_check(member);
        let (view, member) = (&self.inputs.world.view, &mut self.members[member]);
        let (request, now) = (AdvanceRequest::parse(&request.to_bytes()).unwrap(), member.now(self.clock));
        let call = VerifiedCall::new(view, caller as u16, request, now.clock)?;
        let repeats_certificate = call.repeats_certificate();
        member.engine.set_time(now);
        let batch = member.engine.advance(vec![call], false).unwrap();
        for vote in batch.writes().filter_map(|write| write.vote) {
            let is_postdated = vote.leaf.time > now.clock.plus(view.parameters().skew);
            assert!(!is_postdated || repeats_certificate, "a postdated direct vote");
        }
        Ok(batch)
    }

    fn write_step(&mut self, member: usize, batch: &DirectBatch<SigningError>) {
        let (storage, disabled_rule) = (self.members[member].storage.clone(), self.faults.disabled_rule);
        for write in batch.writes() {
            storage.disk(|disk| disk.write_direct(write, disabled_rule));
            if disabled_rule != Some(DisabledSafetyRule::DirectCounter) {
                storage.disk(|disk| disk.number = batch.signature_counter());
            }
            if write.needs_driver() {
                self.schedule_own_driver(member, write.exchange);
            }
        }
    }

    pub(super) fn finish_step(
        &mut self,
        index: usize,
        exchange: ExchangeId,
        batch: DirectBatch<SigningError>,
    ) -> AdvanceReply {
        self.write_step(index, &batch);
        let member = &mut self.members[index];
        let PermittedReply { mut reply, share_permit } =
            member.engine.on_direct_batch_synced(batch).remove(0).unwrap();
        member.sync(&mut self.network);
        for vote in &reply.progress.votes {
            let stored_vote = member.storage.disk(|disk| {
                let mut votes = disk.direct_votes.values().filter(|stored| stored.leaf.exchange == exchange);
                votes.next_back().copied()
            });
            self.network.record_direct_vote(index, vote, stored_vote.expect("a vote is on disk").leaf);
        }
        for statement in &reply.progress.statements {
            self.network.record_statement(index, statement);
        }
        if let Some((verdict, permit)) = share_permit {
            let key_share = &self.inputs.world.shares[index];
            let sign =
                || GuardedShare::from(KeyShare::from_bytes(&key_share.to_bytes()).unwrap()).sign(permit);
            reply.share =
                Some((verdict, *self.direct.shares.entry((index, exchange, verdict)).or_insert_with(sign)));
            self.record_share(index, &exchange, verdict);
            self.byzantine_members().for_each(|byzantine| self.ask_for_share(byzantine, &exchange));
        }
        if matches!(reply.status, MemberStatus::Settled | MemberStatus::Erased) {
            self.direct.settled_at.entry((exchange, index)).or_insert(self.clock);
        }
        reply
    }

    /// Sends a revocation to a member without the log. Returns whether the member has synced it.
    pub(in crate::simulation) fn send_revocation(
        &mut self,
        member: usize,
        revocation: &ApprovedRevocation,
    ) -> bool {
        let mut request = super::request(self.inputs.exchanges[0], Vec::new());
        request.progress.revocation = Some(revocation.to_bytes());
        self.call(member, member, &request).unwrap();
        self.members[member]
            .storage
            .revocations()
            .synced_revocation(&revocation.revocation().certificate)
            .is_some()
    }

    /// Erases the evidence of the settled mails whose retention period has ended.
    pub(in crate::simulation) fn erase_direct_evidence(&self, member: usize) {
        let (member, retention) = (&self.members[member], self.inputs.world.view.parameters().retention);
        for exchange in &self.inputs.exchanges {
            let record = member.rebuilder.settled_record(exchange).unwrap();
            if record
                .is_some_and(|record| is_erasable(record.leaf.time, retention, member.now(self.clock).clock))
            {
                member.storage.disk(|disk| {
                    if disk.direct_evidence.remove(exchange).is_some() {
                        disk.receipts.entry(*exchange).and_modify(|receipt| receipt.nro_and_nrr = None);
                        disk.unsynced_tokens.retain(|(id, _)| id != exchange);
                    }
                });
            }
        }
    }
}
