"""Runs the code blocks of a page as they are printed.

The pages fence their commands as `bash`, which tests/tests/manual leaves alone. `assert_all_used` takes its place.
"""

import re

from support import ROOT, run, shell


class Page:
    def __init__(self, name):
        text = (ROOT / "docs/operating" / name).read_text()
        self.blocks = re.findall(r"(?ms)^```\w*\n(.*?)^```$", text)
        self.unused = set(self.blocks)

    def block(self, words, *replacements):
        """The only block with these words, after replacing each (old, new) in it."""
        found = [block for block in self.blocks if words in block]
        assert len(found) == 1, f"{len(found)} blocks contain {words!r}"
        [block] = found
        self.unused.discard(block)
        for old, new in replacements:
            assert old in block, f"{old!r} is not in {block}"
            block = block.replace(old, new)
        return block

    def run(self, words, *replacements, **options):
        return shell(self.block(words, *replacements), **options)

    def refuses(self, message, words, *replacements):
        """Asserts that the block fails, in a shell that goes on after errors, as an operator's does."""
        said = run("bash", "-c", self.block(words, *replacements), codes=[1, 2]).stderr
        assert message in said, said

    def assert_all_used(self):
        assert not self.unused, f"no test uses these blocks: {self.unused}"
