"""A cluster in one process with simulated faults, for tests of programs that use Quark.

Silos and clients with the membership :attr:`Cluster.url` find each other immediately, without Redis or sockets. The
network between them can be cut, delayed and reset, and silos can be killed:

    async def test_the_counter_moves_when_its_silo_dies():
        async with quark.testing.Cluster() as cluster:
            handlers = {"Counter": count}
            async with cluster.silo("a", handlers=handlers) as a, cluster.silo("b", handlers=handlers) as b:
                cluster.kill(a)
                await b.call("Counter", "1", "get")

The pytest fixture ``quark_cluster`` provides a cluster and closes it at the end of the test. ``quark_worker`` is the same cluster, with a silo
that runs all tasks and actors.
"""

import contextlib
import sys
from datetime import timedelta
from types import TracebackType
from typing import TYPE_CHECKING, Any, Awaitable, Callable, Iterator, List, Optional, Type, TypeVar, Union
from uuid import uuid4

from . import _package_conflict
from . import _quark
from ._runtime import clock, process
from ._runtime.process import Done, has_running_loop
from ._runtime.types import Seconds
from ._silo import own_thread
from ._silo.base import Base, ClientBase, SiloBase
from ._sql import stand_in

if TYPE_CHECKING:
    from ._silo.asyncio_api import Client, Silo

__all__ = ["Cluster"]

Host = Union[str, SiloBase, ClientBase]
Self = TypeVar("Self", bound="Cluster")


