//! What the leader owes this member for a command.
//!
//! # Specification
//!
//! The leader must get the command's effect into this member's ledger. It owes nothing for a mail that this epoch does
//! not decide, or for a request under a revoked certificate.
//!
//! A leader could also keep the entry from a member whose vote is needed. So in two cases it owes the quorum
//! certificate as well, unless this member has itself declined to vote:
//!
//! - for a request that a party has sent to this member, until a later round is opened;
//! - for a later round that this ledger has, and that another member still asks for.
//!
//! # Guarantees
//!
//! - A command for which nobody votes does not count against the leader (test
//!   `probes_for_undecidable_commands_depose_nobody`).
//! - A later round that reaches too few members does (test `hiding_a_round_from_one_member_fails`).

use std::future::pending;

use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::log_entry::Command;

use super::RequestCoordinator;
use super::command_effect::{Effect, Progress};
use crate::ledger::{MailOutcomeLookup as _, RecordedMailOutcome};
use crate::signing;

/// How far the leader must bring a command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Recorded,
    Certified,
}

pub(super) struct LeaderDuty {
    pub(super) contact: RequestCoordinator,
    pub(super) command: Command,
    pub(super) effect: Effect,
    goal: Goal,
    /// The leader and its term when the duty arose.
    followed: Option<(u64, u64)>,
}

impl LeaderDuty {
    pub(super) fn new(contact: &RequestCoordinator, command: Command, effect: Effect, goal: Goal) -> Self {
        Self { contact: contact.clone(), command, effect, goal, followed: contact.consensus.followed() }
    }

    /// The duty for a command that another member reports as pending.
    pub(super) fn requested(contact: &RequestCoordinator, command: Command, effect: Effect) -> Self {
        let mut duty = Self::new(contact, command, effect, Goal::Recorded);
        if matches!(effect, Effect::Round(..)) && duty.progress() == Some(Progress::Recorded) {
            duty.goal = Goal::Certified;
        }
        duty
    }

    /// Whether the leader may have to open yet another round to fulfil the duty.
    pub(super) const fn may_take_another_round(&self) -> bool {
        matches!((self.goal, self.effect), (Goal::Certified, Effect::Round(..)))
    }

    pub(super) fn has_same_leader(&self) -> bool {
        self.contact.consensus.followed() == self.followed
    }

    /// `None` if the ledger can't be read, which is not the leader's fault.
    fn progress(&self) -> Option<Progress> {
        let ledger = &self.contact.ledger;
        self.effect.progress(ledger.level(&self.contact.view), ledger).ok()
    }

    /// Whether the ledger lacks the effect, and could record it next.
    pub(super) fn is_due(&self) -> bool {
        self.progress() == Some(Progress::Due)
    }

    /// Waits until one of this member's own commands has succeeded.
    pub(super) async fn fulfilled(&self) {
        if let (Goal::Certified, Effect::Verdict(exchange, _)) = (self.goal, self.effect) {
            let _ = self.contact.witness.certified(&exchange).await;
            return;
        }
        let mut applied = self.contact.ledger.watch();
        while self.progress() != Some(Progress::Recorded) {
            if applied.changed().await.is_err() {
                return pending().await;
            }
        }
    }

    /// Whether the epoch's bounds and inherited revocations let this member take part in the command.
    pub(super) fn is_for_this_member(&self) -> bool {
        let tenure = self.contact.ledger.tenure();
        let decides =
            |nro: &[u8]| tenure.revocations().is_complete() && tenure.votes_for(nro) && !tenure.rejects(nro);
        match &self.command {
            Command::Party(demand) => {
                decides(&demand.nro) && self.contact.check_inherited_revocations(demand).is_ok()
            }
            Command::Round(opening) => decides(&opening.nro),
            Command::Upgrade(_) | Command::Revoke(_) => true,
        }
    }

    pub(super) fn is_owed(&self) -> bool {
        self.is_for_this_member()
            && match self.progress() {
                Some(Progress::Due) => true,
                Some(Progress::Recorded) => {
                    self.goal == Goal::Certified && self.owes_certificate().unwrap_or(false)
                }
                Some(Progress::Premature) | None => false,
            }
    }

    fn owes_certificate(&self) -> Result<bool, signing::Error> {
        let RequestCoordinator { ledger, witness, collector, .. } = &self.contact;
        let (Effect::Verdict(exchange, _) | Effect::Round(exchange, _)) = self.effect else {
            return Ok(false);
        };
        let Some(last) = ledger.standing(&exchange)? else { return Ok(false) };
        // A leader can spoil a round, and its successor is not to blame for that.
        if !self.has_same_leader() || collector.has_token(&exchange)? || witness.is_certified(&exchange)? {
            return Ok(false);
        }
        let has_abstained = !witness.may_sign()
            || (witness.voted()? >= last.sequence && witness.voted_round(&exchange)? < Some(last.round));
        if matches!(self.effect, Effect::Round(..)) {
            return Ok(!has_abstained);
        }
        Ok(last.round == VotingRound::FIRST && (!has_abstained || self.came_late(&last)?))
    }

    /// Whether the entry arrived too long after its timestamp to get a vote, for which the leader is to blame.
    fn came_late(&self, last: &RecordedMailOutcome) -> Result<bool, signing::Error> {
        let Some(block) = self.contact.ledger.block(last.sequence)? else { return Ok(false) };
        let seen = self.contact.consensus.first_seen(block.index).ok().flatten();
        Ok(seen.is_some_and(|seen| seen.distance(block.time) > self.contact.view.parameters().skew))
    }
}
