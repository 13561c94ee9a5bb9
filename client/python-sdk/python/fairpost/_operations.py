"""The operations that Client and AsyncClient share. Their docstrings are those of the methods."""

import io
import math
import os
from datetime import timedelta
from email.headerregistry import Address
from typing import BinaryIO, Literal

from . import _native, _results
from ._identity import Card, Identity, keys
from ._results import Mail, Report, Verdict
from ._steps import Steps, run
from ._streams import Output, Source, SpoolFile, copy_out, exact_source, is_same_file, output_path, source


def _seconds(timeout: float | timedelta) -> float:
    return timeout.total_seconds() if isinstance(timeout, timedelta) else timeout


class BaseClient:
    def __init__(self, trust: Source, *, timeout: float | timedelta = 30, offline: bool = False) -> None:
        """`trust` is any trust file of the cluster. `timeout` limits each call to the cluster in seconds, with retries.

        `seal` and `inspect` ask the cluster for its current CAs once a minute, for up to 2 s, and before they fail.
        They work without an answer, and do not ask if `offline` or the variable FAIRPOST_OFFLINE is set.
        """
        variable = os.environ.get("FAIRPOST_OFFLINE", "").lower()
        offline = offline or variable not in ("", "0", "f", "false", "n", "no", "off")
        self._native = _native.Client(run(source(trust, _native.MAX_SAVED)), _seconds(timeout), offline)

    def __repr__(self) -> str:
        return f"<fairpost.{type(self).__name__} of cluster {self._native.cluster()}>"


def _header(client: BaseClient, mail: Mail | Source) -> Steps[bytes]:
    if isinstance(mail, Mail):
        return mail.header
    return (yield client._native.read_header((yield from source(mail)), False))["header"]


def _whole(mail: Source) -> Steps[bytes | str | _native.Spool]:
    if isinstance(mail, Mail):
        raise TypeError("a Mail has only the header: pass the sealed mail as bytes, a path or a binary file object")
    return (yield from source(mail))


def seal(
    self: BaseClient,
    sender: Identity,
    to: Card | Address | str,
    content: Source,
    output: Output,
    *,
    opening: Output | Literal[False] | None = None,
    lifetime: timedelta = timedelta(days=3),
    cover: tuple[str, str] | None = None,
    bare: bool = False,
    as_is: bool = False,
) -> Steps[Mail]:
    """Seals `content`, and writes an e-mail to `output` that is ready to send. Works offline too.

    With a card, only the two parties can read the content (CMP2). With an address, any identity certified for it can
    accept the mail, and anybody who has the sealed mail and the cluster's token can then read it (CMP1).

    `lifetime` is how long the recipient has to accept. `cover` is the subject and text of the outer e-mail, with the
    placeholders {from}, {to}, {expires} and {exchange}. `bare` writes only the sealed attachment. `as_is` keeps private
    headers such as Bcc, and allows an identity file as content.

    The opening is the file that proves the content even if the mail is never accepted. It can't be made later, and has
    the plaintext, so keep it from the recipient. It is written first, with mode 0600, and the result has its path. By
    default it goes, with the mail's header, into the state directory: ~/.local/state/fairpost/sent, or below
    $XDG_STATE_HOME. `opening` names a new path or a file object instead, and False makes none.

    `content` is an `EmailMessage`, bytes, a path or a binary file. A path as `output` is replaced atomically and gets
    mode 0600. A key, an opening, a sealed mail or a proof of posting there raises FileExistsError. The result's
    `header` is enough to query the mail later.
    """
    if isinstance(to, Address):
        to = to.addr_spec
    if not isinstance(to, Card | str):
        raise TypeError(f"expected a Card or an address as the recipient, not {type(to).__name__}")
    if isinstance(to, str) and "BEGIN FAIRPOST CARD" in to:
        raise TypeError("a str is taken as an address: pass Card.load(text)")
    if not isinstance(lifetime, timedelta):
        raise TypeError(f"lifetime must be a timedelta, not {type(lifetime).__name__}")
    if lifetime <= timedelta(0):
        raise ValueError("lifetime must be positive")
    if bare and cover:
        raise ValueError("a bare attachment has no cover")
    opening_output = None if opening is False else opening
    if opening_output is not None and is_same_file(output, opening_output):
        raise ValueError("output and opening name the same file")
    sealing = {
        "opening": None if opening_output is None else output_path(opening_output, content),
        "wants_opening": opening is not False,
        "stores_opening": opening is None,
        "output": output_path(output, content),
        "content": (yield from exact_source(content)),
        "card": to.text if isinstance(to, Card) else None,
        "address": to.address if isinstance(to, Card) else to,
        "lifetime": math.ceil(lifetime.total_seconds()),
        "cover": cover,
        "bare": bare,
        "as_is": as_is,
    }
    mail, opening_spool, write_email = yield self._native.seal(keys(sender), sealing)
    yield from copy_out(opening_spool, opening)
    if flush := getattr(opening, "flush", None):
        yield flush
    yield from copy_out((yield write_email), output)
    return _results.mail(mail)


