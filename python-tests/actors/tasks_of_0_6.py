"""The program whose work Quark 0.6.0 has left in `quark-actors/testdata/0.6.0`, by each way to start and in each state.

It was run once, on the wheel of 84f71769: `PYTHONPATH=python-tests python python-tests/actors/tasks_of_0_6.py`. The
archive never changes. Labels, `ids.json` and the clock are as in `tasks_of_0_3.py`, except that one of the workers
that get SIGKILL has the real clock. The export is that of PostgreSQL before its intake was filled.
"""

import asyncio
import contextlib
import contextvars
import dataclasses
import functools
import itertools
import json
import os
import subprocess
import sys
import tempfile
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any, Optional

import psycopg
import redis
from psycopg.types.json import Jsonb

import kept_stores
import quark
import quark.sql
import quark.sqlalchemy
import tasks_of_0_3
from boxes import Bystander
from kept_stores import CLUSTER, TESTDATA, advance_to, output, run_sql
from quark.testing import Cluster
from support import LIMIT, OwnRedis, own_postgres, postgres_program, until
from tasks_of_0_3 import LONG, SHORT, TWICE, WRITTEN, Declined, reaches, runs, sql_transaction, step, work
from tasks_of_0_5 import CONTEXT, ODD, after_commit, waits_for

ARCHIVE = TESTDATA / "0.6.0/tasks.tar.xz"
OTHER_CLUSTER = "other"
#: Python and `jsonb` print these numbers and texts differently, and put the members in different orders.
VALUES = {"zebra": [0.1, 1.0, -2.5e-7, 1e22, 2**53 + 1], "ä": {"long": None, "b": [True, {}, []]}, "a": 'é "😀"\\\n'}
#: A job that waits for the signal `go` does so for longer than a key is kept.
PATIENCE = timedelta(days=5)
SLOT = quark.Limit("kept6 slot", at_once=1)
RATE = quark.Limit("kept6 rate", rate=1, per=LONG)
TASKS = []


def task(function):
    TASKS.append(quark.task(name=f"kept6_{function.__name__}", retry=TWICE)(function))
    return TASKS[-1]


async def effect(label: str, state: str, values: dict[str, Any]) -> str:
    assert values == VALUES
    await work(label, "effect", "fails for good" if state == "failed" else "")
    return label


@task
async def plain(label: str, state: str, values: dict[str, Any]) -> dict[str, str]:
    if state == "waiting":
        await quark.until("go", timeout=PATIENCE)
    return {"label": await effect(label, state, values), **quark.current_job().context}


@dataclasses.dataclass
class Drawer:
    status: str = "empty"
    notes: list[str] = dataclasses.field(default_factory=list)


class KeptTill(quark.Actor[Drawer]):
    retry_policy = TWICE
    lines = quark.Log[str]()
    prices = quark.Map[tuple[str, int], float]()

    @quark.job
    async def serve(self, label: str, state: str, values: dict[str, Any]) -> dict[str, str]:
        if state == "waiting":
            await quark.until("go", timeout=PATIENCE)
        return {"label": await quark.step("effect", effect, label, state, values)}

    async def note(self, label: str, state: str, values: dict[str, Any]) -> int:
        self.state.notes.append(await effect(label, state, values))
        if state == "refused":
            raise Declined(label)
        return len(self.state.notes)

    async def notes(self) -> list[str]:
        return self.state.notes

    async def sell(self, item: str, price: float) -> int:
        self.state.status = item
        self.prices[item, -1] = price
        return self.lines.append(item)

    async def close_the_year(self) -> None:
        self.lines.trim(before=1)
        self.remind("_ring", cron="0 20 1 6 *", zone="Europe/Berlin", args=("cron reminder",))

    async def books(self) -> tuple[int, list[str], list[tuple[tuple[str, int], float]]]:
        return self.lines.start, await self.lines.last(10), await self.prices.items(limit=10)

    async def _ring(self, label: str) -> None:
        await work(label, "effect")


# ---- Workflows


@task
async def reviews(label: str) -> list[str]:
    await step(label, "first")
    ready = await quark.until("ready")
    return [ready, *[await quark.until(f"round {number}", signal="review") for number in range(3)]]


