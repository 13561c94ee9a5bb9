"""Tests the life cycle of a cluster and a gateway whose pods are exactly what the charts render.

`Pod` stands in for the kubelet. It mounts secrets and the ConfigMap behind ..data links, gives the volume lost+found
and the fsGroup, sets service links although the charts turn them off, and sends the rendered probes to the pod's IPv4
and IPv6 addresses. Network policies are not enforced.
"""

import base64
import json
import os
import smtplib

import charts
import mail
import yaml
from network import OUTSIDE, forward, new_host
from runtime import Container
from support import ROOT, eventually, request, run, spawn, stop

FOUNDERS = ["n1", "n2", "n3", "n4"]
OPERATOR = "--cluster cluster.trust --operator ada.key"
CONFIG = "--config /etc/fairpost/config/fairpostd.toml"
# n1 is behind a load balancer, at another port than it listens on.
BALANCED_PORT = 7443


class Pod:
    def __init__(self, runtime, directory, host, objects, secrets):
        self.runtime, self.directory, self.host, self.objects = runtime, directory, host, objects
        workload = objects["StatefulSet"]["spec"]
        pod = workload["template"]["spec"]
        [self.spec] = pod["containers"]
        assert self.spec["image"] == runtime.name
        security = pod["securityContext"]
        self.group = security["fsGroup"]
        self.ports = {port["name"]: port["containerPort"] for port in self.spec["ports"]}

        [claim] = workload["volumeClaimTemplates"]
        self.data = directory / claim["metadata"]["name"]
        (self.data / "lost+found").mkdir(0o700, parents=True)
        for volume in pod["volumes"]:
            self.make_volume(volume, secrets)
        mounts = [(directory / it["name"], it["mountPath"], "readOnly" in it) for it in self.spec["volumeMounts"]]
        mounts.append((directory.parent / "hosts", "/etc/hosts", True))
        environment = {variable["name"]: variable["value"] for variable in self.spec["env"]}
        for service in ["FAIRPOSTD", "FAIRPOST_GATEWAY"]:
            environment |= {f"{service}_PORT": f"tcp://{host.ipv4}:7400", f"{service}_SERVICE_HOST": host.ipv4}
        self.container = Container(host, mounts, [], environment, f"{security['runAsUser']}:{security['runAsGroup']}")

    def make_volume(self, volume, secrets):
        path = self.directory / volume["name"]
        path.mkdir()
        if "emptyDir" in volume:
            path.chmod(0o2777)
            return
        if "secret" in volume:
            files, mode = secrets[volume["secret"]["secretName"]], volume["secret"].get("defaultMode", 0o644)
        else:
            config_map, mode = self.objects["ConfigMap"], 0o644
            assert volume["configMap"]["name"] == config_map["metadata"]["name"]
            files = {name: text.encode() for name, text in config_map["data"].items()}
            files |= {name: base64.b64decode(text) for name, text in config_map["binaryData"].items()}
        (path / "..2026_01_01").mkdir()
        (path / "..data").symlink_to("..2026_01_01")
        for name, content in files.items():
            (path / name).symlink_to(f"..data/{name}")
            (path / name).write_bytes(content)
            os.chown(path / name, 0, self.group)
            (path / name).chmod(mode | 0o440)

    def start(self):
        run("chgrp", "-R", self.group, self.data)
        run("chmod", "-R", "g+rwX", self.data)
        run("find", self.data, "-type", "d", "-exec", "chmod", "g+s", "{}", "+")
        command = self.spec["command"] + self.spec.get("args", [])
        self.process = self.runtime.start(self.container, command, self.directory.with_suffix(".log"))
        self.wait_for("startupProbe" if "startupProbe" in self.spec else "livenessProbe")
        assert self.probe("livenessProbe") == {200}

    def probe(self, kind):
        assert self.process.poll() is None, f"{self.directory.name} exited with {self.process.returncode}"
        get = self.spec[kind]["httpGet"]
        addresses = [self.host.ipv4, f"[{self.host.ipv6}]"]
        return {request(f"http://{address}:{self.ports[get['port']]}{get['path']}").status for address in addresses}

    def wait_for(self, kind):
        eventually(f"the {kind} of {self.directory.name}", lambda: self.probe(kind) == {200})

    def execute(self, line, **options):
        return self.runtime.run(self.container, *line.split(), **options).stdout

    def scrape(self):
        [endpoint] = self.objects["ServiceMonitor"]["spec"]["endpoints"]
        url = f"http://{self.host.ipv4}:{self.ports[endpoint['port']]}/metrics"
        response = request(url, headers={"Host": "pod.example.org"})
        assert response.status == 200, response
        labels = {rule["targetLabel"]: rule.get("replacement", "pod-0") for rule in endpoint["relabelings"]}
        return labels, response.body.decode()


