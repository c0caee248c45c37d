"""No step is stored while the rows that it has written through a driver's connection wait for a later commit."""

import asyncio
import contextlib
import functools
import sqlite3

import aiosqlite
import asyncpg
import psycopg
import psycopg2
import psycopg2.extras
import pytest
import sqlalchemy

import quark
from drivers import database, server  # noqa: F401
from support import LIMIT

PROBLEM = "the step '(outer/)?work' has left changes in an open transaction"
INSERT = "INSERT INTO invoice (item) VALUES ({})"
SOON = quark.Retry(attempts=2, pauses=(0.01, 0.01))

shared = None


class Declined(quark.ActorError): ...


@pytest.fixture
def path(tmp_path):
    with contextlib.closing(sqlite3.connect(tmp_path / "db")) as connection:
        connection.execute("CREATE TABLE invoice (item int UNIQUE)")
    return tmp_path / "db"


@pytest.fixture(params=["psycopg", "psycopg2", "sqlite3"])
def connect(request, database, path):
    opened = {
        "psycopg": lambda: psycopg.connect(database.url, row_factory=psycopg.rows.dict_row),
        "psycopg2": lambda: psycopg2.connect(database.url, cursor_factory=psycopg2.extras.RealDictCursor),
        "sqlite3": lambda: sqlite3.connect(path, check_same_thread=False),
    }
    return lambda: contextlib.closing(opened[request.param]())


@pytest.fixture(params=["psycopg", "asyncpg", "aiosqlite"])
def in_transaction(request, database, path):
    @contextlib.asynccontextmanager
    async def with_asyncpg():
        async with asyncpg.create_pool(database.url, min_size=1) as pool, pool.acquire() as connection:
            async with connection.transaction():
                yield connection

    @contextlib.asynccontextmanager
    async def with_psycopg():
        async with await psycopg.AsyncConnection.connect(database.url) as connection:
            yield connection

    return {"psycopg": with_psycopg, "asyncpg": with_asyncpg, "aiosqlite": lambda: aiosqlite.connect(path)}[
        request.param
    ]


async def result_of(quark_cluster, function):
    task = quark.task(function)
    async with quark_cluster.silo("a", tasks=[task]):
        return await (await task.astart()).result(LIMIT)


def run(connection, *statements):
    for statement in statements:
        connection.commit() if statement == "COMMIT" else connection.cursor().execute(statement)


def through_cursor(cursor, statement):
    cursor.execute(statement)


def skips_bad_rows(connection):
    with contextlib.suppress(psycopg.Error, psycopg2.Error, sqlite3.Error):
        run(connection, INSERT.format(1), INSERT.format(1))


def nested(connection):
    quark.step("work", run, connection, INSERT.format(1)).blocking()
    connection.commit()


def after_a_write_of_the_job(connection):
    run(connection, INSERT.format(2))
    return quark.step("work", run, connection, INSERT.format(1))


WAYS = {
    "argument": lambda connection: quark.step("work", run, connection, INSERT.format(1)),
    "closure": lambda connection: quark.step("work", lambda: run(connection, INSERT.format(1))),
    "partial": lambda connection: quark.step("work", functools.partial(run, connection), INSERT.format(1)),
    "cursor": lambda connection: quark.step("work", through_cursor, connection.cursor(), INSERT.format(1)),
    "method": lambda connection: quark.step("work", connection.cursor().executemany, INSERT.format(1), [()]),
    "nested": lambda connection: quark.step("outer", nested, connection),
    "second write": after_a_write_of_the_job,
    "aborted": lambda connection: quark.step("work", skips_bad_rows, connection),
}


@pytest.mark.parametrize("way", WAYS)
async def test_a_step_fails_if_its_rows_are_not_committed(connect, way, quark_cluster):
    def order():
        with connect() as connection:
            WAYS[way](connection).blocking()
            connection.commit()

    with pytest.raises(quark.JobFailed, match=PROBLEM):
        await result_of(quark_cluster, order)


async def test_the_raw_connection_of_an_engine_counts(path, quark_cluster):
    def order():
        engine = sqlalchemy.create_engine(f"sqlite:///{path}", poolclass=sqlalchemy.NullPool)
        with contextlib.closing(engine.raw_connection()) as connection:
            WAYS["argument"](connection).blocking()

    with pytest.raises(quark.JobFailed, match=PROBLEM):
        await result_of(quark_cluster, order)


def books(connection, failure):
    run(connection, "INSERT INTO invoice (item) VALUES (NULL)")
    if quark.current_step().attempt == 1:
        raise failure
    connection.commit()


def count(connection):
    (cursor := connection.cursor()).execute("SELECT * FROM invoice")
    return len(cursor.fetchall())


