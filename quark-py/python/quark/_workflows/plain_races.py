"""Warns of uses of ``asyncio.wait`` and ``as_completed`` that can lose a signal or repeat an effect.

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

    def wait_begins(self, futures: Collection[Any]) -> None:
        if (level := self._level()) is None or not level.open_losers:
            return
        for signal in filter(None, map(_signal_of, futures)):
            loser = level.open_losers.pop(signal, None)
            if loser is not None and loser not in futures and _has_value(loser):
                _warn(
                    "a wait has taken the signal %r after it had lost its race, so the signal is lost unless the job "
                    "has read that task's result; use quark.race in new jobs",
                    signal,
                )

    def wait_ends(self, done: Collection[Any], pending: Collection[Any]) -> None:
        if not pending or (level := self._level()) is None:
            return
        level.open_losers.update({signal: task for task in pending if (signal := _signal_of(task))})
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


def _signal_of(future: Any) -> Optional[str]:
    return getattr(_plan_of(future), "signal", None)


def _has_value(task: "asyncio.Task[Any]") -> bool:
    return task.done() and not task.cancelled() and task.exception() is None and task.result() is not None


def _warn(text: str, *values: object) -> None:
    """Warns once for each line of the program. Integrations keep the order of their own branches."""
    for frame, line in traceback.walk_stack(sys._getframe()):
        module = str(frame.f_globals.get("__name__"))
        if not module.startswith((__name__, "quark._fence.", "asyncio.")):
            if not is_owner(module):
                place = f"{frame.f_code.co_filename}:{line}"
                warn_once(f"{place} {text}", f"%s: {text}", place, *values)
            return
