"""Without any option, a replay follows its journal or its job is held. Unchanged code is not held."""

import asyncio
import concurrent.futures
import contextlib
import contextvars

import pytest

import quark
from quark.admin import Admin
from support import LIMIT, until

DAY = 86_400
HELD = "a rollback or a fix"

effects = []


@pytest.fixture(autouse=True)
def no_effects():
    effects.clear()


class TooSmall(quark.ActorError):
    pass


async def effect(name: str) -> None:
    effects.append(name)


def step(name, what=None):
    return quark.step(name, effect, what or name)


@quark.task
async def strict_refund() -> None:
    effects.append("refund")


@quark.task
async def strict_packing() -> None:
    await quark.sleep("packing", DAY)


async def deploy(cluster, body, days, job=None, **options):
    """Runs a version of a task for some days. Returns the id of the job, and what is known of it then."""

    async def run() -> None:
        await body()

    task = quark.task(name="strict_order", keep_jobs=30 * DAY, **options)(run)
    async with cluster.silo("a", tasks=[task, strict_refund, strict_packing]) as silo:
        job = job or (await task.astart()).id
        await cluster.advance(days=days)
        return job, await silo.job(job).info()


async def is_held_until_the_rollback(cluster, old, new, *words):
    job, _ = await deploy(cluster, old, 0.5)
    before = list(effects)
    _, info = await deploy(cluster, new, 1, job)
    assert (info.waits_for, effects) == (HELD, before)
    assert all(word in info.error for word in words), info.error
    _, info = await deploy(cluster, old, 1, job)
    assert info.status == "done" and len(effects) == len(set(effects)) and "refund" not in effects


async def gather_and_sleep(charge):
    await asyncio.gather(step(charge, "charge"), step("reserve"))
    await quark.sleep("day", DAY)


async def gather_with_sleep(charge):
    await asyncio.gather(step(charge, "charge"), step("reserve"), quark.sleep("day", DAY))


async def gather_with_child(charge):
    await asyncio.gather(step(charge, "charge"), quark.step("pack", strict_packing))


async def own_step_beside_child(charge):
    packing = asyncio.create_task(quark.step("pack", strict_packing))
    await step(charge, "charge")
    await packing


async def gather_within_step(charge):
    async def pay() -> None:
        await gather_with_child(charge)

    await quark.step("payment", pay)


@pytest.mark.parametrize(
    "shape", [gather_and_sleep, gather_with_sleep, gather_with_child, own_step_beside_child, gather_within_step]
)
async def test_a_step_that_is_renamed_in_a_branch_holds_its_job(quark_cluster, shape):
    await is_held_until_the_rollback(
        quark_cluster, lambda: shape("charge"), lambda: shape("debit"), 'debit" is new', 'charge"'
    )


@pytest.mark.parametrize("shape", [gather_and_sleep, gather_with_child])
async def test_steps_that_are_moved_into_a_step_hold_their_job(quark_cluster, shape):
    async def pay() -> None:
        await shape("charge")

    await is_held_until_the_rollback(quark_cluster, pay, lambda: quark.step("payment", pay), '"payment" is new')


async def test_a_step_that_is_added_before_branches_can_be_skipped(quark_cluster):
    async def batches(mails=False):
        for batch in range(3):
            if mails:
                await step(f"mail {batch}").if_past("skip")
            await asyncio.gather(step(f"charge {batch}"), quark.step(f"pack {batch}", strict_packing))

    job, _ = await deploy(quark_cluster, batches, 1.5)
    _, info = await deploy(quark_cluster, lambda: batches(mails=True), 2, job)
    assert (info.status, effects) == ("done", ["charge 0", "charge 1", "mail 2", "charge 2"])


@pytest.mark.parametrize("ending", [None, TooSmall(), KeyError("price")], ids=["returns", "refuses", "raises"])
@pytest.mark.parametrize("has_branches", [False, True], ids=["sequential", "branches"])
async def test_a_new_check_at_the_top_neither_ends_a_waiting_job_nor_refunds_it(quark_cluster, ending, has_branches):
    async def old():
        steps = step("charge").undo(strict_refund), quark.step("pack", strict_packing)
        await asyncio.gather(*steps) if has_branches else [await one for one in steps]

    async def new():
        if ending is not None:
            raise ending

    await is_held_until_the_rollback(quark_cluster, old, new, 'ends before the stored step "')