@task
async def meter(label: str) -> None:
    for number in range(2):
        await step(label, await quark.until(f"usage {number}", signal="usage"))
    if (label, "fourth") not in runs:
        await meter.using(id=label, if_exists="replace").astart(label)


@task
async def parent(label: str, state: str, queue: Optional[str]) -> dict[str, str]:
    await step(label, "first")
    return await quark.step("child", plain.using(queue=queue), f"child of {label}", state, VALUES)


@task
async def caller(label: str, state: str) -> dict[str, str]:
    serve = quark.ref("KeptTill", label).serve
    result = await quark.step("call", serve, f"called by {label}", state, VALUES).returns(dict[str, str])
    await quark.until("go")
    return result


@task
async def race(label: str) -> str:
    first = await quark.race("first", quark.sleep("deadline", LONG), quark.until("transfer"))
    await quark.until("go")
    return first.name


@task
async def limited(label: str, limit: str, trouble: str = "") -> str:
    return await step(label, "limited", trouble).limit({"slot": SLOT, "rate": RATE["ä"]}[limit])


#: The first worker runs these, in this order, until they have the status. Their ids are their labels.
WORKFLOWS = {
    "signals taken": ("waiting", reviews),
    "signals unread": ("waiting", reviews),
    "signals handed in": ("waiting", reviews),
    "signals handed in by id": ("waiting", reviews),
    "loop": ("waiting", meter),
    "child waits": ("waiting", parent, "waiting", None),
    "child queued": ("waiting", parent, "queued", "big"),
    "child has ended": ("waiting", parent, "done", "second"),
    "call is stored": ("waiting", caller, "done"),
    "race open": ("waiting", race),
    "race decided": ("waiting", race),
    "has used the rate": ("done", limited, "rate"),
    "waits for the rate": ("waiting", limited, "rate"),
    "holds the slot": ("running", limited, "slot", "hangs"),
    "waits for the slot": ("waiting", limited, "slot"),
    "called job waits": ("running", caller, "waiting"),
    "called job has ended": ("running", caller, "waiting"),
}
REVIEWS = [*(label for label in WORKFLOWS if label.startswith("signals")), "signals before the first run"]


async def review(jobs, label, value, key):
    if label.endswith("by id"):
        assert await reviews.using(id=label).asignal("review", value, idempotency_key=key)
    else:
        await jobs[label].signal("review", value, idempotency_key=key)


# ---- The workers that get SIGKILL

WORKED = list(TASKS)


@task
async def hangs(label: str) -> str:
    return await work(label, "effect", "hangs")


@task
async def release(reservation: str) -> None:
    await work(reservation, "release")


@task
async def saga(label: str) -> None:
    await step(label, "reserve").undo(release, quark.RESULT)
    await step(label, "effect", "hangs")
    raise Declined("no credit")


class KeptDepot(quark.Actor[list[str]]):
    @quark.job
    async def ship(self, label: str) -> list[str]:
        return [await step(label, "first"), await step(label, "effect", "hangs")]

    async def take(self, label: str, trouble: str) -> None:
        self.state.append(await work(label, "effect", trouble))

    async def send(self) -> None:
        depot = self.silo.actor(KeptDepot, "receiver")
        self.enqueue(depot.take, "killed message", "hangs")
        self.enqueue(depot.take, "message behind it", "")

    async def taken(self) -> list[str]:
        return self.state


ACTORS = [KeptTill, KeptDepot]
KILLED = ["killed task", "killed saga", "killed job", "killed message"]


async def hang(jobs, labels):
    """Prints the ids of the jobs when the work with these labels hangs."""
    await until("all hang", lambda: {(label, "effect") for label in labels} <= set(runs))
    await asyncio.sleep(1)
    print(json.dumps({label: job.id for label, job in zip(labels, jobs)}), flush=True)
    await asyncio.Event().wait()


async def work_with_test_clock(store):
    """A task without steps is repeated only within `keep_keys`."""
    async with Cluster() as cluster:
        await advance_to(cluster, WRITTEN + timedelta(minutes=5))
        async with cluster.silo("killed", tasks=[hangs], storage=store, cluster=CLUSTER):
            await hang([await hangs.astart(KILLED[0])], KILLED[:1])


