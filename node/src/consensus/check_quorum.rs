//! Detects that this leader can't reach a majority (Ongaro, *Consensus: Bridging Theory and Practice*, 6.2).
//!
//! Such a leader commits nothing, yet its heartbeats keep the followers that it does reach from electing one of
//! themselves. So it [goes silent](super::step_down) (test `a_leader_without_a_majority_gives_way`).
//!
//! Missing acknowledgements alone prove nothing: a follower may be receiving a snapshot, and a silent leader gets none.
//! The leader therefore probes its followers with pre-vote requests, which renew no lease. If a majority answers before
//! another member is elected, it resumes.

use std::sync::atomic::Ordering;

use tokio::time::sleep_until;

use super::elections::probe;
use super::handle::RaftHandle;
use super::network::Network;
use super::transport::Transport;
use crate::host::ticker;

/// How many probes in a row must fail. The first may have timed out while this process was paused.
const FAILURES: u32 = 3;

pub(super) async fn watch<T: Transport>(handle: &RaftHandle, network: &Network<T>) {
    let (patience, mut failures) = (handle.options().election_max, 0_u32);
    let needed = handle.inner().grants.majority().saturating_sub(1);
    loop {
        let is_in_doubt = || handle.is_leader() && !handle.has_leader_lease();
        let vote = handle.raft().metrics().borrow().vote;
        let fails =
            is_in_doubt() && probe(handle, network, vote, needed, patience).await < needed && is_in_doubt();
        failures = if fails { failures.saturating_add(1) } else { 0 };
        let term = if failures < FAILURES { 0 } else { vote.leader_id.term };
        handle.inner().cut_off.store(term, Ordering::Relaxed);
        sleep_until(ticker::next(if fails { patience / 2 } else { patience })).await;
    }
}

impl RaftHandle {
    pub(super) fn is_cut_off(&self) -> bool {
        self.is_leader() && self.inner().cut_off.load(Ordering::Relaxed) == self.term()
    }
}
