"""A race is decided once, by its earliest event, and its losers take nothing and leave nothing."""

import asyncio
import dataclasses
import re
import sys
import threading
import time
from pathlib import Path

import pytest

import quark
from boxes import each_store  # noqa: F401
from quark.admin import Admin
from quark.testing import Cluster
from support import LIMIT, eventually, until

DAY = 24 * 3600
ONCE = quark.Retry(attempts=1)
runs = []
broken = set()
blocked = set()
scripts = []


@pytest.fixture(autouse=True)
def nothing_has_run():
    for one in (runs, broken, blocked, scripts):
        one.clear()


@dataclasses.dataclass
class Receipt:
    name: str


async def work(name: str) -> Receipt:
    runs.append(name)
    await until(f"{name} may end", lambda: name not in blocked)
    if name in broken:
        raise ConnectionError(name)
    return Receipt(name)


def step(name):
    return quark.step(name, work, name)


def compensated(name):
    return step(name).undo(races_refund.using(id="all"), name)


@quark.task
async def races_job():
    return await scripts[-1]()


@quark.task
def races_on_thread():
    return scripts[-1]()


@quark.task
async def races_refund(name: str) -> None:
    runs.append(f"refund {name}")


@quark.task
async def races_child(days: int) -> int:
    await quark.sleep("way", days * DAY)
    return days


TASKS = [races_job, races_on_thread, races_refund, races_child]


@pytest.fixture
async def cluster(quark_cluster):
    async with quark_cluster.silo("a", tasks=TASKS):
        yield quark_cluster


async def start(script):
    scripts.append(script)
    return await races_job.astart()


async def statuses(job):
    return {one.name: one.status for one in await job.steps()}


async def reaches(job, name, status):
    async def look():
        while (await statuses(job)).get(name) != status:
            await asyncio.sleep(0.01)

    await asyncio.wait_for(look(), LIMIT)


async def retry(storage, cluster=None, **options):
    return await asyncio.to_thread(Admin(storage, cluster).jobs(races_job, status="problem").retry, **options)


async def fails(job, text):
    with pytest.raises(quark.JobFailed, match=text):
        await job.result(LIMIT)


async def test_a_loser_is_compensated_once_and_stays_closed_through_a_later_retry(quark_cluster, each_store):
    async def card():
        await compensated("hold")
        await compensated("fee")
        await step("charge").retry(quark.Retry(pauses=(600, 600)))

    async def script():
        first = await quark.race("pay", quark.step("card", card), quark.until("transfer").returns(Receipt))
        await step("mail").retry(ONCE)
        return first == quark.Winner("transfer", Receipt("bank"))

    broken.update(["charge", "mail"])
    async with quark_cluster.silo("a", tasks=TASKS, **each_store):
        job = await start(script)
        await reaches(job, "pay/card/charge", "waiting")
        await job.signal("transfer", Receipt("bank"))
        await fails(job, "mail")
        broken.clear()
        await quark_cluster.advance(3600)
        await retry(**each_store)
        assert await job.result(LIMIT) is True
        await quark_cluster.settle()
        assert [run for run in runs if run != "mail"] == ["hold", "fee", "charge", "refund fee", "refund hold"]
        assert await statuses(job) == {
            **dict.fromkeys(["pay", "pay/transfer", "mail"], "done"),
            **dict.fromkeys(["pay/card/hold", "pay/card/fee"], "undo_sent"),
            "pay/card/charge": "cancelled",
        }


@pytest.mark.parametrize("day_of_signal, winner", [(1, "approved"), (4, "deadline")])
async def test_the_earliest_event_wins_although_no_worker_has_run(quark_cluster, day_of_signal, winner):
    async def script():
        return (await quark.race("review", quark.sleep("deadline", 3 * DAY), quark.until("approved"))).name

    async with quark_cluster.silo("web", tasks=[races_refund]) as web:
        async with quark_cluster.silo("a", tasks=TASKS):
            job = web.job((await start(script)).id)
            await quark_cluster.settle()
        await quark_cluster.advance(day_of_signal * DAY)
        await job.signal("approved")
        await quark_cluster.advance(5 * DAY)
        async with quark_cluster.silo("b", tasks=TASKS):
            assert await job.result(LIMIT) == winner


