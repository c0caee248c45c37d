"""Undos, cancellations and children: a step is undone exactly if it took effect."""

import asyncio
import contextlib
import time
from typing import Any

import pytest

import quark
from boxes import Closed, gate, runs, time_for_a_mistake
from boxes import each_store, fresh  # noqa: F401
from command_for_tests import CLUSTER, printed, run
from flows import DAY, Receipt, work
from quark.admin import Admin
from quark.testing import Cluster
from shops import Order, Stock, other, scripts, started, story
from shops import shop  # noqa: F401
from support import LIMIT, until


def take(order, what):
    return quark.step(f"take {what}", order.stock.take, what).undo(order.stock.give_back, what)


async def slow_payment(order):
    async def pay() -> Receipt:
        return await work("slow", Receipt(9))

    return await quark.step("pay", pay).undo(order.stock.refund, quark.RESULT, why="test")


async def saga(self):
    await take(self, 1)
    await quark.step("note", self.note, "noted").undo(self._unnote, quark.RESULT)
    await slow_payment(self)
    await take(self, 2)
    return await quark.until("approved", lambda: self.state.approver)


@pytest.mark.parametrize("restart_jobs", [False, True])
async def test_a_job_that_is_refused_undoes_its_steps_the_last_first(each_store, restart_jobs):
    async def script(self):
        await saga(self)
        await take(self, "refused")

    gate("slow").set()
    async with Cluster(restart_jobs=restart_jobs) as cluster:
        async with cluster.silo("a", actors=[Order, Stock], **each_store) as silo:
            job = await started(silo, script)
            await silo.actor(Order, "a").approve()
            with pytest.raises(Closed):
                await job.result()
            await cluster.settle()
            assert await story(silo) == ["take 1", "take 2", "give back 2", "refund 9", "give back 1"]
            assert (await silo.actor(Order, "a").notes(), runs, (await job.info()).doubts) == (["noted", "not 1"], ["slow"], ())


async def test_a_job_that_succeeds_undoes_nothing(quark_cluster, shop):
    gate("slow").set()
    await shop.actor(Order, "a").approve()
    assert await (await started(shop, saga)).result() == "ann"
    await quark_cluster.settle()
    assert await story(shop) == ["take 1", "take 2"]


@pytest.mark.parametrize("how", ["handle", "cancel_jobs", "timeout"])
@pytest.mark.parametrize("after", [1, 600], ids=["in memory", "suspended"])
async def test_a_waiting_job_is_cancelled(quark_cluster, shop, how, after):
    gate("slow").set()
    scripts["a"], order = saga, shop.actor(Order, "a")
    job = await quark.start(order.hurry if how == "timeout" else order.run)
    await quark_cluster.advance(after)
    await {"handle": job.cancel, "cancel_jobs": order.cancel, "timeout": lambda: quark_cluster.advance(3600)}[how]()
    with pytest.raises(quark.JobCancelled, match="timeout=3600" if how == "timeout" else "was cancelled"):
        await job.result(timeout=LIMIT)
    await quark_cluster.settle()
    assert (await story(shop), runs) == (["take 1", "take 2", "give back 2", "refund 9", "give back 1"], ["slow"])


@pytest.mark.parametrize("is_killed", [False, True], ids=["alive", "killed"])
async def test_a_cancellation_waits_for_the_step_with_an_undo_that_has_begun(quark_cluster, each_store, is_killed):
    async with quark_cluster.silo("a", actors=[Order, Stock], **each_store) as first:
        job = await started(first, saga)
        await until("it pays", lambda: runs == ["slow"])
        await job.cancel()
        await time_for_a_mistake()
        assert await job.status() == "running"
        if is_killed:
            quark_cluster.kill(first)
        gate("slow").set()
    async with quark_cluster.silo("b", actors=[Order, Stock], **each_store) as second:
        await quark_cluster.settle()
        assert (await second.job(job.id).status(), runs) == ("cancelled", ["slow"])
        assert len((await second.job(job.id).info()).doubts) == is_killed
        assert await story(second) == ["take 1", *["refund 9"] * (not is_killed), "give back 1"]


async def test_a_cancellation_interrupts_other_steps_and_jobs_without_any(quark_cluster, shop):
    jobs = [await started(shop, lambda self: quark.step("ask", work, "slow 1")), await started(shop, lambda self: work("slow 2"), "b")]
    jobs.append(await quark.start(shop.actor(Order, "b").price, 1))
    await until("both run", lambda: len(runs) == 2)
    for job in reversed(jobs):
        await job.cancel()
        with pytest.raises(quark.JobCancelled):
            await job.result(timeout=LIMIT)
    await quark_cluster.settle()
    assert sorted(runs) == ["slow 1", "slow 2"]


