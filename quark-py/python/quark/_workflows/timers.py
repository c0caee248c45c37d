"""Finds a timer of asyncio around a wait, a child or a race. It begins anew in each replay, so the job is held."""

import asyncio
from typing import Any, Optional

from .._fence.waiting_tasks import line_of_timer, tasks_around
from .step_levels import Level


def timer_around(task: "Optional[asyncio.Task[Any]]", level: Level) -> Optional[str]:
    """Returns the line of the program at which such a timer runs, also around an outer step."""
    for one in level.outwards():
        if task is None:
            break
        tasks = list(tasks_around(task, last=one.task))
        if line := next(filter(None, map(line_of_timer, tasks)), None):
            return line
        task = one.waiter if any(id(other) == one.task for other in tasks) else None
    return None


def problem_of_timer(name: str, line: str) -> str:
    return (
        f"a timer of asyncio at {line} limits {name!r}, but would begin anew in each replay; "
        "use timeout= for a wait, .timeout() for a child, or quark.race with a quark.sleep branch"
    )
