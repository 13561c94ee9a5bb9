"""Degrades the host of running servers: one core for all, CPU starvation, a slow disk, and process freezes."""

import contextlib
import os
import pathlib
import random
import signal
import subprocess
import threading
from collections.abc import Iterator, Sequence

from .servers import Command, Process, output, stopping

SERVER_CORE, *CLIENT_CORES = sorted(os.sched_getaffinity(0))
# With these the servers get about a fifth of their core.
BUSY_LOOPS = 16
# Keeps a load generator off the servers' core.
APART: Command = ["taskset", "-c", ",".join(map(str, CLIENT_CORES or [SERVER_CORE]))]


def pin(servers: Sequence[Process]) -> None:
    for server in servers:
        output(["taskset", "-apc", str(SERVER_CORE), str(server.pid)])


@contextlib.contextmanager
def starved() -> Iterator[None]:
    """Runs busy loops on the servers' core, each in a session of its own like the servers."""
    loop = ["taskset", "-c", str(SERVER_CORE), "sh", "-c", "while :; do :; done"]
    with contextlib.ExitStack() as stack:
        for _ in range(BUSY_LOOPS):
            stack.enter_context(stopping(subprocess.Popen(loop, start_new_session=True)))
        yield


def slow_disk_library(directory: pathlib.Path) -> pathlib.Path:
    library = directory / "slow_fsync.so"
    output(["cc", "-shared", "-fPIC", "-o", library, pathlib.Path(__file__).with_name("slow_fsync.c")])
    return library


@contextlib.contextmanager
def slow_disk(member: pathlib.Path) -> Iterator[None]:
    """Slows the syncs of a member that was started with the library, and with `SLOW_FSYNC` naming this file."""
    (member / "slow").touch()
    try:
        yield
    finally:
        (member / "slow").unlink()


@contextlib.contextmanager
def freezing(servers: Sequence[Process]) -> Iterator[None]:
    """Stops each server for 0.25 to 0.75 s between slices of 0.1 s."""
    done = threading.Event()

    def freeze(server: Process) -> None:
        while not done.wait(0.1):
            server.send_signal(signal.SIGSTOP)
            done.wait(random.uniform(0.25, 0.75))
            server.send_signal(signal.SIGCONT)

    threads = [threading.Thread(target=freeze, args=[server]) for server in servers]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        done.set()
        for thread in threads:
            thread.join()