@pytest.mark.parametrize("branch", ["step", "own code"])
async def test_an_error_in_one_branch_does_not_interrupt_a_step_with_an_undo_in_another(quark_cluster, shop, branch):
    async def refuses(self):
        await until("it pays", lambda: "slow" in runs)
        asyncio.get_running_loop().call_later(0.2, gate("slow").set)
        if branch == "step":
            await take(self, "refused")
        raise Closed(since=1)

    with pytest.raises(Closed):
        await (await started(shop, lambda self: asyncio.gather(slow_payment(self), refuses(self)))).result()
    await quark_cluster.settle()
    assert (await story(shop), runs) == (["refund 9"], ["slow"])


async def test_a_branch_catches_its_stored_errors_and_comes_to_its_undo_before_another_ends_the_job(quark_cluster, shop):
    async def pay() -> Receipt:
        if quark.current_step().attempt == 1:
            raise quark.RetryLater(after=5)
        return Receipt(9)

    async def catches(self):
        for number in range(2):
            with pytest.raises(Closed):
                await quark.step(f"try {number}", self.stock.take, "refused")
        await quark.step("pay", pay).undo(self.stock.refund, quark.RESULT)

    async def fails(self):
        await quark.until("approved", lambda: self.state.approver)
        await quark.step("divide", lambda: 1 / 0).retry(quark.Retry(attempts=1))

    job = await started(shop, lambda self: asyncio.gather(fails(self), catches(self)))
    await quark_cluster.settle()
    await shop.actor(Order, "a").approve()
    await quark_cluster.advance(60)
    assert (await job.status(), (await job.info()).doubts, await story(shop)) == ("failed", (), ["refund 9"])


async def test_a_step_whose_fate_nobody_knows_is_named(quark_cluster, caplog):
    async def script(self):
        await take(self, 1)
        await (slow_payment(self) if self.silo.silo_id == "a" else quark.step("new", work, "new"))

    async def failing(self):
        await quark.step("divide", lambda: 1 / 0).retry(quark.Retry(attempts=1)).undo(self.note, "undone")

    async with quark_cluster.silo("a", actors=[Order, Stock]) as first:
        job = await started(first, script)
        await until("it pays", lambda: runs == ["slow"])
        await job.cancel()
        quark_cluster.kill(first)
    async with quark_cluster.silo("deployed", actors=[Order, Stock]) as silo:
        failed = await started(silo, failing, "b")
        await quark_cluster.advance(60)
        assert ((await silo.job(job.id).info()).doubts, (await failed.info()).doubts) == (("pay",), ("divide",))
        assert (await story(silo), runs, await silo.actor(Order, "b").notes()) == (["take 1", "give back 1"], ["slow"], [])
        await until("it is logged", lambda: "nobody knows whether these steps" in caplog.text)


async def test_a_failed_step_is_a_doubt_also_if_its_job_succeeds(shop, caplog):
    async def script(self):
        with pytest.raises(quark.StepFailed):
            await quark.step("divide", lambda: 1 / 0).retry(quark.Retry(attempts=1)).undo(self.note, "undone")
        return await take(self, 1)

    job = await started(shop, script)
    await job.result()
    assert (await job.info()).doubts == ("divide",)
    await until("it is logged", lambda: "nobody knows whether these steps" in caplog.text)


async def test_the_late_result_of_a_thread_is_undone(quark_cluster, shop):
    def pay() -> Receipt:
        runs.append("paid")
        time.sleep(0.2)
        return Receipt(9)

    async def script(self):
        await quark.step("pay", pay).timeout(0.01).retry(quark.Retry(attempts=1)).undo(self.stock.refund, quark.RESULT)
        raise Closed(since=1)

    with pytest.raises(Closed):
        await (await started(shop, script)).result()
    await quark_cluster.settle()
    assert (await story(shop), runs) == (["refund 9"], ["paid"])


async def test_a_step_that_deletes_the_actor_does_not_drop_the_undos_of_its_job(quark_cluster, shop):
    async def script(self):
        await take(self, 1)
        await quark.step("remove", self.remove).retry(quark.Retry(attempts=1))

    with pytest.raises(quark.JobFailed, match=r"delete\(\) is refused"):
        await (await started(shop, script)).result()
    await quark_cluster.settle()
    assert await story(shop) == ["take 1", "give back 1"]


