//! What a Byzantine member answers to an honest driver. It never helps a round to its end.

use std::time::Duration;

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::ClientCommand;
use fairpost_proto::threshold_signing::{Message, Token};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;

use super::Effect;
use crate::direct::rules;
use crate::messages::advance::{AdvanceReply, AdvanceRequest, MemberStatus, ReceiptStatus};
use crate::simulation::Run;

impl Run<'_> {
    /// `None` lets the call time out.
    pub(in crate::simulation::direct) fn false_reply(
        &mut self,
        byzantine: usize,
        request: &AdvanceRequest,
    ) -> Option<AdvanceReply> {
        let (exchange, world) = (request.exchange, &self.inputs.world);
        self.record_progress(exchange, &request.progress);
        let [.., reply_probability] = self.knowledge(exchange).tactics.probabilities;
        if !self.random.random_bool(reply_probability) {
            return None;
        }
        let statuses = [MemberStatus::Settled, MemberStatus::Erased, MemberStatus::EarlierEpoch];
        let is_ready = self.random.random_bool(0.97);
        let mut reply = AdvanceReply {
            status: if is_ready { MemberStatus::Ready } else { *statuses.choose(&mut self.random).unwrap() },
            receipt: ReceiptStatus::TooLate,
            remaining_time: Some(Duration::from_millis(
                *[0, 1_000, 1_000, u64::MAX].choose(&mut self.random).unwrap(),
            )),
            ..AdvanceReply::default()
        };
        if let Some(mut command) = self.knowledge(exchange).evidence.clone().choose(&mut self.random).cloned()
        {
            if self.random.random() {
                command = ClientCommand { verdict: Verdict::Withdrawn, evidence: Some(vec![1]), ..command };
            }
            reply.progress.evidence.push(command);
        }
        if let Some(round) = self.knowledge(exchange).statements.keys().last().copied() {
            let rounds_ahead =
                if self.random.random_bool(0.02) { self.random.random_range(1..u32::MAX) } else { 0 };
            let stated_round = VotingRound::new(round.get().saturating_add(rounds_ahead)).unwrap();
            let statement = self.false_statement(byzantine, exchange, stated_round);
            self.direct
                .report
                .count(Effect::HiddenCertificateStated, statement.payload().certificate.is_some());
            reply.progress.statements.push(statement);
            let is_proposer = usize::from(rules::proposer(&exchange, round, self.members.len())) == byzantine;
            if is_proposer && let Some((opening, leaf)) = self.false_opening(exchange, round, None) {
                // Some honest members get another opening first.
                self.propose(exchange, round, &self.honest()[..1], None, false);
                reply.progress.votes.push(world.sign(byzantine, rules::vote(&world.view, leaf.hash(), 1)));
                reply.progress.opening = Some(opening);
            }
        }
        if let Some(certificate) = &request.progress.certificate {
            let message = Message::released(world.view.cluster(), ExchangeId::new([0; 32]));
            reply.share = Some((certificate.leaf().verdict, world.shares[byzantine].sign(&message)));
            self.direct.report.count(Effect::InvalidShareSent, true);
        }
        match self.random.random_range(0..20) {
            0 => reply.progress.token = Some((Verdict::Withdrawn, [1; Token::SIZE])),
            1 => {
                reply.progress.votes = vec![Signed::sign(
                    *world.vote(0, 0, |_| {}).payload(),
                    world.key(byzantine),
                    &world.identities[0],
                )]
            }
            2 => reply.progress.revocation = Some(vec![1]),
            3 => reply.progress.certificate = self.hidden_certificates(exchange).pop(),
            _ => {}
        }
        Some(reply)
    }
}
