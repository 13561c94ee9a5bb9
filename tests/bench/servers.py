"""Clusters of Fairpost and of etcd on loopback."""

import contextlib
import json
import os
import pathlib
import signal
import tomllib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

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

    def ports(self) -> dict[pathlib.Path, int]:
        return {member: int(address.split(":")[1]) for member, address in self.settings("listen").items()}

    def relayed_ports(self) -> dict[int, int]:
        """Maps each member's port to the one on which it listens behind a relay."""
        return {port: port + 50 for port in self.ports().values()}

    def behind_relay(self, member: pathlib.Path) -> dict[str, str]:
        return {"FAIRPOSTD_LISTEN": f"127.0.0.1:{self.relayed_ports()[self.ports()[member]]}"}

    def server(self, member: pathlib.Path, **options: Any) -> contextlib.AbstractContextManager[Process]:
        command = [self.binaries / "fairpostd", "run", "--config", member / "fairpostd.toml"]
        return running(command, member.with_suffix(".log"), **options)

    def make_ready(self) -> None:
        """Generates the key of a new cluster, and waits until all members are ready."""
        if not (self.directory / "cluster.trust").exists():
            output(self.ctl("key", "ceremony"))
        output(self.ctl("health", "--wait", 60))

    @contextlib.contextmanager
    def running(self, environment: Callable[[pathlib.Path], dict[str, str]] = lambda _: {}) -> Iterator[list[Process]]:
        with contextlib.ExitStack() as stack:
            servers = [
                stack.enter_context(self.server(member, env=os.environ | environment(member)))
                for member in self.members()
            ]
            self.make_ready()
            yield servers

    def load(self, clients: int, seconds: int | None, *options: object) -> Report:
        """Runs `fairpostctl bench` with so many clients. Without `seconds`, the options say when it ends."""
        load = ["--clients", clients, *(["--seconds", seconds] if seconds else []), "--timeout", 60, *options]
        return json.loads(output(self.ctl("bench", *load, "-o", "json")))

    def sustained(self, clients: int, seconds: int, *options: object) -> Report:
        """Runs `fairpostctl bench`, and fails unless every backlog becomes flat."""
        report = self.load(clients, seconds, "--until-flat", *options)
        if not report["sustained"]:
            raise Failure(f"the rate is not sustained, or the run is too short to tell: {report['backlogs']}")
        say(f"  {clients} clients: {report['exchanges_per_second']:.0f} exchanges/s")
        return report

    def steady(self, rate: int, seconds: int) -> Report:
        """Offers `rate` exchanges a second. Fails if any is lost, because the latencies would leave it out."""
        load = ["--rate", rate, "--seconds", seconds, "--prepare", 2 * rate * seconds, "--timeout", 60]
        report: Report = json.loads(output(self.ctl("bench", *load, "-o", "json")))
        if report["open_loop"]["shed"] or report["open_loop"]["failed"]:
            raise Failure(f"the cluster did not answer every receipt: {report['open_loop']}")
        say(f"  {rate} exchanges/s: a median wait of {report['latency_seconds']['p50'] * 1e3:.0f} ms")
        return report

    def receipts(self, *options: object) -> Report:
        """Runs `fairpostctl bench` without the senders' requests for proofs, whatever is shed or piles up."""
        report: Report = json.loads(output(self.ctl("bench", "--no-proof", *options, "-o", "json")))
        say(f"  {report['exchanges_per_second']:.1f} receipts/s")
        return report | {"direct_verdicts": self.direct_verdicts()}

    def direct_verdicts(self) -> int:
        return round(max(samples.get("fairpost_direct_verdicts_total", 0) for samples in self.metrics()))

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
