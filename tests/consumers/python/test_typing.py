"""Tests the type hints of the installed package."""

import inspect
import subprocess
import sys
from pathlib import Path

import fairpost
from test_page import BLOCKS


def test_stubs_match_the_module():
    subprocess.run([sys.executable, "-m", "mypy.stubtest", "fairpost"], check=True)


def test_mypy_accepts_examples_and_finds_mistakes():
    mistakes = [
        "client.seal(anna, ben, letter, 'out')",
        "client.open(ben, mail)",
        "text: str = client.proof(anna, mail)",
        "data: bytes = fairpost.AsyncClient('trust').proof(anna, mail)",
    ]
    code = "\n".join(BLOCKS).splitlines()
    Path("page.py").write_text("\n".join(code + mistakes))
    command = [sys.executable, "-m", "mypy", "--check-untyped-defs", "page.py"]
    output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    lines = [int(line.split(":")[1]) - len(code) for line in output.splitlines() if ": error:" in line]
    assert lines == [1, 2, 3, 4], output


def test_help_shows_arguments_and_results():
    for method in fairpost.Client.proof, fairpost.AsyncClient.proof:
        signature = inspect.signature(method)
        assert ("disclose" in signature.parameters, signature.return_annotation) == (True, bytes)
        assert "UndecidedError" in method.__doc__
    assert inspect.iscoroutinefunction(fairpost.AsyncClient.proof)
