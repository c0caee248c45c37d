"""The tasks that Quark 0.3.0 has left in each store go on. `tasks_of_0_3.py` is their program."""

import asyncio
import dataclasses
import json
import time
from datetime import timedelta

import pytest

import quark
from boxes import Bystander
from kept_stores import CLUSTER, LOADED, advance_to, run_sql
from quark.admin import Admin
from support import LIMIT, until
from tasks_of_0_3 import (
    KEPT,
    PARCEL,
    STARTED,
    STEM,
    TASKS,
    WRITTEN,
    Declined,
    Shop,
    held,
    note,
    runs,
    steps,
    wait,
    yearly,
)

pytestmark = pytest.mark.one_python

#: The starts that were skipped, and those that have replaced the arguments of another, each with the job it leads to.
LEADS_TO = {
    f"{way}, {start}": f"{way}, {job}"
    for way in ("direct", "transaction", "sql")
    for start, job in [("skipped", "kept"), ("replacement", "replaced")]
}
#: The statuses as they are stored. All other jobs are queued.
STORED = {
    **{label: status for label, (status, *_) in STARTED.items()},
    **dict.fromkeys(["cancelled", "cancelled before first run", "timed out"], "cancelled"),
    **dict.fromkeys(["cron", "actor waits", "child of waits for child"], "waiting"),
    "child of outcome unread": "done",
    "retry pending": "queued",
}
#: These are messages, which a list need not show.
TO_ACTORS = ["actor, intake", "actor, intake, delayed", "actor, admitted"]
MESSAGES = {"intake", *TO_ACTORS}

# Below, a job is its label, with its status, its result or error, and its steps. Those that are done have only their
# name.
QUEUED = ("queued", None, [])
WAITS = ("waiting", None, ["first", "go: waiting"])
UNDONE = ["reserve: undo_sent", "pay: undo_sent"]


def noted(*labels):
    return {label: ("done", label, []) for label in labels}


def with_both_steps(*labels):
    return {label: ("done", [f"first of {label}", f"second of {label}"], ["first", "second"]) for label in labels}


def with_second_step(names, *labels):
    return {label: ("done", f"second of {label}", names) for label in labels}


def each(name, *labels):
    return [(label, name) for label in labels]


NOTED_TODAY = [
    *("queued", "queued with key", "low priority", "high priority", "child of child queued", "intake"),
    *("1 of an id", "2 of an id", "3 of an id", "ahead of a delayed one", "delay has passed", "direct, kept"),
    *("transaction", "transaction with key", "transaction, 1 of an id", "transaction, 2 of an id", "transaction, kept"),
    *("sql", "sql with key", "sql, 1 of an id", "sql, 2 of an id", "sql, kept"),
]
NOTED_LATER = ["delayed", "transaction, delayed", "sql, delayed", "turn, kept", "paused before first run"]
REPLACED = {f"{way}, replaced": f"{way}, replacement" for way in ("direct", "turn", "transaction", "sql")}
COLLECTED = {
    "by position": "(1, 5, (), False, {})",
    "by keyword": "(1, 5, (), True, {})",
    "by default": "(1, 2, (), False, {})",
    "any number": "(1, 5, (6, 7), False, {'price': Decimal('1.10')})",
    "sql by keyword": "(1, 2, (), True, {})",
}
SAGAS = ["refused", "failed with undos", "cancelled", "cancellation pending"]

#: The jobs once a worker runs, an hour after they were written.
TODAY = {
    "done": ("done", PARCEL, []),
    "typed": ("done", PARCEL, []),
    "refused": ("refused", Declined, UNDONE),
    "failed": ("failed", quark.JobFailed, []),
    "failed in a step": ("failed", quark.JobFailed, ["first", "second: failed"]),
    "failed with undos": ("failed", quark.JobFailed, [*UNDONE, "ship: failed"]),
    "timed out": ("cancelled", quark.JobCancelled, ["first", "go: cancelled"]),
    "cancelled": ("cancelled", quark.JobCancelled, [*UNDONE, "go: cancelled"]),
    "cancellation pending": ("cancelled", quark.JobCancelled, [*UNDONE, "go: cancelled"]),
    "cancelled while running": ("cancelled", quark.JobCancelled, []),
    "cancelled before first run": ("cancelled", quark.JobCancelled, []),
    "running": ("done", "plain of running", []),
    **with_both_steps("done with key", "retry pending", "running with steps"),
    **with_second_step(["first", "second"], "holds slot", "waits for slot"),
    **with_second_step(["first", "night", "second"], "overslept"),
    "signal unread": ("done", "early", ["first", "go"]),
    "signal before first run": ("done", "early", ["first", "go"]),
    "child queued": ("done", "child of child queued", ["first", "child"]),
    "outcome unread": ("done", "part of child of outcome unread", ["first", "child"]),
    "child of outcome unread": ("done", "part of child of outcome unread", []),
    **noted(*NOTED_TODAY),
    **{label: ("done", result, []) for label, result in COLLECTED.items()},
    **dict.fromkeys(TO_ACTORS, ("done", [], ["first", "noted"])),
    # The others stay as they are until something happens.
    **dict.fromkeys(["waits", "waits with key", "waits with timeout", "has timeout", "before another"], WAITS),
    **dict.fromkeys(["cron", "child of waits for child"], WAITS),
    **dict.fromkeys(["sleeping", "paused"], ("waiting", None, ["first", "night: waiting"])),
    "waits with typed step": ("waiting", None, ["fetch", "go: waiting"]),
    "signal read": ("waiting", None, ["ready", "go: waiting"]),
    "signal before its wait": ("waiting", None, ["ready: waiting"]),
    "waits for child": ("waiting", None, ["first", "child: waiting"]),
    "task pauses": ("waiting", None, []),
    "step pauses": ("waiting", None, ["first", "second: waiting"]),
    "actor waits": ("waiting", None, ["first", "noted: waiting"]),
    **dict.fromkeys([*NOTED_LATER, *REPLACED, "behind another", "paused task", "actor behind another"], QUEUED),
}

