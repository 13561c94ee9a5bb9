//! Mutation tests: each rule is removed once, and the simulation must detect it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use super::disabled_rules::DisabledSafetyRule;
use super::{FEW_EXCHANGES, Faults, Run, Stage, first_seed};

/// How many runs it may take until a missing rule is found.
const MOST: u64 = 50_000;

/// Runs without a rule until a run fails, which it must do with this `violation`.
fn is_found(mutant: DisabledSafetyRule, liar: bool, fork: bool, violation: &str) {
    let (stage, began) = (Stage::new(FEW_EXCHANGES), Instant::now());
    let trouble = Faults { liar, fork, mutant: Some(mutant) };
    for seed in first_seed()..first_seed() + MOST {
        let run = AssertUnwindSafe(|| {
            let mut run = Run::new(&stage, trouble, seed);
            run.play(400);
            run.check();
        });
        if let Err(panic) = catch_unwind(run) {
            let message = fairpost_hostile::panic_message(panic.as_ref());
            assert!(
                message.contains(violation),
                "{mutant:?}, seed {seed}: expected {violation:?}: {message}"
            );
            println!("{mutant:?} is found after {} runs in {:?}", seed - first_seed() + 1, began.elapsed());
            return;
        }
    }
    panic!("{mutant:?} is not found in {MOST} runs");
}

#[test]
fn forgotten_votes_are_found() {
    is_found(DisabledSafetyRule::Votes, true, true, "voted twice");
}

#[test]
fn second_statements_are_found() {
    is_found(DisabledSafetyRule::Statements, true, false, "stated two things for one round");
}

#[test]
fn signatures_before_the_disk_are_found() {
    is_found(DisabledSafetyRule::Sync, false, true, "used a number twice");
}

#[test]
fn two_logs_of_one_size_are_found() {
    is_found(DisabledSafetyRule::Log, false, true, "signed two logs of one size");
}

#[test]
fn signing_after_a_rollback_is_found() {
    is_found(DisabledSafetyRule::SetBack, false, false, "used a number twice");
}

#[test]
#[ignore = "needs much CPU time"]
fn tallies_of_another_ledger_are_found() {
    is_found(DisabledSafetyRule::Edition, true, true, "stated an invalid certificate");
}

#[test]
#[ignore = "needs much CPU time"]
fn votes_against_a_receipt_are_found() {
    is_found(DisabledSafetyRule::Receipts, false, false, "a vote against a receipt in hand");
}

#[test]
fn votes_for_late_entries_are_found() {
    is_found(DisabledSafetyRule::Skew, false, false, "a vote for what was seen late");
}

#[test]
fn a_postdated_verdict_is_found() {
    is_found(DisabledSafetyRule::Postdating, true, false, "a vote for a postdated leaf");
}
