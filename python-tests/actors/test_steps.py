"""Steps: what a job has done is stored by name, and does not run again."""

import asyncio
import functools
import gc
import sys
import threading
import time
import uuid
import weakref
from typing import Any, List

import pytest

import quark
from quark.admin import Admin
from boxes import Closed, gate, runs, time_for_a_mistake
from boxes import each_store, fresh  # noqa: F401
from command_for_tests import CLUSTER, printed, run
from flows import DAY, Flow, Receipt, beginnings, moving_to_b, stored_work, results, start, start_leniently, work
from flows import no_results, silo  # noqa: F401
from quark import blocking
from quark.testing import Cluster
from support import until


def charge(price: int) -> Receipt:
    runs.append((quark.current_step(), threading.current_thread() is threading.main_thread()))
    return Receipt(price)


async def test_each_kind_of_step_runs_once_however_often_its_job_begins(each_store):
    async def script(self):
        other = self.silo.actor(Flow, "other")
        return [
            await quark.step("function", work, "function", [1, 2]),
            await quark.step("thread", functools.partial(charge, price=3)),
            await quark.step("lambda", lambda: work("lambda", {"price": 4})).returns(Receipt),
            await quark.step("turn", self.note, "turn"),
            await quark.step("def turn", self.note_on_thread, "def turn"),
            await quark.step("call", other.note, "call"),
            await quark.step("untyped", self.silo.actor("Flow", "other").note_on_thread, "untyped").returns(Receipt),
        ]

    async with Cluster(restart_jobs=True) as cluster, cluster.silo("a", actors=[Flow], **each_store) as silo:
        flow = await start(silo, script)
        await cluster.settle()
        assert results == [[[1, 2], Receipt(3), Receipt(4), 1, Receipt(2), 1, Receipt(2)]]
        assert len(beginnings) == 8
        step, is_on_main_thread = runs.pop(1)
        assert (step.name, step.attempt, is_on_main_thread) == ("thread", 1, False)
        assert runs == ["function", "lambda", "turn", "call"]
        assert (await flow.notes(), await silo.actor(Flow, "other").notes()) == (["turn", "def turn"], ["call", "untyped"])
        await cluster.advance(hours=73)
        await cluster.settle()
        assert await asyncio.to_thread(stored_work, each_store) == []


async def test_steps_run_side_by_side_and_within_each_other():
    async def agent(name: str) -> List[int]:
        return list(await asyncio.gather(*(quark.step(f"ask {n}", work, f"{name} {n}", n) for n in range(3))))

    async def script(self):
        return await asyncio.gather(quark.step("one", agent, "one"), quark.step("two", agent, "two"))

    async with Cluster(restart_jobs=True) as cluster, cluster.silo("a", actors=[Flow]) as silo:
        await start(silo, script)
        await cluster.settle()
    assert results == [[[0, 1, 2], [0, 1, 2]]]
    assert sorted(runs) == [f"{name} {n}" for name in ("one", "two") for n in range(3)]


async def test_a_failure_is_repeated_within_its_step_with_one_id_until_the_policy_ends(quark_cluster, silo):
    async def flaky(failures: int) -> int:
        step = quark.current_step()
        runs.append((step.name, step.attempt, quark.operation_id()))
        if step.attempt == 1:
            raise quark.RetryLater(after=DAY / 2)
        if step.attempt <= failures:
            raise ValueError("busy: later")
        return step.attempt

    async def script(self):
        mended = await quark.step("mended", flaky, 3)
        try:
            await quark.step("broken", flaky, 99).retry(quark.Retry(attempts=2))
        except quark.StepFailed as failed:
            return mended, failed.step, failed.exception_type, failed.exception_text

    await start(silo, script)
    await quark_cluster.advance(hours=11)
    assert len(runs) == 1
    await quark_cluster.advance(hours=14)
    assert results == [(4, "broken", "ValueError", "busy: later")]
    assert [run[:2] for run in runs] == [("mended", n) for n in (1, 2, 3, 4)] + [("broken", n) for n in (1, 2, 3)]
    assert len({run[2] for run in runs}) == 2


