"""The program whose tasks Quark 0.3.0 has left in `quark-actors/testdata/0.3.0`, in every stored form and state.

It was run once, on the wheel of 9f139a37: `PYTHONPATH=python-tests python python-tests/actors/tasks_of_0_3.py`. The
files never change. The first argument of each job is a label that names its state, and `ids.json` has the ids that
the starts returned.

Ended jobs and aliases are forgotten after 72 hours. So the stores were written with the clock at `WRITTEN`, which is
decades ahead. A test advances its own clock to that time, and finds them equally fresh in any year until then.
"""

import asyncio
import contextlib
import dataclasses
import json
import os
import re
import sqlite3
import tempfile
import time
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from typing import Optional

import psycopg
import redis

import kept_stores
import quark
import quark.sql
from kept_stores import CLUSTER, TESTDATA, advance_to
from quark.admin import Admin
from quark.testing import Cluster
from support import OwnRedis, eventually, own_postgres, until

KEPT = TESTDATA / "0.3.0"
STEM = KEPT / "tasks"
WRITTEN = datetime(2090, 6, 1, 12, tzinfo=timezone.utc)
#: A test begins an hour after `WRITTEN`. By then a short wait has ended, and a long one has not.
SHORT, LONG = 1800, 12 * 3600
ONE = quark.Limit("one", at_once=1)
ONCE = quark.Retry(attempts=1)
TWICE = quark.Retry(attempts=2, pauses=(LONG, LONG), never=LookupError)

#: True while the files are written: some work then fails, and some hangs until its worker is killed.
is_writing = False
#: The label and the name of each piece of work that has run in this process.
runs = []
TASKS = []


class Declined(quark.ActorError):
    reason: str


@dataclasses.dataclass
class Parcel:
    item: str
    due: datetime
    seal: bytes
    price: Decimal


PARCEL = Parcel("grüner Tee", datetime(2031, 2, 3, 4, 5, 6, 7, timezone.utc), b"\x00\xff", Decimal("1.10"))


async def work(label: str, name: str, trouble: str = "") -> str:
    runs.append((label, name))
    if is_writing and trouble == "hangs":
        await asyncio.Event().wait()
    if is_writing and trouble:
        raise {"fails": OSError, "fails for good": LookupError}[trouble](f"{name} is down")
    return f"{name} of {label}"


def step(label, name, trouble=""):
    return quark.step(name, work, label, name, trouble)


def task(function, **options):
    """The prefix is there because all tasks of a process need different names."""
    TASKS.append(quark.task(name=f"kept_{function.__name__}", retry=TWICE, **options)(function))
    return TASKS[-1]


@task
async def plain(label: str, trouble: str = "") -> str:
    return await work(label, "plain", trouble)


@task
async def steps(label: str, trouble: str = "") -> list[str]:
    return [await step(label, "first"), await step(label, "second", trouble)]


@task
async def limited(label: str, trouble: str = "") -> str:
    await step(label, "first")
    return await step(label, "second", trouble).limit(ONE)


@task
async def sleep(label: str, seconds: int) -> str:
    await step(label, "first")
    await quark.sleep("night", seconds)
    return await step(label, "second")


@task
async def wait(label: str, timeout: Optional[int] = None) -> str:
    await step(label, "first")
    return await quark.until("go", timeout=timeout) or "too late"


@task
async def wait_twice(label: str) -> list[str]:
    return [await quark.until("ready"), await quark.until("go")]


@task
async def saga(label: str, end: str) -> None:
    await step(label, "reserve").undo(note.using(id=label), f"{label}: release")
    await step(label, "pay").undo(note.using(id=label), quark.RESULT)
    if end == "waits":
        await quark.until("go")
    if end == "refuses":
        raise Declined("no credit")
    await step(label, "ship", "fails for good")


@task
async def parent(label: str, child: str) -> str:
    await step(label, "first")
    return await quark.step("child", {"wait": wait, "note": note, "part": part}[child], f"child of {label}")


@task
async def pack(label: str, parcel: Parcel, due: datetime, seal: bytes, price: Decimal) -> Parcel:
    is_whole = (parcel, due, seal, price) == (PARCEL, PARCEL.due, PARCEL.seal, PARCEL.price)
    await work(label, "has its values" if is_whole else "has other values")
    return parcel


