"""Atomic methods: a turn and the application's rows are stored together, or neither is."""

import asyncio
import contextlib
import threading
from typing import List
from urllib.parse import urlsplit

import psycopg
import pytest
import sqlalchemy

import quark
import quark.sql
from drivers import DRIVERS, database, driver, eventually, one_driver, server, two_drivers  # noqa: F401
from support import until


class Refused(quark.ActorError): ...


def billing(driver, **settings):
    """Returns a class whose `bill` numbers and inserts an invoice, and then does what `then` says."""

    def insert(actor, item):
        runs.append(item)
        actor.state += 1
        actor.lines.append(item)
        actor.enqueue(actor.silo.actor(Billing, "mail").count)
        return f"INSERT INTO invoice VALUES ('{actor.id}', {actor.state}, {item})"

    def end(actor, then):
        if then in ("refuse", "fail"):
            raise Refused() if then == "refuse" else RuntimeError("failed")
        if then == "delete":
            actor.delete()
        return actor.state

    runs, waiting, go_on = [], threading.Event(), threading.Event()

    class Billing(quark.Actor[int]):
        lines = quark.Log[int]()
        locals().update(settings)

        if driver.is_async:

            @driver.atomic
            async def bill(self, item: int, then: str = "") -> int:
                await driver.execute(insert(self, item))
                if then == "wait":
                    waiting.set()
                    await until("it may go on", go_on.is_set)
                elif then == "save":
                    await self.save()
                elif then == "again":
                    await self.bill(item + 1)
                elif then.isupper():
                    await driver.execute(then)
                return end(self, then)

            @driver.atomic
            async def only_sql(self, item: int) -> None:
                await driver.execute(f"INSERT INTO invoice VALUES ('ann', 0, {item})")

        else:

            @driver.atomic
            def bill(self, item: int, then: str = "") -> int:
                driver.execute(insert(self, item))
                if then == "wait":
                    waiting.set()
                    assert go_on.wait(20)
                elif then == "save":
                    self.save()
                elif then == "again":
                    self.bill(item + 1)
                elif then.isupper():
                    driver.execute(then)
                return end(self, then)

            @driver.atomic
            def only_sql(self, item: int) -> None:
                driver.execute(f"INSERT INTO invoice VALUES ('ann', 0, {item})")

        async def count(self) -> None:
            self.state += 1

        async def get(self) -> int:
            return self.state

        async def items(self) -> List[int]:
            return list(await self.lines.read(None, 99))

        @quark.job
        async def order(self, items: List[int]) -> List[int]:
            return [await quark.step(f"bill {item}", self.bill, item) for item in items]

        @quark.job
        def blocking_order(self, item: int) -> int:
            return quark.step("bill", self.bill, item).blocking()

        @quark.interleaved
        async def beside(self) -> None:
            async with self.turn():
                await self.bill(1)

        async def plain(self) -> None:
            await self.bill(1)

        async def later(self) -> None:
            self.remind("bill", after=0, args=[1])

    Billing.runs, Billing.waiting, Billing.go_on = runs, waiting, go_on
    return Billing


async def test_rows_are_stored_with_state_logs_and_messages_or_not_at_all(database, driver):
    Billing = billing(driver)
    async with database.silo(Billing) as silo:
        ann = silo.actor(Billing, "ann")
        assert await ann.bill(1) == 1
        for item, then, kind, problem in [
            (2, "refuse", Refused, ""),
            (2, "fail", quark.HandlerFailedError, "RuntimeError: failed"),
            (1, "", quark.HandlerFailedError, "invoice_item_key"),
            (2, "UPDATE INVOICE SET CUSTOMER = 'NOBODY'", quark.HandlerFailedError, "invoice_customer_fkey"),
            (2, "COMMIT", quark.HandlerFailedError, "an atomic method must not commit"),
            (2, "ROLLBACK", quark.HandlerFailedError, "an atomic method must not end its transaction"),
            (2, "save", quark.QuarkError, r"save\(\) is not possible in an atomic method"),
        ]:
            with pytest.raises(kind, match=problem or None):
                await ann.bill(item, then)
        assert await ann.bill(2, "again") == 3
        await eventually(silo.actor(Billing, "mail").get, 3)
        assert silo.health
    async with database.silo(Billing) as silo:
        assert (await silo.actor(Billing, "ann").get(), await silo.actor(Billing, "ann").items()) == (3, [1, 2, 3])
    assert database.invoices() == [("ann", 1, 1), ("ann", 2, 2), ("ann", 3, 3)]
    assert database.rows("SELECT count(*) FROM quark.turn") == [(0,)]


