"""A test cluster without PostgreSQL stands in for it: it holds the messages of transactions until its next `settle` or `advance`."""

import contextlib
from typing import Any, Callable, Dict, Iterator, List, NamedTuple, Optional, Tuple

from .. import _quark
from .._runtime import clock, process
from .._runtime.errors import NoSiloError


class Held(NamedTuple):
    """A start, a signal or a message."""

    #: The id of the job that it concerns, if anybody knows that.
    job: Optional[str]
    #: A start, as `Jobs.store_all` takes it.
    request: Any
    #: Sends any other.
    send: Optional[Callable[[], object]] = None
    #: Returns False if its transaction was rolled back.
    holds: Callable[[], bool] = lambda: True
    #: It cancels its job, whose start may be held too.
    withdraws: bool = False


#: By the name of each open test cluster.
_held: Dict[str, List[Held]] = {}
#: Likewise, the URL of the store in which tasks are started, and the name of the cluster there.
_stores: Dict[str, Tuple[str, str]] = {}
#: Likewise, the id that each key has got first, because PostgreSQL would give that out again.
_ids: Dict[str, Dict[Tuple[str, ...], str]] = {}
#: The test clusters that also count on threads which their test has not begun, such as those of a server.
_for_all: List[str] = []
#: By the name of a test cluster, what stops the actors that its fixture runs.
_stops: Dict[str, Callable[[], None]] = {}
#: Likewise, what returns the running client through which a test itself uses ``quark.ref``.
clients: Dict[str, Callable[[], Any]] = {}
#: Returns that of a framework's running test, which creates its cluster only on demand.
client_of_framework: Callable[[], Any] = lambda: None  # noqa: E731


@contextlib.contextmanager
def for_all_threads(cluster: str) -> Iterator[None]:
    _for_all.append(cluster)
    try:
        yield
    finally:
        _for_all.remove(cluster)


@contextlib.contextmanager
def before_other_actors(cluster: str, stop: Callable[[], None]) -> Iterator[None]:
    _stops[cluster] = stop
    try:
        yield
    finally:
        del _stops[cluster]


def make_room_for_actors(cluster: Optional[str]) -> None:
    """Precedes the start of a silo with actors."""
    if (stop := _stops.get(cluster or "")) is not None:
        stop()


def test_cluster() -> Optional[str]:
    """Returns the name of the running code's test cluster."""
    if not _held:
        return None
    return next((name for name in (clock.cluster.get(), *reversed(_for_all)) if name in _held), None)


def test_client() -> Any:
    """Returns the client for the code of a test; None outside of tests."""
    return client_of_framework() or clients.get(test_cluster() or "", lambda: None)()


def current() -> Optional[str]:
    """Returns the name of the running code's test cluster, if that stands in."""
    if (cluster := test_cluster()) is None:
        return None
    return None if any(native.stores_in_postgres for native in process.running_in(cluster)) else cluster


def add(cluster: str) -> None:
    _held[cluster], _stores[cluster] = [], (f"memory://{cluster}", "quark")


def clusters() -> "set[str]":
    """Returns the names of the open test clusters."""
    return set(_held)


def set_store(cluster: Optional[str], store: Tuple[str, str]) -> None:
    """Does nothing unless this is the name of an open test cluster."""
    if cluster is not None and cluster in _stores:
        _stores[cluster] = store


def store_of(cluster: Optional[str]) -> Optional[Tuple[str, str]]:
    return _stores.get(cluster or "")


def hold(cluster: str, held: Held) -> None:
    _held.get(cluster, []).append(held)


def id_of_key(key: Tuple[str, ...], new: str) -> str:
    """Returns the id for the job of a start with a key; `new` outside of test clusters."""
    return new if (cluster := test_cluster()) is None else _ids.setdefault(cluster, {}).setdefault(key, new)


def held_starts(cluster: str) -> List[str]:
    """Returns the ids of the jobs that are yet to be stored."""
    return [one.job for one in list(_held.get(cluster, ())) if one.job and one.request and one.holds()]


def send_held_for(job: str) -> None:
    """Sends what is held if some of it concerns this job, so that the caller can wait for that."""
    for cluster, held in list(_held.items()):
        if any(one.job == job for one in list(held)):
            send_held(cluster)


def send_held(cluster: str) -> None:
    """Starts that follow each other share a commit."""
    held = _held.get(cluster, [])
    while held:
        first, starts = held.pop(0), []
        if first.send is not None:
            if first.holds():
                first.send()
            continue
        while held and held[0].send is None:
            starts.append(held.pop(0))
        cancelled = [one.job for one in list(held) if one.job and one.withdraws and one.holds()]
        jobs_of(cluster).store_all([one.request for one in (first, *starts) if one.holds()], cancelled)


def send_held_in_test() -> None:
    """Has a test cluster take what transactions have sent, as PostgreSQL would have by now."""
    if (cluster := test_cluster()) is not None:
        send_held(cluster)


def has_held(cluster: str) -> bool:
    return bool(_held.get(cluster))


def jobs_of(cluster: str) -> _quark.Jobs:
    """Returns the jobs in the store of a test cluster, in which no silo need run."""
    of_silos = (native.own_store() for native in process.running_in(cluster))
    return next(filter(None, of_silos), None) or _quark.Jobs.in_store(*_stores[cluster])


def remove(cluster: str) -> None:
    _held.pop(cluster, None)
    _stores.pop(cluster, None)
    _ids.pop(cluster, None)
    clients.pop(cluster, None)


def any_of(cluster: str) -> _quark.SiloOrClient:
    for native in process.running_in(cluster):
        return native
    raise NoSiloError("a test cluster takes the messages of transactions only while one of its silos runs")
