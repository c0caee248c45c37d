"""No job misses what it waits for. As a program, this file runs a silo until its standard input is closed."""

import asyncio
import collections
import os
import random
import subprocess
import sys
import time
from pathlib import Path

import pytest

import quark
from boxes import fresh, runs  # noqa: F401
from flows import DAY, Flow, no_results, results, silo, start, work  # noqa: F401
from support import until

#: The children and the steps with a limit, in all.
STEPS = 50_000 if os.environ.get("QUARK_TEST_DEEP") else 400
EACH, LANES = 8, 12
#: Seconds in which a job must end. Generous, because other tests keep the cores busy.
PATIENCE = 90.0
ROOMY = quark.Limit("roomy", at_once=1000)


def note(line):
    with open(os.environ["LEDGER"], "a") as ledger:
        ledger.write(f"{line}\n")


class Part(quark.Actor):
    @quark.job
    async def make(self, number: int) -> None:
        # Around the time after which a `def` job is suspended.
        await asyncio.sleep(random.uniform(0, 0.018))
        note(f"{self.id} {number}")


class Order(quark.Actor):
    @quark.job
    def run(self) -> None:
        for number in range(EACH):
            if number % 2:
                quark.step(f"child {number}", self.silo.actor(Part, self.id).make, number).blocking()
            else:
                quark.step(f"limited {number}", note, f"{self.id} {number}").limit(ROOMY[self.id]).blocking()


@pytest.mark.one_python
@pytest.mark.timeout(3600)
async def test_def_jobs_with_children_and_limits_all_end_and_run_each_step_once(redis_url, cluster_name, tmp_path):
    orders, ledger, silos = iter(range(STEPS // EACH)), tmp_path / "ledger", []

    async def feed(client):
        for order in orders:
            job = await quark.start(client.actor(Order, order, timeout=PATIENCE).run)
            await job.result(PATIENCE)

    try:
        for name in "ab":
            command = [sys.executable, __file__, name, redis_url, cluster_name, str(tmp_path)]
            env = {**os.environ, "LEDGER": str(ledger), "PYTHONPATH": str(Path(__file__).parents[1])}
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
            silos.append(await asyncio.create_subprocess_exec(*command, env=env, **pipes))
            assert await asyncio.wait_for(silos[-1].stdout.readline(), PATIENCE) == b"ready\n"
        async with quark.Client(membership=redis_url, cluster=cluster_name) as client:
            await until("the client sees both silos", lambda: len(client.silos()) == 2)
            await asyncio.gather(*(feed(client) for _ in range(LANES)))
    finally:
        for process in silos:
            process.kill()
            await process.communicate(b"")
    times = collections.Counter(ledger.read_text().splitlines())
    assert (len(times), set(times.values())) == (STEPS, {1})


async def test_a_job_is_not_suspended_while_a_busy_event_loop_has_yet_to_take_an_outcome(quark_cluster, silo):
    async def branch(self):
        await quark.step("first", work, "first")
        await quark.step("approve", self.approve, "ann")

    async def script(self):
        await asyncio.gather(quark.until("approved", lambda: self.state.approver), branch(self))

    async def keep_busy():
        await until("the step runs", lambda: runs)
        while not results:
            time.sleep(0.05)
            await asyncio.sleep(0)

    await start(silo, script)
    busy = asyncio.create_task(keep_busy())
    await quark_cluster.advance(days=1)
    busy.cancel()
    assert results == [None]


@pytest.mark.parametrize("slow", ["job", "branch", "between"])
async def test_a_test_clock_waits_for_code_that_computes_before_a_step(quark_cluster, silo, slow):
    async def branch(self):
        time.sleep(0.4 * (slow == "branch"))
        await quark.step("first", work, "first")
        time.sleep(0.4 * (slow == "between"))
        await quark.step("second", work, "second")

    async def script(self):
        await asyncio.sleep(0.05)  # Lets the test come to its advance.
        time.sleep(0.4 * (slow == "job"))
        await asyncio.gather(quark.sleep("long", 2 * DAY), branch(self))

    await start(silo, script)
    await quark_cluster.advance(days=1)
    assert runs == ["first", "second"]


async def test_a_test_clock_waits_for_a_job_whose_actor_is_slow_to_load(quark_cluster):
    class Slow(quark.Actor):
        async def on_activate(self) -> None:
            await asyncio.sleep(0.6)

        @quark.job
        async def rest(self) -> None:
            await quark.sleep("night", DAY)
            runs.append("awake")

    async with quark_cluster.silo("a", actors=[Slow]) as silo:
        await quark.start(silo.actor(Slow, "1").rest)
        await quark_cluster.advance(days=2)
        assert runs == ["awake"]


@pytest.mark.parametrize("iterations", [0, 10])
async def test_a_task_is_not_suspended_while_one_of_its_branches_computes(quark_cluster, iterations):
    async def ask() -> None:
        await quark.step("draft", work, "draft")
        for _ in range(iterations):  # As on the way out of nested groups, on a busy loop.
            time.sleep(0.03)
            await asyncio.sleep(0)
        time.sleep(1.5)
        await quark.step("ask", work, "ask")

    @quark.task
    async def review() -> None:
        await asyncio.gather(quark.until("approved"), ask())

    async with quark_cluster.silo("a", tasks=[review]):
        await review.astart()
        await until("it has asked", lambda: "ask" in runs)


async def test_a_step_that_ends_its_silo_after_each_wait_for_a_slot_is_given_up(quark_cluster):
    slow, is_up, killed = quark.Limit("slow", rate=1, per=60), asyncio.Event(), asyncio.Event()

    async def convert() -> None:
        await is_up.wait()
        runs.append("convert")
        quark_cluster.kill(current)
        killed.set()
        await asyncio.Event().wait()

    async def script(self):
        failing = quark.step("failing", int, "no number").retry(quark.Retry(pauses=(20, 20)))
        await asyncio.gather(quark.sleep("beside", 30 * DAY), failing, quark.step("convert", convert).limit(slow))

    for number in range(6):
        is_up.clear()
        killed.clear()
        async with quark_cluster.silo(f"s{number}", actors=[Flow]) as current:
            if number == 0:
                await start(current, script)
            is_up.set()
            await quark_cluster.advance(minutes=5)
            if not killed.is_set():
                info = await (await quark.last_job(current.actor(Flow, "a").run)).info()
                assert (len(runs), info.status, "5 runs in a row" in info.error) == (5, "failed", True)
                assert "which other jobs may have caused" in info.error
                return
    pytest.fail("it has ended six silos")


async def serve(name, url, cluster, folder):
    options = {"membership": url, "cluster": cluster, "storage": f"sqlite:{folder}/orders.db"}
    async with quark.Silo(name, actors=[Order, Part], **options):
        print("ready", flush=True)
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(serve(*sys.argv[1:]))
