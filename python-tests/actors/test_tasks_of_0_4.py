"""The tasks that Quark 0.4.0 has left in each store resume. `tasks_of_0_4.py` is their program."""

import asyncio
import json
from datetime import timedelta

import pytest

import quark
from boxes import Bystander
from kept_stores import CLUSTER, LOADED, advance_to
from quark.admin import Admin
from support import LIMIT, until
from tasks_of_0_3 import WRITTEN, runs
from tasks_of_0_4 import EDITED, HELD, KEPT, STARTED, STEM, STORED_ORDER, TASKS, edited, send_with_keys, waits_for

pytestmark = pytest.mark.one_python

STORED = {
    **{label: status for label, (status, *_) in STARTED.items()},
    **dict.fromkeys(["cancelled", "timed out"], "cancelled"),
    "signal left over": "done",
    "race": "waiting",
    "failed after a race": "failed",
}
PARALLEL = ["gather", "as_completed", "killed in a gather"]
RETRIED = ["failed", "timed out"]
RESULTS = {
    **dict.fromkeys(["signals read", "signals with keys", "signals with keys by id"], ["one", "two", "new"]),
    "signals unread": ["one", "two", "three", "new"],
    **dict.fromkeys(["signal of a transaction", "signal left over"], ["one"]),
    **{label: f"second of {label}" for label in EDITED},
    **dict.fromkeys(PARALLEL, STORED_ORDER),
    "race": ["by transfer"],
    "failed": "plain of failed",
    "killed": "plain of killed",
    "timed out": "late",
}
#: The work that a worker finds by itself, and that which follows signals and retries. Each piece runs exactly once.
RUNS_TODAY = [("killed", "plain"), ("killed in a gather", "b"), ("failed", "report"), ("timed out", "report")]
RUNS_LATER = [("failed", "plain"), *((label, "second") for label in EDITED)]


@pytest.fixture
def storage(kept, tmp_path):
    with LOADED[kept](STEM, tmp_path) as url:
        yield url


def check_stored(admin, ids):
    listed = {job.id: job for job in admin.jobs()}
    stored = {label: listed[id] for label, id in ids.items()}
    assert {label: job.status for label, job in stored.items()} == STORED
    assert [label for label, job in stored.items() if job.has_timed_out] == ["timed out"]
    assert stored["failed"].error == "LookupError: plain is down"
    assert stored["signal left over"].unread_signals == ("spare",)
    assert "added" in stored["held for a step"].error and "is no int" in stored["held for a type"].error


@pytest.mark.parametrize("kept", LOADED)
async def test_signals_holds_orders_and_losers_stay_and_each_open_piece_runs_once(quark_cluster, kept, storage):
    ids, admin = json.loads((KEPT / "ids.json").read_text())[kept], Admin(storage, CLUSTER)
    options = {"tasks": TASKS, "storage": storage, "cluster": CLUSTER}
    runs.clear()
    edited.update(EDITED)
    await advance_to(quark_cluster, WRITTEN + timedelta(hours=1))
    async with quark_cluster.silo("updates", actors=[Bystander], storage=storage, cluster=CLUSTER):
        pass
    await asyncio.to_thread(check_stored, admin, ids)

    async with quark_cluster.silo("today", **options) as silo:
        jobs = {label: silo.job(id) for label, id in ids.items()}
        await until("the open work has run", lambda: set(RUNS_TODAY) <= set(runs))
        await waits_for(jobs["signals unread"], "round 3")
        for value in ("one", "two", "new"):  # The job has read the first, and the second was unread.
            await send_with_keys(jobs, value)
        for label in ("signals read", "signals unread"):
            await jobs[label].signal("review", "new")
    assert sorted(runs) == sorted(RUNS_TODAY)

    edited.difference_update(HELD)  # A rollback, after which held jobs resume by themselves.
    await quark_cluster.advance(days=1)  # The sleep that has lost its race would be over now.
    async with quark_cluster.silo("later", **options) as silo:
        jobs = {label: silo.job(id) for label, id in ids.items()}
        for label in RETRIED:
            assert (await asyncio.to_thread(admin.jobs(ids[label].split(":")[0], id=label).retry)).done == 1
        for label in (*EDITED, *PARALLEL, "race", "timed out"):
            await jobs[label].signal("go", "late")
        assert {label: await jobs[label].result(LIMIT) for label in RESULTS} == RESULTS
        losers = {step.name for step in await jobs["race"].steps() if step.status == "cancelled"}
        assert losers == {"card", "deadline"}
        with pytest.raises(quark.JobCancelled):
            await jobs["cancelled"].result(LIMIT)
    assert sorted(runs) == sorted(RUNS_TODAY + RUNS_LATER)
