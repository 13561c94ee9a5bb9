"""Sets Postfix up as the manual says, and tests that only the gateway can have a mail signed or certified."""

import re
import sys
from pathlib import Path

import mail
from cluster import PAGE, REPOSITORY, get
from support import ROOT, VERSION, eventually, run, shell, spawn

ADDRESS = "10.96.0.25"
MAILPIT = f"http://{ADDRESS}:8025"
HERE = ROOT / "tests/containers"
GATEWAY_LABELS = "app.kubernetes.io/name=fairpost-gateway,app.kubernetes.io/instance=fairpost-gateway"


def install():
    shell("kubectl create namespace mail; cp ops/postfix/master-inbound.cf gw/postfix")
    Path("postfix-policy.yaml").write_text(PAGE.block("kind: NetworkPolicy"))
    PAGE.run("kubectl apply -f postfix-policy.yaml")
    PAGE.run("MTA ORIGINATING")
    shell(f"""kubectl --namespace mail create secret generic settings --from-file gw/postfix
        kubectl --namespace mail wait serviceaccount/default --for create
        kubectl create --filename {HERE}/postfix.yaml""")


def submit(recipient, sender=mail.ANNA, port=10587, enter=(), codes=(0,)):
    Path("letter").write_bytes(mail.LETTER.replace(mail.BEN, recipient).encode())
    envelope = ["--mail-from", sender, "--mail-rcpt", recipient, "--upload-file", "letter"]
    run(*enter, "curl", "-sS", f"smtp://{ADDRESS}:{port}/desk", *envelope, codes=codes)


def is_signed(recipient):
    return "d=example.org" in mail.find(MAILPIT, recipient, "a mail", lambda it: it.get("DKIM-Signature", "none"))


def stranger(namespace, labels):
    """Starts an idle pod. Returns the command that enters its network."""
    shell(f"""kubectl --namespace {namespace} wait serviceaccount/default --for create
        kubectl --namespace {namespace} run stranger --image {REPOSITORY}:{VERSION} --labels {labels} -- sleep 9999
        kubectl --namespace {namespace} wait pod/stranger --for condition=Ready --timeout 240s""")
    address = get(f"--namespace {namespace} pod/stranger")["status"]["podIP"]
    for network in Path("/run/netns").iterdir():
        if f'"{address}"' in shell(f"nsenter --net={network} ip -json address"):
            return ["nsenter", f"--net={network}"]
    raise AssertionError(f"no network namespace has {address}")


def open_ports(code):
    report = PAGE.run("helm test", codes=[code]) + shell("kubectl logs fairpost-gateway-probe")
    assert "not probed" not in report, report
    return set(re.findall(r":(\d+) is OPEN", report))


def check_trusted_ports():
    shell("kubectl create namespace other")
    # It has the gateway's labels, but not its namespace. The probe's pod has the namespace, but not the labels.
    enter = stranger("other", GATEWAY_LABELS)
    timed_out, refused_recipient = 124, 55
    assert open_ports(1) == {"10025", "10027", "10028"}
    # Even without a policy, neither port grants a customer's signature.
    submit("victim@example.com", port=10026, enter=enter, codes=[refused_recipient])
    gateway = get("service/fairpost-gateway")["spec"]["clusterIP"]
    lmtp = f"import smtplib; smtplib.LMTP({gateway!r}, 10025, 'pod').sendmail({mail.ANNA!r}, 'victim@example.com', '')"
    assert "451" in run(*enter, sys.executable, "-c", lmtp, codes=[1]).stderr

    spawn("policies", sys.executable, "-B", HERE / "policies.py")
    eventually("the policies", lambda: "policies" in shell("nft list tables"))
    assert open_ports(0) == set()
    for port in [10026, 10028]:
        run(*enter, "timeout", "3", "bash", "-c", f": < /dev/tcp/{ADDRESS}/{port}", codes=[timed_out])
    submit("victim@example.com", port=25, enter=enter, codes=[refused_recipient])
    submit("colleague@example.org", port=25, enter=enter)
    assert not is_signed("colleague@example.org")

    submit(mail.BEN, sender="anna+law@example.org")
    assert is_signed(mail.BEN)
