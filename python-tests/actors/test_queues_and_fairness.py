"""Which workers take a job, and in which order a worker serves the fairness keys."""

import asyncio
import collections
import contextlib
import logging

import pytest

import quark
from boxes import each_store  # noqa: F401
from support import LIMIT, gauge, until

pytestmark = pytest.mark.one_python
ran = []
gates = []


@quark.task
async def fair_work(label: str = "") -> None:
    ran.append(label)
    if gates:
        await gates[0].acquire()


@quark.task(queue="mail")
async def fair_mail(label: str = "") -> None:
    ran.append(label)


@quark.task
async def fair_parent(count: int) -> None:
    await asyncio.gather(*(quark.step(f"part {n}", fair_work, "child") for n in range(count)))


@quark.task(retry=quark.Retry(attempts=2))
async def fair_stays(label: str) -> None:
    await quark.until("go")
    ran.append(label)
    if ran.count(label) == 1:
        raise RuntimeError("not yet")


VENDOR = quark.Limit("vendor", rate=2, per=60)


@quark.task
async def fair_limited(label: str) -> None:
    await quark.step("ask", ran.append, label).limit(VENDOR)


@quark.task
async def fair_upload(serial: int) -> None:
    ran.append(str(serial))
    if serial == 1005:
        for key in ("0007", "admin"):
            await fair_upload.using(fairness_key=key).astart(0)
    if 1000 <= serial < 1080:
        await fair_upload.using(fairness_key=serial + 10).astart(serial + 10)


TASKS = [fair_work, fair_mail, fair_parent, fair_stays, fair_limited, fair_upload]


@pytest.fixture
def options(each_store):
    ran.clear()
    return {**each_store, "tasks": TASKS, "drain": 0}


@contextlib.contextmanager
def gated():
    """Holds each `fair_work` until the test lets one go."""
    gates.append(asyncio.Semaphore(0))
    try:
        yield gates[0]
    finally:
        gates.clear()


async def ended(*jobs):
    await asyncio.gather(*(job.result(LIMIT) for job in jobs))


async def test_a_worker_goes_round_the_keys_of_each_priority_across_its_queues(quark_cluster, options):
    async with quark_cluster.silo("a", queues=["none"], **options):
        starts = [*["a"] * 5, "", "", "c", "b", "b"]
        jobs = [await fair_work.using(fairness_key=key or None).astart(key or "-") for key in starts]
        jobs += [await fair_work.using(fairness_key=key, queue="big").astart(key) for key in "ac"]
        jobs += [await fair_work.using(fairness_key=key, priority=1).astart(key.upper()) for key in "bbc"]
        jobs += [await fair_work.using(fairness_key="d", priority=-1).astart("low")]
        await fair_work.using(fairness_key="asleep", delay=3600).astart("asleep")
        async with quark_cluster.silo("b", max_tasks=1, **options):
            await ended(*jobs)
    assert " ".join(ran) == "B C B a b c - a b c - a a a a low"


@pytest.mark.parametrize("server", [None, "redis_url", "postgres_url"])
async def test_more_keys_than_a_worker_reads_ahead_each_get_one_job_in_a_round(request, cluster_name, server):
    ran.clear()
    keys, url = [f"tenant {number}" for number in range(12)], f"memory://{cluster_name}"
    options = {"storage": request.getfixturevalue(server) if server else url, "cluster": cluster_name, "tasks": TASKS}
    async with quark.Silo("a", membership=url, queues=["none"], **options):
        await asyncio.gather(*(fair_work.using(fairness_key=key).astart(key) for key in keys * 3))
        async with quark.Silo("b", membership=url, max_tasks=2, **options):
            await until("all have run", lambda: len(ran) == 3 * len(keys))
    assert collections.Counter(ran) == dict.fromkeys(keys, 3)
    # A key whose job begins during a read may get a second one.
    assert set(ran[:20]) == set(keys)


async def test_a_round_comes_to_the_keys_below_and_above_a_stream_of_rising_ones(quark_cluster, options):
    async with quark_cluster.silo("a", queues=["none"], **options):
        await quark.astart_many(fair_upload.using(fairness_key=serial).prepare(serial) for serial in range(1000, 1010))
        async with quark_cluster.silo("b", max_tasks=1, **options):
            await until("both have run", lambda: ran.count("0") == 2)
    assert ran[:60].count("0") == 2


async def test_keys_take_turns_among_the_jobs_whose_delays_have_ended(quark_cluster, options):
    async with quark_cluster.silo("a", queues=["none"], **options):
        await quark.astart_many(fair_work.using(fairness_key="big", delay=60).prepare("big") for _ in range(60))
        small = await fair_work.using(fairness_key="small", delay=90).astart("small")
        await quark_cluster.advance(seconds=120)
        async with quark_cluster.silo("b", max_tasks=1, **options):
            await ended(small)
    assert ran.index("small") < 10


