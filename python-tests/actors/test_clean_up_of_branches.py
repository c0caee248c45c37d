"""A step in the `finally` of a branch runs, or its job says that it cannot."""

import asyncio
import contextlib
import functools
import threading

import pytest

import quark
from boxes import Closed
from quark.testing import Cluster
from support import LIMIT, eventually

DAY = 86_400
ONCE = quark.Retry(attempts=1)
effects = []
is_in_try = threading.Event()


@pytest.fixture(autouse=True)
def no_effects():
    effects.clear()
    is_in_try.clear()


@pytest.fixture
async def cluster():
    async with Cluster(restart_jobs=False) as cluster:
        yield cluster


async def note(what: str) -> None:
    effects.append(what)


def effect(what):
    return quark.step(what, note, what)


async def release() -> None:
    await effect("release")
    await effect("report")


async def is_locked() -> bool:
    return is_in_try.is_set()


async def decline() -> None:
    await eventually(is_locked)
    raise Closed(since=1)


async def hang() -> None:
    await asyncio.Event().wait()


async def reason_of_hold(job):
    async def is_held() -> bool:
        info = await job.info()
        assert not info.ended, info
        return info.waits_for == "a rollback or a fix"

    await eventually(is_held)
    return (await job.info()).error


async def with_lock(work, clean_up=release) -> None:
    await effect("lock")
    try:
        is_in_try.set()
        await work()
    finally:
        await clean_up()


BRANCHES = {
    "waits": lambda: with_lock(lambda: quark.until("never")),
    "is in a step that outlasts the grace": lambda: with_lock(lambda: quark.step("work", hang)),
    "is in no step": lambda: with_lock(hang),
    "is an outer step": lambda: quark.step("outer", with_lock, lambda: quark.until("never")),
    "cleans up in an outer step": lambda: with_lock(hang, lambda: quark.step("outer", release)),
}


@pytest.mark.parametrize("branch", BRANCHES)
async def test_a_branch_cleans_up_beside_a_failure_that_ends_its_job(quark_cluster, branch):
    @quark.task(grace=2)
    async def order() -> None:
        await asyncio.gather(BRANCHES[branch](), quark.step("pay", decline))

    async with quark_cluster.silo("a", tasks=[order]):
        with pytest.raises(Closed):
            await (await order.astart()).result(LIMIT)
    assert effects == ["lock", "release", "report"]


async def test_a_failure_does_not_cut_off_a_clean_up_that_has_begun(cluster):
    has_begun, has_failed = asyncio.Event(), asyncio.Event()

    async def slowly() -> None:
        has_begun.set()
        await has_failed.wait()

    async def clean_up():
        await quark.step("slowly", slowly)
        await release()

    async def fail():
        await has_begun.wait()
        has_failed.set()
        raise ConnectionError

    @quark.task(retry=ONCE)
    async def order() -> None:
        await asyncio.gather(with_lock(lambda: effect("work"), clean_up), fail())

    async with cluster.silo("a", tasks=[order]):
        with pytest.raises(quark.JobFailed, match="ConnectionError"):
            await (await order.astart()).result(LIMIT)
    assert effects == ["lock", "work", "release", "report"]


async def test_a_branch_keeps_its_lock_until_the_last_attempt_has_failed(cluster):
    async def fail():
        await is_within.wait()
        is_within.clear()
        effects.append("failure")
        raise ConnectionError

    async def work():
        is_within.set()
        await quark.until("never")

    @quark.task(retry=quark.Retry(attempts=2, pauses=(0.01, 0.01)))
    async def order() -> None:
        await asyncio.gather(with_lock(work), fail())

    is_within = asyncio.Event()
    async with cluster.silo("a", tasks=[order]):
        with pytest.raises(quark.JobFailed, match="ConnectionError"):
            await (await order.astart()).result(LIMIT)
    assert effects == ["lock", "failure", "failure", "release", "report"]


async def fail_once():
    if "failure" not in effects:
        effects.append("failure")
        raise ConnectionError


