"""Messages and jobs: work that is stored with a turn, and takes effect once."""

import asyncio
import functools
import threading
import time
from pathlib import Path
from typing import Any, AsyncIterator, Callable, Dict, List, Tuple, cast

import pytest

import quark
from quark import blocking
from quark.testing import Cluster
from support import until


def request() -> quark.Request:
    return cast(quark.Request, quark.current_request())


class Closed(quark.ActorError):
    since: int


#: What outlives the actors of a test: each run of a method that notes it, and the gates at which methods wait.
runs: List[Any] = []
gates: Dict[str, threading.Event] = {}


@pytest.fixture(autouse=True)
def fresh() -> None:
    runs.clear()
    gates.clear()


def gate(name: str) -> threading.Event:
    return gates.setdefault(name, threading.Event())


class Box(quark.Actor[List[str]]):
    """Collects texts. `act` runs a function of the test as a turn."""

    give_up_after = 600
    script: Callable[["Box"], Any]

    async def act(self) -> None:
        result = type(self).script(self)
        if asyncio.iscoroutine(result):
            await result

    async def put(self, text: str) -> None:
        runs.append((text, request().attempt, quark.operation_id()))
        self.state.append(text)
        if text == "refused":
            raise Closed(since=7)
        if text == "fails" and not gate("mended").is_set():
            raise ValueError("broken")
        if text == "waits":
            await until("the gate opens", gate("open").is_set)
        if text == "saves":
            await self.save()
        if text == "deletes":
            self.delete()

    async def texts(self) -> List[str]:
        return self.state

    @quark.interleaved
    async def peek(self) -> None:
        await type(self).script(self)

    async def stream(self) -> AsyncIterator[int]:
        yield 1

    async def _note(self, text: str = "note") -> None:
        self.state.append(text)

    async def _explain(self) -> None:
        error = request().cause
        self.state.append(f"closed since {error.since}" if isinstance(error, Closed) else repr(error))

    async def _forward(self) -> None:
        self.enqueue(self._box("b").put, "reminded")

    @quark.job
    async def work(self, name: str) -> None:
        runs.append((name, request().attempt, quark.operation_id(), self.silo.silo_id))
        async with self.turn():
            if f"{name} begun" not in self.state:
                self.state.append(f"{name} begun")
        if name == "refused":
            raise Closed(since=8)
        if name == "fails" and request().attempt < 3:
            raise ValueError("not yet")
        try:
            await until("the gate opens", lambda: not name.startswith("slow") or gate("open").is_set())
        except asyncio.CancelledError:
            gate(f"{name} cancelled").set()
            raise
        async with self.turn(last=True):
            self.state.append(f"{name} done")
        if name == "fails afterwards":
            raise ValueError("too late")

    def _box(self, name: str, **options: Any) -> "Box":
        return self.silo.actor(type(self), name, **options)


async def act(box: Box, script: Callable[[Box], Any], method: str = "act") -> None:
    Box.script = script
    await getattr(box, method)()


@pytest.fixture(params=["memory"])
async def silo(request: Any, quark_cluster: Cluster, tmp_path: Path) -> AsyncIterator[quark.Silo]:
    storage = quark_cluster.url if request.param == "memory" else f"sqlite:{tmp_path}/quark.db"
    async with quark_cluster.silo("a", actors=[Box], storage=storage) as running:
        yield running


on_both_stores = pytest.mark.parametrize("silo", ["memory", "sqlite"], indirect=True)


def owned_by(silo: quark.Silo) -> str:
    return next(name for name in map(str, range(1000)) if silo.owner("Box", name) == silo.silo_id)


def moving_to_b() -> str:
    ring = quark.HashRing()
    ring.add("a")
    ring.add("b")
    return next(name for name in map(str, range(1000)) if ring.owner(f"Box:{name}") == "b")


# ---- Messages ----


