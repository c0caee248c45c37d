"""Atomic code whose transaction is lost has failed, also where the store is not in that transaction."""

import contextlib

import psycopg
import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, mapped_column, sessionmaker

import quark
import quark.sqlalchemy
from django_project import MODELS, project  # noqa: F401
from drivers import database, driver, one_driver, server  # noqa: F401
from quark.testing import Cluster
from support import LIMIT

ONCE = quark.Retry(attempts=1)
INVOICE = "INSERT INTO invoice VALUES ('ann', 1, 1)"
both_stores = pytest.mark.parametrize("is_joined", [True, False], ids=["same database", "test cluster"])


@contextlib.asynccontextmanager
async def silo_of(database, is_joined, task):
    with contextlib.nullcontext() if is_joined else Cluster() as cluster:
        async with database.silo(tasks=[task]) if is_joined else cluster.silo("a", tasks=[task]):
            yield


@both_stores
async def test_a_task_that_swallows_an_error_of_postgresql_fails(database, driver, is_joined):
    def blocking() -> None:
        driver.execute(INVOICE)
        with contextlib.suppress(Exception):
            driver.execute(INVOICE)

    async def awaited() -> None:
        await driver.execute(INVOICE)
        with contextlib.suppress(Exception):
            await driver.execute(INVOICE)

    bill = quark.task(retry=ONCE)(driver.atomic(awaited if driver.is_async else blocking))
    async with silo_of(database, is_joined, bill):
        with pytest.raises(quark.JobFailed, match="transaction is aborted"):
            await (await bill.astart()).result(LIMIT)
    assert database.invoices() == []


@both_stores
@one_driver
async def test_a_task_that_asks_its_driver_for_a_rollback_fails(database, driver, is_joined):
    @quark.task(retry=ONCE)
    @driver.atomic
    def bill() -> None:
        raise psycopg.Rollback

    async with silo_of(database, is_joined, bill):
        with pytest.raises(quark.JobFailed, match="has rolled its transaction back"):
            await (await bill.astart()).result(LIMIT)


class Base(DeclarativeBase):
    pass


class User(Base):
    __tablename__ = "user"
    id = mapped_column(sqlalchemy.Integer, primary_key=True)
    name = mapped_column(sqlalchemy.Text, unique=True)


def add_twice(session, way):
    session.add(User(name="ann"))
    session.flush()
    with contextlib.suppress(sqlalchemy.exc.IntegrityError):
        with session.begin_nested() if way in ("savepoint", "commit") else contextlib.nullcontext():
            session.add(User(name="ann"))
            session.flush()
    if way in ("rollback", "commit"):
        getattr(session, way)()


@pytest.mark.parametrize("is_async", [False, True], ids=["def", "async"])
@pytest.mark.parametrize(
    ("way", "status"), [("swallow", "failed"), ("rollback", "failed"), ("savepoint", "done"), ("commit", "done")]
)
async def test_with_sqlalchemy_on_sqlite_a_task_is_done_only_with_its_rows(
    quark_cluster, tmp_path, is_async, way, status
):
    engine = sqlalchemy.create_engine(f"sqlite:///{tmp_path}/db", poolclass=sqlalchemy.NullPool)
    async_engine = create_async_engine(f"sqlite+aiosqlite:///{tmp_path}/db", poolclass=sqlalchemy.NullPool)
    Base.metadata.create_all(engine)

    @quark.sqlalchemy.atomic(sessionmaker(engine))
    def blocking() -> None:
        add_twice(quark.sqlalchemy.session(), way)

    @quark.sqlalchemy.atomic(async_sessionmaker(async_engine))
    async def awaited() -> None:
        await quark.sqlalchemy.session().run_sync(add_twice, way)

    register = quark.task(retry=ONCE)(awaited if is_async else blocking)
    async with quark_cluster.silo("a", tasks=[register]):
        job = await register.astart()
        with contextlib.suppress(quark.JobFailed):
            await job.result(LIMIT)
        assert await job.status() == status
    with engine.connect() as connection:
        assert connection.scalars(sqlalchemy.select(User.name)).all() == (["ann"] if status == "done" else [])


TASKS = """
import contextlib, quark, quark.django
from django.db import IntegrityError, transaction
from .models import Row

ONCE = quark.Retry(attempts=1)

@quark.task(retry=ONCE)
@quark.django.atomic
def add_twice(id: int, has_savepoint: bool) -> None:
    Row.objects.create(id=id)
    with contextlib.suppress(IntegrityError), transaction.atomic() if has_savepoint else contextlib.nullcontext():
        Row.objects.create(id=id)

@quark.django.atomic
def book() -> None:
    Row.objects.create(id=3)
    with contextlib.suppress(IntegrityError):
        Row.objects.create(id=3)

@quark.task
def workflow() -> None:
    quark.step("book", book).retry(ONCE).blocking()
"""
STARTS = """
import contextlib, quark
from shop.tasks import Row, add_twice, workflow

for job in (add_twice.start(1, False), add_twice.start(2, True), workflow.start()):
    with contextlib.suppress(quark.JobFailed):
        job.result(20)
    print(job.status(), "TransactionManagementError" in str(job.info().error))
print(*Row.objects.values_list("id", flat=True))
"""


def test_with_django_on_sqlite_a_task_or_a_step_is_done_only_with_its_rows(project):
    project.write({**MODELS, "shop/tasks.py": TASKS})
    project.database = {"ENGINE": "django.db.backends.sqlite3", "NAME": str(project.folder / "db.sqlite3")}
    project.configure()
    project.migrate()
    with project.silo("--max-tasks", "1"):
        assert project.view(STARTS).splitlines() == ["failed True", "done False", "failed True", "2"]
