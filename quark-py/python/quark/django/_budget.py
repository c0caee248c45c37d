"""Bounds the connections that the threads of a worker have to one database.

1. A connection takes a share when it opens, and returns it when it closes.
2. One that rests, between runs and steps, is closed as soon as another thread needs its share.
3. Jobs leave a part of the shares to turns. A turn that gets none fails in the end: turns may wait for each other.
4. So may jobs that have a connection to another database. They wait as turns do.
"""

import threading
import time
import weakref
from typing import Any

from django.db import OperationalError, connections

from .._runtime import logging
from .._workflows.step_levels import running_job
from . import _internals

#: The seconds after which a turn fails, and a job says that it waits.
_PATIENCE = 30.0
#: The seconds of waiting after which a job says, once, that connections are scarce.
_NOTICEABLE = 1.0


class Budget:
    """The shares of one alias."""

    def __init__(self, alias: str, count: int) -> None:
        self._alias, self._count, self._for_jobs = alias, count, max(1, count - max(1, count // 4))
        self._changed = threading.Condition()
        #: The connections that have a share, each with whether a job uses it.
        self._busy: dict[Any, bool] = {}
        #: For the busy connections of jobs, their jobs.
        self._jobs: dict[Any, Any] = {}
        #: Those among them that were given up at the last look.
        self._given_up: set[Any] = set()
        #: The others, the longest unused first.
        self._resting: dict[Any, None] = {}
        #: Those that wait, in their order, each with whether it leaves the turns their part.
        self._line: dict[Any, bool] = {}

    def take(self, connection: Any, is_for_job: bool) -> None:
        """Waits until the connection may be used. One that has rested may have been closed."""
        if connection in self._busy:
            return
        with self._changed:
            is_patient = is_for_job and not any(map(_is_in_use, connections.all(initialized_only=True)))
            self._line[connection], began = is_patient, time.monotonic()
            try:
                while not self._is_next(connection):
                    if not self._changed.wait(_PATIENCE) or not is_patient and time.monotonic() > began + _PATIENCE:
                        self._complain(is_patient)
                if connection not in self._resting and len(self._busy) + len(self._resting) >= self._count:
                    self._close(next(iter(self._resting)))
                self._resting.pop(connection, None)
                self._busy[connection] = is_for_job
                if is_for_job:
                    self._jobs[connection] = running_job()
            finally:
                del self._line[connection]
                self._changed.notify_all()
        if is_patient and time.monotonic() > began + _NOTICEABLE:
            text = (
                "jobs wait for one of their %d connections to %r, whatever their priority and while their timeout runs"
            )
            text += "; lower --max-tasks, or raise QUARK['connections'] and the max_size of Django's pool"
            logging.warn_once(f"connections to {self._alias}", text, self._for_jobs, self._alias)

    def _is_next(self, connection: Any) -> bool:
        has_room_for_jobs = sum(self._busy.values()) < self._for_jobs
        waiting = (other for other, is_patient in self._line.items() if has_room_for_jobs or not is_patient)
        return len(self._busy) < self._count and next(waiting, None) is connection

    def _complain(self, is_patient: bool) -> None:
        text = f"none of this worker's {self._count} connections to {self._alias!r} has become free in {_PATIENCE:g} s"
        text += "; see QUARK['connections'], and the max_size of Django's pool"
        if not is_patient:
            raise OperationalError(text)
        logging.logger("quark.handler").warning("a job waits: %s", text)

    def _close(self, resting: Any) -> None:
        del self._resting[resting]
        resting.inc_thread_sharing()
        try:
            super(_Bounded, resting).close()  # type: ignore[misc]
        except Exception:  # It is broken, and gone all the same.
            resting.connection = None
        finally:
            resting.dec_thread_sharing()

    def close_if_resting(self, connection: Any) -> bool:
        """Returns False if it does not rest."""
        with self._changed:
            if connection not in self._resting:
                return False
            self._close(connection)
            return True

    def rest(self, connection: Any) -> None:
        """Says that its thread does not use it for now, or has closed it."""
        with self._changed:
            self._jobs.pop(connection, None)
            if self._busy.pop(connection, None) is not None and connection.connection is not None:
                self._resting[connection] = None
            self._changed.notify_all()

    def is_lost(self) -> bool:
        """Returns whether the same jobs as at the last look were given up, and hold all shares for jobs."""
        with self._changed:
            given_up = {job for job in self._jobs.values() if job is not None and job.is_given_up}
            held = sum(job in given_up & self._given_up for job in self._jobs.values())
            self._given_up = given_up
        return held >= self._for_jobs

    def has(self, connection: Any) -> bool:
        """Returns whether its thread is using it."""
        return connection in self._busy


class _Bounded:
    """Stands before the class of a connection. Django passes one of these methods before any use of the server."""

    _quark_budget: Budget
    _quark_is_for_job: bool
    _quark_cursors: "weakref.WeakSet[Any]"

    def _take(self) -> Any:
        this: Any = self
        if not self._quark_budget.has(self):
            self._quark_budget.take(self, self._quark_is_for_job)
            if this.connection is not None:  # It has rested, as between two requests.
                this.close_if_unusable_or_obsolete()
                self._quark_budget.take(self, self._quark_is_for_job)
        return super()

    def close_if_health_check_failed(self) -> None:
        self._take().close_if_health_check_failed()

    def ensure_connection(self) -> None:
        self._take().ensure_connection()

    def connect(self) -> None:
        try:
            self._take().connect()
        except BaseException:
            self._quark_budget.rest(self)
            raise

    def close(self) -> None:
        this: Any = self
        if self._quark_budget.close_if_resting(self):
            return
        super().close()  # type: ignore[misc]
        if this.connection is None:
            self._quark_budget.rest(self)

    def before_cursor(self, cursor: Any) -> None:
        self._quark_cursors.add(cursor)
        self._take()


def bind(connection: Any, budget: Budget, is_for_job: bool) -> None:
    """Has a connection of this thread take its shares from the budget."""
    if not isinstance(connection, _Bounded):
        connection._quark_budget, connection._quark_cursors = budget, weakref.WeakSet()
        _internals.add_mixin(connection, _Bounded)
    connection._quark_is_for_job = is_for_job


def let_rest(connection: Any) -> None:
    """Treats a connection as after a request, unless it has an open transaction or cursor."""
    if not connection._quark_budget.has(connection):
        return
    if connection.connection is not None:
        is_in_transaction = connection.in_atomic_block or not connection.autocommit
        if is_in_transaction or any(not getattr(cursor, "closed", True) for cursor in connection._quark_cursors):
            return
        connection.close_if_unusable_or_obsolete()
    connection._quark_budget.rest(connection)


def end_run(connection: Any) -> None:
    """The same, whatever the run has left open."""
    if connection._quark_budget.has(connection):
        try:
            connection.close_if_unusable_or_obsolete()
        finally:
            connection._quark_budget.rest(connection)


def is_bound(connection: Any) -> bool:
    """Returns whether it has a budget."""
    return isinstance(connection, _Bounded)


def _is_in_use(connection: Any) -> bool:
    return is_bound(connection) and connection._quark_budget.has(connection)
