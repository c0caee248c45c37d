"""The work that Quark 0.6.0 has left in each store finishes, and its keys hold. `tasks_of_0_6.py` is its program."""

import asyncio
import contextlib
import json
import re
from collections import Counter
from datetime import timedelta

import psycopg
import pytest

import quark
from kept_stores import CLUSTER, LOADED, advance_to, output, run_sql
from quark.admin import Admin
from support import LIMIT, eventually, until
from tasks_of_0_3 import LONG, WRITTEN, Declined, reaches, runs
from tasks_of_0_5 import CONTEXT, ODD
from tasks_of_0_6 import (
    ACTORS,
    ARCHIVE,
    KILLED,
    OTHER_CLUSTER,
    PATIENCE,
    REVIEWS,
    TASKS,
    VALUES,
    KeptDepot,
    KeptTill,
    Sender,
    meter,
    plain,
    review,
    seen_starts,
    starts_of_other_cluster,
    unseen_starts,
    ways_to,
)
from time_limits import OutOfTime

pytestmark = [pytest.mark.one_python, pytest.mark.slow]

#: The work of workflows that a worker finds by itself, that which follows signals, and that which follows a wait.
RUNS_TODAY = [
    *((label, "effect") for label in (*KILLED, "message behind it")),
    ("reserve of killed saga", "release"),
    ("signals before the first run", "first"),
    ("loop", "second"),
    ("loop", "third"),
    ("holds the slot", "limited"),
    ("waits for the slot", "limited"),
]
RUNS_AFTER_SIGNALS = [("loop", "fourth"), ("child of child waits", "effect"), ("called by called job waits", "effect")]
RUNS_LATER = [("waits for the rate", "limited"), ("scheduled", "effect"), ("cron reminder", "effect")]
REFUSALS = (quark.InvalidArgumentError, psycopg.errors.InvalidParameterValue)
CALLERS = ["call is stored", "called job waits", "called job has ended"]
RESULTS = {
    **dict.fromkeys(REVIEWS, ["set", "one", "two", "new"]),
    **{label: {"label": f"child of {label}"} for label in ("child waits", "child queued", "child has ended")},
    **{label: {"label": f"called by {label}"} for label in CALLERS},
    **{label: f"limited of {label}" for label in ("has used the rate", "waits for the rate", "waits for the slot")},
    "holds the slot": "limited of holds the slot",
    "loop": None,
    "race open": "deadline",
    "race decided": "transfer",
    "killed task": "effect of killed task",
    "killed job": ["first of killed job", "effect of killed job"],
}


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    folder = tmp_path_factory.mktemp("kept")
    output("tar", "-xf", ARCHIVE, "-C", folder)
    return folder


@pytest.fixture
def storage(kept, files, tmp_path, monkeypatch):
    monkeypatch.setenv("QUARK_CLUSTER", CLUSTER)
    runs.clear()
    with LOADED[kept](files / "tasks", tmp_path) as url:
        yield url


@pytest.fixture
def ids(kept, files):
    return json.loads((files / "ids.json").read_text())["postgres" if kept == "export" else kept]


@pytest.fixture
def starts(kept):
    store = "postgres" if kept == "export" else kept
    return [*seen_starts(store), *(one for one in unseen_starts(store) if kept != "export" or not one.is_in_intake)]


@contextlib.asynccontextmanager
async def first_worker(test_cluster, storage, **options):
    """It is the first to open the store, an hour after that was written."""
    await advance_to(test_cluster, WRITTEN + timedelta(hours=1))
    options = {"tasks": TASKS, "actors": ACTORS, "cluster": CLUSTER, "queues": ["default"], **options}
    async with test_cluster.silo("today", storage=storage, **options) as silo:
        yield silo


@contextlib.contextmanager
def sender_to(silo, storage):
    if not storage.startswith("postgres"):
        yield Sender(silo, None)
        return
    with psycopg.connect(storage, autocommit=True) as connection:

        @contextlib.contextmanager
        def transaction():
            with connection.transaction():
                yield connection

        yield Sender(silo, transaction)


def effects(starts, *states):
    return list({(one.runs_as, "effect") for one in starts if one.state in states})


async def check_runs(expected):
    """Waits for this work, which must be all that has run since the last check, each piece once. Returns its labels."""
    with contextlib.suppress(OutOfTime):  # The assertion says what is missing.
        await until("the work has run", lambda: set(expected) <= set(runs))
    assert (Counter(expected) - Counter(runs), Counter(runs) - Counter(expected)) == ({}, {})
    order = [label for label, _ in runs]
    runs.clear()
    return order


