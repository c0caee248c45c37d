"""`current_job().report`, and what `info()` has beside its tuple."""

import asyncio
import contextlib
import dataclasses
import pickle
import sqlite3
import threading
import time

import pytest

import quark
from command_for_tests import printed
from quark.admin import Admin
from support import LIMIT, eventually

TWICE = quark.Retry(attempts=2, pauses=(0.01, 0.01))


@pytest.fixture
def silo(cluster_name, tmp_path):
    """Makes silos that follow the real clock."""
    defaults = {"membership": f"memory://{cluster_name}", "storage": f"sqlite:{tmp_path}/jobs.db"}
    return lambda **options: quark.Silo(**{**defaults, **options})


async def info_when(job, holds):
    async def look():
        return [info] if holds(info := await job.info()) else None

    return (await eventually(look))[0]


@pytest.mark.parametrize("kind", ["memory", "sqlite", "redis", "postgres"])
async def test_progress_is_seen_while_the_job_runs_by_its_next_attempt_and_after_its_end(
    request, silo, cluster_name, tmp_path, kind
):
    local = {"memory": f"memory://{cluster_name}", "sqlite": f"sqlite:{tmp_path}/jobs.db"}
    storage = local.get(kind) or request.getfixturevalue(f"{kind}_url")
    is_seen = asyncio.Event()

    @quark.task(retry=TWICE)
    async def export() -> list:
        job = quark.current_job()
        if (before := job.progress) is None:
            for done in range(4):
                job.report({"done": done, "total": 9})
            await is_seen.wait()
            job.report({"done": 4, "total": 9})
            raise ConnectionError
        job.report("all")
        return [before, job.progress]

    async with silo(tasks=[export], storage=storage, cluster=cluster_name) as worker:
        job = await export.astart()
        info = await info_when(job, lambda info: info.progress)
        assert (info.status, info.progress) == ("running", {"done": 3, "total": 9})
        is_seen.set()
        assert await job.result(LIMIT) == [{"done": 4, "total": 9}, "all"]
        assert [info.progress async for info in worker.jobs(export)] == [(await job.info()).progress] == ["all"]


async def test_a_replay_does_not_turn_the_progress_back(silo):
    seen = []

    def report(value):
        quark.current_job().report(value)
        seen.append(quark.current_job().progress)

    def copy():
        if quark.current_job().progress == "before the copy":
            report("half copied")
            raise quark.RetryLater(0.1)
        report("copied")

    @quark.task
    def backup() -> None:
        report("begun")
        quark.step("list", lambda: None).blocking()
        report("before the copy")
        quark.step("copy", copy).blocking()
        quark.until("go").blocking()
        report("done")

    async with silo(tasks=[backup]):
        job = await backup.astart()
        assert (await info_when(job, lambda info: info.waits_for == "go")).progress == "copied"
        await job.signal("go")
        await job.result(LIMIT)
    stages = ["begun", "before the copy", "half copied", "copied", "done"]
    assert seen == sorted(seen, key=stages.index) and set(seen) == set(stages) and len(seen) > len(stages)


async def test_a_step_that_is_cut_off_resumes_from_its_own_progress(silo):
    has_reported = asyncio.Event()

    async def copy() -> object:
        if (progress := quark.current_job().progress) == 0:
            quark.current_job().report(7)
            has_reported.set()
            await asyncio.Event().wait()
        return progress

    @quark.task
    async def backup() -> object:
        quark.current_job().report(0)
        return await quark.step("copy", copy)

    async with silo(tasks=[backup], drain=0.01):
        job = await backup.astart()
        await has_reported.wait()
    async with silo(tasks=[backup]):
        assert await backup.ajob(job.id).result(LIMIT) == 7


