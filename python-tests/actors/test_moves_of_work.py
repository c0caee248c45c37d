"""Messages, reminders and jobs that are under way when their actor moves as planned, from the silo "a" to "b"."""

import asyncio
import contextlib
from typing import Any, AsyncIterator, Callable

import pytest

import quark
from boxes import Box, Bystander, Stubborn, act, gate, moving_to_b, runs, time_for_a_mistake
from boxes import fresh  # noqa: F401
from quark.testing import Cluster
from support import LIMIT, until


class Move:
    """The move of one actor, because its silo stops or because another one joins."""

    def __init__(self, cluster: Cluster, client: quark.Client, cause: str) -> None:
        self._cluster, self._client, self._cause = cluster, client, cause
        self._silos = contextlib.AsyncExitStack()
        ring = quark.HashRing()
        ring.add("a")
        ring.add("b")
        staying = next(name for name in map(str, range(1000)) if ring.owner(f"Box:{name}") == "a")
        self.actor_id = moving_to_b() if cause == "join" else staying

    async def start(self, kind: Any) -> Any:
        """Starts the old owner, and returns a proxy of the actor."""
        self._kind = kind
        self._old = await self._silos.enter_async_context(self._cluster.silo("a", actors=[kind]))
        return self._client.actor(kind, self.actor_id)

    @contextlib.asynccontextmanager
    async def under_way(self) -> AsyncIterator[None]:
        """The block runs when the new owner knows of the move. Leaving it opens the gate, and waits for the move and all work."""
        moving: Any = asyncio.ensure_future(self._silos.enter_async_context(self._cluster.silo("b", actors=[self._kind])))
        if self._cause == "stop":
            await moving
            await time_for_a_mistake()
            moving = asyncio.ensure_future(self._old.stop())
        await until("the actor has a new owner", lambda: self._client.owner("Box", self.actor_id) == "b")
        looking = asyncio.ensure_future(self._cluster.advance(0))  # Has the silos look for work at once.
        try:
            await time_for_a_mistake()
            yield
        finally:
            gate("open").set()
            await asyncio.gather(moving, looking)
        await self._cluster.advance(60)
        await self._cluster.settle()

    async def aclose(self) -> None:
        await self._silos.aclose()


@pytest.fixture(params=["stop", "join"])
async def move(request: Any, quark_cluster: Cluster) -> AsyncIterator[Move]:
    async with quark_cluster.client() as client:
        move = Move(quark_cluster, client, request.param)
        yield move
        await move.aclose()


@pytest.mark.parametrize("overlap_saves", [False, True])
@pytest.mark.parametrize("age", [0, 60])
async def test_a_running_message_ends_at_the_old_owner_and_fails_no_call(quark_cluster: Cluster, move: Move, age: int, overlap_saves: bool) -> None:
    async with quark_cluster.silo("sender", actors=[Bystander]) as sender:
        await quark.enqueue(sender.actor(Box, move.actor_id).put, "waits")
        await quark_cluster.advance(age)
    box = await move.start(type("Box", (Box,), {"overlap_saves": overlap_saves}))
    await until("it runs", lambda: bool(runs))
    async with move.under_way():
        calls = asyncio.gather(*(box.put("call") for _ in range(5)))
    await calls
    assert [run[0] for run in runs] == await box.texts() == ["waits"] + ["call"] * 5


@pytest.mark.parametrize("age", [0, 60])
async def test_a_running_reminder_ends_at_the_old_owner(quark_cluster: Cluster, move: Move, age: int) -> None:
    async with quark_cluster.silo("planner", actors=[Box]) as planner:
        await act(planner.actor(Box, move.actor_id), lambda box: box.remind("put", after=100, args=["waits"]))
    await quark_cluster.advance(100 + age)
    box = await move.start(Box)
    await until("it runs", lambda: bool(runs))
    async with move.under_way():
        pass
    assert [run[0] for run in runs] == await box.texts() == ["waits"]


