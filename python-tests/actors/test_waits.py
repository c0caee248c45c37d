"""Waits: a job that sleeps, or waits for a condition, is suspended and goes on later."""

import asyncio
import time
from datetime import datetime, timedelta
from typing import Any

import pytest

import quark
from boxes import gate, runs, time_for_a_mistake
from boxes import each_store, fresh  # noqa: F401
from flows import DAY, Flow, beginnings, results, start, work
from flows import no_results, silo  # noqa: F401
from quark._runtime import clock
from support import LIMIT, until
from time_limits import keep_waiting


async def test_a_job_of_a_month_goes_through_a_deploy_that_adds_and_reorders_steps(quark_cluster, each_store):
    async def day() -> float:
        return round((clock.now() - began) / timedelta(days=1))

    async def script(self):
        names = ["b", "new", "a"] if self.silo.silo_id == "deployed" else ["a", "b", "removed"]
        days = {name: await quark.step(name, work, name, await day()).if_past("run") for name in names}
        for number in range(30):
            await quark.sleep(f"night {number}", timedelta(days=1))
            days[number] = await quark.step(f"day {number}", day)
        return days

    began = quark.now()
    async with quark_cluster.silo("a", actors=[Flow], **each_store) as silo:
        await start(silo, script)
        await quark_cluster.advance(days=15, hours=1)
    async with quark_cluster.silo("deployed", actors=[Flow], **each_store):
        await quark_cluster.advance(days=15)
    assert results == [{"a": 0, "b": 0, "new": 16, **{number: number + 1 for number in range(30)}}]
    assert runs == ["a", "b", "removed", "new"]


@pytest.mark.parametrize("settings", [{}, {"save_every": 5}, {"overlap_saves": True}, {"idle": 1}], ids=str)
@pytest.mark.parametrize("after", [None, 1, DAY], ids=["early", "in memory", "suspended"])
async def test_any_method_is_a_signal(quark_cluster, settings, after):
    async def script(self):
        return await quark.until("approved", lambda: self.state.approver)

    kind: Any = type("Flow", (Flow,), settings)
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        flow = silo.actor(kind, "a")
        if after is None:
            await flow.approve("ann")
        await start(silo, script, kind=kind)
        if after is not None:
            await quark_cluster.advance(after)
            await flow.note("something else")
            await quark_cluster.advance(after)
            if after == DAY:  # It would suspend a job that waits in memory.
                await quark_cluster.settle()
            assert results == []
            await flow.approve("ann")
        await quark_cluster.advance(5)
        assert results == ["ann"]
        assert len(beginnings) == (3 if after == DAY else 1)


async def test_a_new_owner_knows_that_a_job_watches_the_state(quark_cluster, each_store):
    async def script(self):
        return await quark.until("approved", lambda: self.state.approver, timeout=7 * DAY)

    async with quark_cluster.silo("a", actors=[Flow], **each_store) as a:
        await start(a, script)
        await quark_cluster.advance(DAY)
        quark_cluster.kill(a)
    async with quark_cluster.silo("b", actors=[Flow], **each_store) as b:
        await b.actor(Flow, "a").approve("ann")
        await quark_cluster.settle()
    assert (results, beginnings) == (["ann"], ["a", "b"])


async def test_the_outcome_of_a_wait_is_the_same_in_each_run(quark_cluster, silo):
    async def script(self):
        first = await quark.until("first", lambda: self.state.approver, timeout=DAY)
        second = await quark.until("second", lambda: self.state.approver)
        await quark.sleep("until", until=began + timedelta(days=5))
        return first, second, (quark.now() - began).days

    began, flow = quark.now(), await start(silo, script)
    await quark_cluster.advance(days=2)
    await flow.approve("ann")
    await quark_cluster.settle()
    await flow.approve("bob")
    await quark_cluster.advance(days=9)
    assert results == [(None, "ann", 5)]


