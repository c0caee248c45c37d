"""The stored forms of journals, records, events and limits. `format-1-jobs.jsonl` has what a silo left, and never changes."""

import asyncio
import os
from pathlib import Path

import pytest

import quark
from boxes import each_store  # noqa: F401
from command_for_tests import CLUSTER, printed

KEPT = Path(__file__).parents[2] / "quark-actors/testdata/format-1-jobs.jsonl"
CENTURY = 100 * 365 * 86400
ONE = quark.Limit("one", at_once=1)
runs = []


class Kept(quark.Actor[list]):
    keep_jobs = keep_keys = CENTURY
    is_mended = False

    async def note(self, text: str) -> int:
        self.state.append(text)
        return len(self.state)

    async def notes(self) -> list:
        return self.state

    @quark.job
    async def saga(self) -> int:
        log = self.silo.actor(Kept, "log")
        await quark.step("pay", self._work, "pay").undo(log.note, quark.RESULT)
        await quark.step("call", log.note, "called")
        return await quark.step("child", self.silo.actor(Kept, f"{self.id} child").wait)

    @quark.job
    async def wait(self) -> int:
        return await quark.until("noted", lambda: len(self.state))

    @quark.job
    async def limited(self) -> str:
        return await quark.step("work", self._work, self.id).limit(ONE).retry(quark.Retry(attempts=1))

    @quark.interleaved
    async def _work(self, name: str) -> str:
        runs.append(name)
        assert name != "failed" or self.is_mended
        if name == "holds" and not self.is_mended:
            await asyncio.Event().wait()
        return name


@pytest.mark.parametrize("each_store", ["sqlite", "redis", "postgres"], indirect=True)
async def test_kept_jobs_go_on(quark_cluster, each_store, monkeypatch):
    monkeypatch.setattr(Kept, "is_mended", True)
    runs.clear()
    store = ("--storage", each_store["storage"], "--cluster", each_store["cluster"])
    await asyncio.to_thread(printed, "state", "import", *store, input=KEPT.read_text())
    async with quark_cluster.silo("new", actors=[Kept], **each_store) as silo:
        jobs = {job.id.split(":")[1]: silo.job(job.id) async for job in silo.jobs(Kept)}
        await asyncio.to_thread(printed, "jobs", "retry", jobs["failed"].id, *store)
        await silo.actor(Kept, "a child").note("go on")
        await quark_cluster.settle()
        results = {name: await jobs[name].result() for name in ("a", "done", "failed", "holds", "asks")}
        assert results == {"a": 1, "done": "done", "failed": "failed", "holds": "holds", "asks": "asks"}
        assert [await jobs[name].status() for name in ("b", "b child")] == ["cancelled"] * 2
        assert (await silo.actor(Kept, "log").notes(), sorted(runs)) == (["called", "called", "pay"], ["asks", "failed", "holds"])


@pytest.mark.skipif(os.environ.get("QUARK_TEST_WRITE_FORMAT") != "jobs", reason="only with QUARK_TEST_WRITE_FORMAT=jobs")
async def test_write_the_file(quark_cluster, tmp_path):
    store = f"sqlite:{tmp_path}/old.db"
    async with quark_cluster.silo("old", actors=[Kept], storage=store, cluster=CLUSTER) as silo:
        sagas = [await quark.start(silo.actor(Kept, name).saga) for name in "ab"]
        for name in ("done", "failed"):
            await quark.start(silo.actor(Kept, name).limited)
        await quark_cluster.advance(60)
        for name in ("holds", "asks"):
            await quark.start(silo.actor(Kept, name).limited)
            await asyncio.sleep(3)
        quark_cluster.kill(silo)
    await asyncio.to_thread(printed, "jobs", "cancel", sagas[1].id, "--storage", store)
    KEPT.write_text(await asyncio.to_thread(printed, "state", "export", "--storage", store))
