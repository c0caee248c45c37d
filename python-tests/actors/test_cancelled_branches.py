"""Races in plain asyncio: what a retry, a deploy and the check for a forgotten `await` make of their losers."""

import asyncio
import contextlib

import pytest

import quark
from support import LIMIT

DAY = 86_400
ONCE = quark.Retry(attempts=1)


async def first_of(*branches):
    tasks = [*map(asyncio.create_task, branches)]
    done, losers = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for loser in losers:
        loser.cancel()
    return done.pop().result()


async def retry_after_failure(job):
    with pytest.raises(quark.JobFailed):
        await job.result(LIMIT)
    await asyncio.to_thread(job._find().retry, None, False)  # As `quark jobs retry` does.


@pytest.mark.parametrize("failing", ["book", "mail", "code", "code of a step"])
async def test_a_loser_stays_cancelled_when_a_later_failure_is_retried(quark_cluster, failing):
    runs, is_charging = [], asyncio.Event()

    async def work(name):
        runs.append(name)
        if name == "card":
            is_charging.set()
            await asyncio.Event().wait()
        if failing.startswith(name) and runs.count(name) == 1:
            raise ConnectionError("down")

    async def transfer():
        await quark.until("transfer")
        await asyncio.sleep(0.05)  # A loser that a replay has opened again would begin meanwhile.

    async def collect():
        await first_of(quark.step("card", work, "card"), transfer())
        for name in ("book", "mail"):
            await quark.step(name, work, name).retry(ONCE)
        await work("code")

    @quark.task(retry=quark.Retry(attempts=2, pauses=(1, 1)))
    async def collection() -> None:
        await (quark.step("collect", collect) if failing == "code of a step" else collect())

    async with quark_cluster.silo("a", tasks=[collection]):
        job = await collection.astart()
        await is_charging.wait()
        await job.signal("transfer")
        if not failing.startswith("code"):
            await retry_after_failure(job)
        await quark_cluster.advance(60)
        await job.result(LIMIT)
    assert sorted(runs) == sorted(["card", "book", "mail", "code", failing[:4]])


async def test_a_step_whose_timeout_has_failed_the_job_runs_again_although_an_alert_has_followed(quark_cluster):
    runs = []

    async def fetch():
        runs.append("fetch")
        await asyncio.sleep(DAY if len(runs) == 1 else 0)

    @quark.task(retry=ONCE)
    async def impatient() -> None:
        try:
            await asyncio.wait_for(quark.step("fetch", fetch), 1)
        except asyncio.TimeoutError:
            await quark.step("alert", runs.append, "alert")
            raise

    async with quark_cluster.silo("a", tasks=[impatient]):
        job = await impatient.astart()
        await retry_after_failure(job)
        await job.result(LIMIT)
    assert runs == ["fetch", "alert", "fetch"]


@pytest.mark.parametrize("charges", [True, False], ids=["after a step", "only races"])
async def test_a_step_before_the_race_that_a_job_waits_in_is_in_the_past(quark_cluster, charges):
    reminded = []

    def version(*, reminds):
        async def run() -> None:
            for day in range(4):
                if charges:
                    await quark.step(f"charge {day}", int)
                if reminds:
                    await quark.step(f"remind {day}", reminded.append, day).if_past("skip")
                await first_of(quark.sleep(f"day {day}", DAY), quark.until(f"stop {day}", signal="stop"))

        return quark.task(name="raced_subscription")(run)

    async with quark_cluster.silo("a", tasks=[old := version(reminds=False)]):
        job = await old.astart()
        await quark_cluster.advance(days=1.5)
    async with quark_cluster.silo("a", tasks=[version(reminds=True)]):
        await quark_cluster.advance(days=3)
        assert (await job.status(), reminded) == ("done", [2, 3])


async def test_a_step_that_a_crash_has_cut_off_beside_a_later_wait_is_not_in_the_past(quark_cluster):
    runs = []

    async def work():
        runs.append("work")
        await asyncio.sleep(DAY if len(runs) == 1 else 0)

    async def listen():
        await quark.until("stop")

    @quark.task
    async def listening() -> None:
        stop = asyncio.create_task(listen())
        await quark.step("work", work)
        stop.cancel()

    async with quark_cluster.silo("a", tasks=[listening]) as silo:
        job = await listening.astart()
        while not (runs and await job.steps()):
            await asyncio.sleep(0.01)
        quark_cluster.kill(silo)
    async with quark_cluster.silo("b", tasks=[listening]):
        await quark_cluster.advance(60)
        await job.result(LIMIT)
    assert runs == ["work", "work"]


async def wrapped(work, slots=None):
    async with slots or contextlib.AsyncExitStack():
        return await work


async def behind_a_semaphore():
    slots = asyncio.Semaphore(2)
    await first_of(*[wrapped(quark.step(f"ask {n}", asyncio.sleep, n * DAY), slots) for n in range(6)])


async def cancelled_at_once():
    asyncio.create_task(quark.step("ask", int)).cancel()


async def forgotten_before_a_cancellation():
    loser = asyncio.create_task(quark.until("stop"))
    await quark.step("winner", int)
    quark.sleep("night", DAY)
    loser.cancel()


async def forgotten_after_a_race():
    await behind_a_semaphore()
    await quark.step("between", int)
    return quark.sleep("night", DAY)


@pytest.mark.parametrize(
    ("script", "has_factory", "status"),
    [
        (behind_a_semaphore, False, "done"),
        (cancelled_at_once, True, "done"),
        (forgotten_before_a_cancellation, True, "failed"),
        (forgotten_after_a_race, False, "failed"),
    ],
)
async def test_a_step_that_is_cancelled_before_it_begins_is_no_forgotten_await(
    quark_cluster, script, has_factory, status
):
    def traced(loop, work, **options):
        return asyncio.Task(wrapped(work) if isinstance(work, quark.Step) else work, loop=loop, **options)

    @quark.task(retry=ONCE)
    async def buying() -> None:
        await script()
        await quark.step("order", int)

    asyncio.get_running_loop().set_task_factory(traced if has_factory else None)
    try:
        async with quark_cluster.silo("a", tasks=[buying]):
            job = await buying.astart()
            await asyncio.gather(job.result(LIMIT), return_exceptions=True)
            info = await job.info()
    finally:
        asyncio.get_running_loop().set_task_factory(None)
    assert info.status == status and (status == "done" or "'night' was never awaited" in info.error)
