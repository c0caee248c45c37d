"""Calls while the only silo of a type restarts, bursts for handlers that block, and mismatches."""

import asyncio
import gc
import weakref

import pytest

import quark
from support import LIMIT, until


class Purse(quark.Actor[int]):
    async def deposit(self, amount: int) -> int:
        self.state += amount
        return self.state


async def echo(request: quark.Request) -> bytes:
    return request.payload


async def see_come_and_go(client: quark.Client, silo: quark.Silo) -> None:
    others = len(client.silos())
    async with silo:
        await until("the client sees the silo", lambda: len(client.silos()) > others)
    await until("the silo has gone", lambda: len(client.silos()) == others)


@pytest.mark.parametrize("is_fallback", [False, True])
async def test_calls_outlast_the_orderly_restart_of_their_only_silo_in_order(
    cluster_name: str, is_fallback: bool
) -> None:
    url, received = f"memory://{cluster_name}", []

    async def note(request: quark.Request) -> bytes:
        received.append(request.payload)
        return request.payload

    options = {"handler": note} if is_fallback else {"handlers": {"Quote": note}}
    async with quark.Client(membership=url) as client:
        await see_come_and_go(client, quark.Silo("a", membership=url, **options))
        for send in (client.call, client.notify):
            with pytest.raises(quark.NoSiloError, match="none came before the deadline") as late:
                await send("Quote", "tea", "get", b"late", timeout=0.05)
            assert (late.value.delivered, late.value.retryable) == ("no", True)
        payloads = [b"%d" % number for number in range(100)]
        calls = asyncio.ensure_future(
            client.call_many([("Quote", "tea", "get", one) for one in payloads], timeout=LIMIT)
        )
        one_way = asyncio.ensure_future(client.notify("Quote", "tea", "get", b"last", timeout=LIMIT))
        cancelled = asyncio.ensure_future(client.call("Quote", "tea", "get", b"cancelled", timeout=LIMIT))
        await asyncio.sleep(0)
        cancelled.cancel()
        await asyncio.wait([cancelled])
        async with quark.Silo("b", membership=url, **options):
            assert await calls == payloads
            await one_way
            await until("all have arrived", lambda: len(received) > 100)
    assert received == [*payloads, b"last"]


async def test_a_type_that_was_never_served_fails_at_once_and_a_stop_ends_the_wait(cluster_name: str) -> None:
    url = f"memory://{cluster_name}"
    async with quark.Client(membership=url) as client:
        await see_come_and_go(client, quark.Silo("a", membership=url, handlers={"Quote": echo}))
        with pytest.raises(quark.NoSiloError, match='no silo serves actor type "Qoute"$'):
            await client.call("Qoute", "tea", "get", timeout=100 * LIMIT)
        waiting = asyncio.ensure_future(client.call("Quote", "tea", "get", timeout=100 * LIMIT))
        await asyncio.sleep(0)
        await client.stop(100 * LIMIT)
    with pytest.raises(quark.NoSiloError):
        await waiting


@pytest.mark.parametrize("is_static", [False, True])
async def test_no_call_through_a_proxy_reaches_a_fallback_handler(cluster_name: str, is_static: bool) -> None:
    url = f"memory://{cluster_name}"
    async with quark.Silo("gateway", membership=url, handler=echo) as gateway:
        async with quark.Client(membership=f"static://gateway@{gateway.endpoint}" if is_static else url) as client:
            for proxy in (client.actor(Purse, "ann"), client.actor("Purse", "ann")):
                with pytest.raises(quark.NoHandlerError, match="through an actor's proxy"):
                    await proxy.deposit(7)
            assert await client.call("Purse", "ann", "deposit", b"[7]", encoding="json") == b"[7]"


async def test_beside_a_fallback_handler_a_proxy_waits_for_the_silo_of_its_actor(cluster_name: str) -> None:
    url = f"memory://{cluster_name}"
    async with quark.Silo("gateway", membership=url, handler=echo), quark.Client(membership=url) as client:
        await see_come_and_go(client, quark.Silo("bank", membership=url, actors=[Purse]))
        deposit = asyncio.ensure_future(client.actor(Purse, "ann", timeout=LIMIT).deposit(7))
        await asyncio.sleep(0)
        async with quark.Silo("bank", membership=url, actors=[Purse]):
            assert await deposit == 7


async def test_a_silo_serves_without_a_reference_and_is_released_by_its_stop(cluster_name: str) -> None:
    url = f"memory://{cluster_name}"
    silo = quark.Silo(membership=url, handlers={"Echo": echo})
    await silo.start()
    found = weakref.ref(silo)
    del silo
    gc.collect()
    async with quark.Client(membership=url) as client:
        assert await client.call("Echo", "ann", "say", b"hi") == b"hi"
    await found().stop()
    await until("the silo is collected", lambda: gc.collect() >= 0 and found() is None)


async def test_the_reply_of_a_handler_is_the_last_part_of_a_stream(cluster_name: str) -> None:
    async def search(request: quark.Request) -> bytes:
        if request.method_name == "in parts":
            await request.send_part(b"jam")
        return request.payload

    async with quark.Silo(membership=f"memory://{cluster_name}", handlers={"Search": search}, actors=[Purse]) as silo:
        for method, reply, wanted in [
            ("whole", b"tea", [b"tea"]),
            ("in parts", b"null", [b"jam", b"null"]),
            ("in parts", b"", [b"jam"]),
        ]:
            assert [part async for part in silo.call_stream("Search", "shop", method, reply)] == wanted
        assert [part async for part in silo.actor("Purse", "ann").deposit.parts(7)] == [7]


async def test_a_burst_for_a_handler_that_blocks_waits_its_turn(cluster_name: str) -> None:
    url, is_open, begun, blocked = f"memory://{cluster_name}", asyncio.Event(), [], []

    async def price(request: quark.Request) -> bytes:
        blocked.append(request.payload)
        await is_open.wait()
        return request.payload

    def quote(request: quark.Request) -> bytes:
        if request.method_name == "tax":
            return request.payload
        begun.append(request.payload)
        # The second call is for the crowded pool itself.
        return silo.blocking.call("Quote", "tea", "tax", silo.blocking.call("Price", "tea", "get", request.payload))

    payloads = [b"%d" % number for number in range(400)]
    async with quark.Silo(membership=url, handlers={"Quote": quote, "Price": price}, default_timeout=LIMIT) as silo:
        calls = asyncio.ensure_future(silo.call_many([("Quote", "tea", "get", one) for one in payloads]))
        await until("the pool is crowded", lambda: len(blocked) >= 256 or calls.done())
        assert await silo.call("Quote", "tea", "tax", b"nested", correlation_id="of a handler") == b"nested"
        assert len(begun) < len(payloads)
        is_open.set()
        assert await calls == payloads


async def test_a_stop_delivers_a_stream_whose_first_part_comes_after_its_beginning(quark_cluster):
    has_begun = asyncio.Event()

    async def late(request):
        has_begun.set()
        while client.silos() and client.silos()[0].status is quark.SiloStatus.ACTIVE:
            await asyncio.sleep(0.01)
        await asyncio.sleep(0.2)  # The stop comes as far as it can.
        for _ in range(20):
            yield b"part"

    async def read():
        return [part async for part in client.call_stream("Late", "1", "")]

    async with quark_cluster.silo("a", handlers={"Late": late}) as silo, quark_cluster.client() as client:
        reading = asyncio.ensure_future(read())
        await has_begun.wait()
        await silo.stop()
        assert await reading == [b"part"] * 20
