//! Reads the era from Raft's terms and indexes.
//!
//! Below level 5, earlier releases could reset the log. Each reset began an era, whose number occupies the bits above
//! the lower 36 of every term and index. Such a log continues with its large numbers until the next reconfiguration.

use super::types::LogId;

const ERA_SHIFT: u32 = 36;

/// The era of a term or an index.
pub(crate) const fn of(number: u64) -> u64 {
    number >> ERA_SHIFT
}

/// A term or an index relative to the start of its era, for display.
pub const fn within(number: u64) -> u64 {
    number & ((1 << ERA_SHIFT) - 1)
}

/// Whether an era begins after this position, which no leader has written.
pub(super) const fn is_era_start(id: &LogId) -> bool {
    of(id.leader_id.term) > 0 && within(id.leader_id.term) == 0
}
