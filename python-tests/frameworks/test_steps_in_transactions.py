"""No step is stored while its own changes wait for a later commit of SQLAlchemy."""

import asyncio
import contextlib

import pytest
import sqlalchemy
from sqlalchemy import orm

import quark
from drivers import database, driver, server  # noqa: F401
from support import LIMIT

PROBLEM = "the step 'work' has left changes in an open transaction"


class Base(orm.DeclarativeBase): ...


class Invoice(Base):
    __tablename__ = "invoice"
    item: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    number: orm.Mapped[int] = orm.mapped_column(default=0)


def insert(item):
    return sqlalchemy.insert(Invoice).values(item=item)


@pytest.fixture(params=["postgres", "sqlite"])
def engine(request, database, tmp_path):
    urls = {"postgres": "postgresql+psycopg:" + database.url.partition(":")[2], "sqlite": f"sqlite:///{tmp_path}/db"}
    engine = sqlalchemy.create_engine(urls[request.param])
    Base.metadata.create_all(engine)
    with engine.begin() as connection:
        connection.execute(insert(1))
    yield engine
    engine.dispose()


async def result_of(quark_cluster, function):
    task = quark.task(function)
    async with quark_cluster.silo("a", tasks=[task]):
        return await (await task.astart()).result(LIMIT)


def inserts(session, row):
    session.execute(insert(2))


def adds(session, row):
    session.add(Invoice(item=2))


def changes_its_argument(session, row):
    row.number = 5


def changes_what_it_has_read(session, row):
    session.scalars(sqlalchemy.select(Invoice)).one().number = 5


def ends_a_savepoint(session, row):
    with session.begin_nested():
        inserts(session, row)


def commits_and_reads(session, row):
    session.add(invoice := Invoice(item=7))
    session.commit()
    return invoice.item


def locks(session, row):
    session.scalars(sqlalchemy.select(Invoice).with_for_update()).all()


def finds_no_row(session, row):
    session.execute(sqlalchemy.delete(Invoice).where(Invoice.item == 99))


def rolls_a_savepoint_back(session, row):
    with contextlib.suppress(sqlalchemy.exc.IntegrityError), session.begin_nested():
        inserts(session, row)
        session.execute(insert(1))


def in_session(bind, work):
    def order():
        with orm.Session(bind) as session:
            quark.step("work", work, session, session.get(Invoice, 1)).blocking()

    return order


async def test_a_step_fails_if_its_changes_are_not_committed(engine, quark_cluster):
    ways = [inserts, adds, changes_its_argument, changes_what_it_has_read]
    # In sqlite3, a savepoint that comes before any write is a transaction of its own.
    for work in ways + [ends_a_savepoint] * (engine.name != "sqlite"):
        with pytest.raises(quark.JobFailed, match=PROBLEM):
            await result_of(quark_cluster, in_session(engine, work))


async def test_a_step_that_leaves_no_change_is_stored(engine, quark_cluster):
    for work in (commits_and_reads, locks, finds_no_row, rolls_a_savepoint_back):
        assert await result_of(quark_cluster, in_session(engine, work)) is None
    autocommit = engine.execution_options(isolation_level="AUTOCOMMIT")
    assert await result_of(quark_cluster, in_session(autocommit, inserts)) is None


@pytest.mark.parametrize("write", [inserts, adds])
async def test_no_attempt_runs_on_the_changes_of_the_last(engine, write, quark_cluster):
    def books(session, attempts):
        attempts.append(write(session, None))
        raise ConnectionError

    def order():
        attempts = []
        with orm.Session(engine) as session, pytest.raises(quark.StepFailed, match="an earlier attempt has left"):
            quark.step("work", books, session, attempts).retry(quark.Retry(attempts=2, pauses=(0.01, 0.01))).blocking()
        return len(attempts)

    assert await result_of(quark_cluster, order) == 1


async def test_the_transaction_around_a_test_does_not_count(engine, quark_cluster):
    with engine.connect() as connection:
        connection.begin()
        assert await result_of(quark_cluster, in_session(connection, commits_and_reads)) is None


@pytest.mark.parametrize("driver", ["AsyncSqlAlchemy"], indirect=True)
async def test_only_the_step_that_has_written_fails(database, driver, quark_cluster):
    has_written, is_stored = asyncio.Event(), asyncio.Event()

    async def write(session):
        await session.execute(insert(2))
        has_written.set()
        await is_stored.wait()

    async def beside(session):
        await quark.step("beside", lambda _: has_written.wait(), session)
        is_stored.set()

    async def order():
        async with driver.transaction() as session:
            await asyncio.gather(quark.step("work", write, session), beside(session))

    with pytest.raises(quark.JobFailed, match=PROBLEM):
        await result_of(quark_cluster, order)
    assert database.invoices() == []
