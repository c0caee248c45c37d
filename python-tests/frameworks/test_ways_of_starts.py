"""Each option of a start means the same on each way of a start, and in an export."""

import asyncio
import json
import time
from datetime import datetime, timedelta, timezone

import psycopg
import pytest

import quark
import quark.admin
import quark.sql
from command_for_tests import ENVIRONMENT, run
from drivers import database, server  # noqa: F401
from quark import step
from support import LIMIT, eventually

OPTIONS = {"priority": 7, "queue": "big", "fairness_key": "acme", "context": {"request": "r-ä"}}
LATER = datetime(2100, 1, 1, tzinfo=timezone.utc)


@quark.task(retry=quark.Retry(attempts=1))
def probed(what: str) -> dict[str, str]:
    while what == "hangs" and not quark.current_request().is_abandoned:
        time.sleep(0.01)
    return quark.current_job().context


def decoded(options):
    """Returns the task with options that have come as arguments."""
    times = {name: datetime.fromisoformat(value) for name, value in options.items() if value == LATER.isoformat()}
    return probed.using(**{**options, **times})


@quark.task(retry=quark.Retry(attempts=1))
async def with_child(what: str, options: dict) -> None:
    await step("child", decoded(options), what)


@quark.task(retry=quark.Retry(attempts=1))
async def with_compensation(what: str, options: dict) -> None:
    await step("step", int).undo(decoded(options), what)
    raise ValueError("so that it compensates")


class Starter(quark.Actor[None]):
    async def start(self, what: str, options: dict) -> None:
        await self.enqueue(decoded(options), what)


def in_transaction(db, start):
    with psycopg.connect(db.url) as connection, connection.transaction():
        start(connection)


def from_sql(db, what, options):
    options = dict(options)
    id, sql = options.pop("id", None), "SELECT quark.start_task_with('probed', %s, %s, id => %s, cluster => %s)"
    db.rows(sql, json.dumps([what]), json.dumps(options), id, db.cluster)


def command(db, *words, **more):
    env = {**ENVIRONMENT, "QUARK_STORAGE": db.url, "QUARK_MEMBERSHIP": "", "QUARK_CLUSTER": db.cluster}
    ended = run(*words, env=env, **more)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


def from_command(db, what, options):
    words = [f"--context={name}={text}" for name, text in options.get("context", {}).items()]
    words += [f"--{name.replace('_', '-')}={value}" for name, value in options.items() if name != "context"]
    command(db, "call", "probed", what, "--task", "--enqueue", *words)


async def start(way, db, silo, what, **options):
    task = decoded(options)
    if way == "direct":
        await task.astart(what)
    elif way == "many":
        await quark.astart_many([task.prepare(what)])
    elif way == "transaction":
        await asyncio.to_thread(in_transaction, db, lambda connection: quark.sql.start(connection, task, what))
    elif way == "many in a transaction":
        prepared = [task.prepare(what)]
        await asyncio.to_thread(in_transaction, db, lambda connection: quark.sql.start_many(connection, prepared))
    elif way == "turn":
        await silo.actor(Starter, "1").start(what, options)
    elif way == "child":
        await with_child.astart(what, options)
    elif way == "compensation":
        await with_compensation.astart(what, options)
    elif way == "schedule":
        task = task.using(id=options.get("id", what))
        await task.prepare(what).aschedule(every=timedelta(days=1))
        admin = quark.admin.Admin(db.url, db.cluster)
        await asyncio.to_thread(admin.run_now, probed, id=options.get("id", what))
    else:
        await asyncio.to_thread(from_sql if way == "sql" else from_command, db, what, options)


async def row_of(db, what, status):
    """Waits until the job with this argument has a status, and returns its id and the columns of its options."""
    sql = """SELECT job, priority, queue, fairness_key, delayed_until FROM quark.jobs
        WHERE cluster = %s AND type = 'probed' AND arguments->>0 = %s AND status = %s
        AND (status <> 'queued' OR delayed_until IS NOT NULL)"""
    [row] = await eventually(lambda: asyncio.to_thread(db.rows, sql, db.cluster, what, status))
    return row


WAYS = ["direct", "many", "transaction", "many in a transaction", "turn", "child", "compensation", "schedule", "sql"]


@pytest.fixture
def db(database, monkeypatch):
    monkeypatch.setenv("QUARK_CLUSTER", database.cluster)
    return database


