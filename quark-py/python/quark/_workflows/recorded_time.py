"""``quark.now``, whose answers a workflow records."""

import linecache
import sys
from datetime import datetime, timezone
from types import FrameType
from typing import Optional

from .._runtime import clock
from .step_levels import last_in_branch, running_steps

#: The most callers that tell one reading from another, so that a helper which returns the time does not hide them.
_CALLERS = 4


def now() -> datetime:
    """Returns the current time, in UTC. In a test, :meth:`~quark.testing.Cluster.advance` moves it.

    In a workflow it needs no step, because a replay gets the time that the first run has got. In the methods of an
    actor it is the time of the store, by which reminders and messages become due.
    """
    time, steps = clock.now(), running_steps()
    if steps is None:
        return time
    recalled = steps.recall_time(time.timestamp(), last_in_branch.get()[1], _running_lines(sys._getframe(1)))
    return datetime.fromtimestamp(recalled, timezone.utc)


def _running_lines(frame: Optional[FrameType]) -> str:
    """Returns their text, which outlasts more deploys than their numbers."""
    lines: list[str] = []
    while frame is not None and len(lines) < _CALLERS:
        if str(frame.f_globals.get("__name__")).partition(".")[0] in ("quark", "asyncio"):
            break
        lines.append(linecache.getline(frame.f_code.co_filename, frame.f_lineno).strip())
        frame = frame.f_back
    return ascii(lines)
