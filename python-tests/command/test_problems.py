"""What `quark status`, `quark top` and the page say about a program's own code, and what raises no alarm."""

import asyncio
import json
import logging
import re
import socket
import threading
import time
import urllib.error
import urllib.request
from typing import Any, AsyncIterator, Callable, Dict, List, Optional

import pytest

import quark
from command_for_tests import CLUSTER, gossip, on_a_terminal, printed
from quark._runtime.event_loop import bridge
from support import LIMIT, OwnRedis, until
from time_limits import keep_waiting

mended = threading.Event()


class SoldOut(quark.ActorError):
    pass


class Cart(quark.Actor[int]):
    async def on_activate(self) -> None:
        if self.id == "broken" and not mended.is_set():
            raise ValueError("card 4711\nINFO stopped \x1b[31m")

    async def add(self, problem: str = "") -> None:
        if problem:
            raise SoldOut() if problem == "refuse" else KeyError(problem)
        self.state += 4711

    async def plan(self) -> None:
        self.remind("_mail", after=0)
        self.set_timer("_refresh", every=0.05)

    async def _mail(self) -> None:
        if not mended.is_set():
            raise ConnectionError("no mail server")

    async def _refresh(self) -> None:
        await self._mail()

    async def deliver(self) -> None:
        await self._mail()

    async def block(self) -> None:
        mended.wait(LIMIT)

    async def check_out(self) -> None:
        await self._pay()

    async def _pay(self) -> None:
        while not mended.is_set():
            await asyncio.sleep(0.01)

    def on_thread(self) -> None:
        mended.wait(LIMIT)

    @quark.job
    async def work(self) -> None:
        await self._pay()

    async def cancel(self) -> None:
        self.cancel_jobs()


@pytest.fixture
async def silo(cluster_name: str) -> AsyncIterator[quark.Silo]:
    mended.clear()
    url = f"memory://{cluster_name}"
    async with quark.Silo("a", membership=url, storage=url, actors=[Cart], http="127.0.0.1:0") as running:
        yield running
        mended.set()


def get(silo: Any, path: str = "/status", **headers: str) -> Any:
    with urllib.request.urlopen(urllib.request.Request(f"http://{silo.http_endpoint}{path}", headers=headers), timeout=LIMIT) as answer:
        return json.load(answer)


def get_when(silo: Any, holds: Callable[[Any], Any], path: str = "/status") -> Any:
    deadline = time.monotonic() + LIMIT
    while not holds(report := get(silo, path)):
        keep_waiting(deadline, report)
        time.sleep(0.05)
    return report


def texts(report: Dict[str, Any]) -> List[str]:
    return [problem["text"] for problem in report["problems"]]


async def problems(silo: quark.Silo) -> List[str]:
    """Returns the problems as a new observer finds them with one look."""
    async with quark.Client(membership=f"memory://{silo._native.network}") as client:
        return texts(json.loads(await client._native.look(bridge())[0]))


async def fail(call: Any) -> None:
    with pytest.raises(quark.QuarkError):
        await call


async def test_work_without_a_caller_is_named_with_its_error_until_it_succeeds(silo: quark.Silo, caplog: pytest.LogCaptureFixture) -> None:
    await silo.actor(Cart, "ann").plan()
    await quark.enqueue(silo.actor(Cart, "bob").deliver)
    for _ in range(4):
        await fail(silo.actor(Cart, "broken").add())
    found = texts(await asyncio.to_thread(get_when, silo, lambda report: len(report["problems"]) == 4))
    assert found[0].startswith("Cart/broken cannot start: ValueError: card 4711")
    for text, work in zip(found[1:], ["reminder _mail of Cart/ann", "timer _refresh of Cart/ann", "message deliver of Cart/bob"]):
        assert text.startswith(f"the {work} has failed ") and text.endswith(" times in a row: ConnectionError: no mail server")
    events = [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]
    assert any("method=deliver" in event and re.search(r"attempt=1 next_attempt_in=(1s|[89]\d\dms)", event) for event in events), events
    assert any("4711\\nINFO" in event for event in events) and all(event.isprintable() for event in events)
    mended.set()
    await asyncio.to_thread(get_when, silo, lambda report: not any("in a row" in text for text in texts(report)))


