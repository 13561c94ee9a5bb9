//! Runs the chaos test, which combines random Byzantine attacks with crashes and partitions, for any length of time:
//! `adversary [--seed S] [--minutes M]`.
//!
//! Like the fault tests, it needs root on Linux (tests/README.md). It prints its seed first, and stops at the
//! first violation.

use std::env;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail};
use fairpost_tests::{chaos, fault_injection};

const SEED_VARIABLE: &str = "FAIRPOST_ADVERSARY_SEED";
const MINUTES_VARIABLE: &str = "FAIRPOST_ADVERSARY_MINUTES";
const FINAL_CHECKS_TIMEOUT: Duration = Duration::from_secs(600);

fn parse_number(text: &str, name: &str) -> anyhow::Result<u64> {
    text.parse().with_context(|| format!("{name} is {text:?}, expected a number"))
}

fn main() -> anyhow::Result<()> {
    // The options travel in the environment, because the sandbox starts this program again without them.
    if let (Ok(seed), Ok(minutes)) = (env::var(SEED_VARIABLE), env::var(MINUTES_VARIABLE)) {
        let duration = Duration::from_secs(60 * parse_number(&minutes, MINUTES_VARIABLE)?);
        let seed = parse_number(&seed, SEED_VARIABLE)?;
        fault_injection::sandboxed("adversary", duration + FINAL_CHECKS_TIMEOUT, async {
            let counts =
                Box::pin(chaos::run(seed, duration)).await.with_context(|| format!("--seed {seed}"))?;
            println!("the invariants hold: {counts}");
            Ok(())
        });
        return Ok(());
    }
    let mut arguments = env::args().skip(1);
    let (mut seed, mut minutes) = (rand::random::<u64>(), 5);
    while let Some(argument) = arguments.next() {
        let value = arguments.next().with_context(|| format!("{argument} takes a number"))?;
        match argument.as_str() {
            "--seed" => seed = parse_number(&value, "--seed")?,
            "--minutes" => minutes = parse_number(&value, "--minutes")?,
            other => bail!("unknown option {other}; usage: adversary [--seed S] [--minutes M]"),
        }
    }
    println!("adversary --seed {seed} --minutes {minutes}");
    let status = Command::new(env::current_exe()?)
        .env(SEED_VARIABLE, seed.to_string())
        .env(MINUTES_VARIABLE, minutes.to_string())
        .status()?;
    if !status.success() {
        bail!("replay with --seed {seed} --minutes {minutes}");
    }
    Ok(())
}
