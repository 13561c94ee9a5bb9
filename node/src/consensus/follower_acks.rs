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

/// A node ends its own term only so often: a member that lies would have all others take turns. Meanwhile such a member is as one that is away.
const PAUSE: Duration = Duration::from_secs(60);
/// Of so many members three are a majority. For two others to be counted with one that has lost its log, they must have been a majority with it.
const SMALL: usize = 5;

/// Clones are the same.
#[derive(Clone)]
pub(super) struct FollowerAcks(Arc<Inner>);

struct Inner {
    /// Whether openraft miscounts.
    matters: bool,
    /// Up to where each member has the log of this vote's leader.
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
    /// Among so many members.
    pub(super) fn new(members: usize) -> Self {
        let matters = members > SMALL;
        Self(Arc::new(Inner { matters, members: Mutex::default(), lost: Mutex::default() }))
    }

    /// Whether the term of the leader with this vote goes on.
    pub(super) fn check_term(&self, vote: Vote) -> Result<(), RaftProtocolViolation> {
        match &*self.0.lost.lock() {
            Some(lost) if lost.vote == vote => Err(lost.problem.clone()),
            _ => Ok(()),
        }
    }

    /// This member has told the leader with this vote that it has the log up to there.
    pub(super) fn add(&self, member: u64, vote: Vote, last: Option<LogId>) {
        let Some(last) = last.filter(|_| self.0.matters) else { return };
        let mut members = self.0.members.lock();
        let known = members.entry(member).or_insert((vote, last.index));
        *known = if known.0 == vote { (vote, known.1.max(last.index)) } else { (vote, last.index) };
    }

    /// Whether this member may lack an entry of the log of the leader with this vote.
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
