"""Measures the time to a verdict in a cluster that can elect nobody, so that direct rounds decide every mail."""

import contextlib
import pathlib
import shutil
import signal
import time
from statistics import median

from failover import Recipients, await_leader
from processes import Failure, Process, Report, say
from servers import Cluster

# How many times as long as `--seconds` recipients arrive. The first ones must have their verdicts well before the end.
DURATION_FACTOR = 4


def measure(binaries: pathlib.Path, directory: pathlib.Path, seconds: int) -> Report:
    cluster = Cluster(binaries, directory / "cluster").create()
    with contextlib.ExitStack() as stack:

        def start(member: pathlib.Path) -> Process:
            return stack.enter_context(cluster.server(member, stop=signal.SIGKILL))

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
        first_wait = recipients.open_new_mail("first.sealed")
        with recipients.arriving() as attempts:
            time.sleep(DURATION_FACTOR * seconds)
        if any(metrics.get("fairpost_leading") for metrics in cluster.metrics()):
            raise Failure("the cluster has elected a leader, so its log may have decided mails")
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
