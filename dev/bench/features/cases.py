"""The table of cases. Each does the work of one feature at a given size, checks it, and names its floor.

A floor counts commits, one after the other. The cases with `beside` in their names do a fixed work, and their size is
that of a backlog which the work does not touch.
"""

from __future__ import annotations

import contextlib
import json
import time
import urllib.request
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from typing import Any

import program as p
import quark
import quark.blocking
import quark.testing
from callers import IN_TRANSACTIONS
from trial import COMMAND, Case, Trial, check

#: In commits: a read; a commit that the eight slots of a worker share; a row among many in one statement.
READ, SHARED, ROW = 0.3, 1 / 8, 1 / 50
#: A job that is started in bulk, claimed and ended.
JOB = ROW + 2 * SHARED
#: The same for one job alone, with the read of its result.
ROUND_TRIP = 3 + READ
#: The operations that a case makes beside its backlog.
FEW = 30

IN_PYTHON, HANDLES = ("def", "async"), ("def", "async", "Rust", "C++")
CALLERS, IN_BULK = (*HANDLES, *IN_TRANSACTIONS), (*IN_PYTHON, *IN_TRANSACTIONS[:3])
PYTHON_WORKERS = ("async", "def", "pool")
WORKERS, PARALLEL = (*PYTHON_WORKERS, "Rust", "C++"), ("async", "Rust", "C++")

CASES: dict[str, Case] = {}
Run = Callable[[Trial, int], None]


def case(name: str, size: int, *, callers: tuple[str, ...] = ("def",), workers: tuple[str, ...] = ()) -> Any:
    def add(run: Run) -> None:
        CASES[name] = Case(name, run, size, bool(workers), workers or callers, 3 if "beside" in name else 15)

    return add


# Starts


def starts(options: Callable[[str, int], dict[str, Any]], jobs: Callable[[int], int] = int, commits: float = 1) -> Run:
    """Starts one job after the other, with options that depend on a new id and on the number of the start."""

    def run(t: Trial, size: int) -> None:
        id, ids = t.new_id(), set()
        with t.timed(size * commits):
            for number in range(size):
                with t.caller.transaction():
                    ids.add(t.caller.start(p.parked, number, **options(id, number)))
        # A start within a transaction may return another id of the same job.
        if t.interface not in IN_TRANSACTIONS:
            check(len(ids), jobs(size))

    return run


def in_bulk(options: Callable[[str, int], dict[str, Any]], rows: int = 1) -> Run:
    def run(t: Trial, size: int) -> None:
        id = t.new_id()
        with t.timed(1 + size * rows * ROW), t.caller.transaction():
            jobs = t.caller.start_many([p.parked.using(**options(id, n)).prepare(n) for n in range(size)])
        check(len(jobs), size)

    return run


EVERY_OPTION = {"delay": 600, "expires": 90, "priority": 5, "fairness_key": "ann", "context": {"request": "r-17"}}
case("starts", 80, callers=CALLERS)(starts(lambda id, n: {}))
case("starts with five options", 80, callers=CALLERS)(starts(lambda id, n: EVERY_OPTION))
case("starts with one id", 80, callers=CALLERS)(starts(lambda id, n: {"id": id}))
case("unique jobs", 80, callers=CALLERS)(starts(lambda id, n: {"id": id, "if_exists": "skip"}, lambda _: 1))
case("debounce", 80, callers=CALLERS)(
    starts(lambda id, n: {"id": id, "if_exists": "replace", "delay": 600}, lambda _: 1, 1 + READ)
)
case("starts with keys", 80, callers=CALLERS)(starts(lambda id, n: {"idempotency_key": f"{id}/{n}"}))
case("many starts", 2_000, callers=IN_BULK)(in_bulk(lambda id, n: {}))
case("many starts with keys", 1_000, callers=IN_BULK)(in_bulk(lambda id, n: {"idempotency_key": f"{id}/{n}"}, 2))
case("many starts with one id", 1_000, callers=IN_BULK)(in_bulk(lambda id, n: {"id": id}))
case("many unique starts", 1_000, callers=IN_BULK)(in_bulk(lambda id, n: {"id": f"{id}/{n}", "if_exists": "skip"}, 2))
case("many delayed starts of tenants", 1_000)(in_bulk(lambda id, n: {"fairness_key": f"{id}/{n}", "delay": 600}))


