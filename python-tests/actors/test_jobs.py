"""Jobs: long work that runs beside the turns of its actor, and begins again after a crash."""

import asyncio
import functools
import time
from pathlib import Path
from typing import Any, Callable, List

import pytest

import quark
from boxes import Box, Closed, Stubborn, act, advance_until, gate, moving_to_b, on_both_stores, owned_by, request, runs, time_for_a_mistake
from boxes import fresh, silo  # noqa: F401
from command_for_tests import printed
from quark import blocking
from quark.testing import Cluster
from support import LIMIT, run_child, until


@on_both_stores
async def test_the_jobs_of_an_actor_run_in_order_beside_its_turns_and_messages(quark_cluster: Cluster, silo: quark.Silo) -> None:
    a = silo.actor(Box, "a")
    await act(a, lambda box: [box.enqueue(box.work, "slow"), box.enqueue(box.work, "next"), box.enqueue(box.put, "message")])
    await until("the job and the message run", lambda: len(runs) == 2)
    await quark_cluster.advance(hours=1)
    assert sorted(await a.texts()) == ["message", "slow begun"]
    with pytest.raises(quark.QuarkTimeoutError, match="work to Box/a has not ended"):
        await quark_cluster.settle(timeout=0.01)
    gate("open").set()
    await quark_cluster.settle()
    assert (await a.texts())[2:] == ["slow done", "next begun", "next done"]


async def test_a_job_begins_again_after_a_failure_but_not_after_its_last_turn(quark_cluster: Cluster, silo: quark.Silo) -> None:
    a = silo.actor(Box, "a")
    await act(a, lambda box: [box.enqueue(box.work, name).on_error(box._explain) for name in ("fails", "fails afterwards", "refused")])
    for _ in range(4):
        await quark_cluster.settle()
        await quark_cluster.advance(60)
    assert [run[:2] for run in runs] == [("fails", 1), ("fails", 2), ("fails", 3), ("fails afterwards", 1), ("refused", 1)]
    assert (await a.texts())[-3:] == ["fails afterwards done", "refused begun", "closed since 8"]


async def test_a_job_is_cancelled_by_a_move_and_begins_again_at_the_new_owner(quark_cluster: Cluster, silo: quark.Silo) -> None:
    box = silo.actor(Box, moving_to_b())
    await quark.enqueue(box.work, "slow")
    while not await box.texts():
        await asyncio.sleep(0.001)
    async with quark_cluster.silo("b", actors=[Box]):
        await until("the first run is cancelled", gate("slow cancelled").is_set)
        gate("open").set()
        await quark_cluster.settle()
        assert await box.texts() == ["slow begun", "slow done"]
    assert [(run[1], run[3]) for run in runs] == [(1, "a"), (1, "b")]


@pytest.mark.parametrize("end", ["kill", "stop"])
async def test_a_job_is_cancelled_with_its_silo_and_begins_again_on_another(quark_cluster: Cluster, silo: quark.Silo, end: str) -> None:
    async with quark_cluster.silo("b", actors=[Box]) as doomed:
        box = silo.actor(Box, owned_by(doomed))
        await quark.enqueue(box.work, "slow")
        while not await box.texts():
            await asyncio.sleep(0.001)
        if end == "kill":
            quark_cluster.kill(doomed)
    await until("the first run is cancelled", gate("slow cancelled").is_set)
    gate("open").set()
    await quark_cluster.advance(60)
    await quark_cluster.settle()
    assert await box.texts() == ["slow begun", "slow done"]
    assert [run[3] for run in runs] == ["b", "a"] and runs[0][2] == runs[1][2]
    assert end == "kill" or runs[1][1] == 1


@pytest.mark.parametrize("end", [quark.Actor.cancel_jobs, quark.Actor.delete])
async def test_cancel_jobs_and_delete_end_the_running_job_and_those_that_wait(
    quark_cluster: Cluster, silo: quark.Silo, end: Callable[[Box], None]
) -> None:
    a = silo.actor(Box, "a")
    await act(a, lambda box: [box.enqueue(box.work, "slow"), box.enqueue(box.work, "waiting")])
    while not await a.texts():
        await asyncio.sleep(0.001)
    await act(a, end)
    await until("it is cancelled", gate("slow cancelled").is_set)
    await quark.enqueue(a.work, "later")
    await quark_cluster.settle()
    assert [run[0] for run in runs] == ["slow", "later"]
    assert "slow done" not in await a.texts()