async def test_an_approval_after_a_stop_begins_no_step_and_stays_unread(cluster):
    async def agent():
        await step("ask")
        await quark.until("approved")
        await step("pay")

    async def script():
        return (await quark.race("answer", quark.step("agent", agent), quark.until("stop"))).name

    job = await start(script)
    await cluster.advance(60)
    assert await job.status() == "waiting", "it is known to be idle"
    scripts.append(lambda: after(work("replay"), script))
    blocked.add("replay")
    await job.signal("stop")
    await job.signal("approved")
    blocked.clear()
    assert await job.result(LIMIT) == "stop"
    assert (runs, (await job.info()).unread_signals) == (["ask", "replay"], ("approved",))


async def after(first, script):
    await first
    return await script()


@pytest.mark.parametrize("restart_jobs", [False, True])
async def test_a_loop_gets_the_signals_of_two_names_once_and_in_order(restart_jobs):
    async def script():
        await quark.until("go")
        rounds = (quark.race(str(n), *(quark.until(name, signal=name) for name in "ab")) for n in range(5))
        return [(await one).value for one in rounds]

    async with Cluster(restart_jobs=restart_jobs) as cluster, cluster.silo("a", tasks=TASKS):
        job = await start(script)
        for number, name in enumerate([*"babba", "go"]):
            await job.signal(name, number)
        assert await job.result(LIMIT) == [0, 1, 2, 3, 4]


async def test_the_wait_of_a_loser_gives_its_signal_back(cluster):
    async def both():
        await quark.until("plain")
        await quark.until("one", signal="event")
        await quark.until("never")

    async def script():
        await quark.race("r", quark.step("both", both), quark.sleep("deadline", DAY))
        return await quark.until("next", signal="event")

    job = await start(script)
    await job.signal("plain")
    await job.signal("event", 7)
    await cluster.advance(2 * DAY)
    assert (await job.result(LIMIT), (await job.info()).unread_signals) == (7, ("plain",))


async def test_losers_are_stopped_and_free_their_children_and_slots(cluster, caplog):
    slot = quark.Limit("races", at_once=1)

    def poll():
        runs.append("thread")
        while not quark.current_request().is_abandoned:
            time.sleep(0.01)

    async def script():
        losers = step("slow").limit(slot), quark.step("thread", poll), quark.step("child", races_child, 9)
        await quark.race("r", quark.race("inner", *losers), quark.until("stop"))
        await step("next").limit(slot)
        await quark.until("end")

    blocked.add("slow")
    job = await start(script)
    await until("both run", lambda: len(runs) == 2)
    await reaches(job, "r/inner/child", "waiting")
    await job.signal("stop")
    await reaches(job, "end", "waiting")
    [child] = [one.child for one in await job.steps() if one.child]
    async with cluster.client() as client:
        with pytest.raises(quark.JobCancelled, match="has lost a race"):
            await client.job(child).result(LIMIT)
    assert sorted(runs) == ["next", "slow", "thread"]
    assert not [record for record in caplog.records if record.levelname in ("WARNING", "ERROR")]


@pytest.mark.parametrize("fate", ["succeeds", "fails", "is killed", "is removed"])
async def test_an_attempt_with_a_compensation_finishes_and_no_other_follows(quark_cluster, fate):
    names = ["charge", "ship"]

    async def card():
        for name in list(names):
            await compensated(name)

    async def script():
        return (await quark.race("pay", quark.step("card", card), quark.until("stop"))).name

    blocked.add("charge")
    async with quark_cluster.silo("a", tasks=TASKS) as first:
        job = await start(script)
        await until("the charge runs", lambda: runs)
        await job.signal("stop")
        await reaches(job, "pay", "running")
        async with quark_cluster.silo("b", tasks=TASKS) as second:
            if fate == "fails":
                broken.add("charge")
            elif fate == "is removed":
                names[:1] = []
            if fate.startswith("is"):
                quark_cluster.kill(first)
            blocked.clear()
            job = second.job(job.id)
            if fate == "is removed":
                await until("it is evicted", lambda: len(second.silos()) == 1)
                await quark_cluster.advance(600)
                await retry(quark_cluster.url, force=True)
            assert await job.result(LIMIT) == "stop"
            await quark_cluster.advance(600)
            known = {"succeeds": ["charge", "refund charge"], "is killed": ["charge", "charge", "refund charge"]}
            await until("the refund", lambda: fate not in known or "refund charge" in runs)
            assert runs == known.get(fate, ["charge"])
            assert list((await job.info()).doubts) == ([] if fate in known else ["pay/card/charge"])


