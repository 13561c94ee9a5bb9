"""Tests every operation, with the blocking and the asyncio client."""

import email
import io
import json
import pickle
from datetime import timedelta
from email.message import EmailMessage
from pathlib import Path

import pytest
from conftest import CA, LETTER, TRUST, command, fails
from fairpost import Card, Client, Identity, InvalidError, NotReleasedError, Verdict


def test_mail_goes_from_sealing_to_proof(client, anna, ben):
    mail = client.seal(anna, ben.card(), LETTER, Path("sealed.eml"), lifetime=timedelta(hours=2))
    assert (mail.sender, mail.recipient, mail.protocol, mail.warnings) == (anna.address, ben.address, "CMP2", ())
    assert mail.expires - mail.created == timedelta(hours=2)
    assert client.inspect("sealed.eml") == mail == pickle.loads(pickle.dumps(mail))
    assert client.status(anna, mail) is None
    with client.open(ben, "sealed.eml") as content:
        assert content.read() == LETTER
        content.seek(0)
        assert email.message_from_binary_file(content)["Subject"] == "Notice"
    assert client.status(ben, mail.header) == client.watch(anna, "sealed.eml") == Verdict.RELEASED
    assert client.withdraw(anna, mail) == Verdict.RELEASED

    proof, shown = client.proof(anna, mail), io.BytesIO()
    report = client.verify(proof, "sealed.eml", output=shown)
    assert (report.verdict, report.exchange, report.content_verified) == (Verdict.RELEASED, mail.exchange, True)
    assert shown.getvalue() == LETTER and mail.created <= report.decided < mail.expires and report.posted is None
    assert report.sender_ca is not None
    assert (report.sender_ca.domains, len(report.sender_ca.fingerprint)) == (None, 64)
    assert (report.recipient_ca, report.same_ca, report.confirmed_by) == (report.sender_ca, True, None)
    assert not client.verify(proof).content_verified


@pytest.mark.parametrize("verdict", [Verdict.REFUSED, Verdict.WITHDRAWN])
def test_refused_and_withdrawn_mails_stay_sealed(client, anna, ben, mail, verdict):
    assert (client.refuse(ben, mail) if verdict == Verdict.REFUSED else client.withdraw(anna, mail)) == verdict
    assert not fails(NotReleasedError, verdict.name, client.open, ben, "sealed.eml").retryable
    report = client.verify(client.proof(anna, mail), "sealed.eml")
    assert (report.verdict, report.content_verified) == (verdict, False)


def test_proof_can_hide_the_content(client, anna, ben, mail):
    client.open(ben, "sealed.eml")
    proof = client.proof(anna, mail, disclose=False)
    assert not client.verify(proof, "sealed.eml").content_verified
    fails(InvalidError, "NOT_SHOWN", client.verify, proof, "sealed.eml", output="shown.eml")
    assert not Path("shown.eml").exists()


def test_mail_to_an_address_opens_later(client, anna):
    sealed = io.BytesIO()
    assert client.seal(anna, "dora@example.com", LETTER, sealed, bare=True).protocol == "CMP1"
    assert sealed.getvalue().startswith(b"FPSEAL1")
    assert client.open(Identity.generate("dora@example.com", ca=CA), sealed.getbuffer()).read() == LETTER


def test_bcc_is_removed_unless_asked_for(client, anna, ben):
    message = EmailMessage()
    message["From"], message["To"], message["Bcc"] = anna.address, ben.address, "lawyer@example.com"
    message.set_content("Grüße")
    [warning] = client.seal(anna, ben.card(), message, "sealed.eml", cover=("Post von {from}", "Hallo")).warnings
    assert "Bcc" in warning and b"lawyer" not in client.open(ben, "sealed.eml").read()
    assert email.message_from_bytes(Path("sealed.eml").read_bytes())["Subject"] == "Post von anna@example.org"
    client.seal(anna, ben.card(), message, "as-is.eml", as_is=True)
    assert client.open(ben, "as-is.eml").read() == message.as_bytes()


def test_certificates_carry_posting_proof_and_mail(client, anna, ben, mail):
    posting = client.post(anna, mail)
    posted = client.verify(posting, "sealed.eml")
    assert (posted.verdict, posted.decided) == (None, None) and posted.posted >= mail.created
    assert client.verify(client.certificate(posting, opening=False)) == posted

    client.open(ben, "sealed.eml")
    options = {"language": "de", "time_zone": "Europe/Rome", "subject": "Kündigung", "provider": "Example Post"}
    proof = client.proof(anna, mail)
    pdf = client.certificate(proof, "sealed.eml", posting=posting, opening=False, **options)
    report = client.verify(io.BytesIO(pdf), output="shown.eml")
    assert (report.verdict, report.posted, report.content_verified) == (Verdict.RELEASED, posted.posted, True)
    assert pdf.startswith(b"%PDF-") and Path("shown.eml").read_bytes() == LETTER


def test_each_certificate_option_changes_the_pdf(anna, mail):
    client = Client(TRUST)
    posting = client.post(anna, mail)
    options = [{}, {}, {"language": "it"}, {"time_zone": "Asia/Tokyo"}, {"subject": "Rent"}, {"provider": "Post"}]
    assert len({client.certificate(posting, opening=False, **option) for option in options}) == len(options) - 1


def test_proof_is_found_in_a_mail(client, anna, mail):
    message = EmailMessage()
    message["From"], message["Subject"] = anna.address, "The proof"
    message.add_attachment(client.post(anna, mail), "application", "octet-stream", filename="proof")
    assert client.verify(message.as_bytes()).exchange == mail.exchange


def test_refresh_returns_a_usable_trust_file(client, mail):
    assert Client(client.refresh()).inspect("sealed.eml") == mail


def test_command_accepts_what_python_made(anna, mail):
    assert command("fairpost open --identity ben.id sealed.eml") == LETTER
    client = Client(TRUST)
    Path("proof.pdf").write_bytes(client.certificate(client.proof(anna, mail), "sealed.eml", opening=False))
    finding = json.loads(command("fairpost verify -o json proof.pdf"))["finding"]
    assert (Verdict(finding["verdict"]), finding["exchange"]) == (Verdict.RELEASED, mail.exchange)
    assert finding["content"] == "shown"


def test_python_accepts_what_the_command_made(ben):
    Path("letter.eml").write_bytes(LETTER)
    Path("ben.card").write_text(ben.card().text)
    assert Card.load("ben.card").address == ben.address
    command("fairpost seal --identity anna.id --to ben.card --output sealed.eml letter.eml")
    client = Client(TRUST)
    assert client.open(ben, "sealed.eml").read() == LETTER
    command("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=Example -keyout seal.key -out seal.pem")
    pdf = command("fairpost proof --identity anna.id --pdf --seal-cert seal.pem --seal-key seal.key sealed.eml")
    assert client.verify(pdf).content_verified
    assert "seal is broken" in str(fails(InvalidError, "PROOF", client.verify, pdf.replace(b"%PDF-1.7", b"%PDF-1.6")))


def test_certificate_with_an_opening_verifies(anna, ben):
    Path("letter.eml").write_bytes(LETTER)
    command(f"fairpost seal --identity anna.id --to-address {ben.address} --opening opening --output sealed letter.eml")
    client = Client(TRUST)
    client.withdraw(anna, "sealed")
    pdf = command("fairpost proof --identity anna.id --pdf --opening opening sealed")
    report = client.verify(pdf, output="shown.eml")
    assert (report.verdict, report.content_verified) == (Verdict.WITHDRAWN, True)
    assert Path("shown.eml").read_bytes() == LETTER and client.verify(pdf) == report