async def cancel_locked_branch() -> None:
    has_begun = asyncio.Event()

    async def work():
        effects.append("work")
        has_begun.set()
        if "failure" not in effects:
            await hang()

    branch = asyncio.create_task(with_lock(lambda: quark.step("work", work)))
    await has_begun.wait()
    branch.cancel()
    await asyncio.wait([branch])


@pytest.mark.parametrize("is_in_step", [False, True])
async def test_no_retry_runs_a_cancelled_step_after_its_clean_up(cluster, caplog, is_in_step):
    async def code() -> None:
        await cancel_locked_branch()
        await fail_once()

    @quark.task(retry=quark.Retry(pauses=(0.01, 0.01)))
    async def order() -> None:
        await (quark.step("outer", code) if is_in_step else code())

    async with cluster.silo("a", tasks=[order]):
        with pytest.raises(quark.JobFailed, match="ConnectionError"):
            await (await order.astart()).result(LIMIT)
    assert effects == ["lock", "work", "release", "report", "failure"]
    assert "is not retried" in caplog.text


async def test_a_job_that_has_gone_on_from_a_clean_up_or_a_timeout_is_retried(cluster):
    async def after_clean_up() -> None:
        has_begun = asyncio.Event()

        async def work():
            has_begun.set()
            await quark.until("never")

        branch = asyncio.create_task(with_lock(work))
        await has_begun.wait()
        await asyncio.gather(effect("winner"))
        branch.cancel()
        await asyncio.wait([branch])
        await effect("next")

    async def after_timeout() -> None:
        try:
            await asyncio.wait_for(quark.step("slow", hang), 0.01)
        except asyncio.TimeoutError:
            await effect("fallback")

    @quark.task(retry=quark.Retry(pauses=(0.01, 0.01)))
    async def order(has_timeout: bool) -> None:
        await (after_timeout() if has_timeout else after_clean_up())
        await fail_once()

    async with cluster.silo("a", tasks=[order]):
        await (await order.astart(False)).result(LIMIT)
        assert effects == ["lock", "winner", "release", "report", "next", "failure"]
        effects.clear()
        await (await order.astart(True)).result(LIMIT)
        assert effects == ["fallback", "failure"]


async def test_a_branch_cleans_up_when_its_job_catches_the_failure_and_returns(quark_cluster):
    @quark.task
    async def order() -> None:
        with contextlib.suppress(Closed):
            await asyncio.gather(BRANCHES["waits"](), quark.step("pay", decline))

    async with quark_cluster.silo("a", tasks=[order]):
        await (await order.astart()).result(LIMIT)
    assert effects == ["lock", "release", "report"]


async def test_a_clean_up_that_hangs_does_not_keep_its_job_from_failing(cluster):
    @quark.task(grace=0.1)
    async def order() -> None:
        await asyncio.gather(with_lock(hang, lambda: quark.step("release", hang)), quark.step("pay", decline))

    async with cluster.silo("a", tasks=[order]):
        with pytest.raises(Closed):
            await (await order.astart()).result(LIMIT)


@pytest.mark.parametrize("catches", [False, True])
async def test_a_step_that_would_end_without_the_clean_up_of_its_branch_holds_the_job(quark_cluster, catches):
    async def both() -> None:
        with contextlib.suppress(*[Closed] * catches):
            await asyncio.gather(BRANCHES["waits"](), quark.step("pay", decline))

    @quark.task
    async def order() -> None:
        await quark.step("both", both)

    async with quark_cluster.silo("a", tasks=[order]):
        reason = await reason_of_hold(await order.astart())
    assert "'release'" in reason and "compensation" in reason


async def test_a_step_that_runs_out_of_attempts_names_the_clean_up_that_it_has_left_out(cluster):
    async def fail():
        await eventually(is_locked)
        raise ConnectionError

    @quark.task(retry=ONCE)
    async def order() -> None:
        await quark.step("both", lambda: asyncio.gather(BRANCHES["waits"](), fail()))

    async with cluster.silo("a", tasks=[order]):
        with pytest.raises(quark.JobFailed, match="ConnectionError.*'release'.*compensation"):
            await (await order.astart()).result(LIMIT)


