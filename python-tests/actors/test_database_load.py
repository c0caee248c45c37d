"""What a worker costs its database, by the counters of the server, and how it is woken."""

import asyncio
import collections
import contextlib
import os
import re
import subprocess
import sys
import time
from datetime import datetime, timezone

import psycopg
import pytest
import redis

import quark
import quark.sql
from boxes import each_store  # noqa: F401
from support import LIMIT, OwnRedis, ends_well, gauge, own_postgres, until
from time_limits import keep_waiting

pytestmark = pytest.mark.one_python
NAMES = 100
#: A silo reads the orders of operators once a second, so the server's counters need no clock.
ORDERS = "read_actor"
READY, HAS_NEW = "read_tasks", "has_new_tasks"
BUFFERS = "shared_blks_hit + shared_blks_read"
#: A worker with 8 slots reads 32 tasks ahead, and each name's share is rounded up.
WINDOW = 2 * (8 + 32)
START = (
    "SELECT count(quark.start_task('load_' || mod(n, %s), priority => %s, cluster => %s)) FROM generate_series(1, %s) n"
)

gate = None
began = []


def named(name):
    async def work(error: str = "", label: str = "") -> None:
        if error:
            raise RuntimeError(error)
        began.append(label or name)
        if gate is not None:
            await gate.acquire()

    return quark.task(name=name, retry=quark.Retry(attempts=1))(work)


TASKS = [named(f"load_{number}") for number in range(NAMES)]


@quark.task(retry=quark.Retry(attempts=1))
async def load_fails() -> None:
    raise RuntimeError("status 502: " + "ä" * 50_000 + " the end")


@quark.task
async def load_waits() -> None:
    await quark.until("go")


class Server:
    def __init__(self, url, connection, cluster):
        self.url, self.cluster, self._connection = url, cluster, connection

    def value(self, query, *values):
        return self._connection.execute(query, values or None).fetchone()[0]

    def counts(self, column, statement=""):
        """Returns a sum and the number of calls. Both are of one instant, since the worker keeps polling."""
        ours = "query ~ '^SELECT (answer|quark)' AND query ~ %s"
        query = f"SELECT ARRAY[sum({column}), sum(calls)] FROM pg_stat_statements WHERE {ours}"
        return [int(value or 0) for value in self.value(query, statement)]

    def count(self, column, statement=""):
        return self.counts(column, statement)[0]

    def mean(self, column, statement):
        total, calls = self.counts(column, statement)
        return total / calls

    def reset(self):
        self.value("SELECT pg_stat_statements_reset()")

    async def until(self, what, holds):
        end = time.monotonic() + 3 * LIMIT
        while not holds():
            keep_waiting(end, what)
            await asyncio.sleep(0.1)

    def start(self, count, names=1, priority=0):
        self.value(START, names, priority, self.cluster, count)

    def add_ended(self, count):
        """As if they had run a minute ago."""
        self.start(count)
        end = "UPDATE quark.job SET sent = sent - 60000, status = 'done', stage = 'ended', wakes = NULL"
        self.value(f"WITH run AS ({end} WHERE cluster = %s AND type = 'load_0') SELECT 1", self.cluster)

    @contextlib.contextmanager
    def backup(self):
        with psycopg.connect(self.url, application_name="backup") as backup:
            backup.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
            self.add_ended(6_000)
            yield

    def worker(self, tasks=TASKS, **options):
        return quark.Silo("a", membership=self.url, storage=self.url, cluster=self.cluster, tasks=tasks, **options)


@contextlib.contextmanager
def counting_postgres(*options):
    with own_postgres("--counting", *options) as url, psycopg.connect(url, autocommit=True) as connection:
        connection.execute("CREATE EXTENSION pg_stat_statements")
        connection.execute(quark._quark.postgres_schema())
        yield url


@pytest.fixture(scope="module")
def counting_url():
    with counting_postgres() as url:
        yield url


@pytest.fixture
def server(counting_url, cluster_name):
    began.clear()
    with psycopg.connect(counting_url, autocommit=True) as connection:
        server = Server(counting_url, connection, cluster_name)
        server.reset()
        yield server


