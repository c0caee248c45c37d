"""One run of a task, as its worker sees it: the calls that its child makes, and what follows when that ends."""

import contextlib
import dataclasses
import logging
import time
from typing import Any, Callable, Optional

from ...._host.lifecycle import Job, Runner
from ...._runtime.errors import CallCancelledError, QuarkError
from .messages import Call, Ending

#: The seconds between the interruption of a child and its kill.
GRACE = 2.0

log = logging.getLogger("quark.task")


@dataclasses.dataclass
class _Step:
    #: None if it has no timeout that may interrupt it.
    timeout: Optional[float]
    has_undo: bool
    #: When its function has begun, if that still runs.
    began: Optional[float] = None


class _Ticket:
    """Waits for a turn in the place of a child's `Turn`."""

    job: Job
    _wake: Callable[[], object]

    def prepare(self, wake: Callable[[], object]) -> None:
        self._wake = wake

    def give(self, job: Job, proceed: object) -> None:
        self.job = job
        self._wake()


class Attempt:
    """The threads that serve a child call its first four methods, and the thread that watches the child the others."""

    def __init__(self, runner: Runner, job: Job) -> None:
        self._runner, self._job = runner, job
        self._steps: dict[Any, _Step] = {}
        self._turn: Optional[Job] = None
        self._transaction: Any = None
        #: The step that has timed out, or has ended its process. The rest of the run has no effect then, and the next
        #: run goes on from there.
        self._lost: Any = None
        #: What that step gets as the outcome of its attempt.
        self._report: Any = True
        #: The child has learned from a step that its run is over, as at each suspension.
        self.knows_of_cancellation = False

    def call(self, call: Call, *first: object) -> Any:
        """Calls a method of a native object."""
        native, name, values = call.native, call.method, call.values
        if self._lost is not None and name != "fail":
            if name in ("end", "cancel", "abandon", "interrupt", "advise", "name_cause"):
                return None
            if name == "should_stop":
                return True
            raise CallCancelledError("a step has timed out, so the task begins again in another process")
        if (step := self._steps.get(native)) is not None and name in ("begins", "next", "next_blocking", "end"):
            step.began = time.monotonic() if name == "begins" else None
        try:
            result = call.make(*first)
        except CallCancelledError:
            self.knows_of_cancellation = True
            raise
        if name == "begin":
            plan, holds_thread, _ = values
            # An event loop enforces the timeout itself, unless it is stuck.
            timeout = None if plan.has_undo else plan.timeout and plan.timeout + (0 if holds_thread else GRACE)
            self._steps[result] = _Step(timeout, plan.has_undo)
        elif name == "end":
            self._steps.pop(native, None)
        return result

    def join_transaction(self, turn: Any) -> Any:
        self._transaction = self.call(Call(turn, "join_transaction", (), {}))
        return self._transaction

    def take_turn(self, job: Job) -> Job:
        ticket = _Ticket()
        self.call(Call(job, "await_turn", [ticket, ticket.prepare], {}))
        self._turn = ticket.job
        return ticket.job

    def proceed(self, job: Job) -> None:
        self._runner.proceed(job)

    def is_over(self) -> bool:
        """Returns whether the run was cancelled, or one of its steps has timed out."""
        for native, step in list(self._steps.items()):
            began = step.began
            if self._lost is None and step.timeout and began is not None and time.monotonic() > began + step.timeout:
                self._lost = native
        return self._lost is not None or self._job.is_cancelled

    def abandon(self, death: str) -> None:
        """Ends what a child that has ended has left open, and with that the calls that wait for it."""
        running = {native: step for native, step in list(self._steps.items()) if step.began is not None}
        if running and not self.is_over() and not any(step.has_undo for step in running.values()):
            # Inner steps come after the one around them.
            self._lost, self._report = [*running][-1], (f"its process {death}", None, False, None, None)
            log.warning("%s has a step %r whose process %s", self._runner.actor_type, self._lost.name, death)
        if self._transaction is not None:
            self._transaction.end((None, "its process has ended"))
        if self._turn is not None:
            with contextlib.suppress(RuntimeError):  # It has ended.
                self._runner.proceed(self._turn.fail("its process has ended", None, True, True))
        for native in list(self._steps):
            if native is not self._lost:
                native.end()

    def end(self, ending: Optional[Ending], death: str) -> Optional[Job]:
        """Ends the run as its child has asked. Without an `ending`, the child has ended first, as `death` says."""
        job = self._job
        if self._lost is not None:
            with contextlib.suppress(QuarkError):
                self._lost.next_blocking(self._report)
            self._lost.end()
            job.advise(0)
            return job.fail("its process was lost in a step")
        if ending is not None:
            return ending.apply(job)
        if any(step.has_undo and step.began is not None for step in self._steps.values()):
            job.advise("crash")  # Nobody knows whether that step has taken effect.
        return job.fail(f"its process {death}")
