"""A change of the copy of the state, which nothing would store, fails its method and holds its job."""

import collections
import dataclasses
import inspect
import uuid

import pytest

import quark
from flows import DAY, Flow, no_results  # noqa: F401
from quark.testing import Cluster
from support import LIMIT, eventually

PROBLEM = "has changed self.state outside of a turn"


@dataclasses.dataclass
class Cart:
    items: list[str] = dataclasses.field(default_factory=list)
    token: str = dataclasses.field(default_factory=lambda: uuid.uuid4().hex)
    tags: set[str] = dataclasses.field(default_factory=lambda: set("abcdefghijklmnop"))
    counts: collections.defaultdict[str, int] = dataclasses.field(default_factory=lambda: collections.defaultdict(int))


class Shopper(quark.Actor[Cart]):
    saved = quark.Map[str, Cart]()

    async def put_aside(self) -> None:
        self.saved["later"] = self.state

    @quark.interleaved
    async def look_aside(self) -> list[str]:
        return (await self.saved.get("later")).items + [
            item for _, cart in await self.saved.items() for item in cart.items
        ]

    @quark.interleaved
    async def add(self, item: str) -> None:
        self.state.items.append(item)

    @quark.interleaved
    async def replace(self, item: str) -> list[str]:
        cart = self.state
        cart.items.append(item)
        async with self.turn():
            self.state = cart
        return self.state.items

    @quark.interleaved
    async def assign(self, item: str) -> list[str]:
        items = self.state.items
        items.append(item)
        async with self.turn():
            self.state.items = items
        return self.state.items

    @quark.interleaved
    async def look(self) -> list[str]:
        return self.state.items

    @quark.interleaved
    async def count(self, item: str) -> int:
        return self.state.counts[item]

    @quark.interleaved
    async def count_up(self, item: str) -> None:
        self.state.counts[item] += 1

    @quark.interleaved
    async def count_once(self, item: str) -> None:
        if not self.state.counts[item]:
            (items := self.state.items).append(item)
            async with self.turn():
                self.state.counts[item], self.state.items = 1, items

    @quark.interleaved
    async def add_to_an_old_copy(self, item: str) -> None:
        cart = self.state
        async with self.turn():
            self.state.token = "new"
        cart.items.append(self.state.token)


@pytest.mark.parametrize("method", ["add", "count_up", "add_to_an_old_copy"])
async def test_an_interleaved_method_fails(quark_cluster, method):
    async with quark_cluster.silo("a", actors=[Shopper]) as silo:
        with pytest.raises(quark.HandlerFailedError, match=f"Shopper.{method} {PROBLEM}.*self.turn"):
            await getattr(silo.actor(Shopper, "ann"), method)("called")


async def test_neither_the_read_of_a_defaultdict_nor_a_change_that_a_turn_stores_among_others_fails(quark_cluster):
    async with quark_cluster.silo("a", actors=[Shopper]) as silo:
        ann = silo.actor(Shopper, "ann")
        assert await ann.count("tea") == 0
        await ann.count_once("tea")
        assert (await ann.count("tea"), await ann.look()) == (1, ["tea"])


async def test_a_copy_that_is_only_read_or_that_a_turn_stores_fails_nothing(quark_cluster):
    async with quark_cluster.silo("a", actors=[Shopper]) as silo:
        ann = silo.actor(Shopper, "ann")
        assert [await ann.look(), await ann.replace("tea"), await ann.look()] == [[], ["tea"], ["tea"]]
        assert await ann.assign("jam") == ["tea", "jam"]
        await ann.put_aside()
        assert await ann.look_aside() == ["tea", "jam"] * 2


async def at_the_end(self):
    self.state.approver = "ann"


def on_a_thread(self):
    self.state.approver = "ann"


async def before_a_wait(self):
    self.state.approver = "ann"
    await quark.sleep("year", 365 * DAY)


def before_a_blocking_wait(self):
    self.state.approver = "ann"
    quark.sleep("year", 365 * DAY).blocking()


async def before_a_step_reads(self):
    self.state.approver = "ann"
    await quark.step("note", self.note_on_thread, "newer")
    await quark.step("read", lambda: self.state.approver)


async def before_a_coroutine_reads(self):
    async def read() -> object:
        return self.state.approver

    self.state.approver = "ann"
    await quark.step("note", self.note_on_thread, "newer")
    await quark.step("read", read)


async def before_the_last_turn(self):
    self.state.approver = "ann"
    async with self.turn(last=True):
        self.state.notes.append("last")


def before_a_blocking_last_turn(self):
    self.state.approver = "ann"
    with self.turn(last=True):
        self.state.notes.append("last")


SCRIPTS = [
    before_the_last_turn,
    before_a_blocking_last_turn,
    at_the_end,
    on_a_thread,
    before_a_wait,
    before_a_blocking_wait,
    before_a_step_reads,
    before_a_coroutine_reads,
]


@pytest.mark.parametrize("script", SCRIPTS)
async def test_a_job_is_held_and_can_be_cancelled(script):
    async def is_held() -> bool:
        return (await job.info()).waits_for == "a rollback or a fix"

    Flow.script = script
    async with Cluster(restart_jobs=False) as cluster, cluster.silo("a", actors=[Flow]) as silo:
        flow = silo.actor(Flow, "a")
        job = await quark.start(flow.run if inspect.iscoroutinefunction(script) else flow.run_on_thread)
        await eventually(is_held)
        assert PROBLEM in (await job.info()).error
        assert "last" not in await flow.notes()
        await job.cancel()
        with pytest.raises(quark.JobCancelled):
            await job.result(LIMIT)


async def test_the_last_turn_of_a_job_can_store_the_changed_copy(quark_cluster):
    async def script(self):
        (notes := self.state.notes).append("tea")
        async with self.turn(last=True):
            self.state.notes = notes

    Flow.script = script
    async with quark_cluster.silo("a", actors=[Flow]) as silo:
        flow = silo.actor(Flow, "a")
        await (await quark.start(flow.run)).result(LIMIT)
        assert await flow.notes() == ["tea"]


async def test_a_change_after_the_last_turn_is_logged_with_its_job(quark_cluster, caplog):
    async def script(self):
        async with self.turn(last=True):
            self.state.notes.append("last")
        self.state.approver = "ann"

    async def is_logged():
        return "has changed self.state after its last turn" in caplog.text

    Flow.script = script
    async with quark_cluster.silo("a", actors=[Flow]) as silo:
        job = await quark.start(silo.actor(Flow, "a").run)
        await job.result(LIMIT)
        await eventually(is_logged)
    assert [record.levelname for record in caplog.records if job.id in record.getMessage()] == ["ERROR"]
