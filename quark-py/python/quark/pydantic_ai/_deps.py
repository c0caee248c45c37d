"""Marks the data within ``deps``, so that a replay can tell whether the change of a completed tool is still there."""

import hashlib
import itertools
import re
from collections import deque
from collections.abc import Iterable
from datetime import date, time, timedelta
from enum import Enum
from functools import cached_property
from numbers import Number
from pathlib import PurePath
from typing import Any
from uuid import UUID

from .._actors.base import Actor
from .._values.comparison import field_names
from .._values.messages import shortened

_SCALARS = (type(None), str, bytes, Number, date, time, timedelta, Enum, UUID, PurePath)
_COLLECTIONS = (dict, list, tuple, deque, set, frozenset)
#: The number of places that are looked at, the outer ones first. Each call of a tool does so twice, on the event loop.
_MOST = 10_000
#: The name of a field whose loss does no harm.
_TRANSIENT = re.compile(r"^_|(^|_)cache[sd]?($|_)", re.IGNORECASE)


def marks_of(deps: object) -> dict[str, str]:
    """Returns a digest for each place that has data. Caches, clients and actors have none."""
    marks: dict[str, str] = {}
    found: list[tuple[str, Any]] = [("deps", deps)]
    seen: set[int] = set()
    for place, value in found:
        if isinstance(value, _SCALARS):
            marks[place] = _digest([value])
        elif id(value) not in seen and not isinstance(value, Actor):
            seen.add(id(value))
            if isinstance(value, (set, frozenset)) and len(value) <= _MOST:
                marks[place] = _digest(one if isinstance(one, _SCALARS) else None for one in [*value])
            elif isinstance(value, _COLLECTIONS):
                marks[place] = str(len(value))
            elif field_names(type(value)) is not None:
                marks[place] = "data"
            members = itertools.islice(_members_of(value, value is deps), _MOST - len(found))
            found += [(place + way, member) for way, member in members]
    return marks


def changes_between(before: dict[str, str], after: dict[str, str]) -> dict[str, str]:
    """Returns the first marks that have changed, as they were. A place that has got a client does not count."""
    changed = (item for item in before.items() if after.get(*item) != item[1])
    return dict(itertools.islice(changed, 100))


def _members_of(value: Any, is_whole: bool) -> Iterable[tuple[str, Any]]:
    if isinstance(value, dict):
        items = list(itertools.islice(value.items(), _MOST))  # Another tool may change it from a thread.
        ways = ((f".{key}" if str(key).isidentifier() else f"[{shortened(key)}]", member) for key, member in items)
        return (one for one in ways if not _TRANSIENT.search(one[0][1:]))
    if isinstance(value, (list, tuple, deque)):
        return ((f"[{position}]", member) for position, member in enumerate([*itertools.islice(value, _MOST)]))
    if (names := field_names(type(value))) is None:
        fields = dict(getattr(value, "__dict__", {}))
        # A client has more than data, such as a socket or a lock.
        names = tuple(fields) if is_whole or all(map(_is_data, fields.values())) else ()
        names = tuple(name for name in names if not isinstance(getattr(type(value), name, None), cached_property))
    return ((f".{name}", getattr(value, name, None)) for name in names if not _TRANSIENT.search(name))


def _is_data(value: object) -> bool:
    return isinstance(value, (*_SCALARS, *_COLLECTIONS)) or field_names(type(value)) is not None


def _digest(values: Iterable[object]) -> str:
    return hashlib.sha256(repr(sorted(map(repr, values))).encode()).hexdigest()[:8]
