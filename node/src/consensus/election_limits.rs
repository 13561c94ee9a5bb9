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
//! Through responses, a single member causes at most one election per maximum backoff: [`MAX_TERM_BACKOFF`] election
//! timeouts (test `a_single_members_terms_are_accepted_with_backoff`), or [`MAX_SNAPSHOT_TERM_BACKOFF`] during a
//! snapshot (test `the_term_backoff_grows_until_a_snapshot_can_finish`). As a candidate, each voter admits it
//! independently once in [`MAX_CANDIDATE_BACKOFF`] election timeouts (test `a_frequent_candidate_is_rate_limited`), and
//! unless one does, nobody votes for it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The initial backoff after accepting a term from a single member, in maximum election timeouts.
const INITIAL_TERM_BACKOFF: u32 = 4;
/// The maximum of that backoff.
const MAX_TERM_BACKOFF: u32 = 32;
/// The maximum of that backoff while a snapshot is being sent: more than an hour by default.
const MAX_SNAPSHOT_TERM_BACKOFF: u32 = 4096;
/// Time after a member's last accepted term at which its backoff resets, in maximum election timeouts. If it were
/// shorter, a Byzantine member could simply wait for the reset.
const TERM_BACKOFF_RESET: u32 = 4 * MAX_SNAPSHOT_TERM_BACKOFF;
/// A candidate's maximum backoff, in maximum election timeouts. Each vote restarts the voter's election timeout, so
/// this has to be longer.
const MAX_CANDIDATE_BACKOFF: u32 = 2 * super::backoff::MAX_FACTOR;
/// Time without a vote after which a candidate's backoff resets, in maximum election timeouts.
const CANDIDATE_BACKOFF_RESET: u32 = 128;

/// A term, and the ID of its candidate or leader.
pub(super) type Term = (u64, u64);

struct TermReport {
    highest_term: Term,
    /// When a term was last accepted from this member alone, and the backoff that began then.
    last_accepted: Option<(Instant, Duration)>,
}

/// Rate-limits the higher terms that members report in responses.
pub(super) struct TermIncreaseLimiter {
    max_faulty: usize,
    election_max: Duration,
    reports: BTreeMap<u64, TermReport>,
}

impl TermIncreaseLimiter {
    pub(super) const fn new(max_faulty: usize, election_max: Duration) -> Self {
        Self { max_faulty, election_max, reports: BTreeMap::new() }
    }

    /// Whether to accept `member`'s report of a term higher than this node's. The maximum backoff is longer if an
    /// election would abort a snapshot transfer.
    pub(super) fn accept_term(
        &mut self,
        member: u64,
        term: Term,
        aborts_snapshot: bool,
        now: Instant,
    ) -> bool {
        let report =
            self.reports.entry(member).or_insert(TermReport { highest_term: term, last_accepted: None });
        report.highest_term = report.highest_term.max(term);
        if self.reports.values().filter(|report| report.highest_term >= term).count() > self.max_faulty {
            return true;
        }
        let election_max = self.election_max;
        let max_backoff =
            election_max * if aborts_snapshot { MAX_SNAPSHOT_TERM_BACKOFF } else { MAX_TERM_BACKOFF };
        let Some(report) = self.reports.get_mut(&member) else { return false };
        let backoff = match report.last_accepted {
            Some((accepted_at, backoff)) if now < accepted_at + backoff.min(max_backoff) => return false,
            Some((accepted_at, backoff)) if now < accepted_at + election_max * TERM_BACKOFF_RESET => {
                (backoff * 2).min(election_max * MAX_SNAPSHOT_TERM_BACKOFF)
            }
            _ => election_max * INITIAL_TERM_BACKOFF,
        };
        report.last_accepted = Some((now, backoff));
        true
    }
}

/// Rate-limits the votes granted to each candidate.
pub(super) struct CandidateRateLimiter {
    /// The minimum and maximum election timeout.
    timeout_range: (Duration, Duration),
    /// For each candidate, the number of votes granted and the time of the last.
    granted_votes: BTreeMap<u64, (u32, Instant)>,
}

impl CandidateRateLimiter {
    /// The arguments are the minimum and maximum election timeout, after which an honest candidate retries.
    pub(super) const fn new(election_min: Duration, election_max: Duration) -> Self {
        Self { timeout_range: (election_min, election_max), granted_votes: BTreeMap::new() }
    }

    /// Checks that `member` may get a vote in a new term. The error is its remaining backoff.
    pub(super) fn check(&self, member: u64, now: Instant) -> Result<(), Duration> {
        let (election_min, election_max) = self.timeout_range;
        let Some((vote_count, last_vote_at)) = self.recent_votes(member, now) else { return Ok(()) };
        // The first backoff is shorter than an election timeout, so it does not delay an honest candidate's retry.
        let backoff =
            (election_min / 2 * (1 << (vote_count - 1).min(16))).min(election_max * MAX_CANDIDATE_BACKOFF);
        let remaining = (last_vote_at + backoff).saturating_duration_since(now);
        if remaining.is_zero() { Ok(()) } else { Err(remaining) }
    }