@pytest.mark.parametrize("is_step", [False, True], ids=["job", "step"])
async def test_a_passing_failure_before_the_stored_steps_is_retried(quark_cluster, is_step):
    failures = []

    async def order() -> None:
        if failures:
            raise failures.pop()
        await step("charge")
        await quark.sleep("day", DAY)

    body = (lambda: quark.step("order", order)) if is_step else order
    job, _ = await deploy(quark_cluster, body, 0.5)
    failures += [ConnectionError("down")] * 2
    _, info = await deploy(quark_cluster, body, 1, job)
    assert (info.status, effects, failures) == ("done", ["charge"], [])


async def test_a_retry_does_not_go_on_after_its_step_in_finally(quark_cluster):
    async def reprice():
        await step("lock")
        try:
            if quark.current_job().attempt == 1:
                raise ConnectionError("down")
            await step("write")
        finally:
            await step("unlock")

    _, info = await deploy(quark_cluster, reprice, 1)
    assert (info.waits_for, effects) == (HELD, ["lock", "unlock"])
    assert '"write" is new' in info.error and "`finally`" in info.error


@pytest.mark.parametrize("is_raced", [False, True], ids=["alone", "in a race"])
async def test_a_renamed_signal_holds_its_job_until_a_forced_retry(quark_cluster, is_raced):
    async def approval(signal):
        wait = quark.until("answer", signal=signal, timeout=DAY)
        await (quark.race("first", wait, quark.sleep("week", 7 * DAY)) if is_raced else wait)
        await step("close")

    job, _ = await deploy(quark_cluster, lambda: approval("approved"), 0.5)
    _, info = await deploy(quark_cluster, lambda: approval("agreed"), 1, job)
    assert (info.waits_for, effects) == (HELD, []) and '"approved", and now names "agreed"' in info.error
    await asyncio.to_thread(Admin(quark_cluster.url).jobs(status="problem").retry, force=True)
    _, info = await deploy(quark_cluster, lambda: approval("agreed"), 1, job)
    assert (info.status, effects) == ("done", ["close"])


async def in_a_row(second):
    await step("mail")
    with contextlib.suppress(Exception):
        await step(second, "second")


async def side_by_side(second):
    await asyncio.gather(step("mail"), step(second, "second"))


async def within_a_step(second):
    async def both() -> None:
        await step("mail")
        await step(second, "second")

    await quark.step("outer", both).retry(quark.Retry(attempts=1))


async def in_a_race(second):
    await quark.race("first", quark.sleep("mail", 60), quark.sleep(second, 90))


@pytest.mark.parametrize("shape", [in_a_row, side_by_side, within_a_step, in_a_race])
async def test_a_name_that_is_used_twice_holds_its_job_at_once(quark_cluster, shape):
    async def order(second):
        await step("charge").undo(strict_refund)
        await shape(second)

    job, info = await deploy(quark_cluster, lambda: order("mail"), 1)
    assert (info.waits_for, info.attempts) == (HELD, 0) and 'mail" is used twice' in info.error
    _, info = await deploy(quark_cluster, lambda: order("other"), 1, job)
    assert info.status == "done" and len(effects) == len(set(effects)) and "refund" not in effects


async def test_a_job_goes_on_after_a_deploy_that_removes_a_finished_step_and_appends_one(quark_cluster):
    async def order(is_new):
        await asyncio.gather(step("charge"), *([] if is_new else [step("count")]))
        await quark.sleep("day", DAY)
        if is_new:
            await asyncio.gather(step("ship"))

    job, _ = await deploy(quark_cluster, lambda: order(False), 0.5)
    _, info = await deploy(quark_cluster, lambda: order(True), 1, job)
    assert (info.status, sorted(effects)) == ("done", ["charge", "count", "ship"])


