//! Backpressure for entries that are committed but not yet applied.
//!
//! # Specification
//!
//! openraft reads committed entries into memory as they arrive. A member that is catching up with a slow disk would
//! receive the log faster than it applies it, and run out of memory. So incoming entries, and the response to them, are
//! delayed while more than [`MOST`] committed bytes are unapplied. Heartbeats still count meanwhile.
//!
//! # Guarantees
//!
//! openraft's queue of entries to apply is bounded by [`MOST`] plus one message, however slow the state machine is
//! (test `a_slow_member_takes_in_no_more`).

use std::collections::VecDeque;

use openraft::EntryPayload;
use parking_lot::Mutex;

use super::types::Entry;

/// Limit on unapplied bytes. One more message may exceed it.
pub(super) const MOST: usize = 16 << 20;
/// Memory overhead of an entry, in addition to its payload.
const ENTRY: usize = 256;

/// The entries received since startup and not yet applied: for each message, its last index and its size in bytes.
#[derive(Default)]
pub(super) struct UnappliedEntryBacklog(Mutex<VecDeque<(u64, usize)>>);

/// Estimates the memory that these entries use.
pub(super) fn size(entries: &[Entry]) -> usize {
    let size = |entry: &Entry| match &entry.payload {
        EntryPayload::Normal(proposal) => ENTRY + proposal.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => ENTRY,
    };
    entries.iter().map(size).sum()
}

impl UnappliedEntryBacklog {
    /// Records that `bytes` of entries were accepted, up to index `last`.
    pub(super) fn add(&self, last: u64, bytes: usize) {
        let mut waiting = self.0.lock();
        // What comes once more, or in the place of others, does not wait twice.
        waiting.retain(|(before, _)| *before < last);
        waiting.push_back((last, bytes));
    }

    /// Whether the backlog is within its limit, given the last applied index.
    pub(super) fn has_room(&self, applied: Option<u64>) -> bool {
        let mut waiting = self.0.lock();
        waiting.retain(|(last, _)| Some(*last) > applied);
        waiting.iter().map(|(_, bytes)| bytes).sum::<usize>() <= MOST
    }
}
