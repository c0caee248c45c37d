"""An operator pauses and resumes one schedule."""

import asyncio
import json
from datetime import timedelta

import pytest

import quark
from boxes import each_store  # noqa: F401
from command_for_tests import CLUSTER, printed, wrong
from quark.admin import Admin
from support import eventually, until
from test_admin import Waited
from test_times_of_schedules import all_stores, cluster, pass_hours, release, runs  # noqa: F401


@all_stores
async def test_the_times_of_a_pause_start_no_job_and_an_edit_keeps_the_pause(cluster, each_store):
    bill = release()
    async with cluster.silo("a", tasks=[bill], **each_store):
        admin = Waited(Admin(each_store["storage"], each_store["cluster"]))
        await bill.using(id="ann").prepare("small").aschedule(cron="0 * * * *")
        await bill.using(id="bob").prepare("other").aschedule(cron="0 14 * * *")
        assert [await admin.pause_schedule(bill, id="ann") for _ in range(2)] == [True, False]
        await pass_hours(cluster, 1)
        for times in ({"every": 600}, {"every": 600}, {"cron": "15 16 * * *"}):
            await bill.using(id="ann").prepare("big").aschedule(**times)
        await pass_hours(cluster, 2)
        listed = {one.actor_id: (one.is_paused, one.error, one.next.hour) for one in await admin.schedules()}
        assert listed == {"ann": (True, None, 16), "bob": (False, None, 14)}
        with pytest.raises(quark.InvalidArgumentError, match="is paused; resume it first"):
            await admin.run_now(bill, id="ann")
        assert [await admin.resume_schedule(bill, id="ann") for _ in range(2)] == [True, False]
        await pass_hours(cluster, 1)
    assert runs == [(14, 0, "other"), (16, 0, "big")]


async def test_a_declared_cron_stays_paused_over_a_deploy_with_other_times(cluster):
    admin = Waited(Admin(cluster.url))
    async with cluster.silo("old", tasks=[release("0 * * * *")]):
        await pass_hours(cluster, 1)
        await admin.pause_schedule("bill")
    async with cluster.silo("new", tasks=[release("10 * * * *")]):
        await pass_hours(cluster, 2)
        assert [(one.every, one.is_paused) for one in await admin.schedules()] == [("10 * * * * in UTC", True)]
        await admin.resume_schedule("bill")
        await pass_hours(cluster, 1)
    assert runs == [(13, 0), (16, 0)]


async def test_a_pause_outlasts_the_running_method_of_its_reminder_and_an_actor_that_sets_it_again(cluster):
    gate = asyncio.Event()

    class Poller(quark.Actor[int]):
        async def begin(self) -> None:
            self.remind("poll", every=3600)

        async def poll(self) -> None:
            runs.append(quark.now().hour)
            await gate.wait()

    async with cluster.silo("a", actors=[Poller]) as silo:
        admin = Waited(Admin(cluster.url))
        await silo.actor(Poller, "1").begin()
        await admin.run_now(Poller, "poll", id=1)
        await until("it runs", lambda: runs)
        await admin.pause_schedule(Poller, "poll", id=1)
        gate.set()
        await silo.actor(Poller, "1").begin()
        await cluster.advance(timedelta(hours=2, minutes=10))
        await admin.resume_schedule(Poller, "poll", id=1)
        await pass_hours(cluster, 1)
    assert runs == [12, 15]


async def test_a_pause_lets_the_running_job_end_and_cancels_the_one_that_waits_behind_it(cluster):
    @quark.cron("0 * * * *")
    @quark.task
    async def long_import() -> None:
        await quark.sleep("work", timedelta(hours=2))
        runs.append(quark.current_request().reminder.due.hour)

    async with cluster.silo("a", tasks=[long_import]):
        admin = Waited(Admin(cluster.url))
        await eventually(admin.schedules)
        await pass_hours(cluster, 2)
        await admin.pause_schedule(long_import)
        await pass_hours(cluster, 4)
        assert runs == [13] and await admin.jobs(long_import, status="cancelled").count() == 1


def test_the_command_shows_a_pause_which_is_not_overdue_and_survives_an_export(tmp_path):
    first, second = (("--storage", f"sqlite:{tmp_path}/{name}.db") for name in ("first", "second"))
    actor = {"type": "Billing", "id": "7", "encoding": "json"}
    reminder = {"reminder": "settle", "method": "settle", "arguments": [], "due_ms": 1, "every_ms": 86_400_000}
    lines = [json.dumps({**actor, **line}) for line in ({"schema": 1, "state": None}, reminder)]
    printed("state", "import", *first, input="\n".join(lines))
    assert "Billing/cron has no such schedule" in wrong("schedules", "pause", "Billing", "settle", *first, code=2)
    assert printed("schedules", "pause", "Billing", "settle", "--id", "7", *first) == "paused\n"
    printed("state", "import", *second, input=printed("state", "export", *first))
    assert printed("schedules", *second).split()[-1] == "paused"
    assert printed("schedules", "resume", "Billing", "settle", "--id", "7", *second) == "resumed\n"
    [resumed] = Admin(second[1], CLUSTER).schedules()
    assert not resumed.is_paused and resumed.next > quark.now()
