"""A cluster, a Postfix and up to two gateways on loopback, from `fairpost-gateway demo` with the settings of `init`.

Postfix's `smtp-source` generates the load, and its `smtp-sink` receives it.
"""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import sqlite3
import tempfile
import time
import tomllib
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from postgres import Postgres
from processes import Failure, Process, Report, cpu_seconds, is_healthy, metrics, output, running, say, succeeds, until
from servers import Cluster

SENDER, RECIPIENT = "anna@example.org", "ben@example.net"
SIZE = 50_000
CONNECTIONS = 10
# The gateways use the same ports.
HOSTS = ("127.0.0.1", "127.0.0.2")
# Unlike the demo, `init` configures a recovery key, which makes storing dearer. Any public key will do.
RECOVERY = "age1c0836qd9hv5eg74eedvtdj4rcaltlv406zk5qwej9dd87eeeyy6q6y947c"


def with_init_settings(demo_config: str) -> str:
    """Adds the settings that `init` writes and the demo lacks. A baseline gets the same, so it does the same work."""
    config = demo_config.replace("[submission]\n", "[submission]\ntagged_senders = true\n")
    config = config.replace("[provider]\n", '[provider]\ndays = 7\nreminders = ["3d"]\n')
    return f'recovery = ["{RECOVERY}"]\n{config}\n[evidence]\nkeep_days = 3653\nkeep_references = true\n'


