"""In Django's own tests, what a test starts is held, and runs in ``settle()`` on the test's connection."""

import contextlib
import functools
import threading
from collections.abc import Iterator
from typing import Any, Callable, Optional

from asgiref.sync import SyncToAsync
from django.db import connections

from .._actors.refusals import ActorError, StepFailed
from .._actors.retries import RetryLater
from .._runtime import process
from .._runtime.around import Run
from .._runtime.errors import HandlerFailedError
from .._runtime.process import has_running_loop
from .._runtime.types import Seconds
from .._silo.asyncio_api import Client
from .._sql import stand_in
from .._sql.eager_store import EagerStore
from ..testing import Cluster
from . import _connections, _internals, _project, _settings

_running: "Optional[_Test]" = None
#: What `setUpTestData` has started counts for each test of its class.
_held: "list[tuple[Callable[[str], stand_in.Held], _Fate]]" = []


class _Fate:
    """An ``on_commit`` hook, which Django drops if the transaction of a start is rolled back."""

    def __init__(self, connection: Any) -> None:
        self._connection, self._is_committed = connection, not connection.in_atomic_block
        if connection.in_atomic_block:  # A `SimpleTestCase` may not connect.
            _internals.on_commit(connection, self)
            if not is_in_test_case(connection):  # Another hook may run what the transaction has started.
                _internals.put_last_hook_first(connection)

    def __call__(self) -> None:
        self._is_committed = True

    def is_open(self) -> bool:
        return any(hook is self for hook in _internals.hooks(self._connection))

    def holds(self) -> bool:
        return self._is_committed or self.is_open()


def is_in_test_case(connection: Any) -> bool:
    """Returns whether the connection is in a transaction that a ``TestCase`` will roll back."""
    return _internals.blocks_of_test_case(connection) > 0


def is_in_charge() -> bool:
    """Returns False outside of tests, and in those that have a cluster or a silo of their own."""
    if _running is not None:
        return stand_in.test_cluster() == _running.name
    has_silo = any(native.is_running for native in list(process.stores))
    return _internals.is_testing() and stand_in.test_cluster() is None and not has_silo


def hold(request: Callable[[str], stand_in.Held]) -> None:
    """Keeps a request until ``settle()``, unless its transaction is rolled back by then. It gets the cluster's name."""
    cluster, fate = cluster_name(), _Fate(connections[_settings.database()])
    if _running is not None and cluster == _running.name:
        _held.append((request, fate))
    stand_in.hold(cluster, request(cluster)._replace(holds=fate.holds))


def cluster_name() -> str:
    """Returns the name of the running test's cluster."""
    return stand_in.test_cluster() or _test().name


def eager_store() -> Optional[EagerStore]:
    """Returns the cluster of the running test as the store of ``eager``."""
    return _test().eager_store if is_in_charge() else None


@contextlib.contextmanager
def running_eagerly() -> Iterator[dict[str, Any]]:
    """Yields the options of a worker on the test's connections. What it runs is left out of later tests, and of the
    failures that ``settle()`` raises.
    """
    _held.clear()
    with _test().allowing_failures() as options:
        yield options


def client() -> Optional[Client]:
    """Returns the client of a ``TestCase``."""
    return _test().client if is_in_charge() and is_in_test_case(connections[_settings.database()]) else None


def shared_connections() -> "Optional[contextlib.AbstractContextManager[None]]":
    """Returns what surrounds an atomic method in such a test."""
    return _running.atomic() if _running is not None and is_in_charge() else None


def settle(*, allow_failures: bool = False, timeout: Seconds = 30.0) -> None:
    """In a test: runs the tasks, jobs and messages that are due, on the test's own connection, until none is left.

    Raises the first exception with which one has failed, unless ``allow_failures`` is set. Jobs that wait, and further
    attempts, are left to :func:`advance`.
    """
    _checked("settle").run(lambda cluster: None, allow_failures, timeout)


def advance(
    seconds: Seconds = 0.0, *, minutes: float = 0.0, hours: float = 0.0, days: float = 0.0, allow_failures: bool = False
) -> None:
    """In a test: moves Quark's clock on, and runs what becomes due as :func:`settle` does."""

    test = _checked("advance")

    def move(cluster: Cluster) -> None:
        with test.sending_after_runs():
            cluster.advance(seconds, minutes=minutes, hours=hours, days=days)

    test.run(move, allow_failures, 30.0)


def _checked(function: str) -> "_Test":
    if not is_in_charge():
        raise RuntimeError(f"quark.django.{function}() is for Django's tests; with a fixture of Quark, use its own")
    if has_running_loop():
        raise RuntimeError(f"in an `async` test, use `await sync_to_async(quark.django.{function})()`")
    return _test()


