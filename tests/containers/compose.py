"""Tests the trial setup in ops/compose, as docker-compose resolves the file.

Fairpost's services run from the image with the file's commands, mounts and environment. Mailpit and Prometheus run as
this machine's programs with the file's settings. The test reaches all of them only through the published ports.
"""

import graphlib
import json
import shutil
from pathlib import Path

import mail
import yaml
from network import OUTSIDE, forward, new_host
from runtime import Container
from support import ROOT, eventually, request, run, spawn, stop

MAILPIT, API, PROMETHEUS = "http://127.0.0.1:8025", "http://127.0.0.1:10082", "http://127.0.0.1:9090"
# A key outside these could change a container in a way that this test does not reproduce.
APPLIED = {"command", "environment", "volumes", "tmpfs", "depends_on", "image", "read_only", "network_mode"}
APPLIED |= {"cap_drop", "security_opt", "build", "pull_policy", "restart", "stop_grace_period"}


class Trial:
    def __init__(self, runtime, directory):
        self.runtime, self.directory, self.host = runtime, directory, new_host()
        resolved = run("docker-compose", "--file", ROOT / "ops/compose/compose.yaml", "config", "--format", "json")
        assert not resolved.stderr, resolved.stderr
        self.services = json.loads(resolved.stdout)["services"]
        for name, service in self.services.items():
            assert name == "mailbox" or service["network_mode"] == "service:mailbox", name
            assert all(Path(source).exists() for source in self.binds(name).values()), name
        for port in self.services["mailbox"]["ports"]:
            assert port["host_ip"] == "127.0.0.1", port
            forward((port["host_ip"], int(port["published"])), (self.host.ipv4, port["target"]))

    def binds(self, name):
        volumes = self.services[name]["volumes"]
        return {volume["target"]: volume["source"] for volume in volumes if volume["type"] == "bind"}

    def container(self, name):
        service = self.services[name]
        assert {key for key, value in service.items() if value is not None} <= APPLIED, name
        assert (service["image"], service["read_only"], service["cap_drop"]) == (self.runtime.name, True, ["ALL"])
        mounts = [
            ((Path if volume["type"] == "bind" else str)(volume["source"]), volume["target"], "read_only" in volume)
            for volume in service["volumes"]
        ]
        return Container(self.host, mounts, service["tmpfs"], service.get("environment", {}))

    def execute(self, name, line):
        return self.runtime.run(self.container(name), *line.split()).stdout

    def up(self):
        """Returns the processes that keep running."""
        started = {}
        order = graphlib.TopologicalSorter({name: s.get("depends_on", {}) for name, s in self.services.items()})
        for name in order.static_order():
            service, log = self.services[name], self.directory / f"{name}.log"
            for other, dependency in service.get("depends_on", {}).items():
                if dependency["condition"] == "service_completed_successfully":
                    assert started[other].wait() == 0, f"{other} failed"
            if name == "mailbox":
                started[name] = spawn(self.mailpit(service), log)
            elif name not in ("prometheus", "grafana"):
                started[name] = self.runtime.start(self.container(name), service["command"], log)
        return [process for name, process in started.items() if "restart" in self.services[name]]

    def mailpit(self, service):
        [volume] = service["volumes"]
        assert Path(service["environment"]["MP_DATABASE"]).parent == Path(volume["target"])
        variables = service["environment"] | {"MP_DATABASE": self.directory / "mailpit.db"}
        return [*self.host.enter, "env", *(f"{name}={value}" for name, value in variables.items()), "mailpit"]

    def start_prometheus(self):
        for target, source in self.binds("prometheus").items():
            shutil.copy(source, self.directory / Path(target).relative_to("/etc/prometheus"))
        config = self.directory / "prometheus.yml"
        run("promtool", "check", "config", config)
        command = ["prometheus", f"--config.file={config}", f"--storage.tsdb.path={self.directory / 'tsdb'}"]
        return spawn([*self.host.enter, *command], self.directory / "prometheus.log")


def check(runtime, directory):
    trial = Trial(runtime, directory)
    prometheus = trial.start_prometheus()
    running = trial.up()
    trust = (runtime.volume("cluster") / "cluster.trust").read_bytes()
    key = trial.execute("gateway", f"fairpost-gateway api-key new --name trial {mail.ANNA}").strip()
    wait_for_gateway()
    letter = json.dumps({"from": mail.ANNA, "to": mail.BEN, "subject": "Notice", "text": mail.SECRET})
    sent = request(f"{API}/v1/mails", letter, {"Authorization": f"Bearer {key}", "Content-Type": "application/json"})
    assert sent.status in (201, 202), sent
    link = mail.invitation(MAILPIT)

    # The mail, the gateway's key and the cluster all have to survive a second `up`.
    stop(*running)
    running = trial.up()
    wait_for_gateway()
    assert mail.invitation(MAILPIT) == link
    certificate = mail.accept(MAILPIT, link)
    assert "4 of 4" in trial.execute("n1", "fairpostctl health --wait 120")

    # On the host, the trust file leads to the published ports.
    desk = mail.Desk(runtime, directory / "desk", OUTSIDE)
    run("cp", "-a", runtime.volume("cluster") / "ca", desk.directory)
    desk.write("cluster.trust", trust)
    desk.write("certificate.pdf", certificate)
    desk.verify("certificate.pdf")
    mail.exchange(desk)

    check_monitoring(trial)
    stop(prometheus, *running)


def wait_for_gateway():
    eventually("the gateway", lambda: request(f"{API}/v1/openapi.json").status == 200)


def check_monitoring(trial):
    def answering():
        targets = json.loads(request(f"{PROMETHEUS}/api/v1/targets").body)["data"]["activeTargets"]
        return sorted(target["labels"]["instance"] for target in targets if target["health"] == "up")

    eventually("Prometheus' targets", lambda: answering() == ["g1", "n1", "n2", "n3", "n4"])
    groups = json.loads(request(f"{PROMETHEUS}/api/v1/rules").body)["data"]["groups"]
    # The trial has no nightly backup to watch.
    shipped = {path.name for path in ROOT.glob("ops/alerts/*.yml")} - {"backup.rules.yml"}
    assert {Path(group["file"]).name for group in groups} == shipped

    binds = trial.binds("grafana")

    def provisioned(kind, key):
        [file] = Path(binds[f"/etc/grafana/provisioning/{kind}"]).iterdir()
        [entry] = yaml.safe_load(file.read_text())[key]
        return entry

    run(
        *trial.host.enter,
        "curl",
        "--noproxy",
        "*",
        "-fsS",
        f"{provisioned('datasources', 'datasources')['url']}/-/ready",
    )
    dashboards = provisioned("dashboards", "providers")["options"]["path"]
    home = Path(trial.services["grafana"]["environment"]["GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"])
    assert (Path(binds[dashboards]) / home.relative_to(dashboards)).is_file()
