"""Base classes for asyncio and blocking programs: constructors and everything that does not wait. The waiting
methods are in ``asyncio_api`` and ``quark.blocking``, based on the same native functions.
"""

import functools
import inspect
import sys
import warnings
from typing import TYPE_CHECKING, Any, Callable, Iterable, List, Mapping, Optional, Type, TypeVar, Union, overload

from .. import _quark
from .._host import handlers as _handlers
from .._host.placement import Placement
from .._quark import Request
from .._runtime import configuration, logging, process, requests
from .._runtime.around import Around, Surroundings
from .._runtime.blocked_loop import AsyncWork
from .._runtime.errors import InvalidArgumentError, QuarkError
from .._runtime.types import _health, ActorId, Credentials, Explanation, Health, Seconds, SiloInfo, Tls
from .._sql import stand_in
from . import environment
from .metrics import Metric, of_native

if TYPE_CHECKING:
    from functools import partial

    from .._actors.base import Actor, StateT, _Encoding
    from .._actors.following import States
    from .._workflows.jobs import JobHandle, Jobs, JobStatus
    from .._actors.proxies import ActorT
    from .._actors.terms import IfExists
    from .._tasks.task import Task
    from ..storage import Store

#: Takes a request. Returns its reply as an object with the buffer protocol, or None for an empty one. May be ``async def``.
Handler = Callable[[Request], Any]
Self = TypeVar("Self", bound="Base")
_Result = TypeVar("_Result")
SiloT = TypeVar("SiloT", bound="SiloBase")
ClientT = TypeVar("ClientT", bound="ClientBase")
#: The default of `silo_id`. None is refused, because an unset variable gives it.
_GENERATED: Any = ...
#: The default of `membership` and `storage`.
_OF_PROCESS: Any = ...


def _import_proxy() -> Callable[..., Any]:
    """Imports the proxies on first use, because programs without actors do not need msgspec."""
    from .._actors.proxies import proxy

    return proxy


#: Cached, because an import statement would slow each call down.
_proxy_function: Callable[[], Callable[..., Any]] = functools.lru_cache(maxsize=None)(_import_proxy)


class _Default(str):
    """A value that is told from an equal one that the caller has given."""


DEFAULT_LISTEN: str = _Default("127.0.0.1:0")


class _DefaultTime(float):
    """A default that can be told from the same time, if that is given."""


#: It sets no limit for tasks and steps.
DEFAULT_DRAIN = _DefaultTime(10.0)
#: Tests and `--reload` must not wait for a task that never ends.
LIMITED_DRAIN = float(DEFAULT_DRAIN)


