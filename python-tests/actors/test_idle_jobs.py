"""A run is suspended for good only if its host knows that it is idle. A step learns when nobody wants its result."""

import asyncio
import concurrent.futures
import contextvars
import sys
import time

import pytest

import quark
from boxes import fresh, gate, runs  # noqa: F401
from flows import DAY, Flow, beginnings, no_results, results, silo, start, work  # noqa: F401
from quark._runtime import clock
from support import LIMIT, until
from time_limits import keep_waiting

WARNING = "code outside of its steps may still run"


def nights(count=2):
    return [quark.sleep(f"night {number}", DAY) for number in range(count)]


async def alone():
    await quark.sleep("night", DAY)


async def gathered():
    await asyncio.gather(asyncio.gather(*nights()), alone())


async def waited_for():
    await asyncio.wait([asyncio.create_task(night) for night in nights()])


async def grouped():
    async with asyncio.TaskGroup() as group:
        for night in nights():
            group.create_task(night)


async def under_a_semaphore():
    slots = asyncio.Semaphore(2)

    async def branch(number):
        async with slots:
            await quark.sleep(f"night {number}", DAY if number < 2 else 0)

    await asyncio.gather(*map(branch, range(50)))


async def within_a_step():
    await quark.step("outer", gathered)


async def on_a_thread():
    await quark.step("outer", lambda: quark.sleep("night", DAY).blocking())


async def after_a_step_that_leaves_a_task():
    async def connect() -> None:
        runs.append(asyncio.create_task(asyncio.Event().wait()))

    await quark.step("connect", connect)
    await alone()
    runs.pop().cancel()


IDLE = [alone, gathered, waited_for, under_a_semaphore, within_a_step, on_a_thread, after_a_step_that_leaves_a_task]


@pytest.mark.parametrize("shape", IDLE + [grouped] * (sys.version_info >= (3, 11)))
async def test_a_run_that_plainly_only_waits_is_suspended_until_its_wait_ends(quark_cluster, silo, caplog, shape):
    async def script(self):
        try:
            await shape()
        except asyncio.CancelledError:
            gate("suspended").set()
            raise

    await start(silo, script)
    await quark_cluster.advance(minutes=1)
    assert gate("suspended").is_set()
    await quark_cluster.advance(hours=23)
    assert len(beginnings) == 1
    await quark_cluster.advance(hours=2)
    assert results == [None] and WARNING not in caplog.text


async def test_a_branch_between_two_steps_keeps_its_run_in_memory(quark_cluster, silo, caplog):
    async def look_up():
        await until("the lookup has ended", gate("found").is_set)
        await quark.step("answer", work, "answer")

    async def script(self):
        stop = asyncio.create_task(quark.until("stop"))
        await asyncio.wait([stop, asyncio.create_task(look_up())], return_when=asyncio.FIRST_COMPLETED)

    await start(silo, script)
    await quark_cluster.advance(minutes=4)
    gate("found").set()
    await until("the job has ended", lambda: results)
    assert (runs, len(beginnings)) == (["answer"], 1) and WARNING not in caplog.text


async def test_a_run_that_may_not_be_idle_is_due_again_and_each_replay_rests_longer(quark_cluster, silo, caplog):
    minutes = []

    async def forgotten():
        await asyncio.Event().wait()

    async def script(self):
        minutes.append(round((clock.now() - began).total_seconds() / 60))
        runs.append(task := asyncio.create_task(forgotten()))
        try:
            await quark.until("stop")
        finally:
            task.cancel()

    began = quark.now()
    await start(silo, script)
    await quark_cluster.advance(hours=3)
    assert [round(one, -1) for one in minutes] == [0, 10, 40, 120]
    await until("it is logged", lambda: WARNING in caplog.text)
    [warning] = [message for message in caplog.messages if WARNING in message]
    assert f"test_idle_jobs.py:{forgotten.__code__.co_firstlineno + 1}" in warning


async def test_a_semaphore_that_others_hold_does_not_count_as_idle(quark_cluster, silo):
    shared = asyncio.Semaphore(0)

    async def branch():
        async with shared:
            await quark.step("late", work, "late")

    async def script(self):
        await asyncio.gather(branch(), quark.until("stop"))

    await start(silo, script)
    await quark_cluster.advance(minutes=1)
    shared.release()
    await until("the step runs", lambda: runs == ["late"])


