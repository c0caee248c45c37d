"""The tasks that Quark 0.5.0 has left in each store resume, and its keys hold. `tasks_of_0_5.py` is their program."""

import asyncio
import json
from collections import Counter
from datetime import timedelta

import pytest

import quark
import quark.sql
from kept_stores import CLUSTER, LOADED, advance_to
from support import LIMIT
from tasks_of_0_3 import LONG, WRITTEN, runs
from tasks_of_0_5 import CONTEXT, KEPT, STEM, TASKS, WAYS, keyed_starts, plain, settle, ways_to

pytestmark = pytest.mark.one_python

RESULTS = {
    "routed": CONTEXT,
    "delayed until": CONTEXT,
    "expires late": {},
    "one of many": {},
    "progress": "now",
    "race": "transfer",
    "successor": "one",
}


@pytest.fixture
def storage(kept, tmp_path, monkeypatch):
    monkeypatch.setenv("QUARK_CLUSTER", CLUSTER)
    with LOADED[kept](STEM, tmp_path) as url:
        yield url


def ids_in(kept):
    return json.loads((KEPT / "ids.json").read_text())[kept]


def keyed_in(kept):
    return list(keyed_starts(ways_to("postgres" if kept == "export" else kept)))


@pytest.mark.parametrize("kept", LOADED)
async def test_each_key_holds_on_each_way_and_each_open_piece_runs_once(quark_cluster, kept, storage):
    ids, keyed = ids_in(kept), keyed_in(kept)
    runs.clear()
    await advance_to(quark_cluster, WRITTEN + timedelta(hours=1))
    async with quark_cluster.silo("today", tasks=TASKS, storage=storage, cluster=CLUSTER):
        # Each way meets other keys first, before any start of today has added a form to them.
        ways = ways_to(storage)
        for turn in range(len(ways)):
            for number, (label, _, started, values) in enumerate(keyed):
                way = ways[(turn + number + number // 6) % len(ways)]
                job = await asyncio.to_thread(WAYS[way], storage, started, *values)
                assert job == ids[label] or None in (job, ids[label]) or way == "after commit", (label, way)
                if job is not None and "done" in label:
                    assert await plain.ajob(job).result(LIMIT) == {}
            await settle(quark_cluster)
        for label, _, started, _ in keyed:
            with pytest.raises(quark.InvalidArgumentError, match="was used for kept5_plain with other arguments"):
                await started.astart(label, "other")

        jobs = {label: quark.find_job(id) for label, id in ids.items() if id}
        assert (await jobs["progress"].info()).progress == {"rows": 7}
        assert "plain is down" in (await jobs["direct, failed"].info()).error
        for label in ("progress", "race", "successor"):
            await jobs[label].signal("go", "now")
        await settle(quark_cluster)
        await quark_cluster.advance(seconds=LONG)
        assert {label: await jobs[label].result(LIMIT) for label in RESULTS} == RESULTS
        await settle(quark_cluster)
        assert [await jobs[label].status() for label in ("expires soon", "interrupted")] == ["cancelled", "failed"]
        delayed = [label for label, *_ in keyed if "delayed" in label]
        plain_runs = [*delayed, "routed", "delayed until", "expires late", "one of many", "scheduled"]
        # Each replay of the first round repeats its work, which is no step.
        counted = Counter(run for run in runs if run != ("successor", "one"))
        assert counted == Counter([*((label, "plain") for label in plain_runs), ("successor", "two")])

        # The jobs that have failed are still there, but their keys end.
        await plain.using(id="daily").aunschedule()
        await quark_cluster.advance(hours=72)
        runs.clear()
        failed = [(label, started, values) for label, _, started, values in keyed if "failed" in label]
        for label, started, values in failed:
            assert (job := await started.astart(*values)).id != ids[label]
            await job.result(LIMIT)
        assert runs == [(label, "plain") for label, *_ in failed]