class Base:
    """Methods common to silos and clients."""

    _native: _quark.SiloOrClient
    _drain: float = DEFAULT_DRAIN
    _context: requests.HandlerContext
    #: The silo or client whose ``blocking`` this is.
    _lender: "Optional[Base]" = None
    _async_work: Optional[AsyncWork] = None

    def _note_start(self) -> None:
        """Follows a start that has succeeded."""

    def _begin_parts(
        self, actor_type: str, actor_id: str, method: str, payload: bytes, *, timeout: Optional[Seconds], encoding: str, metadata: Any = None
    ) -> _quark.Parts:
        """Calls a method of an actor that answers in parts."""
        message = (actor_type, actor_id, method, payload, None, None, None, encoding)
        return self._call_parts(message, timeout, metadata)

    def _call_parts(self, message: Any, timeout: Optional[Seconds], metadata: Any = None) -> _quark.Parts:
        return self._native.call_parts(message, timeout, requests.current.get(), False, metadata)

    @overload
    def actor(
        self,
        actor: "Type[ActorT]",
        actor_id: ActorId,
        *,
        timeout: Optional[Seconds] = None,
        one_way: bool = False,
        idempotency_key: Optional[str] = None,
        retry: bool = False,
        delay: Optional[Seconds] = None,
        priority: Optional[int] = None,
        if_exists: "Optional[IfExists]" = None,
    ) -> "ActorT": ...

    @overload
    def actor(
        self,
        actor: str,
        actor_id: ActorId,
        *,
        timeout: Optional[Seconds] = None,
        one_way: bool = False,
        encoding: "Optional[_Encoding]" = None,
        idempotency_key: Optional[str] = None,
        retry: bool = False,
        delay: Optional[Seconds] = None,
        priority: Optional[int] = None,
        if_exists: "Optional[IfExists]" = None,
    ) -> Any: ...

    def actor(
        self,
        actor: Any,
        actor_id: ActorId,
        *,
        timeout: Optional[Seconds] = None,
        one_way: bool = False,
        encoding: "Optional[_Encoding]" = None,
        idempotency_key: Optional[str] = None,
        retry: bool = False,
        delay: Optional[Seconds] = None,
        priority: Optional[int] = None,
        if_exists: "Optional[IfExists]" = None,
    ) -> Any:
        """Returns an object with the methods of an actor: ``await silo.actor(Cart, "ann").add("apple")``.

        An ``int`` or a ``UUID`` as ``actor_id`` stands for its text.
        ``actor`` is a class, or the name of a type whose class is elsewhere. With a name, ``encoding`` must match the
        type's and defaults to JSON. ``timeout`` is in seconds and applies to each call. With ``one_way``, calls return
        None as soon as they are queued.

        With ``idempotency_key``, a call of a method takes effect once, however often it is made: the actor remembers its
        reply or refusal for ``keep_keys``. Quark repeats such a call after crashes and outages, until its deadline.
        ``retry`` does the same with a new key for each call. Both need a silo with ``storage=``.

        ``delay``, ``priority`` and ``if_exists`` are for jobs only; see :meth:`quark.Task.using`.
        """
        plain = _proxy_function()(self, actor, actor_id, timeout, one_way, encoding, idempotency_key, retry)
        if delay is None and priority is None and if_exists is None:
            return plain
        from .._workflows.references import with_terms

        return with_terms(plain, delay, priority, if_exists)

    @overload
    def states(self, actor: "Type[Actor[StateT]]", *, timeout: Optional[Seconds] = None) -> "States[StateT]": ...

    @overload
    def states(self, actor: str, *, timeout: Optional[Seconds] = None) -> "States[Any]": ...

    def states(self, actor: Any, *, timeout: Optional[Seconds] = None) -> "States[Any]":
        """Lists the stored states of a class, or of the type with this name, without starting the actors:
        ``async for id, state in silo.states(Device)``, or ``for`` with a blocking silo or client.

        The states are read in pages, each within ``timeout``, so the list is no snapshot. A silo must run the type, with
        ``storage=``.
        """
        from .._actors.following import states

        return states(self, actor, timeout)

    @overload
    def job(self, id: str, *, returns: "Type[_Result]", timeout: Optional[Seconds] = None) -> "JobHandle[_Result]": ...

    @overload
    def job(self, id: str, *, returns: Any = ..., timeout: Optional[Seconds] = None) -> "JobHandle[Any]": ...

    def job(self, id: str, *, returns: Any = Any, timeout: Optional[Seconds] = None) -> "JobHandle[Any]":
        """Returns the handle of a job, whose result is read as ``returns``. ``timeout`` limits each question, except that about the
        result.
        """
        from .._workflows.jobs import handle_of

        stand_in.send_held_for(id)
        return handle_of(self, self._jobs(timeout).job(id), returns)

    def _jobs(self, timeout: Optional[Seconds]) -> _quark.Jobs:
        """Returns what takes starts, messages and questions about jobs. Without a store, it gets that of the settings."""
        from . import stores

        jobs, context = self._native.jobs(timeout), self._context
        return jobs if context.store or not context.cluster else jobs.or_in_store(stores.of_cluster(context.named_cluster))

    def jobs(self, actor: "Union[str, Type[Actor[Any]], Task[..., Any]]", *, status: "Optional[JobStatus]" = None, timeout: Optional[Seconds] = None) -> "Jobs":
        """Lists the jobs of a class, of a task, or of the type with this name, that have not ended or are remembered:
        ``async for job in silo.jobs(Order, status="failed")``, or ``for`` with a blocking silo or client.
        """
        from .._workflows.jobs import Jobs

        return Jobs(self, actor, status, timeout)

    def owner(self, actor_type: str, actor_id: str) -> Optional[str]:
        """Returns the id of the silo that owns an actor on the ring, or None if no silo serves its type."""
        return self._native.owner(actor_type, actor_id)

    def explain(self, actor_type: str, actor_id: str) -> Explanation:
        """Explains which silo owns an actor in the current view, and which silos would take over. Never blocks."""
        return Explanation(actor_type, actor_id, *self._native.explain(actor_type, actor_id))

    def ring(self, actor_type: str) -> _quark.HashRing:
        """Returns a copy of the ring of an actor type in the current view."""
        return self._native.ring(actor_type)

    def next_owners(self, actor_type: str, actor_id: str, most: int = 3) -> List[str]:
        """Returns the silos that would take over an actor, in order, if its owners left one after another.

        At most ``most`` silos, in ring order and regardless of zones. Draining silos come last, except those that
        keep this actor.
        """
        return self._native.next_owners(actor_type, actor_id, most)

    def successors(self, actor_type: str, actor_id: str, most: int = 3) -> List[str]:
        """Returns the silos for replicas of an actor's state: its owner, then its successors on the ring, spread
        over zones.

        At most ``most`` silos. Silos from zones that are not represented yet come first (silos without a zone count
        as one zone), then the others. Of the draining silos only the owner is included. For the silos that take
        over from the owner, see :meth:`next_owners`.
        """
        return self._native.successors(actor_type, actor_id, most)

    def silos(self) -> List[SiloInfo]:
        """Returns the silos of the current view, sorted by id."""
        return self._native.silos()

    @property
    def view_version(self) -> int:
        """The version of the current view, which grows with each change."""
        return self._native.view_version()

    @property
    def health(self) -> Health:
        """Healthy, degraded or isolated, with the affected part, the reason and when it began. Never blocks."""
        return _health(*self._native.health())

    def metrics(self) -> "List[Metric]":
        """Returns the metrics since the start, for example for the program's own OpenTelemetry."""
        return of_native(self._native.metrics())

    def metrics_text(self) -> str:
        """Returns the metrics in the text format of Prometheus, for a program with an HTTP server of its own."""
        return self._native.metrics_text()

    @property
    def http_endpoint(self) -> Optional[str]:
        """The address of the HTTP server, ``host:port`` with the real port; None without ``http``."""
        return self._native.http_endpoint

    @property
    def is_running(self) -> bool:
        """True if this object was started and not stopped, in this process."""
        return self._native.is_running

    def __del__(self) -> None:
        native = getattr(self, "_native", None)
        if native is not None and self._lender is None and native.is_running and not _quark.is_exiting():
            warnings.warn(f"{self!r} was dropped without stop", ResourceWarning, source=self)
            native.abort()


