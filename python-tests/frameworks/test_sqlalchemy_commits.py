"""What follows the commit of SQLAlchemy: the starts where the store is elsewhere, and otherwise a hint."""

import asyncio
import contextlib
import runpy
import sqlite3

import psycopg
import pytest
import sqlalchemy
from sqlalchemy import text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.ext.horizontal_shard import ShardedSession
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

import quark
import quark.sqlalchemy
from drivers import Rollback, database, driver, server  # noqa: F401
from quark import _quark
from support import LIMIT

TABLES = """
CREATE TABLE users (id int PRIMARY KEY);
CREATE TABLE mails (user int REFERENCES users DEFERRABLE INITIALLY DEFERRED)"""


class Base(DeclarativeBase): ...


class User(Base):
    __tablename__ = "users"
    id: Mapped[int] = mapped_column(primary_key=True)


@quark.task
def greet_user(name: str) -> str:
    return name


@quark.task
async def wait_for_payment() -> int:
    return await quark.until("paid")


class App:
    """An application on SQLite, whose store is another file or that of a test cluster."""

    def __init__(self, path, cluster):
        self.path, self._cluster = path, cluster
        with contextlib.closing(sqlite3.connect(path)) as connection:
            connection.executescript(TABLES)
        self.engine = sqlalchemy.create_engine(f"sqlite:///{path}")
        sqlalchemy.event.listen(self.engine, "connect", lambda raw, _: raw.execute("PRAGMA foreign_keys = ON"))

    def silo(self, *tasks):
        store = self._cluster.url if self._cluster else f"sqlite:{self.path}-jobs"
        membership = self._cluster.url if self._cluster else f"memory://{self.path.parent.name}"
        return quark.Silo(membership=membership, storage=store, tasks=tasks)

    def stored(self, **jobs):
        """Returns the names of those jobs that exist."""
        found = []
        for name, job in jobs.items():
            with contextlib.suppress(quark.InvalidArgumentError):
                greet_user.job(job).status()
                found.append(name)
        return found


@pytest.fixture(params=["file", "test cluster"])
def app(request, tmp_path):
    quark.configure(storage=f"sqlite:{tmp_path}/app.db-jobs")
    app = App(tmp_path / "app.db", None if request.param == "file" else request.getfixturevalue("quark_cluster"))
    yield app
    app.engine.dispose()
    quark.configure(storage=None)


only_file = pytest.mark.parametrize("app", ["file"], indirect=True)
WAYS = {"session": Session, "connection": sqlalchemy.Engine.connect}


@pytest.mark.parametrize("way", WAYS)
def test_only_the_starts_of_committed_transactions_and_savepoints_count(app, way):
    jobs = {}

    def start(name):
        jobs[name] = quark.sqlalchemy.start(session, greet_user, name)

    with WAYS[way](app.engine) as session:
        start("rolled_back")
        session.rollback()
        with contextlib.suppress(Rollback), session.begin_nested():
            with session.begin_nested():
                start("first_in_lost_savepoint")
            raise Rollback
        start("plain")
        with session.begin_nested():
            start("in_savepoint")
            with contextlib.suppress(Rollback), session.begin_nested():
                start("in_lost_savepoint")
                raise Rollback
        session.commit()
        assert app.stored(**jobs) == ["plain", "in_savepoint"]
        with session.begin_nested():
            start("never_committed")
    assert app.stored(**jobs) == ["plain", "in_savepoint"]


@only_file
@pytest.mark.parametrize("way", WAYS)
def test_nothing_is_stored_before_the_commit_nor_if_that_fails(app, way):
    with WAYS[way](app.engine) as session:
        session.execute(text("INSERT INTO mails VALUES (7)"))
        job = quark.sqlalchemy.start(session, greet_user, "Ann")
        assert not app.stored(job=job)
        with pytest.raises(sqlalchemy.exc.IntegrityError):
            session.commit()
        session.rollback()
        session.execute(text("INSERT INTO users VALUES (7)"))
        session.commit()
    assert not app.stored(job=job)


@only_file
def test_a_session_within_the_transaction_of_a_connection_commits_with_that(app):
    with app.engine.begin() as connection:
        with Session(connection) as session, session.begin():
            job = quark.sqlalchemy.start(session, greet_user, "Ann")
        assert not app.stored(job=job)
    assert app.stored(job=job)


