"""Interleaved methods: their copy of the state, the turns that they take, and the tasks that they begin."""

import asyncio
import contextlib
import contextvars
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any, AsyncIterator, Awaitable, Callable, Dict, List

import pytest

import quark
from quark._actors import interleaving
from quark._actors.base import Actor
from quark._actors.interleaving import interleaved
from fake_silos import BlockingSilo, Silo
from support import LIMIT, until


class Room(Actor[List[str]]):
    """Has `async def` and `def` methods."""

    events: Dict[str, asyncio.Event] = {}
    asking: Any = None

    async def say(self, text: str, until: str = "") -> None:
        self.state.append(text)
        if until:
            await self.events[until].wait()

    @interleaved
    async def read(self) -> List[str]:
        return self.state

    @interleaved
    async def read_at(self, event: str) -> List[Any]:
        before = list(self.state)
        await self.events[event].wait()
        return [before, self.state]

    @interleaved
    async def say_twice(self, text: str, error: str = "") -> List[Any]:
        Room.asking = asyncio.current_task()
        async with self.turn():
            self.state.append(text)
        seen = [list(self.state)]
        try:
            async with self.turn():
                self.state = ["replaced"]
                if error:
                    raise ValueError(error)
        except ValueError:
            pass
        return [*seen, self.state]

    @interleaved
    async def say_after(self, event: str, text: str) -> None:
        Room.asking = asyncio.current_task()
        await self.events[event].wait()
        async with self.turn():
            self.state.append(text)

    @interleaved
    def say_from_thread(self, text: str) -> List[str]:
        with self.turn():
            self.state.append(text)
            assert threading.current_thread() is not threading.main_thread()
        return self.state

    def say_in_turn(self, text: str) -> None:
        self.state.append(text)

    @interleaved
    async def misuse(self, how: str) -> None:
        if how == "with":
            with self.turn():
                pass
        elif how == "set":
            self.state = []
        elif how == "delete":
            self.delete()

    async def turn_in_turn(self) -> None:
        async with self.turn():
            pass


@pytest.fixture
async def room() -> Any:
    Room.events = {name: asyncio.Event() for name in "abc"}
    Room.asking = None
    room = Silo(Room).actor(Room, "1")
    assert await room.read() == []
    return room


async def test_an_interleaved_method_waits_for_no_turn_and_sees_a_copy_of_what_is_stored(room: Any):
    await room.say("one")
    turn = asyncio.ensure_future(room.say("two", until="a"))
    assert [await room.read(), await room.read()] == [["one"], ["one"]]
    reader = asyncio.ensure_future(room.read_at("b"))
    assert await room.read() == ["one"]
    Room.events["a"].set()
    await turn
    Room.events["b"].set()
    assert await reader == [["one"], ["one", "two"]], "it sees what was stored meanwhile"


async def test_an_interleaved_method_changes_the_state_in_turns_that_store_or_undo(room: Any):
    assert await room.say_twice("one", error="undone") == [["one"], ["one"]]
    assert await room.say_twice("two") == [["one", "two"], ["replaced"]]
    assert await room.say_from_thread("three") == ["replaced", "three"]
    # More interleaved calls than threads. They do not starve the turns, which have a separate pool.
    await asyncio.gather(*(call("x") for call in (room.say_from_thread, room.say_in_turn, room.say) for _ in range(40)))
    assert len(await room.read()) == 122
    mailbox = room._caller.mailbox("Room", "1")
    assert [failed[1:] for failed in mailbox.failed] == [(True, True)], "the method itself caught the error"


def test_waiting_interleaved_methods_leave_threads_to_turns():
    together = threading.Barrier(8, timeout=LIMIT)  # As many as the silo has threads.

    class Counter(Actor[int]):
        @interleaved
        def count(self) -> None:
            together.wait()
            with self.turn():
                self.state += 1

        def total(self) -> int:
            return self.state

    silo = BlockingSilo(Counter)
    silo.actor(Counter, "1").total()
    for reply in [silo.send("Counter", "1", "count") for _ in range(40)]:
        reply.result(LIMIT)
    assert silo.actor(Counter, "1").total() == 40


class Wordless(Exception):
    def __str__(self) -> str:
        raise RuntimeError

    __repr__ = __str__


class WithoutMessage(quark.HandlerFailedError):
    def __init__(self) -> None: ...


@pytest.mark.parametrize(
    "error, text",
    [
        (Wordless(), "Wordless: its __str__ raised RuntimeError"),
        (WithoutMessage(), "WithoutMessage: its __str__ raised AttributeError"),
        (quark.HandlerFailedError("caf\udce9"), r"caf\udce9"),
    ],
)
def test_a_turn_ends_whatever_the_text_of_its_error(error: Exception, text: str):
    class Failing(Actor[int]):
        @interleaved
        def beside(self) -> None:
            with self.turn():
                self.state += 1
                raise error

        def turn_itself(self) -> None:
            self.state += 1
            raise error

        def total(self) -> int:
            return self.state

    silo = BlockingSilo(Failing)
    actor = silo.actor(Failing, "1")
    assert actor.total() == 0
    for call in (actor.beside, actor.turn_itself):
        with pytest.raises(quark.HandlerFailedError) as caught:
            call()
        assert caught.value.message == text and actor.total() == 0
    assert [failed[0] for failed in silo.mailbox("Failing", "1").failed] == [text] * 3