async def test_a_branch_of_a_step_cleans_up_in_the_attempt_that_succeeds(cluster):
    is_within = asyncio.Event()

    async def work():
        is_within.set()
        await (hang() if quark.current_step().attempt == 1 else effect("work"))

    async def fail_at_first():
        await is_within.wait()
        if quark.current_step().attempt == 1:
            raise ConnectionError

    @quark.task(retry=quark.Retry(pauses=(0.01, 0.01)))
    async def order() -> None:
        await quark.step("both", lambda: asyncio.gather(with_lock(work), fail_at_first()))

    async with cluster.silo("a", tasks=[order]):
        await (await order.astart()).result(LIMIT)
    assert effects == ["lock", "work", "release", "report"]


async def waits_in_try() -> None:
    try:
        await quark.until("confirmed")
    finally:
        await quark.step("release", note, "release")


async def gathers_in_try() -> None:
    try:
        await asyncio.gather(quark.until("confirmed"))
    except asyncio.CancelledError:
        await quark.step("release", note, "release")
        raise


def blocks_in_try() -> None:
    try:
        quark.until("confirmed").blocking()
    finally:
        quark.step("release", effects.append, "release").blocking()


@pytest.mark.parametrize("card", [waits_in_try, gathers_in_try, blocks_in_try])
async def test_a_branch_of_a_race_that_relies_on_a_step_in_finally_holds_its_job_before_it_can_lose(cluster, card):
    @quark.task
    async def collect() -> None:
        await quark.race("pay", quark.step("card", card), quark.until("transfer"))

    async with cluster.silo("a", tasks=[collect]):
        reason = await reason_of_hold(await collect.astart())
    assert __file__ in reason and "compensation" in reason


@contextlib.asynccontextmanager
async def locked():
    try:
        yield
    finally:
        await release()


async def waits_in_with() -> None:
    async with locked():
        is_in_try.set()
        await quark.until("confirmed")


async def waits_before_a_helper() -> None:
    await with_lock(lambda: quark.until("confirmed"))


def blocks_in_with() -> None:
    with contextlib.ExitStack() as stack:
        stack.callback(lambda: quark.step("release", effects.append, "release").blocking())
        is_in_try.set()
        quark.until("confirmed").blocking()


@pytest.mark.parametrize("card", [waits_in_with, waits_before_a_helper, blocks_in_with])
async def test_a_loser_with_a_step_in_its_clean_up_fails_its_job_after_a_suspension_too(cluster, card):
    @quark.task
    async def collect() -> None:
        await quark.race("pay", quark.step("card", card), quark.sleep("deadline", DAY))

    async with cluster.silo("a", tasks=[collect]):
        job = await collect.astart()
        await cluster.advance(days=2)
        with pytest.raises(quark.JobFailed, match="'release'.*compensation"):
            await job.result(LIMIT)


class Seat(quark.Actor[int]):
    async def free(self) -> None:
        effects.append("free")


@quark.task
async def free_seat() -> None:
    effects.append("free")


REQUESTS = {"call": lambda: quark.ref(Seat, "1").free(), "start": lambda: free_seat.astart()}


async def calls_in_finally() -> None:
    await with_lock(lambda: quark.until("confirmed"), REQUESTS["call"])


async def starts_in_finally() -> None:
    await effect("lock")
    try:
        await quark.until("confirmed")
    finally:
        await free_seat.astart()


def starts_on_a_thread() -> None:
    effect("lock").blocking()
    try:
        quark.until("confirmed").blocking()
    finally:
        free_seat.start()


async def close_and_free() -> None:
    await asyncio.sleep(0.05)
    await free_seat.astart()


async def closes_first() -> None:
    await with_lock(lambda: quark.until("confirmed"), close_and_free)


