"""Ends the asyncio tasks that a job, a message or the attempt of a step leaves behind when it fails or is cancelled."""

import asyncio
import contextvars
from collections.abc import Awaitable
from typing import TYPE_CHECKING, Any, Optional, TypeVar

from .._actors.interleaving import View
from .._actors.refusals import failure, first_verdict
from .._actors.retries import RetryLater, final, is_final, sole_member
from .._fence.callbacks import group_of, waiters_of
from .._fence.waiting_tasks import context_of, frames_of
from .._runtime.logging import logger
from .._runtime.owner import running, running_step
from .clean_up import is_cleaning_up
from .dropped_races import refuse_dropped_race
from .step_levels import Level, order_asyncio

if TYPE_CHECKING:
    from .._host.lifecycle import Job

_Result = TypeVar("_Result")


async def with_all_steps(view: View, job: Awaitable[_Result], loop: asyncio.AbstractEventLoop) -> _Result:
    """Runs a job until no task is left in its steps."""
    order_asyncio()
    view.task = id(asyncio.current_task(loop))
    try:
        result = await job
    except BaseException as error:
        if view.level is not None and isinstance(error, Exception):
            view.level.is_last = _ends_job(view, error)
        await unwind(view.job, view.level, error)
        raise
    if view.level is not None:
        view.level.is_last = True
        await view.level.finish(True)
        await refuse_dropped_race(view.level)
    return result


def _ends_job(view: View, raised: Exception) -> bool:
    error, facts = sole_member(first_verdict(raised)), view.job.facts()
    if facts is None or isinstance(error, RetryLater):
        return False
    *_, is_last_attempt, _ = facts
    policy = view.actor._quark_runner.retry_policy
    return is_last_attempt or failure(error)[2] or is_final(policy, error, None, view.job.given_never)


async def unwind(job: "Job", level: Optional[Level], error: BaseException) -> None:
    """Follows the code of a job or of an attempt that has raised, in its task. A job without steps has no level."""
    is_failure = isinstance(error, Exception) and not job.is_cancelled
    try:
        if job.is_cancelled and isinstance(error, (Exception, asyncio.CancelledError)):
            # Each suspension comes here, and must not look at the tasks of all other jobs.
            if (level is None or level.steps.is_cleaning_up) and (tasks := _others()) and job.steps().is_cleaning_up:
                await _end(tasks, [task for task in tasks if not is_cleaning_up(task)], None)
    finally:
        if level is not None:
            await level.finish(False, spares_attempts=is_failure)
    if level is not None and level.has_lost and (tasks := level.branches_in_clean_up()):
        await _end(tasks, [], level.steps.fail())
    if is_failure and (tasks := _others()):
        cancelled = [task for task in tasks if not (level is not None and level.is_last and is_cleaning_up(task))]
        await _end(tasks, cancelled, (job.steps() if level is None else level.steps).fail())
    if is_failure and level is not None and level.has_cleaned_up:
        final(sole_member(first_verdict(error)))
        if not level.is_last:
            text = "%s is not retried, because a cancelled branch would run again after the steps that clean up for it"
            logger("quark.handler").warning(f"{text}; make the code that can fail a step", level.steps.job_id)


async def end_branches() -> None:
    """Follows the turn of a message that has failed. An actor may keep tasks, so only those of a ``gather`` end."""
    tasks = [task for task in _others() if _is_gathered(task)]
    await _end(tasks, tasks, None)


async def _end(tasks: "list[asyncio.Task[Any]]", cancelled: "list[asyncio.Task[Any]]", grace: Optional[float]) -> None:
    for task in cancelled:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks, timeout=grace)


def _others() -> "list[asyncio.Task[Any]]":
    """Returns the tasks that the running code has created. Those of libraries may serve others, as in a pool."""
    own, others = _owners_in(contextvars.copy_context()), asyncio.all_tasks() - {asyncio.current_task()}
    found = (task for task in others if _owners_in(context_of(task)) == own)
    return [task for task in found if _is_gathered(task) or not _is_of_library(task)]


def _owners_in(context: contextvars.Context) -> tuple[int, int]:
    owner = context.get(running)
    ticket = getattr(owner, "ticket", None)
    return id(owner if ticket is None else ticket._view), id(context.get(running_step))


def _is_gathered(task: "asyncio.Task[Any]") -> bool:
    return any(map(group_of, waiters_of(task)))


def _is_of_library(task: "asyncio.Task[Any]") -> bool:
    for frame in frames_of(task)[:1]:
        is_ours = str(frame.f_globals.get("__name__")).startswith("quark.")
        return is_ours or "site-packages" in frame.f_code.co_filename or "dist-packages" in frame.f_code.co_filename
    return False
