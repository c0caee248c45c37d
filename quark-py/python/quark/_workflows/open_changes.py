"""Finds the changes that a step's function has left in an open transaction of SQLAlchemy. A rollback would undo them
while the step stays done.

Only the step's own changes count, so one that reads or locks rows may use any transaction.
"""

import contextvars
from collections.abc import Iterable
from typing import Any, Optional

import sqlalchemy
from sqlalchemy import event
from sqlalchemy.engine import Connection, Engine
from sqlalchemy.orm import Mapper, Session
from sqlalchemy.orm.state import InstanceState

from .._runtime.sql_text import is_write


class Watch:
    """Follows one attempt, in whose context it is made."""

    def __init__(self, arguments: Iterable[Any]) -> None:
        #: The transactions in which it has written, outside of savepoints and within them.
        self.written: set[Any] = set()
        self.written_in_savepoint: set[Any] = set()
        self.sessions: set[Session] = set()
        mapped = (value for value in arguments if isinstance(getattr(type(value), "__mapper__", None), Mapper))
        #: The rows that it has added, and those that it was given without changes.
        self.rows = [row for row in map(sqlalchemy.inspect, mapped) if row.persistent and not row.modified]
        _watch.set(self)

    def has_left_changes(self) -> bool:
        if any(transaction.is_active for transaction in self.written | self.written_in_savepoint):
            return True
        if any(session.deleted or any(map(session.is_modified, session.dirty)) for session in self.sessions):
            return True
        return any(map(_is_changed, self.rows))


_watch: "contextvars.ContextVar[Optional[Watch]]" = contextvars.ContextVar("quark_watch", default=None)


def _is_changed(row: "InstanceState[Any]") -> bool:
    session, value = row.session, row.obj()
    return session is not None and value is not None and (row.pending or session.is_modified(value))


def _awaits_commit(connection: Connection, cursor: Any) -> bool:
    """Follows a write. Other databases may have no transactions, or not tell whether they commit each statement."""
    driver: Any = connection.connection.dbapi_connection
    if connection.dialect.name == "sqlite":
        # SQLite counts the rows of RETURNING only as they are read.
        is_open = getattr(connection.connection.driver_connection, "in_transaction", False)
        return is_open and bool(cursor.rowcount or cursor.description)
    return connection.dialect.name == "postgresql" and not driver.autocommit and bool(cursor.rowcount)


@event.listens_for(Session, "before_flush")
def _note_session(session: Session, *others: object) -> None:
    if (watch := _watch.get()) is not None:
        watch.sessions.add(session)


event.listen(Session, "do_orm_execute", lambda execution: _note_session(execution.session))


@event.listens_for(Session, "transient_to_pending", raw=True)
def _note_row(session: Session, row: "InstanceState[Any]") -> None:
    if (watch := _watch.get()) is not None:
        watch.rows.append(row)


@event.listens_for(Engine, "after_cursor_execute")
def _note_statement(connection: Connection, cursor: Any, statement: str, *others: object) -> None:
    if (watch := _watch.get()) is None or not is_write(statement):
        return
    # A session on a connection commits only within the transaction of that, which is how tests are rolled back.
    is_joined = any(session.bind is connection for session in watch.sessions)
    if not is_joined and (transaction := connection.get_transaction()) and _awaits_commit(connection, cursor):
        (watch.written_in_savepoint if connection.in_nested_transaction() else watch.written).add(transaction)


@event.listens_for(Engine, "rollback_savepoint")
def _forget_savepoint(connection: Connection, *others: object) -> None:
    if (watch := _watch.get()) is not None:
        watch.written_in_savepoint.discard(connection.get_transaction())
