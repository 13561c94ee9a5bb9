//! Detects a stalled log, and counts the votes for a log reset. Pure.
//!
//! # Guarantees
//!
//! - `f` Byzantine members cannot cause a reset (`f_byzantine_members_cannot_cause_a_reset`), and a silent starter is
//!   skipped (`a_silent_starter_is_skipped`).
//! - Three honest members of four accept the first era that has an honest starter, and it begins at a longest log that
//!   one of them still has. This is tested for logs of up to two entries, against a Byzantine member that is silent,
//!   invents a log, or starts an era for one member only, which then truncates its log
//!   (`honest_members_keep_a_longest_log_under_three_attacks`).
//! - No `f` votes decide whether an announcement is recent (`one_misdated_vote_blocks_no_reset`,
//!   `one_recent_vote_revives_no_old_votes`, `honest_members_reset_despite_a_misdated_vote`). But a Byzantine vote
//!   without a log can take the place of the honest one with the longest.
//! - At level 5, `f` members cannot make another begin an era, even with a quorum's recent votes
//!   (`an_abstaining_member_follows_only_f_plus_one`).
//! - An honest starter omits entries that only a Byzantine member may have, as soon as enough others vote
//!   (`a_starter_omits_a_vote_with_an_unknown_checkpoint`).

#[cfg(test)]
mod model_check;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fairpost_proto::cluster_config::View;
use fairpost_proto::cose::Signed;
use fairpost_proto::ids::{Digest, Span, Timestamp};
use fairpost_proto::raft_log_reset::{
    self, EraId, LAST as MAX_ERA, LedgerEntryId, LogResetAnnouncement, ResetStartingPoint, ResetVote,
};

/// How long a stall with a sign of a fork may last before this node votes for a reset, if no earlier reset has failed.
/// It is longer than a truncation and an election take.
const FORK_STALL_TIMEOUT: Duration = Duration::from_secs(8);
/// The stall timeout without any sign of a fork, since some forks leave none. It is longer than elections with backoff
/// take.
const UNEXPLAINED_STALL_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a reset vote stays valid. Its author repeats it every few seconds.
const VOTE_LIFETIME: Duration = Duration::from_secs(10);
/// Maximum number of times that `FORK_STALL_TIMEOUT` doubles.
const MAX_TIMEOUT_DOUBLINGS: u64 = 6;
/// The longest gap without pending work that still counts as the same stall: a client that gave up will retry.
const MAX_IDLE_GAP: Duration = Duration::from_secs(5);
/// How far a reset vote's timestamp may be from this server's clock.
const MAX_VOTE_AGE: Span = Span::from_seconds(60);
/// How long an era's starter waits for more votes once it has a quorum's.
const EXTRA_VOTES_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the starter may take once a quorum has voted, before the members vote for the following era.
const STARTER_TIMEOUT: Duration = Duration::from_secs(4);

/// Measures how long work has been pending without a new checkpoint.
#[derive(Debug, Default)]
pub(super) struct StallTimer {
    checkpoint: u64,
    stalled_since: Option<Instant>,
    last_pending_at: Option<Instant>,
}

impl StallTimer {
    /// Returns for how long work has been pending without a new checkpoint; `None` if there is no such stall.
    pub(super) fn update(&mut self, checkpoint: u64, is_pending: bool, now: Instant) -> Option<Duration> {
        if self.checkpoint != checkpoint {
            (self.checkpoint, self.stalled_since) = (checkpoint, None);
        }
        if is_pending {
            self.last_pending_at = Some(now);
            self.stalled_since.get_or_insert(now);
        } else if self.last_pending_at.is_none_or(|last| now.duration_since(last) > MAX_IDLE_GAP) {
            self.stalled_since = None;
        }
        self.stalled_since.map(|since| now.duration_since(since))
    }
}

/// The result of one periodic check of the cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClusterObservation {
    /// The last checkpoint.
    pub(super) checkpoint: u64,
    /// Whether work has been pending for a while without a new checkpoint.
    pub(super) is_stalled: bool,
    /// For how long since the previous check this node was healthy, and a quorum of healthy members answered.
    pub(super) healthy_for: Duration,
    /// Whether this node has seen something that only a Byzantine leader causes, or another member votes for a reset.
    pub(super) has_sign_of_fork: bool,
    /// The progress timeout. Until it is over, the stall may only be a leader that is not replaced yet.
    pub(super) progress_timeout: Duration,
    /// How many eras in a row brought no checkpoint.
    pub(super) unsuccessful_resets: u64,
}