@on_both_stores
async def test_messages_arrive_in_order_and_only_if_their_turn_is_stored(quark_cluster: Cluster, silo: quark.Silo) -> None:
    def send(box: Box, texts: str) -> None:
        for text in texts:
            box.enqueue(box._box("b").put, text)
        box.enqueue(box._note, text=texts)
        if "x" in texts:
            raise Closed(1)

    a = silo.actor(Box, "a")
    await act(a, lambda box: send(box, "123"))
    with pytest.raises(Closed):
        await act(a, lambda box: send(box, "x"))
    await act(a, lambda box: box.enqueue(box.silo.actor("Box", "b").put, text="4"))
    await quark_cluster.settle()
    assert (await a.texts(), await silo.actor(Box, "b").texts()) == (["123"], ["1", "2", "3", "4"])


@on_both_stores
async def test_a_failing_message_holds_up_only_its_sender_and_keeps_its_id(quark_cluster: Cluster, silo: quark.Silo) -> None:
    b = silo.actor(Box, "b")
    await act(silo.actor(Box, "a"), lambda box: [box.enqueue(box._box("b").put, text) for text in ("fails", "behind")])
    await quark.enqueue(b.put, "other")
    await quark_cluster.settle()
    assert await b.texts() == ["other"]
    gate("mended").set()
    await quark_cluster.advance(60)
    assert await b.texts() == ["other", "fails", "behind"]
    failing = [run for run in runs if run[0] == "fails"]
    assert [run[1] for run in failing] == [1, 2]
    assert len({run[2] for run in failing}) == 1 and len({run[2] for run in runs}) == 3


@on_both_stores
async def test_on_error_gets_the_refusal_with_its_class_or_the_last_failure(quark_cluster: Cluster, silo: quark.Silo) -> None:
    a = silo.actor(Box, "a")
    await act(a, lambda box: [box.enqueue(box._box("b").put, text).on_error(box._explain) for text in ("refused", "fails", "ok")])
    await quark_cluster.settle()
    assert await a.texts() == ["closed since 7"]
    await quark_cluster.advance(minutes=30)
    await quark_cluster.settle()
    assert "HandlerFailedError" in (await a.texts())[1] and "ValueError: broken" in (await a.texts())[1]
    assert await silo.actor(Box, "b").texts() == ["ok"]


async def test_settle_names_a_message_that_is_set_aside_or_has_no_silo(quark_cluster: Cluster, silo: quark.Silo) -> None:
    await quark.enqueue(silo.actor(Box, "b").put, "refused")
    with pytest.raises(quark.HandlerFailedError, match="put to Box/b was set aside.*Closed: since=7"):
        await quark_cluster.settle()
    await quark.enqueue(silo.actor("Late", "1").put, "early")
    with pytest.raises(quark.NoSiloError, match="put to Late/1 waits"):
        await quark_cluster.settle()
    async with quark_cluster.silo("b", actors=[type("Late", (Box,), {})]):
        await quark_cluster.advance(60)
        assert await silo.actor("Late", "1").texts() == ["early"]


@pytest.mark.parametrize("settings", [{"save_every": 3600}, {"on_failure": "stop"}, {"on_failure": "restart"}, {"encoding": "msgpack"}])
async def test_messages_survive_a_kill_with_any_settings(quark_cluster: Cluster, settings: Dict[str, Any]) -> None:
    kind: Any = type("Box", (Box,), settings)

    def send(box: Box) -> None:
        box.state.append("sent")
        for text in ("1", "fails", "2"):
            box.enqueue(box._box("b").put, text)

    async with quark_cluster.silo("a", actors=[kind]) as first:
        await act(first.actor(kind, "a"), send)
        await quark_cluster.settle()
        quark_cluster.kill(first)
    gate("mended").set()
    async with quark_cluster.silo("b", actors=[kind]) as second:
        await quark_cluster.advance(60)
        assert await second.actor(kind, "a").texts() == ["sent"]
        assert await second.actor(kind, "b").texts() == ["1", "fails", "2"]


