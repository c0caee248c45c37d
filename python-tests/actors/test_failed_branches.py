"""A failure lets the steps beside it finish, and then ends the other coroutines of its run."""

import asyncio

import pytest

import quark
from quark.testing import Cluster
from support import LIMIT, until

TWICE = quark.Retry(attempts=2, pauses=(0.01, 0.01))


@pytest.fixture
async def cluster():
    async with Cluster(restart_jobs=False) as cluster:
        yield cluster


@pytest.mark.parametrize("way", ["plain", "in an outer step", "within a failing step"])
async def test_a_step_beside_a_failure_is_stored_and_not_repeated(cluster, way):
    effects, has_begun, has_failed = [], asyncio.Event(), asyncio.Event()

    async def charge() -> None:
        effects.append("charges")
        has_begun.set()
        await has_failed.wait()
        await asyncio.sleep(0.05)
        effects.append("charged")

    async def pay() -> None:
        await quark.step("charge", charge)
        await quark.step("receipt", effects.append, "receipt")

    async def read_address() -> None:
        await has_begun.wait()
        if not has_failed.is_set():
            has_failed.set()
            raise ConnectionError
        effects.append("retried")

    async def both() -> None:
        await asyncio.gather(quark.step("pay", pay) if way == "in an outer step" else pay(), read_address())

    @quark.task(retry=TWICE)
    async def fulfil() -> None:
        await (quark.step("both", both) if way == "within a failing step" else both())

    async with cluster.silo("a", tasks=[fulfil]):
        await (await fulfil.astart()).result(LIMIT)
    assert effects == ["charges", "charged", "retried", "receipt"]


async def test_a_step_that_outlasts_the_grace_is_cancelled_and_a_wait_at_once(cluster):
    has_begun, ends = asyncio.Event(), []

    async def hang() -> None:
        has_begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            ends.append("cancelled")

    async def fail() -> None:
        await has_begun.wait()
        raise ConnectionError

    @quark.task(retry=quark.Retry(attempts=1), grace=0.1)
    async def fulfil() -> None:
        await asyncio.gather(quark.step("hang", hang), quark.until("never"), fail())

    async with cluster.silo("a", tasks=[fulfil]):
        with pytest.raises(quark.JobFailed, match="ConnectionError"):
            await (await fulfil.astart()).result(LIMIT)
    assert ends == ["cancelled"]


class Page:
    """Has several ways to run an upload that never ends, beside a notification that fails."""

    def __init__(self):
        self.events, self.has_begun = [], asyncio.Event()

    async def upload(self) -> None:
        self.events.append("began")
        self.has_begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0.05)
            self.events.append("ended")

    async def notify(self):
        await self.has_begun.wait()
        self.has_begun.clear()
        raise ConnectionError

    async def gathered(self) -> None:
        await asyncio.gather(self.upload(), self.notify())

    async def in_step(self):
        await quark.step("publish", self.gathered)

    async def created(self):
        self.task = asyncio.create_task(self.upload())
        await self.notify()


@pytest.mark.parametrize("way", ["gathered", "in_step", "created"])
async def test_the_other_coroutines_end_before_the_next_attempt(cluster, way):
    page = Page()

    @quark.task(retry=TWICE)
    async def publish() -> None:
        await getattr(page, way)()

    async with cluster.silo("a", tasks=[publish]):
        with pytest.raises(quark.JobFailed):
            await (await publish.astart()).result(LIMIT)
    assert page.events == ["began", "ended"] * 2


async def test_so_do_the_branches_of_a_message(cluster):
    page = Page()

    class Site(quark.Actor):
        retry_policy = TWICE

        async def publish(self) -> None:
            await page.gathered()

    async with cluster.silo("a", actors=[Site]) as silo:
        await quark.enqueue(silo.actor(Site, "a").publish)
        await until("both attempts have ended", lambda: len(page.events) == 4)
    assert page.events == ["began", "ended"] * 2


async def test_the_task_of_a_library_outlives_a_failure(cluster):
    library, tasks = {}, []
    exec(compile("async def serve(event): await event.wait()", "/site-packages/pool.py", "exec"), library)

    @quark.task(retry=quark.Retry(attempts=1))
    async def query() -> None:
        tasks.append(asyncio.create_task(library["serve"](asyncio.Event())))
        raise ConnectionError

    async with cluster.silo("a", tasks=[query]):
        with pytest.raises(quark.JobFailed):
            await (await query.astart()).result(LIMIT)
    assert tasks[0].cancel()
