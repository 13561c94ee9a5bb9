"""Tests which systems tools/setup refuses, and what it installs."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

SETUP = Path(__file__).resolve().parents[1] / "setup"
# Shell functions replace these programs, so that no test installs anything.
AS_ROOT = "id() { echo 0; }; apt-get() { :; }; env() { :; }"
WITHOUT_APT = 'command() { [ "$2" != apt-get ] && builtin command "$@"; }'
WITHOUT_MAKE = 'command() { [ "$2" != make ] && builtin command "$@"; }'
LOG_APT = 'apt-get() { echo apt-get "$@" >&2; }; env() { echo "$@" >&2; }'


def setup(*definitions: str, stdin: int = subprocess.DEVNULL) -> subprocess.CompletedProcess[str]:
    script = "; ".join(["unset CARGO", AS_ROOT, *definitions, '. "$0" install'])
    return subprocess.run(["bash", "-c", script, SETUP], stdin=stdin, capture_output=True, text=True, check=False)


class Systems(unittest.TestCase):
    def assert_refused(self, message: str, *definitions: str) -> None:
        result = setup(*definitions)
        self.assertEqual(result.returncode, 1, result)
        self.assertRegex(result.stderr, message)

    def test_only_linux_gets_past_the_first_check(self) -> None:
        self.assert_refused("only on Linux", "uname() { echo Darwin; }")
        self.assertEqual(setup().stdout, "setup: all prerequisites are installed\n")

    def test_rust_must_be_new_enough(self) -> None:
        self.assert_refused("does not run.*rustup.rs", "cargo() { false; }")
        self.assert_refused("1.85.1 is too old.*rustup.rs", "cargo() { echo cargo 1.85.1; }")
        for version in ("1.100.0", "1.100.1", "1.102.0-nightly"):
            self.assertEqual(setup(f"cargo() {{ echo cargo {version} hash; }}").returncode, 0, version)

    def test_unusable_libraries_are_named(self) -> None:
        for option, message in [
            ("stdio.h", "libc6-dev"),
            ("-lssl", "missing: pkg-config libssl-dev.*Fedora.*clang, clang-devel and openssl-devel"),
            ("-lstdc++", r"missing: libstdc\+\+-\d+-dev"),
        ]:
            self.assert_refused(message, WITHOUT_APT, f'cc() {{ [[ $* != *{option}* ]] && command cc "$@"; }}')

    def test_the_newest_gcc_gets_its_headers(self) -> None:
        with tempfile.TemporaryDirectory() as toolchain:
            machine = subprocess.check_output(["clang++", "-dumpmachine"], text=True).strip()
            (gcc := Path(toolchain, "lib/gcc", machine, "99")).mkdir(parents=True)
            (gcc / "crtbegin.o").touch()
            headerless = f"unset CXX; export CCC_OVERRIDE_OPTIONS=+--gcc-toolchain={toolchain}"
            self.assert_refused(r"missing: libstdc\+\+-99-dev", headerless, WITHOUT_APT)
            self.assert_refused("'cstdint' file not found", headerless)
            repair = "env() { [[ $* = *libstdc++-99-dev* ]] && unset CCC_OVERRIDE_OPTIONS; }"
            self.assertEqual(setup(headerless, repair).returncode, 0)


class Confirmation(unittest.TestCase):
    def setup_on_terminal(self, answer: bytes, *definitions: str) -> subprocess.CompletedProcess[str]:
        keyboard, terminal = os.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        os.write(keyboard, answer)
        return setup(LOG_APT, *definitions, stdin=terminal)

    def test_a_terminal_user_who_declines_gets_no_package(self) -> None:
        for answer in (b"n\n", b"\n", b"\x04"):
            result = self.setup_on_terminal(answer, WITHOUT_MAKE)
            self.assertEqual(result.returncode, 1, result)
            self.assertIn("dependencies: make", result.stdout)
            self.assertIn("still missing: make", result.stderr)
            self.assertNotIn("apt-get", result.stderr)

    def test_packages_are_installed_after_a_yes_or_without_a_terminal(self) -> None:
        for result in (self.setup_on_terminal(b"y\n", WITHOUT_MAKE), setup(LOG_APT, WITHOUT_MAKE)):
            self.assertEqual(result.returncode, 0, result)
            self.assertRegex(result.stderr, "apt-get install .* make")

    def test_nothing_is_asked_if_nothing_is_missing(self) -> None:
        self.assertEqual(self.setup_on_terminal(b"n\n").stderr, "")