async def has_slept() -> None:
    await quark.sleep("first", 60)
    await starts_in_finally()


async def closes_in_a_step() -> None:
    await quark.step("inner", closes_first)


async def closes_in_a_gather() -> None:
    await asyncio.gather(closes_first(), quark.until("other"))


async def closes_in_a_race() -> None:
    await quark.race("inner", quark.step("seat", closes_first), quark.until("other"))


async def closes_in_a_group() -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(closes_first())


async def closes_around_a_gather() -> None:
    await with_lock(lambda: asyncio.gather(quark.until("confirmed"), quark.until("other")), close_and_free)


async def closes_around_a_group() -> None:
    async def work() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(quark.until("confirmed"))

    await with_lock(work, close_and_free)


async def releases_its_helper() -> None:
    may_end = asyncio.Event()
    helper = asyncio.create_task(with_lock(lambda: quark.until("confirmed"), may_end.wait))
    try:
        await asyncio.wait([helper])
    finally:
        may_end.set()
        await close_and_free()


LOSERS = [calls_in_finally, starts_in_finally, starts_on_a_thread, has_slept]
LOSERS += [closes_first, closes_in_a_step, closes_in_a_gather, closes_in_a_race]
LOSERS += [closes_around_a_gather, releases_its_helper]
LOSERS += [closes_in_a_group, closes_around_a_group] * hasattr(asyncio, "TaskGroup")


@pytest.mark.parametrize("winner", ["transfer", "deadline"])
@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("card", LOSERS)
async def test_a_branch_that_loses_while_its_job_is_suspended_cleans_up_once(card, restarts, winner):
    @quark.task
    async def collect() -> str:
        branches = quark.step("card", card), quark.until("transfer"), quark.sleep("deadline", DAY)
        return (await quark.race("pay", *branches)).name

    async with Cluster(restart_jobs=restarts) as cluster:
        async with cluster.silo("a", tasks=[collect, free_seat], actors=[Seat]):
            job = await collect.astart()
            await cluster.advance(hours=1)
            assert (await job.status(), effects) == ("waiting", ["lock"])
            await (job.signal("transfer") if winner == "transfer" else cluster.advance(days=1))
            assert await job.result(LIMIT) == winner
            await cluster.settle()
    assert effects == ["lock", "free"]


@pytest.mark.parametrize("card", [card for card in LOSERS if card is not has_slept])
async def test_a_branch_that_loses_in_memory_cleans_up_once(cluster, card):
    @quark.task
    async def collect() -> None:
        await quark.race("pay", quark.step("card", card), quark.until("transfer"))

    async def waits(job) -> bool:
        return any(step.name.endswith("confirmed") for step in await job.steps())

    async with cluster.silo("a", tasks=[collect, free_seat], actors=[Seat]):
        jobs = [await collect.astart() for _ in range(6)]
        for job in jobs:
            await eventually(functools.partial(waits, job))
            await job.signal("transfer")
            await job.result(LIMIT)
        await cluster.settle()
    assert effects.count("free") == 6


async def swallows() -> None:
    with contextlib.suppress(asyncio.CancelledError):
        await quark.until("confirmed")
    await free_seat.astart()


def swallows_on_a_thread() -> None:
    with contextlib.suppress(asyncio.CancelledError):
        quark.until("confirmed").blocking()
    free_seat.start()


@pytest.mark.parametrize("card", [swallows, swallows_on_a_thread])
async def test_a_loser_that_ignores_its_cancellation_starts_nothing(cluster, card):
    @quark.task
    async def collect() -> None:
        await quark.race("pay", quark.step("card", card), quark.sleep("deadline", DAY))

    async with cluster.silo("a", tasks=[collect, free_seat]):
        job = await collect.astart()
        await cluster.advance(days=2)
        await job.result(LIMIT)
        await cluster.settle()
    assert effects == []


