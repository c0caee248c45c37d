"""The branches that outlive a failed attempt are named in a warning, whose advice works."""

import asyncio
import sys

import pytest

import quark
from quark._workflows import stray_branches
from support import LIMIT, until

ONCE = quark.Retry(attempts=1)


class Page:
    """Has several ways to run an upload, which waits for the test, beside a notification, which fails."""

    def __init__(self):
        self.has_begun, self.may_write, self.has_ended = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self.writes = 0

    async def upload(self) -> None:
        try:
            self.has_begun.set()
            await self.may_write.wait()
            self.writes += 1
        finally:
            self.has_ended.set()

    async def notify(self):
        await self.has_begun.wait()
        raise ValueError("no such address")

    async def gathered(self) -> None:
        await asyncio.gather(self.upload(), self.notify())

    async def in_step(self):
        await quark.step("publish", self.gathered)

    async def wrapped(self):
        try:
            await self.gathered()
        except ValueError:
            raise OSError("no such address") from None

    async def in_group(self):
        async with asyncio.TaskGroup() as group:
            group.create_task(self.upload())
            group.create_task(self.notify())

    async def raised_afterwards(self):
        self.may_write.set()
        raise (await asyncio.gather(self.upload(), self.notify(), return_exceptions=True))[1]

    async def as_steps(self):
        async def branch():
            await asyncio.gather(quark.step("upload", self.upload))

        await asyncio.gather(branch(), quark.sleep("night", 3600), self.notify())

    async def on_purpose(self):
        self.background = asyncio.create_task(self.upload())
        await self.notify()


@pytest.fixture
def warnings(caplog, monkeypatch):
    monkeypatch.setattr(stray_branches, "_warned", set())
    return lambda: [text for text in caplog.messages if "use asyncio.TaskGroup" in text]


async def failed_page(cluster, way):
    page = Page()

    @quark.task(retry=ONCE)
    async def publish() -> None:
        await getattr(page, way)()

    async with cluster.silo("a", tasks=[publish]):
        with pytest.raises(quark.JobFailed):
            await (await publish.astart()).result(LIMIT)
    return page


@pytest.mark.parametrize(
    "way, late_writes, warned",
    [
        ("gathered", 1, 1),
        ("in_step", 1, 1),
        ("wrapped", 1, 1),
        *[("in_group", 0, 0)] * (sys.version_info >= (3, 11)),
        ("raised_afterwards", 0, 0),
        ("as_steps", 0, 0),
        ("on_purpose", 1, 0),
    ],
)
async def test_only_a_plain_branch_of_gather_is_warned_of_and_once(quark_cluster, warnings, way, late_writes, warned):
    for _ in range(2):
        page = await failed_page(quark_cluster, way)
        before = page.writes
        page.may_write.set()
        await page.has_ended.wait()
        await asyncio.sleep(0)  # The callbacks of the branch follow its end.
        assert (page.writes - before, len(warnings())) == (late_writes, warned)
    assert all(__file__ in text and "upload() keeps running" in text for text in warnings())


async def test_a_branch_is_warned_of_before_it_ends(quark_cluster, warnings):
    page = await failed_page(quark_cluster, "gathered")
    await until("the warning is logged", warnings)
    assert not page.has_ended.is_set()
    page.may_write.set()
