//! Model-checks finality when direct rounds run beside the log's rounds.
//!
//! # Specification
//!
//! There are two verdicts and four members. The Byzantine one leads the log and proposes in every direct round: it may
//! show any member any valid opening at any time, and its own vote, acknowledgement and share count for every leaf.
//! Timers and receipts only restrict honest members, so the model leaves them out. A member may thus state any round
//! that [`rules`] allows, whether or not an earlier one was opened.
//!
//! # Reductions
//!
//! - The votes for a certificate are one step. A member that can vote later could have voted as soon as the round was
//!   open, and its vote restricts only its other votes in that round.
//! - A member stores a certificate only to acknowledge it or to give its share. Reporting any other in a statement is
//!   what the Byzantine member can do too.
//! - A share that no promise can bar is no step: it counts as given.
//! - Once a round can get no further certificate, its votes and statements are forgotten.
//! - The honest members are sorted, since no rule distinguishes them.

mod rules;

use stateright::{Checker as _, HasDiscoveries, Model, Property};

use self::rules::{Mutant, Rules};
use crate::machine::rules::{BYZANTINE, Verdicts};
use crate::machine::state::{HONEST, RELEASED, Verdict, WITHDRAWN};

const QUORUM: usize = 3;
const VERDICTS: [Verdict; 2] = [RELEASED, WITHDRAWN];
const MAX_ROUNDS: usize = 5;
/// The first direct round.
const DIRECT: u32 = 1_000_000_000;

/// A round's position among those of the search.
type RoundIndex = u8;
/// A quorum certificate, or the leaf that it is for.
type Leaf = (RoundIndex, Verdict);
/// A statement, by the certificate that it reports.
type Statement = Option<Leaf>;

/// What an honest member has signed and stored. The arrays have an element for each round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Member {
    promised: Option<RoundIndex>,
    votes: [Option<Verdict>; MAX_ROUNDS],
    statements: [Option<Statement>; MAX_ROUNDS],
    certificates: [Option<Verdict>; MAX_ROUNDS],
    acknowledgements: [Option<Verdict>; MAX_ROUNDS],
    shares: Verdicts,
}

impl Member {
    /// Its highest certificate of a round before `end`.
    fn highest_certificate(&self, end: RoundIndex) -> Option<Leaf> {
        (0..end).rev().find_map(|round| Some((round, self.certificates[usize::from(round)]?)))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    members: [Member; HONEST],
    /// For each round, the verdicts that have a quorum's votes.
    certified: [Verdicts; MAX_ROUNDS],
}

impl State {
    fn certificates(&self) -> impl Iterator<Item = Leaf> {
        (0..)
            .zip(self.certified)
            .flat_map(|(round, verdicts)| verdicts.iter().map(move |verdict| (round, verdict)))
    }

    fn acknowledgement_count(&self, (round, verdict): Leaf) -> usize {
        let has_acknowledged =
            |member: &&Member| member.acknowledgements[usize::from(round)] == Some(verdict);
        BYZANTINE + self.members.iter().filter(has_acknowledged).count()
    }
}

/// The numbers are indexes of honest members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Vote([usize; 2], Leaf),
    /// Stores a certificate, and gives the acknowledgement and the share that the rules allow.
    Store(usize, Leaf),
    State(usize, RoundIndex),
}

/// The honest members that make a quorum with the Byzantine one.
const PAIRS: [[usize; 2]; 3] = [[0, 1], [0, 2], [1, 2]];

const ONE_TOKEN: &str = "never two tokens";

struct Machine(Rules);

impl Machine {
    /// The verdicts of the leaves that a member can be made to derive for this round.
    fn proposable(&self, state: &State, round: RoundIndex) -> Verdicts {
        let rules = &self.0;
        if rules.number(round) == 1 || rules.is(Mutant::TrustedProposer) && rules.is_direct(round) {
            return VERDICTS.into_iter().collect();
        }
        let statement = |member: usize| {
            let statements = &state.members[member].statements[..=usize::from(round)];
            let oldest = statements.iter().find_map(|statement| *statement);
            if rules.is(Mutant::StaleStatements) { oldest } else { statements[usize::from(round)] }
        };
        let mut verdicts = Verdicts::default();
        for [first, second] in PAIRS {
            let honest_statements = match (statement(first), statement(second)) {
                (Some(first), Some(second)) => [first, second],
                (Some(only), None) | (None, Some(only)) if rules.is(Mutant::TooFewStatements) => [only; 2],
                _ => continue,
            };
            // These include whatever the third honest member can report.
            for lie in state.certificates().map(Some).chain([None]) {
                verdicts.add(rules.proposable([honest_statements[0], honest_statements[1], lie]));
            }
        }
        verdicts
    }

