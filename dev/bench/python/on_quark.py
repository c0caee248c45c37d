"""The works of Quark in Python, through its public API and with its default settings."""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import gc
import itertools
import statistics
import sys
import uuid
from collections.abc import Mapping
from time import perf_counter
from typing import Union

import meter
import quark
import transfers
from meter import Figures, Load, check

Caller = Union[quark.Silo, quark.Client]

GOSSIP = "gossip://127.0.0.1:0"
SHORT, LONG = "7" * 64, "7" * 300

#: Futures by the keys of transfers. Each is resolved when the turn of its credit runs.
running_credits: dict[str, asyncio.Future[None]] = {}


async def handler(request: quark.Request) -> bytes:
    return request.payload


class Echo(quark.Actor[int]):
    async def echo(self, text: str) -> str:
        return text


@dataclasses.dataclass
class Page:
    writes: int = 0
    text: str = ""


class Note(quark.Actor[Page]):
    async def write(self, text: str) -> None:
        self.state.writes += 1
        self.state.text = text

    async def writes(self) -> int:
        return self.state.writes


class HotNote(Note):
    overlap_saves = True


class Room(quark.Actor[int]):
    lines = quark.Log[str]()

    async def write(self, text: str) -> None:
        self.lines.append(text)

    async def writes(self) -> int:
        return self.lines.end

    async def reads(self) -> int:
        """Reads the log, and returns how often the silo has read a collection from the store."""
        await self.lines.last(1)
        counts = (line for line in self.silo.metrics_text().splitlines() if "_count{" in line and '"read_items"' in line)
        return sum(int(line.split()[-1]) for line in counts)


@dataclasses.dataclass
class Book:
    balance: int = 0
    credits: int = 0


class Account(quark.Actor[Book]):
    async def transfer(self, to: str, amount: int, reference: str) -> None:
        self.state.balance -= amount
        self.enqueue(self.silo.actor(Account, to).deposit, amount, reference)

    async def deposit(self, amount: int, reference: str) -> None:
        self.state.balance += amount
        self.state.credits += 1
        if running := running_credits.pop(reference, None):
            running.set_result(None)

    async def credits(self) -> int:
        return self.state.credits


class Bank(transfers.Bank):
    """No reply tells that a message is stored. So the callers ask its receiver, whose answer comes after that commit."""

    def __init__(self, caller: Caller) -> None:
        self._caller = caller
        self._account = functools.lru_cache(maxsize=None)(lambda number: caller.actor(Account, str(number)))

    async def transfer(self, key: str, source: int, target: int) -> None:
        await self._caller.actor(Account, str(source), idempotency_key=key).transfer(str(target), 1, key)

    async def transfer_and_wait(self, key: str, source: int, target: int) -> None:
        running = running_credits[key] = asyncio.get_running_loop().create_future()
        await self.transfer(key, source, target)
        await running
        await self._account(target).credits()

    async def drain(self, credits: Mapping[int, int]) -> None:
        async def wait_for(account: int) -> None:
            while await self._account(account).credits() < credits[account]:
                await asyncio.sleep(0.002)

        await meter.for_each(credits, wait_for)

    async def stored(self) -> dict[int, tuple[int, int]]:
        return {int(account): (book.balance, book.credits) async for account, book in self._caller.states(Account)}


async def transfer(caller: Caller, load: Load) -> Figures:
    check(isinstance(caller, quark.Silo) or "wait" not in load.work, f"{load.work} needs the URL of a store")
    # With the key, each account gets its row in the store beforehand, like those of the peers.
    accounts = (caller.actor(Account, str(number), idempotency_key="opening") for number in range(load.size + 1))
    await meter.for_each(accounts, lambda account: account.credits())
    return await transfers.measure(Bank(caller), load)


async def call_handler(caller: Caller, load: Load) -> Figures:
    ids, payload = itertools.cycle(map(str, range(load.size))), SHORT.encode()

    async def one() -> None:
        check(await caller.call("Device", next(ids), "echo", payload) == payload, "a wrong reply")

    return await meter.measure(load, one)


