"""Limits: how many attempts of steps run at once, and how many begin, across the cluster."""

import asyncio
from datetime import timedelta
from typing import Any
from uuid import uuid4

import pytest

import quark
from boxes import gate, runs, time_for_a_mistake
from boxes import each_store, fresh  # noqa: F401
from flows import stored_work, work
from shops import Order, scripts, started
from shops import shop  # noqa: F401
from support import LIMIT, eventually, until

TWO = quark.Limit("two", at_once=2)


async def limited(self):
    await quark.step("ask", work, f"slow {self.id}").limit(TWO[self.id.partition("-")[0]])


async def test_steps_on_all_silos_wait_for_the_places_of_their_key_in_order(quark_cluster, each_store):
    async with quark_cluster.silo("a", actors=[Order], **each_store) as a, quark_cluster.silo("b", actors=[Order], **each_store):
        jobs = []
        for name in ["east-0", "east-1", "east-2", "east-3", "east-4", "west-0"]:
            jobs.append(await started(a, limited, name))
            while not await jobs[-1].steps():
                await asyncio.sleep(0.01)
            await asyncio.sleep(0.1)
        await until("three run", lambda: len(runs) >= 3)
        await time_for_a_mistake()
        assert sorted(runs) == ["slow east-0", "slow east-1", "slow west-0"]
        await jobs[3].cancel()
        await jobs[0].cancel()
        await until("the next runs", lambda: runs[3:] == ["slow east-2"])
        gate("slow east-1").set()
        await until("the next runs", lambda: runs[4:] == ["slow east-4"])
        for name in runs:
            gate(name).set()
        await quark_cluster.settle()
        await quark_cluster.advance(hours=73)
        await quark_cluster.settle()
        assert await asyncio.to_thread(stored_work, each_store) == []


async def test_the_places_of_a_killed_silo_return(quark_cluster):
    async with quark_cluster.silo("a", actors=[Order]) as first:
        jobs = [await started(first, limited, f"east-{number}") for number in range(4)]
        await until("two run", lambda: len(runs) == 2)
        quark_cluster.kill(first)
    async with quark_cluster.silo("b", actors=[Order]) as second:
        await until("two run again", lambda: len(runs) >= 4)
        await time_for_a_mistake()
        assert len(runs) == 4
        for number in range(4):
            gate(f"slow east-{number}").set()
        await asyncio.gather(*(second.job(job.id).result() for job in jobs))


@pytest.mark.parametrize("busy", ["a", "a-2"])
async def test_a_job_that_a_deletion_drops_returns_its_place_while_another_job_takes_all_room(quark_cluster, busy):
    one = quark.Limit("one", at_once=1)

    async def hold():
        try:
            await work("slow to the end")
        finally:
            await time_for_a_mistake()

    async def script(self, given=None):
        if not given:
            return await quark.step("hold", hold).limit(one)
        while not gate(given).is_set():
            await asyncio.sleep(0.01)

    kind: Any = type("Narrow", (Order,), {"max_jobs": 1})
    async with quark_cluster.silo("a", actors=[Order, kind]) as silo:
        scripts["a"], order = script, silo.actor(kind, "a")
        await order.begin()
        await until("it has the place", lambda: bool(runs))
        await quark.enqueue(silo.actor(kind, busy).run, given="next job")
        job = await started(silo, lambda self: quark.step("ask", work, "ask").limit(one), "b")
        await order.remove()
        await job.result(LIMIT)
        gate("next job").set()


async def test_a_job_that_fails_just_as_it_gets_a_place_does_not_keep_that_during_its_pause(shop):
    one = quark.Limit("one", at_once=1)

    async def fail(milliseconds):
        await asyncio.sleep(milliseconds / 1000)
        runs.append("failed")
        raise quark.RetryLater(after=3600)

    async def script(self):
        await asyncio.gather(quark.step("hold", work, "hold").limit(one), fail(int(self.id[2:])))

    for milliseconds in range(30):
        await started(shop, script, f"a-{milliseconds}")
        await until("it has failed", lambda count=milliseconds: runs.count("failed") > count)
        await (await started(shop, lambda self: quark.step("ask", work, "ask").limit(one), "b")).result(LIMIT)


