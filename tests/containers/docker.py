"""Follows docs/operating/containers.md and the header of compose.yaml on a real Docker engine."""

import contextlib
import json
import os
import re
import shutil
import signal
import sys
from pathlib import Path

import image
import mail
import stand_ins
import yaml
from manual import Page
from support import DESK, ENGINES, ROOT, STATE, TOOLS, eventually, request, run, say, shell, spawn

MAILPIT, API, PROMETHEUS = "http://127.0.0.1:8025", "http://127.0.0.1:10082", "http://127.0.0.1:9090"
CLONE = STATE / "clone"


def compose(arguments):
    return shell(f"cd {CLONE}/ops/compose; docker compose {arguments}")


def check():
    run(ENGINES / "start-docker")
    programs = image.check()
    say("the image archive works")
    grafana = stand_ins.idle("docker.io/grafana/grafana:12.1.0", "472")
    for archive in [stand_ins.builder(programs), stand_ins.mailpit(), stand_ins.prometheus(), grafana]:
        run("docker", "load", "--input", archive)
    host, port = stand_ins.MIRROR.split(":")
    spawn("mirror", sys.executable, "-m", "http.server", "--bind", host, "--directory", TOOLS / "mirror", port)
    shutil.copytree(ROOT, CLONE, symlinks=True, ignore=shutil.ignore_patterns(".git", "target", "node_modules"))

    page = Page("containers.md")
    with contextlib.chdir(CLONE):
        page.run("docker compose up")
        link = mail.invitation(MAILPIT)
        say("the trial is built, and has sent a mail")
        assert "Usage: fairpostctl" in page.run("docker build")
        # The mail, the gateway's key and the cluster all have to survive the header's `down`.
        shell("\n".join(re.findall(r"(?m)^#   (.*docker compose .*)", Path("ops/compose/compose.yaml").read_text())))
    page.assert_all_used()
    shutil.copy(CLONE / "ops/compose/cluster.trust", DESK)
    up()
    mail.accept(MAILPIT, link)
    check_confinement()
    check_monitoring()

    restart_engine()
    up()
    # On the host, the trust file leads to the published ports.
    compose(f"cp n1:/var/lib/fairpost/ca {DESK}")
    mail.exchange("sealed")


def up():
    compose("up -d")
    assert "4 of 4" in compose("exec -T n1 fairpostctl health --wait 120")
    eventually("the gateway", lambda: request(f"{API}/v1/openapi.json").status == 200)


def restart_engine():
    engine = int(Path("/run/docker.pid").read_text())
    os.kill(engine, signal.SIGTERM)
    eventually("the engine's end", lambda: not Path(f"/proc/{engine}").exists())
    run(ENGINES / "start-docker")


def containers():
    found = json.loads(run("docker", "inspect", *compose("ps --all --quiet").split()).stdout)
    return {it["Config"]["Labels"]["com.docker.compose.service"]: it for it in found}


def check_confinement():
    for name, container in containers().items():
        settings = container["HostConfig"]
        assert settings["CapDrop"] == ["ALL"], name
        assert settings["ReadonlyRootfs"] or container["Config"]["Image"] != image.NAME, name
        assert all(it["HostIp"] == "127.0.0.1" for port in settings["PortBindings"].values() for it in port), name


def check_monitoring():
    def answering():
        targets = json.loads(request(f"{PROMETHEUS}/api/v1/targets").body)["data"]["activeTargets"]
        return sorted(target["labels"]["instance"] for target in targets if target["health"] == "up")

    eventually("Prometheus' targets", lambda: answering() == ["g1", "n1", "n2", "n3", "n4"])
    groups = json.loads(request(f"{PROMETHEUS}/api/v1/rules").body)["data"]["groups"]
    # The trial has no nightly backup to watch.
    shipped = {path.name for path in ROOT.glob("ops/alerts/*.yml")} - {"backup.rules.yml"}
    assert {Path(group["file"]).name for group in groups} == shipped

    # Grafana's stand-in only idles, so this follows its settings from inside its container.
    grafana = containers()["grafana"]
    pid = grafana["State"]["Pid"]

    def provisioned(kind, key):
        [file] = Path(f"/proc/{pid}/root/etc/grafana/provisioning/{kind}").iterdir()
        [entry] = yaml.safe_load(file.read_text())[key]
        return entry

    shell(f"nsenter --target {pid} --net curl -fsS {provisioned('datasources', 'datasources')['url']}/-/ready")
    home = dict(it.split("=", 1) for it in grafana["Config"]["Env"])["GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"]
    assert Path(home).is_relative_to(provisioned("dashboards", "providers")["options"]["path"])
    assert Path(f"/proc/{pid}/root{home}").is_file()
