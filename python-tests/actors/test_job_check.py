"""`Admin.check_jobs` says what stored jobs would do after a deploy, and does none of it."""

import asyncio
import contextlib
import functools
import subprocess
import sys

import pytest

import quark
from quark.admin import Admin, _check
from support import eventually, until

DAY = 86_400
effects = []


async def effect(what: str) -> str:
    effects.append(what)
    return what


async def mail(what: str) -> None:
    effects.append(what)


async def broken() -> None:
    effects.append("attempt")
    raise OSError("away")


class Declined(quark.ActorError):
    pass


async def decline() -> None:
    raise Declined()


@quark.task
async def checked_errand() -> None:
    effects.append("errand")


async def check(admin=None, **code):
    effects.clear()
    report = await asyncio.to_thread((admin or Admin()).check_jobs, **code)
    assert effects == []
    return report


def held_for(report):
    """Returns for each finding, all of which are holds, the number of its jobs and their new step."""
    assert {outcome for outcome, _, _ in found(report)} == {"held"}
    return [(jobs, reason.split('"')[1]) for _, jobs, reason in found(report)]


def found(report):
    assert report.unchecked == []
    return [(group.outcome, group.jobs, group.detail) for group in report.findings]


def subscription(edit=None, strict=True):
    def step(name, month):
        return quark.step(f"{'other' if edit == f'rename {name}' else name} {month}", effect, name)

    async def bill(month: int) -> None:
        await step("branch", month)
        if edit == "add in branch":
            await step("new", month)

    async def run(customer: str) -> None:
        for month in range(12):
            with contextlib.suppress(*() if edit == "uncaught" else (Declined,)):
                await quark.step(f"card {month}", decline)
            if edit == "reorder":
                await step("receipt", month)
            await step("charge", month).undo(checked_errand).returns(int if edit == "type" else str)
            if edit not in ("remove", "reorder"):
                await step("receipt", month)
            if edit == "add":
                await step("new", month)
            elif edit == "add child":
                await quark.step(f"new {month}", checked_errand)
            elif edit == "add wait":
                await quark.until(f"new {month}")
            elif edit in ("skip", "run"):
                await quark.step(f"new {month}", mail, "new").if_past(edit)
            elif edit == "return":
                return
            elif edit in ("refuse", "raise"):
                raise quark.ActorError("closed") if edit == "refuse" else KeyError("price")
            billing = quark.step(f"bill {month}", bill, month) if edit == "wrap" else bill(month)
            await asyncio.gather(billing, step("report", month))
            if edit == "until":
                await quark.until(f"month {month}", timeout=30 * DAY)
            elif edit != "remove newest":
                name = "other" if edit == "rename wait" else "month"
                await quark.sleep(f"{name} {month}", 0 if edit == "time" else 30 * DAY)

    async def with_plan(customer: str, plan: str) -> None:
        await run(customer)

    return quark.task(name="subscription", strict=strict)(with_plan if edit == "parameters" else run)


#: For each edit: the outcome without and with `strict`,
#: and a part of its detail.
EDITS = {
    "add": ("new step", "held", "new 0"),
    "add child": ("new step", "held", "new 0"),
    "add wait": ("new step", "held", "new 0"),
    "run": ("new step", "new step", "new 0"),
    "rename charge": ("new step", "held", "other 0"),
    "rename wait": ("new step", "held", "other 0"),
    "add in branch": ("new step", "held", "new 0"),
    "rename branch": ("new step", "held", "other 0"),
    "wrap": ("new step", "held", "bill 0"),
    "remove newest": ("new step", "held", "card 3"),
    "type": ("held", "held", "charge 0"),
    "parameters": ("held", "held", "plan"),
    "uncaught": ("held", "held", "card 0"),
    "return": ("ends", "held", ""),
    "refuse": ("ends", "held", "closed"),
    "raise": ("fails", "held", "price"),
}
HARMLESS = [None, "skip", "remove", "reorder", "time", "until"]


