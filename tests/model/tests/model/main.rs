//! Model-checks the release protocol with the server's production rules, and tests that the checker finds a violation
//! when one of them is disabled. tests/README.md lists what has been verified; the example `model` prints and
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

use std::collections::{HashMap, HashSet};
use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use machine::fair::Logs;
use machine::known::{ALL, Counterexample};
use machine::rules::Change;
use machine::state::State;
use machine::{Machine, Rule};
use stateright::{Checker as _, HasDiscoveries, Model};

/// The timeout for one search, which takes half a minute on two cores, and many times as long on a busy machine.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(900);

/// Checks the properties in every reachable state, and returns the number of states.
fn check_all_states<M>(machine: M) -> usize
where
    M: Model<State: Clone + Debug + Hash + PartialEq + Send + Sync + 'static> + Send + Sync + 'static,
    M::Action: Clone + Debug + PartialEq + Send + Sync + 'static,
{
    let checker = machine
        .checker()
        .threads(2)
        .timeout(SEARCH_TIMEOUT)
        .finish_when(HasDiscoveries::Any)
        .spawn_bfs()
        .join();
    assert!(
        checker.is_done(),
        "the search timed out after {SEARCH_TIMEOUT:?} and {} states",
        checker.unique_state_count()
    );
    checker.assert_properties();
    checker.unique_state_count()
}

fn counterexample(name: &str) -> &'static Counterexample {
    ALL.iter().find(|candidate| candidate.name == name).unwrap()
}

fn assert_has_counterexample(name: &str) {
    let (trace, _) = counterexample(name).find().unwrap_or_else(|| panic!("{name} has no counterexample"));
    assert!(!trace.steps.is_empty(), "{name} is violated in the initial state");
}

#[test]
#[ignore = "system, ci: slow"]
fn two_rounds_hold_whatever_the_order() {
    let states = check_all_states(Machine::new(2, 2, &[]));
    assert_eq!(states, 2_337_831, "the state count has changed: does the model still have all its steps?");
}

#[test]
fn three_verdicts_hold_in_one_round() {
    check_all_states(Machine::new(1, 3, &[]));
}

#[test]
fn logs_that_are_cut_back_do_no_harm_in_two_rounds() {
    let mut machine = Machine::new(2, 2, &[]);
    (machine.logs, machine.reduced) = (Logs::CutBack, true);
    check_all_states(machine);
}

#[test]
#[ignore = "system, ci: slow"]
fn three_rounds_of_the_reduced_machine_never_give_two_tokens() {
    let mut machine = Machine::new(3, 2, &[]).with_properties(&[Rule::OneToken, Rule::Proof]);
    machine.reduced = true;
    let states = check_all_states(machine);
    assert_eq!(states, 2_610_920, "the state count has changed: does the model still have all its steps?");
}

/// `NoCertificates` is left out, because the reduced model gives shares only on certificates.
#[test]
fn the_reduced_machine_finds_what_the_full_one_finds() {
    for change in [Change::NoPromises, Change::NoHighest, Change::SmallQuorum] {
        let changes: &[Change] = vec![change].leak();
        let mut machine = Machine::new(2, 2, changes).with_properties(&[Rule::OneToken]);
        machine.reduced = true;
        let checker = machine.checker().finish_when(HasDiscoveries::Any).spawn_bfs().join();
        assert!(checker.discovery(Rule::OneToken.name()).is_some(), "{}", change.name());
    }
    let mut machine = Machine::new(2, 2, &[]);
    machine.reduced = true;
    check_all_states(machine);
}

#[test]
#[ignore = "system, ci: slow"]
fn four_rounds_of_the_merged_machine_never_give_two_tokens() {
    let states = check_all_states(Machine::merged(4, &[]));
    assert_eq!(states, 445_731, "the state count has changed: does the model still have all its steps?");
}