async def test_a_method_that_begins_to_fail_is_named_at_the_first_look(silo: quark.Silo) -> None:
    await silo.call_many([("Cart", str(number % 10), "add") for number in range(500)])
    for _ in range(3):
        await fail(silo.actor(Cart, "ann").add("rate"))
    assert await problems(silo) == ["Cart/add fails in 100 % of its last 3 requests: KeyError: 'rate'"]


async def test_refusals_and_cancelled_jobs_are_no_failures(silo: quark.Silo) -> None:
    def count(code: str) -> int:
        [served] = [metric for metric in silo.metrics() if metric.name == "rpc.server.call.duration"]
        return sum(sum(value.counts) for attributes, value in served.points if attributes.get("error.type") == code)

    async with quark.Client(membership=f"memory://{silo._native.network}") as client:
        for key in (None, None, "one", "one"):
            await fail(client.actor(Cart, "ann", idempotency_key=key).add("refuse"))
        assert 'error_type="REFUSED"' in client.metrics_text() and "HANDLER_FAILED" not in client.metrics_text()
    for number in range(3):
        await quark.enqueue(silo.actor(Cart, "ann").work)
        await asyncio.to_thread(get_when, silo, lambda actor: actor["details"]["stacks"], "/status?actor=Cart/ann")
        await silo.actor(Cart, "ann").cancel()
        await until("the job is cancelled", lambda: count("CANCELLED") > number)
    assert (count("REFUSED"), count("HANDLER_FAILED"), await problems(silo)) == (4, 0, [])
    [kind] = (await asyncio.to_thread(get, silo))["types"]
    assert (kind["name"], kind["actors"], kind["requests"]["failed"]) == ("Cart", 1, 0)


async def test_the_method_that_blocks_the_event_loop_is_named_and_no_other_actor(silo: quark.Silo) -> None:
    def watch() -> List[str]:
        try:
            get_when(silo, lambda actor: actor["details"]["stacks"], "/status?actor=Cart/culprit")
            with quark.blocking.Client(membership=f"memory://{silo._native.network}") as client:
                for _ in range(30):
                    client.actor("Cart", "victim", one_way=True).add()
            return texts(get_when(silo, lambda report: report["silos"][0]["health"] == "degraded"))
        finally:
            mended.set()

    watching = asyncio.get_running_loop().run_in_executor(None, watch)
    await silo.actor(Cart, "culprit").block()
    place = f"test_problems.py:{Cart.block.__code__.co_firstlineno + 1}"
    assert await watching == [
        f"is degraded: actors: the event loop is blocked by Cart/culprit in its method block, at {place}",
        f"Cart/culprit blocks the event loop in its method block: {place}: mended.wait(LIMIT)",
    ]
    await until("the silo is healthy again", lambda: bool(silo.health))


async def test_the_view_of_an_actor_has_all_that_it_does_and_its_values_stay_on_this_machine(silo: quark.Silo) -> None:
    ann = silo.actor(Cart, "ann")
    await ann.add()
    await ann.plan()
    await quark.enqueue(ann.work)
    await quark.enqueue(ann.deliver)
    path = "/status?actor=Cart/ann"
    await asyncio.to_thread(get_when, silo, lambda actor: any(queue["error"] for queue in actor["details"]["queues"]), path)
    for _ in range(3):
        await fail(silo.actor(Cart, "bob").add("card 4711"))
    calls = asyncio.gather(ann.check_out(), ann.add(), silo.actor(Cart, "bob").on_thread())
    await asyncio.to_thread(get_when, silo, lambda actor: len(actor["details"]["stacks"]) == 2, path)
    said = await asyncio.to_thread(printed, "status", "Cart/ann", "--via", str(silo.http_endpoint))
    for part in [
        "running: call check_out, for ",
        "in check_out: await self._pay()\n  test_problems.py:",
        "in _pay: await asyncio.sleep(0.01)",
        "work is at",
        "waiting: add from a, for ",
        "timer: _refresh, every 0.05 s",
        "reminder: _mail, ",
        "job: work, ",
        "message: deliver, ",
        ": HANDLER_FAILED: ConnectionError: no mail server\nstate: 4711\n",
    ]:
        assert part in said, said
    [stack] = (await asyncio.to_thread(get, silo, "/status?actor=Cart/bob"))["details"]["stacks"]
    assert stack["frames"][0].endswith("in on_thread: mended.wait(LIMIT)")
    await asyncio.to_thread(get_when, silo, lambda report: "card 4711" in "".join(texts(report)))
    for path in ("/status", "/status?actor=Cart/ann", "/status?actor=Cart/bob"):
        shown = json.dumps(await asyncio.to_thread(get, silo, path, Forwarded="for=192.0.2.1"))
        assert "Error (details" in shown and not any(value in shown for value in ('"4711', "card", "mail server", "_pay"))
    mended.set()
    await calls


