"""Whatever is done to a job, or to what it waits for, reaches it wherever it stands."""

import asyncio
import json

import psycopg
import pytest

import quark
import quark.sql
from boxes import Bystander, Closed, each_store, fresh, gate, runs  # noqa: F401
from command_for_tests import run
from flows import DAY, stored_work, work
from shops import Order, Stock, other, scripts, shop, started  # noqa: F401
from support import LIMIT, until


async def charge_later(self):
    await quark.step("look up", work, "look up", "an address")
    await quark.sleep("release day", DAY)
    await quark.step("charge", work, "charge")


async def approval(self):
    await quark.step("ask", work, "ask")
    return await quark.until("approved", lambda: self.state.approver, timeout=3600)


async def test_an_erasure_leaves_nothing_of_the_jobs_of_an_actor_and_their_children(quark_cluster, each_store):
    async def parent(self):
        await quark.step("price", other(self, "done child").price, 3)
        await quark.step("later", other(self, "waiting child").run)

    async with quark_cluster.silo("a", actors=[Order], **each_store) as silo:
        scripts["waiting child"] = charge_later
        await silo.actor(Order, "a").price(1)
        await silo.actor(Order, "b").price(2)
        for _ in ("waits", "is queued"):
            await started(silo, parent)
        await quark_cluster.advance(60)
        assert len(await asyncio.to_thread(stored_work, each_store)) == 6
        await silo.actor(Order, "a").remove(forget=True)
        await quark_cluster.advance(days=2)
        assert await asyncio.to_thread(stored_work, each_store) == ["b: done"]
        assert runs == [("price", 1), ("price", 2), ("price", 3), "look up"]


@pytest.mark.parametrize("has_key", [True, False])
async def test_a_job_that_ends_beside_an_erasure_writes_nothing_back(quark_cluster, storage, has_key):
    async def refuse(self):
        runs.append(self.id)
        await may_end.wait()
        raise Closed(since=1)

    scripts["a"] = refuse
    async with quark_cluster.silo("a", actors=[Order], storage=storage) as silo:
        for number in range(40):
            may_end, name = asyncio.Event(), f"a-{number}"
            keyed = silo.actor(Order, name, idempotency_key="key")
            await (quark.start(keyed.run) if has_key else quark.enqueue(silo.actor(Order, name).run))
            await until("it runs", lambda name=name: name in runs)
            erasing = asyncio.ensure_future(silo.actor(Order, name).remove(forget=True))
            await asyncio.sleep(number * 0.0002)
            may_end.set()
            await erasing
        await quark_cluster.advance(60)
    assert await asyncio.to_thread(stored_work, {"storage": storage}) == []
    assert "key" not in (await state(storage, "keys")).stdout.lower().partition("\n")[2]


async def test_cancel_jobs_reaches_the_jobs_of_transactions_that_have_just_committed(postgres_url, cluster_name):
    scripts["order"] = charge_later
    options = {"membership": f"memory://{cluster_name}", "storage": postgres_url, "cluster": cluster_name}
    async with (
        quark.Silo(actors=[Order], **options) as silo,
        await psycopg.AsyncConnection.connect(postgres_url) as connection,
    ):
        for name in (f"order-{number}" for number in range(10)):
            await silo.actor(Order, name).notes()
            async with connection.transaction():
                job = await quark.sql.start(connection, quark.ref(Order, name, cluster=cluster_name).run)
            await silo.actor(Order, name).cancel()
            with pytest.raises(quark.JobCancelled):
                await silo.job(job).result(LIMIT)


async def test_the_key_of_a_start_holds_while_its_job_has_not_ended(quark_cluster, each_store):
    async def cool_off(self):
        await quark.sleep("cooling off", 14 * DAY)

    async with quark_cluster.silo("a", actors=[Order], **each_store) as silo:
        scripts["a"], order = cool_off, silo.actor(Order, "a", idempotency_key="checkout 7")
        first = await quark.start(order.run)
        for days in (4, 12):
            await quark_cluster.advance(days=days)
            assert (await quark.start(order.run)).id == first.id
        await quark_cluster.advance(days=2)
        assert (await quark.start(order.run)).id != first.id


async def test_a_start_needs_no_silo_of_its_type(quark_cluster):
    async with quark_cluster.silo("web", actors=[Bystander]), quark_cluster.client() as client:
        order = client.actor(Order, "7", idempotency_key="checkout 7")
        job = await quark.start(order.price, 3)
        assert ((await quark.start(order.price, 3)).id, await job.status()) == (job.id, "queued")
        async with quark_cluster.silo("shop", actors=[Order]):
            assert ((await job.result(LIMIT)).price, runs) == (3, [("price", 3)])


class SlowOrder(Order):
    type_name = "Order"

    async def approve(self):
        await asyncio.sleep(0.2)
        await super().approve()