@case("starts in one transaction", 150, callers=IN_TRANSACTIONS)
def _(t: Trial, size: int) -> None:
    with t.timed(1 + size * READ), t.caller.transaction():
        ids = {t.caller.start(p.parked, number) for number in range(size)}
    check(len(ids), size)


@case("schedules", 50)
def _(t: Trial, size: int) -> None:
    ids = [t.new_id() for _ in range(size)]
    with t.timed(2 * size):
        for id in ids:
            p.parked.using(id=id).prepare(0).schedule(cron="0 8 * * *", zone="Asia/Tokyo")
        check(len(t.admin.schedules(p.parked)), size)
        for id in ids:
            p.parked.using(id=id).unschedule()


# Handles


def round_trips(t: Trial, task: Any, values: list[Any], **options: Any) -> None:
    for value in values:
        with t.caller.transaction():
            job = t.caller.start(task, value, **options)
        check(t.caller.result(task, job), value)


@case("results", 10, callers=CALLERS)
def _(t: Trial, size: int) -> None:
    with t.timed(size * ROUND_TRIP):
        round_trips(t, p.empty, list(range(size)))


@case("large arguments, in kB", 80, callers=HANDLES)
def _(t: Trial, size: int) -> None:
    rows = [{"number": n, "text": f"{n * 7919:x}".ljust(75, "é" if n % 50 == 0 else "-")} for n in range(size * 9)]
    with t.timed(5 * (ROUND_TRIP + 4 * size * ROW)):
        round_trips(t, p.echo, [rows] * 5)


@case("statuses and cancellations", 40, callers=HANDLES)
def _(t: Trial, size: int) -> None:
    jobs = quark.start_many(p.parked.prepare(number) for number in range(size))
    with t.timed(size * (1 + 2 * READ)):
        for job in jobs:
            t.caller.cancel(p.parked, job.id)
            t.caller.status(p.parked, job.id)
    check(jobs[0].status(), "cancelled")


@case("signals to one job", 50, callers=CALLERS)
def _(t: Trial, size: int) -> None:
    job = p.payments.using(id=(id := t.new_id())).start(size)
    with t.timed(size * (1 + READ) + ROUND_TRIP):
        for _ in range(size):
            with t.caller.transaction():
                check(t.caller.signal(p.payments, id, "payment"), True)
        check(job.result(), size)


@case("answers to signals", 5, workers=WORKERS)
def _(t: Trial, size: int) -> None:
    with t.timed(size * (2 + ROUND_TRIP), waits=size * 0.02):
        for _ in range(size):
            job = p.payments.start(1)
            time.sleep(0.02)
            job.signal("payment")
            check(job.result(), 1)


@case("suspensions", 150, workers=WORKERS)
def _(t: Trial, size: int) -> None:
    with t.timed(size * (JOB + SHARED) + ROUND_TRIP, waits=1 if t.interface in ("async", "Rust") else 0):
        quark.start_many(p.payments.prepare(1) for _ in range(size))
        for status in ("queued", "running"):
            t.wait_until_none(status, p.payments)


# Backlogs that a worker runs


def backlog(task: Any, commits: float, options: Callable[[str, int], dict[str, Any]], waits: float = 0) -> Run:
    def run(t: Trial, size: int) -> None:
        id = t.new_id()
        with t.timed(size * commits + ROUND_TRIP, seconds=waits):
            jobs = t.run([task.using(**options(id, n)).prepare(n) for n in range(size)], task)
        check([job.result() for job in jobs[:5]], list(range(size))[:5])

    return run


