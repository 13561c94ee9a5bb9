"""Runs the code examples in docs/developing/python.md."""

import os
import re
import subprocess
import sys
from pathlib import Path

BLOCKS = re.findall(r"```python\n(.*?)```", Path(os.environ["TRIAL_PAGE"]).read_text(), re.DOTALL)


def test_examples_print_what_the_page_says_twice() -> None:
    expiry = ["import pathlib, tempfile", "test_expiry(pathlib.Path(tempfile.mkdtemp(dir='.')))"]
    Path("page.py").write_text("\n".join([*BLOCKS, *expiry]))
    for _ in range(2):
        lines = subprocess.check_output(["fairpost", "dev", "--", sys.executable, "page.py"], text=True).splitlines()
        assert lines[-5:] == ["I quit.", "", "Verdict.RELEASED", "Verdict.REFUSED", "UNDECIDED True 2.0"]
    assert all(f"# {line}\n" in "".join(BLOCKS) for line in lines[-3:])
    assert Path("opened.eml").read_bytes() == Path("large.eml").read_bytes()


def test_first_mail_takes_ten_lines():
    assert len(BLOCKS[0].splitlines()) <= 10
