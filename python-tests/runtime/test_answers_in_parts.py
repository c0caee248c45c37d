"""Answers in parts: methods and handlers that yield, and the loops of their callers."""

import asyncio
import dataclasses
import threading
from typing import Any, AsyncIterator, Dict, Iterator, List

import pytest
import quark
from support import LIMIT, until

ENDED: List[str] = []


@dataclasses.dataclass
class History:
    lines: List[str] = dataclasses.field(default_factory=list)


class Chat(quark.Actor[History]):
    async def ask(self, text: str, words: int = 3) -> AsyncIterator[str]:
        try:
            for number in range(words):
                yield f"{text} {number}"
                await asyncio.sleep(0)
            async with self.turn():
                self.state.lines.append(text)
        finally:
            ENDED.append(text)

    async def follow(self) -> AsyncIterator[str]:
        yield "ready"
        while not self.state.lines:
            await asyncio.sleep(0.001)
        yield self.state.lines[0]

    async def wait(self, in_turn: bool) -> AsyncIterator[str]:
        try:
            yield "ready"
            if in_turn:
                async with self.turn():
                    await asyncio.sleep(0.1)  # The reader leaves meanwhile.
                    self.state.lines.append("written")
            await asyncio.Event().wait()
        finally:
            ENDED.append("wait")

    async def add(self, line: str) -> None:
        self.state.lines.append(line)

    async def lines(self) -> List[str]:
        return self.state.lines

    async def fail(self) -> AsyncIterator[Dict[str, int]]:
        yield {"one": 1}
        raise ValueError("broken")


@pytest.fixture
async def silo() -> AsyncIterator[quark.Silo]:
    ENDED.clear()
    async with quark.Silo("a", membership="memory://parts", actors=[Chat], default_timeout=5.0) as silo:
        yield silo


async def test_a_method_that_yields_is_read_with_async_for(silo: quark.Silo) -> None:
    ann = silo.actor(Chat, "ann")
    assert [word async for word in ann.ask("hello")] == ["hello 0", "hello 1", "hello 2"]
    assert [word async for word in ann.ask("none", words=0)] == []
    assert len([word async for word in ann.ask("many", words=20_000)]) == 20_000
    assert await ann.lines() == ["hello", "none", "many"]
    async with quark.Client(membership="memory://parts") as client:
        assert [word async for word in client.actor("Chat", "ann").ask.parts("hi", words=1)] == ["hi 0"]
        assert await client.actor("Chat", "ann").lines() == ["hello", "none", "many", "hi"]


@pytest.mark.slow
async def test_a_stream_whose_silo_is_gone_says_so_although_another_serves_the_type(quark_cluster: Any) -> None:
    async with quark_cluster.silo("a", actors=[Chat]) as first, quark_cluster.client() as client:
        parts = client.actor(Chat, "ann").wait(False).__aiter__()
        assert await parts.__anext__() == "ready"
        quark_cluster.kill(first)
        async with quark_cluster.silo("b", actors=[Chat]):
            with pytest.raises(quark.ConnectionLostError, match="silo a has left the cluster during its stream"):
                await parts.__anext__()


async def test_turns_go_on_beside_parts(silo: quark.Silo) -> None:
    ann = silo.actor(Chat, "ann")
    followed = []
    async for line in ann.follow():
        followed.append(line)
        await ann.add("hello")
    assert followed == ["ready", "hello"]


async def test_leaving_the_loop_ends_the_method_at_its_yield(silo: quark.Silo) -> None:
    kept = silo.actor(Chat, "ann").ask("endless", words=10**9)
    async for _ in kept:
        break
    await until("the method ends", lambda: ENDED == ["endless"])
    assert await silo.actor(Chat, "ann").lines() == []

    async def read() -> None:
        async for _ in silo.actor(Chat, "ann").ask("cancelled", words=10**9):
            pass

    reading = asyncio.ensure_future(read())
    await asyncio.sleep(0.01)
    reading.cancel()
    await until("the method ends", lambda: ENDED == ["endless", "cancelled"])


