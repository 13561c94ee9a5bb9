//! Tracks the members' clocks, and whether this server's clock is good enough to timestamp entries.
//!
//! # Specification
//!
//! Every Raft message carries its sender's clock. A member votes only for entries that arrived within the allowed skew
//! of their timestamp, and the ledger's time is monotonic. A leader with a wrong clock would therefore get no quorum
//! certificates, and one whose clock is ahead would push the ledger's time so far that later leaders are blocked too.
//! Therefore:
//!
//! - If a leader's clock differs from so many others that fewer than `q` members would vote for its entries, it stops
//!   proposing and sending heartbeats, so that another is elected (`ClockSkewTracker::unfit`).
//! - The same applies if its log has an unapplied entry that is more than the skew ahead of its clock. It then does not
//!   run for election either.
//! - A member grants no vote to a candidate whose clock differs by more than the skew
//!   (`ClockSkewTracker::check_candidate`).
//! - A member does not store an entry whose timestamp is more than the skew ahead of its clock
//!   (`ClockSkewTracker::latest`, [`guard::check_times`](super::message_filter)). So the ledger's time never exceeds a
//!   majority's clocks plus the skew.
//!
//! Each clock reading is stored with the local monotonic time, so that a jump of the local clock is noticed
//! immediately.
//!
//! # Relies on
//!
//! Fewer than `n − q + 1` members have wrong clocks or lie about them. Otherwise no quorum certificate could form
//! anyway.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::ids::{Span, Timestamp};
use parking_lot::Mutex;

use super::log_store::Clock;
use super::message_filter::RaftProtocolViolation;

/// Age after which a clock reading is ignored.
pub(super) const FRESH: Duration = Duration::from_secs(5);
/// How long a clock must appear to be behind before that is trusted, if the messages' transit time is unknown: they may
/// have been delayed for the whole of a network outage.
const LASTING: Duration = Duration::from_secs(2);

/// How far clocks may differ, and how many must agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SkewPolicy {
    pub members: usize,
    /// How many members must vote for an entry.
    pub quorum: usize,
    /// The maximum difference between an entry's timestamp and a voter's clock.
    pub skew: Span,
}

impl SkewPolicy {
    /// Accepts any clock.
    pub const NONE: Self = Self { members: 1, quorum: 0, skew: Span::from_millis(u64::MAX) };
}

/// Why this node must not lead just now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CannotLeadReason {
    #[error(
        "this server's clock shows {now}, and differs from other members' clocks by more than {skew} ({}), so fewer \
         than {quorum} of {members} members would vote for its entries; synchronize the clock (NTP)",
        listed(away)
    )]
    Clock {
        now: Timestamp,
        /// The members whose clocks exceed the skew, each with its offset from this node's in milliseconds (positive:
        /// ahead).
        away: Vec<(u64, i64)>,
        skew: Span,
        quorum: usize,
        members: usize,
    },
    #[error(
        "this server's clock shows {now}, but its log has an uncommitted entry dated {last}, more than {skew} ahead; \
         another member will take over as leader"
    )]
    Log { now: Timestamp, last: Timestamp, skew: Span },
    #[error(
        "this server is giving up leadership because of a drain, a leadership transfer, low disk space or a \
         shutdown"
    )]
    Resting,
    #[error(
        "too many members suspect this server of being a faulty leader, and have stopped following it in this Raft term"
    )]
    Suspected,
    #[error(
        "this server's data was rolled back, so it may have lost entries that it acknowledged; another member will \
         take over as leader"
    )]
    SetBack,
    #[error("this server can't reach a majority; a member that can will take over as leader")]
    CutOff,
}

fn listed(away: &[(u64, i64)]) -> String {
    let each = away.iter().map(|(member, ahead)| format!("member {member} is {ahead:+} ms"));
    each.collect::<Vec<_>>().join(", ")
}

struct Heard {
    theirs: Timestamp,
    /// When the reading arrived.
    at: Instant,
    /// Upper bound on the message's transit time, if known.
    within: Option<Duration>,
    /// Since when all readings have exceeded the skew, if they do.
    away: Option<Instant>,
}

/// This node's clock and the latest readings of the other members' clocks. Clones share state.
#[derive(Clone)]
pub struct ClockSkewTracker {
    clock: Clock,
    agreement: SkewPolicy,
    heard: Arc<Mutex<BTreeMap<u64, Heard>>>,
}

impl ClockSkewTracker {
    pub(super) fn new(clock: Clock, agreement: SkewPolicy) -> Self {
        Self { clock, agreement, heard: Arc::default() }
    }

