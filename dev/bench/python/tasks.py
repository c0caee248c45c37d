"""Measures tasks that do nothing, with each of `task_queues.py`. The worker is one further process."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import os
import random
import sys
import threading
from collections.abc import AsyncIterator, Callable
from statistics import median
from subprocess import PIPE
from time import monotonic

import meter
import task_queues
import workers
from meter import Figures, Load, check
from task_queues import OnPostgres, Queue

#: The shortest and the longest pause between the starts for an idle worker, in seconds. After shorter ones, Quark's
#: worker would still poll faster than when it is idle.
PAUSES = (0.25, 0.35)


def queue_of(peer: str | None, url: str, run: Callable[[int], None]) -> Queue:
    return (task_queues.PEERS[peer] if peer else task_queues.Quark)(url, run)


async def work(peer: str | None, url: str, count: int) -> None:
    """Is the worker. It prints a line at its first and its last run, and all runs when its standard input is closed."""
    runs: list[tuple[int, float]] = []
    ordinals = itertools.count(1)

    def run(number: int) -> None:
        runs.append((number, monotonic()))
        if next(ordinals) in (1, count):
            print(flush=True)

    def end_with_input() -> None:
        sys.stdin.read()
        print(json.dumps(runs), flush=True)
        os._exit(0)

    threading.Thread(target=end_with_input, daemon=True).start()
    await queue_of(peer, url, run).work()


class Worker:
    """The process that runs the tasks with the numbers below ``count``. Its monotonic clock is that of the callers."""

    #: After `running`: when each task has begun, by its number, and when all ends were stored.
    began: dict[int, float]
    ended: float

    @contextlib.asynccontextmanager
    async def running(self, queue: Queue, count: int) -> AsyncIterator[None]:
        """Enters once the first task has begun. Leaves when all have ended, and checks that each has run once."""
        command = [sys.executable, *sys.argv, f"--worker={count}"]
        process = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE)
        try:
            check(await process.stdout.readline() == b"\n", "the worker has run no task")
            yield
            check(await process.stdout.readline() == b"\n", "the worker has not run all tasks")
            # Only now, so that these queries take no time from the worker.
            self.ended = monotonic()
            while await queue.is_busy():
                await asyncio.sleep(0.005)
                self.ended = monotonic()
        finally:
            process.stdin.close()
            output, _ = await process.communicate()
        runs, done = json.loads(output), await queue.done()
        check(sorted(number for number, _ in runs) == list(range(count)), "not each task has run once")
        check(done == count, f"{done} of {count} tasks are stored as done; was the store empty?")
        self.began = dict(runs)


async def starts(queue: Queue, load: Load) -> Figures:
    """Starts tasks without a worker."""
    numbers = itertools.count()
    return await meter.measure(load, lambda: queue.start(next(numbers)))


async def backlog(queue: Queue, load: Load) -> Figures:
    """The rate from the beginning of the first task until the end of the last one is stored."""
    count, worker = max(2, round(queue.pace * load.seconds)), Worker()
    await queue.fill(count)
    await queue.settle()
    async with worker.running(queue, count):
        pass
    return {"rate": count / (worker.ended - min(worker.began.values()))}


async def wait(queue: Queue, load: Load) -> Figures:
    """The time from the call that starts a task to the beginning of its run. The first task does not count."""
    count, worker, sent = 2 + round(load.seconds / median(PAUSES)), Worker(), {}
    await queue.start(0)
    async with worker.running(queue, count):
        await asyncio.sleep(load.seconds * meter.WARM_UP)
        for number in range(1, count):
            await asyncio.sleep(random.uniform(*PAUSES))
            sent[number] = monotonic()
            await queue.start(number)
    return {"ms": median(worker.began[number] - time for number, time in sent.items()) * 1000}


async def idle(queue: Queue, load: Load) -> Figures:
    """The transactions a second of an idle worker, between two tasks."""
    assert isinstance(queue, OnPostgres)
    await queue.start(0)
    async with Worker().running(queue, 2):
        figures = await workers.transactions_a_second(queue.pool, load.seconds)
        await queue.start(1)
    return figures


WORKS = {"task-idle": idle, "task-start": starts, "task-backlog": backlog, "task-wait": wait}


async def measure(peer: str | None, url: str, load: Load) -> Figures:
    queue = queue_of(peer, url, lambda _: check(False, "a task has run in its caller"))
    async with queue.opened():
        return await WORKS[load.work](queue, load)
