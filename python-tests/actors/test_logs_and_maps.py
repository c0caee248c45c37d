"""Logs and maps, their followers, and lists of states. The simulation of quark-actors puts them under faults."""

import asyncio
import dataclasses
import enum
import pickle
import sys
from pathlib import Path
from typing import Any, AsyncIterator, Callable, Dict, List, Optional, Tuple

import pytest

import quark
from quark import blocking
from quark.testing import Cluster
from support import LIMIT, ends_well


@dataclasses.dataclass
class Member:
    name: str
    said: int = 0


class Shelf(str, enum.Enum):
    TOP = "top"


class Room(quark.Actor[int]):
    lines = quark.Log[str]()
    members = quark.Map[str, "Member"]()
    seats = quark.Map[Tuple[Shelf, int], bool]()
    anything = quark.Map()
    _secret = quark.Log[str]()

    async def run(self, name: str) -> Any:
        result = scripts[name](self)
        return await result if asyncio.iscoroutine(result) else result

    @quark.interleaved
    async def beside(self, name: str) -> Any:
        return await Room.run(self, name)

    async def say(self, *, lines: List[str]) -> List[int]:
        self.state += 1
        return [self.lines.append(line) for line in lines]

    def in_thread(self, name: str) -> Any:
        return scripts[name](self)


scripts: Dict[str, Callable[[Room], Any]] = {}


def script(function: Callable[[Room], Any]) -> str:
    """Returns the argument with which a method of a room runs a function."""
    name = str(len(scripts))
    scripts[name] = function
    return name


@pytest.fixture
def cluster() -> Any:
    with Cluster() as cluster:
        yield cluster


@pytest.fixture
async def silo(cluster: Cluster) -> AsyncIterator[quark.Silo]:
    async with cluster.silo("a", actors=[Room], max_state=2000) as silo:
        yield silo


async def fails(room: Room, function: Callable[[Room], Any], text: str) -> None:
    with pytest.raises(quark.QuarkError, match=text):
        await room.run(script(function))


async def take(entries: Any, count: int) -> List[Any]:
    return [await asyncio.wait_for(entries.__anext__(), 60) for _ in range(count)]


async def test_a_log_is_stored_with_its_turn_and_keeps_its_positions(silo: quark.Silo):
    room = silo.actor(Room, "7")
    assert await room.say(lines=["a", "b", "c"]) == [0, 1, 2]

    async def own_writes(room: Room) -> Any:
        room.lines.trim(before=1)
        room.lines.append("d")
        room.deactivate()
        return room.lines.start, room.lines.end, await room.lines.read(None, 9), await room.lines.read(2, 1), await room.lines.last(2)

    assert await room.run(script(own_writes)) == (1, 4, ["b", "c", "d"], ["c"], ["c", "d"])
    await fails(room, lambda room: (room.lines.append("lost"), 1 / 0), "ZeroDivisionError")
    assert await room.run(script(lambda room: room.lines.last(9))) == ["b", "c", "d"]
    assert await room.beside(script(lambda room: room.lines.read(4, 9))) == []
    assert await room.in_thread(script(lambda room: room.lines.blocking.last(1))) == ["d"]
    await room.run(script(lambda room: room.delete()))
    assert await room.say(lines=["again"]) == [0]


async def test_a_value_of_a_map_that_a_turn_changes_in_place_is_stored(silo: quark.Silo):
    room = silo.actor(Room, "7")

    async def enter(room: Room) -> None:
        room.members["ann"], room.members["bob"], room.members["eve"] = ann = Member("Ann"), Member("Bob"), Member("Eve")
        ann[0].said = 1
        await room.save()
        ann[1].said = 2

    async def change(room: Room) -> Any:
        ann = await room.members.get("ann")
        assert ann is not None and ann is await room.members.get("ann")
        ann.said += 10
        del room.members["eve"], room.members["nobody"]
        for _, member in await room.members.items(start="b"):
            member.said += 100
        return await room.members.get("eve", "gone")

    async def said(room: Room) -> Any:
        return [(key, member.said) for key, member in await room.members.items()]

    async def change_and_fail(room: Room) -> None:
        await change(room)
        raise ValueError("no")

    await room.run(script(enter))
    await fails(room, change_and_fail, "no")
    assert await room.run(script(change)) == "gone"
    assert await room.beside(script(said)) == [("ann", 11), ("bob", 102)]
    await room.run(script(lambda room: (room.members.clear(), room.members.__setitem__("joe", Member("Joe")))))
    assert await room.run(script(said)) == [("joe", 0)]


