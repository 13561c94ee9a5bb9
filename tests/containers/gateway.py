"""Installs, backs up and restores the gateway as the manual says."""

import re
import smtplib
import urllib.parse
from pathlib import Path

import alerts
import charts
import mail
import members
import postfix
from cluster import PAGE, check_report, execute, get, with_values
from postfix import MAILPIT
from support import eventually, request, shell

POD = "fairpost-gateway-0"
VALUES = {
    "listeners": {"inbound": True, "directory": True, "api": True},
    "config": {"relay": {"inbound_address": f"{postfix.ADDRESS}:10028"}, "cards": {"ask_providers": False}},
    # Not the image's user, as where the platform assigns the IDs.
    "user": 1000680000,
    "group": 1000680001,
}


def url(port):
    return f"http://{get('service/fairpost-gateway')['spec']['clusterIP']}:{port}"


def link(recipient):
    """The recipient's link, without the ingress."""
    return url(10080) + urllib.parse.urlsplit(mail.invitation(MAILPIT, recipient)).path


def prepare():
    PAGE.run("fairpost-gateway init")
    postfix.install()
    shell("cat gw/ca/ca.crt gw/recipient-ca/ca.crt > cas.pem; fairpostctl authority add cas.pem > cluster.change")
    members.approve_and_apply()


def install():
    [recovery] = re.findall(r"age1\w+", Path("gw/gateway.toml").read_text())
    Path("gateway.yaml").write_text(PAGE.block("pickupSecretName", ("age1…", recovery)))
    PAGE.run("helm install fairpost-gateway", with_values("gateway", VALUES))
    assert execute(POD, "cat /proc/1/cmdline") == "fairpost-gateway\0run\0"
    eventually("the Service", lambda: request(f"{url(10082)}/v1/openapi.json").status == 200)
    assert request(f"{url(10081)}/").status == 404
    with smtplib.LMTP(urllib.parse.urlsplit(url(10027)).hostname, 10027, "box", timeout=60) as inbound:
        assert inbound.ehlo()[0] == 250
    shell("kubectl --namespace mail wait pod/postfix --for condition=Ready --timeout 240s")

    Path("gw/customers/law.example.toml").write_text('name = "Law Example"\n')
    PAGE.run("kubectl replace")
    Path("api.key").write_text(execute(POD, "fairpost-gateway api-key new --name billing law.example").strip())
    check_report(POD, "fairpost-gateway check", about_the_test=["name"])
    objects = charts.render("gateway", charts.merge(charts.MINIMAL["gateway"], charts.MONITORED))
    alerts.check(objects, POD, "gateway", "FairpostGatewayDown", [])


def refusal():
    statuses = [it for pod in get("pods")["items"] for it in pod["status"].get("containerStatuses", [])]
    return "there is no database" in str([it for it in statuses if it["name"] == "gateway"])


def restore():
    """Loses the volume with Ben's open mail. Cleo's mail arrives before the restore, and must not be lost."""
    PAGE.run("backup --out monday")
    backup = Path("monday.tar").read_bytes()
    PAGE.refuses("No such file", "backup --out monday", ("backup --out monday", "--version"))
    execute(POD, "mkdir -p monday/left")
    PAGE.refuses("is not empty", "backup --out monday")
    execute(POD, "rm -r monday")
    assert Path("monday.tar").read_bytes() == backup, "a failed backup has replaced the last one"
    PAGE.refuses("not found", "restore $0", ("ops/helm/", "./elsewhere/"))
    running = [("maintenance=true", "maintenance=false"), ("kubectl exec", "timeout 240 kubectl exec")]
    large = ("< monday.tar", "< <(head -c 32M /dev/zero && touch all-read)")
    PAGE.refuses("stop the gateway first", "restore $0", *running, large)
    assert Path("all-read").exists(), "containerd may never end an exec that leaves input unread"
    assert "old-" not in execute(POD, "ls")

    shell(f"kubectl delete --wait=false pvc/data-{POD}; kubectl delete pod/{POD}")
    eventually("the gateway's refusal to start", refusal)
    postfix.submit("cleo@example.net")

    PAGE.run("restore $0")
    Path("cut.tar").write_bytes(backup[: len(backup) // 2 + 100])
    PAGE.refuses("tar:", "restore $0", ("monday.tar", "cut.tar"), ("old-", "old-cut-"))
    PAGE.run("restore $0", ("old-", "old-second-"))
    execute(POD, "sh -c 'test -s old-second-*/data/gateway.db'")
    assert "ben@example.net" in execute(POD, "fairpost-gateway mail find ben@example.net")
    execute(POD, "fairpost-gateway migrate")
    PAGE.run("fairpost-gateway --set maintenance=false")
    assert request(link("cleo@example.net")).status == 200
    mail.accept(MAILPIT, link(mail.BEN))

    execute(POD, "fairpost-gateway export --with-content --out evidence example.org")
    shell(f"kubectl cp {POD}:evidence evidence")
    assert mail.BEN in "".join(path.read_text() for path in Path("evidence").rglob("*.csv"))

    # Neither backups nor the move to PostgreSQL stop at a missing file.
    execute(POD, "sh -c 'rm data/files/proofs/*'")
    assert "missing: proofs/" in PAGE.run("backup --out monday")
    assert Path("monday.tar").read_bytes() != backup
