"""`quark.admin`: failures by their causes, actions on many jobs, pauses, schedules, limits and erasures."""

import asyncio
import contextlib
import subprocess
import sys
from collections import Counter
from datetime import datetime, timedelta, timezone

import pytest

import quark
from boxes import each_store, fresh, gate, runs, time_for_a_mistake  # noqa: F401
from flows import work
from quark.admin import Admin
from shops import Order, Stock, scripts, started, story
from support import LIMIT, eventually, until

ONCE = quark.Retry(attempts=1)
HOURLY = quark.Limit("hourly", at_once=1, rate=1, per=3600)
#: The errors of the providers that are down, by the first part of an order's id.
down = {}


@quark.task(retry=ONCE)
async def mail(to: str) -> str:
    runs.append(to)
    if "mail" in down:
        raise ConnectionError(f"{down['mail']} for {to}")
    return to


@quark.task
async def refund(to: str) -> None:
    runs.append(f"refunded {to}")


@quark.task
async def asks() -> None:
    await quark.step("ask", work, "paused").limit(HOURLY)


class Bank(quark.Actor):
    is_open = True

    async def refund(self) -> None:
        if not Bank.is_open:
            raise quark.RetryLater(3600)


class Nightly(quark.Actor):
    @quark.cron("0 3 * * *")
    @quark.job
    async def settle(self) -> None:
        runs.append("settle")
        await quark.until("the file")


class Waited:
    """Has the methods of an `Admin` or a selection, as coroutines."""

    def __init__(self, inner):
        self._inner = inner

    def __getattr__(self, name):
        method = getattr(self._inner, name)
        if name == "jobs":
            return lambda *values, **names: Waited(method(*values, **names))
        return lambda *values, **names: asyncio.to_thread(method, *values, **names)

    async def ids(self):
        return sorted(job.id.split(":")[1] for job in await asyncio.to_thread(list, self._inner))


@contextlib.asynccontextmanager
async def running(cluster, store, name="a"):
    async with cluster.silo(name, actors=[Order, Stock, Bank], tasks=[mail], **store) as silo:
        yield silo, Waited(Admin(store["storage"], store["cluster"]))


@pytest.fixture
def memory(quark_cluster, cluster_name):
    return {"storage": quark_cluster.url, "cluster": cluster_name}


@pytest.fixture(autouse=True)
def all_is_up():
    down.clear()
    Bank.is_open = True


def provide(order):
    if error := down.get(order.partition("-")[0]):
        raise ConnectionError(f"{error} for {order} after 1.{len(order)} s")
    runs.append(f"shipped {order}")


async def plain(self, given=None):
    await quark.step("charge", work, f"charged {self.id}")
    await quark.step("ship", provide, self.id).retry(ONCE)


async def undone(self, given=None):
    await quark.step("take", self.stock.take, self.id).undo(self.stock.give_back, self.id)
    await quark.step("ship", provide, self.id).retry(ONCE)


async def failed(silo, script, names, error="status 503"):
    jobs = []
    for name in names:
        down[name.partition("-")[0]], scripts[name.partition("-")[0]] = error, script
        jobs.append(await quark.start(silo.actor(Order, name).run, given={"customer": f"c {name}", "count": 7}))
    for job in jobs:
        with pytest.raises(quark.JobFailed):
            await job.result(LIMIT)
    return jobs


def reasons(progress):
    return {one.reason: one.jobs for one in progress.skipped}


async def is_paused(job):
    return (await job.info()).is_paused


async def test_an_outage_is_understood_and_mended_and_two_operators_repeat_nothing(quark_cluster, each_store):
    async with running(quark_cluster, each_store) as (silo, admin):
        await failed(silo, plain, [f"a-{number}" for number in range(12)])
        old = await failed(silo, undone, [f"b-{number}" for number in range(8)])
        await failed(silo, plain, ["c-1"], "no such price")
        await quark_cluster.settle()
        big, rare = await admin.jobs(Order).causes()
        assert big[:3] == ("ConnectionError: status 503 for # after # s", 20, 8)
        assert (rare.jobs, rare.example.id.split(":")[1]) == (1, "c-1")
        down.clear()

        selections = [admin.jobs(Order, cause=big.text) for _ in range(2)]
        assert [await one.count("retry") for one in selections] == [20, 20]
        both = await asyncio.gather(*(one.retry() for one in selections))
        assert sum(one.done for one in both) == 12
        assert all(reasons(one)["has sent compensations, so it can only be run again"] == 8 for one in both)
        assert [await one.count("run-again") for one in selections] == [8, 8]
        assert sum(one.done for one in await asyncio.gather(*(one.run_again() for one in selections))) == 8
        await until("all are shipped", lambda: sum(str(run).startswith("shipped") for run in runs) == 20)
        await quark_cluster.settle()
        assert set(Counter(runs).values()) == {1}
        assert Counter(line.rpartition(" ")[0] for line in await story(silo)) == {"take": 16, "give back": 8}

        first = await old[0].info()
        second = await silo.job(first.run_again_as).info()
        assert (first.status, second.status, second.run_again_of) == ("failed", "done", first.id)
        again = await admin.jobs(Order, status="failed", id="b-0").run_again(force=True)
        assert reasons(again) == {"was run again already": 1}
        assert await admin.jobs(Order, argument="c b-0").ids() == ["b-0", "b-0"]
        assert (await admin.jobs(Order).dismiss()).done == 1
        assert await admin.jobs(Order).causes() == []


