"""However a job collects the results of its branches, each replay gets them in the same order."""

import asyncio
import contextlib
import inspect
import random
import sys
from asyncio import FIRST_COMPLETED, as_completed, create_task, wait
from datetime import datetime, timezone

import pytest

import quark
from quark.admin import Admin
from support import LIMIT

DAY = 86_400
ITEMS = range(8)


async def take_a_while() -> None:
    await asyncio.sleep(random.choice([0, 0.002, 0.005, 0.015]))


@quark.task
async def child() -> None:
    await take_a_while()


async def at_once() -> None:
    pass


async def append(results, branch):
    results.append(await branch)


async def completed(branches):
    for one in as_completed(branches):
        yield await one


async def completed_after_gather(branches):
    tasks = [*map(create_task, branches)]
    await asyncio.gather(*tasks)
    for one in as_completed(tasks):
        yield await one


async def completed_after_a_step(branches):
    tasks = [*map(create_task, branches)]
    await quark.step("meanwhile", asyncio.sleep, 0.01)
    for one in as_completed(tasks):
        yield await one


async def completed_after_a_quick_step(branches):
    tasks = [*map(create_task, branches)]
    await quark.step("meanwhile", at_once)
    for one in as_completed(tasks[::-1]):
        yield await one


async def all_done(branches):
    done, _ = await wait([*map(create_task, branches)])
    while done:
        yield done.pop().result()


async def sliding_window(branches):
    pending = set()
    while pending := pending | {create_task(one) for _, one in zip(range(4 - len(pending)), branches)}:
        done, pending = await wait(pending, return_when=FIRST_COMPLETED)
        for one in done:
            yield one.result()


async def appended(branches):
    results = []
    await asyncio.gather(*(append(results, one) for one in branches))
    for result in results:
        yield result


async def appended_by_tasks(branches):
    results = []
    for task in [create_task(append(results, one)) for one in branches]:
        await task
    for result in results:
        yield result


async def through_a_queue(branches):
    queue = asyncio.Queue(2)

    async def produce(branch):
        await queue.put(await branch)

    async def consume():
        results = []
        while len(results) < len(ITEMS):
            batch = [await queue.get()]
            while not queue.empty():
                batch.append(queue.get_nowait())
            results += batch[::-1]  # So the bounds of a batch show.
            await quark.step(f"save {len(results)}", take_a_while)
        return results

    for result in (await asyncio.gather(consume(), *map(produce, branches)))[0]:
        yield result


async def behind_a_lock(branches):
    lock, buffer, results = asyncio.Lock(), [], []

    async def produce(branch):
        buffer.insert(0, await branch)
        async with lock:
            if buffer:
                results.extend(buffer)
                buffer.clear()
                await quark.step(f"save {len(results)}", take_a_while)

    await asyncio.gather(*map(produce, branches))
    for result in results:
        yield result


COLLECTORS = [
    through_a_queue,
    behind_a_lock,
    completed,
    completed_after_gather,
    completed_after_a_step,
    completed_after_a_quick_step,
    all_done,
    sliding_window,
    appended,
    appended_by_tasks,
]


async def work(shape, name):
    if shape == "chain":
        await work("step", f"{name} a")
        await work("step", f"{name} b")
    elif shape == "nested":
        await asyncio.gather(asyncio.gather(work("step", name)))
    elif shape == "late":
        await quark.sleep(name, until=datetime(2020, 1, 1, tzinfo=timezone.utc))
    elif shape != "nothing":
        await quark.step(name, child if shape == "child" else take_a_while)


