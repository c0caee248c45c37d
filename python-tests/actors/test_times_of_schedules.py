"""Each time of a schedule belongs to exactly one job, with busy workers, edits and deploys."""

import asyncio
from datetime import timedelta

import pytest

import quark
import quark.admin
from boxes import each_store  # noqa: F401
from command_for_tests import CLUSTER, gossip, run
from support import eventually

all_stores = pytest.mark.parametrize("each_store", ["memory", "sqlite", "postgres", "redis"], indirect=True)
runs = []


@pytest.fixture
async def cluster(quark_cluster):
    """A cluster whose clock shows 12:30 in UTC."""
    runs.clear()
    now = quark.now()
    await quark_cluster.advance(seconds=(now.replace(hour=12, minute=30, second=0) - now) % timedelta(days=1))
    return quark_cluster


def release(cron=None, **options):
    @quark.task(**options)
    async def bill(plan: str = "") -> None:
        reminder = quark.current_request().reminder
        assert quark.now() >= reminder.due
        runs.append((reminder.due.hour, reminder.missed, *filter(None, [plan])))

    return bill if cron is None else quark.cron(cron)(bill)


async def pass_hours(cluster, count):
    for _ in range(count):
        await cluster.advance(hours=1)
        await cluster.settle()


@all_stores
async def test_a_job_that_has_not_begun_takes_the_further_times_until_the_arguments_change(cluster, each_store):
    bill = release()
    async with cluster.silo("a", tasks=[bill], **each_store):
        ann = bill.using(id="ann", delay=timedelta(hours=4, minutes=10))
        for plan, hours in (("small", 3), ("big", 2)):
            await ann.prepare(plan).aschedule(cron="0 * * * *")
            await pass_hours(cluster, hours)
        await ann.aunschedule()
        assert runs == [(13, 2, "small")]
        await ann.prepare("big").aschedule(cron="0 0 * * *")
        await pass_hours(cluster, 3)
    assert runs == [(13, 2, "small"), (16, 1, "big")]


@pytest.mark.parametrize(
    ("edited", "expected"), [("0 13,20 * * *", [(13, 0)]), ("0 14,20 * * *", [(14, 0)]), ("0 20 * * *", [])]
)
async def test_an_edit_keeps_a_due_time_that_both_expressions_have(cluster, edited, expected):
    bill = release()
    await bill.using(id="ann").prepare().aschedule(cron="0 13,14 * * *")
    await cluster.advance(hours=2)
    await bill.using(id="ann").prepare().aschedule(cron=edited)
    async with cluster.silo("a", tasks=[bill]):
        await pass_hours(cluster, 1)
    assert runs == expected


@pytest.mark.parametrize("old", [f"old-{number}" for number in range(6)])  # The id decides which worker keeps the time.
async def test_a_cron_lives_as_long_as_one_worker_declares_it(cluster, old):
    async with cluster.silo(old, tasks=[release()]):
        async with cluster.silo("new", tasks=[release("0 * * * *")]):
            await pass_hours(cluster, 3)
        await pass_hours(cluster, 2)
        assert await asyncio.to_thread(quark.admin.Admin(cluster.url).schedules) == []
    assert runs == [(13, 0), (14, 0), (15, 0)]


@pytest.mark.parametrize("is_above", [True, False])
def test_a_cron_that_could_never_call_its_task_is_refused_where_it_is_written(is_above):
    def greet(user: str) -> None: ...

    nightly = quark.cron("0 3 * * *")
    with pytest.raises(TypeError, match=r"cannot call the task greet: .*'user'"):
        nightly(quark.task(greet)) if is_above else quark.task(nightly(greet))


def test_a_cron_takes_no_options_of_a_start():
    with pytest.raises(TypeError, match=r"would drop the options of bill\.using"):
        quark.cron("0 3 * * *")(release().using(id="ann"))


async def test_status_has_one_line_for_the_due_schedules_of_a_task_without_a_worker(tmp_path):
    storage, bill = f"sqlite:{tmp_path}/quark.db", release()
    other = quark.task(name="other")(lambda: None)
    async with quark.Silo(
        "a", membership="gossip://127.0.0.1:0", tasks=[other], storage=storage, cluster=CLUSTER
    ) as silo:
        for user in ("ann", "bob"):
            await bill.using(id=user).prepare().aschedule(every=1)

        async def status():
            return (await asyncio.to_thread(run, "status", "--membership", gossip(silo))).stdout

        async def is_reported():
            return "2 schedules of bill are due, but no worker has this task" in await status()

        async def is_gone():
            return "bill" not in await status()

        await eventually(is_reported)
        for user in ("ann", "bob"):
            await bill.using(id=user).aunschedule()
        await eventually(is_gone)
