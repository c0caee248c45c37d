"""Notes what ``asyncio.wait`` leaves pending, and warns of uses of it and ``as_completed`` that can repeat an effect.

`quark.race` renames the steps of its branches, so that advice is for new jobs only.
"""

import asyncio
import contextvars
import sys
import traceback
from collections.abc import Collection
from typing import TYPE_CHECKING, Any, Optional

from .._fence.waiting_tasks import is_owner
from .._runtime.logging import warn_once

if TYPE_CHECKING:
    from .step_levels import Level, LevelFinder


class PlainRaces:
    """Observes those two functions within jobs."""

    def __init__(self, level_in: "LevelFinder") -> None:
        self._level_in = level_in

    def _level(self) -> "Optional[Level]":
        return self._level_in(contextvars.copy_context())

    def has_no_order(self) -> None:
        level = self._level()
        # A step without inner ones is never replayed, whatever its libraries do.
        if level is None or level.step is None or level.begun or level.unawaited:
            _warn(
                "a job waits for a set whose tasks have no distinct names, so a replay may get them in another order; "
                "pass a list, or use quark.race in new jobs"
            )

    def wait_ends(self, done: Collection[Any], pending: Collection[Any], options: dict[str, Any]) -> None:
        if not pending or (level := self._level()) is None or (place := _place()) is None:
            return
        awaits_all = options.get("return_when", asyncio.ALL_COMPLETED) == asyncio.ALL_COMPLETED
        level.leave_pending(pending, id(asyncio.current_task()), place, has_timed_out=awaits_all or not done)
        winner = next((plan for plan in map(_plan_of, done) if plan and plan.kind == "signal"), None)
        if winner and level.live_branches > sum(_plan_of(task) is not None for task in pending):
            if not all(map(_plan_of, pending)):
                _warn(
                    "the wait %r has won against a coroutine, which may have begun further steps after the signal was "
                    "sent; use quark.race in new jobs",
                    winner.name,
                )


def _plan_of(future: Any) -> Any:
    """Returns None unless this is the task of a single step or wait."""
    return getattr(future.get_coro(), "_plan", None) if isinstance(future, asyncio.Task) else None


def _warn(text: str, *values: object) -> None:
    """Warns once for each line of the program."""
    if (place := _place()) is not None:
        warn_once(f"{place} {text}", f"%s: {text}", place, *values)


def _place() -> Optional[str]:
    """Returns the line that has called asyncio; None within Quark, and for integrations, which order their branches."""
    for frame, line in traceback.walk_stack(sys._getframe()):
        module = str(frame.f_globals.get("__name__"))
        if not module.startswith((__name__, "quark._fence.", "asyncio.")):
            return None if is_owner(module) or module.startswith("quark.") else f"{frame.f_code.co_filename}:{line}"
    return None
