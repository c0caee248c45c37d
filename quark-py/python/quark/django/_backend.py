"""A backend for ``django.tasks``, which Django has from version 6 on."""

import contextlib
import dataclasses
import inspect
import json
import traceback
from collections.abc import Iterator, Sequence
from datetime import datetime, timezone
from types import ModuleType
from typing import Any, Optional

from django import conf
from django.db import connections, transaction
from django.tasks import Task as DjangoTask
from django.tasks import TaskContext, TaskResult, TaskResultStatus, signals, task_backends
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import TaskError
from django.tasks.exceptions import InvalidTask, InvalidTaskBackend, TaskResultDoesNotExist
from django.utils import timezone as django_time
from django.utils.json import normalize_json
from django.utils.module_loading import import_string

from .. import _quark
from .._actors.refusals import ActorError, JobCancelled, JobFailed
from .._actors.retries import Retry, RetryLater
from .._runtime.errors import InvalidArgumentError
from .._runtime.requests import current_request
from .._silo import stores
from .._sql import stand_in
from .._tasks.task import Task, task
from .._workflows.jobs import job_info
from . import _internals, _settings

#: Follows the text of a task's exception, before the path of its class and its traceback.
_DETAILS = "\n\nRaised as "
_STATUSES = {
    "queued": TaskResultStatus.READY,
    "waiting": TaskResultStatus.READY,
    "running": TaskResultStatus.RUNNING,
    "done": TaskResultStatus.SUCCESSFUL,
}
#: By their module paths.
_tasks: "dict[str, Task[..., Any]]" = {}


