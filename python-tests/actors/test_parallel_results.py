"""However a job collects the results of its branches, each replay gets them in the same order."""

import asyncio
import inspect
import random
import sys
from asyncio import FIRST_COMPLETED, as_completed, create_task, wait

import pytest

import quark
from support import LIMIT

DAY = 86_400
ITEMS = range(8)


async def take_a_while() -> None:
    await asyncio.sleep(random.choice([0, 0.002, 0.005, 0.015]))


@quark.task
async def child() -> None:
    await take_a_while()


async def at_once() -> None:
    pass


async def append(results, branch):
    results.append(await branch)


async def completed(branches):
    for one in as_completed(branches):
        yield await one


async def completed_after_gather(branches):
    tasks = [*map(create_task, branches)]
    await asyncio.gather(*tasks)
    for one in as_completed(tasks):
        yield await one


async def completed_after_a_step(branches):
    tasks = [*map(create_task, branches)]
    await quark.step("meanwhile", asyncio.sleep, 0.01)
    for one in as_completed(tasks):
        yield await one


async def completed_after_a_quick_step(branches):
    tasks = [*map(create_task, branches)]
    await quark.step("meanwhile", at_once)
    for one in as_completed(tasks[::-1]):
        yield await one


async def all_done(branches):
    done, _ = await wait([*map(create_task, branches)])
    while done:
        yield done.pop().result()


async def sliding_window(branches):
    pending = set()
    while pending := pending | {create_task(one) for _, one in zip(range(4 - len(pending)), branches)}:
        done, pending = await wait(pending, return_when=FIRST_COMPLETED)
        for one in done:
            yield one.result()


async def appended(branches):
    results = []
    await asyncio.gather(*(append(results, one) for one in branches))
    for result in results:
        yield result


async def appended_by_tasks(branches):
    results = []
    for task in [create_task(append(results, one)) for one in branches]:
        await task
    for result in results:
        yield result


COLLECTORS = [
    completed,
    completed_after_gather,
    completed_after_a_step,
    completed_after_a_quick_step,
    all_done,
    sliding_window,
    appended,
    appended_by_tasks,
]


async def work(shape, name):
    if shape == "chain":
        await work("step", f"{name} a")
        await work("step", f"{name} b")
    elif shape == "nested":
        await asyncio.gather(asyncio.gather(work("step", name)))
    else:
        await quark.step(name, child if shape == "child" else take_a_while)


@pytest.mark.parametrize("slots", [3, len(ITEMS)])
@pytest.mark.parametrize("shapes", ["step", "child", "nested", "step chain nested child"])
@pytest.mark.parametrize("collect", COLLECTORS)
async def test_a_job_that_numbers_its_results_handles_each_once(quark_cluster, caplog, collect, shapes, slots):
    published, orders, kept = [], [], []

    async def branch(item, semaphore):
        kept.append((asyncio.current_task(), asyncio.current_task().get_coro()))  # The next run gets other addresses.
        async with semaphore:
            await work((shapes.split() * len(ITEMS))[item], str(item))
        return item

    @quark.task(keep_jobs=30 * DAY)
    async def publish() -> None:
        semaphore = asyncio.Semaphore(slots)
        orders.append(order := [])
        async for item in collect(branch(item, semaphore) for item in ITEMS):
            order.append(item)
            await quark.step(f"publish {len(order)}", published.append, item)
            if len(order) % 4 == 0:
                await quark.sleep(f"pause {len(order)}", DAY)

    async with quark_cluster.silo("a", tasks=[publish, child]):
        job = await publish.astart()
        await quark_cluster.advance(days=3)
        await job.result(LIMIT)
    assert sorted(published) == [*ITEMS]
    assert len(orders) > 2 and orders == [published[: len(order)] for order in orders]
    assert not [line for line in caplog.messages if "another order" in line]


async def use_asyncio(in_job: bool) -> None:
    never, quick = asyncio.get_running_loop().create_future(), create_task(asyncio.sleep(0, "quick"))
    done, pending = await wait([never, quick], return_when=FIRST_COMPLETED)
    assert (done, pending) == ({quick}, {never}) and (type(done) is not set) == in_job
    pending.add(quick)
    pending.discard(never)
    assert [*pending] == [quick] == [pending.pop()]
    with pytest.raises(KeyError):
        pending.pop()
    first, second = as_completed([never, quick, quick], timeout=0.01)
    assert await first == "quick"
    with pytest.raises(asyncio.TimeoutError):
        await second
    with pytest.raises(ValueError, match="empty"):
        await next(as_completed([wait([])]))
    with pytest.raises(TypeError, match="not Task"):
        next(as_completed(quick))
    with pytest.raises(TypeError, match="timeuot"):
        as_completed([], timeuot=1)
    if sys.version_info >= (3, 13):
        assert [one async for one in as_completed([quick])] == [quick]
    assert inspect.iscoroutinefunction(wait) and "return_when" in inspect.signature(wait).parameters


async def test_asyncio_keeps_its_promises_within_jobs_and_beside_them(quark_cluster):
    task = quark.task(use_asyncio)
    async with quark_cluster.silo("a", tasks=[task]):
        await (await task.astart(True)).result(LIMIT)
        await use_asyncio(False)
