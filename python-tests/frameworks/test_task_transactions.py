"""Tasks and the application's transactions: their starts, and atomic functions."""

import asyncio
import contextlib
import threading
import time

import psycopg
import pytest

import quark
from drivers import Rollback, database, driver, one_driver, server, two_drivers  # noqa: F401
from quark._host import stacks
from support import LIMIT

ONCE = quark.Retry(attempts=1)
async_drivers = pytest.mark.parametrize("driver", ["AsyncPsycopg", "Asyncpg", "AsyncSqlAlchemy"], indirect=True)
both_ways = pytest.mark.parametrize("is_task", [False, True], ids=["plain", "task"])


@pytest.fixture
def db(database, monkeypatch):
    monkeypatch.setenv("QUARK_CLUSTER", database.cluster)
    return database


@pytest.fixture
def sql(driver):
    return driver


async def test_a_task_starts_if_the_transaction_commits_and_has_its_terms(db, sql):
    runs = []

    @quark.task
    async def note(what: str) -> str:
        runs.append(what)
        return what if what != "approved" else await quark.until("answer")

    class Order(quark.Actor[None]):
        @quark.job
        async def note(self, what: str) -> str:
            return what

    debounced = note.using(id=7, delay=1.0, if_exists="replace")
    await sql.send("start", note, "lost", commits=False)
    low, high = await sql.send("start", note, "low"), await sql.send("start", note.using(priority=9), "high")
    replaced = [await sql.send("start", debounced, what) for what in ("old", "new")]
    async with db.silo(Order, tasks=[note], max_tasks=1) as silo:
        assert [await note.ajob(job).result(LIMIT) for job in (low, high, *replaced)] == ["low", "high", "new", "new"]
        assert runs == ["high", "low", "new"]
        job = await sql.send("start", note.using(id=8), "approved")
        assert await note.using(id=8).asignal("answer", "yes")
        assert await silo.job(job).result(LIMIT) == "yes"
        late = await sql.send("start", db.ref(Order, 1, delay=0.2, priority=1).note, "late")
        assert await silo.job(late).result(LIMIT) == "late"


@pytest.mark.parametrize(("if_exists", "version"), [("skip", 1), ("replace", 2)])
async def test_a_start_from_a_transaction_meets_a_job_that_waits_for_its_worker(db, if_exists, version):
    runs = []

    @quark.task
    def reindex(version: int) -> None:
        runs.append(version)

    start = "SELECT quark.start_task('reindex', '[2]', id => %s, if_exists => %s, cluster => %s)"
    async with db.silo(type("Bystander", (quark.Actor,), {"ping": lambda self: None})):
        for number in range(10):
            await reindex.using(id=number).astart(1)
    jobs = [db.rows(start, str(number), if_exists, db.cluster)[0][0] for number in range(10)]
    async with db.silo(tasks=[reindex]):
        for job in jobs:
            await reindex.ajob(job).result(LIMIT)
    assert runs == [version] * 10


async def test_the_handle_of_a_replacement_cancels_the_job_that_would_run(db):
    @quark.task
    def reindex(version: int) -> None: ...

    async with db.silo(tasks=[reindex]):
        for number in range(10):
            first = await reindex.using(id=number, delay=3600, if_exists="replace").astart(1)
            terms = "id => %s, delay => '1 h', if_exists => 'replace', cluster => %s"
            start = f"SELECT quark.start_task('reindex', '[2]', {terms})"
            [(second,)] = db.rows(start, str(number), db.cluster)
            await reindex.ajob(second).cancel()
            with pytest.raises(quark.JobCancelled):
                await first.result(LIMIT)


async def test_a_start_in_another_encoding_replaces_no_arguments(db):
    class Index(quark.Actor[None]):
        encoding = "msgpack"

        @quark.job
        async def build(self, version: str) -> str:
            return version

    async with db.silo(Index) as silo:
        first = await quark.start(silo.actor(Index, "1", delay=1, if_exists="replace").build, "own")
        terms = "delay => '2 s', if_exists => 'replace', cluster => %s"
        db.rows(f"""SELECT quark.start_job('Index', '1', 'build', '["sql"]', {terms})""", db.cluster)
        assert await first.result(LIMIT) == "own"


