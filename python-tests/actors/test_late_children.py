"""A child on a thread that finishes after the end of its parent does not run again in the parent's retry."""

import asyncio
import threading
import time

import pytest

import quark
from boxes import each_store, fresh, runs  # noqa: F401
from support import LIMIT, eventually, until

may_end = threading.Event()


@quark.task(retry=quark.Retry(attempts=1))
def late_row(kind: str) -> str:
    runs.append(kind)
    if runs.count(kind) > 1:
        return "again"
    if kind == "fails":
        while len(runs) < 3:
            time.sleep(0.01)
        raise ValueError("a bad row")
    while kind == "asks" and not quark.current_request().is_abandoned:
        time.sleep(0.01)
    if kind == "works on":
        may_end.wait(LIMIT)
    return "first"


@quark.task
async def late_import() -> list[str]:
    return await asyncio.gather(*(quark.step(kind, late_row, kind) for kind in ("works on", "asks", "fails")))


async def end_of(job):
    async def ended():
        return (info := await job.info()).ended and info.status

    return await eventually(ended)


async def test_only_the_children_whose_work_may_be_half_done_run_again(quark_cluster, each_store):
    may_end.clear()
    async with quark_cluster.silo("a", tasks=[late_import, late_row], **each_store):
        job = await late_import.astart()
        with pytest.raises(quark.JobFailed):
            await job.result(LIMIT)
        children = {step.name: late_row.ajob(step.child) for step in await job.steps()}
        assert await end_of(children["asks"]) == "cancelled"
        may_end.set()
        assert await end_of(children["works on"]) == "done"
        await quark_cluster.advance(90 * 24 * 3600)
        await asyncio.to_thread(job._find().retry, None, True)
        assert await job.result(LIMIT) == ["first", "again", "again"]


async def test_one_that_loses_its_race_is_compensated(quark_cluster):
    @quark.task
    def take_row_back(result: str) -> None:
        runs.append(f"undo {result}")

    @quark.task
    async def races_rows() -> None:
        slow = quark.step("works on", late_row, "works on").undo(take_row_back, quark.RESULT)
        await quark.race("rows", slow, quark.step("asks", late_row, "asks"), quark.until("enough"))

    may_end.clear()
    async with quark_cluster.silo("a", tasks=[races_rows, late_row, take_row_back]):
        job = await races_rows.astart()
        await until("both children run", lambda: len(runs) == 2)
        await job.signal("enough")
        [asks] = [late_row.ajob(step.child) for step in await job.steps() if step.name == "rows/asks"]
        assert await end_of(asks) == "cancelled"
        may_end.set()
        await job.result(LIMIT)
        assert (await job.info()).doubts == ()
        await until("the compensation", lambda: "undo first" in runs)


async def test_a_child_that_is_cancelled_itself_stays_cancelled(quark_cluster):
    @quark.task
    async def one_late_row() -> str:
        return await quark.step("row", late_row, "works on")

    may_end.clear()
    async with quark_cluster.silo("a", tasks=[one_late_row, late_row]):
        job = await one_late_row.astart()
        await until("the child runs", lambda: bool(runs))
        child = late_row.ajob((await job.steps())[0].child)
        await child.cancel()
        await asyncio.sleep(0.2)  # Only the child's code could tell that its run has the cancellation.
        may_end.set()
        assert await end_of(child) == "cancelled"
