"""Every state of a job against every command, by every way in which a task is started.

All pairs of one way share a cluster. Each has an id of its own, under which the task notes what has run.
"""

import asyncio
import collections
import contextlib
import itertools
import time

import psycopg
import pytest

import quark
import quark.sql
from quark._sql.outbox import Message
from quark.admin import Admin
from quark.testing import Cluster
from support import LIMIT
from time_limits import keep_waiting

HOUR = 3600
#: The status that a job has in each state.
OPEN = {"delayed": "queued", "queued": "queued", "running": "running", "waiting": "waiting", "pausing": "waiting"}
OWED = {"child": "waiting", "undo": "waiting"}
ENDED = {"done": "done", "failed": "failed", "cancelled": "cancelled", "timed out": "cancelled"}
PROBLEMS = ("failed", "timed out")


class World:
    """What the tasks of one test see."""

    ran = released = None
    is_fixed = False


async def live(case: str, label: str) -> None:
    state = case.partition("/")[0] if label == "old" else ""
    if World.is_fixed and state not in ("waiting", *OWED):
        state = ""
    if state == "running":
        await World.released[case].wait()
    elif state in ("waiting", *OWED):
        await quark.until("go", timeout=HOUR)
    elif state == "pausing":
        raise quark.RetryLater(HOUR)
    elif state == "failed":
        raise ValueError("broken")
    elif state == "timed out":
        await quark.sleep("long", 600)
    World.ran[case].append(label)


ONCE = quark.Retry(attempts=1)
usual = quark.task(name="life_usual", retry=ONCE)(live)
without_worker = quark.task(name="life_without_worker")(live)
limited = quark.task(name="life_limited", timeout=60, strict=False)(live)  # The fix removes its sleep.


def task_of(case, **options):
    kinds = {"queued": without_worker, "timed out": limited}
    return kinds.get(case.partition("/")[0], usual).using(id=case, **options)


class Undone(quark.ActorError):
    pass


async def nothing() -> None:
    pass


@quark.task
async def life_parent(case: str) -> None:
    await quark.step("child", task_of(case), case, "old")


@quark.task
async def life_saga(case: str, label: str, options: dict) -> None:
    await quark.step("effect", nothing).undo(task_of(case, **options), case, label)
    raise Undone()


class Starter(quark.Actor[int]):
    async def start(self, case: str, label: str, options: dict) -> None:
        self.enqueue(task_of(case, **options), case, label)


class Stage:
    def __init__(self, cluster, url, silo):
        self.cluster, self.url, self.silo = cluster, url, silo
        self.admin = Admin(url, "quark")

    async def start(self, way, case, label, **options):
        """Returns when the start is committed."""
        if way == "direct":
            await task_of(case, **options).astart(case, label)
        elif way == "turn":
            await self.silo.actor(Starter, "one").start(case, label, options)
        elif way == "undo":
            with pytest.raises(Undone):
                await (await life_saga.astart(case, label, options)).result()
        elif way == "transaction":
            task = task_of(case, **options)
            await task.ajob(Message.of(task, (case, label), {}, has_handle=True).send(None)).status()
        else:
            with psycopg.connect(self.url) as connection:
                quark.sql.start(connection, task_of(case, **options), case, label)

    def jobs(self, case, **conditions):
        return self.admin.jobs(task_of(case), id=case, **conditions)

    async def statuses(self, case):
        return await asyncio.to_thread(lambda: [job.status for job in self.jobs(case)])

    async def reach(self, cases, way):
        """Brings the first job of each case into its state."""
        for case in cases:
            state = case.partition("/")[0]
            if state == "child":
                await life_parent.astart(case)
            elif state != "none":
                delay = {"delay": HOUR} if state in ("delayed", "cancelled") else {}
                await self.start("undo" if state == "undo" else way, case, "old", **delay)
            if state == "cancelled":
                await self.has(case, "queued")
                await asyncio.to_thread(self.jobs(case).cancel)
            if state == "timed out":
                await self.has(case, "waiting")
        await self.cluster.advance(61)
        for case in cases:
            # Whether a job without a worker is listed is for the tests to find out.
            if (state := case.partition("/")[0]) not in ("none", "queued"):
                await self.has(case, {**OPEN, **OWED, **ENDED}[state])

    async def has(self, case, status):
        end = time.monotonic() + LIMIT
        while await self.statuses(case) != [status]:
            keep_waiting(end, f"{case} is {status}")
            await asyncio.sleep(0.01)

    async def finish(self, cases):
        World.is_fixed = True
        for case in cases:
            World.released[case].set()
        async with self.cluster.silo("late", tasks=[without_worker], storage=self.url):
            for hours in (0, 2):
                await self.cluster.advance(hours=hours)
                with contextlib.suppress(quark.HandlerFailedError):
                    await self.cluster.settle()