async def work_with_real_clock(store):
    """This worker also leaves its entry in the membership."""
    membership = "memory://kept" if store.startswith("sqlite") else store
    options = {"membership": membership, "storage": store, "cluster": CLUSTER}
    async with quark.Silo(tasks=[release, saga], actors=[KeptDepot], **options) as silo:
        depot = silo.actor(KeptDepot, "sender")
        await depot.send()
        await hang([await saga.astart(KILLED[1]), await quark.start(depot.ship, KILLED[2])], KILLED[1:])


WORKERS = {"test clock": work_with_test_clock, "real clock": work_with_real_clock}


def leave_killed_worker(name, store):
    with subprocess.Popen([sys.executable, __file__, name, store], stdout=subprocess.PIPE) as worker:
        try:
            return json.loads(worker.stdout.readline())
        finally:
            worker.kill()


# ---- Starts

IN_POSTGRES = ("in transaction", "enqueued in transaction", "sql")
ENQUEUED = ("enqueued", "enqueued after commit", "enqueued in transaction", "sql")
#: The ways by which each kind of work is sent. A job and a message belong to an actor.
WAYS = {
    "task": ("direct", "many", "after commit", "enqueued after commit", *IN_POSTGRES),
    "job": ("direct", "after commit", "in transaction", "sql"),
    "enqueued job": ENQUEUED,
    "message": ENQUEUED,
}
STATES = ("done", "failed", "delayed", "waiting")


def ways_to(store, kind):
    return [way for way in WAYS[kind] if way not in IN_POSTGRES or store.startswith("postgres")]


@dataclasses.dataclass
class Start:
    label: str
    kind: str
    way: str
    #: One of `STATES`, or `queued`, `routed` or `expired`.
    state: str
    options: dict[str, Any]
    #: The label with which its job runs. That is another if a start has skipped or replaced.
    runs_as: str
    #: The ways by which its key was used again.
    repeats: tuple[str, ...] = ()

    @property
    def is_in_intake(self):
        return self.kind != "task" and self.way in IN_POSTGRES and self.label.startswith("unseen")

    def target(self, actor=quark.ref):
        if self.kind == "task":
            return plain.using(**self.options)
        till = actor(KeptTill, self.label, **self.options)
        return till.note if self.kind == "message" else till.serve


def start(label, kind, way, state, *, runs_as=None, repeats=(), has_key=False, **options):
    if has_key:
        options["idempotency_key"] = f"{ODD[sum(label.encode()) % len(ODD)]} {label}"
    if state == "delayed":
        options.setdefault("delay", LONG)
    return Start(label, kind, way, state, options, runs_as or label, repeats)


def meetings(prefix, way, has_key):
    """Yields pairs of starts with one id, of which the second meets the job of the first."""
    for label, first_has_key, if_exists in [
        (f"{prefix}, skipped", False, "skip"),
        (f"{prefix}, replacing", False, "replace"),
        (f"{prefix}, replaced", True, "replace"),
    ]:
        first, second = f"{label} (first)", f"{label} (second)"
        both = {"id": label, "runs_as": first if if_exists == "skip" else second}
        yield start(first, "task", way, "delayed", has_key=has_key and first_has_key, **both)
        yield start(second, "task", way, "delayed", has_key=has_key and not first_has_key, if_exists=if_exists, **both)


def seen_starts(store):
    """Yields the starts that were made while a worker ran."""
    keyed, states = functools.partial(start, has_key=True), itertools.cycle(STATES)
    for kind in WAYS:
        for way in (ways := ways_to(store, kind)):
            prefix = f"{kind}, {way}"
            usable = STATES if kind in ("task", "job") else STATES[:2]
            for state in usable:
                yield keyed(f"{prefix}, {state}", kind, way, state)
            others = tuple(other for other in ways if other != way)
            yield keyed(f"{prefix}, repeated by all", kind, way, "done", repeats=others)
            if kind != "task":
                continue
            for state in STATES:
                label = f"{prefix}, {state}, with an id"
                yield keyed(label, kind, way, state, id=label)
            for if_exists in ("skip", "replace"):
                label = f"{prefix}, nothing to {if_exists}"
                yield keyed(label, kind, way, "done", id=label, if_exists=if_exists)
            yield from meetings(prefix, way, has_key=True)
            for number, other in enumerate(others):
                label = f"{prefix}, repeated {other}"
                yield keyed(label, kind, way, next(states), repeats=(other,), **({"id": label} if number % 2 else {}))


