"""Methods that go on while their actor moves or their silo stops, and what is written when."""

import asyncio
import dataclasses
import secrets
from typing import AsyncIterator, List

import pytest

import quark
from support import LIMIT, until


class Ledger(quark.Actor[List[str]]):
    """Its interleaved method waits for the test before it takes its turn."""

    silence_timeout = 0.2
    gates = {}
    ticks = []

    async def on_activate(self):
        self.length = len(self.state)

    async def on_deactivate(self, reason):
        if reason == "failed":
            del self.state[self.length :]  # Would undo a loan.

    async def add(self, entry: str) -> List[str]:
        assert self.length == len(self.state), "the object has stale fields"
        self.state.append(entry)
        self.length += 1
        return self.state

    async def close(self) -> None:
        self.delete()

    @quark.interleaved
    async def add_later(self, entry: str, how: str = "") -> List[str]:
        gate = self.gates[self.id] = asyncio.Event()
        await gate.wait()
        async with self.turn():
            self.state.append(entry)
            if how == "save":
                await self.save()
                self.state.append("lost")
                raise ValueError("after the save")
            if how == "schedule":
                self.remind("_ring", after=60)
                self.set_timer("_tick", every=100)
            if how == "hang":
                gate.clear()
                self.gates["holds"] = gate
                await gate.wait()
        return self.state

    async def _ring(self) -> None:
        await self.add("rang")

    async def _tick(self) -> None:
        self.ticks.append(self.silo.silo_id)

    async def follow(self) -> AsyncIterator[str]:
        yield "welcome"
        await asyncio.Event().wait()


@pytest.fixture(autouse=True)
def clean():
    Ledger.gates.clear()
    Ledger.ticks.clear()


def ledger_of(owner):
    """Returns the id of a ledger that this one of the silos a and b owns."""
    ring = quark.HashRing()
    for silo in "ab":
        ring.add(silo)
    return next(str(number) for number in range(99) if ring.owner(f"Ledger:{number}") == owner)


async def begun(silo, name, *arguments):
    call = asyncio.ensure_future(silo.actor(Ledger, name).add_later(*arguments))
    await until("the method has begun", lambda: name in Ledger.gates)
    return call


@pytest.fixture
async def moving(quark_cluster, request):
    """A silo with the actor `name`, and a function that starts the silo to which it moves."""
    options = {"actors": [Ledger], **getattr(request, "param", {})}
    first, second = (quark_cluster.silo(name, **options) for name in "ab")
    name = ledger_of("b")
    await first.start()

    async def move():
        await second.start()
        await until("the view has both", lambda: first.owner("Ledger", name) == "b")
        assert await first.actor(Ledger, name).add("moved")
        return second

    yield first, name, move
    for silo in (first, second):
        await silo.stop(drain=0.1)


@pytest.mark.parametrize("moving", [{}, {"storage": None}], indirect=True, ids=["stored", "in memory"])
async def test_an_interleaved_method_takes_its_turn_on_the_new_owner(moving):
    silo, name, move = moving
    call = await begun(silo, name, "late")
    await move()
    Ledger.gates[name].set()
    assert await call == ["moved", "late"]
    assert await silo.actor(Ledger, name).add("next") == ["moved", "late", "next"]


async def test_a_loan_keeps_what_it_saved_before_it_failed(moving):
    silo, name, move = moving
    call = await begun(silo, name, "late", "save")
    await move()
    Ledger.gates[name].set()
    with pytest.raises(quark.HandlerFailedError, match="after the save"):
        await call
    assert await silo.actor(Ledger, name).add("next") == ["moved", "late", "next"]


async def test_a_loan_brings_its_timers_and_reminders_to_the_owner(moving, quark_cluster):
    silo, name, move = moving
    call = await begun(silo, name, "late", "schedule")
    await move()
    Ledger.gates[name].set()
    await call
    await quark_cluster.advance(seconds=150)
    assert Ledger.ticks == ["b"]
    assert await silo.actor(Ledger, name).add("next") == ["moved", "late", "rang", "next"]


@pytest.mark.parametrize("moving", [{}, {"storage": None}], indirect=True, ids=["stored", "in memory"])
async def test_a_method_gets_no_turn_in_a_later_life_of_its_actor(moving):
    silo, name, move = moving
    call = await begun(silo, name, "late")
    await move()
    await silo.actor(Ledger, name).close()
    await silo.actor(Ledger, name).add("again")
    Ledger.gates[name].set()
    with pytest.raises(quark.HandlerFailedError, match="gives no turn"):
        await call
    assert await silo.actor(Ledger, name).add("next") == ["again", "next"]


