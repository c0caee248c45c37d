"""Jobs: long work that runs beside the turns of its actor, and begins again after a crash."""

import asyncio
import functools
import time
from pathlib import Path
from typing import Any, Callable, List

import pytest

import quark
from boxes import Box, Closed, act, gate, moving_to_b, on_both_stores, owned_by, request, runs
from boxes import fresh, silo  # noqa: F401
from quark import blocking
from quark.testing import Cluster
from support import until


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


async def test_a_job_older_than_its_keys_does_not_begin_again(quark_cluster: Cluster) -> None:
    kind: Any = type("Box", (Box,), {"keep_keys": 0.5})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        await quark.enqueue(silo.actor(kind, "a").work, "fails")
        await quark_cluster.settle()
        await quark_cluster.advance(5)
        with pytest.raises(quark.HandlerFailedError, match="set aside.*keep_keys"):
            await quark_cluster.settle()
    assert len(runs) == 1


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
def test_a_cancelled_def_job_is_told_and_gets_no_call_or_turn(quark_cluster: Cluster, end: str) -> None:
    with blocking.Silo("a", membership=quark_cluster.url, actors=[Mill], storage=quark_cluster.url) as silo:
        silo.actor(Mill, "1").order("endless")
        assert gate("begun").wait(10)
        quark_cluster.kill(silo) if end == "kill" else silo.actor(Mill, "1").stop()
        assert gate("ended").wait(10)
        assert runs == ["stopped", "stopped"]
