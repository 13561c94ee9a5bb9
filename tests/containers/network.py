"""A dual-stack bridge in the test's own network namespace, with a further namespace for each host."""

import contextlib
import itertools
import os
import socket
import threading
from typing import NamedTuple

from support import run


class Host(NamedTuple):
    namespace: str
    ipv4: str
    ipv6: str

    @property
    def enter(self):
        return ["nsenter", f"--net={self.namespace}"]


# Where the test itself runs.
OUTSIDE = Host("/run/netns/outside", "10.74.0.1", "fd74::1")
numbers = itertools.count(2)


def ip(lines, namespace=None):
    run("ip", *(["-netns", namespace] if namespace else []), "-batch", "-", stdin="\n".join(lines) + "\n")


def configure(device, ipv4, ipv6):
    addresses = [f"address add {ipv4}/24 dev {device}", f"address add {ipv6}/64 dev {device} nodad"]
    return ["link set lo up", *addresses, f"link set {device} up"]


def start():
    # A fixed MAC address, because a bridge's would otherwise change as hosts are added.
    ip([f"netns attach outside {os.getpid()}", "link add name test0 address 02:74:00:00:00:01 type bridge"])
    ip(configure("test0", OUTSIDE.ipv4, OUTSIDE.ipv6))


def new_host():
    number = next(numbers)
    name = f"host{number}"
    host = Host(f"/run/netns/{name}", f"10.74.0.{number}", f"fd74::{number}")
    veth = f"link add {name} type veth peer name eth0 netns {name}"
    ip([f"netns add {name}", veth, f"link set {name} master test0 up"])
    ip(configure("eth0", host.ipv4, host.ipv6), name)
    return host


def forward(source, destination):
    """A TCP proxy, in place of a published port or a load balancer."""
    listener = socket.create_server(source)

    def copy(reader, writer):
        with contextlib.suppress(OSError):
            while data := reader.recv(65536):
                writer.sendall(data)
        with contextlib.suppress(OSError):
            writer.shutdown(socket.SHUT_RDWR)

    def serve(client):
        with client, contextlib.suppress(OSError), socket.create_connection(destination) as server:
            for side in (client, server):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            back = background(copy, server, client)
            copy(client, server)
            back.join()

    def accept():
        while True:
            background(serve, listener.accept()[0])

    background(accept)


def background(function, *arguments):
    thread = threading.Thread(target=function, args=arguments, daemon=True)
    thread.start()
    return thread