@pytest.mark.parametrize("has_compensated", [False, True])
async def test_a_retry_resumes_a_failed_race_unless_it_has_compensated(cluster, has_compensated):
    async def fragile():
        await quark.sleep("pause", 60)
        await step("fragile").retry(ONCE)
        await quark.until("never")

    async def patient():
        await (compensated if has_compensated else step)("first")
        return await quark.step("child", races_child, 1)

    async def script():
        return (await quark.race("r", quark.step("a", fragile), quark.step("b", patient))).value

    broken.add("fragile")
    job = await start(script)
    await cluster.advance(120)
    await fails(job, "r/a/fragile")
    broken.clear()
    if has_compensated:
        assert "compensations" in str(await retry(cluster.url)) and await job.status() == "failed"
        assert runs == ["first", "fragile", "refund first"]
    else:
        await retry(cluster.url)
        await cluster.advance(2 * DAY)
        assert (await job.result(LIMIT), runs) == (1, ["first", "fragile", "fragile"])


@pytest.mark.parametrize("edit", ["skipped step", "skipped race", "new step", "renamed winner"])
async def test_a_race_is_one_sequential_step_of_a_strict_job(cluster, edit):
    edits = set()

    def script():
        for month in range(3):
            new = None
            if "skipped race" in edits:
                new = quark.race(f"new {month}", step(f"new {month}"))
            elif edits & {"skipped step", "new step"}:
                new = step(f"new {month}")
            if new is not None:
                (new if "new step" in edits else new.if_past("skip")).blocking()
            names = ["other" if "renamed winner" in edits else "renewal", "tie"]
            first = quark.race(str(month), quark.until("stop"), *(quark.sleep(name, DAY) for name in names)).blocking()
            assert first.name == "renewal"

    scripts.append(script)
    job = await races_on_thread.astart()
    await cluster.advance(1.5 * DAY)
    edits.add(edit)
    await cluster.advance(0.51 * DAY)
    if edit.startswith("skipped"):
        assert (runs, (await job.info()).waits_for) == (["new 2"], "2/stop")
    else:
        assert runs == [] and "restore" in (await job.info()).error.lower()


@pytest.mark.parametrize("is_strict", [True, False])
async def test_a_renamed_branch_of_an_undecided_race_holds_only_a_strict_job(quark_cluster, is_strict):
    async def by_card():
        await step("charge")
        await quark.until("confirmed")

    @quark.task(strict=is_strict)
    async def pay():
        await quark.race("payment", quark.step(name, by_card), quark.until("transfer"))

    name = "card"
    async with quark_cluster.silo("a", tasks=[pay]):
        job = await pay.astart()
        await quark_cluster.advance(DAY)
        name = "by card"
        await job.signal("confirmed")
        await quark_cluster.advance(1)
        if is_strict:
            assert 'may repeat "payment/card/charge"' in (await job.info()).error
            name = "card"
            await asyncio.to_thread(job._find().retry, None, False)
        await job.result(LIMIT)
    assert runs == ["charge"] * (1 if is_strict else 2)


@pytest.mark.parametrize("has_undo", [True, False])
async def test_a_child_that_has_succeeded_and_lost_is_compensated_or_named(cluster, caplog, has_undo):
    async def book():
        child = quark.step("child", races_child, 1)
        await (child.undo(races_refund, "child") if has_undo else child)
        await quark.until("never")

    async def script():
        await quark.race("hedge", quark.step("book", book), quark.sleep("deadline", 2 * DAY))

    job = await start(script)
    await cluster.advance(3 * DAY)
    await job.result(LIMIT)
    await until("either", lambda: runs or "nothing reverses its effects" in caplog.text)
    assert (runs, "nothing reverses" in caplog.text) == (["refund child"] * has_undo, not has_undo)


