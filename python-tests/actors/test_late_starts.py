"""What starts, their keys and their retries must still get right when much time has passed, or many jobs wait."""

import asyncio
from datetime import timedelta

import pytest

import quark
from boxes import each_store  # noqa: F401
from quark.admin import Admin
from support import until

DAY = 86_400


async def is_forgotten(job):
    try:
        await job.status()
    except quark.InvalidArgumentError as error:
        return "no such job" in error.message
    return False


async def test_a_retry_does_not_bring_back_arguments_that_a_forgotten_job_has_replaced(quark_cluster):
    prices, is_up = [], False

    @quark.task(retry=quark.Retry(attempts=1), keep_jobs=60)
    async def set_price(cents: int) -> None:
        if not is_up:
            raise ConnectionError("the shop is down")
        prices.append(cents)

    tea, rum = (set_price.using(id=name, if_exists="replace") for name in ("tea", "rum"))
    async with quark_cluster.silo("a", tasks=[set_price]):
        old, alone = await tea.astart(100), await rum.astart(900)
        for job in (old, alone):
            with pytest.raises(quark.JobFailed):
                await job.result()
        is_up = True
        await (await tea.astart(200)).result()
        for _ in range(3):
            await quark_cluster.advance(hours=1)
        await asyncio.to_thread(lambda: Admin(quark_cluster.url).jobs(set_price).retry())
        assert await old.status() == "failed"
        await alone.result()
        assert prices == [200, 900]


async def test_a_mistyped_cron_expression_does_not_hold_up_the_message_that_corrects_it(quark_cluster):
    class Plan(quark.Actor[str]):
        async def follow(self, cron: str) -> None:
            self.remind("_due", cron=cron)
            self.state = cron

        async def submit(self, cron: str) -> None:
            self.enqueue(self.follow, cron)

        async def get(self) -> str:
            return self.state

        async def _due(self) -> None: ...

    async with quark_cluster.silo("a", actors=[Plan]) as silo:
        plan = silo.actor(Plan, "1")
        for cron in ("every monday", "0 9 * * MON"):
            await plan.submit(cron)
        with pytest.raises(quark.HandlerFailedError, match=r"was set aside.*every monday"):
            await quark_cluster.settle()
        assert await plan.get() == "0 9 * * MON"


@pytest.mark.parametrize("in_step", [False, True])
async def test_the_error_names_give_up_after_if_its_default_cuts_the_attempts_short(quark_cluster, in_step):
    async def send() -> None:
        raise ConnectionError("the receiver is down")

    @quark.task(retry=quark.Retry(attempts=10, pauses=(DAY * 0.7, DAY * 0.7)), keep_jobs=timedelta(days=30))
    async def deliver() -> None:
        await (quark.step("send", send) if in_step else send())

    async with quark_cluster.silo("a", tasks=[deliver]):
        job = await deliver.astart()
        await quark_cluster.settle()
        await quark_cluster.advance(days=2)
        with pytest.raises(quark.JobFailed, match=r"is down.*3 of 10 attempts, because give_up_after=86400 s"):
            await job.result()


async def test_a_start_beside_many_delayed_jobs_keeps_its_place_behind_that_of_a_transaction(quark_cluster, each_store):
    runs = []

    @quark.task
    async def notify(what: str) -> None:
        runs.append(what)

    class Sender(quark.Actor[None]):
        async def send(self, what: str, if_exists: str) -> None:
            self.enqueue(notify.using(id=7, if_exists=if_exists, delay=DAY * (if_exists == "replace")), what)

    async with quark_cluster.silo("a", actors=[Sender], **each_store) as silo:
        for _ in range(20):
            await notify.using(id=7, delay=DAY).astart("tomorrow")
        await silo.actor(Sender, "1").send("replacement", "replace")
        await notify.using(id=7, delay=3_600).astart("in an hour")
        await silo.actor(Sender, "1").send("first", "queue")
        await notify.using(id=7).astart("second")
        async with quark_cluster.silo("b", tasks=[notify], **each_store):
            await quark_cluster.settle()
            await quark_cluster.advance(days=2)
            await quark_cluster.settle()
    assert runs == ["first", "second", "in an hour", *["tomorrow"] * 19, "replacement"]


async def test_a_task_that_a_client_cancels_is_kept_for_its_keep_jobs(quark_cluster):
    def release(**options):
        @quark.task(**options)
        async def export() -> None: ...

        return export

    def declared():
        return [record[7] for record in quark._quark.Store(quark_cluster.url, "quark").list("quark.control", None)]

    for export, kept in ((release(keep_jobs=60), [b'{"export":60000}']), (release(), [])):
        async with quark_cluster.silo("a", tasks=[export]):
            await until("the worker has declared it", lambda kept=kept: declared() == kept)
        job = await export.astart()
        await job.cancel()
        await quark_cluster.advance(minutes=2)
        assert await is_forgotten(job) == bool(kept)


async def test_a_job_is_kept_while_its_key_gives_out_its_handle(quark_cluster):
    runs = []

    @quark.task(keep_jobs=60)
    async def charge() -> int:
        runs.append(1)
        return len(runs)

    async with quark_cluster.silo("a", tasks=[charge]):
        keyed = charge.using(idempotency_key="order-1")
        first = await keyed.astart()
        assert await first.result() == 1
        await quark_cluster.advance(days=2)
        assert await (await keyed.astart()).result() == 1
        await quark_cluster.advance(days=2)
        assert await is_forgotten(first)


async def test_a_cron_that_a_deploy_has_removed_is_dropped_before_it_is_due(quark_cluster):
    def release(*decorators):
        async def report() -> None: ...

        class Billing(quark.Actor[None]):
            async def yearly(self) -> None: ...

        task = quark.task(report)
        for decorator in decorators:
            decorator(task), decorator(Billing.yearly)
        return {"tasks": [task], "actors": [Billing]}

    def stored():
        return len(quark._quark.Store(quark_cluster.url, "quark").reminders(None, None))

    async with quark_cluster.silo("old", **release(quark.cron("@yearly"))):
        await quark_cluster.settle()
    assert stored() == 2
    async with quark_cluster.silo("new", **release()):
        await until("both are dropped", lambda: stored() == 0)
