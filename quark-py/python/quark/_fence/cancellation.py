"""Tells whether a task has yet to see its cancellation, so that the losers of a race leave their steps first."""

from typing import TYPE_CHECKING, Any

from . import fallback

if TYPE_CHECKING:
    import asyncio


def is_about_to_be_cancelled(task: "asyncio.Task[Any]") -> bool:
    """`Task.cancelling` needs Python 3.11."""
    inner: Any = task
    try:
        return bool(inner._must_cancel or inner._fut_waiter is not None and inner._fut_waiter.cancelled())
    except AttributeError:
        fallback.warn("asyncio's tasks", "a step right after a cancellation counts as a parallel one")
        return False
