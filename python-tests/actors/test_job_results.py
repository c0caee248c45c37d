"""Handles of jobs: their results, statuses and lists, from silos, clients and the command line."""

import asyncio
import json
import threading
from typing import Any

import pytest

import quark
from boxes import Closed, gate, runs, time_for_a_mistake
from boxes import each_store, fresh  # noqa: F401
from command_for_tests import CLUSTER, printed, run
from flows import DAY, Receipt, stored_work, work
from quark import blocking
from quark.testing import Cluster
from shops import Order, Stock, scripts, started
from shops import shop  # noqa: F401
from support import until

#: A silo holds back its answer about a result for 10 s.
BEFORE_NEXT_QUESTION = 9


async def approval(self):
    await quark.step("ask", work, "ask", 1)
    return await quark.until("approved", lambda: self.state.approver)


async def broken(self):
    async def pay() -> int:
        runs.append(quark.operation_id())
        assert gate("mended").is_set(), "no money"
        return 5

    await quark.step("first", work, "first")
    return await quark.step("pay", pay).retry(quark.Retry(attempts=1))


async def test_a_result_is_read_in_any_process_until_its_job_is_forgotten(quark_cluster, each_store):
    async with quark_cluster.silo("a", actors=[Order], **each_store) as silo, quark_cluster.client(cluster=each_store["cluster"]) as client:
        order = client.actor(Order, "7", idempotency_key="request-1")
        job = await quark.start(order.price, 3)
        assert (await job.result(), await order.price(3), (await quark.start(order.price, price=3)).id) == (Receipt(3), Receipt(3), job.id)
        assert (await silo.job(job.id, returns=Receipt).result(), await silo.job(job.id).result()) == (Receipt(3), {"price": 3})
        assert (runs, await job.status(), (await quark.last_job(order.price)).id) == ([("price", 3)], "done", job.id)
        assert await quark.last_job(order.run) is None
        with pytest.raises(quark.InvalidArgumentError, match="with other arguments"):
            await quark.start(order.price, 4)
        await silo.actor(Order, "7").remove()
        await quark_cluster.advance(hours=71)
        assert await job.result() == Receipt(3)
        await quark_cluster.advance(hours=2)
        with pytest.raises(quark.InvalidArgumentError, match="no such job is known: it has ended more than keep_jobs ago"):
            await silo.job(job.id).result()
        await quark_cluster.settle()
        assert await asyncio.to_thread(stored_work, each_store) == []


async def test_a_call_of_a_job_gets_its_result_or_refusal_with_or_without_the_class(shop):
    assert await shop.actor("Order", "7").price(2) == {"price": 2}
    with pytest.raises(Closed) as refused:
        await shop.actor(Order, "7").price(-1)
    assert (refused.value.since, await (await quark.last_job(shop.actor(Order, "7").price)).status()) == (-1, "refused")


async def test_a_timeout_of_the_wait_does_not_end_the_job(quark_cluster, shop):
    scripts["a"], order = approval, shop.actor(Order, "a", timeout=0.5)
    with pytest.raises(quark.QuarkTimeoutError):
        await order.run()
    job = await quark.last_job(shop.actor(Order, "a").run)
    with pytest.raises(quark.QuarkTimeoutError, match=f"{job.id} has not ended within 0.1 s; it goes on"):
        await job.result(timeout=0.1)
    await shop.actor(Order, "a").approve()
    assert (await job.result(), runs) == ("ann", ["ask"])


@pytest.mark.parametrize("how", ["stop", "kill"])
async def test_those_who_wait_get_the_result_from_the_next_owner(quark_cluster, how):
    scripts["a"] = approval
    async with quark_cluster.client() as client:
        async with quark_cluster.silo("a", actors=[Order]) as first:
            called = asyncio.ensure_future(client.actor(Order, "a").run())
            await until("it runs", lambda: runs)
            waited = asyncio.ensure_future((await quark.last_job(client.actor(Order, "a").run)).result())
            await quark_cluster.settle()
            if how == "kill":
                quark_cluster.kill(first)
        async with quark_cluster.silo("b", actors=[Order]) as second:
            await second.actor(Order, "a").approve()
            assert (await called, await waited, runs) == ("ann", "ann", ["ask"])
            assert len([job async for job in client.jobs(Order)]) == 1


async def test_statuses_steps_and_lists_tell_how_far_jobs_are(quark_cluster, each_store):
    async with quark_cluster.silo("a", actors=[Order], **each_store) as silo:
        waiting, queued, failed = await started(silo, approval), await started(silo, approval), await started(silo, broken, "b")
        running = await started(silo, lambda self: work("slow"), "c")
        with pytest.raises(quark.JobFailed, match='the step "pay" has failed: AssertionError: no money') as raised:
            await failed.result()
        assert (raised.value.step, raised.value.exception_type) == ("pay", "AssertionError")
        await until("the last one runs", lambda: "slow" in runs)
        await quark_cluster.advance(60)
        expected = {waiting.id: "waiting", queued.id: "queued", failed.id: "failed", running.id: "running"}
        assert {job.id: job.status async for job in silo.jobs(Order)} == expected
        assert [job.id async for job in silo.jobs("Order", status="failed")] == [failed.id]
        assert [(step.name, step.status, step.result) for step in await waiting.steps()] == [("ask", "done", 1), ("approved", "waiting", None)]
        assert [step.status for step in await failed.steps()] == ["done", "failed"]
        gate("slow").set()
        await running.result()


