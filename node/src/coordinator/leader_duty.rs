//! What the leader owes this member for a command.
//!
//! # Specification
//!
//! The leader must get the command's effect into this member's ledger. It owes nothing for a mail that this epoch does
//! not decide, or that direct rounds have taken over, or for a request under a revoked certificate.
//!
//! A leader could also keep an entry from a member whose vote is needed, or abort each round with the next. So it owes
//!
//! - the quorum certificate or a later round for a request that a party has sent to this member, unless this member
//!   has itself declined to vote;
//! - the token for a mail in this ledger that a party or a member is waiting for, in however many rounds, unless
//!   nothing can decide that mail yet.
//!
//! # Guarantees
//!
//! - A command for which nobody votes does not count against the leader (test
//!   `probes_for_undecidable_commands_depose_nobody`).
//! - Rounds that never lead to a token do (tests `hiding_a_round_from_one_member_fails`,
//!   `hiding_the_first_round_fails`, `aborting_each_round_with_the_next_fails`).

use std::future::pending;
use std::time::Duration;

use fairpost_proto::cose::Signed;
use fairpost_proto::evidence::Nro;
use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::{ExchangeId, Verdict};
use fairpost_proto::log_entry::Command;
use tokio::time::{sleep, timeout};

use super::RequestCoordinator;
use super::command_effect::{Effect, Progress};
use crate::host::clock;
use crate::ledger::{MailOutcomeLookup as _, RecordedMailOutcome};
use crate::signing;

/// How often a member looks for a token that is late.
pub(super) const TOKEN_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How far the leader must bring a command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Recorded,
    Certified,
    Token(ExchangeId),
}

pub(super) struct LeaderDuty {
    pub(super) coordinator: RequestCoordinator,
    pub(super) command: Command,
    pub(super) effect: Effect,
    pub(super) goal: Goal,
    /// The leader and its term when the duty arose.
    leader_and_term: Option<(u64, u64)>,
}

impl LeaderDuty {
    pub(super) fn new(
        coordinator: &RequestCoordinator,
        command: Command,
        effect: Effect,
        goal: Goal,
    ) -> Self {
        Self {
            coordinator: coordinator.clone(),
            command,
            effect,
            goal,
            leader_and_term: coordinator.consensus.followed_leader(),
        }
    }

    fn has_same_leader(&self) -> bool {
        self.coordinator.consensus.followed_leader() == self.leader_and_term
    }

    /// The leader that had this duty, if it leads no more.
    pub(super) fn replaced_leader(&self) -> Option<u64> {
        self.leader_and_term.filter(|_| !self.has_same_leader()).map(|(leader, _)| leader)
    }

    /// `None` if the ledger can't be read, which is not the leader's fault.
    fn progress(&self) -> Option<Progress> {
        let ledger = &self.coordinator.ledger;
        self.effect.progress(ledger.recorded_level(&self.coordinator.view), ledger).ok()
    }

    /// Whether the ledger lacks the effect, and could record it next.
    pub(super) fn is_pending(&self) -> bool {
        self.progress() == Some(Progress::Pending)
    }

    /// Waits until a command that this server has submitted reaches its goal.
    pub(super) async fn wait_until_fulfilled(&self) {
        if let (Goal::Certified, Effect::Verdict(exchange, _)) = (self.goal, self.effect) {
            let _ = self.coordinator.witness.certified(&exchange).await;
            return;
        }
        if let Goal::Token(exchange) = self.goal {
            let collector = &self.coordinator.collector;
            // `has_token` also counts unverified tokens, which any member can forge, so fetch the verified one.
            while !(collector.has_token(&exchange).unwrap_or(false)
                && matches!(
                    timeout(TOKEN_POLL_INTERVAL, Box::pin(collector.token(&exchange))).await,
                    Ok(Ok(_))
                ))
            {
                sleep(TOKEN_POLL_INTERVAL).await;
            }
            return;
        }
        let mut applied = self.coordinator.ledger.watch();
        while self.progress() != Some(Progress::Recorded) {
            if applied.changed().await.is_err() {
                return pending().await;
            }
        }
    }

