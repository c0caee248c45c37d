"""The schedules that a program gives a task and an id at run time."""

import asyncio
import contextlib
import re
from datetime import datetime, timedelta, timezone
from zoneinfo import ZoneInfo

import pytest

import quark
from boxes import each_store  # noqa: F401
from command_for_tests import CLUSTER, printed, run
from quark.admin import Admin
from quark.testing import Cluster

RUNS = []
NEW_YEAR = datetime(2100, 1, 1, tzinfo=timezone.utc)


@quark.task(retry=quark.Retry(attempts=1))
async def scheduled_digest(user: str, takes: int = 0, fails: bool = False) -> None:
    reminder = quark.current_request().reminder
    await quark.step("note", note, user, reminder.due.hour, reminder.missed, quark.current_job().priority)
    if takes:
        await quark.sleep("work", timedelta(minutes=takes))
    if fails:
        raise ValueError("the mail server is down")


async def note(*run: object) -> None:
    RUNS.append(run)


ann = scheduled_digest.using(id="ann")


@pytest.fixture
async def cluster(quark_cluster):
    """A cluster whose clock shows 12:30 in UTC."""
    RUNS.clear()
    now = quark.now()
    await quark_cluster.advance(seconds=(now.replace(hour=12, minute=30, second=0) - now) % timedelta(days=1))
    return quark_cluster


async def pass_hours(cluster, count):
    for _ in range(count):
        await cluster.advance(hours=1)
        with contextlib.suppress(quark.HandlerFailedError):  # It reports the jobs that fail here on purpose.
            await cluster.settle()


def stored(url, cluster="quark"):
    """Returns the records and the reminders of a store."""
    store = quark._quark.Store(url, cluster)
    return store.list(scheduled_digest.name, None), store.reminders(None, None)


async def test_each_id_runs_at_its_times_with_its_arguments_and_options_and_needs_no_worker_for_that(cluster):
    await ann.using(priority=7).prepare("Ann").aschedule(cron="0 23 * * *", zone=ZoneInfo("Asia/Tokyo"))
    await scheduled_digest.using(id="bob").prepare(user="Bob").aschedule(every=timedelta(minutes=110))
    async with cluster.silo("a", tasks=[scheduled_digest]), cluster.silo("b", tasks=[scheduled_digest]):
        await pass_hours(cluster, 4)
    assert RUNS == [("Ann", 14, 0, 7), ("Bob", 14, 0, 0), ("Bob", 16, 0, 0)]


async def test_each_job_has_the_context_delay_expiry_and_queue_of_the_schedule(cluster):
    @quark.task
    async def report() -> None:
        RUNS.append((quark.now().hour, dict(quark.current_job().context)))

    options = {"context": {"tenant": "acme"}, "delay": 3_660, "expires": 3_700, "fairness_key": "acme", "queue": "big"}
    await report.using(id=1, **options).prepare().aschedule(cron="0 13,15 * * *")
    async with cluster.silo("a", tasks=[report]):
        await pass_hours(cluster, 4)
    assert RUNS == [(14, {"tenant": "acme"}), (16, {"tenant": "acme"})]


async def test_an_expired_job_in_a_queue_without_a_worker_does_not_hold_up_its_schedule(cluster):
    await ann.using(queue="typo", expires=60).prepare("lost").aschedule(cron="0 * * * *")
    async with cluster.silo("a", tasks=[scheduled_digest], queues=["default"]):
        await cluster.advance(hours=1)
        await ann.prepare("corrected").aschedule(cron="0 * * * *")
        await cluster.advance(hours=2)
    assert RUNS == [("corrected", 14, 0, 0), ("corrected", 15, 0, 0)]


async def test_a_schedule_resumes_when_its_job_in_a_queue_without_a_worker_is_cancelled(cluster):
    await ann.using(queue="typo").prepare("lost").aschedule(cron="0 * * * *")
    async with cluster.silo("a", tasks=[scheduled_digest], queues=["default"]) as silo:
        await cluster.advance(hours=1)
        await ann.prepare("corrected").aschedule(cron="0 * * * *")
        await cluster.advance(hours=1)
        assert RUNS == []
        queued = [job async for job in silo.jobs(scheduled_digest.name, status="queued")]
        stuck = min(queued, key=lambda job: job.sent)
        await scheduled_digest.ajob(stuck.id).cancel()
        await cluster.advance(hours=1)
    assert [run[:2] for run in RUNS] == [("corrected", 14), ("corrected", 15)]


