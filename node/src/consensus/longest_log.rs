//! Keeps the member with the longest log from blocking an election in which every vote is needed.
//!
//! # Specification
//!
//! Raft gives no vote to a shorter log, and relies on the member with the longest to run. But that member may be
//! deposed, banned or drained, or have an entry from the future, which the others refuse. So it **waives** the
//! comparison if
//!
//! - it may not run, or wrote its last entry itself, since a deposed leader may not know of its ban yet;
//! - the candidate has all that is committed here; and
//! - the candidate shows `f + 1` grants, and every majority includes one of those voters. With four members, that holds
//!   for any two. In other clusters the member with the longest log runs once the bans are suspended.
//!
//! # Guarantees
//!
//! - Raft's argument holds: a committed entry is on a majority, so one of those voters has it, and has compared its log
//!   with the candidate's before anybody could waive that (test `a_lagging_candidate_gets_no_vote_on_its_own`).
//! - A Byzantine candidate gains nothing, since it can claim any log. The lease and all other checks still apply.
//! - Any three of four members elect a leader (the other tests in `tests/bare_majority.rs`).

use super::handle::{PeerMessageError, RaftHandle};
use super::message::ElectionRequest;
use super::step_down::UnappliedLogEntries;

impl RaftHandle {
    /// Whether this node has entries that the candidate lacks, and would vote for it all the same, given `f + 1` grants.
    pub(super) async fn waives_longer_log(
        &self,
        request: &ElectionRequest,
    ) -> Result<bool, PeerMessageError> {
        let Some(last_log_id) = self.last_log_id().filter(|id| Some(*id) > request.last_log_id) else {
            return Ok(false);
        };
        let (_, committed) = self.vote_and_committed().await?;
        Ok(self.inner().vote_tracker.honest_grant_meets_every_majority()
            && request.last_log_id >= committed
            && (last_log_id.leader_id.node_id == self.id()
                || self.ineligibility_reason(&mut UnappliedLogEntries::default()).is_some()))
    }
}