@pytest.mark.parametrize("strict", [False, True])
async def test_each_harmful_edit_is_reported_and_no_other(quark_cluster, strict):
    old = subscription(strict=strict)
    async with quark_cluster.silo("old", tasks=[old, checked_errand]):
        jobs = [(await old.astart(customer)).id for customer in ("ann", "bob")]
        await quark_cluster.advance(days=70)
    for edit, (*outcomes, detail) in EDITS.items():
        report = await check(tasks=[subscription(edit, strict), checked_errand])
        groups = [(one.outcome, one.jobs, detail in one.detail, one.example in jobs) for one in report.findings]
        assert groups == [(outcomes[strict], 2, True, True)], (edit, report)
    for edit in HARMLESS:
        assert await check(tasks=[subscription(edit, strict), checked_errand]) == (2, [], []), edit


async def approval() -> None:
    await quark.step("ask", effect, "ask")
    await quark.until("go", timeout=DAY)


async def test_edits_of_a_job_that_waits_in_a_race_are_reported(quark_cluster):
    edit = None

    @quark.task
    async def renewing() -> None:
        for month in range(12):
            await quark.step(f"{'debit' if edit == 'step' else 'charge'} {month}", effect, "charge")
            await quark.race(
                f"{'round' if edit == 'race' else 'month'} {month}",
                *([quark.until("further")] if edit == "further wait" else []),
                quark.until("halt" if edit == "losing wait" else "stop"),
                quark.step("other" if edit == "losing step" else "review", approval),
                quark.sleep("other" if edit == "winner" else "renewal", 3600),
            )

    async with quark_cluster.silo("old", tasks=[renewing]):
        await renewing.astart()
        await quark_cluster.advance(minutes=150)
    assert await check(tasks=[renewing]) == (1, [], [])
    steps = {"step": "debit 0", "race": "round 0", "losing step": "month 2/other"}
    for edit in steps:
        assert held_for(await check(tasks=[renewing])) == [(1, steps[edit])]
    edit = "losing wait"
    assert found(await check(tasks=[renewing])) == [("new step", 1, "month 2/halt")]
    edit = "further wait"
    assert await check(tasks=[renewing]) == (1, [], [])
    edit = "winner"
    assert [group[:2] for group in found(await check(tasks=[renewing]))] == [("held", 1)]


async def after_a_plain_race() -> None:
    waits = [asyncio.create_task(wait) for wait in (quark.sleep("short", 1), quark.sleep("long", 3600))]
    await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    waits[1].cancel()
    await quark.until("go")


WAITS = {
    "sleep": lambda: quark.sleep("night", DAY),
    "signal": lambda: quark.until("round 1", signal="go"),
    "inner": lambda: quark.step("outer", approval),
    "backoff": lambda: quark.step("call", broken).retry(quark.Retry(pauses=(3600, 3600))),
    "child": lambda: quark.step("child", checked_errand).limit(quark.Limit("errands", at_once=1)),
    "branches": lambda: asyncio.gather(quark.sleep("over", 1), approval()),
    "race": lambda: quark.race("first", quark.sleep("night", DAY), quark.step("outer", approval)),
    "plain race": after_a_plain_race,
}


async def test_unchanged_code_is_not_reported_also_if_its_jobs_are_overdue_signalled_or_paused(quark_cluster):
    @quark.task(timeout=2 * DAY)
    async def waiter(kind: str) -> None:
        await WAITS[kind]()
        await quark.step("next", effect, "next")

    @quark.task
    def on_thread() -> None:
        quark.until("go").blocking()

    tasks = [waiter, on_thread, checked_errand]
    async with quark_cluster.silo("old", tasks=tasks[:2]):
        jobs = [await on_thread.astart(), *[await waiter.astart(kind) for kind in (*WAITS, "child")]]
        await quark_cluster.advance(minutes=1)
    # The limit has let one child be queued.
    assert await check(tasks=tasks) == (len(jobs) + 1, [], [])
    for job in jobs:
        await job.signal("go")
    await quark_cluster.advance(days=3)
    await asyncio.to_thread(lambda: (Admin().pause(jobs[1]), Admin().pause(on_thread)))
    assert await check(tasks=tasks) == (len(jobs) + 1, [], [])


