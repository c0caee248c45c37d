"""The server to which generated code adds servicers. It makes a handler of each service."""

from __future__ import annotations

import asyncio
import contextvars
import functools
import inspect
from collections.abc import Iterable, Mapping
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import Any, Callable, NamedTuple

import grpc
import grpc.aio

from .._host.handlers import on_pool
from .._quark import Request
from ._contexts import POLL, AsyncContext, BlockingContext, Context, Method


class Server:
    """Stands in for a server of ``grpcio``. Add servicers to it, and then give :attr:`handlers` to a silo.

    ``async def`` methods run on the silo's event loop, and are cancelled when their caller leaves. A service that has
    one needs a :class:`quark.Silo`. A method with a stream from the client answers ``UNIMPLEMENTED``.

    Args:
        thread_pool: Runs the ``def`` methods. By default, a new ``ThreadPoolExecutor``.
        interceptors: Those of ``grpc``, or those of ``grpc.aio``, which ``async def`` methods need.
    """

    def __init__(self, thread_pool: Executor | None = None, *, interceptors: Iterable[Any] | None = None) -> None:
        if thread_pool is not None and not isinstance(thread_pool, ThreadPoolExecutor):
            raise TypeError(f"thread_pool={thread_pool!r}: must be a ThreadPoolExecutor")
        self._pool = thread_pool or ThreadPoolExecutor(thread_name_prefix="quark-grpc")
        self._interceptors = tuple(interceptors or ())
        functions = [getattr(interceptor, "intercept_service", None) for interceptor in self._interceptors]
        if None in functions or len({inspect.iscoroutinefunction(function) for function in functions}) > 1:
            raise TypeError(
                f"interceptors={interceptors!r}: must all be a ServerInterceptor of grpc, or all of grpc.aio"
            )
        self._intercepts_async = any(inspect.iscoroutinefunction(function) for function in functions)
        self._services: dict[str, dict[str, Any]] = {}
        self._generic: dict[str, Any] = {}
        self._is_sealed = False

    def add_generic_rpc_handlers(self, generic_rpc_handlers: Iterable[Any]) -> None:
        """Adds services. Generated code calls it."""
        for handler in generic_rpc_handlers:
            if not isinstance(handler, grpc.ServiceRpcHandler):
                raise NotImplementedError(
                    f"{handler!r}: Quark routes by service, so it must be a grpc.ServiceRpcHandler"
                )
            self._check_new(handler.service_name(), self._generic)
            self._generic[handler.service_name()] = handler

    def add_registered_method_handlers(self, service_name: str, method_handlers: Mapping[str, Any]) -> None:
        """Adds a service. Generated code calls it."""
        self._check_new(service_name, self._services)
        self._services[service_name] = dict(method_handlers)

    def _check_new(self, service: str, known: Mapping[str, Any]) -> None:
        if self._is_sealed:
            raise RuntimeError(f"{service} comes too late: add all servicers before you read `handlers`")
        if service in known:
            raise ValueError(f"{service} has a servicer already")

    @property
    def handlers(self) -> dict[str, Callable[[Request], Any]]:
        """A handler for the full name of each service, as in ``quark.Silo(handlers=server.handlers)``."""
        self._is_sealed = True
        services = {
            name: _described_methods(handler) for name, handler in self._generic.items() if name not in self._services
        }
        return {name: self._handler(name, methods) for name, methods in {**services, **self._services}.items()}

    def _handler(self, name: str, handlers: Mapping[str, Any]) -> Callable[[Request], Any]:
        methods = {method: Method(handler) for method, handler in handlers.items()}
        service = _Service(methods, self._interceptors, self._pool)
        if not self._intercepts_async and not any(method.is_async for method in methods.values()):
            return on_pool(self._pool, service.handle_blocking)
        if self._interceptors and not self._intercepts_async:
            raise TypeError(f"{name} has `async def` methods, so each interceptor must be a grpc.aio.ServerInterceptor")
        return service.handle


