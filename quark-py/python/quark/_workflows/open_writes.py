"""Finds rows that the function of a step has left in an open transaction. A rollback would undo them while the step
stays done.

It looks at the sessions, connections and cursors among the function's arguments, its closure and its object, and among
their attributes. It imports no driver.
"""

import contextlib
import functools
import types
from collections.abc import Iterable
from typing import Any, Callable, NamedTuple, Optional

#: Has a row if the transaction has written or locked one.
_HAS_WRITTEN = "SELECT 1 WHERE txid_current_if_assigned() IS NOT NULL"
#: The value of ``transaction_status`` within a transaction that has not failed.
_IN_TRANSACTION = 2


def _of_sqlite(connection: Any) -> bool:
    """With ``autocommit=False``, a transaction is always open, and nothing tells whether it has written."""
    return bool(connection.in_transaction) and getattr(connection, "autocommit", None) is not False


def _of_psycopg(connection: Any) -> bool:
    if connection.info.transaction_status != _IN_TRANSACTION:
        return False
    with connection.cursor() as cursor:
        cursor.execute(_HAS_WRITTEN)
        return bool(cursor.rowcount)


async def _of_async_psycopg(connection: Any) -> bool:
    return connection.info.transaction_status == _IN_TRANSACTION and bool(
        (await connection.execute(_HAS_WRITTEN)).rowcount
    )


async def _of_asyncpg(connection: Any) -> bool:
    return bool(connection.is_in_transaction() and await connection.fetchval(_HAS_WRITTEN))


def _of_connection(connection: Any) -> bool:
    if not connection.in_transaction():
        return False
    if connection.dialect.name == "sqlite":
        return _of_sqlite(connection.connection.driver_connection)
    return connection.dialect.name == "postgresql" and connection.exec_driver_sql(_HAS_WRITTEN).first() is not None


def _of_session(session: Any) -> bool:
    if session.new or session.deleted or any(map(session.is_modified, session.dirty)):
        return True
    # A session on a connection commits only within the transaction of that, which is how tests are rolled back.
    is_joined = hasattr(session.bind, "in_transaction")
    return session.in_transaction() and not is_joined and _of_connection(session.connection())


class _Look(NamedTuple):
    has_writes: Callable[[Any], Any]
    is_awaited: bool = False


#: By the package and the name of a class.
_LOOKS = {
    "sqlite3.Connection": _Look(_of_sqlite),
    "sqlite3.Cursor": _Look(lambda cursor: _of_sqlite(cursor.connection)),
    "psycopg.Connection": _Look(_of_psycopg),
    "psycopg.Cursor": _Look(lambda cursor: _of_psycopg(cursor.connection)),
    "psycopg2.connection": _Look(_of_psycopg),
    "psycopg2.cursor": _Look(lambda cursor: _of_psycopg(cursor.connection)),
    "psycopg.AsyncConnection": _Look(_of_async_psycopg, is_awaited=True),
    "psycopg.AsyncCursor": _Look(lambda cursor: _of_async_psycopg(cursor.connection), is_awaited=True),
    "asyncpg.Connection": _Look(_of_asyncpg, is_awaited=True),
    "asyncpg.PoolConnectionProxy": _Look(_of_asyncpg, is_awaited=True),
    "sqlalchemy.Connection": _Look(_of_connection),
    "sqlalchemy.Session": _Look(_of_session),
    "sqlalchemy.AsyncConnection": _Look(lambda connection: connection.run_sync(_of_connection), is_awaited=True),
    "sqlalchemy.AsyncSession": _Look(lambda session: session.run_sync(_of_session), is_awaited=True),
}

#: Sessions, connections and cursors, each with the way to ask it.
Holders = list[tuple[Any, _Look]]


@functools.lru_cache(maxsize=1024)
def _look_for(kind: type) -> Optional[_Look]:
    names = (f"{base.__module__.partition('.')[0]}.{base.__name__}" for base in kind.__mro__)
    return next((_LOOKS[name] for name in names if name in _LOOKS), None)


def holders_of(function: Any, arguments: Iterable[Any]) -> Holders:
    given, found = list(arguments), []
    if type(function) in (types.MethodType, types.BuiltinMethodType):
        given.append(function.__self__)
    elif type(function) is not types.FunctionType:
        given.append(function)
    else:
        for cell in function.__closure__ or ():
            with contextlib.suppress(ValueError):  # It is empty.
                given.append(cell.cell_contents)
    for value in given:
        kind: type = type(value)
        if (look := _look_for(kind)) is not None:
            found.append((value, look))
        elif kind.__dictoffset__ and kind is not types.ModuleType:
            with contextlib.suppress(Exception):  # A lazy object may have no attributes yet.
                members = list(vars(value).values())
                found += [(one, look) for one in members if (look := _look_for(type(one))) is not None]
    return found


def problem(step: str, holders: Holders) -> Optional[str]:
    """Follows the function. What cannot be asked any more is closed, and has no transaction."""
    for holder, look in holders:
        with contextlib.suppress(Exception):
            if not look.is_awaited and look.has_writes(holder):
                return _text(step, holder)
    return None


async def problem_async(step: str, holders: Holders) -> Optional[str]:
    """The same on an event loop."""
    for holder, look in holders:
        with contextlib.suppress(Exception):
            if look.is_awaited and await look.has_writes(holder):
                return _text(step, holder)
    return problem(step, holders)


def _text(step: str, holder: Any) -> str:
    return (
        f"the step {step!r} has returned while its {type(holder).__name__} has changes that are not committed, and a "
        "rollback would undo them while the step stays done; commit within the step, or make its function atomic"
    )
