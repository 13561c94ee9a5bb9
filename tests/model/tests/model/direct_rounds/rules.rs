//! The witness's production rules for the rounds of one search, evaluated once for every input, and their mutants.

use fairpost_proto::evidence_log_leaf::VotingRound;
use fairpost_proto::ids::Span;
use fairpost_witness::direct::rules as direct;
use fairpost_witness::ledger::voting_round::{self, PaxosPromise, ValueToPropose};
use fairpost_witness::signing::safety_rules::{
    MailFirstSeenTimes, PeerAcknowledgementCount, PriorSignatures, ReasonsToRetryVoting, VotingRoundStatus,
    may_acknowledge, may_share, may_state, may_vote,
};

use super::{DIRECT, Leaf, MAX_ROUNDS, QUORUM, RoundIndex, Statement, VERDICTS};
use crate::machine::rules::{BYZANTINE, Verdicts, deadline, leaf, time, verdict};
use crate::machine::state::{HONEST, Verdict};

/// A rule that is broken. Wherever it can, a mutant leaves the log's rounds among themselves intact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mutant {
    /// A member forgets its direct votes, so an equivocating proposer gets two.
    TwoVotes,
    /// A member votes for the proposer's leaf, without deriving it from the statements.
    TrustedProposer,
    /// Statements for a skipped round open a later one.
    StaleStatements,
    /// The `f + 1` statements that make a member catch up also open the round.
    TooFewStatements,
    /// A member states a direct round below its promise, which then takes that promise's place.
    FallingPromise,
    /// A share for a direct round requires no acknowledgements.
    NoAcknowledgements,
    /// A share for a direct round requires only that no higher round was promised, as in round 1.
    PromisesSuffice,
    /// A member acknowledges a certificate or gives its share without storing the certificate.
    UnsyncedCertificate,
    /// A direct promise bars no acknowledgement.
    AcknowledgementAfterPromise,
    /// A direct promise bars no share for round 1.
    ShareAfterPromise,
    /// A statement omits the certificates of the log's rounds.
    NoLogCertificate,
    /// A round repeats the lowest certificate among its statements.
    LowestCertificate,
}

/// The results of a function for all arguments below these bounds.
struct Table<T, const N: usize>([usize; N], Vec<T>);

impl<T: Copy, const N: usize> Table<T, N> {
    fn new(bounds: [usize; N], function: impl Fn([usize; N]) -> T) -> Self {
        let arguments = |mut position: usize| {
            bounds.map(|bound| {
                let argument = position % bound;
                position /= bound;
                argument
            })
        };
        Self(bounds, (0..bounds.iter().product()).map(arguments).map(function).collect())
    }

    fn get(&self, arguments: [usize; N]) -> T {
        self.1
            [arguments.iter().zip(self.0).rfold(0, |position, (argument, bound)| position * bound + argument)]
    }
}

/// An optional round as a table's argument.
fn optional(round: Option<RoundIndex>) -> usize {
    round.map_or(0, |round| usize::from(round) + 1)
}

pub(super) struct Rules {
    rounds: &'static [u32],
    mutant: Option<Mutant>,
    vote: Table<bool, 4>,
    acknowledge: Table<bool, 4>,
    share: Table<bool, 3>,
    state: Table<bool, 3>,
    proposable: Table<Verdicts, 3>,
}

