"""What the tests on Kubernetes share: the manual's page, and small calls of kubectl."""

import json
from pathlib import Path

from manual import Page
from support import eventually, shell

PAGE = Page("kubernetes.md")
REPOSITORY = "registry.example.org/fairpost"
# Four members and a gateway with the default requests do not fit on a small machine.
SMALL = {"resources": {"requests": {"cpu": "200m", "memory": "128Mi"}}}


def get(arguments):
    return json.loads(shell(f"kubectl get {arguments} --output json"))


def execute(pod, command, **options):
    return shell(f"kubectl exec -i {pod} -- {command}", **options)


def with_values(name, values):
    """A replacement that gives `helm install` further values."""
    Path(f"{name}.json").write_text(json.dumps(SMALL | values))
    return "helm install", f"helm install --values {name}.json"


def check_report(pod, command, about_the_test):
    """Asserts that the program's self-check passes, except for checks of this machine's disk or the test's values."""

    def between_elections():
        # Servers that have just been ready may elect again, while restarted ones reconnect.
        report = execute(pod, f"{command} --output json", codes=[0, 2])
        return not any(text in report for text in ("no leader", "no working leader")) and report

    checks = json.loads(eventually("a leader", between_elections))["checks"]
    wrong = [it for it in checks if it["level"] not in ("ok", "note") and it["check"] not in about_the_test]
    assert checks and not wrong, wrong
