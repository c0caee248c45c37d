"""A task that starts its own id again, beside other callers who start or cancel that id."""

import asyncio
import threading

import pytest

import quark
from boxes import each_store  # noqa: F401
from command_for_tests import printed
from quark.admin import Admin
from support import LIMIT, eventually, until

rounds, successors = [], []
each_way = pytest.mark.parametrize("way", ["queue", "replace"])


@pytest.fixture(autouse=True)
def _no_rounds():
    rounds.clear()
    successors.clear()


async def restart(plan: str, way: str) -> None:
    successors.append(await polling.using(id="ann", if_exists=way).astart(f"{plan} again", None))


@quark.task(retry=quark.Retry(attempts=1), timeout=600)
async def polling(plan: str, way: object) -> str:
    """Starts its next round after the signal `restart`, and ends as the signal `end` says."""
    await quark.step("note", rounds.append, plan)
    if way is not None:
        await quark.until("restart")
        await quark.step("next", restart, plan, way)
        if await quark.until("end") == "fail":
            raise OSError("down")
    return plan


ANN = polling.using(id="ann")


async def with_successor(job):
    count = len(successors)
    await job.signal("restart")
    await until("the successor", lambda: len(successors) > count)
    return successors[-1]


async def ended(job):
    await asyncio.gather(job.result(LIMIT), return_exceptions=True)
    return await job.status()


async def test_a_successor_queues_behind_another_callers_start_and_replaces_an_earlier_successor(
    quark_cluster, each_store
):
    async with quark_cluster.silo("a", tasks=[polling], **each_store):
        for job in [await ANN.astart(plan, "replace") for plan in ("basic", "premium")]:
            await with_successor(job)
            await job.signal("end")
        assert [await job.result(LIMIT) for job in successors] == 2 * ["premium again"]
    assert rounds == ["basic", "premium", "premium again"]


@each_way
@pytest.mark.parametrize("ending", ["fail", "timeout"])
async def test_a_successor_survives_the_failure_and_the_timeout_of_its_predecessor(quark_cluster, way, ending):
    async with quark_cluster.silo("a", tasks=[polling]):
        job = await ANN.astart("basic", way)
        successor = await with_successor(job)
        await (job.signal("end", "fail") if ending == "fail" else quark_cluster.advance(700))
        assert await successor.result(LIMIT) == "basic again"
        assert await job.status() == ("failed" if ending == "fail" else "cancelled")


@pytest.mark.parametrize(("way", "by"), [("queue", "handle"), ("replace", "command")])
async def test_a_cancellation_holds_for_the_successor_but_for_no_other_job(quark_cluster, each_store, way, by):
    async with quark_cluster.silo("a", tasks=[polling], **each_store):
        job = await ANN.astart("basic", way)
        successor, other = await with_successor(job), await ANN.astart("other", None)
        if by == "handle":
            await job.cancel()
        else:
            await quark_cluster.advance(30)
            admin = Admin(each_store["storage"], each_store["cluster"])
            assert (await asyncio.to_thread(admin.jobs(polling, status="waiting").cancel)).done == 1
            await quark_cluster.advance(30)
        assert [await ended(one) for one in (job, successor, other)] == ["cancelled", "cancelled", "done"]
        assert (await successor.info()).error == "was cancelled with its predecessor"
    assert rounds == ["basic", "other"]


@pytest.mark.parametrize(("way", "runs"), [("skip", "basic again"), ("replace", "other")])
async def test_a_successor_that_another_caller_counts_on_outlives_a_cancellation(quark_cluster, way, runs):
    async with quark_cluster.silo("a", tasks=[polling]):
        job = await ANN.astart("basic", "replace")
        successor = await with_successor(job)
        assert (await ANN.using(if_exists=way).astart("other", None)).id == successor.id
        await job.cancel()
        assert await successor.result(LIMIT) == runs


@pytest.mark.parametrize("way", ["queue", "replace", "many"])
async def test_a_successor_that_is_started_after_the_end_of_a_cancelled_job_is_cancelled(
    quark_cluster, each_store, way
):
    may_go_on = threading.Event()

    @quark.task(grace=0)
    def paging(page: int) -> None:
        rounds.append(page)
        if page == 0 and may_go_on.wait(LIMIT):
            again = paging.using(id=7, if_exists="replace" if way == "replace" else "queue")
            successors.extend(quark.start_many([again.prepare(1)]) if way == "many" else [again.start(1)])

    async with quark_cluster.silo("a", tasks=[paging], **each_store):
        job = await paging.using(id=7).astart(0)
        await until("the first page", lambda: rounds)
        await job.cancel()
        assert await ended(job) == "cancelled"
        may_go_on.set()
        await until("the successor", lambda: successors)

        async def is_cancelled():
            return await paging.ajob(successors[0].id).status() == "cancelled"

        await eventually(is_cancelled)
    assert rounds == [0]


