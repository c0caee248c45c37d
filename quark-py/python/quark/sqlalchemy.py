"""One transaction with your own tables, for SQLAlchemy 2, where the store is the same database of PostgreSQL.

:func:`enqueue`, :func:`start` and :func:`signal` send work from your transaction. :func:`atomic` makes your SQL part of a turn.
With another store, such as SQLite in development, the work is stored just after the commit.
"""

import contextlib
import functools
import inspect
import weakref
from typing import TYPE_CHECKING, Any, AsyncIterator, Awaitable, Callable, Iterable, Iterator, Optional, Sequence, Union, cast, overload

import sqlalchemy

if sqlalchemy.__version__.startswith(("0.", "1.")):
    raise ImportError(f"quark.sqlalchemy needs SQLAlchemy 2, not {sqlalchemy.__version__}; with this one, call a task's start() after the commit")

from sqlalchemy import Connection, Engine, event, literal_column, select, text
from sqlalchemy.exc import UnboundExecutionError
from sqlalchemy.orm import Session, scoped_session, sessionmaker

from . import _sqlalchemy_commits as commits
from ._runtime import configuration
from ._runtime.logging import warn_once
from ._runtime.errors import InvalidArgumentError
from ._runtime.sql_text import is_write
from ._sql import joining, replays, stand_in, turns, writes
from ._sql.cancellations import Cancellation
from ._sql.outbox import Batch, Message, without_transaction
from ._sql.signals import Signal
from ._sql.statements import Statement
from ._sql.turns import Function
from ._tasks import many, signalling
from ._tasks.pending import Pending
from ._tasks.prepared import PreparedStart

if TYPE_CHECKING:
    from sqlalchemy.ext.asyncio import AsyncConnection, AsyncSession, async_scoped_session
    from typing_extensions import ParamSpec

    _Parameters = ParamSpec("_Parameters")
    _Blocking = Union[Session, Connection, scoped_session[Any]]
    _Async = Union[AsyncSession, AsyncConnection, async_scoped_session[Any]]

__all__ = ["atomic", "enqueue", "session", "signal", "start", "start_many"]


