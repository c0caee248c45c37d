"""``--pool process``: each ``def`` task runs in a child process, so a hang, a crash or a leak harms only that task.

1. A child runs one task at a time, on its main thread, with the ordinary `Runner`. The native objects of the job
   stay in the worker, and the child calls them through a socket. So it has no connection to the store.
2. Code that the native job tells to stop gets ``CancelledError``. If it is given up, its process group is killed.
3. The end of a child fails only its attempt. One that was interrupted, or has grown too much, is replaced.
4. A keeper starts the children, and ends them with the worker, however that ends.

`start_method` chooses between forks and imports. `child` and `attempt` are the worker's side; `child_main`, `link` and
`stand_ins` are that of a child; `messages` and `progress_slot` lie between them.
"""

import asyncio
import os
import threading
import time
from typing import Any, Callable, Optional

from ...._host.lifecycle import Job, Runner
from ...._runtime import configuration
from ...._runtime.logging import warn_once
from ..logs import Log
from .attempt import LAST_WORD
from .child import Child
from .keeper import Keeper
from .messages import Welcome

#: The seconds for which a task waits after no process could be started for it.
_PAUSE = 5.0
#: The seconds for which a process may load its program before its worker is degraded.
_LONGEST_START = 300

log = Log("quark.task")


class Pool:
    """The children of one worker. `max_memory` is in bytes. `on_broken` is called if the keeper has ended.

    `grace` is the longest that a task has set, or 0. A child has that time for its own end.
    """

    def __init__(
        self,
        keeper: Keeper,
        silo: Any,
        size: int,
        max_memory: Optional[int],
        grace: float,
        on_broken: Callable[[], object],
    ) -> None:
        self._keeper, self._size, self._max_memory, self._on_broken = keeper, size, max_memory, on_broken
        self._grace, self._loop = grace, asyncio.get_running_loop()
        variables = {name: value for name, value in os.environ.items() if name.startswith("QUARK_")}
        choice, wants_memory = configuration.of_worker(), max_memory is not None
        self._welcome = Welcome(silo._native, silo._context.store, variables, choice, wants_memory)
        self._lock = threading.Lock()
        #: The one that has run last is at the end, and runs next.
        self._idle = [self._new_child() for _ in range(size)]
        self._busy: set[Child] = set()
        #: Those that were replaced, and may still be flushing.
        self._retired: list[Child] = []
        self._is_closed = False
        self._loop.add_reader(keeper, self._keeper_has_ended)

    def _new_child(self) -> Child:
        return Child(self._keeper, self._welcome, self._loop)

    def _keeper_has_ended(self) -> None:
        self._loop.remove_reader(self._keeper)
        self._on_broken()

    def problem_of_start(self) -> Optional[str]:
        """Waits until the first children can run tasks. Returns why one cannot."""
        return next((f"a process of the pool {child.kill()}" for child in self._idle[:] if not child.is_ready()), None)

    def run(self, runner: Runner, job: Job) -> Optional[Job]:
        """Runs a task, on the thread that would otherwise run its code. Returns the next job, as `Runner` does."""
        try:
            child = self._take(job)
        except OSError as error:
            log.warning("%s waits, because no process can be started for it: %s", runner.actor_type, error)
            job.advise(_PAUSE)
            return job.fail(f"no process could be started for it: {error}")
        try:
            return child.run(runner, job, self._grace)
        finally:
            self._put_back(child, runner.actor_type)

    def _take(self, job: Job) -> Child:
        """There may be more tasks than slots, because one that waits gives up its slot before its process."""
        while True:
            with self._lock:
                is_new = not self._idle
                child = self._new_child() if is_new else self._idle.pop()
                self._busy.add(child)
            if child.is_new:
                job.excuse_delay(_LONGEST_START)
            if child.is_ready():
                return child
            ending = child.kill()
            with self._lock:
                self._busy.remove(child)
            if is_new:
                raise OSError(f"it {ending}")

    def _put_back(self, child: Child, task: str) -> None:
        is_too_large = self._max_memory is not None and child.memory > self._max_memory
        if is_too_large and child.is_ready():
            log.info("%s has left its process with %d MB, so that is replaced", task, child.memory >> 20)
            if child.first_memory > (self._max_memory or 0):
                text = "--max-memory is below the %d MB with which a process begins, so each runs only one task"
                warn_once(text, text, child.first_memory >> 20)
        with self._lock:
            self._busy.remove(child)
            has_room = not self._is_closed and len(self._idle) + len(self._busy) < self._size
            if has_room and not is_too_large and child.is_ready():
                return self._idle.append(child)
            child.retire(self._grace)
            self._retired = [one for one in (*self._retired, child) if not one.has_ended]
            if has_room:
                try:
                    self._idle.insert(0, self._new_child())
                except OSError:
                    pass  # The next task that finds none tries again, and says so.

    def close(self) -> None:
        """Ends all children. Those that still have a task are killed, because another worker may run that now."""
        self._loop.remove_reader(self._keeper)
        with self._lock:
            self._is_closed = True
            idle, busy, self._idle = self._idle + self._retired, list(self._busy), []
        end = time.monotonic() + LAST_WORD
        for child in busy:
            child.kill(after=end - time.monotonic())
        for child in idle:
            child.retire(self._grace)
        for child in idle:
            child.wait()
