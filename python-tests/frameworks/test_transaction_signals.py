"""Signals and starts that commit with the application's transaction."""

import asyncio

import psycopg
import psycopg_pool
import pytest

import quark
import quark.sql
from django_project import project, shop  # noqa: F401
from drivers import database, driver, server  # noqa: F401
from support import LIMIT, eventually, until


@quark.task
async def seats(timeout: float) -> list:
    return [await quark.until(f"payment {number}", timeout=timeout, signal="paid") for number in range(2)]


@pytest.fixture
def db(database, monkeypatch):
    monkeypatch.setenv("QUARK_CLUSTER", database.cluster)
    monkeypatch.setenv("QUARK_STORAGE", database.url)
    return database


@pytest.mark.parametrize(
    "driver", ["Psycopg", "AsyncPsycopg", "Asyncpg", "SqlAlchemy", "AsyncSqlAlchemy"], indirect=True
)
async def test_a_signal_is_sent_if_its_transaction_commits_and_says_whether_there_is_a_job(db, driver):
    assert await driver.send("signal", seats.using(id=7), "paid") is False
    job = await driver.send("start", seats.using(id=7), LIMIT)
    assert await driver.send("signal", seats.using(id=7), "paid", "lost", commits=False) is True
    assert await driver.send("signal", seats.using(id=7), "paid", "first") is True
    assert await driver.send("signal", seats.ajob(job), "paid", "second") is True
    async with db.silo(tasks=[seats]):
        assert await seats.ajob(job).result(LIMIT) == ["first", "second"]
    assert await driver.send("signal", job, "paid") is False


async def test_signals_wait_for_no_transaction_and_follow_their_own_starts(db):
    skipping = seats.using(id=7, if_exists="skip")
    first = await skipping.astart(LIMIT)
    with psycopg.connect(db.url) as one, psycopg.connect(db.url, options="-c lock_timeout=1000") as other:
        alias = quark.sql.start(one, skipping, LIMIT)
        assert quark.sql.signal(one, alias, "paid", 1, idempotency_key="k")
        assert quark.sql.signal(other, first, "paid", 1, idempotency_key="k")
        own = quark.sql.start(other, seats.using(id=8), LIMIT)
        for value in "xy":
            assert other.execute(
                "SELECT quark.signal_task('seats', '8', 'paid', %s, cluster => %s)", (f'"{value}"', db.cluster)
            ).fetchone() == (True,)
    await first.signal("paid", 2)
    async with db.silo(tasks=[seats]):
        assert [await job.result(LIMIT) for job in (first, seats.ajob(own))] == [[1, 2], ["x", "y"]]


async def test_a_committed_signal_beats_the_timeout_although_no_silo_has_taken_it_in(db):
    async with db.silo(tasks=[seats]):
        job = await seats.using(id=7).astart(2.0)
        await eventually(job.steps)
        # The silo's regular look waits for this lock.
        with psycopg.connect(db.url) as holder:
            holder.execute("SELECT pg_advisory_xact_lock(quark.intake(%s))", (db.cluster,))
            with psycopg.connect(db.url) as connection:
                quark.sql.signal(connection, job, "paid", "in time")
            assert await job.result(LIMIT) == ["in time", None]


@pytest.mark.parametrize("status", ["failed", "cancelled", "done"])
async def test_a_job_that_ends_has_the_signals_that_were_committed_before(db, status):
    async def prepare() -> None:
        with psycopg.connect(db.url) as connection:
            connection.execute("SELECT quark.signal_task('hasty', '7', 'paid', cluster => %s)", (db.cluster,))

    @quark.task(retry=quark.Retry(attempts=1))
    async def hasty() -> None:
        await quark.step("prepare", prepare)
        if status == "failed":
            raise ConnectionError("down")

    job = await hasty.using(id=7).astart()
    if status == "cancelled":
        await prepare()
        await job.cancel()
    async with db.silo(tasks=[hasty]):
        await asyncio.gather(job.result(LIMIT), return_exceptions=True)
    info = await job.info()
    assert (info.status, list(info.unread_signals)) == (status, ["paid"])


async def test_a_signal_whose_job_ends_before_the_commit_is_logged(db, caplog):
    async with db.silo(tasks=[seats]):
        job = await seats.using(id=7).astart(LIMIT)
        with psycopg.connect(db.url) as connection:
            assert quark.sql.signal(connection, job, "paid")
            await job.cancel()
            with pytest.raises(quark.JobCancelled):
                await job.result(LIMIT)
        await until("the warning", lambda: "the signal of a transaction has reached nobody" in caplog.text)


