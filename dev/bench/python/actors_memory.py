"""Measures the memory of live actors, each with a cart that holds an item, and of the same carts without actors."""

import asyncio
import dataclasses
import gc
import json
import sys
from typing import Dict, List

import quark


@dataclasses.dataclass
class Basket:
    items: Dict[str, int] = dataclasses.field(default_factory=dict)


class Cart(quark.Actor[Basket]):
    async def add(self, item: str) -> int:
        self.state.items[item] = self.state.items.get(item, 0) + 1
        return len(self.state.items)


@dataclasses.dataclass
class PlainCart:
    id: str
    state: Basket


def used() -> int:
    """Returns the memory of this process in bytes."""
    gc.collect()
    with open("/proc/self/statm", encoding="ascii") as numbers:
        return int(numbers.read().split()[1]) * 4096


async def add_to_all(silo: quark.Silo, first: int, count: int) -> None:
    for start in range(first, first + count, 1000):
        await asyncio.gather(*(silo.actor(Cart, str(number)).add("apple") for number in range(start, start + 1000)))


async def main(count: int) -> None:
    before = used()
    plain: List[PlainCart] = [PlainCart(str(number), Basket({"apple": 1})) for number in range(count)]
    of_objects = used() - before
    del plain
    async with quark.Silo("a", membership="memory://memory", actors=[Cart]) as silo:
        await add_to_all(silo, 0, 10_000)  # Keeps one-time allocations out of the measurement.
        before = used()
        for _ in range(2):
            await add_to_all(silo, 10_000, count)
        of_actors = used() - before
    print(json.dumps({"actor_bytes": of_actors / count, "object_bytes": of_objects / count}))


asyncio.run(main(int(sys.argv[1])))
