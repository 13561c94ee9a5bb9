"""Breaks each rule of tools/check-layers on directories, cycles and crates in a tiny workspace."""

import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

TOOLS = Path(__file__).resolve().parent.parent
GATEWAY = "client/gateway/src"
FRONT = f"{GATEWAY}/frontends"
LIBRARY = {
    "lib.rs": "mod high;\nmod low;\npub use self::high::{top as old, top};\npub use top::Top;\n",
    "high/mod.rs": "//! May use: `low`.\n",
    "high/top.rs": "use crate::low::base;\n",
    "low/mod.rs": "//! May use: nothing else.\n",
    "low/base.rs": '// crate::top\nf(\'"\', "\ncrate::top");\nmod tests {\n    use crate::top;\n}\n',
}
CRATES = ["proto/src", "client/src", GATEWAY]
WORKSPACE = {
    **{f"{crate}/{file}": text for crate in CRATES for file, text in LIBRARY.items()},
    **{f"{FRONT}/{name}/mod.rs": "" for name in ("api", "lmtp", "monitor", "pickup_pages", "portal", "well_known")},
    **{f"node/src/{path.stem}.rs": "" for path in (TOOLS.parent / "node/src").iterdir()},
    **{f"{crate}/src/lib.rs": "" for crate in ("node/witness", "ops", "tests")},
    **{f"{crate}/Cargo.toml": "[dependencies]\n" for crate in ("node/witness", "client/mime", "tests/fixtures")},
    "proto/common/Cargo.toml": "[dependencies]\n",
    f"{FRONT}/mod.rs": "",
    "node/Cargo.toml": '[dependencies]\nrocksdb = "1"\n',
    "Cargo.toml": '[workspace.dependencies]\nfairpost-node = { path = "node" }\n',
}


def problems(additions):
    with tempfile.TemporaryDirectory() as root:
        for file in WORKSPACE | additions:
            Path(root, file).parent.mkdir(parents=True, exist_ok=True)
            Path(root, file).write_text(WORKSPACE.get(file, "") + additions.get(file, ""))
        Path(root, "tools").mkdir()
        shutil.copy(TOOLS / "rust_imports.py", Path(root, "tools"))
        script = shutil.copy(TOOLS / "check-layers", Path(root, "tools"))
        result = subprocess.run([sys.executable, script], capture_output=True, text=True, check=False)
    return result.stderr if result.returncode else ""


class Layers(unittest.TestCase):
    def test_comments_strings_and_tests_import_nothing(self):
        self.assertEqual(problems({}), "")

    def test_every_spelling_of_an_import_counts(self):
        for code in (
            "use crate::high::top::Top;",
            "use crate::{\n    low::{self, base},\n    old as other,\n};",
            "fn f(_: crate::Top) {}",
            "use super::super::top;",
            "use crate::*;\nfn f(_: Top) {}",
            "mod inner {\n    use super::super::super::top;\n}",
        ):
            found = problems({f"{crate}/low/base.rs": code for crate in CRATES})
            for crate in CRATES:
                self.assertIn(f"{crate}/low/base imports high::top", found, code)

    def test_the_server_imports_only_downwards(self):
        for code in ("use crate::{host::clock, api::admin};", "use super::super::api::admin;"):
            self.assertIn("store/a imports api", problems({"node/src/store/a.rs": code}), code)
            self.assertEqual(problems({"node/src/server/a.rs": code}), "")

    def test_only_what_another_crate_names_is_public(self):
        export = {"node/src/store/a.rs": "pub const fn flush() {}\nfn f() { flush() }"}
        self.assertIn("no other crate uses flush", problems(export | {"ops/src/lib.rs": "// flush"}))
        for user in ("ops/src/lib.rs", "node/src/main.rs", "node/tests/a.rs"):
            self.assertEqual(problems(export | {user: "fn f() { flush() }"}), "", user)
        program = {"node/src/main.rs": "mod cli;", "node/src/cli.rs": "fn f() { flush() }"}
        self.assertNotIn("flush", problems(export | program))

    def test_a_module_at_the_root_is_refused(self):
        self.assertIn("stray is not a", problems({"proto/src/lib.rs": "mod stray;", "proto/src/stray.rs": ""}))

    def test_headers_name_real_directories_without_a_cycle(self):
        found = problems({"proto/src/a/mod.rs": "//! May use: `b`, `c`.", "proto/src/b/mod.rs": "//! May use: `a`."})
        self.assertIn("a -> b -> a", found)
        self.assertIn("c, which does not exist", found)

    def test_modules_and_pages_form_no_cycle(self):
        for place in (f"{GATEWAY}/low", f"{FRONT}/portal", f"{FRONT}/pickup_pages"):
            self.assertIn("cycle", problems({f"{place}/a.rs": "use super::b;", f"{place}/b.rs": "super::a::f()"}))

    def test_front_ends_do_not_import_each_other(self):
        self.assertIn("the front end api", problems({f"{FRONT}/portal/mod.rs": "use super::api::Error;"}))

    def test_only_the_store_has_sql(self):
        self.assertIn("uses sqlx", problems({f"{FRONT}/api/mod.rs": "use sqlx::Row;"}))

    def test_no_path_leaves_its_crate(self):
        self.assertIn("outside its crate", problems({"node/src/lib.rs": '#[path = "../witness/src/lib.rs"]'}))

    def test_small_crates_have_no_heavy_libraries(self):
        self.assertIn("on rocksdb", problems({"tests/fixtures/Cargo.toml": "fairpost-node.workspace = true"}))
        for name in ("sqlx", "lopdf", "reqwest"):
            self.assertIn(f"on {name}", problems({"client/mime/Cargo.toml": f'{name} = "1"'}))
