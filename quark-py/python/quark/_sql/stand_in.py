"""A test cluster without PostgreSQL stands in for it: it holds the messages of transactions until its next `settle` or `advance`."""

import contextlib
from typing import Callable, Dict, Iterator, List, Optional, Tuple

from .. import _quark
from .._runtime import clock, process
from .._runtime.errors import NoSiloError

#: By the name of each open test cluster.
_held: Dict[str, List[Callable[[], object]]] = {}
#: Likewise, the ids of jobs by their aliases. A job gets its id when it is sent, but its transaction needs one before that.
_job_ids: Dict[str, Dict[str, Optional[str]]] = {}
#: Likewise, the URL of the store in which tasks are started, and the name of the cluster there.
_stores: Dict[str, Tuple[str, str]] = {}
#: The test clusters that also count on threads which their test has not begun, such as those of a server.
_for_all: List[str] = []


@contextlib.contextmanager
def for_all_threads(cluster: str) -> Iterator[None]:
    _for_all.append(cluster)
    try:
        yield
    finally:
        _for_all.remove(cluster)


def test_cluster() -> Optional[str]:
    """Returns the name of the running code's test cluster."""
    return next((name for name in (clock.cluster.get(), *reversed(_for_all)) if name in _held), None)


def current() -> Optional[str]:
    """The same, if that stands in."""
    if (cluster := test_cluster()) is None:
        return None
    return None if any(native.stores_in_postgres for native in process.running_in(cluster)) else cluster


def add(cluster: str) -> None:
    _held[cluster], _job_ids[cluster], _stores[cluster] = [], {}, (f"memory://{cluster}", "quark")


def set_store(cluster: Optional[str], store: Tuple[str, str]) -> None:
    """Does nothing unless this is the name of an open test cluster."""
    if cluster is not None and cluster in _stores:
        _stores[cluster] = store


def store_of(cluster: Optional[str]) -> Optional[Tuple[str, str]]:
    return _stores.get(cluster or "")


def hold(cluster: str, send: Callable[[], object]) -> None:
    _held.get(cluster, []).append(send)


def hold_job(cluster: str, alias: str, start: Callable[[], Optional[str]]) -> None:
    ids = _job_ids.get(cluster, {})
    ids[alias] = None
    hold(cluster, lambda: ids.update({alias: start()}))


def job_id(given: str) -> str:
    """Returns the id for an alias, and any other text as it is. A job that is still held is sent, so that the caller can wait for it."""
    for cluster, ids in list(_job_ids.items()):
        if isinstance(given, str) and given in ids:
            if ids[given] is None:
                send_held(cluster)
            return ids[given] or given
    return given


def send_held(cluster: str) -> None:
    while _held.get(cluster):
        _held[cluster].pop(0)()


def has_held(cluster: str) -> bool:
    return bool(_held.get(cluster))


def alias_of(job: str) -> str:
    """Returns the id by which a test knows a job."""
    return next((alias for ids in list(_job_ids.values()) for alias, id in list(ids.items()) if id == job), job)


def jobs_of(cluster: str) -> _quark.Jobs:
    """Returns the jobs in the store of a test cluster, in which no silo need run."""
    of_silos = (native.jobs_in_store() for native in process.running_in(cluster))
    return next(filter(None, of_silos), None) or _quark.Jobs.in_store(*_stores[cluster])


def remove(cluster: str) -> None:
    _held.pop(cluster, None)
    _job_ids.pop(cluster, None)
    _stores.pop(cluster, None)


def any_of(cluster: str) -> _quark.SiloOrClient:
    for native in process.running_in(cluster):
        return native
    raise NoSiloError("a test cluster takes the messages of transactions only while one of its silos runs")
