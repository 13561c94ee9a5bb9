"""Validates users' X.509 certificate chains by the newest rules of docs/internals/protocol.md.

Only the fields that the rules use are parsed. A library parses the whole certificate, and rejects some that other
libraries accept, so a party could invalidate the other's proof by choosing such a certificate.
"""

import re
from dataclasses import dataclass
from datetime import datetime, timezone
from functools import lru_cache

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, ed25519 as openssl, padding, rsa
from cryptography.hazmat.primitives.serialization import load_der_public_key

from . import constraints, der, ed25519
from .cbor import Refused, octets, require

MOST = 4
MOST_BYTES = 4096
EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
# Extensions, by the DER content of their OIDs: 2.5.29.15 and so on, and the SCT list (RFC 6962).
KEY_USAGE, ALT_NAME, BASICS, LIMITS, CRLS, PURPOSES = (bytes([0x55, 29, last]) for last in (15, 17, 19, 30, 31, 37))
SCTS = bytes.fromhex("2b06010401d679020402")
# A certificate with any other critical extension is rejected.
KNOWN = {KEY_USAGE, ALT_NAME, BASICS, LIMITS, CRLS, PURPOSES, SCTS}
DIGITAL_SIGNATURE, NON_REPUDIATION, KEY_CERT_SIGN = 0, 1, 5
# emailProtection, and anyExtendedKeyUsage.
FOR_MAIL = {bytes.fromhex("2b06010505070304"), bytes.fromhex("551d2500")}
# Signature algorithms, by the DER content of their identifiers.
ED25519 = bytes.fromhex("06032b6570")
HASHES = {
    bytes.fromhex("06082a8648ce3d040302"): hashes.SHA256(),
    bytes.fromhex("06082a8648ce3d040303"): hashes.SHA384(),
}
# RSA: PKCS #1 v1.5 with or without the NULL parameter, and RSASSA-PSS with a salt as long as the digest.
RSA_KEY = bytes.fromhex("06092a864886f70d0101010500")
PKCS1 = "06092a864886f70d0101{:02x}"
PSS = "06092a864886f70d01010a3034a00f300d0609{0}0500a11c301a06092a864886f70d010108300d0609{0}0500a2030201{1:02x}"
RSA = {}
for _place, _hash in enumerate((hashes.SHA256(), hashes.SHA384(), hashes.SHA512())):
    for _end in "", "0500":
        RSA[bytes.fromhex(PKCS1.format(0x0B + _place) + _end)] = padding.PKCS1v15(), _hash
    _pss = PSS.format(f"60864801650304020{1 + _place}", _hash.digest_size)
    RSA[bytes.fromhex(_pss)] = padding.PSS(padding.MGF1(_hash), _hash.digest_size), _hash


