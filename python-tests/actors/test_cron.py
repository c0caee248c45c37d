"""Reminders at dates and at the times of cron texts, the jobs that they start, and `@quark.cron`."""

import contextlib
import re
import subprocess
import sys
from datetime import datetime, timedelta, timezone
from typing import List
from zoneinfo import ZoneInfo

import pytest

import quark
from quark import blocking
from quark.testing import Cluster
from support import until


def due():
    return quark.current_request().reminder.due


def stored(cluster):
    return {row[2]: row for row in quark._quark.Store(cluster.url, "quark").reminders(None, None)}


async def advance_to(cluster, hour):
    """Moves the clock to the next such hour in UTC."""
    now = quark.now()
    await cluster.advance(seconds=(now.replace(hour=hour, minute=0, second=0) - now) % timedelta(days=1))


@pytest.fixture
async def cluster():
    """A cluster whose clock shows noon in UTC."""
    async with Cluster() as cluster:
        await advance_to(cluster, 12)
        yield cluster


class Diary(quark.Actor[List[datetime]]):
    async def at(self, time: datetime, every: int = 0) -> None:
        self.remind("_note", at=time, every=every or None)

    async def follow(self, method: str, text: str) -> None:
        self.remind(method, cron=text)

    async def once(self) -> None:
        self.remind("_slow", after=0)

    async def calls(self) -> List[datetime]:
        return self.state

    async def _note(self) -> None:
        self.state.append(due())

    async def _again(self) -> None:
        self.state.append(due())
        self.remind("_again", cron="0 3 * * *")

    @quark.job
    async def _slow(self) -> None:
        await quark.step("note", self._keep, due())
        await quark.sleep("work", timedelta(hours=30))

    async def _keep(self, time: datetime) -> None:
        self.state.append(time)


async def test_a_reminder_is_due_at_its_date_and_repeats_from_there(cluster):
    first = quark.now().replace(microsecond=123_000).astimezone(timezone(timedelta(hours=5))) + timedelta(hours=1)
    async with cluster.silo("a", actors=[Diary]) as silo:
        await silo.actor(Diary, "1").at(first - timedelta(microseconds=999), 3600)
        await cluster.advance(minutes=150)
        assert await silo.actor(Diary, "1").calls() == [first, first + timedelta(hours=1)]


async def test_missed_times_come_as_one_call(cluster):
    class Counter(quark.Actor[List[int]]):
        @quark.cron("0 3 * * *")
        async def count(self) -> None:
            self.state.append(quark.current_request().reminder.missed)

        async def missed(self) -> List[int]:
            return self.state

    async with cluster.silo("a", actors=[Counter]):
        await cluster.advance(days=1)
    await cluster.advance(days=3)
    async with cluster.silo("b", actors=[Counter]) as silo:
        await cluster.advance(days=1)
        assert await silo.actor(Counter, "cron").missed() == [0, 2, 0]


async def test_setting_the_same_cron_text_again_neither_puts_off_nor_repeats_a_call(cluster):
    class Eager(Diary):
        async def on_activate(self) -> None:
            self.remind("_note", cron="0 3 * * *")

    async with cluster.silo("a", actors=[Diary, Eager]) as silo:
        await silo.actor(Eager, "1").calls()
        await silo.actor(Diary, "1").follow("_again", "0 3 * * *")
        await cluster.advance(days=3)
        calls = await silo.actor(Eager, "1").calls()
        assert len(set(calls)) == len(calls) == 3 and calls == await silo.actor(Diary, "1").calls()


async def test_an_activation_does_not_put_off_a_reminder_with_an_interval(cluster):
    class Daily(Diary):
        async def on_activate(self) -> None:
            self.remind("_note", every=timedelta(days=1))

    async with cluster.silo("a", actors=[Daily]) as silo:
        for _ in range(11):
            calls = await silo.actor(Daily, "1").calls()
            await cluster.advance(hours=5)
        assert len(calls) == 2 and calls[1] - calls[0] == timedelta(days=1)


async def test_the_jobs_of_a_reminder_that_repeats_follow_each_other_and_lose_no_time(cluster):
    async with cluster.silo("a", actors=[Diary]) as silo:
        first = (quark.now() + timedelta(days=1)).replace(hour=3, minute=0, second=0, microsecond=0)
        await silo.actor(Diary, "1").follow("_slow", "0 3 * * *")
        await advance_to(cluster, 4)
        for _ in range(4):
            await cluster.settle()  # The clock waits only a moment for the first step of a job.
            await cluster.advance(days=1)
        await cluster.settle()
        assert await silo.actor(Diary, "1").calls() == [first + timedelta(days=days) for days in range(4)]


