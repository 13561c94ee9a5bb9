"""Runs the parts of the container test concurrently, inside the namespaces that `run` has created."""

import shutil
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import charts
import compose
import image
import kubernetes
import network
from runtime import Runtime
from support import run, say

# Each part, with the programs that it needs and that `run` can't install everywhere.
PARTS = {
    "kubernetes": (kubernetes.check, ["helm", "mailpit"]),
    "compose": (compose.check, ["docker-compose", "mailpit"]),
    "image": (image.check, []),
    "charts": (charts.check, ["helm"]),
}


def main():
    work, names = Path(sys.argv[1]), sys.argv[2:] or list(PARTS)
    if not set(names) <= set(PARTS):
        sys.exit(f"the parts are {', '.join(PARTS)}")
    # Keeps the state of podman and `ip netns` away from the machine's own.
    for directory in ["/run", "/dev/shm", "/var/lib/containers"]:
        Path(directory).mkdir(exist_ok=True)
        run("mount", "-t", "tmpfs", "tmpfs", directory)
    network.start()
    runtime = Runtime(work)

    def passes(name):
        check, programs = PARTS[name]
        if missing := [program for program in programs if not shutil.which(program)]:
            say(f"FAILED: {name} cannot run: the PATH lacks {' and '.join(missing)}, and there is no micromamba")
            return False
        began, directory = time.monotonic(), work / name
        directory.mkdir()
        try:
            check(runtime, directory)
        except Exception:  # noqa: BLE001 (reported with the logs, and the other parts go on)
            logs = [f"--- {log.name}\n{log.read_text()[-2000:]}\n" for log in sorted(directory.glob("*.log"))]
            say(f"FAILED: {name}\n{''.join(logs)}{traceback.format_exc()}")
            return False
        say(f"{name} passed in {time.monotonic() - began:.0f} s")
        return True

    with ThreadPoolExecutor() as pool:
        results = list(pool.map(passes, names))
    say("not run: a Docker engine, the Containerfile's build stage, Kubernetes, Grafana, the images of other projects")
    sys.exit(0 if all(results) else 1)


main()