def inspect(self: BaseClient, sealed: Source) -> Steps[Mail]:
    """Reads the terms of a sealed mail, and checks its sender's signature and certificate. Signs nothing."""
    return _results.mail((yield self._native.read_header((yield from source(sealed)), True)))


def open(self: BaseClient, recipient: Identity, sealed: Source) -> Steps[BinaryIO]:
    """Signs the receipt, and returns the verified content as a temporary file. Can be repeated.

    Raises NotReleasedError if the mail was withdrawn or refused, or has expired.
    """
    spool = yield self._native.open(keys(recipient), (yield from _whole(sealed)))
    return io.BufferedReader(SpoolFile(spool))


def refuse(self: BaseClient, recipient: Identity, mail: Mail | Source) -> Steps[Verdict]:
    """Declines a mail. Returns its verdict, which is another one if it was decided before."""
    return _results.verdict((yield self._native.refuse(keys(recipient), (yield from _header(self, mail)))))


def withdraw(self: BaseClient, sender: Identity, mail: Mail | Source) -> Steps[Verdict]:
    """Withdraws a mail. Returns its verdict, which is another one if it was decided before."""
    return _results.verdict((yield self._native.withdraw(keys(sender), (yield from _header(self, mail)))))


def post(self: BaseClient, sender: Identity, mail: Mail | Source) -> Steps[bytes]:
    """Returns a proof that the signed mail existed by now. Store it: the cluster does not."""
    return (yield self._native.post(keys(sender), (yield from _header(self, mail))))


def status(self: BaseClient, identity: Identity, mail: Mail | Source) -> Steps[Verdict | None]:
    """Returns the verdict, or None if there is none yet. For either party."""
    verdict = yield self._native.status(keys(identity), (yield from _header(self, mail)))
    return None if verdict is None else _results.verdict(verdict)


def watch(
    self: BaseClient, identity: Identity, mail: Mail | Source, *, timeout: float | timedelta | None = None
) -> Steps[Verdict]:
    """Waits for the verdict, also through outages. Raises TimeoutError after `timeout` seconds. For either party."""
    limit = math.inf if timeout is None else _seconds(timeout)
    return _results.verdict((yield self._native.watch(keys(identity), (yield from _header(self, mail)), limit)))


def proof(self: BaseClient, identity: Identity, mail: Mail | Source, *, disclose: bool = True) -> Steps[bytes]:
    """Returns the proof of the verdict, or raises UndecidedError. For either party.

    Whoever has the proof and a released mail can read it, unless `disclose` is false and it was sealed to a card.
    """
    return (yield self._native.proof(keys(identity), (yield from _header(self, mail)), disclose))


def certificate(
    self: BaseClient,
    proof: Source,
    sealed: Source | None = None,
    *,
    posting: Source | None = None,
    opening: Source | bool | None = None,
    language: str = "en",
    time_zone: str = "UTC",
    subject: str | None = None,
    provider: str | None = None,
) -> Steps[bytes]:
    """Returns the delivery certificate (PDF/A-3) for a proof, or for a proof of posting. Offline.

    It embeds the proof, `posting`, and the `sealed` mail (up to 64 MiB), which its readers can open if the proof
    discloses it. `language` is en, de, es, fr or it. `subject` and the name of the `provider` are printed as unproved.

    With the `opening`, it proves the content even of a mail that was not accepted, and every reader sees that content.
    True embeds the one that `seal` stored in the state directory, and False embeds none, as the recipient's certificate
    requires. Raises ValueError if an opening is stored and `opening` is not given, or if it is True and none is stored.
    """
    pdf = {
        "proof": (yield from source(proof, _native.MAX_SAVED)),
        "mail": None if sealed is None else (yield from _whole(sealed)),
        "posting": None if posting is None else (yield from source(posting, _native.MAX_SAVED)),
        "opening": opening if opening is None or isinstance(opening, bool) else (yield from source(opening)),
        "language": language,
        "time_zone": time_zone,
        "subject": subject,
        "provider": provider,
    }
    return (yield self._native.certificate(pdf))


def verify(
    self: BaseClient,
    proof: Source,
    sealed: Source | None = None,
    *,
    opening: Source | None = None,
    output: Output | None = None,
) -> Steps[Report]:
    """Verifies a proof, a proof of posting or a delivery certificate. Offline.

    With the sealed mail or the `opening`, given or embedded in a PDF, it also verifies the content, and writes it to
    `output`. Raises InvalidError if anything is not valid, and FraudError for a valid proof of the sender's fraud. Of a
    certificate only the embedded evidence counts: the page and the signer of its PAdES seal are not checked.
    """
    path = None if output is None else output_path(output, proof, sealed, opening)
    evidence = yield from source(proof, _native.MAX_SAVED)
    mail = None if sealed is None else (yield from _whole(sealed))
    disclosed = None if opening is None else (yield from source(opening))
    report, spool = yield self._native.verify(evidence, mail, disclosed, path, output is not None)
    yield from copy_out(spool, output)
    return _results.report(report)


def refresh(self: BaseClient) -> Steps[bytes]:
    """Asks for the cluster's current members and CAs. Returns the newest trust file known, even if nobody answers.

    Store the result, since old addresses need not answer forever.
    """
    return (yield self._native.refresh())
