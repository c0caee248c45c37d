"""Signals are all kept, may be repeated with a key, and are never dropped in silence."""

import asyncio

import pytest

import quark
from boxes import each_store  # noqa: F401
from support import LIMIT, until


@quark.task
async def signals_rounds(rounds: int) -> list:
    first = await quark.until("review")
    return [first, *[await quark.until(f"round {number}", signal="review") for number in range(rounds)]]


@quark.task
async def signals_side_by_side() -> list:
    return sorted(await asyncio.gather(*(quark.until(name, signal="review") for name in "abc")))


@quark.task
async def signals_gate(names_signal: bool) -> None:
    await (quark.until("one", signal="event") if names_signal else quark.until("event"))
    await quark.until("end")


TASKS = [signals_rounds, signals_side_by_side, signals_gate]


async def test_waits_take_signals_in_order_and_one_for_each_key(quark_cluster, each_store):
    async with quark_cluster.silo("a", tasks=TASKS, **each_store):
        job = await signals_rounds.using(id=7).astart(2)
        for _ in range(2):
            assert await signals_rounds.using(id=7).asignal("review", {"a": 1, "b": 2}, idempotency_key="k")
        with pytest.raises(quark.InvalidArgumentError, match="idempotency_key: .* with another value"):
            await job.signal("review", "other", idempotency_key="k")
        await job.signal("review", "y")
        await job.signal("review", "z", idempotency_key="last")
        assert await job.result(LIMIT) == [{"a": 1, "b": 2}, "y", "z"]
        assert (await job.info()).unread_signals == ()
        await job.signal("review", "z", idempotency_key="last")
        with pytest.raises(quark.InvalidArgumentError, match="has ended as done"):
            await job.signal("review", "late")


async def test_waits_that_begin_together_end_in_the_order_of_their_stored_signals(quark_cluster):
    async def wait(name):
        await quark.until(name)
        order.append(name)

    @quark.task
    async def signals_in_order() -> None:
        await quark.until("go")
        await asyncio.gather(wait("approve"), wait("reject"))

    order = []
    async with quark_cluster.silo("a", tasks=[signals_in_order]):
        job = await signals_in_order.astart()
        for name in ("reject", "approve", "go"):
            await job.signal(name)
        await job.result(LIMIT)
    assert order == ["reject", "approve"]


async def test_a_step_with_the_name_of_a_signal_has_not_read_it(quark_cluster):
    @quark.task
    async def signals_namesake() -> None:
        await quark.step("ship", str, "shipped")
        await quark.until("end")
        await quark.until("price").returns(float)

    async with quark_cluster.silo("a", tasks=[signals_namesake]):
        job = await signals_namesake.astart()
        for name in ("ship", "price", "end"):
            await job.signal(name, 1)
        await job.result(LIMIT)
        assert (await job.info()).unread_signals == ("ship",)


async def test_waits_side_by_side_get_different_signals(quark_cluster):
    async with quark_cluster.silo("a", tasks=TASKS):
        job = await signals_side_by_side.astart()
        await quark_cluster.settle()
        for value in range(3):
            await job.signal("review", value)
        assert await job.result(LIMIT) == [0, 1, 2]


async def test_a_job_shows_a_signal_that_no_wait_has_read_and_its_end_warns(quark_cluster, caplog):
    async with quark_cluster.silo("a", tasks=TASKS):
        job = await signals_gate.astart(True)
        for name in ("event", "event", "aproved"):
            await job.signal(name)
        await quark_cluster.advance(60)
        assert (await job.info()).unread_signals == ("aproved", "event")
        await job.signal("end")
        await job.result(LIMIT)
        await until("the warning", lambda: "signals that no wait has read" in caplog.text and "aproved" in caplog.text)