async def test_a_timeout_does_not_overtake_a_message_that_has_come_in_time(quark_cluster):
    names = [f"order-{number}" for number in range(20)]
    async with quark_cluster.silo("web", actors=[Bystander]) as web:
        async with quark_cluster.silo("old", actors=[SlowOrder]) as silo:
            jobs = [await started(silo, approval, name) for name in names]
            await quark_cluster.advance(minutes=10)
        for name in names[1:]:
            await quark.enqueue(web.actor(Order, name).approve)
        await quark_cluster.advance(hours=1)
        async with quark_cluster.silo("new", actors=[SlowOrder]) as silo:
            assert [await silo.job(job.id).result(LIMIT) for job in jobs] == [None] + ["ann"] * 19


@pytest.mark.parametrize("limit", [quark.Limit("mails", rate=100, per=60), None])
async def test_a_deploy_that_raises_or_removes_a_limit_reaches_the_jobs_that_wait(quark_cluster, limit):
    def sending(limit):
        async def send(self):
            step = quark.step("send", work, "send")
            await (step.limit(limit) if limit else step)

        return send

    async with quark_cluster.silo("old", actors=[Order]) as silo:
        for number in range(20):
            await started(silo, sending(quark.Limit("mails", rate=1, per=DAY)), f"mail-{number}")
        await quark_cluster.advance(minutes=1)
    assert runs == ["send"]
    scripts["mail"] = sending(limit)
    async with quark_cluster.silo("new", actors=[Order]):
        await quark_cluster.advance(hours=12)
    assert runs == ["send"] * 20


@pytest.fixture
def storage(tmp_path):
    return f"sqlite:{tmp_path}/quark.db"


async def state(storage, *words, **options):
    ended = await asyncio.to_thread(run, "state", *words, "--storage", storage, "--cluster", "quark", **options)
    assert ended.returncode == 0, ended.stderr
    return ended


async def test_a_condition_sees_what_the_command_does_to_the_state(quark_cluster, storage):
    async with quark_cluster.silo("a", actors=[Order], storage=storage) as silo:
        imported, deleted = [await started(silo, approval, name) for name in ("imported", "deleted")]
        await silo.actor(Order, "deleted").note("a state")
        await quark_cluster.advance(minutes=30)
        line = {"type": "Order", "id": "imported", "encoding": "json", "schema": 1, "state": {"approver": "bob"}}
        await state(storage, "import", "--replace", input=json.dumps(line))
        await state(storage, "delete", "Order", "deleted")
        await silo.actor(Order, "deleted").approve()
        await quark_cluster.advance(60)
        assert [(await job.info()).status for job in (imported, deleted)] == ["done"] * 2
        assert [await job.result() for job in (imported, deleted)] == ["bob", "ann"]


async def test_an_import_leaves_a_job_alone_that_has_ended_since_the_export(quark_cluster, storage):
    async with quark_cluster.silo("a", actors=[Order], storage=storage) as silo:
        job, order = await started(silo, approval), silo.actor(Order, "a", retry=True)
        await quark_cluster.advance(60)
        backup = (await state(storage, "export", "Order")).stdout
        await order.approve()
        await job.result(LIMIT)
        assert "1 job stays as it is" in (await state(storage, "import", "--replace", input=backup)).stderr
        await quark_cluster.advance(60)
        assert [(one.id, one.status) async for one in silo.jobs(Order)] == [(job.id, "done")]
        assert ((await order.price(3)).price, runs) == (3, ["ask", ("price", 3)])


async def test_an_import_brings_back_no_place_of_a_job_that_has_ended_since(quark_cluster, storage):
    async def pay(self):
        await quark.step("pay", work, "slow").limit(quark.Limit("gateway", at_once=1))

    async with quark_cluster.silo("a", actors=[Order], storage=storage) as silo:
        jobs = [await started(silo, pay, f"a-{number}") for number in range(3)]
        await until("one has the place", lambda: runs)
        backup = (await state(storage, "export")).stdout
        gate("slow").set()
        await asyncio.gather(*(job.result(LIMIT) for job in jobs))
        await quark_cluster.advance(60)
    await state(storage, "import", input=backup)
    async with quark_cluster.silo("b", actors=[Order], storage=storage) as silo:
        job = await started(silo, pay, "a-later")
        await quark_cluster.advance(60)
        assert (await job.status(), len(runs)) == ("done", 4)


async def test_an_imported_job_uses_the_slot_of_a_rate_that_it_was_granted(quark_cluster, storage, tmp_path):
    async def pay(self):
        await quark.step("pay", work, "pay").limit(quark.Limit("gateway", rate=1, per=3600))

    async with quark_cluster.silo("keeper", actors=[Stock], storage=storage):
        async with quark_cluster.silo("a", actors=[Order], storage=storage) as silo:
            for number in range(2):
                await started(silo, pay, f"a-{number}")
            await quark_cluster.advance(60)
            # The silo's next poll replays the waiting job once, and that must be suspended again before the stop.
            await quark_cluster.advance(60)
        await quark_cluster.advance(3600)
    copy = f"sqlite:{tmp_path}/copy.db"
    await state(copy, "import", input=(await state(storage, "export")).stdout)
    assert len(runs) == 1
    async with quark_cluster.silo("b", actors=[Order], storage=copy):
        await quark_cluster.advance(60)
        assert len(runs) == 2