@contextlib.contextmanager
def gated():
    """Holds each task until the test lets one go."""
    global gate
    gate = asyncio.Semaphore(0)
    try:
        yield gate
    finally:
        gate = None


@pytest.fixture
def starts_here(server, monkeypatch):
    monkeypatch.setenv("QUARK_STORAGE", server.url)
    monkeypatch.setenv("QUARK_CLUSTER", server.cluster)


@pytest.mark.usefixtures("starts_here")
async def test_a_new_key_costs_a_start_no_read_and_a_repeated_one_a_single_read(server):
    async def statements(start):
        server.reset()
        await start
        return server.count("calls", "commit_"), server.count("calls", "read_")

    first, second = (TASKS[0].using(idempotency_key=key) for key in "ab")
    await first.astart()
    assert await statements(second.astart()) == (1, 0)
    assert await statements(second.astart()) == (2, 1)
    assert await statements(quark.astart_many([second.prepare()])) == (1, 2)


@pytest.mark.usefixtures("starts_here")
async def test_a_list_of_starts_gives_the_index_their_expiries(server):
    expiries = None, 3600, datetime(2099, 1, 1, tzinfo=timezone.utc)
    await quark.astart_many(TASKS[0].using(expires=expires).prepare() for expires in expiries)
    query = "SELECT ARRAY[count(expires), count(*) FILTER (WHERE expires IN (sent + 3600000, 4070908800000))]"
    assert server.value(f"{query} FROM quark.job WHERE cluster = %s", server.cluster) == [2, 2]


async def test_an_idle_worker_is_nearly_silent_with_many_names_and_old_failures(server):
    async with server.worker([*TASKS, load_fails]):
        for task in TASKS:
            await task.using(delay=3600).astart()
        for job in await asyncio.gather(*(load_fails.astart() for _ in range(20))):
            with pytest.raises(quark.JobFailed):
                await job.result(LIMIT)
            assert re.search(r"502: ä{4000,4100} … \(\d+ bytes left out\) … ä+ the end$", (await job.info()).error)
        for job in await asyncio.gather(*(task.astart("502") for task in TASKS)):
            with pytest.raises(quark.JobFailed):
                await job.result(LIMIT)
    # A hint may have come too late, and then that worker polls more often.
    async with server.worker([*TASKS, load_fails]) as silo:
        await server.until("the failures are counted", lambda: gauge(silo, "quark_jobs_troubled") == 20 + NAMES)
        # Only the second round counts, because the first one after a start may read the failures once more.
        for _ in range(2):
            server.reset()
            await server.until(
                "a census", lambda: server.count("calls", "newest_jobs.*") and server.count("calls", ORDERS) > 11
            )
        assert server.count("calls") <= 9 * server.count("calls", ORDERS)
        assert server.mean("rows", READY) == server.mean("rows", "newest_jobs") == 1


async def test_the_polls_of_an_idle_worker_also_find_the_signals_of_transactions(server):
    async with server.worker([load_waits]):
        job = await load_waits.using(id=1).astart()
        await asyncio.wait_for(_has_status(job, "waiting"), LIMIT)
        await server.until("the worker is at rest", lambda: server.count("calls", ORDERS) > 2)
        server.reset()
        await server.until("12 polls", lambda: server.count("calls", READY) >= 12)
        assert server.count("calls", "SELECT quark.has_intake") <= 2
        assert server.value("SELECT quark.signal_task('load_waits', '1', 'go', cluster => %s)", server.cluster)
        await job.result(LIMIT)


async def test_a_poll_looks_once_at_each_name_and_priority_of_delayed_tasks(server):
    start = "quark.start_task('load_' || name, priority => priority, delay => '1 day', cluster => %s)"
    each = "generate_series(0, 99) name, generate_series(0, 9) priority"
    pairs = server.value(f"SELECT count({start}) FROM {each}", server.cluster)
    async with server.worker():
        await server.until("the first reads", lambda: server.count("calls", ORDERS) and server.count("calls", READY))
        server.reset()
        await server.until("some polls", lambda: server.count("calls", READY) >= 5)
        assert server.mean(BUFFERS, READY) <= 6 * pairs


