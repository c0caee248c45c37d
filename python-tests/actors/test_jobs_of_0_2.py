"""The jobs that Quark 0.2.0 has left in each store go on. `jobs_of_0_2.py` is their program."""

import asyncio
import contextlib
import json
import os
import sqlite3
import subprocess
import sys
import tarfile
import time
from datetime import datetime, timedelta

import pytest

import jobs_of_0_2
import quark
import sagas_of_0_2
from boxes import Bystander
from command_for_tests import printed, wrong
from jobs_of_0_2 import KEPT, LONG, STARTED, STEM, Declined, Order, Part
from kept_stores import CLUSTER, LOADED, advance_to, run_sql
from quark import _quark
from quark._workflows.jobs import step_infos
from quark.admin import Admin
from quark.testing import Cluster
from sagas_of_0_2 import Saga
from support import LIMIT

pytestmark = pytest.mark.one_python

CHANGED = {"cancelled": "cancelled", "retry in inbox": "queued"}
#: The statuses as they are stored. Jobs that have not reached their actor are not listed.
STORED = sorted(
    [
        *((name, CHANGED.get(name, status)) for name, (status, *_) in STARTED.items()),
        ("before another", "queued"),
        ("plain running", "running"),
        ("cron", "waiting"),
        ("child of waits for child", "waiting"),
        ("child of outcome in inbox", "done"),
    ]
)

# Below, a job is its actor and method, with its status, its result or error, and its steps. Those that are done have
# only their name.
SIMPLE = ("done", "tea", ["first", "turn", "call"])

#: The jobs that have ended, or that end as soon as a silo runs.
ENDED = {
    ("done", "simple"): SIMPLE,
    ("queued", "simple"): SIMPLE,
    ("refused", "refuse"): ("refused", Declined, ["first"]),
    ("failed with undos", "saga"): (
        "failed",
        quark.JobFailed,
        ["reserve: undo_sent", "pay: undo_sent", "ship: failed"],
    ),
    ("unknown outcome", "saga"): ("failed", quark.JobFailed, ["reserve: undo_sent", "pay: failed"]),
    **{
        (name, "saga"): ("cancelled", quark.JobCancelled, ["reserve: undo_sent", "pay: undo_sent", "noted: cancelled"])
        for name in ("cancelled", "cancellation in inbox")
    },
    **{
        (name, method): ("done", f"second of {name}", ["first", "second"])
        for name, method in [
            ("running", "troubled"),
            ("retry in inbox", "troubled"),
            ("holds slot", "limited"),
            ("waits for slot", "limited"),
        ]
    },
    ("running with undo", "saga"): ("done", "pay of running with undo", ["reserve", "pay", "ship"]),
    ("overslept", "sleep"): ("done", "second of overslept", ["first", "night", "second"]),
    ("outcome in inbox", "parent"): ("done", "made", ["first", "child"]),
    ("child of outcome in inbox", "make"): ("done", "made", ["cut", "noted"]),
}

#: The other jobs, which stay as they are until something happens.
OPEN = {
    ("failed", "troubled"): ("failed", quark.JobFailed, ["first", "second: failed"]),
    ("sleeping", "sleep"): ("waiting", None, ["first", "night: waiting"]),
    ("waits", "wait"): ("waiting", None, ["first", "noted: waiting"]),
    ("waits with timeout", "wait"): ("waiting", None, ["first", "noted: waiting"]),
    ("waits within step", "wait_within_step"): ("waiting", None, ["outer/inner", "outer/noted: waiting"]),
    ("has timeout", "wait_for_timeout"): ("waiting", None, ["first", "noted: waiting"]),
    ("waits for child", "parent"): ("waiting", None, ["first", "child: waiting"]),
    ("child of waits for child", "make"): ("waiting", None, ["cut", "noted: waiting"]),
    ("job pauses", "fail_outside_of_steps"): ("waiting", None, ["first"]),
    ("step pauses", "troubled"): ("waiting", None, ["first", "second: waiting"]),
    ("before another", "wait"): ("waiting", None, ["first", "noted: waiting"]),
    ("before another", "simple"): ("queued", None, []),
    ("cron", "_nightly"): ("waiting", None, ["count", "yearly", "first", "noted: waiting"]),
}

