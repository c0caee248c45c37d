"""What the end of a job leaves behind: a problem, the task of `on_failure`, and rows that expire or are erased."""

import asyncio
import contextlib
from datetime import timedelta

import pytest

import quark
from boxes import each_store  # noqa: F401
from quark._sql.outbox import Message
from quark.admin import Admin
from support import LIMIT, eventually

ONCE = quark.Retry(attempts=1)
TOLD = []


class Declined(quark.ActorError):
    pass


@quark.task
async def endings_handler(job: str, error: str) -> None:
    TOLD.append((job, error))


@quark.task(retry=quark.Retry(attempts=2, pauses=(40, 40)), timeout=60, keep_jobs=600, on_failure=endings_handler)
async def endings_work(how: str) -> None:
    if how == "refused":
        raise Declined("no")
    if how == "failed":
        raise ValueError("broken")
    if how == "timed out" and quark.current_request().attempt == 1:
        raise ConnectionError("down")
    if how in ("timed out", "cancelled"):
        await quark.sleep("long", 3600)


@quark.task(retry=ONCE)
async def endings_child() -> None:
    raise ValueError("no picture")


@quark.task(retry=ONCE)
async def endings_parent(is_handled: bool) -> None:
    with contextlib.suppress(*[quark.StepFailed] * is_handled):
        await quark.step("child", endings_child)


@quark.task
async def endings_note(text: str) -> str:
    TOLD.append((text, quark.now()))
    return text


TASKS = [endings_handler, endings_work, endings_child, endings_parent, endings_note]


@pytest.fixture(autouse=True)
def nothing_told():
    TOLD.clear()


def ask(work, *values):
    return asyncio.to_thread(work, *values)


async def ids(admin, *kind, **conditions):
    return await ask(lambda: sorted(job.id for job in admin.jobs(*kind, **conditions)))


async def only_remain(cluster, admin, *expected):
    """Waits until the scanner has deleted all other jobs."""

    async def are_alone():
        await cluster.advance(5)
        return await ids(admin) == sorted(expected)

    await eventually(are_alone)


async def test_each_failure_refusal_and_timeout_starts_on_failure_once(quark_cluster, each_store):
    async with quark_cluster.silo("a", tasks=TASKS, **each_store):
        admin = Admin(each_store["storage"], each_store["cluster"])
        jobs = {how: await endings_work.astart(how) for how in ("done", "refused", "failed", "timed out", "cancelled")}
        await eventually(jobs["cancelled"].steps)
        await jobs["cancelled"].cancel()
        await quark_cluster.advance(100)
        await quark_cluster.settle()
        errors = {how: error for job, error in TOLD for how in jobs if jobs[how].id == job}
        assert len(TOLD) == 3 and "Declined" in errors["refused"] and errors["failed"] == "ValueError: broken"
        assert "timeout=60" in errors["timed out"] and "ConnectionError: down" in errors["timed out"]
        assert [how for how, job in jobs.items() if (await job.info()).has_timed_out] == ["timed out"]

        await quark_cluster.advance(minutes=11)
        handlers = await ids(admin, endings_handler)
        await only_remain(quark_cluster, admin, *handlers, *(jobs[how].id for how in errors))
        assert (await ask(admin.jobs(endings_work, status="failed").retry)).done == 1
        await quark_cluster.advance(100)
        await quark_cluster.settle()
        assert [job for job, _ in TOLD].count(jobs["failed"].id) == 2

        assert (await ask(admin.jobs(endings_work).dismiss)).done == 2
        await quark_cluster.advance(minutes=11)
        await only_remain(quark_cluster, admin, *await ids(admin, endings_handler), jobs["refused"].id)


async def test_on_failure_gets_a_long_refusal_without_its_middle(quark_cluster):
    @quark.task(on_failure=endings_handler)
    async def endings_wordy() -> None:
        raise Declined("x" * 100_000)

    async with quark_cluster.silo("a", tasks=[endings_wordy, endings_handler]):
        await endings_wordy.astart()
        await quark_cluster.settle()
    [(_, error)] = TOLD
    assert len(error) < 20_000 and "bytes left out" in error


