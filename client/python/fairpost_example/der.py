"""Parses the subset of DER (X.690) that certificates need. Nested values are parsed only on demand."""

from .cbor import require

BOOLEAN, INTEGER, BITS, OCTETS, OID, UTC_TIME, TIME, SEQUENCE, SET = 0x01, 0x02, 0x03, 0x04, 0x06, 0x17, 0x18, 0x30, 0x31


def values(data: bytes) -> list[tuple[int, bytes]]:
    """Returns the consecutive values in `data`, each as its tag byte and its content."""
    found = []
    while data:
        head, length = 2, int.from_bytes(data[1:2], "big")
        if length >= 0x80:
            head += length - 0x80
            length = int.from_bytes(data[2:head], "big")
            require(length >= 0x80 and data[2] > 0, "a length that is not the shortest in DER")
        require(data[0] & 0x1F < 0x1F, "a tag of more than a byte in DER")
        require(len(data) >= head + length, "a value in DER that is cut")
        found.append((data[0], data[head : head + length]))
        data = data[head + length :]
    return found


def fields(data: bytes, *tags: int, optional: tuple[int, ...] = ()) -> list[bytes | None]:
    """Returns the contents of the values in `data`, which must have exactly these tags; None for a missing optional."""
    found, contents = values(data), []
    for tag in tags:
        here = bool(found) and found[0][0] == tag
        require(here or tag in optional, f"a value with the tag {tag:#x} expected in DER")
        contents.append(found.pop(0)[1] if here else None)
    require(not found, "a value in DER that nobody expects")
    return contents


def sequence(content: bytes) -> bytes:
    """Wraps `content` in a SEQUENCE. DER is canonical, so this reproduces the original bytes."""
    length = len(content)
    size = length.to_bytes(2, "big").lstrip(b"\0") if length >= 0x80 else b""
    return bytes([SEQUENCE, 0x80 + len(size) if size else length]) + size + content