@task
async def repack(label: str) -> Parcel:
    async def fetch() -> Parcel:
        await work(label, "fetch")
        return PARCEL

    parcel = await quark.step("fetch", fetch)
    return dataclasses.replace(parcel, item=(await quark.until("go").returns(Parcel)).item)


async def slow(label: str) -> None:
    await step(label, "first")
    await quark.until("go")


slow = task(slow, timeout=LONG)


@quark.cron("0 12 1 6 *")
@task
async def yearly() -> str:
    await step("cron", "first")
    return await quark.until("go")


#: The first worker runs these. No worker runs the others while the files are written, except for `part`.
WORKED = list(TASKS)


@task
async def part(label: str) -> str:
    return await work(label, "part")


@task
def note(label: str) -> str:
    runs.append((label, "note"))
    return label


@task
def held(label: str) -> None:
    """An operator has paused the whole task."""
    runs.append((label, "held"))


@task
def collect(label: str, one: int, other: int = 2, *more: int, flag: bool = False, **named: Decimal) -> str:
    runs.append((label, "collect"))
    return repr((one, other, more, flag, named))


class Shop(quark.Actor[list[str]]):
    """Its state has the notes that it has got."""

    async def note(self, text: str) -> None:
        self.state.append(text)

    async def notes(self) -> list[str]:
        return self.state

    @quark.job
    async def serve(self, label: str, notes: int = 0) -> list[str]:
        await step(label, "first")
        await quark.until("noted", lambda: len(self.state) >= notes)
        return self.state

    async def start_tasks(self) -> None:
        self.enqueue(note, "turn")
        self.enqueue(note.using(delay=LONG), "turn, delayed")
        for number in (1, 2):
            self.enqueue(note.using(id="turn"), f"turn, {number} of an id")
        self.enqueue(note.using(id="turn skips", if_exists="skip"), "turn, skipped")
        self.enqueue(note.using(id="turn replaces", delay=LONG, if_exists="replace"), "turn, replacement")


#: The jobs that the first worker runs, with the status at which each stays.
STARTED = {
    "done": ("done", pack, PARCEL, PARCEL.due, PARCEL.seal, PARCEL.price),
    "done with key": ("done", steps.using(idempotency_key="request 1")),
    "refused": ("refused", saga, "refuses"),
    "failed": ("failed", plain, "fails for good"),
    "failed in a step": ("failed", steps, "fails for good"),
    "failed with undos": ("failed", saga, "fails"),
    "retry pending": ("failed", steps, "fails for good"),
    "cancelled": ("waiting", saga, "waits"),
    "cancellation pending": ("waiting", saga, "waits"),
    "has timeout": ("waiting", slow),
    "sleeping": ("waiting", sleep, LONG),
    "overslept": ("waiting", sleep, SHORT),
    "waits": ("waiting", wait.using(id="waits")),
    "waits with key": ("waiting", wait.using(idempotency_key="request 2")),
    "waits with timeout": ("waiting", wait, LONG),
    "waits with typed step": ("waiting", repack),
    "before another": ("waiting", wait.using(id="line")),
    "signal unread": ("waiting", wait),
    "signal read": ("waiting", wait_twice),
    "signal before its wait": ("waiting", wait_twice),
    "waits for child": ("waiting", parent, "wait"),
    "child queued": ("waiting", parent, "note"),
    "outcome unread": ("waiting", parent, "part"),
    "task pauses": ("waiting", plain, "fails"),
    "step pauses": ("waiting", steps, "fails"),
    "paused": ("waiting", sleep, SHORT),
    "running": ("running", plain, "hangs"),
    "running with steps": ("running", steps, "hangs"),
    "cancelled while running": ("running", plain, "hangs"),
    "holds slot": ("running", limited, "hangs"),
    "waits for slot": ("waiting", limited),
}


async def reaches(job, status):
    async def has_reached():
        return await job.status() == status

    await eventually(has_reached)


