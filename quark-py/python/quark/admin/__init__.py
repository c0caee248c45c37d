"""Finds and changes jobs as an operator: after an outage, after a bad deploy, or for an erasure.

It works on the store itself, also while no silo runs. Its methods block, so a coroutine calls them with
``asyncio.to_thread``.
"""

import json
import os
import time
from collections.abc import Iterable
from typing import Any, Optional, Union

from .. import _quark
from .._actors.base import Actor
from .._actors.proxies import Startable, id_text
from .._runtime import configuration
from .._runtime.errors import InvalidArgumentError
from .._runtime.process import has_running_loop
from .._silo import stores
from .._values.messages import shortened
from .._workflows.jobs import JobInfo, NamesJob, job_id_of, job_info
from ._cluster import report_of
from ._filter import Filter, Time, times_of
from ._records import Cause, CheckReport, Forgotten, JobGroup, LimitUsage, Paused, Progress, Schedule, Skipped, time_of
from ._selection import JobSelection
from ._workers import Queue, RunningJob, Worker, backlog_of, workers_of

__all__ = [
    "Admin",
    "Cause",
    "CheckReport",
    "Forgotten",
    "JobGroup",
    "JobSelection",
    "LimitUsage",
    "Paused",
    "Progress",
    "Queue",
    "RunningJob",
    "Schedule",
    "Skipped",
    "Worker",
]

#: The most schedules or limits in an answer.
_MOST = 10_000
#: The seconds between two looks at jobs that are yet to be erased.
_LOOK = 0.25


