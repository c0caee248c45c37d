"""Messages, jobs and reminders with a store that refuses writes, loses an answer, has a wrong clock, or is shared by mistake."""

import asyncio
import contextlib
import logging
import secrets
import subprocess
import sys
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any, Iterator, List
from urllib.parse import urlsplit

import pytest

import quark
from boxes import Box, act, gate, request, runs, time_for_a_mistake
from boxes import fresh  # noqa: F401
from quark.testing import Cluster
from store_relay import Relay
from support import postgres_program, until

#: The search path lets this `clock_timestamp` hide PostgreSQL's own. A sequence keeps counting when its transaction fails.
TROUBLE = """
    CREATE TABLE trouble AS SELECT interval '0' AS shift, '{}'::text[] AS full_tables;
    CREATE SEQUENCE refusals;
    CREATE FUNCTION public.clock_timestamp() RETURNS timestamptz LANGUAGE sql
        AS 'SELECT pg_catalog.clock_timestamp() + shift FROM public.trouble';
    CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
        IF (SELECT TG_TABLE_NAME = ANY (full_tables) FROM public.trouble) THEN
            PERFORM nextval('public.refusals');
            RAISE disk_full;
        END IF;
        RETURN NULL;
    END $$;
"""


class Database:
    """A database whose clock can be set, and whose tables can refuse writes."""

    def __init__(self, url: str) -> None:
        self.url = url
        self._psql = postgres_program("psql")

    def sql(self, statements: str) -> str:
        return subprocess.check_output([self._psql, "--no-psqlrc", "-qtA", "--set=ON_ERROR_STOP=1", self.url], input=statements, text=True)

    def shift_clock(self, interval: str) -> None:
        self.sql(f"UPDATE trouble SET shift = '{interval}'")

    @contextlib.contextmanager
    def refusing(self, *tables: str) -> Iterator[None]:
        trigger = "CREATE OR REPLACE TRIGGER refuse AFTER INSERT OR UPDATE OR DELETE ON quark.{} FOR EACH ROW EXECUTE FUNCTION refuse();"
        self.sql("".join(map(trigger.format, tables)) + f"SELECT setval('refusals', 1); UPDATE trouble SET full_tables = ARRAY{list(tables)}")
        try:
            yield
        finally:
            self.sql("UPDATE trouble SET full_tables = '{}'")

    def refusals(self) -> int:
        return int(self.sql("SELECT last_value - 1 FROM refusals"))


@pytest.fixture(scope="module")
def own_database(postgres_url: str) -> Iterator[Database]:
    server, name = Database(postgres_url), f"trouble_{secrets.token_hex(6)}"
    server.sql(f"CREATE DATABASE {name}; ALTER DATABASE {name} SET search_path = public, pg_catalog")
    database = Database(urlsplit(postgres_url)._replace(path=f"/{name}").geturl())
    database.sql(TROUBLE)
    yield database
    server.sql(f"DROP DATABASE {name} WITH (FORCE)")


@pytest.fixture
def database(own_database: Database) -> Database:
    own_database.shift_clock("0")
    return own_database


class Mailer(Box):
    sent = quark.Log[str]()

    async def message(self, fails: bool) -> None:
        runs.append(request().attempt)
        await until("the store is in trouble", gate("open").is_set)
        if fails and not gate("mended").is_set():
            raise ValueError("broken")

    @quark.job
    async def job(self, fails: bool) -> None:
        await self.message(fails)

    async def note(self) -> None:
        runs.append(request().attempt)
        self.sent.append("mail")

    async def now(self) -> datetime:
        return quark.now()

    async def plan(self) -> None:
        self._plan_after(quark.now())

    def _plan_after(self, last: datetime) -> None:
        date = last.replace(minute=0, second=0, microsecond=0) + timedelta(hours=1)
        self.remind("_hourly", after=date - quark.now(), args=[date.isoformat()])

    async def _hourly(self, date: str) -> None:
        runs.append(date)
        reminder = request().reminder
        assert reminder is not None
        self._plan_after(reminder.due)


@pytest.fixture
def new_silo(quark_cluster: Cluster, database: Database, cluster_name: str) -> Any:
    return lambda: quark_cluster.silo("a", actors=[Mailer], storage=database.url, cluster=cluster_name)


# ---- Writes are refused ----


