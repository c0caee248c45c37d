"""An operator's retry forgets exactly the failures that have ended a job."""

import asyncio
import contextlib
import functools
import json
import re

import pytest

import quark
from boxes import fresh, gate, runs  # noqa: F401
from command_for_tests import printed
from flows import DAY, stored_work, work
from quark import _quark
from shops import Order, Stock, other, scripts, started
from support import LIMIT

ONCE = quark.Retry(attempts=1)


@pytest.fixture
def storage(tmp_path):
    return f"sqlite:{tmp_path}/quark.db"


@pytest.fixture
async def shop(quark_cluster, storage):
    async with quark_cluster.silo("a", actors=[Order, BriefOrder, Stock, Invoices], storage=storage) as silo:
        yield silo


class BriefOrder(Order):
    """By default, a job whose own code raises is tried each minute for a day."""

    retry_policy = quark.Retry(attempts=3)


class Invoices(quark.Actor[int]):
    async def add(self):
        self.state += await fragile("invoice")
        return self.state


async def fragile(name):
    runs.append(name)
    if not gate("mended").is_set():
        raise ConnectionError(f"{name} is down")
    return 1


async def has_failed(job):
    with pytest.raises(quark.JobFailed):
        await job.result(LIMIT)
    return job


async def retried(cluster, storage, job, force=False):
    gate("mended").set()
    await asyncio.to_thread(_quark.Store(storage, "quark").jobs().job(job.id).retry, None, force)
    await cluster.advance(11)
    return await job.result(LIMIT)


async def test_one_retry_runs_all_parallel_steps_again_that_have_failed(quark_cluster, shop, storage):
    async def export(self):
        await quark.step("first", work, "first")
        parts = (quark.step(f"part {part}", fragile, "part").retry(ONCE) for part in range(20))
        return sum(await asyncio.gather(*parts))

    job = await has_failed(await started(shop, export))
    assert (await retried(quark_cluster, storage, job), runs.count("first")) == (20, 1)


async def test_a_failure_within_another_error_is_forgotten(quark_cluster, shop, storage):
    async def export(self):
        try:
            return await quark.step("upload", fragile, "upload").retry(ONCE)
        except quark.StepFailed as error:
            raise RuntimeError("the export is incomplete") from error

    job = await started(shop, export, kind=BriefOrder)
    await quark_cluster.advance(hours=1)
    await has_failed(job)
    assert (await retried(quark_cluster, storage, job), runs) == (1, ["upload"] * 2)


@pytest.mark.parametrize("between", ["a parallel step", "a notice"])
async def test_a_failure_that_is_named_as_the_cause_is_forgotten(quark_cluster, shop, storage, between):
    async def branch():
        await quark.sleep("pause", 1)
        await quark.step("other", work, "other")

    async def export(self):
        upload = quark.step("upload", fragile, "upload").retry(ONCE)
        beside = [branch()] if between == "a parallel step" else []
        [result, *_] = await asyncio.gather(upload, *beside, return_exceptions=True)
        if isinstance(result, quark.StepFailed):
            if between == "a notice":
                await quark.step("other", work, "other")
            raise RuntimeError("the export is incomplete") from result
        return result

    job = await started(shop, export, kind=BriefOrder)
    await quark_cluster.advance(hours=1)
    await has_failed(job)
    assert (await retried(quark_cluster, storage, job), runs) == (1, ["upload", "other", "upload"])


async def test_a_wait_whose_timeout_has_failed_its_step_begins_again(quark_cluster, shop, storage):
    async def fulfil(self):
        async def approved() -> str:
            assert await quark.until("approver", lambda: self.state.approver, timeout=60)
            return "approved"

        return await quark.step("approved", approved).retry(ONCE)

    job = await started(shop, fulfil)
    await quark_cluster.advance(hours=1)
    await has_failed(job)
    await shop.actor(Order, "a").approve()
    assert await retried(quark_cluster, storage, job) == "approved"


async def test_a_job_that_is_retried_holds_its_key_again(quark_cluster, shop, storage):
    async def fulfil(self):
        await quark.step("charge", fragile, "charge").retry(ONCE)
        await quark.sleep("cooling off", 10 * DAY)

    scripts["a"], order = fulfil, shop.actor(Order, "a", idempotency_key="checkout")
    job = await has_failed(await quark.start(order.run))
    gate("mended").set()
    await asyncio.to_thread(job._find().retry, None, False)
    await quark_cluster.advance(days=9)
    assert (await quark.start(order.run)).id == job.id
    await quark_cluster.advance(days=5)
    assert (await quark.start(order.run)).id != job.id


