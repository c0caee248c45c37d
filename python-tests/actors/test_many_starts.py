"""`quark.start_many` without a transaction, in each store."""

import asyncio
from datetime import timedelta

import pytest

import quark
from quark._sql.outbox import Batch
from quark.admin import Admin
from support import LIMIT

RUNS = []


@quark.task
async def many_double(number: int, padding: str = "") -> int:
    RUNS.append(number)
    return 2 * number


@quark.task
async def many_describe(label: str) -> tuple[str, int, dict[str, str]]:
    RUNS.append(label)
    return label, quark.current_job().priority, dict(quark.current_job().context)


TASKS = [many_double, many_describe]


@pytest.fixture(params=["memory", "sqlite", "redis", "postgres"])
def store(request, quark_cluster, tmp_path, cluster_name):
    RUNS.clear()
    local = {"memory": quark_cluster.url, "sqlite": f"sqlite:{tmp_path}/quark.db"}
    url = local.get(request.param) or request.getfixturevalue(f"{request.param}_url")
    return {"storage": url, "cluster": cluster_name}


async def count(store):
    """A list may show a job again whose status changes meanwhile."""
    jobs = Admin(store["storage"], store["cluster"]).jobs(everything=True)
    return await asyncio.to_thread(lambda: len({job.id for job in jobs}))


async def test_the_handles_come_in_order_and_each_start_has_its_options(quark_cluster, store):
    line, context = many_describe.using(id="line"), {"request": "é" * 200}
    starts = [
        *(many_double.prepare(number) for number in range(30)),
        many_describe.using(priority=-4, context=context, fairness_key="acme", queue="big").prepare("options"),
        line.prepare("first"),
        line.using(idempotency_key="k").prepare("second"),
        line.prepare("third"),
        line.using(idempotency_key="k").prepare("second"),
        *(many_describe.using(id=7, delay=60, if_exists="replace").prepare(label) for label in ("old", "new")),
        many_describe.using(delay=120).prepare("later"),
        many_describe.using(delay=quark.now() + timedelta(minutes=10)).prepare("last"),
    ]
    async with quark_cluster.silo("a", tasks=TASKS, **store):
        jobs = await quark.astart_many(starts)
        await quark_cluster.settle()
        assert sorted(run for run in RUNS if isinstance(run, int)) == list(range(30))
        labels = [run for run in RUNS if isinstance(run, str) and run != "options"]
        assert labels == ["first", "second", "third"]
        RUNS.clear()
        await quark_cluster.advance(minutes=15)
        await quark_cluster.settle()
        assert RUNS == ["new", "later", "last"]
        results = [await job.result(LIMIT) for job in jobs]
        assert results[:31] == [*range(0, 60, 2), ("options", -4, context)]
        assert [label for label, _, _ in results[31:]] == "first second third second new new later last".split()
        assert (await line.using(idempotency_key="k").astart("second")).id == jobs[32].id == jobs[34].id


async def test_a_bad_start_is_named_by_its_position_and_nothing_is_stored(quark_cluster, store):
    keyed = many_double.using(idempotency_key="k")
    good = [many_double.prepare(number) for number in range(5)]
    cases = [
        ((many_double.prepare(number) for number in (1, 2, "three")), r"starts\[2\]: .*number"),
        ((many_double.using(priority=number).prepare(1) for number in (1, 101)), r"starts\[1\]: priority=101"),
        ([*good, many_double], r"starts\[5\]: must be the result of task.prepare"),
        ([*good, many_double.using(id="a\n").prepare(1)], r"starts\[5\]: .*control characters"),
        ([*good, many_double.prepare(1, "x" * (5 << 20))], r"starts\[5\]: the arguments of many_double have"),
        ([*good, keyed.prepare(2)], r"starts\[5\]: idempotency_key=.*other arguments"),
        ([keyed.using(id=1).prepare(1), *good, keyed.using(id=1).prepare(2)], r"starts\[6\]: idempotency_key="),
        (good[0], "must be a list or another iterable"),
    ]
    async with quark_cluster.silo("a", tasks=TASKS, **store):
        await keyed.astart(1)
        for starts, says in cases:
            with pytest.raises((quark.QuarkError, TypeError), match=says):
                await quark.astart_many(starts)
        assert (await quark.astart_many([]), await count(store)) == ([], 1)
        with pytest.raises(RuntimeError, match="astart_many"):
            quark.start_many(good)


async def test_a_call_that_has_failed_adds_nothing_twice_when_it_is_repeated(quark_cluster, store, monkeypatch):
    def lose_the_answer(self, jobs):
        raise quark.StorageUnavailableError("no answer", delivered="unknown")

    one = many_double.prepare(1)
    starts = [one, one, many_double.using(id=7).prepare(2), many_double.using(delay=60).prepare(3)]
    async with quark_cluster.silo("a", tasks=TASKS, **store):
        with monkeypatch.context() as patch, pytest.raises(quark.StorageUnavailableError):
            patch.setattr(Batch, "stored_as", lose_the_answer)
            await quark.astart_many(starts)
        assert len({job.id for job in await quark.astart_many(starts)}) == await count(store) == 4
        await quark.astart_many(starts)
        assert await count(store) == 8, "after a success, the same starts are new jobs"


def test_more_starts_than_one_commit_takes_need_no_worker(tmp_path, monkeypatch):
    monkeypatch.setenv("QUARK_STORAGE", f"sqlite:{tmp_path}/jobs.db")
    jobs = quark.start_many(many_double.prepare(number, "x" * (3 << 20)) for number in range(5))
    assert [job.status() for job in jobs] == ["queued"] * 5


def test_a_task_keeps_its_target_but_gives_it_to_no_copy_and_keeps_no_context():
    @quark.task
    def many_targeted(number: int) -> None: ...

    plain = many_targeted._quark_target()
    assert many_targeted._quark_target() is plain
    changed = many_targeted.using(id=7, idempotency_key="k", priority=3)._quark_target()
    assert (changed.actor_id, changed.key, changed.terms.options) == ("7", "k", {"priority": 3})
    quark.configure(context=lambda: {"user": "Ann"})
    try:
        assert many_targeted._quark_target().terms.options == {"context": {"user": "Ann"}}
    finally:
        quark.configure(context=None)
    assert many_targeted._quark_target().terms.options == {}
