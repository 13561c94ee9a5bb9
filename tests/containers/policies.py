"""Stands in for a network plugin: enforces the ingress rules of all NetworkPolicies with nftables, until the box ends.

As the specification says, a selected pod admits only what some policy lists, and its own node. Whatever this does not
know, such as `ipBlock`, ends it with an error and closes all ports.
"""

import json
import queue
import ssl
import threading
import urllib.request

from support import STATE, run

KINDS = ["api/v1/namespaces", "api/v1/pods", "apis/networking.k8s.io/v1/networkpolicies"]
CONTEXT = ssl.create_default_context(cafile=STATE / "kubernetes/api.crt")
TOKEN = (STATE / "kubernetes/tokens.csv").read_text().split(",")[0]


def call(path):
    request = urllib.request.Request(f"https://10.200.0.1:15443/{path}", headers={"Authorization": f"Bearer {TOKEN}"})
    return urllib.request.urlopen(request, context=CONTEXT)


def matches(selector, it):
    assert set(selector) <= {"matchLabels"}, selector
    return selector.get("matchLabels", {}).items() <= it["metadata"].get("labels", {}).items()


def select(peer, home, namespaces, pods):
    assert set(peer) <= {"namespaceSelector", "podSelector"}, peer
    names = [home]
    if "namespaceSelector" in peer:
        names = [it["metadata"]["name"] for it in namespaces if matches(peer["namespaceSelector"], it)]
    return [pod for pod in pods if pod["metadata"]["namespace"] in names and matches(peer.get("podSelector", {}), pod)]


def addresses(pod):
    """Pairs of nftables' word for the family, and an address."""
    found = pod["status"].get("podIPs", []) if pod["status"]["phase"] in ("Pending", "Running") else []
    return [("ip6" if ":" in it["ip"] else "ip", it["ip"]) for it in found]


def port_matches(rule, pod):
    if not rule.get("ports"):
        return [""]
    named = {it.get("name"): it["containerPort"] for box in pod["spec"]["containers"] for it in box.get("ports", [])}
    assert all(set(it) == {"port", "protocol"} for it in rule["ports"]), rule
    ports = [(it["protocol"].lower(), named.get(it["port"], it["port"])) for it in rule["ports"]]
    return [f"{protocol} dport {port}" for protocol, port in ports if isinstance(port, int)]


def rules(namespaces, pods, policies):
    accepted, dropped = [], []
    for policy in policies:
        home, spec = policy["metadata"]["namespace"], policy["spec"]
        assert spec["policyTypes"] == ["Ingress"], spec
        for pod in select({"podSelector": spec["podSelector"]}, home, namespaces, pods):
            for family, address in addresses(pod):
                dropped.append(f"{family} daddr {address} meta l4proto {{ tcp, udp }} drop")
                for rule in spec.get("ingress", []):
                    peers = [it for peer in rule.get("from", []) for it in select(peer, home, namespaces, pods)]
                    sources = [f"{family} saddr {ip}" for it in peers for kind, ip in addresses(it) if kind == family]
                    for source in sources if rule.get("from") else [""]:
                        accepted += [f"{family} daddr {address} {source} {it} accept" for it in port_matches(rule, pod)]
    return ["ct state established,related accept", *accepted, *dropped]


def install(lines):
    chain = "\n".join(["chain forward { type filter hook forward priority -1;", *lines, "}"])
    run(
        "nft", "-f", "-", stdin=f"table inet policies\nflush table inet policies\ntable inet policies {{\n{chain}\n}}\n"
    )


def watch(kind, events):
    while True:
        for event in call(f"{kind}?watch=true"):
            events.put(event)


def main():
    events, installed = queue.SimpleQueue(), None
    for kind in KINDS:
        threading.Thread(target=watch, args=[kind, events], daemon=True).start()
    try:
        while events.get():
            if events.empty() and (wanted := rules(*(json.load(call(kind))["items"] for kind in KINDS))) != installed:
                install(wanted)
                installed = wanted
    finally:
        install(["drop"])


main()
