"""Parses and decrypts a sealed mail: the container, its age file with one stanza, and the copies of the lock in CMP2.

For simplicity, this example keeps whole mails in memory. Fairpost itself never does.
"""

import base64
import binascii
import email
import hmac
from dataclasses import dataclass
from hashlib import sha256

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes, hpke
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from . import bls
from .cbor import Refused, decode, octets, require, tagged
from .formats import CMP1, Nro, Terms, parse_nro

MAGIC = b"FPSEAL1\n"
MOST_HEADER = 64 * 1024
MOST_AGE_HEADER = 64 * 1024
COPY = 32 + bls.LOCK + 16
SALT = 32
CHUNK = 64 * 1024 + 16
VERSION = b"age-encryption.org/v1"
COLUMNS = 64
SUITE = hpke.Suite(hpke.KEM.X25519, hpke.KDF.HKDF_SHA256, hpke.AEAD.CHACHA20_POLY1305)


class Garbage(Exception):
    """The mail does not decrypt to what the sender signed. With the right token, this proves the sender's fraud."""


def find_container(mail: bytes) -> bytes:
    """Returns the sealed part of a mail, or the input itself if it is the bare part."""
    if mail.startswith(MAGIC):
        return mail
    parts = [part.get_payload(decode=True) for part in email.message_from_bytes(mail).walk()]
    sealed = [part for part in parts if isinstance(part, bytes) and part.startswith(MAGIC)]
    require(len(sealed) == 1, f"{len(sealed)} sealed parts in the mail, expected 1")
    return sealed[0]


def split_container(container: bytes) -> tuple[bytes, bytes]:
    """Splits a container into its header and body."""
    require(container[:8] == MAGIC, "no sealed mail")
    require(len(container) >= 12, "the container is cut")
    length = int.from_bytes(container[8:12], "big")
    require(length <= MOST_HEADER, "the container's header is too long")
    header, body = container[12 : 12 + length], container[12 + length :]
    require(len(header) == length, "the container is cut in its header")
    return header, body


def parse_header(header: bytes) -> Nro:
    (nro,) = tagged(decode(header), "fairpost/sealed/v1", 1)
    return parse_nro(octets(nro))


def _base64(data: bytes, url: bool = False) -> bytes:
    """Decodes base64, which must be unpadded and canonical."""
    alphabet = b"-_" if url else b"+/"
    try:
        found = base64.b64decode(data + b"=" * (-len(data) % 4), altchars=alphabet, validate=True)
    except binascii.Error:
        raise Refused("no base64") from None
    require(base64.b64encode(found, altchars=alphabet).rstrip(b"=") == data, "not the one base64 of these bytes")
    return found


@dataclass(frozen=True)
class Stanza:
    protocol: int
    lock: bytes | None  # not encrypted to the parties: CMP1
    lock_digest: bytes
    copies: tuple[bytes, ...]  # for the recipient and the sender: CMP2
    header: bytes  # up to and including the dashes of the MAC
    mac: bytes
    payload: bytes


def inspect(body: bytes, protocol: int, exchange: bytes) -> Stanza:
    """Parses the age header, and checks its one stanza against the protocol and exchange. Call this before signing."""
    lines: list[bytes] = []
    place = 0
    while not lines or not lines[-1].startswith(b"---"):
        end = body.find(b"\n", place, MOST_AGE_HEADER)
        require(end >= 0, "no age header, or one that is cut or too long")
        lines.append(body[place:end])
        place = end + 1
    version, stanza, *encoded, last = lines if len(lines) > 2 else [b""] * 3
    require(version == VERSION, "no age file")
    words = stanza.split(b" ")
    require(words[0] == b"->", "no stanza")
    kind, *arguments = words[1:] or [b""]
    require(kind == f"fairpost-cmp{protocol}".encode(), f"a stanza of type {kind!r}")
    # All lines but the last have 64 columns, and the last has fewer, or none.
    *full, short = encoded or [b"-"]
    require(all(len(line) == COLUMNS for line in full) and len(short) < COLUMNS, "a stanza that is wrapped otherwise")
    content = _base64(b"".join(encoded))
    require(last.startswith(b"--- "), "no MAC")
    mac = _base64(last[4:])
    require(len(mac) == 32, "a MAC of another length")
    require(len(arguments) == (1 if protocol == CMP1 else 2), "a stanza with other arguments")
    found, *digest = [octets(_base64(argument, url=True), 32) for argument in arguments]
    require(found == exchange, "a mail that is sealed for another exchange")
    header = body[: place - 1 - len(last) + 3]
    if protocol == CMP1:
        lock = bls.parse_lock(content)
        return Stanza(protocol, lock, sha256(lock).digest(), (), header, mac, body[place:])
    require(len(content) == 2 * COPY, "a stanza with other than two copies")
    return Stanza(protocol, None, digest[0], (content[:COPY], content[COPY:]), header, mac, body[place:])