@contextlib.asynccontextmanager
async def staged(way, request):
    World.ran, World.is_fixed = collections.defaultdict(list), False
    World.released = collections.defaultdict(asyncio.Event)
    async with Cluster() as cluster:
        url = cluster.url
        if way == "sql":
            server, name = request.getfixturevalue("postgres_url"), request.getfixturevalue("cluster_name")
            with psycopg.connect(server, autocommit=True) as connection:
                connection.execute(f'CREATE DATABASE "{name}"')
            url = f"{server.rpartition('/')[0]}/{name}"
        tasks = [usual, limited, life_parent, life_saga]
        async with cluster.silo("a", tasks=tasks, actors=[Starter], storage=url, max_tasks=50) as silo:
            yield Stage(cluster, url, silo)


def runs_after_start(state, if_exists):
    """What runs if "new" is started with `if_exists`, and then "last" without."""
    old = ["old"] if state in (*OPEN, *OWED, "done") else []
    new = [] if if_exists == "skip" and state in OPEN else ["new"]
    if if_exists == "replace" and state in ("delayed", "queued"):
        old = []
    return [*new, "last", *old] if state == "delayed" else [*old, *new, "last"]


SQL = pytest.param("sql", marks=pytest.mark.slow)


@pytest.mark.parametrize("way", ["direct", "transaction", "turn", "undo", SQL])
async def test_a_start_means_the_same_by_every_way(way, request):
    pairs = list(itertools.product(["none", *OPEN, *OWED, *ENDED], ["queue", "skip", "replace"]))
    cases = ["/".join(pair) for pair in pairs]
    async with staged(way, request) as stage:
        await stage.reach(cases, "direct")
        for case, (state, if_exists) in zip(cases, pairs):
            await stage.start(way, case, "new", if_exists=if_exists)
            if state == "running":  # It ends before anybody else has looked at the start.
                World.released[case].set()
                await asyncio.sleep(0.01)
            await stage.start("direct", case, "last")
        await stage.finish(cases)
    # Only its own job tells whether an undo has succeeded, so it always gets one.
    expected = [runs_after_start(state, "queue" if way == "undo" else if_exists) for state, if_exists in pairs]
    assert {case: World.ran[case] for case in cases} == dict(zip(cases, expected))


def outcome_of_command(state, command):
    """Whether the command takes effect, how often the job runs to its end, and whether a problem is left."""
    takes = {
        "signal": state in OPEN,
        "cancel": state in OPEN,
        "retry": state in PROBLEMS,
        "run-again": state in PROBLEMS,
        "dismiss": state in PROBLEMS,
        "forget": True,
    }[command]
    runs = state in OPEN and command not in ("cancel", "forget") or state == "done"
    return takes, int(runs or takes and command in ("retry", "run-again")), state in PROBLEMS and not takes


@pytest.mark.parametrize("way", ["direct", "transaction", "turn", SQL])
async def test_a_command_means_the_same_however_the_job_was_started(way, request):
    commands = ["signal", "cancel", "retry", "run-again", "dismiss", "forget"]
    pairs = list(itertools.product([*OPEN, *ENDED], commands))
    cases, taken = ["/".join(pair) for pair in pairs], {}

    def apply(case, command):
        if command == "signal" and way == "sql":
            with psycopg.connect(stage.url) as connection:
                return quark.sql.signal(connection, task_of(case), "go")
        if command == "signal":
            return task_of(case).signal("go")
        if command == "forget":
            return [stage.admin.forget(job).running for job in stage.jobs(case)] == [[]]
        return stage.jobs(case).apply(command, force=command == "run-again").done == 1

    async with staged(way, request) as stage:
        await stage.reach(cases, way)
        World.is_fixed = True
        for case, (_, command) in zip(cases, pairs):
            taken[case] = await asyncio.to_thread(apply, case, command)
        await stage.has("running/cancel", "cancelled")
        await stage.finish(cases)
        # A problem stays, however long nobody looks.
        await stage.cluster.advance(days=5)
        left = await asyncio.to_thread(
            lambda: {case: bool(stage.jobs(case, status="problem").count()) for case in cases}
        )
    seen = {case: (taken[case], len(World.ran[case]), left[case]) for case in cases}
    assert seen == {case: outcome_of_command(*pair) for case, pair in zip(cases, pairs)}


@quark.cron("0 * * * *")
@quark.task
async def life_hourly() -> None:
    await quark.until("go", timeout=1800)
    World.ran["cron"].append("cron")


@pytest.mark.parametrize(
    ("command", "runs"),
    [("queue", 2), ("skip", 1), ("replace", 2), ("signal", 1), ("cancel", 0), ("forget", 0)],
)
async def test_the_job_of_a_cron_takes_the_same_commands(command, runs):
    World.ran = collections.defaultdict(list)
    async with Cluster() as cluster, cluster.silo("a", tasks=[life_hourly]):
        admin, task = Admin(cluster.url, "quark"), life_hourly.using(id="cron")
        while not (found := await asyncio.to_thread(lambda: list(admin.jobs(life_hourly)))):
            await cluster.advance(minutes=5)
        if command == "signal":
            assert await task.asignal("go")
        elif command == "cancel":
            await life_hourly.ajob(found[0].id).cancel()
        elif command == "forget":
            await asyncio.to_thread(admin.forget, found[0])
        else:
            await task.using(if_exists=command).astart()
        for _ in range(2):
            await cluster.settle()
            await task.asignal("go")
        await cluster.settle()
    assert len(World.ran["cron"]) == runs