def unseen_starts(store):
    """Yields the starts that were made after the last worker of their task or actor."""
    for kind in WAYS:
        for way in ways_to(store, kind):
            prefix = f"unseen {kind}, {way}"

            def one(name, state, prefix=prefix, kind=kind, way=way, **options):
                return start(f"{prefix}, {name}", kind, way, state, **options)

            yield one("plain", "queued")
            yield one("with a key", "queued", has_key=True)
            if kind == "job" and way in IN_POSTGRES:
                # The intake counts a delay by the real clock of PostgreSQL, so this one is over by either clock.
                yield one("delay has passed", "queued", delay=SHORT)
            elif kind in ("task", "job"):
                yield one("delayed", "delayed")
            if kind != "task":
                continue
            yield one("with a key and an id", "queued", has_key=True, id=prefix)
            yield one("behind it", "queued", id=prefix, priority=9)
            yield one("delayed until", "delayed", delay=WRITTEN + timedelta(seconds=LONG), context=CONTEXT)
            yield one("routed", "routed", queue="big", fairness_key="äcme", priority=-3, context=CONTEXT)
            yield one("expires soon", "expired", expires=600)
            yield one("expires late", "queued", expires=WRITTEN + timedelta(days=9))
            yield from meetings(prefix, way, has_key=False)
            yield from meetings(f"{prefix}, with a key", way, has_key=True)


def in_plain_sql(connection, one, values):
    options = dict(one.options)
    named = {"key": options.pop("idempotency_key", None), "cluster": CLUSTER, "arguments": Jsonb(values)}
    if one.kind != "task":
        function = "enqueue" if one.kind != "job" else "start_job" if options else "start"
        named.update(type="KeptTill", id=one.label, method="note" if one.kind == "message" else "serve")
    else:
        is_simple = options.keys() <= {"id", "delay", "priority", "if_exists"}
        function = "start_task" if is_simple else "start_task_with"
        named.update(name=plain.name, id=options.pop("id", None))
    if function == "start_task_with":
        named["options"] = Jsonb(options, functools.partial(json.dumps, default=datetime.isoformat))
    else:
        named.update({**options, "delay": timedelta(seconds=options["delay"])} if "delay" in options else options)
    call = ", ".join(f"{name} => %({name})s" for name in named)
    return connection.execute(f"SELECT quark.{function}({call})", named).fetchone()[0] or None


@dataclasses.dataclass
class Sender:
    silo: Optional[quark.Silo]
    #: Gives a connection to PostgreSQL for the time of a transaction.
    transaction: Any

    async def send(self, one, way, values=VALUES):
        """Returns the id of the job, if this way gives one."""
        values = [one.label, one.state, values]
        if way == "many":
            return (await quark.astart_many([one.target().prepare(*values)]))[0].id
        if way == "direct" and one.kind == "task":
            return (await one.target().astart(*values)).id
        if way == "direct":
            return (await quark.start(one.target(self.silo.actor), *values)).id
        if way == "enqueued":
            return await quark.enqueue(one.target(self.silo.actor), *values)
        return await asyncio.to_thread(self._send_in_transaction, one, way, values)

    def _send_in_transaction(self, one, way, values):
        function = "enqueue" if way.startswith("enqueued") else "start"
        if way.endswith("after commit"):
            return after_commit(getattr(quark.sqlalchemy, function), one.target(), *values)
        with self.transaction() as connection:
            if way == "sql":
                return in_plain_sql(connection, one, values)
            return outside_of_tests(getattr(quark.sql, function), connection, one.target(), *values)


def outside_of_tests(function, *values, **names):
    """Without a silo, a test cluster would hold back what a transaction sends."""
    return contextvars.Context().run(function, *values, **names)


#: The other cluster has these keys and ids too, with the label `other`.
SHARED = [f"task, direct, {state}, with an id" for state in ("done", "delayed")]


def starts_of_other_cluster():
    shared = [one for one in seen_starts("postgres") if one.label in SHARED]
    return [dataclasses.replace(one, label=f"other {one.state}") for one in shared]


# ---- Writing