@pytest.mark.parametrize("end", [quark.Actor.cancel_jobs, quark.Actor.delete])
async def test_a_job_that_is_dropped_during_the_move_does_not_begin_at_the_new_owner(move: Move, end: Callable[[Box], None]) -> None:
    async def drop(box: Box) -> None:
        gate("turn taken").set()
        await until("the move is under way", gate("open").is_set)
        end(box)

    box = await move.start(Box)
    await act(box, lambda box: [box.enqueue(box.work, "slow"), box.enqueue(box.work, "waiting")])
    await until("it runs", lambda: bool(runs))
    dropping = asyncio.ensure_future(act(box, drop))
    await until("the turn runs", gate("turn taken").is_set)
    async with move.under_way():
        pass
    await dropping
    assert [(run[0], run[3]) for run in runs] == [("slow", "a")]
    assert "slow done" not in await box.texts()


async def test_a_def_job_without_steps_runs_to_its_end_once_and_the_new_owner_takes_the_next(move: Move) -> None:
    box = await move.start(Stubborn)
    await act(box, lambda box: [box.enqueue(box.upload, "first"), box.enqueue(box.upload, "next")])
    await until("it runs", lambda: bool(runs))
    async with move.under_way():
        assert runs == ["first begins on a"]
    assert runs == ["first begins on a", "first ends", "next begins on b", "next ends"]


@pytest.mark.parametrize("then", ["asks", "begins a step"])
async def test_a_def_job_that_is_ready_to_move_begins_again_at_the_new_owner(move: Move, then: str) -> None:
    class Ready(Box):
        type_name = "Box"

        @quark.job
        def upload(self) -> None:
            runs.append(f"begins on {self.silo.silo_id}")
            gate("open").wait(LIMIT)
            if then == "begins a step":
                quark.step("send", runs.append, f"sent on {self.silo.silo_id}").blocking()
            elif not quark.current_request().is_abandoned:
                runs.append(f"sent on {self.silo.silo_id}")

    await quark.enqueue((await move.start(Ready)).upload)
    await until("it runs", lambda: bool(runs))
    async with move.under_way():
        pass
    assert runs == ["begins on a", "begins on b", "sent on b"]


async def test_a_def_job_that_runs_on_after_a_move_can_be_cancelled_by_its_handle(move: Move) -> None:
    class Caller(Box):
        type_name = "Box"

        @quark.job
        def upload(self) -> None:
            runs.append("begins")
            with pytest.raises(asyncio.CancelledError):
                while not gate("open").wait(0.01):
                    self.silo.blocking.actor(Box, "other").texts()
            runs.append("is stopped")

    job = await quark.start((await move.start(Caller)).upload)
    await until("it runs", lambda: bool(runs))
    async with move.under_way():
        await job.cancel()
        await until("its calls fail", lambda: "is stopped" in runs)
    assert (runs, await job.status()) == (["begins", "is stopped"], "cancelled")


@pytest.mark.parametrize("is_cancelled_first", [True, False])
async def test_the_new_owner_waits_for_a_job_that_cancel_jobs_has_dropped(move: Move, is_cancelled_first: bool) -> None:
    async def replace() -> None:
        await act(box, lambda box: [box.cancel_jobs(), box.enqueue(box.upload, "next")])

    box = await move.start(Stubborn)
    await quark.enqueue(box.upload, "first")
    await until("it runs", lambda: bool(runs))
    if is_cancelled_first:
        await replace()
    async with move.under_way():
        if not is_cancelled_first:
            await replace()
        await time_for_a_mistake()
    await until("the next job ends", lambda: "next ends" in runs)
    assert runs == ["first begins on a", "first ends", "next begins on b", "next ends"]


async def test_the_new_owner_waits_for_a_cancelled_run_only_for_turn_timeout(move: Move, caplog: pytest.LogCaptureFixture) -> None:
    box = await move.start(type("Box", (Stubborn,), {"turn_timeout": 0.5}))
    await quark.enqueue(box.upload, "first")
    await until("it runs", lambda: bool(runs))
    async with move.under_way():
        await act(box, lambda box: [box.cancel_jobs(), box.enqueue(box.upload, "next")])
        await until("the log says so", lambda: "a cancelled job has not ended" in caplog.text)
        await until("the next job begins", lambda: "next begins on b" in runs)
    await until("both jobs end", lambda: "first ends" in runs)