async def rows_of_a_read(server, names):
    server.start(1_000, names)
    with gated() as held:
        async with server.worker(drain=0):
            await until("the slots are full", lambda: len(began) == 8)
            server.reset()
            for count in range(16, 216, 8):
                # A faster worker rightly reads further ahead.
                await asyncio.sleep(0.02)
                for _ in range(8):
                    held.release()
                await until("the next tasks", lambda count=count: len(began) == count)
            rows = server.mean("rows", READY)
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


def entries_of_a_read(server, queues=()):
    """Returns the number of entries in indexes and tables that the server passes for one read of a worker."""
    passed = "SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class WHERE relname ~ '^job'"
    values = "%s, '{load_0}', '{16}', '{-100}', quark.now_ms(), '{}', %s, %s, '{}', '{}', '{}'"
    read = f"SELECT count(*) FROM quark.routed_tasks({values})"
    with server._connection.transaction():
        before = server.value(passed)
        server.value(read, server.cluster, int(not queues), list(queues))
        return server.value(passed) - before


def add_routed(server, count, queue="NULL", key="NULL", wakes="0"):
    """Copies the row of one start, which is faster than starting. The columns are SQL, in which `n` counts."""
    first = server.value("SELECT quark.start_task('load_0', cluster => %s)", server.cluster).split(":")[1]
    kept = "cluster, type, part, sender, sent, method, encoding, priority, is_task, arguments, body, is_first"
    server._connection.execute(
        f"""WITH first AS (DELETE FROM quark.job WHERE cluster = %s AND id = %s RETURNING *)
        INSERT INTO quark.job (journal, number, job, id, queue, fairness_key, wakes, stage, is_delayed, {kept})
        SELECT nextval('quark.numbers'), nextval('quark.numbers'), uuid_send(gen_random_uuid()), id || n,
            {queue}, {key}, {wakes}, stage, is_delayed, {kept}
        FROM first, generate_series(1, %s) n""",
        [server.cluster, first, count],
    )
    server._connection.execute("VACUUM ANALYZE quark.job")


async def behind_one_tenant(server, backlog):
    """Returns how many tasks begin before another tenant's, and the entries and the rows of a read."""
    began.clear()
    add_routed(server, backlog, key="'big'")
    entries = entries_of_a_read(server)
    async with server.worker(TASKS[:1], drain=0):
        await until("the backlog runs", lambda: len(began) > 50)
        server.reset()
        ahead = 0
        for key in ("a", "small", None):
            job = await TASKS[0].using(fairness_key=key).astart(label="other")
            since = len(began)
            await job.result(LIMIT)
            ahead = max(ahead, began.index("other") - since)
            began.remove("other")
        rows = server.mean("rows", READY)
    assert len(began) < backlog
    server._connection.execute("DELETE FROM quark.job WHERE cluster = %s", [server.cluster])
    return ahead, entries, rows


async def test_the_backlog_of_one_tenant_neither_holds_up_another_nor_costs_more_rows(server):
    sizes = (1_000, 100_000 if os.environ.get("QUARK_TEST_DEEP") else 4_000)
    few, many = [await behind_one_tenant(server, size) for size in sizes]
    print(f"behind {sizes}: tasks ahead, entries of a read, rows of a read: {few} {many}")
    assert max(few[0], many[0]) <= 4 * 8
    assert many[1] <= few[1] < 40
    # Twice the slots, and the other tenant's.
    assert max(few[2], many[2]) <= 2 * 8 + 1


def test_a_read_passes_over_no_other_queues_and_no_keys_that_sleep(server):
    add_routed(server, 300, queue="'other'")
    add_routed(server, 300, queue="'big'", key="n", wakes="quark.now_ms() + 3600000")
    add_routed(server, 300, key="n")
    server.start(300)
    assert entries_of_a_read(server, ["big"]) < 15


def test_a_read_of_all_queues_costs_no_more_among_many(server):
    add_routed(server, 300, queue="'q' || mod(n, 2)")
    few = entries_of_a_read(server)
    add_routed(server, 300, queue="'r' || n")
    assert entries_of_a_read(server) <= few < 40