class TaskBackend(BaseTaskBackend):
    """Stores the tasks of ``django.tasks`` in Quark, for ``manage.py quark``.

        TASKS = {"default": {"BACKEND": "quark.django.TaskBackend"}}

    A task has one attempt, unless ``OPTIONS`` has a :class:`quark.Retry` as ``retry``.
    """

    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)  # type: ignore[arg-type, unused-ignore]
        self._retry = self.options.get("retry", Retry(attempts=1))
        if self.options.keys() - {"retry"} or not isinstance(self._retry, Retry):
            raise InvalidTaskBackend(
                f"TASKS[{alias!r}]['OPTIONS']={self.options!r}: takes only a quark.Retry as 'retry'"
            )

    def validate_task(self, task: Any) -> None:
        """Also refuses another queue than that of the decorator, by which workers select their tasks."""
        super().validate_task(task)
        if task.queue_name != (queue := self._define(task).queue):
            raise InvalidTask(
                f"queue_name={task.queue_name!r}: {task.module_path} stays in the queue {queue!r} of its decorator"
            )

    def _define(self, given: Any) -> "Task[..., Any]":
        known = _tasks.get(given.module_path)
        if known is None or vars(known)["_of_django"] is not given.func:
            known = task(name=given.module_path, queue=given.queue_name, retry=self._retry)(self._job_of(given))
            vars(known)["_of_django"], _tasks[given.module_path] = given.func, known
        return known

    def enqueue(self, task: Any, args: Sequence[Any], kwargs: dict[str, Any]) -> Any:
        """Stores the task with the running transaction, or else at once."""
        self.validate_task(task)
        now = django_time.now()
        result = self._result(task, "", TaskResultStatus.READY, list(args), kwargs, enqueued_at=now)
        delay = None if task.run_after is None else task.run_after - now
        job = self._define(task).using(priority=int(task.priority), delay=delay).start(*result.args, **result.kwargs)
        result = dataclasses.replace(result, id=job.id)
        if connections[_settings.database()].in_atomic_block:
            transaction.on_commit(_Uncommitted(result), _settings.database())
        signals.task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> Any:
        """Reads a task from the store."""
        try:
            stand_in.send_held_for(str(result_id))
            job = stores.location("django.tasks").jobs().job(str(result_id))
            info, (arguments, priority) = job_info(job.info(None)), job.start_values(None)
            given = import_string(info.id.partition(":")[0])
        except (InvalidArgumentError, ImportError):
            for hook in _internals.hooks(connections[_settings.database()]):
                if isinstance(hook, _Uncommitted) and hook.result.id == result_id:
                    return dataclasses.replace(hook.result)
            raise TaskResultDoesNotExist(result_id) from None
        if not isinstance(given, DjangoTask):
            raise TaskResultDoesNotExist(result_id)
        decoded = json.loads(arguments or b"[]")
        args, kwargs = (decoded, {}) if isinstance(decoded, list) else (decoded.pop("", []), decoded)
        is_attempting = info.status in ("running", "done", "failed", "refused")
        times = {
            "enqueued_at": info.sent,
            "started_at": info.began,
            "last_attempted_at": info.began,
            "finished_at": info.ended,
        }
        result = self._result(
            given.using(priority=priority, backend=self.alias),
            result_id,
            _STATUSES.get(info.status, TaskResultStatus.FAILED),
            args,
            kwargs,
            max(info.attempts + is_attempting, info.began is not None),
            **{name: _as_django_has_it(time) for name, time in times.items()},
        )
        try:
            if info.ended is not None:
                _internals.set_return_value(result, json.loads(job.result(None, None)[1] or b"null"))
        except (JobFailed, JobCancelled, ActorError) as error:
            result.errors.append(_error_of(error))
        return result

    def _result(
        self, task: Any, id: str, status: Any, args: list[Any], kwargs: dict[str, Any], attempts: int = 0, **times: Any
    ) -> Any:
        times = {**dict.fromkeys(("enqueued_at", "started_at", "last_attempted_at", "finished_at")), **times}
        workers = ["quark"] * attempts
        return TaskResult(
            task=task,
            id=id,
            status=status,
            args=args,
            kwargs=kwargs,
            backend=self.alias,
            errors=[],
            worker_ids=workers,
            **times,
        )

    def _job_of(self, given: Any) -> Any:
        """Returns the function that a worker runs. Its values are plain JSON, as Django promises."""

        def blocking(*args: Any, **kwargs: Any) -> Any:
            with self._running(given, args, kwargs) as (first, result):
                return _returning(result, given.func(*first, *args, **kwargs))

        async def awaited(*args: Any, **kwargs: Any) -> Any:
            with self._running(given, args, kwargs) as (first, result):
                return _returning(result, await given.func(*first, *args, **kwargs))

        job = awaited if inspect.iscoroutinefunction(given.func) else blocking
        if hasattr(given.func, "_quark_is_atomic"):
            vars(job)["_quark_is_atomic"] = True
        return job

    @contextlib.contextmanager
    def _running(self, given: Any, args: Sequence[Any], kwargs: dict[str, Any]) -> Iterator[tuple[Sequence[Any], Any]]:
        """Sends Django's signals around an attempt. Yields the arguments that come first, and the result."""
        request, now = current_request(), django_time.now()
        assert request is not None
        id = _quark.job_id(request.actor_type, request.actor_id, str(request._operation_id))
        result = self._result(
            given,
            id,
            TaskResultStatus.RUNNING,
            list(args),
            kwargs,
            request.attempt,
            started_at=now,
            last_attempted_at=now,
        )
        signals.task_started.send(type(self), task_result=result)
        try:
            yield [TaskContext(task_result=result)] if given.takes_context else [], result
        except RetryLater:
            raise
        except Exception as error:
            path, trace = (
                f"{type(error).__module__}.{type(error).__qualname__}",
                "".join(traceback.format_exception(error)),
            )
            vars(error)["_quark_details"] = f"{_DETAILS}{path}\n{trace}"
            result.errors.append(TaskError(exception_class_path=path, traceback=trace))
            self._finish(result, TaskResultStatus.FAILED)
            raise
        self._finish(result, TaskResultStatus.SUCCESSFUL)

    def _finish(self, result: Any, status: object) -> None:
        object.__setattr__(result, "status", status)
        object.__setattr__(result, "finished_at", django_time.now())
        signals.task_finished.send(type(self), task_result=result)


@dataclasses.dataclass
class _Uncommitted:
    """An ``on_commit`` hook that does nothing. It lets the transaction of a task find it before the store has it."""

    result: Any

    def __call__(self) -> None:
        pass


def _returning(result: Any, value: object) -> object:
    plain = normalize_json(value)
    _internals.set_return_value(result, plain)
    return plain


def _as_django_has_it(time: Optional[datetime]) -> Optional[datetime]:
    return time if time is None or conf.settings.USE_TZ else django_time.make_naive(time.astimezone(timezone.utc))


def _error_of(error: Exception) -> Any:
    _, has_details, details = getattr(error, "message", "").partition(_DETAILS)
    path, _, trace = details.partition("\n")
    own = f"{type(error).__module__}.{type(error).__qualname__}"
    return TaskError(exception_class_path=path if has_details else own, traceback=trace or str(error))


def tasks_of(modules: Sequence[ModuleType]) -> "list[Task[..., Any]]":
    """Returns the tasks of Quark's backends, with those of the modules that `using(backend=…)` could send there."""
    for backend in [backend for backend in task_backends.all() if isinstance(backend, TaskBackend)][:1]:
        for given in (value for module in modules for value in vars(module).values() if type(value) is DjangoTask):
            backend._define(given)
    return list(_tasks.values())
