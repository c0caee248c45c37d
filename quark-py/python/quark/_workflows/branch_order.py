"""Has the code of a job see its parallel steps end in the same order in each run.

The native module knows that order. Between two endings, this module lets the code run until all of it waits again.
Otherwise a replay could find two winners of a race, or two results in a queue, where an earlier run has found one.
"""

import asyncio
from typing import Any, NamedTuple, Optional

from .. import _quark
from .._fence.ready_code import ReadyCode
from .._runtime.event_loop import bridge
from .step_levels import Level, level_in


class _Waiter(NamedTuple):
    """A step that has its outcome, and waits for earlier ones."""

    step: _quark.OpenStep
    woken: "asyncio.Future[None]"

    def wake(self, _cause: object = None) -> None:
        if not self.woken.done():
            self.woken.set_result(None)


class Races:
    """Those among the branches of one level. Branches in other threads have no order."""

    def __init__(self, level: Level) -> None:
        self._loop = asyncio.get_running_loop()
        self._lock = asyncio.Lock()
        self._ready_code = ReadyCode(self._loop, level, level_in)
        #: The tasks that are in a step.
        self._tasks: set[asyncio.Task[Any]] = set()
        #: Those that were cancelled, and are about to leave it.
        self._unwinding: set[asyncio.Task[Any]] = set()
        self._last_finish = 0
        self._waiters: dict[Optional[int], _Waiter] = {}
        #: The number of steps that have ended since one has had to wait for the job's code, or has been woken in vain.
        self._streak = 0

    def __contains__(self, task: "asyncio.Task[Any]") -> bool:
        return task in self._tasks

    def enter(self, task: "asyncio.Task[Any]", step: _quark.OpenStep) -> None:
        if task.get_loop() is self._loop and task not in self._tasks:
            self._tasks.add(task)
            step.enter_race()

    def leave(self, task: "asyncio.Task[Any]") -> None:
        self._tasks.discard(task)
        self._unwinding.discard(task)

    def unwind(self, task: "asyncio.Task[Any]") -> None:
        self._unwinding.add(task)

    def is_overtaken(self, step: _quark.OpenStep) -> bool:
        """Notes an ending. Returns whether a step with a later place has ended before."""
        finish = step.finish() or self._last_finish
        self._last_finish = max(self._last_finish, finish)
        return finish < self._last_finish

    async def take_turn(self, task: "asyncio.Task[Any]", step: _quark.OpenStep) -> None:
        """Waits until the job's code may learn of the result or the error of a step."""
        first: Optional[asyncio.Future[None]] = None
        try:
            while not (step.is_first() and await self._is_first_when_code_waits(task, step)):
                if first is not None:
                    self._streak = 0
                first = first or step.becomes_first(bridge())[0]
                await self._wait(_Waiter(step, self._loop.create_future()), first)
                first = first.result() if first.done() else first
        finally:
            if first is not None:
                first.cancel()
        self._streak += 1
        self._wake_followers(step)

    async def _wait(self, waiter: _Waiter, first: "asyncio.Future[None]") -> None:
        self._waiters[waiter.step.number()] = waiter
        first.add_done_callback(waiter.wake)
        try:
            await waiter.woken
        finally:
            first.remove_done_callback(waiter.wake)
            self._waiters.pop(waiter.step.number(), None)

    async def _is_first_when_code_waits(self, task: "asyncio.Task[Any]", step: _quark.OpenStep) -> bool:
        async with self._lock:
            if await self._ready_code.outwait(task, self._unwinding):
                self._streak = 0
            self._unwinding.clear()  # One that is still there takes long, as on a thread.
            return step.is_first()

    def _wake_followers(self, step: _quark.OpenStep) -> None:
        """The native module would wake them too, but each in a later iteration, which takes long on a busy loop."""
        for _ in range(self._streak):
            if (follower := self._waiters.pop(step.follower(), None)) is None:
                return
            follower.wake()
            step = follower.step
