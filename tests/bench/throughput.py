"""Measures normal operation: Fairpost and etcd by the number of clients, and Fairpost by the size of its ledger."""

import contextlib
import pathlib
import time
from collections.abc import Iterator

from . import distance
from .servers import TIMEOUT, Cluster, Etcd, Report, cpu_seconds, free_ports, output, say, until

ROUND_TRIP = 0.08
# What docs/operating/sizing.md recommends for that round trip.
RAFT_MILLIS = {"HEARTBEAT": 300, "ELECTION_MIN": 1500, "ELECTION_MAX": 2500}


def fairpost(cluster: Cluster, clients: list[int], seconds: int) -> list[Report]:
    say(f"Fairpost with {clients} clients")
    with cluster.running():
        return [with_stage_times(cluster, count, seconds) for count in clients]


def with_stage_times(cluster: Cluster, clients: int, seconds: int) -> Report:
    """Adds the CPU seconds that each stage takes for a mail on the leader, which has most to do."""
    leader = cluster.leader()
    before = cluster.metrics()[leader]
    report = cluster.sustained("--clients", clients, "--seconds", seconds)
    after = cluster.metrics()[leader]
    stages = (name for name in after if name.startswith("fairpost_stage_cpu_seconds_total"))
    times = {" ".join(name.split('"')[1::2]): (after[name] - before[name]) / report["answered"] for name in stages}
    return report | {"stage_seconds": times}


def distant(cluster: Cluster, clients: list[int], seconds: int) -> list[Report]:
    """Measures a cluster whose members and clients are all one `ROUND_TRIP` apart."""
    say(f"distant sites with {clients} clients")
    ports = {member: cluster.base + number for number, member in enumerate(cluster.members(), 1)}
    raft = {f"FAIRPOSTD_RAFT__{key}_MILLIS": str(millis) for key, millis in RAFT_MILLIS.items()}
    with (
        distance.relays({port: port + 50 for port in ports.values()}, ROUND_TRIP),
        cluster.running(lambda member: raft | {"FAIRPOSTD_LISTEN": f"127.0.0.1:{ports[member] + 50}"}),
    ):
        return [cluster.sustained("--clients", count, "--seconds", seconds) for count in clients]


def endurance(binaries: pathlib.Path, servers: pathlib.Path, directory: pathlib.Path) -> Report:
    """Loads a new cluster of `servers`, which may be of another version, for three minutes."""
    version = output([servers / "fairpostd", "--version"]).split()[-1]
    say(f"version {version} for three minutes")
    with Cluster.create(servers, directory).running() as cluster:
        cluster.binaries = binaries
        load = cluster.sustained if servers == binaries else cluster.load
        return load("--clients", 64, "--seconds", 180) | {"server_version": version}


def etcd(members: Etcd, clients: list[int], seconds: int) -> list[Report]:
    say(f"etcd with {clients} clients")
    return [members.load(count, seconds) for count in clients]


def disk_bytes(cluster: Cluster) -> int:
    """Returns the disk usage of the largest member's data, as `du` counts it."""
    return max(
        sum(path.lstat().st_blocks * 512 for path in (member / "data").rglob("*")) for member in cluster.members()
    )


def wait_until_idle(clusters: list[Cluster], part: float, seconds: int) -> None:
    """Waits until the servers' total CPU use stays below the fraction `part` of a core for `seconds`."""
    servers = [server for cluster in clusters for server in cluster.servers]

    def is_idle() -> bool:
        before = sum(map(cpu_seconds, servers))
        time.sleep(seconds)
        return sum(map(cpu_seconds, servers)) - before < part * seconds

    until("idle servers", is_idle, servers, 5 * TIMEOUT)


@contextlib.contextmanager
def all_running(clusters: list[Cluster]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for cluster in clusters:
            stack.enter_context(cluster.running())
        yield


def growth(
    binaries: pathlib.Path, directory: pathlib.Path, sizes: list[int], rounds: int, seconds: int
) -> list[Report]:
    """Runs the same load alternately on clusters with few and with many stored exchanges."""
    base, clusters, results = free_ports(), [], []
    for number, exchanges in enumerate(sizes):
        cluster = Cluster.create(binaries, directory / f"growth-{number}", base + 200 * number)
        cluster.fill(exchanges)
        clusters.append(cluster)
        result: Report = {"exchanges": exchanges, "disk_bytes": disk_bytes(cluster), "rounds": []}
        results.append(result)
    with all_running(clusters):
        # Filling leaves compactions behind.
        wait_until_idle(clusters, part=0.2, seconds=3)
    # Restarted, since a process keeps some of the memory that compactions took.
    with all_running(clusters):
        turns = list(zip(clusters, results, strict=True))
        for _ in range(rounds):
            for result in results:
                result["rounds"].append({})
            for clients in (64, 1):
                for cluster, result in turns:
                    result["rounds"][-1][str(clients)] = cluster.sustained("--clients", clients, "--seconds", seconds)
            turns.reverse()
    return results
