"""Derives sections of other pages from the printed figures of the performance page."""

import re

from mail_site import SIZE
from tables import number, read, rough, table, wrapped

PAGE = "docs/reference/performance.md"
SUSTAINED_RATE = "Mails that the cluster delivers a second, sustained"
MAILS_A_DAY = 10_000_000
DAY = 86_400
# On a pickup page, a mail is polled after 1, 2, 4, … 512 minutes, and then every six hours.
POLLS_IN_A_DAY = 12


def headline(page: str) -> str:
    cluster, gateway = read(page, "Exchanges"), read(page, "Mail gateway")[-1]
    failover = {row["leader"]: row["worst run (s)"] for row in read(page, "Failover")}
    (dead_log,) = read(page, "Without the log")
    degraded = read(page, "Rates of a degraded cluster")[0]
    longest_wait = max(dead_log["first mail (s)"], dead_log["worst wait (s)"], key=number)
    ((version, cores),) = re.findall(r"version (\S+) on one machine with (\d+) cores", " ".join(page.split()))
    figures = {
        SUSTAINED_RATE: read(page, "The rate that lasts")[-1]["exchanges/s"],
        "Mails that one gateway sends a minute": gateway["a minute"],
        "One recipient's median wait for the cluster, ms": cluster[0]["p50 (ms)"],
        "One recipient's median wait on the pickup page, ms": read(page, "Pickup page")[0]["p50 (ms)"],
        "Longest wait when the leader is restarted, s": failover["restarted"],
        "Longest wait when the leader is killed, s": failover["killed"],
        "Median wait for a verdict when the Raft log has stopped, s": dead_log["median wait (s)"],
        "Longest wait for a verdict when the Raft log has stopped, s": longest_wait,
        "Mails a second when the Raft log has stopped, with 50 ms between the servers": degraded["receipts/s"],
    }
    return wrapped(f"""Version {version} was [measured]({PAGE}) with all four servers, the gateway, Postfix and the
clients on one machine with {cores} cores.

{table([{"Measurement": name, "Result": value} for name, value in figures.items()])}""")


def estimate(page: str) -> str:
    totals, costs = (read(page, "Two gateways on PostgreSQL", index) for index in (0, 1))
    largest, rate = totals[-1], MAILS_A_DAY / DAY
    times = {"send": 1, "poll": POLLS_IN_A_DAY, "accept": 1}
    steps = [row for row in costs if row["open mails"] == largest["open mails"]]

    def a_second(column: str) -> float:
        return rate * sum(times[row["step"]] * number(row[column]) for row in steps)

    needs = {
        "Statements for each mail, in all": a_second("statements") / rate,
        "PostgreSQL's CPU time for each mail, in all, ms": a_second("PostgreSQL (ms)") / rate,
        "Busy cores of all gateways": a_second("gateway (ms)") / 1e3,
        "Busy cores of Postfix": a_second("Postfix (ms)") / 1e3,
        "Busy cores of each of the cluster's four servers": a_second("cluster (ms)") / 4e3,
        "Busy cores of PostgreSQL": a_second("PostgreSQL (ms)") / 1e3,
        "Statements a second": a_second("statements"),
        "Write-ahead log, MB a second, soon after a checkpoint": a_second("WAL (kB)") / 1e3,
        "Growth of the database, GB a day, at least": MAILS_A_DAY * number(largest["database per mail (kB)"]) / 1e6,
        "New `files`, GB a day, before any deletion": DAY * a_second("files (kB)") / 1e6,
    }
    return wrapped(f"""**These are estimates, not measurements.** `make bench` multiplies the
[measured costs](../reference/performance.md#two-gateways-on-postgresql) with {largest["open mails"]} open mails by
{rate:.0f} mails a second. It assumes that each mail has {SIZE // 1000} kB, and is accepted on the pickup page after one
day and {POLLS_IN_A_DAY} polls. Multiply cores, statements and log by the ratio of your busiest hour to the average.
The measurements had warm caches, so expect to need more cores than this.

{table([{"Resource": name, "Estimate": rough(value)} for name, value in needs.items()])}""")


# By file and heading.
SECTIONS = {("README.md", "Performance"): headline, ("docs/gateway/sizing.md", "Estimated needs"): estimate}
