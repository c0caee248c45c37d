"""The actor classes that the fixture ``quark_worker`` runs."""

import collections
import contextlib
import inspect
import sys
import weakref
from collections.abc import Iterator
from typing import Any

from ._actors.base import Actor
from ._runtime.errors import QuarkError
from ._sql import stand_in
from ._tasks.task import all_tasks
from .testing import Cluster

_is_runnable: "weakref.WeakKeyDictionary[type, bool]" = weakref.WeakKeyDictionary()


@contextlib.contextmanager
def running(cluster: Cluster, name: str) -> Iterator[None]:
    """Runs them until the test creates a silo with actors of its own, which may have other dependencies."""
    with contextlib.ExitStack() as stack:
        if actors := _actors(cluster):
            stack.enter_context(cluster.worker("imported-actors", actors=actors))
            stack.enter_context(stand_in.before_other_actors(name, stack.close))
        yield


def _actors(cluster: Cluster) -> list[Any]:
    """Leaves out a class that needs arguments, and one whose name another class or a task has too."""
    found = [kind for kind in dict.fromkeys(_subclasses(Actor)) if _is_of_module(kind) and _can_run(cluster, kind)]
    names = collections.Counter([*(kind.type_name for kind in found), *(task.name for task in all_tasks())])
    return [kind for kind in found if names[kind.type_name] == 1]


def _subclasses(base: Any) -> Iterator[Any]:
    for kind in base.__subclasses__():
        yield kind
        yield from _subclasses(kind)


def _is_of_module(kind: Any) -> bool:
    is_public = not kind.__name__.startswith("_") and not kind.__module__.startswith("quark.")
    is_named = getattr(sys.modules.get(kind.__module__), kind.__name__, None) is kind
    return is_public and is_named and not inspect.isabstract(kind)


def _can_run(cluster: Cluster, kind: Any) -> bool:
    if kind not in _is_runnable:
        try:
            cluster.silo("probe", actors=[kind])
        except (TypeError, QuarkError):
            _is_runnable[kind] = False
        else:
            _is_runnable[kind] = True
    return _is_runnable[kind]