/// Distinguishes a stall that needs a log reset from overload, pauses and outages.
#[derive(Debug, Default)]
pub(super) struct StallDetector {
    checkpoint: u64,
    /// For how long a healthy quorum has made no progress.
    stalled_for: Duration,
}

impl StallDetector {
    /// Whether this node should vote for a log reset.
    pub(super) fn needs_reset(&mut self, observation: ClusterObservation) -> bool {
        if std::mem::replace(&mut self.checkpoint, observation.checkpoint) != observation.checkpoint
            || !observation.is_stalled
        {
            self.stalled_for = Duration::ZERO;
            return false;
        }
        self.stalled_for += observation.healthy_for;
        let fork_timeout =
            FORK_STALL_TIMEOUT * (1 << observation.unsuccessful_resets.min(MAX_TIMEOUT_DOUBLINGS));
        let unexplained_timeout =
            fork_timeout.max(UNEXPLAINED_STALL_TIMEOUT).max(observation.progress_timeout * 3);
        self.stalled_for >= if observation.has_sign_of_fork { fork_timeout } else { unexplained_timeout }
    }
}

struct ReceivedVote {
    vote: Signed<ResetVote>,
    received_at: Instant,
}

/// The other members' votes for a log reset.
pub(super) struct ResetVoteTracker {
    view: Arc<View>,
    own_index: u16,
    current_era: u32,
    received_votes: BTreeMap<u16, ReceivedVote>,
    /// The era that this member votes for, and since when a quorum has done so.
    target_era: (u32, Option<Instant>),
    /// The era that each other member has announced.
    announced_eras: BTreeMap<u16, u32>,
    /// Whether this member is at level 5, where it only follows the others into an era.
    abstains: bool,
}

impl ResetVoteTracker {
    pub(super) fn new(view: Arc<View>, own_index: u16, current_era: u32) -> Self {
        let (received_votes, announced_eras) = (BTreeMap::new(), BTreeMap::new());
        Self {
            view,
            own_index,
            current_era,
            received_votes,
            target_era: (current_era.saturating_add(1), None),
            announced_eras,
            abstains: false,
        }
    }

    /// From now on, no announcement alone makes this member begin an era, since its checkpoint may be invented.
    pub(super) const fn abstain(&mut self) {
        self.abstains = true;
    }

    pub(super) const fn abstains(&self) -> bool {
        self.abstains
    }

    pub(super) const fn current_era(&self) -> u32 {
        self.current_era
    }

    /// Records a member's reset vote, if it is valid and recent according to `clock`.
    pub(super) fn record_vote(&mut self, from: u16, vote: Signed<ResetVote>, clock: Timestamp, now: Instant) {
        let ResetVote { era: EraId { number, .. }, clock: voted_at, .. } = vote.payload();
        let is_valid = *number > self.current_era
            && voted_at.distance(clock) <= MAX_VOTE_AGE
            && raft_log_reset::check_call(&self.view, *number, &vote)
                .is_ok_and(|signer| signer == from && from != self.own_index);
        if is_valid {
            self.received_votes.insert(from, ReceivedVote { vote, received_at: now });
        }
    }

    /// Removes the vote of member `from`.
    pub(super) fn withdraw(&mut self, from: u16) {
        self.received_votes.remove(&from);
    }

    /// Whether any other member votes for a reset.
    pub(super) fn has_any_vote(&self, now: Instant) -> bool {
        self.fresh_votes(now).next().is_some()
    }

    fn fresh_votes(&self, now: Instant) -> impl Iterator<Item = (u16, &Signed<ResetVote>)> {
        let is_fresh =
            move |received: &ReceivedVote| now.duration_since(received.received_at) <= VOTE_LIFETIME;
        self.received_votes
            .iter()
            .filter(move |(_, received)| is_fresh(received))
            .map(|(from, received)| (*from, &received.vote))
    }

    /// Whether more than `f` other members vote for a reset, so that at least one of them is honest.
    pub(super) fn has_honest_vote(&self, now: Instant) -> bool {
        self.fresh_votes(now).count() > self.view.quorum().f()
    }

