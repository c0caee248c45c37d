"""Tells from the callbacks of asyncio who waits for a future, as for the order of parallel steps."""

import asyncio
import functools
from collections.abc import Callable
from typing import Any

from . import fallback
from .ordered_asyncio import Completions

_OF_GATHER = "gather.<locals>._done_callback"
_OF_GROUP = "TaskGroup._on_task_done"


def waiters_of(future: Any) -> list[Callable[..., Any]]:
    try:
        return [one for one, _ in future._callbacks or () if not only_keeps_books(one)]
    except (AttributeError, TypeError, ValueError):
        fallback.warn("asyncio's futures", "parallel steps are slower, and timers around waits may go unnoticed")
        return []


def only_keeps_books(callback: Any) -> bool:
    """Quark's own callbacks do, and that for the call graph of Python 3.14."""
    if isinstance(getattr(callback, "__self__", None), Completions):
        return False
    is_own = str(getattr(callback, "__module__", "")).startswith("quark.")
    return is_own or getattr(getattr(callback, "func", None), "__name__", "") == "_discard_awaited_by"


def joiner_of(callback: Any) -> Any:
    """Returns the task or the future that waits with this callback. Anything else may be a race."""
    name, owner = getattr(callback, "__qualname__", ""), getattr(callback, "__self__", None)
    if isinstance(callback, functools.partial) and getattr(callback.func, "__module__", "") == "asyncio.tasks":
        return next(filter(asyncio.isfuture, callback.args), None)  # Of `wait_for`, before Python 3.12.
    if name.endswith(_OF_GATHER) or name.startswith("shield.") and callback.__closure__:
        outer = dict(zip(callback.__code__.co_freevars, callback.__closure__)).get("outer")
        return outer and outer.cell_contents
    if name == _OF_GROUP:
        return getattr(owner, "_parent_task", None)
    return owner if asyncio.isfuture(owner) else None


def group_of(callback: Any) -> object:
    """Returns what stands for the `gather` or `TaskGroup` that has this callback, or None."""
    name = getattr(callback, "__qualname__", "")
    return getattr(callback, "__self__", callback) if name.endswith((_OF_GATHER, _OF_GROUP)) else None
