"""The handles that the start of a task returns. They need only the store."""

import functools
from typing import Any, Generic, Optional, TypeVar

from .. import _quark
from .._actors.jobs import JobHandle, JobInfo, JobStatus, StepInfo, asked, job_info, signal_value
from .._actors.retries import final
from .._actors.step_levels import running_task
from .._runtime.errors import InvalidArgumentError
from .._runtime.types import Seconds
from .._sql import stand_in, turns
from . import stores
from .stores import Location

_Result = TypeVar("_Result", covariant=True)


class TaskHandle(JobHandle[_Result]):
    """Keeps no connection, so that it outlives a silo and a fork."""

    def __init__(self, location: Location, id: str, annotation: object, is_awaited: bool) -> None:
        super().__init__(id, functools.partial(_find, location, id), annotation, is_awaited)

    def signal(self, name: str, value: object = True) -> Any:
        """Within an atomic function or a transaction of Django, it is sent after the commit."""
        encoded = signal_value(value)

        def send(is_awaited: bool = False) -> Any:
            return asked(is_awaited, lambda bridge: self._find().signal(bridge, name, encoded))

        if turns.defer_signal(send) or not self._is_awaited and stores.defer(send):
            return _nothing() if self._is_awaited else None
        return send(self._is_awaited)

    def _check_may_wait(self) -> None:
        if (task := running_task()) is not None:
            problem = "would wait for another task, and keep the slot that this may need"
            advice = 'make that a child, as in quark.step("name", task, …)'
            raise final(InvalidArgumentError(f"result() within the task {task} {problem}; {advice}"))
        if not self._is_awaited and stores.framework is not None and stores.framework.before_wait():
            info = job_info(self._find().info(None))
            if info.ended is None:
                reason = f"has failed so far with {info.error}" if info.error else "waits"
                raise InvalidArgumentError(
                    f"the job {self.id} {reason}; in a test, quark.django.advance(…) lets time pass"
                )


async def _nothing() -> None:
    pass


def _find(location: Location, id: str) -> _quark.JobHandle:
    return location.jobs().job(stand_in.job_id(id))


class BlockingJobHandle(Generic[_Result]):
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
        return self.info().status

    def info(self) -> JobInfo:
        """Returns the status with the job's times, attempts and error."""
        info: JobInfo = self._handle.info()
        return info

    def steps(self) -> list[StepInfo]:
        """Returns the steps and waits that the job has stored."""
        return list(self._handle.steps())

    def signal(self, name: str, value: object = True) -> None:
        """Stores a value for the job's ``quark.until(name)``; see :meth:`JobHandle.signal`."""
        self._handle.signal(name, value)

    def cancel(self) -> None:
        """Cancels the job, unless it has ended; see :meth:`JobHandle.cancel`."""
        self._handle.cancel()

    def __repr__(self) -> str:
        return f"<quark.BlockingJobHandle {self.id!r}>"
