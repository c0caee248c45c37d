"""Makes `asyncio.as_completed` and `asyncio.wait` keep the order of their arguments within a job.

Both put them into a `set`, whose order differs in each run. A replay would then pair other results with the stored
steps, so that one item is handled twice and another never. Code outside of jobs gets the original functions.
"""

import asyncio
import inspect
import string
import sys
import threading
import types
import weakref
from collections.abc import Awaitable, Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Optional

from . import fallback

if TYPE_CHECKING:
    from .._workflows.plain_races import PlainRaces

_installing = threading.Lock()


def install(in_job: Callable[[], bool], observer: "PlainRaces") -> None:
    """Changes the functions in place, because programs and libraries have already imported them by name."""

    # These run with the globals of asyncio, and can have no closure.
    def as_completed(fs: Any, *, _choose: Any, **options: Any) -> Any:
        return _choose(fs, options)

    async def wait(fs: Any, *, _choose: Any, **options: Any) -> Any:
        return await _choose(fs, options)

    def divert(entry: Any, ordered: Callable[..., Any]) -> None:
        function = inspect.unwrap(getattr(asyncio.tasks, entry.__name__))
        # A library may have put its own function there.
        is_own = getattr(function, "__globals__", None) is vars(asyncio.tasks)
        if not (is_own and function.__kwdefaults__ and not function.__closure__):
            fallback.warn(f"asyncio.{entry.__name__}", "a replay may get its tasks in another order")
            return
        if "_choose" in function.__kwdefaults__:  # Another thread was first.
            return
        original = types.FunctionType(function.__code__, function.__globals__)
        original.__kwdefaults__ = function.__kwdefaults__

        def choose(fs: Any, options: dict[str, Any]) -> Any:
            # The original also has the errors for wrong arguments.
            if in_job() and asyncio._get_running_loop() and isinstance(fs, Iterable) and not inspect.isawaitable(fs):
                return ordered(original, fs, options, observer)
            return original(fs, **options)

        function.__signature__ = inspect.signature(original)
        function.__kwdefaults__ = {**function.__kwdefaults__, "_choose": choose}
        function.__code__ = entry.__code__

    with _installing:
        divert(as_completed, _as_completed)
        divert(wait, _wait)


def _in_order(awaitables: Iterable[Any]) -> list[Any]:
    """Returns each once. The tasks of a plain `set` go by their names, which asyncio numbers as it creates them."""
    if type(awaitables) not in (set, frozenset):
        return list(dict.fromkeys(awaitables))
    return sorted(awaitables, key=_place)


def _place(one: Any) -> tuple[str, int, str]:
    name = one.get_name() if isinstance(one, asyncio.Task) else ""
    return name.rstrip(string.digits), len(name), name


def _has_ties(awaitables: Any) -> bool:
    return type(awaitables) in (set, frozenset) and len(set(map(_place, awaitables))) < len(awaitables)


def _as_completed(
    original: Callable[..., Any], awaitables: Iterable[Any], options: dict[str, Any], observer: "PlainRaces"
) -> Iterator[Any]:
    def lazily() -> Iterator[Any]:
        yield from Completions(awaitables, options.get("timeout"))

    if _has_ties(awaitables):
        observer.has_no_order()
    is_lazy = inspect.isgenerator(original((), **options))
    return lazily() if is_lazy else Completions(awaitables, options.get("timeout"))


async def _wait(
    original: Callable[..., Any], awaitables: Iterable[Any], options: dict[str, Any], observer: "PlainRaces"
) -> tuple[Any, Any]:
    futures = _in_order(awaitables)
    if sys.version_info < (3, 11):  # Later versions refuse coroutines.
        futures = [asyncio.ensure_future(one) for one in futures]
    done, pending = await original(futures, **options)
    if len(done) > 1 and _has_ties(awaitables):
        observer.has_no_order()
    observer.wait_ends(done, pending, options)
    return _OrderedSet(filter(done.__contains__, futures)), _OrderedSet(filter(pending.__contains__, futures))


class Completions:
    """Yields futures as they end, beginning with those that already have."""

    def __init__(self, awaitables: Iterable[Any], timeout: Optional[float]) -> None:
        futures = [asyncio.ensure_future(one) for one in _in_order(awaitables)]
        self._pending = set(futures)
        self._left = len(futures)
        #: None stands for one that has not ended in time.
        self._done: asyncio.Queue[Optional[asyncio.Future[Any]]] = asyncio.Queue()
        self._timer: Optional[asyncio.TimerHandle] = None
        for future in futures:
            future.add_done_callback(self._ended)
        if futures and timeout is not None:
            self._timer = asyncio.get_running_loop().call_later(timeout, self._time_out)

    @property
    def pending(self) -> "Iterable[asyncio.Future[Any]]":
        return self._pending

    def __iter__(self) -> "Completions":
        return self

    def __aiter__(self) -> "Completions":
        return self

    def __next__(self) -> Awaitable[Any]:
        self._count(StopIteration)
        return self._next_result()

    async def __anext__(self) -> "asyncio.Future[Any]":
        self._count(StopAsyncIteration)
        return await self.next_done()

    async def next_done(self) -> "asyncio.Future[Any]":
        if (future := await self._done.get()) is None:
            raise asyncio.TimeoutError
        return future

    async def _next_result(self) -> Any:
        return (await self.next_done()).result()

    def _count(self, end: type[Exception]) -> None:
        if not self._left:
            raise end
        self._left -= 1

    def _ended(self, future: "asyncio.Future[Any]") -> None:
        if future in self._pending:
            self._pending.remove(future)
            self._done.put_nowait(future)
        if self._timer is not None and not self._pending:
            self._timer.cancel()

    def _time_out(self) -> None:
        while self._pending:
            self._pending.pop().remove_done_callback(self._ended)
            self._done.put_nowait(None)


class _OrderedSet(set[Any]):
    """Yields and pops its first members in their order, and then those that were added."""

    def __init__(self, members: Iterable[Any] = ()) -> None:
        members = list(members)
        super().__init__(members)
        self._order = [weakref.ref(one) for one in members]
        #: Those before this index have been removed.
        self._start = 0

    def __iter__(self) -> Iterator[Any]:
        while self._start < len(self._order) and self._order[self._start]() not in self:
            self._start += 1
        places = range(self._start, len(self._order))
        yield from (one for place in places if (one := self._order[place]()) in self)
        yield from _in_order(self.difference(self._order[place]() for place in places))

    def pop(self) -> Any:
        for first in self:
            self.remove(first)
            return first
        return super().pop()
