"""Tests the opening, and that no output destroys one."""

import io
from pathlib import Path

import pytest
from conftest import HANG, LETTER, TRUST, command, fails
from fairpost import Client, Identity, InvalidError, Mail


def test_an_opening_proves_a_refused_mail(client: Client, anna: Identity, ben: Identity) -> None:
    mail = client.seal(anna, ben.card(), LETTER, "sealed.eml", opening="opening")
    assert Path("opening").stat().st_mode & 0o777 == 0o600
    posting = client.post(anna, mail)
    client.refuse(ben, mail)
    proof = client.proof(anna, mail)
    assert client.verify(proof, "sealed.eml", opening="opening", output="shown").content_verified
    assert Path("shown").read_bytes() == LETTER
    for evidence in (posting, proof):
        Path("certificate.pdf").write_bytes(client.certificate(evidence, opening="opening"))
        command("fairpost verify certificate.pdf --output embedded")
        assert Path("embedded").read_bytes() == LETTER

    other = io.BytesIO()
    client.seal(anna, ben.address, LETTER, io.BytesIO(), opening=other)
    assert other.getvalue().endswith(LETTER)
    for wrong in (other.getvalue(), Path("opening").read_bytes() + b"!", b""):
        fails(InvalidError, "PROOF", client.verify, "certificate.pdf", opening=wrong)
        fails(InvalidError, "PROOF", client.certificate, proof, opening=wrong)


def test_the_default_opening_proves_a_refused_mail(client: Client, anna: Identity, ben: Identity) -> None:
    mail = client.seal(anna, ben.card(), LETTER, "sealed.eml")
    assert mail.opening == Path(f"state/fairpost/sent/{mail.exchange}.opening").absolute()
    assert mail.opening.stat().st_mode & 0o777 == 0o600
    posting = client.post(anna, mail)
    client.refuse(ben, mail)
    proof = client.proof(anna, mail.opening.with_suffix(".header"))
    assert client.verify(proof, opening=mail.opening).content_verified
    from_command = command("fairpost proof --identity anna.id --pdf sealed.eml")
    for certificate in (
        client.certificate(proof, "sealed.eml", opening=True),
        client.certificate(proof, opening=True),
        client.certificate(posting, opening=True),
        from_command,
    ):
        shown = io.BytesIO()
        client.verify(certificate, output=shown)
        assert shown.getvalue() == LETTER
    for certificate in (
        client.certificate(proof, "sealed.eml", opening=False),
        client.certificate(posting, "sealed.eml", opening=False),
        command("fairpost proof --identity ben.id --pdf sealed.eml"),
    ):
        assert not client.verify(certificate).content_verified


@pytest.mark.parametrize("answer", ["open", "refuse"])
def test_a_stored_opening_requires_a_choice(client: Client, anna: Identity, ben: Identity, answer: str) -> None:
    mail = client.seal(anna, ben.card(), LETTER, "sealed.eml")
    posting = client.post(anna, mail)
    getattr(client, answer)(ben, "sealed.eml")
    proof = client.proof(ben, mail)
    calls = [(evidence, sealed) for evidence in (proof, posting) for sealed in ("sealed.eml", None)]
    for evidence, sealed in calls:
        with pytest.raises(ValueError, match=r"opening=True .* opening=False"):
            client.certificate(evidence, sealed)
    assert client.verify(client.certificate(proof, "sealed.eml", opening=True)).content_verified

    assert mail.opening
    mail.opening.rename("moved")
    for evidence, sealed in calls:
        shows_letter = answer == "open" and evidence is proof and sealed is not None
        assert client.verify(client.certificate(evidence, sealed)).content_verified == shows_letter
        with pytest.raises(ValueError, match="has no opening"):
            client.certificate(evidence, sealed, opening=True)
        assert client.verify(client.certificate(evidence, sealed, opening="moved")).content_verified


def test_the_opening_is_embedded_if_the_sealed_mail_does_not_fit_beside_it(anna: Identity, ben: Identity) -> None:
    client = Client(TRUST, timeout=HANG)
    mail = client.seal(anna, ben.card(), LETTER + (b"x" * 62 + b"\r\n") * (33 << 14), "sealed", bare=True)
    client.withdraw(anna, mail)
    assert client.verify(client.certificate(client.proof(anna, mail), "sealed", opening=True)).content_verified


def test_a_sender_can_keep_the_plaintext_out_of_the_state(client: Client, anna: Identity, ben: Identity) -> None:
    assert client.seal(anna, ben.card(), LETTER, io.BytesIO(), opening=False).opening is None
    assert client.seal(anna, ben.card(), LETTER, io.BytesIO(), opening="opening").opening == Path("opening")
    assert not Path("state/fairpost/sent").exists()


def test_no_mail_leaves_without_its_opening(client: Client, anna: Identity, ben: Identity) -> None:
    with open("/dev/full", "wb", buffering=0) as full:
        for opening in (full, "/dev/full"):
            with pytest.raises(OSError, match="No space"):
                client.seal(anna, ben.card(), LETTER, "sealed.eml", opening=opening)
    Path("state").write_text("not a directory")
    with pytest.raises(OSError, match="XDG_STATE_HOME"):
        client.seal(anna, ben.card(), LETTER, "sealed.eml")
    with open("both", "wb") as file:
        for output, opening in (("sealed.eml", "./sealed.eml"), ("both", file), (io.BytesIO(),) * 2):
            with pytest.raises(ValueError, match="same file"):
                client.seal(anna, ben.card(), LETTER, output, opening=opening)
    assert not Path("sealed.eml").exists()


def test_outputs_keep_keys_and_evidence(client: Client, anna: Identity, ben: Identity, mail: Mail) -> None:
    second = client.seal(anna, ben.card(), LETTER, "second.eml", opening="opening")
    anna.save("saved.id")
    Path("posting").write_bytes(client.post(anna, mail))
    Path("certificate.pdf").write_bytes(client.certificate(client.post(anna, second), opening="opening"))
    for path in map(Path, ("saved.id", "opening", "sealed.eml", "posting", "certificate.pdf")):
        before = path.read_bytes()
        for output, opening in ((path, "new"), ("new", path)):
            with pytest.raises(FileExistsError, match=path.name):
                client.seal(anna, ben.card(), LETTER, output, opening=opening)
        with pytest.raises(FileExistsError):
            client.verify(client.post(anna, second), opening=Path("opening").read_bytes(), output=path)
        assert path.read_bytes() == before and not Path("new").exists()


def test_an_identity_is_no_content(client: Client, anna: Identity, ben: Identity) -> None:
    assert "as_is" in str(fails(InvalidError, "MAIL", client.seal, anna, ben.card(), "anna.id", "sealed.eml"))
    assert client.seal(anna, ben.card(), "anna.id", "sealed.eml", as_is=True).warnings