async def test_messages_keyed_calls_and_steps_take_effect_once(database, driver):
    Billing = billing(driver, **{"overlap_saves": True} if driver.is_async else {"save_every": 60})
    async with database.silo(Billing) as silo:
        ann = silo.actor(Billing, "ann")
        for item in range(1, 6):
            await driver.send("enqueue", database.ref(Billing, "ann").bill, item)
        await eventually(ann.get, 5)
        for _ in range(2):
            assert await silo.actor(Billing, "ann", idempotency_key="six").bill(6) == 6
            with pytest.raises(Refused):
                await silo.actor(Billing, "ann", idempotency_key="refused").bill(99, "refuse")
        assert await ann.order([7, 8]) == [7, 8]
        assert await ann.blocking_order(9) == 9
    assert database.invoices() == [("ann", n, n) for n in range(1, 10)]
    assert Billing.runs == [1, 2, 3, 4, 5, 6, 99, 7, 8, 9]


@two_drivers
async def test_turns_that_share_commits_keep_their_order_with_atomic_ones(database, driver):
    Billing = billing(driver)
    with psycopg.connect(database.url) as connection:
        for item in range(10):
            for message in [(database.ref(Billing, "ann").count,)] * 2 + [(database.ref(Billing, "ann").bill, item)]:
                quark.sql.enqueue(connection, *message)
    async with database.silo(Billing) as silo:
        await eventually(silo.actor(Billing, "ann").get, 30)
    assert database.invoices() == [("ann", 3 * item + 3, item) for item in range(10)] and Billing.runs == list(range(10))


@two_drivers
@pytest.mark.parametrize("method", ["bill", "only_sql"])
async def test_a_silo_with_an_outdated_state_stores_no_rows(database, driver, method):
    Billing = billing(driver)
    async with database.silo(Billing) as stale, database.silo(Billing, name="b", membership="memory://other") as other:
        await stale.actor(Billing, "ann").count()
        await other.actor(Billing, "ann").count()
        with pytest.raises(quark.ConflictError):
            await getattr(stale.actor(Billing, "ann"), method)(1)
    assert database.invoices() == []


@two_drivers
async def test_a_method_that_waits_holds_no_lock_of_quark_and_its_timeout_rolls_it_back(database, driver):
    Billing = billing(driver, turn_timeout=2)
    async with database.silo(Billing) as silo:
        slow = asyncio.ensure_future(silo.actor(Billing, "ann").bill(1, "wait"))
        await until("it waits", Billing.waiting.is_set)
        database.rows("SELECT FROM quark.actor FOR UPDATE NOWAIT; SELECT FROM quark.queue FOR UPDATE NOWAIT")
        with pytest.raises(quark.HandlerFailedError, match="turn_timeout"):
            await slow
        Billing.go_on.set()
        assert await silo.actor(Billing, "ann").bill(1) == 1
    assert database.invoices() == [("ann", 1, 1)]


@one_driver
async def test_a_deadlock_fails_one_attempt(database, driver):
    Billing = billing(driver, retry_policy=quark.Retry(pauses=(0.1, 1)))
    async with database.silo(Billing) as silo:
        async with await psycopg.AsyncConnection.connect(database.url, options="-c deadlock_timeout=20s") as other:
            await other.execute("UPDATE customer SET name = name")
            await quark.enqueue(silo.actor(Billing, "ann").bill, 1, "UPDATE CUSTOMER SET NAME = NAME")
            waiters = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock'"
            await eventually(lambda: asyncio.to_thread(database.rows, waiters), [(1,)])
            await other.execute("INSERT INTO invoice VALUES ('bob', 1, 1)")
            await other.rollback()
        await eventually(silo.actor(Billing, "ann").get, 1)
        assert silo.health
    assert database.invoices() == [("ann", 1, 1)] and len(Billing.runs) > 1


