"""A gRPC client for the cluster. It trusts an answer only if its token verifies."""

import os
import time
from hashlib import sha256

import grpc

# Generated from proto/api by protoc: see README.md.
from fairpost.v1 import exchange_pb2, exchange_pb2_grpc

from . import bls, cose, tls
from .cbor import Refused, encode, require, uint
from .files import Identity
from .formats import Nro, Trust

PATIENCE = 10


def channel(address: str, identity: bytes) -> grpc.Channel:
    host, _, port = address.rpartition(":")
    pem, name = tls.pinned_certificate(host.strip("[]"), int(port), identity)
    # The certificate's names are meaningless, but gRPC requires a match, so it is given one of them.
    options = [("grpc.ssl_target_name_override", name)]
    return grpc.secure_channel(address, grpc.ssl_channel_credentials(root_certificates=pem), options)


def request(identity: Identity, cluster: bytes, method: str, nro: Nro, evidence: bytes | None):
    """Signs a request. It is valid for five minutes, so each call signs a new one."""
    body = sha256(encode([nro.signed.data, evidence])).digest()
    values = [cluster, method, nro.terms.exchange, body, time.time_ns() // 10**6, os.urandom(16)]
    signed = cose.sign("request", values, identity)
    return exchange_pb2.PartyRequest(request=signed, nro=nro.signed.data, evidence=evidence or b"")


def ask(trust: Trust, identity: Identity, method: str, nro: Nro, evidence: bytes | None, call: str):
    """Tries the servers in turn, until one returns a verdict whose token verifies."""
    require(nro.terms.cluster == trust.cluster, "the mail is of another cluster")
    why = []
    for name, address, key in trust.views[-1].members.values():
        try:
            with channel(address, key) as connection:
                service = exchange_pb2_grpc.ExchangeStub(connection)
                message = request(identity, trust.cluster, method, nro, evidence)
                answer = getattr(service, call)(message, timeout=PATIENCE)
            require(answer.state != exchange_pb2.STATE_UNDECIDED, "undecided, as far as it knows")
            # A verdict's code is one less than its State.
            verdict = uint(answer.state - 1, 1, 4)
            bls.verify(trust.key, bls.verdict_message(trust.cluster, verdict, nro.terms.exchange), answer.token)
            return verdict, answer
        except grpc.RpcError as error:
            why.append(f"{name}: {error.code().name}: {error.details()}")
        except (OSError, Refused) as error:
            why.append(f"{name}: {error}")
    raise Refused("no server gave a verdict:\n  " + "\n  ".join(why))


def redeem(trust: Trust, identity: Identity, nro: Nro):
    """Submits the receipt, and returns the verdict and its token. An earlier verdict takes precedence over Released."""
    receipt = cose.sign("nrr", [nro.terms.exchange, nro.signed.digest], identity)
    verdict, outcome = ask(trust, identity, "redeem", nro, receipt, "Redeem")
    return verdict, outcome.token


def get_proof(trust: Trust, identity: Identity, nro: Nro):
    """Fetches the parts of the verdict's proof: see `formats.make_proof`."""
    return ask(trust, identity, "proof", nro, None, "GetProof")[1]