@pytest.mark.parametrize("erased", ["a", "child"])
async def test_an_erasure_beside_a_retry_leaves_nothing_and_no_parent_waits(quark_cluster, shop, storage, erased):
    async def parent(self):
        await quark.step("child", other(self, self.id.replace("a-", "child-")).run)

    async def after(seconds, work):
        await asyncio.sleep(max(seconds, 0))
        with contextlib.suppress(quark.InvalidArgumentError, quark.OverloadedError):
            await work()

    scripts["child"] = lambda self: quark.step("ship", fragile, "ship").retry(ONCE)
    jobs = [await has_failed(await started(shop, parent, f"a-{number}")) for number in range(40)]
    gate("mended").set()
    for number, job in enumerate(jobs):
        lead, actor = (number - 10) * 0.0003, shop.actor(Order, f"{erased}-{number}")
        retry = functools.partial(asyncio.to_thread, job._find().retry, None, False)
        await asyncio.gather(after(-lead, retry), after(lead, functools.partial(actor.remove, forget=True)))
    await quark_cluster.advance(60)
    left = await asyncio.to_thread(stored_work, {"storage": storage})
    assert len(left) == (40 if erased == "child" else 0), left
    assert all(re.fullmatch(r"a-\d+: (done|failed)", job) for job in left), left


@pytest.mark.parametrize("courier", ["step", "child"])
async def test_a_failure_that_the_job_has_gone_on_from_stays(quark_cluster, shop, storage, courier):
    async def deliver(self):
        return await quark.step("ship", fragile, "courier").retry(ONCE)

    async def fulfil(self):
        try:
            await (deliver(self) if courier == "step" else quark.step("courier", other(self, "courier").run))
        except quark.StepFailed:
            await quark.step("post", work, "post")
        return await quark.step("mail", fragile, "mail").retry(ONCE)

    scripts["courier"] = deliver
    job = await has_failed(await started(shop, fulfil))
    assert (await retried(quark_cluster, storage, job), runs) == (1, ["courier", "post", "mail", "mail"])


async def test_a_retry_goes_on_in_the_child_that_has_failed(quark_cluster, shop, storage):
    async def deliver(self):
        await quark.step("pack", work, "pack")
        return await quark.step("ship", fragile, "ship").retry(ONCE)

    async def fulfil(self):
        return await quark.step("courier", other(self, "courier").run)

    scripts["courier"] = deliver
    job = await has_failed(await started(shop, fulfil))
    assert (await retried(quark_cluster, storage, job), runs) == (1, ["pack", "ship", "ship"])


async def test_a_call_whose_key_has_ended_is_made_again_by_force(quark_cluster, shop, storage):
    async def fulfil(self):
        return await quark.step("invoice", self.silo.actor(Invoices, "all").add).retry(quark.Retry(give_up_after=3600))

    job = await started(shop, fulfil)
    await quark_cluster.advance(hours=2)
    await has_failed(job)
    await quark_cluster.advance(hours=70.5)
    assert await retried(quark_cluster, storage, job, force=True) == 1


async def test_a_forced_retry_lets_a_job_go_on_after_a_deploy_has_removed_its_wait(quark_cluster, shop, storage):
    async def ship(self):
        return await quark.step("ship", work, "ship", "shipped")

    async def approve_and_ship(self):
        await quark.until("approved", signal="approval")
        return await ship(self)

    job = await started(shop, approve_and_ship)
    await quark_cluster.advance(60)
    scripts["a"] = ship
    await quark_cluster.advance(60)
    await asyncio.to_thread(_quark.Store(storage, "quark").jobs().job(job.id).retry, None, True)
    await quark_cluster.advance(60)
    assert '"ship" is new' in str((await job.info()).error), "only a held job is forced past its stored steps"
    assert await retried(quark_cluster, storage, job, force=True) == "shipped"


async def test_a_job_that_cannot_be_retried_shows_the_arguments_for_a_new_one(quark_cluster, shop, storage):
    async def fulfil(self, basket):
        await quark.step("reserve", self.stock.take, "tea").undo(self.stock.give_back, "tea")
        await quark.step("charge", fragile, "charge").retry(ONCE)

    scripts["a"] = fulfil
    job = await has_failed(await quark.start(shop.actor(Order, "a").run, given="basket 4711"))
    with pytest.raises(quark.InvalidArgumentError, match="compensations"):
        await retried(quark_cluster, storage, job)
    show = ("jobs", "show", job.id, "--storage", storage, "--cluster", "quark")
    assert "basket 4711" in await asyncio.to_thread(printed, *show)
    assert "basket 4711" in json.loads(await asyncio.to_thread(printed, *show, "--json"))["arguments"]
