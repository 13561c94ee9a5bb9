"""Measures one gateway on SQLite against Postfix alone."""

import pathlib

from mail_site import CONNECTIONS, Site, growth
from processes import Report, peak_bytes, say

# The first mails create identities, connections and Postfix's processes.
WARM_UP = 20
# How many times as many mails Postfix alone gets, so that its run is long enough to time.
ORDINARY = 3
# The submission port's limit, less some room for the header.
LARGE = 17_900_000


def certified(site: Site, count: int, has_evidence: bool = True) -> Report:
    with site.gateways(has_evidence) as (gateway,):
        site.send(WARM_UP)
        before = site.counters()
        site.send(count)
        run = growth(before, site.counters(), count) | {"peak_bytes": peak_bytes(gateway)}
    say(f"  {60 / run['seconds']:.0f} mails a minute {'with' if has_evidence else 'without'} posting and seal")
    return run


def ordinary(site: Site, count: int) -> Report:
    before = site.counters()
    site.send_ordinary(count)
    return growth(before, site.counters(), count)


def measure(binaries: pathlib.Path, directory: pathlib.Path, rounds: int, count: int) -> Report:
    report: Report = {"plain": [], "sealed": [], "alone": []}
    with Site(binaries, directory / "site").running() as site, site.sink():
        for _ in range(rounds):
            report["plain"].append(certified(site, count, has_evidence=False))
            report["sealed"].append(certified(site, count))
            report["alone"].append(ordinary(site, ORDINARY * count))
        with site.gateways() as (gateway,):
            site.send(CONNECTIONS, LARGE)
            return report | {"large_peak_bytes": peak_bytes(gateway), "version": site.postconf("mail_version")}
