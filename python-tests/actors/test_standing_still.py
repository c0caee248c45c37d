"""A held job or message stands still, and each worker tries it once. An unfit result never repeats its code."""

import asyncio
import dataclasses
import threading
from collections.abc import Iterator
from typing import Any, Optional

import pytest

import quark
from quark.admin import Admin
from quark.testing import Cluster
from support import LIMIT, until

DAY = 86_400
HELD = "a rollback or a fix"

effects: list[Any] = []


@pytest.fixture(autouse=True)
def _no_effects() -> Iterator[None]:
    effects.clear()
    yield


@dataclasses.dataclass
class Order:
    number: int


@dataclasses.dataclass
class NewOrder:
    number: int
    is_dry_run: bool = False


@quark.task
def still_refund(receipt: Any = None) -> None:
    effects.append("refund")


def workflow(kind: type, release: str = "") -> Any:
    """Returns a version of a task that notes its replays."""

    async def run() -> None:
        effects.append(release)
        await quark.step("charge", int).returns(kind).undo(still_refund)
        await quark.until("delivered")

    return quark.task(name="still_workflow", timeout=DAY)(run)


def taking(kind: type, **options: Any) -> Any:
    """Returns a version of a task whose parameter has this type."""

    def run(value: Any) -> None:
        effects.append(value)

    run.__annotations__["value"] = kind
    return quark.task(name="still_task", retry=quark.Retry(attempts=1), **options)(run)


async def waiting_workflow(cluster: Cluster) -> Any:
    async with cluster.silo("first", tasks=[task := workflow(int)]):
        job = await task.astart()
        await cluster.advance(minutes=1)
    effects.clear()
    return job


async def retry_problems(cluster: Cluster, force: bool = False) -> None:
    assert (await asyncio.to_thread(Admin(cluster.url).jobs(status="problem").retry, force=force)).done == 1
    await cluster.advance(minutes=1)


async def test_a_held_job_is_replayed_only_for_a_new_worker_a_signal_or_a_retry(quark_cluster):
    job = await waiting_workflow(quark_cluster)
    async with quark_cluster.silo("a", tasks=[workflow(str, "a"), still_refund]):
        await job.signal("other")
        await quark_cluster.advance(days=3)
        assert ((await job.info()).waits_for, effects) == (HELD, ["a"])
        await job.signal("delivered")
        await quark_cluster.advance(days=3)
        assert effects == ["a"] * 2
        await retry_problems(quark_cluster)
        async with quark_cluster.silo("b", tasks=[workflow(str, "b")]):
            await quark_cluster.advance(days=3)
            assert effects == ["a"] * 3 + ["b"]
        async with quark_cluster.silo("c", tasks=[workflow(int, "c")]):
            await job.result(LIMIT)
    assert effects == ["a"] * 3 + ["b", "c"]


async def test_the_end_of_a_child_does_not_replay_its_held_parent(quark_cluster):
    @quark.task
    async def still_child(days: int) -> int:
        await quark.sleep("rest", days * DAY)
        return days

    @quark.task
    async def still_parent() -> None:
        # A gather of nothing but steps would first be replayed when all children have ended.
        async def branch(days):
            await quark.step(f"child {days}", still_child, days).returns(str)

        effects.append("run")
        await asyncio.gather(*map(branch, (1, 2, 3)))

    async with quark_cluster.silo("a", tasks=[still_parent, still_child]):
        job = await still_parent.astart()
        await quark_cluster.advance(days=1.5)
        before = list(effects)
        await quark_cluster.advance(days=2)
        assert ((await job.info()).waits_for, effects) == (HELD, before)


async def test_what_an_old_worker_holds_reaches_a_new_one_that_runs_already(quark_cluster):
    old, new = taking(int), taking(str)
    async with quark_cluster.silo("new", tasks=[new]), quark_cluster.silo("old", tasks=[old]):
        for number in range(30):
            await new.astart(f"word {number}")
            await old.astart(number)
        await quark_cluster.settle()
    assert len(set(effects)) == len(effects) == 60


async def test_a_job_with_unfit_arguments_leaves_its_line_and_resumes_after_the_rollback(quark_cluster, caplog):
    old, new = taking(int), taking(str)
    async with quark_cluster.silo("new", tasks=[new]):
        held = await old.using(id="7").astart(1)
        await quark_cluster.advance(days=1)
        info = await held.info()
        assert (info.status, info.waits_for, info.attempts, info.began) == ("waiting", HELD, 0, None)
        for choice in ("queue", "skip", "replace"):
            await (await new.using(id="7", if_exists=choice).astart(choice)).result(LIMIT)
        with pytest.raises(quark.HandlerFailedError, match="is held: its stored call does not fit"):
            await quark_cluster.settle()
        await until("it is logged", lambda: "a job is held" in caplog.text)
    async with quark_cluster.silo("old", tasks=[old]):
        await held.result(LIMIT)
    assert effects == ["queue", "skip", "replace", 1]