async def test_a_decided_race_shows_its_loser_in_sql_and_stays_decided_in_a_copy(
    quark_cluster, postgres_url, cluster_name, tmp_path
):
    async def review(self):
        first = await quark.race("review", quark.until("approved"), quark.sleep("deadline", 30))
        await quark.sleep("pause", DAY)
        await quark.step("note", work, first.name)

    async with quark_cluster.silo("a", actors=[Order], storage=postgres_url, cluster=cluster_name) as silo:
        job = await started(silo, review)
        await quark_cluster.advance(60)
        await job.signal("approved")
    with psycopg.connect(postgres_url) as connection:
        steps = dict(connection.execute("SELECT step, status FROM quark.steps WHERE job = %s", [job.id]).fetchall())
    assert (steps["review"], steps["review/approved"]) == ("done", "cancelled")
    export = await asyncio.to_thread(run, "state", "export", "--storage", postgres_url, "--cluster", cluster_name)
    copy = f"sqlite:{tmp_path}/copy.db"
    await state(copy, "import", input=export.stdout)
    async with quark_cluster.silo("b", actors=[Order], storage=copy):
        await quark_cluster.advance(2 * DAY)
        assert runs == ["deadline"]


async def test_a_person_reads_a_job_in_the_views_of_postgres(quark_cluster, postgres_url, cluster_name):
    async with quark_cluster.silo("a", actors=[Order], storage=postgres_url, cluster=cluster_name) as silo:
        scripts["a"] = lambda self, customer: charge_later(self)
        job = await quark.start(silo.actor(Order, "a").run, given="ann")
        await quark_cluster.advance(60)
    with psycopg.connect(postgres_url) as connection:
        columns = "type, id, method, status, waits_for, arguments::text LIKE '%%ann%%', due > began"
        row = connection.execute(f"SELECT {columns} FROM quark.jobs WHERE job = %s", [job.id]).fetchall()
        steps = connection.execute("SELECT step, status, result FROM quark.steps WHERE job = %s", [job.id]).fetchall()
    assert row == [("Order", "a", "run", "waiting", "release day", True, True)]
    assert sorted(steps) == [("look up", "done", "an address"), ("release day", "waiting", None)]


async def test_the_view_of_jobs_counts_attempts_as_a_job_does(quark_cluster, postgres_url, cluster_name):
    seen = {}

    @quark.task(retry=quark.Retry(attempts=2, pauses=(600, 600), never=KeyError))
    async def counted(way: str) -> None:
        seen[way] = quark.current_job().attempt
        if way != "done":
            raise KeyError(way) if way == "final" else OSError(way)

    async with quark_cluster.silo("a", tasks=[counted], storage=postgres_url, cluster=cluster_name):
        jobs = {way: await counted.using(id=way).astart(way) for way in ("done", "final", "twice", "cancelled")}
        await quark_cluster.advance(60)
        await jobs["cancelled"].cancel()
        await quark_cluster.advance(700)
        of_handles = {way: (await job.info()).attempt for way, job in jobs.items()}
    with psycopg.connect(postgres_url) as connection:
        rows = connection.execute("SELECT id, attempts FROM quark.jobs WHERE cluster = %s", [cluster_name]).fetchall()
    assert dict(rows) == of_handles == seen == {"done": 1, "final": 1, "twice": 2, "cancelled": 1}


async def test_the_view_of_steps_tells_what_has_become_of_each(quark_cluster, postgres_url, cluster_name):
    async def saga(self):
        await quark.step("take", self.stock.take, "tea").undo(self.stock.give_back, "tea")
        if not self.state.approver:
            await quark.step("ask", work, "ask")
        await quark.until("approved", lambda: self.state.approver)
        await quark.sleep("pause", 20)
        loser = asyncio.ensure_future(quark.sleep("race", DAY))
        await quark.step("win", work, "win")
        loser.cancel()
        for name in "pay", "pay again":
            await quark.step(name, work, name).limit(quark.Limit("gateway", rate=1, per=DAY))

    async def seen():
        await quark_cluster.advance(60)
        with psycopg.connect(postgres_url) as connection:
            rows = connection.execute("SELECT step, status, waits_for FROM quark.steps WHERE job = %s", [job.id])
            return {step: (status, limit) for step, status, limit in rows}

    async with quark_cluster.silo("a", actors=[Order, Stock], storage=postgres_url, cluster=cluster_name) as silo:
        job = await started(silo, saga)
        await quark_cluster.advance(60)
        await silo.actor(Order, "a").approve()
        steps = await seen()
        assert [steps[name][0] for name in ("take", "ask", "race")] == ["done", "skipped", "cancelled"]
        assert steps["pay again"][0] == "waiting" and "gateway" in steps["pay again"][1] and not steps["pay"][1]
        await job.cancel()
        steps = await seen()
        assert {step.name: (step.status, None) for step in await job.steps()} == steps
        assert steps["take"][0] == "undo_sent"