#: The jobs a day later, when they have got their signals, and an operator has resumed and retried them.
LATER = {
    **TODAY,
    "failed": ("done", "plain of failed", []),
    "task pauses": ("done", "plain of task pauses", []),
    **with_both_steps("failed in a step", "step pauses"),
    **with_second_step(["first", "night", "second"], "sleeping", "paused"),
    **dict.fromkeys(["waits", "waits with key", "before another", "behind another"], ("done", "late", ["first", "go"])),
    **dict.fromkeys(["cron", "child of waits for child"], ("done", "late", ["first", "go"])),
    "waits for child": ("done", "late", ["first", "child"]),
    "waits with timeout": ("done", "too late", ["first", "go"]),
    "has timeout": TODAY["timed out"],
    "waits with typed step": ("done", dataclasses.replace(PARCEL, item="rice"), ["fetch", "go"]),
    "signal read": ("done", ["early", "late"], ["ready", "go"]),
    "signal before its wait": ("done", ["late", "early"], ["ready", "go"]),
    "paused task": ("done", None, []),
    **noted(*NOTED_LATER),
    **{label: ("done", replacement, []) for label, replacement in REPLACED.items()},
    **dict.fromkeys(["actor waits", "actor behind another"], ("done", ["tea", "rice"], ["first", "noted"])),
}

#: The work that runs, each piece exactly once. Other work must not run.
RUNS_TODAY = [
    *each("note", *NOTED_TODAY, "turn", "turn, 1 of an id", "turn, 2 of an id"),
    *each("note", *(undo for saga in SAGAS for undo in (f"pay of {saga}", f"{saga}: release"))),
    *each("collect", *COLLECTED),
    *each("first", "signal before first run", *TO_ACTORS),
    *each("second", "retry pending", "running with steps", "holds slot", "waits for slot", "overslept"),
    ("running", "plain"),
    ("typed", "has its values"),
]
RUNS_LATER = [
    *each("note", *NOTED_LATER, *REPLACED.values(), "turn, delayed"),
    *each("plain", "failed", "task pauses"),
    *each("first", "behind another", "actor behind another"),
    *each("second", "failed in a step", "step pauses", "sleeping", "paused"),
    ("paused task", "held"),
]
#: The labels whose work runs in this order.
ORDERS = [
    ["1 of an id", "2 of an id", "3 of an id"],
    ["ahead of a delayed one", "delay has passed"],
    *([f"{way}, 1 of an id", f"{way}, 2 of an id"] for way in ("turn", "transaction", "sql")),
    *([f"pay of {saga}", f"{saga}: release"] for saga in SAGAS),
]
PRIORITIES = ["high priority", "queued", "low priority"]

#: The labels that a file lacks. Only PostgreSQL has functions in SQL and an intake, and an export omits the intake.
INTAKE = {label for label in MESSAGES if "intake" in label}
OF_POSTGRES = MESSAGES | {label for label in [*TODAY, *LEADS_TO] if label.startswith("sql")}
ABSENT = {"sqlite": OF_POSTGRES, "redis": OF_POSTGRES, "postgres": set(), "export": INTAKE}


@pytest.fixture
def storage(kept, tmp_path):
    with LOADED[kept](STEM, tmp_path) as url:
        yield url


def handle(silo, id):
    """The handle of a task knows the type of its result."""
    task = next((task for task in TASKS if id.startswith(f"{task.name}:")), None)
    return silo.job(id) if task is None else task.ajob(id)


async def described(job):
    info, outcome, errors = await job.info(), None, (Declined, quark.JobFailed, quark.JobCancelled)
    if info.ended:
        try:
            outcome = await job.result(LIMIT)
        except errors as error:
            outcome = next(kind for kind in errors if isinstance(error, kind))
    names = [step.name if step.status == "done" else f"{step.name}: {step.status}" for step in await job.steps()]
    return info.status, outcome, names


