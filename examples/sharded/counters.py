"""A silo with counters that outlive it.

``counters.py ID REDIS_URL CLUSTER`` runs until its standard input is closed. It prints the name and the value of each counter
that is activated here.
"""

import asyncio
import sys

import quark


class Counter(quark.Actor[int]):
    async def add(self, by: int = 1) -> int:
        self.state += by
        return self.state

    async def on_activate(self) -> None:
        print(self.id, self.state, flush=True)


async def main(silo_id: str, url: str, cluster: str) -> None:
    async with quark.Silo(silo_id, membership=url, storage=url, cluster=cluster, actors=[Counter]):
        print("ready", flush=True)
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
