"""Tells whether a task has yet to see its cancellation, so that the losers of a race leave their steps first."""

from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    import asyncio


def is_about_to_be_cancelled(task: "asyncio.Task[Any]") -> bool:
    """`Task.cancelling` needs Python 3.11."""
    awaited = getattr(task, "_fut_waiter", None)
    return bool(getattr(task, "_must_cancel", False) or awaited is not None and awaited.cancelled())
