"""States of actors in a store: durability, write conflicts and schema changes."""

import asyncio
import dataclasses
import functools
from pathlib import Path
from typing import Any, Callable, Dict, List

import pytest

import quark
from quark import _quark, blocking
from quark._values.shapes import BLANK
from cart_silos import Cart, HotCart, Process
from support import LIMIT, OwnRedis, until


class Log(quark.Actor[List[str]]):
    """Appends texts to its state, in turns and in interleaved methods."""

    async def add(self, text: str, error: str = "") -> List[str]:
        self.state.append(text)
        if error:
            raise ValueError(error)
        return self.state

    async def read(self) -> List[str]:
        return self.state

    @quark.interleaved
    async def add_beside(self, text: str, how: str = "") -> List[str]:
        try:
            async with self.turn():
                self.state.append(text)
                if how:
                    getattr(self, how)()
        except quark.ConflictError as error:
            return [error.message]
        return self.state

    @quark.interleaved
    async def add_beside_carelessly(self, text: str) -> None:
        async with self.turn():
            self.state.append(text)

    @quark.interleaved
    async def add_and_cancel(self, text: str) -> None:
        task = asyncio.current_task()
        async with self.turn():
            self.state.append(text)
            asyncio.get_running_loop().call_soon(task.cancel)  # Runs while the state is being stored.

    async def save_and_fail(self) -> None:
        self.state.append("saved")
        await self.save()
        self.state.append("lost")
        raise ValueError("after the save")

    async def save_badly(self, how: str) -> List[str]:
        self.state.append("first")
        saving = asyncio.ensure_future(self.save())
        await asyncio.sleep(0)  # Lets the save begin.
        if how == "cancelled":
            saving.cancel()
        elif how == "undone":
            saving.cancel()
            self.state.clear()
        return self.state

    async def save_twice(self, text: str) -> None:
        for _ in range(2):
            self.state.append(text)
            await self.save()


class PlainLog(quark.Actor[List[str]]):
    """The same with `def` methods."""

    def read(self) -> List[str]:
        return self.state

    @quark.interleaved
    def add_beside(self, text: str) -> List[str]:
        with self.turn():
            self.state.append(text)
        return self.state

    def save_and_fail(self) -> None:
        self.state.append("saved")
        self.save()
        self.state.append("lost")
        raise ValueError("after the save")