async def test_jobs_are_found_by_each_condition(quark_cluster, memory):
    async with running(quark_cluster, memory) as (silo, admin):
        await failed(silo, plain, ["a-1", "a-2"])
        await failed(silo, plain, ["c-1"], "No Price")
        await (await quark.start(silo.actor(Order, "d").price, 7)).result(LIMIT)
        await started(silo, lambda _: quark.until("approved"), "e")
        now, hour = datetime.now(timezone.utc), timedelta(hours=1)
        for conditions, expected in [
            ({"method": "price"}, ["d"]),
            ({"status": "open"}, ["e"]),
            ({"status": "failed", "error": "no price"}, ["c-1"]),
            ({"argument": 7}, ["a-1", "a-2", "c-1", "d"]),
            ({"argument": "c a-2"}, ["a-2"]),
            ({"id": "a-1"}, ["a-1"]),
            ({"since": hour, "status": "done"}, ["d"]),
            ({"until": now - hour}, []),
            ({"since": now + hour}, []),
        ]:
            assert await admin.jobs(Order, **conditions).ids() == expected, conditions
        assert (await admin.jobs(Order).cancel()).done == 1
        await eventually(admin.jobs(status="cancelled").ids)


async def test_run_again_skips_what_could_take_effect_twice(quark_cluster, each_store):
    async def in_doubt(self, given):
        await quark.step("take", self.stock.take, self.id).undo(self.stock.give_back, self.id)
        await quark.step("ship", provide, self.id).retry(ONCE).undo(self.stock.give_back, "parcel")

    async def refunded(self, given):
        await quark.step("charge", work, "charged").undo(self.silo.actor(Bank, "main").refund)
        await quark.step("ship", provide, self.id).retry(ONCE)

    Bank.is_open = False
    async with running(quark_cluster, each_store) as (silo, admin):
        for script, name in [(plain, "a"), (in_doubt, "b"), (refunded, "c")]:
            await failed(silo, script, [name])
        await quark_cluster.settle()
        down.clear()
        assert reasons(await admin.jobs(Order).run_again()) == {
            "can be retried, which repeats no step; --force runs it again anyway": 1,
            "has a step with an unknown outcome; check it, and then use --force": 1,
            "has a compensation that has not arrived, or has not succeeded": 1,
        }
        forced = await admin.jobs(Order).run_again(force=True)
        assert (forced.done, reasons(forced)) == (
            2,
            {"has a compensation that has not arrived, or has not succeeded": 1},
        )
        Bank.is_open = True
        await quark_cluster.advance(hours=2)
        assert (await admin.jobs(Order).run_again()).done == 1


async def test_an_interrupted_retry_is_repeated_for_the_rest_at_its_pace(quark_cluster, memory, monkeypatch):
    class Interrupted(Exception):
        pass

    def interrupt(progress):
        if progress.done >= 4:
            raise Interrupted

    async with running(quark_cluster, memory) as (silo, admin):
        down["mail"], names = "status 421", [f"{number}@example.org" for number in range(10)]
        jobs = [await mail.astart(name) for name in names]
        await asyncio.gather(*(job.result(LIMIT) for job in jobs), return_exceptions=True)
        assert [cause[:2] for cause in await admin.jobs(mail).causes()] == [("ConnectionError: status 421 for #", 10)]
        down.clear()
        with pytest.raises(Interrupted):
            await admin.jobs(mail).retry(rate=10, progress=interrupt)
        seen = []
        await admin.jobs(mail).retry(rate=10, progress=seen.append)
        assert [(one.done, one.left) for one in seen] == [(2, 4), (4, 2), (6, 0)]
        assert [await job.result(LIMIT) for job in jobs] == names
        assert set(Counter(runs).values()) == {2}


