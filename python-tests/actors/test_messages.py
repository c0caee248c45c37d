"""Messages: work that is stored with a turn, and takes effect once."""

import asyncio
from pathlib import Path
from typing import Any, Callable, Dict, List, Tuple

import pytest

import quark
from boxes import Box, Bystander, Closed, act, gate, moving_to_b, on_both_stores, owned_by, runs
from boxes import each_store, fresh, silo  # noqa: F401
from quark.testing import Cluster
from support import gauge, until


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


@pytest.fixture
def long_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    """A test clock also runs by itself, so the usual pause of a second could end before the test advances it."""
    monkeypatch.setattr(Box, "retry_policy", quark.Retry(pauses=(300, 300)), raising=False)


@on_both_stores
@pytest.mark.usefixtures("long_pauses")
async def test_a_failing_message_holds_up_only_its_sender_and_keeps_its_id(quark_cluster: Cluster, silo: quark.Silo) -> None:
    b = silo.actor(Box, "b")
    await act(silo.actor(Box, "a"), lambda box: [box.enqueue(box._box("b").put, text) for text in ("fails", "behind")])
    await quark.enqueue(b.put, "other")
    await quark_cluster.settle()
    assert await b.texts() == ["other"]
    gate("mended").set()
    await quark_cluster.advance(300)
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


async def test_delete_drops_only_own_messages_of_those_that_were_set_aside(quark_cluster: Cluster, each_store: Dict[str, Any]) -> None:
    async with quark_cluster.silo("a", actors=[Box], **each_store) as silo:
        a = silo.actor(Box, "a")
        await act(a, lambda box: [box.enqueue(box.put, "refused"), box.enqueue(box.work, "refused")])
        with pytest.raises(quark.HandlerFailedError, match="set aside"):
            await quark_cluster.settle()
        await act(a, Box.delete)
        await quark_cluster.settle()
        await act(silo.actor(Box, "b"), lambda box: box.enqueue(box._box("a").put, "refused"))
        for _ in range(2):
            with pytest.raises(quark.HandlerFailedError, match="set aside"):
                await quark_cluster.settle()
            await act(a, Box.delete)


@pytest.mark.parametrize("new, first", [(1, 17), (20, 40)])
async def test_retries_and_new_messages_share_their_actor(quark_cluster: Cluster, each_store: Dict[str, Any], new: int, first: int) -> None:
    async with quark_cluster.silo("a", actors=[Box], **each_store) as silo:
        await asyncio.gather(*(quark.enqueue(silo.actor(Box, "a").put, "fails") for _ in range(30)))
        await until("all have failed", lambda: len({run[2] for run in runs}) == 30)
    async with quark_cluster.silo("b", actors=[Bystander], **each_store) as silo:
        await asyncio.gather(*(quark.enqueue(silo.actor(Box, "a").put, "new") for _ in range(new)))
        await quark_cluster.advance(60)
    gate("mended").set()
    async with quark_cluster.silo("c", actors=[Box], **each_store) as silo:
        await quark_cluster.settle()
        texts = await silo.actor(Box, "a").texts()
    assert len(texts) == 30 + new
    assert texts[:first].count("new") >= min(new, 16) and texts[:first].count("fails") >= 16


async def test_calls_alternate_with_the_retries_of_messages_and_keep_their_order(quark_cluster: Cluster) -> None:
    class Hooks(quark.Actor[None]):
        retry_policy = quark.Retry(pauses=(300, 300))

        async def post(self) -> None:
            if quark.current_request().attempt == 1:
                raise ValueError("the endpoint is dead")
            runs.append("retry")
            await until("the gate opens", gate("open").is_set)

        async def status(self, number: int) -> None:
            runs.append(number)

    async with quark_cluster.silo("a", actors=[Hooks]) as silo:
        await asyncio.gather(*(quark.enqueue(silo.actor(Hooks, "a").post) for _ in range(10)))
        await quark_cluster.settle()
    await quark_cluster.advance(300)  # So that all are due at once.
    async with quark_cluster.silo("b", actors=[Hooks]) as silo:
        await until("one runs, and the others wait", lambda: runs and gauge(silo, "quark_queue_longest") == 9)
        calls = asyncio.gather(*(silo.actor(Hooks, "a").status(number) for number in range(3)))
        await until("the calls wait too", lambda: gauge(silo, "quark_queue_longest") == 12)
        gate("open").set()
        await calls
        await quark_cluster.settle()
    assert runs == ["retry", "retry", 0, "retry", 1, "retry", 2] + ["retry"] * 6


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
    (lambda box: box.set_timer("work", every=1), "method='work': is a job"),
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
    with pytest.raises(quark.InvalidArgumentError, match="Box.put: text=5"):
        quark.enqueue(a.put, 5)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="must be a method of a proxy"):
        quark.enqueue(print)
    with pytest.raises(quark.InvalidArgumentError, match="has no method '_note'"):
        await silo.call("Box", "a", "_note")
    async with quark_cluster.silo("b", handlers={"Echo": lambda request: b""}):
        with pytest.raises(quark.InvalidArgumentError, match="has a handler"):
            await quark.enqueue(silo.actor("Echo", "1").say)


async def test_a_message_that_saves_is_repeated_and_then_set_aside(quark_cluster: Cluster, silo: quark.Silo) -> None:
    await quark.enqueue(silo.actor(Box, "b").put, "saves")
    await quark_cluster.settle()
    await quark_cluster.advance(minutes=30)
    with pytest.raises(quark.HandlerFailedError, match="set aside.*save"):
        await quark_cluster.settle()
    assert await silo.actor(Box, "b").texts() == []


@pytest.mark.parametrize("method, value, problem", [("put", 5, "text=5"), ("gone", 1, "no method 'gone'")])
async def test_a_message_that_does_not_fit_is_set_aside_at_once(
    quark_cluster: Cluster, silo: quark.Silo, method: str, value: Any, problem: str
) -> None:
    await quark.enqueue(getattr(silo.actor("Box", "b"), method), value)
    with pytest.raises(quark.HandlerFailedError, match=f"set aside: its stored call does not fit.*{problem}"):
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


async def test_messages_that_delete_their_actor_follow_each_other_without_a_pause(quark_cluster: Cluster) -> None:
    class Session(quark.Actor[int]):
        async def close(self) -> None:
            await all_stored.wait()
            closed.append(self.id)
            self.delete()

    all_stored, closed = asyncio.Event(), []
    async with quark_cluster.silo("a", actors=[Session]) as silo:
        for _ in range(20):
            await quark.enqueue(silo.actor(Session, "1").close)
        all_stored.set()
        await quark_cluster.advance(0)  # It does not wait for a pause.
        assert len(closed) == 20
