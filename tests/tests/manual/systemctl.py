#!/usr/bin/env python3
"""A stand-in for systemctl, which runs Fairpost's units without systemd for the manual's tests.

It runs the unit's ExecStart as the unit's user and receives its sd_notify(3) messages; `start` returns at READY=1. Of the
unit's sandboxing, only ProcSubset, ProtectProc, and the read-only /etc and /var/lib of ProtectSystem=strict are
enforced.
"""

import os
import pathlib
import pwd
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time

UNITS = pathlib.Path(os.environ["FAIRPOST_UNITS"])
START_SECONDS = 200
STOP_SECONDS = 200
GATEWAY = "fairpost-gateway"
PROTECT = 'mount --bind "$0" "$0"; mount -o remount,bind,ro /etc; mount -o remount,bind,ro /var/lib; exec "$@"'


def full(name):
    """Returns the unit's full name. All but the mail gateway are instances of the servers' template unit."""
    return f"{name}.service" if name == GATEWAY else f"fairpostd@{name}.service"


def unit(name):
    """Returns the unit's [Service] settings and its description."""
    text = (UNITS / full(name).replace(f"@{name}", "@")).read_text().replace("%i", name)
    lines = [line.partition("=") for line in text.splitlines() if "=" in line and not line.startswith("#")]
    return {key: value for key, _, value in lines}


def file(name, kind):
    return UNITS / f"{name}.{kind}"


def tell(name, kind, text):
    """Atomically writes one of the instance's state files."""
    new = UNITS / f"{name}.{kind}.new"
    new.write_text(text)
    new.replace(file(name, kind))


def told(name, kind):
    """Reads one of the instance's state files; None if it does not exist."""
    try:
        return file(name, kind).read_text()
    except FileNotFoundError:
        return None


def process(name):
    """Returns the instance's PID, if it is running."""
    try:
        number = int(file(name, "pid").read_text())
        os.kill(number, 0)
        return number
    except (FileNotFoundError, ProcessLookupError, ValueError):
        return None


def wait(what, seconds, probe):
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        found = probe()
        if found is not None:
            return found
        time.sleep(0.02)
    sys.exit(f"systemctl: {what} took longer than {seconds} s")


def supervise(name, settings):
    """Runs the instance until it exits. Called in a separate process."""
    user = pwd.getpwnam(settings["User"])
    state = pathlib.Path("/var/lib", settings["StateDirectory"])
    state.mkdir(parents=True, exist_ok=True)
    state.chmod(int(settings["StateDirectoryMode"], 8))
    os.chown(state, user.pw_uid, user.pw_gid)
    manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    file(name, "notify").unlink(missing_ok=True)
    manager.bind(str(file(name, "notify")))
    file(name, "notify").chmod(0o777)
    manager.settimeout(0.05)
    program, *arguments = shlex.split(settings["ExecStart"])
    environment = {
        "PATH": os.environ["PATH"],
        "NOTIFY_SOCKET": str(file(name, "notify")),
        "WATCHDOG_USEC": str(int(settings["WatchdogSec"].removesuffix("s")) * 1_000_000),
    }
    if name != GATEWAY:
        # All servers share one machine here, so each listens on its own address.
        address = socket.gethostbyname(f"{name}.example.org")
        environment["FAIRPOSTD_METRICS_LISTEN"] = f"{address}:7500"
        if "[::]:7400" in pathlib.Path(settings["AssertPathExists"]).read_text():
            environment["FAIRPOSTD_LISTEN"] = f"{address}:7400"
    proc = f"hidepid={settings['ProtectProc']}" + (",subset=pid" if settings.get("ProcSubset") == "pid" else "")
    sandbox = f"mount -t proc -o {proc} proc /proc; {PROTECT}"
    with open(file(name, "log"), "a", encoding="utf8") as log:
        running = subprocess.Popen(
            ["unshare", "--mount", "sh", "-ec", sandbox, state, "setpriv", f"--reuid={user.pw_uid}",
             f"--regid={user.pw_gid}", "--clear-groups", shutil.which(pathlib.Path(program).name), *arguments],
            cwd="/", env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
            umask=int(settings["UMask"], 8),
        )  # fmt: skip
    tell(name, "pid", str(running.pid))
    while running.poll() is None:
        try:
            message = manager.recv(4096).decode()
        except TimeoutError:
            continue
        for line in message.splitlines():
            key, _, value = line.partition("=")
            if key in ("READY", "STATUS"):
                tell(name, key.lower(), value)
    tell(name, "ended", str(running.returncode))
    file(name, "pid").unlink(missing_ok=True)


def start(name):
    if process(name):
        return
    for kind in ("ready", "status", "ended"):
        file(name, kind).unlink(missing_ok=True)
    if not pathlib.Path(unit(name)["AssertPathExists"]).exists():
        sys.exit(f"Assertion failed on job for {full(name)}.")
    if os.fork() == 0:
        os.setsid()
        with open(os.devnull, "r+b") as nothing:
            for stream in (0, 1, 2):
                os.dup2(nothing.fileno(), stream)
        supervise(name, unit(name))
        os._exit(0)

    def serves():
        if file(name, "ended").exists():
            return False
        return True if file(name, "ready").exists() else None

    if not wait(f"starting {name}", START_SECONDS, serves):
        log = file(name, "log").read_text().splitlines()
        sys.exit(f"Job for {full(name)} failed: {log[-1:]}")


def stop(name):
    number = process(name)
    if number:
        os.kill(number, signal.SIGTERM)
        wait(f"stopping {name}", STOP_SECONDS, lambda: process(name) is None or None)
        code = wait("its end", STOP_SECONDS, lambda: told(name, "ended"))
        if code != "0":
            sys.exit(f"{full(name)} ended with {code}")


def reload(name):
    number = process(name)
    if not number:
        sys.exit(f"{full(name)} is not active, cannot reload.")
    command = unit(name)["ExecReload"].removeprefix("/usr/bin/").replace("$MAINPID", str(number))
    subprocess.run(shlex.split(command), check=True)


def status(name):
    number = process(name)
    print(f"{full(name)} - {unit(name)['Description']}")
    print(f"     Active: {'active (running)' if number else 'inactive (dead)'}")
    if not number:
        sys.exit(3)
    # The first health status arrives shortly after READY=1.
    words = wait("a status", START_SECONDS, lambda: told(name, "status"))
    print(f'     Status: "{words}"')


def main():
    verb, *words = sys.argv[1:]
    names = [word.removeprefix("fairpostd@").removesuffix(".service") for word in words if not word.startswith("-")]
    verbs = {
        "start": [start], "enable": [start] if "--now" in words else [], "stop": [stop], "restart": [stop, start],
        "status": [status], "reload": [reload], "disable": [stop] if "--now" in words else [],
    }  # fmt: skip
    if verb not in verbs or not names:
        sys.exit(f"systemctl: this stand-in knows no {verb} {words}")
    for name in names:
        for act in verbs[verb]:
            act(name)


main()