@pytest.mark.parametrize("way", [*WAYS, "command"])
async def test_each_option_holds(db, way):
    tasks = [probed, with_child, with_compensation]
    async with db.silo(Starter, tasks=tasks, membership=db.url, queues=["default", "big"]) as silo:
        expiry = {} if way == "compensation" else {"expires": 3600}
        await start(way, db, silo, "plain", **OPTIONS, **expiry)
        job, *columns = await row_of(db, "plain", "done")
        assert columns == [7, "big", "acme", None]
        assert await probed.ajob(job).result(LIMIT) == OPTIONS["context"]

        await start(way, db, silo, "hangs", attempt_timeout=0.05)
        timed_out, *_ = await row_of(db, "hangs", "failed")
        assert "took longer than attempt_timeout=0.05" in (await probed.ajob(timed_out).info()).error

        await start(way, db, silo, "delayed", id="x", delay=3600 if way == "schedule" else LATER.isoformat())
        delayed, *_, until = await row_of(db, "delayed", "queued")
        assert until == LATER or way == "schedule" and until > quark.now() + timedelta(minutes=50)

        # A child and a compensation stand for nothing but themselves, and a schedule skips while its last job is open.
        if way not in ("child", "compensation", "schedule"):
            await start(way, db, silo, "replaced", id="x", if_exists="replace", context={"new": "1"})
            assert await probed.ajob(delayed).result(LIMIT) == {"new": "1"}

        if expiry:
            # It waits behind a job in a queue that no worker takes.
            await probed.using(id="y", queue="nobody's").astart("first")
            await start(way, db, silo, "late", id="y", expires=0.001)
            sql = "SELECT job FROM quark.jobs WHERE cluster = %s AND type = 'probed' AND arguments->>0 = 'late'"
            [(late,)] = await eventually(lambda: asyncio.to_thread(db.rows, sql, db.cluster))
            with pytest.raises(quark.JobCancelled, match="has expired"):
                await probed.ajob(late).result(LIMIT)


async def test_an_export_keeps_the_options(db, tmp_path):
    async with db.silo(tasks=[with_child]):
        kept = await probed.using(id=1, **OPTIONS, expires=LATER).astart("kept")
        late = await probed.using(expires=0.001).astart("late")
    storage = f"sqlite:{tmp_path}/copy.db"
    exported = await asyncio.to_thread(command, db, "state", "export")
    await asyncio.to_thread(command, db, "state", "import", "--storage", storage, input=exported)
    async with db.silo(tasks=[probed], storage=storage, queues=["big"]):
        assert await probed.ajob(kept.id).result(LIMIT) == OPTIONS["context"]
        assert await probed.ajob(late.id).status() == "cancelled"


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ([], "options=[]: must be an object"),
        ({"eta": 1}, 'option="eta": is unknown'),
        ({"delay": "2030-01-01T08:00"}, 'delay="2030-01-01T08:00": must be a number of seconds, or a time with a'),
        ({"expires": 0}, "expires=0: must be above 0"),
        ({"expires": "2020-01-01T08:00Z", "delay": 60}, 'expires="2020-01-01T08:00Z": must be later than the end'),
        ({"attempt_timeout": 0}, "attempt_timeout=0: must be a number of seconds above 0"),
        ({"attempt_timeout": "5"}, 'attempt_timeout="5": must be a number of seconds above 0'),
        ({"attempt_timeout": 1e9}, "attempt_timeout=1000000000.0: must be a number of seconds above 0, and at most"),
        ({"priority": 1.5}, "priority=1.5: must be a whole number"),
        ({"priority": 101}, "priority=101: must be -100 to 100"),
        ({"if_exists": "skip"}, "if_exists='skip': needs an id"),
        ({"queue": ""}, 'queue="": must have 1 to 255 bytes'),
        ({"queue": "x" * 256}, f'queue="{"x" * 79}: must have 1 to 255 bytes'),
        ({"fairness_key": "ä" * 128}, f'fairness_key="{"ä" * 79}: must have 1 to 255 bytes'),
        ({"queue": "mail,big"}, 'queue="mail,big": must have no comma'),
        ({"fairness_key": 7}, "fairness_key=7: must be a string"),
        ({"context": {"user": 7}}, 'context: the entry "user" must be a string'),
        ({"context": {"a": "ä" * 2048}}, "context: has 4097 bytes, the limit is 4096"),
    ],
)
def test_sql_refuses_a_bad_option_by_its_name(db, options, message):
    with pytest.raises(psycopg.errors.InvalidParameterValue) as refusal:
        db.rows("SELECT quark.start_task_with('probed', '[]', %s, cluster => %s)", json.dumps(options), db.cluster)
    assert str(refusal.value).startswith(message)


def test_each_function_of_sql_takes_a_key_of_1024_bytes_and_no_longer_one(db):
    tasks = ["start_task('probed'", "start_task_with('probed'", "signal_task('probed', 'x', 'go'"]
    for call in [*tasks, *(f"{name}('Starter', '{name}', 'start'" for name in ("enqueue", "start", "start_job"))]:
        sql = f"SELECT quark.{call}, key => %s, cluster => %s)"
        db.rows(sql, "ä" * 512, db.cluster)
        with pytest.raises(psycopg.errors.InvalidParameterValue, match='^key="ä+": must have 1 to 1024 bytes'):
            db.rows(sql, "ä" * 513, db.cluster)
