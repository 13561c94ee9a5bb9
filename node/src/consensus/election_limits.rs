//! Limits how often one member can cause an election.
//!
//! # Specification
//!
//! In Raft, anybody who names a higher term ends the current one, in a vote request or in a response. A member that did
//! so repeatedly would cause endless elections. Therefore:
//!
//! - *Responses.* A higher term is accepted if `f + 1` members, and so an honest one, have reported it or a later one.
//!   A single member is accepted too, because it may have raised its term while partitioned and can rejoin only in a
//!   later one; but only with exponential backoff after the first time. An election aborts an outgoing snapshot, so
//!   during a snapshot the backoff grows much further, until the transfer can finish. That does not apply if leaders
//!   were deposed recently, since the others may need this very member.
//! - *Candidates.* A member gets its first vote immediately, and later ones with exponential backoff, until another
//!   member has been leader or it has been quiet for a long time. Its own leadership does not reset the backoff, or it
//!   could be elected and go silent repeatedly. Different voters' timers drift apart, and when every remaining vote is
//!   needed they might not coincide for minutes. So a rejected candidate presents the grants that it has in this term,
//!   and with `f + 1` of them, including an honest member's, it gets the vote (`signed_election_votes`).
//!
//! # Guarantees
//!
//! Through responses, a single member causes at most one election per maximum backoff: [`LONGEST`] election timeouts
//! (test `a_liar_is_believed_ever_more_seldom`), or [`UNDISTURBED`] during a snapshot (test
//! `a_liar_leaves_time_for_a_snapshot`). As a candidate, each voter admits it independently once in [`TURN`] election
//! timeouts (test `a_candidate_that_calls_too_often_waits`), and unless one does, nobody votes for it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The initial backoff after accepting a term from a single member, in maximum election timeouts.
const FIRST: u32 = 4;
/// The maximum of that backoff.
const LONGEST: u32 = 32;
/// The maximum of that backoff while a snapshot is being sent: more than an hour by default.
const UNDISTURBED: u32 = 4096;
/// Time after a member's last accepted term at which its backoff resets, in maximum election timeouts. If it were
/// shorter, a Byzantine member could simply wait for the reset.
const FORGIVEN: u32 = 4 * UNDISTURBED;
/// A candidate's maximum backoff, in maximum election timeouts. Each vote restarts the voter's election timeout, so
/// this has to be longer.
const TURN: u32 = 2 * super::backoff::MAX_FACTOR;
/// Time without a vote after which a candidate's backoff resets, in maximum election timeouts.
const FORGOTTEN: u32 = 128;

/// A term, and the ID of its candidate or leader.
pub(super) type Term = (u64, u64);

struct Claimed {
    highest: Term,
    /// When a term was last accepted from this member alone, and the backoff that began then.
    believed: Option<(Instant, Duration)>,
}

/// Rate-limits the higher terms that members report in responses.
pub(super) struct TermIncreaseLimiter {
    faulty: usize,
    election: Duration,
    members: BTreeMap<u64, Claimed>,
}

impl TermIncreaseLimiter {
    /// `faulty` is `f`, and `election` the maximum election timeout.
    pub(super) const fn new(faulty: usize, election: Duration) -> Self {
        Self { faulty, election, members: BTreeMap::new() }
    }

    /// Whether to accept this member's report of a term higher than this node's. `disturbs` means that an election
    /// would abort a snapshot, which raises the maximum backoff.
    pub(super) fn accept_term(&mut self, member: u64, term: Term, disturbs: bool, now: Instant) -> bool {
        let claimed = self.members.entry(member).or_insert(Claimed { highest: term, believed: None });
        claimed.highest = claimed.highest.max(term);
        if self.members.values().filter(|claimed| claimed.highest >= term).count() > self.faulty {
            return true;
        }
        let election = self.election;
        let longest = election * if disturbs { UNDISTURBED } else { LONGEST };
        let Some(claimed) = self.members.get_mut(&member) else { return false };
        let pause = match claimed.believed {
            Some((at, pause)) if now < at + pause.min(longest) => return false,
            Some((at, pause)) if now < at + election * FORGIVEN => (pause * 2).min(election * UNDISTURBED),
            _ => election * FIRST,
        };
        claimed.believed = Some((now, pause));
        true
    }
}

/// Rate-limits the votes granted to each candidate.
pub(super) struct CandidateRateLimiter {
    /// The minimum and maximum election timeout.
    election: (Duration, Duration),
    /// For each candidate, the number of votes granted and the time of the last.
    given: BTreeMap<u64, (u32, Instant)>,
}

impl CandidateRateLimiter {
    /// The arguments are the minimum and maximum election timeout, after which an honest candidate retries.
    pub(super) const fn new(shortest: Duration, longest: Duration) -> Self {
        Self { election: (shortest, longest), given: BTreeMap::new() }
    }