async def echo(caller: Caller, load: Load) -> Figures:
    ids = itertools.cycle(map(str, range(load.size)))

    async def one() -> None:
        check(await caller.actor(Echo, next(ids)).echo(SHORT) == SHORT, "a wrong reply")

    await meter.for_each(range(load.size), lambda _: one())
    return await meter.measure(load, one)


async def write(caller: Caller, load: Load) -> Figures:
    kind = {"hot": HotNote, "append": Room}.get(load.work, Note)
    has_key, numbers, counted = load.work == "keyed", itertools.count(), []

    async def one() -> None:
        key = str(uuid.uuid4()) if has_key else None
        await caller.actor(kind, str(next(numbers) % load.size), idempotency_key=key).write(LONG)

    async def count(number: int) -> None:
        counted.append(await caller.actor(kind, str(number)).writes())

    await meter.for_each(range(load.size), lambda _: one())
    figures = await meter.measure(load, one)
    await meter.for_each(range(load.size), count)
    made = next(numbers)
    check(sum(counted) == made, f"the actors count {sum(counted)} of {made} writes; was the store empty?")
    return figures


async def follow(caller: Caller, load: Load) -> Figures:
    """Appends one entry after the other, each when all followers have the last one."""
    room, call_times = caller.actor(Room, "followed"), []
    # None for each entry that a follower gets, and the task of one that has failed.
    arrivals: asyncio.Queue[asyncio.Task[None] | None] = asyncio.Queue()

    async def follower() -> None:
        async with room.lines.follow(start=0) as lines:
            async for _ in lines:
                arrivals.put_nowait(None)

    async def one() -> None:
        began = perf_counter()
        await room.write(LONG)
        call_times.append(perf_counter() - began)
        for _ in range(load.size):
            if failed := await arrivals.get():
                failed.result()

    followers = [asyncio.create_task(follower()) for _ in range(load.size)]
    for task in followers:
        task.add_done_callback(arrivals.put_nowait)
    await one()
    before = await room.reads()
    figures = await meter.measure(load, one)
    reads = await room.reads() - before - 1
    check(reads >= 0, "the metrics count no reads")
    for task in followers:
        task.cancel()
    await asyncio.wait(followers)
    return {**figures, "call_ms": statistics.median(call_times) * 1000, "reads": reads, "entries": len(call_times) - 1}


def used_bytes() -> int:
    gc.collect()
    with open("/proc/self/status", encoding="ascii") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("VmRSS:")) * 1024


async def memory(caller: Caller, load: Load) -> Figures:
    idle = used_bytes()
    # The first actors cause allocations that all share.
    await meter.for_each(range(1000), lambda number: caller.actor(Echo, f"first-{number}").echo(""))
    before = used_bytes()
    await meter.for_each(range(load.size), lambda number: caller.actor(Echo, str(number)).echo(""))
    return {"idle_bytes": idle, "actor_bytes": (used_bytes() - before) / load.size}


WORKS = {
    "handler": call_handler,
    "echo": echo,
    **dict.fromkeys(["write", "keyed", "hot", "append"], write),
    **dict.fromkeys(transfers.WORKS, transfer),
    "follow": follow,
    "memory": memory,
}


def silo_on(store: str) -> quark.Silo:
    if store == "none":
        return quark.Silo("silo", membership=GOSSIP, storage=None, handler=handler, actors=[Echo, Note])
    return quark.Silo("silo", membership=GOSSIP, storage=store, actors=[Note, HotNote, Room, Account])


async def serve(store: str) -> None:
    async with silo_on(store) as silo:
        print(f"ready {GOSSIP}?seed={silo.silos()[0].labels['quark.gossip']}", flush=True)
        await asyncio.to_thread(sys.stdin.read)


async def measure(url: str, load: Load) -> Figures:
    async with quark.Client(membership=url) if url.startswith(GOSSIP) else silo_on(url) as caller:
        return await WORKS[load.work](caller, load)
