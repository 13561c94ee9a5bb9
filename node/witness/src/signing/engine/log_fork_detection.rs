//! Decides whether this server's ledger is a fork that it must truncate. Pure.
//!
//! # Specification
//!
//! A Byzantine leader can make different members apply different logs. An honest member does not abandon its log on the
//! word of `f` members, who may all lie. But once more than `f` have signed logs that differ from this server's, one of
//! them is honest, and the log has really forked.
//!
//! A member differs if its highest-numbered vote that this server has seen
//!
//! - names a different log for an entry than this server's ledger has, and no quorum has signed this server's; or
//! - is for an entry that this server neither has nor can get, because its Raft log conflicts at or before that
//!   position. The member confirms this itself when asked, and it is asked once an entry arrives that does not follow
//!   the local log ([`Storage::last_conflicting_sequence`]). A Byzantine leader can trigger that and withhold entries,
//!   but a member that has them answers correctly.
//!
//! # Guarantees
//!
//! `f` Byzantine members cannot cause a truncation, even if one is the leader
//! (`an_entry_that_fits_no_log_causes_no_truncation`,
//! `withheld_entries_and_a_false_conflict_cause_no_truncation`), nor can votes that already caused
//! an earlier one (`f_byzantine_members_and_old_votes_cause_no_truncation`). More than `f` members cause one if they
//! keep differing for [`TRUNCATION_DELAY`], which doubles each time
//! (`more_than_f_differing_members_cause_a_truncation`), so that useless truncations become rare. The backoff resets
//! when a quorum signs a later entry (`a_new_checkpoint_resets_the_unsuccessful_truncations`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use fairpost_proto::cose::Signed;
use fairpost_proto::quorum::Quorum;
use fairpost_proto::vote::Vote;
use tracing::error;

use super::{SigningEngine, Storage};
use crate::messages::signer::signed_by;

/// How long more than `f` members must differ before the first truncation. Delayed messages have arrived by then.
pub const TRUNCATION_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of times that `TRUNCATION_DELAY` doubles.
const MAX_BACKOFF_DOUBLINGS: u64 = 10;

#[derive(Clone, Copy, Debug)]
struct MemberVote {
    signature_counter: u64,
    sequence: u64,
    differs: bool,
}

/// Tracks how the other members' votes compare with this server's ledger.
#[derive(Debug, Default)]
pub(crate) struct ForkDetector {
    /// Each member's highest vote number seen before this server's last truncation.
    counters_at_truncation: BTreeMap<u16, u64>,
    latest_votes: BTreeMap<u16, MemberVote>,
    /// Since when more than `f` members have differed.
    differing_since: Option<Instant>,
    /// Members that report that this server can no longer get the entry after its last, each with that last entry.
    confirmed_divergences: BTreeMap<u16, u64>,
    /// Number of such queries in flight.
    pending_queries: usize,
}

impl ForkDetector {
    /// Creates a detector that ignores each member's votes up to its number in `counters_at_truncation`.
    pub(crate) const fn new(counters_at_truncation: BTreeMap<u16, u64>) -> Self {
        Self {
            counters_at_truncation,
            latest_votes: BTreeMap::new(),
            differing_since: None,
            confirmed_divergences: BTreeMap::new(),
            pending_queries: 0,
        }
    }

    /// Records a member's verified vote on an entry. `differs` is whether it names a different log than this server's
    /// ledger has there.
    pub(crate) fn record_vote(&mut self, member: u16, number: u64, sequence: u64, differs: bool) {
        if self.latest_votes.get(&member).is_none_or(|vote| vote.signature_counter < number) {
            self.latest_votes.insert(member, MemberVote { signature_counter: number, sequence, differs });
        }
    }

    /// Whether a vote with this number was unknown at the last truncation, and so counts as evidence of a fork.
    pub(crate) fn is_new_since_truncation(&self, member: u16, number: u64) -> bool {
        self.counters_at_truncation.get(&member).is_none_or(|counter| *counter < number)
    }

    /// The members that differ on an entry after this server's last checkpoint.
    pub(crate) fn differing_members(&self, checkpoint: u64) -> BTreeSet<u16> {
        let differs = |vote: &MemberVote| vote.differs && vote.sequence > checkpoint;
        let differing = self.latest_votes.iter().filter(|(member, vote)| {
            differs(vote) && self.is_new_since_truncation(**member, vote.signature_counter)
        });
        differing.map(|(member, _)| *member).collect()
    }