    /// Whether the epoch's bounds and inherited revocations let this member take part in the command.
    pub(super) fn may_participate(&self) -> bool {
        let tenure = self.coordinator.ledger.tenure();
        let epoch_decides =
            |nro: &[u8]| tenure.revocations().is_complete() && tenure.votes_for(nro) && !tenure.has_stopped();
        if let Effect::Verdict(exchange, _) | Effect::Round(exchange, _) = &self.effect
            && self.coordinator.has_left_log(exchange)
        {
            return false;
        }
        match &self.command {
            Command::Party(command) => {
                epoch_decides(&command.nro) && self.coordinator.check_revocations(command).is_ok()
            }
            Command::Round(opening) => epoch_decides(&opening.nro),
            Command::Upgrade(_) | Command::Revoke(_) => true,
        }
    }

    /// Whether the leader has yet to bring the command to its goal, and is responsible for the delay.
    pub(super) fn is_owed(&self) -> bool {
        self.may_participate()
            && match self.progress() {
                Some(Progress::Pending) => !matches!(self.goal, Goal::Token(_)),
                // A leader can spoil a round, and its successor is not to blame for that.
                Some(Progress::Recorded) if self.has_same_leader() => match self.goal {
                    Goal::Recorded => false,
                    Goal::Certified => self.owes_certificate().unwrap_or(false),
                    Goal::Token(exchange) => {
                        let witness = &self.coordinator.witness;
                        witness.may_sign() && matches!(witness.verdict_record(&exchange), Ok(None))
                    }
                },
                _ => false,
            }
    }

    /// Whether the mail is still in round 1 without a quorum certificate or token. The leader is excused if this server
    /// has abstained, unless the leader's delay was the cause.
    fn owes_certificate(&self) -> Result<bool, signing::Error> {
        let RequestCoordinator { ledger, witness, collector, .. } = &self.coordinator;
        let Effect::Verdict(exchange, _) = self.effect else { return Ok(false) };
        let Some(outcome) = ledger.standing(&exchange)? else { return Ok(false) };
        if collector.has_token(&exchange)? || witness.is_certified(&exchange)? {
            return Ok(false);
        }
        let has_abstained = !witness.may_sign()
            || (witness.voted()? >= outcome.sequence
                && witness.voted_round(&exchange)? < Some(outcome.round));
        Ok(outcome.round == VotingRound::FIRST && (!has_abstained || self.entry_arrived_late(&outcome)?))
    }

    /// Whether the entry arrived too long after its timestamp to get a vote, for which the leader is to blame.
    fn entry_arrived_late(&self, outcome: &RecordedMailOutcome) -> Result<bool, signing::Error> {
        let Some(block) = self.coordinator.ledger.block(outcome.sequence)? else { return Ok(false) };
        let arrived_at = self.coordinator.consensus.first_seen(block.index).ok().flatten();
        Ok(arrived_at.is_some_and(|arrived_at| {
            arrived_at.distance(block.time) > self.coordinator.view.parameters().skew
        }))
    }
}

impl RequestCoordinator {
    /// The round of a mail in this ledger, if the honest members could decide it now. This checks signatures.
    pub(super) fn decidable_round(&self, exchange: &ExchangeId) -> Option<VotingRound> {
        let (record, tenure, now) =
            (self.ledger.exchange(exchange).ok()??, self.ledger.tenure(), clock::now());
        // After a disaster recovery, no honest member votes on an older mail.
        if !tenure.has_closings() && tenure.may_be_in_history(&record.nro) {
            return None;
        }
        let expires = Signed::<Nro>::parse(&record.nro).ok()?.payload().terms.expires;
        // Every round repeats an inherited leaf, even one for which nobody votes.
        signing::safety_rules::may_prove(&record.leaf, expires, self.view.parameters().grace).ok()?;
        let is_decidable = self.is_certified_anywhere(exchange).ok()?
            || now >= expires.plus(self.view.parameters().grace)
            || (record.leaf.verdict != Verdict::Released || now < expires)
                && self.check_revocations(&record.command()).is_ok()
                && self.verify_command(&record.command().into()).is_ok();
        is_decidable.then_some(record.leaf.round)
    }
}