def lock_for(stanza: Stanza, exchange: bytes, key: X25519PrivateKey) -> bytes:
    """Returns the lock; in CMP2, decrypted from the party's own copy. Call this before signing."""
    if stanza.lock is not None:
        return stanza.lock
    for copy in stanza.copies:
        try:
            lock = SUITE.decrypt(copy, key, info=b"fairpost/cmp2/v1" + exchange)
        except (InvalidTag, ValueError):
            continue
        require(sha256(lock).digest() == stanza.lock_digest, "the copy holds another lock than the stanza names")
        return bls.parse_lock(lock)
    raise Refused("neither copy of the lock opens with this key")


def hkdf(key: bytes, salt: bytes, info: bytes) -> bytes:
    return HKDF(algorithm=hashes.SHA256(), length=32, salt=salt, info=info).derive(key)


def nonce(number: int, last: bool) -> bytes:
    """Returns the nonce of a payload chunk."""
    return number.to_bytes(11, "big") + bytes([last])


def _stream(payload: bytes, key: bytes) -> bytes:
    """Decrypts an age payload: a nonce, then chunks of 64 KiB, each with a tag, the last one marked."""
    if len(payload) < 16:
        raise Garbage("the payload is cut")
    cipher = ChaCha20Poly1305(hkdf(key, payload[:16], b"payload"))

    def decrypt(number: int, chunk: memoryview, last: bool) -> bytes | None:
        try:
            return cipher.decrypt(nonce(number, last), chunk, None)
        except InvalidTag:
            return None

    # A memoryview, because slicing bytes would copy the whole remainder for every chunk.
    rest, plaintext = memoryview(payload)[16:], []
    for number, start in enumerate(range(0, max(len(rest), 1), CHUNK)):
        chunk = rest[start : start + CHUNK]
        last = start + CHUNK >= len(rest)
        piece = decrypt(number, chunk, last)
        if piece is None:
            raise Garbage("the payload does not decrypt")
        # The sender knows the key, and can craft a chunk that decrypts both as final and as non-final.
        if last and len(chunk) == CHUNK and decrypt(number, chunk, False) is not None:
            raise Garbage("the last chunk decrypts also as one that is not the last")
        # Only an empty plaintext ends with an empty chunk.
        if not piece and number > 0:
            raise Garbage("the payload ends with an empty chunk")
        plaintext.append(piece)
    return b"".join(plaintext)


def unseal(stanza: Stanza, lock: bytes, token: bytes, content: bytes) -> bytes:
    """Decrypts the mail. The caller must have verified the token and the lock, so that `Garbage` proves fraud."""
    try:
        key = bls.unlock(lock, token)
    except Refused as refused:
        raise Garbage(str(refused)) from None
    mac = hmac.digest(hkdf(key, b"", b"header"), stanza.header, "sha256")
    if not hmac.compare_digest(mac, stanza.mac):
        raise Garbage("the age header's MAC does not verify")
    plaintext = _stream(stanza.payload, key)
    if len(plaintext) < SALT:
        raise Garbage("the plaintext is shorter than its salt")
    if sha256(plaintext).digest() != content:
        raise Garbage("the content is not what the terms commit to")
    return plaintext[SALT:]


def find_body(container: bytes, digest: bytes) -> bytes:
    """Returns the container's body, which must have this digest from the NRO."""
    _, body = split_container(container)
    require(sha256(body).digest() == digest, "the sealed mail is another than the NRO is about")
    return body


def open_body(body: bytes, terms: Terms, lock: bytes | None, token: bytes) -> bytes:
    """Decrypts the body; in CMP2, with the lock that a party disclosed."""
    stanza = inspect(body, terms.protocol, terms.exchange)
    lock = stanza.lock if terms.protocol == CMP1 else lock
    if lock is None or sha256(lock).digest() != stanza.lock_digest:
        raise Refused("the lock is missing, or another")
    return unseal(stanza, lock, token, terms.content)
