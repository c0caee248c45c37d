"""One attempt of a task of ``django.tasks``, with its context, its signals and its error."""

import contextlib
import inspect
import traceback
from datetime import datetime, timezone
from typing import Any, Callable, Optional

from asgiref.sync import sync_to_async
from django import conf
from django.tasks import TaskContext, TaskResult, TaskResultStatus, signals, task_backends
from django.tasks.base import TaskError
from django.tasks.exceptions import InvalidTask
from django.utils import timezone as django_time
from django.utils.json import normalize_json

from .._actors.retries import RetryLater
from .._tasks.current import current_job
from . import _internals, _result_ids

#: Follows the text of a task's exception, before the path of its class and its traceback.
_DETAILS = "\n\nRaised as "
#: The store does not keep the workers of a job.
WORKER = "quark"
#: Keys in the context of a job that was sent to another backend or queue than that of its decorator.
_BACKEND, _QUEUE = "django.backend", "django.queue_name"


def context_for(decorated: Any, backend: str, queue: str) -> dict[str, str]:
    """Returns what a worker must know to give an attempt the task as it was enqueued."""
    return {
        **({} if backend == decorated.backend else {_BACKEND: backend}),
        **({} if queue == decorated.queue_name else {_QUEUE: queue}),
    }


def as_enqueued(decorated: Any, backend: str, priority: int, queue: Optional[str]) -> Any:
    """Returns a task of Django with the options of one of its jobs."""
    try:
        return decorated.using(priority=priority, queue_name=queue, backend=backend)
    except InvalidTask:  # That queue is no longer among the QUEUES.
        return decorated.using(priority=priority, backend=backend)


def job_of(backend: Any, given: Any) -> Callable[..., Any]:
    """Returns the function that a worker runs. Its values are plain JSON, as Django promises."""

    def blocking(*args: Any, **kwargs: Any) -> Any:
        attempt = _Attempt(backend, given, args, kwargs)
        attempt.announce()
        try:
            value = normalize_json(attempt.call())
        except RetryLater:
            raise
        except (Exception, SystemExit) as error:
            attempt.fail(error)
            raise
        attempt.succeed(value)
        return value

    async def awaited(*args: Any, **kwargs: Any) -> Any:
        attempt = _Attempt(backend, given, args, kwargs)
        await sync_to_async(attempt.announce)()  # A receiver may use the database.
        try:
            value = normalize_json(await attempt.call())
        except RetryLater:
            raise
        except (Exception, SystemExit) as error:
            await sync_to_async(attempt.fail)(error)
            raise
        await sync_to_async(attempt.succeed)(value)
        return value

    job = awaited if inspect.iscoroutinefunction(given.func) else blocking
    if hasattr(given.func, "_quark_is_atomic"):
        vars(job)["_quark_is_atomic"] = True
    return job


class _Attempt:
    def __init__(self, backend: Any, given: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        job, now = current_job(), django_time.now()
        if (alias := job.context.get(_BACKEND)) in task_backends.settings:
            backend = task_backends[alias]
        sent = backend.alias, job.priority, job.context.get(_QUEUE, given.queue_name)
        if sent != (given.backend, given.priority, given.queue_name):
            with contextlib.suppress(InvalidTask):  # The settings have changed since, which must not fail the job.
                given = as_enqueued(given, *sent)
        self._sender, self._given = type(backend), given
        self._args, self._kwargs = args, kwargs
        self._result: Any = TaskResult(
            task=given,
            id=_result_ids.of_job(job.id),
            status=TaskResultStatus.RUNNING,
            enqueued_at=as_django_has_it(job.sent),
            started_at=now,
            last_attempted_at=now,
            finished_at=None,
            args=list(args),
            kwargs=kwargs,
            backend=backend.alias,
            errors=[],
            worker_ids=[WORKER] * job.attempt,
        )

    def announce(self) -> None:
        signals.task_started.send(self._sender, task_result=self._result)

    def call(self) -> Any:
        first: list[Any] = [TaskContext(task_result=self._result)] if self._given.takes_context else []
        return self._given.func(*first, *self._args, **self._kwargs)

    def succeed(self, value: object) -> None:
        _internals.set_return_value(self._result, value)
        self._finish(TaskResultStatus.SUCCESSFUL)

    def fail(self, error: BaseException) -> None:
        path, trace = _path_of(error), "".join(traceback.format_exception(error))
        vars(error)["_quark_details"] = f"{_DETAILS}{path}\n{trace}"
        self._result.errors.append(TaskError(exception_class_path=path, traceback=trace))
        self._finish(TaskResultStatus.FAILED)

    def _finish(self, status: object) -> None:
        """Django logs the exception of a receiver. It must not have the task run again."""
        object.__setattr__(self._result, "status", status)
        object.__setattr__(self._result, "finished_at", django_time.now())
        signals.task_finished.send_robust(self._sender, task_result=self._result)


def as_django_has_it(time: Optional[datetime]) -> Optional[datetime]:
    """Returns a time of the store as ``timezone.now()`` would."""
    return time if time is None or conf.settings.USE_TZ else django_time.make_naive(time.astimezone(timezone.utc))


def error_in(text: str) -> Optional[Any]:
    """Returns the ``TaskError`` of a job's stored error, if the task has raised that itself."""
    _, has_details, details = text.partition(_DETAILS)
    path, _, trace = details.partition("\n")
    return TaskError(exception_class_path=path, traceback=trace) if has_details else None


def error_of(error: Exception) -> Any:
    """Returns the ``TaskError`` of what a handle has raised."""
    return error_in(getattr(error, "message", "")) or TaskError(
        exception_class_path=_path_of(error), traceback=str(error)
    )


def _path_of(error: BaseException) -> str:
    return f"{type(error).__module__}.{type(error).__qualname__}"
