"""`finally` runs when a job is cancelled or has timed out, and does nothing while the job will resume."""

import asyncio
import contextlib
import sys
import threading

import pytest

import quark
from quark.admin import Admin
from quark.testing import Cluster
from support import LIMIT, eventually, until

DAY = 86_400
effects = []


@pytest.fixture(autouse=True)
def no_effects():
    effects.clear()


async def effect(what: str) -> None:
    effects.append(what)


@quark.task
async def release() -> None:
    effects.append("released")


class Depot(quark.Actor):
    async def take_back(self) -> None:
        effects.append("taken back")


@contextlib.asynccontextmanager
async def serving(cluster, task):
    async with cluster.silo("a", tasks=[task, release], actors=[Depot]):
        yield await task.astart()


async def cancel(cluster, job):
    await job.cancel()
    with pytest.raises(quark.JobCancelled):
        await job.result(LIMIT)
    await cluster.settle()


async def rent_async() -> None:
    await quark.step("rent", effect, "rented")
    await quark.sleep("boot", 60)
    try:
        await quark.sleep("train", DAY)
        await quark.step("publish", effect, "published")
    finally:
        await quark.step("return", effect, "returned")
        await quark.ref(Depot, "a").take_back()
        await release.astart()


def rent_on_thread() -> None:
    quark.step("rent", effect, "rented").blocking()
    quark.sleep("boot", 60).blocking()
    try:
        quark.sleep("train", DAY).blocking()
        quark.step("publish", effect, "published").blocking()
    finally:
        quark.step("return", effect, "returned").blocking()
        quark.ref(Depot, "a").take_back()
        release.start()


CLEANED = ["rented", "returned", "taken back", "released"]


@pytest.mark.parametrize("function", [rent_async, rent_on_thread])
async def test_a_suspended_job_cleans_up_once_when_it_is_cancelled(quark_cluster, function):
    async with serving(quark_cluster, quark.task(function)) as job:
        await quark_cluster.advance(hours=1)
        assert effects == ["rented"]
        await cancel(quark_cluster, job)
    assert effects == CLEANED


@pytest.mark.parametrize("function", [rent_async, rent_on_thread])
async def test_a_job_that_has_cleaned_up_after_its_timeout_cannot_be_retried(quark_cluster, function):
    async with serving(quark_cluster, quark.task(timeout=3600)(function)) as job:
        await quark_cluster.advance(hours=2)
        assert (await job.status(), effects) == ("cancelled", CLEANED)
        timed_out = Admin(quark_cluster.url).jobs(status="cancelled")
        assert "has cleaned up" in str(await asyncio.to_thread(timed_out.retry))
        assert (await asyncio.to_thread(timed_out.run_again)).done == 1


async def test_a_sleep_that_has_ended_without_a_worker_is_not_passed(quark_cluster):
    task = quark.task(rent_async)
    async with serving(quark_cluster, task) as job:
        await quark_cluster.advance(hours=1)
    await job.cancel()
    await quark_cluster.advance(days=2)
    async with quark_cluster.silo("b", tasks=[task, release], actors=[Depot]):
        await quark_cluster.advance(minutes=1)
        assert (await job.status(), effects) == ("cancelled", CLEANED)


async def test_a_job_that_has_never_begun_runs_no_code(quark_cluster):
    @quark.task
    async def later() -> None:
        effects.append("began")

    async with quark_cluster.silo("a", tasks=[later]):
        await cancel(quark_cluster, await later.using(delay=DAY).astart())
    assert effects == []


async def test_a_job_between_its_attempts_is_not_replayed(quark_cluster):
    @quark.task(retry=quark.Retry(attempts=2, pauses=(DAY, DAY)))
    async def flaky() -> None:
        await quark.step("first", abs, 1)
        effects.append("tail")
        raise ConnectionError

    async with serving(quark_cluster, flaky) as job:
        await quark_cluster.advance(hours=1)
        await cancel(quark_cluster, job)
    assert effects == ["tail"]


async def both_in_group(*branches):
    async with asyncio.TaskGroup() as group:
        for branch in branches:
            group.create_task(branch)


async def gathered(*branches):
    await asyncio.gather(*branches)


@pytest.mark.parametrize("join", [gathered, *[both_in_group] * (sys.version_info >= (3, 11))])
@pytest.mark.parametrize("is_suspended", [False, True])
async def test_each_branch_and_each_outer_step_cleans_up(join, is_suspended):
    async def slowly(name: str) -> None:
        await asyncio.sleep(0.01)
        effects.append(name)

    async def work() -> None:
        effects.append("works")
        await asyncio.Event().wait()

    async def branch(name: str) -> None:
        try:
            await (quark.until(f"{name} done") if is_suspended else quark.step(f"{name} works", work))
        finally:
            await quark.step(f"return {name}", slowly, name)

    async def sweep() -> None:
        await quark.step("sweep", effect, "swept")

    @quark.task
    async def train() -> None:
        try:
            await join(branch("a"), branch("b"), quark.step("outer", branch, "c"))
        finally:
            await asyncio.gather(sweep())

    async with Cluster() as cluster, serving(cluster, train) as job:
        await (cluster.advance(hours=1) if is_suspended else until("all work", lambda: len(effects) == 3))
        effects.clear()
        await cancel(cluster, job)
    assert sorted(effects) == ["a", "b", "c", "swept"]


