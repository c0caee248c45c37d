"""What the benchmark asks of a task queue, and how Quark does it. The one task takes a number."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Callable, Iterable
from typing import Any

import meter
import quark
import quark.sql
from on_quark import GOSSIP
from peers import pool_of


class Queue:
    """A queue as one process sees it, which either starts tasks or is their worker. A task only calls ``run``."""

    #: Roughly the tasks a second of a worker with hundreds of slots. It only sets the length of the backlog.
    pace: int

    def __init__(self, url: str, slots: int, run: Callable[[int], None]) -> None:
        self._url, self._slots, self._run = url, slots, run

    def opened(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Prepares the empty store and this process for starts."""
        raise NotImplementedError

    async def start(self, number: int) -> None:
        """Returns when the task is stored."""
        raise NotImplementedError

    async def start_in_bulk(self, numbers: Iterable[int]) -> None:
        """Starts these tasks in the fastest way that the queue documents."""
        await meter.for_each(numbers, self.start)

    async def start_in_transaction(self, numbers: Iterable[int]) -> None:
        """Starts these tasks one by one, in one transaction of the application."""
        raise NotImplementedError

    async def work(self) -> None:
        """Runs tasks for ever, and no more at once than it has slots."""
        raise NotImplementedError

    async def settle(self) -> None:
        """Does now what the store would otherwise do during the measurement."""

    async def written(self) -> int:
        """Returns the position of the store's write-ahead log, in bytes."""
        return 0

    async def is_busy(self) -> bool:
        """Returns whether the store has a task that has not ended."""
        raise NotImplementedError

    async def done(self) -> int:
        """Returns the number of tasks that are stored as successful."""
        raise NotImplementedError


class OnPostgres(Queue):
    #: The ends of queries for the tasks that have not ended, and for the successful ones.
    BUSY: str
    DONE: str

    @contextlib.asynccontextmanager
    async def opened(self) -> AsyncIterator[None]:
        async with pool_of(self._url, 1) as self.pool:
            yield

    @contextlib.asynccontextmanager
    async def _transaction(self) -> AsyncIterator[Any]:
        async with self.pool.acquire() as connection, connection.transaction():
            yield connection

    async def settle(self) -> None:
        await self.pool.execute("ANALYZE")

    async def written(self) -> int:
        return await self.pool.fetchval("SELECT pg_current_wal_insert_lsn()")

    async def is_busy(self) -> bool:
        return await self.pool.fetchval(f"SELECT EXISTS (SELECT {self.BUSY})")

    async def done(self) -> int:
        return await self.pool.fetchval(f"SELECT count(*) {self.DONE}")


class Quark(OnPostgres):
    """An `async def` task. Its callers have no silo, only `QUARK_STORAGE`. Only the slots differ from the defaults."""

    pace = 6000
    JOBS = "FROM quark.jobs WHERE cluster = 'quark' AND type = 'nothing'"
    BUSY, DONE = f"{JOBS} AND status IN ('queued', 'running', 'waiting')", f"{JOBS} AND status = 'done'"

    def __init__(self, url: str, slots: int, run: Callable[[int], None]) -> None:
        super().__init__(url, slots, run)
        os.environ["QUARK_STORAGE"] = url
        self._task = quark.task(self._function())

    def _function(self) -> Callable[[int], object]:
        async def nothing(number: int) -> None:
            self._run(number)

        return nothing

    def _task_for(self, number: int) -> Any:
        return self._task

    @contextlib.asynccontextmanager
    async def opened(self) -> AsyncIterator[None]:
        async with super().opened():
            # Its start creates the store.
            await quark.task(name="other")(self._function()).astart(0)
            yield

    async def start(self, number: int) -> None:
        await self._task_for(number).astart(number)

    async def start_in_bulk(self, numbers: Iterable[int]) -> None:
        await quark.astart_many(self._task_for(number).prepare(number) for number in numbers)

    async def start_in_transaction(self, numbers: Iterable[int]) -> None:
        async with self._transaction() as connection:
            for number in numbers:
                await quark.sql.start(connection, self._task_for(number), number)

    async def work(self) -> None:
        async with quark.Silo(membership=GOSSIP, storage=self._url, tasks=[self._task], max_tasks=self._slots):
            await asyncio.Event().wait()


class QuarkWithTenants(Quark):
    """The same with 100 fairness keys, over which the tasks are spread evenly."""

    def _task_for(self, number: int) -> Any:
        return self._task.using(fairness_key=f"tenant {number % 100}")


class QuarkWithKeys(Quark):
    """The same with a new idempotency key for each start. Its starts work on any store."""

    def _task_for(self, number: int) -> Any:
        return self._task.using(idempotency_key=f"order {number}")

    def opened(self) -> contextlib.AbstractAsyncContextManager[None]:
        return super().opened() if self._url.startswith("postgres") else contextlib.nullcontext()


class QuarkWithExpiry(Quark):
    """The same with tasks that expire."""

    def _task_for(self, number: int) -> Any:
        return self._task.using(expires=3600)


class QuarkThroughSql(Quark):
    """The same, but its starts in bulk are part of a transaction of the application."""

    async def start_in_bulk(self, numbers: Iterable[int]) -> None:
        async with self._transaction() as connection:
            await quark.sql.start_many(connection, (self._task.prepare(number) for number in numbers))


class QuarkOnThreads(Quark):
    """The same with a `def` task, for which each slot is a thread."""

    pace = 4000

    def _function(self) -> Callable[[int], object]:
        def nothing(number: int) -> None:
            self._run(number)

        return nothing