async def test_a_thread_between_two_steps_keeps_its_run_in_memory(quark_cluster, silo):
    def branch():
        quark.step("first", runs.append, "first").blocking()
        has_begun.set_result(None)
        is_found.result(LIMIT)
        quark.step("second", runs.append, "second").blocking()

    def script(self):
        with concurrent.futures.ThreadPoolExecutor() as threads:
            threads.submit(contextvars.copy_context().run, branch)
            has_begun.result(LIMIT)
            quark.until("stop").blocking()

    has_begun, is_found = concurrent.futures.Future(), concurrent.futures.Future()
    await start(silo, script)
    await quark_cluster.advance(minutes=1)
    is_found.set_result(None)
    await until("the second step runs", lambda: runs == ["first", "second"])


def compute() -> str:
    end = time.monotonic() + LIMIT
    runs.append("computes")
    while not quark.current_request().is_abandoned:
        keep_waiting(end, "it is told")
        time.sleep(0.001)
    return "half done"


async def statuses(silo):
    job = await quark.last_job(silo.actor(Flow, "a").run)
    return {step.name: (step.status, step.result) for step in await job.steps()}


@pytest.mark.parametrize("end", ["race", "cancellation"])
async def test_a_thread_is_told_that_nobody_wants_its_result_and_that_is_not_stored(quark_cluster, silo, end):
    async def both() -> None:
        computing = asyncio.create_task(quark.step("compute", compute))
        await quark.step("deadline", until, "it computes", lambda: "computes" in runs)
        if end == "cancellation":
            computing.cancel()
            await asyncio.wait([computing])

    async def script(self):
        await quark.step("both", both)

    await start(silo, script)
    await until("the job has ended", lambda: results == [None])
    await quark_cluster.settle()
    assert (await statuses(silo)).get("both/compute", ("cancelled", None)) == ("cancelled", None)


async def test_a_step_with_an_undo_is_told_of_a_cancellation_and_its_result_is_undone(quark_cluster, silo):
    async def script(self):
        await quark.step("render", compute).undo(self.note, quark.RESULT)

    flow = await start(silo, script)
    await until("it computes", lambda: runs)
    await flow.cancel()
    await quark_cluster.settle()
    assert runs == ["computes", "half done"]


async def test_the_clock_moves_on_beside_an_event_loop_that_cannot_answer(quark_cluster, silo, caplog):
    async def script(self):
        waiting = asyncio.ensure_future(quark.sleep("night", DAY))
        await quark.step("first", work, "first")
        advance = threads.submit(asyncio.run, quark_cluster.advance(hours=1))
        results.append(advance.exception(LIMIT))
        await waiting

    with concurrent.futures.ThreadPoolExecutor() as threads:
        await start(silo, script)
        await until("the advance has ended", lambda: results == [None])
    assert WARNING not in caplog.text


@pytest.mark.parametrize("loops", ["asyncio", "uvloop"])
def test_a_timer_of_the_job_keeps_its_run_in_memory_and_one_of_others_does_not(loops, cluster_name):
    suspended = []

    @quark.task
    async def waits_beside_a_timer(has_timer: bool) -> None:
        if has_timer:
            asyncio.get_running_loop().call_later(DAY, print)
        try:
            await quark.until("answer")
        except asyncio.CancelledError:
            suspended.append(has_timer)
            raise

    async def main():
        url = f"memory://{cluster_name}"
        async with quark.Silo(membership=url, storage=url, tasks=[waits_beside_a_timer]):
            await waits_beside_a_timer.astart(True)
            for count in (1, 2):
                await waits_beside_a_timer.astart(False)
                await until("the idle job is suspended", lambda count=count: suspended.count(False) == count)
            assert suspended == [False, False]

    pytest.importorskip(loops).run(main())


async def test_the_suspension_of_a_job_does_not_look_at_the_tasks_of_all_others(quark_cluster, monkeypatch):
    count, looks, suspended, all_tasks = 200, [], [], asyncio.all_tasks

    @quark.task
    async def awaits_approval() -> None:
        try:
            await quark.until("approved")
        finally:
            suspended.append(True)

    async with quark_cluster.silo("a", tasks=[awaits_approval], max_tasks=count):
        await quark.astart_many(awaits_approval.prepare() for _ in range(count))
        monkeypatch.setattr(asyncio, "all_tasks", lambda *loop: looks.append(True) or all_tasks(*loop))
        await quark_cluster.advance(minutes=1)
    assert len(suspended) >= count > 2 * len(looks)