@pytest.mark.parametrize("has_further_step", [False, True])
async def test_a_thread_that_learns_late_of_its_cancellation_runs_only_its_clean_up(quark_cluster, has_further_step):
    may_go_on, requests = threading.Event(), []

    @quark.task
    def render() -> None:
        try:
            requests.append(quark.current_request())
            effects.append("renders")
            may_go_on.wait(LIMIT)
            if has_further_step:
                quark.step("publish", effect, "published").blocking()
        finally:
            quark.step("unlock", effect, "unlocked").blocking()

    async with serving(quark_cluster, render) as job:
        await until("it renders", lambda: effects)
        await job.cancel()
        await until("its worker knows", lambda: requests[0].is_abandoned)
        may_go_on.set()
        await cancel(quark_cluster, job)
    assert effects == ["renders", "unlocked"]


async def test_code_that_swallows_its_cancellation_begins_no_regular_step(quark_cluster):
    @quark.task
    async def stubborn() -> None:
        with contextlib.suppress(asyncio.CancelledError):
            await quark.until("paid")
        await quark.step("ship", effect, "shipped")

    async with serving(quark_cluster, stubborn) as job:
        await quark_cluster.advance(hours=1)
        await cancel(quark_cluster, job)
    assert effects == []


async def test_a_clean_up_retries_its_steps_but_does_not_wait(quark_cluster, caplog):
    async def give_back() -> None:
        effects.append("tried")
        if len(effects) == 1:
            raise ConnectionError

    @quark.task
    async def train() -> None:
        try:
            await quark.until("trained")
        finally:
            await quark.step("return", give_back)
            await quark.sleep("cool down", 1)
            effects.append("waited")

    async with serving(quark_cluster, train) as job:
        await quark_cluster.advance(hours=1)
        await job.cancel()
        await quark_cluster.advance(minutes=2)
        assert (await job.status(), effects) == ("cancelled", ["tried", "tried"])
        await until("it is logged", lambda: "cannot wait" in caplog.text)


@pytest.mark.parametrize("asks", [release.astart, lambda: quark.ref(Depot, "a").take_back()])
async def test_what_a_job_asks_while_it_is_suspended_raises_its_cancellation(quark_cluster, asks):
    raised = set()

    @quark.task
    async def book() -> None:
        try:
            await quark.until("paid")
        except asyncio.CancelledError:
            try:
                await asks()
            except BaseException as error:
                raised.add(type(error))
                raise

    async with serving(quark_cluster, book) as job:
        await quark_cluster.advance(hours=1)
        await job.signal("paid")
        await job.result(LIMIT)
    assert (raised, effects) == ({asyncio.CancelledError}, [])


async def test_many_suspended_jobs_clean_up_with_few_slots(quark_cluster):
    @quark.task
    async def book(seat: int) -> None:
        try:
            await quark.until("paid")
        finally:
            await quark.step("free", effect, str(seat))

    async with quark_cluster.silo("a", tasks=[book]):
        jobs = [await book.astart(seat) for seat in range(200)]
        await quark_cluster.advance(hours=1)
        await asyncio.gather(*(job.cancel() for job in jobs))
        await until("all seats are free", lambda: len(effects) == 200)
    assert len(set(effects)) == 200


@pytest.mark.parametrize("is_suspended", [False, True])
async def test_a_clean_up_releases_a_lock_in_an_actor(quark_cluster, is_suspended):
    class Latch(quark.Actor[bool]):
        async def put(self, is_locked: bool) -> None:
            self.state = is_locked

        async def is_locked(self) -> bool:
            return self.state

    @quark.task
    async def work_behind_latch() -> None:
        await quark.ref(Latch, "1").put(True)
        try:
            await (quark.until("done") if is_suspended else asyncio.Event().wait())
        finally:
            await quark.ref(Latch, "1").put(False)

    async with quark_cluster.silo("a", tasks=[work_behind_latch], actors=[Latch]) as silo:
        job = await work_behind_latch.astart()
        await eventually(silo.actor(Latch, "1").is_locked)
        if is_suspended:
            await quark_cluster.advance(minutes=5)
        await job.cancel()
        with pytest.raises(quark.JobCancelled):
            await job.result(LIMIT)
        assert not await silo.actor(Latch, "1").is_locked()


async def test_a_held_job_that_is_cancelled_does_not_clean_up_a_block_that_it_has_left():
    names = ["publish"]

    @quark.task
    async def upload() -> None:
        try:
            await quark.step(names[-1], effect, "published")
        except BaseException:
            await quark.step("delete", effect, "deleted")
            raise
        await quark.sleep("week", 7 * DAY)

    async with Cluster(restart_jobs=False) as cluster, serving(cluster, upload) as job:
        await cluster.advance(days=1)
        names.append("release")
        await cancel(cluster, job)
    assert effects == ["published"]