def lent_as(kind: Type[Self], silo: Base) -> Self:
    """Returns a silo or client with the methods of another class."""
    lent = object.__new__(kind)
    lent._native, lent._context, lent._lender = silo._native, silo._context, silo
    return lent


class SiloBase(Base):
    """Constructor and non-waiting methods of silos."""

    def __init__(
        self,
        silo_id: str = _GENERATED,
        *,
        membership: str = _OF_PROCESS,
        handler: Optional[Handler] = None,
        handlers: Optional[Mapping[str, Handler]] = None,
        actors: "Optional[Iterable[Union[Type[Actor[Any]], partial[Any]]]]" = None,
        storage: "Union[str, Store, None]" = _OF_PROCESS,
        listen: str = DEFAULT_LISTEN,
        advertise: Optional[str] = None,
        http: Optional[str] = None,
        cluster: Optional[str] = None,
        placement: Optional[Mapping[str, Placement]] = None,
        virtual_nodes: int = 150,
        default_timeout: Optional[Seconds] = None,
        max_payload: Optional[int] = None,
        inbox_capacity: Optional[int] = None,
        inbox_bytes: Optional[int] = None,
        outbox_capacity: Optional[int] = None,
        max_pending: Optional[int] = None,
        answer_capacity: Optional[int] = None,
        max_metadata: Optional[int] = None,
        max_streams: Optional[int] = None,
        connection_window: Optional[int] = None,
        max_links_per_peer: Optional[int] = None,
        max_connections: Optional[int] = None,
        max_connections_per_address: Optional[int] = None,
        handshake_timeout: Optional[Seconds] = None,
        handler_threads: Optional[int] = None,
        max_state: Optional[int] = None,
        transport: str = "http2",
        tls: Optional[Tls] = None,
        anonymous_clients: bool = False,
        allow_plaintext: bool = False,
        zone: Optional[str] = None,
        labels: Optional[Mapping[str, str]] = None,
        ttl: Optional[Seconds] = None,
        heartbeat: Optional[Seconds] = None,
        start_timeout: Optional[Seconds] = None,
        redis_credentials: Optional[Credentials] = None,
        postgres_credentials: Optional[Credentials] = None,
        min_silos: int = 1,
        around: Optional[Around] = None,
        tasks: "Optional[Iterable[Task[..., Any]]]" = None,
        max_tasks: Optional[int] = None,
        drain: Optional[Seconds] = None,
        queues: Optional[Iterable[str]] = None,
    ) -> None:
        """Creates a silo; :meth:`start` starts it.

        Durations are in seconds, sizes in bytes.

        Args:
            silo_id: Unique in the cluster. By default, it is made of the machine's name, the process id and a random part.
            membership: The URL to find other silos: ``postgresql://…``, ``redis://…``, ``gossip://…``, ``static://…`` or
                ``memory://…``. By default, it is ``QUARK_MEMBERSHIP``, or follows from the store.
            handler: The fallback, for all actor types without a handler of their own. It gets no call through an actor's proxy, and
                none with a key.
            handlers: Handlers by actor type. Without ``handler``, the silo owns only these types and its ``actors``.
            actors: Classes of actors, as in ``[Cart]``; see :class:`quark.Actor`. ``functools.partial(Order, payments)`` passes
                dependencies to the objects.
            tasks: Functions with :func:`quark.task`, whose jobs the silo claims from the store.
            max_tasks: The number of those that it runs at once, all together (default 8).
            queues: The queues whose jobs it takes, as with ``quark run --queue``. By default, it takes all.
            drain: The time for which a stop waits for running work, also at the end of a ``with`` block. Without it, tasks and steps have no
                limit, and the rest has 10 s.
            storage: The store for tasks, and for the states of the actors: ``postgresql://…`` or ``redis://…`` in any form that
                ``membership`` accepts, ``sqlite:PATH`` for silos on one machine, or a :class:`quark.storage.Store`.
                By default, it is the store that the process names, unless ``membership`` is ``memory://…``.
                Without any, or with None, states live in memory:
                they move with the actors, but a crash loses them.
            around: A function that takes a :class:`quark.Run` and returns a context manager, which surrounds that run of an actor's
                code, on its thread or in its task. It sees the exception, but cannot suppress it.
            max_state: The maximum size of an actor's encoded state, and of each result and entry (default 3 MiB). Use the same value on all silos.
            handler_threads: Threads per ``def`` handler (default 4). All requests for one actor run on the same thread,
                so a handler that never returns blocks all actors assigned to that thread.
            listen: The endpoint to listen on. Port 0 lets the system choose. Without it, ``advertise`` and ``tls``, other
                machines reach the silo through PostgreSQL if that is the membership.
            advertise: The endpoint that others dial, if it differs from ``listen``.
            http: The endpoint of an HTTP server for probes, metrics and the cluster's status page, as in
                ``127.0.0.1:9464``. It has no TLS.
            cluster: The name of the cluster, by default that of the process, or ``quark``. Silos refuse peers from other clusters.
            placement: By actor type, the name of a policy: ``consistent-hash``, ``random``, ``prefer-local`` or
                ``stateless-worker`` (round-robin, over silos in the same ``zone`` if there are any). Or a function
                ``choose(actor_type, actor_id, silos, local)`` that returns the id of one of ``silos``, which serve the
                type, or None. It runs inside each call, on the calling thread; if the chosen silo leaves before the
                request was sent, it runs once more, on another thread. It should be fast, may query owners and silos,
                and cannot make calls. If it returns None or a silo that is not in the view, the call raises
                :class:`quark.NoSiloError`; if it raises, the call raises :class:`quark.InvalidArgumentError`, and the
                traceback is logged.
            virtual_nodes: Points on the ring, the silo's weight.
            min_silos: The silo owns and serves nothing until it has seen this many silos, including itself. Until then,
                calls to actors without an owner raise :class:`quark.NoSiloError`, and ``health`` is ``degraded``.
                :meth:`start` does not wait for them, :meth:`ready` does.
            default_timeout: The timeout of calls that specify none (default 30).
            max_payload: The maximum payload of requests and replies (by default that of :func:`quark.configure`, or 4 MiB).
            inbox_capacity: The maximum number of queued and running calls per handler (default 65,536). More raise
                :class:`quark.OverloadedError` at their callers.
            inbox_bytes: The maximum total payload of these requests (default 256 MiB).
            outbox_capacity: The maximum number of requests queued for one silo (default 16,384); each KiB of payload
                counts as one more request. Beyond that, calls wait until their deadline.
            max_pending: The maximum number of calls in progress (default 262,144). Beyond that, calls to other silos
                wait until their deadline, and this silo's calls to itself raise :class:`quark.OverloadedError`.
            answer_capacity: The maximum size of the answers queued for one peer (default 64 MiB). Above it, its requests
                are refused with :class:`quark.OverloadedError`.
            transport: The protocols to listen on and to dial with: ``http2``, ``http3`` or ``http2+http3``. HTTP/3
                requires ``tls`` and listens on the UDP port with the same number as the TCP port.
            tls: Certificates. Enables TLS and disables plaintext.
            anonymous_clients: Lets clients without a certificate connect if TLS is enabled.
            allow_plaintext: Required to listen, dial or gossip beyond this machine without TLS.
            max_connections: The maximum number of connections to this silo (default 10,000).
            max_connections_per_address: The maximum number of connections from one address (default 1,000).
            max_links_per_peer: The maximum number of links from one silo (default 8).
            max_streams: The maximum number of streams per connection (default 32).
            max_metadata: The maximum size of the headers of a request or response (default 16 KiB).
            connection_window: Flow-control window of a connection (default 64 MiB); each stream gets a sixteenth of it.
            handshake_timeout: A new connection is closed if it sends no request within this time (default 5).
            zone: The availability zone of the silo, for :meth:`successors` and ``stateless-worker``.
            labels: Labels that are visible to other silos and clients.
            ttl: Time without a heartbeat after which the silo's row in Redis expires (default 30).
            heartbeat: Interval at which the row is rewritten (default 10).
            start_timeout: Maximum duration of a start (default 10).
            redis_credentials: A function that returns the password, or user and password, for the Redis of
                ``membership`` or ``storage`` if its URL has none. Called before each connection, on a thread where it
                may block.
            postgres_credentials: The same for PostgreSQL.
        """
        _require_str("silo_id", silo_id)
        _require_str("membership", membership)
        if drain is None and "quark._pytest" in sys.modules:  # pytest has loaded the plugin.
            drain = LIMITED_DRAIN
        if drain is not None:
            self._drain = _quark.checked_time("drain", drain)
        if storage is _OF_PROCESS and not actors and not tasks:
            storage = None
        choice = environment.for_object(membership, cluster, storage, is_silo=True)
        storage, cluster = choice.storage, choice.cluster
        options = {
            "membership": choice.membership,
            "listen": None if listen is DEFAULT_LISTEN else listen,
            "advertise": advertise,
            "http": http,
            "cluster": choice.named_cluster,
            "placement": _plain_dict(placement),
            "virtual_nodes": virtual_nodes,
            "default_timeout": default_timeout,
            "max_payload": configuration.max_payload() if max_payload is None else max_payload,
            "inbox_capacity": inbox_capacity,
            "inbox_bytes": inbox_bytes,
            "outbox_capacity": outbox_capacity,
            "max_pending": max_pending,
            "answer_capacity": answer_capacity,
            "max_metadata": max_metadata,
            "max_streams": max_streams,
            "connection_window": connection_window,
            "max_links_per_peer": max_links_per_peer,
            "max_connections": max_connections,
            "max_connections_per_address": max_connections_per_address,
            "handshake_timeout": handshake_timeout,
            "handler_threads": handler_threads,
            "transport": transport,
            "tls": tls,
            "anonymous_clients": anonymous_clients,
            "allow_plaintext": allow_plaintext,
            "zone": zone,
            "labels": _plain_dict(labels),
            "ttl": ttl,
            "heartbeat": heartbeat,
            "start_timeout": start_timeout,
            "redis_credentials": redis_credentials,
            "postgres_credentials": postgres_credentials,
            "min_silos": min_silos,
            "storage": storage,
            "max_state": max_state,
            "max_tasks": max_tasks,
            "queues": queues,
        }
        if isinstance(queues, str):
            raise InvalidArgumentError(f"queues={queues!r}: must be a list, as in [{queues!r}]")
        self._context = requests.HandlerContext(self)
        self._context.cluster, self._context.named_cluster = cluster, choice.named_cluster
        self._context.around = Surroundings.of_silo(around) if actors or tasks or around is not None else None
        native_handlers = _handlers.native_handlers(handler, handlers, self._context)
        native_actors: List[Any] = []
        if actors is not None or tasks is not None:
            from .._host.registration import native_actors as of_classes

            native_actors = of_classes(actors, tasks, self._context, self)
        if around is not None and not native_actors:
            raise InvalidArgumentError("around surrounds the runs of actors, but actors=[…] is missing")
        if storage is not None and not isinstance(storage, str):
            from ..storage import _dispatcher

            options["storage"] = _dispatcher(storage)
        if storage is not None and not native_actors:
            raise InvalidArgumentError("storage keeps the states of actors, but actors=[…] is missing")
        self._native = _quark.SiloOrClient(silo_id, options, native_handlers, native_actors)
        self._context.network = self._native.network
        if isinstance(storage, str):
            configuration.check_slashes(storage)
            self._context.store = process.stores[self._native] = storage, cluster
            process.types[self._native] = {name for name, *_ in native_actors}
            stand_in.set_store(self._native.network, (storage, cluster))
            if postgres_credentials is not None:
                process.credentials[storage] = postgres_credentials
            if stand_in.store_of(self._native.network) is None:
                configuration.add_silo(self._native, storage, cluster, has_tasks=bool(tasks))
        on_loop = {name for name, _, needs_loop, _ in native_actors if needs_loop}
        task_names = {name for name, *_, settings in native_actors if "task" in settings}
        if len(native_actors) > len(task_names):
            stand_in.make_room_for_actors(self._native.network)
        if task_names and stand_in.store_of(self._native.network) is None and configuration.has_eager_setting():
            text = "`eager` is set, so the application runs its tasks itself, and this worker gets none of them; turn it off in production"
            logging.logger("quark.handler").warning(text)
        self._async_work = AsyncWork(self._native, tasks=on_loop & task_names, actors=on_loop - task_names)
        process.silos_and_clients.add(self._native)

    @classmethod
    def from_env(cls: "Type[SiloT]", silo_id: Optional[str] = None, **options: Any) -> "SiloT":
        """Creates a silo from environment variables such as ``QUARK_SILO_ID`` and ``QUARK_MEMBERSHIP``. Arguments take
        precedence over them.
        """
        if silo_id is not None:
            options["silo_id"] = silo_id
        return cls(**environment.of_variables(options, inspect.signature(SiloBase.__init__).parameters))

    def _note_start(self) -> None:
        process.keep_serving(self._lender or self)

    def owns(self, actor_type: str, actor_id: str) -> bool:
        """Returns whether this silo owns an actor in its current view and serves it.

        False while the silo is cut off, evicted or unsure of its membership, while it leaves, and after it stopped.
        Never blocks.
        """
        return self._native.owns(actor_type, actor_id)

    @property
    def silo_id(self) -> str:
        """The silo's id."""
        return self._native.id

    @property
    def endpoint(self) -> str:
        """The endpoint that others dial, ``host:port``, with the real port."""
        return self._native.endpoint

    def __repr__(self) -> str:
        state = f"at {self.endpoint}" if self.is_running else "not running"
        return f"<{type(self).__module__}.{type(self).__name__} {self.silo_id!r} {state}>"


