"""Benchmarks the mail gateway against Postfix alone, and prints that section of docs/reference/performance.md for
tools/bench.

    sudo python3 tools/bench_gateway.py

Requires the release build (`cargo build --release --workspace --bins`), Postfix (`tools/setup test`), and root to start
Postfix. `fairpost-gateway demo` sets up a cluster, a Postfix and a gateway, which are then started separately.
Postfix's `smtp-source` generates the load and its `smtp-sink` receives it. Everything listens on loopback, and stops
with this program.
"""

import argparse
import contextlib
import email
import email.policy
import http.client
import os
import pathlib
import pwd
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from dataclasses import dataclass

ROOT = pathlib.Path(__file__).resolve().parent.parent
HEADING = "## Mail gateway\n"
PATIENCE = 600
SENDER, RECIPIENT = "anna@example.org", "ben@example.net"
SIZE = 50_000
# The largest size is the submission port's limit, less some room for the header.
SIZES = (10_000, 1_000_000, 17_900_000)
# How many times as many mails as in a turn go out in the long run.
LONG = 5


def say(text: str) -> None:
    print(f"bench: {text}", file=sys.stderr, flush=True)


def until(what: str, ready: Callable[[], bool], patience: float = PATIENCE) -> None:
    """Polls until `ready` returns true, and exits after `patience` seconds."""
    end = time.monotonic() + patience
    while not ready():
        if time.monotonic() > end:
            sys.exit(f"bench: {what}: not within {patience:.0f} s")
        time.sleep(0.02)


def output(*command: object) -> str:
    words = [str(word) for word in command]
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout.strip()