async def test_the_rows_of_a_failed_attempt_are_rolled_back(connect, quark_cluster):
    def order():
        with connect() as connection:
            with contextlib.suppress(Declined):
                quark.step("refuses", books, connection, Declined()).blocking()
            quark.step("work", books, connection, ConnectionError()).retry(SOON).blocking()
            return count(connection)

    assert await result_of(quark_cluster, order) == 1


async def test_no_attempt_runs_on_the_rows_of_the_last_within_a_transaction_of_the_job(connect, quark_cluster):
    def order():
        with connect() as connection:
            run(connection, INSERT.format(1))
            with pytest.raises(quark.StepFailed, match="an earlier attempt has left changes"):
                quark.step("work", books, connection, ConnectionError()).retry(SOON).blocking()
            return count(connection)

    assert await result_of(quark_cluster, order) == 2


async def test_a_step_in_a_branch_rolls_back_no_row_of_other_code(connect, quark_cluster):
    has_begun, has_written = asyncio.Event(), asyncio.Event()

    async def only_fails(connection):
        has_begun.set()
        await has_written.wait()
        raise Declined

    async def order():
        with connect() as connection:
            step = asyncio.ensure_future(quark.step("work", only_fails, connection))
            await has_begun.wait()
            run(connection, INSERT.format(1))
            has_written.set()
            await asyncio.gather(step, return_exceptions=True)
            return count(connection)

    assert await result_of(quark_cluster, order) == 1


async def test_the_rows_of_a_temporary_table_do_not_count(database, quark_cluster):
    def order():
        with psycopg.connect(database.url) as connection:
            statements = "CREATE TEMPORARY TABLE sums (total int)", "INSERT INTO sums VALUES (1)"
            quark.step("work", run, connection, *statements).blocking()

    assert await result_of(quark_cluster, order) is None


async def test_a_step_on_a_thread_fails_too(connect, quark_cluster):
    async def order():
        with connect() as connection:
            await WAYS["argument"](connection)

    with pytest.raises(quark.JobFailed, match=PROBLEM):
        await result_of(quark_cluster, order)


async def test_a_step_that_leaves_no_row_is_stored(connect, quark_cluster):
    def order():
        with connect() as connection:
            read = "SELECT * FROM invoice" + " FOR UPDATE" * (not isinstance(connection, sqlite3.Connection))
            quark.step("commits and locks", run, connection, INSERT.format(1), "COMMIT", read).blocking()
            quark.step("finds no row", run, connection, "COMMIT", "DELETE FROM invoice WHERE item = 9").blocking()
            run(connection, INSERT.format(2))
            quark.step("reads after a write of the job", run, connection, read).blocking()
            quark.step("commits", connection.commit).blocking()
            return count(connection)

    assert await result_of(quark_cluster, order) == 2


async def test_a_savepoint_that_is_rolled_back_leaves_no_row(database, quark_cluster):
    def order():
        with psycopg.connect(database.url) as connection:
            quark.step("work", run, connection, "SAVEPOINT s", INSERT.format(1), "ROLLBACK TO s").blocking()

    assert await result_of(quark_cluster, order) is None


async def test_the_transaction_of_a_global_connection_does_not_count(connect, quark_cluster, monkeypatch):
    def order():
        quark.step("work", run, shared, INSERT.format(1)).blocking()

    with connect() as connection:
        monkeypatch.setitem(globals(), "shared", connection)
        assert await result_of(quark_cluster, order) is None


async def execute(connection, statement):
    await connection.execute(statement)


@pytest.mark.parametrize("function", [execute, lambda *given: execute(*given)], ids=["async", "returns an awaitable"])
async def test_an_awaited_step_fails_only_if_it_has_written(in_transaction, function, quark_cluster):
    async def order():
        async with in_transaction() as connection:
            await execute(connection, INSERT.format(1))
            await quark.step("reads", function, connection, "SELECT * FROM invoice")
            await quark.step("work", function, connection, INSERT.format(2))

    with pytest.raises(quark.JobFailed, match=PROBLEM):
        await result_of(quark_cluster, order)


async def test_a_step_does_not_fail_for_the_rows_of_one_beside_it(path, quark_cluster):
    has_written, is_stored = asyncio.Event(), asyncio.Event()

    async def write(connection):
        await connection.execute(INSERT.format(1))
        has_written.set()
        await is_stored.wait()
        await connection.commit()

    async def beside(connection):
        await quark.step("beside", lambda _: has_written.wait(), connection)
        is_stored.set()

    async def order():
        async with aiosqlite.connect(path) as connection:
            await asyncio.gather(beside(connection), quark.step("work", write, connection))

    assert await result_of(quark_cluster, order) is None
