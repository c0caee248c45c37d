"""The table of behaviour, in every language: timers, reminders and cron texts."""

import asyncio
import time

import pytest

import quark
from behaviour import MARKS, scenario
from support import until

pytestmark = MARKS


@scenario()
async def timers_survive_a_failure(stage):
    await stage.run("timer")
    await stage.fails("add fail")
    await stage.until_stored(stage.stored()["count"] + 3)


@scenario()
async def a_reminder_starts_a_job_and_a_timer_does_not(stage):
    with pytest.raises(quark.HandlerFailedError, match="method=.work."):
        await stage.run("add time_job")
    await stage.run("remind_job")
    await stage.reaches(1)


@scenario()
async def a_reminder_is_due_at_its_date(stage):
    await stage.run("at=4102444800123")
    assert stage.reminders() == {"_tick": (4102444800123, None)}
    await stage.run("at=1000")
    await stage.reaches(1)
    assert stage.reminders() == {}


@scenario()
async def a_reminder_follows_a_cron_text_in_its_zone(stage):
    await stage.run("cron=30,2,1,1,*=Asia/Kolkata")
    due, cron = stage.reminders()["dates"]
    assert (time.strftime("%m-%d %X", time.gmtime(due / 1000)), cron) == (
        "12-31 21:00:00",
        "30 2 1 1 * in Asia/Kolkata",
    )
    await stage.run("cron=*,*,*,*,*,*=UTC")
    await stage.until_stored(2)


@scenario()
async def a_cron_text_or_a_zone_that_does_not_exist_is_an_error_at_once(stage):
    for word, says in [
        ("0,25,*,*,*=UTC", "cron=.0 25 .* must be minute, hour"),
        ("0,3,*,*,*=Europe/Bonn", "zone=.Europe/Bonn.: must be"),
    ]:
        with pytest.raises(quark.HandlerFailedError, match=says):
            await stage.run(f"add cron={word}")
    assert ((await stage.run()).count, stage.reminders()) == (0, {})


@scenario()
async def a_turn_after_a_move_sets_dates_and_cron_texts(stage):
    first = await stage.run("add")
    method = await stage.held(stage.beside(f"{stage.gate} turn at=4102444800123 cron=0,0,29,2,*=UTC"))
    await stage.start("b")
    stopping = asyncio.ensure_future(stage.stop("a"))
    while (await stage.run()).object == first.object:
        await asyncio.sleep(0.01)
    stage.gate.open()
    await asyncio.gather(method, stopping)
    stored = stage.reminders()
    assert stored["_tick"] == (4102444800123, None)
    assert (stored["dates"][0] % 86_400_000, stored["dates"][1]) == (0, "0 0 29 2 * in UTC")


@scenario()
async def a_cron_expression_that_misleads_is_stored_and_explained_in_the_log(stage):
    await stage.run("cron=*/90,*,*,*,*=UTC")
    assert stage.reminders()["dates"][1] == "*/90 * * * * in UTC"
    await until("the log explains it", lambda: "*/90 is not every 90 minutes" in stage.host.log.read_text())
    with pytest.raises(
        quark.HandlerFailedError, match="the range FRI-MON ends before it begins; write FRI-SAT,SUN-MON"
    ):
        await stage.run("cron=0,3,*,*,FRI-MON=UTC")
