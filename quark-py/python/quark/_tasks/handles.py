"""The handles that the start of a task returns. They need only the store."""

import contextlib
import functools
from collections.abc import Iterator
from datetime import datetime, timezone
from typing import Any, Callable, Generic, Optional, TypeVar

from .. import _quark
from .._runtime.errors import InvalidArgumentError
from .._runtime.process import has_running_loop
from .._runtime.requests import current
from .._runtime.types import Seconds
from .._silo import stores
from .._silo.stores import Location
from .._sql import stand_in, turns, uncommitted
from .._sql.cancellations import Cancellation
from .._sql.signals import Receiver, Signal
from .._values.messages import shortened
from .._workflows.jobs import JobHandle, JobInfo, JobStatus, NamesJob, StepInfo, asked, job_info
from .._workflows.step_levels import holds_slot
from . import eager, signalling, skipped_pauses
from .definition import METHOD, defined, started

_Result = TypeVar("_Result", covariant=True)

#: The timeout of a question for the result, in seconds, after ``eager`` has used up that of the caller.
_LAST_LOOK = 0.5
_ADVICE = "for the id that a start was given, use quark.last_job(task.using(id=…))"


class TaskHandle(JobHandle[_Result]):
    """Keeps no connection, so that it outlives a silo and a fork. Until its transaction commits, its job is queued."""

    @property
    def _location(self) -> Location:
        location: Location = self._source
        return location

    def _find(self) -> _quark.JobHandle:
        stand_in.send_held_for(self._id)
        return self._location.jobs().job(self._id)

    def result(self, timeout: Optional[Seconds] = None) -> Any:
        wait = functools.partial(super().result, timeout)
        if self._is_uncommitted():
            return uncommitted.result(self.id, wait, self._is_awaited)
        if holds_slot():
            return wait()
        if (runner := eager.runner(self._location)) is None:
            return skipped_pauses.result(self._location, self.id, wait, timeout, self._is_awaited)
        work = runner.work_before_result(self.id, timeout)
        return eager.before(self._is_awaited, work, functools.partial(super().result, timeout and _LAST_LOOK))

    def status(self) -> Any:
        return self._known("queued") if self._is_uncommitted() else self._up_to_date(super().status)

    def info(self) -> Any:
        if not self._is_uncommitted():
            return self._up_to_date(super().info)
        return self._known(
            JobInfo(self.id, METHOD, "queued", datetime.now(timezone.utc), None, None, 0, None, None, ())
        )

    def steps(self) -> Any:
        return self._known([]) if self._is_uncommitted() else super().steps()

    def cancel(self) -> Any:
        if not self._is_uncommitted():
            return eager.after(self._location, self._is_awaited, super().cancel())
        cancellation = Cancellation(self.id, self._location.cluster, lambda: self._find().cancel(None, current.get()))
        if (running := turns.running_transaction()) is not None and running.open.framework is None:
            running.after_commit.note_cancellation(cancellation)
            running.after_commit.keep(lambda is_awaited: asked(is_awaited, self._find().cancel))
        elif (framework := signalling.running_framework()) is not None:
            framework.cancel(cancellation)
        return self._known(None)

    def signal(self, name: str, value: object = True, *, idempotency_key: Optional[str] = None) -> Any:
        """Within an atomic function or a transaction of Django, it is sent if that commits."""
        value = value if stores.framework is None else stores.framework.plain(value)
        signal = Signal(Receiver.of_job(self.id), name, value, idempotency_key, self._location.jobs)

        async def awaited() -> None:
            signalling.warn_unless(await signalling.send_async(signal, self._location.cluster), self.id, name)

        if self._is_awaited:
            return awaited()
        signalling.warn_unless(signalling.send(signal, self._location.cluster), self.id, name)

    def _up_to_date(self, ask: Callable[[], Any]) -> Any:
        runner = eager.runner(self._location)
        return eager.before(self._is_awaited, None if runner is None else runner.work_before_question(self.id), ask)

    def _known(self, answer: object) -> Any:
        return asked(self._is_awaited, None, lambda _: answer)

    def _is_uncommitted(self) -> bool:
        if (running := turns.running_transaction()) is not None and running.open.framework is None:
            return self.id in running.after_commit.started()
        framework = None if self._is_awaited else signalling.running_framework()
        return framework is not None and self.id in framework.started()

    def _check_may_wait(self) -> None:
        if not self._is_awaited and stores.framework is not None and stores.framework.before_wait():
            info = job_info(self._find().info(None))
            if info.ended is None:
                reason = f"has failed so far with {info.error}" if info.error else "waits"
                raise InvalidArgumentError(
                    f"the job {self.id} {reason}; in a test, quark.django.advance(…) lets time pass"
                )


class BlockingJobHandle(NamesJob, Generic[_Result]):
    """Refers to the job of a task, like a :class:`JobHandle` without ``await``. Returned by :meth:`Task.start`."""

    def __init__(self, handle: JobHandle[_Result]) -> None:
        self._handle: Any = handle

    @property
    def id(self) -> str:
        """The text with which any process gets a handle, from :meth:`Task.job`."""
        return str(self._handle.id)

    def result(self, timeout: Optional[Seconds] = None) -> _Result:
        """Waits until the job has ended, and returns its result; see :meth:`JobHandle.result`."""
        result: _Result = self._handle.result(timeout)
        return result

    def status(self) -> JobStatus:
        """See :meth:`JobHandle.status`."""
        status: JobStatus = self._handle.status()
        return status

    def info(self) -> JobInfo:
        """Returns the status with the job's times, attempts, error, progress and arguments."""
        info: JobInfo = self._handle.info()
        return info

    def follow(self) -> Iterator[JobInfo]:
        """Yields the info for each new status or progress, until the job has ended; see :meth:`JobHandle.follow`."""
        infos: Iterator[JobInfo] = self._handle.follow()
        return infos

    def steps(self) -> list[StepInfo]:
        """Returns the steps and waits that the job has stored."""
        return list(self._handle.steps())

    def signal(self, name: str, value: object = True, *, idempotency_key: Optional[str] = None) -> None:
        """Stores a value for the job's ``quark.until(name)``; see :meth:`JobHandle.signal`."""
        self._handle.signal(name, value, idempotency_key=idempotency_key)

    def cancel(self) -> None:
        """Cancels the job, unless it has ended; see :meth:`JobHandle.cancel`."""
        self._handle.cancel()

    def __repr__(self) -> str:
        return f"<quark.BlockingJobHandle {self.id!r}>"


def find_job(id: str) -> Any:
    """Returns the handle of any job by its id, in any process that has the store: ``quark.find_job(id).info()``.

    On an event loop it is a :class:`JobHandle`, whose methods are awaited, and otherwise a :class:`BlockingJobHandle`.
    Its result is plain data, such as dicts and lists; :meth:`Task.job` gives that of a task its type.
    """
    if not isinstance(id, str):
        raise TypeError(f"id={shortened(id)}: must be str, the id of a handle; {_ADVICE}")
    try:
        name, _ = _quark.actor_of_job(id)
    except InvalidArgumentError:
        raise InvalidArgumentError(f"id={shortened(id)}: is not the id of a handle; {_ADVICE}") from None
    location, is_awaited = stores.location(name), has_running_loop()
    if name not in defined and name not in started and eager.runner(location) is not None:
        # `eager` has only the tasks of this program, so this is a job of the real store, if there is one.
        with contextlib.suppress(InvalidArgumentError):
            location = stores.location(name, may_be_eager=False)
    handle: Any = TaskHandle(id, location, Any, is_awaited)
    return handle if is_awaited else BlockingJobHandle(handle)