@overload
def enqueue(session: "_Blocking", method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs") -> None: ...
@overload
def enqueue(
    session: "_Async", method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> Awaitable[None]: ...


def enqueue(session: Any, method: Callable[..., Any], /, *values: Any, **names: Any) -> Any:
    """Sends a message or starts a job if the transaction of the session or connection commits:
    ``await quark.sqlalchemy.enqueue(session, quark.ref(Account, "ann").deposit, 5)``, or without ``await`` for a blocking one.
    """
    return _send(session, Message.of(method, values, names, has_handle=False))


@overload
def start(session: "_Blocking", method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs") -> str: ...
@overload
def start(
    session: "_Async", method: "Callable[_Parameters, Any]", /, *values: "_Parameters.args", **names: "_Parameters.kwargs"
) -> Awaitable[str]: ...


def start(session: Any, method: Callable[..., Any], /, *values: Any, **names: Any) -> Any:
    """Same as :func:`enqueue` for a job, and returns its id for :meth:`quark.Silo.job`."""
    return _send(session, Message.of(method, values, names, has_handle=True))


@overload
def start_many(session: "_Blocking", starts: Iterable[PreparedStart[object]], /) -> list[str]: ...
@overload
def start_many(session: "_Async", starts: Iterable[PreparedStart[object]], /) -> Awaitable[list[str]]: ...


def start_many(session: Any, starts: Iterable[PreparedStart[object]], /) -> Any:
    """Same as :func:`quark.start_many` if the transaction commits. Returns the ids of the jobs, in order."""
    return _send(session, many.for_connection(starts))


@overload
def signal(session: "_Blocking", to: object, name: str, value: object = True, *, idempotency_key: Optional[str] = None) -> bool: ...
@overload
def signal(session: "_Async", to: object, name: str, value: object = True, *, idempotency_key: Optional[str] = None) -> Awaitable[bool]: ...


def signal(session: Any, to: object, name: str, value: object = True, *, idempotency_key: Optional[str] = None) -> Any:
    """Signals a job if the transaction commits: ``quark.sqlalchemy.signal(session, buy.using(id=7), "paid")``.

    ``to`` is a task with an id, a handle, or the id of a job. Returns whether there is such a job that has not ended.
    """
    sent, cluster = signalling.for_connection(to, name, value, idempotency_key)
    session = _unscoped(session)
    if isinstance(session, (Session, Connection)):
        return replays.once(sent, lambda: _signal(session, sent, cluster))
    return replays.once_async(sent, lambda: _signal_async(session, sent, cluster))


def atomic(sessions: Any) -> Callable[[Function], Function]:
    """Runs a method of an actor, a task or the function of a step in a transaction of a new :func:`session`. Its turn is stored in that transaction.

    A ``def`` method needs a ``sessionmaker``, an ``async def`` one an ``async_sessionmaker``. For one that the actor has as a
    dependency, give a function: ``@quark.sqlalchemy.atomic(lambda self: self.sessions)``.
    """
    return turns.decorator("sessions", turns.Source(sessions, _begin, _begin_async))


def session() -> Any:
    """Returns the ``Session`` or ``AsyncSession`` of the running :func:`atomic` method."""
    return turns.given_by(_begin, "quark.sqlalchemy.session")


def _unscoped(session: Any) -> Any:
    """Returns a session or a connection, blocking or not."""
    session = session() if isinstance(session, scoped_session) or type(session).__name__ == "async_scoped_session" else session
    if not isinstance(session, (Session, Connection)) and not inspect.iscoroutinefunction(getattr(session, "run_sync", None)):
        raise TypeError(f"session: must be a session or a connection of SQLAlchemy, not {type(session).__name__}")
    return session


def _send(session: Any, message: Union[Message, Batch]) -> Any:
    session = _unscoped(session)
    if isinstance(session, (Session, Connection)):
        return replays.once(message, lambda: _send_blocking(session, message))
    return replays.once_async(message, lambda: session.run_sync(_send_blocking, message))


def _send_blocking(session: Any, message: Union[Message, Batch]) -> Any:
    return _send_batch(session, message) if isinstance(message, Batch) else _send_batch(session, Batch.of_one(message))[0]


def _send_batch(session: Any, batch: Batch) -> Sequence[Optional[str]]:
    if (pending := _pending(session)) is not None:
        return pending.add(batch)
    jobs = batch.send_in_sql(functools.partial(_execute, session), None)
    for message in batch.one_of_each_task():
        commits.hint_after_commit(_connection_of(session), message)
    return jobs


def _signal(session: Any, signal: Signal, cluster: str) -> bool:
    if (pending := _pending(session)) is not None:
        return pending.add_signal(signal, signal.find(False, pending.started()))
    return signal.send(functools.partial(_execute, session), cluster)


async def _signal_async(session: Any, signal: Signal, cluster: str) -> bool:
    pending: Optional[Pending] = await session.run_sync(_pending)
    if pending is not None:
        return pending.add_signal(signal, await signal.find(True, pending.started()))
    return await signal.send_async(functools.partial(session.run_sync, _execute), cluster)


def _pending(session: Any) -> Optional[Pending]:
    """Returns what keeps the requests of the transaction; None if they are stored in it."""
    if stand_in.current() is not None:
        return commits.pending_of(session, None)
    if _has_store(connection := _connection_of(session)):
        return None
    _check_has_transaction(connection)
    # A session that has joined the transaction of a connection commits only with that. `eager` is for tests, whose one never does.
    is_joined = isinstance(getattr(session, "bind", None) or _sole_bind(session), Connection) and not configuration.is_eager()
    return commits.pending_of(connection if is_joined else session, connection)


def _connection_of(session: Any) -> Connection:
    if isinstance(session, Connection):
        return session
    try:
        connection = session.connection()
    except (UnboundExecutionError, AssertionError) as error:  # A ShardedSession asserts that it is given a class.
        if (bind := _sole_bind(session)) is None:
            way_out = 'pass one of its connections instead, as in session.connection(bind_arguments={"mapper": User})'
            raise InvalidArgumentError(f"session: has no `bind`, so Quark cannot tell which transaction to join; {way_out}") from error
        connection = session.connection(bind_arguments={"bind": bind})
    return cast(Connection, connection)


def _sole_bind(session: Any) -> Union[Engine, Connection, None]:
    """Returns what all ``binds`` of a session name, if they agree. Before SQLAlchemy 2.1, a session does not show them."""
    binds = set(getattr(session, "binds", {}).values())
    return binds.pop() if len(binds) == 1 else None


def _has_store(connection: Connection) -> bool:
    """Returns whether the transactions of a connection reach the store."""
    if connection.dialect.name != "postgresql" or configuration.is_eager():
        return False
    run_async = getattr(connection.connection.dbapi_connection, "run_async", None)
    # Engines with one URL may still reach different databases, through a `creator`.
    return joining.is_store(weakref.ref(connection.engine.pool), functools.partial(commits.ask_driver, connection), run_async)


def _is_joined(connection: Connection) -> bool:
    """The same for an atomic method, which no test cluster joins."""
    return stand_in.current() is None and _has_store(connection)


def _check_has_transaction(connection: Connection) -> None:
    driver = connection.connection.driver_connection
    # An application may have turned the transactions of sqlite3 off, to send BEGIN itself.
    is_sqlite_without = getattr(driver, "in_transaction", None) is False and getattr(driver, "isolation_level", "") is None
    if is_sqlite_without or getattr(connection.connection.dbapi_connection, "autocommit", False) is True:
        raise without_transaction('give the engine another isolation_level than "AUTOCOMMIT"')


def _execute(session: Any, statement: Statement) -> Any:
    connection = _connection_of(session)
    if connection.dialect.name != "postgresql":
        raise InvalidArgumentError(f"session: must be one of PostgreSQL, not of {connection.dialect.name}")
    _check_has_transaction(connection)
    if not isinstance(session, Connection) and turns.running_transaction() is None:
        _engines.setdefault(session, _Engines()).note_sent(connection.engine)
    values = {f"value{number}": value for number, value in enumerate(statement.values, 1)}
    return connection.execute(text(statement.text(":value{}")), values).scalar()


def _name_of(engine: Engine) -> str:
    return f"the database {engine.url.database!r} through another connection"


class _Engines:
    """Those of a session's open transaction. A session with several commits one after the other."""

    def __init__(self) -> None:
        self._sent: set[Engine] = set()
        self._written: set[Engine] = set()

    def note_sent(self, engine: Engine) -> None:
        self._sent.add(engine)
        self._warn()

    def note_statement(self, engine: Engine, statement: str) -> None:
        if engine not in self._written and is_write(statement):
            self._written.add(engine)
            self._warn()

    def _warn(self) -> None:
        for other in self._written - self._sent if self._sent else ():
            text = "a session sends work through one engine, and writes to %s; a crash between their commits keeps only one of the two"
            warn_once(f"session with {other.url!r}", text, _name_of(other))


_engines: "weakref.WeakKeyDictionary[Session, _Engines]" = weakref.WeakKeyDictionary()


@event.listens_for(Engine, "before_cursor_execute")
def _observe(connection: Connection, cursor: object, statement: str, *others: object) -> None:
    """Sees all statements of the application, so it calls none of its code, and leaves nothing in its objects."""
    writes.observe(statement, connection, _name_of(connection.engine))
    if (session := commits.session_of(connection)) is not None:
        _engines.setdefault(session, _Engines()).note_statement(connection.engine, statement)


@event.listens_for(Session, "after_transaction_end")
def _forget_engines(session: Session, transaction: Any) -> None:
    if transaction.parent is None:
        _engines.pop(session, None)


@event.listens_for(Session, "after_transaction_create")
def _begin_savepoint(session: Session, transaction: Any) -> None:
    """A session sends SAVEPOINT only with its next statement, which may come after a signal or a message, or never."""
    if transaction.nested and _is_atomic(session):
        session.info["quark.savepoint", transaction] = turns.begin_savepoint()


def _is_atomic(session: Session) -> bool:
    running = turns.running_transaction()
    return running is not None and getattr(running.open.given, "sync_session", running.open.given) is session


@event.listens_for(Session, "after_commit")
def _note_commit(session: Session) -> None:
    if not session.in_nested_transaction() and _is_atomic(session):
        session.info["quark.committed"] = True


@event.listens_for(Session, "after_commit")
def _keep_savepoint(session: Session) -> None:
    session.info.pop(("quark.savepoint", session.get_nested_transaction()), None)


@event.listens_for(Session, "after_transaction_end")
def _end_savepoint(session: Session, transaction: Any) -> None:
    if (rolled_back := session.info.pop(("quark.savepoint", transaction), None)) is not None:
        rolled_back()


def _flush_and_execute(session: Session, statement: Statement) -> Any:
    """What the method has added must be written before its end, so that a violated constraint is its own error."""
    session.flush()
    return _execute(session, statement)


def _flush_and_send(session: Session, message: Union[Message, Batch, Cancellation]) -> Any:
    session.flush()
    if not isinstance(message, Cancellation):
        return _send_blocking(session, message)
    if (pending := _pending(session)) is not None:
        return pending.withdraw(message)
    return message.send(functools.partial(_execute, session))


def _check_not_lost(session: Session) -> None:
    """A method that has committed by itself has lost nothing, and a further attempt would write its rows again."""
    if not session.info.get("quark.committed"):
        session.flush()
        session.connection().execute(select(literal_column("1")))


def _check_commits(sessions: Any) -> None:
    """A session on a connection may only join that one's transaction. One with several engines has several transactions."""
    bind = sessions.kw.get("bind")
    if not stand_in.current() and (sessions.kw.get("binds") or hasattr(bind, "in_transaction")):
        raise InvalidArgumentError("sessions: must be bound to one engine, not to a connection or to several, so that a turn has one COMMIT")


@contextlib.contextmanager
def _begin(sessions: Any) -> Iterator[turns.Open]:
    if not isinstance(sessions, sessionmaker) or not issubclass(sessions.class_, Session):
        raise InvalidArgumentError(f"sessions: a `def` method needs a sessionmaker, not {type(sessions).__name__}")
    _check_commits(sessions)
    with sessions.begin() as taken:
        execute, check = functools.partial(_flush_and_execute, taken), functools.partial(_check_not_lost, taken)
        connection = taken.connection()
        has_store, raw = _is_joined(connection), connection.connection.dbapi_connection if connection.dialect.name == "postgresql" else None
        yield turns.Open(taken, execute, check, taken.begin_nested, connection, raw=raw, sender=functools.partial(_flush_and_send, taken), has_store=has_store)


@contextlib.asynccontextmanager
async def _begin_async(sessions: Any) -> AsyncIterator[turns.Open]:
    if not hasattr(getattr(sessions, "class_", None), "run_sync"):
        raise InvalidArgumentError(f"sessions: an `async def` method needs an async_sessionmaker, not {type(sessions).__name__}")
    _check_commits(sessions)
    async with sessions.begin() as taken:
        connection = (await taken.connection()).sync_connection
        has_store = await taken.run_sync(lambda _: _is_joined(connection))
        execute, check = functools.partial(taken.run_sync, _flush_and_execute), functools.partial(taken.run_sync, _check_not_lost)
        yield turns.Open(taken, execute, check, taken.begin_nested, connection, is_async=True, sender=functools.partial(taken.run_sync, _flush_and_send), has_store=has_store)
