"""Reads the queue of an event loop, to tell whether the code of a level is about to run."""

import asyncio
import contextvars
import gc
import inspect
import itertools
import sys
import weakref
from collections import deque
from collections.abc import Callable
from typing import Any, Optional

from .callbacks import group_of, only_keeps_books, waiters_of
from .step_levels import Level, level_in

# The kinds of ready code. Any other number is the identity of a group that learns of a member's success.
#: It has just been created, or a future has ended for which it waits.
_WOKEN = -1
#: It has only yielded, as with `sleep(0)`.
_BUSY = -2
#: Code that never waits must not hold up the steps. A kind is ignored once it has been found so often in a row.
_PATIENCE = {_WOKEN: 1000, _BUSY: 16}


class ReadyCode:
    """That of one level."""

    def __init__(self, loop: asyncio.AbstractEventLoop, level: Level) -> None:
        self._queue = _queue_of(loop)
        self._reader = _readers.get(loop) or _readers.setdefault(loop, _Reader())
        self._newest = self._reader.newest_of(level)
        self._found: dict[int, int] = {}
        #: On an unknown kind of loop, each ending waits for a fixed number of iterations.
        self._guesses = itertools.cycle([True] * _PATIENCE[_BUSY] + [False])

    def precedes(self, task: "asyncio.Task[Any]") -> bool:
        """Returns whether the step of this task must wait for another iteration before it ends."""
        if self._queue is None:
            return next(self._guesses)
        have_run = self._reader.read(self._queue)
        for kind in [kind for kind, number in self._newest.items() if number <= have_run]:
            del self._newest[kind]
        # A group that still waits for this task wakes nobody.
        groups = {id(group_of(one)) for one in waiters_of(task)} if self._newest else ()
        self._found = {kind: self._found.get(kind, 0) + 1 for kind in self._newest if kind not in groups}
        return any(count <= _PATIENCE.get(kind, _PATIENCE[_WOKEN]) for kind, count in self._found.items())


class _Reader:
    """Numbers the callbacks of one loop. All levels share it, so that each callback is read once."""

    def __init__(self) -> None:
        self._count = 0
        self._last: Callable[[], object] = lambda: None
        self._newest: weakref.WeakKeyDictionary[Level, dict[int, int]] = weakref.WeakKeyDictionary()

    def newest_of(self, level: Level) -> dict[int, int]:
        """Returns the number of its newest callback of each kind."""
        return self._newest.setdefault(level, {})

    def read(self, queue: "deque[Any]") -> int:
        """Returns the number of the last callback that has run."""
        # Other threads may append to it, which an iterator would not survive.
        begin = end = len(queue)
        last = self._last()
        while begin and queue[begin - 1] is not last:
            begin -= 1
        for index in range(begin, end):
            self._count += 1
            context, callback, arguments = _parts_of(queue[index])
            if context and (level := level_in(context)) and (kind := _kind_of(callback, arguments, level)):
                self.newest_of(level)[kind] = self._count
        if begin < end:
            # The callback of a socket comes again and again, so it cannot mark a place.
            mark = asyncio.get_running_loop().call_soon(int, context=contextvars.Context())
            self._last = weakref.ref(mark)
            while queue[end - 1] is not mark:
                end, self._count = end + 1, self._count + 1
        return self._count - end


_readers: "weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _Reader]" = weakref.WeakKeyDictionary()


def _kind_of(callback: Any, arguments: Optional[tuple[Any, ...]], level: Level) -> Optional[int]:
    """Returns None for what runs no code of the level."""
    owner: Any = getattr(callback, "__self__", None)
    if callback is None or asyncio.isfuture(owner) and level.stays_in_step(owner) or only_keeps_books(callback):
        return None
    if not arguments or not asyncio.isfuture(ended := arguments[0]) or not ended.done():
        return _WOKEN if isinstance(owner, asyncio.Task) and _is_new(owner.get_coro()) else _BUSY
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
        return queues[0] if len(queues) == 1 else None
    is_plain = type(loop).call_soon is asyncio.BaseEventLoop.call_soon
    return vars(loop)["_ready"] if is_plain else None


def _parts_of(handle: Any) -> tuple[Optional[contextvars.Context], Any, Optional[tuple[Any, ...]]]:
    """Returns its context, its callback and the arguments. In uvloop, only the garbage collector shows them."""
    if hasattr(handle, "_callback"):
        return handle._context, handle._callback, handle._args
    parts = {type(one): one for one in gc.get_referents(handle) if not isinstance(one, type)}
    return parts.get(contextvars.Context), next(filter(callable, parts.values()), None), parts.get(tuple)
