"""``quark.start_many``: stores many prepared starts with a few statements."""

import contextlib
import functools
from collections.abc import Iterable, Iterator
from typing import Any, Optional, TypeVar

from .._actors import messages
from .._actors.retries import final
from .._runtime.errors import QuarkError
from .._runtime.process import has_running_loop
from .._silo import stores
from .._sql import turns
from .._sql.outbox import Batch
from .._values.messages import shortened
from .._workflows.jobs import JobHandle, asked
from . import eager
from .handles import BlockingJobHandle, TaskHandle
from .prepared import PreparedStart

_Result = TypeVar("_Result")


def start_many(starts: Iterable[PreparedStart[_Result]], /) -> list[BlockingJobHandle[_Result]]:
    """Stores many starts of any tasks with a few statements, and returns their handles in order.

        quark.start_many(mail.prepare(user) for user in users)

    A bad start is named by its position before any is stored. If the store fails, some may be stored: repeating the
    call with the same prepared starts then adds nothing twice. Like :meth:`Task.start`, it joins the transaction of an
    atomic function or of Django.
    """
    if has_running_loop():
        raise RuntimeError("quark.start_many() would block the event loop; use `await quark.astart_many(…)`")
    if not (listed := _listed(starts)):
        return []
    location, running = _location(listed), turns.running_transaction()
    with _attempt(listed) as batch:
        if running is None:
            ids = _through(stores.sender(), batch) or _store(location, batch, is_awaited=False)
        elif running.open.is_async:
            problem = f"cannot use the transaction of {running.method}, which is an `async def`, from a thread"
            raise final(RuntimeError(f"quark.start_many() {problem}; use `await quark.astart_many(…)`"))
        else:
            ids = _noted(running, _through(running.open.framework, batch) or running.open.send(batch))
    return [BlockingJobHandle(handle) for handle in _handles(listed, ids, location, is_awaited=False)]


async def astart_many(starts: Iterable[PreparedStart[_Result]], /) -> list[JobHandle[_Result]]:
    """Same as :func:`start_many` on an event loop."""
    if not (listed := _listed(starts)):
        return []
    location, running = _location(listed), turns.running_transaction()
    with _attempt(listed) as batch:
        if running is not None and running.open.framework is None:
            ids = _noted(running, await running.open.send(batch) if running.open.is_async else running.open.send(batch))
        else:
            framework = stores.sender()
            sent = None if framework is None else await framework.send_many_async(batch)
            ids = sent or await _store(location, batch, is_awaited=True)
    return _handles(listed, ids, location, is_awaited=True)


def for_connection(starts: Iterable[PreparedStart[object]]) -> Batch:
    """Returns the starts for a transaction that the application holds itself. If that fails, none is stored."""
    listed = _listed(starts)
    return Batch.of_tasks([start._fields for start in listed], [None] * len(listed))


def _listed(starts: Iterable[PreparedStart[_Result]]) -> list[PreparedStart[_Result]]:
    """A generator calls `prepare` only now, so the errors of that get their position here."""
    if not isinstance(starts, Iterable):
        raise TypeError(f"starts={shortened(starts)}: must be a list or another iterable of task.prepare(…)")
    listed: list[PreparedStart[_Result]] = []
    try:
        for start in starts:
            if not isinstance(start, PreparedStart):
                raise TypeError(f"must be the result of task.prepare(…), not {type(start).__name__}")
            listed.append(start)
    except (QuarkError, TypeError) as error:
        if error.args and isinstance(error.args[0], str):
            error.args = (f"starts[{len(listed)}]: {error.args[0]}", *error.args[1:])
        if isinstance(error, QuarkError):
            error.message = f"starts[{len(listed)}]: {error.message}"
        raise
    return listed


def _location(listed: list[PreparedStart[Any]]) -> stores.Location:
    """All tasks of a process have one store. The look for each name warns if its worker has another."""
    if turns.running_transaction() is None and not turns.is_left_over():
        messages.check_is_outside_of_turns("quark.start_many")
    return {name: stores.location(name) for name in {start._definition.name for start in listed}}.popitem()[1]


@contextlib.contextmanager
def _attempt(listed: list[PreparedStart[Any]]) -> Iterator[Batch]:
    """After a failure, the starts keep the ids of their jobs for the next attempt."""
    ids = [start._unconfirmed.pop(0) if start._unconfirmed else None for start in listed]
    batch = Batch.of_tasks([start._fields for start in listed], ids)
    try:
        yield batch
    except BaseException:
        for start, id in zip(listed, batch.ids):
            start._keep_unconfirmed(id)
        raise


def _store(location: stores.Location, batch: Batch, is_awaited: bool) -> Any:
    stored = asked(is_awaited, functools.partial(batch.store, jobs=location.jobs()), batch.stored_as)
    return eager.after(location, is_awaited, stored, lambda ids: ids)


def _handles(
    listed: list[PreparedStart[Any]], ids: list[str], location: stores.Location, is_awaited: bool
) -> list[Any]:
    return [TaskHandle(id, location, start._definition.result_type, is_awaited) for start, id in zip(listed, ids)]


def _through(framework: Optional[stores.Framework], batch: Batch) -> Optional[list[str]]:
    return None if framework is None else framework.send_many(batch)


def _noted(running: turns.Running, ids: list[str]) -> list[str]:
    for id in ids:
        running.after_commit.note_start(id)
    return ids
