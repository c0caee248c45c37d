"""Treats Django's connections around each run as Django does around a request, and keeps their number within its budget."""

import asyncio
import contextlib
import functools
import threading
from collections.abc import Iterable, Iterator
from typing import Any, Callable, Optional

from asgiref.sync import SyncToAsync
from django.core.cache import caches
from django.db import connections
from django.db.backends.signals import connection_created
from django.db.transaction import TransactionManagementError

from .._workflows.step_levels import running_task
from .._runtime.around import Run
from .._runtime.logging import logger
from .._runtime.process import has_running_loop
from .._runtime.requests import current_request
from .._sql import writes
from . import _budget, _internals, _settings

_thread = threading.local()
_lock = threading.Lock()
_budgets: dict[str, _budget.Budget] = {}


@contextlib.contextmanager
def renewed(is_job: bool, closes_all: bool = False) -> Iterator[None]:
    """Surrounds a run. With `closes_all`, as in a test, no connection stays open after it."""
    if has_running_loop():
        # The queries of all `async` methods share this thread, so its next one comes after the check.
        SyncToAsync.single_thread_executor.submit(_prepare_shared_thread)
        yield
    elif getattr(_thread, "is_in_run", False):  # The step of a `def` job.
        _close_broken()
        yield
    else:
        for connection in (own := connections.all()):
            _prepare(connection, is_job)
        _thread.is_in_run = True
        try:
            with closing_blocks(own):
                yield
        finally:
            _thread.is_in_run = False
            _end_run(closes_all)


@contextlib.contextmanager
def left_to_caller() -> Iterator[None]:
    """Surrounds a run on a thread of the application, whose connections it must neither close nor take over."""
    before, _thread.is_in_run = getattr(_thread, "is_in_run", False), True
    try:
        yield
    finally:
        _thread.is_in_run = before


@contextlib.contextmanager
def closing_blocks(own: Iterable[Any]) -> Iterator[None]:
    """Rolls back the atomic blocks that the code within leaves open, and lets that code fail. Django would refuse all
    further use of their connection, or take the next commit for the end of a savepoint.
    """
    depths, error = [(connection, len(_internals.open_blocks(connection))) for connection in own], None
    try:
        yield
    finally:
        for connection, depth in depths:
            if left := _internals.open_blocks(connection)[depth:]:
                text = f"a transaction.atomic() on {connection.alias!r} was left open, so it is rolled back"
                logger("quark.handler").warning("%s: %s", running_task() or current_request() or "a function", text)
                error = TransactionManagementError(text)
                if not depth:  # A suspended generator may yet leave its block, and must not connect again for that.
                    connection.close()
                for block in reversed(left):
                    block.__exit__(type(error), error, None)
    if error is not None:
        raise error


@contextlib.contextmanager
def noting_blocks(run: Run) -> Iterator[None]:
    """Tells the atomic blocks that a job opens from those around it, such as a test's."""
    before = getattr(_thread, "depths", None)
    if not has_running_loop() and (run.kind == "job" or run.kind == "step" and before is None):
        _thread.depths = _depths()
    try:
        yield
    finally:
        _thread.depths = before


def _depths() -> dict[str, int]:
    open_ones = (one for one in connections.all(initialized_only=True) if one.in_atomic_block)
    return {one.alias: len(_internals.open_blocks(one)) for one in open_ones}


def open_block() -> Optional[str]:
    """Names an atomic block that the running job has opened on this thread."""
    if (around_job := getattr(_thread, "depths", None)) is not None:
        for alias, depth in _depths().items():
            if depth > around_job.get(alias, 0):
                return f"transaction.atomic() on {alias!r}"
    return None


def has_lost_a_database() -> bool:
    """Returns whether no job will ever get a connection to one of the databases."""
    with _lock:
        return any(budget.is_lost() for budget in _budgets.values())


