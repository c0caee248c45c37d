"""Tells the *clean-up* of a cancelled job from its regular code: it handles the cancellation, or stands in ``finally``.

An exception alone would not tell. A replay, or a thread that nothing interrupts, comes to ``finally`` without one.
"""

import ast
import functools
import linecache
import sys
from collections.abc import Iterable, Iterator
from types import FrameType
from typing import TYPE_CHECKING, Any, Optional

from .._runtime.errors import CallCancelledError
from .._runtime.process import has_running_loop

if TYPE_CHECKING:
    import asyncio

#: The modules that call the code of a job or of a step.
_CALLERS = ("quark._host.", "quark._workflows.step_work.", "asyncio.events.")
_PLUMBING = ("quark.", "asyncio.", "contextlib.", "threading.", "concurrent.", "anyio.")


def handles_cancellation() -> bool:
    """Returns whether the running code is within ``except``, ``finally`` or ``__exit__`` because of a cancellation."""
    error, seen = sys.exc_info()[1], set()
    while error is not None and id(error) not in seen:
        if isinstance(error, CallCancelledError) or type(error).__name__ == "CancelledError":
            return True
        seen.add(id(error))
        error = error.__context__
    return False


def is_running_clean_up() -> bool:
    """Returns whether the running code cleans up, or is awaited by code that does."""
    if handles_cancellation() or _has_clean_up(_own_frames()):
        return True
    if not has_running_loop():
        return False
    import asyncio

    task = asyncio.current_task()
    return task is not None and is_cleaning_up(task)


def is_cleaning_up(task: "asyncio.Task[Any]") -> bool:
    """The same for a task that waits."""
    from .._fence.waiting_tasks import frames_of, tasks_around

    return any(_has_clean_up(frames_of(one)) for one in tasks_around(task))


def _own_frames() -> Iterator[FrameType]:
    frame: Optional[FrameType] = sys._getframe()
    while frame is not None and not _module_of(frame).startswith(_CALLERS):
        yield frame
        frame = frame.f_back


def _module_of(frame: FrameType) -> str:
    return f"{frame.f_globals.get('__name__')}."


def _has_clean_up(frames: Iterable[FrameType]) -> bool:
    for frame in frames:
        if not _module_of(frame).startswith(_PLUMBING):
            code, line = frame.f_code, frame.f_lineno
            linecache.lazycache(code.co_filename, frame.f_globals)
            # A function that is only defined in such a block does not count.
            blocks = (block for block in _blocks_in(code.co_filename) if block[0] > code.co_firstlineno)
            if code.co_name in ("__exit__", "__aexit__") or any(first <= line <= last for first, last in blocks):
                return True
    return False


@functools.lru_cache(maxsize=256)
def _blocks_in(file: str) -> list[tuple[int, int]]:
    """Returns the first and the last line of each ``finally``, and of each ``except`` that names the cancellation."""
    try:
        nodes = list(ast.walk(ast.parse("".join(linecache.getlines(file)))))
    except (SyntaxError, ValueError):
        return []
    bodies = [getattr(node, "finalbody", []) for node in nodes]
    handlers = (node for node in nodes if isinstance(node, ast.ExceptHandler))
    bodies += [one.body for one in handlers if one.type is not None and "CancelledError" in ast.dump(one.type)]
    return [(body[0].lineno, body[-1].end_lineno or 0) for body in bodies if body]