@on_both_stores
async def test_a_message_whose_silo_is_killed_in_it_takes_effect_once(quark_cluster: Cluster, silo: quark.Silo, tmp_path: Path) -> None:
    storage = f"sqlite:{tmp_path}/quark.db" if (tmp_path / "quark.db").exists() else quark_cluster.url
    async with quark_cluster.silo("b", actors=[Box], storage=storage) as doomed:
        box = silo.actor(Box, owned_by(doomed))
        await quark.enqueue(box.put, "waits")
        await until("it runs", lambda: len(runs) == 1)
        quark_cluster.kill(doomed)
    gate("open").set()
    await quark_cluster.advance(60)
    await quark_cluster.settle()
    assert await box.texts() == ["waits"]
    assert len(runs) == 2 and runs[0][2] == runs[1][2]


async def test_hooks_reminders_and_interleaved_turns_enqueue(quark_cluster: Cluster) -> None:
    class Talker(Box):
        async def on_activate(self) -> None:
            if self.id == "a":
                self.enqueue(self._box("b").put, "activated")

        async def on_deactivate(self, reason: str) -> None:
            if self.id == "a":
                self.enqueue(self._box("b").put, reason)

    async def beside(box: Box) -> None:
        await quark.enqueue(box._box("b").put, "beside")
        await quark_cluster.settle()
        async with box.turn():
            await box.enqueue(box._box("b").put, "in a turn")
            box.remind("_forward", after=10)

    async with quark_cluster.silo("a", actors=[Talker]) as silo:
        await silo.actor(Talker, "a").texts()
        await quark_cluster.settle()
        await act(silo.actor(Talker, "a"), beside, "peek")
        await quark_cluster.advance(hours=1)
        assert await silo.actor(Talker, "b").texts() == ["activated", "beside", "in a turn", "reminded", "idle"]


async def test_the_last_hook_of_a_deleted_actor_sends_to_others_and_leaves_nothing_of_its_own(quark_cluster: Cluster) -> None:
    class Leaver(Box):
        async def on_deactivate(self, reason: str) -> None:
            if reason == "deleted":
                self.state.append("back")
                self.enqueue(self.put, "to itself")
                self.enqueue(self._box("b").put, "gone")

    async with quark_cluster.silo("a", actors=[Leaver]) as silo:
        await silo.actor(Leaver, "a").put("deletes")
        assert await silo.actor(Leaver, "a").texts() == []  # Waits for the end of the deleted object.
        await quark_cluster.settle()
        assert [await silo.actor(Leaver, name).texts() for name in "ab"] == [[], ["gone"]]


async def test_a_method_whose_actor_has_moved_enqueues_in_a_lent_turn(quark_cluster: Cluster, silo: quark.Silo) -> None:
    async def beside(box: Box) -> None:
        gate("begun").set()
        await until("the actor has moved", gate("open").is_set)
        async with box.turn():
            box.state.append("lent")
            box.enqueue(box._note)
            box.enqueue(box._box("b").put, "refused").on_error(box._explain)

    box = silo.actor(Box, moving_to_b())
    running = asyncio.ensure_future(act(box, beside, "peek"))
    await until("it runs", gate("begun").is_set)
    async with quark_cluster.silo("b", actors=[Box]) as other:
        await other.actor(Box, moving_to_b()).put("moved")
        gate("open").set()
        await running
        await quark_cluster.settle()
        assert sorted(await box.texts()) == ["closed since 7", "lent", "moved", "note"]


async def test_delete_drops_own_messages_and_keeps_those_of_others(quark_cluster: Cluster, silo: quark.Silo) -> None:
    def leave(box: Box) -> None:
        box.enqueue(box._note)
        box.enqueue(box.work, "own")
        for text in ("before", "deletes", "after"):
            box.enqueue(box._box("b").put, text)
        box.delete()

    await act(silo.actor(Box, "a"), leave)
    await quark_cluster.settle()
    assert (await silo.actor(Box, "a").texts(), await silo.actor(Box, "b").texts()) == ([], ["after"])


