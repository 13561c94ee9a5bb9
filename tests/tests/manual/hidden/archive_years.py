"""Tests ops/examples/renew-seal as years pass, and compares Fairpost's day with pyHanko's result.

It runs under faketime, as do the programs that it starts. Its argument names the scenario.
"""

import json
import logging
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any

from archive_pki import ENDS, FOLDER, URL, days, openssl
from click.testing import CliRunner
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from pyhanko.cli import cli_root

TRUST = ["--trust", "roots.pem", "--trust-replace"]
VERIFY = ["fairpost", "verify", "--cluster", "cluster.trust", "--seal-ca", "roots.pem"]
RENEW = ["/usr/share/fairpost/examples/renew-seal", "--timestamp-url", URL]
EACH = Path("archive/-each one's $(name).pdf")
MISSED, LATE_START, NEVER = Path("missed.pdf"), Path("late-start.pdf"), Path("never.pdf")


def go_to(year: float) -> None:
    print("year", year, flush=True)
    (FOLDER / "year").write_text(str(year))
    os.environ["FAKETIME"] = f"+{days(year)}d"


@contextmanager
def outage(switch: str) -> Iterator[None]:
    (FOLDER / switch).touch()
    yield
    (FOLDER / switch).unlink()


def pyhanko(*words: str | Path) -> bool:
    # Each run adds its own.
    logging.root.handlers.clear()
    result = CliRunner().invoke(cli_root, ["sign", *map(str, words), *TRUST])
    assert result.exit_code == 0 or "INTACT:UNTRUSTED" in result.output, result.output
    return result.exit_code == 0


def verify(*command: str | Path, is_expired: bool = False) -> str:
    """Expects the exit code of a valid proof without content, or that of an expired seal."""
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == (4 if is_expired else 5), done
    return done.stdout