async def test_sql_starts_a_task_by_its_name(db):
    @quark.task
    def add(one: int, other: int) -> int:
        return one + other

    [(job,)] = db.rows("""SELECT quark.start_task('add', '{"one": 1, "other": 2}', cluster => %s)""", db.cluster)
    for wrong, text in [("priority => 101", "priority"), ("if_exists => 'skip'", "needs an id")]:
        with pytest.raises(psycopg.errors.InvalidParameterValue, match=text):
            db.rows(f"SELECT quark.start_task('add', {wrong})")
    async with db.silo(tasks=[add]):
        assert await add.ajob(job).result(LIMIT) == 3
    assert db.rows("SELECT is_task, status FROM quark.jobs WHERE cluster = %s", db.cluster) == [(True, "done")]


async def test_urgent_tasks_pass_all_that_a_worker_has_read_ahead(db):
    runs, bulk, urgent = [], range(300), range(1000, 1100)

    def start(numbers, priority):
        call = "quark.start_task('note', jsonb_build_array(number), priority => %s, cluster => %s)"
        return db.rows(f"SELECT {call} FROM unnest(%s::int[]) number", priority, db.cluster, list(numbers))

    @quark.task
    async def note(number: int) -> None:
        runs.append(number)
        if number == 60:
            await asyncio.to_thread(start, urgent, 5)

    *_, (last,) = start(bulk, 0)
    async with db.silo(tasks=[note], max_tasks=1):
        await note.ajob(last).result(3 * LIMIT)
    noticed = runs.index(urgent[0])
    assert runs == [*bulk[:noticed], *urgent, *bulk[noticed:]]


async def test_the_rows_of_an_atomic_function_are_stored_with_its_outcome(db, sql):
    mails = []

    @quark.task
    def mail(item: int) -> None:
        mails.append(item)

    def result(item, then):
        if then == "fail":
            raise ValueError("failed")
        return object() if then == "unstorable" else item

    if sql.is_async:

        @sql.atomic
        async def bill(item: int, then: str = ""):
            await sql.execute(f"INSERT INTO invoice VALUES ('ann', 0, {item})")
            await mail.astart(item)
            return result(item, then)

    else:

        @sql.atomic
        def bill(item: int, then: str = ""):
            sql.execute(f"INSERT INTO invoice VALUES ('ann', 0, {item})")
            mail.start(item)
            return result(item, then)

    billing = quark.task(retry=ONCE)(bill)

    def directly(item):
        returned = billing(item)
        with sql.transaction():  # It closes Django's connection.
            return returned

    @quark.task(retry=ONCE)
    async def workflow(item: int) -> int:
        billed = await quark.step("bill", bill, item)
        await quark.until("go")
        return billed

    @quark.task(retry=ONCE)
    async def careless() -> None:
        await bill(9) if sql.is_async else bill(9)

    async with db.silo(tasks=[billing, workflow, careless, mail]) as silo:
        assert await (await billing.astart(1)).result(LIMIT) == 1
        for then, text in [("fail", "ValueError"), ("unstorable", "cannot be stored")]:
            with pytest.raises(quark.JobFailed, match=text):
                await (await billing.astart(2, then)).result(LIMIT)
        with pytest.raises(quark.JobFailed, match="make it a step"):
            await (await careless.astart()).result(LIMIT)
        job = await workflow.astart(3)
        while await job.status() != "waiting":
            await asyncio.sleep(0.05)
        await job.signal("go")
        assert await job.result(LIMIT) == 3
        assert await (billing(4) if sql.is_async else asyncio.to_thread(directly, 4)) == 4
        for sent in [one async for one in silo.jobs(mail)]:
            await mail.ajob(sent.id).result(LIMIT)
    assert sorted(item for *_, item in db.invoices()) == sorted(mails) == [1, 3, 4]


@pytest.mark.parametrize("driver", ["Psycopg"], indirect=True)
async def test_an_atomic_task_sends_a_message_to_a_reference_only_with_its_commit(db, sql):
    class Till(quark.Actor[list[int]]):
        def ring_up(self, attempt: int) -> list[int]:
            self.state.append(attempt)
            has_rung.set()
            return self.state

    till, has_rung = quark.ref(Till, 1), threading.Event()

    @quark.task(retry=quark.Retry(attempts=2, pauses=(0.01, 0.01)))
    @sql.atomic
    def bill() -> None:
        with pytest.raises(quark.InvalidArgumentError, match="even after a rollback; give the transaction to"):
            quark.enqueue(till.ring_up, 9)
        quark.sql.enqueue(quark.sql.connection(), till.ring_up, quark.current_job().attempt)
        if quark.current_job().attempt == 1:
            raise ConnectionError("the printer is down")

    async with db.silo(Till, tasks=[bill]) as silo:
        await (await bill.astart()).result(LIMIT)
        assert await asyncio.to_thread(has_rung.wait, LIMIT)
        assert await silo.actor(Till, 1).ring_up(0) == [2, 0]


