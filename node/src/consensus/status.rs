//! This server's Raft status, in types that do not depend on openraft.

use std::time::Duration;

use bytes::Bytes;
use fairpost_proto::ids::Timestamp;
use openraft::ServerState;
use tokio::time::timeout;
use tracing::warn;

use super::codec::Encode as _;
use super::types::LogId;
use super::{LogStore, RaftHandle, log_id_encoding};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RaftStatus {
    /// leader, follower, candidate, learner or shutdown.
    pub role: &'static str,
    pub term: u64,
    /// The era of Raft's log, within which terms and indexes are counted here.
    pub era: u32,
    /// The ID of the leader that this node follows, if it knows one.
    pub leader: Option<u64>,
    /// Index of the last entry in the log; 0 if there is none.
    pub last_log_index: u64,
    /// Index of the last entry that was applied; 0 if there is none.
    pub applied_index: u64,
    /// Index of the last purged entry; 0 if there is none.
    pub purged_index: u64,
}

/// The end of a peer's log or of a snapshot: see [`RaftHandle::locate`].
#[derive(Debug)]
pub(crate) struct PeerLogPosition {
    log: LogStore,
    peer_last_log_id: LogId,
    /// The last entry that is committed locally.
    committed: Option<LogId>,
    /// The last entry that is applied locally.
    applied: Option<LogId>,
}

/// How a peer's log compares with the local one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PeerLogComparison {
    /// Whether the peer's last entry is committed locally.
    pub committed: bool,
    /// Whether the logs have diverged: the peer can no longer get what it lacks, because it has a different entry at or
    /// before that index.
    pub parted: bool,
}

impl PeerLogPosition {
    /// The index of the peer's last entry, if the local state machine has applied that far.
    pub(crate) fn applied(&self) -> Option<u64> {
        (Some(self.peer_last_log_id) <= self.applied).then_some(self.peer_last_log_id.index)
    }

    /// Finds whether the peer's last entry is committed locally, and whether the logs have diverged (`parted`).
    /// `first_missing` is the index of the first locally applied entry that the peer lacks, if any. Blocking: it reads
    /// a whole entry, which may be megabytes.
    pub(crate) fn compare(&self, first_missing: Option<u64>) -> PeerLogComparison {
        let local_id = self.log.log_id_at(self.peer_last_log_id.index);
        let local_id = local_id.inspect_err(|error| warn!(%error, "failed to read the Raft log")).ok();
        let committed = self.committed.filter(|committed| self.peer_last_log_id.index <= committed.index);
        PeerLogComparison {
            committed: match (local_id, committed) {
                (Some(Some(local_id)), Some(_)) => local_id == self.peer_last_log_id,
                // The local entry was purged, so only the order of the log IDs can be checked.
                (Some(None), Some(committed)) => self.peer_last_log_id <= committed,
                _ => false,
            },
            parted: first_missing.is_some_and(|index| {
                // A purged entry can't be compared, and a peer that far behind gets a snapshot anyway.
                index <= self.peer_last_log_id.index
                    || local_id.flatten().is_some_and(|local_id| local_id != self.peer_last_log_id)
            }),
        }
    }
}

impl RaftHandle {
    /// This node's role and log positions. Terms and indexes are relative to the start of the era.
    pub(crate) fn status(&self) -> RaftStatus {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow();
        let silent_leader = *self.inner().silent_leader.borrow();
        RaftStatus {
            role: match metrics.state {
                ServerState::Leader => "leader",
                ServerState::Follower => "follower",
                ServerState::Candidate => "candidate",
                ServerState::Learner => "learner",
                ServerState::Shutdown => "shutdown",
            },
            term: log_id_encoding::within(metrics.current_term),
            era: u32::try_from(log_id_encoding::of(metrics.current_term)).unwrap_or(u32::MAX),
            leader: metrics
                .current_leader
                .filter(|leader| silent_leader != Some((*leader, metrics.current_term))),
            last_log_index: log_id_encoding::within(metrics.last_log_index.unwrap_or_default()),
            applied_index: metrics.last_applied.map_or(0, |applied| log_id_encoding::within(applied.index)),
            purged_index: metrics.purged.map_or(0, |purged| log_id_encoding::within(purged.index)),
        }
    }

    /// Whether this node believes that it leads, but no majority has answered it for longer than an election timeout.
    /// The others follow another leader by now, or soon will.
    pub(crate) fn leads_without_quorum(&self) -> bool {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow();
        let timeout_millis = self.options().election_max.as_millis();
        metrics.state == ServerState::Leader
            && metrics.millis_since_quorum_ack.is_some_and(|millis| u128::from(millis) > timeout_millis)
    }

    /// Decodes the end of a peer's log or of a snapshot ([`AppliedPosition`]), for comparison with the local log.
    /// `None` if the position is malformed, or Raft has stopped.
    ///
    /// [`AppliedPosition`]: super::state_machine_trait::AppliedPosition
    pub(crate) async fn locate(&self, position: impl Into<Bytes>) -> Option<PeerLogPosition> {
        let end = LogId::decode(position).ok()?;
        let (_, committed) = self.vote_and_committed().await.ok()?;
        let applied = self.raft().metrics().borrow().last_applied;
        Some(PeerLogPosition { log: self.log().clone(), peer_last_log_id: end, committed, applied })
    }

    /// The latest time among the next entries to be applied. It reads the log.
    pub(crate) fn latest_unapplied_time(&self) -> anyhow::Result<Option<Timestamp>> {
        let applied = self.raft().metrics().borrow().last_applied;
        Ok(self.log().latest_entry_time(applied.map_or(0, |applied| applied.index.saturating_add(1)))?)
    }

    pub(crate) fn term(&self) -> u64 {
        self.raft().metrics().borrow().current_term
    }

    /// Waits until the leader changes or is lost, for at most `max_wait`.
    pub(crate) async fn leader_changed(&self, max_wait: Duration) {
        let mut leader = self.watch_leader();
        // If Raft has stopped, the watch returns at once. Sleep then, so that a retrying caller does not spin.
        if let Ok(Err(_)) = timeout(max_wait, leader.changed()).await {
            tokio::time::sleep(max_wait).await;
        }
    }
}