    /// The era that this member should vote for now, if it votes. Advances to a later era that more than `f` others
    /// vote for, or to the next one if the member that must announce the era (its starter) times out.
    pub(super) fn update_target_era(&mut self, now: Instant) -> u32 {
        // The `f` highest eras may come from Byzantine members, so follow the next highest.
        let mut voted_eras: Vec<u32> =
            self.fresh_votes(now).map(|(_, vote)| vote.payload().era.number).collect();
        voted_eras.sort_unstable_by(|a, b| b.cmp(a));
        let supported_era = voted_eras.get(self.view.quorum().f()).copied().unwrap_or_default();
        if supported_era > self.target_era.0 {
            self.target_era = (supported_era, None);
        }
        let (era, quorum_reached_at) = self.target_era;
        // A vote for a later era counts too: its author has already timed out waiting for this one.
        let voter_count =
            1 + self.fresh_votes(now).filter(|(_, vote)| vote.payload().era.number >= era).count();
        if voter_count < self.view.quorum().q() {
            self.target_era.1 = None;
        } else if now.duration_since(quorum_reached_at.unwrap_or(now)) > STARTER_TIMEOUT {
            self.target_era = (era.saturating_add(1).min(MAX_ERA), None);
        } else {
            self.target_era.1 = quorum_reached_at.or(Some(now));
        }
        self.target_era.0
    }

    /// Builds the announcement of the era that this member votes for, if it is that era's starter (the member whose
    /// turn it is) and has enough votes. `has_landmark` tells whether its ledger contains an entry that a vote lists.
    pub(super) fn build_announcement(
        &self,
        own_vote: &Signed<ResetVote>,
        has_landmark: impl Fn(&LedgerEntryId) -> bool,
        now: Instant,
    ) -> Option<LogResetAnnouncement> {
        let (target_era, quorum_reached_at) = self.target_era;
        let (quorum, era_id) = (self.view.quorum(), own_vote.payload().era);
        if era_id.number != target_era || raft_log_reset::starter(&self.view, target_era) != self.own_index {
            return None;
        }
        let other_votes = self.fresh_votes(now).filter(|(_, vote)| vote.payload().era == era_id);
        let mut votes: BTreeMap<u16, &Signed<ResetVote>> = other_votes.collect();
        votes.insert(self.own_index, own_vote);
        let has_all_votes = votes.len() == quorum.n();
        if votes.len() < quorum.q()
            || !has_all_votes && now.duration_since(quorum_reached_at?) < EXTRA_VOTES_TIMEOUT
        {
            return None;
        }
        let checkpoint_of = |vote: &Signed<ResetVote>| vote.payload().landmarks.first().copied();
        let sequence_of =
            |vote: &Signed<ResetVote>| checkpoint_of(vote).map_or(0, |landmark| landmark.sequence);
        let is_in_ledger =
            |vote: &Signed<ResetVote>| checkpoint_of(vote).is_none_or(|landmark| has_landmark(&landmark));
        while votes.len() > quorum.q() {
            // A checkpoint that this ledger lacks may be a Byzantine member's invention, whose entries nobody could
            // supply.
            let highest_unknown_checkpoint = votes
                .iter()
                .filter(|(_, vote)| !is_in_ledger(vote))
                .max_by_key(|(_, vote)| sequence_of(vote));
            let Some(voter) = highest_unknown_checkpoint.map(|(member, _)| *member) else { break };
            votes.remove(&voter);
        }
        let max_sequence = votes.values().map(|vote| sequence_of(vote)).max()?;
        let count_matching = |history: Option<Digest>| {
            votes
                .values()
                .filter(|vote| checkpoint_of(vote).map(|landmark| landmark.history) == history)
                .count()
        };
        // The era begins at the latest checkpoint. In a tie, prefer one in this ledger, then the most common one.
        let (chosen_index, _) =
            votes.values().enumerate().filter(|(_, vote)| sequence_of(vote) == max_sequence).max_by_key(
                |(_, vote)| {
                    (is_in_ledger(vote), count_matching(checkpoint_of(vote).map(|landmark| landmark.history)))
                },
            )?;
        let votes = votes.values().map(|vote| vote.bytes().to_vec()).collect();
        Some(LogResetAnnouncement { era: era_id, chosen: chosen_index as u64, calls: votes })
    }