async def test_keys_take_turns_at_a_limit_and_the_jobs_of_one_keep_their_order(quark_cluster, options):
    async with quark_cluster.silo("a", max_tasks=1, **options):
        for label in ["a1", "a2", "a3", "a4", "a5", "a6", "b1", "b2", "-1"]:
            await fair_limited.using(fairness_key=label[0].strip("-") or None).astart(label)
            await quark_cluster.advance(seconds=1)
        assert ran == ["a1", "a2"]
        await quark_cluster.advance(minutes=5)
    assert ran[2:] == ["a3", "b1", "-1", "a4", "b2", "a5", "a6"]


async def test_a_key_gets_its_turn_behind_more_requests_than_a_limit_reads_at_once(quark_cluster):
    ran.clear()
    async with quark_cluster.silo("a", storage="memory://long-line", tasks=TASKS, max_tasks=50, drain=0):
        await quark.astart_many(fair_limited.using(fairness_key="big").prepare("big") for _ in range(520))
        await quark_cluster.advance(seconds=1)
        await quark.astart_many(fair_limited.using(fairness_key="small").prepare("small") for _ in range(3))
        await quark_cluster.advance(seconds=1)
        before = len(ran)
        await quark_cluster.advance(minutes=5)
        assert sorted(ran[before : before + 6]) == ["big"] * 3 + ["small"] * 3
        assert ran[before + 6 : before + 8] == ["big"] * 2


async def test_the_children_of_one_tenant_do_not_hold_up_another(quark_cluster, options):
    with gated() as gate:
        async with quark_cluster.silo("a", max_tasks=2, **options):
            await fair_parent.using(fairness_key="big").astart(12)
            await until("the slots are full", lambda: len(ran) == 2)
            await fair_work.astart("other")
            for count in (3, 4):
                gate.release()
                await until("the next task", lambda count=count: len(ran) == count)
            assert "other" in ran


async def test_a_worker_takes_the_jobs_of_its_queues_and_no_others(quark_cluster, options):
    async with quark_cluster.silo("a", queues=["big", "mail"], **options):
        left = [
            await fair_work.astart("own"),
            await fair_work.using(queue="default", fairness_key="a").astart("named"),
            await fair_work.using(fairness_key="a").astart("keyed"),
            await fair_mail.using(queue="slow", priority=9).astart("slow"),
        ]
        await ended(
            await fair_work.using(queue="big").astart("big"),
            await fair_work.using(queue="mail", id=7, fairness_key="a").astart("to mail"),
            await fair_mail.astart("mail"),
            await fair_mail.using(queue="mail").astart("mail again"),
        )
        assert sorted(ran) == ["big", "mail", "mail again", "to mail"]
        async with quark_cluster.silo("b", queues=["default"], **options):
            await ended(*left[:3])
            assert await left[3].status() == "queued"
        async with quark_cluster.silo("c", **options):
            await ended(left[3])
    assert len(ran) == 8


async def test_a_job_keeps_its_queue_through_a_wait_a_failure_and_the_order_of_its_id(quark_cluster, options):
    async with quark_cluster.silo("a", queues=["default"], **options):
        async with quark_cluster.silo("b", queues=["big"], **options):
            job = await fair_stays.using(queue="big", id=1).astart("first")
            await quark_cluster.advance(seconds=60)
            assert await job.status() == "waiting"
        behind = await fair_stays.using(id=1).astart("second")
        await job.signal("go")
        await behind.signal("go")
        await quark_cluster.advance(seconds=60)
        assert ran == []
        async with quark_cluster.silo("c", queues=["big"], **options):
            await quark_cluster.advance(seconds=60)
            await ended(job, behind)
    assert ran == ["first", "first", "second", "second"]


async def test_a_queue_without_a_worker_is_counted_and_named(cluster_name, tmp_path, caplog):
    caplog.set_level(logging.WARNING)
    options = {"membership": f"memory://{cluster_name}", "storage": f"sqlite:{tmp_path}/quark.db", "tasks": TASKS}
    with gated():
        async with quark.Silo("a", queues=["default", "typo"], max_tasks=1, drain=0, **options) as silo:
            for queue in (None, None, "default", "big", "big", "big"):
                await fair_work.using(queue=queue).astart()
            await fair_mail.astart()
            await until("they are counted", lambda: gauge(silo, "quark_tasks_ready") == 6, 2 * LIMIT)
            metrics = silo.metrics_text()
    for name, queue, count in [("fair_work", "default", 2), ("fair_work", "big", 3), ("fair_mail", "mail", 1)]:
        assert f'quark_tasks_ready{{quark_actor_type="{name}",quark_queue="{queue}"}} {count}' in metrics
    for name, count in [("fair_work", 3), ("fair_mail", 1)]:
        assert f'troubled{{quark_actor_type="{name}",quark_reason="noworker"}} {count}' in metrics
    [warning] = [record.getMessage() for record in caplog.records if "no task has" in record.getMessage()]
    assert 'the queue "typo"' in warning and "the tasks have default, mail" in warning


@pytest.mark.parametrize("queues, problem", [("mail", "must be a list"), ([7], "queue=7"), ([""], 'queue=""')])
async def test_bad_queues_are_refused(queues, problem):
    with pytest.raises((quark.InvalidArgumentError, TypeError), match=problem):
        async with quark.Silo(membership="memory://bad", storage="memory://bad", tasks=TASKS, queues=queues):
            pass