async def test_a_client_enqueues_once_for_each_key(quark_cluster: Cluster, silo: quark.Silo) -> None:
    async with quark_cluster.client() as client:
        for key in ("one", "one", "two"):
            await quark.enqueue(client.actor(Box, "b", idempotency_key=key).put, key)
        with pytest.raises(quark.InvalidArgumentError, match="idempotency_key=.one.*other arguments"):
            await quark.enqueue(client.actor(Box, "b", idempotency_key="one").put, "other")
    await quark_cluster.settle()
    assert sorted(await silo.actor(Box, "b").texts()) == ["one", "two"]


# ---- Bad input ----


def twice(box: Box) -> None:
    message = box.enqueue(box._note)
    message.on_error(box._note)
    message.on_error(box._note)


async def after_save(box: Box) -> None:
    message = box.enqueue(box._box("c").put, "saved")
    await box.save()
    message.on_error(box._note)


MISTAKES: List[Tuple[Callable[[Any], Any], str]] = [
    (lambda box: box.enqueue(box._box("b").put, 5), "InvalidArgumentError: .*Box.put: text=5"),
    (lambda box: box.enqueue(box._box("b").put), "InvalidArgumentError: .*Box.put: text is missing"),
    (lambda box: box.enqueue(box._note, colour=1), "InvalidArgumentError: .*Box._note: colour=1 has no parameter"),
    (lambda box: box.enqueue(box._note).on_error(box._note, 1), "InvalidArgumentError: .*Box._note: text=1"),
    (lambda box: box.enqueue(box._box("b").put("x")), "TypeError: method=<coroutine.*do not call it"),
    (lambda box: box.enqueue("_note"), "TypeError: method='_note': must be a method of this actor or of a proxy"),
    (lambda box: box.enqueue(box.delete), "method='delete': Box has no such method"),
    (lambda box: box.enqueue(box.peek), "method='Box.peek': is interleaved"),
    (lambda box: box.enqueue(box._box("b").stream), "method='Box.stream': yields"),
    (lambda box: box.enqueue(box.silo.actor("Box", "b").peek), "method=.peek.*takes no turn"),
    (lambda box: box.enqueue(box._box("").put, "x"), "actor_id="),
    (lambda box: box.enqueue(box._box("b", idempotency_key="k").put, "x"), "idempotency_key='k': a message from a turn"),
    (lambda box: box.enqueue(quark.Client(membership="memory://other").actor(Box, "b").put, "x"), "use self.silo.actor"),
    (lambda box: box.enqueue(box._note, "x" * (5 << 20)), "PayloadTooLargeError"),
    (lambda box: [box.enqueue(box._note) for _ in range(10_001)], "PayloadTooLargeError: .*10,?000"),
    (lambda box: quark.enqueue(box._box("b").put, "x"), "within a turn, use self.enqueue"),
    (lambda box: box.remind("work", after=1, args=["x"]), "method='work': is a job"),
    (twice, "has its on_error\\(\\) already"),
    (after_save, "on_error: the message is stored already"),
]


async def test_a_message_that_could_never_be_handled_fails_its_turn(quark_cluster: Cluster, silo: quark.Silo) -> None:
    a = silo.actor(Box, "a")
    for mistake, text in MISTAKES:
        with pytest.raises(quark.HandlerFailedError, match=text):
            await act(a, mistake)
    await quark_cluster.settle()
    assert (await a.texts(), await silo.actor(Box, "b").texts()) == ([], [])


async def test_messages_and_jobs_are_refused_in_the_wrong_place(quark_cluster: Cluster, silo: quark.Silo) -> None:
    a: Any = silo.actor(Box, "a")
    await act(a, lambda box: runs.append(box.enqueue(box._note)))
    with pytest.raises(quark.HandlerFailedError, match="only in the turn that has enqueued"):
        await act(a, lambda box: runs[0].on_error(box._note))
    with pytest.raises(quark.HandlerFailedError, match=r"enqueue\(\) works only in a turn"):
        await act(a, lambda box: box.enqueue(box._note), "peek")
    with pytest.raises(quark.HandlerFailedError, match="last=True: only a job"):
        await act(a, lambda box: box.turn(last=True), "peek")
    with pytest.raises(quark.InvalidArgumentError, match="is a job: start it with enqueue"):
        await a.work("called")
    with pytest.raises(quark.InvalidArgumentError, match="Box.put: text=5"):
        quark.enqueue(a.put, 5)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="must be a method of a proxy"):
        quark.enqueue(print)
    with pytest.raises(quark.InvalidArgumentError, match="has no method '_note'"):
        await silo.call("Box", "a", "_note")
    async with quark_cluster.silo("b", handlers={"Echo": lambda request: b""}):
        with pytest.raises(quark.InvalidArgumentError, match="has a handler"):
            await quark.enqueue(silo.actor("Echo", "1").say)


