"""An expiry is a due time that any worker serves, whatever the queue of its job."""

import asyncio
import json
from datetime import timedelta

import psycopg
import pytest
import redis

import quark
import quark.admin
from boxes import each_store  # noqa: F401
from support import LIMIT, ends_well, eventually

all_stores = pytest.mark.parametrize("each_store", ["memory", "sqlite", "postgres", "redis"], indirect=True)


@pytest.fixture
def runs():
    return []


@pytest.fixture
def sms(runs):
    @quark.task(queue="sms")
    async def sms(text: str) -> None:
        runs.append(text)

    return sms


@pytest.fixture
def checkout():
    @quark.task
    async def checkout() -> str:
        return await quark.until("paid")

    return checkout


async def listed(store, status):
    """A list decides nothing, unlike a handle."""
    admin = quark.admin.Admin(store["storage"], store.get("cluster"))
    return await asyncio.to_thread(lambda: {job.id for job in admin.jobs(status=status)})


@all_stores
async def test_a_parent_resumes_when_its_child_expires_although_no_worker_has_that(quark_cluster, each_store, sms):
    @quark.task
    async def send_code() -> float:
        began = await quark.step("began", lambda: quark.now().timestamp())
        with pytest.raises(quark.StepFailed, match="has expired"):
            await quark.step("sms", sms.using(expires=600), "1234")
        return quark.now().timestamp() - began

    async with quark_cluster.silo("a", tasks=[send_code], **each_store):
        job = await send_code.astart()
        await quark_cluster.advance(days=1)
        # It has not waited for the end of the day.
        assert 599 < await job.result(LIMIT) < 3600


async def test_a_worker_finds_an_expiry_by_the_real_clock(tmp_path, cluster_name, sms, checkout):
    options = {"membership": f"memory://{cluster_name}", "storage": f"sqlite:{tmp_path}/jobs.db"}
    async with quark.Silo("a", tasks=[checkout], **options):
        job = await sms.using(expires=0.3).astart("late")
        # A new view makes the scanner look.
        async with quark.Silo("b", tasks=[checkout], **options):
            await eventually(lambda: listed(options, "cancelled"))
        assert await listed(options, "cancelled") == {job.id}


@all_stores
async def test_each_job_expires_at_the_time_of_its_last_start(quark_cluster, each_store, sms, checkout):
    async def replaced(id, old, new):
        await sms.using(id=id, expires=old).astart("old")
        return await sms.using(id=id, expires=new, if_exists="replace").astart("new")

    async with quark_cluster.silo("a", tasks=[checkout], **each_store):
        soon = [
            await sms.using(expires=600).astart("plain"),
            await sms.using(expires=quark.now() + timedelta(minutes=10)).astart("at a time"),
            await sms.using(expires=600, delay=60, fairness_key="HP", context={"H": "P"}).astart("routed"),
            await replaced("shortened", 7200, 600),
            await replaced("given", None, 600),
        ]
        later = await replaced("prolonged", 600, 7200)
        never = [await replaced("cleared", 600, None), await sms.using(context={"H": "P"}).astart("none")]
        begun = await checkout.using(expires=600).astart()
        await eventually(begun.steps)
        await quark_cluster.advance(hours=1)
        assert await listed(each_store, "cancelled") == {job.id for job in soon}
        await quark_cluster.advance(hours=2)
        assert await listed(each_store, "cancelled") == {job.id for job in (*soon, later)}
        assert await listed(each_store, "queued") == {job.id for job in never}
        assert await listed(each_store, "waiting") == {begun.id} and await listed(each_store, "problem") == set()


async def test_an_expired_job_holds_up_no_later_one(quark_cluster, each_store, sms, runs):
    async with quark_cluster.silo("a", tasks=[sms], queues=["sms"], **each_store):
        await sms.using(id=8, queue="retired", expires=600).astart("expired")
        await sms.using(id=8).astart("live")
        await quark_cluster.advance(hours=1)
        await quark_cluster.settle()
        assert runs == ["live"]


def test_an_expired_job_takes_no_signal_while_no_worker_runs(quark_cluster, checkout):
    expired = [checkout.using(id=id, expires=600).start() for id in (6, 7, 8)]
    live = checkout.using(id=7).start()
    quark_cluster.advance(hours=1)
    assert not checkout.using(id=6).signal("paid", "in vain")
    assert checkout.using(id=7).signal("paid", "by card")
    with pytest.raises(quark.InvalidArgumentError, match="ended|cancelled"):
        expired[2].signal("paid", "in vain")
    with quark_cluster.worker(tasks=[checkout]):
        assert live.result(LIMIT) == "by card"


