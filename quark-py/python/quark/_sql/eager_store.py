"""The store in memory in which tasks are started while ``eager`` is set. `_tasks/eager.py` runs them."""

import os
import threading
import uuid
from typing import Callable, NamedTuple, Optional

from .. import _quark
from .._runtime import configuration
from .._runtime.logging import warn_once
from .._runtime.requests import running_store
from . import stand_in


class EagerStore(NamedTuple):
    """A test cluster without a lasting silo."""

    name: str
    network: _quark.Network

    @property
    def location(self) -> tuple[str, str]:
        """Its URL, and the name of the cluster within it."""
        return f"memory://{self.name}", "quark"


#: Returns the store of a framework's running test, which takes the place of the process's own.
of_framework: Callable[[], Optional[EagerStore]] = lambda: None  # noqa: E731

_lock = threading.Lock()
_own: Optional[EagerStore] = None


def current() -> Optional[EagerStore]:
    """Returns None without ``eager``, in the jobs of another silo, and while a test has a cluster of its own."""
    global _own
    if not configuration.is_eager():
        return None
    if (of_test := of_framework()) is not None:
        return of_test
    with _lock:
        name, location = (None, None) if _own is None else (_own.name, _own.location)
        if running_store() not in (None, location) or stand_in.clusters() - {name}:
            return None
        if _own is None:
            name = f"eager-{uuid.uuid4().hex}"
            _own = EagerStore(name, _quark.Network(name, 1.0, False))
            _own.network.skip_schedules(True)
            stand_in.add(name)
        return _own


def for_driver() -> Optional[str]:
    """Returns the name of the store that holds what a transaction of psycopg or asyncpg sends for a task."""
    if (store := current()) is None:
        return None
    text = (
        "`eager` cannot see the commit of a connection of quark.sql, so its tasks run only at the next start or when "
        "their handle is asked, and also after a rollback"
    )
    warn_once("eager with a driver", text)
    return store.name


def drop() -> Optional[EagerStore]:
    """Has the next start begin with an empty store. Returns the old one."""
    global _own
    with _lock:
        old, _own = _own, None
        if old is not None:
            old.network.close()
            stand_in.remove(old.name)
        return old


def _in_child() -> None:
    """The jobs of the parent must not run in each of its children."""
    global _lock, _own
    if _own is not None:
        stand_in.remove(_own.name)
    _lock, _own = threading.Lock(), None


os.register_at_fork(after_in_child=_in_child)
