"""Certified e-mail: the recipient can read a mail if and only if the sender can prove its delivery.

Start with `Client` or `AsyncClient`, and `Identity`.
"""

from . import _native
from ._client import AsyncClient, Client
from ._errors import (
    Error,
    FraudError,
    InvalidError,
    NotReleasedError,
    RejectedError,
    UnavailableError,
    UndecidedError,
)
from ._identity import Card, Identity
from ._results import Mail, Report, Terms, TrustedCa, Verdict
from ._streams import Output, Source

__version__: str = _native.VERSION

__all__ = [
    "AsyncClient",
    "Card",
    "Client",
    "Error",
    "FraudError",
    "Identity",
    "InvalidError",
    "Mail",
    "NotReleasedError",
    "Output",
    "RejectedError",
    "Report",
    "Source",
    "Terms",
    "TrustedCa",
    "UnavailableError",
    "UndecidedError",
    "Verdict",
]

# Tracebacks and pickles name the public module.
for _name in __all__:
    if isinstance(globals()[_name], type):
        globals()[_name].__module__ = __name__
