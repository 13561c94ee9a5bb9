"""The crates that are linked into the programs and the Python package, for `libraries` and `sbom`."""

import json
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]

# A crate's name and version.
Key = tuple[str, str]


@dataclass
class Crate:
    # Its entry in `cargo metadata`.
    package: dict[str, Any]
    dependencies: set[Key]

    @property
    def directory(self) -> Path:
        return Path(self.package["manifest_path"]).parent

    @property
    def is_ours(self) -> bool:
        return self.package["source"] is None

    def has_target(self, kind: str) -> bool:
        return any(kind in target["kind"] for target in self.package["targets"])


def output(*command: str) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


def workspace() -> dict[Key, Crate]:
    """Every crate that `cargo build --workspace` links on this platform: no macros, build or test dependencies."""
    packages = json.loads(output("cargo", "metadata", "--locked", "--format-version", "1"))["packages"]
    by_key = {(package["name"], package["version"]): package for package in packages}
    # Unlike `cargo metadata`, `cargo tree` resolves features as the build does.
    options = ["--locked", "--workspace", "--edges", "normal,no-proc-macro", "--prefix", "depth", "--color", "never"]
    crates: dict[Key, Crate] = {}
    ancestors: list[Crate] = []
    for depth, name, version in re.findall(r"^(\d+)(\S+) v(\S+)", output("cargo", "tree", *options), re.MULTILINE):
        del ancestors[int(depth) :]
        if ancestors:
            ancestors[-1].dependencies.add((name, version))
        ancestors.append(crates.setdefault((name, version), Crate(by_key[name, version], set())))
    return crates


def is_product(crate: Crate, kinds: tuple[str, ...]) -> bool:
    return crate.is_ours and not crate.directory.is_relative_to(ROOT / "tests") and any(map(crate.has_target, kinds))


def shipped(kinds: tuple[str, ...]) -> dict[Key, Crate]:
    """Our crates with a target of these kinds ("bin", "cdylib") and all their dependencies, sorted."""
    crates = workspace()
    pending = [key for key, crate in crates.items() if is_product(crate, kinds)]
    found: set[Key] = set()
    while pending:
        key = pending.pop()
        if key not in found:
            found.add(key)
            pending += crates[key].dependencies
    return {key: crates[key] for key in sorted(found)}
