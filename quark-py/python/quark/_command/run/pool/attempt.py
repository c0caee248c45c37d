"""One run of a task, as its worker sees it. The native job decides when its code is told to stop, and given up."""

import contextlib
import threading
import time
from collections.abc import Iterable
from typing import Any, Callable, Optional

from .... import _quark
from ...._host.lifecycle import Job, Runner
from ...._runtime.errors import QuarkError
from .messages import Ending

#: The seconds in which code without a grace, as at the end of a drain, can still run its `finally` blocks.
LAST_WORD = 0.5
#: The same for code that is unwound after its grace. The native job waits a little longer.
_UNWINDING = 0.8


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
    """Ends the run, and whatever its child has left open."""

    def __init__(self, runner: Runner, job: Job) -> None:
        job.run_in_process()
        self._runner, self._job = runner, job
        self._turn: Optional[Job] = None
        self._transaction: Optional[_quark.Transaction] = None
        self._ending: Optional[Ending] = None
        #: Taken by the report of the child or by its death, whichever comes first.
        self._outcome = threading.Lock()
        self._knows_of_stop = False
        self._kill_at: Optional[float] = None

    def take_turn(self, job: Job) -> Job:
        ticket: Any = _Ticket()
        job.await_turn(ticket, ticket.prepare)
        turn: Job = ticket.job
        self._turn = turn
        return turn

    def join_transaction(self, turn: _quark.Job) -> _quark.Transaction:
        self._transaction = turn.join_transaction()
        return self._transaction

    def proceed(self, job: Job) -> None:
        self._runner.proceed(job)

    def note_cancelled_call(self) -> None:
        """The code may have learned from a step that its run is over, as at each suspension, and is cleaning up."""
        self._knows_of_stop = True

    def needs_interruption(self) -> bool:
        if not self._job.is_cancelled:
            self._knows_of_stop = False  # Only a step was cancelled, such as the loser of a race.
            return False
        return not self._knows_of_stop and self._ending is None and not self._job.is_committing

    def begins_unwinding(self) -> bool:
        """Returns True once, if the grace is over and the worker is about to exit."""
        if self._kill_at is not None or not self._job.must_unwind:
            return False
        self._kill_at = time.monotonic() + _UNWINDING
        return True

    def must_be_killed(self, *, was_interrupted: bool) -> bool:
        if self._kill_at is None and self._job.is_given_up and not self._job.must_unwind:
            self._kill_at = time.monotonic() + (0 if was_interrupted else LAST_WORD)
        return self._kill_at is not None and time.monotonic() >= self._kill_at

    def report(self, ending: Optional[Ending]) -> bool:
        """Returns whether the run will end as the child asks."""
        if ending is not None and self._outcome.acquire(blocking=False):
            self._ending = ending
        return self._ending is not None

    def abandon(self, death: str, natives: Iterable[object]) -> None:
        """Follows the end of the child, which had references to `natives`. The calls that it has made then return."""
        if self._transaction is not None:
            self._transaction.end((None, "its process has ended"))
        if self._turn is not None:
            with contextlib.suppress(RuntimeError):  # The turn has ended.
                self._runner.proceed(self._turn.fail("its process has ended", changed=True, refusal=True))
        if self._outcome.acquire(blocking=False):
            with contextlib.suppress(QuarkError, RuntimeError):  # The silo has stopped.
                self._job.process_ended(death)
        for native in natives:
            if isinstance(native, _quark.OpenStep):
                native.end()

    def end(self, death: str) -> Optional[Job]:
        """Ends the run as its child has reported, or else as `death` says."""
        return self._job.fail(f"its process {death}") if self._ending is None else self._ending.apply(self._job)