def _test() -> "_Test":
    global _running
    if _running is None:
        _internals.after_each_test(_end_test)
        _running = _Test()
        _held[:] = [(request, fate) for request, fate in _held if fate.is_open()]
        for request, fate in _held:
            stand_in.hold(_running.name, request(_running.name)._replace(holds=fate.holds))
    return _running


def _end_test() -> None:
    global _running
    if _running is not None:
        _running.close()
        _running = None


class _Test:
    """The cluster of one test. Its actors run from their first use on, and its tasks only within `run`."""

    def __init__(self) -> None:
        self._stack = contextlib.ExitStack()
        self._cluster = Cluster(restart_jobs=True)
        self._cluster._hold_schedules()
        self.name: str = self._cluster._name
        self.eager_store = EagerStore(self.name, self._cluster._network)
        self._stack.callback(self._cluster.close)
        self._stack.enter_context(stand_in.for_all_threads(self.name))
        self._connections: list[Any] = []
        self._in_transaction = threading.RLock()
        self._failures: list[Exception] = []
        self._allowed: set[str] = set()
        self._sends_after_runs = False

    @functools.cached_property
    def _options(self) -> dict[str, Any]:
        """Lends the connections of this thread, and starts the actors. An `async` test may have begun on another."""
        self._connections = list(connections.all())
        for connection in self._connections:
            _connections.observe(connection)
            connection.inc_thread_sharing()
            self._stack.callback(connection.dec_thread_sharing)
        lent, executor = self._lent(), SyncToAsync.single_thread_executor
        executor.submit(lent.__enter__)  # An `async` test may be on that very thread.
        self._stack.callback(lambda: executor.submit(lent.__exit__, None, None, None).result())
        options = _project.options_for_tests(self._around)
        if options["actors"]:
            self._stack.enter_context(self._cluster.worker("actors", **{**options, "tasks": []}))
        return options

    @contextlib.contextmanager
    def _lent(self) -> Iterator[None]:
        """Gives this thread the connections of the test."""
        before = connections.all()
        for connection in self._connections:
            connections[connection.alias] = connection
        try:
            yield
        finally:
            for connection in before:
                connections[connection.alias] = connection

    @contextlib.contextmanager
    def atomic(self) -> Iterator[None]:
        with self._in_transaction, self._lent():
            yield

    @contextlib.contextmanager
    def _around(self, run: Run) -> Iterator[None]:
        try:
            with contextlib.nullcontext() if has_running_loop() else self._lent():
                yield
        except (ActorError, RetryLater, StepFailed):
            raise
        except Exception as error:
            if run.request is None or run.request._is_enqueued or run.request.reminder is not None:
                self._failures.append(error)
            raise
        finally:
            if self._sends_after_runs:
                with self._in_transaction:
                    stand_in.send_held(self.name)

    @contextlib.contextmanager
    def sending_after_runs(self) -> Iterator[None]:
        """While the clock moves, what a run has started must be sent at the time of that run."""
        self._sends_after_runs = True
        try:
            yield
        finally:
            self._sends_after_runs = False

    @contextlib.contextmanager
    def allowing_failures(self) -> Iterator[dict[str, Any]]:
        """Yields the options of a worker."""
        try:
            yield self._options
        finally:
            self._failures.clear()

    @functools.cached_property
    def client(self) -> Client:
        _project.check_has_work(self._options)
        client = self._cluster.client()
        client.blocking.start()
        self._stack.callback(client.blocking.stop)
        return client

    def run(self, then: Callable[[Cluster], None], allow_failures: bool, timeout: Seconds) -> None:
        options = {**self._options, "actors": [], "tasks": _project.work()["tasks"], "max_tasks": 1}
        _project.check_has_work({**options, "actors": self._options["actors"]})
        with self._cluster.worker("tasks", **options) if options["tasks"] else contextlib.nullcontext():
            self._settle(allow_failures, timeout)
            then(self._cluster)
            self._settle(allow_failures, timeout)

    def _settle(self, allow_failures: bool, timeout: Seconds) -> None:
        ended: Optional[HandlerFailedError] = None
        while True:  # What runs may start more.
            try:
                self._cluster.settle(timeout)
            except HandlerFailedError as error:
                ended = None if error.message in self._allowed else error
                self._allowed.add(error.message)
            if not stand_in.has_held(self.name):
                break
        failures, self._failures = self._failures, []
        first = failures[0] if failures else ended
        if first is not None and not allow_failures:
            raise first

    def close(self) -> None:
        self._stack.close()