USERS_OBJECTS = f"""
    CREATE VIEW public.our_jobs AS SELECT * FROM quark.jobs WHERE cluster = '{CLUSTER}';
    CREATE VIEW public.our_tills AS SELECT id, state->>'status' AS status FROM quark.states
        WHERE cluster = '{CLUSTER}' AND type = 'KeptTill'
"""


@contextlib.contextmanager
def admitted_transaction(store):
    """Empties the intake, which a worker would do by the real clock."""
    with sql_transaction(store) as connection:
        yield connection
        connection.execute("SELECT quark.admit_10(%s, NULL, NULL)", [CLUSTER])


async def send_all(cluster, sender, starts):
    ids = {}
    for one in starts:
        ids[one.label] = await sender.send(one, one.way)
        for way in one.repeats:
            await cluster.advance()  # Sends what a test cluster holds back.
            await sender.send(one, way)
        await cluster.advance()
    return ids


async def run_first_worker(cluster, store, options):
    """Returns the ids of the starts, and the workflows."""
    worker = cluster.silo("first", tasks=WORKED, actors=[KeptTill], queues=["default"], max_tasks=20, **options)
    await worker.start()
    starts = list(seen_starts(store))
    ids = await send_all(cluster, Sender(worker, functools.partial(admitted_transaction, store)), starts)
    ended = {(one.label, "effect") for one in starts if one.state in ("done", "failed")}
    await until("the jobs with keys have run", lambda: ended <= set(runs))

    for state in ("done", "refused"):
        with contextlib.suppress(Declined):
            await worker.actor(KeptTill, "called", idempotency_key=f"{ODD[2]} {state}").note("call", state, VALUES)
    till = worker.actor(KeptTill, "books")
    for item, price in [("rice", 0.1), ("grüner Tee", 2.5), ("salt", 1e-7)]:
        await till.sell(item, price)
    await till.close_the_year()
    await plain.using(id="daily", context=CONTEXT).prepare("scheduled", "done", VALUES).aschedule(every=LONG)

    jobs = {}
    for label, (status, started, *values) in WORKFLOWS.items():
        jobs[label] = await started.using(id=label).astart(label, *values)
        await reaches(jobs[label], status)
    for label in ("signals taken", "signals handed in", "signals handed in by id"):
        await jobs[label].signal("ready", "set")
        await review(jobs, label, "one", "key ä")
        await waits_for(jobs[label], "round 1")
    await review(jobs, "signals taken", "two", "key 2")
    await meter.using(id="loop").asignal("usage", "first", idempotency_key="first")
    await jobs["race decided"].signal("transfer")
    for label, name in [("signals taken", "round 2"), ("loop", "usage 1"), ("race decided", "go")]:
        await waits_for(jobs[label], name)
    await asyncio.sleep(12)  # The job of an actor is suspended when it has waited for 10 s.
    for label in ("called job waits", "called job has ended"):
        jobs[f"called by {label}"] = await quark.last_job(worker.actor(KeptTill, label).serve)
        await reaches(jobs[f"called by {label}"], "waiting")
    for label in ("child waits", "child queued", "child has ended"):
        ids[f"child of {label}"] = (await jobs[label].steps())[-1].child
    cluster.kill(worker)
    return {**ids, **{label: job.id for label, job in jobs.items()}}


async def fill_other_cluster(store):
    async with Cluster() as cluster:
        await advance_to(cluster, WRITTEN)
        async with cluster.silo(
            "other", tasks=[plain], actors=[KeptTill], storage=store, cluster=OTHER_CLUSTER
        ) as silo:
            ids = await send_all(cluster, Sender(silo, None), starts_of_other_cluster())
            await silo.job(ids["other done"]).result(LIMIT)
            await silo.actor(KeptTill, "books").sell("salt", 9.0)
    return ids


def hand_in(store, ids):
    """Leaves signals, and a message of the other cluster, in the intake."""
    with sql_transaction(store) as connection:
        job, terms = ids["signals handed in"], f"key => 'key 2', cluster => '{CLUSTER}'"
        assert outside_of_tests(quark.sql.signal, connection, job, "review", "two", idempotency_key="key 2")
        signal = (
            f"""SELECT quark.signal_task('{reviews.name}', 'signals handed in by id', 'review', '"two"', {terms})"""
        )
        assert connection.execute(signal).fetchone()[0]
        till = quark.ref(KeptTill, "books", cluster=OTHER_CLUSTER)
        outside_of_tests(quark.sql.enqueue, connection, till.note, "other message", "queued", VALUES)


