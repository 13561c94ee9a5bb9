//! Tests the invariants under a random mix of all Byzantine behaviours, crashes and partitions. This run is short; the
//! example `adversary` runs the same mix for any duration.

use std::time::Duration;

use fairpost_tests::chaos;
use fairpost_tests::fault_injection::{full_name, sandboxed};

const ATTACK_DURATION: Duration = Duration::from_secs(60);
/// The timeout for the attacks, the healing of all faults, and the final checks.
const TEST_TIMEOUT: Duration = Duration::from_secs(900);

#[test]
#[ignore = "system, long: needs root"]
fn invariants_hold_under_random_attacks_crashes_and_partitions() {
    let test = "invariants_hold_under_random_attacks_crashes_and_partitions";
    sandboxed(&full_name(module_path!(), test), TEST_TIMEOUT, async {
        let seed = crate::cell::seed();
        println!(
            "{}={seed}; for longer: cargo run --example adversary -- --seed {seed} --minutes M",
            crate::cell::SEED_VARIABLE
        );
        let counts = Box::pin(chaos::run(seed, ATTACK_DURATION)).await?;
        println!("the invariants hold: {counts}");
        anyhow::ensure!(counts.checks > 0, "the invariants were never checked");
        Ok(())
    });
}
