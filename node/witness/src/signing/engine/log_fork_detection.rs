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
//!   the local log ([`Storage::beyond`]). A Byzantine leader can trigger that and withhold entries, but a member
//!   that has them answers correctly.
//!
//! # Guarantees
//!
//! `f` Byzantine members cannot cause a truncation, even if one is the leader
//! (`an_entry_that_follows_nothing_anywhere_moves_nobody`,
//! `a_leader_that_keeps_entries_back_and_says_that_the_log_is_another_moves_nobody`), nor can votes that already caused
//! an earlier one (`f_liars_and_old_votes_move_nobody`). More than `f` members cause one if they keep differing for
//! [`PARTED_TIME`], which doubles each time (`more_than_f_who_differ_for_a_while_do`), so that useless truncations
//! become rare. The backoff resets when a quorum signs a later entry
//! (`who_went_back_and_goes_on_is_as_fast_the_next_time`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use fairpost_proto::cose::Signed as Cose;
use fairpost_proto::feature_level::FeatureLevel;
use fairpost_proto::quorum::Quorum;
use fairpost_proto::vote::Vote;
use tracing::error;

use super::{LOG, SigningEngine, Storage};
use crate::messages::signer::signed_by;

/// How long more than `f` members must differ before the first truncation. Delayed messages have arrived by then.
pub const PARTED_TIME: Duration = Duration::from_secs(1);
/// Number of unsuccessful truncations after which this server leaves recovery to a log reset
/// (`recovery::raft_log_reset`), if the cluster supports one.
const BEFORE_ERA: u64 = 2;
/// Maximum number of times that `PARTED_TIME` doubles.
const DOUBLINGS: u64 = 10;

#[derive(Clone, Copy, Debug)]
struct MemberVote {
    number: u64,
    sequence: u64,
    differs: bool,
}

/// Tracks how the other members' votes compare with this server's ledger.
#[derive(Debug, Default)]
pub(crate) struct ForkDetector {
    /// Each member's highest vote number seen before this server's last truncation.
    heard: BTreeMap<u16, u64>,
    said: BTreeMap<u16, MemberVote>,
    since: Option<Instant>,
    /// Members that report that this server can no longer get the entry after its last, each with that last entry.
    parted: BTreeMap<u16, u64>,
    /// Number of such queries in flight.
    asked: usize,
}

impl ForkDetector {
    /// Creates a detector that ignores each member's votes up to its number in `heard`.
    pub(crate) const fn new(heard: BTreeMap<u16, u64>) -> Self {
        Self { heard, said: BTreeMap::new(), since: None, parted: BTreeMap::new(), asked: 0 }
    }

    /// Records a member's verified vote on an entry. `differs` is whether it names a different log than this server's
    /// ledger has there.
    pub(crate) fn hear(&mut self, member: u16, number: u64, sequence: u64, differs: bool) {
        if self.said.get(&member).is_none_or(|said| said.number < number) {
            self.said.insert(member, MemberVote { number, sequence, differs });
        }
    }

    /// Whether a vote with this number was unknown at the last truncation, and so counts as evidence of a fork.
    pub(crate) fn is_fresh(&self, member: u16, number: u64) -> bool {
        self.heard.get(&member).is_none_or(|heard| *heard < number)
    }

    /// The members that differ on an entry after `vouched`, this server's last checkpoint.
    pub(crate) fn differing(&self, vouched: u64) -> BTreeSet<u16> {
        let differs = |said: &MemberVote| said.differs && said.sequence > vouched;
        let differing =
            self.said.iter().filter(|(member, said)| differs(said) && self.is_fresh(**member, said.number));
        differing.map(|(member, _)| *member).collect()
    }

    /// Whether this server must truncate its log, given the number of `differing` members and of consecutive
    /// unsuccessful truncations (`vain`).
    pub(crate) fn must_leave(&mut self, differing: usize, quorum: Quorum, vain: u64, now: Instant) -> bool {
        if differing <= quorum.f() {
            self.since = None;
            return false;
        }
        now.duration_since(*self.since.get_or_insert(now)) >= PARTED_TIME * (1 << vain.min(DOUBLINGS))
    }
}

/// The actions that a fork check calls for.
#[derive(Debug, Default)]
pub struct ForkRecoveryPlan {
    pub last: u64,
    /// The members to ask whether they have an entry after `last` that this member cannot get.
    pub ask: Vec<u16>,
    /// The entry to truncate to, if any.
    pub back: Option<u64>,
}

impl<F: Storage> SigningEngine<F> {
    pub fn look_for_branch(&mut self) -> Result<ForkRecoveryPlan, F::Error> {
        let (vouched, last) = (self.checkpoint(), self.past.facts.last());
        let mut direction = ForkRecoveryPlan { last, ..ForkRecoveryPlan::default() };
        if vouched > last {
            return Ok(direction);
        }
        let mut differing = self.others.differing(vouched);
        // Then they may have entries that this member can't have. Or a leader that lies keeps them back: who has them
        // knows.
        if self.past.facts.beyond() > last {
            let mut ahead: BTreeMap<u16, Cose<Vote>> = BTreeMap::new();
            for (_, received) in self.early.range(last + 1..).flat_map(|(_, votes)| votes) {
                let vote = &received.vote;
                if let Ok(member) = signed_by(&self.past.member.view, vote)
                    && member != self.past.member.index
                    && !differing.contains(&member)
                    && self.others.is_fresh(member, vote.payload().number)
                {
                    ahead.entry(member).or_insert_with(|| vote.clone());
                }
            }
            let said = |member: &u16| self.others.parted.get(member) == Some(&last);
            // If the next entry has just been written, the others would take it for one that can't come any more.
            if self.others.asked == 0 && self.past.facts.block(last + 1)?.is_none() {
                direction.ask = ahead.keys().copied().filter(|member| !said(member)).collect();
                self.others.asked = direction.ask.len();
            }
            for (member, vote) in ahead {
                if self.others.parted.get(&member) == Some(&last) {
                    differing.insert(member);
                    self.note(*vote.signer(), vote.payload().number, vote.bytes())?;
                }
            }
        }
        differing.remove(&self.past.member.index);
        let (view, vain) = (&self.past.member.view, self.past.facts.unsuccessful_truncations()?);
        let quorum = view.quorum();
        if vain >= BEFORE_ERA && quorum.f() > 0 && self.past.facts.level(view) > FeatureLevel::FIRST {
            return Ok(direction);
        }
        if self.others.must_leave(differing.len(), quorum, vain, self.now.instant) {
            error!(
                target: LOG,
                sequence = last,
                vouched,
                members = ?differing,
                "the evidence log has forked, and other members have a different branch: truncating to the last \
                 checkpoint signed by a quorum"
            );
            direction.back = Some(vouched);
        }
        Ok(direction)
    }

