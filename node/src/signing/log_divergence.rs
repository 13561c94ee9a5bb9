//! Signals of a possible fork, for the witness to investigate.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::watch;

/// Signals entries that do not follow the local log. A Byzantine leader can trigger this too, so it is only a reason to
/// query the other members.
#[derive(Clone, Debug)]
pub(crate) struct LogDivergenceNotifier {
    /// The highest sequence at which an applied entry or a snapshot named a different history; 0 if none has.
    highest_conflict: Arc<AtomicU64>,
    /// Whether the leader's log contradicts what is committed here.
    has_log_conflict: watch::Receiver<bool>,
}

impl LogDivergenceNotifier {
    /// Raft sets `has_log_conflict` if the leader contradicts committed entries. The state machine sets
    /// `highest_conflict` to the highest sequence at which an entry or a snapshot contradicted the ledger.
    pub(crate) fn new(has_log_conflict: watch::Receiver<bool>, highest_conflict: Arc<AtomicU64>) -> Self {
        Self { highest_conflict, has_log_conflict }
    }

    /// Signals that never fire.
    #[cfg(test)]
    pub(crate) fn none() -> Self {
        Self::new(watch::channel(false).1, Arc::default())
    }

    /// The sequence up to which others may have entries that this node cannot get.
    pub(crate) fn last_conflicting_sequence(&self) -> u64 {
        if *self.has_log_conflict.borrow() { u64::MAX } else { self.highest_conflict.load(Ordering::SeqCst) }
    }
}