def cited(name: str) -> dict[str, str]:
    one = x509.load_pem_x509_certificate((FOLDER / f"{name}.pem").read_bytes())
    return {
        "subject": one.subject.rfc4514_string(),
        "issuer": one.issuer.rfc4514_string(),
        "serial": one.serial_number.to_bytes((one.serial_number.bit_length() + 7) // 8, "big").hex(),
        "not_before": f"{one.not_valid_before_utc:%FT%TZ}",
        "not_after": f"{one.not_valid_after_utc:%FT%TZ}",
        "fingerprint": one.fingerprint(SHA256()).hex(),
    }


def judge(file: Path, year: float, unit: int, pyhanko_differs: bool = False) -> Any:
    """Expects a valid proof, and a trusted seal that lasts as long as this time-stamp unit. Returns the seal."""
    limit, is_expired = cited(f"unit-{unit}"), year > ENDS[f"unit-{unit}"]
    said = json.loads(verify(*VERIFY, "-o", "json", file, is_expired=is_expired))
    seal = said["seal"]
    assert said["valid"] and said["finding"]["verdict"] == "released", said
    assert (seal["status"], seal["level"], seal["timestamp_trusted"]) == ("trusted", "B-LT", True), seal
    assert (seal["valid_until"], seal["limited_by"], seal["expired"]) == (limit["not_after"], limit, is_expired), seal
    assert seal["signer_certificates"] == [cited("seal"), cited("root-1")], seal
    assert seal["timestamp_certificates"] == [cited("unit-0"), cited("root-1")], seal
    text = verify(*VERIFY, file, is_expired=is_expired)
    assert f"validated until {limit['not_after']}" in text and "whether a certificate was revoked" in text, text
    for caution in ("has EXPIRED", "seal has expired", "proof inside the PDF is not affected"):
        assert (caution in text) == is_expired, text
    assert ("\nGap " in text) == bool(seal["gap"]), text
    assert pyhanko("adesverify", file) == (not is_expired and not pyhanko_differs), file
    return seal


def renew(file: Path, expected: str, *options: str, warning: str = "") -> None:
    """`expected` is "renewed", "due", "not due", or the script's reason for a failure."""
    before, mode, names = file.read_bytes(), file.stat().st_mode, set(file.parent.iterdir())
    done = subprocess.run([*RENEW, *options, "--", file], capture_output=True, text=True, check=False)
    if expected in ("renewed", "due", "not due"):
        assert done.returncode == 0 and (": due" in done.stdout) == (expected != "not due"), done
        assert warning in done.stderr and bool(done.stderr) == bool(warning), done
    else:
        assert done.returncode == 1 and f"NOT RENEWED: {expected}" in done.stderr, done
    assert (file.read_bytes() != before) == (expected == "renewed") and file.read_bytes().startswith(before), done
    assert (file.stat().st_mode, set(file.parent.iterdir())) == (mode, names)


def failures_leave_the_file_alone() -> None:
    go_to(5.1)
    renew(EACH, "due", "--dry-run")
    renew(EACH, "no gain")
    go_to(5.5)
    with outage("down"):
        renew(EACH, "pyHanko failed")
    renew(Path("certificate.pdf"), "symbolic link")
    for wrong_call in ([EACH, NEVER], ["--seal-ca", "missing.pem", EACH], ["--dryrun", EACH]):
        assert subprocess.run([*RENEW, *wrong_call], check=False).returncode == 2

    command = Path(shutil.which("pyhanko") or "")
    real = command.read_text()
    command.write_text(real.replace("exec ", "") + 'for last; do :; done; echo "% a note" >> "$last"\n')
    renew(EACH, "bad copy")
    command.write_text(real)

    amended = Path("amended.pdf")
    amended.write_bytes(NEVER.read_bytes() + b"% a note\n")
    renew(amended, "not trusted")
    assert subprocess.run([*VERIFY, "--save-sealed", LATE_START, amended], check=False).returncode == 4
    renew(LATE_START, "renewed", warning="expired before this first renewal")


def offline_validation_needs_a_time() -> None:
    go_to(1)
    (FOLDER / "down").touch()
    sealed = x509.load_pem_x509_certificate((FOLDER / "seal.pem").read_bytes()).not_valid_before_utc
    for file in (NEVER, EACH):
        assert not pyhanko("adesverify", file)
        assert pyhanko("adesverify", "--validation-time", (sealed + timedelta(days=1)).isoformat(), file)
    (FOLDER / "down").unlink()


def ca_failures() -> None:
    """Only the old certificates are affected, so each new time stamp could be added."""
    waiting, forced, revoked = (shutil.copyfile(NEVER, Path(name)) for name in ("a.pdf", "b.pdf", "c.pdf"))
    go_to(0.5)
    with outage("down-seal"):
        renew(waiting, "pyHanko failed")
        renew(forced, "renewed", "--force", warning="cannot validate the seal")
    renew(waiting, "renewed")

    index = (FOLDER / "index.txt").read_text()
    openssl(0.4, "ca -config openssl.cnf -revoke seal.pem -crl_reason superseded -cert root-1.pem -keyfile root-1.key")
    renew(revoked, "renewed", warning="revoked")
    judge(revoked, 0.5, 0)
    (FOLDER / "index.txt").write_text(index)

    go_to(5.5)
    with outage("down-unit-0"):
        renew(waiting, "previous time stamp not validated")
        renew(forced, "renewed", "--force", warning="may reject")
    go_to(5.6)
    renew(waiting, "renewed")
    go_to(7)
    judge(waiting, 7, 1)
    judge(forced, 7, 1, pyhanko_differs=True)


def thirty_years() -> None:
    shutil.copyfile("certificate.pdf", EACH)
    EACH.chmod(0o444)
    offline_validation_needs_a_time()
    go_to(4.9)
    renew(EACH, "not due")
    for file in (EACH, NEVER):
        judge(file, 4.9, 0)
    failures_leave_the_file_alone()

    for unit in range(1, 6):
        go_to(6 * unit - 0.5)
        renew(EACH, "renewed")
        if unit == 1:
            shutil.copyfile(EACH, MISSED)
        go_to(year := 6 * unit + 0.5)
        if unit == 1:
            judge(LATE_START, year, 1, pyhanko_differs=True)
        if unit == 2:
            renew(MISSED, "expired")
            assert pyhanko("timestamp", "--timestamp-url", "http://tsa.example.org", MISSED, "late.pdf")
            Path("late.pdf").rename(MISSED)
        assert [one["status"] for one in judge(EACH, year, unit)["renewals"]] == ["counted"] * (unit + 1)
        assert judge(NEVER, year, 0)["renewals"] == []
        missed = judge(MISSED, year, 1)
        gap = {"from": missed["valid_until"], "until": missed["renewals"][-1]["time"]}
        assert missed["gap"] == (gap if unit > 1 else None), missed

    # Without the roots, no renewal counts, and the caution says how to change that.
    text = verify(*VERIFY[:-2], EACH)
    assert "without the untrusted renewals" in text and "add its CA to --seal-ca" in text, text


{"ca_failures": ca_failures, "thirty_years": thirty_years}[sys.argv[1]]()
