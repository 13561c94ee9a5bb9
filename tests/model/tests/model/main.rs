//! Model-checks the release protocol with the server's production rules, and tests that the checker finds a violation
//! when one of them is disabled. docs/internals/testing.md lists what has been verified; the example `model` prints and
//! draws each counterexample.
//!
//! These tests stop at four rounds. With `--rounds 5 --merged`, the example explores 17 million states in 4 minutes on
//! two cores.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a test that fails panics; clippy excuses only the functions marked as tests themselves"
)]

#[allow(dead_code, reason = "the example uses the rest")]
mod machine;

mod closing;
mod direct_rounds;
mod epochs;
mod erasures;
mod hand_over;

use std::collections::{HashMap, HashSet};
use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use machine::fair::Logs;
use machine::known::{ALL, Known};
use machine::rules::Change;
use machine::state::State;
use machine::{Machine, Rule};
use stateright::{Checker as _, HasDiscoveries, Model};

/// How long one machine may take: half a minute on two cores, and many times as long on a busy one.
const LIMIT: Duration = Duration::from_secs(900);

/// Runs through all states, and gives how many there are.
fn all_states<M>(machine: M) -> usize
where
    M: Model<State: Clone + Debug + Hash + PartialEq + Send + Sync + 'static> + Send + Sync + 'static,
    M::Action: Clone + Debug + PartialEq + Send + Sync + 'static,
{
    let checker =
        machine.checker().threads(2).timeout(LIMIT).finish_when(HasDiscoveries::Any).spawn_bfs().join();
    assert!(checker.is_done(), "not done after {LIMIT:?}, and {} states", checker.unique_state_count());
    checker.assert_properties();
    checker.unique_state_count()
}

fn known(name: &str) -> &'static Known {
    ALL.iter().find(|known| known.name == name).unwrap()
}

fn breaks(name: &str) {
    let (trace, _) = known(name).find().unwrap_or_else(|| panic!("{name} breaks nothing"));
    assert!(!trace.steps.is_empty(), "{name} breaks before anybody did anything");
}

#[test]
#[ignore = "needs much CPU time"]
fn two_rounds_hold_whatever_the_order() {
    let states = all_states(Machine::new(2, 2, &[]));
    assert_eq!(states, 2_337_831, "another number: does the machine still have all steps?");
}

#[test]
fn three_verdicts_hold_in_one_round() {
    all_states(Machine::new(1, 3, &[]));
}

#[test]
fn logs_that_are_cut_back_do_no_harm_in_two_rounds() {
    let mut machine = Machine::new(2, 2, &[]);
    (machine.logs, machine.reduced) = (Logs::CutBack, true);
    all_states(machine);
}

#[test]
#[ignore = "needs much CPU time"]
fn three_rounds_of_the_reduced_machine_never_give_two_tokens() {
    let mut machine = Machine::new(3, 2, &[]).must(&[Rule::OneToken, Rule::Proof]);
    machine.reduced = true;
    let states = all_states(machine);
    assert_eq!(states, 2_610_920, "another number: does the machine still have all steps?");
}

/// Not so without certificates: it looks at shares only where there is one.
#[test]
fn the_reduced_machine_finds_what_the_full_one_finds() {
    for change in [Change::NoPromises, Change::NoHighest, Change::SmallQuorum] {
        let changes: &[Change] = vec![change].leak();
        let mut machine = Machine::new(2, 2, changes).must(&[Rule::OneToken]);
        machine.reduced = true;
        let checker = machine.checker().finish_when(HasDiscoveries::Any).spawn_bfs().join();
        assert!(checker.discovery(Rule::OneToken.name()).is_some(), "{}", change.name());
    }
    let mut machine = Machine::new(2, 2, &[]);
    machine.reduced = true;
    all_states(machine);
}

#[test]
#[ignore = "needs much CPU time"]
fn four_rounds_of_the_merged_machine_never_give_two_tokens() {
    let states = all_states(Machine::merged(4, &[]));
    assert_eq!(states, 445_731, "another number: does the machine still have all steps?");
}

