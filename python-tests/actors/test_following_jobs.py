"""`job.follow()` yields each new status and progress of a job, until that has ended."""

import asyncio
import queue

import pytest

import quark
from support import LIMIT

ONCE = quark.Retry(attempts=1)
#: Lets `paced` take its next page.
pages = queue.Queue()


@quark.task(retry=ONCE)
def paced(fails: bool = False) -> None:
    for page in range(2):
        quark.current_job().report({"done": page})
        pages.get(timeout=LIMIT)
    if fails:
        raise OSError("the disk is full")


@pytest.fixture(params=["memory", "sqlite", "postgres", "redis"])
def worker(request, quark_cluster, tmp_path, cluster_name):
    own = {"memory": quark_cluster.url, "sqlite": f"sqlite:{tmp_path}/jobs.db"}
    url = own.get(request.param) or request.getfixturevalue(f"{request.param}_url")
    with quark_cluster.worker(tasks=[paced], storage=url, cluster=cluster_name):
        yield


def note(seen, info):
    seen.append((info.status, info.progress))
    if info.status == "running" and info.progress is not None:
        pages.put(None)


def check(seen, end):
    assert seen[-3:] == [("running", {"done": 0}), ("running", {"done": 1}), (end, {"done": 1})]
    assert seen[:-3] in ([], [("queued", None)], [("running", None)], [("queued", None), ("running", None)])


def test_it_yields_each_progress_once_and_then_the_end(worker):
    seen, job = [], paced.start()
    for info in job.follow():
        note(seen, info)
    check(seen, "done")
    assert [info.status for info in quark.find_job(job.id).follow()] == ["done"]


async def test_with_asyncio_a_failure_is_the_last_info_and_raises_nothing(worker):
    seen = []
    async for info in (await paced.astart(fails=True)).follow():
        note(seen, info)
    check(seen, "failed")
    assert "the disk is full" in info.error


def test_a_job_that_does_not_change_is_yielded_once(quark_cluster, monkeypatch):
    job, waits = paced.start(), []
    result = type(job._handle).result

    def wait(handle, timeout):
        waits.append(timeout)
        if len(waits) == 3:
            job.cancel()
        return result(handle, 0.01)

    monkeypatch.setattr(type(job._handle), "result", wait)
    assert [info.status for info in job.follow()] == ["queued", "cancelled"]


def test_a_task_cannot_follow_a_job_that_has_not_ended(quark_cluster):
    @quark.task
    def follows() -> None:
        list(paced.start().follow())

    with quark_cluster.worker(tasks=[follows]), pytest.raises(quark.JobFailed, match="InvalidArgumentError.*child"):
        follows.start().result(LIMIT)


async def test_it_does_not_block_the_loop_that_has_to_run_the_job(quark_cluster):
    may_end = asyncio.Event()

    @quark.task
    async def on_loop() -> None:
        await may_end.wait()

    async with quark_cluster.silo("a", tasks=[on_loop]):
        with pytest.raises(quark.ReentrantError, match="ajob"):
            list(on_loop.job((await on_loop.astart()).id).follow())
        may_end.set()


async def test_it_follows_the_job_of_an_actor_through_a_silo(quark_cluster):
    class Order(quark.Actor):
        @quark.job
        async def fulfil(self) -> None:
            await quark.until("packed")

    async with quark_cluster.silo("a", actors=[Order]) as silo:
        job = await quark.start(silo.actor(Order, 7).fulfil)
        following = job.follow()
        assert (await following.__anext__()).ended is None
        await job.signal("packed")
        assert [info.status async for info in following][-1] == "done"


def test_with_eager_it_runs_the_further_attempts():
    @quark.task
    def second_try() -> None:
        assert quark.current_job().attempt == 2

    quark.configure(eager=True)
    try:
        assert [info.status for info in second_try.start().follow()] == ["waiting", "done"]
    finally:
        quark.configure(eager=None)
