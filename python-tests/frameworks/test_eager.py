"""With `eager`, a start runs its job in the calling process, without a worker and without a store."""

import asyncio
import contextlib
import contextvars
import datetime
import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from sqlalchemy import create_engine, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker

import quark
import quark.sql
import quark.sqlalchemy
from support import LIMIT

ran = []
tenant = contextvars.ContextVar("tenant", default=None)


@pytest.fixture(autouse=True)
def eager(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    quark.configure(eager=True, storage="sqlite:production.db")
    ran.clear()
    yield
    quark.configure(eager=None, storage=None)
    assert not (tmp_path / "production.db").exists()


@quark.task
def eager_note(value: object) -> None:
    ran.append(value)


@quark.task
async def eager_order() -> str:
    await quark.step("reserve", ran.append, "reserved")
    paid = await quark.until("paid")
    await quark.step("ship", ran.append, "shipped")
    return paid


def test_the_result_of_a_held_job_raises_instead_of_waiting():
    @quark.task
    def eager_child() -> int:
        return 1

    @quark.task
    async def eager_parent() -> None:
        await quark.step("child", eager_child).returns(str)

    with pytest.raises(quark.InvalidArgumentError, match="is held: the result of the child 'child' does not fit"):
        eager_parent.start().result()


def test_a_start_has_run_its_job_with_stored_arguments_and_without_the_context_of_the_caller(caplog):
    caplog.set_level("INFO")

    @quark.task
    def look(day: datetime.date, plain) -> datetime.date:
        ran.append((day, plain, tenant.get(), quark.current_job().attempt))
        return day

    day, token = datetime.date(2030, 1, 2), tenant.set("ann")
    job = look.start(day, (day,))
    tenant.reset(token)
    assert ran == [(day, (day,), None, 1)]
    assert (job.status(), look.job(job.id).result()) == ("done", day)
    assert "silo" not in caplog.text
    with pytest.raises(TypeError):
        look.start(day, object())


def test_its_own_starts_run_after_it_in_their_order_and_its_children_within_it():
    @quark.task
    def inner(name: str) -> None:
        ran.append(name)

    @quark.task
    def child() -> str:
        return "child"

    @quark.task
    def outer() -> None:
        inner.start("first")
        inner.start("second")
        ran.append("outer")

    @quark.task
    def parent() -> None:
        ran.append(quark.step("ask", child).blocking())

    outer.start()
    parent.start()
    assert ran == ["outer", "first", "second", "child"]


def test_many_starts_have_all_run_with_their_options():
    quark.configure(context=lambda: {"request": "r1"})

    @quark.task
    def look(number: int) -> None:
        ran.append((number, quark.current_job().context))

    try:
        options = [{}, {"queue": "big"}, {"fairness_key": "ann"}, {"delay": 3600, "expires": 7200}]
        jobs = quark.start_many(look.using(**one).prepare(number) for number, one in enumerate(options))
    finally:
        quark.configure(context=None)
    assert sorted(ran, key=str) == [(number, {"request": "r1"}) for number in range(4)]
    assert {job.status() for job in jobs} == {"done"}


def test_the_error_comes_from_the_result_which_skips_the_pauses():
    @quark.task
    def alert(id: str, error: str) -> None:
        ran.append("alert")

    @quark.task(retry=quark.Retry(attempts=3, pauses=(3600, 3600)), on_failure=alert)
    def parse() -> None:
        ran.append("attempt")
        raise KeyError("email")

    job = parse.start()
    assert ran == ["attempt"]
    with pytest.raises(quark.JobFailed, match="email"):
        job.result()
    assert ran == ["attempt"] * 3 + ["alert"]


def test_the_result_skips_the_pauses_of_steps_and_children_but_not_for_ever():
    def flaky(name: str) -> None:
        ran.append(name)
        if ran.count(name) < 2:
            raise OSError

    child = quark.task(name="child", retry=quark.Retry(pauses=(3600, 3600)))(flaky)

    @quark.task(retry=quark.Retry(pauses=(3600, 3600)))
    async def parent() -> None:
        await quark.step("step", flaky, "step")
        await quark.step("child", child, "child")

    @quark.task
    def poll() -> None:
        raise quark.RetryLater(after=60)

    parent.start().result()
    assert ran == ["step", "step", "child", "child"]
    with pytest.raises(quark.InvalidArgumentError, match="has not ended after 25 more attempts"):
        poll.start().result()


def test_a_delay_is_skipped_unless_a_task_starts_itself():
    @quark.task
    def ping() -> None:
        ran.append("ping")
        pong.using(delay=3600).start()

    @quark.task
    def pong() -> None:
        ran.append("pong")
        ping.using(delay=3600).start()

    ping.using(id=7, delay=3600, if_exists="replace").start()
    assert ran == ["ping", "pong"]


def test_a_delay_is_skipped_for_a_task_that_has_run_before_in_the_same_start():
    @quark.task
    def audit_mail() -> None: ...

    @quark.task
    def write_mail(text: str) -> None:
        ran.append(text)
        audit_mail.start()

    @quark.task
    def plan_tips() -> None:
        write_mail.using(delay=86400).start("tips")

    @quark.task
    def enrol() -> None:
        write_mail.start("welcome")
        plan_tips.start()

    enrol.start()
    assert ran == ["welcome", "tips"]


def test_the_delay_of_a_child_is_skipped_unless_it_is_among_its_own_ancestors():
    @quark.task
    async def follow_up() -> None:
        await quark.step("note", ran.append, "followed up")
        await quark.step("again", campaign.using(delay=3600))

    @quark.task
    async def campaign() -> None:
        await quark.step("later", follow_up.using(delay=3600))

    assert campaign.start().status() == "waiting"
    assert ran == ["followed up"]


def test_a_job_that_waits_goes_on_with_a_signal_or_ends_with_a_cancellation():
    job, behind = eager_order.using(id=7).start(), eager_order.using(id=7).start()
    assert (ran, job.status(), behind.status()) == (["reserved"], "waiting", "queued")
    with pytest.raises(quark.QuarkTimeoutError):
        job.result(timeout=0.01)
    assert eager_order.using(id=7).signal("paid", "cash")
    assert ran == ["reserved", "shipped", "reserved"]
    behind.cancel()
    assert (job.result(), behind.status()) == ("cash", "cancelled")


def test_a_sleep_ends_by_the_real_clock_for_whoever_asks():
    @quark.task
    async def nap(seconds: float) -> str:
        await quark.sleep("nap", seconds)
        return "awake"

    assert nap.start(3600).status() == "waiting"
    assert nap.start(1.3).result() == "awake"
    job = nap.start(1.3)
    while job.status() != "done":
        pass


def test_an_async_task_runs_on_the_loop_of_its_caller():
    @quark.task
    async def where() -> None:
        ran.append(asyncio.get_running_loop())

    async def main():
        jobs = await asyncio.gather(where.astart(), where.astart())
        assert ran == [asyncio.get_running_loop()] * 2
        assert [await job.status() for job in jobs] == ["done"] * 2
        order = await eager_order.astart()
        await order.signal("paid", "card")
        assert ran[-1] == "shipped" and await order.result() == "card"

    asyncio.run(main())


def test_a_task_may_wait_for_a_thread_that_starts_another():
    @quark.task
    def outer() -> None:
        thread = threading.Thread(target=eager_note.start, args=["inner"])
        thread.start()
        thread.join(LIMIT)
        ran.append("outer")

    outer.start()
    assert ran == ["inner", "outer"]


def test_each_of_many_callers_finds_its_job_done_and_all_run_once():
    @quark.task
    def first(number: int) -> None:
        ran.append(number)
        eager_note.start(-number)

    def request(number):
        first.start(number)
        return number in ran

    with ThreadPoolExecutor(4) as threads:
        assert all(threads.map(request, range(1, 9)))
    assert sorted(ran) == [*range(-8, 0), *range(1, 9)]


def test_a_task_of_another_program_is_refused_and_spoils_no_later_start():
    @quark.external_task
    def render() -> None: ...

    for later in ("first", "second"):
        with pytest.raises(
            quark.NoSiloError, match="`eager` runs only the tasks and actors that this program defines.*render"
        ):
            render.start()
        eager_note.start(later)
    assert ran == ["first", "second"]


@pytest.mark.parametrize("round", [1, 2])
def test_each_test_begins_without_jobs(round):
    eager_order.using(id=7, if_exists="skip").start()
    assert ran == ["reserved"]


def test_the_cluster_of_a_test_comes_first(quark_cluster):
    job = eager_note.start("later")
    assert ran == []
    with quark_cluster.worker(tasks=[eager_note]):
        job.result()
    assert ran == ["later"]


def test_with_sqlalchemy_it_runs_at_the_commit_and_sees_the_rows():
    sessions = sessionmaker(engine := create_engine("sqlite:///shop.db"))

    @quark.task
    @quark.sqlalchemy.atomic(sessions)
    def count() -> None:
        session = quark.sqlalchemy.session()
        quark.sqlalchemy.start(session, eager_note.using(delay=3600), "afterwards")
        ran.append(session.scalar(text("SELECT count(*) FROM users")))

    with contextlib.suppress(KeyError), sessions.begin() as session:
        quark.sqlalchemy.start(session, eager_note, "rolled back")
        raise KeyError
    with sessions.begin() as session:
        quark.sqlalchemy.start(session, count)
        session.execute(text("CREATE TABLE users AS SELECT 1 AS id"))
        assert ran == []
    assert ran == [1, "afterwards"]
    engine.dispose()


def test_with_an_async_session_a_task_can_use_the_pool_of_the_application(postgres_url):
    engine = create_async_engine(postgres_url.partition("?")[0].replace("postgresql:", "postgresql+asyncpg:"))
    sessions = async_sessionmaker(engine)

    @quark.task
    async def ask() -> None:
        async with sessions() as session:
            ran.append(await session.scalar(text("SELECT 7")))

    async def main():
        for expected in ([7], [7, 7]):
            async with sessions.begin() as session:
                await quark.sqlalchemy.start(session, ask)
            assert ran == expected
        await engine.dispose()

    asyncio.run(main())


def test_with_a_plain_driver_it_runs_when_its_handle_is_asked_and_says_so(postgres_url, caplog):
    with psycopg.connect(postgres_url) as connection:
        job = quark.sql.start(connection, eager_note, "held")
    assert ran == [] and "cannot see the commit" in caplog.text
    assert eager_note.job(job).status() == "done" and ran == ["held"]