async def test_only_a_new_signal_by_id_goes_to_the_next_job_if_the_first_ends_before_the_commit(db):
    line = seats.using(id=7)
    async with db.silo(tasks=[seats]):
        old = await line.astart(LIMIT)
        with psycopg.connect(db.url) as connection:
            new = quark.sql.start(connection, line.using(if_exists="skip"), LIMIT)
            assert quark.sql.signal(connection, old, "paid", "by handle")
            for value, key in [("a", "a"), ("b", "b"), ("c", None), ("d", "d")]:
                assert quark.sql.signal(connection, line, "paid", value, idempotency_key=key)
            await line.asignal("paid", "a", idempotency_key="a")
            await old.signal("paid", "b", idempotency_key="b")
            assert await old.result(LIMIT) == ["a", "b"]
        assert await seats.ajob(new).result(LIMIT) == ["c", "d"]


async def test_a_task_that_starts_itself_with_skip_from_a_transaction_goes_on(db):
    runs = []

    @quark.task
    async def chain(number: int) -> None:
        runs.append(number)
        if number < 3:
            with psycopg.connect(db.url) as connection:
                quark.sql.start(connection, chain.using(id=1, if_exists="skip", delay=0.01), number + 1)

    # With its one slot taken, the worker seldom looks at the arrival before the end.
    async with db.silo(tasks=[chain], max_tasks=1):
        await (await chain.using(id=1).astart(2)).result(LIMIT)
        await until("the next link", lambda: runs == [2, 3])


async def test_a_key_counts_for_all_jobs_of_an_id(db):
    def pay(value):
        with psycopg.connect(db.url) as connection:
            return quark.sql.signal(connection, seats.using(id=7), "paid", value, idempotency_key=value)

    async with db.silo(tasks=[seats]):
        for values in (["a", "b"], ["c", "d"]):
            job = await seats.using(id=7).astart(LIMIT)
            assert all(map(pay, ["a", *values]))
            assert await job.result(LIMIT) == values
    assert (pay("a"), pay("e")) == (True, False)


async def test_a_signal_follows_the_start_of_a_turn_to_the_job_that_it_replaces(db):
    debounced = seats.using(id=7, delay=1, if_exists="replace")

    class Inbox(quark.Actor[None]):
        async def change(self) -> None:
            self.enqueue(debounced, 0.1)

    job = await debounced.astart(0.1)
    async with db.silo(Inbox) as silo:
        await silo.actor(Inbox, 1).change()
        with psycopg.connect(db.url) as connection:
            assert quark.sql.signal(connection, debounced, "paid")
    async with db.silo(tasks=[seats]):
        assert await job.result(LIMIT) == [True, None]


async def test_skip_from_a_transaction_meets_an_atomic_task_that_is_about_to_end(db):
    runs, pool = [], psycopg_pool.ConnectionPool(db.url, open=False)

    @quark.task
    @quark.sql.atomic(pool)
    def invoice(order: int) -> None:
        runs.append(order)
        if runs.count(order) == 1:
            with psycopg.connect(db.url) as connection:
                start = "SELECT quark.start_task('invoice', %s, id => %s, if_exists => 'skip', cluster => %s)"
                second.append(connection.execute(start, (f"[{order}]", str(order), db.cluster)).fetchone()[0])

    second = []
    with pool:
        async with db.silo(tasks=[invoice]):
            for order in range(3):
                await (await invoice.using(id=order).astart(order)).result(LIMIT)
                await invoice.ajob(second[order]).result(LIMIT)
    assert runs == [0, 1, 2]


async def test_an_alias_without_a_key_is_kept_for_keep_jobs(db):
    @quark.task(keep_jobs=3600)
    async def brief() -> None:
        pass

    def hours():
        with psycopg.connect(db.url) as connection:
            kept = "SELECT (wakes - ended) / 3600000 FROM quark.job WHERE cluster = %s AND replaced_by <> ''"
            return sorted(hours for (hours,) in connection.execute(kept, (db.cluster,)))

    with psycopg.connect(db.url) as connection:
        start = "SELECT quark.start_task('brief', id => '7', if_exists => 'skip', key => %s, cluster => %s)"
        for key in (None, None, "k"):
            connection.execute(start, (key, db.cluster))
    async with db.silo(tasks=[brief]):
        await until("both starts are admitted", lambda: len(hours()) == 2)
    assert hours() == [1, 72]


VIEW = """
import contextlib, quark, quark.django
from django.db import transaction
from shop.tasks import hold, note

def clear_cache():
    raise ConnectionError("the cache is down")

note.start("first")
with contextlib.suppress(ConnectionError), transaction.atomic():
    transaction.on_commit(clear_cache)
    print(hold.using(id=7).signal("paid"))
    job = hold.using(id=7).start()
    print(job.status(), hold.job(job.id).info().status, job.steps())
    with contextlib.suppress(KeyError), transaction.atomic():
        job.signal("paid", "rolled back")
        assert quark.django.signal(job.id, "paid", "rolled back")
        note.start("rolled back")
        raise KeyError
    print(hold.using(id=7).signal("paid", "sold"))
    notes = [note.using(id=1, if_exists="replace").start(text) for text in ("old", "new")]
    cancelled = note.using(delay=3600).start("cancelled")
    cancelled.cancel()
with quark.blocking.Silo(membership="memory://shop", tasks=[hold, note], **SETTINGS):
    print(job.result(30), [one.result(30) for one in notes], cancelled.status(), quark.admin.Admin().jobs(note).count())
with transaction.atomic():
    print(hold.using(id=7).signal("paid"))
"""
TASKS = """
import quark

@quark.task
def hold() -> str:
    return quark.until("paid").blocking()

@quark.task
def note(text: str) -> str:
    return text
"""