@pytest.mark.parametrize(
    "method, fails, attempts", [("job", False, [1]), ("job", True, [1, 2]), ("message", False, [1, 2]), ("message", True, [1, 2])]
)
async def test_a_method_does_not_run_again_until_the_store_has_taken_its_end(
    quark_cluster: Cluster, database: Database, new_silo: Any, method: str, fails: bool, attempts: List[int]
) -> None:
    async with new_silo() as silo:
        await quark.enqueue(getattr(silo.actor(Mailer, "a"), method), fails)
        await until("it runs", lambda: bool(runs))
        with database.refusing("queue", "message", "job"):
            gate("open").set()
            await until("the silo has tried again", lambda: database.refusals() >= 2)
            assert runs == [1]
            gate("mended").set()
        for _ in range(2):
            await quark_cluster.settle()
            await quark_cluster.advance(60)
        await quark_cluster.settle()
        assert runs == attempts


async def test_a_condition_that_times_out_does_not_get_an_old_state_because_the_new_one_cannot_be_saved(
    quark_cluster: Cluster, database: Database, cluster_name: str
) -> None:
    class Door(quark.Actor[bool]):
        save_every = 3600

        async def set(self, is_open: bool) -> None:
            self.state = is_open

        @quark.job
        async def wait(self) -> bool:
            return bool(await quark.until("open", lambda: self.state, timeout=2))

    async with quark_cluster.silo("a", actors=[Door], storage=database.url, cluster=cluster_name) as silo:
        await silo.actor(Door, "a").set(True)
    async with quark_cluster.silo("b", actors=[Door], storage=database.url, cluster=cluster_name) as silo:
        await silo.actor(Door, "a").set(False)
        with database.refusing("actor"):
            job = await quark.start(silo.actor(Door, "a").wait)
            await until("the save has failed", lambda: database.refusals() >= 2)
            await time_for_a_mistake()
        assert await job.result() is False


async def test_a_step_that_has_ended_is_stored_although_its_job_fails_while_the_store_refuses_that(
    quark_cluster: Cluster, database: Database, cluster_name: str
) -> None:
    async def pay() -> None:
        runs.append("pay")
        await until("the store is in trouble", gate("open").is_set)

    async def fail_once() -> None:
        if not gate("failed").is_set():
            await until("the step is refused", lambda: gate("open").is_set() and database.refusals() >= 2)
            gate("failed").set()
            raise ValueError("broken")

    class Order(quark.Actor[None]):
        @quark.job
        async def fulfil(self) -> None:
            await asyncio.gather(quark.step("pay", pay), fail_once())

    async with quark_cluster.silo("a", actors=[Order], storage=database.url, cluster=cluster_name) as silo:
        job = await quark.start(silo.actor(Order, "a").fulfil)
        await until("it runs", lambda: bool(runs))
        with database.refusing("entry"):
            gate("open").set()
            await until("the job has failed", gate("failed").is_set)
            await time_for_a_mistake()
        assert (await job.result(), runs) == (None, ["pay"])


async def test_a_message_whose_save_fails_is_repeated_after_longer_pauses_and_given_up(
    quark_cluster: Cluster, database: Database, new_silo: Any
) -> None:
    async with new_silo() as silo:
        mailer = silo.actor(Mailer, "a")
        await act(mailer, lambda box: box.sent.append("first"))
        with database.refusing("item"):
            await act(mailer, lambda box: box.enqueue(box.note).on_error(box._note, "given up"))
            await quark_cluster.advance(23)
            assert runs == [1, 2, 3, 4, 5]
            await quark_cluster.advance(minutes=15)
            await quark_cluster.settle()
            assert await mailer.texts() == ["given up"]


# ---- The store's clock is wrong ----


async def test_the_time_in_a_method_is_that_of_the_store(database: Database, new_silo: Any) -> None:
    database.shift_clock("30 days")
    async with new_silo() as silo:
        ahead = await silo.actor(Mailer, "a").now() - datetime.now(timezone.utc)
    assert round(ahead / timedelta(days=1)) == 30


@pytest.mark.parametrize("shift", ["-50 ms", "50 ms"])
async def test_the_recipe_for_dates_runs_once_for_each(quark_cluster: Cluster, database: Database, new_silo: Any, shift: str) -> None:
    database.shift_clock(shift)
    async with new_silo() as silo:
        await silo.actor(Mailer, "a").plan()
        await quark_cluster.advance(hours=4, minutes=1)
    assert len(runs) == len(set(runs)) >= 4


