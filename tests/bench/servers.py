"""Starts clusters of Fairpost and of etcd on loopback, loads them, and stops them again."""

import contextlib
import json
import os
import pathlib
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any

MEMBERS = 4
# Below Linux's ephemeral port range.
PORTS = range(20_000, 32_000, 500)
TIMEOUT = 60
TICKS = os.sysconf("SC_CLK_TCK")

Command = Sequence[str | pathlib.Path]
Process = subprocess.Popen[bytes]
Report = dict[str, Any]


def say(text: str) -> None:
    print(f"bench: {text}", file=sys.stderr, flush=True)


def free_ports() -> int:
    """Returns a base port for a cluster: seven ports from each of base + 1, + 51 and + 101 are free."""
    for base in PORTS:
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError):
            for offset in (first + member for first in (1, 51, 101) for member in range(7)):
                stack.enter_context(socket.socket()).bind(("127.0.0.1", base + offset))
            return base
    sys.exit(f"bench: no free ports from {PORTS.start} on; stop what listens there")


@contextlib.contextmanager
def stopping(process: Process) -> Iterator[Process]:
    """Stops the process afterwards."""
    try:
        yield process
    finally:
        process.terminate()
        try:
            process.wait(timeout=30)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def start(command: Command, log: pathlib.Path, environment: dict[str, str] | None = None) -> Process:
    with open(log, "w") as file:
        variables = os.environ | (environment or {})
        # In a session of its own, as a service is: Linux shares a core among sessions.
        return subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=variables, start_new_session=True
        )


def until(what: str, ready: Callable[[], bool], needed: Sequence[Process], timeout: float = TIMEOUT) -> None:
    """Polls until `ready` returns true. Fails on a timeout, or if one of the `needed` processes exits."""
    end = time.monotonic() + timeout
    while not ready():
        if any(process.poll() is not None for process in needed):
            sys.exit(f"bench: {what}: a process has exited")
        if time.monotonic() > end:
            sys.exit(f"bench: {what}: not within {timeout} s")
        time.sleep(0.1)


def output(command: Command) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"bench: `{' '.join(map(str, command))}` exited with {done.returncode}\n{done.stderr}")
    return done.stdout


def succeeds(command: Command) -> bool:
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def cpu_seconds(process: Process) -> float:
    fields = pathlib.Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / TICKS


@dataclass
class Cluster:
    """The members of a Fairpost cluster in one directory."""

    binaries: pathlib.Path
    directory: pathlib.Path
    base: int
    size: int
    servers: list[Process] = field(default_factory=list)

    @classmethod
    def create(cls, binaries: pathlib.Path, directory: pathlib.Path, base: int = 0, size: int = MEMBERS) -> "Cluster":
        cluster = cls(binaries, directory, base or free_ports(), size)
        output(cluster.ctl("init", "--nodes", size, "--base-port", cluster.base))
        return cluster

    def ctl(self, *words: object) -> Command:
        return [self.binaries / "fairpostctl", *map(str, words), "--dir", self.directory]

    def members(self) -> list[pathlib.Path]:
        return [self.directory / f"n{number}" for number in range(1, self.size + 1)]

    def fill(self, exchanges: int) -> None:
        """Pre-populates the cluster with this many exchanges, before its first start."""
        say(f"filling a cluster with {exchanges} exchanges")
        output([self.binaries / "examples" / "fill", self.directory, str(exchanges)])

    @contextlib.contextmanager
    def running(self, environment: Callable[[pathlib.Path], dict[str, str]] = lambda _: {}) -> Iterator["Cluster"]:
        with contextlib.ExitStack() as stack:
            self.servers = []
            for member in self.members():
                command: Command = [self.binaries / "fairpostd", "run", "--config", member / "fairpostd.toml"]
                server = start(command, member.with_suffix(".log"), environment(member))
                self.servers.append(stack.enter_context(stopping(server)))
            if not (self.directory / "cluster.trust").exists():
                output(self.ctl("key", "ceremony"))
            until("the cluster", lambda: succeeds(self.ctl("health")), self.servers)
            yield self

    def load(self, *options: object, prefix: Command = ()) -> Report:
        report: Report = json.loads(output([*prefix, *self.ctl("bench", *options, "--timeout", 60, "-o", "json")]))
        say(f"  {report['exchanges_per_second']:.0f} exchanges/s, p99 {report['latency_seconds']['p99']:.2f} s")
        return report

    def sustained(self, *options: object) -> Report:
        """Like `load`, and fails unless every backlog becomes flat."""
        report = self.load(*options, "--until-flat")
        if not report["sustained"]:
            sys.exit(f"bench: the rate is not sustained, or the run is too short to tell: {report['backlogs']}")
        return report

    def metrics(self) -> list[dict[str, float]]:
        """Each member's samples, by name and labels."""
        return [self._scrape(self.base + 101 + member) for member in range(self.size)]

    def _scrape(self, port: int) -> dict[str, float]:
        lines: list[str] = []

        def answers() -> bool:
            # A member restarts when the log is reset.
            with contextlib.suppress(OSError):
                opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
                with opener.open(f"http://127.0.0.1:{port}/metrics", timeout=TIMEOUT) as answer:
                    lines.extend(answer.read().decode().splitlines())
            return bool(lines)

        until("a member's metrics", answers, self.servers)
        samples = (line.rpartition(" ") for line in lines if line and not line.startswith("#"))
        return {name: float(value) for name, _, value in samples}

    def highest(self, name: str) -> float:
        return max(member.get(name, 0.0) for member in self.metrics())

    def leader(self) -> int:
        return max(enumerate(self.metrics()), key=lambda member: member[1]["fairpost_leading"])[0]


@dataclass
class Etcd:
    """Four members of etcd."""

    driver: pathlib.Path
    addresses: list[str]
    servers: list[Process]

    def load(self, *options: object, prefix: Command = ()) -> Report:
        before = sum(map(cpu_seconds, self.servers))
        report: Report = json.loads(output([*prefix, self.driver, *map(str, options), *self.addresses]))
        report["cpu_seconds_per_put"] = (sum(map(cpu_seconds, self.servers)) - before) / max(report["answered"], 1)
        say(f"  {report['puts_per_second']:.0f} puts/s")
        return report


@contextlib.contextmanager
def etcd(program: pathlib.Path, binaries: pathlib.Path, directory: pathlib.Path) -> Iterator[Etcd]:
    base = free_ports()
    directory.mkdir()
    peers = [f"http://127.0.0.1:{base + 1 + member}" for member in range(MEMBERS)]
    addresses = [f"127.0.0.1:{base + 101 + member}" for member in range(MEMBERS)]
    with contextlib.ExitStack() as stack:
        servers = []
        for member, (peer, address) in enumerate(zip(peers, addresses, strict=True)):
            command: Command = [
                *[str(program), "--name", f"m{member}", "--data-dir", f"{directory}/{member}", "--log-level", "error"],
                *["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer],
                *["--listen-client-urls", f"http://{address}", "--advertise-client-urls", f"http://{address}"],
                *["--initial-cluster", ",".join(f"m{other}={url}" for other, url in enumerate(peers))],
                *["--initial-cluster-state", "new", "--quota-backend-bytes", str(8 << 30)],
            ]
            servers.append(stack.enter_context(stopping(start(command, directory / f"{member}.log"))))
        driver = binaries / "examples" / "etcd_load"
        until("etcd", lambda: succeeds([driver, "1", "1", *addresses]), servers)
        yield Etcd(driver, addresses, servers)
