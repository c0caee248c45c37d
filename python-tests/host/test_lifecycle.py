"""Starts and ends of actors, and the threads, contexts and event loops of their steps."""

import asyncio
import contextvars
import threading
from typing import Any, List

import pytest

import quark
from quark._actors.base import Actor
from quark._host import lifecycle
from quark._runtime import requests
from fake_silos import BlockingSilo, Cart, Fragile, Shelf, Silo
from support import LIMIT, until


class Living(Actor[List[str]]):
    """Its hooks are `def` functions beside an `async def` method."""

    log: List[Any] = []

    def on_activate(self) -> None:
        assert quark.current_request() is None and self.silo is not None
        self.state.append("activated")
        self.log.append(self.id)

    def on_deactivate(self, reason: str) -> None:
        self.log.append((reason, list(self.state)))

    async def leave(self, how: str, error: bool = False) -> None:
        self.state.append(how)
        getattr(self, how)()
        if error:
            raise ValueError

    def see(self) -> List[str]:
        assert quark.current_request().method_name == "see"
        return self.state


class LivingAsync(Living):
    async def on_activate(self) -> None:
        super().on_activate()

    async def on_deactivate(self, reason: str) -> None:
        super().on_deactivate(reason)


@pytest.mark.parametrize("kind", [Living, LivingAsync])
async def test_hooks_run_as_turns_around_the_methods(kind: Any):
    Living.log.clear()
    silo = Silo(kind)
    actor = silo.actor(kind, "ann")
    assert await actor.see() == ["activated"]
    await actor.leave("deactivate")
    seen = ["activated", "deactivate", "activated"]
    assert await actor.see() == seen
    with pytest.raises(quark.HandlerFailedError):
        await actor.leave("delete", error=True)  # Undone, and with it the deletion.
    assert await actor.see() == [*seen, "activated"]
    await actor.leave("delete")
    assert await actor.see() == ["activated"]
    ends = [entry for entry in Living.log if entry != "ann"]
    assert ends[:2] == [("idle", seen[:2]), ("failed", seen)] and ends[2][0] == "deleted" and len(ends) == 3


class Broken(Actor):
    def on_activate(self) -> None:
        raise OSError("no disk")

    def get(self) -> None: ...


async def test_the_error_of_a_start_reaches_those_who_wait(caplog: pytest.LogCaptureFixture):
    with pytest.raises(quark.HandlerFailedError, match="OSError: no disk"):
        BlockingSilo(Broken).actor(Broken, "1").get()
    assert "the start of Broken '1' failed" in caplog.text and "no disk" in caplog.text


tag: "contextvars.ContextVar[str]" = contextvars.ContextVar("tag", default="outside")


class Mixed(Actor):
    turn_timeout = 0.05

    async def on_loop(self) -> Any:
        before = tag.get()
        tag.set("of a turn")
        return [before, threading.current_thread() is threading.main_thread()]

    def on_thread(self) -> Any:
        before = tag.get()
        tag.set("of a turn")
        return [before, threading.current_thread() is threading.main_thread()]

    def leave(self, how: str) -> None:
        raise {"SystemExit": SystemExit, "StopIteration": StopIteration}[how]("5")

    async def interrupt(self) -> None:
        raise KeyboardInterrupt

    async def hang(self) -> None:
        await asyncio.get_running_loop().create_future()


async def test_def_methods_beside_coroutines_run_on_threads_each_turn_in_a_context_of_its_own():
    tag.set("of the silo")
    actor = Silo(Mixed).actor(Mixed, "1")
    tag.set("later")
    for _ in range(2):
        assert await actor.on_loop() == ["of the silo", True]
        assert await actor.on_thread() == ["of the silo", False]


async def test_exceptions_that_end_programs_or_iterations_end_only_the_turn():
    actor = Silo(Mixed).actor(Mixed, "1")
    with pytest.raises(quark.HandlerFailedError, match="SystemExit: 5"):
        await actor.leave("SystemExit")
    with pytest.raises(quark.HandlerFailedError, match="RuntimeError: Mixed.leave raised StopIteration"):
        await actor.leave("StopIteration")
    assert (await actor.on_loop())[1]


def test_ctrl_c_in_a_turn_ends_the_event_loop_and_fails_the_call():
    replies: List[Any] = []

    async def main() -> None:
        replies.append(Silo(Mixed).send("Mixed", "1", "interrupt"))
        await asyncio.sleep(LIMIT)

    with pytest.raises(KeyboardInterrupt):
        asyncio.run(main())
    assert replies[0].exception(0).message == "KeyboardInterrupt"


def test_a_child_forked_by_a_method_ends_with_it(monkeypatch: pytest.MonkeyPatch):
    ended: List[Any] = []
    monkeypatch.setattr(requests, "is_forked", lambda: True)
    monkeypatch.setattr(requests, "exit_child", ended.append)
    silo = BlockingSilo(Shelf, Fragile)
    silo.actor(Shelf, "1").add("apple")
    with pytest.raises(quark.HandlerFailedError):
        silo.actor(Fragile, "1").fail()
    assert [str(error) for error in ended] == ["None", "None", "None", "unchanged"], "two starts and two turns"


async def test_a_long_queue_lets_the_event_loop_do_other_work():
    silo = Silo(Cart)
    await silo.actor(Cart, "ann").total()
    others: List[int] = []

    def other_work() -> None:
        others.append(sum(call.done() for call in calls))
        if others[-1] < len(calls):
            silo.loop().call_soon(other_work)

    calls = [silo.send("Cart", "ann", "total") for _ in range(1000)]
    silo.loop().call_soon(other_work)
    await until("all calls end", lambda: others[-1:] == [1000])
    assert max(after - before for before, after in zip([0, *others], others)) <= 64
