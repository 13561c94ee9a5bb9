"""Measures Fairpost and etcd by the number of clients."""

import contextlib
import json
import pathlib
from collections.abc import Iterator

import distance
import servers
from processes import Failure, Report, cpu_seconds, output, say, succeeds, until
from servers import Cluster

# How many times as long the run with the most clients lasts, and the one under steady load.
LONG = 4
ROUND_TRIP = 0.08
# What docs/operating/sizing.md recommends for that round trip.
RAFT_MILLIS = {"HEARTBEAT": 300, "ELECTION_MIN": 1500, "ELECTION_MAX": 2500}
# Exchanges a second: enough to overlap on distant sites, and too few to saturate the CPU.
STEADY_RATE = 25


def four(binaries: pathlib.Path, directory: pathlib.Path, clients: list[int], seconds: int) -> Report:
    cluster = Cluster(binaries, directory / "cluster").create()
    with cluster.running():
        runs = [cluster.sustained(count, seconds) for count in clients[:-1]]
        # If the test mails ran out, the long run would start again.
        supply = round(2 * LONG * seconds * max((run["exchanges_per_second"] for run in runs), default=1))
        long_run, stages = with_stage_seconds(cluster, clients[-1], LONG * seconds, "--prepare", supply)
    runs.append(long_run)
    stored = max(map(stored_bytes, cluster.members())) / sum(run["answered"] for run in runs)
    return {"runs": runs, "stage_seconds": stages, "stored_bytes": stored}


def with_stage_seconds(cluster: Cluster, clients: int, seconds: int, *options: object) -> tuple[Report, Report]:
    """Returns a sustained run, and the CPU time of each of the leader's stages for one exchange."""
    before = cluster.metrics()
    run = cluster.sustained(clients, seconds, *options)
    first, last = max(zip(before, cluster.metrics(), strict=True), key=lambda pair: pair[1]["fairpost_leading"])
    if first.get("fairpost_leader_changes_total") != last.get("fairpost_leader_changes_total"):
        raise Failure("the leader has changed, so its times are unknown")
    return run, {
        " ".join(name.split('"')[1::2]): (last[name] - first.get(name, 0)) / run["answered"]
        for name in last
        if name.startswith("fairpost_stage_cpu_seconds_total")
    }


def stored_bytes(member: pathlib.Path) -> int:
    """A server flushes its databases when it stops. Its Raft log is left out, because that is purged."""
    return sum(file.stat().st_size for name in ("ledger", "witness") for file in member.glob(f"data/{name}/*.sst"))


def seven(binaries: pathlib.Path, directory: pathlib.Path, clients: list[int], seconds: int) -> list[Report]:
    cluster = Cluster(binaries, directory / "cluster", size=7).create()
    with cluster.running():
        return [cluster.sustained(count, seconds) for count in clients]


@contextlib.contextmanager
def distant_cluster(binaries: pathlib.Path, directory: pathlib.Path) -> Iterator[Cluster]:
    """Runs a cluster whose members and clients are all one `ROUND_TRIP` apart."""
    cluster = Cluster(binaries, directory).create()
    raft = {f"FAIRPOSTD_RAFT__{key}_MILLIS": str(millis) for key, millis in RAFT_MILLIS.items()}
    with (
        distance.relays(cluster.relayed_ports(), ROUND_TRIP),
        cluster.running(lambda member: raft | cluster.behind_relay(member)),
    ):
        yield cluster


def distant(binaries: pathlib.Path, directory: pathlib.Path, clients: list[int], seconds: int) -> list[Report]:
    with distant_cluster(binaries, directory / "cluster") as cluster:
        return [cluster.sustained(count, seconds) for count in clients]


def steady(binaries: pathlib.Path, directory: pathlib.Path, seconds: int) -> Report:
    with distant_cluster(binaries, directory / "cluster") as cluster:
        return cluster.steady(STEADY_RATE, LONG * seconds)


def etcd(binaries: pathlib.Path, directory: pathlib.Path, clients: list[int], seconds: int) -> Report:
    driver, runs = binaries / "examples/etcd_load", []
    with servers.etcd(directory) as members:
        until("etcd", lambda: succeeds([driver, 1, 1, *members]), list(members.values()))
        for count in clients:
            before = cpu_seconds(members.values())
            run = json.loads(output([driver, count, seconds, *members]))
            runs.append(run | {"cpu": (cpu_seconds(members.values()) - before) / len(members) / run["answered"]})
            say(f"  {count} clients: {run['puts_per_second']:.0f} puts/s")
    return {"version": output(["etcd", "--version"]).splitlines()[0].split()[-1], "runs": runs}