def test_a_read_finds_a_tenant_behind_a_backlog_that_was_due_at_a_time_and_passes_over_none_of_it(server):
    add_routed(server, 1_000, key="CASE WHEN n < 1000 THEN 'big' ELSE 'small' END", wakes="n")
    values = "%s, '{load_0}', '{16}', '{-100}', quark.now_ms(), '{}', 1, '{}', '{}', '{}', '{}'"
    keys = server.value(f"SELECT array_agg(fairness_key) FROM quark.routed_tasks({values})", server.cluster)
    assert keys == ["big", "small", *["big"] * 14]
    assert entries_of_a_read(server) < 80


async def test_behind_a_backup_a_worker_reads_as_far_ahead_with_fairness_keys_as_without(server):
    add_routed(server, 4_000, key="mod(n, 4)")
    with psycopg.connect(server.url) as backup:
        backup.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        ours = "FROM quark.job WHERE cluster = %s"
        older_half = f"DELETE {ours} AND number < (SELECT avg(number) {ours})"
        server._connection.execute(older_half, [server.cluster] * 2)
        server.reset()
        async with server.worker(TASKS[:1], drain=0):
            await until("many have run", lambda: len(began) >= 400)
    server._connection.execute(f"DELETE {ours}", [server.cluster])
    assert server.mean("rows", READY) > 2 * 8 + 1


@contextlib.contextmanager
def behind_a_backup(server, ended, waiting, **columns):
    """Adds tasks, of which the first have run while a snapshot was open."""
    add_routed(server, ended + waiting, **columns)
    ours = "FROM quark.job WHERE cluster = %s"
    with psycopg.connect(server.url) as backup:
        backup.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        first = f"DELETE {ours} AND number IN (SELECT number {ours} ORDER BY number LIMIT {ended})"
        server._connection.execute(first, [server.cluster] * 2)
        yield
    server._connection.execute(f"DELETE {ours}", [server.cluster])


async def test_behind_a_backup_a_read_costs_few_more_buffers_with_fairness_keys_than_without(server):
    ended, buffers = 30_000 if os.environ.get("QUARK_TEST_DEEP") else 10_000, []
    for key in ("NULL", "mod(n, 100)"):
        began.clear()
        with behind_a_backup(server, ended, 2_000, key=key), gated() as held:
            async with server.worker(TASKS[:1], drain=0):
                # The first reads find out that they are dear.
                for reads in (4, 10):
                    server.reset()
                    while server.count("calls", READY) < reads:
                        count = len(began) + 8
                        for _ in range(8):
                            held.release()
                        await until("the next tasks", lambda count=count: len(began) >= count)
                buffers.append(server.mean(BUFFERS, READY))
    print(f"buffers of a read after {ended} tasks, without keys and with 100: {buffers[0]:.0f}, {buffers[1]:.0f}")
    assert buffers[1] <= 4 * buffers[0]


@pytest.mark.parametrize("queues", [[], ["q"]])
def test_a_guess_of_the_front_changes_nothing_that_a_read_finds(server, queues):
    columns = {"key": "mod(n, 7)", "queue": "CASE WHEN mod(n, 3) = 0 THEN 'q' END"}
    due = "CASE mod(n, 11) WHEN 0 THEN n WHEN 1 THEN quark.now_ms() + 3600000 ELSE 0 END"
    with behind_a_backup(server, 100, 3_300, **columns, wakes=due):
        ours = "WHERE cluster = %s"
        raised = "CASE WHEN wakes > 0 THEN 2 * mod(number / 2, 2) ELSE (mod(number, 500) < 2)::int4 END"
        server._connection.execute(f"UPDATE quark.job SET priority = {raised} {ours}", [server.cluster])
        first = server.value(f"SELECT min(number) FROM quark.job {ours}", server.cluster)
        values = "%s, '{load_0}', '{200}', '{-100}', quark.now_ms(), '{}', 1, %s, '{}', '{}', '{}', %s"
        plain, *guessed = [
            server.value(f"SELECT array_agg(number) FROM quark.routed_tasks({values})", server.cluster, queues, front)
            for front in (None, 0, first, first + 500, 2**63 - 1)
        ]
        assert len(plain) > 400 and guessed == [plain] * 4