    /// Whether this node should begin the era that member `from` announces. It should if more than `f` members have
    /// begun that era. Below level 5, where it does not abstain, one announcement is enough if its votes were cast
    /// recently (`called`), and the era does not start before this node's `checkpoint`.
    pub(super) fn should_begin_era(
        &mut self,
        from: u16,
        starting_point: &ResetStartingPoint,
        checkpoint: u64,
        clock: Timestamp,
    ) -> bool {
        if starting_point.era <= self.current_era {
            return false;
        }
        if from != self.own_index {
            self.announced_eras.insert(from, starting_point.era);
        }
        let members_in_era = self.announced_eras.values().filter(|era| **era >= starting_point.era).count();
        let start_sequence = starting_point.landmarks.first().map_or(0, |landmark| landmark.sequence);
        members_in_era > self.view.quorum().f()
            || !self.abstains
                && starting_point.called.distance(clock) <= MAX_VOTE_AGE
                && start_sequence >= checkpoint
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestSigners, after};

    fn landmark(sequence: u64, history_byte: u8) -> LedgerEntryId {
        LedgerEntryId { sequence, history: Digest::new([history_byte; 32]) }
    }

    struct TestCluster {
        world: TestSigners,
        now: Instant,
    }

    impl TestCluster {
        fn new() -> Self {
            Self { world: TestSigners::new(), now: Instant::now() }
        }

        fn tracker(&self, own_index: u16) -> ResetVoteTracker {
            ResetVoteTracker::new(Arc::new(self.world.view.clone()), own_index, 0)
        }

        fn vote(&self, member: u16, era: u32, checkpoint: LedgerEntryId) -> Signed<ResetVote> {
            let era = EraId::new(&self.world.view, era);
            self.world.sign(member.into(), ResetVote { era, clock: after(0), landmarks: vec![checkpoint] })
        }

        fn deliver(&self, tracker: &mut ResetVoteTracker, member: u16, era: u32, checkpoint: LedgerEntryId) {
            tracker.record_vote(member, self.vote(member, era, checkpoint), after(1), self.now);
        }

        /// The verified starting point that the tracker's member announces after `delay`, if any. Its ledger ends at
        /// the checkpoint in `own_vote`.
        fn announce(
            &self,
            tracker: &ResetVoteTracker,
            own_vote: &Signed<ResetVote>,
            delay: Duration,
        ) -> Option<ResetStartingPoint> {
            let own_checkpoint = own_vote.payload().landmarks[0];
            let announcement = tracker.build_announcement(
                own_vote,
                |landmark| landmark.sequence <= own_checkpoint.sequence,
                self.now + delay,
            )?;
            let signed = self.world.sign(tracker.own_index.into(), announcement);
            Some(raft_log_reset::check(&self.world.view, &signed).unwrap())
        }
    }

    #[test]
    fn only_continuously_pending_work_counts_as_a_stall() {
        let (mut timer, start) = (StallTimer::default(), Instant::now());
        let mut stalled_seconds = |checkpoint, is_pending, seconds| {
            timer
                .update(checkpoint, is_pending, start + Duration::from_secs(seconds))
                .map(|time| time.as_secs())
        };
        assert_eq!(stalled_seconds(7, false, 0), None);
        assert_eq!(stalled_seconds(7, true, 10), Some(0));
        assert_eq!(stalled_seconds(7, true, 19), Some(9));
        assert_eq!(stalled_seconds(7, false, 22), Some(12), "a short idle gap does not end the stall");
        assert_eq!(stalled_seconds(8, true, 23), Some(0), "a new checkpoint restarts the timer");
        assert_eq!(stalled_seconds(8, false, 29), None, "a long idle gap ends the stall");
    }

    const STALLED: ClusterObservation = ClusterObservation {
        checkpoint: 0,
        is_stalled: true,
        healthy_for: Duration::from_secs(1),
        has_sign_of_fork: false,
        progress_timeout: Duration::from_secs(3),
        unsuccessful_resets: 0,
    };

    /// The second in which the detector first asks for a reset, given each second's observation; `None` if it does not
    /// within a day.
    fn seconds_until_reset(observation_at: impl Fn(u64) -> ClusterObservation) -> Option<u64> {
        let mut detector = StallDetector::default();
        (1..=86_400).find(|second| detector.needs_reset(observation_at(*second)))
    }