def readiness(silo: Any) -> str:
    try:
        return str(urllib.request.urlopen(f"http://{silo.http_endpoint}/readyz", timeout=LIMIT).read().decode())
    except urllib.error.HTTPError as answer:
        with answer:
            return answer.read().decode()


def test_a_silo_with_a_wrong_advertise_is_named_and_never_ready(redis_url: str, cluster_name: str) -> None:
    def silo(name: str, advertise: Optional[str] = None) -> quark.blocking.Silo:
        options: Dict[str, Any] = {"membership": redis_url, "cluster": cluster_name, "http": "127.0.0.1:0", "handler": print}
        return quark.blocking.Silo(name, advertise=advertise, **options)

    with socket.socket() as closed, silo("a") as a, silo("right", "localhost:0") as right:
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        with silo("wrong", address) as wrong:
            assert readiness(wrong) != "ready\n"
            cause = f"runs, but cannot be reached at {address}: its advertise is wrong, or the port is blocked"
            report = get_when(a, lambda report: cause in texts(report))
            assert [problem["text"] for problem in report["problems"] if problem["silo"] == "wrong"] == [cause]
            assert readiness(wrong) != "ready\n"
        get_when(a, lambda _: readiness(right) == "ready\n")


def test_silos_that_stop_together_have_not_disappeared(redis_url: str, cluster_name: str) -> None:
    options: Dict[str, Any] = {"membership": redis_url, "cluster": cluster_name, "handler": print}
    with quark.blocking.Silo("stays", http="127.0.0.1:0", **options) as stays:
        for number in range(10):
            pair = [quark.blocking.Silo(f"{letter}{number}", **options) for letter in "bc"]
            for one in pair:
                one.start()
            next(event for event in stays.events(since=()) if event.silo.silo_id == f"c{number}")
            stops = [threading.Thread(target=one.stop) for one in pair]
            for step in (threading.Thread.start, threading.Thread.join):
                list(map(step, stops))
        assert texts(get_when(stays, lambda report: len(report["silos"]) == 1)) == []


def test_a_silo_shows_the_cluster_while_redis_is_away(cluster_name: str) -> None:
    class Note(quark.Actor[int]):
        def add(self) -> None:
            self.state += 1

    with OwnRedis() as redis:
        options: Dict[str, Any] = {"membership": redis.url, "storage": redis.url, "cluster": cluster_name, "actors": [Note]}
        with quark.blocking.Silo("a", http="127.0.0.1:0", **options) as silo:
            redis.kill()
            get_when(silo, lambda report: report["problems"])
            assert "a: is degraded: " in printed("top", "--once", "--via", str(silo.http_endpoint))
            redis.start()


def test_via_takes_the_name_of_a_host(cluster_name: str) -> None:
    with quark.blocking.Silo("a", membership=f"memory://{cluster_name}", http="127.0.0.1:0", handler=print) as silo:
        # Every resolver knows this name for 127.0.0.1, and to a silo it is no address.
        assert "1 silo" in printed("status", "--via", str(silo.http_endpoint).replace("127.0.0.1", "127.1"))


def test_a_long_id_leaves_room_for_the_figures() -> None:
    class Room(quark.Actor):
        def say(self) -> None:
            time.sleep(0.01)

    said: List[str] = []
    with quark.blocking.Silo("s" * 80, membership="gossip://127.0.0.1:0", cluster=CLUSTER, actors=[Room]) as silo:
        looking = threading.Thread(target=lambda: said.append(on_a_terminal("top", "--once", "--membership", gossip(silo))))
        looking.start()
        while looking.is_alive():
            silo.actor(Room, "x" * 80 + "7").say()
    head, row = said[0][said[0].index("\nactor ") :].splitlines()[1:3]
    assert head.split() == ["actor", "silo", "requests/s", "busy", "waiting"]
    assert row.startswith("Room/xxx") and row.split()[0].endswith("x7") and len(row.split()) == 5
