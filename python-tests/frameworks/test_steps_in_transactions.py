"""No step is stored while its rows wait for a later commit."""

import contextlib
import sqlite3

import pytest
import sqlalchemy
from sqlalchemy import orm

import quark
from drivers import database, driver, server  # noqa: F401
from support import LIMIT

READ, WRITE = "SELECT count(*) FROM invoice", "INSERT INTO invoice VALUES ('ann', 1, 1)"
PROBLEM = "the step 'write' has returned while its .* has changes that are not committed"


class Base(orm.DeclarativeBase): ...


class Invoice(Base):
    __tablename__ = "invoice"
    item: orm.Mapped[int] = orm.mapped_column(primary_key=True)


class Invoices:
    def __init__(self, session):
        self.session = session

    def add(self):
        self.session.add(Invoice(item=1))


def execute(connection, sql):
    return connection.execute(sqlalchemy.text(sql) if "Session" in type(connection).__name__ else sql)


def run(connection, sql):
    execute(connection, sql)


async def run_async(connection, sql):
    await execute(connection, sql)


async def result_of(quark_cluster, function):
    task = quark.task(function)
    async with quark_cluster.silo("a", tasks=[task]):
        return await (await task.astart()).result(LIMIT)


@pytest.mark.parametrize(
    "driver", ["Psycopg", "AsyncPsycopg", "Asyncpg", "SqlAlchemy", "AsyncSqlAlchemy"], indirect=True
)
async def test_a_step_fails_if_it_has_written_in_the_transaction_of_its_job(database, driver, quark_cluster):
    def order():
        with driver.transaction() as [connection]:
            quark.step("read", run, connection, READ).blocking()
            quark.step("write", run, connection, WRITE).blocking()

    async def order_async():
        async with driver.transaction() as connection:
            await quark.step("read", run_async, connection, READ)
            await quark.step("write", lambda: run_async(connection, WRITE))

    with pytest.raises(quark.JobFailed, match=PROBLEM):
        await result_of(quark_cluster, order_async if driver.is_async else order)
    assert database.invoices() == []


async def test_sqlite_and_changes_that_are_not_flushed_count_too(quark_cluster, tmp_path):
    engine = sqlalchemy.create_engine(f"sqlite:///{tmp_path}/shop.db")
    Base.metadata.create_all(engine)

    def with_session():
        with orm.Session(engine) as session:
            quark.step("write", Invoices(session).add).blocking()

    def with_cursor():
        with contextlib.closing(sqlite3.connect(tmp_path / "shop.db")) as connection:
            quark.step("write", run, connection.cursor(), "INSERT INTO invoice VALUES (1)").blocking()

    for function in (with_session, with_cursor):
        with pytest.raises(quark.JobFailed, match=PROBLEM):
            await result_of(quark_cluster, function)
    engine.dispose()


@pytest.mark.parametrize("is_rolled_back", [False, True], ids=["plain", "in the transaction of a test"])
async def test_a_step_that_commits_and_then_reads_is_stored(database, quark_cluster, is_rolled_back):
    engine = sqlalchemy.create_engine("postgresql+psycopg:" + database.url.partition(":")[2])

    def add(session):
        session.add(invoice := Invoice(item=7))
        session.commit()
        return invoice.item

    def order():
        with orm.Session(connection if is_rolled_back else engine) as session:
            return quark.step("write", add, session).blocking()

    with engine.connect() as connection:
        connection.begin()
        assert await result_of(quark_cluster, order) == 7
    engine.dispose()