@only_file
def test_a_hook_that_raises_loses_no_start(app):
    sessions = scoped_session(sessionmaker(app.engine))
    sqlalchemy.event.listen(sessions, "after_commit", lambda session: 1 / 0)
    job = quark.sqlalchemy.start(sessions, greet_user, "Ann")
    with pytest.raises(ZeroDivisionError):
        sessions.commit()
    sessions.remove()
    assert app.stored(job=job)


@only_file
@pytest.mark.parametrize("way", WAYS)
def test_the_commit_raises_the_error_of_the_store_and_keeps_its_rows(app, way, tmp_path, caplog):
    (tmp_path / "damaged.db").write_text("no database" * 100)
    quark.configure(storage=f"sqlite:{tmp_path}/damaged.db")
    with pytest.raises(quark.QuarkError), WAYS[way](app.engine) as session, session.begin():
        session.execute(text("INSERT INTO users VALUES (7)"))
        quark.sqlalchemy.start(session, greet_user, "Ann")
    assert "although its transaction has committed" in caplog.text
    with app.engine.connect() as connection:
        assert connection.scalar(text("SELECT id FROM users")) == 7


@only_file
def test_an_engine_without_transactions_is_refused(app):
    with Session(app.engine.execution_options(isolation_level="AUTOCOMMIT")) as session:
        with pytest.raises(quark.InvalidArgumentError, match="is in no transaction"):
            quark.sqlalchemy.start(session, greet_user, "Ann")


def sharded(engine):
    return ShardedSession(
        shards={7: engine},
        shard_chooser=lambda mapper, row, **_: row.id,
        identity_chooser=lambda *_, **__: [7],
        execute_chooser=lambda context: [7],
    )


@only_file
def test_a_session_that_starts_nothing_is_left_alone(app):
    with sharded(app.engine) as session, session.begin():
        session.add(User(id=7))
        session.flush()
        assert session.info == {}
    with app.engine.connect() as connection:
        assert connection.scalar(text("SELECT id FROM users")) == 7


@only_file
def test_a_session_without_one_engine_names_the_connection_that_can_start_a_task(app):
    several = Session(binds={User: app.engine, sqlalchemy.table("other"): sqlalchemy.create_engine("sqlite://")})
    for session in (sharded(app.engine), several):
        with session, pytest.raises(quark.InvalidArgumentError, match=r"session: has no `bind`.*bind_arguments"):
            quark.sqlalchemy.start(session, greet_user, "Ann")
    with several, several.begin():
        job = quark.sqlalchemy.start(several.connection(bind_arguments={"mapper": User}), greet_user, "Ann")
        assert not app.stored(job=job)
    assert app.stored(job=job)


if hasattr(Session(), "binds"):  # From SQLAlchemy 2.1 on.

    @only_file
    def test_binds_with_one_engine_or_connection_count_as_its_bind(app):
        with Session(binds={Base: app.engine}) as session, session.begin():
            own = quark.sqlalchemy.start(session, greet_user, "Ann")
        with app.engine.begin() as connection:
            with Session(binds={Base: connection}) as session, session.begin():
                joined = quark.sqlalchemy.start(session, greet_user, "Bob")
            assert app.stored(own=own, joined=joined) == ["own"]
        assert app.stored(joined=joined)


@pytest.mark.parametrize("way", WAYS)
def test_a_transaction_that_postgres_has_aborted_starts_nothing_in_another_store(app, database, way, caplog):
    engine, jobs = sqlalchemy.create_engine("postgresql+psycopg:" + database.url.partition(":")[2]), {}
    with WAYS[way](engine) as session:
        for name, around in (("aborted", contextlib.nullcontext), ("rescued", session.begin_nested)):
            jobs[name] = quark.sqlalchemy.start(session, greet_user, name)
            with contextlib.suppress(sqlalchemy.exc.IntegrityError), around():
                session.execute(text("INSERT INTO customer VALUES ('ann')"))
            session.commit()
    engine.dispose()
    assert app.stored(**jobs) == ["rescued"]
    assert caplog.text.count("because PostgreSQL rolls it back") == 1


