"""What the methods of a stub return: calls and streams with the interfaces of ``grpc`` and ``grpc.aio``."""

from __future__ import annotations

import asyncio
import collections
import threading
import time
from collections.abc import Generator
from typing import Any, Callable, NoReturn

import grpc
import grpc.aio

from .._runtime.errors import QuarkError, QuarkTimeoutError
from .._runtime.event_loop import bridge, wait_for
from ._wire import FRAME, Metadatum, Outcome

_CANCELLED = (grpc.StatusCode.CANCELLED, "Locally cancelled by application!")
_UNREADABLE = (grpc.StatusCode.INTERNAL, "Exception deserializing response!")


def _time_left(deadline: float | None) -> float | None:
    return None if deadline is None else max(deadline - time.monotonic(), 0.0)


class Reader:
    """The state of a stream at its caller. Dropping it tells the server that the caller has left."""

    def __init__(self, deserialize: Callable[[bytes], Any], deadline: float | None) -> None:
        self.outcome, self.deadline, self._deserialize = Outcome(), deadline, deserialize
        self.has_message = False
        #: None once the stream has ended.
        self.parts: Any = None
        self.ready: collections.deque[bytes] = collections.deque()

    def begin(self, parts: Any) -> None:
        self.parts = parts

    def next_parts(self, of_loop: Any) -> Any:
        """Waits for parts, or begins to on a loop."""
        left = _time_left(self.deadline)
        if left == 0:
            raise QuarkTimeoutError
        parts = self.parts
        return None if parts is None else parts.next(of_loop, left)

    def receive(self, parts: list[bytes] | None) -> None:
        if not parts:
            self.end(grpc.StatusCode.OK)
        elif self.outcome.code is None:
            for part in parts:
                if part.startswith(FRAME):
                    self.outcome.unframe(part)
                else:
                    self.has_message = True
                    self.ready.append(part)

    def fail(self, error: QuarkError) -> None:
        self.outcome.fail(error)
        self.parts = None

    def end(self, code: grpc.StatusCode, details: str = "") -> None:
        self.outcome.end(code, details)
        parts, self.parts = self.parts, None
        if parts is not None:
            parts.interrupt()

    def has_begun(self) -> bool:
        """Returns whether the initial metadata is known."""
        return self.has_message or self.outcome.initial is not None

    def cancel(self) -> bool:
        if self.outcome.code is not None:
            return False
        self.end(*_CANCELLED)
        self.ready.clear()
        return True

    def take(self) -> Any:
        """Returns the next message; ``EOF`` if the outcome says why there is none."""
        try:
            return self._deserialize(self.ready.popleft()) if self.ready else grpc.aio.EOF
        except Exception:
            self.end(*_UNREADABLE)
            self.outcome.overrule(*_UNREADABLE)
            self.ready.clear()
            return grpc.aio.EOF


class BlockingCall(grpc.RpcError):  # type: ignore[misc]
    """A call that has ended. As in ``grpcio``, it is also its own exception."""

    def __init__(self, outcome: Outcome, deadline: float | None) -> None:
        self.outcome, self.deadline = outcome, deadline

    def wait_until(self, holds: Callable[[], bool]) -> None:
        """Waits until something holds, or the call has ended."""

    def receive(self, payload: bytes, deserialize: Callable[[bytes], Any]) -> Any:
        try:
            reply = deserialize(self.outcome.unframe(payload))
        except Exception as error:
            self.outcome.end(*_UNREADABLE)
            raise self from error
        self.outcome.end(grpc.StatusCode.OK)
        return reply

    def ended(self) -> Outcome:
        self.wait_until(lambda: False)
        return self.outcome

    def code(self) -> grpc.StatusCode | None:
        return self.ended().code

    def details(self) -> str:
        return self.ended().details

    def initial_metadata(self) -> tuple[Metadatum, ...]:
        return self.outcome.initial or ()

    def trailing_metadata(self) -> tuple[Metadatum, ...]:
        return self.ended().trailing

    def time_remaining(self) -> float | None:
        return _time_left(self.deadline)

    def is_active(self) -> bool:
        return self.outcome.code is None

    def done(self) -> bool:
        return self.outcome.code is not None

    def cancel(self) -> bool:
        return False

    def cancelled(self) -> bool:
        return (self.outcome.code, self.outcome.details) == _CANCELLED

    def add_callback(self, _callback: Callable[[], None]) -> bool:
        if self.is_active():
            raise NotImplementedError("add_callback: Quark learns of the end of a stream only when it is read")
        return False

    def result(self) -> NoReturn:
        """Raises the error. ``grpc.intercept_channel`` asks a failed call for that."""
        raise self

    def __str__(self) -> str:
        return "the call runs" if self.outcome.code is None else f"{self.outcome.code.name}: {self.outcome.details}"


grpc.Call.register(BlockingCall)


