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
//! - Each recently deposed leader doubles the progress timeout, up to [`MOST_ELECTIONS`] times: changing leaders does
//!   not speed up a slow cluster.
//!
//! # Guarantees
//!
//! - `f` members alone cannot depose a leader, whatever they send (test `f_liars_drop_nobody`).
//! - Some member is always eligible (test `somebody_may_always_lead`).
//! - Memory is bounded by the number of members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;

/// The base progress timeout (no leader was deposed recently), in maximum election timeouts.
pub(super) const ELECTIONS_PER_COMMAND: u32 = 3;
/// The largest multiplier of the progress timeout.
pub(super) const MOST_ELECTIONS: u32 = 32;
/// Time after which one deposed leader stops counting towards the progress timeout, in maximum election timeouts.
const QUIET: u32 = 60;
/// How long a vote request counts as a suspicion, in maximum election timeouts. A member that hears no leader repeats
/// it more often.
const FRESH: u32 = 3;
/// How long a deposed leader gets no vote, in maximum election timeouts.
const BAN: u32 = 20;
/// How many times the ban can double.
const MOST_BANS: u32 = 4;
/// Time without a leader after which bans are suspended, in maximum election timeouts.
const LEADERLESS: u32 = super::backoff::MAX_FACTOR + 2;
/// How many deposed leaders are remembered.
const DROPPED: usize = 8;

/// Why a member must not lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeadershipBanReason {
    /// It was convicted of misconduct.
    Convicted,
    /// `found` members suspect it in this term.
    Suspected { found: usize },
    /// It was deposed, and gets no vote for the time `left`.
    Dropped { left: Duration },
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
    times: u32,
}

/// What this node knows of suspicions.
pub(super) struct LeaderComplaintTracker {
    faulty: usize,
    /// The maximum election timeout: a leader's lease.
    election: Duration,
    held: BTreeMap<u64, StoredSuspicion>,
    calls: BTreeMap<u64, (u64, Instant)>,
    /// Deposed leaders, as (term, leader).
    dropped: BTreeSet<(u64, u64)>,
    /// When a leader was last accepted or deposed.
    led: Option<Instant>,
    bans: BTreeMap<u64, Ban>,
    convicted: BTreeSet<u64>,
    drops: u64,
    level: u32,
    /// When the level changed last.
    changed: Option<Instant>,
}

impl LeaderComplaintTracker {
    /// `faulty` is `f`, and `election` the maximum election timeout.
    pub(super) fn new(faulty: usize, election: Duration) -> Self {
        Self {
            faulty,
            election,
            held: BTreeMap::new(),
            calls: BTreeMap::new(),
            dropped: BTreeSet::new(),
            led: None,
            bans: BTreeMap::new(),
            convicted: BTreeSet::new(),
            drops: 0,
            level: 0,
            changed: None,
        }
    }

    /// Whether this exact signed suspicion is already stored.
    pub(super) fn has(&self, bytes: &[u8]) -> bool {
        self.held.values().any(|held| held.bytes == bytes)
    }

    /// Stores an already verified suspicion by `by` against the leader of this term. Returns whether it was new and
    /// counts.
    pub(super) fn take(&mut self, by: u64, suspect: u64, term: u64, bytes: Bytes) -> bool {
        let later = self.held.get(&by).is_none_or(|held| held.term < term);
        if by == suspect || self.convicted.contains(&by) || !later {
            return false;
        }
        self.held.insert(by, StoredSuspicion { suspect, term, bytes });
        true
    }

    /// Records a vote or pre-vote request from `by` for this term.
    pub(super) fn called(&mut self, by: u64, term: u64, now: Instant) {
        self.calls.insert(by, (term, now));
    }

    /// Replaces the set of members that are convicted of misconduct.
    pub(super) fn convict(&mut self, members: BTreeSet<u64>) {
        self.held.retain(|member, _| !members.contains(member));
        self.calls.retain(|member, _| !members.contains(member));
        self.convicted = members;
    }

    /// The suspicions for this term and later ones, to be gossiped.
    pub(super) fn since(&self, term: u64) -> Vec<Bytes> {
        self.held.values().filter(|held| held.term >= term).map(|held| held.bytes.clone()).collect()
    }

