"""`start_many` and the changes of schedules within the transactions of applications."""

import asyncio
import contextlib
import secrets

import psycopg
import pytest

import quark
import quark.sql
from django_project import project  # noqa: F401
from drivers import Rollback, database, driver, server  # noqa: F401
from quark._tasks import many
from quark.admin import Admin
from support import LIMIT

own_connections = pytest.mark.parametrize(
    "driver", ["Psycopg", "AsyncPsycopg", "Asyncpg", "SqlAlchemy", "AsyncSqlAlchemy"], indirect=True
)


@pytest.fixture
def db(database, monkeypatch):
    monkeypatch.setenv("QUARK_CLUSTER", database.cluster)
    return database


@pytest.fixture
def sql(driver):
    return driver


@quark.task
async def many_echo(text: str) -> str:
    return text


@own_connections
async def test_many_tasks_start_if_the_transaction_commits(db, sql):
    odd, keyed = 'a "quoted", (odd) {\\text} %s :name', many_echo.using(idempotency_key="k")
    starts = [
        many_echo.prepare(odd),
        keyed.prepare("once"),
        many_echo.using(id=odd, fairness_key=odd, context={odd: odd}).prepare("chosen"),
        keyed.prepare("once"),
        many_echo.using(delay=0.1).prepare("late"),
    ]
    await sql.send("start_many", starts, commits=False)
    assert await sql.send("start_many", []) == []
    jobs = await sql.send("start_many", starts)
    assert await sql.send("start", keyed, "once") == jobs[1] == jobs[3]
    with pytest.raises(quark.InvalidArgumentError, match=r"starts\[1\]: idempotency_key=.*other arguments"):
        await sql.send("start_many", [many_echo.prepare("lost"), keyed.prepare("other")])
    async with db.silo(tasks=[many_echo]):
        assert [await many_echo.ajob(job).result(LIMIT) for job in jobs] == [odd, "once", "chosen", "once", "late"]
    assert db.rows("SELECT count(*) FROM quark.jobs WHERE cluster = %s", db.cluster) == [(4,)]


def test_its_rows_are_those_of_a_single_start_and_need_only_its_privilege(db):
    task, role = many_echo.using(priority=3, queue="big", fairness_key="acme"), f"starter_{secrets.token_hex(4)}"
    tasks = [one.using(idempotency_key=str(number)) for number, one in enumerate((task, task.using(id=7)))]
    rows = """SELECT part, id, sender, priority, queue, fairness_key, is_first, is_delayed, stage, wakes, due, arguments
        FROM quark.job WHERE cluster = %s ORDER BY number"""
    with psycopg.connect(db.url) as connection:
        for one in tasks:
            quark.sql.start(connection, one, "same")
        single = connection.execute(rows, (db.cluster,)).fetchall()
        connection.rollback()
        connection.execute(f"CREATE ROLE {role}; GRANT USAGE ON SCHEMA quark TO {role}")
        connection.execute(f"GRANT EXECUTE ON FUNCTION quark.start_task TO {role}; SET ROLE {role}")
        quark.sql.start_many(connection, [one.prepare("same") for one in tasks])
        connection.execute("RESET ROLE")
        assert connection.execute(rows, (db.cluster,)).fetchall() == single
        connection.rollback()


def test_a_long_list_writes_less_for_each_start_and_its_repetition_adds_nothing(db):
    def written(statement):
        explain = f"EXPLAIN (ANALYZE, WAL, FORMAT JSON) {statement.text('%s')}"
        return connection.execute(explain, statement.values).fetchone()[0][0]["Plan"]["WAL Records"]

    def statement_for(count):
        sent = []
        many.for_connection(map(many_echo.prepare, ["text"] * count)).send(lambda one: sent.append(one) or "t")
        return sent[-1]

    with psycopg.connect(db.url) as connection:
        short, long = statement_for(999), statement_for(1000)
        assert written(short) - written(long) > 800
        connection.execute("DELETE FROM quark.job WHERE cluster = %s AND get_byte(job, 15) < 64", (db.cluster,))
        written(short), written(long)
        assert connection.execute("SELECT count(*) FROM quark.job WHERE cluster = %s", (db.cluster,)).fetchone() == (
            1999,
        )
        connection.rollback()


