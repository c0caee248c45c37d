"""Tells the native module whether the run of an ``async`` job is *idle*, so that only its journal can wake it."""

import asyncio
import contextlib
import contextvars
import time
import weakref
from typing import Any, Optional

from .. import _quark
from .._fence.callbacks import group_of, waiters_of
from .._fence.waiting_tasks import RunOnLoop, runs_on
from .._runtime.errors import QuarkError
from .._runtime.event_loop import bridge
from .._runtime.requests import encodable
from .step_levels import Level, OneStep, level_in
from .timers import timer_around

#: A look at all tasks of a loop is followed by a pause that is this many times as long.
_PAUSE_FACTOR = 10


def watch(job: Level, loop: asyncio.AbstractEventLoop, witness: _quark.Witness) -> None:
    """Answers the questions about a run until it ends."""
    if loop not in _inquiries:
        _inquiries[loop] = _Inquiry()
    _inquiries[loop].listen(weakref.ref(job), witness, None)


class _Inquiry:
    """The questions on one event loop. No task knows those that it has created, so they share a look at all."""

    def __init__(self) -> None:
        self._open: list[tuple[weakref.ref[Level], _quark.Witness]] = []
        self._next_look = 0.0

    def listen(self, job: "weakref.ref[Level]", witness: _quark.Witness, answer: Optional[str]) -> None:
        def asked(question: "asyncio.Future[bool]") -> None:
            if question.cancelled() or question.exception() or not question.result():
                return
            if not self._open:
                loop = question.get_loop()
                loop.call_later(max(self._next_look - time.monotonic(), 0), self._answer, loop)
            self._open.append((job, witness))

        with contextlib.suppress(QuarkError):  # The run has ended.
            witness.next(bridge(), answer).add_done_callback(asked, context=contextvars.Context())

    def _answer(self, loop: asyncio.AbstractEventLoop) -> None:
        questions, self._open, began = self._open, [], time.monotonic()
        runs = runs_on(loop, level_in)
        self._next_look = time.monotonic() + _PAUSE_FACTOR * (time.monotonic() - began)
        for job, witness in questions:
            level = job()
            self.listen(job, witness, "" if level is None else _live_code(runs[level]))


_inquiries: "weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _Inquiry]" = weakref.WeakKeyDictionary()


def _live_code(run: RunOnLoop) -> Optional[str]:
    for task, level in run.tasks.items() if run.has_timer else ():
        if task in level.waits and not level.steps.needs_clean_up and timer_around(task, level):
            task.cancel()  # Its wait then holds the job.
    for task, level in run.tasks.items():
        if (step := level.step_of(task)) is not None:
            step.set_group(_group_of_step(task))
    line = run.live_code()
    return line and encodable(line)


def _group_of_step(task: "asyncio.Task[Any]") -> Optional[int]:
    """Returns a number for the ``gather`` or ``TaskGroup`` that alone awaits a task which is nothing but a step."""
    groups = [group_of(waiter) for waiter in waiters_of(task)] if isinstance(task.get_coro(), OneStep) else []
    return id(groups[0]) if len(groups) == 1 and groups[0] is not None else None
