"""Plain asyncio that can go wrong gets a warning, and what warnings and the manual advise is safe for running jobs."""

import asyncio
from asyncio import FIRST_COMPLETED, create_task

import pytest

import quark
from quark._runtime import logging
from support import LIMIT

effects = []


@pytest.fixture(autouse=True)
def afresh(monkeypatch):
    effects.clear()
    monkeypatch.setattr(logging, "_warned", set())


async def effect(what: str) -> None:
    effects.append(what)


async def run(cluster, function, *signals):
    """Each signal is sent when the job waits."""
    task = quark.task(function)
    async with cluster.silo("a", tasks=[task]):
        job = await task.astart()
        for signal in signals:
            await cluster.settle()
            await job.signal(signal, signal)
        await job.result(LIMIT)


def advice(caplog):
    return [line for line in caplog.messages if "quark.race in new jobs" in line and line.startswith(__file__)]


@pytest.mark.parametrize("function", ["wait", "as_completed"])
@pytest.mark.parametrize("collection, name, warnings", [(set, "same", 1), (set, None, 0), (list, "same", 0)])
async def test_a_set_without_an_order_is_reported(quark_cluster, caplog, function, collection, name, warnings):
    async def fetch_all() -> None:
        tasks = collection(create_task(quark.step(item, effect, item), name=name) for item in "abc")
        await (asyncio.wait(tasks) if function == "wait" else asyncio.gather(*asyncio.as_completed(tasks)))

    await run(quark_cluster, fetch_all)
    assert ["pass a list" in line for line in advice(caplog)] == [True] * warnings


async def test_a_stop_that_races_a_coroutine_with_steps_is_reported(quark_cluster, caplog):
    async def refund():
        await quark.until("approved")
        await quark.step("pay", effect, "pay")

    async def support() -> None:
        work = create_task(refund())
        await asyncio.wait([work, create_task(quark.until("stop"))], return_when=FIRST_COMPLETED)
        work.cancel()

    await run(quark_cluster, support, "stop")
    assert ["'stop' has won against a coroutine" in line for line in advice(caplog)] == [True]


async def test_branches_that_change_only_for_new_jobs_charge_no_month_again(quark_cluster):
    async def bill(customer: str, month: int) -> None:
        await quark.step(f"charge {month}", effect, f"{customer} {month}")

    @quark.task(name="subscription")
    async def old(customer: str) -> None:
        await new(customer)

    @quark.task(name="subscription")
    async def new(customer: str, version: int = 1) -> None:
        for month in range(3):
            billing = bill(customer, month) if version == 1 else quark.step(f"bill {month}", bill, customer, month)
            await asyncio.gather(billing, quark.step(f"report {month}", abs, month))
            await quark.sleep(f"month {month}", 3600)

    async with quark_cluster.silo("old", tasks=[old]):
        await old.astart("ann")
        await quark_cluster.advance(minutes=90)
    async with quark_cluster.silo("new", tasks=[new]):
        await new.astart("bob", version=2)
        await quark_cluster.advance(hours=4)
    assert sorted(effects) == [f"{customer} {month}" for customer in ("ann", "bob") for month in range(3)]
