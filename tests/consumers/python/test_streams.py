"""Tests file objects, pipes and large mails."""

import filecmp
import io
import os
import threading
from pathlib import Path

import pytest
from conftest import LETTER, output_of

MIB = 1 << 20


class Trickle(io.RawIOBase):
    """A stream that transfers a few bytes at a time and can't seek, like a socket."""

    def __init__(self, data=b""):
        self.data = data

    def read(self, size):
        chunk, self.data = self.data[:100], self.data[100:]
        return chunk

    def write(self, data):
        self.data += data[:100]
        return len(data[:100])


class Broken:
    def read(self, _):
        raise ConnectionResetError("the peer is gone")

    write = read


def test_short_reads_and_writes_lose_nothing(client, anna, ben):
    sealed = Trickle()
    client.seal(anna, ben.card(), Trickle(LETTER * 10), sealed)
    assert client.open(ben, sealed).read() == LETTER * 10


def test_file_is_read_from_its_position(client, anna, ben):
    source = io.BytesIO(b"skip" + LETTER)
    source.seek(4)
    client.seal(anna, ben.card(), source, "sealed.eml")
    assert client.open(ben, "sealed.eml").read() == LETTER and not source.closed


def test_named_pipe_is_sealed_without_the_gil(client, anna, ben):
    os.mkfifo("pipe")
    writer = threading.Thread(target=Path("pipe").write_bytes, args=[LETTER * 2000])
    writer.start()
    client.seal(anna, ben.card(), "pipe", "sealed.eml")
    writer.join()
    assert client.open(ben, "sealed.eml").read() == LETTER * 2000


def test_exceptions_of_file_objects_pass_through(client, anna, ben):
    for content, output in (Broken(), "out"), (LETTER, Broken()):
        with pytest.raises(ConnectionResetError, match="the peer is gone"):
            client.seal(anna, ben.card(), content, output)


def peak_memory(size):
    """Seals with the blocking client, opens under asyncio, and verifies. Returns the peak resident size in bytes."""
    with open("large.eml", "wb") as file:
        file.write(LETTER)
        file.writelines((b"x" * 62 + b"\r\n") * (MIB // 64) for _ in range(size // MIB))
    peak = output_of("""
        import shutil
        with open("large.eml", "rb") as source, open("sealed.eml", "wb") as sealed:
            mail = client.seal(anna, ben.card(), source, sealed)
        with open("sealed.eml", "rb") as sealed, open("opened.eml", "wb") as opened:
            shutil.copyfileobj(asyncio.run(fairpost.AsyncClient("cluster/cluster.trust").open(ben, sealed)), opened)
        with open("shown.eml", "wb") as shown:
            client.verify(client.proof(anna, mail), "sealed.eml", output=shown)
        print(open("/proc/self/status").read().split("VmHWM:")[1].split()[0])
    """)
    assert all(filecmp.cmp("large.eml", name, shallow=False) for name in ("opened.eml", "shown.eml"))
    return int(peak) * 1024


def test_memory_does_not_grow_with_the_mail():
    assert peak_memory(20 * MIB) - peak_memory(2 * MIB) < 8 * MIB
