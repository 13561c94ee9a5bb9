"""Authenticates a server by the binding in its TLS certificate: its identity key's signature on the TLS key."""

import socket
import ssl
from hashlib import sha256

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from . import cose, der
from .cbor import Refused, octets, require, uint
from .formats import SECONDS

# The extension that contains the binding.
OID = x509.ObjectIdentifier("1.2.840.113556.1.8000.2554.20676.5703.19452.33135.52164.5941775.12277652")
PATIENCE = 10


def check_binding(binding: bytes, identity: bytes, tls_key: bytes) -> None:
    """Verifies that this identity key has signed the TLS key with this digest."""
    signed = cose.parse(binding, "tls-binding", 2, server=True)
    found, created = signed.values
    uint(created, 0, SECONDS)
    require(octets(found, 32) == tls_key, "the binding is for another TLS key")
    signed.verify(identity)


def check_certificate(data: bytes, identity: bytes) -> x509.Certificate:
    """Verifies that the certificate's key is bound to this identity. Its names and dates are ignored."""
    try:
        certificate = x509.load_der_x509_certificate(data)
        found = [extension.value.value for extension in certificate.extensions if extension.oid == OID]
        spki = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    except Exception as error:
        raise Refused(f"no certificate: {error}") from None
    require(len(found) == 1, f"{len(found)} bindings in the certificate, expected 1")
    # X.509 wraps every extension in an OCTET STRING. Its content must be DER, so a second one is nested in it.
    (binding,) = der.fields(found[0], der.OCTETS)
    check_binding(binding, identity, sha256(spki).digest())
    return certificate


def pinned_certificate(host: str, port: int, identity: bytes) -> tuple[bytes, str]:
    """Fetches a server's certificate and verifies its binding. Returns the certificate (PEM) and a name in it.

    An attacker could present another server's certificate here. That is harmless: on the actual connection, gRPC
    accepts only this certificate, and the handshake proves that the peer has its private key.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    with socket.create_connection((host, port), PATIENCE) as plain:
        with context.wrap_socket(plain) as connection:
            data = connection.getpeercert(binary_form=True)
    certificate = check_certificate(data, identity)
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    name, *_ = names.get_values_for_type(x509.DNSName) + names.get_values_for_type(x509.IPAddress)
    return certificate.public_bytes(Encoding.PEM), str(name)
