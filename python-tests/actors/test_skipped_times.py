"""The times of a reminder that come while its last job has not ended, and the job that follows for them."""

import asyncio
import contextlib
from datetime import timedelta

import pytest

import quark
from boxes import Closed, each_store, fresh, runs  # noqa: F401
from command_for_tests import CLUSTER, printed
from support import until

failures = []


@pytest.fixture(autouse=True)
def no_failures():
    failures.clear()


class Reports(quark.Actor[str]):
    """Its first job waits until the state says how it ends. Times are counted in hours from the first."""

    retry_policy = quark.Retry(attempts=1)

    async def begin(self, by_cron: bool = False) -> None:
        self.remind("_report", **({"cron": "0 * * * *"} if by_cron else {"every": 3600}))

    async def end_first(self, how: str) -> None:
        self.state = how

    async def stop(self) -> None:
        self.cancel_reminder("_report")

    @quark.job
    async def _report(self) -> None:
        reminder = quark.current_request().reminder
        await quark.step("note", note, reminder.due, reminder.missed)
        if reminder.due == runs[0][0]:
            how = await quark.until("decided", lambda: self.state)
            if how != "done":
                failures.append(how)
                raise Closed(since=1) if how == "refused" else ValueError("a row cannot be read")


async def note(due, missed) -> None:
    runs.append((due, missed))


def hours():
    return [((due - runs[0][0]) // timedelta(hours=1), missed) for due, missed in runs]


async def settle(cluster):
    with contextlib.suppress(quark.HandlerFailedError):  # It reports the jobs that fail here on purpose.
        await cluster.settle()


async def pass_hours(cluster, count):
    for _ in range(count):
        await cluster.advance(hours=1)
        await settle(cluster)


async def skip_two_times(cluster, silo, by_cron=False):
    """Returns the job behind which they wait."""
    await silo.actor(Reports, "1").begin(by_cron)
    await pass_hours(cluster, 1)
    await until("the first job runs", lambda: runs)
    await pass_hours(cluster, 2)
    assert hours() == [(0, 0)]
    first, _ = sorted([job async for job in silo.jobs(Reports)], key=lambda job: job.sent)
    return first.id


async def ended(cluster, job):
    await asyncio.gather(job.result(), return_exceptions=True)
    await settle(cluster)
    return await job.status()


@pytest.mark.parametrize("by_cron", [False, True], ids=["interval", "cron"])
async def test_skipped_times_come_as_one_job_after_a_failure_also_on_another_silo(quark_cluster, each_store, by_cron):
    async with quark_cluster.silo("a", actors=[Reports], **each_store) as silo:
        first = await skip_two_times(quark_cluster, silo, by_cron)
    async with quark_cluster.silo("b", actors=[Reports], **each_store) as silo:
        await silo.actor(Reports, "1").end_first("failed")
        await until("the skipped times come", lambda: len(runs) == 2)
        assert await ended(quark_cluster, silo.job(first)) == "failed"
        await pass_hours(quark_cluster, 1)
        await until("the next time comes", lambda: len(runs) == 3)
        assert hours() == [(0, 0), (1, 1), (3, 0)]


@pytest.mark.parametrize(("status", "later"), [("refused", [(1, 1)]), ("done", [(1, 1)]), ("cancelled", [])])
async def test_one_job_follows_for_the_passed_times_unless_the_last_was_cancelled(quark_cluster, status, later):
    async with quark_cluster.silo("a", actors=[Reports]) as silo:
        first = silo.job(await skip_two_times(quark_cluster, silo))
        await (first.cancel() if status == "cancelled" else silo.actor(Reports, "1").end_first(status))
        assert await ended(quark_cluster, first) == status
        await pass_hours(quark_cluster, 1)
        await until("the next time comes", lambda: hours()[-1] == (3, 0))
        assert hours() == [(0, 0), *later, (3, 0)]


async def test_a_job_that_is_retried_and_fails_again_does_not_repeat_the_skipped_times(quark_cluster, tmp_path):
    storage = f"sqlite:{tmp_path}/quark.db"
    async with quark_cluster.silo("a", actors=[Reports], storage=storage, cluster=CLUSTER) as silo:
        first = silo.job(await skip_two_times(quark_cluster, silo))
        await silo.actor(Reports, "1").end_first("failed")
        await until("the skipped times come", lambda: len(runs) == 2)
        assert await ended(quark_cluster, first) == "failed"
        await asyncio.to_thread(printed, "jobs", "retry", first.id, "--storage", storage)
        await quark_cluster.advance(minutes=1)
        assert await ended(quark_cluster, first) == "failed"
        assert len(failures) == 2 and len([job async for job in silo.jobs(Reports)]) == 2


async def test_a_reminder_that_was_cancelled_does_not_catch_up(quark_cluster):
    async with quark_cluster.silo("a", actors=[Reports]) as silo:
        first = silo.job(await skip_two_times(quark_cluster, silo))
        await silo.actor(Reports, "1").stop()
        await silo.actor(Reports, "1").end_first("failed")
        assert await ended(quark_cluster, first) == "failed"
        assert hours() == [(0, 0)] and not [job async for job in silo.jobs(Reports) if not job.ended]


async def test_a_job_without_steps_that_is_set_aside_after_a_day_does_not_cost_the_next_day(quark_cluster):
    class Nightly(quark.Actor[None]):
        retry_policy = quark.Retry(pauses=(1800, 7200))

        @quark.cron("0 3 * * *")
        @quark.job
        async def report(self) -> None:
            night = quark.current_request().reminder.due
            if night not in runs:
                runs.append(night)
            if night == runs[0]:
                raise ValueError("a row cannot be read")

    async with quark_cluster.silo("a", actors=[Nightly]):
        while len(runs) < 2:
            await pass_hours(quark_cluster, 1)
    assert runs[1] - runs[0] == timedelta(days=1)
