"""Silos, clients, membership and transport for asyncio."""

import asyncio
from types import TracebackType
from typing import Any, AsyncIterator, Dict, Iterable, List, Literal, Optional, Tuple, Type, Union, overload

from .. import blocking as _blocking
from .._quark import Envelope, OwnershipWatch
from .._runtime import logging, process, requests, signals
from .._runtime.errors import NotRunningError, QuarkError
from .._runtime.event_loop import bridge, wait_for
from .._runtime.parts import AsyncParts
from .._runtime.requests import current
from .._runtime.types import Call, events_between, MembershipEvent, Metadata, OwnershipChange, Payload, Seconds, SiloInfo
from .._workflows.step_levels import admit_request
from .base import DEFAULT_DRAIN, Base, ClientBase, MembershipBase, Self, SiloBase, TransportBase, lent_as, results_or_raise


class _AsyncMethods(Base):
    """The asynchronous methods of silos and clients."""

    async def start(self) -> None:
        """Starts, and returns when the first view is available. Coroutine handlers run on the current event loop."""
        logging.install()
        self._context.capture()
        self._loop = bridge().loop()  # For the steps of `def` jobs.
        if self._async_work is not None:
            self._async_work.start_on(bridge())
        try:
            await wait_for(self._native.start(bridge()))
        except asyncio.CancelledError:
            if self._native.is_running:  # The cancellation has overtaken the result, so nobody else would stop it.
                await self.stop()
            raise
        self._note_start()

    async def stop(self, drain: Seconds = DEFAULT_DRAIN) -> None:
        """Leaves the cluster: notifies its peers, answers received requests and waits for running handlers.

        ``drain`` is the maximum waiting time in seconds: by default that of the silo. Without one, running tasks and steps finish, and the rest has 10.
        If one-way requests are left undelivered, it stops and then raises :class:`quark.QuarkTimeoutError` with their number.
        Stopping twice has no effect. Inside a handler this
        returns immediately, and the stop happens after the handler has returned. Cancelling the task that waits for
        the stop ends everything immediately.
        """
        drain = self._drain if drain is DEFAULT_DRAIN else drain
        if requests.is_in_handler_of(self._context):
            self._native.stop_soon(drain, drain is not DEFAULT_DRAIN)
        else:
            process.close_dead_bridges()
            process.release(self._lender or self)
            await wait_for(self._native.stop(bridge(), drain, drain is not DEFAULT_DRAIN))
            logging.log_suppressed()

    async def __aenter__(self: Self) -> Self:
        await self.start()  # type: ignore[attr-defined]
        return self

    async def __aexit__(
        self, kind: Optional[Type[BaseException]], error: Optional[BaseException], trace: Optional[TracebackType]
    ) -> None:
        try:
            await self.stop()
        except NotRunningError:
            pass  # A forked child that leaves the block has nothing to stop.

    @overload
    async def call(
        self,
        actor_type: str,
        actor_id: str,
        method: str,
        payload: Payload = b"",
        *,
        timeout: Optional[Seconds] = None,
        correlation_id: Optional[str] = None,
        traceparent: Optional[str] = None,
        tracestate: Optional[str] = None,
        encoding: Optional[str] = None,
        metadata: Optional[Metadata] = None,
        view: Literal[False] = False,
        idempotency_key: Optional[str] = None,
        retry: bool = False,
    ) -> bytes: ...

    @overload
    async def call(
        self,
        actor_type: str,
        actor_id: str,
        method: str,
        payload: Payload = b"",
        *,
        timeout: Optional[Seconds] = None,
        correlation_id: Optional[str] = None,
        traceparent: Optional[str] = None,
        tracestate: Optional[str] = None,
        encoding: Optional[str] = None,
        metadata: Optional[Metadata] = None,
        view: Literal[True],
        idempotency_key: Optional[str] = None,
        retry: bool = False,
    ) -> memoryview: ...

    async def call(
        self,
        actor_type: str,
        actor_id: str,
        method: str,
        payload: Payload = b"",
        *,
        timeout: Optional[Seconds] = None,
        correlation_id: Optional[str] = None,
        traceparent: Optional[str] = None,
        tracestate: Optional[str] = None,
        encoding: Optional[str] = None,
        metadata: Optional[Metadata] = None,
        view: bool = False,
        idempotency_key: Optional[str] = None,
        retry: bool = False,
    ) -> Union[bytes, memoryview]:
        """Calls an actor, wherever it lives, and returns the reply.

        ``timeout`` is in seconds; None means the ``default_timeout`` of the silo or client. Inside a handler, the
        call also inherits the deadline of the request being handled. Cancelling the task cancels the call.

        A read-only ``payload`` of 16 KiB or more is not copied: its memory must not change until the call has
        ended. With ``view``, the reply is a read-only memoryview, which saves copying it to ``bytes``; its memory
        is freed when all views of it are gone or released.

        ``encoding`` names the format of payload and reply for handlers that support several. The handler reads ``metadata``
        as :attr:`quark.Request.metadata`. ``idempotency_key`` and ``retry`` are those of :meth:`actor`.

        Raises a :class:`quark.QuarkError` if the call fails.
        """
        message = (actor_type, actor_id, method, payload, correlation_id, traceparent, tracestate, encoding)
        admit_request()
        future, handle = self._native.call(bridge(), message, timeout, view, current.get(), idempotency_key, retry, metadata)
        try:
            reply: Union[bytes, memoryview] = await future
            return reply
        except asyncio.CancelledError:
            handle.cancel()
            raise

    def call_stream(
        self,
        actor_type: str,
        actor_id: str,
        method: str,
        payload: Payload = b"",
        *,
        timeout: Optional[Seconds] = None,
        correlation_id: Optional[str] = None,
        traceparent: Optional[str] = None,
        tracestate: Optional[str] = None,
        encoding: Optional[str] = None,
        metadata: Optional[Metadata] = None,
    ) -> "AsyncParts[bytes]":
        """Calls an actor that answers in parts: ``async for part in silo.call_stream(…)``.

        The handler sends the parts with :meth:`quark.Request.send_part`, or yields them. They arrive in order, each once, and
        a reply that is not empty follows as the last. A loop that reads slowly makes the handler wait; leaving the loop stops the
        handler. ``timeout`` applies to the first part.
        """
        message = (actor_type, actor_id, method, payload, correlation_id, traceparent, tracestate, encoding)
        return AsyncParts(lambda: self._call_parts(message, timeout, metadata), bytes)

    @overload
    async def call_many(
        self, calls: Iterable[Call], *, timeout: Optional[Seconds] = None, return_exceptions: Literal[False] = False
    ) -> List[bytes]: ...

    @overload
    async def call_many(
        self, calls: Iterable[Call], *, timeout: Optional[Seconds] = None, return_exceptions: Literal[True]
    ) -> List[Union[bytes, QuarkError]]: ...

    async def call_many(
        self, calls: Iterable[Call], *, timeout: Optional[Seconds] = None, return_exceptions: bool = False
    ) -> List[Any]:
        """Makes several calls at once and returns their replies in the same order, after the last one has ended.

        Each call is a tuple ``(actor_type, actor_id, method)`` or ``(actor_type, actor_id, method, payload)``. This
        is much cheaper than a task per call. ``timeout`` applies to each call. Cancelling the task cancels all of
        them.

        Raises the first error in the order of the calls. With ``return_exceptions``, errors are returned in place
        of replies.
        """
        admit_request()
        begun = self._native.call_many(bridge(), calls, timeout, current.get())
        return results_or_raise(await wait_for(begun), return_exceptions)

    async def broadcast(
        self, actor_type: str, method: str, payload: Payload = b"", *, timeout: Optional[Seconds] = None
    ) -> Dict[str, Union[bytes, QuarkError]]:
        """Calls the handler of a type on each active silo that serves it, and returns the reply or the error of each by its id.

        The ``actor_id`` of each request is the id of its silo. Raises :class:`quark.NoSiloError` if no silo serves the type, and
        :class:`quark.InvalidArgumentError` for a type of actors.
        """
        admit_request()
        begun = self._native.broadcast(bridge(), (actor_type, method, payload), timeout, current.get())
        replies: Dict[str, Union[bytes, QuarkError]] = await wait_for(begun)
        return replies

    async def notify(
        self,
        actor_type: str,
        actor_id: str,
        method: str,
        payload: Payload = b"",
        *,
        timeout: Optional[Seconds] = None,
        correlation_id: Optional[str] = None,
        traceparent: Optional[str] = None,
        tracestate: Optional[str] = None,
        encoding: Optional[str] = None,
        metadata: Optional[Metadata] = None,
    ) -> None:
        """Sends a one-way request, which is delivered at most once. Returns as soon as it is queued on a live link.

        While the handler is behind, it waits for room, and raises :class:`quark.OverloadedError` after ``timeout``.
        """
        message = (actor_type, actor_id, method, payload, correlation_id, traceparent, tracestate, encoding)
        begun = self._native.notify(bridge(), message, timeout, current.get(), metadata)
        if begun is not None:
            await wait_for(begun)

    async def send(self, envelope: Envelope, *, timeout: Optional[Seconds] = None) -> Envelope:
        """Sends an envelope to the owner of its actor and returns the response envelope."""
        admit_request()
        response: Envelope = await wait_for(self._native.send(bridge(), envelope, timeout, current.get()))
        return response

    def events(self, *, since: Optional[Iterable[SiloInfo]] = None) -> AsyncIterator[MembershipEvent]:
        """Yields changes to the view until this object is stopped.

        Begins with the changes after this call. ``since`` is an earlier list of silos: the changes
        between it and the current view come first, so ``since=()`` begins with all current silos. Calls that
        follow an event already go by its view.
        """
        return _events(self._native, self._native.latest_view(), since)


