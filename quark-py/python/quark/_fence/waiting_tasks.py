"""Reads the tasks and timers of an event loop, so that a job is suspended only while it is idle.

1. **Each task of the job must plainly wait for the job itself**: in a step, for its other tasks, or for a semaphore
   that one of them holds.
2. **The job must have no timer**, such as that of ``asyncio.timeout``.
3. **What an ended step has left behind does not count**, because no replay would have it.

Anything else counts as live code. That costs memory and replays, but loses nothing.
"""

import asyncio
import contextvars
import gc
import sys
import types
from collections import defaultdict, deque
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Optional

from . import fallback
from .callbacks import joiner_of, waiters_of
from .ordered_asyncio import Completions

if TYPE_CHECKING:
    from .._workflows.step_levels import Level, LevelFinder

_NEVER_IDLE = "jobs that wait stay in memory for longer, and are replayed from time to time"
_PLUMBING = ("asyncio.", "anyio.", "contextlib.", f"{Completions.__module__}.")
#: What stands between two coroutines of a task, and has no attribute for the inner one.
_WRAPPERS = ("coroutine_wrapper", "async_generator_asend", "async_generator_athrow", "anext_awaitable")
#: A block keeps its object beside the function that ends it, and not within a bound method.
_HAS_BARE_EXITS = sys.version_info >= (3, 14)

#: The packages whose tasks wait only for each other when they use events, queues and groups.
_owners: list[str] = []


def owns_its_branches(*packages: str) -> None:
    """Lets an integration say that of itself, and of its library."""
    _owners.extend(f"{package}." for package in packages)


def is_owner(module: str) -> bool:
    return f"{module}.".startswith(tuple(_owners))


class RunOnLoop:
    """What one run of a job has on its event loop."""

    def __init__(self) -> None:
        self.tasks: dict[asyncio.Task[Any], Level] = {}
        self.has_timer = False
        self._held: Optional[set[int]] = None

    def live_code(self) -> Optional[str]:
        """Returns None if it is idle, and otherwise the line of the program that may go on."""
        tasks = [task for task, level in self.tasks.items() if not level.is_within_finished]
        try:
            live = [task for task in tasks if not self._is_idle(task)]
        except (AttributeError, KeyError):
            fallback.warn("asyncio's waits", _NEVER_IDLE)
            live = tasks
        if not (live or self.has_timer):
            return None
        return next(filter(None, map(_line_of, live or tasks)), "")

    def _is_idle(self, task: Any) -> bool:
        level, awaited = self.tasks[task], task._fut_waiter
        if awaited is None or awaited.done():
            return False
        if level.is_in_step(task) or level.thread is not None or self._is_own(awaited):
            return True
        frames = frames_of(task)
        if not frames:
            return False
        waits_in = _module_of(frames[-1]), frames[-1].f_code.co_name
        if waits_in == ("asyncio.tasks.", "_wait"):
            given = frames[-1].f_locals
            return given["timeout"] is None and (all(map(self._is_own, given["fs"])) or _is_owned(frames))
        if len(frames) > 1 and frames[-2].f_code is Completions.next_done.__code__:
            return all(map(self._is_own, frames[-2].f_locals["self"].pending))
        if waits_in[0] == "asyncio.taskgroups.":
            return True
        if waits_in == ("asyncio.locks.", "acquire") and self._holds(frames[-1].f_locals["self"]):
            return True
        is_group = waits_in[0].startswith("anyio.") and waits_in[1] == "__aexit__"
        is_coordination = is_group or waits_in[0] in ("asyncio.locks.", "asyncio.queues.")
        return is_coordination and (_is_owned(frames) or len(frames) == 1 and self._is_awaited_by_owner(task))

    def _is_awaited_by_owner(self, task: "asyncio.Task[Any]") -> bool:
        """A task such as ``create_task(event.wait())`` has no frame of the code that has made it."""
        waits = (frames for frames in map(frames_of, self.tasks) if frames and frames[-1].f_code.co_name == "_wait")
        return any(task in frames[-1].f_locals.get("fs", ()) and _is_owned(frames) for frames in waits)

    def _is_own(self, future: Any) -> bool:
        """Returns whether only tasks of this run can end a future."""
        if future.done() or future in self.tasks:
            return True
        return type(future).__name__ == "_GatheringFuture" and all(map(self._is_own, future._children))

    def _holds(self, lock: object) -> bool:
        """Returns whether a task is within ``async with lock``. If that task is idle, the journal will end its wait."""
        if self._held is None:
            holders = [task for task in self.tasks if not _is_acquiring(task)]
            values = [value for task in holders for one in _coroutines_of(task) for value in _values_of(one)]
            exits = (value for value in values if type(value) is types.MethodType)
            self._held = {id(value.__self__) for value in exits} | set(map(id, values if _HAS_BARE_EXITS else ()))
        return id(lock) in self._held


