"""Quark's tasks and other queues, each with one task that takes a number. None would lose it in a crash."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor

import meter
import quark
from on_quark import GOSSIP
from peers import POOL, pool_of

#: The number of tasks that a worker takes at once.
SLOTS = 400


class Queue:
    """A queue as one process sees it, which either starts tasks or is their worker. A task only calls ``run``."""

    #: Roughly the tasks a second of a worker. It only sets the length of the backlog.
    pace: int

    def __init__(self, url: str, run: Callable[[int], None]) -> None:
        self._url, self._run = url, run

    def opened(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Prepares the empty store and this process for starts."""
        raise NotImplementedError

    async def start(self, number: int) -> None:
        """Returns when the task is stored."""
        raise NotImplementedError

    async def fill(self, count: int) -> None:
        """Starts the tasks with the numbers below ``count``. This is not measured."""
        await meter.for_each(range(count), self.start)

    async def work(self) -> None:
        """Runs tasks for ever."""
        raise NotImplementedError

    async def settle(self) -> None:
        """Does now what the store would otherwise do during the measurement."""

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

    async def settle(self) -> None:
        await self.pool.execute("ANALYZE")

    async def is_busy(self) -> bool:
        return await self.pool.fetchval(f"SELECT EXISTS (SELECT {self.BUSY})")

    async def done(self) -> int:
        return await self.pool.fetchval(f"SELECT count(*) {self.DONE}")


class Quark(OnPostgres):
    """An `async def` task. Its callers have no silo, only `QUARK_STORAGE`. Only the slots differ from the defaults."""

    pace, slots = 8000, SLOTS
    JOBS = "FROM quark.jobs WHERE cluster = 'quark' AND type = 'nothing'"
    BUSY, DONE = f"{JOBS} AND status IN ('queued', 'running', 'waiting')", f"{JOBS} AND status = 'done'"

    def __init__(self, url: str, run: Callable[[int], None]) -> None:
        super().__init__(url, run)
        os.environ["QUARK_STORAGE"] = url
        self._task = quark.task(self._function())

    def _function(self) -> Callable[[int], object]:
        async def nothing(number: int) -> None:
            self._run(number)

        return nothing

    async def start(self, number: int) -> None:
        await self._task.astart(number)

    async def fill(self, count: int) -> None:
        # The first start creates the store.
        await self.start(0)
        rest = "SELECT count(quark.start_task('nothing', jsonb_build_array(n))) FROM generate_series(1, $1) n"
        await self.pool.execute(rest, count - 1)

    async def work(self) -> None:
        async with quark.Silo("worker", membership=GOSSIP, storage=self._url, tasks=[self._task], max_tasks=self.slots):
            await asyncio.Event().wait()


class QuarkOnThreads(Quark):
    """The same with a `def` task, for which each slot is a thread."""

    pace, slots = 4000, 100

    def _function(self) -> Callable[[int], object]:
        def nothing(number: int) -> None:
            self._run(number)

        return nothing


class Pgqueuer(OnPostgres):
    """A pool for the callers, one connection for the worker, and large batches, as its guide advises for short tasks.

    It runs a whole batch at once, so that has the size of the slots. Its further limit, which costs time, stays off.
    """

    pace, options = 8000, {"batch_size": SLOTS}
    BUSY, DONE = "FROM pgqueuer", "FROM pgqueuer_log WHERE status = 'successful'"

    @contextlib.asynccontextmanager
    async def opened(self) -> AsyncIterator[None]:
        from pgqueuer import AsyncpgPoolDriver, Queries

        async with super().opened(), pool_of(self._url, POOL) as pool:
            self._queries = Queries(AsyncpgPoolDriver(pool))
            await self._queries.install()
            await self._queries.optimize_autovacuum()
            yield

    async def start(self, number: int) -> None:
        await self._queries.enqueue("nothing", b"%d" % number)

    async def fill(self, count: int) -> None:
        await self._queries.enqueue(["nothing"] * count, [b"%d" % number for number in range(count)], [0] * count)

    async def work(self) -> None:
        import asyncpg
        from pgqueuer import AsyncpgDriver, Job, Queries, QueueManager

        manager = QueueManager(Queries(AsyncpgDriver(await asyncpg.connect(self._url))))

        @manager.entrypoint("nothing")
        async def nothing(job: Job) -> None:
            self._run(int(job.payload))

        await manager.run(**self.options)


class PgqueuerWithDefaults(Pgqueuer):
    pace, options = 2000, {}


class Procrastinate(OnPostgres):
    """An `async def` task, psycopg with a pool, and a worker that listens for notifications and has the slots."""

    pace = 200
    JOBS = "FROM procrastinate_jobs WHERE status"
    BUSY, DONE = f"{JOBS} IN ('todo', 'doing')", f"{JOBS} = 'succeeded'"

    def __init__(self, url: str, run: Callable[[int], None]) -> None:
        from procrastinate import App, PsycopgConnector

        async def nothing(number: int) -> None:
            run(number)

        super().__init__(url, run)
        self._app = App(connector=PsycopgConnector(conninfo=url, min_size=POOL, max_size=POOL))
        self._task = self._app.task(name="nothing")(nothing)

    @contextlib.asynccontextmanager
    async def opened(self) -> AsyncIterator[None]:
        async with super().opened(), self._app.open_async():
            await self._app.schema_manager.apply_schema_async()
            yield

    async def start(self, number: int) -> None:
        await self._task.defer_async(number=number)

    async def work(self) -> None:
        async with self._app.open_async():
            await self._app.run_worker_async(concurrency=SLOTS)


class Celery(Queue):
    """Redis as the broker. Callers share a pool of threads, because a start blocks.

    The worker has the pool `solo`, which is one process. As its guide advises for short tasks, it prefetches many,
    and stores no results. With `acks_late`, a task stays in Redis until it has run, and its removal is its stored end.
    """

    pace = 500

    def __init__(self, url: str, run: Callable[[int], None]) -> None:
        import celery
        import redis

        def nothing(number: int) -> None:
            run(number)

        super().__init__(url, run)
        self._app = celery.Celery(broker=url, broker_pool_limit=POOL, worker_prefetch_multiplier=SLOTS)
        self._task = self._app.task(name="nothing", acks_late=True, ignore_result=True)(nothing)
        self._redis, self._started = redis.Redis.from_url(url), 0

    @contextlib.asynccontextmanager
    async def opened(self) -> AsyncIterator[None]:
        with ThreadPoolExecutor(POOL) as self._threads:
            yield

    async def start(self, number: int) -> None:
        await asyncio.wrap_future(self._threads.submit(self._task.delay, number))
        self._started += 1

    async def work(self) -> None:
        alone = {"without_gossip": True, "without_mingle": True, "without_heartbeat": True}
        self._app.Worker(pool="solo", concurrency=1, quiet=True, redirect_stdouts=False, **alone).start()

    async def is_busy(self) -> bool:
        return await self.done() < self._started

    async def done(self) -> int:
        return self._started - sum(self._redis.pipeline().llen("celery").hlen("unacked").execute())


PEERS = {
    "quark-def": QuarkOnThreads,
    "pgqueuer": Pgqueuer,
    "pgqueuer-defaults": PgqueuerWithDefaults,
    "procrastinate": Procrastinate,
    "celery": Celery,
}