async def run_and_kill(cluster, options, jobs):
    """Leaves the jobs that have begun."""
    await advance_to(cluster, WRITTEN - timedelta(days=1))
    worker = cluster.silo("first", tasks=WORKED, actors=[Shop], **options)
    await worker.start()
    jobs["timed out"] = await slow.astart("timed out")
    await cluster.settle()
    await advance_to(cluster, WRITTEN + timedelta(seconds=1))
    await reaches(jobs["timed out"], "cancelled")
    await until("the cron has run", lambda: ("cron", "first") in runs)
    [jobs["cron"]] = [worker.job(job.id) async for job in worker.jobs(yearly)]

    shop = worker.actor(Shop, "open")
    await shop.note("tea")
    jobs["actor waits"] = await quark.start(shop.serve, "actor waits", 2)
    jobs["actor behind another"] = await quark.start(shop.serve, "actor behind another")
    for label, (status, started, *arguments) in STARTED.items():
        jobs[label] = await started.astart(label, *arguments)
        await reaches(jobs[label], status)
        if status == "running":
            await until("it hangs", lambda label=label: {(label, "plain"), (label, "second")} & set(runs))
    await jobs["signal read"].signal("ready", "early")
    await jobs["signal before its wait"].signal("go", "early")
    await jobs["cancelled"].cancel()
    await reaches(jobs["cancelled"], "cancelled")
    await reaches(jobs["actor waits"], "waiting")
    await asyncio.sleep(3)  # A task that has waited for 1 s is suspended.
    for label in ("waits for child", "child queued", "outcome unread"):
        jobs[f"child of {label}"] = worker.job((await jobs[label].steps())[-1].child)
    cluster.kill(worker)


async def start_directly(jobs):
    """Leaves jobs that have not begun."""

    async def start(label, started, *values, **names):
        jobs[label] = await started.astart(label, *values, **names)
        return jobs[label]

    await start("low priority", note.using(priority=-5))
    await start("queued", note)
    await start("high priority", note.using(priority=5))
    await start("queued with key", note.using(idempotency_key="request 3"))
    for number in (1, 2, 3):
        # Their priorities must not change their order.
        await start(f"{number} of an id", note.using(id="a:b/ü %", priority=number))
    await start("behind another", wait.using(id="line"))
    await start("delayed", note.using(delay=LONG))
    await start("delay has passed", note.using(id="late", delay=SHORT))
    await start("ahead of a delayed one", note.using(id="late"))
    await (await start("signal before first run", wait)).signal("go", "early")
    await (await start("cancelled before first run", note)).cancel()
    await start("paused before first run", note)
    await start("paused task", held)

    await start("by position", collect, 1, 5)
    await start("by keyword", collect, other=5, one=1, flag=True)
    await start("by default", collect, 1)
    await start("any number", collect, 1, 5, 6, 7, price=PARCEL.price)
    await start("typed", pack, PARCEL, PARCEL.due, seal=PARCEL.seal, price=PARCEL.price)

    for way in ("direct", "transaction"):
        await start(f"{way}, kept", note.using(id=f"{way} skips"))
        await start(f"{way}, replaced", note.using(id=f"{way} replaces", delay=SHORT))
    # These are not due, or a worker could take them before the turn's messages are read.
    await start("turn, kept", note.using(id="turn skips", delay=LONG))
    await start("turn, replaced", note.using(id="turn replaces", delay=LONG))
    await start("direct, skipped", note.using(id="direct skips", if_exists="skip"))
    await start("direct, replacement", note.using(id="direct replaces", delay=LONG, if_exists="replace"))


@contextlib.contextmanager
def sql_transaction(store):
    """Gives a connection on which Quark's SQL functions see the advanced clock. Nobody else sees that change."""
    ahead = round((quark.now().timestamp() - time.time()) * 1000)
    with psycopg.connect(store) as connection:
        # The releases that have written the kept stores have the second name.
        clock = "coalesce(to_regproc('quark.now_ms'), to_regproc('quark.now_1'))"
        [real] = connection.execute(f"SELECT pg_get_functiondef({clock})").fetchone()
        connection.execute(real.replace("SELECT ", f"SELECT {ahead} + ", 1))
        yield connection
        connection.execute(real)


def start_in_transaction(store, starts):
    """Returns the ids of the jobs."""
    if store.startswith("postgres"):
        with sql_transaction(store) as connection:
            return {label: quark.sql.start(connection, started, label) for label, started in starts.items()}

    # This is what `quark.django` does after a commit if the store is not the project's database.
    from quark._tasks.stores import Location

    from quark._sql.outbox import Message

    messages = {label: Message(started, [label], {}, has_handle=True) for label, started in starts.items()}
    for message in messages.values():
        message.store(Location(store, CLUSTER).jobs())
    return {label: message.id for label, message in messages.items()}