def test_a_read_of_a_backlog_that_was_due_at_a_time_costs_no_more_if_tenants_have_many_sleeping_tasks(server):
    values = "%s, '{load_0}', '{16}', '{-100}', quark.now_ms(), '{}', 1, '{}', '{}', '{}', '{}'"
    read, pages = f"SELECT array_agg(fairness_key) FROM quark.routed_tasks({values})", []
    fetched = "SELECT pg_stat_get_xact_blocks_fetched('quark.job_timed'::regclass)"
    add_routed(server, 41, key="CASE WHEN n <= 40 THEN 3 ELSE 7 END", wakes="n")
    for sleeping in (1_000, 10_000):
        add_routed(server, sleeping, key="mod(n, 10)", wakes="quark.now_ms() + 3600000")
        with server._connection.transaction():
            before = server.value(fetched)
            assert server.value(read, server.cluster)[:16] == ["3", "7", *["3"] * 14]
            pages.append(server.value(fetched) - before)
    server._connection.execute("DELETE FROM quark.job WHERE cluster = %s", [server.cluster])
    # The index may have got a further level.
    assert pages[1] <= 2 * pages[0]


@pytest.mark.parametrize("options", [{}, {"fairness_key": "news"}], ids=str)
async def test_the_first_of_many_tasks_for_one_time_does_not_wait_until_all_are_due(server, starts_here, options):
    count, task = 2_000, TASKS[0].using(delay=3600, **options)
    ours = "quark.job WHERE cluster = %s"
    await quark.astart_many([task.prepare() for _ in range(count)])
    server._connection.execute("UPDATE quark.job SET wakes = sent WHERE cluster = %s", [server.cluster])
    with gated():
        async with server.worker(TASKS[:1], drain=0):
            await until("a task begins", lambda: bool(began))
            delayed = server.value(f"SELECT count(*) FROM {ours} AND stage = 'delayed'", server.cluster)
    server._connection.execute(f"DELETE FROM {ours}", [server.cluster])
    assert delayed > count / 2


async def test_a_job_reads_no_more_rows_if_its_id_has_more_delayed_ones(server, starts_here):
    rows = []
    async with server.worker(TASKS[:1]):
        for backlog in (100, 1_000):
            task = TASKS[0].using(id=backlog)
            await quark.astart_many([task.using(delay=86_400 + number).prepare() for number in range(backlog)])
            await (await task.astart()).result(LIMIT)
            server.reset()
            for _ in range(10):
                await (await task.astart()).result(LIMIT)
            rows.append(server.count("rows", "(jobs|delays)_of_actor"))
    server._connection.execute("DELETE FROM quark.job WHERE cluster = %s", [server.cluster])
    assert 0 < rows[1] < 3 * rows[0]


QUESTIONS = {
    "skip": lambda task: task.using(if_exists="skip").start(),
    "replace": lambda task: task.using(if_exists="replace").start(),
    "signal": lambda task: task.signal("go"),
    "last_job": quark.last_job,
}


@pytest.mark.parametrize("options", [{}, {"delay": 86_400}], ids=["queued", "delayed"])
@pytest.mark.parametrize("question", QUESTIONS)
def test_a_question_about_an_id_reads_few_of_its_open_jobs(server, starts_here, question, options):
    task = TASKS[0].using(id=7)
    jobs = quark.start_many(task.using(**options).prepare() for _ in range(300))
    # It admits them.
    assert task.using(if_exists="skip").start().id == jobs[-1].id
    server.reset()
    answer = QUESTIONS[question](task)
    rows = server.count("rows", "(jobs|delays)_of_actor")
    server._connection.execute("DELETE FROM quark.job WHERE cluster = %s", [server.cluster])
    assert answer is True or answer.id == jobs[-1].id
    assert 0 < rows < 50


