"""Tests when tools/cxx uses the prebuilt RocksDB, and when it compiles. A tiny library stands in for the download."""

import hashlib
import os
import platform
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

TOOLS = Path(__file__).resolve().parent.parent
SCRIPT = (TOOLS / "prebuilt-rocksdb").read_text()
LOCKED = re.search(r'name = "librocksdb-sys"\nversion = "(.*)"', (TOOLS.parent / "Cargo.lock").read_text())[1]
IS_OFFERED = platform.machine() == "x86_64"
HEADER = """
#include <stddef.h>
typedef void rocksdb_t, rocksdb_options_t;
size_t rocksdb_open(void);
#define rocksdb_get(db, options, key, size, length, error) *length = (rocksdb_open)()
#define rocksdb_open(...) 0
#define rocksdb_options_create(...) 0
#define rocksdb_options_set_create_if_missing(...) 0
#define rocksdb_options_set_compression(...) 0
#define rocksdb_put(...) 0
#define rocksdb_flush(...) 0
#define rocksdb_close(...) 0
"""


class Prebuilt(unittest.TestCase):
    def setUp(self):
        self.work = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.work)
        self.environment = os.environ | {
            "PATH": f"{self.work}:{os.environ['PATH']}",
            "XDG_CACHE_HOME": str(self.work),
            "ROCKSDB_COMPILE": "",
            "CARGO_PKG_NAME": "librocksdb-sys",
            "CARGO_PKG_VERSION": LOCKED,
            "PROFILE": "debug",
            "TARGET": "x86_64-unknown-linux-gnu",
        }
        shutil.copy(TOOLS / "cxx", self.work)
        self.write("rocksdb_lib_sources.txt", "db/c.cc\n")
        self.write("ccache", '#!/bin/sh\nexec "$@"')
        self.write("clang++", "#!/bin/sh\necho compiled >out.o")
        self.write("micromamba", f'#!/bin/sh\nwhile [ "$1" != -p ]; do shift; done; cp -r {self.work}/package "$2"')

    def write(self, name, text):
        path = self.work / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def shell(self, line, **variables):
        environment = self.environment | variables
        return subprocess.run(line, shell=True, cwd=self.work, env=environment, capture_output=True, check=False)

    def fetch(self, body="return 5;", is_pinned=True):
        self.write("package/include/rocksdb/c.h", HEADER)
        self.write("library.c", f"unsigned long rocksdb_open(void) {{ {body} }}")
        self.shell("cc -fPIC -c library.c && ar rc library.a library.o").check_returncode()
        for path in re.findall(r"^\w+=(lib/.*)", SCRIPT, re.MULTILINE):
            self.shell(f"install -D library.a package/{path}").check_returncode()
        checksum = hashlib.sha256((self.work / "library.a").read_bytes()).hexdigest()
        self.write("prebuilt-rocksdb", re.sub("[0-9a-f]{64}", checksum, SCRIPT) if is_pinned else SCRIPT)
        return self.shell("./prebuilt-rocksdb").stderr.decode()

    def compiles(self, **variables):
        self.shell("./cxx -o out.o -c rocksdb/db/c.cc", **variables).check_returncode()
        return (self.work / "out.o").read_bytes() == b"compiled\n"

    def assert_refused(self, said, reason):
        self.assertIn(reason if IS_OFFERED else "only for", said)
        self.assertTrue(self.compiles())

    def test_only_matching_debug_builds_use_it(self):
        said = self.fetch()
        self.assertEqual(self.compiles(), not IS_OFFERED, said)
        self.assertTrue(self.compiles(PROFILE="release"))
        self.assertTrue(self.compiles(ROCKSDB_COMPILE="1"))
        self.assertTrue(self.compiles(CARGO_PKG_VERSION="0.1.0+1.0.0"))
        self.assertTrue(self.compiles(TARGET="aarch64-unknown-linux-gnu"))

    def test_only_debug_builds_merge_the_sources(self):
        self.write("rocksdb_lib_sources.txt", "db/a.cc\ndb/c.cc\n")
        self.write("clang++", '#!/bin/sh\necho "$@"')
        for source in ("a", "c"):
            arguments = f"-o out.o -c rocksdb/db/{source}.cc"
            self.assertEqual(self.shell(f"./cxx {arguments}", PROFILE="release").stdout.decode().strip(), arguments)
        self.assertIn(b"-include rocksdb/db/a.cc", self.shell("./cxx -o out.o -c rocksdb/db/c.cc").stdout)

    def test_all_visible_symbols_have_its_prefix(self):
        self.fetch('asm(".pushsection .data; .type facet, %gnu_unique_object; facet: .byte 0; .popsection"); return 5;')
        visible = self.shell("nm --extern-only --defined-only -P fairpost-rocksdb/*/rocksdb.o | cut -d' ' -f1").stdout
        self.assertEqual(visible.split(), [b"rocksdb_facet", b"rocksdb_open"] if IS_OFFERED else [])

    def test_a_damaged_cache_is_not_used(self):
        self.fetch()
        self.shell("truncate -c -s 100 fairpost-rocksdb/*/rocksdb.o")
        self.assertTrue(self.compiles())

    def test_a_failed_download_is_not_used(self):
        self.write("micromamba", "#!/bin/sh\nexit 1")
        self.assert_refused(self.fetch(), "could not fetch")

    def test_another_checksum_is_not_used(self):
        self.assert_refused(self.fetch(is_pinned=False), "wrong checksum")

    def test_a_crashing_library_is_not_used(self):
        self.assert_refused(self.fetch("__builtin_trap();"), "does not run")