async def test_a_schedule_is_replaced_and_removed_in_each_store(cluster, each_store):
    place = each_store["storage"], each_store["cluster"]
    async with cluster.silo("a", tasks=[scheduled_digest], **each_store):
        await ann.prepare("first").aschedule(every=6_000)
        before = stored(*place)
        await pass_hours(cluster, 1)
        await ann.prepare("first").aschedule(every=6_000)
        assert stored(*place) == before, "the same schedule writes nothing"
        await ann.prepare("second").aschedule(every=6_000)
        await pass_hours(cluster, 1)
        assert RUNS == [("second", 14, 0, 0)], "other arguments keep the time"
        await ann.prepare("third").aschedule(cron="0 15 * * *")
        await pass_hours(cluster, 2)
        await ann.prepare("never").aschedule(cron="0 * * * *")
        for _ in range(2):
            await ann.aunschedule()
        await pass_hours(cluster, 2)
        assert (RUNS[1:], stored(*place)) == ([("third", 15, 0, 0)], ([], []))


async def test_the_times_that_pass_while_the_last_job_runs_come_as_one_job(cluster):
    async with cluster.silo("a", tasks=[scheduled_digest]):
        await ann.prepare("slow", takes=170, fails=True).aschedule(cron="0 * * * *")
        await pass_hours(cluster, 1)
        await ann.prepare("mended").aschedule(cron="0 * * * *")
        await pass_hours(cluster, 3)
    assert RUNS == [("slow", 13, 0, 0), ("mended", 14, 1, 0), ("mended", 16, 0, 0)]


async def test_times_that_were_missed_without_a_worker_come_as_one_job(cluster):
    await ann.prepare("Ann").aschedule(cron="0 * * * *")
    await cluster.advance(hours=3)
    async with cluster.silo("a", tasks=[scheduled_digest]):
        await pass_hours(cluster, 1)
    assert RUNS == [("Ann", 13, 2, 0), ("Ann", 16, 0, 0)]


@pytest.mark.parametrize(("hours", "is_timely"), [(44, True), (47, False)])
async def test_the_clock_tells_whether_the_run_after_an_outage_is_timely(cluster, hours, is_timely):
    """As the guide advises. The outage ends at 8:30 or at 11:30, and `due` is on the day before."""

    @quark.task
    async def good_morning(every: float) -> None:
        now, reminder = quark.now(), quark.current_request().reminder
        last = reminder.due + reminder.missed * timedelta(hours=every)
        assert now - reminder.due > timedelta(days=1)
        RUNS.append(now - last < timedelta(hours=1) if every else now.astimezone(timezone.utc).hour == 8)

    await good_morning.using(id="cron").prepare(0).aschedule(cron="0 8 * * *")
    await good_morning.using(id="every").prepare(14.5).aschedule(every=timedelta(hours=14.5))
    await cluster.advance(hours=hours)
    async with cluster.silo("a", tasks=[good_morning]):
        await cluster.advance(minutes=1)
        await cluster.settle()
    assert RUNS == [is_timely, is_timely]


async def test_a_task_ends_its_own_schedule_and_leaves_that_of_its_decorator(cluster):
    @quark.cron("0 15 * * *")
    @quark.task
    async def poll(is_scheduled: bool = False) -> None:
        RUNS.append(is_scheduled)
        await poll.using(id="cron").aunschedule()

    async with cluster.silo("a", tasks=[poll]):
        await cluster.settle()
        await poll.using(id="cron").prepare(True).aschedule(cron="0 * * * *")
        await pass_hours(cluster, 4)
    assert RUNS == [True, False]


