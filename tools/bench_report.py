"""Renders the first sections of docs/reference/performance.md, and their plots, from the results of tools/bench."""

import math
from typing import Any

Results = dict[str, Any]
Row = list[Any]
# A series: its name, its colour, its values, and whether its line is dashed.
Series = tuple[str, str, list[float], bool]

FAIRPOST, BOUND, ETCD = "#0b6e4f", "#8a8a8a", "#c8553d"


def ms(seconds: float) -> str:
    """Formats seconds as milliseconds, with only the significant digits."""
    value = seconds * 1e3
    return f"{value:.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def table(header: list[str], rows: list[Row]) -> str:
    lines = [header, ["---"] + ["--:"] * (len(header) - 1), *rows]
    return "".join("| " + " | ".join(map(str, line)) + " |\n" for line in lines)


def ticks(low: float, high: float) -> list[float]:
    return [10.0**power for power in range(math.floor(math.log10(low)), math.ceil(math.log10(high)) + 1)]


def panel(left: int, title: str, labels: list[Any], series: list[Series], axis: str = "clients", linear: bool = False) -> str:
    """A plot with a logarithmic axis, or a linear one from 0 to 1."""
    width, height, top = 330, 250, 50
    values = [value for _, _, points, _ in series for value in points]
    marks = [0, 0.2, 0.4, 0.6, 0.8, 1] if linear else ticks(min(values), max(values))
    scale = float if linear else math.log10
    low, high = scale(marks[0]), scale(marks[-1])

    def place(index: int, value: float) -> tuple[float, float]:
        across = left + 20 + (width - 40) * index / max(len(labels) - 1, 1)
        return across, top + height - height * (scale(value) - low) / (high - low)

    out = [f'<text x="{left}" y="{top - 22}" class="title">{title}</text>']
    for mark in marks:
        _, y = place(0, mark)
        out.append(f'<line x1="{left}" y1="{y:.1f}" x2="{left + width}" y2="{y:.1f}" class="grid"/>')
        out.append(f'<text x="{left - 6}" y="{y + 4:.1f}" text-anchor="end">{mark:g}</text>')
    for index, label in enumerate(labels):
        x, _ = place(index, marks[0])
        out.append(f'<text x="{x:.1f}" y="{top + height + 18}" text-anchor="middle">{label}</text>')
    out.append(f'<text x="{left + width / 2}" y="{top + height + 36}" text-anchor="middle">{axis}</text>')
    for number, (name, colour, points, dashed) in enumerate(series):
        dash = ' stroke-dasharray="5 4"' if dashed else ""
        path = " ".join("{:.1f},{:.1f}".format(*place(index, value)) for index, value in enumerate(points))
        out.append(f'<polyline points="{path}" fill="none" stroke="{colour}" stroke-width="2"{dash}/>')
        for index, value in enumerate(points):
            x, y = place(index, value)
            out.append(f'<circle cx="{x:.1f}" cy="{y:.1f}" r="3" fill="{colour}"><title>{value:.4g}</title></circle>')
        y = top + height + 62 + 18 * number
        out.append(f'<line x1="{left}" y1="{y - 4}" x2="{left + 26}" y2="{y - 4}" stroke="{colour}" stroke-width="2"{dash}/>')
        out.append(f'<text x="{left + 34}" y="{y}">{name}</text>')
    return "\n".join(out)


def plot(results: Results) -> str:
    fairpost, etcd = results["fairpost"], results["etcd"]
    labels = [report["clients"] for report in fairpost]

    def latency(reports: list[Results], share: str) -> list[float]:
        return [report["latency_seconds"][share] * 1e3 for report in reports]

    rates = [
        ("etcd, puts of 1 KiB", ETCD, [report["puts_per_second"] for report in etcd], False),
        ("bound by cryptography", BOUND, [report["bound_per_second"] for report in fairpost], True),
        ("Fairpost, full exchanges", FAIRPOST, [report["exchanges_per_second"] for report in fairpost], False),
    ]
    latencies = [
        ("Fairpost, receipt to token, p99", FAIRPOST, latency(fairpost, "p99"), True),
        ("Fairpost, receipt to token, p50", FAIRPOST, latency(fairpost, "p50"), False),
        ("etcd, p99", ETCD, latency(etcd, "p99"), True),
        ("etcd, p50", ETCD, latency(etcd, "p50"), False),
    ]
    return document(panel(60, "Rate, a second", labels, rates), panel(470, "Latency, milliseconds", labels, latencies))