class ClientBase(Base):
    """Constructor and non-waiting methods of clients."""

    def __init__(
        self,
        *,
        membership: str = _OF_PROCESS,
        cluster: Optional[str] = None,
        placement: Optional[Mapping[str, Placement]] = None,
        zone: Optional[str] = None,
        default_timeout: Optional[Seconds] = None,
        max_payload: Optional[int] = None,
        outbox_capacity: Optional[int] = None,
        max_pending: Optional[int] = None,
        start_timeout: Optional[Seconds] = None,
        redis_credentials: Optional[Credentials] = None,
        postgres_credentials: Optional[Credentials] = None,
        transport: str = "http2",
        tls: Optional[Tls] = None,
        allow_plaintext: bool = False,
        http: Optional[str] = None,
    ) -> None:
        """Creates a client, which calls actors without being a member of the cluster; :meth:`start` starts it.

        The options are those of :class:`quark.Silo`. ``stateless-worker`` prefers silos in the client's ``zone``.
        """
        _require_str("membership", membership)
        choice = environment.for_object(membership, cluster, None, is_silo=False)
        options = {
            "membership": choice.membership,
            "cluster": choice.named_cluster,
            "placement": _plain_dict(placement),
            "zone": zone,
            "default_timeout": default_timeout,
            "max_payload": configuration.max_payload() if max_payload is None else max_payload,
            "outbox_capacity": outbox_capacity,
            "max_pending": max_pending,
            "start_timeout": start_timeout,
            "redis_credentials": redis_credentials,
            "postgres_credentials": postgres_credentials,
            "transport": transport,
            "tls": tls,
            "allow_plaintext": allow_plaintext,
            "http": http,
        }
        self._context = requests.HandlerContext()
        self._native = _quark.SiloOrClient(None, options, [], [])
        self._context.cluster, self._context.named_cluster = choice.cluster, choice.named_cluster
        process.silos_and_clients.add(self._native)

    @classmethod
    def from_env(cls: "Type[ClientT]", **options: Any) -> "ClientT":
        """Creates a client from environment variables such as ``QUARK_MEMBERSHIP``. Arguments take precedence over them."""
        names = inspect.signature(ClientBase.__init__).parameters.keys() - {"http"}  # QUARK_HTTP is a silo's port.
        return cls(**environment.of_variables(options, names))

    @property
    def client_id(self) -> str:
        """The generated id, ``client:…``."""
        return self._native.id

    def __repr__(self) -> str:
        state = "running" if self.is_running else "not running"
        return f"<{type(self).__module__}.{type(self).__name__} {self.client_id!r} {state}>"


