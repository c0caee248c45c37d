"""The options `expires`, `context` and `attempt_timeout` of a start, times in place of durations, and bad options."""

import asyncio
import contextlib
import contextvars
import logging
import time
from datetime import datetime, timedelta, timezone

import pytest

import quark
import quark.admin
from boxes import each_store  # noqa: F401
from support import LIMIT, eventually, until

ONCE = quark.Retry(attempts=1)
PAST = datetime(2020, 1, 1, tzinfo=timezone.utc)


@pytest.fixture
def runs():
    return []


@pytest.fixture
def note(runs):
    @quark.task(retry=ONCE)
    async def note(what: str) -> dict[str, str]:
        runs.append(what)
        if what == "waits":
            await quark.until("go")
        if what == "fails" and len(runs) == 1:
            raise ValueError(what)
        return quark.current_job().context

    return note


async def has_expired(job):
    with pytest.raises(quark.JobCancelled, match="has expired, because it had not begun by 20"):
        await job.result(LIMIT)
    return True


async def test_a_worker_ends_a_task_that_has_expired_and_that_is_no_problem(quark_cluster, each_store, note, runs):
    async with quark_cluster.silo("a", tasks=[note], **each_store) as silo:
        late = await note.using(id=1, expires=PAST).astart("late")
        await (await note.using(id=1, expires=3600).astart("in time")).result(LIMIT)
        # A list decides nothing, unlike a handle.
        [listed] = [job async for job in silo.jobs(note, status="cancelled")]
        assert (listed.id, listed.began, runs) == (late.id, None, ["in time"])
        assert await has_expired(late)
        admin = quark.admin.Admin(each_store["storage"], each_store["cluster"])
        assert await asyncio.to_thread(lambda: list(admin.jobs(status="problem"))) == []


def test_a_handle_ends_a_task_that_has_expired_while_no_worker_runs(quark_cluster, note):
    late, early = note.using(expires=60).start("late"), note.using(id=7, expires=timedelta(hours=2)).start("early")
    quark_cluster.advance(hours=1)
    assert (late.status(), early.status()) == ("cancelled", "queued")
    assert "has expired" in late.info().error


async def test_a_task_that_has_begun_does_not_expire(quark_cluster, note):
    async with quark_cluster.silo("a", tasks=[note]):
        job = await note.using(expires=60).astart("waits")
        await quark_cluster.settle()
        await quark_cluster.advance(hours=1)
        await job.signal("go")
        assert await job.result(LIMIT) == {}


async def test_no_start_is_skipped_for_a_task_that_has_expired(quark_cluster, each_store, note, runs):
    async with quark_cluster.silo("a", tasks=[note], **each_store):
        first = await note.using(id=1).astart("waits")
        await eventually(lambda: first.steps())
        for way in ("skip", "replace"):
            late = await note.using(id=way, queue="nobody", expires=PAST).astart("late")
            new = await note.using(id=way, if_exists=way).astart(way)
            assert new.id != late.id and await new.result(LIMIT) == {}
            assert await has_expired(late)
        assert runs == ["waits", "skip", "replace"]


async def test_a_replacement_brings_its_own_expiry_and_context(quark_cluster, note, runs):
    debounced = note.using(delay=60, if_exists="replace")
    async with quark_cluster.silo("a", tasks=[note]):
        kept = await debounced.using(id=1, expires=61, context={"old": "1"}).astart("old")
        lost = await debounced.using(id=2).astart("old")
        await quark_cluster.advance(seconds=30)
        await debounced.using(id=1, context={"new": "2"}).astart("new")
        await debounced.using(id=2, delay=0, expires=PAST).astart("late")
        await quark_cluster.advance(seconds=70)
        assert await kept.result(LIMIT) == {"new": "2"}
        assert await has_expired(lost) and runs == ["new"]


@pytest.mark.parametrize(("what", "expires"), [("fails", 60), ("late", PAST)])
async def test_a_retry_by_hand_clears_the_expiry_and_keeps_the_context(quark_cluster, note, what, expires):
    async with quark_cluster.silo("a", tasks=[note]):
        job = await note.using(expires=expires, context={"request": "7"}).astart(what)
        with pytest.raises((quark.JobFailed, quark.JobCancelled)):
            await job.result(LIMIT)
        await quark_cluster.advance(hours=1)
        admin = quark.admin.Admin(quark_cluster.url)
        assert await asyncio.to_thread(
            lambda: admin.jobs(note, status="problem" if what == "fails" else "cancelled").retry()
        )
        assert await job.result(LIMIT) == {"request": "7"}


async def test_a_compensation_cannot_expire(quark_cluster, note, runs):
    @quark.task(retry=ONCE)
    async def book() -> None:
        await quark.step("charge", runs.append, "charged").undo(note.using(expires=60), "refund")

    async with quark_cluster.silo("a", tasks=[book, note]):
        with pytest.raises(quark.JobFailed, match="expires=60: a compensation must run"):
            await (await book.astart()).result(LIMIT)
    assert runs == []


