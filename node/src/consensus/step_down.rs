//! Makes a leader step down if its clock is wrong, too many members suspect it, it was rolled back, it reaches no
//! majority, or an operator asks.
//!
//! On an operator's request it transfers leadership ([`leader_transfer`](super::leader_transfer)). If that fails, and
//! in all other cases, it stops sending heartbeats. It is then replaced as if it had crashed, and follows the new
//! leader. The others may need its vote for that, although it has the [longest log](super::longest_log).
//!
//! A silent leader resumes if its problem passes first. One that nobody will follow again in its term
//! [leaves that term](RaftHandle::leave_term), since openraft lets no leader run for election.

use std::sync::atomic::Ordering;
use std::time::Duration;

use fairpost_proto::ids::Timestamp;
use tokio::time::sleep_until;
use tracing::{info, warn};

use super::clock_skew::CannotLeadReason;
use super::handle::{PeerMessageError, RaftHandle};
use super::types::Vote;
use crate::host::ticker;

/// The check interval while another node leads.
const FOLLOWER_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Pauses this node's heartbeats whenever it must not lead. If it merely declines to lead (`Resting`), it first tries a
/// leadership transfer. Runs until Raft stops.
pub(super) async fn watch(handle: RaftHandle) {
    let mut leader = handle.watch_leader();
    let mut rolled_back = handle.log().watch_rollback();
    let mut decline_leadership = handle.inner().decline_leadership_until.subscribe();
    let mut unapplied = UnappliedLogEntries::default();
    let mut heartbeats_paused = false;
    loop {
        let is_follower = has_other_leader(&handle);
        let mut reason =
            if is_follower { None } else { handle.cannot_lead_reason_with(unapplied.latest_time(&handle)) };
        if !heartbeats_paused
            && reason == Some(CannotLeadReason::Resting)
            && handle.transfer_if_declining().await.is_ok()
        {
            reason = None;
        }
        if reason.is_some() != heartbeats_paused {
            heartbeats_paused = reason.is_some();
            match &reason {
                Some(reason) => {
                    warn!(unfit = %reason, "this server must not be leader at the moment: it stops sending \
                    heartbeats, so that another member is elected")
                }
                None => info!(
                    "this server is eligible to be leader again: the problem reported earlier is resolved"
                ),
            }
        }
        handle.inner().heartbeats_paused.store(heartbeats_paused, Ordering::Relaxed);
        handle.raft().runtime_config().heartbeat(!heartbeats_paused);
        tokio::select! {
            changed = leader.changed() => if changed.is_err() { return },
            Ok(()) = rolled_back.changed() => {}
            Ok(()) = decline_leadership.changed() => {}
            () = sleep_until(ticker::next(
                if is_follower { FOLLOWER_CHECK_INTERVAL } else { handle.options().election_min / 2 }
            )) => {}
        }
    }
}

impl RaftHandle {
    /// Turns the leader with this vote into a follower without a leader.
    pub(super) async fn leave_term(&self, leader_vote: Vote) -> Result<(), PeerMessageError> {
        let leader = leader_vote.leader_id;
        warn!(term = leader.term, "this server can no longer lead in its Raft term, and becomes a follower");
        // Within a term, openraft ranks votes by node ID. The next higher one outranks no other leader or candidate,
        // and so disturbs nobody. No grant is signed for it, and its node need not exist.
        self.adopt_vote(Vote::new(leader.term, leader.node_id.saturating_add(1))).await
    }
}

/// Whether another node leads, so that this node's eligibility does not matter.
fn has_other_leader(handle: &RaftHandle) -> bool {
    handle.leader().is_some_and(|leader| leader.id != handle.id())
}

/// Caches the latest timestamp among the unapplied entries.
#[derive(Default)]
pub(super) struct UnappliedLogEntries {
    /// The term, the applied index and the last index at which `latest_time` was read.
    cache_key: Option<(u64, Option<u64>, Option<u64>)>,
    latest_time: Option<Timestamp>,
}

impl UnappliedLogEntries {
    pub(super) fn latest_time(&mut self, handle: &RaftHandle) -> Option<Timestamp> {
        let (cache_key, applied) = {
            let metrics = handle.raft().metrics();
            let metrics = metrics.borrow();
            let applied = metrics.last_applied.map(|applied| applied.index);
            ((metrics.current_term, applied, metrics.last_log_index), applied)
        };
        if self.cache_key != Some(cache_key) {
            let from = applied.map_or(0, |applied| applied.saturating_add(1));
            // A log that can't be read stops the node elsewhere.
            self.latest_time = handle.log().latest_entry_time(from).unwrap_or_default();
            self.cache_key = Some(cache_key);
        }
        self.latest_time
    }
}
