//! The mutation loop: picks a seed input, applies random mutations, and shrinks a failure.

use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestError, TestRng, TestRunner};

use crate::change::{Change, change};
use crate::{Target, corpus};

/// The longest input that mutations make.
const MAX_BYTES: usize = 1 << 20;

/// Tries `cases` mutations of `seeds`. The first that violates a rule is shrunk, saved in the corpus, and named in the
/// error.
pub(crate) fn run_mutations(target: &Target, seeds: &[&[u8]], cases: u32, round: u64) -> Result<(), String> {
    let config = Config { cases, failure_persistence: None, max_shrink_iters: 4096, ..Config::default() };
    let mut runner = TestRunner::new_with_rng(config, rng(target.name(), round));
    let plans = (any::<Index>(), prop::collection::vec(change(), 0..5));
    let outcome = runner.run(&plans, |(seed, changes)| {
        let bytes = mutate(target, seeds, &seed, &changes);
        target.check_mutation(&bytes).map(drop).map_err(TestCaseError::fail)
    });
    match outcome {
        Ok(()) => Ok(()),
        Err(TestError::Fail(violation, (seed, changes))) => {
            let bytes = mutate(target, seeds, &seed, &changes);
            let path = corpus::save_failure(target.name(), &bytes);
            let path = path.map_or("which could not be saved".to_owned(), |path| path.display().to_string());
            Err(format!(
                "{}: {violation}\n  with {} bytes, {path}\n  (seed {round}): {changes:?}",
                target.name(),
                bytes.len()
            ))
        }
        Err(TestError::Abort(reason)) => Err(format!("{}: gave up: {reason}", target.name())),
    }
}

fn mutate(target: &Target, seeds: &[&[u8]], seed: &Index, changes: &[Change]) -> Vec<u8> {
    let mut bytes = if seeds.is_empty() { Vec::new() } else { seed.get(seeds).to_vec() };
    for change in changes {
        change.apply(&mut bytes, seeds, &target.words);
        bytes.truncate(MAX_BYTES);
    }
    bytes
}

/// Returns a generator whose seed depends on the target and the round.
fn rng(name: &str, round: u64) -> TestRng {
    let mut seed = [0; 32];
    for (index, byte) in name.bytes().enumerate() {
        if let Some(slot) = seed.get_mut(8 + index % 24) {
            *slot ^= byte.rotate_left(index as u32 / 24);
        }
    }
    seed.iter_mut().zip(round.to_be_bytes()).for_each(|(slot, byte)| *slot = byte);
    TestRng::from_seed(RngAlgorithm::ChaCha, &seed)
}