async def test_a_change_of_a_value_that_was_read_outside_of_a_turn_fails_the_method(silo: quark.Silo):
    async def careful(room: Room) -> None:
        ann = await asyncio.create_task(room.members.get("ann"))
        ann.said += 1
        async with room.turn():
            room.members["ann"] = ann

    async def careless(room: Room) -> None:
        ann = await room.members.get("ann")
        async with room.turn():
            ann.said += 1

    room = silo.actor(Room, "7")
    await room.run(script(lambda room: room.members.__setitem__("ann", Member("Ann"))))
    await room.beside(script(careful))
    with pytest.raises(quark.HandlerFailedError, match="Room.beside has changed a value of self.members outside of a turn"):
        await room.beside(script(careless))


async def test_a_turn_does_not_keep_the_numbers_and_texts_that_it_reads(silo: quark.Silo):
    async def kept(room: Room) -> int:
        [(_, text)] = await room.anything.items()
        other = text + "!"
        return sys.getrefcount(text) - sys.getrefcount(other)

    room = silo.actor(Room, "7")
    await room.run(script(lambda room: room.anything.__setitem__(1, "a long text")))
    assert await room.run(script(kept)) == 0


async def test_keys_sort_by_their_values_and_come_back_as_annotated(silo: quark.Silo):
    async def seats(room: Room) -> Any:
        for number in (10, -(2**63), 9, 2**63 - 1):
            room.seats[Shelf.TOP, number] = True
        await room.save()
        found = await room.seats.items(start=(Shelf.TOP,), stop=(Shelf.TOP, 2**63 - 1), reverse=True, limit=2)
        assert found[0][0][0] is Shelf.TOP
        return [key[1] for key, _ in [*found, *await room.seats.items(limit=1)]]

    assert await silo.actor(Room, "7").run(script(seats)) == [10, 9, -(2**63)]


def fill(room: Room) -> None:
    for _ in range(10_001):
        room.lines.append("")


async def fill_and_list(room: Room) -> None:
    for number in range(10_001):
        room.seats[Shelf.TOP, number] = True
        if number == 5000:
            await room.save()
    await room.seats.items()


@pytest.mark.parametrize(
    "function, text",
    [
        (lambda room: room.lines.append(5), r"Room.lines: the value 5 cannot be stored"),
        (lambda room: room.lines.append("x" * 2000), "a value for lines has 2002 bytes, and max_state allows 2000"),
        (fill, "has changed 10000 items of collections"),
        (fill_and_list, "seats has more than 10000 pairs in this range"),
        (lambda room: room.lines.read(0, 1), "start=0: the entry was trimmed; the log lines now begins at 1, and its next position is 2"),
        (lambda room: room.lines.read(3, 1), "start=3: is beyond the end"),
        (lambda room: room.lines.trim(before=3), "before=3: is beyond the end"),
        (lambda room: room.lines.read(-1, 1), "start=-1: must be from 0"),
        (lambda room: room.lines.last(10_001), "limit=10001: must be at most 10000"),
        (lambda room: room.lines.last("5"), "n='5': must be int"),
        (lambda room: room.members.get(5), r"Room.members: key=5: must be str"),
        (lambda room: room.members.get("k" * 1023), "has 1025 bytes, and must have 1 to 1024"),
        (lambda room: room.seats.get((Shelf.TOP, True)), r"key=\(.*True\): must be"),
        (lambda room: room.seats.get((Shelf.TOP, 2**63)), "key=9223372036854775808: must fit into 64 bits"),
        (lambda room: bool(room.members), "Room.members: len.. or a test of its truth is not possible"),
        (lambda room: bool(room.members.get("ann")), r"Room.members: a read needs `await self.members.get"),
        (lambda room: list(room.lines.last(1)), r"a read needs `await self.lines.last"),
        (lambda room: room.anything.get(("a",)), r"key=\('a',\): must be a str, an int, or a tuple of two or more"),
        (lambda room: room.members["ann"], r"use get\(\)"),
        (lambda room: list(room.lines), r"use read\(\) or last\(\)"),
        (lambda room: setattr(room, "lines", []), "Room.lines cannot be replaced"),
        (lambda room: room.lines.blocking.last(1), "would block the event loop"),
    ],
)
async def test_what_cannot_work_is_named_and_changes_nothing(silo: quark.Silo, function: Any, text: str):
    room = silo.actor(Room, "7")
    await room.say(lines=["a", "b"])
    await room.run(script(lambda room: room.lines.trim(1)))
    await fails(room, function, text)
    assert await room.run(script(lambda room: room.lines.last(9))) == ["b"]