async def test_the_job_of_a_reminder_that_comes_once_waits_for_the_last_one(cluster):
    async with cluster.silo("a", actors=[Diary]) as silo:
        for _ in range(2):
            await silo.actor(Diary, "1").once()
            await cluster.advance(hours=1)
            await cluster.settle()
        assert len(await silo.actor(Diary, "1").calls()) == 1
        await cluster.advance(hours=31)
        await cluster.settle()
        assert len(await silo.actor(Diary, "1").calls()) == 2


async def test_the_row_of_a_cron_reminder_repeats_and_names_no_method_for_earlier_versions(cluster):
    async with cluster.silo("a", actors=[Diary]) as silo:
        await silo.actor(Diary, "1").follow("_note", "0 3 * * *")
        assert stored(cluster)["_note"][4:6] == (86_400_000, "quark.cron;0 3 * * *;UTC;_note")


@pytest.mark.parametrize(
    "times, says",
    [
        ({"cron": "every night"}, 'cron="every night": must be minute, hour, day, month and weekday'),
        ({"cron": "0 0 30 2 *"}, 'cron="0 0 30 2 *": names a date that never comes'),
        ({"cron": "0 22-2 * * *"}, "the range 22-2 ends before it begins; write 22-23,0-2"),
        ({"cron": 3}, "cron=3: must be"),
        ({"cron": "0 3 * * *", "zone": timezone(timedelta(hours=2))}, "must have the name of a time zone"),
        ({"cron": "0 3 * * *", "zone": "Berlin"}, 'zone="Berlin": must be the name of a time zone'),
        ({"cron": "0 3 * * *", "zone": "Etc/Unknown"}, 'zone="Etc/Unknown": must be'),
        ({"cron": "0 3 * * *", "every": 60}, "every=60s: cannot be combined with a cron text"),
        ({"cron": "0 3 * * *", "after": 60}, "only one of after=, at= and cron="),
        ({"after": 60, "zone": "UTC"}, "zone= only with cron="),
        ({"at": datetime(2040, 1, 1)}, "needs a time zone"),
        ({"at": 60}, "at=60: must be a datetime"),
    ],
)
async def test_times_that_cannot_work_are_refused_at_once(quark_cluster, times, says):
    class Wrong(Diary):
        async def try_it(self) -> None:
            self.remind("_note", **times)

    async with quark_cluster.silo("a", actors=[Wrong]) as silo:
        with pytest.raises(quark.HandlerFailedError, match=re.escape(says)):
            await silo.actor(Wrong, "1").try_it()


@pytest.mark.parametrize("zone, name", [(ZoneInfo("Asia/Tokyo"), "Asia/Tokyo"), (timezone.utc, "UTC")])
async def test_a_zone_may_be_given_as_an_object(cluster, zone, name):
    class Zoned(Diary):
        @quark.cron("0 3 * * *", zone=zone)
        async def _declared(self) -> None: ...

        async def begin(self) -> None:
            self.remind("_note", cron="0 4 * * *", zone=zone)

    async with cluster.silo("a", actors=[Zoned]) as silo:
        await silo.actor(Zoned, "1").begin()
        await cluster.settle()
    assert sorted(row[5] for row in stored(cluster).values()) == [f"quark.cron;0 3 * * *;{name};_declared", f"quark.cron;0 4 * * *;{name};_note"]


def surprises(caplog):
    return [record.getMessage() for record in caplog.records if "may not do what it seems to" in record.getMessage()]


async def test_an_expression_that_misleads_goes_on_working_and_each_silo_says_once_what_it_does(cluster, caplog):
    async with cluster.silo("a", actors=[Diary]) as silo:
        for name, text in [("1", "*/90 * * * *"), ("2", "*/90 * * * *"), ("3", "*/30 * * * *")]:
            await silo.actor(Diary, name).follow("_note", text)
        await until("the silo that stores it warns", lambda: surprises(caplog))
    async with cluster.silo("b", actors=[Diary]) as silo:
        await cluster.advance(minutes=190)
        assert [call.hour for call in await silo.actor(Diary, "1").calls()] == [13, 14, 15]
        await until("the silo that finds it stored warns", lambda: len(surprises(caplog)) >= 2)
    assert [all(part in said for part in ("*/90 * * * *", "means minute 0;")) for said in surprises(caplog)] == [True, True]