async def test_a_silo_runs_max_jobs_at_once(quark_cluster: Cluster) -> None:
    kind: Any = type("Box", (Box,), {"max_jobs": 2})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        for name in "abc":
            await quark.enqueue(silo.actor(kind, name).work, "slow")
        await until("two run", lambda: len(runs) >= 2)
        await quark_cluster.advance(60)
        await silo.actor(kind, "c").texts()
        assert len(runs) == 2
        gate("open").set()
        await quark_cluster.settle()
        assert len(runs) == 3


def test_a_class_with_jobs_that_cannot_run_is_refused(quark_cluster: Cluster) -> None:
    def parts(self: Any) -> Any:
        yield 1

    async def wait(self: Any) -> None: ...

    with pytest.raises(TypeError, match="Bad._parts: a job cannot yield"):
        quark_cluster.silo("a", actors=[type("Bad", (Box,), {"_parts": quark.job(parts)})])
    with pytest.raises(quark.InvalidArgumentError, match="Bad.max_jobs=0: must be a positive int"):
        quark_cluster.silo("a", actors=[type("Bad", (Box,), {"max_jobs": 0})])
    with pytest.raises(quark.InvalidArgumentError, match="method='_wait': is an `async def`"):
        blocking.Silo("a", membership=quark_cluster.url, actors=[type("Bad", (Mill,), {"_wait": quark.job(wait)})])


async def test_a_job_that_only_reads_in_its_turn_stores_what_is_unsaved(quark_cluster: Cluster) -> None:
    class Lazy(Box):
        save_every = 3600

        @quark.job
        async def check(self) -> None:
            gate("begun").set()
            await until("the state has changed", gate("open").is_set)
            async with self.turn():
                seen = list(self.state)
            runs.append(seen)
            await asyncio.Event().wait()

    async with quark_cluster.silo("a", actors=[Lazy]) as first:
        await quark.enqueue(first.actor(Lazy, "a").check)
        await until("it runs", gate("begun").is_set)
        await act(first.actor(Lazy, "a"), lambda box: box.state.append("approved"))
        gate("open").set()
        await until("it has seen the change", lambda: runs == [["approved"]])
        quark_cluster.kill(first)
    async with quark_cluster.silo("b", actors=[Lazy]) as second:
        assert await second.actor(Lazy, "a").texts() == ["approved"]


# ---- Order and cancellation ----


class Queued(Box):
    async def hold(self, name: str) -> None:
        """Holds up the later messages of its sender until a gate is open."""
        if not gate(name).is_set():
            raise ValueError("not yet")
        self.state.append(name)

    async def cancel(self) -> None:
        self.cancel_jobs()


async def send(silo: quark.Silo, sender: str, *messages: str) -> None:
    """Has an actor send messages such as "work slow" to the actor "a", in one turn."""

    def enqueue(box: Box) -> None:
        for method, *arguments in map(str.split, messages):
            box.enqueue(getattr(box if sender == "a" else box._box("a"), method), *arguments)

    await act(silo.actor(Queued, sender), enqueue)


by_itself_or_another = pytest.mark.parametrize("sender", ["a", "other"])


@by_itself_or_another
@pytest.mark.parametrize("turns", [[["hold first", "work job"]], [["hold first"], ["work job"]]], ids=["one turn", "two turns"])
async def test_a_job_waits_for_the_earlier_messages_of_its_sender(quark_cluster: Cluster, sender: str, turns: List[List[str]]) -> None:
    async with quark_cluster.silo("a", actors=[Queued]) as silo:
        for messages in turns:
            await send(silo, sender, *messages)
        await quark_cluster.settle()
        assert runs == []
        gate("first").set()
        await quark_cluster.advance(60)
        await quark_cluster.settle()
        assert await silo.actor(Queued, "a").texts() == ["first", "job begun", "job done"]


@by_itself_or_another
async def test_cancel_jobs_in_a_call_drops_a_job_that_waits_behind_a_message(quark_cluster: Cluster, sender: str) -> None:
    async with quark_cluster.silo("a", actors=[Queued]) as silo:
        await send(silo, sender, "hold first", "work dropped", "hold last")
        await quark_cluster.settle()
        await silo.actor(Queued, "a").cancel()
        await send(silo, sender, "work later")
        gate("first").set()
        gate("last").set()
        await quark_cluster.advance(60)
        await quark_cluster.settle()
        assert await silo.actor(Queued, "a").texts() == ["first", "last", "later begun", "later done"]