async def fill(store, stem):
    """Returns the ids of the jobs by their labels."""
    runs.clear()
    options, is_postgres = {"storage": store, "cluster": CLUSTER}, store.startswith("postgres")
    ids = await fill_other_cluster(store) if is_postgres else {}
    unseen = list(unseen_starts(store))
    async with Cluster() as cluster:
        await advance_to(cluster, WRITTEN)
        ids.update(await run_first_worker(cluster, store, options))
        async with cluster.silo("second", tasks=[plain], actors=[KeptTill], queues=["second"], **options) as silo:
            await silo.job(ids["called by called job has ended"]).signal("go")
            for label in ("called by called job has ended", "child of child has ended"):
                await reaches(silo.job(ids[label]), "done")

        async with cluster.silo("web", actors=[Bystander], **options) as silo:
            sender = Sender(silo, functools.partial(sql_transaction, store))
            ids.update(await send_all(cluster, sender, [one for one in unseen if one.way not in IN_POSTGRES]))
            ids[REVIEWS[-1]] = (await reviews.astart(REVIEWS[-1])).id
            jobs = {label: silo.job(ids[label]) for label in REVIEWS}
            for label in ("signals unread", REVIEWS[-1]):
                await jobs[label].signal("ready", "set")
                await review(jobs, label, "one", "key ä")
                await review(jobs, label, "two", "key 2")
            for label in () if is_postgres else ("signals handed in", "signals handed in by id"):
                await review(jobs, label, "two", "key 2")
            for value in ("second", "third"):
                await meter.using(id="loop").asignal("usage", value, idempotency_key=value)

        for name in WORKERS:
            ids.update(leave_killed_worker(name, store))
        if is_postgres:
            for one in unseen:
                if one.way in IN_POSTGRES and not one.is_in_intake:
                    ids[one.label] = await sender.send(one, one.way)
            await kept_stores.dump_export(store, stem)
            for one in unseen:
                if one.is_in_intake:
                    ids[one.label] = await sender.send(one, one.way)
            hand_in(store, ids)
    return ids


def dump_postgres(store, stem):
    """The file also has the user's own objects."""
    run_sql(store, USERS_OBJECTS)
    with psycopg.connect(store, autocommit=True) as connection:
        connection.execute(
            connection.execute("SELECT quark.state_index('by_status', 'KeptTill', 'status')").fetchone()[0]
        )
    dump = output(postgres_program("pg_dump"), "--no-owner", "--inserts", store)
    lines = (line for line in dump.splitlines(keepends=True) if not line.startswith("\\"))
    Path(f"{stem}.postgres.sql").write_text("".join(lines))


async def killed_worker_is_forgotten(store):
    """A key that expires would get its time again in each copy, where that worker would seem to be alive."""
    with redis.Redis.from_url(store) as client:
        await until("no key expires soon", lambda: not any(0 < client.ttl(key) < 120 for key in client.keys()), 120)


async def write_all():
    with tempfile.TemporaryDirectory() as folder, OwnRedis() as server, own_postgres() as postgres:
        files, sqlite = Path(folder, "files"), f"sqlite:{folder}/tasks.db"
        files.mkdir()
        stem, stores = files / "tasks", {"sqlite": sqlite, "redis": server.url, "postgres": postgres}
        ids = {name: await fill(store, stem) for name, store in stores.items()}
        kept_stores.dump_sqlite(sqlite, stem)
        await killed_worker_is_forgotten(server.url)
        kept_stores.dump_redis(server.url, stem)
        dump_postgres(postgres, stem)
        (files / "ids.json").write_text(json.dumps(ids, indent=1) + "\n")
        ARCHIVE.parent.mkdir()
        output("tar", "-cJf", ARCHIVE, "--owner=0", "--group=0", "-C", files, *sorted(os.listdir(files)))


if __name__ == "__main__":
    assert quark.__version__ == "0.6.0" and not ARCHIVE.exists(), "the archive is written once, by that release"
    os.environ["QUARK_CLUSTER"] = CLUSTER
    tasks_of_0_3.is_writing = True
    asyncio.run(WORKERS[sys.argv[1]](sys.argv[2]) if sys.argv[1:] else write_all())