@pytest.mark.parametrize("method, value, problem", [("put", "saves", "save"), ("put", 5, "text=5"), ("gone", 1, "no method 'gone'")])
async def test_a_message_that_does_not_fit_is_repeated_and_then_set_aside(
    quark_cluster: Cluster, silo: quark.Silo, method: str, value: Any, problem: str
) -> None:
    await quark.enqueue(getattr(silo.actor("Box", "b"), method), value)
    await quark_cluster.settle()
    await quark_cluster.advance(minutes=30)
    with pytest.raises(quark.HandlerFailedError, match=f"set aside.*{problem}"):
        await quark_cluster.settle()
    assert await silo.actor(Box, "b").texts() == []


async def test_without_a_store_jobs_are_refused_at_the_start_and_messages_at_once(quark_cluster: Cluster) -> None:
    with pytest.raises(quark.InvalidArgumentError, match="Box has jobs.*stor"):
        await quark_cluster.silo("a", actors=[Box], storage=None).start()
    jobless: Any = type("Box", (Box,), {"work": None})
    async with quark_cluster.silo("b", actors=[jobless], storage=None) as silo:
        with pytest.raises(quark.HandlerFailedError, match="InvalidArgumentError.*stor"):
            await act(silo.actor(jobless, "a"), lambda box: box.enqueue(box._note))
        with pytest.raises(quark.InvalidArgumentError, match="stor"):
            await quark.enqueue(silo.actor(jobless, "a").put, "x")
        with pytest.raises(quark.NoSiloError, match="no silo with a store"):
            await quark_cluster.settle()


def test_a_class_with_jobs_that_cannot_run_is_refused(quark_cluster: Cluster) -> None:
    def parts(self: Any) -> Any:
        yield 1

    async def wait(self: Any) -> None: ...

    with pytest.raises(TypeError, match="Bad._parts: a job cannot yield"):
        quark_cluster.silo("a", actors=[type("Bad", (Box,), {"_parts": quark.job(parts)})])
    with pytest.raises(quark.InvalidArgumentError, match="Bad.max_jobs=0: must be a positive int"):
        quark_cluster.silo("a", actors=[type("Bad", (Box,), {"max_jobs": 0})])
    with pytest.raises(quark.InvalidArgumentError, match="method='_wait': is an `async def`"):
        blocking.Silo("a", membership=quark_cluster.url, actors=[type("Bad", (Mill,), {"_wait": quark.job(wait)})])


async def test_members_of_the_program_win_over_those_for_messages(quark_cluster: Cluster, caplog: pytest.LogCaptureFixture) -> None:
    class Mixin:
        async def cancel_jobs(self) -> str:
            return "of the mixin"

    class Queue(quark.Actor[List[str]], Mixin):
        keep_keys: Any = "all"

        def __init__(self) -> None:
            self.give_up_after = "never"  # type: ignore[misc, assignment]

        async def enqueue(self, text: str) -> List[str]:  # type: ignore[override]
            self.state.append(text)
            return self.state

        async def max_jobs(self) -> int:  # type: ignore[override]
            quark.Actor.enqueue(self, self.enqueue, "sent")
            return 3

    async with quark_cluster.silo("a", actors=[Queue]) as silo:
        queue: Any = silo.actor(Queue, "1")
        assert (await queue.cancel_jobs(), await queue.max_jobs()) == ("of the mixin", 3)
        await quark_cluster.settle()
        assert await queue.enqueue("called") == ["sent", "called"]
    assert [record.getMessage()[:22] for record in caplog.records if "must be" in record.getMessage()] == ["Queue.keep_keys='all':"]