async def repeat_keys(test_cluster, sender, storage, keyed, ids):
    """Each way is the first to meet some keys of each way."""
    given = {one.label: {ids[one.label]} for one in keyed}
    for turn in range(len(ways_to(storage, "task"))):
        for number, one in enumerate(keyed):
            if turn >= len(ways := ways_to(storage, one.kind)):
                continue
            way = ways[(number + turn) % len(ways)]
            given[one.label].add(await sender.send(one, way))
            # Without PostgreSQL, a test cluster holds such a start back until `advance`, and cannot refuse it at once.
            if storage.startswith("postgres") or not way.endswith("after commit"):
                with pytest.raises(REFUSALS, match="other arguments"):
                    await sender.send(one, way, {**VALUES, "a": "other"})
                    pytest.fail(f"{one.label!r} takes other arguments by the way {way!r}")
        await test_cluster.advance()
    for one in keyed:
        # The id of a start may be an alias, so the store says to which job it leads.
        jobs = {(await sender.silo.job(id).info()).id for id in given[one.label] if id}
        assert len(jobs) == (one.kind in ("task", "job")), (one.label, given[one.label])


async def check_actors(silo):
    for state in ("done", "refused"):
        till = silo.actor(KeptTill, "called", idempotency_key=f"{ODD[2]} {state}")
        with pytest.raises(Declined) if state == "refused" else contextlib.nullcontext():
            assert await till.note("call", state, VALUES) == 1
        with pytest.raises(quark.InvalidArgumentError, match="other arguments"):
            await till.note("other", state, VALUES)
    assert await silo.actor(KeptTill, "called").notes() == ["call"]
    assert await silo.actor(KeptDepot, "receiver").taken() == [
        "effect of killed message",
        "effect of message behind it",
    ]
    till = silo.actor(KeptTill, "books")
    assert await till.sell("bread", 3.0) == 3
    prices = [(("bread", -1), 3.0), (("grüner Tee", -1), 2.5), (("rice", -1), 0.1), (("salt", -1), 1e-7)]
    assert await till.books() == (1, ["grüner Tee", "salt", "bread"], prices)


async def send_signals(kept, jobs):
    for label in REVIEWS:
        if kept == "export" and "handed in" in label:  # An export has no intake.
            await review(jobs, label, "two", "key 2")
        for value, key in [("one", "key ä"), ("two", "key 2")]:
            with pytest.raises(quark.InvalidArgumentError, match="with another value"):
                await review(jobs, label, "other", key)
            await review(jobs, label, value, key)
        await review(jobs, label, "new", "key 3")
    for key in ("first", "second", "third", "fourth"):
        assert await meter.using(id="loop").asignal("usage", key, idempotency_key=key)
    for label in ("child of child waits", "called by called job waits", *CALLERS, "race open", "race decided"):
        await jobs[label].signal("go")


async def check_start(silo, one, id):
    """The id that a start has returned leads to its end."""
    job = silo.job(id)
    if one.state == "failed":
        with pytest.raises(quark.JobFailed, match="effect is down"):
            await job.result(LIMIT)
    elif one.state == "expired":
        with pytest.raises(quark.JobCancelled, match="has expired"):
            await job.result(LIMIT)
    else:
        assert await job.result(LIMIT) == {"label": one.runs_as, **one.options.get("context", {})}
    if one.state == "routed":
        info = await job.info()
        assert (info.queue, info.fairness_key) == ("big", "äcme")


@pytest.mark.parametrize("kept", LOADED)
async def test_each_job_finishes_and_each_open_piece_runs_once(quark_cluster, kept, storage, ids, starts):
    async with first_worker(quark_cluster, storage) as silo:
        jobs = {label: silo.job(id) for label, id in ids.items() if id}
        order = await check_runs([*RUNS_TODAY, *effects(starts, "queued")])
        for label in (label for label in order if label.endswith("behind it") and label.startswith("unseen")):
            assert order.index(label.replace("behind it", "with a key and an id")) < order.index(label)
        await check_actors(silo)

        await send_signals(kept, jobs)
        waiting = [one for one in starts if one.state == "waiting" and ids[one.label]]
        for one in waiting:
            await jobs[one.label].signal("go")
        await check_runs([*RUNS_AFTER_SIGNALS, *effects(waiting, "waiting")])
        for label in CALLERS:
            await reaches(jobs[label], "done")

        await plain.using(queue="big", fairness_key="äcme", priority=-2).astart("new", "routed", VALUES)
        options = {"tasks": [plain], "queues": ["big"], "max_tasks": 1, "storage": storage, "cluster": CLUSTER}
        async with quark_cluster.silo("big", **options):
            urgent = [("child of child queued", "effect"), ("new", "effect")]
            order = await check_runs([*urgent, *effects(starts, "routed")])
            if kept != "redis":  # It orders priorities only approximately.
                assert order[:2] == ["child of child queued", "new"]
        await quark_cluster.advance(seconds=LONG)
        await check_runs([*RUNS_LATER, *effects(starts, "delayed")])
        await plain.using(id="daily").aunschedule()
        assert await (await quark.last_job(plain.using(id="daily"))).result(LIMIT) == {"label": "scheduled", **CONTEXT}

        assert {label: await jobs[label].result(LIMIT) for label in RESULTS} == RESULTS
        with pytest.raises(Declined):
            await jobs["killed saga"].result(LIMIT)
        for one in starts:
            if ids[one.label]:
                await check_start(silo, one, ids[one.label])
            if one.kind == "message" and one.state != "failed":
                assert await silo.actor(KeptTill, one.label).notes() == [one.label]

        await quark_cluster.advance(PATIENCE)
        await check_runs(effects([one for one in starts if not ids[one.label]], "waiting"))

        async def all_have_ended():
            return all(job.ended for job in await asyncio.to_thread(list, Admin(storage, CLUSTER).jobs()))

        await eventually(all_have_ended)
    assert runs == []


