"""Measures an echo between two processes, in the same way for each library. `cargo xtask bench --calls` runs it twice:

    python calls.py LIBRARY serve                                       prints its address, and ends with its input
    python calls.py LIBRARY ADDRESS SERVER_PID CALLERS BYTES SECONDS    prints the figures as a line of JSON

The module `calls_LIBRARY` has two asynchronous context managers. `serve()` yields an address, and `connect(address)`
a function that takes the type, id, method and payload of a call, and returns an awaitable of the reply.
With `notify` after SECONDS, Quark sends one-way requests instead. The sender waits for room, so the rate is that of
the handler.
"""

from __future__ import annotations

import asyncio
import importlib
import json
import os
import sys
import time
from pathlib import Path
from types import ModuleType

import uvloop

from meter import Figures, Load, check, measure

IDS = [f"actor-{number}" for number in range(1000)]


def processor_seconds(server: int) -> float:
    """Returns the processor time of this process and the server together."""
    user, system = Path(f"/proc/{server}/stat").read_text().rpartition(")")[2].split()[11:13]
    return time.process_time() + (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


async def serve(library: ModuleType) -> None:
    async with library.serve() as address:
        print("ready", address, flush=True)
        await asyncio.to_thread(sys.stdin.read)


async def make_calls(library: ModuleType, address: str, server: int, load: Load) -> Figures:
    payload, made = os.urandom(load.size), 0
    is_one_way = load.work == "notify"
    async with (library.connect_one_way if is_one_way else library.connect)(address) as call:

        async def echo() -> None:
            nonlocal made
            made += 1
            reply = await call("Counter", IDS[made % len(IDS)], "increment", payload)
            check(is_one_way or reply == payload, "a reply differs from its request")

        # The first call connects, which is not to be counted.
        await echo()
        made, before = 0, processor_seconds(server)
        rate = (await measure(load, echo))["rate"]
        return {"rate": rate, "processor_us": (processor_seconds(server) - before) / made * 1e6}


def main(words: list[str]) -> None:
    if words[1:] != ["serve"] and len(words) != 6 and words[6:] != ["notify"]:
        sys.exit(__doc__)
    library = importlib.import_module(f"calls_{words[0]}")
    if words[1] == "serve":
        uvloop.run(serve(library))
    else:
        address, server, callers, size, seconds = words[1:6]
        load = Load("notify" if words[6:] else "call", int(callers), int(size), float(seconds))
        print(json.dumps(uvloop.run(make_calls(library, address, int(server), load))))


if __name__ == "__main__":
    main(sys.argv[1:])