@by_itself_or_another
async def test_cancel_jobs_in_a_message_spares_the_job_that_follows_it(quark_cluster: Cluster, sender: str) -> None:
    async with quark_cluster.silo("a", actors=[Queued]) as silo:
        await send(silo, sender, "work slow-before", "hold first", "cancel", "work after")
        await until("the first job runs", lambda: bool(runs))
        gate("first").set()
        await quark_cluster.advance(60)
        await until("it is cancelled", gate("slow-before cancelled").is_set)
        await quark_cluster.settle()
        assert [run[0] for run in runs] == ["slow-before", "after"]


async def test_cancel_jobs_in_a_message_drops_only_the_jobs_that_others_sent_before_it(quark_cluster: Cluster) -> None:
    async with quark_cluster.silo("a", actors=[Queued]) as silo:
        for sender, *messages in [("x", "hold jobs", "work before"), ("y", "hold cancel", "cancel"), ("x", "work after")]:
            await send(silo, sender, *messages)
            await quark_cluster.advance(1)
        for name in ("cancel", "jobs"):
            gate(name).set()
            await quark_cluster.advance(60)
            await quark_cluster.settle()
        assert [run[0] for run in runs] == ["after"]


async def test_cancel_jobs_in_a_message_ends_the_running_job_of_another_sender(quark_cluster: Cluster) -> None:
    async with quark_cluster.silo("a", actors=[Queued]) as silo:
        await send(silo, "x", "hold cancel", "cancel")
        await quark_cluster.advance(1)
        await send(silo, "y", "work slow")
        await until("it runs", lambda: bool(runs))
        gate("cancel").set()
        await quark_cluster.advance(60)
        await until("it is cancelled", gate("slow cancelled").is_set)
        await quark_cluster.settle()
        assert await silo.actor(Queued, "a").texts() == ["slow begun", "cancel"] and len(runs) == 1


async def replace_job(silo: quark.Silo, kind: Any) -> None:
    await quark.enqueue(silo.actor(kind, "a").upload, "first")
    await until("it runs", lambda: bool(runs))
    await act(silo.actor(kind, "a"), lambda box: [box.cancel_jobs(), box.enqueue(box.upload, "next")])


async def test_the_next_job_waits_until_a_cancelled_one_has_ended(quark_cluster: Cluster) -> None:
    async with quark_cluster.silo("a", actors=[Stubborn]) as silo:
        await replace_job(silo, Stubborn)
        await time_for_a_mistake()
        gate("open").set()
        await quark_cluster.settle()
        assert runs == ["first begins on a", "first ends", "next begins on a", "next ends"]


async def test_the_next_job_waits_for_a_cancelled_one_only_for_turn_timeout(quark_cluster: Cluster, caplog: pytest.LogCaptureFixture) -> None:
    kind: Any = type("Box", (Stubborn,), {"turn_timeout": 0.5})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        await replace_job(silo, kind)
        await until("the next job ends", lambda: "next ends" in runs)
        gate("open").set()
        await until("the first one ends", lambda: "first ends" in runs)
        assert runs == ["first begins on a", "next begins on a", "next ends", "first ends"]
        await until("the log says so", lambda: "a cancelled job has not ended" in caplog.text)


async def test_a_def_job_that_waits_for_a_turn_does_not_get_it_after_cancel_jobs(quark_cluster: Cluster) -> None:
    class Asking(Box):
        async def on_deactivate(self, reason: str) -> None:
            runs.append(reason)

        @quark.job
        def ask(self) -> None:
            gate("begun").set()
            gate("turn taken").wait(LIMIT)
            try:
                with self.turn():
                    runs.append("got its turn")
            except quark.QuarkError as error:
                runs.append(type(error).__name__)
                raise

    async def cancel(box: Box) -> None:
        gate("turn taken").set()
        await time_for_a_mistake()
        box.cancel_jobs()

    async with quark_cluster.silo("a", actors=[Asking]) as silo:
        await quark.enqueue(silo.actor(Asking, "a").ask)
        await until("it runs", gate("begun").is_set)
        await act(silo.actor(Asking, "a"), cancel)
        await until("it has an answer", lambda: bool(runs))
        await quark_cluster.settle()
    assert runs == ["CallCancelledError", "stopped"]


# ---- Jobs that hang, fail or crash ----


