"""Renders docs/reference/performance.md."""

from itertools import pairwise
from statistics import mean, median

import slowdowns
from dead_log import ROUND_TRIP as DEAD_LOG_ROUND_TRIP
from failover import ABSENCE_SECONDS, ARRIVAL_INTERVAL
from gateway import LARGE, ORDINARY
from interfaces import label
from lasting import CLIENTS
from mail_site import CONNECTIONS, SIZE
from processes import Report
from recipients import AT_ONCE
from slow_services import DELAY
from tables import Row, figure, ms, number, ratio, table, wrapped
from throughput import LONG, ROUND_TRIP

PROGRAMS = {"gateway": "gateway", "database": "PostgreSQL", "postfix": "Postfix", "cluster": "cluster"}
# By how much an exchange's CPU time may grow over the last two fifths of a long run that counts as level.
MAX_LEVEL_GROWTH = 0.03
STAGES = {
    "order": "batching and Raft",
    "apply": "verifying and deciding an entry's commands",
    "witness": "votes, and permits for shares",
    "write": "writing the three databases",
    "combine": "combining shares",
    "copies": "verifying the other members' tokens",
}


def render(results: Report) -> str:
    setup, parts = results["setup"], results["parts"]
    machine, four = setup["machine"], parts["cluster"]
    return wrapped(f"""# Performance

`make bench` writes this page. Its measurements took {results["seconds"] / 60:.0f} minutes, without the build.
It ran version {setup["version"]} on one machine with {machine["cores"]} cores ({machine["processor"]}) and
{machine["file_system"]}. All servers and clients share that machine, so the ratios are more meaningful than the
absolute numbers. Other programs and the kernel's threads averaged at most {results["others"]:.2f} cores in any section.
`tests/bench/run --help` says how to change the sizes. Releases are measured on different machines, so compare two
of them with `--baseline`, and not by their pages.

{exchanges(four, setup["sizes"]["seconds"])}

{lasting(parts["lasting"])}

{etcd(parts["etcd"], four["runs"])}

{clusters(parts["seven"], parts["distant"])}

{steady(parts["steady"])}

{failover(parts["failover"])}

{dead_log(parts["dead-log"])}

{degraded_rates(parts["dead-log-rate"], parts["slow-leader"], parts["starved"])}

{cores(four["runs"][-1], four["stage_seconds"])}

{gateway(parts["gateway"], setup["sizes"]["mails"])}

{pickup(parts["gateway"]["waits"])}

{two_gateways(parts["postgres"])}

{interfaces(parts["interfaces"])}""")


def latencies(run: Report) -> Row:
    return {f"{part} (ms)": ms(run["latency_seconds"][part]) for part in ("p50", "p99")}


def cluster_row(run: Report) -> Row:
    rate, bound = figure(run["exchanges_per_second"]), figure(run["bound_per_second"])
    return {
        "clients": str(run["clients"]),
        "exchanges/s": rate,
        "bound": bound,
        "of the bound": ratio(rate, bound),
        **latencies(run),
        "CPU per server (ms)": ms(mean(node["cpu_seconds_per_exchange"] for node in run["nodes"])),
        "memory per server (MB)": figure(max(node["resident_bytes"] for node in run["nodes"]) / 1e6),
    }


def exchanges(four: Report, seconds: int) -> str:
    return f"""## Exchanges

An exchange is one delivery by a cluster of four: the recipient submits a signed receipt and gets the token that
decrypts the mail, and the sender then fetches the proof. The columns p50 and p99 show how long the recipient waits.

{table([cluster_row(run) for run in four["runs"]])}

The rates are **sustained**: the load goes on until all backlogs have
[stayed flat](../operating/sizing.md#benchmark-a-cluster) for {seconds} s
({LONG * seconds} s in the last row), and only that time counts. The backlogs are unverified copies of tokens, missing
proofs, votes, unapplied log entries and compactions.

The **bound** is the rate that all cores would reach if they did nothing but the cryptography that the protocol requires
on all members. It is measured before and after each load, so it follows the machine's current speed. It also depends on
the load, because tokens are verified in batches.

A mail's delivery record takes {four["stored_bytes"] / 1e3:.1f} kB on each server's disk, including all signatures.
That is under load, when many mails share the votes on one log entry."""


