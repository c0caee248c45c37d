"""Follows the transactions of SQLAlchemy by its events, for what has to happen after their commits.

That is a hint to the workers if the store is in the transaction, and otherwise all that the transaction has sent.
"""

import asyncio
import contextlib
import functools
import weakref
from typing import Any, Callable, Optional, Union

from sqlalchemy import Connection, Engine, Pool, TwoPhaseTransaction, event
from sqlalchemy.exc import DBAPIError
from sqlalchemy.orm import Session, SessionTransaction

from ._runtime.errors import InvalidArgumentError, QuarkError
from ._sql import joining
from ._sql.outbox import Message
from ._tasks import eager
from ._tasks.pending import Pending

#: Keys in the ``info`` of a pooled connection: the hints of its open transaction, and of its committed ones.
_OPEN_HINTS, _DUE_HINTS = "quark.open hints", "quark.due hints"
#: By the ``paramstyle`` of a driver.
_MARKERS = {"format": "%s", "pyformat": "%s", "numeric_dollar": "${}"}


class _Followed:
    """The open transaction of a session or a connection that has pending requests."""

    def __init__(self, connection: Optional[Connection]) -> None:
        self.pending = Pending(self._block)
        #: Whether the savepoint or the transaction that is ending has committed. Only sessions need it.
        self.has_committed = False
        #: The error of the store, until the session is in a state in which it can be raised.
        self.error: Optional[QuarkError] = None
        self._connection = None if connection is None else weakref.ref(connection)
        driver: Any = None if connection is None else connection.connection.dbapi_connection
        self._run_async: Optional[Callable[..., object]] = getattr(driver, "run_async", None)

    def drop_if_aborted(self, connection: Connection) -> None:
        """Precedes a COMMIT. After a failed statement, PostgreSQL makes that a rollback, and drivers raise nothing."""
        is_own = self._connection is None or self._connection() is connection
        if is_own and connection.dialect.name == "postgresql" and _is_aborted(connection):
            self.pending.roll_back()
            joining.warn_of_abort("begin_nested()")

    def store(self) -> None:
        if self.pending.needs_store():
            self._block(self.pending.store)

    def _block(self, work: Callable[[], None]) -> None:
        """With an asynchronous driver, the event loop keeps running meanwhile."""
        if self._run_async is not None:
            self._run_async(lambda driver: asyncio.shield(asyncio.to_thread(work)))
        else:
            work()

    def run_eagerly(self) -> None:
        """Follows the end of the transaction, because an inline task may use the same session, and may raise."""
        if not self.pending.needs_store() or (runner := eager.runner()) is None:
            return
        if self._run_async is not None:
            self._run_async(lambda driver: runner.run_async(self.pending.eager_jobs()))
        else:
            runner.run(self.pending.eager_jobs())


_followed: "weakref.WeakKeyDictionary[Union[Session, Connection], _Followed]" = weakref.WeakKeyDictionary()
_sessions: "weakref.WeakKeyDictionary[Connection, weakref.ref[Session]]" = weakref.WeakKeyDictionary()


def ask_driver(connection: Connection, query: str) -> Any:
    """Returns one value. Through the driver, this does not count among the queries of the application."""
    with contextlib.closing(connection.connection.cursor()) as cursor:
        cursor.execute(query)
        row = cursor.fetchall()[0]
    return next(iter(row.values() if isinstance(row, dict) else row))


def _is_aborted(connection: Connection) -> bool:
    try:
        ask_driver(connection, "SELECT 1")
    except Exception:  # Any failure within a transaction aborts it.
        return True
    return False


def session_of(connection: Connection) -> Optional[Session]:
    """Returns the session whose open transaction has this connection."""
    found = _sessions.get(connection)
    session = None if found is None else found()
    return session if session is not None and session.in_transaction() else None


def pending_of(session: Union[Session, Connection], connection: Optional[Connection]) -> Pending:
    """Returns the requests of the open transaction, and begins one if need be. A test cluster needs no `connection`."""
    if not session.in_transaction():
        session.begin()
    if isinstance(session, Connection) and isinstance(session.get_transaction(), TwoPhaseTransaction):
        raise InvalidArgumentError("session: a connection with a two-phase transaction needs the store in its database")
    if session not in _followed:
        _followed[session] = _Followed(connection)
    return _followed[session].pending


# ---- Sessions