async def test_waiting_jobs_hold_no_place_and_working_ones_do(quark_cluster):
    async def script(self):
        await quark.until("approved", lambda: self.state.approver)
        await quark.step("slow", work, "slow")

    kind: Any = type("Flow", (Flow,), {"max_jobs": 2})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        flows = [await start(silo, script, str(number), kind) for number in range(6)]
        await quark_cluster.settle()
        assert len(beginnings) == 6
        for flow in flows:
            await flow.approve("ann")
        await until("two steps run", lambda: len(runs) >= 2)
        await time_for_a_mistake()
        assert len(runs) == 2
        gate("slow").set()
        await quark_cluster.settle()
        assert len(results) == 6


async def test_a_suspended_run_can_do_nothing_more_and_its_actor_becomes_idle(quark_cluster):
    async def script(self):
        try:
            await quark.sleep("night", DAY)
        except asyncio.CancelledError:
            for attempt in (lambda: quark.step("late", work, "late"), lambda: self.silo.actor(Flow, "b").note("late"), self.turn().__aenter__):
                with pytest.raises((asyncio.CancelledError, quark.CallCancelledError)):
                    await attempt()
            runs.append("all were refused")
            raise ValueError("ignored") from None

    kind: Any = type("Flow", (Flow,), {"idle": 60, "on_deactivate": lambda self, reason: runs.append(reason)})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        await start(silo, script, kind=kind)
        await quark_cluster.advance(hours=1)
        # The clock waits for the suspension, but the thread that has reported it may tell the actor later.
        end = time.monotonic() + LIMIT
        while "idle" not in runs:
            keep_waiting(end, "the actor is idle")
            await asyncio.sleep(0.1)
            await quark_cluster.advance(minutes=1)
        assert (runs, len(beginnings)) == (["all were refused", "idle"], 1)
        await quark_cluster.advance(DAY)
    assert results == [None]


async def test_a_run_is_not_suspended_while_a_step_works_beside_its_wait(quark_cluster, silo):
    async def script(self):
        await asyncio.gather(quark.sleep("night", DAY), quark.step("slow", work, "slow"))

    await start(silo, script)
    await until("the step runs", lambda: runs == ["slow"])
    advance = asyncio.ensure_future(quark_cluster.advance(days=2))
    await time_for_a_mistake()
    assert not advance.done()
    gate("slow").set()
    await advance
    assert (runs, results) == (["slow"], [None])


async def test_kills_during_a_wait_are_no_crashes_of_its_job(quark_cluster):
    async def script(self):
        return await quark.until("approved", lambda: self.state.approver)

    for number in range(8):
        async with quark_cluster.silo(f"s{number}", actors=[Flow]) as silo:
            if number == 0:
                await start(silo, script)
            if number == 7:
                await silo.actor(Flow, "a").approve("ann")
            await quark_cluster.settle()
            quark_cluster.kill(silo)
    assert results == ["ann"]


async def test_the_next_job_of_an_actor_waits_for_one_that_sleeps(quark_cluster, silo):
    async def script(self):
        await quark.sleep("night", DAY)

    for _ in range(2):
        await start(silo, script)
    for ended in range(3):
        assert len(results) == ended
        await quark_cluster.advance(days=1, minutes=1)


async def test_a_wait_that_has_not_run_is_no_condition_in_the_job_of_an_actor(silo):
    def script(self):
        if quark.until("paid"):
            results.append("shipped")

    Flow.script = script
    with pytest.raises(quark.QuarkError, match=r"'paid' is used as a condition.*blocking"):
        await (await quark.start(silo.actor(Flow, "a").run_on_thread)).result(LIMIT)
    assert results == []


async def test_a_wait_after_a_turn_outside_of_steps_is_warned_of_once(quark_cluster, silo, caplog):
    async def script(self):
        await self.silo.actor(Flow, "b").note("recorded")
        await quark.sleep("quiet", DAY)
        async with self.turn():
            self.state.notes.append("outside")
        await quark.sleep("loud", DAY)

    await start(silo, script)
    await start(silo, script, "c")
    await quark_cluster.advance(days=3)
    await until("it is logged", lambda: "outside of steps" in caplog.text)
    [warning] = [record.getMessage() for record in caplog.records if "outside of steps" in record.getMessage()]
    assert "loud" in warning and f"test_waits.py:{script.__code__.co_firstlineno + 5}" in warning