async def by_card():
    await compensated("charge")
    await quark.until("confirmed")


@pytest.mark.parametrize("way", ["cancels", "cancels and returns", "returns", "cancels within a step"])
async def test_a_job_that_would_go_on_from_a_race_without_a_winner_is_held(cluster, way):
    async def pay():
        racing = asyncio.create_task(quark.race("pay", quark.step("card", by_card), quark.until("transfer")))
        await asyncio.wait([racing, asyncio.create_task(quark.until("enough"))], return_when=asyncio.FIRST_COMPLETED)
        if "cancels" in way:
            racing.cancel()
        if way == "cancels":
            if sys.version_info < (3, 11):  # There a cancellation shows only when the branches have ended.
                await asyncio.wait([racing])
            await step("invoice")

    async def is_held():
        info = await job.info()
        assert not info.ended
        return info.waits_for == "a rollback or a fix"

    job = await start((lambda: quark.step("outer", pay)) if way == "cancels within a step" else pay)
    await cluster.advance(DAY)
    await job.signal("enough")
    await eventually(is_held)
    await job.signal("a replay")
    await cluster.advance(DAY)
    await eventually(is_held)
    assert "the race 'pay' has no winner" in (await job.info()).error and runs == ["charge"]
    await job.cancel()
    await until("the refund", lambda: runs == ["charge", "refund charge"])


async def test_a_job_that_cancels_the_race_of_a_child_is_held(cluster):
    async def script():
        racing = asyncio.create_task(quark.race("ship", quark.step("post", races_child, 9), quark.until("fetched")))
        await quark.sleep("day", DAY)
        racing.cancel()

    job = await start(script)
    await cluster.advance(2 * DAY)
    assert "the race 'ship' has no winner" in str((await job.info()).error)


async def test_a_race_that_a_failure_cancels_is_compensated_with_its_job(cluster):
    async def script():
        racing = asyncio.create_task(quark.race("pay", quark.step("card", by_card), quark.until("transfer")))
        try:
            await quark.until("ready")
            await step("pack").retry(ONCE)
        except quark.StepFailed:
            racing.cancel()
            await step("alert")
            raise

    broken.add("pack")
    job = await start(script)
    await cluster.advance(DAY)
    await job.signal("ready")
    await fails(job, "pack")
    await until("the refund", lambda: runs == ["charge", "pack", "alert", "refund charge"])


async def test_the_code_may_cancel_a_race_of_waits(cluster):
    async def script():
        racing = asyncio.create_task(quark.race("answer", quark.until("yes"), quark.until("no")))
        await asyncio.wait([racing, asyncio.create_task(quark.sleep("day", DAY))], return_when=asyncio.FIRST_COMPLETED)
        racing.cancel()
        if sys.version_info < (3, 11):
            await asyncio.wait([racing])
        await step("remind")

    job = await start(script)
    await cluster.advance(2 * DAY)
    await job.result(LIMIT)
    assert runs == ["remind"]


@pytest.mark.parametrize("notifies", [False, True])
async def test_a_retry_resumes_a_race_whose_error_the_code_has_converted(cluster, notifies):
    async def card():
        await step("reserve")
        await step("charge").retry(ONCE)

    async def script():
        try:
            return (await quark.race("pay", quark.step("card", card), quark.until("transfer"))).name
        except quark.StepFailed as error:
            if notifies:
                await step("notify")
            raise LookupError("no payment") from error

    broken.add("charge")
    job = await start(script)
    await cluster.advance(DAY)
    await fails(job, "no payment")
    broken.clear()
    await retry(cluster.url)
    await cluster.advance(60)
    assert (await job.result(LIMIT), runs.count("reserve")) == ("card", 1)


