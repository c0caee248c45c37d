"""Has the code of a job see its parallel steps end in the same order in each run.

The native module knows that order. This module lets the code run between two endings, or `asyncio.wait` would report
two winners where an earlier run has seen one. In a plain fan-out, steps follow each other without that pause.
"""

import asyncio
import math
import weakref
from collections.abc import Callable
from typing import Any, NamedTuple, Optional

from .. import _quark
from .._runtime.event_loop import bridge
from .ordered_asyncio import Completions

#: The iterations of the event loop in which the job's code learns of an ending, and begins its next steps. Each
#: `gather` or task within a branch adds one.
_ITERATIONS = 8
#: The number of steps that are woken together. All of them wait again if another one gets in between.
_BATCH = 64


class _Waiter(NamedTuple):
    """A step that has its outcome, and waits for earlier ones."""

    step: _quark.OpenStep
    depth: float
    woken: "asyncio.Future[None]"

    def wake(self, _cause: object = None) -> None:
        if not self.woken.done():
            self.woken.set_result(None)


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
        #: For each task in a step, the number of joins between it and the level's own code; infinite if it is watched.
        self._depths: dict[asyncio.Task[Any], float] = {}
        #: That of the last step that has ended. The deeper it is, the later the code learns of it.
        self._last_depth = 0.0
        self._waiters: dict[Optional[int], _Waiter] = {}

    def __contains__(self, task: "asyncio.Task[Any]") -> bool:
        return task in self._depths

    def enter(self, task: "asyncio.Task[Any]", step: _quark.OpenStep) -> None:
        if task.get_loop() is not self._loop:
            return
        joiners = self._joiners_of(task)
        self._iterations = max(self._iterations, _ITERATIONS + len(joiners))
        if not self._is_fan_out(joiners):
            self._watched.add(task)
        self._depths[task] = math.inf if task in self._watched else len(joiners)
        step.enter_race()

    def leave(self, task: "asyncio.Task[Any]") -> None:
        self._watched.discard(task)
        self._depths.pop(task, None)

    def forgotten_wait(self, task: "asyncio.Task[Any]", name: str, signal: str) -> Optional[str]:
        """Notes a new wait. Returns a loser of an earlier race that nobody awaits, and that would take its signal."""
        earlier, reference = self._takers.pop(signal, (None, None))
        if not _waiters_of(task) or self._is_fan_out(self._joiners_of(task)):
            return None
        self._takers[signal] = name, weakref.ref(task)
        loser = reference() if reference else None
        return earlier if loser is not task and loser in self._watched and not _waiters_of(loser) else None

    async def take_turn(self, task: "asyncio.Task[Any]", step: _quark.OpenStep) -> None:
        """Waits until the job's code may learn of the result or the error of a step."""
        depth = self._depths[task]
        first: Optional[asyncio.Future[None]] = None
        try:
            while True:
                if not step.is_first():
                    first = first or step.becomes_first(bridge())[0]
                    await self._wait(_Waiter(step, depth, self._loop.create_future()), first)
                    first = first.result() if first.done() else first
                elif not self._needs_pause(step, depth, self._last_depth) or await self._is_first_after_pause(step):
                    break
        finally:
            if first is not None:
                first.cancel()
        self._last_depth = depth
        self._wake_followers(step, depth)

    async def _wait(self, waiter: _Waiter, first: "asyncio.Future[None]") -> None:
        self._waiters[waiter.step.number()] = waiter
        first.add_done_callback(waiter.wake)
        try:
            await waiter.woken
        finally:
            first.remove_done_callback(waiter.wake)
            self._waiters.pop(waiter.step.number(), None)

    def _needs_pause(self, step: _quark.OpenStep, depth: float, depth_before: float) -> bool:
        return bool(self._watched) or depth < depth_before or step.is_behind_gap()

    async def _is_first_after_pause(self, step: _quark.OpenStep) -> bool:
        async with self._lock:
            iterations = 0
            while (iterations := iterations + 1) <= self._iterations:
                await asyncio.sleep(0)
                if not step.is_first():
                    return False
            step.skip_gaps()
            return True

    def _wake_followers(self, step: _quark.OpenStep, depth: float) -> None:
        """The native module would wake them too, but each in a later iteration, which takes long on a busy loop."""
        for _ in range(_BATCH):
            if (follower := self._waiters.pop(step.follower(), None)) is None:
                return
            follower.wake()
            if self._needs_pause(follower.step, follower.depth, depth):
                return
            step, depth = follower.step, follower.depth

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


def _only_keeps_books(callback: Any) -> bool:
    """Quark's own callbacks do, and that for the call graph of Python 3.14."""
    if isinstance(getattr(callback, "__self__", None), Completions):
        return False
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
