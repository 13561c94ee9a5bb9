"""Bytes, paths and file objects as input and output. File objects are copied through a temporary file."""

import io
import math
import os
import stat
from email.message import Message
from functools import partial
from typing import Any, Protocol, TypeAlias

from ._native import Spool
from ._steps import Steps

CHUNK = 256 * 1024


class Reader(Protocol):
    def read(self, size: int, /) -> bytes | str: ...


class Writer(Protocol):
    def write(self, data: bytes, /) -> object: ...


Path: TypeAlias = str | os.PathLike[str]
Source: TypeAlias = bytes | bytearray | memoryview | Message | Path | Reader
"""Bytes, an `EmailMessage`, a path, or a file object, which is read from its position to its end.

A str is a path, unless it is PEM or has several lines.
"""
Output: TypeAlias = Path | Writer
"""A path, which is replaced atomically and gets mode 0600, or a binary file object."""


def is_text(given: object) -> bool:
    """Whether this is a str with data, rather than a path."""
    return isinstance(given, str) and ("\n" in given.strip() or "-----BEGIN " in given)


def _encode(text: str) -> bytes:
    return text.encode(errors="surrogateescape")


def input_path(given: Path) -> str:
    path = os.fsdecode(given)
    if "\n" in path or is_text(path):
        # The error of the file system would repeat the text, which may be confidential.
        raise ValueError("a str is taken as a path, and this one is PEM or has several lines: pass data as bytes")
    return path


def source(given: Source, limit: float = math.inf) -> Steps[bytes | str | Spool]:
    """Converts `given` for the native module. Stops reading past `limit`, where the SDK refuses the data."""
    if isinstance(given, bytes | bytearray | memoryview):
        return bytes(given)
    if isinstance(given, Message):
        return (yield given.as_bytes)
    if isinstance(given, str) and is_text(given):
        return _encode(given)
    if isinstance(given, str | os.PathLike):
        return input_path(given)
    if not hasattr(given, "read"):
        raise TypeError(f"expected bytes, an EmailMessage, a path or a file object, not {type(given).__name__}")
    spool, size = Spool(), 0
    while size <= limit and (count := (yield partial(_copy_in, given, spool))):
        size += count
    return spool


def exact_source(given: Source) -> Steps[bytes | str | Spool]:
    """Like `source`, for content that is to be signed. Refuses text, whose bytes could only be guessed."""
    if isinstance(given, io.TextIOBase):
        raise TypeError(f"expected bytes, an EmailMessage, a path or a binary file object, not {type(given).__name__}")
    return (yield from source(input_path(given) if isinstance(given, str) else given))


def _copy_in(reader: Reader, spool: Spool) -> int:
    chunk = reader.read(CHUNK)
    if isinstance(chunk, str) and isinstance(reader, io.TextIOBase):
        chunk = _encode(chunk)
    if not isinstance(chunk, bytes | bytearray):
        raise TypeError(f"expected a blocking binary file object, but read() returned {type(chunk).__name__}")
    spool.write(bytes(chunk))
    return len(chunk)


def output_path(output: Output, *inputs: object) -> str | None:
    """The path of `output`, or None for a file object."""
    if not isinstance(output, str | os.PathLike):
        if not hasattr(output, "write") or isinstance(output, io.TextIOBase):
            raise TypeError(f"expected a path or a binary file object as output, not {type(output).__name__}")
        return None
    path = os.fsdecode(output)
    for given in inputs:
        if not isinstance(given, str | os.PathLike) or is_text(given):
            continue
        if os.path.isfile(path) and os.path.samefile(input_path(given), path):
            raise ValueError(f"the output would replace the input {path!r}")
    return path


def is_same_file(first: Any, second: Any) -> bool:
    """Whether two outputs are one object or one existing file. The native module compares paths that are new."""
    try:
        files = [os.stat(one.fileno() if hasattr(one, "fileno") else one) for one in (first, second)]
    except (OSError, TypeError):
        return first is second
    return first is second or (stat.S_ISREG(files[0].st_mode) and os.path.samestat(*files))


def copy_out(spool: Spool | None, output: Any) -> Steps[None]:
    """Copies a result to a file object. There is no spool if the native module has written to a path."""
    while spool is not None and (yield partial(_copy_out, spool, output)):
        pass


def _copy_out(spool: Spool, writer: Writer) -> bool:
    rest = chunk = spool.read(CHUNK)
    while rest:
        written = writer.write(rest)
        if written is None and isinstance(writer, io.RawIOBase):
            raise BlockingIOError("the output must be a blocking file object")
        if hasattr(written, "__await__"):
            raise TypeError("expected a blocking binary file object, but write() is asynchronous")
        # An unbuffered file may take only a part.
        rest = rest[written:] if isinstance(written, int) else b""
    return bool(chunk)


class SpoolFile(io.RawIOBase):
    def __init__(self, spool: Spool) -> None:
        self._spool = spool

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        chunk = self._spool.read(min(len(buffer), CHUNK))
        buffer[: len(chunk)] = chunk
        return len(chunk)

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        return self._spool.seek(offset, whence)

    def close(self) -> None:
        self._spool.close()
        super().close()