async def two_steps(self):
    await quark.step("first", work, f"slow {self.id}")
    await quark.step("second", work, f"second {self.id}")


async def test_a_paused_type_stores_its_starts_and_begins_no_step_across_a_restart(quark_cluster, each_store):
    async with running(quark_cluster, each_store) as (silo, admin):
        begun = await started(silo, two_steps, "a")
        await until("its step runs", lambda: runs)
        assert [await admin.pause(kind) for kind in (Order, mail)] == [True, True]
        gate("slow a").set()
        gate("slow b").set()
        ids = [begun.id, (await started(silo, two_steps, "b")).id, (await mail.astart("ann")).id]
        await eventually(begun.steps)
    async with running(quark_cluster, each_store, "b") as (silo, admin):
        await quark_cluster.advance(hours=1)
        await time_for_a_mistake()
        assert runs == ["slow a"]
        assert sorted((await admin.paused()).types) == sorted(["Order", mail.name])
        assert [await admin.resume(kind) for kind in (Order, mail)] == [True, True]
        for job in ids:
            await silo.job(job).result(LIMIT)
        assert sorted(runs) == ["ann", "second a", "second b", "slow a", "slow b"]


async def test_a_pause_that_is_lifted_before_the_next_step_causes_no_replay(quark_cluster, memory):
    waits, go_on = [], asyncio.Event()

    @quark.task
    async def render() -> None:
        waits.append(asyncio.create_task(quark.until("stop")))
        await quark.step("first", abs, 0)
        runs.append("code")
        await go_on.wait()
        await quark.step("last", work, await waits[-1])

    async def has_both():
        return len(await job.steps()) == 2

    async with running(quark_cluster, memory) as (_, admin), quark_cluster.silo("w", tasks=[render], **memory):
        job = await render.astart()
        await until("its code runs", lambda: runs)
        await eventually(has_both)
        await time_for_a_mistake()
        await admin.pause(job)
        await job.signal("look for news")
        await time_for_a_mistake()
        await admin.resume(job)
        await job.signal("stop", "now")
        await until("its wait ends", waits[0].done)
        go_on.set()
        await job.result(LIMIT)
    assert runs == ["code", "now"]


async def test_a_paused_job_ends_its_step_and_waits_with_its_news_unless_it_is_cancelled(quark_cluster, each_store):
    async def approval(self):
        runs.append(await quark.until("answer", timeout=7200))

    async with running(quark_cluster, each_store) as (silo, admin):
        waiting, doomed = [await started(silo, approval, name) for name in ("w-1", "w-2")]
        delayed = await mail.using(delay=600).astart("ann")
        await quark_cluster.advance(minutes=1)
        busy = await started(silo, two_steps, "a")
        await until("its step runs", lambda: runs)
        jobs = [busy, waiting, doomed, delayed]
        assert await asyncio.gather(*map(admin.pause, jobs)) == [True] * 4
        gate("slow a").set()
        await eventually(lambda: is_paused(busy))
        await waiting.signal("answer", "yes")
        await doomed.cancel()
        with pytest.raises(quark.JobCancelled):
            await doomed.result(LIMIT)
        ids = [job.id for job in (busy, waiting, delayed)]
    async with running(quark_cluster, each_store, "b") as (silo, admin):
        await quark_cluster.advance(hours=1)
        await time_for_a_mistake()
        assert runs == ["slow a"]
        assert {job.id for job in (await admin.paused()).jobs} == set(ids)
        assert await asyncio.gather(*map(admin.resume, ids)) == [True] * 3
        for job in ids:
            await silo.job(job).result(LIMIT)
        assert sorted(runs) == ["ann", "second a", "slow a", "yes"]
        assert await admin.paused() == ({}, [])


@pytest.mark.parametrize("minutes", [0, 1], ids=["in memory", "suspended"])
@pytest.mark.parametrize("whole_type", [False, True], ids=["job", "type"])
async def test_a_paused_job_blocks_no_slot_of_a_limit(quark_cluster, memory, whole_type, minutes):
    async with quark_cluster.silo("a", actors=[Order], tasks=[asks], **memory) as silo:
        admin = Waited(Admin(memory["storage"], memory["cluster"]))
        await started(silo, lambda _: quark.step("ask", work, "first").limit(HOURLY), "a")
        await quark_cluster.settle()
        paused = await asks.astart()
        await eventually(paused.steps)
        await quark_cluster.advance(minutes=minutes)
        await admin.pause(asks if whole_type else paused)
        await started(silo, lambda _: quark.step("ask", work, "next").limit(HOURLY), "b")
        await quark_cluster.advance(minutes=70)
        assert runs == ["first", "next"]
        await admin.resume(asks if whole_type else paused)
        await quark_cluster.advance(minutes=70)
        assert runs == ["first", "next", "paused"]


