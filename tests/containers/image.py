"""Tests the archive from ops/packaging/image: its contents, and that Docker and podman run it."""

import json
import ssl
import stat

from support import IMAGE, ROOT, STATE, VERSION, run, shell

NAME = f"localhost/fairpost:{VERSION}"
PROGRAMS = ["fairpost", "fairpost-gateway", "fairpostctl", "fairpostd"]


def check():
    """Returns the paths of its programs, and leaves Docker without the image."""
    run("docker", "load", "--input", IMAGE)
    for program in PROGRAMS:
        assert VERSION in shell(f"docker run --rm --network none {NAME} {program} --version")
    root = STATE / "image"
    shell(f"mkdir {root}; docker create --name files {NAME}; docker export files | tar -x --numeric-owner -C {root}")
    check_contents(root, json.loads(shell(f"docker image inspect {NAME}"))[0]["Config"])
    shell(f"docker rm files; docker rmi {NAME}")

    podman = "podman --cgroup-manager cgroupfs --events-backend none --runtime crun"
    shell(f"{podman} load --input {IMAGE}")
    assert VERSION in shell(
        f"{podman} run --rm --network none --cgroups disabled --ulimit host {NAME} fairpost --version"
    )
    return [root / "usr/bin" / program for program in PROGRAMS]


def check_contents(root, config):
    files, labels = {f"/{path.relative_to(root)}": path.lstat() for path in root.rglob("*")}, config["Labels"]
    assert config["User"] == "65532:65532"
    assert "XDG_STATE_HOME=/state" in config["Env"] and "/state" not in files, "an opening would be lost"
    commands = [path for path in root.rglob("*") if path.parent.name in ("bin", "sbin") and not path.is_symlink()]
    assert sorted(path.name for path in commands) == ["busybox", *PROGRAMS], commands
    assert not [name for name, file in files.items() if file.st_mode & (stat.S_ISUID | stat.S_ISGID)]
    owned = sorted(name for name, file in files.items() if file.st_uid != 0)
    assert owned == ["/var/lib/fairpost", "/var/lib/fairpost-gateway"], owned

    context = ssl.create_default_context(cafile=root / "etc/ssl/certs/ca-certificates.crt")
    assert context.cert_store_stats()["x509_ca"] > 100
    for name in ["fairpost/LICENSE-MIT", "fairpost/LICENSE-APACHE", "libc6/copyright", "libstdc++6/copyright"]:
        assert (root / "usr/share/doc" / name).read_text()
    assert (root / "usr/share/doc/busybox/copyright").read_text()
    assert "librocksdb-sys" in (root / "usr/share/doc/fairpost/libraries.txt").read_text()
    assert labels["org.opencontainers.image.version"] == VERSION
    assert f'license = "{labels["org.opencontainers.image.licenses"]}"' in (ROOT / "Cargo.toml").read_text()
    assert f"ARG VERSION={VERSION}\n" in (ROOT / "Containerfile").read_text()