async def test_a_schedule_that_is_removed_while_it_comes_due_stays_removed(cluster):
    tasks = [scheduled_digest.using(id=number) for number in range(40)]
    async with cluster.silo("a", tasks=[scheduled_digest]):
        for task in tasks:
            await task.prepare("any").aschedule(cron="0 * * * *")
        await asyncio.gather(cluster.advance(hours=1), *(task.aunschedule() for task in tasks))
        await pass_hours(cluster, 1)
        assert stored(cluster.url) == ([], [])


@pytest.mark.parametrize(
    ("options", "times", "says"),
    [
        ({}, {"cron": "every monday"}, 'cron="every monday": must be minute, hour'),
        ({}, {"cron": "0 8 * * *", "zone": "Berlin"}, 'zone="Berlin": must be the name of a time zone'),
        ({}, {"every": 0.5}, "every=500ms: must be at least 1 s"),
        ({}, {"every": "1h"}, "every='1h'"),
        ({}, {"every": 60, "zone": "UTC"}, "zone= only with cron="),
        ({}, {"every": 60, "cron": "0 8 * * *"}, "either cron= or every="),
        ({}, {}, "either cron= or every="),
        ({"id": None}, {"every": 60}, "a schedule needs an id"),
        ({"id": "a\n"}, {"every": 60}, "control characters"),
        ({"delay": NEW_YEAR}, {"every": 60}, "must be a duration in a schedule"),
        ({"expires": NEW_YEAR}, {"every": 60}, "must be a duration in a schedule"),
        ({"idempotency_key": "k"}, {"every": 60}, "idempotency_key='k': a schedule cannot have one"),
    ],
)
def test_a_schedule_that_cannot_work_raises_in_the_caller_and_stores_nothing(options, times, says):
    with Cluster() as cluster:
        with pytest.raises((quark.InvalidArgumentError, TypeError), match=re.escape(says)):
            scheduled_digest.using(**{"id": 7, **options}).prepare("Ann").schedule(**times)
        assert stored(cluster.url) == ([], [])


async def test_mistakes_in_the_way_of_calling_are_named(cluster):
    class Form(quark.Actor[None]):
        async def submit(self) -> None:
            await ann.aunschedule()

    with pytest.raises(quark.InvalidArgumentError, match="user is missing"):
        ann.prepare()
    with pytest.raises(quark.InvalidArgumentError, match="needs the id"):
        await scheduled_digest.aunschedule()
    with pytest.raises(RuntimeError, match="aschedule"):
        ann.prepare("Ann").schedule(every=60)
    with pytest.raises(RuntimeError, match="aunschedule"):
        ann.unschedule()
    async with cluster.silo("a", actors=[Form]) as silo:
        with pytest.raises(quark.HandlerFailedError, match=r"within a turn, use self\.remind"):
            await silo.actor(Form, "1").submit()


def test_the_commands_list_export_run_and_forget_a_schedule(tmp_path, monkeypatch):
    RUNS.clear()
    first, second = (f"sqlite:{tmp_path}/{name}.db" for name in ("first", "second"))
    monkeypatch.setenv("QUARK_STORAGE", first)
    monkeypatch.setenv("QUARK_CLUSTER", CLUSTER)
    ann.using(priority=3).prepare("Ann").schedule(cron="0 8 29 2 *", zone="Europe/Berlin")
    assert re.search(
        r"scheduled_digest +ann +run +0 8 29 2 \* in Europe/Berlin", printed("schedules", "--storage", first)
    )

    imported = run("state", "import", "--storage", second, input=printed("state", "export", "--storage", first))
    assert imported.returncode == 0, imported.stderr
    assert stored(second, CLUSTER)[1] == stored(first, CLUSTER)[1]
    printed("schedules", "run", scheduled_digest.name, "--id", "ann", "--storage", second)

    async def work():
        options = {"storage": second, "cluster": CLUSTER, "tasks": [scheduled_digest]}
        async with Cluster() as cluster, cluster.silo("a", **options):
            await cluster.settle()

    asyncio.run(work())
    assert [(user, priority) for user, _, _, priority in RUNS] == [("Ann", 3)]
    printed("forget", f"{scheduled_digest.name}/ann", "--yes", "--storage", first)
    assert Admin().schedules() == []
