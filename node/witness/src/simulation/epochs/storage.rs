//! What a simulated member stores about reconfigurations, and its history of past epochs.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::rc::Rc;

use fairpost_proto::evidence_log::VerdictRecord;
use fairpost_proto::ids::{Digest, ExchangeId, Timestamp};
use fairpost_proto::log_entry::ClientCommand;

use super::fixture::RETENTION;
use crate::epoch::next_view::{ClusterSignedConfig, NextViewStore, SignedNextConfig};
use crate::epoch::revocations::{RevocationList, RevocationsInForce};
use crate::epoch::tenure::{HandoverStage, Tenure};
use crate::records::{evidence_rank, is_erasable};
use crate::signing::persistent_state::PreviousEpochMailState;
use crate::simulation::disabled_rules::DisabledSafetyRule;
use crate::simulation::member_storage::MemberStorage;

/// The synced state of one epoch.
#[derive(Clone, Default)]
pub(crate) struct EpochFiles {
    pub(crate) signed_config: Option<Rc<ClusterSignedConfig>>,
    pub(crate) is_cancelled: bool,
    pub(crate) is_reinstated: bool,
    successor: Option<SignedNextConfig>,
    pub(crate) next: Option<Rc<ClusterSignedConfig>>,
    pub(crate) is_frozen: bool,
    pub(crate) revocations: Option<RevocationList>,
    /// The revocations that were confirmed, or saved from a truncated branch.
    pub(crate) synced_revocations: RevocationList,
    pub(crate) inherited: HashMap<ExchangeId, PreviousEpochMailState>,
    pub(crate) evidence: HashMap<ExchangeId, Vec<ClientCommand>>,
    /// Set once all exchanges are imported.
    pub(crate) completion: Option<Timestamp>,
    pub(crate) history: History,
}

/// The state that a crash loses.
#[derive(Default)]
pub(crate) struct EpochState {
    pub(crate) tenure: Tenure,
    pub(crate) revocations: RevocationsInForce,
    /// Imported exchanges for which there was nothing to store.
    pub(crate) blank: RefCell<HashMap<ExchangeId, Timestamp>>,
}

impl EpochState {
    pub(in crate::simulation) fn load(files: &EpochFiles, disabled_rule: Option<DisabledSafetyRule>) -> Self {
        let state = Self::default();
        state.tenure.set_end_from_next_view(files.successor.as_ref(), files.next.as_deref());
        if files.is_frozen && disabled_rule != Some(DisabledSafetyRule::Freeze) {
            state.tenure.advance_to(HandoverStage::Frozen);
            state.tenure.mark_freeze_synced();
        }
        if let Some(signed_config) = &files.signed_config {
            state.tenure.set_boundary(signed_config.starts_at);
            if signed_config.has_closings() {
                state.tenure.expect_closings();
            }
            let is_complete =
                files.revocations.is_some() || disabled_rule == Some(DisabledSafetyRule::RevocationGap);
            state.revocations.set(files.revocations.clone().unwrap_or_default(), is_complete);
        }
        state
    }
}

impl NextViewStore for MemberStorage {
    type Error = Infallible;

    fn is_cancelled(&self, _: Digest) -> Result<bool, Infallible> {
        Ok(self.disk(|disk| disk.epoch.is_cancelled))
    }

    fn is_reinstated(&self, _: Digest) -> Result<bool, Infallible> {
        Ok(self.disk(|disk| disk.epoch.is_reinstated))
    }

    fn successor(&self) -> Result<Option<SignedNextConfig>, Infallible> {
        Ok(self
            .disk(|disk| disk.epoch.successor.clone())
            .filter(|_| self.disabled_rule() != Some(DisabledSafetyRule::NextView)))
    }

    fn put_successor(&self, successor: &SignedNextConfig) -> Result<(), Infallible> {
        self.disk(|disk| disk.epoch.successor = Some(successor.clone()));
        Ok(())
    }
}

/// A server's records by exchange and epoch, which all its epochs share.
#[derive(Clone, Default)]
pub(crate) struct History(Rc<RefCell<BTreeMap<(ExchangeId, u32), VerdictRecord>>>);

impl History {
    pub(crate) fn has(&self, exchange: &ExchangeId) -> bool {
        self.0.borrow().range((*exchange, 0)..=(*exchange, u32::MAX)).next().is_some()
    }

    pub(crate) fn find(&self, exchange: &ExchangeId) -> Option<VerdictRecord> {
        self.0
            .borrow()
            .range((*exchange, 0)..=(*exchange, u32::MAX))
            .map(|(_, it)| it.clone())
            .max_by_key(evidence_rank)
    }

    pub(crate) fn all(&self) -> Vec<VerdictRecord> {
        self.0.borrow().values().cloned().collect()
    }

    pub(crate) fn wants(&self, record: &VerdictRecord) -> bool {
        self.0.borrow().get(&(record.leaf.exchange, record.epoch)).map(evidence_rank)
            < Some(evidence_rank(record))
    }

    pub(crate) fn put(&self, record: VerdictRecord) {
        if self.wants(&record) {
            self.0.borrow_mut().insert((record.leaf.exchange, record.epoch), record);
        }
    }

    pub(crate) fn erase(&self, now: Timestamp) {
        for record in self.0.borrow_mut().values_mut().filter(|it| is_erasable(it.leaf.time, RETENTION, now))
        {
            (record.nro, record.evidence, record.dropped) = (None, None, record.dropped.or(Some(now)));
        }
    }
}