def begin_call(silo: Base, message: Any, timeout: Optional[Seconds], metadata: Optional[Metadata]) -> Any:
    """Sends a call without waiting for it. Returns its future, and the handle that cancels it."""
    admit_request()
    return silo._native.call(bridge(), message, timeout, False, current.get(), None, None, metadata)


async def _events(
    source: Any, latest: Tuple[int, List[SiloInfo]], since: Optional[Iterable[SiloInfo]]
) -> AsyncIterator[MembershipEvent]:
    version, before = latest
    if since is not None:
        for event in events_between(since, before):
            yield event
    while True:
        try:
            version, after = await wait_for(source.next_view(bridge(), version))
        except NotRunningError:
            return
        for event in events_between(before, after):
            yield event
        before = after


class Silo(SiloBase, _AsyncMethods):
    """A member of the cluster: runs handlers, owns a part of the ring and calls actors.

    ``async def`` handlers run on the event loop that started the silo, ``def`` handlers on worker threads. They
    return a bytes-like object (None is an empty reply) or raise, which the caller sees as ``HandlerFailedError``.
    Calls may be made from any thread and event loop.

    A silo that has started serves until it is stopped, even if the program keeps no reference to it.
    """

    @property
    def blocking(self) -> _blocking.Silo:
        """This silo with methods that wait, for ``def`` methods and other threads: ``self.silo.blocking.actor(Stock, item).take(1)``."""
        return lent_as(_blocking.Silo, self)

    async def ready(self, timeout: Optional[Seconds] = None) -> None:
        """Waits until the silo serves, which it does not before it has seen ``min_silos``, or while it is isolated.

        After two seconds, a warning in the log says what it waits for. Raises ``NotRunningError`` if the silo stops, or if the
        process gets SIGTERM or SIGINT, whose handlers run first; ``QuarkTimeoutError`` after ``timeout`` seconds.
        """
        future, handle = self._native.ready(bridge(), timeout)
        loop = asyncio.get_running_loop()
        try:
            with signals.interrupting(lambda error: loop.call_soon_threadsafe(lambda: future.done() or future.set_exception(error))):
                await future
        finally:
            handle.cancel()

    def ownership(self, actor_type: Optional[str] = None) -> AsyncIterator[OwnershipChange]:
        """Yields the ranges of an actor type's ring that this silo gains and loses, until it is stopped.

        The first change has all ranges that the silo owns; further changes follow when silos join or leave. If the silo
        must stop serving (it is cut off, evicted or leaving), it loses everything; it may serve again later. Changes
        that arrive during processing are merged.

        The silo stops accepting requests for lost positions before it reports them, and begins to accept requests
        for gained positions before it reports them, so such requests may arrive first. A stop waits, for at most its
        ``drain`` time, until the loss of everything has been processed, that is, until the next change is requested
        or the iteration ends. Therefore do not await the stop inside the loop.

        ``actor_type`` may be None if the silo serves a single type. If it has a handler for all types, None stands
        for the types that no silo declares.
        """
        return _ownership(self._native.watch_ownership(actor_type))

    async def drain(self) -> None:
        """Lets the silo keep its part of the ring but gain no new ranges, until :meth:`resume` or :meth:`stop`.

        Ranges that it would take over from leaving silos go to the next silo on the ring that is not draining; a joining
        silo takes its part as usual. Other placement policies choose a draining silo only if all silos drain. Functions
        for ``placement`` can check ``SiloInfo.draining``. When this returns, the silo's own view and calls follow the
        change; other silos follow shortly after. Draining twice has no effect.

        Raises ``InvalidArgumentError`` if there are more ranges than gossip can carry, and
        ``MembershipUnavailableError`` if Redis is unreachable (the change then still applies).
        """
        await wait_for(self._native.drain(bridge()))

    async def resume(self) -> None:
        """Ends :meth:`drain`: the silo gets its full part of the ring again. No effect if it is not draining."""
        await wait_for(self._native.resume(bridge()))

    async def set_virtual_nodes(self, virtual_nodes: int) -> None:
        """Changes the weight of the running silo: 1 to 100,000 points on the ring.

        When this returns, the silo's own view and calls follow the change; other silos follow shortly after.

        Raises ``IncompatibleError`` for a number other than 150 if there are silos of the original Quark or of a
        ``static://`` list, and ``MembershipUnavailableError`` if Redis is unreachable (the change then still applies).
        """
        await wait_for(self._native.set_virtual_nodes(bridge(), virtual_nodes))