@pytest.mark.parametrize("each_store", ["postgres"], indirect=True)
async def test_the_functions_of_sql_start_and_signal_with_expiries(quark_cluster, each_store, checkout, sms):
    def ask(call):
        return connection.execute(f"SELECT quark.{call}, cluster => %s)", [each_store["cluster"]]).fetchone()[0]

    async with quark_cluster.silo("a", tasks=[sms], **each_store):
        with psycopg.connect(each_store["storage"], autocommit=True) as connection:
            with connection.transaction():
                expired = ask(
                    """start_task_with('checkout', options => '{"expires": "2020-01-01T00:00:00Z"}', id => '7'"""
                )
                assert not ask("signal_task('checkout', '7', 'paid'")
            soon = ask("""start_task_with('checkout', options => '{"expires": 600}'""")
            ask("""start_task_with('checkout', options => '{"expires": 7200}', id => '8'""")
            assert ask("signal_task('checkout', '8', 'paid'")
        await quark_cluster.advance(hours=1)
        assert await listed(each_store, "cancelled") == {expired, soon}


@pytest.mark.parametrize("each_store", ["sqlite", "redis"], indirect=True)
async def test_an_outdated_index_ends_no_job_early(quark_cluster, each_store, sms, checkout):
    async with quark_cluster.silo("a", tasks=[checkout], **each_store):
        later, never = await sms.using(expires=7200).astart("later"), await sms.astart("never")
        if (url := each_store["storage"]).startswith("sqlite:"):
            # In a process of its own, because two libraries of SQLite in one would drop each other's locks.
            connection = f"import sqlite3; sqlite3.connect({url[7:]!r}, isolation_level=None)"
            await asyncio.to_thread(ends_well, f"{connection}.execute('UPDATE job SET expires_ms = 1')")
        else:
            with redis.Redis.from_url(url, decode_responses=True) as client:
                for key in client.scan_iter(f"{each_store['cluster']}:*:job-rows", count=10_000):
                    for job in (field[2:] for field in client.hkeys(key) if field.startswith("h:")):
                        index = key.removesuffix("rows") + "index"
                        client.zremrangebylex(index, "[x:", "(x;")
                        client.hset(key, f"x:{job}", 1)
                        client.zadd(index, {f"x:{1:019}:{job}": 0})
        await quark_cluster.advance(hours=1)
        assert await listed(each_store, "queued") == {later.id, never.id}
        await quark_cluster.advance(hours=2)
        assert await listed(each_store, "cancelled") == {later.id}


@all_stores
@pytest.mark.parametrize("form", ["duration", "time", "passed time"])
@pytest.mark.parametrize("id", [None, 1])
async def test_a_duration_counts_from_when_the_job_is_due(quark_cluster, each_store, sms, checkout, form, id):
    async with quark_cluster.silo("a", tasks=[checkout], **each_store):
        hours = -1 if form == "passed time" else 1
        delay = 3600 if form == "duration" else quark.now() + timedelta(hours=hours)
        job = await sms.using(id=id, delay=delay, expires=600).astart("at most ten minutes late")
        await quark_cluster.advance(hours=max(hours, 0), minutes=5)
        assert await listed(each_store, "queued") == {job.id}
        await quark_cluster.advance(minutes=10)
        assert await listed(each_store, "cancelled") == {job.id} and not await listed(each_store, "problem")


def test_a_time_that_precedes_the_end_of_the_delay_is_refused(quark_cluster, sms):
    soon = quark.now() + timedelta(minutes=10)
    for delay in (3600, soon + timedelta(hours=1)):
        with pytest.raises(quark.InvalidArgumentError, match="must be later than the end of the delay"):
            sms.using(delay=delay, expires=soon).start("never")
    assert sms.using(delay=60, expires=soon).start("in time").status() == "queued"


def test_a_child_is_refused_for_that_only_when_it_is_started(quark_cluster, sms, runs):
    deadline = quark.now() + timedelta(minutes=10)

    @quark.task
    async def campaign() -> None:
        await quark.step("early", sms.using(delay=60, expires=deadline), "early")
        await quark.sleep("pause", 3600)
        await quark.step("late", sms.using(delay=60, expires=deadline), "late")

    with quark_cluster.worker(tasks=[sms, campaign]):
        job = campaign.start()
        for seconds in (120, 3600):
            quark_cluster.settle()
            quark_cluster.advance(seconds=seconds)
        with pytest.raises(quark.JobFailed, match="late.*must be later than the end of the delay"):
            job.result()
    assert runs == ["early"]


def test_the_function_of_sql_has_the_same_rules(postgres_url, cluster_name):
    with psycopg.connect(postgres_url, autocommit=True) as connection:
        connection.execute(quark._quark.postgres_schema())

        def minutes_to_expiry(delay, expires):
            start = "SELECT quark.start_task_with('remind', '[]', %s, cluster => %s)"
            [id] = connection.execute(
                start, [json.dumps({"delay": delay, "expires": expires}), cluster_name]
            ).fetchone()
            left = "SELECT round((expires - quark.now_ms()) / 60000.0) FROM quark.job WHERE job = decode(%s, 'hex')"
            return connection.execute(left, [id[-32:]]).fetchone()[0]

        later, earlier = ((quark.now() + timedelta(hours=hours)).isoformat() for hours in (1, -1))
        assert [minutes_to_expiry(delay, 600) for delay in (3600, later, earlier, None)] == [70, 70, 10, 10]
        with pytest.raises(psycopg.errors.InvalidParameterValue, match="must be later than the end of the delay"):
            minutes_to_expiry(7200, later)
