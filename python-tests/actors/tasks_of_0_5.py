"""The program whose tasks Quark 0.5.0 has left in `quark-actors/testdata/0.5.0`, with keys in each form.

It was run once, on the wheel of 8e319104: `PYTHONPATH=python-tests python python-tests/actors/tasks_of_0_5.py`. The
files never change. Labels, `ids.json` and the clock are as in `tasks_of_0_3.py`. The export is that of PostgreSQL.
"""

import asyncio
import contextlib
import functools
import itertools
import json
import os
import tempfile
from datetime import timedelta

import sqlalchemy
from sqlalchemy.orm import Session

import kept_stores
import quark
import quark.sql
import quark.sqlalchemy
import tasks_of_0_3
from kept_stores import CLUSTER, TESTDATA, advance_to
from quark.testing import Cluster
from support import OwnRedis, eventually, own_postgres, until
from tasks_of_0_3 import LONG, TWICE, WRITTEN, reaches, runs, sql_transaction, step, work

KEPT = TESTDATA / "0.5.0"
STEM = KEPT / "tasks"
CONTEXT = {"request": "r-ä"}
TASKS = []


def task(function, **options):
    TASKS.append(quark.task(name=f"kept5_{function.__name__}", retry=TWICE, **options)(function))
    return TASKS[-1]


@task
async def plain(label: str, trouble: str = "") -> dict[str, str]:
    await work(label, "plain", trouble)
    return dict(quark.current_job().context)


@functools.partial(task, if_interrupted="fail")
async def careful(label: str) -> str:
    return await work(label, "careful", "hangs")


@task
async def reports(label: str) -> str:
    quark.current_job().report({"rows": 7})
    await step(label, "first")
    return await quark.until("go")


@task
async def race(label: str) -> str:
    first = await quark.race("first", step(label, "card", "hangs"), quark.until("transfer"))
    await quark.until("go")
    return first.name


@task
async def rounds(label: str, number: int) -> str:
    value = await quark.until("round", signal="item")
    await work(label, value)
    if number == 1:
        await quark.until("go")
        await rounds.using(id=label).astart(label, 2)
    return value


# ---- Keys


def after_commit(function, *values):
    """The session's database is not the store."""
    engine = sqlalchemy.create_engine("sqlite://")
    try:
        with Session(engine) as session, session.begin():
            return function(session, *values)
    finally:
        engine.dispose()


def in_transaction(store, started, *values):
    with sql_transaction(store) as connection:
        return quark.sql.start(connection, started, *values)


#: Each takes the store, a task with a key and its arguments, and returns the id of the job if it gets one.
WAYS = {
    "direct": lambda store, started, *values: started.start(*values).id,
    "after commit": lambda store, *start: after_commit(quark.sqlalchemy.start, *start),
    "enqueued after commit": lambda store, *start: after_commit(quark.sqlalchemy.enqueue, *start),
    "in transaction": in_transaction,
}
#: One form of a key depends on how Python prints it.
ODD = ["it's", '"it\'s" \\', "é ❤️ 😀", "\xa0\xad\u200b\u2028\ue000\U000e0001", "\u0301\u115f\u3164"]


def keyed_starts(ways):
    """Yields the label, the way, the task with its key, and its arguments."""
    kinds = itertools.product(ways, ("done", "delayed", "failed"), (False, True))
    for (way, state, has_id), odd in zip(kinds, itertools.cycle(ODD)):
        label = f"{way}, {state}{', with an id' if has_id else ''}"
        delay = LONG if state == "delayed" else None
        started = plain.using(idempotency_key=f"{odd} {label}", id=label if has_id else None, delay=delay)
        yield label, way, started, (label, "fails for good" if state == "failed" else "")


def ways_to(store):
    return [way for way in WAYS if way != "in transaction" or store.startswith("postgres")]


# ---- Writing

#: The jobs that no worker takes while the files are written.
UNTAKEN = {
    "routed": plain.using(queue="big", fairness_key="acme", context=CONTEXT, priority=3),
    "delayed until": plain.using(delay=WRITTEN + timedelta(seconds=LONG), context=CONTEXT),
    "expires soon": plain.using(queue="big", expires=60),
    "expires late": plain.using(queue="big", id="expires late", expires=WRITTEN + timedelta(days=9)),
}


async def waits_for(job, name):
    async def is_waiting():
        return name in ((await job.info()).waits_for or "")

    await eventually(is_waiting)


async def settle(cluster):
    """Some jobs fail on purpose."""
    with contextlib.suppress(quark.HandlerFailedError):
        await cluster.settle()


async def fill(store):
    """Returns the ids of the jobs by their labels."""
    runs.clear()
    async with Cluster() as cluster:
        await advance_to(cluster, WRITTEN)
        options = {"storage": store, "cluster": CLUSTER}
        worker = cluster.silo("first", tasks=TASKS, queues=["default"], max_tasks=20, **options)
        await worker.start()
        ids = {}
        for label, way, started, values in keyed_starts(ways_to(store)):
            ids[label] = await asyncio.to_thread(WAYS[way], store, started, *values)
        await settle(cluster)
        ended = [label for label in ids if "delayed" not in label]
        await until("the jobs with keys have run", lambda: {(label, "plain") for label in ended} <= set(runs))

        jobs = {label: await started.astart(label) for label, started in UNTAKEN.items()}
        [jobs["one of many"]] = await quark.astart_many([plain.using(id="many", delay=LONG).prepare("one of many")])
        await plain.using(id="daily", context=CONTEXT).prepare("scheduled").aschedule(every=LONG)
        for label, started, values in [
            ("interrupted", careful, ()),
            ("progress", reports, ()),
            ("race", race, ()),
            ("successor", rounds, (1,)),
        ]:
            jobs[label] = await started.using(id=label).astart(label, *values)
        await until("these hang", lambda: {("interrupted", "careful"), ("race", "card")} <= set(runs))
        await jobs["race"].signal("transfer")
        for value in ("one", "two"):
            await rounds.using(id="successor").asignal("item", value)
        for label in ("progress", "race", "successor"):
            await waits_for(jobs[label], "go")
        await asyncio.sleep(3)  # A task that has waited for 1 s is suspended.
        await reaches(jobs["interrupted"], "running")
        cluster.kill(worker)
        if store.startswith("postgres"):
            await kept_stores.dump_export(store, STEM)
    return {**ids, **{label: job.id for label, job in jobs.items()}}


async def write_all():
    ids = {}
    with tempfile.TemporaryDirectory() as folder, OwnRedis() as redis, own_postgres() as postgres:
        for name, store, dump in [
            ("sqlite", f"sqlite:{folder}/tasks.db", kept_stores.dump_sqlite),
            ("redis", redis.url, kept_stores.dump_redis),
            ("postgres", postgres, kept_stores.dump_postgres),
        ]:
            ids[name] = await fill(store)
            dump(store, STEM)
    (KEPT / "ids.json").write_text(json.dumps({**ids, "export": ids["postgres"]}, indent=1) + "\n")


if __name__ == "__main__":
    assert quark.__version__ == "0.5.0" and not KEPT.exists(), "these files are written once, by that release"
    KEPT.mkdir()
    os.environ["QUARK_CLUSTER"] = CLUSTER
    tasks_of_0_3.is_writing = True
    asyncio.run(write_all())