async def test_last_job_reads_only_the_jobs_that_have_ended_since_the_last_start(server, starts_here):
    task = TASKS[0].using(id=7)
    async with server.worker(TASKS[:1]):
        for _ in range(60):
            await (await task.astart()).result(LIMIT)
        overtaken = await quark.astart_many([task.using(delay=86_400).prepare() for _ in range(12)])
        await (newest := await task.astart()).result(LIMIT)
        for job in overtaken:
            await job.cancel()
        for job in overtaken:
            with pytest.raises(quark.JobCancelled):
                await job.result(LIMIT)
    server.reset()
    assert (await quark.last_job(task)).id == newest.id
    assert 12 < server.count("rows", "jobs_of_actor") < 50


def test_last_job_finds_the_newest_start_behind_those_of_an_older_transaction(server, starts_here):
    task = TASKS[0].using(id=7)
    with psycopg.connect(server.url) as connection:
        quark.sql.start_many(connection, [task.prepare() for _ in range(20)])
        time.sleep(0.05)
        newest = task.start()
    task.using(if_exists="skip").start()
    assert quark.last_job(task).id == newest.id


def test_the_arrivals_of_a_line_are_read_together(server, starts_here):
    task = TASKS[0].using(id=7)
    quark.start_many(task.prepare() for _ in range(300))
    server.reset()
    task.using(if_exists="skip").start()
    statements = server.count("calls", "read_job")
    server._connection.execute("DELETE FROM quark.job WHERE cluster = %s", [server.cluster])
    assert 0 < statements < 100


class Waiter(quark.Actor):
    @quark.job
    async def wait(self) -> None:
        await quark.until("go")


async def test_a_hint_brings_a_signal_to_a_job_that_would_look_only_after_ten_seconds(server, starts_here):
    async with server.worker([], actors=[Waiter]) as silo:
        job = await quark.start(silo.actor(Waiter, 7).wait)
        waits = "SELECT count(*) FROM quark.steps WHERE job = %s"
        await server.until("it waits", lambda: server.value(waits, job.id))
        send = f"import quark; quark.find_job({job.id!r}).signal('go')"
        await asyncio.to_thread(subprocess.run, [sys.executable, "-c", send], check=True)
        server.reset()
        await job.result(LIMIT)
        assert server.count("calls", ORDERS) < 6


@pytest.mark.parametrize(
    ("options", "workers"),
    [({"if_exists": "replace"}, 2), ({"if_exists": "skip"}, 1), ({}, 1), ({"delay": 3600}, 1)],
    ids=str,
)
async def test_a_batch_for_one_id_is_not_read_again_for_each_commit(server, options, workers):
    count, task = 1_500, TASKS[0].using(id=1, **options)
    arrivals = "SELECT count(*) FROM quark.job WHERE cluster = %s AND stage = 'delayed' AND wakes = 0"
    others = {"membership": server.url, "storage": server.url, "cluster": server.cluster, "tasks": TASKS[:1]}
    with gated():
        async with contextlib.AsyncExitStack() as stack:
            for name in "ab"[:workers]:
                await stack.enter_async_context(quark.Silo(name, **others, drain=0))
            server.reset()
            await quark.astart_many([task.prepare() for _ in range(count)])
            await server.until("all are admitted", lambda: not server.value(arrivals, server.cluster))
            rows = server.count("rows", "(jobs|delays)_of_actor")
    server._connection.execute("DELETE FROM quark.job WHERE cluster = %s", [server.cluster])
    print(f"{rows / count:.1f} rows are read for each start")
    # The claim of the first job admits arrivals too. Whoever loses reads again after half of the rest, so about
    # five times. A read for each commit would make that 16 rows for the winner alone.
    assert count <= rows <= 8 * workers * count


async def test_polls_stay_cheap_during_a_backup_and_the_health_names_it(server):
    with server.backup():
        async with server.worker(TASKS[:1]) as silo:
            await server.until("the health names it", lambda: "application 'backup'" in str(silo.health.reason))
            # Only the second round counts, because the first polls pass over the rows as they were started.
            for _ in range(2):
                server.reset()
                await server.until("a poll", lambda: server.count("calls", HAS_NEW))
                await server.until("a whole read", lambda: server.count("calls", READY))
            await server.until(
                "polls read far fewer buffers",
                lambda: 4 * server.mean(BUFFERS, f"{READY}|{HAS_NEW}") <= server.mean(BUFFERS, READY),
            )
            assert server.mean("rows", READY) == 1
            server.start(1)
            await until("the task runs", lambda: began)


