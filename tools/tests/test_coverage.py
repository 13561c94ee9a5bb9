"""Tests which code tools/coverage counts, and as what."""

import tempfile
import unittest
from pathlib import Path

from runner import coverage

LIBRARY = """#[cfg(test)]
mod fixtures;
pub(crate) async fn called() {
    run(|| 1)
}
fn never_called() {}
#[cfg(test)]
#[allow(dead_code)]
fn helper(
    argument: u8,
) {
}
fn after_the_helper() {}
"""
COUNTS = """FN:3,in_a_server
FN:3,in_a_test
FN:4,closure
FN:6,never_called
FN:9,helper
FN:13,after_the_helper
FNDA:2,in_a_server
FNDA:0,in_a_test
FNDA:0,closure
FNDA:0,never_called
FNDA:0,helper
FNDA:0,after_the_helper
DA:3,2
DA:6,0
DA:12,0
"""


class Report(unittest.TestCase):
    def report(self, *paths):
        with tempfile.TemporaryDirectory() as directory:
            files = [Path(directory, path) for path in paths]
            for file in files:
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_text(LIBRARY)
            return coverage.by_crate("".join(f"SF:{file}\n{COUNTS}end_of_record\n" for file in files), Path(directory))

    def test_a_function_is_reached_if_any_executable_ran_it(self):
        crates = self.report("node/witness/src/lib.rs")
        unreached = ["node/witness/src/lib.rs:6 never_called", "node/witness/src/lib.rs:13 after_the_helper"]
        self.assertEqual(crates["node/witness"].unreached_functions(), unreached)
        self.assertRegex(coverage.table(crates), r"node/witness +1 of 2, +50.0 % +1 of 3, +33.3 %")

    def test_only_product_code_counts(self):
        tests = ["ops/src/fixtures.rs", "ops/src/a/fixtures/b.rs", "ops/tests/a.rs", "ops/../tests/src/lib.rs"]
        crates = self.report("ops/src/lib.rs", "ops/src/a.rs", *tests)
        files = {function.partition(":")[0] for crate in crates.values() for function in crate.functions}
        self.assertEqual(files, {"ops/src/lib.rs", "ops/src/a.rs"})