class Admin:
    """The jobs, queues, workers, schedules and limits of a cluster: ``Admin("postgresql://…")``, or without a URL those
    of the store in which tasks would be started.

    A ``kind`` is a class of actors, a task, or the name of one. A ``job`` is a handle, a :class:`quark.JobInfo` or an
    id.
    """

    def __init__(self, storage: Optional[str] = None, cluster: Optional[str] = None) -> None:
        found = (
            stores.location("Admin")
            if storage is None
            else (storage, cluster or configuration.named_cluster() or configuration.DEFAULT_CLUSTER)
        )
        if not isinstance(found[0], str):
            raise TypeError(f"storage={shortened(storage)}: must be the URL of a store")
        scheme, _, path = found[0].partition(":")
        if scheme == "sqlite" and path and not os.path.exists(path):
            raise InvalidArgumentError(f"storage={shortened(found[0])}: there is no such file")
        self._storage, self._cluster = found[0], cluster or found[1]
        self._named_cluster = cluster or configuration.if_named(self._cluster)
        self._native = _quark.Admin(found[0], self._named_cluster)

    def jobs(
        self,
        kind: Any = None,
        *,
        id: Union[str, int, None] = None,
        method: Optional[str] = None,
        status: Optional[str] = None,
        since: Optional[Time] = None,
        until: Optional[Time] = None,
        error: Optional[str] = None,
        cause: Optional[str] = None,
        argument: Union[str, int, None] = None,
        queue: Optional[str] = None,
        fairness_key: Optional[str] = None,
        everything: bool = False,
    ) -> JobSelection:
        """Selects the jobs that fit all conditions.

        ``id`` is that of an actor or a task. ``status`` may also be ``open``, or ``problem`` for a job that has failed
        or has a step with an unknown outcome, or a task that has timed out, unless it is dismissed. The times are those
        of a job's end, or else of its start; a ``timedelta`` counts back from now. ``error`` is a part of the error,
        ``cause`` the text of a :class:`Cause`, and ``argument`` a string or a number anywhere among the arguments.
        ``queue`` is the one that a start has named, or else that of its task, and ``fairness_key`` the key of its
        start. An action without any condition needs ``everything``.
        """
        texts = {"method": method, "status": status, "error": error, "cause": cause}
        texts.update(queue=queue, fairness_key=fairness_key)
        for name, value in {**texts, "id": id, "argument": argument}.items():
            if value == "":
                raise InvalidArgumentError(f"{name}='': must not be empty")
            if value is not None and not isinstance(value, str) and name in texts:
                raise TypeError(f"{name}={shortened(value)}: must be a string")
        conditions = Filter(
            actor_type="" if kind is None else _type_name(kind),
            id_prefix="" if id is None else id_text(id),
            is_whole_id=id is not None,
            method=method or "",
            status=status or "",
            times=times_of(since, until),
            error=error or "",
            cause=cause or "",
            argument="" if argument is None else str(argument),
            queue=queue or "",
            task_queues=self._native.task_queues() if queue else {},
            fairness_key=fairness_key or "",
        )
        return JobSelection(self._native, conditions, everything or conditions != Filter())

    def queues(self) -> list[Queue]:
        """Returns the queues that have ready jobs or a worker, with their busy and free slots. See :meth:`workers`."""
        return backlog_of(self._native, report_of(self._storage, self._named_cluster)).queues

    def workers(self) -> list[Worker]:
        """Asks the workers for their queues, slots and running jobs.

        It finds them as ``quark status`` does: by ``QUARK_MEMBERSHIP``, or else through the store. Unless this process
        runs a silo, each call joins the cluster as a client for a moment.
        """
        return workers_of(report_of(self._storage, self._named_cluster))

    def check_jobs(self, *, tasks: Iterable[Any] = (), actors: Iterable[Any] = ()) -> CheckReport:
        """Tries the stored jobs, compensations, schedules, reminders and messages on these tasks and actor classes, as
        ``quark jobs check`` does. That passes for a report with neither ``findings`` nor ``unchecked`` jobs.

        It runs no step, and writes nothing to the store. Code outside of steps runs as in any replay. Meanwhile, the
        starts and signals of this whole process are dropped, so it is for tests and scripts.
        """
        import asyncio

        from ._check import check

        code = {}
        for name, given in {"tasks": tasks, "actors": actors}.items():
            if isinstance(given, str) or not isinstance(given, Iterable):
                raise TypeError(f"{name}={shortened(given)}: must be a list")
            code[name] = list(given)
        if not any(code.values()):
            raise InvalidArgumentError("check_jobs needs the new code, as tasks=[…] or actors=[…]")
        if has_running_loop():
            raise RuntimeError("check_jobs() would block the event loop; call it with asyncio.to_thread")
        return asyncio.run(check(self._native, self._cluster, code, lambda done, total: None))

    def types(self) -> list[str]:
        """Returns the names of the types and tasks that have jobs in the store."""
        return sorted(self._native.types())

    def pause(self, subject: Any, *, force: bool = False) -> bool:
        """Pauses a kind or one job, across restarts. Steps that run go on to their end, and starts are stored. Returns
        False if it was paused already. A name that has no jobs or schedules in the store needs ``force``.
        """
        if isinstance(subject, str) and not (_is_job(subject) or force or self._native.schedules(subject, 1) != "[]"):
            try:
                self.check_type(subject)
            except InvalidArgumentError as error:
                raise InvalidArgumentError(f"{error.message}; force pauses it anyway") from None
        return self._set_paused(subject, True)

    def resume(self, subject: Any) -> bool:
        """Ends that pause. Returns False if there was none."""
        return self._set_paused(subject, False)

    def _set_paused(self, subject: Any, is_paused: bool) -> bool:
        if _is_job(subject):
            return self._native.set_job_paused(job_id_of("job", subject), is_paused)
        return self._native.set_type_paused(_type_name(subject), is_paused)

    def check_type(self, name: str) -> None:
        """Raises :class:`quark.InvalidArgumentError` unless the store has jobs of this type; for an empty name, any."""
        known = self.types()
        if not known:
            raise InvalidArgumentError(f"cluster={self._cluster!r}: has no jobs in this store")
        if name and name not in known:
            others = ", ".join(known[:20]) + ", …" * (len(known) > 20)
            others += " (a type does not include the id of an actor)" * (name.partition("/")[0] in known)
            raise InvalidArgumentError(f"type={shortened(name)}: has no jobs in this store; there are {others}")

    def paused(self) -> Paused:
        """Returns what is paused."""
        types, jobs = self._native.paused()
        return Paused({name: time_of(since / 1000) for name, since in types.items()}, list(map(job_info, jobs)))

    def end_wait(self, job: Any, step: Optional[str] = None) -> str:
        """Lets the time run out for which a job waits: a delay, a sleep, a timeout, or the pause after a failure.
        Returns the name of the wait. ``step`` chooses among several.
        """
        return self._native.end_wait(job_id_of("job", job), step)

    def schedules(self, kind: Any = None) -> list[Schedule]:
        """Returns the crons, and the other reminders that repeat; at most 10,000."""
        rows = json.loads(self._native.schedules(None if kind is None else _type_name(kind), _MOST))
        times = ({"last": row["last"] and time_of(row["last"]), "next": time_of(row["next"])} for row in rows)
        return [Schedule(**{**row, **own}) for row, own in zip(rows, times)]

    def run_now(self, kind: Any, name: str = "run", *, id: Union[str, int] = "cron") -> None:
        """Runs a schedule now, unless it is paused or its last job has not ended. ``name`` is that of the method or
        the reminder.
        """
        self._native.run_now(_type_name(kind), id_text(id), name)

    def pause_schedule(self, kind: Any, name: str = "run", *, id: Union[str, int] = "cron") -> bool:
        """Pauses one schedule, across deploys and edits. Its times start no job, neither now nor at the resumption.
        A job that it has started goes on. Returns False if it was paused already.
        """
        return self._native.set_schedule_paused(_type_name(kind), id_text(id), name, True)

    def resume_schedule(self, kind: Any, name: str = "run", *, id: Union[str, int] = "cron") -> bool:
        """Lets it go on with its next time. Returns False if it was not paused."""
        return self._native.set_schedule_paused(_type_name(kind), id_text(id), name, False)

    def limits(self) -> list[LimitUsage]:
        """Returns the keys of limits that are in use; at most 10,000."""
        return [LimitUsage(**row) for row in json.loads(self._native.limits(_MOST))]

    def forget(
        self, subject: Any, id: Union[str, int, None] = None, *, dry_run: bool = False, timeout: float = 30
    ) -> Forgotten:
        """Erases an actor, as in ``forget(Customer, "ann")``, or one job, each with all children of its jobs.

        It refuses while a job may have to send undos. It waits for ``timeout`` seconds for jobs that run. With
        ``dry_run``, it only tells what it would remove.
        """
        if id is None and not _is_job(subject):
            raise InvalidArgumentError(f"subject={shortened(subject)}: must be a job, or come with the id of an actor")
        if id is None:
            found = json.loads(self._native.forget_job(job_id_of("job", subject), dry_run))
        else:
            found = json.loads(self._native.forget_actor(_type_name(subject), id_text(id), dry_run))
        left, end = [] if dry_run else found["jobs"], time.monotonic() + timeout
        while left and (left := self._native.finish_erasure(left)) and time.monotonic() < end:
            time.sleep(_LOOK)
        return Forgotten(**found, running=left)


def _is_job(subject: Any) -> bool:
    if isinstance(subject, str):
        start, _, end = subject.rpartition(":")
        return ":" in start and len(end) == 32
    return isinstance(subject, (NamesJob, JobInfo))


def _type_name(kind: Any) -> str:
    if isinstance(kind, Startable):
        return str(kind._quark_target().actor_type)
    if isinstance(kind, type) and issubclass(kind, Actor):
        return kind.type_name
    if not (isinstance(kind, str) and kind):
        raise TypeError(f"kind={shortened(kind)}: must be a subclass of quark.Actor, a task, or the name of one")
    return kind
