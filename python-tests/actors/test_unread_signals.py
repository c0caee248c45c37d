"""A signal that its job has not read goes to the next job of a loop, or is reported."""

import asyncio

import pytest

import quark
from boxes import each_store  # noqa: F401
from quark.admin import Admin
from support import LIMIT, until

successors = []


@pytest.fixture(autouse=True)
def _no_successors():
    successors.clear()


async def restart(counts: list) -> None:
    successors.append(await relay.using(id=7).astart(counts))


@quark.task
async def relay(counts: list) -> list:
    """Takes as many events as the first count says, and leaves the other counts to a successor."""
    events = [await quark.until(f"event {number}", signal="event", timeout=60) for number in range(counts[0])]
    if counts[1:]:
        await quark.step("restart", restart, counts[1:])
        await quark.until("end", timeout=3600)
    return events


LINE = relay.using(id=7)


async def unread(job):
    return (await job.info()).unread_signals


async def test_a_successor_gets_the_signals_for_its_id_before_its_own_and_with_their_keys(quark_cluster, each_store):
    async with quark_cluster.silo("a", tasks=[relay], **each_store):
        first = await LINE.astart([1, 0, 4])
        await LINE.asignal("event", "a")
        await quark_cluster.advance(30)  # The run that has started the successor is suspended.
        await LINE.asignal("event", "b", idempotency_key="b")
        await first.signal("event", "only for the first")
        await LINE.asignal("event", "c")
        await LINE.asignal("approved")
        await LINE.asignal("end")
        await until("the third job", lambda: len(successors) == 2)
        await successors[1].signal("event", "own")
        await LINE.asignal("event", "b", idempotency_key="b")
        await LINE.asignal("event", "d")
        await LINE.asignal("end")
        assert [await job.result(LIMIT) for job in (first, *successors)] == [["a"], [], ["b", "c", "d", "own"]]
        assert [await unread(job) for job in (first, *successors)] == [("approved", "event"), (), ()]


@pytest.mark.parametrize("cancelled", [None, "predecessor", "successor"])
async def test_the_next_job_of_the_id_gets_them_only_while_the_loop_goes_on(quark_cluster, cancelled):
    async with quark_cluster.silo("a", tasks=[relay]):
        first, stranger = await LINE.astart([1, 1]), await LINE.astart([1])
        for event in "ab":
            await LINE.asignal("event", event)
        await quark_cluster.advance(30)
        if cancelled:
            await (first if cancelled == "predecessor" else successors[0]).cancel()
        await quark_cluster.advance(hours=2)
        assert (await stranger.result(LIMIT), await unread(first)) == (
            ([None], ("event",)) if cancelled else (["b"], ())
        )
        assert await successors[0].status() == ("cancelled" if cancelled else "done")


async def test_what_another_callers_job_leaves_unread_reaches_the_successor_behind_it(quark_cluster):
    async with quark_cluster.silo("a", tasks=[relay]):
        first, stranger = await LINE.astart([1, 1]), await LINE.astart([0])
        for event in "ab":
            await LINE.asignal("event", event)
        await first.signal("end")
        assert (await stranger.result(LIMIT), await successors[0].result(LIMIT)) == ([], ["b"])


async def test_a_signal_beyond_the_limit_is_refused_before_its_job_has_begun(quark_cluster):
    await LINE.astart([1])
    for _ in range(1000):
        await LINE.asignal("event")
    with pytest.raises(quark.OverloadedError, match='1000 unread signals "event"'):
        await LINE.asignal("event")


async def test_signals_that_fill_several_commits_keep_their_order(quark_cluster):
    @quark.task
    async def bulky(count: int) -> str:
        letters = [(await quark.until(str(number), signal="file"))[0] for number in range(count)]
        if count == 1:
            await quark.until("end")
            successors.append(await bulky.using(id=7).astart(4))
        return "".join(letters)

    async with quark_cluster.silo("a", tasks=[bulky]):
        first = await bulky.using(id=7).astart(1)
        for letter in "abcde":
            await bulky.using(id=7).asignal("file", letter * 800_000)
        await first.signal("end")
        assert (await first.result(LIMIT), await successors[0].result(LIMIT)) == ("a", "bcde")