@pytest.mark.parametrize("in_turn", [False, True])
async def test_leaving_the_loop_ends_a_method_that_waits_but_no_turn(silo: quark.Silo, in_turn: bool) -> None:
    ann = silo.actor(Chat, "ann")
    async for _ in ann.wait(in_turn):
        break
    await until("the method ends", lambda: ENDED == ["wait"])
    assert await ann.lines() == ["written"] * in_turn


async def test_a_cancelled_wait_is_no_end(silo: quark.Silo) -> None:
    parts = silo.actor(Chat, "ann").follow().__aiter__()
    assert await parts.__anext__() == "ready"
    with pytest.raises(asyncio.TimeoutError):
        await asyncio.wait_for(parts.__anext__(), 0.05)
    with pytest.raises(quark.CallCancelledError):
        await parts.__anext__()


async def test_errors_tell_how_many_parts_came(silo: quark.Silo) -> None:
    got: List[Any] = []
    with pytest.raises(quark.HandlerFailedError, match=r"ValueError: broken \(after 1 part\)"):
        async for part in silo.actor(Chat, "ann").fail():
            got.append(part)
    assert got == [{"one": 1}]
    with pytest.raises(TypeError, match="async for"):
        await silo.actor(Chat, "ann").ask("hello")  # type: ignore[misc]
    with pytest.raises(quark.InvalidArgumentError, match="Chat.ask answers in parts"):
        await silo.call("Chat", "ann", "ask", b'["hello"]')
    with pytest.raises(quark.InvalidArgumentError, match="words"):
        async for _ in silo.actor(Chat, "ann").ask("hello", words="many"):  # type: ignore[arg-type]
            pass


async def test_handlers_send_parts_or_yield_them() -> None:
    async def handle(request: quark.Request) -> bytes:
        for number in range(3):
            await request.send_part(b"%d" % number)
        return b"end"

    async def give(request: quark.Request) -> AsyncIterator[bytes]:
        yield request.payload
        yield request.payload.upper()

    def give_on_thread(request: quark.Request) -> Iterator[bytes]:
        for _ in range(5_000):
            yield request.payload

    handlers = {"Sender": handle, "Giver": give, "Thread": give_on_thread}
    async with quark.Silo("a", membership="memory://parts-raw", handlers=handlers) as silo:
        assert [part async for part in silo.call_stream("Sender", "1", "go")] == [b"0", b"1", b"2", b"end"]
        assert [part async for part in silo.call_stream("Giver", "1", "go", b"x")] == [b"x", b"X"]
        assert [part async for part in silo.call_stream("Thread", "1", "go", b"x")] == [b"x"] * 5_000


async def test_a_slow_reader_makes_the_method_wait() -> None:
    sent = 0

    async def give(request: quark.Request) -> AsyncIterator[bytes]:
        nonlocal sent
        while True:
            yield bytes(10_000)
            sent += 1

    async with quark.Silo("a", membership="memory://parts-slow", handlers={"Giver": give}) as silo:
        parts = silo.call_stream("Giver", "1", "go").__aiter__()
        await parts.__anext__()
        before = -1
        while sent != before:
            before = sent
            await asyncio.sleep(0.05)
        assert 20 < sent < 200
        for _ in range(1_000):
            await parts.__anext__()
        assert sent > 900
        del parts


class Log(quark.Actor):
    def count(self, most: int) -> Iterator[int]:
        yield from range(most)


def test_blocking_programs_read_parts_with_for() -> None:
    with quark.blocking.Silo("a", membership="memory://parts-blocking", actors=[Log]) as silo:
        assert list(silo.actor(Log, "1").count(3_000)) == list(range(3_000))
        for number in silo.actor(Log, "1").count(10**9):
            if number == 10:
                break
        threads = [threading.Thread(target=lambda: list(silo.actor(Log, "2").count(100))) for _ in range(10)]
        [thread.start() for thread in threads]
        [thread.join(LIMIT) for thread in threads]
        assert not any(thread.is_alive() for thread in threads)


async def test_the_actor_types_of_quark_itself_take_no_handler() -> None:
    with pytest.raises(quark.InvalidArgumentError, match='"quark.silo": is an actor type of Quark itself'):
        await quark.Silo("a", membership="memory://reserved", handlers={"quark.silo": lambda request: b""}).start()
