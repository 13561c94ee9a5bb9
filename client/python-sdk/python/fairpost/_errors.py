"""The exceptions. Problems with files raise OSError, and wrong arguments TypeError or ValueError."""


class Error(Exception):
    """The base of Fairpost's exceptions. Repeating a call is always safe; `retryable` says whether it can help.

    A failure to read or write a file raises OSError instead.
    """

    reason: str
    """The cause, for programs, such as NO_QUORUM or TOO_LATE."""
    retry_after: float | None
    """The suggested pause in seconds before the same call is repeated. None if that cannot help."""
    may_have_arrived: bool
    """Whether a server may have received the request, so that it can still take effect."""

    def __init__(
        self, message: str, *, reason: str = "OTHER", retry_after: float | None = None, may_have_arrived: bool = False
    ) -> None:
        super().__init__(message)
        self.reason = reason
        self.retry_after = retry_after
        self.may_have_arrived = may_have_arrived

    @property
    def retryable(self) -> bool:
        """Whether the same call can succeed later."""
        return self.retry_after is not None


class UnavailableError(Error):
    """Too few servers gave a valid answer in time. Retryable. `reason` is NOT_REACHED or NO_QUORUM, for example."""


class UndecidedError(Error):
    """The mail has no verdict yet. Retryable. `reason` is UNDECIDED."""


class RejectedError(Error):
    """The cluster rejected the request. Whether it is retryable depends on `reason`.

    For example, OVERLOADED is retryable, and TOO_LATE and CERTIFICATE are not.
    """


class NotReleasedError(Error):
    """The mail can never be opened. `reason` is WITHDRAWN, REFUSED or EXPIRED."""


class InvalidError(Error):
    """A mail, proof, card, identity or trust file is not valid, or does not match the others.

    `reason` is MAIL, PROOF, CARD, IDENTITY or STRANGER, for example. Only CREATED_LATER is retryable.
    """


class FraudError(Error):
    """The mail does not open to what its sender signed. `reason` is FRAUD. Keep `proof` and the sealed mail."""

    proof: bytes | None = None
    """From `open`: the proof against the sender, to be kept with the sealed mail. If None, open the mail again."""