async def test_a_bulk_spares_undos_and_takes_children_through_their_parents(quark_cluster, memory):
    async def script(self, given):
        await quark.step("charge", work, "charged").undo(refund, "ann")
        await quark.step("label", mail, "ann")

    async with quark_cluster.silo("a", actors=[Order], tasks=[mail, refund], **memory) as silo:
        admin = Waited(Admin(memory["storage"], memory["cluster"]))
        down["mail"] = "status 503"
        await admin.pause(refund)
        await failed(silo, script, ["a"])
        await eventually(admin.jobs(refund).ids)
        assert list(reasons(await admin.jobs(status="open").cancel())) == [
            "is the compensation of another job; --force cancels it anyway"
        ]
        down.clear()
        await admin.resume(refund)
        await eventually(admin.jobs(refund, status="done").ids)
        assert await admin.jobs(error="503").run_again() == (1, 1, ())
        assert await admin.jobs(status="problem").ids() == []


async def test_a_wait_for_a_time_is_ended_by_hand_and_no_other(quark_cluster, each_store):
    async def script(self):
        await quark.sleep("cooling off", 86400)
        await quark.step("ship", provide, "a").retry(quark.Retry(pauses=(7200, 7200)))
        runs.append(await quark.until("approved", timeout=86400))
        await quark.until("for ever")

    async def waits_for(name):
        await quark_cluster.advance(minutes=1)
        return [job.waits_for for job in await asyncio.to_thread(list, admin.jobs(Order)._inner)] == [name]

    async with running(quark_cluster, each_store) as (silo, admin):
        job = await started(silo, script)
        for name in ("cooling off", "ship", "approved"):
            await eventually(lambda name=name: waits_for(name))
            with pytest.raises(quark.InvalidArgumentError, match=f"must be one of .*{name}"):
                await admin.end_wait(job, "other")
            down["a"] = "status 503" if name == "cooling off" else ""
            assert await admin.end_wait(job) == name
        await eventually(lambda: waits_for("for ever"))
        with pytest.raises(quark.InvalidArgumentError, match="waits for no time"):
            await admin.end_wait(job)
        assert runs == ["shipped a", None]
        delayed = await mail.using(delay=86400).astart("ann")
        assert (await admin.end_wait(delayed), await delayed.result(LIMIT)) == ("its delay", "ann")


async def test_a_schedule_shows_its_runs_and_skipped_times_and_runs_now(quark_cluster, each_store):
    async with quark_cluster.silo("a", actors=[Nightly], **each_store) as silo:
        admin = Waited(Admin(each_store["storage"], each_store["cluster"]))
        [before] = await eventually(admin.schedules)
        assert (*before[:5], before.next.hour) == ("Nightly", "cron", "settle", "0 3 * * * in UTC", None, 3)
        await admin.run_now(Nightly, "settle")
        await until("it runs", lambda: runs)
        await quark_cluster.advance(hours=48)
        [after] = await admin.schedules(Nightly)
        assert after.skipped == 2 and before.next <= after.last < after.next
        with pytest.raises(quark.InvalidArgumentError, match="has not ended"):
            await admin.run_now(Nightly, "settle")
        await silo.job(after.open_job).signal("the file")
        with pytest.raises(quark.InvalidArgumentError, match="no such schedule"):
            await admin.run_now(Nightly, "setle")


async def test_a_limit_shows_who_holds_and_who_waits(quark_cluster, memory):
    limit = quark.Limit("provider", at_once=1, rate=10, per=60)

    async def usage():
        return [one for one in await admin.limits() if one.waiting == 1]

    async with running(quark_cluster, memory) as (silo, admin):
        first = await started(silo, lambda _: quark.step("ask", work, "slow").limit(limit["east"].cost(3)), "a")
        await until("it runs", lambda: runs)
        second = await started(silo, lambda _: quark.step("ask", work, "next").limit(limit["east"]), "b")
        assert await eventually(usage) == [("provider/east", 1, 10, 60, 3, 1, [first.id], 1, [second.id])]
        gate("slow").set()