async def test_refusals_and_failures_are_stored_and_end_their_outer_step():
    async def broken() -> None:
        runs.append("broken")
        raise KeyError("k")

    async def outer() -> None:
        await quark.step("inner", broken).retry(quark.Retry(never=KeyError))

    async def script(self):
        steps = [quark.step("turn", self.note, "refused"), quark.step("call", self.silo.actor(Flow, "b").note, "refused")]
        return await asyncio.gather(*steps, quark.step("outer", outer), return_exceptions=True)

    async with Cluster(restart_jobs=True) as cluster, cluster.silo("a", actors=[Flow]) as silo:
        flow = await start(silo, script)
        await cluster.settle()
        assert await flow.notes() == []
    [[turn, call, failed]] = results
    assert [(isinstance(error, Closed), error.since) for error in (turn, call)] == [(True, 7)] * 2
    assert (type(failed), failed.step, failed.exception_type) == (quark.StepFailed, "outer/inner", "KeyError")
    assert sorted(runs) == ["broken", "refused", "refused"]


async def test_a_job_that_a_failed_step_has_ended_goes_on_at_that_step_when_it_is_retried(quark_cluster, tmp_path):
    async def pay() -> None:
        runs.append(quark.operation_id())
        assert gate("mended").is_set(), "no money"

    async def script(self):
        await quark.step("first", work, "first")
        await quark.step("pay", pay).retry(quark.Retry(attempts=1))

    storage = f"sqlite:{tmp_path}/quark.db"
    async with quark_cluster.silo("a", actors=[Flow], storage=storage, cluster=CLUSTER) as silo:
        await start(silo, script)
        with pytest.raises(quark.HandlerFailedError, match='Flow:a:.* has failed: the step "pay" has failed: AssertionError: no money'):
            await quark_cluster.settle()
        gate("mended").set()
        job = await quark.last_job(silo.actor(Flow, "a").run)
        await asyncio.to_thread(printed, "jobs", "retry", job.id, "--storage", storage)
        await quark_cluster.advance(20)
        await quark_cluster.settle()
    assert (results, runs[0], runs[1], len(runs)) == ([None], "first", runs[2], 3)


@pytest.mark.parametrize("is_on_thread", [False, True])
async def test_a_timeout_ends_an_attempt_and_the_next_does_not_overlap_it(quark_cluster, silo, is_on_thread):
    async def hangs() -> None:
        runs.append("begun")
        try:
            await asyncio.Event().wait()
        finally:
            runs.append("ended")

    def blocks() -> None:
        runs.append("begun")
        time.sleep(0.3)
        runs.append("ended")

    async def script(self):
        with pytest.raises(quark.StepFailed) as failed:
            await quark.step("slow", blocks if is_on_thread else hangs).timeout(0.1).retry(quark.Retry(attempts=2, pauses=(0.01, 0.01)))
        return failed.value.exception_type

    await start(silo, script)
    await quark_cluster.advance(5)
    assert (results, runs) == (["TimeoutError"], ["begun", "ended"] * 2)


@pytest.mark.skipif(sys.version_info < (3, 11), reason="TaskGroup is new in 3.11")
async def test_a_group_of_refusals_counts_as_its_first_member(quark_cluster, silo):
    async def refuse() -> None:
        raise Closed(since=1)

    async def script(self):
        async with asyncio.TaskGroup() as group:
            for name in "ab":
                group.create_task(quark.step(name, refuse))

    await start(silo, script)
    await quark_cluster.settle()
    info = await (await quark.last_job(silo.actor(Flow, "a").run)).info()
    assert (info.status, info.error) == ("refused", "Closed: since=1")


# ---- Deploys -------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("event", ["move", "stop"])
async def test_a_running_step_ends_and_is_stored_before_the_new_owner_goes_on(quark_cluster, event):
    async def script(self):
        async def slow() -> None:
            await work("slow")
            async with self.turn():
                self.state.notes.append("from the old silo")

        await quark.step("slow", slow)
        await quark.step("next", lambda: work(f"next on {self.silo.silo_id}"))

    async with quark_cluster.silo("a", actors=[Flow]) as a:
        await start(a, script, moving_to_b())
        await until("the step runs", lambda: runs == ["slow"])
        async with quark_cluster.silo("b", actors=[Flow]) as b:
            stop = asyncio.ensure_future(a.stop() if event == "stop" else asyncio.sleep(0))
            flow = b.actor(Flow, moving_to_b())
            assert await flow.note("calls do not wait") == 1
            await time_for_a_mistake()
            gate("slow").set()
            await stop
            await until("the job ends", lambda: results == [None])
            assert (runs, beginnings) == (["slow", "calls do not wait", "next on b"], ["a", "b"])
            assert await flow.notes() == ["calls do not wait", "from the old silo"]