async def check_comes_to(jobs, expected, work):
    """Looking up a job may move it on, so this first gives the workers the time to find all work by themselves."""
    found, deadline = {}, time.monotonic() + LIMIT
    while len(runs) < len(work) and time.monotonic() < deadline:
        await asyncio.sleep(0.05)
    assert sorted(runs) == sorted(work)
    expected, deadline = {label: expected[LEADS_TO.get(label, label)] for label in jobs}, time.monotonic() + LIMIT
    for label, job in jobs.items():
        found[label] = await described(job)
        while found[label] != expected[label] and time.monotonic() < deadline:
            await asyncio.sleep(0.05)
            found[label] = await described(job)
    assert found == expected
    assert sorted(runs) == sorted(work)


def check_order(labels):
    assert [label for label, _ in runs if label in labels] == labels


@pytest.mark.parametrize("kept", LOADED)
async def test_tasks_in_every_form_are_as_they_were_left_and_each_open_piece_runs_once(quark_cluster, kept, storage):
    ids, options = json.loads((KEPT / "ids.json").read_text())[kept], {"storage": storage, "cluster": CLUSTER}
    assert set(ids) == {*TODAY, *LEADS_TO} - ABSENT[kept]
    today, later = ([run for run in work if run[0] not in ABSENT[kept]] for work in (RUNS_TODAY, RUNS_LATER))
    runs.clear()

    assert quark.now() < WRITTEN, "a test clock cannot go back"
    await advance_to(quark_cluster, WRITTEN + timedelta(hours=1))
    async with quark_cluster.silo("converter", actors=[Bystander], **options):
        pass
    admin = Admin(storage, CLUSTER)
    listed = {job.id: job for job in await asyncio.to_thread(list, admin.jobs())}
    stored = {label: listed.get(id) for label, id in ids.items() if label not in {*LEADS_TO, *MESSAGES}}
    statuses = {label: job and job.status for label, job in stored.items()}
    assert statuses == {label: STORED.get(label, "queued") for label in stored}
    assert stored["failed"].error == "LookupError: plain is down"
    assert "timeout=43200" in stored["timed out"].error
    assert stored["child of waits for child"].parent == ids["waits for child"]
    paused = await asyncio.to_thread(admin.paused)
    assert set(paused.types) == {held.name}
    assert {job.id for job in paused.jobs} == {ids["paused"], ids["paused before first run"]}

    options.update(tasks=TASKS, actors=[Shop])
    async with quark_cluster.silo("today", max_tasks=1, **options) as silo:
        jobs = {label: handle(silo, id) for label, id in ids.items()}
        await check_comes_to(jobs, TODAY, today)
        for labels in ORDERS:
            check_order([label for label in labels if label not in ABSENT[kept]])
        if kept != "redis":  # It orders priorities only approximately.
            check_order(PRIORITIES)

        keys = {"done with key": (steps, 1), "waits with key": (wait, 2), "queued with key": (note, 3)}
        for label, (task, number) in keys.items():
            assert (await task.using(idempotency_key=f"request {number}").astart(label)).id == ids[label]
        if kept == "postgres":
            again = f"""quark.start_task('kept_note', '["sql with key"]', key => 'request 5', cluster => '{CLUSTER}')"""
            await asyncio.to_thread(run_sql, storage, f"DO $$ BEGIN ASSERT {again} = '{ids['sql with key']}'; END $$")

        assert await wait.using(id="waits").asignal("go", "late")
        for label in ("waits with key", "before another", "behind another", "child of waits for child", "signal read"):
            await jobs[label].signal("go", "late")
        assert await yearly.using(id="cron").asignal("go", "late")
        await jobs["signal before its wait"].signal("ready", "late")
        await jobs["waits with typed step"].signal("go", dataclasses.replace(PARCEL, item="rice"))
        await silo.actor(Shop, "open").note("rice")
    for subject in (ids["paused"], ids["paused before first run"], held):
        assert await asyncio.to_thread(admin.resume, subject)
    for label in ("failed", "failed in a step"):
        name, id, _ = ids[label].split(":")
        assert (await asyncio.to_thread(admin.jobs(name, id=id).retry)).done == 1

    await quark_cluster.advance(days=1)
    async with quark_cluster.silo("later", **options) as silo:
        await check_comes_to({label: handle(silo, id) for label, id in ids.items()}, LATER, today + later)

    await quark_cluster.advance(days=365)
    async with quark_cluster.silo("next year", **options) as silo:
        await until("the cron starts another job", lambda: ("cron", "first") in runs)
        assert await silo.job(ids["failed with undos"]).status() == "failed"
        with pytest.raises(quark.InvalidArgumentError, match="no such job is known"):
            await silo.job(ids["done"]).status()
    assert sorted(runs) == sorted([*today, *later, ("cron", "first")])
