"""Reminders: scheduled calls that outlive an actor's activation. Most tests move the clock of the cluster."""

import asyncio
import logging
from datetime import timedelta
from pathlib import Path
from typing import Any, List

import pytest

import quark
from quark import blocking
from quark.testing import Cluster
from support import run_child


class Order(quark.Actor[List[str]]):
    """Appends the text of each reminder that fires to its state."""

    async def remind_me(self, text: str, after: Any = None, every: Any = None, name: Any = None) -> None:
        self.remind("_note", after, every, args=(text,), name=name)

    async def remind_and_await(self, text: str) -> None:
        await self.remind("_note", after=1.0, args=[text])
        await self.save()
        raise ValueError("after the save")

    async def remind_and_fail(self) -> None:
        self.remind("_note", after=1.0, args=("never",))
        raise ValueError("no")

    @quark.interleaved
    async def remind_in_a_turn_and_fail(self) -> None:
        async with self.turn():
            self.remind("_note", after=1.0, args=("never",))
            raise ValueError("no")

    async def remind_in_vain(self, method: Any, after: Any, every: Any, args: Any, name: Any) -> None:
        self.remind(method, after=after, every=every, args=args, name=name)

    async def forget(self, name: str) -> None:
        self.cancel_reminder(name)

    async def clear(self) -> None:
        self.delete()

    async def notes(self) -> List[str]:
        return self.state

    async def _note(self, text: str, more: str = "") -> None:
        request = quark.current_request()
        assert request is not None and request.reminder is not None
        name, due, missed = request.reminder
        assert name == (text if text == "named" else "_note")
        assert timedelta(0) <= quark.now() - due - timedelta(seconds=60 * missed) < timedelta(seconds=60)
        self.state.append(f"{text}, {missed} missed" if missed else text)
        if text == "fails" and len(self.state) < 3:
            await self.save()
            raise ValueError("not yet")


class PlainOrder(quark.Actor[List[str]]):
    encoding = "msgpack"

    def remind_me(self, text: str) -> None:
        self.remind("note", after=60.0, args=(text,))

    def note(self, text: str) -> None:
        self.state.append(text)

    def notes(self) -> List[str]:
        return self.state


async def test_a_reminder_calls_its_actor_even_if_its_silo_was_killed(quark_cluster: Cluster):
    async with quark_cluster.silo("a", actors=[Order]) as a:
        b = quark_cluster.silo("b", actors=[Order])
        await b.start()
        for actor_id in range(10):
            await a.actor(Order, str(actor_id)).remind_me("x", after=3600.0)
        quark_cluster.kill(b)
        await quark_cluster.advance(hours=2)
        assert [await a.actor(Order, str(actor_id)).notes() for actor_id in range(10)] == [["x"]] * 10


async def test_a_reminder_that_repeats_comes_once_after_a_downtime(quark_cluster: Cluster):
    async with quark_cluster.silo("a", actors=[Order]) as silo:
        await silo.actor(Order, "1").remind_me("x", every=60)
        await quark_cluster.advance(minutes=2)
    await quark_cluster.advance(minutes=10)
    async with quark_cluster.silo("a", actors=[Order]) as silo:
        await quark_cluster.advance(minutes=1)
        assert await silo.actor(Order, "1").notes() == ["x", "x", "x, 9 missed", "x"]
        await silo.actor(Order, "1").forget("_note")
        await quark_cluster.advance(hours=1)
        assert len(await silo.actor(Order, "1").notes()) == 4


async def test_a_reminder_is_stored_with_its_turn_or_not_at_all(quark_cluster: Cluster):
    async with quark_cluster.silo("a", actors=[Order]) as silo:
        order = silo.actor(Order, "1")
        for method, arguments in ((order.remind_and_fail, ()), (order.remind_and_await, ("saved",))):
            with pytest.raises(quark.HandlerFailedError):
                await method(*arguments)
        await order.remind_me("named", after=5.0, name="named")
        await quark_cluster.advance(10)
        assert await order.notes() == ["saved", "named"]
        await order.remind_me("fails", after=0)
        await quark_cluster.advance(10)
        assert await order.notes() == ["saved", "named", "fails"]
        await order.remind_me("x", after=5.0)
        await order.clear()
        await quark_cluster.advance(10)
        assert await order.notes() == []


def test_blocking_silos_have_reminders_too(tmp_path: Path):
    with Cluster() as cluster:
        options: Any = {"membership": cluster.url, "actors": [PlainOrder], "storage": f"sqlite:{tmp_path}/states.db"}
        with blocking.Silo("a", **options) as silo:
            silo.actor(PlainOrder, "1").remind_me("x")
        with blocking.Silo("a", **options) as silo:
            cluster.advance(minutes=1)
            assert silo.actor(PlainOrder, "1").notes() == ["x"]


async def test_a_reminder_comes_by_the_clock_of_the_system_too(redis_url: str, cluster_name: str):
    called = asyncio.Event()

    class Waiting(quark.Actor):
        async def wait(self) -> None:
            self.remind("_call", after=0.2)

        async def _call(self) -> None:
            called.set()

    options: Any = {"membership": f"memory://{cluster_name}", "cluster": cluster_name, "storage": redis_url}
    async with quark.Silo("a", actors=[Waiting], **options) as silo, quark.Silo("b", actors=[Waiting], **options):
        await silo.actor(Waiting, "1").wait()
        await asyncio.wait_for(called.wait(), 60)