    /// Checks that this member may get a vote in a new term. The error is its remaining backoff.
    pub(super) fn check(&self, member: u64, now: Instant) -> Result<(), Duration> {
        let (shortest, longest) = self.election;
        let Some((times, at)) = self.counted(member, now) else { return Ok(()) };
        // An honest one never meets the first pause.
        let pause = (shortest / 2 * (1 << (times - 1).min(16))).min(longest * TURN);
        let left = (at + pause).saturating_duration_since(now);
        if left.is_zero() { Ok(()) } else { Err(left) }
    }

    pub(super) fn given(&mut self, member: u64, now: Instant) {
        let times = self.counted(member, now).map_or(0, |(times, _)| times);
        self.given.insert(member, (times.saturating_add(1), now));
    }

    pub(super) fn led(&mut self, leader: u64) {
        self.given.retain(|member, _| *member == leader);
    }

    fn counted(&self, member: u64, now: Instant) -> Option<(u32, Instant)> {
        let (_, longest) = self.election;
        self.given.get(&member).copied().filter(|(_, at)| now < *at + longest * FORGOTTEN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTION: Duration = Duration::from_secs(1);

    #[test]
    fn what_f_plus_one_say_is_believed_at_once() {
        let (mut claims, now) = (TermIncreaseLimiter::new(1, ELECTION), Instant::now());
        assert!(claims.accept_term(2, (900, 2), false, now), "its first");
        assert!(!claims.accept_term(2, (901, 2), false, now), "it alone, again");
        assert!(claims.accept_term(3, (7, 4), false, now));
        assert!(claims.accept_term(3, (8, 4), false, now), "two: there was such a term");
        assert!(!claims.accept_term(2, (902, 2), false, now), "nobody else knows of it");
        assert!(
            TermIncreaseLimiter::new(0, ELECTION).accept_term(2, (1, 1), false, now),
            "where nobody lies"
        );
    }

    /// After which seconds a member is believed that claims a later term each second from `first` to `last`.
    fn believed(
        claims: &mut TermIncreaseLimiter,
        start: Instant,
        [first, last]: [u32; 2],
        disturbs: bool,
    ) -> Vec<u32> {
        let believe = |second: &u32| {
            let now = start + ELECTION * *second;
            claims.accept_term(2, (u64::from(*second), 2), disturbs, now)
        };
        (first..=last).filter(believe).collect()
    }

    #[test]
    fn a_liar_is_believed_ever_more_seldom() {
        let (mut claims, start) = (TermIncreaseLimiter::new(1, ELECTION), Instant::now());
        let seconds = believed(&mut claims, start, [0, 150], false);
        assert_eq!(seconds, [0, 4, 12, 28, 60, 92, 124]);
        // Who is away for long was perhaps not lying.
        let later = 124 + FORGIVEN;
        assert_eq!(believed(&mut claims, start, [later, later + FIRST], false), [later, later + FIRST]);
    }

    #[test]
    fn a_liar_leaves_time_for_a_snapshot() {
        let (mut claims, start) = (TermIncreaseLimiter::new(1, ELECTION), Instant::now());
        let seconds = believed(&mut claims, start, [0, 13_000], true);
        // After an hour there are more than twenty minutes between, and soon more than an hour.
        assert_eq!(seconds, [0, 4, 12, 28, 60, 124, 252, 508, 1020, 2044, 4092, 8188, 12_284]);
        // Where nothing is sent it takes no longer than ever; and then the next snapshot has its time at once.
        assert_eq!(believed(&mut claims, start, [13_001, 13_040], false), [13_001, 13_033]);
        assert!(believed(&mut claims, start, [13_041, 17_128], true).is_empty());
    }

    #[test]
    fn a_candidate_that_calls_too_often_waits() {
        let (mut candidates, start) = (CandidateRateLimiter::new(ELECTION / 2, ELECTION), Instant::now());
        let mut given = Vec::new();
        for hundredth in 0..5000_u32 {
            let now = start + ELECTION / 100 * hundredth;
            if candidates.check(2, now).is_ok() {
                candidates.given(2, now);
                given.push(hundredth);
                assert!(candidates.check(3, now).is_ok(), "others don't");
            }
            // That it led is no credit to it.
            candidates.led(2);
        }
        assert_eq!(given, [0, 25, 75, 175, 375, 775, 1575, 3175, 4775]);
        let now = start + ELECTION * 50;
        assert!(candidates.check(2, now).is_err());
        candidates.led(3);
        assert_eq!(candidates.check(2, now), Ok(()), "another one leads");
        candidates.given(2, now);
        candidates.given(2, now);
        assert_eq!(candidates.check(2, now + ELECTION * FORGOTTEN), Ok(()), "long ago");
    }
}
