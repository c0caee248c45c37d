"""The channel that a generated stub takes, and the callables that it makes for the stub's methods."""

from __future__ import annotations

import itertools
import math
import random
import time
from typing import Any, Callable, NoReturn

import grpc

from .. import blocking
from .._runtime.errors import QuarkError, QuarkTimeoutError
from .._runtime.event_loop import bridge
from .._silo import asyncio_api
from .._silo.asyncio_api import Client, Silo
from . import _wire
from ._calls import AsyncStream, AsyncUnaryCall, BlockingCall, BlockingStream, Reader


class Channel:
    """Stands in for a channel of ``grpcio``: ``CartsStub(Channel(silo))``.

    With a :class:`quark.Silo` or :class:`quark.Client`, the stub is that of ``grpc.aio``. With one of
    ``quark.blocking``, or with ``silo.blocking``, its methods wait. Streams from the client, ``future``, and the
    options ``credentials``, ``compression`` and ``wait_for_ready`` raise ``NotImplementedError`` when they are used.

    Args:
        silo: The silo or client that makes the calls. The channel neither starts nor stops it.
        id: Takes a request, and returns a ``str`` or an ``int``. Calls with the same id go to the same silo. Without
            it, calls are spread over all silos of the service.
    """

    def __init__(
        self,
        silo: Silo | Client | blocking.Silo | blocking.Client,
        *,
        id: Callable[[Any], str | int] | None = None,
    ) -> None:
        if not isinstance(silo, (Silo, Client, blocking.Silo, blocking.Client)):
            raise TypeError(f"silo={silo!r}: must be a silo or a client of Quark, not {type(silo).__name__}")
        if id is not None and not callable(id):
            raise TypeError(f"id={id!r}: must be a function that takes a request, as in `lambda request: request.cart`")
        numbers = itertools.count(random.getrandbits(32))
        self._silo, self._id = silo, id or (lambda _request: str(next(numbers)))
        self._is_async = isinstance(silo, (Silo, Client))

    def unary_unary(
        self,
        method: str,
        request_serializer: Any = None,
        response_deserializer: Any = None,
        _registered_method: Any = None,
    ) -> Any:
        """Returns the callable of a method with one reply."""
        kind = _AsyncUnary if self._is_async else _BlockingUnary
        return kind(self._silo, self._id, method, request_serializer, response_deserializer)

    def unary_stream(
        self,
        method: str,
        request_serializer: Any = None,
        response_deserializer: Any = None,
        _registered_method: Any = None,
    ) -> Any:
        """Returns the callable of a method whose server streams."""
        return _Streaming(self._silo, self._id, method, request_serializer, response_deserializer)

    def stream_unary(self, method: str, *_others: Any, **_named: Any) -> Any:
        """Returns a callable that refuses. So a stub with such a method still works for its other ones."""
        return _ClientStream(method)

    stream_stream = stream_unary

    def close(self, _grace: float | None = None) -> Any:
        """Does nothing, because the links are those of the silo. With ``grpc.aio``, await it."""
        return self.__aexit__() if self._is_async else None

    def __enter__(self) -> Channel:
        return self

    def __exit__(self, *_error: object) -> None:
        pass

    async def __aenter__(self) -> Channel:
        return self

    async def __aexit__(self, *_error: object) -> None:
        pass


class _ClientStream:
    def __init__(self, path: str) -> None:
        self._path = path

    def __call__(self, *_others: Any, **_named: Any) -> NoReturn:
        raise NotImplementedError(f"{self._path}: Quark has no streams from the client; make a call for each message")

    with_call = future = __call__