def _require_str(name: str, value: Any) -> None:
    """Rejects None, such as from an unset environment variable, which would otherwise count as an omitted option."""
    if value is None:
        raise TypeError(f"{name}=None: must be str, not NoneType")


def _plain_dict(mapping: Any) -> Any:
    return dict(mapping) if isinstance(mapping, Mapping) else mapping


class MembershipBase:
    """Constructor and non-waiting methods of memberships."""

    def __init__(
        self,
        url: str,
        *,
        cluster: Optional[str] = None,
        ttl: Optional[Seconds] = None,
        heartbeat: Optional[Seconds] = None,
        start_timeout: Optional[Seconds] = None,
        redis_credentials: Optional[Credentials] = None,
        postgres_credentials: Optional[Credentials] = None,
        allow_plaintext: bool = False,
    ) -> None:
        options = {
            "cluster": environment.cluster_of_object(cluster),
            "ttl": ttl,
            "heartbeat": heartbeat,
            "start_timeout": start_timeout,
            "redis_credentials": redis_credentials,
            "postgres_credentials": postgres_credentials,
            "allow_plaintext": allow_plaintext,
        }
        self._native = _quark.Membership(url, options)

    def silos(self) -> List[SiloInfo]:
        """Returns the silos of the current view, sorted by id."""
        return self._native.silos()

    def silo(self, silo_id: str) -> Optional[SiloInfo]:
        """Returns a silo of the current view, or None."""
        return next((silo for silo in self.silos() if silo.silo_id == silo_id), None)

    def owner(self, actor_type: str, actor_id: str) -> Optional[str]:
        """Returns the owner of an actor in the current view, or None."""
        return self._native.owner(actor_type, actor_id)

    def ring(self, actor_type: str) -> _quark.HashRing:
        """Returns a copy of the ring of an actor type in the current view."""
        return self._native.ring(actor_type)

    @property
    def view_version(self) -> int:
        """The version of the current view."""
        return self._native.view_version()