@two_drivers
async def test_deploys_fail_and_repeat_no_atomic_step(database, driver):
    Billing = billing(driver, retry_policy=quark.Retry(attempts=1))
    steps = {"ann": range(100, 130), "bob": range(200, 230)}

    class Slow(Billing):
        @quark.job
        async def slowly(self, items: List[int]) -> None:
            async def outer(item: int) -> None:
                await asyncio.sleep(0.03)
                await asyncio.gather(quark.step("one", self.bill, item), quark.step("other", self.bill, -item))

            for item in items:
                await quark.step(f"item {item}", outer, item)

    silo = database.silo(Slow, name="0")
    await silo.start()
    jobs = [(await quark.start(silo.actor(Slow, id).slowly, list(items))).id for id, items in steps.items()]
    for number in range(1, 7):
        await until("it goes on", lambda: len(Billing.runs) >= 15 * number)
        old, silo = silo, database.silo(Slow, name=str(number))
        await silo.start()
        await old.stop()
    try:
        for job in jobs:
            await silo.job(job).result(timeout=60)
    finally:
        await silo.stop()
    items = sorted(sign * item for items in steps.values() for item in items for sign in (1, -1))
    assert sorted(row[2] for row in database.invoices()) == sorted(Billing.runs) == items


@contextlib.asynccontextmanager
async def losing(url, what):
    """Gives a URL whose first connection with a turn's commit breaks, before the `COMMIT` or before its `answer`."""
    server, tasks, state = urlsplit(url), [], ["armed"]

    async def pass_on(source, sink, is_to_server):
        with contextlib.closing(sink), contextlib.suppress(ConnectionError):
            while data := await source.read(1 << 16):
                if state == ["armed"] and b"join_turn" in data:
                    state[0] = "joined"
                elif state == ["joined"] and b"COMMIT" in data and is_to_server == (what == "COMMIT"):
                    state[0] = "lost"
                    return
                sink.write(data)

    async def serve(source, sink):
        tasks.append(asyncio.current_task())
        with contextlib.suppress(asyncio.CancelledError):
            answers, requests = await asyncio.open_connection(server.hostname, server.port)
            await asyncio.gather(pass_on(source, requests, True), pass_on(answers, sink, False))

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as listener:
        port = listener.sockets[0].getsockname()[1]
        yield server._replace(netloc=f"{server.netloc.rpartition(':')[0]}:{port}", query="sslmode=disable").geturl()
        listener.close()
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks)
    assert state == ["lost"]


@pytest.mark.parametrize("kind", ["Psycopg", "Asyncpg"])
@pytest.mark.parametrize("what, runs", [("COMMIT", [1, 1, 2]), ("answer", [1, 2])])
@pytest.mark.parametrize("way", ["call", "message", "step"])
async def test_a_commit_in_doubt_is_found_out_and_never_sent_again(database, kind, what, runs, way):
    driver = DRIVERS[kind]()
    async with losing(database.url, what) as url, driver.opened(url):
        Billing = billing(driver, retry_policy=quark.Retry(pauses=(0.1, 1)))
        async with database.silo(Billing) as silo:
            ann = silo.actor(Billing, "ann", retry=True)
            if way == "call":
                assert [await ann.bill(1), await ann.bill(2)] == [1, 2]
            elif way == "step":
                assert await ann.order([1, 2]) == [1, 2]
            else:
                with psycopg.connect(database.url) as connection:
                    for item in (1, 2):
                        quark.sql.enqueue(connection, database.ref(Billing, "ann").bill, item)
                await eventually(lambda: asyncio.to_thread(lambda: len(database.invoices())), 2)
            assert silo.health
    assert (database.invoices(), Billing.runs) == ([("ann", 1, 1), ("ann", 2, 2)], runs)


@one_driver
async def test_a_deletion_is_stored_with_its_rows(database, driver):
    Billing = billing(driver)
    async with database.silo(Billing) as silo:
        await silo.actor(Billing, "ann").bill(1, "delete")
        assert await silo.actor(Billing, "ann").bill(2) == 1
    assert sorted(database.invoices()) == [("ann", 1, 1), ("ann", 1, 2)]


@two_drivers
async def test_only_a_turn_of_its_own_begins_a_transaction(database, driver):
    Billing = billing(driver)
    async with database.silo(Billing) as silo:
        ann = silo.actor(Billing, "ann")
        for method in (ann.plain, ann.beside):
            with pytest.raises(quark.HandlerFailedError, match="must be a turn of its own"):
                await method()
        await ann.later()
        await eventually(ann.get, 1)
    assert database.invoices() == [("ann", 1, 1)]


@one_driver
async def test_a_reference_in_an_actor_has_its_cluster(database, driver):
    class Relay(quark.Actor[int]):
        @driver.atomic
        def go(self) -> None:
            self.state += 1
            if self.id == "first":
                quark.sql.enqueue(quark.sql.connection(), quark.ref(Relay, "second").go)

        def get(self) -> int:
            return self.state

    async with database.silo(Relay) as silo:
        await silo.actor(Relay, "first").go()
        await eventually(silo.actor(Relay, "second").get, 1)


