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
//!   proposing and sending heartbeats, so that another is elected (`ClockSkewTracker::cannot_lead_reason`).
//! - The same applies if its log has an unapplied entry that is more than the skew ahead of its clock. It then does not
//!   run for election either.
//! - A member grants no vote to a candidate whose clock differs by more than the skew
//!   (`ClockSkewTracker::check_candidate`).
//! - A member does not store an entry whose timestamp is more than the skew ahead of its clock
//!   (`ClockSkewTracker::max_entry_time`, [`check_entry_times`](super::message_filter)). So the ledger's time never
//!   exceeds a majority's clocks plus the skew.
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
pub(super) const MAX_READING_AGE: Duration = Duration::from_secs(5);
/// How long a clock must appear to be behind before that is trusted, if the messages' transit time is unknown: they may
/// have been delayed for the whole of a network outage.
const MIN_LAG_DURATION: Duration = Duration::from_secs(2);

/// How far clocks may differ, and how many must agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SkewPolicy {
    pub members: usize,
    /// How many members must vote for an entry.
    pub quorum: usize,
    /// The maximum difference between an entry's timestamp and a voter's clock.
    pub skew: Span,
}

impl SkewPolicy {
    /// Accepts any clock.
    pub(crate) const NONE: Self = Self { members: 1, quorum: 0, skew: Span::from_millis(u64::MAX) };
}

/// Why this node must not lead just now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CannotLeadReason {
    /// The local clock differs from too many other members' clocks.
    #[error(
        "this server's clock shows {now}, and differs from other members' clocks by more than {skew} ({}), so fewer \
         than {quorum} of {members} members would vote for its entries; synchronize the clock (NTP)",
        format_offsets(away)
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
    /// The log has an unapplied entry from the future, dated `last`.
    #[error(
        "this server's clock shows {now}, but its log has an uncommitted entry dated {last}, more than {skew} ahead; \
         another member will take over as leader"
    )]
    Log { now: Timestamp, last: Timestamp, skew: Span },
    /// This node declines leadership.
    #[error(
        "this server is giving up leadership because of a drain, a leadership transfer, low disk space or a \
         shutdown"
    )]
    Resting,
    #[error(
        "too many members suspect this server of being a faulty leader, and have stopped following it in this Raft term"
    )]
    Suspected,
    /// This node's Raft log was rolled back or lost.
    #[error(
        "this server's data was rolled back, so it may have lost entries that it acknowledged; another member will \
         take over as leader"
    )]
    SetBack,
    /// This node is partitioned from the majority.
    #[error("this server can't reach a majority; a member that can will take over as leader")]
    CutOff,
}

fn format_offsets(offsets: &[(u64, i64)]) -> String {
    let descriptions = offsets.iter().map(|(member, offset)| format!("member {member} is {offset:+} ms"));
    descriptions.collect::<Vec<_>>().join(", ")
}

struct ClockReading {
    remote_time: Timestamp,
    received_at: Instant,
    /// Upper bound on the message's transit time, if known.
    max_transit: Option<Duration>,
    /// Since when all readings have exceeded the skew, if they do.
    skewed_since: Option<Instant>,
}

/// This node's clock and the latest readings of the other members' clocks. Clones share state.
#[derive(Clone)]
pub(crate) struct ClockSkewTracker {
    clock: Clock,
    policy: SkewPolicy,
    readings: Arc<Mutex<BTreeMap<u64, ClockReading>>>,
}

impl ClockSkewTracker {
    pub(super) fn new(clock: Clock, policy: SkewPolicy) -> Self {
        Self { clock, policy, readings: Arc::default() }
    }

    pub(super) fn now(&self) -> Timestamp {
        (self.clock)()
    }

    /// The latest timestamp that this node accepts in an entry.
    pub(super) fn max_entry_time(&self) -> Timestamp {
        self.now().plus(self.policy.skew)
    }

    /// Records a member's clock reading that has just arrived. For a response, `sent_at` is when the request was sent.
    pub(super) fn record_reading(&self, member: u64, remote_time: Timestamp, sent_at: Option<Instant>) {
        let received_at = Instant::now();
        let max_transit = sent_at.map(|sent_at| received_at.saturating_duration_since(sent_at));
        let (now, skew) = (self.now(), self.policy.skew);
        let mut readings = self.readings.lock();
        let previous = readings.get(&member).filter(|previous| {
            received_at.saturating_duration_since(previous.received_at) <= MAX_READING_AGE
        });
        // A reading with an unknown transit time is less precise, so it replaces no recent one with a known bound.
        if let (None, Some(previous)) = (sent_at, previous)
            && previous.max_transit.is_some()
        {
            return;
        }
        let skewed_since = (remote_time.distance(now) > skew)
            .then(|| previous.and_then(|previous| previous.skewed_since).unwrap_or(received_at));
        readings.insert(member, ClockReading { remote_time, received_at, max_transit, skewed_since });
    }

