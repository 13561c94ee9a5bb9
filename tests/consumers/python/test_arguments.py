"""Tests the types that Python programmers pass and expect."""

import asyncio
import email
import email.policy
import io
import json
from collections.abc import Callable
from datetime import timedelta
from email.headerregistry import Address
from email.message import EmailMessage
from pathlib import Path

import pytest
from conftest import CA, HANG, LETTER, TRUST
from fairpost import AsyncClient, Card, Client, Identity, Mail, Source, Verdict

FORMS: dict[str, Callable[[bytes], Source]] = {
    "EmailMessage": lambda data: email.message_from_bytes(data, policy=email.policy.default),
    "Message": email.message_from_bytes,
    "str": bytes.decode,
    "text file": lambda data: io.StringIO(data.decode()),
}


@pytest.mark.parametrize("form", FORMS)
def test_mails_are_accepted_in_any_form(client: Client, ben: Identity, mail: Mail, form: str) -> None:
    convert, sealed = FORMS[form], Path("sealed.eml").read_bytes()
    assert client.inspect(convert(sealed)) == mail
    assert client.open(ben, convert(sealed)).read() == LETTER
    message = EmailMessage()
    message["From"] = ben.address
    message.add_attachment(client.proof(ben, convert(sealed)), "application", "octet-stream", filename="proof")
    Path("shown.eml").touch()
    client.verify(convert(message.as_bytes()), convert(sealed), output="shown.eml")
    assert Path("shown.eml").read_bytes() == LETTER


def test_pem_is_accepted_as_text(anna: Identity, ben: Identity) -> None:
    card, secret = ben.card(), anna.to_secret()
    assert Card.load(card.text) == card
    anna.install(secret[secret.index("-----BEGIN CERTIFICATE") :], (CA / "ca.crt").read_text())
    client = Client(TRUST.read_text(), timeout=timedelta(seconds=HANG))
    assert client.seal(anna, Address("Ben", addr_spec=ben.address), LETTER, "sealed.eml").recipient == ben.address


def test_awaiting_close_is_optional(anna: Identity, mail: Mail) -> None:
    async def main() -> None:
        client.close()
        await client.close()
        await asyncio.gather(client.close(), asyncio.create_task(client.close()))
        assert await client.status(anna, mail) is None

    client = AsyncClient(TRUST, timeout=HANG)
    asyncio.run(main())
    asyncio.run(client.close())


def test_verdict_equals_its_string() -> None:
    assert Verdict.RELEASED == "released" and Verdict.RELEASED in {"released"} and Verdict.REFUSED != "released"
    assert json.dumps(Verdict.EXPIRED) == '"expired"'
    assert str(Verdict.RELEASED) == f"{Verdict.RELEASED}" == "Verdict.RELEASED"
