"""Reads the queue of an event loop, to tell whether the code of a level is about to run.

A replay ends parallel steps in their stored order only if all code that one ending wakes runs before the next.
"""

import asyncio
import contextlib
import contextvars
import gc
import inspect
import sys
import weakref
from collections import deque
from collections.abc import Callable, Sized
from typing import TYPE_CHECKING, Any, Optional

from . import fallback
from .callbacks import group_of, only_keeps_books, waiters_of

if TYPE_CHECKING:
    from .._workflows.step_levels import Level, LevelFinder

# The kinds of ready code. Any other number is the identity of a group that learns of a member's success.
#: It has just been created, or a future has ended for which it waits.
_WOKEN = -1
#: It has only yielded, as with `sleep(0)`.
_BUSY = -2
#: The iterations for which an ending waits at most, so that code which polls cannot hold up the steps.
_LONG_WAIT = 256
#: The same once that has not been enough, for code that is only busy, and on an unknown kind of loop.
_SHORT_WAIT = 16


class ReadyCode:
    """That of one level."""

    def __init__(self, loop: asyncio.AbstractEventLoop, level: "Level", level_in: "LevelFinder") -> None:
        self._queue = _queue_of(loop)
        self._reader = _readers.get(loop) or _readers.setdefault(loop, _Reader(level_in))
        self._queued = self._reader.queued_of(level)
        #: The number of looks in a row that have found busy code.
        self._busy_looks = 0
        self._patience = _SHORT_WAIT if self._queue is None else _LONG_WAIT

    async def outwait(self, task: "asyncio.Task[Any]", expected: Sized) -> bool:
        """Lets it run before a task's step ends, until nothing is expected. Returns whether there was any."""
        for waited in range(self._patience):
            kinds = self._kinds_beside(task)
            self._busy_looks = self._busy_looks + 1 if _BUSY in kinds else 0
            if not expected and (not kinds or kinds == {_BUSY} and self._busy_looks > _SHORT_WAIT):
                self._patience = _LONG_WAIT
                return waited > 0
            await asyncio.sleep(0)
        self._patience = _SHORT_WAIT
        return True

    def _kinds_beside(self, task: "asyncio.Task[Any]") -> set[int]:
        if self._queue is None:
            return {_WOKEN}
        kinds = self._queued.kinds_after(self._reader.read(self._queue))
        # A group that still waits for this task wakes nobody.
        return kinds and kinds - {id(group_of(one)) for one in waiters_of(task)}


class _Queued:
    """The callbacks of one level, by their numbers."""

    def __init__(self) -> None:
        self._newest_of_kinds: dict[int, int] = {}
        #: The latest tasks that only go on within their steps, unless they are cancelled first.
        self._in_steps: deque[tuple[int, weakref.ref[asyncio.Task[Any]]]] = deque(maxlen=128)

    def add(self, number: int, callback: Any, arguments: Optional[tuple[Any, ...]], level: "Level") -> None:
        task = callback.__self__ if hasattr(getattr(callback, "__self__", None), "get_coro") else None
        if task is not None and level.stays_in_step(task):
            self._in_steps.append((number, weakref.ref(task)))
        elif task is not None and _is_new(task.get_coro()):
            self._newest_of_kinds[_WOKEN] = number
        elif callback is not None and not only_keeps_books(callback):
            self._newest_of_kinds[_kind_of(callback, arguments)] = number

    def kinds_after(self, have_run: int) -> set[int]:
        while self._in_steps and self._in_steps[0][0] <= have_run:
            self._in_steps.popleft()
        self._newest_of_kinds = {kind: number for kind, number in self._newest_of_kinds.items() if number > have_run}
        is_cancelled = any(getattr(task(), "_must_cancel", False) for _, task in self._in_steps)
        return {_WOKEN, *self._newest_of_kinds} if is_cancelled else {*self._newest_of_kinds}


class _Reader:
    """Numbers the callbacks of one loop. All levels share it, so that each callback is read once."""

    def __init__(self, level_in: "LevelFinder") -> None:
        self._level_in = level_in
        self._count = 0
        self._last: Callable[[], object] = lambda: None
        self._levels: weakref.WeakKeyDictionary[Level, _Queued] = weakref.WeakKeyDictionary()

    def queued_of(self, level: "Level") -> _Queued:
        return self._levels.get(level) or self._levels.setdefault(level, _Queued())

    def read(self, queue: "deque[Any]") -> int:
        """Returns the number of the last callback that has run."""
        # Other threads may append to it, which an iterator would not survive.
        begin = end = len(queue)
        last = self._last()
        while begin and queue[begin - 1] is not last:
            begin -= 1
        for index in range(begin, end):
            self._count += 1
            with contextlib.suppress(Exception):  # A callback may be a proxy, whose attributes raise anything.
                context, callback, arguments = _parts_of(queue[index])
                if context and (level := self._level_in(context)):
                    self.queued_of(level).add(self._count, callback, arguments, level)
        if begin < end:
            # The callback of a socket comes again and again, so it cannot mark a place.
            mark = asyncio.get_running_loop().call_soon(int, context=contextvars.Context())
            self._last = weakref.ref(mark)
            while queue[end - 1] is not mark:
                end, self._count = end + 1, self._count + 1
        return self._count - end


_readers: "weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _Reader]" = weakref.WeakKeyDictionary()


def _kind_of(callback: Any, arguments: Optional[tuple[Any, ...]]) -> int:
    if not arguments or not asyncio.isfuture(ended := arguments[0]) or not ended.done():
        return _BUSY
    group = group_of(callback)
    return _WOKEN if group is None or ended.cancelled() or ended.exception() is not None else id(group)


def _is_new(coroutine: Any) -> bool:
    """A step is no native coroutine, and is new if it has not begun."""
    if inspect.iscoroutine(coroutine):
        return inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED
    return getattr(coroutine, "_coroutine", True) is None


def _queue_of(loop: Any) -> "Optional[deque[Any]]":
    if isinstance(loop, getattr(sys.modules.get("uvloop"), "Loop", ())):
        queues = [one for one in gc.get_referents(loop) if type(one) is deque]
    elif type(loop).call_soon is asyncio.BaseEventLoop.call_soon:
        has_parts = all(hasattr(asyncio.Handle, name) for name in ("_context", "_callback", "_args"))
        queues = [loop._ready] if has_parts and isinstance(getattr(loop, "_ready", None), deque) else []
    else:
        return None
    if len(queues) == 1:
        return queues[0]
    fallback.warn("the event loop's queue", "parallel steps may end in another order in a replay")
    return None


def _parts_of(handle: Any) -> tuple[Optional[contextvars.Context], Any, Optional[tuple[Any, ...]]]:
    """Returns its context, its callback and the arguments. In uvloop, only the garbage collector shows them."""
    if hasattr(handle, "_callback"):
        return handle._context, handle._callback, handle._args
    parts = {type(one): one for one in gc.get_referents(handle) if not isinstance(one, type)}
    return parts.get(contextvars.Context), next(filter(callable, parts.values()), None), parts.get(tuple)
