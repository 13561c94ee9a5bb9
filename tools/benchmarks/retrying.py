"""Measures the goodput of too many clients that honour the retry delay, in turns with another version."""

import pathlib
import sys
import tempfile
import time

from . import hosts
from .overload import HOSTS, LOAD, on_one_core
from .servers import Cluster, Report, output, say, start, stopping, until

# Numbers of clients, in multiples of those that saturate the cluster.
CLIENTS = (1, 10, 30)
# The warm-up is twice the longest retry delay: a starved cluster first has to shrink its admission windows.
WARM_UP, SECONDS = 30, 30
# More than one core delivers in a run.
PREPARED = 40_000
ANSWERED = 'fairpost_grpc_requests_total{service="Exchange",method="Redeem",code="ok"'
ADMITTED, SHED = (f'fairpost_admission_requests_total{{outcome="{outcome}"' for outcome in ("admitted", "shed"))


def counts(cluster: Cluster, *names: str) -> list[float]:
    """Returns the time, and each counter's sum over the members."""
    samples = [sample for member in cluster.metrics() for sample in member.items()]
    return [time.monotonic(), *(sum(value for key, value in samples if key.startswith(name)) for name in names)]


def run(binaries: pathlib.Path, servers: pathlib.Path, directory: pathlib.Path, host: str, clients: int) -> Report:
    """Uses the servers' counters, because the load generator would report only when its last client is served."""
    with (
        tempfile.TemporaryDirectory(dir=directory) as parent,
        on_one_core(servers, pathlib.Path(parent) / "cluster") as cluster,
        HOSTS[host][0](cluster),
    ):
        cluster.binaries = binaries
        options = ("--clients", clients, *LOAD, "--prepare", PREPARED, "--seconds", 3600, "--timeout", 60)
        with stopping(start([*hosts.APART, *cluster.ctl("bench", *options)], cluster.directory / "load.log")) as load:
            until("the load", lambda: counts(cluster, ADMITTED)[1] > 0, [load], 300)
            time.sleep(WARM_UP)
            before = counts(cluster, ANSWERED, SHED)
            time.sleep(SECONDS)
            after = counts(cluster, ANSWERED, SHED)
            waiting = cluster.highest("fairpost_token_copies_waiting")
            if load.poll() is not None or after[1] + clients >= PREPARED or cluster.highest("fairpost_era"):
                sys.exit("bench: the load ended early, or a log reset restarted the counters")
    seconds, answered, shed = (last - first for first, last in zip(before, after, strict=True))
    say(f"  {host}, {clients} clients, {servers}: {answered / seconds:.1f} answered/s, {shed / seconds:.0f} shed/s")
    return {"answered_per_second": answered / seconds, "shed_per_second": shed / seconds, "copies_waiting": waiting}


def compare(builds: list[pathlib.Path], directory: pathlib.Path, rounds: int) -> Report:
    """The first build is this version, and generates the load for all."""
    say("overload: clients that retry")
    cases = [(host, saturating * times) for host, (_, saturating) in HOSTS.items() for times in CLIENTS]
    turns = [[[run(builds[0], build, directory, *case) for build in builds] for case in cases] for _ in range(rounds)]
    return {
        "versions": [output([build / "fairpostd", "--version"]).split()[-1] for build in builds],
        "cases": [
            {"host": host, "clients": clients, "rounds": list(measured)}
            for (host, clients), measured in zip(cases, zip(*turns, strict=True), strict=True)
        ],
    }