    fn may_vote(&self, member: &Member, leaf: Leaf) -> bool {
        self.0.may_vote(member.promised, member.votes[usize::from(leaf.0)], leaf)
    }

    /// The pairs of members whose votes the rules still allow for a leaf without a certificate.
    fn possible_voters(&self, state: &State, leaf: Leaf) -> impl Iterator<Item = [usize; 2]> {
        let is_new = !state.certified[usize::from(leaf.0)].has(leaf.1);
        let may_vote = state.members.each_ref().map(|member| is_new && self.may_vote(member, leaf));
        PAIRS.into_iter().filter(move |pair| pair.iter().all(|member| may_vote[*member]))
    }

    /// The member after [`Step::Store`], unless that gains neither a useful acknowledgement nor a share.
    fn store(&self, state: &State, mut member: Member, leaf: Leaf) -> Option<Member> {
        let (rules, round, before) = (&self.0, usize::from(leaf.0), member);
        let count = state.acknowledgement_count(leaf);
        if rules.may_share(Some(rules.last_round()), count, leaf) && leaf.0 < rules.last_round() {
            return None;
        }
        if count < QUORUM && rules.may_acknowledge(member.promised, member.acknowledgements[round], leaf) {
            member.acknowledgements[round] = Some(leaf.1);
        }
        if leaf.0 < rules.last_round() && rules.may_share(member.promised, count, leaf) {
            member.shares.add([leaf.1].into_iter().collect());
        }
        (member != before).then(|| {
            if !rules.is(Mutant::UnsyncedCertificate) {
                member.certificates[round].get_or_insert(leaf.1);
            }
            member
        })
    }

    /// Whether a quorum has given its share for this verdict, or can give it now.
    fn has_token(&self, state: &State, verdict: Verdict) -> bool {
        let can_share = |member: &&Member| {
            let mut certificates = state.certificates().filter(|leaf| leaf.1 == verdict);
            member.shares.has(verdict)
                || certificates
                    .any(|leaf| self.0.may_share(member.promised, state.acknowledgement_count(leaf), leaf))
        };
        BYZANTINE + state.members.iter().filter(can_share).count() >= QUORUM
    }

    fn forget_closed_rounds(&self, state: &mut State) {
        for round in 0..=self.0.last_round() {
            if VERDICTS.iter().all(|verdict| self.possible_voters(state, (round, *verdict)).next().is_none())
            {
                let round = usize::from(round);
                for member in &mut state.members {
                    member.votes[round] = state.certified[round].iter().next();
                    if !self.0.is(Mutant::StaleStatements) {
                        member.statements[round] = None;
                    }
                }
            }
        }
    }
}

impl Model for Machine {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        let rounds = 0..=self.0.last_round();
        for round in rounds.clone() {
            for leaf in self.proposable(state, round).iter().map(|verdict| (round, verdict)) {
                steps.extend(self.possible_voters(state, leaf).map(|pair| Step::Vote(pair, leaf)));
            }
        }
        for (index, member) in state.members.iter().enumerate() {
            steps.extend(state.certificates().map(|leaf| Step::Store(index, leaf)));
            let highest = member.highest_certificate(self.0.last_round() + 1).map(|leaf| leaf.0);
            let may_state = |round: &RoundIndex| self.0.may_state(member.promised, highest, *round);
            steps.extend(rounds.clone().filter(may_state).map(|round| Step::State(index, round)));
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        match step {
            Step::Vote(pair, (round, verdict)) => {
                next.certified[usize::from(round)].add([verdict].into_iter().collect());
                for index in pair {
                    next.members[index].votes[usize::from(round)] = Some(verdict);
                }
            }
            Step::Store(index, leaf) => {
                next.members[index] = self.store(state, state.members[index], leaf)?
            }
            Step::State(index, round) => {
                let member = &mut next.members[index];
                let is_omitted =
                    |leaf: &Leaf| self.0.is(Mutant::NoLogCertificate) && !self.0.is_direct(leaf.0);
                let statement = member.highest_certificate(round).filter(|leaf| !is_omitted(leaf));
                member.statements[usize::from(round)].get_or_insert(statement);
                member.promised = Some(round);
            }
        }
        self.forget_closed_rounds(&mut next);
        next.members.sort_unstable();
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always(ONE_TOKEN, |machine: &Self, state| {
            !VERDICTS.iter().all(|verdict| machine.has_token(state, *verdict))
        })]
    }
}

