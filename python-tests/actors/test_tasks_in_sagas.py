"""Tasks as the children and undos of a saga, and what operators may do to them."""

import asyncio
import contextlib
import threading

import pytest

import quark
from boxes import each_store, fresh, runs  # noqa: F401
from command_for_tests import printed, run, wrong
from quark.admin import Admin
from quark.testing import Cluster
from support import LIMIT, eventually, run_child, until

ONCE = quark.Retry(attempts=1)


class Declined(quark.ActorError): ...


@quark.task(retry=ONCE)
async def charge(how: str) -> None:
    if how == "waits, and fails":
        await quark.sleep("moment", 0)
    if how == "declines":
        raise Declined()
    runs.append("charged")
    if how.endswith("fails"):
        raise ConnectionError("no answer")
    if how == "hangs":
        await asyncio.Event().wait()


@quark.task(retry=ONCE)
async def repay(what: str) -> None:
    runs.append(what if what != "noted" else f"refund {quark.operation_id()}")
    if what == "refused" and runs.count(what) == 1:
        raise Declined()
    if what == "broken":
        raise ConnectionError("no answer")


@quark.task
async def pay(how: str) -> None:
    await quark.step("charge", charge, how).undo(repay, "refunded")


@quark.task
async def order(undo: str) -> None:
    await quark.step("charge", lambda: runs.append(quark.operation_id())).undo(repay.using(id="ann"), undo)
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
    assert await repay.using(id="ann").asignal("arrived")
    [job] = await asyncio.to_thread(list, Admin(store["storage"], store["cluster"]).jobs("repay"))
    return job


@pytest.mark.parametrize("how", ["fails", "waits, and fails", "hangs", "declines"])
async def test_a_child_without_undos_leaves_its_own_in_doubt_as_a_step_would(quark_cluster, how):
    async with quark_cluster.silo("a", tasks=[charge, repay, pay]):
        job = await pay.astart(how)
        if how == "hangs":
            await until("it has charged", lambda: runs)
            await job.cancel()
        with pytest.raises(quark.QuarkError):
            await job.result(LIMIT)
        assert list((await job.info()).doubts) == ([] if how == "declines" else ["charge"])


async def test_a_child_that_has_never_begun_leaves_no_doubt(quark_cluster):
    async with quark_cluster.silo("a", tasks=[pay]):
        job = await pay.astart("fails")
        await eventually(job.steps)
        await job.cancel()
        async with quark_cluster.silo("b", tasks=[charge]):
            with pytest.raises(quark.JobCancelled):
                await job.result(LIMIT)
        assert len((await job.info()).doubts) == len(runs)


async def test_the_command_names_the_step_that_a_cancelled_job_has_to_finish(quark_cluster, tmp_path):
    has_begun, may_end = asyncio.Event(), asyncio.Event()

    async def pay() -> None:
        has_begun.set()
        await may_end.wait()

    @quark.task
    async def slow_payment() -> None:
        await quark.step("pay", pay).undo(repay, "slow")

    url = f"sqlite:{tmp_path}/quark.db"
    async with quark_cluster.silo("a", tasks=[slow_payment], storage=url, cluster="quark"):
        job = await slow_payment.astart()
        await has_begun.wait()
        ended = await asyncio.to_thread(run, "jobs", "cancel", job.id, "--storage", url, "--cluster", "quark")
        may_end.set()
    assert (ended.returncode, ended.stdout) == (0, "cancelled\n")
    assert "after its step 'pay'" in ended.stderr and "`quark jobs pause slow_payment`" in ended.stderr