async def test_an_actor_is_not_deleted_while_its_job_has_undos_but_an_operator_may_drop_that(quark_cluster, tmp_path):
    gate("slow").set()
    storage, scripts["a"] = f"sqlite:{tmp_path}/quark.db", saga
    async with quark_cluster.silo("a", actors=[Order, Stock], storage=storage, cluster=CLUSTER) as silo:
        order = silo.actor(Order, "a")
        await order.begin()
        await quark_cluster.advance(60)
        with pytest.raises(quark.InvalidArgumentError, match=r"delete\(\) is refused, because the job Order:a:"):
            await order.remove()
        await asyncio.to_thread(printed, "messages", "drop", "--all", "--storage", storage)
        await quark_cluster.advance(60)
        assert await story(silo) == ["take 1", "take 2", "give back 2", "refund 9", "give back 1"]
        assert await (await quark.last_job(order.run)).status() == "cancelled"
        await order.remove()


async def test_an_actor_is_not_deleted_while_a_step_with_an_undo_is_on_its_way_to_the_store(quark_cluster, postgres_url, cluster_name):
    async def script(self):
        await quark.step("note", self.note, "noted")
        await work("slow start")
        await slow_payment(self)

    psycopg, scripts["a"] = pytest.importorskip("psycopg"), script
    async with quark_cluster.silo("a", actors=[Order, Stock], storage=postgres_url, cluster=cluster_name) as silo:
        order = silo.actor(Order, "a")
        await order.begin()
        await until("it has a journal", lambda: runs)
        with psycopg.connect(postgres_url) as database:
            database.execute("SELECT FROM quark.actor WHERE cluster = %s FOR UPDATE", [cluster_name])
            gate("slow start").set()
            held_up = "SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"
            await until("the step is on its way", lambda: database.execute(held_up).rowcount > 0)
            removal = asyncio.ensure_future(order.remove())
            await time_for_a_mistake()
        with pytest.raises(quark.InvalidArgumentError, match=r"delete\(\) is refused"):
            await removal
        gate("slow").set()


async def test_undos_that_need_several_commits_come_once_and_in_order(quark_cluster, shop):
    async def script(self):
        for number in range(5):
            await quark.step(f"big {number}", work, "big").undo(self.stock.give_back, number, "x" * 900_000)
        raise Closed(since=1)

    with pytest.raises(Closed):
        await (await started(shop, script)).result()
    await quark_cluster.settle()
    assert await story(shop) == [f"give back {number}" for number in reversed(range(5))]


async def test_a_def_job_has_undos_children_and_limits(quark_cluster, shop):
    def script(self):
        take(self, 1).limit(quark.Limit("def", at_once=1)).blocking()
        quark.step("child", other(self, "b").price, 4).undo(self.stock.refund, quark.RESULT).blocking()
        raise Closed(since=1)

    scripts["a"] = script
    with pytest.raises(Closed):
        await shop.actor(Order, "a").run_on_thread()
    await quark_cluster.settle()
    assert (await story(shop), runs) == (["take 1", "refund 4", "give back 1"], [("price", 4)])


@pytest.mark.parametrize(
    ("undo", "problem"),
    [
        (lambda self: (print,), "must be a method of this actor or of a proxy"),
        (lambda self: (self.stock.refund, "tea"), "Stock.refund: receipt='tea'"),
        (lambda self: (self.stock.refund, quark.RESULT, 5), "Stock.refund: why=5"),
        (lambda self: (self.stock.take, quark.RESULT, 2), "too many positional arguments"),
        (lambda self: (self.stock.peek,), "is interleaved, so it takes no message"),
    ],
)
async def test_an_undo_that_does_not_fit_is_named_before_its_step_runs(quark_cluster, shop, undo, problem):
    job = await started(shop, lambda self: quark.step("x", work, "x").undo(*undo(self)))
    await quark_cluster.settle()
    assert problem in (await job.info()).error and runs == []


# ---- Children ------------------------------------------------------------------------------------------------------


async def test_a_thousand_children_need_only_a_few_places(quark_cluster):
    async def script(self):
        children = (quark.step(f"child {number}", other(self, number).price, number) for number in range(1000))
        return sum(receipt.price for receipt in await asyncio.gather(*children))

    kind: Any = type("Order", (Order,), {"max_jobs": 3})
    async with quark_cluster.silo("a", actors=[kind]) as a, quark_cluster.silo("b", actors=[kind]):
        assert await (await started(a, script, kind=kind)).result() == sum(range(1000))
    assert sorted(runs) == [("price", number) for number in range(1000)]


