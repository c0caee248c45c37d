"""Warns of the thread of an executor that a cancelled coroutine leaves running. Nothing public can wait for it."""

import asyncio
import linecache
import traceback
from types import FrameType

from .._runtime.logging import warn_once
from .step_levels import running_task

_WARNING = (
    "code of the task %s was told to stop while it awaited a thread (asyncio.to_thread or run_in_executor), which "
    "keeps running, and can overlap the next attempt or job. Quark waits for a `def` function that is a step, as in "
    "`await quark.step(name, function)`, or a task"
)


def watch(error: BaseException) -> None:
    """Is called with the exception that has ended the coroutine of a task, or of one of its steps."""
    if isinstance(error, asyncio.CancelledError) and (task := running_task()) is not None:
        if any(_awaits_thread(frame, line) for frame, line in traceback.walk_tb(error.__traceback__)):
            warn_once(f"stray thread of {task}", _WARNING, task)


def _awaits_thread(frame: FrameType, line: int) -> bool:
    code = frame.f_code
    if code is asyncio.to_thread.__code__:
        return True
    return "run_in_executor" in code.co_names and "run_in_executor" in linecache.getline(code.co_filename, line)