async def test_a_kill_repeats_only_the_step_that_was_running(quark_cluster, each_store):
    async def script(self):
        await quark.step("first", work, "first")
        await quark.step("slow", work, "slow")

    async with quark_cluster.silo("a", actors=[Flow], **each_store) as a:
        await start(a, script)
        await until("the step runs", lambda: "slow" in runs)
        quark_cluster.kill(a)
    gate("slow").set()
    async with quark_cluster.silo("b", actors=[Flow], **each_store):
        await quark_cluster.settle()
    assert (runs, results) == (["first", "slow", "slow"], [None])


async def test_a_result_that_no_longer_fits_is_named_and_not_paid_for_again(quark_cluster, silo, caplog):
    async def script(self):
        first = await quark.step("ask", work, "ask", "text").returns(int if gate("deployed").is_set() else str)
        await quark.sleep("night", DAY)
        return first

    await start(silo, script)
    await quark_cluster.settle()
    gate("deployed").set()
    await quark_cluster.advance(days=1, minutes=5)
    await until("it is logged", lambda: "the stored result of the step 'ask' is no int" in caplog.text)
    assert results == []
    gate("deployed").clear()
    await asyncio.to_thread(Admin(quark_cluster.url).jobs(status="problem").retry)
    await quark_cluster.advance(minutes=5)
    assert (runs, results) == (["ask"], ["text"])


@pytest.mark.parametrize("method", ["cancel", "remove"])
async def test_a_journal_ends_with_the_job_that_its_actor_drops(quark_cluster, each_store, method):
    async def script(self):
        await quark.step("first", work, "first")
        await quark.until("never", lambda: False)

    async with quark_cluster.silo("a", actors=[Flow], **each_store) as silo:
        Flow.script, flow = script, silo.actor(Flow, "a")
        await flow.begin()
        await quark_cluster.advance(60)
        assert await asyncio.to_thread(stored_work, each_store) == ["a: waiting"]
        await getattr(flow, method)()
        await quark_cluster.settle()
        assert await (await quark.last_job(flow.run)).status() == "cancelled"
        await quark_cluster.advance(hours=73)
        await quark_cluster.settle()
        assert await asyncio.to_thread(stored_work, each_store) == []


async def test_a_journal_is_exported_and_imported(quark_cluster, tmp_path):
    async def script(self):
        first = await quark.step("first", work, "first", 1)
        return first, await quark.until("approved", lambda: self.state.approver)

    old, new = f"sqlite:{tmp_path}/old.db", f"sqlite:{tmp_path}/new.db"
    async with quark_cluster.silo("a", actors=[Flow], storage=old, cluster=CLUSTER) as silo:
        await start(silo, script)
        await quark_cluster.advance(60)
    exported = await asyncio.to_thread(run, "state", "export", "--storage", old)
    assert (await asyncio.to_thread(run, "state", "import", "--storage", new, input=exported.stdout)).returncode == 0
    async with quark_cluster.silo("b", actors=[Flow], storage=new, cluster=CLUSTER) as silo:
        await silo.actor(Flow, "a").approve("ann")
        await quark_cluster.settle()
    assert (runs, results) == (["first"], [(1, "ann")])


# ---- Threads -------------------------------------------------------------------------------------------------------


async def test_a_def_job_runs_every_kind_of_step(quark_cluster, silo):
    def script(self):
        return [
            quark.step("function", charge, 1).blocking(),
            quark.step("async", work, "async", 2).blocking(),
            quark.step("turn", self.note, "turn").blocking(),
            quark.step("call", self.silo.actor(Flow, "b").note_on_thread, "call").blocking(),
            quark.sleep("night", DAY).blocking(),
            quark.until("approved", lambda: self.state.approver).blocking(),
        ]

    flow = await start(silo, script)
    await quark_cluster.advance(days=2)
    await flow.approve("ann")
    await quark_cluster.settle()
    assert (results, runs[1:]) == ([[Receipt(1), 2, 1, Receipt(1), None, "ann"]], ["async", "turn"])