class TransportBase:
    """Constructor and non-waiting methods of transports."""

    def __init__(
        self,
        silo_id: str,
        *,
        handler: Handler,
        listen: Optional[str] = None,
        cluster: Optional[str] = None,
        max_payload: Optional[int] = None,
        transport: str = "http2",
        tls: Optional[Tls] = None,
        anonymous_clients: bool = False,
        allow_plaintext: bool = False,
    ) -> None:
        options = {
            "listen": listen,
            "cluster": environment.cluster_of_object(cluster),
            "max_payload": max_payload,
            "transport": transport,
            "tls": tls,
            "anonymous_clients": anonymous_clients,
            "allow_plaintext": allow_plaintext,
        }
        self._context = requests.HandlerContext()
        self._native = _quark.Transport(silo_id, options, *_handlers.wrap(handler, self._context))

    def disconnect(self, silo_id: str) -> None:
        """Forgets a silo: no links to it are made any more."""
        self._native.disconnect(silo_id)

    @property
    def local_silo_id(self) -> str:
        """The id of this transport."""
        return self._native.local_silo_id

    @property
    def local_endpoint(self) -> Optional[str]:
        """The endpoint on which the transport listens, with the real port, or None."""
        return self._native.local_endpoint


def results_or_raise(ended: List[Union[bytes, QuarkError]], return_exceptions: bool) -> List[Any]:
    """Returns the results of ``call_many``, or raises the first error unless ``return_exceptions`` is set."""
    if not return_exceptions:
        for ending in ended:
            if isinstance(ending, QuarkError):
                raise ending
    return ended