async def test_a_message_that_failed_in_the_future_goes_on_after_a_restart(quark_cluster: Cluster, database: Database, new_silo: Any) -> None:
    database.shift_clock("30 days")
    async with new_silo() as silo:
        await act(silo.actor(Mailer, "a"), lambda box: [box.enqueue(box._box("b").put, text) for text in ("fails", "behind")])
        await quark_cluster.settle()
    database.shift_clock("0")
    gate("mended").set()
    async with new_silo() as silo:
        await quark_cluster.advance(minutes=2)
        assert await silo.actor(Mailer, "b").texts() == ["fails", "behind"]


# ---- An answer is lost ----


async def test_a_deletion_whose_answer_is_lost_ends_the_turns_of_older_methods(quark_cluster: Cluster, redis_url: str, cluster_name: str) -> None:
    relay = Relay(redis_url)

    class User(Box):
        async def erase(self) -> str:
            self.delete()
            return "in the commit"

        async def on_deactivate(self, reason: str) -> None:
            if self.id == "ann":
                relay.loses_answers = False

    async def old_method(box: Box) -> None:
        gate("begun").set()
        await until("the actor has a new life", gate("open").is_set)
        async with box.turn():
            box.state.append("of the old life")

    async with relay.running() as url, quark_cluster.silo("a", actors=[User], storage=url, cluster=cluster_name) as silo:
        # Redis does not run a script that it has yet to learn, so the same ones are used once before.
        await act(silo.actor(User, "other", retry=True), lambda box: box.state.append("old"))
        await act(silo.actor(User, "other", retry=True), Box.delete)
        user = silo.actor(User, "ann", retry=True)
        await user.put("old")
        old = asyncio.ensure_future(act(silo.actor(User, "ann"), old_method, "peek"))
        await until("it runs", gate("begun").is_set)
        relay.trigger = b"in the commit"
        await user.erase()
        assert relay.trigger is None
        await user.put("new")
        gate("open").set()
        [ended] = await asyncio.gather(old, return_exceptions=True)
        assert await user.texts() == ["new"] and isinstance(ended, quark.QuarkError)


class Starter(quark.Actor[None]):
    @quark.job
    async def run(self, text: str) -> None:
        runs.append(text)

    @quark.job(timeout=3600)
    async def hurry(self, text: str) -> None:
        runs.append(text)


@pytest.mark.parametrize("method", ["run", "hurry"])
async def test_a_job_whose_start_has_lost_its_answer_runs_once_and_loses_none_of_its_timeout(
    quark_cluster: Cluster, redis_url: str, cluster_name: str, method: str
) -> None:
    relay = Relay(redis_url)
    async with relay.running() as url, quark_cluster.silo("a", actors=[Starter], storage=url, cluster=cluster_name) as silo:
        await silo.actor(Starter, "other").run("other")
        relay.trigger = b"in the commit"
        starting = asyncio.ensure_future(quark.start(getattr(silo.actor(Starter, "ann"), method), "in the commit"))
        await until("its answer is lost", lambda: relay.loses_answers)
        await time_for_a_mistake()
        lost_at = datetime.now(timezone.utc)
        await time_for_a_mistake()
        relay.loses_answers = False
        job = await starting
        await job.result()
        info = await job.info()
        assert (runs, info.attempts) == (["other", "in the commit"], 0)
        assert method == "run" or info.began > lost_at


# ---- Two clusters on one file ----

FIRST_PROCESS = """
import sys, threading, quark
from quark import blocking

class Box(quark.Actor):
    @quark.job
    def work(self, name: str) -> None:
        print("runs", flush=True)
        threading.Event().wait()

with blocking.Silo("a", membership="memory://shop", storage=sys.argv[1], actors=[Box]) as silo:
    quark.enqueue(silo.actor(Box, "a").work, "slow")
    sys.stdin.read()
"""


@pytest.mark.parametrize("silo_id", ["a", "b"])
async def test_a_second_process_with_a_membership_of_its_own_is_degraded_and_leaves_running_jobs_alone(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, silo_id: str
) -> None:
    storage = f"sqlite:{tmp_path}/quark.db"
    with subprocess.Popen([sys.executable, "-c", FIRST_PROCESS, storage], text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as first:
        try:
            assert first.stdout is not None and first.stdout.readline() == "runs\n"
            async with quark.Silo(silo_id, membership="memory://shop", storage=storage, actors=[Box]) as second:
                await until("it is degraded", lambda: second.health.status == "degraded" or bool(runs))
                await time_for_a_mistake()
                assert runs == []
                await until("it warns", lambda: any(record.levelno == logging.WARNING for record in caplog.records))
        finally:
            first.kill()