async def test_a_signal_in_the_last_moment_of_a_run_is_not_dropped_in_silence(quark_cluster):
    may_end = asyncio.Event()

    @quark.task
    async def signals_busy() -> None:
        await may_end.wait()

    async with quark_cluster.silo("a", tasks=[signals_busy]):
        job = await signals_busy.astart()
        while await job.status() != "running":
            await asyncio.sleep(0.01)
        # Without a silo, it sends no wake-up.
        quark._quark.Jobs.in_store(quark_cluster.url, "quark").job(job.id).signal(None, ("paid", b"true", None))
        may_end.set()
        await job.result(LIMIT)
        assert (await job.info()).unread_signals == ("paid",)


@pytest.mark.slow
@pytest.mark.parametrize("names_signal", [True, False])
async def test_beyond_a_thousand_unread_signals_one_is_refused(quark_cluster, names_signal):
    async with quark_cluster.silo("a", tasks=TASKS):
        job = await signals_gate.astart(names_signal)
        await job.signal("event")
        await quark_cluster.advance(60)
    for _ in range(1000):
        await job.signal("event")
    with pytest.raises(quark.OverloadedError, match='1000 unread signals "event"'):
        await job.signal("event")
    await job.signal("end")


async def test_bad_names_and_keys_are_refused_at_once(quark_cluster):
    @quark.task(retry=quark.Retry(attempts=1))
    async def signals_badly(signal: object) -> None:
        await quark.until("wait", signal=signal)

    async with quark_cluster.silo("a", tasks=[signals_badly]):
        for signal, problem in ((7, "signal=7: must be the name"), ("", 'signal="": must have 1 to 1024 bytes')):
            with pytest.raises(quark.JobFailed, match=problem):
                await (await signals_badly.astart(signal)).result(LIMIT)
        with pytest.raises(TypeError, match="idempotency_key=7: must be str"):
            await signals_badly.using(id=1).asignal("paid", idempotency_key=7)
        with pytest.raises(quark.InvalidArgumentError, match='idempotency_key=""'):
            await signals_badly.using(id=1).asignal("paid", idempotency_key="")


async def test_a_key_keeps_a_repeated_signal_from_the_next_job_of_an_id(quark_cluster, each_store):
    line = signals_rounds.using(id=7)
    async with quark_cluster.silo("a", tasks=TASKS, **each_store):
        for payment in ("first", "second"):
            job = await line.astart(0)
            assert await line.asignal("review", "first", idempotency_key="first")
            assert await line.asignal("review", payment, idempotency_key=payment)
            assert await job.result(LIMIT) == [payment]
        assert await line.asignal("review", "first", idempotency_key="first")
        assert not await line.asignal("review", "third", idempotency_key="third")
        await line.astart(0)
        with pytest.raises(quark.InvalidArgumentError, match="with another value"):
            await line.asignal("review", "other", idempotency_key="first")


@pytest.mark.parametrize("cancels", [True, False])
async def test_the_loser_of_a_race_leaves_its_signal_to_the_next_round(quark_cluster, each_store, cancels):
    async def either() -> list:
        waits = [asyncio.create_task(quark.until(name, signal=name)) for name in ("comment", "vote")]
        done, pending = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        for one in pending if cancels else ():
            one.cancel()
        return [one.result() for one in done]

    @quark.task
    async def signals_thread() -> list:
        seen = []
        while len(seen) < 60:
            seen += await quark.step(f"after {len(seen)}", either)
        return seen

    async with quark_cluster.silo("a", tasks=[signals_thread], **each_store):
        job = await signals_thread.astart()
        for number in range(60):
            await job.signal("vote" if number % 2 else "comment", number)
        seen = await job.result(LIMIT)
    assert sorted(seen, key=lambda number: number % 2) == [*range(0, 60, 2), *range(1, 60, 2)]


def test_a_signal_cannot_pass_for_the_timeout_of_its_wait(quark_worker):
    @quark.task
    def asks() -> None: ...

    job = asks.using(id=7, delay=3600).start()
    for send in (job.signal, asks.using(id=7).signal):
        with pytest.raises(quark.InvalidArgumentError, match="value=None: .* leave it out"):
            send("approved", None)
