"""The two clients."""

from typing import Self

from . import _operations
from ._steps import Done, awaitable, blocking


class Client(_operations.BaseClient):
    """A client of one cluster. It connects on first use, and is thread-safe: keep one for each cluster."""

    seal = blocking(_operations.seal)
    inspect = blocking(_operations.inspect)
    open = blocking(_operations.open)
    refuse = blocking(_operations.refuse)
    withdraw = blocking(_operations.withdraw)
    post = blocking(_operations.post)
    status = blocking(_operations.status)
    watch = blocking(_operations.watch)
    proof = blocking(_operations.proof)
    certificate = blocking(_operations.certificate)
    verify = blocking(_operations.verify)
    refresh = blocking(_operations.refresh)

    def close(self) -> None:
        """Closes the connections once running calls have ended. A later call connects again."""
        self._native.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


class AsyncClient(_operations.BaseClient):
    """`Client` for asyncio. A cancelled call may still have taken effect: repeat it to get the verdict."""

    seal = awaitable(_operations.seal)
    inspect = awaitable(_operations.inspect)
    open = awaitable(_operations.open)
    refuse = awaitable(_operations.refuse)
    withdraw = awaitable(_operations.withdraw)
    post = awaitable(_operations.post)
    status = awaitable(_operations.status)
    watch = awaitable(_operations.watch)
    proof = awaitable(_operations.proof)
    certificate = awaitable(_operations.certificate)
    verify = awaitable(_operations.verify)
    refresh = awaitable(_operations.refresh)

    def close(self) -> Done:
        """As `Client.close`. It takes effect at once, so `await` is optional."""
        self._native.close()
        return Done()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        self.close()
