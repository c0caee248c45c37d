"""Messages and jobs from the transactions of an application, and what SQL can read of jobs and states."""

import asyncio
import gc
import subprocess
import sys
import time
from decimal import Decimal
from typing import Any, List

import psycopg
import pytest
import sqlalchemy.orm

import quark
import quark.sql
import quark.sqlalchemy
from drivers import DRIVERS, database, driver, eventually, one_driver, server  # noqa: F401


class Inbox(quark.Actor[List[Any]]):
    async def put(self, value: Any) -> None:
        self.state.append(value)

    async def count(self, number: int) -> None:
        self.state.append(number)

    async def values(self) -> List[Any]:
        return self.state

    @quark.job
    async def double(self, number: int, wait: float = 0) -> int:
        await quark.sleep("wait", wait)
        if number < 0:
            raise quark.ActorError("negative \0 ü")
        await quark.step("put", self.put, "job")
        return 2 * number


class Packed(Inbox):
    encoding = "msgpack"


def enqueue(database, id, method, arguments, connection=None, key=None):
    sql, values = "SELECT quark.enqueue('Inbox', %s, %s, %s, %s, %s)", (id, method, arguments, key, database.cluster)
    return database.rows(sql, *values) if connection is None else connection.execute(sql, values)


async def test_a_message_or_job_exists_if_and_only_if_its_transaction_commits(database, driver):
    ann = database.ref(Inbox, "ann")
    await driver.send("enqueue", ann.put, "rolled back", commits=False)
    never = await driver.send("start", ann.double, 1, commits=False)
    await driver.send("enqueue", ann.put, "100% \0 '{}' ü")
    job = await driver.send("start", ann.double, 21)
    async with database.silo(Inbox) as silo:
        assert await silo.job(job, returns=int).result(timeout=20) == 42
        assert await silo.actor(Inbox, "ann").values() == ["100% \0 '{}' ü", "job"]
        with pytest.raises(quark.InvalidArgumentError, match="was never committed"):
            await silo.job(never).status()


async def test_the_arguments_of_a_message_keep_their_types(database, driver):
    await driver.send("enqueue", database.ref(Inbox, "ann").put, (Decimal("9.90"), 3))
    async with database.silo(Inbox) as silo:
        await eventually(silo.actor(Inbox, "ann").values, [(Decimal("9.90"), 3)])


@one_driver
async def test_any_id_and_encoding_reach_their_actor(database, driver):
    async with database.silo(Inbox, Packed) as silo:
        for kind, id in [(Inbox, "a:b/%ü\"\\"), (Inbox, 7), (Packed, "x" * 1024)]:
            job = await driver.send("start", database.ref(kind, id).double, 4)
            await driver.send("enqueue", database.ref(kind, id).put, "y" * 20_000)
            assert await silo.job(job, returns=int).result(timeout=20) == 8
            await eventually(lambda: sorted_values(silo.actor(kind, id)), ["job", "y" * 20_000])


async def sorted_values(inbox):
    return sorted(await inbox.values())


async def test_messages_keep_their_order_and_an_unreadable_one_holds_up_none(database):
    with psycopg.connect(database.url) as connection:
        for number in range(600):
            enqueue(database, "ann", "count", f"[{number}]", connection)
            if number == 300:
                enqueue(database, "ann", "count", '["no number"]', connection)
                enqueue(database, "ann", "unknown", "[]", connection)
                connection.commit()
    async with database.silo(Inbox) as one, database.silo(Inbox, name="b"):
        await eventually(one.actor(Inbox, "ann").values, list(range(600)))
    assert database.rows("SELECT sum(length) FROM quark.queue WHERE cluster = %s", database.cluster) == [(2,)]


async def test_a_message_that_fails_keeps_its_place(database):
    class Flaky(Inbox):
        type_name, retry_policy = "Inbox", quark.Retry(pauses=(0.1, 0.1))

        async def flaky(self) -> None:
            if quark.current_request().attempt < 3:
                raise quark.InvalidArgumentError("of the method's own")
            self.state.append(1)

    enqueue(database, "ann", "flaky", "[]")
    enqueue(database, "ann", "put", "[2]")
    async with database.silo(Flaky) as silo:
        await eventually(silo.actor(Flaky, "ann").values, [1, 2])


async def test_a_silo_that_has_stopped_looks_no_more(database):
    async with database.silo(Inbox, storage=f"{database.url}?application_name=stopped") as silo:
        await silo.actor(Inbox, "ann").put(1)
    del silo
    connections = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'stopped'"
    await eventually(lambda: asyncio.to_thread(lambda: (gc.collect(), database.rows(connections))[1]), [(0,)])


