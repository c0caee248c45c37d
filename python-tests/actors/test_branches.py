"""The branches of a job: races, cancellations and errors beside other steps, and runs that take another way."""

import asyncio
import time

import pytest

import quark
from boxes import Closed, fresh, gate, runs, time_for_a_mistake  # noqa: F401
from flows import DAY, Flow, beginnings, moving_to_b, no_results, results, silo, start, start_leniently, work  # noqa: F401
from quark.testing import Cluster
from support import LIMIT, until
from time_limits import keep_waiting

ONE = quark.Limit("one a day", rate=1, per=DAY)


class Supplier(quark.Actor):
    @quark.job
    async def quote(self, seconds: int) -> int:
        await quark.sleep("thinking", seconds)
        return seconds


async def statuses(silo, method="run"):
    job = await quark.last_job(getattr(silo.actor(Flow, "a"), method))
    return {step.name: step.status for step in await job.steps()}


def skip_warnings(caplog):
    return [record.getMessage() for record in caplog.records if "has skipped" in record.getMessage()]


async def first_of(*branches):
    tasks = [asyncio.ensure_future(branch) for branch in branches]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    return next(task for task in tasks if task.done()).result()


async def unavailable() -> int:
    raise ConnectionError("try later")


async def test_a_race_within_a_step_ends_with_its_first_result_whatever_the_others_wait_for(quark_cluster):
    async def script(self):
        async def race() -> int:
            await quark.step("uses the slot", work, "slot").limit(ONE)
            return await first_of(
                quark.step("slow child", self.silo.actor(Supplier, "slow").quote, DAY),
                quark.step("retry", unavailable).retry(quark.Retry(pauses=(3600, 3600))),
                quark.step("slot", work, "never").limit(ONE),
                quark.step("fast child", self.silo.actor(Supplier, "fast").quote, 60),
            )

        return await quark.step("race", race)

    async with quark_cluster.silo("a", actors=[Flow, Supplier]) as silo:
        await start(silo, script)
        await quark_cluster.advance(minutes=10)
        assert (results, runs) == ([60], ["slot"])
        assert (await statuses(silo))["race/slow child"] == "cancelled"


async def test_a_race_within_a_step_waits_for_a_loser_that_has_an_undo_and_keeps_its_winner(quark_cluster):
    async def script(self):
        async def race() -> int:
            return await first_of(
                quark.step("slow", self.silo.actor(Supplier, "slow").quote, DAY).undo(self.note, "undone"),
                quark.step("medium", self.silo.actor(Supplier, "medium").quote, 3600),
                quark.step("fast", self.silo.actor(Supplier, "fast").quote, 60),
            )

        runs.append(await quark.step("race", race))
        raise Closed(since=1)

    async with quark_cluster.silo("a", actors=[Flow, Supplier]) as silo:
        await start(silo, script)
        await quark_cluster.advance(days=2)
        assert runs == [60, "undone"]


@pytest.mark.parametrize("level", ["job", "step", "operator"])
async def test_a_step_that_was_cancelled_before_a_failure_begins_again_at_once(quark_cluster, silo, level, caplog):
    async def fetch(self) -> str:
        first = not gate("has failed").is_set()
        fetching = asyncio.ensure_future(quark.step("fetch", work, "slow fetch" if first else "fetch", "page"))
        # Shorter than the time for which a cancelled step is held.
        await (until("it runs", lambda: runs) if first else asyncio.wait([fetching], timeout=1.5))
        if not fetching.cancel():
            return fetching.result()
        await quark.step("alert", asyncio.sleep, 0.2)
        gate("has failed").set()
        await unavailable()

    async def script(self):
        if level == "job":
            return await fetch(self)
        outer = quark.step("outer", lambda: fetch(self))
        return await (outer.retry(quark.Retry(attempts=1)) if level == "operator" else outer)

    Flow.script = script
    job = await quark.start(silo.actor(Flow, "a").run)
    await quark_cluster.advance(minutes=1)
    if level == "operator":
        await asyncio.to_thread(job._find().retry, None, False)
        await quark_cluster.advance(minutes=1)
    assert (results, runs, skip_warnings(caplog)) == (["page"], ["slow fetch", "fetch"], [])


