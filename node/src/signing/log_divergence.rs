//! Signals of a possible fork, for the witness to investigate.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::watch;

/// Signals entries that do not follow the local log. A Byzantine leader can trigger this too, so it is only a reason to
/// query the other members.
#[derive(Clone, Debug)]
pub struct LogDivergenceNotifier {
    /// The highest sequence at which an applied entry or a snapshot named a different history; 0 if none has.
    strange: Arc<AtomicU64>,
    /// Whether the leader's log contradicts what is committed here.
    contradicted: watch::Receiver<bool>,
}

impl LogDivergenceNotifier {
    /// `contradicted` is set by Raft, for conflicts with committed entries, and `strange` by the state machine.
    pub fn new(contradicted: watch::Receiver<bool>, strange: Arc<AtomicU64>) -> Self {
        Self { strange, contradicted }
    }

    /// Signals that never fire.
    #[cfg(test)]
    pub(crate) fn none() -> Self {
        Self::new(watch::channel(false).1, Arc::default())
    }

    /// The sequence up to which others may have entries that this node cannot get.
    pub fn beyond(&self) -> u64 {
        if *self.contradicted.borrow() { u64::MAX } else { self.strange.load(Ordering::SeqCst) }
    }
}