    pub(super) fn record_vote(&mut self, member: u64, now: Instant) {
        let vote_count = self.recent_votes(member, now).map_or(0, |(vote_count, _)| vote_count);
        self.granted_votes.insert(member, (vote_count.saturating_add(1), now));
    }

    /// Resets the backoff of all candidates but `leader`, which could otherwise be elected and go silent repeatedly.
    pub(super) fn record_leader(&mut self, leader: u64) {
        self.granted_votes.retain(|member, _| *member == leader);
    }

    fn recent_votes(&self, member: u64, now: Instant) -> Option<(u32, Instant)> {
        let (_, election_max) = self.timeout_range;
        self.granted_votes
            .get(&member)
            .copied()
            .filter(|(_, last_vote_at)| now < *last_vote_at + election_max * CANDIDATE_BACKOFF_RESET)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTION: Duration = Duration::from_secs(1);

    #[test]
    fn a_term_reported_by_f_plus_one_is_accepted_at_once() {
        let (mut limiter, now) = (TermIncreaseLimiter::new(1, ELECTION), Instant::now());
        assert!(limiter.accept_term(2, (900, 2), false, now), "a member's first report is accepted");
        assert!(!limiter.accept_term(2, (901, 2), false, now), "its second report hits the backoff");
        assert!(limiter.accept_term(3, (7, 4), false, now));
        assert!(limiter.accept_term(3, (8, 4), false, now), "two members have reached term 8");
        assert!(!limiter.accept_term(2, (902, 2), false, now), "only one member reports term 902");
        assert!(
            TermIncreaseLimiter::new(0, ELECTION).accept_term(2, (1, 1), false, now),
            "with f = 0, one report is enough"
        );
    }

    /// One member reports a higher term each second from `first` to `last`. Returns when it is accepted.
    fn accepted_at(
        limiter: &mut TermIncreaseLimiter,
        start: Instant,
        [first, last]: [u32; 2],
        aborts_snapshot: bool,
    ) -> Vec<u32> {
        let is_accepted = |second: &u32| {
            let now = start + ELECTION * *second;
            limiter.accept_term(2, (u64::from(*second), 2), aborts_snapshot, now)
        };
        (first..=last).filter(is_accepted).collect()
    }

    #[test]
    fn a_single_members_terms_are_accepted_with_backoff() {
        let (mut limiter, start) = (TermIncreaseLimiter::new(1, ELECTION), Instant::now());
        let seconds = accepted_at(&mut limiter, start, [0, 150], false);
        assert_eq!(seconds, [0, 4, 12, 28, 60, 92, 124]);
        // The backoff resets after a long time without an accepted term.
        let later = 124 + TERM_BACKOFF_RESET;
        assert_eq!(
            accepted_at(&mut limiter, start, [later, later + INITIAL_TERM_BACKOFF], false),
            [later, later + INITIAL_TERM_BACKOFF]
        );
    }

    #[test]
    fn the_term_backoff_grows_until_a_snapshot_can_finish() {
        let (mut limiter, start) = (TermIncreaseLimiter::new(1, ELECTION), Instant::now());
        let seconds = accepted_at(&mut limiter, start, [0, 13_000], true);
        // After an hour the backoff exceeds twenty minutes, and soon an hour.
        assert_eq!(seconds, [0, 4, 12, 28, 60, 124, 252, 508, 1020, 2044, 4092, 8188, 12_284]);
        // Without a snapshot the usual maximum applies, and the next snapshot gets the long backoff at once.
        assert_eq!(accepted_at(&mut limiter, start, [13_001, 13_040], false), [13_001, 13_033]);
        assert!(accepted_at(&mut limiter, start, [13_041, 17_128], true).is_empty());
    }

    #[test]
    fn a_frequent_candidate_is_rate_limited() {
        let (mut candidates, start) = (CandidateRateLimiter::new(ELECTION / 2, ELECTION), Instant::now());
        let mut granted_at = Vec::new();
        for hundredth in 0..5000_u32 {
            let now = start + ELECTION / 100 * hundredth;
            if candidates.check(2, now).is_ok() {
                candidates.record_vote(2, now);
                granted_at.push(hundredth);
                assert!(candidates.check(3, now).is_ok(), "other candidates have no backoff");
            }
            // Leading does not reset the candidate's own backoff.
            candidates.record_leader(2);
        }
        assert_eq!(granted_at, [0, 25, 75, 175, 375, 775, 1575, 3175, 4775]);
        let now = start + ELECTION * 50;
        assert!(candidates.check(2, now).is_err());
        candidates.record_leader(3);
        assert_eq!(candidates.check(2, now), Ok(()), "another leader resets the backoff");
        candidates.record_vote(2, now);
        candidates.record_vote(2, now);
        assert_eq!(candidates.check(2, now + ELECTION * CANDIDATE_BACKOFF_RESET), Ok(()), "backoff reset");
    }
}
