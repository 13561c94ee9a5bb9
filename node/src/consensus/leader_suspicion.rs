//! Suspicions: signed complaints about a leader, and their consequences.
//!
//! # Specification
//!
//! A member whose command is not committed in time signs a suspicion of that term's leader
//! ([`fairpost_proto::leader_suspicion`]), and members gossip the suspicions that they have. This server reacts as
//! follows:
//!
//! - Once `f + 1` members, and so an honest one, suspect a leader, it rejects that leader's messages for the rest of
//!   the term. Raft elects another when the lease expires. A leader that learns of this steps down.
//! - A vote or pre-vote request for a later term implies that its sender hears no leader, and counts as a suspicion
//!   while it is recent. So a leader that serves only some followers cannot retain them with heartbeats. When the
//!   requests stop, this server accepts the leader again. (If `f` is 0, requests do not count, and only the lease
//!   matters.)
//! - Only each author's suspicion for the latest term counts. A member proven to be Byzantine is ignored, and never
//!   followed.
//! - A leader deposed by signed suspicions is banned from elections for a time that grows with each ban. Vote requests
//!   ban nobody, because slow servers send them too. Only the `f` most recently deposed members are banned. Bans are
//!   suspended when there has been no leader for longer than any election timeout, since the banned member may be the
//!   only one with the whole log.
//! - Each recently deposed leader doubles the progress timeout, up to a factor of [`MAX_PROGRESS_FACTOR`]: changing
//!   leaders does not speed up a slow cluster.
//!
//! # Guarantees
//!
//! - `f` members alone cannot depose a leader, whatever they send (test `f_byzantine_members_depose_no_leader`).
//! - Some member is always eligible (test `some_member_is_always_eligible_to_lead`).
//! - Memory is bounded by the number of members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;

/// The base progress timeout (no leader was deposed recently), in maximum election timeouts.
pub(super) const BASE_PROGRESS_TIMEOUT: u32 = 3;
/// The largest multiplier of the progress timeout.
pub(super) const MAX_PROGRESS_FACTOR: u32 = 32;
/// Time after which one deposed leader stops counting towards the progress timeout, in maximum election timeouts.
const BACKOFF_DECAY_PERIOD: u32 = 60;
/// How long a vote request counts as a suspicion, in maximum election timeouts. A member that hears no leader repeats
/// it more often.
const MAX_VOTE_REQUEST_AGE: u32 = 3;
/// How long a deposed leader gets no vote, in maximum election timeouts.
const BASE_BAN_DURATION: u32 = 20;
/// How many times the ban can double.
const MAX_BAN_DOUBLINGS: u32 = 4;
/// Time without a leader after which bans are suspended, in maximum election timeouts.
const MAX_LEADERLESS_TIME: u32 = super::backoff::MAX_FACTOR + 2;
/// How many deposed leaders are remembered.
const MAX_DEPOSED_LEADERS: usize = 8;

/// Why a member must not lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeadershipBanReason {
    /// It was convicted of misconduct.
    Convicted,
    /// This many members suspect it in this term.
    Suspected { accuser_count: usize },
    /// It was deposed, and gets no vote for the remaining time.
    Deposed { remaining: Duration },
}

struct StoredSuspicion {
    suspect: u64,
    term: u64,
    bytes: Bytes,
}

#[derive(Clone, Copy)]
struct Ban {
    since: Instant,
    until: Instant,
    count: u32,
}

/// What this node knows of suspicions.
pub(super) struct SuspicionTracker {
    max_faulty: usize,
    /// The maximum election timeout: a leader's lease.
    election_max: Duration,
    suspicions_by_author: BTreeMap<u64, StoredSuspicion>,
    /// The term and arrival time of each member's latest vote or pre-vote request.
    vote_requests: BTreeMap<u64, (u64, Instant)>,
    /// Deposed leaders, as (term, leader).
    deposed_leaders: BTreeSet<(u64, u64)>,
    /// When a leader was last accepted or deposed.
    last_leader_at: Option<Instant>,
    bans: BTreeMap<u64, Ban>,
    convicted: BTreeSet<u64>,
    deposed_count: u64,
    /// How many times the progress timeout was doubled, as of `last_deposed_at`.
    backoff_exponent: u32,
    last_deposed_at: Option<Instant>,
}