def runs_on(loop: asyncio.AbstractEventLoop, level_in: "LevelFinder") -> "dict[Level, RunOnLoop]":
    runs: dict[Level, RunOnLoop] = defaultdict(RunOnLoop)
    for task in asyncio.all_tasks(loop):
        if (level := level_in(context_of(task))) is not None:
            runs[level.outermost].tasks[task] = level
    timers = _timers_of(loop)
    for run in runs.values():
        run.has_timer = timers is None
    for timer in timers or ():
        level = None if timer.cancelled() else level_in(context_of(timer))
        if level is not None and not level.is_within_finished:
            runs[level.outermost].has_timer = True
    return runs


def tasks_around(task: "asyncio.Task[Any]", last: Optional[int] = None) -> "Iterator[asyncio.Task[Any]]":
    """Yields a task, and those that wait for its end, up to the one with the identity `last`."""
    found: list[Any] = [task]
    for future in found:
        if isinstance(future, asyncio.Task):
            yield future
        for callback in waiters_of(future) if id(future) != last else ():
            joiner = joiner_of(callback)
            # The owner of a `TaskGroup` waits for it only at the end of its block.
            is_group = isinstance(joiner, asyncio.Task) and getattr(callback, "__self__", None) is not joiner
            if is_group and "asyncio.taskgroups." not in map(_module_of, frames_of(joiner)):
                continue
            if joiner is not None and joiner not in found:
                found.append(joiner)


def line_of_timer(task: "asyncio.Task[Any]") -> Optional[str]:
    """Returns where a task waits, if it does so within ``asyncio.wait_for`` or ``asyncio.timeout``."""
    frames = (frame for frame in frames_of(task) if _module_of(frame) == "asyncio.tasks.")
    has_timer = any(one.f_code.co_name == "wait_for" and one.f_locals.get("timeout") is not None for one in frames)
    if sys.version_info >= (3, 11):
        values = (value for one in _coroutines_of(task) for value in _values_of(one))
        for block in (value.__self__ if type(value) is types.MethodType else value for value in values):
            if type(block) is asyncio.Timeout and block.when() is not None:
                has_timer = has_timer or "[active]" in repr(block) or "[expiring]" in repr(block)
    return (_line_of(task) or "an unknown line") if has_timer else None


def _timers_of(loop: Any) -> Optional[list[Any]]:
    """Returns its timers and its ready callbacks; None for an unknown kind of loop."""
    if isinstance(loop, asyncio.BaseEventLoop):
        if not {"_scheduled", "_ready"} <= vars(loop).keys():
            fallback.warn("the event loop's timers", _NEVER_IDLE)
            return None
        return [*vars(loop)["_scheduled"], *vars(loop)["_ready"]]
    if not isinstance(loop, getattr(sys.modules.get("uvloop"), "Loop", ())):
        return None
    collections = (list(one) for one in gc.get_referents(loop) if type(one) in (set, deque))
    return [one for many in collections for one in many if type(one).__name__ in ("Handle", "TimerHandle")]


def context_of(task: Any) -> contextvars.Context:
    """Also takes a timer. Before Python 3.12, only the garbage collector shows it."""
    candidates = [task.get_context()] if hasattr(task, "get_context") else gc.get_referents(task)
    found = next((one for one in candidates if type(one) is contextvars.Context), None)
    return getattr(task, "_context", contextvars.Context()) if found is None else found


def _coroutines_of(task: "asyncio.Task[Any]") -> Iterator[Any]:
    """Yields those that a task is in, the innermost last."""
    one: Any = task.get_coro()
    while one is not None:
        if type(one).__name__ in _WRAPPERS:
            one = next(iter(gc.get_referents(one)), None)
            continue
        yield one
        one = getattr(one, "cr_await", None) or getattr(one, "ag_await", None) or getattr(one, "gi_yieldfrom", None)


def frames_of(task: "asyncio.Task[Any]") -> list[types.FrameType]:
    names = ("cr_frame", "ag_frame", "gi_frame")
    frames = [frame for one in _coroutines_of(task) for name in names if (frame := getattr(one, name, None))]
    return [frame for frame in frames if not _module_of(frame).startswith("sentry_sdk.")]  # It wraps each task.


def _values_of(coroutine: Any) -> list[Any]:
    """Returns its variables, and the exits of the blocks that it is in."""
    values = gc.get_referents(coroutine)
    return values + gc.get_referents(*(value for value in values if type(value) is types.FrameType))


def _is_acquiring(task: "asyncio.Task[Any]") -> bool:
    return any(frame.f_code.co_name == "acquire" for frame in frames_of(task)[-1:])


def _module_of(frame: types.FrameType) -> str:
    return f"{frame.f_globals.get('__name__')}."


def _is_owned(frames: list[types.FrameType]) -> bool:
    """Returns whether it is an owner that waits, and not for a limit that other jobs may share."""
    for frame in reversed(frames):
        if frame.f_code.co_name == "acquire_on_behalf_of":
            return False
        if not _module_of(frame).startswith(_PLUMBING):
            return _module_of(frame).startswith(tuple(_owners))
    return False


def _line_of(task: "asyncio.Task[Any]") -> str:
    libraries = (*_PLUMBING, *_owners, "quark.")
    own = [frame for frame in frames_of(task) if not _module_of(frame).startswith(libraries)]
    return f"{own[-1].f_code.co_filename}:{own[-1].f_lineno}" if own else ""