TRANSACTION = {
    "transaction": note,
    "transaction with key": note.using(idempotency_key="request 4"),
    "transaction, delayed": note.using(delay=LONG),
    "transaction, 1 of an id": note.using(id="transaction"),
    "transaction, 2 of an id": note.using(id="transaction"),
    "transaction, skipped": note.using(id="transaction skips", if_exists="skip"),
    "transaction, replacement": note.using(id="transaction replaces", delay=LONG, if_exists="replace"),
}
#: The rest of each call of `quark.start_task`. Those with an id and without a plain delay stay arrivals.
SQL = {
    "sql": "priority => 1",
    "sql with key": "key => 'request 5'",
    "sql, delayed": f"id => 'sql is late', delay => '{LONG} s'",
    "sql, 1 of an id": "id => 'sql'",
    "sql, 2 of an id": "id => 'sql'",
    "sql, kept": "id => 'sql skips', if_exists => 'skip'",
    "sql, skipped": "id => 'sql skips', if_exists => 'skip'",
    "sql, replaced": f"id => 'sql replaces', delay => '{SHORT} s', if_exists => 'replace'",
    "sql, replacement": f"id => 'sql replaces', delay => '{LONG} s', if_exists => 'replace'",
}


def start_in_sql(store, calls):
    """Makes each call in a transaction of its own, and returns the ids of the jobs."""
    ids = {}
    for label, call in calls.items():
        with sql_transaction(store) as connection:
            [ids[label]] = connection.execute(f"SELECT quark.{call}, cluster => '{CLUSTER}')").fetchone()
    return ids


async def fill(cluster, store):
    """Returns the ids of the jobs by their labels."""
    options, jobs = {"storage": store, "cluster": CLUSTER}, {}
    runs.clear()
    await run_and_kill(cluster, options, jobs)
    async with cluster.silo("second", tasks=[part], actors=[Shop], **options) as silo:
        jobs = {label: silo.job(job.id) for label, job in jobs.items()}
        await reaches(jobs["child of outcome unread"], "done")
        await start_directly(jobs)
        await jobs["signal unread"].signal("go", "early")
        for label in ("cancellation pending", "cancelled while running"):
            await jobs[label].cancel()
        ids = {label: job.id for label, job in jobs.items()}
        ids.update(await asyncio.to_thread(start_in_transaction, store, TRANSACTION))
        for id in ("transaction skips", "transaction replaces"):
            # A signal admits the arrivals of its id, so that PostgreSQL has aliases too.
            assert await note.using(id=id).asignal("unused")
        await silo.actor(Shop, "turn").start_tasks()

        admin = Admin(store, CLUSTER)
        for subject in (ids["paused"], ids["paused before first run"], held):
            assert await asyncio.to_thread(admin.pause, subject)
        await asyncio.sleep(3)  # Redis relays messages between its partitions.
    await kept_stores.command(store, "jobs", "retry", ids["retry pending"])
    return ids


def forms_in_sql(execute, prefix, wakes):
    def found(query):
        return {":".join(row) for row in execute(query.format(prefix)).fetchall()}

    return {
        "row": found("SELECT type, id FROM {}job WHERE coalesce(replaced_by, '') = ''"),
        "arrival": found(f"SELECT type, id FROM {{}}job WHERE is_delayed AND {wakes} = 0"),
        "alias": found("SELECT type, id FROM {}job WHERE replaced_by <> ''"),
        "message": found("SELECT type, id FROM {}queue WHERE length > 0"),
    }


def forms_in_sqlite(store):
    with contextlib.closing(sqlite3.connect(store.removeprefix("sqlite:"))) as database:
        return forms_in_sql(database.execute, "", "wakes_ms")


def forms_in_postgres(store):
    with psycopg.connect(store) as connection:
        intake = connection.execute("SELECT sender, note FROM quark.message WHERE queue < 0").fetchall()
        intake = {b":".join(row).decode() for row in intake}
        return {**forms_in_sql(connection.execute, "quark.", "wakes"), "intake": intake}


