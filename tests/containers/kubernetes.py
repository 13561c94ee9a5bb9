"""Follows docs/operating/kubernetes.md on a real Kubernetes, from the installation to a disaster recovery."""

import os
from pathlib import Path

import gateway
import members
import postfix
import recovery
import released_values
import stand_ins
import two_gateways
from cluster import PAGE, REPOSITORY
from support import DESK, ENGINES, IMAGE, ROOT, VERSION, run, say, shell

os.environ |= {"FAIRPOSTCTL_CLUSTER": f"{DESK}/cluster.trust", "FAIRPOSTCTL_OPERATOR": f"{DESK}/ada.key"}


def start():
    pause = stand_ins.idle("localhost/pause:1", "65535:65535")
    run(ENGINES / "start-kubernetes", IMAGE, pause, stand_ins.mailpit(), stand_ins.postfix())
    for tag in [VERSION, "next"]:
        shell(f"ctr --namespace k8s.io images tag localhost/fairpost:{VERSION} {REPOSITORY}:{tag}")
    Path("ops").symlink_to(ROOT / "ops")


STEPS = [
    start,
    members.install,
    members.operate,
    members.rebuild_a_ledger,
    gateway.prepare,
    gateway.install,
    postfix.check_trusted_ports,
    members.replace_one,
    gateway.restore,
    two_gateways.move_to_postgresql,
    two_gateways.upgrade_under_load,
    recovery.lose_three_members,
    recovery.recover,
    released_values.upgrade,
]


def check():
    try:
        for step in STEPS:
            step()
            say(f"{step.__module__}.{step.__name__}")
    except Exception:
        say(shell("kubectl get pods,events --all-namespaces", codes=[0, 1])[-8000:])
        raise
    PAGE.assert_all_used()
