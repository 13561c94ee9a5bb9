"""Renders the overload section of docs/reference/performance.md, and its plot."""

from itertools import takewhile
from statistics import mean

from bench_report import ETCD, FAIRPOST, Series, document, panel, table

from . import retrying
from .overload import RATES, SECONDS, STARVED_FACTOR
from .servers import Report

COLOURS = {"quiet": FAIRPOST, "starved": "#1f5fa8", "slow disk": "#9a6700", "etcd, starved": ETCD}


def rate(report: Report) -> float:
    return float(report["exchanges_per_second" if "exchanges_per_second" in report else "puts_per_second"])


def peak(sweep: Report) -> float:
    return max(map(rate, sweep["open"] + sweep.get("closed", [])))


def plot(sweeps: dict[str, Report]) -> str:
    goodput: list[Series] = []
    latency: list[Series] = []
    for name, sweep in sweeps.items():
        style, is_etcd = (f"{name}: peak {peak(sweep):.0f}/s", COLOURS[name]), "closed" not in sweep
        goodput.append((*style, [rate(report) / peak(sweep) for report in sweep["open"]], is_etcd))
        p99 = [report["latency_seconds"]["p99"] for report in takewhile(rate, sweep["open"])]
        latency.append((name, COLOURS[name], p99, is_etcd))
    labels, axis = [f"{times:g}" for times in RATES], "offered load ÷ saturating load"
    return document(
        panel(60, "Goodput ÷ peak", labels, goodput, axis, linear=True),
        panel(470, "p99 of what is answered, seconds", labels, latency, axis),
    )


def section(sweeps: dict[str, Report], recipes: list[Report]) -> str:
    def answered(report: Report) -> str:
        return f"{rate(report):.0f}" + ("" if report.get("sustained", True) else " †")

    rows = []
    for name, sweep in sweeps.items():
        for report in sweep.get("closed", []):
            row = [name, f"{report['clients']} clients", answered(report), f"{rate(report) / peak(sweep):.2f}"]
            rows.append([*row, ""])
        for times, report in zip(RATES, sweep["open"], strict=True):
            if times >= 10:
                row = [name, f"{times} times, open", answered(report), f"{rate(report) / peak(sweep):.2f}"]
                rows.append([*row, f"{report['latency_seconds']['p99']:.1f}" if rate(report) else ""])
    ours = [sweep for sweep in sweeps.values() if "eras" in sweep]
    elections, eras = (sum(sweep[key] for sweep in ours) for key in ("elections", "eras"))
    sudden = [
        [
            f"{result['host']}, {result['clients']} clients",
            f"{result['verdicts_per_second']:.1f}",
            "reset" if result["elections"] is None else f"{result['elections']:.0f}",
            f"{result['eras']:.0f}",
            "failed" if result["recovery"] is None else f"{result['recovery']:.1f}",
        ]
        for result in recipes
    ]
    unsustained = "† A backlog grew, or the servers answered too rarely to tell. " if "†" in str(rows) else ""
    rounds = sweeps["starved"]["rounds"]
    repeated = f", and the median of {rounds} is shown" if rounds > 1 else ""
    return f"""## Overload

All four servers share one core, and the load comes from another. In the scenario *starved*, 16 CPU-bound processes compete with the servers and leave them a fifth of one core. The scenario *slow disk* adds 100 ms to each sync of the leader. Each measurement uses a new
cluster and lasts {SECONDS} s. Under CPU starvation, each measurement lasts {SECONDS * STARVED_FACTOR} s{repeated}. The peak is the best throughput at any load.

![Goodput and p99 by offered load](overload.svg)

The plot shows an open loop (`fairpostctl bench --rate`), in which requests are sent at a fixed rate and never retried. Its rates are multiples of what the clients in each host's first row reach in a closed loop. Unlike Fairpost, etcd queues the requests that it can't serve.

{table(["host", "load", "answered/s", "of the peak", "p99 (s)"], rows)}
{unsustained}Across all these overload tests, Fairpost held {elections:.0f} leader elections and discarded its Raft log (began a new era) {eras:.0f} times.

For the next table, clients send requests for {recipes[0]["seconds"]} s to servers that are starved of CPU or repeatedly paused. To simulate a host that keeps freezing (*frozen*), each server process alternately runs for 0.1 s and is suspended for 0.25 to 0.75 s. The benchmark then stops the clients, keeps slowing the servers down, and times one delivery.

{table(["host", "verdicts/s", "elections", "eras", "then a mail opens in (s)"], sudden)}"""


def retries(compared: Report) -> str:
    cases, versions = compared["cases"], compared["versions"]

    def rates(case: Report, build: int) -> list[float]:
        return [runs[build]["answered_per_second"] for runs in case["rounds"]]

    def cells(case: Report, build: int) -> list[str]:
        own, saturating = rates(case, build), next(other for other in cases if other["host"] == case["host"])
        spread = f" ({min(own):.0f} to {max(own):.0f})" if len(own) > 1 else ""
        return [f"{mean(own):.0f}{spread}", f"{mean(own) / mean(rates(saturating, build)):.2f}"]

    rows = [
        [case["host"], str(case["clients"]), *(cell for build in range(len(versions)) for cell in cells(case, build))]
        for case in cases
    ]
    head = [title for version in versions for title in (f"{version}: answered/s", "of the host's first row")]
    waiting = max(runs[0]["copies_waiting"] for case in cases for runs in case["rounds"])
    rounds = len(cases[0]["rounds"])
    repeated = f"The table shows the mean and the range of {rounds} runs. " if rounds > 1 else ""
    return f"""## Overload by clients that retry

In the same three scenarios, each client retries a rejected request after the delay that the server asks for (closed loop). The first row of a host has about as many clients as the servers admit at once, and the others have 10 and 30 times as many. A run uses a new cluster, and counts {retrying.SECONDS} s after a warm-up of {retrying.WARM_UP} s. {repeated}At the end of a run of version {versions[0]}, at most {waiting:.0f} copies of tokens waited for verification on any server.

{table(["host", "clients", *head], rows)}"""