async def test_a_loser_on_its_way_back_passes_no_further_wait(cluster):
    async def card() -> None:
        await quark.sleep("first", 60)
        await effect("lock")
        await quark.sleep("second", DAY)
        effects.append("passed")

    @quark.task
    async def collect() -> None:
        await quark.race("pay", quark.step("card", card), quark.until("transfer"))

    async with cluster.silo("a", tasks=[collect]):
        job = await collect.astart()
        await cluster.advance(hours=1)
    await job.signal("transfer")
    await cluster.advance(days=2)
    async with cluster.silo("b", tasks=[collect]):
        await job.result(LIMIT)
    assert effects == ["lock"]


@pytest.mark.parametrize("kind", REQUESTS)
async def test_a_clean_up_that_outlasts_the_suspension_of_its_job_asks_nothing_of_quark(cluster, kind):
    is_suspended, has_ended = asyncio.Event(), asyncio.Event()

    async def clean_up() -> None:
        await is_suspended.wait()
        try:
            await REQUESTS[kind]()
        finally:
            has_ended.set()

    @quark.task
    async def order() -> None:
        await asyncio.gather(with_lock(lambda: quark.until("confirmed"), clean_up), quark.until("other"))

    async def is_waiting() -> bool:
        return await job.status() == "waiting"

    async with cluster.silo("a", tasks=[order, free_seat], actors=[Seat]):
        job = await order.astart()
        await eventually(is_waiting)
        is_suspended.set()
        await asyncio.wait_for(has_ended.wait(), LIMIT)
        await job.signal("other")
        await job.signal("confirmed")
        await job.result(LIMIT)
        await cluster.settle()
    assert effects == ["lock", "free"]


@pytest.mark.parametrize("has_rested", [False, True])
@pytest.mark.parametrize("card", [waits_in_with, waits_before_a_helper, blocks_in_with])
async def test_a_branch_of_a_race_cleans_up_when_its_job_is_cancelled(cluster, card, has_rested):
    @quark.task
    async def collect() -> None:
        await quark.race("pay", quark.step("card", card), quark.until("transfer"))

    async with cluster.silo("a", tasks=[collect]):
        job = await collect.astart()
        await (cluster.advance(days=2) if has_rested else eventually(is_locked))
        await job.cancel()
        with pytest.raises(quark.JobCancelled):
            await job.result(LIMIT)
    assert effects.count("release") == 1


@pytest.mark.parametrize("is_blocking", [False, True])
async def test_a_loser_that_comes_to_a_step_in_its_clean_up_fails_its_job(cluster, is_blocking):
    is_within = threading.Event()

    @contextlib.contextmanager
    def lock():
        try:
            yield is_within.set()
        finally:
            quark.step("release", effects.append, "release").blocking()

    def on_thread() -> None:
        with lock():
            quark.until("never").blocking()

    async def work():
        is_within.set()
        await quark.until("never")

    def race(*card):
        return quark.race("pay", quark.step("card", *card), quark.step("transfer", is_within.wait, LIMIT))

    async def on_loop() -> None:
        await race(with_lock, work)

    def blocking() -> None:
        race(on_thread).blocking()

    collect = quark.task(blocking if is_blocking else on_loop)
    async with cluster.silo("a", tasks=[collect]):
        with pytest.raises(quark.JobFailed, match="'release'.*compensation"):
            await (await collect.astart()).result(LIMIT)


async def test_a_step_in_finally_around_a_race_and_plain_clean_up_within_it_hold_nothing(quark_cluster):
    async def card() -> None:
        try:
            await quark.until("confirmed")
        finally:
            await asyncio.sleep(0)

    @quark.task
    async def collect() -> None:
        try:
            await quark.race("pay", quark.step("card", card), quark.race("other", quark.sleep("deadline", DAY)))
        finally:
            await quark.step("release", note, "release")

    async with quark_cluster.silo("a", tasks=[collect]):
        job = await collect.astart()
        await quark_cluster.advance(days=2)
        await job.result(LIMIT)
    assert effects == ["release"]
