"""The examples bank, carts, chat, devices and redis_lock in real processes, some of which are killed."""

import asyncio
import contextlib
import json
import os
import re
import signal
import socket
import sys
from pathlib import Path
from typing import Any, List, Mapping, TypeVar

import httpx
import pytest
from redis.asyncio import Redis

import quark
from support import ROOT, OwnRedis

pytestmark = pytest.mark.one_python

EXAMPLES = ROOT / "examples"
#: Seconds to wait for an event before a test fails.
LIMIT = 30.0

Self = TypeVar("Self", bound="Program")


def free_ports(count: int, kind: socket.SocketKind) -> List[str]:
    sockets = [socket.socket(socket.AF_INET, kind) for _ in range(count)]
    try:
        for free in sockets:
            free.bind(("127.0.0.1", 0))
        return [str(free.getsockname()[1]) for free in sockets]
    finally:
        for free in sockets:
            free.close()


class Program:
    """Runs a program and collects its output. Kills its process group at the end of the `async with` block."""

    def __init__(self, *command: str, folder: Path, variables: Mapping[str, str] = {}) -> None:
        self._command, self._folder, self._variables = command, folder, variables
        self.output = ""
        self._grown = asyncio.Event()

    async def __aenter__(self: Self) -> Self:
        self.process = await asyncio.create_subprocess_exec(
            *self._command,
            cwd=self._folder,
            env={**os.environ, "PYTHONUNBUFFERED": "1", **self._variables},
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            start_new_session=True,
        )
        self._reading = asyncio.ensure_future(self._read())
        return self

    async def _read(self) -> None:
        assert self.process.stdout is not None
        async for line in self.process.stdout:
            self.output += line.decode()
            self._grown.set()

    async def shows(self, pattern: str, times: int = 1) -> List[str]:
        """Waits until the output has at least `times` matches of `pattern`. Returns them as `re.findall` does."""

        async def found() -> List[str]:
            while len(matches := re.findall(pattern, self.output)) < times:
                self._grown.clear()
                await self._grown.wait()
            return matches

        try:
            return await asyncio.wait_for(found(), LIMIT)
        except asyncio.TimeoutError:
            raise AssertionError(f"not {times} times within {LIMIT} s: {pattern}\n{self.output}") from None

    async def ends(self) -> str:
        """Waits until the program has succeeded. Returns its output."""
        code = await asyncio.wait_for(self.process.wait(), LIMIT)
        await self._reading
        assert code == 0, self.output
        return self.output

    async def __aexit__(self, *error: Any) -> None:
        try:
            os.killpg(self.process.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        await self.process.wait()
        await self._reading


class Service(Program):
    """A web service of uvicorn."""

    def __init__(self, app: str, port: str, workers: int, example: str, folder: Path, variables: Mapping[str, str]) -> None:
        self._workers = workers
        options = ["--app-dir", str(EXAMPLES / example), "--port", port, "--workers", str(workers), "--no-access-log"]
        super().__init__(sys.executable, "-m", "uvicorn", app, *options, folder=folder, variables=variables)

    async def ready(self) -> str:
        """Waits until all workers serve. Returns the URL."""
        await self.shows("startup complete", times=self._workers)
        return (await self.shows(r"running on (http://\S+)"))[0]

    async def kill_worker(self) -> None:
        worker, *_ = await self.shows(r"Started server process \[(\d+)\]", times=2)
        os.kill(int(worker), signal.SIGKILL)


async def request(client: httpx.AsyncClient, method: str, url: str) -> httpx.Response:
    """Repeats a request until a worker has answered it."""
    while True:
        try:
            response = await client.request(method, url)
            if response.status_code != 503:
                return response
        except httpx.TransportError:
            pass
        await asyncio.sleep(0.05)


async def test_carts_survive_the_kill_of_a_worker(tmp_path: Path) -> None:
    (port,) = free_ports(1, socket.SOCK_DGRAM)
    variables = {"QUARK_MEMBERSHIP": f"gossip://127.0.0.1:{port}?seed=127.0.0.1:{port}"}
    async with Service("app:app", "0", 2, "carts", tmp_path, variables) as service:
        async with httpx.AsyncClient(base_url=await service.ready(), timeout=LIMIT) as client:
            answered = 0

            async def shop(cart: int) -> None:
                nonlocal answered
                for item in range(8):
                    assert (await request(client, "PUT", f"/carts/{cart}/items/{item}?quantity={cart + 1}")).is_success
                    answered += 1
                    if answered == 40:
                        await service.kill_worker()

            await asyncio.gather(*(shop(cart) for cart in range(10)))
            for cart in range(10):
                basket = {"status": "open", "items": {str(item): cart + 1 for item in range(8)}}
                assert (await request(client, "GET", f"/carts/{cart}")).json() == basket

            await request(client, "DELETE", "/carts/0/items/0")
            for _ in range(2):
                ordered = (await request(client, "POST", "/carts/0/checkout")).json()
                assert ordered == {"status": "ordered", "items": {str(item): 1 for item in range(1, 8)}}
            refused = await request(client, "PUT", "/carts/0/items/0")
            assert (refused.status_code, refused.json()) == (409, {"detail": "this cart is ordered"})
        await service.shows("startup complete", times=3)  # uvicorn has replaced the worker.
        service.process.terminate()
        assert "Traceback" not in await service.ends()


@pytest.mark.filterwarnings("ignore::DeprecationWarning")  # From FastAPI's dependencies.
async def test_an_abandoned_cart_is_closed(quark_cluster: quark.testing.Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(str(EXAMPLES / "carts"))
    from app import Cart

    async with quark_cluster.silo("web-1", actors=[Cart]) as silo:
        cart = silo.actor(Cart, "1")
        for item in ("apple", "pear"):
            await cart.put(item, 1)
            await quark_cluster.advance(minutes=59)
            assert (await cart.look()).status == "open"
        await quark_cluster.advance(minutes=2)
        assert (await cart.look()).status == "abandoned"


async def test_the_fleet_survives_kills_and_notices_silent_devices(tmp_path: Path) -> None:
    variables = {"FLEET_PORTS": " ".join(free_ports(3, socket.SOCK_DGRAM)), "FLEET_PATIENCE": "2"}

    def program(name: str, *arguments: str) -> Program:
        return Program(sys.executable, str(EXAMPLES / "devices" / name), *arguments, folder=tmp_path, variables=variables)

    async def show() -> List[str]:
        async with program("show.py") as shown:
            return (await shown.ends()).splitlines()

    names = [f"pump-{number}" for number in range(1, 9)]
    async with program("devices.py", "1") as first, program("devices.py", "2") as second:
        await first.shows("runs")
        await second.shows("runs")
        async with program("simulate.py", str(len(names))):
            while [line.split()[0] for line in await show()] != names:
                pass
            first.process.kill()
            while any("fleet-1" in line or "SILENT" in line for line in await show()):
                pass
    async with program("devices.py", "3") as third, program("devices.py", "1") as again:  # All others are dead.
        await third.shows("runs")
        await again.shows("runs")
        while [line.split()[0] for line in await show() if "SILENT" in line] != names:
            pass
        for stopped in (third, again):
            stopped.process.terminate()
            assert "Traceback" not in await stopped.ends()
    alarms = re.findall(r"ALARM: no report from (\S+)", first.output + second.output + third.output + again.output)
    assert set(alarms) == set(names)


async def test_the_bank_keeps_its_money_and_fails_no_call_while_its_processes_are_killed(tmp_path: Path) -> None:
    variables = {"BANK_PORTS": " ".join(free_ports(3, socket.SOCK_DGRAM))}
    async with contextlib.AsyncExitStack() as stack:

        async def start(name: str, *arguments: str) -> Program:
            command = (sys.executable, str(EXAMPLES / "bank" / name), *arguments)
            return await stack.enter_async_context(Program(*command, folder=tmp_path, variables=variables))

        silos = [await start("bank.py", number) for number in "12"]
        for silo in silos:
            await silo.shows("runs")
        customers = await start("customers.py")
        for kill in range(2):
            await customers.shows("orders", times=customers.output.count("orders") + 1)
            silos[kill].process.kill()
            await silos[kill].process.wait()
            silos.append(await start("bank.py", "31"[kill]))
            await silos[-1].shows("runs")
        await customers.shows("orders", times=customers.output.count("orders") + 1)
        customers.process.send_signal(signal.SIGINT)
        assert re.search(r"shop has [1-9]\d* for \d+ teas: 10000 of 10000", await customers.ends())
        assert not any("set aside" in silo.output for silo in silos)


async def test_the_bank_refunds_transfers_and_undoes_orders_that_are_refused(
    quark_cluster: quark.testing.Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.syspath_prepend(str(EXAMPLES / "bank"))
    from bank import Account, Order, Stock

    async with quark_cluster.silo("bank-1", actors=[Account, Order, Stock]) as silo:
        ann, eve, shop = (silo.actor(Account, name) for name in ("ann", "eve", "shop"))
        await ann.deposit(25)
        await eve.freeze()
        await silo.actor(Stock, "tea").supply(4, 10)
        assert await ann.transfer("eve", 20) == 5
        for name, quantity in (("paid", 2), ("not paid", 1), ("out of stock", 3)):
            await quark_cluster.settle()
            await silo.actor(Order, name).place("ann", "tea", quantity)
            await quark_cluster.settle()
            assert await silo.actor(Order, name).status() == name
        assert [await account.balance() for account in (ann, eve, shop)] == [5, 0, 20]
        assert await silo.actor(Stock, "tea").left() == 2


async def test_stock_moves_from_locks_to_actors_while_it_is_sold(tmp_path: Path) -> None:
    items, stock, buyers = ["apple", "kiwi", "lemon", "melon", "pear", "plum"], 16, 20
    [after_port] = free_ports(1, socket.SOCK_STREAM)
    async with contextlib.AsyncExitStack() as stack:
        variables = {"REDIS_URL": stack.enter_context(OwnRedis()).url, "NEXT": f"http://127.0.0.1:{after_port}"}
        redis = await stack.enter_async_context(Redis.from_url(variables["REDIS_URL"]))
        for item in items:
            await redis.set(f"stock:{item}", json.dumps({"left": stock, "orders": {}}))
        place = ("redis_lock", tmp_path, variables)
        before = await stack.enter_async_context(Service("before:app", "0", 1, *place))
        after = await stack.enter_async_context(Service("after:app", after_port, 2, *place))
        old, new = await before.ready(), await after.ready()
        client = await stack.enter_async_context(httpx.AsyncClient(follow_redirects=True, timeout=LIMIT))
        sold = dict.fromkeys(items, 0)
        answered = 0

        async def buy(item: str, order: int) -> None:
            nonlocal answered
            # The first third is sold with locks alone.
            url = new if order % 2 and order > buyers / 3 else old
            answer = await request(client, "PUT", f"{url}/stock/{item}/orders/{order}?quantity=1")
            assert answer.status_code in (200, 409), answer.text
            sold[item] += answer.is_success
            answered += 1
            if answered == 80:
                await after.kill_worker()

        async def sell(item: str) -> None:
            orders = iter(range(buyers))

            async def queue() -> None:
                for order in orders:
                    await buy(item, order)

            await asyncio.gather(*(queue() for _ in range(4)))

        await asyncio.gather(*map(sell, items))
        assert sold == dict.fromkeys(items, stock)
        for item in items:
            for url in (old, new):
                assert (await request(client, "GET", f"{url}/stock/{item}")).json() == 0


async def test_a_chat_answers_word_by_word_in_all_tabs_until_it_is_stopped(tmp_path: Path) -> None:
    (port,) = free_ports(1, socket.SOCK_DGRAM)
    variables = {"QUARK_MEMBERSHIP": f"gossip://127.0.0.1:{port}?seed=127.0.0.1:{port}", "CHAT_PACE": "0.01"}
    async with Service("chat:app", "0", 2, "chat", tmp_path, variables) as service:
        async with httpx.AsyncClient(base_url=await service.ready(), timeout=LIMIT) as client:
            assert "EventSource" in (await client.get("/")).text

            async def follow(answers: int) -> List[Any]:
                lines: List[Any] = []
                async with client.stream("GET", "/chats/ann/events") as events:
                    async for event in events.aiter_lines():
                        if event:
                            lines.append(json.loads(event.partition(":")[2]))
                            if [line["who"] for line in lines].count("bot") == answers:
                                return lines
                raise AssertionError(lines)

            tabs = [asyncio.ensure_future(follow(1)) for _ in range(2)]
            async with client.stream("POST", "/chats/ann/ask", json={"text": "I like melons"}) as answer:
                words = [word async for word in answer.aiter_text()]
            assert len(words) > 5 and "".join(words).startswith("You wrote 3 words, and the longest is melons.")
            for lines in await asyncio.gather(*tabs):
                assert {"who": "you", "text": "I like melons"} in lines and lines[-1]["text"] == "".join(words)

            # The browser closes the connection.
            async with client.stream("POST", "/chats/ann/ask", json={"text": "And plums"}) as answer:
                async for _ in answer.aiter_text():
                    break
            stopped = (await follow(2))[-1]
            assert 0 < len(stopped["text"]) < len("".join(words)) / 2
