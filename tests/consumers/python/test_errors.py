"""Tests which exception each failure raises."""

import io
import os
import pickle
import signal
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path

import pytest
from conftest import CA, LETTER, TRIAL, TRUST, command, fails
from fairpost import (
    Client,
    FraudError,
    Identity,
    InvalidError,
    NotReleasedError,
    RejectedError,
    UnavailableError,
    UndecidedError,
    Verdict,
)


@contextmanager
def stopped(count):
    servers = [int(pid) for pid in os.environ["TRIAL_SERVERS"].split()[:count]]
    try:
        for pid in servers:
            os.kill(pid, signal.SIGSTOP)
        yield
    finally:
        for pid in servers:
            os.kill(pid, signal.SIGCONT)


def test_undecided_mail_is_retryable(client, anna, mail):
    error = pickle.loads(pickle.dumps(fails(UndecidedError, "UNDECIDED", client.proof, anna, mail)))
    assert (error.reason, error.retryable, error.retry_after, error.may_have_arrived) == ("UNDECIDED", True, 2, False)
    with pytest.raises(TimeoutError, match="no verdict within 0.1 s"):
        client.watch(anna, mail, timeout=0.1)


def test_outage_is_retryable(flavour, client, anna, mail):
    with stopped(4):
        error = fails(UnavailableError, "NOT_REACHED", flavour(TRUST, timeout=0.3).withdraw, anna, mail)
        assert client.inspect("sealed.eml") == mail
    assert error.retryable and error.retry_after > 0 and error.may_have_arrived
    assert client.withdraw(anna, mail) == Verdict.WITHDRAWN


def test_future_mail_says_how_long_to_wait(client):
    error = fails(InvalidError, "CREATED_LATER", client.inspect, TRIAL / "future.fairpost")
    assert 80_000 < error.retry_after <= 86_400 - 300


def test_expired_mail_stays_sealed(client, anna, ben):
    assert client.watch(anna, TRIAL / "expired.fairpost") == Verdict.EXPIRED
    fails(NotReleasedError, "EXPIRED", client.open, ben, TRIAL / "expired.fairpost")


def test_revoked_certificate_is_rejected(client, anna):
    eve = Identity.generate("eve@example.com", ca=CA)
    client.seal(anna, eve.card(), LETTER, "sealed.eml")
    secret = eve.to_secret()
    Path("eve.crt").write_text(secret[secret.index("-----BEGIN CERTIFICATE") :])
    Path("eve.revocation").write_bytes(command(f"fairpostctl ca revoke --ca {CA} --cluster {TRUST} eve.crt"))
    command("fairpostctl cert revoke --dir cluster eve.crt eve.revocation")
    assert not fails(RejectedError, "CERTIFICATE", client.open, eve, "sealed.eml").retryable


def test_fraud_is_proved_and_no_delivery(client, ben):
    sealed = TRIAL / "fraud.fairpost"
    proof = pickle.loads(pickle.dumps(fails(FraudError, "FRAUD", client.open, ben, sealed))).proof
    fails(FraudError, "FRAUD", client.verify, proof, sealed)
    fails(InvalidError, "PROOF", client.verify, proof)


def test_wrong_party_signs_nothing(client, anna, ben, mail):
    fails(InvalidError, "STRANGER", client.open, anna, "sealed.eml")
    fails(InvalidError, "STRANGER", client.refuse, anna, mail)
    fails(InvalidError, "STRANGER", client.withdraw, ben, mail)
    fails(InvalidError, "STRANGER", client.post, ben, mail)
    assert client.status(anna, mail) is None


def test_damaged_mail_signs_nothing(client, anna, ben):
    sealed = io.BytesIO()
    mail = client.seal(anna, ben.card(), LETTER, sealed, bare=True)
    for damaged in sealed.getvalue()[:-1], mail.header, LETTER, b"":
        fails(InvalidError, "MAIL", client.open, ben, damaged)
    assert client.status(anna, mail) is None


def test_wrong_evidence_does_not_verify(client, anna, ben, mail):
    client.open(ben, "sealed.eml")
    client.seal(anna, ben.card(), LETTER, "other.eml")
    for proof in client.proof(anna, mail), client.post(anna, mail):
        fails(InvalidError, "PROOF", client.verify, proof, "other.eml")
        for damaged in proof[:-1], proof[:-1] + bytes([proof[-1] ^ 1]), b"", "sealed.eml", b"%PDF-1.7\n":
            fails(InvalidError, "PROOF", client.verify, damaged, "sealed.eml")


def test_failed_sealing_writes_nothing(client, anna, ben):
    command("fairpostctl ca init --dir other --name Other")
    unknown = Identity.generate("ben@example.net", ca="other")
    fails(InvalidError, "CARD", client.seal, anna, unknown.card(), LETTER, "out")
    fails(InvalidError, "EVIDENCE", client.seal, unknown, anna.card(), LETTER, "out")
    fails(InvalidError, "IDENTITY", client.seal, Identity.generate("new@example.org"), ben.card(), LETTER, "out")
    fails(InvalidError, "ADDRESS", client.seal, anna, "ben.card", LETTER, "out")
    fails(InvalidError, "MAIL", client.seal, anna, ben.card(), b"\r\n", "out")
    fails(InvalidError, "LIFETIME", client.seal, anna, ben.card(), LETTER, "out", lifetime=timedelta(days=100))
    assert not Path("out").exists()


def test_wrong_arguments_are_explained(client, anna, ben, mail):
    card = ben.card()
    for kind, words, call in [
        (TypeError, "Card or an address", lambda: client.seal(anna, ben, LETTER, "out")),
        (TypeError, "Card.load", lambda: client.seal(anna, card.text, LETTER, "out")),
        (TypeError, "an Identity", lambda: client.status("anna.id", mail)),
        (TypeError, "only the header", lambda: client.open(ben, mail)),
        (TypeError, "binary file", lambda: client.seal(anna, card, io.StringIO("text"), "out")),
        (TypeError, "binary file", lambda: client.seal(anna, card, LETTER, io.StringIO())),
        (TypeError, "timedelta", lambda: client.seal(anna, card, LETTER, "out", lifetime=3)),
        (ValueError, "as bytes", lambda: client.seal(anna, card, LETTER.decode(), "out")),
        (ValueError, "replace the input", lambda: client.seal(anna, card, "sealed.eml", "./sealed.eml")),
        (ValueError, "one of en, de", lambda: client.certificate(b"", language="xx")),
        (ValueError, "Mars", lambda: client.certificate(b"", time_zone="Mars")),
        (ValueError, "positive", lambda: Client(TRUST, timeout=float("nan"))),
        (FileNotFoundError, "missing", lambda: client.seal(anna, card, LETTER, "missing/out")),
    ]:
        with pytest.raises(kind, match=words):
            call()