class Cluster:
    """Silos and clients in this process, and the simulated network between them.

    Thread-safe; all methods take effect immediately. Hosts are silos, clients or their ids. Use it with ``with`` or
    ``async with``, or call :meth:`close`. Wherever seconds are given, a ``timedelta`` works too.
    """

    def __init__(self, *, patience: Seconds = 1.0, restart_jobs: bool = False) -> None:
        """``patience`` is the time in seconds after which a silo gives up on a link whose probes get no answer.
        Calls sent on that link then raise :class:`quark.ConnectionLostError`. On a real network, this time is 8 s.

        With ``restart_jobs``, each job begins again after each of its steps and waits, as it may in production. :meth:`settle`
        raises if a later run leaves out a stored step, or gives one other arguments.
        """
        name = f"test-{uuid4().hex}"
        #: The membership URL for the silos and clients of this cluster.
        self.url: str = f"memory://{name}"
        self._name = name
        self._network = _quark.Network(name, patience, restart_jobs)
        self._holds_schedules = False
        clock.networks[name] = self._network
        stand_in.add(name)
        self._clients: "dict[str, Client]" = {}
        stand_in.clients[name] = self._own_client

    def silo(self, silo_id: str, **options: Any) -> "Silo":
        """Creates a silo in this cluster, to be started; takes the options of :class:`quark.Silo`.

        The states, reminders and messages of actors are stored in memory, so that they outlive killed silos. ``storage=None``
        prevents that.
        """
        from ._silo.asyncio_api import Silo
        from ._silo.base import LIMITED_DRAIN

        options.setdefault("drain", LIMITED_DRAIN)
        if options.get("actors") or options.get("tasks"):
            options.setdefault("storage", self.url)
        return Silo(silo_id, membership=self.url, **options)

    @contextlib.contextmanager
    def worker(self, silo_id: str = "worker", **options: Any) -> "Iterator[Silo]":
        """Runs a :meth:`silo` on a thread of its own, for tests with or without an event loop: ``with cluster.worker(tasks=[welcome]):``.

        Without ``tasks`` and ``actors``, it runs all tasks that modules have defined so far.
        """
        if "tasks" not in options and "actors" not in options:
            from ._tasks.task import all_tasks

            options["tasks"] = all_tasks()
        silo = self.silo(silo_id, **options)
        with own_thread.running(silo):
            yield silo

    def client(self, **options: Any) -> "Client":
        """Creates a client in this cluster, to be started; takes the options of :class:`quark.Client`."""
        from ._silo.asyncio_api import Client

        return Client(membership=self.url, **options)

    def _own_client(self) -> "Client":
        """Returns a running client with the cluster name of the newest silo."""
        _, name = stand_in.store_of(self._name) or ("", "")
        if name not in self._clients:
            (client := self.client(cluster=name)).blocking.start()
            self._clients[name] = client
        return self._clients[name]

    def cut(self, one: Host, other: Host, *, one_way: bool = False) -> None:
        """Drops all messages between two hosts or, with ``one_way``, only those from ``one`` to ``other``.

        Both stay in the cluster, and other silos still see them, as if two machines could not reach each other but
        both could reach Redis.
        """
        self._network.cut(_id(one), _id(other))
        if not one_way:
            self._network.cut(_id(other), _id(one))

    def heal(self, one: Optional[Host] = None, other: Optional[Host] = None) -> None:
        """Removes the cuts between two hosts, in both directions; without arguments, all cuts."""
        if one is None and other is None:
            self._network.heal_all()
        elif one is None or other is None:
            raise TypeError("heal: takes two hosts, or none for all cuts")
        else:
            self._network.heal(_id(one), _id(other))
            self._network.heal(_id(other), _id(one))

    def delay(
        self, seconds: Seconds, *, jitter: Seconds = 0.0, one: Optional[Host] = None, other: Optional[Host] = None
    ) -> None:
        """Delays each message by ``seconds`` plus a random time of up to ``jitter``.

        Affects all messages or, if two hosts are given, those between them, in both directions. ``delay(0)``
        removes the delay. Messages on one link keep their order.
        """
        if one is None and other is None:
            self._network.delay(seconds, jitter)
        elif one is None or other is None:
            raise TypeError("delay: takes two hosts, or none for all messages")
        else:
            self._network.delay_way(_id(one), _id(other), seconds, jitter)
            self._network.delay_way(_id(other), _id(one), seconds, jitter)

    def reset(self, one: Host, other: Host) -> None:
        """Breaks the links between two hosts. Calls sent on them and not answered yet raise
        :class:`quark.ConnectionLostError`. New links are made when needed.
        """
        self._network.reset(_id(one), _id(other))

    def kill(self, host: Host) -> None:
        """Ends a silo or client immediately, like ``kill -9``.

        The other silos notice it, and calls from and to it fail. Its handlers may still run, but their answers are
        lost.
        """
        killed = [native for native in self._running() if native.id == _id(host)]
        if not killed:
            raise ValueError(f"host={_id(host)!r}: no such silo or client runs in this cluster")
        for native in killed:
            native.abort()
        self._network.settle()

    def advance(
        self, seconds: Seconds = 0.0, *, minutes: float = 0.0, hours: float = 0.0, days: float = 0.0
    ) -> "Awaitable[None]":
        """Advances the clock of this cluster: ``await cluster.advance(hours=25)``, or without ``await`` in
        programs without an event loop.

        Timers, reminders, retries of messages and jobs, idle timeouts, deferred saves and backoff follow this clock, and so
        does :func:`quark.now`. Everything that becomes due runs in order of due time. Returns when all of it has
        finished, except jobs without steps, for which :meth:`settle` waits. Timeouts of calls are not affected.

        The clock also runs with real time, so a short pause can end without an advance.
        """
        span = seconds if isinstance(seconds, timedelta) else timedelta(seconds=seconds)
        total = (span + timedelta(minutes=minutes, hours=hours, days=days)).total_seconds()
        stand_in.send_held(self._name)
        if has_running_loop():
            return self._advance_on_loop(total)
        with self._firing_schedules():
            self._network.advance(None, total)
        return Done()

    async def _advance_on_loop(self, seconds: float) -> None:
        with self._firing_schedules():
            await _on_loop(self._network.advance, seconds)

    def _hold_schedules(self) -> None:
        """Lets schedules fire only within `advance`, so that a test does not depend on the time of day."""
        self._holds_schedules = True
        self._network.skip_schedules(True)

    @contextlib.contextmanager
    def _firing_schedules(self) -> Iterator[None]:
        self._network.skip_schedules(False)
        try:
            yield
        finally:
            self._network.skip_schedules(self._holds_schedules)

    def settle(self, timeout: Seconds = 30.0) -> "Awaitable[None]":
        """Waits until no message or job is due or running: ``await cluster.settle()``, or without ``await`` in programs
        without an event loop. Those that have failed, and jobs that wait, are left to :meth:`advance`.

        Raises :class:`quark.HandlerFailedError` if one was set aside, :class:`quark.NoSiloError` if no silo runs its
        type, and :class:`quark.QuarkTimeoutError` after ``timeout`` seconds. Each names the message.
        """
        stand_in.send_held(self._name)
        if has_running_loop():
            return _on_loop(self._network.settle_messages, self._running(), timeout)
        self._network.settle_messages(None, self._running(), timeout)
        return Done()

    def close(self) -> None:
        """Kills all remaining silos and clients. Closing twice has no effect."""
        if clock.cluster.get() == self._name:
            clock.cluster.set(None)
        self._network.close()
        clock.networks.pop(self._name, None)
        store = stand_in.store_of(self._name)
        if store is not None and (stores := sys.modules.get(f"{__package__}._silo.stores")) is not None:
            stores.close(store[0])
        stand_in.remove(self._name)
        left = self._running()
        for native in left:
            native.abort()
        if left:
            self._network.settle()

    def _running(self) -> "List[_quark.SiloOrClient]":
        return process.running_in(self._name)

    def __enter__(self: Self) -> Self:
        clock.cluster.set(self._name)
        return self

    def __exit__(
        self, kind: Optional[Type[BaseException]], error: Optional[BaseException], trace: Optional[TracebackType]
    ) -> None:
        self.close()

    async def __aenter__(self: Self) -> Self:
        return self.__enter__()

    async def __aexit__(
        self, kind: Optional[Type[BaseException]], error: Optional[BaseException], trace: Optional[TracebackType]
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<quark.testing.Cluster {self.url} {sorted(native.id for native in self._running())}>"


async def _on_loop(begin: Callable[..., Any], *arguments: Any) -> None:
    from ._runtime.event_loop import bridge

    ended, _ = begin(bridge(), *arguments)
    await ended


def _id(host: Host) -> str:
    if isinstance(host, str):
        return host
    if isinstance(host, Base):
        return host._native.id
    raise TypeError(f"host={host!r}: must be a silo, a client or an id, not {type(host).__name__}")