def dump(storage):
    if storage.startswith("sqlite:"):
        script = "import sqlite3, sys; print(*sqlite3.connect(sys.argv[1]).iterdump())"
        return subprocess.check_output([sys.executable, "-c", script, storage.removeprefix("sqlite:")], text=True)
    import psycopg

    with psycopg.connect(storage) as connection:
        tables = connection.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'quark'").fetchall()
        return str([connection.execute(f"SELECT t::text FROM quark.{name} t").fetchall() for (name,) in tables])


class Customer(quark.Actor[list[str]]):
    letters = quark.Log[str]()

    async def note(self, text: str) -> str:
        self.state.append(text)
        self.letters.append(text)
        return text

    async def notes(self) -> list[str]:
        return self.state

    async def later(self, text: str) -> None:
        raise quark.RetryLater(3600)

    @quark.job
    async def order(self, text: str, waits: bool) -> str:
        await quark.step("mail", mail, text)
        if waits:
            await quark.until("never")
        raise quark.ActorError(text)


@pytest.mark.parametrize("is_running", [True, False], ids=["beside its silo", "without a silo"])
async def test_forget_leaves_nothing_of_a_customer(quark_cluster, each_store, is_running):
    private = "ann-lives-in-rome"
    async with quark_cluster.silo("a", actors=[Customer], tasks=[mail], **each_store) as silo:
        admin = Waited(Admin(each_store["storage"], each_store["cluster"]))
        for name, text in [("ann", private), ("bob", "bob-lives-in-oslo")]:
            await silo.actor(Customer, name, idempotency_key="k").note(text)
            await quark.enqueue(silo.actor(Customer, name).later, text)
            for waits in (False, True, False):
                await quark.start(silo.actor(Customer, name).order, text, waits)
        await quark_cluster.advance(minutes=1)
        assert await silo.actor(Customer, "ann").notes() == [private]
        if not is_running:
            await silo.stop()
        planned = await admin.forget(Customer, "ann", dry_run=True)
        assert (planned.has_state, planned.messages, len(planned.jobs)) == (True, 1, 5) and planned.keys
        erased = await admin.forget(Customer, "ann")
        assert (sorted(erased.jobs), erased.running) == (sorted(planned.jobs), [])
        assert (await admin.forget(Customer, "ann", dry_run=True)).is_empty
        assert len((await admin.forget(Customer, "bob", dry_run=True)).jobs) == 5
        if each_store["storage"].startswith(("sqlite", "postgres")):
            text = (await asyncio.to_thread(dump, each_store["storage"])).lower()
            assert b"bob-lives-in-oslo".hex() in text
            assert private not in text and private.encode().hex() not in text

        async def is_forgotten():
            return await silo.actor(Customer, "ann").notes() == []

        if is_running:
            await eventually(is_forgotten)


async def test_forget_refuses_to_lose_an_undo_and_takes_a_single_job(quark_cluster, memory):
    async def script(self):
        await quark.step("take", self.stock.take, "tea").undo(self.stock.give_back, "tea")
        await quark.step("child", mail, "ann")
        await quark.until("paid")

    async with running(quark_cluster, memory) as (silo, admin):
        job = await started(silo, script)
        await quark_cluster.settle()
        [child] = await asyncio.to_thread(list, admin.jobs(mail)._inner)
        for subject, problem in [((Order, "a"), "compensate"), ((job,), "compensate"), ((child,), "is a child")]:
            with pytest.raises(quark.InvalidArgumentError, match=problem):
                await admin.forget(*subject)
        await job.signal("paid")
        await job.result(LIMIT)
        assert (await admin.forget(job)).jobs == [job.id, child.id]
        assert await admin.jobs().ids() == []


@pytest.mark.parametrize(
    ("ask", "problem"),
    [
        (lambda admin: admin.jobs().cancel(), "takes all jobs; if so, give everything=True"),
        (lambda admin: admin.jobs(status="broken"), "status='broken': must be one of"),
        (lambda admin: admin.jobs(error=""), "error='': must not be empty"),
        (lambda admin: admin.jobs(since=datetime(2026, 3, 1)), "since=2026-03-01T00:00:00: must have a time zone"),
        (lambda admin: admin.jobs("Order").retry(rate=0), "rate=0"),
        (lambda admin: admin.pause("Oder"), "type='Oder': has no jobs in this store; there are Order"),
        (lambda admin: admin.forget("Order"), "must be a job, or come with the id of an actor"),
    ],
)
async def test_bad_input_is_named(quark_cluster, memory, ask, problem):
    async with running(quark_cluster, memory) as (silo, admin):
        await failed(silo, plain, ["a"])
        with pytest.raises(quark.InvalidArgumentError, match=problem):
            await asyncio.to_thread(ask, admin._inner)
