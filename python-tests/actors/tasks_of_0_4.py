"""The program whose tasks Quark 0.4.0 has left in `quark-actors/testdata/0.4.0`, in the forms that were new then.

It was run once, on the wheel of 26ae60a2: `PYTHONPATH=python-tests python python-tests/actors/tasks_of_0_4.py`. The
files never change. Labels, `ids.json` and the clock are as in `tasks_of_0_3.py`.
"""

import asyncio
import functools
import json
import tempfile
from datetime import timedelta

import kept_stores
import quark
import tasks_of_0_3
from kept_stores import CLUSTER, TESTDATA, advance_to
from quark.testing import Cluster
from support import OwnRedis, eventually, own_postgres, until
from tasks_of_0_3 import LONG, TWICE, WRITTEN, reaches, runs, start_in_sql, step, work

KEPT = TESTDATA / "0.4.0"
STEM = KEPT / "tasks"
#: Parallel steps begin in the order of the alphabet, and were stored in this one.
STORED_ORDER = ["c", "a", "d", "b"]

#: The labels of the jobs whose code a deploy has changed.
edited = set()
TASKS = []


def task(function, **options):
    TASKS.append(quark.task(name=f"kept4_{function.__name__}", retry=TWICE, **options)(function))
    return TASKS[-1]


@task
async def report(job: str, error: str) -> None:
    """No worker runs it while the files are written. The failed job's id is its label."""
    await work(job.split(":")[1], "report")


@task
async def reviews(label: str, rounds: int) -> list[str]:
    await step(label, "first")
    return [await quark.until(f"round {number}", signal="review") for number in range(rounds)]


@functools.partial(task, strict=True)
async def changed(label: str, edit: str) -> str:
    edit = edit if label in edited else None
    if edit == "adds":
        await step(label, "added")
    if edit == "skips":
        await step(label, "added").if_past("skip")
    await step(label, "first").returns(int if edit == "retypes" else str)
    await quark.until("deployed")
    await quark.until("go")
    return await step(label, "second")


@task
async def parallel(label: str, shape: str, hanging: str = "") -> list[str]:
    ended = []

    async def part(name: str) -> str:
        if tasks_of_0_3.is_writing:
            await until("the earlier steps have ended", lambda: len(ended) == STORED_ORDER.index(name))
        await work(label, name, "hangs" if name == hanging else "")
        return name

    async def branch(name):
        ended.append(await quark.step(name, part, name))

    if shape == "gather":
        await asyncio.gather(*map(branch, "abcd"))
    else:
        for next_one in asyncio.as_completed([quark.step(name, part, name) for name in "abcd"]):
            ended.append(await next_one)
    await quark.until("go")
    return ended


@task
async def race(label: str, trouble: str = "") -> list[str]:
    branches = [step(label, "card", "hangs"), quark.sleep("deadline", LONG), quark.until("transfer")]
    done, losers = await asyncio.wait(list(map(asyncio.create_task, branches)), return_when=asyncio.FIRST_COMPLETED)
    for loser in losers:
        loser.cancel()
    await step(label, "ship", trouble)
    await quark.until("go")
    return [winner.result() for winner in done]


@functools.partial(task, on_failure=report)
async def plain(label: str, trouble: str) -> str:
    return await work(label, "plain", trouble)


@functools.partial(task, on_failure=report, timeout=LONG)
async def slow(label: str) -> str:
    await step(label, "first")
    return await quark.until("go")


#: The jobs that the first worker runs, with the status at which each stays. Their ids are their labels.
STARTED = {
    "signals read": ("waiting", reviews, 3),
    "signals unread": ("waiting", reviews, 4),
    "signals with keys": ("waiting", reviews, 3),
    "signals with keys by id": ("waiting", reviews, 3),
    "signal of a transaction": ("waiting", reviews, 1),
    "signal left over": ("waiting", reviews, 1),
    "held for a step": ("waiting", changed, "adds"),
    "held for a type": ("waiting", changed, "retypes"),
    "skipped in the past": ("waiting", changed, "skips"),
    "gather": ("waiting", parallel, "gather"),
    "as_completed": ("waiting", parallel, "as_completed"),
    "killed in a gather": ("running", parallel, "gather", STORED_ORDER[-1]),
    "race": ("running", race),
    "failed after a race": ("running", race, "fails for good"),
    "failed": ("failed", plain, "fails for good"),
    "cancelled": ("waiting", slow),
    "killed": ("running", plain, "hangs"),
}
HELD = ["held for a step", "held for a type"]
EDITED = [*HELD, "skipped in the past"]


