"""Checks which changes to a tiny crate count as a lost public name."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path

from rust_api import Api

RELEASED = """
    pub mod store {
        pub struct Store { pub path: u8, cache: u8 }
        impl Store { pub fn open() {} fn flush() {} }
        pub enum Stage { Sent, Failed { reason: u8 } }
        pub trait Clock { fn now(); }
    }
    pub use store::Store as Database;
"""


def names(source):
    with tempfile.TemporaryDirectory() as out:
        Path(out, "tiny.rs").write_text(source)
        command = ["rustdoc", "tiny.rs", "--edition=2024", "-Zunstable-options", "--output-format=json", "--out-dir=."]
        subprocess.run(command, cwd=out, env=os.environ | {"RUSTC_BOOTSTRAP": "1"}, check=True)
        return set(Api([Path(out, "tiny.json")]).names())


def lost_names(*replacements):
    source = RELEASED
    for old, new in replacements:
        source = source.replace(old, new)
    return {name.removeprefix("tiny::") for name in names(RELEASED) - names(source)}


class Names(unittest.TestCase):
    def test_renamed_and_private_members_are_lost(self):
        lost = lost_names(("pub path", "path"), ("open", "load"), ("Sent", "Left"), ("reason", "why"), ("now", "time"))
        members = ["Store::path", "Store::open", "Stage::Sent", "Stage::Failed::reason", "Clock::now"]
        self.assertEqual(lost, {"Database::path", "Database::open", *(f"store::{name}" for name in members)})

    def test_a_removed_path_is_lost(self):
        self.assertEqual(lost_names(("pub use", "use")), {"Database", "Database::path", "Database::open"})

    def test_new_fields_types_and_private_names_lose_nothing(self):
        self.assertEqual(lost_names(("cache", "pub size"), ("u8", "u64"), ("flush", "sync")), set())
