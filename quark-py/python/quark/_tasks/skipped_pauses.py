"""While a test waits for the result of a job, the clock of its cluster skips the pauses between that job's attempts.

The skipped time counts towards the wait's timeout, so that the wait ends as it would by the real clock.
"""

import contextlib
import math
import threading
from collections.abc import Iterator
from typing import Any, Callable, Optional

from .. import _quark
from .._runtime import clock
from .._runtime.errors import QuarkError, QuarkTimeoutError
from .._runtime.types import Seconds
from .._silo.stores import Location
from .._sql import stand_in
from .._workflows.jobs import job_info, step_infos

#: The seconds between two looks at the job.
_INTERVAL = 0.05


def result(location: Location, job: str, wait: Callable[[], Any], timeout: Optional[Seconds], is_awaited: bool) -> Any:
    """Returns ``wait()``, which is awaitable if `is_awaited`."""
    cluster = stand_in.test_cluster()
    if cluster is None or cluster not in clock.networks or location.url != f"memory://{cluster}":
        return wait()
    skipper = _Skipper(cluster, location, job, timeout)
    if not is_awaited:
        with skipper.running():
            return wait()
    answer = wait()

    async def awaited() -> Any:
        with skipper.running():
            return await answer

    return awaited()


class _Skipper:
    def __init__(self, cluster: str, location: Location, job: str, timeout: Optional[Seconds]) -> None:
        self._cluster, self._network, self._location, self._job = cluster, clock.networks[cluster], location, job
        self._end = _quark.now(cluster) + (math.inf if timeout is None else _quark.checked_time("timeout", timeout))
        self._is_over = threading.Event()
        self._has_seen_pause = False

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        thread = threading.Thread(target=self._watch, name="quark-test-clock", daemon=True)
        thread.start()
        try:
            yield
        except QuarkTimeoutError as error:
            if not self._has_seen_pause:
                raise
            advice = "in a test, result() without a timeout skips the pauses between attempts, as advance(…) does"
            raise QuarkTimeoutError(f"{error.message}; {advice}", delivered=error.delivered) from None
        finally:
            self._is_over.set()
            thread.join()

    def _watch(self) -> None:
        while not self._is_over.wait(_INTERVAL):
            with contextlib.suppress(QuarkError):  # The wait itself reports a job that is unknown.
                due = min(self._next_attempts(self._job), default=None)
                if due is not None:
                    self._has_seen_pause = True
                    if due < self._end:
                        self._network.jump(max(0.0, due - _quark.now(self._cluster)))

    def _next_attempts(self, job: str) -> Iterator[float]:
        """Yields the times for which a job and its children pause."""
        handle = self._location.jobs().job(job)
        info = job_info(handle.info(None))
        if info.retry_at is not None:
            yield info.retry_at.timestamp()
        for step in step_infos(handle.steps(None)) if info.ended is None else ():
            if step.child is not None and step.ended is None:
                yield from self._next_attempts(step.child)