@one_driver
async def test_an_atomic_task_whose_commit_fails_has_not_ended(db, sql):
    @quark.task(retry=quark.Retry(attempts=2, pauses=(0.01, 0.01)))
    @sql.atomic
    def bill() -> int:
        attempt = quark.current_request().attempt
        sql.execute(f"INSERT INTO invoice VALUES ('{'nobody' if attempt == 1 else 'ann'}', 0, 1)")
        return attempt

    async with db.silo(tasks=[bill]):
        assert await (await bill.astart()).result(LIMIT) == 2
    assert db.invoices() == [("ann", 0, 1)]


@two_drivers
async def test_an_atomic_task_does_not_resume_from_the_progress_of_work_that_was_rolled_back(db, sql):
    def statements():
        job = quark.current_job()
        for item in range(job.progress or 0, 3):
            if (job.attempt, item) == (1, 2):
                raise ConnectionError("the supplier is down")
            yield f"INSERT INTO invoice VALUES ('ann', 0, {item})"
            job.report(item + 1)

    def bill() -> None:
        for statement in statements():
            sql.execute(statement)

    async def bill_async() -> None:
        for statement in statements():
            await sql.execute(statement)

    retry = quark.Retry(attempts=2, pauses=(0.01, 0.01))
    billing = quark.task(retry=retry)(sql.atomic(bill_async if sql.is_async else bill))
    async with db.silo(tasks=[billing]):
        job = await billing.astart()
        await job.result(LIMIT)
        assert (await job.info()).progress == 3
    assert sorted(db.invoices()) == [("ann", 0, item) for item in range(3)]


async def test_an_atomic_task_that_is_cancelled_is_rolled_back(db, sql):
    began = threading.Event()

    if sql.is_async:

        async def bill() -> None:
            await sql.execute("INSERT INTO invoice VALUES ('ann', 0, 1)")
            began.set()
            await asyncio.sleep(2)

    else:

        def bill() -> None:
            sql.execute("INSERT INTO invoice VALUES ('ann', 0, 1)")
            began.set()
            time.sleep(2)

    billing = quark.task(timeout=0.5)(sql.atomic(bill))
    async with db.silo(tasks=[billing]):
        with pytest.raises(quark.JobCancelled, match="timeout=0.5"):
            await (await billing.astart()).result(LIMIT)
    assert began.is_set() and db.invoices() == []


@pytest.mark.parametrize("driver", ["Psycopg", "SqlAlchemy", "Django"], indirect=True)
@pytest.mark.parametrize("query", ["SELECT 1", "SELECT pg_sleep(60)"])
async def test_an_atomic_task_that_hangs_loses_its_locks_when_it_is_cancelled(db, sql, query):
    began, released = threading.Event(), threading.Event()

    @quark.task(retry=ONCE)
    @sql.atomic
    def bill(item: int) -> None:
        sql.execute(f"INSERT INTO invoice VALUES ('ann', 0, {item})")
        began.set()
        while not released.wait(0.001):
            with contextlib.suppress(Exception), sql.savepoint():
                sql.execute(query)
                released.wait()

    async with db.silo(tasks=[bill]):
        try:
            job = await bill.astart(1)
            assert await asyncio.to_thread(began.wait, LIMIT)
            await job.cancel()
            await asyncio.to_thread(db.rows, f"SET lock_timeout = '{LIMIT}s'; LOCK invoice")
        finally:
            released.set()
        with pytest.raises(quark.JobCancelled):
            await job.result(LIMIT)
        await (await bill.astart(2)).result(LIMIT)
    assert db.invoices() == [("ann", 0, 2)]