def lasting(runs: list[Report]) -> str:
    def summary(first: int, end: int) -> Row:
        part = runs[first:end]
        rate, bound = (figure(mean(run[name] for run in part)) for name in ("exchanges_per_second", "bound_per_second"))
        servers = [server for run in part for server in run["servers"]]
        return {
            "periods": f"{first + 1} to {end}" if len(part) > 1 else str(end),
            "exchanges/s": rate,
            "of the bound": ratio(rate, bound),
            "CPU per server (ms)": ms(mean(server["cpu_seconds"] for server in servers)),
            "memory per server (MB)": figure(max(server["resident_bytes"] for server in servers) / 1e6),
            "disk per server (MB)": figure(max(server["disk_bytes"] for server in part[-1]["servers"]) / 1e6),
        }

    # The first period stands alone, and the others in five parts.
    ends = sorted({0, 1, *(1 + (len(runs) - 1) * part // 5 for part in range(1, 6))})
    rows = [summary(first, end) for first, end in pairwise(ends)]
    # Multiplied by the bound, so that a change of the machine's speed cancels out.
    cpu = [
        number(row["CPU per server (ms)"]) * run_bound(runs[first:end])
        for row, (first, end) in zip(rows, pairwise(ends), strict=True)
    ]
    is_level = len(rows) > 3 and cpu[-1] <= (1 + MAX_LEVEL_GROWTH) * cpu[-3]
    conclusion = (
        "The cost of an exchange has levelled off."
        if is_level
        else "**This run does not show that the cost of an exchange levels off.**"
    )
    return f"""## The rate that lasts

The same load of {CLIENTS} clients runs for {len(runs)} periods of {runs[0]["seconds"]:.0f} s on one cluster of four,
which decides {sum(run["answered"] for run in runs):,} mails. Between periods it pauses while test mails are signed and
checked; the servers' CPU time includes what they do meanwhile. Their disk space includes the reserve.

{table(rows)}

The rate ends at {ratio(rows[-1]["exchanges/s"], rows[0]["exchanges/s"])} of its start. Divided by the bound, which
follows the machine's current speed, it ends at {ratio(rows[-1]["of the bound"], rows[0]["of the bound"])}.
{conclusion} The README quotes the last row."""


def run_bound(runs: list[Report]) -> float:
    return mean(run["bound_per_second"] for run in runs)


def interfaces(report: list[Report]) -> str:
    rows = []
    for name in dict.fromkeys(map(label, sorted(report, key=lambda run: run.get("database", "")))):
        runs = [run for run in report if label(run) == name]
        small, large = runs[0], runs[-1]
        row = {"call": name, "sizes": f"{small['size']:,} and {large['size']:,} {large['unit']}"}
        row |= {"small (ms)": ms(small["seconds"]), "large (ms)": ms(large["seconds"])}
        row |= {"floor or peer": large["peer"], "its time (ms)": ms(large["peer_seconds"])}
        rows.append(row | {"ratio": ratio(row["large (ms)"], row["its time (ms)"])})
    return f"""## Other interfaces

Each call is timed at two sizes, and at the larger one divided by a floor or a peer from the same run. The times are
elapsed ones, and include a command's start. A slow service answers after {DELAY * 1e3:.0f} ms.

{table(rows)}

The gateway is alone on its database, and has its files in a directory. Letters through the API have {SIZE // 1000} kB.
A size in mails is that of the whole store. The time of `cp` and `rm` includes one sync of the file system, and `age`
reads or writes an armored file."""


def etcd(report: Report, ours: list[Report]) -> str:
    rows = []
    for run, our in zip(report["runs"], map(cluster_row, ours), strict=True):
        rate, cpu = figure(run["puts_per_second"]), ms(run["cpu"])
        row = {"clients": our["clients"], "puts/s": rate, **latencies(run), "CPU per server (ms)": cpu}
        row["puts/s ÷ exchanges/s"] = ratio(rate, our["exchanges/s"])
        row["CPU of an exchange ÷ of a put"] = ratio(our["CPU per server (ms)"], cpu)
        rows.append(row)
    return f"""## Comparison with etcd

etcd {report["version"]} shows the cost of replication with a trusted leader and without signatures. Its four members
run without TLS, on the same disk. Each put writes a new key with 1 KiB, about the size of the signed messages for one
mail. An exchange takes three disk syncs on each server, whereas a put takes one. A recipient waits for four in
sequence, because the leader syncs an entry before it replicates it.

{table(rows)}"""


def clusters(seven: list[Report], distant: list[Report]) -> str:
    kinds = {"seven members": seven, "four sites": distant}
    return f"""## More members, and distant sites

{table([{"cluster": name} | cluster_row(run) for name, runs in kinds.items() for run in runs])}

All members still share one machine. For the sites, a relay on that machine adds a round-trip time of
{ROUND_TRIP * 1e3:.0f} ms to every connection, including the clients'. It simulates neither loss nor limited
bandwidth."""


def steady(run: Report) -> str:
    row = {"exchanges/s": figure(run["exchanges_per_second"]), **latencies(run)}
    row |= {f"{part} (round trips)": ratio(row[f"{part} (ms)"], ms(ROUND_TRIP)) for part in ("p50", "p99")}
    return f"""## Distant sites under steady load

The same four sites get {run["open_loop"]["rate"]} receipts a second for {run["seconds"]:.0f} s, regardless of how soon
they answer. Receipts then overlap, and wait for the log entry that is in flight.

{table([row])}"""


def failover(waits: dict[str, list[float]]) -> str:
    rows = [
        {"leader": fault, "median run (s)": figure(median(runs)), "worst run (s)": figure(max(runs))}
        for fault, runs in waits.items()
    ]
    return f"""## Failover

Every {ARRIVAL_INTERVAL * 1e3:.0f} ms a recipient runs `fairpost open`, from before the fault until after the recovery.
A run's result is the longest wait of any recipient, including the program's start and its connections. Each row has
{len(waits["healthy"])} runs, each on a new cluster of four with the default timeouts and no added latency.

{table(rows)}

A restarted leader gets SIGTERM, and starts again as soon as it has exited. A returning one is paused for
{ABSENCE_SECONDS} s while a follower is down, so no mail opens until it is back. In the other cases it does not return:
it gets SIGKILL or SIGSTOP, or a firewall silently drops its packets. etcd is not compared, because its load generator
here does not fail over as a real client does."""


def dead_log(run: Report) -> str:
    row = {
        "first mail (s)": figure(run["first"]),
        "recipients": str(run["recipients"]),
        "opened": str(run["opened"]),
        "median wait (s)": figure(run["median"]),
        "worst wait (s)": figure(run["worst"]),
    }
    return f"""## Without the log

The leader and one follower of four lose their Raft logs, so [direct rounds](../internals/direct-rounds.md) decide every
mail. The first mail is opened alone, as these two servers start. Then a recipient runs `fairpost open` every
{ARRIVAL_INTERVAL * 1e3:.0f} ms. The waits are of those who succeed within the command's default deadline.

{table([row])}"""


def degraded_rates(without_log: Report, slow_leader: Report, starved: list[Report]) -> str:
    runs = {f"no log, {without_log['clients']} clients": without_log, "slow leader": slow_leader}
    runs |= {f"starved, {run['clients']} clients": run for run in starved}
    rows = [
        {"cluster": name, "receipts/s": figure(run["exchanges_per_second"]), **latencies(run)}
        | {"direct verdicts": str(run["direct_verdicts"])}
        for name, run in runs.items()
    ]
    return f"""### Rates of a degraded cluster

The cluster without a log has {DEAD_LOG_ROUND_TRIP * 1e3:.0f} ms between its servers. The slow leader is paused, and
answers only every {slowdowns.LEADER_DELAY} s, while {slowdowns.OFFERED_RATE} receipts a second are offered. The starved
servers share one core with {slowdowns.BUSY_LOOPS} busy loops. No sender fetches a proof.

{table(rows)}"""


def cores(run: Report, times: Report) -> str:
    rows = [
        {"stage": f"`{stage}`: {work}"}
        | {f"{part} (µs)": f"{times[f'{stage} {part}'] * 1e6:.0f}" for part in ("serial", "parallel")}
        for stage, work in STAGES.items()
    ]
    return f"""## Serial time

These stages work on one batch at a time. The table shows their CPU time for one mail on the leader, with
{run["clients"]} clients (`fairpost_stage_cpu_seconds_total`). Verifying requests and signing shares are concurrent for
each request, and TLS for each connection.

{table(rows)}"""


def cpu_times(run: Report) -> Row:
    return {f"{name} (ms)": ms(run[program]) for program, name in PROGRAMS.items() if program in run}


def gateway(report: Report, mails: int) -> str:
    alone = {counter: median(run[counter] for run in report["alone"]) for counter in ("seconds", "postfix")}
    certified = report["certified"]
    rows: list[Row] = []
    for name, run in {"Postfix alone": alone, "certified": certified}.items():
        rate = figure(60 / run["seconds"])
        share = ratio(rate, rows[0]["a minute"] if rows else rate)
        rows.append({"mails": name, "a minute": rate, "of Postfix alone": share} | cpu_times(run))
    return f"""## Mail gateway

One sender submits mails of {SIZE // 1000} kB over {CONNECTIONS} connections to Postfix {report["version"]}, which has
one gateway on SQLite, with the recovery key, retention, deadline and reminder that `fairpost-gateway init` configures.
The sender gets each proof of posting as a sealed PDF, with the key in a
file and no time-stamp service. The table shows the CPU time for each mail; the cluster's is the sum over four servers.

{table(rows)}

The gateway sustained its rate for {certified["mails"] * certified["seconds"]:.0f} s, in batches of {mails:,} mails.
A batch ends when its invitations and notifications are delivered and all queues are empty. The polls that fall due
meanwhile are included, but [later polls and acceptances](#two-gateways-on-postgresql) come on top. Postfix alone has
the median of {len(report["alone"])} runs of {ORDINARY * mails:,} mails, half before and half after the gateway's.

A certified mail passes through Postfix's queue twice, before and after encryption. Its delivery report and the
notification to its sender pass once each. If Postfix is CPU-bound, even an infinitely fast gateway would therefore
reach only {ratio(rows[0]["Postfix (ms)"], rows[-1]["Postfix (ms)"])} of the rate of Postfix alone.

The gateway's memory peaks at {certified["peak_bytes"] / 1e6:.0f} MB in this run, and at
{report["large_peak_bytes"] / 1e6:.0f} MB when it sends {CONNECTIONS} mails of {LARGE / 1e6:g} MB at once."""


def pickup(waits: list[float]) -> str:
    return f"""## Pickup page

Recipients accept their mails one at a time, on the same gateway without other load. The wait lasts from submitting the
one-time code until the page with the mail has arrived.

{table([{"recipients": str(len(waits)), "p50 (ms)": ms(median(waits)), "longest (ms)": ms(max(waits))}])}"""


def two_gateways(report: Report) -> str:
    runs, counts = report["runs"], report["counts"]
    totals = [
        {
            "open mails": f"{run['open']:,}",
            "sent a minute": figure(60 / run["send"]["seconds"]),
            "database per mail (kB)": figure(run["database_bytes"] / 1e3),
        }
        for run in runs
    ]
    costs = [
        {
            "step": step,
            "open mails": f"{run['open']:,}",
            **cpu_times(run[step]),
            "statements": figure(run[step]["statements"]),
            "WAL (kB)": figure(run[step]["wal_bytes"] / 1e3),
            "files (kB)": figure(run[step].get("file_bytes", 0) / 1e3),
        }
        for step in counts
        for run in runs
    ]
    return f"""## Two gateways on PostgreSQL

Two gateways share a directory of files and PostgreSQL {report["version"]} with its default settings. Each gets half of
the submissions and of the recipients. The mails are as above, with posting and seal. A mail is **open** until it has a
verdict, and the gateways **poll** the cluster for that.

{table(totals)}

The next table shows the cost of one step, as the mean of {counts["send"]:,} mails sent, {counts["poll"]:,} polls and
{counts["accept"]:,} acceptances. An acceptance includes the pickup page, the one-time code, reading the mail, the
sealed delivery certificates with and without content, and both parties' notifications;
{AT_ONCE} recipients accept at a time.

{table(costs)}

The costs include the gateways' background work, such as the polls that fall due meanwhile. Statements, including
`BEGIN` and `COMMIT`, and their write-ahead log (WAL) are counted by `pg_stat_statements`. The steps closely follow a
checkpoint, after which PostgreSQL logs whole pages.

Most open mails are copies of real ones, made in SQL. A copy has all rows of its original under new keys, a hard link to
its sealed file, an age of up to three days, and a pending reminder and poll that suit its age.
That poll asks the cluster about the
original. The database is vacuumed after copying, so its size, which includes indexes, has little dead space.

Copies share their originals' ciphertexts, and mails are accepted soon after they are sent. The caches of gateway,
cluster and file system therefore help more than at a real provider, and the sizes differ mainly for PostgreSQL."""