async def test_a_job_that_is_not_strict_may_name_its_steps_by_the_rows_that_are_left(quark_cluster):
    async def mail_all():
        while batch := [row for row in "abcd" if row not in effects][:2]:
            await asyncio.gather(*map(step, batch))
            await quark.sleep(f"pause after {batch}", DAY)

    _, info = await deploy(quark_cluster, mail_all, 3, strict=False)
    assert (info.status, sorted(effects)) == ("done", [*"abcd"])


# ---- Unchanged code --------------------------------------------------------------------------------------------------


async def branch(name, hours=1):
    await step(f"{name} begins")
    await quark.sleep(f"{name} rests", hours * 3600)
    await step(f"{name} ends")


async def in_a_group():
    async with asyncio.TaskGroup() as group:
        for hours, name in enumerate("abc", 1):
            group.create_task(branch(name, hours))


async def as_completed():
    async def named(name, hours):
        await branch(name, hours)
        return name

    for next_one in asyncio.as_completed([named("a", 3), named("b", 1), named("c", 2)]):
        await step(f"report {await next_one}")


async def with_a_semaphore():
    slots = asyncio.Semaphore(2)

    async def limited(name, hours):
        await branch(f"{name} outside", 4 - hours)
        async with slots:
            await branch(name, hours)

    await asyncio.gather(*(limited(name, hours) for hours, name in enumerate("abc", 1)))


async def with_losers():
    for round in range(2):
        tasks = [asyncio.create_task(branch(f"{name} {round}", hours)) for hours, name in enumerate("ab", 1)]
        _, [loser] = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        loser.cancel()
    await asyncio.gather(branch("c"), branch("d", 2))


async def with_a_fallback():
    async def decline() -> None:
        raise TooSmall()

    async def pay():
        await branch("a")
        await quark.step("card", decline)

    other = asyncio.create_task(branch("b", 3))
    try:
        await asyncio.gather(pay(), other)
    except TooSmall:
        await branch("invoice")
    await other


async def with_slow_code():
    async def slow():
        await asyncio.sleep(3 if "slow begins" in effects and "fast ends" not in effects else 0)
        await branch("slow", 2)

    await asyncio.gather(branch("fast"), slow())


@pytest.mark.parametrize(
    ("shape", "steps"),
    [
        *[(in_a_group, 6)] * hasattr(asyncio, "TaskGroup"),
        (as_completed, 9),
        (with_a_semaphore, 12),
        (with_losers, 10),
        (with_a_fallback, 6),
        (with_slow_code, 4),
    ],
)
async def test_unchanged_branches_are_not_held(quark_cluster, shape, steps):
    _, info = await deploy(quark_cluster, shape, 1)
    assert (info.status, len(effects), len(set(effects))) == ("done", steps, steps), info.error


async def test_unchanged_threads_are_not_held(quark_cluster):
    def on_thread(name):
        step(name).blocking()
        if name == "a" and quark.current_job().attempt == 1:
            raise ConnectionError("down")
        step(f"{name} again").blocking()

    @quark.task
    def strict_pool() -> None:
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            for one in [pool.submit(contextvars.copy_context().run, on_thread, name) for name in "abcd"]:
                one.result()

    async with quark_cluster.silo("a", tasks=[strict_pool]):
        job = await strict_pool.astart()
        await until("the first attempt has taken its steps", lambda: len(effects) >= 7)
        await quark_cluster.advance(minutes=5)
        await job.result(LIMIT)
    assert len(effects) == len(set(effects)) == 8


async def test_the_retry_of_a_failed_step_in_a_branch_is_not_held_for_its_handler(quark_cluster):
    async def ship() -> None:
        if "alert" not in effects:
            raise ConnectionError("down")

    async def shipping():
        try:
            await quark.step("ship", ship).retry(quark.Retry(attempts=1))
        except quark.StepFailed:
            await step("alert")
            raise
        await step("bill")

    async def order():
        await asyncio.gather(shipping())

    job, info = await deploy(quark_cluster, order, 1)
    assert info.status == "failed"
    await asyncio.to_thread(Admin(quark_cluster.url).jobs(status="failed").retry)
    _, info = await deploy(quark_cluster, order, 1, job)
    assert (info.status, effects) == ("done", ["alert", "bill"])
