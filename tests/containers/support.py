"""Helpers for running commands, making HTTP requests and polling."""

import http.client
import os
import subprocess
import time
import tomllib
import urllib.parse
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
ENGINES = ROOT / "tests/containers/engines"
TOOLS, STATE = Path(os.environ["BOX_TOOLS"]), Path(os.environ["BOX_STATE"])
# The user's working directory.
DESK = STATE / "desk"
# What `run` has made with ops/packaging/image.
IMAGE = STATE.parent / "image.tar"
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
BEGAN = time.monotonic()


def say(text):
    print(f"containers: {STATE.name}, {time.monotonic() - BEGAN:.0f} s: {text}\n", end="")


def run(*command, codes=(0,), stdin=""):
    """Runs a command. Its output is text from which `os.fsencode` restores the exact bytes."""
    done = subprocess.run([str(word) for word in command], input=stdin.encode(), capture_output=True, check=False)
    done.stdout, done.stderr = os.fsdecode(done.stdout), os.fsdecode(done.stderr)
    assert done.returncode in codes, f"{command} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done


def shell(script, **options):
    return run("bash", "-euo", "pipefail", "-c", script, **options).stdout


def spawn(name, *command):
    """Starts a server, which ends with the box."""
    with (STATE / "logs" / name).open("a") as log:
        subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def eventually(what, attempt):
    """Polls `attempt` and returns its first true result. Connection failures are retried."""
    deadline = time.monotonic() + 180
    while True:
        try:
            if result := attempt():
                return result
        except (OSError, http.client.HTTPException) as error:
            result = error
        assert time.monotonic() < deadline, f"waited in vain for {what}: {result}"
        time.sleep(0.5)


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes


def request(url, body=None, headers=None):
    """GET, or POST with a body. Uses no proxy and follows no redirect."""
    parts = urllib.parse.urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc, timeout=60)
    try:
        path = url.removeprefix(f"http://{parts.netloc}")
        connection.request("GET" if body is None else "POST", path, body, headers or {})
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())
    finally:
        connection.close()
