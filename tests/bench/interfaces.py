"""Times the commands, and the gateway's work on many letters, each beside a floor or a peer.

All sizes derive from a number of letters. A call that the programs lack is left out, so that older ones can be timed.
"""

import base64
import contextlib
import io
import os
import pathlib
import sqlite3
import tempfile
import time
import tomllib
import zipfile
from collections.abc import Callable
from dataclasses import dataclass
from statistics import median

import postgres
import slow_services
from customer import Api, Portal, Table, workbook
from mail_site import RECIPIENT, SENDER, SIZE, Site
from postgres import Postgres
from processes import Command, Failure, Report, output, say, until
from servers import Cluster
from slow_services import SlowServices

# For each letter: the mails in the store, the rows of a workbook, and the verdicts in a cluster.
MAILS, ROWS, VERDICTS = 10, 10, 100
# The runs of a call that takes milliseconds, and of one that takes up to seconds and changes nothing.
QUICK_ROUNDS, ROUNDS = 21, 3
OTHER_CUSTOMER = "example.com"
TEXT = ("Dear tenant, the rent rises. " * 2 + "\n") * (SIZE // 59)

Action = Callable[[], object]


def seconds(action: Action, rounds: int = 1) -> float:
    times = []
    for _ in range(rounds):
        began = time.monotonic()
        action()
        times.append(time.monotonic() - began)
    return median(times)


def command_seconds(*commands: Command, rounds: int = 1) -> float:
    # Earlier writes would slow down this measurement's syncs.
    os.sync()
    return seconds(lambda: [output(command) for command in commands], rounds)


def row(name: str, size: int, unit: str, own: float, peer: str, peer_seconds: float) -> Report:
    say(f"  {name}, {size} {unit}: {own:.3f} s; {peer}: {peer_seconds:.3f} s")
    return {"name": name, "size": size, "unit": unit, "seconds": own, "peer": peer, "peer_seconds": peer_seconds}


def label(row: Report) -> str:
    return f"{row['database']}: {row['name']}" if "database" in row else row["name"]


def measure(binaries: pathlib.Path, directory: pathlib.Path, sizes: list[int]) -> list[Report]:
    cluster = Cluster(binaries, directory / "cluster").create()
    with cluster.running():
        rows = [row for megabytes in sizes for row in large_mail(cluster, megabytes)]
        verdicts = 0
        for letters in sizes:
            # Sixteen clients warm up with 100 exchanges.
            verdicts += cluster.load(16, None, "--exchanges", max(VERDICTS * letters - verdicts - 100, 1))["answered"]
            rows.append(audit(cluster, VERDICTS * letters))
    with (
        slow_services.serving(binaries, directory / "demo") as services,
        Site(binaries, directory / "site").running() as site,
    ):
        for letters in sizes:
            rows += gateway_rows(site, services, None, letters)
            database = Postgres()
            with database.running(directory / f"postgres-{letters}"):
                rows += gateway_rows(site, services, database, letters)
    return rows


def large_mail(cluster: Cluster, megabytes: int) -> list[Report]:
    with tempfile.TemporaryDirectory(dir=cluster.directory) as name, contextlib.chdir(name):
        fairpost = ["env", f"XDG_STATE_HOME={name}", "FAIRPOST_CLUSTER=../cluster.trust", cluster.binaries / "fairpost"]
        for file, address in (("sender.id", SENDER), ("recipient.id", RECIPIENT)):
            output([*fairpost, "identity", "new", address, "--out", file, "--ca", "../ca"])
        pathlib.Path("card").write_text(output([*fairpost, "identity", "card", "recipient.id"]) + "\n")
        header = f"From: {SENDER}\nTo: {RECIPIENT}\nSubject: Notice\nContent-Transfer-Encoding: base64\n\n"
        pathlib.Path("mail").write_bytes(header.encode() + base64.encodebytes(os.urandom(megabytes * 10**6 // 77 * 57)))
        output(["age-keygen", "-o", "age.key"])
        encrypt = command_seconds(["age", "-e", "-a", "-i", "age.key", "-o", "armored", "mail"], rounds=ROUNDS)
        decrypt = command_seconds(["age", "-d", "-i", "age.key", "-o", "decrypted", "armored"], rounds=ROUNDS)
        commands = {
            "seal": (["--identity", "sender.id", "--to", "card", "mail"], "`age -e -a`", encrypt),
            "open": (["--identity", "recipient.id", "seal-0"], "`age -d`", decrypt),
            "proof": (["--identity", "sender.id", "seal-0"], "`age -d`", decrypt),
        }
        rows = []
        for verb, (words, peer, peer_seconds) in commands.items():
            runs = [[*fairpost, verb, "--output", f"{verb}-{number}", *words] for number in range(ROUNDS)]
            own = median(map(command_seconds, runs))
            rows.append(row(f"`fairpost {verb}`", megabytes, "MB", own, peer, peer_seconds))
        return rows


def audit(cluster: Cluster, verdicts: int) -> Report:
    logs = [cluster.directory / f"{member.name}-{verdicts}.evidence" for member in cluster.members()]
    for member, log in zip(cluster.members(), logs, strict=True):
        output(cluster.ctl("evidence", "export", "--node", member.name, "--out", log))
    ctl, trust = cluster.binaries / "fairpostctl", ["--cluster", cluster.directory / "cluster.trust"]
    one = command_seconds([ctl, "evidence", "verify", *trust, logs[0]])
    four = command_seconds([ctl, "audit", *trust, "--evidence", *logs])
    return row("`fairpostctl audit` of four logs", verdicts, "verdicts", four, "verifying one", one)


def gateway_rows(site: Site, services: SlowServices, database: Postgres | None, letters: int) -> list[Report]:
    def configure(text: str) -> str:
        for old, new in {
            'customers = ["': f'customers = ["{OTHER_CUSTOMER}", "',
            "[api]\n": "[api]\nrequests_per_minute = 1_000_000\n",
            "[cards]\n": f'[cards]\ndirectories."example.net" = "{services.url}"\n',
            "[seal]\n": f'[seal]\nlevel = "B-T"\ntimestamp_url = "{services.url}"\n',
        }.items():
            text = text.replace(old, new)
        return text

    name = "PostgreSQL" if database else "SQLite"
    say(f"  a gateway on {name}")
    with site.gateways(database, count=1, configure=configure):
        gateway = Gateway(site, services, database, letters)
        portal = Portal(gateway.url("portal"), site)
        with site.sink():
            rows = gateway.batches_and_certificates(portal) + gateway.mailings(portal) + gateway.received_mails()
            gateway.fill()
            rows += gateway.single_mail()
    return [row | {"database": name} for row in rows + gateway.whole_store()]


@dataclass
class Gateway:
    """One gateway, whose store grows to `MAILS` times `letters` mails."""

    site: Site
    services: SlowServices
    database: Postgres | None
    letters: int

    def __post_init__(self) -> None:
        self.config = tomllib.loads(self.site.config.read_text())
        self.directory = pathlib.Path(self.config["data"]).parent
        self.api = self.new_key(SENDER)
        self.mail_ids: list[str] = []
        self.accepted_ids: list[str] = []

    def url(self, table: str) -> str:
        return f"http://{self.config[table]['listen']}"

    def command(self, *words: object, config: pathlib.Path | None = None) -> Command:
        return [self.site.binaries / "fairpost-gateway", *words, "--config", config or self.site.config]

    def supported(self, command: str, word: str) -> list[str]:
        """Returns the option or subcommand, or nothing if this release lacks it."""
        usage = output([self.site.binaries / "fairpost-gateway", *command.split(), "--help"])
        return [word] if f"  {word}" in usage else []

    def new_key(self, *words: str) -> Api:
        return Api(self.url("api"), output(self.command("api-key", "new", "--name", "bench", *words)))

    def settle(self) -> None:
        """Waits until all letters are sent, and their senders notified."""
        families = " OR ".join(f"name LIKE '{name}:%'" for name in ("row", "deliver", "post", "notify"))
        is_busy = f"SELECT 1 FROM tasks WHERE {families} LIMIT 1"
        until("all letters", lambda: not self.site.has_rows(is_busy), self.site.processes())

    def send_batch(self, name: str, domain: str = "example.net", **options: object) -> None:
        to = [f"{name}{number}@{domain}" for number in range(self.letters)]
        batch = self.api.json("/batches", {"from": SENDER, "to": to, "subject": name, "text": TEXT} | options)
        self.mail_ids += [mail["id"] for mail in batch["mails"]]

    def slow_row(self, name: str, method: str, action: Callable[[str], object]) -> Report:
        """Runs `action` with prompt services, and then with a slow one. It gets a name for what it creates."""
        prompt = seconds(lambda: action("prompt"))
        self.settle()
        with self.services.delaying(method, self.letters):
            slow = seconds(lambda: action("slow"))
        self.settle()
        return row(name, self.letters, "letters", slow, "a prompt service", prompt)

    def batches_and_certificates(self, portal: Portal) -> list[Report]:
        def download(_: str) -> None:
            names = zipfile.ZipFile(io.BytesIO(portal.call("/certificates.zip")[1])).namelist()
            if sum(name.endswith(".pdf") for name in names) != self.letters:
                raise Failure(f"the ZIP file lacks certificates: {names}")

        def export(name: str) -> None:
            output(self.command("export", *content, "--out", self.directory / name, SENDER))

        content = self.supported("export", "--with-content")
        self.send_batch("first")
        self.settle()
        return [
            self.slow_row("certificates (ZIP), slow time stamps", "POST", download),
            self.slow_row("`export`, slow time stamps", "POST", export),
            self.slow_row("batch, slow key directory", "GET", self.send_batch),
        ]

    def mailings(self, portal: Portal) -> list[Report]:
        def tenants(name: str, count: int) -> Table:
            return [[f"{name}.{number}@example.net", "Ida Berg", f"Flat {number}"] for number in range(count)]

        def send(name: str) -> None:
            portal.send(portal.review(name, tenants(name, self.letters)))
            self.settle()

        rows = [self.slow_row("mailing, slow key directory", "GET", send)]
        version = output([self.site.binaries / "fairpost-gateway", "--version"]).split()[1]
        if tuple(map(int, version.split(".")[:2])) >= (0, 9):
            table = tenants("tenant", ROWS * self.letters)
            file = workbook(table)
            pasted = seconds(lambda: portal.review("Rent", table), ROUNDS)
            loaded = seconds(lambda: portal.review("Rent", table, file), ROUNDS)
            rows.append(row("review of a workbook", len(table), "rows", loaded, "pasting them", pasted))
        return rows

    def received_mails(self) -> list[Report]:
        position = 0

        def send() -> None:
            self.send_batch("clerk", OTHER_CUSTOMER)
            self.settle()

        def poll() -> bool:
            """Does what the manual's example does, and returns whether all mails are filed."""
            nonlocal position
            page = api.json(f"/received?after={position}")
            for mail in page["mails"]:
                if mail["stage"] == "open":
                    api.call(f"/received/{mail['id']}/accept", b"")
                elif mail["decided"] and mail["id"] not in self.accepted_ids:
                    api.call(f"/received/{mail['id']}/letter")
                    api.call(f"/received/{mail['id']}/certificate")
                    self.accepted_ids.append(mail["id"])
            position = page["next"]
            return len(self.accepted_ids) == self.letters

        sending = seconds(send)
        if not (option := self.supported("api-key new", "--receive")):
            return []
        api = self.new_key(*option, OTHER_CUSTOMER)
        receiving = seconds(lambda: until("the received mails", poll, self.site.processes(), pause=0.01))
        name = "accepting by API, with letter and certificate"
        return [row(name, self.letters, "letters", receiving, "sending them", sending)]

    def fill(self) -> None:
        # The mailings have sent twice as many as a batch.
        while len(self.mail_ids) < (MAILS - 2) * self.letters:
            self.send_batch(f"fill{len(self.mail_ids)}.", notify=False)
        self.settle()

    def store_row(self, name: str, own: float, peer: str, peer_seconds: float) -> Report:
        return row(name, MAILS * self.letters, "mails", own, peer, peer_seconds)

    def single_mail(self) -> list[Report]:
        mail = self.mail_ids[0]
        events = seconds(lambda: self.api.call(f"/events?mail={mail}"), QUICK_ROUNDS)
        read = seconds(lambda: self.api.call(f"/mails/{mail}"), QUICK_ROUNDS)
        rows = [self.store_row("one mail's events", events, "reading that mail", read)]
        if self.supported("mail", "erase"):
            accepted = self.accepted_ids[0]
            show = command_seconds(self.command("mail", "show", accepted))
            party = [SENDER] if self.supported("export", "[MAIL]") else []
            export = command_seconds(
                self.command("export", "--with-content", "--out", self.directory / "one", *party, accepted)
            )
            hold = command_seconds(self.command("mail", "hold", mail))
            output(self.command("mail", "hold", "--lift", mail))
            erase = command_seconds(self.command("mail", "erase", "--yes", accepted))
            times = {"`export` of one mail": export, "`mail hold`": hold, "`mail erase`": erase}
            rows += [self.store_row(name, own, "`mail show`", show) for name, own in times.items()]
        return rows

    def whole_store(self) -> list[Report]:
        """Needs a stopped gateway. Erases its mails."""
        files, dump = self.site.files, self.directory / "dump"
        backup, saved, restored = (self.directory / name for name in ("backup", "saved", "restored"))
        text = self.site.config.read_text().replace(str(self.directory), str(self.directory / "restore"))
        if self.database:
            url = f"{self.database.url}_"
            for name in ("restore", "floor"):
                self.database.sql(f"CREATE DATABASE postgres_{name} OWNER gateway")
            text = text.replace(self.database.url, f"{url}restore")
            tools = "`pg_dump`", "`pg_restore`"
            dumping = [postgres.programs() / "pg_dump", "-Fc", "-Z0", "-t", "public.*", "-f", dump, self.database.url]
            saving = command_seconds(dumping)
            loading = command_seconds([postgres.programs() / "pg_restore", "-1", "-d", f"{url}floor", dump])
        else:
            tools = "SQLite's backup", "SQLite's backup"
            saving = loading = seconds(lambda: copy_sqlite(pathlib.Path(self.config["data"], "gateway.db"), dump))
        empty = self.site.config.with_name("restore.toml")
        empty.write_text(text)
        erase = ["customer", "remove", "--force", *self.supported("customer remove", "--yes"), SENDER]
        steps: list[tuple[str, Command, str, float, list[Command]]] = [
            ("`backup`", self.command("backup", "--out", backup), f"{tools[0]}, `cp`", saving, copy(files, saved)),
            (
                "`restore`",
                self.command("restore", backup, config=empty),
                f"{tools[1]}, `cp`",
                loading,
                copy(saved, restored),
            ),
            (
                "`files`",
                self.command("files"),
                "`sha256sum`",
                0,
                [["find", files, "-type", "f", "-exec", "sha256sum", "{}", "+"]],
            ),
            ("`customer remove`", self.command(*erase), "`rm`", 0, [["rm", "-r", saved], ["sync", "-f", files]]),
        ]
        return [
            self.store_row(name, command_seconds(command), peer, database_seconds + command_seconds(*floor))
            for name, command, peer, database_seconds, floor in steps
        ]


def copy(source: pathlib.Path, target: pathlib.Path) -> list[Command]:
    return [["cp", "-r", source, target], ["sync", "-f", target]]


def copy_sqlite(source: pathlib.Path, target: pathlib.Path) -> None:
    with contextlib.closing(sqlite3.connect(source)) as old, contextlib.closing(sqlite3.connect(target)) as new:
        old.backup(new)
