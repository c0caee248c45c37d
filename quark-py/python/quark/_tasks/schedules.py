"""Stores or removes the schedule of a task: at once, or after the commit of the running code's transaction."""

from typing import Any, Callable, Optional

from .. import _quark
from .._actors import messages
from .._actors.retries import final
from .._runtime.errors import InvalidArgumentError
from .._silo import stores
from .._sql import turns
from .._workflows.jobs import asked
from .._workflows.step_levels import admit_request, note_effect
from . import signalling


class Change:
    """One change of a schedule, checked."""

    def __init__(self, task: str, write: Callable[[Optional[_quark.Bridge], _quark.Jobs], Any]) -> None:
        if turns.running_transaction() is None and not turns.is_left_over() and messages.is_within_turn():
            problem = f"the schedule of {task} would change even if the turn fails"
            raise final(InvalidArgumentError(f"within a turn, use self.remind, or enqueue a task for this: {problem}"))
        admit_request()
        note_effect(f"changes a schedule of {task}")
        self._location, self._write = stores.location(task), write

    def make(self) -> None:
        if self._is_left_to_atomic_function():
            return
        if (framework := signalling.running_framework()) is None:
            self._store(is_awaited=False)
        else:
            framework.at_commit(self._store)

    async def make_async(self) -> None:
        if self._is_left_to_atomic_function():
            return
        if (framework := signalling.running_framework()) is None:
            await self._store(is_awaited=True)
        else:
            await framework.at_commit_async(self._store)

    def _is_left_to_atomic_function(self) -> bool:
        running = turns.running_transaction()
        if running is None or running.open.framework is not None:
            return False
        running.after_commit.keep(self._store)
        return True

    def _store(self, is_awaited: bool = False) -> Any:
        return asked(is_awaited, lambda bridge: self._write(bridge, self._location.jobs()))


def removal(task: str, id: Optional[str]) -> Change:
    if id is None:
        raise InvalidArgumentError(f"unschedule() needs the id of the schedule, as in {task}.using(id=7).unschedule()")
    return Change(task, lambda bridge, jobs: jobs.unschedule(bridge, task, id))
