"""Identities, which are secret, and cards, which are public."""

import os
from dataclasses import dataclass, field
from datetime import datetime

from . import _native, _results
from ._steps import run
from ._streams import Path, Source, input_path, is_text, source


@dataclass(frozen=True)
class Card:
    """A recipient's public keys and certificate. `seal` checks that the cluster trusts them."""

    address: str
    text: str = field(repr=False)
    """The card in PEM, to publish or store."""

    @staticmethod
    def load(card: Source) -> "Card":
        """Reads a card, also from a saved mail that contains it."""
        return Card(*_native.read_card(run(source(card, _native.MAX_SAVED))))


class Identity:
    """The private keys and the certificate of one address. Made by `generate`, `load` or `from_secret`."""

    def __init__(self, native: _native.Identity) -> None:
        if not isinstance(native, _native.Identity):
            raise TypeError("use Identity.generate(), Identity.load() or Identity.from_secret()")
        self._native = native

    @staticmethod
    def generate(address: str, *, ca: Path | None = None) -> "Identity":
        """Generates keys. `ca` is the directory of a development CA, which certifies them for a year."""
        return Identity(_native.Identity.generate(address, None if ca is None else os.fsdecode(ca)))

    @staticmethod
    def load(path: Path) -> "Identity":
        """Reads an identity file. Refuses one that other users can read."""
        if is_text(path):
            raise ValueError("expected a path, and this is PEM or has several lines: use Identity.from_secret()")
        return Identity(_native.Identity.load(input_path(path)))

    @staticmethod
    def from_secret(secret: str | bytes) -> "Identity":
        """Reads the text of an identity file, for example from a secret store."""
        return Identity(_native.Identity.from_secret(secret.encode() if isinstance(secret, str) else secret))

    def to_secret(self) -> str:
        """The text of the identity file. Whoever has it can sign and read mail as its owner."""
        return self._native.to_secret()

    def save(self, path: Path, *, overwrite: bool = False) -> None:
        """Writes the identity file atomically, with mode 0600."""
        self._native.save(os.fsdecode(path), overwrite)

    def certificate_request(self) -> str:
        """A certificate request (PKCS #10) in PEM, for the first certificate or a renewal."""
        return self._native.certificate_request()

    def install(self, certificate: Source, *issuers: Source) -> None:
        """Installs what the CA issued, in PEM, DER or PKCS #7. Call `save` to keep it."""
        sources = [run(source(given, _native.MAX_SAVED)) for given in (certificate, *issuers)]
        self._native = self._native.certified(sources)

    def card(self) -> Card:
        """What senders need to seal mail to this identity."""
        return Card(self.address, self._native.card())

    @property
    def address(self) -> str:
        """The e-mail address."""
        return self._native.address()

    @property
    def expires(self) -> datetime | None:
        """When the certificate expires. None if there is none yet."""
        expires = self._native.expires()
        return None if expires is None else _results.time(expires)

    def __repr__(self) -> str:
        return f"<fairpost.Identity {self.address}>"


def keys(identity: Identity) -> _native.Identity:
    if not isinstance(identity, Identity):
        raise TypeError(f"expected an Identity, not {type(identity).__name__}")
    return identity._native
