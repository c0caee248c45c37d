"""A replay ends the steps and waits of a job's branches in the order in which they have ended before."""

import asyncio
import time

import pytest

import quark
from boxes import each_store  # noqa: F401
from support import LIMIT, until

DAY = 86_400


@quark.task
async def takes_days(days: int) -> int:
    await quark.sleep("work", days * DAY)
    return days


async def finish(cluster, task, signals=(), /, **store):
    async with cluster.silo("a", tasks=[task, takes_days], **store):
        job = await task.astart()
        await cluster.advance(hours=1)
        for name, value in signals:
            await job.signal(name, value)
        await cluster.advance(days=12)
        assert await job.status() == "done"


@pytest.mark.parametrize("is_in_step", [False, True], ids=["in the job", "in a step"])
async def test_one_deadline_for_all_rounds_comes_in_the_same_round_of_each_replay(quark_cluster, is_in_step):
    billed = []

    async def rounds() -> None:
        trial = asyncio.create_task(quark.sleep("free trial", 4.5 * DAY))
        for day in range(1, 7):
            await quark.sleep(f"day {day}", DAY)
            if trial.done():
                await quark.step(f"bill {day}", billed.append, day)

    @quark.task(keep_jobs=30 * DAY)
    async def plan() -> None:
        await (quark.step("rounds", rounds) if is_in_step else rounds())

    await finish(quark_cluster, plan)
    assert billed == [5, 6]


async def test_a_deadline_waits_for_slow_code_between_the_steps_of_a_replay(quark_cluster):
    seen = []

    @quark.task(keep_jobs=30 * DAY)
    async def plan() -> None:
        trial = asyncio.create_task(quark.sleep("free trial", 2 * DAY))
        await quark.step("welcome", abs, 0)
        if seen:
            await asyncio.sleep(2.5)
        seen.append(trial.done())
        await quark.step("remind", abs, 0)
        await trial

    await finish(quark_cluster, plan)
    assert seen == [False, False]


async def test_new_steps_do_not_keep_a_deadline_waiting_for_one_that_was_removed(quark_cluster, caplog):
    runs = []

    @quark.task(strict=False, keep_jobs=30 * DAY)
    async def polls() -> None:
        runs.append(None)
        deadline = asyncio.create_task(quark.sleep("deadline", DAY))
        await quark.step("kept", abs, 0)
        if len(runs) == 1:
            await quark.step("removed", abs, 0)
            await deadline
        for number in range(100):
            await quark.step(f"poll {number}", asyncio.sleep, 0.2)
            if deadline.done():
                return
        raise AssertionError("no deadline")

    await finish(quark_cluster, polls)
    assert len(runs) == 2
    await until("it is logged", lambda: any("another order" in line and "removed" in line for line in caplog.messages))


@pytest.mark.parametrize("loser", ["sleep", "child"])
@pytest.mark.parametrize("winner", ["step", "signal", "sleep", "child"])
async def test_a_loser_that_has_ended_meanwhile_loses_again(quark_cluster, winner, loser):
    winners = []

    def branch(kind, name, days):
        if kind == "sleep":
            return quark.sleep(name, days * DAY)
        return quark.until(name) if kind == "signal" else quark.step(name, abs if kind == "step" else takes_days, days)

    @quark.task(keep_jobs=30 * DAY)
    async def race() -> None:
        slow, fast = map(asyncio.create_task, [branch(loser, "slow", 2), branch(winner, "fast", 1)])
        await asyncio.wait([slow, fast], return_when=asyncio.FIRST_COMPLETED)
        winners.append("slow" if slow.done() else "fast")
        await quark.sleep("later", 3 * DAY)

    await finish(quark_cluster, race, [("fast", True)] * (winner == "signal"))
    assert len(winners) > 2 and set(winners) == {"fast"}


@pytest.mark.parametrize("kind", ["signal", "sleep", "child"])
async def test_a_replay_does_not_end_winner_and_loser_together(quark_cluster, kind):
    winners = []

    def branch(name):
        if kind == "signal":
            return quark.until(name)
        days = 1 if name == "approve" else 2
        return quark.sleep(name, days * DAY) if kind == "sleep" else quark.step(name, takes_days, days)

    async def keep_loop_busy(branches):
        while not all(one.done() for one in branches):
            time.sleep(0.005)
            await asyncio.sleep(0)

    @quark.task(keep_jobs=30 * DAY)
    async def race() -> None:
        await quark.sleep("away", DAY)
        branches = [asyncio.create_task(branch(name), name=name) for name in ("approve", "reject")]
        beside = [asyncio.create_task(keep_loop_busy(branches))] if len(winners) % 2 else []
        done, _ = await asyncio.wait(branches, return_when=asyncio.FIRST_COMPLETED)
        winners.append(tuple(one.get_name() for one in done))
        await asyncio.gather(*branches, *beside)
        for number in range(3):
            await quark.sleep(f"later {number}", DAY)

    await finish(quark_cluster, race, [("approve", True), ("reject", True)] * (kind == "signal"))
    assert len(winners) > 3 and set(winners) == {("approve",)}


