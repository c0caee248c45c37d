"""Stores or removes the schedule of a task: at once, or after the commit of the running code's transaction.

A transaction on the store's database also hands the change in, so that a silo stores it if this process ends first.
"""

from typing import Any, Optional

from .. import _quark
from .._actors import messages
from .._actors.retries import final
from .._runtime.errors import InvalidArgumentError
from .._silo import stores
from .._sql import turns
from .._sql.statements import Execute, Statement
from .._workflows.jobs import asked
from .._workflows.step_levels import admit_request, note_effect
from . import eager, signalling

#: An error would abort the transaction, whose role may have fewer privileges than that of the store's URL.
_MAY_HAND_IN = Statement(
    "SELECT EXISTS (SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = 'quark' AND "
    "relname = 'schedule_change' AND has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'INSERT'))"
)


class Change:
    """One change of a schedule, checked."""

    def __init__(self, task: str, id: str, native: _quark.TaskSchedule) -> None:
        if turns.running_transaction() is None and not turns.is_left_over() and messages.is_within_turn():
            problem = f"the schedule of {task} would change even if the turn fails"
            raise final(InvalidArgumentError(f"within a turn, use self.remind, or enqueue a task for this: {problem}"))
        admit_request()
        note_effect(f"changes a schedule of {task}")
        self._task, self._id, self._native = task, id, native
        self._location, self._is_handed_in = stores.location(task), False

    def make(self) -> None:
        if (running := _atomic_function()) is not None:
            # A thread cannot use the connection of an `async def`.
            if _is_on_server(running) and not running.open.is_async:
                self._hand_in(running.open.execute)
            running.after_commit.keep(self._store)
        elif (framework := signalling.running_framework()) is not None:
            framework.at_commit(self._store, self._hand_in)
        else:
            self._store(is_awaited=False)

    async def make_async(self) -> None:
        if (running := _atomic_function()) is not None:
            if not running.open.is_async:
                return self.make()
            if _is_on_server(running) and await running.open.execute(_MAY_HAND_IN):
                self._is_handed_in = await running.open.execute(self._statement())
            running.after_commit.keep(self._store)
        elif (framework := signalling.running_framework()) is not None:
            await framework.at_commit_async(self._store, self._hand_in)
        else:
            await self._store(is_awaited=True)

    def _hand_in(self, execute: Execute) -> None:
        self._is_handed_in = bool(execute(_MAY_HAND_IN) and execute(self._statement()))

    def _statement(self) -> Statement:
        values = self._location.cluster, self._task, self._id, self._native.encoded()
        return Statement("INSERT INTO quark.schedule_change VALUES ({}, {}, {}, {}) RETURNING true", values)

    def _store(self, is_awaited: bool = False) -> Any:
        return asked(is_awaited, lambda bridge: self._native.store(bridge, self._location.jobs(), self._is_handed_in))


def removal(task: str, id: Optional[str]) -> Change:
    if id is None:
        raise InvalidArgumentError(f"unschedule() needs the id of the schedule, as in {task}.using(id=7).unschedule()")
    return Change(task, id, _quark.TaskSchedule.removal(task, id))


def _atomic_function() -> Optional[turns.Running]:
    """Returns the transaction of the running code, unless that is a framework's."""
    running = turns.running_transaction()
    return running if running is not None and running.open.framework is None else None


def _is_on_server(running: turns.Running) -> bool:
    return signalling.has_store(running) and eager.runner() is None