async def test_children_compensations_and_on_failure_inherit_the_context(quark_cluster, each_store):
    seen = {}

    def look(who):
        seen[who] = quark.current_job().context

    @quark.task
    def report(job: str, error: str) -> None:
        look("on_failure")

    @quark.task
    def helper(who: str) -> None:
        look(who)

    class Desk(quark.Actor[None]):
        async def release(self) -> None:
            seen["message"] = {}

    @quark.task(retry=ONCE, on_failure=report)
    async def book() -> None:
        await quark.step("child", helper.using(context={"own": "x", "locale": "fr"}), "child")
        await quark.step("step", look, "step").undo(helper, "compensation")
        await quark.step("desk", int).undo(silo.actor(Desk, "1").release)
        raise ValueError("full")

    @contextlib.contextmanager
    def around(run):
        if run.kind == "job" and run.actor_type == "book":
            look("around")
        yield

    given = {"request": "7", "locale": "de"}
    silo = quark_cluster.silo("a", actors=[Desk], tasks=[book, helper, report], around=around, **each_store)
    async with silo:
        await book.using(context={"request": "7"}).using(context={"locale": "de"}).astart()
        await until("all have run", lambda: len(seen) == 6)
    assert (seen.pop("child"), seen.pop("message")) == ({**given, "own": "x", "locale": "fr"}, {})
    assert seen == dict.fromkeys(("around", "step", "compensation", "on_failure"), given)


def test_the_function_of_configure_adds_to_each_start_and_log_records_get_the_context(quark_cluster, caplog):
    request = contextvars.ContextVar("request", default=None)

    @quark.task
    def greet() -> None:
        logging.getLogger("app").warning("hello")

    caplog.handler.addFilter(quark.ContextFilter())
    quark.configure(context=lambda: {"request": request.get(), "locale": "de"})
    try:
        with quark_cluster.worker(tasks=[greet]):
            greet.start().result(LIMIT)
            request.set("7")
            greet.using(context={"locale": "fr"}).start().result(LIMIT)
    finally:
        quark.configure(context=None)
    greet.using(context={"called": "directly"})()
    logging.getLogger("app").warning("outside")
    contexts = [record.quark_context for record in caplog.records if record.name == "app"]
    assert contexts == [{"locale": "de"}, {"request": "7", "locale": "fr"}, {"called": "directly"}, {}]


@pytest.fixture
def tenant():
    """The function of the settings reads it. Like a framework's current language, it always has a value."""
    tenant = contextvars.ContextVar("tenant", default="default")

    def context():
        if tenant.get() is None:
            raise LookupError("no request")
        return {"tenant": tenant.get()}

    quark.configure(context=context)
    yield tenant
    quark.configure(context=None)


@pytest.mark.parametrize("kind", ["def", "async def"])
@pytest.mark.parametrize("in_worker", ["default", None])
def test_the_default_of_a_worker_replaces_no_inherited_context(quark_cluster, tenant, kind, in_worker, caplog):
    seen = {}

    @quark.task
    def look(who: str) -> None:
        seen[who] = quark.current_job().context

    def steps(is_successor):
        if is_successor:
            return look("successor")
        if in_worker is None:
            tenant.set(None)
        return quark.step("child", look, "child").undo(look, "compensation")

    def blocking(is_successor: bool) -> None:
        if (step := steps(is_successor)) is not None:
            step.blocking()
            order.using(id=1, if_exists="replace").start(True)
            raise ValueError("declined")

    async def awaited(is_successor: bool) -> None:
        if (step := steps(is_successor)) is not None:
            await step
            await order.using(id=1, if_exists="replace").astart(True)
            raise ValueError("declined")

    order = quark.task(name=f"order of {kind} {in_worker}", retry=ONCE)(blocking if kind == "def" else awaited)
    with quark_cluster.worker(tasks=[order, look]):
        tenant.set("ann")
        order.using(id=1).start(False)
        with pytest.raises(quark.HandlerFailedError, match="declined"):
            quark_cluster.settle()
    assert seen == dict.fromkeys(("child", "compensation", "successor"), {"tenant": "ann"})
    assert (f"has raised LookupError in a job, so {order.name} gets" in caplog.text) == (in_worker is None)


def test_a_parent_that_sets_a_tenant_before_each_child_gives_each_its_own(quark_cluster, tenant):
    @quark.task
    def whose() -> str:
        return quark.current_job().context["tenant"]

    @quark.task
    def fan_out() -> list[str]:
        found = [quark.step("plain", lambda: whose.start().id).blocking()]
        for name in ("bob", "cat"):
            tenant.set(name)
            found.append(quark.step(name, whose).blocking())
        return found

    with quark_cluster.worker(tasks=[fan_out, whose]):
        tenant.set("ann")
        plain, *children = fan_out.start().result(LIMIT)
        # A plain start inherits nothing.
        assert (whose.job(plain).result(LIMIT), children) == ("default", ["bob", "cat"])