async def test_a_second_approval_is_reported_and_approves_no_successor(quark_cluster, caplog):
    first = await LINE.astart([0, 0, 0])
    for key in "ab":
        await LINE.asignal("end", idempotency_key=key)
    async with quark_cluster.silo("a", tasks=[relay]):
        await first.result(LIMIT)
        await LINE.asignal("end", idempotency_key="b")
        await quark_cluster.advance(30)
        assert (await unread(first), await successors[0].status()) == (("end",), "waiting")
    await until("the warning", lambda: "signals that no wait has read" in caplog.text)


@pytest.mark.parametrize("signal", [None, "approved"])
async def test_one_approval_ends_one_of_two_waits(quark_cluster, signal):
    async def tool():
        return bool(await quark.until("approved", signal=signal, timeout=60))

    @quark.task
    async def two_tools() -> int:
        return sum(await asyncio.gather(quark.step("one", tool), quark.step("two", tool)))

    async with quark_cluster.silo("a", tasks=[two_tools]):
        job = await two_tools.astart()
        await job.signal("approved")
        await quark_cluster.advance(120)
        assert await job.result(LIMIT) == 1


refunds = []


@quark.task
def refund_seats() -> None:
    refunds.append("refund")


def booking(kind: type, signal=None):
    """Returns a version of a task that waits twice for a value of this type."""

    async def run() -> list:
        await quark.step("charge", int).undo(refund_seats)
        first = await quark.until("seats", signal=signal, timeout=600).returns(kind)
        return [first, await quark.until("more", signal="seats", timeout=600).returns(kind)]

    return quark.task(name="booking")(run)


async def held_by_signal(cluster, task):
    job = await task.astart()
    await job.signal("seats", "five")
    await cluster.advance(hours=1)
    info = await job.info()
    assert (info.status, info.unread_signals, refunds) == ("waiting", ("seats",), [])
    assert info.error.startswith('a signal does not fit the wait "seats"; send one that fits')
    assert "expected int" in info.error and "PROTOCOL" not in info.error and "result" not in info.error
    return job


@pytest.mark.parametrize("signal", [None, "seats"])
async def test_a_signal_that_does_not_fit_holds_its_job_until_one_fits_even_after_the_timeout(quark_cluster, signal):
    async with quark_cluster.silo("a", tasks=[task := booking(int, signal), refund_seats]):
        job = await held_by_signal(quark_cluster, task)
        await job.signal("seats", 5)
        await quark_cluster.advance(hours=1)
        assert (await job.result(LIMIT), await unread(job)) == ([5, None], ("seats",))


async def test_a_signal_that_has_not_fitted_is_taken_after_a_fix(quark_cluster):
    async with quark_cluster.silo("a", tasks=[task := booking(int), refund_seats]):
        job = await held_by_signal(quark_cluster, task)
    async with quark_cluster.silo("b", tasks=[booking(str), refund_seats]):
        await quark_cluster.advance(hours=1)
        assert (await quark.find_job(job.id).result(LIMIT), await unread(job)) == (["five", None], ())


async def test_only_a_retry_with_force_drops_a_signal_that_does_not_fit_and_no_later_one(quark_cluster):
    async def retry(force):
        await asyncio.to_thread(Admin(quark_cluster.url).jobs(task, status="problem").retry, force=force)
        await quark_cluster.advance(60)
        return (await job.info()).error

    async with quark_cluster.silo("a", tasks=[task := booking(int), refund_seats]):
        job = await held_by_signal(quark_cluster, task)
        assert 'the wait "seats"' in await retry(force=False)
        assert await retry(force=True) is None
        await job.signal("seats", "six")
        await quark_cluster.advance(hours=1)
        assert 'the wait "more"' in (await job.info()).error
        await retry(force=True)
        assert (await job.result(LIMIT), await unread(job)) == ([None, None], ("seats",))
