"""The second argument of a servicer's methods, as in ``grpc`` and ``grpc.aio``. It collects the call's answer."""

from __future__ import annotations

import contextlib
import inspect
import threading
import time
from collections.abc import Awaitable, Sequence
from typing import Any, Callable, NoReturn

import grpc
import grpc.aio

from .._quark import Request
from .._runtime import logging
from .._runtime.errors import CallCancelledError, HandlerCode, HandlerFailedError, PayloadTooLargeError
from . import _wire

#: The seconds after which waiting code learns that its caller has left. A wake-up for each call would slow all down.
POLL = 0.05


class Method:
    """A method of a servicer, as its generated code or an interceptor has described it."""

    def __init__(self, handler: Any) -> None:
        self.handler = handler
        self.streams = bool(handler.response_streaming)
        #: None if the client streams.
        self.function = (
            None if handler.request_streaming else handler.unary_stream if self.streams else handler.unary_unary
        )
        self.is_async = inspect.iscoroutinefunction(self.function) or inspect.isasyncgenfunction(self.function)
        self.deserialize, self.serialize = handler.request_deserializer, handler.response_serializer


class Context:
    """What both kinds of contexts have. The defaults are attributes of the class, so that a plain call sets none."""

    _method: Method
    _code: grpc.StatusCode | None = None
    _details: str | None = None
    _is_aborted = False
    _has_sent_initial = False
    #: The metadata that waits for the reply.
    _initial: _wire.Pairs | None = None
    _trailing: _wire.Pairs | None = None
    #: That of a whole stream.
    _deadline: float | None = None

    def __init__(self, request: Request) -> None:
        self.request = request

    def begin(self, method: Method | None) -> tuple[Any, Any]:
        """Returns the servicer's function and the request's message, or aborts."""
        if method is None:
            self._abort(grpc.StatusCode.UNIMPLEMENTED, "Method not found!")
        if method.function is None:
            self._abort(grpc.StatusCode.UNIMPLEMENTED, "Quark has no streams from the client")
        self._method = method
        if method.streams:
            if timeout := self.request.metadata.get(_wire.TIMEOUT):
                self._deadline = time.monotonic() + int(timeout.removesuffix("m")) / 1000
            else:
                self._send_frame(None, None)  # Quark's default timeout must not limit the wait for the first message.
        try:
            return method.function, method.deserialize(
                self.request.payload
            ) if method.deserialize else self.request.payload
        except Exception:
            self._abort(grpc.StatusCode.INTERNAL, "Exception deserializing request!")

    def check_caller(self) -> None:
        """Aborts if the call has ended."""
        if self._is_aborted or self.cancelled():
            self._abort(*self.abandonment())

    def abandonment(self) -> tuple[grpc.StatusCode, str]:
        """Returns the status of a call whose caller has left. It may overtake the caller's own timer."""
        return _wire.EXPIRED if self.time_remaining() == 0 else (grpc.StatusCode.CANCELLED, "CANCELLED")

    def _bytes_of(self, message: Any) -> bytes:
        try:
            payload: bytes = self._method.serialize(message) if self._method.serialize else message
        except Exception as error:
            self._log(error)
            self._abort(grpc.StatusCode.INTERNAL, "Failed to serialize response!")
        return payload

    def send(self, message: Any) -> Awaitable[None]:
        """Sends a message of a stream. Without a running loop, it waits by itself."""
        self._has_sent_initial = True
        self.check_caller()
        try:
            return self.request.send_part(self._bytes_of(message))
        except PayloadTooLargeError as error:
            self._abort(grpc.StatusCode.RESOURCE_EXHAUSTED, str(error))

    def _send_frame(self, initial: _wire.Pairs | None, trailing: _wire.Pairs | None) -> None:
        if self.request.encoding == _wire.ENCODING:
            self.request._push_part(_wire.frame(initial, trailing))

    def _frame(self) -> bytes:
        return _wire.frame(self._initial, self._trailing) if self.request.encoding == _wire.ENCODING else b""

    def reply(self, message: Any) -> bytes:
        """Returns the payload of the reply, or aborts if the servicer has set a code."""
        if self._code is not None and self._code is not grpc.StatusCode.OK:
            self._abort(self._code, self._details or "")
        if self._method.streams:
            self.check_caller()  # A stream that its deadline has cut short must not end well.
            if self._trailing:
                self._send_frame(None, self._trailing)
            return b""
        payload = self._bytes_of(message)
        return self._frame() + payload if self._initial or self._trailing else payload

    def failure(self, error: Exception) -> HandlerFailedError:
        """Returns the error for the caller of a method that has raised."""
        code, details = self._code, self._details or ""
        if isinstance(error, CallCancelledError) and not self.is_active():
            code, details = self.abandonment()
        elif not self._is_aborted:
            self._log(error)
            details = self._describe(error)
        failure = HandlerFailedError(details, handler_code=HandlerCode((code and code.value[0]) or HandlerCode.UNKNOWN))
        if self._initial or self._trailing:
            vars(failure)["_quark_data"] = self._frame()
        return failure

    def _describe(self, error: Exception) -> str:
        doing = "iterating responses" if self._method.streams else "calling application"
        return f"Exception {doing}: {error}" if self._details is None else self._details

    def _log(self, error: Exception) -> None:
        logging.log_failure("quark.handler", self.request.actor_type, error, "%r failed", self.request)

    def _abort(self, code: grpc.StatusCode, details: str | bytes) -> NoReturn:
        self.set_code(code)
        self.set_details(details)
        if code is grpc.StatusCode.OK:
            self._code, self._details = grpc.StatusCode.UNKNOWN, ""
        self._is_aborted = True
        raise grpc.aio.AbortError(self._details)

    def _send_initial(self, metadata: Any) -> None:
        if self._has_sent_initial:
            raise ValueError("Initial metadata no longer allowed!")
        pairs, self._has_sent_initial = _wire.checked(metadata), True
        if self._method.streams:
            self._send_frame(pairs, None)
        else:
            self._initial = pairs

    def invocation_metadata(self) -> tuple[_wire.Metadatum, ...]:
        return _wire.decode_metadata(pair for pair in self.request.metadata_pairs() if pair[0] != _wire.TIMEOUT)

    def set_trailing_metadata(self, trailing_metadata: Any) -> None:
        self._trailing = _wire.checked(trailing_metadata or ())

    def trailing_metadata(self) -> tuple[_wire.Metadatum, ...]:
        return _wire.decode_metadata(self._trailing or ())

    def set_code(self, code: grpc.StatusCode) -> None:
        if not isinstance(code, grpc.StatusCode):
            raise TypeError(f"code={code!r}: must be a grpc.StatusCode")
        if not self._is_aborted:
            self._code = code

    def code(self) -> grpc.StatusCode | None:
        return self._code

    def set_details(self, details: str | bytes) -> None:
        if not self._is_aborted:
            self._details = details.decode(errors="replace") if isinstance(details, bytes) else str(details)

    def details(self) -> str | None:
        return self._details

    def time_remaining(self) -> float | None:
        return self.request.time_left if self._deadline is None else max(self._deadline - time.monotonic(), 0.0)

    def cancelled(self) -> bool:
        return self.request.is_abandoned or (self._deadline is not None and self._deadline <= time.monotonic())

    def is_active(self) -> bool:
        return not self.request.is_answered and not self.cancelled()

    def peer(self) -> str:
        return f"quark:{self.request.caller}"

    def auth_context(self) -> NoReturn:
        raise NotImplementedError(
            "Quark gives a servicer no certificate of its caller; peer() has the id of its silo or client"
        )

    peer_identities = peer_identity_key = auth_context

    def set_compression(self, compression: grpc.Compression) -> None:
        if compression != grpc.Compression.NoCompression:
            raise NotImplementedError(f"compression={compression!r}: Quark does not compress messages")

    def disable_next_message_compression(self) -> None:
        """No message is compressed."""


