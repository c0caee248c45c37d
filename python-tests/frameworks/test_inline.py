"""With `eager="inline"`, a task runs on the thread of its caller, who gets its exception."""

import asyncio
import contextlib
import contextvars
import datetime
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from sqlalchemy import create_engine, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import scoped_session, sessionmaker

import quark
import quark.sqlalchemy
from quark.testing import Cluster
from support import LIMIT

ONCE = quark.Retry(attempts=1)
seen = []
application = contextvars.ContextVar("application", default=None)


@pytest.fixture(autouse=True)
def inline():
    quark.configure(eager="inline")
    seen.clear()
    yield
    quark.configure(eager=None, around=None, context=None, defaults=None)


@pytest.fixture
def session(tmp_path):
    engine = create_engine(f"sqlite:///{tmp_path}/shop.db")
    session = scoped_session(sessionmaker(engine))
    session.execute(text("CREATE TABLE users (id int)"))
    session.commit()
    session.execute(text("INSERT INTO users VALUES (1)"))
    yield session
    session.remove()
    engine.dispose()


def count_users(session):
    return session.scalar(text("SELECT count(*) FROM users"))


@quark.task
def inline_failing(problem: str) -> None:
    seen.append(problem)
    raise KeyError(problem)


def test_with_true_a_task_has_its_own_thread_so_its_cleanup_leaves_the_rows_of_its_caller(session):
    quark.configure(eager=True)

    @quark.task
    def tidy() -> None:
        try:
            seen.append(threading.current_thread())
        finally:
            session.remove()

    tidy.start()
    assert len(seen) == 1 and seen != [threading.current_thread()]
    assert count_users(session) == 1


def test_a_task_and_its_steps_and_children_see_the_uncommitted_rows_and_the_variables_of_the_caller(session):
    @quark.task
    def child() -> int:
        return count_users(session)

    @quark.task
    def parent() -> list:
        own = [application.get(), count_users(session)]
        application.set("changed")
        return [*own, quark.step("step", lambda: count_users(session)).blocking(), quark.step("c", child).blocking()]

    def call():
        application.set("shop")
        return parent.start().result(LIMIT), application.get()

    assert contextvars.copy_context().run(call) == (["shop", 1, 1, 1], "shop")


def test_the_start_raises_the_exception_of_the_first_attempt_and_leaves_none_for_the_next_start():
    with pytest.raises(KeyError, match="mail") as raised:
        inline_failing.start("mail")
    assert seen == ["mail"] and raised.traceback[-1].name == "inline_failing"
    assert quark.task(name="fine")(lambda: 7).start().result(LIMIT) == 7


@pytest.mark.parametrize("way", ["async", "start", "many", "step", "child", "result", "assertion"])
def test_the_caller_gets_the_exception_wherever_it_is_raised(way):
    @quark.task
    async def awaited() -> None:
        inline_failing("mail")

    @quark.task
    def outer() -> bool:
        if way == "start":
            inline_failing.start("mail")
        elif way == "step":
            quark.step("send", lambda: inline_failing("mail")).blocking()
        elif way == "child":
            quark.step("send", inline_failing, "mail").blocking()
        elif way == "assertion":
            pytest.fail("mail")
        return threading.Lock() if way == "result" else True

    kind = {"result": TypeError, "assertion": pytest.fail.Exception}.get(way, KeyError)
    with pytest.raises(kind, match="mail|cannot be stored"):
        if way == "many":
            quark.start_many([outer.prepare(), inline_failing.prepare("mail")])
        else:
            (awaited if way == "async" else outer).start()


def test_a_failure_that_the_job_handles_and_a_request_to_run_later_raise_nothing():
    @quark.task
    def careful() -> str:
        for name, work in (("step", lambda problem: inline_failing(problem)), ("child", inline_failing)):
            with contextlib.suppress(quark.StepFailed):
                quark.step(name, work, name).retry(ONCE).blocking()
        if quark.current_job().attempt == 1:
            raise quark.RetryLater(after=600)
        return "handled"

    assert careful.start().result(LIMIT) == "handled" and seen == ["step", "child"]


def test_a_start_whose_task_asks_for_a_retry_warns_that_the_work_is_not_done(caplog):
    @quark.task
    def patient() -> str:
        if quark.current_job().attempt == 1:
            raise quark.RetryLater(after=30)
        return "done"

    job = patient.start()
    assert f"the job {job.id} has raised RetryLater" in caplog.text
    assert job.result(LIMIT) == "done"


def test_a_signal_raises_the_exception_of_the_job_that_it_resumes():
    @quark.task
    def approve() -> None:
        inline_failing(quark.until("approved").blocking())

    job = approve.start()
    with pytest.raises(KeyError, match="late"):
        job.signal("approved", "late")


def test_on_an_event_loop_the_start_raises_too():
    with pytest.raises(KeyError, match="mail"):
        asyncio.run(inline_failing.astart("mail"))


def test_each_of_many_callers_gets_the_exception_of_its_own_task():
    def start(problem):
        with pytest.raises(KeyError) as raised:
            inline_failing.start(problem)
        return raised.value.args[0]

    with ThreadPoolExecutor(4) as threads:
        assert list(threads.map(start, "abcdefgh")) == list("abcdefgh")