async def test_a_running_job_that_an_operator_drops_is_cancelled(quark_cluster: Cluster, tmp_path: Path) -> None:
    storage = f"sqlite:{tmp_path}/quark.db"
    async with quark_cluster.silo("a", actors=[Box], storage=storage) as silo:
        await act(silo.actor(Box, "a"), lambda box: [box.enqueue(box.work, "slow"), box.enqueue(box.work, "next")])
        await until("it runs", lambda: bool(runs))
        await asyncio.to_thread(printed, "messages", "drop", "Box", "a", runs[0][2], "--storage", storage, "--cluster", "quark")
        await quark_cluster.advance(10)
        await until("it is cancelled", gate("slow cancelled").is_set)
        await quark_cluster.settle()
        assert await silo.actor(Box, "a").texts() == ["slow begun", "next begun", "next done"]


async def test_a_silo_is_degraded_while_jobs_wait_and_none_has_ended_for_five_minutes(quark_cluster: Cluster) -> None:
    kind: Any = type("Box", (Box,), {"max_jobs": 2})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        for name in "abcd":
            await quark.enqueue(silo.actor(kind, name).work, "slow")
            await until("it runs if there is room", lambda: len(runs) == (1 if name == "a" else 2))
        await quark_cluster.advance(minutes=4)
        await act(silo.actor(kind, "a"), kind.cancel_jobs)
        await until("the third takes its place", lambda: len(runs) == 3)
        await quark_cluster.advance(minutes=4)
        assert silo.health.status == "healthy"
        await quark_cluster.advance(minutes=2)
        await until("the silo is degraded", lambda: silo.health.status == "degraded")
        assert "max_jobs" in str(silo.health.reason)
        gate("open").set()
        await quark_cluster.settle()
        await until("the silo is healthy", lambda: silo.health.status == "healthy")


async def test_a_silo_whose_places_are_all_taken_is_healthy_while_no_job_waits(quark_cluster: Cluster) -> None:
    kind: Any = type("Box", (Box,), {"max_jobs": 1})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        await quark.enqueue(silo.actor(kind, "a").work, "slow")
        await until("it runs", lambda: bool(runs))
        await quark_cluster.advance(minutes=10)
        assert silo.health.status == "healthy"


class Marathon(Box):
    """Has jobs that never succeed. The gate with the number of a run lets that go on."""

    give_up_after = 5

    async def _given_up(self) -> None:
        gate("given up").set()

    async def _step(self, stores: bool) -> None:
        if stores:
            async with self.turn():
                self.state.append("step")
        runs.append("step")

    @quark.job
    async def fail(self, stores: bool) -> None:
        await self._step(stores)
        await until("it is to fail", gate(str(len(runs))).is_set)
        raise ValueError("once more")

    @quark.job
    async def hang(self) -> None:
        await self._step(True)
        await until("time has passed", gate(str(len(runs))).is_set)
        await self._step(True)
        await asyncio.Event().wait()


@pytest.mark.parametrize("stores, minutes, is_given_up", [(True, 11, False), (True, 5, True), (True, 0, True), (False, 11, True)])
async def test_a_job_gets_new_time_to_fail_after_a_long_run_that_has_stored_a_turn(
    quark_cluster: Cluster, stores: bool, minutes: int, is_given_up: bool
) -> None:
    async with quark_cluster.silo("a", actors=[Marathon]) as silo:
        await act(silo.actor(Marathon, "a"), lambda box: box.enqueue(box.fail, stores).on_error(box._given_up))
        await until("it runs", lambda: bool(runs))
        for run in range(1, 6):
            await quark_cluster.advance(minutes=minutes)
            gate(str(run)).set()
            await advance_until(quark_cluster, "it begins again or is given up", lambda: len(runs) > run or gate("given up").is_set())
        assert gate("given up").is_set() == is_given_up


async def test_the_crashes_of_a_job_count_anew_after_a_long_run_that_has_stored_a_turn(quark_cluster: Cluster) -> None:
    for crashes in range(6):
        async with quark_cluster.silo(f"web-{crashes}", actors=[Marathon]) as silo:
            if crashes == 0:
                await act(silo.actor(Marathon, "a"), lambda box: box.enqueue(box.hang).on_error(box._given_up))
            await until("it begins or is given up", lambda: len(runs) > 2 * crashes or gate("given up").is_set())
            if crashes < 5:
                await quark_cluster.advance(minutes=11)
                gate(str(len(runs))).set()
                await until("it stores another turn", lambda: len(runs) == 2 * crashes + 2)
                quark_cluster.kill(silo)
    assert not gate("given up").is_set()


