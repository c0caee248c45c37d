"""The job to which the running code belongs, and its stand-in in a direct call of a task."""

import contextlib
import dataclasses
import inspect
import secrets
import weakref
from collections.abc import Iterator
from datetime import datetime, timezone
from types import CoroutineType
from typing import Any, Callable, Optional

from .. import _quark
from .._actors.interleaving import View
from .._runtime import configuration
from .._runtime.clock import now
from .._runtime.logging import warn_once
from .._runtime.owner import direct_call, running
from .._runtime.requests import current
from .._workflows import progress
from .._workflows.jobs import AFTER_FAILURE, programs_context
from .._workflows.step_levels import running_task


class _DirectReports:
    """Keeps the progress of a direct call, as the native job does that of a run."""

    def __init__(self) -> None:
        self._json: Optional[bytes] = None

    def report(self, json: bytes) -> None:
        _quark.Job.check_progress(json)
        self._json = json

    def progress(self) -> Optional[bytes]:
        return self._json


@dataclasses.dataclass(frozen=True)
class CurrentJob:
    """The job whose code runs. Returned by :func:`current_job`."""

    #: The id of its handle.
    id: str
    #: When it was started.
    sent: datetime
    priority: int
    #: 1, plus its runs that have failed, crashed or asked to run later. A step counts its own attempts.
    attempt: int
    #: Whether its retry policy allows no attempt after this one.
    is_last_attempt: bool
    #: Whether a crash, a stop or ``attempt_timeout`` has cut off any earlier run.
    was_interrupted: bool
    #: The ``context`` of its start, with what it has inherited.
    context: dict[str, str] = dataclasses.field(default_factory=dict, hash=False)

    def report(self, value: object) -> None:
        """Sets the job's progress, which anyone reads as ``info().progress``, and the next attempt as :attr:`progress`.

        The value is anything that can be stored as JSON, of at most 16 KiB. The page draws ``{"done": 3, "total": 9}``
        as a bar. This never waits: the newest value is stored once a second, and whenever the job is suspended or ends.
        """
        self._reports().report(progress.encoded(value))

    @property
    def progress(self) -> Any:
        """What this attempt or an earlier one has reported last, as plain data; None before the first report.

        Each attempt of an atomic task begins with None, because the work of the earlier ones was rolled back.
        """
        return progress.decoded(self._reports().progress())

    def _reports(self) -> Any:
        """They are no field, so that the job can be compared, logged and passed to ``dataclasses.asdict``."""
        return vars(self).get("_native") or vars(self).setdefault("_native", _DirectReports())

    def __getstate__(self) -> dict[str, Any]:
        return {field.name: getattr(self, field.name) for field in dataclasses.fields(self)}


CurrentJob.__module__ = "quark"


def current_job() -> CurrentJob:
    """Returns the job to which the running code belongs, also within its steps and in ``around``.

    A task that is called directly, as in a unit test, gets a stand-in with one attempt.
    """
    if (job := _native_job()) is not None and (facts := job.facts()) is not None:
        id, sent, priority, attempt, is_last, was_interrupted = facts
        sent = datetime.fromtimestamp(sent, timezone.utc)
        found = CurrentJob(id, sent, priority, attempt, is_last, was_interrupted, programs_context(job.start_context))
        vars(found)["_native"] = job
        return found
    if (call := direct_call.get()) is None:
        raise RuntimeError("current_job() is available only while a task or a job runs")
    stand_in: CurrentJob = call.job
    return stand_in


def running_context() -> dict[str, str]:
    """Returns the context of the job to which the running code belongs, if there is one."""
    if (job := _native_job()) is not None:
        return programs_context(job.start_context)
    return {} if (call := direct_call.get()) is None else dict(call.job.context)


def context_for_start(task: str, id: str, *, inherits: bool) -> dict[str, str]:
    """Returns what the settings and the running job add to the context of a start. A successor always `inherits`."""
    if running.get() is None or (view := _view_of_job()) is None:
        if (origin := current.get()) is None:
            return configuration.context()
        is_marked = isinstance(origin, (_quark.Request, _quark.Scope)) and _quark.is_after_failure(origin)
        return {**configuration.context(), AFTER_FAILURE: "1"} if is_marked else configuration.context()
    inherited = dict(view.job.start_context)
    mark = {AFTER_FAILURE: "1"} if AFTER_FAILURE in inherited else {}
    if not inherits and (running_task(), view.job.actor_id) != (task, id):
        return {**configuration.context(), **mark}
    try:
        added = configuration.context()
    except Exception as error:
        text = "the function of the setting `context` has raised %s in a job, so %s gets only what it inherits"
        warn_once(f"context of {task}", text, type(error).__name__, task)
        return mark
    # What the function returned before the job began is only the default of this worker.
    changed = {
        name: text for name, text in added.items() if name not in inherited or view.context_before.get(name) != text
    }
    return {**changed, **mark}


def is_in_job() -> bool:
    return _view_of_job() is not None


def running_job() -> str:
    """Returns the id of the job to which the running code belongs; an empty string if there is none."""
    facts = (job := _native_job()) and job.facts()
    return str(facts[0]) if facts else ""


def _view_of_job() -> Optional[View]:
    owner = running.get()
    view = owner.ticket._view if getattr(owner, "ticket", None) is not None else owner
    return view if isinstance(view, View) and view.job.is_job else None


def _native_job() -> Any:
    return None if (view := _view_of_job()) is None else view.job


class DirectCall:
    """One call of a task as a plain function."""

    def __init__(self, task: str, context: dict[str, str]) -> None:
        self.operation_id = secrets.token_hex(16)
        id = f"{task}:direct:{self.operation_id}"
        self.job = CurrentJob(
            id, now(), priority=0, attempt=1, is_last_attempt=True, was_interrupted=False, context=context
        )

    @classmethod
    def make(cls, task: str, context: dict[str, str], function: Callable[[], Any]) -> Any:
        """Calls the function of a task. Within a job, it is a part of that job."""
        if _native_job() is not None:
            return function()
        call = cls(task, context)
        with call._entered():
            returned = function()
        return call._around(returned) if inspect.iscoroutine(returned) else returned

    @contextlib.contextmanager
    def _entered(self) -> Iterator[None]:
        before = direct_call.get()
        direct_call.set(self)
        try:
            yield
        finally:
            # A coroutine may be closed in another context, where a token would be refused.
            if direct_call.get() is self:
                direct_call.set(before)

    def _around(self, inner: "CoroutineType[Any, Any, Any]") -> Any:
        async def awaited() -> Any:
            with self._entered():
                return await inner

        outer: Any = awaited()
        outer.__name__, outer.__qualname__ = inner.__name__, inner.__qualname__
        # If the outer coroutine is cancelled before it begins, the inner one must not warn that it was never awaited.
        weakref.finalize(outer, _close_unless_begun, inner)
        return outer


def _close_unless_begun(coroutine: "CoroutineType[Any, Any, Any]") -> None:
    if inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED:
        coroutine.close()
