"""Fixtures for the Python package's tests, which run against the trial cluster that ../run has started."""

import asyncio
import os
import subprocess
import sys
import textwrap
from pathlib import Path

import fairpost
import pytest

TRIAL = Path(os.environ["TRIAL_DIRECTORY"])
TRUST = TRIAL / "cluster/cluster.trust"
CA = TRIAL / "cluster/ca"
LETTER = "From: anna@example.org\r\nTo: ben@example.net\r\nSubject: Notice\r\n\r\nGrüße\r\n".encode()
# Long enough that only a hang reaches it.
HANG = 300


class Awaited:
    """Wraps the asyncio client in blocking calls, so that one test covers both clients."""

    def __init__(self, *args, **kwargs):
        self.client = fairpost.AsyncClient(*args, **kwargs)

    def __getattr__(self, name):
        return lambda *args, **kwargs: asyncio.run(getattr(self.client, name)(*args, **kwargs))


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    (tmp_path / "cluster").symlink_to(TRIAL / "cluster")
    (tmp_path / "anna.id").symlink_to(TRIAL / "people/sender.id")
    (tmp_path / "ben.id").symlink_to(TRIAL / "people/recipient.id")


@pytest.fixture(params=[fairpost.Client, Awaited], ids=["blocking", "asyncio"])
def flavour(request):
    return request.param


@pytest.fixture
def client(flavour):
    return flavour(TRUST, timeout=HANG)


@pytest.fixture
def anna():
    return fairpost.Identity.load("anna.id")


@pytest.fixture
def ben():
    return fairpost.Identity.load("ben.id")


@pytest.fixture
def mail(anna, ben):
    """An undecided mail, which is in sealed.eml."""
    return fairpost.Client(TRUST).seal(anna, ben.card(), LETTER, "sealed.eml")


def command(line):
    environment = os.environ | {"FAIRPOST_CLUSTER": str(TRUST)}
    return subprocess.check_output(line.split(), env=environment, timeout=HANG)


def script(code):
    """The command that runs `code` in another interpreter, with `client`, `anna` and `ben` defined."""
    prelude = (
        "import asyncio, os, signal, sys, threading, fairpost\n"
        f"client = fairpost.Client('cluster/cluster.trust', timeout={HANG})\n"
        "anna, ben = map(fairpost.Identity.load, ['anna.id', 'ben.id'])\n"
    )
    return [sys.executable, "-u", "-W", "ignore::DeprecationWarning", "-c", prelude + textwrap.dedent(code)]


def output_of(code):
    ended = subprocess.run(script(code), capture_output=True, text=True, timeout=HANG, check=False)
    assert (ended.returncode, ended.stderr) == (0, "")
    return ended.stdout


def fails(kind, reason, call, *args, **kwargs):
    with pytest.raises(kind) as caught:
        call(*args, **kwargs)
    assert caught.value.reason == reason, caught.value
    return caught.value