@pytest.mark.parametrize("method", ["job", "message"])
def test_a_job_or_message_that_keeps_raising_system_exit_is_set_aside(method: str) -> None:
    program = """
        import asyncio, sys, quark
        from quark.testing import Cluster

        class Deadly(quark.Actor[int]):
            async def message(self) -> None:
                print(quark.current_request().attempt)
                sys.exit(2)

            @quark.job
            async def job(self) -> None:
                async with self.turn():
                    self.state += 1
                await self.message()

        async def serve(cluster, life):
            async with cluster.silo("a", actors=[Deadly]) as silo:
                if life == 0:
                    await quark.enqueue(getattr(silo.actor(Deadly, "1"), sys.argv[1]))
                await cluster.settle()

        with Cluster() as cluster:
            for life in range(8):
                cluster.advance(60)
                try:
                    asyncio.run(serve(cluster, life))
                except SystemExit:
                    continue
                except quark.HandlerFailedError as error:
                    print(error)
                    break
        """
    ended = run_child(program, args=[method])
    lines = ended.stdout.splitlines()
    assert lines[:-1] == ["1", "2", "3", "4", "5"] and "set aside" in lines[-1], ended


# ---- Without an event loop ----


def renamed(function: Any) -> Any:
    @functools.wraps(function, assigned=("__annotations__", "__module__"))
    def wrapper(*values: Any) -> Any:
        return function(*values)

    return wrapper


class Mill(quark.Actor[List[str]]):
    def order(self, name: str) -> None:
        self.enqueue(self._grind, name).on_error(self._note, "refused")

    def stop(self) -> None:
        self.cancel_jobs()

    def texts(self) -> List[str]:
        return self.state

    @renamed
    def _note(self, text: str) -> None:
        self.state.append(text)

    @quark.job
    def _grind(self, name: str) -> None:
        if name == "refused":
            raise Closed(1)
        if name == "endless":
            return self._until_cancelled()
        with self.turn(last=True):
            self.enqueue(self._note, name)

    def _until_cancelled(self) -> None:
        gate("begun").set()
        while not request().is_abandoned:
            time.sleep(0.001)
        for go_on in (self.silo.actor(Mill, "other").texts, self.turn().__enter__):
            try:
                go_on()
                runs.append("cleaned up")
            except (quark.CallCancelledError, quark.NotRunningError):  # A killed silo ends before it cancels its jobs.
                runs.append("stopped")
        gate("ended").set()


def test_def_actors_send_messages_and_run_jobs(quark_cluster: Cluster, tmp_path: Path) -> None:
    with blocking.Silo("a", membership=quark_cluster.url, actors=[Mill], storage=f"sqlite:{tmp_path}/quark.db") as silo:
        mill = silo.actor(Mill, "1")
        mill.order("rye")
        quark.enqueue(mill.order, "refused")
        quark_cluster.settle()
        assert mill.texts() == ["rye", "refused"]


async def test_a_def_job_beside_an_event_loop_is_told_of_its_cancellation(quark_cluster: Cluster) -> None:
    class Mixed(Box):
        @quark.job
        def grind(self) -> None:
            with self.turn():
                self.enqueue(self._box("b").put, "from a thread")
            while not request().is_abandoned:
                time.sleep(0.001)
            gate("ended").set()

    async with quark_cluster.silo("a", actors=[Mixed]) as silo:
        await quark.enqueue(silo.actor(Mixed, "a").grind)
        await until("its message runs", lambda: len(runs) == 1)
        await act(silo.actor(Mixed, "a"), Mixed.cancel_jobs)
        await until("it ends", gate("ended").is_set)


@pytest.mark.parametrize("end", ["cancel_jobs", "kill"])
def test_a_def_job_that_is_told_to_stop_gets_no_turn_and_calls_only_while_its_silo_lives(quark_cluster: Cluster, end: str) -> None:
    with blocking.Silo("a", membership=quark_cluster.url, actors=[Mill], storage=quark_cluster.url) as silo:
        silo.actor(Mill, "1").order("endless")
        assert gate("begun").wait(LIMIT)
        quark_cluster.kill(silo) if end == "kill" else silo.actor(Mill, "1").stop()
        assert gate("ended").wait(LIMIT)
        assert runs == ["stopped" if end == "kill" else "cleaned up", "stopped"]