def plain(id: str, number: int) -> dict[str, Any]:
    return {}


case("tasks", 300, workers=WORKERS)(backlog(p.empty, JOB, plain))
case("tasks of tenants", 300, workers=("async",))(backlog(p.empty, JOB, lambda id, n: {"fairness_key": str(n // 2)}))
case("tasks with priorities", 300, workers=("async",))(backlog(p.empty, JOB, lambda id, n: {"priority": -n % 100}))
case("tasks with one id", 50, workers=("async",))(backlog(p.empty, 2, lambda id, n: {"id": id}))
case("tasks with limits of time", 300, workers=WORKERS)(
    backlog(p.empty, JOB, lambda id, n: {"attempt_timeout": 60, "expires": 600})
)
case("retries", 100, workers=WORKERS)(backlog(p.flaky, 2 * JOB, plain, waits=0.01))
case("retries later", 100, workers=PYTHON_WORKERS)(backlog(p.postponed, 2 * JOB, plain, waits=0.1))
case("sleeps", 100, workers=WORKERS)(backlog(p.napping, 2 * JOB, plain, waits=0.1))
case("a limit of slots", 50, workers=WORKERS)(backlog(p.limited, JOB + 3 / 4, plain))
case("rate limits of tenants", 50, workers=WORKERS)(backlog(p.within_quota, JOB + 3 * SHARED, plain))


@case("delays", 300, workers=("async",))
def _(t: Trial, size: int) -> None:
    due = datetime.now(timezone.utc) + timedelta(seconds=0.2 + size / 5_000)
    jobs = quark.start_many(p.empty.using(delay=due).prepare(number) for number in range(size))
    with t.timed(size * (JOB + ROW) + ROUND_TRIP, waits=max(0, due.timestamp() - time.time())):
        check(jobs[-1].result(), size - 1)
        t.wait_until_none("open", p.empty)


@case("expiries", 300, workers=("async",))
def _(t: Trial, size: int) -> None:
    with t.timed(size * JOB + ROUND_TRIP):
        t.run([p.empty.using(expires=0.001).prepare(number) for number in range(size)], p.empty)


@case("alerts", 50, workers=PYTHON_WORKERS)
def _(t: Trial, size: int) -> None:
    before = t.admin.jobs(p.alert, status="done").count()
    with t.timed(size * 2 * JOB + 2 * ROUND_TRIP):
        t.run([p.alerting.prepare(number) for number in range(size)], p.alerting, p.alert)
    check(t.admin.jobs(p.alert, status="done").count() - before, size)


@case("atomic tasks", 50, workers=IN_TRANSACTIONS[:3])
def _(t: Trial, size: int) -> None:
    import psycopg

    with psycopg.connect(t.url, autocommit=True) as database:
        database.execute("DROP TABLE IF EXISTS rows; CREATE TABLE rows (number int)")
        with t.timed(size * (JOB + 3 * READ) + ROUND_TRIP):
            t.run([p.atomic.prepare(number) for number in range(size)], p.atomic)
        check(database.execute("SELECT count(*) FROM rows").fetchone(), (size,))


@case("workflows of five steps", 50, workers=WORKERS)
def _(t: Trial, size: int) -> None:
    with t.timed(size * (JOB + 5 * SHARED) + ROUND_TRIP):
        check(t.run([p.steps.prepare(5) for _ in range(size)], p.steps)[0].result(), 5)


# One large job


def one_job(task: Any, commits: float) -> Run:
    def run(t: Trial, size: int) -> None:
        with t.timed(size * commits + ROUND_TRIP):
            check(task.start(size).result(), size)

    return run


case("progress", 2_000, workers=WORKERS)(one_job(p.reporting, ROW))
case("steps", 80, workers=WORKERS)(one_job(p.steps, 1))
case("steps in parallel", 200, workers=PARALLEL)(one_job(p.side_by_side, SHARED))
case("children in parallel", 100, workers=PARALLEL)(one_job(p.fan_out, JOB + 2 * SHARED))
case("children in coroutines", 100, workers=("async",))(one_job(p.fan_out_in_coroutines, JOB + 2 * SHARED))
case("children in a row", 20, workers=WORKERS)(one_job(p.chain, 1 + ROUND_TRIP))
case("races", 30, workers=WORKERS)(one_job(p.races, 3))
case("steps on actors", 30, workers=WORKERS)(one_job(p.on_actor, 2))
case("starts in a workflow", 30, workers=("async",))(one_job(p.starter, 2))


@case("compensations", 50, workers=WORKERS)
def _(t: Trial, size: int) -> None:
    before = t.admin.jobs(p.empty, status="done").count()
    with t.timed(size * (2 + JOB) + 2 * ROUND_TRIP):
        with contextlib.suppress(quark.QuarkError):
            p.saga.start(size).result()
        t.wait_until_none("open", p.empty)
    check(t.admin.jobs(p.empty, status="done").count() - before, size)


@case("the cancellation of a parent", 100, workers=("async",))
def _(t: Trial, size: int) -> None:
    job = p.fan_out_to_nobody.start(size)
    while t.admin.jobs(p.parked, status="open").count() < size:
        time.sleep(0.05)
    with t.timed(size * JOB + 2 * ROUND_TRIP):
        job.cancel()
        t.wait_until_none("open", p.fan_out_to_nobody, p.parked)


def loop(t: Trial, size: int) -> Any:
    """Runs a loop of this many jobs. Returns its task with its id."""
    task = p.looping.using(id=(id := t.new_id()))
    task.start(id, size)
    while (last := quark.last_job(task)).info().arguments.args[1]:
        time.sleep(0.005)
    last.result()
    return task


@case("loops", 20, workers=PYTHON_WORKERS[1:])
def _(t: Trial, size: int) -> None:
    with t.timed(size * 3 + ROUND_TRIP):
        loop(t, size)


@case("eager tasks", 50)
def _(t: Trial, size: int) -> None:
    with t.timed(size):
        quark.configure(eager=True)
        check([p.empty.start(number).result() for number in range(size)], list(range(size)))
        quark.configure(eager=None)


@case("a test's worker", 20)
def _(t: Trial, size: int) -> None:
    with t.timed(size * 7 + 50), quark.testing.Cluster() as cluster, cluster.worker(tasks=[p.steps]):
        jobs = [p.steps.using(delay=3600 * number).start(5) for number in range(size)]
        cluster.advance(hours=size)
        check(jobs[-1].result(), 5)


# Actors. `cargo xtask bench` has their turns, keys and appends in each language, and `--calls` has handlers.


def of_actor(commits: float) -> Callable[[Callable[[Any, Any, int], None]], Run]:
    """Times a function of a client, a new actor and the size."""

    def timed(work: Callable[[Any, Any, int], None]) -> Run:
        def run(t: Trial, size: int) -> None:
            with quark.blocking.Client() as client:
                actor = client.actor(p.Counter, t.new_id())
                actor.add(0)
                with t.timed(size * commits + ROUND_TRIP):
                    work(client, actor, size)

        return run

    return timed


def wait_for(actor: Any, goal: int) -> None:
    check(quark.start(actor.reach, goal).result(), goal)


@case("logs and maps", 2_000)
@of_actor(3 * ROW)
def _(client: Any, actor: Any, size: int) -> None:
    for first in range(0, size, 200):
        actor.fill(first, 200)
        check(actor.read(first, 200), 400)
    for position, _ in actor.lines.follow(start=0):
        if position == size - 1:
            break


@case("messages between actors", 200)
@of_actor(2 * JOB)
def _(client: Any, actor: Any, size: int) -> None:
    actor.announce(size)
    wait_for(actor, size)


@case("messages from outside", 50)
@of_actor(2)
def _(client: Any, actor: Any, size: int) -> None:
    for _ in range(size):
        quark.enqueue(actor.add, 1)
    wait_for(actor, size)


@case("reminders", 10)
@of_actor(1)
def _(client: Any, actor: Any, size: int) -> None:
    actor.set_reminders(size, 0.001)
    wait_for(actor, size)


@case("streams", 2_000)
@of_actor(ROW)
def _(client: Any, actor: Any, size: int) -> None:
    check(sum(1 for _ in actor.count_to(size)), size)


@case("interleaved methods", 50)
@of_actor(1)
def _(client: Any, actor: Any, size: int) -> None:
    for _ in range(size):
        actor.add_beside(1)
    check(actor.add(0), size)


@case("jobs that wait for a state", 10)
@of_actor(2 + ROUND_TRIP)
def _(client: Any, actor: Any, size: int) -> None:
    for goal in range(1, size + 1):
        job = quark.start(actor.reach, goal)
        actor.add(1)
        check(job.result(), goal)


# Operators


def fail(t: Trial, size: int) -> None:
    t.admin.jobs(p.broken).dismiss()
    t.run([p.broken.prepare(number) for number in range(size)], p.broken)


@case("lists of jobs", 1_000, callers=("def", "command"))
def _(t: Trial, size: int) -> None:
    t.admin.jobs(p.parked, status="open").cancel()
    quark.start_many(p.parked.prepare(number) for number in range(size))
    if t.interface == "command":
        with t.timed(size * ROW, seconds=t.bare_command()):
            listed = t.command("jobs", "list", "parked", "--status=queued", "--all", "--json").splitlines()
    else:
        with t.timed(size * ROW + READ):
            listed = list(t.admin.jobs(p.parked, status="queued"))
    check(len(listed), size)


@case("cancellations in bulk", 200)
def _(t: Trial, size: int) -> None:
    quark.start_many(p.parked.prepare(number) for number in range(size))
    with t.timed(size * JOB):
        check(t.admin.jobs(p.parked, status="open").cancel().left, 0)
        t.wait_until_none("open", p.parked)


@case("causes and retries in bulk", 100)
def _(t: Trial, size: int) -> None:
    fail(t, size)
    with t.timed(size * 2 * JOB + ROUND_TRIP):
        check(sum(cause.jobs for cause in t.admin.jobs(p.broken).causes()), size)
        t.admin.jobs(p.broken, status="problem").retry()
        t.wait_until_none("open", p.broken)


@case("checks of a deploy", 100, callers=("command",))
def _(t: Trial, size: int) -> None:
    t.admin.jobs(p.payments, status="open").cancel()
    t.wait_until_none("open", p.payments)
    quark.start_many(p.payments.prepare(1) for _ in range(size))
    t.wait_until_none("queued", p.payments)
    with t.timed(size * READ, seconds=t.bare_command()):
        check(int(t.command("jobs", "check", "program").split()[0].replace(",", "")) >= size, True)


@case("exports", 1_000, callers=("command",))
def _(t: Trial, size: int) -> None:
    quark.start_many(p.parked.prepare(number) for number in range(size))
    with t.timed(size * ROW, seconds=t.bare_command()):
        check(t.command("state", "export", "parked").count("\n") >= size, True)


# Beside a backlog


def beside(options: Callable[[str, int], dict[str, Any]], commits: float) -> Callable[[Callable[..., None]], Run]:
    """Times a function of the trial and of a new id, after jobs with these options were started."""

    def timed(work: Callable[[Trial, str], None]) -> Run:
        def run(t: Trial, size: int) -> None:
            id = t.new_id()
            quark.start_many(p.empty.using(**options(id, n)).prepare(n) for n in range(size))
            # This start admits them to the line of their id.
            p.empty.using(id=id, if_exists="skip", delay=7200).start(0)
            with t.timed(FEW * commits):
                for _ in range(FEW):
                    work(t, id)

        return run

    return timed


def delayed(id: str, number: int) -> dict[str, Any]:
    return {"id": id, "delay": 3600 + number}


def in_line(id: str, number: int) -> dict[str, Any]:
    return {"id": id, "queue": "nobody"}


def start_with(**options: Any) -> Callable[[Trial, str], None]:
    def work(t: Trial, id: str) -> None:
        with t.caller.transaction():
            t.caller.start(p.empty, 0, id=id, queue="nobody", **options)

    return work


def round_trip(t: Trial, id: str) -> None:
    round_trips(t, p.empty, [7])


for name, line in (("delayed jobs", delayed), ("the line", in_line)):
    case(f"a start beside {name} of its id", 400)(beside(line, 1)(start_with()))
    case(f"skip beside {name} of its id", 400)(beside(line, 1)(start_with(if_exists="skip")))
    case(f"replace beside {name} of its id", 400)(beside(line, 1 + READ)(start_with(if_exists="replace")))
    case(f"a signal beside {name} of its id", 400)(
        beside(line, 1 + READ)(lambda t, id: p.empty.using(id=id).signal(id))
    )
    case(f"last_job beside {name} of its id", 400)(
        beside(line, 3 * READ)(lambda t, id: quark.last_job(p.empty.using(id=id)))
    )
case("a job beside delayed jobs of its id", 400)(
    beside(delayed, ROUND_TRIP)(lambda t, id: round_trips(t, p.empty, [7], id=id))
)
case("a job beside another queue", 1_500)(beside(lambda id, n: {"queue": "nobody"}, ROUND_TRIP)(round_trip))
case("a job beside delayed tenants", 1_000)(
    beside(lambda id, n: {"fairness_key": f"{id}/{n}", "delay": 3600}, ROUND_TRIP)(round_trip)
)


@case("cancellations beside the line of their id", 400)
def _(t: Trial, size: int) -> None:
    task = p.parked.using(id=t.new_id())
    jobs = quark.start_many(task.prepare(number) for number in range(size))
    task.using(if_exists="skip").start(0)
    with t.timed(FEW * (2 + READ)):
        for job in jobs[-FEW:]:
            job.cancel()
    check(jobs[-1].status(), "cancelled")


@case("last_job beside ended jobs of its id", 50)
def _(t: Trial, size: int) -> None:
    task = loop(t, size)
    with t.timed(FEW * 4 * READ):
        check(len({quark.last_job(task).id for _ in range(FEW)}), 1)


def of_operator(work: Callable[[Trial], None], commits: float) -> Run:
    def run(t: Trial, size: int) -> None:
        quark.start_many(p.parked.prepare(number) for number in range(size))
        with t.timed(commits, seconds=t.bare_command() if t.interface == "command" else 0):
            work(t)

    return run


for words in ("status", "jobs list --status=failed", "jobs causes", "schedules list", "limits", "call empty 7"):
    case(f"quark {words} beside ready jobs", 3_000, callers=("command",))(
        of_operator(lambda t, words=words: t.command(*words.split()), 20)
    )


@case("the page beside ready jobs", 3_000, callers=("page",))
def _(t: Trial, size: int) -> None:
    quark.start_many(p.parked.prepare(number) for number in range(size))
    web = t.process(*COMMAND, "web", "--listen=127.0.0.1:0", "--token=a-token-of-the-benchmark", PYTHONUNBUFFERED="1")
    address = web.stdout.readline().split()[-1].partition("#")[0]
    views = ("status", "store/totals", "store/queues", "store/chart?span=hour", "store/jobs?type=parked")
    with t.timed(len(views) * 20):
        for view in views:
            request = urllib.request.Request(address + view, headers={"X-Quark-Token": "a-token-of-the-benchmark"})
            with urllib.request.urlopen(request) as answer:
                json.load(answer)
    web.kill()
