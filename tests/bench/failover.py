"""Measures the longest wait of a recipient when the leader fails.

The recipients run `fairpost open`. `fairpostctl bench` sends no hedged requests, so it would measure its own timeout.
"""

import contextlib
import os
import pathlib
import signal
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor

import network
from mail_site import RECIPIENT, SENDER
from processes import Failure, Process, metrics, output, say, until
from servers import Cluster

FAULTS = ("healthy", "restarted", "killed", "frozen", "cut off", "returning")
# A returning leader is away for long enough that the others depose it.
ABSENCE_SECONDS = 8
ARRIVAL_INTERVAL = 0.1
# For how long recipients arrive before the fault, and after the cluster has recovered.
MARGIN_SECONDS = 2
# More than arrive within the client's deadline of 30 s.
MAX_RECIPIENTS = 400
# Each server runs with a group ID of its own, which identifies its packets.
FIRST_GROUP = 61_000


class Recipients:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        for name, address in (("sender", SENDER), ("recipient", RECIPIENT)):
            self._fairpost("identity", "new", address, "--out", f"{name}.id", "--ca", "ca")
        (cluster.directory / "recipient.card").write_text(self._fairpost("identity", "card", "recipient.id") + "\n")
        (cluster.directory / "mail.eml").write_text(f"From: {SENDER}\nTo: {RECIPIENT}\nSubject: Notice\n\nHello.\n")

    def _fairpost(self, *words: str) -> str:
        directory = self._cluster.directory
        environment = os.environ | {"FAIRPOST_CLUSTER": "cluster.trust", "XDG_STATE_HOME": str(directory / "state")}
        return output([self._cluster.binaries / "fairpost", *words], cwd=directory, env=environment)

    def open_new_mail(self, file: str) -> float:
        parties = ["--identity", "sender.id", "--to", "recipient.card"]
        self._fairpost("seal", *parties, "--offline", "--output", file, "mail.eml")
        began = time.monotonic()
        self._fairpost("open", "--identity", "recipient.id", file)
        return time.monotonic() - began

    @contextlib.contextmanager
    def arriving(self) -> Iterator[list[Future[float]]]:
        """Opens mails at a fixed rate, however long earlier ones take. Yields the growing list of waits."""
        waits: list[Future[float]] = []
        stop = threading.Event()

        def arrive() -> None:
            while not stop.wait(ARRIVAL_INTERVAL):
                waits.append(pool.submit(self.open_new_mail, f"{len(waits)}.sealed"))

        with ThreadPoolExecutor(MAX_RECIPIENTS) as pool:
            arrivals = pool.submit(arrive)
            try:
                yield waits
            finally:
                stop.set()
                arrivals.result()


def await_leader(cluster: Cluster, candidates: dict[pathlib.Path, Process]) -> pathlib.Path:
    addresses = cluster.settings("metrics_listen")
    leaders: list[pathlib.Path] = []

    def has_one_leader() -> bool:
        leaders[:] = [member for member in candidates if metrics(addresses[member]).get("fairpost_leading")]
        return len(leaders) == 1

    until("a leader", has_one_leader, list(candidates.values()), pause=0.25)
    return leaders[0]


def longest_wait(binaries: pathlib.Path, directory: pathlib.Path, fault: str) -> float:
    """Injects the fault into a new cluster, because an earlier election would leave a backoff."""
    with network.private() as cut_off, contextlib.ExitStack() as stack:
        cluster = Cluster(binaries, directory).create()
        groups = {member: FIRST_GROUP + index for index, member in enumerate(cluster.members())}

        def start(member: pathlib.Path) -> Process:
            return stack.enter_context(cluster.server(member, stop=signal.SIGKILL, group=groups[member]))

        servers = {member: start(member) for member in cluster.members()}
        cluster.make_ready()
        with Recipients(cluster).arriving() as waits:
            time.sleep(MARGIN_SECONDS)
            leader = await_leader(cluster, servers)
            match fault:
                case "restarted":
                    servers[leader].terminate()
                    until("the leader's exit", lambda: servers[leader].poll() is not None, [])
                    servers[leader] = start(leader)
                    cluster.make_ready()
                case "killed":
                    servers.pop(leader).kill()
                case "frozen":
                    servers.pop(leader).send_signal(signal.SIGSTOP)
                case "cut off":
                    cut_off(cluster.ports()[leader], groups[leader])
                    del servers[leader]
                case "returning":
                    servers.pop(next(member for member in servers if member != leader)).kill()
                    servers[leader].send_signal(signal.SIGSTOP)
                    time.sleep(ABSENCE_SECONDS)
                    servers[leader].send_signal(signal.SIGCONT)
            await_leader(cluster, servers)
            time.sleep(MARGIN_SECONDS)
        addresses = cluster.settings("metrics_listen")
        if any(metrics(addresses[member]).get("fairpost_has_leader") == 0 for member in servers):
            raise Failure(f"leader {fault}: the log has not returned")
    longest = max(wait.result() for wait in waits)
    say(f"  leader {fault}: {len(waits)} recipients waited at most {longest:.2f} s")
    return longest


def measure(binaries: pathlib.Path, directory: pathlib.Path, rounds: int) -> dict[str, list[float]]:
    return {
        fault: [longest_wait(binaries, directory / f"{index}-{number}", fault) for number in range(rounds)]
        for index, fault in enumerate(FAULTS)
    }
