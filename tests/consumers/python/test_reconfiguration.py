"""Tests that an outdated trust file works."""

import shutil
from pathlib import Path

import pytest
from conftest import HANG, LETTER, TRUST, command
from fairpost import Client, Identity, InvalidError


def test_clients_learn_of_a_new_ca(anna: Identity, monkeypatch: pytest.MonkeyPatch) -> None:
    old = shutil.copy(TRUST, "old.trust")
    # These have just asked the cluster, so only a failure makes them ask again.
    sealer, inspector = Client(old, timeout=HANG), Client(old, timeout=HANG)
    sealer.seal(anna, anna.card(), LETTER, "sealed.eml")
    inspector.inspect("sealed.eml")

    command("fairpostctl ca init --dir next")
    Path("change").write_bytes(command("fairpostctl authority add next/ca.crt --dir cluster"))
    for step in "approve", "apply":
        command(f"fairpostctl change {step} change --dir cluster")
    dora = Identity.generate("dora@example.com", ca="next")

    for client in sealer, Client(old, timeout=HANG):
        Path("sealed.eml").unlink()
        mail = client.seal(dora, dora.card(), LETTER, "sealed.eml")
        assert inspector.inspect("sealed.eml") == Client(old, timeout=HANG).inspect("sealed.eml") == mail
    offline = Client(old, offline=True)
    monkeypatch.setenv("FAIRPOST_OFFLINE", "1")
    for client in offline, Client(old):
        with pytest.raises(InvalidError):
            client.inspect("sealed.eml")