def forms_in_redis(store):
    forms = {"row": set(), "alias": set(), "message": set()}
    with redis.Redis.from_url(store) as client:
        for key in client.keys("*:jobs"):
            for field, state in client.hscan_iter(key, "s:*"):
                actor = field[2:].rpartition(b":")[0]
                # The seventh field of the state is `replaced_by`, which has the id of a job of the same actor.
                is_alias = re.search(b"\x3a." + re.escape(actor), state, re.DOTALL)
                forms["alias" if is_alias else "row"].add(actor.decode())
        for key in client.keys("*:mail"):
            forms["message"] |= {":".join(field.decode().split(":")[1:3]) for field, _ in client.hscan_iter(key, "q:*")}
    return forms


def check_forms(forms, **more):
    """Each form is given by the types and ids that must have a job in it."""
    expected = {
        "row": {"kept_wait:waits", "kept_wait:line", "kept_note:late", "kept_yearly:cron", "Shop:open"},
        "message": {f"kept_note:{id}" for id in ("turn", "turn skips", "turn replaces", "refused", "cancelled")},
        "alias": {"kept_note:transaction skips", "kept_note:transaction replaces"},
        **more,
    }
    for form, actors in expected.items():
        assert actors <= forms[form], (form, forms[form])


async def write_sqlite(cluster):
    with tempfile.TemporaryDirectory() as folder:
        store = f"sqlite:{folder}/tasks.db"
        ids = await fill(cluster, store)
        kept_stores.dump_sqlite(store, STEM)
    with tempfile.TemporaryDirectory() as folder, kept_stores.loaded_sqlite(STEM, folder) as copy:
        check_forms(forms_in_sqlite(copy))
    return {"sqlite": ids}


async def write_redis(cluster):
    with OwnRedis() as server:
        ids = await fill(cluster, server.url)
        kept_stores.dump_redis(server.url, STEM)
    with kept_stores.loaded_redis(STEM, None) as copy:
        check_forms(forms_in_redis(copy))
    return {"redis": ids}


async def write_postgres(cluster):
    """The export is of this store, because only it has arrivals. An export omits the intake, so that is filled last."""

    def of_task(label, terms):
        return f"""start_task('kept_note', '["{label}"]', {terms}"""

    def of_actor(label, terms=""):
        return f"""start_job('Shop', '{label}', 'serve', '["{label}"]'{terms}"""

    with own_postgres() as store:
        exported = await fill(cluster, store)
        calls = {label: of_task(label, terms) for label, terms in SQL.items()}
        calls["sql by keyword"] = """start_task('kept_collect', '{"label": "sql by keyword", "one": 1, "flag": true}'"""
        calls["actor, admitted"] = of_actor("actor, admitted")
        exported.update(start_in_sql(store, calls))
        with sql_transaction(store) as connection:
            # A silo does this, before the actor reads the message.
            connection.execute("SELECT quark.admit_10(%s, NULL, NULL)", [CLUSTER])
        await kept_stores.dump_export(store, STEM)
        calls = {
            "intake": """start('kept_note', 'intake', 'run', '["intake"]'""",
            "actor, intake": of_actor("actor, intake"),
            "actor, intake, delayed": of_actor("actor, intake, delayed", f", delay => '{SHORT} s'"),
        }
        ids = {**exported, **start_in_sql(store, calls)}
        kept_stores.dump_postgres(store, STEM)

    arrivals = {f"kept_note:{id}" for id in ("transaction", "sql", "sql skips", "sql replaces")}
    with kept_stores.loaded_postgres(STEM, None) as copy:
        check_forms(forms_in_postgres(copy), arrival=arrivals, intake={"kept_note:intake", "Shop:actor, intake"})
    with tempfile.TemporaryDirectory() as folder, kept_stores.loaded_export(STEM, folder) as copy:
        check_forms(forms_in_sqlite(copy), arrival=arrivals)
    return {"postgres": ids, "export": exported}


async def write_all():
    ids = {}
    for write in (write_sqlite, write_redis, write_postgres):
        async with Cluster() as cluster:
            ids.update(await write(cluster))
    (KEPT / "ids.json").write_text(json.dumps(ids, indent=1) + "\n")


if __name__ == "__main__":
    assert quark.__version__ == "0.3.0" and not KEPT.exists(), "these files are written once, by that release"
    KEPT.mkdir()
    is_writing = True
    os.environ["QUARK_CLUSTER"] = CLUSTER  # `quark.sql.start` has no other way to learn it.
    asyncio.run(write_all())