def test_a_blocking_silo_has_steps_too():
    class Till(quark.Actor[int]):
        def add(self, amount: int) -> int:
            self.state += amount
            return self.state

        @quark.job
        def close(self) -> None:
            total = quark.step("own", self.add, 2).blocking() + quark.step("other", self.silo.actor(Till, "b").add, 3).blocking()
            quark.sleep("night", DAY).blocking()
            results.append(total)

    with Cluster(restart_jobs=True) as cluster, blocking.Silo("a", membership=cluster.url, storage=cluster.url, actors=[Till]) as silo:
        quark.enqueue(silo.actor(Till, "a").close)
        cluster.advance(days=1)
        cluster.settle()
        assert (results, silo.actor(Till, "a").add(0), silo.actor(Till, "b").add(0)) == ([5], 2, 3)


# ---- Bad input -----------------------------------------------------------------------------------------------------


async def within_a_turn(self):
    async with self.turn():
        await quark.step("ask", work, "ask")


async def forgotten(self):
    quark.sleep("cooling off", DAY)
    await quark.step("charge", work, "charge")


async def forgotten_at_the_end(self):
    self.kept = quark.step("mail", work, "mail")


async def within_a_timeout(self):
    await quark.step("outer", lambda: quark.sleep("inner", 1)).timeout(5)


async def called(self):
    await quark.step("ask", work("ask"))


async def with_a_key(self):
    await quark.step("ask", self.silo.actor(Flow, "b", idempotency_key="k").note, "ask")


async def own_job(self):
    await quark.step("again", self.run)


async def saves(self):
    await quark.step("saves", self.note, "saves")


async def without_a_name(self):
    await quark.step("", work, "ask")


@pytest.mark.parametrize(
    ("script", "problem", "ran"),
    [
        (within_a_turn, "quark.step works only in a job, not within a turn", []),
        (forgotten, "the step 'cooling off' was never awaited", []),
        (forgotten_at_the_end, "the step 'mail' was never awaited", []),
        (within_a_timeout, "a step with a timeout contains none", []),
        (called, "must be a function or a method; do not call it", []),
        (with_a_key, "idempotency_key='k': the call of a step has the step's id as its key", []),
        (own_job, "is a job of this actor", []),
        (saves, "save() is not possible in a step", ["saves"]),
        (without_a_name, 'name="": must have 1 to 1024 bytes', []),
    ],
)
async def test_a_mistake_is_named(quark_cluster, silo, caplog, script, problem, ran):
    await start(silo, script)
    await quark_cluster.settle()
    assert problem in caplog.text
    assert sorted(set(runs)) == ran


async def test_outside_of_a_job_a_step_is_an_error():
    assert not quark.in_job() and quark.current_step() is None
    with pytest.raises(RuntimeError, match="quark.step works only in a job"):
        quark.step("ask", work, "ask")


def test_a_workflow_that_is_called_directly_says_to_start_it():
    @quark.task
    def direct() -> None:
        quark.step("ask", work, "ask").blocking()

    with pytest.raises(RuntimeError, match="this task was called directly; start it instead"):
        direct()


@pytest.mark.parametrize(("result", "problem"), [(threading.Lock(), "has run, but.*cannot be stored"), ("x" * (2 << 20), "has failed.*max_state")], ids=["lock", "large"])
async def test_a_result_that_can_never_be_stored_is_not_made_again(quark_cluster, result, problem):
    async def script(self):
        await quark.step("ask", work, "ask", result)

    async with quark_cluster.silo("a", actors=[Flow], max_state=1 << 20) as silo:
        await start(silo, script)
        with pytest.raises(quark.HandlerFailedError, match=f"the step .ask. {problem}"):
            await quark_cluster.settle()
    assert runs == ["ask"]


async def test_a_job_that_returns_waits_for_the_steps_of_its_other_tasks_but_not_for_their_waits(quark_cluster, silo):
    async def script(self):
        self.tasks = [asyncio.ensure_future(one) for one in (quark.step("mail", self.note, "mail"), quark.sleep("loser", DAY))]

    flow = await start(silo, script)
    await quark_cluster.settle()
    assert (await flow.notes(), len(beginnings)) == (["mail"], 1)
    assert await (await quark.last_job(flow.run)).status() == "done"


