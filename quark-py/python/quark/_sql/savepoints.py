"""Takes back what an atomic method has sent within a savepoint that is rolled back."""

import contextlib
import functools
import re
from collections.abc import AsyncIterator, Iterator
from typing import Any, Callable, Optional

from .._runtime.logging import warn_once

_STATEMENT = re.compile(r"\s*(SAVEPOINT|ROLLBACK\s+TO(?:\s+SAVEPOINT)?)\s+\"?([^\s\";]+)", re.IGNORECASE)


class Savepoints:
    """Those of one turn."""

    def __init__(self, actor: Any, turn: Any, method: str) -> None:
        self._actor, self._turn, self._method = actor, turn, method
        self._by_name: dict[str, Callable[[], None]] = {}

    def begin(self) -> Callable[[], None]:
        """Returns the function to call if the savepoint that begins now is rolled back."""
        mark, state = self._turn.savepoint(), self._state()

        def rolled_back() -> None:
            if self._turn.roll_back(mark) or self._state() != state:
                text = (
                    "%s has changed its state, a log or a map within a savepoint that was rolled back. That change "
                    "stays, unlike rows and messages; make it after the savepoint"
                )
                warn_once(f"savepoint in {self._method}", text, self._method)

        return rolled_back

    def observe(self, sql: str) -> None:
        """Takes each statement of a framework that has no other way to tell."""
        if (found := _STATEMENT.match(sql)) is None:
            return
        if found[1].upper() == "SAVEPOINT":
            self._by_name[found[2]] = self.begin()
        elif found[2] in self._by_name:
            self._by_name[found[2]]()

    def _state(self) -> Optional[bytes]:
        try:
            encoded: Optional[bytes] = self._actor._quark_runner.state.changed(self._actor._quark_state, None)
        except TypeError:  # It is in the middle of a change.
            return None
        return encoded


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

    connection.transaction = awaited if hasattr(connection, "__aenter__") else blocking
    try:
        yield
    finally:
        del connection.transaction


@contextlib.contextmanager
def watching_asyncpg(proxy: Any, begin: Callable[[], Callable[[], None]]) -> Iterator[None]:
    """The same for what a pool of asyncpg has lent. That takes no attributes, and must get its class back."""
    plain = proxy.__class__
    proxy.__class__ = _watched_class(plain, begin)
    try:
        yield
    finally:
        proxy.__class__ = plain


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
