"""A parent that only gathers its children is not replayed for each one that ends."""

import asyncio
import sys

import psycopg
import pytest

import quark
from boxes import each_store  # noqa: F401
from support import LIMIT

ONCE = quark.Retry(attempts=1)
HOUR = 3600
CHILDREN = 6


@quark.task(retry=ONCE)
async def gathered_part(number: int) -> int:
    return 10 // number


def parts(first=1):
    """Returns steps whose children end an hour apart."""
    return [quark.step(f"part {n}", gathered_part.using(delay=(n + 1) * HOUR), n) for n in range(first, CHILDREN + 1)]


async def in_gather():
    return await asyncio.gather(*parts())


async def in_task_group():
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(part) for part in parts()]
    return [task.result() for task in tasks]


async def pass_hours(cluster, hours):
    for _ in range(hours):
        await cluster.advance(HOUR + 5)


@pytest.mark.parametrize("fan_out", [in_gather, *([in_task_group] if sys.version_info >= (3, 11) else [])])
async def test_the_parent_runs_twice_and_its_steps_show_each_end(quark_cluster, each_store, fan_out):
    runs = []

    @quark.task(retry=ONCE)
    async def gatherer() -> list[int]:
        runs.append("run")
        return await fan_out()

    async with quark_cluster.silo("a", tasks=[gatherer, gathered_part], **each_store):
        job = await gatherer.astart()
        await quark_cluster.settle()
        await pass_hours(quark_cluster, 3)
        steps = sorted(await job.steps(), key=lambda step: step.name)
        assert [step.status for step in steps] == 2 * ["done"] + 4 * ["waiting"]
        assert [step.ended is not None for step in steps] == 2 * [True] + 4 * [False]
        if each_store["storage"].startswith("postgres"):
            with psycopg.connect(each_store["storage"]) as connection:
                query = "SELECT step, result FROM quark.steps WHERE job = %s AND status = 'done' ORDER BY step"
                assert connection.execute(query, [job.id]).fetchall() == [("part 1", 10), ("part 2", 5)]
        await pass_hours(quark_cluster, 4)
        assert await job.result(LIMIT) == [10, 5, 3, 2, 2, 1]
    assert len(runs) == 2


async def test_the_first_failure_reaches_the_parent_at_once(quark_cluster):
    @quark.task(retry=ONCE)
    async def gatherer_of_a_failure() -> None:
        await asyncio.gather(*parts(first=0))

    async with quark_cluster.silo("a", tasks=[gatherer_of_a_failure, gathered_part]):
        job = await gatherer_of_a_failure.astart()
        await quark_cluster.settle()
        await pass_hours(quark_cluster, 1)
        assert await job.status() == "failed"


@pytest.mark.parametrize("way", ["a coroutine around the step", "a second waiter"])
async def test_code_that_follows_one_of_the_children_runs_when_that_has_ended(quark_cluster, way):
    seen = set()

    async def note(part):
        seen.add(await part)

    @quark.task(retry=ONCE)
    async def gatherer_with_code() -> None:
        first, *others = parts()
        if way == "a second waiter":
            first = asyncio.ensure_future(first)
            await asyncio.gather(first, *others, note(first))
        else:
            await asyncio.gather(note(first), *others)

    async with quark_cluster.silo("a", tasks=[gatherer_with_code, gathered_part]):
        await gatherer_with_code.astart()
        await quark_cluster.settle()
        await pass_hours(quark_cluster, 2)
        assert seen == {10}
