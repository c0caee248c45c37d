"""A job that is started and cancelled in one transaction never begins."""

import asyncio
import contextlib

import psycopg
import pytest
import sqlalchemy
from sqlalchemy.orm import sessionmaker

import quark
import quark.admin
import quark.sqlalchemy
from django_project import project, shop  # noqa: F401
from drivers import Rollback, database, driver, server  # noqa: F401
from quark._tasks.handles import TaskHandle
from support import LIMIT, until

runs = []


@quark.task(name="withdrawn_mail")
def mail(text: str) -> None:
    runs.append(text)


STARTS = {
    "plain": {},
    "id": {"id": 1},
    "key": {"idempotency_key": "k"},
    "skip": {"id": 2, "if_exists": "skip"},
    "replace": {"id": 3, "if_exists": "replace", "idempotency_key": "k"},
}


@pytest.fixture(autouse=True)
def dies_at_commit(monkeypatch):
    """Leaves out all that a handle does after the commit, as the death of its process would."""
    runs.clear()

    def find(self):
        raise ConnectionError("the process has died")

    @contextlib.contextmanager
    def dying():
        with monkeypatch.context() as patch:
            patch.setattr(TaskHandle, "_find", find)
            yield

    return dying


def start_and_cancel(savepoint):
    jobs = [mail.using(**options).start(name) for name, options in STARTS.items()]
    kept = mail.start("kept")
    jobs.append([mail.using(idempotency_key="twice").start("twice") for _ in range(2)][1])
    with savepoint():
        jobs.append(mail.start("in a savepoint"))
    for job in jobs:
        job.cancel()
    with contextlib.suppress(Rollback), savepoint():
        kept.cancel()
        raise Rollback
    return [job.id for job in (*jobs, kept)]


async def start_and_cancel_async(savepoint):
    jobs = [await mail.using(**options).astart(name) for name, options in STARTS.items()]
    kept = await mail.astart("kept")
    async with savepoint():
        jobs.append(await mail.astart("in a savepoint"))
    for job in jobs:
        await job.cancel()
    return [job.id for job in (*jobs, kept)]


async def check_fates(jobs, old):
    *cancelled, kept = map(mail.ajob, jobs)
    await kept.result(LIMIT)
    for job in (*cancelled, old):
        with pytest.raises(quark.JobCancelled):
            await job.result(LIMIT)
    assert runs == ["kept"]


@pytest.mark.parametrize(
    "driver", ["Psycopg", "AsyncPsycopg", "Asyncpg", "SqlAlchemy", "AsyncSqlAlchemy"], indirect=True
)
async def test_postgres_commits_the_cancellation_with_its_start(database, driver, monkeypatch, dies_at_commit):
    monkeypatch.setenv("QUARK_CLUSTER", database.cluster)
    monkeypatch.setenv("QUARK_STORAGE", database.url)
    async with database.silo(tasks=[mail]):
        old = await mail.using(id=3, delay=3600).astart("old")
        with dies_at_commit():
            if driver.is_async:
                jobs = await driver.atomic(start_and_cancel_async)(driver.savepoint)
            else:
                jobs = await asyncio.to_thread(driver.atomic(start_and_cancel), driver.savepoint)
        await check_fates(jobs, old)


@pytest.mark.parametrize("store", ["sqlite", "redis", "postgres"])
async def test_another_store_gets_both_in_one_commit(
    store, request, cluster_name, tmp_path, monkeypatch, dies_at_commit
):
    storage = f"sqlite:{tmp_path}/quark.db" if store == "sqlite" else request.getfixturevalue(f"{store}_url")
    monkeypatch.setenv("QUARK_CLUSTER", cluster_name)
    monkeypatch.setenv("QUARK_STORAGE", storage)
    engine = sqlalchemy.create_engine(f"sqlite:///{tmp_path}/shop.db")
    view = quark.sqlalchemy.atomic(sessionmaker(engine))(start_and_cancel)
    async with quark.Silo(membership=f"memory://{cluster_name}", storage=storage, tasks=[mail]):
        old = await mail.using(id=3, delay=3600).astart("old")
        with dies_at_commit():
            jobs = await asyncio.to_thread(view, lambda: quark.sqlalchemy.session().begin_nested())
        await check_fates(jobs, old)
        await asyncio.to_thread(quark.admin.Admin().jobs(mail, id=1, status="cancelled").run_again)
        await until("the new job has run", lambda: runs == ["kept", "id"])
    engine.dispose()


async def test_no_transaction_withdraws_the_start_of_another(database, monkeypatch):
    monkeypatch.setenv("QUARK_CLUSTER", database.cluster)
    monkeypatch.setenv("QUARK_STORAGE", database.url)
    with psycopg.connect(database.url) as older:
        older.execute("SELECT txid_current()")
        job = await mail.astart("of another")
        withdrawal = "SELECT quark.withdraw(%s, %s, %s, %s)", (database.cluster, *job.id.split(":"))
        older.execute(*withdrawal)
    database.rows(withdrawal[0], *withdrawal[1])
    async with database.silo(tasks=[mail]):
        await job.result(LIMIT)
    assert runs == ["of another"]


TASKS = """
import quark

@quark.task
def note(text: str) -> None:
    print(text)
"""
VIEW = """
import contextlib, quark.blocking
from unittest import mock
from django.db import transaction
from quark._tasks.handles import TaskHandle
from quark.django import _settings
from shop.tasks import note

store = dict(storage=_settings.location()[0], cluster=_settings.cluster())
with quark.blocking.Silo(membership="memory://shop", tasks=[note], **store):
    with mock.patch.object(TaskHandle, "_find"), transaction.atomic():
        cancelled, kept = note.start("too late"), note.start("kept")
        cancelled.cancel()
        with contextlib.suppress(KeyError), transaction.atomic():
            kept.cancel()
            raise KeyError
    kept.result(30)
    with contextlib.suppress(quark.JobCancelled):
        cancelled.result(30)
    print(cancelled.status())
"""


@pytest.mark.parametrize("engine", ["postgres", "sqlite"])
def test_django_commits_the_cancellation_with_its_start(shop, engine):
    if engine == "sqlite":
        shop.database = {"ENGINE": "django.db.backends.sqlite3", "NAME": str(shop.folder / "db.sqlite3")}
        shop.configure()
    shop.write({"shop/tasks.py": TASKS})
    shop.migrate()
    assert shop.view(VIEW).splitlines() == ["kept", "cancelled"]


def test_a_view_that_cannot_reach_the_tables_of_the_store_gets_no_error(shop):
    shop.write({"shop/tasks.py": TASKS})
    shop.migrate()
    refusal = '"_find", side_effect=quark.StorageUnavailableError("permission denied"))'
    assert shop.view(VIEW.replace('"_find")', refusal)).splitlines() == ["kept", "cancelled"]