async def test_a_delay_and_a_later_attempt_take_a_time(quark_cluster, runs):
    @quark.task
    def remind(again: datetime) -> None:
        runs.append(quark.now())
        if len(runs) == 1:
            raise quark.RetryLater(again)

    async with quark_cluster.silo("a", tasks=[remind]):
        # The clock of the test is then a day ahead of the machine's.
        await quark_cluster.advance(days=1)
        first = quark.now() + timedelta(hours=1)
        await remind.using(delay=first).astart(first + timedelta(hours=1))
        for minutes, count in ((59, 0), (2, 1), (58, 1), (2, 2)):
            await quark_cluster.advance(minutes=minutes)
            await quark_cluster.settle()
            assert len(runs) == count


async def test_a_start_gives_its_job_a_longer_limit_than_its_task_has(quark_cluster, each_store):
    @quark.task(retry=ONCE, attempt_timeout=0.05)
    async def slow_export() -> None:
        await asyncio.sleep(0.3)

    async with quark_cluster.silo("a", tasks=[slow_export], **each_store):
        await (await slow_export.using(attempt_timeout=timedelta(hours=1)).astart()).result(LIMIT)
        with pytest.raises(quark.JobFailed, match="attempt_timeout=0.05"):
            await (await slow_export.astart()).result(LIMIT)


@pytest.mark.parametrize(("never", "attempts"), [((), 2), (TimeoutError, 1), (lambda error: error.status < 500, 2)])
async def test_the_policy_of_a_task_without_a_limit_decides_about_that_of_a_start(
    quark_cluster, runs, caplog, never, attempts
):
    @quark.task(retry=quark.Retry(attempts=2, pauses=(0.01, 0.01), never=never))
    async def endless_export() -> None:
        runs.append("export")
        await asyncio.Event().wait()

    async with quark_cluster.silo("a", tasks=[endless_export]):
        assert "retry_policy failed" not in caplog.text
        with pytest.raises(quark.JobFailed, match="attempt_timeout=0.05"):
            await (await endless_export.using(attempt_timeout=0.05).astart()).result(LIMIT)
    assert len(runs) == attempts


@pytest.mark.parametrize(
    ("options", "kind", "message"),
    [
        ({"eta": 5}, TypeError, "eta"),
        ({"delay": datetime(2030, 1, 1)}, quark.InvalidArgumentError, r"delay=datetime.*needs a time zone"),
        ({"expires": datetime(2030, 1, 1)}, quark.InvalidArgumentError, r"expires=datetime.*needs a time zone"),
        ({"delay": time.time() + 60}, quark.InvalidArgumentError, r"delay=\d+.*looks like a Unix time"),
        ({"expires": int(time.time() * 1000)}, quark.InvalidArgumentError, r"expires=\d+.*looks like a Unix time"),
        ({"expires": -1}, quark.InvalidArgumentError, "expires=0: must be above 0"),
        ({"expires": "soon"}, TypeError, "expires='soon'"),
        ({"expires": PAST, "delay": PAST}, quark.InvalidArgumentError, "expires=2020.*must be later than the end"),
        ({"attempt_timeout": 0}, quark.InvalidArgumentError, "attempt_timeout=0"),
        ({"attempt_timeout": PAST}, TypeError, "attempt_timeout=datetime"),
        ({"queue": ""}, quark.InvalidArgumentError, 'queue="": must not be empty'),
        ({"queue": "ä" * 128}, quark.InvalidArgumentError, "queue=.*is 256 bytes long, the limit is 255"),
        ({"queue": 7}, TypeError, "queue=7: must be str"),
        ({"fairness_key": 1.5}, TypeError, "fairness_key=1.5: must be str, int or UUID"),
        ({"fairness_key": "x" * 256}, quark.InvalidArgumentError, "fairness_key=.*the limit is 255"),
        ({"context": "7"}, TypeError, "context='7': must be a dict"),
        ({"context": {"user": 7}}, TypeError, r'context\["user"\]=7: must be str'),
        ({"context": {"a": "\ud800"}}, quark.InvalidArgumentError, "is not valid Unicode"),
        ({"context": {"a": "ä" * 2048}}, quark.InvalidArgumentError, "context: has 4097 bytes, the limit is 4096"),
    ],
)
def test_a_bad_option_is_refused_at_once_by_its_name(note, options, kind, message):
    with pytest.raises(kind, match=message):
        note.using(**options)


def test_a_task_with_too_long_a_queue_is_refused():
    with pytest.raises(quark.InvalidArgumentError, match="queue=.*is 256 bytes long, the limit is 255"):
        quark.task(name="in_a_long_queue", queue="x" * 256)(lambda: None)


async def test_a_start_with_too_long_an_idempotency_key_is_refused(quark_cluster, note):
    task, problem = note.using(idempotency_key="x" * 1025), "idempotency_key=.*is 1025 bytes long, the limit is 1024"
    async with quark_cluster.silo("a", tasks=[note]):
        with pytest.raises(quark.InvalidArgumentError, match=problem):
            await task.astart("one")
        with pytest.raises(quark.InvalidArgumentError, match=problem):
            await quark.astart_many([task.prepare("one of many")])


def test_retry_later_needs_a_zone():
    with pytest.raises(quark.InvalidArgumentError, match="after=datetime.*needs a time zone"):
        quark.RetryLater(datetime(2030, 1, 1))