async def test_only_keys_outside_of_steps_limit_the_age_of_a_job(quark_cluster, silo):
    async def script(self):
        other = self.silo.actor(Flow, "b", idempotency_key=quark.operation_id())
        await (other.note("outside") if self.id == "outside" else quark.step("inside", lambda: other.note("inside")))
        await quark.sleep("week", 7 * DAY)
        return self.id

    for name in ("inside", "outside"):
        await start(silo, script, name)
    await quark_cluster.advance(days=8)
    with pytest.raises(quark.HandlerFailedError, match="Flow:outside:.* has failed.*keep_keys"):
        await quark_cluster.settle()
    assert (results, sorted(runs)) == (["inside"], ["inside", "outside"])


@pytest.mark.parametrize(
    ("wait", "problem"),
    [
        (lambda self: quark.until("x", lambda: 1 / 0), "ZeroDivisionError"),
        (lambda self: quark.until("x", lambda: self.lines.end), "a condition may only read self.state"),
        (lambda self: quark.until("x", lambda: work("x")), "must be a plain function of self.state"),
        (lambda self: quark.until("x", True), "condition=True: must be a plain function"),
        (lambda self: quark.sleep(5), "name=5: must be str"),
        (lambda self: quark.sleep("x"), "needs either seconds or until="),
        (lambda self: quark.sleep("x", float("nan")), "seconds=NaN"),
        (lambda self: quark.sleep("x", until=datetime(2030, 1, 1)), "needs a time zone"),
    ],
)
async def test_a_wait_that_cannot_work_fails_its_job_with_the_reason(quark_cluster, silo, caplog, wait, problem):
    async def script(self):
        await wait(self)

    await start(silo, script)
    await quark_cluster.settle()
    assert problem in caplog.text and results == []


@pytest.mark.parametrize("hook", ["on_deactivate", "on_activate"])
async def test_a_condition_sees_the_state_that_a_hook_stores(quark_cluster, hook):
    async def approve(self, *_: Any) -> None:
        if beginnings:
            self.state.approver = "ann"
            await self.save()

    async def leave(self) -> None:
        self.deactivate()

    async def script(self):
        return await quark.until("approved", lambda: self.state.approver, timeout=5)

    kind: Any = type("Flow", (Flow,), {hook: approve, "leave": leave})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        flow = await start(silo, script, kind=kind)
        await quark_cluster.settle()
        await flow.leave()
        if hook == "on_activate":
            await flow.notes()
        await quark_cluster.advance(1)
        assert results == ["ann"]


async def test_a_timeout_does_not_bring_back_a_state_whose_change_is_yet_to_be_saved(quark_cluster):
    async def script(self):
        return await quark.until("approved", lambda: self.state.approver, timeout=2)

    kind: Any = type("Flow", (Flow,), {"save_every": 30})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        await silo.actor(kind, "a").approve("ann")
    async with quark_cluster.silo("b", actors=[kind]) as silo:
        await silo.actor(kind, "a").approve(None)
        await start(silo, script, kind=kind)
        await quark_cluster.advance(3)
        assert results == [None]


async def test_a_wait_times_out_although_its_actor_never_rests(quark_cluster):
    class Counter(quark.Actor[int]):
        save_every = 1

        async def add(self) -> None:
            self.state += 1

        @quark.job
        async def watch(self) -> None:
            results.append(await quark.until("never", lambda: self.state < 0, timeout=0.5))

    async def keep_adding(counter):
        while not is_over:
            await counter.add()

    async with quark_cluster.silo("a", actors=[Counter]) as silo:
        counter, is_over = silo.actor(Counter, "a"), False
        callers = asyncio.gather(*(keep_adding(counter) for _ in range(64)))
        try:
            await quark.enqueue(counter.watch)
            await until("the wait has timed out", lambda: results == [None])
        finally:
            is_over = True
            await callers
