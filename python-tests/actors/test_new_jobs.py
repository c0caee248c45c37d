"""A job from outside is claimed by the commit that stores it, but only if it runs at once."""

import asyncio
import contextlib
import os
from typing import Any

import pytest

import quark
from boxes import each_store, fresh  # noqa: F401
from boxes import gate, runs, time_for_a_mistake
from flows import DAY, Flow, work
from flows import no_results  # noqa: F401
from support import until


class Errands(quark.Actor[None]):
    @quark.job
    async def run(self, name: str) -> str:
        return await quark.step("work", work, name, name)

    @quark.job
    def rest(self) -> None:
        try:
            quark.sleep("rest", DAY).blocking()
        finally:
            runs.append("rest")


def commits(silo: quark.Silo) -> int:
    points = next(metric.points for metric in silo.metrics() if metric.name == "db.client.operation.duration")
    return sum(sum(value.counts) for names, value in points if names["db.operation.name"] == "update_messages")


async def test_a_job_with_one_step_takes_three_commits(quark_cluster, each_store):
    async with quark_cluster.silo("a", actors=[Errands], **each_store) as silo:
        await silo.actor(Errands, "first").run("first")
        await quark_cluster.settle()
        before = commits(silo)
        job = await quark.start(silo.actor(Errands, "second").run, "second")
        assert await job.result() == "second"
        await quark_cluster.settle()
        info = await job.info()
        assert (commits(silo) - before, runs, info.attempts) == (3, ["first", "second"], 0)
        assert info.sent <= info.began <= info.ended


async def test_a_job_behind_a_suspended_one_has_not_begun(each_store, cluster_name):
    # With a test clock, a silo would remember the suspended job.
    async with quark.Silo("a", membership=f"memory://{cluster_name}", actors=[Errands], **each_store) as silo:
        errands = silo.actor(Errands, "7")
        first = await quark.start(errands.rest)
        await until("its run has ended", lambda: runs == ["rest"])
        await time_for_a_mistake()
        job = await quark.start(errands.run, "behind")
        info = await job.info()
        assert (info.status, info.began) == ("queued", None)
        await first.cancel()
        assert (await job.result(), (await job.info()).attempts, runs.count("behind")) == ("behind", 0, 1)


async def test_a_job_without_a_place_is_stored_at_once_and_keeps_its_position(quark_cluster):
    async def script(self):
        if self.id == "first":
            await quark.until("approved", lambda: self.state.approver)
        await quark.step("work", work, "slow" if self.id == "first" else self.id)

    Flow.script = script
    kind: Any = type("Flow", (Flow,), {"max_jobs": 1})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        # It has made room for another round by its wait, and then takes the only place again.
        await quark.start(silo.actor(kind, "first").run)
        await quark_cluster.settle()
        await silo.actor(kind, "first").approve("ann")
        await until("its step runs", lambda: runs == ["slow"])
        jobs = [await quark.start(silo.actor(kind, name).run) for name in ("second", "third")]
        info = await jobs[0].info()
        assert (info.status, info.began) == ("queued", None)
        gate("slow").set()
        await asyncio.gather(*(job.result() for job in jobs))
        assert runs == ["slow", "second", "third"]


async def test_jobs_that_are_started_together_run_once_and_in_their_order(quark_cluster, each_store):
    names = [str(number) for number in range(8)]
    async with quark_cluster.silo("a", actors=[Errands], **each_store) as silo:
        await silo.actor(Errands, "first").run("first")
        jobs = await asyncio.gather(*(quark.start(silo.actor(Errands, "7").run, name) for name in names))
        assert [await job.result() for job in jobs] == names
        # Commits for a server may take different connections.
        assert (runs[1:] if each_store["storage"].startswith(("memory", "sqlite")) else sorted(runs[1:])) == names


@pytest.mark.skipif(not os.environ.get("QUARK_TEST_DEEP"), reason="only with --deep")
async def test_a_job_that_is_cancelled_as_it_begins_ends_at_once(redis_url, cluster_name):
    """Few cancellations come at that very moment, so this makes many."""

    async def start_and_cancel(caller: int) -> None:
        for number in range(2_500):
            job = await quark.start(silo.actor(Errands, f"{caller} {number}").run, "never")
            await job.cancel()
            with contextlib.suppress(quark.JobCancelled):
                await job.result(timeout=30)

    async with quark.Silo("a", membership=f"memory://{cluster_name}", storage=redis_url, cluster=cluster_name, actors=[Errands]) as silo:
        await asyncio.gather(*map(start_and_cancel, range(4)))