impl SuspicionTracker {
    pub(super) fn new(max_faulty: usize, election_max: Duration) -> Self {
        Self {
            max_faulty,
            election_max,
            suspicions_by_author: BTreeMap::new(),
            vote_requests: BTreeMap::new(),
            deposed_leaders: BTreeSet::new(),
            last_leader_at: None,
            bans: BTreeMap::new(),
            convicted: BTreeSet::new(),
            deposed_count: 0,
            backoff_exponent: 0,
            last_deposed_at: None,
        }
    }

    /// Whether this exact signed suspicion is already stored.
    pub(super) fn contains(&self, bytes: &[u8]) -> bool {
        self.suspicions_by_author.values().any(|suspicion| suspicion.bytes == bytes)
    }

    /// Stores an already verified suspicion by `author` against the leader of this term. Returns whether it was new and
    /// counts.
    pub(super) fn insert(&mut self, author: u64, suspect: u64, term: u64, bytes: Bytes) -> bool {
        let is_newer = self.suspicions_by_author.get(&author).is_none_or(|suspicion| suspicion.term < term);
        if author == suspect || self.convicted.contains(&author) || !is_newer {
            return false;
        }
        self.suspicions_by_author.insert(author, StoredSuspicion { suspect, term, bytes });
        true
    }

    /// Records a vote or pre-vote request from `candidate` for this term.
    pub(super) fn record_vote_request(&mut self, candidate: u64, term: u64, now: Instant) {
        self.vote_requests.insert(candidate, (term, now));
    }

    /// Replaces the set of members that are convicted of misconduct.
    pub(super) fn convict(&mut self, members: BTreeSet<u64>) {
        self.suspicions_by_author.retain(|member, _| !members.contains(member));
        self.vote_requests.retain(|member, _| !members.contains(member));
        self.convicted = members;
    }

    /// The suspicions for this term and later ones, to be gossiped.
    pub(super) fn since_term(&self, term: u64) -> Vec<Bytes> {
        self.suspicions_by_author
            .values()
            .filter(|suspicion| suspicion.term >= term)
            .map(|suspicion| suspicion.bytes.clone())
            .collect()
    }

    /// Checks that this node may follow the leader of this term, which has proved its election. Only followers count
    /// vote requests as suspicions; a leader already knows whom it reaches.
    pub(super) fn check_leader(
        &mut self,
        leader: u64,
        term: u64,
        count_vote_requests: bool,
        now: Instant,
    ) -> Result<(), LeadershipBanReason> {
        if self.convicted.contains(&leader) {
            return Err(LeadershipBanReason::Convicted);
        }
        let accuser_count = self.count_accusers(leader, term, count_vote_requests, now);
        if self.deposed_leaders.contains(&(term, leader)) {
            return Err(LeadershipBanReason::Suspected { accuser_count });
        }
        if accuser_count <= self.max_faulty {
            self.last_leader_at = Some(now);
            return Ok(());
        }
        if self.count_accusers(leader, term, false, now) > self.max_faulty {
            self.depose_leader(leader, now);
            self.deposed_leaders.insert((term, leader));
            while self.deposed_leaders.len() > MAX_DEPOSED_LEADERS {
                self.deposed_leaders.pop_first();
            }
        }
        Err(LeadershipBanReason::Suspected { accuser_count })
    }

    /// Whether the leader of this term would be refused. Changes nothing.
    pub(super) fn rejects_leader(&self, leader: u64, term: u64, now: Instant) -> bool {
        self.convicted.contains(&leader)
            || self.deposed_leaders.contains(&(term, leader))
            || self.count_accusers(leader, term, true, now) > self.max_faulty
    }

    /// Checks that `candidate` is neither convicted of misconduct nor banned as a recently deposed leader.
    pub(super) fn check_candidate(&self, candidate: u64, now: Instant) -> Result<(), LeadershipBanReason> {
        if self.convicted.contains(&candidate) {
            return Err(LeadershipBanReason::Convicted);
        }
        if self
            .last_leader_at
            .is_some_and(|last_leader_at| now > last_leader_at + self.election_max * MAX_LEADERLESS_TIME)
        {
            return Ok(());
        }
        let mut active_bans: Vec<_> = self.bans.iter().filter(|(_, ban)| now < ban.until).collect();
        active_bans.sort_by_key(|(member, ban)| (std::cmp::Reverse(ban.since), **member));
        let ban = active_bans.into_iter().take(self.max_faulty).find(|(member, _)| **member == candidate);
        ban.map_or(Ok(()), |(_, ban)| {
            Err(LeadershipBanReason::Deposed { remaining: ban.until.saturating_duration_since(now) })
        })
    }