class Cluster:
    def __init__(self, runtime, directory):
        self.runtime, self.directory = runtime, directory
        self.hosts = {name: new_host() for name in [*FOUNDERS, "n5"]}
        # Some members have only an IPv6 address in the DNS.
        addresses = {name: host.ipv4 if name == "n2" else host.ipv6 for name, host in self.hosts.items()}
        addresses["n1"] = OUTSIDE.ipv4
        (directory / "hosts").write_text("".join(f"{ip} {name}.example.org\n" for name, ip in addresses.items()))
        self.desk = mail.Desk(runtime, directory / "desk", new_host(), [(directory / "hosts", "/etc/hosts", True)])

    def files(self, *names):
        return {os.path.basename(name): (self.desk.directory / name).read_bytes() for name in names}

    def port(self, name):
        return BALANCED_PORT if name == "n1" else 7400

    def init(self, name):
        address = f"{name}.example.org:{self.port(name)}"
        self.desk.run(f"fairpostctl node init --dir {name} --name {name} --address {address}", to=f"{name}.card")

    def install(self, name, value, file):
        values = {"name": name, "service": {"port": self.port(name)}, "config": {"log": {"keep_bytes": 536870912}}}
        values = charts.merge(charts.REQUIRED, charts.MONITORED, values)
        objects = charts.render("member", values, "--set-file", f"{value}={self.desk.directory / file}")
        secrets = {"keys": self.files(f"{name}/identity.key", f"{name}/tls.pem")}
        pod = Pod(self.runtime, self.directory / name, self.hosts[name], objects, secrets)
        service = objects["Service"]["spec"]
        [port] = service["ports"]
        if name == "n1":
            forward((OUTSIDE.ipv4, port["port"]), (pod.host.ipv4, pod.ports[port["targetPort"]]))
        pod.start()
        # The peers have to reach a pod that isn't ready.
        assert pod.probe("readinessProbe") == {503} and service["publishNotReadyAddresses"]
        assert service["externalTrafficPolicy"] == "Local"
        return pod


def check(runtime, directory):
    cluster = Cluster(runtime, directory)
    desk = cluster.desk
    pods = found(cluster)

    # A restart with a renewed certificate, after which fsGroup has made the share accessible to the group.
    desk.write("n2/cluster.trust", cluster.files("cluster.trust")["cluster.trust"])
    desk.run("fairpostctl cert renew --config n2/fairpostd.toml", codes=[75])
    (pods["n2"].directory / "keys/tls.pem").write_bytes(cluster.files("n2/tls.pem")["tls.pem"])
    stop(pods["n2"].process)
    pods["n2"].start()
    pods["n2"].wait_for("readinessProbe")
    shown = desk.run("fairpostctl cert show --cluster cluster.trust n2")
    assert shown.strip() in (desk.directory / "n2/tls.pem").read_text()
    check_report(pods["n2"], f"fairpostctl doctor {CONFIG}", about_the_test=["disk"])
    pods["n2"].execute("fairpostctl key verify /var/lib/fairpost/data/ceremony/transcript")
    assert "BEGIN" in pods["n2"].execute(f"fairpostctl share copy {CONFIG} --for-operators")
    mail.exchange(desk)
    check_alerts(pods["n1"], "fairpost", "FairpostMemberDown", ["FairpostQuorumMarginZero"])

    # n5 replaces n4 while no Service, Secret or ConfigMap of the others changes.
    cluster.init("n5")
    pods["n5"] = cluster.install("n5", "joins", "cluster.trust")
    mailpit, gateway, link = submit(cluster)
    desk.run(f"fairpostctl member replace {OPERATOR} n4 --with n5.card", to="cluster.change")
    desk.run(f"fairpostctl change approve {OPERATOR} cluster.change")
    desk.run(f"fairpostctl change apply {OPERATOR} cluster.change")
    check_alerts(gateway, "gateway", "FairpostGatewayDown", [])
    desk.run(f"fairpostctl health {OPERATOR} --wait 300")
    stop(pods.pop("n4").process, pods["n1"].process, pods["n5"].process, gateway.process)
    for pod in [pods["n1"], pods["n5"], gateway]:
        pod.start()
    for pod in [*pods.values(), gateway]:
        pod.wait_for("readinessProbe")

    assert "backup is stale for n2" in pods["n1"].execute(f"fairpostctl doctor {CONFIG}", codes=[2])
    pods["n2"].execute(f"fairpostctl share copy {CONFIG} --for-operators")
    for name in ["n1", "n5"]:
        check_report(pods[name], f"fairpostctl doctor {CONFIG}", about_the_test=["disk"])
    check_report(gateway, "fairpost-gateway check", about_the_test=["recovery", "name"])
    desk.write("certificate.pdf", mail.accept(mailpit, link))
    desk.verify("certificate.pdf")
    desk.run("fairpost proof --identity anna.id --cluster cluster.trust sealed.eml", to="proof")
    desk.verify("proof --mail sealed.eml")
    stop(gateway.process, *(pod.process for pod in pods.values()))