class Site:
    """A cluster, a Postfix and a gateway in one directory, as the demo sets them up."""

    def __init__(self, binaries: pathlib.Path, folder: pathlib.Path) -> None:
        self.binaries, self.folder = binaries, folder
        self.started: dict[int, str] = {}
        self.metrics = ""
        command = [str(binaries / "fairpost-gateway"), "demo", "--dir", str(folder)]
        demo = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        if not any("Ctrl-C" in line for line in demo.stdout or []):
            sys.exit("bench: the demo, which makes the site, did not start")
        demo.send_signal(signal.SIGINT)
        demo.wait()
        services = (folder / "postfix/master.cf").read_text()
        self.certified, self.alone = re.findall(r"^127\.0\.0\.1:(\d+) inet", services, re.MULTILINE)[:2]
        (self.mailboxes,) = re.findall(
            r"^default_transport = smtp:\[127\.0\.0\.1\]:(\d+)", (folder / "postfix/main.cf").read_text(), re.MULTILINE
        )
        self.queue = pathlib.Path(output("postconf", "-c", folder / "postfix", "-h", "queue_directory"))
        self.delivered = Delivered(folder / "postfix/postfix.log")

    @contextlib.contextmanager
    def running(self, *command: object, folder: pathlib.Path | None = None) -> Iterator[subprocess.Popen[bytes]]:
        """Runs a program, and terminates it when the context exits."""
        with open(self.folder / "bench.log", "a") as log:
            words = [str(word) for word in command]
            process = subprocess.Popen(words, cwd=folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.started[process.pid] = pathlib.Path(words[0]).name
        try:
            yield process
        finally:
            del self.started[process.pid]
            process.terminate()
            process.wait()

    @contextlib.contextmanager
    def servers(self) -> Iterator[None]:
        """Runs the cluster and Postfix."""
        with contextlib.ExitStack() as stack:
            for name in ("n1", "n2", "n3", "n4"):
                member = self.folder / "cluster" / name / "fairpostd.toml"
                stack.enter_context(self.running(self.binaries / "fairpostd", "run", "--config", member))
            output(self.binaries / "fairpostctl", "health", "--dir", self.folder / "cluster", "--wait", 90)
            postfix = self.folder / "postfix"
            programs = output("postconf", "-c", postfix, "-h", "daemon_directory")
            stack.enter_context(self.running(f"{programs}/master", "-c", postfix, "-s"))
            yield

    @contextlib.contextmanager
    def gateway(self, has_evidence: bool = True) -> Iterator[subprocess.Popen[bytes]]:
        """Runs the gateway and waits until it is ready. `has_evidence` enables proofs of posting and the PDF seal."""
        text = (self.folder / "gateway/gateway.toml").read_text()
        # The demo's time-stamp authority has exited with the demo. A real one runs on another machine.
        text = re.sub(r"^(timestamp_url|level) = .*\n", "", text, flags=re.MULTILINE)
        if not has_evidence:
            text = text[: text.index("[seal]")] + "[evidence]\nposting = false\n"
        configuration = self.folder / "gateway/bench.toml"
        configuration.write_text(text)
        (self.metrics,) = re.findall(r'^metrics_listen = "(.*)"', configuration.read_text(), re.MULTILINE)
        with self.running(self.binaries / "fairpost-gateway", "run", "--config", configuration) as process:
            until("the gateway", lambda: process.poll() is not None or is_up(self.metrics))
            if process.returncode is not None:
                sys.exit(f"bench: the gateway has exited:\n{(self.folder / 'bench.log').read_text()[-1000:]}")
            yield process

    def polls(self) -> int:
        """Returns how often the running gateway has polled the cluster for a verdict."""
        with contextlib.closing(http.client.HTTPConnection(self.metrics, timeout=PATIENCE)) as connection:
            connection.request("GET", "/metrics")
            text = connection.getresponse().read().decode()
        return sum(map(int, re.findall(r'task_seconds_count\{task="follow"} (\d+)', text)))

    def sink(self, *options: str, folder: pathlib.Path | None = None) -> AbstractContextManager[object]:
        """Runs `smtp-sink`, which accepts all outgoing mail."""
        return self.running("smtp-sink", "-u", "nobody", *options, f"127.0.0.1:{self.mailboxes}", "1000", folder=folder)

    def send(self, port: str, count: int, size: int) -> tuple[float, float]:
        """Submits mails over ten connections.

        Returns the seconds until the last one is delivered, and until all senders are notified and nothing is queued.
        """
        counts, began = self.delivered.counts(), time.monotonic()
        mails = ["-s", "10", "-m", str(count), "-l", str(size), "-S", "Notice", "-f", SENDER, "-t", RECIPIENT]
        subprocess.run(["smtp-source", *mails, f"127.0.0.1:{port}"], check=True)
        until("all mails", lambda: self.delivered.counts()[RECIPIENT] >= counts[RECIPIENT] + count)
        delivered = time.monotonic() - began
        if port == self.certified:
            until("all notices", lambda: self.delivered.counts()[SENDER] >= counts[SENDER] + count)
        # Delivery reports for the gateway may be left.
        until("an empty queue", self.is_queue_empty)
        return delivered, time.monotonic() - began

    def is_queue_empty(self) -> bool:
        queues = (os.walk(self.queue / name) for name in ("incoming", "active", "deferred"))
        return not any(files for queue in queues for _, _, files in queue)

    def used(self) -> Counter[str]:
        """Returns the CPU time in milliseconds that Postfix, the gateway and the cluster have used so far."""
        used: Counter[str] = Counter()
        for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError):
                fields = stat.read_text().rpartition(")")[2].split()
                own, parent = int(stat.parent.name), int(fields[1])
                # A process's counters include those of its exited children.
                ticks = sum(map(int, fields[11:15]))
                name = self.started.get(own) or self.started.get(parent) or ""
                used[name] += 1000 * ticks // os.sysconf("SC_CLK_TCK")
        return used


class Delivered:
    """Counts the deliveries in Postfix's log."""

    def __init__(self, log: pathlib.Path) -> None:
        self.log, self.place = log, 0
        self.found: Counter[str] = Counter()

    def counts(self) -> Counter[str]:
        """Returns the number of mails delivered to each recipient."""
        with open(self.log, "rb") as log:
            log.seek(self.place)
            text = log.read()
        whole = text[: text.rfind(b"\n") + 1]
        self.place += len(whole)
        self.found.update(re.findall(r"/smtp\[.* to=<(.*?)>.* status=sent", whole.decode(errors="replace")))
        return self.found.copy()


