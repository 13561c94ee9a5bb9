//! What the leader owes this member for a command.
//!
//! # Specification
//!
//! The leader must get the command's effect into this member's ledger. It owes nothing for a mail that this epoch does
//! not decide, or for a request under a revoked certificate.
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
pub(super) const TOKEN_POLL: Duration = Duration::from_millis(500);

/// How far the leader must bring a command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Recorded,
    Certified,
    Token(ExchangeId),
}

pub(super) struct LeaderDuty {
    pub(super) contact: RequestCoordinator,
    pub(super) command: Command,
    pub(super) effect: Effect,
    pub(super) goal: Goal,
    /// The leader and its term when the duty arose.
    followed: Option<(u64, u64)>,
}

impl LeaderDuty {
    pub(super) fn new(contact: &RequestCoordinator, command: Command, effect: Effect, goal: Goal) -> Self {
        Self { contact: contact.clone(), command, effect, goal, followed: contact.consensus.followed() }
    }

    fn has_same_leader(&self) -> bool {
        self.contact.consensus.followed() == self.followed
    }

    /// The leader that had this duty, if it leads no more.
    pub(super) fn replaced_leader(&self) -> Option<u64> {
        self.followed.filter(|_| !self.has_same_leader()).map(|(leader, _)| leader)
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
        if let Goal::Token(exchange) = self.goal {
            let collector = &self.contact.collector;
            // Any member can hand in a false token, which counts as being here until it is verified.
            while !(collector.has_token(&exchange).unwrap_or(false)
                && matches!(timeout(TOKEN_POLL, Box::pin(collector.token(&exchange))).await, Ok(Ok(_))))
            {
                sleep(TOKEN_POLL).await;
            }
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
            Command::Party(demand) => decides(&demand.nro) && self.contact.check_revocations(demand).is_ok(),
            Command::Round(opening) => decides(&opening.nro),
            Command::Upgrade(_) | Command::Revoke(_) => true,
        }
    }

    pub(super) fn is_owed(&self) -> bool {
        self.is_for_this_member()
            && match self.progress() {
                Some(Progress::Due) => !matches!(self.goal, Goal::Token(_)),
                // A leader can spoil a round, and its successor is not to blame for that.
                Some(Progress::Recorded) if self.has_same_leader() => match self.goal {
                    Goal::Recorded => false,
                    Goal::Certified => self.owes_certificate().unwrap_or(false),
                    Goal::Token(exchange) => {
                        let witness = &self.contact.witness;
                        witness.may_sign() && matches!(witness.verdict_record(&exchange), Ok(None))
                    }
                },
                _ => false,
            }
    }

    fn owes_certificate(&self) -> Result<bool, signing::Error> {
        let RequestCoordinator { ledger, witness, collector, .. } = &self.contact;
        let Effect::Verdict(exchange, _) = self.effect else { return Ok(false) };
        let Some(last) = ledger.standing(&exchange)? else { return Ok(false) };
        if collector.has_token(&exchange)? || witness.is_certified(&exchange)? {
            return Ok(false);
        }
        let has_abstained = !witness.may_sign()
            || (witness.voted()? >= last.sequence && witness.voted_round(&exchange)? < Some(last.round));
        Ok(last.round == VotingRound::FIRST && (!has_abstained || self.came_late(&last)?))
    }

    /// Whether the entry arrived too long after its timestamp to get a vote, for which the leader is to blame.
    fn came_late(&self, last: &RecordedMailOutcome) -> Result<bool, signing::Error> {
        let Some(block) = self.contact.ledger.block(last.sequence)? else { return Ok(false) };
        let seen = self.contact.consensus.first_seen(block.index).ok().flatten();
        Ok(seen.is_some_and(|seen| seen.distance(block.time) > self.contact.view.parameters().skew))
    }
}

impl RequestCoordinator {
    /// The round of a mail in this ledger, if the honest members could decide it now. This checks signatures.
    pub(super) fn decidable_round(&self, exchange: &ExchangeId) -> Option<VotingRound> {
        let (held, tenure, now) = (self.ledger.exchange(exchange).ok()??, self.ledger.tenure(), clock::now());
        // Below level 4, honest members may disagree for ever on whether they have taken a mail over.
        if !tenure.has_closings() && tenure.may_be_in_history(&held.nro) {
            return None;
        }
        let expires = Signed::<Nro>::parse(&held.nro).ok()?.payload().terms.expires;
        // Every round repeats an inherited leaf, even one for which nobody votes.
        signing::safety_rules::may_prove(&held.leaf, expires, self.view.parameters().grace).ok()?;
        let is_decidable = self.is_certified_anywhere(exchange).ok()?
            || now >= expires.plus(self.view.parameters().grace)
            || (held.leaf.verdict != Verdict::Released || now < expires)
                && self.check_revocations(&held.command()).is_ok()
                && self.verify_command(&held.command().into()).is_ok();
        is_decidable.then_some(held.leaf.round)
    }
}
