"""A test cluster without PostgreSQL stands in for it: it holds the messages of transactions until its next `settle` or `advance`."""

from typing import Callable, Dict, List, Optional, Tuple

from .. import _quark
from .._runtime import clock, process
from .._runtime.errors import NoSiloError

#: By the name of each open test cluster.
_held: Dict[str, List[Callable[[_quark.SiloOrClient], object]]] = {}
#: Likewise, the ids of jobs by their aliases. A job gets its id when it is sent, but its transaction needs one before that.
_job_ids: Dict[str, Dict[str, Optional[str]]] = {}
#: Likewise, the URL of the store in which tasks are started, and the name of the cluster there.
_stores: Dict[str, Tuple[str, str]] = {}


def current() -> Optional[str]:
    """Returns the name of the running code's test cluster, if that stands in."""
    cluster = clock.cluster.get()
    if cluster is None or cluster not in _held:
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


def hold(cluster: str, send: Callable[[_quark.SiloOrClient], object]) -> None:
    _held.get(cluster, []).append(send)


def hold_job(cluster: str, alias: str, start: Callable[[_quark.SiloOrClient], str]) -> None:
    ids = _job_ids.get(cluster, {})
    ids[alias] = None
    hold(cluster, lambda native: ids.update({alias: start(native)}))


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
        sender = _any_of(cluster)
        _held[cluster].pop(0)(sender)


def remove(cluster: str) -> None:
    _held.pop(cluster, None)
    _job_ids.pop(cluster, None)
    _stores.pop(cluster, None)


def _any_of(cluster: str) -> _quark.SiloOrClient:
    for native in process.running_in(cluster):
        return native
    raise NoSiloError("a test cluster takes the messages of transactions only while one of its silos runs")
