"""What a worker costs its PostgreSQL, by the counters of the server, and how it is woken."""

import asyncio
import contextlib
import re
import time

import psycopg
import pytest

import quark
from boxes import each_store  # noqa: F401
from support import LIMIT, OwnRedis, gauge, own_postgres, until
from time_limits import keep_waiting

pytestmark = pytest.mark.one_python
NAMES = 100
#: A silo reads the orders of operators once a second, so the server's counters need no clock.
ORDERS, READY = "read_actor_1", "ready_tasks_11"
#: A worker with 8 slots reads 32 tasks ahead, and each name's share is rounded up.
WINDOW = 2 * (8 + 32)
START = (
    "SELECT count(quark.start_task('load_' || mod(n, %s), priority => %s, cluster => %s)) FROM generate_series(1, %s) n"
)

gate = None
began = []


def named(name):
    async def work() -> None:
        began.append(name)
        if gate is not None:
            await gate.acquire()

    return quark.task(name=name)(work)


TASKS = [named(f"load_{number}") for number in range(NAMES)]


@quark.task(retry=quark.Retry(attempts=1))
async def load_fails() -> None:
    raise RuntimeError("status 502: " + "ä" * 50_000 + " the end")


class Server:
    def __init__(self, url, connection, cluster):
        self.url, self.cluster, self._connection = url, cluster, connection

    def value(self, query, *values):
        return self._connection.execute(query, values or None).fetchone()[0]

    def count(self, column, statement=""):
        ours = "query ~ '^SELECT (answer|quark)' AND query ~ %s"
        query = f"SELECT coalesce(sum({column}), 0) FROM pg_stat_statements WHERE {ours}"
        return int(self.value(query, statement))

    def reset(self):
        self.value("SELECT pg_stat_statements_reset()")

    async def until(self, what, holds):
        end = time.monotonic() + 3 * LIMIT
        while not holds():
            keep_waiting(end, what)
            await asyncio.sleep(0.1)

    def start(self, count, names=1, priority=0):
        self.value(START, names, priority, self.cluster, count)

    def worker(self, tasks=TASKS, **options):
        return quark.Silo("a", membership=self.url, storage=self.url, cluster=self.cluster, tasks=tasks, **options)


@pytest.fixture(scope="module")
def counting_url():
    with own_postgres("--counting") as url, psycopg.connect(url, autocommit=True) as connection:
        connection.execute("CREATE EXTENSION pg_stat_statements")
        connection.execute(quark._quark.postgres_schema())
        yield url


@pytest.fixture
def server(counting_url, cluster_name):
    began.clear()
    with psycopg.connect(counting_url, autocommit=True) as connection:
        yield Server(counting_url, connection, cluster_name)


@contextlib.contextmanager
def gated():
    """Holds each task until the test lets one go."""
    global gate
    gate = asyncio.Semaphore(0)
    try:
        yield gate
    finally:
        gate = None


async def test_an_idle_worker_is_nearly_silent_with_many_names_and_old_failures(server):
    async with server.worker([*TASKS, load_fails]):
        for task in TASKS:
            await task.using(delay=3600).astart()
        for job in await asyncio.gather(*(load_fails.astart() for _ in range(20))):
            with pytest.raises(quark.JobFailed):
                await job.result(LIMIT)
            assert re.search(r"502: ä{4000,4100} … \(\d+ bytes left out\) … ä+ the end$", (await job.info()).error)
    # A poll may have come before a hint, and then that worker polls more often.
    async with server.worker([*TASKS, load_fails]) as silo:
        await until("the failures are counted", lambda: gauge(silo, "quark_jobs_troubled") == 20)
        # Only the second round counts, because the first one after a start may read the failures once more.
        for _ in range(2):
            server.reset()
            await server.until(
                "a census", lambda: server.count("calls", "newest_jobs.*") and server.count("calls", ORDERS) > 11
            )
        assert server.count("calls") <= 11 * server.count("calls", ORDERS)
        assert server.count("rows", READY) == server.count("calls", READY)
        assert server.count("rows", "newest_jobs") <= 4


async def test_a_poll_looks_once_at_each_name_and_priority_of_delayed_tasks(server):
    start = "quark.start_task('load_' || name, priority => priority, delay => '1 day', cluster => %s)"
    each = "generate_series(0, 99) name, generate_series(0, 9) priority"
    pairs = server.value(f"SELECT count({start}) FROM {each}", server.cluster)
    async with server.worker():
        await server.until("the first reads", lambda: server.count("calls", ORDERS) and server.count("calls", READY))
        server.reset()
        await server.until("some polls", lambda: server.count("calls", READY) >= 5)
        assert server.count("shared_blks_hit", READY) <= 6 * pairs * server.count("calls", READY)


