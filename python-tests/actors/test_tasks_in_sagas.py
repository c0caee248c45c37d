"""Tasks as the children and undos of a saga, and what operators may do to them."""

import asyncio

import pytest

import quark
from boxes import each_store, fresh, runs  # noqa: F401
from command_for_tests import printed, wrong
from quark.admin import Admin
from support import LIMIT, run_child, until

ONCE = quark.Retry(attempts=1)


class Declined(quark.ActorError): ...


@quark.task(retry=ONCE)
async def charge(how: str) -> None:
    if how == "declines":
        raise Declined()
    runs.append("charged")
    if how == "fails":
        raise ConnectionError("no answer")
    if how == "hangs":
        await asyncio.Event().wait()


@quark.task(retry=ONCE)
async def refund(what: str) -> None:
    runs.append(what)
    if what == "broken":
        raise ConnectionError("no answer")


@quark.task
async def pay(how: str) -> None:
    await quark.step("charge", charge, how).undo(refund, "refunded")


@quark.task
async def order(undo: str) -> None:
    await quark.step("charge", lambda: runs.append(quark.operation_id())).undo(refund.using(id="ann"), undo)
    runs.append(await quark.until("approved"))
    raise Declined()


async def declined_order(undo):
    job = await order.astart(undo)
    await job.signal("approved", "yes")
    with pytest.raises(Declined):
        await job.result(LIMIT)
    return job


async def queued_refund(store):
    """An undo travels as a message. A signal for its id gives it its row, although no silo runs it."""
    assert await refund.using(id="ann").asignal("arrived")
    [job] = await asyncio.to_thread(list, Admin(store["storage"], store["cluster"]).jobs("refund"))
    return job


@pytest.mark.parametrize(("how", "doubts"), [("fails", ["charge"]), ("hangs", ["charge"]), ("declines", [])])
async def test_a_child_without_steps_leaves_its_undo_in_doubt_as_a_step_would(quark_cluster, how, doubts):
    async with quark_cluster.silo("a", tasks=[charge, refund, pay]):
        job = await pay.astart(how)
        if how == "hangs":
            await until("it has charged", lambda: runs)
            await job.cancel()
        with pytest.raises(quark.QuarkError):
            await job.result(LIMIT)
        assert list((await job.info()).doubts) == doubts


async def test_a_child_that_has_never_begun_leaves_no_doubt(quark_cluster):
    async with quark_cluster.silo("a", tasks=[pay]):
        job = await pay.astart("fails")
        while not await job.steps():
            await asyncio.sleep(0.01)
        await job.cancel()
        async with quark_cluster.silo("b", tasks=[charge]):
            with pytest.raises(quark.JobCancelled):
                await job.result(LIMIT)
        assert len((await job.info()).doubts) == len(runs)


async def test_a_start_does_not_replace_an_undo(quark_cluster, each_store):
    async with quark_cluster.silo("a", tasks=[order], **each_store):
        await declined_order("refunded")
        await queued_refund(each_store)
        later = await refund.using(id="ann", if_exists="replace").astart("later")
        async with quark_cluster.silo("b", tasks=[refund], **each_store):
            await later.result(LIMIT)
            await quark_cluster.settle()
    assert sorted(runs[-2:]) == ["later", "refunded"]


async def test_an_undo_that_has_not_succeeded_is_not_erased_or_cancelled_in_passing(quark_cluster, tmp_path):
    store = {"storage": f"sqlite:{tmp_path}/quark.db", "cluster": "quark"}
    options = ("--storage", store["storage"], "--cluster", "quark")
    async with quark_cluster.silo("a", tasks=[order], **store):
        await declined_order("broken")
        admin, undo = Admin(store["storage"]), await queued_refund(store)
        assert "--force" in await asyncio.to_thread(wrong, "jobs", "cancel", undo.id, *options, code=2)
        with pytest.raises(quark.InvalidArgumentError, match="is the undo of another job"):
            await asyncio.to_thread(admin.forget, undo.id)
        async with quark_cluster.silo("b", tasks=[refund], **store):
            with pytest.raises(quark.JobFailed):
                await refund.ajob(undo.id).result(LIMIT)
        with pytest.raises(quark.InvalidArgumentError, match="is the undo of another job"):
            await asyncio.to_thread(admin.forget, "refund", "ann")
        await asyncio.to_thread(printed, "jobs", "dismiss", undo.id, *options)
        await asyncio.to_thread(admin.forget, undo.id)


async def test_a_job_that_is_run_again_keeps_its_signals(quark_cluster, each_store):
    async with quark_cluster.silo("a", tasks=[order, refund], **each_store):
        first = await declined_order("refunded")
        await quark_cluster.settle()
        selection = Admin(each_store["storage"], each_store["cluster"]).jobs("order", status="refused")
        assert (await asyncio.to_thread(selection.run_again)).done == 1
        with pytest.raises(Declined):
            await order.ajob((await first.info()).run_again_as).result(LIMIT)


async def test_a_job_that_is_run_again_from_a_backup_has_the_same_operation_ids(quark_cluster, tmp_path):
    live = f"sqlite:{tmp_path}/live"
    async with quark_cluster.silo("a", tasks=[order, refund], storage=live, cluster="quark"):
        first = await declined_order("refunded")
        await quark_cluster.settle()
    copy = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).backup(sqlite3.connect(sys.argv[2]))"
    run_child(copy, args=[f"{tmp_path}/live", f"{tmp_path}/restored"])
    charges = [runs[0]]
    for file in ("live", "restored"):
        runs.clear()
        storage = f"sqlite:{tmp_path}/{file}"
        async with quark_cluster.silo("a", tasks=[order, refund], storage=storage, cluster="quark"):
            await asyncio.to_thread(Admin(storage).jobs("order", status="refused").run_again)
            await until(f"{first.id} has run again", lambda: "refunded" in runs)
        charges.append(runs[0])
    assert charges[0] != charges[1] == charges[2]
