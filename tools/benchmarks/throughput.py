"""Measures normal operation: Fairpost and etcd by the number of clients, and Fairpost by the size of its ledger."""

import contextlib
import pathlib
import time
from collections.abc import Iterator

from .servers import TIMEOUT, Cluster, Etcd, Report, cpu_seconds, free_ports, say, until


def fairpost(cluster: Cluster, clients: list[int], seconds: int) -> list[Report]:
    say(f"Fairpost with {clients} clients")
    with cluster.running():
        return [cluster.load("--clients", count, "--seconds", seconds) for count in clients]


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
                    result["rounds"][-1][str(clients)] = cluster.load("--clients", clients, "--seconds", seconds)
            turns.reverse()
    return results
