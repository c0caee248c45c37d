"""A blocking ``result()`` on the event loop of a silo, which cannot run its ``async`` code meanwhile.

1. A job that has ended, or ends without that loop, gives its result. If that takes long, a warning names the wait.
2. The wait raises an error once the job is known to need the loop, because it would never end.
"""

import contextlib
import math
import time
import weakref
from collections.abc import Iterator
from typing import TYPE_CHECKING, Callable, Optional, TypeVar

from .. import _quark
from .errors import QuarkError, QuarkTimeoutError, ReentrantError
from .logging import warn_once
from .process import bridges, current_bridge
from .types import Seconds

if TYPE_CHECKING:
    import asyncio

_Result = TypeVar("_Result")

#: The seconds before the first check, because a job whose code has ended needs no loop to store its outcome. They
#: double for each further check, so that a slow store can answer.
_FIRST_CHECK = 0.5
#: The timeout of a check's questions to the store, in seconds.
_LOOKUP = 2.0
_OPEN = ("queued", "running", "waiting")
_ADVICE = "await the result of a handle from `task.ajob(id)`, quark.Silo or quark.Client"


class ReentrantTimeoutError(ReentrantError, QuarkTimeoutError):
    """Ends a wait with a timeout early. The program may expect that timeout, and then lets the loop run."""


class AsyncWork:
    """The tasks and actor classes that one silo runs on its event loop."""

    def __init__(self, silo: _quark.SiloOrClient, *, tasks: set[str], actors: set[str]) -> None:
        self._silo, self._tasks, self._actors = silo, tasks, actors
        self._bridge: Callable[[], Optional[_quark.Bridge]] = lambda: None

    def start_on(self, bridge: _quark.Bridge) -> None:
        self._bridge = weakref.ref(bridge)
        _started.add(self)

    def runs_on(self, bridge: _quark.Bridge) -> bool:
        return self._bridge() is bridge and self._silo.is_running

    def includes(self, job: str) -> bool:
        """Returns whether a job has not ended, and needs this silo's loop for itself, a step or a child."""
        name, actor_id = _quark.actor_of_job(job)
        is_own_actor = name in self._actors and self._silo.owns(name, actor_id)
        try:
            handle = self._silo.jobs(_LOOKUP).job(job)
            if is_own_actor or self._takes_task(name) or (self._bridge(), name, actor_id) in _async_steps:
                _id, _method, status, *_ = handle.info(None)
                return status in _OPEN
            steps = handle.steps(None)
        except QuarkError:  # The job belongs to another cluster, or the store is away, which the wait outlasts.
            return False
        return any(self.includes(child) for _, status, _, _, _, _, _, child, *_ in steps if child and status in _OPEN)

    def _takes_task(self, name: str) -> bool:
        """Other workers help only until this one claims a job of the task, which a blocked loop does not prevent."""
        if name not in self._tasks:
            return False
        has_help = any(name in other.actors for other in self._silo.silos() if other.silo_id != self._silo.id)
        return not has_help or name in dict(self._silo.running_tasks())


_started: "weakref.WeakSet[AsyncWork]" = weakref.WeakSet()
#: For each ``def`` job that waits for an ``async`` step: the bridge of that step's loop, and the job's type and id.
_async_steps: list[tuple[Optional[_quark.Bridge], str, str]] = []


@contextlib.contextmanager
def async_step(loop: "asyncio.AbstractEventLoop", name: str, actor_id: str) -> Iterator[None]:
    """Surrounds the wait of a ``def`` job for a step on an event loop."""
    step = bridges.get(loop), name, actor_id
    _async_steps.append(step)
    try:
        yield
    finally:
        _async_steps.remove(step)


def wait_for_job(job: str, wait: Callable[[Optional[Seconds]], _Result], timeout: Optional[Seconds]) -> _Result:
    """Returns ``wait(timeout)``, which blocks this thread."""
    bridge = current_bridge()
    blocked = [] if bridge is None else [work for work in list(_started) if work.runs_on(bridge)]
    seconds = _quark.checked_time("timeout", timeout) if blocked and timeout is not None else math.inf
    if not blocked or seconds <= _FIRST_CHECK:
        return wait(timeout)
    end, name = time.monotonic() + seconds, _quark.actor_of_job(job)[0]
    interval = _FIRST_CHECK
    while (now := time.monotonic()) < end:
        try:
            return wait(min(end - now, interval))
        except QuarkTimeoutError:
            if time.monotonic() < min(end, now + interval):  # The timeout is another one, such as that of a request.
                raise
            if any(work.includes(job) for work in blocked):
                kind = ReentrantError if timeout is None else ReentrantTimeoutError
                raise kind(f"result() blocks the event loop that has to run the job {job}; {_ADVICE}") from None
        text = "result() of %s blocks the event loop of a silo, which runs no `async` code meanwhile; %s"
        warn_once(f"result of {name} on a loop", text, name, _ADVICE)
        interval *= 2
    raise QuarkTimeoutError(f"the job {job} has not ended within {seconds:g} s; it goes on")