    pub(super) fn now(&self) -> Timestamp {
        (self.clock)()
    }

    /// The latest timestamp that this node accepts in an entry.
    pub(super) fn latest(&self) -> Timestamp {
        self.now().plus(self.agreement.skew)
    }

    /// Records a member's clock reading that has just arrived. For a response, `asked` is when the request was sent.
    pub(super) fn heard(&self, member: u64, theirs: Timestamp, asked: Option<Instant>) {
        let at = Instant::now();
        let within = asked.map(|asked| at.saturating_duration_since(asked));
        let (now, skew) = (self.now(), self.agreement.skew);
        let mut heard = self.heard.lock();
        let before = heard.get(&member).filter(|before| at.saturating_duration_since(before.at) <= FRESH);
        // What took longer on its way says less than what is known already.
        if let (None, Some(before)) = (asked, before)
            && before.within.is_some()
        {
            return;
        }
        let away = (theirs.distance(now) > skew).then(|| before.and_then(|before| before.away).unwrap_or(at));
        heard.insert(member, Heard { theirs, at, within, away });
    }

    /// How far a member's clock is ahead of this node's, in milliseconds; none if that is not known.
    pub(super) fn ahead(&self, member: u64) -> Option<i64> {
        let heard = self.heard.lock();
        heard.get(&member).and_then(|heard| heard.ahead(self.now(), Instant::now()))
    }

    /// Checks that a candidate's clock is within the skew of this node's.
    pub(super) fn check_candidate(&self, theirs: Timestamp) -> Result<(), RaftProtocolViolation> {
        let (ours, skew) = (self.now(), self.agreement.skew);
        if ours.distance(theirs) > skew {
            Err(RaftProtocolViolation::Clock { ours, theirs, skew })
        } else {
            Ok(())
        }
    }

    /// Whether this member's clock is known to differ from this node's by more than the skew, so that one of them is
    /// wrong.
    pub(super) fn doubts(&self, member: u64) -> bool {
        self.ahead(member).is_some_and(|ahead| ahead.unsigned_abs() > self.agreement.skew.millis())
    }

    /// Checks whether the log has an entry dated more than the skew ahead of the local clock. `last` is the latest
    /// timestamp among the unapplied entries.
    pub(super) fn check_tail(&self, last: Option<Timestamp>) -> Option<CannotLeadReason> {
        let (now, skew) = (self.now(), self.agreement.skew);
        let last = last.filter(|last| *last > now.plus(skew))?;
        Some(CannotLeadReason::Log { now, last, skew })
    }

    /// Why this node's clock is unfit to timestamp entries, if it is. `last` is the latest timestamp among the
    /// unapplied entries.
    pub(super) fn unfit(&self, last: Option<Timestamp>) -> Option<CannotLeadReason> {
        if let Some(unfit) = self.check_tail(last) {
            return Some(unfit);
        }
        let SkewPolicy { members, quorum, skew } = self.agreement;
        let away = self.contradicted()?;
        Some(CannotLeadReason::Clock { now: self.now(), away, skew, quorum, members })
    }

    /// The members whose clocks exceed the skew, with their offsets in milliseconds, if there are enough of them to
    /// show that the local clock is wrong: more than may be Byzantine, and too many to leave a quorum that agrees with
    /// it.
    pub(super) fn contradicted(&self) -> Option<Vec<(u64, i64)>> {
        let SkewPolicy { members, quorum, skew } = self.agreement;
        let (now, at) = (self.now(), Instant::now());
        let heard = self.heard.lock();
        let ahead = heard.iter().filter_map(|(member, heard)| Some((*member, heard.ahead(now, at)?)));
        let away: Vec<_> = ahead.filter(|(_, ahead)| ahead.unsigned_abs() > skew.millis()).collect();
        drop(heard);
        (members.saturating_sub(away.len()) < quorum).then_some(away)
    }

    /// How many members' clocks, including this node's, are known to be within the skew.
    pub(super) fn agreeing(&self) -> usize {
        let (now, at) = (self.now(), Instant::now());
        let heard = self.heard.lock();
        let ahead = heard.values().filter_map(|heard| heard.ahead(now, at));
        1 + ahead.filter(|ahead| ahead.unsigned_abs() <= self.agreement.skew.millis()).count()
    }
}