async def _ownership(watch: OwnershipWatch) -> AsyncIterator[OwnershipChange]:
    while True:
        await wait_for(watch.ready(bridge()))
        is_over, change = watch.is_over(), watch.take()
        if change is not None:
            yield OwnershipChange(*change)
        elif is_over:
            return


class Client(ClientBase, _AsyncMethods):
    """Calls actors without being a member of the cluster."""

    @property
    def blocking(self) -> _blocking.Client:
        """This client with methods that wait, for threads without an event loop."""
        return lent_as(_blocking.Client, self)


class Membership(MembershipBase):
    """Membership of a cluster without a silo."""

    async def start(self, silo_id: str, endpoint: Optional[str] = None) -> int:
        """Joins as a silo at ``endpoint`` or, without one, only observes. Returns the incarnation."""
        logging.install()
        incarnation: int = await wait_for(self._native.start(bridge(), silo_id, endpoint))
        return incarnation

    async def stop(self) -> None:
        """Leaves the cluster. Stopping twice has no effect."""
        await wait_for(self._native.stop(bridge()))

    def events(self, *, since: Optional[Iterable[SiloInfo]] = None) -> AsyncIterator[MembershipEvent]:
        """Yields changes to the view; see :meth:`Silo.events`."""
        return _events(self._native, self._native.latest_view(), since)


class Transport(TransportBase):
    """Exchanges envelopes with silos at known endpoints, without membership. Listens if ``listen`` is given."""

    async def start(self) -> None:
        """Starts the transport, which listens if ``listen`` was given."""
        logging.install()
        self._context.capture()
        await wait_for(self._native.start(bridge()))

    async def stop(self, drain: Seconds = 10.0) -> None:
        """Answers received requests, for at most ``drain`` seconds, and closes all links."""
        await wait_for(self._native.stop(bridge(), drain))

    async def connect(self, info: SiloInfo) -> None:
        """Registers a silo's endpoint and links to it."""
        await wait_for(self._native.connect(bridge(), info.silo_id, info.endpoint))

    async def send(self, target: str, envelope: Envelope, *, timeout: Optional[Seconds] = None) -> Envelope:
        """Sends a request envelope and returns the response envelope."""
        admit_request()
        begun = self._native.send(bridge(), target, envelope, timeout, current.get())
        response: Envelope = await wait_for(begun)
        return response


for _public in (Client, Membership, Silo, Transport):  # Show them as members of `quark`.
    _public.__module__ = "quark"
