"""Atomic code that is told to stop commits all of its rows or none, with its store and beside it."""

import asyncio
import contextlib
import itertools
import threading
import time

import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import sessionmaker

import quark
import quark.sqlalchemy
from drivers import database, server  # noqa: F401
from quark._runtime.owner import running_step
from quark._workflows.step_levels import running_job
from support import LIMIT, until

RETRY = quark.Retry(attempts=20, pauses=(0.01, 0.01))
#: The seconds of each time limit.
TIME = 1
REASONS = {
    "task": ["attempt_timeout", "timeout", "cancellation"],
    "step": ["attempt_timeout", "timeout", "cancellation", "step timeout", "race"],
}
each_kind = pytest.mark.parametrize("is_async", [False, True], ids=["def", "async"])


class Shop:
    """Has an atomic function whose first run for each number writes one row, waits to be stopped, and then reacts."""

    def __init__(self, db, storage, *, is_async):
        self.db, self.storage, self.begun, self.waiting = db, storage, [], set()
        address = db.url.partition(":")[2]
        if is_async:
            url = "postgresql+asyncpg:" + address.partition("?")[0]
            self.sessions = async_sessionmaker(create_async_engine(url, poolclass=sqlalchemy.NullPool))
        else:
            engine = sqlalchemy.create_engine("postgresql+psycopg:" + address, poolclass=sqlalchemy.NullPool)
            self.sessions = sessionmaker(engine)
        self.atomic = quark.sqlalchemy.atomic(self.sessions)

        def copy(number: int, reaction: str) -> None:
            is_first, began = self._begin(number), time.monotonic()
            insert(number, is_first=is_first)
            while is_first and not self._is_stopped(number, reaction, began):
                time.sleep(0.01)
            if not is_first or self._goes_on(reaction):
                insert(number, is_first=is_first)

        async def copy_async(number: int, reaction: str) -> None:
            is_first = self._begin(number)
            with contextlib.suppress(asyncio.CancelledError):
                await insert(number, is_first=is_first)
                self.waiting.add(number)
                await asyncio.sleep(3600 * is_first)
            if not is_first or self._goes_on(reaction):
                await insert(number, is_first=is_first)

        self.copy = self.atomic(copy_async if is_async else copy)

    def _begin(self, number):
        self.begun.append(number)
        return self.begun.count(number) == 1

    def _is_stopped(self, number, reaction, began):
        self.waiting.add(number)
        if reaction != "ignores":
            return quark.current_request().is_abandoned
        level = running_step.get()  # Looks without asking.
        is_late = level is not None and level.timeout is not None and time.monotonic() > began + level.timeout
        return running_job().is_cancelled or is_late or level is not None and level.attempt.has_lost()

    def _goes_on(self, reaction):
        if reaction == "raises":
            raise InterruptedError
        return reaction == "ignores"

    def task(self, kind, reason, **options):
        async def workflow(number: int, reaction: str) -> None:
            step = quark.step("copy", self.copy, number, reaction)
            if reason == "race":
                await quark.race("first", step, quark.until("stop"))
            else:
                await (step.timeout(TIME) if reason == "step timeout" else step)

        limit = {reason: TIME} if reason in ("attempt_timeout", "timeout") else {}
        name = f"{kind}_{reason.replace(' ', '_')}"
        return quark.task(name=name, retry=RETRY, **limit, **options)(self.copy if kind == "task" else workflow)

    def silo(self, *tasks, **options):
        return self.db.silo(tasks=tasks, storage=self.storage, max_tasks=32, **options)

    def rows(self, number):
        """Returns how many rows the first run has left, and how many the later ones."""
        customers = [customer for customer, own, _ in self.db.invoices() if own == number]
        return customers.count("ann"), customers.count("bob")


def insert(number, *, is_first=True):
    text = f"INSERT INTO invoice VALUES ('{'ann' if is_first else 'bob'}', {number}, NULL)"
    return quark.sqlalchemy.session().execute(sqlalchemy.text(text))


@pytest.fixture
def is_async():
    return False


@pytest.fixture(params=["joined", "beside"])
def shop(request, database, is_async, tmp_path, monkeypatch):
    monkeypatch.setenv("QUARK_CLUSTER", database.cluster)
    storage = database.url if request.param == "joined" else f"sqlite:{tmp_path}/jobs.db"
    quark.configure(storage=storage)
    yield Shop(database, storage, is_async=is_async)
    quark.configure(storage=None)


