"""Runs the real `dist` and `sbom` of ops/packaging. The three slow builders are replaced by fakes, since each has its
own test: tests/package.sh, tests/containers/run and tests/consumers/run."""

import json
import os
import subprocess
import tempfile
import tomllib
import unittest
from pathlib import Path

from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

ROOT = Path(__file__).resolve().parents[2]
LOCKED = {package["name"]: package for package in tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]}

FAKES = {
    "target/debug/fairpost": "echo fairpost 1.2.3",
    "ops/packaging/deb": 'echo "$1" > target/debian/fairpost_1.2.3-1_amd64.deb',
    "client/python-sdk/build-wheel": 'echo "$1" > "$2/fairpost-1.2.3.whl"',
    "ops/packaging/image": r"""
        mkdir -p root/etc root/var/lib/dpkg/status.d
        echo 12.5 > root/etc/debian_version
        printf 'Package: libstdc++6\nVersion: 12.2.0-14+deb12u1\nArchitecture: amd64\n' > root/var/lib/dpkg/status.d/x
        tar -cf layer.tar -C root etc var
        echo '[{"Layers": ["layer.tar"]}]' > manifest.json
        tar -cf "$2" manifest.json layer.tar""",
}


def dist(directory, fakes):
    for name, script in fakes.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"#!/bin/sh -e\n{script}\n")
        path.chmod(0o755)
    for name in ("ops/packaging/dist", "ops/packaging/environment", "ops/packaging/sbom", "ops/packaging/toolchain"):
        (directory / name).symlink_to(ROOT / name)
    (directory / "target/debian").mkdir()
    (directory / "target/debian/fairpost_0.0.1-1_amd64.deb").write_text("left by an earlier build")
    environment = {
        key: value for key, value in os.environ.items() if key not in ("CARGO_TARGET_DIR", "ROCKSDB_LIB_DIR")
    }
    environment["CARGO_DEB"] = str(ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "tools/bin/cargo-deb")
    command = [directory / "ops/packaging/dist", "debug"]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


class Dist(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        result = dist(directory, FAKES)
        assert result.returncode == 0, result
        cls.out = directory / "target/dist"
        cls.text = (cls.out / "fairpost-1.2.3.cdx.json").read_text()
        cls.bom = json.loads(cls.text)
        cls.components = {component["name"]: component for component in cls.bom["components"]}

    def test_checksums_cover_every_artifact(self):
        result = subprocess.run(["sha256sum", "-c", "SHA256SUMS"], cwd=self.out, capture_output=True, check=True)
        checked = {line.removesuffix(": OK") for line in result.stdout.decode().splitlines()}
        self.assertEqual(checked, {path.name for path in self.out.iterdir()} - {"SHA256SUMS"})
        self.assertEqual(sorted(Path(name).suffix for name in checked), [".deb", ".json", ".tar", ".txt", ".whl"])

    def test_the_toolchain_is_recorded(self):
        recorded = (self.out / "toolchain.txt").read_text()
        for command in (["rustc", "--version"], ["git", "rev-parse", "HEAD"]):
            self.assertIn(subprocess.check_output(command, cwd=ROOT, text=True).strip(), recorded)
        self.assertRegex(recorded, r"(?m)^libssl-dev 3")

    def test_builders_get_their_name_for_the_profile(self):
        self.assertEqual((self.out / "fairpost_1.2.3-1_amd64.deb").read_text(), "debug\n")
        self.assertEqual((self.out / "fairpost-1.2.3.whl").read_text(), "dev\n")

    def test_a_failure_leaves_no_partial_release(self):
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        result = dist(directory, FAKES | {"client/python-sdk/build-wheel": "exit 7"})
        self.assertEqual(result.returncode, 7)
        self.assertFalse((directory / "target/dist").exists())

    def test_sbom_conforms_to_the_schema(self):
        self.assertIsNone(JsonStrictValidator(SchemaVersion.V1_6).validate_str(self.text))

    def test_every_component_is_reachable_from_the_root(self):
        edges = {entry["ref"]: entry["dependsOn"] for entry in self.bom["dependencies"]}
        reached, pending = set(), list(edges[self.bom["metadata"]["component"]["bom-ref"]])
        while pending:
            if (ref := pending.pop()) not in reached:
                reached.add(ref)
                pending += edges[ref]
        self.assertEqual(sorted(reached), sorted(component["bom-ref"] for component in self.bom["components"]))

    def test_sbom_lists_only_what_ships(self):
        shipped = {"fairpost", "fairpost-gateway", "fairpost-node", "fairpost-ops", "fairpost-python", "pyo3"}
        shipped |= {"fairpost-witness", "openraft", "blst", "OpenSSL", "SQLite", "Noto Sans", "@noble/curves"}
        self.assertEqual(shipped - self.components.keys(), set())
        unshipped = {"fairpost-tests", "proptest", "stateright", "bindgen", "serde_derive", "esbuild"}
        self.assertEqual(unshipped & self.components.keys(), set())
        self.assertEqual(self.components["openraft"]["hashes"][0]["content"], LOCKED["openraft"]["checksum"])

    def test_native_libraries_have_upstream_versions(self):
        rocksdb = LOCKED["librocksdb-sys"]["version"].split("+")[1]
        self.assertEqual(self.components["RocksDB"]["purl"], f"pkg:github/facebook/rocksdb@v{rocksdb}")
        self.assertEqual(self.components["LZ4"]["version"], LOCKED["lz4-sys"]["version"].split("+lz4-")[1])
        self.assertEqual(
            self.components["libstdc++6"]["purl"],
            "pkg:deb/debian/libstdc%2B%2B6@12.2.0-14%2Bdeb12u1?arch=amd64&distro=debian-12.5",
        )

    def test_sbom_has_no_local_path(self):
        for local in (f"{ROOT}/", ".cargo", "file:", '"/', self.out.parents[1].name):
            self.assertNotIn(local, self.text)


if __name__ == "__main__":
    unittest.main()