@pytest.fixture(params=["sqlite", "redis", "postgres"])
def storage(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    """The URL of a store, which has no records for `cluster_name`."""
    return f"sqlite:{tmp_path}/states.db" if request.param == "sqlite" else request.getfixturevalue(f"{request.param}_url")


@pytest.fixture
def silo(cluster_name: str) -> Callable[..., quark.Silo]:
    """Creates silos with states in the memory of this process. Those in different clusters do not see each other."""

    def create(*actors: Any, silo_id: str = "a", cluster: str = "one", storage: str = "") -> quark.Silo:
        membership, storage = f"memory://{cluster_name}-{cluster}", storage or f"memory://{cluster_name}"
        return quark.Silo(silo_id, membership=membership, actors=actors, storage=storage)

    return create


# Crashes and partitions


async def test_an_answered_change_survives_a_kill(storage: str, cluster_name: str):
    membership = "gossip://127.0.0.1:0"
    for count in (1, 2):
        async with Process("a", membership, cluster_name, storage) as process:
            async with process.client() as client:
                assert await client.actor(Cart, "ann").add("apple") == count
                await process.kill()
    stored = _quark.Store(storage, cluster_name).load("Cart", "ann")
    assert stored is not None and stored[-1] == BLANK + b'{"items":{"apple":2}}'


async def test_with_overlapping_saves_a_kill_loses_no_answered_call_and_each_key_takes_effect_once(
    storage: str, redis_url: str, cluster_name: str, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setenv("CART_VERSION", "hot")
    positions: Dict[str, int] = {}

    async def keep_adding(client: quark.Client, caller: int) -> None:
        for item in (f"{caller}:{number}" for number in range(12)):
            positions[item] = await client.actor(HotCart, "ann", idempotency_key=item, timeout=3 * LIMIT).add(item)
            if len(positions) == 150:
                await doomed.kill()

    async with Process("a", redis_url, cluster_name, storage) as doomed:
        async with quark.Client(membership=redis_url, cluster=cluster_name) as client:
            callers = asyncio.gather(*(keep_adding(client, caller) for caller in range(32)))
            await until("the silo is killed", lambda: len(positions) >= 150)
            await doomed.kill()
            async with Process("a", redis_url, cluster_name, storage):
                await callers
                items = await client.actor(HotCart, "ann").items()
    assert list(enumerate(items)) == sorted((position, item) for item, position in positions.items())


async def test_a_class_cannot_both_overlap_its_saves_and_put_them_off(silo: Any):
    with pytest.raises(quark.InvalidArgumentError, match="Both has overlap_saves and save_every=2.5: .* set only one"):
        await silo(type("Both", (Log,), {"overlap_saves": True, "save_every": 2.5})).start()


async def test_of_two_silos_that_do_not_see_each_other_one_gets_a_conflict_and_begins_anew(silo: Any):
    async with silo(Log) as a, silo(Log, silo_id="b", cluster="other") as b:
        at_a, at_b = a.actor(Log, "1"), b.actor(Log, "1")
        assert await at_a.add("a") == ["a"]
        assert await at_b.add("b") == ["a", "b"]
        with pytest.raises(quark.ConflictError, match="silo b stored first"):
            await at_a.add("lost")
        assert await at_a.add("c") == ["a", "b", "c"]
        [refused] = await at_b.add_beside("lost")
        assert "silo a stored first" in refused
        assert await at_b.add_beside("d") == ["a", "b", "c", "d"]
        with pytest.raises(quark.ConflictError, match="silo b stored first"):
            await at_a.save_twice("lost")
        assert await at_a.read() == ["a", "b", "c", "d"]
        assert await at_b.add("again") == ["a", "b", "c", "d", "again"]
        with pytest.raises(quark.ConflictError, match="silo b stored first"):
            await at_a.add_beside_carelessly("lost")
        await at_a.save_twice("e")
        assert await at_a.read() == ["a", "b", "c", "d", "again", "e", "e"]


async def test_silos_with_different_stores_refuse_each_other(silo: Any, tmp_path: Path):
    async with silo(Log):
        with pytest.raises(quark.IncompatibleError, match="silo b .* but silo a .*; give all silos the same storage"):
            await silo(Log, silo_id="b", storage=f"sqlite:{tmp_path}/other.db").start()


# Turns


@pytest.mark.parametrize("kind", [Log, PlainLog])
async def test_a_turn_of_an_interleaved_method_ends_when_its_state_is_stored(kind: Any, silo: Any, tmp_path: Path):
    url = f"sqlite:{tmp_path}/states.db"
    async with silo(kind, storage=url) as one:
        for count in range(1, 6):
            assert await one.actor(kind, "1").add_beside("x") == ["x"] * count, "the method sees what is stored"
    assert _quark.Store(url, "quark").load(kind.__name__, "1")[-1] == b'["x","x","x","x","x"]'


async def test_a_method_that_is_cancelled_while_its_state_is_stored_leaves_the_actor_in_order(silo: Any, tmp_path: Path):
    async with silo(Log, storage=f"sqlite:{tmp_path}/states.db") as one:
        log = one.actor(Log, "1")
        for count in range(1, 4):
            adding = [log.add_and_cancel("x"), log.add("y")]
            cancelled, _ = await asyncio.gather(*adding, return_exceptions=True)
            assert "CancelledError" in str(cancelled)
            assert len(await asyncio.wait_for(log.read(), LIMIT)) == 2 * count


async def test_an_interleaved_method_that_outlives_its_actor_sees_the_last_state(silo: Any):
    begun, ended, proceed = asyncio.Event(), asyncio.Event(), asyncio.Event()

    class Patient(Log):
        @quark.interleaved
        async def read_later(self) -> List[str]:
            begun.set()
            await proceed.wait()
            return self.state

        async def on_deactivate(self, reason: str) -> None:
            ended.set()

    async with silo(Patient) as one:
        log = one.actor(Patient, "1")
        assert await log.add_beside("x", "deactivate") == ["x"]
        reading = asyncio.ensure_future(log.read_later())
        await asyncio.wait_for(begun.wait(), LIMIT)
        ended.clear()
        assert await log.add_beside("y", "deactivate") == ["x", "y"]
        await asyncio.wait_for(ended.wait(), LIMIT)
        await asyncio.sleep(0.05)  # The actor is removed shortly after `on_deactivate`.
        proceed.set()
        assert await asyncio.wait_for(reading, LIMIT) == ["x", "y"], "as last stored"
        assert await log.add_beside("z", "delete") == []
        assert await log.read() == []


@pytest.mark.parametrize("kind", [Log, PlainLog])
@pytest.mark.parametrize("has_store", [True, False])
async def test_a_turn_that_fails_returns_to_its_last_save(kind: Any, has_store: bool, cluster_name: str):
    storage = f"memory://{cluster_name}" if has_store else None
    async with quark.Silo("a", membership=f"memory://{cluster_name}", actors=[kind], storage=storage) as one:
        log = one.actor(kind, "1")
        for count in (1, 2):
            with pytest.raises(quark.HandlerFailedError, match="after the save"):
                await log.save_and_fail()
            assert await log.read() == ["saved"] * count


async def test_one_url_of_redis_with_replicas_names_the_store_and_the_membership(redis_url: str, cluster_name: str):
    async with quark.Silo.from_env(actors=[Cart], storage=f"{redis_url}?replicas=0", cluster=cluster_name) as silo:
        assert silo.owner("Cart", "ann") == silo.silo_id


@pytest.mark.parametrize("has_store", [True, False])
async def test_a_state_may_have_the_size_that_its_silo_allows(has_store: bool, tmp_path: Path, cluster_name: str):
    membership, storage = f"memory://{cluster_name}", f"sqlite:{tmp_path}/states.db" if has_store else None
    async with quark.Silo("a", membership=membership, actors=[Log], storage=storage, max_state=20) as one:
        log = one.actor(Log, "1")
        assert await log.add("sixteen letters.") == ["sixteen letters."]
        with pytest.raises(quark.PayloadTooLargeError, match="has 24 bytes, .* 20"):
            await log.add("x")
        assert await log.read() == ["sixteen letters."]


@pytest.mark.parametrize("how, left", [("not awaited", ["first"]), ("cancelled", ["first"]), ("undone", [])])
async def test_the_end_of_a_turn_waits_for_its_saves(how: str, left: Any, silo: Any, tmp_path: Path):
    url = f"sqlite:{tmp_path}/states.db"
    async with silo(Log, storage=url) as one:
        assert await one.actor(Log, "1").save_badly(how) == left
    async with silo(Log, storage=url) as one:
        assert await one.actor(Log, "1").read() == left


class LateLog(Log):
    save_every = 3600.0


class PlainLateLog(PlainLog):
    save_every = 3600.0

    def add(self, text: str) -> None:
        self.state.append(text)


@pytest.mark.parametrize("kind", [LateLog, PlainLateLog])
async def test_a_class_that_saves_later_stores_its_states_when_asked_and_at_the_end(kind: Any, silo: Any, tmp_path: Path):
    url = f"sqlite:{tmp_path}/states.db"
    stored = functools.partial(_quark.Store(url, "quark").load, kind.__name__, "1")
    async with silo(kind, storage=url) as one:
        log = one.actor(kind, "1")
        await log.add("a")
        assert await log.read() == ["a"] and stored() is None
        with pytest.raises(quark.HandlerFailedError, match="after the save"):
            await log.save_and_fail()
        assert stored()[-1] == b'["a","saved"]'
        await log.add("b")
        assert stored()[-1] == b'["a","saved"]'
    assert stored()[-1] == b'["a","saved","b"]'


# Arguments


async def test_a_store_that_cannot_be_used_is_reported_by_the_start(silo: Any, tmp_path: Path):
    with pytest.raises(quark.StorageUnavailableError, match="storage=.*missing/states.db"):
        await silo(Log, storage=f"sqlite:{tmp_path}/missing/states.db").start()
    with pytest.raises(quark.InvalidArgumentError, match="storage=.*must be .*sqlite:PATH"):
        silo(Log, storage="states.db")


@pytest.mark.parametrize("kind", [quark.Silo, blocking.Silo])
def test_storage_without_actors_is_an_error(kind: Any):
    with pytest.raises(quark.InvalidArgumentError, match=r"storage .* but actors=\[…\] is missing"):
        kind("a", membership="memory://x", storage="sqlite:states.db", handler=lambda request: b"")


def test_blocking_silos_have_stores_too(storage: str, cluster_name: str):
    for count in (1, 2):
        membership = f"memory://{cluster_name}"
        with blocking.Silo("a", membership=membership, cluster=cluster_name, actors=[PlainLog], storage=storage) as one:
            assert one.actor(PlainLog, "1").add_beside("x") == ["x"] * count


# Versions


@dataclasses.dataclass
class First:
    name: str = ""


@dataclasses.dataclass
class Second:
    words: List[str] = dataclasses.field(default_factory=list)
    colour: str = "red"


class Old(quark.Actor[First]):
    type_name = "Named"

    async def rename(self, name: str) -> None:
        self.state.name = name

    async def get(self) -> str:
        return self.state.name


class New(quark.Actor[Second]):
    type_name, schema = "Named", 2

    def upgrade(self, schema: int, data: Dict[str, Any]) -> Any:
        assert self.id == "1"
        return {"words": data["name"].split()} if schema == 1 else None

    async def add(self, word: str) -> List[str]:
        self.state.words.append(word)
        return self.state.words

    async def get(self) -> List[str]:
        return self.state.words

    @quark.interleaved
    async def peek(self) -> List[str]:
        return self.state.words


class BackAgain(Old):
    type_name = "Named"

    def upgrade(self, schema: int, data: Dict[str, Any]) -> First:
        return First(" ".join(data["words"]))


async def test_a_state_of_another_schema_is_upgraded_or_left_alone(silo: Any):
    async with silo(Old) as one:
        await one.actor(Old, "1").rename("Ann Lee")
    async with silo(New) as one:
        named = one.actor(New, "1")
        assert await named.get() == await named.peek() == ["Ann", "Lee"]
        assert await named.add("Ray") == await named.peek() == ["Ann", "Lee", "Ray"]
    async with silo(Old) as one:
        with pytest.raises(quark.ActivationFailedError, match="Named: the stored state has schema 2, the class has 1"):
            await one.actor(Old, "1").get()
    async with silo(BackAgain) as one:
        assert await one.actor(BackAgain, "1").get() == "Ann Lee Ray"


async def test_a_state_that_moves_in_memory_has_its_schema(cluster_name: str):
    url = f"memory://{cluster_name}"
    async with quark.Silo("a", membership=url, actors=[Old]) as a:
        await a.actor(Old, "1").rename("Ann Lee")
        async with quark.Silo("b", membership=url, actors=[New]) as b:
            await asyncio.wait_for(a.stop(), LIMIT)
            assert await b.actor(New, "1").get() == ["Ann", "Lee"]


class NewField(quark.Actor[Second]):
    type_name = "Coloured"

    async def paint(self, colour: str) -> str:
        before, self.state.colour = self.state.colour, colour
        return before


@dataclasses.dataclass
class WithoutColour:
    words: List[str] = dataclasses.field(default_factory=list)


class OldField(quark.Actor[WithoutColour]):
    type_name = "Coloured"

    async def add(self, word: str) -> int:
        self.state.words.append(word)
        return len(self.state.words)


async def test_fields_that_a_version_does_not_know_are_kept(silo: Any):
    async with silo(NewField) as one:
        await one.actor(NewField, "1").paint("blue")
    async with silo(OldField) as one:
        assert [await one.actor(OldField, "1").add("x") for _ in range(2)] == [1, 2]
    async with silo(NewField) as one:
        assert await one.actor(NewField, "1").paint("green") == "blue"


class Farewell(quark.Actor[List[str]]):
    async def get(self) -> List[str]:
        return self.state

    async def leave(self) -> None:
        self.deactivate()

    async def on_deactivate(self, reason: str) -> None:
        self.state.append(reason)


async def test_what_the_end_of_an_actor_changes_is_stored(silo: Any):
    async with silo(Farewell) as one:
        assert await one.actor(Farewell, "1").get() == []
        await one.actor(Farewell, "1").leave()
        assert await one.actor(Farewell, "1").get() == ["idle"]
    async with silo(Farewell) as one:
        assert await one.actor(Farewell, "1").get() == ["idle", "stopped"]


class Ledger(quark.Actor[int]):
    lines = quark.Map[int, int]()

    async def line(self, number: int) -> Any:
        return await self.lines.get(number)

    async def set_line(self, number: int) -> None:
        self.lines[number] = 1


@pytest.mark.slow
async def test_an_outage_is_logged_in_a_few_lines_and_named_as_over(cluster_name: str, caplog: Any, monkeypatch: Any):
    monkeypatch.setattr(quark._runtime.logging, "_next_outage_line", 0.0)
    with OwnRedis("--appendonly", "yes") as redis:
        async with quark.Silo("a", membership="memory://outage", storage=redis.url, cluster=cluster_name, actors=[Ledger]) as silo:
            await silo.actor(Ledger, "0").set_line(0)
            redis.kill()
            calls = [silo.actor(Ledger, who).line(1) for who in [*["0"] * 3, *map(str, range(1, 30))]]
            assert all(isinstance(error, quark.QuarkError) for error in await asyncio.gather(*calls, return_exceptions=True))
            await until("the health names the outage", lambda: "storage" in (silo.health.reason or ""))
            redis.start()
            await silo.actor(Ledger, "new", retry=True).set_line(1)
            await until("the health names its end", lambda: "writes have succeeded since" in (silo.health.reason or ""))
    lines = [record for record in caplog.records if record.name == "quark.handler"]
    assert not any(record.exc_info for record in lines)
    assert 1 <= sum("did not start" in record.getMessage() for record in lines) < 10
    assert any("failed, as others may" in record.getMessage() for record in lines)