    /// How far a member's clock is ahead of this node's, in milliseconds; none if that is not known.
    pub(super) fn offset_millis(&self, member: u64) -> Option<i64> {
        let readings = self.readings.lock();
        readings.get(&member).and_then(|reading| reading.offset_millis(self.now(), Instant::now()))
    }

    /// Checks that a candidate's clock is within the skew of this node's.
    pub(super) fn check_candidate(&self, remote_time: Timestamp) -> Result<(), RaftProtocolViolation> {
        let (local_time, skew) = (self.now(), self.policy.skew);
        if local_time.distance(remote_time) > skew {
            Err(RaftProtocolViolation::Clock { ours: local_time, theirs: remote_time, skew })
        } else {
            Ok(())
        }
    }

    /// Whether `member`'s clock is known to differ from this node's by more than the skew, so that one of them is
    /// wrong.
    pub(super) fn exceeds_skew(&self, member: u64) -> bool {
        self.offset_millis(member).is_some_and(|offset| offset.unsigned_abs() > self.policy.skew.millis())
    }

    /// Checks whether the log has an entry dated more than the skew ahead of the local clock. `latest_entry_time` is
    /// the latest timestamp among the unapplied entries.
    pub(super) fn check_unapplied_time(
        &self,
        latest_entry_time: Option<Timestamp>,
    ) -> Option<CannotLeadReason> {
        let (now, skew) = (self.now(), self.policy.skew);
        let latest_entry_time =
            latest_entry_time.filter(|latest_entry_time| *latest_entry_time > now.plus(skew))?;
        Some(CannotLeadReason::Log { now, last: latest_entry_time, skew })
    }

    /// Why this node's clock is unfit to timestamp entries, if it is. `latest_entry_time` is the latest timestamp among
    /// the unapplied entries.
    pub(super) fn cannot_lead_reason(
        &self,
        latest_entry_time: Option<Timestamp>,
    ) -> Option<CannotLeadReason> {
        if let Some(reason) = self.check_unapplied_time(latest_entry_time) {
            return Some(reason);
        }
        let SkewPolicy { members, quorum, skew } = self.policy;
        let skewed_members = self.offsets_if_local_clock_wrong()?;
        Some(CannotLeadReason::Clock { now: self.now(), away: skewed_members, skew, quorum, members })
    }

    /// The members whose clocks exceed the skew, with their offsets in milliseconds, if there are enough of them to
    /// show that the local clock is wrong: more than may be Byzantine, and too many to leave a quorum that agrees with
    /// it.
    pub(super) fn offsets_if_local_clock_wrong(&self) -> Option<Vec<(u64, i64)>> {
        let SkewPolicy { members, quorum, skew } = self.policy;
        let (now, monotonic_now) = (self.now(), Instant::now());
        let readings = self.readings.lock();
        let offsets = readings
            .iter()
            .filter_map(|(member, reading)| Some((*member, reading.offset_millis(now, monotonic_now)?)));
        let skewed_members: Vec<_> =
            offsets.filter(|(_, offset)| offset.unsigned_abs() > skew.millis()).collect();
        drop(readings);
        (members.saturating_sub(skewed_members.len()) < quorum).then_some(skewed_members)
    }

    /// How many members' clocks, including this node's, are known to be within the skew.
    pub(super) fn count_within_skew(&self) -> usize {
        let (now, monotonic_now) = (self.now(), Instant::now());
        let readings = self.readings.lock();
        let offsets = readings.values().filter_map(|reading| reading.offset_millis(now, monotonic_now));
        1 + offsets.filter(|offset| offset.unsigned_abs() <= self.policy.skew.millis()).count()
    }
}