/// Merging leaves nothing out and adds nothing: from each state that there is without it the same can follow before and
/// after, and the same holds.
#[test]
#[ignore = "needs much CPU time"]
fn merged_states_have_the_same_ends() {
    for changes in [&[][..], &[Change::PromisesSuffice]] {
        let merged = Machine::merged(3, changes);
        let mut apart = Machine::merged(3, changes);
        apart.merged = false;
        let one = |mut state: State| {
            merged.merge(&mut state);
            state.sort();
            state
        };
        let next = |state: &State| {
            let mut steps = Vec::new();
            apart.actions(state, &mut steps);
            steps.into_iter().filter_map(|step| apart.next_state(state, step)).collect::<Vec<_>>()
        };
        let (mut left, mut seen) = (vec![State::default()], HashSet::from([State::default()]));
        // What follows a merged state, which stands for many.
        let mut ends: HashMap<State, HashSet<State>> = HashMap::new();
        while let Some(state) = left.pop() {
            let alike = one(state.clone());
            let all = |states: &[State]| {
                states.iter().cloned().map(one).chain([alike.clone()]).collect::<HashSet<State>>()
            };
            let from = next(&state);
            let after = ends.entry(alike.clone()).or_insert_with(|| all(&next(&alike)));
            assert_eq!(all(&from), *after, "after {state:?}");
            assert_eq!(apart.holds(Rule::OneToken, &state), apart.holds(Rule::OneToken, &alike), "{state:?}");
            left.extend(from.into_iter().filter(|state| seen.insert(state.clone())));
        }
    }
}

/// In the round in which it first shows, and not before.
#[test]
#[ignore = "needs much CPU time"]
fn the_merged_machine_finds_what_the_others_find() {
    for (change, rounds) in [
        (Change::NoPromises, 2),
        (Change::NoHighest, 2),
        (Change::SmallQuorum, 2),
        (Change::NoAcknowledgements, 3),
        (Change::PromisesSuffice, 4),
    ] {
        let changes: &[Change] = vec![change].leak();
        let broken = |rounds| {
            let checker = Machine::merged(rounds, changes).checker().finish_when(HasDiscoveries::Any);
            checker.spawn_bfs().join().discovery(Rule::OneToken.name()).is_some()
        };
        assert!(broken(rounds) && !broken(rounds - 1), "{}", change.name());
    }
}

#[test]
fn shares_without_certificates_open_without_proof() {
    breaks("no-certificates-proof");
}

#[test]
#[ignore = "needs much CPU time"]
fn shares_without_certificates_make_two_tokens() {
    breaks("no-certificates");
}

#[test]
#[ignore = "needs much CPU time"]
fn promises_that_bind_nobody_make_two_tokens() {
    breaks("no-promises");
}

#[test]
#[ignore = "needs much CPU time"]
fn statements_without_certificates_make_two_tokens() {
    breaks("no-highest");
}

#[test]
fn later_rounds_without_acknowledgements_make_two_tokens() {
    breaks("no-acknowledgements");
}

/// The merged machine finds this, but not who does it: the way is written down, and each step is asked of the reduced
/// one.
#[test]
fn promises_in_place_of_acknowledgements_make_two_tokens_in_the_fourth_round() {
    breaks("promises-suffice");
    let kept = Known { changes: &[], ..*known("promises-suffice") };
    assert!(kept.find().is_none(), "the same steps, with acknowledgements");
}

#[test]
fn a_quorum_of_two_makes_two_tokens() {
    breaks("small-quorum");
}

#[test]
fn a_witness_store_that_is_lost_makes_two_tokens() {
    breaks("store-lost");
}

#[test]
fn no_share_after_another_vote_wedges() {
    breaks("shares-follow-votes");
}

#[test]
fn tokens_that_are_kept_back_stay_with_one() {
    breaks("no-hand-over");
}

#[test]
fn holders_that_never_state_keep_a_token_to_themselves() {
    breaks("token-at-one");
}

#[test]
fn a_branch_whose_rounds_are_not_opened_again_wedges() {
    breaks("branch-undone");
}
