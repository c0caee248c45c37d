"""Each run of the program's code has a context of its own."""

import asyncio
import contextvars
import decimal

import pytest

import quark
from quark.testing import Cluster
from support import LIMIT

language = contextvars.ContextVar("language")


def precision() -> int:
    return decimal.getcontext().prec


def coarsen() -> int:
    """Returns the precision that it has found."""
    found, decimal.getcontext().prec = precision(), 3
    return found


async def coarsen_on_loop() -> int:
    return coarsen()


class OnThreads(quark.Actor):
    def coarsen(self) -> int:
        return coarsen()


class OnLoop(OnThreads):
    async def coarsen_on_loop(self) -> int:
        return coarsen()


async def test_each_run_begins_with_the_decimal_precision_of_the_start_and_changes_only_its_own(quark_cluster):
    async def handle(request):
        return b"%d" % coarsen()

    tasks = [quark.task(name=f"own {function.__name__}")(function) for function in (coarsen, coarsen_on_loop)]
    handlers = {"Plain": lambda request: b"%d" % coarsen(), "Awaited": handle}
    with decimal.localcontext(decimal.Context(prec=40)):
        async with quark_cluster.silo("a", actors=[OnThreads, OnLoop], tasks=tasks, handlers=handlers) as silo:
            decimal.getcontext().prec = 50
            mixed = silo.actor(OnLoop, "1")
            for _ in range(2):
                found = [await (await task.astart()).result(LIMIT) for task in tasks]
                found += [int(await silo.call(name, "1", "")) for name in handlers]
                for method in (silo.actor(OnThreads, "1").coarsen, mixed.coarsen, mixed.coarsen_on_loop):
                    found.append(await method())
                assert found == [40] * 7
        assert precision() == 50


@pytest.mark.parametrize("function", [coarsen, coarsen_on_loop])
async def test_parallel_steps_begin_with_the_decimal_precision_of_their_job_and_change_only_their_own(function):
    @quark.task
    async def report() -> list[int]:
        decimal.setcontext(decimal.Context(prec=40))
        return [*await asyncio.gather(quark.step("one", function), quark.step("other", function)), precision()]

    async with Cluster() as cluster, cluster.silo("a", tasks=[report]):
        assert await (await report.astart()).result(LIMIT) == [40, 40, 40]


def switch() -> str:
    found = language.get()
    language.set("of a step")
    return found


async def test_a_step_of_an_async_job_sees_the_context_of_its_job_and_never_changes_it():
    @quark.task
    async def greet() -> list:
        language.set("of the job")
        return [await quark.step("switch", switch), language.get()]

    async with Cluster() as cluster, cluster.silo("a", tasks=[greet]):
        assert await (await greet.astart()).result(LIMIT) == ["of the job"] * 2


async def test_neither_does_a_step_of_a_def_job():
    @quark.task
    def greet() -> list:
        language.set("of the job")
        quark.step("harmless", precision).blocking()
        return [quark.step("switch", switch).blocking(), language.get()]

    async with Cluster(restart_jobs=False) as cluster, cluster.silo("a", tasks=[greet]):
        assert await (await greet.astart()).result(LIMIT) == ["of the job"] * 2