def is_up(address: str) -> bool:
    try:
        connection = http.client.HTTPConnection(address, timeout=5)
        connection.request("GET", "/healthz")
        return connection.getresponse().status == 200
    except OSError:
        return False


@dataclass
class Turn:
    """One measurement of Postfix alone, or with the gateway."""

    # Mails per minute, measured until delivery.
    delivered: float
    # The same, measured until the senders are notified as well.
    told: float
    # Each program's CPU time per mail, in milliseconds.
    used: dict[str, float]


@dataclass
class Turns:
    """The measurements of all rounds."""

    alone: list[Turn]
    # Without proofs of posting and seals.
    plain: list[Turn]
    certified: list[Turn]


def turn(site: Site, port: str, count: int) -> Turn:
    before = site.used()
    delivered, told = site.send(port, count, SIZE)
    used = {program: time / count for program, time in (site.used() - before).items()}
    return Turn(60 * count / delivered, 60 * count / told, used)


def throughput(site: Site, rounds: int, count: int) -> Turns:
    """Measures Postfix alone, and the gateway without and with proofs of posting and seals, in alternating runs."""
    turns = Turns([], [], [])
    with site.sink():
        for _ in range(rounds):
            for has_evidence, found in ((False, turns.plain), (True, turns.certified)):
                with site.gateway(has_evidence):
                    # Warm-up: the first mails create identities, connections and Postfix's processes.
                    site.send(site.certified, 20, SIZE)
                    found.append(turn(site, site.certified, count))
            turns.alone.append(turn(site, site.alone, count))
            alone, plain, certified = (found[-1].told for found in (turns.alone, turns.plain, turns.certified))
            say(f"{alone:.0f} mails a minute alone, {plain:.0f} certified, {certified:.0f} with posting and sealing")
    return turns


@dataclass
class Endurance:
    """One long run with proofs of posting and seals, and the polls for its mails afterwards."""

    mails: int
    per_minute: float
    # CPU time per poll in milliseconds, in the gateway and in the cluster. It includes their idle work.
    poll: tuple[float, float]


def endurance(site: Site, count: int) -> Endurance:
    with site.sink(), site.gateway():
        rate = turn(site, site.certified, count).told
        first, before = site.polls(), site.used()
        time.sleep(60)
        polls, used = site.polls() - first, site.used() - before
    if not polls:
        sys.exit("bench: the gateway has reported no poll in a minute, so the cost of one is unknown")
    say(f"{rate:.0f} mails a minute in a run of {count}, then {polls} polls in a minute")
    return Endurance(count, rate, (used["fairpost-gateway"] / polls, used["fairpostd"] / polls))


def memory(site: Site, size: int) -> int:
    """Returns the peak memory in bytes of a freshly started gateway, for mails of this size."""
    with site.sink(), site.gateway() as process:
        site.send(site.certified, 20, size)
        status = pathlib.Path(f"/proc/{process.pid}/status").read_text()
        (peak,) = re.findall(r"^VmHWM:\s+(\d+) kB", status, re.MULTILINE)
        say(f"{int(peak) >> 10} MiB with mails of {size} bytes")
        return int(peak) << 10


