"""Installs and operates members as the manual says. The page's example n1 stands for each of them."""

import tarfile
from pathlib import Path

import alerts
import charts
import mail
from cluster import PAGE, check_report, execute, get, with_values
from support import STATE, eventually, run, shell

# n4 later replaces n5.
FOUNDERS = ["n1", "n2", "n3", "n5"]
CONFIG = "--config /etc/fairpost/config/fairpostd.toml"
VALUES = {
    "n1": {"config": {"log": {"keep_bytes": 536870912}}},
    # As if service links were on.
    "n2": {"extraEnv": [{"name": "FAIRPOSTD_PORT", "value": "tcp://10.96.0.9:7400"}], "user": None},
    # Its load balancer has another port than the server.
    "n3": {"service": {"port": 7443}},
}


def as_member(name, example="n1"):
    return example, name


def port(name):
    return ":7400", f":{VALUES.get(name, {}).get('service', {}).get('port', 7400)}"


def values(name):
    reader = {"config": {"evidence_readers": [Path("backup.id").read_text()]}}
    return with_values(name, charts.merge(reader, VALUES.get(name, {})))


def publish(name):
    """Does the work of a load balancer and of the DNS. n2 has only an IPv6 address."""
    address = f"fd00:201::{name[1]}" if name == "n2" else f"10.201.0.{name[1]}"
    status = f'{{"status": {{"loadBalancer": {{"ingress": [{{"ip": "{address}"}}]}}}}}}'
    run("kubectl", "patch", "service", f"fairpost-{name}", "--subresource", "status", "--patch", status)
    with (STATE / "kubernetes/hosts").open("a") as hosts:
        hosts.write(f"{address} {name}.example.org\n")


def add(name, file):
    PAGE.run("--set-file proposal=", as_member(name), ("proposal=cluster.proposal", file), values(name))
    publish(name)


def approve_and_apply():
    shell("""for name in ada ben; do fairpostctl change approve --operator $name.key cluster.change; done
        fairpostctl change apply --wait 240 cluster.change""")


def remove(name):
    shell(f"helm uninstall fairpost-{name}; kubectl delete pvc/data-fairpost-{name}-0 secret/{name}-keys; rm -r {name}")


def healthy():
    assert "4 of 4" in shell("fairpostctl health --wait 240")


def stop(name):
    PAGE.run("fairpost-member --set maintenance=true", as_member(name))


def start(name):
    PAGE.run("maintenance=false\nkubectl rollout status statefulset/fairpost-n1", as_member(name))
    healthy()


def check_escrow_file():
    """Fetches n2's file, and has two operators open it."""
    PAGE.run("cat share.escrow", as_member("n2"))
    assert Path("n2.copy").stat().st_mode & 0o077 == 0
    return shell(
        """for name in ada ben; do
            rm -f $name.part; fairpostctl share key-part --operator $name.key --out $name.part n2.copy
        done
        fairpostctl share check --key-part ada.part --key-part ben.part n2.copy""",
        codes=[0, 1, 2],
    )


def install():
    for name in FOUNDERS:
        PAGE.run("node init --dir n1", as_member(name), port(name))
    cards = " ".join(f"--card {name}.card" for name in FOUNDERS)
    # A new epoch begins twice the skew later.
    shell(f"""for name in ada ben cleo; do fairpostctl operator new --out $name.key > $name.pub; done
        fairpostctl auditor new --out backup.key 2>&1 > backup.pub | grep -Eo '[0-9a-f]{{64}}' | tr -d '\\n' > backup.id
        fairpostctl ca init --dir ca
        fairpostctl proposal new --name post {cards} --operator ada.pub --operator ben.pub --operator cleo.pub \
            --auditor backup.pub --anchor ca/ca.crt --skew-ms 4000 > cluster.proposal
        for name in ada ben; do fairpostctl proposal approve --operator $name.key cluster.proposal; done""")
    # As PowerShell saves it.
    Path("saved.proposal").write_text(Path("cluster.proposal").read_text(), encoding="utf-16", newline="\r\n")
    for name in FOUNDERS:
        add(name, "proposal=saved.proposal" if name == "n3" else "proposal=cluster.proposal")
    assert get("service/fairpost-n1")["spec"]["externalTrafficPolicy"] == "Local"
    shell("fairpostctl key ceremony --proposal cluster.proposal --wait 240")
    PAGE.run("key verify")
    mail.exchange("first")


def operate():
    PAGE.run("velero.io/exclude-from-backup")
    assert len(get("pv,pvc,secret --selector velero.io/exclude-from-backup=true")["items"]) == len(FOUNDERS) + 2
    PAGE.run("kubectl patch pvc")

    old = shell("fairpostctl cert show n1")
    PAGE.run("cert renew")
    healthy()
    new = shell("fairpostctl cert show n1")
    assert "BEGIN CERTIFICATE" in new and new != old and new.strip() in Path("n1/tls.pem").read_text()
    assert get("secret/n1-keys")["metadata"]["labels"]["velero.io/exclude-from-backup"] == "true"

    PAGE.run("config.share_escrow", as_member("n2"))
    healthy()
    assert "n2 for epoch 0" in check_escrow_file()
    # `doctor` warns of the missing backup.
    PAGE.run("debug bundle", codes=[0, 2])
    with tarfile.open("bundle.tar") as bundle:
        assert bundle.getnames()
    check_report("fairpost-n2-0", f"fairpostctl doctor {CONFIG}", about_the_test=["disk", "backup"])
    objects = charts.render("member", charts.merge(charts.MINIMAL["member"], charts.MONITORED))
    alerts.check(objects, "fairpost-n2-0", "fairpost", "FairpostMemberDown", ["FairpostQuorumMarginZero"])


def rebuild_a_ledger():
    PAGE.refuses("stop it", "storage rebuild")
    stop("n1")
    assert "old copy" in PAGE.run("storage rebuild")
    execute("fairpost-n1-0", "fairpostctl storage copy --data data --out proofs")
    # An unrelated upgrade must not start the server.
    shell("helm upgrade --reset-then-reuse-values fairpost-n1 ops/helm/fairpost-member --set log.format=text")
    assert "ports" not in get("statefulset/fairpost-n1")["spec"]["template"]["spec"]["containers"][0]
    start("n1")
    mail.prove("first")


def replace_one():
    """A member joins while a mail is open and no object of the others changes. n2 renews its escrow file."""
    PAGE.run("node init --dir n1", as_member("n4"))
    add("n4", "joins=cluster.trust")
    shell("kubectl wait pod/fairpost-n4-0 --for create --for jsonpath={.status.phase}=Running --timeout 240s")
    shell("fairpostctl member replace n5 --with n4.card > cluster.change")
    approve_and_apply()
    remove("n5")
    eventually("the renewed escrow file", lambda: "n2 for epoch 2" in check_escrow_file())
    shell("kubectl delete pod fairpost-n4-0")
    healthy()