async def test_children_are_completed_in_one_order(quark_cluster):
    published = []

    @quark.task(keep_jobs=30 * DAY)
    async def publish() -> None:
        parts = [asyncio.create_task(quark.step(f"part {days}", takes_days, days)) for days in (3, 2, 1)]
        for number, part in enumerate(asyncio.as_completed(parts)):
            await quark.step(f"publish {number}", published.append, await part)
            await quark.sleep(f"pause {number}", 3 * DAY)

    await finish(quark_cluster, publish)
    assert published == [1, 2, 3]


@pytest.mark.parametrize("has_other_work", [False, True])
async def test_a_job_in_as_completed_is_idle_if_only_its_waits_are_left(quark_cluster, has_other_work):
    runs, other = [], asyncio.get_running_loop().create_future()

    @quark.task
    async def waits() -> None:
        runs.append(None)
        await next(asyncio.as_completed([quark.sleep("a", 60), quark.sleep("b", 120), *[other] * has_other_work]))

    async with quark_cluster.silo("a", tasks=[waits]):
        job = await waits.astart()
        await quark_cluster.advance(90)
        await job.result(LIMIT)
    assert len(runs) == (1 if has_other_work else 2)


async def test_two_listeners_get_the_signals_that_were_waiting_in_one_order(quark_cluster):
    orders = []

    @quark.task(keep_jobs=30 * DAY)
    async def listens() -> None:
        order = []

        async def listen(name, days):
            for number in range(2):
                order.append(await quark.until(f"{name} {number}", signal=name))
                await quark.sleep(f"after {name} {number}", days * DAY)

        await quark.sleep("away", DAY)
        await asyncio.gather(listen("a", 2), listen("b", 1))
        orders.append(order)
        await quark.sleep("later", DAY)

    await finish(quark_cluster, listens, [(value[0], value) for value in ["b1", "a1", "b2", "a2"]])
    assert [order[2:] for order in orders] == [["b2", "a2"]] * 2


async def replay_often():
    for number in range(4):
        await quark.sleep(f"later {number}", DAY)


@pytest.mark.parametrize("shape", ["step", "failure", "chain", "gather", "nested"])
async def test_a_race_of_functions_has_the_same_winner_in_each_replay(quark_cluster, shape):
    winners, decided = [], asyncio.Event()

    async def fast(depth=5):
        if shape == "nested" and depth:
            await asyncio.gather(fast(depth - 1))
        elif shape == "failure":
            with pytest.raises(quark.StepFailed):
                await quark.step("fast", int, "x").retry(quark.Retry(attempts=1))
        elif shape == "gather":
            await asyncio.gather(*(quark.step(f"fast {number}", abs, 0) for number in range(5)))
        else:
            for number in range(5 if shape == "chain" else 1):
                await quark.step(f"fast {number}", abs, 0)

    @quark.task(keep_jobs=30 * DAY)
    async def race() -> None:
        branches = [asyncio.create_task(quark.step("slow", decided.wait)), asyncio.create_task(fast())]
        done, _ = await asyncio.wait(branches, return_when=asyncio.FIRST_COMPLETED)
        winners.append([branches.index(one) for one in done])
        decided.set()
        await asyncio.gather(*branches)
        await replay_often()

    await finish(quark_cluster, race)
    assert winners == [[1]] * 5


@pytest.mark.parametrize("kind", ["function", "sleep", "child"])
async def test_steps_that_end_in_the_same_instant_keep_their_order(quark_cluster, each_store, caplog, kind):
    orders = []

    async def branch(number):
        name = str(number)
        await (
            quark.sleep(name, 0.5) if kind == "sleep" else quark.step(name, takes_days if kind == "child" else abs, 0)
        )
        return number

    @quark.task(keep_jobs=30 * DAY)
    async def race() -> None:
        numbers = range(20)[:: -1 if len(orders) % 2 else 1]
        branches = [asyncio.create_task(branch(number)) for number in numbers]
        orders.append([await one for one in asyncio.as_completed(branches)])
        await replay_often()

    await finish(quark_cluster, race, **each_store)
    assert orders == orders[:1] * 5 and not [line for line in caplog.messages if "another order" in line]
