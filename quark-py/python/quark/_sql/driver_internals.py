"""The only code that changes objects of psycopg and asyncpg, by the rules of `quark._fence`.

The rollback of a savepoint takes back what an atomic method has sent within it. Neither driver has a hook for that, so
the connection gets another ``transaction()`` for as long as the method has it.
"""

import contextlib
import functools
from collections.abc import AsyncIterator, Iterator
from typing import Any, Callable

from .._fence import fallback

_UNWATCHED = "what an atomic method sends within a savepoint is sent also if that is rolled back"


@contextlib.contextmanager
def watching_psycopg(connection: Any, begin: Callable[[], Callable[[], None]]) -> Iterator[None]:
    """Lets the ``transaction()`` of a connection, blocking or not, tell of its savepoint."""
    plain = connection.transaction

    @contextlib.contextmanager
    def blocking(*values: Any, **names: Any) -> Iterator[Any]:
        rolled_back, is_kept = begin(), False
        try:
            with plain(*values, **names) as transaction:
                yield transaction
                is_kept = not transaction.force_rollback
        finally:
            if not is_kept:
                rolled_back()

    @contextlib.asynccontextmanager
    async def awaited(*values: Any, **names: Any) -> AsyncIterator[Any]:
        rolled_back, is_kept = begin(), False
        try:
            async with plain(*values, **names) as transaction:
                yield transaction
                is_kept = not transaction.force_rollback
        finally:
            if not is_kept:
                rolled_back()

    with contextlib.ExitStack() as stack:
        try:
            connection.transaction = awaited if hasattr(connection, "__aenter__") else blocking
            stack.callback(delattr, connection, "transaction")
        except AttributeError:
            fallback.warn("psycopg's connections", _UNWATCHED)
        yield


@contextlib.contextmanager
def watching_asyncpg(proxy: Any, begin: Callable[[], Callable[[], None]]) -> Iterator[None]:
    """The same for what a pool of asyncpg has lent. That takes no attributes, and must get its class back."""
    plain = proxy.__class__
    with contextlib.ExitStack() as stack:
        try:
            proxy.__class__ = _watched_class(plain, begin)
            stack.callback(setattr, proxy, "__class__", plain)
        except TypeError:
            fallback.warn("asyncpg's connections", _UNWATCHED)
        yield


def _new_watched_class(kind: Any, begin: Callable[[], Callable[[], None]]) -> Any:
    def transaction(self: Any, **options: Any) -> _AsyncpgTransaction:
        return _AsyncpgTransaction(kind.transaction(self, **options), begin)

    return type(kind)(kind.__name__, (kind,), {"__slots__": (), "transaction": transaction})


_watched_class: Callable[..., Any] = functools.cache(_new_watched_class)


class _AsyncpgTransaction:
    def __init__(self, plain: Any, begin: Callable[[], Callable[[], None]]) -> None:
        self._plain, self._begin = plain, begin
        self._rolled_back: Callable[[], None] = lambda: None

    async def start(self) -> None:
        await self._plain.start()
        self._rolled_back = self._begin()

    async def commit(self) -> None:
        await self._plain.commit()

    async def rollback(self) -> None:
        await self._plain.rollback()
        self._rolled_back()

    async def __aenter__(self) -> None:
        await self.start()

    async def __aexit__(self, kind: object, error: object, trace: object) -> None:
        await (self.commit() if kind is None else self.rollback())
