"""No stop waits for those who only wait for news: the result of a job, or the next entry of a log."""

import asyncio

import pytest

import quark
from support import gauge, until


class Room(quark.Actor[bool]):
    lines = quark.Log[str]()

    async def say(self, line: str) -> None:
        self.lines.append(line)

    async def release(self) -> None:
        self.state = True

    @quark.job
    async def hold(self) -> str:
        await quark.until("released", lambda: self.state)
        return "released"

    async def words(self):
        yield "first"
        await asyncio.Event().wait()


async def first_line(room):
    async for _, line in room.lines.follow(start=0):
        return line


async def wait_for_news(caller, name):
    """Returns tasks that wait for the result of a job, and for an entry."""
    room = caller.actor(Room, name)
    job = await quark.start(room.hold)
    return [asyncio.ensure_future(waited) for waited in (job.result(), first_line(room))]


def owned_by(silo):
    return next(name for name in map(str, range(1000)) if silo.owner("Room", name) == silo.silo_id)


async def are_open(caller, count):
    await until("the polls are open", lambda: gauge(caller, "quark_call_pending") == count)


async def stop(caller):
    """An owner holds back its answer to a poll for 10 s or more, so a stop that waits for one fails here."""
    await asyncio.wait_for(caller.stop(drain=3600), 9)


@pytest.mark.parametrize("waiter", ["client", "other silo", "owner"])
async def test_a_stop_ends_the_waits_of_its_own_program(quark_cluster, waiter):
    async with quark_cluster.silo("a", actors=[Room]) as owner:
        caller = {
            "client": quark_cluster.client,
            "other silo": lambda: quark_cluster.silo("b", actors=[Room]),
            "owner": lambda: owner,
        }[waiter]()
        if caller is not owner:
            await caller.start()
            await until("the owner sees it", lambda: len(owner.silos()) == len(caller.silos()))
        waits = await wait_for_news(caller, owned_by(owner))
        await are_open(caller, 2)
        await stop(caller)
        result, entry = await asyncio.gather(*waits, return_exceptions=True)
        assert isinstance(result, (quark.NotRunningError, quark.ConnectionLostError))
        assert isinstance(entry, quark.NotRunningError)


async def test_a_stop_does_not_wait_for_a_follower_whose_task_was_cancelled(quark_cluster):
    async with quark_cluster.silo("a", actors=[Room]), quark_cluster.client() as client:
        tab = asyncio.ensure_future(first_line(client.actor(Room, "1")))
        await client.actor(Room, "2").say("the link is up")
        await are_open(client, 1)
        tab.cancel()
        await asyncio.wait([tab])
        await stop(client)


async def test_no_stop_waits_for_an_answer_in_parts_whose_reader_was_cancelled(quark_cluster):
    async def read(room):
        async for word in room.words():
            words.append(word)

    words = []
    async with quark_cluster.silo("a", actors=[Room]) as silo, quark_cluster.client() as client:
        tab = asyncio.ensure_future(read(client.actor(Room, "1")))
        await until("the first part has come", lambda: words)
        tab.cancel()
        await asyncio.wait([tab])
        await stop(client)
        await stop(silo)


async def test_a_stop_does_not_wait_for_the_polls_that_its_silo_has_forwarded(cluster_name):
    url = f"memory://{cluster_name}"
    async with quark.Silo("a", membership=url, storage=url, actors=[Room]) as a:
        # It does not hear of the second silo, so it sends everything to the first.
        async with quark.Client(membership=f"{url}?lag_ms={2**32 - 1}") as client:
            async with quark.Silo("b", membership=url, storage=url, actors=[Room]) as b:
                await until("both know each other", lambda: len(a.silos()) == len(b.silos()) == 2)
                waits = await wait_for_news(client, owned_by(b))
                await are_open(a, 2)
                await stop(a)
                for wait in waits:
                    wait.cancel()


async def test_waits_go_on_when_their_owner_stops_and_a_handler_still_gets_its_news_in_its_own_stop(quark_cluster):
    async def relay(request):
        news = await asyncio.gather(*await wait_for_news(front, request.actor_id))
        return " ".join(news).encode()

    async with quark_cluster.silo("a", actors=[Room]) as a, quark_cluster.silo("b", actors=[Room]) as b:
        async with quark_cluster.silo("front", handlers={"Relay": relay}) as front:
            await until("all know each other", lambda: len(a.silos()) == len(b.silos()) == len(front.silos()) == 3)
            name = owned_by(b)
            answer = asyncio.ensure_future(a.call("Relay", name, "wait"))
            await are_open(front, 2)
            await stop(b)
            stopping = asyncio.ensure_future(front.stop(drain=3600))
            await until("it leaves", lambda: not front.owns("Relay", name))
            await a.actor(Room, name).say("hello")
            await a.actor(Room, name).release()
            assert await answer == b"released hello"
            await stopping