async def test_only_turns_write_and_proxies_only_follow(silo: quark.Silo):
    room: Any = silo.actor(Room, "7")
    with pytest.raises(quark.HandlerFailedError, match=r"lines.append\(\) works only in a turn"):
        await room.beside(script(lambda room: room.lines.append("a")))
    with pytest.raises(quark.HandlerFailedError, match=r"a `def` method reads with self.lines.blocking.last"):
        await room.in_thread(script(lambda room: room.lines.last(1)))
    for wrong, text in [(lambda: room.lines.last, "has only follow"), (lambda: room.members, "only its actor can use it")]:
        with pytest.raises(AttributeError, match=text):
            wrong()
    with pytest.raises(quark.InvalidArgumentError, match='log="line": Room has no such log; it has lines'):
        await take(silo.actor("Room", "7").line.follow(), 1)
    with pytest.raises(quark.InvalidArgumentError, match="only its actor can read it"):
        await asyncio.to_thread(silo._native.follow("Room", "7", "_secret", 0, 0, None).next, None)
    with pytest.raises(quark.InvalidArgumentError, match="give only one"):
        room.lines.follow(start=0, last=1)


async def test_a_class_with_collections_that_cannot_work_does_not_start(cluster: Cluster):
    with pytest.raises(quark.InvalidArgumentError, match="Room has logs or maps: storage: .* need a store"):
        await cluster.silo("a", actors=[Room], storage=None).start()

    class Floats(Room):
        prices = quark.Map[float, int]()

    class Twice(Room):
        other = quark.Log[str](name="lines")

    for kind, text in [(Floats, "keys are str, int, and tuples of them, not float"), (Twice, "have the same name='lines'")]:
        with pytest.raises(TypeError, match=text):
            cluster.silo("a", actors=[kind])


async def test_a_collection_is_renamed_and_upgraded_and_keeps_unknown_fields(cluster: Cluster):
    @dataclasses.dataclass
    class Name:
        name: str

    class Later(quark.Actor[int]):
        type_name = "Room"
        history = quark.Log[List[str]](name="lines", schema=2, upgrade=lambda schema, data: [data])
        members = quark.Map[str, Name]()

        async def change(self) -> List[List[str]]:
            (await self.members.get("ann", Name(""))).name = "Anne"
            self.history.append(["b", "c"])
            return await self.history.last(9)

        async def replace(self) -> None:
            self.members["ann"] = dataclasses.replace(await self.members.get("ann", Name("")), name="Anna")

    async def with_class(kind: Any, use: Callable[[Any], Any]) -> Any:
        async with cluster.silo("a", actors=[kind]) as silo:
            return await use(silo.actor(kind, "7"))

    await with_class(Room, lambda room: room.run(script(lambda room: (room.lines.append("a"), room.members.__setitem__("ann", Member("Ann", 3))))))
    assert await with_class(Later, lambda room: room.change()) == [["a"], ["b", "c"]]
    assert await with_class(Later, lambda room: take(room.history.follow(start=0), 1)) == [(0, ["a"])]
    assert await with_class(Room, lambda room: room.run(script(lambda room: room.members.get("ann")))) == Member("Anne", 3)
    await with_class(Later, lambda room: room.replace())
    assert await with_class(Room, lambda room: room.run(script(lambda room: room.members.get("ann")))) == Member("Anna", 3)
    await with_class(Room, lambda room: fails(room, lambda room: room.lines.last(1), "the stored value has schema 2"))


async def test_followers_begin_where_they_ask_and_end_with_the_actor(silo: quark.Silo):
    room = silo.actor(Room, "7")
    early = room.lines.follow(start=0)
    waiting = asyncio.ensure_future(take(early, 3))
    await room.say(lines=["a", "b", "c"])
    assert await waiting == [(0, "a"), (1, "b"), (2, "c")]
    async with room.lines.follow() as new, silo.actor("Room", "7").lines.follow(last=2) as recent:
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(new.__anext__(), 0.01)
        await room.say(lines=["d"])
        assert await take(new, 1) == [(3, "d")]
        assert await take(recent, 3) == [(1, "b"), (2, "c"), (3, "d")]
        await room.run(script(lambda room: room.delete()))
        assert [entry async for entry in new] == []
    await room.say(lines=["another life"] * 5)
    with pytest.raises(quark.LogGapError, match="the actor was deleted, and has begun again"):
        await take(early, 1)