@pytest.mark.parametrize("slots", [3, len(ITEMS)])
@pytest.mark.parametrize("shapes", ["step", "nested", "step chain nested child", "step step late nothing"])
@pytest.mark.parametrize("collect", COLLECTORS)
async def test_a_job_that_numbers_its_results_handles_each_once(quark_cluster, caplog, collect, shapes, slots):
    published, orders, kept = [], [], []

    async def branch(item, semaphore):
        kept.append((asyncio.current_task(), asyncio.current_task().get_coro()))  # The next run gets other addresses.
        async with semaphore:
            await work((shapes.split() * len(ITEMS))[item], str(item))
        return item

    @quark.task(keep_jobs=30 * DAY)
    async def publish() -> None:
        semaphore = asyncio.Semaphore(slots)
        orders.append(order := [])
        async for item in collect(branch(item, semaphore) for item in ITEMS):
            order.append(item)
            await quark.step(f"publish {len(order)}", published.append, item)
            if len(order) % 4 == 0:
                await quark.sleep(f"pause {len(order)}", DAY)

    async with quark_cluster.silo("a", tasks=[publish, child]):
        job = await publish.astart()
        await quark_cluster.advance(days=3)
        await job.result(LIMIT)
    assert sorted(published) == [*ITEMS]
    assert len(orders) > 2 and orders == [published[: len(order)] for order in orders]
    assert not [line for line in caplog.messages if "another order" in line]


class UnknownLoop(asyncio.SelectorEventLoop):
    def call_soon(self, *arguments, **options):
        return super().call_soon(*arguments, **options)


def run_twice(loops, cluster_name, function):
    """Returns what it has returned in a job and in its replay."""
    results = []

    @quark.task(retry=quark.Retry(attempts=2, pauses=(0.001, 0.001)))
    async def fails_once() -> None:
        results.append(await function())
        assert len(results) == 2

    async def main():
        url = f"memory://{cluster_name}"
        async with quark.Silo(membership=url, storage=url, tasks=[fails_once]):
            await (await fails_once.astart()).result(LIMIT)

    with contextlib.closing(
        UnknownLoop() if loops == "unknown" else pytest.importorskip(loops).new_event_loop()
    ) as loop:
        loop.run_until_complete(main())
    return results


@pytest.mark.parametrize(("loops", "length"), [("asyncio", 100), ("uvloop", 100), ("unknown", 4)])
def test_all_that_one_ending_sets_off_precedes_the_next(loops, length, cluster_name):
    async def relay(left):
        if left:
            await create_task(relay(left - 1))

    async def fan_out():
        events = []

        async def branch(item):
            await quark.step(str(item), at_once)
            events.append(item)
            await relay(length)
            events.append(item)

        await asyncio.gather(*map(branch, ITEMS))
        return events

    first, second = run_twice(loops, cluster_name, fan_out)
    assert first == second and first[::2] == first[1::2]


@pytest.mark.parametrize("loops", ["asyncio", "uvloop"])
@pytest.mark.parametrize("join", ["gather", *["group"] * hasattr(asyncio, "TaskGroup")])
def test_a_plain_fan_out_ends_many_steps_in_an_iteration_also_beside_code_that_never_waits(loops, join, cluster_name):
    async def fan_out():
        iterations, endings = [], set()

        async def spin():
            while True:
                iterations.append(await asyncio.sleep(0))

        async def branch(item):
            await quark.step(str(item), take_a_while)
            endings.add(len(iterations))

        spinner = create_task(spin())
        if join == "gather":
            await asyncio.gather(*map(branch, range(200)))
        else:
            async with asyncio.TaskGroup() as group:
                for item in range(200):
                    group.create_task(branch(item))
        spinner.cancel()
        return len(endings)

    assert run_twice(loops, cluster_name, fan_out)[1] < 50


@pytest.mark.parametrize("poll", ["wait", "gather"])
def test_code_that_polls_does_not_keep_steps_from_ending(poll, cluster_name):
    async def polls():
        tasks = [create_task(work("step", str(item))) for item in ITEMS]
        while not all(task.done() for task in tasks):
            await (wait(tasks, timeout=0) if poll == "wait" else asyncio.gather(at_once(), at_once()))
        return "ended"

    assert run_twice("asyncio", cluster_name, polls) == ["ended"] * 2


