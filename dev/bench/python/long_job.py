"""The time of a long job that is often suspended, beside that of one with a fifth of its steps.

The job is a `def` task that waits for signals. Only such a job is suspended at once, because it would block a thread.
"""

from __future__ import annotations

import asyncio
from time import perf_counter

import quark
from meter import Figures, Load, check
from on_quark import GOSSIP

#: The number of steps after which the job waits.
STRETCH = 100


async def measure(url: str, load: Load) -> Figures:
    loop, ended_runs = asyncio.get_running_loop(), asyncio.Queue()
    made: list[int] = []

    @quark.task
    def long(steps: int) -> None:
        try:
            for number in range(1, steps + 1):
                quark.step(f"step {number}", made.append, number).blocking()
                if number % STRETCH == 0:
                    quark.until(f"after {number}").blocking()
        finally:
            loop.call_soon_threadsafe(ended_runs.put_nowait, None)

    async def time_ms(steps: int) -> float:
        made.clear()
        began, job = perf_counter(), await long.astart(steps)
        for number in range(STRETCH, steps + 1, STRETCH):
            await ended_runs.get()
            check(len(made) == number, f"a run has ended after {len(made)} steps instead of {number}")
            # A job that waits and is not suspended has the status "running".
            while await job.status() != "waiting":
                await asyncio.sleep(0.001)
            await job.signal(f"after {number}")
        await job.result()
        ms = (perf_counter() - began) * 1000
        await ended_runs.get()
        check(made == list(range(1, steps + 1)), "not each step has run once")
        return ms

    async with quark.Silo("silo", membership=GOSSIP, storage=url, tasks=[long]):
        await time_ms(STRETCH)
        return {"few_ms": await time_ms(load.size // 5), "many_ms": await time_ms(load.size)}
