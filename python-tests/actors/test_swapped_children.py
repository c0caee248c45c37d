"""A deploy that makes a child of an open step, or the reverse, holds its job."""

import asyncio
import contextlib

import pytest

import quark
from quark.testing import Cluster
from support import LIMIT

DAY = 86_400


@pytest.mark.parametrize("remedy", ["rollback", "force"])
@pytest.mark.parametrize("old", ["function", "child"])
async def test_an_open_step_that_becomes_a_child_or_stops_being_one_begins_anew_only_by_force(old, remedy):
    effects, deployed = [], [old]

    async def order() -> None:
        await quark.step("charge", effects.append, "charge")
        await quark.sleep("packing", 2 * DAY)

    kinds = {"function": order, "child": quark.task(name="swapped_order")(order)}

    @quark.task
    async def swapped_parent() -> None:
        await quark.step("order", kinds[deployed[-1]])

    async with Cluster(restart_jobs=False) as cluster:
        async with cluster.silo("old", tasks=[swapped_parent, kinds["child"]]):
            job = await swapped_parent.astart()
            await cluster.advance(days=1)
        deployed.append("child" if old == "function" else "function")
        async with cluster.silo("new", tasks=[swapped_parent, kinds["child"]]):
            with contextlib.suppress(quark.HandlerFailedError):
                await cluster.advance(days=2)
            assert f'"order" has begun as a {old}' in (await job.info()).error
            if remedy == "force":
                await asyncio.to_thread(job._find().retry, None, True)
                await cluster.advance(days=3)
                assert (await job.status(), effects) == ("done", ["charge"] * 2)
                return
        deployed.append(old)
        async with cluster.silo("rollback", tasks=[swapped_parent, kinds["child"]]):
            await job.result(LIMIT)
    assert effects == ["charge"]
