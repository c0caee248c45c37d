"""Finds the store in which this process starts its tasks, and keeps it open."""

import functools
import os
import threading
import time
from typing import Any, Callable, NamedTuple, Optional, Protocol

from .. import _quark
from .._runtime import configuration, logging, process
from .._runtime.around import Around
from .._runtime.configuration import Source
from .._runtime.errors import InvalidArgumentError, QuarkError
from .._runtime.logging import warn_once
from .._runtime.requests import running_store
from .._sql import eager_store, stand_in
from .._sql.cancellations import Cancellation
from .._sql.outbox import Batch, Message
from .._sql.signals import Signal
from .._sql.statements import Execute
from . import environment, local_cluster

#: The seconds for which a fork waits until a file of SQLite is closed.
_CLOSING = 2.0

_lock = threading.Lock()
_open: "dict[Location, _OpenStore]" = {}
#: The stores in Redis that have passed their checks.
_fit: "set[Location]" = set()
#: What a forked child has inherited, and must neither use nor close.
_inherited: "list[_OpenStore]" = []


class _OpenStore:
    """Follows a file of SQLite that is deleted and made anew. Unlike a silo, it holds nothing of the old one."""

    def __init__(self, url: str, cluster: Optional[str]) -> None:
        configuration.check_slashes(url)
        if configuration.is_loading():  # A worker may create its file.
            url = local_cluster.file_url(url) or url
        self._jobs = _quark.Jobs.in_store(url, cluster)
        self._file, self._cluster = local_cluster.file_url(url), cluster
        self._inode = self._current_inode()

    def jobs(self) -> _quark.Jobs:
        if self._file is not None and (inode := self._current_inode()) not in (None, self._inode):
            self._jobs, self._inode = _quark.Jobs.in_store(self._file, self._cluster), inode
        return self._jobs

    def _current_inode(self) -> Optional[int]:
        try:
            return None if self._file is None else os.stat(self._file.removeprefix("sqlite:")).st_ino
        except OSError:
            return None


class Location(NamedTuple):
    """A store, and the cluster within it."""

    url: str
    cluster: str

    def jobs(self, *, is_named: bool = False) -> _quark.Jobs:
        """Returns its jobs. A silo of this process shares its connections, and tells the workers of each change.

        `is_named` says that an argument has named the cluster.
        """
        for native, location in list(process.stores.items()):
            if location == self and (found := native.own_store()) is not None:
                return found
        with _lock:
            if self not in _open:
                logging.install()
                # Only a server asks whether the cluster is named. A test's store does not depend on the settings.
                is_named = is_named or self.url.startswith(("memory:", "sqlite:"))
                _open[self] = _OpenStore(self.url, self.cluster if is_named else configuration.if_named(self.cluster))
            return _open[self].jobs()

    def is_unchecked_redis(self) -> bool:
        return self.url.startswith("redis") and self not in _fit

    def check_redis(self) -> None:
        """Raises the error of a Redis that would refuse each start, but not of one that is away. It passes once."""
        if self.is_unchecked_redis():
            try:
                _quark.Store(self.url, self.cluster).load("Probe", "-")
                _fit.add(self)
            except QuarkError as error:
                if not error.retryable and error.delivered == "no":
                    raise

    def __repr__(self) -> str:
        return f"<the store of the cluster {self.cluster!r}>"  # The URL may have a password.


class Framework(Protocol):
    """A web framework whose settings name the store, and whose transactions take the starts of tasks."""

    def location(self) -> Location: ...

    def variables(self) -> dict[str, str]:
        """Returns the settings of a worker, such as ``listen``."""

    def around_runs(self) -> Around:
        """Returns what surrounds each run of a worker, and looks after its connections and transactions."""

    def has_lost_all_connections(self) -> bool:
        """Returns whether jobs that were given up hold all that jobs may have."""

    def close_connections(self) -> None:
        """Precedes a fork."""

    def end_queries_with_process(self) -> None:
        """Prepares a process that may be interrupted or killed within a query."""

    def plain(self, value: Any) -> Any:
        """Returns arguments without the framework's lazy values."""

    def send(self, message: Message) -> str:
        """Starts a task, and returns the id of its job."""

    async def send_async(self, message: Message) -> str: ...

    def send_many(self, batch: Batch) -> Optional[list[str]]:
        """The same for many. Returns None, and sends nothing, if they need no connection or transaction of it."""

    async def send_many_async(self, batch: Batch) -> Optional[list[str]]: ...

    def signal(self, signal: Signal) -> Optional[bool]:
        """Sends it with the running transaction, and returns whether there is a job. None without a transaction."""

    async def signal_async(self, signal: Signal) -> Optional[bool]: ...

    def started(self) -> list[str]:
        """Returns the ids of the jobs that the running transaction has started."""

    def cancel(self, cancellation: Cancellation) -> None:
        """Cancels one of those, if that transaction commits."""

    def at_commit(self, work: Callable[[], object], hand_in: Callable[[Execute], None]) -> None:
        """Has blocking work done after the commit of the running transaction, or at once without one.

        A transaction on the store's database first runs `hand_in`.
        """

    async def at_commit_async(self, work: Callable[[], object], hand_in: Callable[[Execute], None]) -> None: ...

    def before_wait(self) -> bool:
        """Runs what a test has started. Returns whether a job that has not ended by now will not end by itself."""


framework: Optional[Framework] = None


def sender() -> Optional[Framework]:
    """Returns the framework, unless the running code belongs to a silo or a test that has another store."""
    if framework is None:
        return None
    is_elsewhere = stand_in.test_cluster() is None and running_store() is not None
    return None if is_elsewhere and running_store() != framework.location() else framework


