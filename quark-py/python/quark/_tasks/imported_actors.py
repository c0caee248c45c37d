"""The actor classes that ``eager`` and the fixture ``quark_worker`` run without being told of them."""

import collections
import inspect
import sys
import weakref
from collections.abc import Iterator
from typing import Any

from .._actors.base import Actor
from .._runtime.errors import QuarkError
from . import definition

_is_runnable: "weakref.WeakKeyDictionary[type, bool]" = weakref.WeakKeyDictionary()


def runnable(url: str) -> list[Any]:
    """Leaves out a class that needs arguments, and one whose name another class or a task has too."""
    found = [kind for kind in dict.fromkeys(_subclasses(Actor)) if _is_of_module(kind) and can_run(url, kind)]
    names = collections.Counter([*(kind.type_name for kind in found), *definition.defined])
    return [kind for kind in found if names[kind.type_name] == 1]


def _subclasses(base: Any) -> Iterator[Any]:
    for kind in base.__subclasses__():
        yield kind
        yield from _subclasses(kind)


def _is_of_module(kind: Any) -> bool:
    is_public = not kind.__name__.startswith("_") and not kind.__module__.startswith("quark.")
    is_named = getattr(sys.modules.get(kind.__module__), kind.__name__, None) is kind
    return is_public and is_named and not inspect.isabstract(kind)


def can_run(url: str, kind: Any) -> bool:
    """Returns whether a silo of the test cluster with this URL accepts the class as it is."""
    from .._silo.asyncio_api import Silo

    if kind not in _is_runnable:
        try:
            Silo("probe", membership=url, storage=url, actors=[kind])
        except (TypeError, QuarkError):
            _is_runnable[kind] = False
        else:
            _is_runnable[kind] = True
    return _is_runnable[kind]