    /// Checks that this node may follow the leader of this term, which has proved its election. Followers set
    /// `with_calls` to count vote requests as suspicions; a leader already knows whom it reaches.
    pub(super) fn check_leader(
        &mut self,
        leader: u64,
        term: u64,
        with_calls: bool,
        now: Instant,
    ) -> Result<(), LeadershipBanReason> {
        if self.convicted.contains(&leader) {
            return Err(LeadershipBanReason::Convicted);
        }
        let found = self.against(leader, term, with_calls, now);
        if self.dropped.contains(&(term, leader)) {
            return Err(LeadershipBanReason::Suspected { found });
        }
        if found <= self.faulty {
            self.led = Some(now);
            return Ok(());
        }
        if self.against(leader, term, false, now) > self.faulty {
            self.drop_leader(leader, now);
            self.dropped.insert((term, leader));
            while self.dropped.len() > DROPPED {
                self.dropped.pop_first();
            }
        }
        Err(LeadershipBanReason::Suspected { found })
    }

    /// Whether the leader of this term would be refused. Changes nothing.
    pub(super) fn is_opposed(&self, leader: u64, term: u64, now: Instant) -> bool {
        self.convicted.contains(&leader)
            || self.dropped.contains(&(term, leader))
            || self.against(leader, term, true, now) > self.faulty
    }

    /// Whether this member may be voted for.
    pub(super) fn check_candidate(&self, candidate: u64, now: Instant) -> Result<(), LeadershipBanReason> {
        if self.convicted.contains(&candidate) {
            return Err(LeadershipBanReason::Convicted);
        }
        if self.led.is_some_and(|led| now > led + self.election * LEADERLESS) {
            return Ok(());
        }
        let mut banned: Vec<_> = self.bans.iter().filter(|(_, ban)| now < ban.until).collect();
        banned.sort_by_key(|(member, ban)| (std::cmp::Reverse(ban.since), **member));
        let ban = banned.into_iter().take(self.faulty).find(|(member, _)| **member == candidate);
        ban.map_or(Ok(()), |(_, ban)| {
            Err(LeadershipBanReason::Dropped { left: ban.until.saturating_duration_since(now) })
        })
    }

    /// The total number of deposed leaders.
    pub(super) const fn drops(&self) -> u64 {
        self.drops
    }

    /// How long a command may take before the leader is suspected.
    pub(super) fn progress_timeout(&self, now: Instant) -> Duration {
        self.election * ELECTIONS_PER_COMMAND * (1 << self.level_at(now)).min(MOST_ELECTIONS)
    }

    /// Whether a leader was deposed recently.
    pub(super) fn dropped_lately(&self, now: Instant) -> bool {
        self.level_at(now) > 0
    }

    fn level_at(&self, now: Instant) -> u32 {
        let Some(changed) = self.changed else { return 0 };
        let quiet =
            now.saturating_duration_since(changed).as_nanos() / (self.election * QUIET).as_nanos().max(1);
        self.level.saturating_sub(u32::try_from(quiet).unwrap_or(u32::MAX))
    }

    fn against(&self, leader: u64, term: u64, with_calls: bool, now: Instant) -> usize {
        let signed = self.held.iter().filter(|(_, held)| (held.suspect, held.term) == (leader, term));
        let mut authors: BTreeSet<u64> = signed.map(|(by, _)| *by).collect();
        if with_calls && self.faulty > 0 {
            let fresh = self.election * FRESH;
            let calls = self.calls.iter().filter(|(by, (later, at))| {
                **by != leader && *later > term && now.saturating_duration_since(*at) <= fresh
            });
            authors.extend(calls.map(|(by, _)| *by));
        }
        authors.len()
    }

