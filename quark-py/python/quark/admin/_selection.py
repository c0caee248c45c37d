"""Jobs that an operator has selected, and what is done to all of them."""

import dataclasses
import itertools
import math
import time
from collections.abc import Iterator, Sequence
from typing import Callable, NamedTuple, Optional

from .. import _quark
from .._runtime.errors import InvalidArgumentError, QuarkError
from .._values.messages import shortened
from .._workflows.jobs import JobInfo
from ._filter import Filter, Found
from ._records import Cause, Progress, Skipped

#: The id of a job, and its retries when it was found.
Target = tuple[str, Optional[int]]
Watcher = Callable[[Progress], object]

#: For each action, the status of the jobs that it takes unless the filter names one.
ACTIONS = {"retry": "problem", "run-again": "problem", "cancel": "open", "dismiss": "problem"}
#: The most jobs between two reports of progress.
_BATCH = 512
#: The seconds between two announcements to the silos.
_ANNOUNCEMENTS = 1.0


class ActionOptions(NamedTuple):
    """How an action is carried out."""

    rate: Optional[float] = None
    force: bool = False
    without_signals: bool = False


class JobSelection:
    """The jobs that fit a filter. Returned by :meth:`Admin.jobs`. Iterating yields each as a :class:`quark.JobInfo`.

    An action takes the jobs that :meth:`count` has counted for it, or else those that fit when it begins. It handles
    up to ``rate`` jobs a second, calls ``progress`` on the way, and returns what it has done and skipped. It may be
    interrupted and repeated, also by two people at once.
    """

    def __init__(self, native: _quark.Admin, conditions: Filter, is_allowed: bool = True) -> None:
        self._native, self._filter, self._is_allowed = native, conditions, is_allowed
        self._counted: dict[str, list[Target]] = {}

    def __iter__(self) -> Iterator[JobInfo]:
        return (found.job for page in self._filter.pages(self._native) for found in page)

    def _found(self, status: str) -> Iterator[list[Found]]:
        return dataclasses.replace(self._filter, status=self._filter.status or status).pages(self._native)

    def count(self, action: Optional[str] = None) -> int:
        """Returns the number of the jobs; with ``retry``, ``run-again``, ``cancel`` or ``dismiss``, of those that
        this action would look at.
        """
        if action is None:
            return sum(map(len, self._found("")))
        if action not in ACTIONS:
            raise InvalidArgumentError(f"action={shortened(action)}: must be one of {', '.join(ACTIONS)}")
        conditions = dataclasses.replace(
            self._filter, status=self._filter.status or ACTIONS[action], must_be_complete=True
        )
        found = {one.job.id: one for page in conditions.pages(self._native) for one in page}
        # A child follows its parent, except that each is dismissed by itself.
        parents = () if action == "dismiss" else found
        lines: dict[str, list[Found]] = {}
        for one in sorted(found.values(), key=lambda one: one.job.sent):
            if one.job.parent not in parents:
                lines.setdefault(one.job.id.rpartition(":")[0], []).append(one)
        # The end of a cancelled job would let the next one begin.
        sign = -1 if action == "cancel" else 1
        in_order = (sorted(line, key=lambda one: sign * one.number) for line in lines.values())
        jobs = [(one.job.id, one.retries) for line in in_order for one in line]
        self._counted[action] = list(jobs)
        return len(jobs)

    def causes(self) -> list[Cause]:
        """Groups the jobs by their errors, the commonest first. Without a ``status``, it takes the problems."""
        return causes_among(itertools.chain.from_iterable(self._found("problem")))

    def retry(
        self, *, rate: Optional[float] = None, force: bool = False, progress: Optional[Watcher] = None
    ) -> Progress:
        """Resumes the jobs at the steps that have failed. With ``force``, also those that are older than their keys."""
        return self.apply("retry", rate=rate, force=force, progress=progress)

    def run_again(
        self,
        *,
        rate: Optional[float] = None,
        force: bool = False,
        progress: Optional[Watcher] = None,
        without_signals: bool = False,
    ) -> Progress:
        """Starts a new job with the arguments of each, once. All its steps run, with new operation ids. It gets the
        signals of the old job again, such as an approval, unless you give ``without_signals``.

        It skips a job with an undo that has not arrived. Without ``force``, it also skips one that has a step with an
        unknown outcome, can be retried, or was started with ``skip`` or ``replace`` and has a newer job.
        """
        return self._apply("run-again", ActionOptions(rate, force=force, without_signals=without_signals), progress)

    def cancel(
        self, *, rate: Optional[float] = None, force: bool = False, progress: Optional[Watcher] = None
    ) -> Progress:
        """Cancels the jobs, which then send their undos. Without ``force``, it skips those that are undos."""
        return self.apply("cancel", rate=rate, force=force, progress=progress)

    def dismiss(self, *, rate: Optional[float] = None, progress: Optional[Watcher] = None) -> Progress:
        """Ends the alarm about the jobs."""
        return self.apply("dismiss", rate=rate, progress=progress)

    def apply(
        self, action: str, *, rate: Optional[float] = None, force: bool = False, progress: Optional[Watcher] = None
    ) -> Progress:
        """Carries out one of the four actions by its name."""
        return self._apply(action, ActionOptions(rate, force=force), progress)

    def _apply(self, action: str, options: ActionOptions, progress: Optional[Watcher]) -> Progress:
        if not self._is_allowed:
            raise InvalidArgumentError(f"{action} without a filter takes all jobs; if so, give everything=True")
        check_rate(options.rate)
        if action not in self._counted:
            self.count(action)
        return carry_out(self._native, action, self._counted.pop(action), options, progress)

    def _signals(self) -> dict[str, int]:
        """Counts by name the signals of the jobs that :meth:`count` has counted for ``run-again``."""
        return self._native.signals([job for job, _ in self._counted["run-again"]])