async def test_a_job_that_returns_beside_a_waiting_step_is_warned_of_its_replay(quark_cluster, silo, caplog):
    async def later():
        if quark.current_step().attempt == 1:
            raise quark.RetryLater(DAY)

    async def script(self):
        self.tasks = [asyncio.ensure_future(quark.step("forgotten", later))]

    flow = await start(silo, script)
    await quark_cluster.advance(2 * DAY)
    assert (await (await quark.last_job(flow.run)).status(), len(beginnings)) == ("done", 2)
    await until("it is logged", lambda: any("await or cancel" in line and "forgotten" in line for line in caplog.messages))


async def test_a_call_that_is_open_for_longer_than_its_key_is_kept_fails(quark_cluster):
    kind: Any = type("Flow", (Flow,), {"keep_keys": 100})

    async def script(self):
        await quark.sleep("keys do not limit a job with steps", 1000)
        await quark.step("call", self.silo.actor(kind, "b").note, 5)

    async with quark_cluster.silo("a", actors=[kind]) as silo:
        await start(silo, script, kind=kind)
        await quark_cluster.advance(2000)
        with pytest.raises(quark.HandlerFailedError, match='the step "call" has failed: the step would run more than keep_keys'):
            await quark_cluster.settle()


async def random_name(self):
    await quark.step(f"ask {uuid.uuid4()}", work, "ask")


async def random_argument(self):
    await quark.step("ask", work, str(uuid.uuid4()))


async def guarded_by_the_state(self):
    if not self.state.notes:
        await quark.step("note", self.note, "note")


@pytest.mark.parametrize(
    ("script", "problem"),
    [(random_name, 'left out its stored step "ask '), (random_argument, 'given its step "ask" other arguments'), (guarded_by_the_state, '"note"')],
)
async def test_a_cluster_that_restarts_jobs_notices_when_a_run_takes_another_way(script, problem):
    async with Cluster(restart_jobs=True) as cluster, cluster.silo("a", actors=[Flow]) as silo:
        await start_leniently(silo, script)
        with pytest.raises(quark.HandlerFailedError, match=f"the job run_leniently of Flow/a has .*{problem}"):
            await cluster.settle()


# ---- Tasks and cancellations -----------------------------------------------------------------------------------------


async def test_a_job_that_returns_ends_the_loops_and_inner_waits_of_its_other_tasks(quark_cluster, silo):
    async def heartbeat():
        for number in range(1000):
            await quark.step(f"ping {number}", work, "slow ping")
            await quark.sleep(f"pause {number}", 3600)

    async def script(self):
        tasks.extend([asyncio.create_task(heartbeat()), asyncio.create_task(quark.step("outer", lambda: quark.sleep("night", DAY)))])
        await quark.step("work", work, "work")
        await until("the ping runs", lambda: "slow ping" in runs)
        asyncio.get_running_loop().call_later(0.05, gate("slow ping").set)

    tasks = []
    await start(silo, script)
    await quark_cluster.advance(days=2)
    assert (sorted(runs), beginnings, results) == (["slow ping", "work"], ["a"], [None])


@pytest.mark.parametrize("cancellations", [1, 3])
async def test_a_thread_whose_step_is_cancelled_keeps_its_result(quark_cluster, silo, cancellations):
    def pay() -> int:
        runs.append("pay")
        gate("cancelled").wait(30)
        return 7

    async def script(self):
        payment = asyncio.ensure_future(quark.step("pay", pay))
        if len(beginnings) > 1:
            return await payment
        await until("it runs", lambda: "pay" in runs)
        for _ in range(cancellations):
            payment.cancel()
            await asyncio.sleep(0)
        asyncio.get_running_loop().call_later(0.05, gate("cancelled").set)
        await asyncio.wait([payment])
        raise ValueError("once more")

    flow = await start(silo, script)
    await quark_cluster.advance(60)
    assert (runs, results, await flow.notes()) == (["pay"], [7], [])