@only_file
async def test_an_aborted_transaction_of_an_async_driver_starts_nothing(app, database):
    engine, jobs = create_async_engine("postgresql+asyncpg:" + database.url.partition(":")[2]), {}
    for name, divisor in (("aborted", 0), ("committed", 1)):
        async with async_sessionmaker(engine).begin() as session:
            jobs[name] = await quark.sqlalchemy.start(session, greet_user, name)
            with contextlib.suppress(sqlalchemy.exc.DBAPIError):
                await session.execute(text(f"SELECT 1 / {divisor}"))
    await engine.dispose()
    assert await asyncio.to_thread(app.stored, **jobs) == ["committed"]


def test_an_old_sqlalchemy_is_refused_by_its_version(monkeypatch):
    monkeypatch.setattr(sqlalchemy, "__version__", "1.4.54")
    with pytest.raises(ImportError, match="needs SQLAlchemy 2, not 1.4.54"):
        runpy.run_path(quark.sqlalchemy.__file__)


async def test_an_async_session_starts_and_signals_a_job(app):
    engine = create_async_engine(f"sqlite+aiosqlite:///{app.path}")
    order, sessions = wait_for_payment.using(id=7), async_sessionmaker(engine)
    async with app.silo(wait_for_payment):
        async with sessions() as session:
            assert not await quark.sqlalchemy.signal(session, order, "paid", 1)
            job = await quark.sqlalchemy.start(session, order)
            with contextlib.suppress(Rollback):
                async with session.begin_nested():
                    assert await quark.sqlalchemy.signal(session, order, "paid", 2)
                    raise Rollback
            assert await quark.sqlalchemy.signal(session, order, "paid", 3)
            await session.commit()
        assert await order.ajob(job).result(LIMIT) == 3
    await engine.dispose()


@pytest.mark.parametrize("is_async", [False, True])
async def test_an_atomic_task_starts_another_only_in_the_attempt_that_commits(app, is_async):
    engine, attempts = create_async_engine(f"sqlite+aiosqlite:///{app.path}"), {}

    def fail_once(job):
        attempts[f"attempt_{len(attempts) + 1}"] = job.id
        if len(attempts) == 1:
            raise Rollback

    @quark.sqlalchemy.atomic(sessionmaker(app.engine))
    def blocking() -> None:
        quark.sqlalchemy.session().execute(text("INSERT INTO users VALUES (7)"))
        fail_once(greet_user.start("Ann"))

    @quark.sqlalchemy.atomic(async_sessionmaker(engine))
    async def awaited() -> None:
        await quark.sqlalchemy.session().execute(text("INSERT INTO users VALUES (7)"))
        fail_once(await greet_user.astart("Ann"))

    sign_up = quark.task(retry=quark.Retry(attempts=2, pauses=(0.01, 0.01)))(awaited if is_async else blocking)
    async with app.silo(sign_up):
        await (await sign_up.astart()).result(LIMIT)
        assert await asyncio.to_thread(app.stored, **attempts) == ["attempt_2"]
    await engine.dispose()


@only_file
@pytest.mark.parametrize("driver", ["SqlAlchemy"], indirect=True)
async def test_postgres_starts_its_tasks_in_another_store_that_is_configured(app, driver):
    job = await driver.send("start", greet_user, "Ann")
    assert await greet_user.ajob(job).status() == "queued"


@pytest.mark.parametrize("driver", ["SqlAlchemy", "AsyncSqlAlchemy"], indirect=True)
async def test_postgres_gets_a_hint_after_a_commit_and_none_after_a_rollback(database, driver, request):
    @quark.task
    def rolled_back() -> None: ...

    keywords = psycopg.conninfo.make_conninfo("", **psycopg.conninfo.conninfo_to_dict(database.url))
    quark.configure(storage=keywords, cluster=database.cluster)
    request.addfinalizer(lambda: quark.configure(storage=None, cluster=None))
    channel, payload = _quark.postgres_hint(database.cluster, greet_user.name)
    with psycopg.connect(database.url, autocommit=True) as listener:
        listener.execute(psycopg.sql.SQL("LISTEN {}").format(psycopg.sql.Identifier(channel)))
        await driver.send("start", rolled_back, commits=False)
        await driver.send("start", greet_user, "Ann")
        assert [hint.payload for hint in listener.notifies(timeout=LIMIT, stop_after=1)] == [payload]
