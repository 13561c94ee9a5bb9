"""Puts servers at a distance, with TCP relays that delay all bytes. That needs neither root nor netem."""

import asyncio
import contextlib
import functools
import threading
from collections import deque
from collections.abc import Iterator


async def _forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay: float) -> None:
    # Timers that are due at the same time may fire in any order.
    in_flight: deque[bytes] = deque()

    def arrive() -> None:
        if not writer.is_closing():
            writer.write(in_flight.popleft())

    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(1 << 20):
            in_flight.append(data)
            asyncio.get_running_loop().call_later(delay, arrive)
        await asyncio.sleep(delay)


async def _relay(port: int, delay: float, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
        from_server, to_server = await asyncio.open_connection("127.0.0.1", port)
        await asyncio.gather(_forward(reader, to_server, delay), _forward(from_server, writer, delay))


@contextlib.contextmanager
def relays(ports: dict[int, int], round_trip: float) -> Iterator[None]:
    """Relays each port on loopback to the one that it maps to."""
    done = threading.Event()

    async def serve() -> None:
        with contextlib.ExitStack() as stack:
            for outer, inner in ports.items():
                relay = functools.partial(_relay, inner, round_trip / 2)
                stack.enter_context(contextlib.closing(await asyncio.start_server(relay, "127.0.0.1", outer)))
            await asyncio.to_thread(done.wait)

    thread = threading.Thread(target=asyncio.run, args=[serve()])
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