async def test_a_job_of_a_killed_worker_is_replayed_up_to_its_stored_steps(quark_cluster):
    name = "charge"

    async def slow() -> None:
        effects.append("slow")
        await asyncio.Event().wait()

    async def has_stored_its_wait(job) -> bool:
        return any(step.name in ("over", "first/stop") for step in await job.steps())

    @quark.task
    async def killed(shape: str) -> None:
        await quark.step(name, effect, name)
        if shape == "race":
            await quark.race("first", quark.until("stop"), quark.step("slow", slow))
        elif shape == "gather":
            await asyncio.gather(quark.sleep("over", 0), quark.step("slow", slow))
        await quark.sleep("over", 0)
        await quark.step("slow", slow)

    effects.clear()
    async with quark_cluster.silo("old", tasks=[killed]):
        jobs = [await killed.astart(shape) for shape in ("race", "gather", "sequence")]
        await until("all work", lambda: effects.count("slow") == 3)
        for job in jobs:
            await eventually(functools.partial(has_stored_its_wait, job))
        quark_cluster.kill("old")
    assert await check(tasks=[killed]) == (3, [], [])
    name = "debit"
    assert held_for(await check(tasks=[killed])) == [(3, "debit")]


async def test_a_job_before_its_next_attempt_is_replayed_up_to_its_stored_steps_and_no_further(quark_cluster):
    edit, hourly = None, quark.Retry(pauses=(3600, 3600))

    def step(name):
        return quark.step("other" if edit == name else name, effect, name)

    async def inner_then_failure() -> None:
        await step("inner")
        await broken()

    @quark.task(retry=hourly)
    async def pausing(shape: str) -> None:
        if edit != "remove":
            await step("first")
        if shape == "sequence":
            await step("last")
        elif shape == "branches":
            await asyncio.gather(step("left"), step("right"))
        else:
            await quark.step("outer", inner_then_failure).retry(hourly)
        effects.append("outside of steps")
        raise quark.RetryLater(3600) if shape == "sequence" else OSError("away")

    async with quark_cluster.silo("old", tasks=[pausing]):
        for shape in ("sequence", "branches", "outer step"):
            await pausing.astart(shape)
        await quark_cluster.advance(minutes=1)
    assert await check(tasks=[pausing]) == (3, [], [])
    for edit, name in {"last": "other", "right": "other", "inner": "outer/other"}.items():
        assert held_for(await check(tasks=[pausing])) == [(1, name)], edit


async def test_a_renamed_signal_of_an_open_wait_is_reported(quark_cluster):
    def release(past: str, present: str):
        async def run() -> None:
            await quark.until("offer", signal=past, timeout=1)
            await quark.until("approval", signal=present)

        return quark.task(name="checked_signal")(run)

    old = release("offered", "approved")
    async with quark_cluster.silo("old", tasks=[old]):
        await old.astart()
        await quark_cluster.advance(minutes=1)
    assert found(await check(tasks=[release("other", "approved")])) == []
    new = release("offered", "ok")
    [(outcome, _, reason)] = found(await check(tasks=[new]))
    assert outcome == "held" and 'signal "approved", and now names "ok"' in reason


async def test_a_hold_names_the_stored_step_that_the_code_has_not_come_to(quark_cluster):
    old = subscription()
    async with quark_cluster.silo("old", tasks=[old, checked_errand]):
        await old.astart("ann")
        await quark_cluster.advance(minutes=1)
    [(_, _, reason)] = found(await check(tasks=[subscription("rename charge"), checked_errand]))
    assert '"other 0" is new' in reason and 'has not reached the stored step "charge 0"' in reason


async def test_a_held_job_shows_whether_a_fix_would_release_it(quark_cluster):
    old, wrong = subscription(), subscription("add")
    async with quark_cluster.silo("old", tasks=[old]):
        job = await old.astart("ann")
        await quark_cluster.advance(minutes=1)
    async with quark_cluster.silo("wrong", tasks=[wrong]):
        await quark_cluster.advance(days=30)
        assert (await job.info()).waits_for == "a rollback or a fix"
    assert found(await check(tasks=[wrong, checked_errand]))[0][:2] == ("held", 1)
    assert await check(tasks=[subscription("skip"), checked_errand]) == (1, [], [])


