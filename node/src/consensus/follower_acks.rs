//! Tracks what followers have acknowledged to this leader, and detects one that has lost it: its log, or its ledger
//! after the log was purged.
//!
//! openraft relies on acknowledgements. With its feature `loosen-follower-log-revert` it resets such a follower's
//! progress, but leaves it ranked among the most advanced. When a majority is four or more members, it can then
//! consider an entry committed that no majority has (test `a_lost_log_commits_nothing_for_others`). So in such clusters
//! the loss is hidden from openraft: this server stops sending and counting for the rest of its term, and the next
//! leader starts from scratch.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::warn;

use super::message_filter::RaftProtocolViolation;
use super::types::{LogId, Vote};

/// The minimum interval between two such resignations, or a Byzantine member could make every leader resign in turn.
/// Meanwhile that member is treated as unreachable.
const PAUSE: Duration = Duration::from_secs(60);
/// The largest cluster whose majority is three, where openraft's miscount is harmless: for two others to be counted
/// with a member that has lost its log, they must have been a majority with it.
const SMALL: usize = 5;

/// The log positions that followers have acknowledged. Clones share state.
#[derive(Clone)]
pub(super) struct FollowerAcks(Arc<Inner>);

struct Inner {
    /// Whether openraft miscounts.
    matters: bool,
    /// For each member, the leader's vote and the last index acknowledged to that leader.
    members: Mutex<BTreeMap<u64, (Vote, u64)>>,
    lost: Mutex<Option<Lost>>,
}

/// Why this node has ended its term as leader.
struct Lost {
    noticed: Instant,
    /// The vote with which it led.
    vote: Vote,
    problem: RaftProtocolViolation,
}

impl FollowerAcks {
    pub(super) fn new(members: usize) -> Self {
        let matters = members > SMALL;
        Self(Arc::new(Inner { matters, members: Mutex::default(), lost: Mutex::default() }))
    }

    /// Fails if this node has given up the term in which it led with this vote.
    pub(super) fn check_term(&self, vote: Vote) -> Result<(), RaftProtocolViolation> {
        match &*self.0.lost.lock() {
            Some(lost) if lost.vote == vote => Err(lost.problem.clone()),
            _ => Ok(()),
        }
    }

    /// Records that this member has acknowledged the log up to `last` to the leader with this vote.
    pub(super) fn add(&self, member: u64, vote: Vote, last: Option<LogId>) {
        let Some(last) = last.filter(|_| self.0.matters) else { return };
        let mut members = self.0.members.lock();
        let known = members.entry(member).or_insert((vote, last.index));
        *known = if known.0 == vote { (vote, known.1.max(last.index)) } else { (vote, last.index) };
    }

    /// Fails if the member had acknowledged the entry that it now `lacks`. That also ends this leader's term, at most
    /// once per `PAUSE`.
    pub(super) fn check(&self, member: u64, vote: Vote, lacks: LogId) -> Result<(), RaftProtocolViolation> {
        match self.0.members.lock().get(&member) {
            Some((of, last)) if *of == vote && lacks.index <= *last => {}
            _ => return Ok(()),
        }
        let (noticed, problem) =
            (Instant::now(), RaftProtocolViolation::Forgotten { node: member, index: lacks.index });
        let mut lost = self.0.lost.lock();
        if lost.as_ref().is_none_or(|lost| noticed.duration_since(lost.noticed) >= PAUSE) {
            warn!(
                member,
                entry = lacks.index,
                "a follower lost entries that it had acknowledged: stepping down as leader"
            );
            *lost = Some(Lost { noticed, vote, problem: problem.clone() });
        }
        Err(problem)
    }
}
