"""What the tests of an application can rely on: the clock of their cluster, and the fixture `quark_worker`."""

import subprocess
import sys

import pytest

import quark
from support import LIMIT

#: The fixture runs all that is imported, so these have a process of their own.
OF_APPLICATION = """
import functools, time, quark

runs = []

@quark.cron("* * * * * *")
@quark.task
def digest() -> None:
    runs.append(1)

class Cart(quark.Actor[int]):
    def __init__(self, shop: str = "default") -> None:
        self.shop = shop

    def where(self) -> str:
        return self.shop

class NeedsArguments(Cart):
    def __init__(self, shop: str) -> None: ...

async def test_schedules_fire_only_by_advance(quark_worker):
    for _ in range(2):
        runs.clear()
        quark_worker._network.jump(5)  # As if the test were slow.
        await quark_worker.settle()
        time.sleep(0.3)
        await quark_worker.settle()
        assert not runs
        await quark_worker.advance(3)
        await quark_worker.settle()
        assert runs

async def test_actors_run_until_the_test_brings_its_own(quark_worker):
    async with quark_worker.client() as client:
        assert await client.actor(Cart, 0).where() == "default"
        async with quark_worker.silo("own", actors=[functools.partial(Cart, "fake")]) as own:
            assert {await own.actor(Cart, id).where() for id in range(20)} == {"fake"}
"""


@pytest.mark.one_python
def test_the_fixture_runs_actors_and_holds_schedules(tmp_path):
    (tmp_path / "test_shop.py").write_text(OF_APPLICATION)
    command = [sys.executable, "-m", "pytest", "-q", "--asyncio-mode=auto"]
    ended = subprocess.run(command, cwd=tmp_path, text=True, capture_output=True, timeout=3 * LIMIT)
    assert ended.returncode == 0 and "2 passed" in ended.stdout, ended.stdout + ended.stderr


@pytest.mark.parametrize("way", ["task", "step", "child"])
async def test_a_result_skips_the_pauses_between_attempts(quark_cluster, way):
    attempts, hourly = [], quark.Retry(attempts=3, pauses=(3600, 3600))

    def parse() -> None:
        attempts.append(1)
        raise KeyError("email")

    child = quark.task(retry=hourly)(parse)

    @quark.task(retry=quark.Retry(attempts=1))
    async def parent() -> None:
        await (quark.step("parse", child) if way == "child" else quark.step("parse", parse).retry(hourly))

    async with quark_cluster.silo("a", tasks=[child, parent]):
        with pytest.raises(quark.JobFailed, match="email"):
            await (await (child if way == "task" else parent).astart()).result()
    assert len(attempts) == 3


def test_a_result_skips_no_pause_beyond_its_timeout_and_says_how_to(quark_cluster):
    @quark.task(retry=quark.Retry(attempts=2, pauses=(3600, 3600)))
    def parse() -> None:
        raise KeyError("email")

    with quark_cluster.worker(tasks=[parse]):
        job = parse.start()
        quark_cluster.settle()
        with pytest.raises(quark.QuarkTimeoutError, match=r"as advance\(…\) does"):
            job.result(1)
        assert job.info().attempts == 1
        with pytest.raises(quark.JobFailed):
            job.result()


async def test_settle_names_a_task_that_no_worker_has(quark_cluster):
    @quark.task
    def served() -> None: ...

    @quark.task(name="forgotten")
    def forgotten() -> None: ...

    async with quark_cluster.silo("a", tasks=[served]):
        await forgotten.astart()
        with pytest.raises(quark.NoSiloError, match="the task forgotten waits, because no worker has it"):
            await quark_cluster.settle()
