"""Runs each test in a process of its own, and reports progress and failures.

Many tests mostly wait for their servers, and others compute all the time. So the number that run at once rises while
processors are idle, and falls back on a busy machine, where more would only make servers miss their timeouts.
"""

import contextlib
import os
import re
import signal
import subprocess
import time
from collections import defaultdict
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field
from pathlib import Path
from types import FrameType

PROCESSORS = os.sched_getaffinity(0)
# Each cluster takes some of the 100 port ranges of tests/src/cluster.rs.
LEAST, MOST = min(len(PROCESSORS) + 1, 16), min(3 * len(PROCESSORS), 24)
# The share of idle processor time above which one more test starts.
IDLE = 0.2
# Programs of which fewer tests may run at once. The fault tests have large disk images.
LIMITS = {"fairpost-tests:faults": 2, "script": 2}
# Seconds between progress reports.
HEARTBEAT = 30
# How many of its last lines a failed test shows.
SHOWN = 200


@dataclass
class Test:
    program: str
    name: str
    command: list[str]
    directory: Path
    log: Path
    tiers: list[str]
    environment: dict[str, str] = field(default_factory=dict)
    started: float = 0
    seconds: float = 0
    # With that of the processes that it has waited for.
    cpu_seconds: float = 0
    passed: bool = False
    timed_out: bool = False
    process: subprocess.Popen[bytes] | None = None

    @property
    def title(self) -> str:
        return f"{self.program} {self.name}"

    def run(self) -> None:
        self.log.parent.mkdir(parents=True, exist_ok=True)
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                self.command,
                cwd=self.directory,
                env=os.environ | self.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
            )
        _, status, usage = os.wait4(self.process.pid, 0)
        self.process.returncode = os.waitstatus_to_exitcode(status)
        self.seconds, self.cpu_seconds = time.monotonic() - self.started, usage.ru_utime + usage.ru_stime
        # An ignored test, or an early exit, is no success. Only the last summary counts: a test may rerun itself.
        counts = re.findall(rb"^test result: .*?(\d+) passed", self.log.read_bytes(), re.MULTILINE)
        self.passed = status == 0 and (self.program == "script" or counts[-1:] == [b"1"])

    def show(self, how: str) -> None:
        print(f"\n=== {how} after {time.monotonic() - self.started:.0f} s: {self.title}")
        lines = self.log.read_text(errors="replace").splitlines()
        if len(lines) > SHOWN + SHOWN // 4:
            lines[SHOWN // 4 : -SHOWN] = [f"... all of it is in {self.log}"]
        print(*lines, sep="\n", flush=True)


def kill_tree(root: int) -> None:
    """Tests have no process groups of their own, so that Ctrl-C and CI's deadline reach their servers."""
    children = defaultdict(list)
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            children[int((process / "stat").read_bytes().rpartition(b")")[2].split()[1])].append(int(process.name))
    left = [root]
    while left:
        left += children[pid := left.pop()]
        with contextlib.suppress(OSError):
            os.kill(pid, signal.SIGKILL)


def idle_seconds() -> float:
    """How long each processor has been idle, on average."""
    rows = {row[0]: row for row in map(str.split, Path("/proc/stat").read_text().splitlines())}
    ticks = sum(int(row[4]) for number in PROCESSORS if (row := rows.get(f"cpu{number}")))
    return ticks / os.sysconf("SC_CLK_TCK") / len(PROCESSORS)


def run(tests: list[Test], limit: float) -> None:
    """Starts them in this order, and kills any that runs for more than `limit` seconds."""
    waiting = list(tests)
    running: dict[Future[None], Test] = {}

    def end(number: int, _frame: FrameType | None) -> None:
        for test in running.values():
            if test.process:
                test.process.terminate()
                test.show("TERMINATED")
        os._exit(128 + number)

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, end)

    def may_start(test: Test) -> bool:
        return sum(other.program == test.program for other in running.values()) < LIMITS.get(test.program, MOST)

    began = reported = sampled = time.monotonic()
    width, idle, failed = LEAST, idle_seconds(), 0
    with ThreadPoolExecutor(MOST) as threads:
        while waiting or running:
            while len(running) < width and (test := next(filter(may_start, waiting), None)):
                waiting.remove(test)
                test.started = time.monotonic()
                running[threads.submit(test.run)] = test
            for future in wait(running, 1, FIRST_COMPLETED).done:
                future.result()
                if not (test := running.pop(future)).passed:
                    failed += 1
                    test.show("TIMED OUT" if test.timed_out else "FAILED")
            now = time.monotonic()
            for test in running.values():
                if test.process and test.process.returncode is None and now - test.started > limit:
                    test.timed_out = True
                    kill_tree(test.process.pid)
            if now - sampled >= 1:
                before, idle = idle, idle_seconds()
                width = len(running) + 1 if idle - before > IDLE * (now - sampled) else width - 1
                width, sampled = max(LEAST, min(width, MOST)), now
            if running and now - reported >= HEARTBEAT:
                reported, oldest = now, next(iter(running.values()))
                counts = f"{len(tests) - len(waiting) - len(running)} of {len(tests)} done, {failed} failed"
                print(f"{now - began:5.0f} s  {counts}; for {now - oldest.started:.0f} s: {oldest.name}", flush=True)