async def test_such_a_job_still_expires_and_can_be_cancelled(quark_cluster):
    old = taking(int)
    async with quark_cluster.silo("new", tasks=[taking(str)]):
        expiring, other = await old.using(expires=DAY).astart(1), await old.astart(2)
        await quark_cluster.advance(hours=1)
        assert (await expiring.info()).waits_for == HELD
        await other.cancel()
        await quark_cluster.advance(days=1)
        await quark_cluster.settle()
        assert "has expired" in (await expiring.info()).error
        assert (await other.status(), effects) == ("cancelled", [])


async def test_force_drops_an_unknown_field_of_an_argument(quark_cluster):
    async with quark_cluster.silo("old", tasks=[taking(Order)]):
        await taking(NewOrder).astart(NewOrder(7, is_dry_run=True))
        await quark_cluster.advance(minutes=1)
        await retry_problems(quark_cluster)
        assert effects == []
        await retry_problems(quark_cluster, force=True)
    assert effects == [Order(7)]


async def test_force_drops_an_unknown_field_of_a_stored_result(quark_cluster):
    def version(kind: type) -> Any:
        async def run() -> None:
            order = await quark.step("order", NewOrder, 7, True).returns(kind)
            await quark.sleep("night", DAY)
            effects.append(order)

        return quark.task(name="still_order")(run)

    async with quark_cluster.silo("new", tasks=[new := version(NewOrder)]):
        job = await new.astart()
        await quark_cluster.advance(minutes=1)
    async with quark_cluster.silo("old", tasks=[version(Order)]):
        await quark_cluster.advance(days=2)
        assert "is_dry_run" in (await job.info()).error
        await retry_problems(quark_cluster, force=True)
    assert effects == [Order(7)]


def mailbox(kind: type) -> Any:
    """Returns a version of an actor class whose message and job take this type."""

    class Mailbox(quark.Actor):
        retry_policy = quark.Retry(attempts=1)

        def put(self, value: kind) -> None:  # type: ignore[valid-type]
            effects.append(value)

        @quark.job
        def work(self, value: kind) -> None:  # type: ignore[valid-type]
            effects.append(value)

    return Mailbox


@pytest.mark.parametrize("method", ["put", "work"], ids=["message", "job"])
async def test_an_actor_holds_what_does_not_fit_and_takes_it_after_the_rollback(quark_cluster, method):
    async with quark_cluster.silo("new", actors=[mailbox(str)]) as silo:
        for value in (1, "next"):
            await quark.enqueue(getattr(silo.actor("Mailbox", "ann"), method), value)
        await quark_cluster.advance(days=30)
        with pytest.raises(quark.HandlerFailedError, match="its stored call does not fit"):
            await quark_cluster.settle()
    async with quark_cluster.silo("old", actors=[mailbox(int)]):
        await quark_cluster.settle()
    assert effects == ["next", 1]


def charging(annotation: Any, is_async: bool) -> Any:
    """Returns a version of a task whose second step returns a string, and has this annotation."""

    def charge() -> Any:
        effects.append("charge")
        return "receipt"

    def steps() -> Iterator[Any]:
        yield quark.step("reserve", int).undo(still_refund)
        yield quark.step("charge", charge).returns(annotation).undo(still_refund, quark.RESULT)

    async def on_loop() -> Any:
        return [await step for step in steps()]

    def on_thread() -> Any:
        return [step.blocking() for step in steps()]

    return quark.task(name="still_charge")(on_loop if is_async else on_thread)


@pytest.mark.parametrize("is_async", [False, True], ids=["def", "async"])
async def test_an_unfit_result_of_a_step_fails_its_job_without_undos_until_a_retry_after_the_fix(
    quark_cluster, is_async
):
    async with quark_cluster.silo("a", tasks=[task := charging(int, is_async), still_refund]):
        job = await task.astart()
        with pytest.raises(quark.JobFailed, match="the step 'charge' has run, but the result 'receipt' cannot be"):
            await job.result(LIMIT)
    async with quark_cluster.silo("b", tasks=[charging(str, is_async), still_refund]):
        await retry_problems(quark_cluster)
        assert (await job.result(LIMIT), effects) == ([0, "receipt"], ["charge"])


async def test_a_result_that_contradicts_its_annotation_fails_the_job_at_once_and_without_undos(quark_cluster):
    @quark.task
    async def still_share() -> Optional[int]:
        effects.append("run")
        await quark.step("reserve", int).undo(still_refund)
        return 10 / 4  # type: ignore[return-value]

    async with quark_cluster.silo("a", tasks=[still_share, still_refund]):
        job = await still_share.astart()
        await quark_cluster.advance(days=1)
        assert (await job.status(), effects) == ("failed", ["run"])


async def test_a_task_without_an_annotation_is_done_and_its_unfit_result_raises(quark_cluster, caplog):
    task = quark.task(name="still_lock")(lambda: threading.Lock())
    async with quark_cluster.silo("a", tasks=[task]):
        for job in [await task.astart() for _ in range(2)]:
            with pytest.raises(quark.ProtocolError, match="cannot be stored"):
                await job.result(LIMIT)
            assert await job.status() == "done"
    assert caplog.text.count("its job is done, but result() raises") == 1
