"""clients.py hold|visit|upload PORT SOURCE...: connects once from each address, and prints how often n1 answered."""

import socket
import ssl
import sys

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\x04\0\0\0\0\0"
# HTTP/2 ignores frames of an unknown type.
FILLER = b"\0\x40\0\xf0\0\0\0\0\0" + bytes(0x4000)
PING = b"\0\0\x08\x06\0\0\0\0\0" + b"received"

mode, port, *sources = sys.argv[1:]
context = ssl.create_default_context(cafile="n1.pem")
context.set_alpn_protocols(["h2"])
served = []
for source in sources:
    try:
        plain = socket.create_connection(("127.0.0.1", int(port)), 120, (source, 0))
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection = context.wrap_socket(plain, server_hostname="n1.example.org")
        connection.sendall(PREFACE + (FILLER * 48 if mode == "upload" else b"") + PING)
        while answer := connection.recv(4096):
            if b"received" in answer:
                served.append(connection)
                break
        if mode == "visit":
            connection.close()
    except (ConnectionError, ssl.SSLError):
        pass
print(len(served))
