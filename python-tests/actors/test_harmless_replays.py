"""Ordinary deploys, crashes and retries that can repeat nothing hold no job."""

import asyncio
import collections
import datetime
import uuid

import pytest

import quark
from support import LIMIT, until

QUICKLY = quark.Retry(attempts=5, pauses=(0.01, 0.01))


class Table:
    """Rows that a workflow mails, and then no longer reads."""

    def __init__(self, *rows):
        self.rows, self.mailed = list(rows), []

    def left(self):
        return [row for row in self.rows if row not in self.mailed]

    async def mail(self, row):
        self.mailed.append(row)


@pytest.mark.parametrize("mailed", [3, 6], ids=["half way", "after the last row"])
async def test_a_lenient_loop_over_the_rows_that_are_left_resumes_after_a_crash(quark_cluster, mailed):
    table, hangs, reports = Table(*range(6)), [], []

    async def hang_once():
        if len(table.mailed) == mailed and not hangs:
            hangs.append(True)
            await asyncio.Event().wait()

    async def mail(row):
        await hang_once()
        await table.mail(row)

    async def report():
        await hang_once()
        reports.append(len(table.mailed))

    @quark.task(strict=False)
    async def mail_rows() -> None:
        for row in table.left():
            await quark.step(f"mail {row}", mail, row)
        await quark.step("report", report)

    first = quark_cluster.silo("a", tasks=[mail_rows])
    await first.start()
    job = await mail_rows.astart()
    await until("it hangs", lambda: hangs)
    async with quark_cluster.silo("b", tasks=[mail_rows]):
        quark_cluster.kill(first)
        await job.result(LIMIT)
    assert (table.mailed, reports) == (table.rows, [6])


async def test_a_lenient_loop_takes_a_new_row_in_front_after_a_deploy(quark_cluster):
    table = Table(1, 2, 3, 4, 5)

    @quark.task(strict=False)
    async def mail_rows() -> None:
        for row in table.left():
            await quark.step(f"mail {row}", table.mail, row)
            if row == 3:
                await quark.sleep("pause", 3600)

    async with quark_cluster.silo("old", tasks=[mail_rows]):
        job = await mail_rows.astart()
        await quark_cluster.advance(minutes=1)
    table.rows.insert(0, 0)
    async with quark_cluster.silo("new", tasks=[mail_rows]):
        await quark_cluster.advance(hours=2)
        await job.result(LIMIT)
    assert table.mailed == [1, 2, 3, 0, 4, 5]


@pytest.mark.parametrize("failing", ["a step", "the job", "the job after a batch"])
async def test_a_lenient_loop_resumes_after_a_retry(quark_cluster, failing):
    table, failures = Table(*range(6)), []

    def fail_once(place):
        if place == failing and len(table.mailed) == 3 and not failures:
            failures.append(place)
            raise ConnectionError("the server is away")

    async def mail(row):
        fail_once("a step")
        await table.mail(row)

    @quark.task(strict=False, retry=QUICKLY)
    async def mail_rows(at_once: int) -> None:
        while batch := table.left()[:at_once]:
            fail_once("the job")
            await asyncio.gather(*(quark.step(f"mail {row}", mail, row) for row in batch))
            fail_once("the job after a batch")

    async with quark_cluster.silo("a", tasks=[mail_rows]):
        await (await mail_rows.astart(3 if "batch" in failing else 1)).result(LIMIT)
    assert (sorted(table.mailed), failures) == (table.rows, [failing])


async def test_a_retried_task_loses_none_of_its_starts(quark_cluster):
    table, sent = Table(*range(6)), []

    @quark.task
    def send(text: str) -> None:
        sent.append(text)

    @quark.task(retry=QUICKLY)
    async def send_all() -> str:
        token = uuid.uuid4().hex
        for text in ("ring", "ring", token):
            await send.astart(text)
        for row in table.left():
            if row == 3 and quark.current_job().attempt == 1:
                raise ConnectionError("the database is away")
            await send.astart(f"row {row}")
            await table.mail(row)
        return token

    async with quark_cluster.silo("a", tasks=[send, send_all]):
        token = await (await send_all.astart()).result(LIMIT)
        await quark_cluster.settle()
    counts = collections.Counter(sent)
    assert (counts["ring"], counts[token], [counts[f"row {row}"] for row in table.rows]) == (4, 1, [1] * 6)


async def effects_of_a_deploy(cluster, old, new):
    """Lets a job of `old` wait for its signal, and `new` end it. Both get a function that notes an effect."""
    effects = []

    def release(workflow):
        async def run() -> None:
            await workflow(effects.append)

        return quark.task(name="fulfil")(run)

    async with cluster.silo("old", tasks=[task := release(old)]):
        job = await task.astart()
        await cluster.advance(minutes=1)
        assert await job.status() == "waiting"
    async with cluster.silo("new", tasks=[release(new)]):
        await job.signal("packed")
        await job.result(LIMIT)
    return sorted(effects)


async def test_steps_that_a_deploy_appends_run_once_and_stored_ones_may_get_other_functions(quark_cluster):
    async def old(note):
        await quark.step("charge", note, "charged")
        await asyncio.gather(quark.step("reserve", note, "reserved"), quark.step("label", note, "labelled"))
        await quark.until("packed")

    async def new(note):
        await old(lambda effect: note(f"{effect} anew"))
        await quark.step("thank", note, "thanked")
        await asyncio.gather(quark.step("survey", note, "surveyed"), quark.step("points", note, "credited"))

    effects = await effects_of_a_deploy(quark_cluster, old, new)
    assert effects == ["charged", "credited", "labelled", "reserved", "surveyed", "thanked"]


async def test_a_deploy_may_remove_a_finished_step(quark_cluster):
    async def new(note):
        await quark.step("charge", note, "charged")
        await quark.until("packed")
        await quark.step("ship", note, "shipped")

    async def old(note):
        await quark.step("count", note, "counted")
        await new(note)

    assert await effects_of_a_deploy(quark_cluster, old, new) == ["charged", "counted", "shipped"]


async def test_a_stored_step_is_skipped_although_it_gets_another_time_and_client(quark_cluster):
    async def fulfil(note):
        now = datetime.datetime.now(datetime.timezone.utc)
        await quark.step("charge", lambda bank, at: note("charged"), object(), now)
        await quark.until("packed")

    assert await effects_of_a_deploy(quark_cluster, fulfil, fulfil) == ["charged"]