def order(step="charge"):
    class Order(quark.Actor[int]):
        lines = quark.Log[str]()

        async def prepare(self) -> None:
            self.state = 1
            self.lines.append("tea")

        async def note(self) -> None:
            effects.append("note")

        @quark.job
        async def ship(self) -> None:
            effects.append("ship")

        @quark.job
        async def fulfil(self, watcher: str) -> None:
            await self.silo.actor(Order, "other", idempotency_key="once").note()
            await quark.enqueue(self.silo.actor(Order, "other").note)
            await quark.start(self.silo.actor(Order, "other").ship)
            await checked_errand.astart()
            await self.silo.job(watcher).signal("seen")
            await quark.step(f"{step} {self.state} {await self.lines.last(5)}", effect, step)
            await quark.until("paid", lambda: self.state > 1)

    return Order


@pytest.mark.parametrize("store", ["sqlite", "redis", "postgres"])
async def test_the_job_of_an_actor_reads_the_store_and_changes_nothing(
    quark_cluster, store, request, tmp_path, cluster_name
):
    url = f"sqlite:{tmp_path}/quark.db" if store == "sqlite" else request.getfixturevalue(f"{store}_url")
    old = order()
    effects.clear()
    async with quark_cluster.silo("old", actors=[old], storage=url, cluster=cluster_name) as silo:
        watcher = await checked_errand.astart()
        await silo.actor(old, "7").prepare()
        await quark.start(silo.actor(old, "7").fulfil, watcher.id)
        # The job begins with a call that is no step, and `advance` waits only a moment for that.
        await until("the job has taken its step", lambda: "charge" in effects)
        await quark_cluster.advance(minutes=1)

    def export():
        return subprocess.check_output(
            [sys.executable, "-m", "quark", "state", "export", "--storage", url, "--cluster", cluster_name], text=True
        )

    admin, before = Admin(url, cluster_name), export()
    # Two errands are queued.
    assert await check(admin, actors=[old], tasks=[checked_errand]) == (3, [], [])
    [(_, step)] = held_for(await check(admin, actors=[order("debit")], tasks=[checked_errand]))
    assert step.startswith("debit 1") and "tea" in step
    assert export() == before and "Order" in before


async def test_more_jobs_than_a_batch_are_each_replayed_once_and_grouped(quark_cluster):
    runs, name = [], "wait"

    @quark.task
    async def numbered(number: int) -> None:
        runs.append(number)
        await quark.until(f"{name if number % 2 else 'wait'} {number}")

    async with quark_cluster.silo("old", tasks=[numbered]):
        for number in range(260):
            await numbered.astart(number)
        await quark_cluster.advance(minutes=1)
    runs, name = [], "renamed"
    report = await check(tasks=[numbered])
    assert (report.unchanged, [group.jobs for group in report.findings], sorted(runs)) == (130, [130], [*range(260)])


async def test_what_cannot_be_checked_is_named_and_jobs_without_steps_do_not_run(quark_cluster, monkeypatch):
    is_deployed, hourly = False, quark.Retry(pauses=(3600, 3600))

    @quark.task(retry=hourly)
    async def troubled(kind: str) -> None:
        if is_deployed:
            await asyncio.Event().wait()
        if kind != "no steps":
            await (quark.step("first", effect, "first") if kind == "fails" else quark.sleep("night", DAY))
        await broken()

    other = subscription()
    async with quark_cluster.silo("old", tasks=[troubled, other]):
        _, pausing, hanging = [await troubled.astart(kind) for kind in ("no steps", "fails", "hangs")]
        unknown = await other.astart("ann")
        await quark_cluster.advance(minutes=1)
    never_begun = await checked_errand.astart()
    is_deployed = True
    monkeypatch.setattr(_check, "_PATIENCE", 1)
    report = await check(tasks=[troubled])
    [undecided] = report.unchecked
    assert (undecided.outcome, undecided.jobs) == ("undecided", 2) and undecided.example in (pausing.id, hanging.id)
    assert {group[2:5] for group in report.findings} == {("unknown type", 1, job.id) for job in (unknown, never_begun)}
    assert report.unchanged == 1