async def rows_of_a_read(server, names):
    server.start(1_000, names)
    with gated() as held:
        async with server.worker(drain=0):
            await until("the slots are full", lambda: len(began) == 8)
            server.reset()
            for count in range(16, 216, 8):
                for _ in range(8):
                    held.release()
                await until("the next tasks", lambda count=count: len(began) == count)
            rows = server.count("rows", READY) / server.count("calls", READY)
            # Not equally often: a slot that gets free during a read takes what is left of the last one, of any name.
            assert set(began[:200]) == {f"load_{number}" for number in range(names)}
            # The name that has had a task last is the one that reads leave out.
            urgent, count = began[-1], len(began)
            job = await TASKS[int(urgent[5:])].using(priority=1).astart()
            server.reset()
            await server.until("two reads", lambda: server.count("calls", READY) >= 2)
            held.release()
            await until("the next task", lambda: len(began) > count)
            assert await job.status() == "running"
            return rows


@pytest.mark.parametrize("names", [1, NAMES])
async def test_a_read_of_a_backlog_fills_one_window_however_many_names_take_turns(server, names):
    assert await rows_of_a_read(server, names) <= WINDOW


async def test_polls_stay_cheap_during_a_backup_and_the_health_names_it(server):
    with psycopg.connect(server.url, application_name="backup") as backup:
        backup.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        # As if they had run a minute ago.
        server.start(6_000)
        end = "UPDATE quark.job SET sent = sent - 60000, status = 'done', stage = 'ended', wakes = NULL"
        server.value(f"WITH run AS ({end} WHERE cluster = %s) SELECT 1", server.cluster)
        async with server.worker(TASKS[:1]) as silo:
            await until("the health names it", lambda: "application 'backup'" in str(silo.health.reason))
            server.reset()
            await server.until("some polls", lambda: server.count("calls", "has_new_tasks") >= 3)
            server.start(1)
            await until("the task runs", lambda: began)


async def test_the_health_names_a_transaction_that_has_written_and_not_the_later_snapshots(server):
    with psycopg.connect(server.url, application_name="forgotten") as forgotten, psycopg.connect(server.url) as later:
        forgotten.execute("SELECT pg_current_xact_id()")
        later.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        server._connection.execute(
            "DO $$ BEGIN FOR i IN 0..100000 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$"
        )
        async with server.worker(TASKS[:1]) as silo:
            await until("the health names one", lambda: "vacuum" in str(silo.health.reason))
            assert "application 'forgotten'" in str(silo.health.reason)


async def test_a_start_sends_the_hint_that_a_worker_listens_for(server):
    channel, hint = quark._quark.postgres_hint(server.cluster, "load_0")
    async with server.worker(TASKS[:1]), await psycopg.AsyncConnection.connect(server.url, autocommit=True) as ear:
        await ear.execute(f"LISTEN {channel}")
        await TASKS[0].astart()
        async for heard in ear.notifies():
            if hint in heard.payload.split():
                break


async def test_behind_a_pooler_tasks_begin_and_nothing_listens(cluster_name):
    with (
        own_postgres("--pgbouncer") as url,
        psycopg.connect(url, autocommit=True, prepare_threshold=None) as connection,
    ):
        async with Server(url, connection, cluster_name).worker(TASKS[:1]):
            for _ in range(3):
                await (await TASKS[0].astart()).result(LIMIT)
            with contextlib.ExitStack() as stack:
                # Each takes another of the pooler's connections to the server.
                for _ in range(15):
                    other = stack.enter_context(psycopg.connect(url, prepare_threshold=None))
                    assert other.execute("SELECT pg_listening_channels()").fetchall() == []


async def test_tasks_begin_for_a_user_of_redis_without_channels():
    with OwnRedis("--user", "default", "on", "nopass", "~*", "resetchannels", "+@all") as redis:
        async with quark.Silo("a", membership="memory://no-channels", storage=redis.url, tasks=TASKS[:1]) as silo:
            await (await TASKS[0].astart()).result(LIMIT)
            assert silo.health


async def test_the_metric_counts_the_tasks_that_only_wait_for_a_worker(quark_cluster, each_store):
    @quark.task(queue="mail")
    async def load_ready(sleeps: bool = False) -> None:
        await (quark.sleep("night", 3600) if sleeps else asyncio.Event().wait())

    options = {"tasks": [load_ready], "max_tasks": 1, "drain": 0, **each_store}
    async with quark_cluster.silo("a", **options):
        for job in [await load_ready.astart(True), await load_ready.astart()]:
            await asyncio.wait_for(_has_begun(job), LIMIT)
    async with quark_cluster.silo("b", **options) as silo:
        await load_ready.using(delay=3600).astart()
        await asyncio.gather(*(load_ready.using(priority=-number).astart() for number in range(1, 4)))
        await until("they are counted", lambda: gauge(silo, "quark_tasks_ready") == 3)
        assert 'quark_tasks_ready{quark_actor_type="load_ready",quark_queue="mail"} 3' in silo.metrics_text()
        assert 0 < gauge(silo, "quark_tasks_ready_age_seconds") < 3600


async def _has_begun(job):
    while await job.status() == "queued":
        await asyncio.sleep(0.01)
