"""Has the code of a job see the same winner of a race in each run.

The native module knows the order in which steps end. This module ends them one at a time, or `asyncio.wait` would
report two winners where an earlier run has seen one. A plain fan-out cannot see an order, and is spared that.
"""

import asyncio
import weakref
from collections.abc import Awaitable, Callable
from typing import Any, Optional

from .. import _quark
from .._runtime.errors import CallCancelledError
from .._runtime.event_loop import bridge

#: The iterations of the event loop in which the job's code learns of an ending, and begins its next steps. Each
#: `gather`, `wait` or task around it takes up to two.
_ITERATIONS = 8


class Races:
    """Those among the branches of one level. Branches in other threads have no order."""

    def __init__(self, own_task: Optional[int]) -> None:
        self._own_task = own_task
        self._loop = asyncio.get_running_loop()
        self._lock = asyncio.Lock()
        #: The tasks that are in a step, and whose end the code may see before that of others.
        self._watched: set[asyncio.Task[Any]] = set()
        #: For each signal, the name and the task of the last wait that has begun in a race.
        self._takers: dict[str, tuple[str, weakref.ref[asyncio.Task[Any]]]] = {}

    def enter(self, task: "asyncio.Task[Any]") -> bool:
        """Returns whether the step that this task begins is in a race."""
        if task.get_loop() is not self._loop:
            return False
        if id(task) == self._own_task or not self._is_only_joined(task):
            self._watched.add(task)
        return bool(self._watched)

    def leave(self, task: "asyncio.Task[Any]") -> None:
        self._watched.discard(task)

    def forgotten_wait(self, task: "asyncio.Task[Any]", name: str, signal: str) -> Optional[str]:
        """Notes a new wait. Returns a loser of an earlier race that nobody awaits, and that would take its signal."""
        earlier, reference = self._takers.pop(signal, (None, None))
        if _waiters_of(task) and not self._is_only_joined(task):
            self._takers[signal] = name, weakref.ref(task)
        loser = reference() if reference else None
        return earlier if loser is not task and loser in self._watched and not _waiters_of(loser) else None

    async def next_in_turn(self, step: _quark.OpenStep, waiting: "Awaitable[tuple[str, Any]]") -> tuple[str, Any]:
        """Returns what a step does next. Its result or error waits for the earlier ones."""
        try:
            what, given = await waiting
        except CallCancelledError:
            raise
        except Exception:
            await self._take_turn(step)
            raise
        if what == "done":
            await self._take_turn(step)
        return what, given

    async def _take_turn(self, step: _quark.OpenStep) -> None:
        while True:
            if not step.is_first():
                await step.becomes_first(bridge())[0]
            async with self._lock:
                for _ in range(_ITERATIONS):
                    await asyncio.sleep(0)
                if step.is_first():
                    return

    def _is_only_joined(self, future: Any) -> bool:
        """Returns whether only `await`, `gather` and `TaskGroup` lie between it and the level's own task."""
        while id(future) != self._own_task:
            waiters = _waiters_of(future)
            if len(waiters) != 1:
                return False
            future = _joiner_of(waiters[0])
        return True


def _waiters_of(future: Any) -> list[Callable[..., Any]]:
    """Returns its callbacks, apart from Quark's own."""
    callbacks = (callback for callback, _ in getattr(future, "_callbacks", None) or ())
    return [one for one in callbacks if not str(getattr(one, "__module__", "")).startswith("quark.")]


def _joiner_of(callback: Any) -> Any:
    """Returns the task or the `gather` that waits with this callback. Anything else may be a race."""
    name, owner = getattr(callback, "__qualname__", ""), getattr(callback, "__self__", None)
    if name == "gather.<locals>._done_callback":
        outer = dict(zip(callback.__code__.co_freevars, callback.__closure__)).get("outer")
        return outer and outer.cell_contents
    if name == "TaskGroup._on_task_done":
        return getattr(owner, "_parent_task", None)
    return owner if asyncio.isfuture(owner) else None
