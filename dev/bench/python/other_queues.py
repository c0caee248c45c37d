"""The queues that Quark is compared with, each as its guide advises for short tasks. None loses one in a crash."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import AsyncIterator, Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from peers import POOL, pool_of
from task_queues import OnPostgres, Queue


class Pgqueuer(OnPostgres):
    """A pool for the callers, and one connection for the worker. Its batches are the largest that its limit allows."""

    pace = 6000
    BUSY, DONE = "FROM pgqueuer", "FROM pgqueuer_log WHERE status = 'successful'"

    def _options(self) -> dict[str, int]:
        return {"batch_size": self._slots // 2, "max_concurrent_tasks": self._slots}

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

    async def start_in_bulk(self, numbers: Iterable[int]) -> None:
        payloads = [b"%d" % number for number in numbers]
        await self._queries.enqueue(["nothing"] * len(payloads), payloads, [0] * len(payloads))

    async def start_in_transaction(self, numbers: Iterable[int]) -> None:
        from pgqueuer import AsyncpgDriver, Queries

        async with self._transaction() as connection:
            queries = Queries(AsyncpgDriver(connection))
            for number in numbers:
                await queries.enqueue("nothing", b"%d" % number)

    async def work(self) -> None:
        import asyncpg
        from pgqueuer import AsyncpgDriver, Job, Queries, QueueManager

        manager = QueueManager(Queries(AsyncpgDriver(await asyncpg.connect(self._url))))

        @manager.entrypoint("nothing")
        async def nothing(job: Job) -> None:
            self._run(int(job.payload))

        await manager.run(**self._options())


class PgqueuerWithDefaults(Pgqueuer):
    """It fetches ten tasks at a time, and runs any number at once."""

    pace = 2000

    def _options(self) -> dict[str, int]:
        return {}


@dataclasses.dataclass
class Nothing:
    number: int


class Awa(OnPostgres):
    """COPY for starts in bulk, and a worker that claims as many tasks at a time as it has slots."""

    pace, _started = 3000, 0

    def _new_client(self) -> Any:
        import awa

        client = awa.AsyncClient(self._url, max_connections=POOL)

        @client.task(Nothing)
        async def nothing(job: Any) -> None:
            self._run(job.args.number)

        return client

    @contextlib.asynccontextmanager
    async def opened(self) -> AsyncIterator[None]:
        async with super().opened(), self._new_client() as self._client:
            await self._client.migrate()
            # The first worker switches a new database to Awa's faster storage.
            await self._client.start([("default", 1)])
            await self._client.shutdown()
            yield

    async def start(self, number: int) -> None:
        await self._client.insert(Nothing(number))
        self._started += 1

    async def start_in_bulk(self, numbers: Iterable[int]) -> None:
        await self._client.enqueue_many_copy(jobs := [Nothing(number) for number in numbers])
        self._started += len(jobs)

    async def start_in_transaction(self, numbers: Iterable[int]) -> None:
        from awa.bridge import insert_job

        async with self._transaction() as connection:
            for number in numbers:
                await insert_job(connection, Nothing(number))

    async def work(self) -> None:
        client = self._new_client()
        await client.start([{"name": "default", "max_workers": self._slots, "claim_batch_size": self._slots}])
        await asyncio.Event().wait()

    async def is_busy(self) -> bool:
        return await self.done() < self._started

    async def done(self) -> int:
        """Its count of completed jobs can leave some out."""
        queues = await self._client.queue_stats()
        return self._started - sum(max(queue.total_queued, queue.running) + queue.failed for queue in queues)


class Oban(OnPostgres):
    """Oban for Python, with a pool of psycopg."""

    pace = 2000
    BUSY, DONE = "FROM oban_jobs WHERE state IN ('available', 'executing')", "FROM oban_jobs WHERE state = 'completed'"

    def __init__(self, url: str, slots: int, run: Callable[[int], None]) -> None:
        import oban

        @oban.worker()
        class Worker:
            async def process(self, job: oban.Job) -> None:
                run(job.args["number"])

        super().__init__(url, slots, run)
        self._worker: Any = Worker

    @contextlib.asynccontextmanager
    async def _connected(self, queues: dict[str, int]) -> AsyncIterator[None]:
        import oban

        async with await oban.Oban.create_pool(self._url, min_size=POOL, max_size=POOL) as self._connections:
            self._oban = oban.Oban(pool=self._connections, queues=queues)
            yield

    @contextlib.asynccontextmanager
    async def opened(self) -> AsyncIterator[None]:
        import oban.schema

        async with super().opened(), self._connected({}):
            await oban.schema.install(self._connections)
            yield

    async def start(self, number: int) -> None:
        await self._oban.enqueue(self._worker.new({"number": number}))

    async def start_in_bulk(self, numbers: Iterable[int]) -> None:
        await self._oban.enqueue_many([self._worker.new({"number": number}) for number in numbers])

    async def start_in_transaction(self, numbers: Iterable[int]) -> None:
        async with self._connections.connection() as connection, connection.transaction():
            for number in numbers:
                await self._oban.enqueue(self._worker.new({"number": number}), conn=connection)

    async def work(self) -> None:
        async with self._connected({"default": self._slots}), self._oban:
            await asyncio.Event().wait()


class Procrastinate(OnPostgres):
    """An `async def` task, psycopg with a pool, and a worker that listens for notifications."""

    pace = 200
    JOBS = "FROM procrastinate_jobs WHERE status"
    BUSY, DONE = f"{JOBS} IN ('todo', 'doing')", f"{JOBS} = 'succeeded'"

    def __init__(self, url: str, slots: int, run: Callable[[int], None]) -> None:
        from procrastinate import App, PsycopgConnector

        async def nothing(number: int) -> None:
            run(number)

        super().__init__(url, slots, run)
        self._app = App(connector=PsycopgConnector(conninfo=url, min_size=POOL, max_size=POOL))
        self._task = self._app.task(name="nothing")(nothing)

    @contextlib.asynccontextmanager
    async def opened(self) -> AsyncIterator[None]:
        async with super().opened(), self._app.open_async():
            await self._app.schema_manager.apply_schema_async()
            yield

    async def start(self, number: int) -> None:
        await self._task.defer_async(number=number)

    async def start_in_bulk(self, numbers: Iterable[int]) -> None:
        await self._task.batch_defer_async(*({"number": number} for number in numbers))

    async def work(self) -> None:
        async with self._app.open_async():
            await self._app.run_worker_async(concurrency=self._slots)


class Celery(Queue):
    """Redis as the broker. Callers share a pool of threads, because a start blocks.

    The worker has the pool `solo`, which is one process. As its guide advises for short tasks, it prefetches as many
    as the others have slots, and stores no results. With `acks_late`, a task stays in Redis until it has run.
    """

    pace = 500

    def __init__(self, url: str, slots: int, run: Callable[[int], None]) -> None:
        import celery
        import redis

        def nothing(number: int) -> None:
            run(number)

        super().__init__(url, slots, run)
        self._app = celery.Celery(broker=url, broker_pool_limit=POOL, worker_prefetch_multiplier=slots)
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