# ---- Jobs ----


@on_both_stores
async def test_the_jobs_of_an_actor_run_in_order_beside_its_turns_and_messages(quark_cluster: Cluster, silo: quark.Silo) -> None:
    a = silo.actor(Box, "a")
    await act(a, lambda box: [box.enqueue(box.work, "slow"), box.enqueue(box.work, "next"), box.enqueue(box.put, "message")])
    await until("the job and the message run", lambda: len(runs) == 2)
    await quark_cluster.advance(hours=1)
    assert sorted(await a.texts()) == ["message", "slow begun"]
    with pytest.raises(quark.QuarkTimeoutError, match="work to Box/a has not ended"):
        await quark_cluster.settle(timeout=0.01)
    gate("open").set()
    await quark_cluster.settle()
    assert (await a.texts())[2:] == ["slow done", "next begun", "next done"]


async def test_a_job_begins_again_after_a_failure_but_not_after_its_last_turn(quark_cluster: Cluster, silo: quark.Silo) -> None:
    a = silo.actor(Box, "a")
    await act(a, lambda box: [box.enqueue(box.work, name).on_error(box._explain) for name in ("fails", "fails afterwards", "refused")])
    for _ in range(4):
        await quark_cluster.settle()
        await quark_cluster.advance(60)
    assert [run[:2] for run in runs] == [("fails", 1), ("fails", 2), ("fails", 3), ("fails afterwards", 1), ("refused", 1)]
    assert (await a.texts())[-3:] == ["fails afterwards done", "refused begun", "closed since 8"]


async def test_a_job_older_than_its_keys_does_not_begin_again(quark_cluster: Cluster) -> None:
    kind: Any = type("Box", (Box,), {"keep_keys": 0.5})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        await quark.enqueue(silo.actor(kind, "a").work, "fails")
        await quark_cluster.settle()
        await quark_cluster.advance(5)
        with pytest.raises(quark.HandlerFailedError, match="set aside.*keep_keys"):
            await quark_cluster.settle()
    assert len(runs) == 1


async def test_a_job_is_cancelled_by_a_move_and_begins_again_at_the_new_owner(quark_cluster: Cluster, silo: quark.Silo) -> None:
    box = silo.actor(Box, moving_to_b())
    await quark.enqueue(box.work, "slow")
    while not await box.texts():
        await asyncio.sleep(0.001)
    async with quark_cluster.silo("b", actors=[Box]):
        await until("the first run is cancelled", gate("slow cancelled").is_set)
        gate("open").set()
        await quark_cluster.settle()
        assert await box.texts() == ["slow begun", "slow done"]
    assert [(run[1], run[3]) for run in runs] == [(1, "a"), (1, "b")]


@pytest.mark.parametrize("end", ["kill", "stop"])
async def test_a_job_is_cancelled_with_its_silo_and_begins_again_on_another(quark_cluster: Cluster, silo: quark.Silo, end: str) -> None:
    async with quark_cluster.silo("b", actors=[Box]) as doomed:
        box = silo.actor(Box, owned_by(doomed))
        await quark.enqueue(box.work, "slow")
        while not await box.texts():
            await asyncio.sleep(0.001)
        if end == "kill":
            quark_cluster.kill(doomed)
    await until("the first run is cancelled", gate("slow cancelled").is_set)
    gate("open").set()
    await quark_cluster.advance(60)
    await quark_cluster.settle()
    assert await box.texts() == ["slow begun", "slow done"]
    assert [run[3] for run in runs] == ["b", "a"] and runs[0][2] == runs[1][2]
    assert end == "kill" or runs[1][1] == 1


