"""State of this process: silos and clients, bridges of event loops, and handlers for exits and forks.

Separate from ``event_loop`` so that blocking programs do not import asyncio, which takes a third of an idle silo's memory.
"""

import atexit
import functools
import inspect
import os
import sys
import threading
import weakref
from typing import TYPE_CHECKING, Any, Callable, Generator, List, Optional

from .. import _quark
from . import logging
from .errors import NotRunningError

if TYPE_CHECKING:
    import asyncio

#: The bridges by event loop, and their lock.
bridges: "weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, _quark.Bridge]" = weakref.WeakKeyDictionary()
lock = threading.Lock()

#: All silos and clients. Used by ``quark.testing``.
silos_and_clients: "weakref.WeakSet[Any]" = weakref.WeakSet()
#: The silos that have started. They serve until they are stopped, even if the program drops them.
_serving: "set[Any]" = set()
#: For the silos that have one, the URL of the store and the name of the cluster. Tasks are started there.
stores: "weakref.WeakKeyDictionary[_quark.SiloOrClient, tuple[str, str]]" = weakref.WeakKeyDictionary()
#: The names of the tasks and actor classes that each of those silos runs.
types: "weakref.WeakKeyDictionary[_quark.SiloOrClient, set[str]]" = weakref.WeakKeyDictionary()
#: By the URL of a store, the ``postgres_credentials`` of its silo.
credentials: "dict[str, Any]" = {}


def keep_serving(silo: Any) -> None:
    """Keeps a silo until it is released, and forgets those that have ended in another way."""
    _serving.difference_update([one for one in list(_serving) if not one.is_running])
    _serving.add(silo)


def release(silo: Any) -> None:
    """Lets go of a silo that stops."""
    _serving.discard(silo)


def new_native(kind: Any, /, *values: Any) -> Any:
    """Creates an object of the native module that is to meet those of a silo. The pool has its worker do that."""
    return kind(*values)


def close_dead_bridges() -> None:
    """Drops the events of closed loops, so that nothing waits for them."""
    with lock:
        dead = [bridge for loop, bridge in bridges.items() if loop.is_closed()]
    for bridge in dead:
        bridge.close()


def current_bridge() -> "Optional[_quark.Bridge]":
    """Returns the bridge of the event loop running on this thread, if any."""
    loop = _running_loop()
    return None if loop is None else bridges.get(loop)


def has_running_loop() -> bool:
    """Returns whether an event loop is running on this thread. If so, the thread must not block."""
    return _running_loop() is not None


def _running_loop() -> "Optional[asyncio.AbstractEventLoop]":
    asyncio = sys.modules.get("asyncio")
    try:
        return None if asyncio is None else asyncio.get_running_loop()
    except RuntimeError:
        return None


def is_async(caller: Any) -> bool:
    """Returns whether the calls of a silo or client have to be awaited."""
    return has_async_calls(type(caller))


#: Like `is_async`, for a class.
has_async_calls: Callable[[Any], bool] = functools.lru_cache(maxsize=None)(lambda kind: inspect.iscoroutinefunction(kind.call))


class Done:
    """An already completed awaitable, for methods that work with or without ``await``."""

    def __await__(self) -> Generator[Any, None, None]:
        yield from ()


def _on_exit() -> None:
    _quark.begin_exit()
    try:
        logging.close()
    except NotRunningError:
        pass  # In a forked child, in which nothing can log.


def _after_fork_in_child() -> None:
    _quark.after_fork_in_child()
    if not _quark.is_forked():
        bridges.clear()  # They belong to the parent.


atexit.register(_on_exit)
os.register_at_fork(after_in_child=_after_fork_in_child)


def running_in(cluster: str) -> "List[_quark.SiloOrClient]":
    """Returns the silos and clients that run in the test cluster of this name."""
    return [native for native in list(silos_and_clients) if native.network == cluster and native.is_running]
