"""Starts, messages and handles need only the store, and ``find_job`` and ``last_job`` find any job there."""

import asyncio
import subprocess
import sys
import time
from datetime import date

import pytest

import quark
from support import LIMIT, eventually

DAY = 86_400
APPROVALS = []


class Refund(quark.Actor[None]):
    keep_keys = 30 * DAY

    @quark.job
    async def run(self) -> str:
        return await quark.until("approved")

    async def approve(self, by: str) -> None:
        APPROVALS.append(by)


@quark.task
def found_day(number: int) -> date:
    return date(2026, 3, number)


@quark.task
def found_alarm(job: str, error: str) -> None:
    info = quark.find_job(job).info()
    APPROVALS.append((info.status, info.arguments.args))


@quark.task(retry=quark.Retry(attempts=1), on_failure=found_alarm)
def found_failure(name: str) -> None:
    raise ValueError(name)


@pytest.fixture(autouse=True)
def no_approvals():
    APPROVALS.clear()


@pytest.fixture(params=["sqlite", "redis", "postgres"])
def store(request, tmp_path, monkeypatch, cluster_name):
    url = f"sqlite:{tmp_path}/jobs.db" if request.param == "sqlite" else request.getfixturevalue(f"{request.param}_url")
    monkeypatch.setenv("QUARK_STORAGE", url)
    monkeypatch.setenv("QUARK_CLUSTER", cluster_name)
    return url


on_a_file = pytest.mark.parametrize("store", ["sqlite"], indirect=True)


async def test_the_job_of_an_actor_is_read_signalled_and_cancelled_while_no_silo_runs(store, cluster_name):
    options = {"membership": f"memory://{cluster_name}", "cluster": cluster_name}
    async with quark.Silo(storage=store, actors=[Refund], **options) as silo:
        ids = [(await quark.start(silo.actor(Refund, name).run)).id for name in "abc"]
    async with quark.Client(**options) as client:
        approved, cancelled, found = client.job(ids[0]), client.job(ids[1]), quark.find_job(ids[2])
        assert (await quark.last_job(client.actor(Refund, "a").run)).id == approved.id
        assert sorted([job.id async for job in client.jobs(Refund)]) == ids
        assert await approved.status() in ("queued", "waiting")
        await approved.signal("approved", "by Ann")
        await found.signal("approved", "by Bob")
        await cancelled.cancel()
        for _ in range(2):
            await quark.enqueue(client.actor(Refund, "a", idempotency_key="once").approve, "Ann")
        await quark.enqueue(client.actor(Refund, "a").approve, "Bob")
        result = asyncio.ensure_future(approved.result(LIMIT))
        async with quark.Silo(storage=store, actors=[Refund], **options):
            assert (await result, await found.result(LIMIT)) == ("by Ann", "by Bob")
            with pytest.raises(quark.JobCancelled):
                await cancelled.result(LIMIT)
            await quark.enqueue(client.actor(Refund, "a", idempotency_key="once").approve, "Ann")
            await quark.enqueue(client.actor(Refund, "a").approve, "Cy")
            await eventually(lambda: asyncio.sleep(0, "Cy" in APPROVALS))
        assert APPROVALS == ["Ann", "Bob", "Cy"]
        assert await approved.result(LIMIT) == "by Ann"


CRASHING = """
import sys, quark, quark.blocking
class Refund(quark.Actor[None]):
    @quark.job
    def run(self) -> str:
        return quark.until("approved").blocking()
with quark.blocking.Silo.from_env(actors=[Refund], ttl=3600):
    print(flush=True)
    sys.stdin.read()
"""