async def test_a_start_does_not_replace_an_undo(quark_cluster, each_store):
    async with quark_cluster.silo("a", tasks=[order], **each_store):
        await declined_order("refunded")
        await queued_refund(each_store)
        later = await repay.using(id="ann", if_exists="replace").astart("later")
        async with quark_cluster.silo("b", tasks=[repay], **each_store):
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
        with pytest.raises(quark.InvalidArgumentError, match="is the compensation of another job"):
            await asyncio.to_thread(admin.forget, undo.id)
        async with quark_cluster.silo("b", tasks=[repay], **store):
            with pytest.raises(quark.JobFailed):
                await repay.ajob(undo.id).result(LIMIT)
        with pytest.raises(quark.InvalidArgumentError, match="is the compensation of another job"):
            await asyncio.to_thread(admin.forget, "repay", "ann")
        await asyncio.to_thread(printed, "jobs", "dismiss", undo.id, *options)
        await asyncio.to_thread(admin.forget, undo.id)


async def test_a_job_that_is_run_again_keeps_its_signals(quark_cluster, each_store):
    async with quark_cluster.silo("a", tasks=[order, repay], **each_store):
        first = await declined_order("refunded")
        await quark_cluster.settle()
        selection = Admin(each_store["storage"], each_store["cluster"]).jobs("order", status="refused")
        assert (await asyncio.to_thread(selection.run_again)).done == 1
        with pytest.raises(Declined):
            await order.ajob((await first.info()).run_again_as).result(LIMIT)


def back_up(tmp_path):
    """Returns the URLs of a store and of its copy."""
    copy = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).backup(sqlite3.connect(sys.argv[2]))"
    run_child(copy, args=[f"{tmp_path}/live", f"{tmp_path}/restored"])
    return [f"sqlite:{tmp_path}/{file}" for file in ("live", "restored")]


async def test_a_job_that_is_run_again_from_a_backup_has_the_same_operation_ids_also_in_undos(quark_cluster, tmp_path):
    async def ids(storage, begin):
        runs.clear()
        async with quark_cluster.silo("a", tasks=[order, repay], storage=storage, cluster="quark"):
            await begin(storage)
            await until("it is undone", lambda: len(runs) == 3)
            await quark_cluster.settle()
        return {runs[0], runs[2]}

    def run_again(storage):
        return asyncio.to_thread(Admin(storage).jobs("order", status="refused").run_again)

    first = await ids(f"sqlite:{tmp_path}/live", lambda _: declined_order("noted"))
    live, restored = [await ids(storage, run_again) for storage in back_up(tmp_path)]
    assert live == restored and live.isdisjoint(first)


async def test_a_time_of_a_cron_has_the_same_operation_id_in_a_backup(tmp_path):
    @quark.cron("0 3 1 1 *")
    @quark.task
    async def bill() -> None:
        runs.append(quark.operation_id())

    async def run_for(storage, days):
        async with Cluster() as cluster, cluster.silo("a", tasks=[bill], storage=storage, cluster="quark"):
            await cluster.settle()
            await cluster.advance(days=days)
            await cluster.settle()

    await run_for(f"sqlite:{tmp_path}/live", 0)
    ids = []
    for storage in back_up(tmp_path):
        runs.clear()
        await run_for(storage, 366)
        ids.append(runs[0])
    assert ids[0] == ids[1]


async def test_a_refused_undo_is_a_problem_until_it_is_run_again(quark_cluster, each_store):
    async with quark_cluster.silo("a", tasks=[order, repay], **each_store):
        await declined_order("refused")
        with pytest.raises(quark.QuarkError, match="Declined"):
            await quark_cluster.settle()
        admin = Admin(each_store["storage"], each_store["cluster"])
        problems, orders = admin.jobs(status="problem"), admin.jobs("order", status="refused")
        [undo] = await asyncio.to_thread(list, problems)
        with pytest.raises(quark.InvalidArgumentError, match="is the compensation of another job"):
            await asyncio.to_thread(admin.forget, undo.id)
        assert (await asyncio.to_thread(orders.run_again)).done == 0
        assert (await asyncio.to_thread(problems.run_again)).done == 1
        await repay.ajob((await repay.ajob(undo.id).info()).run_again_as).result(LIMIT)
        assert (await asyncio.to_thread(orders.run_again)).done == 1


