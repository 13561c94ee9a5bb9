//! Signals of a possible fork, for the witness to investigate.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::watch;

/// Tells of entries that do not follow what is here. A leader that lies can bring that about, too: it is a reason to ask the others.
#[derive(Clone, Debug)]
pub struct LogDivergenceSignals {
    /// The highest sequence in whose place an entry was applied that names another history, or a snapshot has one; 0 if none does.
    strange: Arc<AtomicU64>,
    /// Whether the leader's log contradicts what is committed here.
    contradicted: watch::Receiver<bool>,
}

impl LogDivergenceSignals {
    /// What Raft tells, as to what is committed; and the ledger's machine is to tell the rest.
    pub fn new(contradicted: watch::Receiver<bool>, strange: Arc<AtomicU64>) -> Self {
        Self { strange, contradicted }
    }

    /// Nothing is ever told.
    #[cfg(test)]
    pub(crate) fn none() -> Self {
        Self::new(watch::channel(false).1, Arc::default())
    }

    /// Up to which sequence others may have entries that this node can't have.
    pub fn beyond(&self) -> u64 {
        if *self.contradicted.borrow() { u64::MAX } else { self.strange.load(Ordering::SeqCst) }
    }
}