def document(left: str, right: str) -> str:
    return f"""<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 820 440" font-family="sans-serif" font-size="12">
<style>.title {{ font-size: 14px; font-weight: bold }} .grid {{ stroke: #ddd }} text {{ fill: #222 }}</style>
<rect width="820" height="440" fill="#fff"/>
{left}
{right}
</svg>
"""


# The stages that an operator can influence or has an alert for, with their descriptions.
STAGES = {
    'release_seconds{stage="whole"}': "a receipt, at the contacted server",
    'release_seconds{stage="order"}': "of which: ordering by Raft",
    'release_seconds{stage="finish"}': "of which: votes, shares and the token",
    "log_fsync_seconds": "a sync of the log",
    "witness_fsync_seconds": "a sync of votes and quorum certificates",
}


def rates(results: Results) -> str:
    header = ["clients", "exchanges/s", "of the bound", "exchanges per log entry", "p50 (ms)", "p99 (ms)", "proof p50 (ms)"]
    header += ["CPU per server (ms)", "memory per server (MB)", "cores used by others"]
    rows: list[Row] = []
    for report in results["fairpost"]:
        nodes, latency = report["nodes"], report["latency_seconds"]
        cpu = sum(node["cpu_seconds_per_exchange"] for node in nodes) / len(nodes)
        row = [report["clients"], f"{report['exchanges_per_second']:.0f}", f"{report['share_of_bound']:.0%}"]
        row += [f"{report['batch']:.1f}", ms(latency["p50"]), ms(latency["p99"]), ms(report["proof_latency_seconds"]["p50"])]
        rows.append([*row, ms(cpu), f"{resident(report) / 1e6:.0f}", f"{report['others_cpu'] or 0:.2f}"])
    return table(header, rows)


def resident(report: Results) -> float:
    """Returns the largest resident set size of any node."""
    return max(node["resident_bytes"] or 0 for node in report["nodes"])


def beside_etcd(results: Results) -> str:
    header = ["clients", "etcd puts/s", "p50 (ms)", "p99 (ms)", "puts/s ÷ exchanges/s", "CPU of an exchange ÷ of a put"]
    rows: list[Row] = []
    for fairpost, etcd in zip(results["fairpost"], results["etcd"]):
        latency = etcd["latency_seconds"]
        exchange = sum(node["cpu_seconds_per_exchange"] for node in fairpost["nodes"])
        row = [etcd["clients"], f"{etcd['puts_per_second']:.0f}", ms(latency["p50"]), ms(latency["p99"])]
        row += [f"{etcd['puts_per_second'] / fairpost['exchanges_per_second']:.1f}", f"{exchange / etcd['cpu_seconds_per_put']:.1f}"]
        rows.append(row)
    return table(header, rows)


def costs(report: Results) -> str:
    """Lists the five most expensive operations behind the throughput bound, in descending order."""
    operations = sorted(report["bound"]["operations"], key=lambda cost: -cost["seconds_per_exchange"])
    return ", ".join(f"{cost['operation'].split(',')[0]} {ms(cost['seconds_per_exchange'])}" for cost in operations[:5])


def stages(report: Results) -> str:
    measured = {stage["stage"].removeprefix("fairpost_"): stage for stage in report["stages"]}
    found = [(what, measured[name]) for name, what in STAGES.items() if name in measured]
    return table(["", "p50 (ms)", "p99 (ms)"], [[what, ms(stage["p50"]), ms(stage["p99"])] for what, stage in found])


def middle(values: list[float]) -> float:
    values = sorted(values)
    half = len(values) // 2
    return values[half] if len(values) % 2 else (values[half - 1] + values[half]) / 2