    /// The total number of deposed leaders.
    pub(super) const fn deposed_count(&self) -> u64 {
        self.deposed_count
    }

    /// How long a command may take before the leader is suspected.
    pub(super) fn progress_timeout(&self, now: Instant) -> Duration {
        self.election_max
            * BASE_PROGRESS_TIMEOUT
            * (1 << self.backoff_exponent_at(now)).min(MAX_PROGRESS_FACTOR)
    }

    /// Whether a leader was deposed recently.
    pub(super) fn has_deposed_recently(&self, now: Instant) -> bool {
        self.backoff_exponent_at(now) > 0
    }

    fn backoff_exponent_at(&self, now: Instant) -> u32 {
        let Some(last_deposed_at) = self.last_deposed_at else { return 0 };
        let elapsed_periods = now.saturating_duration_since(last_deposed_at).as_nanos()
            / (self.election_max * BACKOFF_DECAY_PERIOD).as_nanos().max(1);
        self.backoff_exponent.saturating_sub(u32::try_from(elapsed_periods).unwrap_or(u32::MAX))
    }

    /// How many members suspect `leader` in `term`. A recent vote request for a later term can count as a suspicion.
    fn count_accusers(&self, leader: u64, term: u64, count_vote_requests: bool, now: Instant) -> usize {
        let suspicions = self
            .suspicions_by_author
            .iter()
            .filter(|(_, suspicion)| (suspicion.suspect, suspicion.term) == (leader, term));
        let mut authors: BTreeSet<u64> = suspicions.map(|(author, _)| *author).collect();
        if count_vote_requests && self.max_faulty > 0 {
            let max_age = self.election_max * MAX_VOTE_REQUEST_AGE;
            let vote_requests =
                self.vote_requests.iter().filter(|(author, (requested_term, received_at))| {
                    **author != leader
                        && *requested_term > term
                        && now.saturating_duration_since(*received_at) <= max_age
                });
            authors.extend(vote_requests.map(|(author, _)| *author));
        }
        authors.len()
    }

