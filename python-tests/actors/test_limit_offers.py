"""Only work that can run holds the slot of a limit, and a family never waits for its own."""

import asyncio

import pytest

import quark
from quark.admin import Admin
from support import LIMIT, until

ONE = quark.Limit("offers", at_once=1)
ONCE = quark.Retry(attempts=1)


class Provider:
    calls = gates = None
    at_once = most = 0
    is_down = False


@pytest.fixture(autouse=True)
def provider():
    Provider.calls, Provider.gates, Provider.most, Provider.is_down = [], {}, 0, False


async def call(label: str) -> None:
    Provider.calls.append(label)
    Provider.at_once += 1
    Provider.most = max(Provider.most, Provider.at_once)
    try:
        await (Provider.gates[label].wait() if label in Provider.gates else asyncio.sleep(0.001))
    finally:
        Provider.at_once -= 1


async def use(label: str) -> None:
    await quark.step("call", call, label).limit(ONE)


urgent, bulk = quark.task(name="offers_urgent")(use), quark.task(name="offers_bulk")(use)


@quark.task
async def offers_holder(label: str) -> None:
    await quark.step("child", offers_waiter, label).limit(ONE)


@quark.task
async def offers_waiter(label: str) -> None:
    await quark.until("go", timeout=3600)


@quark.task
async def offers_family(depth: int) -> None:
    if depth == 0:
        return await asyncio.gather(*(quark.step(f"call {n}", call, "leaf").limit(ONE) for n in range(3))) and None
    await quark.step("child", offers_family, depth - 1).limit(ONE)


@quark.task(retry=ONCE)
async def offers_flaky() -> None:
    if Provider.is_down:
        raise ConnectionError("down")
    await call("child")


@quark.task(retry=ONCE)
async def offers_parent() -> None:
    await quark.step("child", offers_flaky).limit(ONE)


TASKS = [urgent, offers_holder, offers_waiter, offers_family, offers_flaky, offers_parent]


async def test_a_slot_passes_over_a_job_without_a_worker_which_is_first_when_it_returns(quark_cluster):
    async with quark_cluster.silo("a", tasks=TASKS):
        await offers_holder.astart("first")
        async with quark_cluster.silo("b", tasks=[bulk]):
            await quark_cluster.settle()
            late = await bulk.astart("bulk")
            await quark_cluster.advance(10)
        passing = await urgent.astart("urgent")
        await quark_cluster.advance(hours=1)
        await quark_cluster.advance(10)
        await passing.result(LIMIT)
        assert Provider.calls == ["urgent"]

        await offers_holder.astart("second")
        await quark_cluster.advance(10)
        other = await urgent.astart("other")
        await quark_cluster.advance(10)
        async with quark_cluster.silo("c", tasks=[bulk]):
            await quark_cluster.advance(hours=2)
            await asyncio.gather(late.result(LIMIT), other.result(LIMIT))
    assert Provider.calls == ["urgent", "bulk", "other"]


async def test_a_slot_that_is_held_for_a_child_is_not_taken_back(quark_cluster):
    async with quark_cluster.silo("a", tasks=TASKS):
        await offers_holder.astart("held")
        await quark_cluster.advance(10)
        await urgent.astart("urgent")
        await quark_cluster.advance(minutes=50)
        assert Provider.calls == []
        await quark_cluster.advance(minutes=11)
        assert Provider.calls == ["urgent"]


@pytest.mark.slow
async def test_a_run_gives_a_slot_back_while_its_worker_is_full(cluster_name):
    @quark.task
    async def offers_render() -> None:
        Provider.calls.append("render")
        await Provider.gates["render"].wait()

    Provider.gates, url = {"first": asyncio.Event(), "render": asyncio.Event()}, f"memory://{cluster_name}"
    full = quark.Silo(membership=url, storage=url, tasks=[bulk, offers_render], max_tasks=1)
    async with full, quark.Silo(membership=url, storage=url, tasks=[urgent]):
        await urgent.astart("first")
        await until("the limit is taken", lambda: Provider.calls == ["first"])
        late, _ = await bulk.using(priority=1).astart("bulk"), await offers_render.astart()
        await until("the worker is full", lambda: "render" in Provider.calls)
        Provider.gates["first"].set()
        await (await urgent.astart("urgent")).result(LIMIT)
        Provider.gates["render"].set()
        await late.result(LIMIT)
    assert Provider.calls == ["first", "render", "urgent", "bulk"]


