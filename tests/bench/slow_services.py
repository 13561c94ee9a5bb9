"""A key directory and a time-stamp service that can answer as late as distant ones do."""

import contextlib
import http.server
import pathlib
import signal
import threading
import time
import tomllib
import urllib.request
from collections.abc import Iterator

from processes import TIMEOUT, Failure, running, until

DELAY = 0.25


class SlowServices(http.server.ThreadingHTTPServer):
    """Has no card for any GET, and passes each POST on to a real time-stamp service."""

    request_queue_size = 128

    def __init__(self, timestamp_url: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url, self.timestamp_url = f"http://127.0.0.1:{self.server_port}", timestamp_url
        self.slow_method = ""
        self.delayed_paths: list[str] = []

    @contextlib.contextmanager
    def delaying(self, method: str, count: int) -> Iterator[None]:
        """Delays the directory (GET) or the time stamps (POST). Fails unless that hits at least `count` calls."""
        self.slow_method, self.delayed_paths = method, []
        yield
        self.slow_method = ""
        if len(self.delayed_paths) < count:
            raise Failure(f"the slow service got {len(self.delayed_paths)} calls instead of {count}")


class Handler(http.server.BaseHTTPRequestHandler):
    server: SlowServices

    def do_GET(self) -> None:
        self.answer(404, b"")

    def do_POST(self) -> None:
        query = self.rfile.read(int(self.headers["Content-Length"]))
        request = urllib.request.Request(
            self.server.timestamp_url, query, {"Content-Type": self.headers["Content-Type"]}
        )
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT) as reply:
            self.answer(200, reply.read())

    def answer(self, status: int, body: bytes) -> None:
        if self.command == self.server.slow_method:
            self.server.delayed_paths.append(self.path)
            time.sleep(DELAY)
        self.send_response_only(status)
        self.send_header("Content-Type", "application/timestamp-reply")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@contextlib.contextmanager
def serving(binaries: pathlib.Path, directory: pathlib.Path) -> Iterator[SlowServices]:
    """The real time-stamp service is that of an idle demo."""
    log = directory.with_suffix(".log")
    with running([binaries / "fairpost-gateway", "demo", "--dir", directory], log, signal.SIGINT) as demo:
        until("the demo", lambda: "Ctrl-C" in log.read_text(), [demo])
        config = tomllib.loads((directory / "gateway/gateway.toml").read_text())
        with SlowServices(config["seal"]["timestamp_url"]) as services:
            threading.Thread(target=services.serve_forever).start()
            try:
                yield services
            finally:
                services.shutdown()
