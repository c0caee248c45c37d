"""A worker with so many tasks that a read leaves out most of their names."""

import asyncio

import pytest

import quark
from support import LIMIT, until

pytestmark = pytest.mark.one_python
NAMES = 400
began = []


@pytest.fixture
def gate():
    began.clear()
    return []


@pytest.fixture
def tasks(gate):
    def named(number):
        async def work() -> None:
            began.append(number)
            if gate:
                await gate[0].acquire()

        return quark.task(name=f"many_names_{number}")(work)

    return [named(number) for number in range(NAMES)]


@pytest.fixture
def options(cluster_name, tasks):
    return {"membership": f"memory://{cluster_name}", "storage": f"memory://{cluster_name}", "tasks": tasks, "drain": 0}


async def test_all_names_take_turns_and_an_urgent_task_goes_before_their_backlogs(gate, tasks, options):
    async with quark.Silo("starter", queues=["none"], **options):
        await quark.astart_many(task.prepare() for task in tasks for _ in range(3))
        await tasks[-1].using(priority=1).astart()
        async with quark.Silo("worker", max_tasks=4, **options):
            # The limit of a wait is for one event, and a busy machine needs longer for all of them.
            for count in range(1, 3 * NAMES + 2, 50):
                await until(f"{count} have begun", lambda count=count: len(began) >= count)
    assert began[0] == NAMES - 1
    assert sorted(began[1:]) == sorted([*range(NAMES)] * 3)
    assert set(began[: 2 * NAMES]) == set(range(NAMES))


async def test_a_name_that_rests_gets_its_new_and_its_delayed_tasks(gate, tasks, options):
    async with quark.Silo(max_tasks=2, **options):
        gate.append(asyncio.Semaphore(0))
        held = await tasks[0].astart()
        await until("the first has begun", lambda: began)
        gate_of_first = gate.pop()
        for job in [await tasks[7].astart(), await tasks[300].using(delay=0.2).astart()]:
            await job.result(LIMIT)
        gate_of_first.release()
        await held.result(LIMIT)
    assert began in ([0, 7, 300], [0, 300, 7])
