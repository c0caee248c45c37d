"""Silos, clients, membership and transport for programs without an event loop. Same API as ``quark``, without
``await``.

Thread-safe. Ctrl-C interrupts blocking methods in the main thread. Handlers must be ``def`` functions.
"""

from types import TracebackType
from typing import Any, Dict, Iterable, Iterator, List, Literal, Optional, Type, Union, overload

from . import _package_conflict
from ._quark import Envelope, OwnershipWatch
from ._runtime import logging, process, requests, signals
from ._runtime.errors import NotRunningError, QuarkError
from ._runtime.parts import BlockingParts
from ._runtime.requests import current
from ._runtime.types import Call, events_between, MembershipEvent, Metadata, OwnershipChange, Payload, Seconds, SiloInfo
from ._silo.base import DEFAULT_DRAIN, Base, ClientBase, MembershipBase, Self, SiloBase, TransportBase, results_or_raise
from ._workflows.step_levels import admit_request

__all__ = ["Client", "Membership", "Silo", "Transport"]


class _BlockingMethods(Base):
    """The blocking methods of silos and clients."""

    def start(self) -> None:
        """Starts, and returns when the first view is available."""
        logging.install()
        self._context.capture()
        self._native.start(None)
        self._note_start()

    def stop(self, drain: Seconds = DEFAULT_DRAIN) -> None:
        """Leaves the cluster: notifies its peers, answers received requests and waits for running handlers.

        ``drain`` is the maximum waiting time in seconds: by default that of the silo. Without one, running tasks and steps finish, and the rest has 10.
        If one-way requests are left undelivered, it stops and then raises :class:`quark.QuarkTimeoutError` with their number.
        Stopping twice has no effect. Inside a handler this
        returns immediately, and the stop happens after the handler has returned. Ctrl-C ends everything
        immediately.
        """
        drain = self._drain if drain is DEFAULT_DRAIN else drain
        if requests.is_in_handler_of(self._context):
            self._native.stop_soon(drain, drain is not DEFAULT_DRAIN)
        else:
            process.close_dead_bridges()
            process.release(self._lender or self)
            self._native.stop(None, drain, drain is not DEFAULT_DRAIN)
            logging.log_suppressed()

    def __enter__(self: Self) -> Self:
        self.start()  # type: ignore[attr-defined]
        return self

    def __exit__(
        self, kind: Optional[Type[BaseException]], error: Optional[BaseException], trace: Optional[TracebackType]
    ) -> None:
        try:
            self.stop()
        except NotRunningError:
            pass  # A forked child that leaves the block has nothing to stop.

    @overload
    def call(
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
    def call(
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

    def call(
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
        """Calls an actor, wherever it lives, and returns the reply; see :meth:`quark.Silo.call`."""
        message = (actor_type, actor_id, method, payload, correlation_id, traceparent, tracestate, encoding)
        admit_request()
        reply: Union[bytes, memoryview] = self._native.call(None, message, timeout, view, current.get(), idempotency_key, retry, metadata)
        return reply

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
    ) -> "BlockingParts[bytes]":
        """Calls an actor that answers in parts: ``for part in silo.call_stream(…)``; see :meth:`quark.Silo.call_stream`."""
        message = (actor_type, actor_id, method, payload, correlation_id, traceparent, tracestate, encoding)
        return BlockingParts(lambda: self._call_parts(message, timeout, metadata), bytes)

    @overload
    def call_many(
        self, calls: Iterable[Call], *, timeout: Optional[Seconds] = None, return_exceptions: Literal[False] = False
    ) -> List[bytes]: ...

    @overload
    def call_many(
        self, calls: Iterable[Call], *, timeout: Optional[Seconds] = None, return_exceptions: Literal[True]
    ) -> List[Union[bytes, QuarkError]]: ...

    def call_many(
        self, calls: Iterable[Call], *, timeout: Optional[Seconds] = None, return_exceptions: bool = False
    ) -> List[Any]:
        """Makes several calls at once and returns their replies in the same order; see
        :meth:`quark.Silo.call_many`.
        """
        admit_request()
        return results_or_raise(self._native.call_many(None, calls, timeout, current.get()), return_exceptions)

    def broadcast(
        self, actor_type: str, method: str, payload: Payload = b"", *, timeout: Optional[Seconds] = None
    ) -> Dict[str, Union[bytes, QuarkError]]:
        """Calls the handler of a type on each silo that serves it; see :meth:`quark.Silo.broadcast`."""
        admit_request()
        replies: Dict[str, Union[bytes, QuarkError]] = self._native.broadcast(None, (actor_type, method, payload), timeout, current.get())
        return replies

    def notify(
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
        """Sends a one-way request; see :meth:`quark.Silo.notify`."""
        message = (actor_type, actor_id, method, payload, correlation_id, traceparent, tracestate, encoding)
        self._native.notify(None, message, timeout, current.get(), metadata)

    def send(self, envelope: Envelope, *, timeout: Optional[Seconds] = None) -> Envelope:
        """Sends an envelope to the owner of its actor and returns the response envelope."""
        admit_request()
        response: Envelope = self._native.send(None, envelope, timeout, current.get())
        return response

    def events(self, *, since: Optional[Iterable[SiloInfo]] = None) -> Iterator[MembershipEvent]:
        """Yields the changes to the view after this call and blocks between them, until this object is stopped; see
        :meth:`quark.Silo.events`.
        """
        return _events(self._native, since)


def _events(source: Any, since: Optional[Iterable[SiloInfo]]) -> Iterator[MembershipEvent]:
    # Get the current view now rather than at the first `next`.
    version, now = source.latest_view()
    return _changes(source, version, now, None if since is None else list(since))


def _changes(
    source: Any, version: int, before: List[SiloInfo], since: Optional[List[SiloInfo]]
) -> Iterator[MembershipEvent]:
    if since is not None:
        yield from events_between(since, before)
    while True:
        try:
            version, after = source.next_view(None, version)
        except NotRunningError:
            return
        yield from events_between(before, after)
        before = after


class Silo(SiloBase, _BlockingMethods):
    """A member of the cluster; see :class:`quark.Silo`."""

    @property
    def blocking(self) -> "Silo":
        """This silo, so that ``self.silo.blocking`` works in the actors of any silo."""
        return self

    def ready(self, timeout: Optional[Seconds] = None) -> None:
        """Blocks until the silo serves; see :meth:`quark.Silo.ready`."""

        def interrupt(error: Exception) -> None:
            raise error

        with signals.interrupting(interrupt):
            self._native.ready(None, timeout)

    def ownership(self, actor_type: Optional[str] = None) -> Iterator[OwnershipChange]:
        """Yields the ranges of the ring that this silo gains and loses, and blocks between changes; see
        :meth:`quark.Silo.ownership`.
        """
        return _ownership(self._native.watch_ownership(actor_type))

    def drain(self) -> None:
        """Lets the silo keep its part of the ring but gain no new ranges, until :meth:`resume` or :meth:`stop`; see
        :meth:`quark.Silo.drain`.
        """
        self._native.drain(None)

    def resume(self) -> None:
        """Ends :meth:`drain`."""
        self._native.resume(None)

    def set_virtual_nodes(self, virtual_nodes: int) -> None:
        """Changes the weight of the running silo; see :meth:`quark.Silo.set_virtual_nodes`."""
        self._native.set_virtual_nodes(None, virtual_nodes)


def _ownership(watch: OwnershipWatch) -> Iterator[OwnershipChange]:
    while True:
        watch.ready(None)
        is_over, change = watch.is_over(), watch.take()
        if change is not None:
            yield OwnershipChange(*change)
        elif is_over:
            return


class Client(ClientBase, _BlockingMethods):
    """Calls actors without being a member of the cluster; see :class:`quark.Client`."""


class Membership(MembershipBase):
    """Membership of a cluster without a silo; see :class:`quark.Membership`."""

    def start(self, silo_id: str, endpoint: Optional[str] = None) -> int:
        """Joins as a silo at ``endpoint`` or, without one, only observes. Returns the incarnation."""
        logging.install()
        incarnation: int = self._native.start(None, silo_id, endpoint)
        return incarnation

    def stop(self) -> None:
        """Leaves the cluster. Stopping twice has no effect."""
        self._native.stop(None)

    def events(self, *, since: Optional[Iterable[SiloInfo]] = None) -> Iterator[MembershipEvent]:
        """Yields the changes to the view after this call and blocks between them; see :meth:`quark.Silo.events`."""
        return _events(self._native, since)


class Transport(TransportBase):
    """Exchanges envelopes with silos at known endpoints, without membership; see :class:`quark.Transport`."""

    def start(self) -> None:
        """Starts the transport, which listens if ``listen`` was given."""
        logging.install()
        self._context.capture()
        self._native.start(None)

    def stop(self, drain: Seconds = 10.0) -> None:
        """Answers received requests, for at most ``drain`` seconds, and closes all links."""
        self._native.stop(None, drain)

    def connect(self, info: SiloInfo) -> None:
        """Registers a silo's endpoint and links to it."""
        self._native.connect(None, info.silo_id, info.endpoint)

    def send(self, target: str, envelope: Envelope, *, timeout: Optional[Seconds] = None) -> Envelope:
        """Sends a request envelope and returns the response envelope."""
        admit_request()
        response: Envelope = self._native.send(None, target, envelope, timeout, current.get())
        return response
