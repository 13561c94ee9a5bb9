"""Checks the Helm charts statically: lint, schemas, pod security, network policies, and rejection of invalid values."""

import copy
import json
import tarfile
import tempfile
import tomllib

import kubernetes_validate
import yaml
from cloudcoil.models.prometheus_operator import v1 as operator
from support import DESK, ROOT, VERSION, run, say

CHARTS = ROOT / "ops/helm"
# The oldest version that the charts allow, and the newest that there are schemas for.
KUBERNETES = ["1.29", "1.37"]
PEERS = {name: [{"podSelector": {"matchLabels": {"app": name}}}] for name in ["prometheus", "postfix", "ingress"]}
REQUIRED = {"image": {"repository": "localhost/fairpost"}, "secretName": "keys"}
MINIMAL = {
    "member": REQUIRED | {"name": "n1", "proposal": "text"},
    "gateway": REQUIRED
    | {
        "clusters": {"post": {"trust": "text"}},
        "config": {
            "domain": "certified.example.org",
            "customers": ["example.org"],
            "relay": {"address": "10.74.0.1:10026"},
            "pickup": {"url": "https://pickup.example.org"},
        },
        "networkPolicy": {"postfixFrom": PEERS["postfix"], "webFrom": PEERS["ingress"]},
    },
}
MONITORED = {
    "monitoring": {"enabled": True, "labels": {"release": "prometheus"}},
    "networkPolicy": {"metricsFrom": PEERS["prometheus"]},
}
OPTIONAL = {
    "image": {"tag": "latest", "digest": "sha256:" + "0" * 64},
    "imagePullSecrets": [{"name": "registry"}],
    "storage": {"className": "ssd", "accessMode": "ReadWriteOncePod"},
    "service": {"annotations": {"example.org/a": "b"}, "ipFamilyPolicy": "RequireDualStack"},
    "networkPolicy": {"egress": [{"ports": [{"port": 53, "protocol": "UDP"}]}]},
    "log": {"filter": "debug", "format": "text"},
    "user": 1000680000,
    "group": 1000680000,
    "podAnnotations": {"example.org/a": "b"},
    "nodeSelector": {"disk": "ssd"},
    "affinity": {"podAntiAffinity": {}},
    "tolerations": [{"key": "fairpost", "operator": "Exists"}],
    "priorityClassName": "high",
    "extraEnv": [{"name": "HTTPS_PROXY", "value": "http://proxy.example.org:3128"}],
    "extraVolumes": [{"name": "texts", "configMap": {"name": "texts"}}],
    "extraVolumeMounts": [{"name": "texts", "mountPath": "/texts"}],
}
FULL = {
    "member": {
        "proposal": "",
        "joins": "text",
        "recovery": "text",
        "service": {"type": "NodePort", "nodePort": 30400},
        "networkPolicy": {"grpcFrom": [{"ipBlock": {"cidr": "2001:db8::/32"}}]},
    },
    "gateway": {
        "replicas": 2,
        "databaseSecretName": "database",
        "pickupSecretName": "pickup",
        "listeners": {"inbound": True, "connector": True, "directory": True, "api": True},
        "config": {
            "files": "s3://mails",
            "relay": {"inbound_address": "[fd74::1]:10028"},
            "connector": {"host": "connector.example.org"},
        },
    },
}
# Invalid values, each with the text that the error message must contain.
REFUSED = [
    ("member", {"replicas": 4}, "replicas"),
    ("member", {"name": ""}, "name"),
    ("member", {"secretName": ""}, "secretName"),
    ("member", {"image": {"repository": ""}}, "repository"),
    ("member", {"proposal": ""}, "exactly one"),
    ("member", {"joins": "text"}, "exactly one"),
    ("member", {"user": 0}, "user"),
    ("member", {"group": None}, "supplemental-groups"),
    ("member", {"recovery": "text"}, "joins=cluster.trust"),
    ("member", {"config": {"data": "/tmp"}}, "data"),
    ("member", {"storage": {"accessMode": "ReadWriteMany"}}, "accessMode"),
    ("member", {"service": {"port": 70000}}, "port"),
    ("member", {"monitoring": {"job": "post"}}, "job"),
    ("member", {"monitoring": {"enabled": True}}, "metricsFrom"),
    ("gateway", {"replicas": 2}, "databaseSecretName"),
    ("gateway", {"clusters": {"post": {"trust": ""}}}, "trust"),
    ("gateway", {"config": {"customers": []}}, "customers"),
    ("gateway", {"config": {"relay": {"address": "postfix:10026"}}}, "address"),
    ("gateway", {"config": {"relay": {"address": None}}}, "config.relay.host"),
    ("gateway", {"config": {"database": "postgres://user:password@db"}}, "database"),
    ("gateway", {"config": {"api": {"max_bytes": 1}}}, "listeners.api"),
    ("gateway", {"listeners": {"inbound": True}}, "inbound_address"),
    ("gateway", {"listeners": {"connector": True}}, "connector.host"),
    ("gateway", {"networkPolicy": {"postfixFrom": []}}, "postfixFrom"),
    ("gateway", {"networkPolicy": {"postfixFrom": [{}]}}, "postfixFrom"),
]


