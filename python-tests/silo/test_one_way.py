"""One-way requests: their sender waits for a slow receiver, and a stop delivers them or says how many it could not."""

import asyncio
import threading
import uuid

import pytest

import quark
import quark.blocking
from support import LIMIT, until


@pytest.fixture
def membership():
    return f"memory://{uuid.uuid4().hex}"


@pytest.mark.parametrize("is_local", [False, True])
async def test_one_way_calls_to_a_slow_actor_hold_up_their_sender_and_nothing_else(membership, is_local):
    free = asyncio.Event()

    class Meter(quark.Actor):
        mailbox = 10
        readings = ()

        async def record(self, reading: int) -> None:
            await free.wait()
            self.readings += (reading,)

        async def read(self) -> list[int]:
            return list(self.readings)

    async with quark.Silo(membership=membership, actors=[Meter]) as silo, quark.Client(membership=membership) as client:
        caller = silo if is_local else client
        assert await caller.actor(Meter, "slow").read() == []
        with pytest.raises(quark.OverloadedError, match="no room for a one-way request to Meter/slow"):
            for accepted in range(3000):
                await caller.actor(Meter, "slow", one_way=True, timeout=0.2).record(accepted)
        assert await caller.actor(Meter, "other").read() == []
        behind_them = asyncio.ensure_future(caller.actor(Meter, "slow").read())
        await caller.actor(Meter, "other").read()
        free.set()
        assert await behind_them == list(range(accepted))
        for reading in range(accepted, 1500):
            await caller.actor(Meter, "slow", one_way=True).record(reading)
        assert await caller.actor(Meter, "slow").read() == list(range(1500))


def test_a_silo_that_stops_runs_the_one_way_calls_in_its_mailboxes(membership):
    recorded = []

    class Gauge(quark.Actor):
        def record(self, reading: int) -> None:
            recorded.append(reading)

    silo = quark.blocking.Silo(membership=membership, actors=[Gauge])
    with silo, quark.blocking.Client(membership=membership) as client:
        for reading in range(1500):
            client.actor(Gauge, "1", one_way=True).record(reading)
    assert recorded == list(range(1500))


def test_a_stop_raises_with_the_number_of_one_way_requests_that_no_handler_got(membership):
    began, free = threading.Event(), threading.Event()

    def hang(request):
        began.set()
        free.wait(LIMIT)

    with quark.blocking.Silo(membership=membership, handlers={"Hangs": hang}, handler_threads=1) as silo:
        for _ in range(4):
            silo.notify("Hangs", "1", "run")
        assert began.wait(LIMIT)
        try:
            with pytest.raises(quark.QuarkTimeoutError, match=" 3 one-way requests may not have been delivered"):
                silo.stop(0)
        finally:
            free.set()
        assert not silo.is_running


@pytest.mark.parametrize(("count", "size"), [(1, 600_000), (1000, 0)])
async def test_a_handler_passes_one_way_requests_on_to_its_own_id(membership, count, size):
    ended = []

    async def relay(request):
        if request.method_name == "first":
            await request.silo.notify("Relay", "own", "second", request.payload)
        else:
            ended.append(len(request.payload))
        return b""

    async with quark.Silo(membership=membership, handlers={"Relay": relay}) as silo:
        for _ in range(count):
            await silo.notify("Relay", "own", "first", bytes(size), timeout=LIMIT)
        await until("all have arrived", lambda: len(ended) == count)
    assert ended == [size] * count
