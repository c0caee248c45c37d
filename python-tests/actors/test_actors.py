"""Actors in real silos: turns, failures, cycles, mailboxes and starts, with `async def` and with `def`."""

import asyncio
import dataclasses
import threading
import time
from typing import Any, Dict, List

import pytest

import quark
from quark import blocking

LIMIT = 20


@dataclasses.dataclass
class Basket:
    items: Dict[str, int] = dataclasses.field(default_factory=dict)


class SoldOut(quark.ActorError):
    item: str
    left: int = 0


class Cart(quark.Actor[Basket]):
    ended: List[str] = []
    holds: asyncio.Event
    may_go_on: asyncio.Event

    def __init__(self, prices: Any = None) -> None:
        self.prices = prices

    async def on_activate(self) -> None:
        if self.id == "broken":
            raise RuntimeError("no database")

    async def on_deactivate(self, reason: str) -> None:
        self.ended.append(f"{self.id} {reason}")

    async def add(self, item: str, quantity: int = 1) -> int:
        before = self.state.items.get(item, 0)
        await asyncio.sleep(0.001)
        self.state.items[item] = before + quantity
        if quantity > 100:
            raise SoldOut(item, left=7)
        if quantity > 50:
            raise ValueError("nobody eats that")
        return sum(self.state.items.values())

    async def wait(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def hold(self) -> int:
        self.holds.set()
        await self.may_go_on.wait()
        return sum(self.state.items.values())

    async def ask(self, other: str, method: str, *, back: str = "") -> Any:
        await asyncio.sleep(0.02)
        cart = self.silo.actor(Cart, other, timeout=10 * LIMIT)
        return await (cart.ask(back, "total") if method == "ask" else cart.add("pear"))

    @quark.interleaved
    async def total(self) -> int:
        return sum(self.state.items.values())

    @quark.interleaved
    async def add_later(self, item: str) -> int:
        async with self.turn():
            self.state.items[item] = self.state.items.get(item, 0) + 1
            return sum(self.state.items.values())


class Counter(quark.Actor[int]):
    on_failure = "restart"
    mailbox = 3

    def increment(self, pause: float = 0.0, fails: bool = False) -> int:
        before = self.state
        time.sleep(pause)
        self.state = before + 1
        if fails:
            raise ValueError("no")
        return self.state

    @quark.interleaved
    def increment_later(self) -> int:
        with self.turn():
            self.state += 1
            return self.state


async def test_concurrent_turns_lose_no_update(cluster_name):
    async with quark.Silo("a", membership=f"memory://{cluster_name}", actors=[Cart]) as silo:
        totals = await asyncio.gather(*(silo.actor(Cart, "ann").add("apple") for _ in range(40)))
        assert sorted(totals) == list(range(1, 41))
        Cart.ended.clear()
    assert Cart.ended == ["ann stopped"]


def test_concurrent_turns_of_threads_lose_no_update(cluster_name):
    with blocking.Silo("a", membership=f"memory://{cluster_name}", actors=[Counter]) as silo:
        counts: List[int] = []

        def increment() -> None:
            while len(counts) < 40:
                try:
                    counts.append(silo.actor(Counter, "x").increment(0.001))
                except quark.OverloadedError as error:
                    assert "3 requests wait for Counter/x already" in str(error)

        threads = [threading.Thread(target=increment) for _ in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert sorted(counts) == list(range(1, len(counts) + 1))
        assert silo.actor(Counter, "x").increment_later() == len(counts) + 1


async def test_a_failed_turn_changes_nothing_and_a_refusal_keeps_its_class(cluster_name):
    async with quark.Silo("a", membership=f"memory://{cluster_name}", actors=[Cart]) as silo:
        cart = silo.actor(Cart, "ann")
        assert await cart.add("apple", quantity=2) == 2
        with pytest.raises(quark.HandlerFailedError, match="nobody eats that"):
            await cart.add("apple", 60)
        with pytest.raises(SoldOut) as caught:
            await cart.add("apple", 101)
        assert (caught.value.item, caught.value.left) == ("apple", 7)
        assert isinstance(caught.value, quark.HandlerFailedError)
        assert await cart.total() == 2 and await cart.add("apple") == 3


def test_a_failed_turn_of_a_thread_changes_nothing_and_four_pause(cluster_name):
    with blocking.Silo("a", membership=f"memory://{cluster_name}", actors=[Counter]) as silo:
        counter = silo.actor(Counter, "x")
        assert counter.increment() == 1
        for _ in range(4):
            with pytest.raises(quark.HandlerFailedError, match="ValueError: no"):
                counter.increment(fails=True)
        with pytest.raises(quark.ActivationFailedError, match="pauses"):
            counter.increment()
        time.sleep(1.1)
        assert counter.increment() == 2


async def test_interleaved_methods_run_beside_a_turn_and_take_turns(cluster_name):
    async with quark.Silo("a", membership=f"memory://{cluster_name}", actors=[Cart]) as silo:
        cart = silo.actor(Cart, "ann")
        await cart.add("apple", 2)
        Cart.holds, Cart.may_go_on = asyncio.Event(), asyncio.Event()
        waits = asyncio.ensure_future(cart.hold())
        await asyncio.wait_for(Cart.holds.wait(), LIMIT)
        adds = asyncio.ensure_future(cart.add_later("pear"))
        assert await cart.total() == 2
        assert not (await asyncio.wait([waits, adds], timeout=0.1))[0]
        Cart.may_go_on.set()
        assert (await waits, await adds) == (2, 3)


async def test_cycles_end_at_once_and_name_the_actors(cluster_name):
    url = f"memory://{cluster_name}"
    async with quark.Silo("a", membership=url, actors=[Cart]) as a, quark.Silo("b", membership=url, actors=[Cart]) as b:
        while len(a.silos()) < 2 or len(b.silos()) < 2:
            await asyncio.sleep(0.01)
        ids = [next(i for i in map(str, range(999)) if silo.owns("Cart", i)) for silo in (a, b)]
        here, there = ids
        with pytest.raises(quark.HandlerFailedError, match=f"Cart/{here} -> Cart/{there} -> Cart/{here}"):
            await a.actor(Cart, here).ask(there, "ask", back=here)
        asks = a.actor(Cart, here).ask(there, "add"), b.actor(Cart, there).ask(here, "add")
        ended = await asyncio.gather(*asks, return_exceptions=True)
        failed = [error for error in ended if isinstance(error, BaseException)]
        assert len(failed) == 1 and "wait for each other" in str(failed[0]), ended


async def test_a_failed_start_refuses_with_the_reason(cluster_name):
    async with quark.Silo("a", membership=f"memory://{cluster_name}", actors=[Cart]) as silo:
        with pytest.raises(quark.ActivationFailedError, match="RuntimeError: no database") as caught:
            await silo.actor(Cart, "broken").add("apple")
        assert caught.value.retryable and caught.value.delivered == "no"


async def test_bad_input_is_named_before_anything_runs(cluster_name):
    url = f"memory://{cluster_name}"
    async with quark.Silo("a", membership=url, actors=[Cart]) as silo, quark.Client(membership=url) as client:
        cart = client.actor("Cart", "ann", timeout=LIMIT)
        for call, text in [
            (cart.ad("apple"), "has no method 'ad'"),
            (cart.add(3), "item=3: expected str"),
            (cart.add("apple", number=1), "number"),
        ]:
            with pytest.raises(quark.InvalidArgumentError, match=text) as caught:
                await call
            assert caught.value.delivered == "no"
        assert await cart.add("apple", quantity=3) == 3
        assert silo.silos()[0].actors == ("Cart",)
    with pytest.raises(quark.InvalidArgumentError, match="Cart"):
        async with quark.Silo("b", membership=url, actors=[Cart], placement={"Cart": "random"}):
            pass
