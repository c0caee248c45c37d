"""Reads from outside of actors: the iterators that follow a log, and that list the states of a type."""

import weakref
from typing import TYPE_CHECKING, Any, Callable, Generic, List, Optional, Tuple, Type, TypeVar

from .. import _quark
from .._runtime.errors import InvalidArgumentError, ProtocolError, QuarkTimeoutError
from .._runtime.process import has_running_loop, is_async
from .._runtime.types import Seconds
from .._values.messages import shortened
from .base import Actor
from .encoding import CODECS, State, checked
from .parameters import untyped

if TYPE_CHECKING:
    import asyncio

    from .._quark import Pages

T = TypeVar("T")
Key = TypeVar("Key")
Self = TypeVar("Self", bound="_Rows[Any, Any]")
#: Converts a row, given its position or id, the encoding, and schema and data.
Decode = Callable[[Any, str, Tuple[int, bytes]], Any]


def count(name: str, value: Any) -> int:
    """Checks a position or a number of items."""
    if not isinstance(value, int) or isinstance(value, bool):
        raise TypeError(f"{name}={shortened(value)}: must be int, not {type(value).__name__}")
    if not 0 <= value < 2**63:
        raise InvalidArgumentError(f"{name}={value}: must be from 0 to 2**63 - 1")
    return value


class _Rows(Generic[Key, T]):
    """An iterator for ``async for`` or, with a blocking silo or client, for ``for``. It reads only while it is asked."""

    def __init__(self, pages: "Pages", decode: Decode, is_async: bool, limit: Optional[float] = None) -> None:
        #: None after the end.
        self._pages: "Optional[Pages]" = pages
        self._decode, self._is_async, self._encoding = decode, is_async, ""
        #: The seconds for each wait.
        self._limit = limit
        #: The loop in which a blocking iterator with a limit waits.
        self._loop: "Optional[asyncio.AbstractEventLoop]" = None
        #: In reverse order.
        self._ready: List[Tuple[Key, Tuple[int, bytes]]] = []
        #: The read that is under way, and the way to cancel it. It outlasts a cancelled wait, whose page would be lost.
        self._pending: "Optional[Tuple[asyncio.Future[Any], Any]]" = None

    def __aiter__(self: Self) -> Self:
        if not self._is_async:
            raise TypeError("this silo or client blocks: use `for` instead of `async for`")
        return self

    def __iter__(self: Self) -> Self:
        if self._is_async:
            raise TypeError("this silo or client is for asyncio: use `async for` instead of `for`")
        return self

    async def __anext__(self) -> Tuple[Key, T]:
        if not self._ready:
            await self._read()
        return self._pop(StopAsyncIteration)

    def __next__(self) -> Tuple[Key, T]:
        if not self._ready and iter(self)._pages is not None:
            if self._limit is None:
                self._take(self._native().next(None))
            else:
                self._own_loop().run_until_complete(self._read())
        return self._pop(StopIteration)

    async def _read(self) -> None:
        """Waits for rows, for the end, or for the time limit."""
        import asyncio

        from .._runtime.event_loop import bridge

        while not self._ready and self._pages is not None:
            pending = self._pending = self._pending or self._pages.next(bridge())
            if (await asyncio.wait([pending[0]], timeout=self._limit))[1]:
                return
            if self._pending is pending:  # Otherwise another task has taken the page.
                self._pending = None
                self._take(pending[0].result())

    def _own_loop(self) -> "asyncio.AbstractEventLoop":
        import asyncio

        if has_running_loop():
            raise RuntimeError("this follower would block the event loop; use quark.Silo or quark.Client, and `async for`")
        if self._loop is None:
            self._loop = asyncio.new_event_loop()
            weakref.finalize(self, self._loop.close)
        return self._loop

    def __await__(self) -> Any:
        raise TypeError("this is an iterator: use `async for` instead of `await`")

    def _native(self) -> "Pages":
        assert self._pages is not None
        return self._pages

    def _take(self, page: Tuple[str, List[Tuple[Key, Tuple[int, bytes]]]]) -> None:
        self._encoding, self._ready = page[0], page[1][::-1]
        if not self._ready:
            self._pages = None

    def _pop(self, end: Type[Exception]) -> Tuple[Key, T]:
        if not self._ready:
            raise end if self._pages is None else QuarkTimeoutError(f"the log has no new entry within {self._limit:g} s", delivered="yes")
        key, item = self._ready.pop()
        return key, self._decode(key, self._encoding, item)

    def _close(self) -> None:
        pending, self._pending, self._pages, self._ready = self._pending, None, None, []
        if pending is not None:
            pending[1].cancel()
            if not pending[0].done() and not pending[0].get_loop().is_closed():
                pending[0].get_loop().call_soon_threadsafe(pending[0].cancel)
            elif pending[0].done() and not pending[0].cancelled():
                pending[0].exception()  # Nobody is left to see it.

    def __del__(self) -> None:
        self._close()


