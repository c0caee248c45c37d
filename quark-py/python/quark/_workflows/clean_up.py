"""Tells the *clean-up* of a job or a branch from its regular code: it handles a cancellation, or stands in ``finally``.

An exception alone would not tell. A replay, or a thread that nothing interrupts, comes to ``finally`` without one.
"""

import ast
import functools
import linecache
import sys
from collections.abc import Iterable, Iterator
from types import FrameType
from typing import TYPE_CHECKING, Any, NamedTuple, Optional, cast

from .._runtime.errors import CallCancelledError
from .._runtime.process import has_running_loop

if TYPE_CHECKING:
    import asyncio

#: The modules that call the code of a job or of a step.
_CALLERS = ("quark._host.", "quark._workflows.step_work.", "asyncio.events.")
_PLUMBING = ("quark.", "asyncio.", "contextlib.", "threading.", "concurrent.", "anyio.")


class _Block(NamedTuple):
    """A ``finally``, or an ``except`` that names the cancellation, by its lines."""

    of_try: int
    first: int
    last: int
    has_step: bool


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


def line_of_clean_up_ahead(task: "Optional[asyncio.Task[Any]]", last_task: Optional[int]) -> Optional[str]:
    """Returns where a step is written in the clean-up of a ``try`` that the running code is within."""
    frames = list(_own_frames())
    if task is not None:
        from .._fence.waiting_tasks import frames_of, tasks_around

        frames += (frame for one in tasks_around(task, last_task) for frame in frames_of(one))
    for frame in frames:
        for block in _blocks_of(frame):
            if block.has_step and block.of_try <= frame.f_lineno < block.first:
                return f"{frame.f_code.co_filename}:{block.first}"
    return None


def _own_frames() -> Iterator[FrameType]:
    frame: Optional[FrameType] = sys._getframe()
    while frame is not None and not _module_of(frame).startswith(_CALLERS):
        yield frame
        frame = frame.f_back


def _module_of(frame: FrameType) -> str:
    return f"{frame.f_globals.get('__name__')}."


def _has_clean_up(frames: Iterable[FrameType]) -> bool:
    return any(
        frame.f_code.co_name in ("__exit__", "__aexit__")
        or any(block.first <= frame.f_lineno <= block.last for block in _blocks_of(frame))
        for frame in frames
        if not _module_of(frame).startswith(_PLUMBING)
    )


def _blocks_of(frame: FrameType) -> list[_Block]:
    """Leaves out those in which its function is only defined."""
    if _module_of(frame).startswith(_PLUMBING):
        return []
    linecache.lazycache(frame.f_code.co_filename, frame.f_globals)
    return [block for block in _blocks_in(frame.f_code.co_filename) if block.of_try > frame.f_code.co_firstlineno]


@functools.lru_cache(maxsize=256)
def _blocks_in(file: str) -> list[_Block]:
    try:
        nodes = list(ast.walk(ast.parse("".join(linecache.getlines(file)))))
    except (SyntaxError, ValueError):
        return []
    return [
        _Block(node.lineno, body[0].lineno, body[-1].end_lineno or 0, _has_step(body))
        for node in cast("list[ast.Try]", nodes)
        if hasattr(node, "finalbody")
        for body in (node.finalbody, *(one.body for one in node.handlers if _names_cancellation(one)))
        if body
    ]


def _names_cancellation(handler: ast.ExceptHandler) -> bool:
    return handler.type is not None and "CancelledError" in ast.dump(handler.type)


def _has_step(body: list[ast.stmt]) -> bool:
    calls = (node for statement in body for node in ast.walk(statement) if isinstance(node, ast.Call))
    return any(ast.unparse(call.func) in ("quark.step", "step") for call in calls)