#: Their ends, after notes, retries and decades.
LATER = {
    ("failed", "troubled"): ("done", "second of failed", ["first", "second"]),
    ("sleeping", "sleep"): ("done", "second of sleeping", ["first", "night", "second"]),
    ("waits", "wait"): ("done", ["go"], ["first", "noted"]),
    ("waits with timeout", "wait"): ("done", ["too late"], ["first", "noted"]),
    ("waits within step", "wait_within_step"): ("done", ["go"], ["outer/inner", "outer/noted", "outer"]),
    ("has timeout", "wait_for_timeout"): ("cancelled", quark.JobCancelled, ["first", "noted: cancelled"]),
    ("waits for child", "parent"): ("done", "go", ["first", "child"]),
    ("child of waits for child", "make"): ("done", "go", ["cut", "noted"]),
    ("job pauses", "fail_outside_of_steps"): ("done", "code of job pauses", ["first"]),
    ("step pauses", "troubled"): ("done", "second of step pauses", ["first", "second"]),
    ("before another", "wait"): ("done", ["go"], ["first", "noted"]),
    ("before another", "simple"): SIMPLE,
    ("behind message", "simple"): SIMPLE,
    ("cron", "_nightly"): ("done", ["go"], ["count", "yearly", "first", "noted"]),
}

#: The work that was not stored, and so runs once. All other work must not run.
RUNS_AT_ONCE = [
    *((name, "second") for name in ("running", "retry in inbox", "holds slot", "waits for slot", "overslept")),
    ("running with undo", "pay"),
    ("running with undo", "ship"),
    ("plain running", "plain"),
    ("queued", "first"),
]
RUNS_LATER = [
    *((name, "second") for name in ("failed", "sleeping", "step pauses")),
    ("job pauses", "code"),
    ("plain given up", "plain"),
    ("before another", "first"),
    ("behind message", "message"),
    ("behind message", "first"),
]


@pytest.fixture
def storage(kept, tmp_path):
    with LOADED[kept](STEM, tmp_path) as url:
        yield url


@pytest.fixture
def sqlite(tmp_path):
    with LOADED["sqlite"](STEM, tmp_path) as url:
        yield url


async def listed(silo):
    """Returns the oldest job of each actor and method."""
    jobs = sorted([job for kind in (Order, Part) async for job in silo.jobs(kind)], key=lambda job: job.sent)
    return {(job.id.split(":")[1], job.method): job for job in reversed(jobs)}


async def described(silo, job):
    handle, outcome = silo.job(job.id), None
    if job.ended:
        try:
            outcome = await handle.result(timeout=LIMIT)
        except (Declined, quark.JobFailed, quark.JobCancelled) as error:
            outcome = next(kind for kind in (Declined, quark.JobFailed, quark.JobCancelled) if isinstance(error, kind))
    steps = [step.name if step.status == "done" else f"{step.name}: {step.status}" for step in await handle.steps()]
    return job.status, outcome, steps


async def check_comes_to(silo, expected, runs):
    statuses, deadline = {name: status for name, (status, *_) in expected.items()}, time.monotonic() + LIMIT
    while time.monotonic() < deadline:
        jobs = await listed(silo)
        if {name: job.status for name, job in jobs.items()} == statuses and len(jobs_of_0_2.runs) >= len(runs):
            break
        await asyncio.sleep(0.05)
    assert {name: await described(silo, job) for name, job in jobs.items()} == expected
    assert sorted(jobs_of_0_2.runs) == sorted(runs)
    return jobs


async def convert(cluster, storage, name="converter"):
    async with cluster.silo(name, actors=[Bystander], storage=storage, cluster=CLUSTER):
        pass