def causes_among(all_found: Iterator[Found]) -> list[Cause]:
    causes: dict[str, Cause] = {}
    for job, _, text, has_sent_undos, _ in all_found:
        if text:
            _, jobs, undo_sent, example = causes.get(text) or (text, 0, 0, job)
            causes[text] = Cause(text, jobs + 1, undo_sent + has_sent_undos, example)
    return sorted(causes.values(), key=lambda cause: -cause.jobs)


def check_rate(rate: Optional[float]) -> None:
    if rate is not None and (isinstance(rate, bool) or not isinstance(rate, (int, float)) or not 0 < rate < math.inf):
        raise InvalidArgumentError(f"rate={shortened(rate)}: must be a positive number of jobs a second")


def carry_out(
    native: _quark.Admin,
    action: str,
    jobs: Sequence[Target],
    options: ActionOptions,
    watch: Optional[Watcher],
) -> Progress:
    rate = options.rate
    size = _BATCH if rate is None else min(max(int(rate / 5), 1), _BATCH)
    skipped: dict[str, Skipped] = {}
    progress, due, announced = Progress(len(jobs), 0, ()), time.monotonic(), -math.inf
    try:
        for start in range(0, len(jobs), size):
            time.sleep(max(due - time.monotonic(), 0))
            batch, began = list(jobs[start : start + size]), time.monotonic()
            reasons = native.apply(action, batch, force=options.force, without_signals=options.without_signals)
            for (job, _), reason in zip(batch, reasons):
                if reason is not None:
                    before = skipped.get(reason) or Skipped(reason, 0, job)
                    skipped[reason] = before._replace(jobs=before.jobs + 1)
            # Only the jobs that go on their way count for the pace.
            done = reasons.count(None)
            due = began + (done / rate if rate else 0)
            progress = Progress(len(jobs), progress.done + done, tuple(skipped.values()))
            if done and time.monotonic() - announced >= _ANNOUNCEMENTS:
                announced = time.monotonic()
                announce(native)
            if watch is not None:
                watch(progress)
    finally:
        if progress.done:
            announce(native)
    return progress


def announce(native: _quark.Admin) -> None:
    try:
        native.announce()
    except QuarkError:
        pass  # The silos then notice the changes within 10 s.
