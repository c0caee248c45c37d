"""Silos with carts in processes of their own: ``cart_silos.py ID MEMBERSHIP CLUSTER [STORAGE]`` runs one until its standard input
is closed. It prints ``ready ENDPOINT``, then ``ID REASON`` for each cart that is deactivated. With ``CART_VERSION=2``
in the environment, it runs `NextCart`, whose state has another schema; with ``hot``, `HotCart`; with
``measured``, `MeasuredCart`.
"""

import asyncio
import ctypes
import dataclasses
import gc
import os
import signal
import sys
from typing import Any, Dict, List, Optional

import quark

#: Seconds for a silo to start or leave. Generous, because other tests keep the cores busy.
PATIENCE = 30.0


@dataclasses.dataclass
class Basket:
    items: Dict[str, int] = dataclasses.field(default_factory=dict)


class Cart(quark.Actor[Basket]):
    def upgrade(self, schema: int, data: Any) -> Any:
        return {"items": data["counts"]} if schema == 2 else None

    async def add(self, item: str, quantity: int = 1) -> int:
        count = self.state.items.get(item, 0)
        await asyncio.sleep(0)
        self.state.items[item] = count + quantity
        return count + quantity

    async def items(self) -> Dict[str, int]:
        return self.state.items

    async def on_deactivate(self, reason: str) -> None:
        print(self.id, reason, flush=True)


class Mallinfo(ctypes.Structure):
    _fields_ = [(name, ctypes.c_int) for name in "arena ordblks smblks hblks hblkhd usmblks fsmblks uordblks fordblks keepcost".split()]


class MeasuredCart(Cart):
    type_name = "Cart"

    async def trim_heap(self) -> int:
        """Frees what glibc keeps from the busiest moment so far, and returns the KiB that are in use."""
        gc.collect()
        glibc = ctypes.CDLL(None)
        glibc.mallinfo.restype = Mallinfo
        glibc.malloc_trim(0)
        heap = glibc.mallinfo()
        return (heap.uordblks + heap.hblkhd) // 1024


@dataclasses.dataclass
class NextBasket:
    counts: Dict[str, int] = dataclasses.field(default_factory=dict)


class NextCart(quark.Actor[NextBasket]):
    type_name, schema = "Cart", 2

    def upgrade(self, schema: int, data: Any) -> Any:
        return {"counts": data["items"]} if schema == 1 else None

    async def add(self, item: str) -> int:
        self.state.counts[item] = self.state.counts.get(item, 0) + 1
        return self.state.counts[item]


class HotCart(quark.Actor[int]):
    overlap_saves = True
    added = quark.Log[str]()

    async def add(self, item: str) -> int:
        self.state += 1
        return self.added.append(item)

    async def items(self) -> List[str]:
        items = await self.added.read(0, 10_000)
        assert len(items) == self.state
        return items


class Process:
    """The process of a silo."""

    def __init__(self, silo_id: str, membership: str, cluster: str, storage: Optional[str] = None) -> None:
        self.silo_id = silo_id
        self._arguments = [silo_id, membership, cluster, *([storage] if storage else [])]
        self.endpoint: "asyncio.Future[str]" = asyncio.get_running_loop().create_future()
        #: The line ``ID REASON`` of each cart that was deactivated.
        self.ends: List[str] = []

    async def start(self) -> "Process":
        pipe = asyncio.subprocess.PIPE
        program = [sys.executable, "-W", "error", __file__, *self._arguments]
        self._process = await asyncio.create_subprocess_exec(*program, stdin=pipe, stdout=pipe)
        self.pid = self._process.pid
        self._reading = asyncio.ensure_future(self._read())
        await asyncio.wait_for(asyncio.shield(self.endpoint), PATIENCE)
        return self

    async def _read(self) -> None:
        async for line in self._process.stdout:
            words = line.decode().split()
            if words[0] == "ready":
                self.endpoint.set_result(words[1])
            else:
                self.ends.append(" ".join(words))
        if not self.endpoint.done():
            self.endpoint.set_exception(RuntimeError(f"{self.silo_id} did not start"))

    def client(self) -> quark.Client:
        """Creates a client that knows only this silo."""
        return quark.Client(membership=f"static://{self.silo_id}@{self.endpoint.result()}", cluster=self._arguments[2])

    async def leave(self) -> None:
        self._process.stdin.close()
        assert await asyncio.wait_for(self._process.wait(), PATIENCE) == 0, f"{self.silo_id} did not leave well"
        await self._reading

    async def kill(self) -> None:
        if self._process.returncode is None:
            self._process.send_signal(signal.SIGKILL)
        await self._process.wait()
        await self._reading

    async def __aenter__(self) -> "Process":
        return await self.start()

    async def __aexit__(self, *error: Any) -> None:
        await self.kill()


async def main(silo_id: str, membership: str, cluster: str, storage: Optional[str] = None) -> None:
    cart = {"2": NextCart, "hot": HotCart, "measured": MeasuredCart}.get(os.environ.get("CART_VERSION", ""), Cart)
    async with quark.Silo(silo_id, membership=membership, cluster=cluster, actors=[cart], storage=storage) as silo:
        print("ready", silo.endpoint, flush=True)
        await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