@pytest.mark.parametrize("driver", ["Psycopg", "Django"], indirect=True)
@pytest.mark.parametrize("is_step", [False, True], ids=["task", "step"])
async def test_an_atomic_thread_that_is_given_up_makes_way_for_the_next_attempt(db, sql, is_step):
    released, ended, began, started = threading.Event(), threading.Event(), [], []

    @quark.task
    def mail() -> None: ...

    @sql.atomic
    def insert() -> None:
        began.append(True)
        sql.execute("LOCK invoice")
        sql.execute(f"INSERT INTO invoice VALUES ('ann', 0, {len(began)})")
        if len(began) == 1:
            released.wait()
            with contextlib.suppress(Exception, asyncio.CancelledError):
                started.append(mail.start())
            ended.set()

    async def in_step() -> None:
        await quark.step("insert", insert)

    retry = quark.Retry(attempts=4, pauses=(0.01, 0.01))
    bill = quark.task(name="bill", attempt_timeout=1, grace=0.1, retry=retry)(in_step if is_step else insert)
    async with db.silo(tasks=[bill, mail]):
        try:
            await (await bill.astart()).result(LIMIT)
        finally:
            released.set()
        assert await asyncio.to_thread(ended.wait, LIMIT)
    assert db.invoices() == [("ann", 0, len(began))] and not started


@pytest.mark.parametrize("driver", ["Psycopg"], indirect=True)
async def test_an_atomic_thread_that_ends_within_the_grace_of_a_stop_commits(db, sql):
    began = threading.Event()

    @quark.task(grace=LIMIT)
    @sql.atomic
    def bill() -> None:
        sql.execute("INSERT INTO invoice VALUES ('ann', 0, 1)")
        began.set()
        time.sleep(1)  # To ask for the stop would cancel it.

    async with db.silo(tasks=[bill]) as silo:
        await bill.astart()
        assert await asyncio.to_thread(began.wait, LIMIT)
        await silo.stop(drain=0.01)
    assert db.invoices() == [("ann", 0, 1)]


@two_drivers
async def test_the_stack_of_an_atomic_task_has_its_own_line(db, sql):
    def look() -> list:
        return stacks.of_actor("look", "7")

    async def look_async() -> list:
        found = asyncio.Future()
        found.get_loop().call_soon(lambda: found.set_result(look()))
        return await found

    task = quark.task(name="look")(sql.atomic(look_async if sql.is_async else look))
    async with db.silo(tasks=[task]):
        [(_, lines)] = await (await task.using(id=7).astart()).result(LIMIT)
    assert " in look" in lines[-1]


class Unprintable(Exception):
    def __str__(self):
        raise KeyError


class Response(Exception):
    def __getattr__(self, name):
        raise (AttributeError if name.startswith("_") else KeyError)(name)


class Empty(Exception):
    def __len__(self):
        return 0


@pytest.mark.parametrize("driver", ["Django", "Asyncpg"], indirect=True)
@pytest.mark.parametrize("kind", [ValueError, Unprintable, Response, Empty, RecursionError])
async def test_an_atomic_task_fails_with_any_exception(db, sql, kind):
    def load() -> None:
        error = kind("M\udcfcller.csv")
        raise error from error if kind is RecursionError else None

    async def load_async() -> None:
        load()

    task = quark.task(retry=ONCE)(sql.atomic(load_async if sql.is_async else load))
    async with db.silo(tasks=[task]):
        with pytest.raises(quark.JobFailed, match=kind.__name__):
            await (await task.astart()).result(LIMIT)


@two_drivers
async def test_a_wait_for_a_result_before_the_commit_says_so(db, sql):
    async def wait() -> None:
        await (await echo.astart("early")).result(LIMIT)

    async with db.silo(tasks=[echo]):
        with pytest.raises(quark.InvalidArgumentError, match="has not committed"):
            if sql.is_async:
                await sql.atomic(wait)()
            else:
                await asyncio.to_thread(sql.atomic(lambda: echo.start("early").result(LIMIT)))


@quark.task
async def echo(text: str) -> str:
    return text


@quark.task
async def answer() -> str:
    return await quark.until("answer")


@async_drivers
@both_ways
async def test_code_that_outlives_an_atomic_function_is_outside_of_its_transaction(db, sql, is_task):
    left = []

    async def later():
        with pytest.raises(quark.InvalidArgumentError, match="works only within"):
            await sql.execute("SELECT 1")
        return await echo.astart("later")

    @sql.atomic
    async def fail() -> None:
        left.append(asyncio.create_task(later()))
        raise Rollback

    failing = quark.task(retry=ONCE)(fail)
    async with db.silo(tasks=[echo, failing]):
        with pytest.raises(quark.JobFailed if is_task else Rollback):
            await ((await failing.astart()).result(LIMIT) if is_task else fail())
        # The failure of a task cancels it, unless it has ended during the rollback.
        assert is_task and left[0].cancelled() or await (await left[0]).result(LIMIT) == "later"