impl ClockReading {
    /// How far the member's clock is ahead of the local one. `None` if the reading is stale or inconclusive.
    fn offset_millis(&self, now: Timestamp, monotonic_now: Instant) -> Option<i64> {
        let age = monotonic_now.saturating_duration_since(self.received_at);
        if age > MAX_READING_AGE {
            return None;
        }
        let millis = |time: Timestamp| i64::try_from(time.millis()).unwrap_or(i64::MAX);
        let remote_now = millis(self.remote_time).saturating_add(age.as_millis() as i64);
        let offset = remote_now.saturating_sub(millis(now));
        // Time in transit makes a clock appear to be behind, so report only the lag that transit can't explain.
        match self.max_transit {
            _ if offset >= 0 => Some(offset),
            Some(max_transit) => Some((offset + max_transit.as_millis() as i64).min(0)),
            None => self
                .skewed_since
                .is_some_and(|since| monotonic_now.saturating_duration_since(since) >= MIN_LAG_DURATION)
                .then_some(offset),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    const SKEW: Span = Span::from_seconds(10);
    const START: u64 = 1_000_000_000;

    fn mock_clock_and_tracker() -> (Arc<AtomicU64>, ClockSkewTracker) {
        let now = Arc::new(AtomicU64::new(START));
        let clock = Arc::clone(&now);
        let clock = Arc::new(move || Timestamp::from_millis(clock.load(Ordering::SeqCst)).unwrap());
        (now, ClockSkewTracker::new(clock, SkewPolicy { members: 4, quorum: 3, skew: SKEW }))
    }

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis).unwrap()
    }

    fn just_now() -> Option<Instant> {
        Some(Instant::now())
    }

    #[test]
    fn a_delayed_message_is_not_taken_for_clock_skew() {
        let (_, tracker) = mock_clock_and_tracker();
        for member in 1..4 {
            tracker.record_reading(member, at(START - 12_000), None);
            assert_eq!(tracker.offset_millis(member), None, "an old reading may merely be delayed");
            tracker.record_reading(member, at(START + 12_000), None);
            assert!(tracker.offset_millis(member).is_some(), "a future reading is no delay");
        }
    }

    #[test]
    fn one_skewed_peer_does_not_disqualify_the_leader() {
        let (_, tracker) = mock_clock_and_tracker();
        assert_eq!(tracker.cannot_lead_reason(None), None, "there are no readings yet");
        tracker.record_reading(1, at(START + 9_000), just_now());
        tracker.record_reading(2, at(START - 9_000), just_now());
        tracker.record_reading(3, at(START + 3_600_000), just_now());
        assert_eq!(tracker.cannot_lead_reason(None), None);
        assert!(tracker.offset_millis(3).is_some_and(|ahead| (3_600_000..3_601_000).contains(&ahead)));
    }

    #[test]
    fn a_clock_that_two_of_three_others_contradict_is_wrong() {
        for wrong in [START + 3_600_000, START - 3_600_000] {
            let (_, tracker) = mock_clock_and_tracker();
            tracker.record_reading(1, at(wrong), just_now());
            tracker.record_reading(2, at(wrong), just_now());
            let reason = tracker.cannot_lead_reason(None);
            assert!(matches!(reason, Some(CannotLeadReason::Clock { away, .. }) if away.len() == 2));
        }
    }

    #[test]
    fn a_local_clock_jump_is_detected_without_new_readings() {
        let (now, tracker) = mock_clock_and_tracker();
        for member in 1..4 {
            tracker.record_reading(member, at(START), just_now());
        }
        assert_eq!(tracker.cannot_lead_reason(None), None);
        now.store(START + 11_000, Ordering::SeqCst);
        assert!(tracker.cannot_lead_reason(None).is_some());
        now.store(START - 11_000, Ordering::SeqCst);
        assert!(tracker.cannot_lead_reason(None).is_some());
        now.store(START, Ordering::SeqCst);
        assert_eq!(tracker.cannot_lead_reason(None), None);
    }

    #[test]
    fn the_round_trip_time_is_deducted_from_a_clocks_lag() {
        let (_, tracker) = mock_clock_and_tracker();
        let requested_at = Instant::now().checked_sub(Duration::from_secs(4));
        for member in 1..4 {
            // The reading was taken in the last four seconds, so the clock is between 8 s and 12 s behind.
            tracker.record_reading(member, at(START - 12_000), requested_at);
        }
        assert_eq!(tracker.cannot_lead_reason(None), None);
    }

    #[test]
    fn an_entry_from_the_future_prevents_leading() {
        let (_, tracker) = mock_clock_and_tracker();
        assert_eq!(tracker.cannot_lead_reason(Some(at(START + 10_000))), None);
        assert!(matches!(
            tracker.cannot_lead_reason(Some(at(START + 10_001))),
            Some(CannotLeadReason::Log { .. })
        ));
    }

    #[test]
    fn a_candidate_needs_a_clock_near_the_voters() {
        let (_, tracker) = mock_clock_and_tracker();
        for theirs in [START - 10_000, START + 10_000] {
            assert_eq!(tracker.check_candidate(at(theirs)), Ok(()));
        }
        for theirs in [START - 10_001, START + 10_001] {
            let violation = RaftProtocolViolation::Clock { ours: at(START), theirs: at(theirs), skew: SKEW };
            assert_eq!(tracker.check_candidate(at(theirs)), Err(violation));
        }
    }
}
