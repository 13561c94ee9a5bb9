"""Measures goodput and latency beyond saturation on healthy and degraded hosts, against etcd."""

import contextlib
import pathlib
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager

from . import hosts
from .servers import Cluster, Command, Etcd, Report, output, say, start, stopping, succeeds, until

# Offered loads in multiples of the peak rate.
RATES = (0.5, 1, 3, 10, 30)
# The duration of the measurement, and of the warm-up before it.
SECONDS, WARM_UP = 8, 4
# A verdict takes seconds on a starved host, so a short run would measure only the window's first adjustment.
STARVED_FACTOR = 3
LOAD = ("--people", 250, "--connections", 16, "--no-proof")

Host = Callable[[Cluster], AbstractContextManager[None]]
# Each host, and how many clients saturate a cluster on it.
HOSTS: dict[str, tuple[Host, int]] = {
    "quiet": (lambda _: contextlib.nullcontext(), 128),
    "starved": (lambda _: hosts.starved(), 32),
    "slow disk": (lambda cluster: hosts.slow_disk(cluster.members()[cluster.leader()]), 128),
}


@contextlib.contextmanager
def on_one_core(binaries: pathlib.Path, directory: pathlib.Path) -> Iterator[Cluster]:
    cluster = Cluster.create(binaries, directory)
    library = hosts.slow_disk_library(directory)
    with cluster.running(lambda member: {"LD_PRELOAD": str(library), "SLOW_FSYNC": str(member / "slow")}):
        hosts.pin(cluster.servers)
        yield cluster


def sweep(binaries: pathlib.Path, directory: pathlib.Path, name: str, starved_rounds: int) -> Report:
    """Measures the capacity of one kind of host, and then open-loop load."""
    # A run on a starved host spans only some 40 log entries, so its rate is noisy.
    rounds = starved_rounds if name == "starved" else 1
    return medians([sweep_once(binaries, directory, name) for _ in range(rounds)]) | {"rounds": rounds}


def medians(rounds: list[Report]) -> Report:
    """Returns the run with the median rate for each load, and the total elections and log resets of all rounds."""

    def median(runs: tuple[Report, ...]) -> Report:
        return sorted(runs, key=lambda run: run["exchanges_per_second"])[len(runs) // 2]

    loops = {key: list(map(median, zip(*(one[key] for one in rounds), strict=True))) for key in ("closed", "open")}
    return loops | {key: sum(one[key] for one in rounds) for key in ("elections", "eras")}


def sweep_once(binaries: pathlib.Path, directory: pathlib.Path, name: str) -> Report:
    host, saturating = HOSTS[name]
    say(f"overload: {name}")
    disruptions = {"elections": 0.0, "eras": 0.0}
    factor = STARVED_FACTOR if name == "starved" else 1
    duration = ("--seconds", SECONDS * factor, "--warm-up", WARM_UP * factor)

    def load(*options: object) -> Report:
        # On a shared cluster, a point would inherit the admission window and the timeouts of the one before.
        with (
            tempfile.TemporaryDirectory(dir=directory) as parent,
            on_one_core(binaries, pathlib.Path(parent) / "cluster") as cluster,
            host(cluster),
        ):
            term = cluster.highest("fairpost_term")
            report = cluster.load(*options, *LOAD, *duration, prefix=hosts.APART)
            disruptions["elections"] += cluster.highest("fairpost_term") - term
            disruptions["eras"] += cluster.highest("fairpost_era")
            return report

    closed = [load("--clients", saturating)]
    capacity = closed[0]["exchanges_per_second"]
    opened = [load("--rate", max(round(capacity * times), 1)) for times in RATES]
    return {"closed": closed, "open": opened, **disruptions}


def etcd_sweep(members: Etcd) -> Report:
    say("overload: etcd, starved")
    hosts.pin(members.servers)
    with hosts.starved():
        capacity = members.load(128, SECONDS, prefix=hosts.APART)["puts_per_second"]
        rates = (max(round(capacity * times), 1) for times in RATES)
        return {"open": [members.load(f"{rate}/s", SECONDS, prefix=hosts.APART) for rate in rates]}


def sealed_mail(cluster: Cluster, binaries: pathlib.Path) -> Command:
    """Seals a mail, and returns the command that opens it."""
    fairpost, files = binaries / "fairpost", cluster.directory
    for name in ("sender", "recipient"):
        output([fairpost, "identity", "new", f"{name}@example.org", "--out", files / name, "--ca", files / "ca"])
    (files / "card").write_text(output([fairpost, "identity", "card", files / "recipient"]))
    (files / "mail").write_text(
        "From: sender@example.org\nTo: recipient@example.org\nSubject: Notice\n\nDear reader.\n"
    )
    trust: Command = ["--cluster", files / "cluster.trust"]
    sealed = output([fairpost, "seal", "--identity", files / "sender", "--to", files / "card", *trust, files / "mail"])
    (files / "sealed").write_text(sealed)
    return [fairpost, "open", "--identity", files / "recipient", *trust, files / "sealed"]


def sudden(cluster: Cluster, binaries: pathlib.Path, clients: int, host: Host, seconds: int) -> Report:
    """Degrades the host while `clients` clients run. Uses the servers' metrics, as the load generator may give up."""
    load = [*hosts.APART, *cluster.ctl("bench", "--clients", clients, *LOAD, "--exchanges", 3 * clients + 8000)]

    opening = sealed_mail(cluster, binaries)

    def verdicts() -> list[float]:
        name = "fairpost_verdicts_total"
        return [sum(value for key, value in member.items() if key.startswith(name)) for member in cluster.metrics()]

    with stopping(start(load, cluster.directory / "load.log")) as running:
        # It warms up with four exchanges for each client.
        until("the load", lambda: sum(verdicts()) > 4 * clients + 300, [running], 300)
        term = cluster.highest("fairpost_term")
        with host(cluster):
            began, last, made = time.monotonic(), verdicts(), 0.0
            while time.monotonic() < began + seconds:
                time.sleep(5)
                now = verdicts()
                # A log reset restarts the counters.
                made += sum(after - before if after >= before else after for before, after in zip(last, now))
                last = now
            rate = made / (time.monotonic() - began)
            running.kill()
            began = time.monotonic()
            recovery = time.monotonic() - began if succeeds([*hosts.APART, *opening]) else None
    eras = cluster.highest("fairpost_era")
    elections = None if eras else cluster.highest("fairpost_term") - term
    say(f"  {rate:.1f} verdicts/s, {elections} elections, {eras} eras, then a mail opens in {recovery} s")
    return {"verdicts_per_second": rate, "recovery": recovery, "elections": elections, "eras": eras}


def recipes(binaries: pathlib.Path, directory: pathlib.Path, seconds: int) -> list[Report]:
    """Runs each scenario on a new cluster."""
    cases: list[tuple[str, int, Host]] = [
        ("starved", 32, lambda _: hosts.starved()),
        ("starved", 1000, lambda _: hosts.starved()),
        ("frozen", 8, lambda cluster: hosts.freezing(cluster.servers)),
    ]
    results: list[Report] = []
    for name, clients, host in cases:
        say(f"{name} with {clients} clients")
        with on_one_core(binaries, directory / f"recipe-{len(results)}") as cluster:
            result = sudden(cluster, binaries, clients, host, seconds)
        results.append(result | {"host": name, "clients": clients, "seconds": seconds})
    return results
