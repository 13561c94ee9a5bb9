"""Starts programs, waits for them, reads their CPU time and metrics, and stops them."""

import contextlib
import ctypes
import http.client
import os
import pathlib
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

# Below Linux's ephemeral port range.
PORTS = range(20_000, 32_000, 500)
TIMEOUT = 300
PR_SET_CHILD_SUBREAPER = 36

Command = Sequence[object]
Process = subprocess.Popen[bytes]
Report = dict[str, Any]


class Failure(Exception):
    """A measurement has no valid result."""


def say(text: str) -> None:
    print(f"bench: {text}", file=sys.stderr, flush=True)


def free_ports() -> int:
    """Returns a base port for a cluster: seven ports from each of base + 1, + 51 and + 101 are free."""
    for base in PORTS:
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError):
            for offset in (first + member for first in (1, 51, 101) for member in range(7)):
                stack.enter_context(socket.socket()).bind(("127.0.0.1", base + offset))
            return base
    raise Failure(f"no free ports from {PORTS.start} on; stop what listens there")


@contextlib.contextmanager
def running(command: Command, log: pathlib.Path, stop: int = signal.SIGTERM, **options: Any) -> Iterator[Process]:
    """Runs a program until the context ends. The options are those of `Popen`."""
    words = list(map(str, command))
    with open(log, "w") as file:
        # In a session of its own, as a service is: Linux shares a core among sessions.
        process = subprocess.Popen(
            words, stdin=subprocess.DEVNULL, stdout=file, stderr=file, start_new_session=True, **options
        )
    try:
        yield process
    except Exception:
        say(f"the end of {log.name}:\n{log.read_text(errors='replace')[-600:]}")
        raise
    finally:
        process.send_signal(stop)
        try:
            process.wait(timeout=30)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def until(what: str, ready: Callable[[], object], needed: Sequence[Process], pause: float = 0.05) -> None:
    """Polls until `ready` returns true. Fails on a timeout, or if one of the `needed` processes exits."""
    end = time.monotonic() + TIMEOUT
    while not ready():
        for process in needed:
            if process.poll() is not None:
                raise Failure(f"{what}: {process.args!r} has exited")
        if time.monotonic() > end:
            raise Failure(f"{what}: not within {TIMEOUT} s")
        time.sleep(pause)


def output(command: Command, **options: Any) -> str:
    words = list(map(str, command))
    done = subprocess.run(words, capture_output=True, text=True, check=False, **options)
    if done.returncode != 0:
        raise Failure(f"`{' '.join(words)}` exited with {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout.strip()


def succeeds(command: Command) -> bool:
    return subprocess.run(list(map(str, command)), capture_output=True, check=False).returncode == 0


def cpu_seconds(processes: Iterable[Process]) -> float:
    """Returns the CPU time of the processes and their children, including those that have exited."""
    return _cpu_seconds({process.pid for process in processes})


def others_cpu_seconds() -> float:
    """Returns the CPU time of all that this program has not started. Call it while no servers run."""
    # Postfix's processes outlive their master, and would otherwise count for init.
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    user, nice, system, _, _, irq, softirq = map(int, pathlib.Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK") - _cpu_seconds({os.getpid()})


def _cpu_seconds(ids: set[int]) -> float:
    ticks = 0
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            fields = pathlib.Path("/proc", name, "stat").read_bytes().rpartition(b")")[2].split()
            if ids & {int(name), int(fields[1])}:
                ticks += sum(map(int, fields[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def peak_bytes(process: Process) -> int:
    return int(pathlib.Path(f"/proc/{process.pid}/status").read_text().partition("VmHWM:")[2].split()[0]) << 10


def is_healthy(address: str) -> bool:
    with (
        contextlib.closing(http.client.HTTPConnection(address, timeout=10)) as connection,
        contextlib.suppress(OSError),
    ):
        connection.request("GET", "/healthz")
        return connection.getresponse().status == 200
    return False


def metrics(address: str) -> dict[str, float]:
    """Returns a program's samples, by name and labels."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request("GET", "/metrics")
        lines = connection.getresponse().read().decode().splitlines()
    samples = (line.rpartition(" ") for line in lines if line and not line.startswith("#"))
    return {name: float(value) for name, _, value in samples}