async def test_an_undo_that_is_a_dead_letter_is_not_erased(quark_cluster, cluster_name):
    class Bank(quark.Actor):
        async def repay(self) -> None:
            raise Declined()

        @quark.job
        async def buy(self) -> None:
            await quark.step("charge", int).undo(self.repay)
            raise Declined()

    async with quark_cluster.silo("a", actors=[Bank], cluster=cluster_name) as silo:
        await quark.start(silo.actor(Bank, "main").buy)
        with pytest.raises(quark.QuarkError, match="set aside"):
            await quark_cluster.settle()
        with pytest.raises(quark.InvalidArgumentError, match="a compensation still waits"):
            await asyncio.to_thread(Admin(quark_cluster.url, cluster_name).forget, "Bank", "main")


@pytest.mark.parametrize("asks", [False, True])
async def test_a_retry_repeats_the_step_of_a_cancelled_child_only_if_that_has_seen_its_cancellation(
    quark_cluster, cluster_name, asks
):
    has_begun, may_end, is_broken = threading.Event(), threading.Event(), True

    def transfer() -> None:
        has_begun.set()
        assert may_end.wait(LIMIT)
        runs.append("half" if asks and quark.current_request().is_abandoned else "paid")

    def check() -> None:
        assert has_begun.wait(LIMIT)
        if is_broken:
            raise KeyError("bug")

    @quark.task
    async def child() -> None:
        await repay.astart("before")
        await asyncio.gather(quark.step("transfer", transfer), open_when_cancelled())

    async def open_when_cancelled() -> None:
        try:
            await asyncio.to_thread(may_end.wait, LIMIT)
        finally:
            may_end.set()

    @quark.task(retry=ONCE)
    async def parent() -> None:
        await asyncio.gather(quark.step("pay", child), quark.step("check", check))

    async with quark_cluster.silo("a", tasks=[parent, child, repay], cluster=cluster_name):
        job = await parent.astart()
        with pytest.raises(quark.QuarkError, match="bug"):
            await quark_cluster.settle()
        is_broken = False
        assert (await asyncio.to_thread(Admin(quark_cluster.url, cluster_name).jobs("parent").retry)).done == 1
        await job.result(LIMIT)
        await quark_cluster.settle()
    assert sorted(runs) == (["before", "before", "half", "paid"] if asks else ["before", "paid"])


async def test_a_cancelled_job_stores_nothing_for_a_step_that_has_caught_its_cancellation(quark_cluster):
    has_begun = asyncio.Event()

    async def copy() -> str:
        has_begun.set()
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        return "half"

    @quark.task
    async def export() -> None:
        await quark.step("copy", copy)

    async with quark_cluster.silo("a", tasks=[export]):
        job = await export.astart()
        await asyncio.wait_for(has_begun.wait(), LIMIT)
        await job.cancel()
        with pytest.raises(quark.JobCancelled):
            await job.result(LIMIT)
        assert [step.name for step in await job.steps() if step.status == "done"] == []


async def test_an_undo_joins_no_other_job(quark_cluster):
    @quark.task
    async def buy() -> None:
        await quark.step("charge", int).undo(repay.using(id="ann", if_exists="skip"), "refunded")
        raise Declined()

    async with quark_cluster.silo("a", tasks=[buy, repay]):
        await repay.using(id="ann", delay=3600).astart("another")
        await buy.astart()
        await quark_cluster.settle()
    assert runs == ["refunded"]