@pytest.mark.parametrize("moment", ["while it waits", "just before the turn", "just after it"])
async def test_a_cancelled_method_gives_up_the_turn_it_asked_for(room: Any, monkeypatch: Any, moment: str):
    give = interleaving.Turn.give

    def give_and_cancel(ticket: Any, *arguments: Any) -> Any:
        if moment == "just before the turn":
            Room.asking.cancel()
        following = give(ticket, *arguments)
        Room.asking.cancel()
        return following

    monkeypatch.setattr(interleaving.Turn, "give", give_and_cancel)
    turn = asyncio.ensure_future(room.say("one", until="a"))
    waiting = asyncio.ensure_future(room.say_twice("never"))
    await until("the method asks for a turn", lambda: len(room._caller.mailbox("Room", "1").waiting) == 1)
    if moment == "while it waits":
        Room.asking.cancel()
        with pytest.raises(quark.HandlerFailedError, match="CancelledError"):
            await waiting
    Room.events["a"].set()
    await turn
    if not waiting.done():
        with pytest.raises(quark.HandlerFailedError, match="CancelledError"):
            await waiting
    await asyncio.wait_for(room.say("two"), LIMIT)
    assert await room.read() == ["one", "two"]


async def test_turns_are_refused_where_they_would_wait_for_ever(room: Any):
    for call, message in (
        (room.misuse("with"), "`with self.turn.*` would block the event loop; use `async with`"),
        (room.misuse("set"), "state can be set only in a turn"),
        (room.misuse("delete"), "delete.* works only in a turn"),
        (room.turn_in_turn(), "turn.* is for interleaved methods; the others are turns"),
    ):
        with pytest.raises(quark.HandlerFailedError, match=f"RuntimeError: (<Room '1'>: )?{message}"):
            await call


async def test_an_interleaved_method_gets_no_turn_after_its_actor_was_replaced(room: Any):
    waiting = asyncio.ensure_future(room.say_after("a", "three"))
    await until("the method begins", lambda: Room.asking is not None)
    with pytest.raises(quark.HandlerFailedError):
        await room.say("one", until="nobody knows")
    await room.say("two")
    Room.events["a"].set()
    with pytest.raises(quark.HandlerFailedError, match="NotRunningError: .*<Room '1'> gives no turn: it has ended"):
        await waiting
    assert await room.read() == ["two"]


class Flushing(Actor[int]):
    """Begins tasks and threads within the turns of its interleaved methods."""

    lines = quark.Log[int]()
    left: Any = None

    @interleaved
    async def after_the_turn(self, error: str) -> List[Any]:
        with contextlib.suppress(ValueError):
            async with self.turn():
                self.state += 1
                task = asyncio.create_task(self._flush())
                if error:
                    raise ValueError(error)
        return await task

    async def _flush(self) -> List[Any]:
        async with self.turn():
            self.state += 10
            self.lines.append(self.state)
        return [self.state, await self.lines.last(5)]

    @interleaved
    async def only_reading(self) -> List[Any]:
        async def read() -> List[Any]:
            with pytest.raises(RuntimeError, match="state can be set only in a turn"):
                self.state = 5
            return [self.state, await self.lines.last(5)]

        stored = asyncio.Event()
        async with self.turn():
            self.state += 1
            self.lines.append(self.state)
            task = asyncio.create_task(later(stored, read))
        stored.set()
        return await task

    @interleaved
    def on_a_thread(self) -> int:
        def flush() -> int:
            with self.turn():
                self.state += 10
            return self.state

        with self.turn():
            self.state += 1
            context = contextvars.copy_context()
        with ThreadPoolExecutor(1) as threads:
            return threads.submit(context.run, flush).result()

    @interleaved
    async def during_the_turn(self) -> None:
        async with self.turn():
            await asyncio.create_task(self._flush())

    @interleaved
    async def leave_tasks(self) -> None:
        async def read() -> int:
            return self.state

        go = asyncio.Event()
        async with self.turn():
            self.state += 1
            inside = asyncio.create_task(later(go, read))
        Flushing.left = go, [inside, asyncio.create_task(later(go, read))]


async def later(event: asyncio.Event, work: Callable[[], Awaitable[Any]]) -> Any:
    await event.wait()
    return await work()


@pytest.fixture
async def flushing(quark_cluster) -> AsyncIterator[Any]:
    async with quark_cluster.silo("a", actors=[Flushing]) as silo:
        yield silo.actor(Flushing, "1")


@pytest.mark.parametrize("error, count", [("", 11), ("undone", 10)])
async def test_a_task_begun_in_a_turn_takes_turns_after_it(flushing: Any, error: str, count: int):
    assert await flushing.after_the_turn(error) == [count, [count]]


async def test_a_task_begun_in_a_turn_reads_like_its_method_after_it(flushing: Any):
    assert await flushing.only_reading() == [1, [1]]


async def test_a_thread_with_the_context_of_a_turn_takes_turns_after_it(flushing: Any):
    assert await flushing.on_a_thread() == 11


async def test_a_task_cannot_take_a_turn_while_the_turn_that_began_it_may_wait_for_it(flushing: Any):
    with pytest.raises(quark.HandlerFailedError, match="turns do not nest"):
        await flushing.during_the_turn()


async def test_tasks_that_outlive_an_interleaved_method_get_no_default_in_place_of_the_state(flushing: Any):
    await flushing.leave_tasks()
    go, tasks = Flushing.left
    go.set()
    for task in tasks:
        with pytest.raises(RuntimeError, match="state is available only in its methods"):
            await task
