"""Finds the store in which this process starts its tasks, and keeps it open."""

import functools
import os
import threading
import time
from typing import Any, Callable, NamedTuple, Optional, Protocol

from .. import _quark
from .._runtime import configuration, logging, process
from .._runtime.configuration import Choice
from .._runtime.errors import InvalidArgumentError, QuarkError
from .._runtime.logging import warn_once
from .._runtime.requests import running_store
from .._sql import eager_store, stand_in
from .._sql.outbox import Batch, Message
from .._sql.signals import Signal
from . import environment, local_cluster

#: The seconds for which a fork waits until a file of SQLite is closed.
_CLOSING = 2.0
_SILO = "the store of this process's silo"

_lock = threading.Lock()
_open: "dict[Location, _OpenStore]" = {}
#: What a forked child has inherited, and must neither use nor close.
_inherited: "list[_OpenStore]" = []


class _OpenStore:
    """Follows a file of SQLite that is deleted and made anew. Unlike a silo, it holds nothing of the old one."""

    def __init__(self, url: str, cluster: str) -> None:
        configuration.check_slashes(url)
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

    def jobs(self) -> _quark.Jobs:
        """Returns its jobs. A silo of this process shares its connections, and tells the workers of each change."""
        for native, location in list(process.stores.items()):
            if location == self and (found := native.own_store()) is not None:
                return found
        with _lock:
            if self not in _open:
                logging.install()
                _open[self] = _OpenStore(self.url, self.cluster)
            return _open[self].jobs()

    def __repr__(self) -> str:
        return f"<the store of the cluster {self.cluster!r}>"  # The URL may have a password.


class Framework(Protocol):
    """A web framework whose settings name the store, and whose transactions take the starts of tasks."""

    def location(self) -> Location: ...

    def variables(self) -> dict[str, str]:
        """Returns the settings of a worker, such as ``storage``."""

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

    def after_commit(self, work: Callable[[], object]) -> None:
        """Has it done after the commit of that transaction."""

    def at_commit(self, work: Callable[[], object]) -> None:
        """Has blocking work done after the commit of the running transaction, or at once without one."""

    async def at_commit_async(self, work: Callable[[], object]) -> None: ...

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
    """Returns the first store there is. That of ``eager`` takes only tasks."""
    found = running_store() or stand_in.store_of(stand_in.test_cluster())
    if found is None and may_be_eager and (eager := eager_store.current()) is not None:
        found = eager.location
    found = found or (framework and framework.location()) or _of_settings(task) or _of_folder()
    if found is None:
        raise InvalidArgumentError(
            f"{task} has no store to be started in: give the URL of a database to quark.configure(storage=…) or in "
            "QUARK_STORAGE, or run `quark run MODULE` in this folder first; in a test, use the fixture quark_worker"
        )
    return Location(*found)


def of_cluster(cluster: str) -> Optional[_quark.Jobs]:
    """Returns the store that the settings of this process name for a cluster, if they do."""
    if stand_in.test_cluster() is not None:
        return None
    if framework is not None:
        url, name = framework.location() if framework.variables() else (None, None)
    else:
        url, name = configuration.value("storage"), configuration.value("cluster")
    return jobs_if_usable(url, cluster) if url is not None and (name or cluster) == cluster else None


def jobs_if_usable(url: str, cluster: str) -> Optional[_quark.Jobs]:
    """Opens a store for a client, which can do without."""
    try:
        return None if url.startswith("memory:") else Location(url, cluster).jobs()
    except QuarkError as error:  # The setting may be meant for other programs.
        warn_once(f"unusable store of {cluster}", "starts and handles need a running silo: %s", error)
        return None


def _of_settings(task: str) -> Optional[tuple[str, str]]:
    if not process.stores:
        chosen = configuration.resolve("storage")
        return None if chosen is None else _outside_of_silos(chosen, configuration.cluster())
    silos = {native: location for native, location in list(process.stores.items()) if native.is_running}
    # A thread that a test has begun does not know of the test's cluster.
    is_in_test = any(stand_in.store_of(native.network) for native in silos)
    chosen = _of_silos(task, silos) if is_in_test else configuration.resolve("storage", lambda: _of_silos(task, silos))
    if chosen is None or chosen.reason == _SILO:
        return next(iter(silos.values()), None)
    found = chosen.value, configuration.cluster()
    if found in silos.values():
        return found
    found = _outside_of_silos(chosen, found[1])
    if any(task in process.types.get(native, ()) for native in silos):
        text = "%s is started in the store of %s, but this process runs it with another storage or cluster"
        warn_once(f"other store of {task}", text, task, chosen.reason)
    return found


def _outside_of_silos(storage: Choice, cluster: str) -> tuple[str, str]:
    """Checks a store that no silo of this process has."""
    url, reason = storage
    if url.startswith("memory:"):
        raise InvalidArgumentError(f"{reason}={url!r}: is within one process, and this one runs no silo")
    _compare_once(url, cluster, reason)
    return url, cluster


def _of_silos(task: str, silos: "dict[_quark.SiloOrClient, tuple[str, str]]") -> Optional[Choice]:
    found = set(silos.values())
    if len(found) > 1:
        problem = "the silos of this process have different stores or clusters"
        raise InvalidArgumentError(f"{task} cannot be started from here: {problem}; start it within an actor or a task")
    if found and not any(task in process.types.get(native, ()) for native in silos):
        _compare_once(*next(iter(found)), f"{_SILO}, which does not run {task}")
    return next((Choice(url, _SILO) for url, _ in found), None)


def _compare_with_folder(url: str, cluster: str, origin: str) -> None:
    """Warns if this process starts tasks where the worker in its folder does not look."""
    runs = [run for run in local_cluster.all_runs() if run.storage]
    if runs and not any(local_cluster.is_same(run.storage, url) and run.cluster == cluster for run in runs):
        text = "tasks are started in %s (%s, cluster %s), but the worker in this folder has %s (cluster %s)"
        place = _quark.storage_text(local_cluster.file_url(url) or url)
        logging.logger("quark.handler").warning(text, place, origin, cluster, runs[0].storage, runs[0].cluster)


_compare_once: Callable[[str, str, str], None] = functools.lru_cache(maxsize=1024)(_compare_with_folder)


def _of_folder() -> Optional[tuple[str, str]]:
    # A worker's own import cannot wait for its end.
    is_default = environment.defaults.get("storage") == local_cluster.DEFAULT_STORAGE
    url, runs = local_cluster.DEFAULT_STORAGE if is_default else local_cluster.storage(), local_cluster.all_runs()
    if url is None:
        return None
    if not runs:
        _warn_of_no_worker(url.removeprefix("sqlite:"))
    cluster = configuration.value("cluster") or next((run.cluster for run in runs), "quark")
    return "sqlite:" + os.path.abspath(url.removeprefix("sqlite:")), cluster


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