class Entries(_Rows[int, T]):
    """The entries of a log with their positions, as they are stored: each once and in order, through moves, restarts and crashes.
    Returned by :meth:`Log.follow`. A wait that is cancelled, as by a timeout, loses nothing.

    It ends when the actor is deleted, and raises :class:`quark.LogGapError` if the log does not go on at its position. Its place in
    the log is found when the loop begins, or on entering ``async with`` or ``with``.
    """

    async def __aenter__(self) -> "Entries[T]":
        from .._runtime.event_loop import bridge, wait_for

        if self.__aiter__()._pages is not None and self._pending is None:
            await wait_for(self._native().begin(bridge()))
        return self

    async def __aexit__(self, kind: object, error: object, trace: object) -> None:
        self._close()

    def __enter__(self) -> "Entries[T]":
        if iter(self)._pages is not None:
            self._native().begin(None)
        return self

    def __exit__(self, kind: object, error: object, trace: object) -> None:
        self._close()


class States(_Rows[str, T]):
    """The ids and stored states of a type. Returned by :meth:`Silo.states`."""


def follow(
    caller: Any, actor: Tuple[str, str], log: str, start: Any, last: Any, timeout: Optional[Seconds], limit: Any, decode: Decode
) -> Entries[Any]:
    """Returns a follower. `timeout` is for its beginning, `limit` for each wait."""
    if start is not None and last is not None:
        raise InvalidArgumentError(f"start={shortened(start)}, last={shortened(last)}: give only one of them")
    position = None if start is None else count("start", start)
    seconds = None if limit is None else _quark.waiting_time("timeout", limit)
    if seconds == 0:
        raise InvalidArgumentError(f"timeout={limit!r}: must be above 0")
    pages = caller._native.follow(*actor, log, position, 0 if last is None else count("last", last), timeout)
    return Entries(pages, decode, is_async(caller), seconds)


def states(caller: Any, actor: Any, timeout: Optional[Seconds]) -> States[Any]:
    """Returns the list of a type's states."""
    if isinstance(actor, str):
        return States(caller._native.states(actor, timeout), as_plain, is_async(caller))
    if not isinstance(actor, type) or not issubclass(actor, Actor):
        raise TypeError(f"actor={actor!r}: must be a subclass of quark.Actor or the name of a type")
    kind: Any = actor
    state = State(kind)

    def load(actor_id: str, item: Tuple[int, bytes]) -> Any:
        unstarted = object.__new__(kind)  # `upgrade` is called before `__init__` in a silo, too.
        unstarted.id = actor_id
        return state.value(item, unstarted.upgrade)

    return States(caller._native.states(kind.type_name, timeout), typed(kind.type_name, kind.encoding, load), is_async(caller))


def typed(name: str, expected: str, load: Callable[[Any, Tuple[int, bytes]], Any]) -> Decode:
    """Returns a decoder whose errors name their row. The iterator goes on after them."""

    def decode(key: Any, encoding: str, item: Tuple[int, bytes]) -> Any:
        try:
            if encoding != expected:
                raise TypeError(f"it has the encoding {encoding}, not {expected}")
            return load(key, item)
        except TypeError as error:
            raise ProtocolError(f"{name} at {key!r}: {error}", delivered="yes") from error

    return decode


def as_plain(key: Any, encoding: str, item: Tuple[int, bytes]) -> Any:
    """Decodes a row of an actor whose class is unknown."""
    codec = CODECS.get(encoding)
    return item[1] if codec is None else checked(repr(key), untyped(codec))(item[1])
