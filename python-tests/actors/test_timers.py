"""Timers of actors, in a cluster whose clock is moved."""

import asyncio
from datetime import timedelta
from typing import Any, List

import pytest

import quark
from quark import blocking
from quark.testing import Cluster


class Clockwork(quark.Actor[int]):
    ended: List[str] = []

    async def start(self, every: Any = 1.0, keep_alive: Any = False, method: Any = "_tick") -> None:
        self.set_timer(method, every=every, keep_alive=keep_alive)

    async def start_and_fail(self) -> None:
        self.set_timer("_tick", every=1.0)
        raise ValueError("no")

    async def stop(self) -> None:
        self.cancel_timer("_tick")

    async def get(self) -> int:
        return self.state

    @quark.interleaved
    async def peek(self) -> int:
        return self.state

    async def add(self, number: int) -> None:
        self.state += number

    async def _tick(self) -> None:
        before = self.state
        await asyncio.sleep(0)
        self.state = before + 1

    async def on_deactivate(self, reason: str) -> None:
        self.ended.append(f"{self.id} {reason}")


class PlainClockwork(quark.Actor[int]):
    def start(self, method: str = "_tick") -> None:
        self.set_timer(method, every=25.0)

    def get(self) -> int:
        return self.state

    def _tick(self) -> None:
        self.state += 1

    async def _tick_on_loop(self) -> None:
        self.state += 1


async def test_a_timer_ticks_until_it_is_cancelled(quark_cluster: Cluster):
    async with quark_cluster.silo("a", actors=[Clockwork, PlainClockwork]) as silo:
        actor = silo.actor(Clockwork, "1")
        await actor.start(25)
        await quark_cluster.advance(250)
        assert await actor.get() == 10
        await actor.start(50)
        await quark_cluster.advance(250)
        assert await actor.get() == 15
        await actor.stop()
        await quark_cluster.advance(hours=1)
        assert await actor.get() == 15
        for method, ticks in (("_tick", 10), ("_tick_on_loop", 20)):
            plain = silo.actor(PlainClockwork, method)
            await plain.start(method)
            await quark_cluster.advance(250)
            assert await plain.get() == 10


def test_blocking_silos_have_timers_too():
    with Cluster() as cluster, blocking.Silo("a", membership=cluster.url, actors=[PlainClockwork]) as silo:
        actor = silo.actor(PlainClockwork, "1")
        actor.start()
        cluster.advance(250)
        assert actor.get() == 10
        with pytest.raises(quark.HandlerFailedError, match="needs an event loop"):
            actor.start("_tick_on_loop")


async def test_only_a_timer_that_is_to_keep_its_actor_alive_does(quark_cluster: Cluster):
    async with quark_cluster.silo("a", actors=[Clockwork]) as silo:
        Clockwork.ended.clear()
        for actor_id, keep_alive in (("idle", False), ("alive", True)):
            await silo.actor(Clockwork, actor_id).start(60, keep_alive)
        await quark_cluster.advance(hours=1)
        assert Clockwork.ended == ["idle idle"]


async def test_a_failed_turn_sets_no_timer(quark_cluster: Cluster):
    async with quark_cluster.silo("a", actors=[Clockwork]) as silo:
        with pytest.raises(quark.HandlerFailedError, match="no"):
            await silo.actor(Clockwork, "1").start_and_fail()
        await quark_cluster.advance(10)
        assert await silo.actor(Clockwork, "1").get() == 0


@pytest.mark.parametrize(
    "arguments, says",
    [
        ({"method": "_tock"}, "method='_tock': Clockwork has no such method; it has .*_tick"),
        ({"method": "on_activate"}, "has no such method"),
        ({"method": "add"}, "number is missing"),
        ({"method": "peek"}, "is interleaved"),
        ({"method": 1}, "must be the name of a method, not int"),
        ({"every": 0}, "every=0.0: must be"),
        ({"every": -1}, "every=-1.0: must be"),
        ({"every": None}, "every=None: must be a number of seconds"),
        ({"keep_alive": 1}, "keep_alive=1: must be bool"),
    ],
)
async def test_timers_that_cannot_work_are_refused_at_once(quark_cluster: Cluster, arguments: Any, says: str):
    async with quark_cluster.silo("a", actors=[Clockwork]) as silo:
        with pytest.raises(quark.HandlerFailedError, match=says):
            await silo.actor(Clockwork, "1").start(**arguments)


class Watch(quark.Actor):
    async def time(self) -> float:
        return quark.now().timestamp()


async def test_the_time_is_that_of_the_cluster():
    before = quark.now()
    async with Cluster() as cluster, Cluster() as other:
        async with cluster.silo("a", actors=[Watch]) as here, other.silo("a", actors=[Watch]) as there:
            await cluster.advance(hours=25)
            times = [await silo.actor(Watch, "1").time() for silo in (here, there)]
            assert times[0] - times[1] > 24 * 3600
            assert quark.now() - before < timedelta(hours=1), "the test is in the other cluster"
            await other.advance(days=1000)
            assert quark.now() - before > timedelta(days=1000)
    assert quark.now() - before < timedelta(hours=1)
