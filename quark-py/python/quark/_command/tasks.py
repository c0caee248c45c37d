"""What commands ask about tasks: which names are tasks, and how the job of one ends."""

import time
from collections.abc import Sequence
from typing import Optional

from .._actors.refusals import JobFailed
from .._quark import JobHandle, exception_first
from .._runtime.errors import QuarkTimeoutError
from .._values.shapes import data_of
from .._workflows.jobs import JobInfo, job_info
from ..blocking import Client
from . import output, suggestions
from .options import Options

#: The seconds between two looks at a job that has not ended.
_LOOK = 0.5
_QUESTION = "quark.is_task"


class Unfinished(Exception):
    """The job of a task has not ended within the command's timeout."""


def is_task(client: Client, name: str, timeout: Optional[float]) -> bool:
    """Asks a silo that runs this name."""
    return client.call(name, "-", _QUESTION, timeout=timeout) == b"true"


def among(client: Client, names: Sequence[str], timeout: float) -> list[str]:
    """Returns the names that are tasks, as far as their silos answer."""
    replies = client.call_many([(name, "-", _QUESTION) for name in names], timeout=timeout, return_exceptions=True)
    return [name for name, reply in zip(names, replies) if reply == b"true"]


def result(options: Options, job: JobHandle) -> bytes:
    """Waits for the result, and tells of each failed attempt meanwhile."""
    task, timeout = options.actor_type, options.timeout or 30.0
    end, told = time.monotonic() + timeout, None
    while True:
        try:
            return data_of(job.result(None, min(_LOOK, timeout))[1])
        except JobFailed:
            _check_arguments(options, job, job_info(job.info(None)))
            raise
        except QuarkTimeoutError:
            info = job_info(job.info(None))
        if info.ended is not None:
            continue
        _check_arguments(options, job, info)
        if time.monotonic() >= end:
            raise Unfinished(_why_unfinished(task, info, timeout))
        if info.error and info.retry_at not in (None, told):
            told = info.retry_at
            output.warn(f"{task} has failed, and will be retried: {exception_first(info.error)}")


def _check_arguments(options: Options, job: JobHandle, info: JobInfo) -> None:
    """Cancels a job whose arguments a worker has rejected. It would stay held, in case a deploy makes them fit."""
    if info.error and (rejection := job.rejection(None)):
        if info.ended is None:
            job.cancel(None)
        raise options.refused(output.printable(rejection))


def _why_unfinished(task: str, info: JobInfo, timeout: float) -> str:
    if info.error:
        state = f"its last error: {exception_first(info.error)}"
    elif info.began is None:
        state = "no worker has begun it yet"
    else:
        state = f"it waits for {info.waits_for}" if info.waits_for else "it is running"
    hint = f"{suggestions.program()} jobs show {info.id}"
    return f"{task} has not ended within {timeout:g} s, and its job continues; {state} (hint: {hint})"