async def test_a_child_wakes_its_parent_after_a_kill_and_is_started_once(quark_cluster, each_store):
    async def parent(self):
        with pytest.raises(Closed):
            await quark.step("refused", other(self, "c").price, -1)
        return await quark.step("child", other(self, "b").run)

    scripts["b"] = lambda self: quark.until("approved", lambda: self.state.approver)
    async with quark_cluster.silo("a", actors=[Order], **each_store) as first:
        job = await started(first, parent)
        await quark_cluster.advance(DAY)
        child = await quark.last_job(first.actor(Order, "b").run)
        assert ((await child.info()).parent, (await job.steps())[1].child) == (job.id, child.id)
        quark_cluster.kill(first)
    async with quark_cluster.silo("b", actors=[Order], **each_store) as second:
        await second.actor(Order, "b").approve()
        assert (await second.job(job.id).result(), len([one async for one in second.jobs(Order)])) == ("ann", 3)


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_only_a_cancellation_and_not_the_end_of_a_child_shortens_the_pause_of_a_job(quark_cluster, each_store, is_cancelled):
    async def fail_once():
        await quark.sleep("moment", 1)
        if len(runs) == 1:
            raise quark.RetryLater(after=3600)

    async def parent(self):
        runs.append("parent")
        return await asyncio.gather(quark.step("child", other(self, "b").run), fail_once())

    scripts["b"] = lambda self: quark.until("approved", lambda: self.state.approver)
    async with quark_cluster.silo("a", actors=[Order], **each_store) as silo:
        job = await started(silo, parent)
        await quark_cluster.advance(60)
        await silo.actor(Order, "b").approve()
        await quark_cluster.advance(60)
        assert (runs, await job.status()) == (["parent"], "waiting")
        if is_cancelled:
            await job.cancel()
            await quark_cluster.settle()
            assert (runs, await job.status()) == (["parent"], "cancelled")
        else:
            await quark_cluster.advance(3600)
            assert (await job.result(), runs) == (["ann", None], ["parent"] * 2)


async def test_children_are_cancelled_with_their_parent_and_undo_themselves(quark_cluster, shop):
    async def child(self):
        await take(self, self.id)
        await quark.sleep("night", DAY)

    async def parent(self):
        await quark.step("done", other(self, "c").price, 4).undo(self.stock.refund, quark.RESULT)
        await asyncio.gather(quark.step("plain", other(self, "b-1").run), quark.step("with undo", other(self, "b-2").run).undo(self.note, "no"))

    scripts["b"] = child
    job = await started(shop, parent)
    await quark_cluster.advance(60)
    await job.cancel()
    await quark_cluster.settle()
    assert sorted(await story(shop)) == ["give back b-1", "give back b-2", "refund 4", "take b-1", "take b-2"]
    assert sorted([one.status async for one in shop.jobs(Order)]) == ["cancelled"] * 3 + ["done"]
    assert ((await job.info()).doubts, await shop.actor(Order, "a").notes()) == ((), [])


async def test_children_are_cancelled_while_their_parent_gets_no_place(quark_cluster):
    kind: Any = type("Parent", (Order,), {"max_jobs": 1})
    scripts["b"] = lambda self: quark.sleep("night", DAY)
    async with quark_cluster.silo("a", actors=[Order, kind]) as silo:
        job = await started(silo, lambda self: quark.step("child", self.silo.actor(Order, "b").run), kind=kind)
        await quark_cluster.advance(60)
        await started(silo, lambda self: work("slow"), "c", kind)
        await until("the place is taken", lambda: runs == ["slow"])
        await job.cancel()
        with pytest.raises(quark.JobCancelled):
            await (await quark.last_job(silo.actor(Order, "b").run)).result(LIMIT)
        gate("slow").set()
        with pytest.raises(quark.JobCancelled):
            await job.result()


