//! Runs the chaos test, which combines random Byzantine attacks with crashes and partitions, for any length of time:
//! `adversary [--seed S] [--minutes M]`.
//!
//! Like the fault tests, it needs root on Linux (docs/internals/testing.md). It prints its seed first, and stops at the
//! first violation. `FAIRPOST_ADVERSARY_LEVEL` selects a feature level below the highest.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail};
use fairpost_tests::{chaos, fault_injection};

/// The seed, and for how many minutes. A process of its own has them: it starts itself once more in a sandbox.
const SET: [&str; 2] = ["FAIRPOST_ADVERSARY_SEED", "FAIRPOST_ADVERSARY_MINUTES"];
const LEVEL: &str = "FAIRPOST_ADVERSARY_LEVEL";
/// How much longer than that it may take: the last checks.
const MORE: Duration = Duration::from_secs(600);

fn number(text: &str, name: &str) -> anyhow::Result<u64> {
    text.parse().with_context(|| format!("{name} is {text:?}, expected a number"))
}

fn main() -> anyhow::Result<()> {
    let [seed, minutes] = SET;
    if let (Ok(set), Ok(long)) = (std::env::var(seed), std::env::var(minutes)) {
        let length = Duration::from_secs(60 * number(&long, minutes)?);
        let set = number(&set, seed)?;
        let level = std::env::var(LEVEL).ok().map(|text| text.parse()).transpose().context(LEVEL)?;
        fault_injection::sandboxed("adversary", length + MORE, async {
            let counts =
                Box::pin(chaos::run(set, length, level)).await.with_context(|| format!("--seed {set}"))?;
            println!("all holds: {counts}");
            Ok(())
        });
        return Ok(());
    }
    let mut arguments = std::env::args().skip(1);
    let (mut set, mut long) = (rand::random::<u64>(), 5);
    while let Some(argument) = arguments.next() {
        let value = arguments.next().with_context(|| format!("{argument} takes a number"))?;
        match argument.as_str() {
            "--seed" => set = number(&value, "--seed")?,
            "--minutes" => long = number(&value, "--minutes")?,
            other => bail!("what is {other}? adversary [--seed S] [--minutes M]"),
        }
    }
    println!("adversary --seed {set} --minutes {long}");
    let ended = Command::new(std::env::current_exe()?)
        .env(seed, set.to_string())
        .env(minutes, long.to_string())
        .status()?;
    if !ended.success() {
        bail!("replay with --seed {set} --minutes {long}");
    }
    Ok(())
}