async def test_a_long_list_comes_in_pages(quark_cluster, shop):
    jobs = await asyncio.gather(*(quark.start(shop.actor(Order, str(number % 130)).price, number) for number in range(260)))
    await quark_cluster.settle()
    assert sorted([job.id async for job in shop.jobs(Order, status="done")]) == sorted(job.id for job in jobs)


async def test_the_hook_is_told_of_each_ending(quark_cluster):
    async def on_job_end(self, status: str) -> None:
        self.state.notes.append(status)

    kind: Any = type("Order", (Order,), {"on_job_end": on_job_end})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        order = silo.actor(kind, "a")
        for price in (1, -1):
            await quark.enqueue(order.price, price)
        await started(silo, broken, kind=kind)
        await quark_cluster.settle()
        await (await started(silo, approval, kind=kind)).cancel()
        await quark_cluster.settle()
        assert sorted(await order.notes()) == ["cancelled", "done", "failed", "refused"]


async def test_the_hook_is_told_of_a_job_that_is_cancelled_behind_a_message(quark_cluster):
    async def on_job_end(self, status: str) -> None:
        self.state.notes.append(status)

    async def hold(self) -> None:
        raise quark.RetryLater(after=DAY)

    async def send(self) -> None:
        self.enqueue(self.hold)
        self.enqueue(self.price, 1)

    kind: Any = type("Order", (Order,), {"on_job_end": on_job_end, "hold": hold, "send": send})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        order = silo.actor(kind, "a")
        await order.send()
        job = await quark.last_job(order.price)
        assert await job.status() == "queued"
        await order.cancel()
        await quark_cluster.advance(1)
        assert (await job.status(), await order.notes(), runs) == ("cancelled", ["cancelled"], [])


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_a_wait_for_a_job_that_leaves_no_result_ends_with_that_job(shop, is_cancelled):
    scripts["a"], order = lambda self: work("slow"), shop.actor(Order, "a")
    await quark.enqueue(order.run)
    waiting = asyncio.ensure_future((await quark.last_job(order.run)).result(BEFORE_NEXT_QUESTION))
    await time_for_a_mistake()
    await order.cancel() if is_cancelled else gate("slow").set()
    with pytest.raises(quark.InvalidArgumentError, match="had neither a handle nor steps"):
        await waiting


async def test_a_job_that_has_expired_is_named_at_once_to_its_handle_and_its_key(quark_cluster):
    kind: Any = type("Order", (Order,), {"keep_jobs": 60})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        keyed = silo.actor(kind, "a", idempotency_key="k", timeout=BEFORE_NEXT_QUESTION)
        job = await quark.start(silo.actor(kind, "a").price, 1)
        await keyed.price(2)
        await quark_cluster.advance(120)
        await asyncio.sleep(1)  # A handle goes by the real time.
        for late in (lambda: job.result(BEFORE_NEXT_QUESTION), lambda: keyed.price(2)):
            with pytest.raises(quark.InvalidArgumentError, match="no such job is known"):
                await late()


async def test_forgetting_removes_outcomes_and_keys(quark_cluster, each_store):
    async with quark_cluster.silo("a", actors=[Order], **each_store) as silo:
        keyed, neighbour = silo.actor(Order, "a", idempotency_key="k"), silo.actor(Order, "b", idempotency_key="k")
        job = await quark.start(keyed.price, 3)
        assert (await job.result(), await keyed.note("one"), await neighbour.note("one")) == (Receipt(3), 1, 1)
        await silo.actor(Order, "a").remove(forget=True)
        with pytest.raises(quark.InvalidArgumentError, match="no such job is known"):
            await job.status()
        assert (await keyed.note("other"), await neighbour.note("one"), await neighbour.notes()) == (1, 1, ["one"])


async def test_a_job_that_could_be_retried_is_gone_when_its_actor_has_forgotten(quark_cluster, each_store):
    async with quark_cluster.silo("a", actors=[Order], **each_store) as silo:
        failed, cancelled = await started(silo, broken, "failed"), await started(silo, approval, "cancelled")
        await cancelled.cancel()
        for name, job in ("failed", failed), ("cancelled", cancelled):
            with pytest.raises((quark.JobFailed, quark.JobCancelled)):
                await job.result()
            await silo.actor(Order, name).remove(forget=True)
            with pytest.raises(quark.InvalidArgumentError, match="no such job is known"):
                await job.status()