async def test_a_reminder_that_fails_for_a_day_is_set_aside(quark_cluster: Cluster, caplog: pytest.LogCaptureFixture):
    class Failing(quark.Actor):
        calls = 0

        async def start(self) -> None:
            self.remind("fail", after=1.0)

        async def fail(self) -> None:
            Failing.calls += 1
            raise ValueError("no database")

    async with quark_cluster.silo("a", actors=[Failing]) as silo:
        await silo.actor(Failing, "1").start()
        caplog.set_level(logging.ERROR, "quark.handler")
        await quark_cluster.advance(hours=25)
        calls = Failing.calls
        assert 1_400 < calls < 1_500
        # Quark's log messages arrive asynchronously, from another thread.
        while not any("a reminder is set aside" in record.getMessage() for record in caplog.records):
            await asyncio.sleep(0.01)
        await quark_cluster.advance(hours=1)
        assert Failing.calls == calls


@pytest.mark.timeout(300)  # Starts some seven processes, one after another.
def test_a_reminder_that_keeps_ending_its_process_is_set_aside(tmp_path: Path):
    program = """
        import os, sys, time, quark
        from quark import _quark, blocking

        class Deadly(quark.Actor):
            def start(self) -> None:
                self.remind("_die", after=0)

            def _die(self) -> None:
                os._exit(7)

        url, what = sys.argv[1:]
        with blocking.Silo("a", membership="memory://a", actors=[Deadly], storage=url) as silo:
            if what == "start":
                silo.actor(Deadly, "1").start()
            while not (problem := _quark.Store(url, "quark").reminders(None, None)[0][-1]):
                time.sleep(0.05)
            print(problem)
        """
    url = f"sqlite:{tmp_path}/states.db"
    ended = [run_child(program, args=[url, "start"])]
    while ended[-1].returncode == 7 and len(ended) < 200:  # Crashes count once the reminder is 2 s late.
        ended.append(run_child(program, args=[url, "go on"]))
    assert ended[-1].stdout == "its worker has crashed during 5 calls in a row\n", ended[-1]
    assert len(ended) > 5


@pytest.mark.parametrize(
    "arguments, says",
    [
        ({"method": "_not"}, "method='_not': Order has no such method"),
        ({"args": ()}, "method='_note': .*text is missing"),
        ({"args": (1,)}, "method='_note': .*text=1"),
        ({"args": ("a", "b", "c")}, "one argument too many"),
        ({"args": ({1, object()},)}, "cannot be encoded"),
        ({"after": float("nan")}, "after=NaN: must be 0 or a positive"),
        ({"after": "soon"}, "after='soon': must be a number of seconds"),
        ({"after": None}, "needs after=, every= or both"),
        ({"every": 0.5}, "every=500ms: must be at least 1 s; timers have shorter intervals"),
        ({"name": ""}, "name=.*must have 1 to 1,024 bytes"),
    ],
)
async def test_reminders_that_cannot_work_are_refused_at_once(quark_cluster: Cluster, arguments: Any, says: str):
    class Direct(Order):
        """Passes `arguments` to `remind_in_vain` without a proxy, because some of them cannot be encoded."""

        async def try_it(self) -> None:
            await self.remind_in_vain(**{"method": "_note", "after": 1, "every": None, "args": ("x",), "name": None, **arguments})

    async with quark_cluster.silo("a", actors=[Direct]) as silo:
        with pytest.raises(quark.HandlerFailedError, match=says.replace("Order has", "Direct has")):
            await silo.actor(Direct, "1").try_it()


async def test_reminders_need_a_store(quark_cluster: Cluster):
    async with quark_cluster.silo("a", actors=[Order], storage=None) as silo:
        with pytest.raises(quark.HandlerFailedError, match="reminders need a store: give the silo storage="):
            await silo.actor(Order, "1").remind_me("x", after=1.0)


async def test_a_failed_turn_of_an_interleaved_method_sets_no_reminder(quark_cluster: Cluster):
    async with quark_cluster.silo("a", actors=[Order]) as silo:
        order = silo.actor(Order, "1")
        with pytest.raises(quark.HandlerFailedError):
            await order.remind_in_a_turn_and_fail()
        await quark_cluster.advance(minutes=1)
        assert await order.notes() == []


async def test_the_deactivation_of_an_actor_can_set_a_reminder_or_delete_the_state(quark_cluster: Cluster):
    class Session(quark.Actor[List[str]]):
        async def note(self, text: str) -> List[str]:
            self.state.append(text)
            return self.state

        async def on_deactivate(self, reason: str) -> None:
            if self.id == "deleted":
                self.delete()
            elif self.state == ["first"]:
                self.remind("note", after=60.0, args=("reminded",))

    async with quark_cluster.silo("a", actors=[Session]) as silo:
        deleted, kept = silo.actor(Session, "deleted"), silo.actor(Session, "kept")
        await asyncio.gather(deleted.note("first"), kept.note("first"))
        await quark_cluster.advance(hours=1)
        assert await deleted.note("last") == ["last"]
        assert await kept.note("last") == ["first", "reminded", "last"]