@pytest.mark.parametrize("kept", LOADED)
async def test_jobs_in_every_state_are_as_they_were_left_and_go_on_without_repeating_a_step(kept, storage):
    ended, runs = dict(ENDED), list(RUNS_AT_ONCE)
    if kept == "postgres":
        ended["in intake", "simple"] = SIMPLE
        runs.append(("in intake", "first"))
    jobs_of_0_2.runs.clear()

    async def command(*arguments):
        return await asyncio.to_thread(printed, *arguments, "--storage", storage, "--cluster", CLUSTER)

    if kept != "export":
        error = await asyncio.to_thread(wrong, "jobs", "list", "--storage", storage, "--cluster", CLUSTER)
        assert f"the store has format {9 if kept == 'postgres' else 1}, and this" in error
    async with Cluster() as cluster:
        await asyncio.gather(*(convert(cluster, storage, name) for name in ("one", "another")))
    stored = [json.loads(line) for line in (await command("jobs", "list", "--json")).splitlines()]
    assert sorted((job["id"].split(":")[1], job["status"]) for job in stored) == STORED
    written = max(datetime.fromisoformat(job["sent"]) for job in stored)

    async with Cluster() as cluster:
        options = {"actors": [Order, Part], "storage": storage, "cluster": CLUSTER}
        await advance_to(cluster, written + timedelta(days=1))
        async with cluster.silo("today", **options) as silo:
            jobs = await check_comes_to(silo, {**ended, **OPEN}, runs)
            assert {name: job.doubts for (name, _), job in jobs.items() if job.doubts} == {"unknown outcome": ("pay",)}
            assert jobs["child of waits for child", "make"].parent == jobs["waits for child", "parent"].id
            steps = await silo.job(jobs["done", "simple"].id).steps()
            assert [step.result for step in steps] == ["first of done", 1, 1]
            again = await quark.start(silo.actor(Order, "done", idempotency_key="request 1").simple, "tea")
            assert again.id == jobs["done", "simple"].id

            for name in ("waits", "waits within step", "before another", "cron"):
                await silo.actor(Order, name).note("go")
            await silo.actor(Part, "child of waits for child").note("go")
        await command("jobs", "retry", jobs["failed", "troubled"].id)
        await command("messages", "retry", "Order", "plain given up")

        await advance_to(cluster, written + timedelta(days=1, seconds=LONG))
        async with cluster.silo("later", **options) as silo:
            await check_comes_to(silo, {**ended, **LATER}, runs + RUNS_LATER)
            await cluster.settle()
            for name in ("failed with undos", "cancelled", "cancellation in inbox"):
                assert await silo.actor(Order, name).notes() == [f"pay of {name}", f"reserve of {name}"]
            assert await silo.actor(Order, "unknown outcome").notes() == ["reserve of unknown outcome"]
            for name in ("done", "queued", "before another", "behind message"):
                assert await silo.actor(Part, f"stock of {name}").notes() == ["tea"]
            nights = len(await silo.actor(Order, "cron").notes())

        await cluster.advance(days=366)
        async with cluster.silo("next year", **options) as silo:
            await cluster.advance(60)
            await cluster.settle()
            assert (await silo.actor(Order, "cron").notes())[nights:] == ["night"], "the reminder starts another job"


def at_each_commit(database, log, folder):
    """Yields the URLs of copies of an SQLite store, as a kill after each commit in its log would have left it."""
    size = 24 + int.from_bytes(log[8:12], "big")
    for start in range(32, len(log) - size + 1, size):
        is_commit, is_current = any(log[start + 4 : start + 8]), log[start + 8 : start + 16] == log[16:24]
        if is_commit and is_current:
            (folder / f"{start}.db").write_bytes(database)
            (folder / f"{start}.db-wal").write_bytes(log[: start + size])
            yield f"sqlite:{folder}/{start}.db"


def jobs_and_steps(storage):
    jobs = _quark.Store(storage, CLUSTER).jobs()
    listed = Admin(storage, CLUSTER).jobs()
    return {job.id: (job, [step[:2] for step in step_infos(jobs.job(job.id).steps(None))]) for job in listed}


def job_rows(storage):
    with contextlib.closing(sqlite3.connect(storage.replace("sqlite:", "file:") + "?mode=ro", uri=True)) as file:
        has_table = file.execute("SELECT 1 FROM sqlite_master WHERE name = 'job'").fetchone()
        return file.execute("SELECT count(*) FROM job").fetchone()[0] if has_table else 0


async def test_a_conversion_that_is_killed_after_any_commit_is_finished_by_the_next_silo(
    quark_cluster, sqlite, tmp_path
):
    async with quark_cluster.silo("converter", actors=[Bystander], storage=sqlite, cluster=CLUSTER):
        # This process must not close these files, or it would lose their locks.
        database, log = (subprocess.check_output(["cat", tmp_path / name]) for name in ("jobs.db", "jobs.db-wal"))
    whole, stores = await asyncio.to_thread(jobs_and_steps, sqlite), list(at_each_commit(database, log, tmp_path))
    assert len(whole) == len(STORED)
    # How many actors share a commit varies, but the two jobs of one actor never do.
    assert any(0 < job_rows(storage) < len(STORED) for storage in stores), "a kill comes halfway"
    for storage in stores:
        await convert(quark_cluster, storage)
        assert await asyncio.to_thread(jobs_and_steps, storage) == whole, storage


