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
pub struct RaftStatus {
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
pub struct PeerLogPosition {
    log: LogStore,
    end: LogId,
    /// The last entry that is committed locally.
    committed: Option<LogId>,
    /// The last entry that is applied locally.
    applied: Option<LogId>,
}

/// How a peer's log compares with the local one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PeerLogComparison {
    /// Whether the peer's last entry is committed locally.
    pub committed: bool,
    /// Whether the logs have diverged: the peer can no longer get what it lacks, because it has a different entry at or
    /// before that index.
    pub parted: bool,
}

impl PeerLogPosition {
    /// Its index in Raft's log, if the local state machine has applied that far.
    pub fn applied(&self) -> Option<u64> {
        (Some(self.end) <= self.applied).then_some(self.end.index)
    }

    /// Compares the logs. `lacking` is the index of the first locally applied entry that the peer lacks, if any.
    /// Blocking: it reads a whole entry, which may be megabytes.
    pub fn compare(&self, lacking: Option<u64>) -> PeerLogComparison {
        let held = self.log.id(self.end.index);
        let held = held.inspect_err(|error| warn!(%error, "failed to read the Raft log")).ok();
        let committed = self.committed.filter(|committed| self.end.index <= committed.index);
        PeerLogComparison {
            committed: match (held, committed) {
                (Some(Some(held)), Some(_)) => held == self.end,
                // What is purged nobody goes on from.
                (Some(None), Some(committed)) => self.end <= committed,
                _ => false,
            },
            parted: lacking.is_some_and(|index| {
                // What is purged can't be compared, and whoever is as far behind gets a snapshot.
                index <= self.end.index || held.flatten().is_some_and(|held| held != self.end)
            }),
        }
    }
}

impl RaftHandle {
    pub fn status(&self) -> RaftStatus {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow();
        let silent = *self.inner().unheard.borrow();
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
            leader: metrics.current_leader.filter(|leader| silent != Some((*leader, metrics.current_term))),
            last_log_index: log_id_encoding::within(metrics.last_log_index.unwrap_or_default()),
            applied_index: metrics.last_applied.map_or(0, |applied| log_id_encoding::within(applied.index)),
            purged_index: metrics.purged.map_or(0, |purged| log_id_encoding::within(purged.index)),
        }
    }

    /// Whether this node believes that it leads, but no majority has answered it for longer than an election timeout.
    /// The others follow another leader by now, or soon will.
    pub fn leads_without_quorum(&self) -> bool {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow();
        let most = self.options().election_max.as_millis();
        metrics.state == ServerState::Leader
            && metrics.millis_since_quorum_ack.is_some_and(|heard| u128::from(heard) > most)
    }

    /// Decodes the end of a peer's log or of a snapshot ([`AppliedPosition`]), for comparison with the local log.
    /// `None` if the position is malformed, or Raft has stopped.
    ///
    /// [`AppliedPosition`]: super::state_machine_trait::AppliedPosition
    pub async fn locate(&self, position: impl Into<Bytes>) -> Option<PeerLogPosition> {
        let end = LogId::decode(position).ok()?;
        let (_, committed) = self.standing().await.ok()?;
        let applied = self.raft().metrics().borrow().last_applied;
        Some(PeerLogPosition { log: self.log().clone(), end, committed, applied })
    }

    /// The latest time among the next entries to be applied. It reads the log.
    pub(crate) fn latest_unapplied_time(&self) -> anyhow::Result<Option<Timestamp>> {
        let applied = self.raft().metrics().borrow().last_applied;
        Ok(self.log().latest_stamp(applied.map_or(0, |applied| applied.index.saturating_add(1)))?)
    }

    pub fn term(&self) -> u64 {
        self.raft().metrics().borrow().current_term
    }

    /// Waits until the leader changes or is lost, for at most `most`.
    pub async fn leader_changed(&self, most: Duration) {
        let mut leader = self.watch_leader();
        // Whether it changed or time ran out, or Raft has stopped: the caller looks for itself.
        if let Ok(Err(_)) = timeout(most, leader.changed()).await {
            tokio::time::sleep(most).await;
        }
    }
}
