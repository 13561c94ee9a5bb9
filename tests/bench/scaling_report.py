"""Renders the sections of docs/reference/performance.md on long runs, larger clusters and more cores."""

from statistics import mean

from bench_report import ms, table

from .servers import Report
from .throughput import ROUND_TRIP

STAGES = {
    "order": "batching and Raft",
    "apply": "verifying and deciding an entry's commands",
    "witness": "votes, and permits for shares",
    "write": "writing the three databases",
    "combine": "combining shares",
    "copies": "verifying the other members' tokens",
}
CORES = 16
# The most commands in a log entry.
BATCH = 1024


def endurance(runs: list[Report]) -> str:
    rows = []
    for run in runs:
        first, third = run["rates"][0], mean(run["rates"][12:18])
        copies = next(one["peak"] for one in run["backlogs"] if one["name"] == "token_copies_waiting")
        row = [run["server_version"], f"{first:.0f}", f"{third:.0f}", f"{third / first:.2f}"]
        rows.append([*row, "not reported" if copies is None else f"{copies:.0f}"])
    header = ["version", "exchanges/s in the first 10 s", "in the third minute", "ratio", "most copies waiting"]
    comparisons = "".join(
        f" In the third minute the rate is {mean(runs[0]['rates'][12:18]) / mean(run['rates'][12:18]):.2f} times that "
        f"of version {run['server_version']} (`tools/bench --baseline`)."
        for run in runs[1:]
    )
    return f"""## Three minutes of load

A new cluster serves 64 clients. Each server verifies its copy of every token that another one has made.{comparisons}

{table(header, rows)}"""


def clusters(seven: list[Report], distant: list[Report]) -> str:
    rows = []
    for name, runs in {"seven members": seven, f"four sites, {ROUND_TRIP * 1e3:.0f} ms apart": distant}.items():
        for run in runs:
            row = [name, run["clients"], f"{run['exchanges_per_second']:.0f}", f"{run['share_of_bound']:.0%}"]
            row += [f"{run['batch']:.1f}", *(ms(run["latency_seconds"][part]) for part in ("p50", "p99"))]
            rows.append([*row, ms(mean(node["cpu_seconds_per_exchange"] for node in run["nodes"]))])
    header = ["cluster", "clients", "exchanges/s", "of the bound", "exchanges per log entry", "p50 (ms)", "p99 (ms)"]
    return f"""## More members, and distant sites

{table([*header, "CPU per server (ms)"], rows)}
All members still share one machine. For the sites, a relay on that machine adds a round-trip time of
{ROUND_TRIP * 1e3:.0f} ms to every connection, including the clients'. It simulates neither loss nor limited bandwidth.
"""


def cores(run: Report) -> str:
    times = run["stage_seconds"]
    rows = [
        [f"`{stage}`: {work}", *(f"{times[f'{stage} {part}'] * 1e6:.0f}" for part in ("serial", "parallel"))]
        for stage, work in STAGES.items()
    ]
    cpu = max(node["cpu_seconds_per_exchange"] for node in run["nodes"])
    serial = sum(times[f"{stage} serial"] for stage in STAGES)
    low = 1 / (serial + (cpu - serial) / CORES)
    # The next entry waits for these.
    chain = times["order serial"] + times["write serial"] + times["apply serial"] + times["apply parallel"] / CORES
    high = 1 / max(cpu / CORES, chain, times["witness serial"] + times["write serial"])
    far = min(low, BATCH / (2 * ROUND_TRIP + BATCH * chain))
    return f"""## Serial time, and an estimate for {CORES} cores

These stages work on one batch at a time. The table shows their CPU time for one mail on the leader, with
{run["clients"]} clients (`fairpost_stage_cpu_seconds_total`). Verifying requests and signing shares are concurrent for
each request, and TLS for each connection.

{table(["stage", "serial (µs)", "spread over the cores (µs)"], rows)}
A mail takes {cpu * 1e6:.0f} µs on the busiest server, so a stage would limit {CORES} cores if its serial part exceeded
{cpu / CORES * 1e6:.0f} µs. Servers with {CORES} cores each should deliver between {round(low, -2):,.0f} mails a second,
if no serial work overlaps with any other (Amdahl's law), and {round(high, -2):,.0f}, if only ordering, writing and
applying an entry wait for each other. One log entry of at most {BATCH:,} commands and 2 MiB is in flight. If a full one
takes two round trips, because of flow control, sites that are {ROUND_TRIP * 1e3:.0f} ms apart reach about
{round(far, -2):,.0f}. **These are estimates, not measurements.** They ignore lock contention, the disk and the
network's bandwidth, and assume [enough concurrent requests](../operating/sizing.md#more-cores).
"""
