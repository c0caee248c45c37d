"""Reminders that are late: set for the past, slow, interrupted by stops and crashes, or without a silo."""

import asyncio

import pytest

import quark
from support import until


class Alarm(quark.Actor[int]):
    running = []
    hold = None

    async def plan(self, after: float) -> None:
        self.remind("_ring", after=after)

    async def _ring(self) -> None:
        self.running.append((self.type_name, self.id))
        if self.hold is not None:
            await self.hold.wait()


@pytest.fixture
async def alarms():
    Alarm.running.clear()

    class Held(Alarm):
        hold = asyncio.Event()

    return Held


async def test_a_reminder_for_the_past_comes_at_once(quark_cluster, alarms):
    async with quark_cluster.silo("a", actors=[Alarm]) as silo:
        await silo.actor(Alarm, "1").plan(-5)
        await until("it rings", lambda: Alarm.running)


async def test_slow_reminders_of_one_type_do_not_delay_those_of_another(quark_cluster, alarms):
    async with quark_cluster.silo("a", actors=[alarms, Alarm]) as silo:
        await asyncio.gather(*(silo.actor(alarms, str(number)).plan(0) for number in range(600)))
        await until("the type is at its limit", lambda: len(Alarm.running) >= 256)
        await silo.actor(Alarm, "1").plan(0)
        await until("the other type rings", lambda: ("Alarm", "1") in Alarm.running)
        alarms.hold.set()
        await until("all ring", lambda: len(Alarm.running) == 601)


async def overdue(cluster, kind, names):
    async with cluster.silo("planner", actors=[kind]) as silo:
        for name in names:
            await silo.actor(kind, name).plan(100)
    await cluster.advance(seconds=200)


async def test_planned_stops_never_set_a_reminder_aside(quark_cluster, alarms):
    await overdue(quark_cluster, alarms, "1")
    for stops in range(7):
        silo = quark_cluster.silo(f"web-{stops}", actors=[alarms])
        await silo.start()
        await until("it rings again", lambda: len(Alarm.running) > stops)
        await silo.stop(drain=0.01)


async def test_reminders_that_ran_in_two_crashes_run_one_at_a_time(quark_cluster, alarms):
    await overdue(quark_cluster, alarms, "123")
    for crashes in range(2):
        silo = quark_cluster.silo(f"web-{crashes}", actors=[alarms])
        await silo.start()
        await until("all three ring", lambda: len(Alarm.running) == 3)
        quark_cluster.kill(silo)
        Alarm.running.clear()
    async with quark_cluster.silo("last", actors=[alarms]):
        await until("one rings", lambda: Alarm.running)
        await asyncio.sleep(0.2)
        assert len(Alarm.running) == 1
        alarms.hold.set()
        await until("the others follow", lambda: len(Alarm.running) == 3)


async def test_a_reminder_whose_type_nobody_runs_is_logged(quark_cluster, alarms, caplog):
    await overdue(quark_cluster, alarms, "1")
    async with quark_cluster.silo("a", actors=[Alarm]):
        await until("the log names it", lambda: "Held" in caplog.text)