def test_a_cancelled_loser_leaves_its_step_before_the_next_one_ends(cluster_name):
    async def races():
        events = []

        async def race(item):
            loser = create_task(quark.step(f"slow {item}", asyncio.sleep, DAY))
            await quark.step(f"fast {item}", asyncio.sleep, 0.01)
            events.append(item)
            loser.cancel()
            await asyncio.gather(loser, return_exceptions=True)
            events.append(item)

        await asyncio.gather(*map(race, ITEMS))
        return events

    first, second = run_twice("asyncio", cluster_name, races)
    assert first == second and first[::2] == first[1::2]


async def test_a_loser_that_is_cancelled_with_its_result_at_hand_does_so_too_beside_other_jobs(
    quark_cluster, monkeypatch
):
    # Such a loser stores its result first. On a busy machine, that can take more iterations than an ending waits for.
    monkeypatch.setattr("quark._fence.ready_code._LONG_WAIT", 10_000_000)

    @quark.task
    async def races() -> list[int]:
        events = []

        async def race(item):
            both = [create_task(quark.step(f"{name} {item}", take_a_while)) for name in "ab"]
            _, [loser] = await wait(both, return_when=FIRST_COMPLETED)
            events.append(item)
            loser.cancel()
            await asyncio.gather(loser, return_exceptions=True)
            events.append(item)

        await asyncio.gather(*map(race, ITEMS))
        return events

    async with quark_cluster.silo("a", tasks=[races]):
        for job in await asyncio.gather(*(races.astart() for _ in range(60))):
            events = await job.result(LIMIT)
            assert events[::2] == events[1::2]


@pytest.mark.parametrize("slots", [2, 3])
async def test_a_retry_that_changes_the_order_of_stored_steps_says_so(quark_cluster, caplog, slots):
    answers, last_has_ended = ["down", "1"], asyncio.Event()

    @quark.task
    async def imports() -> None:
        semaphore = asyncio.Semaphore(slots)

        async def branch(name, function):
            async with semaphore:
                await quark.step(name, function).retry(quark.Retry(attempts=1))
            if name == "last":
                last_has_ended.set()

        functions = {"first": lambda: int(answers.pop(0)), "slow": last_has_ended.wait, "last": at_once}
        error, *_ = await asyncio.gather(*map(branch, functions, functions.values()), return_exceptions=True)
        if error:
            raise error

    async with quark_cluster.silo("a", tasks=[imports]):
        job = await imports.astart()
        with pytest.raises(quark.JobFailed):
            await job.result(LIMIT)
        await asyncio.to_thread(Admin(quark_cluster.url, "quark").jobs(imports).retry)
        await quark_cluster.advance(60)
        await job.result(LIMIT)
    assert ("'last' in another order" in caplog.text) == (slots == 2)


async def use_asyncio(in_job: bool) -> None:
    never, quick = asyncio.get_running_loop().create_future(), create_task(asyncio.sleep(0, "quick"))
    done, pending = await wait([never, quick], return_when=FIRST_COMPLETED)
    assert (done, pending) == ({quick}, {never}) and (type(done) is not set) == in_job
    pending.add(quick)
    pending.discard(never)
    assert [*pending] == [quick] == [pending.pop()]
    with pytest.raises(KeyError):
        pending.pop()
    first, second = as_completed([never, quick, quick], timeout=0.01)
    assert await first == "quick"
    with pytest.raises(asyncio.TimeoutError):
        await second
    with pytest.raises(ValueError, match="empty"):
        await next(as_completed([wait([])]))
    with pytest.raises(TypeError, match="not Task"):
        next(as_completed(quick))
    with pytest.raises(TypeError, match="timeuot"):
        as_completed([], timeuot=1)
    if sys.version_info >= (3, 13):
        assert [one async for one in as_completed([quick])] == [quick]
    assert inspect.iscoroutinefunction(wait) and "return_when" in inspect.signature(wait).parameters


async def test_asyncio_keeps_its_promises_within_jobs_and_beside_them(quark_cluster):
    task = quark.task(use_asyncio)
    async with quark_cluster.silo("a", tasks=[task]):
        await (await task.astart(True)).result(LIMIT)
        await use_asyncio(False)