async def test_a_timeout_of_the_code_does_not_count_while_a_move_holds_the_outcome_back(quark_cluster, silo):
    async def pay():
        paying = asyncio.ensure_future(quark.step("pay", work, "slow pay", "paid"))
        if self_is_old := len(beginnings) == 1:
            await until("the outcome is held back", gate("times out").is_set)
        else:
            await asyncio.wait([paying], timeout=1.5)
        if paying.cancel():
            gate("has timed out" if self_is_old else "again").set()
            return await quark.step("pay otherwise", work, "pay otherwise")
        return paying.result()

    async def script(self):
        return (await asyncio.gather(pay(), quark.step("pack", work, "slow pack")))[0]

    await start(silo, script, moving_to_b())
    await until("both run", lambda: len(runs) == 2)
    async with quark_cluster.silo("b", actors=[Flow]):
        await until("the actor has moved", lambda: silo.owner("Flow", moving_to_b()) == "b")
        await silo.actor(Flow, moving_to_b()).notes()
        for name in ("slow pay", "times out"):
            gate(name).set()
            await time_for_a_mistake()
        await until("it has timed out", gate("has timed out").is_set)
        gate("slow pack").set()
        await quark_cluster.advance(minutes=1)
        assert results == ["paid"]


@pytest.mark.parametrize("end", ["cancelled", "left behind"])
async def test_a_branch_that_ends_between_two_steps_has_skipped_none(quark_cluster, silo, caplog, end):
    async def beside():
        await quark.step("one", int)
        gate("one").set()
        if len(beginnings) > 1:
            await asyncio.Event().wait()
        await quark.step("two", int)

    async def script(self):
        gate("one").clear()
        task = asyncio.create_task(beside())
        await until("it has taken a step", gate("one").is_set)
        await quark.sleep("night", DAY)
        if end == "cancelled":
            task.cancel()
            await quark.sleep("another", DAY)

    await start(silo, script)
    await quark_cluster.advance(days=3)
    assert (results, skip_warnings(caplog), (await statuses(silo))["two"]) == ([None], [], "done")


@pytest.mark.parametrize("restart_jobs", [False, True])
async def test_a_task_that_the_job_has_cancelled_does_not_come_back(restart_jobs, caplog):
    async def remind():
        for day in range(30):
            await quark.sleep(f"day {day}", DAY)
            await quark.step(f"reminder {day}", work, f"reminder {day}")

    async def script(self):
        reminding = asyncio.create_task(remind())
        for number in range(10):
            await quark.step(f"inform {number}", int)
        await quark.until("approved", lambda: self.state.approver)
        reminding.cancel()
        await quark.sleep("cooling off", 14 * DAY)

    async with Cluster(restart_jobs=restart_jobs) as cluster, cluster.silo("a", actors=[Flow]) as silo:
        flow = await start(silo, script)
        await cluster.advance(hours=30)
        await flow.approve("ann")
        await cluster.advance(days=15)
        await cluster.settle()
        assert (results, runs, skip_warnings(caplog)) == ([None], ["reminder 0"], [])
        assert (await statuses(silo))["day 1"] == "cancelled"


async def test_a_race_outside_of_steps_keeps_its_winner_if_the_loser_is_cancelled(quark_cluster, silo):
    async def script(self):
        expired = asyncio.create_task(quark.sleep("expired", DAY))
        approved = asyncio.create_task(quark.until("approved", lambda: self.state.approver))
        await asyncio.wait([expired, approved], return_when=asyncio.FIRST_COMPLETED)
        way = "expire" if expired.done() else "ship"
        expired.cancel()
        await quark.step(way, work, way)
        await quark.sleep("returns", 14 * DAY)

    flow = await start(silo, script)
    await quark_cluster.advance(hours=1)
    await flow.approve("ann")
    await quark_cluster.advance(days=15)
    assert (results, runs) == ([None], ["ship"])