def found(cluster):
    desk = cluster.desk
    for name in FOUNDERS:
        cluster.init(name)
    desk.run("fairpostctl operator new --out ada.key", to="ada.pub")
    desk.run("fairpostctl ca init --dir ca")
    cards = " ".join(f"--card {name}.card" for name in FOUNDERS)
    # A new epoch begins twice the skew later.
    rules = "--operator ada.pub --anchor ca/ca.crt --skew-ms 4000"
    desk.run(f"fairpostctl proposal new --name post {cards} {rules}", to="cluster.proposal")
    desk.run("fairpostctl proposal approve --operator ada.key cluster.proposal")
    # As PowerShell saves it.
    desk.write(
        "saved.proposal", (desk.directory / "cluster.proposal").read_text().replace("\n", "\r\n").encode("utf-16")
    )
    pods = {
        name: cluster.install(name, "proposal", "saved.proposal" if name == "n3" else "cluster.proposal")
        for name in FOUNDERS
    }
    desk.run("fairpostctl key ceremony --proposal cluster.proposal --operator ada.key --out cluster.trust")
    for pod in pods.values():
        pod.wait_for("readinessProbe")
    return pods


def submit(cluster):
    """Starts a gateway, and submits a mail as Postfix does. Returns Mailpit's URL, the pod and the recipient's link."""
    desk, directory, host = cluster.desk, cluster.directory, new_host()
    relay, web = charts.MINIMAL["gateway"]["config"]["relay"]["address"], f"{OUTSIDE.ipv4}:8026"
    flags = ["--smtp", relay, "--listen", web, "--smtp-disable-rdns", "--disable-version-check"]
    spawn(["mailpit", *flags, "--database", directory / "mailpit.db"], directory / "mailpit.log")
    desk.run("fairpost-gateway key new --out gateway.key")
    config = {
        "pickup": {"url": f"http://[{host.ipv6}]:10080"},
        "relay": {"inbound_address": relay},
        "submission": {"max_bytes": 18000000},
        "cards": {"ask_providers": False},
    }
    listeners = {"inbound": True, "directory": True, "api": True}
    values = charts.merge(charts.MINIMAL["gateway"], charts.MONITORED, {"config": config, "listeners": listeners})
    # Not the image's user, as where the platform assigns the ids.
    values |= {"user": 1000680000, "group": 1000680001}
    objects = charts.render("gateway", values, "--set-file", f"clusters.post.trust={desk.directory / 'cluster.trust'}")
    secrets = {"keys": cluster.files("gateway.key", "ca/ca.crt", "ca/ca.key")}
    pod = Pod(cluster.runtime, directory / "gateway", host, objects, secrets)
    pod.start()
    assert request(f"http://{host.ipv4}:{pod.ports['api']}/v1/openapi.json").status == 200
    assert request(f"http://{host.ipv4}:{pod.ports['directory']}/").status == 404
    smtplib.LMTP(host.ipv4, pod.ports["inbound"], "postfix.example.org").quit()
    with smtplib.LMTP(host.ipv4, pod.ports["submission"], "postfix.example.org") as lmtp:
        lmtp.sendmail(mail.ANNA, mail.BEN, mail.LETTER)
    link = mail.invitation(f"http://{web}")
    return f"http://{web}", pod, link


def check_report(pod, command, about_the_test):
    """Asserts that the program's self-check passes, except for checks of this machine's disk or the test's values."""

    def between_elections():
        # Servers that have just been ready may elect again, while restarted ones reconnect.
        report = pod.execute(f"{command} --output json", codes=[0, 2])
        return "no leader is known" not in report and report

    checks = json.loads(eventually("a leader", between_elections))["checks"]
    wrong = [it for it in checks if it["level"] not in ("ok", "note") and it["check"] not in about_the_test]
    assert checks and not wrong, wrong


def check_alerts(pod, source, down, excluded):
    """Checks that the rules match ops/alerts, that none is critical with the pod's metrics, and one fires without."""
    groups = pod.objects["PrometheusRule"]["spec"]["groups"]

    def rules(groups, left_out):
        return [rule for group in groups for rule in group["rules"] if rule.get("alert") not in left_out]

    shipped = yaml.safe_load((ROOT / f"ops/alerts/{source}.rules.yml").read_text())["groups"]
    assert rules(groups, [down]) == rules(shipped, [down, *excluded])

    labels, text = pod.scrape()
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
    (pod.directory / "rules.yml").write_text(json.dumps({"groups": groups}))
    (pod.directory / "test.yml").write_text(json.dumps({"rule_files": ["rules.yml"], "tests": tests}))
    run("promtool", "test", "rules", pod.directory / "test.yml")