async def test_a_failed_job_is_named_if_its_retry_would_repeat_a_step_until_it_is_dismissed(quark_cluster):
    name = "charge"

    @quark.task(retry=quark.Retry(attempts=1))
    async def shipping(has_steps: bool) -> None:
        if has_steps:
            await quark.step(name, effect, "charge")
        await broken()

    async with quark_cluster.silo("old", tasks=[shipping]):
        jobs = [await shipping.astart(has_steps) for has_steps in (True, False)]
        await quark_cluster.advance(minutes=1)
    assert await check(tasks=[shipping]) == (1, [], [])
    name = "debit"
    report = await check(tasks=[shipping])
    assert (report.findings, [group[2:5] for group in report.unchecked]) == ([], [("failed", 1, jobs[0].id)])
    assert '"debit" is new' in report.unchecked[0].detail
    await asyncio.to_thread(lambda: Admin().jobs(shipping).dismiss())
    assert await check(tasks=[shipping]) == (0, [], [])


def shop(edit=None):
    class Stock(quark.Actor[int]):
        async def plan(self) -> None:
            self.remind("_recount", after=DAY, args=[7])

        async def _recount(self, shelf: bool if edit == "type" else int) -> None:
            effects.append("recount")

        async def put_back(self, count: bool if edit == "type" else int) -> None:
            effects.append("put back")

    @quark.task
    def refund(order: bool if edit == "type" else int) -> None:
        effects.append("refund")

    @quark.task
    async def buy() -> None:
        await quark.step("charge", effect, "charge").undo(refund, True if edit else 7)
        await quark.until("packed")

    if edit == "methods":
        del Stock._recount, Stock.put_back
    return {"actors": [Stock], "tasks": [buy, refund]}


@pytest.mark.parametrize("store", ["sqlite", "redis", "postgres"])
async def test_each_stored_call_that_no_replay_reaches_must_fit_the_new_code(
    quark_cluster, store, request, tmp_path, cluster_name
):
    url = f"sqlite:{tmp_path}/quark.db" if store == "sqlite" else request.getfixturevalue(f"{store}_url")
    old, admin = shop(), functools.partial(Admin, url, cluster_name)
    (stock,), (buy, refund) = old.values()
    async with quark_cluster.silo("old", actors=[stock], tasks=[buy], storage=url, cluster=cluster_name) as silo:
        await silo.actor(stock, "tea").plan()
        await buy.astart()
        await quark_cluster.advance(minutes=1)
    async with quark_cluster.silo("other", tasks=[checked_errand], storage=url, cluster=cluster_name) as silo:
        await refund.astart(7)
        await refund.using(delay=DAY).astart(order=7)
        await (await refund.astart(7)).cancel()
        await refund.using(id="ann").prepare(7).aschedule(every=DAY)
        for _ in range(260):
            await quark.enqueue(silo.actor(stock, "jam").put_back, 2)

    async def findings(**code):
        report = await check(admin(), **code)
        return {(one.kind, one.actor_type, one.outcome): one.jobs for one in report.findings}

    of_refund = {"job": 2, "compensation": 1, "schedule": 1}
    of_stock = {("reminder", "Stock", "held"): 1, ("message", "Stock", "held"): 260}
    assert await check(admin(), **old) == (3, [], [])
    assert await findings(**shop("methods") | {"tasks": [buy, refund]}) == of_stock
    held = {(kind, "refund", "held"): count for kind, count in of_refund.items()}
    assert await findings(**shop("type")) == held | of_stock
    gone = {(kind, "refund", "unknown type"): count for kind, count in of_refund.items()}
    assert await findings(actors=[stock], tasks=[buy]) == gone


async def test_bad_input_is_named(quark_cluster):
    with pytest.raises(quark.InvalidArgumentError, match="needs the new code"):
        await check()
    with pytest.raises(TypeError, match="tasks='shop': must be a list"):
        await check(tasks="shop")
    with pytest.raises(TypeError, match="tasks.*effect"):
        await check(tasks=[effect])
    with pytest.raises(RuntimeError, match="would block the event loop"):
        Admin().check_jobs(tasks=[checked_errand])