def test_on_failure_and_keep_jobs_are_checked_at_once():
    for options, problem in [
        ({"on_failure": print}, "on_failure=.*must be a function with @quark.task"),
        ({"on_failure": endings_handler.using(delay=1)}, "without using"),
        ({"on_failure": endings_note}, "on_failure='endings_note': must take two arguments"),
        ({"keep_jobs": 0}, "keep_jobs=0: must be above 0"),
        ({"keep_jobs": "1h"}, "keep_jobs='1h'"),
    ]:
        with pytest.raises((TypeError, quark.InvalidArgumentError), match=problem):
            quark.task(name="endings_bad", **options)(lambda: None)


async def test_a_failed_child_is_no_problem_and_stays_while_its_parent_may_retry_it(quark_cluster):
    async with quark_cluster.silo("a", tasks=TASKS):
        admin = Admin(quark_cluster.url, "quark")
        handled, failed = await endings_parent.astart(True), await endings_parent.astart(False)
        await handled.result(LIMIT)
        await quark_cluster.advance(days=30)
        assert await ids(admin, status="problem") == [failed.id]
        await only_remain(quark_cluster, admin, failed.id, (await failed.steps())[0].child)
        await ask(admin.jobs(endings_parent).dismiss)
        await quark_cluster.advance(days=5)
        await only_remain(quark_cluster, admin)


def in_transaction(task, *values):
    return Message.of(task, values, {}, has_handle=True).send(None)


async def test_an_alias_lives_as_long_as_its_target_and_is_erased_with_it(quark_cluster):
    later = endings_note.using(id=7, delay=timedelta(days=30), if_exists="replace")
    async with quark_cluster.silo("a", tasks=TASKS):
        admin = Admin(quark_cluster.url, "quark")
        first, second = in_transaction(later, "old"), in_transaction(later, "new")
        await quark_cluster.advance(days=31)
        assert await endings_note.ajob(second).result(LIMIT) == "new"
        assert (await ask(admin.forget, endings_note.ajob(second))).jobs == [first]
        assert (await ask(admin.forget, second)).is_empty


@pytest.mark.parametrize("options", [{}, {"id": 7, "if_exists": "skip"}])
async def test_an_erasure_frees_the_keys_that_lead_to_the_job(quark_cluster, each_store, options):
    once = endings_note.using(idempotency_key="welcome", **options)
    async with quark_cluster.silo("a", tasks=TASKS, **each_store):
        if options:
            await endings_note.using(id=7, delay=3600).astart("other")
        first = await once.using(delay=3600).astart("ann")
        assert (await ask(Admin(each_store["storage"], each_store["cluster"]).forget, first)).keys == 1
        assert await (await once.astart("ann")).result(LIMIT) == "ann"


async def test_a_task_that_is_moved_once_keeps_its_new_time_and_debouncing_has_a_bound(quark_cluster):
    async with quark_cluster.silo("a", tasks=TASKS):
        await (await endings_note.astart("begin")).result(LIMIT)
        await endings_note.using(id=1, delay=timedelta(days=30)).astart("trial")
        await quark_cluster.advance(days=28)
        await endings_note.using(id=1, delay=timedelta(hours=73), if_exists="replace").astart("trial")
        for _ in range(15):
            await endings_note.using(id=2, delay=timedelta(hours=1), if_exists="replace").astart("edit")
            await quark_cluster.advance(minutes=45)
        await quark_cluster.advance(days=5)
    hours = [(text, round((time - TOLD[0][1]) / timedelta(hours=1)) - 28 * 24) for text, time in TOLD[1:]]
    assert hours[0] == ("edit", 10) and hours[-1] == ("trial", 73)


