"""Hooks for Schemathesis: give most requests real IDs and addresses, so that they get past the first check."""

import functools
import os
import random
from typing import Any

import requests
import schemathesis

LETTER = {"from": "anna@example.org", "to": "ben@example.net", "subject": "Notice", "text": "June."}
KEY = {"Authorization": f"Bearer {os.environ['FAIRPOST_API_KEY']}"}
TOKENS = {"support": "FAIRPOST_SUPPORT_TOKEN", "received": "FAIRPOST_RECEIVING_KEY"}
RECEIVED: list[str] = []


def call(method: str, path: str, body: object = None) -> Any:
    response = requests.request(method, f"{os.environ['FAIRPOST_API']}/v1/{path}", json=body, headers=KEY, timeout=120)
    response.raise_for_status()
    return response.content and response.json()


@functools.cache
def ended_mails() -> list[dict[str, Any]]:
    mails = []
    for action in ("accept", "decline", "bounce", "expire"):
        mails.append(call("POST", "mails", LETTER | {"to": f"{action}@example.net"}))
        requests.post(f"{os.environ['FAIRPOST_DEMO']}/mails/{mails[-1]['id']}/{action}", timeout=180).raise_for_status()
    return mails


def received_mail() -> str:
    """The ID of an open mail, or of one that earlier requests may have answered."""
    if not RECEIVED or random.random() < 0.2:
        response = requests.post(f"{os.environ['FAIRPOST_DEMO']}/send", params={"to": LETTER["from"]}, timeout=180)
        response.raise_for_status()
        RECEIVED.append(response.json()["id"])
    return random.choice(RECEIVED)


def webhook() -> str:
    """An endpoint's ID. Leaves room for new ones."""
    known = call("GET", "webhooks")["webhooks"] or [call("POST", "webhooks", {"url": "https://localhost/"})]
    for surplus in known[2:]:
        call("DELETE", f"webhooks/{surplus['id']}")
    return known[0]["id"]


@schemathesis.serializer("message/rfc822")
def whole_mail(context: schemathesis.SerializationContext, value: object) -> bytes:
    text = str(value)
    return (text if text.startswith("From:") else f"From: {LETTER['from']}\r\n{text}").encode(errors="replace")


@schemathesis.hook
def before_call(context: schemathesis.HookContext, case: schemathesis.Case, kwargs: dict[str, Any]) -> None:
    resource = case.path.split("/")[2]
    case.headers["Authorization"] = f"Bearer {os.environ[TOKENS.get(resource, 'FAIRPOST_API_KEY')]}"
    if isinstance(case.body, dict) and isinstance(case.body.get("url"), str):
        # The demo would not call a generated URL, but it need not even learn one.
        case.body["url"] = "https://localhost/"
    if random.random() < 0.2:
        return
    mail = random.choice(ended_mails() + call("GET", "mails?limit=4")["mails"])
    real = {
        "id": webhook() if resource == "webhooks" else received_mail() if resource == "received" else mail["id"],
        "exchange": mail["exchange"],
        "event": f"evt_{mail['id']}_{mail['stage']}",
    }
    case.path_parameters.update({name: real[name] for name in real if name in case.path_parameters})
    case.headers.pop("Idempotency-Key", None)
    if case.media_type == "message/rfc822":
        case.query = {"to": LETTER["to"]}
    elif isinstance(case.body, dict) and "from" in case.body:
        # One wrong field would hide all others.
        others = [item for item in case.body.items() if item[0] not in ("from", "to")]
        to = [LETTER["to"]] if "batches" in case.path else LETTER["to"]
        case.body = LETTER | {"to": to} | dict(random.sample(others, min(2, len(others))))
        case.query = {}