/// The steps to a second token in these rounds, if there are any.
fn second_token(rounds: &'static [u32], mutant: Option<Mutant>) -> Option<Vec<Step>> {
    let checker = Machine(Rules::new(rounds, mutant)).checker().finish_when(HasDiscoveries::Any);
    checker.spawn_bfs().join().discovery(ONE_TOKEN).map(stateright::Path::into_actions)
}

#[test]
fn direct_rounds_never_give_two_tokens() {
    let states = crate::check_all_states(Machine(Rules::new(&[1, 2, DIRECT, DIRECT + 7], None)));
    assert_eq!(states, 38_737, "the state count has changed: does the model still have all its steps?");
}

#[test]
#[ignore = "system, ci: slow"]
fn three_direct_rounds_never_give_two_tokens() {
    let states = crate::check_all_states(Machine(Rules::new(&[1, 2, DIRECT, DIRECT + 1, DIRECT + 7], None)));
    assert_eq!(states, 450_862, "the state count has changed: does the model still have all its steps?");
}

#[test]
fn each_mutant_of_direct_rounds_gives_two_tokens() {
    const AFTER_ROUND_1: &[u32] = &[1, DIRECT];
    const AFTER_ROUND_2: &[u32] = &[2, DIRECT];
    const DIRECT_ONLY: &[u32] = &[DIRECT, DIRECT + 7];
    for (mutant, rounds) in [
        (Mutant::TwoVotes, DIRECT_ONLY),
        (Mutant::TrustedProposer, DIRECT_ONLY),
        (Mutant::StaleStatements, DIRECT_ONLY),
        (Mutant::TooFewStatements, DIRECT_ONLY),
        (Mutant::FallingPromise, DIRECT_ONLY),
        (Mutant::NoAcknowledgements, DIRECT_ONLY),
        (Mutant::UnsyncedCertificate, DIRECT_ONLY),
        (Mutant::AcknowledgementAfterPromise, DIRECT_ONLY),
        (Mutant::AcknowledgementAfterPromise, AFTER_ROUND_2),
        (Mutant::ShareAfterPromise, AFTER_ROUND_1),
        (Mutant::NoLogCertificate, AFTER_ROUND_1),
        (Mutant::NoLogCertificate, AFTER_ROUND_2),
        (Mutant::LowestCertificate, &[1, DIRECT, DIRECT + 7]),
        (Mutant::PromisesSuffice, &[1, DIRECT, DIRECT + 1, DIRECT + 7]),
    ] {
        assert!(
            second_token(rounds, Some(mutant)).is_some(),
            "{mutant:?} has no counterexample in {rounds:?}"
        );
        assert_eq!(second_token(rounds, None), None, "without {mutant:?}");
    }
}

/// Finality would also hold in a model in which direct rounds never happen.
#[test]
fn skipped_and_equivocating_direct_rounds_are_reached() {
    let machine = Machine(Rules::new(&[1, DIRECT, DIRECT + 7], None));
    let run = |state: &State, is_next: &dyn Fn(&Step) -> bool| {
        let mut steps = Vec::new();
        machine.actions(state, &mut steps);
        steps.into_iter().filter(is_next).find_map(|step| machine.next_state(state, step)).unwrap()
    };
    // The log certifies a release. Two members that have not seen it skip the first direct round.
    let mut state = run(&State::default(), &|step| matches!(step, Step::Vote(_, (0, RELEASED))));
    for _ in 0..2 {
        state = run(&state, &|step| matches!(step, Step::State(_, 2)));
    }
    assert_eq!(machine.proposable(&state, 1), Verdicts::default(), "the skipped round is never opened");
    assert_eq!(machine.proposable(&state, 2), VERDICTS.into_iter().collect(), "the proposer has a choice");
    state = run(&state, &|step| matches!(step, Step::Vote(_, (2, WITHDRAWN))));
    for _ in 0..2 {
        assert!(!machine.has_token(&state, WITHDRAWN), "the token needs a quorum's acknowledgements");
        state = run(&state, &|step| matches!(step, Step::Store(_, (2, WITHDRAWN))));
    }
    assert!(machine.has_token(&state, WITHDRAWN) && !machine.has_token(&state, RELEASED));
}
