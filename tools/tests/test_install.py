"""Tests `make install` with a stand-in for cargo, because a release build takes an hour."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from runner import programs

MAKEFILE = Path(__file__).resolve().parents[2] / "Makefile"
CARGO = """#!/bin/sh -e
echo "$*" >>calls
release=${CARGO_TARGET_DIR:-target}/release
mkdir -p "$release"
for word; do case $word in --bin=*) echo "$word" >"$release/${word#*=}" ;; esac; done
"""


class Install(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.checkout = Path(directory.name)
        self.staging = self.checkout / "staging area"
        (self.checkout / "tools").mkdir()
        for name, script in [("cargo", CARGO), ("tools/setup", "#!/bin/sh")]:
            (self.checkout / name).write_text(script)
            (self.checkout / name).chmod(0o700)

    def install(self, *variables: str) -> set[str]:
        command = ["make", "-sf", str(MAKEFILE), "install", "CARGO=./cargo", f"DESTDIR={self.staging}", *variables]
        subprocess.run(command, cwd=self.checkout, env={"PATH": os.environ["PATH"]}, umask=0o077, check=True)
        self.assertEqual({path.stat().st_mode & 0o777 for path in self.staging.rglob("*")}, {0o755})
        return {str(path.relative_to(self.staging)) for path in self.staging.rglob("*") if path.is_file()}

    def test_one_release_build_installs_every_program(self) -> None:
        expected = {f"usr/local/bin/{program.target}" for program in programs.workspace() if program.kind == "bin"}
        self.assertEqual(self.install(), expected)
        (call,) = (self.checkout / "calls").read_text().splitlines()
        self.assertIn("build --locked --release --workspace", call)

    def test_variables_choose_directories_and_programs(self) -> None:
        files = self.install("PREFIX=/opt/certified mail", "PROGRAMS=fairpost", "CARGO_TARGET_DIR=other target")
        self.assertEqual(files, {"opt/certified mail/bin/fairpost"})
        self.assertEqual(os.listdir(self.checkout / "other target/release"), ["fairpost"])