@pytest.mark.parametrize("store", ["redis"], indirect=True)
async def test_a_silo_that_has_crashed_holds_nothing_up_while_it_is_still_in_the_view(store, cluster_name):
    with subprocess.Popen([sys.executable, "-c", CRASHING], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as silo:
        await asyncio.to_thread(silo.stdout.readline)
        async with quark.Client(membership=store, cluster=cluster_name) as client:
            job = await quark.start(client.actor(Refund, "a").run)
            silo.kill()
            silo.wait()
            await job.signal("approved", "by Ann")
            other = await quark.start(client.actor(Refund, "b").run)
            await quark.enqueue(client.actor(Refund, "a").approve, "Ann")
            assert (await other.status(), len(client.silos())) == ("queued", 1)


@on_a_file
async def test_a_running_silo_takes_the_work_so_that_its_checks_and_its_keep_keys_apply(store, cluster_name):
    options = {"membership": f"memory://{cluster_name}", "cluster": cluster_name}
    async with quark.Silo(storage=store, actors=[Refund], **options), quark.Client(**options) as client:
        with pytest.raises(quark.InvalidArgumentError, match="is no job"):
            await quark.start(client.actor("Refund", "a").approve, "Ann")
        await quark.enqueue(client.actor(Refund, "a", idempotency_key="once").approve, "Ann")
    # Two libraries of SQLite in one process do not see each other's locks.
    read = "import sqlite3, sys; print(*sqlite3.connect(sys.argv[1]).execute('SELECT until_ms FROM answer').fetchone())"
    until = int(subprocess.check_output([sys.executable, "-c", read, store.removeprefix("sqlite:")]))
    assert until / 1000 > time.time() + 29 * DAY


async def test_a_client_without_a_store_starts_through_a_silo(tmp_path, cluster_name, monkeypatch):
    monkeypatch.delenv("QUARK_STORAGE", raising=False)
    membership = f"memory://{cluster_name}"
    async with quark.Client(membership=membership) as client:
        with pytest.raises(quark.NoSiloError):
            await quark.start(client.actor(Refund, "a", timeout=0.1).run)
        started = asyncio.ensure_future(quark.start(client.actor(Refund, "a").run))
        async with quark.Silo(membership=membership, storage=f"sqlite:{tmp_path}/jobs.db", actors=[Refund]):
            await (await started).signal("approved", "yes")
            assert await (await started).result(LIMIT) == "yes"


@on_a_file
async def test_the_stop_of_a_client_ends_its_wait_in_the_store(store, cluster_name):
    async with quark.Client(membership=f"memory://{cluster_name}", cluster=cluster_name) as client:
        job = await quark.start(client.actor(Refund, "a").run)
        result = asyncio.ensure_future(client.job(job.id).result())
        await job.status()
    with pytest.raises(quark.QuarkError):
        await asyncio.wait_for(result, LIMIT)
    assert await job.status() == "queued", "the handle of a start that the store has taken outlives its client"


def test_the_newest_job_of_an_id_is_found_without_a_worker(store):
    seven = found_day.using(id=7)
    assert quark.last_job(seven) is None
    later, now = seven.using(delay=DAY).start(1), seven.start(2)
    found_day.using(id=8).start(3)
    assert quark.last_job(seven).id == now.id
    quark.find_job(now.id).cancel()
    assert quark.last_job(seven).id == later.id, "one that has not ended comes first"
    later.cancel()
    assert (quark.last_job(seven).id, quark.find_job(now.id).info().arguments.args) == (now.id, (2,))


@pytest.fixture(params=["quark_worker", True, "inline"])
def runner(request):
    if request.param == "quark_worker":
        yield request.getfixturevalue("quark_worker")
        return
    quark.configure(eager=request.param)
    yield None
    quark.configure(eager=None)


def test_tests_find_their_jobs_without_an_event_loop(runner):
    job = found_day.using(id=7).start(1)
    assert isinstance(last := quark.last_job(found_day.using(id=7)), quark.BlockingJobHandle)
    assert (last.result(LIMIT), quark.find_job(job.id).result(LIMIT)) == (date(2026, 3, 1), "2026-03-01")


async def test_tests_find_their_jobs_on_an_event_loop(runner):
    job = await found_day.using(id=9).astart(1)
    assert await (await quark.last_job(found_day.using(id=9))).result(LIMIT) == date(2026, 3, 1)
    assert await quark.find_job(job.id).status() == "done"
    assert await quark.last_job(found_day.using(id=10)) is None


@pytest.mark.parametrize("runner", ["quark_worker", True], indirect=True)
def test_a_failure_handler_reads_a_job_whose_task_it_does_not_know(runner):
    found_failure.start("Ann")
    if runner is not None:
        runner.settle()
    assert APPROVALS == [("failed", ("Ann",))]


@on_a_file
def test_a_wrong_id_is_named(store):
    for wrong in ("7", "", "found_day:7"):
        with pytest.raises(quark.InvalidArgumentError, match=rf"id='{wrong}': is not the id of a handle.*last_job"):
            quark.find_job(wrong)
    with pytest.raises(TypeError, match="id=7: must be str"):
        quark.find_job(7)
    with pytest.raises(quark.InvalidArgumentError, match="found_day:7:0+"):
        quark.find_job(f"found_day:7:{32 * '0'}").status()
    with pytest.raises(TypeError, match=r"needs the id of a task, as in quark.last_job\(found_day.using\(id=7\)\)"):
        quark.last_job(found_day)
    with pytest.raises(TypeError, match="or a task"):
        quark.last_job("found_day")
