"""Loads one cluster for a long time, to find the rate that lasts and whatever grows with the number of mails."""

import contextlib
import pathlib
from collections import Counter

from processes import Process, Report, cpu_seconds, say
from servers import Cluster

CLIENTS = 64
# How many more test mails a period gets than the fastest one so far has used. If they ran out, it would start again.
SUPPLY_MARGIN = 1.25


def measure(binaries: pathlib.Path, directory: pathlib.Path, periods: int, seconds: int) -> list[Report]:
    """Returns one report for each period. Each is a run of `fairpostctl bench`, which holds its mails in memory."""
    cluster = Cluster(binaries, directory / "cluster").create()
    runs: list[Report] = []
    with cluster.running() as servers:
        fastest = cluster.load(CLIENTS, min(seconds, 5))["exchanges_per_second"]
        for number in range(1, periods + 1):
            run = period(cluster, servers, seconds, round(SUPPLY_MARGIN * fastest * (seconds + 2)))
            fastest = max(fastest, run["exchanges_per_second"])
            runs.append(run)
            usage = (
                f"{node['cpu_seconds'] * 1e3:.2f} ms {node['resident_bytes'] >> 20} MiB {node['disk_bytes'] >> 20} MiB"
                for node in run["servers"]
            )
            say(
                f"  {number} of {periods}: {run['exchanges_per_second']:.0f} exchanges/s, bound "
                f"{run['bound_per_second']:.0f}; CPU, memory and disk: {', '.join(usage)}"
            )
    return runs


def period(cluster: Cluster, servers: list[Process], seconds: int, supply: int) -> Report:
    cpu_before, stages_before = [cpu_seconds([server]) for server in servers], stage_seconds(cluster)
    run = cluster.load(CLIENTS, seconds, "--prepare", supply)
    answered = run["answered"]
    usage = [
        {
            # From outside, so that compactions count even if they continue while the load pauses.
            "cpu_seconds": (cpu_seconds([server]) - before) / answered,
            "resident_bytes": node["resident_bytes"],
            "disk_bytes": directory_bytes(member),
        }
        for server, before, node, member in zip(servers, cpu_before, run["nodes"], cluster.members(), strict=True)
    ]
    stages = {name: (total - stages_before[name]) / answered for name, total in stage_seconds(cluster).items()}
    names = ("seconds", "answered", "exchanges_per_second", "bound_per_second", "sustained")
    return {name: run[name] for name in names} | {"servers": usage, "stage_seconds": stages}


def stage_seconds(cluster: Cluster) -> Counter[str]:
    """Returns each stage's CPU time, summed over the servers."""
    totals: Counter[str] = Counter()
    for samples in cluster.metrics():
        stages = (name for name in samples if name.startswith("fairpost_stage_cpu_seconds_total"))
        totals.update({" ".join(name.split('"')[1::2]): samples[name] for name in stages})
    return totals


def directory_bytes(directory: pathlib.Path) -> int:
    total = 0
    for file in directory.rglob("*"):
        # A compaction removes files.
        with contextlib.suppress(FileNotFoundError):
            total += file.stat().st_size
    return total