def location(task: str, *, may_be_eager: bool = True) -> Location:
    """Returns the store of the running job, of a test, or of this process. That of ``eager`` takes only tasks."""
    found = running_store() or stand_in.store_of(stand_in.test_cluster())
    if found is None and may_be_eager and (eager := eager_store.current()) is not None:
        found = eager.location
    if found is None and configuration.is_loading():
        configuration.note_early_start(*(found := (framework and framework.location()) or _of_process(task)))
    return Location(*(found or (framework and framework.location()) or _of_test_silo() or _of_process(task)))


def of_cluster(cluster: Optional[str]) -> Optional[_quark.Jobs]:
    """Returns the store that the settings name for a cluster, if they do. None is the default cluster."""
    if stand_in.test_cluster() is not None:
        return None
    url, name, *_ = configuration.choose()
    if framework is not None and url is not None:
        url, name = framework.location()
    is_same = name in (None, cluster or configuration.DEFAULT_CLUSTER)
    return jobs_if_usable(url, cluster) if url is not None and is_same else None


def jobs_if_usable(url: str, cluster: Optional[str]) -> Optional[_quark.Jobs]:
    """Opens a store for a client, which can do without."""
    found = Location(url, cluster or configuration.DEFAULT_CLUSTER)
    try:
        return None if url.startswith("memory:") else found.jobs(is_named=cluster is not None)
    except QuarkError as error:
        warn_once(f"unusable store of {found.cluster}", "starts and handles need a running silo: %s", error)
        return None


def _of_test_silo() -> Optional[tuple[str, str]]:
    """A thread that a test has begun does not know of the test's cluster."""
    silos = list(process.stores.items()) if stand_in.clusters() else []
    found = {store for native, store in silos if native.is_running and stand_in.store_of(native.network)}
    if len(found) > 1:
        problem = "the silos of this process have different stores or clusters"
        raise InvalidArgumentError(f"a task cannot be started from here: {problem}; start it within an actor or a task")
    return next(iter(found), None)


def _of_process(task: str) -> tuple[str, str]:
    choice = environment.with_folder(configuration.of_process())
    url, source = choice.storage, choice.sources.get("storage")
    if source in (None, environment.FOLDER) or url is None:
        return _file_of_folder(task, url), choice.cluster
    silos = [
        native for native, store in list(process.stores.items()) if store == (url, choice.cluster) and native.is_running
    ]
    if url.startswith("memory:") and not silos:
        raise InvalidArgumentError(f"{source}={url!r}: is within one process, and this one runs no silo")
    if not any(task in process.types.get(native, ()) for native in silos):
        has_silo = bool(silos) or configuration.is_loading() or configuration.of_worker() is not None
        _compare_once(Source(str(source), url, choice.cluster), has_silo)
    return url, choice.cluster


def _compare_with_folder(own: Source, has_silo: bool) -> None:
    """Refuses a start in a file and a cluster that neither the worker in this folder nor another known one reads.

    It only warns if there may be workers that it cannot see: those of a server, or those of this process.
    """
    file, runs = local_cluster.file_url(own.storage), [run for run in local_cluster.all_runs() if run.storage]
    known = [*runs, *local_cluster.runs_of_file(file)] if runs and file else runs
    if not runs or any(run.storage == file and run.cluster == own.cluster for run in known):
        return
    place = f"{_quark.storage_text(file or str(own.storage))} ({own.name}, cluster {own.cluster})"
    other = f"the worker in this folder has {runs[0].storage} (cluster {runs[0].cluster})"
    if file is None or has_silo:
        logging.logger("quark.handler").warning("tasks are started in %s, but %s", place, other)
    else:
        advice = "give both the same store and cluster, as with QUARK_STORAGE and QUARK_CLUSTER"
        raise InvalidArgumentError(f"the task would be started in {place}, but {other}; {advice}")


_compare_once: Callable[[Source, bool], None] = functools.lru_cache(maxsize=1024)(_compare_with_folder)


def _file_of_folder(task: str, url: Optional[str]) -> str:
    """Returns the URL with its whole path. Only a worker creates that file."""
    runs, path = local_cluster.all_runs(), os.path.abspath(str(url).removeprefix("sqlite:"))
    if url is None or not (runs or os.path.exists(path)):
        problem = f"there is no file {path}" if url else "that of the worker in this folder is a server"
        raise InvalidArgumentError(
            f"{task} has no store to be started in: {problem}. Give the URL of a database to "
            "quark.configure(storage=…) or in QUARK_STORAGE, or run `quark run MODULE` in this folder first; in a "
            "test, use the fixture quark_worker"
        )
    if not runs:
        _warn_of_no_worker(url.removeprefix("sqlite:"))
    return f"sqlite:{path}"


def _warn_of_no_worker(path: str) -> None:
    text = "no worker has %s open, so tasks wait there until `quark run MODULE` runs in this folder"
    warn_once(f"no worker for {path}", text, path)


def close(url: str) -> None:
    """Lets go of the store of a test that has ended."""
    with _lock:
        for location in [location for location in _open if location.url == url]:
            del _open[location]


def _before_fork() -> None:
    """SQLite would take the parent's locks for the child's own, so no file may be open."""
    _lock.acquire()
    files = [location for location in _open if location.url.startswith("sqlite:")]
    left, end = _quark.open_files() - len(files), time.monotonic() + _CLOSING
    for location in files:
        del _open[location]
    while files and _quark.open_files() > left and time.monotonic() < end:
        time.sleep(0.001)


def _in_child() -> None:
    _inherited.extend(_open.values())
    _open.clear()
    _lock.release()


os.register_at_fork(before=_before_fork, after_in_parent=_lock.release, after_in_child=_in_child)
