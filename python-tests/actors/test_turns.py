"""Turns of actors: storing and undoing their changes, and the tasks that they run in."""

import asyncio
from typing import Any, List

import pytest

import quark
from quark._actors.base import Actor
from quark._actors.interleaving import interleaved
from fake_silos import Basket, BlockingSilo, Cart, Fragile, Shelf, Silo


@pytest.mark.parametrize("has_factory", [False, True], ids=["eager tasks", "tasks of the program"])
async def test_turns_do_not_overlap_and_their_changes_are_stored(has_factory: bool):
    created: List[str] = []

    def create_task(loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> "asyncio.Task[Any]":
        created.append(coroutine.__qualname__)
        return asyncio.Task(coroutine, loop=loop, **options)

    asyncio.get_running_loop().set_task_factory(create_task if has_factory else None)
    silo = Silo(Cart)
    cart, mailbox = silo.actor(Cart, "ann"), silo.mailbox("Cart", "ann")
    assert await cart.total() == 0 and mailbox.saved == []
    assert sorted(await asyncio.gather(*(cart.add("apple") for _ in range(10)))) == list(range(1, 11))
    assert await cart.total() == 10 and mailbox.saved[-1] == b'\xc1quark{}\xc1{"items":{"apple":10}}'
    assert len(mailbox.saved) == 10, "total() changes nothing"
    assert any("run_on_loop" in name for name in created) == has_factory


def test_a_failed_turn_changes_nothing_and_replaces_the_actor_only_if_it_had_changed_the_state():
    silo = BlockingSilo(Fragile)
    actor, mailbox = silo.actor(Fragile, "1"), silo.mailbox("Fragile", "1")
    actor.change(1)
    first = mailbox.object
    with pytest.raises(quark.HandlerFailedError, match="ValueError: unchanged"):
        actor.fail()
    assert actor.identity() == [id(first), {"a": 1}]
    with pytest.raises(quark.HandlerFailedError, match="ValueError: broken"):
        actor.change(2, "broken")
    assert actor.identity()[1] == {"a": 1} and mailbox.object is not first
    assert mailbox.failed == [("ValueError: unchanged", False, False), ("ValueError: broken", True, False)]


def test_a_state_that_could_not_be_read_back_is_not_stored():
    silo = BlockingSilo(Fragile)
    actor, mailbox = silo.actor(Fragile, "1"), silo.mailbox("Fragile", "1")
    with pytest.raises(quark.HandlerFailedError, match="state Basket.* cannot be stored: expected int, got str, at"):
        actor.change("two")
    assert (mailbox.saved, actor.identity()[1]) == ([], {})


def test_reading_does_not_rewrite_what_another_version_of_the_program_stored():
    silo = BlockingSilo(Shelf, Fragile)
    mailbox = silo.mailbox("Fragile", "1")
    mailbox.state = b'{"items": {"a": 1}, "colour": "red"}'
    assert silo.actor(Fragile, "1").identity()[1] == {"a": 1} and mailbox.saved == []
    silo.mailbox("Shelf", "1").state = b'{"items": 3}'
    with pytest.raises(quark.HandlerFailedError, match="Shelf: the stored state cannot be read: expected object"):
        silo.actor(Shelf, "1").add("apple")


class Leaving(Actor[Basket]):
    async def leave_task(self) -> None:
        self.later = asyncio.get_running_loop().create_task(self._change())
        self.state.items["task"] = 1

    async def _change(self) -> str:
        await self.silo.actor(Leaving, self.id).total()
        with pytest.raises(RuntimeError, match="<Leaving '1'>: state is available only in its methods"):
            self.state.items["late"] = 2
        return "refused"

    async def total(self) -> int:
        return len(self.state.items)

    async def wait(self) -> str:
        return await self.later


async def test_tasks_that_a_turn_leaves_behind_cannot_change_the_state():
    silo = Silo(Leaving)
    actor = silo.actor(Leaving, "1")
    await actor.leave_task()
    assert await actor.wait() == "refused" and await actor.total() == 1


def task_of_a_library() -> Any:
    return asyncio.current_task()


class Tasks(Actor[int]):
    """Notes the task that a library sees in each of its steps, none of which waits."""

    seen: List[Any] = []

    async def on_activate(self) -> None:
        self._note()

    async def turn_method(self) -> None:
        self._note()

    @interleaved
    async def interleaved_method(self) -> None:
        self._note()

    async def send(self) -> None:
        self.enqueue(self.turn_method)

    def _note(self) -> None:
        task = task_of_a_library()
        self.seen.append((task, task.done()))


async def test_each_method_has_a_running_task_of_its_own_even_without_await(quark_cluster, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(Tasks, "seen", [])
    async with quark_cluster.silo("a", actors=[Tasks]) as silo:
        for actor in (silo.actor(Tasks, "ann"), silo.actor(Tasks, "bob")):
            await asyncio.gather(actor.turn_method(), actor.turn_method(), actor.interleaved_method(), actor.send())
        await quark_cluster.settle()
    tasks = {task for task, _ in Tasks.seen}
    assert len(tasks) == len(Tasks.seen) == 10 and asyncio.current_task() not in tasks
    assert not any(was_done for _, was_done in Tasks.seen)
