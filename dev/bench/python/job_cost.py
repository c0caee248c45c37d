"""Prints what a job of five steps costs a PostgreSQL on this machine. It needs Linux, and an empty database.

To compare two wheels, run it with each: `python dev/bench/python/job_cost.py URL`.
"""

import asyncio
import sys
import uuid
from pathlib import Path

import psycopg

import quark

#: The numbers of callers, and of their jobs.
LOADS = {1: 500, 64: 3200}


async def work(number: int) -> int:
    return number


class Flow(quark.Actor[int]):
    @quark.job
    async def run(self) -> int:
        return sum([await quark.step(f"step {number}", work, number) for number in range(5)])


def used(url: str) -> tuple[float, int]:
    """Returns the seconds of processor time that the server's other processes have had, and its position in the WAL."""
    with psycopg.connect(url) as connection:
        pids = connection.execute("SELECT pid FROM pg_stat_activity WHERE pid <> pg_backend_pid()").fetchall()
        [(position,)] = connection.execute("SELECT pg_current_wal_lsn() - '0/0'").fetchall()
    times = [Path(f"/proc/{pid}/schedstat") for (pid,) in pids]
    return sum(int(time.read_text().split()[0]) for time in times if time.exists()) / 1e9, int(position)


async def main(url: str) -> None:
    async def call(times: int) -> None:
        for _ in range(times):
            assert await silo.actor(Flow, str(uuid.uuid4()), timeout=60).run() == 10

    async with quark.Silo(membership="memory://cost", storage=url, actors=[Flow]) as silo:
        await asyncio.gather(*(call(5) for _ in range(64)))
        for callers, jobs in LOADS.items():
            before = used(url)
            await asyncio.gather(*(call(jobs // callers) for _ in range(callers)))
            seconds, wal = (new - old for new, old in zip(used(url), before))
            print(
                f"{quark.__version__}, {callers} callers: {1000 * seconds / jobs:.2f} ms and {wal / jobs:.0f} B of WAL"
            )


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
