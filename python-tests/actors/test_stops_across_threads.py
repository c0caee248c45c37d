"""A stop reaches the ``async`` step of a thread, and the log names the thread of a coroutine that it cannot reach."""

import asyncio
import threading

import pytest

import quark
from support import LIMIT


@pytest.fixture
def silo(cluster_name, tmp_path):
    return lambda **options: quark.Silo(
        membership=f"memory://{cluster_name}", storage=f"sqlite:{tmp_path}/jobs.db", **options
    )


class Upload:
    def __init__(self):
        self.began, self.events = asyncio.Event(), []

    async def run(self) -> None:
        self.began.set()
        try:
            await asyncio.sleep(LIMIT)
        except asyncio.CancelledError:
            await asyncio.sleep(0.25)
            self.events.append("aborted")
            raise


@pytest.mark.parametrize("reason", ["cancellation", "stop"])
async def test_a_def_task_cancels_its_async_step_and_waits_for_it(silo, reason):
    upload = Upload()

    @quark.task(grace=2 * LIMIT)
    def export() -> None:
        try:
            quark.step("upload", upload.run).blocking()
        except asyncio.CancelledError:
            upload.events.append("ended")
            raise

    async with silo(tasks=[export]) as worker:
        job = await export.astart()
        await upload.began.wait()
        if reason == "stop":
            await worker.stop(drain=0.01)
        else:
            await job.cancel()
            with pytest.raises(quark.JobCancelled):
                await job.result(LIMIT)
    assert upload.events == ["aborted", "ended"]


@pytest.mark.parametrize("is_nested", [False, True])
async def test_a_def_task_cancels_the_async_loser_of_a_race(silo, is_nested):
    upload = Upload()

    @quark.task
    def export() -> list:
        slow = (lambda: quark.step("inner", upload.run).blocking()) if is_nested else upload.run
        first = quark.race("first", quark.step("slow", slow), quark.step("fast", upload.began.wait)).blocking()
        return [first.name, *upload.events]

    async with silo(tasks=[export]):
        assert await (await export.astart()).result(LIMIT) == ["fast", "aborted"]


async def test_an_async_loser_with_a_compensation_runs_to_its_end(silo):
    began, refunds = asyncio.Event(), asyncio.Queue()

    async def charge() -> int:
        began.set()
        await asyncio.sleep(0.5)
        return 7

    @quark.task
    async def refund(amount: int) -> None:
        refunds.put_nowait(amount)

    @quark.task
    def pay() -> None:
        card = quark.step("card", charge).undo(refund, quark.RESULT)
        quark.race("first", card, quark.step("cash", began.wait)).blocking()

    async with silo(tasks=[pay, refund]):
        await pay.astart()
        assert await asyncio.wait_for(refunds.get(), LIMIT) == 7


@pytest.mark.parametrize("way", ["to_thread", "executor", "within_step", "def_step"])
async def test_a_thread_that_outlives_its_attempt_is_warned_of_once(silo, caplog, way):
    loop, began, released = asyncio.get_running_loop(), asyncio.Queue(), threading.Event()

    def upload() -> None:
        loop.call_soon_threadsafe(began.put_nowait, None)
        while not released.wait(0.01) and not (way == "def_step" and quark.current_request().is_abandoned):
            pass

    @quark.task(name=f"export_{way}")
    async def export() -> None:
        if way == "to_thread":
            await asyncio.to_thread(upload)
        elif way == "executor":
            await loop.run_in_executor(None, upload)
        elif way == "within_step":
            await quark.step("upload", asyncio.to_thread, upload)
        else:
            await quark.step("upload", upload)

    async with silo(tasks=[export]):
        try:
            for _ in range(2):
                job = await export.astart()
                await began.get()
                await job.cancel()
                with pytest.raises(quark.JobCancelled):
                    await job.result(LIMIT)
        finally:
            released.set()
    assert caplog.text.count(f"export_{way} was told to stop while it awaited a thread") == (way != "def_step")