    pub fn has_sign_of_fork(&self) -> Result<bool, F::Error> {
        let facts = &self.past.facts;
        Ok(facts.beyond() > facts.last()
            || facts.unsuccessful_truncations()? > 0
            || !self.others.differing(self.checkpoint()).is_empty())
    }

    /// Handles a member's reply, or its timeout. `is_parted` is whether it has an entry after `last` that this member
    /// cannot get.
    pub fn on_divergence_reply(&mut self, member: u16, last: u64, is_parted: bool) {
        self.others.asked = self.others.asked.saturating_sub(1);
        if is_parted {
            self.others.parted.insert(member, last);
        }
    }

    /// The next few entries, round-robin, for which others may have voted for a different log. Empty unless there is a
    /// sign of that: votes are `missing`, or others have entries that this member cannot get. A local entry that
    /// decides nothing lacks no votes, so they would not be requested otherwise.
    pub(super) fn next_unvouched(&mut self, missing: bool, most: u64) -> Range<u64> {
        let (first, last) = (self.checkpoint() + 1, self.past.facts.last());
        let strange = self.past.facts.beyond() > last;
        // The first that only others have is one of them.
        let end = if strange {
            last + 2
        } else if missing {
            last + 1
        } else {
            first
        };
        let next = if (first..end).contains(&self.unvouched) { self.unvouched } else { first };
        self.unvouched = end.min(next + most);
        next..self.unvouched
    }

    /// The last entry whose log root a quorum has signed, or that arrived in a snapshot. This member never truncates
    /// past it.
    pub fn checkpoint(&self) -> u64 {
        self.past.facts.checkpoint().max(self.past.facts.taken())
    }

    /// Creates a fork detector that ignores the votes already known at the last truncation.
    pub(super) fn others_heard(&self) -> Result<ForkDetector, F::Error> {
        let (view, heard) = (&self.past.member.view, self.past.facts.heard()?);
        let heard = heard.into_iter().filter_map(|(key, number)| Some((view.member_by_key(key)?.0, number)));
        Ok(ForkDetector::new(heard.collect()))
    }

    /// Passes a verified vote on a local entry to the fork detector. `differs` is whether it names a different log.
    pub(super) fn compare_logs(&mut self, vote: &Cose<Vote>, differs: bool) {
        if let Some((member, _)) = self.past.member.view.member_by_key(*vote.signer()) {
            let vote = vote.payload();
            self.others.hear(member, vote.number, vote.sequence, differs);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn four() -> Quorum {
        Quorum::new(4, 1).unwrap()
    }

    #[test]
    fn f_liars_and_old_votes_move_nobody() {
        let (mut others, start) = (ForkDetector::new(BTreeMap::from([(1, 20)])), Instant::now());
        let later = start + PARTED_TIME * 9;
        others.hear(3, 7, 5, true);
        assert_eq!(others.differing(4), BTreeSet::from([3]));
        for now in [start, later] {
            assert!(!others.must_leave(1, four(), 0, now), "one liar");
        }
        others.hear(1, 20, 5, true);
        assert_eq!(others.differing(4), BTreeSet::from([3]), "what was heard before");
        others.hear(1, 21, 5, true);
        assert_eq!(others.differing(4), BTreeSet::from([1, 3]));
        assert!(others.differing(5).is_empty(), "a quorum has signed what is here");
        others.hear(3, 6, 5, false);
        assert_eq!(others.differing(4), BTreeSet::from([1, 3]), "an older vote");
        others.hear(3, 8, 6, false);
        assert_eq!(others.differing(4), BTreeSet::from([1]), "a newer one agrees");
    }

    #[test]
    fn more_than_f_who_differ_for_a_while_do() {
        let (mut others, start) = (ForkDetector::default(), Instant::now());
        let mut leaves =
            |differing, vain, after: Duration| others.must_leave(differing, four(), vain, start + after);
        assert!(!leaves(2, 0, Duration::ZERO));
        assert!(!leaves(2, 0, PARTED_TIME / 2));
        assert!(!leaves(1, 0, PARTED_TIME), "one agrees after all");
        assert!(!leaves(2, 0, PARTED_TIME));
        assert!(leaves(2, 0, PARTED_TIME * 2));
        assert!(!leaves(2, 3, PARTED_TIME * 8), "the fourth time");
        assert!(leaves(2, 3, PARTED_TIME * 9));
        assert!(!leaves(2, u64::MAX, PARTED_TIME * 1024));
        assert!(leaves(2, u64::MAX, PARTED_TIME * 1025));
        let alone = Quorum::new(3, 0).unwrap();
        assert!(!others.must_leave(0, alone, 0, start + PARTED_TIME * 2000));
    }
}
