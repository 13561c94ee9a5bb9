"""What the operations return."""

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from enum import StrEnum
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


@dataclass(frozen=True)
class Report(Terms):
    """What a valid proof proves."""

    verdict: Verdict | None
    """None for a proof of posting."""
    decided: datetime | None
    """When the verdict was recorded."""
    posted: datetime | None
    """By when the mail was posted, if there is a proof of posting."""
    content_verified: bool
    """Whether the sealed mail or an embedded opening showed what the sender signed. Only `verdict` proves delivery."""


def time(milliseconds: int) -> datetime:
    return datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=milliseconds)


def _terms(native: dict[str, Any]) -> dict[str, Any]:
    return native | {"created": time(native["created"]), "expires": time(native["expires"])}


def verdict(native: str) -> Verdict:
    return Verdict(native.lower())


def mail(native: dict[str, Any]) -> Mail:
    return Mail(**_terms(native["terms"]), header=native["header"], warnings=tuple(native["warnings"]))


def report(native: dict[str, Any]) -> Report:
    return Report(
        **_terms(native["terms"]),
        verdict=native["verdict"] and verdict(native["verdict"]),
        decided=native["decided"] and time(native["decided"]),
        posted=native["posted"] and time(native["posted"]),
        content_verified=native["content_verified"],
    )
