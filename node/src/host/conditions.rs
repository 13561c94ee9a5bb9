//! Lasting problems that only this server can see, and that it reports to its operators.
//!
//! They are kept only in memory: the component that has set one sets it again after a restart.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::{info, warn};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub(crate) enum ConditionKind {
    /// Stored data is damaged, or was set aside.
    Damage,
    /// Something is wrong with one of this server's epochs.
    Epoch,
    /// A key share of an earlier epoch could not be erased.
    OldShare,
    /// The escrow file of the key share could not be renewed.
    Escrow,
    /// Verdicts have no proof here. The text begins with their number.
    Proofs,
    /// This server would not vote on a new mail. The text is the cause.
    NotVoting,
    /// A server that a disaster recovery has replaced is running.
    OldServers,
}

impl ConditionKind {
    pub(crate) const ALL: &[Self] = &[
        Self::Damage,
        Self::Epoch,
        Self::OldShare,
        Self::Escrow,
        Self::Proofs,
        Self::NotVoting,
        Self::OldServers,
    ];

    /// The kind's name in the API and in metrics.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Damage => "damage",
            Self::Epoch => "epoch",
            Self::OldShare => "old-share",
            Self::Escrow => "escrow",
            Self::Proofs => "proofs",
            Self::NotVoting => "not-voting",
            Self::OldServers => "old-servers",
        }
    }

    pub(crate) fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.word() == name)
    }
}

/// Clones share the same state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Conditions(Arc<Mutex<BTreeMap<(ConditionKind, String), String>>>);

impl Conditions {
    /// Reports a problem, and logs it if it is new. `subject` tells problems of one kind apart. Operators see up to 400
    /// characters of `text`, after the member's name and a colon.
    pub(crate) fn set(&self, kind: ConditionKind, subject: &str, text: String) {
        if self.0.lock().insert((kind, subject.to_owned()), text.clone()).is_none() {
            warn!(kind = kind.word(), "{text}");
        }
    }

    pub(crate) fn clear(&self, kind: ConditionKind, subject: &str) {
        if self.0.lock().remove(&(kind, subject.to_owned())).is_some() {
            info!(kind = kind.word(), subject, "a problem that was reported earlier is resolved");
        }
    }

    pub(crate) fn scoped(&self, kind: ConditionKind, subject: String) -> ScopedCondition {
        ScopedCondition { conditions: self.clone(), kind, subject }
    }

    pub(crate) fn has(&self, kind: ConditionKind) -> bool {
        self.0.lock().keys().any(|(active_kind, _)| *active_kind == kind)
    }

    pub(crate) fn all(&self) -> Vec<(ConditionKind, String)> {
        self.0.lock().iter().map(|((kind, _), text)| (*kind, text.clone())).collect()
    }
}

/// One problem that a task reports. It is cleared when the task ends, as with its epoch.
pub(crate) struct ScopedCondition {
    conditions: Conditions,
    kind: ConditionKind,
    subject: String,
}

impl ScopedCondition {
    /// Reports the problem, or that there is none.
    pub(crate) fn update(&self, problem: Option<String>) {
        match problem {
            Some(text) => self.conditions.set(self.kind, &self.subject, text),
            None => self.conditions.clear(self.kind, &self.subject),
        }
    }
}

impl Drop for ScopedCondition {
    fn drop(&mut self) {
        self.update(None);
    }
}
