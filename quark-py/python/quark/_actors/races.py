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
#: `gather` or task within a branch adds one.
_ITERATIONS = 8


class Races:
    """Those among the branches of one level. Branches in other threads have no order."""

    def __init__(self, own_task: Optional[int]) -> None:
        self._own_task = own_task
        self._loop = asyncio.get_running_loop()
        self._lock = asyncio.Lock()
        self._iterations = _ITERATIONS
        #: The tasks that are in a step, and whose end the code may see before that of others.
        self._watched: set[asyncio.Task[Any]] = set()
        #: For each signal, the name and the task of the last wait that has begun in a race.
        self._takers: dict[str, tuple[str, weakref.ref[asyncio.Task[Any]]]] = {}
        #: The stored finishes of the open steps under an `as_completed`, and for each such loop that of its last step.
        self._finishes: dict[asyncio.Task[Any], tuple[object, int]] = {}
        self._last_finishes: weakref.WeakKeyDictionary[object, int] = weakref.WeakKeyDictionary()

    def enter(self, task: "asyncio.Task[Any]") -> bool:
        """Returns whether the step that this task begins is in a race."""
        if task.get_loop() is not self._loop:
            return False
        joiners = self._joiners_of(task)
        self._iterations = max(self._iterations, _ITERATIONS + len(joiners))
        if not self._is_fan_out(joiners):
            self._watched.add(task)
        return bool(self._watched)

    def leave(self, task: "asyncio.Task[Any]") -> None:
        self._watched.discard(task)
        self._finishes.pop(task, None)

    def is_overtaken(self, task: "asyncio.Task[Any]", finish: int) -> bool:
        """Notes a stored step. Returns whether one that has finished later under `as_completed` has already ended."""
        loop = _as_completed_of([task, *self._joiners_of(task)][-1])
        if loop is None:
            return False
        self._finishes[task] = loop, finish
        return finish < self._last_finishes.get(loop, 0)

    def forgotten_wait(self, task: "asyncio.Task[Any]", name: str, signal: str) -> Optional[str]:
        """Notes a new wait. Returns a loser of an earlier race that nobody awaits, and that would take its signal."""
        earlier, reference = self._takers.pop(signal, (None, None))
        if not _waiters_of(task) or self._is_fan_out(self._joiners_of(task)):
            return None
        self._takers[signal] = name, weakref.ref(task)
        loser = reference() if reference else None
        return earlier if loser is not task and loser in self._watched and not _waiters_of(loser) else None

    async def next_in_turn(
        self, step: _quark.OpenStep, task: "asyncio.Task[Any]", waiting: "Awaitable[tuple[str, Any]]"
    ) -> tuple[str, Any]:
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
            if task in self._finishes:
                loop, finish = self._finishes[task]
                self._last_finishes[loop] = finish
        return what, given

    async def _take_turn(self, step: _quark.OpenStep) -> None:
        while True:
            if not step.is_first():
                await step.becomes_first(bridge())[0]
            async with self._lock:
                iterations = 0
                while (iterations := iterations + 1) <= self._iterations:
                    await asyncio.sleep(0)
                if step.is_first():
                    return

    def _joiners_of(self, future: Any) -> list[Any]:
        """Returns what waits for it through nothing but `await`, `gather` and `TaskGroup`, the outermost last."""
        joiners: list[Any] = []
        while id(future) != self._own_task and len(waiters := _waiters_of(future)) == 1:
            if (future := _joiner_of(waiters[0])) is None or future in joiners:
                break
            joiners.append(future)
        return joiners

    def _is_fan_out(self, joiners: list[Any]) -> bool:
        return bool(joiners) and id(joiners[-1]) == self._own_task


def _waiters_of(future: Any) -> list[Callable[..., Any]]:
    return [one for one, _ in getattr(future, "_callbacks", None) or () if not _only_keeps_books(one)]


def _as_completed_of(future: Any) -> Optional[object]:
    """Returns what stands for the `as_completed` that waits for it."""
    for callback in _waiters_of(future):
        if getattr(callback, "__qualname__", "").startswith(("as_completed.", "_AsCompletedIterator.")):
            return getattr(callback, "__self__", callback)
    return None


def _only_keeps_books(callback: Any) -> bool:
    """Quark's own callbacks do, and that for the call graph of Python 3.14."""
    is_own = str(getattr(callback, "__module__", "")).startswith("quark.")
    return is_own or getattr(getattr(callback, "func", None), "__name__", "") == "_discard_awaited_by"


def _joiner_of(callback: Any) -> Any:
    """Returns the task or the `gather` that waits with this callback. Anything else may be a race."""
    name, owner = getattr(callback, "__qualname__", ""), getattr(callback, "__self__", None)
    if name.endswith("gather.<locals>._done_callback"):
        outer = dict(zip(callback.__code__.co_freevars, callback.__closure__)).get("outer")
        return outer and outer.cell_contents
    if name == "TaskGroup._on_task_done":
        return getattr(owner, "_parent_task", None)
    return owner if asyncio.isfuture(owner) else None