async def test_an_open_transaction_holds_up_nothing_and_is_not_missed(database):
    async with database.silo(Inbox) as silo:
        ann = silo.actor(Inbox, "ann")
        with psycopg.connect(database.url) as slow:
            enqueue(database, "ann", "put", '["slow"]', slow, key="key")
            enqueue(database, "ann", "put", '["quick"]')
            await eventually(ann.values, ["quick"])
            await quark.enqueue(silo.actor(Inbox, "ann", idempotency_key="other key").put, "other")
            await eventually(ann.values, ["quick", "other"])
        await eventually(ann.values, ["quick", "other", "slow"])


async def test_another_silo_admits_when_the_first_has_left(database):
    async with database.silo(Inbox, name="b") as silo:
        async with database.silo(Inbox, name="a"):
            enqueue(database, "ann", "put", "[1]")
            await eventually(silo.actor(Inbox, "ann").values, [1])
        enqueue(database, "ann", "put", '{"value": 2}')
        await eventually(silo.actor(Inbox, "ann").values, [1, 2])


@one_driver
async def test_a_key_sends_once(database, driver):
    keyed = database.ref(Inbox, "ann", idempotency_key="order 7")
    await driver.send("start", keyed.double, 3, commits=False)
    first, second = [await driver.send("start", keyed.double, 2) for _ in range(2)]
    for _ in range(2):
        await driver.send("enqueue", keyed.put, [1, 2])
    enqueue(database, "ann", "put", "[ [1,   2] ]", key="order 7")
    with pytest.raises(quark.InvalidArgumentError, match='idempotency_key="order 7": was used for double with other arguments'):
        await driver.send("start", keyed.double, 3)
    database.rows("UPDATE quark.answer SET ends = 0 WHERE cluster = %s", database.cluster)
    await driver.send("enqueue", keyed.put, [3])
    async with database.silo(Inbox) as silo:
        assert first == second and await silo.job(first).result(timeout=20) == 4
        values = lambda: silo.actor(Inbox, "ann").values()
        await eventually(lambda: without_job(values()), [[1, 2], [3]])


async def without_job(values):
    return [value for value in await values if value != "job"]


@one_driver
async def test_a_job_that_has_not_arrived_is_queued_and_can_be_cancelled(database, driver):
    async with database.silo(Inbox) as silo:
        with psycopg.connect(database.url) as other_silo:
            other_silo.execute("SELECT pg_advisory_xact_lock(quark.intake(%s))", [database.cluster])
            job = silo.job(await driver.send("start", database.ref(Inbox, "ann").double, 1, 3600))
            assert (await job.info())[1:3] == ("double", "queued")
            cancelled, result = asyncio.ensure_future(job.cancel()), asyncio.ensure_future(job.result())
            assert not (await asyncio.wait([cancelled, result], timeout=0.3))[0]
        await cancelled
        with pytest.raises(quark.JobCancelled):
            await result


@pytest.mark.parametrize(
    "arguments, problem",
    [
        ("'', 'ann', 'put'", 'type="": must have 1 to 1024 bytes'),
        ("'Inbox', NULL, 'put'", "id=null: must have"),
        ("'Inbox', E'a\\nb', 'put'", r'id="a\\nb": must have'),
        ("'Inbox', 'ann', '_secret'", "method='Inbox._secret': is private"),
        ("'Inbox', 'ann', 'put', '7'", "arguments: must be an array, .* not number"),
        ("'Inbox', 'ann', 'put', NULL", "arguments: must be an array, .* not NULL"),
        ("'Inbox', 'ann', 'put', '[7'", "invalid input syntax for type json"),
        ("'Inbox', 'ann', 'put', jsonb_build_array(repeat('x', 5000000))", "have 5000004 bytes, the limit is 4194304"),
        ("'Inbox', 'ann', 'put', cluster => 'a b'", "cluster='a b': must have"),
    ],
)
def test_the_function_refuses_what_no_actor_could_get(database, arguments, problem):
    with pytest.raises(psycopg.Error, match=problem):
        database.rows(f"SELECT quark.enqueue({arguments})")


def test_a_role_needs_only_the_function_and_has_nothing_without_it(database):
    database.rows("CREATE ROLE web; GRANT USAGE ON SCHEMA quark TO web")
    with psycopg.connect(database.url, autocommit=True) as web:
        web.execute("SET ROLE web")
        for refused in ("quark.enqueue('Inbox', 'ann', 'put')", "quark.start_one('c', false, false, 'T', 'i', 'm', 'json', '[]', NULL, NULL, NULL)"):
            with pytest.raises(psycopg.errors.InsufficientPrivilege):
                web.execute(f"SELECT {refused}")
        database.rows("GRANT EXECUTE ON FUNCTION quark.enqueue TO web")
        enqueue(database, "ann", "put", "[1]", web, key="key")
    assert database.rows("SELECT quark.has_intake(%s)", database.cluster) == [(True,)]