async def test_no_stretch_of_time_has_more_beginnings_than_the_rate(quark_cluster, shop):
    async def ask() -> None:
        runs.append(quark.now())
        assert quark.current_step().attempt > 1

    async def script(self):
        await asyncio.gather(*(quark.step(f"ask {number}", ask).limit(quark.Limit("rate", rate=3, per=60)) for number in range(3)))

    jobs = [await started(shop, script, f"a-{number}") for number in range(3)]
    await quark_cluster.advance(minutes=7)
    assert ([await job.status() for job in jobs], len(runs)) == (["done"] * 3, 18)
    assert min(later - first for first, later in zip(runs, runs[3:])) >= timedelta(seconds=60)


async def test_other_numbers_take_effect_in_a_deploy_but_not_beside_each_other(quark_cluster):
    async def script(self):
        await quark.step("ask", work, f"slow {self.id}").limit(quark.Limit("changing", at_once=int(self.id[-1])))

    gate("slow a-1").set()
    async with quark_cluster.silo("a", actors=[Order]) as silo:
        await (await started(silo, script, "a-1")).result()
        job = await started(silo, script, "b-2")
        await quark_cluster.settle()
        assert 'limit="changing": is defined twice, with different numbers' in (await job.info()).error
    async with quark_cluster.silo("b", actors=[Order]) as silo:
        await started(silo, script, "c-2")
        await until("both run", lambda: len(runs) == 3)
        for name in runs:
            gate(name).set()


@pytest.mark.parametrize(
    ("make", "problem"),
    [
        (lambda: quark.Limit("x", at_once=0), "at_once=0: must be 1"),
        (lambda: quark.Limit("x", rate=1.5, per=1), "rate=1.5: must be int"),
        (lambda: quark.Limit("x", rate=5), "rate=5, per=None: give both or neither"),
        (lambda: quark.Limit("x", rate=5, per=0), "per=0: must be above 0"),
        (lambda: quark.Limit("x"), "the limit needs at_once, or rate and per"),
        (lambda: quark.Limit("", at_once=1), 'name="": must have 1 to'),
        (lambda: quark.Limit("x", at_once=1)["y" * 1023], 'key="y+.*with the name up to 1,023 bytes'),
        (lambda: TWO[None], "key=None: must be str, int or UUID"),
    ],
)
def test_a_limit_that_cannot_work_is_named(make, problem):
    with pytest.raises((TypeError, quark.InvalidArgumentError), match=problem):
        make()


def test_a_uuid_is_the_same_key_as_its_string():
    customer = uuid4()
    assert repr(TWO[customer]) == repr(TWO[str(customer)]) == f"quark.Limit('two', at_once=2)['{customer}']"


@pytest.mark.parametrize("awaited", ["place", "child"])
async def test_a_step_that_waits_beside_the_last_turn_does_not_hold_up_the_next_job(quark_cluster, shop, awaited):
    async def finish(self):
        await quark.until("approved", lambda: self.state.approver)
        async with self.turn(last=True):
            self.state.notes.append("finished")

    async def script(self):
        hourly = quark.Limit("hourly", rate=1, per=3600)
        await quark.step("first", work, "first").limit(hourly)
        child = self.silo.actor(type("NotDeployed", (Order,), {}), "b")
        waiting = quark.step("second", work, "second").limit(hourly) if awaited == "place" else quark.step("child", child.run)
        await asyncio.gather(waiting, finish(self))

    order = shop.actor(Order, "a")
    job = await started(shop, script)
    await quark_cluster.advance(1)
    await order.approve()
    await quark.enqueue(order.price, 1)
    # The test clock does not wait for a turn outside of steps. After 10 s, a suspension would end the first job anyway.
    await asyncio.wait_for(until("the next job runs", lambda: ("price", 1) in runs), 9)
    assert (await job.status(), await order.notes(), runs) == ("done", ["finished"], ["first", ("price", 1)])


