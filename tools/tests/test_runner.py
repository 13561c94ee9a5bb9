"""Tests of tools/test's parts."""

import contextlib
import io
import os
import re
import runpy
import select
import subprocess
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from runner import programs, scheduler
from runner.tiers import Tiers

ROOT = Path(__file__).resolve().parents[2]
RELEASES = [path.name for path in (ROOT / "tests/released").iterdir() if path.is_dir()]
# The tests with which `make test` shows each part of the product on real processes.
PARTS = {
    "CMP1 and CMP2": "e2e exchange::an_exchange_ends_in_one_verdict_that_both_can_prove",
    "key generation": "e2e ceremony::the_ceremony_waits_for_an_absent_member_and_names_it",
    "a killed leader": "e2e demo::the_main_story_fits_on_two_screens",
    "a Byzantine leader": "e2e leader::split::a_leader_that_votes_on_both_branches_gets_one_token",
    "a reconfiguration": "e2e epochs::hand_over::open_mails_outlive_the_old_servers",
    "a recovery": "e2e loss::a_cluster_outlives_all_its_disks",
    "an audit": "e2e audit::an_auditor_sees_decided_and_undecided_exchanges",
    "the gateway": "gateway_demo a_submitted_mail_gets_a_valid_certificate",
}


class TierRules(unittest.TestCase):
    def test_a_test_has_its_programs_tiers(self):
        tiers = Tiers("system p\ndefault,long q*")
        self.assertEqual(tiers.of_test("p", "a"), ["system"])
        self.assertEqual(tiers.of_test("q1", "fuzzing::a"), ["default", "long"])
        self.assertEqual(tiers.of_test("r", "a"), ["default"])
        tiers.check_all_used()

    def test_only_a_modules_name_repeats_a_test(self):
        tests = ["fuzzing::a", "a::also_long::b", "a::fuzzing"]
        self.assertEqual([Tiers("").of_test("p", test)[1:] for test in tests], [["long"], ["long"], []])

    def test_an_ignored_test_has_the_tiers_that_it_names(self):
        reasons = ["system, ci: needs a, b: c", "long"]
        found = [Tiers("default,long p").of_test("p", "a", reason) for reason in reasons]
        self.assertEqual(found, [["system", "ci"], ["long"]])

    def test_an_ignored_test_without_a_tier_is_an_error(self):
        for reason in ["", "needs Postfix", "ci: slow", "default"]:
            with self.assertRaisesRegex(ValueError, 'p a: write .* "system, ci" or'):
                Tiers("").of_test("p", "a", reason)

    def test_a_module_named_system_sets_no_tier(self):
        with self.assertRaisesRegex(ValueError, "p system::a: write "):
            Tiers("").of_test("p", "system::a")
        self.assertEqual(Tiers("").of_test("p", "system::a", "system"), ["system"])

    def test_a_rule_cannot_select_single_tests(self):
        with self.assertRaisesRegex(ValueError, "expected tiers and a program"):
            Tiers("system p a*")

    def test_a_rule_without_tests_is_an_error(self):
        with self.assertRaisesRegex(ValueError, "no such program or script: renamed"):
            Tiers("system renamed").check_all_used()

    def test_make_test_shows_each_part(self) -> None:
        tiers = Tiers((ROOT / "tests/tiers.txt").read_text())
        suites = {program.target: program for program in programs.workspace() if program.starts_servers}
        for part, title in PARTS.items():
            suite, test = title.split()
            self.assertTrue(suites[suite].may_have(test), part)
            self.assertIn("default", tiers.of_program(suites[suite].name), part)
            attributes = re.search(rf"((?:#\[.*\n *)+)(?:async )?fn {test.split('::')[-1]}\(", suites[suite].source)
            self.assertNotIn("ignore", attributes[1], part)

    def test_ci_checks_every_release(self):
        tiers = Tiers((ROOT / "tests/tiers.txt").read_text())
        for script in ["public-api", *(f"released-{commit}" for commit in RELEASES)]:
            self.assertIn("ci", tiers.of_program(f"script:{script}"), script)

    def test_the_table_of_versions_lists_every_release(self) -> None:
        table = (ROOT / "tests/released/README.md").read_text()
        for commit in RELEASES:
            self.assertIn(f"| [{commit}]({commit}) |", table)

    def test_ci_can_ask_for_a_release_without_compiling_it(self) -> None:
        with tempfile.TemporaryDirectory() as cache:
            command = [ROOT / "tools/released", "--cached", "61fdaeb"]
            environment = os.environ | {"XDG_CACHE_HOME": cache}
            self.assertEqual(subprocess.run(command, env=environment, check=False).returncode, 4)
            (kept := Path(cache, "fairpost-released/61fdaeb")).mkdir(parents=True)
            for program in ("fairpost", "fairpostd", "fairpostctl", "fairpost-gateway"):
                (kept / program).touch(0o700)
            self.assertEqual(subprocess.check_output(command, env=environment, text=True), f"{kept}\n")