class _Method:
    def __init__(self, silo: Any, id_of: Callable[[Any], Any], path: str, serialize: Any, deserialize: Any) -> None:
        self._service, slash, self._name = path.removeprefix("/").partition("/")
        if not slash:
            raise ValueError(f"method={path!r}: must have the form /package.Service/Method")
        self._caller, self._id_of = silo, id_of
        self._serialize, self._deserialize = serialize or _same, deserialize or _same

    def _message(self, request: Any, timeout: float | None, options: dict[str, Any]) -> tuple[Any, ...]:
        """Returns the fields of the envelope. Raises ``QuarkTimeoutError`` if the call has no time at all."""
        if options:
            _refuse(**options)
        if timeout is not None and timeout <= 0:
            raise QuarkTimeoutError
        payload, actor_id = self._serialize(request), self._id_of(request)
        if not isinstance(actor_id, str):
            if type(actor_id) is not int:
                raise TypeError(
                    f"id: the function has returned {actor_id!r} for {self._service}/{self._name}, not a str or an int"
                )
            actor_id = str(actor_id)
        return self._service, actor_id, self._name, payload, None, None, None, _wire.ENCODING


def _same(message: Any) -> Any:
    return message


def _refuse(
    *, credentials: Any = None, wait_for_ready: bool | None = None, compression: grpc.Compression | None = None
) -> None:
    if credentials is not None:
        raise NotImplementedError("credentials=…: Quark has none for single calls; send a token as metadata")
    if wait_for_ready:
        raise NotImplementedError(
            "wait_for_ready=True: Quark waits only for a service that has run; retry on UNAVAILABLE instead"
        )
    if compression not in (None, grpc.Compression.NoCompression):
        raise NotImplementedError(f"compression={compression!r}: Quark does not compress messages")


class _AsyncUnary(_Method):
    def __call__(
        self, request: Any, *, timeout: float | None = None, metadata: Any = None, **options: Any
    ) -> AsyncUnaryCall:
        try:
            pairs = _wire.encode_metadata(metadata) if metadata else None
            future, handle = asyncio_api.begin_call(
                self._caller, self._message(request, timeout, options), timeout, pairs
            )
        except QuarkError as error:
            future, handle = bridge().loop().create_future(), None
            future.set_exception(error)
        return AsyncUnaryCall(
            future, handle, self._deserialize, None if timeout is None else time.monotonic() + timeout
        )


class _BlockingUnary(_Method):
    def __call__(self, request: Any, timeout: float | None = None, metadata: Any = None, **options: Any) -> Any:
        return self.with_call(request, timeout, metadata, **options)[0]

    def with_call(
        self, request: Any, timeout: float | None = None, metadata: Any = None, **options: Any
    ) -> tuple[Any, BlockingCall]:
        outcome = _wire.Outcome()
        call = BlockingCall(outcome, None if timeout is None else time.monotonic() + timeout)
        try:
            pairs = _wire.encode_metadata(metadata) if metadata else None
            payload = self._caller.call(
                *self._message(request, timeout, options)[:4], timeout=timeout, encoding=_wire.ENCODING, metadata=pairs
            )
        except QuarkError as error:
            outcome.fail(error)
            raise call from error
        return call.receive(payload, self._deserialize), call

    def future(self, *_others: Any, **_named: Any) -> NoReturn:
        raise NotImplementedError(
            f"{self._name}.future: use a stub on quark.Silo or quark.Client with asyncio, or a pool of threads"
        )


class _Streaming(_Method):
    def __call__(
        self, request: Any, timeout: float | None = None, metadata: Any = None, **options: Any
    ) -> AsyncStream | BlockingStream:
        reader = Reader(self._deserialize, None if timeout is None else time.monotonic() + timeout)
        try:
            message, pairs = self._message(request, timeout, options), _wire.encode_metadata(metadata or ())
            if timeout is not None:
                pairs.append((_wire.TIMEOUT, f"{math.ceil(timeout * 1000)}m"))
            reader.begin(
                self._caller._begin_parts(*message[:4], timeout=timeout, encoding=_wire.ENCODING, metadata=pairs)
            )
        except QuarkError as error:
            reader.outcome.fail(error)
        return AsyncStream(reader) if isinstance(self._caller, (Silo, Client)) else BlockingStream(reader)
