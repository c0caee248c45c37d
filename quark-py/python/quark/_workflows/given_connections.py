"""Finds the rows that a step's function has written through a driver's connection, and has not committed.

1. **Only a connection that the job has given to the function counts**: as an argument, in its closure, or as the object
   of its method. A cursor stands for its connection. A global of the function's module does not count, because its
   transaction may be that of another thread or of a test.
2. **Only the step's own rows count**, so one that reads or locks rows may use any transaction.
3. **Steps that use one connection side by side count as one**, and the last that ends is checked.
4. **Such rows are rolled back if the attempt has begun their transaction, and has had it alone.** Any other may have
   the rows or the locks of other code, so it stays open, and no further attempt runs within it.
"""

import contextlib
import functools
import inspect
import sys
import threading
import types
from collections.abc import Coroutine, Iterable
from typing import Any, Callable, NamedTuple, Optional

INHERITED = (
    "an earlier attempt has left changes in a transaction that is still open, and this one would make them twice; "
    "let the step roll back in an `except` block"
)
#: The classes of connections, each with its driver, and those that stand for one. No driver is ever imported.
_DRIVERS = {
    "sqlite3.Connection": "sqlite3",
    "aiosqlite.Connection": "aiosqlite",
    "psycopg2.connection": "psycopg2",
    "psycopg.Connection": "psycopg",
    "psycopg.AsyncConnection": "async psycopg",
    "asyncpg.Connection": "asyncpg",
    "asyncpg.PoolConnectionProxy": "asyncpg",
    **dict.fromkeys(["sqlite3.Cursor", "psycopg2.cursor", "psycopg.BaseCursor"], "cursor"),
    "sqlalchemy.PoolProxiedConnection": "proxy",
}
_ATTRIBUTES = {"cursor": "connection", "proxy": "driver_connection"}
_AWAITED = ("aiosqlite", "async psycopg", "asyncpg")
#: Returns a row that changes with each write of the open transaction, and none before the first.
_WRITTEN = """
    SELECT txid_current_if_assigned(), written FROM (
        SELECT sum(pg_stat_get_xact_tuples_inserted(relation) + pg_stat_get_xact_tuples_updated(relation)
            + pg_stat_get_xact_tuples_deleted(relation))
        FROM pg_locks JOIN pg_class ON pg_class.oid = relation AND relpersistence <> 't'
        WHERE txid_current_if_assigned() IS NOT NULL AND pid = pg_backend_pid() AND mode = 'RowExclusiveLock'
    ) tables (written) WHERE written > 0
"""
#: The statuses of libpq for a connection that is idle within a transaction, which may have been aborted.
_IN_TRANSACTION = (2, 3)
#: PostgreSQL's code for a query in such an aborted one.
_ABORTED = "25P02"

#: The identity of a connection, and the number of steps around those that use it.
_Key = tuple[int, int]


class _Transaction(NamedTuple):
    is_open: bool
    #: Changes with each write; None if none is known.
    written: object = None


def _driver_of(value: object) -> str:
    """Returns an empty string for any other value."""
    kind: type = type(value)
    return _driver_of_class(kind)


@functools.lru_cache(maxsize=1024)
def _driver_of_class(kind: type) -> str:
    names = (f"{base.__module__.partition('.')[0]}.{base.__name__}" for base in kind.__mro__)
    return next((_DRIVERS[name] for name in names if name in _DRIVERS), "")