async def test_a_replay_of_parallel_steps_does_not_count_them_from_the_beginning(silo):
    seen = []

    @quark.task
    async def collect() -> None:
        waits = [asyncio.ensure_future(quark.until(name)) for name in "abc"]
        for done, wait in enumerate(asyncio.as_completed(waits), 1):
            await wait
            quark.current_job().report(done)
            seen.append(quark.current_job().progress)

    async with silo(tasks=[collect]):
        job = await collect.astart()
        await job.signal("a")
        await job.signal("b")
        await info_when(job, lambda info: (info.status, info.progress) == ("waiting", 2))
        await job.signal("c")
        await job.result(LIMIT)
    assert seen == [1, 2, 2, 2, 3]


async def test_many_reports_cause_at_most_one_write_a_second(silo, tmp_path):
    is_seen = threading.Event()

    @quark.task
    def count() -> int:
        done = 0
        while not is_seen.wait(0.001):
            quark.current_job().report(done := done + 1)
        return done

    async with silo(tasks=[count]):
        began, job, stored = time.monotonic(), await count.astart(), set()
        await info_when(job, lambda info: stored.add(info.progress) or len(stored - {None}) == 2)
        is_seen.set()
        assert time.monotonic() - began >= 2
        assert await job.result(LIMIT) == (await job.info()).progress


@pytest.mark.parametrize("is_direct", [False, True])
async def test_a_bad_progress_raises_in_the_caller_and_stores_nothing(silo, is_direct):
    @quark.task
    async def export() -> object:
        job = quark.current_job()
        job.report("x" * 16_382)
        job.report([1])
        with pytest.raises(quark.PayloadTooLargeError, match="the progress has 16385 bytes, the limit is 16384"):
            job.report("x" * 16_383)
        with pytest.raises(TypeError, match="the progress <object object.* cannot be stored"):
            job.report(object())
        assert pickle.loads(pickle.dumps(job)) == job and dataclasses.asdict(job)["id"] == job.id
        return quark.current_job().progress

    if is_direct:
        assert await export() == [1]
        return
    async with silo(tasks=[export]):
        assert await (await export.astart()).result(LIMIT) == [1]


async def test_an_export_and_a_retry_keep_the_progress_and_forget_erases_it(silo, tmp_path):
    @quark.task(retry=quark.Retry(attempts=1))
    async def export() -> object:
        if quark.current_job().progress is None:
            quark.current_job().report("page 4711")
            raise ConnectionError
        return quark.current_job().progress

    first, second = (f"sqlite:{tmp_path}/{name}.db" for name in ("jobs", "copy"))
    async with silo(tasks=[export]):
        job = await export.astart()
        await info_when(job, lambda info: info.status == "failed")
    cluster = ("--cluster", "quark", "--storage")
    printed("state", "import", *cluster, second, input=printed("state", "export", *cluster, first))
    async with silo(tasks=[export], storage=second):
        await asyncio.to_thread(Admin(second).jobs(export).retry)
        assert await export.ajob(job.id).result(LIMIT) == "page 4711"
    Admin(first).forget(job.id)
    with contextlib.closing(sqlite3.connect(tmp_path / "jobs.db")) as file:
        assert not any(b"page 4711".hex().upper() in line for line in file.iterdump())


async def test_a_failure_hook_reads_the_arguments_beside_the_tuple(silo):
    infos = asyncio.Queue()

    @quark.task
    async def mourn(id: str, error: str) -> None:
        infos.put_nowait(await mail.ajob(id).info())

    @quark.task(retry=quark.Retry(attempts=1), on_failure=mourn)
    async def mail(to: str = "", copies: int = 1) -> None:
        raise ConnectionError

    async with silo(tasks=[mail, mourn]) as worker:
        for args, kwargs in [(("ann",), {"copies": 2}), (("bob", 3), {}), ((), {"to": "eve"}), ((), {})]:
            job = await mail.astart(*args, **kwargs)
            info = await asyncio.wait_for(infos.get(), LIMIT)
            assert info.arguments == (await worker.job(job.id).info()).arguments == (args, kwargs)
        assert type(info) is quark.JobInfo and len(info) == 17 and info.progress is None
        assert pickle.loads(pickle.dumps(info)) == info and b"_arguments" not in pickle.dumps(info)
        assert {listed.arguments async for listed in worker.jobs(mail)} == {None}