@pytest.mark.parametrize("has_early_follower", [False, True])
@pytest.mark.parametrize("where", [{"start": 0}, {"last": 5}, {}])
async def test_a_follower_of_an_empty_log_ends_if_its_actor_is_deleted_while_it_does_not_read(
    silo: quark.Silo, where: Dict[str, int], has_early_follower: bool
):
    room = silo.actor(Room, "7")
    if has_early_follower:  # The owner remembers that there is no actor.
        await room.lines.follow(start=0).__aenter__()
    await room.say(lines=[])
    async with room.lines.follow(timeout=LIMIT, **where) as follower:
        await room.run(script(lambda room: room.delete()))
        async with room.lines.follow(timeout=LIMIT, **where) as later:
            assert [entry async for entry in follower] == []
            await room.say(lines=["again"])
            assert await take(later, 1) == [(0, "again")]


async def test_a_follower_that_does_not_read_delays_nobody_and_misses_nothing_in_silence(silo: quark.Silo):
    room = silo.actor(Room, "7")
    async with room.lines.follow(start=0) as slow, room.lines.follow(start=0) as too_slow:
        for _ in range(3):
            await room.say(lines=["x" * 1000] * 900)
        assert [position for position, _ in await take(slow, 2700)] == list(range(2700))
        await room.run(script(lambda room: room.lines.trim(before=2000)))
        with pytest.raises(quark.LogGapError, match="position 0: the entry was trimmed") as gap:
            await take(too_slow, 1)
    assert pickle.loads(pickle.dumps(gap.value)).begins == 2000
    with pytest.raises(quark.LogGapError, match="position 2701: is beyond the end"):
        await take(room.lines.follow(start=2701), 1)


@pytest.mark.parametrize("where", [{}, {"last": 2}, {"last": 50}])
async def test_a_follower_that_begins_on_an_empty_log_skips_nothing_in_silence(silo: quark.Silo, where: Dict[str, int]):
    room = silo.actor(Room, "7")
    async with room.lines.follow(**where) as whole, room.lines.follow(**where) as too_slow:
        await room.say(lines=list("abcde"))
        assert await take(whole, 1) == [(0, "a")]
        await room.run(script(lambda room: room.lines.trim(before=3)))
        with pytest.raises(quark.LogGapError, match="position 0: the entry was trimmed"):
            await take(too_slow, 1)


@pytest.mark.parametrize("error", [quark.ActorError, ValueError])
async def test_a_job_sees_the_bounds_of_a_log_after_a_turn_was_undone(cluster: Cluster, error: Any):
    begun, said, seen = asyncio.Event(), asyncio.Event(), []

    class Watched(Room):
        @quark.job
        async def watch(self) -> None:
            begun.set()
            await said.wait()
            seen.append((self.lines.start, self.lines.end))

    def undone(room: Room) -> None:
        room.state += 1
        room.lines.append("lost")
        raise error()

    async with cluster.silo("a", actors=[Watched]) as silo:
        room = silo.actor(Watched, "7")
        await room.say(lines=["a"])
        await quark.enqueue(room.watch)
        await asyncio.wait_for(begun.wait(), LIMIT)
        with pytest.raises((quark.ActorError, quark.HandlerFailedError)):
            await room.run(script(undone))
        await room.say(lines=["b", "c"])
        await room.run(script(lambda room: room.lines.trim(before=1)))
        said.set()
        await cluster.settle()
    assert seen == [(1, 3)]


def reads(silo: quark.Silo) -> float:
    lines = [line for line in silo.metrics_text().splitlines() if "read_items" in line and "_count{" in line]
    return sum(float(line.split()[-1]) for line in lines)


async def test_followers_that_keep_up_cause_no_reads(silo: quark.Silo):
    room = silo.actor(Room, "7")
    followers = [await room.lines.follow(start=0).__aenter__() for _ in range(200)]
    assert 0 < reads(silo) < 20
    before = reads(silo)
    for position in range(10):
        waiting = asyncio.gather(*(take(follower, 1) for follower in followers))
        await room.say(lines=[str(position)])
        assert await waiting == [[(position, str(position))]] * 200
    assert reads(silo) - before < 10