@pytest.mark.parametrize("driver", ["Django", "SqlAlchemy"], indirect=True)
async def test_a_hook_runs_before_the_answer_and_its_error_passes_for_no_rollback(database, driver, caplog):
    from django.db import transaction
    from sqlalchemy import event

    def hook(*_):
        hooks.append(database.invoices())
        with driver.transaction() as connection:
            connection[0].execute(sqlalchemy.text("SELECT 1/0")) if connection else driver.execute("SELECT 1/0")

    class Hooked(quark.Actor[int]):
        @driver.atomic
        def bill(self) -> None:
            driver.execute("INSERT INTO invoice VALUES ('ann', 1, 1)")
            event.listen(quark.sqlalchemy.session(), "after_commit", hook) if driver.module is quark.sqlalchemy else transaction.on_commit(hook)

    hooks = []
    async with database.silo(Hooked) as silo:
        await silo.actor(Hooked, "ann", retry=True).bill()
        assert hooks == [[("ann", 1, 1)]] and "the end of the transaction of" in caplog.text


@pytest.mark.parametrize("driver", ["Django", "SqlAlchemy"], indirect=True)
async def test_a_transaction_that_would_not_commit_is_refused(database, driver, monkeypatch):
    from django.conf import settings

    with contextlib.ExitStack() as stack:
        if driver.module is quark.sqlalchemy:
            driver.sessions.configure(bind=stack.enter_context(driver.sessions.kw["bind"].begin()))
        else:
            monkeypatch.setitem(settings.DATABASES["default"], "AUTOCOMMIT", False)
        Billing = billing(driver)
        async with database.silo(Billing) as silo:
            with pytest.raises(quark.HandlerFailedError, match="could not commit|must be bound to one engine"):
                await silo.actor(Billing, "ann").bill(1)
    assert Billing.runs == []


async def test_the_connection_must_fit_the_store(database, tmp_path):
    database.rows("CREATE DATABASE other")
    other = urlsplit(database.url)._replace(path="/other").geturl()
    strict = psycopg.conninfo.make_conninfo(database.url, options="-c default_transaction_isolation=serializable")
    for url, storage, problem in [
        (other, database.url, "its database is not the store of this process"),
        (database.url, other, "its database is not the store of this process"),
        (strict, database.url, "needs the isolation level read committed, and its connection has serializable"),
        (database.url, f"sqlite:{tmp_path}/quark.db", "its database is not the store of this process"),
    ]:
        driver = DRIVERS["Psycopg"]()
        async with driver.opened(url):
            Billing = billing(driver)
            async with database.silo(Billing, storage=storage) as silo:
                with pytest.raises(quark.QuarkError, match=problem):
                    await silo.actor(Billing, "ann").bill(1)
                assert await silo.actor(Billing, "ann").get() == 0 and silo.health
    assert database.invoices() == []


@one_driver
async def test_mistakes_in_the_class_are_told(database, driver):
    with pytest.raises(TypeError, match=r"is a method; write atomic\(pool\)"):

        class Bare(quark.Actor[int]):
            @quark.sql.atomic
            def bill(self) -> None: ...

    for method in (driver.atomic(quark.job(lambda self: None)), quark.job(driver.atomic(lambda self: None))):
        with pytest.raises(TypeError, match="make it a step"):
            database.silo(type("Job", (quark.Actor,), {"work": method}))
    with pytest.raises(quark.InvalidArgumentError, match="only within a method that has @quark.sql.atomic"):
        quark.sql.connection()

    class Wrong(quark.Actor[int]):
        @driver.atomic
        async def bill(self) -> None: ...

        @driver.atomic
        def on_activate(self) -> None: ...

    async with database.silo(Wrong) as silo:
        with pytest.raises(quark.ActivationFailedError, match="must be a turn of its own"):
            await silo.actor(Wrong, "ann", timeout=1).bill()
    del Wrong.on_activate
    async with database.silo(Wrong) as silo:
        with pytest.raises(quark.HandlerFailedError, match="needs a pool of asyncpg or an AsyncConnectionPool"):
            await silo.actor(Wrong, "ann").bill()


async def test_in_a_test_cluster_the_transaction_commits_by_itself(quark_cluster, database, driver):
    Billing = billing(driver)
    async with quark_cluster.silo("a", actors=[Billing]) as silo:
        assert await silo.actor(Billing, "ann").order([1]) == [1]
        with pytest.raises(Refused):
            await silo.actor(Billing, "ann").bill(2, "refuse")
    assert database.invoices() == [("ann", 1, 1)]