async def test_descendants_borrow_the_slot_of_their_family_one_at_a_time(quark_cluster):
    async with quark_cluster.silo("a", tasks=TASKS):
        jobs = [await offers_family.astart(depth) for depth in (1, 3)] + [await urgent.astart("stranger")]
        await asyncio.gather(*(job.result(LIMIT) for job in jobs))
        await quark_cluster.settle()
        assert await asyncio.to_thread(Admin(quark_cluster.url, "quark").limits) == []
    assert (Provider.calls.count("leaf"), Provider.most) == (6, 1)


@pytest.mark.parametrize("limits", [[ONE], [ONE["ann"], ONE]], ids=["one", "two"])
@pytest.mark.parametrize("is_grandchild", [False, True], ids=["child", "grandchild"])
async def test_the_jobs_ahead_of_a_descendant_and_their_children_borrow_its_slot(quark_cluster, limits, is_grandchild):
    @quark.task
    async def offers_sync(label: str) -> None:
        await quark.sleep("prepare", 60)
        if label == "second":
            await quark.step("child", urgent, label)
        else:
            await quark.step("call", call, label).limit(*limits)

    @quark.task
    async def offers_region(label: str) -> None:
        await quark.sleep("prepare", 30)
        await quark.step("child", offers_sync.using(id="ann"), label)

    @quark.task
    async def offers_nightly() -> None:
        child = offers_region if is_grandchild else offers_sync.using(id="ann")
        await quark.step("child", child, "child").limit(*limits)

    async with quark_cluster.silo("a", tasks=[offers_sync, offers_region, offers_nightly, urgent]):
        for label in ("first", "second"):
            await offers_sync.using(id="ann").astart(label)
        await offers_nightly.astart()
        await quark_cluster.advance(10)
        await urgent.astart("stranger")
        await quark_cluster.advance(minutes=10)
    assert (Provider.calls, Provider.most) == (["first", "second", "child", "stranger"], 1)


async def test_a_retried_child_waits_for_its_slot_again(quark_cluster):
    async with quark_cluster.silo("a", tasks=TASKS):
        Provider.is_down = True
        parent = await offers_parent.astart()
        with pytest.raises(quark.JobFailed):
            await parent.result(LIMIT)
        Provider.is_down = False
        await offers_holder.astart("held")
        await quark_cluster.advance(10)
        await asyncio.to_thread(Admin(quark_cluster.url, "quark").jobs(offers_parent).retry)
        await quark_cluster.advance(minutes=30)
        assert Provider.calls == []
        await quark_cluster.advance(minutes=31)
        await parent.result(LIMIT)
    assert Provider.calls == ["child"]


async def test_a_retried_parent_that_cannot_run_keeps_no_slot(quark_cluster):
    async with quark_cluster.silo("a", tasks=[urgent, offers_holder, offers_waiter, offers_flaky]):
        async with quark_cluster.silo("b", tasks=[offers_parent]):
            Provider.is_down = True
            with pytest.raises(quark.JobFailed):
                await (await offers_parent.astart()).result(LIMIT)
            await offers_holder.astart("first")
            await quark_cluster.advance(10)
            await asyncio.to_thread(Admin(quark_cluster.url, "quark").jobs(offers_parent).retry)
            await quark_cluster.advance(10)
        passing = await urgent.astart("urgent")
        await quark_cluster.advance(hours=1)
        await quark_cluster.advance(10)
        await passing.result(LIMIT)


async def test_a_job_that_waits_for_the_slot_of_a_family_is_not_in_the_way_of_its_child(quark_cluster):
    own = quark.Limit("offers own", at_once=1)["ann"]

    @quark.task
    async def offers_asker(label: str, pause: int) -> None:
        await quark.sleep("prepare", pause)
        await quark.step("call", call, label).limit(own, ONE)

    @quark.task
    async def offers_batch() -> None:
        await quark.step("child", offers_asker, "child", 60).limit(ONE)

    async with quark_cluster.silo("a", tasks=[offers_asker, offers_batch]):
        await offers_batch.astart()
        await quark_cluster.advance(10)
        await offers_asker.astart("stranger", 0)
        await quark_cluster.advance(120)
    assert Provider.calls == ["child", "stranger"]