/// Merging neither removes nor adds behaviour: each reachable state has the same successors as its merged form, up to
/// merging, and the same result for the property.
#[test]
#[ignore = "system, ci: slow"]
fn merged_states_have_the_same_ends() {
    for changes in [&[][..], &[Change::PromisesSuffice]] {
        let merged = Machine::merged(3, changes);
        let mut unmerged = Machine::merged(3, changes);
        unmerged.merged = false;
        let normalize = |mut state: State| {
            merged.merge(&mut state);
            state.sort();
            state
        };
        let successors = |state: &State| {
            let mut steps = Vec::new();
            unmerged.actions(state, &mut steps);
            steps.into_iter().filter_map(|step| unmerged.next_state(state, step)).collect::<Vec<_>>()
        };
        let (mut pending, mut seen) = (vec![State::default()], HashSet::from([State::default()]));
        // The successors of each merged state, cached because many states merge into one.
        let mut merged_successors: HashMap<State, HashSet<State>> = HashMap::new();
        while let Some(state) = pending.pop() {
            let merged_state = normalize(state.clone());
            let normalize_all = |states: &[State]| {
                states
                    .iter()
                    .cloned()
                    .map(normalize)
                    .chain([merged_state.clone()])
                    .collect::<HashSet<State>>()
            };
            let next_states = successors(&state);
            let expected = merged_successors
                .entry(merged_state.clone())
                .or_insert_with(|| normalize_all(&successors(&merged_state)));
            assert_eq!(normalize_all(&next_states), *expected, "after {state:?}");
            assert_eq!(
                unmerged.holds(Rule::OneToken, &state),
                unmerged.holds(Rule::OneToken, &merged_state),
                "{state:?}"
            );
            pending.extend(next_states.into_iter().filter(|state| seen.insert(state.clone())));
        }
    }
}

/// Each violation appears at the expected number of rounds, and not with fewer.
#[test]
#[ignore = "system, ci: slow"]
fn the_merged_machine_finds_what_the_others_find() {
    for (change, rounds) in [
        (Change::NoPromises, 2),
        (Change::NoHighest, 2),
        (Change::SmallQuorum, 2),
        (Change::NoAcknowledgements, 3),
        (Change::PromisesSuffice, 4),
    ] {
        let changes: &[Change] = vec![change].leak();
        let is_violated = |rounds| {
            let checker = Machine::merged(rounds, changes).checker().finish_when(HasDiscoveries::Any);
            checker.spawn_bfs().join().discovery(Rule::OneToken.name()).is_some()
        };
        assert!(is_violated(rounds) && !is_violated(rounds - 1), "{}", change.name());
    }
}

#[test]
fn shares_without_certificates_open_without_proof() {
    assert_has_counterexample("no-certificates-proof");
}

#[test]
#[ignore = "system, ci: slow"]
fn shares_without_certificates_make_two_tokens() {
    assert_has_counterexample("no-certificates");
}

#[test]
#[ignore = "system, ci: slow"]
fn promises_that_bind_nobody_make_two_tokens() {
    assert_has_counterexample("no-promises");
}

#[test]
#[ignore = "system, ci: slow"]
fn statements_without_certificates_make_two_tokens() {
    assert_has_counterexample("no-highest");
}

#[test]
fn later_rounds_without_acknowledgements_make_two_tokens() {
    assert_has_counterexample("no-acknowledgements");
}

/// The merged model finds this violation, but not which member takes each step. So the steps are listed, and replayed
/// in the reduced model.
#[test]
fn promises_in_place_of_acknowledgements_make_two_tokens_in_the_fourth_round() {
    assert_has_counterexample("promises-suffice");
    let unchanged_rules = Counterexample { changes: &[], ..*counterexample("promises-suffice") };
    assert!(unchanged_rules.find().is_none(), "with acknowledgements, the same steps violate nothing");
}

#[test]
fn a_quorum_of_two_makes_two_tokens() {
    assert_has_counterexample("small-quorum");
}

#[test]
fn a_witness_store_that_is_lost_makes_two_tokens() {
    assert_has_counterexample("store-lost");
}

#[test]
fn no_share_after_another_vote_wedges() {
    assert_has_counterexample("shares-follow-votes");
}

#[test]
fn tokens_that_are_kept_back_stay_with_one() {
    assert_has_counterexample("no-hand-over");
}

#[test]
fn holders_that_never_state_keep_a_token_to_themselves() {
    assert_has_counterexample("token-at-one");
}

#[test]
fn a_branch_whose_rounds_are_not_opened_again_wedges() {
    assert_has_counterexample("branch-undone");
}
