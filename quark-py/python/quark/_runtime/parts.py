"""Streamed replies: iterators for callers, and senders for generator handlers."""

import inspect
from typing import Any, AsyncIterator, Awaitable, Callable, Generic, Iterator, List, Optional, TypeVar

from .._quark import Parts, Request
from .errors import CallCancelledError
from .process import Done, has_running_loop

T = TypeVar("T")


class AsyncParts(Generic[T]):
    """The parts of an answer, for ``async for``. Each loop makes a new call.

    Only the loop refers to its iterator, so leaving the loop frees it and notifies the handler at once.
    """

    def __init__(self, call: Callable[[], Parts], decode: Callable[[bytes], T]) -> None:
        self._call, self._decode = call, decode
        self._own: Optional[AsyncIterator[T]] = None

    def __aiter__(self) -> "AsyncIterator[T]":
        own, self._own = self._own, None
        return own or _AsyncIterator(self._call(), self._decode)

    def __anext__(self) -> Awaitable[T]:
        """Returns the next part of one call, which the first use makes. A loop goes on with that call."""
        if self._own is None:
            self._own = self.__aiter__()
        return self._own.__anext__()

    def __await__(self) -> Any:
        raise TypeError("the answer comes in parts: use `async for part in …` instead of `await`")


class _AsyncIterator(AsyncIterator[T]):
    def __init__(self, parts: Parts, decode: Callable[[bytes], T]) -> None:
        #: None after the end and after an error, whose traceback may keep this object alive.
        self._parts: Optional[Parts] = parts
        self._decode = decode
        self._was_cancelled = False
        #: Buffered parts, in reverse order.
        self._ready: List[bytes] = []

    async def __anext__(self) -> T:
        if not self._ready:
            import asyncio

            from .event_loop import bridge, wait_for

            if self._was_cancelled:
                raise CallCancelledError("the wait for a part was cancelled, which ended the answer")
            if self._parts is None:
                raise StopAsyncIteration
            try:
                self._ready = await wait_for(self._parts.next(bridge()))
            except asyncio.CancelledError:
                self._was_cancelled = True
                raise
            finally:
                if not self._ready:
                    self._parts = None
            if not self._ready:
                raise StopAsyncIteration
            self._ready.reverse()
        return self._decode(self._ready.pop())


class BlockingParts(Generic[T]):
    """The parts of an answer, for ``for``. Each loop makes a new call; see :class:`AsyncParts`."""

    def __init__(self, call: Callable[[], Parts], decode: Callable[[bytes], T]) -> None:
        self._call, self._decode = call, decode
        self._own: Optional[Iterator[T]] = None

    def __iter__(self) -> Iterator[T]:
        own, self._own = self._own, None
        return own or _BlockingIterator(self._call(), self._decode)

    def __next__(self) -> T:
        if self._own is None:
            self._own = iter(self)
        return next(self._own)


class _BlockingIterator(Iterator[T]):
    def __init__(self, parts: Parts, decode: Callable[[bytes], T]) -> None:
        self._parts: Optional[Parts] = parts
        self._decode = decode
        self._ready: List[bytes] = []

    def __next__(self) -> T:
        if not self._ready:
            if self._parts is None:
                raise StopIteration
            try:
                self._ready = self._parts.next(None)
            finally:
                if not self._ready:
                    self._parts = None
            if not self._ready:
                raise StopIteration
            self._ready.reverse()
        return self._decode(self._ready.pop())


def send_part(request: Request, part: Any) -> Awaitable[None]:
    """Sends a part, and waits if the caller falls behind."""
    if request._push_part(part):
        return Done()
    if has_running_loop():
        return _room(request)
    request._room(None)
    return Done()


async def _room(request: Request) -> None:
    from .event_loop import bridge, wait_for

    await wait_for(request._room(bridge()))


def _at_once(then: Callable[[], object]) -> None:
    then()


async def send_all(
    request: Request,
    parts: Any,
    encode: Callable[[Any], Any],
    outside_turn: Callable[[Callable[[], object]], None] = _at_once,
) -> None:
    """Sends what an asynchronous generator yields. If the caller stops reading, the generator is closed at its `yield`
    or cancelled at its `await`. `outside_turn` defers the cancellation until the generator holds no turn.
    """
    import asyncio

    from .event_loop import bridge

    task: Any = asyncio.current_task()
    is_running = has_reader = True

    def cancel() -> None:
        if is_running:
            task.cancel()

    def reader_left(left: "asyncio.Future[None]") -> None:
        nonlocal has_reader
        if not left.cancelled():
            has_reader = False
            outside_turn(cancel)

    left, watch = request._closed(bridge())
    left.add_done_callback(reader_left)
    try:
        async for part in parts:
            try:
                if not request._push_part(encode(part)):
                    await _room(request)
            except CallCancelledError:
                return
    except asyncio.CancelledError:
        if has_reader:
            raise
    finally:
        is_running = False
        watch.cancel()
        left.cancel()
        await parts.aclose()


def send_all_blocking(request: Request, parts: Any, encode: Callable[[Any], Any]) -> None:
    """Sends what a generator yields; see :func:`send_all`."""
    try:
        for part in parts:
            try:
                if not request._push_part(encode(part)):
                    request._room(None)
            except CallCancelledError:
                return
    finally:
        parts.close()


def sending_parts(handler: Callable[[Request], Any]) -> Callable[[Request], Any]:
    """Wraps a generator function in a handler that sends what it yields. Returns other handlers unchanged."""
    functions = (handler, getattr(handler, "__call__", None))

    async def send(request: Request) -> None:
        await send_all(request, handler(request), _same)

    def send_blocking(request: Request) -> None:
        send_all_blocking(request, handler(request), _same)

    if any(inspect.isasyncgenfunction(function) for function in functions):
        return send
    return send_blocking if any(inspect.isgeneratorfunction(function) for function in functions) else handler


def _same(part: Any) -> Any:
    return part