async def test_a_job_is_not_retried_while_the_child_of_its_child_is_still_ending(quark_cluster, tmp_path):
    async def check():
        await until("the step with an undo runs", lambda: "slow" in runs)
        assert gate("mended").is_set()

    async def parent(self):
        return await asyncio.gather(quark.step("child", other(self, "b").run), quark.step("check", check).retry(quark.Retry(attempts=1)))

    async def refused():
        await work("slow")
        raise Closed(since=1)

    async def grandchild(self):
        with contextlib.suppress(Closed):
            await quark.step("pay", refused).undo(self.note, "undone")
        return await quark.step("done", work, "done", 7)

    scripts["b"], scripts["c"] = lambda self: quark.step("child", other(self, "c").run), grandchild
    storage = f"sqlite:{tmp_path}/quark.db"
    async with quark_cluster.silo("a", actors=[Order], storage=storage, cluster=CLUSTER) as silo:
        job = await started(silo, parent)
        with pytest.raises(quark.JobFailed):
            await job.result()
        with pytest.raises(quark.JobCancelled):
            await (await quark.last_job(silo.actor(Order, "b").run)).result()
        gate("mended").set()
        early = await asyncio.to_thread(run, "jobs", "retry", job.id, "--storage", storage)
        assert early.returncode != 0 and "cannot be retried yet, because its child Order:c:" in str(early.stderr)
        gate("slow").set()
        await quark_cluster.settle()
        await asyncio.to_thread(printed, "jobs", "retry", job.id, "--storage", storage)
        await quark_cluster.advance(20)
        assert (await job.result(), runs) == ([7, None], ["slow", "done"])


async def test_a_job_is_not_retried_again_while_its_child_has_yet_to_take_the_first_retry(quark_cluster, tmp_path):
    async def check():
        await until("the child has begun", lambda: "child" in runs)
        raise ValueError("broken")

    async def parent(self):
        await asyncio.gather(quark.step("child", self.silo.actor(away, "b").run), quark.step("check", check).retry(quark.Retry(attempts=1)))

    async def child(self):
        await quark.step("first", work, "child")
        await quark.sleep("night", DAY)

    away: Any = type("Away", (Order,), {})
    scripts["b"] = child
    storage = f"sqlite:{tmp_path}/quark.db"
    async with quark_cluster.silo("a", actors=[Order], storage=storage, cluster=CLUSTER) as silo:
        async with quark_cluster.silo("b", actors=[away], storage=storage, cluster=CLUSTER):
            job = await started(silo, parent)
            await quark_cluster.settle()
        await asyncio.to_thread(job._find().retry, None, False)
        with pytest.raises(quark.JobFailed):
            await job.result()
        again = await asyncio.to_thread(run, "jobs", "retry", job.id, "--storage", storage)
        assert again.returncode != 0 and "cannot be retried yet, because its child Away:b:" in str(again.stderr)


async def test_a_failed_child_is_retried_through_its_parent(quark_cluster, shop):
    async def child(self):
        await quark.step("first", work, "first")
        return await quark.step("divide", lambda: 6 // gate("mended").is_set()).retry(quark.Retry(attempts=1))

    scripts["b"] = child
    job = await started(shop, lambda self: quark.step("child", other(self, "b").run))
    with pytest.raises(quark.JobFailed, match='the step "child" has failed: JobFailed: .*ZeroDivisionError'):
        await job.result()
    gate("mended").set()
    with pytest.raises(quark.InvalidArgumentError, match=f"is a child; retry its parent {job.id}"):
        await asyncio.to_thread((await quark.last_job(shop.actor(Order, "b").run))._find().retry, None, False)
    await asyncio.to_thread(job._find().retry, None, False)
    await quark_cluster.settle()
    assert (await job.result(), runs) == (6, ["first"])


async def test_a_retried_parent_is_told_that_its_child_is_forgotten(quark_cluster, shop):
    async def parent(self):
        child = quark.step("child", other(self, "b").run)
        for outcome in await asyncio.gather(child, quark.sleep("later", 2 * DAY), return_exceptions=True):
            if outcome is not None:
                raise outcome

    scripts["b"] = lambda self: quark.step("divide", lambda: 1 / 0).retry(quark.Retry(attempts=1))
    job = await started(shop, parent)
    await quark_cluster.advance(days=4)
    await asyncio.to_thread(Admin(quark_cluster.url, "quark").forget, Order, "b")
    with pytest.raises(quark.InvalidArgumentError, match="would fail again for its child .* more than keep_jobs ago"):
        await asyncio.to_thread(job._find().retry, None, False)
    await asyncio.to_thread(job._find().retry, None, True)
    await quark_cluster.advance(60)
    with pytest.raises(quark.JobFailed, match="more than keep_jobs ago"):
        await job.result(timeout=30)


async def test_a_circle_of_children_is_refused(quark_cluster, shop):
    async def script(self):
        try:
            return await quark.step("next", other(self, f"a-{(int(self.id[2:]) + 1) % 3}").run)
        except quark.ReentrantError as error:
            return str(error)

    assert "the child run of Order/a-0 would wait behind the job Order:a-0:" in await (await started(shop, script, "a-0")).result()