@pytest.mark.slow
async def test_sagas_go_on_whose_silo_was_killed_after_any_commit(tmp_path):
    with tarfile.open(KEPT / "sagas.tar.xz") as files:
        database, log = (files.extractfile(name).read() for name in ("sagas.db", "sagas.db-wal"))
    stored_steps = set()
    for storage in at_each_commit(database, log, tmp_path):
        options = {"storage": storage, "cluster": CLUSTER}
        async with Cluster() as cluster:
            await convert(cluster, storage)
            jobs = await asyncio.to_thread(jobs_and_steps, storage)
            done = {
                (job.split(":")[1], name)
                for job, (_, steps) in jobs.items()
                for name, status in steps
                if status == "done"
            }
            stored_steps.add(len(done))
            jobs_of_0_2.runs.clear()
            async with cluster.silo("today", actors=[Saga, Part], **options) as silo:
                await sagas_of_0_2.run_both(silo)
                await cluster.settle()
                assert await silo.actor(Part, "stock of shipped").notes() == ["take"], storage
                assert await silo.actor(Part, "stock of undone").notes() == ["take", "give back"], storage
                assert await silo.actor(Saga, "undone").notes() == ["pay of undone"], storage
                assert len(set(jobs_of_0_2.runs)) == len(jobs_of_0_2.runs) and not done & set(jobs_of_0_2.runs), storage
    assert len(stored_steps) >= 10


HOLD = """import sqlite3, sys
file = sqlite3.connect(sys.argv[1])
print(file.execute("PRAGMA journal_mode = WAL").fetchall(), file.execute("SELECT * FROM quark_store").fetchall())
sys.stdout.flush()
sys.stdin.read()"""


async def test_no_file_is_converted_that_another_process_has_open(quark_cluster, sqlite):
    path = sqlite.removeprefix("sqlite:")
    with subprocess.Popen([sys.executable, "-c", HOLD, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as earlier:
        earlier.stdout.readline()
        with pytest.raises(quark.QuarkError, match="stop"):
            await convert(quark_cluster, sqlite)
    await convert(quark_cluster, sqlite)


#: Gives the actors of the table `copy` the job of the actor `sleeping`. PostgreSQL finds messages by their ids,
#: so there they differ, as they do in a real store.
COPY = {
    "sqlite": """
        INSERT INTO queue SELECT 1000 * n + number, cluster, copy.part, type, n, name, length, 1000 * n + first,
            sent_ms, due_ms, rank FROM queue, copy WHERE id = 'sleeping';
        INSERT INTO message SELECT 1000 * n + position, 1000 * n + queue, id, sender, sent_ms, version, due_ms,
            note, body FROM message, copy WHERE queue IN (SELECT number FROM queue WHERE id = 'sleeping')""",
    "postgres": """
        INSERT INTO quark.queue SELECT number - 1000 * n, length, front, sent, due, rank, copy.part, cluster, type,
            n, quark.key_1(own), own
        FROM quark.queue, copy, LATERAL (SELECT CASE WHEN name = 'jobs' THEN name
            ELSE overlay(name PLACING encode(int4send(n::int4), 'hex')::bytea FROM 9) END AS own) renamed
        WHERE id = 'sleeping';
        INSERT INTO quark.message SELECT queue - 1000 * n, place, sent, version, due,
            overlay(id PLACING int4send(n::int4) FROM 1), sender, note, body
        FROM quark.message, copy WHERE queue IN (SELECT number FROM quark.queue WHERE id = 'sleeping');
        ANALYZE""",
}


@pytest.mark.parametrize("kept", COPY)
@pytest.mark.timeout(900)
async def test_many_waiting_jobs_are_converted(kept, storage):
    """Prints how long that takes."""
    count = 100_000 if os.environ.get("QUARK_TEST_DEEP") else 600
    copies = ", ".join(f"({n}, {quark.hash(f'Order:{n}') >> 22})" for n in range(1, count + 1))
    script = f"CREATE TEMP TABLE copy (n int8, part int4); INSERT INTO copy VALUES {copies}; {COPY[kept]}"
    if kept == "sqlite":
        with contextlib.closing(sqlite3.connect(storage.removeprefix("sqlite:"))) as file:
            file.executescript(script)
    else:
        run_sql(storage, script)
    began = time.monotonic()
    async with quark.Silo(membership="memory://many", storage=storage, cluster=CLUSTER, actors=[Bystander]) as silo:
        print(f"\n{count:,} jobs in {kept}: the silo has started after {time.monotonic() - began:.1f} s")
        jobs = [job async for job in silo.jobs(Order) if job.id.split(":")[1].isdigit()]
        assert len(jobs) == count
        assert await described(silo, jobs[-1]) == OPEN["sleeping", "sleep"]