    /// Bans `leader` from elections, for longer each time, and doubles the progress timeout.
    fn depose_leader(&mut self, leader: u64, now: Instant) {
        self.deposed_count += 1;
        self.backoff_exponent = (self.backoff_exponent_at(now) + 1).min(MAX_PROGRESS_FACTOR.ilog2());
        (self.last_deposed_at, self.last_leader_at) = (Some(now), Some(now));
        let decay_period = self.election_max * BACKOFF_DECAY_PERIOD;
        let previous_bans =
            self.bans.get(&leader).filter(|ban| now < ban.until + decay_period).map_or(0, |ban| ban.count);
        let count = (previous_bans + 1).min(MAX_BAN_DOUBLINGS + 1);
        let until = now + self.election_max * BASE_BAN_DURATION * (1 << (count - 1));
        self.bans.insert(leader, Ban { since: now, until, count });
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ELECTION: Duration = Duration::from_secs(1);

    fn new_tracker(max_faulty: usize) -> (SuspicionTracker, Instant) {
        (SuspicionTracker::new(max_faulty, ELECTION), Instant::now())
    }

    fn suspicion(accuser: u64, term: u64) -> Bytes {
        Bytes::from(format!("{accuser} in {term}"))
    }

    #[test]
    fn a_leader_that_f_plus_one_suspect_is_followed_no_more_in_that_term() {
        let (mut tracker, now) = new_tracker(1);
        assert!(tracker.insert(2, 1, 7, suspicion(2, 7)));
        assert!(!tracker.insert(2, 1, 7, suspicion(2, 7)), "a duplicate is not stored");
        assert_eq!(tracker.check_leader(1, 7, true, now), Ok(()), "one accuser is too few");
        assert!(tracker.insert(3, 1, 6, suspicion(3, 6)));
        assert_eq!(tracker.check_leader(1, 7, true, now), Ok(()), "the second suspicion is of another term");
        assert!(tracker.insert(4, 3, 7, suspicion(4, 7)));
        assert_eq!(tracker.check_leader(1, 7, true, now), Ok(()), "the third suspicion is of another member");
        assert!(tracker.insert(3, 1, 7, suspicion(3, 7)));
        assert_eq!(
            tracker.check_leader(1, 7, true, now),
            Err(LeadershipBanReason::Suspected { accuser_count: 2 })
        );
        // The leader stays deposed after an accuser has moved on to a later term.
        assert!(tracker.insert(3, 2, 8, suspicion(3, 8)));
        assert_eq!(
            tracker.check_leader(1, 7, true, now),
            Err(LeadershipBanReason::Suspected { accuser_count: 1 })
        );
        assert_eq!(tracker.check_leader(1, 9, true, now), Ok(()), "the leader may lead a later term");
        assert_eq!(tracker.since_term(8), [suspicion(3, 8)]);
    }

    #[test]
    fn nobody_suspects_itself_and_a_convicted_member_counts_for_nothing() {
        let (mut tracker, now) = new_tracker(1);
        assert!(!tracker.insert(1, 1, 7, suspicion(1, 7)));
        tracker.insert(2, 1, 7, suspicion(2, 7));
        tracker.insert(3, 1, 7, suspicion(3, 7));
        tracker.record_vote_request(3, 8, now);
        tracker.convict(BTreeSet::from([3]));
        assert_eq!(tracker.check_leader(1, 7, true, now), Ok(()));
        assert!(!tracker.insert(3, 1, 9, suspicion(3, 9)));
        assert_eq!(tracker.check_leader(3, 9, true, now), Err(LeadershipBanReason::Convicted));
        assert_eq!(tracker.check_candidate(3, now), Err(LeadershipBanReason::Convicted));
    }

    #[test]
    fn recent_vote_requests_count_as_suspicions() {
        let (mut tracker, now) = new_tracker(1);
        tracker.record_vote_request(2, 8, now);
        tracker.record_vote_request(3, 8, now);
        assert_eq!(tracker.check_leader(1, 8, true, now), Ok(()), "only requests for a later term count");
        assert_eq!(
            tracker.check_leader(1, 7, true, now + ELECTION * MAX_VOTE_REQUEST_AGE * 2),
            Ok(()),
            "old vote requests do not count"
        );
        assert_eq!(tracker.check_leader(1, 7, false, now), Ok(()), "a leader does not count vote requests");
        assert_eq!(tracker.check_leader(2, 7, true, now), Ok(()), "the leader's own request does not count");
        assert_eq!(
            tracker.check_leader(1, 7, true, now),
            Err(LeadershipBanReason::Suspected { accuser_count: 2 })
        );
        let later = now + ELECTION * MAX_VOTE_REQUEST_AGE * 2;
        assert_eq!(tracker.check_leader(1, 7, true, later), Ok(()), "the vote requests have expired");
        assert_eq!(tracker.deposed_count(), 0);
        assert_eq!(tracker.check_candidate(1, later), Ok(()), "vote requests ban nobody");
        depose(&mut tracker, 1, 7, now);
        assert!(tracker.check_leader(1, 7, true, later).is_err(), "signed suspicions do not expire");
        // With f = 0, a single vote request only shows that its sender was offline.
        let (mut faultless, now) = new_tracker(0);
        faultless.record_vote_request(2, 8, now);
        assert_eq!(faultless.check_leader(1, 7, true, now), Ok(()));
    }

    fn depose(tracker: &mut SuspicionTracker, leader: u64, term: u64, now: Instant) {
        for accuser in (1..=10).filter(|accuser| *accuser != leader).take(tracker.max_faulty + 1) {
            tracker.insert(accuser, leader, term, suspicion(accuser, term));
        }
        tracker.check_leader(leader, term, false, now).unwrap_err();
    }

    #[test]
    fn a_deposed_leader_is_banned_for_longer_each_time() {
        let (mut tracker, mut now) = new_tracker(1);
        let mut bans = Vec::new();
        for term in 1..=7 {
            depose(&mut tracker, 1, term, now);
            let Err(LeadershipBanReason::Deposed { remaining }) = tracker.check_candidate(1, now) else {
                panic!("the deposed leader must be banned")
            };
            bans.push(remaining / ELECTION.as_secs() as u32);
            now += remaining;
            assert_eq!(tracker.check_candidate(1, now), Ok(()), "the ban expires");
        }
        assert_eq!(bans.iter().map(Duration::as_secs).collect::<Vec<_>>(), [20, 40, 80, 160, 320, 320, 320]);
        now += ELECTION * BACKOFF_DECAY_PERIOD;
        depose(&mut tracker, 1, 8, now);
        assert_eq!(
            tracker.check_candidate(1, now),
            Err(LeadershipBanReason::Deposed { remaining: ELECTION * BASE_BAN_DURATION }),
            "the ban's length has decayed"
        );
    }

    #[test]
    fn bans_are_suspended_while_nobody_leads() {
        let (mut tracker, now) = new_tracker(1);
        depose(&mut tracker, 1, 1, now);
        let later = now + ELECTION * (MAX_LEADERLESS_TIME + 1);
        assert_eq!(tracker.check_candidate(1, later), Ok(()));
        assert_eq!(tracker.check_leader(2, 2, true, later), Ok(()));
        assert!(tracker.check_candidate(1, later).is_err(), "the ban resumes once another member leads");
    }

    #[test]
    fn the_progress_timeout_doubles_per_deposed_leader_and_decays() {
        let (mut tracker, mut now) = new_tracker(1);
        let mut timeouts = Vec::new();
        for term in 1..=7 {
            timeouts.push(tracker.progress_timeout(now).as_secs());
            depose(&mut tracker, 1 + term % 3, term, now);
        }
        assert_eq!(timeouts, [3, 6, 12, 24, 48, 96, 96]);
        now += ELECTION * BACKOFF_DECAY_PERIOD * 2;
        assert_eq!(tracker.backoff_exponent_at(now), 3, "two decay periods have passed");
        depose(&mut tracker, 1, 9, now);
        assert_eq!(tracker.backoff_exponent_at(now), 4);
        now += ELECTION * BACKOFF_DECAY_PERIOD * 5;
        assert_eq!(tracker.progress_timeout(now), ELECTION * BASE_PROGRESS_TIMEOUT);
    }

    #[derive(Clone, Debug)]
    enum Step {
        Suspect(u64, u64, u64),
        RequestVote(u64, u64),
        Follow(u64, u64),
        Wait(u64),
    }

    /// Events among ten members, of which only `authors` send suspicions and vote requests.
    fn steps(authors: std::ops::RangeInclusive<u64>) -> impl Strategy<Value = Vec<Step>> {
        let step = prop_oneof![
            (authors.clone(), 1_u64..=10, 0_u64..6)
                .prop_map(|(by, suspect, term)| Step::Suspect(by, suspect, term)),
            (authors, 0_u64..6).prop_map(|(by, term)| Step::RequestVote(by, term)),
            (1_u64..=10, 0_u64..6).prop_map(|(leader, term)| Step::Follow(leader, term)),
            (0_u64..200_000).prop_map(Step::Wait),
        ];
        proptest::collection::vec(step, 0..200)
    }

    fn take_step(
        tracker: &mut SuspicionTracker,
        step: &Step,
        now: &mut Instant,
    ) -> Result<(), LeadershipBanReason> {
        match *step {
            Step::Suspect(by, suspect, term) => drop(tracker.insert(by, suspect, term, suspicion(by, term))),
            Step::RequestVote(by, term) => tracker.record_vote_request(by, term, *now),
            Step::Follow(leader, term) => return tracker.check_leader(leader, term, true, *now),
            Step::Wait(millis) => *now += Duration::from_millis(millis),
        }
        Ok(())
    }

    proptest! {
        #[test]
        fn f_byzantine_members_depose_no_leader(steps in steps(1..=3)) {
            let (mut tracker, mut now) = new_tracker(3);
            for step in &steps {
                prop_assert_eq!(take_step(&mut tracker, step, &mut now), Ok(()));
                prop_assert_eq!(tracker.progress_timeout(now), ELECTION * BASE_PROGRESS_TIMEOUT);
            }
            prop_assert!(tracker.suspicions_by_author.len() <= 3 && tracker.vote_requests.len() <= 3);
        }

        #[test]
        fn some_member_is_always_eligible_to_lead(steps in steps(1..=10)) {
            let (mut tracker, mut now) = new_tracker(3);
            for step in &steps {
                let _ = take_step(&mut tracker, step, &mut now);
                let eligible = |now| (1..=10).filter(|member| tracker.check_candidate(*member, now).is_ok()).count();
                prop_assert!(eligible(now) >= 7, "at most f members are banned");
                prop_assert_eq!(
                    eligible(now + ELECTION * BASE_BAN_DURATION * (1 << MAX_BAN_DOUBLINGS)),
                    10,
                    "every ban expires"
                );
                prop_assert!(tracker.progress_timeout(now) <= ELECTION * BASE_PROGRESS_TIMEOUT * MAX_PROGRESS_FACTOR);
                prop_assert!(
                    tracker.deposed_leaders.len() <= MAX_DEPOSED_LEADERS && tracker.suspicions_by_author.len() <= 10
                );
            }
        }
    }
}
