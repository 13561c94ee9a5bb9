"""Deterministic CBOR (RFC 8949, section 4.2.1), and type checks for the few shapes that the CDDL uses.

Each value has exactly one canonical encoding. The library is lenient, so each decoded value is re-encoded and must
yield the same bytes. That rejects overlong heads, indefinite lengths, duplicate or unsorted keys, and trailing bytes.
"""

from collections.abc import Mapping

import cbor2


class Refused(Exception):
    """The input is invalid; the message says why."""


def require(holds: bool, why: str) -> None:
    """Raises `Refused` unless the condition is true. (`assert` would be disabled by -O.)"""
    if not holds:
        raise Refused(why)


def _refuse(_decoder):
    raise Refused("a tag that nothing here has")


# These tags make the library expand a few bytes without bound: big integers (tags 2 and 3), and shared values, which
# re-encoding would write out at every reference (the others).
BOUNDLESS = dict.fromkeys((2, 3, 25, 28, 29, 256), _refuse)


def encode(value) -> bytes:
    """Encodes canonically. All maps have small integer keys, for which every canonical key order is the same."""
    return cbor2.dumps(value, canonical=True)


def decode(data: bytes, most: int = 16 * 1024 * 1024):
    """Decodes `data`, which may have at most `most` bytes. The functions below check the types."""
    require(len(data) <= most, f"{len(data)} bytes, and at most {most} are read")
    try:
        value = cbor2.loads(data, semantic_decoders=BOUNDLESS)
        again = encode(value)
    except Exception as error:  # The library raises many types; all of them mean invalid input.
        raise Refused(f"not CBOR: {error}") from None
    require(again == data, "not the one deterministic encoding")
    return value


# `type(x) is t` instead of `isinstance`: in Python, True is an int and equals 1, even as a map key. Within a tag, cbor2
# returns immutable arrays and maps.


def uint(value, least: int = 0, most: int = 2**64 - 1) -> int:
    require(type(value) is int and least <= value <= most, f"an integer from {least} to {most} expected")
    return value


def octets(value, *lengths: int) -> bytes:
    """Requires a byte string, of one of these lengths if any are given."""
    require(type(value) is bytes and (not lengths or len(value) in lengths), f"bytes expected, {lengths}")
    return value


def octets_or_null(value, *lengths: int) -> bytes | None:
    return None if value is None else octets(value, *lengths)


def text(value, least: int, most: int) -> str:
    """Requires a text string of `least` to `most` UTF-8 bytes."""
    require(type(value) is str and least <= len(value.encode()) <= most, f"text of {least} to {most} bytes expected")
    return value


def array(value, least: int, most: int) -> list:
    require(type(value) in (list, tuple) and least <= len(value) <= most, f"an array of {least} to {most} items expected")
    return value


def record(value, *keys: int) -> list:
    """Returns the values of a map that has exactly these keys."""
    require(isinstance(value, Mapping) and all(type(key) is int for key in value), "a map with integer keys expected")
    require(sorted(value) == sorted(keys), f"keys {sorted(keys)} expected, found {sorted(value)}")
    return [value[key] for key in keys]


def tagged(value, tag: str, count: int) -> list:
    """Returns the values of keys 1 to `count` of a map whose key 0 is `tag`."""
    found, *values = record(value, *range(count + 1))
    require(found == tag, f"this is {found!r}, not {tag}")
    return values