async def test_run_again_keeps_a_delay_and_spares_a_newer_job(quark_cluster):
    async with quark_cluster.silo("a", tasks=TASKS):
        admin = Admin(quark_cluster.url, "quark")
        await (await endings_note.using(id=1, delay=timedelta(days=30)).astart("late")).cancel()
        debounced = endings_note.using(id=2, delay=5, if_exists="replace")
        await (await debounced.astart("old")).cancel()
        await debounced.astart("new")
        done = await ask(admin.jobs(status="cancelled").run_again)
        assert done.done == 1 and "has a newer job" in done.skipped[0].reason
        await quark_cluster.advance(days=29)
        assert [text for text, _ in TOLD] == ["new"]
        await quark_cluster.advance(days=2)
        assert [text for text, _ in TOLD] == ["new", "late"]


async def test_a_retry_spares_a_newer_job_that_replaces_it(quark_cluster):
    async with quark_cluster.silo("a", tasks=TASKS):
        debounced, failed = (
            endings_work.using(id=1, if_exists="replace"),
            Admin(quark_cluster.url, "quark").jobs(endings_work),
        )
        await debounced.astart("failed")
        await quark_cluster.advance(50)
        await (await debounced.astart("done")).result(LIMIT)
        assert "has a newer job" in (await ask(failed.retry)).skipped[0].reason
        assert (await ask(lambda: failed.retry(force=True))).done == 1


async def test_a_retry_spares_a_newer_job_wherever_its_arguments_came_from_unless_that_never_ran(quark_cluster):
    async with quark_cluster.silo("a", tasks=TASKS):
        cases, admin = ("again", "replaced", "retried", "cancelled"), Admin(quark_cluster.url, "quark")
        jobs = {case: admin.jobs(endings_work, id=case) for case in cases}
        for case in cases:
            if case in ("replaced", "retried"):
                await endings_work.using(id=case, delay=3600).astart("done")
            await endings_work.using(id=case, if_exists="replace").astart("failed")
        await quark_cluster.advance(100)
        assert (await ask(lambda: jobs["again"].run_again(force=True))).done == 1
        assert (await ask(jobs["retried"].retry)).done == 1
        await quark_cluster.advance(100)
        for case in cases:
            newer = await endings_work.using(id=case, delay=3600, if_exists="replace").astart("done")
        await newer.cancel()
        assert [case for case in cases if (await ask(jobs[case].retry)).done] == ["cancelled"]


async def test_a_bulk_retry_keeps_the_order_of_an_id_and_a_bulk_cancellation_lets_none_begin(quark_cluster):
    ran, is_down = [], True

    @quark.task(retry=ONCE)
    async def endings_event(number: int) -> None:
        if is_down:
            raise ConnectionError("down")
        ran.append(number)
        if number >= 20:
            await quark.until("never")

    async with quark_cluster.silo("a", tasks=[endings_event]):
        jobs = Admin(quark_cluster.url, "quark").jobs(endings_event)
        last = [await endings_event.using(id=7).astart(number) for number in range(20)][-1]
        with pytest.raises(quark.JobFailed):
            await last.result(LIMIT)
        is_down = False
        await ask(jobs.retry)
        for number in range(20, 40):
            await endings_event.using(id=7).astart(number)
        await quark_cluster.settle()
        assert (await ask(jobs.cancel)).done == 20
        await quark_cluster.settle()
    assert sorted(set(ran), key=ran.index) == list(range(21))


async def test_a_client_stores_the_job_of_an_actor_while_no_silo_runs(tmp_path, cluster_name, monkeypatch):
    class Render(quark.Actor[None]):
        @quark.job
        async def run(self, size: int) -> int:
            return 2 * size

    url, membership = f"sqlite:{tmp_path}/quark.db", f"memory://{cluster_name}"
    monkeypatch.setenv("QUARK_STORAGE", url)
    async with quark.Client(membership=membership) as client:
        job = await quark.start(client.actor(Render, 1).run, 21)
        assert await job.status() == "queued"
        async with quark.Silo(membership=membership, storage=url, actors=[Render]):
            assert await job.result(LIMIT) == 42