async def test_a_result_that_cannot_be_stored_raises_only_for_whoever_reads_it(quark_cluster, shop):
    job = await started(shop, lambda self: work("lock", threading.Lock()))
    with pytest.raises(quark.ProtocolError, match="cannot be stored"):
        await job.result()
    await quark.enqueue(shop.actor(Order, "a").run)
    await quark_cluster.settle()
    assert runs == ["lock", "lock"]


async def test_a_call_of_a_job_hears_at_once_that_its_arguments_do_not_fit(shop):
    with pytest.raises(quark.JobFailed, match="price"):
        await shop.actor("Order", "a").price("no number")
    assert await shop.actor(Order, "a").price(3) == Receipt(3)


async def test_mistakes_with_handles_are_named(shop):
    with pytest.raises(quark.InvalidArgumentError, match='id="7": is no id of a job'):
        shop.job("7")
    with pytest.raises(quark.InvalidArgumentError, match="no such job is known"):
        await shop.job("Order:7:" + "0" * 32).result()
    with pytest.raises(quark.InvalidArgumentError, match="'Order.note': is no job"):
        quark.start(shop.actor(Order, "7").note, "text")
    with pytest.raises(quark.InvalidArgumentError, match="is no job of Order"):
        await quark.start(shop.actor("Order", "7").note, "text")
    with pytest.raises(quark.InvalidArgumentError, match="Order.price: price='tea'"):
        quark.start(shop.actor(Order, "7").price, "tea")
    with pytest.raises(quark.InvalidArgumentError, match='status="lost": must be one of queued'):
        shop.jobs(Order, status="lost")
    with pytest.raises(quark.InvalidArgumentError, match="timeout=0: must be above 0"):
        quark.job(timeout=0)
    keyed = shop.actor(Order, "7", idempotency_key="k")
    await quark.enqueue(keyed.price, 1)
    with pytest.raises(quark.InvalidArgumentError, match="with enqueue, which gives no handle"):
        await quark.start(keyed.price, 1)


def test_blocking_programs_have_handles_too():
    class Report(quark.Actor[int]):
        @quark.job
        def make(self, year: int) -> Receipt:
            return Receipt(year)

    with Cluster() as cluster, blocking.Silo("a", membership=cluster.url, storage=cluster.url, actors=[Report]) as silo:
        job = quark.start(silo.actor(Report, "a").make, 3)
        assert (job.result(), job.status(), job.steps(), silo.actor(Report, "a").make(4)) == (Receipt(3), "done", [], Receipt(4))
        assert [one.status for one in silo.jobs(Report)] == ["done", "done"]


async def test_the_command_lists_shows_cancels_and_retries(quark_cluster, tmp_path):
    async def jobs(*words: str) -> str:
        return await asyncio.to_thread(printed, "jobs", *words, "--storage", storage)

    async def sleeper(self):
        await quark.step("take", self.stock.take, 1).undo(self.stock.give_back, 1)
        await quark.sleep("night\N{SNOWMAN}", DAY)

    storage = f"sqlite:{tmp_path}/quark.db"
    async with quark_cluster.silo("a", actors=[Order, Stock], storage=storage, cluster=CLUSTER) as silo:
        failed, waiting = await started(silo, broken), await started(silo, sleeper, "b")
        await quark_cluster.advance(60)
        assert [json.loads(line)["id"] for line in (await jobs("list", "Order", "--status", "failed", "--json")).splitlines()] == [failed.id]
        assert waiting.id in await jobs("list") and "AssertionError: no money" in await jobs("show", failed.id)
        gate("mended").set()
        assert (await jobs("retry", failed.id), await jobs("cancel", waiting.id)) == ("retried\n", "cancelled\n")
        assert await failed.status() != "failed", "also before its silo has noticed the retry"
        await quark_cluster.advance(20)
        assert (await failed.result(), runs) == (5, ["first", runs[1], runs[1]])
        assert [step["status"] for step in json.loads(await jobs("show", waiting.id, "--json"))["steps"]] == ["undo_sent", "cancelled"]
        for words, problem in [(["retry", waiting.id], "is cancelled"), (["cancel", failed.id], "has ended already"), (["show", "7"], "is no id")]:
            ended = await asyncio.to_thread(run, "jobs", *words, "--storage", storage)
            assert ended.returncode != 0 and problem in str(ended.stderr)


@pytest.mark.parametrize("by_handle", [True, False])
async def test_a_retried_job_is_cancelled_before_its_silo_has_noticed_the_retry(quark_cluster, tmp_path, by_handle):
    async def script(self):
        await broken(self)
        await quark.sleep("night", DAY)

    storage = f"sqlite:{tmp_path}/quark.db"
    async with quark_cluster.silo("a", actors=[Order], storage=storage, cluster=CLUSTER) as silo:
        job = await started(silo, script)
        await quark_cluster.advance(60)
        gate("mended").set()
        await asyncio.to_thread(printed, "jobs", "retry", job.id, "--storage", storage)
        await (job.cancel() if by_handle else silo.actor(Order, "a").cancel())
        await quark_cluster.advance(20)
        assert await job.status() == "cancelled"
