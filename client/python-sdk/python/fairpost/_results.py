"""What the operations return."""

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from pathlib import Path
from typing import Any, Literal


class Verdict(StrEnum):
    """What became of a mail. A verdict is final, and only RELEASED is a delivery. It equals its value."""

    RELEASED = "released"
    REFUSED = "refused"
    WITHDRAWN = "withdrawn"
    EXPIRED = "expired"

    # Released programs print it as a plain Enum.
    def __str__(self) -> str:
        return f"Verdict.{self.name}"

    def __format__(self, format_spec: str, /) -> str:
        return format(str(self), format_spec)


@dataclass(frozen=True)
class Terms:
    """What the sender signed about a mail."""

    exchange: str
    """The mail's unique id."""
    sender: str
    recipient: str
    protocol: Literal["CMP1", "CMP2"]
    created: datetime
    """When it was sealed, by the sender's clock."""
    expires: datetime
    """The recipient's deadline."""


@dataclass(frozen=True)
class Mail(Terms):
    """A sealed mail without its content."""

    header: bytes = field(repr=False)
    """A few kilobytes to store. They stand for the mail in `refuse`, `withdraw`, `post`, `status`, `watch`, `proof`."""
    warnings: tuple[str, ...] = field(default=(), compare=False)
    """From `seal`: what the sender should know, such as that Bcc was removed."""
    opening: Path | None = field(default=None, compare=False)
    """From `seal`: the file with the opening, unless that went to a file object or was not made."""


@dataclass(frozen=True)
class TrustedCa:
    """A trust anchor of the cluster. Its operator can sign in the name of any address that it may certify."""

    name: str
    fingerprint: str
    """The SHA-256 of its certificate. Unlike the name, it is unique."""
    domains: tuple[str, ...] | None
    """The domains and mailboxes to which it is restricted; None if it may certify any address."""
    bypasses_domain_ca: bool
    """Whether it is unrestricted, although the cluster has another CA specifically for this party's domain."""


@dataclass(frozen=True)
class Report(Terms):
    """What a valid proof proves."""

    verdict: Verdict | None
    """None for a proof of posting."""
    decided: datetime | None
    """When the verdict was recorded."""
    posted: datetime | None
    """By when the signed mail existed, if there is a proof of posting. That does not prove that it was sent."""
    content_verified: bool
    """Whether the sealed mail or an opening showed what the sender signed. Only `verdict` proves delivery."""
    sender_ca: TrustedCa | None = field(default=None, compare=False)
    """Who identified the sender."""
    recipient_ca: TrustedCa | None = field(default=None, compare=False)
    """Who identified the recipient; None without a receipt or a refusal."""
    same_ca: bool = field(default=False, compare=False)
    """Whether one CA identified both, so that its operator could have made the proof alone."""
    confirmed_by: TrustedCa | None = field(default=None, compare=False)
    """The CA of a second provider that confirmed the recipient's answer. Revocation is not checked."""


def time(milliseconds: int) -> datetime:
    return datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=milliseconds)


def _terms(native: dict[str, Any]) -> dict[str, Any]:
    return native | {"created": time(native["created"]), "expires": time(native["expires"])}


def verdict(native: str) -> Verdict:
    return Verdict(native.lower())


def mail(native: dict[str, Any]) -> Mail:
    opening = native["opening"] and Path(native["opening"])
    return Mail(**_terms(native["terms"]), header=native["header"], warnings=tuple(native["warnings"]), opening=opening)


def _ca(native: dict[str, Any] | None) -> TrustedCa | None:
    if native is None:
        return None
    domains = None if native["domains"] is None else tuple(native["domains"])
    return TrustedCa(native["name"], native["fingerprint"], domains, native["bypasses_domain_ca"])


def report(native: dict[str, Any]) -> Report:
    reliance = native["reliance"]
    return Report(
        **_terms(native["terms"]),
        verdict=native["verdict"] and verdict(native["verdict"]),
        decided=native["decided"] and time(native["decided"]),
        posted=native["posted"] and time(native["posted"]),
        content_verified=native["content_verified"],
        sender_ca=_ca(reliance["sender_ca"]),
        recipient_ca=_ca(reliance["recipient_ca"]),
        same_ca=reliance["same_ca"],
        confirmed_by=_ca(reliance["confirmed_by"]),
    )