@one_driver
async def test_mistakes_are_told_at_once(database, driver):
    ann = database.ref(Inbox, "ann")
    for kind, problem, arguments in [
        (quark.InvalidArgumentError, "number=.seven", ("enqueue", ann.count, "seven")),
        (TypeError, "cannot be encoded", ("enqueue", ann.put, object())),
        (quark.PayloadTooLargeError, "the limit is 4194304", ("enqueue", ann.put, "x" * 5_000_000)),
        (quark.InvalidArgumentError, "is no job", ("start", ann.put, 1)),
        (TypeError, "must be a method of a reference", ("enqueue", print)),
    ]:
        with pytest.raises(kind, match=problem):
            await driver.send(*arguments)
    for use in (ann.values, lambda: quark.enqueue(ann.put, 1)):
        with pytest.raises(quark.InvalidArgumentError, match=r"use client\.actor"):
            use()
    with pytest.raises(TypeError, match="must be a connection of psycopg 3 or asyncpg, not psycopg_pool.ConnectionPool"):
        quark.sql.enqueue(driver.pool, ann.put, 1)
    with psycopg.connect(database.url, dbname="template1") as other, pytest.raises(quark.InvalidArgumentError, match="has no store"):
        quark.sql.enqueue(other, ann.put, 1)


@pytest.mark.parametrize("driver", [name for name in DRIVERS if name != "Django"], indirect=True)
async def test_a_connection_without_a_transaction_is_refused(database, driver):
    import asyncpg
    import sqlalchemy

    put = database.ref(Inbox, "ann").put
    with pytest.raises(quark.InvalidArgumentError, match="is in no transaction"):
        if driver.module is quark.sqlalchemy:
            url = "postgresql+psycopg:" + database.url.partition(":")[2]
            with sqlalchemy.create_engine(url, isolation_level="AUTOCOMMIT", poolclass=sqlalchemy.NullPool).begin() as connection:
                quark.sqlalchemy.enqueue(connection, put, 1)
        elif driver.is_async:
            async with asyncpg.create_pool(database.url, min_size=1) as pool, pool.acquire() as connection:
                await quark.sql.enqueue(connection, put, 1)
        else:
            with psycopg.connect(database.url, autocommit=True) as connection:
                quark.sql.enqueue(connection, put, 1)


async def test_a_test_cluster_stands_in_for_the_store(quark_cluster, driver):
    async with quark_cluster.silo("a", actors=[Inbox]) as silo:
        await driver.send("enqueue", quark.ref(Inbox, "ann").put, 1)
        job = await driver.send("start", quark.ref(Inbox, "bob").double, 2)
        assert await silo.actor(Inbox, "ann").values() == []
        await quark_cluster.settle()
        assert (await silo.actor(Inbox, "ann").values(), await silo.job(job).result()) == ([1], 4)


async def test_a_test_cluster_holds_a_job_until_its_handle_is_needed(quark_cluster, driver):
    async with quark_cluster.silo("a", actors=[Inbox]) as silo:
        double = quark.ref(Inbox, "ann", idempotency_key="once").double
        job, again = await driver.send("start", double, 2), await driver.send("start", double, 2)
        assert [found async for found in silo.jobs(Inbox)] == []
        assert (again, await silo.job(job).result(timeout=20)) == (job, 4)
        await quark_cluster.settle()
        assert await silo.actor(Inbox, "ann").values() == ["job"]


@pytest.mark.parametrize("driver", ["Django"], indirect=True)
async def test_a_test_cluster_starts_no_job_that_django_has_rolled_back(quark_cluster, driver):
    async with quark_cluster.silo("a", actors=[Inbox]) as silo:
        never = await driver.send("start", quark.ref(Inbox, "ann").double, 2, commits=False)
        await quark_cluster.settle()
        assert await silo.actor(Inbox, "ann").values() == []
        with pytest.raises(quark.InvalidArgumentError, match="was never committed"):
            await silo.job(never).status()