@each_kind
async def test_each_reason_to_stop_leaves_all_rows_or_none(shop, is_async):
    tasks = {(kind, reason): shop.task(kind, reason) for kind, reasons in REASONS.items() for reason in reasons}
    cases = list(itertools.product(tasks, ["raises", "returns", "ignores"]))

    async def run(number, kind, reason, reaction):
        job = await tasks[kind, reason].astart(number, reaction)
        if reason in ("cancellation", "race"):
            await until("the first row", lambda: number in shop.waiting)
            await (job.signal("stop") if reason == "race" else job.cancel())
        with contextlib.suppress(quark.JobCancelled):
            await job.result(2 * LIMIT)

    async with shop.silo(*tasks.values()):
        await asyncio.gather(*(run(number, *task, reaction) for number, (task, reaction) in enumerate(cases)))
    expected = {}
    for (kind, reason), reaction in cases:
        is_kept = (reason, reaction, is_async) == ("race", "ignores", False)
        is_repeated = reason in ("attempt_timeout", "step timeout")
        expected[(kind, reason), reaction] = 2 * is_kept, 2 * is_repeated
    assert {case: shop.rows(number) for number, case in enumerate(cases)} == expected


@each_kind
async def test_what_returns_early_at_the_end_of_a_drain_is_rolled_back_and_runs_again(shop):
    tasks = [shop.task(kind, "drain", grace=LIMIT) for kind in REASONS]
    async with shop.silo(*tasks, drain=0.01):
        ids = [(await task.astart(number, "returns")).id for number, task in enumerate(tasks)]
        await until("the first rows", lambda: len(shop.waiting) == 2)
    async with shop.silo(*tasks) as silo:
        for id in ids:
            await silo.job(id).result(LIMIT)
    assert [shop.rows(0), shop.rows(1)] == [(0, 2)] * 2


@each_kind
@pytest.mark.parametrize("shop", ["beside"], indirect=True)
async def test_no_limit_discards_an_outcome_whose_commit_has_begun(shop, is_async):
    """A deferred constraint makes the COMMIT wait for a lock."""
    runs = []

    def bill(number: int) -> None:
        runs.append(number)
        insert(number)

    async def bill_async(number: int) -> None:
        runs.append(number)
        await insert(number)

    shop.copy = shop.atomic(bill_async if is_async else bill)
    options = {"retry": RETRY, "grace": 0}

    @quark.task(**options)
    async def with_step_timeout(number: int) -> None:
        await quark.step("bill", shop.copy, number).timeout(2 * TIME)

    tasks = [with_step_timeout]
    tasks += [
        quark.task(name=limit, **{limit: 2 * TIME}, **options)(shop.copy) for limit in ("attempt_timeout", "timeout")
    ]
    engine = sqlalchemy.create_engine(
        "postgresql+psycopg:" + shop.db.url.partition(":")[2], poolclass=sqlalchemy.NullPool
    )
    waiting = "SELECT 1 FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query ILIKE 'COMMIT%'"
    async with shop.silo(*tasks):
        with engine.begin() as other:
            other.execute(sqlalchemy.text("SELECT FROM customer FOR UPDATE"))
            jobs = [await task.astart(number) for number, task in enumerate(tasks)]
            await until("all commits", lambda: len(shop.db.rows(waiting)) == len(tasks))
            await asyncio.sleep(2 * TIME + 0.5)
        for job in jobs:
            await job.result(LIMIT)
    assert sorted(runs) == [number for _, number, _ in shop.db.invoices()] == [0, 1, 2]


async def test_a_result_that_cannot_be_stored_commits_no_rows(shop):
    @shop.atomic
    def bill(number: int):
        insert(number)
        return threading.Lock()

    @quark.task
    async def workflow(number: int) -> None:
        await quark.step("bill", bill, number)

    tasks = [quark.task(bill), workflow]
    async with shop.silo(*tasks):
        for number, task in enumerate(tasks):
            with pytest.raises(quark.JobFailed, match="cannot be"):
                await (await task.astart(number)).result(LIMIT)
    assert shop.db.invoices() == []


@pytest.mark.parametrize("end", ["error", "stop"])
async def test_the_next_attempt_of_an_atomic_step_reads_the_progress_from_before_that_step(shop, end):
    seen = []

    @shop.atomic
    def copy() -> None:
        job = quark.current_job()
        seen.append(job.progress)
        job.report("copied")
        while len(seen) == 1 and not quark.current_request().is_abandoned:
            if end == "error":
                raise ConnectionError
            time.sleep(0.01)

    @quark.task(retry=RETRY, grace=LIMIT)
    async def migrate() -> str:
        await quark.step("plan", lambda: quark.current_job().report("planned"))
        await quark.step("copy", copy)
        return await quark.step("read", lambda: quark.current_job().progress)

    async with shop.silo(migrate, drain=0.01):
        job = await migrate.astart()
        await (job.result(LIMIT) if end == "error" else until("the first attempt", lambda: seen))
    async with shop.silo(migrate):
        assert await migrate.ajob(job.id).result(LIMIT) == "copied"
    assert seen == ["planned"] * 2