impl Heard {
    fn ahead(&self, now: Timestamp, at: Instant) -> Option<i64> {
        let age = at.saturating_duration_since(self.at);
        if age > FRESH {
            return None;
        }
        let millis = |time: Timestamp| i64::try_from(time.millis()).unwrap_or(i64::MAX);
        let theirs = millis(self.theirs).saturating_add(age.as_millis() as i64);
        let ahead = theirs.saturating_sub(millis(now));
        // It was sent at some moment before it came: no more is claimed than that leaves.
        match self.within {
            _ if ahead >= 0 => Some(ahead),
            Some(within) => Some((ahead + within.as_millis() as i64).min(0)),
            None => {
                self.away.is_some_and(|since| at.saturating_duration_since(since) >= LASTING).then_some(ahead)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    const SKEW: Span = Span::from_seconds(10);
    const START: u64 = 1_000_000_000;

    fn clocks() -> (Arc<AtomicU64>, ClockSkewTracker) {
        let now = Arc::new(AtomicU64::new(START));
        let clock = Arc::clone(&now);
        let clock = Arc::new(move || Timestamp::from_millis(clock.load(Ordering::SeqCst)).unwrap());
        (now, ClockSkewTracker::new(clock, SkewPolicy { members: 4, quorum: 3, skew: SKEW }))
    }

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis).unwrap()
    }

    /// Just now.
    fn asked() -> Option<Instant> {
        Some(Instant::now())
    }

    #[test]
    fn a_message_that_was_long_on_its_way_accuses_nobody() {
        let (_, clocks) = clocks();
        for member in 1..4 {
            clocks.heard(member, at(START - 12_000), None);
            assert_eq!(clocks.ahead(member), None, "behind, or late");
            clocks.heard(member, at(START + 12_000), None);
            assert!(clocks.ahead(member).is_some(), "no message comes before it is sent");
        }
    }

    #[test]
    fn one_clock_that_differs_is_that_members_affair() {
        let (_, clocks) = clocks();
        assert_eq!(clocks.unfit(None), None, "nothing is known of anybody");
        clocks.heard(1, at(START + 9_000), asked());
        clocks.heard(2, at(START - 9_000), asked());
        clocks.heard(3, at(START + 3_600_000), asked());
        assert_eq!(clocks.unfit(None), None);
        assert!(clocks.ahead(3).is_some_and(|ahead| (3_600_000..3_601_000).contains(&ahead)));
    }

    #[test]
    fn a_clock_that_two_of_three_others_contradict_is_wrong() {
        for wrong in [START + 3_600_000, START - 3_600_000] {
            let (_, clocks) = clocks();
            clocks.heard(1, at(wrong), asked());
            clocks.heard(2, at(wrong), asked());
            assert!(
                matches!(clocks.unfit(None), Some(CannotLeadReason::Clock { away, .. }) if away.len() == 2)
            );
        }
    }

    #[test]
    fn a_jump_of_the_own_clock_shows_before_anything_more_is_heard() {
        let (now, clocks) = clocks();
        for member in 1..4 {
            clocks.heard(member, at(START), asked());
        }
        assert_eq!(clocks.unfit(None), None);
        now.store(START + 11_000, Ordering::SeqCst);
        assert!(clocks.unfit(None).is_some());
        now.store(START - 11_000, Ordering::SeqCst);
        assert!(clocks.unfit(None).is_some());
        now.store(START, Ordering::SeqCst);
        assert_eq!(clocks.unfit(None), None);
    }

    #[test]
    fn an_answer_that_took_long_proves_less() {
        let (_, clocks) = clocks();
        let asked = Instant::now().checked_sub(Duration::from_secs(4));
        for member in 1..4 {
            // Sent at any moment of the last four seconds: perhaps 8 s behind, perhaps 12.
            clocks.heard(member, at(START - 12_000), asked);
        }
        assert_eq!(clocks.unfit(None), None);
    }

    #[test]
    fn a_log_that_ends_in_the_future_is_not_led_from() {
        let (_, clocks) = clocks();
        assert_eq!(clocks.unfit(Some(at(START + 10_000))), None);
        assert!(matches!(clocks.unfit(Some(at(START + 10_001))), Some(CannotLeadReason::Log { .. })));
    }

    #[test]
    fn a_candidate_needs_a_clock_near_the_voters() {
        let (_, clocks) = clocks();
        for theirs in [START - 10_000, START + 10_000] {
            assert_eq!(clocks.check_candidate(at(theirs)), Ok(()));
        }
        for theirs in [START - 10_001, START + 10_001] {
            let refused = RaftProtocolViolation::Clock { ours: at(START), theirs: at(theirs), skew: SKEW };
            assert_eq!(clocks.check_candidate(at(theirs)), Err(refused));
        }
    }
}
