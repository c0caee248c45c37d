"""The change of a schedule outlasts a process that ends right after the commit of its transaction."""

import asyncio
import secrets

import pytest

import quark
from django_project import project  # noqa: F401
from drivers import Database, database, driver, server  # noqa: F401
from quark._tasks import schedules
from quark.admin import Admin
from support import LIMIT, own_postgres, until

DIGEST = """
import contextlib, os, quark
from django.db import connection, transaction

@quark.task
def digest(user: str) -> None: ...

def schedule(user, **times):
    digest.using(id=user).prepare(user).schedule(**times)

def crash_after_commit():
    commit = connection.commit
    connection.commit = lambda: (commit(), os._exit(0))
    return transaction.atomic()
"""


def view(project, code):
    return project.view(DIGEST + code)


def stored(project):
    return sorted((one.actor_id, one.every) for one in Admin(project.url, project.cluster).schedules())


def waiting(project):
    changes = "SELECT 1 FROM quark.message WHERE queue = quark.intake(%s)"
    return len(Database(project.url).rows(changes, f"{project.cluster} schedules"))


async def test_a_worker_stores_what_a_view_has_committed_before_its_crash(project):
    project.migrate()
    view(project, "schedule('ann', every=900); schedule('eve', every=900)")
    crash = """
with crash_after_commit():
    schedule('bob', cron='0 8 * * *', zone='Europe/Berlin')
    for minute in range(40):
        schedule('cy', cron=f'{minute} 9 * * *')
    schedule('dee', every=900)
    digest.using(id='ann').unschedule()
    with contextlib.suppress(KeyError), transaction.atomic():
        digest.using(id='eve').unschedule()
        raise KeyError
"""
    view(project, crash)
    quarter = dict(stored(project))["ann"]
    assert stored(project) == [("ann", quarter), ("eve", quarter)]

    options = {"membership": f"memory://{project.cluster}", "storage": project.url, "cluster": project.cluster}
    task = quark.task(name="other")(lambda: None)
    async with quark.Silo("a", tasks=[task], **options), quark.Silo("b", tasks=[task], **options):
        await until("an empty intake", lambda: not waiting(project))
    times = dict(stored(project))
    assert times.pop("bob").startswith("0 8 * * *") and times.pop("cy").startswith("39 9 * * *")
    assert times == {"dee": quarter, "eve": quarter}


def test_a_later_change_is_not_overtaken_by_one_that_waits_for_a_worker(project):
    project.migrate()
    view(project, "with crash_after_commit(): schedule('ann', every=900)")
    assert waiting(project) == 1
    view(project, "digest.using(id='ann').unschedule()")
    assert (stored(project), waiting(project)) == ([], 0)


def test_a_role_that_may_not_hand_it_in_stores_it_after_the_commit(project):
    project.migrate()
    role = f"web_{secrets.token_hex(4)}"
    code = f"""
connection.cursor().execute("CREATE ROLE {role}; GRANT USAGE ON SCHEMA quark TO {role}")
schedule('ann', every=900)
with transaction.atomic():
    connection.cursor().execute("SET LOCAL ROLE {role}")
    schedule('bob', every=900)
"""
    view(project, code)
    assert [user for user, _ in stored(project)] == ["ann", "bob"]


@quark.task
def reminded(user: str) -> None: ...


@pytest.mark.parametrize("driver", ["Psycopg", "Asyncpg", "SqlAlchemy", "AsyncSqlAlchemy"], indirect=True)
async def test_a_worker_stores_what_an_atomic_task_has_committed(database, driver, monkeypatch):
    def blocking() -> None:
        reminded.using(id="ann").prepare("ann").schedule(every=900)

    async def awaited() -> None:
        await reminded.using(id="ann").prepare("ann").aschedule(every=900)

    monkeypatch.setenv("QUARK_CLUSTER", database.cluster)
    monkeypatch.setattr(schedules.Change, "_store", lambda _, is_awaited: asyncio.sleep(0) if is_awaited else None)
    sign_up = quark.task(driver.atomic(awaited if driver.is_async else blocking))
    async with database.silo(tasks=[sign_up]):
        await (await sign_up.astart()).result(LIMIT)
        reminders = "SELECT id FROM quark.reminder WHERE cluster = %s"
        await until("the schedule", lambda: database.rows(reminders, database.cluster) == [("ann",)])


def test_the_change_that_commits_last_stays_whichever_was_made_first(project):
    project.migrate()
    code = """
import threading
from quark._tasks.schedules import Change

def slow_view():
    with transaction.atomic():
        store, Change._store = Change._store, lambda _: None
        schedule('ann', cron='0 7 * * *')
        Change._store = store

with transaction.atomic():
    schedule('ann', cron='0 8 * * *')
    (other := threading.Thread(target=slow_view)).start()
    other.join()
"""
    view(project, code)
    assert dict(stored(project))["ann"].startswith("0 8 * * *")


async def test_a_change_does_not_read_the_others_of_its_transaction(project):
    with own_postgres() as url:
        project = type(project)(project.folder, url, project.cluster)
        project.migrate()
        view(project, "with transaction.atomic():\n    for user in range(200): schedule(str(user), every=900)")
        others = "SELECT 1 FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
        await until("the statistics of its connections", lambda: not Database(url).rows(others))
        read = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relid = 'quark.message'::regclass"
        [(rows,)] = Database(url).rows(read)
        assert len(stored(project)) == 200 <= rows < 2_000
