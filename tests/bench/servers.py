"""Clusters of Fairpost and of etcd on loopback."""

import contextlib
import json
import os
import pathlib
import signal
import tomllib
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from processes import Command, Failure, Process, Report, free_ports, metrics, output, running, say

MEMBERS = 4


@dataclass
class Cluster:
    """The members of a Fairpost cluster in one directory."""

    binaries: pathlib.Path
    directory: pathlib.Path
    size: int = MEMBERS

    def create(self) -> "Cluster":
        output(self.ctl("init", "--nodes", self.size, "--base-port", free_ports()))
        return self

    def ctl(self, *words: object) -> Command:
        return [self.binaries / "fairpostctl", *words, "--dir", self.directory]

    def members(self) -> list[pathlib.Path]:
        return [self.directory / f"n{number}" for number in range(1, self.size + 1)]

    def settings(self, key: str) -> dict[pathlib.Path, str]:
        return {member: tomllib.loads((member / "fairpostd.toml").read_text())[key] for member in self.members()}

    @contextlib.contextmanager
    def running(self, environment: Callable[[pathlib.Path], dict[str, str]] = lambda _: {}) -> Iterator[list[Process]]:
        with contextlib.ExitStack() as stack:
            servers = []
            for member in self.members():
                command = [self.binaries / "fairpostd", "run", "--config", member / "fairpostd.toml"]
                server = running(command, member.with_suffix(".log"), env=os.environ | environment(member))
                servers.append(stack.enter_context(server))
            if not (self.directory / "cluster.trust").exists():
                output(self.ctl("key", "ceremony"))
            output(self.ctl("health", "--wait", 60))
            yield servers

    def sustained(self, clients: int, seconds: int, *options: object) -> Report:
        """Runs `fairpostctl bench`, and fails unless every backlog becomes flat."""
        load = ["--clients", clients, "--seconds", seconds, "--until-flat", "--timeout", 60, *options]
        report: Report = json.loads(output(self.ctl("bench", *load, "-o", "json")))
        if not report["sustained"]:
            raise Failure(f"the rate is not sustained, or the run is too short to tell: {report['backlogs']}")
        say(f"  {clients} clients: {report['exchanges_per_second']:.0f} exchanges/s")
        return report

    def metrics(self) -> list[dict[str, float]]:
        return [metrics(address) for address in self.settings("metrics_listen").values()]


@contextlib.contextmanager
def etcd(directory: pathlib.Path) -> Iterator[dict[str, Process]]:
    """Yields the members, by their address for clients."""
    base = free_ports()
    peers = [f"http://127.0.0.1:{base + 1 + member}" for member in range(MEMBERS)]
    with contextlib.ExitStack() as stack:
        servers = {}
        for member, peer in enumerate(peers):
            address = f"127.0.0.1:{base + 101 + member}"
            command = [
                *["etcd", "--name", f"m{member}", "--data-dir", f"{directory}/{member}", "--log-level", "error"],
                *["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer],
                *["--listen-client-urls", f"http://{address}", "--advertise-client-urls", f"http://{address}"],
                *["--initial-cluster", ",".join(f"m{other}={url}" for other, url in enumerate(peers))],
                *["--initial-cluster-state", "new", "--quota-backend-bytes", str(8 << 30)],
            ]
            servers[address] = stack.enter_context(running(command, directory / f"{member}.log", signal.SIGKILL))
        yield servers
