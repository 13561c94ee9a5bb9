"""The workspace's test executables: which of them may have a test, and how to compile only those."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

CARGO = os.environ.get("CARGO", "cargo")
MODULE = re.compile(r"\bmod (\w+)")
TEST = re.compile(r"#\[(?:tokio::)?test\b.*?\bfn (\w+)", re.DOTALL)
# These macros make tests of their arguments.
GENERATED = re.compile(r"^(?:scenario|pages|promises)! ?[({\[].*?(?:async|^[)}\]]|\Z)", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True)
class Program:
    package: str
    # lib, bin or test.
    kind: str
    target: str
    root: Path
    directory: Path
    # Whether a plain `cargo test` runs it.
    is_plain: bool

    @property
    def name(self) -> str:
        return f"{self.package}:{self.target if self.kind == 'test' else self.kind}"

    @property
    def starts_servers(self) -> bool:
        return self.package == "fairpost-tests" and self.kind == "test"

    @cached_property
    def texts(self) -> list[str]:
        files = [self.root]
        for module in MODULE.findall(self.root.read_text()):
            files += [*self.root.parent.glob(f"{module}.rs"), *self.root.parent.glob(f"{module}/**/*.rs")]
        files += [file.parent / path for file in files for path in re.findall(r'#\[path = "(.*)"', file.read_text())]
        return [file.read_text() for file in files if file.exists()]

    @cached_property
    def source(self) -> str:
        return "\n".join(self.texts)

    @cached_property
    def names(self) -> str:
        return " ".join(name for pattern in (MODULE, TEST, GENERATED) for name in pattern.findall(self.source))

    def may_have(self, word: str) -> bool:
        """False only if no test has the word in its own or the program's name. Every complete run checks that."""
        return word in self.name or all(part in self.names for part in word.split(":"))

    def commands(self) -> list[str]:
        """The other packages' commands that its tests run."""
        if not self.starts_servers:
            return []
        gateway = ["fairpost-gateway"] if "fairpost-gateway" in self.source else []
        return ["fairpost", "fairpostd", "fairpostctl", *gateway]


def workspace() -> Iterator[Program]:
    metadata = json.loads(subprocess.check_output([CARGO, "metadata", "--no-deps", "--format-version=1"]))
    for package in metadata["packages"]:
        directory = Path(package["manifest_path"]).parent
        for target in package["targets"]:
            if (kind := target["kind"][0]) in ("lib", "bin", "test"):
                root = Path(target["src_path"])
                yield Program(package["name"], kind, target["name"], root, directory, target["test"])


def builds(programs: list[Program]) -> Iterator[list[str]]:
    """The arguments of the cargo commands that compile these programs and what they run, and nothing else."""
    if commands := sorted({command for program in programs for command in program.commands()}):
        yield ["build", "--workspace", *(f"--bin={command}" for command in commands)]
    for kind in ("lib", "bin", "test"):
        if chosen := [program for program in programs if program.kind == kind]:
            yield test_build(chosen)


def test_build(programs: list[Program]) -> list[str]:
    """The arguments of one cargo command. It applies each target's option to all of these programs' packages."""
    # tools/features/Cargo.toml explains the first package.
    packages = ["fairpost-features", *sorted({program.package for program in programs})]
    targets = {"--lib" if program.kind == "lib" else f"--{program.kind}={program.target}" for program in programs}
    return ["test", "--no-run", *(f"--package={package}" for package in packages), *sorted(targets)]


def artifacts(arguments: list[str]) -> Iterator[dict[str, Any]]:
    """Runs cargo, and yields its message about each artifact. Its progress report names only Fairpost's own crates."""
    command = [CARGO, *arguments, "--locked", "--quiet", "--message-format=json-render-diagnostics"]
    libraries = 0
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        for message in map(json.loads, process.stdout or []):
            if message["reason"] != "compiler-artifact":
                continue
            yield message
            if message["fresh"]:
                continue
            if message["package_id"].startswith("path+"):
                root = os.path.relpath(message["target"]["src_path"])
                print(f"compiled {'the tests of ' if message['profile']['test'] else ''}{root}", file=sys.stderr)
            elif (libraries := libraries + 1) % 50 == 0:
                print(f"compiled {libraries} libraries", file=sys.stderr)
    if process.returncode:
        sys.exit(process.returncode)


def cargo(arguments: list[str]) -> dict[Path, str]:
    """Runs cargo, and returns the test executables by their root source file."""
    tests = [message for message in artifacts(arguments) if message["profile"]["test"] and message["executable"]]
    return {Path(message["target"]["src_path"]): message["executable"] for message in tests}


def executables(arguments: list[str]) -> list[str]:
    """Runs cargo, and returns all executables."""
    return [message["executable"] for message in artifacts(arguments) if message["executable"]]


def listed(executable: str, *options: str) -> list[str]:
    output = subprocess.check_output([executable, "--list", *options], text=True)
    return re.findall(r"^(.*): test$", output, re.MULTILINE)


def ignore_reasons(executable: str) -> dict[str, str]:
    """The text of each #[ignore]. libtest does not list it, but prints it when it skips the test."""
    reasons = dict.fromkeys(listed(executable, "--ignored"), "")
    # Without names, the program would run all its tests.
    if reasons:
        output = subprocess.check_output([executable, "--exact", *reasons], text=True)
        reasons.update(re.findall(r"^test (\S+).* \.\.\. ignored, (.*)$", output, re.MULTILINE))
    return reasons
