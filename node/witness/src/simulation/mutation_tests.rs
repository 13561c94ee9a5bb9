//! Mutation tests: each rule is removed once, and the simulation must detect it.

use std::time::Instant;

use super::disabled_rules::DisabledSafetyRule;
use super::{FEW_EXCHANGES, Faults, Run, RunInputs, catch_failure, first_seed};

const MAX_RUNS: u64 = 50_000;

/// Runs without a rule until a run fails, which it must do with this `violation`.
fn assert_detected(rule: DisabledSafetyRule, byzantine: bool, fork: bool, violation: &str) {
    let (inputs, started_at) = (RunInputs::new(FEW_EXCHANGES), Instant::now());
    let faults = Faults { byzantine, fork, disabled_rule: Some(rule) };
    for seed in first_seed()..first_seed() + MAX_RUNS {
        let play = || {
            let mut run = Run::new(&inputs, faults, seed);
            run.play(400);
            run.check();
        };
        if let Err(message) = catch_failure(seed, play) {
            assert!(message.contains(violation), "{rule:?}: expected {violation:?}: {message}");
            let run_count = seed - first_seed() + 1;
            println!("{rule:?} is found after {run_count} runs in {:?}", started_at.elapsed());
            return;
        }
    }
    panic!("{rule:?} is not found in {MAX_RUNS} runs");
}

#[test]
fn forgotten_votes_are_found() {
    assert_detected(DisabledSafetyRule::Votes, true, true, "voted twice");
}

#[test]
fn second_statements_are_found() {
    assert_detected(DisabledSafetyRule::Statements, true, false, "stated two things for one round");
}

#[test]
fn signatures_before_the_disk_are_found() {
    // A member that forgets what it has signed reuses a number or signs a second log, whichever comes first.
    assert_detected(DisabledSafetyRule::Sync, false, true, "an honest member");
}

#[test]
fn two_logs_of_one_size_are_found() {
    assert_detected(DisabledSafetyRule::LongerLog, false, true, "signed two logs of one size");
}

#[test]
fn signing_after_a_rollback_is_found() {
    assert_detected(DisabledSafetyRule::RollbackCheck, false, false, "used a number twice");
}

#[test]
#[ignore = "system, ci: slow"]
fn tallies_of_another_ledger_are_found() {
    assert_detected(DisabledSafetyRule::Edition, true, true, "stated an invalid certificate");
}

#[test]
#[ignore = "system, ci: slow"]
fn votes_against_a_receipt_are_found() {
    assert_detected(DisabledSafetyRule::Receipts, false, false, "a vote against a receipt in hand");
}

#[test]
fn votes_for_late_entries_are_found() {
    assert_detected(DisabledSafetyRule::ArrivalTimes, false, false, "a vote for what was seen late");
}

#[test]
fn a_postdated_verdict_is_found() {
    assert_detected(DisabledSafetyRule::Postdating, true, false, "a vote for a postdated leaf");
}
