"""Derives sections of other pages from the printed figures of the performance page."""

import re

from tables import number, read, table, wrapped

PAGE = "docs/reference/performance.md"
SUSTAINED_RATE = "Mails that the cluster delivers a second, sustained"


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


# By file and heading.
SECTIONS = {("README.md", "Performance"): headline}
