//! Makes a leader step down if its clock is wrong, too many members suspect it, it was rolled back, it reaches no
//! majority, or an operator asks.
//!
//! On an operator's request it transfers leadership ([`leader_transfer`](super::leader_transfer)). If that fails, and
//! in all other cases, it stops sending heartbeats. It is then replaced as if it had crashed, and follows the new
//! leader.

use std::sync::atomic::Ordering;
use std::time::Duration;

use fairpost_proto::ids::Timestamp;
use tokio::time::sleep_until;
use tracing::{info, warn};

use super::clock_skew::CannotLeadReason;
use super::handle::RaftHandle;
use crate::host::ticker;

/// The check interval while another node leads.
const REST: Duration = Duration::from_secs(1);

/// Watches until Raft stops.
pub(super) async fn watch(handle: RaftHandle) {
    let (mut leader, mut set_back) = (handle.watch_leader(), handle.log().watch_rollback());
    let mut resting = handle.inner().resting.subscribe();
    let mut tail = UnappliedLogEntries::default();
    let mut held = false;
    loop {
        let follows = follows(&handle);
        let mut unfit = if follows { None } else { handle.unfit_with(tail.latest(&handle)) };
        if !held && unfit == Some(CannotLeadReason::Resting) && handle.hand_over().await.is_ok() {
            unfit = None;
        }
        if unfit.is_some() != held {
            held = unfit.is_some();
            match &unfit {
                Some(unfit) => {
                    warn!(%unfit, "this server must not be leader at the moment: it stops sending \
                    heartbeats, so that another member is elected")
                }
                None => info!(
                    "this server is eligible to be leader again: the problem reported earlier is resolved"
                ),
            }
        }
        handle.inner().silent.store(held, Ordering::Relaxed);
        handle.raft().runtime_config().heartbeat(!held);
        tokio::select! {
            changed = leader.changed() => if changed.is_err() { return },
            Ok(()) = set_back.changed() => {}
            Ok(()) = resting.changed() => {}
            () = sleep_until(ticker::next(if follows { REST } else { handle.options().election_min / 2 })) => {}
        }
    }
}

/// Whether another node leads, so that this node's fitness does not matter.
fn follows(handle: &RaftHandle) -> bool {
    handle.leader().is_some_and(|leader| leader.id != handle.id())
}

/// Caches the latest timestamp among the unapplied entries.
#[derive(Default)]
pub(super) struct UnappliedLogEntries {
    read: Option<(u64, Option<u64>, Option<u64>)>,
    latest: Option<Timestamp>,
}

impl UnappliedLogEntries {
    pub(super) fn latest(&mut self, handle: &RaftHandle) -> Option<Timestamp> {
        let (now, applied) = {
            let metrics = handle.raft().metrics();
            let metrics = metrics.borrow();
            let applied = metrics.last_applied.map(|applied| applied.index);
            ((metrics.current_term, applied, metrics.last_log_index), applied)
        };
        if self.read != Some(now) {
            let from = applied.map_or(0, |applied| applied.saturating_add(1));
            // A log that can't be read stops the node elsewhere.
            self.latest = handle.log().latest_stamp(from).unwrap_or_default();
            self.read = Some(now);
        }
        self.latest
    }
}