async def test_behind_a_pooler_a_signal_is_found_by_the_next_polls_during_a_backup(cluster_name):
    with (
        counting_postgres("--pgbouncer") as url,
        psycopg.connect(url, autocommit=True, prepare_threshold=None) as connection,
    ):
        server = Server(url, connection, cluster_name)
        async with server.worker([load_waits]):
            jobs = [await load_waits.astart() for _ in range(4)]
            await asyncio.wait_for(asyncio.gather(*(_has_status(job, "waiting") for job in jobs)), LIMIT)
        # As another process, it cannot wake the worker itself.
        outside = quark._quark.Store(url, cluster_name).jobs()

        async def polls_until_a_read(job):
            server.reset()
            await server.until("a whole read", lambda: server.count("calls", READY))
            await asyncio.to_thread(outside.job(job.id).signal, None, ("go", b"true", None))
            server.reset()
            await server.until("the next read", lambda: server.count("calls", READY))
            return server.count("calls", HAS_NEW)

        with server.backup():
            async with server.worker([TASKS[0], load_waits]):
                # A read that overlaps the commit of a signal may miss it. Then 50 polls pass.
                for job in jobs:
                    server.reset()
                    await server.until("the worker rests", lambda: server.count("calls", HAS_NEW) >= 15)
                    if await polls_until_a_read(job) <= 15:
                        return
                pytest.fail("each signal has waited for the read that comes anyway")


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
    with OwnRedis("--user", "default", "on", "nopass", "~*", "resetchannels", "+@all") as own:
        async with quark.Silo("a", membership="memory://no-channels", storage=own.url, tasks=TASKS[:1]) as silo:
            await (await TASKS[0].astart()).result(LIMIT)
            assert silo.health


async def test_a_hint_on_the_channel_of_redis_has_a_worker_read_its_partition():
    _, topic = quark._quark.postgres_hint("quark", "load_0")
    with OwnRedis() as own, redis.Redis.from_url(own.url) as db:
        async with quark.Silo("a", membership="memory://channel", storage=own.url, tasks=TASKS[:1]):
            await until("it listens", lambda: db.pubsub_numsub("quark:hints")[0][1])

            def is_read_out_of_turn():
                # Polls read all partitions equally often, or none.
                end, lead = time.monotonic() + LIMIT, 0
                with db.monitor() as monitor:
                    db.publish("quark:hints", f"{topic}:7")
                    while lead < 10:
                        keep_waiting(end, "the hinted partition is read more often")
                        command = monitor.next_command()["command"]
                        if match := re.match(r"ZRANGEBYLEX quark:\{00(7|8)\S* .r:", command):
                            lead += 1 if match[1] == "7" else -1
                            db.publish("quark:hints", f"{topic}:7")

            await asyncio.to_thread(is_read_out_of_turn)


def test_a_script_sends_the_hints_of_all_its_starts_before_it_ends():
    script = """
        import os, sys, quark
        os.environ["QUARK_STORAGE"] = sys.argv[1]
        def work(): ...
        for task in [quark.task(name=name)(work) for name in "abc"]:
            task.start()
    """
    missing = {quark._quark.postgres_hint("quark", name)[1] for name in "abc"}
    with OwnRedis() as own, redis.Redis.from_url(own.url, decode_responses=True) as db, db.pubsub() as ear:
        ear.subscribe("quark:hints")
        assert ear.get_message(timeout=LIMIT)["type"] == "subscribe"
        ends_well(script, args=[own.url])
        end = time.monotonic() + LIMIT
        while missing:
            keep_waiting(end, "all hints")
            if heard := ear.get_message(timeout=0.1):
                missing -= {hint.partition(":")[0] for hint in heard["data"].split()}