class Selection(unittest.TestCase):
    def builds(self, word):
        return list(programs.builds([program for program in programs.workspace() if program.may_have(word)]))

    def test_a_unit_test_compiles_one_library(self):
        self.assertEqual(
            self.builds("rules::quadratic_work_is_found"),
            [["test", "--no-run", "--package=fairpost-features", "--package=fairpost-hostile", "--lib"]],
        )

    def test_a_cluster_test_also_compiles_its_commands(self):
        commands, tests = self.builds("open_mails_outlive_the_old_servers")
        self.assertEqual(commands[2:], ["--bin=fairpost", "--bin=fairpostctl", "--bin=fairpostd"])
        self.assertEqual(tests[3:], ["--package=fairpost-tests", "--test=e2e"])

    def test_make_test_compiles_only_its_suites(self) -> None:
        plan = runpy.run_path(str(ROOT / "tools/test"))["plan"]
        _, (tests, commands) = plan("default", [], Tiers("system *:faults\nsystem,ci *:abuse"), [])
        self.assertIn("--test=e2e", tests)
        self.assertFalse({"--test=faults", "--test=abuse", "--benches", "--package=fairpost-python"} & set(tests))
        self.assertEqual(commands, ["build", "--workspace", "--bins"])


class Results(unittest.TestCase):
    def test_only_a_completed_test_passes(self):
        lines = {
            "passes": "echo quiet; echo test result: ok. 1 passed",
            "is_ignored": "echo test result: ok. 0 passed",
            "exits_early": "true",
            "crashes": "echo loud; echo test result: ok. 1 passed; kill -KILL $$",
        }
        with tempfile.TemporaryDirectory() as logs, contextlib.redirect_stdout(io.StringIO()) as output:
            tests = [scheduler.Test("p", name, ["sh", "-c", lines[name]], ROOT, Path(logs, name), []) for name in lines]
            scheduler.run(tests, 600)
        self.assertEqual([test.name for test in tests if test.passed], ["passes"])
        self.assertIn("loud", output.getvalue())
        self.assertNotIn("quiet", output.getvalue())

    def test_a_hang_ends_with_output_and_servers(self):
        with tempfile.TemporaryDirectory() as logs, contextlib.redirect_stdout(io.StringIO()) as output:
            os.mkfifo(pipe := Path(logs, "pipe"))
            command = ["sh", "-c", "echo stuck; sleep 120 > pipe & wait"]
            test = scheduler.Test("p", "hangs", command, Path(logs), Path(logs, "log"), [])

            def server_ends():
                # This waits for the server, which keeps the pipe open while it lives.
                with pipe.open() as reader:
                    test.started -= 600
                    return bool(select.select([reader], [], [], 60)[0])

            with ThreadPoolExecutor() as threads:
                ended = threads.submit(server_ends)
                scheduler.run([test], 600)
        self.assertTrue(ended.result())
        self.assertFalse(test.passed)
        self.assertRegex(output.getvalue(), "TIMED OUT .* hangs\nstuck")