async def test_followers_go_on_through_moves_kills_and_a_restart_of_all_silos(cluster: Cluster):
    async def start(name: str) -> quark.Silo:
        silo = cluster.silo(name, actors=[Room])
        await silo.start()
        return silo

    silos = {name: await start(name) for name in "ab"}
    async with cluster.client() as client:
        room = client.actor(Room, "7", retry=True)
        seen = asyncio.ensure_future(take(room.lines.follow(start=0), 4))
        for position in range(4):
            await room.say(lines=[str(position)])
            owner = silos.pop(str(client.owner("Room", "7")))
            if position == 1:
                cluster.kill(owner)
            else:
                await owner.stop()
            if position == 2:
                await silos.popitem()[1].stop()
            silos[f"new-{position}"] = await start(f"new-{position}")
        assert await seen == [(position, str(position)) for position in range(4)]
    await asyncio.gather(*(silo.stop() for silo in silos.values()))


async def test_a_follower_is_told_if_the_store_was_set_back(cluster: Cluster, tmp_path: Path):
    async def say(folder: str, lines: List[str], then: Optional[Callable[[], Any]] = None) -> None:
        async with cluster.silo("a", actors=[Room], storage=f"sqlite:{tmp_path / folder}/rooms.db") as silo:
            await silo.actor(Room, "7").say(lines=lines)
            if then is not None:
                await then()

    async def is_told() -> None:
        with pytest.raises(quark.LogGapError, match="position 2: the store was set back"):
            await take(follower, 1)

    (tmp_path / "live").mkdir()
    await say("live", ["a"])
    (tmp_path / "backup").mkdir()
    # The store may still be closing its file, so SQLite makes the copy. Its locks work only between processes.
    copy = "import sqlite3, sys; live, backup = map(sqlite3.connect, sys.argv[1:]); live.backup(backup); live.close(); backup.close()"
    ends_well(copy, args=[str(tmp_path / folder / "rooms.db") for folder in ("live", "backup")])
    async with cluster.client() as client:
        follower = client.actor(Room, "7").lines.follow(start=0)
        await say("live", ["lost"], lambda: take(follower, 2))
        await say("backup", ["other", "c"], is_told)


async def test_states_are_listed_without_starting_their_actors(cluster: Cluster):
    class Counter(quark.Actor[int]):
        async def set(self, value: int) -> None:
            self.state = value
            self.deactivate()

    class Later(quark.Actor[str]):
        type_name, schema = "Counter", 2

        def upgrade(self, schema: int, data: Any) -> Optional[str]:
            return None if data == 1 else f"{self.id}: {data}"

    async with cluster.silo("a", actors=[Counter]) as silo, cluster.client() as client:
        await asyncio.gather(*(silo.actor(Counter, f"{n:03}").set(n + 1) for n in range(600)))
        assert [pair async for pair in client.states(Counter)] == [(f"{n:03}", n + 1) for n in range(600)]
        assert await take(silo.states("Counter"), 1) == [("000", 1)]
        upgraded = client.states(Later)
        with pytest.raises(quark.ProtocolError, match="Counter at '000': .* has schema 1"):
            await take(upgraded, 1)
        assert await take(upgraded, 1) == [("001", "001: 2")]
    async with cluster.silo("a", actors=[Counter], storage=None) as silo:
        with pytest.raises(quark.InvalidArgumentError, match="lists of states need a store"):
            await take(silo.states(Counter), 1)


def test_a_blocking_silo_has_all_of_it(cluster_name: str, redis_url: str):
    class Meter(quark.Actor[int]):
        encoding = "msgpack"
        readings = quark.Log[float]()
        by_day = quark.Map[int, List[float]]()

        def add(self, day: int, value: float) -> List[Tuple[int, List[float]]]:
            self.state += 1
            self.readings.append(value)
            self.by_day[day] = self.by_day.blocking.get(day, []) + [value]
            return self.by_day.blocking.items()

    with blocking.Silo("a", membership=f"memory://{cluster_name}", cluster=cluster_name, storage=redis_url, actors=[Meter]) as silo:
        meter = silo.actor(Meter, "1")
        with meter.readings.follow() as readings:
            meter.add(2, 0.5)
            assert meter.add(1, float("inf")) == [(1, [float("inf")]), (2, [0.5])]
            assert [next(readings), next(readings)] == [(0, 0.5), (1, float("inf"))]
        assert list(silo.states(Meter)) == [("1", 2)]
        with pytest.raises(TypeError, match="use `for` instead"):
            silo.states(Meter).__aiter__()
