"""Tests a chart's alert rules on a running pod's metrics, without the Prometheus operator."""

import json
from pathlib import Path

import yaml
from cluster import get
from support import ROOT, request, run


def scrape(objects, name):
    """Returns the labels that the ServiceMonitor adds, and the metrics, which must answer on IPv4 and IPv6."""
    pod = get(f"pod/{name}")
    [endpoint] = objects["ServiceMonitor"]["spec"]["endpoints"]
    ports = {port["name"]: port["containerPort"] for port in pod["spec"]["containers"][0]["ports"]}
    ipv4, ipv6 = (address["ip"] for address in pod["status"]["podIPs"])
    for host in [ipv4, f"[{ipv6}]"]:
        response = request(f"http://{host}:{ports[endpoint['port']]}/metrics", headers={"Host": "pod.example.org"})
        assert response.status == 200, response
    labels = {rule["targetLabel"]: rule.get("replacement", name) for rule in endpoint["relabelings"]}
    return labels, response.body.decode()


def check(objects, pod, source, down, excluded):
    """Checks that the rules match ops/alerts, that none is critical with the pod's metrics, and one fires without."""
    groups = objects["PrometheusRule"]["spec"]["groups"]

    def rules(groups, left_out):
        return [rule for group in groups for rule in group["rules"] if rule.get("alert") not in left_out]

    shipped = yaml.safe_load((ROOT / f"ops/alerts/{source}.rules.yml").read_text())["groups"]
    assert rules(groups, [down]) == rules(shipped, [down, *excluded])

    labels, text = scrape(objects, pod)
    target = ",".join(f'{name}="{value}"' for name, value in labels.items())
    series = []
    for line in [*text.splitlines(), "up 1"]:
        if line and not line.startswith("#") and "_bucket{" not in line:
            name, value = line.rsplit(" ", 1)
            name = name.replace("{", f"{{{target},", 1) if "{" in name else f"{name}{{{target}}}"
            series.append({"series": name, "values": " ".join([value] * 6)})

    def case(series, alerts, expected):
        samples = [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in expected]
        expression = {"expr": f"count by (alertname) ({alerts})", "eval_time": "5m", "exp_samples": samples}
        return {"interval": "1m", "input_series": series, "promql_expr_test": [expression]}

    tests = [
        case(series, f'ALERTS{{severity="critical"}} or ALERTS{{alertname="{down}"}}', []),
        case([], 'ALERTS{alertstate="firing"}', [down]),
    ]
    Path("rules.yml").write_text(json.dumps({"groups": groups}))
    Path("test.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": tests}))
    run("promtool", "test", "rules", "test.yml")
