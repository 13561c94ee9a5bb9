//! This server's own status, as reported to operators, to members and on its status page.

use std::path::PathBuf;
use std::time::Instant;

use fairpost_api::v1::{Condition, NodeConditions, NodeStatus, ShareState};
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::ids::Timestamp;

use super::Acknowledgements;
use super::cluster_health::SHARE_WAITING_SUFFIX;
use crate::coordinator::RequestCoordinator;
use crate::host::conditions::{ConditionKind, Conditions};
use crate::host::{clock, resource_usage};
use crate::keys::{TlsFile, backup_record};
use crate::reconfiguration::handover::EpochHandover;
use crate::signing;
use crate::telemetry::health::Health;

/// The sources from which a node reports its own status. Clones share the same state.
#[derive(Clone)]
pub(crate) struct LocalStatus {
    pub name: String,
    pub contact: RequestCoordinator,
    pub health: Health,
    pub started: Instant,
    pub tls: TlsFile,
    pub data: PathBuf,
    pub history: crate::history_replication::HistoryReplicator,
    pub succession: std::sync::Arc<crate::reconfiguration::next_epoch::StateKeptAcrossEpochs>,
    pub hand_over: EpochHandover,
    pub acknowledgements: Acknowledgements,
    pub conditions: Conditions,
}

impl LocalStatus {
    /// The last deadline of the previous epoch, as long as this node lacks a complete copy of that epoch's verdicts.
    pub(super) fn previous_epoch_deadline(&self) -> Option<Timestamp> {
        let previous_epoch = self.history.state(self.contact.view.epoch().checked_sub(1)?);
        self.hand_over
            .previous_epoch_last_deadline()
            .filter(|_| previous_epoch.completeness != crate::store::EpochImportStatus::Complete)
    }

    /// The condition of a server that is ready without its Raft log, unless it reports the damage already.
    fn lost_log(&self) -> Option<(ConditionKind, String)> {
        let is_unreported = self.health.not_ready().is_none() && !self.conditions.has(ConditionKind::Damage);
        let reason = self.contact.consensus.barred().filter(|_| is_unreported)?;
        Some((ConditionKind::Damage, format!("{reason}; `fairpostctl key refresh` starts a new log")))
    }

    pub(crate) fn node_conditions(&self) -> NodeConditions {
        let conditions =
            self.history.proof_conditions().into_iter().chain(self.conditions.all()).chain(self.lost_log());
        let conditions =
            conditions.map(|(kind, text)| Condition { kind: kind.word().into(), text }).collect();
        let members = (0..).zip(self.contact.view.members());
        let unreachable_members = members.filter(|(index, _)| self.contact.peers.is_unreachable(*index));
        NodeConditions {
            conditions,
            unreachable: unreachable_members.map(|(_, member)| member.name.clone()).collect(),
            cannot_vote: self.health.cannot_vote() || self.conditions.has(ConditionKind::NotVoting),
            share_backup_epoch: backup_record::latest(&self.succession.config.data)
                .max(backup_record::latest(&self.data)),
        }
    }

    pub(crate) fn status(&self) -> Result<NodeStatus, signing::Error> {
        // Read this before the ledger: a member that sees that this server has stopped takes the reported ledger for
        // final.
        let next_epoch = self.hand_over.next_epoch();
        let (raft, witness) = (self.contact.consensus.status(), &self.contact.witness);
        let state = self.contact.ledger.state();
        let leader =
            raft.leader.and_then(|leader| self.contact.view.members().get(usize::try_from(leader).ok()?));
        // The readiness checks run only periodically, so read the drain and the key share directly.
        let share_problem = || witness.cannot_sign_reason().filter(|_| witness.is_closed());
        let not_ready =
            self.contact.drain.reason().or_else(share_problem).or_else(|| self.health.not_ready());
        let awaits_rollback_check = !witness.may_sign() && !witness.is_closed();
        let not_ready = not_ready
            .map(|reason| if awaits_rollback_check { reason + SHARE_WAITING_SUFFIX } else { reason });
        let disk = resource_usage::disk(&self.data);
        let longest_wait = witness.oldest_uncertified_age();
        let role = match raft.role {
            // A server that is barred from elections only replicates, so it must not count as a voter.
            "follower" | "candidate" if self.contact.consensus.barred().is_some() => "learner",
            role => role,
        };
        Ok(NodeStatus {
            name: self.name.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            role: role.to_owned(),
            term: raft.term,
            leader: leader.map(|member| member.name.clone()).unwrap_or_default(),
            last_log_index: raft.last_log_index,
            applied_index: raft.applied_index,
            sequence: state.sequence,
            evidence_log_size: state.log.size(),
            evidence_log_root: state.log.root().as_bytes().to_vec(),
            share: if witness.may_sign() { ShareState::Working } else { ShareState::Closed }.into(),
            ready: not_ready.is_none(),
            not_ready_because: not_ready.unwrap_or_default(),
            server_time_millis: clock::now().millis(),
            uptime_seconds: self.started.elapsed().as_secs(),
            voted_sequence: witness.voted()?,
            epoch: self.contact.view.epoch(),
            uncertified: witness.uncertified_leaf_count() as u64,
            cpu_seconds: resource_usage::cpu().as_secs_f64(),
            resident_bytes: resource_usage::resident_bytes(),
            blamed: witness.blame().names(),
            certificate_not_after_millis: self.tls.not_after().map(Timestamp::millis),
            oldest_uncertified_millis: longest_wait
                .map(|longest_wait| u64::try_from(longest_wait.as_millis()).unwrap_or(u64::MAX)),
            drained: self.contact.drain.is_drained(),
            disk_free_bytes: disk.map(|(free, _)| free),
            disk_bytes: disk.map(|(_, total)| total),
            disk_full_in_seconds: self.contact.space.full_in().map(|time| time.as_secs()),
            acknowledged: self.acknowledgements.all(clock::now()),
            level: self.contact.ledger.level(&self.contact.view).get().into(),
            newest_level: FeatureLevel::NEWEST.get().into(),
            era: raft.era,
            epoch_before_until_millis: self.previous_epoch_deadline().map(Timestamp::millis),
            next_epoch,
            has_taken_over: self.contact.ledger.tenure().has_taken_over(),
            history: Some(self.history.holdings()),
            pending_change: self.succession.pending_change(),
            epoch_from_millis: self.hand_over.begins().map(Timestamp::millis),
        })
    }
}
