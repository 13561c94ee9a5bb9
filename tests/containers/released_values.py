"""Upgrades released charts to these, with Helm 3 and Helm 4. No node runs the pods."""

import json
from pathlib import Path

import charts
from cluster import get
from support import ROOT, TOOLS, shell

# Version 0.5.0, whose charts lack values that all later ones have.
RELEASE = "61fdaeb"
NAMED_RELAY = "--set config.relay.address=null,config.relay.host=postfix.mail:10026"


def is_stopped(name):
    [server] = get(f"--namespace released statefulset/{name}")["spec"]["template"]["spec"]["containers"]
    return "The server is stopped" in str(server.get("command"))


def upgrade():
    shell(f"""mkdir released
        git -C {ROOT} -c safe.directory='*' archive {RELEASE} ops/helm ops/alerts | tar -xC released
        kubectl create namespace released""")
    for number, program in [(3, TOOLS / "helm3/bin/helm"), (4, "helm")]:
        helm = f"{program} --namespace released"
        for chart, minimal in charts.MINIMAL.items():
            name, path = f"fairpost-{chart}{number}", f"ops/helm/fairpost-{chart}"
            Path("values.json").write_text(json.dumps(minimal | {"nodeSelector": {"nowhere": "true"}}))
            shell(f"{helm} install {name} released/{path} --values values.json")
            # This keeps the old chart's defaults, which lack the new values.
            shell(f"{helm} upgrade --reuse-values {name} {path}")
            assert not is_stopped(name)
            shell(f"{helm} upgrade --reuse-values {name} {path} --set maintenance=true")
            assert is_stopped(name)
        shell(f"{helm} upgrade --reset-then-reuse-values {name} {path} {NAMED_RELAY}")
        shell(f"{helm} install {name}-named released/{path} --values values.json {NAMED_RELAY}")
        for release in [name, f"{name}-named"]:
            shell(f"{helm} upgrade --reuse-values {release} {path} --set replicas=0")
            config = get(f"--namespace released configmap/{release}")["data"]["gateway.toml"]
            assert "postfix.mail" in config and "address" not in config, config