async def test_the_view_shows_what_handles_do(database):
    async with database.silo(Inbox) as silo:
        arguments = {"done": (1,), "refused": (-1,), "cancelled": (1, 3600), "running": (1, 3600)}
        jobs = {id: await quark.start(silo.actor(Inbox, id).double, *given) for id, given in arguments.items()}
        queued = await quark.start(silo.actor(Inbox, "running").double, 1)
        await jobs["cancelled"].cancel()
        await asyncio.gather(*(jobs[id].result() for id in ("done", "refused", "cancelled")), return_exceptions=True)
        await eventually(jobs["running"].status, "waiting")
    found = database.rows("SELECT job, method, status, ended IS NOT NULL, error FROM quark.jobs WHERE cluster = %s", database.cluster)
    assert {job: rest[:3] for job, *rest in found} == {
        **{jobs[status].id: ["double", status, True] for status in ("done", "refused", "cancelled")},
        jobs["running"].id: ["double", "queued", False],  # The stop has interrupted its sleep.
        queued.id: ["double", "queued", False],
    }
    assert "negative \ufffd ü" in next(row[4] for row in found if row[2] == "refused")


@pytest.mark.parametrize("as_json, condition", [(False, "state->>'status' = 'due'"), (True, "state->'status' = '\"due\"'")])
async def test_an_index_serves_queries_of_states(database, as_json, condition):
    class Bill(quark.Actor[dict]):
        async def set(self, status: str) -> None:
            self.state["status"] = status

    [(statement,)] = database.rows("SELECT quark.state_index('by_status', 'Bill', 'status', %s)", as_json)
    database.rows(statement)
    async with database.silo(Bill) as silo:
        await asyncio.gather(*(silo.actor(Bill, n).set("due" if n == 7 else "paid\0" if n == 8 else "paid") for n in range(300)))
    query = f"SELECT id FROM quark.states WHERE cluster = '{database.cluster}' AND type = 'Bill' AND {condition}"
    database.rows("ANALYZE quark.actor")
    found, plan = database.rows(query), str(database.rows(f"EXPLAIN {query}"))
    database.rows("DROP INDEX quark.by_status")
    assert found == [("7",)] and "by_status" in plan and "Filter" not in plan


def test_an_export_has_the_messages_that_no_silo_has_taken_in(database):
    enqueue(database, "ann", "put", "[1]")
    command = [sys.executable, "-m", "quark", "state", "export", "--storage", database.url, "--cluster", database.cluster]
    assert '"queue":"transactions"' in subprocess.run(command, capture_output=True, text=True, check=True).stdout


def test_a_list_warns_of_messages_that_no_silo_has_taken_in(database):
    command = [sys.executable, "-m", "quark", "messages", "list", "--storage", database.url, "--cluster", database.cluster]
    assert "transactions" not in subprocess.run(command, capture_output=True, text=True, check=True).stderr
    enqueue(database, "ann", "put", "[1]")
    assert "messages from transactions are left out" in subprocess.run(command, capture_output=True, text=True, check=True).stderr


def test_no_driver_is_imported_unasked():
    code = "import sys, quark, quark.sql; assert not {'django', 'sqlalchemy', 'psycopg', 'asyncpg'} & {*sys.modules}"
    subprocess.run([sys.executable, "-c", code], check=True)


async def test_a_bulk_for_one_type_does_not_hold_up_a_message_for_another(database):
    database.rows("SELECT count(quark.enqueue('Bulk', n::text, 'put', cluster => %s)) FROM generate_series(1, 2000) n", database.cluster)
    enqueue(database, "ann", "put", "[1]")
    admitted = database.rows("SELECT DISTINCT a_type FROM quark.admit(%s, NULL, NULL) ORDER BY 1", database.cluster)
    assert admitted == [("Bulk",), ("Inbox",)]


@pytest.mark.parametrize("key", [None, "a key"])
async def test_a_key_in_a_transaction_of_a_task_ends_its_retries_with_keep_keys(quark_cluster, key):
    engine = sqlalchemy.create_engine("sqlite://", poolclass=sqlalchemy.NullPool)

    @quark.task
    async def notify() -> None: ...

    @quark.task(retry=quark.Retry(give_up_after=7 * 86_400, pauses=(86_400, 86_400)))
    async def deliver(until: float) -> None:
        with sqlalchemy.orm.Session(engine) as session, session.begin():
            quark.sqlalchemy.start(session, notify.using(idempotency_key=key))
        if quark.now().timestamp() < until:
            raise ConnectionError("the server is down")

    async with quark_cluster.silo("a", tasks=[deliver, notify]):
        job = await deliver.astart(time.time() + 4.5 * 86_400)
        await quark_cluster.settle()
        await quark_cluster.advance(days=6)
        info = await job.info()
        assert (info.status, "keep_keys" in str(info.error)) == (("failed", True) if key else ("done", False))