async def test_a_step_that_a_long_timeout_of_the_code_has_cancelled_does_not_run_in_a_replay(quark_cluster, silo):
    async def script(self):
        try:
            # Longer than the 2 s for which any cancelled step is held back.
            await asyncio.wait_for(quark.step("one", work, "slow provider"), 2.5)
        except asyncio.TimeoutError:
            await quark.step("other", work, "other provider")
        await quark.sleep("night", DAY)

    await start(silo, script)
    await until("the other provider is asked", lambda: len(runs) == 2)
    gate("slow provider").set()
    await quark_cluster.advance(days=2)
    assert (results, runs) == ([None], ["slow provider", "other provider"]) and len(beginnings) > 1


async def test_a_cancelled_wait_goes_on_if_new_code_no_longer_cancels_it(quark_cluster, silo):
    async def script(self):
        pause = asyncio.create_task(quark.sleep("pause", 3 * DAY))
        await quark.step("first", work, "first")
        if not gate("deployed").is_set():
            pause.cancel()
        await quark.sleep("night", DAY)
        await pause
        await quark.step("after", work, "after")

    await start(silo, script)
    await quark_cluster.advance(hours=1)
    assert (await statuses(silo))["pause"] == "cancelled"
    gate("deployed").set()
    await quark_cluster.advance(days=1)
    assert ((await statuses(silo))["pause"], runs) == ("waiting", ["first"])
    await quark_cluster.advance(days=3)
    assert runs == ["first", "after"]


@pytest.mark.parametrize("payment", ["succeeds", "fails once"])
async def test_a_refusal_ends_the_other_branches_at_once_and_running_payments_are_undone(quark_cluster, silo, payment):
    async def refuse() -> None:
        await until("the payment runs", lambda: runs)
        raise Closed(since=1)

    async def pay() -> None:
        await work(f"slow payment {quark.current_step().attempt}")
        if payment == "fails once" and quark.current_step().attempt == 1:
            raise ConnectionError("try later")

    async def pays(self):
        await quark.step("first", pay).undo(self.note, "undone")
        await quark.step("second", work, "second payment").undo(self.note, "second undone")

    async def script(self):
        try:
            await asyncio.gather(pays(self), quark.step("refused", refuse))
        finally:
            gate("slow payment 1").set()

    gate("slow payment 2").set()
    flow = await start(silo, script)
    await quark_cluster.advance(minutes=1)
    attempts = ["slow payment 1", "slow payment 2"][: 1 if payment == "succeeds" else 2]
    assert (runs, await flow.notes()) == ([*attempts, "undone"], ["undone"])


async def test_the_other_steps_go_on_if_the_refusal_is_caught(quark_cluster, silo):
    slots = quark.Limit("bank", at_once=2)

    async def pay(person: int) -> int:
        await asyncio.sleep(0.01 * (person % 3))
        if person % 4 == 0:
            raise Closed(since=person)
        return person

    async def script(self):
        steps = [quark.step(f"pay {n}", pay, n).limit(slots).undo(self.note, "undone") for n in range(12)]
        return [it for it in await asyncio.gather(*steps, return_exceptions=True) if isinstance(it, int)]

    await start(silo, script)
    await quark_cluster.advance(minutes=1)
    assert results == [[1, 2, 3, 5, 6, 7, 9, 10, 11]]


async def test_a_run_that_leaves_out_stored_steps_says_so_once_and_goes_on(quark_cluster, silo, caplog):
    async def script(self):
        if not self.state.approver:
            await quark.step("check", work, "check")
            await quark.until("approved", lambda: self.state.approver)
        await quark.sleep("first night", DAY)
        await quark.sleep("second night", DAY)
        await quark.step("ship", work, "ship")

    flows = [await start_leniently(silo, script, name) for name in "ab"]
    await quark_cluster.advance(hours=1)
    for flow in flows:
        await flow.approve("ann")
    await quark_cluster.advance(hours=1)
    assert await statuses(silo, "run_leniently") == {
        "check": "skipped",
        "approved": "skipped",
        "first night": "waiting",
    }
    await quark_cluster.advance(days=3)
    await until("it is logged", lambda: skip_warnings(caplog))
    [warning] = skip_warnings(caplog)
    assert '["approved", "check"]' in warning
    assert runs == ["check", "check", "ship", "ship"]