@pytest.mark.parametrize("engine", ["postgres", "sqlite"])
def test_django_commits_starts_and_signals_together_whatever_its_hooks_do(shop, engine):
    if engine == "sqlite":
        shop.database = {"ENGINE": "django.db.backends.sqlite3", "NAME": str(shop.folder / "db.sqlite3")}
        shop.configure()
    shop.write({"shop/tasks.py": TASKS})
    shop.migrate()
    settings = "from quark.django import _settings as s\nSETTINGS = dict(storage=s.location()[0], cluster=s.cluster())"
    printed = shop.view(f"import quark.admin, quark.blocking\n{settings}\n{VIEW}").splitlines()
    assert printed == ["False", "queued queued []", "True", "sold ['new', 'new'] cancelled 3", "False"]


@pytest.mark.parametrize("if_exists", ["queue", "replace"])
async def test_a_successor_from_a_transaction_gets_the_unread_signals_of_transactions(db, if_exists):
    def restart() -> str:
        with psycopg.connect(db.url) as connection:
            return quark.sql.start(connection, renewing.using(id=1, if_exists=if_exists), False)

    @quark.task
    async def renewing(is_first: bool) -> str:
        value = await quark.until("one", signal="paid")
        return restart() if is_first else value

    first = await renewing.using(id=1).astart(True)
    if if_exists == "replace":
        await renewing.using(id=1, delay=3600).astart(True)
    with psycopg.connect(db.url) as connection:
        for value in "ab":
            quark.sql.signal(connection, renewing.using(id=1), "paid", value)
    async with db.silo(tasks=[renewing], max_tasks=1):
        assert await renewing.ajob(await first.result(LIMIT)).result(LIMIT) == "b"


@pytest.mark.parametrize("if_exists", ["queue", "replace"])
async def test_a_successor_from_a_transaction_is_cancelled_with_its_predecessor_and_spares_others(db, if_exists):
    successors = []

    def restart() -> None:
        with psycopg.connect(db.url) as connection:
            started = quark.sql.start(connection, polled.using(id=1, if_exists=if_exists), "again")
        successors.append(started)

    @quark.task
    async def polled(name: str) -> str:
        if name == "first":
            await quark.step("restart", restart)
            await quark.until("end")
        return name

    first, other = [await polled.using(id=1).astart(name) for name in ("first", "other")]
    async with db.silo(tasks=[polled]):
        await until("the successor", lambda: successors)
        await first.cancel()
        assert await other.result(LIMIT) == "other"
        with pytest.raises(quark.JobCancelled, match="with its predecessor"):
            await polled.ajob(successors[0]).result(LIMIT)


async def test_a_successor_from_a_transaction_inherits_the_options_that_it_does_not_set(db):
    @quark.task
    def moving(more: list) -> None:
        if more:
            with psycopg.connect(db.url) as connection:
                quark.sql.start(connection, moving.using(id=1, **more[0]), more[1:])
                quark.sql.start(connection, moving.using(id=2), [])

    more = [{"context": {"round": "2"}}, {"queue": "small"}]
    await moving.using(id=1, queue="big", fairness_key="acme", context={"round": "1", "user": "ann"}).astart(more)
    listed = (
        "SELECT id, queue, fairness_key, job FROM quark.jobs WHERE status = 'done' AND cluster = %s ORDER BY id, sent"
    )
    async with db.silo(tasks=[moving]):
        await until("five jobs have ended", lambda: len(db.rows(listed, db.cluster)) == 5)
        jobs = [(*row[:3], (await moving.ajob(row[3]).info()).context) for row in db.rows(listed, db.cluster)]
    assert jobs[1:] == [
        ("1", "big", "acme", {"round": "2", "user": "ann"}),
        ("1", "small", "acme", {"round": "2", "user": "ann"}),
        *2 * [("2", None, None, {})],
    ]


async def test_a_damaged_signal_is_logged_and_holds_up_no_other(db, caplog):
    job = await seats.using(id=7).astart(LIMIT)
    with psycopg.connect(db.url) as connection:
        quark.sql.signal(connection, job, "paid", "lost")
        damage = "UPDATE quark.message SET body = '\\xff' WHERE queue = quark.intake(%s)"
        connection.execute(damage, (f"{db.cluster} signals",))
        for value in "ab":
            quark.sql.signal(connection, job, "paid", value)
    async with db.silo(tasks=[seats]):
        assert await job.result(LIMIT) == ["a", "b"]
    await until("the error", lambda: "the signal of a transaction is damaged" in caplog.text)