async def test_a_signal_that_does_not_fit_holds_its_race_until_one_wins_in_its_place(cluster):
    async def script():
        return (await quark.race("r", quark.until("price").returns(int), quark.sleep("deadline", DAY))).value

    job = await start(script)
    await job.signal("price", "cheap")
    await cluster.advance(2 * DAY)
    assert 'does not fit the wait "r/price"' in (await job.info()).error
    await job.signal("price", 7)
    await cluster.advance(600)
    assert await job.result(LIMIT) == 7


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_parallel_races_with_longer_branches_survive_a_restart_after_each_step(is_cancelled):
    async def card(name):
        await compensated(name)
        await asyncio.gather(quark.sleep("pause", 60), quark.until("never"))

    async def script():
        races = (quark.race(name, quark.step("card", card, name), quark.sleep("end", DAY)) for name in "ab")
        return [first.name for first in await asyncio.gather(*races)]

    async with Cluster(restart_jobs=True) as cluster, cluster.silo("a", tasks=TASKS):
        job = await start(script)
        await cluster.advance(600)
        if is_cancelled:
            await job.cancel()
        await cluster.advance(DAY)
        await cluster.settle()
        assert await job.status() == ("cancelled" if is_cancelled else "done")
        assert sorted(runs) == ["a", "b", "refund a", "refund b"]


async def test_a_race_that_its_job_cancels_ends_its_branches(cluster):
    async def script():
        race = asyncio.ensure_future(quark.race("r", step("slow"), quark.until("one", signal="event")))
        await quark.until("enough")
        race.cancel()
        return await quark.until("two", signal="event")

    blocked.add("slow")
    job = await start(script)
    await until("it runs", lambda: runs)
    await job.signal("enough")
    await reaches(job, "two", "waiting")
    await cluster.advance(60)
    await job.signal("event", 7)
    assert (await job.result(LIMIT), runs) == (7, ["slow"])


class Door(quark.Actor[int]):
    save_every = 3600

    async def open(self) -> None:
        self.state += 1

    @quark.job
    async def enter(self) -> list:
        first = await quark.race("a", quark.sleep("night", DAY), quark.until("open", lambda: self.state))
        second = await quark.race("b", step("knock"), quark.until("open", lambda: self.state))
        third = await quark.race("c", quark.sleep("night", DAY), quark.step("turn", self.open))
        try:
            await quark.race("d", quark.sleep("night", DAY), quark.until("broken", lambda: self.state / 0))
        except ZeroDivisionError:
            return [first.name, second.name, third.name]


async def test_conditions_and_turns_race_and_a_true_condition_lets_no_step_begin(quark_cluster):
    async with quark_cluster.silo("a", actors=[Door]) as silo:
        job = await quark.start(silo.actor(Door, "a").enter)
        await quark_cluster.advance(60)
        await silo.actor(Door, "a").open()
        await quark_cluster.advance(7200)
        assert (await job.result(LIMIT), runs) == (["open", "open", "turn"], [])


async def test_branches_that_cannot_race_fail_the_job_at_once(cluster):
    for branches, text in [
        (lambda: [], "needs at least one branch"),
        (lambda: [step("a"), work("b")], r"plain coroutine.*quark.step\('work', work, …\)"),
        (lambda: [[step("a")]], "is no branch"),
        (lambda: [step("a").if_past("skip")], "give that to the race"),
    ]:
        await fails(await start(lambda branches=branches: quark.race("r", *branches())), text)
    assert runs == []


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
async def test_the_threads_of_waiting_branches_do_not_wake_up(cluster):
    waits, may_end = 10, threading.Event()

    def wake_ups():
        threads = [one.native_id for one in threading.enumerate() if one.name == "quark-race" and one.native_id]
        statuses = [Path(f"/proc/self/task/{id}/status").read_text() for id in threads]
        return [re.findall(r"ctxt_switches:\s+(\d+)", status) for status in statuses]

    def script():
        sleeps = [quark.sleep(f"day {day}", DAY) for day in range(waits)]
        assert quark.race("many", *sleeps, quark.step("work", may_end.wait)).blocking().name == "work"

    def are_at_rest():
        before = wake_ups()
        time.sleep(0.2)
        return len(before) > waits and wake_ups() == before

    scripts.append(script)
    job = await races_on_thread.astart()
    try:
        await until("no thread of a branch wakes up", are_at_rest)
    finally:
        may_end.set()
    await job.result(LIMIT)
