"""Tests identities, cards and trust files."""

import codecs
import io
import pickle
from datetime import UTC, datetime
from email.message import EmailMessage
from pathlib import Path

import pytest
from conftest import CA, LETTER, TRUST, command, fails
from fairpost import Card, Client, Identity, InvalidError

SAVED = {
    "crlf": lambda text: text.replace("\n", "\r\n").encode(),
    "bom": lambda text: codecs.BOM_UTF8 + text.replace("\n", "\r\n").encode(),
    "utf-16": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
}


def test_identity_is_certified_by_request(anna, ben):
    carol = Identity.generate("Carol <carol@example.com>")
    assert (carol.address, carol.expires) == ("carol@example.com", None)
    assert "certificate_request()" in str(fails(InvalidError, "IDENTITY", carol.card))
    Path("carol.csr").write_text(carol.certificate_request())
    issued = command("fairpostctl ca issue --ca cluster/ca --address carol@example.com --csr carol.csr")
    fails(InvalidError, "CERTIFICATE", ben.install, issued)
    carol.install(io.BytesIO(issued), CA / "ca.crt")
    assert carol.expires > datetime.now(UTC)
    carol.save(Path("carol.id"))
    client = Client(TRUST)
    client.seal(anna, Card.load(command("fairpost identity card carol.id")), LETTER, "sealed.eml")
    assert client.open(Identity.load("carol.id"), "sealed.eml").read() == LETTER


def test_identity_files_are_private_and_kept(anna, ben):
    path = Path("saved.id")
    anna.save(path)
    assert path.stat().st_mode & 0o777 == 0o600
    with pytest.raises(FileExistsError):
        ben.save(path)
    assert Identity.load(path).address == anna.address
    ben.save(path, overwrite=True)
    assert Identity.load(path).to_secret() == ben.to_secret()
    path.chmod(0o644)
    assert "chmod 600" in str(fails(InvalidError, "FILE", Identity.load, path))


def test_secrets_stay_out_of_repr_and_pickle(anna):
    assert repr(anna) == "<fairpost.Identity anna@example.org>"
    assert repr(anna.card()) == "Card(address='anna@example.org')"
    with pytest.raises(TypeError):
        pickle.dumps(anna)
    assert "PRIVATE" not in Card.load((anna.to_secret() + anna.card().text).encode()).text


@pytest.mark.parametrize("save", SAVED.values(), ids=SAVED)
def test_files_saved_on_windows_work(save, anna, ben):
    for name, text in {"trust": TRUST.read_text(), "card": ben.card().text, "id": anna.to_secret()}.items():
        Path(name).write_bytes(save(text))
    Path("id").chmod(0o600)
    client = Client("trust")
    client.seal(Identity.load("id"), Card.load("card"), LETTER, "sealed.eml")
    sealed = save(Path("sealed.eml").read_text())
    assert client.open(Identity.from_secret(save(ben.to_secret())), sealed).read() == LETTER


def test_card_is_found_in_a_mail(ben):
    card, message = ben.card(), EmailMessage()
    message["From"], message["Subject"] = ben.address, "My card"
    message.add_attachment(card.text.encode(), "application", "octet-stream", filename="ben.card")
    assert Card.load(message.as_bytes()) == card


def test_wrong_files_name_their_cause(ben):
    Path("ben.card").write_text(ben.card().text)
    fails(InvalidError, "TRUST", Client, "ben.card")
    fails(InvalidError, "CARD", Card.load, TRUST)
    fails(InvalidError, "IDENTITY", Identity.from_secret, "nothing")
    fails(InvalidError, "ADDRESS", Identity.generate, "nobody")
    with pytest.raises(OSError, match="this is a card"):
        Identity.load("ben.card")
    for load in Client, Card.load, Identity.load:
        with pytest.raises(FileNotFoundError) as caught:
            load(Path("missing"))
        assert caught.value.filename == "missing"
        with pytest.raises(IsADirectoryError):
            load("cluster")
        secret = ben.to_secret()
        with pytest.raises(ValueError if load is Identity.load else InvalidError) as caught:
            load(secret)
        assert not any(line in str(caught.value) for line in secret.splitlines() if len(line) == 64)


def test_endless_trust_file_is_refused():
    with open("/dev/zero", "rb") as zeros:
        for endless in zeros, "/dev/zero":
            assert "larger than" in str(fails(InvalidError, "TRUST", Client, endless))
