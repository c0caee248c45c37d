"""A backend for ``django.tasks``, which Django has from version 6 on."""

import dataclasses
import json
from collections.abc import Iterator, Sequence
from typing import Any, Optional

from django.db import connections, transaction
from django.tasks import Task as DjangoTask
from django.tasks import TaskResult, TaskResultStatus, signals
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.exceptions import InvalidTaskBackend, TaskResultDoesNotExist
from django.utils import timezone
from django.utils.module_loading import import_string

from .. import _quark
from .._actors.refusals import ActorError, JobCancelled, JobFailed
from .._actors.retries import Retry
from .._runtime.errors import InvalidArgumentError
from .._runtime.requests import running_store
from .._silo import stores
from .._sql import stand_in
from .._tasks import eager
from .._values.shapes import data_of
from .._workflows.jobs import job_info
from . import _attempts, _definitions, _eager, _internals, _result_ids, _settings, _test_cases

_STATUSES = {
    "queued": TaskResultStatus.READY,
    "waiting": TaskResultStatus.READY,
    "running": TaskResultStatus.RUNNING,
    "done": TaskResultStatus.SUCCESSFUL,
}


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
        self._quark_retry = self.options.get("retry", Retry(attempts=1))
        if self.options.keys() - {"retry"} or not isinstance(self._quark_retry, Retry):
            raise InvalidTaskBackend(
                f"TASKS[{alias!r}]['OPTIONS']={self.options!r}: takes only a quark.Retry as 'retry'"
            )

    def validate_task(self, task: Any) -> None:
        """Also makes the task known to a worker that imports it."""
        super().validate_task(task)
        _definitions.define(self, task)

    def enqueue(self, task: Any, args: Sequence[Any], kwargs: dict[str, Any]) -> Any:
        """Stores the task with the running transaction, or else at once."""
        self.validate_task(task)
        now, own, connection = timezone.now(), _definitions.for_start(self, task), connections[_settings.database()]
        result = self._result(task, "", TaskResultStatus.READY, list(args), kwargs, enqueued_at=now)
        own = own.using(
            priority=int(task.priority),
            delay=None if task.run_after is None else task.run_after - now,  # It may be naive, without USE_TZ.
        )
        with _eager.postponed(connection):  # `task_enqueued` comes before `task_started`.
            job = own.start(*result.args, **result.kwargs)
            result = dataclasses.replace(result, id=_result_ids.of_job(job.id))
            if connection.in_atomic_block:
                transaction.on_commit(_Uncommitted(result), connection.alias)
            signals.task_enqueued.send(type(self), task_result=result)
        # There, reading costs nothing, and the task may have ended by now.
        is_in_memory = _test_cases.is_in_charge() or eager.runner() is not None
        if is_in_memory and not _internals.is_in_own_block(connection) and running_store() is None:
            return self._read(result.id, task) or result
        return result

    def get_result(self, result_id: str) -> Any:
        """Reads a task from the store."""
        if (result := self._read(str(result_id))) is not None:
            return result
        for hook in _internals.hooks(connections[_settings.database()]):
            if isinstance(hook, _Uncommitted) and hook.result.id == result_id:
                return dataclasses.replace(hook.result)
        raise TaskResultDoesNotExist(result_id)

    def _read(self, result_id: str, given: Any = None) -> Optional[Any]:
        """Returns None unless the store has such a task. `given` is the task as it was enqueued, if that is known."""
        location = stores.location("django.tasks")
        try:
            if (id := _result_ids.job_of(result_id, lambda: _names(location))) is None:
                return None
            stand_in.send_held_for(id)
            job = location.jobs().job(id)
            info, (arguments, priority) = job_info(job.info(None)), job.start_values(None)
            decorated = given or import_string(_definitions.path_of(info.id.partition(":")[0]))
        except (InvalidArgumentError, ImportError):
            return None
        if not isinstance(decorated, DjangoTask):
            return None
        given = given or _attempts.as_enqueued(decorated, self.alias, priority, info.queue)
        decoded = json.loads(data_of(arguments) or b"[]")
        args, kwargs = (decoded, {}) if isinstance(decoded, list) else (decoded.pop("", []), decoded)
        has_outcome = info.status in ("done", "failed", "refused")
        times = {
            "enqueued_at": info.sent,
            "started_at": info.began,
            "last_attempted_at": info.began,
            "finished_at": info.ended,
        }
        result = self._result(
            given,
            result_id,
            _STATUSES.get(info.status, TaskResultStatus.FAILED),
            args,
            kwargs,
            max(info.attempts + has_outcome, info.began is not None and info.status != "running"),
            **{name: _attempts.as_django_has_it(time) for name, time in times.items()},
        )
        if info.ended is None:
            result.errors.extend(filter(None, [_attempts.error_in(info.error or "")]))
            return result
        try:
            _internals.set_return_value(result, json.loads(data_of(job.result(None, None)[1]) or b"null"))
        except (JobFailed, JobCancelled, ActorError) as error:
            result.errors.append(_attempts.error_of(error))
        return result

    def _result(
        self, task: Any, id: str, status: Any, args: list[Any], kwargs: dict[str, Any], attempts: int = 0, **times: Any
    ) -> Any:
        times = {**dict.fromkeys(("enqueued_at", "started_at", "last_attempted_at", "finished_at")), **times}
        return TaskResult(
            task=task,
            id=id,
            status=status,
            args=args,
            kwargs=kwargs,
            backend=self.alias,
            errors=[],
            worker_ids=[_attempts.WORKER] * attempts,
            **times,
        )


@dataclasses.dataclass
class _Uncommitted:
    """An ``on_commit`` hook that does nothing. It lets the transaction of a task find it before the store has it."""

    result: Any

    def __call__(self) -> None:
        pass


def _names(location: stores.Location) -> Iterator[str]:
    """Yields the names of tasks. The store is asked only for one whose module this process has not imported."""
    yield from _definitions.names()
    yield from _quark.Admin(*location).types()
