"""One transaction with your own tables, for psycopg 3 and asyncpg. The silos' ``storage`` must be the same database.

:func:`enqueue`, :func:`start` and :func:`signal` send work from your transaction. :func:`atomic` makes your SQL part of a turn.
"""

import contextlib
import functools
from typing import TYPE_CHECKING, Any, AsyncIterator, Awaitable, Callable, Iterable, Iterator, Optional, overload

from ._runtime import configuration
from ._runtime.errors import InvalidArgumentError
from ._sql import driver_internals, joining, replays, stand_in, turns
from ._sql.outbox import Message, without_transaction
from ._sql.statements import Statement
from ._sql.turns import Function
from ._tasks import many, signalling
from ._tasks.prepared import PreparedStart

if TYPE_CHECKING:
    from psycopg import Connection
    from typing_extensions import ParamSpec

    _Parameters = ParamSpec("_Parameters")

__all__ = ["atomic", "connection", "enqueue", "signal", "start", "start_many"]

_PROBE = Statement("SELECT 1")


@overload
def enqueue(  # type: ignore[overload-overlap]  # pyright: ignore[reportOverlappingOverload]
    connection: "Connection[Any]", method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> None: ...
@overload
def enqueue(
    connection: object, method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> Awaitable[None]: ...


def enqueue(connection: Any, method: Callable[..., Any], /, *values: Any, **names: Any) -> Any:
    """Sends a message or starts a job if the connection's transaction commits:
    ``await quark.sql.enqueue(connection, quark.ref(Account, "ann").deposit, 5)``, or without ``await`` for a blocking connection.
    """
    return _send(connection, Message.of(method, values, names, has_handle=False))


@overload
def start(  # type: ignore[overload-overlap]  # pyright: ignore[reportOverlappingOverload]
    connection: "Connection[Any]", method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> str: ...
@overload
def start(
    connection: object, method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> Awaitable[str]: ...


def start(connection: Any, method: Callable[..., Any], /, *values: Any, **names: Any) -> Any:
    """Same as :func:`enqueue` for a job, and returns its id for :meth:`quark.Silo.job`."""
    return _send(connection, Message.of(method, values, names, has_handle=True))


@overload
def start_many(  # type: ignore[overload-overlap]  # pyright: ignore[reportOverlappingOverload]
    connection: "Connection[Any]", starts: Iterable[PreparedStart[object]], /
) -> list[str]: ...
@overload
def start_many(connection: object, starts: Iterable[PreparedStart[object]], /) -> Awaitable[list[str]]: ...


def start_many(connection: Any, starts: Iterable[PreparedStart[object]], /) -> Any:
    """Same as :func:`quark.start_many` if the connection's transaction commits. Returns the ids of the jobs, in order."""
    return _send(connection, many.for_connection(starts))


@overload
def signal(  # type: ignore[overload-overlap]  # pyright: ignore[reportOverlappingOverload]
    connection: "Connection[Any]", to: object, name: str, value: object = True, *, idempotency_key: Optional[str] = None
) -> bool: ...
@overload
def signal(connection: object, to: object, name: str, value: object = True, *, idempotency_key: Optional[str] = None) -> Awaitable[bool]: ...


def signal(connection: Any, to: object, name: str, value: object = True, *, idempotency_key: Optional[str] = None) -> Any:
    """Signals a job if the connection's transaction commits: ``await quark.sql.signal(connection, buy.using(id=7), "paid")``.

    ``to`` is a task with an id, a handle, or the id of a job. Returns whether there is such a job that has not ended.
    """
    return _send(connection, *signalling.for_connection(to, name, value, idempotency_key))


def atomic(pool: Any) -> Callable[[Function], Function]:
    """Runs a method of an actor, a task or the function of a step in a transaction on a :func:`connection` of the pool. Its turn is stored in that transaction.

    A ``def`` method needs psycopg's ``ConnectionPool``; an ``async def`` one its ``AsyncConnectionPool``, or a pool of asyncpg. For a
    pool that the actor has as a dependency, give a function: ``@quark.sql.atomic(lambda self: self.pool)``.
    """
    return turns.decorator("pool", turns.Source(pool, _begin, _begin_async))


def connection() -> Any:
    """Returns the connection of the running :func:`atomic` method."""
    return turns.given_by(_begin, "quark.sql.connection")


def _kind(value: Any) -> str:
    """Returns the name of the driver's class from which the value's derives, without importing a driver."""
    kind: type = type(value)
    return _kind_of_class(kind)


@functools.lru_cache(maxsize=32)
def _kind_of_class(kind: type) -> str:
    names = (f"{base.__module__.partition('.')[0]}.{base.__name__}" for base in kind.__mro__)
    return next((name for name in names if name.startswith(("psycopg.", "psycopg_pool.", "asyncpg."))), kind.__name__)


def _send(connection: Any, message: Any, *cluster: str) -> Any:
    kind = _kind(connection)
    if kind in ("asyncpg.Connection", "asyncpg.PoolConnectionProxy"):
        is_alone = not connection.is_in_transaction()
    elif kind in ("psycopg.Connection", "psycopg.AsyncConnection"):
        is_alone = connection.autocommit and connection.info.transaction_status.name == "IDLE"
    else:
        raise TypeError(f"connection: must be a connection of psycopg 3 or asyncpg, not {kind}")
    if is_alone:
        raise without_transaction("put it in `with connection.transaction()`")
    if kind == "psycopg.Connection":
        _check_database(connection)
        return replays.once(message, lambda: message.send(functools.partial(_execute, connection), *cluster))
    return _send_async(connection, message, *cluster)


async def _send_async(connection: Any, message: Any, *cluster: str) -> Any:
    await _check_database_async(connection)
    return await replays.once_async(message, lambda: message.send_async(functools.partial(_execute_async, connection), *cluster))


def _check_database(connection: Any) -> None:
    """A driver has no hook after its commit, so the work cannot be stored elsewhere."""
    if _needs_store() and not joining.is_store(_database_of(connection), lambda query: _execute(connection, Statement(query))):
        raise _other_store()


async def _check_database_async(connection: Any) -> None:
    if _needs_store() and not await joining.is_store_async(_database_of(connection), lambda query: _execute_async(connection, Statement(query))):
        raise _other_store()


def _needs_store() -> bool:
    """Returns False if a test or ``eager`` takes the work."""
    return stand_in.current() is None and not configuration.is_eager()


def _database_of(connection: Any) -> tuple[Any, ...]:
    """asyncpg does not show what it is connected to, so each of its connections is asked."""
    if _kind(connection).startswith("asyncpg."):
        return connection.get_server_pid(), connection.get_server_version()
    return connection.info.host, connection.info.port, connection.info.dbname


def _other_store() -> InvalidArgumentError:
    return InvalidArgumentError(
        "connection: its database is not the store of this process, so no worker would get this work; connect to the "
        "database of the store, or start the task after the commit"
    )


def _execute(connection: Any, statement: Statement) -> Any:
    from psycopg import Cursor, rows

    with Cursor(connection, row_factory=rows.scalar_row) as cursor:
        return cursor.execute(statement.text("%s").encode(), statement.values, prepare=False).fetchone()


async def _execute_async(connection: Any, statement: Statement) -> Any:
    if _kind(connection).startswith("asyncpg."):
        return await connection.fetchval(statement.text("${}"), *statement.values)
    from psycopg import AsyncCursor, rows

    async with AsyncCursor(connection, row_factory=rows.scalar_row) as cursor:
        return await (await cursor.execute(statement.text("%s").encode(), statement.values, prepare=False)).fetchone()


@contextlib.contextmanager
def _begin(pool: Any) -> Iterator[turns.Open]:
    if _kind(pool) not in ("psycopg_pool.ConnectionPool", "psycopg_pool.NullConnectionPool"):
        raise InvalidArgumentError(f"pool: a `def` method needs a ConnectionPool of psycopg, not {_kind(pool)}")
    with pool.connection() as taken, taken.transaction(), driver_internals.watching_psycopg(taken, turns.begin_savepoint):
        _check_database(taken)
        execute = functools.partial(_execute, taken)
        yield turns.Open(taken, execute, functools.partial(execute, _PROBE), taken.transaction, raw=taken)


@contextlib.asynccontextmanager
async def _begin_async(pool: Any) -> AsyncIterator[turns.Open]:
    kind = _kind(pool)
    if kind not in ("asyncpg.Pool", "psycopg_pool.AsyncConnectionPool", "psycopg_pool.AsyncNullConnectionPool"):
        raise InvalidArgumentError(f"pool: an `async def` method needs a pool of asyncpg or an AsyncConnectionPool of psycopg, not {kind}")
    async with pool.acquire() if kind == "asyncpg.Pool" else pool.connection() as taken, taken.transaction():
        await _check_database_async(taken)
        watching = driver_internals.watching_asyncpg if kind == "asyncpg.Pool" else driver_internals.watching_psycopg
        with watching(taken, turns.begin_savepoint):
            execute = functools.partial(_execute_async, taken)
            yield turns.Open(taken, execute, functools.partial(execute, _PROBE), taken.transaction, is_async=True)