    fn drop_leader(&mut self, leader: u64, now: Instant) {
        self.drops += 1;
        self.level = (self.level_at(now) + 1).min(MOST_ELECTIONS.ilog2());
        (self.changed, self.led) = (Some(now), Some(now));
        let quiet = self.election * QUIET;
        let before = self.bans.get(&leader).filter(|ban| now < ban.until + quiet).map_or(0, |ban| ban.times);
        let times = (before + 1).min(MOST_BANS + 1);
        let until = now + self.election * BAN * (1 << (times - 1));
        self.bans.insert(leader, Ban { since: now, until, times });
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ELECTION: Duration = Duration::from_secs(1);

    fn of(faulty: usize) -> (LeaderComplaintTracker, Instant) {
        (LeaderComplaintTracker::new(faulty, ELECTION), Instant::now())
    }

    fn word(by: u64, term: u64) -> Bytes {
        Bytes::from(format!("{by} in {term}"))
    }

    #[test]
    fn a_leader_that_f_plus_one_suspect_is_followed_no_more_in_that_term() {
        let (mut known, now) = of(1);
        assert!(known.take(2, 1, 7, word(2, 7)));
        assert!(!known.take(2, 1, 7, word(2, 7)), "it is known");
        assert_eq!(known.check_leader(1, 7, true, now), Ok(()), "one alone");
        assert!(known.take(3, 1, 6, word(3, 6)));
        assert_eq!(known.check_leader(1, 7, true, now), Ok(()), "another term's");
        assert!(known.take(4, 3, 7, word(4, 7)));
        assert_eq!(known.check_leader(1, 7, true, now), Ok(()), "about another member");
        assert!(known.take(3, 1, 7, word(3, 7)));
        assert_eq!(known.check_leader(1, 7, true, now), Err(LeadershipBanReason::Suspected { found: 2 }));
        // Its authors go on to a later term, and still.
        assert!(known.take(3, 2, 8, word(3, 8)));
        assert_eq!(known.check_leader(1, 7, true, now), Err(LeadershipBanReason::Suspected { found: 1 }));
        assert_eq!(known.check_leader(1, 9, true, now), Ok(()), "elected anew");
        assert_eq!(known.since(8), [word(3, 8)]);
    }

    #[test]
    fn nobody_suspects_itself_and_a_convicted_member_counts_for_nothing() {
        let (mut known, now) = of(1);
        assert!(!known.take(1, 1, 7, word(1, 7)));
        known.take(2, 1, 7, word(2, 7));
        known.take(3, 1, 7, word(3, 7));
        known.called(3, 8, now);
        known.convict(BTreeSet::from([3]));
        assert_eq!(known.check_leader(1, 7, true, now), Ok(()));
        assert!(!known.take(3, 1, 9, word(3, 9)));
        assert_eq!(known.check_leader(3, 9, true, now), Err(LeadershipBanReason::Convicted));
        assert_eq!(known.check_candidate(3, now), Err(LeadershipBanReason::Convicted));
    }

    #[test]
    fn calls_for_an_election_count_while_they_are_fresh() {
        let (mut known, now) = of(1);
        known.called(2, 8, now);
        known.called(3, 8, now);
        assert_eq!(known.check_leader(1, 8, true, now), Ok(()), "a later term is meant");
        assert_eq!(known.check_leader(1, 7, true, now + ELECTION * FRESH * 2), Ok(()), "long ago");
        assert_eq!(known.check_leader(1, 7, false, now), Ok(()), "a leader knows whom it reaches");
        assert_eq!(known.check_leader(2, 7, true, now), Ok(()), "its own call does not count");
        assert_eq!(known.check_leader(1, 7, true, now), Err(LeadershipBanReason::Suspected { found: 2 }));
        let later = now + ELECTION * FRESH * 2;
        assert_eq!(known.check_leader(1, 7, true, later), Ok(()), "they hear it again");
        assert_eq!((known.drops(), known.check_candidate(1, later)), (0, Ok(())), "calls ban nobody");
        dropped(&mut known, 1, 7, now);
        assert!(known.check_leader(1, 7, true, later).is_err(), "what is signed stays");
        // With nobody to be compromised, one that calls is one that was away.
        let (mut trusting, now) = of(0);
        trusting.called(2, 8, now);
        assert_eq!(trusting.check_leader(1, 7, true, now), Ok(()));
    }

    /// Has `leader` dropped in `term`.
    fn dropped(known: &mut LeaderComplaintTracker, leader: u64, term: u64, now: Instant) {
        for by in (1..=10).filter(|by| *by != leader).take(known.faulty + 1) {
            known.take(by, leader, term, word(by, term));
        }
        known.check_leader(leader, term, false, now).unwrap_err();
    }

    #[test]
    fn a_dropped_leader_gets_no_vote_for_a_while_and_longer_each_time() {
        let (mut known, mut now) = of(1);
        let mut bans = Vec::new();
        for term in 1..=7 {
            dropped(&mut known, 1, term, now);
            let Err(LeadershipBanReason::Dropped { left }) = known.check_candidate(1, now) else {
                panic!("it may lead")
            };
            bans.push(left / ELECTION.as_secs() as u32);
            now += left;
            assert_eq!(known.check_candidate(1, now), Ok(()), "not for ever");
        }
        assert_eq!(bans.iter().map(Duration::as_secs).collect::<Vec<_>>(), [20, 40, 80, 160, 320, 320, 320]);
        now += ELECTION * QUIET;
        dropped(&mut known, 1, 8, now);
        assert_eq!(
            known.check_candidate(1, now),
            Err(LeadershipBanReason::Dropped { left: ELECTION * BAN }),
            "long ago"
        );
    }

    #[test]
    fn bans_are_suspended_while_nobody_leads() {
        let (mut known, now) = of(1);
        dropped(&mut known, 1, 1, now);
        let later = now + ELECTION * (LEADERLESS + 1);
        assert_eq!(known.check_candidate(1, later), Ok(()));
        assert_eq!(known.check_leader(2, 2, true, later), Ok(()));
        assert!(known.check_candidate(1, later).is_err(), "another leads");
    }

    #[test]
    fn patience_doubles_with_each_dropped_leader_and_comes_back() {
        let (mut known, mut now) = of(1);
        let mut patience = Vec::new();
        for term in 1..=7 {
            patience.push(known.progress_timeout(now).as_secs());
            dropped(&mut known, 1 + term % 3, term, now);
        }
        assert_eq!(patience, [3, 6, 12, 24, 48, 96, 96]);
        now += ELECTION * QUIET * 2;
        assert_eq!(known.level_at(now), 3, "two quiet times");
        dropped(&mut known, 1, 9, now);
        assert_eq!(known.level_at(now), 4);
        now += ELECTION * QUIET * 5;
        assert_eq!(known.progress_timeout(now), ELECTION * ELECTIONS_PER_COMMAND);
    }

    #[derive(Clone, Debug)]
    enum Step {
        Take(u64, u64, u64),
        Call(u64, u64),
        Follow(u64, u64),
        Wait(u64),
    }

    /// What happens among ten members, of which `authors` sign and call.
    fn steps(authors: std::ops::RangeInclusive<u64>) -> impl Strategy<Value = Vec<Step>> {
        let step = prop_oneof![
            (authors.clone(), 1_u64..=10, 0_u64..6).prop_map(|(by, who, term)| Step::Take(by, who, term)),
            (authors, 0_u64..6).prop_map(|(by, term)| Step::Call(by, term)),
            (1_u64..=10, 0_u64..6).prop_map(|(leader, term)| Step::Follow(leader, term)),
            (0_u64..200_000).prop_map(Step::Wait),
        ];
        proptest::collection::vec(step, 0..200)
    }

    fn take_step(
        known: &mut LeaderComplaintTracker,
        step: &Step,
        now: &mut Instant,
    ) -> Result<(), LeadershipBanReason> {
        match *step {
            Step::Take(by, who, term) => drop(known.take(by, who, term, word(by, term))),
            Step::Call(by, term) => known.called(by, term, *now),
            Step::Follow(leader, term) => return known.check_leader(leader, term, true, *now),
            Step::Wait(millis) => *now += Duration::from_millis(millis),
        }
        Ok(())
    }

    proptest! {
        #[test]
        fn f_liars_drop_nobody(steps in steps(1..=3)) {
            let (mut known, mut now) = of(3);
            for step in &steps {
                prop_assert_eq!(take_step(&mut known, step, &mut now), Ok(()));
                prop_assert_eq!(known.progress_timeout(now), ELECTION * ELECTIONS_PER_COMMAND);
            }
            prop_assert!(known.held.len() <= 3 && known.calls.len() <= 3);
        }

        #[test]
        fn somebody_may_always_lead(steps in steps(1..=10)) {
            let (mut known, mut now) = of(3);
            for step in &steps {
                let _ = take_step(&mut known, step, &mut now);
                let may = |now| (1..=10).filter(|member| known.check_candidate(*member, now).is_ok()).count();
                prop_assert!(may(now) >= 7, "no more than f are kept away");
                prop_assert_eq!(may(now + ELECTION * BAN * (1 << MOST_BANS)), 10, "and none for ever");
                prop_assert!(known.progress_timeout(now) <= ELECTION * ELECTIONS_PER_COMMAND * MOST_ELECTIONS);
                prop_assert!(known.dropped.len() <= DROPPED && known.held.len() <= 10);
            }
        }
    }
}