@pytest.mark.parametrize("cancellations", [1, 3])
@pytest.mark.parametrize("iterations", range(5))
async def test_a_step_that_is_cancelled_just_after_its_function_has_returned_keeps_its_result(quark_cluster, silo, iterations, cancellations):
    async def script(self):
        returned = asyncio.Event()

        async def pay() -> int:
            runs.append("pay")
            returned.set()
            return 7

        payment = asyncio.ensure_future(quark.step("pay", pay))
        if len(beginnings) > 1:
            return await payment
        await returned.wait()
        for _ in range(iterations):
            await asyncio.sleep(0)
        for _ in range(cancellations):
            payment.cancel()
            await asyncio.sleep(0)
        await asyncio.wait([payment])
        raise ValueError("once more")

    await start(silo, script)
    await quark_cluster.advance(60)
    assert (runs, results) == (["pay"], [7])


async def test_a_cancelled_error_of_the_function_itself_is_a_failure_of_its_step(quark_cluster, silo):
    async def cancelled() -> None:
        raise asyncio.CancelledError

    async def script(self):
        with pytest.raises(quark.StepFailed, match="has raised CancelledError"):
            await quark.step("x", cancelled).retry(quark.Retry(attempts=1))
        return await quark.step("library", quark.in_job).timeout(30)

    await start(silo, script)
    await quark_cluster.settle()
    assert results == [False]


async def test_an_exit_on_the_thread_of_a_step_fails_only_that_step(quark_cluster, silo):
    async def script(self):
        with pytest.raises(quark.StepFailed, match=r"has raised SystemExit\(2\)"):
            await quark.step("tool", sys.exit, 2).retry(quark.Retry(attempts=1))

    await start(silo, script)
    await quark_cluster.settle()
    assert results == [None]


async def test_the_running_steps_of_the_last_silo_can_still_call_it(quark_cluster):
    async def pay_and_note(self):
        await work("slow")
        await self.silo.actor(Flow, "b").note("paid")

    async def script(self):
        await quark.step("pay", pay_and_note, self)

    async with quark_cluster.silo("a", actors=[Flow]) as silo:
        await start(silo, script)
        await until("the step runs", lambda: runs == ["slow"])
        asyncio.get_running_loop().call_later(0.2, gate("slow").set)
    async with quark_cluster.silo("b", actors=[Flow]):
        await quark_cluster.settle()
    assert (runs, results) == (["slow", "paid"], [None])


async def test_the_last_silo_hands_over_to_one_that_joins_while_its_stop_waits_for_a_step(quark_cluster):
    async def script(self):
        await quark.step("pay", work, "slow")

    last = quark_cluster.silo("a", actors=[Flow], drain=3600)
    await last.start()
    await start(last, script)
    await until("the step runs", lambda: runs == ["slow"])
    stopping = asyncio.ensure_future(last.stop())
    await time_for_a_mistake()
    async with quark_cluster.silo("b", actors=[Flow]) as successor:
        try:
            await until("it owns all", lambda: all(successor.owns("Flow", str(id)) for id in range(50)))
        finally:
            gate("slow").set()
        await stopping
        await quark_cluster.settle()
    assert (runs, results) == (["slow"], [None])


async def test_a_condition_on_a_copy_is_warned_of(quark_cluster, silo, caplog):
    async def script(self):
        state = self.state
        await quark.until("copy", lambda: state.approver)

    await start(silo, script)
    await quark_cluster.settle()
    assert "the condition of 'copy'" in caplog.text


async def test_a_job_with_steps_lets_go_of_what_it_has_read_without_a_garbage_collection(quark_cluster, silo):
    async def script(self):
        runs.append(weakref.ref(self.state))
        await quark.step("function", work, "function")

    gc.disable()
    try:
        await start(silo, script)
        await quark_cluster.settle()
        await until("its copy of the state is freed", lambda: runs[0]() is None)
    finally:
        gc.enable()


async def test_a_step_that_fails_on_a_thread_lets_go_of_its_variables_without_a_garbage_collection(quark_cluster, silo):
    def fail():
        runs.append(weakref.ref(variable := {"large"}))
        raise quark.ActorError(len(variable))

    async def script(self):
        with pytest.raises(quark.ActorError):
            await quark.step("fail", fail)

    gc.disable()
    try:
        await start(silo, script)
        await quark_cluster.settle()
        await until("the variable is freed", lambda: runs[0]() is None)
    finally:
        gc.enable()
