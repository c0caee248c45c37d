"""Nobody waits for a job while a task keeps its slot for that code."""

import asyncio
from typing import Optional

import pytest

import quark
from support import LIMIT, until

runs = []
REFUSED = "while a task keeps its slot.*child step"


@pytest.fixture(autouse=True)
def _no_runs():
    runs.clear()


@quark.task
async def slot_render() -> str:
    return await quark.until("picture")


class Desk(quark.Actor[None]):
    @quark.job
    async def bill(self) -> None:
        await quark.until("never")

    @quark.job
    async def fetch_in_job(self, job: str) -> str:
        return await slot_render.ajob(job).result()

    @quark.interleaved
    async def fetch(self, job: str) -> str:
        runs.append("fetch")
        return await slot_render.ajob(job).result()

    def fetch_on_thread(self, job: str) -> str:
        runs.append("fetch")
        return slot_render.job(job).result()

    async def pass_on(self, job: str) -> str:
        return await quark.ref(Desk, "other").fetch(job)

    async def watch(self, job: str) -> None:
        async def later():
            await until("the method has returned", lambda: "fetch" in runs)
            return await slot_render.ajob(job).result()

        runs.append(asyncio.create_task(later()))


@quark.task
async def slot_caller(method: str, job: str, is_step: bool = False) -> Optional[str]:
    call = getattr(quark.ref(Desk, "ann"), method)
    return await (quark.step("call", call, job) if is_step else call(job))


@quark.task
async def slot_reader(job: str) -> str:
    return await slot_render.ajob(job).result()


@quark.task
async def slot_biller() -> None:
    runs.append("run")
    await (await quark.start(quark.ref(Desk, "ann").bill)).result()


@pytest.fixture
async def silo(quark_cluster):
    tasks = [slot_render, slot_caller, slot_reader, slot_biller]
    async with quark_cluster.silo("a", tasks=tasks), quark_cluster.silo("b", actors=[Desk]) as silo:
        yield silo


async def test_a_task_that_waits_for_the_job_of_an_actor_fails_without_a_retry(silo):
    with pytest.raises(quark.JobFailed, match=REFUSED):
        await (await slot_biller.astart()).result(LIMIT)
    assert runs == ["run"]


@pytest.mark.parametrize("is_step", [False, True])
@pytest.mark.parametrize("method", ["fetch", "fetch_on_thread", "pass_on"])
async def test_a_task_fails_without_a_retry_if_a_method_that_it_has_called_waits(silo, method, is_step):
    awaited = await slot_render.astart()
    with pytest.raises(quark.JobFailed, match=REFUSED):
        await (await slot_caller.astart(method, awaited.id, is_step)).result(LIMIT)
    assert runs == ["fetch"]


async def test_a_job_that_has_ended_can_be_read(silo):
    ended = await slot_render.astart()
    await ended.signal("picture", "sea")
    await ended.result(LIMIT)
    for job in (await slot_reader.astart(ended.id), await slot_caller.astart("fetch", ended.id)):
        assert await job.result(LIMIT) == "sea"


async def test_a_method_may_wait_if_no_task_waits_for_it(silo):
    awaited = await slot_render.astart()
    await (await slot_caller.astart("watch", awaited.id)).result(LIMIT)
    parent = await slot_caller.astart("fetch_in_job", awaited.id, is_step=True)
    call = asyncio.ensure_future(silo.actor(Desk, "bob").fetch(awaited.id))
    await until("all wait", lambda: "fetch" in runs)
    await awaited.signal("picture", "sea")
    assert await asyncio.gather(runs[0], parent.result(LIMIT), call) == 3 * ["sea"]