@pytest.mark.parametrize("end", [quark.Actor.cancel_jobs, quark.Actor.delete])
async def test_cancel_jobs_and_delete_end_the_running_job_and_those_that_wait(
    quark_cluster: Cluster, silo: quark.Silo, end: Callable[[Box], None]
) -> None:
    a = silo.actor(Box, "a")
    await act(a, lambda box: [box.enqueue(box.work, "slow"), box.enqueue(box.work, "waiting")])
    while not await a.texts():
        await asyncio.sleep(0.001)
    await act(a, end)
    await until("it is cancelled", gate("slow cancelled").is_set)
    await quark.enqueue(a.work, "later")
    await quark_cluster.settle()
    assert [run[0] for run in runs] == ["slow", "later"]
    assert "slow done" not in await a.texts()


async def test_a_silo_runs_max_jobs_at_once(quark_cluster: Cluster) -> None:
    kind: Any = type("Box", (Box,), {"max_jobs": 2})
    async with quark_cluster.silo("a", actors=[kind]) as silo:
        for name in "abc":
            await quark.enqueue(silo.actor(kind, name).work, "slow")
        await until("two run", lambda: len(runs) >= 2)
        await quark_cluster.advance(60)
        await silo.actor(kind, "c").texts()
        assert len(runs) == 2
        gate("open").set()
        await quark_cluster.settle()
        assert len(runs) == 3


# ---- Without an event loop ----


def renamed(function: Any) -> Any:
    @functools.wraps(function, assigned=("__annotations__", "__module__"))
    def wrapper(*values: Any) -> Any:
        return function(*values)

    return wrapper


class Mill(quark.Actor[List[str]]):
    def order(self, name: str) -> None:
        self.enqueue(self._grind, name).on_error(self._note, "refused")

    def stop(self) -> None:
        self.cancel_jobs()

    def texts(self) -> List[str]:
        return self.state

    @renamed
    def _note(self, text: str) -> None:
        self.state.append(text)

    @quark.job
    def _grind(self, name: str) -> None:
        if name == "refused":
            raise Closed(1)
        if name == "endless":
            return self._until_cancelled()
        with self.turn(last=True):
            self.enqueue(self._note, name)

    def _until_cancelled(self) -> None:
        gate("begun").set()
        while not request().is_abandoned:
            time.sleep(0.001)
        for go_on in (self.silo.actor(Mill, "other").texts, self.turn().__enter__):
            try:
                go_on()
            except (quark.CallCancelledError, quark.NotRunningError):  # A killed silo ends before it cancels its jobs.
                runs.append("stopped")
        gate("ended").set()


def test_def_actors_send_messages_and_run_jobs(quark_cluster: Cluster, tmp_path: Path) -> None:
    with blocking.Silo("a", membership=quark_cluster.url, actors=[Mill], storage=f"sqlite:{tmp_path}/quark.db") as silo:
        mill = silo.actor(Mill, "1")
        mill.order("rye")
        quark.enqueue(mill.order, "refused")
        quark_cluster.settle()
        assert mill.texts() == ["rye", "refused"]


async def test_a_def_job_beside_an_event_loop_is_told_of_its_cancellation(quark_cluster: Cluster) -> None:
    class Mixed(Box):
        @quark.job
        def grind(self) -> None:
            with self.turn():
                self.enqueue(self._box("b").put, "from a thread")
            while not request().is_abandoned:
                time.sleep(0.001)
            gate("ended").set()

    async with quark_cluster.silo("a", actors=[Mixed]) as silo:
        await quark.enqueue(silo.actor(Mixed, "a").grind)
        await until("its message runs", lambda: len(runs) == 1)
        await act(silo.actor(Mixed, "a"), Mixed.cancel_jobs)
        await until("it ends", gate("ended").is_set)


@pytest.mark.parametrize("end", ["cancel_jobs", "kill"])
def test_a_cancelled_def_job_is_told_and_gets_no_call_or_turn(quark_cluster: Cluster, end: str) -> None:
    with blocking.Silo("a", membership=quark_cluster.url, actors=[Mill], storage=quark_cluster.url) as silo:
        silo.actor(Mill, "1").order("endless")
        assert gate("begun").wait(10)
        quark_cluster.kill(silo) if end == "kill" else silo.actor(Mill, "1").stop()
        assert gate("ended").wait(10)
        assert runs == ["stopped", "stopped"]