@pytest.mark.parametrize("kept", LOADED)
async def test_each_key_holds_on_each_way_until_its_time_is_over(quark_cluster, kept, storage, ids, starts):
    keyed = [one for one in starts if "idempotency_key" in one.options]
    async with first_worker(quark_cluster, storage) as silo:
        await silo.job(ids["called by called job waits"]).signal("go")  # The clock stands while its caller runs.
        with sender_to(silo, storage) as sender:
            await repeat_keys(quark_cluster, sender, storage, keyed, ids)
            await quark_cluster.advance(seconds=LONG)
            await plain.using(id="daily").aunschedule()
            others = [*RUNS_TODAY, *RUNS_LATER, ("called by called job waits", "effect")]
            await check_runs([*others, *effects(starts, "queued", "delayed")])

            # A key lasts for 72 hours from the end of its job, even if that has failed and is still there. It is now
            # 72.5 hours after the first jobs have ended, and 71.5 after those that the worker has found.
            await quark_cluster.advance(hours=59.5)
            # The key of a start that has met another's job counts from that start.
            tasks = [one for one in keyed if one.kind == "task" and not one.label.endswith("(second)")]
            for one in tasks:
                await sender.send(one, "direct")
            await check_runs(effects(tasks, "done", "failed"))
            await quark_cluster.advance(PATIENCE)
            await check_runs([("child of child waits", "effect"), *effects(starts, "waiting")])
    assert runs == []


@pytest.mark.parametrize("kept", ["postgres"])
async def test_another_cluster_keeps_its_own_jobs_keys_and_states(quark_cluster, storage, ids):
    async with first_worker(quark_cluster, storage, cluster=OTHER_CLUSTER) as silo:
        await check_runs([("other message", "effect")])
        for one in starts_of_other_cluster():
            assert await Sender(silo, None).send(one, "direct") == ids[one.label]
        till = silo.actor(KeptTill, "books")
        assert (await till.books(), await till.notes()) == ((0, ["salt"], [(("salt", -1), 9.0)]), ["other message"])
        await quark_cluster.advance(seconds=LONG)
        assert await silo.job(ids["other delayed"]).result(LIMIT) == {"label": "other delayed"}
    assert runs == [("other delayed", "effect")]


@pytest.mark.parametrize("kept", ["postgres"])
async def test_the_index_the_views_and_the_grants_of_a_user_still_work(quark_cluster, storage, ids):
    functions = ["enqueue", "start", "start_job", "start_task", "start_task_with", "signal", "signal_task"]
    grants = f"""
        CREATE ROLE web;
        GRANT USAGE ON SCHEMA quark TO web;
        GRANT EXECUTE ON FUNCTION {", ".join(f"quark.{name}" for name in functions)} TO web;
        GRANT SELECT ON quark.jobs, our_jobs TO web;
        GRANT SELECT (type, status) ON quark.job TO web;
        CREATE INDEX our_failed ON quark.job (ended) WHERE status = 'failed'
    """
    await asyncio.to_thread(run_sql, storage, grants)

    async with first_worker(quark_cluster, storage) as silo:
        await silo.job(ids["called by called job waits"]).signal("go")  # The stop would wait for its caller.
        await silo.actor(KeptTill, "new").sell("salt", 1.0)
        async with await psycopg.AsyncConnection.connect(storage, autocommit=True) as connection:

            async def rows(query, *values):
                return await (await connection.execute(query, values or None)).fetchall()

            query = "SELECT id FROM our_tills WHERE status = 'salt'"
            assert sorted(await rows(query)) == [("books",), ("new",)]
            await connection.execute("ANALYZE; SET enable_seqscan = off")
            plan = "\n".join(line for (line,) in await rows(f"EXPLAIN {query}"))
            assert "by_status" in plan and re.search("Index Cond: .*'salt'", plan), plan

            assert await rows("SELECT count(*) FROM pg_indexes WHERE indexname = 'our_failed'") == [(1,)]

            await connection.execute("SET ROLE web")
            assert ("failed",) in await rows("SELECT status FROM quark.job WHERE type = %s", plain.name)
            label, values = "task, sql, failed, with an id", json.dumps(["new", "done", VALUES])
            [(id,)] = await rows("SELECT quark.start_task(%s, %s, 'new', cluster => %s)", plain.name, values, CLUSTER)
            assert await silo.job(id).result(LIMIT) == {"label": "new"}
            for view in ("our_jobs", "quark.jobs"):
                query = f"SELECT status, arguments->>0, result FROM {view} WHERE type = %s AND id = %s"
                assert await rows(query, plain.name, label) == [("failed", label, None)]
                assert await rows(query, plain.name, "new") == [("done", "new", {"label": "new"})]