    #[test]
    fn slowness_and_outages_begin_no_era() {
        assert_eq!(
            seconds_until_reset(|second| ClusterObservation { checkpoint: second / 100, ..STALLED }),
            None,
            "slow progress is no stall"
        );
        assert_eq!(
            seconds_until_reset(|_| ClusterObservation {
                healthy_for: Duration::ZERO,
                has_sign_of_fork: true,
                ..STALLED
            }),
            None,
            "an outage is no stall"
        );
        let recovering = |second| ClusterObservation {
            checkpoint: second / 3600,
            healthy_for: STALLED.healthy_for * u32::from(second % 3600 > 3500),
            ..STALLED
        };
        assert_eq!(seconds_until_reset(recovering), None, "the time of a past outage does not count");
    }

    #[test]
    fn a_stalled_healthy_quorum_begins_an_era() {
        assert_eq!(seconds_until_reset(|_| STALLED), Some(120));
        assert_eq!(
            seconds_until_reset(|_| ClusterObservation {
                progress_timeout: Duration::from_secs(96),
                ..STALLED
            }),
            Some(288)
        );
        let seconds_after_fork = |unsuccessful_resets| {
            seconds_until_reset(|_| ClusterObservation {
                has_sign_of_fork: true,
                unsuccessful_resets,
                ..STALLED
            })
        };
        assert_eq!([0, 1, 6, 7].map(seconds_after_fork), [8, 16, 512, 512].map(Some));
    }

    #[test]
    fn a_reset_vote_can_be_withdrawn() {
        let (cluster, mut tracker) = (TestCluster::new(), TestCluster::new().tracker(0));
        (1..=2).for_each(|member| cluster.deliver(&mut tracker, member, 1, landmark(8, 1)));
        assert!(tracker.has_honest_vote(cluster.now));
        tracker.withdraw(1);
        assert!(!tracker.has_honest_vote(cluster.now) && tracker.has_any_vote(cluster.now));
        assert!(!tracker.has_any_vote(cluster.now + VOTE_LIFETIME * 2), "an unrepeated vote expires");
    }

    #[test]
    fn a_quorum_begins_at_the_furthest_entry() {
        let (cluster, mut tracker) = (TestCluster::new(), TestCluster::new().tracker(1));
        let own_vote = cluster.vote(1, 1, landmark(8, 1));
        assert_eq!(tracker.update_target_era(cluster.now), 1);
        cluster.deliver(&mut tracker, 0, 1, landmark(9, 1));
        assert_eq!(tracker.update_target_era(cluster.now), 1);
        assert_eq!(cluster.announce(&tracker, &own_vote, EXTRA_VOTES_TIMEOUT), None, "no quorum yet");
        cluster.deliver(&mut tracker, 2, 1, landmark(7, 1));
        assert_eq!(tracker.update_target_era(cluster.now), 1);
        assert_eq!(cluster.announce(&tracker, &own_vote, Duration::ZERO), None, "waits for a fourth vote");
        let starting_point = cluster.announce(&tracker, &own_vote, EXTRA_VOTES_TIMEOUT).unwrap();
        assert_eq!((starting_point.era, starting_point.landmarks), (1, vec![landmark(9, 1)]));
    }

    #[test]
    fn a_starter_omits_a_vote_with_an_unknown_checkpoint() {
        let (cluster, mut tracker) = (TestCluster::new(), TestCluster::new().tracker(1));
        let own_vote = cluster.vote(1, 1, landmark(8, 1));
        for (member, checkpoint) in [(0, 8), (2, 7), (3, 1_000_000)] {
            cluster.deliver(&mut tracker, member, 1, landmark(checkpoint, 1));
        }
        tracker.update_target_era(cluster.now);
        let starting_point = cluster.announce(&tracker, &own_vote, Duration::ZERO).unwrap();
        assert_eq!(starting_point.landmarks, [landmark(8, 1)]);
    }

    /// Whether member 0 begins era 1 at second 1000, if members 1 and up have voted for it at these seconds.
    fn begins_era_with_votes_at(seconds: [u64; 3]) -> bool {
        let TestCluster { world, .. } = &TestCluster::new();
        let era = EraId::new(&world.view, 1);
        let sign_vote = |(member, second)| {
            let vote = ResetVote { era, clock: after(second), landmarks: Vec::new() };
            world.sign(member, vote).bytes().to_vec()
        };
        let votes = (1..).zip(seconds).map(sign_vote).collect();
        let announcement = world.sign(1, LogResetAnnouncement { era, chosen: 0, calls: votes });
        let starting_point = raft_log_reset::check(&world.view, &announcement).unwrap();
        let mut tracker = ResetVoteTracker::new(Arc::new(world.view.clone()), 0, 0);
        tracker.should_begin_era(1, &starting_point, 0, after(1000))
    }

