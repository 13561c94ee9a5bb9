//! Each rule across epochs is removed once, and random runs must show the violation.

use super::fixture::{Fixture, SEEDS_PER_FIXTURE};
use super::{DISASTER_SEED_INTERVAL, play};
use crate::simulation::disabled_rules::DisabledSafetyRule;

/// Runs without a rule until a seed fails with this `violation`, and passes with the rule. Returns that seed.
fn assert_detected(rule: DisabledSafetyRule, violation: &str) -> u64 {
    assert_detected_from(1, rule, violation)
}

/// For a rare violation: `first_seed` only shortens the search, which goes on if the events have changed.
fn assert_detected_from(first_seed: u64, rule: DisabledSafetyRule, violation: &str) -> u64 {
    let mut fixture = Fixture::new(first_seed);
    let fails = |seed: &u64| {
        if seed.is_multiple_of(SEEDS_PER_FIXTURE) {
            fixture = Fixture::new(*seed);
        }
        play(&fixture, Some(rule), *seed).is_err_and(|it| it.contains(violation))
    };
    let needs_disaster = matches!(
        rule,
        DisabledSafetyRule::StartAfterLoss
            | DisabledSafetyRule::CertifiedAfterLoss
            | DisabledSafetyRule::Predecessor
    );
    let needs_claims = matches!(rule, DisabledSafetyRule::MigrationFreeze | DisabledSafetyRule::ClaimQuorum);
    let seeds = (first_seed..)
        .filter(|seed| !needs_disaster || seed.is_multiple_of(DISASTER_SEED_INTERVAL))
        .filter(|seed| !needs_claims || Fixture::has_claims(*seed));
    let seed = seeds.take(3_000).find(fails).expect("no seed shows the violation");
    assert_eq!(play(&fixture, None, seed).err(), None);
    println!("{rule:?} is found by seed {seed}");
    seed
}

#[test]
fn the_revocation_gap_is_found() {
    assert_detected_from(10, DisabledSafetyRule::RevocationGap, "a revoked key has decided");
}

#[test]
fn the_uncertified_record_is_found() {
    assert_detected(DisabledSafetyRule::UncertifiedRecord, "evidence is denied before its time");
}

#[test]
fn votes_without_closings_are_found() {
    assert_detected(DisabledSafetyRule::Closings, "two verdicts");
}

#[test]
fn ignored_inherited_certificates_are_found() {
    assert_detected(DisabledSafetyRule::InheritedCertificates, "two verdicts");
}

#[test]
fn a_lifted_freeze_is_found() {
    assert_detected(DisabledSafetyRule::Freeze, "two verdicts");
}

#[test]
fn a_second_next_view_is_found() {
    assert_detected(DisabledSafetyRule::NextView, "two next views");
}

#[test]
fn an_adopted_abandoned_view_is_found() {
    assert_detected(DisabledSafetyRule::Predecessor, "an abandoned view ends an epoch");
}

#[test]
fn starts_out_of_order_are_found() {
    assert_detected_from(55, DisabledSafetyRule::Boundary, "two verdicts");
}

#[test]
fn a_distant_start_is_found() {
    assert_detected(DisabledSafetyRule::StartWindow, "new mails wait");
}

#[test]
fn certificates_of_former_members_are_found() {
    assert_detected(DisabledSafetyRule::Corroboration, "no party has asked for");
}

#[test]
#[ignore = "system, ci: slow"]
fn another_encoding_is_found() {
    assert_detected(DisabledSafetyRule::Encodings, "a revoked key has decided");
}

#[test]
fn a_truncated_revocation_is_found() {
    assert_detected_from(73, DisabledSafetyRule::SyncedRevocations, "a revoked key has decided");
}

#[test]
fn a_denial_after_a_share_is_found() {
    assert_detected_from(12, DisabledSafetyRule::CertifiedDenial, "denies what it gave a share for");
}

#[test]
fn a_forged_erasure_is_found() {
    assert_detected_from(55, DisabledSafetyRule::FinalRecord, "a token has no proof");
}

#[test]
fn too_early_a_loss_is_found() {
    assert_detected_from(140, DisabledSafetyRule::StartAfterLoss, "two verdicts");
}

#[test]
fn a_proof_lost_between_starts_is_found() {
    assert_detected_from(50, DisabledSafetyRule::CertifiedAfterLoss, "a token has no proof");
}

#[test]
fn a_migration_without_the_freeze_is_found() {
    assert_detected(DisabledSafetyRule::MigrationFreeze, "two verdicts");
}

#[test]
fn too_few_claims_are_found() {
    assert_detected(DisabledSafetyRule::ClaimQuorum, "two verdicts");
}

#[test]
fn too_few_lists_are_found() {
    assert_detected_from(22, DisabledSafetyRule::ListQuorum, "two verdicts");
}

#[test]
fn too_few_confirmations_are_found() {
    assert_detected_from(78, DisabledSafetyRule::RevocationQuorum, "a revoked key has decided");
}

#[test]
fn an_unsigned_snapshot_is_found() {
    assert_detected(DisabledSafetyRule::SnapshotLog, "a snapshot that too few");
}

#[test]
fn an_unconfirmed_snapshot_is_found() {
    assert_detected_from(27, DisabledSafetyRule::SnapshotHistory, "a snapshot that too few");
}

/// Only a forged certificate has such a leaf, so both runs inherit those, as versions before 0.4.0 did.
#[test]
fn an_unprovable_leaf_is_found() {
    let violation = "a vote for what the verifier rejects";
    let seed = assert_detected_from(19, DisabledSafetyRule::LeafTime, violation);
    let with_rule = play(&Fixture::new(seed), Some(DisabledSafetyRule::Corroboration), seed).err();
    assert!(with_rule.is_none_or(|it| !it.contains(violation)));
}
