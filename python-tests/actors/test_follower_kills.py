"""The followers of one log, while its owners are killed. As a program, this file runs a silo until its standard input is closed."""

import asyncio
import contextlib
import itertools
import os
import subprocess
import sys
from pathlib import Path
from typing import Dict, List, Tuple

import pytest

import quark

pytestmark = pytest.mark.one_python

FOLLOWERS, KILLS = (1000, 10) if os.environ.get("QUARK_TEST_DEEP") else (50, 2)
WRITERS, CLIENTS = 3, 4
#: The entries between two kills, at least.
ENTRIES = 20
#: Seconds to wait for an event. Generous, because other tests keep the cores busy.
PATIENCE = 90.0


class Room(quark.Actor[None]):
    lines = quark.Log[str]()

    async def say(self, line: str) -> int:
        return self.lines.append(line)

    async def stored(self) -> List[str]:
        return await self.lines.read(0, 10_000)


@pytest.mark.timeout(900)
async def test_each_follower_sees_exactly_the_log_through_kills_of_its_owner(redis_url: str, cluster_name: str, tmp_path: Path):
    silos: Dict[str, asyncio.subprocess.Process] = {}
    #: The line at each position, according to the replies.
    said: List[Tuple[int, str]] = []
    progress, is_over = asyncio.Event(), False

    async def start(name: str) -> None:
        command = [sys.executable, "-m", "actors.test_follower_kills", name, redis_url, cluster_name, f"sqlite:{tmp_path}/rooms.db"]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        silos[name] = await asyncio.create_subprocess_exec(*command, cwd=Path(__file__).parents[1], **pipes)
        assert await asyncio.wait_for(silos[name].stdout.readline(), PATIENCE) == b"ready\n"

    async def kill(name: str) -> None:
        silo = silos.pop(name)
        silo.kill()
        await silo.communicate(b"")

    async def say(client: quark.Client, line: str) -> None:
        said.append((await client.actor(Room, "7", idempotency_key=line, timeout=PATIENCE).say(line), line))
        progress.set()

    async def write(writer: int) -> None:
        for number in itertools.takewhile(lambda _: not is_over, itertools.count()):
            await say(clients[writer], f"{writer}:{number}")
            await asyncio.sleep(0.02)  # Keeps the log short.

    async def follow(client: quark.Client) -> List[Tuple[int, str]]:
        seen = []
        async for entry in client.actor(Room, "7", timeout=PATIENCE).lines.follow(start=0):
            seen.append(entry)
            if entry[1] == "the end":
                break
        return seen

    async def some_entries() -> None:
        goal = len(said) + ENTRIES
        while len(said) < goal:
            progress.clear()
            await asyncio.wait_for(progress.wait(), PATIENCE)

    writers = followers = []
    try:
        await asyncio.gather(start("room-0"), start("room-1"))
        async with contextlib.AsyncExitStack() as stack:
            clients = [await stack.enter_async_context(quark.Client(membership=redis_url, cluster=cluster_name)) for _ in range(CLIENTS)]
            followers = [asyncio.ensure_future(follow(clients[number % CLIENTS])) for number in range(FOLLOWERS)]
            writers = [asyncio.ensure_future(write(writer)) for writer in range(WRITERS)]
            for number in range(KILLS):
                await some_entries()
                await kill(clients[0].owner("Room", "7"))
                await start(f"room-{number + 2}")
            await some_entries()
            is_over = True
            await asyncio.gather(*writers)
            await say(clients[0], "the end")
            seen = await asyncio.wait_for(asyncio.gather(*followers), PATIENCE)
            log = list(enumerate(await clients[0].actor(Room, "7").stored()))
        assert log == sorted(said)
        assert [number for number, entries in enumerate(seen) if entries != log] == []
        print(f"{len(seen)} followers have each seen {len(log)} entries through {KILLS} kills")
    finally:
        for task in (*writers, *followers):
            task.cancel()
        await asyncio.gather(*writers, *followers, return_exceptions=True)
        for name in list(silos):
            await kill(name)


async def main(name: str, membership: str, cluster: str, storage: str) -> None:
    async with quark.Silo(name, membership=membership, cluster=cluster, storage=storage, actors=[Room]):
        print("ready", flush=True)
        await asyncio.get_running_loop().run_in_executor(None, sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