def growth(results: Results) -> str:
    """Renders a row for each metric: its value on the small cluster, on the large one, and their ratio per round."""
    small, large = results["growth"]
    rows: list[Row] = []
    for count in small["rounds"][0]:
        clients = f"{count} client{'' if count == '1' else 's'}"
        for what, value, show in [
            ("exchanges/s", lambda report: report["exchanges_per_second"], lambda value: f"{value:.0f}"),
            ("p50 (ms)", lambda report: report["latency_seconds"]["p50"], ms),
        ]:
            of = [[value(one[count]) for one in cluster["rounds"]] for cluster in (small, large)]
            ratios = [after / before for before, after in zip(*of)]
            row = [f"{what}, {clients}", *(show(middle(values)) for values in of), f"{middle(ratios):.2f}"]
            rows.append([*row, f"{min(ratios):.2f} to {max(ratios):.2f}"])
    rested = [resident(cluster["rounds"][-1]["64"]) for cluster in (small, large)]
    rows.append(["memory per server, last round (MB)", *(f"{value / 1e6:.0f}" for value in rested), f"{rested[1] / rested[0]:.2f}", ""])
    header = ["median of the rounds", *(f"{cluster['exchanges']:,} stored" for cluster in (small, large)), "ratio", "in the rounds"]
    return table(header, rows)


def page(results: Results) -> str:
    one = min(results["fairpost"], key=lambda report: report["clients"])
    many = next((report for report in results["fairpost"] if report["clients"] == 64), results["fairpost"][-1])
    machine, (small, large) = results["machine"], results["growth"]
    stored = (large["disk_bytes"] - small["disk_bytes"]) / (large["exchanges"] - small["exchanges"])
    return f"""# Performance

`make bench` measures everything on this page in about two hours and generates the page, so don't edit it. `tools/bench --help` lists the options that set the size of each benchmark. Version {results["version"]}, `release` profile, compared with etcd {results["etcd_version"]}, on one machine with {machine["cores"]} cores ({machine["processor"]}) and {machine["file_system"]}. Four servers, four members of etcd and the clients share the machine, so the ratios are more meaningful than the absolute numbers.

![Rate and latency by the number of clients](performance.svg)

## Exchanges

{rates(results)}
An exchange is one delivery: the recipient submits a signed receipt and gets the token that decrypts the mail, and the sender then fetches the proof. The rates are **sustained**: the load goes on until no backlog has grown on any server for {many["seconds"]:.0f} s, and only that time counts. The backlogs are unverified copies of tokens, missing proofs, votes, unapplied log entries and compactions. The columns p50 and p99 show how long the recipient waits. The **bound** is the throughput that all cores would reach if they did nothing but the cryptography that the protocol requires on all members, whose cost is measured in the same run. With {many["clients"]} clients, the cryptography for one mail takes {ms(many["bound"]["seconds_per_exchange"])} ms of CPU time, summed over all servers. Most of that goes to the threshold signature (token), its shares and copies, and the signatures of sender (NRO) and recipient (NRR). The largest costs per mail, in ms of CPU time, are: {costs(many)}. If other programs used more than a small fraction of a core, repeat the benchmark.

With one client the median latency is {one["unavoidable"]["latency_ratio"]:.1f} times the {ms(one["unavoidable"]["seconds"])} ms that are unavoidable for disk syncs and cryptography. With {many["clients"]} clients, the servers reported these latencies:

{stages(many)}
## Comparison with etcd

etcd is the baseline for replication with a trusted leader and without signatures. In this benchmark etcd runs without TLS, on the same disk and with the same number of clients and members as Fairpost. Each etcd put writes a new key with 1 KiB, about the size of the signed messages for one mail. Delivering a mail takes three disk syncs on each server, whereas an etcd put takes one.

{beside_etcd(results)}
## Growth of the database

To show the effect of database size, the benchmark compares a cluster that stores {small["exchanges"]:,} delivered mails with one that stores {large["exchanges"]:,}. Both clusters run side by side and get the same load in turn, {len(small["rounds"])} times each.

{growth(results)}
A mail's delivery record takes **{stored:.0f} bytes** on each server's disk, including all signatures.
"""
