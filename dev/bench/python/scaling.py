"""Measures operations whose time must not grow with what is there already. The size of the load is that amount."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from time import perf_counter
from typing import Any

import quark
from meter import Figures, Load
from on_quark import GOSSIP

#: The number of operations that are timed.
TIMED = 200


async def _time_of_each(operation: Callable[[int], Awaitable[object]], numbers: range) -> Figures:
    began = perf_counter()
    for number in numbers:
        await operation(number)
    return {"ms": (perf_counter() - began) / len(numbers) * 1000}


async def _time_of_last(operation: Callable[[int], Awaitable[object]], count: int) -> Figures:
    """Makes the operation ``count`` times, and times the last twentieth."""
    await _time_of_each(operation, range(count - count // 20))
    return await _time_of_each(operation, range(count - count // 20, count))


def _task(name: str) -> Any:
    async def nothing() -> None: ...

    return quark.task(name=name)(nothing)


async def among_names(url: str, size: int) -> Figures:
    """From the start of a task to its result, one after the other, on a worker with so many names."""
    tasks = [_task(f"task{number}") for number in range(size)]

    async def run(number: int) -> None:
        await (await tasks[number * 7 % size].astart()).result()

    async with quark.Silo(membership=GOSSIP, storage=url, tasks=tasks):
        await _time_of_each(run, range(TIMED))
        return await _time_of_each(run, range(TIMED, 3 * TIMED))


async def keyed_signals(url: str, size: int) -> Figures:
    """A signal with a key, for a job that reads each, and has had so many before."""

    @quark.task
    async def listen() -> None:
        for number in range(size):
            await quark.until(f"event {number}", signal="event")

    async with quark.Silo(membership=GOSSIP, storage=url, tasks=[listen]):
        job = await listen.astart()
        return await _time_of_last(lambda number: job.signal("event", idempotency_key=str(number)), size)


async def delayed_starts(url: str, size: int) -> Figures:
    """A delayed start of an id that has so many of them already."""
    task = _task("later")
    async with quark.Silo(membership=GOSSIP, storage=url, tasks=[task]):
        return await _time_of_last(lambda number: task.using(id="ann", delay=3600 + number).astart(), size)


WORKS = {"task-names": among_names, "task-signals": keyed_signals, "task-delays": delayed_starts}


async def measure(url: str, load: Load) -> Figures:
    os.environ["QUARK_STORAGE"] = url
    return await WORKS[load.work](url, load.size)