    #[test]
    fn one_misdated_vote_blocks_no_reset() {
        for seconds in [[990, 999, 939], [0, 990, 999], [990, 1061, 999]] {
            assert!(begins_era_with_votes_at(seconds), "{seconds:?}");
        }
    }

    #[test]
    fn one_recent_vote_revives_no_old_votes() {
        for seconds in [[1000, 930, 939], [930, 939, 1000], [939, 2000, 930]] {
            assert!(!begins_era_with_votes_at(seconds), "{seconds:?}");
        }
    }

    #[test]
    fn an_abstaining_member_follows_only_f_plus_one() {
        let invented = ResetStartingPoint { era: 3, landmarks: vec![landmark(1 << 40, 9)], called: after(0) };
        let mut tracker = TestCluster::new().tracker(0);
        assert!(tracker.should_begin_era(3, &invented, 8, after(1)), "below level 5 one announcement counts");
        tracker.abstain();
        for from in [3, 3, 0] {
            assert!(!tracker.should_begin_era(from, &invented, 8, after(1)), "member {from} is not enough");
        }
        assert!(tracker.should_begin_era(1, &invented, 8, after(1)), "an honest member has begun the era");
    }

    #[test]
    fn a_silent_starter_is_skipped() {
        let (cluster, mut tracker) = (TestCluster::new(), TestCluster::new().tracker(2));
        cluster.deliver(&mut tracker, 0, 1, landmark(8, 1));
        assert_eq!(tracker.update_target_era(cluster.now + STARTER_TIMEOUT * 2), 1, "no quorum yet");
        cluster.deliver(&mut tracker, 3, 1, landmark(8, 1));
        assert_eq!(tracker.update_target_era(cluster.now), 1);
        assert_eq!(tracker.update_target_era(cluster.now + STARTER_TIMEOUT), 1);
        cluster.deliver(&mut tracker, 3, 2, landmark(8, 1));
        assert_eq!(tracker.update_target_era(cluster.now + STARTER_TIMEOUT), 1, "later eras' votes count");
        assert_eq!(tracker.update_target_era(cluster.now + STARTER_TIMEOUT * 2), 2);
        // A member adopts a later era once more than `f` others vote for it or beyond.
        let mut lagging = cluster.tracker(0);
        cluster.deliver(&mut lagging, 1, 9, landmark(8, 1));
        assert_eq!(lagging.update_target_era(cluster.now), 1, "one vote may be Byzantine");
        cluster.deliver(&mut lagging, 2, 2, landmark(8, 1));
        assert_eq!(lagging.update_target_era(cluster.now), 2);
    }

    #[test]
    fn f_byzantine_members_cannot_cause_a_reset() {
        let (cluster, mut tracker) = (TestCluster::new(), TestCluster::new().tracker(0));
        cluster.deliver(&mut tracker, 3, 1, landmark(8, 1));
        assert!(!tracker.has_honest_vote(cluster.now));
        let vote_of_2 = cluster.vote(2, 1, landmark(8, 1));
        tracker.record_vote(1, vote_of_2.clone(), after(1), cluster.now);
        assert!(!tracker.has_honest_vote(cluster.now), "member 1 cannot send member 2's vote");
        tracker.record_vote(2, vote_of_2.clone(), after(3600), cluster.now);
        assert!(!tracker.has_honest_vote(cluster.now), "an old vote is ignored");
        tracker.record_vote(2, vote_of_2, after(1), cluster.now);
        assert!(tracker.has_honest_vote(cluster.now));
        assert!(!tracker.has_honest_vote(cluster.now + Duration::from_secs(61)));

        let start_of = |era| ResetStartingPoint { era, landmarks: vec![landmark(8, 1)], called: after(0) };
        assert!(tracker.should_begin_era(1, &start_of(1), 8, after(1)));
        assert!(!tracker.should_begin_era(1, &start_of(1), 9, after(1)), "it starts before the checkpoint");
        assert!(!tracker.should_begin_era(1, &start_of(1), 8, after(3600)), "the votes are too old");
        assert!(tracker.should_begin_era(2, &start_of(1), 9, after(3600)), "f + 1 have begun the era");
        assert!(!tracker.should_begin_era(3, &start_of(0), 0, after(1)), "era 0 is the current one");
    }
}
