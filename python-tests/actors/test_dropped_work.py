"""Work that a workflow's own code expects to run, or to stop, is reported if it does not."""

import asyncio

import pytest

import quark
from support import LIMIT, until


def warnings(caplog, words):
    return [record.getMessage() for record in caplog.records if words in record.getMessage()]


@quark.task
async def dunning() -> None:
    await quark.sleep("patience", 3600)


@pytest.mark.parametrize("by", ["asyncio", "race"])
async def test_a_child_that_outlives_its_asyncio_task_is_named_but_not_the_loser_of_a_race(quark_cluster, caplog, by):
    @quark.task
    async def billing() -> None:
        if by == "race":
            await quark.race("payment", quark.step("remind", dunning), quark.until("paid"))
        else:
            reminding = asyncio.ensure_future(quark.step("remind", dunning))
            await quark.until("paid")
            reminding.cancel()
        await quark.sleep("warranty", 600)

    async with quark_cluster.silo("a", tasks=[billing, dunning]):
        job = await billing.astart()
        await quark_cluster.advance(60)
        await job.signal("paid")
        await quark_cluster.advance(700)
        await job.result(LIMIT)
        if by == "asyncio":
            await until("the warning", lambda: warnings(caplog, "its child goes on"))
    found = warnings(caplog, "its child goes on")
    assert [job.id in text and "step=remind" in text and "quark.race" in text for text in found] == [True] * (
        by == "asyncio"
    )
