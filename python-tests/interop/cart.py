"""The cart that README.md in this folder describes, in Python."""

import asyncio
import dataclasses
import sys
from typing import Dict, List, Optional

import quark


@dataclasses.dataclass
class Basket:
    items: Dict[str, int] = dataclasses.field(default_factory=dict)


class Cart(quark.Actor[Basket]):
    async def add(self, item: str, quantity: int) -> int:
        before = self.state.items.get(item, 0)
        await asyncio.sleep(0.001)
        self.state.items[item] = before + quantity
        return before + quantity

    async def take(self, item: str) -> int:
        if self.state.items.get(item, 0) == 0:
            raise quark.ActorError(f"no {item} left")
        self.state.items[item] -= 1
        return self.state.items[item]

    async def give(self, to: str, item: str) -> int:
        await self.take(item)
        return await self.silo.actor(Cart, to).add(item, 1)

    async def where(self) -> str:
        return self.silo.silo_id


@dataclasses.dataclass
class Sample:
    floats: List[float] = dataclasses.field(default_factory=list)
    numbers: Dict[int, int] = dataclasses.field(default_factory=dict)
    texts: Dict[str, Optional[str]] = dataclasses.field(default_factory=dict)
    parts: "List[Sample]" = dataclasses.field(default_factory=list)
    data: bytes = b""


class Locker(quark.Actor[Sample]):
    async def swap(self, sample: Sample) -> Sample:
        held, self.state = self.state, sample
        return held

    async def touch(self) -> None:
        self.state.floats.append(0.1)
        self.state.data += b"\xff"


async def main() -> None:
    silo_id, membership, cluster, storage = sys.argv[1:]
    loop = asyncio.get_running_loop()
    async with quark.Silo(silo_id, membership=membership, cluster=cluster, storage=storage, actors=[Cart, Locker]):
        print("ready", flush=True)
        await loop.run_in_executor(None, sys.stdin.read)


asyncio.run(main())