class BlockingContext(Context):
    """The context of a ``def`` method."""

    def abort(self, code: grpc.StatusCode, details: str) -> NoReturn:
        self._abort(code, details)

    def abort_with_status(self, status: Any) -> NoReturn:
        self.set_trailing_metadata(status.trailing_metadata)
        self._abort(status.code, status.details)

    def send_initial_metadata(self, initial_metadata: Any) -> None:
        self._send_initial(initial_metadata)

    def cancel(self) -> None:
        with contextlib.suppress(grpc.aio.AbortError):
            self._abort(grpc.StatusCode.CANCELLED, "CANCELLED")

    def add_callback(self, callback: Callable[[], None]) -> bool:
        def watch() -> None:
            while self.is_active():
                time.sleep(POLL)
            callback()

        is_active = self.is_active()
        if is_active:
            threading.Thread(target=watch, name="quark-grpc-callback", daemon=True).start()
        return is_active


class AsyncContext(Context):
    """The context of an ``async def`` method."""

    callbacks: Sequence[Callable[[AsyncContext], None]] = ()
    _is_done = False

    def _describe(self, error: Exception) -> str:
        return f"Unexpected {type(error)}: {error}"

    async def abort(self, code: grpc.StatusCode, details: str = "", trailing_metadata: Any = ()) -> NoReturn:
        if trailing_metadata:
            self.set_trailing_metadata(trailing_metadata)
        self._abort(code, details or self._details or "")

    async def abort_with_status(self, status: Any) -> NoReturn:
        await self.abort(status.code, status.details, status.trailing_metadata)

    async def send_initial_metadata(self, initial_metadata: Any) -> None:
        self._send_initial(initial_metadata)

    async def write(self, message: Any) -> None:
        await self.send(message)

    def add_done_callback(self, callback: Callable[[AsyncContext], None]) -> None:
        self.callbacks = [*self.callbacks, callback]

    def done(self) -> bool:
        return self._is_done or self._is_aborted or self.request.is_answered

    def give_up(self) -> None:
        """Answers a caller that has left."""
        code, details = self.abandonment()
        self.request._fail(details, code.value[0])

    def run_callbacks(self) -> None:
        self._is_done = True
        for callback in self.callbacks:
            try:
                callback(self)
            except Exception as error:
                self._log(error)


grpc.ServicerContext.register(BlockingContext)
grpc.aio.ServicerContext.register(AsyncContext)
