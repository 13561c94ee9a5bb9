"""Measures a cluster that can elect nobody, so that direct rounds decide every mail."""

import contextlib
import os
import pathlib
import shutil
import signal
import time
from collections.abc import Iterator
from statistics import median

import distance
from failover import Recipients, await_leader
from processes import Failure, Process, Report, say
from servers import Cluster

# How many times as long as `--seconds` recipients arrive. The first ones must have their verdicts well before the end.
DURATION_FACTOR = 4
ROUND_TRIP = 0.05
# Each waits at least 10 s, so fewer would measure their own number.
CLIENTS = 512


@contextlib.contextmanager
def leaderless(cluster: Cluster, is_relayed: bool) -> Iterator[Recipients]:
    """Runs the cluster, after the leader and one follower have lost their Raft logs."""
    with contextlib.ExitStack() as stack:

        def start(member: pathlib.Path) -> Process:
            environment = os.environ | (cluster.behind_relay(member) if is_relayed else {})
            return stack.enter_context(cluster.server(member, stop=signal.SIGKILL, env=environment))

        servers = {member: start(member) for member in cluster.members()}
        cluster.make_ready()
        recipients = Recipients(cluster)
        recipients.open_new_mail("logged.sealed")
        leader = await_leader(cluster, servers)
        victims = [next(member for member in servers if member != leader), leader]
        for member in victims:
            servers[member].kill()
            servers[member].wait()
        for member in victims:
            shutil.rmtree(member / "data/log")
            servers[member] = start(member)
        yield recipients
        if any(metrics.get("fairpost_leading") for metrics in cluster.metrics()):
            raise Failure("the cluster has elected a leader, so its log may have decided mails")


def measure(binaries: pathlib.Path, directory: pathlib.Path, seconds: int) -> Report:
    with leaderless(Cluster(binaries, directory / "cluster").create(), is_relayed=False) as recipients:
        first_wait = recipients.open_new_mail("first.sealed")
        with recipients.arriving() as attempts:
            time.sleep(DURATION_FACTOR * seconds)
    waits = [attempt.result() for attempt in attempts if not attempt.exception()]
    if not waits:
        raise Failure(f"no recipient has opened a mail: {attempts[0].exception()}")
    say(f"  {len(waits)} of {len(attempts)} recipients have opened their mails")
    return {
        "first": first_wait,
        "recipients": len(attempts),
        "opened": len(waits),
        "median": median(waits),
        "worst": max(waits),
    }


def rate(binaries: pathlib.Path, directory: pathlib.Path, seconds: int, clients: int = CLIENTS) -> Report:
    cluster = Cluster(binaries, directory / "cluster").create()
    with distance.relays(cluster.relayed_ports(), ROUND_TRIP), leaderless(cluster, is_relayed=True) as recipients:
        recipients.open_new_mail("first.sealed")
        duration = DURATION_FACTOR * seconds
        load = ["--clients", clients, "--warm-up", 20, "--seconds", duration, "--timeout", 120]
        return cluster.receipts(*load, "--prepare", clients * (duration // 10 + 4))
