"""Warns of the plain branches that a failed ``asyncio.gather`` leaves running beside the next attempt.

They are not cancelled, because nothing public tells them from tasks that the program has left running on purpose.
"""

import asyncio
import contextvars
import sys
import traceback
from collections.abc import Iterator
from types import CodeType, FrameType
from typing import Any, Optional

from .._runtime.logging import logger
from .._runtime.owner import running, running_step
from .._runtime.process import has_running_loop
from .step_levels import running_job

#: The seconds in which a branch may pass on the cancellation of its steps without a warning.
_UNWINDING = 1.0
_WARNING = (
    "%s: an attempt has failed, but %s() keeps running, and can overlap the next attempt or job. asyncio.gather does "
    "not cancel its other branches; use asyncio.TaskGroup, or pass return_exceptions=True and raise afterwards"
)

#: The lines that have been warned of.
_warned: set[str] = set()


def watch(error: BaseException) -> None:
    """Is called in the task of an attempt that has failed, after the end of its steps."""
    frames = _frames_to_gather(error) if has_running_loop() else []
    if not frames or (line := f"{frames[-1][0].f_code.co_filename}:{frames[-1][1]}") in _warned:
        return

    def warn(task: "asyncio.Task[Any]") -> None:
        if not task.cancelled() and line not in _warned:
            _warned.add(line)
            logger("quark.handler").warning(_WARNING, line, getattr(task.get_coro(), "__name__", "a task"))

    others = asyncio.all_tasks() - {asyncio.current_task()}
    for task in _of_attempt(others, [frame.f_code for frame, _ in frames]):
        # In the attempt's context, the timer would keep its job from being idle.
        task.get_loop().call_later(_UNWINDING, warn, task, context=contextvars.Context())
        task.add_done_callback(warn, context=contextvars.Context())


def _frames_to_gather(error: Optional[BaseException]) -> list[tuple[FrameType, int]]:
    """Returns the program's frames and lines down to a function that uses ``gather``, also for a wrapped error."""
    seen = set()
    while error is not None and id(error) not in seen:
        seen.add(id(error))
        frames = [(frame, line) for frame, line in traceback.walk_tb(error.__traceback__) if not _is_ours(frame)]
        while frames and "gather" not in frames[-1][0].f_code.co_names:
            frames.pop()
        if frames:
            return frames
        error = error.__cause__ or error.__context__
    return []


def _of_attempt(tasks: "set[asyncio.Task[Any]]", functions: list[CodeType]) -> "list[asyncio.Task[Any]]":
    """Before Python 3.12, a task hides its context. Then those count that the failed functions name."""
    if sys.version_info >= (3, 12):
        attempt = _running_attempt()
        return [task for task in tasks if task.get_context().copy().run(_running_attempt) == attempt]
    else:
        names = {name for function in functions for name in _names_in(function)}
        return [task for task in tasks if _plain_function_of(task) in names]


def _running_attempt() -> tuple[object, object]:
    return running_job() or running.get(), running_step.get()


def _plain_function_of(task: "asyncio.Task[Any]") -> Optional[str]:
    """Returns the name of a task's function, unless that takes steps: such a task may belong to another job."""
    frame: Optional[FrameType] = getattr(task.get_coro(), "cr_frame", None)
    return None if frame is None or _is_ours(frame) or "step" in _names_in(frame.f_code) else frame.f_code.co_name


def _names_in(code: CodeType) -> Iterator[str]:
    yield from (*code.co_names, *code.co_varnames, *code.co_freevars)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _names_in(constant)


def _is_ours(frame: FrameType) -> bool:
    return str(frame.f_globals.get("__name__")).startswith("quark.")