def merge(first, *others):
    merged = copy.deepcopy(first)
    for other in others:
        for key, value in other.items():
            merged[key] = merge(merged.get(key, {}), value) if isinstance(value, dict) else value
    return merged


def helm(*arguments, values, **options):
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        json.dump(values, file)
        file.flush()
        return run("helm", *arguments, "--values", file.name, "--kube-version", KUBERNETES[0], **options)


def render(chart, values, *arguments):
    """Returns the rendered objects by their role."""
    path = CHARTS / f"fairpost-{chart}" if chart in MINIMAL else chart
    objects = filter(None, yaml.safe_load_all(helm("template", "post", path, *arguments, values=values).stdout))
    return {role_of(it): it for it in objects}


def role_of(it):
    """An object's kind, unless a chart has two of that."""
    if it.get("spec", {}).get("clusterIP") == "None":
        return "MetricsService"
    return "SetupPermit" if "IS_INSTALLATION" in it.get("data", {}) else it["kind"]


def check():
    rendered = {}
    for chart, minimal in MINIMAL.items():
        path, full = CHARTS / f"fairpost-{chart}", merge(minimal, MONITORED, OPTIONAL, FULL[chart])
        assert yaml.safe_load((path / "Chart.yaml").read_text())["appVersion"] == VERSION
        helm("lint", "--strict", path, values=full)
        rendered[chart] = render(chart, full)
        for objects in [render(chart, minimal), rendered[chart]]:
            validate(objects)
            check_pod(objects)
        # A packaged chart has to work away from the files that it links to.
        run("helm", "package", path, "--destination", DESK)
        [package] = DESK.glob(f"fairpost-{chart}-*.tgz")
        with tarfile.open(package) as archive:
            assert all(member.isfile() for member in archive)
        assert render(package, full) == rendered[chart]
    say(f"schemas: Kubernetes {' and '.join(KUBERNETES)}; cloudcoil's models of the Prometheus operator's CRDs, 0.80.1")

    for objects in rendered.values():
        pod = objects["StatefulSet"]["spec"]["template"]["spec"]
        [container] = pod["containers"]
        assert OPTIONAL["extraEnv"][0] in container["env"] and OPTIONAL["extraVolumes"][0] in pod["volumes"]
        assert OPTIONAL["extraVolumeMounts"][0] in container["volumeMounts"]
    assert admitted(render("member", MINIMAL["member"])) == {"grpc": None}
    assert admitted(rendered["member"])["metrics"] == PEERS["prometheus"]
    annotations = rendered["member"]["StatefulSet"]["spec"]["template"]["metadata"]["annotations"]
    assert annotations["backup.velero.io/backup-volumes-excludes"] == "data"
    lmtp = dict.fromkeys(["submission", "inbound", "connector"], PEERS["postfix"])
    web = dict.fromkeys(["pickup", "directory", "api"], PEERS["ingress"])
    assert admitted(rendered["gateway"]) == lmtp | web | {"metrics": PEERS["prometheus"]}
    check_text_stays_text()
    check_maintenance()
    check_setup_job()
    check_probe_targets()
    for chart, values, word in REFUSED:
        refused = helm("template", CHARTS / f"fairpost-{chart}", values=merge(MINIMAL[chart], values), codes=[1])
        assert word in refused.stderr.partition("Error:")[2], (values, refused.stderr)


def validate(objects):
    for it in objects.values():
        if it["apiVersion"] == "monitoring.coreos.com/v1":
            getattr(operator, it["kind"]).model_validate(it, extra="forbid", by_name=False)
        else:
            for version in KUBERNETES:
                kubernetes_validate.validate(it, version, strict=True)