class Site:
    def __init__(self, binaries: pathlib.Path, directory: pathlib.Path) -> None:
        self.binaries, self.directory, self.postfix = binaries, directory, directory / "postfix"
        self.programs: dict[str, list[Process]] = {}
        self.monitors: list[str] = []
        self.files = directory
        self.config = directory / f"gateway/gateway-{HOSTS[0]}.toml"
        self._database: Postgres | pathlib.Path = directory
        self._delivered: Counter[str] = Counter()
        self._log_position = 0
        log = directory.with_suffix(".log")
        with running([binaries / "fairpost-gateway", "demo", "--dir", directory], log, signal.SIGINT) as demo:
            until("the demo", lambda: "Ctrl-C" in log.read_text(), [demo])
        services = (self.postfix / "master.cf").read_text()
        (submission, self._certified), (_, self._ordinary) = re.findall(
            r"(?m)^(127\.0\.0\.1:(\d+) inet.*\n(?: .*\n)*)", services
        )[:2]
        (self.postfix / "master.cf").write_text(f"{services}\n{submission.replace(*HOSTS)}")
        self._queue = pathlib.Path(self.postconf("queue_directory"))

    def postconf(self, name: str) -> str:
        return output(["postconf", "-c", self.postfix, "-h", name])

    def processes(self) -> list[Process]:
        return [process for group in self.programs.values() for process in group]

    @contextlib.contextmanager
    def running(self) -> Iterator["Site"]:
        """Runs the cluster and Postfix."""
        master = [f"{self.postconf('daemon_directory')}/master", "-c", self.postfix, "-s"]
        with (
            running(master, self.directory / "master.log") as postfix,
            Cluster(self.binaries, self.directory / "cluster").running() as servers,
        ):
            self.programs = {"cluster": servers, "postfix": [postfix]}
            yield self

    @contextlib.contextmanager
    def gateways(
        self, database: Postgres | None = None, count: int = 2, configure: Callable[[str], str] = str
    ) -> Iterator[list[Process]]:
        """Runs a new gateway on SQLite, or `count` on `database`. `configure` edits their configuration."""
        text = (self.directory / "gateway/gateway.toml").read_text()
        # The demo's time-stamp service has exited with the demo. A real one runs on another machine.
        text = re.sub(r"(?m)^(timestamp_url|level) = .*\n", "", text)
        text = configure(with_init_settings(text))
        data = pathlib.Path(tempfile.mkdtemp(dir=self.directory))
        self.files, self.monitors, self.programs["gateway"] = data / "files", [], []
        self._database = database or data / HOSTS[0] / "gateway.db"
        shared = f'files = "{self.files}"\n' + (f'database = "{database.url}"\n' if database else "")
        with contextlib.ExitStack() as stack:
            stack.callback(self.programs.pop, "gateway")
            for host in HOSTS[: count if database else 1]:
                own = text.replace(f'listen = "{HOSTS[0]}', f'listen = "{host}')
                config = self.directory / f"gateway/gateway-{host}.toml"
                config.write_text(f'data = "{data / host}"\n{shared}{own}')
                output([self.binaries / "fairpost-gateway", "migrate", "--config", config])
                command = [self.binaries / "fairpost-gateway", "run", "--config", config]
                self.programs["gateway"].append(stack.enter_context(running(command, config.with_suffix(".log"))))
                self.monitors.append(tomllib.loads(own)["metrics_listen"])
                until("the gateway", lambda: is_healthy(self.monitors[-1]), self.processes())
            yield self.programs["gateway"]
            if failures := self.metric("task_failures_total"):
                say(f"warning: the results include {failures:.0f} tasks that failed and were retried")
                for log in self.directory.glob("gateway/gateway-*.log"):
                    for line in re.findall(r".*a queued task failed.*", log.read_text(errors="replace"))[:10]:
                        say(f"  {line}")

    def metric(self, prefix: str) -> float:
        """Sums the gateways' samples whose names begin like this."""
        samples = (sample for address in self.monitors for sample in metrics(address).items())
        return sum(value for name, value in samples if name.startswith(f"fairpost_gateway_{prefix}"))

    @contextlib.contextmanager
    def sink(self, inbox: pathlib.Path | None = None) -> Iterator[None]:
        """Accepts all outgoing mail, and saves it if there is an `inbox`."""
        address = f"{HOSTS[0]}:{self.postconf('default_transport').rpartition(':')[2]}"
        saving = ["-d", "%H%M%S."] if inbox else []
        command = ["smtp-sink", "-u", "nobody", *saving, address, 1000]
        with running(command, self.directory / "sink.log", cwd=inbox) as sink:
            until("smtp-sink", lambda: succeeds(["smtp-source", "-f", SENDER, "-t", SENDER, address]), [sink])
            yield

    @contextlib.contextmanager
    def inbox(self) -> Iterator[pathlib.Path]:
        """Runs a sink, and yields the new directory in which it saves all mail."""
        directory = pathlib.Path(tempfile.mkdtemp(dir=self.directory))
        shutil.chown(directory, "nobody")
        with self.sink(directory):
            yield directory

    def send_ordinary(self, count: int) -> None:
        with self.delivering(to_recipient=count, to_sender=0):
            submit([f"{HOSTS[0]}:{self._ordinary}"], count, SIZE)

    def send(self, count: int, size: int = SIZE) -> None:
        """Sends certified mails, and waits for their invitations and notifications."""
        with self.sealing(count), self.delivering(to_recipient=count, to_sender=count):
            submit([f"{host}:{self._certified}" for host in HOSTS[: len(self.monitors)]], count, size)

    @contextlib.contextmanager
    def sealing(self, count: int) -> Iterator[None]:
        """Fails unless the gateways seal so many PDFs meanwhile."""
        seals = 'seals_total{result="sealed"}'
        before = self.metric(seals)
        yield
        if (sealed := self.metric(seals) - before) < count:
            raise Failure(f"{sealed:.0f} PDFs were sealed instead of {count}")

    @contextlib.contextmanager
    def delivering(self, to_recipient: int, to_sender: int) -> Iterator[None]:
        """Waits afterwards until Postfix has delivered so many more mails, and only polls and reminders remain."""
        wanted = self._deliveries() + Counter({RECIPIENT: to_recipient, SENDER: to_sender})
        yield
        until("all deliveries", lambda: self._deliveries() >= wanted, self.processes())
        until("empty queues", lambda: not self._has_tasks() and self._is_queue_empty(), self.processes(), pause=0.2)

    def _has_tasks(self) -> bool:
        if "gateway" not in self.programs:
            return False
        # Ranges can use the index, whereas NOT LIKE would scan the tasks of all open mails.
        query = """SELECT 1 FROM tasks
            WHERE name < 'follow:' OR (name > 'follow;' AND name < 'remind:') OR name > 'remind;'"""
        return self.has_rows(query)

    def has_rows(self, query: str) -> bool:
        if isinstance(self._database, Postgres):
            return bool(self._database.sql(query))
        with contextlib.closing(sqlite3.connect(self._database)) as connection:
            return bool(connection.execute(query).fetchone())

    def _is_queue_empty(self) -> bool:
        queues = (os.walk(self._queue / name) for name in ("incoming", "active", "deferred"))
        return not any(files for queue in queues for _, _, files in queue)

    def _deliveries(self) -> Counter[str]:
        with open(self.postfix / "postfix.log", "rb") as log:
            log.seek(self._log_position)
            read = log.read()
        whole = read[: read.rfind(b"\n") + 1]
        self._log_position += len(whole)
        text = whole.decode(errors="replace")
        if failed := re.search(r" status=(deferred|bounced).*", text):
            raise Failure(f"Postfix could not deliver a mail:{failed[0]}")
        self._delivered.update(re.findall(r"/smtp\[.* to=<(.*?)>.* status=sent", text))
        return self._delivered

    def counters(self) -> Report:
        """Returns the time, and each program's CPU time, in seconds."""
        return {"seconds": time.monotonic()} | {name: cpu_seconds(group) for name, group in self.programs.items()}


def growth(before: Report, after: Report, count: float) -> Report:
    """Returns what each of `count` operations has added to the counters."""
    return {name: (after[name] - before[name]) / count for name in after}


def submit(addresses: list[str], count: int, size: int) -> None:
    mail = ["-s", CONNECTIONS // len(addresses), "-l", size, "-S", "Notice", "-f", SENDER, "-t", RECIPIENT]
    shares = Counter(addresses[number % len(addresses)] for number in range(count))
    with ThreadPoolExecutor() as pool:
        list(pool.map(output, (["smtp-source", *mail, "-m", share, address] for address, share in shares.items())))