@dataclass
class Answers:
    """The latency from accepting a mail to reading it, for recipients who accept concurrently."""

    people: int
    milliseconds: list[float]
    # CPU time of the gateway and the cluster per acceptance, in milliseconds.
    used: float

    def part(self, share: int) -> float:
        """Returns this percentile of the latency."""
        return sorted(self.milliseconds)[len(self.milliseconds) * share // 100]


def acceptance(site: Site, rounds: int, people: int) -> Answers:
    with tempfile.TemporaryDirectory(dir=site.folder) as folder:
        os.chown(folder, pwd.getpwnam("nobody").pw_uid, -1)
        inbox = Inbox(pathlib.Path(folder))
        answers = Answers(people, [], 0)
        with site.sink("-d", "%H%M%S.", folder=inbox.folder), site.gateway(), ThreadPoolExecutor(people) as pool:
            for _ in range(rounds):
                site.send(site.certified, people, SIZE)
                readers = [Reader(address) for address in inbox.find(LINK, people)]
                list(pool.map(Reader.ask, readers))
                codes = {link: code for code, link in inbox.find(CODE, people)}
                before = site.used()
                answers.milliseconds += pool.map(Reader.accept, readers, [codes[reader.link] for reader in readers])
                used = site.used() - before
                answers.used += (used["fairpost-gateway"] + used["fairpostd"]) / people / rounds
        return answers


LINK = r"view it on this page:\n+http://([\d.:]+)(/m/[0-9a-f]{32})\n"
CODE = r"Your code: (\d{6})\n[^\0]*?http://[\d.:]+(/m/[0-9a-f]{32})\n"


def text_of(path: pathlib.Path) -> str:
    """A mail's plain text; empty while the file is incomplete."""
    body = email.message_from_bytes(path.read_bytes(), policy=email.policy.default).get_body(("plain",))
    return str(body.get_content()).replace("\r\n", "\n") if body else ""


class Inbox:
    """The mails that `smtp-sink` has saved, one per file."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.seen: set[tuple[str, str]] = set()
        self.returned: set[tuple[str, str]] = set()

    def find(self, pattern: str, count: int) -> list[tuple[str, str]]:
        """Waits until `count` new mails match the pattern, and returns the matched groups."""
        found: set[tuple[str, str]] = set()

        def look() -> bool:
            for name in os.listdir(self.folder):
                if (pattern, name) not in self.seen and (match := re.search(pattern, text_of(self.folder / name))):
                    self.seen.add((pattern, name))
                    # A notice of acceptance repeats its invitation's link.
                    found.update({(match[1], match[2])} - self.returned)
            return len(found) >= count

        until(f"{count} mails with {pattern}", look)
        self.returned |= found
        return list(found)


class Reader:
    """A recipient's browser."""

    def __init__(self, address: tuple[str, str]) -> None:
        host, self.link = address
        self.connection = http.client.HTTPConnection(host)

    def ask(self) -> None:
        """Requests a one-time code."""
        self.call("POST", "/code", "")

    def accept(self, code: str) -> float:
        """Accepts the mail. Returns the milliseconds until it can be read."""
        began = time.monotonic()
        cookie = self.call("POST", "/accept", f"code={code}").split(";")[0]
        self.call("GET", "/mail", cookie=cookie)
        return 1000 * (time.monotonic() - began)

    def call(self, method: str, page: str, form: str | None = None, cookie: str = "") -> str:
        headers = {"Content-Type": "application/x-www-form-urlencoded", "Cookie": cookie}
        self.connection.request(method, self.link + page, form, headers)
        answer = self.connection.getresponse()
        answer.read()
        if answer.status != (303 if method == "POST" else 200):
            sys.exit(f"bench: {method} {page} was answered with {answer.status}")
        return answer.headers.get("Set-Cookie", "")


def section(turns: Turns, long: Endurance, answers: Answers, peaks: dict[int, int]) -> str:
    """Renders the gateway's section of docs/reference/performance.md."""
    alone, plain, certified = turns.alone, turns.plain, turns.certified
    median = statistics.median

    def row(name: str, rates: list[float], of: list[Turn]) -> str:
        ratio = median(rate / turn.delivered for rate, turn in zip(rates, alone, strict=True))
        used = (median(turn.used.get(program, 0) for turn in of) for program in ("master", "fairpost-gateway"))
        return f"| {name} | {median(rates):,.0f} | {ratio:.2f} | {' | '.join(f'{time:.1f}' for time in used)} |"

    work = median(turn.used["master"] for turn in certified) / median(turn.used["master"] for turn in alone)
    rows = [
        row("Postfix alone", [turn.delivered for turn in alone], alone),
        row("certified", [turn.told for turn in certified], certified),
    ]

    def cost(name: str, rate: Callable[[Turn], float]) -> str:
        ratio = median(rate(both) / rate(neither) for both, neither in zip(certified, plain, strict=True))
        return f"| {name} | {median(map(rate, plain)):,.0f} | {median(map(rate, certified)):,.0f} | {ratio:.2f} |"

    def cpu(program: str) -> str:
        before, after = (median(turn.used.get(program, 0) for turn in of) for of in (plain, certified))
        return f"from {before:.1f} to {after:.1f} ms"

    memory = [f"| {size / 1e6:g} MB | {peak / 1e6:.0f} MB |" for size, peak in peaks.items()]
    return f"""{HEADING}
Postfix, gateway, a cluster of four and the clients share {len(os.sched_getaffinity(0))} cores. Postfix alone and Postfix with the gateway had {len(alone)} alternating runs each, and the table shows the medians. A run ends when all queues are empty: each recipient has the invitation, and each sender the notification.

| mails of {SIZE // 1000} kB | a minute | of Postfix alone | Postfix's CPU (ms) | the gateway's |
| --- | --: | --: | --: | --: |
{chr(10).join(rows)}

A certified mail passes through Postfix's queue twice, before and after encryption. Its delivery report and the notification to its sender pass once each. Postfix itself uses {work:.1f} times as much CPU time for a certified mail as for an ordinary one. If Postfix is CPU-bound, even an infinitely fast gateway could therefore deliver certified mail at only {1 / work:.2f} times the rate of ordinary mail.

In the table above, each sender gets a proof of posting as a signed (sealed) PDF, with the signing key in a file and no time-stamp service. The next table repeats the run without proofs of posting and PDF signatures:

| mails a minute | without posting and sealing | with them | ratio |
| --- | --: | --: | --: |
{cost("certified", lambda turn: turn.told)}

Proofs of posting and PDF signatures raise the CPU time per mail {cpu("fairpost-gateway")} in the gateway, and {cpu("fairpostd")} in the cluster.

These runs have {long.mails // LONG:,} mails each. One run of {long.mails:,} mails with posting and sealing took {long.mails / long.per_minute:.1f} minutes and **sustained {long.per_minute:,.0f} mails a minute**. Until a mail is answered, the gateway also polls the cluster for its verdict, and most polls come after such a run has ended. A poll costs at most {long.poll[0]:.1f} ms of CPU time in the gateway and {long.poll[1]:.1f} ms in the cluster. A mail that stays unanswered for three days is polled fewer than 25 times if it waits on this gateway's pickup page, and otherwise fewer than 150 times.

When {answers.people} recipients click "accept" at the same time, they can read their mails after {answers.part(50):.0f} ms (median) and {answers.part(95):.0f} ms (p95). The gateway and the cluster together use {answers.used:.0f} ms of CPU time for each accepted mail.

| certified mails of | the gateway's peak memory |
| --- | --: |
{chr(10).join(memory)}

The gateway embeds an accepted mail in its PDF delivery certificate, and uses at most 256 MB of memory for all the PDFs that it is generating at a time.
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binaries", type=pathlib.Path, default=ROOT / "target/release", help="where the programs are")
    parser.add_argument("--mails", type=int, default=1000, help=f"mails in a turn ({LONG} times that in the long run)")
    parser.add_argument("--rounds", type=int, default=5, help="how often each has its turn")
    parser.add_argument("--people", type=int, default=16, help="how many accept at once")
    arguments = parser.parse_args()
    binaries = arguments.binaries.absolute()
    with tempfile.TemporaryDirectory(prefix="bench-gateway-") as folder:
        # Postfix's processes run as another user.
        os.chmod(folder, 0o755)
        site = Site(binaries, pathlib.Path(folder) / "site")
        with site.servers():
            answers = acceptance(site, arguments.rounds, arguments.people)
            turns = throughput(site, arguments.rounds, arguments.mails)
            long = endurance(site, LONG * arguments.mails)
            peaks = {size: memory(site, size) for size in SIZES}
    print(section(turns, long, answers, peaks), end="")


if __name__ == "__main__":
    main()