async def waits_for(job, name):
    async def is_waiting():
        return (await job.info()).waits_for == name

    await eventually(is_waiting)


async def send_with_keys(jobs, value):
    """The value is also the key."""
    await jobs["signals with keys"].signal("review", value, idempotency_key=value)
    assert await reviews.using(id="signals with keys by id").asignal("review", value, idempotency_key=value)


async def run_and_kill(cluster, options):
    """Returns the jobs by their labels."""
    await advance_to(cluster, WRITTEN - timedelta(days=1))
    worker = cluster.silo("first", tasks=[one for one in TASKS if one is not report], max_tasks=20, **options)
    await worker.start()
    jobs = {"timed out": await slow.using(id="timed out").astart("timed out")}
    await cluster.settle()
    await advance_to(cluster, WRITTEN)
    await reaches(jobs["timed out"], "cancelled")
    for label, (status, started, *arguments) in STARTED.items():
        jobs[label] = await started.using(id=label).astart(label, *arguments)
        await reaches(jobs[label], status)
    hanging = {("killed", "plain"), ("killed in a gather", "b"), ("race", "card"), ("failed after a race", "card")}
    await until("these hang", lambda: hanging <= set(runs))

    for label, value in [("signals read", "one"), ("signals read", "two"), ("signals unread", "one")]:
        await jobs[label].signal("review", value)
    await send_with_keys(jobs, "one")
    await jobs["signal left over"].signal("spare")
    await jobs["signal left over"].signal("review", "one")
    for label in ("race", "failed after a race"):
        await jobs[label].signal("transfer", "by transfer")
    await jobs["cancelled"].cancel()
    for label, status in {
        "signal left over": "done",
        "failed after a race": "failed",
        "cancelled": "cancelled",
    }.items():
        await reaches(jobs[label], status)
    await waits_for(jobs["signals read"], "round 2")
    await waits_for(jobs["race"], "go")
    await asyncio.sleep(3)  # A task that has waited for 1 s is suspended.

    edited.update(EDITED)
    for label in EDITED:
        await jobs[label].signal("deployed")
    await waits_for(jobs["skipped in the past"], "go")
    await asyncio.sleep(3)
    assert all([(await jobs[label].info()).error for label in HELD])
    cluster.kill(worker)
    return jobs


async def fill(store):
    """Returns the ids of the jobs by their labels."""
    runs.clear()
    edited.clear()
    async with Cluster() as cluster:
        jobs = await run_and_kill(cluster, {"storage": store, "cluster": CLUSTER})
        async with cluster.silo("second", actors=[tasks_of_0_3.Shop], storage=store, cluster=CLUSTER):
            for value in ("two", "three"):
                await jobs["signals unread"].signal("review", value)
            await send_with_keys(jobs, "two")
            if not store.startswith("postgres"):
                await jobs["signal of a transaction"].signal("review", "one")
        if store.startswith("postgres"):  # No silo runs, so this signal stays in the intake.
            call = f"""signal_task('{reviews.name}', 'signal of a transaction', 'review', '"one"'"""
            assert start_in_sql(store, {"found": call})["found"]
        if store.startswith("sqlite"):
            await kept_stores.dump_export(store, STEM)
    return {label: job.id for label, job in jobs.items()}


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
    (KEPT / "ids.json").write_text(json.dumps({**ids, "export": ids["sqlite"]}, indent=1) + "\n")


if __name__ == "__main__":
    assert quark.__version__ == "0.4.0" and not KEPT.exists(), "these files are written once, by that release"
    KEPT.mkdir()
    tasks_of_0_3.is_writing = True
    asyncio.run(write_all())