class _CallDetails(NamedTuple):
    method: str
    invocation_metadata: Any


grpc.HandlerCallDetails.register(_CallDetails)


def _described_methods(handler: Any) -> dict[str, Any]:
    """Returns the methods of a service whose generated code is too old to list them."""
    from google.protobuf import descriptor_pool  # Generated code has imported it, and other programs may lack it.

    service = handler.service_name()
    try:
        names = descriptor_pool.Default().FindServiceByName(service).methods_by_name
    except KeyError:
        raise NotImplementedError(
            f"no .proto describes {service}: add it with add_registered_method_handlers"
        ) from None
    return {name: found for name in names if (found := handler.service(_CallDetails(f"/{service}/{name}", ())))}


class _Service:
    def __init__(self, methods: dict[str, Method], interceptors: tuple[Any, ...], pool: Executor) -> None:
        self._methods, self._interceptors, self._pool = methods, interceptors, pool
        self._running: dict[asyncio.Task[Any] | None, AsyncContext] = {}
        #: The loop on which a look at the running methods is due.
        self._watching: asyncio.AbstractEventLoop | None = None

    def _intercept(self, request: Request, find: Callable[[Any], Any]) -> Any:
        for interceptor in reversed(self._interceptors):
            find = functools.partial(interceptor.intercept_service, find)
        return find(
            _CallDetails(f"/{request.actor_type}/{request.method_name}", Context(request).invocation_metadata())
        )

    def _find(self, details: Any) -> Any:
        method = self._methods.get(details.method.rpartition("/")[2])
        return method and method.handler

    async def _find_async(self, details: Any) -> Any:
        return self._find(details)

    def handle_blocking(self, request: Request) -> bytes:
        if not self._interceptors:
            return _run_blocking(self._methods.get(request.method_name), request)
        handler = self._intercept(request, self._find)
        return _run_blocking(handler and Method(handler), request)

    async def handle(self, request: Request) -> bytes:
        method = self._methods.get(request.method_name)
        if self._interceptors:
            handler = await self._intercept(request, self._find_async)
            method = handler and Method(handler)
        loop = asyncio.get_running_loop()
        if method is not None and not method.is_async:
            return await loop.run_in_executor(
                self._pool, contextvars.copy_context().run, _run_blocking, method, request
            )
        task = asyncio.current_task(loop)
        context = self._running[task] = AsyncContext(request)
        if self._watching is not loop:
            self._watch(loop)
        try:
            function, message = context.begin(method)
            answer = function(message, context)
            if not inspect.isasyncgen(answer):
                return context.reply(await answer)
            try:
                async for message in answer:
                    await context.send(message)
            finally:
                await answer.aclose()
            return context.reply(None)
        except Exception as error:
            raise context.failure(error) from error
        finally:
            self._running.pop(task, None)
            if context.callbacks:
                context.run_callbacks()

    def _watch(self, loop: asyncio.AbstractEventLoop) -> None:
        self._watching = loop
        loop.call_later(POLL, self._cancel_abandoned, loop, context=contextvars.Context())

    def _cancel_abandoned(self, loop: asyncio.AbstractEventLoop) -> None:
        self._watching = None
        for task, context in list(self._running.items()):
            if task is not None and context.cancelled():
                del self._running[task]
                context.give_up()
                task.cancel()
        if self._running:
            self._watch(loop)


def _run_blocking(method: Method | None, request: Request) -> bytes:
    context = BlockingContext(request)
    try:
        context.check_caller()  # The request may have waited long for a thread.
        function, message = context.begin(method)
        answer = function(message, context)
        if method is not None and method.streams:
            try:
                for message in answer:
                    context.send(message)
            finally:
                if inspect.isgenerator(answer):
                    answer.close()
        return context.reply(answer)
    except Exception as error:
        raise context.failure(error) from error
