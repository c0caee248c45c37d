"""Prints what links through PostgreSQL cost, beside direct ones: `python dev/bench/python/links.py URL`.

It needs a database that nothing else uses. Three silos run in processes, first as on one machine, then as on three.
"""

import asyncio
import contextlib
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator

import psycopg

import quark

SILOS = ["a", "b", "c"]
#: Seconds. Sessions report their statistics once a second, or after ten idle ones.
IDLE = 30


async def echo(request: quark.Request) -> bytes:
    return request.payload


async def serve(url: str, name: str) -> None:
    async def ask_all(request: quark.Request) -> None:
        await asyncio.gather(*(silo.call(other, "1", "echo") for other in SILOS))

    async with quark.Silo(name, membership=url, handlers={name: echo, f"{name}.asker": ask_all}) as silo:
        print("ready", flush=True)
        await asyncio.to_thread(sys.stdin.read)


@contextlib.contextmanager
def cluster(url: str, is_spread: bool) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for name in SILOS:
            environment = {**os.environ, "QUARK_MACHINE": name} if is_spread else None
            command = [sys.executable, __file__, url, name]
            silo = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            assert stack.enter_context(silo).stdout and silo.stdout.readline() == b"ready\n"
        yield


async def median_ms(client: quark.Client, calls: int, pause: float) -> float:
    times = []
    for number in range(calls):
        await asyncio.sleep(pause * (1 + number / calls))
        began = time.perf_counter()
        await client.call("a", "1", "echo", b"x" * 100)
        times.append(time.perf_counter() - began)
    return 1000 * statistics.median(times)


def transactions(url: str) -> int:
    with psycopg.connect(url) as connection:
        [(count,)] = connection.execute("SELECT xact_commit FROM pg_stat_database WHERE datname = current_database()")
    return int(count)


async def main(url: str) -> None:
    for title, is_spread in ("direct", False), ("through the database", True):
        with cluster(url, is_spread):
            async with quark.Client(membership=url) as client:
                await asyncio.sleep(1)
                await asyncio.gather(*(client.call(f"{name}.asker", "1", "ask") for name in SILOS))
                busy, rested = await median_ms(client, 300, 0), await median_ms(client, 21, 0.4)
            await asyncio.sleep(3)
            before = transactions(url)
            await asyncio.sleep(IDLE)
            idle = (transactions(url) - before) / IDLE / len(SILOS)
        print(f"{title}: a call {busy:.1f} ms, after a pause {rested:.1f} ms, an idle silo {idle:.1f} transactions/s")


if __name__ == "__main__":
    asyncio.run(serve(*sys.argv[1:]) if len(sys.argv) > 2 else main(sys.argv[1]))
