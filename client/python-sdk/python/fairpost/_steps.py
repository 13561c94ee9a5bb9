"""Runs an operation blocking or under asyncio.

An operation is written once, as a generator. It yields what it must wait for, a native job or a function that does
blocking I/O, and is sent the result.
"""

import asyncio
import functools
import inspect
import itertools
import selectors
from collections.abc import Callable, Coroutine, Generator
from contextlib import closing
from typing import Any, NoReturn, ParamSpec, TypeAlias, TypeVar, get_args

from ._native import Job, Notifier

P = ParamSpec("P")
T = TypeVar("T")
Steps: TypeAlias = Generator[Job | Callable[[], Any], Any, T]

# A signal that is delivered to another thread does not interrupt select().
SIGNAL_CHECK_SECONDS = 0.2


def run(steps: Steps[T]) -> T:
    result = None
    with closing(steps):
        while True:
            try:
                step = steps.send(result)
            except StopIteration as end:
                return end.value
            result = _wait(step) if isinstance(step, Job) else step()


async def _run_async(steps: Steps[T]) -> T:
    result = None
    with closing(steps):
        while True:
            try:
                step = steps.send(result)
            except StopIteration as end:
                return end.value
            result = await (_wait_async(step) if isinstance(step, Job) else asyncio.to_thread(step))


def _wait(job: Job) -> Any:
    notifier = Notifier()
    try:
        # eventlet removes select.poll, but provides this.
        with selectors.DefaultSelector() as selector:
            selector.register(notifier, selectors.EVENT_READ)
            job.start(notifier, 0)
            while not selector.select(SIGNAL_CHECK_SECONDS):
                pass
        return job.result()
    finally:
        job.cancel()


class _Waiters:
    """The jobs that one event loop waits for. They share one notifier, so that each needs no file descriptor."""

    def __init__(self) -> None:
        self.notifier = Notifier()
        self.futures: dict[int, asyncio.Future[None]] = {}

    def wake(self) -> None:
        for key in self.notifier.drain():
            future = self.futures.get(key)
            if future is not None and not future.done():
                future.set_result(None)


_waiters: dict[asyncio.AbstractEventLoop, _Waiters] = {}
_keys = itertools.count()


async def _wait_async(job: Job) -> Any:
    loop, key = asyncio.get_running_loop(), next(_keys)
    waiters = _waiters.get(loop)
    if waiters is None:
        waiters = _waiters[loop] = _Waiters()
        loop.add_reader(waiters.notifier.fileno(), waiters.wake)
    try:
        waiters.futures[key] = loop.create_future()
        job.start(waiters.notifier, key)
        await waiters.futures[key]
        return job.result()
    finally:
        job.cancel()
        del waiters.futures[key]
        if not waiters.futures:
            del _waiters[loop]
            loop.remove_reader(waiters.notifier.fileno())


def _describe(method: Any, operation: Callable[..., Any]) -> None:
    """Makes help() show the operation's arguments and its final result."""
    functools.update_wrapper(method, operation, assigned=("__name__", "__qualname__", "__doc__"))
    signature = inspect.signature(operation)
    method.__signature__ = signature.replace(return_annotation=get_args(signature.return_annotation)[-1])


def blocking(operation: Callable[P, Steps[T]]) -> Callable[P, T]:
    def method(*args: P.args, **kwargs: P.kwargs) -> T:
        return run(operation(*args, **kwargs))

    _describe(method, operation)
    return method


def awaitable(operation: Callable[P, Steps[T]]) -> Callable[P, Coroutine[Any, Any, T]]:
    async def method(*args: P.args, **kwargs: P.kwargs) -> T:
        return await _run_async(operation(*args, **kwargs))

    _describe(method, operation)
    return method


class Done(Coroutine[Any, Any, None]):
    """A coroutine that has nothing to do, and does not warn if it is never awaited."""

    def __await__(self) -> Generator[Any, None, None]:
        yield from ()

    def send(self, value: object, /) -> NoReturn:
        raise StopIteration

    def throw(self, error: Any, value: object = None, traceback: object = None, /) -> NoReturn:
        raise error

    def close(self) -> None:
        pass