class _Use:
    """The use of a connection by one step, or by several that overlap."""

    def __init__(self, connection: Any) -> None:
        self._connection, self.driver = connection, _driver_of(connection)
        self.steps, self.before, self.is_shared = 0, _Transaction(is_open=True), False

    async def transaction(self) -> _Transaction:
        """A connection that is closed or busy shows no writes."""
        connection = self._connection
        try:
            if self.driver in ("sqlite3", "aiosqlite"):
                # With `autocommit=False`, sqlite3 is in a transaction even after a commit.
                tells = getattr(connection, "autocommit", -1) is not False
                return _Transaction(connection.in_transaction, connection.total_changes if tells else None)
            if self.driver == "asyncpg":
                is_open, standby = connection.is_in_transaction(), connection.get_settings().in_hot_standby
            else:
                is_open = connection.info.transaction_status in _IN_TRANSACTION
                standby = connection.info.parameter_status("in_hot_standby")
            # Only PostgreSQL itself reports that. Elsewhere the query could fail, and abort the transaction.
            return _Transaction(is_open, await self._written() if is_open and standby == "off" else None)
        except Exception as error:
            code = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
            return _Transaction(True, _ABORTED if code == _ABORTED else None)

    async def _written(self) -> object:
        connection = self._connection
        if self.driver == "asyncpg":
            return await connection.fetchrow(_WRITTEN)
        if self.driver == "psycopg2":
            with connection.cursor() as cursor:
                cursor.execute(_WRITTEN)
                return cursor.fetchone()
        cursor = connection.cursor(row_factory=sys.modules["psycopg.rows"].tuple_row)
        if self.driver == "psycopg":
            return cursor.execute(_WRITTEN, prepare=False).fetchone()
        return await (await cursor.execute(_WRITTEN, prepare=False)).fetchone()

    async def end(self) -> Optional[_Transaction]:
        """Returns the transaction as the attempt has left it, if that has written within it."""
        left = await self.transaction() if self.steps == 1 else self.before
        if not left.is_open or left.written in (None, self.before.written) or self.steps > 1:
            return None
        if not (self.before.is_open or self.is_shared):
            with contextlib.suppress(Exception):  # asyncpg leaves that to the object of the transaction.
                await self._connection.rollback() if self.driver in _AWAITED else self._connection.rollback()
        return left


_lock = threading.Lock()
_uses: dict[_Key, _Use] = {}


class GivenConnections:
    """Surrounds an attempt of a step's function. Only ``async with`` looks at connections that must be awaited."""

    def __init__(
        self,
        function: Callable[..., Any],
        arguments: Iterable[Any],
        depth: int,
        is_in_branch: bool,
        before: "Optional[GivenConnections]",
    ) -> None:
        """`before` is that of the step's last attempt in this run."""
        self._is_in_branch = is_in_branch
        given = [*arguments, getattr(function, "__self__", None)]
        if type(function) is types.FunctionType and function.__code__.co_freevars:
            with contextlib.suppress(ValueError):  # One of them has no value yet.
                given += inspect.getclosurevars(function).nonlocals.values()
        self._connections: dict[_Key, Any] = {}
        for value in given:
            if driver := _driver_of(value):
                connection = getattr(value, _ATTRIBUTES[driver], None) if driver in _ATTRIBUTES else value
                shared = [*getattr(function, "__globals__", {}).values()]
                if _driver_of(connection) and not any(one is value or one is connection for one in shared):
                    self._connections[id(connection), depth] = connection
        self._uses: dict[_Key, _Use] = {}
        self._left: dict[_Key, _Transaction] = {} if before is None else before._left
        self.has_left_rows = False

    def __enter__(self) -> None:
        if self._connections:
            _at_once(self._begin(can_await=False))

    def __exit__(self, *error: object) -> None:
        if self._uses:
            _at_once(self.__aexit__())

    async def __aenter__(self) -> None:
        if self._connections:
            await self._begin(can_await=True)

    async def __aexit__(self, *error: object) -> None:
        try:
            for key, use in self._uses.items():
                if (left := await use.end()) is not None:
                    self._left[key], self.has_left_rows = left, True
        finally:
            self._leave()

    async def _begin(self, can_await: bool) -> None:
        with _lock:
            for key, connection in self._connections.items():
                if can_await or _driver_of(connection) not in _AWAITED:
                    use = self._uses[key] = _uses.setdefault(key, _Use(connection))
                    use.steps += 1
                    use.is_shared |= self._is_in_branch or use.steps > 1
            first = {key: use for key, use in self._uses.items() if use.steps == 1}
        try:
            for key, use in first.items():
                use.before = await use.transaction()
                if use.before == self._left.get(key):
                    raise RuntimeError(INHERITED)
        except BaseException:
            self._leave()
            raise

    def _leave(self) -> None:
        while self._uses:
            key, use = self._uses.popitem()
            with _lock:
                use.steps -= 1
                if not use.steps:
                    del _uses[key]


def _at_once(work: Coroutine[Any, Any, None]) -> None:
    """Runs a coroutine that waits for nothing."""
    with contextlib.suppress(StopIteration):
        work.send(None)
