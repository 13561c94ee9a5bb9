"""Tests concurrency, cancellation, signals, interpreter exit and fork."""

import asyncio
import io
import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from conftest import HANG, LETTER, TRUST, output_of, script
from fairpost import AsyncClient, Client, Verdict

# Defines `started`, which is set once a job runs.
STARTED = """
        started = threading.Event()
        class Selector(fairpost._steps.selectors.DefaultSelector):
            def select(self, timeout=None):
                started.set()
                return super().select(timeout)
        mail = client.inspect("sealed.eml")
        fairpost._steps.selectors.DefaultSelector = Selector
"""


def test_threads_share_a_client(anna, ben):
    def exchange(number):
        sealed = io.BytesIO()
        client.seal(anna, ben.card(), LETTER + b"%d" % number, sealed)
        return client.open(ben, sealed.getvalue()).read()

    with Client(TRUST, timeout=HANG) as client, ThreadPoolExecutor(8) as threads:
        assert list(threads.map(exchange, range(16))) == [LETTER + b"%d" % number for number in range(16)]


def test_blocking_calls_work_without_poll(anna, mail, monkeypatch):
    # As after eventlet's monkey_patch.
    monkeypatch.delattr("select.poll")
    with Client(TRUST, timeout=HANG) as client:
        assert client.status(anna, mail) is None


def test_watches_share_descriptors_and_cancel_separately(anna, ben, mail):
    async def main():
        async with AsyncClient(TRUST, timeout=HANG) as client:
            before = len(os.listdir("/proc/self/fd"))
            watches = [asyncio.create_task(client.watch(anna, mail)) for _ in range(60)]
            assert await client.status(anna, mail) is None
            assert len(os.listdir("/proc/self/fd")) < before + 30
            for watch in watches[::2]:
                watch.cancel()
            await client.refuse(ben, mail)
            assert await asyncio.gather(*watches[1::2]) == [Verdict.REFUSED] * 30
            assert all(watch.cancelled() for watch in watches[::2])

    asyncio.run(main())


def test_cancelled_sealing_stops_and_writes_nothing(anna, ben):
    async def main():
        sealing = asyncio.create_task(AsyncClient(TRUST).seal(anna, ben.card(), "pipe", "out"))
        with await asyncio.to_thread(open, "pipe", "wb", 0) as pipe:
            sealing.cancel()
            with pytest.raises(asyncio.CancelledError):
                await sealing
            with pytest.raises(BrokenPipeError):
                for _ in range(100):
                    pipe.write(LETTER * 1000)

    os.mkfifo("pipe")
    asyncio.run(main())
    assert not Path("out").exists()


def test_ctrl_c_interrupts_a_blocking_call(mail):
    code = f"""{STARTED}
        signal.signal(signal.SIGINT, signal.default_int_handler)
        threading.Thread(target=lambda: started.wait() and print("waiting")).start()
        try:
            client.watch(anna, mail)
        except KeyboardInterrupt:
            print("interrupted", client.withdraw(anna, mail))
    """
    with subprocess.Popen(script(code), stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout.readline() == "waiting\n"
            process.send_signal(signal.SIGINT)
            assert process.communicate(timeout=HANG)[0] == "interrupted Verdict.WITHDRAWN\n"
        finally:
            process.kill()


def test_interpreter_exits_during_calls(mail):
    code = f"""{STARTED}
        def load():
            while True:
                fairpost.Identity.load("anna.id")
        def seal():
            while True:
                with open("sealed.eml", "rb") as source, open(os.devnull, "wb") as output:
                    client.seal(anna, ben.card(), source, output)
        for work in load, seal, lambda: client.watch(anna, mail):
            threading.Thread(target=work, daemon=True).start()
        started.wait()
        print(client.status(anna, mail))
    """
    assert output_of(code) == "None\n"


def test_loading_keys_starts_no_threads():
    assert output_of("ben.card(); print(len(os.listdir('/proc/self/task')))") == "1\n"


def test_client_works_on_both_sides_of_fork(mail):
    code = """
        print(client.status(anna, "sealed.eml"))
        if os.fork() == 0:
            print(client.refuse(ben, "sealed.eml"))
            sys.exit()
        print(os.wait()[1], client.status(anna, "sealed.eml"))
    """
    assert output_of(code) == "None\nVerdict.REFUSED\n0 Verdict.REFUSED\n"


def test_fork_during_a_call_is_refused(mail):
    code = f"""{STARTED}
        watcher = threading.Thread(target=lambda: print(client.watch(anna, mail)))
        watcher.start()
        started.wait()
        if os.fork() == 0:
            try:
                client.status(anna, mail)
            except RuntimeError as error:
                print("forked while a call" in str(error))
            sys.exit()
        print(os.wait()[1])
        client.withdraw(anna, mail)
        watcher.join()
    """
    assert output_of(code) == "True\n0\nVerdict.WITHDRAWN\n"
