"""Runs containers of the image: with podman if it starts, else from the unpacked layers in namespaces.

Every container has a read-only root, no capabilities and no way to gain any.
"""

import json
import os
import shlex
import tarfile
from dataclasses import dataclass, field
from pathlib import Path

from network import OUTSIDE, Host
from support import run, say, spawn


@dataclass
class Container:
    host: Host
    # Each is (source, target, is_read_only). A source is a Path, or the name of a volume.
    mounts: list = field(default_factory=list)
    tmpfs: list = field(default_factory=list)
    environment: dict = field(default_factory=dict)
    # "UID:GID"; none: the image's user.
    user: str | None = None


class Runtime:
    def __init__(self, work):
        self.work, self.root = work, work / "root"
        self.unpack(work / "image.tar")
        store = ["--root", work / "store", "--runroot", "/run/store", "--events-backend=none"]
        self.podman = ["podman", *store, "--cgroup-manager=cgroupfs", "--runtime=crun"]
        problem = (
            "FAIRPOST_RUNTIME says so" if os.environ.get("FAIRPOST_RUNTIME") == "namespaces" else self.try_podman()
        )
        if problem:
            self.podman = None
        say(
            f"running the image in namespaces, NOT with podman: {problem}"
            if problem
            else "running the image with podman"
        )

    def unpack(self, path):
        self.root.mkdir()
        with tarfile.open(path) as archive:
            [manifest] = json.load(archive.extractfile("manifest.json"))
            [self.name] = manifest["RepoTags"]
            self.config = json.load(archive.extractfile(manifest["Config"]))["config"]
            for layer in manifest["Layers"]:
                with tarfile.open(fileobj=archive.extractfile(layer)) as files:
                    files.extraction_filter = lambda member, _: member
                    files.extractall(self.root, numeric_owner=True)
        self.version = self.name.rpartition(":")[2]
        self.files = {f"/{path.relative_to(self.root)}": path.lstat() for path in self.root.rglob("*")}

    def try_podman(self):
        """Returns why podman can't be used here, if it can't. Fails the test if podman rejects the image archive."""
        started = run(*self.podman, "info", codes=range(256))
        if started.returncode == 0:
            run(*self.podman, "load", "--quiet", "--input", self.work / "image.tar")
            started = self.run(Container(OUTSIDE), "fairpost", "--version", codes=range(256))
        return started.returncode != 0 and f"exit code {started.returncode}, {started.stderr.strip()}"

    def run(self, container, *command, **options):
        return run(*self.command_line(container, command), **options)

    def start(self, container, command, log):
        return spawn(self.command_line(container, command), log)

    def volume(self, name):
        return self.work / "store/volumes" / name / "_data"

    def command_line(self, container, command):
        return [*(self.in_podman if self.podman else self.in_namespaces)(container), *command]

    def in_podman(self, container):
        line = [*self.podman, "run", "--rm", "--pull=never", "--cgroups=disabled", "--log-driver=none", "--no-hosts"]
        line += ["--read-only", "--read-only-tmpfs=false", "--cap-drop=all", "--security-opt=no-new-privileges"]
        line += ["--http-proxy=false", f"--network=ns:{container.host.namespace}"]
        # podman's defaults may exceed what this process is allowed to grant.
        line += ["--ulimit=host"]
        line += [f"--user={container.user}"] if container.user else []
        line += [f"--env={name}={value}" for name, value in container.environment.items()]
        line += [f"--tmpfs={target}" for target in container.tmpfs]
        line += [f"--volume={source}:{target}:{'ro' if ro else 'rw'}" for source, target, ro in container.mounts]
        return [*line, self.name]

    def in_namespaces(self, container):
        def inside(target, is_file=False):
            path = self.root / target.lstrip("/")
            (path.parent if is_file else path).mkdir(parents=True, exist_ok=True)
            if is_file:
                path.touch()
            return path

        steps = [["mount", "--bind", "-o", "ro", self.root, self.root]]
        steps += [["mount", "-t", "proc", "proc", inside("/proc")], ["mount", "--rbind", "/dev", inside("/dev")]]
        steps += [["mount", "-t", "tmpfs", "tmpfs", inside(target)] for target in container.tmpfs]
        for source, target, ro in container.mounts:
            path = source if isinstance(source, Path) else self.volume(source)
            if not path.exists():
                # As a container engine fills a new volume.
                path.parent.mkdir(parents=True)
                run("cp", "-a", inside(target), path)
            steps.append(["mount", "--bind", "-o", "ro" if ro else "rw", path, inside(target, path.is_file())])
        user, group = (container.user or self.config["User"]).split(":")
        variables = [*self.config["Env"], *(f"{name}={value}" for name, value in container.environment.items())]
        enter = ["env", "-i", *variables, "/usr/bin/setpriv", "--no-new-privs"]
        enter += ["/usr/bin/unshare", f"--root={self.root}", f"--wd={self.config['WorkingDir']}"]
        steps.append(["exec", *enter, f"--setuid={user}", f"--setgid={group}"])
        script = " && ".join(shlex.join(map(str, step)) for step in steps)
        return [*container.host.enter, "unshare", "--mount", "sh", "-c", f'{script} "$@"', "sh"]
