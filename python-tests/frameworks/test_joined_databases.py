"""A transaction is joined only if its database is the store."""

import asyncio
import contextlib
import secrets

import pytest

import quark
from drivers import Database, database, driver, server  # noqa: F401
from quark._runtime import logging
from quark._sql import joining
from support import LIMIT, own_postgres

with_hooks = pytest.mark.parametrize("driver", ["SqlAlchemy", "AsyncSqlAlchemy", "Django"], indirect=True)
without_hooks = pytest.mark.parametrize("driver", ["Psycopg", "AsyncPsycopg", "Asyncpg"], indirect=True)


@quark.task
def welcome_customer(name: str) -> str:
    return name


@pytest.fixture(scope="module")
def copy(server):
    """A database with the same schema and the same id of its store, as after a move."""
    Database(server.rpartition("/")[0] + "/template1").rows("CREATE DATABASE moved")
    moved = Database(server.rpartition("/")[0] + "/moved")
    moved.rows(quark._quark.postgres_schema())
    [(id,)] = Database(server).rows("SELECT id FROM quark.format WHERE part = 'store'")
    moved.rows("UPDATE quark.format SET id = %s WHERE part = 'store'", id)
    return moved


@pytest.fixture(autouse=True)
def settings(database, monkeypatch):
    monkeypatch.setattr(logging, "_warned", set())
    monkeypatch.setattr(joining, "_answers", {})
    quark.configure(cluster=database.cluster)
    yield
    quark.configure(storage=None, cluster=None)


def has(database, job):
    return bool(database.rows("SELECT 1 FROM quark.jobs WHERE job = %s", job))


def is_joined(database, job):
    return database.rows("SELECT sender FROM quark.job WHERE job = %s", bytes.fromhex(job[-32:])) == [("transactions",)]


@with_hooks
async def test_a_start_goes_to_the_database_that_the_settings_name(driver, database, copy):
    quark.configure(storage=copy.url)
    lost = await driver.send("start", welcome_customer, "Bob", commits=False)
    job = await driver.send("start", welcome_customer, "Ann")
    assert (has(database, job), has(copy, job), has(copy, lost)) == (False, True, False)


@pytest.mark.slow
@pytest.mark.parametrize("driver", ["SqlAlchemy"], indirect=True)
async def test_a_database_of_the_same_name_on_another_server_is_another(driver, database):
    with own_postgres() as other:
        quark.configure(storage=other)
        job = await driver.send("start", welcome_customer, "Ann")
        assert has(Database(other), job) and not has(database, job)


async def test_the_store_is_joined_under_any_url(driver, database):
    quark.configure(storage=database.url + ("&" if "?" in database.url else "?") + "application_name=other")
    assert is_joined(database, await driver.send("start", welcome_customer, "Ann"))


@with_hooks
async def test_the_variable_names_the_store_as_the_code_does(driver, database, copy, monkeypatch):
    monkeypatch.setenv("QUARK_STORAGE", copy.url)
    job = await driver.send("start", welcome_customer, "Ann")
    assert has(copy, job) and not has(database, job)


@with_hooks
async def test_the_store_of_a_worker_in_this_process_is_that_of_its_transactions(driver, database, copy):
    async with database.silo(tasks=[welcome_customer], storage=copy.url):
        job = await driver.send("start", welcome_customer, "Ann")
    assert has(copy, job) and not has(database, job)


@with_hooks
async def test_a_start_fails_until_the_store_can_be_asked(driver, database):
    name = f"later_{secrets.token_hex(6)}"
    later = Database(f"{database.url.rpartition('/')[0]}/{name}")
    quark.configure(storage=later.url)
    with pytest.raises(quark.StorageUnavailableError):
        await driver.send("start", welcome_customer, "Ann")
    database.rows(f"CREATE DATABASE {name}")
    assert has(later, await driver.send("start", welcome_customer, "Bob"))


@without_hooks
async def test_a_driver_without_a_hook_refuses_a_store_elsewhere(driver, database, copy):
    quark.configure(storage=copy.url)
    with pytest.raises(quark.InvalidArgumentError, match="is not the store of this process"):
        await driver.send("start", welcome_customer, "Ann")


@pytest.mark.parametrize("driver", ["Psycopg"], indirect=True)
async def test_the_store_is_asked_with_the_credentials_of_its_silo(driver, database):
    asked = []
    async with database.silo(tasks=[welcome_customer], postgres_credentials=lambda: asked.append(1) or "unused"):
        await (await welcome_customer.astart("Ann")).result(LIMIT)
        asked.clear()
        assert is_joined(database, await driver.send("start", welcome_customer, "Bob")) and asked


@pytest.mark.parametrize("driver", ["SqlAlchemy", "Django"], indirect=True)
async def test_an_atomic_task_commits_by_itself_if_the_store_is_elsewhere(driver, database, copy):
    @quark.task(retry=quark.Retry(attempts=1))
    @driver.atomic
    def invoice() -> str:
        driver.execute("INSERT INTO invoice VALUES ('ann', 1, 1)")
        return welcome_customer.start("Ann").id

    quark.configure(storage=copy.url)
    async with database.silo(tasks=[invoice, welcome_customer], storage=copy.url):
        started = await (await invoice.astart()).result(LIMIT)
        assert await welcome_customer.ajob(started).result(LIMIT) == "Ann"
    assert database.invoices() == [("ann", 1, 1)] and not has(database, started)


@pytest.mark.parametrize("driver", ["Django"], indirect=True)
@pytest.mark.parametrize("eager", [None, True])
async def test_a_transaction_of_django_that_postgres_has_aborted_starts_nothing(driver, tmp_path, caplog, eager):
    from django.db import DatabaseError

    def fail(around=contextlib.nullcontext):
        with contextlib.suppress(DatabaseError), around():
            driver.execute("INSERT INTO customer VALUES ('ann')")

    def stored():
        jobs = {}
        with driver.transaction():
            jobs["before"] = driver.module.start(welcome_customer, "before")
            fail()
        with driver.transaction():
            fail()
            jobs["after"] = driver.module.start(welcome_customer, "after")
        with driver.transaction():
            jobs["rescued"] = driver.module.start(welcome_customer, "rescued")
            fail(driver.savepoint)
        for name, job in jobs.items():
            with contextlib.suppress(quark.InvalidArgumentError):
                welcome_customer.job(job).status()
                yield name

    quark.configure(storage=f"sqlite:{tmp_path}/jobs.db", eager=eager)
    try:
        assert await asyncio.to_thread(list, stored()) == ["rescued"]
    finally:
        quark.configure(eager=None)
    assert caplog.text.count("because PostgreSQL rolls it back") == 2
