//! What the leader owes this member for a command.
//!
//! # Specification
//!
//! The leader must get the command's effect into this member's ledger. It owes nothing for a mail that this epoch does
//! not decide, or that direct rounds have taken over, or for a request under a revoked certificate.
//!
//! A leader that obstructs a mail's votes instead is left to [direct rounds](crate::direct_rounds).
//!
//! # Guarantees
//!
//! A command for which nobody votes does not count against the leader (test
//! `probes_for_undecidable_commands_depose_nobody`).

use std::future::pending;

use fairpost_proto::log_entry::Command;

use super::RequestCoordinator;
use super::command_effect::{Effect, Progress};

pub(super) struct LeaderDuty {
    pub(super) coordinator: RequestCoordinator,
    pub(super) command: Command,
    pub(super) effect: Effect,
}

impl LeaderDuty {
    /// `None` if the ledger can't be read, which is not the leader's fault.
    fn progress(&self) -> Option<Progress> {
        let ledger = &self.coordinator.ledger;
        self.effect.progress(ledger.recorded_level(&self.coordinator.view), ledger).ok()
    }

    /// Whether the ledger lacks the effect, and could record it next.
    pub(super) fn is_pending(&self) -> bool {
        self.progress() == Some(Progress::Pending)
    }

    /// Waits until the ledger has recorded the effect.
    pub(super) async fn wait_until_fulfilled(&self) {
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

    /// Whether the leader has yet to order the command, and is responsible for the delay.
    pub(super) fn awaits_leader(&self) -> bool {
        self.may_participate() && self.is_pending()
    }
}
