"""Compares two builds in alternating runs, for the terminal."""

import argparse
import pathlib
from statistics import mean, median

import failover
import gateway
import interfaces
import two_gateways
from mail_site import Site
from processes import Report, say
from servers import Cluster
from tables import figure, ratio
from throughput import ROUND_TRIP, STEADY_RATE, distant_cluster, with_stage_seconds


def cluster_run(build: pathlib.Path, directory: pathlib.Path, arguments: argparse.Namespace) -> Report:
    with Cluster(build, directory).create().running():
        # Both builds get the same load generator.
        cluster = Cluster(arguments.binaries, directory)
        run, stages = with_stage_seconds(cluster, arguments.clients[-1], arguments.seconds)
    return {
        "exchanges/s": run["exchanges_per_second"],
        "% of the bound": 100 * run["share_of_bound"],
        "CPU per server (µs)": 1e6 * mean(node["cpu_seconds_per_exchange"] for node in run["nodes"]),
        "commands per entry": run["batch"],
        "witness, serial (µs)": 1e6 * stages["witness serial"],
        "memory (MB)": max(node["resident_bytes"] for node in run["nodes"]) / 1e6,
    }


def steady_run(build: pathlib.Path, directory: pathlib.Path, arguments: argparse.Namespace) -> Report:
    with distant_cluster(build, directory):
        run = Cluster(arguments.binaries, directory).steady(STEADY_RATE, arguments.seconds)
    return {f"{part} (round trips)": run["latency_seconds"][part] / ROUND_TRIP for part in ("p50", "p99")}


def failover_run(build: pathlib.Path, directory: pathlib.Path, _: argparse.Namespace) -> Report:
    directory.mkdir()
    waits = failover.measure(build, directory, 1)
    return {f"leader {fault} (ms)": 1e3 * wait for fault, (wait,) in waits.items()}


def gateway_run(build: pathlib.Path, directory: pathlib.Path, arguments: argparse.Namespace) -> Report:
    with Site(build, directory).running() as site:
        wait = median(gateway.single_waits(site))
        with site.sink():
            run = gateway.certified(site, arguments.mails)
    cpu = {f"{program} CPU (ms)": 1e3 * run[program] for program in ("gateway", "postfix", "cluster")}
    return {
        "mails a minute": 60 / run["seconds"],
        **cpu,
        "memory (MB)": run["peak_bytes"] / 1e6,
        "one recipient (ms)": 1e3 * wait,
    }


def postgres_run(build: pathlib.Path, directory: pathlib.Path, arguments: argparse.Namespace) -> Report:
    """Returns the costs of a mail that is sent, polled 12 times and accepted."""
    directory.mkdir()
    run = two_gateways.measure(build, directory, arguments.open[:1], arguments.mails)["runs"][0]
    total = {name: run["send"][name] + 12 * run["poll"][name] + run["accept"][name] for name in run["poll"]}
    cpu = {f"{program} CPU (ms)": 1e3 * total[program] for program in ("database", "gateway", "cluster")}
    cpu |= {f"gateway, {step} (ms)": 1e3 * run[step]["gateway"] for step in ("send", "accept")}
    return {"statements": total["statements"], **cpu, "sent a minute": 60 / run["send"]["seconds"]}


def interfaces_run(build: pathlib.Path, directory: pathlib.Path, arguments: argparse.Namespace) -> Report:
    directory.mkdir()
    rows = interfaces.measure(build, directory, arguments.letters)
    return {f"{interfaces.label(row)}, {row['size']} {row['unit']} (ms)": 1e3 * row["seconds"] for row in rows}


RUNS = {
    "cluster": cluster_run,
    "steady": steady_run,
    "failover": failover_run,
    "gateway": gateway_run,
    "postgres": postgres_run,
    "interfaces": interfaces_run,
}


def compare(part: str, directory: pathlib.Path, arguments: argparse.Namespace) -> None:
    old: list[Report] = []
    new: list[Report] = []
    turns = [(arguments.baseline, old), (arguments.binaries, new)]
    for _ in range(arguments.rounds):
        for build, runs in turns:
            say(f"{part}: {build}")
            runs.append(RUNS[part](build, directory / str(len(old) + len(new)), arguments))
        turns.reverse()
    width = max(22, *map(len, old[0]))
    print(f"{part + ', medians':<{width}}{'baseline':>12}{'this build':>12}{'ratio':>8}   in each round")
    for name in old[0]:
        before, after = (figure(median(run[name] for run in runs)) for runs in (old, new))
        rounds = " ".join(figure(ours[name] / theirs[name]) for theirs, ours in zip(old, new, strict=True))
        print(f"{name:<{width}}{before:>12}{after:>12}{ratio(after, before):>8}   {rounds}", flush=True)