def between_steps() -> None:
    """Lets go of the connections of a `def` job."""
    if getattr(_thread, "is_in_run", False):
        for connection in filter(_budget.is_bound, connections.all(initialized_only=True)):
            _budget.let_rest(connection)


def _prepare(connection: Any, is_job: bool) -> None:
    observe(connection)
    if connection.vendor == "sqlite":
        connection.close_if_unusable_or_obsolete()
        return
    with _lock:
        if connection.alias not in _budgets:
            _budgets[connection.alias] = _budget.Budget(connection.alias, _settings.most_connections(connection.alias))
    _budget.bind(connection, _budgets[connection.alias], is_job)


def _end_run(closes_all: bool) -> None:
    for connection in connections.all(initialized_only=True):
        if closes_all:
            connection.close()
        if _budget.is_bound(connection):
            _budget.end_run(connection)
        else:
            connection.close_if_unusable_or_obsolete()


def observe(connection: Any) -> None:
    """Shows Quark the savepoints and the writes of a connection."""
    if not any(getattr(wrapper, "func", None) is _observed for wrapper in connection.execute_wrappers):
        # Django removes the wrappers of others from the end.
        connection.execute_wrappers.insert(0, functools.partial(_observed, f"the database {connection.alias!r}"))


def _observed(name: str, execute: Callable[..., Any], sql: object, values: object, many: bool, context: Any) -> Any:
    writes.observe(sql, context["connection"], name)
    return execute(sql, values, many, context)


def _prepare_shared_thread() -> None:
    for connection in connections.all():
        observe(connection)
    _close_broken()


def watch_all_threads() -> None:
    """Has broken connections replaced also where no run begins or ends: on Django's thread for ``async`` code, on the
    program's own threads, and in handlers.
    """
    connection_created.connect(_watch)


def _watch(connection: Any, **_: Any) -> None:
    # Django calls this method before each query and transaction, on the only thread that may close the connection.
    connection.close_if_health_check_failed = functools.partial(_before_use, connection)


def _before_use(connection: Any) -> None:
    # Without autocommit, a new connection would commit the second half of a transaction.
    if not _budget.is_bound(connection) and connection.autocommit:
        _close_if_broken(connection)
    type(connection).close_if_health_check_failed(connection)


def end_queries_with_process() -> None:
    """PostgreSQL would otherwise finish the query of a process that was killed, and keep its locks until then."""
    connection_created.connect(_prepare_for_end)


def _prepare_for_end(connection: Any, **_: Any) -> None:
    if _close_if_interrupted not in connection.execute_wrappers:
        connection.execute_wrappers.insert(0, _close_if_interrupted)
    if connection.vendor == "postgresql" and connection.autocommit:
        # Not through Django, whose tools would count the query. Old servers, and some systems, refuse it.
        with contextlib.suppress(connection.Database.Error), connection.connection.cursor() as cursor:
            cursor.execute("SET client_connection_check_interval = 1000")


def _close_if_interrupted(execute: Callable[..., Any], sql: object, values: object, many: bool, context: Any) -> Any:
    """The connection is still within that query, so the task's ``finally`` needs another."""
    try:
        return execute(sql, values, many, context)
    except asyncio.CancelledError:
        context["connection"].close()
        raise


def _close_broken() -> None:
    connection: Any
    for connection in connections.all(initialized_only=True):
        is_resting = _budget.is_bound(connection) and not connection._quark_budget.has(connection)
        if not is_resting:
            _close_if_broken(connection)


def _close_if_broken(connection: Any) -> None:
    if connection.connection is None or connection.in_atomic_block or not connection.errors_occurred:
        return
    if connection.is_usable():
        connection.errors_occurred = False
    else:
        connection.close()


def close_for_fork() -> None:
    """Closes this thread's connections to databases and caches, and Django's pools. Each opens again at its next use."""
    for connection in connections.all(initialized_only=True):
        connection.close()
        if hasattr(connection, "close_pool"):
            connection.close_pool()
    caches.close_all()
