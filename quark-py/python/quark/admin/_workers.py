"""Queues, workers and waiting jobs, as :class:`Admin`, ``quark status`` and the page all get them."""

import json
from collections.abc import Iterable
from typing import Any, NamedTuple, Optional

from .. import _quark
from ._cluster import Report

DEFAULT_QUEUE = "default"


class Queue(NamedTuple):
    """The jobs of one queue, and the workers that take them."""

    name: str
    #: The jobs that only wait for a worker. Delayed jobs, those in a backoff and those of a paused task do not count.
    ready: int
    #: The seconds for which the oldest of those has waited.
    waited: Optional[float]
    #: The slots that its jobs take up.
    busy: int
    #: The free slots of its workers. A worker with several queues has one set of slots, which counts for each.
    free: int
    #: The ids of those workers.
    workers: tuple[str, ...]


class LimitLine(NamedTuple):
    """The steps and jobs that wait at one key of a limit."""

    name: str
    waiting: int
    waited: float


class KeyBacklog(NamedTuple):
    """The jobs of one fairness key and task that wait for a worker, and those that wait at limits."""

    key: str
    task: str
    ready: int
    at_limits: int
    waited: Optional[float]


class Backlog(NamedTuple):
    """All work that could run now. Limits and keys with the most jobs come first."""

    queues: list[Queue]
    limits: list[LimitLine]
    keys: list[KeyBacklog]
    #: The keys were counted only among the first jobs that wait at limits.
    is_partial: bool


class RunningJob(NamedTuple):
    """A job whose code runs on a worker."""

    id: str
    task: str
    queue: str
    #: For how long this attempt has run.
    seconds: float


class Worker(NamedTuple):
    """A process that runs tasks."""

    id: str
    #: The version of Quark.
    release: Optional[str]
    #: ``active``, or ``joining``, ``draining`` or ``leaving``.
    status: str
    #: ``healthy``, ``degraded``, ``isolated``, or ``unknown`` if it does not answer.
    health: str
    #: Those that it was told to take, or else those of its tasks.
    queues: tuple[str, ...]
    #: It was told none, so it also takes any queue that a start names.
    takes_all: bool
    #: ``thread`` or ``process``. This and the next two are None if it does not answer.
    pool: Optional[str]
    slots: Optional[int]
    busy: Optional[int]
    #: Up to 100, those that have run longest first.
    jobs: tuple[RunningJob, ...]


def workers_of(report: Report) -> list[Worker]:
    silos = {silo["id"]: silo for silo in report["silos"]}

    def worker(one: dict[str, Any]) -> Worker:
        silo, jobs = (
            silos[one["id"]],
            tuple(RunningJob(*(job[name] for name in RunningJob._fields)) for job in one["jobs"]),
        )
        own = {name: one[name] for name in ("id", "takes_all", "pool", "slots", "busy")}
        return Worker(
            release=silo["version"],
            status=silo["status"],
            health=silo["health"],
            queues=tuple(one["queues"]),
            jobs=jobs,
            **own,
        )

    return [worker(one) for one in report.get("workers", ())]


def task_queues(store: _quark.Admin, report: Report) -> dict[str, str]:
    """Returns the queues of tasks. A task that is missing is in the default one."""
    return {**store.task_queues(), **report.get("task_queues", {})}


def backlog_of(store: _quark.Admin, report: Report) -> Backlog:
    counted = json.loads(store.backlog())
    limits, keys = [LimitLine(**one) for one in counted["limits"]], [KeyBacklog(**one) for one in counted["keys"]]
    return Backlog(_queues(counted["ready"], task_queues(store, report), report), limits, keys, counted["is_partial"])


def _queues(counts: list[dict[str, Any]], of_task: dict[str, str], report: Report) -> list[Queue]:
    """Returns those that have ready jobs or a worker, by their names."""
    workers = report.get("workers", ())
    ready: dict[str, list[dict[str, Any]]] = {}
    for jobs in counts:
        ready.setdefault(jobs["queue"] or of_task.get(jobs["task"], DEFAULT_QUEUE), []).append(jobs)
    names = {*ready, *(name for one in workers for name in (*one["queues"], *(one["running"] or ())))}
    announced = report.get("task_queues", {})
    return [_queue(name, ready.get(name, []), workers, announced) for name in sorted(names)]


def _queue(
    name: str, ready: list[dict[str, Any]], workers: Iterable[dict[str, Any]], announced: dict[str, str]
) -> Queue:
    is_named_by_starts = any(jobs["queue"] and jobs["task"] in announced for jobs in ready)
    own = [
        one
        for one in workers
        if name in one["queues"] or name in (one["running"] or ()) or one["takes_all"] and is_named_by_starts
    ]
    return Queue(
        name,
        ready=sum(jobs["count"] for jobs in ready),
        waited=max((jobs["waited"] for jobs in ready if jobs["waited"] is not None), default=None),
        busy=sum((one["running"] or {}).get(name, 0) for one in own),
        free=sum(one["slots"] - one["busy"] for one in own if one["slots"] is not None),
        workers=tuple(one["id"] for one in own),
    )