async def test_a_loan_ends_with_its_borrower(moving, quark_cluster):
    silo, name, move = moving
    call = await begun(silo, name, "late", "hang")
    owner = await move()
    Ledger.gates[name].set()
    await until("the method has the turn", lambda: "holds" in Ledger.gates)
    quark_cluster.kill(silo)
    assert await owner.actor(Ledger, name).add("next") == ["moved", "next"]
    Ledger.gates[name].set()
    await asyncio.gather(call, return_exceptions=True)
    assert await owner.actor(Ledger, name).add("last") == ["moved", "next", "last"]


async def test_a_silent_answer_ends_when_its_object_has_moved(moving):
    silo, name, move = moving
    parts = silo.actor(Ledger, name).follow()
    assert await parts.__anext__() == "welcome"
    await move()
    with pytest.raises(quark.ConnectionLostError, match="silence_timeout=0.2"):
        await asyncio.wait_for(parts.__anext__(), LIMIT)


@pytest.mark.parametrize("has_peer", [True, False])
async def test_a_silo_that_stops_lets_its_interleaved_methods_store(quark_cluster, has_peer):
    first, second = (quark_cluster.silo(name, actors=[Ledger]) for name in "ab")
    await first.start()
    name = ledger_of("a")
    call = await begun(first, name, "late")
    if has_peer:
        await second.start()
    stop = asyncio.ensure_future(first.stop(drain=LIMIT))
    assert not (await asyncio.wait([stop], timeout=0.3))[0]
    Ledger.gates[name].set()
    assert await call == ["late"]
    await stop
    if not has_peer:
        await second.start()
    assert await second.actor(Ledger, name).add("next") == ["late", "next"]
    await second.stop()


class Counter(quark.Actor[int]):
    async def add(self, amount: int = 1) -> int:
        await asyncio.sleep(0.001)
        self.state += amount
        return self.state


async def test_the_last_silo_runs_the_one_way_calls_that_it_has_accepted(quark_cluster):
    async with quark_cluster.silo("a", actors=[Counter]) as silo:
        for _ in range(50):
            await silo.actor(Counter, "1", one_way=True).add()
    async with quark_cluster.silo("b", actors=[Counter]) as silo:
        assert await silo.actor(Counter, "1").add(0) == 50


async def test_a_method_that_streams_fails_if_it_changes_its_state_outside_of_a_turn(quark_cluster):
    class Careless(quark.Actor[List[str]]):
        async def note(self, text: str) -> AsyncIterator[int]:
            self.state.append(text)
            yield len(self.state)

    async with quark_cluster.silo("a", actors=[Careless]) as silo:
        for _ in range(2):
            with pytest.raises(quark.HandlerFailedError, match=r"Careless\.note has changed self\.state outside of a turn"):
                [part async for part in silo.actor(Careless, "1").note("lost")]


async def test_a_timer_that_is_always_busy_does_not_keep_its_actor_alive(quark_cluster):
    ends = []

    class Sensor(quark.Actor[int]):
        idle = 0.1

        async def start(self) -> None:
            self.set_timer("_poll", every=0.01)

        async def _poll(self) -> None:
            await asyncio.sleep(0.03)

        async def on_deactivate(self, reason):
            ends.append(reason)

    async with quark_cluster.silo("a", actors=[Sensor]) as silo:
        await silo.actor(Sensor, "1").start()
        await until("the actor has ended", lambda: ends == ["idle"])


async def test_a_task_that_a_turn_leaves_behind_may_call_its_actor(tmp_path):
    tasks = []

    class Job(quark.Actor[int]):
        async def submit(self) -> None:
            self.state += 1
            tasks.append(asyncio.create_task(self.silo.actor(Job, self.id).read()))

        async def read(self) -> int:
            return self.state

    async with quark.Silo("a", membership="memory://left", storage=f"sqlite:{tmp_path}/a.db", actors=[Job]) as silo:
        for name in "abcde":
            await silo.actor(Job, name).submit()
        assert await asyncio.gather(*tasks) == [1] * 5


async def test_a_new_field_with_a_random_default_keeps_its_first_value(quark_cluster):
    @dataclasses.dataclass
    class Old:
        name: str = ""

    @dataclasses.dataclass
    class New(Old):
        token: str = dataclasses.field(default_factory=secrets.token_hex)

    class Before(quark.Actor[Old]):
        type_name = "User"

        async def rename(self) -> None:
            self.state.name = "ann"

    class After(quark.Actor[New]):
        type_name = "User"

        @quark.interleaved
        async def token(self) -> str:
            return self.state.token

    async with quark_cluster.silo("a", actors=[Before]) as silo:
        await silo.actor(Before, "1").rename()
    tokens = []
    for name in "bc":
        async with quark_cluster.silo(name, actors=[After]) as silo:
            tokens += [await silo.actor(After, "1").token(), await silo.actor(After, "2").token()]
    assert tokens[:2] == tokens[2:] and tokens[0] != tokens[1]