@pytest.mark.parametrize("has_sibling", [False, True])
async def test_the_parent_of_an_undone_child_is_run_again_unless_another_has_succeeded(
    quark_cluster, cluster_name, has_sibling
):
    @quark.task(retry=ONCE)
    async def renew() -> None:
        await quark.step("charge", int).undo(repay, "refunded")
        raise ConnectionError("no answer")

    @quark.task
    async def parent() -> None:
        if has_sibling:
            await quark.step("other", charge, "works")
        await quark.step("renew", renew)

    async with quark_cluster.silo("a", tasks=[parent, renew, repay, charge], cluster=cluster_name):
        await parent.astart()
        with pytest.raises(quark.QuarkError, match="no answer"):
            await quark_cluster.settle()
        failed = Admin(quark_cluster.url, cluster_name).jobs("parent")
        assert [(await asyncio.to_thread(act)).done for act in (failed.retry, failed.run_again)] == [0, not has_sibling]


@pytest.mark.parametrize(
    ("child", "obstacle"),
    [
        ("has an undo", "was not undone"),
        ("has a child with an undo", "was not undone"),
        ("is forgotten", "is forgotten"),
        ("is undone by its parent", None),
        ("has no undo", "was not undone"),
    ],
)
async def test_run_again_needs_force_to_repeat_a_child_that_was_not_undone(
    quark_cluster, cluster_name, child, obstacle
):
    @quark.task
    async def checkout() -> None:
        await quark.step("pay", pay, "works")

    @quark.task(retry=ONCE)
    async def parent() -> None:
        await quark.step("reserve", int).undo(repay, "released")
        if child == "has a child with an undo":
            await quark.step("pay", checkout)
        elif child == "is undone by its parent":
            await quark.step("pay", pay, "works").undo(repay, "refunded")
        else:
            await quark.step("pay", charge if child == "has no undo" else pay, "works")
        raise ConnectionError("no answer")

    async with quark_cluster.silo("a", tasks=[parent, checkout, pay, repay, charge], cluster=cluster_name):
        await parent.astart()
        with pytest.raises(quark.QuarkError, match="no answer"):
            await quark_cluster.settle()
        failed = Admin(quark_cluster.url, cluster_name).jobs("parent")

        async def is_skipped():
            # A job is deleted some time after `keep_jobs`.
            await quark_cluster.advance(days=4 if child == "is forgotten" else 0)
            report = await asyncio.to_thread(failed.run_again)
            assert report.done == 0
            return obstacle in str(report.skipped)

        if obstacle:
            await eventually(is_skipped)
        assert (await asyncio.to_thread(failed.run_again, force=bool(obstacle))).done == 1


async def test_a_hook_that_is_a_dead_letter_keeps_no_actor_from_being_erased(quark_cluster, cluster_name):
    class Report(quark.Actor):
        @quark.job
        async def write(self) -> None: ...

        async def on_job_end(self, status: str) -> None:
            raise Declined()

    async with quark_cluster.silo("a", actors=[Report], cluster=cluster_name) as silo:
        await silo.actor(Report, "7").write()
        with pytest.raises(quark.QuarkError, match="set aside"):
            await quark_cluster.settle()
        await asyncio.to_thread(Admin(quark_cluster.url, cluster_name).forget, "Report", "7")
        await quark_cluster.settle()


async def test_orders_are_not_run_again_beside_their_undos_that_are(quark_cluster, tmp_path):
    storage = f"sqlite:{tmp_path}/quark.db"

    @quark.task
    async def never_refund() -> None:
        raise Declined()

    @quark.task(retry=ONCE)
    async def buy(number: int) -> None:
        await quark.step("charge", runs.append, number).undo(never_refund.using(id=number % 3))
        raise ConnectionError("no answer")

    async def have_failed(problems):
        while await asyncio.to_thread(problems.count) < 120:
            await asyncio.sleep(0.01)

    async with quark_cluster.silo("a", tasks=[buy, never_refund], storage=storage, cluster="quark"):
        await asyncio.gather(*map(buy.astart, range(60)))
        problems = Admin(storage).jobs(status="problem")
        for _ in range(4):
            await asyncio.wait_for(have_failed(problems), LIMIT)
            assert (await asyncio.to_thread(problems.run_again)).done == 60