def check_pod(objects):
    """Checks the Pod Security Standard "restricted", and that selectors and port names match the pod."""
    template = objects["StatefulSet"]["spec"]["template"]
    pod, [container] = template["spec"], template["spec"]["containers"]
    security = pod["securityContext"]
    assert security["runAsNonRoot"] and security["runAsUser"] > 0
    assert security["seccompProfile"] == {"type": "RuntimeDefault"}
    confined = {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True, "capabilities": {"drop": ["ALL"]}}
    assert container["securityContext"] == confined
    assert not [key for key in pod if key.startswith("host")] and pod["automountServiceAccountToken"] is False
    assert all(set(volume) <= {"name", "configMap", "secret", "emptyDir"} for volume in pod["volumes"])

    labels, ports = template["metadata"]["labels"].items(), {port["name"] for port in container["ports"]}
    assert objects["NetworkPolicy"]["spec"]["podSelector"]["matchLabels"].items() <= labels
    assert set(admitted(objects)) <= ports
    for kind, exposed in [("Service", ports - {"metrics"}), ("MetricsService", {"metrics"})]:
        assert objects[kind]["spec"]["selector"].items() <= labels
        assert {port["targetPort"] for port in objects[kind]["spec"]["ports"]} == exposed
    if "ServiceMonitor" in objects:
        selector = objects["ServiceMonitor"]["spec"]["selector"]["matchLabels"].items()
        selected = [kind for kind, it in objects.items() if selector <= it["metadata"]["labels"].items()]
        assert selected == ["MetricsService"]


def admitted(objects):
    """Returns the admitted peers for each port; None stands for everybody."""
    rules = objects["NetworkPolicy"]["spec"]["ingress"]
    return {port["port"]: rule.get("from") for rule in rules for port in rule["ports"]}


def check_text_stays_text():
    config = {"provider": {"name": 'Müller "&" {{ .Values }}\n[seal]'}, "domains": {"example.org": {"days": 14}}}
    objects = render("gateway", merge(MINIMAL["gateway"], {"config": config}))
    written = tomllib.loads(objects["ConfigMap"]["data"]["gateway.toml"])
    assert json.dumps({key: written[key] for key in config}) == json.dumps(config), written


def check_maintenance():
    """A held pod is ready, so only its lack of ports keeps it out of the Service."""
    for chart, minimal in MINIMAL.items():
        objects = render(chart, minimal | {"maintenance": True, "user": None})
        validate(objects)
        pod = objects["StatefulSet"]["spec"]["template"]["spec"]
        assert not [key for key in pod["containers"][0] if key == "ports" or key.endswith("Probe")]
        assert "runAsUser" not in pod["securityContext"]


def check_setup_job():
    """Only an installation creates the database, and never the gateway's own pod."""
    values = MINIMAL["gateway"] | {"requireData": True}
    objects = render("gateway", values)
    job, gateway = (objects[kind]["spec"]["template"]["spec"] for kind in ["Job", "StatefulSet"])
    [container], permit = job["containers"], objects["SetupPermit"]
    assert container["envFrom"] == [{"configMapRef": {"name": permit["metadata"]["name"], "optional": True}}]
    script = container["command"][-1].replace("fairpost-gateway", "echo")
    assert run("env", *map("=".join, permit["data"].items()), "sh", "-c", script).stdout == "migrate\n"
    # A rollback to revision 1 runs the job again, after an upgrade has deleted the permit.
    assert run("sh", "-c", script).stdout == ""
    upgrade = render("gateway", values, "--is-upgrade")
    hook = upgrade["SetupPermit"]["metadata"]["annotations"]
    assert hook["helm.sh/hook"] == "pre-upgrade" and "hook-succeeded" in hook["helm.sh/hook-delete-policy"]
    claim = f"data-{objects['StatefulSet']['metadata']['name']}-0"
    assert {"name": "data", "persistentVolumeClaim": {"claimName": claim}} in job["volumes"]
    assert gateway["containers"][0]["command"] == ["fairpost-gateway", "run"] and "initContainers" not in gateway
    assert "Job" not in upgrade
    assert "Job" not in render("gateway", values | {"maintenance": True})


def check_probe_targets():
    def targets(*values):
        return render("gateway", merge(MINIMAL["gateway"], *values))["Pod"]["spec"]["containers"][0]["args"]

    lmtp = [f"post-fairpost-gateway:{port}" for port in [10025, 10027, 10029]]
    assert sorted(targets(FULL["gateway"])) == ["10.74.0.1:10026", "[fd74::1]:10028", *lmtp]
    named = {"config": {"relay": {"address": None, "host": "postfix.mail:10026"}}}
    assert targets(named) == [lmtp[0], "postfix.mail:10026"]
    assert targets(named, {"config": {"relay": {"username": "gateway"}}}) == [lmtp[0]]