async def test_a_job_that_finds_in_the_state_that_it_need_not_wait_is_not_held(quark_cluster, silo):
    async def script(self):
        await quark.step("check", work, "check")
        if not self.state.approver:
            await quark.until("approved", lambda: self.state.approver)
        await quark.step("ship", work, "ship")
        await quark.sleep("night", DAY)
        return "done"

    flow = await start(silo, script)
    await quark_cluster.advance(hours=1)
    await flow.approve("ann")
    await quark_cluster.advance(days=2)
    assert (results, runs) == (["done"], ["check", "ship"])


async def test_a_skipped_step_that_a_later_run_comes_to_is_not_run_again(quark_cluster, silo):
    async def script(self):
        if gate("deployed").is_set():
            await quark.sleep("new", DAY)
        await quark.step("old", work, "old")
        await quark.sleep("night", DAY)

    await start_leniently(silo, script)
    await quark_cluster.advance(hours=1)
    gate("deployed").set()
    await quark_cluster.advance(days=1)
    assert await statuses(silo, "run_leniently") == {"old": "skipped", "night": "skipped", "new": "waiting"}
    await quark_cluster.advance(days=1)
    assert (await statuses(silo, "run_leniently"), runs) == ({"old": "done", "night": "done", "new": "done"}, ["old"])


async def test_the_next_attempt_of_a_step_waits_again_where_the_last_has_timed_out(quark_cluster, silo):
    async def script(self):
        async def ask() -> str:
            if not await quark.until("at once", lambda: self.state.approver, timeout=60):
                await quark.step("escalate", work, "escalate")
            if approver := await quark.until("approved", lambda: self.state.approver, timeout=3600):
                return approver
            raise TimeoutError("nobody has answered")

        return await quark.step("ask", ask).retry(quark.Retry(attempts=3, pauses=(1, 1)))

    flow = await start(silo, script)
    await quark_cluster.advance(minutes=150)
    await flow.approve("ann")
    await quark_cluster.settle()
    assert (results, runs) == (["ann"], ["escalate"])


async def test_a_lambda_may_return_a_gathering_of_steps(quark_cluster, silo):
    def both():
        return quark.step("both", lambda: asyncio.gather(quark.step("a", work, "a", 1), work("b", 2)))

    async def script(self):
        return await both()

    await start(silo, script)
    await quark_cluster.settle()
    await start(silo, lambda self: both().blocking())
    await quark_cluster.settle()
    assert results == [[1, 2], [1, 2]]


async def test_a_def_function_that_needs_the_event_loop_is_told_so(quark_cluster, silo):
    def begin() -> None:
        asyncio.get_running_loop()

    async def script(self):
        with pytest.raises(quark.StepFailed, match="begin.* runs on a thread.*make it `async def`"):
            await quark.step("begin", begin).retry(quark.Retry(attempts=1))

    await start(silo, script)
    await quark_cluster.settle()
    assert results == [None]


@pytest.mark.parametrize("is_async", [False, True])
async def test_a_thread_is_told_that_the_timeout_of_its_step_has_passed(quark_cluster, silo, is_async):
    def grind() -> None:
        end = time.monotonic() + LIMIT
        while quark.current_step().attempt == 1 and not quark.current_request().is_abandoned:
            keep_waiting(end, "it is told")
            time.sleep(0.001)
        runs.append(quark.current_step().attempt)

    async def script(self):
        await quark.step("grind", grind).timeout(0.5)
        return quark.current_request().is_abandoned

    def on_thread(self):
        quark.step("grind", grind).timeout(0.5).blocking()
        return quark.current_request().is_abandoned

    await start(silo, script if is_async else on_thread)
    await quark_cluster.advance(minutes=1)
    assert (runs[:2], results) == ([1, 2], [False])
