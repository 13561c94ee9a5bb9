//! A mutation fuzzer for every decoder, which runs as an ordinary test.
//!
//! Its own mutations are blind. `make fuzz` runs the same targets and rules under libFuzzer, which follows coverage.
//!
//! # Specification
//!
//! A [`Target`] is a named decoder with valid seed inputs, and the words with which its errors name a location. [`run`]
//! feeds each target, in this order:
//!
//! 1. its **corpus**: the files in `tests/corpus/NAME`. Files whose names begin with `valid` must be accepted, and
//!    those with `refused` must be rejected. Every other file is a regression input, named after its bug;
//! 2. its **seeds**, which must be accepted, and copies of them that understate the length of a CBOR list, or have a
//!    string that no error may quote as it is;
//! 3. **mutations** of the seeds and the corpus ([`plan`]): byte edits, CBOR edits with corrected outer lengths, text
//!    edits, keywords, and splices of two seeds. A failing input is shrunk and saved in the corpus;
//! 4. **large inputs** ([`growth`]): 1 MiB, and a tenth of that.
//!
//! For any input, the decoder must
//!
//! - not panic;
//! - keep its peak memory below a small multiple of the input size plus a constant ([`Target::memory`]);
//! - run in linear time ([`growth`]);
//! - reject only with an error that has at most [`MAX_ERROR`] characters and no terminal control characters. Except for
//!   mutations, it must also name the location ([`Target::places`]);
//! - if the format has a canonical encoding, accept only input that re-encodes to the same bytes
//!   ([`Target::one_encoding`]).
//!
//! | variable | meaning |
//! |---|---|
//! | `FAIRPOST_FUZZ_CASES` | the number of mutations per target (default 300) |
//! | `FAIRPOST_FUZZ_SECONDS` | keep fuzzing each target for this long, and compare times: a long run |
//! | `FAIRPOST_FUZZ_SEED` | the random seed; `time` uses the clock |
//! | `FAIRPOST_CORPUS=write` | save the seed inputs in the corpus, as `valid-0` and so on |
//! | `FAIRPOST_FUZZ_ONLY` | run only the targets whose names contain this string |
//!
//! To fuzz the protocol's decoders, set these for `cargo test -p fairpost-proto --test promises fuzzing::targets`.
//!
//! # Relies on
//!
//! The decoder runs on the calling thread, because memory and time are measured per thread. Memory that RocksDB's
//! threads allocate is not counted.
//!
//! # Guarantees
//!
//! The fuzzer detects a violation of each rule above (tests in `rules.rs`).

#![allow(clippy::panic, reason = "this is a test's own library: it fails as tests do")]

mod cbor;
mod change;
mod corpus;
pub mod growth;
#[cfg(libfuzzer)]
mod libfuzzer;
pub mod plan;
#[cfg(test)]
mod rules;
mod target;

use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

pub use target::{MAX_ERROR, Target, panic_message};

/// Fuzzes all targets, and panics if any of them violates a rule.
pub fn run(targets: Vec<Target>) {
    #[cfg(libfuzzer)]
    if let Some(directory) = std::env::var_os("FAIRPOST_LIBFUZZER") {
        return libfuzzer::run(targets, directory.as_ref());
    }
    let effort = Effort::from_environment();
    let only = std::env::var("FAIRPOST_FUZZ_ONLY").unwrap_or_default();
    let selected = targets.into_iter().filter(|target| target.name().contains(&only));
    let mut violations = Vec::new();
    for target in selected {
        let started_at = cpu_time();
        violations.extend(effort.fuzz(&target).err());
        let time = cpu_time() - started_at;
        let (name, executions) = (target.name(), target.executions.get());
        println!("{name}: {executions} inputs in {time:.1?} of CPU time, seed {}", effort.seed);
    }
    assert!(violations.is_empty(), "{}", violations.join("\n\n"));
}

/// How many mutations a run tries, for how long, and from which seed.
#[derive(Clone, Copy, Debug)]
struct Effort {
    cases: u32,
    time: Option<Duration>,
    seed: u64,
}

impl Effort {
    fn from_environment() -> Self {
        let number = |name: &str| std::env::var(name).ok().map(|text| number(name, &text));
        let seed = match std::env::var("FAIRPOST_FUZZ_SEED").as_deref() {
            Ok("time") => {
                let since_epoch = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
                since_epoch.unwrap_or_default().as_secs()
            }
            _ => number("FAIRPOST_FUZZ_SEED").unwrap_or(0),
        };
        Self {
            cases: number("FAIRPOST_FUZZ_CASES").map_or(300, |cases| cases as u32),
            time: number("FAIRPOST_FUZZ_SECONDS").map(Duration::from_secs),
            seed,
        }
    }

    fn fuzz(self, target: &Target) -> Result<(), String> {
        let corpus = corpus::read(target.name())?;
        for file in &corpus {
            target
                .check(&file.bytes)
                .and_then(|is_accepted| file.check_outcome(is_accepted))
                .map_err(|violation| format!("{}: {}: {violation}", target.name(), file.path.display()))?;
        }
        let write = std::env::var("FAIRPOST_CORPUS").is_ok_and(|value| value == "write");
        for (index, seed) in target.seeds().iter().enumerate() {
            if write {
                corpus::write(target.name(), &format!("valid-{index}"), seed);
            }
            match target.check(seed) {
                Ok(true) => {}
                Ok(false) => {
                    let error = target.error(seed).unwrap_or_default();
                    return Err(format!("{}: seed {index} is refused: {error}", target.name()));
                }
                Err(violation) => return Err(format!("{}: seed {index}: {violation}", target.name())),
            }
            for bytes in cbor::with_short_lengths(seed) {
                target.check(&bytes).map_err(|violation| {
                    format!("{}: seed {index} with a wrong length: {violation}", target.name())
                })?;
            }
            for bytes in change::with_hostile_strings(seed) {
                target.check_mutation(&bytes).map_err(|violation| {
                    format!("{}: seed {index} with a changed string: {violation}", target.name())
                })?;
            }
        }
        let seeds: Vec<&[u8]> =
            target.seeds().iter().chain(corpus.iter().map(|file| &file.bytes)).map(Vec::as_slice).collect();
        let (mut round, started_at) = (self.seed, Instant::now());
        loop {
            plan::run_mutations(target, &seeds, self.cases, round)?;
            if self.time.is_none_or(|time| started_at.elapsed() >= time) {
                break;
            }
            round = round.wrapping_add(1);
        }
        growth::check(target, self.clock())
    }

    /// Only long runs compare times.
    fn clock(self) -> Option<growth::Clock> {
        self.time.is_some().then_some(cpu_time)
    }
}

fn number(name: &str, text: &str) -> u64 {
    text.parse().unwrap_or_else(|_| panic!("{name} is {text:?}, expected a number"))
}

/// Returns the peak heap usage of `work`, in bytes.
pub fn peak(work: impl FnOnce()) -> u64 {
    allocation_counter::measure(work).bytes_max
}

fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}