async def test_an_idle_worker_on_redis_does_not_keep_loading_delayed_tasks():
    with OwnRedis() as own, redis.Redis.from_url(own.url) as db:
        async with quark.Silo("a", membership="memory://delayed", storage=own.url, tasks=TASKS):
            await asyncio.gather(*(task.using(delay=86_400).astart() for task in TASKS))

            def loaded_by_five_polls():
                end, loads = time.monotonic() + LIMIT, collections.Counter()
                with db.monitor() as monitor:
                    while 5 not in loads.values():
                        keep_waiting(end, "five polls")
                        loads.update(re.findall(r"^HMGET \S+ h:(load_\d+)", monitor.next_command()["command"]))
                return [name for name, count in loads.items() if count > 1]

            # Only the next one is needed. That may change while the worker learns of the last starts.
            assert len(await asyncio.to_thread(loaded_by_five_polls)) < 10


async def test_an_idle_worker_sends_redis_few_commands_and_finds_a_task_without_a_hint():
    with OwnRedis() as own, redis.Redis.from_url(own.url) as db:
        async with quark.Silo("a", membership=own.url, storage=own.url, tasks=TASKS[:1]):
            await asyncio.gather(*(TASKS[0].using(delay=86_400).astart() for _ in range(200)))

            def is_quiet():
                """The operators' orders are read once a second, so twelve reads include a look of the scanner."""
                commands = seconds = 0
                with db.monitor() as monitor:
                    while seconds < 12 and commands <= 12 * 50:
                        commands += 1
                        seconds += ":record:quark.control:silos" in monitor.next_command()["command"]
                return seconds == 12

            end = time.monotonic() + 3 * LIMIT
            while not await asyncio.to_thread(is_quiet):
                keep_waiting(end, "at most 50 commands a second")

            db.execute_command("ACL SETUSER mute on >word ~* resetchannels +@all")
            script = """
                import os, sys, quark
                os.environ["QUARK_STORAGE"] = sys.argv[1]
                def work(label: str): ...
                quark.task(name="load_0")(work).start(label="without a hint")
            """
            await asyncio.to_thread(ends_well, script, args=[own.url.replace("://", "://mute:word@")])
            await until("the task begins", lambda: "without a hint" in began)


async def test_the_metric_counts_the_tasks_that_only_wait_for_a_worker(quark_cluster, each_store):
    @quark.task(queue="mail")
    async def load_ready(sleeps: bool = False) -> None:
        await (quark.sleep("night", 3600) if sleeps else asyncio.Event().wait())

    options = {"tasks": [load_ready], "max_tasks": 1, "drain": 0, **each_store}
    async with quark_cluster.silo("a", **options):
        await asyncio.wait_for(_has_status(await load_ready.astart(True), "waiting"), LIMIT)
        await asyncio.wait_for(_has_status(await load_ready.astart(), "running"), LIMIT)
    async with quark_cluster.silo("b", **options) as silo:
        await load_ready.using(delay=3600).astart()
        await asyncio.gather(*(load_ready.using(priority=-number).astart() for number in range(1, 4)))
        # A count in the instant of their start finds no age.
        await until(
            "they are counted",
            lambda: gauge(silo, "quark_tasks_ready") == 3 and gauge(silo, "quark_tasks_ready_age_seconds"),
            2 * LIMIT,
        )
        assert 'quark_tasks_ready{quark_actor_type="load_ready",quark_queue="mail"} 3' in silo.metrics_text()
        assert 0 < gauge(silo, "quark_tasks_ready_age_seconds") < 3600


async def test_the_page_counts_many_ended_jobs_less_often_than_open_ones(server):
    server.add_ended(20_000)
    server._connection.execute("VACUUM ANALYZE quark.job")
    # A slow count is also used for longer, so the measured one must not have to connect.
    store = quark._quark.Store(server.url, server.cluster)
    quark._quark.Catalog(store).totals()
    catalog, since = quark._quark.Catalog(store), time.monotonic()
    assert catalog.totals()["load_0"]["done"] == 20_000
    server.value("WITH gone AS (DELETE FROM quark.job WHERE cluster = %s) SELECT 1", server.cluster)
    server.start(1)
    await server.until("the next count", lambda: not catalog.totals()["load_0"].get("done"))
    # At most 4,000 rows a second.
    assert time.monotonic() - since >= 5


async def _has_status(job, status):
    while await job.status() != status:
        await asyncio.sleep(0.01)
