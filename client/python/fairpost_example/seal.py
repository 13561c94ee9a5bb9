"""The sender's side: seals a mail for the owner of a card. This needs no network."""

import hmac
import os
import time
from base64 import b64encode, urlsafe_b64encode
from dataclasses import dataclass
from hashlib import sha256

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305

from . import bls, chain, constraints, cose, judge
from .cbor import Refused, encode, octets, uint
from .files import Identity, block
from .formats import CMP2, RELEASED, SECONDS, Trust, address, parse_terms
from .sealed import CHUNK, COLUMNS, MAGIC, SALT, SUITE, VERSION, hkdf, nonce

# The plaintext size of a payload chunk, excluding its tag.
PIECE = CHUNK - 16


@dataclass(frozen=True)
class Card:
    """A recipient's address and public keys, certified under one of the cluster's trust anchors."""

    address: str
    key_id: bytes
    sealing_key: bytes


def load_card(path: str, trust: Trust) -> Card:
    """Reads a card from a text file, and verifies that its owner signed it."""
    with open(path, encoding="ascii", errors="replace") as file:
        signed = cose.parse(block(file.read(), "FAIRPOST CARD"), "card", 3)
    if signed.chain is None:
        raise Refused("a card without certificates")
    owner, sealing_key, created = signed.values
    uint(created, 0, SECONDS)
    signed.chain.verify(trust.views[-1].anchors, address(owner), time.time_ns() // 10**6)
    signed.verify_by_chain()
    return Card(owner, signed.chain.key_id, octets(sealing_key, 32))


def seal(mail: bytes, identity: Identity, card: Card, trust: Trust, protocol: int, lifetime: int) -> bytes:
    """Returns the sealed part. The recipient has `lifetime` seconds to accept the mail."""
    salt, file_key, created = os.urandom(SALT), os.urandom(16), int(time.time())
    own = chain.parse(identity.certificates)
    sender, *_ = [name.decode() for kind, name in own.certificates[0].names if kind == constraints.ADDRESS]
    # In the terms, domains are lower-case.
    mailbox, _, domain = sender.rpartition("@")
    terms = encode(
        {
            0: "fairpost/terms/v1",
            1: protocol,
            2: trust.cluster,
            3: os.urandom(16),
            4: [f"{mailbox}@{domain.lower()}", own.key_id],
            5: [card.address, card.key_id],
            6: sha256(salt + mail).digest(),
            7: created,
            8: created + lifetime,
        }
    )
    exchange = parse_terms(terms).exchange
    lock = bls.lock(trust.key, bls.verdict_message(trust.cluster, RELEASED, exchange), file_key)
    parties = [X25519PublicKey.from_public_bytes(card.sealing_key), identity.sealing_key.public_key()]
    body = age_header(protocol, exchange, lock, parties, file_key) + payload(salt + mail, file_key)
    nro = cose.sign("nro", [terms, sha256(body).digest()], identity)
    # Reject here what the cluster would reject.
    judge.check_nro(trust.views[-1], nro, created * 1000)
    header = encode({0: "fairpost/sealed/v1", 1: nro})
    return MAGIC + len(header).to_bytes(4, "big") + header + body


def age_header(protocol: int, exchange: bytes, lock: bytes, parties: list[X25519PublicKey], file_key: bytes) -> bytes:
    """Builds the age header: one stanza and its MAC. CMP1 has the plain lock; CMP2 encrypts a copy to each party."""
    arguments, content = [exchange], lock
    if protocol == CMP2:
        arguments.append(sha256(lock).digest())
        try:
            copies = [SUITE.encrypt(lock, party, info=b"fairpost/cmp2/v1" + exchange) for party in parties]
        except ValueError:
            raise Refused("a card with a sealing key that anybody could open") from None
        content = b"".join(copies)
    words = [f"fairpost-cmp{protocol}".encode(), *(urlsafe_b64encode(argument).rstrip(b"=") for argument in arguments)]
    text = b64encode(content).rstrip(b"=")
    # The last line must be shorter than the others, so it may be empty.
    lines = [text[start : start + COLUMNS] for start in range(0, len(text) + 1, COLUMNS)]
    header = b"\n".join([VERSION, b"-> " + b" ".join(words), *lines, b"---"])
    mac = hmac.digest(hkdf(file_key, b"", b"header"), header, "sha256")
    return header + b" " + b64encode(mac).rstrip(b"=") + b"\n"


def payload(plaintext: bytes, file_key: bytes) -> bytes:
    """An age payload: a nonce, then the plaintext in encrypted chunks, the last one marked."""
    begin = os.urandom(16)
    cipher, rest = ChaCha20Poly1305(hkdf(file_key, begin, b"payload")), memoryview(plaintext)
    starts = range(0, len(rest), PIECE)
    chunks = [
        cipher.encrypt(nonce(number, start + PIECE >= len(rest)), rest[start : start + PIECE], None)
        for number, start in enumerate(starts)
    ]
    return begin + b"".join(chunks)
