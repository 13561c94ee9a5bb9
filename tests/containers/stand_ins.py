"""Makes image archives in place of those from a registry. Users, entry points and volumes are as upstream."""

import hashlib
import io
import json
import re
import shutil
import tarfile
import tempfile
from pathlib import Path

from support import ROOT, STATE, TOOLS, run

MIRROR = "10.200.0.1:15080"
# The stand-in for the compile step.
CARGO = """#!/bin/sh -e
case $1 in
build) mkdir -p target/release && cp /opt/programs/* target/release ;;
metadata | tree) cat "/opt/$1" ;;
*) exit 64 ;;
esac
"""


def archive(name, config, root=None, base=None):
    """Writes an archive for `docker load`, from a directory on top of a layer from engines/fetch."""
    directory = Path(tempfile.mkdtemp())
    layers = [TOOLS / base / "layer.tar"] if base else []
    if root:
        layers.append(directory / "layer.tar")
        run("tar", "-cf", layers[-1], "-C", root, ".")
    digests = []
    with tarfile.open(directory / "image.tar", "w") as tar:
        for layer in layers:
            with layer.open("rb") as file:
                digests.append(hashlib.file_digest(file, "sha256").hexdigest())
            tar.add(layer, f"{digests[-1]}.tar")
        image = {
            "architecture": run("dpkg", "--print-architecture").stdout.strip(),
            "os": "linux",
            "config": {"Env": ["PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"]} | config,
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}" for digest in digests]},
        }
        manifest = [{"Config": "config.json", "RepoTags": [name], "Layers": [f"{digest}.tar" for digest in digests]}]
        for path, content in [("config.json", image), ("manifest.json", manifest)]:
            data, member = json.dumps(content).encode(), tarfile.TarInfo(path)
            member.size = len(data)
            tar.addfile(member, io.BytesIO(data))
    return directory / "image.tar"


def new_root():
    root = Path(tempfile.mkdtemp())
    root.chmod(0o755)
    return root


def with_program(name):
    """A root directory with this program in /bin, and its libraries."""
    root, program = new_root(), shutil.which(name)
    run("install", "-D", program, root / "bin" / name)
    run("install", "-d", "-m", "1777", root / "tmp")
    for library in re.findall(r"/\S+", run("ldd", program, codes=[0, 1]).stdout):
        run("cp", "-L", "--parents", library, root)
    return root


def mailpit():
    return archive("docker.io/axllent/mailpit:v1.30.1", {"Entrypoint": ["/bin/mailpit"]}, with_program("mailpit"))


def prometheus():
    root = with_program("prometheus")
    run("install", "-d", "-o", "65534", "-g", "65534", root / "prometheus")
    config = {
        "User": "65534:65534",
        "Volumes": {"/prometheus": {}},
        "WorkingDir": "/prometheus",
        "Entrypoint": ["/bin/prometheus"],
        "Cmd": ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"],
    }
    return archive("docker.io/prom/prometheus:v3.5.0", config, root)


def idle(name, user):
    return archive(name, {"User": user, "Entrypoint": ["/bin/catatonit", "-P"]}, with_program("catatonit"))


def postfix():
    return archive("localhost/postfix:1", {}, base="postfix")


def builder(programs):
    """Debian with a cargo that copies these programs, and with clang only in dpkg's list. Its apt asks MIRROR."""
    root = new_root()
    with tarfile.open(TOOLS / "builder/layer.tar") as layer:
        status = layer.extractfile("./var/lib/dpkg/status").read().decode()
    for package in ["clang", "libclang-dev"]:
        status += f"Package: {package}\nStatus: install ok installed\nArchitecture: all\nVersion: 9:9\n"
        status += "Maintainer: nobody\nDescription: stand-in\n\n"
    suites = (TOOLS / "mirror").glob("*/dists/*")
    files = {
        "var/lib/dpkg/status": status,
        "etc/apt/sources.list": "".join(f"deb http://{MIRROR}/{it.parents[1].name} {it.name} main\n" for it in suites),
        "etc/apt/apt.conf.d/no-languages": 'Acquire::Languages "none";\n',
        "opt/metadata": (STATE.parent / "metadata").read_text().replace(str(ROOT), "/src"),
        "opt/tree": (STATE.parent / "tree").read_text(),
        "usr/local/bin/cargo": CARGO,
        "usr/local/bin/rustc": "#!/bin/sh\necho /opt/rust\n",
    }
    for name, text in files.items():
        run("install", "-D", "-m", "755" if "/bin/" in name else "644", "/dev/stdin", root / name, stdin=text)
    run("install", "-D", "-t", root / "opt/programs", *programs)
    [name] = re.findall(r"ARG BUILDER=(.*)", (ROOT / "Containerfile").read_text())
    return archive(name, {}, root, base="builder")
