"""A job is held where its replay would send work again from a transaction of `quark.sql` or `quark.sqlalchemy`."""

import asyncio
import itertools

import psycopg
import pytest

import quark
import quark.sql
from drivers import database, driver, server, two_drivers  # noqa: F401
from quark.admin import Admin
from support import LIMIT, eventually

without_django = pytest.mark.parametrize(
    "driver", ["Psycopg", "AsyncPsycopg", "Asyncpg", "SqlAlchemy", "AsyncSqlAlchemy"], indirect=True
)


@quark.task
async def replayed_mail(text: object) -> None:
    await quark.until("never")


@pytest.fixture
def db(database, monkeypatch):
    monkeypatch.setenv("QUARK_CLUSTER", database.cluster)
    return database


async def played(db, code):
    """Runs the code in a job, and then in its replay. Returns why that is held, and the number of started mails."""

    @quark.task
    async def sender() -> None:
        await code()
        await quark.step("next", int)
        if quark.current_job().attempt == 1:
            raise quark.RetryLater(0.01)

    async def is_over() -> bool:
        info = await job.info()
        return info.ended is not None or info.waits_for == "a rollback or a fix"

    async with db.silo(tasks=[sender, replayed_mail]):
        await replayed_mail.using(id=7).astart("waits for signals")
        job = await sender.astart()
        await eventually(is_over)
        info = await job.info()
        if info.status != "done":
            assert info.ended is None, info
            await job.cancel()
            with pytest.raises(quark.JobCancelled):
                await job.result(LIMIT)
        mails = await asyncio.to_thread(lambda: len(list(Admin(db.url, cluster=db.cluster).jobs("replayed_mail"))))
    return None if info.status == "done" else info.error, mails - 1


REQUESTS = {
    "start": lambda: (replayed_mail, "hello"),
    "enqueue": lambda: (replayed_mail, "hello"),
    "start_many": lambda: ([replayed_mail.prepare("hello")],),
    "signal": lambda: (replayed_mail.using(id=7), "paid"),
}


@without_django
@pytest.mark.parametrize("function", REQUESTS)
async def test_a_replay_is_held_before_it_sends_again(db, driver, function):
    reason, mails = await played(db, lambda: driver.send(function, *REQUESTS[function]()))
    assert mails == (function != "signal")
    assert "would send again" in reason and "into a step" in reason


@two_drivers
async def test_a_replay_is_held_before_it_sends_with_other_arguments(db, driver, caplog):
    rows = itertools.count()
    reason, mails = await played(db, lambda: driver.send("start", replayed_mail, next(rows)))
    assert mails == 1 and "has other arguments" in reason
    assert not driver.is_async or "awaited a thread" not in caplog.text


@pytest.mark.parametrize("has_other_arguments", [False, True])
async def test_a_blocking_connection_on_the_event_loop_is_held_too(db, has_other_arguments):
    rows = itertools.count(step=has_other_arguments)

    async def code() -> None:
        with psycopg.connect(db.url) as connection:
            quark.sql.start(connection, replayed_mail, int(next(rows)))

    reason, mails = await played(db, code)
    assert mails == 1 and "into a step" in reason


@without_django
async def test_what_has_a_step_holds_nothing(db, driver):
    async def in_step() -> None:
        await driver.send("start", replayed_mail, "in a step")
        if quark.current_step().attempt == 1:
            raise quark.RetryLater(0.01)

    assert await played(db, lambda: quark.step("send", in_step)) == (None, 2)


@two_drivers
async def test_a_replay_is_held_although_the_start_has_a_key_which_may_be_gone_or_another(db, driver):
    keyed = (replayed_mail.using(idempotency_key=f"key {number}") for number in itertools.count())
    reason, mails = await played(db, lambda: driver.send("start", next(keyed), "hello"))
    assert mails == 1 and "into a step" in reason


@two_drivers
async def test_the_retry_of_a_task_without_steps_sends_again(db, driver):
    @quark.task
    async def rings() -> str:
        job = await driver.send("start", replayed_mail, "ring")
        if quark.current_job().attempt == 1:
            raise quark.RetryLater(0.01)
        return job

    async with db.silo(tasks=[rings]):
        assert await (await rings.astart()).result(LIMIT)