@quark.task
async def metering() -> None:
    rounds.append(await quark.until("next", signal="usage"))
    await metering.using(id="ann", if_exists="replace").astart()


METER = metering.using(id="ann")


@pytest.mark.parametrize("by", ["handle", "command"])
async def test_cancelling_a_job_that_has_ended_ends_its_loop_and_no_other(quark_cluster, each_store, by):
    async with quark_cluster.silo("a", tasks=[metering], **each_store):
        first = await METER.astart()
        for usage in range(3):
            await METER.asignal("usage", usage)
        await until("three rounds", lambda: len(rounds) == 3)
        await quark_cluster.advance(30)
        newest, other = await quark.last_job(METER), await METER.astart()
        if by == "handle":
            await first.cancel()
        else:
            where = "--storage", each_store["storage"], "--cluster", each_store["cluster"]
            await asyncio.to_thread(printed, "jobs", "cancel", first.id, *where)
            await quark_cluster.advance(30)
        assert [await ended(job) for job in (first, newest)] == ["done", "cancelled"]
        await first.cancel()
        await METER.asignal("usage", "for the other")
        assert await ended(other) == "done"


async def test_cancelling_a_successor_cancels_the_job_that_has_started_it(quark_cluster):
    async with quark_cluster.silo("a", tasks=[polling]):
        job = await ANN.astart("basic", "replace")
        await (await with_successor(job)).cancel()
        assert (await ended(job), (await job.info()).error) == ("cancelled", "was cancelled with its loop")


async def test_a_parent_that_cancels_its_child_ends_the_loop_of_that(quark_cluster):
    @quark.task
    async def overseeing() -> None:
        await quark.step("poll", ANN, "basic", "replace")

    async with quark_cluster.silo("a", tasks=[polling, overseeing]):
        parent = await overseeing.astart()
        await until("the child", lambda: rounds)
        successor = await with_successor(await quark.last_job(ANN))
        await parent.cancel()
        assert await ended(successor) == "cancelled"


@pytest.mark.parametrize("ways", ["id handle", "handle id", "handle handle"])
async def test_the_key_of_a_signal_counts_once_for_a_loop(quark_cluster, each_store, ways):
    async with quark_cluster.silo("a", tasks=[metering], **each_store):
        await METER.astart()
        for number, way in enumerate(ways.split()):
            send = METER.asignal if way == "id" else (await quark.last_job(METER)).signal
            await send("usage", "once", idempotency_key="event")
            await METER.asignal("usage", number)
            await until("its round", lambda number=number: number in rounds)
            await quark_cluster.advance(30)
    assert rounds == ["once", 0, 1]


async def test_jobs_of_one_id_that_are_no_loop_each_take_a_key_through_their_handles(quark_cluster):
    async with quark_cluster.silo("a", tasks=[polling]):
        for job in [await ANN.astart(plan, "queue") for plan in "ab"]:
            for name in ("restart", "end"):
                await job.signal(name, idempotency_key="same")
            assert await ended(job) == "done"


async def test_a_job_that_starts_its_id_with_skip_and_a_delay_has_one_successor(quark_cluster, each_store):
    @quark.task
    def ensuring(number: int) -> None:
        rounds.append(number)
        for _ in range(2 * (number < 2)):
            ensuring.using(id=7, if_exists="skip", delay=0.2).start(number + 1)

    async with quark_cluster.silo("a", tasks=[ensuring], **each_store):
        await ensuring.using(id=7).astart(0)
        await until("the last round", lambda: 2 in rounds)
        await quark_cluster.advance(60)
    assert rounds == [0, 1, 2]


async def test_such_a_start_without_a_delay_fails_its_job_at_once_and_names_replace(quark_cluster):
    @quark.task
    def hasty() -> None:
        rounds.append("run")
        hasty.using(id=7, if_exists="skip").start()

    async with quark_cluster.silo("a", tasks=[hasty]):
        job = await hasty.using(id=7).astart()
        with pytest.raises(quark.JobFailed, match='if_exists="skip": .* use "replace"'):
            await job.result(LIMIT)
    assert rounds == ["run"]