@event.listens_for(Session, "after_begin")
def _session_takes_connection(session: Session, transaction: SessionTransaction, connection: Connection) -> None:
    _sessions[connection] = weakref.ref(session)


@event.listens_for(Session, "after_transaction_create")
def _session_begins(session: Session, transaction: SessionTransaction) -> None:
    if transaction.nested and (followed := _followed.get(session)) is not None:
        followed.pending.begin_savepoint()


@event.listens_for(Session, "after_commit", insert=True)
def _session_has_committed(session: Session) -> None:
    """Precedes the listeners of the application, which may raise."""
    if (followed := _followed.get(session)) is not None:
        followed.has_committed = True
        if not session.in_nested_transaction():
            try:
                followed.store()
            except QuarkError as error:
                followed.error = error


@event.listens_for(Session, "after_transaction_end")
def _session_has_ended(session: Session, transaction: SessionTransaction) -> None:
    if (followed := _followed.get(session)) is None:
        return
    if transaction.nested:
        followed.pending.end_savepoint(is_rolled_back=not followed.has_committed)
        followed.has_committed = False
    elif transaction.parent is None:
        del _followed[session]
        if not followed.has_committed:
            followed.pending.roll_back()
        if followed.error is not None:
            raise followed.error
        followed.run_eagerly()


# ---- Connections


@event.listens_for(Engine, "savepoint")
def _savepoint_begins(connection: Connection, name: object) -> None:
    if (followed := _followed.get(connection)) is not None:
        followed.pending.begin_savepoint()


def _savepoint_ends(connection: Connection, name: object, context: object, *, is_rolled_back: bool) -> None:
    if (followed := _followed.get(connection)) is not None:
        followed.pending.end_savepoint(is_rolled_back=is_rolled_back)


event.listen(Engine, "release_savepoint", functools.partial(_savepoint_ends, is_rolled_back=False))
event.listen(Engine, "rollback_savepoint", functools.partial(_savepoint_ends, is_rolled_back=True))


@event.listens_for(Engine, "rollback")
def _connection_rolls_back(connection: Connection) -> None:
    if (followed := _followed.pop(connection, None)) is not None:
        followed.pending.roll_back()


@event.listens_for(Engine, "commit")
def _connection_commits(connection: Connection) -> None:
    """A connection has no event after its commit, so this one commits first. SQLAlchemy then finds nothing left."""
    for owner in (connection, session_of(connection)):
        if owner is not None and owner in _followed:
            _followed[owner].drop_if_aborted(connection)
    if (followed := _followed.pop(connection, None)) is not None and followed.pending.needs_store():
        of_driver: Any = connection.dialect.loaded_dbapi.Error
        try:
            connection.dialect.do_commit(connection.connection)
        except of_driver as error:
            raise DBAPIError.instance(None, None, error, of_driver, dialect=connection.dialect) from error
        followed.store()
        followed.run_eagerly()


# ---- Hints


def hint_after_commit(connection: Connection, message: Message) -> None:
    """Has the workers told of a message when its transaction has committed, and its connection returns to the pool."""
    if (marker := _MARKERS.get(connection.dialect.paramstyle)) is not None:
        connection.info.setdefault(_OPEN_HINTS, {})[message.letter.actor_type] = message, marker


@event.listens_for(Engine, "commit")
def _hints_become_due(connection: Connection) -> None:
    if not connection.invalidated and (hints := connection.info.pop(_OPEN_HINTS, None)):
        connection.info.setdefault(_DUE_HINTS, {}).update(hints)


@event.listens_for(Pool, "reset")
def _send_hints(dbapi_connection: Any, connection_record: Any, reset_state: Any) -> None:
    """Uses the driver's own connection, so that a hint does not count among the queries of the application."""
    if connection_record is None:
        return
    connection_record.info.pop(_OPEN_HINTS, None)
    due: dict[str, tuple[Message, str]] = connection_record.info.pop(_DUE_HINTS, {})
    for message, marker in due.values() if reset_state.asyncio_safe else ():
        if (hint := message.hint(None)) is None:
            continue
        dbapi_connection.rollback()  # The hint must not commit what the application has left open.
        try:
            with contextlib.closing(dbapi_connection.cursor()) as cursor:
                cursor.execute(hint.text(marker), hint.values)
            dbapi_connection.commit()
        except Exception:  # Workers also poll. If the connection is broken, the pool learns it from the rollback.
            dbapi_connection.rollback()