@async_drivers
async def test_a_blocking_start_in_an_asynchronous_transaction_is_refused(db, sql):
    @sql.atomic
    async def bill() -> None:
        await asyncio.to_thread(echo.start, "from a thread")

    async with db.silo(tasks=[echo]):
        with pytest.raises(RuntimeError, match="await echo.astart"):
            await bill()


@one_driver
async def test_an_awaited_start_joins_a_blocking_transaction(db, sql):
    @sql.atomic
    def bill() -> str:
        return asyncio.run(echo.astart("from a loop")).id

    async with db.silo(tasks=[echo]):
        assert await echo.ajob(await asyncio.to_thread(bill)).result(LIMIT) == "from a loop"


@both_ways
@pytest.mark.parametrize("by_id", [False, True], ids=["handle", "id"])
async def test_a_signal_is_sent_only_if_its_transaction_and_savepoint_commit(db, sql, is_task, by_id):
    if sql.is_async:

        @sql.atomic
        async def pay(id: str, value: str) -> None:
            signal = answer.using(id=1).asignal if by_id else answer.ajob(id).signal
            with contextlib.suppress(Rollback):
                async with sql.savepoint():
                    await signal("answer", "savepoint")
                    raise Rollback
            async with sql.savepoint():
                await signal("answer", value)
            if value == "lost":
                raise Rollback

    else:

        @sql.atomic
        def pay(id: str, value: str) -> None:
            signal = answer.using(id=1).signal if by_id else answer.job(id).signal
            with contextlib.suppress(Rollback), sql.savepoint():
                signal("answer", "savepoint")
                raise Rollback
            with sql.savepoint():
                signal("answer", value)
            if value == "lost":
                raise Rollback

    def directly(*values):
        try:
            pay(*values)
        finally:
            with sql.transaction():  # It closes Django's connection.
                pass

    async def call(*values):
        if is_task:
            await (await paying.astart(*values)).result(LIMIT)
        else:
            await (pay(*values) if sql.is_async else asyncio.to_thread(directly, *values))

    paying = quark.task(retry=ONCE)(pay)
    async with db.silo(tasks=[answer, paying]):
        job = await answer.using(id=1).astart()
        with pytest.raises(quark.JobFailed if is_task else Rollback):
            await call(job.id, "lost")
        await call(job.id, "kept")
        assert await job.result(LIMIT) == "kept"


@one_driver
async def test_a_quiet_rollback_sends_no_signal_and_a_late_signal_fails_no_commit(db, sql, caplog):
    @sql.atomic
    def pay(id: str, value: str) -> None:
        answer.job(id).signal("answer", value)
        if value == "asked for":
            raise psycopg.Rollback
        with contextlib.suppress(psycopg.Error):
            sql.execute("SELECT 1 / 0" if value == "aborted" else "SELECT 1")

    async with db.silo(tasks=[answer]):
        job = await answer.astart()
        await asyncio.to_thread(pay, job.id, "asked for")
        with pytest.raises(psycopg.errors.InFailedSqlTransaction):
            await asyncio.to_thread(pay, job.id, "aborted")
        await asyncio.to_thread(pay, job.id, "kept")
        assert await job.result(LIMIT) == "kept"
        await asyncio.to_thread(pay, job.id, "late")
    assert "the signal 'answer' of a transaction reaches nobody" in caplog.text


@pytest.mark.parametrize("driver", ["Asyncpg"], indirect=True)
async def test_the_timeout_of_an_atomic_step_does_not_count_the_wait_for_another(db, sql):
    @sql.atomic
    async def take(seconds: float) -> float:
        await asyncio.sleep(seconds)
        return seconds

    @quark.task(retry=ONCE)
    async def both() -> list[float]:
        return await asyncio.gather(quark.step("slow", take, 3), quark.step("quick", take, 0).timeout(2))

    async with db.silo(tasks=[both]):
        assert await (await both.astart()).result(LIMIT) == [3, 0]
