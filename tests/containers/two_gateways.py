"""Moves the gateway to PostgreSQL and S3 as the manual says, and upgrades two gateways under load."""

import base64
import http.client
import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import gateway
import mail
import postfix
from cluster import PAGE, get
from support import STATE, eventually, request, run, shell, spawn

NODE = "10.200.0.1"
S3 = f"http://{NODE}:8333"


def start_postgresql():
    programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
    shell(f"""install -d -o postgres /run/database
        cd /run/database
        echo secret > password
        runuser -u postgres -- {programs}/initdb --no-sync --auth scram-sha-256 -U fairpost --pwfile password data
        echo 'host all all 10.244.0.0/24 scram-sha-256' >> data/pg_hba.conf
        runuser -u postgres -- {programs}/pg_ctl -D data -l log -o '-h {NODE} -p 5432 -k /run/database' start""")


def start_s3():
    keys = {"name": "gateway", "credentials": [{"accessKey": "key", "secretKey": "secret"}], "actions": ["Admin"]}
    Path("/run/s3/data").mkdir(parents=True)
    Path("/run/s3/s3.json").write_text(json.dumps({"identities": [keys]}))
    # It insists on sockets in /tmp. A /tmp of its own may hide the checkout, and so it runs from a copy.
    script = f"""cd /run/s3
        cp "$(command -v weed)" .
        mount -t tmpfs tmpfs /tmp
        TMPDIR=/tmp exec ./weed server -filer -s3 -ip={NODE} -dir=data -s3.config=s3.json -s3.port.iceberg=0 \
            -master.telemetry=false -master.volumeSizeLimitMB=64"""
    spawn("weed", "unshare", "--mount", "sh", "-ec", script)
    eventually("S3", lambda: "Start Seaweed S3 API Server" in (STATE / "logs/weed").read_text() and request(S3))
    shell(f"curl -sS --fail-with-body -X PUT --aws-sigv4 aws:amz:eu:s3 --user key:secret {S3}/certified")


def move_to_postgresql():
    start_postgresql()
    start_s3()
    credentials = base64.b64encode(b"[default]\naws_access_key_id = key\naws_secret_access_key = secret\n").decode()
    run("kubectl", "patch", "secret/gateway-keys", "--patch", json.dumps({"data": {"s3.credentials": credentials}}))
    shell(f"""kubectl create secret generic gateway-database --from-literal password=secret \
        --from-literal url=postgres://fairpost@{NODE}/postgres?sslmode=disable""")
    Path("shared.yaml").write_text(PAGE.block("databaseSecretName", ("https://s3.example.org", S3)))
    PAGE.run("--set replicas=2")


def repeat(until, pause, attempt):
    """The status, or the error, of each request."""
    answers = []
    while not until():
        try:
            answers.append(attempt(len(answers)).status)
        except (OSError, http.client.HTTPException) as error:
            answers.append(error)
        time.sleep(pause)
    return answers


def upgrade_under_load():
    link, api = gateway.link("cleo@example.net"), f"{gateway.url(10082)}/v1/mails"
    headers = {"Authorization": f"Bearer {Path('api.key').read_text()}", "Content-Type": "application/json"}

    def send(number):
        letter = {"from": "office@law.example", "to": f"client{number}@example.net", "subject": "Notice", "text": "No."}
        return request(api, json.dumps(letter), headers)

    def pods():
        return {pod["metadata"]["uid"] for pod in get("pods -l app.kubernetes.io/name=fairpost-gateway")["items"]}

    script = """helm upgrade --reset-then-reuse-values fairpost-gateway ops/helm/fairpost-gateway \
            --set image.tag=next
        kubectl rollout status statefulset/fairpost-gateway"""
    before = pods()
    with ThreadPoolExecutor() as pool:
        upgrade = pool.submit(shell, script)
        sending = pool.submit(repeat, upgrade.done, 0.5, send)
        pages, mails = repeat(upgrade.done, 0.02, lambda _: request(link)), sending.result()
        upgrade.result()
    for answers, status, least in [(pages, 200, 50), (mails, 201, 5)]:
        failed = [answer for answer in answers if answer != status]
        assert len(answers) > least and not failed, f"{len(failed)} of {len(answers)} requests failed: {failed}"
    for number in range(len(mails)):
        mail.invitation(postfix.MAILPIT, f"client{number}@example.net")
    assert len(before) == 2 and len(pods() - before) == 2

    postfix.submit("dora@example.net")
    assert postfix.is_signed("dora@example.net")
    shell("""helm upgrade --reuse-values fairpost-gateway ops/helm/fairpost-gateway --set replicas=0
        kubectl wait pods -l app.kubernetes.io/name=fairpost-gateway --for delete --timeout 240s""")