def test_keys_outside_of_a_transaction_take_no_subtransaction_each(db, monkeypatch):
    monkeypatch.setenv("QUARK_STORAGE", db.url)
    starts = [many_echo.using(idempotency_key=str(number)).prepare("text") for number in range(600)]
    [(before,)] = db.rows("SELECT txid_current()")
    jobs = [job.id for job in quark.start_many(starts)]
    assert db.rows("SELECT txid_current()")[0][0] - before < 300
    with psycopg.connect(db.url) as connection:
        assert quark.sql.start_many(connection, starts) == jobs


def test_the_client_and_the_database_give_a_task_the_same_partition(db):
    ids = [f"é{number}" for number in range(200)]
    with psycopg.connect(db.url) as connection:
        quark.sql.start_many(connection, [many_echo.using(id=id).prepare("text") for id in ids])
        start = "SELECT quark.start_task('many_echo', id => id, cluster => %s) FROM unnest(%s::text[]) id"
        connection.execute(start, (db.cluster, ids))
        groups = "SELECT count(*) FROM quark.job WHERE cluster = %s GROUP BY id, part"
        assert connection.execute(groups, (db.cluster,)).fetchall() == [(2,)] * len(ids)
        connection.rollback()


@pytest.mark.parametrize("driver", ["Psycopg", "Asyncpg", "SqlAlchemy", "AsyncSqlAlchemy"], indirect=True)
async def test_an_atomic_task_starts_and_schedules_only_with_its_commit(db, sql):
    def prepared(text):
        return many_echo.using(id=text).prepare(text)

    def blocking(text: str) -> None:
        assert [job.status() for job in quark.start_many([prepared(text)] * 2)] == ["queued"] * 2
        prepared(text).schedule(every=3_600)
        if text == "lost":
            raise Rollback

    async def awaited(text: str) -> None:
        assert [await job.status() for job in await quark.astart_many([prepared(text)] * 2)] == ["queued"] * 2
        await prepared(text).aschedule(every=3_600)
        if text == "lost":
            raise Rollback

    fan_out = quark.task(retry=quark.Retry(attempts=1))(sql.atomic(awaited if sql.is_async else blocking))
    async with db.silo(tasks=[fan_out]):
        with contextlib.suppress(quark.JobFailed):
            await (await fan_out.astart("lost")).result(LIMIT)
        await (await fan_out.astart("kept")).result(LIMIT)
    started = "SELECT id FROM quark.job WHERE cluster = %s AND type = 'many_echo'"
    assert db.rows(started, db.cluster) == [("kept",)] * 2
    assert [one.actor_id for one in await asyncio.to_thread(Admin(db.url, db.cluster).schedules)] == ["kept"]


VIEW = """
import asyncio, contextlib, quark
from django.db import connection, transaction
from django.test.utils import CaptureQueriesContext
from quark._tasks import many
from quark.admin import Admin

@quark.task
def mail(user: int) -> None: ...

def send(*users):
    mail.using(id=users[0]).prepare(users[0]).schedule(every=3600)
    return quark.start_many(mail.prepare(user) for user in users)

with CaptureQueriesContext(connection) as queries:
    send(*range(50))
with contextlib.suppress(KeyError), transaction.atomic():
    send(100, 101)
    raise KeyError
with transaction.atomic():
    [job] = send(200)
    print(job.status(), len(Admin().schedules()))
asyncio.run(quark.astart_many([mail.prepare(300)]))
print(len(queries) < 6, Admin().jobs(mail).count(), sorted(one.actor_id for one in Admin().schedules()))
"""


@pytest.mark.parametrize("store", ["its database", "sqlite"])
def test_django_starts_and_schedules_with_its_transaction(project, store):
    if store == "sqlite":
        project.configure(storage=f"sqlite:{project.folder}/jobs.db")
    project.migrate()
    assert project.view(VIEW).splitlines() == ["queued 1", "True 52 ['0', '200']"]