class BlockingStream(BlockingCall):
    """The messages of a server, for ``for``."""

    def __init__(self, reader: Reader) -> None:
        super().__init__(reader.outcome, reader.deadline)
        self.reader, self.lock = reader, threading.Lock()

    def wait_until(self, holds: Callable[[], bool]) -> None:
        while self.is_active() and not holds():
            with self.lock:
                try:
                    if self.is_active() and not holds():
                        self.reader.receive(self.reader.next_parts(None))
                except QuarkError as error:
                    self.reader.fail(error)

    def cancel(self) -> bool:
        return self.reader.cancel()

    def initial_metadata(self) -> tuple[Metadatum, ...]:
        self.wait_until(self.reader.has_begun)
        return super().initial_metadata()

    def __iter__(self) -> BlockingStream:
        return self

    def __next__(self) -> Any:
        self.wait_until(lambda: bool(self.reader.ready))
        message = self.reader.take()
        if message is grpc.aio.EOF:
            raise StopIteration if self.outcome.code is grpc.StatusCode.OK else self
        return message


class _AsyncCall:
    __slots__ = ("_deadline",)
    _deadline: float | None

    async def _ended(self) -> Outcome:
        raise NotImplementedError

    async def code(self) -> grpc.StatusCode | None:
        return (await self._ended()).code

    async def details(self) -> str:
        return (await self._ended()).details

    async def initial_metadata(self) -> grpc.aio.Metadata:
        return grpc.aio.Metadata(*(await self._ended()).initial or ())

    async def trailing_metadata(self) -> grpc.aio.Metadata:
        return grpc.aio.Metadata(*(await self._ended()).trailing)

    def time_remaining(self) -> float | None:
        return _time_left(self._deadline)


def _error_of(outcome: Outcome) -> grpc.aio.AioRpcError:
    initial, trailing = grpc.aio.Metadata(*outcome.initial or ()), grpc.aio.Metadata(*outcome.trailing)
    return grpc.aio.AioRpcError(outcome.code or grpc.StatusCode.UNKNOWN, initial, trailing, outcome.details)


class AsyncUnaryCall(_AsyncCall):
    """A call that is under way, for ``await``."""

    __slots__ = ("_deserialize", "_future", "_handle")

    def __init__(
        self, future: asyncio.Future[bytes], handle: Any, deserialize: Callable[[bytes], Any], deadline: float | None
    ) -> None:
        self._future, self._handle, self._deserialize, self._deadline = future, handle, deserialize, deadline

    def __await__(self) -> Generator[Any, None, Any]:
        try:
            payload = yield from self._future
            return self._deserialize(Outcome().unframe(payload) if payload.startswith(FRAME) else payload)
        except asyncio.CancelledError:
            self.cancel()
            raise
        except Exception as error:
            raise _error_of(self._outcome()) from error

    def _outcome(self) -> Outcome:
        outcome = Outcome()
        try:
            self._deserialize(outcome.unframe(self._future.result()))
        except asyncio.CancelledError:
            outcome.end(*_CANCELLED)
        except QuarkError as error:
            outcome.fail(error)
        except Exception:
            outcome.end(*_UNREADABLE)
        outcome.end(grpc.StatusCode.OK)
        return outcome

    async def _ended(self) -> Outcome:
        await asyncio.wait([self._future])
        return self._outcome()

    def cancel(self) -> bool:
        if self._handle is not None:
            self._handle.cancel()
        return self._future.cancel()

    def cancelled(self) -> bool:
        return self._future.cancelled()

    def done(self) -> bool:
        return self._future.done()

    def add_done_callback(self, callback: Callable[[AsyncUnaryCall], None]) -> None:
        self._future.add_done_callback(lambda _future: callback(self))


class AsyncStream(_AsyncCall):
    """The messages of a server, for ``async for`` and ``read``."""

    def __init__(self, reader: Reader) -> None:
        self._reader, self._deadline, self._lock = reader, reader.deadline, asyncio.Lock()

    async def _wait_until(self, holds: Callable[[], bool]) -> Outcome:
        while not self.done() and not holds():
            async with self._lock:
                try:
                    if not self.done() and not holds():
                        self._reader.receive(await wait_for(self._reader.next_parts(bridge())))
                except QuarkError as error:
                    self._reader.fail(error)
                except asyncio.CancelledError:
                    self.cancel()
                    raise
        return self._reader.outcome

    async def _ended(self) -> Outcome:
        return await self._wait_until(lambda: False)

    async def initial_metadata(self) -> grpc.aio.Metadata:
        outcome = await self._wait_until(self._reader.has_begun)
        return grpc.aio.Metadata(*outcome.initial or ())

    async def read(self) -> Any:
        outcome = await self._wait_until(lambda: bool(self._reader.ready))
        message = self._reader.take()
        if message is grpc.aio.EOF and outcome.code is not grpc.StatusCode.OK:
            raise asyncio.CancelledError if self.cancelled() else _error_of(outcome)
        return message

    def __aiter__(self) -> AsyncStream:
        return self

    async def __anext__(self) -> Any:
        message = await self.read()
        if message is grpc.aio.EOF:
            raise StopAsyncIteration
        return message

    def cancel(self) -> bool:
        return self._reader.cancel()

    def cancelled(self) -> bool:
        return (self._reader.outcome.code, self._reader.outcome.details) == _CANCELLED

    def done(self) -> bool:
        return self._reader.outcome.code is not None

    def add_done_callback(self, _callback: Callable[[AsyncStream], None]) -> NoReturn:
        raise NotImplementedError("add_done_callback: Quark learns of the end of a stream only when it is read")


grpc.aio.UnaryUnaryCall.register(AsyncUnaryCall)
grpc.aio.UnaryStreamCall.register(AsyncStream)
