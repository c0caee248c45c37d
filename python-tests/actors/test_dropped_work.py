"""Work that a workflow's own code expects to run, or to stop, is reported if it does not."""

import asyncio

import pytest

import quark
from support import LIMIT, until


def warnings(caplog, words):
    return [record.getMessage() for record in caplog.records if words in record.getMessage()]


@pytest.mark.parametrize("is_cancelled", [True, False])
async def test_a_step_after_a_cancellation_is_named_but_none_after_a_suspension(quark_cluster, caplog, is_cancelled):
    began, tried = asyncio.Event(), []

    async def copy() -> None:
        began.set()
        await asyncio.Event().wait()

    @quark.task
    async def copying() -> None:
        try:
            await (quark.step("copy", copy) if is_cancelled else quark.until("copied"))
        except asyncio.CancelledError:
            tried.append(True)
            await quark.step("mark the row", tried.append, "marked")
            raise

    async with quark_cluster.silo("a", tasks=[copying]):
        job = await copying.astart()
        if is_cancelled:
            await began.wait()
            await job.cancel()
            await until("the warning", lambda: warnings(caplog, "mark the row"))
            [warning] = warnings(caplog, "mark the row")
            assert job.id in warning and ".undo" in warning
        else:
            await quark_cluster.advance(60)
            await job.signal("copied")
            await job.result(LIMIT)
    assert tried == [True] and len(warnings(caplog, "mark the row")) == is_cancelled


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
