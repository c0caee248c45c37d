"""Finds the rows that a step's function has written through a driver's connection, and has not committed.

1. **Only a connection that the job has given to the function counts**: as an argument, in its closure, or as the object
   of its method. A cursor stands for its connection. A global of the function's module does not count, because its
   transaction may be that of another thread or of a test.
2. **Only the step's own rows count**, so one that reads or locks rows may use any transaction.
3. **Steps that use one connection side by side count as one**, and the last that ends is checked.
"""

import contextlib
import functools
import sys
import threading
import types
from collections.abc import Iterable
from typing import Any, Callable, Optional

#: The classes of connections and cursors, each with its driver. The drivers themselves are never imported.
_DRIVERS = {
    "sqlite3.Connection": "sqlite",
    "aiosqlite.Connection": "sqlite",
    "psycopg2.connection": "psycopg2",
    "psycopg.Connection": "psycopg",
    "psycopg.AsyncConnection": "async psycopg",
    "asyncpg.Connection": "asyncpg",
    "asyncpg.PoolConnectionProxy": "asyncpg",
    **dict.fromkeys(["sqlite3.Cursor", "psycopg2.cursor", "psycopg.BaseCursor"], "cursor"),
}
#: Returns a row that changes with each write of the open transaction, and none before the first.
_WRITTEN = """
    SELECT txid_current_if_assigned(), written FROM (
        SELECT sum(pg_stat_get_xact_tuples_inserted(relation) + pg_stat_get_xact_tuples_updated(relation)
            + pg_stat_get_xact_tuples_deleted(relation))
        FROM pg_locks
        WHERE txid_current_if_assigned() IS NOT NULL AND pid = pg_backend_pid() AND mode = 'RowExclusiveLock'
    ) tables (written) WHERE written > 0
"""
#: The status of libpq for a connection that is idle within a transaction.
_IN_TRANSACTION = 2


@functools.lru_cache(maxsize=1024)
def _driver_of(kind: type) -> Optional[str]:
    names = (f"{base.__module__.partition('.')[0]}.{base.__name__}" for base in kind.__mro__)
    return next((_DRIVERS[name] for name in names if name in _DRIVERS), None)


def _can_ask(connection: Any, driver: Optional[str]) -> bool:
    """Only PostgreSQL itself reports ``in_hot_standby``. Elsewhere the query could fail, and abort the transaction."""
    if driver == "asyncpg":
        return connection.is_in_transaction() and getattr(connection.get_settings(), "in_hot_standby", "") == "off"
    info = connection.info
    return bool(info.transaction_status == _IN_TRANSACTION and info.parameter_status("in_hot_standby") == "off")


class _Use:
    """The use of a connection by one step, or by several that overlap."""

    def __init__(self, connection: Any) -> None:
        self._connection, self.steps = connection, 0
        self._driver = _driver_of(type(connection))
        self._before: object = None

    def written(self) -> object:
        """Returns a value that changes with each write. A connection that is closed, busy or awaited has none."""
        connection, driver = self._connection, self._driver
        with contextlib.suppress(Exception):
            if driver == "sqlite":
                return connection.total_changes
            if driver == "psycopg" and _can_ask(connection, driver):
                with connection.cursor(row_factory=sys.modules["psycopg.rows"].tuple_row) as cursor:
                    return cursor.execute(_WRITTEN, prepare=False).fetchone()
            if driver == "psycopg2" and _can_ask(connection, driver):
                with connection.cursor() as cursor:
                    cursor.execute(_WRITTEN)
                    return cursor.fetchone()
        return None

    async def written_async(self) -> object:
        connection, driver = self._connection, self._driver
        with contextlib.suppress(Exception):
            if driver == "asyncpg" and _can_ask(connection, driver):
                return await connection.fetchrow(_WRITTEN)
            if driver == "async psycopg" and _can_ask(connection, driver):
                async with connection.cursor(row_factory=sys.modules["psycopg.rows"].tuple_row) as cursor:
                    return await (await cursor.execute(_WRITTEN, prepare=False)).fetchone()
        return self.written()

    def begin(self, written: object) -> None:
        self._before = written

    def has_left_rows(self, written: object) -> bool:
        if written is None or written == self._before or self.steps > 1:
            return False
        # With `autocommit=False`, sqlite3 is in a transaction even after a commit.
        connection = self._connection
        return self._driver != "sqlite" or connection.in_transaction and getattr(connection, "autocommit", -1) == -1


_lock = threading.Lock()
#: By the identity of the connection, and the number of steps around those that use it.
_uses: dict[tuple[int, int], _Use] = {}


class GivenConnections:
    """Surrounds an attempt of a step's function. Only ``async with`` looks at connections that must be awaited."""

    def __init__(self, function: Callable[..., Any], arguments: Iterable[Any], depth: int) -> None:
        given = [*arguments, getattr(function, "__self__", None)]
        for cell in function.__closure__ or () if type(function) is types.FunctionType else ():
            with contextlib.suppress(ValueError):  # Its variable has no value yet.
                given.append(cell.cell_contents)
        self._connections: dict[tuple[int, int], Any] = {}
        for value in given:
            if driver := _driver_of(type(value)):
                connection = value.connection if driver == "cursor" else value
                if not any(connection is other for other in [*getattr(function, "__globals__", {}).values()]):
                    self._connections[id(connection), depth] = connection
        self._uses: list[_Use] = []
        self.has_left_rows = False

    def __enter__(self) -> None:
        for use in self._join():
            use.begin(use.written())

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        try:
            for use in self._uses:
                self.has_left_rows |= kind is None and use.steps == 1 and use.has_left_rows(use.written())
        finally:
            self._leave()

    async def __aenter__(self) -> None:
        try:
            for use in self._join():
                use.begin(await use.written_async())
        except BaseException:
            self._leave()
            raise

    async def __aexit__(self, kind: object, error: object, trace: object) -> None:
        try:
            for use in self._uses:
                self.has_left_rows |= kind is None and use.steps == 1 and use.has_left_rows(await use.written_async())
        finally:
            self._leave()

    def _join(self) -> list[_Use]:
        """Returns the uses that begin with this step."""
        with _lock:
            self._uses = [_uses.setdefault(key, _Use(connection)) for key, connection in self._connections.items()]
            for use in self._uses:
                use.steps += 1
            return [use for use in self._uses if use.steps == 1]

    def _leave(self) -> None:
        with _lock:
            for key, use in zip(self._connections, self._uses):
                use.steps -= 1
                if not use.steps:
                    del _uses[key]
