"""Measures tasks that do nothing, with Quark and `other_queues.py`. One further process is the worker.

The size of the load is the number of its slots.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import os
import random
import sys
import threading
from collections.abc import AsyncIterator, Awaitable, Callable
from statistics import median
from subprocess import PIPE
from time import monotonic, process_time

import meter
import other_queues
import task_queues
import workers
from meter import Figures, Load, check
from task_queues import OnPostgres, Queue

#: The shortest and the longest pause between the starts for an idle worker, in seconds. After shorter ones, Quark's
#: worker would still poll faster than when it is idle.
PAUSES = (0.25, 0.35)
#: The number of starts in bulk, and of those in one transaction.
IN_BULK, IN_TRANSACTION = 15_000, 2_000
#: With no more slots, a backlog is shorter, because it drains more slowly.
FEW_SLOTS = 32

PEERS = {
    "quark-def": task_queues.QuarkOnThreads,
    "quark-expiring": task_queues.QuarkWithExpiry,
    "quark-keyed": task_queues.QuarkWithKeys,
    "quark-sql": task_queues.QuarkThroughSql,
    "quark-tenants": task_queues.QuarkWithTenants,
    "pgqueuer": other_queues.Pgqueuer,
    "pgqueuer-defaults": other_queues.PgqueuerWithDefaults,
    "awa": other_queues.Awa,
    "oban": other_queues.Oban,
    "procrastinate": other_queues.Procrastinate,
    "celery": other_queues.Celery,
}


def queue_of(peer: str | None, url: str, load: Load, run: Callable[[int], None]) -> Queue:
    return (PEERS[peer] if peer else task_queues.Quark)(url, load.size, run)


async def work(peer: str | None, url: str, load: Load, count: int) -> None:
    """Is the worker. It prints a line at its first and its last run, and all runs when its standard input is closed."""
    runs: list[tuple[int, float]] = []
    ordinals, used = itertools.count(1), []

    def run(number: int) -> None:
        runs.append((number, monotonic()))
        if next(ordinals) in (1, count):
            used.append(process_time())
            print(flush=True)

    def end_with_input() -> None:
        sys.stdin.read()
        print(json.dumps([runs, used[-1] - used[0]]), flush=True)
        os._exit(0)

    threading.Thread(target=end_with_input, daemon=True).start()
    await queue_of(peer, url, load, run).work()


class Worker:
    """The process that runs the tasks with the numbers below ``count``. Its monotonic clock is that of the callers."""

    #: After `running`: when each task has begun, by its number, and when all ends were stored.
    began: dict[int, float]
    ended: float
    #: Its processor time between the first and the last task.
    used: float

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
        (runs, self.used), done = json.loads(output), await queue.done()
        check(sorted(number for number, _ in runs) == list(range(count)), "not each task has run once")
        check(done == count, f"{done} of {count} tasks are stored as done; was the store empty?")
        self.began = dict(runs)


async def starts(queue: Queue, load: Load) -> Figures:
    """Starts tasks without a worker."""
    numbers = itertools.count()
    return await meter.measure(load, lambda: queue.start(next(numbers)))


async def _rate_of(start: Callable[[range], Awaitable[None]], count: int) -> Figures:
    await start(range(-100, 0))
    began = monotonic()
    await start(range(count))
    return {"rate": count / (monotonic() - began)}


async def backlog(queue: Queue, load: Load) -> Figures:
    """The rate from the beginning of the first task until the end of the last one is stored, and the cost of a task."""
    count = max(2, round(queue.pace * load.seconds / (1 if load.size > FEW_SLOTS else 3)))
    worker, written = Worker(), await queue.written()
    await queue.start_in_bulk(range(count))
    await queue.settle()
    async with worker.running(queue, count):
        pass
    return {
        "rate": count / (worker.ended - min(worker.began.values())),
        "worker_us": worker.used / count * 1e6,
        "wal_bytes": (await queue.written() - written) / count,
    }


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


WORKS: dict[str, Callable[[Queue, Load], Awaitable[Figures]]] = {
    "task-start": starts,
    "task-start-many": lambda queue, load: _rate_of(queue.start_in_bulk, IN_BULK),
    "task-start-transaction": lambda queue, load: _rate_of(queue.start_in_transaction, IN_TRANSACTION),
    "task-backlog": backlog,
    "task-wait": wait,
    "task-idle": idle,
}


async def measure(peer: str | None, url: str, load: Load) -> Figures:
    queue = queue_of(peer, url, load, lambda _: check(False, "a task has run in its caller"))
    async with queue.opened():
        return await WORKS[load.work](queue, load)
