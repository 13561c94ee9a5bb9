"""Sums up llvm-cov's lcov export for each crate of the product, without the tests' own code."""

import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

PRODUCT = ("proto", "node", "client", "ops")
TEST_ITEM = re.compile(r"( *)#\[cfg\((?:test|any\(test\b.*)\)\]$")
MODULE_FILE = re.compile(r"\bmod (\w+);")
FUNCTION = re.compile(r" *(?:pub\S* |const |async )*fn (\w+)")


@dataclass
class Crate:
    # Whether each line and function has run.
    lines: list[bool] = field(default_factory=list)
    functions: dict[str, bool] = field(default_factory=lambda: defaultdict(bool))

    def unreached_functions(self) -> list[str]:
        return [function for function, is_reached in self.functions.items() if not is_reached]


def test_items(source: list[str]) -> Iterator[range]:
    """The lines of each item under #[cfg(test)], counted from 0. rustfmt ends it at the attribute's indentation."""
    for first, line in enumerate(source):
        if attribute := TEST_ITEM.match(line):
            ending = re.compile(rf"{attribute[1]}(?![ /#]).*[;,}}]$|{attribute[1]}}}")
            last = next(index for index in range(first + 1, len(source)) if ending.match(source[index]))
            yield range(first, last + 1)


@cache
def test_modules(directory: Path) -> set[str]:
    """The files and directories in this one that are modules under #[cfg(test)]."""
    parents = [directory.with_suffix(".rs"), *(directory / name for name in ("mod.rs", "lib.rs", "main.rs"))]
    sources = [parent.read_text().splitlines() for parent in parents if parent.exists()]
    last_lines = [source[item[-1]] for source in sources for item in test_items(source)]
    return {name for line in last_lines for name in MODULE_FILE.findall(line)}


def crate_of(path: Path, root: Path) -> str | None:
    """The crate's directory, if the file is product code."""
    if not path.is_relative_to(root) or (parts := path.relative_to(root).parts)[0] not in PRODUCT or "src" not in parts:
        return None
    if any(module.stem in test_modules(module.parent) for module in [path, *path.parents[: len(parts) - 1]]):
        return None
    return "/".join(parts[: parts.index("src")])


def by_crate(lcov: str, root: Path) -> dict[str, Crate]:
    crates: dict[str, Crate] = defaultdict(Crate)
    for name, record in re.findall(r"^SF:([^\n]*)\n(.*?)^end_of_record", lcov, re.MULTILINE | re.DOTALL):
        if not (directory := crate_of(path := Path(name).resolve(), root)):
            continue
        crate, source = crates[directory], path.read_text().splitlines()
        test_lines = {index + 1 for item in test_items(source) for index in item}
        counts = {int(line): int(count) for line, count in re.findall(r"^DA:(\d+),(\d+)", record, re.MULTILINE)}
        crate.lines += [count > 0 for line, count in counts.items() if line not in test_lines]
        calls = {symbol: int(count) for count, symbol in re.findall(r"^FNDA:(\d+),(.*)", record, re.MULTILINE)}
        symbols = sorted((int(line), symbol) for line, symbol in re.findall(r"^FN:(\d+),(.*)", record, re.MULTILINE))
        # A function has a symbol for each instantiation and executable. Closures and derived code begin with no `fn`.
        for line, symbol in symbols:
            if line not in test_lines and (function := FUNCTION.match(source[line - 1])):
                crate.functions[f"{path.relative_to(root)}:{line} {function[1]}"] |= calls[symbol] > 0
    return dict(sorted(crates.items()))


def table(crates: dict[str, Crate]) -> str:
    def share(reached: list[bool]) -> str:
        return f"{sum(reached)} of {len(reached)}, {100 * sum(reached) / max(len(reached), 1):5.1f} %"

    rows = [(name, share(crate.lines), share([*crate.functions.values()])) for name, crate in crates.items()]
    return "\n".join("{:20}{:>26}{:>26}".format(*row) for row in [("crate", "lines", "functions"), *rows])