def test_a_task_may_wait_for_a_thread_that_starts_another():
    @quark.task
    def inner() -> None:
        seen.append("inner")

    @quark.task
    def outer() -> None:
        with ThreadPoolExecutor(1) as thread:
            thread.submit(inner.start).result()
        seen.append("outer")

    outer.start()
    assert seen == ["inner", "outer"]


def test_a_task_of_a_session_runs_after_its_transaction_and_can_use_that_session(session):
    @quark.task
    def add_user() -> None:
        seen.append(count_users(session))
        session.execute(text("INSERT INTO users VALUES (2)"))
        session.commit()

    quark.sqlalchemy.start(session(), add_user)
    assert seen == []
    session.commit()
    assert seen == [1]
    quark.sqlalchemy.start(session(), add_user)
    session.rollback()
    quark.sqlalchemy.start(session(), inline_failing, "mail")
    with pytest.raises(KeyError, match="mail"):
        session.commit()
    assert seen == [1, "mail"] and count_users(session) == 2


async def test_the_commit_of_an_async_session_raises_and_leaves_the_session_usable(tmp_path):
    engine = create_async_engine(f"sqlite+aiosqlite:///{tmp_path}/shop.db")
    async with async_sessionmaker(engine)() as session:
        await quark.sqlalchemy.start(session, inline_failing, "mail")
        with pytest.raises(KeyError, match="mail"):
            await session.commit()
        assert await session.scalar(text("SELECT 7")) == 7
    await engine.dispose()


@pytest.mark.parametrize("way", [True, "inline"])
def test_jobs_that_wait_do_not_move_the_clock(way):
    quark.configure(eager=way)

    @quark.task
    async def checkout() -> None:
        await quark.until("paid", timeout=3600)

    @quark.task
    def lead_of_clock() -> float:
        return (quark.now() - datetime.datetime.now(datetime.timezone.utc)).total_seconds()

    jobs = [checkout.start() for _ in range(5)]
    assert {job.status() for job in jobs} == {"waiting"}
    assert lead_of_clock.start().result(LIMIT) < 1


def test_a_short_sleep_has_ended_when_the_start_returns():
    @quark.task
    async def nap() -> None:
        await quark.sleep("nap", 0.05)
        seen.append("awake")

    nap.start()
    assert seen == ["awake"]


# The same programs, in each way


@contextlib.contextmanager
def within_application(run):
    token = application.set(f"{run.kind} of {run.actor_type}")
    try:
        yield
    finally:
        application.reset(token)


def note(what):
    job = quark.current_job()
    seen.append((what, application.get(), job.attempt, job.context))


@quark.task
def compared_alert(job: str, error: str) -> None:
    note(("alert", job.partition(":")[0], error))


@quark.task
def compared_dates(day: datetime.date, plain) -> datetime.date:
    note((day, plain))
    return day


@quark.task(retry=quark.Retry(attempts=5, pauses=(10, 10), only=OSError))
def compared_failing(problem: str) -> None:
    note("failing")
    raise ValueError(problem)


@quark.task
def compared_later() -> str:
    note("later")
    if quark.current_job().attempt == 1:
        raise quark.RetryLater(after=30)
    return "at last"


@quark.task
def compared_workflow() -> list:
    quark.step("first", note, "first").blocking()
    day = quark.step("child", compared_dates, datetime.date(2030, 1, 2), 7).blocking()
    try:
        quark.step("failing", compared_failing, "of a child").blocking()
    except quark.StepFailed:
        quark.step("handled", note, "handled").blocking()
    return [day.year, quark.until("approved").blocking()]


@quark.task
async def compared_starter() -> None:
    await quark.step("first", note, "starter")
    await compared_failing.using(idempotency_key="once").astart("of a started task")


def observe(settle):
    """Runs each program, and returns what it has seen, its status before a signal, and its outcome."""
    programs = {
        compared_dates: (datetime.date(2030, 1, 2), (1, 2)),
        compared_failing: ("of its own",),
        compared_later: (),
        compared_workflow: (),
        compared_starter: (),
    }
    found = {}
    for task, values in programs.items():
        seen.clear()
        start = task.using(id=1, idempotency_key="key", context={"own": "a"})
        with contextlib.suppress(ValueError):  # Only an inline start raises it. Its repetition finds the job.
            start.start(*values)
        job = start.start(*values)
        settle()
        status = job.status()
        task.using(id=1).signal("approved", "yes")
        try:
            outcome = job.result()
        except quark.JobFailed as error:
            outcome = error.message.replace(job.id, "")
        settle()
        found[task.name] = list(seen), status, outcome, [(step.name, step.status) for step in job.steps()]
    return found


@pytest.mark.parametrize("way", [True, "inline"])
def test_eager_and_a_worker_run_the_same_programs_alike(way):
    defaults = {"on_failure": compared_alert}
    quark.configure(eager=None, around=within_application, context=lambda: {"tenant": "ann"}, defaults=defaults)
    tasks = [compared_alert, compared_dates, compared_failing, compared_later, compared_workflow, compared_starter]
    with Cluster() as cluster, cluster.worker(tasks=tasks):
        of_worker = observe(cluster.settle)
    quark.configure(eager=way)
    assert observe(lambda: None) == of_worker
    context = {"tenant": "ann", "own": "a"}
    assert of_worker["compared_failing"][0] == [
        ("failing", "job of compared_failing", 1, context),
        (("alert", "compared_failing", "ValueError: of its own"), "job of compared_alert", 1, context),
    ]
    assert of_worker["compared_workflow"][1:3] == ("waiting", [2030, "yes"])