    /// Whether this server must truncate its log, because more than `f` members have differed for `TRUNCATION_DELAY`.
    /// That delay doubles with each consecutive unsuccessful truncation.
    pub(crate) fn must_truncate(
        &mut self,
        differing_count: usize,
        quorum: Quorum,
        unsuccessful_count: u64,
        now: Instant,
    ) -> bool {
        if differing_count <= quorum.f() {
            self.differing_since = None;
            return false;
        }
        now.duration_since(*self.differing_since.get_or_insert(now))
            >= TRUNCATION_DELAY * (1 << unsuccessful_count.min(MAX_BACKOFF_DOUBLINGS))
    }
}

/// The actions that a fork check calls for.
#[derive(Debug, Default)]
pub struct ForkRecoveryPlan {
    pub last_applied: u64,
    /// The members to ask whether they have an entry after `last_applied` that this member cannot get.
    pub members_to_query: Vec<u16>,
    pub truncate_to: Option<u64>,
}

impl<F: Storage> SigningEngine<F> {
    /// Checks whether the ledger is a fork.
    pub fn check_for_fork(&mut self) -> Result<ForkRecoveryPlan, F::Error> {
        let (checkpoint, last_applied) = (self.checkpoint(), self.stored_state.storage().last_applied());
        let mut plan = ForkRecoveryPlan { last_applied, ..ForkRecoveryPlan::default() };
        if checkpoint > last_applied {
            return Ok(plan);
        }
        let mut differing_members = self.fork_detector.differing_members(checkpoint);
        // This server has seen a conflicting history beyond its ledger's end. Either others have entries that it cannot
        // get, or a Byzantine leader withholds them. Only the members that have voted on them can tell.
        if self.stored_state.storage().last_conflicting_sequence() > last_applied {
            let mut votes_ahead: BTreeMap<u16, Signed<Vote>> = BTreeMap::new();
            for (_, received) in self.early_votes.range(last_applied + 1..).flat_map(|(_, votes)| votes) {
                let vote = &received.vote;
                if let Ok(member) = signed_by(&self.stored_state.member.view, vote)
                    && member != self.stored_state.member.index
                    && !differing_members.contains(&member)
                    && self.fork_detector.is_new_since_truncation(member, vote.payload().number)
                {
                    votes_ahead.entry(member).or_insert_with(|| vote.clone());
                }
            }
            let has_confirmed =
                |member: &u16| self.fork_detector.confirmed_divergences.get(member) == Some(&last_applied);
            // Send no query if the next entry has just been applied: the others would report it as unobtainable.
            if self.fork_detector.pending_queries == 0
                && self.stored_state.storage().block(last_applied + 1)?.is_none()
            {
                plan.members_to_query =
                    votes_ahead.keys().copied().filter(|member| !has_confirmed(member)).collect();
                self.fork_detector.pending_queries = plan.members_to_query.len();
            }
            for (member, vote) in votes_ahead {
                if self.fork_detector.confirmed_divergences.get(&member) == Some(&last_applied) {
                    differing_members.insert(member);
                    self.record_signature(*vote.signer(), vote.payload().number, vote.bytes())?;
                }
            }
        }
        differing_members.remove(&self.stored_state.member.index);
        let (view, unsuccessful_count) =
            (&self.stored_state.member.view, self.stored_state.storage().unsuccessful_truncations()?);
        let quorum = view.quorum();
        if self.fork_detector.must_truncate(
            differing_members.len(),
            quorum,
            unsuccessful_count,
            self.now.instant,
        ) {
            error!(
                sequence = last_applied,
                vouched = checkpoint,
                members = ?differing_members,
                "the evidence log has forked, and other members have a different branch: truncating to the last \
                 checkpoint signed by a quorum"
            );
            plan.truncate_to = Some(checkpoint);
        }
        Ok(plan)
    }

    /// Whether this server has seen a conflicting history, an unsuccessful truncation or a differing vote.
    pub fn has_sign_of_fork(&self) -> Result<bool, F::Error> {
        let storage = self.stored_state.storage();
        Ok(storage.last_conflicting_sequence() > storage.last_applied()
            || storage.unsuccessful_truncations()? > 0
            || !self.fork_detector.differing_members(self.checkpoint()).is_empty())
    }

    /// Handles a member's reply, or its timeout. `has_diverged` is whether it has an entry after `last_applied` that
    /// this server cannot get.
    pub fn on_divergence_reply(&mut self, member: u16, last_applied: u64, has_diverged: bool) {
        self.fork_detector.pending_queries = self.fork_detector.pending_queries.saturating_sub(1);
        if has_diverged {
            self.fork_detector.confirmed_divergences.insert(member, last_applied);
        }
    }

