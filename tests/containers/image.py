"""Tests the image's contents, and runs a key ceremony and a certified mail in it."""

import ssl
import stat
from pathlib import Path

import mail
from network import new_host
from support import ROOT, stop

PROGRAMS = ["fairpost", "fairpost-gateway", "fairpostctl", "fairpostd"]


def check(runtime, directory):
    check_contents(runtime)
    desk = mail.Desk(runtime, directory / "desk", new_host())
    for program in PROGRAMS:
        assert runtime.version in desk.run(f"{program} --version")
    refused = runtime.run(desk.container, "fairpostctl", "init", "--dir", "/var/lib/fairpost-gateway", codes=[1])
    assert "Read-only file system" in refused.stderr, refused.stderr

    desk.run("fairpostctl init --dir .")
    commands = {name: ["fairpostd", "run", "--config", f"{name}/fairpostd.toml"] for name in ["n1", "n2", "n3", "n4"]}
    servers = [runtime.start(desk.container, command, directory / f"{name}.log") for name, command in commands.items()]
    desk.run("fairpostctl key ceremony --dir .")
    mail.exchange(desk)
    assert (desk.directory / "n1/share.toml").stat().st_uid == 65532
    stop(*servers)


def check_contents(runtime):
    files, labels = runtime.files, runtime.config["Labels"]
    assert runtime.config["User"] == "65532:65532"
    commands = [Path(name) for name in files if Path(name).parent.name in ("bin", "sbin")]
    assert sorted(path.name for path in commands) == PROGRAMS, commands
    assert not [name for name, file in files.items() if file.st_mode & (stat.S_ISUID | stat.S_ISGID)]
    owned = sorted(name for name, file in files.items() if file.st_uid != 0)
    assert owned == ["/var/lib/fairpost", "/var/lib/fairpost-gateway"], owned

    context = ssl.create_default_context(cafile=runtime.root / "etc/ssl/certs/ca-certificates.crt")
    assert context.cert_store_stats()["x509_ca"] > 100
    for name in ["fairpost/LICENSE-MIT", "fairpost/LICENSE-APACHE", "libc6/copyright", "libstdc++6/copyright"]:
        assert (runtime.root / "usr/share/doc" / name).read_text()
    assert "librocksdb-sys" in (runtime.root / "usr/share/doc/fairpost/libraries.txt").read_text()
    assert labels["org.opencontainers.image.version"] == runtime.version
    assert f'license = "{labels["org.opencontainers.image.licenses"]}"' in (ROOT / "Cargo.toml").read_text()
    assert f"ARG VERSION={runtime.version}\n" in (ROOT / "Containerfile").read_text()
