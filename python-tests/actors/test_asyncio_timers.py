"""A timer of asyncio around a wait or a child holds its job, and so does a wait that `asyncio.wait` has left open."""

import asyncio
import contextlib
import sys
from asyncio import FIRST_COMPLETED, create_task

import pytest

import quark
from quark.testing import Cluster
from support import LIMIT

DAY = 86_400
effects = []


@pytest.fixture(autouse=True)
def no_effects():
    effects.clear()


async def effect(what: str) -> None:
    effects.append(what)


@quark.task
async def timed_child(days: int) -> int:
    await quark.sleep("work", days * DAY)
    return days


async def wait_for(awaitable, seconds):
    await asyncio.wait_for(awaitable, seconds)


async def timeout(awaitable, seconds):
    async with asyncio.timeout(seconds):
        await awaitable


async def hang() -> None:
    await asyncio.Event().wait()


async def in_step() -> None:
    await quark.until("accepted")


TIMERS = [wait_for, *[timeout] * (sys.version_info >= (3, 11))]
WAITS = {
    "signal": lambda: quark.until("accepted"),
    "child": lambda: quark.step("accepted", timed_child, 9),
    "gather": lambda: asyncio.gather(quark.sleep("accepted", DAY)),
    "outer step": lambda: quark.step("outer", in_step),
    "race": lambda: quark.race("accepted", quark.until("yes"), quark.until("no")),
    "race of steps": lambda: quark.race("accepted", quark.step("one", hang), quark.step("other", hang)),
}


async def reason_of_hold(job):
    async def held():
        while not ((info := await job.info()).status == "waiting" and info.error):
            await asyncio.sleep(0.01)
        return str(info.error)

    return await asyncio.wait_for(held(), LIMIT)


@pytest.mark.parametrize("timer", TIMERS)
@pytest.mark.parametrize("seconds", [0.2, DAY])
@pytest.mark.parametrize("wait", WAITS)
async def test_a_timer_around_a_wait_holds_the_job(timer, seconds, wait):
    @quark.task
    async def offer() -> None:
        with contextlib.suppress(asyncio.TimeoutError):
            await timer(WAITS[wait](), seconds)
        await quark.step("expire", effect, "expired")

    async with Cluster(restart_jobs=False) as cluster, cluster.silo("a", tasks=[offer, timed_child]):
        reason = await reason_of_hold(await offer.astart())
    assert __file__ in reason and "'accepted'" in reason and "quark.race" in reason and effects == []


@pytest.mark.parametrize("timer", TIMERS)
async def test_a_timer_holds_the_job_before_that_has_waited_for_long(timer):
    @quark.task
    async def offer() -> None:
        await timer(quark.sleep("accepted", 0.01), DAY)
        await quark.step("sell", effect, "sold")

    async with Cluster(restart_jobs=False) as cluster, cluster.silo("a", tasks=[offer]):
        assert "'accepted'" in await reason_of_hold(await offer.astart())
    assert effects == []


@pytest.mark.parametrize("timer", TIMERS)
async def test_a_timer_around_a_plain_step_beside_a_wait_holds_nothing(quark_cluster, timer):
    @quark.task
    async def offer() -> None:
        answer = create_task(quark.sleep("answer", DAY))
        with contextlib.suppress(asyncio.TimeoutError):
            await timer(quark.step("look", hang), 0.05)
        await answer

    async with quark_cluster.silo("a", tasks=[offer]):
        job = await offer.astart()
        await quark_cluster.advance(days=2)
        assert await job.status() == "done"


@pytest.mark.parametrize("cancels", [False, True])
async def test_a_wait_that_asyncio_wait_has_left_open_holds_the_job_unless_it_is_cancelled(quark_cluster, cancels):
    @quark.task
    async def refund() -> None:
        answer = create_task(quark.until("answer"))
        await asyncio.wait([answer, create_task(quark.sleep("day", DAY))], return_when=FIRST_COMPLETED)
        if cancels:
            answer.cancel()
        await quark.step("remind", effect, "reminded")

    async with quark_cluster.silo("a", tasks=[refund]):
        job = await refund.astart()
        await quark_cluster.advance(days=2)
        if not cancels:
            assert f"asyncio.wait at {__file__}" in await reason_of_hold(job)
    assert effects == ["reminded"] * cancels


async def test_a_child_that_outlasts_the_timeout_of_asyncio_wait_holds_the_job(quark_cluster):
    @quark.task
    async def buy() -> None:
        await asyncio.wait([create_task(quark.step("card", timed_child, 9))], timeout=0.2)
        await quark.step("invoice", effect, "invoiced")

    async with quark_cluster.silo("a", tasks=[buy, timed_child]):
        assert "'card'" in await reason_of_hold(await buy.astart())
    assert effects == []


@pytest.mark.parametrize("way", ["window", "as_completed"])
async def test_children_that_are_handled_as_they_end_hold_nothing(quark_cluster, way):
    def begin(days):
        return create_task(quark.step(f"child {days}", timed_child, days))

    async def record(days):
        await quark.step(f"record {days}", effect, str(days))

    @quark.task(keep_jobs=9 * DAY)
    async def all_days() -> None:
        running = {begin(1), begin(2)}
        if way == "as_completed":
            for one in asyncio.as_completed([*running, begin(3)]):
                await record(await one)
        while running and way == "window":
            done, running = await asyncio.wait(running, return_when=FIRST_COMPLETED)
            await record(days := done.pop().result())
            if days == 1:
                running.add(begin(3))

    async with quark_cluster.silo("a", tasks=[all_days, timed_child]):
        job = await all_days.astart()
        await quark_cluster.advance(days=4.5)
        assert (await job.status(), effects) == ("done", ["1", "2", "3"])


async def test_races_of_steps_that_are_handled_as_they_end_hold_nothing():
    first_is_handled = asyncio.Event()

    async def wait_for_first() -> None:
        await first_is_handled.wait()

    @quark.task
    async def fetch() -> None:
        fast = create_task(quark.race("fast", quark.step("mirror", effect, "fetched")))
        slow = create_task(quark.race("slow", quark.step("mirror", wait_for_first)))
        await asyncio.wait([fast, slow], return_when=FIRST_COMPLETED)
        await quark.step("handle", effect, "handled")
        first_is_handled.set()
        await slow

    async with Cluster(restart_jobs=False) as cluster, cluster.silo("a", tasks=[fetch]):
        await (await fetch.astart()).result(LIMIT)
    assert effects == ["fetched", "handled"]