    /// The next few entries after the checkpoint, round-robin, whose votes to request in order to detect a fork. Empty
    /// unless votes are missing, or this server has seen a conflicting history beyond its last entry. A local entry
    /// that decides nothing lacks no votes, so they would not be requested otherwise.
    pub(super) fn next_fork_probes(&mut self, are_votes_missing: bool, max_entries: u64) -> Range<u64> {
        let (first, last_applied) = (self.checkpoint() + 1, self.stored_state.storage().last_applied());
        let has_conflict = self.stored_state.storage().last_conflicting_sequence() > last_applied;
        // After a conflict, include the first entry that only other members have.
        let end = if has_conflict {
            last_applied + 2
        } else if are_votes_missing {
            last_applied + 1
        } else {
            first
        };
        let next = if (first..end).contains(&self.next_fork_probe) { self.next_fork_probe } else { first };
        self.next_fork_probe = end.min(next + max_entries);
        next..self.next_fork_probe
    }

    /// The last entry whose log root a quorum has signed, or that arrived in a snapshot. This member never truncates
    /// past it.
    pub fn checkpoint(&self) -> u64 {
        self.stored_state.storage().checkpoint().max(self.stored_state.storage().last_snapshot_sequence())
    }

    /// Creates a fork detector that ignores the votes already known at the last truncation.
    pub(super) fn load_fork_detector(&self) -> Result<ForkDetector, F::Error> {
        let (view, counters) =
            (&self.stored_state.member.view, self.stored_state.storage().counters_at_truncation()?);
        let counters =
            counters.into_iter().filter_map(|(key, number)| Some((view.member_by_key(key)?.0, number)));
        Ok(ForkDetector::new(counters.collect()))
    }

    /// Passes a verified vote on a local entry to the fork detector. `differs` is whether it names a different log.
    pub(super) fn compare_logs(&mut self, vote: &Signed<Vote>, differs: bool) {
        if let Some((member, _)) = self.stored_state.member.view.member_by_key(*vote.signer()) {
            let vote = vote.payload();
            self.fork_detector.record_vote(member, vote.number, vote.sequence, differs);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quorum_of_four() -> Quorum {
        Quorum::new(4, 1).unwrap()
    }

    #[test]
    fn f_byzantine_members_and_old_votes_cause_no_truncation() {
        let (mut detector, start) = (ForkDetector::new(BTreeMap::from([(1, 20)])), Instant::now());
        let later = start + TRUNCATION_DELAY * 9;
        detector.record_vote(3, 7, 5, true);
        assert_eq!(detector.differing_members(4), BTreeSet::from([3]));
        for now in [start, later] {
            assert!(!detector.must_truncate(1, quorum_of_four(), 0, now), "one member may be Byzantine");
        }
        detector.record_vote(1, 20, 5, true);
        assert_eq!(detector.differing_members(4), BTreeSet::from([3]), "a vote from before the truncation");
        detector.record_vote(1, 21, 5, true);
        assert_eq!(detector.differing_members(4), BTreeSet::from([1, 3]));
        assert!(detector.differing_members(5).is_empty(), "the checkpoint covers the entry");
        detector.record_vote(3, 6, 5, false);
        assert_eq!(detector.differing_members(4), BTreeSet::from([1, 3]), "an older vote is ignored");
        detector.record_vote(3, 8, 6, false);
        assert_eq!(detector.differing_members(4), BTreeSet::from([1]), "a newer one agrees");
    }

    #[test]
    fn more_than_f_differing_members_cause_a_truncation() {
        let (mut detector, start) = (ForkDetector::default(), Instant::now());
        let mut truncates = |differing, failed_truncations, after: Duration| {
            detector.must_truncate(differing, quorum_of_four(), failed_truncations, start + after)
        };
        assert!(!truncates(2, 0, Duration::ZERO));
        assert!(!truncates(2, 0, TRUNCATION_DELAY / 2));
        assert!(!truncates(1, 0, TRUNCATION_DELAY), "one agrees after all");
        assert!(!truncates(2, 0, TRUNCATION_DELAY));
        assert!(truncates(2, 0, TRUNCATION_DELAY * 2));
        assert!(!truncates(2, 3, TRUNCATION_DELAY * 8), "three failures raise the delay to 8 times");
        assert!(truncates(2, 3, TRUNCATION_DELAY * 9));
        assert!(!truncates(2, u64::MAX, TRUNCATION_DELAY * 1024));
        assert!(truncates(2, u64::MAX, TRUNCATION_DELAY * 1025));
        let crash_tolerant = Quorum::new(3, 0).unwrap();
        assert!(!detector.must_truncate(0, crash_tolerant, 0, start + TRUNCATION_DELAY * 2000));
    }
}