async def test_a_declared_expression_that_misleads_is_named_when_the_silo_starts(cluster, caplog):
    async with cluster.silo("a", actors=[release("0 16 */2 * SAT", [])]):
        await until("the silo warns", lambda: surprises(caplog))
    [said] = surprises(caplog)
    assert "0 16 */2 * SAT" in said and "write +SAT" in said


def release(text, runs):
    """Returns one release of a class, which adds the hour of each run to `runs`."""

    class Billing(quark.Actor[None]):
        async def nightly(self) -> None:
            runs.append(due().hour)

    if text:
        quark.cron(text)(Billing.nightly)
    return Billing


async def test_a_declared_job_runs_once_in_the_cluster_with_no_first_call(cluster):
    runs = []

    class Report(quark.Actor[None]):
        @quark.cron("0 3 * * *", zone="Asia/Tokyo")
        @quark.job
        def _nightly(self) -> None:
            runs.append((self.id, due().hour))

    async with contextlib.AsyncExitStack() as silos:
        for name in "abc":
            await silos.enter_async_context(cluster.silo(name, actors=[Report]))
        for _ in range(3):
            await cluster.advance(days=1)
            await cluster.settle()
    assert runs == [("cron", 18)] * 3


# With one order of the names the actor stays on the old silo, and with the other it moves.
@pytest.mark.parametrize("old, new", ["ab", "ba"])
async def test_a_deploy_changes_the_times_once_when_the_last_old_silo_has_left(cluster, old, new):
    runs = []
    before = cluster.silo(old, actors=[release("0 3 * * *", runs)])
    await before.start()
    await cluster.advance(days=1)
    async with cluster.silo(new, actors=[release("0 5 * * *", runs)]):
        for _ in range(2):
            await cluster.advance(days=1)
        await before.stop()
        await cluster.advance(days=2)
    assert runs == [3, 3, 3, 5, 5]


@pytest.mark.parametrize("old, new", ["ab", "ba"])
async def test_a_deploy_removes_the_times_and_a_rollback_brings_them_back(cluster, old, new):
    runs = []
    before = cluster.silo(old, actors=[release("0 3 * * *", runs)])
    await before.start()
    await cluster.advance(days=1)
    async with cluster.silo(new, actors=[release(None, runs)]):
        await before.stop()
        await cluster.advance(days=2)
        assert (runs, stored(cluster)) == ([3], {})
    async with cluster.silo(old, actors=[release("0 3 * * *", runs)]):
        await cluster.advance(days=1)
    assert runs == [3, 3]


def test_a_declaration_that_cannot_work_is_refused_before_a_silo_runs():
    with pytest.raises(quark.InvalidArgumentError, match='cron="61 . . . .": must be minute'):
        quark.cron("61 * * * *")
    with pytest.raises(quark.InvalidArgumentError, match='zone="Mars"'):
        quark.cron("0 3 * * *", zone="Mars")
    with pytest.raises(TypeError, match="cron=.*must be"):
        quark.cron(lambda self: None)
    with pytest.raises(TypeError, match="has a @quark.cron already"):
        quark.cron("0 3 * * *")(quark.cron("0 4 * * *")(lambda self: None))

    class Needy(quark.Actor[None]):
        @quark.cron("0 3 * * *")
        def nightly(self, day: int) -> None: ...

    class Plain(quark.Actor[None]):
        @quark.cron("0 3 * * *")
        def nightly(self) -> None: ...

    with pytest.raises(TypeError, match="Needy.nightly: @quark.cron cannot call it: .*day is missing"):
        blocking.Silo(membership="memory://cron", storage="memory://cron", actors=[Needy])
    with pytest.raises(quark.InvalidArgumentError, match="Plain has cron times: .*need a store"):
        blocking.Silo(membership="memory://cron", actors=[Plain]).start()


async def test_the_command_shows_the_cron_text(tmp_path):
    url = f"sqlite:{tmp_path}/actors.db"
    async with quark.Silo(membership="memory://cron-command", storage=url, actors=[Diary]) as silo:
        await silo.actor(Diary, "1").follow("_note", "0 3 * * MON")
    command = [sys.executable, "-m", "quark", "state", "reminders", "--storage", url]
    assert "0 3 * * MON in UTC" in subprocess.run(command, capture_output=True, text=True, check=True).stdout