impl Rules {
    /// Evaluates the rules for these round numbers, in ascending order.
    pub(super) fn new(rounds: &'static [u32], mutant: Option<Mutant>) -> Self {
        assert!(rounds.is_sorted() && rounds.len() <= MAX_ROUNDS && direct::first_round().get() == DIRECT);
        let (count, timeout) = (rounds.len(), Span::from_seconds(1));
        let is = |candidate| mutant == Some(candidate);
        let number = |round: usize| VotingRound::new(rounds[round]).unwrap();
        let is_direct = |round: usize| direct::is_direct(number(round));
        let optional_number = |round: usize| round.checked_sub(1).map(number);
        let leaf_of = |round: usize, verdict: usize| leaf(rounds[round] as usize, verdict);
        // What a member has signed, if its signature in `round` is for the verdict `signed`, or 0.
        let signatures = |promised: usize, round: usize, signed: usize| {
            let hash = (signed != 0).then(|| leaf_of(round, signed).hash());
            PriorSignatures { voted: hash, acknowledged: hash, promised: optional_number(promised) }
        };
        let without_direct_promise = |promised: usize, mutant| {
            if is(mutant) && promised > 0 && is_direct(promised - 1) { 0 } else { promised }
        };
        let verdict_bound = VERDICTS.len() + 1;
        let signing_bounds = [count + 1, verdict_bound, count, verdict_bound];

        let vote = Table::new(signing_bounds, |[promised, voted, round, verdict]| {
            let voted = if is(Mutant::TwoVotes) && is_direct(round) { 0 } else { voted };
            let seen = MailFirstSeenTimes { entry: Some(time()), receipt: None };
            may_vote(&signatures(promised, round, voted), &seen, &leaf_of(round, verdict), timeout).is_ok()
        });
        let acknowledge = Table::new(signing_bounds, |[promised, acknowledged, round, verdict]| {
            let promised = without_direct_promise(promised, Mutant::AcknowledgementAfterPromise);
            may_acknowledge(&signatures(promised, round, acknowledged), &leaf_of(round, verdict)).is_ok()
        });
        let share = Table::new([count + 1, HONEST + BYZANTINE + 1, count], |[promised, found, round]| {
            if is_direct(round) && is(Mutant::PromisesSuffice) {
                return promised <= round + 1;
            }
            let found = if is_direct(round) && is(Mutant::NoAcknowledgements) { QUORUM } else { found };
            let prior = signatures(without_direct_promise(promised, Mutant::ShareAfterPromise), round, 0);
            let (leaf, count) = (leaf_of(round, 1), PeerAcknowledgementCount { needed: QUORUM, found });
            may_share(&prior, (leaf.exchange, leaf.round), Some(&leaf), count).is_ok()
        });
        let state = Table::new([count + 1, count + 1, count], |[promised, highest_certified, round]| {
            let retry_reasons =
                ReasonsToRetryVoting { has_withdrawal_or_refusal: true, ..ReasonsToRetryVoting::default() };
            if is_direct(round) {
                let prior = signatures(if is(Mutant::FallingPromise) { 0 } else { promised }, round, 0);
                let certified_round = optional_number(highest_certified);
                return direct::may_state(&prior, certified_round, retry_reasons, number(round)).is_ok();
            }
            // The leader can give any member a log that ends with the previous round.
            let last = VotingRound::new(rounds[round] - 1);
            let status =
                VotingRoundStatus { last_round: last, round_age: timeout, has_token: false, retry_reasons };
            may_state(&signatures(promised, round, 0), &status, number(round), timeout).is_ok()
        });
        let proposable = Table::new([1 + count * VERDICTS.len(); 3], |statements| {
            let mut promises = statements.map(|statement| PaxosPromise {
                certified: statement.checked_sub(1).map(|code| leaf_of(code / 2, code % 2 + 1)),
                inherited: None,
                receipt: None,
                clock: time(),
            });
            if is(Mutant::LowestCertificate) {
                let lowest =
                    promises.iter().filter_map(|promise| promise.certified).min_by_key(|leaf| leaf.round);
                promises.iter_mut().for_each(|promise| promise.certified = lowest);
            }
            // The order of the statements breaks a tie, and depends on the members' keys.
            let rotations = (0..promises.len()).map(|_| {
                promises.rotate_left(1);
                match voting_round::choose(&promises, deadline(), BYZANTINE) {
                    ValueToPropose::Certified(leaf) => vec![verdict(&leaf)],
                    ValueToPropose::Released(_) | ValueToPropose::Unreleased(_) => VERDICTS.to_vec(),
                }
            });
            rotations.flatten().collect()
        });
        Self { rounds, mutant, vote, acknowledge, share, state, proposable }
    }

    pub(super) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    pub(super) fn number(&self, round: RoundIndex) -> u32 {
        self.rounds[usize::from(round)]
    }

    pub(super) fn is_direct(&self, round: RoundIndex) -> bool {
        self.number(round) >= DIRECT
    }

    pub(super) fn last_round(&self) -> RoundIndex {
        self.rounds.len() as RoundIndex - 1
    }

    pub(super) fn may_vote(&self, promised: Option<RoundIndex>, voted: Option<Verdict>, leaf: Leaf) -> bool {
        self.vote.get([optional(promised), voted.unwrap_or(0).into(), leaf.0.into(), leaf.1.into()])
    }

    pub(super) fn may_acknowledge(
        &self,
        promised: Option<RoundIndex>,
        acknowledged: Option<Verdict>,
        leaf: Leaf,
    ) -> bool {
        self.acknowledge.get([
            optional(promised),
            acknowledged.unwrap_or(0).into(),
            leaf.0.into(),
            leaf.1.into(),
        ])
    }

    pub(super) fn may_share(
        &self,
        promised: Option<RoundIndex>,
        acknowledgements: usize,
        leaf: Leaf,
    ) -> bool {
        self.share.get([optional(promised), acknowledgements, leaf.0.into()])
    }

    pub(super) fn may_state(
        &self,
        promised: Option<RoundIndex>,
        highest_certified: Option<RoundIndex>,
        round: RoundIndex,
    ) -> bool {
        self.state.get([optional(promised), optional(highest_certified), round.into()])
    }

    /// The verdicts that a round may have if it is opened with these statements.
    pub(super) fn proposable(&self, statements: [Statement; QUORUM]) -> Verdicts {
        let code = |(round, verdict): Leaf| usize::from(round) * VERDICTS.len() + usize::from(verdict);
        self.proposable.get(statements.map(|statement| statement.map_or(0, code)))
    }
}