class Certificate:
    """The fields of a certificate that the rules use. Subject and issuer are compared as bytes."""

    def __init__(self, data: bytes):
        require(len(octets(data)) <= MOST_BYTES, "a certificate is too large")
        self.der = data
        (certificate,) = der.fields(data, der.SEQUENCE)
        signed, self.algorithm, signature = der.fields(certificate, der.SEQUENCE, der.SEQUENCE, der.BITS)
        require(signature[:1] == b"\0", "a signature with unused bits")
        self.signed, self.signature = der.sequence(signed), signature[1:]
        tags = 0xA0, der.INTEGER, *[der.SEQUENCE] * 5, 0xA3
        version, serial, algorithm, self.issuer, validity, self.subject, key, extensions = der.fields(signed, *tags)
        require(version == b"\x02\x01\x02", "no certificate of version 3")
        require(len(serial) <= 21, "a serial number that is too long")
        require(algorithm == self.algorithm, "a certificate with two signature algorithms")
        self.begin, self.end = _times(validity)
        self.spki = der.sequence(key)
        self._read(_extensions(extensions))

    def _read(self, extensions: dict[bytes, bytes]) -> None:
        def within(extension: bytes) -> bytes | None:
            return der.fields(extensions[extension], der.SEQUENCE)[0] if extension in extensions else None

        tags = der.BOOLEAN, der.INTEGER
        authority, length = der.fields(within(BASICS) or b"", *tags, optional=tags)
        self.is_authority = _boolean(authority)
        self.path_length = None if length is None else int.from_bytes(length, "big", signed=True)
        require(self.path_length is None or self.path_length in range(256), "a path length beyond 255")
        self.usage = _flags(extensions[KEY_USAGE]) if KEY_USAGE in extensions else None
        self.purposes = der.values(within(PURPOSES)) if PURPOSES in extensions else None
        self.names = der.values(within(ALT_NAME) or b"")
        for kind, name in self.names:
            require(kind != constraints.X400, "an x400Address")
            require(kind not in constraints.TEXTS or name.isascii(), "a name that is not ASCII")
        self.limits = within(LIMITS) or b""

    def check_time(self, at: int) -> None:
        """Checks that it is valid at this time, in milliseconds. The whole second of notAfter is included."""
        require(self.begin <= at, "a certificate is not valid yet")
        require(at // 1000 * 1000 <= self.end, "a certificate is no longer valid")

    def check_role(self, authority: bool) -> None:
        require(self.is_authority == authority, f"a CA's certificate: expected {authority}")
        if authority:
            require(self.usage is None or KEY_CERT_SIGN in self.usage, "an authority's key is not for certificates")
        else:
            signs = self.usage is None or not self.usage.isdisjoint({DIGITAL_SIGNATURE, NON_REPUDIATION})
            require(signs, "the signer's key is not for signatures")
        purposes = self.purposes or []
        require(self.purposes is None or any((der.OID, purpose) in purposes for purpose in FOR_MAIL), "not for mail")

    def authority_key(self):
        try:
            key = load_der_public_key(self.spki)
        except Exception as error:  # The library raises many types.
            raise Refused(f"a key that can't be read: {error}") from None
        if isinstance(key, rsa.RSAPublicKey):
            algorithm, _ = der.fields(*der.fields(self.spki, der.SEQUENCE), der.SEQUENCE, der.BITS)
            require(algorithm == RSA_KEY, "an RSA key for something else")
            # Rounded up to whole bytes.
            require(2048 <= (key.key_size + 7) // 8 * 8 <= 8192, "an RSA key that is too small or too large")
            return key
        curve = isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name in ("secp256r1", "secp384r1")
        require(curve or isinstance(key, openssl.Ed25519PublicKey), "an authority's key of another algorithm")
        return key

    def is_signed_as_known(self) -> bool:
        return self.algorithm == ED25519 or self.algorithm in HASHES or self.algorithm in RSA

    def check_issued(self, below: "Certificate") -> None:
        """Checks that this certificate's key signed `below`."""
        key = self.authority_key()
        try:
            if isinstance(key, openssl.Ed25519PublicKey):
                require(below.algorithm == ED25519, "another signature algorithm")
                key.verify(below.signature, below.signed)
            elif isinstance(key, rsa.RSAPublicKey):
                require(below.algorithm in RSA and key.public_numbers().e < 2**33, "another signature algorithm")
                key.verify(below.signature, below.signed, *RSA[below.algorithm])
            else:
                require(below.algorithm in HASHES, "another signature algorithm")
                key.verify(below.signature, below.signed, ec.ECDSA(HASHES[below.algorithm]))
        except InvalidSignature:
            raise Refused("a certificate is not signed by its issuer") from None

    def check_constraints(self, path: list["Certificate"]) -> None:
        """Checks that all names in `path`, the certificates below this one, satisfy its NameConstraints."""
        constraints.check(self.limits, [(certificate.subject, certificate.names) for certificate in path])


def _times(validity: bytes) -> list[int]:
    """Returns the start and end of the validity period, in milliseconds."""
    times = []
    for kind, text in der.values(validity):
        if kind == der.UTC_TIME:
            text = (b"19" if text >= b"5" else b"20") + text
        require(kind in (der.UTC_TIME, der.TIME) and re.fullmatch(rb"[0-9]{14}Z", text), "a time that can't be read")
        try:
            time = datetime.strptime(text.decode(), "%Y%m%d%H%M%S%z")
        except ValueError:
            raise Refused("a time that there is not") from None
        times.append(int((time - EPOCH).total_seconds()) * 1000)
    require(len(times) == 2 and 0 <= times[0] <= times[1], "a certificate that is never valid")
    return times


def _extensions(data: bytes) -> dict[bytes, bytes]:
    """Returns each extension's value, keyed by the DER content of its OID."""
    found = {}
    for _, extension in der.values(*der.fields(data, der.SEQUENCE)):
        tags = der.OID, der.BOOLEAN, der.OCTETS
        kind, critical, content = der.fields(extension, *tags, optional=(der.BOOLEAN,))
        require(kind not in found, "an extension that stands twice")
        require(not _boolean(critical) or kind in KNOWN, "a critical extension that is unknown")
        found[kind] = content
    return found


def _boolean(content: bytes | None) -> bool:
    """Parses an optional BOOLEAN. DER omits a default of FALSE, but some CAs encode it."""
    require(content in (None, b"\0", b"\xff"), "a BOOLEAN that is none")
    return content == b"\xff"


def _flags(extension: bytes) -> set[int]:
    """Returns the positions of the bits that are set in a BIT STRING."""
    (content,) = der.fields(extension, der.BITS)
    require(content != b"" and content[0] < 8, "a BIT STRING that is none")
    bits = "".join(f"{byte:08b}" for byte in content[1:])
    return {place for place, bit in enumerate(bits[: len(bits) - content[0]]) if bit == "1"}


@dataclass(frozen=True)
class Chain:
    """A signer's certificate, followed by its issuers' in order. `key` is the signer's 32-byte public key."""

    certificates: tuple[Certificate, ...]
    key: bytes

    @property
    def key_id(self) -> bytes:
        return ed25519.key_id(self.key)

    @property
    def end(self) -> int:
        return min(certificate.end for certificate in self.certificates)

    def verify(self, anchors: list[Certificate], address: str, at: int) -> None:
        """Verifies that the chain leads to an anchor and binds the signer's key to `address`, at `at` (ms)."""
        signer = self.certificates[0]
        # The comparison ignores ASCII case.
        names = [(kind, name.lower()) for kind, name in signer.names]
        require((constraints.ADDRESS, address.encode().lower()) in names, f"the certificate is not for {address}")
        for place, certificate in enumerate(self.certificates):
            certificate.check_time(at)
            certificate.check_role(authority=place > 0)
        why = "no trust anchor issued the certificates"
        for anchor in anchors:
            # The chain may end with the anchor itself. All other certificates must lead to it, in order.
            *below, last = self.certificates
            path = below if last.der == anchor.der else [*below, last]
            if path and path[-1].issuer == anchor.subject:
                try:
                    return self._check_path([*path, anchor], at)
                except Refused as refused:
                    why = str(refused)
        raise Refused(why)

    @staticmethod
    def _check_path(path: list[Certificate], at: int) -> None:
        path[-1].check_time(at)
        owners = {(certificate.subject, certificate.spki) for certificate in path[:-1]}
        require(len(owners) == len(path) - 1, "two certificates for one name and key")
        for place in range(1, len(path)):
            issuer, below = path[place], path[:place]
            issuer.check_issued(below[-1])
            issuer.check_constraints(below)
            limit = issuer.path_length
            require(limit is None or len(below) - 1 <= limit, "an authority allows fewer below it")


def parse(certificates: list[bytes]) -> Chain:
    return _parse(tuple(octets(certificate) for certificate in certificates))


@lru_cache(maxsize=1024)
def _parse(certificates: tuple[bytes, ...]) -> Chain:
    require(1 <= len(certificates) <= MOST, f"a chain has 1 to {MOST} certificates")
    parsed = tuple(Certificate(der) for der in certificates)
    for below, issuer in zip(parsed, parsed[1:]):
        require(below.issuer == issuer.subject, "a certificate is not its predecessor's issuer")
    spki = parsed[0].spki
    require(spki[:12] == ed25519.SPKI_PREFIX and len(spki) == 44, "the signer's key is not Ed25519")
    return Chain(parsed, ed25519.check_key(spki[12:]))


@lru_cache(maxsize=1024)
def parse_anchor(der: bytes) -> Certificate:
    """Parses a trust anchor, which is a CA's certificate. Its validity period is checked when it is used."""
    anchor = Certificate(der)
    anchor.check_role(authority=True)
    anchor.authority_key()
    # Old roots are self-signed with SHA-1; such a signature is not checked.
    if anchor.subject == anchor.issuer and anchor.is_signed_as_known():
        anchor.check_issued(anchor)
    return anchor
