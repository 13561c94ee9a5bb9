"""Measures the rates that remain under a slow leader, and on a starved host under overload."""

import contextlib
import os
import pathlib
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from failover import await_leader
from processes import Failure, Report, running, until
from servers import Cluster

LEADER_DELAY = 4
OFFERED_RATE = 20
# The slow leader is paused, except for this part of each `LEADER_DELAY`.
AWAKE_SECONDS = 0.6
# These timeouts keep it in office, as a Byzantine leader's heartbeats would.
PATIENT_FOLLOWERS = {"FAIRPOSTD_RAFT__ELECTION_MIN_MILLIS": "6000", "FAIRPOSTD_RAFT__ELECTION_MAX_MILLIS": "8000"}
WARM_UP_SECONDS = 8
BUSY_LOOPS = 16
CLIENTS = (32, 1000)
# How many times as long as `--seconds` each load lasts.
DURATION_FACTOR = 4


def slow_leader(binaries: pathlib.Path, directory: pathlib.Path, seconds: int) -> Report:
    cluster = Cluster(binaries, directory / "cluster").create()
    with cluster.running(lambda _: PATIENT_FOLLOWERS) as processes, ThreadPoolExecutor() as pool:
        servers = dict(zip(cluster.members(), processes, strict=True))
        leader = await_leader(cluster, servers)
        duration = DURATION_FACTOR * seconds
        load = ["--rate", OFFERED_RATE, "--warm-up", WARM_UP_SECONDS, "--seconds", duration, "--timeout", 60]
        supply = 2 * OFFERED_RATE * (duration + WARM_UP_SECONDS)
        run = pool.submit(lambda: cluster.receipts(*load, "--prepare", supply))
        verdicts = 'fairpost_verdicts_total{verdict="released"}'
        until("the load", lambda: run.done() or cluster.metrics()[0][verdicts], processes, pause=0.25)
        while not run.done():
            servers[leader].send_signal(signal.SIGSTOP)
            try:
                time.sleep(LEADER_DELAY - AWAKE_SECONDS)
            finally:
                servers[leader].send_signal(signal.SIGCONT)
            time.sleep(AWAKE_SECONDS)
        if await_leader(cluster, servers) != leader:
            raise Failure("the slow leader was replaced")
        return run.result()


def starved(
    binaries: pathlib.Path, directory: pathlib.Path, seconds: int, busy_loops: int = BUSY_LOOPS
) -> list[Report]:
    cluster = Cluster(binaries, directory / "cluster").create()
    core = {min(os.sched_getaffinity(0))}

    def pin() -> None:
        os.sched_setaffinity(0, core)

    with contextlib.ExitStack() as stack:
        for member in cluster.members():
            stack.enter_context(cluster.server(member, stop=signal.SIGKILL, preexec_fn=pin))
        cluster.make_ready()
        for _ in range(busy_loops):
            loop = ["sh", "-c", "while :; do :; done"]
            stack.enter_context(running(loop, directory / "loop.log", signal.SIGKILL, preexec_fn=pin))
        duration = DURATION_FACTOR * seconds
        runs = [cluster.receipts("--clients", CLIENTS[0], "--seconds", duration, "--timeout", 60)]
        supply = round(2 * duration * runs[0]["exchanges_per_second"]) + 2 * CLIENTS[1]
        runs.append(cluster.receipts("--clients", CLIENTS[1], "--seconds", duration, "--prepare", supply))
        return runs
