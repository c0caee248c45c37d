"""The blocking methods of handles on the event loop of a silo."""

import asyncio
import logging
import threading

import pytest

import quark
from support import LIMIT


class Export(quark.Actor):
    @quark.job
    async def write(self) -> str:
        return await quark.until("go")


@pytest.fixture
def export():
    @quark.task
    async def export() -> str:
        return await quark.until("go")

    return export


@pytest.mark.parametrize("kind", ["task", "actor"])
async def test_result_raises_while_its_job_needs_the_loop_and_the_other_methods_work(quark_cluster, export, kind):
    async with quark_cluster.silo("a", tasks=[export], actors=[Export]) as silo:
        job = await (export.astart() if kind == "task" else quark.start(silo.actor(Export, 1).write))
        blocking = (export if kind == "task" else silo.blocking).job(job.id)
        assert blocking.info().ended is None and blocking.status() != "done" and len(blocking.steps()) <= 1
        blocking.signal("go", "file")
        with pytest.raises(quark.ReentrantError, match="blocks the event loop that has to run .*ajob") as raised:
            blocking.result(LIMIT)
        assert isinstance(raised.value, quark.QuarkTimeoutError)
        with pytest.raises(quark.ReentrantError):
            blocking.result()
        with pytest.raises(quark.InvalidArgumentError, match="timeout"):
            blocking.result(-1)
        assert await job.result(LIMIT) == blocking.result() == "file"

        job = await (export.astart() if kind == "task" else quark.start(silo.actor(Export, 2).write))
        (export if kind == "task" else silo.blocking).job(job.id).cancel()
        with pytest.raises(quark.JobCancelled):
            await job.result(LIMIT)


@pytest.mark.parametrize("kind", ["step", "child"])
async def test_result_raises_for_a_def_task_whose_async_part_needs_the_loop(quark_cluster, kind):
    may_begin = threading.Event()

    async def fetch() -> str:
        return "file"

    child = quark.task(fetch)

    @quark.task
    def export() -> str:
        may_begin.wait(LIMIT)
        return quark.step("fetch", fetch if kind == "step" else child).blocking()

    async with quark_cluster.silo("a", tasks=[export, child]):
        job = await export.astart()
        may_begin.set()
        with pytest.raises(quark.ReentrantError):
            export.job(job.id).result(LIMIT)
        assert await job.result(LIMIT) == "file"


async def test_another_worker_does_not_help_a_job_that_the_blocked_one_has_claimed(quark_cluster):
    begun, may_end = asyncio.Event(), asyncio.Event()

    @quark.task
    async def export() -> None:
        begun.set()
        await may_end.wait()

    async with quark_cluster.silo("a", tasks=[export]):
        job = await export.astart()
        await begun.wait()
        with quark_cluster.worker(tasks=[export]), pytest.raises(quark.ReentrantError):
            export.job(job.id).result(LIMIT)
        may_end.set()


@pytest.mark.parametrize("place", ["thread", "other loop"])
async def test_a_job_that_runs_elsewhere_gives_its_result_after_a_warning(quark_cluster, export, monkeypatch, place):
    begun, warned = threading.Event(), threading.Event()

    def note(record):
        if "blocks the event loop" in record.getMessage():
            warned.set()

    def on_thread() -> bool:
        begun.set()
        return warned.wait(LIMIT)

    async def on_other_loop() -> bool:
        return await asyncio.to_thread(on_thread)

    monkeypatch.setattr(logging.getLogger("quark.handler"), "filters", [note])
    task = quark.task(on_thread if place == "thread" else on_other_loop)
    with quark_cluster.worker(tasks=[export if place == "thread" else task]):
        job = await task.astart()
        assert place == "thread" or await asyncio.to_thread(begun.wait, LIMIT)
        async with quark_cluster.silo("a", tasks=[task]):
            assert task.job(job.id).result() is True