async def test_a_step_needs_all_its_limits_and_one_over_its_own_holds_up_nobody(quark_cluster, each_store):
    of_customer, of_account = quark.Limit("customer", at_once=1), quark.Limit("account", at_once=3)

    async def script(self):
        customer = self.id.split("-")[1]
        own = of_customer[customer].using(at_once=2) if customer == "gold" else of_customer[customer]
        await quark.step("ask", work, f"slow {self.id[2:]}").limit(of_account, own)

    async with quark_cluster.silo("a", actors=[Order], **each_store) as silo:
        jobs = {}
        for name in ["ann-0", "ann-1", "ann-2", "gold-0", "gold-1", "gold-2", "bob-0", "eve-0"]:
            jobs[name] = await started(silo, script, f"a-{name}")
            while not await jobs[name].steps():
                await asyncio.sleep(0.01)
            await asyncio.sleep(0.1)
        await until("three run", lambda: len(runs) >= 3)
        await time_for_a_mistake()
        assert runs == ["slow ann-0", "slow gold-0", "slow gold-1"]
        await jobs["bob-0"].cancel()  # It has its own slot, and waits for the account's.
        gate("slow gold-0").set()
        await until("the next runs", lambda: runs[3:] == ["slow eve-0"])
        for name in jobs:
            gate(f"slow {name}").set()
        await quark_cluster.settle()
        assert len(runs) == 7
        await quark_cluster.advance(hours=73)
        await quark_cluster.settle()
        assert await asyncio.to_thread(stored_work, each_store) == []


async def test_an_attempt_counts_its_cost_towards_the_rate(quark_cluster, shop):
    tokens = quark.Limit("tokens", rate=1000, per=60)

    async def script(self):
        for number, cost in enumerate([600, 300, 200, 1000]):
            await quark.step(f"ask {number}", runs.append, cost).limit(tokens.cost(cost))

    await started(shop, script)
    for ran in ([600, 300], [600, 300, 200], [600, 300, 200, 1000]):
        await quark_cluster.settle()
        assert runs == ran
        await quark_cluster.advance(seconds=70)


@pytest.mark.parametrize(
    ("make", "problem"),
    [
        (lambda: TWO.cost(5), "cost=5: counts towards a rate"),
        (lambda: quark.Limit("x", rate=10, per=1).cost(11), "cost=11: is above the whole rate=10"),
        (lambda: TWO.cost(-1), "cost=-1"),
        (lambda: TWO.using(at_once=3), "only a key can have other numbers"),
        (lambda: TWO["a"].using(rate=3), "rate=3: .* has no `per`"),
    ],
)
def test_a_cost_or_numbers_that_cannot_work_are_named(make, problem):
    with pytest.raises(quark.InvalidArgumentError, match=problem):
        make()


async def test_an_attempt_that_ends_does_not_bring_back_its_numbers(quark_cluster):
    async def ask(self):
        own = TWO["plan"].using(at_once=5 if self.id == "old" else 1)
        await quark.step("ask", work, f"slow {self.id}").limit(own)

    async with quark_cluster.silo("a", actors=[Order]) as silo:
        await started(silo, ask, "old")
        await until("it runs", lambda: runs)
        jobs = [await started(silo, ask, f"new-{number}") for number in range(3)]
        for job in jobs:
            await eventually(job.steps)
        gate("slow old").set()
        await until("the next runs", lambda: len(runs) > 1)
        await time_for_a_mistake()
        assert len(runs) == 2
        for number in range(3):
            gate(f"slow new-{number}").set()
        await quark_cluster.settle()
